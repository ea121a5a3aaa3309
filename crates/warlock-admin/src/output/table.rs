//! A table whose cells are always escaped.

use comfy_table::{Attribute, CellAlignment, Color, presets};
use warlock_resp::text::escape;

/// Rows under a header.
pub(crate) struct Table(comfy_table::Table);

/// A table cell: one line of text, with its style.
pub(crate) struct Cell(comfy_table::Cell);

impl Table {
    pub(super) fn new(header: &[&str], has_colours: bool) -> Self {
        let mut table = comfy_table::Table::new();
        table.load_style(presets::NOTHING).set_header(header);
        if has_colours {
            table.enforce_styling();
        } else {
            table.force_no_tty();
        }
        Self(table)
    }

    pub(crate) fn add_row(&mut self, cells: impl IntoIterator<Item: Into<Cell>>) {
        self.0.add_row(cells.into_iter().map(|cell| cell.into().0));
    }

    pub(super) const fn inner(&self) -> &comfy_table::Table {
        &self.0
    }
}

impl Cell {
    pub(crate) fn new(text: impl AsRef<[u8]>) -> Self {
        Self(comfy_table::Cell::new(escape(text)))
    }

    pub(crate) fn right_aligned(self) -> Self {
        Self(self.0.set_alignment(CellAlignment::Right))
    }

    pub(crate) fn bold(self) -> Self {
        Self(self.0.add_attribute(Attribute::Bold))
    }

    pub(crate) fn coloured(self, colour: Color) -> Self {
        Self(self.0.fg(colour))
    }
}

impl<T: AsRef<[u8]>> From<T> for Cell {
    fn from(text: T) -> Self {
        Self::new(text)
    }
}
