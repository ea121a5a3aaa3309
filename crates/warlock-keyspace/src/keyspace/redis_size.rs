//! The size of a backing Redis, as far as all replicas know it.
//!
//! Each server reports another size, so the state has the one that the master has last put into the
//! log. A command is refused only by that measurement. The state also estimates what later writes
//! have added. While the estimate is beyond the limit, further writes wait for a new measurement.

use warlock_data::base::limits::TRANSACTION_EXCESS_BYTES;
use warlock_data::storage::redis::Growth;

/// A measurement replaces the recorded one if they differ by more than the limit divided by this
/// number.
const DRIFT_SHARE: u64 = 32;

/// The size of the master's backing Redis at one point of the log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Measurement {
    pub bytes: u64,
    /// The growth that had been counted at that point.
    pub growth: Growth,
}

impl Measurement {
    /// Encodes the measurement as the content of a `SIZE` directive.
    pub fn encode(self) -> Vec<u8> {
        [self.bytes, self.growth.bytes, self.growth.copies].map(u64::to_le_bytes).concat()
    }

    pub fn decode(content: &[u8]) -> Option<Self> {
        let [bytes, grown, copies] =
            content.as_chunks().0.first_chunk::<3>()?.map(u64::from_le_bytes);
        Some(Self { bytes, growth: Growth { bytes: grown, copies } })
    }
}

/// The last measurement, and the growth up to now.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RedisSize {
    pub measured: Measurement,
    pub growth: Growth,
}

impl RedisSize {
    /// Whether the estimate is too large for another write, if `free_bytes` were measured.
    pub(crate) fn is_uncertain(self, free_bytes: u64) -> bool {
        self.unmeasured_bytes() >= free_bytes.saturating_add(TRANSACTION_EXCESS_BYTES)
    }

    /// Whether the estimate is halfway to being [uncertain](Self::is_uncertain).
    pub(crate) fn is_due(self, free_bytes: u64) -> bool {
        self.unmeasured_bytes() >= free_bytes.saturating_add(TRANSACTION_EXCESS_BYTES) / 2
    }

    /// Whether `new` was taken no earlier than the recorded measurement, and within this log.
    pub(crate) fn accepts(self, new: Measurement) -> bool {
        new.growth.since(self.measured.growth).is_some() && self.growth.since(new.growth).is_some()
    }

    /// Whether `new` is the first measurement, or far from the recorded one.
    pub(crate) const fn has_drifted(self, new: Measurement, memory_max: u64) -> bool {
        self.measured.bytes == 0
            || new.bytes.abs_diff(self.measured.bytes) > memory_max / DRIFT_SHARE
    }

    /// The estimate of what was added since the measurement. A copy may be as large as all data.
    fn unmeasured_bytes(self) -> u64 {
        let Growth { bytes, copies } = self.growth.since(self.measured.growth).unwrap_or_default();
        self.measured.bytes.saturating_add(bytes).saturating_mul(copies).saturating_add(bytes)
    }
}
