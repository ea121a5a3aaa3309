//! Lays a table out for the width of the terminal, without breaking a cell.

use std::collections::BTreeSet;
use std::io;

use comfy_table::{Cell, ColumnConstraint, Row, Table};
use warlock_terminal::wrap::{columns, terminal_width};

/// Blanks between two columns.
const GAP: usize = 2;

/// The lines of a table, without the blanks around them. In a pipe, a row is always one line.
pub(crate) fn render(table: &super::table::Table) -> String {
    lay_out(table.inner(), terminal_width(io::stdout()))
}

/// The lines of a table whose first column repeats. If it is too wide, each value of that column
/// gets a line of its own, and the `optional` columns go, in this order, until the rest fits.
pub(crate) fn render_by_first(table: &super::table::Table, optional: &[&str]) -> String {
    let (table, width) = (table.inner(), terminal_width(io::stdout()));
    let grouped = width.filter(|it| !fits(&lines(table), *it));
    grouped.and_then(|it| in_groups(table, optional, it)).unwrap_or_else(|| lay_out(table, width))
}

fn fits(text: &str, width: usize) -> bool {
    text.lines().all(|line| columns(line) <= width)
}

fn in_groups(table: &Table, optional: &[&str], width: usize) -> Option<String> {
    let headings = Vec::from_iter(table.header()?.cell_iter().map(Cell::content));
    let mut hidden = optional.iter().filter_map(|name| headings.iter().position(|it| it == name));
    let (mut rest, mut column) = (table.clone(), 0);
    let rows = loop {
        rest.column_mut(column)?.set_constraint(ColumnConstraint::Hidden);
        match lines(&rest) {
            rows if fits(&rows, width.saturating_sub(GAP)) => break rows,
            _ => column = hidden.next()?,
        }
    };
    let keys = table.row_iter().map(|row| row.cell_iter().next().map(Cell::content));
    let (mut text, mut last) = (String::new(), None);
    for (key, row) in [None].into_iter().chain(keys).zip(rows.lines()) {
        text.extend(key.iter().filter(|_| key != last).map(|it| format!("{it}\n")));
        text += &format!("{:GAP$}{row}\n", "");
        last = key;
    }
    Some(text)
}

fn lay_out(table: &Table, width: Option<usize>) -> String {
    let whole = lines(table);
    match width.filter(|width| !fits(&whole, *width)) {
        None => whole,
        Some(width) => in_parts(table, width).unwrap_or_else(|| as_records(table, width)),
    }
}

fn lines(table: &Table) -> String {
    let trim = |line: String| format!("{}\n", line.strip_prefix(' ').unwrap_or(&line).trim_end());
    table.lines().map(trim).collect()
}

/// Several tables that each repeat the first column, if that tells the rows apart and all fit.
fn in_parts(table: &Table, width: usize) -> Option<String> {
    let keys = table.row_iter().filter_map(|row| row.cell_iter().next().map(Cell::content));
    if keys.collect::<BTreeSet<_>>().len() < table.row_count() {
        return None;
    }
    let widths = Vec::from_iter(table.column_max_content_widths().into_iter().map(usize::from));
    let (mut parts, mut start) = (Vec::new(), 1);
    while start < widths.len() {
        let used = |end| widths[0] + widths[start..end].iter().map(|it| GAP + it).sum::<usize>();
        let end = (start + 1..=widths.len()).take_while(|end| used(*end) <= width).last()?;
        let mut part = table.clone();
        let others = part.column_iter_mut().skip(1).filter(|it| !(start..end).contains(&it.index));
        others.for_each(|column| _ = column.set_constraint(ColumnConstraint::Hidden));
        parts.push(lines(&part));
        start = end;
    }
    Some(parts.join("\n"))
}

/// A line for each cell, behind its heading. A cell that only fits without that gets its own line.
fn as_records(table: &Table, width: usize) -> String {
    let cells = |row: &Row| Vec::from_iter(row.cell_iter().map(Cell::content));
    let headings = table.header().map(cells).unwrap_or_default();
    let indent = headings.iter().map(|it| it.len() + GAP).max().unwrap_or(0);
    let line = |(heading, cell): (&String, String)| match columns(&cell) {
        length if length <= width && indent + length > width => format!("{heading}\n{cell}\n"),
        _ => format!("{heading:indent$}{cell}\n"),
    };
    let record = |row| headings.iter().zip(cells(row)).map(line).collect::<String>();
    Vec::from_iter(table.row_iter().map(record)).join("\n")
}

#[cfg(test)]
mod tests {
    use comfy_table::presets;

    use super::*;

    fn table(rows: [[&str; 3]; 2]) -> Table {
        let mut table = Table::new();
        table.load_style(presets::NOTHING).set_header(["ID", "ADDRESS", "ROLE"]).add_rows(rows);
        table
    }

    #[test]
    fn a_wide_table_is_split_between_its_columns() {
        let table = table([["n1", "10.0.0.1:6379", "master"], ["n2", "h:1", "follower"]]);
        assert_eq!(lay_out(&table, Some(27)), lay_out(&table, None));
        let parts =
            "ID  ADDRESS\nn1  10.0.0.1:6379\nn2  h:1\n\nID  ROLE\nn1  master\nn2  follower\n";
        assert_eq!(lay_out(&table, Some(26)), parts);
        assert_eq!(lay_out(&table, Some(17)), parts);
        assert!(lay_out(&table, Some(16)).starts_with("ID       n1\nADDRESS\n10.0.0.1:6379\n"));
    }

    #[test]
    fn a_repeated_first_column_gets_lines_of_its_own() {
        let table = table([["long-name", "h:1", "holds"], ["long-name", "h:2", "waits"]]);
        let grouped = |width| in_groups(&table, &["ROLE"], width);
        let whole = "  ADDRESS  ROLE\nlong-name\n  h:1      holds\n  h:2      waits\n";
        assert_eq!(grouped(16).unwrap(), whole);
        assert_eq!(grouped(15).unwrap(), "  ADDRESS\nlong-name\n  h:1\n  h:2\n");
        assert_eq!(grouped(8), None);
    }

    #[test]
    fn rows_that_begin_alike_become_records() {
        let table = table([["a", "h:1", "holds"], ["a", "h:2", "waits"]]);
        let record = |port, role| format!("ID       a\nADDRESS  h:{port}\nROLE     {role}\n");
        assert_eq!(lay_out(&table, Some(15)), [record(1, "holds"), record(2, "waits")].join("\n"));
    }
}
