//! The arguments of `export`.

use std::path::PathBuf;

use clap::builder::{PathBufValueParser, TypedValueParser};
use clap::{Args, ValueEnum};
use warlock_rdb::write::Dialect;

#[derive(Debug, Args)]
pub(crate) struct Export {
    /// The file to write, or - for standard output. The summary then goes to standard error. A
    /// name that ends in .gz is compressed with gzip.
    #[arg(value_parser = PathBufValueParser::new().try_map(refuse_other_packings))]
    pub(crate) file: PathBuf,
    /// Replace the file if it exists.
    #[arg(long)]
    pub(crate) overwrite: bool,
    /// The oldest server that is to load the file.
    #[arg(long = "for", value_name = "SERVER", default_value = "redis-7.2", ignore_case = true)]
    pub(crate) server: Server,
    /// Convert this backup, or - for standard input, without contacting a node.
    #[arg(long, value_name = "BACKUP")]
    pub(crate) from: Option<PathBuf>,
}

/// Refuses a name that promises a packing which the export does not write.
fn refuse_other_packings(file: PathBuf) -> Result<PathBuf, String> {
    let name = file.to_string_lossy().to_ascii_lowercase();
    let pipes = [(".zst", "zstd"), (".xz", "xz"), (".bz2", "bzip2"), (".lz4", "lz4")];
    if let Some((_, program)) = pipes.iter().find(|(end, _)| name.ends_with(end)) {
        return Err(format!("only .gz is built in; run warlock-admin export - | {program} >FILE"));
    }
    if [".zip", ".tar", ".tgz", ".tar.gz"].iter().any(|end| name.ends_with(end)) {
        return Err("an export is not an archive; end its name in .rdb or .rdb.gz".to_owned());
    }
    Ok(file)
}

#[derive(Clone, Copy, Debug, ValueEnum)]
pub(crate) enum Server {
    /// As redis-7.2, without the time at which a stream consumer was last active.
    #[value(name = "redis-7.0", alias = "redis-7")]
    Redis70,
    /// Loads in Redis and Valkey. Hash fields lose their deadlines.
    #[value(name = "redis-7.2", aliases = ["valkey-7", "valkey-7.2", "valkey-8"])]
    Redis72,
    /// Keeps the deadlines of hash fields. Loads in Redis 7.4 too, but not in Valkey.
    #[value(name = "redis-8", aliases = ["redis-7.4", "redis-8.8", "redis8"])]
    Redis8,
    /// Keeps the deadlines of hash fields. Does not load in Redis.
    #[value(name = "valkey-9", aliases = ["valkey-9.1", "valkey9"])]
    Valkey9,
}

impl Server {
    pub(crate) const fn dialect(self) -> Dialect {
        match self {
            Self::Redis70 => Dialect::Redis70,
            Self::Redis72 => Dialect::Redis72,
            Self::Redis8 => Dialect::Redis8,
            Self::Valkey9 => Dialect::Valkey9,
        }
    }
}
