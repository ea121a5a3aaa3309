//! The index of offers: elements and locks that blocked clients get once their node has answered.

use std::collections::{BTreeMap, BTreeSet};

use wincode::{SchemaRead, SchemaWrite};

use super::Client;
use super::blocked::Wanted;

/// Where something is on offer.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, SchemaRead, SchemaWrite)]
pub enum Subject {
    /// The queue of a key.
    Queue { db: u8, key: Vec<u8>, wanted: Wanted },
    /// The claim of this client, which is admitted at all its names.
    Claim(Client),
}

impl Subject {
    pub fn queue(db: usize, key: &[u8], wanted: Wanted) -> Self {
        let db = u8::try_from(db).expect("clients wait in the databases that they can select");
        Self::Queue { db, key: key.to_vec(), wanted }
    }
}

/// What a queue has for its clients, and when that arrived.
///
/// A time of arrival is the slot that a node must have reached in order to know of it. Elements are
/// counted in two generations, so that a steady supply of new ones does not delay the old ones.
#[derive(Clone, Copy, PartialEq, Eq, Debug, SchemaRead, SchemaWrite)]
pub struct Offer {
    /// The node of the client whose turn it is.
    pub node: u16,
    /// The number of elements.
    pub length: u64,
    /// How many of them are of the older generation.
    older: u64,
    /// When the last of those arrived.
    pub(crate) older_slot: u64,
    /// When the last of all arrived.
    pub(crate) newest_slot: u64,
    /// It is served after the offers of lower ranks that involve one of its keys. The rank is 0 if
    /// the offer began with no other queue involved.
    #[wincode(skip(default_val = 0))]
    pub(crate) rank: u64,
}

impl Offer {
    pub const fn new(node: u16, length: u64, slot: u64) -> Self {
        Self { node, length, older: length, older_slot: slot, newest_slot: slot, rank: 0 }
    }

    pub(crate) const fn ranked(self, rank: u64) -> Self {
        Self { rank, ..self }
    }

    /// Its fields. The rank is left out if it is 0, which it always is before feature version 6.
    pub(crate) fn encode(self) -> Vec<u8> {
        let mut bytes = wincode::serialize(&self).expect("an offer has only numbers");
        bytes.extend((self.rank > 0).then(|| self.rank.to_le_bytes()).into_iter().flatten());
        bytes
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let ranked = || wincode::deserialize_exact(bytes).map(|(it, rank)| Self::ranked(it, rank));
        wincode::deserialize_exact(bytes).or_else(|_| ranked()).ok()
    }

    /// The offer once there are `length` elements at `slot`. The older ones leave first, except
    /// for the `kept` oldest, which leave last.
    pub(crate) fn with_length(self, length: u64, slot: u64, kept: u64) -> Self {
        let newest_slot = if length > self.length { slot } else { self.newest_slot };
        let older = self.older.saturating_sub(self.length.saturating_sub(length));
        let older = older.max(kept.min(self.older).min(length));
        match older == 0 || self.older_slot == newest_slot {
            true => Self::new(self.node, length, newest_slot),
            false => Self { length, older, newest_slot, ..self },
        }
    }

    /// The offer to a client of `node` of the elements behind the first `reserved` ones.
    pub fn behind(self, reserved: u64, node: u16) -> Self {
        Self { node, ..self.with_length(self.length - reserved, self.newest_slot, 0) }
    }
}

/// The offers of one subject by consumer group. The name is empty for anything but a stream.
pub(crate) type ByGroup = BTreeMap<Vec<u8>, Offer>;

/// All offers.
#[derive(Debug, Default)]
pub struct Offers {
    by_subject: BTreeMap<Subject, ByGroup>,
    /// The subjects whose offers have a rank above 0.
    followers: BTreeSet<(u64, Subject)>,
    elements: u64,
    /// How many queues of each kind have offers.
    queues: BTreeMap<Wanted, usize>,
}

impl Offers {
    /// Adds offers for groups that have none at this subject.
    pub fn extend(&mut self, subject: Subject, offers: ByGroup) {
        if !offers.is_empty() {
            self.elements += offers.values().map(|offer| offer.length).sum::<u64>();
            self.followers.extend(followers(&subject, &offers));
            if let Subject::Queue { wanted, .. } = subject
                && !self.by_subject.contains_key(&subject)
            {
                *self.queues.entry(wanted).or_default() += 1;
            }
            self.by_subject.entry(subject).or_default().extend(offers);
        }
    }

    /// Removes the offers of a subject.
    pub fn take(&mut self, subject: &Subject) -> ByGroup {
        let offers = self.by_subject.remove(subject).unwrap_or_default();
        self.elements -= offers.values().map(|offer| offer.length).sum::<u64>();
        if let (Subject::Queue { wanted, .. }, false) = (subject, offers.is_empty()) {
            self.queues.entry(*wanted).and_modify(|count| *count -= 1);
        }
        for follower in followers(subject, &offers) {
            self.followers.remove(&follower);
        }
        offers
    }

    /// Enters an item of the hidden database; `None` if no replica writes that.
    pub(super) fn load(&mut self, name: &[u8], offer: &[u8]) -> Option<()> {
        let (subject, group): (Subject, Vec<u8>) = wincode::deserialize_exact(name).ok()?;
        self.extend(subject, ByGroup::from([(group, Offer::decode(offer)?)]));
        Some(())
    }

    pub fn of(&self, subject: &Subject) -> Option<&ByGroup> {
        self.by_subject.get(subject)
    }

    /// The offers of the queue at a key.
    pub(crate) fn at(&self, db: usize, key: &[u8], wanted: Wanted) -> Option<&ByGroup> {
        let has_any = self.queues.get(&wanted).is_some_and(|count| *count > 0);
        if has_any { self.of(&Subject::queue(db, key, wanted)) } else { None }
    }

    /// The subjects at which it is the turn of a client of this node.
    pub(crate) fn awaiting(&self, node: u16) -> impl Iterator<Item = &Subject> {
        let all = self.by_subject.iter();
        all.filter(move |(_, offers)| offers.values().any(|it| it.node == node)).map(|(it, _)| it)
    }

    /// The offers at keys. Their subjects come before those of locks.
    pub(super) fn at_keys(&self) -> impl Iterator<Item = (&Subject, &ByGroup)> {
        self.by_subject.iter().take_while(|(subject, _)| matches!(subject, Subject::Queue { .. }))
    }

    /// The subjects that may wait for other offers, by rank.
    pub(crate) fn followers(&self) -> impl Iterator<Item = &Subject> {
        self.followers.iter().map(|(_, subject)| subject)
    }

    pub fn subjects(&self) -> impl Iterator<Item = &Subject> {
        self.by_subject.keys()
    }

    /// The number of subjects.
    pub fn len(&self) -> usize {
        self.by_subject.len()
    }

    pub fn is_empty(&self) -> bool {
        self.by_subject.is_empty()
    }

    /// How many elements one answer may hand over at most.
    pub(super) const fn elements(&self) -> u64 {
        self.elements
    }
}

fn followers(subject: &Subject, offers: &ByGroup) -> impl Iterator<Item = (u64, Subject)> {
    offers.values().filter(|offer| offer.rank > 0).map(|offer| (offer.rank, subject.clone()))
}
