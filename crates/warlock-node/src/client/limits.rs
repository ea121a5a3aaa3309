//! Every limit of the front end: what clients may make this node hold, and why that much.
//!
//! A limit is the largest value that is still accepted. Lengths are in bytes. The limits of a
//! single request are those of [`warlock_resp::limits`].

use warlock_paxos::Span;
use warlock_paxos::limits::{BATCH_BYTES, FAR_BATCH_BYTES};
use warlock_resp::RequestLimits;
use warlock_resp::limits::UNAUTHENTICATED_MEMORY;
use warlock_store::limits::STRING_LENGTH_MAX;
use warlock_wal::limits::SNAPSHOT_CHUNK_BYTES_MAX;

use crate::limits::LONG_COMMAND;

/// What clients may cost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Open client connections, from 1; lowered at startup to fit the limit of open files. Further
    /// ones are refused, except that [`CONNECTIONS_SPARE`] of them may operate the node.
    pub connections: usize,
    /// The most that `CONFIG SET maxclients` takes: what the limit of open files leaves room for.
    pub connections_room: usize,
    /// What one request of an authenticated connection may be.
    pub request: RequestLimits,
    /// Length of a command, in bytes, from which on it goes into the log in parts, and by itself.
    pub long_command: usize,
    /// A long command goes whole all the same if the links have carried as much in this time. The
    /// default is what a short command may take on the slowest link.
    pub whole_command_time: Span,
    /// Commands of one connection that have no reply yet, from 1. At the limit its socket is not
    /// read, so a longer pipeline waits in the kernel and then in the client.
    pub pipeline_depth: usize,
    /// The most that a worker's window of the log grows to, in bytes. One command always fits.
    pub pipeline_bytes: usize,
    /// How long the log may take for a command. If the log is too busy to time it out, the client
    /// is told shortly afterwards that the outcome is unknown.
    pub answer: Span,
    /// Bytes of commands of all connections that the log has not answered, in bytes. At the limit
    /// no socket is read, so that a slow disk or a lost quorum costs no more memory than this.
    pub in_flight_total: usize,
    /// Bytes of unsent replies at which a connection is no longer read. High, because a client that
    /// sends its whole pipeline before it reads would otherwise deadlock with the node.
    pub output_soft: usize,
    /// Unsent replies of one connection, in bytes, past which it is closed.
    pub output_hard: usize,
    /// Allocated bytes of all connections: unfinished requests, commands that wait, and unsent
    /// replies. Each worker has an equal share. Past it the connection that has most is closed;
    /// past half of it [`Limits::output_crowded`] takes the place of [`Limits::output_soft`].
    pub memory: usize,
    /// What the data may take in memory, in bytes; only to be shown.
    pub data: u64,
    /// The stricter soft limit, in bytes, while clients hold much memory.
    pub output_crowded: usize,
    /// A connection at its soft limit that takes no byte for this long is closed.
    pub output_stall: Span,
    /// Closes a connection that neither sends nor waits for this long. Off by default, as in Redis.
    pub idle: Option<Span>,
    /// For how long a worker [polls](crate::client::Polling) for the answer to a few commands.
    pub polling: Span,
    /// Longest client or library name, in bytes.
    pub name_length: usize,
}

impl Limits {
    /// The defaults.
    pub const DEFAULT: Self = Self {
        connections: 10_000,
        connections_room: 1_000_000,
        request: RequestLimits::AUTHENTICATED,
        long_command: LONG_COMMAND,
        whole_command_time: Span::from_millis(50),
        pipeline_depth: 16_384,
        pipeline_bytes: 64 * MIB,
        answer: Span::from_millis(3000),
        in_flight_total: 512 * MIB,
        output_soft: 64 * MIB,
        output_hard: 256 * MIB,
        memory: 1024 * MIB,
        data: 0,
        output_crowded: MIB,
        output_stall: Span::from_millis(60_000),
        idle: None,
        polling: Span::from_millis(2),
        name_length: 256,
    };

    /// Unsent replies past which a connection is not read, in bytes.
    #[must_use]
    pub fn output_soft(&self, authenticated: bool, crowded: bool) -> usize {
        match (authenticated, crowded) {
            (false, _) => UNAUTHENTICATED_OUTPUT,
            (true, true) => self.output_crowded.min(self.output_soft),
            (true, false) => self.output_soft,
        }
    }

    /// What a request may be.
    #[must_use]
    pub fn request(&self, authenticated: bool) -> RequestLimits {
        if authenticated { self.request } else { RequestLimits::UNAUTHENTICATED }
    }
}

/// Limit (connections): Spare connections beyond `client.connections_max`, for operators. Further
/// ones get `-ERR max number of clients reached`.
pub const CONNECTIONS_SPARE: usize = 16;

/// Limit (connections): Time for which a spare connection is kept. The node closes it, so that the
/// next operator can connect.
pub const SPARE_MAX: Span = Span::from_millis(3000);

/// How long it may be idle in a cluster with users, while more than half of them are taken.
pub const SPARE_IDLE_MAX: Span = Span::from_millis(400);

/// For so long a new client that has sent no request counts as neither plain nor anonymous.
pub const ARRIVAL_MAX: Span = Span::from_millis(1000);

/// Limit (connections): Time for a required login. The node closes the connection. See A8.
pub const LOGIN_MAX: Span = Span::from_millis(10_000);

/// Entries of `ACL LOG` at first, as in Redis.
pub const ACL_LOG_LENGTH: i64 = 128;

/// The most that `CONFIG SET acllog-max-len` takes: an entry may have 4 KiB.
pub const ACL_LOG_LENGTH_MAX: i64 = 10_000;

/// Bytes of a key, channel or user name that are kept of a denial.
pub const ACL_LOG_WORD: usize = 1024;

/// The least time between two lines about denials in the node's log.
pub const DENIAL_LINE_PAUSE: Span = Span::from_millis(1000);

/// Limit (connections): Length of a `CLIENT PAUSE`. The command gets `-ERR`. It may be a typo.
pub const PAUSE_MAX: Span = Span::from_millis(3_600_000);

/// The refusal of a connection beyond the limit.
pub const TOO_MANY_CONNECTIONS: &str =
    "ERR max number of clients reached: close some, or raise what the log says limits them";

/// Unsent replies of a connection that is not authenticated, in bytes: what is left of
/// [`UNAUTHENTICATED_MEMORY`] beside a request, less one reply.
pub const UNAUTHENTICATED_OUTPUT: usize =
    UNAUTHENTICATED_MEMORY - RequestLimits::UNAUTHENTICATED.request_length - 4 * 1024;

/// Capacity of an input or output buffer, in bytes, that an idle connection keeps.
pub const BUFFER_RETAINED: usize = 16 * 1024;

/// Limit (backups): `SYNC` commands that a node serves at a time. A further one gets `-TRYAGAIN`.
/// Each has a thread, and pins a snapshot file.
pub const EXPORTS_MAX: usize = 2;

/// Bytes of an RDB file that its thread passes on at a time. A connection holds two parts at most.
pub const EXPORT_PART_LENGTH: usize = 128 * 1024;

/// Limit (backups): `MIGRATE` commands that a node runs at a time. A further one gets `-TRYAGAIN`.
/// Each has a thread and a socket.
pub const MIGRATIONS_MAX: usize = 16;

/// Limit (backups): Keys of one `MIGRATE`. The command gets `-ERR`. All of them are read in one
/// step, and deleted in one.
pub const MIGRATED_KEYS_MAX: usize = 10_000;

/// Limit (backups): Timeout of `MIGRATE`. A longer one is shortened. It ties up a thread.
pub const MIGRATION_TIMEOUT_MAX: Span = Span::from_millis(600_000);

/// Bytes at which a chunk is sent before the turn ends. One more short command still fits a batch.
pub const CHUNK_LENGTH: usize = 112 * 1024;

/// Longest request in bytes, whatever the settings say: that of the longest value.
pub const REQUEST_LENGTH_MAX: usize = STRING_LENGTH_MAX;

/// The longest command that enters the log whole on fast links: it fits a batch behind any chunk.
pub(crate) const WHOLE_COMMAND_MAX: usize = FAR_BATCH_BYTES - CHUNK_LENGTH - 1024;

/// Bytes of replies that wait behind those of the log, from which further requests wait instead.
pub(crate) const QUEUED_REPLIES_MAX: usize = 256 * 1024;

/// How many tentative commands a new connection may have in flight.
pub(crate) const TENTATIVE_FIRST: usize = 63;

/// Commands at which a chunk is sent before the turn ends, however short they are; half as many do
/// not wait for the chunk before. To apply them takes as long as a sync, so two slots overlap.
pub const CHUNK_COMMANDS: usize = 400;

/// Bytes at which a chunk is worth its own slot, and no longer waits for earlier answers.
pub const CHUNK_HELD_LENGTH: usize = 16 * 1024;

/// How long a chunk waits at most for the answers to the chunk before: longer than a round of a
/// local network with a fast disk, and short beside a slow disk or an election.
pub const CHUNK_HELD_MAX: Span = Span::from_millis(2);

/// The same for a chunk that has nothing but renewals of sessions.
pub(crate) const UNHURRIED_HELD_MAX: Span = Span::from_millis(10);

/// How long a request for a lock that others already wait for may wait to share a slot.
pub(crate) const QUEUEING_HELD_MAX: Span = Span::from_millis(1);

/// A worker polls for the answers to at most this many commands. More share the cost of a wake-up.
pub(crate) const POLLED_COMMANDS_MAX: usize = 4;

/// Read-only scripts of a pipeline that follow one into the log, instead of waiting for its reply.
/// They would probably need the log too, each for a round of its own.
pub const SCRIPTS_FOLLOWING: u8 = 64;

/// How long slow commands may run in one turn. Each other connection then runs at least one.
pub const TURN_MAX: Span = Span::from_millis(5);

/// Bytes of long replies after which a connection yields. They are then sent while they are in the
/// processor's cache, and the next ones reuse their memory.
pub(crate) const REPLIES_PER_TURN: usize = 256 * 1024;

/// Slow turns for which a renewal delays the end of leases while it waits behind requests of its
/// own connection. Without a limit, one endless pipeline would keep every lease alive.
pub const RENEWAL_HELD_TURNS: usize = 8;

/// Waiting requests of one connection that are searched for a renewal after a slow turn.
pub const RENEWAL_SEARCH_REQUESTS: usize = 32;

/// Bytes of those requests.
pub const RENEWAL_SEARCH_LENGTH: usize = 16 * 1024;

/// How long one command that lists many keys runs before the other connections are served.
pub const LISTING_SLICE: Span = Span::from_millis(1);

/// To write a reply of so many bytes may take long.
pub const HEAVY_REPLY: usize = 64 * 1024;

/// How often a request is tried again while its node starts or lags.
pub const HOLD_RETRY: Span = Span::from_millis(20);

/// For so long after a reply that did not fit into memory, no long one is begun.
pub const ROOM_PAUSE: Span = Span::from_millis(100);

/// For so long a paused connection waits while other connections hold much memory.
pub(crate) const STARVED_MAX: Span = Span::from_millis(500);

/// Bytes by which replies of the log may exceed the limits of a connection and of a worker, as long
/// as their client reads them. Their commands were executed, so they cannot be asked for again.
pub(crate) const DRAINING_EXCESS: usize = 512 * MIB;

/// A client that takes no byte for so long is not reading them.
pub(crate) const DRAINING_STALL_MAX: Span = Span::from_millis(3000);

/// A client that reads nothing for this long is assumed to send its whole pipeline first.
pub const SENDS_FIRST_MIN: Span = Span::from_millis(500);

/// Memory that is set aside for the next chunk at most, in bytes, judging by the last one.
pub const CHUNK_RESERVED: usize = 64 * 1024;

/// Reads of one connection that go through the log so that a write behind them need not wait for
/// their turn. A longer run of reads waits, because the log costs every node.
pub const READS_THROUGH_LOG: usize = 128;

/// How long after the last moment for it an answer of the log may come.
pub const LATE_ANSWER: Span = Span::from_millis(500);

/// How many times longer than others a heavy command may take: in this process, and in a backing
/// Redis, which may hang.
pub(crate) const HEAVY_PATIENCE: [u64; 2] = [20, 3];

/// Read tickets of one worker that are unanswered. Reads that arrive meanwhile share the next one.
pub const TICKETS_IN_FLIGHT: usize = 2;

/// Limit (messaging): Bytes that a subscriber or a monitor is behind. Its connection is closed, as
/// in Redis.
pub const SUBSCRIBER_OUTPUT_MAX: usize = 32 * MIB;

/// For how long a dismissed client may take nothing of what it has left, before the reason.
pub const DISMISSAL_MAX: Span = Span::from_millis(1000);

/// Limit (messaging): Keys that the clients of one I/O thread track, unless
/// `tracking-table-max-keys` is set. All of them are told to flush their caches. A key takes some
/// 30 bytes for each connection.
pub const TRACKED_MAX: usize = 2_000_000;

/// Changed keys that a worker gathers for its `BCAST` clients before it sends them: 4 MiB.
pub const GATHERED_KEYS_MAX: usize = 256 * 1024;

/// Limit (messaging): Prefixes that one connection tracks. `CLIENT TRACKING` gets `-ERR`.
pub const PREFIXES_MAX: usize = 128;

/// Limit (transactions): Commands about the connection or the node in one transaction. A further
/// one gets `-ERR`. The log holds up all writes while it applies their acts.
pub(super) const QUEUED_HERE_MAX: usize = 1000;

/// Once the reply to `EXEC` has no room left, a connection command in it may still reply so many
/// bytes, which tell whether it has had its effect.
pub(super) const ELEMENT_ALWAYS: usize = 512;

/// Limit (messaging): Bytes of a tracked prefix. `CLIENT TRACKING` gets `-ERR`.
pub const PREFIX_LENGTH_MAX: usize = 256;

/// Seconds with a slow command that `LATENCY HISTORY` has, as in Redis.
pub const LATENCY_SAMPLES: usize = 160;

/// Entries of the slow log at first, as in Redis.
pub const SLOW_LOG_LENGTH: i64 = 128;

/// The most that `CONFIG SET slowlog-max-len` takes: an entry may have 4 KiB.
pub const SLOW_LOG_LENGTH_MAX: i64 = 10_000;

const MIB: usize = 1024 * 1024;

const _: () = {
    let limits = Limits::DEFAULT;
    assert!(limits.output_crowded < limits.output_soft);
    assert!(limits.output_soft < limits.output_hard);
    assert!(limits.output_hard < limits.memory);
    assert!(CHUNK_LENGTH + 2 * LONG_COMMAND <= BATCH_BYTES);
    assert!(CHUNK_LENGTH + WHOLE_COMMAND_MAX <= FAR_BATCH_BYTES);
    assert!(limits.pipeline_bytes <= limits.in_flight_total);
    assert!(limits.request.request_length <= REQUEST_LENGTH_MAX);
    // The longest key with the longest value, and what stands around them.
    assert!(REQUEST_LENGTH_MAX + STRING_LENGTH_MAX + MIB <= SNAPSHOT_CHUNK_BYTES_MAX);
    assert!(REQUEST_LENGTH_MAX <= RequestLimits::CEILING.request_length);
};
