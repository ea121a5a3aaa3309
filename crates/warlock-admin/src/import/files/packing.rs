//! Sources that are compressed or in an archive, told by their first bytes. Only gzip is read.

use std::fs::File;
use std::io::{self, Read, Seek, Write};
use std::path::{Path, PathBuf};

use flate2::read::MultiGzDecoder;
use warlock_wal::is_backup;

use crate::import::limits::READ_LENGTH;
use crate::import::unfit;
use crate::output::failure::Failure;

/// The first bytes of RDB data, of Redis and of Valkey.
const RDB_HEADS: [&[u8]; 2] = [b"REDIS", b"VALKE"];

const GZIP: &[u8] = b"\x1f\x8b";

/// The mark of etcd's database files, behind the 16 bytes of a page header.
const BOLT: &[u8] = b"\xed\xda\x0c\xed";

/// Bytes that tell every format.
const HEAD_LENGTH: u64 = 512;

/// Other formats: the offset of a mark, the mark, the name, and the command that unpacks it.
const FOREIGN: &[(usize, &[u8], &str, &str)] = &[
    (0, b"\x28\xb5\x2f\xfd", "zstd", "zstd -dc FILE"),
    (1, b"\x2a\x4d\x18", "zstd", "zstd -dc FILE"),
    (0, b"\xfd7zXZ\0", "xz", "xz -dc FILE"),
    (0, b"BZh", "bzip2", "bzip2 -dc FILE"),
    (0, b"\x04\x22\x4d\x18", "lz4", "lz4 -dc FILE"),
    (0, GZIP, "gzip within gzip", "gzip -dc FILE"),
    (0, b"PK\x03\x04", "zip", "unzip -p FILE '*.rdb'"),
    (257, b"ustar", "tar", "tar -xOf FILE --wildcards '*.rdb'"),
];

/// The content of a source, which gzip may have compressed.
pub(in crate::import) struct Content<'a> {
    /// Its first bytes.
    pub(in crate::import) head: Vec<u8>,
    rest: Box<dyn Read + 'a>,
    is_gzip: bool,
    name: &'a Path,
}

impl<'a> Content<'a> {
    /// Reads the first bytes, and refuses what is packed in another way.
    pub(in crate::import) fn open(name: &'a Path, input: impl Read + 'a) -> Result<Self, Failure> {
        let mut content = Self { head: Vec::new(), rest: Box::new(input), is_gzip: false, name };
        content.read_head()?;
        if content.head.starts_with(GZIP) {
            let rest = Box::new(MultiGzDecoder::new(content.into_reader()));
            content = Self { head: Vec::new(), rest, is_gzip: true, name };
            content.read_head()?;
        }
        content.refuse_foreign().map(|()| content)
    }

    fn read_head(&mut self) -> Result<(), Failure> {
        let read = self.rest.by_ref().take(HEAD_LENGTH).read_to_end(&mut self.head);
        read.map(drop).map_err(|error| self.unreadable(&error))
    }

    /// Copies it into a temporary file, which can be read more than once.
    pub(in crate::import) fn keep(mut self) -> Result<File, Failure> {
        let no_room = |error| {
            let next = "Name a directory in TMPDIR that has space for the uncompressed file.";
            unfit(format!("cannot copy the source into a temporary file: {error}"), next)
        };
        let mut file = tempfile::tempfile().map_err(no_room)?;
        file.write_all(&self.head).map_err(no_room)?;
        let mut chunk = vec![0; READ_LENGTH];
        loop {
            match self.rest.read(&mut chunk) {
                Ok(0) => return file.rewind().map(|()| file).map_err(no_room),
                Ok(length) => file.write_all(&chunk[..length]).map_err(no_room)?,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(self.unreadable(&error)),
            }
        }
    }

    pub(super) fn into_reader(self) -> impl Read + 'a {
        io::Cursor::new(self.head).chain(self.rest)
    }

    pub(in crate::import) const fn is_gzip(&self) -> bool {
        self.is_gzip
    }

    fn refuse_foreign(&self) -> Result<(), Failure> {
        let has = |at: usize, mark: &[u8]| self.head.get(at..at + mark.len()) == Some(mark);
        let is_known = is_rdb(&self.head) || is_commands(&self.head) || is_backup(&self.head);
        if has(16, BOLT) && !is_known {
            return Err(unfit(
                format!("{} is a snapshot of etcd, which only etcd reads", self.name.display()),
                "Restore it with `etcdutl snapshot restore`, start an etcd on the result, and \
                 import etcd://HOST:PORT.",
            ));
        }
        let found = FOREIGN.iter().find(|(at, mark, ..)| has(*at, mark) && !is_known);
        let Some((_, _, format, command)) = found else { return Ok(()) };
        let name = self.name.to_string_lossy();
        let command = match self.name.is_file() {
            true => command.replace("FILE", &quoted(&name)),
            false => (*command).to_owned(),
        };
        Err(unfit(
            format!("{name} is packed with {format}; run: {command} | warlock-admin import -"),
            "Add your options, such as --addr. For an AOF, unpack it and name its directory.",
        ))
    }

    fn unreadable(&self, error: &io::Error) -> Failure {
        if !self.is_gzip || error.raw_os_error().is_some() {
            return super::unreadable(self.name, error);
        }
        unfit(
            format!("the gzip data of {} is cut off or damaged: {error}", self.name.display()),
            "Copy the file again, and test it with gzip -t.",
        )
    }
}

pub(super) fn is_rdb(head: &[u8]) -> bool {
    RDB_HEADS.iter().any(|rdb| head.starts_with(rdb))
}

/// Whether it begins like a command or a remark of an AOF.
pub(super) fn is_commands(head: &[u8]) -> bool {
    matches!(head.first(), Some(b'*' | b'#'))
}

/// The path that a file had before gzip renamed it.
pub(super) fn without_gz(path: &Path) -> PathBuf {
    match path.extension().is_some_and(|it| it == "gz") {
        true => path.with_extension(""),
        false => path.to_owned(),
    }
}

/// The path itself, unless only the file that gzip makes of it exists.
pub(super) fn or_gz(path: PathBuf) -> PathBuf {
    let packed = path.with_added_extension("gz");
    if !path.exists() && packed.exists() { packed } else { path }
}

/// A word as a shell reads it.
fn quoted(word: &str) -> String {
    match word.chars().all(|it| it.is_alphanumeric() || "/._-+:".contains(it)) {
        true => word.to_owned(),
        false => format!("'{}'", word.replace('\'', "'\\''")),
    }
}
