//! The report: one row for each bar, the runs behind the ratios, as table and as JSON.

use std::fmt;

use comfy_table::{Table, presets::ASCII_MARKDOWN};
use serde::{Deserialize, Serialize};

use crate::environment::Environment;
use crate::pairs::{Comparison, Side};
use crate::{Error, Result};

/// Median and extremes of a few measurements.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Spread {
    /// Middle value; the mean of the two middle ones of an even number.
    pub median: f64,
    /// Smallest.
    pub min: f64,
    /// Largest.
    pub max: f64,
}

impl Spread {
    /// The spread of at least one value.
    pub fn of(values: impl IntoIterator<Item = f64>) -> Result<Self> {
        let mut values: Vec<f64> = values.into_iter().collect();
        values.sort_by(f64::total_cmp);
        let (Some(&min), Some(&max)) = (values.first(), values.last()) else {
            return Err(Error::new("nothing was measured"));
        };
        let half = values.len() / 2;
        let median = if values.len() % 2 == 1 {
            values[half]
        } else {
            f64::midpoint(values[half - 1], values[half])
        };
        Ok(Self { median, min, max })
    }

    /// The spread of a figure measured once.
    pub fn single(value: f64) -> Self {
        Self { median: value, min: value, max: value }
    }
}

/// The median, and the extremes in parentheses unless they read the same.
pub(crate) fn with_range(spread: Spread, unit: Unit) -> String {
    let [median, min, max] = [spread.median, spread.min, spread.max].map(|it| unit.format(it));
    if min == max { median } else { format!("{median} ({min} to {max})") }
}

/// What a figure has to reach.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Floor {
    /// At least this much.
    AtLeast(f64),
    /// At most this much.
    AtMost(f64),
    /// Nothing: shown for information.
    None,
}

impl Floor {
    fn verdict(self, measured: f64) -> Verdict {
        let met = match self {
            Self::AtLeast(floor) => measured >= floor,
            Self::AtMost(floor) => measured <= floor,
            Self::None => return Verdict::Informative,
        };
        if met { Verdict::Met } else { Verdict::NotMet }
    }
}

/// Whether a figure reached its floor.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Verdict {
    /// It did.
    Met,
    /// It did not.
    NotMet,
    /// It could not be measured; the remark says why.
    NotMeasured,
    /// It has no floor.
    Informative,
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Met => "ok",
            Self::NotMet => "NOT MET",
            Self::NotMeasured => "NOT MEASURED",
            Self::Informative => "-",
        })
    }
}

/// Unit of a figure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Unit {
    /// Ratio of two systems.
    Times,
    /// A count.
    Count,
    /// Milliseconds.
    Milliseconds,
    /// Bytes.
    Bytes,
    /// Percent, of one processor or of what was before.
    Percent,
    /// Millions of bytes per second.
    MegabytesPerSecond,
}

impl Unit {
    pub(crate) fn format(self, value: f64) -> String {
        match self {
            Self::Times => format!("{value:.2}x"),
            Self::Count => count(value),
            Self::Milliseconds if value >= 100.0 => format!("{} ms", count(value)),
            Self::Milliseconds => format!("{value:.1} ms"),
            Self::Bytes => format!("{value:.0} B"),
            Self::Percent => format!("{value:.1} %"),
            Self::MegabytesPerSecond => format!("{value:.0} MB/s"),
        }
    }
}

/// A number with three significant digits or two decimals at most, and commas between thousands.
pub(crate) fn count(value: f64) -> String {
    let step = 10_f64.powf(value.log10().floor() - 2.0).max(0.01);
    let rounded = format!("{:.2}", (value / step).round() * step);
    let mut text = rounded.trim_end_matches('0').trim_end_matches('.').to_owned();
    for place in (1..rounded.len() - 3).rev().skip(2).step_by(3) {
        text.insert(place, ',');
    }
    text
}

/// The absolute figures of one system in a comparison. Times are medians of the runs.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Rates {
    /// Version and durability of the system.
    pub system: String,
    /// Its throughput.
    pub operations_per_second: Spread,
    /// Median latency in microseconds. Loads through a library have no times.
    pub p50_us: Option<f64>,
    /// 99th percentile of the latency in microseconds.
    pub p99_us: Option<f64>,
    /// Processor microseconds per operation of the master, or of the only server.
    pub master_us: Option<f64>,
}

impl Rates {
    /// The figures of `system` in these runs.
    pub fn of(system: &str, runs: impl Iterator<Item = Side> + Clone) -> Result<Self> {
        let spread = |figure: fn(Side) -> f64| Spread::of(runs.clone().map(figure));
        Ok(Self {
            system: system.to_owned(),
            operations_per_second: spread(|run| run.operations_per_second)?,
            p50_us: Some(spread(|run| run.p50_us)?.median),
            p99_us: Some(spread(|run| run.p99_us)?.median),
            master_us: Some(spread(|run| run.master_us)?.median),
        })
    }

    /// The name of the system, without its version.
    pub fn name(&self) -> &str {
        self.system.split(' ').next().unwrap_or_default()
    }
}

/// One row: a figure, what it must reach, what it is.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Bar {
    /// Name of the case, as given on the command line.
    pub case: String,
    /// What is measured.
    pub figure: String,
    /// Its unit.
    pub unit: Unit,
    /// What it must reach.
    pub floor: Floor,
    /// What was measured.
    pub measured: Option<Spread>,
    /// Whether that suffices: the median is judged.
    pub verdict: Verdict,
    /// Versions and durability of the systems behind the figure.
    pub systems: String,
    /// Why it was not measured, or what to know about it.
    pub remark: String,
    /// For a ratio of throughputs, the figures of Warlock and of the other system. For a
    /// throughput, those of its one system.
    #[serde(default)]
    pub rates: Option<Vec<Rates>>,
    /// Whether the page of the manual leaves this row to its CSV file.
    #[serde(default)]
    pub is_detail: bool,
}

impl Bar {
    /// A row for a figure that was measured.
    pub fn measured(
        case: &str,
        figure: impl Into<String>,
        unit: Unit,
        floor: Floor,
        spread: Spread,
    ) -> Self {
        Self {
            case: case.to_owned(),
            figure: figure.into(),
            unit,
            floor,
            measured: Some(spread),
            verdict: floor.verdict(spread.median),
            systems: String::new(),
            remark: String::new(),
            rates: None,
            is_detail: false,
        }
    }

    /// A row for a case that failed.
    pub fn failed(case: &str, error: &Error) -> Self {
        Self {
            case: case.to_owned(),
            figure: "the whole case".to_owned(),
            unit: Unit::Count,
            floor: Floor::None,
            measured: None,
            verdict: Verdict::NotMeasured,
            systems: String::new(),
            remark: error.to_string(),
            rates: None,
            is_detail: false,
        }
    }

    /// Names the systems behind the figure.
    #[must_use]
    pub fn on(mut self, systems: impl Into<String>) -> Self {
        self.systems = systems.into();
        self
    }

    /// Names the two systems behind a ratio of throughputs, and gives the throughput of each.
    #[must_use]
    pub fn between(self, sides: [(&str, Spread); 2]) -> Self {
        let rates = sides.map(|(system, operations_per_second)| Rates {
            system: system.to_owned(),
            operations_per_second,
            p50_us: None,
            p99_us: None,
            master_us: None,
        });
        Self { rates: Some(rates.into()), ..self }.on(sides.map(|side| side.0).join(" / "))
    }

    /// Adds a remark.
    #[must_use]
    pub fn remark(mut self, remark: impl Into<String>) -> Self {
        self.remark = remark.into();
        self
    }

    /// Keeps the row out of the manual.
    #[must_use]
    pub fn detail(self) -> Self {
        Self { is_detail: true, ..self }
    }

    /// The row as one line of text.
    pub fn summary(&self) -> String {
        let [_, figure, floor, median, range, verdict, _, remark] = self.cells();
        let parts = [figure, median, range, floor, verdict, remark];
        let parts: Vec<String> = parts.into_iter().filter(|part| !part.is_empty()).collect();
        parts.join(" | ")
    }

    fn cells(&self) -> [String; 8] {
        let floor = match self.floor {
            Floor::AtLeast(floor) => format!(">= {}", self.unit.format(floor)),
            Floor::AtMost(floor) => format!("<= {}", self.unit.format(floor)),
            Floor::None => String::new(),
        };
        let format = |value: fn(&Spread) -> f64| {
            self.measured
                .as_ref()
                .map_or_else(String::new, |spread| self.unit.format(value(spread)))
        };
        let range = match self.measured {
            Some(spread) if spread.min < spread.max => {
                format!("{} .. {}", self.unit.format(spread.min), self.unit.format(spread.max))
            }
            _ => String::new(),
        };
        [
            self.case.clone(),
            self.figure.clone(),
            floor,
            format(|spread| spread.median),
            range,
            self.verdict.to_string(),
            self.systems.clone(),
            self.remark.replace('\n', " "),
        ]
    }
}

/// The runs behind the ratios of one case.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Runs {
    /// Name of the case.
    pub case: String,
    /// What was sent.
    pub workload: String,
    /// Description of the system under test.
    pub ours: String,
    /// Description of what it is compared with.
    pub theirs: String,
    /// The pairs.
    pub comparison: Comparison,
}

impl Runs {
    fn rows(&self) -> Result<[[String; 8]; 2]> {
        let pairs = &self.comparison.pairs;
        let row = |system: &str, side: fn(&crate::pairs::Pair) -> Side| -> Result<_> {
            let median = |figure: fn(&Side) -> f64| -> Result<f64> {
                Ok(Spread::of(pairs.iter().map(|pair| figure(&side(pair))))?.median)
            };
            Ok([
                self.case.clone(),
                self.workload.clone(),
                system.to_owned(),
                format!("{:.0}", median(|side| side.operations_per_second)?),
                format!("{:.2}", median(|side| side.server_us)?),
                format!("{:.2}", median(|side| side.client_us)?),
                format!("{:.0}", median(|side| side.p50_us)?),
                format!("{:.0}", median(|side| side.p99_us)?),
            ])
        };
        Ok([row(&self.ours, |pair| pair.ours)?, row(&self.theirs, |pair| pair.theirs)?])
    }
}

/// Everything that one run of the suite found out.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Report {
    /// Where.
    pub environment: Environment,
    /// How long and how often, as a sentence.
    #[serde(default)]
    pub method: String,
    /// The rows.
    pub bars: Vec<Bar>,
    /// The runs behind them.
    pub runs: Vec<Runs>,
}

impl Report {
    /// Whether every floor was measured and met.
    pub fn is_met(&self) -> bool {
        self.bars.iter().all(|bar| matches!(bar.verdict, Verdict::Met | Verdict::Informative))
    }

    /// Whether `case` has run and has not failed.
    pub fn has_result(&self, case: &str) -> bool {
        let mut bars = self.bars.iter().filter(|bar| bar.case == case).peekable();
        bars.peek().is_some() && bars.all(|bar| bar.verdict != Verdict::NotMeasured)
    }

    /// The rows with a floor as Markdown: what a README shows.
    pub fn to_short_markdown(&self) -> String {
        let mut rows = table(&SHORT_HEADER);
        for bar in self.bars.iter().filter(|bar| bar.floor != Floor::None) {
            let [_, figure, floor, median, range, verdict, ..] = bar.cells();
            rows.add_row([figure, floor, median, range, verdict]);
        }
        let mut systems: Vec<&str> =
            self.bars.iter().flat_map(|bar| bar.systems.split(" / ")).collect();
        systems.retain(|system| !system.is_empty());
        systems.sort_unstable();
        systems.dedup();
        format!("{}{}.\n\n{rows}\n", self.environment.sentence(), systems.join("; "))
    }

    /// The report as Markdown.
    pub fn to_markdown(&self) -> Result<String> {
        let mut bars = table(&BAR_HEADER);
        for bar in &self.bars {
            bars.add_row(bar.cells());
        }
        let mut runs = table(&RUN_HEADER);
        for run in &self.runs {
            for row in run.rows()? {
                runs.add_row(row);
            }
        }
        let mut text = self.environment.sentence();
        text += &format!("\n{bars}\n");
        if !self.runs.is_empty() {
            text += &format!("\n{runs}\n");
        }
        Ok(text)
    }
}

fn table(header: &[&str]) -> Table {
    let mut table = Table::new();
    table.load_style(ASCII_MARKDOWN).set_header(header.to_vec());
    table
}

const BAR_HEADER: [&str; 8] =
    ["case", "figure", "floor", "median", "min .. max", "verdict", "systems", "remark"];

const SHORT_HEADER: [&str; 5] = ["figure", "floor", "median", "min .. max", "verdict"];

const RUN_HEADER: [&str; 8] =
    ["case", "workload", "system", "ops/s", "server us/op", "client us/op", "p50 us", "p99 us"];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_median_is_the_middle_or_between_the_two_middle_values() {
        assert_eq!(
            Spread::of([3.0, 1.0, 2.0]).unwrap(),
            Spread { median: 2.0, min: 1.0, max: 3.0 }
        );
        assert_eq!(Spread::of([4.0, 1.0, 2.0, 3.0]).unwrap().median.to_bits(), 2.5_f64.to_bits());
        assert!(Spread::of([]).is_err());
    }

    #[test]
    fn a_count_has_three_significant_digits() {
        let counts = [0.0, 0.014, 1.0, 22.46, 100.0, 999.6, 43_210.0, 1_234_567.0].map(count);
        assert_eq!(counts, ["0", "0.01", "1", "22.5", "100", "1,000", "43,200", "1,230,000"]);
    }

    #[test]
    fn a_floor_is_met_at_the_floor_and_missed_one_past_it() {
        assert_eq!(Floor::AtLeast(0.5).verdict(0.5), Verdict::Met);
        assert_eq!(Floor::AtLeast(0.5).verdict(0.49), Verdict::NotMet);
        assert_eq!(Floor::AtMost(80.0).verdict(80.0), Verdict::Met);
        assert_eq!(Floor::AtMost(80.0).verdict(80.1), Verdict::NotMet);
        assert_eq!(Floor::None.verdict(1.0), Verdict::Informative);
    }

    #[test]
    fn a_case_that_failed_fails_the_report() {
        let met = Bar::measured("a", "x", Unit::Times, Floor::AtLeast(1.0), Spread::single(2.0));
        let mut report = Report {
            environment: Environment::look(std::path::Path::new("/")),
            method: String::new(),
            bars: vec![met],
            runs: Vec::new(),
        };
        assert!(report.is_met());
        report.bars.push(Bar::failed("b", &Error::new("no such\nprogram")));
        assert!(!report.is_met());
        let json = serde_json::to_string(&report).unwrap();
        let report: Report = serde_json::from_str(&json).unwrap();
        let text = report.to_markdown().unwrap();
        assert!(!report.to_short_markdown().contains("NOT MEASURED"));
        assert!(text.contains("NOT MEASURED") && text.contains("no such program"), "{text}");
    }
}
