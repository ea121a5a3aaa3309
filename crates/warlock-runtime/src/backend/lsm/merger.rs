//! The thread that merges the engine's runs, which gives the space of old values back.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};
use std::{io, thread};

use lsm_tree::AbstractTree;
use lsm_tree::compaction::Leveled;
use warlock_wal::Disk as _;

use super::list::Sentry;
use super::{LOOK, Lsm, damage, plain};

/// Bytes of one file of keys. The newest level has four: a few runs are merged with that, and not
/// with all keys.
const TABLE_BYTES: u64 = 4 * 1024 * 1024;

/// Everything is merged when one part in so many of it is new, or says that keys are gone.
const MERGED_SHARE: u64 = 4;

/// Fewer bytes are not worth an additional merge or write-back.
const WORTHWHILE_BYTES: u64 = 1024 * 1024;

/// How long the thread rests after a failure.
const REST: Duration = Duration::from_secs(10);

/// How often it looks for files that something else has changed.
const PATROL: Duration = Duration::from_secs(1);

/// What the thread remembers of its earlier merges.
#[derive(Debug, Default)]
struct Merger {
    /// The stale bytes that the last merge of everything has found.
    stale: u64,
    /// The sequence number after that merge. Moments below it keep the files that it replaced.
    merged: u64,
    /// The same for the last merge that replaced files worth reclaiming.
    awaited: u64,
    /// Looks since then.
    looks: u64,
}

/// Merges for as long as there is an engine.
pub(super) fn run(lsm: &Weak<Lsm>) {
    crate::process::priority::lower();
    let (mut merger, mut sentry, mut due) = (Merger::default(), Sentry::default(), Instant::now());
    while let Some(lsm) = lsm.upgrade() {
        let mut patrolled = Ok(());
        if Instant::now() >= due {
            (patrolled, due) = (patrol(&lsm, &mut sentry), Instant::now() + PATROL);
        }
        let rest = match patrolled.and_then(|()| merger.merge_some(&lsm)) {
            Ok(true) => continue,
            Ok(false) => LOOK,
            // Its last user is gone, and may have removed the files.
            Err(_) if Arc::strong_count(&lsm) == 1 => return,
            Err(error) => {
                if !damage::report(&error) {
                    tracing::warn!(%error, "the engine cannot tidy up");
                }
                REST
            }
        };
        drop(lsm);
        thread::sleep(rest);
    }
}

fn patrol(lsm: &Lsm, sentry: &mut Sentry) -> io::Result<()> {
    lsm.directory.check().map_err(|how| io::Error::new(io::ErrorKind::NotFound, how))?;
    // It keeps its files from being removed.
    let version = lsm.tree.current_version();
    let tables = version.iter_tables().map(|it| (it.path.as_path(), it.checksum()));
    let blobs = version.blob_files.iter().map(|it| (it.path(), it.checksum()));
    sentry.look(tables.chain(blobs).map(|(path, checksum)| (path, checksum.into_u128())))
}

impl Merger {
    /// Merges what is worth it, and says whether the tree has changed.
    fn merge_some(&mut self, lsm: &Lsm) -> io::Result<bool> {
        let (tree, oldest, before) = (&lsm.tree, lsm.publish(), lsm.visible.get());
        let history = tree.get_version_history_lock().maintenance(&lsm.directory, oldest);
        history.map_err(plain)?;
        self.looks += 1;
        // Ever more rarely: a write-back does not help if a snapshot holds the old moment.
        if oldest < self.awaited && self.looks.is_power_of_two() {
            lsm.awaits_release.store(true, Ordering::Relaxed);
        }
        let (bytes, stale) = (tree.disk_space(), tree.stale_blob_bytes());
        let is_fresh =
            lsm.fresh_bytes.load(Ordering::Relaxed) > bytes / MERGED_SHARE + lsm.room / 2;
        // Another merge frees nothing while the files before the last one are still held.
        let is_hollow = oldest >= self.merged && self.is_hollow(lsm, bytes, stale);
        let is_whole = (is_fresh || is_hollow) && lsm.disk.spare_bytes()? > bytes / 2;
        if is_whole {
            lsm.fresh_bytes.store(0, Ordering::Relaxed);
            tree.major_compact(TABLE_BYTES, oldest).map_err(plain)?;
            (self.stale, self.merged) = (stale, lsm.visible.get());
        } else if lsm.disk.spare_bytes()? >= lsm.room / 4 {
            let levels = Leveled::default().with_table_target_size(TABLE_BYTES);
            tree.compact(Arc::new(levels), oldest).map_err(plain)?;
        }
        let replaced = if is_whole { bytes } else { bytes.saturating_sub(tree.disk_space()) };
        if replaced > WORTHWHILE_BYTES {
            (self.awaited, self.looks) = (lsm.visible.get(), 0);
        }
        lsm.publish();
        Ok(lsm.visible.get() > before)
    }

    /// Whether much of the `bytes` of the files is unused. Only a merge finds `stale` ones, and
    /// only the one after it removes their files.
    fn is_hollow(&self, lsm: &Lsm, bytes: u64, stale: u64) -> bool {
        let (removals, live) = (lsm.tree.tombstone_count(), lsm.live_bytes.load(Ordering::Relaxed));
        let is_oversized = bytes.saturating_sub(stale + WORTHWHILE_BYTES) / 2 > live;
        removals > lsm.tree.approximate_len() as u64 / MERGED_SHARE
            // A few removals may have been those of the longest values.
            || (removals > 0 && is_oversized)
            || (stale > bytes / 2 && stale != self.stale)
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use warlock_store::Engine;

    use super::*;
    use crate::backend::lsm::tests::written;

    const LONG: Range<u128> = 100_000..100_400;

    /// Many short values, and a few long ones that take 4 MB and are then removed.
    fn hollowed() -> (tempfile::TempDir, Arc<Lsm>) {
        let (directory, disk, path) = written();
        let lsm = Lsm::open(&disk, &path, 1 << 28).unwrap();
        lsm.write(&mut (0..10_000).map(|key| (key, Some(vec![1])))).unwrap();
        lsm.write(&mut LONG.map(|key| (key, Some(vec![2; 10_000])))).unwrap();
        lsm.write(&mut LONG.map(|key| (key, None))).unwrap();
        lsm.note_live_bytes(500_000);
        (directory, lsm)
    }

    fn blob_bytes(lsm: &Lsm) -> u64 {
        let files = std::fs::read_dir(lsm.directory.join("blobs")).unwrap();
        files.map(|file| file.unwrap().metadata().unwrap().len()).sum()
    }

    #[test]
    fn the_space_of_a_few_long_values_comes_back() {
        let ((_directory, lsm), mut merger) = (hollowed(), Merger::default());
        while merger.merge_some(&lsm).unwrap() {}
        assert!(blob_bytes(&lsm) < 10_000 && !lsm.awaits_release());
    }

    #[test]
    fn space_comes_back_although_an_older_edition_is_always_held() {
        let ((_directory, lsm), mut merger) = (hollowed(), Merger::default());
        let (mut held, mut write_backs) = (lsm.edition(), 0);
        for _ in 0..50 {
            merger.merge_some(&lsm).unwrap();
            if lsm.awaits_release() {
                held = lsm.edition();
                lsm.write(&mut [(0, Some(vec![3]))].into_iter()).unwrap();
                write_backs += 1;
            }
        }
        assert!(blob_bytes(&lsm) < 10_000 && write_backs < 5, "{write_backs} write-backs");
        assert_eq!(held.get(1), Some(vec![1]));
    }
}
