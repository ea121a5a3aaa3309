//! What several sets have in common, together, or apart.

use hashbrown::HashTable;
use hashbrown::hash_table::Entry;
use warlock_data::base::placement::{Hasher, Key};
use warlock_data::value::set::Set;
use warlock_data::value::{Value, View};
use warlock_keyspace::keyspace::scope::Scope;

use super::Outcome;
use super::effort::Effort;
use super::step::Step;
use crate::commands::spec::{Answer, CommandSpec, Growth, read, rows, write};

const ALL_COST: &str = "O(N) for N members of all sets";
const SMALLEST_COST: &str = "O(N*M) for N members of the smallest of M sets";

pub(crate) const COMMANDS: &[CommandSpec] = rows![
    read("sinter", -2, |step| reply(step, Operation::Intersection), "", "set")
        .answers(Answer::Members)
        .keys(1, -1, 1, "RO access")
        .tips("nondeterministic_output_order")
        .docs("1.0.0", SMALLEST_COST, "Get the members that all sets share")
        .usage("key [key ...]"),
    read("sintercard", -3, sintercard, "movablekeys", "set")
        .keys_counted(1, "RO access")
        .docs("7.0.0", SMALLEST_COST, "Count the members that all sets share")
        .usage("numkeys key [key ...] [LIMIT limit]"),
    write("sinterstore", -3, |step| store(step, Operation::Intersection), "denyoom", "set")
        .grows(Growth::Unbounded)
        .key("RW update")
        .keys(2, -1, 1, "RO access")
        .docs("1.0.0", SMALLEST_COST, "Store the members that all sets share")
        .usage("destination key [key ...]"),
    read("sunion", -2, |step| reply(step, Operation::Union), "", "set")
        .answers(Answer::Members)
        .keys(1, -1, 1, "RO access")
        .tips("nondeterministic_output_order")
        .docs("1.0.0", ALL_COST, "Get the members of any of the sets")
        .usage("key [key ...]"),
    write("sunionstore", -3, |step| store(step, Operation::Union), "denyoom", "set")
        .grows(Growth::Unbounded)
        .key("OW update")
        .keys(2, -1, 1, "RO access")
        .docs("1.0.0", ALL_COST, "Store the members of any of the sets")
        .usage("destination key [key ...]"),
    read("sdiff", -2, |step| reply(step, Operation::Difference), "", "set")
        .answers(Answer::Members)
        .keys(1, -1, 1, "RO access")
        .tips("nondeterministic_output_order")
        .docs("1.0.0", ALL_COST, "Get the members of the first set that no other one has")
        .usage("key [key ...]"),
    write("sdiffstore", -3, |step| store(step, Operation::Difference), "denyoom", "set")
        .grows(Growth::Unbounded)
        .key("OW update")
        .keys(2, -1, 1, "RO access")
        .docs("1.0.0", ALL_COST, "Store the members of the first set that no other one has")
        .usage("destination key [key ...]"),
];

/// What is made of several sets.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Operation {
    Union,
    Intersection,
    Difference,
}

/// How much there is in a set.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Size {
    pub(super) members: u64,
    pub(super) bytes: u64,
}

impl Size {
    pub(super) fn of(set: &Set<'_>) -> Self {
        Self { members: set.len(), bytes: set.bytes() }
    }

    /// What it costs to look up all members somewhere.
    const fn work(self) -> u64 {
        self.members + self.bytes / HASHED_BYTES
    }
}

/// So many bytes are hashed in the time that it takes to look a short member up.
const HASHED_BYTES: u64 = 256;

/// Begins an operation on sets of these sizes. Its effort counts [`lookup_steps`].
pub(super) fn begin(
    scope: &mut Scope<'_>,
    operation: Operation,
    mut sizes: impl ExactSizeIterator<Item = Size>,
) -> Outcome<Effort> {
    let sets = sizes.len() as u64;
    let looked_up = match operation {
        Operation::Union => {
            // It visits every member, so its work is known.
            scope.work(sizes.map(Size::work).fold(0, u64::saturating_add))?;
            None
        }
        Operation::Intersection => sizes.min_by_key(|size| size.members),
        Operation::Difference => sizes.next(),
    };
    Effort::begin(scope, looked_up.map_or(0, Size::work).saturating_mul(sets), HASHED_BYTES)
}

/// What it costs to visit a member, or to look for it in one set.
pub(super) const fn lookup_steps(member: &[u8]) -> u64 {
    HASHED_BYTES + member.len() as u64
}

fn reply(step: &mut Step<'_, '_, '_>, operation: Operation) -> Outcome {
    let sets = copies(step, step.keys(1))?;
    let members = members(step.scope, &sets, operation, usize::MAX)?;
    step.reply.set(members.len());
    step.reply_elements(members)
}

fn store(step: &mut Step<'_, '_, '_>, operation: Operation) -> Outcome {
    let sets = copies(step, step.keys(2))?;
    let members = members(step.scope, &sets, operation, usize::MAX)?;
    let set = Set::collected(&members, step.scope.hasher, step.scope.packing());
    step.scope.store(step.key(1), set);
    step.count(members.len())
}

fn sintercard(step: &mut Step<'_, '_, '_>) -> Outcome {
    let mut args = step.args(1);
    let keys = args.counted()?;
    let most = args.limit()?;
    let hasher = step.scope.hasher;
    let keys = keys.into_iter().map(|key| hasher.key(key));
    let sets = copies(step, keys)?;
    let count = members(step.scope, &sets, Operation::Intersection, most)?.len();
    step.count(count)
}

/// The sets that these keys hold; an empty one where there is none. Behind the first, a set that is
/// named again adds nothing.
fn copies<'k>(
    step: &mut Step<'_, '_, '_>,
    mut keys: impl Iterator<Item = Key<'k>>,
) -> Outcome<Vec<Set<'static>>> {
    let hasher = step.scope.hasher;
    let empty = || Set::of(Set::NEW, Value::EMPTY, hasher);
    let first = keys.next();
    let mut others: Vec<Key<'_>> = keys.collect();
    others.sort_unstable_by_key(|key| key.bytes);
    others.dedup_by_key(|key| key.bytes);
    let mut sets: Vec<Set<'_>> = Vec::new();
    for key in first.into_iter().chain(others) {
        sets.push(step.scope.copy(key)?.unwrap_or_else(empty));
    }
    step.scope.release()?;
    Ok(sets)
}

/// At most so many of the members that an operation finds.
fn members<'s>(
    scope: &mut Scope<'_>,
    sets: &'s [Set<'_>],
    operation: Operation,
    most: usize,
) -> Outcome<Vec<&'s [u8]>> {
    let effort = begin(scope, operation, sets.iter().map(Size::of))?;
    let admits = |member: &[u8]| effort.admits(lookup_steps(member));
    let members = match operation {
        Operation::Union => {
            let mut all = Distinct::new(scope.hasher);
            for member in sets.iter().flat_map(|set| set.iter_from(0)) {
                all.add(member, (), |(), ()| {});
            }
            all.into_members().into_iter().map(|(member, ())| member).collect()
        }
        Operation::Intersection => {
            let mut sets: Vec<&Set<'_>> = sets.iter().collect();
            sets.sort_by_key(|set| set.len());
            if let [smallest, second, ref others @ ..] = sets[..] {
                let common = smallest.common(second, |it| effort.admits(2 * lookup_steps(it)));
                let is_common =
                    |it: &&[u8]| others.iter().all(|set| admits(it) && set.contains(it));
                common.filter(is_common).take(most).collect()
            } else {
                let all = sets.into_iter().flat_map(|set| set.iter_from(0));
                all.take_while(|it| admits(it)).take(most).collect()
            }
        }
        Operation::Difference => {
            let Some((first, others)) = sets.split_first() else { return Ok(Vec::new()) };
            let others = Vec::from_iter(others.iter().filter(|set| !set.is_empty()));
            let is_alone = |it: &&[u8]| others.iter().all(|set| admits(it) && !set.contains(it));
            first.iter_from(0).take_while(|it| admits(it)).filter(is_alone).collect()
        }
    };
    effort.settle(scope).map(|()| members)
}

/// Different members in the order in which they came, which is the same on all replicas.
#[derive(Debug)]
pub(super) struct Distinct<'m, T> {
    members: Vec<(&'m [u8], T)>,
    /// Their hashes and places.
    places: HashTable<(u64, usize)>,
    hasher: Hasher,
}

impl<'m, T> Distinct<'m, T> {
    pub(super) fn new(hasher: Hasher) -> Self {
        Self { members: Vec::new(), places: HashTable::new(), hasher }
    }

    /// Adds a member, or has `merge` change what belongs to the one that is there.
    pub(super) fn add(&mut self, member: &'m [u8], value: T, merge: impl FnOnce(&mut T, T)) {
        let hash = self.hasher.hash(member);
        let Self { members, places, .. } = self;
        let is_it = |(other, place): &(u64, usize)| *other == hash && members[*place].0 == member;
        match places.entry(hash, is_it, |(hash, _)| *hash) {
            Entry::Occupied(known) => merge(&mut members[known.get().1].1, value),
            Entry::Vacant(vacant) => {
                vacant.insert((hash, members.len()));
                members.push((member, value));
            }
        }
    }

    pub(super) fn into_members(self) -> Vec<(&'m [u8], T)> {
        self.members
    }
}
