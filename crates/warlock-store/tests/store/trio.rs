//! Three replicas that apply the same entries, each on another back end and for clients of its own.

use std::collections::BTreeMap;

use warlock_resp::{Protocol, ReplyWriter, Value};
use warlock_store::access::{Act, Change, UsersChange};
use warlock_store::conformance::{Replica, with_request};
use warlock_store::entry::{Arrival, Caller, ConnectionId, Head, Kind, User};
use warlock_store::{
    Addressee, Directive, Event, Process, Serial, SessionChange, Stop, Transaction, parse_serial,
};

use crate::oracle::parsed;

/// A client: 21 is the first connection of the second node.
pub(crate) type Who = u16;

pub(crate) struct Trio {
    pub(crate) replicas: [Replica; 3],
    /// The start that each node is in.
    pub(crate) starts: [u64; 3],
    /// Nodes that give no sign of life when they are asked for one. The others do so at once.
    pub(crate) silent: Vec<u16>,
    /// The log time at which the next entry has reached its node, if that is not just now.
    arrived_us: Option<u64>,
    /// The clients that have logged in.
    users: BTreeMap<Who, User>,
}

impl Trio {
    pub(crate) fn new() -> Self {
        let replicas = std::array::from_fn(|turn| Replica::new(crate::small_on(turn)));
        Self {
            replicas,
            starts: [1; 3],
            silent: Vec::new(),
            arrived_us: None,
            users: BTreeMap::new(),
        }
    }

    /// Has a client send a command. Gives the reply, which is empty if it is parked.
    pub(crate) fn ask(&mut self, who: Who, line: &str) -> String {
        let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        self.apply(who, Kind::Command(0), &words)
    }

    /// The same for a command that has reached its node at this log time.
    pub(crate) fn ask_since(&mut self, arrived_us: u64, who: Who, line: &str) -> String {
        self.arrived_us = Some(arrived_us);
        self.replicas.iter_mut().for_each(|it| it.applier.note_waiting(Some(arrived_us), false));
        self.ask(who, line)
    }

    pub(crate) const fn now_us(&self) -> u64 {
        self.replicas[0].log_time_us
    }

    /// Lets time pass without a batch.
    pub(crate) fn hold_up(&mut self, milliseconds: u64) {
        self.replicas.iter_mut().for_each(|replica| replica.log_time_us += milliseconds * 1000);
    }

    pub(crate) fn transact(&mut self, who: Who, lines: &[&str]) -> String {
        self.transact_once(who, "", lines)
    }

    /// The same with `once`, the first three words of `SESSION.ONCE`, before its `EXEC`.
    pub(crate) fn transact_once(&mut self, who: Who, once: &str, lines: &[&str]) -> String {
        let mut transaction = Transaction::default();
        for line in lines {
            let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
            with_request(&words, |request| transaction.push(0, request));
        }
        if !once.is_empty() {
            let words: Vec<&[u8]> = once.split(' ').map(str::as_bytes).collect();
            transaction.execute_once(with_request(&words, |it| parse_serial(*it)).unwrap());
        }
        self.apply(who, Kind::Transaction, &transaction.words().collect::<Vec<_>>())
    }

    /// Makes a client send `LOCK.COMMIT`. `lock` is the name and the token.
    pub(crate) fn commit(
        &mut self,
        who: Who,
        serial: Serial,
        lock: &str,
        writes: &[&str],
    ) -> String {
        let mut transaction = Transaction::default();
        for line in writes.iter().copied().chain([&*format!("LOCK.RELEASE {lock}")]) {
            transaction.push_words(0, &Vec::from_iter(line.split(' ').map(str::as_bytes)));
        }
        transaction.push_stop(Stop::Commit(b""));
        transaction.execute_once(serial);
        self.apply(who, Kind::Transaction, &transaction.words().collect::<Vec<_>>())
    }

    pub(crate) fn direct(&mut self, who: Who, directive: Directive<'_>) -> String {
        self.apply(who, Kind::Directive, &directive.words())
    }

    /// Applies the arguments of `ACL SETUSER`.
    pub(crate) fn set_user(&mut self, line: &str) {
        let (name, rules) = line.split_once(' ').unwrap();
        let rules = rules.split(' ').map(|rule| rule.as_bytes().to_vec()).collect();
        self.change(Change::Users(UsersChange::Set { name: name.to_owned(), rules }));
    }

    /// Has the first node make an administrative change.
    pub(crate) fn change(&mut self, change: Change) {
        let reply = self.direct(10, Directive::Admin(&Act::of_node("", vec![change]).encode()));
        assert!(!reply.starts_with('-'), "{reply}");
    }

    pub(crate) fn log_in(&mut self, who: Who, name: &str) {
        let access = self.replicas[0].reader.access();
        self.users.insert(who, access.users.named(name.as_bytes()).unwrap().number());
    }

    pub(crate) fn user(&self, who: Who) -> User {
        self.users.get(&who).copied().unwrap_or(User::ANONYMOUS)
    }

    /// Applies a batch without entries, so much later.
    pub(crate) fn pass(&mut self, milliseconds: u64) {
        for replica in &mut self.replicas {
            replica.log_time_us += milliseconds * 1000;
            replica.batch(|_| ());
        }
        self.answer_questions();
    }

    /// Has the master give up a node that owes an answer.
    pub(crate) fn give_up(&mut self, node: u16) {
        self.direct(30, Directive::Overdue(&node.to_le_bytes()));
    }

    /// The sign of life that a node would give now.
    pub(crate) fn sign(&self) -> [u8; 8] {
        self.replicas[0].reader.next_slot().to_le_bytes()
    }

    fn answer_questions(&mut self) {
        let asked = self.replicas[0].applier.status().clients.presences().find(|it| {
            let Process { node, start } = it.process;
            let runs = start == self.starts[usize::from(node) - 1] && !self.silent.contains(&node);
            runs && it.asked_slot.is_some()
        });
        if let Some(presence) = asked {
            self.direct(presence.process.node * 10, Directive::Alive(&self.sign()));
        }
    }

    pub(crate) fn change_master(&mut self) {
        self.replicas.iter_mut().for_each(|replica| replica.applier.note_new_master());
        self.pass(0);
    }

    /// Has every replica go on from a snapshot.
    pub(crate) fn restore(&mut self) {
        self.replicas.iter().for_each(|replica| replica.applier.assert_counts());
        let chunks: Vec<Vec<u8>> = self.replicas[0].applier.snapshot().collect();
        self.replicas.iter_mut().for_each(|replica| replica.restore(&chunks).unwrap());
    }

    /// What clients have been told since the last call, node by node.
    pub(crate) fn told(&mut self) -> Vec<String> {
        let events = self.replicas.iter_mut().flat_map(|replica| replica.applier.take_events());
        let lines = events.flat_map(|event| match event {
            Event::Woken { connection, reply } => {
                vec![format!("{} {}", connection.0, show(&reply))]
            }
            Event::Dropped { connection, .. } => vec![format!("{} dropped", connection.0)],
            Event::Forgotten { connection, .. } => vec![format!("{} -UNBLOCKED", connection.0)],
            Event::Message { to, push } => {
                to.iter().map(|to| format!("{} {}", to.0, show(&push))).collect()
            }
            Event::Subscribed { .. }
            | Event::Glimpsed { .. }
            | Event::Read { .. }
            | Event::Logged { .. }
            | Event::Audited(..) => Vec::new(),
            Event::Changed { key, .. } => vec![format!("changed {}", key.escape_ascii())],
            Event::Denied(it) => {
                vec![format!("{} denied {} {:?}", it.addressee.connection.0, it.user, it.context)]
            }
            Event::Live(it) => vec![format!("live {} {}", it.event, it.name.escape_ascii())],
            Event::Streamed { to, change } => {
                let SessionChange { event, owner, cause, by, reason, values, .. } = *change;
                let [owner, reason] = [owner, reason].map(|it| String::from_utf8(it).unwrap());
                let mut encoded = Vec::new();
                values.write(&mut ReplyWriter::new(&mut encoded, Protocol::Resp2));
                let values = if values.0.is_empty() { String::new() } else { show(&encoded) };
                let words = [event, &owner, cause, &by, &reason, &values];
                let words = Vec::from_iter(words.into_iter().filter(|it| !it.is_empty()));
                vec![format!("{} {}", to.connection.0, words.join(" "))]
            }
            Event::PatternsUntried => vec!["patterns untried".to_owned()],
            Event::Flushed => vec!["flushed".to_owned()],
            Event::Dismissed { connection, .. } => {
                vec![format!("{} dismissed", connection.map_or(0, |it| it.0))]
            }
        });
        lines.collect()
    }

    fn apply(&mut self, who: Who, kind: Kind, words: &[&[u8]]) -> String {
        let node = who / 10;
        let origin = Process { node, start: self.starts[usize::from(node) - 1] };
        // A stream needs RESP3. Its first reply is still written in RESP2 here.
        let protocol = if words[0] == b"SESSION.WATCH" { Protocol::Resp3 } else { Protocol::Resp2 };
        let caller = Caller { connection: ConnectionId(who.into()), protocol };
        let log_time_us = self.arrived_us.take().unwrap_or(self.now_us());
        let arrival = Some(Arrival { log_time_us, is_guess: false, connection: caller.connection });
        let head = Head { kind, user: self.user(who), caller: Some(caller), arrival };
        let addressee = Addressee { worker: 0, connection: caller.connection };
        let mut shown = String::new();
        for (number, replica) in (1..).zip(&mut self.replicas) {
            let mut out = Vec::new();
            let mut reply = ReplyWriter::new(&mut out, Protocol::Resp2);
            reply.limit(if number == node { usize::MAX } else { 0 });
            replica.applier.begin_proposal(origin, number == node);
            replica.applier.begin_entry((number == node).then_some(addressee));
            replica.batch(|applier| with_request(words, |it| applier.apply(head, it, &mut reply)));
            if number == node && !out.is_empty() {
                shown = show(&out);
            }
        }
        let [first, others @ ..] = self.replicas.each_ref().map(|it| it.reader.checkpoint());
        assert_eq!(others, [first; 2], "the replicas differ");
        self.answer_questions();
        shown
    }
}

/// The first reply in these bytes.
pub(crate) fn show(bytes: &[u8]) -> String {
    fn text(value: &Value) -> String {
        match value {
            Value::Simple(text) => text.clone(),
            Value::Error(text) => format!("-{}", text.split(' ').next().unwrap()),
            Value::Integer(number) => number.to_string(),
            Value::Bulk(bytes) => bytes.escape_ascii().to_string(),
            Value::Array(all) => {
                format!("[{}]", all.iter().map(text).collect::<Vec<_>>().join(" "))
            }
            Value::Null => "nil".to_owned(),
            other => panic!("{other:?} in RESP2"),
        }
    }
    text(&parsed(bytes))
}

/// Nothing was told.
pub(crate) const NOTHING: [&str; 0] = [];
