//! The stream of a feed.
//!
//! Its head is followed by a mark and by the prefix. Whoever finds the item therefore knows, at the
//! same moment, that it is a feed and which keys it tells of. Its entries have the plain form.

use smallvec::SmallVec;

use super::{ENTRIES, HEAD, HEAD_LENGTH, Head, ID, Id, Stream, place};
use crate::value::item::Item;
use crate::value::tree::Tree;
use crate::value::{Encoding, Value, packed};

/// How much history a feed keeps.
#[derive(Clone, Copy, Debug)]
pub struct Bounds {
    pub entries: u64,
    /// The memory of the entries. The newest one stays, however long it is.
    pub bytes: u64,
}

impl Item {
    /// A feed without entries, whose first position is `id`.
    pub fn feed(name: &[u8], prefix: &[u8], id: Id) -> Self {
        let mut trees = vec![Tree::default(); HEAD + 1];
        put_head(&mut trees[HEAD], Head { last: id, deleted: id, added: 0 }, prefix);
        Self::new(name, Encoding::Stream, Value::Trees(trees.into()), None)
    }

    #[inline]
    pub fn is_feed(&self) -> bool {
        self.trees().get(HEAD).is_some_and(has_mark) && self.encoding() == Encoding::Stream
    }

    /// The memory of its entries if it is a feed, and otherwise 0.
    #[inline]
    pub fn feed_bytes(&self) -> u64 {
        if self.is_feed() { self.trees()[ENTRIES].footprint() } else { 0 }
    }

    /// The prefix, if it is a feed.
    pub fn feed_prefix(&self) -> Option<&[u8]> {
        self.is_feed().then(|| read_head(&self.trees()[HEAD]).1)
    }

    /// The same, except that a feed becomes an ordinary stream.
    pub fn without_feed(mut self) -> Self {
        if let Some(feed) = History::of(&mut self) {
            let head = read_head(feed.head).0;
            feed.head.put(&[], &head.to_bytes());
        }
        self
    }
}

impl Stream<'_> {
    /// The position before the oldest entry, if it is a feed.
    #[inline]
    pub fn feed_floor(&self) -> Option<Id> {
        has_mark(self.tree(HEAD)).then(|| self.head().deleted)
    }
}

#[inline]
fn has_mark(head: &Tree) -> bool {
    head.summary().count == 1 && head.summary().bytes > HEAD_LENGTH as u64
}

/// The entries of a feed, to be changed where they are.
#[derive(Debug)]
pub struct History<'a> {
    entries: &'a mut Tree,
    head: &'a mut Tree,
}

impl<'a> History<'a> {
    /// `None` unless `item` is a feed.
    pub fn of(item: &'a mut Item) -> Option<Self> {
        let is_feed = item.is_feed();
        match item {
            Item::Large(large) if is_feed => {
                let [entries, head] = large.trees.get_disjoint_mut([ENTRIES, HEAD]).ok()?;
                Some(Self { entries, head })
            }
            Item::Small(_) | Item::Large(_) => None,
        }
    }

    /// Makes `entry` one with these fields and values, and with room for its id.
    pub fn compose<'w>(words: impl IntoIterator<Item = &'w [u8]>, entry: &mut Vec<u8>) {
        entry.clear();
        entry.extend_from_slice(&[0; ID]);
        words.into_iter().for_each(|word| packed::append(word, entry));
    }

    /// Appends a [composed](Self::compose) entry, and keeps within the bounds. Returns its id.
    pub fn append(&mut self, entry: &mut [u8], date_ms: u64, bounds: Bounds) -> Id {
        let mut id = Id::MIN;
        self.change(|entries, head| {
            // The second number never starts again, so that a reader sees a gap in the ids.
            id = Id { ms: date_ms.max(head.last.ms), sequence: head.last.sequence + 1 };
            entry[..ID].copy_from_slice(&id.to_bytes());
            entries.insert(entries.summary().count, entry);
            (head.last, head.added) = (id, head.added + 1);
            remove_first(entries, excess(entries, bounds), head);
        });
        id
    }

    /// Removes what is beyond the bounds, and the entries from before the date `kept_ms`.
    pub fn trim(&mut self, bounds: Bounds, kept_ms: u64) {
        self.change(|entries, head| {
            remove_first(entries, overdue(entries, bounds, kept_ms), head);
        });
    }

    /// Removes the oldest entries until the rest takes at most `bytes`, even if none is left.
    pub fn shrink(&mut self, bytes: u64) {
        self.change(|entries, head| {
            while entries.footprint() > bytes {
                let count = excess(entries, Bounds { entries: u64::MAX, bytes });
                remove_first(entries, count.max(1), head);
            }
        });
    }

    /// Whether [`trim`](Self::trim) would change a feed.
    pub fn needs_trimming(item: &Item, bounds: Bounds, kept_ms: u64) -> bool {
        item.trees().get(ENTRIES).is_some_and(|entries| overdue(entries, bounds, kept_ms) > 0)
    }

    fn change(&mut self, edit: impl FnOnce(&mut Tree, &mut Head)) {
        let old = self.head.get(0).expect(HAS_HEAD);
        let mut head = Head::from_bytes(old);
        let mut new = SmallVec::<[u8; packed::SHORT]>::from_slice(old);
        edit(self.entries, &mut head);
        new[..HEAD_LENGTH].copy_from_slice(&head.to_bytes());
        self.head.put(&[], &new);
    }
}

fn overdue(entries: &Tree, bounds: Bounds, kept_ms: u64) -> u64 {
    excess(entries, bounds).max(place(entries, &Id { ms: kept_ms, sequence: 0 }.to_bytes()))
}

/// How many of the first entries are beyond the bounds.
fn excess(entries: &Tree, bounds: Bounds) -> u64 {
    let length = entries.summary().count;
    let by_length = length.saturating_sub(bounds.entries);
    let mut bytes = entries.footprint().saturating_sub(bounds.bytes);
    if bytes == 0 {
        return by_length;
    }
    let goes = |entry: &&[u8]| {
        let is_needed = bytes > 0;
        bytes = bytes.saturating_sub(entry.len() as u64);
        is_needed
    };
    let by_bytes = entries.iter_from(0).take_while(goes).count() as u64;
    by_length.max(by_bytes.min(length - 1))
}

/// Removes entries, and notes the last of them as the oldest position that is intact.
fn remove_first(entries: &mut Tree, count: u64, head: &mut Head) {
    // Removing a range visits all children of each node on its way.
    const FEW: u64 = 4;
    let singly = count.min(FEW);
    entries.remove_range(0..count - singly);
    for _ in 0..singly {
        entries.remove(0, |entry| head.deleted = Id::take(entry).0);
    }
}

fn read_head(tree: &Tree) -> (Head, &[u8]) {
    let bytes = tree.get(0).expect(HAS_HEAD);
    (Head::from_bytes(bytes), &bytes[HEAD_LENGTH + MARK.len()..])
}

fn put_head(tree: &mut Tree, head: Head, prefix: &[u8]) {
    tree.put(&[], &[&head.to_bytes(), MARK, prefix].concat());
}

/// Tells a feed of all keys from an ordinary stream.
const MARK: &[u8] = b"F";
const HAS_HEAD: &str = "a feed has a head";
