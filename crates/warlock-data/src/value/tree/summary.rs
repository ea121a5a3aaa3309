//! Count, size and digest of elements, which can be combined and split without reading them.

use xxhash_rust::xxh3::xxh3_64;

use super::leaf::ELEMENTS_MAX;

/// An element of more bytes than this is a long one.
const SHORT_MAX: u64 = 1024;

/// Describes consecutive elements. It depends on their order, never on the shape of the tree.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Summary {
    pub count: u64,
    pub bytes: u64,
    /// The lengths of the long ones together.
    pub long_bytes: u64,
    /// A polynomial of their digests, or their sum.
    pub digest: u64,
    /// What puts the digest of others in front of this one: [`Sequence::base`] to the power of
    /// their number.
    power: u64,
}

/// Where the order of elements comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sequence {
    /// Clients chose it, and the digest depends on it.
    Given,
    /// Byte order. The digest is a sum, so one element can change without reading the others.
    Sorted,
}

impl Sequence {
    const fn base(self) -> u64 {
        match self {
            Self::Given => BASE,
            Self::Sorted => 1,
        }
    }
}

/// What a change adds to the summary of sorted elements. A loss wraps around.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Difference {
    count: u64,
    bytes: u64,
    long_bytes: u64,
    digest: u64,
}

impl Difference {
    #[inline]
    pub(super) fn between(old: Option<&[u8]>, new: Option<&[u8]>) -> Self {
        let old = old.map_or(Summary::NONE, |old| Summary::of(old, Sequence::Sorted));
        let new = new.map_or(Summary::NONE, |new| Summary::of(new, Sequence::Sorted));
        Self {
            count: new.count.wrapping_sub(old.count),
            bytes: new.bytes.wrapping_sub(old.bytes),
            long_bytes: new.long_bytes.wrapping_sub(old.long_bytes),
            digest: reduced(new.digest + PRIME - old.digest),
        }
    }
}

impl Default for Summary {
    fn default() -> Self {
        Self::NONE
    }
}

impl Summary {
    pub const NONE: Self = Self { count: 0, bytes: 0, long_bytes: 0, digest: 0, power: 1 };

    #[inline]
    pub fn of(element: &[u8], sequence: Sequence) -> Self {
        let digest = xxh3_64(element) % PRIME;
        let bytes = element.len() as u64;
        let long_bytes = if bytes > SHORT_MAX { bytes } else { 0 };
        Self { count: 1, bytes, long_bytes, digest, power: sequence.base() }
    }

    pub(super) const fn to_words(self) -> [u64; 5] {
        [self.count, self.bytes, self.long_bytes, self.digest, self.power]
    }

    pub(super) const fn from_words([count, bytes, long_bytes, digest, power]: [u64; 5]) -> Self {
        Self { count, bytes, long_bytes, digest, power }
    }

    /// Of what elements this is; there are some.
    pub const fn sequence(self) -> Sequence {
        if self.power == 1 { Sequence::Sorted } else { Sequence::Given }
    }

    #[inline]
    pub(super) const fn add(&mut self, difference: &Difference) {
        self.count = self.count.wrapping_add(difference.count);
        self.bytes = self.bytes.wrapping_add(difference.bytes);
        self.long_bytes = self.long_bytes.wrapping_add(difference.long_bytes);
        self.digest = reduced(self.digest + difference.digest);
    }

    /// That of sorted elements without some.
    pub(super) const fn without(self, others: Self) -> Self {
        Self {
            count: self.count - others.count,
            bytes: self.bytes - others.bytes,
            long_bytes: self.long_bytes - others.long_bytes,
            digest: reduced(self.digest + PRIME - others.digest),
            power: self.power,
        }
    }

    /// That of these elements and then the others.
    #[inline]
    pub const fn then(self, other: Self) -> Self {
        let (digest, power) = match other.power {
            // They are sorted, or there is none.
            1 => (self.digest, self.power),
            power => (multiplied(self.digest, power), multiplied(self.power, power)),
        };
        Self {
            count: self.count + other.count,
            bytes: self.bytes + other.bytes,
            long_bytes: self.long_bytes + other.long_bytes,
            digest: reduced(digest + other.digest),
            power,
        }
    }

    /// That of these elements without the last ones, which fit into a leaf.
    pub(super) fn without_last(self, last: Self) -> Self {
        let (rest, inverse) = (self.without(last), last.inverse());
        let (digest, power) = (multiplied(rest.digest, inverse), multiplied(rest.power, inverse));
        Self { digest, power, ..rest }
    }

    /// That of these elements without the first ones, which fit into a leaf.
    pub(super) fn without_first(self, first: Self) -> Self {
        let power = multiplied(self.power, first.inverse());
        Self { power, ..self.without(Self { digest: multiplied(first.digest, power), ..first }) }
    }

    /// One divided by its power.
    fn inverse(self) -> u64 {
        INVERSES[usize::try_from(self.count).expect("they fit into a leaf")]
    }
}

/// Digests are numbers modulo this prime, which makes that cheap: 2^61 - 1.
const PRIME: u64 = (1 << 61) - 1;
const BASE: u64 = 0x0d6e_8feb_8665_9fd9;

/// One divided by the powers of [`BASE`].
static INVERSES: [u64; ELEMENTS_MAX + 1] = {
    // Fermat: a number to the power of PRIME - 1 is 1.
    let (mut inverse, mut square, mut exponent) = (1, BASE, PRIME - 2);
    while exponent > 0 {
        if exponent % 2 == 1 {
            inverse = multiplied(inverse, square);
        }
        (square, exponent) = (multiplied(square, square), exponent / 2);
    }
    let mut inverses = [1; ELEMENTS_MAX + 1];
    let mut index = 0;
    while index < ELEMENTS_MAX {
        inverses[index + 1] = multiplied(inverses[index], inverse);
        index += 1;
    }
    inverses
};

const fn reduced(number: u64) -> u64 {
    if number >= PRIME { number - PRIME } else { number }
}

#[expect(clippy::cast_possible_truncation, reason = "both halves have 61 bits")]
const fn multiplied(a: u64, b: u64) -> u64 {
    let product = a as u128 * b as u128;
    reduced((product as u64 & PRIME) + (product >> 61) as u64)
}
