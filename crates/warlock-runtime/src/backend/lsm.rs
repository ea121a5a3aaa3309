//! The engine of the `disk` backend: a log-structured merge tree with long values beside it.
//!
//! It has no log and no buffer of its own: each write of the store becomes one sorted run. A thread
//! merges runs, and from time to time all of them, which gives the space of old values back.

mod blobs;
pub mod damage;
mod files;
mod list;
mod merger;

use std::fs::{self, File};
use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;
use std::{fmt, io, thread};

use lsm_tree::config::PinningPolicy;
use lsm_tree::{
    AbstractTree, AnyTree, Cache, Config, DescriptorTable, Guard, KvSeparationOptions,
    SequenceNumberCounter,
};
use parking_lot::{Mutex, RwLock};
use warlock_store::{Change, DiskOptions, Edition, Engine};
use warlock_wal::{AnchoredPath, Disk, FsDisk};

use self::blobs::BlobDirectory;

/// Its directory, in the data directory.
const DIRECTORY: &str = "engine";

/// Of `backend.cache_max`, one part in so many is for what was read, and one for the changes at
/// which they are written back: three times as many may be in memory. The rest is for the log.
const CACHE_SHARE: u64 = 4;
const CHANGED_SHARE: u64 = 16;

/// Values of so many bytes stay where they are when runs are merged.
const APART_BYTES: u32 = 256;

/// How often the thread that merges looks for work.
const LOOK: Duration = Duration::from_millis(200);

/// Runs that may wait to be merged, and for so many looks a write waits until they are fewer. The
/// list of files of lsm-tree counts them in one byte.
const RUNS_MAX: usize = 128;
const LOOKS_MAX: usize = 300;

/// Why the engine cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum EngineError {
    #[error("cannot read {}: {}. {}", .0.display(), .1, remedy(.1))]
    Read(AnchoredPath, io::Error),
    #[error(
        "{} does not have the data that the log begins with: it is missing, older, or from another \
         node, and this node has no peer to fetch the data from. {LAST_COPY_REMEDY}",
        .0.display()
    )]
    Lost(AnchoredPath),
    #[error("cannot empty {}: {}", .0.display(), .1)]
    Remove(AnchoredPath, io::Error),
    #[error("cannot start the engine's thread: {0}")]
    Thread(io::Error),
}

/// What to do about an engine whose data no other node has.
pub const LAST_COPY_REMEDY: &str = "Put the intact directory back in its place, or restore \
    a backup into an empty data directory with `warlockd restore`";

fn remedy(error: &io::Error) -> String {
    if error.kind() == io::ErrorKind::StorageFull {
        return "Free space on its disk, and start again".to_owned();
    }
    if !damage::is_damage(error) {
        return "Fix that, and start again".to_owned();
    }
    format!(
        "A node with peers fetches the data from them when it starts. Without peers: \
         {LAST_COPY_REMEDY}"
    )
}

/// The engine's directory in a data directory.
pub fn path(data_dir: &AnchoredPath) -> AnchoredPath {
    data_dir.join(DIRECTORY)
}

/// Whether the data directory has an engine with any data.
pub fn exists(disk: &FsDisk) -> Result<bool, EngineError> {
    let path = path(disk.path());
    files::list(&path).map(|list| list.is_some()).map_err(|error| EngineError::Read(path, error))
}

/// Removes an engine whose state is no longer needed.
pub fn remove(disk: &FsDisk) -> Result<(), EngineError> {
    let path = path(disk.path());
    files::remove(&path).map_err(|error| EngineError::Remove(path, error))
}

/// Opens or creates the engine of a data directory, for a node with `memory` bytes of cache.
pub fn open(disk: &FsDisk, memory: u64) -> Result<DiskOptions, EngineError> {
    let (path, changed_bytes) = (path(disk.path()), memory / CHANGED_SHARE);
    let open = || Lsm::open(disk, &path, memory).map_err(|it| EngineError::Read(path.clone(), it));
    let options = |lsm: &Arc<Lsm>| DiskOptions { engine: Arc::<Lsm>::clone(lsm), changed_bytes };
    let mut lsm = open()?;
    // What a failed start has left. The next one may fail before a merge could reclaim it.
    if lsm.tree.table_count() > 0 && !options(&lsm).holds_state() {
        let opened = lsm.directory.clone();
        drop(lsm);
        files::remove(&opened).map_err(|error| EngineError::Remove(opened, error))?;
        lsm = open()?;
    }
    let weak = Arc::downgrade(&lsm);
    let thread = thread::Builder::new().name("merger".to_owned()).spawn(move || merger::run(&weak));
    thread.map_err(EngineError::Thread)?;
    Ok(options(&lsm))
}

struct Lsm {
    tree: AnyTree,
    blobs: BlobDirectory,
    /// Keeps the paths of the fields above valid, so it is dropped after them.
    directory: AnchoredPath,
    disk: FsDisk,
    /// The newest change of the tree that is complete.
    visible: SequenceNumberCounter,
    newest: RwLock<Arc<Moment>>,
    /// Those that may still be read, the oldest first.
    moments: Mutex<Vec<Weak<Moment>>>,
    /// Bytes that were written since everything was merged.
    fresh_bytes: AtomicU64,
    /// Bytes that are in use, if the store has said that since the last write; else `u64::MAX`.
    live_bytes: AtomicU64,
    /// Old moments keep files that were merged.
    awaits_release: AtomicBool,
    /// Bytes that a write or a merge of runs may need on the disk.
    room: u64,
}

/// The tree as it was at a sequence number.
struct Moment {
    tree: AnyTree,
    /// Outlives the tree, which removes files when it is dropped.
    directory: AnchoredPath,
    sequence: u64,
}

impl Lsm {
    fn open(disk: &FsDisk, path: &AnchoredPath, memory: u64) -> io::Result<Arc<Self>> {
        // To read what is there it needs none.
        let _ = make_room(disk, 1024 * 1024);
        // It may have a volume of its own.
        fs::create_dir_all(path)?;
        let path = &path.anchor()?;
        files::list(path)?.iter().try_for_each(list::List::verify_doubtful)?;
        let [sequence, visible] = [(); 2].map(|()| SequenceNumberCounter::default());
        let apart = KvSeparationOptions::default().separation_threshold(APART_BYTES);
        let open_files =
            usize::try_from(crate::process::files::of_engine() / 2).unwrap_or(usize::MAX);
        let blobs = BlobDirectory::of(path);
        let tree = Config::new(path, sequence.clone(), visible.clone())
            .use_descriptor_table(Some(Arc::new(DescriptorTable::new(open_files))))
            .use_cache(Arc::new(Cache::with_capacity_bytes(memory / CACHE_SHARE)))
            // Two bytes a key. In the cache, values would push them out all the time.
            .filter_block_pinning_policy(PinningPolicy::all(true))
            .index_block_pinning_policy(PinningPolicy::all(true))
            // In parts they would go through the cache all the same.
            .filter_block_partitioning_policy(PinningPolicy::all(false))
            .index_block_partitioning_policy(PinningPolicy::all(false))
            .with_kv_separation(Some(apart.staleness_threshold(0.5).age_cutoff(1.0)))
            .with_compaction_filter_factory(Some(Arc::new(blobs.clone())))
            .open()
            .map_err(plain)?;
        // What a killed process has left is acted upon, so it must be durable.
        blobs.sync()?;
        File::open(path)?.sync_all()?;
        disk.sync_directory()?;
        let next = tree.get_highest_seqno().map_or(1, |highest| highest + 1);
        [&sequence, &visible].into_iter().for_each(|counter| counter.set(next));
        let first =
            Arc::new(Moment { tree: tree.clone(), directory: path.clone(), sequence: next });
        let (moments, newest) = (Mutex::new(vec![Arc::downgrade(&first)]), RwLock::new(first));
        Ok(Arc::new(Self {
            tree,
            blobs,
            directory: path.clone(),
            disk: disk.clone(),
            visible,
            newest,
            moments,
            fresh_bytes: AtomicU64::new(0),
            live_bytes: AtomicU64::new(u64::MAX),
            awaits_release: AtomicBool::new(false),
            room: memory / 2,
        }))
    }

    /// Has readers see the last change of the tree. Gives the oldest one that anybody still reads.
    fn publish(&self) -> u64 {
        let (mut moments, sequence) = (self.moments.lock(), self.visible.get());
        if self.newest.read().sequence < sequence {
            let (tree, directory) = (self.tree.clone(), self.directory.clone());
            let moment = Arc::new(Moment { tree, directory, sequence });
            moments.push(Arc::downgrade(&moment));
            *self.newest.write() = moment;
        }
        moments.retain(|moment| moment.strong_count() > 0);
        moments.iter().find_map(Weak::upgrade).map_or(sequence, |oldest| oldest.sequence)
    }

    /// Waits until there is a place for one more run.
    fn await_merging(&self) -> io::Result<()> {
        for _ in 0..LOOKS_MAX {
            if self.tree.l0_run_count() < RUNS_MAX {
                return Ok(());
            }
            thread::sleep(LOOK);
        }
        Err(io::Error::other("its files are not merged in time"))
    }

    fn write_run(&self, changes: impl Iterator<Item = Change>) -> io::Result<()> {
        let (mut run, mut bytes) = (self.tree.ingestion().map_err(plain)?, 0);
        for (key, value) in changes {
            bytes += value.as_ref().map_or(0, Vec::len) + size_of_val(&key);
            let written = match value {
                Some(value) => run.write(key.to_be_bytes(), value),
                None => run.write_tombstone(key.to_be_bytes()),
            };
            written.map_err(plain)?;
        }
        // The run has created all of its blob files; `finish` commits a version that names them.
        self.blobs.sync()?;
        run.finish().map_err(plain)?;
        self.live_bytes.store(u64::MAX, Ordering::Relaxed);
        self.fresh_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
        self.publish();
        Ok(())
    }
}

/// Sees to it that there is `room`, at the cost of what is set aside: files that fail halfway stay
/// until the next start.
fn make_room(disk: &FsDisk, room: u64) -> io::Result<()> {
    if disk.spare_bytes()? < room {
        disk.reserve(0, 0)?;
    }
    if disk.spare_bytes()? >= room / 4 { Ok(()) } else { Err(io::ErrorKind::StorageFull.into()) }
}

impl Engine for Lsm {
    fn edition(&self) -> Arc<dyn Edition> {
        Arc::<Moment>::clone(&self.newest.read())
    }

    fn write(&self, changes: &mut dyn Iterator<Item = Change>) -> io::Result<()> {
        let mut changes = changes.peekable();
        if changes.peek().is_none() {
            return Ok(());
        }
        self.awaits_release.store(false, Ordering::Relaxed);
        make_room(&self.disk, self.room)?;
        self.await_merging()?;
        self.write_run(changes).inspect_err(|error| {
            // Files that were removed under a running node may be missed here first.
            if error.kind() == io::ErrorKind::NotFound {
                damage::report(error);
            }
        })
    }

    fn note_live_bytes(&self, bytes: u64) {
        self.live_bytes.store(bytes, Ordering::Relaxed);
    }

    fn awaits_release(&self) -> bool {
        self.awaits_release.load(Ordering::Relaxed)
    }
}

impl Edition for Moment {
    fn get(&self, key: u128) -> Option<Vec<u8>> {
        self.certain(self.tree.get(key.to_be_bytes(), self.sequence)).map(|value| value.to_vec())
    }

    fn keys(&self, range: Range<u128>, most: usize) -> Vec<u128> {
        let range = range.start.to_be_bytes()..range.end.to_be_bytes();
        let keys = self.tree.range(range, self.sequence, None).take(most);
        let keys = keys.map(|entry| self.certain(entry.key()));
        keys.filter_map(|key| Some(u128::from_be_bytes(*key.first_chunk()?))).collect()
    }
}

impl Moment {
    /// The result of a read. After an error the state is unknown, so the process ends.
    fn certain<T>(&self, read: lsm_tree::Result<T>) -> T {
        read.unwrap_or_else(|error| damage::stop(&self.directory, plain(error)))
    }
}

/// An error in words for people.
#[expect(clippy::wildcard_enum_match_arm, reason = "all others are bytes that make no sense")]
fn plain(error: lsm_tree::Error) -> io::Error {
    match error {
        lsm_tree::Error::Io(error) => error,
        lsm_tree::Error::ChecksumMismatch { .. } => files::damaged("a checksum is wrong"),
        lsm_tree::Error::Unrecoverable => files::damaged("a file is missing or foreign"),
        other => files::damaged(&format!("{other:?}")),
    }
}

impl fmt::Debug for Lsm {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.directory.fmt(f)
    }
}

impl fmt::Debug for Moment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.sequence.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An engine with one key, that nobody uses any more, and its directory.
    pub(super) fn written() -> (tempfile::TempDir, FsDisk, AnchoredPath) {
        let directory = tempfile::tempdir().unwrap();
        let disk = FsDisk::open(directory.path()).unwrap();
        let path = disk.path().join(DIRECTORY);
        let lsm = Lsm::open(&disk, &path, 1 << 20).unwrap();
        lsm.write(&mut [(1, Some(vec![7; 1000]))].into_iter()).unwrap();
        (directory, disk, path)
    }

    #[test]
    fn every_flipped_bit_in_the_list_of_files_is_noticed() {
        let (_directory, disk, path) = written();
        for name in ["current", "v1"] {
            let whole = fs::read(path.join(name)).unwrap();
            for place in 0..whole.len() {
                let mut bytes = whole.clone();
                bytes[place] ^= 1;
                fs::write(path.join(name), bytes).unwrap();
                assert!(exists(&disk).is_err(), "byte {place} of {name}");
            }
            fs::write(path.join(name), whole).unwrap();
        }
        assert!(exists(&disk).unwrap());
    }

    #[test]
    fn a_directory_that_takes_the_name_of_the_engine_is_not_touched() {
        let (_directory, disk, path) = written();
        let lsm = Lsm::open(&disk, &path, 1 << 20).unwrap();
        fs::rename(&path, disk.path().join("moved")).unwrap();
        fs::create_dir(&path).unwrap();
        lsm.write(&mut [(2, Some(vec![8; 1000]))].into_iter()).unwrap();
        assert_eq!(lsm.edition().keys(0..9, 9), [1, 2]);
        assert_eq!(fs::read_dir(path).unwrap().count(), 0);
    }

    #[test]
    fn files_without_their_list_are_not_taken_for_an_empty_engine() {
        let (_directory, disk, path) = written();
        fs::remove_file(path.join("current")).unwrap();
        assert!(open(&disk, 1 << 20).unwrap_err().to_string().contains("it is damaged"));
    }

    #[test]
    fn what_a_failed_start_has_left_is_removed() {
        let (_directory, disk, path) = written();
        let engine = open(&disk, 1 << 20).unwrap().engine;
        assert_eq!(engine.edition().get(1), None);
        assert_eq!(fs::read_dir(path.join("blobs")).unwrap().count(), 0);
    }

    #[test]
    fn a_removal_that_was_begun_is_completed() {
        let (_directory, disk, path) = written();
        fs::write(path.join(files::OBSOLETE), "").unwrap();
        fs::remove_file(path.join("v1")).unwrap();
        assert_eq!((exists(&disk).unwrap(), path.exists()), (false, false));
    }
}
