//! The dated backups of one cluster in a directory.

use std::fs;
use std::io;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use serde::Deserialize;
use warlock_client::Client;
use warlock_errors::ErrorCode;
use warlock_node::Date;

use crate::cluster::query::describe;
use crate::output::failure::Failure;

/// What follows the date in the name of a backup. The others are left by runs that failed.
const ENDINGS: [&str; 3] = [".backup", ".backup.unconfirmed", ".backup.partial"];

/// Each digit stands for any.
const DATE: &str = "00000000T000000Z";

/// The files `warlock-ID-DATE.backup`. A restored cluster has another id, and so its own series.
#[derive(Debug)]
pub(super) struct Series {
    directory: PathBuf,
    prefix: String,
}

#[derive(Deserialize)]
pub(super) struct Membership {
    pub(super) cluster_id: Option<String>,
}

impl Series {
    pub(super) async fn of(client: &Client, directory: &Path) -> Result<Self, Failure> {
        if !directory.is_dir() {
            let message = format!("{} is no directory", directory.display());
            let failure = Failure::new(ErrorCode::FileNotWritable, message);
            return Err(failure.advise("Create or mount it: --keep needs a directory."));
        }
        let id = describe::<Membership>(client, "MEMBERSHIP").await?.cluster_id;
        let id = id.ok_or_else(|| {
            Failure::new(ErrorCode::ClusterDown, "the node belongs to no cluster")
        })?;
        let id: String = id.chars().filter(char::is_ascii_hexdigit).take(16).collect();
        Ok(Self { directory: directory.to_owned(), prefix: format!("warlock-{id}-") })
    }

    /// The name for a backup that begins at `now`, or in the next second that has none.
    pub(super) fn next_name(&self, mut now: SystemTime) -> PathBuf {
        loop {
            let seconds = now.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_secs();
            let date = Date(seconds * 1_000_000).to_string().replace(['-', ':'], "");
            let names =
                ENDINGS.map(|end| self.directory.join(format!("{}{date}{end}", self.prefix)));
            if names.iter().all(|name| name.symlink_metadata().is_err()) {
                let [backup, ..] = names;
                return backup;
            }
            now += Duration::from_secs(1);
        }
    }

    /// Renames a backup so that it does not count among those that are kept.
    pub(super) fn disqualify(backup: &Path) -> io::Result<PathBuf> {
        let name = backup.with_added_extension("unconfirmed");
        fs::rename(backup, &name).map(|()| name)
    }

    /// Deletes what is older than the `keep` backups up to `newest`, and returns the names.
    pub(super) fn prune(&self, newest: &Path, keep: NonZeroUsize) -> io::Result<Vec<PathBuf>> {
        let mut own = Vec::new();
        for entry in fs::read_dir(&self.directory)? {
            let entry = entry?;
            let ending = entry.file_name().to_str().and_then(|name| self.ending(name));
            if let Some(ending) = ending.filter(|_| entry.path().as_path() <= newest)
                && entry.file_type()?.is_file()
            {
                own.push((entry.path(), ending == ENDINGS[0]));
            }
        }
        own.sort_unstable();
        let mut backups = (0..own.len()).rev().filter(|place| own[*place].1);
        own.truncate(backups.nth(keep.get() - 1).unwrap_or(0));
        let remove = |(path, _): (PathBuf, bool)| match fs::remove_file(&path) {
            Ok(()) => Ok(path),
            Err(error) => Err(io::Error::other(format!("{}: {error}", path.display()))),
        };
        own.into_iter().map(remove).collect()
    }

    fn ending(&self, name: &str) -> Option<&'static str> {
        let (date, ending) = name.strip_prefix(&self.prefix)?.split_at_checked(DATE.len())?;
        let is_date = date.replace(|it: char| it.is_ascii_digit(), "0") == DATE;
        ENDINGS.into_iter().find(|it| is_date && *it == ending)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_older_files_with_its_own_names_are_deleted() {
        let directory = tempfile::tempdir().unwrap();
        let series =
            Series { directory: directory.path().to_owned(), prefix: "warlock-a-".to_owned() };
        let path = |name: &str| directory.path().join(format!("warlock-{name}"));
        let deleted =
            ["a-20200101T000000Z.backup", "a-20200102T000000Z.backup.unconfirmed"].map(path);
        let kept = [
            "a-20200103T000000Z.backup",
            "a-20200104T000000Z.backup.unconfirmed",
            "a-20200105T000000Z.backup",
            "a-20990101T000000Z.backup",
            "a-20190101T000000Z.backup.gz",
            "a-before-the-upgrade.backup",
            "0-20190101T000000Z.backup",
        ]
        .map(path);
        deleted.iter().chain(&kept).for_each(|path| fs::write(path, "").unwrap());
        std::os::unix::fs::symlink(&kept[0], path("a-20180101T000000Z.backup")).unwrap();
        assert_eq!(series.prune(&kept[2], NonZeroUsize::new(2).unwrap()).unwrap(), deleted);
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), kept.len() + 1);
        let taken = SystemTime::UNIX_EPOCH + Duration::from_secs(1_578_009_600);
        assert_eq!(series.next_name(taken), path("a-20200103T000001Z.backup"));
    }
}
