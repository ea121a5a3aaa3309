//! Feature versions, and the one list of the behaviours that depend on them.
//!
//! Code asks [`Version::has`]. A version has no order, so that no comparison can name the wrong
//! number. `docs/internals/versions.md` describes how to add a feature.

/// The newest feature version that this program supports. All changes of the state machine between
/// two releases share one version.
pub const FEATURE_VERSION: u32 = 7;

/// The oldest feature version under which a node serves, and that its peers must support. The state
/// machine replays all versions, and a master raises an older one to this.
pub const FEATURE_FLOOR: u32 = 6;

/// A feature version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Version(u32);

impl Version {
    /// The version of a state that has no record of its version.
    pub const FIRST: Self = Self(1);
    /// The newest version that this program supports.
    pub const NEWEST: Self = Self(FEATURE_VERSION);

    /// The version that a file or a message names.
    #[must_use]
    #[inline]
    pub const fn new(number: u32) -> Self {
        Self(number)
    }

    /// Whether the feature is in force under this version.
    #[must_use]
    #[inline(always)]
    pub const fn has(self, feature: Feature) -> bool {
        self.0 >= feature.since().0
    }

    /// Whether it has everything that this program knows.
    #[must_use]
    #[inline(always)]
    pub const fn is_newest(self) -> bool {
        self.0 >= FEATURE_VERSION
    }

    /// Its number, for files, messages and people.
    #[must_use]
    #[inline]
    pub const fn number(self) -> u32 {
        self.0
    }
}

/// Declares [`Feature`]. The comment of a variant is also its row in the manual.
macro_rules! features {
    ($($(#[doc = $text:literal])+ $name:ident since $first:literal,)+) => {
        /// A behaviour that earlier feature versions lack.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Feature {
            $($(#[doc = $text])+ $name,)+
        }

        impl Feature {
            #[cfg(test)]
            const DESCRIBED: &[(Self, &str)] = &[$((Self::$name, concat!($($text),+))),+];

            /// The first version that has it.
            #[must_use]
            #[inline(always)]
            pub const fn since(self) -> Version {
                match self {
                    $(Self::$name => Version($first),)+
                }
            }
        }
    };
}

features! {
    /// The state has users, a security policy and an audit trail.
    Users since 2,
    /// A blocked client takes something only after a sign of life from its node.
    Offers since 2,
    /// A transaction may subscribe, and may stop for commands that its node answers.
    Stops since 2,
    /// An entry says when it reached its node, and the state remembers how recent lock requests
    /// ended.
    LockEndings since 2,
    /// Leases get a reprieve after an outage.
    Reprieves since 2,
    /// Sessions and lock requests have indexes, for listings and metrics.
    LockIndexes since 2,
    /// Work on locks is limited for each batch, and later batches finish it. Before, each command
    /// has its own limit.
    LockSweeps since 2,
    /// A hash field that is given a date expires at that date. Before, the date is converted to log
    /// time.
    FieldDates since 2,
    /// A backing Redis gets only commands and options that are known to be deterministic. Before,
    /// it gets all that are not known to be harmful.
    RedisAllowList since 2,
    /// The digest covers the replies of a backing Redis. Before, it covers only their kinds, and
    /// integers.
    RedisReplyDigest since 2,
    /// A key in a backing Redis can expire at a date. Before, the date is converted to log time.
    RedisDates since 2,
    /// `SCAN` and `RANDOMKEY` are charged for the shards and keys that they pass. Before, `SCAN`
    /// pays for no shard, and `RANDOMKEY` for all shards and no key.
    SearchCharges since 2,
    /// The error of a script costs fuel, and the scripts of a transaction share one memory limit.
    SharedScriptMemory since 2,
    /// Scripts see Redis 7.4 and the table `server`, and may call `INFO` and other commands about
    /// the server.
    ServerInScripts since 2,
    /// `OBJECT IDLETIME` replies what is known. Before, it is always 0.
    IdleTime since 2,
    /// Commands take the options of Redis 8.8 and Valkey 9.1, such as `IFDEQ` and `ACKED`. Before,
    /// these are unknown words.
    NewerOptions since 2,
    /// `RESTORE` and `FUNCTION RESTORE` take the payloads of Redis 8 and Valkey 9.
    Redis8Dumps since 2,
    /// `~` trims a stream at the ends of the nodes that Redis would have. Before, every node has
    /// 100 entries.
    MeasuredStreamNodes since 2,
    /// A pending stream entry can be released, and its delivery count saturates. Before, the empty
    /// name is an ordinary consumer.
    ReleasedEntries since 2,
    /// The state has the key space of the etcd API.
    Etcd since 3,
    /// The state has the tokens and tickets of HTTP logins.
    Passes since 3,
    /// The state keeps revoked certificates and the former hosts of apps, and limits the feeds of
    /// apps.
    Apps since 3,
    /// Small values have compact forms, and new items count the nodes of their trees.
    CompactValues since 3,
    /// An offer reserves only what its clients can take, and outlasts their time limits. Before, it
    /// reserves the whole key.
    Reservations since 3,
    /// Using a session of user 0 needs the right to what the session holds.
    HoldingRights since 3,
    /// All listings omit the sessions and channels of other users.
    PrivateListings since 3,
    /// The audit trail records commands that empty or exchange databases.
    FlushAudit since 3,
    /// The histories of feeds and shared objects shrink when the data needs their memory.
    ShrinkingHistory since 3,
    /// `RESTORE` takes every form of the back length in a listpack.
    AnyBackLength since 3,
    /// `XPENDING` for one consumer is charged only for the entries of that consumer.
    PendingByConsumer since 3,
    /// `XPENDING` takes up to nine words, and ignores those after the consumer.
    LenientXpending since 3,
    /// `PFADD` changes only the registers that it raises. Before, each change encodes the whole
    /// value.
    RegisterEdits since 3,
    /// `PFCOUNT` uses the cached count, and a malformed value gives `INVALIDOBJ`. Before, it always
    /// counts, and gives `WRONGTYPE`.
    HyperLogLogHeaders since 3,
    /// A command is postponed while its result depends on an offer, or its batch has used up a
    /// budget. Before, it sees offered elements, and the scripts of a batch share their fuel.
    Postponement since 4,
    /// Commands such as `LREM`, `PFADD` and `SINTERCARD` are charged for the work that they do.
    /// Before, they pay for their worst case.
    MeteredWork since 4,
    /// Locks have a reserve under every policy, renewals need no room, shared tables have headroom,
    /// and prefixes have quotas. `PUBLISH` is charged only for the patterns that it tries.
    Tenants since 4,
    /// The tokens of the etcd API have limits of their own, and their use extends them.
    EtcdTokens since 4,
    /// `-@read` and `-@write` take away the rights to etcd keys that only `+@all` has given.
    EtcdCategories since 4,
    /// An etcd lease records the address that was granted it.
    EtcdLeaseAddresses since 4,
    /// Each etcd lease has its whole time to live again after an outage.
    EtcdLeaseRestarts since 4,
    /// `ETCD.LEASE_RO LOCKS` lists the locks and elections of etcd clients.
    EtcdLockListing since 4,
    /// An etcd request may exceed 2 MiB and delete any number of keys. The history of a large
    /// deletion stays for a moment.
    EtcdSizes since 4,
    /// A restore derives the etcd revision from the date. Before, it adds to that of the state.
    EtcdDatedRevisions since 4,
    /// Ending or extending the lock request of another user needs the right to all its names.
    /// Before, the name in the command suffices.
    WholeClaimRights since 4,
    /// A lock with one claim has no queue, and the index of the deadlines of locks and sessions is
    /// not stored.
    CompactLocks since 4,
    /// A node keeps its blocked and subscribed clients until the master gives it up. Before, it
    /// loses them if its answer takes 2 s of log time.
    PatientOffers since 5,
    /// Blocked clients take what is on offer to them before its key expires.
    ExpiringOffers since 5,
    /// A try for a lock that gets nil needs no room, and takes nothing from the reserve.
    FreeTries since 5,
    /// Clients and scripts see Redis 8.4. Before, they see 7.4.
    NewerRedis since 5,
    /// A quorum confirms reads from memory, and `clock-free-reads` has the default `auto`. Before,
    /// reads rely on the lease, or wait for an empty entry.
    ConfirmedReads since 6,
    /// An outage that a majority has measured counts against keys, and locks and sessions get its
    /// time back. Before, it counts only if every voter has measured it.
    CountedOutages since 6,
    /// The first command that finds the memory full is refused, a request cannot take a quota far
    /// beyond its limit, and the parts of long commands do not count as data.
    ExactLimits since 6,
    /// A reader of a feed gets the entry `reset` in place of those that are gone. Before, it skips
    /// them.
    FeedResets since 6,
    /// A hash whose last field expires causes `hexpired` and `del`. Before, it causes `expired`.
    LastFieldEvents since 6,
    /// Lua shows whole numbers up to 2^53 exactly, and has `os.clock` and
    /// `cjson.decode_array_with_array_mt`. Before, it rounds numbers to 14 digits.
    NewerLua since 6,
    /// The state has the addresses at which users of the etcd API have logged in, and each may
    /// renew the leases of its user.
    EtcdLoginAddresses since 6,
    /// The state has the edits of the nodes' settings, and their ports.
    Declarations since 6,
    /// Deleting a user revokes its certificates.
    RevokingDeletions since 6,
    /// The use of a join token needs no place among the valid tokens.
    FreeTokenUses since 6,
    /// Requests with different `PERMITS` share a semaphore, up to the smallest count among them.
    /// Before, they conflict.
    MixedPermits since 6,
    /// An etcd lease records its address also without a login, and `ETCD.LEASE_RO LOCKS` takes
    /// `WITHOWNERS`.
    EtcdOwners since 6,
    /// Queues whose clients change the same keys are served in the order in which they were filled.
    /// Before, each is served when the node of its client answers.
    OrderedOffers since 6,
    /// Revoked certificates have a record of their own, which is pruned. Before, they are rules of
    /// a user, and only a cluster that has or takes certificates records them.
    RevocationRecord since 7,
    /// The quota of an app counts all that its visitors add to the state, and deleting its user
    /// ends its locks, sessions and scripts. Before, the quota counts only keys.
    AppQuotas since 7,
    /// `INFO` in a script shows `maxmemory` as 0 if there is no limit. Before, it shows 64 TiB.
    UnlimitedMemory since 7,
    /// A transaction, or a script that has written, is refused whole if one of its commands has no
    /// room. Before, a command of a script or a new lock is refused alone.
    WholeRefusals since 7,
    /// A transaction that its node has refused still gets the reply that its serial has kept.
    RefusedRepeats since 7,
    /// A shortage that the memory limit has caused ends as soon as the data is below the limit.
    /// Before, it lasts until the master records its end.
    PresentShortage since 7,
    /// The state has the size of a backing Redis, and applies the memory limit to it. Before, only
    /// the nodes do.
    RedisSize since 7,
    /// A lock request can have a longest hold, and a session can have calls whose serials have
    /// gaps. A queued request is not granted after its limit, even during a reprieve.
    LockProtocol since 7,
    /// The state keeps the name of a deleted user who still has a lock or a session.
    DeletedHolders since 7,
    /// The lock commands list and force etcd locks, and find cycles of waiters. The audit trail has
    /// each etcd lock that is taken from another user.
    LockOverview since 7,
    /// `RESTORE` takes the payloads of Redis 8.12 and Valkey 9.2. Before, it takes those of Redis
    /// 8.8 and Valkey 9.1.
    Redis812Dumps since 7,
    /// `DUMP` writes a stream whose encoding depends on the server as Redis 8.8 does, so that other
    /// servers refuse it, and `RESTORE` passes none to a backing Redis. Before, some servers abort.
    SafeStreamDumps since 7,
}

#[cfg(test)]
mod tests {
    use super::*;

    const HEAD: &str = "\
# Features by version

This page is generated from `crates/warlock-data/src/base/version.rs`. Do not edit it; run
`UPDATE=1 cargo test --package warlock-data --lib base::version`.

Each row is a variant of `Feature`, with the first [feature version](versions.md) that has it. New
commands, directives and settings are listed in `crates/warlock-store/src/commands/legacy.rs`.

| feature | since | behaviour |
|---|---|---|
";

    #[test]
    fn a_feature_is_in_force_from_its_version_on() {
        for &(feature, _) in Feature::DESCRIBED {
            let (first, before) = (feature.since(), Version(feature.since().0 - 1));
            assert!(first.has(feature) && Version::NEWEST.has(feature), "{feature:?}");
            assert!(!before.has(feature) && !Version::FIRST.has(feature), "{feature:?}");
        }
    }

    #[test]
    fn the_manual_lists_every_feature() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/internals/features.md");
        let mut page = HEAD.to_owned();
        for (feature, text) in Feature::DESCRIBED {
            page += &format!("| `{feature:?}` | {} |{text} |\n", feature.since().0);
        }
        if std::env::var_os("UPDATE").is_some() {
            std::fs::write(path, &page).unwrap();
        }
        assert!(std::fs::read_to_string(path).unwrap() == page, "regenerate {path} with UPDATE=1");
    }
}
