//! Names and numbers as text, and tables that never cut one of them without a mark.

use ratatui::layout::{Constraint, Layout, Rect};
use ratatui::style::Stylize;
use ratatui::text::{Line, Span};
use ratatui::widgets::{Row, Table};

/// The least width of a column that takes what is left.
const FILL_MIN: u16 = 8;

/// A table for an area of this `width`. A title starts with `>` if its column has numbers. The last
/// columns are left out if there is no room for them.
pub(super) fn table<const N: usize>(
    width: u16,
    columns: [(&'static str, Constraint); N],
    rows: impl Iterator<Item = [Span<'static>; N]>,
) -> Table<'static> {
    let mut needed = 0;
    let fitting = columns.iter().map(|(_, constraint)| *constraint).take_while(|constraint| {
        needed += 1 + if let Constraint::Length(length) = constraint { *length } else { FILL_MIN };
        needed <= width.saturating_add(1)
    });
    let areas = Layout::horizontal(fitting).spacing(1).split(Rect::new(0, 0, width, 1));
    let row = |cells: [Span<'static>; N]| {
        Row::new(cells.into_iter().zip(columns).zip(areas.iter()).map(
            |((cell, (title, _)), area)| {
                let line = Line::from(Span::styled(fitted(&cell.content, area.width), cell.style));
                if title.starts_with('>') { line.right_aligned() } else { line }
            },
        ))
    };
    let header = row(columns.map(|(title, _)| title.trim_start_matches('>').into())).dim();
    Table::new(rows.map(row), areas.iter().map(|area| area.width)).header(header)
}

/// The text, or its beginning and its end, where names usually differ.
fn fitted(text: &str, width: u16) -> String {
    let width = usize::from(width);
    if Span::raw(text).width() <= width {
        return text.to_owned();
    }
    let part = |letters: &mut dyn Iterator<Item = char>, mut room: usize| -> Vec<char> {
        let fits = |letter: &char| {
            let left = room.checked_sub(Span::raw(letter.to_string()).width());
            left.inspect(|left| room = *left).is_some()
        };
        letters.take_while(fits).collect()
    };
    let room = width.saturating_sub(1);
    let (start, end) =
        (part(&mut text.chars(), room / 2), part(&mut text.chars().rev(), room - room / 2));
    start.into_iter().chain(['\u{2026}']).chain(end.into_iter().rev()).collect()
}

pub(super) fn rate(per_second: f64) -> String {
    match per_second {
        ..100_000.0 => format!("{per_second:.0}"),
        _ => format!("{:.0}k", per_second / 1000.0),
    }
}

pub(super) fn micros(micros: u64) -> String {
    match micros {
        ..1000 => format!("{micros} us"),
        1000..1_000_000 => format!("{:.1} ms", micros as f64 / 1e3),
        _ => format!("{:.1} s", micros as f64 / 1e6),
    }
}

pub(super) fn span(millis: u64) -> String {
    match millis / 1000 {
        ..10 => format!("{:.1}s", millis as f64 / 1e3),
        seconds @ 10..60 => format!("{seconds}s"),
        seconds @ 60..3600 => format!("{}m{:02}s", seconds / 60, seconds % 60),
        seconds @ 3600..86_400 => format!("{}h{:02}m", seconds / 3600, seconds / 60 % 60),
        seconds => format!("{}d", seconds / 86_400),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_name_keeps_both_its_ends() {
        assert_eq!(fitted("tenant:acme:eu-1", 16), "tenant:acme:eu-1");
        assert_eq!(fitted("tenant:acme:eu-1", 9), "tena\u{2026}eu-1");
        assert_eq!(fitted(&"\u{65e5}".repeat(9), 6), "\u{65e5}\u{2026}\u{65e5}");
    }
}
