//! Keeps the passes in a hidden database, each in a record of its own.

use warlock_data::access::{Bearer, Pass, PassKey, Term};
use warlock_data::base::limits::{PARTS, PASSES_MAX};

use super::settings::{get, put};
use crate::keyspace::Keyspace;
use crate::keyspace::shared::passes::Passes;

/// How the key of a record begins.
const PREFIX: &[u8] = b"pass:";

/// Expired passes that one new pass removes.
const REMOVED_AT_ONCE: usize = 64;

/// Adds a pass.
///
/// # Errors
/// The error reply.
pub fn issue(
    keyspace: &mut Keyspace,
    key: PassKey,
    bearer: Bearer,
    ttl_ms: u32,
    term: Term,
) -> Result<(), &'static str> {
    let date_us = keyspace.state.clock.date_us();
    let pass = Pass { bearer, expires_us: date_us + u64::from(ttl_ms) * 1000, term };
    let passes = keyspace.shared.security.passes.read();
    let has_token = pass.is_token(&key) || bearer.token.is_none_or(|it| passes.get(&it).is_some());
    if !has_token || !bearer.is_backed_by(&keyspace.state.access) {
        return Err("ERR the login has ended");
    }
    let mut ending = Vec::from_iter(passes.expired(date_us).take(REMOVED_AT_ONCE));
    ending.extend(passes.displaced_by(&key, &pass));
    ending.retain(|it| term != Term::Extended || *it != key);
    let is_fixed = |key| passes.get(key).is_some_and(|it| it.term == Term::Fixed);
    if term == Term::Fixed && passes.fixed() >= PASSES_MAX && !ending.iter().any(is_fixed) {
        return Err("ERR the cluster has no room for another token or ticket");
    }
    drop(passes);
    ending.iter().for_each(|key| _ = end(keyspace, key));
    put(keyspace, &name(&key), &pass.encode());
    keyspace.shared.security.passes.write().insert(key, pass);
    Ok(())
}

/// Has a token last for so long from now. Returns whether it was there.
pub fn extend(keyspace: &mut Keyspace, key: PassKey, ttl_ms: u32) -> bool {
    let old = keyspace.shared.security.passes.read().get(&key);
    old.is_some_and(|old| issue(keyspace, key, old.bearer, ttl_ms, Term::Extended).is_ok())
}

/// Removes a pass, and returns it.
pub fn end(keyspace: &mut Keyspace, key: &PassKey) -> Option<Pass> {
    let pass = keyspace.shared.security.passes.read().get(key)?;
    keyspace.shared.security.passes.write().remove(key);
    let (mut scope, name) = (keyspace.scope(PARTS), name(key));
    scope.remove(scope.key(&name));
    Some(pass)
}

/// Removes the passes that fit.
pub fn end_all(keyspace: &mut Keyspace, fits: impl Fn(&Pass) -> bool) {
    let keys = keyspace.shared.security.passes.read().select(fits);
    keys.iter().for_each(|key| _ = end(keyspace, key));
}

/// Shows the stored passes to readers.
pub fn load(keyspace: &Keyspace) {
    let keys: Vec<PassKey> = {
        let mut scope = keyspace.view(PARTS);
        scope.lock_all().expect("the applier waits for no shard");
        let names = scope.locked().all();
        names.filter_map(|item| item.key().strip_prefix(PREFIX)?.try_into().ok()).collect()
    };
    let mut passes = Passes::default();
    for key in keys {
        if let Some(pass) = Pass::decode(&get(keyspace, &name(&key))) {
            passes.insert(key, pass);
        }
    }
    *keyspace.shared.security.passes.write() = passes;
}

fn name(key: &PassKey) -> Vec<u8> {
    [PREFIX, key].concat()
}
