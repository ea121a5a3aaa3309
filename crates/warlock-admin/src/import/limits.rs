//! Every limit of an import in one place.

use std::time::Duration;

/// Databases of a cluster, numbered from 0.
pub(super) const DATABASES: u8 = 16;

/// Bytes of the longest request to a cluster that names no limit of its own.
pub(super) const REQUEST_LENGTH: usize = 32 * 1024 * 1024;

/// Bytes at which a transaction is full: some milliseconds of work, for which other clients wait.
pub(super) const BATCH_LENGTH: usize = 256 * 1024;

/// Commands at which a transaction is full.
pub(super) const BATCH_COMMANDS: usize = 2000;

/// Bytes at which a pipeline of strings is full. Nodes let other clients in between its commands.
pub(super) const PIPELINE_LENGTH: usize = 1024 * 1024;

/// Commands at which it is full: fewer than a node reads before its replies are taken.
pub(super) const PIPELINE_COMMANDS: usize = 8000;

/// A transaction of the source stays one as long as it fits so many batches.
pub(super) const BATCHES_UNDIVIDED: usize = 4;

/// Bytes at which a command that carries elements, or a piece of a string, is full. Twice as much
/// would go into the log in parts.
pub(super) const PIECE_LENGTH: usize = 32 * 1024;

/// Words at which a command that carries elements is full.
pub(super) const PIECE_WORDS: usize = 1024;

/// Bytes of the longest line that is read, and of what is read at a time.
pub(super) const READ_LENGTH: usize = 64 * 1024;

/// Bytes of the longest manifest of an append-only file.
pub(super) const MANIFEST_LENGTH: usize = 1024 * 1024;

/// Keys that one `SCAN` asks for.
pub(super) const PAGE_KEYS: &str = "500";

/// Keys of a page from etcd. With values of 1.5 MiB, it stays below the 2 GiB that etcd can send.
pub(super) const ETCD_PAGE_KEYS: i64 = 1000;

/// The default of `etcd.request_max`.
pub(super) const ETCD_REQUEST_LENGTH: u64 = 1536 * 1024;

/// Keys beyond that setting that an import names.
pub(super) const ETCD_OVERSIZED_NAMED: usize = 20;

/// Bytes that such a page should have.
pub(super) const ETCD_PAGE_LENGTH: u32 = 4 * 1024 * 1024;

/// Bytes beyond which it is dropped, and read again with fewer keys.
pub(super) const ETCD_REPLY_LENGTH: usize = 64 * 1024 * 1024;

/// Keys that the summary names for each reason.
pub(super) const EXAMPLES: usize = 3;

/// Bytes of a key that the summary shows.
pub(super) const EXAMPLE_LENGTH: usize = 60;

/// Reasons that the summary tells apart: refusals may quote what was refused.
pub(super) const REASONS_MAX: usize = 50;

/// Milliseconds by which clocks may differ without a warning, and times to live without being
/// called different.
pub(super) const CLOCK_TOLERANCE_MS: u64 = 1000;

/// Deadlines up to so many milliseconds away are held. No import takes that long, and a later
/// deadline, such as one that stands for "never", is then not mistaken for one that is held.
pub(super) const HELD_MS: u64 = 366 * 24 * 60 * 60 * 1000;

/// Longest wait for a connection.
pub(super) const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// Longest wait for one node to answer, before another one is asked.
pub(super) const REPLY_TIMEOUT: Duration = Duration::from_secs(10);

/// A source that sends its replica nothing for so long is gone: Redis' own `repl-timeout`.
pub(super) const SOURCE_TIMEOUT: Duration = Duration::from_secs(60);

/// Pause before something is tried again, and longest wait for what may never come.
pub(super) const PAUSE: Duration = Duration::from_millis(100);
