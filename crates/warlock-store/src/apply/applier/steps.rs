//! The steps of [`Applier::apply_batch`] one by one, so that a test can look between them. The
//! programs are built without this module.

use warlock_data::base::limits::PARTS;
use warlock_data::base::version::FEATURE_VERSION;
use warlock_data::log::directive::Directive;
use warlock_data::log::entry::{Entries, Head};
use warlock_keyspace::features::clients::offers::Living;
use warlock_keyspace::features::locks::Delay;
use warlock_keyspace::features::parts;
use warlock_keyspace::keyspace::clients::Process;
use warlock_keyspace::keyspace::refusals::Addressee;
use warlock_keyspace::keyspace::state::Replaced;
use warlock_resp::{Protocol, ReplyWriter, Request};

use super::Applier;
use super::batch::Stamp;
use super::postponing::Applied;
use super::resuming::DueEntry;
use crate::apply::budget::EntryCost;

/// What a test has said of the next batch.
#[derive(Debug)]
pub(super) struct Upcoming {
    stamp: Stamp,
    delay: Delay,
}

impl Default for Upcoming {
    fn default() -> Self {
        let stamp = Stamp { feature_version: FEATURE_VERSION, ..Stamp::default() };
        Self { stamp, delay: Delay::default() }
    }
}

#[expect(missing_docs, reason = "each sets a field of a batch, or calls one of its steps")]
impl Applier {
    pub const fn request_feature_version(&mut self, version: u32) {
        self.upcoming.stamp.feature_version = version;
    }

    pub const fn set_date_ahead(&mut self, microseconds: i64) {
        self.upcoming.stamp.date_ahead_us = microseconds;
    }

    pub const fn note_new_master(&mut self) {
        self.upcoming.stamp.has_new_master = true;
    }

    /// Makes the next batch the first of a master that began after an unconfirmed outage.
    pub const fn note_unconfirmed_outage(&mut self) {
        self.upcoming.stamp.has_new_master = true;
        self.upcoming.stamp.follows_unconfirmed_outage = true;
    }

    pub const fn note_waiting(&mut self, oldest_us: Option<u64>, is_full: bool) {
        let delay = &mut self.upcoming.delay;
        (delay.oldest_us, delay.is_full, delay.is_timed) = (oldest_us, is_full, true);
    }

    pub const fn limit_events(&mut self, bytes: usize) {
        self.keyspace.state.events.limit(bytes);
    }

    pub const fn observe_all(&mut self, is_total: bool) {
        self.executor.observation.is_total = is_total;
    }

    pub const fn describe_changes(&mut self, is_watched: bool) {
        self.keyspace.state.events.is_watched = is_watched;
    }

    pub fn begin_batch(&mut self, slot: u64, log_time_us: u64, seed: u64) {
        let stamp = Stamp { slot, log_time_us, seed, ..self.upcoming.stamp };
        self.upcoming.stamp.has_new_master = false;
        self.upcoming.stamp.follows_unconfirmed_outage = false;
        let delay = std::mem::take(&mut self.upcoming.delay);
        self.begin(stamp, delay);
    }

    pub const fn begin_proposal(&mut self, origin: Process, is_own: bool) {
        self.begin_origin(origin, is_own);
    }

    pub const fn begin_entry(&mut self, addressee: Option<Addressee>) {
        self.set_addressee(addressee);
    }

    #[must_use]
    pub fn may_send_ahead(&self) -> bool {
        self.may_execute_ahead()
    }

    pub fn send_ahead<'e>(&mut self, parts: impl Iterator<Item = (Entries<'e>, bool)>) {
        self.execute_ahead(parts);
    }

    /// Executes an entry, which is never postponed.
    pub fn apply(&mut self, head: Head, request: &Request<'_>, reply: &mut ReplyWriter<'_>) {
        self.execute(head, request, reply);
        self.serve_after_entry(Living::Proposer(self.keyspace.state.clients.origin()));
    }

    /// Like [`apply`](Self::apply), but scripts draw on `fuel`. If that is not enough, it returns
    /// `false`: nothing has happened, and the entry is still to be applied.
    #[must_use]
    pub fn try_apply(
        &mut self,
        head: Head,
        request: &Request<'_>,
        reply: &mut ReplyWriter<'_>,
        fuel: &mut u64,
    ) -> bool {
        let living = Living::Proposer(self.keyspace.state.clients.origin());
        self.attempt((head, request), reply, Some(fuel), living)
    }

    pub fn apply_or_postpone(
        &mut self,
        head: Head,
        request: &Request<'_>,
        reply: &mut ReplyWriter<'_>,
        fuel: Option<&mut u64>,
    ) -> Applied {
        self.apply_entry(head, request, reply, fuel)
    }

    #[must_use]
    pub const fn last_cost(&self) -> EntryCost {
        self.entry_cost()
    }

    pub fn keep_part(&mut self, name: &[u8], part: &[u8]) {
        parts::keep(&mut self.keyspace.scope(PARTS), name, part);
    }

    pub fn take_parts<'a>(&mut self, names: impl Iterator<Item = &'a [u8]>) -> Option<Vec<u8>> {
        parts::take(&mut self.keyspace.scope(PARTS), names)
    }

    pub fn allow_reset(&mut self, node: &[u8]) -> bool {
        parts::allow_reset(&mut self.keyspace.scope(PARTS), node)
    }

    pub fn limit_memory(&mut self, bytes: &[u8]) {
        let mut reply = Vec::new();
        self.direct(
            Directive::Limit(bytes),
            None,
            &mut ReplyWriter::new(&mut reply, Protocol::Resp2),
        );
    }

    pub fn find_due(&mut self) -> bool {
        self.rank_due()
    }

    pub fn next_due(&mut self) -> Option<DueEntry> {
        self.pop_due()
    }

    pub fn resume(&mut self, due: DueEntry, reply: &mut ReplyWriter<'_>) -> Applied {
        self.apply_due(due, reply)
    }

    pub fn end_batch(&mut self) {
        self.end();
    }

    pub const fn take_replaced(&mut self) -> Option<Replaced> {
        self.keyspace.state.saving.replaced.take()
    }

    #[must_use]
    pub fn choose_victims(&mut self) -> Option<Vec<u8>> {
        self.chooser.choose(&self.keyspace, self.is_evicting)
    }

    #[must_use]
    pub fn is_snapshotting(&self) -> bool {
        self.keyspace.state.saving.image.as_ref().is_some_and(|image| !image.is_closed())
    }

    #[must_use]
    pub fn is_crowded(&self) -> bool {
        self.may_take_long(0, std::iter::empty())
    }
}
