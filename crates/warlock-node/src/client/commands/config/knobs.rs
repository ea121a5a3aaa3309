//! Parameters that tune something that Warlock lacks, such as the encodings of Redis. `CONFIG SET`
//! validates and remembers them, so that tools which set and compare them keep working.
//!
//! A parameter that promises a limit or a safety property does not belong here.

use warlock_resp::{decimal, units};

use self::Kind::{Flag, Number, Rate, Size, Word};

/// The name of a knob, its default in Redis, and the values that it takes.
pub(super) type Knob = (&'static str, &'static str, Kind);

#[derive(Clone, Copy, Debug)]
pub(super) enum Kind {
    /// `yes` or `no`.
    Flag,
    /// From the first to the second.
    Number(i64, i64),
    /// Times per second. As in Redis, a number beyond 1 to 500 counts as the nearest of these.
    Rate,
    /// Bytes, with or without a unit.
    Size,
    Word(&'static [&'static str]),
}

const INT_MAX: i64 = i32::MAX as i64;
const COUNT: Kind = Number(0, i64::MAX);
const SMALL_COUNT: Kind = Number(0, INT_MAX);

/// By name.
pub(super) const KNOBS: &[Knob] = &[
    ("active-defrag-cycle-max", "25", Number(1, 99)),
    ("active-defrag-cycle-min", "1", Number(1, 99)),
    ("active-defrag-cycle-us", "500", Number(0, 100_000)),
    ("active-defrag-ignore-bytes", "104857600", Size),
    ("active-defrag-max-scan-fields", "1000", Number(1, i64::MAX)),
    ("active-defrag-threshold-lower", "10", Number(0, 1000)),
    ("active-defrag-threshold-upper", "100", Number(0, 1000)),
    ("active-expire-effort", "1", Number(1, 10)),
    ("activedefrag", "no", Flag),
    ("activerehashing", "yes", Flag),
    ("always-show-logo", "no", Flag),
    ("aof-load-truncated", "yes", Flag),
    ("aof-rewrite-incremental-fsync", "yes", Flag),
    ("aof-use-rdb-preamble", "yes", Flag),
    ("auto-aof-rewrite-min-size", "67108864", Size),
    ("auto-aof-rewrite-percentage", "100", SMALL_COUNT),
    ("disable-thp", "yes", Flag),
    ("dynamic-hz", "yes", Flag),
    ("hash-max-listpack-entries", "512", COUNT),
    ("hash-max-listpack-value", "64", Size),
    ("hll-sparse-max-bytes", "3000", Size),
    ("hz", "10", Rate),
    ("io-threads-do-reads", "no", Flag),
    ("jemalloc-bg-thread", "yes", Flag),
    ("lazyfree-lazy-eviction", "no", Flag),
    ("lazyfree-lazy-expire", "no", Flag),
    ("lazyfree-lazy-server-del", "no", Flag),
    ("lazyfree-lazy-user-del", "no", Flag),
    ("lazyfree-lazy-user-flush", "no", Flag),
    ("list-compress-depth", "0", SMALL_COUNT),
    ("list-max-listpack-size", "-2", Number(-INT_MAX - 1, INT_MAX)),
    ("lookahead", "16", Number(1, INT_MAX)),
    ("lua-time-limit", "5000", COUNT),
    ("max-new-connections-per-cycle", "10", Number(1, 1000)),
    ("max-new-tls-connections-per-cycle", "1", Number(1, 1000)),
    ("maxmemory-eviction-tenacity", "10", Number(0, 100)),
    ("no-appendfsync-on-rewrite", "no", Flag),
    ("prefetch-batch-max-size", "16", Number(0, 128)),
    ("rdb-save-incremental-fsync", "yes", Flag),
    ("rdbchecksum", "yes", Flag),
    ("rdbcompression", "yes", Flag),
    ("repl-backlog-size", "1048576", Size),
    ("repl-backlog-ttl", "3600", COUNT),
    ("repl-disable-tcp-nodelay", "no", Flag),
    ("repl-diskless-load", "disabled", Word(&["disabled", "on-empty-db", "swapdb"])),
    ("repl-diskless-sync", "yes", Flag),
    ("repl-diskless-sync-delay", "5", SMALL_COUNT),
    ("repl-diskless-sync-max-replicas", "0", SMALL_COUNT),
    ("repl-ping-replica-period", "10", Number(1, INT_MAX)),
    ("repl-timeout", "60", Number(1, INT_MAX)),
    ("replica-lazy-flush", "no", Flag),
    ("set-max-intset-entries", "512", COUNT),
    ("set-max-listpack-entries", "128", COUNT),
    ("set-max-listpack-value", "64", Size),
    ("set-proc-title", "yes", Flag),
    ("stop-writes-on-bgsave-error", "yes", Flag),
    ("stream-node-max-bytes", "4096", Size),
    ("stream-node-max-entries", "100", COUNT),
    ("tcp-backlog", "511", SMALL_COUNT),
    ("tcp-keepalive", "300", SMALL_COUNT),
    ("zset-max-listpack-entries", "128", COUNT),
    ("zset-max-listpack-value", "64", Size),
];

impl Kind {
    /// The value as `CONFIG GET` shows it, or why it is none.
    pub(super) fn take(self, value: &[u8]) -> Result<String, String> {
        let word = |words: &[&str]| {
            let word = words.iter().find(|word| value.eq_ignore_ascii_case(word.as_bytes()));
            word.map(|word| (*word).to_owned())
        };
        match self {
            Flag => word(&["yes", "no"]).ok_or_else(|| "argument must be 'yes' or 'no'".to_owned()),
            Word(words) => word(words).ok_or_else(|| not_one_of(words.iter().copied())),
            Number(least, most) => number(value, least, most).map(|it| it.to_string()),
            Rate => number(value, 0, INT_MAX).map(|it| it.clamp(1, 500).to_string()),
            Size => units::parse_size(value)
                .map(|bytes| bytes.to_string())
                .map_err(|why| format!("argument must be a memory value, and {why}")),
        }
    }
}

/// Reads a whole number, with the errors of Redis.
pub(super) fn number(value: &[u8], least: i64, most: i64) -> Result<i64, String> {
    let number = decimal::parse(value).ok_or("argument couldn't be parsed into an integer")?;
    if !(least..=most).contains(&number) {
        return Err(format!("argument must be between {least} and {most} inclusive"));
    }
    Ok(number)
}

/// The error of Redis for a word that is none of these.
pub(super) fn not_one_of<'w>(words: impl Iterator<Item = &'w str>) -> String {
    format!("argument(s) must be one of the following: {}", Vec::from_iter(words).join(", "))
}
