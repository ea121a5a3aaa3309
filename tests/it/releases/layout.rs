//! A released layout never changes under its version number.
//!
//! The last release has written every kind of state into a recorded directory. The current program
//! does the same, held at the feature version of that release, and must write the same bytes. The
//! readers here share no code with the program.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use warlock_tests::Programs;
use warlock_tests::releases::{MANUAL_UPGRADE, Release, data, layout};

use crate::operations::upgrade::crc32c;

/// The feature version of the last release.
const VERSION: usize = 6;
/// Keys whose values contain a time, a slot, an ID or a random choice. Only their lengths count.
const VARYING: [&str; 11] = [
    ":hash",
    ":stream",
    ":empty",
    ":popped",
    "feed",
    ":aging",
    ":etcd:lease",
    ":etcd:addressed",
    ":object:client",
    ":object:set",
    ":object:large",
];
/// A string in which the recorder keeps a digest as text, so that even its length varies.
const POSITION: &str = "part:object:position";
/// Keys of the commands whose log entries are compared.
const LOGGED: [&str; 5] =
    ["part:bits", "part:integers", "part:places", "part:permits", "part:of-user"];
/// The first table of hidden records. Those of later tables, for clients and locks, all vary.
const FIRST_HIDDEN_TABLE: u8 = 16;
/// The first bytes of the keys that vary in that table: for etcd, ended lock requests, feeds, the
/// audit trail and shared objects.
const VARYING_KINDS: &[u8] = b"EeFao";
/// The record in that table with the addresses of etcd logins, and their times.
const ADDRESSES: &[u8] = b"ADDRESSES";
/// What etcd's compacted revision takes. A background sweep removes it before or after the backup.
const COMPACTED_REVISION_BYTES: usize = 82;

#[test]
fn files_are_written_as_the_last_release_wrote_them() {
    let release = Release::last();
    let (cluster, current) = layout::write(&release, &Programs::current(), MANUAL_UPGRADE);
    let released = cluster.directory().join("released");
    data::unpack(&release, layout::WRITTEN, &released);

    compare_blocks(&released.join("data"), &current.join("data"));
    compare_logs(&released.join("data"), &current.join("data"));
    compare_snapshots(&read(&released.join("backup")), &read(&current.join("backup")));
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
    let [released, current] = [released, current].map(|directory| {
        let mut entries = Vec::new();
        for batch in batches(directory) {
            assert_eq!(number(&batch, 46, 4), VERSION, "the feature version of a batch");
            // A batch has 54 bytes before its proposals, and a proposal 30 before its entries.
            let mut proposals = &batch[54..];
            while !proposals.is_empty() {
                let (mut proposal, rest) = proposals[30..].split_at(number(proposals, 26, 4));
                while !proposal.is_empty() {
                    entries.push(take_entry(&mut proposal));
                }
                proposals = rest;
            }
        }
        entries
    });
    for key in LOGGED {
        let [expected, found] = [&released, &current].map(|entries| {
            Vec::from_iter(entries.iter().filter(|entry| contains(entry, key.as_bytes())))
        });
        assert!(!expected.is_empty(), "no entry mentions {key}");
        assert_eq!(found, expected, "the entries with {key}");
    }
}

/// The first entry of a proposal, with zeros for its arrival time and its connection.
fn take_entry(bytes: &mut &[u8]) -> Vec<u8> {
    let mut varying = Vec::new();
    let mut at = 0;
    if matches!(bytes[0], 29 | 61) {
        // The first byte says whether the time is a guess.
        varying.push(0..17);
        at = 17;
    }
    let flags = bytes[at];
    at += 1;
    if flags & 0x40 != 0 {
        let _user = short_number(bytes, &mut at);
    }
    if flags & 0x80 != 0 {
        varying.push(at..at + 8);
        at += 8;
    }
    for _ in 0..short_number(bytes, &mut at) {
        let length = short_number(bytes, &mut at);
        at += length;
    }
    let mut entry = bytes[..at].to_vec();
    varying.into_iter().for_each(|range| entry[range].fill(0));
    *bytes = &bytes[at..];
    entry
}

/// Reads a number with 7 bits in each byte, the lowest first.
fn short_number(bytes: &[u8], at: &mut usize) -> usize {
    let length = 1 + bytes[*at..].iter().take_while(|byte| **byte >> 7 == 1).count();
    let digits = bytes[*at..][..length].iter().rev();
    *at += length;
    digits.fold(0, |number, byte| number << 7 | usize::from(byte & 0x7f))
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
    assert_eq!(number(current, 44, 4), VERSION, "the feature version of the snapshot");
    assert_checksum(&current[..end], "a snapshot header");
    assert!(current[current.len() - 32..].starts_with(b"WLKsnend"));
    let [released, current] = [released, current].map(|file| chunks(&file[end..]));
    for head in [released[0], current[0]] {
        assert_eq!((&head[..3], head.len()), (&b"H\x01\0"[..], 71 + 8 * number(head, 63, 8)));
    }
    assert_eq!(current[0][43..55], released[0][43..55], "the hash seed and the number of shards");
    assert!(current.iter().all(|chunk| b"HDE".contains(&chunk[0])), "the kinds of chunk");

    let [expected, found] = [released, current].map(|chunks| items(&chunks));
    assert!(expected.len() > 30, "{expected:#?}");
    let missing = Vec::from_iter(expected.iter().filter(|item| !found.contains(item)));
    let extra = Vec::from_iter(found.iter().filter(|item| !expected.contains(item)));
    assert!(found == expected, "items are missing: {missing:#?}, or unexpected: {extra:#?}");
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

/// Describes each item of a snapshot.
fn items(chunks: &[&[u8]]) -> Vec<String> {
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
    let with_elements = |(table, item, large): (u8, &[u8], Option<usize>)| {
        let own = trees.iter().filter(|((number, _), _)| Some(*number) == large);
        describe(table, item, own.flat_map(|((_, tree), it)| [&[*tree][..], it].concat()).collect())
    };
    let mut items = Vec::from_iter(heads.into_iter().map(with_elements));
    items.retain(|item| !item.contains(POSITION));
    items.sort();
    items
}

/// An item is its value, its key, a deadline if bit 7 is set, the length of its key, and flags.
fn describe(table: u8, item: &[u8], elements: Vec<u8>) -> String {
    let [.., key_length, flags] = *item else { panic!("an item has a key") };
    let (content, deadline) =
        item[..item.len() - 2].split_at(item.len() - 2 - usize::from(flags >> 7) * 8);
    let (value, key) = content.split_at(content.len() - usize::from(key_length));
    let is_swept = key == b"ETCD" && !contains(&elements, b"compacted");
    let length = elements.len() + if is_swept { COMPACTED_REVISION_BYTES } else { 0 };
    let lengths = format!("flags {flags:#x}, lengths {key_length} {} {length}", value.len());
    let (name, is_varying) = if table >= FIRST_HIDDEN_TABLE {
        let is_varying =
            table > FIRST_HIDDEN_TABLE || VARYING_KINDS.contains(&key[0]) || key == ADDRESSES;
        (format!("kind {}", key[..1].escape_ascii()), is_varying)
    } else {
        (key.escape_ascii().to_string(), VARYING.iter().any(|end| key.ends_with(end.as_bytes())))
    };
    // Only a deadline that is a date, with its highest bit set, is the same each time.
    let date = if deadline.last().is_some_and(|byte| byte >> 7 == 1) { deadline } else { &[] };
    let bytes = if is_varying { Vec::new() } else { [content.to_vec(), elements].concat() };
    format!("table {table}, {name}, {lengths}, date {date:?}, checksum {:#x}", crc32c(&bytes))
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

fn contains(bytes: &[u8], part: &[u8]) -> bool {
    bytes.windows(part.len()).any(|window| window == part)
}

fn read(path: &Path) -> Vec<u8> {
    fs::read(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}
