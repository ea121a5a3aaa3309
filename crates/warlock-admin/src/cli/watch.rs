//! The arguments of `watch`.

use std::ffi::OsString;

use clap::Args;
use warlock_client::Position;

pub(super) const EXAMPLES: &str = "\
Examples:
  warlock-admin watch config:                   print the changes from now on
  warlock-admin watch config: --state           print the keys first
  warlock-admin watch jobs: --count 1           wait for one change
  warlock-admin watch jobs: --after 1798250000000-7
  warlock-admin --json watch '' | jq -r .key    all keys

Output:
  ID EVENT KEY [VALUE], where a key or value is quoted unless it is one plain word. With --json,
  each line is an object with id, position, event, key, value and slot. The event `reset` means
  that any key may have changed; its reason is `flushed` or `position-gone`. When the watch has
  begun, a line on standard error gives its position.";

#[derive(Debug, Args)]
pub(crate) struct Watch {
    /// How the keys begin. It is not a pattern, and '' means all keys.
    pub(crate) prefix: OsString,
    /// Begin after this id or position of an earlier watch. `0` or `oldest` begins with the oldest
    /// change that the feed has kept.
    #[arg(long, visible_alias = "from", value_name = "POSITION", value_parser = position)]
    pub(crate) after: Option<Position>,
    /// First print each key with the event `state`, and again after a reset. With --after, only
    /// after a reset.
    #[arg(long)]
    pub(crate) state: bool,
    /// Use only a feed that has values. Without this, values are printed if the feed has them.
    #[arg(long)]
    pub(crate) values: bool,
    /// End after N changes or resets.
    #[arg(long, value_name = "N")]
    pub(crate) count: Option<u64>,
}

fn position(text: &str) -> Result<Position, warlock_client::Error> {
    if text.eq_ignore_ascii_case("oldest") { Ok(Position::OLDEST) } else { text.parse() }
}
