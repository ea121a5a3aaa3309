//! `warlock-mutants`: hunts deliberate mistakes, and prints what caught them.
#![expect(clippy::print_stdout, clippy::print_stderr, reason = "a program for a terminal")]
#![expect(
    clippy::disallowed_types,
    clippy::disallowed_methods,
    reason = "which mutants are drawn by chance depends on the time of day"
)]

use std::env;
use std::error::Error;
use std::num::NonZero;
use std::panic;
use std::process::ExitCode;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::SystemTime;

use warlock_sim::mutants::{Hunt, Hunter, MUTANTS, Mutant, Row, draw, run_range};

const USAGE: &str =
    "usage: warlock-mutants [--seeds N] [--ranges N] [--random K [--draw N]] [NAME...]
Runs all mutants.
With --random or names, runs only those.
The same --draw gives the same mutants.";

/// Seeds that a mutant may outlive in one range at most.
const SEEDS_MAX: u64 = 10_000;

/// Independent ranges of seeds, for the median.
const RANGES: usize = 3;

/// What the median may be: a mutant that is found later is as good as not found.
const MEDIAN_MAX: u64 = 2_000;

/// What the command line asks for.
struct Arguments {
    seeds: u64,
    ranges: usize,
    random: Option<usize>,
    /// The seed of the random choice.
    draw: Option<u64>,
    names: Vec<String>,
}

fn main() -> ExitCode {
    let words: Vec<String> = env::args().skip(1).collect();
    if let [mode, from, to] = &words[..]
        && mode == "seeds"
        && let (Ok(from), Ok(to)) = (from.parse(), to.parse())
    {
        // What a mistake brings about is told in one line; where it panicked is of no interest.
        panic::set_hook(Box::new(|_| {}));
        println!("{}", run_range(from..to).line());
        return ExitCode::SUCCESS;
    }
    if cfg!(not(warlock_mutants)) {
        eprintln!("built without mutants: use scripts/stages/mutants.sh");
        return ExitCode::from(2);
    }
    let Some(arguments) = parse(&words) else {
        eprintln!("{USAGE}");
        return ExitCode::from(2);
    };
    match run(&arguments) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::from(2)
        }
    }
}

fn parse(words: &[String]) -> Option<Arguments> {
    let mut arguments =
        Arguments { seeds: SEEDS_MAX, ranges: RANGES, random: None, draw: None, names: Vec::new() };
    let mut words = words.iter();
    while let Some(word) = words.next() {
        match word.as_str() {
            "--seeds" => arguments.seeds = words.next()?.parse().ok().filter(|it| *it > 0)?,
            "--ranges" => arguments.ranges = words.next()?.parse().ok().filter(|it| *it > 0)?,
            "--random" => arguments.random = Some(words.next()?.parse().ok()?),
            "--draw" => arguments.draw = Some(words.next()?.parse().ok()?),
            name if name.starts_with('-') => return None,
            name => arguments.names.push(name.to_owned()),
        }
    }
    Some(arguments)
}

/// Hunts; says whether every mutant was caught.
fn run(arguments: &Arguments) -> Result<bool, Box<dyn Error>> {
    let mutants = chosen(arguments)?;
    let hunt = Hunt {
        program: env::current_exe()?,
        ranges: if arguments.random.is_some() { 1 } else { arguments.ranges },
        seeds_max: arguments.seeds,
        jobs: thread::available_parallelism().map_or(1, NonZero::get),
    };
    let done = AtomicUsize::new(0);
    let rows = hunt.run(&mutants, &|row| {
        let number = done.fetch_add(1, Ordering::Relaxed) + 1;
        tell(&format!("{number:>3}/{}", mutants.len()), row);
    })?;
    println!("running the same tests and seeds without mutants");
    let controls = hunt.control(&rows)?;
    // One range alone says little about the median.
    let is_soon = |median| hunt.ranges == 1 || median <= MEDIAN_MAX;
    let soon = |row: &&Row| row.is_caught() && row.median().is_none_or(is_soon);
    let caught = rows.iter().filter(soon).count();
    println!("{caught} of {} mutants caught; {controls} seeds pass without them", rows.len());
    Ok(caught == rows.len())
}

fn chosen(arguments: &Arguments) -> Result<Vec<Mutant>, String> {
    for name in &arguments.names {
        if MUTANTS.iter().all(|mutant| mutant.name != name) {
            return Err(format!("there is no mutant {name}"));
        }
    }
    let named = |mutant: &&Mutant| {
        arguments.names.is_empty() || arguments.names.iter().any(|name| name == mutant.name)
    };
    let mut mutants: Vec<Mutant> = MUTANTS.iter().filter(named).copied().collect();
    if let Some(count) = arguments.random {
        let clock = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
        let nanos = clock.map_or(0, |since| since.as_nanos());
        let seed = u64::try_from(nanos % (1 << 63)).unwrap_or(0);
        draw(&mut mutants, count, arguments.draw.unwrap_or(seed));
    }
    Ok(mutants)
}

fn tell(number: &str, row: &Row) {
    let name = row.mutant.name;
    if !row.is_caught() {
        println!("{number} {name:<30} SURVIVED {:?}", row.catches);
        return;
    }
    let finders = row.finders().join(", ");
    match row.mutant.hunter {
        Hunter::Simulator => {
            let median = row.median().unwrap_or(0);
            println!("{number} {name:<30} {median:>6} seeds  {finders}");
        }
        Hunter::Tests { .. } => println!("{number} {name:<30}      - seeds  {finders}"),
    }
}
