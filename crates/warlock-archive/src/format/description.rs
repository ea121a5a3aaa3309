//! The description: the only object at the top level of an archive. It is not encrypted, and a
//! restore works without it.

use serde::{Deserialize, Serialize};
use warlock_admin::shared::Failure;
use warlock_errors::ErrorCode;

use super::keys::{PrivateKeys, Sealing};
use super::{VERSION, too_new};

pub(crate) const DESCRIPTION_NAME: &str = "warlock-archive.json";

/// Says that a folder is an archive, and how it is encrypted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Description {
    format: u32,
    /// A random id. Archivers that find the same id take turns.
    pub(crate) id: String,
    /// The hash of the public key. The key itself would let anyone who can write to the store forge
    /// objects.
    recipient_sha256: Option<String>,
}

impl Description {
    pub(crate) fn new(sealing: &Sealing) -> Self {
        let id = format!("{:016x}", getrandom::u64().expect("the system has random numbers"));
        Self { format: VERSION, id, recipient_sha256: sealing.fingerprint() }
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, Failure> {
        let damaged = |error: serde_json::Error| {
            Failure::new(
                ErrorCode::ArchiveDamaged,
                format!("{DESCRIPTION_NAME} is damaged: {error}"),
            )
            .advise("Delete that object. The next archiver writes it again.")
        };
        let json: serde_json::Value = serde_json::from_slice(bytes).map_err(damaged)?;
        match json["format"].as_u64().and_then(|it| u32::try_from(it).ok()) {
            Some(version) if version > VERSION => Err(too_new(version)),
            _ => serde_json::from_value(json).map_err(damaged),
        }
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        (serde_json::to_string(self).expect("all keys are strings") + "\n").into()
    }

    /// Refuses to write with another recipient than the archive's (V5).
    pub(crate) fn require_sealing(&self, sealing: &Sealing) -> Result<(), Failure> {
        let message = match (&self.recipient_sha256, sealing.fingerprint()) {
            (own, given) if *own == given => return Ok(()),
            (None, _) => return Err(is_plain().advise("Pass --plain, or name an empty folder.")),
            (Some(_), None) => "the archive is encrypted, so --plain does not fit",
            (Some(_), Some(_)) => "the archive is encrypted to another key",
        };
        Err(Failure::new(ErrorCode::WrongArchiveKey, message).advise(
            "Pass --encrypt-to with the public key in the archive's key file. Machines that are \
             set up have it in /etc/warlock/archive.env. A new key needs an empty folder.",
        ))
    }

    /// Refuses keys that cannot read the archive.
    pub(crate) fn require_keys(&self, keys: Option<&PrivateKeys>) -> Result<(), Failure> {
        match (&self.recipient_sha256, keys) {
            (None, None) => Ok(()),
            (None, Some(_)) => Err(is_plain().advise("Leave out --key, if that is as you expect.")),
            (Some(_), None) => Err(needs_key()),
            (own, Some(keys)) if keys.sealings().any(|it| it.fingerprint() == *own) => Ok(()),
            (Some(_), Some(_)) => {
                Err(Failure::new(ErrorCode::WrongArchiveKey, "the archive has another key")
                    .advise("Pass the file that `setup --key-out` or `keygen` wrote for it."))
            }
        }
    }
}

fn is_plain() -> Failure {
    Failure::new(ErrorCode::WrongArchiveKey, "the archive is not encrypted")
}

pub(super) fn needs_key() -> Failure {
    Failure::new(ErrorCode::WrongArchiveKey, "the archive is encrypted")
        .advise("Pass --key with the file that `warlock-archive setup --key-out` wrote.")
}
