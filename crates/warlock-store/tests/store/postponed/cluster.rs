//! Three replicas that apply batches of many entries, and postpone them as nodes do.

use std::collections::BTreeMap;

use warlock_resp::{Protocol, ReplyWriter, RequestSpans};
use warlock_store::conformance::{Replica, with_request};
use warlock_store::entry::{self, Arrival, Caller, ConnectionId, Entries, Head, Kind};
use warlock_store::{Applied, Applier, Directive, Event, Process, Reader, Transaction};

use crate::trio::{Who, show};

/// The node of a proposal, and its entries.
type Proposal = (u16, Vec<u8>);

pub(super) struct Cluster {
    pub(super) replicas: [Replica; 3],
    /// Nodes that neither answer offers nor resume their connections.
    pub(super) silent: Vec<u16>,
    replies: BTreeMap<Who, Vec<String>>,
}

impl Cluster {
    pub(super) fn new() -> Self {
        Self::of(crate::small_on)
    }

    pub(super) fn of(store: impl Fn(usize) -> (Applier, Reader)) -> Self {
        let replicas = std::array::from_fn(|turn| Replica::new(store(turn)));
        Self { replicas, silent: Vec::new(), replies: BTreeMap::new() }
    }

    /// Applies one batch. A line with several commands, between `; `, is a transaction. In a word,
    /// `_` stands for a space.
    pub(super) fn send(&mut self, lines: &[(Who, impl AsRef<str>)]) {
        let mut proposals: Vec<Proposal> = Vec::new();
        for (who, line) in lines {
            if proposals.last().is_none_or(|(node, _)| *node != who / 10) {
                proposals.push((who / 10, Vec::new()));
            }
            let out = &mut proposals.last_mut().unwrap().1;
            encode(*who, line.as_ref(), self.replicas[0].log_time_us, out);
        }
        self.apply(&proposals);
    }

    pub(super) fn direct(&mut self, node: u16, directive: Directive<'_>) {
        let mut entry = Vec::new();
        directive.encode(&mut entry);
        self.apply(&[(node, entry)]);
    }

    pub(super) fn set_budget(&mut self, bytes: usize) {
        self.direct(1, Directive::Configure(format!("batch-budget\n{bytes}\n").as_bytes()));
    }

    pub(super) fn pass(&mut self, milliseconds: u64) {
        self.replicas.iter_mut().for_each(|it| it.log_time_us += milliseconds * 1000);
        self.apply(&[]);
    }

    /// Applies a batch with what the nodes owe. Returns whether they owed anything.
    pub(super) fn answer(&mut self) -> bool {
        let mut proposals = Vec::new();
        for (node, Replica { applier, reader, .. }) in (1..).zip(&self.replicas) {
            let mut entries = Vec::new();
            let own = applier.status().clients.presences().find(|it| it.process.node == node);
            if own.is_some_and(|it| it.is_in_doubt) {
                Directive::Present.encode(&mut entries);
            }
            if own.is_some_and(|it| it.asked_slot.is_some()) {
                Directive::Alive(&reader.next_slot().to_le_bytes()).encode(&mut entries);
            }
            for (id, _) in
                applier.status().clients.own_postponed().filter(|(_, is_paused)| *is_paused)
            {
                Directive::Resume(&id.0.to_le_bytes()).encode(&mut entries);
            }
            if !entries.is_empty() && !self.silent.contains(&node) {
                proposals.push((node, entries));
            }
        }
        self.apply(&proposals);
        !proposals.is_empty()
    }

    /// Lets the nodes answer until they owe nothing. Returns how many batches that takes.
    pub(super) fn settle(&mut self) -> usize {
        (0..1000).find(|_| !self.answer()).unwrap()
    }

    /// Has one replica go on from a snapshot of the first.
    pub(super) fn restore(&mut self, index: usize) {
        let chunks: Vec<Vec<u8>> = self.replicas[0].applier.snapshot().collect();
        self.replicas[index].restore(&chunks).unwrap();
    }

    /// The replies that a client has got since the last call.
    pub(super) fn replies(&mut self, who: Who) -> Vec<String> {
        self.replies.remove(&who).unwrap_or_default()
    }

    fn apply(&mut self, proposals: &[Proposal]) {
        for (own, replica) in (1..).zip(&mut self.replicas) {
            // Each node tries scripts with other fuel. A backing Redis cannot undo a trial.
            let fuel = [None, Some(0), Some(3000)][usize::from(own) - 1];
            let fuel = fuel.filter(|_| !replica.reader.backend().is_remote());
            let mut node = Node { own, fuel, replies: &mut self.replies };
            replica.batch(|applier| node.apply(applier, proposals));
        }
        let [first, others @ ..] = self.replicas.each_ref().map(|it| it.reader.checkpoint());
        assert_eq!(others, [first; 2], "the replicas differ");
    }
}

struct Node<'a> {
    own: u16,
    fuel: Option<u64>,
    replies: &'a mut BTreeMap<Who, Vec<String>>,
}

impl Node<'_> {
    fn apply(&mut self, applier: &mut Applier, proposals: &[Proposal]) {
        let (mut spans, own) = (RequestSpans::default(), self.own);
        self.take_events(applier);
        for (index, (node, bytes)) in proposals.iter().enumerate() {
            applier.begin_proposal(Process { node: *node, start: 1 }, *node == own);
            let mut entries = Entries::new(bytes);
            while !entries.is_empty() {
                if applier.may_send_ahead() {
                    let later = proposals[index + 1..].iter();
                    let later = later.map(|(node, bytes)| (Entries::new(bytes), *node == own));
                    applier.send_ahead([(entries.clone(), *node == own)].into_iter().chain(later));
                }
                let (head, request) = entries.next(&mut spans).unwrap().unwrap();
                let mut fuel = self.fuel;
                while self.run(head, |reply| {
                    applier.apply_or_postpone(head, &request, reply, fuel.as_mut())
                }) == Applied::OutOfFuel
                {
                    fuel = None;
                }
                self.take_events(applier);
            }
        }
        applier.find_due();
        while let Some(due) = applier.next_due() {
            let (head, _) = due.decode(&mut spans);
            _ = self.run(head, |reply| applier.resume(due, reply));
            self.take_events(applier);
        }
    }

    fn run(&mut self, head: Head, step: impl FnOnce(&mut ReplyWriter<'_>) -> Applied) -> Applied {
        let own = head.caller.map(|it| it.connection).filter(|it| it.0 / 10 == u64::from(self.own));
        let mut out = Vec::new();
        let mut reply = ReplyWriter::new(&mut out, Protocol::Resp2);
        reply.limit(if own.is_some() { usize::MAX } else { 0 });
        let applied = step(&mut reply);
        if let Some(connection) = own.filter(|_| !out.is_empty()) {
            self.tell(connection, show(&out));
        }
        applied
    }

    fn take_events(&mut self, applier: &mut Applier) {
        for event in applier.take_events() {
            match event {
                Event::Woken { connection, reply } => self.tell(connection, show(&reply)),
                Event::Dropped { connection, .. } => self.tell(connection, "dropped".to_owned()),
                _ => {}
            }
        }
    }

    fn tell(&mut self, connection: ConnectionId, reply: String) {
        self.replies.entry(connection.0.try_into().unwrap()).or_default().push(reply);
    }
}

fn encode(who: Who, line: &str, log_time_us: u64, out: &mut Vec<u8>) {
    let connection = ConnectionId(who.into());
    let caller = Some(Caller { connection, protocol: Protocol::Resp2 });
    let arrival = Some(Arrival { log_time_us, is_guess: false, connection });
    let head = Head { caller, arrival, ..Head::command(0) };
    let mut transaction = Transaction::default();
    for command in line.split("; ") {
        let words = Vec::from_iter(command.split(' ').map(|word| word.replace('_', " ")));
        let words = Vec::from_iter(words.iter().map(String::as_bytes));
        if command == line {
            return entry::encode(head, words.into_iter(), out);
        }
        with_request(&words, |request| transaction.push(0, request));
    }
    entry::encode(Head { kind: Kind::Transaction, ..head }, transaction.words(), out);
}
