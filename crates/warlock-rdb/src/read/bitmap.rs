//! Expands a Roaring bitmap, in its portable 64-bit form, into the string that has the same bits.
//!
//! Positions are grouped by their upper 32 bits into buckets, and by the next 16 into containers.
//! A container is a list of positions, a list of runs, or plain bits. All must be in ascending
//! order, so the work is linear in the lengths of the input and of the string.

/// The cookie that starts a bucket without run containers, and the low half of the cookie of any
/// other bucket.
const COOKIE_PLAIN: usize = 12346;
const COOKIE_RUNS: usize = 12347;

/// A bucket with runs has a table of offsets only from this many containers on.
const OFFSETS_FROM: usize = 4;

/// A container with more positions has plain bits, unless it has runs.
const LIST_MAX: usize = 4096;

/// Bytes of the plain bits of a container.
const CONTAINER_LENGTH: usize = 8192;

/// The string of `length` bytes. `None` if the bitmap is malformed, or has a bit beyond it.
pub(super) fn expand(mut rest: &[u8], length: usize) -> Option<Vec<u8>> {
    let mut bits = Bits { string: vec![0; length], next: 0 };
    // A string has fewer than 2^32 bits, so only an empty bucket can follow the first.
    for _ in 0..u64::from_le_bytes(rest.split_off(..8)?.try_into().ok()?) {
        let is_first = number(&mut rest, 4)? == 0;
        (bucket(&mut rest, &mut bits)? == 0 || is_first).then_some(())?;
    }
    rest.is_empty().then_some(bits.string)
}

struct Bits {
    string: Vec<u8>,
    /// The lowest position that may still be set.
    next: usize,
}

impl Bits {
    fn set(&mut self, first: usize, count: usize) -> Option<()> {
        (first >= self.next).then_some(())?;
        self.next = first.checked_add(count)?;
        let mut position = first;
        while position < self.next {
            let (offset, count) = (position % 8, (8 - position % 8).min(self.next - position));
            *self.string.get_mut(position / 8)? |= (0xff_u8 << (8 - count)) >> offset;
            position += count;
        }
        Some(())
    }
}

/// Sets the bits of a bucket, and returns the number of its containers.
fn bucket(rest: &mut &[u8], bits: &mut Bits) -> Option<usize> {
    let (count, has_runs) = match (number(rest, 2)?, number(rest, 2)?) {
        (COOKIE_PLAIN, 0) => (number(rest, 4)?, None),
        (COOKIE_RUNS, last) => (last + 1, Some(rest.split_off(..last / 8 + 1)?)),
        _ => return None,
    };
    let mut heads = rest.split_off(..count.checked_mul(4)?)?;
    if has_runs.is_none() || count >= OFFSETS_FROM {
        rest.split_off(..heads.len())?;
    }
    for place in 0..count {
        let (base, positions) = (number(&mut heads, 2)? << 16, number(&mut heads, 2)? + 1);
        if has_runs.is_some_and(|flags| (flags[place / 8] >> (place % 8)) & 1 == 1) {
            for _ in 0..number(rest, 2)? {
                bits.set(base + number(rest, 2)?, number(rest, 2)? + 1)?;
            }
        } else if positions <= LIST_MAX {
            (0..positions).try_for_each(|_| bits.set(base + number(rest, 2)?, 1))?;
        } else {
            let plain = rest.split_off(..CONTAINER_LENGTH)?;
            let mut set =
                (0..8 * CONTAINER_LENGTH).filter(|it| (plain[it / 8] >> (it % 8)) & 1 == 1);
            set.try_for_each(|position| bits.set(base + position, 1))?;
        }
    }
    Some(count)
}

/// Takes a little-endian number of at most four bytes.
fn number(rest: &mut &[u8], bytes: usize) -> Option<usize> {
    Some(rest.split_off(..bytes)?.iter().rfold(0, |high, low| (high << 8) | usize::from(*low)))
}
