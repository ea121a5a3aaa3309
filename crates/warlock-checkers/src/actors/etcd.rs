//! Actors that change, read and follow etcd keys, and the record of their calls.

mod operation;

use std::fmt;

use warlock_resp::Value;

pub use self::operation::{ALL_KEYS, Comparison, Operands, Operation, Span};
use self::operation::{span_in, span_words};
use super::actor::Expected;
use super::{Actor, Role};
use crate::random::Random;

/// The time to live of every lease. It is the shortest there is.
pub const LEASE_SECONDS: u64 = 2;

/// All calls of a run, and what the clients have learnt from them.
#[derive(Debug, Default)]
pub struct Calls {
    pub all: Vec<Call>,
    /// The history gets the least budget before the first write, and values are long.
    pub overflows: bool,
    is_budget_set: bool,
    /// The highest revision in any reply.
    pub newest: i64,
    /// The revision up to which the follower has all events.
    followed: i64,
    /// The follower has lost events to a compaction.
    must_list: bool,
    leases: Vec<i64>,
}

#[derive(Debug)]
pub struct Call {
    pub request: Request,
    /// The highest revision in any reply before it was sent.
    pub known: i64,
    pub asked_ns: u64,
    pub ended_ns: u64,
    /// A result or a refusal. None if the outcome is unknown.
    pub reply: Option<Value>,
}

#[derive(Clone, Debug)]
pub enum Request {
    SetBudget,
    Write(Operation, Operands),
    Read(Operation, Operands),
    Grant(i64),
    Renew(i64),
    Revoke(i64),
    Compact(i64),
    Changes { start: i64, span: Span, count: u64 },
}

impl Actor {
    pub(super) fn call_etcd(&mut self, now_ns: u64, calls: &mut Calls) {
        let request = match self.role == Role::EtcdWriter {
            true => calls.next_write(&mut self.random),
            false => calls.next_read(&mut self.random),
        };
        self.ask(&request.words(), Expected::Etcd(calls.begin(request, now_ns)));
    }
}

impl Calls {
    pub fn new(overflows: bool) -> Self {
        Self { overflows, ..Self::default() }
    }

    pub fn begin(&mut self, request: Request, asked_ns: u64) -> usize {
        let known = self.newest.max(1);
        self.all.push(Call { request, known, asked_ns, ended_ns: u64::MAX, reply: None });
        self.all.len() - 1
    }

    /// Takes a result, or an error after which the call has had no effect.
    pub fn end(&mut self, number: usize, reply: Value, now_ns: u64) {
        let call = &mut self.all[number];
        (call.reply, call.ended_ns) = (Some(reply), now_ns);
        self.is_budget_set |= matches!(call.reply, Some(Value::Simple(_)));
        let Some(revision) = call.revision() else { return };
        self.newest = self.newest.max(revision);
        match (&call.request, call.fields()) {
            (Request::Grant(lease), _) => self.leases.push(*lease),
            (Request::Changes { start, span, .. }, [events, Value::Integer(covered), ..])
                if *span == ALL_KEYS && *start == self.followed.max(1) + 1 =>
            {
                (self.followed, self.must_list) = (*covered, *events == Value::Null);
            }
            (Request::Read(operation, _), _) => self.must_list &= *operation != Operation::LIST,
            _ => {}
        }
    }

    pub fn next_write(&self, random: &mut Random) -> Request {
        let with = self.operands(random);
        match random.below(40) {
            _ if self.overflows && !self.is_budget_set => Request::SetBudget,
            0..2 => Request::Grant((self.all.len() as u64 + 1).cast_signed()),
            2..7 if with.lease != 0 => Request::Renew(with.lease),
            7..9 if with.lease != 0 => Request::Revoke(with.lease),
            9 if !self.overflows || random.chance(200) => Request::Compact(with.old),
            _ => Request::Write(Operation::drawn(random, ALL_KEYS, 2, &with), with),
        }
    }

    pub fn next_read(&self, random: &mut Random) -> Request {
        let (with, count) = (self.operands(random), random.pick(&[1, 2, 5, 20]));
        match random.below(10) {
            kind if kind == 0 || self.must_list => Request::Read(Operation::LIST, with),
            1..4 => Request::Read(Operation::drawn(random, 0..0, 1, &with), with),
            4 => Request::Changes { start: with.old, span: span_in(random, &ALL_KEYS), count },
            _ => Request::Changes { start: self.followed.max(1) + 1, span: ALL_KEYS, count },
        }
    }

    fn operands(&self, random: &mut Random) -> Operands {
        let length = if self.overflows { 1_500 } else { 0 };
        let age = random.pick(&[2, 5, 10, 60]);
        Operands {
            value: format!("{:.<length$}", self.all.len()),
            lease: *self.leases.iter().rev().take(2).nth(random.index(4)).unwrap_or(&0),
            old: (self.newest - random.below(age).cast_signed()).max(1),
        }
    }
}

impl Call {
    /// The elements of its result.
    pub(crate) fn fields(&self) -> &[Value] {
        if let Some(Value::Array(fields)) = &self.reply { fields } else { &[] }
    }

    /// The newest revision, according to its result.
    pub fn revision(&self) -> Option<i64> {
        let field = match self.fields() {
            [_, _, newest] | [_, _, _, newest] | [_, _, newest, _, _] => newest,
            _ => self.reply.as_ref()?,
        };
        if let Value::Integer(revision) = field { Some(*revision) } else { None }
    }

    pub fn refusal(&self) -> Option<&str> {
        if let Some(Value::Error(text)) = &self.reply { Some(text) } else { None }
    }
}

impl fmt::Display for Call {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let words = self.request.words().replace("..", "");
        write!(f, "`{words}` (sent at {} ms)", self.asked_ns / 1_000_000)
    }
}

impl Request {
    fn words(&self) -> String {
        match self {
            Self::SetBudget => "CONFIG SET etcd-history-bytes 64kb".to_owned(),
            Self::Write(operation, with) => format!("ETCD.TXN {}", operation.words(with)),
            Self::Read(operation, with) => format!("ETCD.TXN_RO {}", operation.words(with)),
            Self::Grant(lease) => format!("ETCD.LEASE GRANT {lease} {LEASE_SECONDS}"),
            Self::Renew(lease) => format!("ETCD.LEASE RENEW {lease}"),
            Self::Revoke(lease) => format!("ETCD.LEASE REVOKE {lease}"),
            Self::Compact(revision) => format!("ETCD.COMPACT {revision}"),
            Self::Changes { start, span, count } if *span == ALL_KEYS => {
                format!("ETCD.CHANGES {start} PREV COUNT {count}")
            }
            Self::Changes { start, span, count } => {
                format!("ETCD.CHANGES {start} KEY {} PREV COUNT {count}", span_words(span))
            }
        }
    }
}
