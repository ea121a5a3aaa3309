//! What a linearizable read on this node rests on.

use serde::Serialize;
use warlock_store::{ClockFreeReads, Reader};

/// The proof that a node's state has every acknowledged write. Its JSON form is a public interface.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum ReadProof {
    /// The master's lease, and so its clock (L3).
    Lease,
    /// The answers of a quorum, from memory (L7).
    Quorum,
}

impl ReadProof {
    /// The proof for a read that asks other nodes.
    #[inline]
    pub(crate) fn of_request(store: &Reader) -> Self {
        match store.clock_free_reads() {
            ClockFreeReads::No => Self::Lease,
            ClockFreeReads::Yes | ClockFreeReads::Auto => Self::Quorum,
        }
    }

    /// The proof for a read on the master, on a machine whose clock `can_stop` or not.
    #[inline]
    pub(crate) fn on_master(store: &Reader, can_stop: bool) -> Self {
        let is_trusted = store.clock_free_reads() == ClockFreeReads::Auto && !can_stop;
        if is_trusted { Self::Lease } else { Self::of_request(store) }
    }
}

#[cfg(test)]
mod tests {
    use warlock_store::conformance::Replica;
    use warlock_store::entry::{Head, Kind};
    use warlock_store::{Directive, Settings};

    use super::ReadProof::{self, Lease, Quorum};

    #[test]
    fn only_a_master_whose_clock_cannot_stop_trusts_its_lease_by_default() {
        // On a physical master, on a virtual one, and on a follower.
        for (value, expected) in
            [("auto", [Lease, Quorum, Quorum]), ("yes", [Quorum; 3]), ("no", [Lease; 3])]
        {
            let (mut replica, mut settings) =
                (Replica::new(warlock_store::new(1)), Settings::default());
            settings.set("clock-free-reads", value.as_bytes()).unwrap();
            let change = settings.encode(["clock-free-reads"].into_iter());
            replica.apply_entry(Head::of(Kind::Directive), &Directive::Configure(&change).words());
            let store = &replica.reader;
            let [physical, of_vm] = [false, true].map(|it| ReadProof::on_master(store, it));
            assert_eq!([physical, of_vm, ReadProof::of_request(store)], expected, "{value}");
        }
    }
}
