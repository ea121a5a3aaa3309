//! The memory budget of strict mode.

use std::cell::Cell;

use warlock_resp::mutant;

use crate::Error;

/// The bytes that decoding may still produce; shared by the decoder and its visitor.
///
/// Strings are compressed, numbers packed and field names shared, so a payload of a few kilobytes
/// could otherwise fill the memory.
#[derive(Debug)]
pub struct Budget(Cell<usize>);

impl Budget {
    /// Bytes that each element is charged in addition to its length.
    pub const ELEMENT_OVERHEAD: usize = 32;

    /// A budget of so many bytes.
    #[must_use]
    pub const fn new(bytes: usize) -> Self {
        Self(Cell::new(bytes))
    }

    /// The bytes that have not been charged.
    #[must_use]
    pub const fn remaining(&self) -> usize {
        self.0.get()
    }

    /// Charges one element of `length` bytes.
    ///
    /// # Errors
    /// [`Error::BudgetExceeded`] if nothing remains afterwards.
    pub fn charge(&self, length: usize) -> Result<(), Error> {
        self.0.set(self.remaining().saturating_sub(length.saturating_add(Self::ELEMENT_OVERHEAD)));
        let is_covered = self.remaining() > 0 || mutant!(UnpacksAnything);
        if is_covered { Ok(()) } else { Err(Error::BudgetExceeded) }
    }
}
