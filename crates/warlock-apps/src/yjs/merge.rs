//! Merges Yjs updates into one. Only a [worker](super::worker) calls this.
//!
//! It never decides the order of concurrent changes: each block keeps its place, and the clients
//! order the blocks as they would have. It removes repetitions and deleted content, and joins
//! blocks that Yjs would split into the same ones again.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::ops::Range;

use super::block::{Block, GAP, Id};
use super::encoding::{Fault, write_count, write_number};
use super::update::{self, Part, StateVector};

/// All changes of some updates, by their clients.
pub(super) struct Changes<'a>(BTreeMap<u64, Author<'a>>);

#[derive(Default)]
struct Author<'a> {
    /// In order, without overlaps. There may be gaps.
    blocks: Vec<Block<'a>>,
    /// In order, and apart from each other.
    deleted: Vec<Range<u32>>,
    /// How many of the blocks a client would show.
    shown: usize,
}

impl<'a> Changes<'a> {
    pub(super) fn of(updates: &'a [impl AsRef<[u8]>], drops_deleted: bool) -> Result<Self, Fault> {
        let mut authors = BTreeMap::<u64, Author<'a>>::new();
        for update in updates {
            update::read(update.as_ref(), |part| match part {
                Part::Block(block) => {
                    authors.entry(block.id.client).or_default().blocks.push(block);
                }
                Part::Deletion(client, it) => authors.entry(client).or_default().deleted.push(it),
            })?;
        }
        for author in authors.values_mut() {
            author.order_deletions();
            author.order_blocks();
        }
        let mut changes = Self(authors);
        changes.trace(drops_deleted);
        if drops_deleted {
            changes.0.values_mut().for_each(Author::drop_deleted);
        }
        Ok(changes)
    }

    pub(super) fn state_vector(&self) -> StateVector {
        let clocks = self.0.iter().map(|(client, author)| (*client, author.clock()));
        StateVector(clocks.filter(|(_, clock)| *clock > 0).collect())
    }

    /// One update with the blocks beyond `known`, and with all deletions.
    pub(super) fn into_update(mut self, known: &StateVector) -> Vec<u8> {
        self.0.iter_mut().for_each(|(client, author)| author.drop_before(known.clock(*client)));
        let mut out = Vec::new();
        let authors = self.0.values().rev().filter(|it| !it.blocks.is_empty());
        write_count(authors.clone().count(), &mut out);
        authors.for_each(|author| author.write_blocks(&mut out));
        let authors = self.0.iter().rev().filter(|(_, it)| !it.deleted.is_empty());
        write_count(authors.clone().count(), &mut out);
        for (client, Author { deleted, .. }) in authors {
            write_number(*client, &mut out);
            write_count(deleted.len(), &mut out);
            for Range { start, end } in deleted {
                write_number(*start, &mut out);
                write_number(end - start, &mut out);
            }
        }
        out
    }

    /// Finds the blocks that a client would show: those whose references it shows. With
    /// `drops_deleted`, the ones inside a deleted type lose their place and content.
    fn trace(&mut self, drops_deleted: bool) {
        let mut ready = Vec::from_iter(self.0.keys().copied());
        // The client and the clock of a missing change, and the client that waits for it.
        let mut waiting = BTreeSet::new();
        while let Some(client) = ready.pop() {
            while let Some(mut block) = self.0[&client].next() {
                let is_missing =
                    |id: &Id| self.0.get(&id.client).is_none_or(|it| it.clock() <= id.clock);
                if let Some(missing) = block.references().find(is_missing) {
                    waiting.insert((missing.client, missing.clock, client));
                    break;
                }
                if drops_deleted && self.is_in_deleted_type(&block) {
                    block.drop_place();
                }
                self.0.entry(client).or_default().show(block);
            }
            let shown = (client, 0, 0)..(client, self.0[&client].clock(), 0);
            ready.extend(waiting.extract_if(shown, |_| true).map(|(_, _, waiter)| waiter));
        }
    }

    /// All references of `block` must be shown.
    fn is_in_deleted_type(&self, block: &Block<'_>) -> bool {
        block.references().any(|id| !self.0[&id.client].block_at(id.clock).has_place())
            || block.parent().is_some_and(|id| self.0[&id.client].is_deleted(id.clock))
    }
}

impl<'a> Author<'a> {
    /// The clock after the blocks that are shown.
    fn clock(&self) -> u32 {
        self.blocks[..self.shown].last().map_or(0, Block::end)
    }

    /// The block that continues them, if there is one.
    fn next(&self) -> Option<Block<'a>> {
        self.blocks.get(self.shown).copied().filter(|it| it.id.clock == self.clock())
    }

    fn show(&mut self, next: Block<'a>) {
        self.blocks[self.shown] = next;
        self.shown += 1;
    }

    fn block_at(&self, clock: u32) -> &Block<'a> {
        &self.blocks[self.blocks.partition_point(|it| it.end() <= clock)]
    }

    fn is_deleted(&self, clock: u32) -> bool {
        self.deletion_from(clock).is_some_and(|it| it.start <= clock)
    }

    /// The first range of deleted changes that ends after `clock`.
    fn deletion_from(&self, clock: u32) -> Option<&Range<u32>> {
        self.deleted.get(self.deleted.partition_point(|it| it.end <= clock))
    }

    fn order_blocks(&mut self) {
        self.blocks.sort_by_key(|it| it.id.clock);
        let mut end = 0;
        self.blocks.retain_mut(|block| {
            let is_new = block.end() > end;
            if is_new && block.id.clock < end {
                block.split_off_before(end);
            }
            end = end.max(block.end());
            is_new
        });
    }

    /// A block without content is a deletion too.
    fn order_deletions(&mut self) {
        let empty = self.blocks.iter().filter(|it| !it.has_content());
        self.deleted.extend(empty.map(|it| it.id.clock..it.end()));
        self.deleted.sort_unstable_by_key(|it| it.start);
        self.deleted.dedup_by(|next, last| {
            let touches = next.start <= last.end;
            if touches {
                last.end = last.end.max(next.end);
            }
            touches
        });
    }

    fn drop_deleted(&mut self) {
        let clock = self.clock();
        self.order_deletions();
        for mut rest in mem::take(&mut self.blocks) {
            loop {
                let (end, is_deleted) = match self.deletion_from(rest.id.clock) {
                    Some(deleted) if deleted.start <= rest.id.clock => (deleted.end, true),
                    Some(deleted) => (deleted.start, false),
                    None => (u32::MAX, false),
                };
                let is_last = end >= rest.end();
                let mut part = if is_last { rest } else { rest.split_off_before(end) };
                if is_deleted {
                    part.drop_content();
                }
                self.blocks.push(part);
                if is_last {
                    break;
                }
            }
        }
        self.shown = self.blocks.partition_point(|it| it.end() <= clock);
    }

    fn drop_before(&mut self, clock: u32) {
        self.blocks.retain(|it| it.end() > clock);
        if let Some(first) = self.blocks.first_mut().filter(|it| it.id.clock < clock) {
            first.split_off_before(clock);
        }
    }

    fn write_blocks(&self, out: &mut Vec<u8>) {
        let Id { client, mut clock } = self.blocks[0].id;
        let gaps = self.blocks.windows(2).filter(|pair| pair[0].end() < pair[1].id.clock);
        let runs = || self.blocks.chunk_by(Block::joins);
        write_count(runs().count() + gaps.count(), out);
        write_number(client, out);
        write_number(clock, out);
        for run in runs() {
            if run[0].id.clock > clock {
                out.push(GAP);
                write_number(run[0].id.clock - clock, out);
            }
            Block::write(run, out);
            clock = run[run.len() - 1].end();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::update::Summary;
    use super::*;

    /// Client 7 types `a`, an emoji and `b` into the text `t`, one update each.
    const TYPED: [&[u8]; 3] = [
        b"\x01\x01\x07\x00\x04\x01\x01t\x01a\x00",
        b"\x01\x01\x07\x01\x84\x07\x00\x04\xf0\x9f\x99\x82\x00",
        b"\x01\x01\x07\x03\x84\x07\x02\x01b\x00",
    ];

    /// Client 8 puts a map under the key `k` of the map `m`, and an object under its key `v`.
    const NESTED: &[u8] = b"\x01\x02\x08\x00\x27\x01\x01m\x01k\x01\x28\x00\x08\x00\x01v\
                            \x01\x76\x02\x01z\x7a\0\0\0\0\0\0\0\x05\x01a\x75\x01\x7d\x03\x00";

    fn merged(updates: &[&[u8]], drops_deleted: bool) -> (Vec<u8>, Vec<u8>) {
        let changes = Changes::of(updates, drops_deleted).unwrap();
        let vector = changes.state_vector().encode();
        (changes.into_update(&StateVector::default()), vector)
    }

    #[test]
    fn keystrokes_become_one_block_in_any_order_and_a_gap_hides_what_follows() {
        let whole = b"\x01\x01\x07\x00\x04\x01\x01t\x06a\xf0\x9f\x99\x82b\x00";
        let [a, emoji, b] = TYPED;
        assert_eq!(merged(&[b, a, whole, emoji, a], true), (whole.to_vec(), vec![1, 7, 4]));
        let (with_gap, vector) = merged(&[a, b], true);
        assert_eq!(vector, [1, 7, 1]);
        assert_eq!(merged(&[&with_gap, emoji], true).0, whole);
        let mut vector = StateVector::default();
        let shown = [b, a, &with_gap, emoji, b].map(|it| vector.advance(&Summary::of(it).unwrap()));
        assert_eq!(shown, [false, true, false, true, true]);
    }

    #[test]
    fn content_keeps_its_bytes_until_its_type_is_deleted() {
        assert_eq!(merged(&[NESTED], true).0, NESTED);
        let deletion = b"\x00\x01\x08\x01\x00\x01";
        let emptied = b"\x01\x02\x08\x00\x21\x01\x01m\x01k\x01\x00\x01\x01\x08\x01\x00\x02";
        assert_eq!(merged(&[NESTED, deletion], true).0, emptied);
        assert!(merged(&[NESTED, deletion], false).0.starts_with(&NESTED[..NESTED.len() - 1]));
    }

    #[test]
    fn any_update_that_passes_the_check_merges_into_one_that_passes_it_too() {
        let half_deleted = b"\x00\x01\x07\x01\x02\x01";
        let others = [TYPED[0], TYPED[1], TYPED[2], NESTED, half_deleted];
        crate::fuzzing::mutate(&others, |update| {
            if Summary::of(update).is_ok() {
                let (once, vector) = merged(&[&[update], &others[..]].concat(), true);
                assert!(Summary::of(&once).is_ok());
                assert_eq!(merged(&[&once], true).1, vector);
            }
        });
    }
}
