//! Counts how often the node has executed itself again. The process id stays the same, so a service
//! manager counts none of these restarts.

use std::env;
use std::process::Command;

/// Passes the count to the next program image.
const VARIABLE: &str = "_WARLOCK_SELF_RESTARTS";

/// The number of restarts since this process was created.
pub fn count() -> u64 {
    env::var(VARIABLE).ok().and_then(|count| count.parse().ok()).unwrap_or(0)
}

/// Makes the program of `command` count one more restart than this one.
pub fn pass_on(command: &mut Command) {
    command.env(VARIABLE, count().saturating_add(1).to_string());
}
