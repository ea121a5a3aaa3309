//! LZF decompression with bounded output.

/// Expands literal runs and back-references to exactly `length` bytes. Stops as soon as the output
/// is longer.
pub(super) fn decompress(mut compressed: &[u8], length: usize) -> Option<Vec<u8>> {
    let mut out = Vec::with_capacity(length);
    while out.len() <= length
        && let Some(&first) = compressed.split_off_first()
    {
        if first < 1 << 5 {
            out.extend_from_slice(compressed.split_off(..usize::from(first) + 1)?);
            continue;
        }
        let mut count = usize::from(first >> 5) + 2;
        if count == 9 {
            count += usize::from(*compressed.split_off_first()?);
        }
        let back = usize::from(first & 0x1f) << 8 | usize::from(*compressed.split_off_first()?);
        let start = out.len().checked_sub(back + 1)?;
        // A back-reference may overlap the bytes that it produces.
        while count > 0 {
            let step = count.min(out.len() - start);
            out.extend_from_within(start..start + step);
            count -= step;
        }
    }
    (out.len() == length).then_some(out)
}
