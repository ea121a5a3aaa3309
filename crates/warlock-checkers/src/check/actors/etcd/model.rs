//! What a transaction does to etcd keys, and what it replies.

use std::collections::BTreeMap;

use warlock_resp::Value::{self, Array, Bulk, Integer};

use crate::actors::etcd::{Comparison, Operands, Operation};

/// A version of a key. A deletion has only its key and revision.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Pair<'a> {
    pub(super) key: u8,
    value: &'a str,
    created: i64,
    pub(super) revision: i64,
    pub(super) version: i64,
    pub(super) lease: i64,
}

pub(super) type Keys<'a> = BTreeMap<u8, Pair<'a>>;

/// One transaction on the state of the revision `base`.
pub(super) struct Execution<'a, 's> {
    states: &'s BTreeMap<i64, Keys<'a>>,
    base: i64,
    with: &'a Operands,
    pub(super) events: Vec<Pair<'a>>,
    pub(super) has_read_old: bool,
}

impl<'a> Pair<'a> {
    pub(super) fn parse(value: &'a Value) -> Option<Self> {
        let Array(fields) = value else { return None };
        let [Bulk(key), Bulk(value), numbers @ ..] = &fields[..] else { return None };
        let [Integer(created), Integer(revision), Integer(version), Integer(lease)] = *numbers
        else {
            return None;
        };
        let (key, value) = (*key.first()?, str::from_utf8(value).ok()?);
        Some(Self { key, value, created, revision, version, lease })
    }

    pub(super) fn deleted(&self, revision: i64) -> Self {
        Self { key: self.key, revision, ..Self::default() }
    }

    fn reply(&self) -> Value {
        let numbers = [self.created, self.revision, self.version, self.lease].map(Integer);
        Array([Bulk(vec![self.key]), Bulk(self.value.into())].into_iter().chain(numbers).collect())
    }
}

pub(super) fn after<'a>(keys: &Keys<'a>, events: &[Pair<'a>]) -> Keys<'a> {
    let mut keys = keys.clone();
    keys.extend(events.iter().map(|event| (event.key, *event)));
    keys.retain(|_, pair| pair.version > 0);
    keys
}

/// Whether a result says that its operation has changed keys.
pub(super) fn has_written(operation: &Operation, result: &Value) -> bool {
    let Array(fields) = result else { return false };
    match (operation, &fields[..]) {
        (Operation::Put(_) | Operation::Delete(_), [_, Integer(1..), ..]) => true,
        (Operation::If { then, otherwise, .. }, [Array(results), _, Integer(holds), _]) => {
            let branch = if *holds == 1 { then } else { otherwise };
            branch.iter().zip(results).any(|(operation, result)| has_written(operation, result))
        }
        _ => false,
    }
}

impl<'a, 's> Execution<'a, 's> {
    pub(super) fn new(states: &'s BTreeMap<i64, Keys<'a>>, base: i64, with: &'a Operands) -> Self {
        Self { states, base, with, events: Vec::new(), has_read_old: false }
    }

    /// Returns the result. An old revision whose state is unknown reads as the newest.
    pub(super) fn run(&mut self, operation: &Operation) -> Value {
        let (keys, revision) = (after(&self.states[&self.base], &self.events), self.base + 1);
        let (list, count, flag) = match operation {
            Operation::Get { span, is_old, limit } => {
                self.has_read_old |= is_old;
                let keys = self.states.get(&self.with.old).filter(|_| *is_old).unwrap_or(&keys);
                let found = keys.range(span.clone());
                let count = found.clone().count();
                (found.take(*limit).map(|(_, it)| it.reply()).collect(), count, count > *limit)
            }
            &Operation::Put(key) => {
                let (old, value, lease) = (keys.get(&key), &self.with.value, self.with.lease);
                let (created, version) =
                    old.map_or((revision, 1), |it| (it.created, it.version + 1));
                self.events.push(Pair { key, value, created, revision, version, lease });
                (Vec::from_iter(old.map(Pair::reply)), 1, false)
            }
            Operation::Delete(span) => {
                let old = keys.range(span.clone()).map(|(_, pair)| pair);
                self.events.extend(old.clone().map(|it| it.deleted(revision)));
                (old.clone().map(Pair::reply).collect(), old.count(), false)
            }
            Operation::If { comparisons, then, otherwise } => {
                let holds = comparisons.iter().all(|it| holds(it, &self.states[&self.base]));
                let branch = if holds { then } else { otherwise };
                (branch.iter().map(|it| self.run(it)).collect(), branch.len(), holds)
            }
        };
        let newest = if self.events.is_empty() { self.base } else { revision };
        let numbers = [(count as u64).cast_signed(), flag.into(), newest].map(Integer);
        Array([Array(list)].into_iter().chain(numbers).collect())
    }
}

fn holds(Comparison { field, span, relation, operand }: &Comparison, keys: &Keys<'_>) -> bool {
    let mut numbers = keys.range(span.clone()).map(|(_, pair)| match *field {
        "MOD" => pair.revision,
        "CREATE" => pair.created,
        "VERSION" => pair.version,
        _ => pair.lease,
    });
    [numbers.next().unwrap_or(0)].into_iter().chain(numbers).all(|number| match *relation {
        "=" => number == *operand,
        "<" => number < *operand,
        ">" => number > *operand,
        _ => number != *operand,
    })
}
