//! Executes the entries of the log.
//!
//! Every replica has to do exactly the same here, so this module sees only the state and the log.
//! It writes replies, and does not know who gets them or whether there is room for them.

use warlock_paxos::{Batch, LogTime, NodeId, Origin, Slot};
use warlock_resp::{ReplyWriter, Request, RequestSpans};
use warlock_store::entry::{Entries, Head, Kind, User};
use warlock_store::{Applied, Applier, Directive};

use super::timesheet::Timesheet;
use crate::apply::tracker::{Tracker, Untracked, command_names};
use crate::apply::uploads::{NAME_LENGTH, name_of};

/// The reply to a damaged or forged entry. On all nodes alike it does nothing, and stops none.
pub(super) const MALFORMED: &str =
    "ERR the command was damaged on its way into the log; it was not executed";

/// The reply to a command whose first parts had been forgotten when the last one came.
const PARTS_LOST: &str = "ERR the command took too long to arrive; it was not executed";

/// A batch with so many bytes of commands may have had no room for the next proposal. This is part
/// of the feature version, and therefore not derived from the master's limit.
const FULL_BYTES: usize = 120 * 1024;

/// The replicated state, with what directives have asked of the nodes.
#[derive(Debug)]
pub(super) struct Executor {
    pub(super) applier: Applier,
    /// Of the newest batch.
    pub(super) log_time: LogTime,
    /// Which node asked to forget its state, and whether it may.
    pub(super) reset: Option<(Vec<u8>, bool)>,
    /// Nodes that have said that they reach the master only by way of others.
    pub(super) relayed: Vec<NodeId>,
    pub(super) tracker: Box<dyn Tracker>,
    pub(super) timesheet: Timesheet,
}

impl Executor {
    pub(super) fn new(applier: Applier, log_time: LogTime) -> Self {
        Self {
            applier,
            log_time,
            reset: None,
            relayed: Vec::new(),
            tracker: Box::new(Untracked),
            timesheet: Timesheet::default(),
        }
    }

    /// Has the time from now on count for this user, or for none.
    #[inline]
    pub(super) fn time_for(&mut self, user: Option<User>) {
        if self.timesheet.user() != user {
            self.switch_user(user);
        }
    }

    #[inline(never)]
    fn switch_user(&mut self, user: Option<User>) {
        let recorder = self.applier.observer().expect("a machine is made with a recorder");
        self.timesheet.switch(user, recorder);
    }

    pub(super) fn begin_batch(&mut self, slot: Slot, batch: &Batch) {
        let stamp = batch.stamp();
        // A gap filled later may carry a later stamp than the recovered slots behind it.
        let master = self.log_time.run().master;
        self.log_time = self.log_time.then(stamp.log_time);
        if self.log_time.run().master != master {
            self.applier.note_new_master();
        }
        if self.applier.may_end_lease(self.log_time.micros()) {
            let (proposals, mut spans) = (batch.proposals(), RequestSpans::default());
            let bytes: usize = proposals.iter().map(|it| it.commands.len()).sum();
            let entries = proposals.iter().map(|it| Entries::new(&it.commands));
            let oldest_us = entries.filter_map(|it| it.oldest_arrival_us(&mut spans)).min();
            self.applier.note_waiting(oldest_us, bytes >= FULL_BYTES);
        }
        self.applier.request_feature_version(stamp.feature_version.number());
        self.applier.set_date_ahead(self.log_time.date_ahead());
        self.applier.begin_batch(slot.position(), self.log_time.micros(), stamp.seed);
    }

    /// Executes one entry; with `fuel`, only if its scripts need no more than that.
    pub(super) fn execute(
        &mut self,
        (origin, head, request): (Origin, Head, &Request<'_>),
        fuel: Option<&mut u64>,
        reply: &mut ReplyWriter<'_>,
    ) -> Applied {
        if head.kind == Kind::Directive {
            self.time_for(None);
            let directive = self.applier.directive(request);
            if let Directive::Run(names) = directive {
                return self.run_parts(names, reply);
            }
            if self.follow(directive, origin, reply) {
                return Applied::Done;
            }
        } else {
            self.time_for(Some(head.user));
        }
        self.applier.apply_or_postpone(head, request, reply, fuel)
    }

    /// Does what a directive wants of the node; says whether that is all.
    fn follow(
        &mut self,
        directive: Directive<'_>,
        from: Origin,
        reply: &mut ReplyWriter<'_>,
    ) -> bool {
        match directive {
            Directive::Keep(part) => self.applier.keep_part(&name_of(from), part),
            Directive::Drop(names) => {
                drop(self.applier.take_parts(names.chunks_exact(NAME_LENGTH)));
            }
            Directive::Reset(node) => {
                self.reset = Some((node.to_vec(), self.applier.allow_reset(node)));
            }
            Directive::Nothing => reply.error(MALFORMED),
            // What a deposed master did not hear is ignored.
            Directive::Absent(_) | Directive::Overdue(_) => {
                return from.node != self.log_time.run().master.node;
            }
            Directive::Relayed => {
                self.relayed.push(from.node);
                return false;
            }
            // A new directive is also listed in the store's `legacy.rs`.
            Directive::Limit(_)
            | Directive::Configure(_)
            | Directive::Admin(_)
            | Directive::Address(_)
            | Directive::Modules(_)
            | Directive::Evict(_)
            | Directive::Track
            | Directive::Watch(_)
            | Directive::TimeOut(_)
            | Directive::Unblock(_)
            | Directive::Cancel(_)
            | Directive::Resume(_)
            | Directive::Run(_)
            | Directive::Alive(_)
            | Directive::Awaited(_)
            | Directive::Present => return false,
        }
        true
    }

    /// Executes a command that came in parts with these names.
    fn run_parts(&mut self, names: &[u8], reply: &mut ReplyWriter<'_>) -> Applied {
        let whole = self.applier.take_parts(names.chunks_exact(NAME_LENGTH));
        let mut spans = RequestSpans::default();
        match whole.as_ref().map(|whole| Entries::new(whole).next(&mut spans)) {
            Some(Some(Ok((head, request)))) => {
                self.time_for((head.kind != Kind::Directive).then_some(head.user));
                self.tracker.reach_assembled(command_names(head, request));
                return self.applier.apply_or_postpone(head, &request, reply, None);
            }
            Some(_) => reply.error(MALFORMED),
            None => reply.error(PARTS_LOST),
        }
        Applied::Done
    }
}
