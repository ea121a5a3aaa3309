//! Limits of the decoder.

/// Bytes of the longest string that is decompressed, or kept in lenient mode.
pub const STRING_LENGTH_MAX: u64 = 128 * 1024 * 1024;

/// No byte of LZF data expands to more bytes than this.
pub(crate) const LZF_EXPANSION_MAX: usize = 256;
