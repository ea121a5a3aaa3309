//! Remembers the volume of the data directory, so that a node never starts on a bare mount point.
//!
//! There it would found a second cluster, join as a new node, or serve an old copy of its data. The
//! note is outside the data directory, and has two lines: `data_dir`, and the mount point of its
//! volume, which is empty if it has none. The package's `postrm` reads them too. A third line says
//! that the node has been in a cluster, so that it founds no other when its data is lost.

use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{env, fs, io, thread};

use warlock_runtime::process::files::{PRIVATE, replace};
use warlock_wal::{IDENTITY_FILE, holds_membership};

use super::Unit;
use super::mounts::is_volume;

/// The units set it to the path of the note.
const VARIABLE: &str = "_WARLOCK_VOLUME_NOTE";

/// The third line of a note.
const MEMBER: &str = "member";

/// The time between two looks at a directory that has no cluster yet.
const LOOK_PAUSE: Duration = Duration::from_millis(100);

/// The file in which a node notes its volume.
#[derive(Clone, Debug)]
pub(crate) struct VolumeNote(PathBuf);

impl VolumeNote {
    /// The note of the unit that runs this process.
    pub(crate) fn of_this_process() -> Option<Self> {
        env::var_os(VARIABLE).filter(|it| !it.is_empty()).map(|it| Self(it.into()))
    }

    pub(crate) fn of(unit: &Unit) -> Option<Self> {
        unit.variable(VARIABLE).filter(|it| !it.is_empty()).map(|it| Self(it.into()))
    }

    /// Writes the note now, and again once the node has a cluster.
    pub(crate) fn keep(self, data_dir: &Path) -> io::Result<()> {
        self.record(data_dir)?;
        if self.of_former_member().is_some() {
            return Ok(());
        }
        let data_dir = data_dir.to_owned();
        let wait = move || {
            while !holds_membership(&data_dir) {
                thread::sleep(LOOK_PAUSE);
            }
            // If the volume has gone, the node stops.
            let _ = self.record(&data_dir);
        };
        thread::Builder::new().name("volume-note".to_owned()).spawn(wait).map(drop)
    }

    /// The path of the note, if that says that the node has been in a cluster.
    pub(crate) fn of_former_member(&self) -> Option<PathBuf> {
        (fs::read_to_string(&self.0).ok()?.lines().nth(2) == Some(MEMBER)).then(|| self.0.clone())
    }

    /// Notes where the open data directory is. Fails if the volume has gone since the last look.
    fn record(&self, data_dir: &Path) -> io::Result<()> {
        if let Some(missing) = self.missing_volume(data_dir) {
            return Err(io::Error::other(missing));
        }
        let real = data_dir.canonicalize()?;
        let volume = real.ancestors().find(|it| is_volume(it)).unwrap_or(Path::new(""));
        let mut text = format!("{}\n{}\n", data_dir.display(), volume.display());
        if holds_membership(data_dir) || self.of_former_member().is_some() {
            text += &format!("{MEMBER}\n");
        }
        if let Err(error) = replace(&self.0, text.as_bytes(), PRIVATE) {
            let note = self.0.display();
            tracing::warn!(%error, "cannot write {note}: the next start may not wait for a volume");
        }
        Ok(())
    }

    /// Says what to wait for, if `data_dir` was on a volume that is not mounted now.
    pub(crate) fn missing_volume(&self, data_dir: &Path) -> Option<String> {
        let text = fs::read_to_string(&self.0).ok()?;
        let mut lines = text.lines().map(Path::new);
        let (noted, volume) = lines.next().zip(lines.next())?;
        let had_volume = noted == data_dir && volume.is_absolute();
        (had_volume && !is_volume(volume) && !self.is_older_than(data_dir)).then(|| {
            format!(
                "the volume of data_dir = {} is not mounted at {}: mount it. To start without that \
                 volume, delete {}",
                data_dir.display(),
                volume.display(),
                self.0.display()
            )
        })
    }

    /// Whether data was restored or copied into the directory after the node's last start. A copy
    /// that was left below the mount point is older.
    fn is_older_than(&self, data_dir: &Path) -> bool {
        let written = self.0.metadata().and_then(|it| it.modified());
        let created = data_dir.join(IDENTITY_FILE).metadata().and_then(|it| it.created());
        written.is_ok_and(|written| created.is_ok_and(|created| created > written))
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, SystemTime};

    use super::*;

    #[test]
    fn a_node_stays_a_former_member_when_its_data_is_lost() {
        let directory = tempfile::tempdir().unwrap();
        let (note, data) = (VolumeNote(directory.path().join("note")), directory.path());
        note.record(data).unwrap();
        assert_eq!(note.of_former_member(), None);
        fs::write(data.join("membership"), "").unwrap();
        note.record(data).unwrap();
        fs::remove_file(data.join("membership")).unwrap();
        note.record(data).unwrap();
        assert_eq!(note.of_former_member(), Some(directory.path().join("note")));
    }

    #[test]
    fn only_the_noted_directory_without_its_volume_and_without_newer_data_waits() {
        let directory = tempfile::tempdir().unwrap();
        let (note, data) = (VolumeNote(directory.path().join("note")), directory.path());
        let write = |volume: &Path, date| {
            fs::write(&note.0, format!("{}\n{}\n", data.display(), volume.display())).unwrap();
            fs::File::open(&note.0).unwrap().set_modified(date).unwrap();
        };
        let later = SystemTime::now() + Duration::from_secs(3600);
        note.record(data).unwrap();
        assert_eq!(note.missing_volume(data), None);
        write(Path::new("/proc"), later);
        assert_eq!(note.missing_volume(data), None);
        write(data, later);
        assert_eq!(note.missing_volume(Path::new("/elsewhere")), None);
        assert!(note.missing_volume(data).is_some() && note.record(data).is_err());
        fs::write(data.join(IDENTITY_FILE), "").unwrap();
        assert!(note.missing_volume(data).is_some(), "an old copy is below the mount point");
        write(data, SystemTime::UNIX_EPOCH);
        let knows_births = data.metadata().unwrap().created().is_ok();
        assert_eq!(note.missing_volume(data).is_none(), knows_births);
    }
}
