//! The lowest nodes of a tree: elements, [packed] into one piece of memory.
//!
//! Queues change at their ends, so a change there reads and moves none of the other elements.

use std::iter;
use std::ops::{Deref, Range};
use std::sync::Arc;

use super::Sequence;
use crate::base::prefetch;
use crate::value::packed;

/// The most elements in a leaf. Finding one means skipping those before it.
pub(super) const ELEMENTS_MAX: usize = 128;
/// A leaf that is moved gets room for an eighth more, and for so many bytes.
const ROOM: usize = 32;
/// One that changes at an end gets another eighth, and room for so many such changes.
const NEXT: usize = 4;
/// The most bytes of room for those.
const NEXT_MAX: usize = 384;
/// Of so many elements at its end a leaf knows where they begin.
const TAIL: usize = 8;

/// Whether so many elements, of so many bytes when they are packed, may share a leaf.
pub(super) const fn fits(count: u64, bytes: usize, sequence: Sequence) -> bool {
    count <= ELEMENTS_MAX as u64 && bytes <= bytes_max(sequence)
}

/// A search reads half a leaf, while access by position reads only the lengths.
const fn bytes_max(sequence: Sequence) -> usize {
    match sequence {
        Sequence::Given => 8192,
        Sequence::Sorted => 512,
    }
}

/// Packed elements, shared between copies until one of them changes.
#[derive(Clone, Debug, Default)]
pub(super) struct Leaf {
    /// The elements, and room before and behind them.
    buffer: Arc<[u8]>,
    start: u32,
    end: u32,
    /// The bytes that the last elements take, from the very last on; 0 from where it is unknown.
    /// Lengths stand in front, so that only a walk through all elements would tell. Of longer ones
    /// than are noted here a leaf has few.
    tail: [u8; TAIL],
}

impl Leaf {
    /// A leaf without room.
    pub(super) fn new(packed: &[u8]) -> Self {
        Self { buffer: packed.into(), end: to_offset(packed.len()), ..Self::default() }
    }

    /// The bytes of the last element.
    pub(super) fn last(&mut self) -> Range<usize> {
        let mut length = usize::from(self.tail[0]);
        if length == 0 {
            prefetch::all(self);
            let mut tail = [0; TAIL];
            for element in packed::elements(self) {
                length = packed::length(element);
                tail = with_last(tail, length);
            }
            self.tail = tail;
        }
        self.len() - length..self.len()
    }

    /// Puts an element, or none, in the place of these bytes.
    pub(super) fn splice(&mut self, range: Range<usize>, new: Option<&[u8]>, sequence: Sequence) {
        let gap = range.start..range.start + new.map_or(0, packed::length);
        let (start, behind) = (self.start as usize, self.len() - range.end);
        let (length, is_front) = (gap.end + behind, range.start == 0 && behind > 0);
        self.follow_tail(range.len(), gap.len(), behind);
        let mut room = length / 8 + ROOM;
        if is_front || behind == 0 {
            room += length / 8 + NEXT_MAX.min(NEXT * gap.len().max(range.len()));
        }
        let (before, behind) = (start..start + range.start, start + range.end..self.end as usize);
        let capacity = self.buffer.len();
        let stays = (length..=length + 3 * room).contains(&capacity);
        let start = if stays && let Some(buffer) = Arc::get_mut(&mut self.buffer) {
            let to = match is_front {
                true => behind.start.checked_sub(gap.end).unwrap_or(capacity - length),
                false if start + length <= capacity => start,
                false => 0,
            };
            for (part, to) in [(before, to), (behind, to + gap.end)] {
                if part.start != to {
                    buffer.copy_within(part, to);
                }
            }
            packed::write(new, &mut buffer[to..][gap]);
            to
        } else {
            // Most small trees stay small, so a leaf at most doubles.
            let room = room.min(self.len()).min(bytes_max(sequence).saturating_sub(length));
            let to = if is_front { room } else { 0 };
            let mut moved: Arc<[u8]> = iter::repeat_n(0, length + room).collect();
            let buffer = &mut Arc::make_mut(&mut moved)[to..to + length];
            buffer[..gap.start].copy_from_slice(&self.buffer[before]);
            buffer[gap.end..].copy_from_slice(&self.buffer[behind]);
            packed::write(new, &mut buffer[gap]);
            self.buffer = moved;
            to
        };
        (self.start, self.end) = (to_offset(start), to_offset(start + length));
    }

    /// The same among sorted elements, which mostly stay in their buffer and need no `tail`.
    #[inline]
    pub(super) fn splice_sorted(&mut self, range: Range<usize>, new: Option<&[u8]>) {
        let (start, end) = (self.start as usize, self.end as usize);
        let gap = start + range.start..start + range.start + new.map_or(0, packed::length);
        let behind = start + range.end..end;
        let new_end = gap.end + behind.len();
        let stays = (new_end..=(new_end - start) * 3 / 2 + 3 * ROOM).contains(&self.buffer.len());
        let Some(buffer) = Arc::get_mut(&mut self.buffer).filter(|_| stays) else {
            return self.splice(range, new, Sequence::Sorted);
        };
        if new_end != end {
            buffer.copy_within(behind, gap.end);
            (self.end, self.tail) = (to_offset(new_end), [0; TAIL]);
        }
        packed::write(new, &mut buffer[gap]);
    }

    /// Gives its room back, as it takes no more elements; unless that is less than `unused` bytes.
    pub(super) fn shrink(&mut self, unused: usize) {
        if self.buffer.len() - self.len() >= unused.max(1) {
            *self = Self::new(self);
        }
    }

    /// Prefetches what a change at the start needs.
    pub(super) fn prefetch_start(&self) {
        prefetch::around(&self.buffer, self.start as usize);
    }

    /// The same for its end.
    pub(super) fn prefetch_end(&self) {
        prefetch::around(&self.buffer, self.end as usize);
    }

    /// Keeps `tail` true while so many bytes go and come, with so many `behind` them.
    fn follow_tail(&mut self, removed: usize, added: usize, behind: usize) {
        self.tail = match (removed, added, behind) {
            (_, _, 1..) if self.tail.map(usize::from).iter().sum::<usize>() <= behind => self.tail,
            (0, 1.., 0) => with_last(self.tail, added),
            (1.., 0, 0) if removed == usize::from(self.tail[0]) => {
                (u64::from_le_bytes(self.tail) >> u8::BITS).to_le_bytes()
            }
            _ => [0; TAIL],
        };
    }
}

impl Deref for Leaf {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        &self.buffer[self.start as usize..self.end as usize]
    }
}

/// The `tail` of a leaf that has got another element, of so many bytes.
fn with_last(tail: [u8; TAIL], length: usize) -> [u8; TAIL] {
    let others = u64::from_le_bytes(tail) << u8::BITS;
    u8::try_from(length).map_or(0, |length| others | u64::from(length)).to_le_bytes()
}

fn to_offset(bytes: usize) -> u32 {
    u32::try_from(bytes).expect("limits keep elements below 4 GiB")
}
