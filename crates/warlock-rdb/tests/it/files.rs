//! Hand-written RDB files, in encodings that the Redis of the integration tests does not write.

use warlock_rdb::Error;
use warlock_rdb::limits::STRING_LENGTH_MAX;

use crate::{sealed, show};

/// Records, each with its events.
const RECORDS: &[(&[u8], &str)] = &[
    (b"\xfa\x05ctime\xc0\x07\xfe\x02\xfb\x01\x00\xf4\x01\x01\x00", ""),
    (b"\x6b\x40\x43\x79\x05", ""),
    (b"\xfd\x02\0\0\0\xf8\x05\xf9\x01\0\x01a\xc1\xfe\xff", "2 a Some(2000); String; -2; "),
    (b"\0\x01b\xc3\x05\x0c\x01xy\xe0\x01", "damaged"),
    (b"\0\x01b\xc3\x06\x0c\x01xy\xe0\x01\x01", "2 b None; String; xyxyxyxyxyxy; "),
    (b"\x03\x01c\x02\x01m\x031.5\x01n\xff", "2 c None; SortedSet; m=1.5; n=-inf; "),
    (b"\x09\x01d\x09\x01\x01f\x01\x02v..\xff", "2 d None; Hash; f=v None; "),
    (b"\x0a\x01e\x10..........\0\x01x\x03\xf3\xff", "2 e None; List; x; 2; "),
    (b"\x0b\x01f\x0a\x02\0\0\0\x01\0\0\0\xff\xff", "2 f None; Set; -1; "),
    (b"\x07\x01g\x01\x02\x07\x05\x01x\x03....\0", "2 g None; Unsupported; "),
    (
        b"\x18\x01h\x64\0\0\0\0\0\0\0\x02\x03\x01f\x01v\0\x01g\x01w",
        "2 h None; Hash; f=v Some(102); g=w None; ",
    ),
    (b"\xf2\x07\x01\x01f\x20\x01i\x07\x01v", "2 i None; Hash; f=v None; "),
    (
        b"\x0f\x01j\x01\x10\0\0\0\0\0\0\0\x05\0\0\0\0\0\0\0\0\x1d......\x01\x01\0\x01\x01\x01\
          \x81f\x02\0\x01\x02\x01\x01\x01\0\x01\x81v\x02\x04\x01\xff\x01\x06\0\x01\x01g\x06\0\0\0",
        "2 j None; Stream; 6-0 f v; head 6-0 1 0-0; group g 6-0 None; ",
    ),
];

fn file(header: &str, records: &[u8]) -> Vec<u8> {
    sealed(&[header.as_bytes(), records, b"\xff"])
}

fn whole() -> (Vec<u8>, String) {
    let sound = RECORDS.iter().filter(|(_, events)| *events != "damaged");
    let (records, events): (Vec<_>, String) = sound.copied().unzip();
    (file("REDIS0012", &records.concat()), events)
}

fn events(mut file: &[u8]) -> Result<String, String> {
    let mut text = String::new();
    let result = warlock_rdb::read_file::<Error>(&mut file, &mut |event| {
        text += &show(&event);
        Ok(())
    });
    result.map(|_| text).map_err(|error| error.to_string())
}

#[test]
fn old_and_new_forms_are_read() {
    let (bytes, expected) = whole();
    assert_eq!(events(&bytes), Ok(expected));
    assert_eq!(events(b"REDIS0003\0\x01k\x01v\xff").unwrap(), "0 k None; String; v; ");
    let (damaged, _) = RECORDS.iter().find(|(_, events)| *events == "damaged").unwrap();
    assert!(events(&file("REDIS0009", damaged)).unwrap_err().contains("decompressed"));
}

#[test]
fn state_beside_a_value_is_reported_when_it_is_skipped() {
    let read = |parts: &[&[u8]]| events(&file("REDIS0013", &parts.concat())).unwrap();
    let (stream, plain) =
        (b"\x1a\x01x\0\0\0\0\0\0\0\0\0\0\x05\x05", "0 x None; Stream; head 0-0 0 0-0; ");
    assert_eq!(read(&[stream, b"\0\0\0"]), plain);
    assert_eq!(read(&[stream, b"\x01\x01p\x01\x01i\x01\0\x01\0"]), format!("{plain}producers; "));
    assert_eq!(
        read(&[b"\xf3\x01....\x02\x07\0\0\x01k\x01v"]),
        "metadata of a key; 0 k None; String; v; "
    );
}

#[test]
fn valkey_has_its_own_hashes_with_dates() {
    let hash =
        b"\x16\x01h\x02\x01f\x01v\x09\0\0\0\0\0\0\0\x01g\x01w\xff\xff\xff\xff\xff\xff\xff\xff";
    let expected = "0 h None; Hash; f=v Some(9); g=w None; ";
    assert_eq!(events(&file("VALKEY080", hash)).unwrap(), expected);
    assert!(events(&file("VALKEY080", b"\x18")).unwrap_err().contains("type 24"));
    assert!(events(&file("VALKEY080", b"\xf3")).unwrap_err().contains("migration of slots"));
}

#[test]
fn every_cut_and_every_wrong_byte_is_noticed() {
    let (bytes, _) = whole();
    for place in 0..bytes.len() {
        assert!(events(&bytes[..place]).is_err(), "cut at {place}");
        for change in 1..=u8::MAX {
            let mut wrong = bytes.clone();
            wrong[place] ^= change;
            // A version before 5 says that there is no checksum.
            assert!(events(&wrong).is_err() || place < 9, "{change} at {place}");
        }
    }
}

#[test]
fn a_huge_declared_length_allocates_nothing() {
    let most = b"\x81\x7f\xff\xff\xff\xff\xff\xff\xff";
    for head in [&b"\0\x01k"[..], b"\0\x01k\xc3", b"\x01\x01k", b"\x15\x01k", b"\xf2\x01"] {
        assert!(events(&file("REDIS0012", &[head, most].concat())).is_err());
    }
}

#[test]
fn a_string_past_the_limit_is_skipped_and_the_next_is_read() {
    for (length, expected) in [(STRING_LENGTH_MAX, "aaaa"), (STRING_LENGTH_MAX + 1, "TooLong")] {
        let mut bytes = [&b"REDIS0004\0\x01k\x81"[..], &length.to_be_bytes()].concat();
        bytes.resize(bytes.len() + usize::try_from(length).unwrap(), b'a');
        bytes.extend(b"\0\x01l\x01v\xff");
        let events = events(&bytes).unwrap();
        assert!(events.contains(expected) && events.ends_with("0 l None; String; v; "), "{events}");
    }
}

#[test]
fn the_records_of_redis_8_12_and_valkey_9_2_are_read_or_skipped() {
    for (header, record, expected) in [
        ("REDIS0017", &b"\xf1\0\x01k\x01v"[..], "no eviction; String; v; "),
        ("REDIS0017", b"\x22\x01k12345678\x03...", "Unsupported; "),
        ("REDIS0017", b"\x23\x01k12345678\x02\0\x01a\x05\x01b", "Unsupported; "),
        ("REDIS0017", b"\x24\x01k\x40\x99", "Unsupported; "),
        ("VALKEY081", b"\x17\x01k\x02\x01p\x01\x01f\x01v\x01q\0", "Unsupported; "),
    ] {
        let found = events(&file(header, &[record, b"\0\x01z\x01w"].concat()));
        assert_eq!(found, Ok(format!("0 k None; {expected}0 z None; String; w; ")));
    }
}

#[test]
fn a_bitmap_becomes_the_string_with_its_bits() {
    let read = |length: u64, bucket: &[u8]| {
        let bitmap = [&1_u64.to_le_bytes()[..], &[0; 4], bucket].concat();
        let [length, size] = [length, bitmap.len() as u64].map(u64::to_be_bytes);
        let record = [&b"\x21\x01k\x81"[..], &length, b"\x81", &size, &bitmap].concat();
        events(&file("REDIS0017", &record)).map(|it| it.replace("0 k None; String; ", ""))
    };
    let list = b"\x3a\x30\0\0\x01\0\0\0\0\0\x01\0\x10\0\0\0\x01\0\x0f\0";
    assert_eq!(read(3, list).unwrap(), r"@\x01\x00; ");
    assert!(read(1, list).unwrap_err().contains("malformed"));
    assert_eq!(read(STRING_LENGTH_MAX + 1, list).unwrap(), "TooLong; ");
    let runs = b"\x3b\x30\0\0\x01\0\0\x0d\0\x01\0\x06\0\x0d\0";
    assert_eq!(read(3, runs).unwrap(), r"\x03\xff\xf0; ");
    let plain = [&b"\x3a\x30\0\0\x01\0\0\0\0\0\xff\x5f\x10\0\0\0"[..], &[0x86; 8192]].concat();
    assert_eq!(read(8192, &plain).unwrap(), "a".repeat(20) + "; ");
    (0..list.len()).for_each(|cut| assert!(read(3, &list[..cut]).is_err()));
}
