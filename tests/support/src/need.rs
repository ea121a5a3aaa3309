//! What a test needs from the machine. A test declares it with `needs!` before it does anything.

use std::io::{self, Write as _};
use std::path::PathBuf;
use std::{env, fmt, thread};

use rustix::thread::{CapabilitySet, capabilities};

/// Ends the test as skipped unless the machine meets every [`Need`]. A string names a program on
/// the path, and a `PathBuf` a file. With `WARLOCK_TEST_STRICT=1` the test fails instead.
#[macro_export]
macro_rules! needs {
    ($($need:expr),+) => {
        if !$crate::can_run(&[$($crate::Need::from($need)),+]) {
            return;
        }
    };
}

/// Something that not every machine has.
#[derive(Clone, Debug)]
pub enum Need {
    /// The right to make networks and mounts. Root in an unprivileged container lacks it.
    Root,
    /// A program on the path.
    Program(&'static str),
    /// A file or directory.
    File(PathBuf),
}

impl Need {
    /// Whether this machine meets the need.
    #[must_use]
    pub fn is_met(&self) -> bool {
        match self {
            Self::Root => {
                let wanted = CapabilitySet::SYS_ADMIN | CapabilitySet::NET_ADMIN;
                capabilities(None).is_ok_and(|sets| sets.effective.contains(wanted))
            }
            Self::Program(name) => {
                let path = env::var_os("PATH").unwrap_or_default();
                env::split_paths(&path).any(|directory| directory.join(name).is_file())
            }
            Self::File(path) => path.exists(),
        }
    }
}

impl From<&'static str> for Need {
    fn from(program: &'static str) -> Self {
        Self::Program(program)
    }
}

impl From<PathBuf> for Need {
    fn from(file: PathBuf) -> Self {
        Self::File(file)
    }
}

impl fmt::Display for Need {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Root => f.write_str("root"),
            Self::Program(name) => write!(f, "{name} (scripts/setup installs it)"),
            Self::File(path) => write!(f, "{} (scripts/setup installs it)", path.display()),
        }
    }
}

/// Whether all needs are met. Otherwise it reports the current test as skipped.
///
/// # Panics
/// If one is not met and `WARLOCK_TEST_STRICT` is set.
#[must_use]
#[track_caller]
pub fn can_run(needs: &[Need]) -> bool {
    let Some(unmet) = needs.iter().find(|need| !need.is_met()) else { return true };
    let is_strict = env::var_os("WARLOCK_TEST_STRICT").is_some_and(|value| !value.is_empty());
    assert!(!is_strict, "this test needs {unmet}");
    let line = format!("\nSKIPPED {}: needs {unmet}\n", thread::current().name().unwrap_or("?"));
    // The test harness would hide the output of `eprintln!`, because the test passes.
    io::stderr().write_all(line.as_bytes()).expect("standard error can be written");
    false
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use super::Need;

    #[test]
    fn programs_and_files_are_looked_for() {
        assert!(Need::from("sh").is_met());
        assert!(!Need::from("no-such-program").is_met());
        assert!(Need::from(PathBuf::from("/proc/self")).is_met());
        assert!(!Need::from(PathBuf::from("/proc/self/no-such-file")).is_met());
    }
}
