//! Turns sectors that a disk cannot read into ordinary damage, which checksums find.

use std::io;

use crate::disk::DiskFile;
use crate::error::is_unreadable;
use crate::limits::{SECTOR, SECTOR_BYTES};

/// Stands in for each unreadable byte. Zeros would look like space that was never written, and a
/// vote at the end of the log would be forgotten (P6).
pub(crate) const FILLER: u8 = 0xA5;

/// Like [`DiskFile::read_at`], but a sector that [is unreadable](is_unreadable) twice yields noise.
/// The caller must verify all that it uses.
pub fn read_lossy(file: &impl DiskFile, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
    match file.read_at(buffer, offset) {
        Err(error) if is_unreadable(&error) => read_by_sectors(file, buffer, offset),
        other => other,
    }
}

fn read_by_sectors(file: &impl DiskFile, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
    let left = usize::try_from(file.length()?.saturating_sub(offset)).unwrap_or(usize::MAX);
    let (wanted, mut filled) = (buffer.len().min(left), 0);
    while filled < wanted {
        let position = offset + filled as u64;
        let room = usize::try_from(SECTOR_BYTES - position % SECTOR_BYTES).unwrap_or(SECTOR);
        let sector = &mut buffer[filled..wanted.min(filled + room)];
        match file.read_at(sector, position) {
            Ok(count) if count < sector.len() => return Ok(filled + count),
            Ok(_) => {}
            Err(error) if is_unreadable(&error) => sector.fill(FILLER),
            Err(error) => return Err(error),
        }
        filled += sector.len();
    }
    Ok(filled)
}
