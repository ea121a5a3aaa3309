//! Streams: entries in the order of their ids, and groups of consumers that share them.
//!
//! All of it is in trees whose elements are in the order of their bytes, and begin with what they
//! are found by. So a stream of any size, with any number of groups, is changed in one place.

pub mod entries;
pub mod feed;

use std::borrow::Cow;
use std::fmt;
use std::ops::Range;
use std::sync::LazyLock;

use smallvec::SmallVec;

use self::entries::{Form, Words};
use super::packed::{self, element};
use super::tree::Tree;
use super::{Encoding, Packing, Value, View};
use crate::base::placement::Hasher;

/// When an entry was added, and how many were before it in that millisecond.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Debug)]
pub struct Id {
    pub ms: u64,
    pub sequence: u64,
}

impl Id {
    pub const MIN: Self = Self { ms: 0, sequence: 0 };
    pub const MAX: Self = Self { ms: u64::MAX, sequence: u64::MAX };

    fn number(self) -> u128 {
        u128::from(self.ms) << 64 | u128::from(self.sequence)
    }

    #[expect(clippy::cast_possible_truncation, reason = "the lower half")]
    fn from_number(number: u128) -> Self {
        Self { ms: (number >> 64) as u64, sequence: number as u64 }
    }

    pub fn next(self) -> Option<Self> {
        self.number().checked_add(1).map(Self::from_number)
    }

    pub fn previous(self) -> Option<Self> {
        self.number().checked_sub(1).map(Self::from_number)
    }

    pub fn to_bytes(self) -> [u8; ID] {
        self.number().to_be_bytes()
    }

    /// The id that something begins with, and what follows.
    pub fn take(bytes: &[u8]) -> (Self, &[u8]) {
        let (id, rest) = bytes.split_first_chunk().expect("an element has its id");
        (Self::from_number(u128::from_be_bytes(*id)), rest)
    }
}

impl fmt::Display for Id {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.ms, self.sequence)
    }
}

/// What a stream remembers of entries that may be gone.
#[derive(Clone, Copy, Default, Debug)]
pub struct Head {
    /// The highest id that it ever gave.
    pub last: Id,
    /// The highest id that a client deleted.
    pub deleted: Id,
    /// How many entries were ever added.
    pub added: u64,
}

impl Head {
    fn from_bytes(bytes: &[u8]) -> Self {
        let (last, rest) = Id::take(bytes);
        let (deleted, rest) = Id::take(rest);
        Self { last, deleted, added: number(rest, 0) }
    }

    fn to_bytes(self) -> [u8; HEAD_LENGTH] {
        let mut bytes = [0; HEAD_LENGTH];
        bytes[..ID].copy_from_slice(&self.last.to_bytes());
        bytes[ID..2 * ID].copy_from_slice(&self.deleted.to_bytes());
        bytes[2 * ID..].copy_from_slice(&self.added.to_be_bytes());
        bytes
    }
}

/// Bytes of a [`Head`]. That of a [feed] has more behind it.
pub const HEAD_LENGTH: usize = 2 * ID + size_of::<u64>();

/// How far a group of consumers is.
#[derive(Clone, Copy, Default, Debug)]
pub struct Group {
    pub delivered: Id,
    /// How many entries it was given, as far as that is known.
    pub read: Option<u64>,
}

/// When a consumer was there, in milliseconds since the Unix epoch.
#[derive(Clone, Copy, Debug)]
pub struct Consumer {
    pub seen_ms: u64,
    /// When it was last given something.
    pub active_ms: Option<u64>,
}

/// An entry that a consumer was given and has not confirmed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Pending {
    pub consumer: Vec<u8>,
    pub delivered_ms: u64,
    /// How often it was given to somebody.
    pub count: u64,
}

impl Pending {
    /// Whether its consumer has given it back, for any other to claim at once. It then belongs to
    /// the consumer with the empty name, which lets every version of Redis load the stream.
    pub const fn is_released(&self) -> bool {
        self.consumer.is_empty() && self.delivered_ms == 0
    }

    /// About how many bytes one takes in a stream.
    pub const fn bytes(group: &[u8], consumer: &[u8]) -> usize {
        2 * (group.len() + consumer.len()) + 4 * ID
    }
}

#[derive(Clone, Debug)]
pub struct Stream<'a> {
    trees: Cow<'a, [Tree]>,
    packing: Packing,
}

/// The [entries]. They come and go at the ends, and so have the long leaves of a list.
pub(super) const ENTRIES: usize = 0;
/// The [`Head`], once the stream was created. If its entries are compact, there are two elements:
/// [`HEAD_KEY`] with the head, and [`LISTS_KEY`] with the lists of field names.
const HEAD: usize = 1;
pub const HEAD_KEY: &[u8] = &[0];
pub const LISTS_KEY: &[u8] = &[1];
/// Name, then the [`Group`].
const GROUPS: usize = 2;
/// Names of group and consumer, then the [`Consumer`].
const CONSUMERS: usize = 3;
/// Name of a group and id, then the [`Pending`].
const PENDING: usize = 4;
/// Names of group and consumer, then the id of what is pending.
const HELD: usize = 5;

/// What stands for trees behind the last one with elements: most streams have no groups.
static EMPTY: LazyLock<Tree> = LazyLock::new(Tree::default);

impl<'a> View<'a> for Stream<'a> {
    const NEW: Encoding = Encoding::Stream;

    fn of(_: Encoding, value: Value<'a>, _: Hasher) -> Self {
        let trees = if let Value::Trees(trees) = value { trees } else { Vec::new().into() };
        Self { trees, packing: Packing::Few }
    }

    fn packed(self, packing: Packing) -> Self {
        Self { packing, ..self }
    }

    fn into_value(mut self) -> (Encoding, Value<'a>) {
        if let Cow::Owned(trees) = &mut self.trees {
            while trees.last().is_some_and(|tree| tree.summary().count == 0) {
                trees.pop();
            }
        }
        (Encoding::Stream, Value::Trees(self.trees))
    }

    /// A stream without entries stays.
    fn is_empty(&self) -> bool {
        self.tree(HEAD).summary().count == 0
    }
}

impl Stream<'_> {
    fn tree(&self, index: usize) -> &Tree {
        self.trees.get(index).unwrap_or(&EMPTY)
    }

    fn tree_mut(&mut self, index: usize) -> &mut Tree {
        let trees = self.trees.to_mut();
        if trees.len() <= index {
            trees.resize_with(index + 1, Tree::default);
        }
        &mut trees[index]
    }

    pub fn len(&self) -> u64 {
        self.tree(ENTRIES).summary().count
    }

    fn form(&self) -> Form<'_> {
        self.tree(HEAD).get(1).map_or(Form::Plain, |it| Form::Compact(&it[LISTS_KEY.len()..]))
    }

    /// What stands in front of the head.
    fn head_key(&self) -> &'static [u8] {
        if self.tree(HEAD).summary().count > 1 { HEAD_KEY } else { &[] }
    }

    pub fn head(&self) -> Head {
        let bytes = self.tree(HEAD).get(0).map(|it| &it[self.head_key().len()..]);
        bytes.map(Head::from_bytes).unwrap_or_default()
    }

    pub fn set_head(&mut self, head: Head) {
        let key = self.head_key();
        put(self.tree_mut(HEAD), key, &head.to_bytes());
    }

    pub fn first(&self) -> Option<Id> {
        self.id_at(0)
    }

    /// The id of the last entry that is there.
    pub fn last(&self) -> Option<Id> {
        self.id_at(self.len().checked_sub(1)?)
    }

    pub fn id_at(&self, index: u64) -> Option<Id> {
        self.tree(ENTRIES).get(index).map(|entry| self.form().read(entry).expect(WHOLE).0)
    }

    /// How many entries are before `id`.
    pub fn before(&self, id: Id) -> u64 {
        place(self.tree(ENTRIES), &self.form().key(id))
    }

    /// The position of the first entry behind `id`.
    pub fn behind(&self, id: Id) -> u64 {
        id.next().map_or(self.len(), |id| self.before(id))
    }

    /// The entries from the one at `index` on, each with its fields and values.
    pub fn iter_from(&self, index: u64) -> impl Iterator<Item = (Id, Words<'_>)> {
        let form = self.form();
        self.tree(ENTRIES).iter_from(index).map(move |entry| form.read(entry).expect(WHOLE))
    }

    pub fn get(&self, id: Id) -> Option<Words<'_>> {
        let form = self.form();
        let next = self.tree(ENTRIES).find(&form.key(id)).map(|it| form.read(it).expect(WHOLE));
        next.filter(|(found, _)| *found == id).map(|(_, words)| words)
    }

    /// Adds an entry with fields and their values.
    pub fn push<'w>(&mut self, id: Id, words: impl Iterator<Item = &'w [u8]>) {
        let (head, end) = (self.head(), self.len());
        // No entry depends on the old form, or on the old lists.
        if end == 0 && self.packing == Packing::Many {
            *self.tree_mut(HEAD) = Tree::sorted(vec![HEAD_KEY, LISTS_KEY]);
        }
        let (entry, lists) = self.form().write(id, &SmallVec::<[_; 16]>::from_iter(words));
        if let Some(lists) = lists {
            put(self.tree_mut(HEAD), LISTS_KEY, &lists);
        }
        self.tree_mut(ENTRIES).insert(end, &entry);
        self.set_head(Head { last: id, added: head.added + 1, ..head });
    }

    /// Removes an entry; returns whether it was there.
    pub fn remove(&mut self, id: Id) -> bool {
        let key = self.form().key(id);
        let (index, found) = self.tree(ENTRIES).lower_bound(&key);
        let is_gone = found.is_some_and(|entry| entry.starts_with(&key));
        if is_gone {
            self.tree_mut(ENTRIES).remove(index, |_| ());
            let head = self.head();
            self.set_head(Head { deleted: head.deleted.max(id), ..head });
        }
        is_gone
    }

    pub fn remove_first(&mut self, count: u64) {
        self.remove_run(0..count);
    }

    /// Trims the entries at these positions, which do not count as deleted.
    pub fn remove_run(&mut self, run: Range<u64>) {
        self.trees.to_mut()[ENTRIES].remove_range(run);
    }

    /// Whether an entry after `id` may have been deleted, which makes counts unreliable.
    fn has_gaps_behind(&self, id: Id) -> bool {
        let deleted = self.head().deleted;
        self.len() > 0 && deleted != Id::MIN && id <= deleted
    }

    /// How many entries were ever added up to `id`, as far as that can be told.
    fn added_up_to(&self, id: Id) -> Option<u64> {
        let head = self.head();
        let first = self.first().unwrap_or_default();
        match () {
            () if head.added == 0 => Some(0),
            () if self.len() == 0 && id <= head.last => Some(head.added),
            () if id >= head.last => (id == head.last).then_some(head.added),
            () if head.deleted != Id::MIN && head.deleted >= first => None,
            () if id < first => Some(head.added - self.len()),
            () if id == first => Some(head.added - self.len() + 1),
            () => None,
        }
    }

    /// How many entries a group has still to be given, as far as that can be told.
    pub fn lag(&self, group: Group) -> Option<u64> {
        let added = self.head().added;
        let read = group.read.filter(|_| !self.has_gaps_behind(group.delivered));
        match self.first() {
            None => Some(0),
            // Trimmed entries are never delivered.
            Some(first) if group.delivered.max(self.head().deleted) < first => Some(self.len()),
            Some(_) => read
                .or_else(|| self.added_up_to(group.delivered))
                .map(|it| added.saturating_sub(it)),
        }
    }

    /// What becomes of a group that is given the entry `id`.
    pub fn advanced(&self, group: Group, id: Id) -> Group {
        let has_missed_none = || {
            self.first().is_some_and(|first| first <= group.delivered)
                && !self.has_gaps_behind(group.delivered)
        };
        let read = match group.read {
            Some(read) if has_missed_none() => Some(read + 1),
            _ => self.added_up_to(id),
        };
        Group { delivered: id, read }
    }
}

/// Groups, their consumers, and what these have not confirmed.
impl Stream<'_> {
    pub fn groups(&self) -> Vec<(&[u8], Group)> {
        by_name(self.tree(GROUPS).iter_from(0), read_group)
    }

    pub fn group(&self, name: &[u8]) -> Option<Group> {
        find(self.tree(GROUPS), &names(&[name])).map(read_group)
    }

    pub fn put_group(&mut self, name: &[u8], group: Group) {
        let read = group.read.unwrap_or(u64::MAX);
        let rest = [&group.delivered.to_bytes()[..], &read.to_be_bytes()].concat();
        put(self.tree_mut(GROUPS), &names(&[name]), &rest);
    }

    /// Removes a group with all that belongs to it; returns whether it was there.
    pub fn remove_group(&mut self, name: &[u8]) -> bool {
        let key = names(&[name]);
        let was_there = find(self.tree(GROUPS), &key).is_some();
        for index in GROUPS..=HELD {
            let tree = self.tree_mut(index);
            tree.remove_range(range_of(tree, &key));
        }
        was_there
    }

    pub fn consumers(&self, group: &[u8]) -> Vec<(&[u8], Consumer)> {
        by_name(with_prefix(self.tree(CONSUMERS), names(&[group]), &[]), read_consumer)
    }

    pub fn consumer(&self, group: &[u8], name: &[u8]) -> Option<Consumer> {
        find(self.tree(CONSUMERS), &names(&[group, name])).map(read_consumer)
    }

    pub fn put_consumer(&mut self, group: &[u8], name: &[u8], consumer: Consumer) {
        let active = consumer.active_ms.unwrap_or(u64::MAX);
        let rest = [consumer.seen_ms.to_be_bytes(), active.to_be_bytes()].concat();
        put(self.tree_mut(CONSUMERS), &names(&[group, name]), &rest);
    }

    /// Removes a consumer with all that it has not confirmed; returns how much that was.
    pub fn remove_consumer(&mut self, group: &[u8], name: &[u8]) -> u64 {
        let held: Vec<Id> = self.held(group, name, Id::MIN).collect();
        held.iter().for_each(|id| drop(self.confirm(group, *id)));
        remove(self.tree_mut(CONSUMERS), &names(&[group, name]));
        held.len() as u64
    }

    /// The pending entries of a group, from `id` on.
    pub fn pending(&self, group: &[u8], id: Id) -> impl Iterator<Item = (Id, Pending)> {
        with_prefix(self.tree(PENDING), names(&[group]), &id.to_bytes()).map(|rest| {
            let (id, rest) = Id::take(rest);
            (id, read_pending(rest))
        })
    }

    /// The last pending id of a group.
    pub fn last_pending(&self, group: &[u8]) -> Option<Id> {
        let (tree, prefix) = (self.tree(PENDING), names(&[group]));
        let last = tree.get(range_of(tree, &prefix).next_back()?)?;
        Some(Id::take(&last[prefix.len()..]).0)
    }

    /// How many groups and consumers there are together.
    pub fn members(&self) -> u64 {
        self.tree(GROUPS).summary().count + self.tree(CONSUMERS).summary().count
    }

    pub fn group_count(&self) -> u64 {
        self.tree(GROUPS).summary().count
    }

    pub fn consumer_count(&self, group: &[u8]) -> u64 {
        let range = range_of(self.tree(CONSUMERS), &names(&[group]));
        range.end - range.start
    }

    /// How much a consumer has not confirmed, from `id` on.
    pub fn held_count(&self, group: &[u8], consumer: &[u8], id: Id) -> u64 {
        let tree = self.tree(HELD);
        range_of(tree, &names(&[group, consumer])).end - place(tree, &held_key(group, consumer, id))
    }

    /// How much all groups together have not confirmed.
    pub fn all_pending(&self) -> u64 {
        self.tree(PENDING).summary().count
    }

    pub fn pending_entry(&self, group: &[u8], id: Id) -> Option<Pending> {
        find(self.tree(PENDING), &pending_key(group, id)).map(read_pending)
    }

    /// How much a group, or one of its consumers, has not confirmed.
    pub fn pending_count(&self, group: &[u8], consumer: Option<&[u8]>) -> u64 {
        let (tree, prefix) = match consumer {
            None => (PENDING, names(&[group])),
            Some(consumer) => (HELD, names(&[group, consumer])),
        };
        let last = [&prefix[..], &[u8::MAX; ID + 1]].concat();
        place(self.tree(tree), &last) - place(self.tree(tree), &prefix)
    }

    /// What a consumer has not confirmed, from `id` on.
    pub fn held(&self, group: &[u8], consumer: &[u8], id: Id) -> impl Iterator<Item = Id> {
        let held = with_prefix(self.tree(HELD), names(&[group, consumer]), &id.to_bytes());
        held.map(|rest| Id::take(rest).0)
    }

    /// Records the delivery of an entry to a consumer, which takes it from any other.
    pub fn deliver(&mut self, group: &[u8], id: Id, pending: &Pending) {
        self.confirm(group, id);
        let mut rest = names(&[&pending.consumer]);
        rest.extend(pending.delivered_ms.to_be_bytes());
        rest.extend(pending.count.to_be_bytes());
        put(self.tree_mut(PENDING), &pending_key(group, id), &rest);
        put(self.tree_mut(HELD), &held_key(group, &pending.consumer, id), &[]);
    }

    /// Makes an entry pending and [released](Pending::is_released).
    pub fn release(&mut self, group: &[u8], id: Id, count: u64) {
        if self.consumer(group, b"").is_none() {
            self.put_consumer(group, b"", Consumer { seen_ms: 0, active_ms: None });
        }
        self.deliver(group, id, &Pending { consumer: Vec::new(), delivered_ms: 0, count });
    }

    /// Removes a pending entry, and returns it.
    pub fn confirm(&mut self, group: &[u8], id: Id) -> Option<Pending> {
        let pending = self.pending_entry(group, id)?;
        remove(self.tree_mut(PENDING), &pending_key(group, id));
        remove(self.tree_mut(HELD), &held_key(group, &pending.consumer, id));
        Some(pending)
    }
}

/// Names in a form of which none is the beginning of another.
fn names(names: &[&[u8]]) -> Vec<u8> {
    let mut key = Vec::with_capacity(packed::SHORT);
    names.iter().for_each(|name| packed::append(name, &mut key));
    key
}

fn pending_key(group: &[u8], id: Id) -> Vec<u8> {
    with_id(names(&[group]), id)
}

fn held_key(group: &[u8], consumer: &[u8], id: Id) -> Vec<u8> {
    with_id(names(&[group, consumer]), id)
}

fn with_id(mut key: Vec<u8>, id: Id) -> Vec<u8> {
    key.extend_from_slice(&id.to_bytes());
    key
}

fn number(bytes: &[u8], at: usize) -> u64 {
    u64::from_be_bytes(bytes[at..at + 8].try_into().expect("8 bytes"))
}

fn read_group(rest: &[u8]) -> Group {
    let (delivered, rest) = Id::take(rest);
    Group { delivered, read: Some(number(rest, 0)).filter(|read| *read != u64::MAX) }
}

fn read_consumer(rest: &[u8]) -> Consumer {
    let active_ms = Some(number(rest, 8)).filter(|ms| *ms != u64::MAX);
    Consumer { seen_ms: number(rest, 0), active_ms }
}

fn read_pending(rest: &[u8]) -> Pending {
    let (consumer, rest) = element(rest).expect("a consumer has a name");
    Pending { consumer: consumer.to_vec(), delivered_ms: number(rest, 0), count: number(rest, 8) }
}

fn place(tree: &Tree, key: &[u8]) -> u64 {
    tree.lower_bound(key).0
}

/// What follows a key in its element.
fn find<'t>(tree: &'t Tree, key: &[u8]) -> Option<&'t [u8]> {
    tree.find(key)?.strip_prefix(key)
}

fn put(tree: &mut Tree, key: &[u8], rest: &[u8]) {
    packed::with_zeros(key.len() + rest.len(), |element| {
        element[..key.len()].copy_from_slice(key);
        element[key.len()..].copy_from_slice(rest);
        tree.put(key, element);
    });
}

fn remove(tree: &mut Tree, key: &[u8]) -> bool {
    tree.delete(key, false)
}

/// What follows `prefix` in each element that has it, from the first where that is at least `from`.
fn with_prefix<'t>(
    tree: &'t Tree,
    prefix: Vec<u8>,
    from: &[u8],
) -> impl Iterator<Item = &'t [u8]> + use<'t> {
    let start = place(tree, &[&prefix, from].concat());
    tree.iter_from(start).map_while(move |it| it.strip_prefix(&prefix[..]))
}

/// Decodes elements that begin with a name, and sorts them by it.
fn by_name<'t, T>(all: impl Iterator<Item = &'t [u8]>, read: fn(&[u8]) -> T) -> Vec<(&'t [u8], T)> {
    let mut all: Vec<_> = all.filter_map(element).map(|(name, rest)| (name, read(rest))).collect();
    all.sort_unstable_by_key(|(name, _)| *name);
    all
}

/// The positions of the elements that have a prefix.
fn range_of(tree: &Tree, prefix: &[u8]) -> Range<u64> {
    place(tree, prefix)..tree.partition_point(|it| it < prefix || it.starts_with(prefix))
}

/// Bytes of an id.
const ID: usize = 16;
const WHOLE: &str = "an entry has the form of its stream";
