//! Sets.
//!
//! A *shared* set keeps [tags](super::tags) as the value of each member. They thus go wherever the
//! key goes, and a command that replaces the key leaves a plain set.

use warlock_resp::decimal;

use super::fields::Fields;
use super::tags::{ClientId, Operation, Tag, Tags};
use super::{Encoding, Packing, Value, View};
use crate::base::deadline::Clock;
use crate::base::placement::Hasher;

#[derive(Clone, Debug)]
pub(crate) struct Set<'a> {
    members: Fields<'a>,
    encoding: Encoding,
    /// The serial number of the tags that the store makes now.
    log_time_us: u64,
    /// What ordinary commands have done to a shared set, each with its serial number.
    journal: Vec<(u64, Operation)>,
}

impl<'a> View<'a> for Set<'a> {
    const NEW: Encoding = Encoding::IntegerSet;

    fn of(encoding: Encoding, value: Value<'a>, hasher: Hasher) -> Self {
        Self::new(Fields::of(value, hasher, encoding == Encoding::SharedSet), encoding)
    }

    fn at(self, log: Clock) -> Self {
        Self { log_time_us: log.log_time_us, ..self }
    }

    fn packed(self, packing: Packing) -> Self {
        Self { members: self.members.packed(packing), ..self }
    }

    fn into_value(self) -> (Encoding, Value<'a>) {
        (self.encoding, self.members.into_value())
    }

    fn is_empty(&self) -> bool {
        self.members.is_empty()
    }
}

impl<'a> Set<'a> {
    const fn new(members: Fields<'a>, encoding: Encoding) -> Self {
        Self { members, encoding, log_time_us: 0, journal: Vec::new() }
    }

    /// The set of these members, which are all different.
    pub(crate) fn collected(members: &[&[u8]], hasher: Hasher, packing: Packing) -> Self {
        if members.len() as u64 <= INTEGERS_MAX {
            let mut set = Self::of(Self::NEW, Value::EMPTY, hasher).packed(packing);
            members.iter().for_each(|member| _ = set.add(member));
            return set;
        }
        let members = members.iter().map(|member| (*member, []));
        Self::new(Fields::collected(members, hasher, false), Encoding::Set)
    }

    pub(crate) const fn members(&self) -> &Fields<'a> {
        &self.members
    }

    pub(crate) fn contains(&self, member: &[u8]) -> bool {
        self.members.get(member).is_some()
    }

    pub(crate) fn iter_from(&self, index: u64) -> impl Iterator<Item = &[u8]> {
        self.members.iter_from(index).map(|(member, _)| member)
    }

    /// Adds a member; returns whether it is new.
    pub(crate) fn add(&mut self, member: &[u8]) -> bool {
        if self.is_shared() {
            return self.add_as_store(member);
        }
        let is_new = self.members.put(member, &[]);
        if is_new {
            self.encoding = self.encoding_with(member);
        }
        is_new
    }

    pub(crate) fn remove(&mut self, member: &[u8]) -> bool {
        if self.is_shared() && self.contains(member) {
            let (member, seen) = (member.to_vec(), self.tags(member));
            self.journal.push((self.log_time_us, Operation::Remove { member, seen }));
        }
        self.members.remove(member)
    }

    pub(crate) fn is_shared(&self) -> bool {
        self.encoding == Encoding::SharedSet
    }

    /// Gives each member a tag of the store, unless the set is shared already.
    pub(crate) fn share(&mut self) {
        if self.is_shared() {
            return;
        }
        let mut tags = Tags::default();
        tags.insert(Tag { client: ClientId::STORE, serial: self.log_time_us });
        let (tags, hasher) = (tags.to_bytes(), self.members.hasher());
        let tagged = self.iter_from(0).map(|member| (member, &tags));
        self.members = if self.members.is_packed() {
            let mut members = Fields::of(Value::EMPTY, hasher, true);
            tagged.for_each(|(member, tags)| _ = members.put(member, tags));
            members
        } else {
            Fields::collected(tagged, hasher, true)
        };
        self.encoding = Encoding::SharedSet;
    }

    /// Removes the tags that were `seen` from a member of a shared set, and adds `tag`.
    pub(crate) fn retag(&mut self, member: &[u8], seen: &Tags, tag: Option<Tag>) {
        assert!(self.is_shared(), "a plain set has no tags");
        let mut tags = self.tags(member);
        tags.remove(seen);
        if let Some(tag) = tag {
            tags.insert(tag);
        }
        match tags.as_slice() {
            [] => self.members.remove(member),
            _ => self.members.put(member, &tags.to_bytes()),
        };
    }

    pub(crate) fn take_journal(&mut self) -> Vec<(u64, Operation)> {
        std::mem::take(&mut self.journal)
    }

    fn tags(&self, member: &[u8]) -> Tags {
        Tags::from_bytes(self.members.get(member).unwrap_or_default())
    }

    /// Also a member that is there gets a new tag, so that it survives a concurrent remove.
    fn add_as_store(&mut self, member: &[u8]) -> bool {
        let (seen, client) = (self.tags(member), ClientId::STORE);
        let serial = seen.serial_of(client).map_or(0, |it| it + 1).max(self.log_time_us);
        self.retag(member, &seen, Some(Tag { client, serial }));
        let is_new = seen.as_slice().is_empty();
        self.journal.push((serial, Operation::Add { member: member.to_vec(), seen }));
        is_new
    }

    /// How Redis keeps the set now that it has this member.
    fn encoding_with(&self, member: &[u8]) -> Encoding {
        let count = self.members.len();
        let is_integer = self.encoding == Encoding::IntegerSet && decimal::parse(member).is_some();
        let is_small = self.encoding != Encoding::Set
            && count <= SMALL_MEMBERS_MAX
            && member.len() <= SMALL_LENGTH_MAX;
        match () {
            () if is_integer && count <= INTEGERS_MAX => Encoding::IntegerSet,
            () if is_small && !is_integer => Encoding::SmallSet,
            () => Encoding::Set,
        }
    }
}

/// The most members of a set of integers, and of a small one, with its longest member, as in Redis.
const INTEGERS_MAX: u64 = 512;
const SMALL_MEMBERS_MAX: u64 = 128;
const SMALL_LENGTH_MAX: usize = 64;
