//! The record that holds the key space, and the changes of single keys.

use std::borrow::Cow;
use std::ops::Range;

use warlock_data::base::error::{CommandError, Outcome};
use warlock_data::base::limits::PARTS;
use warlock_data::base::placement::Hasher;
use warlock_data::value::tree::Tree;
use warlock_data::value::{Encoding, Value, View};
use warlock_resp::mutant;
use wincode::{SchemaRead, SchemaWrite};

use super::contenders::Moves;
use super::span::Span;
use super::version::{Sought, Version, sought, sought_at};
use crate::keyspace::counts::EtcdCounts;
use crate::keyspace::records::ETCD;
use crate::keyspace::scope::Scope;

/// All etcd keys, their history and their leases. A copy shares the nodes of the trees.
#[derive(Debug, Default)]
pub struct Space {
    pub(super) head: Head,
    /// The newest [`Version`] of each key that exists. It is the first tree of the record.
    pub(super) current: Tree,
    /// Replaced versions, and deletions.
    pub(super) past: Tree,
    /// Each [`Change`], in the order in which they were made.
    pub(super) changes: Tree,
    /// The id of a lease, and one of its keys.
    pub(super) leased: Tree,
    /// The id of a lease, and the number of its session. If it was granted at a known address,
    /// the number of its user and the address follow.
    pub(super) leases: Tree,
    /// Has the head as its only element.
    stored_head: Tree,
    /// The changes that this step has made.
    made: u32,
    /// The log time of this step.
    pub(super) now_us: u64,
    /// What this step has done to locks and elections.
    pub(super) moves: Moves,
}

#[derive(Clone, Copy, Debug, SchemaRead, SchemaWrite)]
pub(super) struct Head {
    pub(super) revision: i64,
    /// The log time of that revision.
    pub(super) changed_us: Option<u64>,
    /// Reads and new watches below this revision are refused.
    pub(super) floor: i64,
    /// The events from this revision on are complete.
    pub(super) kept: i64,
    /// The events up to this revision have no previous values.
    pub(super) stripped: i64,
    /// The first change of that revision whose previous value is still stored.
    pub(super) unstripped: u32,
    /// A floor that running watches may still be below, and the log time until which they may.
    pub(super) grace: Option<(i64, u64)>,
    /// The number of the import that has begun and not ended.
    pub(super) import: Option<i64>,
    /// The history may exceed its budget until the grace ends. Its element then has one more byte.
    #[wincode(skip)]
    pub(super) is_held: bool,
}

/// An element of the tree of changes: its fields in their order, big endian.
#[derive(Clone, Copy, Debug)]
pub(super) struct Change<'a> {
    pub(super) revision: i64,
    pub(super) position: u32,
    /// What it adds to the number of keys: 1, 0 or -1.
    pub(super) growth: i8,
    pub(super) key: &'a [u8],
}

impl Space {
    /// A copy of the record, if there is one. Drop it before an edit, which would copy its nodes.
    pub(super) fn stored(scope: &mut Scope<'_>) -> Outcome<Option<Self>> {
        scope.within(PARTS, |scope| scope.copy(scope.key(ETCD.as_bytes())))
    }

    /// A copy for a client, who must not see half of an import.
    pub fn of(scope: &mut Scope<'_>) -> Outcome<Self> {
        let space = Self::stored(scope)?.unwrap_or_default();
        if space.head.import.is_some() { Err(IMPORTING) } else { Ok(space) }
    }

    /// Changes the record. All changes of keys in one call share one new revision (E1).
    pub(super) fn edit<T>(scope: &mut Scope<'_>, edit: impl FnOnce(&mut Self) -> T) -> T {
        scope.state_mut().etcd.is_stale = true;
        let now_us = scope.moment.log.log_time_us;
        let result = scope.within(PARTS, |scope| {
            scope.edit(scope.key(ETCD.as_bytes()), |space: &mut Self| {
                space.now_us = now_us;
                Ok((edit(space), std::mem::take(&mut space.moves)))
            })
        });
        let (result, moves) = result.expect(WHOLE);
        moves.report(scope.state_mut());
        result
    }

    /// Gives a key a new version, in which `None` keeps a field. Returns the replaced one, encoded.
    pub(super) fn put(
        &mut self,
        key: &[u8],
        value: Option<&[u8]>,
        lease: Option<i64>,
    ) -> Option<Vec<u8>> {
        let start = sought(key);
        let replaced = self.current.find(&start).filter(|it| it.starts_with(&start)).map(Vec::from);
        let revision = self.note_change(key, replaced.is_none().into());
        let absent = || Version { created: revision, ..Version::default() };
        let old = replaced.as_deref().map_or_else(absent, Version::decode);
        let (value, lease) = (value.unwrap_or(old.value), lease.unwrap_or(old.lease));
        let (created, number) = (old.created, old.number + 1);
        let new = Version { key: key.into(), value, created, revision, number, lease };
        self.current.put(&start, &new.encode());
        self.attach(key, old.lease, lease);
        if old.lease != lease {
            self.note_leaving(key, old.lease, created);
        }
        self.note_joining(&new);
        replaced.inspect(|old| _ = self.past.add(old))
    }

    /// Deletes a key, which must exist.
    pub(super) fn delete(&mut self, key: &[u8]) {
        let (revision, past) = (self.note_change(key, -1), &mut self.past);
        past.add(&Version { key: key.into(), revision, ..Version::default() }.encode());
        let old = self.current.swap(&sought(key), None, |old| {
            past.add(old);
            let Version { lease, created, .. } = Version::decode(old);
            (lease, created)
        });
        let (lease, created) = old.expect("a deleted key exists");
        self.attach(key, lease, 0);
        self.note_leaving(key, lease, created);
    }

    /// Moves a key from one lease to another.
    pub(super) fn attach(&mut self, key: &[u8], old: i64, new: i64) {
        if old != new && old != 0 {
            self.leased.delete(&[&old.to_be_bytes(), key].concat(), true);
        }
        if old != new && new != 0 {
            self.leased.add(&[&new.to_be_bytes(), key].concat());
        }
    }

    /// Returns the revision of the change.
    fn note_change(&mut self, key: &[u8], growth: i8) -> i64 {
        if self.made == 0 || mutant!(RevisionPerKey) {
            self.head.revision += 1;
            self.head.changed_us = Some(self.now_us);
        }
        let mut element = Change::sought(self.head.revision, self.made);
        element.push(growth.cast_unsigned());
        element.extend_from_slice(key);
        self.changes.add(&element);
        self.made += 1;
        self.head.revision
    }

    pub const fn revision(&self) -> i64 {
        self.head.revision
    }

    /// The newest version of a key that exists.
    pub fn get(&self, key: &[u8]) -> Option<Version<'_>> {
        self.current.find(&sought(key)).map(Version::decode).filter(|it| it.key == key)
    }

    /// The newest past version of a key up to a revision. It may be a deletion.
    pub(super) fn past_at(&self, key: &[u8], revision: i64) -> Option<Version<'_>> {
        self.past.find(&sought_at(key, revision)).map(Version::decode).filter(|it| it.key == key)
    }

    /// The newest version of a key up to a revision. It may be a deletion.
    pub(super) fn version_at(&self, key: &[u8], revision: i64) -> Option<Version<'_>> {
        self.get(key).filter(|it| it.revision <= revision).or_else(|| self.past_at(key, revision))
    }

    /// The changes from a revision on, and how many they are.
    pub(super) fn changes_from(&self, revision: i64) -> (impl Iterator<Item = Change<'_>>, u64) {
        let first = self.changes.position(&revision.to_be_bytes());
        (self.changes.iter_from(first).map(Change::decode), self.changes.summary().count - first)
    }

    pub(super) fn history_bytes(&self) -> u64 {
        bytes(&self.past) + bytes(&self.changes)
    }

    pub(super) fn counts(&self) -> EtcdCounts {
        EtcdCounts {
            revision: self.head.revision.cast_unsigned(),
            compacted: self.head.floor.cast_unsigned(),
            keys: self.current.summary().count,
            leases: self.leases.summary().count,
            leased_keys: self.leased.summary().count,
            changes: self.changes.summary().count,
            keys_bytes: bytes(&self.current) + bytes(&self.leased) + bytes(&self.leases),
            history_bytes: self.history_bytes(),
            is_importing: self.head.import.is_some(),
        }
    }
}

impl<'a> View<'a> for Space {
    const NEW: Encoding = Encoding::Set;

    fn of(_: Encoding, value: Value<'a>, _: Hasher) -> Self {
        let Value::Trees(trees) = value else { return Self::default() };
        let [current, past, changes, leased, leases, stored_head]: [Tree; 6] =
            trees.into_owned().try_into().expect(WHOLE);
        let head: Option<Head> =
            stored_head.get(0).and_then(|it| wincode::deserialize(it.strip_prefix(HEAD)?).ok());
        let is_held = stored_head.get(0).is_some_and(|it| it.len() > HEAD_LENGTH);
        let head = Head { is_held, ..head.expect(WHOLE) };
        let (made, now_us, moves) = (0, 0, Moves::default());
        Self { head, current, past, changes, leased, leases, stored_head, made, now_us, moves }
    }

    fn into_value(self) -> (Encoding, Value<'a>) {
        let Self { head, current, past, changes, leased, leases, mut stored_head, .. } = self;
        let mut element = [0; HEAD_LENGTH + 1];
        element[..HEAD.len()].copy_from_slice(HEAD);
        wincode::serialize_into(&mut element[HEAD.len()..HEAD_LENGTH], &head)
            .expect("the head fits");
        stored_head.put(HEAD, &element[..HEAD_LENGTH + usize::from(head.is_held)]);
        let trees = vec![current, past, changes, leased, leases, stored_head];
        (Self::NEW, Value::Trees(Cow::Owned(trees)))
    }

    fn is_empty(&self) -> bool {
        false
    }
}

impl Default for Head {
    fn default() -> Self {
        let (changed_us, grace, import) = (None, None, None);
        Self {
            revision: 1,
            changed_us,
            floor: 0,
            kept: 0,
            stripped: 0,
            unstripped: 0,
            grace,
            import,
            is_held: false,
        }
    }
}

impl<'a> Change<'a> {
    /// How the change at this place begins.
    pub(super) fn sought(revision: i64, position: u32) -> Sought {
        let mut start = Sought::from_slice(&revision.to_be_bytes());
        start.extend_from_slice(&position.to_be_bytes());
        start
    }

    pub(super) fn decode(element: &'a [u8]) -> Self {
        let (revision, rest) = element.split_first_chunk().expect(WHOLE);
        let (position, rest) = rest.split_first_chunk().expect(WHOLE);
        let (revision, position) = (i64::from_be_bytes(*revision), u32::from_be_bytes(*position));
        Self { revision, position, growth: rest[0].cast_signed(), key: &rest[1..] }
    }
}

/// The positions that the versions of a span have in one of the two trees of versions.
pub(super) fn positions(tree: &Tree, span: Span<'_>) -> Range<u64> {
    let start = tree.position(&sought(span.key));
    let end = match span.end {
        None => tree.position(&sought_at(span.key, 0)),
        Some([0]) => tree.summary().count,
        Some(end) => tree.position(&sought(end)),
    };
    start..end.max(start)
}

fn bytes(tree: &Tree) -> u64 {
    tree.footprint() + tree.nodes_footprint()
}

/// How the element of the head begins. Zeros pad it to its length.
const HEAD: &[u8] = b"H";
const HEAD_LENGTH: usize = 72;

const IMPORTING: CommandError = CommandError::refused(
    "TRYAGAIN an import of etcd keys has not ended: wait for `warlock-admin import`, or repeat it",
);
pub(super) const COMPACTED: CommandError =
    CommandError::refused("ERR etcdserver: mvcc: required revision has been compacted");
pub(super) const FUTURE: CommandError =
    CommandError::refused("ERR etcdserver: mvcc: required revision is a future revision");

pub(super) const WHOLE: &str = "the record of the etcd keys is as the applier has stored it";
