//! Feature versions, and everything that earlier versions do differently from today's code.
//!
//! A log entry is executed under the feature version that is in force at its slot: in a cluster
//! that is being upgraded, and whenever an old log is replayed. The result must then be that of the
//! release with this version, byte for byte. The rest of the crate is written for the newest
//! version and asks [`Version`] wherever an earlier one differs. `docs/internals/versions.md`
//! describes how to add a difference.

use warlock_rdb::Formats;
use warlock_resp::Request;

use super::Function;
use super::spec::CommandSpec;
use crate::features::scripts::Dialect;
use crate::keyspace::shared::FIRST_VERSION;

/// The newest feature version that this program supports. All changes of the state machine between
/// two releases share one version.
pub const FEATURE_VERSION: u32 = 3;

/// The version of Redis that clients and scripts are told. They choose features by it.
pub const REDIS_VERSION: &str = "7.4.0";

/// How one feature version differs from the next.
struct Differences {
    version: u32,
    /// Commands and subcommands (`family|name`) that it lacks. Scripts can tell an unknown command
    /// from a forbidden one, so reserved names are listed too.
    missing_commands: &'static [&'static str],
    /// Directives that it lacks, by their first word.
    missing_directives: &'static [&'static str],
    /// Cluster settings, eviction policies and notifications that it lacks.
    missing_settings: &'static [&'static str],
    /// Commands that have other options or results, with their implementation in this version.
    functions: &'static [(&'static str, Function)],
    /// Commands that take exactly so many words, and more in later versions.
    lengths: &'static [(&'static str, u8)],
    /// Subcommands that `HELP` describes in other words.
    summaries: &'static [(&'static str, &'static str)],
}

/// Oldest first.
static EARLIER: &[Differences] = &[
    #[cfg(test)]
    tests::VERSION_0,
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
        functions: &[],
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
        functions: &[],
        lengths: &[],
        summaries: &[],
    },
];

/// A feature version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Version(pub(crate) u32);

impl Version {
    pub(crate) const FIRST: Self = Self(FIRST_VERSION);
    const SECOND: Self = Self(2);
    pub(crate) const NEWEST: Self = Self(FEATURE_VERSION);

    /// The first version that has this command or subcommand.
    pub(crate) fn of(spec: &CommandSpec) -> Self {
        let lacking = EARLIER.iter().rfind(|it| it.missing_commands.contains(&spec.name));
        lacking.map_or(Self::FIRST, |it| Self(it.version + 1))
    }

    #[inline]
    pub(crate) fn has_command(self, spec: &CommandSpec) -> bool {
        !self.differences().any(|it| it.missing_commands.contains(&spec.name))
    }

    /// Whether a request for this command may have so many words, if it may in the newest version.
    pub(crate) fn accepts_length(self, spec: &CommandSpec, words: usize) -> bool {
        self.fixed_length(spec).is_none_or(|length| usize::from(length) == words)
    }

    /// How many words the command has in this version, if it may have more in the newest.
    #[inline]
    pub(crate) fn fixed_length(self, spec: &CommandSpec) -> Option<u8> {
        let mut lengths = self.differences().flat_map(|it| it.lengths);
        lengths.find(|(name, _)| *name == spec.name).map(|(_, length)| *length)
    }

    pub(crate) fn has_directive(self, name: &[u8]) -> bool {
        let mut missing = self.differences().flat_map(|it| it.missing_directives);
        !missing.any(|it| it.as_bytes() == name)
    }

    /// Whether blocked clients take something only after a sign of life of their node.
    pub(crate) fn has_offers(self) -> bool {
        self.has_directive(b"ALIVE")
    }

    pub(crate) fn has_setting(self, name: &str) -> bool {
        !self.differences().any(|it| it.missing_settings.contains(&name))
    }

    /// Whether a hash field that is given a date expires at that date. Version 1 turns the date
    /// into log time, so it moves whenever the two clocks drift apart.
    pub(crate) const fn keeps_field_dates(self) -> bool {
        self.0 > FIRST_VERSION
    }

    /// Whether a backing Redis gets only the commands and options that are known to be
    /// deterministic. Version 1 passes on all that are not known to be harmful.
    pub(crate) const fn admits_only_known_to_redis(self) -> bool {
        self.0 > FIRST_VERSION
    }

    /// Whether the digest covers the contents of the replies of a backing Redis. In version 1 it
    /// covers only their kind, and integers.
    pub(crate) const fn compares_replies_of_redis(self) -> bool {
        self.0 > FIRST_VERSION
    }

    /// Whether a key in a backing Redis can expire at a date. Version 1 converts it to log time.
    pub(crate) const fn keeps_dates_in_redis(self) -> bool {
        self.0 > FIRST_VERSION
    }

    /// Whether `SCAN` and `RANDOMKEY` are charged for the shards and keys that they pass. Version 1
    /// charges `SCAN` for no shard, and `RANDOMKEY` for all shards and no key.
    pub(crate) const fn charges_searches(self) -> bool {
        self.0 > FIRST_VERSION
    }

    /// Whether the error of a script costs fuel, and what earlier scripts of a transaction leave
    /// in memory counts towards the limit of the next.
    pub(crate) const fn shares_script_memory(self) -> bool {
        self.0 > FIRST_VERSION
    }

    /// Whether a transaction may subscribe, and have [stops](crate::Stop).
    pub(crate) const fn has_stops(self) -> bool {
        self.0 > FIRST_VERSION
    }

    /// Whether a script may call `INFO` and the other commands about the server.
    pub(crate) const fn describes_server(self) -> bool {
        self.0 > FIRST_VERSION
    }

    /// The `redis` library of scripts.
    pub(crate) const fn dialect(self) -> Dialect {
        if self.0 > FIRST_VERSION {
            Dialect {
                redis_version: REDIS_VERSION,
                redis_version_number: 0x07_04_00,
                has_server: true,
            }
        } else {
            Dialect { redis_version: "7.2.4", redis_version_number: 0x07_02_04, has_server: false }
        }
    }

    /// What `HELP` says of the subcommand in this version.
    pub(crate) fn summary(self, spec: &CommandSpec) -> &'static str {
        let mut replaced = self.differences().flat_map(|it| it.summaries);
        replaced.find(|(name, _)| *name == spec.name).map_or(spec.summary, |(_, old)| *old)
    }

    /// Whether `OBJECT IDLETIME` tells what is known. In version 1 it is always 0.
    pub(crate) const fn tells_idle_time(self) -> bool {
        self.0 > FIRST_VERSION
    }

    /// Whether commands take the options that Redis 8.8 and Valkey 9.1 have added to them, such as
    /// `IFDEQ` and `ACKED`. In version 1 each gets the error of any unknown word in its place.
    pub(crate) const fn has_newer_options(self) -> bool {
        self.0 > FIRST_VERSION
    }

    /// Whether `~` trims a stream at the ends of the nodes that Redis would have. Version 1 takes
    /// every node to have 100 entries, however long they are.
    pub(crate) const fn measures_stream_nodes(self) -> bool {
        self.0 > FIRST_VERSION
    }

    /// Whether a pending entry can be released, and its count of deliveries stays at the highest
    /// integer. In version 1 the empty name is that of an ordinary consumer.
    pub(crate) const fn has_released_entries(self) -> bool {
        self.0 > FIRST_VERSION
    }

    /// Whether the histories of feeds and shared objects shrink when the data needs their memory.
    pub(crate) const fn drops_history_for_data(self) -> bool {
        self.0 > Self::SECOND.0
    }

    /// The payloads that `RESTORE` and `FUNCTION RESTORE` take.
    pub(crate) const fn dump_formats(self) -> Formats {
        match self {
            Self::SECOND => Formats::Redis8,
            _ if self.0 > Self::SECOND.0 => Formats::AnyBackLength,
            _ => Formats::Redis7,
        }
    }

    /// Whether all listings omit the sessions and channels of other users.
    pub(crate) const fn hides_sessions_and_channels(self) -> bool {
        self.0 > Self::SECOND.0
    }

    /// Whether the state keeps revoked certificates and the former hosts of apps, and limits their
    /// feeds.
    pub(crate) const fn knows_apps(self) -> bool {
        self.0 > Self::SECOND.0
    }

    /// Whether the state has the key space of the etcd API.
    pub(crate) const fn has_etcd(self) -> bool {
        self.0 > Self::SECOND.0
    }

    /// Whether the audit trail records commands that empty or exchange databases.
    pub(crate) const fn audits_flushes(self) -> bool {
        self.0 > Self::SECOND.0
    }

    /// Whether `XPENDING` for one consumer is charged only for the entries of that consumer.
    pub(crate) const fn finds_pending_by_consumer(self) -> bool {
        self.0 > Self::SECOND.0
    }

    /// Whether `PFADD` changes only the bytes of the registers that it raises. Earlier versions
    /// encode the HyperLogLog anew at each change.
    pub(crate) const fn edits_registers(self) -> bool {
        self.0 > Self::SECOND.0
    }

    /// Whether `PFCOUNT` uses the count in the header of a HyperLogLog, and a malformed body gives
    /// `INVALIDOBJ`. Earlier versions always count, and give `WRONGTYPE`.
    pub(crate) const fn reads_hyperloglogs_as_redis(self) -> bool {
        self.0 > Self::SECOND.0
    }

    /// Whether `XPENDING` takes up to nine words, and ignores those behind the consumer.
    pub(crate) const fn ignores_words_behind_consumer(self) -> bool {
        self.0 > Self::SECOND.0
    }

    /// What executes the command in this version.
    #[inline]
    pub(crate) fn function(self, spec: &CommandSpec) -> Option<Function> {
        if self >= Self::NEWEST {
            return spec.function;
        }
        let mut replaced = self.differences().flat_map(|it| it.functions);
        replaced.find(|(name, _)| *name == spec.name).map(|(_, old)| *old).or(spec.function)
    }

    /// From this version to the newest.
    #[inline]
    fn differences(self) -> impl Iterator<Item = &'static Differences> {
        EARLIER.iter().filter(move |it| it.version >= self.0)
    }
}

impl CommandSpec {
    /// The first feature version that has the command and subcommand of `request`.
    #[must_use]
    pub fn feature_version_of(&self, request: &Request<'_>) -> u32 {
        let specs = self.specific(request).into_iter().chain([self]);
        specs.map(Version::of).fold(Version::FIRST, Version::max).0
    }

    /// Its arity under a feature version.
    #[must_use]
    pub fn arity_at(&self, feature_version: u32) -> i16 {
        Version(feature_version).fixed_length(self).map_or(self.arity.into(), i16::from)
    }
}

#[cfg(test)]
mod tests;
