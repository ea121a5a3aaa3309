//! Finds the private key of a backup's certificate authority, which no backup contains.

use std::fs::{self, File};
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

use warlock_client::text_file;
use warlock_node::{Export, ExportError, ExportOptions};
use warlock_runtime::keyring::{Fingerprint, Keys};
use warlock_wal::{FsFile, KEYRING_FILE};

/// The longest key file, in bytes.
const FILE_BYTES_MAX: usize = 256 * 1024;

/// A keyring of the old cluster. Its secret also proves to the old nodes that they have ended.
#[derive(Debug)]
pub(crate) struct KeyFile {
    pub(super) path: PathBuf,
    pub(super) bytes: Vec<u8>,
    keys: Keys,
}

impl KeyFile {
    /// Reads a keyring, or the hexadecimal copy that `warlock-admin cert save-key` writes.
    pub(crate) fn read(path: &Path) -> io::Result<Self> {
        let mut bytes = Vec::new();
        File::open(path)?.take(FILE_BYTES_MAX as u64).read_to_end(&mut bytes)?;
        if Keys::from_file(&bytes).is_none() {
            let text = text_file::read_from(&*bytes, FILE_BYTES_MAX)?;
            let lines = text.split(|it| *it == b'\n').map(<[u8]>::trim_ascii);
            let digits = Vec::from_iter(lines.filter(|it| !it.starts_with(b"#"))).concat();
            bytes = hex::decode(digits).unwrap_or_default();
        }
        let damaged =
            || io::Error::other("it is not from `warlock-admin cert save-key`, or damaged");
        Ok(Self {
            path: path.to_owned(),
            keys: Keys::from_file(&bytes).ok_or_else(damaged)?,
            bytes,
        })
    }

    /// The keyrings in a data directory, in its subdirectories, and in the directories beside it
    /// whose names begin with its own, such as `warlock.old`. The newest comes first.
    pub(crate) fn near(data_dir: &Path) -> Vec<Self> {
        let within =
            |path: &Path| fs::read_dir(path).into_iter().flatten().flatten().map(|it| it.path());
        let data_dir = std::path::absolute(data_dir).unwrap_or_default();
        let own = data_dir.as_os_str().as_encoded_bytes();
        let beside = data_dir.parent().into_iter().flat_map(within);
        let beside = beside.filter(|it| it.as_os_str().as_encoded_bytes().starts_with(own));
        let paths = beside.chain(within(&data_dir)).map(|it| it.join(KEYRING_FILE));
        let mut paths = Vec::from_iter(paths.filter(|it| it.is_file()));
        paths.sort_by_key(|it| it.metadata().and_then(|it| it.modified()).ok());
        paths.iter().rev().filter_map(|it| Self::read(it).ok()).collect()
    }

    pub(super) fn has_keys_of(&self, authorities: &[Fingerprint]) -> bool {
        !authorities.is_empty() && self.keys.has_authorities(authorities)
    }
}

/// The built-in authorities of a backup.
pub(super) fn authorities(backup: File) -> Result<Vec<Fingerprint>, ExportError> {
    let options = ExportOptions { is_functions_only: true, ..ExportOptions::default() };
    let mut scratch = tempfile::SpooledTempFile::new(0);
    let export = Export::write(FsFile::from(backup), options, &mut scratch, &mut io::sink())?;
    Ok(export.exported.authorities)
}
