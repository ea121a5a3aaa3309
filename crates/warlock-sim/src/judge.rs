//! Has all checkers of histories judge what clients saw.

use warlock_checkers::check::{Budget, Rules, TtlBound, Violation, judge_history};
use warlock_checkers::history::History;

/// At most so many choices for each group of keys. A run has a few thousand operations at most.
const TRIES_MAX: u64 = 3_000_000;

/// Judges a history; the plainest property that does not hold is told.
///
/// `time_losses` are the spans of true time, in nanoseconds, in which the log time may have been
/// set anew. `rho_per_mille` bounds the rate error of every clock.
///
/// # Errors
/// The property.
pub(crate) fn judge(
    history: &History,
    time_losses: &[(u64, u64)],
    rho_per_mille: u64,
) -> Result<(), Violation> {
    let rules = Rules {
        ttl: ttl_bound(time_losses, rho_per_mille),
        clients_in_order: true,
        budget: Budget { tries_max: TRIES_MAX },
    };
    judge_history(history, &[], &rules).violations.into_iter().next().map_or(Ok(()), Err)
}

/// What the log clock of a run is held to.
pub(crate) fn ttl_bound(time_losses: &[(u64, u64)], rho_per_mille: u64) -> TtlBound {
    // No division may round the bound up.
    TtlBound { rate_error_ppm: rho_per_mille * 1000 + 1, outages_ns: time_losses.to_vec() }
}
