//! The headers of segment files. See `docs/internals/format-log.md`.

use std::io::IoSlice;

use bytes::{Buf, BufMut};
use warlock_paxos::{Slot, mutant};

use crate::disk::block::checksum;
use crate::disk::{Disk, DiskFile};
use crate::error::{Doing, IoError};
use crate::layout::{TEMPORARY_SUFFIX, segment_name};
use crate::limits::{PAGE, PAGE_BYTES};
use crate::log::mark::Summary;

/// Newest version of the log format that this program knows.
pub(crate) const VERSION: u32 = 1;

const MAGIC: &[u8; 8] = b"WLKwalog";
const HEADER_LENGTH: usize = 256;
/// Where in a page the two copies of the header stand. The last page of a segment repeats it.
const COPIES: [usize; 2] = [0, 2048];

/// Describes a segment, and summarises all segments before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SegmentHeader {
    /// Makes checksums of this log unlike those that a client could put into a value.
    pub(crate) salt: u64,
    /// Sequence of the first frame.
    pub(crate) first: u64,
    /// The last frame before this segment that counts; those between are declared never written.
    pub(crate) follows: u64,
    /// Length of the file in bytes.
    pub(crate) length: u64,
    /// What is true before the first frame.
    pub(crate) summary: Summary,
}

/// What truncation needs to know of a segment that is no longer written.
#[derive(Debug)]
pub(crate) struct Closed {
    pub(crate) first: u64,
    pub(crate) length: u64,
    /// No slot above is held, or may have been held, by this segment.
    pub(crate) highest: Option<Slot>,
}

/// What the first page of a segment holds.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum HeaderPage {
    /// A header; `intact` says whether both copies are good.
    Header { header: SegmentHeader, intact: bool },
    /// A header that a later version of the program wrote.
    Newer(u32),
    /// No copy is readable.
    Damaged,
}

impl SegmentHeader {
    /// Where frames end, and the last page begins.
    pub(crate) const fn end(&self) -> u64 {
        self.length - PAGE_BYTES
    }

    fn encode(&self) -> [u8; PAGE] {
        let mut copy = [0; HEADER_LENGTH];
        let mut out = &mut copy[..];
        out.put_slice(MAGIC);
        out.put_u32_le(0);
        out.put_u32_le(VERSION);
        out.put_u64_le(self.salt);
        out.put_u64_le(self.first);
        out.put_u64_le(self.follows);
        out.put_u64_le(self.length);
        self.summary.encode(&mut out);
        let checksum = checksum(&copy);
        copy[8..12].copy_from_slice(&checksum.to_le_bytes());
        let mut page = [0; PAGE];
        for start in COPIES {
            page[start..start + HEADER_LENGTH].copy_from_slice(&copy);
        }
        page
    }

    fn decode(mut from: &[u8]) -> Self {
        Self {
            salt: from.get_u64_le(),
            first: from.get_u64_le(),
            follows: from.get_u64_le(),
            length: from.get_u64_le(),
            summary: Summary::decode(&mut from),
        }
    }
}

impl HeaderPage {
    pub(crate) fn decode(page: &[u8]) -> Self {
        let copies = COPIES.map(|start| page.get(start..start + HEADER_LENGTH));
        let mut good = copies.into_iter().flatten().filter(|copy| is_good(copy));
        let Some(copy) = good.next() else {
            return Self::Damaged;
        };
        let version = (&copy[12..]).get_u32_le();
        if version > VERSION {
            return Self::Newer(version);
        }
        let header = SegmentHeader::decode(&copy[16..]);
        Self::Header { header, intact: good.next().is_some() }
    }
}

fn is_good(copy: &[u8]) -> bool {
    copy[..8] == MAGIC[..] && (&copy[8..]).get_u32_le() == checksum(copy)
}

/// Atomically and durably creates a segment. It `makes_room` if older ones will go because of it.
pub(crate) fn create<D: Disk>(
    disk: &D,
    header: &SegmentHeader,
    makes_room: bool,
) -> Result<D::File, IoError> {
    let name = segment_name(header.first);
    let temporary = format!("{name}{TEMPORARY_SUFFIX}");
    let file = disk.create(&temporary).doing("create", &temporary)?;
    file.allocate(header.length, makes_room).doing("allocate", &temporary)?;
    let page = header.encode();
    for start in [0, header.end()] {
        file.write_at(&mut [IoSlice::new(&page)], start).doing("write", &temporary)?;
    }
    file.sync_data().doing("sync", &temporary)?;
    disk.rename(&temporary, &name).doing("rename", &temporary)?;
    if !mutant!(DirectoryNotSynced) {
        disk.sync_directory().doing("sync", ".")?;
    }
    Ok(file)
}
