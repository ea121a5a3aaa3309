//! A member of the cluster that says anything: the roles of a node never abort.
//!
//! The data decides what is said, in whose name, and what happens between.
#![no_main]

use libfuzzer_sys::fuzz_target;
use warlock_paxos::{LogTime, NodeId};

use random::Random;

#[path = "../../../crates/warlock-paxos/tests/it/support/liar.rs"]
mod liar;

const WALL_START: LogTime = LogTime::from_micros(1_000_000_000_000);

fn node(number: u16) -> NodeId {
    NodeId::new(number)
}

/// Choices made by the data, in place of those of a seed.
mod random {
    pub(crate) struct Random(std::vec::IntoIter<u8>);

    impl Random {
        pub(crate) fn new(data: &[u8]) -> Self {
            Self(data.to_vec().into_iter())
        }

        pub(crate) fn bits(&mut self) -> u64 {
            u64::from_le_bytes(std::array::from_fn(|_| self.0.next().unwrap_or(0)))
        }

        pub(crate) fn below(&mut self, limit: u64) -> u64 {
            u64::from(self.0.next().unwrap_or(0)) * limit / 256
        }

        pub(crate) fn index(&mut self, length: usize) -> usize {
            usize::try_from(self.below(length as u64)).expect("below a length")
        }

        pub(crate) fn chance(&mut self, per_mille: u64) -> bool {
            self.below(1000) < per_mille
        }
    }
}

fuzz_target!(|data: &[u8]| {
    liar::live(&mut Random::new(data), data.len() as u64 / 8);
});
