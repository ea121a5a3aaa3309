//! What holds the data of a backend on disk. `docs/internals/engines.md` says how to write one.

use std::fmt::Debug;
use std::io;
use std::ops::Range;
use std::sync::Arc;

/// A durable map from numbers to bytes, in the order of the numbers. It knows nothing of Redis.
pub trait Engine: Debug + Send + Sync {
    /// What the last [`write`](Self::write) has left. It stays so, whatever is written later.
    fn edition(&self) -> Arc<dyn Edition>;

    /// Gives keys a value, or none: durably, and all of them or none, whenever the power fails.
    /// The keys ascend, and there may be none. Calls do not overlap.
    ///
    /// # Errors
    /// Whatever the disk reports. Editions are then as before, a later start may find either state,
    /// and the call may be repeated.
    fn write(&self, changes: &mut dyn Iterator<Item = Change>) -> io::Result<()>;

    /// Says about how many bytes the data takes that is still in use. An engine with far larger
    /// files has space to reclaim.
    fn note_live_bytes(&self, _bytes: u64) {}

    /// Whether old editions keep much space from being reclaimed. A large value that is being
    /// changed holds one, so the store then writes its changes back, which releases it.
    fn awaits_release(&self) -> bool {
        false
    }
}

/// A key of an [`Engine`], and its new value if it has one.
pub type Change = (u128, Option<Vec<u8>>);

/// The contents of an [`Engine`] at one moment.
///
/// A step of the log cannot be taken back halfway, so no read may fail or give other bytes than
/// were written. An engine that cannot read says why and ends the process; the peers go on.
pub trait Edition: Debug + Send + Sync {
    /// The value of a key.
    fn get(&self, key: u128) -> Option<Vec<u8>>;

    /// The first keys of a range that have a value, ascending: `most` of them, or all there are.
    fn keys(&self, range: Range<u128>, most: usize) -> Vec<u128>;
}
