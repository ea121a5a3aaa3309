//! The checksummed block that the small files store twice: magic, checksum, version, length and
//! content. See `docs/internals/format.md`.

use std::io::IoSlice;

use bytes::{Buf, BufMut};

use crate::disk::{Disk, DiskFile};
use crate::error::{Doing, IoError};
use crate::layout::TEMPORARY_SUFFIX;
use crate::limits::{PAGE, SECTOR};

/// Magic, checksum, version and length.
pub(crate) const HEAD_LENGTH: usize = 8 + 4 + 4 + 4;

/// Starts a block. [`seal`] fills in its checksum and length.
pub(crate) fn begin(magic: &[u8; 8], version: u32) -> Vec<u8> {
    // Room for one sector, so that the block written after each frame allocates only once.
    let mut block = Vec::with_capacity(SECTOR);
    block.put_slice(magic);
    [0, version, 0].into_iter().for_each(|field| block.put_u32_le(field));
    block
}

/// Pads a block to whole pages, and completes its head.
pub(crate) fn seal(block: Vec<u8>) -> Vec<u8> {
    let length = block.len().next_multiple_of(PAGE);
    seal_at(block, length)
}

/// Pads a block to `length` bytes, and completes its head.
pub(crate) fn seal_at(mut block: Vec<u8>, length: usize) -> Vec<u8> {
    block.resize(length, 0);
    let length = u32::try_from(length).expect("a block has few pages");
    block[16..20].copy_from_slice(&length.to_le_bytes());
    let checksum = checksum(&block);
    block[8..12].copy_from_slice(&checksum.to_le_bytes());
    block
}

/// Durably replaces the file `name` by `copies` of a block, so that one damaged page loses nothing.
pub(crate) fn replace_file<D: Disk>(
    disk: &D,
    name: &str,
    block: &[u8],
    copies: usize,
) -> Result<D::File, IoError> {
    let temporary = format!("{name}{TEMPORARY_SUFFIX}");
    let file = disk.create(&temporary).doing("create", &temporary)?;
    file.write_at(&mut vec![IoSlice::new(block); copies], 0).doing("write", &temporary)?;
    file.sync_data().doing("sync", &temporary)?;
    disk.rename(&temporary, name).doing("rename", &temporary)?;
    disk.sync_directory().doing("sync", ".")?;
    Ok(file)
}

/// The first undamaged copy of the block in a file.
pub(crate) fn find<'a>(file: &'a [u8], magic: &[u8; 8], length_min: usize) -> Option<&'a [u8]> {
    (0..file.len()).step_by(PAGE).find_map(|start| good(&file[start..], magic, length_min))
}

/// The block at the start of `bytes`, if it is undamaged and has at least `length_min` bytes.
pub(crate) fn good<'a>(bytes: &'a [u8], magic: &[u8; 8], length_min: usize) -> Option<&'a [u8]> {
    let mut from = bytes.strip_prefix(magic)?;
    if from.len() < HEAD_LENGTH - magic.len() {
        return None;
    }
    let stored = from.get_u32_le();
    from.advance(4);
    let length = usize::try_from(from.get_u32_le()).ok()?;
    let block = bytes.get(..length).filter(|block| block.len() >= length_min)?;
    (stored == checksum(block)).then_some(block)
}

/// The checksum of a block, which covers all its other bytes.
pub(crate) fn checksum(block: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(&block[..8]), &block[12..])
}
