//! Hints that ask the processor to load memory into its cache.

use prefetch_index::prefetch_index;

/// Where a command seems to work, if its key holds a queue.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Ends {
    Start,
    End,
    #[default]
    Both,
}

impl Ends {
    /// `LPUSH` and `LPOP` work on the left, `RPUSH`, `RPOP` and `XADD` on the right.
    pub(crate) const fn of(name: &[u8]) -> Self {
        match name {
            [b'l' | b'L', ..] => Self::Start,
            [b'r' | b'R' | b'x' | b'X', ..] => Self::End,
            _ => Self::Both,
        }
    }
}

/// Gets something small on its way from memory.
#[inline]
pub(crate) fn one<T>(thing: &T) {
    let things = std::slice::from_ref(thing);
    prefetch_index(things, 0);
    // Its end may be in the next line.
    if size_of::<T>() > align_of::<T>() {
        prefetch_index(things, 1);
    }
}

/// Gets a row of things on its way from memory, each at most a line long: the first, and the last.
#[inline]
pub(crate) fn all<T>(things: &[T]) {
    prefetch_index(things, things.len().wrapping_sub(1));
    for line in 0..size_of_val(things).min(BYTES_MAX).div_ceil(LINE) {
        prefetch_index(things, line * (LINE / size_of::<T>()));
    }
}

/// The same for the bytes on both sides of a place in a shared buffer, and for the count of its
/// owners, which stands in front.
#[inline]
pub(crate) fn around(buffer: &[u8], place: usize) {
    for index in [usize::MAX, place.saturating_sub(LINE), place, place + LINE] {
        prefetch_index(buffer, index);
    }
}

/// Bytes that memory is read by.
pub(crate) const LINE: usize = 64;
/// Beyond so many bytes in a row the processor sees by itself what comes next.
pub(crate) const BYTES_MAX: usize = 1024;
