//! Applies decided batches to the state machine, and gathers the replies for the workers.
//!
//! Most batches take microseconds, less than a hand-over, and are applied where the roles run. One
//! that may take long becomes a [`Work`] for another thread.

mod executor;
mod outboxes;
mod owed;
pub(crate) mod recorder;
mod resuming;
pub(crate) mod timesheet;

use std::mem;
use std::sync::Arc;

use warlock_paxos::{Batch, FeatureVersion, Instant, LogTime, NodeId, Origin, Slot};
use warlock_resp::{ReplyWriter, RequestSpans};
use warlock_store::entry::{Entries, GroupSpans, Kind};
use warlock_store::limits::LOOKED_AHEAD;
use warlock_store::{
    Addressee, Applied, Applier, Directive, Event, Feature, Fetch, Observer as _, Pressure,
    Process, Reader, Version, WriteBack,
};

use self::executor::{Executor, MALFORMED};
pub use self::outboxes::ReplyLimits;
pub(crate) use self::outboxes::refusal;
use self::outboxes::{Outboxes, Recipient};
use self::owed::OwedReplies;
use self::recorder::Recorder;
use self::timesheet::Timesheet;
use crate::api::worker::{Answer, Bulletin, Caller, Chunk};
use crate::apply::tracker::{Position, Tracker};
use crate::limits::SEQUENCE_BITS;

/// Answers to I/O workers, each with the index of its worker.
type Answers = Vec<(usize, Answer)>;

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

/// A batch that may take long, with the state machine that it is for.
///
/// What comes behind it in the log waits, as it must; elections, leases and the log itself go on.
#[derive(Debug)]
pub struct Work {
    pub(crate) machine: Box<Machine>,
    pub(crate) decided: Decided,
    /// Log time before the batch.
    pub(crate) began: LogTime,
    pub(crate) progress: Progress,
    pub(crate) answers: Answers,
}

impl Work {
    pub(crate) fn new(mut machine: Box<Machine>, decided: Decided) -> Self {
        let (began, answers) = (machine.executor.log_time, mem::take(&mut machine.spare_answers));
        Self { machine, decided, began, progress: Progress::default(), answers }
    }

    /// What the batch needs from an engine for other nodes' clients. Local ones fetched their own.
    #[must_use]
    pub fn fetch(&self, store: &Reader) -> Option<Fetch> {
        let (mut fetch, mut spans) = (store.fetch()?, RequestSpans::default());
        for (index, proposal) in self.decided.batch.proposals().into_iter().enumerate() {
            if self.decided.tickets.iter().any(|(own, _)| *own == index) {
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
        self.progress.fuel = fuel;
        self.machine.go_on(&self.decided, &mut self.progress, &mut self.answers)
    }
}

/// How far a batch is applied.
#[derive(Debug, Default)]
pub(crate) struct Progress {
    /// The proposal, and the entry in that, with which to go on; `None` before the start.
    next: Option<(usize, usize)>,
    /// What scripts may still cost, if they must not take long.
    fuel: Option<u64>,
    /// How many commands were executed.
    pub(crate) commands: u64,
    /// Why the engine could not take the changes before this batch. The node must stop.
    pub(crate) engine_error: Option<String>,
    /// What the master has chosen to evict after this batch.
    pub(crate) victims: Option<Vec<u8>>,
}

/// The state machine, and the replies that have not been handed to the workers yet.
#[derive(Debug)]
pub struct Machine {
    executor: Executor,
    outboxes: Outboxes,
    owed: OwedReplies,
    spans: RequestSpans,
    group_spans: GroupSpans,
    /// Empty; kept to reuse its allocation.
    pub(crate) spare_answers: Answers,
    /// It applies what an earlier start has, which has logged what there was to say.
    pub(crate) is_repeating: bool,
    /// This node is the master. It chooses where the batch runs, as that may read from a disk.
    pub(crate) chooses_victims: bool,
}

impl Machine {
    /// The state at `log_time`, for the clients of `workers` I/O workers.
    #[must_use]
    pub fn new(mut applier: Applier, log_time: LogTime, workers: usize) -> Self {
        applier.set_observer(Box::new(Recorder::default()));
        Self {
            executor: Executor::new(applier, log_time),
            outboxes: Outboxes::new(workers),
            owed: OwedReplies::default(),
            spans: RequestSpans::default(),
            group_spans: GroupSpans::default(),
            spare_answers: Vec::new(),
            is_repeating: false,
            chooses_victims: false,
        }
    }

    /// Sets how much memory this node spends on replies.
    pub const fn limit_replies(&mut self, limits: ReplyLimits) {
        self.outboxes.limits = limits;
    }

    /// Sets the clock by which commands are timed for `INFO` and the slow log. Without one they
    /// take no time.
    pub fn time_by(&mut self, clock: fn() -> Instant) {
        self.recorder().set_clock(clock);
    }

    /// Sets who is told which entry is being applied.
    pub fn track_by(&mut self, tracker: Box<dyn Tracker>) {
        self.executor.tracker = tracker;
    }

    /// Sets whether monitors are shown the commands of the next batch.
    pub(crate) fn monitor(&mut self, is_monitored: bool) {
        self.executor.applier.observe_all(is_monitored);
        self.recorder().monitor(is_monitored);
    }

    /// The state machine, to take a snapshot of or to restore one to.
    pub const fn applier(&mut self) -> &mut Applier {
        &mut self.executor.applier
    }

    pub(crate) const fn timesheet(&mut self) -> &mut Timesheet {
        &mut self.executor.timesheet
    }

    /// Whether `batch` may take long: it has at least `bytes` bytes, or a heavy command.
    pub(crate) fn is_long(&mut self, batch: &Batch, bytes: usize) -> bool {
        let (applier, time_us) = (&self.executor.applier, batch.stamp().log_time.micros());
        if batch.as_bytes().len() >= bytes
            || applier.is_crowded()
            || applier.may_end_large_lease(time_us)
            || applier.may_restart_many_leases(time_us)
        {
            return true;
        }
        let (has_blocked, spans) = (self.executor.applier.has_blocked(), &mut self.spans);
        batch.entries().any(|(_, commands)| warlock_store::is_heavy(commands, has_blocked, spans))
    }

    /// Applies a decided batch (P5) for which no client waits.
    pub fn replay(&mut self, slot: Slot, batch: Batch) {
        let decided = Decided { slot, batch, tickets: Vec::new(), chunks: Vec::new() };
        self.go_on(&decided, &mut Progress::default(), &mut Vec::new());
    }

    /// Says whether it has come to the end of the batch.
    fn go_on(&mut self, decided: &Decided, progress: &mut Progress, out: &mut Answers) -> bool {
        let Decided { slot, batch, tickets, chunks } = decided;
        self.executor.tracker.begin(*slot, batch);
        if progress.next.is_none() {
            progress.engine_error = self.make_room().err().map(|error| error.to_string());
            let before = self.feature_version();
            let has_budget = Version::new(before.number()).has(Feature::Postponement);
            self.executor.applier.limit_events(self.outboxes.begin_batch(has_budget));
            self.executor.begin_batch(*slot, batch);
            if self.feature_version() > before && !self.is_repeating {
                tracing::info!(%slot, "{} is in force", self.feature_version());
            }
        }
        let (first, skipped) = progress.next.unwrap_or_default();
        let mut waiting = tickets.iter().zip(chunks).peekable();
        let mut proposals = batch.entries().enumerate();
        while let Some((index, proposal)) = proposals.next() {
            let is_own =
                |index: usize| tickets.binary_search_by_key(&index, |(own, _)| *own).is_ok();
            let later = proposals.clone().map(|(index, (_, it))| (Entries::new(it), is_own(index)));
            let chunk = waiting.next_if(|((waiting, _), _)| *waiting == index).map(|(_, it)| it);
            let skipped = if index == first { skipped } else { 0 };
            if index >= first
                && let Some(entry) =
                    self.apply_commands((index, proposal, chunk), later, skipped, progress, out)
            {
                progress.next = Some((index, entry));
                self.executor.time_for(None);
                self.executor.tracker.end();
                return false;
            }
        }
        self.executor.time_for(None);
        self.executor.tracker.reach(Position::Upkeep);
        if self.executor.applier.has_postponed() && self.executor.applier.find_due() {
            // Nothing in the batch shows how long they take.
            if progress.fuel.is_some() {
                progress.next = Some((usize::MAX, 0));
                self.executor.tracker.end();
                return false;
            }
            self.resume_due(out);
        }
        self.executor.applier.end_batch();
        if self.chooses_victims {
            progress.victims = self.executor.applier.choose_victims();
        }
        self.hand_over(out);
        self.executor.tracker.end();
        true
    }

    /// Waits for the engine if it does not keep up with the changes.
    fn make_room(&self) -> std::io::Result<()> {
        let applier = &self.executor.applier;
        let job = applier.writing_back().filter(|_| applier.pressure() == Pressure::Full);
        job.map_or(Ok(()), WriteBack::write)
    }

    /// The node that asked for a reset since the last call, and whether that is allowed.
    pub fn take_reset(&mut self) -> Option<(NodeId, bool)> {
        let (node, is_allowed) = self.executor.reset.take()?;
        let number = u16::from_le_bytes(node.try_into().ok()?);
        Some((NodeId::new(number), is_allowed))
    }

    /// The nodes that have said, since the last call, that they reach the master by way of others.
    pub(crate) fn take_relayed(&mut self) -> Vec<NodeId> {
        mem::take(&mut self.executor.relayed)
    }

    pub(crate) const fn workers(&self) -> usize {
        self.outboxes.workers()
    }

    /// Log time of the newest batch applied.
    #[must_use]
    pub const fn log_time(&self) -> LogTime {
        self.executor.log_time
    }

    /// The feature version in force.
    #[must_use]
    pub fn feature_version(&self) -> FeatureVersion {
        FeatureVersion::new(self.executor.applier.feature_version())
    }

    /// Takes the log time of a snapshot that replaced the state, of which it is a part.
    pub const fn restored(&mut self, log_time: LogTime) {
        self.executor.log_time = log_time;
    }

    /// Applies a proposal after its `skipped` entries. Returns the index of one that needs more
    /// fuel. `later` are the following proposals, each with whether it is from this node.
    fn apply_commands<'p>(
        &mut self,
        (number, (origin, commands), chunk): (usize, (Origin, &'p [u8]), Option<&Chunk>),
        later: impl Iterator<Item = (Entries<'p>, bool)> + Clone,
        skipped: usize,
        progress: &mut Progress,
        out: &mut Answers,
    ) -> Option<usize> {
        let mut spans = mem::take(&mut self.group_spans);
        let mut entries = Entries::new(commands);
        let mut calls = chunk.map(|chunk| (chunk.worker, chunk.calls.iter()));
        if let Some(chunk) = chunk.filter(|_| skipped == 0) {
            self.outboxes.reserve(chunk);
        }
        self.executor.applier.begin_proposal(process_of(origin), chunk.is_some());
        self.recorder().begin_proposal(origin.node, chunk.map(|it| &it.remarks));
        for first in (0_usize..).step_by(LOOKED_AHEAD) {
            self.executor.tracker.reach(Position::From(number, first));
            let Some(group) = entries.next_group(&mut spans) else { break };
            let Ok(group) = group else {
                tracing::error!(?origin, "{MALFORMED}");
                break;
            };
            self.executor.applier.look_ahead(group);
            for ((&head, request), index) in group.entries().zip(first..) {
                if self.executor.applier.may_send_ahead() {
                    self.executor.tracker.reach(Position::From(number, index));
                    let rest = (group.walk_from(index - first), chunk.is_some());
                    self.executor.applier.send_ahead([rest].into_iter().chain(later.clone()));
                }
                self.executor.tracker.reach(Position::At(number, index));
                let directive = (head.kind == Kind::Directive).then(|| Directive::parse(&request));
                let is_asked = directive.is_none_or(Directive::is_answered);
                let recipient = calls.as_mut().filter(|_| is_asked).and_then(|(worker, calls)| {
                    Some(Recipient { worker: *worker, caller: *calls.next()?, postponed_as: None })
                });
                if index < skipped {
                    continue;
                }
                let (entry, fuel) = ((origin, head, &request), progress.fuel.as_mut());
                match self.answer(recipient, out, |it, reply| it.execute(entry, fuel, reply)) {
                    Applied::Done => {}
                    Applied::OutOfFuel => {
                        self.recorder().take_back();
                        return Some(index);
                    }
                    Applied::Postponed(id) => {
                        if let Some((recipient, chunk)) = recipient.zip(chunk) {
                            self.owed.insert(id, recipient, &chunk.remarks);
                        }
                    }
                }
                progress.commands += u64::from(is_asked);
            }
        }
        self.group_spans = spans;
        if let Some((worker, calls)) = calls {
            self.end_chunk(worker, calls.as_slice(), out);
        }
        None
    }

    /// Reports to the worker of a chunk, and answers the callers of its entries that were `lost`.
    fn end_chunk(&mut self, worker: usize, lost: &[Caller], out: &mut Answers) {
        if let Some(report) = self.recorder().take_report() {
            self.outboxes.report(worker, report);
        }
        for &caller in lost {
            self.refuse(Recipient { worker, caller, postponed_as: None }, MALFORMED, out);
        }
    }

    fn refuse(&mut self, recipient: Recipient, error: &str, out: &mut Answers) {
        _ = self.answer(Some(recipient), out, |_, reply| {
            reply.error(error);
            Applied::Done
        });
    }

    /// Runs an entry, and gives its reply to the client of this node that waits for it, if any.
    fn answer(
        &mut self,
        recipient: Option<Recipient>,
        out: &mut Answers,
        run: impl FnOnce(&mut Executor, &mut ReplyWriter<'_>) -> Applied,
    ) -> Applied {
        let events = self.executor.applier.events();
        let addressee =
            recipient.map(|it| Addressee { worker: it.worker, connection: it.caller.connection });
        self.executor.applier.begin_entry(addressee);
        let applied =
            self.outboxes.collect(recipient, events, |reply| run(&mut self.executor, reply));
        if recipient.is_some_and(|it| self.outboxes.is_full(it.worker)) {
            self.hand_over(out);
        }
        applied
    }

    fn recorder(&mut self) -> &mut Recorder {
        self.executor.applier.observer().expect("a machine is made with a recorder")
    }

    fn hand_over(&mut self, out: &mut Answers) {
        // The lines come first: a client may send its next command as soon as it has the reply.
        if let Some(lines) = self.recorder().take_lines().map(Arc::<[Bulletin]>::from) {
            out.extend((0..self.workers()).map(|it| (it, Answer::Told(Arc::clone(&lines)))));
        }
        let events = self.executor.applier.take_events();
        for event in events.iter().filter(|_| !self.is_repeating) {
            if let Event::Logged(line) | Event::Audited(_, line) = event {
                tracing::warn!(slot = self.executor.applier.slot(), "{line}");
            } else if let Event::Dropped { connection, entry, .. } = event {
                self.owed.take(*connection, *entry);
            }
        }
        self.outboxes.hand_over(events, out);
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
    use warlock_paxos::{Incarnation, Proposal, Stamp};
    use warlock_resp::Protocol;
    use warlock_store::access::{Act, Change, UsersChange};
    use warlock_store::conformance::{Draw, with_request};
    use warlock_store::{COMMANDS, Class, Transaction, entry};

    use super::*;
    use crate::api::worker::{ConnectionId, Delivery};
    use crate::apply::uploads::name_of;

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
            local.monitor(draw.one(&[false, true]));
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
        let Some((_, Answer::Replies(replies))) = work.answers.pop() else { panic!("no replies") };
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
                machine.is_long(&batch, usize::MAX);
                machine.replay(Slot::new(slot), batch.clone());
                reader.digest()
            });
            assert_eq!(digests[0], digests[1], "s{slot}");
        }
    }
}
