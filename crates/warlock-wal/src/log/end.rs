//! Records a lower bound for the end of the log, outside the log.
//!
//! A missing or empty newest segment would look like a shorter log, and its promises as if they had
//! never been made. This file therefore names the current segment before any frame is written
//! there, and, without a sync, the last frame after each write. See `docs/internals/format-log.md`.

use std::io::{self, IoSlice};

use bytes::{Buf, BufMut};
use warlock_paxos::Boot;

use crate::disk::block::{self, HEAD_LENGTH};
use crate::disk::unreadable::read_lossy;
use crate::disk::{Disk, DiskFile};
use crate::error::{Doing, IoError, WalError};
use crate::identity::NO_BOOT;
use crate::layout::LOG_END_FILE;
use crate::limits::{PAGE, PAGE_BYTES};
use crate::log::mark::MARK_LENGTH;

const MAGIC: &[u8; 8] = b"WLKlgend";
const VERSION: u32 = 1;
const LENGTH: usize = HEAD_LENGTH + 8 + 8 + 8 + 16 + 4 + 4 + 16;
/// Two places that are written in turns, each with two copies on pages of their own.
const PLACE_BYTES: u64 = 2 * PAGE_BYTES;

/// Behind them stands the newest frame, in a sector that is written as a whole or not at all.
const NEWEST_START: u64 = 2 * PLACE_BYTES;
const NEWEST_MAGIC: &[u8; 8] = b"WLKnewfr";
const NEWEST_LENGTH: usize = HEAD_LENGTH + 8;
/// The version of that sector which also has a [`NotedHeader`].
const WITH_HEADER_VERSION: u32 = 2;
const WITH_HEADER_LENGTH: usize = NEWEST_LENGTH + 8 + MARK_LENGTH;

/// A copy of the header of a frame that was synced. It proves what the seal of that frame would.
#[derive(Debug)]
pub(crate) struct NotedHeader {
    /// Where the frame starts in its segment.
    pub(crate) position: u64,
    pub(crate) header: [u8; MARK_LENGTH],
}

impl NotedHeader {
    fn decode(block: &[u8]) -> Option<Self> {
        let mut from = block.get(NEWEST_LENGTH..WITH_HEADER_LENGTH)?;
        let noted = Self { position: from.get_u64_le(), header: from.try_into().ok()? };
        ((&block[12..]).get_u32_le() == WITH_HEADER_VERSION).then_some(noted)
    }
}

/// The recorded lower bound for the end of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct End {
    /// How often this was written.
    pub(crate) edition: u64,
    /// Sequence of the first frame of the newest segment; 0 before there is one.
    pub(crate) segment: u64,
    /// Every frame up to this one was written.
    pub(crate) frame: u64,
    /// The machine's start during which everything was written that is newer than this, if losing
    /// power loses it; 0 if all of it is durable.
    pub(crate) boot: u128,
    /// How often the file of the membership was written.
    pub(crate) membership: u32,
    /// Promises were lost, and the other nodes have not told yet what matters of them.
    pub(crate) state_lost: bool,
    /// The newest start on record in the identity when the log was opened last.
    pub(crate) start: Boot,
}

/// The file, open for writing.
#[derive(Debug)]
pub(crate) struct EndFile<F> {
    file: F,
    end: End,
}

impl End {
    pub(crate) const NONE: Self = Self {
        edition: 0,
        segment: 0,
        frame: 0,
        boot: 0,
        membership: 0,
        state_lost: false,
        start: NO_BOOT,
    };

    /// Reads the file; `None` if there is none, or nothing of it can be read.
    pub(crate) fn load<D: Disk>(disk: &D) -> Result<(Option<Self>, Option<NotedHeader>), WalError> {
        let file = match disk.open(LOG_END_FILE) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok((None, None)),
            other => other.doing("open", LOG_END_FILE)?,
        };
        let mut bytes = vec![0; 5 * PAGE];
        let filled = read_lossy(&file, &mut bytes, 0).doing("read", LOG_END_FILE)?;
        let mut newest: Option<Self> = None;
        let mut copies = bytes[..filled].chunks(PAGE);
        for copy in copies.by_ref().take(4) {
            let Some(block) = block::good(copy, MAGIC, LENGTH) else { continue };
            let version = (&block[12..]).get_u32_le();
            if version > VERSION {
                let file = LOG_END_FILE.to_owned();
                return Err(WalError::NewerVersion { file, version, known: VERSION });
            }
            let end = Self::decode(&block[HEAD_LENGTH..]);
            if newest.is_none_or(|newest| newest.edition < end.edition) {
                newest = Some(end);
            }
        }
        let noted = copies.next().and_then(|page| block::good(page, NEWEST_MAGIC, NEWEST_LENGTH));
        if let (Some(end), Some(noted)) = (&mut newest, noted) {
            end.frame = end.frame.max((&noted[HEAD_LENGTH..]).get_u64_le());
        }
        Ok((newest, newest.and(noted).and_then(NotedHeader::decode)))
    }

    fn encode(&self) -> Vec<u8> {
        let mut block = block::begin(MAGIC, VERSION);
        block.put_u64_le(self.edition);
        block.put_u64_le(self.segment);
        block.put_u64_le(self.frame);
        block.put_u128_le(self.boot);
        block.put_u32_le(self.membership);
        block.put_u32_le(u32::from(self.state_lost));
        block.put_u64_le(self.start.count);
        block.put_u64_le(self.start.number);
        block::seal(block)
    }

    fn decode(mut from: &[u8]) -> Self {
        Self {
            edition: from.get_u64_le(),
            segment: from.get_u64_le(),
            frame: from.get_u64_le(),
            boot: from.get_u128_le(),
            membership: from.get_u32_le(),
            state_lost: from.get_u32_le() != 0,
            start: Boot { count: from.get_u64_le(), number: from.get_u64_le() },
        }
    }
}

impl<F: DiskFile> EndFile<F> {
    /// Makes the file anew, durably, in the place of an old one.
    pub(crate) fn create<D: Disk<File = F>>(disk: &D, mut end: End) -> Result<Self, IoError> {
        end.edition += 1;
        // The fifth copy only allocates the page of the newest frame, and is never read.
        let file = block::replace_file(disk, LOG_END_FILE, &end.encode(), 5)?;
        Ok(Self { file, end })
    }

    pub(crate) const fn end(&self) -> &End {
        &self.end
    }

    /// Notes that every frame up to this one is durable. Losing power may lose the note.
    pub(crate) fn note_frame(&self, frame: u64, noted: &NotedHeader) -> Result<(), IoError> {
        let mut block = block::begin(NEWEST_MAGIC, WITH_HEADER_VERSION);
        block.put_u64_le(frame);
        block.put_u64_le(noted.position);
        block.put_slice(&noted.header);
        let block = block::seal_at(block, WITH_HEADER_LENGTH);
        self.file.write_at(&mut [IoSlice::new(&block)], NEWEST_START).doing("write", LOG_END_FILE)
    }

    /// Says something new, durably. What was said before stays readable until it is.
    pub(crate) fn write(&mut self, end: End) -> Result<(), IoError> {
        let end = End { edition: self.end.edition + 1, ..end };
        let block = end.encode();
        let place = end.edition % 2 * PLACE_BYTES;
        let mut copies = [IoSlice::new(&block), IoSlice::new(&block)];
        self.file.write_at(&mut copies, place).doing("write", LOG_END_FILE)?;
        self.file.sync_data().doing("sync", LOG_END_FILE)?;
        self.end = end;
        Ok(())
    }
}
