//! Hints that ask the processor to load memory into its cache.

use prefetch_index::prefetch_index;

/// The end of a list or stream that a command probably accesses.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Ends {
    Start,
    End,
    #[default]
    Both,
}

impl Ends {
    /// `LPUSH` and `LPOP` work on the left, `RPUSH`, `RPOP` and `XADD` on the right.
    pub const fn of(name: &[u8]) -> Self {
        match name {
            [b'l' | b'L', ..] => Self::Start,
            [b'r' | b'R' | b'x' | b'X', ..] => Self::End,
            _ => Self::Both,
        }
    }
}

/// Prefetches a small object.
#[inline]
pub fn one<T>(thing: &T) {
    let things = std::slice::from_ref(thing);
    prefetch_index(things, 0);
    // Its end may be in the next line.
    if size_of::<T>() > align_of::<T>() {
        prefetch_index(things, 1);
    }
}

/// Prefetches the start and the end of a slice, whose elements fit into a cache line.
#[inline]
pub fn all<T>(things: &[T]) {
    prefetch_index(things, things.len().wrapping_sub(1));
    for line in 0..size_of_val(things).min(BYTES_MAX).div_ceil(LINE) {
        prefetch_index(things, line * (LINE / size_of::<T>()));
    }
}

/// Prefetches the start of a node of a sorted tree: 256 or 512 bytes, without a loop.
#[inline]
pub fn node<T>(things: &[T]) {
    let line = |line: usize| prefetch_index(things, line * (LINE / size_of::<T>()));
    (0..5).for_each(line);
    if size_of_val(things) > 4 * LINE {
        (5..9).for_each(line);
    }
}

/// Prefetches the bytes around `place` in a shared buffer, and its reference count.
#[inline]
pub fn around(buffer: &[u8], place: usize) {
    for index in [usize::MAX, place.saturating_sub(LINE), place, place + LINE] {
        prefetch_index(buffer, index);
    }
}

/// Bytes in a cache line.
pub const LINE: usize = 64;
/// Beyond this length the hardware prefetcher takes over.
pub const BYTES_MAX: usize = 1024;
