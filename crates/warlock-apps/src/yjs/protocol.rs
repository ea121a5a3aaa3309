//! The messages of y-websocket. Each begins with its type, and numbers have a variable length.

use bytes::Bytes;

use super::encoding::{Fault, Reader, write_bytes, write_count, write_number};
use super::update::StateVector;
use crate::limits::{AWARENESS_BYTES_MAX, AWARENESS_KNOWN_MAX};

const SYNC: u8 = 0;
const AWARENESS: u8 = 1;
const AUTH: u8 = 2;
const QUERY_AWARENESS: u8 = 3;

/// Warlock's own type, with which a client learns that its updates are stored.
const SAVED: u8 = 102;

/// The second number of a message of the type [`SYNC`].
const STEP_1: u8 = 0;
const STEP_2: u8 = 1;
const UPDATE: u8 = 2;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Incoming {
    StateVector(Bytes),
    /// The answer to a state vector: all that the client has beyond it.
    Missing(Bytes),
    Update(Bytes),
    Awareness(Vec<State>),
    QueryAwareness,
    /// Asks for an answer with this number, once all earlier updates are stored.
    Saved(u64),
    /// A type that is meant for other servers.
    Other,
}

pub(super) enum Outgoing<'a> {
    StateVector(&'a [u8]),
    /// The answer to a state vector, after which the client counts as synced.
    Missing(&'a [u8]),
    Update(&'a [u8]),
    Awareness(&'a [State]),
    /// Why the client may not write.
    Denied(&'a str),
    Saved {
        number: u64,
        is_saved: bool,
    },
}

/// What one Yjs client says of itself, such as its cursor.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct State {
    pub(super) client: u64,
    pub(super) clock: u64,
    /// It is [`State::GONE`] if the client has left.
    pub(super) json: Bytes,
}

impl Incoming {
    pub(super) fn parse(message: &Bytes) -> Result<Self, Fault> {
        let mut reader = Reader(message);
        let parsed = match reader.byte()? {
            SYNC => match (reader.byte()?, message.slice_ref(reader.bytes()?)) {
                (STEP_1, vector) => {
                    StateVector::read(&vector, |_, _| {}).map(|()| Self::StateVector(vector))?
                }
                (STEP_2, update) => Self::Missing(update),
                (UPDATE, update) => Self::Update(update),
                _ => return Err("it has an unknown step"),
            },
            AWARENESS => Self::Awareness(State::parse_all(reader.bytes()?)?),
            QUERY_AWARENESS => Self::QueryAwareness,
            SAVED => Self::Saved(reader.number()?),
            _ => return Ok(Self::Other),
        };
        reader.finish().map(|()| parsed)
    }
}

impl Outgoing<'_> {
    pub(super) fn encode(&self) -> Bytes {
        let with = |head: &[u8], payload: &[u8]| {
            let mut message = head.to_vec();
            write_bytes(payload, &mut message);
            message
        };
        Bytes::from(match *self {
            Self::StateVector(vector) => with(&[SYNC, STEP_1], vector),
            Self::Missing(update) => with(&[SYNC, STEP_2], update),
            Self::Update(update) => with(&[SYNC, UPDATE], update),
            Self::Awareness(states) => with(&[AWARENESS], &State::encode_all(states)),
            Self::Denied(reason) => with(&[AUTH, 0], reason.as_bytes()),
            Self::Saved { number, is_saved } => {
                let mut message = vec![SAVED];
                write_number(number, &mut message);
                message.push(is_saved.into());
                message
            }
        })
    }
}

impl State {
    pub(super) const GONE: &[u8] = b"null";

    /// It leaves out the states that are too long, or too many.
    pub(super) fn parse_all(bytes: &[u8]) -> Result<Vec<Self>, Fault> {
        let (mut reader, mut states) = (Reader(bytes), Vec::new());
        for _ in 0..reader.number()? {
            let (client, clock, json) = (reader.number()?, reader.number()?, reader.json()?);
            if json.len() <= AWARENESS_BYTES_MAX && states.len() < AWARENESS_KNOWN_MAX {
                states.push(Self { client, clock, json: Bytes::copy_from_slice(json.as_bytes()) });
            }
        }
        reader.finish().map(|()| states)
    }

    pub(super) fn encode_all(states: &[Self]) -> Vec<u8> {
        let mut bytes = Vec::new();
        write_count(states.len(), &mut bytes);
        for Self { client, clock, json } in states {
            write_number(*client, &mut bytes);
            write_number(*clock, &mut bytes);
            write_bytes(json, &mut bytes);
        }
        bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn awareness_that_is_taken_can_be_passed_on() {
        let seeds: [&[u8]; 3] =
            [b"\x01\x0d\x02\x07\x01\x02{}\x08\x01\x04null", b"\0\0\x03\x01\x07\x09", b"\x66\x07"];
        crate::fuzzing::mutate(&seeds, |bytes| {
            if let Ok(Incoming::Awareness(states)) = Incoming::parse(&bytes.to_vec().into()) {
                assert_eq!(State::parse_all(&State::encode_all(&states)), Ok(states));
            }
        });
    }

    #[test]
    fn only_a_whole_message_is_taken() {
        let state = State { client: 1 << 40, clock: 300, json: "{\"a\":1}".into() };
        let messages = [
            (Outgoing::StateVector(&[1, 7, 9]), Incoming::StateVector(vec![1, 7, 9].into())),
            (Outgoing::Missing(b"ab"), Incoming::Missing("ab".into())),
            (
                Outgoing::Awareness(std::slice::from_ref(&state)),
                Incoming::Awareness(vec![state.clone()]),
            ),
        ];
        for (sent, expected) in messages {
            let whole = sent.encode();
            assert_eq!(Incoming::parse(&whole).unwrap(), expected);
            assert!((0..whole.len()).all(|end| Incoming::parse(&whole.slice(..end)).is_err()));
            assert!(Incoming::parse(&[&whole[..], &[0]].concat().into()).is_err());
        }
        let broken = Outgoing::Awareness(&[State { json: "{".into(), ..state }]).encode();
        let endless = Bytes::from([&[SYNC, UPDATE][..], &[0xff; 12]].concat());
        for message in [broken, endless, Outgoing::StateVector(&[200, 1]).encode()] {
            assert!(Incoming::parse(&message).is_err(), "{message:?}");
        }
    }
}
