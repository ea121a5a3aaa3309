//! Two actors that change a shared counter and a shared set, and repeat each other's operations.
//!
//! The operations follow from their serial numbers, so the serial numbers in a state tell what its
//! value must be. Every operation on the counter adds 1. On the set, an odd operation adds a
//! member, and an even one removes the last add of the other actor, which may not have arrived yet.

use std::collections::BTreeSet;

use warlock_resp::Value;

use super::actor::Expected;
use super::feeds::field;
use super::{Actor, Journal};

pub(super) const SELECT_SHARED: &str = "SELECT 7";

/// What a sharer has asked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Question {
    Date,
    /// The operations of a client on an object.
    Apply {
        object: usize,
        client: usize,
        through: u64,
    },
    /// The state of an object, and what was acknowledged when it was asked for.
    State {
        object: usize,
        acknowledged: [u64; 2],
    },
}

/// What both sharers know, as tabs of one user do.
#[derive(Debug, Default)]
pub struct Sharing {
    expires_ms: Option<u64>,
    /// The highest serial number that was sent, and that was acknowledged, by object and client.
    sent: [[u64; 2]; 2],
    acknowledged: [[u64; 2]; 2],
    /// The date may have been so wrong that the store has forgotten both clients.
    is_forgotten: bool,
}

const OBJECTS: [&str; 2] = ["shared:counter", "shared:set"];
const COUNTER: usize = 0;

/// Operations that may lack their acknowledgement at a time.
const WINDOW: u64 = 8;

const CLIENT_MS: u64 = 30 * 86_400_000;

/// Words of the errors of the back end redis, and of a wrong date.
const EXCUSES: [&str; 3] = ["back end redis", "EXPIRED", "must expire within"];

impl Actor {
    /// Sends operations of either client, often again, or reads an object.
    pub(super) fn share(&mut self, journal: &mut Journal) {
        let (object, client) = (self.random.pick(&[0, 1]), self.random.pick(&[0, 1]));
        let (sharing, key) = (&mut journal.sharing, OBJECTS[object]);
        let Some(expires_ms) = sharing.expires_ms else {
            return self.ask("SHARED.HELLO", Expected::Shared(Question::Date));
        };
        let acknowledged = sharing.acknowledged[object];
        if self.random.chance(300) {
            if object != COUNTER {
                let command = self.random.pick(&["SADD", "SREM"]);
                self.ask(&format!("{command} {key} plain"), Expected::Aside);
                self.ask(&format!("SHARED.TAG {key}"), Expected::Shared(Question::Date));
            }
            let question = Question::State { object, acknowledged };
            return self.ask(&format!("SHARED.READ {key}"), Expected::Shared(question));
        }
        let from = (acknowledged[client] + 1).saturating_sub(self.random.pick(&[0, 0, 2])).max(1);
        let sent = &mut sharing.sent[object][client];
        *sent = (*sent + self.random.between(1, 3)).min(acknowledged[client] + WINDOW);
        let other = id(expires_ms, 1 - client);
        let operation = |serial: u64| match serial % 2 {
            _ if object == COUNTER => " INCRBY 1".to_owned(),
            1 => format!(" ADD {client}.{serial} -"),
            _ => format!(" REMOVE {}.{} {other}:{}", 1 - client, serial - 1, serial - 1),
        };
        let operations: String = (from..=*sent).map(operation).collect();
        let command = format!("SHARED.APPLY {key} {} {from}{operations}", id(expires_ms, client));
        self.ask(&command, Expected::Shared(Question::Apply { object, client, through: *sent }));
    }
}

impl Sharing {
    /// Records by how many microseconds a wall clock is wrong.
    pub const fn note_clock(&mut self, offset: i64) {
        self.is_forgotten |= offset.unsigned_abs() / 1000 > CLIENT_MS / 3;
    }

    /// Takes a reply. Returns whether the connection is of any use after it, or `None` for an error
    /// that any command can get.
    ///
    /// # Errors
    /// What is wrong with the reply.
    pub(super) fn take(
        &mut self,
        question: Question,
        reply: &Value,
    ) -> Option<Result<bool, String>> {
        let is_right = match (question, reply) {
            (_, Value::Error(text)) => {
                let is_of_date = self.is_forgotten
                    && ["SERIAL", "id of a client"].iter().any(|it| text.contains(it));
                return (is_of_date || EXCUSES.iter().any(|it| text.contains(it)))
                    .then_some(Ok(false));
            }
            _ if self.is_forgotten => true,
            (Question::Date, _) => {
                let date_ms = field(reply, "date").and_then(number);
                self.expires_ms = self.expires_ms.or(date_ms.map(|it| it + CLIENT_MS));
                true
            }
            (Question::Apply { object, client, through }, _) => {
                let last = number(reply).unwrap_or(0);
                self.acknowledged[object][client] = last.max(self.acknowledged[object][client]);
                (through..=self.sent[object][client]).contains(&last)
            }
            // Another `SADD` has just made the set again.
            (Question::State { .. }, Value::Null) => true,
            (Question::State { object, acknowledged }, _) => {
                self.is_right(object, acknowledged, reply) == Some(true)
            }
        };
        Some(if is_right { Ok(true) } else { Err(format!("{reply:?} for {question:?}")) })
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "any other value is no name")]
    fn is_right(&self, object: usize, acknowledged: [u64; 2], state: &Value) -> Option<bool> {
        let (expires_ms, all) = (self.expires_ms?, field(state, "serials")?);
        let serial = |client| field(all, &id(expires_ms, client)).and_then(number).unwrap_or(0);
        let serials = [0, 1].map(serial);
        let is_fresh =
            |it: usize| (acknowledged[it]..=self.sent[object][it]).contains(&serials[it]);
        let is_fresh = is_fresh(0) && is_fresh(1);
        if object == COUNTER {
            let value = number(field(state, "counter")?).unwrap_or(0);
            return Some(is_fresh && value == serials[0] + serials[1]);
        }
        let Value::Map(members) = field(state, "members")? else { return None };
        let name = |(it, _): &(Value, Value)| match it {
            Value::Bulk(name) if name != b"plain" => Some(name.clone()),
            _ => None,
        };
        let members: BTreeSet<_> = members.iter().filter_map(name).collect();
        let left = |client: usize| {
            let adds = (serials[1 - client]..=serials[client]).filter(|serial| serial % 2 == 1);
            adds.map(move |serial| format!("{client}.{serial}").into_bytes())
        };
        Some(is_fresh && members == left(0).chain(left(1)).collect())
    }
}

fn id(expires_ms: u64, client: usize) -> String {
    format!("{expires_ms}-{client:016x}")
}

fn number(value: &Value) -> Option<u64> {
    if let Value::Integer(number) = value { u64::try_from(*number).ok() } else { None }
}
