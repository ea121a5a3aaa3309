//! The rule for memory: whether a step may add to the state (T2). It also stores the account of
//! the [reserve](crate::keyspace::reserve) in a hidden record.

use warlock_data::base::error::{NO_ROOM, OVERFULL};
use warlock_data::base::limits::TRANSACTION_EXCESS_BYTES;
use warlock_data::base::version::Feature;

use super::settings::{get, put};
use super::{eviction, redis_size};
use crate::keyspace::Keyspace;
use crate::keyspace::reserve::{Need, Scarcity, Shortage, Sizes};
use crate::keyspace::scope::Scope;
use crate::keyspace::settings::Policy;
use crate::keyspace::state::{OnOutOfMemory, State};

/// From when on a step needs the reserve. That depends on who has judged it before.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Threshold {
    /// As soon as the memory or the disks are full, because its node could not judge it.
    Limit,
    /// As soon as the memory is full, because its node has judged the disks. Before
    /// [`Feature::ExactLimits`], when the log has recorded that the memory is full.
    Recorded,
    /// When the data is far beyond its limit, because Redis lets such a step exceed the limit.
    Excess,
}

impl Threshold {
    #[inline]
    pub fn is_reached(self, scope: &Scope<'_>) -> bool {
        let state = scope.state();
        let is_on_reserve = || match scope.shared.has(Feature::Tenants) {
            true => state.is_full() || !knows_size(scope),
            false => state.is_full() && state.settings.keeps_reserve(),
        };
        match self {
            Self::Limit if scope.shared.has(Feature::WholeRefusals) => {
                state.is_short()
                    && (state.has_shortage() || state.is_overfull() || is_at_limit(scope))
            }
            Self::Limit => state.is_short() && (state.lacks_room() || is_at_limit(scope)),
            Self::Recorded => {
                scope.is_overfull()
                    || (state.has_shortage() && is_on_reserve())
                    || is_at_limit(scope)
            }
            Self::Excess => scope.is_overfull(),
        }
    }
}

/// Whether the state has the size of all data. Otherwise only the nodes know it.
fn knows_size(scope: &Scope<'_>) -> bool {
    scope.shared.backend.is_metered() || redis_size::is_enforced(scope.shared)
}

/// Whether the data has reached its limit, and no eviction will make room. As in Redis, a
/// transaction that has begun with room finishes, unless it goes far beyond the limit.
#[cold]
fn is_at_limit(scope: &Scope<'_>) -> bool {
    let (state, shared) = (scope.state(), scope.shared);
    let Some(most) = state.memory_max else { return false };
    let in_redis = state.redis_size.map_or(0, |size| size.measured.bytes);
    let had_room = state.undo.is_some() && state.reserve.settled.total() + in_redis < most;
    // Histories give way only when the entry has ended.
    let excess = if had_room { TRANSACTION_EXCESS_BYTES + state.stats.history_bytes() } else { 0 };
    shared.has(Feature::ExactLimits)
        && knows_size(scope)
        && state.data_bytes() >= most.saturating_add(excess)
        && eviction::has_no_victim(state)
}

/// Admits a step that may add to the state, or returns the error reply.
#[inline]
pub fn admit(scope: &mut Scope<'_>, need: Need, threshold: Threshold) -> Result<(), &'static str> {
    match threshold {
        _ if !threshold.is_reached(scope) || draw(scope, need) => Ok(()),
        Threshold::Limit => refuse(scope, NO_ROOM),
        Threshold::Recorded | Threshold::Excess => refuse(scope, OVERFULL),
    }
}

/// Refuses a command for lack of space, with the [consequence](OnOutOfMemory) that this has for its
/// transaction or script. Every such refusal has to pass here.
#[cold]
pub fn refuse<T: AsRef<str>>(scope: &mut Scope<'_>, error: T) -> Result<(), T> {
    let Some(undo) = &mut scope.state_mut().undo else { return Err(error) };
    match undo.on_out_of_memory {
        OnOutOfMemory::Finish => return Ok(()),
        OnOutOfMemory::RefuseRequest => {
            undo.on_out_of_memory = OnOutOfMemory::Refused(error.as_ref().to_owned());
        }
        OnOutOfMemory::RefuseCommand => undo.has_refused_command = true,
        OnOutOfMemory::Refused(_) => {}
    }
    Err(error)
}

/// Ensures that from here on, no single command of the running transaction or script is refused for
/// lack of space.
#[inline]
pub fn keep_whole(scope: &mut Scope<'_>) {
    let shared = scope.shared;
    if let Some(undo) = &mut scope.state_mut().undo
        && undo.on_out_of_memory == OnOutOfMemory::RefuseCommand
        && shared.has(Feature::WholeRefusals)
    {
        undo.on_out_of_memory = match shared.backend.can_undo() {
            true => OnOutOfMemory::RefuseRequest,
            false => OnOutOfMemory::Finish,
        };
    }
}

/// The error for which the running transaction or script has to be undone, if there is one.
#[inline]
pub fn refusal<'s>(scope: &'s Scope<'_>) -> Option<&'s str> {
    let OnOutOfMemory::Refused(error) = &scope.state().undo.as_ref()?.on_out_of_memory else {
        return None;
    };
    Some(error)
}

/// Lets the current entry use the reserve, if that has room for `need`.
#[cold]
pub fn draw(scope: &mut Scope<'_>, need: Need) -> bool {
    let now = Sizes::of(&scope.state().stats, scope.shared.version());
    let (tenant, state) = (scope.tenant(), scope.state_mut());
    let Some(memory_max) = state.memory_max else { return false };
    let Some(user) = tenant else {
        let is_open = state.settings.keeps_reserve() && !matches!(need, Need::Data | Need::Client);
        let full_at = state.shortage.and_then(|it| it.full_at).filter(|_| is_open);
        return full_at.is_some_and(|at| state.stats.used_bytes < at + need.reserve(memory_max));
    };
    let is_of_memory = |it: Shortage| it.scarcity != Scarcity::DiskOrMemory || it.full_at.is_some();
    let etcd = state.etcd.counts;
    let is_open = match need {
        Need::Data => false,
        Need::LongLock | Need::Script => state.settings.eviction != Policy::None,
        Need::EtcdKey => etcd.keys_bytes + etcd.history_bytes < memory_max / 2,
        Need::Client | Need::ShortLock | Need::NativeLock => true,
    };
    is_open
        && state.shortage.is_none_or(is_of_memory)
        && state.reserve.draw(need, state.lock_holdings.has_most(user), now, memory_max)
}

/// Accounts for what has changed since the last call. The applier calls it between entries.
#[inline(always)]
pub fn settle(Keyspace { shared, state }: &mut Keyspace) {
    let now = Sizes::of(&state.stats, shared.version());
    if state.is_short() && shared.has(Feature::Tenants) {
        settle_reserve(state, now);
    } else {
        state.reserve.refill(now);
    }
    state.quotas.settle();
}

#[cold]
fn settle_reserve(state: &mut State, now: Sizes) {
    let overfull_bytes = state.memory_max.map_or(u64::MAX, State::overfull_bytes);
    state.reserve.settle(now, state.reserve.settled.total() >= overfull_bytes);
}

/// Stores the account if it has changed.
#[inline]
pub fn end_batch(keyspace: &mut Keyspace) {
    settle(keyspace);
    if keyspace.state.reserve.spent != keyspace.state.reserve.stored {
        store(keyspace);
        keyspace.state.reserve.settled =
            Sizes::of(&keyspace.state.stats, keyspace.shared.version());
    }
}

/// Writes the record. It exists from the first limit on, so that a full node need not add it.
pub fn store(keyspace: &mut Keyspace) {
    let spent = keyspace.state.reserve.spent;
    if keyspace.shared.has(Feature::Tenants) {
        put(keyspace, RESERVE, [spent.locks, spent.others].map(u64::to_le_bytes).as_flattened());
        keyspace.state.reserve.stored = spent;
    }
}

/// Puts the stored account into force.
pub fn load(keyspace: &mut Keyspace) {
    let spent = match *get(keyspace, RESERVE).as_chunks().0 {
        [locks, others] => {
            let [locks, others] = [locks, others].map(u64::from_le_bytes);
            Sizes { locks, others, hidden: 0 }
        }
        _ => Sizes::default(),
    };
    let State { reserve, stats, .. } = &mut keyspace.state;
    (reserve.spent, reserve.stored, reserve.settled) =
        (spent, spent, Sizes::of(stats, keyspace.shared.version()));
}

/// The key of the hidden record.
const RESERVE: &[u8] = b"RESERVE";
