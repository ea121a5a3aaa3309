//! Byte strings one after the other, each with its length in front.
//!
//! Lengths take 7 bits a byte, the lowest first; all bytes but the last have the highest bit set.

use std::mem;
use std::ops::Range;

use super::tree::{Sequence, Summary};

pub fn append(element: &[u8], out: &mut Vec<u8>) {
    out.reserve(length(element));
    append_number(element.len(), out);
    out.extend_from_slice(element);
}

/// The first string, and what follows it.
#[inline]
pub fn element(packed: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, rest) = number(packed)?;
    rest.split_at_checked(length)
}

pub fn elements(mut packed: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let (first, rest) = element(packed)?;
        packed = rest;
        Some(first)
    })
}

/// Bytes that a string takes.
#[inline]
pub const fn length(element: &[u8]) -> usize {
    if element.len() <= LOW_BITS {
        return 1 + element.len();
    }
    let bits = usize::BITS - element.len().leading_zeros();
    bits.div_ceil(LOW_BITS.count_ones()) as usize + element.len()
}

/// Where the string at `index` begins, or the end.
pub fn offset(packed: &[u8], index: u64) -> usize {
    let mut rest = packed;
    for _ in 0..index {
        let Some((_, next)) = element(rest) else { break };
        rest = next;
    }
    packed.len() - rest.len()
}

/// What there is to know of all strings.
pub fn summarise(packed: &[u8], sequence: Sequence) -> Summary {
    elements(packed).fold(Summary::NONE, |sum, element| sum.then(Summary::of(element, sequence)))
}

/// Puts a string, or none, in the place of others.
pub(crate) fn splice(packed: &mut Vec<u8>, range: Range<usize>, new: Option<&[u8]>) {
    write(new, resize(packed, range, new.map_or(0, length)));
}

/// Gives a range another length, and returns it. There is as much room at the end as before.
pub fn resize(packed: &mut Vec<u8>, range: Range<usize>, length: usize) -> &mut [u8] {
    let gap = range.start..range.start + length;
    let behind = range.end..packed.len();
    let end = gap.end + behind.len();
    if end == packed.len() {
        return &mut packed[gap];
    }
    // The allocator has a new block at hand, while to resize one it looks at its neighbours.
    let old = mem::replace(packed, Vec::with_capacity(end + packed.capacity() - packed.len()));
    packed.extend_from_slice(&old[..gap.start]);
    packed.resize(gap.end, 0);
    packed.extend_from_slice(&old[behind]);
    &mut packed[gap]
}

/// Writes a string, or none, into a gap of just its [`length`].
#[inline]
pub fn write(new: Option<&[u8]>, gap: &mut [u8]) {
    let Some(new) = new else { return };
    let (head, bytes) = gap.split_at_mut(gap.len() - new.len());
    let mut rest = new.len();
    for byte in head {
        *byte = rest.to_le_bytes()[0] | if rest > LOW_BITS { MORE } else { 0 };
        rest >>= LOW_BITS.count_ones();
    }
    bytes.copy_from_slice(new);
}

/// Lends room to put an element of this length together.
#[inline]
pub(crate) fn with_zeros<T>(length: usize, then: impl FnOnce(&mut [u8]) -> T) -> T {
    let (mut short, mut long) = ([0; SHORT], None);
    then(match short.get_mut(..length) {
        Some(room) => room,
        None => long.insert(vec![0; length]),
    })
}

/// Appends a number below 2^35.
pub(crate) fn append_number(mut number: usize, out: &mut impl Extend<u8>) {
    while number > LOW_BITS {
        out.extend([number.to_le_bytes()[0] | MORE]);
        number >>= LOW_BITS.count_ones();
    }
    out.extend([number.to_le_bytes()[0]]);
}

/// The number that the bytes begin with, and what follows it; `None` if there is none.
#[inline]
pub fn number(bytes: &[u8]) -> Option<(usize, &[u8])> {
    match bytes.split_first()? {
        // Nearly all are short.
        (&byte @ ..MORE, rest) => Some((usize::from(byte), rest)),
        _ => long_number(bytes),
    }
}

#[inline(never)]
fn long_number(bytes: &[u8]) -> Option<(usize, &[u8])> {
    let last = bytes.iter().take(LENGTH_MAX).position(|byte| byte & MORE == 0)?;
    let (digits, rest) = bytes.split_at(last + 1);
    let digits = digits.iter().map(|byte| usize::from(*byte) & LOW_BITS);
    let number = digits.rfold(0, |number, digit| number << LOW_BITS.count_ones() | digit);
    // One encoding for one number: a byte that adds nothing is none of ours.
    (bytes[last] != 0).then_some((number, rest))
}

/// Bytes of the elements that need no memory of their own while they are put together.
pub(crate) const SHORT: usize = 96;
/// The bits of a byte that belong to the number.
const LOW_BITS: usize = 0x7f;
/// Set in a byte that another one follows.
const MORE: u8 = 0x80;
/// Bytes of the longest number.
pub const LENGTH_MAX: usize = 5;
