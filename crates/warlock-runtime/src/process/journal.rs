//! Gives lines on standard error their priority in the journal of systemd.

use std::sync::LazyLock;
use std::{env, io};

use tracing::Level;

/// Children inherit the variable, so it counts only if it names this standard error.
static IS_JOURNAL: LazyLock<bool> = LazyLock::new(|| {
    let own = rustix::fs::fstat(io::stderr()).map(|it| format!("{}:{}", it.st_dev, it.st_ino));
    own.is_ok_and(|own| env::var("JOURNAL_STREAM") == Ok(own))
});

/// What a line of this level begins with: nothing, unless the journal reads it and removes it.
pub fn prefix(level: Level) -> &'static str {
    match level {
        _ if !*IS_JOURNAL => "",
        Level::ERROR => "<3>",
        Level::WARN => "<4>",
        Level::INFO => "<6>",
        _ => "<7>",
    }
}
