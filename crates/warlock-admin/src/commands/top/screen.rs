//! Draws a sample. It fits 80 columns and 24 rows, and uses more if there are.
//!
//! Every text that a client or a node has chosen passes through [`escape`].

use ratatui::buffer::Buffer;
use ratatui::layout::Constraint::{Fill, Length};
use ratatui::layout::{Layout, Rect};
use ratatui::style::{Color, Style, Stylize};
use ratatui::text::{Line, Span};
use ratatui::widgets::{Paragraph, StatefulWidget, TableState, Widget, Wrap};
use warlock_node::statistics::history::Percentiles;
use warlock_resp::text::escape;

use super::cells::{micros, rate, span, table};
use super::model::{NodeRow, Sample};
use super::poll::LOCKS_MAX;
use super::selection::{Order, Selection};
use crate::cluster::health::Health;
use crate::cluster::locks::{Lock, Request, deadlocks, describe_deadlock};
use crate::output::{bytes, counted};

/// Rows of commands and of events on a small screen. A screen with fewer than `SHORT` has none.
const BOTTOM_ROWS: u16 = 4;
const SHORT: u16 = 20;

/// The most deadlocks that are named above the locks.
const DEADLOCKS_MAX: usize = 3;

/// From this age on, the first line says how old the sample is.
const OLD_MS: u64 = 1500;

/// The text of one sample, for `--once`. It is as wide as the names need.
pub(super) fn text(sample: &Sample) -> String {
    let owners = |lock: &Lock| lock.holders.first().map_or(0, |it| it.owner.len());
    let names =
        sample.locks.iter().map(|it| (it.id.to_string().len() * 5 / 3).max(owners(it) * 5 / 2));
    let columns = 34 + names.max().unwrap_or(0).max(46);
    let rows = sample.nodes.len() + sample.locks.len().max(2) * 5 / 4 + usize::from(SHORT) - 4;
    let rows = rows + deadlocks(&sample.locks).len().min(DEADLOCKS_MAX) * 2;
    let [columns, rows] =
        [columns, rows.max(SHORT.into())].map(|it| u16::try_from(it).unwrap_or(u16::MAX));
    let mut buffer = Buffer::empty(Rect::new(0, 0, columns, rows));
    draw(sample, None, buffer.area, &mut buffer);
    let lines = buffer.content().chunks(columns.into()).map(|cells| {
        // A wide character covers the cell behind it.
        let mut covered = 0;
        let symbols = cells.iter().map(|cell| cell.symbol()).filter(|symbol| {
            let is_shown = covered == 0;
            covered = if is_shown { Span::raw(*symbol).width().max(1) } else { covered } - 1;
            is_shown
        });
        symbols.collect::<String>().trim_end().to_owned()
    });
    let mut lines: Vec<String> = lines.collect();
    lines.dedup_by(|one, other| one.is_empty() && other.is_empty());
    lines.join("\n").trim_end().to_owned() + "\n"
}

/// Without a `selection`, nothing is shown that concerns the keyboard.
pub(super) fn draw(
    sample: &Sample,
    selection: Option<&Selection>,
    area: Rect,
    buffer: &mut Buffer,
) {
    let nodes = u16::try_from(sample.nodes.len()).unwrap_or(u16::MAX).min(area.height / 3);
    let bottom = if area.height < SHORT { 0 } else { BOTTOM_ROWS.max(area.height / 5) + 1 };
    let parts = [
        Length(3),
        Length(nodes + 2),
        Length(1),
        Fill(1),
        Length(bottom.min(1)),
        Length(bottom),
        Length(1),
    ];
    let [head, nodes, title, rows, _, bottom, keys] = Layout::vertical(parts).areas(area);
    draw_head(sample, head, buffer);
    let rows = draw_deadlocks(&sample.locks, rows, buffer);
    draw_nodes(&sample.nodes, nodes, buffer);
    match selection.filter(|it| it.is_open).zip(sample.locks.first()) {
        Some((selection, lock)) => draw_queue(lock, selection.scroll, [title, rows], buffer),
        None => draw_locks(sample, selection, [title, rows], buffer),
    }
    let [commands, events] = Layout::horizontal([Length(30), Fill(1)]).spacing(3).areas(bottom);
    let rows =
        sample.commands.iter().map(|it| [escape(&it.name), rate(it.per_second)].map(Span::from));
    let unknown = sample.commands.is_empty().then(|| ["not known".dim(), "".into()]);
    let columns = [("COMMAND", Fill(1)), (">CALLS/S", Length(8))];
    Widget::render(table(commands.width, columns, rows.chain(unknown)), commands, buffer);
    let rows = sample.events.iter().map(|it| [span(it.ago_ms), escape(&it.text)].map(Span::from));
    let columns = [(">AGO", Length(7)), ("EVENT", Fill(1))];
    Widget::render(table(events.width, columns, rows), events, buffer);
    if let Some(selection) = selection {
        help(selection).render(keys, buffer);
    }
}

fn draw_head(sample: &Sample, area: Rect, buffer: &mut Buffer) {
    let color = match sample.health {
        Some(Health::Healthy) => Color::Green,
        Some(Health::Degraded) => Color::Yellow,
        Some(Health::Stopped) | None => Color::Red,
    };
    let master = sample.master.map_or("no master".to_owned(), |id| format!("master n{id}"));
    let facts = sample
        .node
        .map(|id| format!("cluster {}, {master}, seen by n{id}", escape(&sample.cluster)));
    let mut facts = Line::from(facts.unwrap_or_default());
    if sample.age_ms >= OLD_MS {
        facts.push_span(format!(" {} ago", span(sample.age_ms)).yellow());
    }
    let lines = vec![facts, Line::from(escape(&sample.verdict)).fg(color).bold()];
    Paragraph::new(lines).wrap(Wrap { trim: true }).render(area, buffer);
}

fn draw_nodes(nodes: &[NodeRow], area: Rect, buffer: &mut Buffer) {
    let row = |node: &NodeRow| {
        let rates = node.report.as_ref().and_then(|it| it.rates);
        let p99 = |it: Option<Percentiles>| known(it.map(|it| micros(it.p99_us)));
        let role = Span::from(escape(&node.role));
        [
            format!("n{}", node.id).into(),
            if node.role == "master" { role.bold() } else { role },
            escape(&node.state).fg(if node.state == "up" { Color::Green } else { Color::Red }),
            known(node.lag),
            known(rates.map(|it| rate(it.reads))),
            known(rates.map(|it| rate(it.writes))),
            p99(rates.and_then(|it| it.read)),
            p99(rates.and_then(|it| it.write)),
            known(node.report.as_ref().map(|it| bytes(it.used_bytes))),
        ]
    };
    let columns = [
        ("NODE", Length(4)),
        ("ROLE", Length(8)),
        ("STATE", Length(10)),
        (">LAG", Length(6)),
        (">READS/S", Length(8)),
        (">WRITES/S", Length(8)),
        (">READ P99", Length(9)),
        (">WRITE P99", Length(9)),
        (">MEMORY", Length(10)),
    ];
    Widget::render(table(area.width, columns, nodes.iter().map(row)), area, buffer);
}

/// Draws the deadlocks, and returns what is left of the area.
fn draw_deadlocks(locks: &[Lock], mut area: Rect, buffer: &mut Buffer) -> Rect {
    for cycle in deadlocks(locks).iter().take(DEADLOCKS_MAX) {
        let line;
        [line, area] = Layout::vertical([Length(1), Fill(1)]).areas(area);
        Line::from(describe_deadlock(cycle)).red().bold().render(line, buffer);
    }
    area
}

fn draw_locks(
    sample: &Sample,
    selection: Option<&Selection>,
    [title, area]: [Rect; 2],
    buffer: &mut Buffer,
) {
    let mut line = Line::from("Locks".bold());
    if let Some(it) = sample.lock_totals {
        let sessions = counted(it.sessions, "session");
        line.push_span(format!(": {} held, {} waiting, {sessions}", it.held, it.waiting));
        if it.etcd_held > 0 {
            line.push_span(format!(
                "; of etcd: {} held, {} waiting",
                it.etcd_held, it.etcd_waiting
            ));
        }
    }
    if sample.locks.len() >= LOCKS_MAX {
        line.push_span(format!("; the {LOCKS_MAX} with the longest waits"));
    }
    line.render(title, buffer);
    if sample.locks.is_empty() {
        let text = match (&sample.locks_error, selection.is_some_and(|it| !it.filter.is_empty())) {
            (Some(error), _) => format!("Not known: {}", escape(error)),
            (None, true) => "No lock with waiters matches the filter.".to_owned(),
            (None, false) if sample.lock_totals.is_some_and(|it| it.etcd_waiting > 0) => {
                "Clients of etcd wait: see `warlock-admin locks`.".to_owned()
            }
            (None, false) => "No request waits for a lock.".to_owned(),
        };
        return Paragraph::new(text).dim().wrap(Wrap { trim: true }).render(area, buffer);
    }
    let row = |lock: &Lock| {
        let holder = lock.holders.first();
        let owner = match lock.holder_count {
            ..=1 => known(holder.map(|it| escape(&it.owner))),
            count => counted(count, "holder").into(),
        };
        let (age, wait) = (known(holder.map(|it| span(it.age_ms))), span(lock.longest_wait_ms()));
        [lock.id.to_string().into(), owner, age, lock.waiter_count.to_string().into(), wait.into()]
    };
    let columns = [
        ("LOCK", Fill(3)),
        ("HOLDER", Fill(2)),
        (">HELD FOR", Length(8)),
        (">WAITERS", Length(7)),
        (">LONGEST WAIT", Length(12)),
    ];
    let table = table(area.width, columns, sample.locks.iter().map(row));
    let mut state = TableState::new().with_selected(selection.map(|it| it.place(&sample.locks)));
    StatefulWidget::render(
        table.row_highlight_style(Style::new().reversed()),
        area,
        buffer,
        &mut state,
    );
}

fn draw_queue(lock: &Lock, scroll: usize, [title, area]: [Rect; 2], buffer: &mut Buffer) {
    let counts = [counted(lock.holder_count, "holder"), counted(lock.waiter_count, "waiter")];
    let mut line =
        Line::from_iter([lock.id.to_string().bold(), format!(": {}", counts.join(", ")).into()]);
    let listed = lock.holders.len().max(lock.waiters.len());
    if lock.holder_count.max(lock.waiter_count) > listed as u64 {
        line.push_span(format!("; the first {listed} are listed"));
    }
    line.render(title, buffer);
    let row = |(place, it): (String, &Request)| {
        let user = it.user.as_ref().map_or("(deleted)".to_owned(), escape);
        let (age, ttl) = (span(it.age_ms).into(), known(it.ttl_ms.map(span)));
        [place.into(), escape(&it.owner).into(), user.into(), known(it.token), age, ttl]
    };
    let held = |it: &Request| if it.token.is_some() { "holds" } else { "reserved" }.to_owned();
    let holders = lock.holders.iter().map(|it| (held(it), it));
    let waiters = (1..).map(|place| format!("waits {place}")).zip(&lock.waiters);
    let columns = [
        ("PLACE", Length(9)),
        ("OWNER", Fill(3)),
        ("USER", Fill(1)),
        (">TOKEN", Length(16)),
        (">AGE", Length(7)),
        (">TTL", Length(7)),
    ];
    let rows = holders.chain(waiters).skip(scroll).map(row);
    Widget::render(table(area.width, columns, rows), area, buffer);
}

fn help(selection: &Selection) -> Line<'static> {
    let order = match selection.order {
        Order::LongestWait => "wait",
        Order::Waiters => "waiters",
        Order::Name => "name",
    };
    let filter = escape(&selection.filter);
    let keys = match () {
        () if selection.is_open => {
            vec![("Up/Down", "scroll".into()), ("Esc", "back".into()), ("q", "quit".into())]
        }
        () if selection.is_typing => {
            vec![("/", format!("{filter}_")), ("Enter", "done".into()), ("Esc", "clear".into())]
        }
        () => vec![
            ("Up/Down", "select".into()),
            ("Enter", "open".into()),
            ("s", format!("sort: {order}")),
            ("/", if filter.is_empty() { "filter".into() } else { format!("filter: {filter}") }),
            ("q", "quit".into()),
        ],
    };
    keys.into_iter()
        .flat_map(|(key, what): (_, String)| [key.bold(), format!(" {what}   ").dim()])
        .collect()
}

fn known(value: Option<impl ToString>) -> Span<'static> {
    value.map_or("-".into(), |it| it.to_string().into())
}
