//! Detects cloned and rolled-back data directories (P7).
//!
//! A virtual machine can be rolled back, and a disk can be copied. The cluster still recognizes
//! such a directory, but it has forgotten promises or makes them twice. So each boot draws a random
//! number, the directory keeps the list of its boots, and every node remembers the newest boot that
//! it has met of each member. A later boot has that number in its list; a copy does not.
//!
//! The owner of a [`StartRegister`] consults it in every handshake, persists its notes before
//! calling [`StartRegister::recorded`], and gives the roles only the messages that it
//! [takes](StartRegister::takes).

use std::collections::{BTreeMap, BTreeSet};

use warlock_paxos::{
    Ballot, Boot, BootReport, Boots, Durable, Horizon, Instant, LogTime, Membership, Message, Met,
    MetMember, NodeId, Span, mutant,
};
use warlock_wal::{Notes, PeerBoots};

use crate::cluster::clock_note::ClockNote;
use crate::cluster::rejection::{Rejection, StartRejection};

/// How long a peer's report of a second copy is valid. Each connection attempt renews it.
const WORD_COUNTS: Span = Span::from_millis(3000);

/// How often the known boots are sent again: twice before a boot counts without confirmation.
const TELL_AGAIN: Span = Span::from_millis(200);

/// The same while all members agree and nothing is written, so that an idle cluster stays idle.
const TELL_AT_REST: Span = Span::from_millis(2000);

/// How often the members' durable watermarks are persisted while they grow.
const WRITE_AGAIN: Span = Span::from_millis(2000);

/// The boots of all members, as far as this node knows them.
#[derive(Debug)]
pub struct StartRegister {
    node: NodeId,
    life: BootReport,
    /// What this start found on disk.
    found: Durable,
    patience: Span,
    /// Those whose word matters before a start counts.
    voters: Vec<NodeId>,
    members: BTreeMap<NodeId, MemberBoot>,
    /// What peers said of this node's own start, and when.
    rejections: BTreeMap<NodeId, (Rejection, Instant)>,
    /// The highest ballots and slots that are plausible.
    horizon: Horizon,
    /// The peers that have sent numbers beyond the horizon.
    unbelieved: BTreeSet<NodeId>,
    is_barred: bool,
    /// The value of `is_barred` on disk.
    is_barred_written: bool,
    clocks: ClockNote,
    /// What all members were told last, and when.
    told: (PeerBoots, Instant),
    write_at: Instant,
}

/// The boot of one member that this node has on record.
#[derive(Debug)]
struct MemberBoot {
    start: Boot,
    /// The record is durable.
    is_recorded: bool,
    /// All starts up to this one, if they are known.
    starts: Option<Boots>,
    /// What it has on disk at least.
    memory: Durable,
    /// It has lost a part of its log, so that what others remember of it says nothing.
    has_lost: bool,
    /// So much of that is on record.
    written: Durable,
    /// What it found there, unless it lost something that it knows of, or was not met.
    found: Option<Durable>,
    address: String,
    /// When this process first heard of the start.
    since: Instant,
    /// The last sign of life.
    heard: Option<Instant>,
    /// The ballot for which it has asked for the lease last.
    led: Option<Ballot>,
    /// Its process has ended.
    has_died: bool,
    /// Messages of it are taken.
    counts: bool,
    /// They may have been taken here or elsewhere, so that no other start can take its place.
    counted: bool,
    /// Which start of each member it has on record.
    told: BTreeMap<NodeId, Boot>,
}

impl StartRegister {
    /// The register of `node`. A copy that is silent for `patience` counts as dead.
    #[must_use]
    pub fn new(
        node: NodeId,
        life: BootReport,
        notes: &Notes,
        patience: Span,
        now: Instant,
    ) -> Self {
        let known = |(&node, &(start, memory)): (&NodeId, &(Boot, Durable))| {
            let mut known = MemberBoot::new(start, None, memory, now);
            // Nobody remembers whether it did.
            (known.is_recorded, known.counted) = (true, true);
            (node, known)
        };
        let members = notes.met.iter().map(known).collect();
        Self {
            node,
            found: life.memory,
            horizon: Horizon::of(&life.memory),
            unbelieved: BTreeSet::new(),
            life,
            patience,
            voters: Vec::new(),
            members,
            rejections: BTreeMap::new(),
            is_barred: notes.is_barred,
            is_barred_written: notes.is_barred,
            clocks: ClockNote::new(notes.clocks),
            told: (PeerBoots::new(), now),
            write_at: now,
        }
    }

    /// Follows a change of the lease.
    pub const fn set_patience(&mut self, patience: Span) {
        self.patience = patience;
    }

    /// What this node says of itself.
    #[must_use]
    pub fn life(&self) -> BootReport {
        self.life.clone()
    }

    /// What this node has on disk: to be raised once it is durable, and before anybody is told.
    pub const fn own_memory(&mut self) -> &mut Durable {
        &mut self.life.memory
    }

    /// Goes on with the nodes of this membership.
    pub fn enter(&mut self, now: Instant, membership: &Membership) {
        let electors = membership.members().iter().map(|member| member.node);
        self.voters = electors.filter(|node| membership.is_elector(*node)).collect();
        // Whoever comes next has an id that nobody had.
        let was_member = |node| membership.used_ids().contains(node);
        self.members.retain(|node, _| membership.is_member(*node) || !was_member(*node));
        self.recount(now);
    }

    /// Judges the process at a member's address, and returns the [`Rejection`] to send it, if any.
    /// A new boot must then be [`recorded`](Self::recorded). `before` is the member's
    /// [`memory`](Self::memory) from before it was asked.
    pub fn meet(
        &mut self,
        now: Instant,
        node: NodeId,
        life: &BootReport,
        address: &str,
        before: &Durable,
    ) -> Result<(), Rejection> {
        let newest = newest(life)?;
        self.judge(now, node, life)?;
        match self.members.get_mut(&node).filter(|known| known.start == newest) {
            Some(_) if !life.state_lost && !life.memory.covers(before) => return Err(older_copy()),
            Some(known) => known.starts = Some(life.starts.clone()),
            None => {
                self.take(now, node, newest, Some(life.starts.clone()), life.memory);
                let found = (!life.state_lost).then_some(life.memory);
                self.members.entry(node).and_modify(|known| known.found = found);
            }
        }
        if let Some(known) = self.members.get_mut(&node) {
            known.heard = Some(now);
            address.clone_into(&mut known.address);
            if life.state_lost {
                (known.memory, known.has_lost) = (life.memory, true);
            }
        }
        self.recount(now);
        Ok(())
    }

    /// Checks a node that introduces itself as a member. If its boot is not on record yet, its
    /// messages are not taken until it was [met](Self::meet) at its address.
    pub fn judge(&self, now: Instant, node: NodeId, life: &BootReport) -> Result<(), Rejection> {
        let newest = newest(life)?;
        let is_other = |known: &&MemberBoot| known.start != newest && !mutant!(StartsNotCompared);
        let Some(known) = self.members.get(&node).filter(is_other) else { return Ok(()) };
        let is_alive = known.is_alive(now, self.patience);
        let running = |is_final| {
            Err(Rejection { misfit: StartRejection::SecondCopy(known.address.clone()), is_final })
        };
        match (life.starts.contains(known.start), is_alive) {
            // The process before it may just have lost its power.
            (true, true) => running(false),
            (true, false) if life.state_lost || life.memory.covers(&known.memory) => Ok(()),
            (false, true) if known.counted => running(true),
            // Of two that begin together the lower number stays.
            (false, true) if newest.number > known.start.number => running(false),
            (false, true) => Ok(()),
            (_, false) => Err(older_copy()),
        }
    }

    /// What is to be written down.
    #[must_use]
    pub fn notes(&self) -> Notes {
        Notes { met: self.met_all(), is_barred: self.is_barred, clocks: self.clocks.present() }
    }

    fn met_all(&self) -> PeerBoots {
        let met = self.members.iter();
        met.map(|(&node, known)| (node, (known.start, known.memory))).collect()
    }

    /// The `notes` are durable.
    pub fn recorded(&mut self, now: Instant, notes: &Notes) {
        self.is_barred_written = notes.is_barred;
        self.clocks.note_written(notes.clocks);
        for (node, (start, memory)) in &notes.met {
            if let Some(known) = self.members.get_mut(node).filter(|it| it.start == *start) {
                known.is_recorded = true;
                known.written = *memory;
            }
        }
        self.write_at = now.after(WRITE_AGAIN);
        self.recount(now);
    }

    /// What a member is known to have on disk at least.
    #[must_use]
    pub fn memory(&self, node: NodeId) -> Durable {
        self.members.get(&node).map_or(Durable::NONE, |known| known.memory)
    }

    /// Whether roles may see a message that came from this start of a member.
    #[must_use]
    pub fn takes(&self, from: NodeId, start: Boot) -> bool {
        let known = self.members.get(&from);
        let is_known = |known: &MemberBoot| known.start == start || mutant!(AnyStartSpeaks);
        known.is_some_and(|known| known.counts && !known.has_died && is_known(known))
            && !self.is_barred
            && self.rejections.is_empty()
    }

    /// Whether a message is plausible. If not, all of it must be ignored.
    pub fn believes(&mut self, from: NodeId, message: &Message) -> bool {
        let is_possible = self.horizon.admits(message);
        if !is_possible && self.unbelieved.insert(from) {
            tracing::error!(%from, "a peer sent an implausibly high ballot or slot, which is \
                ignored: its memory may be damaged");
        }
        is_possible && self.horizon.reaches(message)
    }

    /// Remembers what a message that was taken proves: that its sender lives, and what it has on
    /// disk. What others say of that may be about another start.
    #[expect(clippy::wildcard_enum_match_arm, reason = "nothing else says what is durable")]
    pub fn note(&mut self, now: Instant, from: NodeId, message: &Message) {
        let Some(known) = self.members.get_mut(&from) else { return };
        known.heard = Some(now);
        let slot = known.memory.slot;
        let (asked, promised, slot) = match message {
            Message::P1b(p1b) => (p1b.asked, p1b.promised, slot),
            Message::P2b(p2b) => (p2b.asked, p2b.promised, p2b.slot),
            Message::Heartbeat(beat) if beat.lease => return known.led = Some(beat.ballot),
            Message::Ack(ack) => return known.memory.note_below(ack.held),
            _ => return,
        };
        if asked == promised {
            known.memory.raise(&Durable { ballot: asked, slot });
        }
    }

    /// Handles the proof that the process of a start has ended; nothing of it is taken any more.
    /// Gives the ballot of the lease that this very start has asked for, which is over then (L6).
    pub fn handle_death(&mut self, node: NodeId, start: Boot) -> Option<Ballot> {
        let is_meant = |known: &&mut MemberBoot| known.start == start || mutant!(AnyStartDies);
        let known = self.members.get_mut(&node).filter(is_meant)?;
        (known.has_died, known.heard) = (known.start == start, None);
        known.led.take().filter(|ballot| ballot.node == node)
    }

    /// Handles a member's report on others. News of unreachable ones must be [`Self::recorded`].
    pub fn handle_met(&mut self, now: Instant, from: NodeId, start: Boot, met: &Met) {
        let on_record = |known: &&mut MemberBoot| known.start == start && known.is_recorded;
        let Some(sender) = self.members.get_mut(&from).filter(on_record) else { return };
        sender.heard = Some(now);
        sender.told = met.members.iter().map(|met| (met.node, met.start)).collect();
        for theirs in &met.members {
            match theirs.node == self.node {
                true => self.remind(now, from, theirs),
                false => self.compare(now, theirs),
            }
        }
        self.recount(now);
    }

    /// What a peer knows of this node shows whether this start found all that was there.
    fn remind(&mut self, now: Instant, from: NodeId, own: &MetMember) {
        let is_earlier = self.life.starts.newest() != Some(own.start);
        let is_complete = self.life.state_lost || self.found.covers(&own.memory);
        if is_earlier && self.life.starts.contains(own.start) && !is_complete {
            self.note_rejection(now, from, Some(older_copy()));
        }
    }

    fn compare(&mut self, now: Instant, theirs: &MetMember) {
        let (node, memory) = (theirs.node, theirs.memory);
        let life =
            theirs.starts.clone().map(|starts| BootReport { starts, memory, state_lost: false });
        let fits = match self.members.get_mut(&node) {
            None => self.voters.contains(&node),
            Some(known) if known.start == theirs.start => {
                known.counted |= theirs.counted;
                // Of a member that speaks for itself, nothing counts that is far beyond its words.
                let mut seen = known.memory;
                seen.raise(&self.life.memory);
                let is_rumour = known.is_alive(now, self.patience) && is_far_beyond(&memory, &seen);
                if !known.has_lost && !is_rumour {
                    known.memory.raise(&memory);
                }
                false
            }
            // What this member has descends from it, if it found all that was there.
            Some(known) if known.starts.as_ref().is_some_and(|it| it.contains(theirs.start)) => {
                known.found.is_some_and(|found| !found.covers(&memory))
            }
            Some(known) if theirs.counted && !known.counted => true,
            Some(_) => life.as_ref().is_some_and(|life| self.judge(now, node, life).is_ok()),
        };
        if fits {
            self.take(now, node, theirs.start, life.map(|life| life.starts), memory);
            self.members.entry(node).and_modify(|known| known.counted = theirs.counted);
        }
    }

    /// A connection to the member ended: its process may have, too.
    pub fn handle_down(&mut self, node: NodeId) {
        if let Some(known) = self.members.get_mut(&node) {
            known.heard = None;
        }
    }

    /// Whether something is to be written down now.
    #[must_use]
    pub fn has_news(&self, now: Instant) -> bool {
        let has_grown = |known: &MemberBoot| known.written != known.memory;
        let is_due = |known: &MemberBoot| now >= self.write_at && has_grown(known);
        let is_news = |known: &MemberBoot| !known.is_recorded || is_due(known);
        self.is_barred_written != self.is_barred
            || self.clocks.has_changed()
            || self.members.values().any(is_news)
    }

    /// Records both clocks. Returns whether peers may rely on the note of them.
    pub fn note_clocks(&mut self, now: Instant, log: LogTime, wall_micros: u64) -> bool {
        self.clocks.note(now, log, wall_micros, self.patience)
    }

    /// This node is about to end: all that it knows is to be written down.
    pub const fn conclude(&mut self, now: Instant) {
        self.write_at = now;
    }

    /// What to tell a member: on connecting, after recording, and when [`Self::handle_tick`] asks.
    #[must_use]
    pub fn met(&self, to: NodeId) -> Met {
        let told = self.members.get(&to).map(|known| &known.told);
        let members = self.members.iter().filter(|(_, known)| known.is_recorded);
        let members = members.map(|(&node, known)| {
            let agrees =
                node == to || told.is_some_and(|told| told.get(&node) == Some(&known.start));
            let starts = known.starts.clone().filter(|_| !agrees);
            let MemberBoot { start, counted, memory, .. } = *known;
            MetMember { node, start, counted, memory, starts }
        });
        Met { members: members.collect() }
    }

    /// A member refused this node's own start, or, with `None`, let it in.
    pub fn note_rejection(&mut self, now: Instant, by: NodeId, rejection: Option<Rejection>) {
        match rejection {
            Some(rejection) => {
                self.is_barred |= rejection.is_final;
                self.rejections.insert(by, (rejection, now));
            }
            None => drop(self.rejections.remove(&by)),
        }
    }

    /// Whether this directory must never take part in anything again.
    #[must_use]
    pub const fn is_barred(&self) -> bool {
        self.is_barred
    }

    /// Why this node is excluded from its cluster, if it is.
    #[must_use]
    pub fn misfit(&self) -> Option<&StartRejection> {
        let told = self.rejections.values().max_by_key(|(told, _)| told.is_final);
        told.map(|(it, _)| &it.misfit).or(self.is_barred.then_some(&StartRejection::Barred))
    }

    /// Call several times per `patience`. Returns whether to resend [`Self::met`] in case of loss.
    pub fn handle_tick(&mut self, now: Instant) -> bool {
        let counts =
            |told: &(Rejection, Instant)| told.0.is_final || now.since(told.1) < WORD_COUNTS;
        self.rejections.retain(|_, told| counts(told));
        self.recount(now);
        let silence = now.since(self.told.1);
        if silence < TELL_AGAIN {
            return false;
        }
        let met = self.met_all();
        let is_due = silence >= TELL_AT_REST || met != self.told.0 || !self.is_agreed();
        if is_due {
            self.told = (met, now);
        }
        is_due
    }

    /// Whether every member has the same starts on record as this node, and its own.
    fn is_agreed(&self) -> bool {
        let own = self.life.starts.newest();
        self.members.iter().all(|(node, known)| {
            let others = self.members.iter().filter(|(other, _)| *other != node);
            let starts = others.map(|(other, it)| (other, Some(it.start)));
            let told = |(of, start)| known.told.get(of).copied() == start;
            known.counts && starts.chain([(&self.node, own)]).all(told)
        })
    }

    fn take(
        &mut self,
        now: Instant,
        node: NodeId,
        start: Boot,
        starts: Option<Boots>,
        memory: Durable,
    ) {
        let mut known = MemberBoot::new(start, starts, memory, now);
        if let Some(before) = self.members.remove(&node) {
            known.told = before.told;
            known.address = before.address;
        }
        self.members.insert(node, known);
    }

    /// Decides whose messages are taken. A boot starts to count once every other voter has it on
    /// record, so that none accepts a different one. A voter that does not confirm in time is down,
    /// cut off or unable to write. A boot stops counting when a voter knows one that it does not
    /// descend from.
    fn recount(&mut self, now: Instant) {
        let word = |voter: NodeId, node| {
            let voter = self.members.get(&voter)?;
            voter.told.get(&node).copied()
        };
        let counting = |(&node, known): (&NodeId, &MemberBoot)| {
            let others =
                || self.voters.iter().filter(|other| **other != node && **other != self.node);
            let agreed = others().all(|other| word(*other, node) == Some(known.start));
            let contradicted = others().filter_map(|other| word(*other, node)).any(|told| {
                told != known.start && !known.starts.as_ref().is_some_and(|it| it.contains(told))
            });
            let is_ripe = known.counts || agreed || now.since(known.since) >= self.patience;
            (node, known.is_recorded && is_ripe && !contradicted)
        };
        let counting: Vec<(NodeId, bool)> = self.members.iter().map(counting).collect();
        for (node, counts) in counting {
            if let Some(known) = self.members.get_mut(&node) {
                known.counts = counts;
                // Whom a node that belongs to nothing listens to decides nothing.
                known.counted |= counts && !self.voters.is_empty();
            }
        }
    }
}

impl MemberBoot {
    fn new(start: Boot, starts: Option<Boots>, memory: Durable, since: Instant) -> Self {
        Self {
            start,
            is_recorded: false,
            starts,
            memory,
            has_lost: false,
            written: memory,
            found: None,
            address: "another address".to_owned(),
            since,
            heard: None,
            led: None,
            has_died: false,
            counts: false,
            counted: false,
            told: BTreeMap::new(),
        }
    }

    fn is_alive(&self, now: Instant, patience: Span) -> bool {
        self.heard.is_some_and(|at| now.since(at) < patience)
    }
}

/// Whether one memory is further ahead of another than messages can overtake each other.
fn is_far_beyond(told: &Durable, seen: &Durable) -> bool {
    const LEAD_MAX: u64 = 255;
    let numbers = |it: &Durable| [it.ballot.view.number(), it.ballot.round, it.slot.position()];
    let mut pairs = numbers(told).into_iter().zip(numbers(seen));
    pairs.any(|(told, seen)| told.saturating_sub(seen) > LEAD_MAX)
}

const fn older_copy() -> Rejection {
    Rejection { misfit: StartRejection::OlderCopy, is_final: true }
}

fn newest(life: &BootReport) -> Result<Boot, Rejection> {
    // Whoever runs has started.
    life.starts.newest().ok_or_else(older_copy)
}
