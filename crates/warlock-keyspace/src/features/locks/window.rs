//! The serials of a session whose calls may have gaps (section 6.3 of the Raft thesis).
//!
//! A call names the lowest serial for which its client still waits. All serials below are refused,
//! so only the executed ones from there on need a record. That record is never dropped (O1).

use smallvec::SmallVec;

/// The lowest serial that may be executed, and the executed serials from there on.
#[derive(Clone, Debug, Default)]
pub(super) struct Window {
    lowest: u64,
    /// A bitmap with one bit for each serial, beginning with the multiple of 8 at or below
    /// `lowest`.
    executed: SmallVec<[u8; 24]>,
}

impl Window {
    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let (lowest, executed) = bytes.split_first_chunk()?;
        Some(Self { lowest: u64::from_le_bytes(*lowest), executed: SmallVec::from_slice(executed) })
    }

    pub(super) fn encode(&self, bytes: &mut impl Extend<u8>) {
        bytes.extend(self.lowest.to_le_bytes().into_iter().chain(self.executed.iter().copied()));
    }

    pub(super) const fn lowest(&self) -> u64 {
        self.lowest
    }

    /// Whether a serial that is not below the lowest one was executed.
    pub(super) fn is_executed(&self, serial: u64) -> bool {
        let (index, bit) = self.position(serial);
        self.executed.get(index).is_some_and(|byte| byte & bit != 0)
    }

    /// Records a serial that is within the window.
    pub(super) fn insert(&mut self, serial: u64) {
        let (index, bit) = self.position(serial);
        self.executed.resize(self.executed.len().max(index + 1), 0);
        self.executed[index] |= bit;
    }

    /// Forgets the serials below `lowest`.
    pub(super) fn raise(&mut self, lowest: u64) {
        let (index, _) = self.position(lowest);
        self.executed.drain(..index.min(self.executed.len()));
        self.lowest = self.lowest.max(lowest);
    }

    fn position(&self, serial: u64) -> (usize, u8) {
        let index = (serial / 8).saturating_sub(self.lowest / 8);
        (usize::try_from(index).unwrap_or(usize::MAX), 1 << (serial % 8))
    }
}
