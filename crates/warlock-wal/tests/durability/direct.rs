//! On a real file system, frames bypass the page cache, and everyone still reads the right bytes.

use std::fs;
use std::path::Path;
use std::thread;

use rustix::fs::{OFlags, fcntl_setfl};
use warlock_paxos::{Record, Slot};
use warlock_wal::limits::DIRECT_BYTES_MAX;
use warlock_wal::{Disk, FaultyDisk, FsDisk, LogReader, Tail, Wal, WalOptions};

use crate::model::{FIRST_SEGMENT, OPTIONS, accept, batch, decided};

const ROOMY: WalOptions = WalOptions { segment_bytes: 2 * 1024 * 1024, ..OPTIONS };

/// The last slot of [`write_mixed`].
const LAST: u64 = 60;

fn open<D: Disk>(disk: &D, options: WalOptions) -> Wal<D> {
    Wal::open(disk.clone(), options).unwrap().0
}

fn write<D: Disk>(wal: &mut Wal<D>, slot: u64, length: usize) {
    wal.append(&accept(slot, 1, length));
    wal.append(&decided(slot + 1));
    wal.sync().unwrap();
}

fn length_of(slot: u64) -> usize {
    match slot % 25 {
        0 => DIRECT_BYTES_MAX,
        10 => 200_000,
        rest => 500 * rest as usize,
    }
}

/// Writes direct frames, long frames and seals, with a restart and a new segment between them.
fn write_mixed<D: Disk>(disk: &D, mut after_frame: impl FnMut(u64)) {
    for slots in [1..=LAST / 2, LAST / 2 + 1..=LAST] {
        let mut wal = open(disk, ROOMY);
        for slot in slots {
            write(&mut wal, slot, length_of(slot));
            after_frame(slot);
            if slot % 7 == 0 {
                wal.append(&Record::Probe);
                wal.sync().unwrap();
            }
        }
    }
}

/// Whether this process has the first segment in `directory` open with `O_DIRECT`.
fn is_direct(directory: &Path) -> bool {
    let segment = directory.canonicalize().unwrap().join(FIRST_SEGMENT);
    let mut open = fs::read_dir("/proc/self/fd").unwrap().flatten();
    let link = open.find(|it| fs::read_link(it.path()).is_ok_and(|to| to == segment)).unwrap();
    let facts = fs::read_to_string(Path::new("/proc/self/fdinfo").join(link.file_name())).unwrap();
    let flags = facts.lines().find_map(|line| line.strip_prefix("flags:")).unwrap();
    u32::from_str_radix(flags.trim(), 8).unwrap() & OFlags::DIRECT.bits() != 0
}

#[test]
fn frames_are_direct_unless_they_are_long() {
    let directory = tempfile::tempdir().unwrap();
    let has_direct = fcntl_setfl(tempfile::tempfile().unwrap(), OFlags::DIRECT).is_ok();
    let mut wal = open(&FsDisk::open(directory.path()).unwrap(), ROOMY);
    let frames = [(50, has_direct), (DIRECT_BYTES_MAX, false), (200_000, has_direct)];
    for (slot, (length, expected)) in (1..).zip(frames) {
        wal.append(&accept(slot, 1, length));
        wal.commit().unwrap();
        assert_eq!(is_direct(directory.path()), expected, "frame {slot}");
        wal.note_synced().unwrap();
    }
}

#[test]
fn a_log_without_syncs_does_not_wait_for_the_disk() {
    let directory = tempfile::tempdir().unwrap();
    let disk = FsDisk::open(directory.path()).unwrap().without_sync();
    let mut wal = open(&disk, WalOptions { syncs: false, ..ROOMY });
    write(&mut wal, 1, 50);
    assert!(!is_direct(directory.path()));
}

#[test]
fn the_files_are_those_of_the_simulated_disk() {
    let directory = tempfile::tempdir().unwrap();
    let (real, simulated) = (FsDisk::open(directory.path()).unwrap(), FaultyDisk::new(1));
    write_mixed(&real, |_| {});
    write_mixed(&simulated, |_| {});
    assert_eq!(real.list().unwrap(), simulated.list().unwrap());
    for name in real.list().unwrap() {
        assert!(fs::read(directory.path().join(&name)).ok() == simulated.content(&name), "{name}");
    }
    let (_, recovered) = Wal::open(real, ROOMY).unwrap();
    assert_eq!((recovered.tail, recovered.decided), (Tail::Clean, Slot::new(LAST + 1)));
    assert_eq!(recovered.unknown, []);
}

#[test]
fn a_reader_sees_each_frame_although_it_has_cached_the_zeros_before() {
    let directory = tempfile::tempdir().unwrap();
    let disk = FsDisk::open(directory.path()).unwrap();
    let mut reader = LogReader::new(disk.clone());
    write_mixed(&disk, |slot| {
        let read = reader.read(Slot::new(slot), usize::MAX).unwrap();
        assert!(read == [batch(slot, 1, length_of(slot))], "s{slot}");
    });
}

#[test]
fn a_reader_that_races_with_the_writes_leaves_nothing_stale_in_the_cache() {
    let directory = tempfile::tempdir().unwrap();
    let disk = FsDisk::open(directory.path()).unwrap();
    let (mut reader, mut read) = (LogReader::new(disk.clone()), Vec::new());
    thread::scope(|scope| {
        let writer = scope.spawn(|| write_mixed(&disk, |_| {}));
        let mut is_written = false;
        while !is_written {
            is_written = writer.is_finished();
            read.extend(reader.read(Slot::new(read.len() as u64 + 1), usize::MAX).unwrap());
        }
    });
    assert!(read.into_iter().eq((1..=LAST).map(|slot| batch(slot, 1, length_of(slot)))));
}
