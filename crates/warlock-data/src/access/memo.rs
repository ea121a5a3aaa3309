//! A value that is derived from stored fields when it is first needed.
//!
//! The applier and the readers share one owner, and each of them would derive the same value. So
//! it does not matter which thread comes first.

use std::sync::OnceLock;

/// No part of the state: all memos are equal, and a copy is empty, so that its owner may change.
#[derive(Debug)]
pub(super) struct Memo<T>(OnceLock<T>);

impl<T> Memo<T> {
    #[inline]
    pub(super) fn or_derive(&self, derive: impl FnOnce() -> T) -> &T {
        self.0.get_or_init(derive)
    }

    /// The value, if it was derived, for an owner that keeps it up to date while it changes.
    pub(super) fn derived_mut(&mut self) -> Option<&mut T> {
        self.0.get_mut()
    }
}

impl<T> Default for Memo<T> {
    fn default() -> Self {
        Self(OnceLock::new())
    }
}

impl<T> Clone for Memo<T> {
    fn clone(&self) -> Self {
        Self::default()
    }
}

impl<T> PartialEq for Memo<T> {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl<T> Eq for Memo<T> {}
