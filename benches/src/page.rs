//! Writes the tables of a report into a Markdown page.
//!
//! A region of the page begins with `<!-- bench: CASE... -->` and ends with `<!-- bench: end -->`.
//! The region `<!-- bench: setup -->` gets the machine and the method. All other text stays.

use std::fmt::Write as _;

use crate::report::{Bar, Rates, Report, Spread, Verdict, count};
use crate::{Error, Result};

const MARKER: &str = "<!-- bench: ";
const END: &str = "<!-- bench: end -->";

/// `page` with all its regions replaced. It fails unless `report` has every case of the page, so
/// that a page never mixes runs.
pub fn update(page: &str, report: &Report) -> Result<String> {
    let (mut updated, mut lines) = (String::new(), page.lines());
    while let Some(line) = lines.next() {
        let _ = writeln!(updated, "{line}");
        let Some(names) = region(line) else { continue };
        if lines.find(|line| line.starts_with(MARKER)) != Some(END) {
            return Err(Error::new(format!("the region {line} lacks its {END}")));
        }
        let text = if names == "setup" { setup(report) } else { tables(names, report)? };
        let _ = write!(updated, "\n{text}{END}\n");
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
    let machine = report.environment.sentence().replace(" MiB, ", " MiB,\n  ");
    let mut text = format!("- Machine: {machine}");
    let _ = writeln!(text, "- Method: {}", report.method);
    let rates = report.bars.iter().filter_map(|bar| bar.rates.as_ref());
    let systems = rates.flat_map(|[ours, theirs]| [ours.system.as_str(), theirs.system.as_str()]);
    let mut systems: Vec<&str> = systems.collect();
    systems.sort_unstable();
    // Variants of a system, such as that with TLS, have a longer description.
    systems.dedup_by(|variant, system| variant.starts_with(*system));
    for system in systems {
        let _ = writeln!(text, "- {system}");
    }
    text + "\n"
}

fn tables(names: &str, report: &Report) -> Result<String> {
    let (mut comparisons, mut figures) = (String::new(), String::new());
    for name in names.split_whitespace() {
        let bars: Vec<&Bar> = report.bars.iter().filter(|bar| bar.case == name).collect();
        if bars.is_empty() || bars.iter().any(|bar| bar.verdict == Verdict::NotMeasured) {
            return Err(Error::new(format!(
                "the page shows the case {name}, but it has no result"
            )));
        }
        for bar in bars.into_iter().filter(|bar| !bar.is_detail) {
            let result = bar.measured.map(|it| with_range(it, |value| bar.unit.format(value)));
            let result = result.unwrap_or_default();
            let _ = match &bar.rates {
                Some(rates) => writeln!(comparisons, "{}", comparison(bar, rates, &result)),
                None => writeln!(figures, "| {} | {result} | {} |", bar.figure, bar.remark),
            };
        }
    }
    let mut text = String::new();
    for (header, rows) in [(COMPARISONS, comparisons), (FIGURES, figures)] {
        if !rows.is_empty() {
            let rule = "|---".repeat(header.matches('|').count() - 1);
            let _ = writeln!(text, "{header}\n{rule}|\n{rows}");
        }
    }
    Ok(text + &format!("To repeat: `scripts/bench {names}`\n\n"))
}

fn comparison(bar: &Bar, [ours, theirs]: &[Rates; 2], ratio: &str) -> String {
    format!(
        "| {} | {} | {:.2} / {:.2} | {} | {ratio} | {:.1} / {:.1} |",
        bar.figure.trim_end_matches(": throughput"),
        with_range(ours.operations_per_second, count),
        ours.p50_us / 1e3,
        ours.p99_us / 1e3,
        with_range(theirs.operations_per_second, count),
        ours.master_us,
        theirs.master_us,
    )
}

fn with_range(Spread { median, min, max }: Spread, format: impl Fn(f64) -> String) -> String {
    let [median, min, max] = [median, min, max].map(format);
    if min == max { median } else { format!("{median} ({min} to {max})") }
}

const COMPARISONS: &str = "| load | operations/s | p50 / p99, ms | other: operations/s | ratio \
    | CPU, us: master / other |";

const FIGURES: &str = "| measurement | result | details |";

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::environment::Environment;
    use crate::report::{Floor, Unit};

    const PAGE: &str = "before\n<!-- bench: set idle -->\nold\n<!-- bench: end -->\nafter\n";

    fn report() -> Report {
        let rates = |system: &str, rate: f64| Rates {
            system: system.to_owned(),
            operations_per_second: Spread::of([rate, rate * 2.0, rate * 3.0]).unwrap(),
            p50_us: 500.0,
            p99_us: 2_000.0,
            master_us: 4.0,
        };
        let bar = |case, figure: &str, unit, value| {
            Bar::measured(case, figure, unit, Floor::None, Spread::single(value))
        };
        let bars = vec![
            Bar {
                rates: Some([rates("Ours", 10_010.0), rates("Theirs", 20_000.0)]),
                ..bar("set", "SET: throughput", Unit::Times, 0.5)
            },
            bar("set", "SET: p50 latency", Unit::Times, 2.0).detail(),
            bar("idle", "CPU", Unit::Percent, 1.5).remark("of one core"),
        ];
        let environment = Environment::look(Path::new("/"));
        Report { environment, method: String::new(), bars, runs: Vec::new() }
    }

    #[test]
    fn a_region_gets_absolute_figures_with_their_range() {
        let expected = format!(
            "before\n<!-- bench: set idle -->\n\n{COMPARISONS}\n|---|---|---|---|---|---|\n\
             | SET | 20,000 (10,000 to 30,000) | 0.50 / 2.00 | 40,000 (20,000 to 60,000) | 0.50x \
             | 4.0 / 4.0 |\n\n{FIGURES}\n|---|---|---|\n| CPU | 1.5 % | of one core |\n\n\
             To repeat: `scripts/bench set idle`\n\n{END}\nafter\n"
        );
        assert_eq!(update(PAGE, &report()).unwrap(), expected);
        assert_eq!(update(&expected, &report()).unwrap(), expected);
        assert_eq!(cases(PAGE).collect::<Vec<_>>(), ["set", "idle"]);
    }

    #[test]
    fn a_page_is_written_from_one_complete_run_or_not_at_all() {
        let mut failed = report();
        failed.bars.push(Bar::failed("idle", &Error::new("no server")));
        assert!(update(PAGE, &failed).is_err());
        assert!(update(&PAGE.replace("idle", "disk"), &report()).is_err());
        assert!(update(&PAGE.replace(END, "<!-- bench: idle -->"), &report()).is_err());
    }
}
