//! The arguments of `undo`.

use std::path::PathBuf;

use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use warlock_node::Pattern;

pub(super) const EXAMPLES: &str = "\
Examples:
  sudo warlock-admin undo                       list the flushes
  sudo warlock-admin undo 5120
  sudo warlock-admin undo 5120 --match 'shop:*' --prefix flushed:";

#[derive(Debug, Args)]
pub(crate) struct Undo {
    /// The slot of the flush.
    #[arg(value_parser = slot)]
    pub(crate) slot: Option<u64>,
    /// Only the keys that match, such as 'shop:*'.
    #[arg(long = "match", value_name = "PATTERN", requires = "slot", value_parser = pattern)]
    pub(crate) pattern: Option<Box<Pattern>>,
    /// If a key has another value now, put its old value under this text followed by its name.
    #[arg(long, value_name = "TEXT", requires = "slot")]
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    pub(crate) prefix: Option<String>,
    /// Let a cache evict keys to make room. Its policy may also choose some that were copied.
    #[arg(long, requires = "slot")]
    pub(crate) evict: bool,
    /// Do not ask for confirmation.
    #[arg(long, requires = "slot")]
    pub(crate) yes: bool,
    /// With --yes, repeat an undo that has finished. Keys that were deleted since then return.
    #[arg(long, requires = "slot")]
    pub(crate) again: bool,
    /// The settings of the node on this machine. The default is /etc/warlock/warlock.toml.
    #[arg(long, value_name = "FILE")]
    pub(crate) config: Option<PathBuf>,
    /// The data directory of that node, if the settings do not name it.
    #[arg(long, value_name = "DIR")]
    pub(crate) data_dir: Option<PathBuf>,
}

fn slot(text: &str) -> Result<u64, &'static str> {
    let number = text.strip_prefix('s').unwrap_or(text).parse();
    number.map_err(|_| "give a slot that `warlock-admin undo` lists")
}

fn pattern(text: &str) -> Result<Box<Pattern>, &'static str> {
    Pattern::parse(text.as_bytes()).map(Box::new).ok_or("the pattern is too long")
}
