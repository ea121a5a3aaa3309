//! Actors that send calls with `SESSION.CALL`: with gaps, out of order, repeated and given up.
//!
//! Every call appends its serial to a list of the session, and replies with the new length. The
//! list therefore shows which calls were executed, how often, and in which order.

use warlock_resp::Value;

use super::actor::Expected;
use super::{Actor, Journal, LOCK_MS};

/// The first feature version that has `SESSION.CALL`.
const FEATURE_VERSION: i64 = 7;

/// Calls that may lack their reply at a time.
const PENDING_MAX: usize = 6;

/// The script of a call. It has no spaces, because they separate arguments. Its own error must not
/// look like one of the node.
const SCRIPT: &str = "local\tn=redis.call('rpush',KEYS[1],ARGV[1])for\ti=1,ARGV[2]+0\tdo\tend\t\
                      return\tARGV[3]and\tredis.error_reply('CLUSTERDOWN\\32'..n)or\tn";

/// A call, however often it is sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Call {
    pub(crate) serial: u64,
    /// The serial that must come first, or 0.
    pub(crate) after: u64,
}

/// What a caller sends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CallRequest {
    /// Request the feature version.
    Hello,
    /// Open a session, at this time.
    Open(u64),
    /// An attempt of a call, with its lowest serial.
    Attempt(Call, u64),
    /// Raise the lowest serial by a renewal.
    Raise(u64),
    /// Read the list.
    Read,
}

/// What a caller learns about its session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum CallReply {
    /// The call is decided: it has this position in the list, from 1, or has failed.
    Decided(Option<u64>),
    /// `SERIAL`: an earlier call must come first.
    Early,
    /// `NOREPLY`.
    Dropped,
    /// `NOSESSION`.
    NoSession,
    /// The renewal was executed.
    Raised,
    /// The serials in the list.
    List(Vec<u64>),
}

/// A request of a caller with its reply.
#[derive(Clone, Debug)]
pub(crate) struct CallExchange {
    pub(crate) session: u64,
    /// When the session was requested.
    pub(crate) opened_ns: u64,
    /// The highest lowest serial that the caller had sent when the reply came.
    pub(crate) lowest_sent: u64,
    pub(crate) request: CallRequest,
    pub(crate) reply: CallReply,
    pub(crate) node: u16,
    pub(crate) at_ns: u64,
}

/// The record of all callers of a run.
#[derive(Debug, Default)]
pub struct CallerLog {
    /// The exchanges, in the order of the replies.
    pub(crate) exchanges: Vec<CallExchange>,
}

/// What a caller keeps from one connection to the next.
#[derive(Debug, Default)]
pub(super) struct Calling {
    session: Option<u64>,
    opened_ns: u64,
    lowest_sent: u64,
    /// The calls of the session, by rising serial.
    calls: Vec<Call>,
    /// The calls that are neither decided nor given up.
    pending: Vec<Call>,
}

impl Calling {
    fn last_serial(&self) -> u64 {
        self.calls.last().map_or(0, |call| call.serial)
    }

    fn lowest(&self) -> u64 {
        self.pending.first().map_or(self.last_serial() + 1, |call| call.serial)
    }
}

impl Actor {
    /// Begins some calls, and sends most of those that are pending, in any order.
    pub(super) fn call(&mut self, now_ns: u64) {
        let Some(session) = self.calling.session else {
            let open = Expected::Call(CallRequest::Open(now_ns));
            return self.ask(&format!("SESSION.OPEN {LOCK_MS}"), open);
        };
        if !self.calling.pending.is_empty() && self.random.chance(200) {
            self.give_up_call(session);
        }
        for _ in 0..self.random.between(1, 3) {
            self.begin_call();
        }
        let mut calls = self.calling.pending.clone();
        calls.retain(|_| self.random.chance(800));
        if self.random.chance(400) {
            // A duplicate that the network has delayed.
            let recent = self.calling.calls.len().saturating_sub(2 * PENDING_MAX);
            calls.push(self.random.pick(&self.calling.calls[recent..]));
        }
        if self.random.chance(500) {
            self.random.shuffle(&mut calls);
        }
        calls.into_iter().for_each(|call| self.send_attempt(session, call));
        if self.random.chance(200) {
            self.read_calls(session);
        }
    }

    fn begin_call(&mut self) {
        let last = self.calling.last_serial();
        if self.calling.pending.len() < PENDING_MAX {
            let serial = last + self.random.pick(&[1, 1, 1, 2, 3, 70]);
            let call = Call { serial, after: if self.random.chance(400) { last } else { 0 } };
            self.calling.calls.push(call);
            self.calling.pending.push(call);
        }
    }

    /// Gives up the oldest call, and finds out whether it was executed.
    fn give_up_call(&mut self, session: u64) {
        self.calling.pending.remove(0);
        let lowest = self.calling.lowest();
        self.calling.lowest_sent = lowest;
        let raise = Expected::Call(CallRequest::Raise(lowest));
        self.ask(&format!("SESSION.RENEW {session} LOWEST {lowest}"), raise);
        self.read_calls(session);
    }

    fn read_calls(&mut self, session: u64) {
        self.ask(&format!("LRANGE calls{session} 0 -1"), Expected::Call(CallRequest::Read));
    }

    fn send_attempt(&mut self, session: u64, call @ Call { serial, after }: Call) {
        let lowest = self.calling.lowest().min(serial);
        self.calling.lowest_sent = self.calling.lowest_sent.max(lowest);
        let words = format!("calls{session} {serial}");
        let command = match serial % 5 {
            0 => format!("RPUSH {words}"),
            1 => format!("EVAL {SCRIPT} 1 {words} 0"),
            // More than a node tries beside its roles.
            2 => format!("EVAL {SCRIPT} 1 {words} 5000"),
            3 => format!("EVAL {SCRIPT} 1 {words} 0 fail"),
            _ => {
                self.ask("MULTI", Expected::Aside);
                self.ask(&format!("RPUSH {words}"), Expected::Aside);
                String::from("EXEC")
            }
        };
        let command = format!("SESSION.CALL {session} {serial} {lowest} {after} {command}");
        self.ask(&command, Expected::Call(CallRequest::Attempt(call, lowest)));
    }

    /// Takes a reply. Returns whether the connection is of any use after it, or `None` for an error
    /// that any command can get.
    pub(super) fn take_call_reply(
        &mut self,
        request: CallRequest,
        value: &Value,
        (node, at_ns): (u16, u64),
        journal: &mut Journal,
    ) -> Option<bool> {
        let reply = match (request, value) {
            (_, Value::Error(text)) => Some(match text.split(' ').next()? {
                "SERIAL" => CallReply::Early,
                "NOREPLY" => CallReply::Dropped,
                "NOSESSION" => CallReply::NoSession,
                _ => return None,
            }),
            (CallRequest::Hello, Value::Map(fields)) => return Some(has_calls(fields)),
            (CallRequest::Open(opened_ns), Value::Integer(id)) => {
                let session = Some(id.unsigned_abs());
                self.calling = Calling { session, opened_ns, ..Calling::default() };
                return Some(true);
            }
            (CallRequest::Attempt(..), Value::Array(one)) if let [inner] = &one[..] => {
                position(inner).map(CallReply::Decided)
            }
            (CallRequest::Raise(_), Value::Simple(_)) => Some(CallReply::Raised),
            (CallRequest::Read, Value::Array(serials)) => {
                serials.iter().map(number_in).collect::<Option<_>>().map(CallReply::List)
            }
            _ => None,
        };
        let (Some(reply), Some(session)) = (reply, self.calling.session) else {
            return Some(self.wonder(&format!("{value:?} for {request:?}"), journal));
        };
        if let (CallRequest::Attempt(call, _), CallReply::Decided(_)) = (request, &reply) {
            self.calling.pending.retain(|pending| *pending != call);
        }
        let is_over = reply == CallReply::NoSession;
        self.calling.session.take_if(|_| is_over);
        let Calling { opened_ns, lowest_sent, .. } = self.calling;
        let exchange =
            CallExchange { session, opened_ns, lowest_sent, request, reply, node, at_ns };
        journal.callers.exchanges.push(exchange);
        Some(!is_over)
    }
}

impl CallerLog {
    /// How many attempts of calls were decided, came too early, and were below the lowest serial.
    #[must_use]
    pub fn counts(&self) -> [u64; 3] {
        let count = |is_one: fn(&CallReply) -> bool| {
            self.exchanges.iter().filter(|it| is_one(&it.reply)).count() as u64
        };
        [
            count(|it| matches!(it, CallReply::Decided(_))),
            count(|it| *it == CallReply::Early),
            count(|it| *it == CallReply::Dropped),
        ]
    }
}

/// Whether the reply to `HELLO` names a feature version that has calls.
fn has_calls(fields: &[(Value, Value)]) -> bool {
    fields.iter().any(|field| {
        matches!(field, (Value::Bulk(name), Value::Integer(FEATURE_VERSION..))
            if name == b"feature_version")
    })
}

/// The content of [`CallReply::Decided`], unless no call can have this reply.
#[expect(clippy::wildcard_enum_match_arm, reason = "no other value is the reply of a call")]
fn position(reply: &Value) -> Option<Option<u64>> {
    match reply {
        Value::Integer(length) => Some(Some(length.unsigned_abs())),
        Value::Array(replies) => position(replies.first()?),
        Value::Error(text) if text.contains("OOM ") || text.starts_with("EXECABORT") => Some(None),
        Value::Error(text) => text.split(' ').nth(1)?.parse().ok().map(Some),
        _ => None,
    }
}

/// The number that a string consists of.
fn number_in(value: &Value) -> Option<u64> {
    let Value::Bulk(digits) = value else { return None };
    std::str::from_utf8(digits).ok()?.parse().ok()
}
