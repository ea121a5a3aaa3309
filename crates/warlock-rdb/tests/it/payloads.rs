//! `DUMP` payloads: what is written can be read, and where the two modes differ.

use warlock_rdb::{Budget, Error, Event, Formats, StreamHead, StreamId, write};

use crate::{sealed, show};

fn strict(payload: &[u8], budget: &Budget) -> Result<String, Error> {
    let mut text = String::new();
    warlock_rdb::read_dump_strict(payload, Formats::Redis7, budget, &mut |event| {
        text += &show(&event);
        Ok(())
    })?;
    Ok(text)
}

fn ample() -> Budget {
    Budget::new(1 << 20)
}

#[test]
fn every_type_is_read_as_it_was_written() {
    let (a, b) = (&b"a"[..], &b"b"[..]);
    let id = StreamId { ms: 300, sequence: 1 };
    let head =
        StreamHead { length: 1, last: id, max_deleted: StreamId::default(), entries_added: 4 };
    let group = write::Group {
        name: a,
        last_delivered: id,
        entries_read: None,
        pending: vec![(id, 7, 2)],
        consumers: vec![(b, 8, vec![id])],
    };
    for (payload, expected) in [
        (write::string(a), "String; a; "),
        (write::list(2, [a, b].into_iter()), "List; a; b; "),
        (write::set(1, [a].into_iter()), "Set; a; "),
        (write::hash(1, [(a, b)].into_iter()), "Hash; a=b None; "),
        (write::expiring_hash(&[(a, b, Some(9)), (b, a, None)]), "Hash; a=b Some(9); b=a None; "),
        (write::sorted_set(1, [(a, 1.5)].into_iter()), "SortedSet; a=1.5; "),
        (
            write::stream(head, [(id, vec![a, b])].into_iter(), &[group]),
            "Stream; 300-1 a b; head 300-1 4 0-0; group a 300-1 None; consumer b 8; \
             pending 300-1 7 2; ",
        ),
    ] {
        assert_eq!(strict(&payload, &ample()).unwrap(), expected);
    }
    let libraries = write::libraries([a, b].into_iter());
    assert_eq!(warlock_rdb::read_libraries(&libraries, Formats::Redis7, &ample()).unwrap(), [a, b]);
}

#[test]
fn strict_mode_accepts_version_12_and_verifies_the_checksum() {
    assert!(strict(&sealed(&[b"\0\x01v\x0c\0"]), &ample()).is_ok());
    for payload in [&sealed(&[b"\0\x01v\x0d\0"])[..], b"\0\x01v\x0c\0........", b"\0"] {
        assert!(matches!(strict(payload, &ample()), Err(Error::Footer)));
    }
}

#[test]
fn a_budget_has_to_be_larger_than_what_is_charged() {
    let (payload, cost) = (write::string(b"value"), 5 + Budget::ELEMENT_OVERHEAD);
    assert!(strict(&payload, &Budget::new(cost + 1)).is_ok());
    assert!(matches!(strict(&payload, &Budget::new(cost)), Err(Error::BudgetExceeded)));
}

/// Each value comes with what strict mode has charged when it rejects it. Replies depend on both.
#[test]
fn strict_mode_rejects_what_lenient_mode_tolerates() {
    for (fault, value, charged) in [
        ("trailing byte", &b"\0\x01v."[..], 33),
        ("zipmap", b"\x09\x07\x01\x01f\x01\0v\xff", 0),
        ("intset longer than declared", b"\x0b\x0c\x02\0\0\0\x01\0\0\0\x01\0\x02\0", 44 + 33),
        ("end mark inside a ziplist", b"\x0a\x0e..........\xff\x01x\xff", 46),
        ("padded back-length", b"\x14\x0a......\x01\0\x01\xff", 42 + 33 + 33),
        ("NaN as text", b"\x03\x02\x01m\xfd\x01n\xfe", 33),
        ("deadline overflow", b"\x18\xff\xff\xff\xff\xff\xff\xff\xff\x01\x01\x01f\x01v", 0),
        ("negative deadline", b"\x17\x0e......\x01\x01\x02\x01\xdf\xff\x02\xff", 46 + 33 + 33 + 34),
        ("empty stream node", b"\x0f\x01\x10................\x07......\xff\0\0\0\0", 48 + 39),
    ] {
        let (payload, budget) = (sealed(&[value, b"\x0c\0"]), ample());
        assert!(strict(&payload, &budget).is_err(), "{fault}");
        assert_eq!(ample().remaining() - budget.remaining(), charged, "{fault}");
        assert!(warlock_rdb::read_dump::<Error>(&payload, &mut |_| Ok(())).is_ok(), "{fault}");
    }
}

#[test]
fn the_newest_formats_end_with_redis_8_8_and_valkey_9() {
    for (version, is_taken) in [(14, true), (15, false), (79, false), (80, true), (81, false)] {
        let payload = sealed(&[b"\0\x01v", &[version, 0]]);
        let read =
            warlock_rdb::read_dump_strict(&payload, Formats::Redis8, &ample(), &mut |_| Ok(()));
        assert_eq!(read.is_ok(), is_taken, "{version}");
    }
}

#[test]
fn an_element_of_16383_bytes_has_a_length_of_three() {
    let listpack = [&b"......\xf0\xfa\x3f\0\0"[..], &[b'a'; 16_378], b"\0\xff\xff\xff"].concat();
    let length = u32::try_from(listpack.len()).unwrap().to_be_bytes();
    let payload = sealed(&[b"\x14\x80", &length, &listpack, b"\x0c\0"]);
    let mut lengths = Vec::new();
    let mut note = |event: Event<'_>| {
        if let Event::SetMember(member) = event {
            lengths.push(member.len());
        }
        Ok::<_, Error>(())
    };
    warlock_rdb::read_dump(&payload, &mut note).unwrap();
    warlock_rdb::read_dump_strict(&payload, Formats::Redis7, &ample(), &mut note).unwrap();
    assert_eq!(lengths, [16_378; 2]);
}
