//! Backups: snapshots outside of a data directory.

use std::fmt;

use warlock_paxos::FeatureVersion;
use warlock_store::limits::SHARDS;
use warlock_store::{Audit, Contents, RestoreError};
use warlock_wal::{DiskFile, SnapshotError, SnapshotMeta, SnapshotReader};

use crate::util::date::Date;

/// What is in a backup that is whole.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Backup {
    /// What it says of itself.
    pub meta: SnapshotMeta,
    /// The state that it restores.
    pub contents: Contents,
    /// Length of the file in bytes.
    pub length: u64,
}

impl Backup {
    /// Reads all of it: each checksum, and each record by the code that restores it.
    ///
    /// # Errors
    /// [`BackupError`].
    pub fn read<F: DiskFile>(file: F) -> Result<Self, BackupError> {
        let mut reader = SnapshotReader::open(file, NAME)?;
        let meta = reader.meta().clone();
        let known = FeatureVersion::new(warlock_store::FEATURE_VERSION);
        if meta.feature_version > known {
            return Err(BackupError::Newer(format!(
                "{}, this program supports {known}",
                meta.feature_version
            )));
        }
        let audit = Audit::new(SHARDS);
        while let Some(chunk) = reader.next_chunk()? {
            audit.chunk(&chunk)?;
        }
        let contents = audit.finish()?;
        if contents.checkpoint.next_slot != meta.slot.position() {
            return Err(BackupError::Malformed("it contradicts itself".to_owned()));
        }
        Ok(Self { meta, contents, length: reader.length() })
    }

    /// The date up to which it has everything, in UTC.
    #[must_use]
    pub fn date(&self) -> String {
        Date(self.meta.log_time.date_micros()).to_string()
    }
}

/// Why there is no backup in a file, or none that this program can use.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BackupError {
    /// It does not begin like one.
    Foreign,
    /// It is not what was written, from this byte on, or ends there.
    Damaged(u64),
    /// Its bytes are as they were written, and yet no state; says why.
    Malformed(String),
    /// A later version of the program wrote it; says which.
    Newer(String),
    /// It cannot be read; says why.
    Unreadable(String),
}

impl fmt::Display for BackupError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Foreign => {
                f.write_str("it is no backup of Warlock, or its first bytes are damaged")
            }
            Self::Damaged(offset) => {
                write!(f, "it is damaged or cut short: nothing from byte {offset} on can be used")
            }
            Self::Malformed(why) => write!(f, "it cannot be restored: {why}"),
            Self::Newer(what) => write!(f, "a newer version wrote it: {what}; upgrade this one"),
            Self::Unreadable(why) => write!(f, "it cannot be read: {why}"),
        }
    }
}

impl std::error::Error for BackupError {}

impl From<SnapshotError> for BackupError {
    fn from(error: SnapshotError) -> Self {
        if let SnapshotError::Damaged { offset, .. } = error {
            return if offset == 0 { Self::Foreign } else { Self::Damaged(offset) };
        }
        if let SnapshotError::NewerVersion { version, .. } = error {
            return Self::Newer(format!("format version {version}"));
        }
        Self::Unreadable(error.to_string())
    }
}

impl From<RestoreError> for BackupError {
    fn from(error: RestoreError) -> Self {
        match error {
            RestoreError::Version(_) => Self::Newer(error.to_string()),
            RestoreError::Malformed(_)
            | RestoreError::Foreign
            | RestoreError::OtherKind
            | RestoreError::Incomplete
            | RestoreError::Digest
            | RestoreError::Engine(_) => Self::Malformed(error.to_string()),
        }
    }
}

/// What errors of the reader call the file; whoever opened it knows its name.
const NAME: &str = "the backup";
