//! Reads Yjs updates and state vectors, in the format 1 of Yjs 13.

use std::collections::BTreeMap;
use std::ops::Range;

use super::block::{Block, GAP, Id};
use super::encoding::{Fault, Reader, write_count, write_number};
use crate::limits::AUTHORS_KNOWN_MAX;

/// A part of an update. The blocks come first, client by client, in the order of their clocks.
pub(super) enum Part<'a> {
    Block(Block<'a>),
    /// A client, and those of its changes that are deleted.
    Deletion(u64, Range<u32>),
}

/// How many changes of each client a document shows. A change that builds on a missing one is
/// stored, but not shown.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct StateVector(pub(super) BTreeMap<u64, u32>);

/// What an update adds to a document, and what it builds on.
#[derive(Debug, Default)]
pub(super) struct Summary {
    adds: BTreeMap<u64, Range<u32>>,
    needs: StateVector,
    /// The two are incomplete: it has gaps of its own, or too many clients.
    is_partial: bool,
    pub(super) has_deletions: bool,
}

/// Passes each part of `update` to `take`.
pub(super) fn read<'a>(update: &'a [u8], mut take: impl FnMut(Part<'a>)) -> Result<(), Fault> {
    let mut reader = Reader(update);
    for _ in 0..reader.number()? {
        let blocks = reader.number()?;
        let mut id = Id { client: reader.number()?, clock: reader.clock()? };
        for _ in 0..blocks {
            id.clock = match reader.byte()? {
                GAP => end_of(id.clock, &mut reader)?,
                first => {
                    let block = Block::read(id, first, &mut reader)?;
                    take(Part::Block(block));
                    block.end()
                }
            };
        }
    }
    for _ in 0..reader.number()? {
        let client = reader.number()?;
        for _ in 0..reader.number()? {
            let start = reader.clock()?;
            take(Part::Deletion(client, start..end_of(start, &mut reader)?));
        }
    }
    reader.finish()
}

/// Reads the length of a range.
fn end_of(start: u32, reader: &mut Reader<'_>) -> Result<u32, Fault> {
    let end = start.checked_add(reader.clock()?);
    end.filter(|end| *end > start).ok_or("a range of changes is empty or too long")
}

impl StateVector {
    /// Passes each client and its clock to `take`.
    pub(super) fn read(bytes: &[u8], mut take: impl FnMut(u64, u32)) -> Result<(), Fault> {
        let mut reader = Reader(bytes);
        for _ in 0..reader.number()? {
            take(reader.number()?, reader.clock()?);
        }
        reader.finish()
    }

    pub(super) fn parse(bytes: &[u8]) -> Result<Self, Fault> {
        let mut vector = Self::default();
        Self::read(bytes, |client, clock| vector.raise(client, clock)).map(|()| vector)
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        write_count(self.0.len(), &mut bytes);
        for (client, clock) in self.0.iter().rev() {
            write_number(*client, &mut bytes);
            write_number(*clock, &mut bytes);
        }
        bytes
    }

    pub(super) fn clock(&self, client: u64) -> u32 {
        self.0.get(&client).copied().unwrap_or(0)
    }

    /// Adds an update, if the document is certain to show all of it. Returns whether it is.
    pub(super) fn advance(&mut self, Summary { adds, needs, is_partial, .. }: &Summary) -> bool {
        let reach = |client| adds.get(&client).map_or(0, |it| it.end).max(self.clock(client));
        let is_shown = !is_partial
            && adds.iter().all(|(client, added)| added.start <= self.clock(*client))
            && needs.0.iter().all(|(client, needed)| *needed <= reach(*client));
        if is_shown {
            adds.iter().for_each(|(client, added)| self.raise(*client, added.end));
        }
        is_shown
    }

    fn raise(&mut self, client: u64, clock: u32) {
        let known = self.0.entry(client).or_default();
        *known = clock.max(*known);
    }
}

impl Summary {
    /// # Errors
    /// Yjs could not apply the update.
    pub(super) fn of(update: &[u8]) -> Result<Self, Fault> {
        let mut summary = Self::default();
        read(update, |part| summary.add(part)).map(|()| summary)
    }

    pub(super) fn has_blocks(&self) -> bool {
        !self.adds.is_empty()
    }

    fn add(&mut self, part: Part<'_>) {
        self.is_partial |= self.adds.len() + self.needs.0.len() > AUTHORS_KNOWN_MAX;
        match part {
            Part::Block(_) if self.is_partial => {}
            Part::Block(block) => {
                let Id { client, clock } = block.id;
                let added = self.adds.entry(client).or_insert(clock..clock);
                self.is_partial = added.end != clock;
                added.end = block.end();
                let raise = |it: Id| self.needs.raise(it.client, it.clock.saturating_add(1));
                block.references().for_each(raise);
            }
            Part::Deletion(client, clocks) => {
                self.has_deletions = true;
                if !self.is_partial {
                    self.needs.raise(client, clocks.end);
                }
            }
        }
    }
}
