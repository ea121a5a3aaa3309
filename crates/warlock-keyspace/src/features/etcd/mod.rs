//! The key space of the etcd API: ordered keys with revisions, history and leases.
//!
//! It is one hidden record, the [`Space`], so snapshots, digests, backups and all backends carry
//! it, and flushes, eviction and feeds never reach it. `docs/internals/etcd.md` describes it.

pub mod addresses;
mod changes;
mod compaction;
mod contenders;
mod growth;
pub mod import;
pub mod leases;
mod queues;
mod range;
pub mod request;
mod space;
pub mod span;
mod span_search;
pub mod transaction;
mod version;

pub use self::changes::{ChangesQuery, reply_changes};
pub use self::compaction::{compact, note_restore};
pub use self::contenders::{Contender, all_contenders};
pub use self::queues::{LeasedPlace, force_lease};
pub use self::space::Space;
pub use self::version::Version;
use warlock_data::base::limits::{ETCD_COMPACTED_PER_BATCH, ETCD_OUTAGE_US, PARTS};
use warlock_data::base::version::Feature;

use crate::features::locks::LockSummary;
use crate::keyspace::Keyspace;
use crate::keyspace::clients::topics::Topic;

/// The channel that gets an empty message after each batch that has raised the revision.
pub const CHANNEL: &[u8] = b"__etcd__";

/// Begins the first batch of a master, which follows one at `last_us`. Nobody could renew during an
/// outage, so all leases start again (E6). Returns whether the summary has to be made anew.
pub fn resume_leases(keyspace: &mut Keyspace, locks: &LockSummary, last_us: u64) -> bool {
    let is_due = keyspace.state.etcd.counts.leases > 0
        && keyspace.state.clock.log_time_us - last_us >= ETCD_OUTAGE_US
        && keyspace.shared.has(Feature::EtcdLeaseRestarts);
    if is_due {
        leases::restart(&mut keyspace.scope(PARTS), locks.over_ms(last_us)).expect(space::WHOLE);
    }
    is_due
}

/// Compacts history, counts the space anew, and wakes the readers of changes.
#[inline]
pub fn end_batch(keyspace: &mut Keyspace) {
    let state = &keyspace.state;
    let (tally, history) = (&state.etcd, state.etcd.counts.history_bytes);
    let is_due = || tally.due_us.is_some_and(|us| us <= state.clock.log_time_us);
    if tally.is_stale || is_due() || (history > 0 && history > compaction::budget(state, history)) {
        maintain(keyspace);
    }
}

fn maintain(keyspace: &mut Keyspace) {
    let before = keyspace.state.etcd.counts;
    recount(keyspace);
    let state = &keyspace.state;
    if state.etcd.due_us.is_some_and(|us| us <= state.clock.log_time_us) {
        // Compaction must outpace the writes, however large their batches are.
        let added = state.etcd.counts.changes.saturating_sub(before.changes);
        compaction::free(&mut keyspace.scope(PARTS), ETCD_COMPACTED_PER_BATCH + 2 * added);
        recount(keyspace);
    }
    let state = &mut keyspace.state;
    if state.etcd.counts.revision != before.revision {
        let topics = &state.clients.topics;
        topics.publish(Topic::Channel, false, [CHANNEL, b""], None, &mut state.events);
    }
}

/// Derives from the record what the applier knows of it between batches.
pub fn recount(keyspace: &mut Keyspace) {
    let space = Space::stored(&mut keyspace.view(PARTS)).expect(space::WHOLE);
    let state = &mut keyspace.state;
    state.etcd.due_us = space.as_ref().and_then(|space| compaction::due_us(space, state));
    state.etcd.counts = space.map(|space| space.counts()).unwrap_or_default();
    state.etcd.is_stale = false;
}
