//! Which keys a command lists, and in what form.

use std::ops::Range;

use warlock_data::base::deadline::Clock;
use warlock_data::base::pattern::Pattern;
use warlock_data::value::item::Item;
use warlock_data::value::tree::Tree;
use warlock_keyspace::keyspace::visibility::KeyVisibility;

use crate::commands::ranges::Span;
use crate::commands::scan::Candidates;

/// The parsed arguments of a command that lists keys.
#[derive(Debug)]
pub(in crate::commands) struct Query {
    pub(in crate::commands) form: Form,
    pub(in crate::commands) span: Span,
    pub(in crate::commands) pattern: Option<Pattern>,
    /// The name of a type.
    pub(in crate::commands) kind: Option<Vec<u8>>,
    /// The smallest hash.
    pub(in crate::commands) from: u64,
    /// Keys to look at.
    pub(in crate::commands) count: u64,
    /// Keys to return.
    pub(in crate::commands) limit: usize,
    pub(in crate::commands) has_values: bool,
    pub(in crate::commands) visibility: KeyVisibility,
}

/// The form of a reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::commands) enum Form {
    /// An array in any order.
    Unordered,
    /// An array in the order of the keys' bytes.
    Sorted { is_reversed: bool },
    /// A cursor and an array.
    Page,
    /// A key, or null.
    OneKey,
}

impl Query {
    /// The query for all keys.
    pub(in crate::commands) fn all(form: Form) -> Self {
        Self {
            form,
            span: Span::of_prefix(b""),
            pattern: None,
            kind: None,
            from: 0,
            count: u64::MAX,
            limit: usize::MAX,
            has_values: false,
            visibility: KeyVisibility::default(),
        }
    }

    pub(super) const fn is_sorted(&self) -> bool {
        matches!(self.form, Form::Sorted { .. })
    }

    pub(in crate::commands) const fn is_reversed(&self) -> bool {
        matches!(self.form, Form::Sorted { is_reversed: true })
    }

    /// Where its keys are in an index, if that is worth using.
    pub(super) fn positions(&self, index: &Tree) -> Option<Range<u64>> {
        match self.is_sorted() {
            true => Some(self.span.positions(index)),
            false => Candidates::positions(index, self.pattern.as_ref()?),
        }
    }

    pub(super) fn wants_key(&self, key: &[u8]) -> bool {
        self.span.contains(key)
            && self.pattern.as_ref().is_none_or(|it| it.matches(key))
            && self.visibility.shows(key)
    }

    /// Whether an item is there at this time, and has the right type.
    pub(super) fn wants_item(&self, item: &Item, clock: Clock) -> bool {
        let kind = item.kind().name().as_bytes();
        !item.deadline().is_some_and(|deadline| clock.is_due(deadline))
            && self.kind.as_ref().is_none_or(|wanted| wanted.eq_ignore_ascii_case(kind))
    }
}
