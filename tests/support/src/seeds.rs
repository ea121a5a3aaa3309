//! The seeds and sizes of tests. `WARLOCK_SEED` replaces the first seed of each.

use std::env;
use std::ops::Range;

/// The seed of a test: `WARLOCK_SEED`, or the usual one. A test that fails shows it.
#[must_use]
pub fn seed(usual: u64) -> u64 {
    let seed = number("WARLOCK_SEED", usual);
    println!("WARLOCK_SEED={seed} repeats this test");
    seed
}

/// As many seeds as usual, from [`seed`] on.
#[must_use]
pub fn seeds(usual: Range<u64>) -> Range<u64> {
    let first = seed(usual.start);
    first..first + (usual.end - usual.start)
}

/// The size of a test: `usual`, or `full` with `FULL=1`, which `scripts/test-full` sets.
#[must_use]
pub fn size<T>(usual: T, full: T) -> T {
    if number("FULL", 0) == 1 { full } else { usual }
}

/// The number in an environment variable, or the usual one.
///
/// # Panics
/// If the variable holds something else.
#[must_use]
pub fn number(variable: &str, usual: u64) -> u64 {
    let parse = |text: String| text.parse().unwrap_or_else(|_| panic!("{variable} is no number"));
    env::var(variable).map_or(usual, parse)
}
