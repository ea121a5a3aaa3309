//! Replies out of an input that stays short, within a budget of memory.

use proptest::collection::vec;
use proptest::sample::select;
use proptest::{prop_assert_eq, proptest};
use warlock_resp::{Consumed, Frames, ProtocolError, ReplyLimits, ReplyParser, Value};

use crate::connection::{Event, however_cut, replies};

const LIMITS: ReplyLimits = ReplyLimits::DEFAULT;
const SKIPPED: Result<Consumed, ProtocolError> = Ok(Consumed::Skipped { is_push: false });

/// Lines and strings that make up replies, and some that do not.
const PARTS: &[&str] = &[
    "+OK\r\n",
    "-E\r\n",
    ":1\r\n",
    ",1.5\r\n",
    "#t\r\n",
    "_\r\n",
    "(12\r\n",
    "$-1\r\n",
    "$0\r\n\r\n",
    "$4\r\n:1\r\n\r\n",
    "=5\r\ntxt:x\r\n",
    "!1\r\nE\r\n",
    "*0\r\n",
    "*1\r\n",
    "*2\r\n",
    "%1\r\n",
    "~2\r\n",
    ">1\r\n",
    "|0\r\n",
    "|1\r\n",
];
const DAMAGE: &[&str] =
    &["$1\r\n", "\r", "x", "%9223372036854775807\r\n", "$9223372036854775807\r\n"];

/// What `pieces` give if each reply may take `budget` bytes. The memory of a value is left out.
fn consumed(pieces: &[&[u8]], budget: usize) -> Vec<Result<Consumed, ProtocolError>> {
    let (mut parser, mut input, mut all) = (ReplyParser::new(LIMITS), Vec::new(), Vec::new());
    for piece in pieces {
        input.extend_from_slice(piece);
        loop {
            let (length, reply) = match parser.consume(&input, |it| it <= budget) {
                Ok(progress) => progress,
                Err(error) => return all.into_iter().chain([Err(error)]).collect(),
            };
            input.drain(..length);
            match reply {
                None => break,
                Some(Consumed::Value(value, memory)) => {
                    assert!(memory <= budget);
                    all.push(Ok(Consumed::Value(value, 0)));
                }
                Some(skipped) => all.push(Ok(skipped)),
            }
        }
    }
    all
}

const fn kept(value: Value) -> Result<Consumed, ProtocolError> {
    Ok(Consumed::Value(value, 0))
}

#[test]
fn a_reply_past_a_limit_is_skipped_and_the_next_one_found() {
    let nested = |depth| "*1\r\n".repeat(depth) + ":1\r\n";
    let deepest = consumed(&[nested(LIMITS.depth).as_bytes()], usize::MAX);
    assert!(matches!(deepest[..], [Ok(Consumed::Value(..))]));
    let (string, budget) = ("$4\r\n:1\r\n\r\n", 10 + size_of::<Value>());
    assert_eq!(consumed(&[string.as_bytes()], budget), [kept(Value::Bulk(b":1\r\n".into()))]);
    for (reply, budget) in [
        (nested(LIMITS.depth + 1), usize::MAX),
        (string.to_owned(), budget - 1),
        (format!("*3\r\n{string}%1\r\n{string}{string}{string}"), 5 * budget),
        (format!("*2\r\n|1\r\n{string}{string}{string}{string}"), 4 * budget),
    ] {
        let input = reply + "_\r\n";
        let all = however_cut(input.as_bytes(), |pieces| consumed(pieces, budget));
        assert_eq!(all, [SKIPPED, kept(Value::Null)], "{input:?}");
    }
    let input = nested(100_000) + "_\r\n";
    assert_eq!(consumed(&[input.as_bytes()], usize::MAX), [SKIPPED, kept(Value::Null)]);
}

#[test]
fn a_skipped_push_is_told_from_a_reply() {
    for budget in [0, 3 * size_of::<Value>()] {
        let push = format!(">1\r\n$100\r\n{}\r\n", "x".repeat(100));
        assert_eq!(consumed(&[push.as_bytes()], budget), [Ok(Consumed::Skipped { is_push: true })]);
    }
}

#[test]
fn a_long_string_does_not_stay_in_the_input() {
    for budget in [usize::MAX, 0] {
        let (mut parser, part) = (ReplyParser::new(LIMITS), [b'x'; 1000]);
        let mut consume = |input: &[u8]| {
            let (length, reply) = parser.consume(input, |it| it <= budget).unwrap();
            assert_eq!(length, input.len());
            reply
        };
        assert_eq!(consume(b"$100000\r\n"), None);
        assert!((0..100).all(|_| consume(&part).is_none()));
        match consume(b"\r\n").unwrap() {
            Consumed::Value(value, memory) => {
                let bytes: Vec<u8> = value.into_bytes().unwrap();
                assert!(bytes == [b'x'; 100_000] && bytes.capacity() <= memory && budget > 0);
            }
            Consumed::Skipped { .. } => assert_eq!(budget, 0),
        }
    }
}

proptest! {
    #[test]
    fn each_reply_is_parsed_or_skipped_whole(
        parts in vec(select(PARTS), 0..16),
        budget in 0..400_usize,
    ) {
        let input = parts.concat().into_bytes();
        let all = consumed(&Vec::from_iter(input.chunks(1)), budget);
        let parsed = replies(LIMITS, [&input[..]]).0;
        prop_assert_eq!([all.len(), parsed.len()], [Frames::split(&input).count(); 2]);
        for (reply, expected) in all.into_iter().zip(parsed) {
            if let Consumed::Value(value, _) = reply.unwrap() {
                prop_assert_eq!(Event::Reply(value), expected);
            }
        }
    }

    #[test]
    fn damaged_input_gives_the_same_result_however_it_is_cut(
        parts in vec(select([PARTS, DAMAGE].concat()), 0..16),
        budget in 0..400_usize,
    ) {
        let input = parts.concat().into_bytes();
        let bytes = Vec::from_iter(input.chunks(1));
        prop_assert_eq!(consumed(&bytes, budget), consumed(&[&input], budget));
    }
}
