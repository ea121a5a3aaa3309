//! Writes the tables of a report into a Markdown page, and all its figures as CSV.
//!
//! A region of the page begins with `<!-- bench: CASE... -->` and ends with `<!-- bench: end -->`.
//! The region `<!-- bench: setup -->` gets the machine and the method. All other text stays.

use std::fmt::Write as _;

use crate::environment::Environment;
use crate::report::{Bar, Report, Spread, count, with_range};
use crate::{Error, Result};

const MARKER: &str = "<!-- bench: ";
const END: &str = "<!-- bench: end -->";

/// `page` with all its regions replaced. It fails unless `report` has every case of the page, so
/// that the setup of a page is true of all its figures.
///
/// If `only` names cases, the other regions stay, and each replaced one states its own setup.
pub fn update(page: &str, report: &Report, only: &[&str]) -> Result<String> {
    if let Some(name) = only.iter().find(|name| !cases(page).any(|it| it == **name)) {
        return Err(Error::new(format!("the page does not show the case {name}")));
    }
    let is_due = |names: &&str| only.is_empty() || names.split(' ').any(|it| only.contains(&it));
    let (mut updated, mut lines) = (String::new(), page.lines());
    while let Some(line) = lines.next() {
        let _ = writeln!(updated, "{line}");
        let Some(names) = region(line).filter(is_due) else { continue };
        if lines.find(|line| line.starts_with(MARKER)) != Some(END) {
            return Err(Error::new(format!("the region {line} lacks its {END}")));
        }
        let text = if names == "setup" { setup(report) } else { tables(names, report)? };
        let own_setup = if only.is_empty() { String::new() } else { setup(report) };
        let _ = write!(updated, "\n{text}{own_setup}{END}\n");
    }
    Ok(updated)
}

/// The names of the cases that `page` shows.
pub fn cases(page: &str) -> impl Iterator<Item = &str> {
    let names = page.lines().filter_map(region).flat_map(str::split_whitespace);
    names.filter(|name| !matches!(*name, "setup" | "end"))
}

fn region(line: &str) -> Option<&str> {
    line.strip_prefix(MARKER)?.strip_suffix(" -->")
}

fn setup(report: &Report) -> String {
    // The systems name their own builds.
    let machine = Environment { revision: String::new(), ..report.environment.clone() }.sentence();
    let mut text = format!("- Machine: {}", machine.replace(" MiB, ", " MiB,\n  "));
    let _ = writeln!(text, "- Method: {}", report.method);
    let rates = report.bars.iter().flat_map(|bar| bar.rates.iter().flatten());
    let mut systems: Vec<&str> = rates.map(|it| it.system.as_str()).collect();
    systems.sort_unstable();
    // Variants of a system, such as that with TLS, have a longer description.
    systems.dedup_by(|variant, system| variant.starts_with(*system));
    for system in systems {
        let _ = writeln!(text, "- {system}");
    }
    text + "\n"
}

/// Neighbouring rows with the same header share a table.
fn tables(names: &str, report: &Report) -> Result<String> {
    let mut rows = Vec::new();
    for name in names.split_whitespace() {
        if !report.has_result(name) {
            return Err(Error::new(format!(
                "the page shows the case {name}, but it has no result"
            )));
        }
        rows.extend(report.bars.iter().filter(|bar| bar.case == name && !bar.is_detail).map(row));
    }
    let mut text = String::new();
    for table in rows.chunk_by(|one, next| one.0 == next.0) {
        let header = &table[0].0;
        let _ = writeln!(text, "| {header} |\n{}|", "|---".repeat(header.split('|').count()));
        for (_, cells) in table {
            let _ = writeln!(text, "| {cells} |");
        }
        text.push('\n');
    }
    Ok(text)
}

/// The header of the table that `bar` belongs in, and its cells.
fn row(bar: &Bar) -> (String, String) {
    let figure = bar.figure.trim_end_matches(": throughput");
    let result = bar.measured.map(|it| with_range(it, bar.unit)).unwrap_or_default();
    match bar.rates.as_deref() {
        // The throughput of a load stands once on a page, beside that of another system.
        Some([ours, theirs]) if ours.name() == theirs.name() => {
            ("load | ratio".to_owned(), format!("{figure} | {result}"))
        }
        Some([ours, theirs]) => {
            let [own, other] = [ours, theirs].map(|it| count(it.operations_per_second.median));
            (
                format!(
                    "load | {}, per second | {}, per second | ratio",
                    ours.name(),
                    theirs.name()
                ),
                format!("{figure} | {own} | {other} | {result}"),
            )
        }
        _ => {
            let cells = format!("{figure} | {result} | {}", bar.remark);
            ("measurement | result | details".to_owned(), cells)
        }
    }
}

/// All figures of `report`. A ratio of throughputs is followed by a line for each of its systems.
pub fn csv(report: &Report) -> String {
    let mut text = format!("{CSV_HEADER}\n");
    let quote = |cell: &str| format!("\"{}\"", cell.replace('"', "\"\""));
    let number =
        |value: Option<f64>| value.map(|it| count(it).replace(',', "")).unwrap_or_default();
    for bar in &report.bars {
        let rates = bar.rates.as_deref().unwrap_or_default();
        let unit = serde_json::json!(bar.unit);
        let own = (bar.measured.filter(|_| rates.len() != 1))
            .map(|it| (&bar.systems, it, unit.as_str().unwrap_or_default(), [None; 3]));
        let sides = rates.iter().map(|it| {
            (
                &it.system,
                it.operations_per_second,
                "per_second",
                [it.p50_us, it.p99_us, it.master_us],
            )
        });
        for (build, Spread { median, min, max }, unit, times) in own.into_iter().chain(sides) {
            let figures = [median, min, max].map(Some).map(number).join(",");
            let (figure, times) = (quote(&bar.figure), times.map(number).join(","));
            let words = [&bar.remark, build, &report.method].map(|it| quote(it)).join(",");
            let _ = writeln!(text, "{},{figure},{figures},{unit},{times},{words}", bar.case);
        }
    }
    text
}

/// The lines of `earlier` for other cases than those of `only`, after all figures of `report`.
pub fn merge_csv(earlier: &str, report: &Report, only: &[&str]) -> String {
    let stays = |line: &&str| !line.split_once(',').is_some_and(|it| only.contains(&it.0));
    earlier.lines().skip(1).filter(stays).fold(csv(report), |text, line| text + line + "\n")
}

const CSV_HEADER: &str =
    "case,measurement,median,min,max,unit,p50_us,p99_us,master_cpu_us,details,build,method";

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::report::{Floor, Rates, Unit};

    const PAGE: &str = "before\n<!-- bench: set idle -->\nold\n<!-- bench: end -->\nafter\n";

    fn report() -> Report {
        let rates = |system: &str, rate: f64| Rates {
            system: system.to_owned(),
            operations_per_second: Spread::of([rate, rate * 2.0, rate * 3.0]).unwrap(),
            p50_us: Some(500.0),
            p99_us: Some(2_000.0),
            master_us: Some(4.0),
        };
        let bar = |case, figure: &str, unit, value| {
            Bar::measured(case, figure, unit, Floor::None, Spread::single(value))
        };
        let bars = vec![
            Bar {
                rates: Some(vec![rates("Ours 1", 10_010.0), rates("Theirs 2", 20_000.0)]),
                measured: Spread::of([0.4, 0.6]).ok(),
                ..bar("set", "SET: throughput", Unit::Times, 0.5)
            },
            bar("set", "SET: p50 latency", Unit::Times, 2.0).detail(),
            bar("set", "TLS", Unit::Times, 0.9)
                .between([("Ours 1, TLS", Spread::single(9.0)), ("Ours 1", Spread::single(10.0))]),
            bar("idle", "CPU", Unit::Percent, 1.5).remark("of \"one\"").on("Ours 1"),
        ];
        let environment = Environment::look(Path::new("/"));
        Report { environment, method: "m".to_owned(), bars, runs: Vec::new() }
    }

    #[test]
    fn a_region_gets_a_table_for_each_kind_of_row() {
        let expected = "before\n<!-- bench: set idle -->\n\n\
             | load | Ours, per second | Theirs, per second | ratio |\n|---|---|---|---|\n\
             | SET | 20,000 | 40,000 | 0.50x (0.40x to 0.60x) |\n\n\
             | load | ratio |\n|---|---|\n| TLS | 0.90x |\n\n\
             | measurement | result | details |\n|---|---|---|\n| CPU | 1.5 % | of \"one\" |\n\n\
             <!-- bench: end -->\nafter\n";
        assert_eq!(update(PAGE, &report(), &[]).unwrap(), expected);
        assert_eq!(update(expected, &report(), &[]).unwrap(), expected);
        assert_eq!(cases(PAGE).collect::<Vec<_>>(), ["set", "idle"]);
    }

    #[test]
    fn the_data_file_names_the_build_and_method_of_every_figure() {
        let text = csv(&report());
        let lines: Vec<&str> = text.lines().collect();
        assert_eq!((lines.len(), lines[0]), (9, CSV_HEADER));
        let ours =
            r#"set,"SET: throughput",20000,10000,30000,per_second,500,2000,4,"","Ours 1","m""#;
        assert_eq!(lines[2], ours);
        assert_eq!(lines[8], r#"idle,"CPU",1.5,1.5,1.5,percent,,,,"of ""one""","Ours 1","m""#);
    }

    #[test]
    fn named_cases_state_their_setup_and_leave_the_others_alone() {
        let others = format!("{MARKER}setup -->\nold\n{END}\n{MARKER}disk -->\nold\n{END}\n");
        let updated = update(&format!("{PAGE}{others}"), &report(), &["set"]).unwrap();
        let own = updated.strip_suffix(&others).unwrap();
        assert!(own.contains("| SET | 20,000 |") && own.contains("- Method: m\n"), "{own}");
        assert!(update(PAGE, &report(), &["disk"]).is_err());
        let earlier = format!("{CSV_HEADER}\nset,old\nset-alone,old\n");
        assert_eq!(merge_csv(&earlier, &report(), &["set"]), csv(&report()) + "set-alone,old\n");
    }

    #[test]
    fn a_page_is_written_from_one_complete_run_or_not_at_all() {
        let mut failed = report();
        failed.bars.push(Bar::failed("idle", &Error::new("no server")));
        assert!(update(PAGE, &failed, &[]).is_err());
        assert!(update(&PAGE.replace("idle", "disk"), &report(), &[]).is_err());
        assert!(update(&PAGE.replace(END, "<!-- bench: idle -->"), &report(), &[]).is_err());
    }
}
