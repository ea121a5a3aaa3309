//! The limits of links and logins (G5). A limit is the largest value that is still accepted.

use std::time::Duration;

const KIB: usize = 1024;
const MIB: usize = 1024 * KIB;

/// Bytes of a body, a reply or a message that the [`Budget`](crate::budget::Budget) does not count.
pub const UNCOUNTED_BYTES: usize = 16 * KIB;

/// Bytes of the reply to a read beyond which it may not use the last quarter of that budget.
pub(crate) const LARGE_READ_BYTES: usize = MIB;

/// A budget always has its limit divided by this number, however much the other clients of the node
/// hold.
pub(crate) const GUARANTEED_SHARE: usize = 8;

/// Limit (HTTP): Connections from the gateway to its node; fewer if open files are short. Requests
/// that wait for a lock or an element, and streams of sessions, may take three quarters, and
/// further ones get 503. Each takes two open files. Seven eighths may serve one request or one
/// feed, and the rest is for short requests. The headroom of the first two comes out of that rest.
pub const LINKS_MAX: usize = 2048;

/// Shared connections of one caller and thread, for reads and again for writes.
pub(crate) const LANES_MAX: usize = 4;

/// A shared connection whose oldest request has waited this long gets no more, if another can.
pub(crate) const LANE_STALL: Duration = Duration::from_millis(50);

/// A shared connection without requests is closed after this time.
pub(crate) const LANE_IDLE_MAX: Duration = Duration::from_secs(30);

/// How long a new connection waits for an idle one to make room.
pub(crate) const EVICTION_WAIT_MAX: Duration = Duration::from_millis(100);

/// The same in an API with shared links. It has no waits, so a busy link soon makes room too.
pub(crate) const LINK_WAIT_MAX: Duration = Duration::from_secs(10);

/// A client that stops sending has given up a paced request that is this old. Before, it may still
/// read the response.
pub(crate) const HELD_AFTER: Duration = Duration::from_millis(100);

/// Bytes of a request on a shared connection. A longer one gets a connection of its own.
pub(crate) const SHARED_REQUEST_BYTES_MAX: usize = 64 * KIB;

/// Bytes of all requests on shared connections that have no reply yet. It is at most half as much
/// as the budget.
pub(crate) const QUEUED_BYTES_MAX: usize = 128 * MIB;

/// How often a request is sent, if the node closes connections without executing it.
pub(crate) const ATTEMPTS_MAX: usize = 3;

/// Limit (HTTP): Bytes of the replies to one request. A read gets 422. This is twice the longest
/// value by default.
pub const REPLY_BYTES_MAX: usize = 64 * MIB;

/// Aggregates inside each other in a reply. Code that walks a reply may therefore recurse.
pub const REPLY_DEPTH_MAX: usize = 64;

/// Bytes of a user's name and password together.
pub const CREDENTIAL_BYTES_MAX: usize = 8 * KIB;

/// How long a password waits for its verdict.
pub const LOGIN_WAIT_MAX: Duration = Duration::from_secs(5);

/// How many times it waits that long while the node is behind all its clients.
pub(crate) const LOGIN_WAITS_MAX: usize = 6;

/// Passwords of one address that the node judges at a time: for one name, and for all names.
pub(crate) const LOGINS_PER_NAME_MAX: usize = 8;
pub(crate) const LOGINS_PER_ADDRESS_MAX: usize = 64;

/// The life of a bearer token, unless the login asks for another.
pub const TOKEN_TTL: Duration = Duration::from_secs(3600);

/// The age from which a use extends a token of the etcd API. Most short-lived clients are gone.
pub(crate) const FIRST_EXTENSION: Duration = Duration::from_secs(1);

/// The time until a use extends it again.
pub(crate) const EXTENSION_INTERVAL: Duration = Duration::from_secs(300);

/// The same after an extension has failed.
pub(crate) const EXTENSION_RETRY: Duration = Duration::from_secs(10);

/// Limit (users): Lifetime of an HTTP token. A login with a longer `ttl` gets 400.
pub const TOKEN_TTL_MAX: Duration = Duration::from_secs(24 * 3600);

/// Limit (users): Lifetime of a ticket. A later request gets 401.
pub const TICKET_TTL: Duration = Duration::from_secs(30);

/// Tokens of one user, and again tickets. One more ends the oldest.
pub const TOKENS_PER_USER_MAX: usize = 1024;

/// Tokens of all users, and again tickets. More are refused.
pub const TOKENS_MAX: usize = 65_536;

/// Limit (HTTP): Event streams and WebSockets of a node. A further one gets 503. The rest of the
/// HTTP connections is left for other requests.
pub const STREAMS_MAX: usize = 8192;

/// Limit (HTTP): Pairs of a feed and a login that have streams on a node. A further one gets 503.
pub const FEED_READERS_MAX: usize = 512;

/// The users whose refusals one table counts.
pub(crate) const REFUSED_USERS_MAX: usize = 10_000;

/// For so long after it has refused a client, a table of connections is reported as full.
pub(crate) const REFUSAL_SHOWN: Duration = Duration::from_secs(10);

/// The memory of one push on a subscription. `GET /v1/watch` reports a longer one as a gap.
pub(crate) const PUSH_BYTES_MAX: usize = 16 * KIB;

/// Bytes of a message of signalling or awareness.
pub const SIGNAL_BYTES_MAX: usize = 64 * KIB;

/// Bytes of the published messages that wait for one WebSocket. Beyond them it ends.
pub(crate) const INBOX_BYTES_MAX: usize = MIB;

const _: () = assert!(TOKENS_PER_USER_MAX < TOKENS_MAX);
const _: () = assert!(FEED_READERS_MAX < LINKS_MAX / 2);
