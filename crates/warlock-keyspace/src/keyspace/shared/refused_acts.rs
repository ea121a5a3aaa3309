//! The reasons why the log has refused the latest administrative changes of nodes. No client waits
//! for the reply to such a change, so the node that has proposed it looks here.

use std::collections::VecDeque;

use parking_lot::Mutex;
use xxhash_rust::xxh3::xxh3_128;

/// The number of refusals that are kept. A node repeats its change, so it also learns of a refusal
/// that others have displaced.
const REFUSALS_KEPT: usize = 32;

/// The hashes of the encoded changes, each with its error reply, oldest first.
#[derive(Debug, Default)]
pub struct RefusedActs(Mutex<VecDeque<(u128, String)>>);

impl RefusedActs {
    /// Notes the error reply to an encoded change.
    pub fn note(&self, act: &[u8], reply: &str) {
        let (hash, mut all) = (xxh3_128(act), self.0.lock());
        all.retain(|it| it.0 != hash);
        if all.len() == REFUSALS_KEPT {
            all.pop_front();
        }
        all.push_back((hash, reply.to_owned()));
    }

    /// Removes and returns the error reply to an encoded change.
    pub fn take(&self, act: &[u8]) -> Option<String> {
        let (hash, mut all) = (xxh3_128(act), self.0.lock());
        let position = all.iter().position(|it| it.0 == hash)?;
        all.remove(position).map(|it| it.1)
    }
}
