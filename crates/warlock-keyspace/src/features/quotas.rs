//! Sets, counts and stores [quotas](crate::keyspace::quotas).
//!
//! One hidden record lists the prefixes. Each quota has a record of its own, which a batch writes
//! if it has changed the sums. A node therefore starts without reading its keys.

use warlock_data::base::limits::{DATABASES, PARTS, QUOTA_PREFIX_MAX, QUOTAS_MAX};
use warlock_data::base::version::Feature;

use super::settings::{get, put};
use super::{apps, key_pass};
use crate::keyspace::Keyspace;
use crate::keyspace::pass_position::PassPosition;
use crate::keyspace::quotas::{Quota, Quotas, shown_prefix};

/// Creates a quota or changes its limit, or returns the error reply.
pub fn set(keyspace: &mut Keyspace, prefix: &[u8], max_bytes: u64) -> Result<(), String> {
    if !keyspace.shared.backend.is_metered() {
        return Err(NO_SIZES.to_owned());
    } else if max_bytes == 0 {
        return Err("ERR a quota must be above 0: to end the limit, delete the quota".to_owned());
    }
    let mut all = keyspace.state.quotas.all().to_vec();
    match all.binary_search_by(|quota| quota.prefix[..].cmp(prefix)) {
        Ok(place) => all[place].max_bytes = max_bytes,
        Err(place) => {
            check_new(&all, prefix)?;
            all.insert(place, Quota::new(prefix.to_vec(), max_bytes));
        }
    }
    replace_all(keyspace, all);
    Ok(())
}

fn check_new(all: &[Quota], prefix: &[u8]) -> Result<(), String> {
    let overlaps = |quota: &&Quota| quota.covers(prefix) || quota.prefix.starts_with(prefix);
    Err(if !(1..=QUOTA_PREFIX_MAX).contains(&prefix.len()) {
        format!("ERR a prefix has 1 to {QUOTA_PREFIX_MAX} bytes: to limit all keys, set maxmemory")
    } else if prefix.contains(&b'*') {
        "ERR a quota takes a prefix, not a pattern: leave out the *, as in 'reports:'".to_owned()
    } else if let Some(other) = all.iter().find(overlaps) {
        let other = shown_prefix(&other.prefix);
        format!("ERR no quota may lie inside another: delete that of '{other}' first")
    } else if all.len() >= QUOTAS_MAX {
        format!("ERR a cluster has at most {QUOTAS_MAX} quotas: delete one first")
    } else {
        return Ok(());
    })
}

/// Removes a quota. Returns whether there was one.
pub fn remove(keyspace: &mut Keyspace, prefix: &[u8]) -> bool {
    let mut all = keyspace.state.quotas.all().to_vec();
    let Some(place) = all.iter().position(|quota| quota.prefix == prefix) else { return false };
    all.remove(place);
    replace_all(keyspace, all);
    let mut scope = keyspace.scope(PARTS);
    scope.remove(scope.key(&record_key(prefix)));
    true
}

/// Counts more keys, and stores the quotas that have changed.
#[inline]
pub fn end_batch(keyspace: &mut Keyspace) {
    if keyspace.state.quotas.all().is_empty() {
        return;
    }
    if let Some(from) = keyspace.state.quotas.counting_at() {
        let mut found = vec![[0; DATABASES]; keyspace.state.quotas.all().len()];
        let next = count(keyspace, from, &mut found, |quota, at| at >= quota.counted_to);
        keyspace.state.quotas.note_counted(next, &found);
    }
    keyspace.state.quotas.settle();
    while let Some(place) = keyspace.state.quotas.next_unstored() {
        let quota = &keyspace.state.quotas.all()[place];
        keyspace.shared.publish_quotas(|all| all[place] = quota.usage());
        let (key, record) = (record_key(&quota.prefix), wincode::serialize(quota).expect(SMALL));
        put(keyspace, &key, &record);
    }
}

/// Puts the stored quotas into force.
pub fn load(keyspace: &mut Keyspace) {
    let prefixes: Vec<Vec<u8>> = match &get(keyspace, PREFIXES)[..] {
        [] => Vec::new(),
        bytes => wincode::deserialize_exact(bytes).expect(WHOLE),
    };
    let records = prefixes.iter().map(|prefix| get(keyspace, &record_key(prefix)));
    let all = records.map(|bytes| wincode::deserialize_exact(&bytes).expect(WHOLE)).collect();
    install(keyspace, all);
}

/// Finds the quota of each app again, after the users or the feature version have changed.
pub fn link_apps(keyspace: &mut Keyspace) {
    if keyspace.shared.has(Feature::AppQuotas) && !keyspace.state.quotas.is_empty() {
        let all = keyspace.state.quotas.all().to_vec();
        install(keyspace, all);
    }
}

/// Whether all sums equal a new count. It reads every key.
pub fn equal_recount(keyspace: &Keyspace) -> bool {
    let all = keyspace.state.quotas.all();
    let (mut found, mut from) = (vec![[0; DATABASES]; all.len()], PassPosition::START);
    while from < PassPosition::END && !all.is_empty() {
        from = count(keyspace, from, &mut found, |quota, at| at < quota.counted_to);
    }
    let quotas = &keyspace.state.quotas;
    all.iter().map(|quota| quota.sums).eq(found)
        && all.iter().map(|quota| &quota.app_users).eq(&apps::users_by_quota(keyspace, quotas))
        && all.iter().map(|quota| quota.app_usage).eq(apps::count(keyspace, quotas))
}

/// Adds the wanted keys of one batch to the `sums` of their quotas. Returns where to continue.
fn count(
    keyspace: &Keyspace,
    from: PassPosition,
    sums: &mut [[u64; DATABASES]],
    is_wanted: fn(&Quota, PassPosition) -> bool,
) -> PassPosition {
    let quotas = &keyspace.state.quotas;
    key_pass::advance(keyspace, from, |position, item| {
        if let Some(place) = quotas.place_of(item.key())
            && is_wanted(&quotas.all()[place], position)
        {
            sums[place][position.table] += item.footprint();
        }
    })
}

fn replace_all(keyspace: &mut Keyspace, all: Vec<Quota>) {
    let prefixes = Vec::from_iter(all.iter().map(|quota| quota.prefix.clone()));
    put(keyspace, PREFIXES, &wincode::serialize(&prefixes).expect(SMALL));
    install(keyspace, all);
}

fn install(keyspace: &mut Keyspace, mut all: Vec<Quota>) {
    let users = apps::users_by_quota(keyspace, &Quotas::new(all.clone()));
    if all.iter().map(|quota| &quota.app_users).ne(&users) {
        all.iter_mut().zip(users).for_each(|(quota, users)| quota.app_users = users);
        let usages = apps::count(keyspace, &Quotas::new(all.clone()));
        all.iter_mut().zip(usages).for_each(|(quota, usage)| quota.app_usage = usage);
    }
    keyspace.shared.publish_quotas(|shown| *shown = all.iter().map(Quota::usage).collect());
    keyspace.state.quotas = Quotas::new(all);
}

fn record_key(prefix: &[u8]) -> Vec<u8> {
    [b"quota:", prefix].concat()
}

/// The key of the hidden record that lists the prefixes.
const PREFIXES: &[u8] = b"QUOTAS";

const NO_SIZES: &str = "ERR the back end redis refuses quotas, because it does not count the sizes \
                        of keys: use memory, ordered or disk";
const SMALL: &str = "limits keep the records of quotas small";
const WHOLE: &str = "T8: the records of quotas can be read";
