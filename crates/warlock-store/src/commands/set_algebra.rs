//! What several sets have in common, together, or apart.

use hashbrown::HashTable;
use hashbrown::hash_table::Entry;

use super::Outcome;
use super::step::Step;
use crate::base::placement::{Hasher, Key};
use crate::commands::spec::{Answer, CommandSpec, Growth, read, write};
use crate::value::set::Set;
use crate::value::{Value, View};

const ALL_COST: &str = "O(N) for N members of all sets";
const SMALLEST_COST: &str = "O(N*M) for N members of the smallest of M sets";

pub(crate) const COMMANDS: &[CommandSpec] = &[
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
        .copies_all()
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
        .copies_all()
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
        .copies_all()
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

/// What an operation costs on sets of these sizes.
pub(super) fn cost(operation: Operation, mut sizes: impl ExactSizeIterator<Item = Size>) -> u64 {
    let sets = sizes.len() as u64;
    let looked_up = match operation {
        Operation::Union => return sizes.map(Size::work).fold(0, u64::saturating_add),
        Operation::Intersection => sizes.min_by_key(|size| size.members),
        Operation::Difference => sizes.next(),
    };
    looked_up.map_or(0, Size::work).saturating_mul(sets)
}

fn reply(step: &mut Step<'_, '_, '_>, operation: Operation) -> Outcome {
    let sets = copies(step, step.keys(1), operation)?;
    let members = members(&sets, operation, usize::MAX, step.scope.hasher);
    step.reply.set(members.len());
    step.reply_elements(members)
}

fn store(step: &mut Step<'_, '_, '_>, operation: Operation) -> Outcome {
    let sets = copies(step, step.keys(2), operation)?;
    let members = members(&sets, operation, usize::MAX, step.scope.hasher);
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
    let sets = copies(step, keys, Operation::Intersection)?;
    step.count(members(&sets, Operation::Intersection, most, hasher).len())
}

/// The sets that these keys hold, for an operation that costs no more than it may; an empty one
/// where there is none. Behind the first, a set that is named again adds nothing.
fn copies<'k>(
    step: &mut Step<'_, '_, '_>,
    mut keys: impl Iterator<Item = Key<'k>>,
    operation: Operation,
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
    step.scope.work(cost(operation, sets.iter().map(Size::of)))?;
    Ok(sets)
}

/// At most so many of the members that an operation finds.
fn members<'s>(
    sets: &'s [Set<'_>],
    operation: Operation,
    most: usize,
    hasher: Hasher,
) -> Vec<&'s [u8]> {
    match operation {
        Operation::Union => {
            let mut all = Distinct::new(hasher);
            for member in sets.iter().flat_map(|set| set.iter_from(0)) {
                all.add(member, (), |(), ()| {});
            }
            all.into_members().into_iter().map(|(member, ())| member).collect()
        }
        Operation::Intersection => {
            let mut sets: Vec<&Set<'_>> = sets.iter().collect();
            sets.sort_by_key(|set| set.len());
            let [smallest, second, ref others @ ..] = sets[..] else {
                return sets.into_iter().flat_map(|set| set.iter_from(0)).take(most).collect();
            };
            let is_common = |member: &&[u8]| others.iter().all(|set| set.contains(member));
            smallest.common(second).filter(is_common).take(most).collect()
        }
        Operation::Difference => {
            let Some((first, others)) = sets.split_first() else { return Vec::new() };
            let is_alone = |member: &&[u8]| !others.iter().any(|set| set.contains(member));
            first.iter_from(0).filter(is_alone).collect()
        }
    }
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
