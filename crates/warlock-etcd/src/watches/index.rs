//! Finds the watches of a key.
//!
//! A range is filed under the prefix that its two ends share. A key then needs one look-up for each
//! length that such a prefix has, however many watches there are.

use std::collections::{BTreeMap, HashMap};

use bytes::Bytes;

/// One key if `end` is empty, and all from `key` on if it is one zero byte.
#[derive(Clone, Debug)]
pub(super) struct Span {
    pub(super) key: Bytes,
    pub(super) end: Bytes,
}

pub(super) struct Index<T> {
    by_prefix: HashMap<Bytes, BTreeMap<u64, (Span, T)>>,
    /// How many ranges have a prefix of each length. Single keys are not counted.
    lengths: BTreeMap<usize, usize>,
    last_number: u64,
}

impl Span {
    pub(super) fn contains(&self, key: &[u8]) -> bool {
        match &self.end[..] {
            [] => key == self.key,
            [0] => key >= self.key,
            end => key >= self.key && key < end,
        }
    }

    fn prefix(&self) -> Bytes {
        self.key.slice(..self.prefix_length().unwrap_or(self.key.len()))
    }

    fn prefix_length(&self) -> Option<usize> {
        match &self.end[..] {
            [] => None,
            [0] => Some(0),
            end => Some(self.key.iter().zip(end).take_while(|(one, other)| one == other).count()),
        }
    }
}

impl<T> Index<T> {
    pub(super) fn new() -> Self {
        Self { by_prefix: HashMap::new(), lengths: BTreeMap::new(), last_number: 0 }
    }

    /// Returns the number by which the entry is removed.
    pub(super) fn insert(&mut self, span: Span, value: T) -> u64 {
        if let Some(length) = span.prefix_length() {
            *self.lengths.entry(length).or_default() += 1;
        }
        self.last_number += 1;
        self.by_prefix.entry(span.prefix()).or_default().insert(self.last_number, (span, value));
        self.last_number
    }

    pub(super) fn remove(&mut self, span: &Span, number: u64) {
        let prefix = span.prefix();
        if self
            .by_prefix
            .get_mut(&prefix)
            .is_some_and(|it| it.remove(&number).is_some() && it.is_empty())
        {
            self.by_prefix.remove(&prefix);
        }
        if let Some(length) = span.prefix_length()
            && let Some(count @ 2..) = self.lengths.remove(&length)
        {
            self.lengths.insert(length, count - 1);
        }
    }

    pub(super) fn containing(&self, key: &[u8]) -> impl Iterator<Item = &T> {
        let lengths = self.lengths.range(..key.len()).map(|(length, _)| *length).chain([key.len()]);
        let filed = lengths.filter_map(|length| self.by_prefix.get(&key[..length]));
        filed.flat_map(BTreeMap::values).filter(|(span, _)| span.contains(key)).map(|(_, it)| it)
    }

    pub(super) fn all(&self) -> impl Iterator<Item = &T> {
        self.by_prefix.values().flat_map(BTreeMap::values).map(|(_, value)| value)
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn finds_each_span_that_contains_a_key_once(
            spans in vec((vec(0..3_u8, 1..4), vec(0..3_u8, 0..4), any::<bool>()), 0..40),
            key in vec(0..3_u8, 1..5),
        ) {
            let (mut index, mut wanted) = (Index::new(), Vec::new());
            for (place, (start, end, stays)) in spans.into_iter().enumerate() {
                let span = Span { key: start.into(), end: end.into() };
                let number = index.insert(span.clone(), place);
                match stays {
                    true => wanted.extend(span.contains(&key).then_some(place)),
                    false => index.remove(&span, number),
                }
            }
            let mut found = Vec::from_iter(index.containing(&key).copied());
            found.sort_unstable();
            prop_assert_eq!(found, wanted);
        }
    }
}
