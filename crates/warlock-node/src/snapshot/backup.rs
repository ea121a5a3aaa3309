//! Verifies a backup: a snapshot file outside of a data directory.

use warlock_paxos::FeatureVersion;
use warlock_store::limits::SHARDS;
use warlock_store::{Audit, Contents, RestoreError, SNAPSHOT_VERSION};
use warlock_wal::{AnySnapshot, SnapshotError, SnapshotMeta, SnapshotReader, SnapshotSource};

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
    pub fn read<F: SnapshotSource>(file: F) -> Result<Self, BackupError> {
        Self::audit(&mut open(file)?)
    }

    fn audit<F: SnapshotSource>(reader: &mut SnapshotReader<F>) -> Result<Self, BackupError> {
        let meta = reader.meta().clone();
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

/// An undamaged backup whose records this program is too old to read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewerBackup {
    /// Names the version that is too new.
    pub reason: String,
    /// Its header, unless the file format itself is newer.
    pub meta: Option<SnapshotMeta>,
    /// Length of the file in bytes.
    pub length: u64,
}

impl NewerBackup {
    /// The date up to which it has everything, in UTC, if the header could be read.
    #[must_use]
    pub fn date(&self) -> Option<String> {
        self.meta.as_ref().map(|meta| Date(meta.log_time.date_micros()).to_string())
    }
}

/// A backup of any release, verified as far as this program understands it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum VerifiedBackup {
    /// Every checksum and every record is verified.
    Records(Backup),
    /// Every checksum is verified.
    Checksums(NewerBackup),
}

impl VerifiedBackup {
    /// Reads the whole file, once and in order. Never fails with [`BackupError::Newer`].
    pub fn read<F: SnapshotSource>(file: F) -> Result<Self, BackupError> {
        let mut reader = match AnySnapshot::open(file, NAME)? {
            AnySnapshot::Known(reader) => *reader,
            AnySnapshot::Newer { version, length } => {
                let reason = format!("format version {version}");
                return Ok(Self::Checksums(NewerBackup { reason, meta: None, length }));
            }
        };
        match require_supported(reader.meta()).and_then(|()| Backup::audit(&mut reader)) {
            Err(BackupError::Newer(reason)) => {
                while reader.next_chunk()?.is_some() {}
                let meta = Some(reader.meta().clone());
                Ok(Self::Checksums(NewerBackup { reason, meta, length: reader.length() }))
            }
            audited => audited.map(Self::Records),
        }
    }
}

/// Opens a backup, unless it is too new for this program.
pub(super) fn open<F: SnapshotSource>(file: F) -> Result<SnapshotReader<F>, BackupError> {
    let reader = SnapshotReader::open(file, NAME)?;
    require_supported(reader.meta())?;
    Ok(reader)
}

fn require_supported(meta: &SnapshotMeta) -> Result<(), BackupError> {
    let known = FeatureVersion::new(warlock_store::FEATURE_VERSION);
    match meta.feature_version {
        version if version > known => {
            Err(BackupError::Newer(format!("{version}, this program supports {known}")))
        }
        _ => Ok(()),
    }
}

/// Why a file is not a backup that this program can use.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BackupError {
    /// The file does not begin like a backup.
    #[error("it is no backup of Warlock, or its first bytes are damaged")]
    Foreign,
    /// The file is damaged from this offset on, or ends there.
    #[error("it is damaged or cut short: nothing from byte {0} on can be used")]
    Damaged(u64),
    /// The checksums are right, but the content is no valid state.
    #[error("it cannot be restored: {0}")]
    Malformed(String),
    /// A later version of the program wrote the file.
    #[error("a newer version wrote it: {0}; upgrade this one")]
    Newer(String),
    /// Reading the file failed.
    #[error("it cannot be read: {0}")]
    Unreadable(String),
}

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
        if let RestoreError::Version(version) = error
            && version > SNAPSHOT_VERSION
        {
            return Self::Newer(format!(
                "snapshot version {version}, this program supports {SNAPSHOT_VERSION}"
            ));
        }
        Self::Malformed(error.to_string())
    }
}

/// What errors of the reader call the file; whoever opened it knows its name.
const NAME: &str = "the backup";
