//! One client: when it acts, and what it makes of replies, pushes and the end of a connection.

use std::collections::VecDeque;

use warlock_resp::{ReplyLimits, ReplyParser, Value, encode_request};

use super::caller::{CallRequest, Calling};
use super::contender::Contest;
use super::feeds::Following;
use super::holder::{Origin, Session};
use super::repeater::{Attempt, Repeating};
use super::roles::Closing;
use super::sharer::Question;
use super::{CACHED_KEYS, DeedId, Fate, Heard, Hearing, Journal, Phase, Role, What};
use crate::random::Random;

/// How fast actors are, in nanoseconds.
#[derive(Clone, Copy, Debug)]
pub struct Pace {
    /// Mean pause between a reply and the next command.
    pub think_ns: u64,
    /// Mean time after which one that is restless hangs up while it waits or listens.
    pub stay_ns: u64,
    /// How long the reply to a command that does not wait may take.
    pub patience_ns: u64,
}

/// What an actor wants done.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Open a connection with any node, and tell [`Actor::connected`] if that succeeds.
    Connect,
    /// Send these bytes, in one piece.
    Send(Vec<u8>),
    /// Close the connection.
    HangUp,
    /// Nothing before it is due again.
    Rest,
}

/// One client.
#[derive(Debug)]
pub struct Actor {
    pub(super) number: usize,
    pub(super) role: Role,
    pub(super) random: Random,
    pub(super) following: Following,
    pub(super) closing: Closing,
    pub(super) contest: Contest,
    pub(super) repeating: Repeating,
    pub(super) calling: Calling,
    /// The session of a holder.
    pub(super) session: Option<Session>,
    pace: Pace,
    /// When it asks the next thing, or gives up on the last.
    due_ns: u64,
    pub(super) connection: Connection,
}

/// What ends with a connection.
#[derive(Debug)]
pub(super) struct Connection {
    /// None while there is no connection.
    node: Option<u16>,
    opened_ns: u64,
    /// When a restless actor leaves it.
    left_ns: u64,
    parser: ReplyParser,
    input: Vec<u8>,
    output: Vec<u8>,
    expected: VecDeque<Expected>,
    /// Something was refused: another node may do better.
    is_spoilt: bool,
    /// It has sent `CLIENT CLOSE-REASON ON`.
    wants_reason: bool,
    /// Its place in the journal, once it listens.
    hearing: Option<usize>,
    pub(super) is_cached: [bool; CACHED_KEYS],
    /// The sessions whose streams the actor has requested.
    pub(super) watched: Vec<u64>,
}

/// A reply that is to come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Expected {
    /// Any but an error, after which nothing behind it means what it should.
    Aside,
    /// Entries of the feed.
    Entries,
    /// Where the feed begins and ends.
    Bounds,
    /// That a subscription is confirmed.
    Subscribed,
    /// That of a write which goes into the log together with this pop.
    Placed(DeedId),
    /// The clients of a node, of which those that wait bear the names of their pops.
    Clients,
    /// What a deed took or found.
    Found(DeedId),
    /// That a deed has made what bears its number; nil if it has not.
    Made(DeedId),
    /// That a deed has removed what there was.
    Removed(DeedId),
    /// What came of a [`Move`](super::Move).
    Verdict(DeedId),
    /// The value of the cached key with this number.
    Value(usize),
    /// What came of an exactly-once call.
    Once(Attempt),
    /// The reply to a request of a caller.
    Call(CallRequest),
    /// The reply to the command of a holder with this index.
    Holder(usize),
    /// The reply to such a command that begins a stream. After an error, the connection is useless.
    Stream(usize),
    /// Something about a shared object.
    Shared(Question),
    /// That to the call on etcd keys with this number.
    Etcd(usize),
}

impl Actor {
    /// Actor `number` of the run with this seed.
    #[must_use]
    pub fn new(number: usize, role: Role, pace: Pace, seed: u64) -> Self {
        let random = Random::new(Random::new(seed).bits() ^ number as u64);
        let (closing, connection) = (Closing::default(), Connection::none());
        Self {
            number,
            role,
            random,
            following: Following::default(),
            closing,
            contest: Contest::default(),
            repeating: Repeating::default(),
            calling: Calling::default(),
            session: None,
            pace,
            due_ns: 0,
            connection,
        }
    }

    /// Does what is due.
    pub fn step(&mut self, now_ns: u64, journal: &mut Journal) -> Step {
        if now_ns >= self.connection.left_ns {
            self.connection.left_ns = u64::MAX;
            if journal.phase == Phase::Restless {
                return self.hang_up(now_ns, journal);
            }
        }
        if now_ns < self.due_ns {
            return Step::Rest;
        }
        if !self.connection.expected.is_empty() || self.connection.is_spoilt {
            return self.hang_up(now_ns, journal);
        }
        self.think(now_ns);
        if (journal.phase == Phase::Closing) != (self.role == Role::Closer) {
            return Step::Rest;
        }
        if self.connection.node.is_none() {
            return Step::Connect;
        }
        self.act(now_ns, journal);
        self.send(now_ns)
    }

    /// It has a connection with this node now.
    pub fn connected(&mut self, node: u16, now_ns: u64, journal: &Journal) -> Step {
        let is_bound = matches!(
            self.role,
            Role::Consumer(_) | Role::Subscriber | Role::Tracker | Role::Contender | Role::Repeater
        );
        let is_bound = is_bound
            || matches!(self.role, Role::Editor | Role::Follower | Role::Sharer)
            || matches!(self.role, Role::Caller | Role::Holder)
            || matches!(self.role, Role::EtcdWriter | Role::EtcdFollower);
        let stay_ns = if is_bound { self.random.around(self.pace.stay_ns) } else { u64::MAX };
        let (node, left_ns) = (Some(node), now_ns.saturating_add(stay_ns));
        self.connection = Connection { node, opened_ns: now_ns, left_ns, ..Connection::none() };
        if is_bound && journal.has_close_reasons && self.random.chance(600) {
            self.connection.wants_reason = true;
            self.ask("CLIENT CLOSE-REASON ON", Expected::Aside);
        }
        self.greet();
        self.send(now_ns)
    }

    /// Takes bytes of its node, wherever they were cut.
    pub fn receive(&mut self, bytes: &[u8], now_ns: u64, journal: &mut Journal) -> Step {
        self.connection.input.extend_from_slice(bytes);
        loop {
            let Connection { parser, input, .. } = &mut self.connection;
            let goes_on = match parser.parse(input) {
                Ok(None) => return Step::Rest,
                Ok(Some((value, consumed))) => {
                    input.drain(..consumed);
                    self.take(&value, now_ns, journal)
                }
                Err(error) => self.wonder(&format!("{error:?}"), journal),
            };
            if !goes_on {
                return self.hang_up(now_ns, journal);
            }
        }
    }

    /// Its connection has ended.
    pub fn closed(&mut self, now_ns: u64, journal: &mut Journal) {
        let connection = std::mem::replace(&mut self.connection, Connection::none());
        for id in connection.expected.into_iter().filter_map(Expected::deed) {
            journal.end(id, Fate::Unknown, now_ns);
        }
        if let Some(place) = connection.hearing {
            journal.hearings[place].is_open = false;
        }
        self.think(now_ns);
    }

    /// A new etcd revision was just revealed. Now is when a node that lags would answer wrongly.
    pub fn prompt(&mut self, now_ns: u64) {
        let is_idle = self.role == Role::EtcdFollower && self.connection.expected.is_empty();
        if is_idle && self.random.chance(300) {
            self.due_ns = now_ns;
        }
    }

    /// When it wants its next [step](Self::step), unless something comes before.
    #[must_use]
    pub fn due_ns(&self) -> u64 {
        self.due_ns.min(self.connection.left_ns)
    }

    /// Notes a deed that is about to be asked for.
    pub(super) fn begin(&self, what: What, now_ns: u64, journal: &mut Journal) -> DeedId {
        let node = self.connection.node.expect("only who is connected acts");
        journal.begin(self.number, node, what, now_ns)
    }

    /// Identifies the actor's connection.
    pub(super) fn origin(&self) -> Origin {
        let node = self.connection.node.expect("only a connected actor sends and receives");
        Origin { actor: self.number, node, opened_ns: self.connection.opened_ns }
    }

    /// Adds a command, whose words have spaces between them, to what is sent next.
    pub(super) fn ask(&mut self, command: &str, expected: Expected) {
        let words: Vec<&[u8]> = command.split(' ').map(str::as_bytes).collect();
        encode_request(words.into_iter(), &mut self.connection.output);
        self.connection.expected.push_back(expected);
    }

    fn send(&mut self, now_ns: u64) -> Step {
        if self.connection.output.is_empty() {
            return Step::Rest;
        }
        self.due_ns = now_ns + self.pace.patience_ns;
        Step::Send(std::mem::take(&mut self.connection.output))
    }

    fn hang_up(&mut self, now_ns: u64, journal: &mut Journal) -> Step {
        self.closed(now_ns, journal);
        Step::HangUp
    }

    fn think(&mut self, now_ns: u64) {
        self.due_ns = now_ns + 1 + self.random.around(self.pace.think_ns);
    }

    /// Takes a reply or a push; says whether the connection is of any use after it.
    fn take(&mut self, value: &Value, now_ns: u64, journal: &mut Journal) -> bool {
        let begins = |start| matches!(value, Value::Error(text) if text.starts_with(start));
        let is_reason = begins("ERR closing the connection") || REASONS.into_iter().any(begins);
        if is_reason && journal.has_close_reasons && !self.connection.wants_reason {
            return self.wonder(&format!("{value:?} unasked"), journal);
        }
        if begins("ERR closing the connection") {
            journal.tally.dismissed += 1;
            return false;
        }
        if let (Value::Push(push), Role::Holder) = (value, self.role) {
            return self.take_change(push, now_ns, journal);
        }
        if let Some(all) = self.unasked(value) {
            all.into_iter().for_each(|heard| self.hear(heard, journal));
            return true;
        }
        let Some(expected) = self.connection.expected.pop_front() else {
            return self.wonder(&format!("{value:?} unasked"), journal);
        };
        let moment = (self.connection.node.unwrap_or_default(), now_ns);
        let goes_on = if let Expected::Once(attempt) = expected
            && let Some(goes_on) = self.take_answer(attempt, value, moment, journal)
        {
            goes_on
        } else if let Expected::Call(request) = expected
            && let Some(goes_on) = self.take_call_reply(request, value, moment, journal)
        {
            goes_on
        } else if let Expected::Shared(question) = expected
            && let Some(verdict) = journal.sharing.take(question, value)
        {
            verdict.unwrap_or_else(|oddity| self.wonder(&oddity, journal))
        } else if let Value::Error(text) = value
            && !VERDICTS.iter().any(|verdict| text.starts_with(verdict))
        {
            self.take_error(expected, text, now_ns, journal)
        } else {
            self.take_reply(expected, value, now_ns, journal);
            true
        };
        let next = self.connection.expected.front().and_then(|next| next.deed());
        if self.connection.expected.is_empty() {
            self.think(now_ns);
        } else if next.is_some_and(|id| journal.waits(id)) {
            // It is for the node to end a wait, whatever has become of its cluster.
            self.due_ns = u64::MAX;
        }
        goes_on
    }

    fn take_reply(&mut self, expected: Expected, reply: &Value, at_ns: u64, journal: &mut Journal) {
        match expected {
            Expected::Subscribed if self.connection.expected.is_empty() => {
                self.connection.hearing = Some(journal.hearings.len());
                journal.hearings.push(Hearing {
                    actor: self.number,
                    node: self.connection.node.expect("it has had a reply"),
                    asked_ns: self.connection.opened_ns,
                    confirmed_ns: at_ns,
                    heard: Vec::new(),
                    is_open: true,
                });
            }
            Expected::Aside | Expected::Subscribed | Expected::Once(_) | Expected::Shared(_) => {}
            Expected::Call(_) => _ = self.wonder(&format!("{reply:?} for {expected:?}"), journal),
            Expected::Holder(sent) | Expected::Stream(sent) => {
                self.take_holder_reply(sent, reply, at_ns, journal);
            }
            Expected::Entries | Expected::Bounds => {
                let moment = (self.connection.node.expect("it has had a reply"), at_ns);
                let taken = match expected == Expected::Entries {
                    true => self.take_entries(reply),
                    false => self.take_bounds(reply, moment, journal),
                };
                if taken.is_none() {
                    self.wonder(&format!("{reply:?} for {expected:?}"), journal);
                }
            }
            Expected::Etcd(call) => journal.etcd.end(call, reply.clone(), at_ns),
            Expected::Placed(id) => journal.place(id, at_ns),
            Expected::Clients => parked(reply).for_each(|id| journal.place(id, at_ns)),
            Expected::Found(id) => journal.end(id, Fate::Done(named(reply)), at_ns),
            Expected::Made(id) => {
                journal.end(id, Fate::Done((*reply != Value::Null).then_some(id)), at_ns);
            }
            Expected::Removed(id) => journal.end(id, Fate::Done(None), at_ns),
            Expected::Verdict(id) => {
                if matches!(reply, Value::Error(text) if text.starts_with("NOSESSION")) {
                    self.lose_session();
                }
                let fate = if let Value::Integer(number) = reply {
                    Fate::Number(number.unsigned_abs())
                } else {
                    Fate::Done(matches!(reply, Value::Simple(_)).then_some(id))
                };
                journal.end(id, fate, at_ns);
            }
            Expected::Value(key) => {
                self.hear(Heard::Value { key, value: named(reply), at_ns }, journal);
            }
        }
    }

    fn take_error(
        &mut self,
        expected: Expected,
        text: &str,
        now_ns: u64,
        journal: &mut Journal,
    ) -> bool {
        let code = text.split(' ').next().unwrap_or_default();
        let is_refusal = REFUSALS.contains(&code) || REFUSING.iter().any(|it| text.contains(it));
        if let Some(id) = expected.deed() {
            journal.end(id, if is_refusal { Fate::Refused } else { Fate::Unknown }, now_ns);
        } else if let (Expected::Etcd(call), true) = (expected, is_refusal) {
            journal.etcd.end(call, Value::Error(text.to_owned()), now_ns);
        }
        if !is_refusal && code != "UNKNOWN" && !text.starts_with("ERR max number of clients") {
            return self.wonder(&format!("{text:?} for {expected:?}"), journal);
        }
        journal.tally.unblocked += u64::from(code == "UNBLOCKED");
        // A connection whose wait was ended must be as good as a new one.
        self.connection.is_spoilt |= !matches!(code, "UNBLOCKED" | "UNKNOWN");
        self.connection.is_spoilt |= self.random.chance(500);
        self.connection.is_spoilt &= !(self.role == Role::Holder && journal.keeps_streams);
        !matches!(expected, Expected::Aside | Expected::Subscribed | Expected::Stream(_))
            && expected != Expected::Call(CallRequest::Hello)
    }

    /// What a push says, if it is one that confirms nothing.
    fn unasked(&self, value: &Value) -> Option<Vec<Heard>> {
        let ((Value::Push(words), _) | (Value::Array(words), Role::Subscriber)) =
            (value, self.role)
        else {
            return None;
        };
        let Some(Value::Bulk(kind)) = words.first() else { return None };
        if kind.ends_with(b"message") {
            return Some(vec![Heard::Message(named(value).unwrap_or(DeedId(usize::MAX)))]);
        }
        let number = |name: &Value| {
            (0..CACHED_KEYS).find(|key| *name == Value::Bulk(format!("k{key}").into_bytes()))
        };
        let keys = match words.get(1) {
            Some(Value::Array(keys)) => keys.iter().map(number).collect(),
            _ => vec![None],
        };
        (kind == b"invalidate").then(|| keys.into_iter().map(Heard::Invalidation).collect())
    }

    fn hear(&mut self, heard: Heard, journal: &mut Journal) {
        let Some(place) = self.connection.hearing else { return };
        journal.hearings[place].heard.push(heard);
        journal.tally.invalidations += u64::from(matches!(heard, Heard::Invalidation(_)));
        match heard {
            Heard::Message(_) => journal.tally.messages += 1,
            Heard::Value { key, .. } => self.connection.is_cached[key] = true,
            Heard::Invalidation(Some(key)) => self.connection.is_cached[key] = false,
            Heard::Invalidation(None) => self.connection.is_cached = [false; CACHED_KEYS],
        }
    }

    /// Notes what no node may say; the connection is of no use after it.
    pub(super) fn wonder(&self, what: &str, journal: &mut Journal) -> bool {
        let node = self.connection.node.unwrap_or_default();
        journal.oddities.push(format!("n{node} sends a{} {what}", self.number));
        false
    }
}

impl Connection {
    fn none() -> Self {
        Self {
            node: None,
            opened_ns: 0,
            left_ns: u64::MAX,
            parser: ReplyParser::new(ReplyLimits::DEFAULT),
            input: Vec::new(),
            output: Vec::new(),
            expected: VecDeque::new(),
            is_spoilt: false,
            wants_reason: false,
            hearing: None,
            is_cached: [false; CACHED_KEYS],
            watched: Vec::new(),
        }
    }
}

impl Expected {
    /// The deed that it ends.
    const fn deed(self) -> Option<DeedId> {
        match self {
            Self::Found(id) | Self::Made(id) | Self::Removed(id) | Self::Verdict(id) => Some(id),
            Self::Aside
            | Self::Once(_)
            | Self::Call(_)
            | Self::Holder(_)
            | Self::Stream(_)
            | Self::Shared(_)
            | Self::Etcd(_)
            | Self::Entries
            | Self::Bounds
            | Self::Subscribed
            | Self::Placed(_)
            | Self::Clients
            | Self::Value(_) => None,
        }
    }
}

/// How errors begin that say what a command has found.
const VERDICTS: [&str; 6] = [
    "BUSYGROUP",
    "FENCED",
    "NOSESSION",
    "ERR the script",
    "ERR etcdserver: requested lease not found",
    "ERR etcdserver: mvcc: required revision has been compacted",
];

/// How errors begin that say why a node has ended a wait.
const REASONS: [&str; 3] = ["UNBLOCKED the master", "UNBLOCKED the node", "UNKNOWN this node"];

/// Codes of errors after which a command has had no effect.
const REFUSALS: [&str; 5] = ["CLUSTERDOWN", "EXECABORT", "LOADING", "OOM", "UNBLOCKED"];

/// Words of other such errors.
const REFUSING: [&str; 4] =
    ["not executed", "too long: ask again", "newer feature version", "' needs feature version"];

/// The pops of those clients that are parked, by the reply to `CLIENT LIST`.
#[expect(clippy::wildcard_enum_match_arm, reason = "no other value has a text in it")]
fn parked(clients: &Value) -> impl Iterator<Item = DeedId> {
    let text = match clients {
        Value::Bulk(text) | Value::Verbatim { text, .. } => std::str::from_utf8(text).ok(),
        _ => None,
    };
    text.unwrap_or_default().lines().filter_map(|line| {
        let field = |name| line.split(' ').find_map(|field| field.strip_prefix(name));
        field("flags=").filter(|flags| flags.contains('b'))?;
        field("name=#")?.parse().ok().map(DeedId)
    })
}

/// The first deed that a word of a reply ends with.
#[expect(clippy::wildcard_enum_match_arm, reason = "no other value has a word in it")]
fn named(value: &Value) -> Option<DeedId> {
    match value {
        Value::Bulk(word) => {
            let (_, number) = std::str::from_utf8(word).ok()?.rsplit_once('#')?;
            number.parse().ok().map(DeedId)
        }
        Value::Array(values) | Value::Push(values) => values.iter().find_map(named),
        Value::Map(pairs) => pairs.iter().find_map(|(_, value)| named(value)),
        _ => None,
    }
}
