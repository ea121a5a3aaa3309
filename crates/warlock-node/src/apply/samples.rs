//! Decides when this node tells its peers which keys its clients have read.
//!
//! Every member gets the samples, not only the master: any of them may be the next one, and any of
//! them answers `OBJECT IDLETIME`.

pub(crate) mod usage_sync;

use bytes::Bytes;
use warlock_paxos::{Instant, Span};
use warlock_store::limits::USE_SAMPLES_MAX;
use warlock_store::{Reader, Sampler};

use self::usage_sync::UsageSync;
use crate::api::notes::NOTE_BODY_MAX;

/// The least time between two notes. A cache that is being filled can turn over within a tick.
const INTERVAL: Span = Span::from_millis(20);

const _: () = assert!(usage_sync::HEAD + USE_SAMPLES_MAX * 10 <= NOTE_BODY_MAX);

/// The samples of use that this node has not sent yet, and those that it has missed.
#[derive(Debug, Default)]
pub(crate) struct Samples {
    sampler: Sampler,
    next_at: Option<Instant>,
    pub(crate) usage_sync: UsageSync,
}

impl Samples {
    /// The body of the next note, if one is due. `now_us` is the estimate of log time.
    pub(crate) fn take(&mut self, now: Instant, store: &Reader, now_us: u64) -> Option<Bytes> {
        if Some(now) < self.next_at {
            return None;
        }
        self.next_at = Some(now.after(INTERVAL));
        let samples = store.uses().sample(&mut self.sampler, now_us);
        (!samples.is_empty()).then(|| samples.into())
    }
}
