//! What the checkers are told, and what the column log shows.

mod read_leases;

use warlock_checkers::check::{Refusal, Violation, lease_cover, may_elect};
use warlock_checkers::history::{OpId, Outcome};
use warlock_node::RoleStates;
use warlock_node::ToReplica;
use warlock_paxos::limits::WALL_AHEAD_ERROR_MICROS;
use warlock_paxos::{
    Ballot, Batch, Decision, Declined, Event, Instant, LogTime, Message, NodeId, Notice, P1b, P2a,
    P2aView, P2b, P2bView, ReadIndexed, Record, Run, Slot, View, invariants,
};
use xxhash_rust::xxh3::xxh3_64;

use super::World;
use super::clock::Clock;
use super::node::SimNode;
use super::node::clock_record::ClockErrors;
use super::profile::{MICROSECOND, MILLISECOND, SECOND};
use super::queue::NodeIndex;

/// After this time under one master commands that were asked before are done: its node was dialled
/// again after a pause, a commander has asked again after four leases, and what then was too much
/// for a disk at once was sent again after another one.
const SETTLED: u64 = 3 * SECOND;

/// Log clocks that are no further apart, in microseconds, are of one time: so far they may come
/// apart by their errors while a node is cut off.
const AGREED_MICROS: u64 = 300_000;

/// By so much readings of log time and notes of it may be off when an outage is measured.
const OUTAGE_ERROR_MICROS: i64 = 300_000;

/// Every so many steps of a node the predicate over all of its roles is asked.
const INVARIANTS_EVERY: u64 = 16;

impl World {
    /// A role notifies its host.
    #[expect(clippy::wildcard_enum_match_arm, reason = "only some notices are watched")]
    pub(super) fn observe_notice(&mut self, index: NodeIndex, notice: &Notice) {
        let id = self.nodes[index].id;
        match notice {
            Notice::Apply { slot, batch, tickets } => {
                if !tickets.is_empty() {
                    self.checks.acknowledged.observe_acknowledged(id, *slot);
                }
                let is_first = self.checks.agreement.decided(*slot).is_none();
                if is_first {
                    self.observe_decided(id, *slot, batch);
                }
                let hash = xxh3_64(batch.as_bytes());
                self.checks.log.entry(*slot).or_insert_with(|| batch.clone());
                let agreed = self.checks.agreement.observe_decided(id, *slot, hash);
                self.note(agreed);
                if is_first {
                    self.observe_revealed();
                }
                let kept = self.checks.immutability.observe_applied(id, *slot, hash);
                self.note(kept);
                self.counters.applied += 1;
                self.trace.mix(hash);
                self.trace_node(index, || format!("applies {slot} {batch}"));
            }
            Notice::Diverged { fault, .. } => {
                self.trace_node(index, || notice.to_string());
                self.observe_diverged(index, *fault);
            }
            Notice::Fault { .. } => self.trace_node(index, || notice.to_string()),
            Notice::ReadReady { ticket, allowed } => self.observe_read(index, *ticket, *allowed),
            Notice::Pending { slot, batch } => {
                self.checks.read_leases.observe_pending(id, *slot, xxh3_64(batch.as_bytes()));
            }
            Notice::ReadLease(end) => self.observe_read_lease(index, *end),
            Notice::InForce(membership) => self.observe_in_force(index, membership),
            Notice::Serve(Some(end)) => {
                let until = self.nodes[index].clock.when(*end);
                self.observe_serving(index, until);
                self.observe_cover(index, *end);
            }
            Notice::Serve(None) => {
                let time = self.time;
                self.checks.exclusion.observe_stopped(id, time);
                self.trace_node(index, || String::from("serves no more"));
            }
            Notice::Clocks { log, .. } => self.trace_node(index, || format!("log clock is {log}")),
            Notice::Log(event) => self.observe_event(index, event),
            Notice::Master(ballot) => {
                let time = self.time;
                if let Some(process) = &mut self.nodes[index].process {
                    process.master = (*ballot, time);
                }
            }
            Notice::Failed { ticket, fate } => {
                self.observe_failed(index);
                self.trace_node(index, || format!("ticket {ticket}: {fate:?}"));
            }
            _ => {}
        }
    }

    fn observe_event(&mut self, index: NodeIndex, event: &Event) {
        if let Event::Leading { ballot, from, barrier } = event {
            // What a new leader may lack is there a moment later.
            self.checks.settled |= INVARIANTS_EVERY - 1;
            self.observe_leading(index, *ballot, *from, *barrier);
            self.observe_inherited();
        }
        if let (Event::ReadLeaseHeld(ballot), Some(process)) =
            (event, &mut self.nodes[index].process)
        {
            process.read_lease.0 = *ballot;
        }
        self.counters.reminded += u64::from(matches!(event, Event::Reminded(_)));
        if let Event::ClockStarted { stopped: before, started: after } = event {
            self.counters.log_clock_started += 1;
            // Before the first batch nothing could expire; and the outage may count for nothing.
            if *before > LogTime::ZERO && after.micros() > before.micros() {
                self.observe_outage(index, *before, *after);
            }
            self.observe_date(index, *before, *after);
        }
        if let Event::DateStepped { before, after } = event {
            self.counters.date_stepped += 1;
            self.observe_date(index, *before, *after);
        }
        if let Event::LeaseHeld(_) = event {
            self.observe_master(index);
        }
        if let Event::GivingWay { node, .. } = event {
            self.observe_giving_way(index, *node);
        }
        if let Event::Changing(next) = event {
            self.observe_changing(index, next);
        }
        self.trace_node(index, || format!("{event:?}"));
    }

    /// Each proposal is in one slot only: nothing else keeps it from being executed twice.
    fn observe_decided(&mut self, id: NodeId, slot: Slot, batch: &Batch) {
        for proposal in batch.proposals() {
            let once = self.checks.single.observe_executed(id, slot, proposal.origin);
            self.note(once);
        }
    }

    /// A wall clock was moved.
    pub(super) fn observe_wall(&mut self, index: NodeIndex) {
        let node = &self.nodes[index];
        self.checks.dates.observe_clock(node.id, node.clock.wall_offset());
        self.actors.journal.sharing.note_clock(node.clock.wall_offset());
    }

    /// A master sets the date anew.
    fn observe_date(&mut self, index: NodeIndex, before: LogTime, after: LogTime) {
        let node = &self.nodes[index];
        let Some(process) = &node.process else { return };
        let truth = Clock::date(self.time);
        let ahead = |date: LogTime| date.date_micros().wrapping_sub(truth).cast_signed();
        let membership = process.node.leader.membership();
        let stepped =
            self.checks.dates.observe_step(node.id, membership, ahead(before), ahead(after));
        self.note(stepped);
    }

    fn observe_leading(&mut self, index: NodeIndex, ballot: Ballot, from: Slot, barrier: Slot) {
        let node = &self.nodes[index];
        if let Some(process) = &node.process {
            let acceptor = &process.node.acceptor;
            // Since its own promise it may have promised more.
            if acceptor.ballot() >= ballot {
                self.checks.readers.observe_promise(node.id, ballot, acceptor.unknown());
            }
        }
        let Some(membership) = self.checks.views.of(ballot.view).cloned() else {
            let sentence = format!("{ballot} leads in a view that nobody entered");
            return self.violate("one membership a view", &[ballot.node], sentence);
        };
        let readable = self.checks.readers.observe_leading(ballot, from, &membership);
        self.note(readable);
        let above = self.checks.watermarks.observe_leading(ballot, from, barrier, &membership);
        self.note(above);
        self.checks.held.observe_leading(ballot, barrier);
    }

    /// A node is about to answer clients: whether it may from its own state is for its lease to
    /// say, however late the timer comes that takes the right away (L3).
    pub(super) fn observe_turn(&mut self, index: NodeIndex) {
        let node = &self.nodes[index];
        let Some(process) = &node.process else { return };
        let now = node.clock.at(self.time);
        let runs = process.serves.is_some_and(|end| now < end);
        if !runs && process.shared.lease.held(|| now).is_some() {
            let id = node.id;
            let sentence = format!("{id} would answer a read though its lease does not run");
            return self.violate("lease exclusion", &[id], sentence);
        }
        if process.shared.read_lease.held(|| now).is_some() && !self.holds_read_lease(index) {
            let id = node.id;
            let sentence = format!("{id} would answer a read though its read lease does not run");
            self.violate("read leases", &[id], sentence);
        }
    }

    /// A read that a follower asked the master about may be answered, or not.
    fn observe_read(&mut self, index: NodeIndex, ticket: u64, allowed: bool) {
        let node = &mut self.nodes[index];
        let Some(process) = &mut node.process else { return };
        let next = process.host.applied();
        if let Some(asked) = process.reads.remove(&ticket).filter(|_| allowed) {
            let fresh = self.checks.acknowledged.observe_read(node.id, next, asked);
            self.note(fresh);
        }
    }

    /// Commands were given up. In a healthy cluster whose master has been known for a while there
    /// is no reason to: what an earlier master was told goes to this one.
    fn observe_failed(&mut self, index: NodeIndex) {
        let (node, time) = (&self.nodes[index], self.time);
        let Some(process) = &node.process else { return };
        let (Some(ballot), since) = process.master else { return };
        // A node whose state is wrong gives none to those that need one.
        let is_wrong = self.nodes.iter().any(|node| node.memory_error.slot.is_some());
        // One that forgot its promises gets everything from peers, which may have only snapshots.
        let is_fed = process.node.acceptor.has_lost_state();
        let counts = !node.is_replaced && self.is_member(index) && !is_wrong && !is_fed;
        if self.is_calm
            && counts
            && time > since.max(self.rest_end) + SETTLED + self.profile.applying
        {
            let (id, millis) = (node.id, (time - since) / MILLISECOND);
            let sentence =
                format!("{id} gives commands up though it has known {ballot} for {millis} ms");
            self.note(Err(Violation::liveness("pending commands", &[id], sentence)));
        }
    }

    fn observe_serving(&mut self, index: NodeIndex, until: u64) {
        if self.profile.stops_clocks && self.has_frozen {
            // Leases overlap then, and only the histories of clients show a stale read.
            return;
        }
        let (id, time) = (self.nodes[index].id, self.time);
        let alone = self.checks.exclusion.observe_serving(id, time, until);
        self.note(alone);
    }

    /// A master was told that it may serve, or a node has started beside it: the others must keep
    /// everybody else away for as long.
    pub(super) fn observe_cover(&mut self, master: NodeIndex, end: Instant) {
        if self.has_frozen {
            // Such clocks are wrong by more than any margin allows for.
            return;
        }
        let (id, now) = (self.nodes[master].id, self.now(master).boot);
        let Some(process) = &self.nodes[master].process else { return };
        let voters = process.node.leader.membership().voters().iter();
        let voters = voters.map(|&voter| &self.nodes[Self::index_of(voter)]);
        let refusals: Vec<Refusal> = voters.map(|node| self.refusal(node, id)).collect();
        let span = end.since(now).nanos();
        let covered = lease_cover(id, span, &refusals, Self::RHO_PER_MILLE);
        self.note(covered);
    }

    /// A process has started. It does not know what it granted before.
    pub(super) fn observe_started(&mut self, index: NodeIndex) {
        for other in 0..self.nodes.len() {
            let process = self.nodes[other].process.as_ref();
            let serves = process.and_then(|process| process.serves);
            if let Some(end) = serves.filter(|_| other != index) {
                self.observe_cover(other, end);
            }
        }
    }

    /// How long a node refuses the ballots of others than `master`.
    fn refusal(&self, node: &SimNode, master: NodeId) -> Refusal {
        match &node.process {
            Some(process) if !node.is_replaced => {
                let now = node.clock.at(self.time);
                let end = process.node.acceptor.refuses_others_than(master);
                Refusal::For(end.map_or(0, |end| end.since(now).nanos()))
            }
            Some(_) | None => Refusal::ForLong,
        }
    }

    /// The clock of a node was changed: the end of its lease may be at another true time.
    pub(super) fn observe_clock(&mut self, index: NodeIndex) {
        let now = self.now(index).boot;
        let node = &self.nodes[index];
        let serves = node.process.as_ref().and_then(|process| process.serves);
        if let Some(end) = serves.filter(|end| now < *end) {
            let until = node.clock.when(end);
            self.observe_serving(index, until);
        }
    }

    /// The state machine of a node has applied a slot.
    pub(super) fn observe_applied(&mut self, index: NodeIndex, slot: Slot) {
        if self.is_wrong(index) {
            return;
        }
        let node = &self.nodes[index];
        let Some(process) = &node.process else { return };
        let digest = process.shared.store.digest();
        let equal = self.checks.digests.observe_digest(node.id, slot.next(), digest);
        self.note(equal);
    }

    /// The replica of a node is about to get a request.
    #[expect(clippy::wildcard_enum_match_arm, reason = "only some requests are checked or counted")]
    pub(super) fn observe_request(&mut self, index: NodeIndex, request: &ToReplica) {
        let Some(process) = &mut self.nodes[index].process else { return };
        match request {
            ToReplica::Read { ticket, needs, .. } => {
                // Whether a read on a holder has waited for the right slots shows in the history.
                let end = self.checks.acknowledged.end();
                process.reads.insert(*ticket, needs.map_or(end, |needs| needs.min(end)));
            }
            ToReplica::ConfirmRead { ticket, .. } => {
                process.reads.insert(*ticket, self.checks.acknowledged.end());
            }
            ToReplica::SnapshotStored(_) => self.counters.snapshots += 1,
            ToReplica::SnapshotInstalled(slot, _) => self.observe_installed(index, *slot),
            ToReplica::LogRead { batches, .. } if !batches.is_empty() => {
                self.counters.log_reads += 1;
            }
            _ => {}
        }
    }

    /// A node has replaced its state by a snapshot of a peer.
    fn observe_installed(&mut self, index: NodeIndex, slot: Slot) {
        self.counters.snapshots_installed += 1;
        self.nodes[index].memory_error.slot = None;
        let node = &self.nodes[index];
        let Some(process) = &node.process else { return };
        let (id, digest) = (node.id, process.shared.store.digest());
        let forward = self.checks.immutability.observe_image(id, slot);
        self.note(forward);
        self.checks.held.observe_installed(id, slot);
        let equal = self.checks.digests.observe_digest(id, slot, digest);
        self.note(equal);
        self.trace_node(index, || format!("installs a snapshot of all below {slot}"));
    }

    /// A node sends a message.
    #[expect(clippy::wildcard_enum_match_arm, reason = "only some messages promise something")]
    pub(super) fn observe_sent(&mut self, index: NodeIndex, to: NodeId, message: &Message) {
        let id = self.nodes[index].id;
        let verdict = match message {
            // What counts is the highest that was promised or accepted; a refusal may tell of a
            // ballot that is not durable yet, and answers that waited for the disk may come late.
            Message::P1b(p1b) if p1b.asked == p1b.promised => {
                let P1b { promised, unknown, .. } = &**p1b;
                self.observe_promise(index, *promised);
                self.checks.readers.observe_promise(id, *promised, unknown);
                self.observe_told(id, *promised)
            }
            Message::P2b(P2b { asked, promised, slot, held }) if asked == promised => {
                self.observe_acts(index, asked.view, "accepts");
                self.checks.immutability.observe_told_durable(id, *held);
                self.checks.watermarks.observe_accepted(id, *asked, *slot);
                self.observe_accepted(index, *asked, *slot);
                self.observe_told(id, *promised)
            }
            Message::P2bView(P2bView { asked, promised, .. }) if asked == promised => {
                self.observe_acts(index, asked.view, "accepts a membership");
                Ok(())
            }
            Message::Ack(ack) if ack.granted => {
                self.observe_acts(index, ack.view, "grants a lease");
                Ok(())
            }
            Message::P2aView(P2aView { ballot, record }) => {
                self.checks.views.observe_proposed(*ballot, record)
            }
            Message::P2a(p2a) => self.observe_proposed(p2a),
            Message::Propose(propose) => {
                self.counters.passed_on += u64::from(propose.origin.node != id);
                Ok(())
            }
            Message::ReadLease(_) => {
                self.observe_granted(index, to);
                Ok(())
            }
            Message::HandOver(_) => {
                self.observe_successor(index, to);
                Ok(())
            }
            Message::Declined(Declined { ballot, from_sequence }) => {
                self.checks.declines.observe_declined(*ballot, to, *from_sequence)
            }
            Message::Confirmed(confirmed) => confirmed.answer.index.map_or(Ok(()), |it| {
                self.checks.watermarks.observe_watermark(it.ballot, it.decided)
            }),
            Message::Heartbeat(beat) if beat.lease => {
                self.checks.watermarks.observe_watermark(beat.ballot, beat.decided)
            }
            Message::Decision(Decision { ballot, decided })
            | Message::ReadIndexed(ReadIndexed {
                index: Some(Decision { ballot, decided }), ..
            }) => self.checks.watermarks.observe_watermark(*ballot, *decided),
            _ => Ok(()),
        };
        self.note(verdict);
    }

    fn observe_proposed(&mut self, p2a: &P2a) -> Result<(), Violation> {
        let P2a { ballot, slot, batch, decided } = p2a;
        let hash = xxh3_64(batch.as_bytes());
        self.checks.ballots.observe_proposed(*ballot, *slot, hash)?;
        let proposals = batch.proposals();
        if !proposals.is_empty() {
            self.checks.watermarks.observe_proposed(*ballot, *slot)?;
        }
        for proposal in proposals {
            let origin = proposal.origin;
            self.checks.declines.observe_proposed(*ballot, origin.node, origin.sequence)?;
        }
        self.checks.watermarks.observe_watermark(*ballot, *decided)
    }

    /// A node says that it accepted; for a slot that it knows to be decided that means less.
    fn observe_accepted(&mut self, index: NodeIndex, ballot: Ballot, slot: Slot) {
        let node = &self.nodes[index];
        let Some(process) = &node.process else { return };
        if process.node.acceptor.pvalue(slot).is_some_and(|(under, _)| under == ballot) {
            self.checks.accepts.observe_told(node.id, slot, ballot);
        }
    }

    fn observe_told(&mut self, id: NodeId, ballot: Ballot) -> Result<(), Violation> {
        if self.checks.ballots.told(id).is_some_and(|told| told >= ballot) {
            return Ok(());
        }
        self.checks.ballots.observe_told(id, ballot)
    }

    /// A node has done something.
    pub(super) fn check_node(&mut self, index: NodeIndex) {
        let node = &self.nodes[index];
        let Some(process) = &node.process else { return };
        let held = self.checks.ballots.observe_held(node.id, process.node.acceptor.ballot());
        self.checks.settled += 1;
        let broken = match self.checks.settled.is_multiple_of(INVARIANTS_EVERY) {
            true => invariants::check(&process.node).err(),
            false => None,
        };
        let id = node.id;
        self.note(held);
        if let Some(broken) = broken {
            self.violate("invariants of a node", &[id], format!("{id} breaks {broken}"));
        }
    }

    /// A process comes back with what its data directory holds.
    pub(super) fn observe_restart(&mut self, index: NodeIndex, roles: &RoleStates, recorded: Slot) {
        let node = &self.nodes[index];
        let id = node.id;
        if node.is_unreliable {
            // What a damaged disk forgot is not held against the node: it abstains (P6).
            self.checks.immutability.observe_wiped(id);
        }
        if roles.acceptor.state_lost {
            // It says so, and is held to what others tell it.
            self.counters.amnesia += 1;
            self.checks.ballots.observe_wiped(id);
            self.checks.accepts.observe_wiped(id);
            self.checks.held.observe_wiped(id);
        }
        let remembered = self.checks.ballots.observe_restart(id, roles.acceptor.ballot);
        self.note(remembered);
        let missed = self.checks.accepts.observe_restart(id, &roles.acceptor);
        self.note(missed);
        let next = roles.leader.applied;
        let kept = self.checks.immutability.observe_restart(id, next, recorded);
        self.note(kept);
        self.checks.held.observe_restart(id, &roles.acceptor);
        if let Some(accepted) = &roles.acceptor.reconfiguration {
            let lawful = self.checks.views.observe_accepted(id, accepted);
            self.note(lawful);
        }
    }

    /// A process ends: its right to serve and its knowledge of the log time end with it.
    pub(super) fn observe_end(&mut self, index: NodeIndex) {
        let (id, time) = (self.nodes[index].id, self.time);
        self.checks.exclusion.observe_stopped(id, time);
        self.checks.read_leases.observe_ended(id);
        // A quorum of nodes that have just started may set the log time anew.
        if !self.is_time_known(Some(index)) {
            self.lose_time();
        }
    }

    /// From now on the log time may be set anew.
    pub(super) fn lose_time(&mut self) {
        if self.time_losses.last().is_none_or(|loss| loss.1 < u64::MAX) {
            self.time_losses.push((self.time, u64::MAX));
        }
    }

    /// A clock stands still without seeing it. From then on log clocks may be apart by the length
    /// of the freeze, and a key set by one that lags loses as much of its time when another is
    /// heard: no bound of clock rates covers that.
    pub(super) fn observe_freeze(&mut self) {
        if !self.has_frozen {
            self.has_frozen = true;
            self.time_losses.push((self.time, u64::MAX));
        }
    }

    /// A node knows that the log time was `log_time` at its time `at`.
    pub(super) fn observe_log_time(&mut self, index: NodeIndex, log_time: LogTime, at: Instant) {
        let Some(process) = &mut self.nodes[index].process else { return };
        process.log_clock = Some((log_time, at));
        let is_lost = self.time_losses.last().is_some_and(|loss| loss.1 == u64::MAX);
        if !is_lost || self.has_frozen || !self.is_time_known(None) || !self.is_time_agreed() {
            return;
        }
        if let Some(loss) = self.time_losses.last_mut() {
            loss.1 = self.time;
        }
    }

    /// A node reads both of its clocks.
    pub(super) fn observe_note(&mut self, index: NodeIndex, log: LogTime, wall_micros: u64) {
        let ahead = |micros: u64| micros.wrapping_sub(Clock::date(self.time)).cast_signed();
        // The wall clock may have moved since the node looked at it.
        let (log_ahead, wall_offset) = (ahead(log.micros()), ahead(wall_micros));
        let has_master = self.serving().is_some();
        let node = &mut self.nodes[index];
        let Some(process) = &node.process else { return };
        let read = log.dated(wall_micros);
        let on_disk = process.identity.notes().clocks;
        let is_noted = on_disk.is_some_and(|noted| {
            let step = noted.date_ahead().abs_diff(read.date_ahead());
            noted.run() == read.run() && step <= WALL_AHEAD_ERROR_MICROS
        });
        let is_sound = !node.is_unreliable && !node.is_copy && !node.is_replaced;
        let (incarnation, run) = (node.incarnation, on_disk.map_or(Run::NONE, LogTime::run));
        let errors = ClockErrors { incarnation, run, wall: wall_offset, log: log_ahead };
        let errors = is_sound.then_some(errors);
        match is_noted {
            true => node.clock_record.note_written(errors),
            false => node.clock_record.note_unwritten(self.time, node.start, has_master, errors),
        }
    }

    /// The log clock goes on after all nodes were down. That was no longer than any of their wall
    /// clocks can have measured, unless they were set ahead meanwhile; and nobody knows how long it
    /// was if one of them did not see the clock run as late as the log was written.
    fn observe_outage(&mut self, index: NodeIndex, stopped: LogTime, started: LogTime) {
        let Some(process) = self.nodes[index].process.as_ref().filter(|_| !self.has_frozen) else {
            return;
        };
        let voters = process.node.leader.membership().voters().iter();
        let ahead = |at: LogTime| at.micros().wrapping_sub(Clock::date(self.time)).cast_signed();
        if voters.clone().all(|it| self.nodes[Self::index_of(*it)].clock_record.is_unwritten()) {
            // Nobody could write down that clocks were set.
            return;
        }
        let noted = |sim_node: &SimNode| sim_node.clock_record.errors(sim_node.incarnation);
        // Without a quorum of working disks, the newest run is only in the notes.
        let runs =
            voters.clone().filter_map(|it| Some(noted(&self.nodes[Self::index_of(*it)])?.run));
        let last =
            runs.filter(|run| run.master <= stopped.run().master).fold(stopped.run(), Run::max);
        let measured = voters.filter_map(|node| {
            let sim_node = &self.nodes[Self::index_of(*node)];
            let errors @ ClockErrors { run, .. } = noted(sim_node)?;
            if run.master > stopped.run().master {
                // That master has decided nothing: it may have begun after the outage.
                return None;
            }
            // A voter that stopped earlier may complete the majority of an unconfirmed outage.
            let may_count = started.run().is_unconfirmed() && run.is_continuous_with(stopped.run());
            if run < stopped.run() && !may_count {
                return Some(ahead(stopped));
            }
            // What the clock shows now is not what it told others.
            let measure = |it: ClockErrors| {
                let gained = sim_node.clock.wall_offset_max().saturating_sub(it.wall);
                it.log.saturating_add(gained.max(0))
            };
            if run >= last || !may_count {
                return Some(measure(errors));
            }
            // For a voter that stopped earlier, the outage began with the last note that it wrote.
            let found = sim_node.clock_record.found(sim_node.incarnation).map(measure);
            Some(measure(errors).max(ahead(stopped)).max(found.unwrap_or(i64::MIN)))
        });
        // An unconfirmed outage may rest on any majority of the clocks.
        let membership = process.node.leader.membership();
        let others = membership.voters().len() - membership.quorum();
        let mut measured = Vec::from_iter(measured);
        measured.sort_unstable();
        let ignored = if started.run().is_unconfirmed() { others } else { 0 };
        let Some(&most) = measured.get(ignored) else { return };
        let ahead = ahead(started);
        let most = most.saturating_add(OUTAGE_ERROR_MICROS);
        if ahead > most {
            let id = self.nodes[index].id;
            let sentence = format!(
                "an outage lasted {} us longer by the log clock than by any wall clock",
                ahead.saturating_sub(most)
            );
            self.violate("log time", &[id], sentence);
        }
    }

    /// Whether all nodes that know the log time know the same. Where a quorum set it anew, one that
    /// was cut off may still have the old one, and a later master may take it over from there.
    fn is_time_agreed(&self) -> bool {
        let readings = self.nodes.iter().filter_map(|node| {
            let (log_time, at) = node.process.as_ref()?.log_clock?;
            let passed = node.clock.at(self.time).since(at).nanos() / MICROSECOND;
            Some(log_time.micros() + passed)
        });
        let (least, most) =
            readings.fold((u64::MAX, 0), |(least, most), it| (least.min(it), most.max(it)));
        most.saturating_sub(least) <= AGREED_MICROS
    }

    /// Whether every quorum has a node that knows the log time, without counting `except`: in the
    /// newest view, and in the one before, of which there may be a leader yet.
    pub(super) fn is_time_known(&self, except: Option<NodeIndex>) -> bool {
        let views = &self.checks.views;
        let newest = views.newest();
        let before = views.of(View::new(newest.view().number().saturating_sub(1)));
        let ignorant = |node: NodeId| {
            let index = Self::index_of(node);
            let process = self.nodes[index].process.as_ref();
            Some(index) == except || process.is_none_or(|process| process.log_clock.is_none())
        };
        [Some(newest), before].into_iter().flatten().all(|it| !may_elect(it, ignorant))
    }

    /// A node whose disk kept its promises refuses to start with it.
    pub(super) fn refusal_without_reason(&mut self, index: NodeIndex, reason: &str) {
        let id = self.nodes[index].id;
        let sentence = format!("{id} refuses to start though its disk is sound: {reason}");
        self.note(Err(Violation::liveness("recovery", &[id], sentence)));
    }

    /// A line about a node.
    pub(super) fn trace_node(&mut self, index: NodeIndex, what: impl FnOnce() -> String) {
        self.trace.line(self.time, &self.nodes[index].name, what);
    }

    pub(super) fn trace_record(&mut self, index: NodeIndex, record: &Record) {
        self.trace_node(index, || format!("writes {record}"));
    }

    pub(super) fn trace_message(&mut self, from: NodeIndex, to: NodeIndex, message: &Message) {
        let id = self.nodes[to].id;
        self.trace_node(from, || format!("-> {id} {message}"));
    }

    pub(super) fn trace_asked(&mut self, client: usize, op: Option<OpId>, request: &[u8]) {
        self.trace.mix_bytes(request);
        let history = &self.history;
        self.trace.line(self.time, "client", || match op {
            Some(op) => format!("asks {}", history.describe(op)),
            None => format!("c{client} asks {:?}", String::from_utf8_lossy(request)),
        });
    }

    pub(super) fn trace_answer(&mut self, client: usize, op: OpId, outcome: &Outcome) {
        let history = &self.history;
        self.trace.line(self.time, "client", || {
            let command = history.command_text(&history.operation(op).command);
            format!("c{client} {op} {command} is {outcome:?}")
        });
    }

    /// One line about the state of a node.
    pub(super) fn describe_node(&self, sim_node: &SimNode) -> String {
        let Some(process) = &sim_node.process else {
            let why = sim_node.lost.unwrap_or("for now");
            return format!("{} down: {why}", sim_node.name);
        };
        let now = sim_node.clock.at(self.time);
        let node = &process.node;
        let text = |ballot: Option<Ballot>| {
            ballot.map_or_else(|| String::from("-"), |ballot| ballot.to_string())
        };
        let connected: Vec<String> =
            node.leader.connected(now).iter().map(NodeId::to_string).collect();
        format!(
            "{} in {} ballot {} leads {} scouts {} master {} applied {} connected [{}] unsynced \
             {} digest {:016x}{}",
            sim_node.name,
            node.leader.membership(),
            node.acceptor.ballot(),
            text(node.leader.leads()),
            text(node.leader.scouts_with()),
            text(node.leader.master(now)),
            node.replica.applied(),
            connected.join(" "),
            process.log.len() + process.syncing.len(),
            process.shared.store.digest(),
            if sim_node.scheduler.is_paused(self.time) { " paused" } else { "" },
        )
    }
}
