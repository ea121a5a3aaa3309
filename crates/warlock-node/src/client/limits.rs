//! Every limit of the front end: what clients may make this node hold, and why that much.
//!
//! A limit is the largest value that is still accepted. Lengths are in bytes. The limits of a
//! single request are those of [`warlock_resp::limits`].

use warlock_paxos::Span;
use warlock_paxos::limits::BATCH_BYTES;
use warlock_resp::RequestLimits;
use warlock_resp::limits::UNAUTHENTICATED_MEMORY;
use warlock_store::limits::STRING_LENGTH_MAX;
use warlock_wal::limits::SNAPSHOT_CHUNK_BYTES_MAX;

use crate::api::limits::LONG_COMMAND;

/// What clients may cost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Open client connections, from 1. One more gets `-ERR max number of clients reached`, but
    /// [`CONNECTIONS_SPARE`] of them only when they want more than to operate the node.
    /// Lowered at start to what the limit of open files leaves.
    pub connections: usize,
    /// What one request of an authenticated connection may be.
    pub request: RequestLimits,
    /// Length of a command, in bytes, from which on it goes into the log in parts, and by itself.
    pub long_command: usize,
    /// Commands of one connection that have no reply yet, from 1. At the limit its socket is not
    /// read, so a longer pipeline waits in the kernel and then in the client.
    pub pipeline_depth: usize,
    /// Bytes of commands of one connection that have no reply yet, in bytes. Checked before a
    /// command is taken, so that a single one of any permitted length always fits.
    pub pipeline_bytes: usize,
    /// How long the log may take for a command. Most that take longer it gives up by itself; where
    /// it is too busy for that, the client hears a moment later that the fate of its command is
    /// open.
    pub answer: Span,
    /// Bytes of commands of all connections that the log has not answered, in bytes. At the limit
    /// no socket is read, so that a slow disk or a lost quorum costs no more memory than this.
    pub in_flight_total: usize,
    /// Unsent replies of one connection, in bytes, from which on its socket is not read.
    /// High, because a client that sends its whole pipeline before it reads would otherwise wait
    /// for the node while the node waits for it.
    pub output_soft: usize,
    /// Unsent replies of one connection, in bytes, past which it is closed.
    pub output_hard: usize,
    /// Memory of all connections, in bytes: unfinished requests, commands that wait, and unsent
    /// replies. Each worker has an equal share. Past it the connection that has most is closed;
    /// past half of it [`Limits::output_crowded`] takes the place of [`Limits::output_soft`].
    pub memory: usize,
    /// What the data may take in memory, in bytes; only to be shown.
    pub data: u64,
    /// The stricter soft limit, in bytes, while clients hold much memory.
    pub output_crowded: usize,
    /// A connection at its soft limit that takes no byte for this long is closed.
    pub output_stall: Span,
    /// A connection that sends nothing for this long while it waits for no reply is closed;
    /// `None` (the default, as in Redis) never does.
    pub idle: Option<Span>,
    /// For how long a worker [polls](crate::client::Polling) for the answer to a few commands.
    pub polling: Span,
    /// Longest client or library name, in bytes.
    pub name_length: usize,
    /// Reads of a connection in `READONLY` mode show a state no older than this.
    pub staleness: Span,
}

impl Limits {
    /// The defaults.
    pub const DEFAULT: Self = Self {
        connections: 10_000,
        request: RequestLimits::AUTHENTICATED,
        long_command: LONG_COMMAND,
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
        staleness: Span::from_millis(500),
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

/// Connections beyond the limit that may still ask how the node is, and operate it: whoever has to
/// find out why there are so many must get in.
pub const CONNECTIONS_SPARE: usize = 16;

/// How long such a connection is kept: whoever is silent must not bar the next operator.
pub const SPARE_MAX: Span = Span::from_millis(3000);

/// Longest pause that a client can order (`CLIENT PAUSE`): a slip of the pen must not stop a node.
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

/// Length of a chunk, in bytes, from which it is sent before the turn ends: with one more command,
/// which is no long one, it stays within a batch.
pub const CHUNK_LENGTH: usize = 112 * 1024;

/// Longest request in bytes, whatever the settings say: that of the longest value.
pub const REQUEST_LENGTH_MAX: usize = STRING_LENGTH_MAX;

/// Bytes of commands that one connection may have in the log at first. It becomes more while that
/// delays nobody, up to [`Limits::pipeline_bytes`], and less if it does.
pub const PIPELINE_BYTES: usize = 256 * 1024;

/// The least that it becomes: a slot's worth on the slowest links.
pub const PIPELINE_BYTES_MIN: usize = 64 * 1024;

/// Bytes of commands of one worker that keep the log of a back end on disk busy: for each
/// microsecond that a round takes at best, and at least. More only adds to the wait of others.
pub(crate) const ADMITTED_BYTES_PER_MICRO: u64 = 24;
pub(crate) const ADMITTED_BYTES_MIN: usize = 40 * 1024;

/// How long a pipeline waits at most to be [admitted](crate::client::Admission).
pub(crate) const ADMISSION_WAIT_MAX: Span = Span::from_millis(200);

/// Commands at which a chunk is sent before the turn ends, however short they are; half as many do
/// not wait for the chunk before. To apply them takes as long as a sync, so two slots overlap.
pub const CHUNK_COMMANDS: usize = 400;

/// Length of a chunk, in bytes, from which it does not wait for the answers to the chunk before:
/// it pays for a slot of its own.
pub const CHUNK_HELD_LENGTH: usize = 16 * 1024;

/// How long a chunk waits at most for the answers to the chunk before: longer than a round of a
/// local network with a fast disk, and short beside a slow disk or an election.
pub const CHUNK_HELD_MAX: Span = Span::from_millis(2);

/// The same for a chunk that has nothing but renewals of sessions.
pub(crate) const UNHURRIED_HELD_MAX: Span = Span::from_millis(10);

/// A worker polls for the answers to so many commands at most. More share the cost of a wake, and
/// have work for the processor.
pub(crate) const POLLED_COMMANDS_MAX: usize = 4;

/// Commands that take long run for so long in one turn; then it is the turn of other connections,
/// each of which runs one at least.
pub const TURN_MAX: Span = Span::from_millis(5);

/// To write a reply of so many bytes may take long.
pub const HEAVY_REPLY: usize = 64 * 1024;

/// For so long after a reply that did not fit into memory, no long one is begun.
pub const ROOM_PAUSE: Span = Span::from_millis(100);

/// A client that takes no byte of its replies for so long is taken for one that sends its whole
/// pipeline before it reads.
pub const SENDS_FIRST_MIN: Span = Span::from_millis(500);

/// Memory that is set aside for the next chunk at most, in bytes, judging by the last one.
pub const CHUNK_RESERVED: usize = 64 * 1024;

/// Reads of one connection that go through the log so that a write behind them need not wait for
/// their turn. A longer run of reads waits, because the log costs every node.
pub const READS_THROUGH_LOG: usize = 128;

/// How long after the last moment for it an answer of the log may come.
pub const LATE_ANSWER: Span = Span::from_millis(500);

/// How many times longer than others a command may take that looks at more than its words name.
pub const HEAVY_PATIENCE: u64 = 3;

/// Read tickets of one worker that are unanswered. Reads that arrive meanwhile share the next one.
pub const TICKETS_IN_FLIGHT: usize = 2;

/// Unsent bytes of a subscriber or a monitor from which on it is dismissed, as in Redis.
pub const SUBSCRIBER_OUTPUT_MAX: usize = 32 * MIB;

/// For how long a dismissed client may take nothing of what it has left, before the reason.
pub const DISMISSAL_MAX: Span = Span::from_millis(1000);

/// Keys that a worker remembers for the connections that track them, each once for every
/// connection: some 30 bytes each. Beyond that all of these are told to forget everything.
pub const TRACKED_MAX: usize = 2_000_000;

/// Prefixes that one connection may track.
pub const PREFIXES_MAX: usize = 128;

/// Bytes of each of them.
pub const PREFIX_LENGTH_MAX: usize = 256;

/// Bytes of a command that `MONITOR` shows.
pub const MONITORED_LENGTH_MAX: usize = 16 * 1024;

/// Entries of the slow log at first, as in Redis.
pub const SLOW_LOG_LENGTH: i64 = 128;

/// The most that `CONFIG SET slowlog-max-len` takes: an entry may have 4 KiB.
pub const SLOW_LOG_LENGTH_MAX: i64 = 10_000;

/// Words of a command that an entry of the slow log has, and bytes of each, as in Redis.
pub const SLOW_LOG_ARGUMENTS: usize = 32;

/// See [`SLOW_LOG_ARGUMENTS`].
pub const SLOW_LOG_WORD: usize = 128;

const MIB: usize = 1024 * 1024;

const _: () = {
    let limits = Limits::DEFAULT;
    assert!(limits.output_crowded < limits.output_soft);
    assert!(limits.output_soft < limits.output_hard);
    assert!(limits.output_hard < limits.memory);
    assert!(CHUNK_LENGTH + 2 * LONG_COMMAND <= BATCH_BYTES);
    assert!(limits.pipeline_bytes <= limits.in_flight_total);
    assert!(limits.request.request_length <= REQUEST_LENGTH_MAX);
    // The longest key with the longest value, and what stands around them.
    assert!(REQUEST_LENGTH_MAX + STRING_LENGTH_MAX + MIB <= SNAPSHOT_CHUNK_BYTES_MAX);
    assert!(REQUEST_LENGTH_MAX <= RequestLimits::CEILING.request_length);
};
