//! Which requests may take much longer than their words are long.

use warlock_resp::Request;

use super::{Class, CommandSpec, Flag};

/// The part of a row that says when its command is heavy.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Cost {
    /// With so many words it may look at, or change, much more than they name.
    pub(super) heavy_from: usize,
    /// The command is also heavy if its request passes this test.
    pub(super) heavy_if: Option<fn(Request<'_>) -> bool>,
}

impl Cost {
    /// A command that is not `fast` counts as heavy.
    pub(super) const fn new(is_fast: bool) -> Self {
        Self { heavy_from: if is_fast { usize::MAX } else { 0 }, heavy_if: None }
    }
}

impl CommandSpec {
    /// Whether `request` may look at, or change, much more than its words name.
    #[must_use]
    #[inline]
    pub fn is_heavy(&self, request: &Request<'_>) -> bool {
        match self.innermost(request) {
            Some((spec, request)) => spec.wrapper.is_none() && spec.is_heavy_itself(&request),
            None => self.is_heavy_itself(request),
        }
    }

    /// Whether `request` may use much of a batch's budget.
    pub(crate) fn may_be_costly(&self, request: &Request<'_>) -> bool {
        self.class == Class::Read
            || self.runs_script()
            || self.moves_value()
            || (self.has_flag(Flag::Blocking) && self.may_name_keys())
            || self.returns_value(request)
            || self.is_heavy_itself(request)
    }

    #[inline]
    fn is_heavy_itself(&self, request: &Request<'_>) -> bool {
        request.len() >= self.routing.cost.heavy_from
            || self.routing.cost.heavy_if.is_some_and(|test| test(*request))
    }
}
