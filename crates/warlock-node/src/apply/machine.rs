//! Applies decided batches to the state machine, and gathers the replies for the workers.
//!
//! Most batches take microseconds, less than a hand-over, and are applied where the roles run. One
//! that may take long becomes a [`Work`] for another thread.

mod delivery;
mod outboxes;
mod owed;
pub(crate) mod recorder;
pub(crate) mod timesheet;

use warlock_paxos::{Batch, FeatureVersion, Instant, LogTime, Origin, Slot};
use warlock_resp::RequestSpans;
use warlock_store::entry::{Entries, Kind};
use warlock_store::{Applier, BatchOptions, BatchOutcome, Fetch, MALFORMED, Process, Reader};

use self::delivery::{BatchDelivery, Delivery, recorder};
pub use self::outboxes::ReplyLimits;
pub(crate) use self::outboxes::refusal;
use self::recorder::Recorder;
use self::timesheet::Timesheet;
use crate::api::worker::{Answer, Chunk};
use crate::apply::resumer::PostponedQueue;
use crate::apply::tracker::Tracker;
use crate::apply::uploads::name_of;
use crate::limits::SEQUENCE_BITS;

/// A decided batch, and the clients of this node that wait for it.
#[derive(Debug)]
pub(crate) struct Decided {
    pub(crate) slot: Slot,
    pub(crate) batch: Batch,
    /// Which proposals of the batch, by index, were submitted here, and under which tickets.
    pub(crate) tickets: Vec<(usize, u64)>,
    /// The chunks of these, in their order.
    pub(crate) chunks: Vec<Chunk>,
}

impl Decided {
    /// The chunk of the proposal with this index, if that was submitted here.
    fn chunk(&self, proposal: usize) -> Option<&Chunk> {
        self.chunks.get(self.tickets.binary_search_by_key(&proposal, |(own, _)| *own).ok()?)
    }
}

/// A batch that may take long, with the state machine that it is for.
///
/// What comes behind it in the log waits, as it must; elections, leases and the log itself go on.
#[derive(Debug)]
pub struct Work {
    pub(crate) machine: Box<Machine>,
    pub(crate) decided: Decided,
    /// Log time before the batch.
    pub(crate) began: LogTime,
    /// `None` until all of the batch is applied.
    pub(crate) outcome: Option<BatchOutcome>,
}

impl Work {
    pub(crate) const fn new(machine: Box<Machine>, decided: Decided) -> Self {
        Self { began: machine.log_time, machine, decided, outcome: None }
    }

    /// What the batch needs from an engine for other nodes' clients. Local ones fetched their own.
    #[must_use]
    pub fn fetch(&self, store: &Reader) -> Option<Fetch> {
        let (mut fetch, mut spans) = (store.fetch()?, RequestSpans::default());
        for (index, proposal) in self.decided.batch.proposals().into_iter().enumerate() {
            if self.decided.chunk(index).is_some() {
                continue;
            }
            let mut entries = Entries::new(&proposal.commands);
            while let Some(Ok((head, request))) = entries.next(&mut spans) {
                if let Kind::Command(db) = head.kind {
                    fetch.add(store, db, &request);
                }
            }
        }
        Some(fetch)
    }

    /// Applies what is left of the batch; to be called once.
    pub fn run(&mut self) {
        self.run_with(None);
    }

    /// Applies the batch up to a script that needs more than `fuel`; says whether that is all.
    pub(crate) fn run_with(&mut self, fuel: Option<u64>) -> bool {
        self.outcome = self.machine.go_on(&self.decided, fuel);
        self.outcome.is_some()
    }
}

/// The state machine, and the replies that have not been handed to the workers yet.
#[derive(Debug)]
pub struct Machine {
    applier: Applier,
    delivery: Delivery,
    /// Of the newest batch.
    log_time: LogTime,
    /// That of a batch that has begun and not ended.
    stamp: Option<warlock_store::Stamp>,
    /// Of the next batch.
    pub(crate) options: BatchOptions,
    /// It applies what an earlier start has, which has logged what there was to say.
    pub(crate) is_repeating: bool,
}

impl Machine {
    /// The state at `log_time`, for the clients of `workers` I/O workers.
    #[must_use]
    pub fn new(mut applier: Applier, log_time: LogTime, workers: usize) -> Self {
        applier.set_observer(Box::new(Recorder::default()));
        let (delivery, options) = (Delivery::new(workers), BatchOptions::default());
        Self { applier, delivery, log_time, stamp: None, options, is_repeating: false }
    }

    /// Sets how much memory this node spends on replies.
    pub const fn limit_replies(&mut self, limits: ReplyLimits) {
        self.delivery.outboxes.limits = limits;
    }

    /// Sets the clock by which commands are timed for `INFO` and the slow log. Without one they
    /// take no time.
    pub fn time_by(&mut self, clock: fn() -> Instant) {
        recorder(&mut self.applier).set_clock(clock);
    }

    /// Sets who is told which entry is being applied.
    pub fn track_by(&mut self, tracker: Box<dyn Tracker>) {
        self.delivery.tracker = tracker;
    }

    /// The state machine, to take a snapshot of or to restore one to.
    pub const fn applier(&mut self) -> &mut Applier {
        &mut self.applier
    }

    pub(crate) fn timesheet(&mut self) -> &mut Timesheet {
        &mut recorder(&mut self.applier).timesheet
    }

    /// Takes the answers to the I/O workers.
    pub(crate) fn answers(&mut self) -> impl Iterator<Item = (usize, Answer)> {
        self.delivery.answers.drain(..)
    }

    /// Whether `batch` may take long, or has at least `bytes` bytes.
    pub(crate) fn is_long(&self, batch: &Batch, bytes: usize) -> bool {
        let (time_us, entries) = (batch.stamp().log_time.micros(), batch.entries().map(|it| it.1));
        batch.as_bytes().len() >= bytes || self.applier.may_take_long(time_us, entries)
    }

    /// Applies a decided batch (P5) for which no client waits.
    pub fn replay(&mut self, slot: Slot, batch: Batch) {
        self.replay_for_outcome(slot, batch);
    }

    pub(crate) fn replay_for_outcome(&mut self, slot: Slot, batch: Batch) -> BatchOutcome {
        let decided = Decided { slot, batch, tickets: Vec::new(), chunks: Vec::new() };
        let outcome = self.go_on(&decided, None);
        self.delivery.answers.clear();
        outcome.expect("a batch without a limit of fuel is applied whole")
    }

    fn go_on(&mut self, decided: &Decided, fuel: Option<u64>) -> Option<BatchOutcome> {
        let (Decided { slot, batch, .. }, before) = (decided, self.feature_version());
        self.delivery.tracker.begin(*slot, batch);
        let stamp = self.stamp.take().unwrap_or_else(|| self.begin(*slot, batch));
        let proposals = batch.entries().enumerate().map(|(index, (origin, entries))| {
            let (name, is_own) = (name_of(origin), decided.chunk(index).is_some());
            warlock_store::Proposal { entries, origin: process_of(origin), name, is_own }
        });
        let mut replies = BatchDelivery::new(&mut self.delivery, decided);
        let options = BatchOptions { fuel, ..self.options };
        let outcome = self.applier.apply_batch(stamp, proposals, options, &mut replies);
        if self.feature_version() > before && !self.is_repeating {
            tracing::info!(%slot, "{} is in force", self.feature_version());
        }
        if outcome.as_ref().is_some_and(|it| it.has_damage) {
            tracing::error!(%slot, "{MALFORMED}");
        }
        match outcome {
            Some(_) => self.delivery.hand_over(&mut self.applier),
            None => self.stamp = Some(stamp),
        }
        self.delivery.tracker.end();
        outcome
    }

    fn begin(&mut self, slot: Slot, batch: &Batch) -> warlock_store::Stamp {
        self.options.event_bytes = Some(self.delivery.outboxes.begin_batch());
        self.delivery.logged_slot = (!self.is_repeating).then_some(slot);
        recorder(&mut self.applier).monitor(self.options.is_monitored);
        // A gap filled later may carry a later stamp than the recovered slots behind it.
        let (stamp, master) = (batch.stamp(), self.log_time.run().master);
        self.log_time = self.log_time.then(stamp.log_time);
        let has_new_master = self.log_time.run().master != master;
        warlock_store::Stamp {
            slot: slot.position(),
            log_time_us: self.log_time.micros(),
            date_ahead_us: self.log_time.date_ahead(),
            seed: stamp.seed,
            feature_version: stamp.feature_version.number(),
            master: self.log_time.run().master.node.number(),
            has_new_master,
            follows_unconfirmed_outage: has_new_master && self.log_time.run().is_unconfirmed(),
        }
    }

    /// The connections of this node that have postponed entries.
    pub(crate) fn postponed(&self) -> impl Iterator<Item = PostponedQueue> {
        self.applier.status().clients.own_postponed().map(|(connection, is_paused)| {
            PostponedQueue { connection, worker: self.delivery.owed.worker(connection), is_paused }
        })
    }

    pub(crate) const fn workers(&self) -> usize {
        self.delivery.outboxes.workers()
    }

    /// Log time of the newest batch applied.
    #[must_use]
    pub const fn log_time(&self) -> LogTime {
        self.log_time
    }

    /// The feature version in force.
    #[must_use]
    pub fn feature_version(&self) -> FeatureVersion {
        FeatureVersion::new(self.applier.status().feature_version)
    }

    /// Takes the log time of a snapshot that has replaced the state. It covers the slots that may
    /// have executed the postponed entries, so these get `-UNKNOWN`.
    pub fn restored(&mut self, log_time: LogTime) {
        self.log_time = log_time;
        self.delivery.give_up_postponed(&mut self.applier);
    }
}

/// The start of a node that a proposal comes from. Another cluster may have had the same id and
/// count of starts, and this one may have begun with its backup.
fn process_of(origin: Origin) -> Process {
    let [a, b, c, d, e, f, g, h, ..] = origin.incarnation.bits().to_be_bytes();
    let directory = u64::from_be_bytes([a, b, c, d, e, f, g, h]);
    Process { node: origin.node.number(), start: directory ^ (origin.sequence >> SEQUENCE_BITS) }
}

#[cfg(test)]
mod tests {
    use warlock_paxos::{Incarnation, NodeId, Proposal, Stamp};
    use warlock_resp::Protocol;
    use warlock_store::access::{Act, Change, UsersChange};
    use warlock_store::conformance::{Draw, with_request};
    use warlock_store::{COMMANDS, Class, Directive, Event, Transaction, entry};

    use super::*;
    use crate::api::worker::{Caller, ConnectionId, Delivery};

    fn machine() -> (Machine, Reader) {
        let (applier, reader) = warlock_store::new(4);
        (Machine::new(applier, LogTime::ZERO, 1), reader)
    }

    /// What front ends write: commands, a transaction, parts of a command.
    fn proposals() -> Vec<Vec<u8>> {
        let mut commands = Vec::new();
        for line in ["SET key value", "APPEND key more", "RPUSH list one two", "INCR n"] {
            let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
            entry::encode(entry::Head::command(1), words.into_iter(), &mut commands);
        }
        let (mut transaction, mut entries, mut spans) =
            (Transaction::default(), Entries::new(&commands), RequestSpans::default());
        while let Some(Ok((_, request))) = entries.next(&mut spans) {
            transaction.push(1, &request);
        }
        transaction.watch(0, b"key", 1);
        let mut whole = Vec::new();
        entry::encode(entry::Head::of(Kind::Transaction), transaction.words(), &mut whole);
        let mut parts = Vec::new();
        let name = name_of(Origin { node: NODE, incarnation: Incarnation::new(1), sequence: 0 });
        for order in [
            Directive::Keep(&whole),
            Directive::Run(&name),
            Directive::Drop(&name),
            Directive::Reset(b"1"),
            Directive::Limit(&[0xff; 8]),
        ] {
            order.encode(&mut parts);
        }
        vec![commands, whole, parts]
    }

    const NODE: NodeId = NodeId::new(1);

    /// Commands of all kinds, alone and in transactions, each followed by a random choice.
    fn random_commands(draw: &mut Draw) -> (Vec<u8>, usize) {
        let specs = COMMANDS.iter().filter(|spec| !matches!(spec.class, Class::Connection(_)));
        let specs: Vec<_> = specs.collect();
        let script = "redis.call('SADD', 'pool', 1, 2, 3, 4) \
                      redis.call('SET', 'drawn', redis.call('SPOP', 'pool'))";
        let choice = ["EVAL", script, "0"].map(str::as_bytes);
        let (mut commands, count) = (Vec::new(), 8);
        for _ in 0..count {
            let mut transaction = Transaction::default();
            for _ in 0..draw.one(&[0, 0, 4]) {
                let words = draw.command(&specs);
                let words: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
                with_request(&words, |request| transaction.push(0, request));
                with_request(&choice, |request| transaction.push(1, request));
            }
            if transaction.is_empty() {
                let words = draw.command(&specs);
                let words = words.iter().map(Vec::as_slice);
                entry::encode(entry::Head::command(0), words, &mut commands);
            } else {
                entry::encode(
                    entry::Head::of(Kind::Transaction),
                    transaction.words(),
                    &mut commands,
                );
            }
            entry::encode(entry::Head::command(1), choice.into_iter(), &mut commands);
        }
        (commands, 2 * count)
    }

    #[test]
    fn nothing_local_to_a_node_changes_what_a_batch_does() {
        let mut draw = Draw(warlock_support::seeds::seed(7));
        let [(mut remote, remote_state), (mut local, local_state)] = [machine(), machine()];
        for slot in 1..warlock_support::seeds::size(250, 2_000) {
            let (commands, count) = random_commands(&mut draw);
            let origin = Origin { node: NODE, incarnation: Incarnation::new(1), sequence: slot };
            let log_time = LogTime::from_micros(slot * 1000);
            let stamp = Stamp { log_time, seed: slot, feature_version: FeatureVersion::FIRST };
            let proposal = Proposal { origin, commands: commands.clone().into() };
            let batch = Batch::new(stamp, &[proposal]);
            remote.replay(Slot::new(slot), batch.clone());

            let mut limit = || draw.one(&[1, 10, 100, usize::MAX]);
            let [undelivered_bytes, always_bytes] = [limit(), limit()];
            local.limit_replies(ReplyLimits { undelivered_bytes, always_bytes });
            local_state.limit_replies(limit());
            local.options.is_monitored = draw.one(&[false, true]);
            let protocol = draw.one(&[Protocol::Resp2, Protocol::Resp3]);
            let calls = vec![Caller { connection: ConnectionId(1), protocol }; count];
            let chunk = Chunk { entries: commands, calls, ..Chunk::default() };
            let (tickets, chunks) = (vec![(0, slot)], vec![chunk]);
            let decided = Decided { slot: Slot::new(slot), batch, tickets, chunks };
            let mut work = Work::new(Box::new(local), decided);
            if !work.run_with(draw.one(&[None, Some(0), Some(5000)])) {
                work.run();
            }
            local = *work.machine;
            assert_eq!(local_state.digest(), remote_state.digest(), "s{slot}");
        }
    }

    #[test]
    fn a_command_in_parts_is_judged_for_its_user_and_its_denial_is_reported() {
        let origin = Origin { node: NODE, incarnation: Incarnation::new(1), sequence: 1 };
        let (mut whole, mut commands) = (Vec::new(), Vec::new());
        let head = entry::Head { user: entry::User(2), ..entry::Head::command(0) };
        entry::encode(head, ["SET", "b:1", "v"].map(str::as_bytes).into_iter(), &mut whole);
        let rules = ["on", "+@all", "~a:*"].map(Vec::from).into();
        let change = Change::Users(UsersChange::Set { name: "alice".to_owned(), rules });
        let (act, name) = (Act::of_node("", vec![change]).encode(), name_of(origin));
        for directive in [Directive::Admin(&act), Directive::Keep(&whole), Directive::Run(&name)] {
            directive.encode(&mut commands);
        }
        let (log_time, feature_version) = (LogTime::from_micros(1), FeatureVersion::new(2));
        let proposal = Proposal { origin, commands: commands.clone().into() };
        let batch = Batch::new(Stamp { log_time, seed: 1, feature_version }, &[proposal]);
        let caller = |id| Caller { connection: ConnectionId(id), protocol: Protocol::Resp2 };
        let calls = vec![caller(1), caller(2)];
        let chunk = Chunk { entries: commands, calls, ..Chunk::default() };
        let (tickets, chunks) = (vec![(0, 1)], vec![chunk]);
        let (machine, reader) = machine();
        let mut work =
            Work::new(Box::new(machine), Decided { slot: Slot::new(1), batch, tickets, chunks });
        work.run();
        let Some((_, Answer::Replies(replies))) = work.machine.answers().last() else {
            panic!("no replies")
        };
        let mut delivered = Vec::new();
        replies.deliver(|delivery| match delivery {
            Delivery::Reply(id, bytes) => delivered.push((id.0, bytes[0])),
            Delivery::Event(Event::Denied(it)) => delivered.push((it.addressee.connection.0, b'!')),
            other @ (Delivery::Event(_) | Delivery::Postponed(..)) => panic!("{other:?}"),
        });
        assert_eq!((delivered, reader.keys(0)), (vec![(1, b'+'), (2, b'-'), (2, b'!')], 0));
    }

    /// A member may send anything, and what is decided is applied by all, at each start again.
    #[test]
    fn damaged_commands_in_the_log_end_no_node_and_mean_the_same_to_all() {
        let (mut machines, mut seed) = ([machine(), machine()], warlock_support::seeds::seed(1));
        let mut draw = |end: usize| {
            seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            usize::try_from(seed >> 33).expect("31 bits") % end
        };
        let sound = proposals();
        for slot in 1..20_000 {
            let mut commands = sound[draw(sound.len())].clone();
            for _ in 0..draw(3) {
                let place = draw(commands.len());
                commands[place] = u8::try_from(draw(256)).expect("a byte");
            }
            let origin = Origin { node: NODE, incarnation: Incarnation::new(1), sequence: slot };
            let stamp = Stamp {
                log_time: LogTime::from_micros(slot),
                seed: slot,
                feature_version: FeatureVersion::FIRST,
            };
            let batch = Batch::new(stamp, &[Proposal { origin, commands: commands.into() }]);
            let digests = machines.each_mut().map(|(machine, reader)| {
                _ = machine.is_long(&batch, usize::MAX);
                machine.replay(Slot::new(slot), batch.clone());
                reader.digest()
            });
            assert_eq!(digests[0], digests[1], "s{slot}");
        }
    }
}
