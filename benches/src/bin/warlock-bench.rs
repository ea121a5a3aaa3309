//! Measures Warlock side by side with other systems and prints every bar.

use std::fs;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use clap::{Parser, ValueEnum as _};
use warlock_benches::report::Report;
use warlock_benches::suite::{Case, Settings, Suite};
use warlock_benches::{Context as _, Result, page};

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
    #[arg(long, value_name = "FILE", conflicts_with = "cases")]
    page: Option<PathBuf>,
    /// Write the report as JSON to this file too.
    #[arg(long)]
    json: Option<PathBuf>,
    /// Exit with 1 when a bar is not met or could not be measured. `counts` alone always does.
    #[arg(long)]
    check: bool,
    /// Measure nothing: print the short table of a report saved with --json, or write its --page.
    #[arg(long, value_name = "FILE", conflicts_with = "cases")]
    render: Option<PathBuf>,
    /// The server to measure [default: the one built next to this program].
    #[arg(long)]
    warlockd: Option<PathBuf>,
    /// Another warlockd to compare it with, in the standard commands, lock-rate and applications.
    #[arg(long, value_name = "WARLOCKD", conflicts_with = "page")]
    baseline: Option<PathBuf>,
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
    if let Some(path) = arguments.render {
        let json = fs::read_to_string(&path).context(path.display())?;
        let report: Report = serde_json::from_str(&json).context(path.display())?;
        match arguments.page {
            Some(page) => write_page(&page, &report)?,
            None => io::stdout().write_all(report.to_short_markdown().as_bytes())?,
        }
        return Ok(ExitCode::SUCCESS);
    }
    let program = std::env::current_exe().context("own path")?;
    let warlockd = arguments.warlockd.unwrap_or_else(|| program.with_file_name("warlockd"));
    let data_root = arguments.data_dir.unwrap_or_else(|| program.with_file_name("bench-data"));
    let mut settings =
        Settings { baseline: arguments.baseline, ..Settings::full(warlockd, data_root) };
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
        Some(page) => cases_of(page)?,
        None if arguments.cases.is_empty() => Case::value_variants().to_vec(),
        None => arguments.cases,
    };
    let report = Suite::new(settings).run(&cases, &mut io::stderr())?;
    if let Some(path) = arguments.json {
        let json = serde_json::to_string_pretty(&report).context("report")?;
        fs::write(&path, json + "\n").context(path.display())?;
    }
    io::stdout().write_all(report.to_markdown()?.as_bytes())?;
    if let Some(page) = arguments.page {
        write_page(&page, &report)?;
    }
    let failed = (arguments.check || cases == [Case::Counts]) && !report.is_met();
    Ok(if failed { ExitCode::FAILURE } else { ExitCode::SUCCESS })
}

fn cases_of(path: &Path) -> Result<Vec<Case>> {
    let text = fs::read_to_string(path).context(path.display())?;
    page::cases(&text).map(|name| Case::from_str(name, false).context(path.display())).collect()
}

fn write_page(path: &Path, report: &Report) -> Result<()> {
    let text = fs::read_to_string(path).context(path.display())?;
    fs::write(path, page::update(&text, report)?).context(path.display())
}
