//! Sets.
//!
//! A *shared* set keeps [tags](super::tags) as the value of each member. They thus go wherever the
//! key goes, and a command that replaces the key leaves a plain set.

pub mod integers;

use std::borrow::Cow;
use std::cell::OnceCell;

use warlock_resp::decimal;

use self::integers::Integers;
use super::fields::{self, Fields};
use super::tags::{ClientId, Operation, Tag, Tags};
use super::{Encoding, Packing, Value, View, packed};
use crate::base::deadline::Clock;
use crate::base::placement::Hasher;

#[derive(Clone, Debug)]
pub struct Set<'a> {
    /// Empty while there are `integers`.
    members: Fields<'a>,
    integers: Option<Integers<'a>>,
    /// The integers as text, once a command has asked for all of them.
    text: OnceCell<Box<Fields<'static>>>,
    encoding: Encoding,
    /// The serial number of the tags that the store makes now.
    log_time_us: u64,
    /// What ordinary commands have done to a shared set, each with its serial number.
    journal: Vec<(u64, Operation)>,
}

impl<'a> View<'a> for Set<'a> {
    const NEW: Encoding = Encoding::IntegerSet;

    fn of(encoding: Encoding, value: Value<'a>, hasher: Hasher) -> Self {
        let (integers, value) = match Integers::of(encoding, value) {
            Ok(integers) => (Some(integers), Value::EMPTY),
            Err(value) => (None, value),
        };
        let members = Fields::of(value, hasher, encoding == Encoding::SharedSet);
        Self { integers, ..Self::new(members, encoding) }
    }

    fn at(self, log: Clock) -> Self {
        Self { log_time_us: log.log_time_us, ..self }
    }

    fn packed(self, packing: Packing) -> Self {
        Self { members: self.members.packed(packing), ..self }
    }

    fn into_value(self) -> (Encoding, Value<'a>) {
        (
            self.encoding,
            self.integers.map_or_else(|| self.members.into_value(), Integers::into_value),
        )
    }

    fn is_empty(&self) -> bool {
        self.bytes() == 0
    }
}

impl<'a> Set<'a> {
    const fn new(members: Fields<'a>, encoding: Encoding) -> Self {
        Self {
            members,
            integers: None,
            text: OnceCell::new(),
            encoding,
            log_time_us: 0,
            journal: Vec::new(),
        }
    }

    /// The set of these members, which are all different.
    pub fn collected(members: &[&[u8]], hasher: Hasher, packing: Packing) -> Self {
        if members.len() as u64 > INTEGERS_MAX {
            let members = members.iter().map(|member| (*member, []));
            return Self::new(Fields::collected(members, hasher, false), Encoding::Set);
        }
        if packing == Packing::Many
            && let Some(numbers) = members.iter().map(|it| decimal::parse(it)).collect()
        {
            return Self::of(Self::NEW, Integers::collected(numbers).into_value(), hasher)
                .packed(packing);
        }
        let counted = members.iter().zip(1..);
        let encoding = counted.fold(Self::NEW, |old, (it, count)| encoding_with(old, it, count));
        Self::new(Fields::of_members(members, hasher, packing), encoding)
    }

    /// All members as text. Integers are converted, so ask the set itself about a single one.
    pub fn members(&self) -> &Fields<'a> {
        let Some(integers) = &self.integers else { return &self.members };
        self.text.get_or_init(|| {
            let text = Value::Packed(integers.to_text().into());
            Box::new(Fields::of(text, self.members.hasher(), false))
        })
    }

    pub fn len(&self) -> u64 {
        self.integers.as_ref().map_or_else(|| self.members.len(), Integers::len)
    }

    /// What the members take as they are stored.
    pub fn bytes(&self) -> u64 {
        self.integers.as_ref().map_or_else(|| self.members.bytes(), Integers::bytes)
    }

    pub fn contains(&self, member: &[u8]) -> bool {
        match &self.integers {
            Some(integers) => decimal::parse(member).is_some_and(|it| integers.contains(it)),
            None => self.members.get(member).is_some(),
        }
    }

    pub fn get(&self, index: u64) -> Option<Cow<'_, [u8]>> {
        match &self.integers {
            Some(integers) => Some(integers.get(index)?.to_string().into_bytes().into()),
            None => self.iter_from(index).next().map(Cow::Borrowed),
        }
    }

    pub fn iter_from(&self, index: u64) -> impl Iterator<Item = &[u8]> {
        self.members().iter_from(index).map(|(member, _)| member)
    }

    /// The members that another set has too.
    /// It ends at the first of its own members that `admits` refuses.
    pub fn common<'s: 'm, 'm>(
        &'s self,
        other: &'s Set<'s>,
        admits: impl Fn(&[u8]) -> bool + Copy + 'm,
    ) -> Box<dyn Iterator<Item = &'s [u8]> + 'm> {
        let trees = self.members.trees().first().zip(other.members.trees().first());
        match trees.and_then(|(own, other)| fields::common(own, other, admits)) {
            Some(common) => Box::new(common.map(|(member, _)| member)),
            None => {
                let own = self.iter_from(0).take_while(move |member| admits(member));
                Box::new(own.filter(move |member| other.contains(member)))
            }
        }
    }

    /// Adds a member; returns whether it is new.
    pub fn add(&mut self, member: &[u8]) -> bool {
        if self.is_shared() {
            return self.add_as_store(member);
        }
        if self.encoding == Encoding::IntegerSet {
            match self.add_integer(member) {
                Some(is_new) => return is_new,
                None => self.convert_to_text(),
            }
        }
        let is_new = self.members.put(member, &[]);
        if is_new {
            self.encoding = encoding_with(self.encoding, member, self.members.len());
        }
        is_new
    }

    /// The same, if the set can keep it as a number.
    fn add_integer(&mut self, member: &[u8]) -> Option<bool> {
        let has_numbers = self.members.is_empty() && self.members.packing() == Packing::Many;
        let number = decimal::parse(member).filter(|_| has_numbers)?;
        self.text.take();
        let integers = self.integers.get_or_insert_with(|| Integers::collected(Vec::new()));
        (integers.len() < INTEGERS_MAX || integers.contains(number)).then(|| integers.add(number))
    }

    fn convert_to_text(&mut self) {
        if let Some(text) = self.integers.take().map(|integers| integers.to_text()) {
            let members = Vec::from_iter(packed::elements(&text));
            self.members =
                Fields::of_members(&members, self.members.hasher(), self.members.packing());
        }
    }

    pub fn remove(&mut self, member: &[u8]) -> bool {
        if let Some(integers) = &mut self.integers {
            self.text.take();
            return decimal::parse(member).is_some_and(|number| integers.remove(number));
        }
        if self.is_shared() && self.contains(member) {
            let (member, seen) = (member.to_vec(), self.tags(member));
            self.journal.push((self.log_time_us, Operation::Remove { member, seen }));
        }
        self.members.remove(member)
    }

    pub fn is_shared(&self) -> bool {
        self.encoding == Encoding::SharedSet
    }

    /// Gives each member a tag of the store, unless the set is shared already.
    pub fn share(&mut self) {
        if self.is_shared() {
            return;
        }
        self.convert_to_text();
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
    pub fn retag(&mut self, member: &[u8], seen: &Tags, tag: Option<Tag>) {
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

    pub fn take_journal(&mut self) -> Vec<(u64, Operation)> {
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
}

/// How Redis keeps a set that has got this member, and now has so many.
fn encoding_with(old: Encoding, member: &[u8], count: u64) -> Encoding {
    let is_integer = old == Encoding::IntegerSet && decimal::parse(member).is_some();
    let is_small =
        old != Encoding::Set && count <= SMALL_MEMBERS_MAX && member.len() <= SMALL_LENGTH_MAX;
    match () {
        () if is_integer && count <= INTEGERS_MAX => Encoding::IntegerSet,
        () if is_small && !is_integer => Encoding::SmallSet,
        () => Encoding::Set,
    }
}

/// The most members of a set of integers, and of a small one, with its longest member, as in Redis.
const INTEGERS_MAX: u64 = 512;
const SMALL_MEMBERS_MAX: u64 = 128;
const SMALL_LENGTH_MAX: usize = 64;

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    const HASHER: Hasher = Hasher { seed: 7, shard_bits: 2 };

    fn member() -> impl Strategy<Value = String> {
        let edges = ["32767", "32768", "-32769", "2147483648", "-9223372036854775808"];
        let texts = ["", "-0", "07", "+7", "9223372036854775808"];
        prop_oneof![
            1000 => (-600..600_i64).prop_map(|it| it.to_string()),
            10 => prop::sample::select(edges.to_vec()).prop_map(str::to_owned),
            1 => prop::sample::select(texts.to_vec()).prop_map(str::to_owned),
        ]
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]
        #[test]
        fn numbers_behave_as_their_text(
            steps in prop::collection::vec((member(), 0..8_u8), 0..1200),
        ) {
            let new = |packing| Set::of(Set::NEW, Value::EMPTY, HASHER).packed(packing);
            let (mut text, mut set) = (new(Packing::Few), new(Packing::Many));
            for (member, kind) in &steps {
                let member = member.as_bytes();
                let change = if *kind == 0 { Set::remove } else { Set::add };
                prop_assert_eq!(set.contains(member), text.contains(member));
                prop_assert_eq!(change(&mut set, member), change(&mut text, member));
                prop_assert_eq!((set.len(), set.encoding), (text.len(), text.encoding));
                let (encoding, value) = set.into_value();
                set = Set::of(encoding, value, HASHER).packed(Packing::Many);
            }
            let all = Vec::from_iter(set.iter_from(0));
            prop_assert_eq!(BTreeSet::from_iter(all.clone()), text.iter_from(0).collect());
            prop_assert!((0..).map_while(|index| set.get(index)).eq(all.clone()));
            for packing in [Packing::Few, Packing::Many].into_iter().filter(|_| !all.is_empty()) {
                let mut added = new(packing);
                all.iter().for_each(|member| _ = added.add(member));
                let collected = Set::collected(&all, HASHER, packing);
                prop_assert_eq!((collected.encoding, collected.len()), (added.encoding, set.len()));
                let is_same = collected.members().digest() == added.members().digest();
                prop_assert!(is_same || packing == Packing::Many);
            }
        }
    }
}
