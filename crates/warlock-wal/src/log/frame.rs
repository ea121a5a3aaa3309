//! Frames: records gathered for one sync, and their bytes. See `docs/internals/format-log.md`.

use std::io::IoSlice;
use std::ops::Range;

use bytes::{Buf, BufMut, Bytes};
use warlock_paxos::{Ballot, Batch, NodeId, Slot, SlotRange, View};

use crate::disk::zeros::{ZEROS, is_zero};
use crate::limits::{PAGE_BYTES, SECTOR};
use crate::log::mark::{ENTRY_LENGTH, MARK_LENGTH, Mark, Summary};

const ACCEPT: u8 = 1;
const LEARN: u8 = 2;
/// Where in an entry of the index its slot stands.
const SLOT_AT: usize = 8;

/// What a frame holds about one slot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Entry {
    pub(crate) slot: Slot,
    /// `None` for a learned batch.
    pub(crate) ballot: Option<Ballot>,
    /// `None` if the bytes do not match their checksum.
    pub(crate) batch: Option<Batch>,
    /// Where the bytes of the batch begin in the frame.
    pub(crate) start: usize,
    pub(crate) checksum: u32,
}

/// Records that wait for the next sync.
#[derive(Debug)]
pub(crate) struct PendingFrame {
    /// Room for the header, then the index.
    head: Vec<u8>,
    bodies: Vec<Bytes>,
    body_bytes: u64,
    slots: Option<SlotRange>,
}

impl PendingFrame {
    pub(crate) fn new() -> Self {
        Self { head: vec![0; MARK_LENGTH], bodies: Vec::new(), body_bytes: 0, slots: None }
    }

    /// Adds a batch to the frame; its bytes are shared, not copied.
    pub(crate) fn push(&mut self, slot: Slot, ballot: Option<Ballot>, batch: &Batch) {
        let body = batch.as_bytes();
        let kind = if ballot.is_some() { ACCEPT } else { LEARN };
        let ballot = ballot.unwrap_or(Ballot::ZERO);
        self.head.put_u8(kind);
        self.head.put_u8(0);
        self.head.put_u16_le(ballot.node.number());
        self.head.put_u32_le(crc32c::crc32c(body));
        self.head.put_u64_le(slot.position());
        self.head.put_u64_le(ballot.view.number());
        self.head.put_u64_le(ballot.round);
        self.head.put_u64_le(body.len() as u64);
        self.take_body(slot, body.clone());
    }

    pub(crate) fn clear(&mut self) {
        self.head.truncate(MARK_LENGTH);
        self.bodies.clear();
        self.body_bytes = 0;
        self.slots = None;
    }

    /// Leaves out what was gathered for slots below `slot`.
    pub(crate) fn drop_below(&mut self, slot: Slot) {
        if self.slots.is_none_or(|slots| slots.first >= slot) {
            return;
        }
        let index = self.head.split_off(MARK_LENGTH);
        let bodies = std::mem::take(&mut self.bodies);
        (self.body_bytes, self.slots) = (0, None);
        for (entry, body) in index.as_chunks::<ENTRY_LENGTH>().0.iter().zip(bodies) {
            let of = Slot::new((&entry[SLOT_AT..]).get_u64_le());
            if of >= slot {
                self.head.extend_from_slice(entry);
                self.take_body(of, body);
            }
        }
    }

    fn take_body(&mut self, slot: Slot, body: Bytes) {
        self.body_bytes += body.len() as u64;
        self.bodies.push(body);
        let slots = self.slots.get_or_insert(SlotRange { first: slot, last: slot });
        slots.first = slots.first.min(slot);
        slots.last = slots.last.max(slot);
    }

    /// The highest slot gathered.
    pub(crate) fn highest(&self) -> Option<Slot> {
        self.slots.map(|slots| slots.last)
    }

    /// Length of the frame in bytes.
    pub(crate) fn length(&self) -> u64 {
        (self.head.len() as u64 + self.body_bytes + MARK_LENGTH as u64).next_multiple_of(PAGE_BYTES)
    }

    /// The mark of the frame with this sequence, after which `summary` is true.
    pub(crate) fn mark(&self, sequence: u64, summary: Summary) -> Mark {
        let records = u32::try_from(self.bodies.len()).expect("a frame has below 2^32 records");
        Mark {
            sequence,
            length: self.length(),
            records,
            index_checksum: crc32c::crc32c(&self.head[MARK_LENGTH..]),
            zero_sectors: self.zero_sectors(),
            summary,
            slots: self.slots,
        }
    }

    /// Fills in the header, and calls `write` with the whole frame.
    pub(crate) fn write<T>(
        &mut self,
        header: &[u8; MARK_LENGTH],
        footer: &[u8; MARK_LENGTH],
        write: impl FnOnce(&mut [IoSlice<'_>]) -> T,
    ) -> T {
        self.head[..MARK_LENGTH].copy_from_slice(header);
        let mut parts = Vec::with_capacity(self.bodies.len() + 3);
        parts.push(IoSlice::new(&self.head));
        parts.extend(self.bodies.iter().map(|body| IoSlice::new(body)));
        parts.push(IoSlice::new(self.padding()));
        parts.push(IoSlice::new(footer));
        write(&mut parts)
    }

    fn padding(&self) -> &'static [u8] {
        let used = self.head.len() as u64 + self.body_bytes + MARK_LENGTH as u64;
        let length = usize::try_from(self.length() - used).expect("padding is below a page");
        &ZEROS[..length]
    }

    fn zero_sectors(&self) -> u32 {
        // The marks are not encoded yet, but never zero.
        let mut counter = ZeroSectors { count: 0, filled: MARK_LENGTH, has_data: true };
        counter.feed(&self.head[MARK_LENGTH..]);
        for body in &self.bodies {
            counter.feed(body);
        }
        // The padding completes these sectors, and then ends in that of the footer.
        let padded = (counter.filled + self.padding().len()) / SECTOR;
        let empty = padded.saturating_sub(usize::from(counter.has_data));
        counter.count + u32::try_from(empty).expect("padding is below a page")
    }
}

/// Counts the sectors of zeros. Unwritten sectors read as zeros, so a torn frame has more of them
/// than its mark says, and one that was damaged later does not.
#[derive(Default)]
struct ZeroSectors {
    count: u32,
    /// Bytes seen of the current sector, and whether any was not zero.
    filled: usize,
    has_data: bool,
}

impl ZeroSectors {
    fn feed(&mut self, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            let (part, rest) = bytes.split_at(bytes.len().min(SECTOR - self.filled));
            self.has_data = self.has_data || part[0] != 0 || !is_zero(part);
            self.filled += part.len();
            if self.filled == SECTOR {
                self.count += u32::from(!self.has_data);
                (self.filled, self.has_data) = (0, false);
            }
            bytes = rest;
        }
    }
}

/// How many sectors of `frame` consist of zeros.
pub(crate) fn zero_sectors(frame: &[u8]) -> u32 {
    let mut counter = ZeroSectors::default();
    counter.feed(frame);
    counter.count
}

/// The records of a frame, or `None` if the index does not match its checksum.
pub(crate) fn entries(frame: &Bytes, mark: &Mark) -> Option<Vec<Entry>> {
    let start = usize::try_from(mark.bodies_start()).ok()?;
    let index = frame.get(MARK_LENGTH..start)?;
    if crc32c::crc32c(index) != mark.index_checksum {
        return None;
    }
    let mut body_start = start;
    let mut entries = Vec::with_capacity(index.len() / ENTRY_LENGTH);
    for entry in index.as_chunks::<ENTRY_LENGTH>().0 {
        let mut entry = entry.as_slice();
        let kind = entry.get_u8();
        entry.advance(1);
        let node = NodeId::new(entry.get_u16_le());
        let checksum = entry.get_u32_le();
        let slot = Slot::new(entry.get_u64_le());
        let view = View::new(entry.get_u64_le());
        let round = entry.get_u64_le();
        let length = usize::try_from(entry.get_u64_le()).ok()?;
        let end = body_start.checked_add(length)?;
        let ballot = match kind {
            ACCEPT => Some(Ballot { view, round, node }),
            LEARN => None,
            _ => return None,
        };
        let batch = (end <= frame.len() && crc32c::crc32c(&frame[body_start..end]) == checksum)
            .then(|| Batch::from_bytes(body(frame, body_start..end)).ok())
            .flatten();
        entries.push(Entry { slot, ballot, batch, start: body_start, checksum });
        body_start = end;
    }
    Some(entries)
}

/// A slice would keep the whole frame in memory, and much of a short frame is padding.
fn body(frame: &Bytes, range: Range<usize>) -> Bytes {
    const SHORT: u64 = 16 * PAGE_BYTES;
    match frame.len() as u64 <= SHORT {
        true => Bytes::copy_from_slice(&frame[range]),
        false => frame.slice(range),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_small_record_does_not_keep_its_page_in_memory() {
        let frame = Bytes::from(vec![7; 4096]);
        let record = body(&frame, 200..300);
        assert!(frame.is_unique());
        assert_eq!(record, [7; 100][..]);
    }

    #[test]
    fn a_mark_counts_the_zero_sectors_that_are_written() {
        for (length, byte) in (0..9000).flat_map(|length| [(length, 0), (length, 7)]) {
            let mut frame = PendingFrame::new();
            frame.take_body(Slot::FIRST, vec![byte; length].into());
            let mark = frame.mark(1, Summary::EMPTY);
            let (header, footer) = mark.encode_ends(1, PAGE_BYTES);
            let mut written = Vec::new();
            frame.write(&header, &footer, |parts| {
                parts.iter().for_each(|it| written.put_slice(it));
            });
            assert_eq!(mark.zero_sectors, zero_sectors(&written), "{length} times {byte}");
        }
    }
}
