//! The messages of y-websocket. Each begins with its type, and numbers have a variable length.

use bytes::Bytes;
use serde::de::IgnoredAny;
use warlock_errors::HttpError;
use yrs::encoding::read::{Cursor, Read as _};
use yrs::encoding::write::Write as _;

use crate::json;
use crate::limits::SIGNAL_BYTES_MAX;
use crate::problem::Problem;
use crate::sockets::socket::malformed;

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
    Update(Bytes),
    Awareness(Vec<State>),
    QueryAwareness,
    /// Asks for an answer with this number, once all earlier updates are stored.
    Saved(u64),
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

/// The rest of a message. It reads lengths itself, because yrs trusts them.
struct Reader(Bytes);

impl Incoming {
    pub(super) fn parse(message: &Bytes) -> Result<Self, Problem> {
        if message.first() == Some(&AWARENESS) && message.len() > SIGNAL_BYTES_MAX / 2 {
            let detail = format!("awareness has at most {} bytes", SIGNAL_BYTES_MAX / 2);
            return Err(Problem::new(HttpError::MessageTooLarge, detail));
        }
        let mut reader = Reader(message.slice(message.len().min(1)..));
        let parsed = match message.first().copied() {
            Some(SYNC) => match reader.number().and_then(|it| u8::try_from(it).ok()) {
                Some(STEP_1) => reader.bytes().filter(is_state_vector).map(Self::StateVector),
                Some(STEP_2 | UPDATE) => reader.bytes().map(Self::Update),
                _ => None,
            },
            Some(AWARENESS) => reader.bytes().and_then(State::parse_all).map(Self::Awareness),
            Some(QUERY_AWARENESS) => Some(Self::QueryAwareness),
            Some(SAVED) => reader.number().map(Self::Saved),
            _ => None,
        };
        let parsed = parsed.filter(|_| reader.0.is_empty());
        parsed.ok_or_else(|| malformed("this is no message of y-websocket, or it is cut short"))
    }
}

impl Outgoing<'_> {
    pub(super) fn encode(&self) -> Bytes {
        let with = |head: &[u8], payload: &[u8]| {
            let mut message = head.to_vec();
            message.write_buf(payload);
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
                message.write_var(number);
                message.push(is_saved.into());
                message
            }
        })
    }
}

impl State {
    pub(super) const GONE: &[u8] = b"null";

    pub(super) fn parse_all(bytes: Bytes) -> Option<Vec<Self>> {
        let mut reader = Reader(bytes);
        let states = (0..reader.number()?).map(|_| {
            let state =
                Self { client: reader.number()?, clock: reader.number()?, json: reader.bytes()? };
            let is_json = str::from_utf8(&state.json).is_ok()
                && json::parse::<IgnoredAny>(&state.json).is_ok();
            is_json.then_some(state)
        });
        states.collect::<Option<_>>().filter(|_| reader.0.is_empty())
    }

    pub(super) fn encode_all(states: &[Self]) -> Vec<u8> {
        let mut bytes = Vec::new();
        bytes.write_var(states.len());
        for Self { client, clock, json } in states {
            bytes.write_var(*client);
            bytes.write_var(*clock);
            bytes.write_buf(json);
        }
        bytes
    }
}

impl Reader {
    /// JavaScript takes no number of more than 53 bits.
    fn number(&mut self) -> Option<u64> {
        let length = self.0.iter().take(8).position(|byte| *byte < 0x80)? + 1;
        let number: u64 = Cursor::new(&self.0.split_to(length)).read_var().ok()?;
        (number < 1 << 53).then_some(number)
    }

    fn bytes(&mut self) -> Option<Bytes> {
        let length = usize::try_from(self.number()?).ok().filter(|it| *it <= self.0.len())?;
        Some(self.0.split_to(length))
    }
}

fn is_state_vector(bytes: &Bytes) -> bool {
    let mut reader = Reader(bytes.clone());
    let Some(clients) = reader.number() else { return false };
    let mut entry = || reader.number().and(reader.number()).is_some_and(|it| it <= u32::MAX.into());
    (0..clients).all(|_| entry()) && reader.0.is_empty()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_whole_message_is_taken() {
        let state = State { client: 1 << 40, clock: 300, json: "{\"a\":1}".into() };
        let messages = [
            (Outgoing::StateVector(&[1, 7, 9]), Incoming::StateVector(vec![1, 7, 9].into())),
            (Outgoing::Missing(b"ab"), Incoming::Update("ab".into())),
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
