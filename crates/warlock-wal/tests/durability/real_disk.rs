//! The same on a real file system.

use std::fs::{self, File};
use std::io::{ErrorKind, IoSlice};
use std::os::unix::fs::FileExt;

use warlock_paxos::Slot;
use warlock_wal::{Disk, DiskFile, Displaced, FsDisk, Snapshots, Tail, Wal, WalOptions};

use crate::model::{
    OPTIONS, Run, accept, chunks, meta, open, read_snapshot, workload, write_snapshot,
};

#[test]
fn a_workload_survives_reopening() {
    let directory = tempfile::tempdir().unwrap();
    let mut run = Run::new();
    {
        let disk = FsDisk::open(directory.path()).unwrap();
        assert!(run.perform(&disk, &workload(5)).is_some());
    }
    let disk = FsDisk::open(directory.path()).unwrap();
    let (_, recovered) = open(&disk).unwrap();
    run.check_damaged(&recovered, "nothing is damaged");
    assert_eq!(recovered.unknown, []);
    assert_eq!(recovered.tail, Tail::Clean);
    assert_eq!(recovered.decided, run.acknowledged.decided);
    let snapshot = recovered.snapshot.as_ref().unwrap().slot;
    assert_eq!(read_snapshot(&disk, snapshot), Some(chunks(snapshot.position())));
}

#[test]
fn groups_of_more_slices_than_a_system_call_takes_are_written_whole() {
    let directory = tempfile::tempdir().unwrap();
    let disk = FsDisk::open(directory.path()).unwrap();
    let options = WalOptions { segment_bytes: 1024 * 1024, ..OPTIONS };
    let (mut wal, _) = Wal::open(disk.clone(), options).unwrap();
    for slot in 1..=5000 {
        wal.append(&accept(slot, 1, 100));
    }
    wal.sync().unwrap();
    drop(wal);
    let (_, recovered) = Wal::open(disk, options).unwrap();
    assert_eq!(recovered.pvalues.len(), 5000);
}

#[test]
fn truncation_frees_space() {
    let directory = tempfile::tempdir().unwrap();
    let disk = FsDisk::open(directory.path()).unwrap();
    let (mut wal, _) = Wal::open(disk.clone(), OPTIONS).unwrap();
    for slot in 1..=40 {
        wal.append(&accept(slot, 1, 3000));
        wal.sync().unwrap();
    }
    let files = disk.list().unwrap().len();
    write_snapshot(&disk, 40, 1).unwrap();
    wal.truncate_below(Slot::new(40)).unwrap();
    assert!(disk.list().unwrap().len() < files);
}

#[test]
fn a_snapshot_is_whole_wherever_its_chunks_end() {
    let directory = tempfile::tempdir().unwrap();
    let snapshots = Snapshots::new(FsDisk::open(directory.path()).unwrap());
    let content: Vec<u8> = (0..=250).cycle().take(700_000).collect();
    for (slot, step) in (2..).zip([999, 4096, 262_144, 300_000, 700_000]) {
        let mut writer = snapshots.begin(&meta(slot, 1)).unwrap();
        content.chunks(step).for_each(|chunk| writer.write_chunk(chunk).unwrap());
        writer.finish().unwrap();
        let read = read_snapshot(snapshots.disk(), Slot::new(slot)).unwrap();
        assert!(read.concat() == content, "in steps of {step}");
    }
}

#[test]
fn a_directory_that_takes_the_name_is_not_touched() {
    let directory = tempfile::tempdir().unwrap();
    let [path, moved] = ["data", "moved"].map(|name| directory.path().join(name));
    let disk = FsDisk::open(&path).unwrap();
    assert_eq!(disk.path().check(), Ok(()));
    fs::rename(&path, &moved).unwrap();
    assert_eq!(disk.path().check(), Err(Displaced::Gone));
    fs::create_dir(&path).unwrap();
    assert_eq!(disk.path().check(), Err(Displaced::Replaced));
    disk.reserve(4096, 4096).unwrap();
    assert!(Run::new().perform(&disk, &workload(5)).is_some());
    let file = disk.path().adopt(&path.join("audit"));
    drop(disk);
    fs::write(file, "").unwrap();
    assert_eq!(fs::read_dir(path).unwrap().count(), 0);
    assert!(["identity", "reserve", "audit"].iter().all(|name| moved.join(name).exists()));
}

#[test]
fn a_directory_serves_one_process_at_a_time() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("data");
    let disk = FsDisk::open(&path).unwrap();
    assert_eq!(disk.path().display().to_string(), path.display().to_string());
    let error = FsDisk::open(&path).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::WouldBlock);
    assert!(error.to_string().contains("in use"), "{error}");
    let handle = disk.clone();
    drop(disk);
    assert!(FsDisk::open(&path).is_err(), "a handle still lives");
    drop(handle);
    assert!(FsDisk::open(&path).is_ok());
}

#[test]
fn a_directory_is_made_with_what_is_missing_above_it() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("a/b/c");
    let disk = FsDisk::open(&path).unwrap();
    assert!(path.is_dir() && disk.list().unwrap().is_empty());
}

#[test]
fn files_do_what_the_trait_says() {
    let directory = tempfile::tempdir().unwrap();
    let disk = FsDisk::open(directory.path()).unwrap();
    disk_contract(&disk);
    disk_contract(&warlock_wal::FaultyDisk::new(1));
}

const LARGE: u64 = 20 * 1024 * 1024 + 1;

/// A directory with a file of [`LARGE`] bytes, of which the last is not zero.
fn with_large_file() -> (tempfile::TempDir, FsDisk) {
    let directory = tempfile::tempdir().unwrap();
    let disk = FsDisk::open(directory.path()).unwrap().freeing_slowly();
    let file = disk.create("large.tmp").unwrap();
    file.allocate(LARGE, false).unwrap();
    file.write_at(&mut [IoSlice::new(b"x")], LARGE - 1).unwrap();
    disk.rename("large.tmp", "large").unwrap();
    (directory, disk)
}

#[test]
fn a_large_file_that_nobody_else_has_is_freed_bit_by_bit() {
    let (_directory, disk) = with_large_file();
    let small = disk.create("small").unwrap();
    small.write_at(&mut [IoSlice::new(b"small")], 0).unwrap();
    disk.remove("small").unwrap();
    assert!(!disk.free_some(), "it is gone already");
    disk.remove("large").unwrap();
    assert_eq!(disk.list().unwrap(), Vec::<String>::new());
    // A new file of the name is another one.
    let other = disk.create("large").unwrap();
    other.allocate(10, false).unwrap();
    for _ in 0..21 {
        assert!(disk.free_some());
    }
    assert!(!disk.free_some());
    assert_eq!(other.length().unwrap(), 10);
}

#[test]
fn a_removed_file_stays_whole_for_whoever_else_has_it() {
    let free = |disk: &FsDisk| while disk.free_some() {};
    let is_whole = |file: &File| {
        let mut end = [0; 2];
        file.read_at(&mut end, LARGE - 1).unwrap() == 1 && end[0] == b'x'
    };
    let (directory, disk) = with_large_file();
    let backup = directory.path().join("backup");
    fs::hard_link(directory.path().join("large"), &backup).unwrap();
    disk.remove("large").unwrap();
    free(&disk);
    assert!(is_whole(&File::open(backup).unwrap()), "a backup by a hard link");

    let (directory, disk) = with_large_file();
    let reader = File::open(directory.path().join("large")).unwrap();
    disk.remove("large").unwrap();
    free(&disk);
    assert!(is_whole(&reader), "a program that copies it");

    let (directory, disk) = with_large_file();
    let path = directory.path().join("large");
    let own = disk.open_for_parts("large").unwrap();
    fs::rename(&path, directory.path().join("moved")).unwrap();
    disk.remove("moved").unwrap();
    free(&disk);
    assert_eq!(own.length().unwrap(), LARGE, "a transfer to a peer");
}

/// The double and the real disk agree on everything that does not involve failure.
fn disk_contract<D: Disk>(disk: &D) {
    assert_eq!(disk.open("a").unwrap_err().kind(), ErrorKind::NotFound);
    assert_eq!(disk.open_for_parts("a").unwrap_err().kind(), ErrorKind::NotFound);
    assert_eq!(disk.remove("a").unwrap_err().kind(), ErrorKind::NotFound);
    let file = disk.create("a").unwrap();
    file.allocate(5000, false).unwrap();
    assert_eq!(file.length().unwrap(), 5000);
    file.allocate(100, false).unwrap();
    assert_eq!(file.length().unwrap(), 5000, "it never shrinks");
    let parts = &mut [IoSlice::new(b""), IoSlice::new(b"one"), IoSlice::new(b"two")];
    file.write_at(parts, 4998).unwrap();
    file.write_at(&mut [], 0).unwrap();
    assert_eq!(file.length().unwrap(), 5004);
    file.sync_data().unwrap();
    file.drop_cache().unwrap();
    let mut buffer = [9; 10];
    assert_eq!(file.read_at(&mut buffer, 4996).unwrap(), 8);
    assert_eq!(&buffer, b"\0\0onetwo\x09\x09");
    let mut part = [9; 4];
    assert_eq!(disk.open_for_parts("a").unwrap().read_at(&mut part, 4999).unwrap(), 4);
    assert_eq!(&part, b"netw");
    assert_eq!(file.read_at(&mut buffer, 9000).unwrap(), 0);
    pages_contract(disk);
    disk.create("c").unwrap();
    disk.rename("a", "b").unwrap();
    disk.sync_directory().unwrap();
    assert_eq!(disk.list().unwrap(), ["b", "c"]);
    assert_eq!(disk.open("b").unwrap().length().unwrap(), 5004);
    disk.rename("c", "b").unwrap();
    assert_eq!(disk.open("b").unwrap().length().unwrap(), 0, "the old file is replaced");
    disk.remove("b").unwrap();
    assert_eq!(disk.list().unwrap(), Vec::<String>::new());
}

/// Whole pages mix with reads and writes of any alignment, and the last write counts.
fn pages_contract<D: Disk>(disk: &D) {
    let (file, mut read) = (disk.create("p").unwrap(), [9; 4]);
    file.write_at(&mut [IoSlice::new(b"old")], 4095).unwrap();
    file.write_pages_at(&mut [IoSlice::new(&[1]), IoSlice::new(&[2; 4095])], 4096).unwrap();
    assert_eq!((file.read_at(&mut read, 4095).unwrap(), read), (4, [b'o', 1, 2, 2]));
    file.write_pages_at(&mut [IoSlice::new(&[3; 4096])], 4096).unwrap();
    file.write_at(&mut [IoSlice::new(&[4])], 4097).unwrap();
    file.sync_data().unwrap();
    file.drop_cache().unwrap();
    assert_eq!((file.read_at(&mut read, 4095).unwrap(), read), (4, [b'o', 3, 4, 3]));
    disk.remove("p").unwrap();
}
