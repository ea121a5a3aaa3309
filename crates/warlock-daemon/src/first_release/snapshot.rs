//! A snapshot file: a header, checksummed chunks, and a footer.

use std::fs::File;
use std::io::{self, BufReader, Read};
use std::path::Path;

use bytes::Buf;
use warlock_wal::is_unreadable;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use super::state::{Item, Origin, State};
use super::{Ballot, Membership, ReadError, is_intact, number_in, take};

/// Length of the header without the membership.
const HEADER_LENGTH: usize = 60;
const FOOTER_LENGTH: usize = 32;
/// The first release wrote no longer chunk.
const CHUNK_BYTES_MAX: u32 = 64 << 20;
/// Set in the key length of an item that ends with a deadline.
const HAS_DEADLINE: u32 = 1 << 31;
const DIGEST_SEED: u64 = 0x7761_726c_6f63_6b00;

/// What a snapshot holds. The default is the state before the first log entry.
#[derive(Debug, Default)]
pub(super) struct Snapshot {
    pub(super) state: State,
    pub(super) ballot: Ballot,
    pub(super) membership: Option<Membership>,
}

/// The first slot that is not in the snapshot file with this name.
pub(super) fn slot_of(name: &str) -> Option<u64> {
    number_in(name, "snapshot-", ".snap")
}

/// Reads a snapshot, and verifies its checksums and the digest of its items.
pub(super) fn read(directory: &Path, name: &str, slot: u64) -> Result<Snapshot, ReadError> {
    let read = File::open(directory.join(name)).and_then(|file| decode(BufReader::new(file)));
    match read {
        Ok(Some(snapshot)) if snapshot.state.next_slot == slot => Ok(snapshot),
        Err(error) if error.kind() != io::ErrorKind::UnexpectedEof && !is_unreadable(&error) => {
            Err(ReadError::Io(name.into(), error))
        }
        Ok(_) | Err(_) => Err(ReadError::Damaged(name.into())),
    }
}

/// `None` if the file is damaged.
fn decode(mut file: impl Read) -> io::Result<Option<Snapshot>> {
    let mut header = vec![0; HEADER_LENGTH];
    file.read_exact(&mut header)?;
    let membership_length = (&header[HEADER_LENGTH - 4..]).get_u32_le();
    file.by_ref().take(membership_length.min(CHUNK_BYTES_MAX).into()).read_to_end(&mut header)?;
    let encoded = &header[HEADER_LENGTH..];
    let membership = Membership::decode(encoded);
    if !is_intact(&header, b"WLKsnaps") || membership.is_none() != encoded.is_empty() {
        return Ok(None);
    }
    let mut items = Items::default();
    let mut content = crc32c::crc32c(&header[8..12]);
    for number in 0u64.. {
        let mut head = [0; 8];
        file.read_exact(&mut head)?;
        let length = (&head[..]).get_u32_le();
        if length > CHUNK_BYTES_MAX {
            return Ok(None);
        }
        let mut chunk = vec![0; length as usize];
        file.read_exact(&mut chunk)?;
        let place = crc32c::crc32c_append(crc32c::crc32c(&number.to_le_bytes()), &head[..4]);
        if crc32c::crc32c_append(place, &chunk) != (&head[4..]).get_u32_le() {
            return Ok(None);
        }
        content = crc32c::crc32c_append(content, &head[4..]);
        if chunk.is_empty() {
            break;
        }
        if items.take_chunk(&chunk).is_none() {
            return Ok(None);
        }
    }
    let mut footer = [0; FOOTER_LENGTH];
    file.read_exact(&mut footer)?;
    let is_whole = footer.starts_with(b"WLKsnend")
        && (&footer[24..]).get_u32_le() == content
        && (&footer[28..]).get_u32_le() == crc32c::crc32c(&footer[..28]);
    let ballot = Ballot::decode(&header[24..]);
    Ok(items.finish().filter(|_| is_whole).map(|state| Snapshot { state, ballot, membership }))
}

/// The chunks that have been read so far.
#[derive(Default)]
struct Items {
    state: State,
    /// The digest and the number of items that the first chunk announces.
    expected: Option<(u64, u64)>,
    is_ended: bool,
    item_digests: u64,
    origin_digests: u64,
}

impl Items {
    fn take_chunk(&mut self, chunk: &[u8]) -> Option<()> {
        match (chunk.split_first()?, self.expected) {
            ((b'H', body), None) => self.take_header(body),
            ((b'D', body), Some(_)) => self.take_items(body),
            ((b'E', body), Some((_, count))) => {
                self.is_ended = true;
                (body == count.to_le_bytes()).then_some(())
            }
            _ => None,
        }
    }

    fn take_header(&mut self, body: &[u8]) -> Option<()> {
        let from = &mut body.strip_prefix(&1u16.to_le_bytes())?;
        self.state.next_slot = from.try_get_u64_le().ok()?;
        self.state.time_us = from.try_get_u64_le().ok()?;
        self.expected = Some((from.try_get_u64_le().ok()?, from.try_get_u64_le().ok()?));
        let _hash_seed_and_shard_bits = take(from, 8 + 4)?;
        for _ in 0..from.try_get_u64_le().ok()? {
            let mut entry = take(from, 2 + 16 + 8 + 8)?;
            self.origin_digests = self.origin_digests.wrapping_add(xxh3_64(entry));
            let origin = Origin { node: entry.get_u16_le(), incarnation: entry.get_u128_le() };
            self.state.admit(origin, entry.get_u64_le(), entry.get_u64_le()).then_some(())?;
        }
        from.is_empty().then_some(())
    }

    fn take_items(&mut self, mut body: &[u8]) -> Option<()> {
        while !body.is_empty() {
            let (database, length) = (body.get_u8(), body.try_get_u32_le().ok()?);
            let mut item = take(&mut body, length)?;
            let digest = xxh3_64_with_seed(item, DIGEST_SEED ^ u64::from(database));
            self.item_digests = self.item_digests.wrapping_add(digest);
            let head = item.try_get_u32_le().ok()?;
            let key = take(&mut item, head & !HAS_DEADLINE)?;
            let (value, deadline_ms) = match head & HAS_DEADLINE {
                0 => (item, None),
                _ => item.split_last_chunk().map(|(it, ms)| (it, Some(u64::from_le_bytes(*ms))))?,
            };
            let keys = self.state.databases.get_mut(usize::from(database))?;
            keys.insert(key.into(), Item { value: value.to_vec(), deadline_ms });
        }
        Some(())
    }

    fn finish(self) -> Option<State> {
        let Self { state, item_digests, origin_digests, .. } = self;
        let parts = [state.next_slot, state.time_us, item_digests, origin_digests];
        let digest = xxh3_64(parts.map(u64::to_le_bytes).as_flattened());
        (self.is_ended && self.expected == Some((digest, state.keys()))).then_some(state)
    }
}
