//! Sends long commands to the log in parts.
//!
//! The parts are interleaved with other commands, and a [`LogWindow`] limits how many are in
//! flight. Once all parts are in the log, the command follows as an entry that names them. Until
//! then it has certainly not been executed, so one that would take too long is refused as soon as
//! that is clear. The slowest link sets the pace, because the clients behind it wait for the whole
//! log.
//!
//! A connection may have several commands here. They are executed, or refused, in their order.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use warlock_paxos::{Instant, NodeId, Origin, Slot, Span};
use warlock_store::{Directive, NAME_LENGTH};

use crate::api::worker::{Chunk, ConnectionId};
use crate::limits::{
    BEHIND_PATIENCE, BEHIND_SLOTS_MAX, FAR_PARTS_IN_FLIGHT_MAX, PART_BYTES_MAX, PARTS_BEHIND_MAX,
    PARTS_IN_FLIGHT_MAX, RATE_KNOWN_AFTER,
};
use crate::util::log_window::{LogWindow, rate};

/// The long commands of this node's clients, in the order in which they came.
#[derive(Debug)]
pub(crate) struct Uploads {
    room: LogWindow,
    waiting: VecDeque<Upload>,
    /// Parts that the log has not taken yet, in their order.
    in_flight: VecDeque<Part>,
    /// Slots with parts or long commands that a voter may lack, and their bytes.
    trail: VecDeque<(Slot, usize)>,
    /// How far each voter's log is, and since when.
    voters: BTreeMap<NodeId, (Slot, Instant)>,
    /// Names of parts that nobody will ask for.
    orphans: Vec<u8>,
    /// The tickets and senders of the commands that the log has whole, and has not answered.
    running: VecDeque<(u64, Sender)>,
    /// From so many bytes on a command comes in parts.
    long_command: usize,
    next: u64,
    /// Since when there has always been something to do, and how much of it was done.
    busy: Option<(Instant, usize)>,
}

/// One command.
#[derive(Debug)]
struct Upload {
    number: u64,
    /// Who waits, and the entry.
    chunk: Chunk,
    /// When it came, or the connection's previous command left.
    began: Instant,
    /// It will not be executed, and waits only for its turn to be refused.
    is_lost: bool,
    /// Its error reply, if it was lost from the start.
    refusal: Option<String>,
    /// How much of the entry was given to the log.
    sent: usize,
    /// How much of it the log has.
    kept: usize,
    /// Names of the parts that the log has.
    names: Vec<u8>,
}

/// A command that would take too long.
#[derive(Debug)]
pub(crate) struct Hopeless {
    /// Who waits, and the entry.
    pub(crate) chunk: Chunk,
    /// How long it would take from its beginning to its end.
    takes: Span,
    /// How long if it were the only one.
    alone: Span,
}

impl Hopeless {
    /// The error for the client, who was prepared to wait for `patience`.
    pub(crate) fn reply(&self, patience: Span) -> String {
        let (length, seconds) = (self.chunk.entries.len(), self.takes.millis().div_ceil(1000));
        // The rate is an estimate, so a retry is advised only if the command fits with a margin.
        let why = match self.alone > patience.per_mille(750) {
            true => "the links between the nodes are too slow for this command",
            false => "too much is to be done before this command",
        };
        format!(
            "ERR {why}: its {length} bytes would take {seconds} s; it was not executed \
             (client.request_timeout_ms)"
        )
    }
}

/// The worker and the connection of a command.
type Sender = (usize, Option<ConnectionId>);

#[derive(Debug)]
struct Part {
    ticket: u64,
    upload: u64,
    length: usize,
    /// The bytes of this part and of those that were in flight before it.
    in_flight: usize,
    sent: Instant,
}

impl Uploads {
    /// Commands of `long_command` bytes come in parts, the first ones of half as much.
    pub(crate) fn new(long_command: usize) -> Self {
        let part_bytes = long_command / 2;
        Self {
            running: VecDeque::new(),
            long_command,
            room: LogWindow::new(part_bytes, part_bytes, part_bytes.max(PARTS_IN_FLIGHT_MAX)),
            waiting: VecDeque::new(),
            in_flight: VecDeque::new(),
            trail: VecDeque::new(),
            voters: BTreeMap::new(),
            orphans: Vec::new(),
            next: 1,
            busy: None,
        }
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.waiting.is_empty() && self.in_flight.is_empty() && self.running.is_empty()
    }

    /// Takes a chunk of one command. With a `refusal`, no part of it is sent.
    pub(crate) fn begin(&mut self, now: Instant, chunk: Chunk, refusal: Option<String>) {
        self.busy.get_or_insert((now, 0));
        let (number, names) = (self.next, Vec::new());
        self.next += 1;
        let length = chunk.entries.len();
        let kept = if length < self.long_command { length } else { 0 };
        let (began, is_lost) = (now, refusal.is_some());
        let upload = Upload { number, chunk, began, is_lost, refusal, sent: kept, kept, names };
        self.waiting.push_back(upload);
    }

    /// Sets the round trips that a write of this node needs.
    pub(crate) fn set_distance(&mut self, now: Instant, distance: Span) {
        self.room.set_distance(distance);
        let first = self.long_command / 2;
        let most = if self.room.is_far() { FAR_PARTS_IN_FLIGHT_MAX } else { PARTS_IN_FLIGHT_MAX };
        self.room.set_limits(first, most.max(first));
        self.room.expire(now);
    }

    /// The bytes of commands that keep the links busy while earlier ones need their two rounds.
    pub(crate) fn bytes_ahead(&self) -> usize {
        if self.room.is_far() { 3 * self.room.bytes() } else { 0 }
    }

    /// The commands that wait behind no other of their connection, and their places.
    fn firsts(&self) -> impl Iterator<Item = (usize, &Upload)> {
        let mut seen = BTreeSet::new();
        self.waiting.iter().enumerate().filter(move |(_, upload)| seen.insert(upload.sender()))
    }

    /// The commands whose refusal would overtake no reply, and their places.
    fn refusable(&self) -> impl Iterator<Item = (usize, &Upload)> {
        let running: BTreeSet<Sender> = self.running.iter().map(|(_, sender)| *sender).collect();
        self.firsts().filter(move |(_, upload)| !running.contains(&upload.sender()))
    }

    fn next_to_run(&self) -> Option<usize> {
        self.firsts().find(|(_, upload)| upload.is_kept()).map(|(index, _)| index)
    }

    /// Removes a command. The time of its connection's next one begins now.
    fn take(&mut self, now: Instant, index: usize) -> Option<Upload> {
        let upload = self.waiting.remove(index)?;
        let mut later = self.waiting.range_mut(index..);
        if let Some(next) = later.find(|it| it.sender() == upload.sender()) {
            next.began = now;
        }
        Some(upload)
    }

    /// Gives the log what there is room for, by way of `submit`, which returns the ticket.
    pub(crate) fn go_on(&mut self, now: Instant, mut submit: impl FnMut(Chunk) -> u64) {
        while let Some(upload) = self.next_to_run().and_then(|index| self.take(now, index)) {
            let sender = upload.sender();
            let Upload { mut chunk, names, .. } = upload;
            if !names.is_empty() {
                chunk.entries = Chunk::of(Directive::Run(&names)).entries;
            }
            self.running.push_back((submit(chunk), sender));
        }
        if !self.orphans.is_empty() {
            submit(Chunk::of(Directive::Drop(&std::mem::take(&mut self.orphans))));
        }
        if self.waiting.is_empty() {
            self.busy = None;
            return;
        }
        if self.has_lagging_voter(now) {
            return;
        }
        let mut on_the_way: usize = self.in_flight.iter().map(|part| part.length).sum();
        let piece = self.room.piece(PART_BYTES_MAX);
        for upload in self.waiting.iter_mut().filter(|upload| !upload.is_lost) {
            while upload.sent < upload.chunk.entries.len() {
                if on_the_way >= self.room.bytes() {
                    self.room.note_full();
                    return;
                }
                let rest = &upload.chunk.entries[upload.sent..];
                // Remainders of the window would split parts further in each round.
                let room = if self.room.is_far() { piece } else { self.room.bytes() - on_the_way };
                let length = rest.len().min(piece).min(room);
                let ticket = submit(Chunk::of(Directive::Keep(&rest[..length])));
                upload.sent += length;
                on_the_way += length;
                let (upload, in_flight) = (upload.number, on_the_way);
                self.in_flight.push_back(Part { ticket, upload, length, in_flight, sent: now });
            }
        }
    }

    /// Takes note of how far the logs are of the voters that answer.
    pub(crate) fn note_held(&mut self, now: Instant, held: impl Iterator<Item = (NodeId, Slot)>) {
        let before = std::mem::take(&mut self.voters);
        let since = |node, slot| before.get(&node).filter(|(known, _)| *known == slot);
        self.voters = held
            .map(|(node, slot)| (node, (slot, since(node, slot).map_or(now, |(_, since)| *since))))
            .collect();
    }

    /// Records long commands that enter the log without parts, in `slot` or soon after it.
    pub(crate) fn note_whole(&mut self, slot: Slot, length: usize) {
        self.trail.push_back((slot, length));
    }

    /// Whether a voter may lack some of the long commands.
    pub(crate) fn has_trail(&self) -> bool {
        !self.trail.is_empty()
    }

    /// Whether further long commands have to wait for a voter.
    pub(crate) fn has_lagging_voter(&mut self, now: Instant) -> bool {
        self.bytes_behind(now) > PARTS_BEHIND_MAX + self.bytes_ahead()
    }

    /// What the slowest voter lacks of the parts, of those that keep up.
    fn bytes_behind(&mut self, now: Instant) -> usize {
        let Some((first, _)) = self.trail.front().copied() else { return 0 };
        let keeps_up = |(slot, since): &(Slot, Instant)| {
            let is_near = slot.position() + BEHIND_SLOTS_MAX >= first.position();
            is_near && now.since(*since) < BEHIND_PATIENCE
        };
        let lowest = self.voters.values().filter(|it| keeps_up(it)).map(|(slot, _)| *slot).min();
        while self.trail.pop_front_if(|(slot, _)| lowest.is_none_or(|it| *slot < it)).is_some() {}
        self.trail.iter().map(|(_, length)| length).sum()
    }

    /// Records that the submission with this ticket was applied in `slot`. Tickets come in order.
    pub(crate) fn applied(&mut self, now: Instant, slot: Slot, ticket: u64, origin: Origin) {
        self.running.pop_front_if(|(first, _)| *first == ticket);
        let Some(part) = self.in_flight.pop_front_if(|part| part.ticket == ticket) else { return };
        self.room.note_answer(now, part.sent, part.in_flight);
        self.trail.push_back((slot, part.length));
        if let Some((_, done)) = &mut self.busy {
            *done += part.length;
        }
        let mut names = &mut self.orphans;
        if let Some(upload) = self.waiting.iter_mut().find(|upload| upload.number == part.upload) {
            upload.kept += part.length;
            names = &mut upload.names;
        }
        names.extend_from_slice(&name_of(origin));
    }

    /// Discounts the time `since` a long batch stopped the log, which says nothing about the links.
    pub(crate) fn note_standstill(&mut self, now: Instant, since: Instant) {
        let later = |at: Instant| at.after(now.since(at.max(since)));
        self.in_flight.iter_mut().for_each(|part| part.sent = later(part.sent));
        if let Some((since, _)) = &mut self.busy {
            *since = later(*since);
        }
    }

    /// Records that this process has not run for so long. No command has waited meanwhile.
    pub(crate) fn note_pause(&mut self, now: Instant, pause: Span) {
        self.note_standstill(now, now.before(pause));
        self.waiting.iter_mut().for_each(|it| it.began = it.began.after(pause).min(now));
    }

    /// Records that this ticket's submission failed. The command that it was part of is lost.
    pub(crate) fn failed(&mut self, ticket: u64) {
        self.running.retain(|(running, _)| *running != ticket);
        if let Some(part) = self.in_flight.pop_front_if(|part| part.ticket == ticket) {
            self.lose(|upload| upload.number == part.upload);
        }
    }

    /// Nobody waits for the commands of this connection any more. They are lost.
    pub(crate) fn forget(&mut self, worker: usize, connection: ConnectionId) {
        self.lose(|upload| upload.sender() == (worker, Some(connection)));
    }

    fn lose(&mut self, is_meant: impl Fn(&Upload) -> bool) {
        self.waiting.iter_mut().for_each(|upload| upload.is_lost |= is_meant(upload));
    }

    /// Gives a lost command back, once its turn has come, with its own refusal if it has one.
    pub(crate) fn next_lost(&mut self, now: Instant) -> Option<(Chunk, Option<String>)> {
        self.give_up(now, |upload| upload.is_lost).map(|upload| (upload.chunk, upload.refusal))
    }

    /// Gives a command back that will not be in the log within `patience`, as far as can be seen.
    pub(crate) fn hopeless(&mut self, now: Instant, patience: Span) -> Option<Hopeless> {
        let (since, done) = self.busy?;
        let span = now.since(since);
        // Far from the other nodes, windows need many rounds to grow, and the average is too low.
        if span < RATE_KNOWN_AFTER.plus(self.room.distance().per_mille(10_000)) || done == 0 {
            return None;
        }
        let latest = if self.room.is_far() { self.room.rate() } else { 0 };
        let rate = rate(done, span).max(latest).max(1);
        let time_of = |bytes: usize| Span::from_millis(bytes as u64 * 1000 / rate);
        let refusable: BTreeSet<usize> = self.refusable().map(|(index, _)| index).collect();
        let mut ahead = 0;
        let (number, takes) = self.waiting.iter().enumerate().find_map(|(index, upload)| {
            ahead += upload.chunk.entries.len() - upload.kept;
            let takes = now.since(upload.began).plus(time_of(ahead));
            (takes > patience && refusable.contains(&index)).then_some((upload.number, takes))
        })?;
        let chunk = self.give_up(now, |upload| upload.number == number)?.chunk;
        let alone = time_of(chunk.entries.len());
        Some(Hopeless { chunk, takes, alone })
    }

    fn give_up(&mut self, now: Instant, is_meant: impl Fn(&Upload) -> bool) -> Option<Upload> {
        let (index, _) = self.refusable().find(|(_, upload)| is_meant(upload))?;
        let upload = self.take(now, index)?;
        self.orphans.extend_from_slice(&upload.names);
        Some(upload)
    }
}

impl Upload {
    fn is_kept(&self) -> bool {
        self.kept == self.chunk.entries.len() && !self.is_lost
    }

    fn sender(&self) -> Sender {
        (self.chunk.worker, self.chunk.calls.first().map(|call| call.connection))
    }
}

/// The name of the part that came with a proposal: no two have the same origin.
pub(crate) fn name_of(origin: Origin) -> [u8; NAME_LENGTH] {
    let mut name = [0; NAME_LENGTH];
    name[..2].copy_from_slice(&origin.node.number().to_le_bytes());
    name[2..18].copy_from_slice(&origin.incarnation.bits().to_le_bytes());
    name[18..].copy_from_slice(&origin.sequence.to_le_bytes());
    name
}

#[cfg(test)]
mod tests {
    use warlock_paxos::{Incarnation, NodeId};
    use warlock_resp::Protocol;

    use super::*;
    use crate::api::worker::Caller;

    const LENGTH: usize = 1000;

    fn at(milliseconds: u64) -> Instant {
        Instant::from_nanos(0).after(Span::from_millis(milliseconds))
    }

    fn chunk(connection: u64, length: usize) -> Chunk {
        let call = Caller { connection: ConnectionId(connection), protocol: Protocol::Resp2 };
        Chunk { entries: vec![7; length], calls: vec![call], has_parts: true, ..Chunk::default() }
    }

    fn origin(sequence: u64) -> Origin {
        Origin { node: NodeId::new(1), incarnation: Incarnation::new(1), sequence }
    }

    /// Uploads, and what was submitted: the ticket is the place in the list.
    struct Log(Uploads, Vec<Chunk>);

    impl Log {
        fn new() -> Self {
            Self(Uploads::new(2 * LENGTH), Vec::new())
        }

        fn go_on(&mut self, milliseconds: u64) -> usize {
            let before = self.1.len();
            let Self(uploads, log) = self;
            uploads.go_on(at(milliseconds), |chunk| {
                log.push(chunk);
                log.len() as u64
            });
            self.1.len() - before
        }
    }

    #[test]
    fn a_command_is_named_when_all_its_parts_are_there() {
        let mut log = Log::new();
        log.0.begin(at(0), chunk(5, 2 * LENGTH), None);
        assert_eq!(log.go_on(0), 1, "one part, as nothing is known of the way");
        log.0.applied(at(1), Slot::FIRST, 1, origin(41));
        assert_eq!(log.go_on(1), 1);
        assert!(log.1.iter().all(|chunk| chunk.calls.is_empty()), "nobody waits for a part");
        log.0.applied(at(2), Slot::FIRST, 2, origin(43));
        assert_eq!(log.go_on(2), 1);
        let run = log.1.pop().expect("three were submitted");
        assert_eq!(run.calls.len(), 1);
        assert!(run.entries.ends_with(&name_of(origin(43))));
        log.0.applied(at(3), Slot::FIRST, 3, origin(44));
        assert!(log.0.is_idle());
    }

    #[test]
    fn the_slowest_voter_that_keeps_up_sets_the_pace() {
        let (mut log, voters) = (Log::new(), [NodeId::new(2), NodeId::new(3)]);
        log.0.begin(at(0), chunk(5, 2 * PARTS_BEHIND_MAX), None);
        let held = |slots: [u64; 2]| voters.into_iter().zip(slots.map(Slot::new));
        let mut time = 0;
        let mut slot = 100;
        log.0.note_held(at(0), held([100, 100]));
        while log.go_on(time) > 0 {
            time += 1;
            slot += 1;
            let parts: Vec<u64> = log.0.in_flight.iter().map(|part| part.ticket).collect();
            for ticket in parts {
                log.0.applied(at(time), Slot::new(slot), ticket, origin(ticket));
            }
            log.0.note_held(at(time), held([slot + 1, 101]));
        }
        assert!(!log.0.is_idle(), "n3 lacks too much");
        let later = time + BEHIND_PATIENCE.millis();
        assert!(log.go_on(later) > 0, "n3 gets no further, and is not waited for");
    }

    #[test]
    fn of_what_fails_nothing_is_kept() {
        let mut log = Log::new();
        log.0.begin(at(0), chunk(5, 3 * LENGTH), None);
        log.go_on(0);
        log.0.applied(at(1), Slot::FIRST, 1, origin(41));
        log.go_on(1);
        log.0.failed(9);
        assert!(log.0.next_lost(at(1)).is_none(), "somebody else's ticket");
        log.0.failed(2);
        assert_eq!(log.0.next_lost(at(1)).expect("a part of it").0.calls.len(), 1);
        while log.0.in_flight.pop_front().is_some() {}
        assert_eq!(log.go_on(2), 1, "the first part is to be dropped");
        assert!(log.0.is_idle());
    }

    #[test]
    fn what_nobody_waits_for_is_forgotten() {
        let mut log = Log::new();
        log.0.begin(at(0), chunk(5, 3 * LENGTH), None);
        log.go_on(0);
        log.0.forget(0, ConnectionId(6));
        assert!(log.0.next_lost(at(0)).is_none());
        log.0.forget(0, ConnectionId(5));
        assert!(log.0.next_lost(at(0)).is_some());
        assert_eq!(log.go_on(1), 0);
        log.0.applied(at(2), Slot::FIRST, 1, origin(41));
        assert_eq!(log.go_on(2), 1, "what was on its way is to be dropped");
    }

    #[test]
    fn no_part_of_a_refused_command_is_sent() {
        let mut log = Log::new();
        log.0.begin(at(0), chunk(5, 3 * LENGTH), Some("OOM".into()));
        assert_eq!(log.go_on(0), 0);
        assert_eq!(log.0.next_lost(at(0)).unwrap().1.as_deref(), Some("OOM"));
        assert!(log.0.is_idle());
    }

    #[test]
    fn commands_of_one_connection_overlap_and_end_in_their_order() {
        let mut log = Log::new();
        log.0.set_distance(at(0), Span::from_millis(80));
        // The last one needs no parts, and could run at once.
        for length in [2 * LENGTH, 3 * LENGTH, 30] {
            log.0.begin(at(0), chunk(5, length), None);
        }
        assert_eq!(log.go_on(0), 2, "a part of each long one");
        log.0.applied(at(80), Slot::FIRST, 1, origin(41));
        log.0.failed(2);
        assert!(log.0.next_lost(at(80)).is_none(), "the first has not run");
        assert_eq!(log.go_on(80), 1);
        assert!(log.1[2].entries.ends_with(&name_of(origin(41))));
        assert!(log.0.next_lost(at(80)).is_none(), "the first has no reply");
        log.0.applied(at(160), Slot::FIRST, 3, origin(43));
        assert_eq!(log.go_on(160), 0, "the second has no reply");
        assert_eq!(log.0.next_lost(at(160)).unwrap().0.entries.len(), 3 * LENGTH);
        assert_eq!(log.go_on(160), 1);
        assert_eq!(log.1[3].entries, [7; 30]);
    }

    #[test]
    fn what_would_take_too_long_is_refused_early() {
        let (mut log, patience) = (Log::new(), Span::from_millis(5_000));
        log.0.begin(at(0), chunk(5, 3 * LENGTH), None);
        log.0.begin(at(0), chunk(6, 90 * LENGTH), None);
        log.0.begin(at(0), chunk(7, 3 * LENGTH), None);
        let mut sequence = 0;
        let mut refused = Vec::new();
        for time in (0..2000).step_by(500) {
            log.go_on(time);
            let parts: Vec<u64> = log.0.in_flight.iter().map(|part| part.ticket).collect();
            for ticket in parts {
                sequence += 1;
                log.0.applied(at(time + 500), Slot::FIRST, ticket, origin(sequence));
            }
            while let Some(it) = log.0.hopeless(at(time + 500), patience) {
                assert!(it.takes > patience && it.alone > patience);
                refused.push((time + 500, it.chunk.calls[0].connection.0));
            }
        }
        assert_eq!(refused, [(1000, 6)]);
    }

    #[test]
    fn a_refusal_blames_other_commands_only_if_a_retry_would_fit() {
        // The links carry one part a second, and a batch of others stops the log at first.
        let refusal = |parts: usize, standstill: u64| {
            let (mut log, patience) = (Log::new(), Span::from_millis(9_000));
            log.0.begin(at(0), chunk(5, parts * LENGTH), None);
            log.go_on(0);
            let now = at(standstill + 1000);
            log.0.note_standstill(at(standstill), at(0));
            log.0.applied(now, Slot::FIRST, 1, origin(41));
            log.0.hopeless(now, patience).expect("it takes over 9 s").reply(patience)
        };
        assert!(refusal(9, 5).starts_with("ERR the links between the nodes are too slow"));
        assert!(refusal(4, 6000).starts_with("ERR too much is to be done before"));
    }

    #[test]
    fn commands_are_taken_ahead_only_far_from_the_other_nodes() {
        let mut uploads = Uploads::new(2 * LENGTH);
        uploads.set_distance(at(0), Span::from_millis(1));
        assert_eq!(uploads.bytes_ahead(), 0);
        uploads.set_distance(at(0), Span::from_millis(80));
        assert!(uploads.bytes_ahead() >= 2 * uploads.room.bytes(), "a command needs two rounds");
    }

    #[test]
    fn a_long_batch_of_others_says_nothing_of_the_links() {
        let (mut log, patience) = (Log::new(), Span::from_millis(5_000));
        log.0.begin(at(0), chunk(5, 90 * LENGTH), None);
        log.go_on(0);
        log.0.note_standstill(at(3000), at(10));
        log.0.applied(at(3000), Slot::FIRST, 1, origin(41));
        assert!(log.0.hopeless(at(3000), patience).is_none(), "nothing is known after 10 ms");
        assert_eq!(log.0.room.bytes(), 2 * LENGTH, "the way took 10 ms");
    }
}
