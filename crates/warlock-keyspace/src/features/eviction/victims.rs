//! The victims that a master names in the log, under a policy that goes by the use of keys.
//!
//! ```text
//! | slot after which they were chosen (8) | (table (1) | hash (8) | digest of the item (8))* |
//! ```
//!
//! A name is only a proposal. Each replica checks it against the state, so one that is late,
//! repeated or from a former master evicts nothing that has changed, and nothing without need.

use std::sync::atomic::Ordering;

use warlock_data::base::limits::{DATABASES, VICTIMS_MAX};
use warlock_data::value::item::Item;
use warlock_resp::mutant;

use crate::keyspace::Keyspace;
use crate::keyspace::notification::Notification;
use crate::keyspace::settings::Policy;
use crate::keyspace::state::State;

/// Where a key is: its table and its hash.
pub type Place = (usize, u64);

/// How large a cache is kept.
#[derive(Clone, Copy, Debug)]
pub struct Marks {
    /// From here on the master names victims. It is below the limit, as they take a round to come.
    pub(super) high: u64,
    /// They are evicted down to here, so that not every batch needs a directive.
    pub low: u64,
}

impl Marks {
    /// `None` unless there is a limit, and the policy goes by use.
    pub fn of(state: &State) -> Option<Self> {
        let most = state.memory_max.filter(|_| state.settings.eviction.is_by_use())?;
        let high = most - (most / LEAD_SHARE).min(LEAD_BYTES_MAX);
        Some(Self { high, low: high - (most / ROUND_SHARE).min(ROUND_BYTES_MAX) })
    }
}

/// Applies a [`Directive::Evict`](warlock_data::log::directive::Directive::Evict).
pub fn evict_named(keyspace: &mut Keyspace, content: &[u8]) {
    let Some(marks) = Marks::of(&keyspace.state) else { return };
    let (policy, mut evicted) = (keyspace.state.settings.eviction, 0);
    for ((table, hash), digest) in decode(content) {
        if keyspace.state.stats.used_bytes < marks.low {
            break;
        }
        let mut scope = keyspace.scope(0);
        scope.select_table(table);
        let is_it = |item: &Item| may_take(policy, item) && item.digest(table) == digest;
        if let Some(key) = scope.editor().key_with_hash(hash, &is_it) {
            evicted += u64::from(scope.remove_as(scope.key(&key), Notification::EVICTED));
        }
    }
    keyspace.shared.removals.evicted.fetch_add(evicted, Ordering::Relaxed);
}

/// Whether a policy that goes by use may evict `item`.
pub(super) fn may_take(policy: Policy, item: &Item) -> bool {
    (!item.is_protected() || mutant!(LockNamedAsVictim))
        && (policy.takes_any_key() || item.deadline().is_some())
}

pub(super) fn encode(slot: u64, victims: impl Iterator<Item = (Place, u64)>) -> Vec<u8> {
    let mut content = slot.to_le_bytes().to_vec();
    for ((table, hash), digest) in victims {
        content.push(u8::try_from(table).expect("the table of a database"));
        content.extend([hash, digest].map(u64::to_le_bytes).as_flattened());
    }
    content
}

/// The slot after which these victims were chosen.
pub(super) fn slot_of(content: &[u8]) -> Option<u64> {
    content.first_chunk().copied().map(u64::from_le_bytes)
}

pub fn decode(content: &[u8]) -> impl Iterator<Item = (Place, u64)> {
    let (victims, _) = content.get(size_of::<u64>()..).unwrap_or_default().as_chunks::<VICTIM>();
    victims.iter().take(VICTIMS_MAX).filter_map(|[table, numbers @ ..]| {
        let table = Some(usize::from(*table)).filter(|table| *table < DATABASES)?;
        let (hash, digest) = (*numbers.first_chunk()?, *numbers.last_chunk()?);
        Some(((table, u64::from_le_bytes(hash)), u64::from_le_bytes(digest)))
    })
}

/// Bytes of one victim.
const VICTIM: usize = 1 + 2 * size_of::<u64>();

/// The high mark is below the limit by one part in so many, and by at most so many bytes.
const LEAD_SHARE: u64 = 64;
const LEAD_BYTES_MAX: u64 = 16 * 1024 * 1024;

/// The same for the low mark and the high one.
const ROUND_SHARE: u64 = 256;
const ROUND_BYTES_MAX: u64 = 64 * 1024;
