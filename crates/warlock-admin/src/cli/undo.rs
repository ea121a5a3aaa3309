//! The arguments of `undo`, and those that `import` shares with it.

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
#[command(mut_group("CopyBack", |group| group.requires("slot")))]
pub(crate) struct Undo {
    /// The slot of the flush.
    #[arg(value_parser = slot)]
    pub(crate) slot: Option<u64>,
    #[command(flatten)]
    pub(crate) back: CopyBack,
    /// The settings of the node on this machine. The default is /etc/warlock/warlock.toml.
    #[arg(long, value_name = "FILE")]
    pub(crate) config: Option<PathBuf>,
    /// The data directory of that node, if the settings do not name it.
    #[arg(long, value_name = "DIR")]
    pub(crate) data_dir: Option<PathBuf>,
}

/// Which old keys are copied back, and how.
#[derive(Clone, Debug, Args)]
pub(crate) struct CopyBack {
    /// Copy only the keys that match, such as 'shop:*', and overwrite none.
    #[arg(long = "match", value_name = "PATTERN", value_parser = pattern)]
    pub(crate) pattern: Option<Box<KeyPattern>>,
    /// If a key has another value now, put its old value under this text followed by its name.
    #[arg(long, value_name = "TEXT", value_parser = NonEmptyStringValueParser::new())]
    pub(crate) prefix: Option<String>,
    /// Let a cache evict keys to make room. Its policy may also choose some that were copied.
    #[arg(long)]
    pub(crate) evict: bool,
    /// Do not ask for confirmation.
    #[arg(long)]
    pub(crate) yes: bool,
    /// With --yes, repeat a copy that has finished. Keys that were deleted since then return.
    #[arg(long)]
    pub(crate) again: bool,
}

/// The value of `--match`.
#[derive(Clone, Debug)]
pub(crate) struct KeyPattern {
    pub(crate) text: String,
    pub(crate) compiled: Pattern,
}

fn slot(text: &str) -> Result<u64, &'static str> {
    let number = text.strip_prefix('s').unwrap_or(text).parse();
    number.map_err(|_| "give a slot that `warlock-admin undo` lists")
}

fn pattern(text: &str) -> Result<Box<KeyPattern>, &'static str> {
    let compiled = Pattern::parse(text.as_bytes()).ok_or("the pattern is too long")?;
    Ok(Box::new(KeyPattern { text: text.to_owned(), compiled }))
}
