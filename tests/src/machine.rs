//! The machine that tests share: its disks, networks, clocks and other programs.

pub(crate) mod disk;
pub(crate) mod hold;
pub(crate) mod network;
pub(crate) mod volume;
pub(crate) mod wall_clock;

use std::ffi::OsStr;
use std::process::{Command, Output};
use std::sync::{Condvar, Mutex};

use warlock_support::Root;

static IS_RESERVED: Mutex<bool> = Mutex::new(false);
static RELEASED: Condvar = Condvar::new();

/// The right to use the addresses and names that are derived from the id of this process. Given
/// back when dropped.
#[derive(Debug)]
pub struct Machine(());

impl Machine {
    /// Waits until no other test of this process runs a cluster.
    #[must_use]
    pub fn reserve() -> Self {
        let is_reserved = IS_RESERVED.lock().expect("no holder panics");
        *RELEASED.wait_while(is_reserved, |it| *it).expect("no holder panics") = true;
        Self(())
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        *IS_RESERVED.lock().expect("no holder panics") = false;
        RELEASED.notify_one();
    }
}

/// Runs a foreign program to its end.
///
/// # Panics
/// If it cannot be started; the message says what installs it.
pub fn run<S: AsRef<OsStr>>(program: &str, arguments: &[S]) -> Output {
    Command::new(program)
        .args(arguments)
        .output()
        .unwrap_or_else(|error| panic!("cannot start {program}: {error}: run scripts/setup"))
}

/// Runs a foreign program that must succeed, and returns its output.
///
/// # Panics
/// If it fails.
#[track_caller]
pub fn run_ok<S: AsRef<OsStr>>(program: &str, arguments: &[S]) -> String {
    let output = run(program, arguments);
    let words: Vec<_> = arguments.iter().map(|word| word.as_ref().to_string_lossy()).collect();
    assert!(
        output.status.success(),
        "{program} {}: {}\n{}{}",
        words.join(" "),
        output.status,
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr),
    );
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// Stops the test unless it may change networks and mounts.
pub(crate) fn require_root(what: &str) {
    assert!(Root.is_met(), "{what} needs root; a test declares that with needs!(Root)");
}
