//! The reply of a listing, while it grows.

use std::collections::BTreeMap;

use warlock_data::base::limits::LISTED_PER_STEP;
use warlock_data::value::Kind;
use warlock_data::value::item::Item;
use warlock_data::value::string::Text;
use warlock_resp::{Protocol, ReplyWriter};

use super::query::{Form, Query};
use crate::commands::scan::{PageEnd, begin_page};
use crate::commands::{REPLY_TOO_LONG, reply_string};

/// The keys that a listing has found.
#[derive(Debug)]
pub(super) struct Found {
    protocol: Protocol,
    /// Bytes that the reply may have.
    room: usize,
    pub(super) page: PageEnd,
    /// Keys that wait for the end of the walk, with their items if the values are wanted.
    sorted: BTreeMap<Box<[u8]>, Option<Item>>,
    /// Bytes of these keys, and of the small ones among their items.
    sorted_bytes: usize,
    /// The elements of the reply, and how many keys they are for.
    encoded: Vec<u8>,
    count: usize,
}

impl Found {
    pub(super) fn new(protocol: Protocol, room: usize) -> Self {
        let (page, sorted, encoded) = Default::default();
        Self { protocol, room, page, sorted, sorted_bytes: 0, encoded, count: 0 }
    }

    pub(super) fn clear(&mut self) {
        *self = Self::new(self.protocol, self.room);
    }

    /// Adds a key that comes in the order of the hashes.
    pub(super) fn add(&mut self, query: &Query, item: &Item) {
        if !query.is_sorted() {
            return self.encode(query, item.key(), Some(item));
        }
        let copy = query.has_values.then(|| item.clone());
        self.sorted_bytes += bytes(item.key(), copy.as_ref());
        self.sorted.insert(item.key().into(), copy);
        if self.sorted.len() > query.limit {
            self.pop(!query.is_reversed());
        }
    }

    /// Encodes some of the sorted keys. Returns whether any are left.
    pub(super) fn encode_sorted(&mut self, query: &Query) -> bool {
        for _ in 0..LISTED_PER_STEP {
            let Some((key, item)) = self.pop(query.is_reversed()) else { return false };
            self.encode(query, &key, item.as_ref());
        }
        true
    }

    /// Adds the next key of the reply. It needs the item if the values are wanted.
    pub(super) fn encode(&mut self, query: &Query, key: &[u8], item: Option<&Item>) {
        if self.count == query.limit || self.is_too_long() {
            return;
        }
        self.count += 1;
        let mut writer = ReplyWriter::new(&mut self.encoded, self.protocol);
        writer.bulk(key);
        if query.has_values {
            let string = item.filter(|item| item.kind() == Kind::String);
            reply_string(string.map(Text::of_item).as_ref(), &mut writer);
        }
    }

    fn pop(&mut self, is_last: bool) -> Option<(Box<[u8]>, Option<Item>)> {
        let (key, item) = if is_last { self.sorted.pop_last() } else { self.sorted.pop_first() }?;
        self.sorted_bytes -= bytes(&key, item.as_ref());
        Some((key, item))
    }

    pub(super) fn reply(&self, query: &Query, reply: &mut ReplyWriter<'_>) {
        match query.form {
            _ if self.is_too_long() => return reply.error(REPLY_TOO_LONG),
            Form::OneKey if self.count == 0 => reply.null(),
            Form::OneKey => {}
            Form::Page => begin_page(self.page.cursor(), self.count, reply),
            Form::Unordered | Form::Sorted { .. } => {
                reply.array(self.count * (1 + usize::from(query.has_values)));
            }
        }
        reply.encoded(&self.encoded);
    }

    /// How many keys are encoded.
    pub(super) const fn count(&self) -> usize {
        self.count
    }

    pub(super) const fn is_too_long(&self) -> bool {
        self.encoded.len() + self.sorted_bytes > self.room
    }

    pub(super) fn memory(&self) -> usize {
        let entries = self.sorted.len() * 2 * size_of::<(Box<[u8]>, Option<Item>)>();
        self.encoded.capacity() + self.sorted_bytes + entries
    }
}

fn bytes(key: &[u8], item: Option<&Item>) -> usize {
    item.map_or(key, Item::head).len()
}
