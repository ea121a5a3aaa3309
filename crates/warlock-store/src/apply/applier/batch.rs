//! Applies a decided batch. This is the only way in which the log changes the state.
//!
//! Every replica executes the same entries in the same way. What differs between replicas is in
//! [`BatchOptions`] and behind [`Replies`], and neither can change what an entry does.

use std::{io, mem};

use warlock_data::base::limits::{LOOKED_AHEAD, PART_NAME_LENGTH, PARTS};
use warlock_data::log::directive::Directive;
use warlock_data::log::entry::{Entries, GroupSpans, Head, Kind};
use warlock_keyspace::features::locks::Delay;
use warlock_keyspace::features::parts;
use warlock_keyspace::keyspace::clients::Process;
use warlock_keyspace::keyspace::state::Replaced;
use warlock_resp::{ReplyWriter, Request, RequestSpans};

use super::Applier;
use super::postponing::Applied;
use super::replies::{MALFORMED, Position, Replies, Source};

/// The length of a [proposal's name](Proposal::name), in bytes.
pub const NAME_LENGTH: usize = PART_NAME_LENGTH;

/// A batch with so many bytes of commands may have had no room for the next proposal. This is part
/// of the feature version, and therefore not derived from the master's limit.
const FULL_BYTES: usize = 120 * 1024;

/// The reply to a command whose first parts had expired when the last one came.
const PARTS_LOST: &str = "ERR the command took too long to arrive; it was not executed";

/// What the log says of a batch, beside its proposals.
#[derive(Clone, Copy, Debug, Default)]
pub struct Stamp {
    /// It must be the [next one](crate::Reader::next_slot).
    pub slot: u64,
    /// In microseconds since the Unix epoch. Keys whose deadline is not later are absent.
    pub log_time_us: u64,
    /// How far wall-clock time is ahead of log time.
    pub date_ahead_us: i64,
    /// The source of random choices. That of the first batch is also the secret that places keys.
    pub seed: u64,
    /// The least feature version. A version that is in force never falls.
    pub feature_version: u32,
    /// The node that is the master.
    pub master: u16,
    /// This is the first batch of that master.
    pub has_new_master: bool,
    /// The time since the last batch includes an outage that not every voter has confirmed.
    pub follows_unconfirmed_outage: bool,
}

/// The entries that one node has sent to the log together.
#[derive(Clone, Copy, Debug, Default)]
pub struct Proposal<'a> {
    /// The encoded entries.
    pub entries: &'a [u8],
    /// The process that has sent them.
    pub origin: Process,
    /// No two proposals have the same. A part of a long command is stored under it.
    pub name: [u8; NAME_LENGTH],
    /// It comes from the process of this replica, which waits for the replies.
    pub is_own: bool,
}

/// What a replica decides by itself for a batch.
#[derive(Clone, Copy, Debug, Default)]
pub struct BatchOptions {
    /// What scripts may cost in this call, if it must not take long.
    pub fuel: Option<u64>,
    /// The bytes of messages and invalidations beyond which all subscribers of this node are
    /// [dismissed](crate::Event::Dismissed).
    pub event_bytes: Option<usize>,
    /// The observer is told of the commands of all clients.
    pub is_monitored: bool,
    /// Each change of a key or lock causes an [`Event::Live`](crate::Event::Live).
    pub is_watched: bool,
    /// This is the master, which chooses the keys to evict. That may read from an engine.
    pub chooses_victims: bool,
}

/// What a node has to act on after a batch.
#[derive(Debug, Default)]
pub struct BatchOutcome {
    /// The number of commands that were executed or postponed.
    pub commands: u64,
    /// Why the engine could not take the changes before this batch. The node must stop.
    pub engine_error: Option<io::Error>,
    /// The rest of a proposal could not be decoded, and was left out.
    pub has_damage: bool,
    /// The node that has asked to discard its state, and whether it may.
    pub reset: Option<(u16, bool)>,
    /// The nodes that have said that they reach the master only by way of others.
    pub relayed: Vec<u16>,
    /// The databases that `FLUSHALL` and `FLUSHDB` have emptied, with the keys that each lost.
    pub emptied: Vec<(u8, u64)>,
    /// What the batch took out of the state as a whole. To drop it takes long.
    pub replaced: Option<Replaced>,
    /// The content of a [`Directive::Evict`] that the master should propose.
    pub victims: Option<Vec<u8>>,
}

/// How far the current batch is applied.
#[derive(Debug, Default)]
pub(super) struct Progress {
    /// The proposal, and the entry in it, with which the next call goes on.
    next: (usize, usize),
    fuel: Option<u64>,
    master: u16,
    spans: GroupSpans,
    pub(super) outcome: BatchOutcome,
}

impl Applier {
    /// Applies a batch (P5). Returns `None` if it has stopped before an entry that needs more than
    /// the fuel in `options`. The next call must then have the same batch, and goes on there.
    ///
    /// # Panics
    /// If the slot is not the next one, or if log time goes back.
    pub fn apply_batch<'p>(
        &mut self,
        stamp: Stamp,
        proposals: impl Iterator<Item = Proposal<'p>> + Clone,
        options: BatchOptions,
        replies: &mut impl Replies,
    ) -> Option<BatchOutcome> {
        if self.batch.is_none_or(|batch| batch.slot != stamp.slot) {
            self.progress.outcome.engine_error = self.engine().make_room().err();
            self.executor.observation.is_total = options.is_monitored;
            self.keyspace.state.events.is_watched = options.is_watched;
            options.event_bytes.inspect(|bytes| self.keyspace.state.events.limit(*bytes));
            self.begin(stamp, self.delay_of(stamp, proposals.clone()));
        }
        (self.progress.fuel, self.progress.master) = (options.fuel, stamp.master);
        let mut spans = mem::take(&mut self.progress.spans);
        let is_complete =
            self.apply_proposals(proposals, &mut spans, replies) && self.apply_postponed(replies);
        self.progress.spans = spans;
        self.executor.observation.switch_user(None);
        if !is_complete {
            return None;
        }
        replies.reach(Position::Upkeep);
        self.end();
        self.progress.next = (0, 0);
        let mut outcome = mem::take(&mut self.progress.outcome);
        let saving = &mut self.keyspace.state.saving;
        (outcome.emptied, outcome.replaced) =
            (mem::take(&mut saving.emptied), saving.replaced.take());
        if options.chooses_victims {
            outcome.victims = self.chooser.choose(&self.keyspace, self.is_evicting);
        }
        Some(outcome)
    }

    /// How long the entries have waited for the log. Only a batch that may end a lease needs that.
    fn delay_of<'p>(
        &self,
        stamp: Stamp,
        proposals: impl Iterator<Item = Proposal<'p>> + Clone,
    ) -> Delay {
        if !self.locks.may_reprieve(stamp.log_time_us) {
            return Delay::default();
        }
        let is_full = proposals.clone().map(|it| it.entries.len()).sum::<usize>() >= FULL_BYTES;
        let mut spans = RequestSpans::default();
        let arrivals =
            proposals.filter_map(|it| Entries::new(it.entries).oldest_arrival_us(&mut spans));
        Delay { oldest_us: arrivals.min(), is_full, is_timed: true, ..Delay::default() }
    }

    /// Returns whether it has come to their end.
    fn apply_proposals<'p>(
        &mut self,
        proposals: impl Iterator<Item = Proposal<'p>> + Clone,
        spans: &mut GroupSpans,
        replies: &mut impl Replies,
    ) -> bool {
        let mut proposals = proposals.enumerate().skip(self.progress.next.0);
        while let Some((number, proposal)) = proposals.next() {
            self.begin_origin(proposal.origin, proposal.is_own);
            replies.begin(Source::Proposal { index: number, node: proposal.origin.node }, self);
            let (skipped, mut entries) = (self.progress.next.1, Entries::new(proposal.entries));
            for first in (0_usize..).step_by(LOOKED_AHEAD) {
                replies.reach(Position::From(number, first));
                let Some(group) = entries.next_group(spans) else { break };
                let Ok(group) = group else {
                    self.progress.outcome.has_damage = true;
                    break;
                };
                self.prefetch(group);
                for ((&head, request), index) in group.entries().zip(first..) {
                    if index < skipped {
                        continue;
                    }
                    if self.may_execute_ahead() {
                        replies.reach(Position::From(number, index));
                        let rest = (group.walk_from(index - first), proposal.is_own);
                        let later =
                            proposals.clone().map(|(_, it)| (Entries::new(it.entries), it.is_own));
                        self.execute_ahead([rest].into_iter().chain(later));
                    }
                    replies.reach(Position::At(number, index));
                    if self.answer(&proposal, head, &request, replies) == Applied::OutOfFuel {
                        self.executor.observation.take_back();
                        self.progress.next = (number, index);
                        return false;
                    }
                }
            }
            self.progress.next = (number + 1, 0);
            replies.end(self);
        }
        true
    }

    /// Applies one entry of a proposal, and hands its reply over.
    #[inline(always)]
    fn answer(
        &mut self,
        proposal: &Proposal<'_>,
        head: Head,
        request: &Request<'_>,
        replies: &mut impl Replies,
    ) -> Applied {
        if head.kind == Kind::Directive {
            return self.answer_directive(proposal, head, request, replies);
        }
        self.executor.observation.switch_user(Some(head.user));
        let mut fuel = self.progress.fuel;
        let applied = self
            .reply(replies, true, |it, reply| it.apply_entry(head, request, reply, fuel.as_mut()));
        self.progress.fuel = fuel;
        self.progress.outcome.commands += u64::from(applied != Applied::OutOfFuel);
        applied
    }

    #[inline(never)]
    fn answer_directive(
        &mut self,
        proposal: &Proposal<'_>,
        head: Head,
        request: &Request<'_>,
        replies: &mut impl Replies,
    ) -> Applied {
        self.executor.observation.switch_user(None);
        let (directive, is_asked) =
            (self.directive(request), Directive::parse(request).is_answered());
        self.progress.outcome.commands += u64::from(is_asked);
        if let Directive::Run(names) = directive {
            return self.answer_parts(names, replies);
        }
        if directive.is_step(proposal.origin.node == self.progress.master) {
            return self
                .reply(replies, is_asked, |it, reply| it.apply_entry(head, request, reply, None));
        }
        self.reply(replies, is_asked, |it, reply| {
            it.direct(directive, Some(proposal), reply);
            Applied::Done
        })
    }

    /// Executes the command that came in the parts with these names.
    fn answer_parts(&mut self, names: &[u8], replies: &mut impl Replies) -> Applied {
        let whole =
            parts::take(&mut self.keyspace.scope(PARTS), names.as_chunks::<NAME_LENGTH>().0);
        let mut spans = RequestSpans::default();
        let entry = whole.as_ref().map(|whole| Entries::new(whole).next(&mut spans));
        let Some(Some(Ok((head, request)))) = entry else {
            let error = if entry.is_some() { MALFORMED } else { PARTS_LOST };
            return self.reply(replies, true, |_, reply| {
                reply.error(error);
                Applied::Done
            });
        };
        self.reach_stored(head, request, replies);
        self.reply(replies, true, |it, reply| it.apply_entry(head, &request, reply, None))
    }

    /// Applies the postponed entries that are due. Nothing in the batch shows how long they take,
    /// so a call with fuel leaves them to the next one, and returns `false`.
    fn apply_postponed(&mut self, replies: &mut impl Replies) -> bool {
        if self.keyspace.state.clients.postponed.is_empty() {
            return true;
        }
        self.executor.observation.switch_user(None);
        replies.reach(Position::Upkeep);
        if self.rank_due() && self.progress.fuel.is_some() {
            return false;
        }
        let mut spans = RequestSpans::default();
        while let Some(due) = self.pop_due() {
            let (head, request) = due.decode(&mut spans);
            self.reach_stored(head, request, replies);
            let (node, connection) = (due.origin.node, head.caller.map(|it| it.connection));
            replies.begin(Source::Postponed { id: due.id, node, connection }, self);
            _ = self.reply(replies, true, |it, reply| it.apply_due(due, reply));
            replies.end(self);
        }
        true
    }

    fn reach_stored(&mut self, head: Head, request: Request<'_>, replies: &mut impl Replies) {
        self.executor.observation.switch_user((head.kind != Kind::Directive).then_some(head.user));
        replies.reach_stored(head, request);
    }

    #[inline(always)]
    fn reply(
        &mut self,
        replies: &mut impl Replies,
        is_asked: bool,
        run: impl FnOnce(&mut Self, &mut ReplyWriter<'_>) -> Applied,
    ) -> Applied {
        replies.answer(self, is_asked, |applier, addressee, reply| {
            applier.set_addressee(addressee);
            run(applier, reply)
        })
    }
}
