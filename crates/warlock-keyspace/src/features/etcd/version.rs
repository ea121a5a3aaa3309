//! One version of a key, and its form in the trees.
//!
//! ```text
//! key with 00 as 00 ff | 00 00 | !revision | created | number | lease | value
//! ```
//!
//! No encoded key begins another, and their order is that of the keys. The numbers have eight bytes
//! each, big endian. The revision is inverted, so that the newest version of a key comes first.

use std::borrow::Cow;

use smallvec::SmallVec;
use warlock_resp::ReplyWriter;

/// The start of an element, by which it is found.
pub(super) type Sought = SmallVec<[u8; 128]>;

#[derive(Clone, Debug, Default)]
pub struct Version<'a> {
    pub key: Cow<'a, [u8]>,
    pub value: &'a [u8],
    /// The revision that has created the key.
    pub created: i64,
    /// The revision that has made this version.
    pub revision: i64,
    /// Counts from 1. A deletion has 0.
    pub number: i64,
    /// 0 for none, as in etcd.
    pub lease: i64,
}

impl<'a> Version<'a> {
    pub(super) fn decode(element: &'a [u8]) -> Self {
        const WHOLE: &str = "a stored version has all its parts";
        let next_zero = |bytes: &'a [u8]| bytes.split_at(memchr::memchr(0, bytes).expect(WHOLE));
        let (start, mut rest) = next_zero(element);
        let mut key = Cow::Borrowed(start);
        while let [0, u8::MAX, behind @ ..] = rest {
            let part;
            (part, rest) = next_zero(behind);
            key.to_mut().extend([0].iter().chain(part));
        }
        let (numbers, value) = rest[2..].split_at(4 * size_of::<i64>());
        let [inverted, created, number, lease] =
            std::array::from_fn(|place| i64::from_be_bytes(numbers.as_chunks().0[place]));
        Self { key, value, created, revision: !inverted, number, lease }
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let numbers = [!self.revision, self.created, self.number, self.lease].map(i64::to_be_bytes);
        [&sought(&self.key), numbers.as_flattened(), self.value].concat()
    }

    pub(super) const fn is_deletion(&self) -> bool {
        self.number == 0
    }

    /// About the bytes of its reply.
    pub(super) fn length(&self) -> usize {
        self.key.len() + self.value.len() + 64
    }

    pub(super) fn reply(&self, reply: &mut ReplyWriter<'_>) {
        reply.array(6);
        reply.bulk(&self.key);
        reply.bulk(self.value);
        for number in [self.created, self.revision, self.number, self.lease] {
            reply.integer(number);
        }
    }
}

/// How every version of `key` begins.
pub(super) fn sought(key: &[u8]) -> Sought {
    let (mut encoded, mut rest) = (Sought::with_capacity(key.len() + 10), key);
    while let Some(zero) = memchr::memchr(0, rest) {
        encoded.extend_from_slice(&rest[..=zero]);
        encoded.push(u8::MAX);
        rest = &rest[zero + 1..];
    }
    encoded.extend_from_slice(rest);
    encoded.extend_from_slice(&[0, 0]);
    encoded
}

/// How the version of `key` begins that has this revision. Older ones follow it.
pub(super) fn sought_at(key: &[u8], revision: i64) -> Sought {
    let mut encoded = sought(key);
    encoded.extend_from_slice(&(!revision).to_be_bytes());
    encoded
}
