//! Tells what a transaction needs memory for (T2, T3).

use warlock_data::base::limits::RESERVE_REQUEST_BYTES;

use super::request::Operation;
use super::space::Space;
use crate::keyspace::reserve::Need;

impl Space {
    /// `None` if each put of `operation` replaces a value by one that is no longer.
    pub fn need(&self, operation: &Operation<'_>) -> Option<Need> {
        match self.growing_bytes(operation) {
            0 => None,
            1..=RESERVE_REQUEST_BYTES => Some(Need::EtcdKey),
            _ => Some(Need::Data),
        }
    }

    /// The size of the other puts, in the larger branch. Each counts as its value or its key.
    fn growing_bytes(&self, operation: &Operation<'_>) -> u64 {
        let sum = |branch: &[Operation<'_>]| -> u64 {
            branch.iter().map(|operation| self.growing_bytes(operation)).sum()
        };
        match operation {
            Operation::Get(_) | Operation::Delete { .. } => 0,
            Operation::Put(put) => {
                let length = put.value.map_or(0, <[u8]>::len);
                let fits = self.get(put.key).is_some_and(|old| length <= old.value.len());
                if fits { 0 } else { length.max(put.key.len()) as u64 }
            }
            Operation::If { then, otherwise, .. } => sum(then).max(sum(otherwise)),
        }
    }
}
