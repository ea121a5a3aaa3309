//! The limits of the gateway (G5). A limit is the largest value that is still accepted. Those of
//! HTTP connections are in `server::Limits`, and those of links and logins in `warlock-bridge`.

use std::time::Duration;

const KIB: usize = 1024;
const MIB: usize = 1024 * KIB;

/// Limit (HTTP): Levels of nesting in a JSON body. The request gets 400.
pub const JSON_DEPTH_MAX: usize = 64;

/// Names in the filter of an event stream.
pub(crate) const FEED_FILTER_NAMES_MAX: usize = 64;

/// Bytes of events that a reader keeps besides its newest page.
pub(crate) const FEED_TAIL_BYTES: usize = MIB;

/// A page of a feed ends with the event that takes it to so many bytes, or with so many entries.
pub(crate) const FEED_PAGE_BYTES: usize = 128 * KIB;
pub(crate) const FEED_PAGE_ENTRIES: usize = 512;

/// The same for what a follower takes from its reader at a time.
pub(crate) const FEED_CHUNK_BYTES: usize = 32 * KIB;

/// Followers that are behind their reader and read a page of their own at a time.
pub(crate) const FEED_CATCH_UPS_MAX: usize = 8;

/// How long a reader waits for an entry before it checks that its feed is still there.
pub(crate) const FEED_BLOCK: Duration = Duration::from_secs(1);

/// The time between two attempts to read a feed.
pub(crate) const FEED_PAUSE: Duration = Duration::from_millis(50);

/// Limit (HTTP): Time in which a node cannot read a feed. The stream ends; use another node.
pub const FEED_OUTAGE_MAX: Duration = Duration::from_secs(15);

/// The time between two signs of life in an event stream.
pub const FEED_KEEP_ALIVE: Duration = Duration::from_secs(10);

/// Renewals of one session's stream that wait for the node. The gateway reads no further one.
pub(crate) const SESSION_RENEWALS_PENDING_MAX: usize = 16;

/// The time to live of a lock or a session, unless the request names one, in milliseconds.
pub const LEASE_TTL_MS: u64 = 30_000;

/// Limit (HTTP): `ttl` of a key, a lock or a session. The request gets 400. The node allows no
/// more.
pub const TTL_MAX: Duration = Duration::from_secs(3650 * 24 * 3600);

/// Limit (HTTP): `wait` for a lock. The request gets 400.
pub const LOCK_WAIT_MAX: Duration = Duration::from_secs(24 * 3600);

/// Limit (HTTP): Bytes of a body with parameters, as for a lock. The request gets 400.
pub const PARAMETERS_BYTES_MAX: usize = 16 * KIB;

/// How often a write whose conditions the gateway judges is tried, if the key keeps changing.
pub(crate) const CONDITIONAL_ATTEMPTS_MAX: usize = 16;

/// Keys of a page, unless the request names a limit.
pub const PAGE_KEYS: usize = 1000;

/// Limit (HTTP): `limit` of a page of keys. The request gets 400.
pub const PAGE_KEYS_MAX: usize = 10_000;

/// Bytes of keys at which a page takes no further step.
pub(crate) const PAGE_BYTES_MAX: usize = MIB;

/// Keys that one step of a page looks at. A longer step would delay the reads behind it.
pub(crate) const SCAN_COUNT_MAX: usize = 4096;

/// Steps of a page.
pub(crate) const SCAN_STEPS_MAX: usize = 256;

/// Limit (HTTP): Names and arguments of all commands in one request. The request gets 400.
pub const COMMAND_WORDS_MAX: usize = 100_000;

/// The longest body of a command that is parsed before the login, to see whether it renews a lease.
/// A longer one is assumed to.
pub(crate) const RENEWAL_PARSED_BYTES_MAX: usize = 16 * 1024;

/// How long `GET /v1/nodes` waits for members that have not told of their gateways yet.
pub(crate) const NODES_WAIT_MAX: Duration = Duration::from_millis(1500);
