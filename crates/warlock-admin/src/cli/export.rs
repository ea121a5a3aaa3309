//! The arguments of `export`.

use std::path::PathBuf;

use clap::builder::{PathBufValueParser, TypedValueParser};
use clap::{Args, ValueEnum};
use warlock_rdb::write::Dialect;

#[derive(Debug, Args)]
pub(crate) struct Export {
    /// The file to write, or - for standard output. The summary then goes to standard error. A
    /// name that ends in .gz is compressed with gzip. Or a running server, as HOST:PORT,
    /// redis://USER:PASSWORD@HOST:PORT or unix:///PATH, with rediss:// for TLS. Other users can
    /// read the command line, so prefer REDISCLI_AUTH for the password.
    #[arg(value_parser = PathBufValueParser::new().try_map(refuse_other_packings))]
    pub(crate) file: PathBuf,
    /// Replace the file if it exists, or the keys and function libraries that the server has too.
    #[arg(long, alias = "replace")]
    pub(crate) overwrite: bool,
    /// The oldest server that is to load the file. Without it, the format is redis-7.2, and data
    /// that this format cannot hold is refused. A running server tells its own version.
    #[arg(long = "for", value_name = "SERVER", ignore_case = true)]
    pub(crate) server: Option<Server>,
    /// Convert this backup, or - for standard input, without contacting a node.
    #[arg(long, value_name = "BACKUP")]
    pub(crate) from: Option<PathBuf>,
    /// Use TLS to the server, and trust the certificate authorities in this PEM file instead of the
    /// system's.
    #[arg(long, value_name = "FILE")]
    pub(crate) target_ca: Option<PathBuf>,
    /// Use TLS to the server, and show it the client certificate in this PEM file.
    #[arg(long, value_name = "FILE", requires = "target_key")]
    pub(crate) target_cert: Option<PathBuf>,
    /// The private key of --target-cert, as PEM.
    #[arg(long, value_name = "FILE", requires = "target_cert")]
    pub(crate) target_key: Option<PathBuf>,
}

impl Export {
    /// The address of the server, unless the export is to write a file.
    pub(crate) fn url(&self) -> Option<&str> {
        let text = self.file.to_str()?;
        // A file may be named after a time of day, such as `dump-03:00`.
        let is_port = |it: &str| it.len() > 3 && it.parse::<u16>().is_ok();
        let has_port = !text.contains('/') && text.rsplit_once(':').is_some_and(|it| is_port(it.1));
        let is_url = text.contains("://") || text.starts_with("unix:/");
        (is_url || has_port).then_some(text)
    }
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
    #[value(name = "redis-8", aliases = ["redis-7.4", "redis8"])]
    Redis8,
    /// Keeps the deadlines of hash fields. Does not load in Redis.
    #[value(name = "valkey-9", aliases = ["valkey-9.0", "valkey9"])]
    Valkey9,
    /// As redis-8, with the encoding of stream values that Redis has from 8.8 on.
    #[value(name = "redis-8.8")]
    Redis88,
    /// As valkey-9, with the encoding of stream values that Valkey has from 9.1 on.
    #[value(name = "valkey-9.1")]
    Valkey91,
}

impl Server {
    pub(crate) const fn dialect(self) -> Dialect {
        match self {
            Self::Redis70 => Dialect::Redis70,
            Self::Redis72 => Dialect::Redis72,
            Self::Redis8 => Dialect::Redis8,
            Self::Valkey9 => Dialect::Valkey9,
            Self::Redis88 => Dialect::Redis88,
            Self::Valkey91 => Dialect::Valkey91,
        }
    }
}
