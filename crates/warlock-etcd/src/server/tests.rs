//! Feeds the parsers with valid, damaged and random input, cut at random places.

use bytes::Bytes;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::Index;
use warlock_bridge::link::Command;
use warlock_etcd_messages::{Message, PutRequest, RangeRequest, TxnRequest, WatchRequest};

use super::wire::{Splitter, Wire};
use crate::commands::Operation;
use crate::limits::{json_bytes_max, message_bytes_max};
use crate::status::{Code, Result, TOO_LARGE, TOO_MANY_OPERATIONS};

const REQUEST_BYTES_MAX: usize = 1536 * 1024;
const MESSAGE_BYTES_MAX: usize = message_bytes_max(REQUEST_BYTES_MAX);
const JSON_BYTES_MAX: usize = json_bytes_max(REQUEST_BYTES_MAX);

const TXN: &str = r#"{"compare":[{"key":"YQ==","target":"MOD","result":1,"modRevision":"7"}],
    "x":"}\"{",
    "success":[{"request_put":{"key":"YQ","value":"_-8=","lease":-3}},{"requestTxn":{"failure":
    [{"request_range":{"key":"AA==","range_end":"AA==","sort_order":"DESCEND","limit":5.0}}]}}]}"#;

fn split(wire: Wire, body: &[u8], piece: usize) -> Result<Vec<Bytes>> {
    let (mut splitter, mut messages) = (Splitter::default(), Vec::new());
    for piece in body.chunks(piece) {
        splitter.buffer.extend_from_slice(piece);
        while let Some(message) = splitter.next(wire, REQUEST_BYTES_MAX)? {
            messages.push(message);
        }
    }
    Ok(messages)
}

fn example(wire: Wire) -> Vec<u8> {
    match wire {
        Wire::Json => TXN.into(),
        Wire::Grpc => wire.encode(
            &Wire::Json.decode::<TxnRequest>(TXN.into(), REQUEST_BYTES_MAX).unwrap(),
            false,
        ),
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2000))]

    #[test]
    fn damaged_input_is_refused_or_means_the_same_in_both_encodings(
        wire in prop_oneof![Just(Wire::Grpc), Just(Wire::Json)],
        damage in vec((any::<Index>(), 0..4_usize, vec(any::<u8>(), 0..4)), 0..4),
        piece in 1..100_usize,
    ) {
        let mut body = example(wire).repeat(2);
        for (place, removed, added) in &damage {
            let start = place.index(body.len() - removed);
            body.splice(start..start + removed, added.iter().copied());
        }
        let messages = split(wire, &body, piece);
        prop_assert_eq!(&messages, &split(wire, &body, body.len()));
        prop_assert!(!damage.is_empty() || messages.as_ref().is_ok_and(|it| it.len() == 2));
        for message in messages.into_iter().flatten() {
            _ = wire.decode::<WatchRequest>(message.clone(), REQUEST_BYTES_MAX);
            let Ok(txn) = wire.decode::<TxnRequest>(message, REQUEST_BYTES_MAX) else { continue };
            _ = Operation::Txn(&txn).append(Command::new("ETCD.TXN"));
            let json = Wire::Json.encode(&txn, false);
            prop_assert_eq!(Wire::Json.decode(json.into(), REQUEST_BYTES_MAX), Ok(txn));
        }
    }
}

#[test]
fn a_request_may_have_its_limit_and_no_byte_more() {
    for wire in [Wire::Grpc, Wire::Json] {
        let send = |length: usize| {
            let put = PutRequest { value: vec![0; length - 4].into(), ..PutRequest::default() };
            let message = split(wire, &wire.encode(&put, false), 1 << 16)?.remove(0);
            wire.decode::<PutRequest>(message, REQUEST_BYTES_MAX).map(|it| it.encoded_len())
        };
        assert_eq!(send(REQUEST_BYTES_MAX), Ok(REQUEST_BYTES_MAX));
        assert_eq!(send(REQUEST_BYTES_MAX + 1), Err(TOO_LARGE));
    }
    let announced =
        [&[0][..], &u32::try_from(MESSAGE_BYTES_MAX + 1).unwrap().to_be_bytes()].concat();
    assert_eq!(split(Wire::Grpc, &announced, 5).unwrap_err().code, Code::ResourceExhausted);
    assert_eq!(split(Wire::Json, &vec![b'{'; JSON_BYTES_MAX + 1], 1 << 16), Err(TOO_LARGE));
}

#[test]
fn a_flood_of_empty_entries_is_refused_before_it_is_decoded() {
    assert_eq!(
        Wire::Grpc.decode_txn([10, 0].repeat(700_000).into(), REQUEST_BYTES_MAX),
        Err(TOO_MANY_OPERATIONS)
    );
    let json = format!(r#"{{"compare":[{}{{}}]}}"#, "{},".repeat(700_000));
    assert_eq!(split(Wire::Json, json.as_bytes(), 1 << 16), Err(TOO_MANY_OPERATIONS));
}

#[test]
fn a_field_of_the_wrong_type_is_named() {
    for (text, fault) in [
        (r#"{"key":"*"}"#, "key: must be a string in base64"),
        (r#"{"limit":1.5}"#, "limit: must be an integer of 64 bits"),
        (r#"{"revision":1.7987e15}"#, "revision: must be an integer of 64 bits"),
        (r#"{"sortOrder":"UP"}"#, "sort_order: must be one of NONE, ASCEND, DESCEND"),
    ] {
        assert_eq!(
            Wire::Json.decode::<RangeRequest>(text.into(), REQUEST_BYTES_MAX).unwrap_err().text,
            fault
        );
    }
}

#[test]
fn gzip_is_unpacked_up_to_the_limit_of_a_message() {
    let send = |length: usize, missing: usize| {
        let (zeros, mut packed) = (vec![0; length], Vec::new());
        let mut packer = flate2::bufread::GzEncoder::new(&zeros[..], flate2::Compression::fast());
        std::io::copy(&mut packer, &mut packed).unwrap();
        packed.truncate(packed.len() - missing);
        let body =
            [&[1][..], &u32::try_from(packed.len()).unwrap().to_be_bytes(), &packed].concat();
        split(Wire::Grpc, &body, 1000).map(|it| it[0].len()).map_err(|it| it.code)
    };
    assert_eq!(send(MESSAGE_BYTES_MAX, 0), Ok(MESSAGE_BYTES_MAX));
    assert_eq!(send(MESSAGE_BYTES_MAX + 1, 0), Err(Code::ResourceExhausted));
    assert_eq!(send(10, 1), Err(Code::Internal));
}
