//! A released layout never changes under its version number.
//!
//! The current program opens a directory of release beb6d3f at feature version 1, and writes the
//! recorded state once more under other names. The bytes must be those that the release wrote.
//! The readers here know only version 1 and share no code with the program.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use warlock_tests::releases::{MANUAL_UPGRADE, Release, data, state};
use warlock_tests::{Programs, done};

use crate::operations::upgrade::crc32c;

/// The recorded part of the state, and a name of the same length for writing it again.
const RECORDED: &str = "log";
const REWRITTEN: &str = "loq";
/// Keys whose values contain a time, a session or a random choice. Only their lengths count.
const VARYING: [&str; 4] = [":hash", ":stream", ":empty", ":popped"];
/// Commands whose log entries are compared.
const LOGGED: [&str; 4] = [":bits", ":integers", ":places", ":permits"];
/// The tables from this one on hold locks, sessions, scripts and clients.
const FIRST_HIDDEN_TABLE: u8 = 16;

#[test]
fn version_1_files_are_written_as_the_release_wrote_them() {
    let release = Release::at("beb6d3f");
    let mut cluster = data::cluster(&release, "memory").nodes(1).prepare();
    let released = cluster.directory().join("released");
    let released_backup = data::unpack(&release, "memory", &released);
    data::unpack(&release, "memory", data::home(cluster.node(1)));
    cluster.node_mut(1).install(&Programs::current(), MANUAL_UPGRADE);
    cluster.node_mut(1).start();
    cluster.await_ready();
    let node = cluster.node(1);
    // All functions share one record, which must keep its length.
    node.connect().ok(&["FUNCTION", "DELETE", RECORDED]);
    let kinds = state::Kinds::of(&release, "memory");
    state::fill(node, REWRITTEN, kinds);
    let _attached = state::attach_clients(node, REWRITTEN);
    // Reading the state stores a script, as it did in the release.
    let _contents = state::contents(node, &[REWRITTEN], kinds);

    compare_blocks(&released.join("data"), &node.data);
    compare_logs(&released.join("data"), &node.data);
    let backup = cluster.directory().join("rewritten");
    done(node, &["backup", &backup.to_string_lossy()]);
    compare_snapshots(&read(&released_backup), &read(&backup));
}

fn compare_blocks(released: &Path, current: &Path) {
    // The length of the part that does not change from one start to the next.
    for (name, constant) in [("identity", 139), ("membership", 4096), ("log-end", 20)] {
        let [released, current] = [released, current].map(|it| read(&it.join(name)));
        assert_eq!(current.len(), released.len(), "{name}");
        assert_eq!(current[..8], released[..8], "the magic of {name}");
        assert_eq!(current[12..constant], released[12..constant], "{name}");
        assert_checksum(&current[..4096], name);
    }
}

fn compare_logs(released: &Path, current: &Path) {
    let [released, current] = [released, current].map(batches);
    // A batch has 54 bytes before its proposals, and a proposal 30 before its entries.
    let entries = |batches: &[Vec<u8>], key: String| {
        let batch = batches.iter().find(|batch| find(batch, key.as_bytes()).is_some());
        let batch = batch.unwrap_or_else(|| panic!("no batch mentions {key}"));
        assert_eq!(number(batch, 46, 4), 1, "the feature version of a batch");
        let mut rest = &batch[54..];
        loop {
            let (proposal, behind) = rest.split_at(30 + number(rest, 26, 4));
            if find(proposal, key.as_bytes()).is_some() {
                return normalized(&proposal[30..]);
            }
            rest = behind;
        }
    };
    for key in LOGGED {
        let expected = entries(&released, format!("{RECORDED}{key}"));
        let found = entries(&current, format!("{REWRITTEN}{key}"));
        assert!(find(&found, &expected).is_some(), "{key}: {found:?}, not {expected:?}");
    }
}

/// The batches in all log segments of a directory.
fn batches(directory: &Path) -> Vec<Vec<u8>> {
    let mut batches = Vec::new();
    let paths = fs::read_dir(directory).expect("a directory").flatten().map(|entry| entry.path());
    for path in paths.filter(|path| path.extension().is_some_and(|extension| extension == "log")) {
        let segment = read(&path);
        assert_eq!((&segment[..8], number(&segment, 12, 4)), (&b"WLKwalog"[..], 1));
        assert_checksum(&segment[..256], "a segment header");
        assert_eq!(segment[96..256], [0; 160], "reserved bytes of a segment header");
        let mut offset = 4096;
        while segment[offset..].starts_with(b"WLKframe") {
            let frame = &segment[offset..][..number(&segment, offset + 24, 8)];
            let position = u64::try_from(offset).expect("an offset fits").to_le_bytes();
            let covered = [&segment[16..24], &position, &frame[..8], &frame[12..128]].concat();
            assert_eq!(frame[8..12], crc32c(&covered).to_le_bytes(), "the checksum of a frame");
            assert_eq!(frame[104..128], [0; 24], "reserved bytes of a frame");
            let (index, mut bodies) = frame[128..].split_at(40 * number(frame, 12, 4));
            for entry in index.chunks(40) {
                assert!(matches!(entry[..2], [1 | 2, 0]), "the kind of a record: {entry:?}");
                let (body, rest) = bodies.split_at(number(entry, 32, 8));
                assert_eq!(entry[4..8], crc32c(body).to_le_bytes(), "the checksum of a record");
                batches.push(body.to_vec());
                bodies = rest;
            }
            offset += frame.len();
        }
    }
    batches
}

fn compare_snapshots(released: &[u8], current: &[u8]) {
    let end = 146 + [134, 138, 142].iter().map(|at| number(released, *at, 4)).sum::<usize>();
    // Magic, version, feature version, cluster, and what follows: membership, name and lineage.
    for range in [0..8, 12..16, 44..48, 86..end] {
        assert_eq!(current[range.clone()], released[range.clone()], "header bytes {range:?}");
    }
    assert_checksum(&current[..end], "a snapshot header");
    assert!(current[current.len() - 32..].starts_with(b"WLKsnend"));
    let [released, current] = [released, current].map(|file| chunks(&file[end..]));
    for head in [released[0], current[0]] {
        assert_eq!((&head[..3], head.len()), (&b"H\x01\0"[..], 71 + 8 * number(head, 63, 8)));
    }
    assert_eq!(current[0][43..55], released[0][43..55], "the hash seed and the number of shards");
    assert!(current.iter().all(|chunk| b"HDE".contains(&chunk[0])), "the kinds of chunk");

    let (expected, found) = (items(&released, RECORDED), items(&current, REWRITTEN));
    assert!(expected.len() > 30, "{expected:#?}");
    let differences: Vec<_> = expected.symmetric_difference(&found).collect();
    assert!(differences.is_empty(), "these items differ: {differences:#?}");
}

fn chunks(mut bytes: &[u8]) -> Vec<&[u8]> {
    let mut chunks = Vec::new();
    while number(bytes, 0, 4) > 0 {
        let (chunk, rest) = bytes[8..].split_at(number(bytes, 0, 4));
        chunks.push(chunk);
        bytes = rest;
    }
    chunks
}

/// Describes each item of a snapshot that mentions `part`.
fn items(chunks: &[&[u8]], part: &str) -> BTreeSet<String> {
    let mut heads = Vec::new();
    let mut trees: BTreeMap<(usize, u8), Vec<u8>> = BTreeMap::new();
    for mut records in chunks.iter().filter_map(|chunk| chunk.strip_prefix(b"D")) {
        while !records.is_empty() {
            let (record, rest) = records[5..].split_at(number(records, 1, 4));
            match records[0] {
                255 => trees
                    .entry((number(record, 0, 8), record[8]))
                    .or_default()
                    .extend(&record[17..]),
                254 => heads.push((record[8], &record[9..], Some(number(record, 0, 8)))),
                table => heads.push((table, record, None)),
            }
            records = rest;
        }
    }
    let mentioned = heads.into_iter().filter(|(_, item, _)| find(item, part.as_bytes()).is_some());
    let with_elements = |(table, item, large): (u8, &[u8], Option<usize>)| {
        let own = trees.iter().filter(|((number, _), _)| Some(*number) == large);
        describe(table, item, own.flat_map(|((_, tree), it)| [&[*tree][..], it].concat()).collect())
    };
    mentioned.map(with_elements).collect()
}

/// An item is its value, its key, a deadline if bit 7 is set, the length of its key, and flags.
fn describe(table: u8, item: &[u8], elements: Vec<u8>) -> String {
    let [.., key_length, flags] = *item else { panic!("an item has a key") };
    let (content, deadline) =
        item[..item.len() - 2].split_at(item.len() - 2 - usize::from(flags >> 7) * 8);
    let (value, key) = content.split_at(content.len() - usize::from(key_length));
    let lengths =
        format!("flags {flags:#x}, lengths {key_length} {} {}", value.len(), elements.len());
    if key == b"SCRIPTS" {
        // It has the scripts of all parts, so it has grown.
        return format!("table {table}, scripts, flags {flags:#x}");
    }
    if table >= FIRST_HIDDEN_TABLE {
        return format!("table {table}, kind {}, {lengths}", key[0]);
    }
    let key = String::from_utf8_lossy(key).replace(REWRITTEN, RECORDED);
    // Only a deadline that is a date, with its highest bit set, is the same each time.
    let date = if deadline.last().is_some_and(|byte| byte >> 7 == 1) { deadline } else { &[] };
    let is_varying = VARYING.iter().any(|name| key.ends_with(name));
    let bytes = if is_varying { Vec::new() } else { [value.to_vec(), elements].concat() };
    format!("{key}, {lengths}, date {date:?}, checksum {:#x}", crc32c(&bytes))
}

/// The bytes with the name of the recorded part in place of the rewritten one.
fn normalized(bytes: &[u8]) -> Vec<u8> {
    let mut bytes = bytes.to_vec();
    while let Some(at) = find(&bytes, REWRITTEN.as_bytes()) {
        bytes[at..][..RECORDED.len()].copy_from_slice(RECORDED.as_bytes());
    }
    bytes
}

/// A block has its checksum in bytes 8 to 12.
#[track_caller]
fn assert_checksum(block: &[u8], what: &str) {
    let checksum = crc32c(&[&block[..8], &block[12..]].concat());
    assert_eq!(block[8..12], checksum.to_le_bytes(), "the checksum of {what}");
}

fn number(bytes: &[u8], at: usize, length: usize) -> usize {
    bytes[at..][..length].iter().rev().fold(0, |number, byte| number << 8 | usize::from(*byte))
}

fn find(bytes: &[u8], part: &[u8]) -> Option<usize> {
    bytes.windows(part.len()).position(|window| window == part)
}

fn read(path: &Path) -> Vec<u8> {
    fs::read(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}
