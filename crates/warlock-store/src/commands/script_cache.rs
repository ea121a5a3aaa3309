//! The compiled scripts of one thread, counted and bounded.
//!
//! No result depends on them: a script that is missing is compiled again, for the same fuel.

use std::collections::BTreeMap;
use std::mem;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use warlock_data::base::limits::{COMPILED_BYTES_MAX, COMPILED_BYTES_MIN, COMPILED_SHARE};
use warlock_keyspace::keyspace::shared::{CompiledMemory, Shared};
use warlock_lua::Chunk;

use super::script_call::Sha;

/// Bytes that a chunk takes in the map.
const PLACE_BYTES: usize = 96;

#[derive(Debug, Default)]
pub(crate) struct ScriptCache {
    chunks: BTreeMap<Sha, Arc<Chunk>>,
    bytes: usize,
    total: Arc<CompiledMemory>,
}

impl ScriptCache {
    pub(crate) fn new(shared: &Shared) -> Self {
        Self { chunks: BTreeMap::new(), bytes: 0, total: Arc::clone(&shared.compiled) }
    }

    /// Keeps a chunk, and drops others until all fit. A script that is too large stays alone.
    pub(crate) fn insert(&mut self, sha: Sha, chunk: Arc<Chunk>) {
        let bytes = PLACE_BYTES + chunk.footprint();
        self.remove(sha);
        // The next hash is a random choice, and costs the lookups nothing.
        while self.bytes + bytes > self.bytes_max()
            && let Some((&victim, _)) = self.chunks.range(sha..).chain(&self.chunks).next()
        {
            self.remove(victim);
        }
        self.chunks.insert(sha, chunk);
        self.count(bytes);
    }

    /// Counts memory that the owner holds until it clears the cache.
    pub(crate) fn count(&mut self, bytes: usize) {
        self.bytes += bytes;
        self.total.bytes.fetch_add(bytes, Relaxed);
    }

    pub(crate) fn clear(&mut self) {
        self.chunks.clear();
        self.total.bytes.fetch_sub(mem::take(&mut self.bytes), Relaxed);
    }

    fn remove(&mut self, sha: Sha) {
        let bytes = self.chunks.remove(&sha).map_or(0, |chunk| PLACE_BYTES + chunk.footprint());
        self.bytes -= bytes;
        self.total.bytes.fetch_sub(bytes, Relaxed);
    }

    pub(crate) fn get(&self, sha: &Sha) -> Option<&Arc<Chunk>> {
        self.chunks.get(sha)
    }

    pub(crate) const fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn bytes_max(&self) -> usize {
        let share = self.total.memory_max.load(Relaxed) / COMPILED_SHARE;
        share.try_into().unwrap_or(usize::MAX).clamp(COMPILED_BYTES_MIN, COMPILED_BYTES_MAX)
    }
}

impl Drop for ScriptCache {
    fn drop(&mut self) {
        self.clear();
    }
}
