//! HyperLogLogs: estimates of the number of distinct elements, in at most 12 KB.
//!
//! A HyperLogLog is a string with the same layout as in Redis, so it can move between the two. An
//! element is hashed; 14 bits choose one of 16,384 registers, which keeps the longest run of zeros
//! that the remaining bits have begun with.

pub mod recent;

use std::borrow::Cow;
use std::ops::Range;

/// The registers of a HyperLogLog.
#[derive(Clone, Debug)]
pub struct Registers(Vec<u8>);

impl Default for Registers {
    fn default() -> Self {
        Self(vec![0; REGISTERS])
    }
}

impl Registers {
    /// Adds an element, and returns whether a register has changed.
    pub fn add(&mut self, element: &[u8]) -> bool {
        let (index, run) = place_of(element);
        let is_longer = run > self.0[index];
        self.0[index] = self.0[index].max(run);
        is_longer
    }

    /// Merges another HyperLogLog into this one. Returns `None` if the other one is malformed.
    pub fn merge(&mut self, other: Encoded<'_>) -> Option<()> {
        let raise = |(own, other): (&mut u8, u8)| *own = other.max(*own);
        match other {
            Encoded::Dense(body) => {
                let groups = body.as_chunks().0.iter().map(unpack_eight);
                let other = Vec::from_iter(groups).into_flattened();
                self.0.iter_mut().zip(other).for_each(raise);
                Some(())
            }
            Encoded::Sparse(body) => visit_sparse(body, |_, value, run| {
                if let Some(own) = self.0.get_mut(run).filter(|_| value > 0) {
                    own.iter_mut().for_each(|own| raise((own, value)));
                }
            }),
        }
    }

    /// Estimates the number of distinct elements that were added.
    #[must_use]
    pub fn count(&self) -> u64 {
        estimate(histogram_of(self.0.as_chunks().0.iter().copied()))
    }

    /// Encodes the registers as Redis does: in the sparse run-length encoding while that is short
    /// enough, and otherwise in the dense one.
    pub fn to_bytes(&self) -> Vec<u8> {
        let sparse = pack_sparse(runs_of(&self.0));
        let encoding = if sparse.is_some() { SPARSE } else { DENSE };
        let body = sparse.unwrap_or_else(|| pack_dense(&self.0));
        let header = [MAGIC, &[encoding, 0, 0, 0], &[0, 0, 0, 0, 0, 0, 0, COUNT_IS_OLD]].concat();
        [header, body].concat()
    }
}

/// The body of a HyperLogLog as a key holds it. A sparse one may still be malformed.
#[derive(Clone, Copy, Debug)]
pub enum Encoded<'a> {
    Dense(&'a [u8]),
    Sparse(&'a [u8]),
}

impl<'a> Encoded<'a> {
    pub fn parse(bytes: &'a [u8]) -> Option<Self> {
        let (header, body) = bytes.split_at_checked(HEADER)?;
        match header.strip_prefix(MAGIC)?[0] {
            DENSE if body.len() == DENSE_LENGTH => Some(Self::Dense(body)),
            SPARSE => Some(Self::Sparse(body)),
            _ => None,
        }
    }

    /// Estimates the number of distinct elements. Returns `None` if the body is malformed.
    pub fn count(self) -> Option<u64> {
        let mut histogram = [0; RUNS];
        match self {
            Self::Dense(body) => histogram = histogram_of(dense_groups(body)),
            Self::Sparse(body) => {
                visit_sparse(body, |_, value, run| histogram[usize::from(value)] += run.len())?;
            }
        }
        Some(estimate(histogram))
    }

    /// The body with these registers raised, borrowed if unchanged. `None` if a sparse body is
    /// malformed, or has to become dense.
    pub fn raised(
        self,
        mut places: impl ExactSizeIterator<Item = (usize, u8)>,
    ) -> Option<Cow<'a, [u8]>> {
        match self {
            Self::Dense(body) => Some(places.fold(body.into(), raise_dense)),
            Self::Sparse(body) if (1..=SPARSE_EDITS_MAX).contains(&places.len()) => {
                places.try_fold(body.into(), raise_sparse)
            }
            Self::Sparse(_) => None,
        }
    }
}

/// How many registers have each value.
fn histogram_of(groups: impl Iterator<Item = [u8; 4]>) -> [usize; RUNS] {
    // Neighbouring registers are often equal, so their increments would stall in a single table.
    let mut tables = [[0_u16; RUNS]; 4];
    for group in groups {
        for (table, run) in tables.iter_mut().zip(group) {
            let count = &mut table[usize::from(run & RUN_MAX)];
            *count = count.wrapping_add(1);
        }
    }
    std::array::from_fn(|run| tables.iter().map(|table| usize::from(table[run])).sum())
}

/// The index of an element's register, and the run length that the element gives it.
pub fn place_of(element: &[u8]) -> (usize, u8) {
    let hash = murmur(element);
    let index = usize::try_from(hash & (REGISTERS as u64 - 1)).expect("14 bits");
    // The bit above all others ends the run.
    let rest = hash >> INDEX_BITS | 1 << (u64::BITS - INDEX_BITS);
    (index, u8::try_from(rest.trailing_zeros() + 1).expect("at most 51"))
}

/// Estimates the number of distinct elements with the estimator of Otmar Ertl.
fn estimate(histogram: [usize; RUNS]) -> u64 {
    let histogram = histogram.map(|count| count as f64);
    let registers = REGISTERS as f64;
    let longest = usize::try_from(u64::BITS - INDEX_BITS).expect("50");
    let mut sum = registers * tau((registers - histogram[longest + 1]) / registers);
    for run in (1..=longest).rev() {
        sum = (sum + histogram[run]) * 0.5;
    }
    sum += registers * sigma(histogram[0] / registers);
    let estimate = (ALPHA * registers * registers / sum).round();
    #[expect(clippy::cast_possible_truncation, reason = "far below 2^64, and not negative")]
    let estimate = estimate as u64;
    estimate
}

/// Unpacks a dense body. It has six bits for each register, the lowest first, so that three bytes
/// hold a group of four.
fn dense_groups(body: &[u8]) -> impl Iterator<Item = [u8; 4]> {
    body.as_chunks::<3>().0.iter().map(|&[low, middle, high]| {
        [low, low >> 6 | middle << 2, middle >> 4 | high << 4, high >> 2].map(|it| it & RUN_MAX)
    })
}

/// Unpacks two groups at once, by shifting apart halves, then quarters, then eighths.
const fn unpack_eight(&[a, b, c, d, e, f]: &[u8; 6]) -> [u8; 8] {
    let bits = u64::from_le_bytes([a, b, c, 0, d, e, f, 0]);
    let bits = bits & 0x0000_0fff_0000_0fff | bits << 4 & 0x0fff_0000_0fff_0000;
    (bits & 0x003f_003f_003f_003f | bits << 2 & 0x3f00_3f00_3f00_3f00).to_le_bytes()
}

const fn pack_group([a, b, c, d]: [u8; 4]) -> [u8; 3] {
    [a | b << 6, b >> 2 | c << 4, c >> 4 | d << 2]
}

fn pack_dense(registers: &[u8]) -> Vec<u8> {
    Vec::from_iter(registers.as_chunks().0.iter().copied().map(pack_group)).into_flattened()
}

/// Makes a register at least `run`.
fn raise_dense(mut body: Cow<'_, [u8]>, (index, run): (usize, u8)) -> Cow<'_, [u8]> {
    let start = index / 4 * 3;
    let mut group = dense_groups(&body[start..]).next().expect("three bytes are a group");
    if group[index % 4] < run {
        group[index % 4] = run;
        body.to_mut()[start..start + 3].copy_from_slice(&pack_group(group));
    }
    body
}

/// Raises a register in a sparse body; `None` if the body is malformed, or has to become dense.
fn raise_sparse(body: Cow<'_, [u8]>, (index, run): (usize, u8)) -> Option<Cow<'_, [u8]>> {
    // Only the bytes between the nearest runs of zeros can change.
    let (mut start, mut first, mut end, mut old) = (0, 0, body.len(), 0);
    visit_sparse(&body, |at, value, registers| match value {
        0 if registers.end <= index => (start, first) = (at, registers.start),
        0 if registers.start > index => end = end.min(at),
        _ if registers.contains(&index) => old = value,
        _ => {}
    })?;
    if old >= run {
        return Some(body);
    }
    let (index, mut runs) = (index - first, Vec::new());
    visit_sparse(&body[start..end], |_, value, it| match it.contains(&index) {
        true => runs.extend([(value, index - it.start), (run, 1), (value, it.end - index - 1)]),
        false => runs.push((value, it.len())),
    });
    runs.retain(|(_, length)| *length > 0);
    let equal = runs.chunk_by(|one, two| one.0 == two.0);
    let middle = pack_sparse(equal.map(|it| (it[0].0, it.iter().map(|it| it.1).sum())))?;
    let body = [&body[..start], &middle, &body[end..]].concat();
    (body.len() <= SPARSE_LENGTH_MAX).then(|| body.into())
}

/// Calls `see` with the offset, the value and the registers of each run. Returns `None` unless the
/// runs cover exactly all registers.
///
/// ```text
/// 00llllll             l + 1 registers that are 0
/// 01llllll llllllll    the same, with a longer length
/// 1vvvvvll             l + 1 registers that are v + 1
/// ```
#[inline]
fn visit_sparse(body: &[u8], mut see: impl FnMut(usize, u8, Range<usize>)) -> Option<()> {
    let (mut at, mut end) = (0, 0);
    while let Some(&first) = body.get(at) {
        let (value, more, bytes) = match first >> 6 {
            0 => (0, first.into(), 1),
            1 => (0, u16::from_be_bytes([first & 0x3f, *body.get(at + 1)?]), 2),
            _ => ((first >> 2 & 0x1f) + 1, (first & 3).into(), 1),
        };
        let start = end;
        end += usize::from(more) + 1;
        see(at, value, start..end);
        at += bytes;
    }
    (end == REGISTERS).then_some(())
}

/// The value and the length of each run of equal registers.
fn runs_of(registers: &[u8]) -> impl Iterator<Item = (u8, usize)> {
    registers.chunk_by(|one, two| one == two).map(|run| (run[0], run.len()))
}

/// Encodes runs as a sparse body. Returns `None` if a value is too high for that encoding, or the
/// body is too long.
fn pack_sparse(runs: impl Iterator<Item = (u8, usize)>) -> Option<Vec<u8>> {
    let mut body = Vec::new();
    for (value, mut length) in runs {
        while length > 0 {
            let most = if value == 0 { REGISTERS } else { 4 };
            let part = length.min(most);
            let encoded = u16::try_from(part - 1).expect("at most 14 bits").to_be_bytes();
            match value {
                0 if part <= 64 => body.push(encoded[1]),
                0 => body.extend([encoded[0] | 1 << 6, encoded[1]]),
                1..=32 => body.push(1 << 7 | (value - 1) << 2 | encoded[1]),
                _ => return None,
            }
            length -= part;
        }
        if body.len() > SPARSE_LENGTH_MAX {
            return None;
        }
    }
    Some(body)
}

fn tau(mut x: f64) -> f64 {
    if x == 0.0 || x == 1.0 {
        return 0.0;
    }
    let (mut y, mut z) = (1.0, 1.0 - x);
    loop {
        x = x.sqrt();
        let before = z;
        y *= 0.5;
        z -= (1.0 - x) * (1.0 - x) * y;
        if before == z {
            return z / 3.0;
        }
    }
}

fn sigma(mut x: f64) -> f64 {
    if x == 1.0 {
        return f64::INFINITY;
    }
    let (mut y, mut z) = (1.0, x);
    loop {
        x *= x;
        let before = z;
        z += x * y;
        y += y;
        if before == z {
            return z;
        }
    }
}

/// `MurmurHash64A`, with which Redis hashes elements.
fn murmur(element: &[u8]) -> u64 {
    const FACTOR: u64 = 0xc6a4_a793_5bd1_e995;
    const SEED: u64 = 0xadc8_3b19;
    let mut hash = SEED ^ (element.len() as u64).wrapping_mul(FACTOR);
    let (words, rest) = element.as_chunks::<8>();
    for word in words {
        let mut word = u64::from_le_bytes(*word).wrapping_mul(FACTOR);
        word = (word ^ (word >> 47)).wrapping_mul(FACTOR);
        hash = (hash ^ word).wrapping_mul(FACTOR);
    }
    if !rest.is_empty() {
        let last = rest.iter().rev().fold(0, |sum, byte| sum << 8 | u64::from(*byte));
        hash = (hash ^ last).wrapping_mul(FACTOR);
    }
    hash = (hash ^ (hash >> 47)).wrapping_mul(FACTOR);
    hash ^ (hash >> 47)
}

const INDEX_BITS: u32 = 14;
pub const REGISTERS: usize = 1 << INDEX_BITS;
const RUN_BITS: usize = 6;
const RUNS: usize = 1 << RUN_BITS;
const RUN_MAX: u8 = (1 << RUN_BITS) - 1;
/// 1 / (2 ln 2)
const ALPHA: f64 = 0.721_347_520_444_481_7;

const MAGIC: &[u8] = b"HYLL";
/// The length of the header in bytes, including the encoding and the cached count.
pub const HEADER: usize = 16;
/// The flag in the last byte of the header that marks the cached count as stale.
pub const COUNT_IS_OLD: u8 = 1 << 7;
/// A sparse value whose registers are all 0.
pub const EMPTY: &[u8] = b"HYLL\x01\0\0\0\0\0\0\0\0\0\0\x80\x7f\xff";
const DENSE: u8 = 0;
const SPARSE: u8 = 1;
const DENSE_LENGTH: usize = REGISTERS * RUN_BITS / 8;
/// The maximum length of a sparse body in bytes, as in Redis.
const SPARSE_LENGTH_MAX: usize = 3000 - HEADER;
/// The most elements that are added directly to a sparse body. For more, unpacking it is cheaper.
const SPARSE_EDITS_MAX: usize = 4;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_encodings_have_the_registers_that_were_packed_or_raised() {
        let mut registers = Registers::default();
        assert_eq!(registers.to_bytes(), EMPTY);
        let mut dense = Cow::from(vec![0; DENSE_LENGTH]);
        let mut sparse = pack_sparse(runs_of(&registers.0)).map(Cow::from);
        let crowded = (0..200_u8).map(|it| (usize::from(it) * 7 % 30, 1 + it / 50));
        let spread = (0..2000_u32).map(|it| place_of(&it.to_le_bytes()));
        for (index, run) in crowded.chain([(REGISTERS - 1, 32)]).chain(spread) {
            registers.0[index] = registers.0[index].max(run);
            dense = raise_dense(dense, (index, run));
            let Some(old) = sparse.take() else { continue };
            sparse = raise_sparse(old, (index, run));
            assert!(sparse.as_deref() == pack_sparse(runs_of(&registers.0)).as_deref());
            let Some(sparse) = sparse.as_deref().filter(|_| index % 50 == 0) else { continue };
            assert_eq!(Encoded::Sparse(sparse).count(), Encoded::Dense(&dense).count());
            assert_eq!(Encoded::Sparse(&sparse[1..]).count(), None);
            for encoded in [Encoded::Dense(&dense), Encoded::Sparse(sparse)] {
                let mut merged = Registers::default();
                assert!(merged.merge(encoded).is_some() && merged.0 == registers.0);
            }
        }
        assert!(sparse.is_none() && pack_dense(&registers.0) == *dense);
    }
}
