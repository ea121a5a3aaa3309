//! Measures Warlock side by side with other systems and prints every bar.

use std::fs;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use clap::{Parser, ValueEnum as _};
use warlock_benches::report::Report;
use warlock_benches::suite::{Case, Settings, Suite};
use warlock_benches::{Context as _, Result, page, plot};

/// Measures Warlock side by side with Valkey, Redis and etcd and prints a table of all bars.
#[derive(Debug, Parser)]
#[command(version)]
struct Arguments {
    /// Cases to run; all when none is named.
    #[arg(value_enum)]
    cases: Vec<Case>,
    /// Measure less of everything: smaller data and shorter runs.
    #[arg(long)]
    quick: bool,
    /// Pairs of runs in every comparison.
    #[arg(long)]
    pairs: Option<usize>,
    /// Seconds of each run in a comparison.
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..))]
    seconds: Option<u64>,
    /// Write the tables into this Markdown page, and run the cases that it shows.
    /// Beside it go all figures as CSV and the plot as SVG. With cases, only their figures change.
    #[arg(long, value_name = "FILE")]
    page: Option<PathBuf>,
    /// Write the report as JSON to this file too, after each case.
    #[arg(long)]
    json: Option<PathBuf>,
    /// Keep the results in the file of --json, and run only the cases that have none.
    #[arg(long, requires = "json")]
    resume: bool,
    /// Exit with 1 when a bar is not met or could not be measured. The cases of budgets always do.
    #[arg(long)]
    check: bool,
    /// Measure nothing: print the short table of a report saved with --json, or write its --page.
    #[arg(long, value_name = "FILE")]
    render: Option<PathBuf>,
    /// The server to measure [default: the one built next to this program].
    #[arg(long)]
    warlockd: Option<PathBuf>,
    /// Another warlockd to compare it with, in the standard commands, lock-rate and applications.
    #[arg(long, value_name = "WARLOCKD", conflicts_with = "page")]
    baseline: Option<PathBuf>,
    /// The build of `cargo install`, for release-cost. Without this, scripts/bench builds it.
    #[arg(long, value_name = "WARLOCKD")]
    release: Option<PathBuf>,
    /// Directory for all data, on the disk to measure [default: next to this program].
    #[arg(long)]
    data_dir: Option<PathBuf>,
}

fn main() -> ExitCode {
    match run(Arguments::parse()) {
        Ok(code) => code,
        Err(error) => {
            // Nothing is left to do when not even this can be written.
            let _ = writeln!(io::stderr(), "warlock-bench: {error}");
            ExitCode::from(2)
        }
    }
}

fn run(arguments: Arguments) -> Result<ExitCode> {
    let only: Vec<&str> = arguments.cases.iter().map(|case| case.name()).collect();
    if let Some(path) = arguments.render {
        let report = read_report(&path)?;
        match arguments.page {
            Some(page) => write_page(&page, report, &only)?,
            None => {
                io::stdout().write_all(of_cases(report, &only).to_short_markdown().as_bytes())?;
            }
        }
        return Ok(ExitCode::SUCCESS);
    }
    let program = std::env::current_exe().context("own path")?;
    let warlockd = arguments.warlockd.unwrap_or_else(|| program.with_file_name("warlockd"));
    let data_root = arguments.data_dir.unwrap_or_else(|| program.with_file_name("bench-data"));
    let (baseline, release) = (arguments.baseline, arguments.release);
    let mut settings = Settings { baseline, release, ..Settings::full(warlockd, data_root) };
    if arguments.quick {
        settings = settings.quick();
    }
    if let Some(pairs) = arguments.pairs {
        settings.plan.pairs = pairs.max(1);
    }
    if let Some(seconds) = arguments.seconds {
        settings.plan.run = Duration::from_secs(seconds);
    }
    let cases = match &arguments.page {
        _ if !only.is_empty() => arguments.cases,
        Some(page) => cases_of(page)?,
        None => Case::all(),
    };
    let report = measure(Suite::new(settings), &cases, arguments.json, arguments.resume)?;
    io::stdout().write_all(report.to_markdown()?.as_bytes())?;
    if let Some(page) = arguments.page {
        write_page(&page, report.clone(), &only)?;
    }
    let are_budgets = cases.iter().all(|it| matches!(it, Case::Counts | Case::SectionCalls));
    let failed = (arguments.check || are_budgets) && !report.is_met();
    Ok(if failed { ExitCode::FAILURE } else { ExitCode::SUCCESS })
}

fn measure(
    mut suite: Suite,
    cases: &[Case],
    json: Option<PathBuf>,
    resume: bool,
) -> Result<Report> {
    if let Some(path) = json.as_ref().filter(|_| resume) {
        suite.resume(&read_report(path)?)?;
    }
    let earlier = suite.report();
    for &case in cases.iter().filter(|case| !earlier.has_result(case.name())) {
        suite.run(case, &mut io::stderr())?;
        if let Some(path) = &json {
            let text = serde_json::to_string_pretty(&suite.report()).context("report")?;
            fs::write(path, text + "\n").context(path.display())?;
        }
    }
    Ok(suite.report())
}

fn read_report(path: &Path) -> Result<Report> {
    let json = fs::read_to_string(path).context(path.display())?;
    serde_json::from_str(&json).context(path.display())
}

fn cases_of(path: &Path) -> Result<Vec<Case>> {
    let text = fs::read_to_string(path).context(path.display())?;
    page::cases(&text).map(|name| Case::from_str(name, false).context(path.display())).collect()
}

/// The rows of the cases in `only`, or all if it is empty.
fn of_cases(mut report: Report, only: &[&str]) -> Report {
    report.bars.retain(|bar| only.is_empty() || only.contains(&bar.case.as_str()));
    report
}

fn write_page(path: &Path, report: Report, only: &[&str]) -> Result<()> {
    let (report, csv_path) = (&of_cases(report, only), path.with_extension("csv"));
    let read = |path: &Path| fs::read_to_string(path).context(path.display());
    let earlier = if only.is_empty() { String::new() } else { read(&csv_path)? };
    let write = |path: PathBuf, text: String| fs::write(&path, text).context(path.display());
    write(path.to_owned(), page::update(&read(path)?, report, only)?)?;
    write(csv_path, page::merge_csv(&earlier, report, only))?;
    plot::draw(report).map_or(Ok(()), |svg| write(path.with_extension("svg"), svg))
}
