//! The log of three nodes, which the replica of the first one applies.

use std::mem;

use warlock_resp::Protocol;
use warlock_store::access::{Act, Change, UsersChange};
use warlock_store::conformance::{Replica, with_request};
use warlock_store::entry::{self, Caller, ConnectionId, Head, Kind, User};
use warlock_store::{BatchOptions, Directive, Event, Process, Proposal, Stamp, Transaction};

pub(super) const NODES: [u16; 3] = [1, 2, 3];

/// A client of a node.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sender {
    pub(super) node: u16,
    pub(super) connection: u64,
    pub(super) user: User,
}

impl Sender {
    pub(super) const fn new(node: u16, connection: u64) -> Self {
        Self { node, connection, user: User::ANONYMOUS }
    }

    fn head(self, kind: Kind) -> Head {
        let connection = ConnectionId(self.connection);
        let caller = Some(Caller { connection, protocol: Protocol::Resp2 });
        Head { caller, user: self.user, ..Head::of(kind) }
    }
}

pub(super) struct Log {
    pub(super) replica: Replica,
    /// The replies to all entries, and to the blocked clients of the first node.
    pub(super) replies: Vec<Vec<u8>>,
    pub(super) has_new_master: bool,
    feature_version: u32,
    /// The nodes and the entries of the proposals for the next batch.
    proposals: Vec<(u16, Vec<u8>)>,
}

impl Log {
    pub(super) fn new(feature_version: u32) -> Self {
        let (replica, proposals) = (Replica::new(warlock_store::new(4)), Vec::new());
        Self { replica, replies: Vec::new(), has_new_master: false, feature_version, proposals }
    }

    /// Adds a command to the next batch. `TRACK` and `WATCH key` stand for their directives.
    pub(super) fn send(&mut self, sender: Sender, line: &str) {
        let words = words(line);
        let (kind, words) = match words[..] {
            [b"TRACK"] => (Kind::Directive, Directive::Track.words().to_vec()),
            [b"WATCH", key] => {
                let (ticket, slot) = ((ConnectionId(sender.connection), 1), self.next_slot());
                let content = Transaction::default().register(ticket, 0, [key].into_iter(), slot);
                let words = Directive::Watch(&content).words().into_iter();
                return entry::encode(
                    sender.head(Kind::Directive),
                    words,
                    self.entries(sender.node),
                );
            }
            _ => (Kind::Command(0), words),
        };
        entry::encode(sender.head(kind), words.into_iter(), self.entries(sender.node));
    }

    pub(super) fn transact(&mut self, sender: Sender, lines: &[String]) {
        let mut transaction = Transaction::default();
        for line in lines {
            with_request(&words(line), |request| transaction.push(0, request));
        }
        let head = sender.head(Kind::Transaction);
        entry::encode(head, transaction.words(), self.entries(sender.node));
    }

    pub(super) fn direct(&mut self, node: u16, directive: Directive<'_>) {
        directive.encode(self.entries(node));
    }

    /// Adds what a node owes to the next batch. Returns whether it owes anything.
    pub(super) fn answer(&mut self, node: u16) -> bool {
        let clients = self.replica.applier.status().clients;
        let presence = clients.presences().find(|it| it.process.node == node);
        let holds = clients.postponed.holds().filter(|(client, _)| client.node == node);
        let paused = holds.filter(|(_, hold)| hold.cause.end_us().is_none());
        let resumed = Vec::from_iter(paused.flat_map(|(it, _)| it.connection.0.to_le_bytes()));
        let slot = self.next_slot().to_le_bytes();
        let owed = [
            presence.is_some_and(|it| it.is_in_doubt).then_some(Directive::Present),
            presence.and_then(|it| it.asked_slot).map(|_| Directive::Alive(&slot)),
            (!resumed.is_empty()).then_some(Directive::Resume(&resumed)),
        ];
        owed.into_iter().flatten().for_each(|directive| self.direct(node, directive));
        owed.iter().any(Option::is_some)
    }

    /// Makes the nodes answer in turn, each in a batch of its own, until they owe nothing.
    pub(super) fn settle(&mut self) {
        for _ in 0..10_000 {
            let mut has_answered = false;
            for node in NODES {
                has_answered |= self.answer_now(node);
            }
            if !has_answered {
                return;
            }
        }
        panic!("the nodes never settle");
    }

    pub(super) fn answer_now(&mut self, node: u16) -> bool {
        let owes = self.answer(node);
        if owes {
            self.commit();
        }
        owes
    }

    /// Creates users who may do everything.
    pub(super) fn add_users(&mut self, names: &[String]) -> Vec<User> {
        let rules = ["on", "nopass", "+@all", "~*", "&*"].map(Vec::from).to_vec();
        let set = |name: &String| UsersChange::Set { name: name.clone(), rules: rules.clone() };
        let act = Act::of_node("", names.iter().map(set).map(Change::Users).collect());
        self.direct(1, Directive::Admin(&act.encode()));
        self.commit();
        let users = &self.replica.applier.access().users;
        names.iter().map(|it| users.named(it.as_bytes()).expect("it is set").number()).collect()
    }

    pub(super) const fn pass(&mut self, milliseconds: u64) {
        self.replica.log_time_us += milliseconds * 1000;
    }

    /// Applies the next batch.
    pub(super) fn commit(&mut self) {
        let stamp = Stamp {
            slot: self.next_slot(),
            log_time_us: self.replica.log_time_us,
            seed: self.next_slot(),
            feature_version: self.feature_version,
            master: 1,
            has_new_master: mem::take(&mut self.has_new_master),
            ..Stamp::default()
        };
        let proposals = mem::take(&mut self.proposals);
        let proposals = proposals.iter().map(|(node, entries)| Proposal {
            entries,
            origin: Process { node: *node, start: 1 },
            is_own: *node == 1,
            ..Proposal::default()
        });
        let applier = &mut self.replica.applier;
        let outcome =
            applier.apply_batch(stamp, proposals, BatchOptions::default(), &mut self.replies);
        assert!(outcome.is_some(), "fuel is unlimited");
        for event in applier.take_events() {
            if let Event::Woken { reply, .. } = event {
                self.replies.push(reply);
            }
        }
    }

    pub(super) fn blocked(&self) -> u64 {
        self.replica.applier.status().clients.blocked.len()
    }

    fn next_slot(&self) -> u64 {
        self.replica.reader.next_slot()
    }

    fn entries(&mut self, node: u16) -> &mut Vec<u8> {
        if self.proposals.last().is_none_or(|(last, _)| *last != node) {
            self.proposals.push((node, Vec::new()));
        }
        &mut self.proposals.last_mut().expect("just added").1
    }
}

fn words(line: &str) -> Vec<&[u8]> {
    line.split(' ').map(str::as_bytes).collect()
}
