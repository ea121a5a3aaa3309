//! The commands, directives and settings of earlier feature versions.
//!
//! A log entry is executed under the feature version that is in force at its slot: in a cluster
//! that is being upgraded, and whenever an old log is replayed. The result must then be that of the
//! release with this version, byte for byte. Differences that go by a name are listed here, and
//! every other one is a [`Feature`]. `docs/internals/versions.md` describes how to add one.

use warlock_data::base::version::{Feature, Version};
use warlock_keyspace::features::scripts::{Dialect, Edition};
use warlock_keyspace::keyspace::settings::ClockFreeReads;
use warlock_rdb::Formats;
use warlock_resp::Request;

use super::spec::CommandSpec;

/// The version of Redis that clients are told. They choose commands by it, and a backing Redis
/// may lack the newer ones.
pub(crate) fn redis_version(version: Version, has_backing_redis: bool) -> &'static str {
    if version.has(Feature::NewerRedis) && !has_backing_redis { "8.4.0" } else { "7.4.0" }
}

/// How one feature version differs from the next.
pub(crate) struct Differences {
    pub(crate) version: u32,
    /// Commands and subcommands (`family|name`) that it lacks. Scripts can tell an unknown command
    /// from a forbidden one, so reserved names are listed too.
    pub(crate) missing_commands: &'static [&'static str],
    /// Directives that it lacks, by their first word.
    missing_directives: &'static [&'static str],
    /// Cluster settings, and values of them, that it lacks.
    pub(crate) missing_settings: &'static [&'static str],
    /// Commands that take exactly so many words, and more in later versions.
    lengths: &'static [(&'static str, u8)],
    /// Subcommands that `HELP` describes in other words.
    pub(crate) summaries: &'static [(&'static str, &'static str)],
}

/// Oldest first.
pub(crate) static EARLIER: &[Differences] = &[
    // Release 0.1.0.
    Differences {
        version: 1,
        missing_commands: &[
            "client|close-reason",
            "feed.create",
            "feed.drop",
            "feed.list",
            "increx",
            "lock.queue",
            "lock.scan",
            "msetex",
            "script|show",
            "session.once",
            "session.scan",
            "shared.apply",
            "shared.hello",
            "shared.read",
            "shared.tag",
            "warlock|upgrade",
            "xackdel",
            "xdelex",
            "xnack",
        ],
        missing_directives: &["ADDRESS", "ADMIN", "ALIVE", "AWAITED", "EVICT", "MODULES", "WATCH"],
        missing_settings: &[
            "module-commands",
            "remembered",
            "maxmemory",
            "maxmemory-lock-bytes",
            "consensus.lease_ms",
            "maxmemory-samples",
            "lfu-log-factor",
            "lfu-decay-time",
            "allkeys-lru",
            "allkeys-lfu",
            "volatile-lru",
            "volatile-lfu",
        ],
        lengths: &[("lock.force", 3)],
        summaries: &[
            ("object|freq", "Get how often a key is used; never known here"),
            ("object|idletime", "Get the seconds since the last use; always 0 here"),
        ],
    },
    // Release 0.2.0.
    Differences {
        version: 2,
        missing_commands: &[
            "etcd.changes",
            "etcd.compact",
            "etcd.import",
            "etcd.lease",
            "etcd.lease_ro",
            "etcd.login",
            "etcd.subscribe",
            "etcd.txn",
            "etcd.txn_ro",
        ],
        missing_directives: &[],
        missing_settings: &["allkeys-lrm", "volatile-lrm", "overwritten", "etcd-history-bytes"],
        lengths: &[],
        summaries: &[],
    },
    // Release 0.3.0.
    Differences {
        version: 3,
        missing_commands: &[],
        missing_directives: &["RESUME"],
        missing_settings: &["batch-budget", "etcd-renew-by-address"],
        lengths: &[],
        summaries: &[],
    },
    // Release 0.4.0.
    Differences {
        version: 4,
        missing_commands: &[],
        missing_directives: &["OVERDUE"],
        missing_settings: &["clock-free-reads"],
        lengths: &[],
        summaries: &[],
    },
    // Release 0.5.0.
    Differences {
        version: 5,
        missing_commands: &[],
        missing_directives: &[],
        missing_settings: &[ClockFreeReads::LEASED],
        lengths: &[],
        summaries: &[],
    },
    // Release 0.6.0.
    Differences {
        version: 6,
        missing_commands: &["session.call", "session.watch"],
        missing_directives: &["SIZE"],
        missing_settings: &[],
        lengths: &[("lock.release", 3), ("session.close", 2), ("session.renew", 2)],
        summaries: &[],
    },
];

/// What a feature version makes of the names of commands, directives and settings.
pub(crate) trait Legacy: Copy {
    fn has_command(self, spec: &CommandSpec) -> bool;

    /// Whether a request for this command may have so many words, if it may in the newest version.
    fn accepts_length(self, spec: &CommandSpec, words: usize) -> bool;

    /// How many words the command has in this version, if it may have more in the newest.
    fn fixed_length(self, spec: &CommandSpec) -> Option<u8>;

    fn has_directive(self, name: &[u8]) -> bool;

    fn has_setting(self, name: &str) -> bool;

    /// The `redis` library of scripts.
    fn dialect(self) -> Dialect;

    /// What `HELP` says of the subcommand in this version.
    fn summary(self, spec: &CommandSpec) -> &'static str;

    /// The payloads that `RESTORE` and `FUNCTION RESTORE` take.
    fn dump_formats(self) -> Formats;
}

impl Legacy for Version {
    #[inline]
    fn has_command(self, spec: &CommandSpec) -> bool {
        !differences(self).any(|it| it.missing_commands.contains(&spec.name))
    }

    fn accepts_length(self, spec: &CommandSpec, words: usize) -> bool {
        self.fixed_length(spec).is_none_or(|length| usize::from(length) == words)
    }

    #[inline]
    fn fixed_length(self, spec: &CommandSpec) -> Option<u8> {
        let mut lengths = differences(self).flat_map(|it| it.lengths);
        lengths.find(|(name, _)| *name == spec.name).map(|(_, length)| *length)
    }

    fn has_directive(self, name: &[u8]) -> bool {
        let mut missing = differences(self).flat_map(|it| it.missing_directives);
        !missing.any(|it| it.as_bytes() == name)
    }

    fn has_setting(self, name: &str) -> bool {
        !differences(self).any(|it| it.missing_settings.contains(&name))
    }

    fn dialect(self) -> Dialect {
        let edition = if self.has(Feature::NewerLua) { Edition::Second } else { Edition::First };
        if self.has(Feature::ServerInScripts) {
            let number = if self.has(Feature::NewerRedis) { 0x08_04_00 } else { 0x07_04_00 };
            Dialect {
                redis_version: redis_version(self, false),
                redis_version_number: number,
                has_server: true,
                edition,
            }
        } else {
            Dialect {
                redis_version: "7.2.4",
                redis_version_number: 0x07_02_04,
                has_server: false,
                edition,
            }
        }
    }

    fn summary(self, spec: &CommandSpec) -> &'static str {
        let mut replaced = differences(self).flat_map(|it| it.summaries);
        replaced.find(|(name, _)| *name == spec.name).map_or(spec.docs.summary, |(_, old)| *old)
    }

    fn dump_formats(self) -> Formats {
        if self.has(Feature::Redis812Dumps) {
            Formats::Redis812
        } else if self.has(Feature::AnyBackLength) {
            Formats::AnyBackLength
        } else if self.has(Feature::Redis8Dumps) {
            Formats::Redis8
        } else {
            Formats::Redis7
        }
    }
}

/// From this version to the newest.
#[inline]
fn differences(version: Version) -> impl Iterator<Item = &'static Differences> {
    EARLIER.iter().filter(move |it| it.version >= version.number())
}

impl CommandSpec {
    /// The first feature version that has the command, the subcommand and the length of `request`.
    #[must_use]
    pub fn feature_version_of(&self, request: &Request<'_>) -> u32 {
        let names = [self.name, self.name_of(request)];
        let is_longer = |(name, length): &(&str, u8)| {
            *name == self.name && request.len() > usize::from(*length)
        };
        let lacks = |it: &&Differences| {
            names.iter().any(|name| it.missing_commands.contains(name))
                || it.lengths.iter().any(is_longer)
        };
        EARLIER.iter().rfind(lacks).map_or(Version::FIRST.number(), |it| it.version + 1)
    }

    /// Its arity under a feature version.
    #[must_use]
    pub fn arity_at(&self, feature_version: u32) -> i16 {
        Version::new(feature_version).fixed_length(self).map_or(self.arity.into(), i16::from)
    }
}
