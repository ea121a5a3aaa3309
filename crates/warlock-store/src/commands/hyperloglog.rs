//! HyperLogLogs: about how many different elements there were, in 12 KB at most.
//!
//! They are strings, laid out as those of Redis, so that they move between the two. An element is
//! hashed; 14 bits choose one of 16,384 registers, which keeps the longest run of zeros that the
//! others began with.

use super::{CommandError, Outcome, Step};
use crate::base::placement::Key;
use crate::commands::spec::{CommandSpec, read, write};
use crate::value::Encoding;
use crate::value::string::value_of;

pub(crate) const COMMANDS: &[CommandSpec] = &[
    write("pfadd", -2, pfadd, "denyoom fast", "hyperloglog")
        .key("RW insert")
        .docs("2.8.9", "O(1) for each element", "Add elements to a HyperLogLog")
        .usage("key [element [element ...]]"),
    read("pfcount", -2, pfcount, "", "hyperloglog")
        .keys(1, -1, 1, "RW access")
        .docs("2.8.9", "O(N) for N keys", "Estimate how many different elements were added")
        .usage("key [key ...]"),
    write("pfmerge", -2, pfmerge, "denyoom", "hyperloglog")
        .copies_all()
        .notifies("pfadd")
        .key("RW access insert")
        .keys(2, -1, 1, "RO access")
        .docs("2.8.9", "O(N) for N keys", "Merge HyperLogLogs into one")
        .usage("destkey [sourcekey ...]"),
];

/// The registers of a HyperLogLog.
#[derive(Clone, Debug)]
struct Registers(Vec<u8>);

impl Registers {
    fn new() -> Self {
        Self(vec![0; REGISTERS])
    }

    /// Reads what a key holds; `None` if it is not one.
    fn parse(bytes: &[u8]) -> Option<Self> {
        match Encoded::parse(bytes)? {
            Encoded::Dense(body) => Some(Self(Vec::from_iter(dense_groups(body)).into_flattened())),
            Encoded::Sparse(body) => unpack_sparse(body).map(Self),
        }
    }

    /// Takes an element into account; returns whether that changed anything.
    fn add(&mut self, element: &[u8]) -> bool {
        let (index, run) = place_of(element);
        let is_longer = run > self.0[index];
        self.0[index] = self.0[index].max(run);
        is_longer
    }

    fn merge(&mut self, other: &Self) {
        for (own, other) in self.0.iter_mut().zip(&other.0) {
            *own = (*own).max(*other);
        }
    }

    /// As Redis lays it out: by runs of equal registers as long as that is short.
    fn to_bytes(&self) -> Vec<u8> {
        let sparse = pack_sparse(&self.0).filter(|packed| packed.len() <= SPARSE_LENGTH_MAX);
        let encoding = if sparse.is_some() { SPARSE } else { DENSE };
        let body = sparse.unwrap_or_else(|| pack_dense(&self.0));
        let header = [MAGIC, &[encoding, 0, 0, 0], &[0, 0, 0, 0, 0, 0, 0, COUNT_IS_OLD]].concat();
        [header, body].concat()
    }
}

/// The body of a HyperLogLog as a key holds it. A sparse one may still be malformed.
#[derive(Clone, Copy, Debug)]
enum Encoded<'a> {
    Dense(&'a [u8]),
    Sparse(&'a [u8]),
}

impl<'a> Encoded<'a> {
    fn parse(bytes: &'a [u8]) -> Option<Self> {
        let (header, body) = bytes.split_at_checked(HEADER)?;
        match header.strip_prefix(MAGIC)?[0] {
            DENSE if body.len() == DENSE_LENGTH => Some(Self::Dense(body)),
            SPARSE => Some(Self::Sparse(body)),
            _ => None,
        }
    }

    /// One register; `None` if the body is malformed.
    fn register(self, index: usize) -> Option<u8> {
        match self {
            Self::Dense(body) => {
                dense_groups(&body[index / 4 * 3..]).next().map(|it| it[index % 4])
            }
            Self::Sparse(body) => {
                let (mut end, mut found) = (0, 0);
                for run in sparse_runs(body) {
                    let (value, length) = run?;
                    found = if end <= index { value } else { found };
                    end += length;
                }
                (end == REGISTERS).then_some(found)
            }
        }
    }
}

/// The register of an element, and the run that it gives that.
fn place_of(element: &[u8]) -> (usize, u8) {
    let hash = murmur(element);
    let index = usize::try_from(hash & (REGISTERS as u64 - 1)).expect("14 bits");
    // The bit above all others ends the run.
    let rest = hash >> INDEX_BITS | 1 << (u64::BITS - INDEX_BITS);
    (index, u8::try_from(rest.trailing_zeros() + 1).expect("at most 51"))
}

/// About how many different elements were added, by the estimator of Otmar Ertl.
fn estimate(registers: impl Iterator<Item = u8>) -> u64 {
    let mut histogram = [0_u32; 64];
    registers.for_each(|run| histogram[usize::from(run & RUN_MAX)] += 1);
    let registers = REGISTERS as f64;
    let longest = usize::try_from(u64::BITS - INDEX_BITS).expect("50");
    let mut sum = registers * tau((registers - f64::from(histogram[longest + 1])) / registers);
    for run in (1..=longest).rev() {
        sum = (sum + f64::from(histogram[run])) * 0.5;
    }
    sum += registers * sigma(f64::from(histogram[0]) / registers);
    let estimate = (ALPHA * registers * registers / sum).round();
    #[expect(clippy::cast_possible_truncation, reason = "far below 2^64, and not negative")]
    let estimate = estimate as u64;
    estimate
}

fn pfadd(step: &mut Step<'_, '_, '_>) -> Outcome {
    let (key, elements) = (step.key(1), step.args(2).rest());
    step.scope.work(LOAD_WORK)?;
    if let Some(has_changed) = add_in_place(step, key)? {
        return step.count(has_changed.into());
    }
    let known = load(step, key)?;
    let is_new = known.is_none();
    let mut registers = known.unwrap_or_else(Registers::new);
    let changes = elements.filter(|element| registers.add(element)).count();
    if changes > 0 || is_new {
        save(step, key, &registers)?;
    }
    step.count(usize::from(changes > 0 || is_new))
}

/// Adds the elements without unpacking the registers, if that is possible. Returns whether they
/// have changed anything.
fn add_in_place(step: &mut Step<'_, '_, '_>, key: Key<'_>) -> Outcome<Option<bool>> {
    let (edits, count) = (step.version().edits_dense_registers(), step.request.len() - 2);
    let mut places = step.args(2).rest().map(place_of);
    let Some(string) = step.scope.string(key)? else { return Ok(None) };
    let Some((bytes, encoded)) = string.whole().and_then(|it| Some((it, Encoded::parse(it)?)))
    else {
        return Ok(None);
    };
    if matches!(encoded, Encoded::Sparse(_)) && count != 1 {
        return Ok(None);
    }
    let is_known = |(index, run): &(usize, u8)| encoded.register(*index) >= Some(*run);
    let Some(first) = places.find(|place| !is_known(place)) else { return Ok(Some(false)) };
    if !edits || matches!(encoded, Encoded::Sparse(_)) {
        return Ok(None);
    }
    let mut bytes = bytes.to_vec();
    bytes[HEADER - 1] |= COUNT_IS_OLD;
    for (index, run) in [first].into_iter().chain(places) {
        raise_dense(&mut bytes[HEADER..], index, run);
    }
    let deadline = step.scope.deadline(key)?;
    step.scope.put(key, Encoding::EditedString, value_of(&bytes), deadline);
    Ok(Some(true))
}

fn pfcount(step: &mut Step<'_, '_, '_>) -> Outcome {
    let all = union(step)?;
    step.scope.release()?;
    step.reply_integer(estimate(all.0.into_iter()).cast_signed())
}

fn pfmerge(step: &mut Step<'_, '_, '_>) -> Outcome {
    let all = union(step)?;
    save(step, step.key(1), &all)?;
    step.ok()
}

/// The registers of all keys together.
fn union(step: &mut Step<'_, '_, '_>) -> Outcome<Registers> {
    step.scope.work(LOAD_WORK * step.keys(1).count() as u64)?;
    let mut all: Option<Registers> = None;
    for key in step.keys(1) {
        match (&mut all, load(step, key)?) {
            (Some(all), Some(registers)) => all.merge(&registers),
            (None, first) => all = first,
            (Some(_), None) => {}
        }
    }
    Ok(all.unwrap_or_else(Registers::new))
}

/// What it costs to unpack the registers, in elements that one could look at instead.
const LOAD_WORK: u64 = 200;

fn load(step: &mut Step<'_, '_, '_>, key: Key<'_>) -> Outcome<Option<Registers>> {
    let Some(string) = step.scope.string(key)? else { return Ok(None) };
    // No register takes more than two bytes, however it is written.
    let bytes = string.bytes_within(HEADER + 2 * REGISTERS);
    let registers = bytes.and_then(|bytes| Registers::parse(&bytes));
    registers
        .map(Some)
        .ok_or(CommandError::refused("WRONGTYPE Key is not a valid HyperLogLog string value."))
}

fn save(step: &mut Step<'_, '_, '_>, key: Key<'_>, registers: &Registers) -> Outcome {
    let deadline = step.scope.deadline(key)?;
    let bytes = registers.to_bytes();
    step.scope.put(key, Encoding::EditedString, value_of(&bytes), deadline);
    Ok(())
}

/// Six bits for each register, the lowest first, so that three bytes hold a group of four.
fn dense_groups(body: &[u8]) -> impl Iterator<Item = [u8; 4]> {
    body.as_chunks::<3>().0.iter().map(|&[low, middle, high]| {
        [low, low >> 6 | middle << 2, middle >> 4 | high << 4, high >> 2].map(|it| it & RUN_MAX)
    })
}

const fn pack_group([a, b, c, d]: [u8; 4]) -> [u8; 3] {
    [a | b << 6, b >> 2 | c << 4, c >> 4 | d << 2]
}

fn pack_dense(registers: &[u8]) -> Vec<u8> {
    registers.as_chunks().0.iter().copied().flat_map(pack_group).collect()
}

/// Makes a register at least `run`.
fn raise_dense(body: &mut [u8], index: usize, run: u8) {
    let bytes = &mut body[index / 4 * 3..][..3];
    let mut group = dense_groups(bytes).next().expect("three bytes are a group");
    group[index % 4] = group[index % 4].max(run);
    bytes.copy_from_slice(&pack_group(group));
}

/// The values and lengths of the runs, and `None` for one that is cut off.
///
/// ```text
/// 00llllll             l + 1 registers that are 0
/// 01llllll llllllll    the same, with a longer length
/// 1vvvvvll             l + 1 registers that are v + 1
/// ```
fn sparse_runs(body: &[u8]) -> impl Iterator<Item = Option<(u8, usize)>> {
    let mut rest = body.iter().copied();
    std::iter::from_fn(move || {
        let first = rest.next()?;
        Some(match first >> 6 {
            0 => Some((0, usize::from(first) + 1)),
            1 => rest.next().map(|it| (0, usize::from(u16::from_be_bytes([first & 0x3f, it])) + 1)),
            _ => Some(((first >> 2 & 0x1f) + 1, usize::from(first & 3) + 1)),
        })
    })
}

fn unpack_sparse(body: &[u8]) -> Option<Vec<u8>> {
    let mut registers = Vec::with_capacity(REGISTERS);
    for run in sparse_runs(body) {
        let (value, length) = run?;
        registers.extend(std::iter::repeat_n(value, length));
        if registers.len() > REGISTERS {
            return None;
        }
    }
    (registers.len() == REGISTERS).then_some(registers)
}

/// `None` if a run is too long for it.
fn pack_sparse(registers: &[u8]) -> Option<Vec<u8>> {
    let mut body = Vec::new();
    for run in registers.chunk_by(|one, two| one == two) {
        let mut length = run.len();
        let value = run[0];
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

/// `MurmurHash64A`, by which Redis places elements.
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
const REGISTERS: usize = 1 << INDEX_BITS;
const RUN_BITS: usize = 6;
const RUN_MAX: u8 = (1 << RUN_BITS) - 1;
/// 1 / (2 ln 2)
const ALPHA: f64 = 0.721_347_520_444_481_7;

const MAGIC: &[u8] = b"HYLL";
/// With the encoding and the cached count.
const HEADER: usize = 16;
/// In the last byte of the header.
const COUNT_IS_OLD: u8 = 1 << 7;
const DENSE: u8 = 0;
const SPARSE: u8 = 1;
const DENSE_LENGTH: usize = REGISTERS * RUN_BITS / 8;
/// Bytes of the longest sparse one, as in Redis.
const SPARSE_LENGTH_MAX: usize = 3000 - HEADER;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_encodings_have_the_registers_that_were_packed_or_raised() {
        let (mut registers, mut body) = (Registers::new(), vec![0; DENSE_LENGTH]);
        for element in (0..3000_u32).map(u32::to_le_bytes) {
            let (index, run) = place_of(&element);
            registers.add(&element);
            raise_dense(&mut body, index, run);
        }
        registers.0[REGISTERS - 1] = 32;
        raise_dense(&mut body, REGISTERS - 1, 32);
        assert!(pack_dense(&registers.0) == body);
        let sparse = pack_sparse(&registers.0).unwrap();
        for index in (0..REGISTERS).step_by(43).chain([REGISTERS - 1]) {
            for encoded in [Encoded::Dense(&body), Encoded::Sparse(&sparse)] {
                assert_eq!(encoded.register(index), Some(registers.0[index]));
            }
        }
        assert_eq!(Encoded::Sparse(&sparse[1..]).register(0), None);
    }
}
