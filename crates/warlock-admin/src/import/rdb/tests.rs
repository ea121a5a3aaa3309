//! Files made by hand, in the forms that the Redis of the other tests does not write.

use crc::{CRC_64_REDIS, Crc};

use super::packed::{Packed, Packing};
use super::{Part, read};
use crate::import::limits::STRING_LENGTH_MAX;

/// Records, each with what is told of it.
const RECORDS: &[(&[u8], &str)] = &[
    (b"\xfa\x05ctime\xc0\x07\xfe\x02\xfb\x01\x00\xf4\x01\x01\x00", ""),
    (b"\xfd\x02\0\0\0\xf8\x05\xf9\x01\0\x01a\xc1\xfe\xff", "2 a Some(2000); -2; "),
    (b"\0\x01b\xc3\x05\x0c\x01xy\xe0\x01", "damaged"),
    (b"\0\x01b\xc3\x06\x0c\x01xy\xe0\x01\x01", "2 b None; xyxyxyxyxyxy; "),
    (b"\x03\x01c\x02\x01m\x031.5\x01n\xff", "2 c None; ZADD 1.5 m; ZADD -inf n; "),
    (b"\x09\x01d\x09\x01\x01f\x01\x02v..\xff", "2 d None; HSET f v; "),
    (b"\x0a\x01e\x10..........\0\x01x\x03\xf3\xff", "2 e None; RPUSH x; RPUSH 2; "),
    (b"\x0b\x01f\x0a\x02\0\0\0\x01\0\0\0\xff\xff", "2 f None; SADD -1; "),
    (b"\x07\x01g\x01\x02\x07\x05\x01x\x03....\0", "2 g None; Unfit(Type); "),
    (
        b"\x18\x01h\x64\0\0\0\0\0\0\0\x02\x03\x01f\x01v\0\x01g\x01w",
        "2 h None; HSET f v; HPEXPIREAT 102 FIELDS 1 f; HSET g w; ",
    ),
    (b"\xf2\x07\x01\x01f\x20\x01i\x07\x01v", "2 i None; HSET f v; "),
    (
        b"\x0f\x01j\x01\x10\0\0\0\0\0\0\0\x05\0\0\0\0\0\0\0\0\x1d......\x01\x01\0\x01\x01\x01\
          \x81f\x02\0\x01\x02\x01\x01\x01\0\x01\x81v\x02\x04\x01\xff\x01\x06\0\x01\x01g\x06\0\0\0",
        "2 j None; XADD 6-0 f v; XSETID 6-0 ENTRIESADDED 1 MAXDELETEDID 0-0; \
         XGROUP CREATE g 6-0 ENTRIESREAD -1; ",
    ),
];

fn file(header: &str, records: &[u8]) -> Vec<u8> {
    let mut file = [header.as_bytes(), records, b"\xff"].concat();
    file.extend(Crc::<u64>::new(&CRC_64_REDIS).checksum(&file).to_le_bytes());
    file
}

fn whole() -> (Vec<u8>, String) {
    let sound = RECORDS.iter().filter(|(_, told)| *told != "damaged");
    let (records, told): (Vec<_>, String) = sound.copied().unzip();
    (file("REDIS0012", &records.concat()), told)
}

fn told(mut file: &[u8]) -> Result<String, String> {
    let mut text = String::new();
    let join = |words: &[&[u8]]| words.join(&b' ').escape_ascii().to_string();
    let result = read(&mut file, &mut |part| {
        text += &match part {
            Part::Key { database, key, deadline_ms } => {
                format!("{database} {} {deadline_ms:?}; ", join(&[key]))
            }
            Part::String(string) => format!("{}; ", join(&[&string[..string.len().min(20)]])),
            Part::Element(name, words) => format!("{name} {}; ", join(words)),
            Part::Command(name, words) => format!("{} {}; ", name.join(" "), join(words)),
            Part::Unfit(_) | Part::Library(_) | Part::Other(..) => format!("{part:?}; "),
            Part::End => String::new(),
        };
        Ok(())
    });
    result.map(|_| text).map_err(|failure| failure.message)
}

#[test]
fn old_and_new_forms_are_read() {
    let (bytes, expected) = whole();
    assert_eq!(told(&bytes), Ok(expected));
    assert_eq!(told(b"REDIS0003\0\x01k\x01v\xff").unwrap(), "0 k None; v; ");
    assert!(told(&file("REDIS0009", RECORDS[2].0)).unwrap_err().contains("decompressed"));
}

#[test]
fn valkey_has_its_own_hashes_with_dates() {
    let hash =
        b"\x16\x01h\x02\x01f\x01v\x09\0\0\0\0\0\0\0\x01g\x01w\xff\xff\xff\xff\xff\xff\xff\xff";
    let expected = "0 h None; HSET f v; HPEXPIREAT 9 FIELDS 1 f; HSET g w; ";
    assert_eq!(told(&file("VALKEY080", hash)).unwrap(), expected);
    assert!(told(&file("VALKEY080", b"\x18")).unwrap_err().contains("type 24"));
}

#[test]
fn every_cut_and_every_wrong_byte_is_noticed() {
    let (bytes, _) = whole();
    for place in 0..bytes.len() {
        assert!(told(&bytes[..place]).is_err(), "cut at {place}");
        for change in 1..=u8::MAX {
            let mut wrong = bytes.clone();
            wrong[place] ^= change;
            // A version before 5 says that there is no checksum.
            assert!(told(&wrong).is_err() || place < 9, "{change} at {place}");
        }
    }
}

#[test]
fn no_length_is_believed() {
    let most = b"\x81\x7f\xff\xff\xff\xff\xff\xff\xff";
    for head in [&b"\0\x01k"[..], b"\0\x01k\xc3", b"\x01\x01k", b"\x15\x01k", b"\xf2\x01"] {
        assert!(told(&file("REDIS0012", &[head, most].concat())).is_err());
    }
}

#[test]
fn a_string_past_the_limit_is_skipped_and_the_next_is_read() {
    for (length, expected) in [(STRING_LENGTH_MAX, "aaaa"), (STRING_LENGTH_MAX + 1, "TooLong")] {
        let mut bytes = [&b"REDIS0004\0\x01k\x81"[..], &length.to_be_bytes()].concat();
        bytes.resize(bytes.len() + usize::try_from(length).unwrap(), b'a');
        bytes.extend(b"\0\x01l\x01v\xff");
        let told = told(&bytes).unwrap();
        assert!(told.contains(expected) && told.ends_with("0 l None; v; "), "{told}");
    }
}

#[test]
fn an_element_of_16383_bytes_has_a_length_of_three() {
    let element = [&b"......\xf0\xfa\x3f\0\0"[..], &[b'a'; 16_378], b"\0\xff\xff\xff"].concat();
    let mut packed = Packed::new(Packing::Listpack, &element).unwrap();
    assert_eq!(packed.element().unwrap().len(), 16_378);
    assert!(packed.is_at_end());
}
