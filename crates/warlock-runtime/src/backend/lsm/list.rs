//! The files that the engine consists of, checked without the help of lsm-tree.
//!
//! lsm-tree takes its list of files on trust, though a bit in that decides which of two values is
//! the newer. It allocates memory by a file's table of contents before it checks that, and it
//! returns the values of a file that was put in the place of another.

use std::collections::BTreeMap;
use std::fs::{self, File, Metadata};
use std::io::{self, ErrorKind, Read as _};
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Buf as _;
use xxhash_rust::xxh3::{Xxh3, xxh3_128};

use super::files::damaged;

/// Has the number of the list of files (8 bytes), its XXH3 (16), and a zero.
pub(super) const CURRENT: &str = "current";

/// Every other file ends with the XXH3 of its table of contents (16 bytes), and the position (8)
/// and length (8) of that.
const TRAILER_BYTES: u64 = 32;

/// More than any table of contents has.
const CONTENTS_BYTES_MAX: usize = 64 * 1024;

/// Bytes that this process has verified.
pub(super) static VERIFIED_BYTES: AtomicU64 = AtomicU64::new(0);

/// The current list of files of an engine.
#[derive(Debug)]
pub(super) struct List {
    path: PathBuf,
    /// Each with its XXH3.
    files: Vec<(PathBuf, u128)>,
}

impl List {
    /// Reads that of the engine at `engine`.
    pub(super) fn read(engine: &Path) -> io::Result<Self> {
        let current = engine.join(CURRENT);
        let pointer = fs::read(&current).map_err(about(&current))?;
        let (number, checksum) =
            pointer.split_first_chunk().ok_or_else(|| fault(&current, "is cut"))?;
        let path = engine.join(format!("v{}", u64::from_le_bytes(*number)));
        let bytes = fs::read(&path).map_err(about(&path))?;
        if checksum != [&xxh3_128(&bytes).to_le_bytes()[..], &[0]].concat() {
            return Err(fault(&path, "has another checksum"));
        }
        let contents = contents(&File::open(&path)?)?;
        let mut files = Vec::new();
        let mut take = |directory: &str, entry: &mut &[u8]| -> io::Result<()> {
            let (id, _kind_of_checksum) = (entry.try_get_u64_le()?, entry.try_get_u8()?);
            files.push((engine.join(format!("{directory}/{id}")), entry.try_get_u128_le()?));
            Ok(())
        };
        let mut tables = section(&bytes, &contents, b"tables")?;
        for _level in 0..tables.try_get_u8()? {
            for _run in 0..tables.try_get_u8()? {
                for _table in 0..tables.try_get_u32_le()? {
                    take("tables", &mut tables)?;
                    let _sequence = tables.try_get_u64_le()?;
                }
            }
        }
        let mut blobs = section(&bytes, &contents, b"blob_files")?;
        (0..blobs.try_get_u32_le()?).try_for_each(|_| take("blobs", &mut blobs))?;
        Ok(Self { path, files })
    }

    /// Compares every file with its checksum.
    pub(super) fn verify(&self) -> io::Result<()> {
        self.files.iter().try_for_each(|(path, checksum)| verify(path, *checksum))
    }

    /// Does that for the files whose end is unreadable, or that changed after they were listed.
    pub(super) fn verify_doubtful(&self) -> io::Result<()> {
        let list = fs::metadata(&self.path)?;
        // A recursive `chown` or `cp -a` changes the status of all files, that of the list too.
        let time = if changed(&list) == modified(&list) { changed } else { modified };
        for (path, checksum) in &self.files {
            let file = File::open(path).map_err(about(path))?;
            if time(&file.metadata()?) > time(&list) || contents(&file).is_err() {
                verify(path, *checksum)?;
            }
        }
        Ok(())
    }
}

/// Notices files that are changed or removed while the engine is open. Reads would not always do
/// so, because they go through descriptors and caches.
#[derive(Debug, Default)]
pub(super) struct Sentry(BTreeMap<PathBuf, Option<Time>>);

impl Sentry {
    /// Verifies those of the `files` that have changed since the last call.
    pub(super) fn look<'a>(
        &mut self,
        files: impl Iterator<Item = (&'a Path, u128)>,
    ) -> io::Result<()> {
        let (before, mut outcome) = (std::mem::take(&mut self.0), Ok(()));
        for (path, checksum) in files {
            let now = fs::metadata(path).ok().as_ref().map(changed);
            if before.get(path).map_or(now.is_none(), |earlier| *earlier != now) {
                outcome = outcome.and_then(|()| verify(path, checksum));
            }
            self.0.insert(path.to_owned(), now);
        }
        outcome
    }
}

/// Seconds and nanoseconds.
type Time = (i64, i64);

/// When the status of a file changed. No program can set that time.
fn changed(file: &Metadata) -> Time {
    (file.ctime(), file.ctime_nsec())
}

fn modified(file: &Metadata) -> Time {
    (file.mtime(), file.mtime_nsec())
}

/// Compares a whole file with its XXH3.
fn verify(path: &Path, checksum: u128) -> io::Result<()> {
    let mut file = File::open(path).map_err(about(path))?;
    let (mut hasher, mut buffer) = (Xxh3::new(), vec![0; 1 << 18]);
    while let length @ 1.. = file.read(&mut buffer).map_err(about(path))? {
        hasher.update(&buffer[..length]);
        VERIFIED_BYTES.fetch_add(length as u64, Ordering::Relaxed);
    }
    if hasher.digest128() == checksum { Ok(()) } else { Err(fault(path, "has another checksum")) }
}

/// Reads and checks the table of contents of a file.
fn contents(file: &File) -> io::Result<Vec<u8>> {
    let read = |position: u64, length: u64| {
        let length = usize::try_from(length).ok().filter(|it| *it <= CONTENTS_BYTES_MAX);
        let mut bytes = vec![0; length.ok_or_else(unknown_layout)?];
        file.read_exact_at(&mut bytes, position).map(|()| bytes)
    };
    let trailer = read(file.metadata()?.len().saturating_sub(TRAILER_BYTES), TRAILER_BYTES)?;
    let mut trailer = &trailer[..];
    let checksum = trailer.try_get_u128_le()?;
    let bytes = read(trailer.try_get_u64_le()?, trailer.try_get_u64_le()?)?;
    if xxh3_128(&bytes) == checksum { Ok(bytes) } else { Err(unknown_layout()) }
}

/// The bytes of a `file` from the start of a section on. Its `contents` have a magic number and a
/// count, and then of each section the position, the length and the name.
fn section<'a>(file: &'a [u8], mut contents: &[u8], wanted: &[u8]) -> io::Result<&'a [u8]> {
    let _magic_and_count = contents.try_get_u64_le()?;
    loop {
        let (position, _length) = (contents.try_get_u64_le()?, contents.try_get_u64_le()?);
        let length = contents.try_get_u16_le()?.into();
        let (name, rest) = contents.split_at_checked(length).ok_or_else(unknown_layout)?;
        if name == wanted {
            let position = usize::try_from(position).ok();
            return position.and_then(|it| file.get(it..)).ok_or_else(unknown_layout);
        }
        contents = rest;
    }
}

fn unknown_layout() -> io::Error {
    io::Error::other("a file has an unknown layout")
}

/// Names the file within the engine. The start of its path means nothing to an operator.
fn fault(path: &Path, what: &str) -> io::Error {
    let is_inner = |it: &&Path| it.ends_with("tables") || it.ends_with("blobs");
    let engine = path.ancestors().skip(1).find(|it| !is_inner(it));
    let name = engine.and_then(|it| path.strip_prefix(it).ok()).unwrap_or(path);
    damaged(&format!("{} {what}", name.display()))
}

/// Has an error name the file, if that is absent.
fn about(path: &Path) -> impl Fn(io::Error) -> io::Error {
    move |error| match error.kind() == ErrorKind::NotFound {
        true => fault(path, "is missing"),
        false => error,
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, SystemTime};

    use warlock_store::Engine as _;

    use super::*;
    use crate::backend::lsm::tests::written;
    use crate::backend::lsm::{Lsm, damage};

    /// Gives the list another age, whatever the resolution of the file system's clock.
    fn set_time(list: &List, time: SystemTime) {
        File::open(&list.path).unwrap().set_modified(time).unwrap();
    }

    #[test]
    fn a_file_in_the_place_of_another_is_not_read() {
        let (_directory, disk, path) = written();
        let lsm = Lsm::open(&disk, &path, 1 << 20).unwrap();
        lsm.write(&mut [(2, Some(vec![8; 1000]))].into_iter()).unwrap();
        drop(lsm);
        let list = List::read(&path).unwrap();
        assert_eq!(list.files.len(), 4);
        set_time(&list, SystemTime::UNIX_EPOCH);
        list.verify_doubtful().unwrap();
        fs::copy(path.join("blobs/0"), path.join("blobs/1")).unwrap();
        let error = Lsm::open(&disk, &path, 1 << 20).unwrap_err();
        assert!(error.to_string().contains("blobs/1 has another checksum"), "{error}");
    }

    #[test]
    fn a_decayed_table_of_contents_is_noticed_before_it_is_used() {
        let (_directory, _disk, path) = written();
        let list = List::read(&path).unwrap();
        set_time(&list, SystemTime::now() + Duration::from_secs(3600));
        for (path, _) in &list.files {
            let whole = fs::read(path).unwrap();
            let start = whole.windows(4).rposition(|it| it == b"TOC!").unwrap();
            for (place, is_noticed) in [(0, false), (start + 7, true), (whole.len() - 1, true)] {
                let mut bytes = whole.clone();
                bytes[place] ^= 0x80;
                fs::write(path, bytes).unwrap();
                let is_damage = list.verify_doubtful().is_err_and(|it| damage::is_damage(&it));
                assert_eq!(is_damage, is_noticed, "byte {place} of {}", path.display());
            }
            fs::write(path, whole).unwrap();
        }
    }

    #[test]
    fn a_file_that_changes_or_goes_is_reported_once() {
        let (_directory, _disk, path) = written();
        let (list, mut sentry) = (List::read(&path).unwrap(), Sentry::default());
        let mut look = || sentry.look(list.files.iter().map(|(path, sum)| (&**path, *sum)));
        look().unwrap();
        let blob = path.join("blobs/0");
        let before = changed(&fs::metadata(&blob).unwrap());
        while changed(&fs::metadata(&blob).unwrap()) == before {
            fs::write(&blob, "other").unwrap();
        }
        assert!(look().unwrap_err().to_string().contains("blobs/0 has another checksum"));
        fs::remove_file(path.join("tables/0")).unwrap();
        assert!(look().unwrap_err().to_string().contains("tables/0 is missing"));
        look().unwrap();
    }
}
