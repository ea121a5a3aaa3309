//! Which files are read, and which are refused.

use std::fs::{self, File};
use std::io::Write as _;
use std::time::{Duration, SystemTime};

use flate2::Compression;
use flate2::write::GzEncoder;
use tempfile::TempDir;
use warlock_rdb::Event;

use super::Files;
use crate::import::limits::MANIFEST_LENGTH;
use crate::output::failure::Failure;

const BASE: &[u8] = b"REDIS0004\xfa\x08aof-base\xc0\x01\0\x04base\x01v\xff";
/// It began at second 100.
const DUMP: &[u8] = b"REDIS0004\xfa\x05ctime\xc0\x64\0\x04dump\x01v\xff";
const MANIFEST: &str = "appendonlydir/a.manifest";
const LINES: &str = "# remark\nfile a.1.incr.aof seq 1 type h\nfile a.2.incr.aof seq 2 type i\n\
                     type b seq 2 file a.2.base.rdb\nfile a.3.incr.aof seq 3 type i endoffset 7\n";
const WHOLE: &str = "base TWO THREE";

struct Data(TempDir);

impl Data {
    /// A data directory with an AOF that was last written at second 50.
    fn new() -> Self {
        let data = Self(TempDir::new().unwrap());
        fs::create_dir(data.0.path().join("appendonlydir")).unwrap();
        data.write(MANIFEST, LINES.as_bytes(), 50);
        data.write("appendonlydir/a.1.incr.aof", b"*1\r\n$3\r\nONE\r\n", 50);
        data.write("appendonlydir/a.2.base.rdb", BASE, 50);
        data.write("appendonlydir/a.2.incr.aof", b"#TS:1\r\n*1\r\n$3\r\nTWO\r\n", 50);
        data.write("appendonlydir/a.3.incr.aof", b"*1\r\n$5\r\nTHREE\r\n", 50);
        data
    }

    fn write(&self, name: &str, bytes: &[u8], second: u64) {
        let path = self.0.path().join(name);
        fs::write(&path, bytes).unwrap();
        let time = SystemTime::UNIX_EPOCH + Duration::from_secs(second);
        File::open(path).unwrap().set_modified(time).unwrap();
    }

    fn remove(&self, name: &str) {
        fs::remove_file(self.0.path().join(name)).unwrap();
    }

    fn read(&self, name: &str) -> String {
        show(Files::open(self.0.path().join(name).to_str().unwrap()))
    }
}

/// Keys, names of commands and gaps; or the complaint.
fn show(files: Result<Files, Failure>) -> String {
    let mut words = Vec::new();
    let read = files.and_then(|mut files| {
        files.check()?;
        files.read_copy(&mut |event| {
            if let Event::Key { key, .. } = event {
                words.push(key.escape_ascii().to_string());
            }
            Ok(())
        })?;
        files.read_commands(|_, unit| {
            words.extend(unit.iter().map(|command| command[0].escape_ascii().to_string()));
            Ok(())
        })?;
        words.extend(files.gaps.iter().map(|(reason, _)| format!("{reason:?}")));
        Ok(())
    });
    read.map_or_else(|failure| failure.message, |()| words.join(" "))
}

#[test]
fn any_part_of_an_aof_stands_for_all() {
    let data = Data::new();
    for name in ["", "a.manifest", "a.1.incr.aof", "a.2.base.rdb", "a.3.incr.aof", ".."] {
        assert_eq!(data.read(&format!("appendonlydir/{name}")), WHOLE, "{name}");
    }
    let link = data.0.path().join("link");
    std::os::unix::fs::symlink("appendonlydir/a.2.base.rdb", link).unwrap();
    assert_eq!(data.read("link"), WHOLE);
    // The single file of an older Redis keeps its name when it becomes the base.
    data.write("appendonlydir/old one", b"*1\r\n$3\r\nOLD\r\n", 50);
    data.write(MANIFEST, b"file \"old one\" seq 1 type b\nfile a.3.incr.aof seq 3 type i\n", 50);
    assert_eq!(data.read("appendonlydir/old one"), "OLD THREE");
}

#[test]
fn a_part_without_the_others_is_refused() {
    let data = Data::new();
    data.write("renamed", BASE, 60);
    assert!(data.read("renamed").contains("only a part"));
    assert!(show(Files::piped("-", &mut &*BASE)).contains("only a part"));
    assert!(show(Files::piped("-", &mut &b"*1\r\n$1\r\nX\r\n"[..])).contains("only a part"));
    assert_eq!(show(Files::piped("-", &mut &*DUMP)), "dump");
    data.write("appendonlydir/a.4.incr.aof", b"*1\r\n$4\r\nFOUR\r\n", 50);
    assert!(data.read("").contains("a.4.incr.aof has later writes"));
    data.remove("appendonlydir/a.4.incr.aof");
    data.remove("appendonlydir/a.2.incr.aof");
    assert!(data.read("").contains("a.2.incr.aof: No such file"));
    data.remove(MANIFEST);
    assert!(data.read("appendonlydir/a.3.incr.aof").contains("only a part"));
    data.write("dump.rdb", DUMP, 40);
    assert!(data.read("").contains("has no RDB file, whole AOF or manifest"));
}

#[test]
fn only_the_last_part_may_end_early() {
    let data = Data::new();
    let last = b"*1\r\n$5\r\nMULTI\r\n*1\r\n$5\r\nTHREE\r\n#TS:2\r\n*1\r\n$4\r\nEXEC\r\n";
    for length in 0..=last.len() {
        data.write("appendonlydir/a.3.incr.aof", &last[..length], 50);
        let expected = if length == last.len() { WHOLE } else { "base TWO Truncated" };
        assert_eq!(data.read(""), if length == 0 { "base TWO" } else { expected });
    }
    data.write("appendonlydir/a.2.incr.aof", &last[..20], 50);
    assert!(data.read("").contains("is not the last part"));
    data.write("appendonlydir/a.2.incr.aof", b"#\r\nnonsense\r\n", 50);
    assert!(data.read("").contains("a.2.incr.aof: after byte 3"));
}

#[test]
fn a_directory_gives_its_most_recent_data() {
    let data = Data::new();
    data.write("dump.rdb", DUMP, 110);
    data.write("temp-7.rdb", b"", 120);
    assert_eq!([data.read(""), data.read("dump.rdb")], ["dump", "dump"]);
    // A write that came while the snapshot was being saved is not in it.
    data.write("appendonlydir/a.3.incr.aof", b"*1\r\n$5\r\nTHREE\r\n", 105);
    assert_eq!(data.read(""), WHOLE);
    data.write("dump.rdb", DUMP, 101);
    assert_eq!([data.read(""), data.read("dump.rdb")], [WHOLE, "dump NewerLog"]);
    data.write("other.rdb", DUMP, 101);
    assert!(data.read("").contains("several sources"));
}

#[test]
fn a_snapshot_under_any_name_is_found_unless_it_is_older() {
    let data = Data(TempDir::new().unwrap());
    data.write("cache.db", DUMP, 110);
    data.write("redis.log", b"text", 130);
    assert_eq!(data.read(""), "dump");
    data.write("dump.rdb", DUMP, 101);
    assert!(data.read("").contains("several sources"));
    data.write("dump.rdb", DUMP, 120);
    assert_eq!(data.read(""), "dump");
}

#[test]
fn a_single_file_holds_rdb_data_or_commands_or_both() {
    let data = Data(TempDir::new().unwrap());
    let command = b"*1\r\n$3\r\nONE\r\n";
    for (bytes, expected) in [
        (&command[..], "ONE"),
        (&[DUMP, command].concat(), "dump ONE"),
        (b"", "neither RDB data nor commands"),
        (b"# remark\n", "neither RDB data nor commands"),
        (b"text", "no RDB file"),
    ] {
        data.write("appendonly.aof", bytes, 50);
        assert!(data.read("").ends_with(expected), "{}", data.read(""));
    }
}

#[test]
fn a_damaged_or_overlong_manifest_is_refused() {
    let data = Data::new();
    let padded = |length: usize| format!("{LINES}{}", "#".repeat(length - LINES.len()));
    data.write(MANIFEST, padded(MANIFEST_LENGTH).as_bytes(), 50);
    assert_eq!(data.read(""), WHOLE);
    let (twice, long) = (LINES.repeat(2), padded(MANIFEST_LENGTH + 1));
    for text in ["", LINES.trim_end(), "file ../x seq 1 type b\n", "file x seq 1\n", &twice, &long]
    {
        data.write(MANIFEST, text.as_bytes(), 50);
        assert!(data.read("").contains("is damaged"));
    }
}

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(bytes).unwrap();
    encoder.finish().unwrap()
}

#[test]
fn only_the_mark_of_a_diskless_transfer_may_follow_rdb_data() {
    let (data, mark) = (Data(TempDir::new().unwrap()), "0123456789abcdef0123".repeat(2));
    for (tail, expected) in [
        (mark.clone(), "dump"),
        (mark[1..].to_owned(), "dump Truncated"),
        (format!("{mark}0"), "dump Truncated"),
        (format!("*1\r\n$99\r\n{}", &mark[9..]), "dump Truncated"),
        (format!("*1\r\n$3\r\nONE\r\n{mark}"), "dump ONE Truncated"),
    ] {
        let plain = [DUMP, tail.as_bytes()].concat();
        for bytes in [gzip(&plain), plain] {
            data.write("saved", &bytes, 50);
            assert_eq!(data.read("saved"), expected, "{tail}");
            assert_eq!(show(Files::piped("-", &mut &*bytes)), expected, "{tail}");
        }
    }
}

#[test]
fn gzip_is_told_by_content_and_may_have_several_members() {
    let data = Data(TempDir::new().unwrap());
    let members = [gzip(&DUMP[..3]), gzip(b""), gzip(&DUMP[3..])].concat();
    data.write("dump.rdb.gz", &members, 50);
    data.write("no name", &gzip(b"*1\r\n$3\r\nONE\r\n"), 50);
    assert_eq!(["dump.rdb.gz", "", "no name"].map(|it| data.read(it)), ["dump", "dump", "ONE"]);
    assert_eq!(show(Files::piped("-", &mut &*members)), "dump");
    data.write("appendonly.aof", b"*1\r\n$3\r\nNOW\r\n", 40);
    assert_eq!(data.read(""), "NOW", "a compressed file beside it is a backup");
}

#[test]
fn gzip_that_is_cut_off_or_damaged_is_refused_whole() {
    let data = Data(TempDir::new().unwrap());
    let packed = gzip(&[DUMP, &b"*1\r\n$3\r\nONE\r\n".repeat(100)].concat());
    let mut flipped = packed.clone();
    flipped[packed.len() - 5] ^= 1;
    for bytes in (2..packed.len()).map(|length| &packed[..length]).chain([&*flipped]) {
        data.write("a.gz", bytes, 50);
        for read in [data.read("a.gz"), show(Files::piped("-", &mut &*bytes))] {
            assert!(read.contains("is cut off or damaged"), "{} bytes: {read}", bytes.len());
        }
    }
}

#[test]
fn the_parts_of_an_aof_may_each_be_compressed() {
    let data = Data::new();
    for name in ["a.manifest", "a.2.base.rdb", "a.3.incr.aof"] {
        let name = format!("appendonlydir/{name}");
        data.write(&format!("{name}.gz"), &gzip(&fs::read(data.0.path().join(&name)).unwrap()), 50);
        data.remove(&name);
    }
    for name in ["", "appendonlydir/a.3.incr.aof.gz", "appendonlydir/a.manifest.gz"] {
        assert_eq!(data.read(name), WHOLE, "{name}");
    }
    data.remove("appendonlydir/a.manifest.gz");
    assert!(data.read("appendonlydir/a.3.incr.aof.gz").contains("only a part"));
}

#[test]
fn other_packings_are_refused_with_the_pipe_to_type() {
    let data = Data(TempDir::new().unwrap());
    let tar = [&[b'x'; 257][..], b"ustar"].concat();
    for (bytes, command) in [
        (&b"\x28\xb5\x2f\xfd"[..], "zstd -dc '"),
        (b"\xfd7zXZ\0", "xz -dc '"),
        (b"BZh9", "bzip2 -dc '"),
        (b"PK\x03\x04", "unzip -p '"),
        (&tar, "tar -xOf '"),
        (&gzip(&tar), "tar -xOf '"),
    ] {
        data.write("last night", bytes, 50);
        let read = data.read("last night");
        assert!(read.contains(command) && read.ends_with(" | warlock-admin import -"), "{read}");
    }
    assert_eq!(show(Files::piped("-", &mut &b""[..])), "the pipe is empty");
}
