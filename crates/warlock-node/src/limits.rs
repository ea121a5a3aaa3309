//! The limits of a node, each with the reason for its value. The limits for clients are in
//! [`client::limits`](crate::client::limits).

use warlock_paxos::Span;

/// Batches of at least this many bytes get their own thread. Shorter ones end before it would wake.
pub const LONG_BATCH: usize = 256 * 1024;

/// Commands of this many bytes enter the log in parts: whole, one blocks 10 Mbit/s for 50 ms.
pub const LONG_COMMAND: usize = 64 * 1024;

/// Entries that take longer are slow: they hold the log up.
pub const HELD_UP: Span = Span::from_millis(100);

/// For so long after its last write, a user is a neighbour of the others.
pub(crate) const NEIGHBOUR_KEPT: Span = Span::from_millis(60_000);

/// The users that metrics and the reports of peers name.
pub const BUSIEST_USERS_MAX: usize = 32;

/// Limit (locks): Bytes of lock history on a node, in memory and on disk, for each of three kinds
/// of holds: long and released, short and lost, long and lost. The oldest are dropped.
pub const HISTORY_BYTES: usize = 8 * 1024 * 1024;

/// Limit (locks): Bytes of lock history for short holds that were released, which are only in
/// memory. The oldest are dropped.
pub const HISTORY_SHORT_BYTES: usize = 2 * 1024 * 1024;

/// A hold of at most so many milliseconds is short.
pub(crate) const HISTORY_SHORT_MS: u64 = 1000;

/// Limit (locks): Holds in a reply to `LOCK.HISTORY`. A gap stands for the older ones.
pub const HISTORY_COUNT_MAX: usize = 10_000;

/// Limit (locks): Holds of one kind that `LOCK.HISTORY` passes because its user may not see them. A
/// gap stands for the older ones.
pub const HISTORY_HIDDEN_MAX: usize = 10_000;

/// The [cost](warlock_store::Pattern::cost) of matching names at which a page of the lock history
/// ends. Only long names and patterns with wildcards in their middle reach it.
pub(crate) const HISTORY_MATCH_WORK: u64 = 100_000;

/// Limit (locks): Lost locks that a node logs in ten seconds. One line sums up the others.
pub const LOSSES_LOGGED_MAX: u32 = 100;

/// Limit (locks): Users with lock metrics of their own. Later ones count as `other users`.
pub const LOCK_METERS_MAX: usize = 32;

/// Limit (commands): Bytes of a command that `MONITOR` shows. The rest is cut off.
pub const MONITORED_LENGTH_MAX: usize = 16 * 1024;

/// Bytes of the lines for monitors that one batch may cause. Beyond that, they are dismissed.
pub const MONITORED_BATCH_MAX: usize = 32 * 1024 * 1024;

/// A command that takes so long is slow, unless `slowlog-log-slower-than` is set; as in Redis.
pub const SLOW_COMMAND: Span = Span::from_millis(10);

/// Words of a command that an entry of the slow log has, and bytes of each, as in Redis.
pub const SLOW_LOG_ARGUMENTS: usize = 32;

/// See [`SLOW_LOG_ARGUMENTS`].
pub const SLOW_LOG_WORD: usize = 128;

/// Slow commands of one proposal from which on those of scripts and transactions are left out.
pub const SLOW_COMMANDS_NESTED: usize = 1024;

/// Different names that `INFO errorstats` has, as in Redis.
pub const ERROR_NAMES_MAX: usize = 128;

/// Bytes of an error reply within which its name must end, as in Redis.
pub const ERROR_NAME_LENGTH: usize = 32;

/// Limit (users): Failed logins of one address with one name. Each node then throttles the attempts
/// of that address with that name. See A8.
pub const FAILED_LOGINS_FREE: u32 = 10;

/// Limit (users): Time between two throttled attempts. An earlier attempt waits.
pub const VERDICT_PAUSE: Span = Span::from_millis(1000);

/// How far ahead attempts to log in get their turns. Further ones wait without a place.
pub const TURNS_AHEAD_MAX: Span = Span::from_millis(30_000);

/// Limit (users): Time for which a node remembers the failed logins of an address. Without a new
/// failure, the throttling then ends.
pub const FAILED_LOGINS_KEPT: Span = Span::from_millis(60_000);

/// For so long after the loss of its master a node still has logins confirmed. A node that resumes
/// after a pause is without one for a moment, and then has the oldest users.
pub const MASTER_AWAITED: Span = Span::from_millis(1000);

/// How long after its start a node without a master gives no verdict on the cluster's tokens. Later
/// it refuses them, so that an operator is asked to log in.
pub const FIRST_MASTER_AWAITED: Span = Span::from_millis(30_000);

/// Entries in the table of failed logins, of some 150 bytes each.
pub const FAILURES_MAX: usize = 32 * 1024;

/// Longest part of a command, in bytes.
pub const PART_BYTES_MAX: usize = 128 * 1024;

/// Bytes of this node's parts in flight: what a fast network and fast disks take in one round.
pub const PARTS_IN_FLIGHT_MAX: usize = 1024 * 1024;

/// The same far from the other nodes: what 1 Gbit/s carries in 200 ms.
pub(crate) const FAR_PARTS_IN_FLIGHT_MAX: usize = 24 * 1024 * 1024;

/// With so many bytes on their way to the log, a node may be the cause of a longer round trip.
pub(crate) const LOADED_BYTES: usize = 96 * 1024;

/// Bytes of parts that a voter may lag. On a slow link its clients wait a second or two for them.
pub const PARTS_BEHIND_MAX: usize = 2 * 1024 * 1024;

/// A voter that gets no further for so long is not waited for.
pub const BEHIND_PATIENCE: Span = Span::from_millis(1_000);

/// Slots that a voter may lack before the first part and still count as keeping up.
pub const BEHIND_SLOTS_MAX: u64 = 64;

/// What long commands have taken for so long tells how long the rest will take.
pub const RATE_KNOWN_AFTER: Span = Span::from_millis(1_000);

/// A snapshot is due once long batches have taken this long, because a restart repeats them. A
/// large state allows [`REPEATED_NANOS_PER_BYTE`] instead, if that is more.
pub const WORK_REPEATED_MAX: Span = Span::from_millis(20_000);

/// The same for short ones, of which millions may be in a log that is not long; and so many
/// nanoseconds more for each byte of the state, as a snapshot of that costs everybody.
pub const SHORT_REPEATED_MAX: Span = Span::from_millis(3_000);
/// See [`SHORT_REPEATED_MAX`].
pub const REPEATED_NANOS_PER_BYTE: u64 = 200;

/// The snapshots of the last member are due so many thousandths earlier than those of the first.
/// A full cache then writes at most 4/3 of a byte of snapshot for each byte of log.
pub(crate) const SNAPSHOT_STAGGER: u64 = 250;

/// How long to wait after a snapshot that could not be written.
pub const SNAPSHOT_REST: Span = Span::from_millis(5_000);

/// Peers that get a snapshot at a time; others retry. Each holds a file, and all share one disk.
pub const SNAPSHOT_STREAMS_MAX: usize = 2;

/// An idle transfer is dropped after this long. Reconnecting is faster, and a restart starts over.
pub const SNAPSHOT_STREAM_IDLE: Span = Span::from_millis(10_000);

/// A peer that requests no chunk for this long is gone or done, and frees its place for another.
pub const SNAPSHOT_STREAM_PAUSE: Span = Span::from_millis(1_000);

/// Limit (backups): Backups that a node serves at a time. A further one gets `-TRYAGAIN`. Each pins
/// the file of a snapshot that may be obsolete.
pub const BACKUPS_MAX: usize = 2;

/// Limit (backups): Archives of one cluster. The archiver of a further one is refused.
pub const ARCHIVES_MAX: usize = 4;

/// Limit (backups): Time for which nodes report an archive whose archivers have all stopped.
/// Then they forget it, and keep no log for it.
pub const ARCHIVE_SILENCE_MAX: Span = Span::from_millis(86_400_000);

/// The longest report of an archiver, in bytes. One note has those of all archives.
pub const ARCHIVE_REPORT_BYTES_MAX: usize = 8 * 1024;

/// Connections that follow the log of one node. An archiver has two.
pub(crate) const LOG_FOLLOWERS_MAX: usize = 32;

/// Bytes of the log in one reply to an archiver, unless the first batch is larger.
pub(crate) const LOG_PART_BYTES: usize = 512 * 1024;

/// How long a backup of a backing Redis waits for the digests of the peers. They come every second.
pub const BACKUP_HELD_MAX: Span = Span::from_millis(5_000);

/// Limit (backups): Time for copying a backup or an RDB file. The node ends the transfer.
pub const BACKUP_TIME_MAX: Span = Span::from_millis(3_600_000);

/// A partly received snapshot is discarded after this long idle: another peer filled the gap.
pub const SNAPSHOT_RECEIVING_IDLE: Span = Span::from_millis(60_000);

/// How much more log may be kept than would make a snapshot due, while a node that answers needs
/// it: beyond this the log is dropped, and the node gets a newer snapshot.
pub const LOG_KEPT_FACTOR: u64 = 4;

/// Bytes that may wait for the disk or the state machine. This bounds the memory of a slow node.
pub const UNWRITTEN_BYTES_MAX: usize = 64 * 1024 * 1024;

/// A reply of up to this many bytes is started however much memory other connections hold.
pub const REPLY_ALWAYS: usize = 1024 * 1024;

/// Bytes of `cluster.token_file`: far more than any token takes, also with comments.
pub const TOKEN_FILE_BYTES_MAX: usize = 4096;

/// Seconds for which a join token is valid, unless its creator says otherwise.
pub const TOKEN_TTL_DEFAULT_S: u64 = 3600;

/// Limit (cluster): Lifetime of a join token. A longer one is refused.
pub const TOKEN_TTL_MAX_S: u64 = 365 * 86_400;

/// Limit (cluster): Nodes that one join token admits. A higher number is refused.
pub const TOKEN_USES_MAX: u16 = 32;

/// Bits of a proposal's sequence number that count within one boot: far more than a process uses.
pub(crate) const SEQUENCE_BITS: u32 = 40;

/// A `CLIENT` command that covers the cluster fails once a member has sent nothing for so long.
/// Four round trips are added.
pub const QUERY_PATIENCE: Span = Span::from_millis(3_000);

/// Limit (connections): Bytes of the filters of a `CLIENT` command that covers the cluster. The
/// command gets `-ERR`. They must fit into a note.
pub const QUERY_LENGTH_MAX: usize = 32 * 1024;

/// A member carries it out only if the sender has confirmed it within so long. One that resumes
/// after a pause thus ignores what has waited in its sockets. Two round trips are added.
pub const QUERY_FRESH: Span = Span::from_millis(500);

/// Results that a member keeps for senders that ask again, each for a few seconds.
pub const QUERY_RESULTS_MAX: usize = 16 * 1024;

/// Lists of the cluster's clients that a node gathers at a time. Each may take megabytes.
pub const LISTS_GATHERED_MAX: usize = 8;

/// Lists of its own clients that a member keeps at a time: enough for seven nodes that gather.
pub const LISTS_KEPT_MAX: usize = 8 * LISTS_GATHERED_MAX;

/// Pauses of the cluster that a member remembers. Those that end first are forgotten first.
pub const PAUSES_MAX: usize = 1024;

/// Undo points that a node keeps beside the newest one.
pub const UNDO_POINTS_MAX: usize = 7;
