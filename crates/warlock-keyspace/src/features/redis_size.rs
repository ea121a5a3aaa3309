//! Keeps the [size of a backing Redis](crate::keyspace::redis_size) current, and stores it in a
//! hidden record.

use warlock_data::base::version::Feature;
use warlock_data::storage::redis::Growth;

use super::settings::{get, put};
use crate::keyspace::Keyspace;
use crate::keyspace::redis_size::{Measurement, RedisSize};
use crate::keyspace::scope::Scope;
use crate::keyspace::shared::Shared;
use crate::keyspace::state::State;

/// Whether the state applies the memory limit to a backing Redis.
#[inline]
pub fn is_enforced(shared: &Shared) -> bool {
    shared.backend.is_remote() && shared.has(Feature::RedisSize)
}

/// Counts what a write may add.
pub fn note_write(scope: &mut Scope<'_>, added: Growth) {
    if is_enforced(scope.shared) && scope.state().memory_max.is_some() {
        let growth = &mut scope.state_mut().redis_size.get_or_insert_default().growth;
        growth.bytes = growth.bytes.saturating_add(added.bytes);
        growth.copies = growth.copies.saturating_add(added.copies);
    }
}

/// Applies the directive `SIZE`.
pub fn record(keyspace: &mut Keyspace, content: &[u8]) {
    let size = keyspace.state.redis_size.unwrap_or_default();
    if let Some(measured) = Measurement::decode(content).filter(|new| size.accepts(*new))
        && is_enforced(&keyspace.shared)
    {
        keyspace.state.redis_size = Some(RedisSize { measured, ..size });
    }
}

/// Stores the size if it has changed. Measures the backing Redis if writes may soon have to wait
/// for that, or if the commands of the batch may have freed memory.
pub fn end_batch(keyspace: &mut Keyspace, has_commands: bool) {
    let Some(size) = keyspace.state.redis_size else { return };
    let growth = [size.growth.bytes, size.growth.copies].map(u64::to_le_bytes).concat();
    let record = [size.measured.encode(), growth].concat();
    if get(keyspace, SIZE) != record {
        put(keyspace, SIZE, &record);
    }
    let (Some(redis), state) = (&keyspace.shared.redis, &keyspace.state) else { return };
    *redis.growth.lock() = size.growth;
    if is_due(state, size) || (has_commands && state.is_full()) {
        redis.measure();
    }
}

/// The recorded measurement, and a newer one that the master should put into the log.
pub fn update(Keyspace { shared, state }: &Keyspace) -> Option<[Measurement; 2]> {
    let usage = *shared.redis.as_ref().filter(|_| is_enforced(shared))?.usage.lock();
    let (size, memory_max) = (state.redis_size.unwrap_or_default(), state.memory_max?);
    let new = Measurement { bytes: usage.used_bytes, growth: usage.growth };
    let old_bytes = state.data_bytes();
    let new_bytes = old_bytes - size.measured.bytes + new.bytes;
    let is_needed = (is_due(state, size) && new.growth != size.measured.growth)
        || state.next_threshold(old_bytes) != state.next_threshold(new_bytes)
        || size.has_drifted(new, memory_max);
    (is_needed && new.bytes > 0 && size.accepts(new)).then_some([size.measured, new])
}

fn is_due(state: &State, size: RedisSize) -> bool {
    state.bytes_to_threshold().is_some_and(|free| size.is_due(free))
}

/// Puts the stored size into force.
pub fn load(keyspace: &mut Keyspace) {
    let record = get(keyspace, SIZE);
    let growth = record.as_chunks().0.last_chunk::<2>().map(|it| it.map(u64::from_le_bytes));
    let growth = growth.map(|[bytes, copies]| Growth { bytes, copies });
    let size = Measurement::decode(&record).zip(growth);
    keyspace.state.redis_size = size.map(|(measured, growth)| RedisSize { measured, growth });
}

/// The key of the hidden record.
const SIZE: &[u8] = b"SIZE";
