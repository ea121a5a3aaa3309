//! Every limit of the store in one place. Each is the largest value that is still accepted.

/// Limit (commands): Databases, numbered from 0. `SELECT` of another number gets `-ERR`.
pub const DATABASES: usize = 16;

/// The database in which parts of long commands wait; no client can select it.
pub const PARTS: usize = DATABASES;

/// The database of clients that wait or listen; no client can select it either.
pub const CLIENTS: usize = DATABASES + 1;

/// The database of native locks and sessions.
pub const LOCKS: usize = DATABASES + 2;

/// All databases, the hidden ones included.
pub const TABLES: usize = DATABASES + 3;

/// Groups of keys of which the state knows when one was touched last, for a `WATCH` that has no
/// record.
pub const TOUCHED_GROUPS: usize = 8192;

/// Limit (transactions): Time for which a `WATCH` is exact while many keys are watched. A write to
/// another key can abort the transaction, but no change is missed.
pub const WATCH_KEPT_MS: u64 = 2 * 60 * 1000;

/// Limit (transactions): Time for which it is exact while few are watched. The effect is the same.
pub const WATCH_KEPT_LONG_MS: u64 = 60 * 60 * 1000;

/// Limit (transactions): Watched keys that count as few. With more, the shorter time applies.
pub const WATCHES_FEW: usize = 10_000;

/// Limit (transactions): Keys whose `WATCH` is exact. A new one replaces the oldest.
pub const WATCHES_MAX: usize = 1_000_000;

/// Bytes of a `WATCH` that does not take long.
pub(crate) const SHORT_WATCH: usize = 512;

/// Bytes of the name under which a part of a command is kept.
pub const PART_NAME_LENGTH: usize = 2 + 16 + 8;

/// How long a part of a command is kept, in case its node dies before it has sent the rest.
pub const PART_KEPT_MS: u64 = 20 * 60 * 1000;

/// The pause between resets of two nodes, in which the second notices that the first is empty.
pub const RESETS_APART_MS: u64 = 5000;

/// The usual number of shards: readers rarely meet the applier, and locking all takes microseconds.
pub const SHARDS: usize = 1024;

/// Commands that are prefetched together: about as many cache misses as a processor overlaps, and
/// few enough to stay in the L1 cache.
pub const LOOKED_AHEAD: usize = 16;

/// Limit (commands): Bytes of a string value. A command that would exceed it gets `-ERR`. With the
/// longest key, a value has to fit into a chunk of a snapshot, so Redis' 512 MiB are too many.
pub const STRING_LENGTH_MAX: usize = 128 * 1024 * 1024;

/// The highest bit offset, as in Redis. Bits after the end of a string are zero.
pub const BIT_OFFSET_MAX: usize = u32::MAX as usize;

/// Bytes of the longest reply to a read, unless `Reader::limit_replies` says less.
pub const REPLY_LENGTH_MAX: usize = 256 * 1024 * 1024;

/// Limit (commands): Elements that one command may visit; fewer under a low memory limit. The
/// command gets `-ERR`. This is a few seconds, during which the log waits. Without a limit, a short
/// command could take hours, or all memory.
pub const STEP_WORK_MAX: u64 = 8 * 1024 * 1024;

/// Limit (transactions): Elements that a transaction may visit. It is undone and gets `-ERR`. This
/// is a second of work, even for one that is refused in the end and sent again and again.
pub const TRANSACTION_WORK_MAX: u64 = STEP_WORK_MAX / 4;

/// A step may visit one element for this many bytes of the memory limit, and then holds about a
/// quarter of that limit. [`TRANSACTION_WORK_MAX`] is always allowed.
pub const MEMORY_PER_WORK: u64 = 256;

/// So many bytes that a command copies or reads closely count as an element.
pub const ELEMENT_BYTES: u64 = 32;

/// Bytes by which values grow or shrink in the time that it takes to look at an element.
pub const MOVED_BYTES: u64 = 512;

/// Limit (messaging): Bytes of the name of a consumer group or a consumer. The command gets `-ERR`.
/// Each pending entry stores both.
pub const CONSUMER_NAME_MAX: usize = 1024;

/// The work of a read that is not long: about a millisecond.
pub const SHORT_READ: u64 = 5000;

/// The fuel of the scripts of one compound read: about a millisecond.
pub const COMPOUND_FUEL: u64 = 250_000;

/// Bytes of the reply to a compound read.
pub const COMPOUND_REPLY_LENGTH: usize = 1024 * 1024;

/// Bytes of the source of a script, or of a library, that a compound read may have to compile.
pub const COMPOUND_SOURCE_LENGTH: usize = 128 * 1024;

/// Keys that a compound read may have to read from an engine. Each use of a large value counts too.
pub const COMPOUND_ENGINE_READS: u32 = 16;

/// Places for the names that pending batches change, on the holder of a read lease. With 1,000 keys
/// pending, one read of another key in 300 waits in vain.
pub const PENDING_MARKS: usize = 1 << 15;

/// Blocked clients that move elements or read several streams. Beyond so many, a holder no longer
/// looks at each of them for each batch, and its reads wait for all pending batches.
pub const LINKED_WAITERS_MAX: usize = 4096;

/// If pending batches correct the date by more microseconds, reads wait for them.
pub const DATE_SPREAD_US_MAX: u64 = 10_000;

/// A reader of compound reads keeps this many times less compiled code than the applier.
pub const CATALOG_SHARE: usize = 4;

/// The keys that a read lists in one step if each may cost a read of the disk.
pub const SHORT_DISK_READ: u64 = 256;

/// Listings of keys that run at once on a node; further ones wait for their turn.
/// The applier saves the old version of a changed key for each of them.
pub const LISTINGS_MAX: usize = 16;

/// Keys or fields that one step of a listing takes from an index or a value, or encodes.
pub const LISTED_PER_STEP: u64 = 64;

/// How long a listing waits for the log to expire the keys that were due when it arrived.
pub const EXPIRY_PATIENCE_US: u64 = 100_000;

/// Shards that a search for keys passes in the time that it takes to look at an element.
pub const SHARDS_PER_WORK: u64 = 4;

/// Values up to this length, in bytes, are returned by many commands at once.
pub const SHORT_VALUE: usize = 8 * 1024;

/// Due keys that one batch removes, so that mass expiry does not block the log. The rest stay
/// invisible until a later batch.
pub const EXPIRED_PER_BATCH: usize = 1000;
/// Fields of one hash that are removed at a time when they are due.
pub const FIELDS_EXPIRED: usize = 100;

/// Keys that one batch evicts, beside two for each of its commands.
pub const EVICTED_PER_BATCH: u64 = 2000;

/// Pinned keys and empty shards that one batch looks past for keys to evict.
pub const PASSED_PER_BATCH: u64 = 8 * SHARDS as u64;

/// Victims that one directive names. So many are also the most that it evicts.
pub const VICTIMS_MAX: usize = 4096;

/// Bytes of a directive with so few victims that it is light.
pub(crate) const SHORT_EVICTION: usize = 4096;

/// Keys that the master looks at to choose the victims of one directive.
pub const PASSED_PER_ROUND: usize = 4 * VICTIMS_MAX;

/// Buckets of 64 bytes in which a replica records the use of keys: at least, and at most without a
/// policy that goes by use (2 MiB), with one and an engine (32 MiB), and otherwise (1 GiB).
pub const USE_BUCKETS_LEAST: usize = 64;
pub const USE_BUCKETS_UNRANKED: usize = 1 << 15;
pub const USE_BUCKETS_ON_DISK: usize = 1 << 19;
pub const USE_BUCKETS_MAX: usize = 1 << 24;

/// Such buckets that one batch resizes.
pub const USE_BUCKETS_PER_STEP: usize = 8192;

/// Uses of keys that a replica tells another one at once. Each takes ten bytes.
pub const USE_SAMPLES_MAX: usize = 4096;

/// Milliseconds that the master lease may have, as in the settings of a node.
pub const LEASE_MS: std::ops::RangeInclusive<u64> = 50..=60_000;

/// Bytes of the largest value that counts as a lock in a new cluster: `maxmemory-lock-bytes`.
pub const LOCK_BYTES: u64 = 256;

/// A collection that counts as a lock may be so many times as large as a string.
pub const LOCK_ELEMENTS: u64 = 16;

/// A lock with a shorter TTL has a share of the reserve that entries of a cache cannot take.
pub const SHORT_LOCK_MS: i64 = 5 * 60 * 1000;

/// Limit (memory): Reserve for locks, as a part of the memory limit. When it is used up, new locks
/// and sessions get `-OOM` too. It has at least [`RESERVE_BYTES_LEAST`].
pub const RESERVE_SHARE: u64 = 16;
pub const RESERVE_BYTES_LEAST: u64 = 1024 * 1024;

/// Bytes of the largest etcd put, script or subscription that may use the reserve.
pub const RESERVE_REQUEST_BYTES: u64 = 16 * 1024;

/// Limit (memory): Headroom beyond a limit that users share, such as that of feeds. Users who hold
/// at most half of the limit can still add this much. See T4.
pub const HEADROOM_SHARE: u64 = 8;

/// Limit (memory): Quotas of a cluster. A further one is refused.
pub const QUOTAS_MAX: usize = 256;
/// Limit (memory): Bytes of the prefix of a quota. A longer one is refused.
pub const QUOTA_PREFIX_MAX: usize = 1024;

/// Limit (web): Reserve for the locks, sessions, waits and subscriptions of an app, as a part of
/// its quota. Beyond it, a full quota refuses new ones with `-OOM`.
pub const APP_RESERVE_SHARE: u64 = 8;
/// Limit (web): Cached scripts of an app as a part of its quota, and likewise its kept replies and
/// the histories of its shared objects. Some of them are dropped.
pub const APP_CACHE_SHARE: u64 = 8;
/// Bytes by which a transaction that has begun with room may exceed the memory limit.
pub const TRANSACTION_EXCESS_BYTES: u64 = 1024 * 1024;

/// One request may exceed a quota by one part in so many, or by so many bytes.
pub const QUOTA_EXCESS_SHARE: u64 = 8;
pub const QUOTA_EXCESS_BYTES_LEAST: u64 = 1024 * 1024;

/// Limit (messaging): Bytes of a blocking command. A longer one gets `-ERR` instead of waiting. It
/// is part of the state meanwhile.
pub const BLOCKED_LENGTH_MAX: usize = 1024 * 1024;

/// The same while the data takes far more memory than it may: to empty queues must go on.
pub const BLOCKED_LENGTH_OVERFULL: usize = 1024;

/// Limit (messaging): Keys of a blocking command. With more, it gets `-ERR` instead of waiting.
pub const BLOCKED_KEYS_MAX: usize = 1000;

/// Bytes that the reply to a blocked client may have however little room there is.
pub const WOKEN_ALWAYS: usize = 64 * 1024;

/// Milliseconds of log time in which a node has to tell a new master that its clients are still
/// there, or to answer an offer. Whoever waits behind one of them does so meanwhile.
pub const PRESENCE_PATIENCE_MS: u64 = 2000;

/// Milliseconds of that time after which the node is late: clients that are queued behind its
/// clients no longer wait for them. A node within a round trip of 250 ms answers sooner.
pub const PRESENCE_LATE_MS: u64 = 500;

/// Blocked clients of one key whose shares of an offer are added up. Clients behind more than so
/// many wait for their turn, and do not time out meanwhile.
pub const RESERVING_CLIENTS_MAX: usize = 256;

/// The nodes of so many clients at the front of a queue are asked for a sign of life at once.
pub const ASKED_AHEAD: usize = 32;

/// Milliseconds for which one command waits for offers. A single offer is settled sooner.
pub const OFFER_WAIT_MS: u64 = 5000;

/// Keys that count as unsettled by one offer, and keys at which one command keeps its position.
pub const UNSETTLED_KEYS_MAX: usize = 1024;

/// Milliseconds for which a postponed renewal delays the end of leases.
pub const POSTPONED_RENEWAL_MS: u64 = 5000;

/// Postponed entries whose keys the holder of a read lease marks, and the bytes of each. Beyond
/// that, its reads wait for all pending batches.
pub const POSTPONED_MARKED_MAX: usize = 256;
pub const POSTPONED_MARKED_LENGTH: usize = 16 * 1024;

/// The default and the highest value of `batch-budget`: what one connection may use of a batch.
pub const BATCH_BUDGET: u64 = 2 * 1024 * 1024;
pub const BATCH_BUDGET_MAX: u64 = 64 * 1024 * 1024;

/// All connections together may use so many times that budget.
pub const BUDGETS_PER_BATCH: u64 = 8;

/// The bytes of that budget that an element of work takes, and the fuel that takes one byte.
pub const BUDGET_PER_WORK: u64 = 16;
pub const FUEL_PER_BUDGET: u64 = 10;

/// A reply that replicas cannot measure alike takes one part in so many of that budget.
pub const UNMEASURED_PER_BUDGET: u64 = 32;

/// Limit (messaging): Bytes of a channel name or a pattern. The subscription gets `-ERR`.
pub const CHANNEL_LENGTH_MAX: usize = 16 * 1024;

/// Limit (messaging): Subscriptions of a cluster. A further one gets `-ERR`.
pub const SUBSCRIPTIONS_MAX: u64 = 1_000_000;

/// Limit (messaging): Bytes of all different patterns of a cluster. `PSUBSCRIBE` gets `-ERR`. Each
/// may take a hundred times its length in memory.
pub const PATTERNS_LENGTH_MAX: u64 = 1024 * 1024;

/// With more patterns or blocked keys than this to check for a change, no step counts as short.
pub const CROWD: u64 = 1000;

/// So many places in queues are given up in the time that one key is looked at for a command.
pub const SEATS_PER_TRY: u64 = 8;

/// Bytes of the source of a script, or of a library of functions.
pub const SCRIPT_LENGTH_MAX: usize = warlock_lua::SOURCE_LENGTH_MAX;

/// Limit (transactions): Cached scripts that only `EVAL` has loaded. The oldest is forgotten.
pub const EVALUATED_KEPT: u64 = 1000;

/// Limit (transactions): Work of a script, in the simplest Lua instructions (about a second). The
/// script is stopped and rolled back.
pub const SCRIPT_FUEL: u64 = 200_000_000;

/// What all scripts of a transaction may cost, and before feature version 4 those of a batch. Later
/// ones get [`FUEL_ALWAYS`], which is enough for a lock.
pub const SHARED_FUEL: u64 = SCRIPT_FUEL + SCRIPT_FUEL / 2;
pub const FUEL_ALWAYS: u64 = 100_000;

/// What it costs a script that a command looks at an element.
pub const FUEL_PER_WORK: u64 = 32;

/// A script may hold so many bytes for each element that a step may look at: 32 to 128 MiB.
pub const MEMORY_PER_SCRIPT_WORK: u64 = 16;

/// The applier's compiled scripts may take the memory limit divided by this.
pub const COMPILED_SHARE: u64 = 32;
/// They may always take so many bytes.
pub const COMPILED_BYTES_MIN: usize = 4 * 1024 * 1024;
/// And never more than so many.
pub const COMPILED_BYTES_MAX: usize = 32 * 1024 * 1024;

/// Lines that one script may write into the log of its node.
pub const LOGGED_LINES: usize = 16;

/// Denials of one entry that its node is told of. A script may cause any number.
pub const DENIALS_PER_ENTRY: usize = 16;

/// Bytes of a line of a script, of the name in a denial, and of the reason for forcing a lock.
pub const LOGGED_LENGTH: usize = 1024;

/// Limit (locks): Bytes of a lock name, and of a `NOTIFY` channel. The request gets `-ERR`.
pub const LOCK_NAME_MAX: usize = 1024;

/// Limit (locks): Bytes of an owner, and of a session name. The request gets `-ERR`.
pub const OWNER_MAX: usize = 256;

/// Limit (locks): Locks that one request takes. The request gets `-ERR`.
pub const NAMES_PER_CLAIM: usize = 32;

/// Limit (locks): Holders and waiters of one lock. A further request gets `-ERR`.
pub const CLAIMS_PER_NAME: u64 = 10_000;

/// Limit (locks): TTL of a lock or a session, and the period of `ONCE`. The request gets `-ERR`.
pub const LOCK_TTL_MS_MAX: u64 = 10 * 365 * 24 * 60 * 60 * 1000;

/// Limit (once): Bytes of a reply that `SESSION.ONCE` keeps, in RESP3. Only the first attempt gets
/// a longer one, and a repeat gets `-UNKNOWN`.
pub const KEPT_REPLY_LENGTH: usize = 256 * 1024;

/// Bytes that a kept reply counts as beside its own. This also bounds the number of all of them.
pub const KEPT_OVERHEAD: u64 = 64;

/// Limit (once): Replies that one session keeps. The oldest is dropped, and its repeat gets
/// `-UNKNOWN`.
pub const KEPT_PER_SESSION: u64 = 4096;

/// Limit (once): Serials from the lowest on that `SESSION.CALL` and `LOCK.COMMIT` accept. A call
/// with a higher one gets `-SERIAL`.
pub const CALL_WINDOW: u64 = 4096;

/// Limit (locks): Streams of one session on one node. A further one closes the oldest.
pub const STREAMS_PER_SESSION: usize = 8;

/// Limit (locks): Keys that one request names with `READ`. The request gets `-ERR`.
pub const GRANT_KEYS_MAX: usize = 16;

/// Limit (locks): Bytes of the keys and values that come with a grant. Further ones are left out.
pub const GRANT_VALUES_BYTES: usize = 4096;

/// Waiting requests whose keys a node remembers. The grants of others bring no values.
pub const GRANT_READS_KEPT: usize = 2048;

/// Grants of waiting requests for which a node reads values at once. A shared lock may be granted
/// to thousands in one step.
pub const GRANT_READS_AT_ONCE: usize = 64;

/// Limit (once): Bytes of the replies that one session keeps. The oldest are dropped.
pub const KEPT_BYTES_PER_SESSION: u64 = 4 * 1024 * 1024;

/// Limit (once): Bytes of the replies that all sessions keep. The oldest are dropped.
pub const KEPT_BYTES_MAX: u64 = 64 * 1024 * 1024;

/// Limit (once): Those replies as a part of the memory limit. The oldest are dropped. They may
/// always take [`KEPT_BYTES_LEAST`].
pub const KEPT_MEMORY_SHARE: u64 = 16;
pub const KEPT_BYTES_LEAST: u64 = 1024 * 1024;

/// Locks, sessions and keys of sessions that one batch removes when their time is up.
pub const LOCKS_EXPIRED_PER_BATCH: usize = 250;

/// The same for a session that is closed.
pub const DISSOLVED_AT_ONCE: usize = 100_000;

/// The work on locks that the commands of one batch do although later batches could: removing
/// claims, and letting waiters in. Expiry, forced locks and postponed queues each get as much.
pub const LOCK_WORK_PER_BATCH: u64 = 20_000;

/// What each command may do of that work in any case: enough to hand a lock over.
pub const LOCK_WORK_ALWAYS: u64 = 300;

/// The same for a command of a transaction or script, whose client cannot wait for later batches.
pub const LOCK_WORK_UNBLOCKED: u64 = 5 * LOCK_WORK_PER_BATCH;

/// Records of locks and sessions that one read lists. Beyond that, a listing takes several steps.
pub const LOCK_RECORDS_AT_ONCE: usize = 5000;

/// Limit (locks): Rows in a page of `LOCK.SCAN` or `SESSION.SCAN`. A higher `COUNT` is lowered.
/// `LOCK.QUEUE` lists half as many holders, and as many waiters.
pub const LOCK_PAGE_ROWS: usize = 200;

/// Records that one such page looks at.
pub const LOCK_PAGE_WORK: u64 = 4000;

/// Limit (locks): Requests and steps that one command looks at to find deadlocks. The field
/// `deadlock` of the remaining locks is nil.
pub const LOCK_CHAIN_WORK: u64 = 20_000;

/// Limit (locks): Keys below the name of an etcd lock. `LOCK.SCAN` omits the lock, and `LOCK.QUEUE`
/// and `LOCK.FORCE` get `-ERR`.
pub const ETCD_QUEUE_KEYS_MAX: u64 = 100_000;

/// Milliseconds for which the waiters of a run find its mark, also if its period is over.
pub const MARK_KEPT_MS: u64 = 60_000;

/// Milliseconds for which the end of a lock request is remembered. An older request is refused.
pub const ENDING_KEPT_MS: u64 = 60_000;

/// The records that remember those ends, and how many each holds: about 8 MB in all.
pub const ENDING_BUCKETS: u16 = 16_384;
pub const ENDINGS_PER_BUCKET: usize = 16;
/// Further such records, for the locks of all apps: about 128 KB.
pub const APP_ENDING_BUCKETS: u16 = 256;

/// Milliseconds that a lock request must have been on its way to count as late. The log clocks of
/// two nodes differ by less.
pub const LATE_MS_MIN: u64 = 50;

/// Milliseconds after the end of a lease from which a batch shows that the log was held up. An idle
/// master proposes one with its next heartbeat.
pub const OVERDUE_MS_MIN: u64 = 150;

/// Milliseconds for which one batch may put off the end of locks and sessions.
pub const REPRIEVE_MS_MAX: u64 = 250;

/// Limit (locks): Time by which an overloaded cluster delays the expiry of locks and sessions. They
/// then expire even if a renewal is still waiting.
pub const REPRIEVED_MS_MAX: u64 = 30_000;

/// Feature version 1: the work on locks after which a step takes no more of a session apart.
pub const DISSOLVING_WORK_MAX: u64 = STEP_WORK_MAX / 2;

/// The same for letting waiters in.
pub const ADMISSION_WORK_MAX: u64 = STEP_WORK_MAX / 8;

/// Limit (feeds): Feeds of a cluster. `FEED.CREATE` gets `-ERR`.
pub const FEEDS_MAX: usize = 256;

/// Limit (web): Feeds that the visitors of one app create. `FEED.CREATE` gets `-ERR`.
pub const FEEDS_PER_APP: usize = 8;

/// Limit (feeds): Feeds that cover one key. `FEED.CREATE` gets `-ERR`. A change appends to each.
pub const FEEDS_PER_KEY: usize = 16;

/// Limit (feeds): Bytes of the name of a feed, and of its prefix. `FEED.CREATE` gets `-ERR`.
pub const FEED_NAME_MAX: usize = 1024;

/// Limit (feeds): Entries of a feed without `MAXLEN`. The oldest are trimmed.
pub const FEED_ENTRIES: u64 = 100_000;

/// Limit (feeds): Bytes of the entries of one feed. The oldest are trimmed.
pub const FEED_BYTES_MAX: u64 = 64 * 1024 * 1024;

/// Limit (feeds): Entries of all feeds, as a part of the memory limit. The oldest are trimmed.
pub const FEEDS_SHARE: u64 = 4;

/// History leaves one part in so many of the memory that the data does not need.
pub const HISTORY_HEADROOM_SHARE: u64 = 4;

/// A full cache evicts keys for history of up to one part in so many of the memory limit.
pub const CACHE_HISTORY_SHARE: u64 = 64;

/// Bytes of entries that a feed keeps however full the memory is.
pub const FEED_BYTES_LEAST: u64 = 512;

/// Limit (feeds): Bytes of a value in an entry. The entry omits a longer value.
pub const FEED_VALUE_MAX: usize = 64 * 1024;

/// Milliseconds of `MAXAGE`: ten years.
pub const FEED_AGE_MS_MAX: u64 = LOCK_TTL_MS_MAX;

/// Milliseconds for which an idle cluster may keep an entry that is too old.
pub const FEED_TRIM_MS: u64 = 100;

/// Limit (feeds): Keys of one command, counted once for each of their feeds. The command gets
/// `-ERR`.
pub const FEED_ENTRIES_PER_COMMAND: usize = 1024 * 1024;

/// What it costs to append a short entry to a feed, as work.
pub const FEED_ENTRY_WORK: u64 = 2;

/// Bytes of one value that an export holds in memory. The rest waits in a temporary file.
pub const EXPORT_HELD_LENGTH: usize = 1024 * 1024;

/// Bytes at which a chunk of a snapshot is full. A larger entry makes a larger chunk.
pub const SNAPSHOT_CHUNK_LENGTH: usize = 128 * 1024;

/// Bytes that a snapshot copies per step, or one larger item. The applier may wait for one step.
pub const SNAPSHOT_STEP_LENGTH: usize = 128 * 1024;

/// The average keys per segment from which a table may grow. With [`SEGMENT_KEYS_FULL`] it bounds a
/// step of a listing or snapshot.
pub const SEGMENT_KEYS: usize = 375;

/// The keys that fill a segment: seven eighths of 512 buckets.
pub const SEGMENT_KEYS_FULL: usize = 448;

/// Commands that a backing Redis is sent at once, and the bytes of their words after which there is
/// no further one.
pub const RUN_COMMANDS: usize = 2048;
pub const RUN_BYTES: usize = 1024 * 1024;

/// Commands with values in their replies that the first such run of a batch has. Each later run may
/// have so many times as many while the replies are short, up to a maximum.
pub const RUN_VALUES_FIRST: u64 = 8;
pub const RUN_VALUES_MAX: u64 = 128;

/// Bytes of the cluster setting `module-commands`.
pub const MODULE_COMMANDS_LENGTH: usize = 64 * 1024;

/// Bytes of the names and values of all parameters without an effect that a cluster remembers.
pub const REMEMBERED_LENGTH: usize = 16 * 1024;

/// What a command of a script costs that a backing Redis executes, as work; and one that may look
/// at much more than it names.
pub const EXCHANGE_WORK: u64 = 128;
pub const HEAVY_EXCHANGE_WORK: u64 = 4 * EXCHANGE_WORK;

/// What it costs a script, as work, that a command or a section of `INFO` is described.
pub const DESCRIPTION_WORK: u64 = 32;

const _: () = assert!(SHARDS.is_power_of_two());
const _: () = assert!(DATABASES <= u8::MAX as usize);

/// Limit (users): Users of a cluster, including `default`. The change gets `-ERR`.
pub const USERS_MAX: usize = 10_000;

/// Limit (users): Deleted users whose revocations are kept by name. A new user accepts no
/// certificate that was issued before the deletions whose names were dropped.
pub const REVOCATIONS_KEPT: usize = 20_000;

/// Revocations above which their record is pruned. Each user may have one besides those kept, and
/// the remainder makes pruning rare.
pub const REVOCATIONS_MAX: usize = REVOCATIONS_KEPT + USERS_MAX + 1000;

/// Limit (users): Bytes of a users file, and of all lines of `ACL LIST`. The change gets `-ERR`.
/// Each change stores all users again.
pub const USERS_LENGTH: usize = 4 * 1024 * 1024;

/// Limit (users): Bytes of a user name. The change gets `-ERR`.
pub const USER_NAME_LENGTH: usize = 256;

/// Limit (users): Bytes of a user's rules, in `ACL LIST` or `ACL SETUSER`. The change gets `-ERR`.
pub const USER_LENGTH: usize = 64 * 1024;

/// Words in the rules of one `ACL SETUSER`: more than the line of any user has.
pub const USER_WORDS: usize = 4096;

/// Limit (users): Passwords of a user. The change gets `-ERR`.
pub const USER_PASSWORDS: usize = 64;

/// Limit (users): Selectors of a user. The change gets `-ERR`.
pub const USER_SELECTORS: usize = 64;

/// Limit (users): Key and channel patterns of a user; one with `?` or `[]` can count several times.
/// The change gets `-ERR`.
pub const USER_PATTERNS: u64 = 1024;

/// Limit (users): Rules of a user for commands and categories. The change gets `-ERR`.
pub const USER_COMMAND_RULES: usize = 1024;

/// Limit (cluster): Valid join tokens. A further one is refused until you revoke one.
pub const JOIN_TOKENS: usize = 64;

/// Edits of settings that a cluster remembers: two for each user of a full users file, and
/// some more.
pub const EDITS_KEPT: usize = 2 * USERS_MAX + 64;

/// Limit (users): HTTP tokens of one user, and likewise tickets. The one that expires first ends.
pub const PASSES_PER_USER: usize = 1024;

/// Limit (users): HTTP tokens and tickets of a cluster. A further one works only on the node that
/// has issued it. The store refuses it.
pub const PASSES_MAX: usize = 65_536;

/// Limit (etcd): New tokens of one user, and likewise extended ones. The one that expires first
/// ends.
pub const ETCD_TOKENS_PER_USER: usize = 16_384;

/// Limit (etcd): Tokens of all users. A token of the user who has the most ends.
pub const ETCD_TOKENS_MAX: usize = 65_536;

/// Limit (users): Events in the audit trail. The oldest is dropped.
pub const AUDIT_RECORDS: u64 = 10_000;

/// Bytes of a text in such a record. A longer one is cut.
pub const AUDIT_TEXT_LENGTH: usize = 1024;

/// Operations of one `SHARED.APPLY`.
pub const OBJECT_OPERATIONS_MAX: usize = 1000;

/// Limit (web): Bytes of a member of a shared set. The operation is refused.
pub const OBJECT_MEMBER_LENGTH: usize = 64 * 1024;

/// Limit (web): Bytes of the members and tags of a shared set. An addition gets `-ERR`.
pub const OBJECT_BYTES_MAX: u64 = 8 * 1024 * 1024;

/// Tags of one member. Only concurrent adds leave more than one.
pub const MEMBER_TAGS_MAX: usize = 256;

/// Bytes of what a shared object keeps about its clients: about 130,000 of them.
pub const OBJECT_CLIENTS_BYTES_MAX: u64 = 4 * 1024 * 1024;

/// How far in the future the id of a client may expire, in milliseconds.
pub const OBJECT_CLIENT_MS_MAX: u64 = 32 * 24 * 3600 * 1000;

/// Bytes of the recent changes of a shared object.
pub const OBJECT_HISTORY_BYTES: u64 = 64 * 1024;

/// They are kept for at least this long after the last change, and at most twice as long.
pub const OBJECT_HISTORY_MS: u64 = 15 * 60 * 1000;

/// Bytes of the words of an etcd transaction. The etcd API accepts 16 MiB in its own encoding.
pub const ETCD_WORDS_BYTES: usize = 17 * 1024 * 1024;

/// The same under feature version 3.
pub const ETCD_FIRST_WORDS_BYTES: usize = 2 * 1024 * 1024;

/// Limit (etcd): Comparisons of a transaction, and operations of each branch, including nested
/// ones. It fails with `too many operations in txn request`.
pub const ETCD_OPERATIONS_MAX: usize = 1024;

/// Limit (etcd): Levels of nested transactions. The request fails with `too many operations`.
pub const ETCD_NESTING_MAX: usize = 16;

/// Limit (etcd): Keys of one lease. A further put fails. Under feature version 3, it also limits
/// the keys that one request deletes.
pub const ETCD_KEYS_AT_ONCE: u64 = 100_000;

/// Leased keys from which the end of a session may take long, and leases from which their restart
/// may.
pub const ETCD_LEASED_MANY: u64 = 1000;

/// Limit (etcd): Shortest TTL of a lease. A shorter one is raised.
pub const ETCD_TTL_S_MIN: i64 = 2;

/// Microseconds without a batch that count as an outage, if a new master ends them.
pub const ETCD_OUTAGE_US: u64 = 1_000_000;

/// Limit (etcd): Addresses of logins that may renew leases without a token. The one with the oldest
/// login loses that right.
pub const ETCD_ADDRESSES_MAX: u64 = 16_384;

/// Limit (etcd): Bytes of a candidate's value that listings and the lock history show. The rest is
/// cut off.
pub const ETCD_CANDIDATE_LENGTH: usize = 128;

/// Bytes of the address that an etcd lease records.
pub const ETCD_ADDRESS_LENGTH: usize = 64;

/// Revisions stay below this, because Lua clients round longer numbers (E1).
pub const ETCD_REVISION_MAX: i64 = 100_000_000_000_000;

/// The default of `etcd-history-bytes`.
pub const ETCD_HISTORY_BYTES: u64 = 128 * 1024 * 1024;

/// The history of etcd keys takes at most one in so many bytes of the memory limit.
pub const ETCD_HISTORY_SHARE: u64 = 8;

/// So many bytes of history always get their grace. It is also the least `etcd-history-bytes`.
pub const ETCD_HISTORY_LEAST: u64 = 64 * 1024;

/// Microseconds for which running watches can still read what was compacted.
pub const ETCD_GRACE_US: u64 = 1_000_000;

/// Changes that a batch frees beyond twice those that it has made.
pub const ETCD_COMPACTED_PER_BATCH: u64 = 500;

/// Bytes of events, and changes looked at, after which a page of `ETCD.CHANGES` begins no revision.
pub const ETCD_PAGE_BYTES: usize = 512 * 1024;
pub const ETCD_PAGE_CHANGES: usize = 20_000;

/// Bytes of the longest page of the changes of all keys.
pub const ETCD_SHARED_REVISION_BYTES: usize = 8 * 1024 * 1024;
