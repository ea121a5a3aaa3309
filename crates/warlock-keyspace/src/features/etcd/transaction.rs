//! Executes a transaction (E2).
//!
//! A first pass chooses all branches and finds every reason to refuse, on the unchanged state. The
//! second pass cannot fail, so nothing has to be taken back.

use std::collections::BTreeMap;

use smallvec::SmallVec;
use warlock_data::base::error::Outcome;
use warlock_data::base::limits::ETCD_KEYS_AT_ONCE;
use warlock_data::base::version::Feature;
use warlock_resp::{ReplyWriter, mutant};

use super::range::count;
use super::request::{Operation, Put, Query};
use super::space::Space;
use super::span::Span;
use super::version::Version;
use super::{compaction, leases};
use crate::keyspace::scope::Scope;

/// The operations that run, in the order of their replies.
#[derive(Debug, Default)]
struct Plan<'p> {
    steps: SmallVec<[Planned<'p>; 4]>,
    /// How many keys each lease gains.
    attached: BTreeMap<i64, u64>,
    deleted: u64,
    writes: bool,
}

#[derive(Clone, Copy, Debug)]
enum Planned<'p> {
    Get(&'p Query<'p>),
    Put(&'p Put<'p>),
    Delete { span: Span<'p>, replies_previous: bool },
    Branch { holds: bool, length: usize },
}

/// Executes an operation, and replies its result.
pub fn execute(
    scope: &mut Scope<'_>,
    operation: &Operation<'_>,
    reply: &mut ReplyWriter<'_>,
) -> Outcome {
    operation.refuse_duplicates()?;
    let (mut space, mut plan) = (Space::of(scope)?, Plan::default());
    if scope.is_outside_log() {
        scope.release()?;
    }
    plan.add(operation, &space, scope)?;
    for (&lease, &more) in &plan.attached {
        leases::admit_keys(scope, &space, lease, more)?;
    }
    if plan.deleted > 0 {
        drop(space);
        compaction::edit_deleting(scope, |space| plan.run(space, reply));
    } else if plan.writes {
        drop(space);
        Space::edit(scope, |space| plan.run(space, reply));
    } else {
        plan.run(&mut space, reply);
    }
    Ok(())
}

impl<'p> Plan<'p> {
    fn add(
        &mut self,
        operation: &'p Operation<'p>,
        space: &Space,
        scope: &mut Scope<'_>,
    ) -> Outcome {
        match operation {
            Operation::Get(query) => {
                scope.work(space.check_query(query)?)?;
                self.steps.push(Planned::Get(query));
            }
            Operation::Put(put) => self.add_put(put, space)?,
            &Operation::Delete { span, replies_previous } => {
                self.deleted += count(&space.current, span);
                if self.deleted > ETCD_KEYS_AT_ONCE && !scope.shared.has(Feature::EtcdSizes) {
                    let advice = "keys: delete them in smaller ranges. Nothing was changed";
                    let text =
                        format!("ERR a request deletes at most {ETCD_KEYS_AT_ONCE} {advice}");
                    return Err(text.into());
                }
                self.writes |= self.deleted > 0;
                self.steps.push(Planned::Delete { span, replies_previous });
            }
            Operation::If { comparisons, then, otherwise } => {
                let ranges = comparisons.iter().filter(|it| it.span.end.is_some());
                scope.work(ranges.map(|it| count(&space.current, it.span)).sum())?;
                let counted = if mutant!(OnlyFirstComparison) { 1 } else { usize::MAX };
                let holds = comparisons.iter().take(counted).all(|it| space.holds(it));
                let branch = if holds { then } else { otherwise };
                self.steps.push(Planned::Branch { holds, length: branch.len() });
                branch.iter().try_for_each(|it| self.add(it, space, scope))?;
            }
        }
        Ok(())
    }

    fn add_put(&mut self, put: &'p Put<'p>, space: &Space) -> Outcome {
        if (put.value.is_none() || put.lease.is_none()) && space.get(put.key).is_none() {
            return Err("ERR etcdserver: key not found".into());
        }
        if let Some(lease) = put.lease.filter(|lease| *lease != 0) {
            let is_new = space.get(put.key).is_none_or(|old| old.lease != lease);
            *self.attached.entry(lease).or_default() += u64::from(is_new);
        }
        self.writes = true;
        self.steps.push(Planned::Put(put));
        Ok(())
    }

    /// Each result is a list, a count, a flag, and the revision after the operation.
    fn run(&self, space: &mut Space, reply: &mut ReplyWriter<'_>) {
        run_next(&mut self.steps.iter().copied(), space, reply);
    }
}

fn run_next<'p>(
    steps: &mut impl Iterator<Item = Planned<'p>>,
    space: &mut Space,
    reply: &mut ReplyWriter<'_>,
) {
    reply.array(4);
    let (count, flag) = match steps.next().expect("a branch is followed by its operations") {
        Planned::Get(query) => {
            let found = space.query(query);
            reply_all(&found.versions, reply);
            (found.count, found.has_more)
        }
        Planned::Put(put) => {
            let old = space.put(put.key, put.value, put.lease).filter(|_| put.replies_previous);
            reply_all(old.as_deref().map(Version::decode).as_slice(), reply);
            (1, false)
        }
        Planned::Delete { span, replies_previous } => {
            let old = Vec::from_iter(space.newest(span));
            reply_all(if replies_previous { &old } else { &[] }, reply);
            let keys = Vec::from_iter(old.into_iter().map(|it| it.key.into_owned()));
            keys.iter().for_each(|key| space.delete(key));
            (keys.len() as u64, false)
        }
        Planned::Branch { holds, length } => {
            reply.array(length);
            (0..length).for_each(|_| run_next(steps, space, reply));
            (length as u64, holds)
        }
    };
    for number in [count.cast_signed(), flag.into(), space.revision()] {
        reply.integer(number);
    }
}

fn reply_all(versions: &[Version<'_>], reply: &mut ReplyWriter<'_>) {
    reply.array(versions.len());
    versions.iter().for_each(|version| version.reply(reply));
}
