//! One hold as bytes, in memory and on disk. `docs/internals/history.md` has the layout.

use warlock_store::limits::OWNER_MAX;
use warlock_store::{HoldEnd, push_word, take_word};

/// Stands for a number that is not known.
const UNKNOWN: u64 = u64::MAX;

/// Stands for the end of a hold that has none yet.
const OPEN: u8 = u8::MAX;

const NUMBERS_LENGTH: usize = 6 * size_of::<u64>();

/// A hold of one or several names. Without an end, it only tells of the grant.
#[derive(Clone, Copy, Debug)]
pub(super) struct Record<'a> {
    pub(super) head: Head,
    /// Encoded [`Notes`].
    pub(super) notes: &'a [u8],
    /// The owner, and then the names.
    pub(super) words: &'a [u8],
}

/// Its numbers. Times are dates.
#[derive(Clone, Copy, Debug)]
pub(super) struct Head {
    /// The slot and the date of the end, or else of the grant.
    pub(super) slot: u64,
    pub(super) date_ms: u64,
    pub(super) token: u64,
    pub(super) granted_ms: Option<u64>,
    pub(super) waited_ms: Option<u64>,
    pub(super) renewed_ms: Option<u64>,
    pub(super) end: Option<HoldEnd>,
}

/// Its further texts. Those that do not apply are empty.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Notes<'a> {
    pub(super) user: &'a [u8],
    pub(super) etcd_key: &'a [u8],
    pub(super) by: &'a [u8],
    pub(super) reason: &'a [u8],
}

impl<'a> Record<'a> {
    /// The records in `bytes`, up to the first that is incomplete.
    pub(super) fn all_in(mut bytes: &'a [u8]) -> impl Iterator<Item = Self> {
        std::iter::from_fn(move || {
            let (numbers, rest) = bytes.split_first_chunk::<NUMBERS_LENGTH>()?;
            let (end, mut rest) = rest.split_first()?;
            let (notes, words) = (take_word(&mut rest)?, take_word(&mut rest)?);
            bytes = rest;
            let [slot, date_ms, token, others @ ..]: [u64; 6] =
                std::array::from_fn(|place| u64::from_le_bytes(numbers.as_chunks().0[place]));
            let [granted_ms, waited_ms, renewed_ms] =
                others.map(|it| (it != UNKNOWN).then_some(it));
            let end = HoldEnd::ALL.get(usize::from(*end)).copied();
            let head = Head { slot, date_ms, token, granted_ms, waited_ms, renewed_ms, end };
            Some(Self { head, notes, words })
        })
    }

    #[inline]
    pub(super) const fn length(&self) -> usize {
        NUMBERS_LENGTH + 1 + 2 * size_of::<u16>() + self.notes.len() + self.words.len()
    }

    #[inline]
    pub(super) fn encode(&self, bytes: &mut Vec<u8>) {
        let Head { slot, date_ms, token, granted_ms, waited_ms, renewed_ms, end } = self.head;
        let known = |number: Option<u64>| number.unwrap_or(UNKNOWN);
        let numbers =
            [slot, date_ms, token, known(granted_ms), known(waited_ms), known(renewed_ms)];
        // The numbers overwrite all but the last byte, which is the end.
        let mut head = [end.map_or(OPEN, |it| it as u8); NUMBERS_LENGTH + 1];
        head[..NUMBERS_LENGTH].copy_from_slice(numbers.map(u64::to_le_bytes).as_flattened());
        bytes.extend_from_slice(&head);
        push_word(bytes, self.notes);
        push_word(bytes, self.words);
    }

    pub(super) fn owner(&self) -> &'a [u8] {
        take_word(&mut { self.words }).unwrap_or_default()
    }

    pub(super) fn names(&self) -> impl Iterator<Item = &'a [u8]> + use<'a> {
        let mut words = self.words;
        std::iter::from_fn(move || take_word(&mut words)).skip(1)
    }
}

impl Head {
    #[inline]
    pub(super) fn held_ms(&self) -> Option<u64> {
        self.granted_ms.map(|granted_ms| self.date_ms.saturating_sub(granted_ms))
    }
}

impl<'a> Notes<'a> {
    pub(super) fn decode(mut bytes: &'a [u8]) -> Self {
        let [user, etcd_key, by, reason] = [(); 4].map(|()| take_word(&mut bytes).unwrap_or(b""));
        Self { user, etcd_key, by, reason }
    }

    /// Replaces `bytes`. Empty texts at the end take no room.
    pub(super) fn encode(self, bytes: &mut Vec<u8>) {
        let cut = |name: &'a [u8]| &name[..name.len().min(OWNER_MAX)];
        let texts = [cut(self.user), self.etcd_key, cut(self.by), self.reason];
        let count = texts.iter().rposition(|it| !it.is_empty()).map_or(0, |last| last + 1);
        bytes.clear();
        texts[..count].iter().for_each(|text| push_word(bytes, text));
    }
}
