//! Decides whether a command has room: in the quotas of its keys (T8), and in memory (T2, T3).
//!
//! Every command in the log passes [`admit`], whether it comes alone, in a transaction, in a
//! wrapper or from a script. A full node keeps out of the log only what [cannot pass](may_pass).

use std::collections::BTreeMap;

use warlock_data::base::error::{CommandError, NO_ROOM, Outcome};
use warlock_data::base::limits::{LOCK_BYTES, QUOTA_EXCESS_BYTES_LEAST, RESERVE_REQUEST_BYTES};
use warlock_data::base::version::Feature;
use warlock_keyspace::features::etcd::Space;
use warlock_keyspace::features::redis_size;
use warlock_keyspace::features::room::{self, Threshold};
use warlock_keyspace::keyspace::quotas::{Quota, Quotas};
use warlock_keyspace::keyspace::reserve::Need;
use warlock_keyspace::keyspace::scope::Scope;
use warlock_keyspace::keyspace::settings::Policy;
use warlock_keyspace::keyspace::shared::Shared;
use warlock_resp::{Request, mutant};

use super::spec::{CommandSpec, LockTarget};
use super::{etcd_syntax, feeds, set};

/// How a command has come to be executed.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Route {
    /// Alone, guarded or in a transaction. Its node has admitted it.
    Client,
    /// In `SESSION.ONCE`, which a full node lets pass because a repeat must get its reply.
    Once,
    /// From a script.
    Script(ScriptRoom),
}

/// What a running script may do when there is no room.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ScriptRoom {
    /// It has begun to write, so it finishes.
    pub(super) has_written: bool,
    /// Its flags or the reserve let it exceed the memory limit.
    is_admitted: bool,
    /// No argument is larger than a lock, so a key that it sets may be one.
    may_lock: bool,
}

impl ScriptRoom {
    /// Judges a script before it runs. One with flags says whether it `needs_room`, and is refused
    /// or admitted as a whole.
    pub(super) fn of(
        scope: &mut Scope<'_>,
        arguments: &[&[u8]],
        needs_room: Option<bool>,
    ) -> Outcome<Self> {
        let lengths = || arguments.iter().map(|word| word.len() as u64);
        let lock_bytes = scope.state().settings.lock_bytes.unwrap_or(LOCK_BYTES);
        let mut is_admitted = needs_room.is_some();
        if needs_room != Some(false) && Threshold::Limit.is_reached(scope) {
            let need = if lengths().sum::<u64>() <= lock_bytes { Need::Script } else { Need::Data };
            is_admitted = room::draw(scope, need);
            if !is_admitted && needs_room.is_some() {
                room::refuse(scope, NO_ROOM)?;
            }
        }
        let may_lock = scope.tenant().is_some() && lengths().all(|bytes| bytes <= lock_bytes);
        Ok(Self { has_written: false, is_admitted, may_lock })
    }
}

/// Refuses a command that has no room, before it changes anything. `request` may be malformed.
#[inline(always)]
pub(crate) fn admit(
    scope: &mut Scope<'_>,
    spec: &CommandSpec,
    request: &Request<'_>,
    route: Route,
) -> Outcome {
    if !scope.state().quotas.is_empty() {
        admit_to_quotas(scope, spec, *request, route).or_else(|it| refuse(scope, spec, &it))?;
    }
    if scope.state().is_short() { admit_to_memory(scope, spec, *request, route) } else { Ok(()) }
}

#[cold]
fn refuse(scope: &mut Scope<'_>, spec: &CommandSpec, error: &CommandError) -> Outcome {
    Ok(room::refuse(scope, error.text(spec.name))?)
}

/// Refuses a script or transaction if one of its commands was refused for lack of space. The caller
/// undoes it.
#[inline]
pub(crate) fn check_commands(scope: &Scope<'_>) -> Outcome {
    room::refusal(scope).map_or(Ok(()), |error| Err(error.to_owned().into()))
}

/// Admits a subscription or the source of a script of this many `bytes`, as [`admit`] does for a
/// command.
pub(super) fn admit_for_client(scope: &mut Scope<'_>, bytes: usize) -> Outcome {
    let need = if bytes as u64 <= RESERVE_REQUEST_BYTES { Need::Client } else { Need::Data };
    Ok(room::admit(scope, need, Threshold::Excess)?)
}

/// Refuses a script or transaction that has ended, if it has taken a quota far beyond its limit.
/// The caller undoes it.
#[inline]
pub(crate) fn check_excess(scope: &Scope<'_>) -> Outcome {
    let state = scope.state();
    if let Some(refusal) = state.undo.as_ref().and_then(|undo| undo.app_refusal.clone()) {
        return Err(refusal.into());
    }
    if !state.quotas.is_any_changed() {
        return Ok(());
    }
    let has_forced = state.undo.as_ref().is_some_and(|undo| undo.exceeds_quota);
    let overrun = state.quotas.overrun(has_forced, scope.shared.version());
    overrun.map_or(Ok(()), |quota| Err(quota.refusal().into()))
}

/// Whether a command may grow the quota of an app by more than a full quota would notice. Other
/// quotas let the consumers among these pass without a bound, but anybody can send them to an app.
pub(super) fn may_grow_app(quotas: &Quotas, spec: &CommandSpec, request: Request<'_>) -> bool {
    const GROWING: [&str; 6] =
        ["hgetex", "shared.apply", "xautoclaim", "xclaim", "xnack", "xreadgroup"];
    quotas.has_apps()
        && (spec.moves_between_keys() || GROWING.contains(&spec.name))
        && request.args().any(|word| quotas.of(word).is_some_and(Quota::is_of_app))
}

/// Makes [`check_excess`] check such a command even if the quota was full before it.
pub(super) fn force_if_app_grows(scope: &mut Scope<'_>, spec: &CommandSpec, request: Request<'_>) {
    if may_grow_app(&scope.state().quotas, spec, request)
        && let Some(undo) = &mut scope.state_mut().undo
    {
        undo.exceeds_quota = true;
    }
}

/// The keys that a command stores its arguments in, each with the bytes of those.
pub(crate) fn payloads<'r>(spec: &CommandSpec, request: Request<'r>) -> Vec<(&'r [u8], u64)> {
    let spec = spec.specific(&request).unwrap_or(spec);
    if !spec.accepts_length(request.len()) || !spec.needs_room(&request) {
        return Vec::new();
    }
    let mut found = Vec::from_iter(spec.keys_changed(&request).map(|key| (key, 0)));
    // A HyperLogLog does not keep its elements.
    if spec.name == "pfadd" || found.len() < spec.keys_named(&request).len() {
        return Vec::new();
    }
    let mut passed = 0;
    for word in request.args() {
        if found.get(passed).is_some_and(|(key, _)| std::ptr::eq(*key, word)) {
            passed += 1;
        }
        if let Some(place) = passed.checked_sub(1) {
            found[place].1 += word.len() as u64;
        }
    }
    found
}

/// Whether the log may admit a command that needs room although the memory is full.
pub(crate) fn may_pass(shared: &Shared, spec: &CommandSpec, request: Request<'_>) -> bool {
    let settings = shared.settings.read();
    let lock_bytes = settings.lock_bytes.unwrap_or(LOCK_BYTES);
    let need = spec.need(&request, lock_bytes, shared.clock());
    if !shared.has(Feature::Tenants) {
        return settings.keeps_reserve() && need != Need::Data;
    }
    let may_renew = |it: set::Timed<'_>| match shared.backend.is_remote() {
        true => renews_in_redis(it, lock_bytes),
        false => it.value.len() as u64 <= lock_bytes.max(RESERVE_REQUEST_BYTES),
    };
    need >= Need::ShortLock
        || (need != Need::Data && settings.eviction != Policy::None)
        || spec.routing.target == Some(LockTarget::Lease)
        || spec.is_etcd_transaction()
        || set::timed(spec, request).is_some_and(may_renew)
}

#[cold]
fn admit_to_memory(
    scope: &mut Scope<'_>,
    spec: &CommandSpec,
    request: Request<'_>,
    route: Route,
) -> Outcome {
    let threshold = match route {
        Route::Client if scope.is_scripted => Threshold::Excess,
        Route::Client => Threshold::Recorded,
        Route::Script(it) if it.has_written || it.is_admitted || scope.is_overfull() => {
            Threshold::Excess
        }
        Route::Script(_) | Route::Once => Threshold::Limit,
    };
    if !threshold.is_reached(scope) || !spec.needs_room(&request) {
        return Ok(());
    }
    let Some(need) = need(scope, spec, request)? else { return Ok(()) };
    // The reserve does not count the locks in a backing Redis, so its size has to end them.
    let is_data = matches!(route, Route::Script(ScriptRoom { may_lock: false, .. }))
        || (redis_size::is_enforced(scope.shared) && spec.is_on_values() && scope.is_overfull());
    Ok(room::admit(scope, if is_data { Need::Data } else { need }, threshold)?)
}

/// What a command needs memory for; `None` if it is a renewal.
fn need(scope: &mut Scope<'_>, spec: &CommandSpec, request: Request<'_>) -> Outcome<Option<Need>> {
    if scope.shared.has(Feature::Tenants) {
        if spec.is_etcd_transaction() {
            return Ok(Space::of(scope)?.need(&etcd_syntax::operation(request)?));
        } else if spec.routing.target == Some(LockTarget::Lease) {
            return Ok(Some(Need::NativeLock));
        } else if renews_key(scope, spec, request) {
            return Ok(None);
        }
    }
    let state = scope.state();
    Ok(Some(spec.need(&request, state.settings.lock_bytes.unwrap_or(LOCK_BYTES), state.clock)))
}

/// Whether a command gives a key that may be a lock a TTL, and a value that is no longer (T3).
fn renews_key(scope: &mut Scope<'_>, spec: &CommandSpec, request: Request<'_>) -> bool {
    let Some(timed) = set::timed(spec, request) else { return false };
    if scope.shared.backend.is_remote() {
        return renews_in_redis(timed, scope.state().settings.lock_bytes.unwrap_or(LOCK_BYTES));
    }
    let key = scope.key(timed.key);
    scope.editor().lock_length(key) >= Some(timed.value.len()) && !mutant!(RenewalNeedsRoom)
}

/// A backing Redis has no pins. A small value that needs its key to exist adds next to nothing.
const fn renews_in_redis(timed: set::Timed<'_>, lock_bytes: u64) -> bool {
    timed.needs_key && timed.value.len() as u64 <= lock_bytes
}

#[inline(never)]
fn admit_to_quotas(
    scope: &mut Scope<'_>,
    spec: &CommandSpec,
    request: Request<'_>,
    route: Route,
) -> Outcome {
    force_if_app_grows(scope, spec, request);
    if scope.state().quotas.is_any_full() {
        admit_to_full_quotas(scope, spec, request, route)?;
    }
    // Scripts and transactions are judged when they have ended.
    let is_long = scope.state().undo.is_none()
        && request.args().map(|word| word.len() as u64).sum::<u64>() >= QUOTA_EXCESS_BYTES_LEAST;
    match is_long && scope.shared.has(Feature::ExactLimits) {
        true => admit_long(scope, spec, request),
        false => Ok(()),
    }
}

/// Refuses a command whose arguments would take a quota far beyond its limit, even if they replace
/// all that their keys hold.
#[cold]
fn admit_long(scope: &mut Scope<'_>, spec: &CommandSpec, request: Request<'_>) -> Outcome {
    // For each prefix: one of its keys, the bytes that are added, and those that may be removed.
    let mut sums = BTreeMap::<Vec<u8>, (&[u8], u64, u64)>::new();
    for (key, added) in BTreeMap::from_iter(payloads(spec, request)) {
        let Some(prefix) = scope.state().quotas.of(key).map(|it| it.prefix().to_vec()) else {
            continue;
        };
        let removed = scope.get(scope.key(key))?.map_or(0, |item| item.footprint());
        let sum = sums.entry(prefix).or_insert((key, 0, 0));
        *sum = (key, sum.1 + added, sum.2 + removed);
    }
    let overrun = sums.into_values().find_map(|(key, added, removed)| {
        scope.state().quotas.of(key).filter(|quota| quota.is_overrun_by(added, removed))
    });
    overrun.map_or(Ok(()), |quota| Err(quota.refusal().into()))
}

#[cold]
fn admit_to_full_quotas(
    scope: &mut Scope<'_>,
    spec: &CommandSpec,
    request: Request<'_>,
    route: Route,
) -> Outcome {
    let refusal = full_quota(&scope.state().quotas, spec, request).map(Quota::refusal);
    let Some(refusal) = refusal.filter(|_| !renews_key(scope, spec, request)) else {
        return Ok(());
    };
    match (route, &mut scope.state_mut().undo) {
        (Route::Script(ScriptRoom { has_written: true, .. }), Some(undo)) => {
            undo.exceeds_quota = true;
            Ok(())
        }
        _ => Err(refusal.into()),
    }
}

/// A full quota that a command may grow.
fn full_quota<'q>(
    quotas: &'q Quotas,
    spec: &CommandSpec,
    request: Request<'_>,
) -> Option<&'q Quota> {
    let spec = spec.specific(&request).unwrap_or(spec);
    if !spec.accepts_length(request.len()) {
        None
    } else if spec.moves_between_keys() {
        // A consumer must be able to move a job from its queue to its list of active jobs.
        quotas.full_at(&request[2]).filter(|quota| !quota.covers(&request[1]))
    } else if !spec.needs_room(&request) {
        None
    } else if spec.rights.store_option.is_some() {
        feeds::targets(spec, request, 0).into_iter().find_map(|(_, key)| quotas.full_at(key))
    } else {
        spec.keys_changed(&request).find_map(|key| quotas.full_at(key))
    }
}
