//! Space on the disk that is set aside, so that a full disk is noticed while there is some left.
//!
//! What is set aside is enough for the next files of the log and for the snapshot that makes the
//! older ones superfluous. As long as it is whole, nothing that was acknowledged can fail for want
//! of space; once it is not, this node says so, and the cluster takes no more than it can do
//! without the node, or than needs no space.
//!
//! The log never takes what is for the snapshot: it waits for that, as nothing else makes room.

use warlock_paxos::{Instant, Span};

use crate::snapshot::worker::SnapshotJob;

/// How often to look whether there is room.
const INTERVAL: Span = Span::from_millis(1_000);

/// Bytes for all small files together, and for what a snapshot has beside the state.
const OTHERS_BYTES: u64 = 256 * 1024;

/// The state may grow by one part in so many before clients hear that there is no room.
const GROWTH_SHARE: u64 = 8;

/// What is set aside.
#[derive(Debug)]
pub(crate) struct Reserve {
    /// Bytes for the next files of the log.
    log_bytes: u64,
    ask_at: Instant,
    /// Bytes that the log took when it was last seen to.
    held: u64,
    is_asked: bool,
    is_short: bool,
    /// The log waits.
    is_out: bool,
}

impl Reserve {
    pub(crate) const fn new(log_bytes: u64) -> Self {
        let ask_at = Instant::from_nanos(0);
        Self { log_bytes, ask_at, held: 0, is_asked: false, is_short: false, is_out: false }
    }

    /// How much is to be set aside, if it is time to see to that: at the latest when the log, which
    /// takes `held` bytes on the disk, has made a file that may have come out of it. `state` is how
    /// long the next snapshot may become, in bytes.
    pub(crate) fn ask(
        &mut self,
        now: Instant,
        held: u64,
        state: impl FnOnce() -> u64,
    ) -> Option<SnapshotJob> {
        if self.is_asked || (now < self.ask_at && held == self.held) {
            return None;
        }
        self.held = held;
        (self.is_asked, self.ask_at) = (true, now.after(INTERVAL));
        let state = state();
        // The log grows with the state.
        let snapshot = state + state / GROWTH_SHARE + self.log_bytes + OTHERS_BYTES;
        Some(SnapshotJob::Reserve { wanted: snapshot + self.log_bytes, kept: snapshot })
    }

    /// Takes what came of it; says whether that is news.
    pub(crate) fn note(&mut self, wanted: u64, held: u64) -> bool {
        let was_short = std::mem::replace(&mut self.is_short, held < wanted);
        self.is_asked = false;
        self.is_short != was_short
    }

    /// Nothing is left for the log; says whether that is news.
    pub(crate) const fn run_out(&mut self) -> bool {
        self.is_out = true;
        !std::mem::replace(&mut self.is_short, true)
    }

    /// Whether the disk is nearly full.
    pub(crate) const fn is_short(&self) -> bool {
        self.is_short
    }

    /// Whether snapshots would make room, when the log takes so many bytes on the disk.
    pub(crate) const fn wants_snapshot(&self, held: u64) -> bool {
        self.is_short && (self.is_out || held > self.log_bytes / 2)
    }

    /// A snapshot is begun, with which the log will go on.
    pub(crate) const fn note_snapshot(&mut self) {
        self.is_out = false;
    }
}
