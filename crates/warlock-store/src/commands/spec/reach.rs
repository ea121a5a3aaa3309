//! Which words of a request may be keys, and what a read depends on besides the keys that it looks
//! up. Both err on the side of too much, also for a request that is malformed.

use warlock_keyspace::keyspace::pending::{Area, Outlook};
use warlock_resp::Request;

use super::{CommandSpec, Group, KeySpec, Place, Property};

impl CommandSpec {
    /// Whether it is known to change no other keys than those it declares, and to read nothing but
    /// keys. That holds for the built-in data types. A module may access any key.
    #[inline]
    #[rustfmt::skip]
    pub(crate) fn is_confined_to_keys(&self) -> bool {
        let is_built_in = matches!(
            self.group,
            Group::String | Group::Bitmap | Group::Generic | Group::Geo | Group::Hash | Group::List
                | Group::HyperLogLog | Group::Set | Group::Shared | Group::SortedSet | Group::Stream
        );
        (is_built_in || self.has(Property::ConfinedToKeys)) && self.may_name_keys()
    }

    /// Calls `visit` with each word that may be a key, and with whether the command may change it.
    /// Returns whether the command has keys at all.
    pub(crate) fn visit_keys(
        &self,
        request: Request<'_>,
        mut visit: impl FnMut(&[u8], bool),
    ) -> bool {
        let spec = self.specific(&request).unwrap_or(self);
        let at = |place: i8| usize::from(place.unsigned_abs());
        for KeySpec { place, flags } in spec.keys.iter().flatten() {
            let (first, end, step) = match *place {
                _ if spec.has_keys_in_options() => (1, usize::MAX, 1),
                Place::Range { first, last: last @ 0.., step } => (first, at(last) + 1, step),
                Place::Range { first, step, .. } => (first, usize::MAX, step),
                Place::Counted { index, step } => (index + 1, usize::MAX, step),
                Place::Behind(_) => (1, usize::MAX, 1),
            };
            let may_change = !flags.starts_with("RO") || spec.has_keys_in_options();
            for place in (at(first)..end.min(request.len())).step_by(at(step)) {
                visit(&request[place], may_change);
            }
        }
        spec.keys[0].is_some()
    }

    /// The keys that `request` names, or `None` if it also concerns keys that it does not name. A
    /// script counts as concerning the keys that it declares.
    #[must_use]
    pub fn keys_concerned<'a>(&self, request: &Request<'a>) -> Option<Vec<&'a [u8]>> {
        let (spec, request) = self.innermost(request).unwrap_or((self, *request));
        let has_pattern = || request.args().skip(2).any(|word| word.contains(&b'*'));
        let concerns_all = spec.lists_keys()
            || spec.is_flush()
            || spec.has(Property::CountsKeys)
            || (spec.has(Property::Sorts) && has_pattern());
        match spec.check(&request) {
            Ok(()) => (!concerns_all).then(|| spec.keys_named(&request)),
            Err(_) => Some(Vec::new()),
        }
    }

    /// Whether the word after its name is its only key, whatever follows.
    pub(crate) fn has_one_key(&self) -> bool {
        let is_first = |it: KeySpec| matches!(it.place, Place::Range { first: 1, last: 1, .. });
        self.keys[0].is_some_and(is_first) && self.keys[1].is_none() && !self.has_keys_in_options()
    }

    /// Whether it changes keys that its key specifications do not show as changed.
    fn has_keys_in_options(&self) -> bool {
        self.rights.store_option.is_some() || self.has(Property::ReadsInGroup)
    }

    /// Notes what this read depends on apart from the keys, locks and sessions that it looks up.
    pub(crate) fn note_reach(&self, outlook: &Outlook<'_>) {
        match () {
            () if self.is_confined_to_keys() => {}
            () if self.group == Group::Etcd => {
                // The end of a session may be that of a lease.
                for area in [Area::Etcd, Area::SessionKeys, Area::Data] {
                    outlook.depend_on_area(area);
                }
            }
            () if self.names_lock() => {}
            () if self.lists_keys() || self.has(Property::CountsKeys) => {
                outlook.depend_on_every_key();
            }
            () => outlook.depend_on_all(),
        }
    }

    /// Notes what this read depends on apart from the keys that it names, if its lookups cannot be
    /// followed.
    pub(crate) fn note_unseen_reach(&self, outlook: &Outlook<'_>) {
        match () {
            () if self.has(Property::Sorts) => outlook.depend_on_every_key(),
            // The key of a session has the deadline of that session.
            () if self.has(Property::ReadsDeadline) => outlook.depend_on_area(Area::SomeSession),
            () if self.group == Group::Lock => outlook.depend_on_all(),
            () => self.note_reach(outlook),
        }
    }
}
