//! Sets.

use warlock_resp::decimal;

use super::fields::Fields;
use super::{Encoding, Value, View};
use crate::base::placement::Hasher;

#[derive(Clone, Debug)]
pub(crate) struct Set<'a> {
    members: Fields<'a>,
    encoding: Encoding,
}

impl<'a> View<'a> for Set<'a> {
    const NEW: Encoding = Encoding::IntegerSet;

    fn of(encoding: Encoding, value: Value<'a>, hasher: Hasher) -> Self {
        Self { members: Fields::of(value, hasher, false), encoding }
    }

    fn into_value(self) -> (Encoding, Value<'a>) {
        (self.encoding, self.members.into_value())
    }

    fn is_empty(&self) -> bool {
        self.members.is_empty()
    }
}

impl<'a> Set<'a> {
    /// The set of these members, which are all different.
    pub(crate) fn collected(members: &[&[u8]], hasher: Hasher) -> Self {
        if members.len() as u64 <= INTEGERS_MAX {
            let mut set = Self::of(Self::NEW, Value::EMPTY, hasher);
            members.iter().for_each(|member| _ = set.add(member));
            return set;
        }
        let members = members.iter().map(|member| (*member, []));
        Self { members: Fields::collected(members, hasher, false), encoding: Encoding::Set }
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
        let is_new = self.members.put(member, &[]);
        if is_new {
            self.encoding = self.encoding_with(member);
        }
        is_new
    }

    pub(crate) fn remove(&mut self, member: &[u8]) -> bool {
        self.members.remove(member)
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
