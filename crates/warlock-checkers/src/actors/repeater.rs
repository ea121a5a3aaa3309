//! Actors that send each call with `SESSION.ONCE`, on one node after another, until it is answered.
//!
//! Every call counts up a number of its session, which therefore has to equal its serial. Most also
//! count up a number that all sessions share, so that no two executions have the same reply.

use warlock_errors::{expected_serial, is_final_unknown};
use warlock_resp::Value;

use super::actor::Expected;
use super::{Actor, Journal, LOCK_MS};

/// One sending of a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Attempt {
    /// 0 for the request that opens the session.
    pub serial: u64,
    /// The highest serial of the session that had been answered before.
    pub answered: u64,
    /// The call was sent before, and has had no answer.
    pub(crate) is_retry: bool,
    /// When the session was asked for.
    pub(crate) opened_ns: u64,
}

/// What an attempt was told about its call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Told {
    pub session: u64,
    pub(crate) attempt: Attempt,
    pub node: u16,
    pub(crate) at_ns: u64,
    pub answer: Answer,
}

/// A reply that comes from the record of a session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// The number of the session, and perhaps the shared one.
    Counts(Vec<u64>),
    /// This serial has to come first.
    Gap(u64),
    /// The reply is not kept, or the session is over.
    Lost,
}

/// What a repeater keeps from one connection to the next.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Repeating {
    session: Option<u64>,
    opened_ns: u64,
    /// The highest serial that it has sent.
    sent: u64,
    /// All calls up to this one have been answered.
    settled: u64,
    /// The highest serial that has been answered.
    answered: u64,
}

/// Calls that may lack their answer at a time.
const WINDOW: u64 = 6;

/// Words end at spaces, so the script has none.
const SCRIPT: &str = "local\ta=redis.call('incr',KEYS[1])for\ti=1,ARGV[1]+0\tdo\tend\t\
                      return{a,redis.call('incr','once')}";

impl Actor {
    /// Sends all calls that lack their answer, some new ones, and sometimes old ones again.
    pub(super) fn repeat(&mut self, now_ns: u64) {
        let Repeating { session, opened_ns, sent, settled, answered } = self.repeating;
        let Some(session) = session else {
            let attempt = Attempt { serial: 0, answered, is_retry: false, opened_ns: now_ns };
            return self.ask(&format!("SESSION.OPEN {LOCK_MS}"), Expected::Once(attempt));
        };
        let first = (settled + 1).saturating_sub(self.random.pick(&[0, 0, 1, 3])).max(1);
        let last = (sent + self.random.between(1, 3)).min(settled + WINDOW);
        self.repeating.sent = last;
        for serial in first..=last {
            let once = format!("SESSION.ONCE {session} {serial}");
            let key = format!("once{session}");
            let call = match serial % 4 {
                0 => format!("{once} INCR {key}"),
                1 => format!("{once} EVAL {SCRIPT} 1 {key} 0"),
                // More than a node tries beside its roles.
                2 => format!("{once} EVAL {SCRIPT} 1 {key} 5000"),
                _ => {
                    for command in ["MULTI", &format!("INCR {key}"), "INCR once"] {
                        self.ask(command, Expected::Aside);
                    }
                    format!("{once} EXEC")
                }
            };
            let is_retry = answered < serial && serial <= sent;
            self.ask(&call, Expected::Once(Attempt { serial, answered, is_retry, opened_ns }));
        }
    }

    /// Takes the reply to an attempt. Returns whether the connection is of any use after it, or
    /// `None` for an error that any command can get.
    #[expect(clippy::wildcard_enum_match_arm, reason = "any other value is no count")]
    pub(super) fn take_answer(
        &mut self,
        attempt: Attempt,
        reply: &Value,
        (node, at_ns): (u16, u64),
        journal: &mut Journal,
    ) -> Option<bool> {
        let count = |value: &Value| match value {
            Value::Integer(number) => number.unsigned_abs(),
            _ => 0,
        };
        let answer = match reply {
            Value::Error(text) if is_final_unknown(text) => Answer::Lost,
            Value::Error(text) => Answer::Gap(expected_serial(text)?),
            Value::Array(values) => Answer::Counts(values.iter().map(count).collect()),
            value => Answer::Counts(vec![count(value)]),
        };
        let Repeating { session, opened_ns, settled, answered, .. } = &mut self.repeating;
        let Some(session) = *session else {
            (*session, *opened_ns) = (Some(count(reply)), attempt.opened_ns);
            return Some(true);
        };
        if matches!(answer, Answer::Counts(_)) {
            *settled += u64::from(attempt.serial == *settled + 1);
            *answered = attempt.serial.max(*answered);
        }
        journal.told.push(Told { session, attempt, node, at_ns, answer });
        Some(true)
    }
}

impl Journal {
    /// The calls that were answered only when they were sent again.
    pub fn retried_calls(&self) -> u64 {
        let is_one = |it: &&Told| it.attempt.is_retry && matches!(it.answer, Answer::Counts(_));
        self.told.iter().filter(is_one).count() as u64
    }
}
