//! One client: when it acts, and what it makes of replies and messages.

use std::collections::VecDeque;

use warlock_checkers::actors::{Pace, Phase, Step};
use warlock_checkers::ledger::{Act, Answer, Ledger, Request, RequestId};
use warlock_checkers::random::Random;
use warlock_resp::{ReplyLimits, ReplyParser, Value, encode_request};

use super::administrator::note_effects;

/// What a person does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Duty {
    /// Changes a user, feeds those who wait and listen, and in the end looks for effects. It does
    /// not log in.
    Administrator,
    /// Reads, writes and takes locks.
    Worker,
    /// Waits for elements and locks.
    Waiter,
    /// Subscribes.
    Listener,
}

/// One client.
#[derive(Debug)]
pub(crate) struct Person {
    pub(super) duty: Duty,
    pub(super) random: Random,
    pace: Pace,
    /// When it asks the next thing, or gives up on the last.
    due_ns: u64,
    /// The name that an administrator looks after.
    pub(super) user: Option<usize>,
    /// An administrator has made a change, and has not fed anybody since.
    pub(super) has_changed: bool,
    pub(super) line: Line,
}

/// What ends with a connection.
#[derive(Debug)]
pub(super) struct Line {
    /// None while there is no connection.
    node: Option<u16>,
    /// From when on the person would rather have another.
    left_ns: u64,
    parser: ReplyParser,
    input: Vec<u8>,
    output: Vec<u8>,
    expected: VecDeque<Expected>,
    pub(super) login: Option<RequestId>,
    /// A transaction that waits for its `EXEC`.
    pub(super) transaction: Option<RequestId>,
    /// A command of that transaction was denied.
    is_transaction_denied: bool,
}

/// A reply that is to come.
#[derive(Clone, Copy, Debug)]
pub(super) enum Expected {
    /// Any but an error.
    Aside,
    /// That to `MULTI`.
    Begun(RequestId),
    /// That to a command in a transaction.
    Queued,
    Answer(RequestId),
    /// That to the last change of this name.
    Changed(usize),
    /// The keys and locks that are named after requests, asked for at this time.
    Effects(u64),
}

impl Duty {
    /// Those of a run.
    pub(crate) fn all() -> Vec<Self> {
        let twice = [[Self::Administrator, Self::Worker, Self::Waiter, Self::Listener]; 2];
        [twice.as_flattened(), &[Self::Worker]].concat()
    }
}

impl Person {
    /// Person `number` of the run with this seed.
    pub(crate) fn new(number: usize, duty: Duty, pace: Pace, seed: u64) -> Self {
        let random = Random::new(Random::new(seed).bits() ^ number as u64);
        Self { duty, random, pace, due_ns: 0, user: None, has_changed: false, line: Line::none() }
    }

    /// Does what is due.
    pub(crate) fn step(&mut self, now_ns: u64, phase: Phase, ledger: &mut Ledger) -> Step {
        if now_ns < self.due_ns {
            return Step::Rest;
        }
        if !self.line.expected.is_empty() || now_ns >= self.line.left_ns {
            return self.hang_up(now_ns);
        }
        self.think(now_ns);
        let has_work = match (self.duty, phase) {
            (Duty::Administrator, Phase::Closing) => ledger.effects.is_none(),
            (Duty::Administrator, _) => true,
            (_, phase) => phase != Phase::Closing && ledger.users.iter().any(|it| !it.is_empty()),
        };
        match (self.duty, phase) {
            _ if !has_work => return Step::Rest,
            _ if self.line.node.is_none() => return Step::Connect,
            (Duty::Administrator, Phase::Closing) => self.look_for_effects(now_ns),
            (Duty::Administrator, _) => self.administer(now_ns, ledger),
            (Duty::Worker | Duty::Waiter | Duty::Listener, _) => self.work(now_ns, ledger),
        }
        self.send(now_ns)
    }

    /// It has a connection with this node now.
    pub(crate) fn connected(&mut self, node: u16, now_ns: u64, ledger: &mut Ledger) -> Step {
        let left_ns = now_ns + self.random.around(self.pace.stay_ns);
        self.line = Line { node: Some(node), left_ns, ..Line::none() };
        match self.duty {
            Duty::Administrator => {
                self.ask("CONFIG SET notify-keyspace-events K$", Expected::Aside);
            }
            Duty::Worker | Duty::Waiter | Duty::Listener => self.work(now_ns, ledger),
        }
        self.send(now_ns)
    }

    /// Takes bytes of its node, wherever they were cut.
    pub(crate) fn receive(&mut self, bytes: &[u8], now_ns: u64, ledger: &mut Ledger) -> Step {
        self.line.input.extend_from_slice(bytes);
        loop {
            let goes_on = match self.line.parser.parse(&self.line.input) {
                Ok(None) => return self.send(now_ns),
                Ok(Some((value, consumed))) => {
                    self.line.input.drain(..consumed);
                    self.take(&value, now_ns, ledger)
                }
                Err(error) => self.wonder(&format!("{error:?}"), ledger),
            };
            if !goes_on {
                return self.hang_up(now_ns);
            }
        }
    }

    /// Its connection has ended.
    pub(crate) fn closed(&mut self, now_ns: u64) {
        self.line = Line::none();
        self.think(now_ns);
    }

    /// A change was just acknowledged. Now is when a node that lags would answer wrongly.
    pub(crate) fn prompt(&mut self, now_ns: u64) {
        if self.line.expected.is_empty() && (self.duty != Duty::Administrator || self.has_changed) {
            self.due_ns = now_ns;
        }
    }

    /// When it wants its next [step](Self::step), unless something comes before.
    pub(crate) const fn due_ns(&self) -> u64 {
        self.due_ns
    }

    /// Notes a request that is about to be sent.
    pub(super) fn begin(&self, act: Act, now_ns: u64, ledger: &mut Ledger) -> RequestId {
        let node = self.line.node.expect("only who is connected acts");
        ledger.begin(node, self.line.login, act, now_ns)
    }

    /// Adds a command, whose words have spaces between them, to what is sent next.
    pub(super) fn ask(&mut self, command: &str, expected: Expected) {
        let words: Vec<&[u8]> = command.split(' ').map(str::as_bytes).collect();
        encode_request(words.into_iter(), &mut self.line.output);
        self.line.expected.push_back(expected);
    }

    fn send(&mut self, now_ns: u64) -> Step {
        if self.line.output.is_empty() {
            return Step::Rest;
        }
        self.due_ns = now_ns + self.pace.patience_ns;
        Step::Send(std::mem::take(&mut self.line.output))
    }

    fn hang_up(&mut self, now_ns: u64) -> Step {
        self.closed(now_ns);
        Step::HangUp
    }

    fn think(&mut self, now_ns: u64) {
        self.due_ns = now_ns + 1 + self.random.around(self.pace.think_ns);
    }

    /// Takes a reply or a message; says whether the connection is of any use after it.
    fn take(&mut self, value: &Value, now_ns: u64, ledger: &mut Ledger) -> bool {
        if let Some((act, source)) = message(value) {
            let Some(source) = ledger.requests.get(source.0) else {
                return self.wonder(&format!("{value:?}, which nobody sent"), ledger);
            };
            let id = self.begin(act, source.ready_ns, ledger);
            ledger.end(id, Answer::Served, now_ns);
            return true;
        }
        let answer =
            if let Value::Error(text) = value { failure(text) } else { Some(Answer::Served) };
        let (Some(answer), Some(expected)) = (answer, self.line.expected.pop_front()) else {
            return self.wonder(&format!("{value:?}"), ledger);
        };
        if self.line.expected.is_empty() {
            self.think(now_ns);
        }
        match (expected, answer) {
            (Expected::Answer(id), _) => self.take_answer(id, (answer, value), now_ns, ledger),
            (Expected::Changed(user), _) => self.take_change(user, answer, now_ns, ledger),
            (Expected::Queued, _) => self.line.is_transaction_denied |= answer == Answer::Denied,
            (Expected::Begun(id), Answer::Served) => self.queue_writes(id),
            (Expected::Begun(id), _) => ledger.end(id, answer, now_ns),
            (Expected::Effects(ns), Answer::Served) => note_effects(ledger, ns, value),
            (Expected::Aside | Expected::Effects(_), _) => {}
        }
        let has_lost_login = matches!(value, Value::Error(text) if is_logged_out(text));
        match (expected, answer) {
            (_, Answer::Served | Answer::Fruitless) => true,
            (Expected::Answer(id), _) if Some(id) == self.line.login => false,
            (Expected::Answer(_) | Expected::Queued, Answer::Denied) => !has_lost_login,
            // Another node may do better.
            _ => false,
        }
    }

    fn take_answer(
        &mut self,
        id: RequestId,
        (answer, reply): (Answer, &Value),
        now_ns: u64,
        ledger: &mut Ledger,
    ) {
        let request = *ledger.request(id);
        let was_denied = std::mem::take(&mut self.line.is_transaction_denied);
        let answer = match (request.act, reply) {
            (Act::Transact, _) if was_denied && answer == Answer::Refused => Answer::Denied,
            (Act::Transact, Value::Array(all))
                if all.iter().any(|it| matches!(it, Value::Error(_))) =>
            {
                self.wonder(&format!("{reply:?} for the transaction {id}"), ledger);
                Answer::Unknown
            }
            (Act::Move | Act::Await, Value::Null) => Answer::Fruitless,
            (Act::List, Value::Array(keys)) if keys.is_empty() => {
                let has_made_key = |it: &Request| {
                    it.act == Act::Set
                        && it.answer == Answer::Served
                        && it.ended_ns < request.began_ns
                };
                if ledger.requests.iter().any(has_made_key) {
                    Answer::Denied
                } else {
                    Answer::Refused
                }
            }
            _ => answer,
        };
        if let (Act::Take, Value::Integer(token)) = (request.act, reply) {
            ledger.grant = Some((id, *token));
        }
        if let Some(push) = named(reply).filter(|_| request.act == Act::Move) {
            ledger.requests[id.0].ready_ns = request.ready_ns.max(ledger.request(push).ready_ns);
        }
        ledger.end(id, answer, now_ns);
    }

    /// Notes what no node may say; the connection is of no use after it.
    fn wonder(&self, what: &str, ledger: &mut Ledger) -> bool {
        let node = self.line.node.unwrap_or_default();
        ledger.oddities.push(format!("n{node} sends a {:?} {what}", self.duty));
        false
    }
}

impl Line {
    fn none() -> Self {
        Self {
            node: None,
            left_ns: u64::MAX,
            parser: ReplyParser::new(ReplyLimits::DEFAULT),
            input: Vec::new(),
            output: Vec::new(),
            expected: VecDeque::new(),
            login: None,
            transaction: None,
            is_transaction_denied: false,
        }
    }
}

/// What an error means; none if no node may give it.
fn failure(text: &str) -> Option<Answer> {
    const REFUSALS: [&str; 6] =
        ["CLUSTERDOWN", "EXECABORT", "LOADING", "OOM", "TRYAGAIN", "UNBLOCKED"];
    let code = text.split(' ').next().unwrap_or_default();
    let says = |words: &[&str]| words.iter().any(|it| text.contains(it));
    match code {
        "UNKNOWN" => Some(Answer::Unknown),
        "FENCED" => Some(Answer::Fruitless),
        _ if is_logged_out(text) || says(&["NOPERM", "ACL failure"]) => Some(Answer::Denied),
        _ if REFUSALS.contains(&code) => Some(Answer::Refused),
        _ => says(&["not executed", "too long: ask again", "upgrade", "max number of clients"])
            .then_some(Answer::Refused),
    }
}

fn is_logged_out(error: &str) -> bool {
    error.contains("NOAUTH") || error.contains("WRONGPASS")
}

/// What a message is, and the request that caused it.
fn message(value: &Value) -> Option<(Act, RequestId)> {
    let (Value::Push(words) | Value::Array(words)) = value else { return None };
    let source = words.iter().find_map(named)?;
    let Some(Value::Bulk(kind)) = words.first() else { return None };
    match &kind[..] {
        b"message" => Some((Act::Hear(source), source)),
        b"pmessage" => Some((Act::Notice(source), source)),
        _ => None,
    }
}

/// The request that a word ends with.
fn named(word: &Value) -> Option<RequestId> {
    let Value::Bulk(word) = word else { return None };
    std::str::from_utf8(word).ok()?.rsplit_once('#')?.1.parse().ok().map(RequestId)
}
