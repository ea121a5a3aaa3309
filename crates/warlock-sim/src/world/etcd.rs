//! Judges a run whose actors are clients of etcd keys.

use warlock_checkers::actors::Phase;
use warlock_checkers::actors::etcd::Call;
use warlock_checkers::check::{Violation, judge_etcd, no_oddity};
use warlock_store::limits::ETCD_HISTORY_LEAST;

use super::World;

impl World {
    /// No node has more history than the budget that was set before the first write (E7).
    pub(super) fn check_etcd_history(&mut self) {
        let excess = self.nodes.iter().find_map(|node| {
            let bytes = node.process.as_ref()?.shared.store.statistics().etcd.history_bytes;
            (bytes > ETCD_HISTORY_LEAST).then_some((node.id, bytes))
        });
        if let Some((id, bytes)) = excess.filter(|_| self.actors.journal.etcd.overflows) {
            self.violate("E7", &[id], format!("{id} keeps {bytes} bytes of history"));
        }
    }

    /// Stops the clients. A call that is under way has an unknown outcome.
    pub(super) fn close_etcd(&mut self) -> Result<(), Violation> {
        let (journal, counters) = (&mut self.actors.journal, &mut self.counters);
        journal.phase = Phase::Closing;
        no_oddity(journal)?;
        let bound = crate::judge::ttl_bound(&self.time_losses, Self::RHO_PER_MILLE);
        counters.etcd_revisions_replayed = judge_etcd(&journal.etcd, &bound)?;
        counters.etcd_revisions = journal.etcd.newest.unsigned_abs().saturating_sub(1);
        for text in journal.etcd.all.iter().filter_map(Call::refusal) {
            counters.etcd_found_compacted += u64::from(text.ends_with("compacted"));
            counters.etcd_leases_over += u64::from(text.ends_with("lease not found"));
        }
        Ok(())
    }
}
