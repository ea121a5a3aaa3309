//! Counts the instructions, system calls and allocations of running processes with callgrind.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use tempfile::TempDir;
use warlock_support::wait::wait_for;

use crate::{Context as _, Error, Result};

/// The functions whose calls are allocations.
const ALLOCATORS: [&str; 11] = [
    "malloc",
    "calloc",
    "realloc",
    "je_malloc",
    "je_calloc",
    "je_realloc",
    "_rjem_malloc",
    "_rjem_calloc",
    "_rjem_realloc",
    "_rjem_mallocx",
    "_rjem_rallocx",
];

/// The functions that Warlock and Valkey call ten times a second.
const TICK_HANDLERS: [&str; 2] = ["<warlock_node::host::Host>::handle_tick", "serverCron"];

/// The profiles of the processes that were started under [`Self::wrapper`].
#[derive(Debug)]
pub struct Callgrind {
    directory: TempDir,
}

/// What a process has done in user space, in all its threads.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Profile {
    /// Instructions executed.
    pub instructions: u64,
    /// System calls made.
    pub system_calls: u64,
    /// Calls of the allocator, other than to free memory.
    pub allocations: u64,
    /// Runs of the server's periodic timer. It is 0 if the build has inlined the handler.
    pub ticks: u64,
}

impl Callgrind {
    /// Keeps the profiles below `root`.
    pub fn new(root: &Path) -> Result<Self> {
        Ok(Self { directory: tempfile::tempdir_in(root)? })
    }

    /// The command to put in front of a program.
    pub fn wrapper(&self) -> Vec<String> {
        let fixed = "valgrind --tool=callgrind --quiet --trace-children=yes --instr-atstart=no \
                     --collect-systime=yes --compress-strings=no --fair-sched=yes";
        let output = format!("--callgrind-out-file={}/%p", self.directory.path().display());
        fixed.split(' ').map(str::to_owned).chain([output]).collect()
    }

    /// Begins to count. Until then the process runs faster.
    pub fn begin(&self, pid: u32) -> Result<()> {
        tell(pid, &["instrumentation", "on"])?;
        // The command `zero` would keep the counts of system calls.
        self.finish(pid, None).map(drop)
    }

    /// What the process has done since [`Self::begin`] or the previous call. With `keep`, the
    /// profile is saved there.
    pub fn finish(&self, pid: u32, keep: Option<PathBuf>) -> Result<Profile> {
        tell(pid, &["dump"])?;
        let is_dump = |path: &PathBuf| path.file_stem().is_some_and(|it| *it == *pid.to_string());
        let (path, text) = wait_for("a profile", Duration::from_secs(60), || {
            let mut paths = fs::read_dir(self.directory.path())?.flatten().map(|it| it.path());
            let Some(path) = paths.find(|it| is_dump(it) && it.extension().is_some()) else {
                return Ok(None);
            };
            let text = fs::read_to_string(&path)?;
            Ok(text.contains("\ntotals: ").then_some((path, text)))
        })?;
        match keep {
            Some(kept) => fs::rename(&path, &kept).context(kept.display())?,
            None => fs::remove_file(&path)?,
        }
        Profile::parse(&text).ok_or_else(|| Error::new("callgrind wrote no totals"))
    }
}

fn tell(pid: u32, words: &[&str]) -> Result<()> {
    let output = Command::new("vgdb").arg(format!("--pid={pid}")).args(words).output();
    let output = output.context("vgdb: install valgrind")?;
    if output.status.success() {
        return Ok(());
    }
    Err(Error::new(format!("vgdb: {}", String::from_utf8_lossy(&output.stderr))))
}

impl Profile {
    /// Subtracts the cost of the ticks, as measured by a profile of the same process without load.
    #[must_use]
    pub fn without_ticks(self, idle: Self) -> Self {
        let net = |total: u64, at_rest: u64| {
            total.saturating_sub((at_rest * self.ticks).checked_div(idle.ticks).unwrap_or(0))
        };
        Self {
            instructions: net(self.instructions, idle.instructions),
            system_calls: net(self.system_calls, idle.system_calls),
            allocations: net(self.allocations, idle.allocations),
            ticks: net(self.ticks, idle.ticks),
        }
    }

    fn parse(text: &str) -> Option<Self> {
        let (mut profile, mut callee) = (None, "");
        let (mut allocations, mut clock_calls, mut ticks) = (0, 0, 0);
        let (mut function, mut is_of_callee) = ("", false);
        for line in text.lines() {
            if let Some(name) = line.strip_prefix("fn=") {
                function = name;
            } else if let Some(name) = line.strip_prefix("cfn=") {
                // Recursion adds a suffix such as `'2`.
                callee = name.split('\'').next()?;
            } else if let Some(calls) = line.strip_prefix("calls=") {
                is_of_callee = true;
                let calls = calls.split(' ').next()?.parse::<u64>().ok()?;
                if ALLOCATORS.contains(&callee) {
                    allocations += calls;
                } else if TICK_HANDLERS.contains(&callee) {
                    ticks += calls;
                }
            } else if line.starts_with(|it: char| it.is_ascii_digit() || "+-*".contains(it)) {
                // Only under valgrind is reading the clock a system call.
                if !std::mem::take(&mut is_of_callee) && function.contains("clock_gettime") {
                    clock_calls +=
                        line.split(' ').nth(2).and_then(|it| it.parse().ok()).unwrap_or(0);
                }
            } else if let Some(totals) = line.strip_prefix("totals: ") {
                let mut numbers = totals.split(' ').map(|it| it.parse::<u64>().ok());
                let instructions = numbers.next()??;
                let system_calls = numbers.next().unwrap_or(Some(0))? - clock_calls;
                profile = Some(Self { instructions, system_calls, allocations, ticks });
            }
        }
        profile
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_profile_has_its_totals_and_the_calls_of_the_allocator() {
        let text = "events: Ir sysCount sysTime\nfn=a\ncfn=malloc\ncalls=3 0\n0 90\ncfn=free\n\
                    calls=5 0\n0 70\nfn=b\ncfn=realloc'2\ncalls=1 0\n0 9\n\
                    cfn=serverCron\ncalls=6 0\n0 60\n\
                    fn=clock_gettime\n0 8 2 1\ntotals: 1200 9 1\n";
        let expected = Profile { instructions: 1200, system_calls: 7, allocations: 4, ticks: 6 };
        assert_eq!(Profile::parse(text), Some(expected));
        assert_eq!(Profile::parse("events: Ir\n"), None);
    }

    #[test]
    fn a_slow_run_and_a_fast_run_cost_the_same_without_their_ticks() {
        let profile = |operations: u64, ticks: u64| Profile {
            instructions: 5_000 * operations + 40_000 * ticks,
            system_calls: 20 * operations + 15 * ticks,
            allocations: 25 * operations + 50 * ticks,
            ticks,
        };
        for ticks in [0, 30, 150] {
            assert_eq!(profile(1_000, ticks).without_ticks(profile(0, 40)), profile(1_000, 0));
        }
        let inlined = |profile| Profile { ticks: 0, ..profile };
        let whole = inlined(profile(1_000, 30));
        assert_eq!(whole.without_ticks(inlined(profile(0, 40))), whole);
    }
}
