//! Many seeds of rooms on some threads.
#![expect(clippy::print_stdout, clippy::print_stderr, reason = "the report is what was asked for")]

use std::panic::catch_unwind;
use std::process::ExitCode;
use std::sync::atomic::{AtomicU64, Ordering};

use warlock_sim::rooms::{self, Totals};

/// Seeds between two lines of progress.
const PROGRESS: u64 = 1000;

/// What `rooms` takes.
#[derive(Debug, clap::Args)]
pub(crate) struct RoomArgs {
    /// How many seeds.
    #[arg(long, default_value_t = 1000)]
    seeds: u64,
    /// The first seed.
    #[arg(long, default_value_t = 1)]
    from: u64,
    /// Threads, each with seeds of its own.
    #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u16).range(1..=256))]
    threads: u16,
    /// Run only this seed, and show its steps and the status of each tab.
    #[arg(long, value_name = "SEED")]
    replay: Option<u64>,
}

/// Exits with 3 if a seed has failed.
pub(crate) fn run(args: &RoomArgs) -> ExitCode {
    let (from, seeds) = args.replay.map_or((args.from, args.seeds), |seed| (seed, 1));
    let (next, failed) = (AtomicU64::new(0), AtomicU64::new(0));
    let work = || {
        let mut totals = Totals::default();
        while let done = next.fetch_add(1, Ordering::Relaxed)
            && done < seeds
        {
            match catch_unwind(|| rooms::run(from + done, args.replay.is_some())) {
                Ok(of_seed) => totals.add(&of_seed),
                Err(panic) => {
                    let text = panic.downcast_ref::<String>().map(String::as_str);
                    let text = text.or_else(|| panic.downcast_ref::<&str>().copied());
                    eprintln!("seed {}: {}", from + done, text.unwrap_or_default());
                    failed.fetch_add(1, Ordering::Relaxed);
                }
            }
            if (done + 1).is_multiple_of(PROGRESS) {
                eprintln!("{:>8} seeds, {} failed", done + 1, failed.load(Ordering::Relaxed));
            }
        }
        totals
    };
    let mut totals = Totals::default();
    std::thread::scope(|scope| {
        for thread in Vec::from_iter((0..args.threads).map(|_| scope.spawn(work))) {
            totals.add(&thread.join().expect("it catches the panics of a seed"));
        }
    });
    let failed = failed.into_inner();
    println!("{seeds} seeds of rooms from {from}, {failed} failed: {totals:?}");
    ExitCode::from(if failed == 0 { 0 } else { 3 })
}
