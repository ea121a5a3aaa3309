//! Copies the keyring of this machine's node, which has the key of the built-in CA (V5).

use std::fs::File;
use std::io::Read as _;
use std::path::PathBuf;

use warlock_admin::shared::Failure;
use warlock_runtime::keyring::Keys;

use super::nodes::Head;
use crate::format::keys::Sealing;
use crate::format::name::Name;
use crate::format::object::Header;
use crate::limits::SMALL_FILE_BYTES_MAX;
use crate::store::folder::Folder;
use crate::time::Time;

#[derive(Debug)]
pub(super) struct KeyringCopy {
    path: PathBuf,
    /// The content that was stored last.
    stored: Option<Vec<u8>>,
    problem: Option<String>,
}

impl KeyringCopy {
    pub(super) const fn new(path: PathBuf) -> Self {
        Self { path, stored: None, problem: None }
    }

    /// Stores the keyring if it has changed. Only a failure of the store is an error.
    pub(super) async fn update(
        &mut self,
        folder: &Folder,
        sealing: &Sealing,
        head: &Head,
    ) -> Result<(), Failure> {
        self.problem = None;
        if sealing.recipient().is_none() || head.log.authorities.is_empty() {
            return Ok(());
        }
        match self.read(head) {
            Ok(bytes) if self.stored.as_ref() == Some(&bytes) => {}
            Ok(bytes) => {
                let name = Name::Keyring(head.log.next_slot, Time::now());
                folder.put(name, Header::default(), bytes.clone(), sealing).await?;
                self.stored = Some(bytes);
            }
            Err(why) => {
                self.problem = Some(format!(
                    "the key of the CA is not archived: {}: {why}. Run the archiver on a member \
                     as the node's user, and check --data-dir",
                    self.path.display()
                ));
            }
        }
        Ok(())
    }

    /// Makes the next update store the keyring again, so that a lost copy is replaced.
    pub(super) fn repeat(&mut self) {
        self.stored = None;
    }

    pub(super) fn problem(&self) -> Option<&str> {
        self.problem.as_deref()
    }

    fn read(&self, head: &Head) -> Result<Vec<u8>, String> {
        let mut bytes = Vec::new();
        let file = File::open(&self.path);
        let read = file.and_then(|file| file.take(SMALL_FILE_BYTES_MAX).read_to_end(&mut bytes));
        read.map_err(|error| error.to_string())?;
        let keys = Keys::from_file(&bytes).ok_or("it is damaged")?;
        match keys.has_authorities(&head.log.authorities) {
            true => Ok(bytes),
            false => Err("it lacks the cluster's current key".to_owned()),
        }
    }
}
