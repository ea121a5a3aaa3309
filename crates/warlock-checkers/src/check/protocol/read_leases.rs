//! Nothing is revealed that the holder of a running read lease lacks (R1, R2, R4 to R6).
//!
//! Whatever reveals a write follows from a node applying its slot. At that moment of true time,
//! every holder must have applied the slot too, or its host must know the batch as pending. Whether
//! a client asks the holder does not matter. A lease that begins must meet the same for all slots
//! before.
//!
//! As in [`lease_cover`](super::lease_cover), spans are judged for the worst clocks within the
//! bound, and not only for those of this run.

use std::collections::{BTreeMap, BTreeSet};

use warlock_paxos::{NodeId, Slot};

use super::Agreement;
use crate::check::Violation;
use crate::history::seconds;

const PROPERTY: &str = "read leases";

/// How far readings of clocks may be rounded, in nanoseconds.
const ROUNDING: u64 = 1_000;

/// In nanoseconds: a heartbeat that may still renew the lease of a holder that has just gone, and
/// what a write takes in a healthy cluster.
const RENEWAL: u64 = 110_000_000;
const WRITE: u64 = 90_000_000;

/// What holders were told, and what masters granted them.
#[derive(Clone, Debug, Default)]
pub struct ReadLeases {
    /// The slots that the running process of a node knows as pending, with the hashes of batches.
    pending: BTreeMap<NodeId, BTreeSet<(Slot, u64)>>,
    /// The true time in nanoseconds up to which a master that granted to a node surely has a lease.
    backed: BTreeMap<NodeId, u64>,
}

impl ReadLeases {
    /// The host of `holder` is told that the batch with `batch_hash` may be decided for `slot`.
    pub fn observe_pending(&mut self, holder: NodeId, slot: Slot, batch_hash: u64) {
        self.pending.entry(holder).or_default().insert((slot, batch_hash));
    }

    /// The process of `holder` has ended.
    pub fn observe_ended(&mut self, holder: NodeId) {
        self.pending.remove(&holder);
    }

    /// At `now_ns` a master grants to `holder`. Its own lease has `left_ns` to run, by its clock.
    pub fn observe_granted(
        &mut self,
        holder: NodeId,
        now_ns: u64,
        left_ns: u64,
        rho_per_mille: u64,
    ) {
        let backed = self.backed.entry(holder).or_default();
        *backed = (*backed).max(now_ns + left_ns * 1000 / (1000 + rho_per_mille));
    }

    /// At `now_ns` `holder` takes a lease that has `left_ns` to run, by its clock.
    ///
    /// # Errors
    /// When it may outlast the lease of the master that granted it.
    pub fn observe_taken(
        &self,
        holder: NodeId,
        now_ns: u64,
        left_ns: u64,
        rho_per_mille: u64,
    ) -> Result<(), Violation> {
        let latest = now_ns.saturating_add(left_ns.saturating_mul(1000) / (1000 - rho_per_mille));
        let backed = self.backed.get(&holder).copied().unwrap_or(0);
        if latest <= backed + ROUNDING {
            return Ok(());
        }
        let sentence = format!(
            "{holder} may read locally until {}, but its master may stop waiting at {}",
            seconds(latest),
            seconds(backed)
        );
        Err(Violation::safety(PROPERTY, &[holder], sentence))
    }

    /// The lease of `holder` runs. Its host has applied all slots below `applied`.
    ///
    /// # Errors
    /// When it lacks a slot that some node has applied.
    pub fn observe_running(
        &mut self,
        holder: NodeId,
        applied: Slot,
        agreement: &Agreement,
    ) -> Result<(), Violation> {
        let pending = self.pending.entry(holder).or_default();
        while pending.first().is_some_and(|(slot, _)| *slot < applied) {
            pending.pop_first();
        }
        let mut revealed = (applied.position()..agreement.end().position()).map(Slot::new);
        let lacks = |slot: &Slot| {
            agreement.decided(*slot).is_some_and(|it| !pending.contains(&(*slot, it)))
        };
        let Some(slot) = revealed.find(lacks) else { return Ok(()) };
        let sentence =
            format!("{holder} may read locally without {slot}, which a node has applied");
        Err(Violation::safety(PROPERTY, &[holder], sentence))
    }
}

/// `holder` has gone while the lease of its master ran until `lease_end_ns`. A write to that master
/// was sent at `sent_ns` and answered at `answered_ns`, all in true time.
///
/// # Errors
/// When the write waited for the holder after that lease.
pub fn write_waits_once(
    holder: NodeId,
    lease_end_ns: u64,
    sent_ns: u64,
    answered_ns: u64,
) -> Result<(), Violation> {
    if answered_ns <= sent_ns.max(lease_end_ns + RENEWAL) + WRITE {
        return Ok(());
    }
    let sentence = format!(
        "a write waits from {} to {}, though the read lease of {holder} was over at {}",
        seconds(sent_ns),
        seconds(answered_ns),
        seconds(lease_end_ns)
    );
    Err(Violation::liveness("dead holders", &[holder], sentence))
}

#[cfg(test)]
mod tests {
    use super::*;

    const MASTER: NodeId = NodeId::new(1);
    const HOLDER: NodeId = NodeId::new(2);
    const RHO: u64 = 50;
    const MS: u64 = 1_000_000;

    /// The slots 1 to 3 are applied somewhere, with batches of the hashes 101 to 103.
    fn three_slots() -> Agreement {
        let mut agreement = Agreement::default();
        for slot in 1..=3 {
            agreement.observe_decided(MASTER, Slot::new(slot), 100 + slot).unwrap();
        }
        agreement
    }

    #[test]
    fn a_holder_has_every_revealed_slot_applied_or_pending() {
        let (mut checker, agreement) = (ReadLeases::default(), three_slots());
        checker.observe_pending(HOLDER, Slot::new(3), 103);
        let found = checker.observe_running(HOLDER, Slot::new(2), &agreement).unwrap_err();
        assert_eq!(
            found.to_string(),
            "read leases: n2 may read locally without s2, which a node has applied"
        );
        assert_eq!(checker.observe_running(HOLDER, Slot::new(3), &agreement), Ok(()));
        assert_eq!(checker.observe_running(HOLDER, Slot::new(4), &agreement), Ok(()));
    }

    #[test]
    fn another_batch_or_what_an_earlier_process_knew_does_not_count() {
        let (mut checker, agreement) = (ReadLeases::default(), three_slots());
        checker.observe_pending(HOLDER, Slot::new(3), 7);
        assert!(checker.observe_running(HOLDER, Slot::new(3), &agreement).is_err());
        checker.observe_pending(HOLDER, Slot::new(3), 103);
        assert_eq!(checker.observe_running(HOLDER, Slot::new(3), &agreement), Ok(()));
        checker.observe_ended(HOLDER);
        assert!(checker.observe_running(HOLDER, Slot::new(3), &agreement).is_err());
    }

    #[test]
    fn a_read_lease_ends_within_that_of_its_master_whatever_the_clocks() {
        let mut checker = ReadLeases::default();
        assert!(checker.observe_taken(HOLDER, 0, MS, RHO).is_err(), "nobody granted it");
        checker.observe_granted(HOLDER, 1000 * MS, 420 * MS, RHO);
        assert_eq!(checker.observe_taken(HOLDER, 1000 * MS, 380 * MS, RHO), Ok(()));
        assert!(checker.observe_taken(HOLDER, 1000 * MS, 381 * MS, RHO).is_err(), "no margin");
        assert!(checker.observe_taken(HOLDER, 1001 * MS, 380 * MS, RHO).is_err(), "from arrival");
    }

    #[test]
    fn writes_wait_for_a_dead_holder_once() {
        assert_eq!(write_waits_once(HOLDER, 475 * MS, 0, 580 * MS), Ok(()));
        assert_eq!(write_waits_once(HOLDER, 475 * MS, 900 * MS, 905 * MS), Ok(()));
        assert!(write_waits_once(HOLDER, 475 * MS, 0, 950 * MS).is_err());
        assert!(write_waits_once(HOLDER, 475 * MS, 900 * MS, 1200 * MS).is_err());
    }
}
