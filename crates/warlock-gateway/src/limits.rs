//! The limits of the gateway (G5). A limit is the largest value that is still accepted. Those of
//! HTTP connections are in `server::Limits`, and those of links and logins in `warlock-bridge`.

use std::time::Duration;

use warlock_bridge::limits::SIGNAL_BYTES_MAX;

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

/// The time between two pings on a WebSocket.
pub(crate) const SOCKET_PULSE: Duration = Duration::from_secs(10);

/// A WebSocket ends if its client completes no message, or takes none, for so long.
pub(crate) const SOCKET_SILENCE_MAX: Duration = Duration::from_secs(30);

/// Bytes of a frame that the gateway sends on a WebSocket.
pub(crate) const FRAME_BYTES_MAX: usize = 32 * KIB;

/// Limit (web): Bytes of the name of an object, a document, a stream or a topic. It is refused.
pub(crate) const NAME_BYTES_MAX: usize = 1024;

/// Limit (web): Objects or topics of one WebSocket. A further one is refused.
pub(crate) const NAMES_MAX: usize = 256;

/// Bytes of a message to `/v1/objects`.
pub(crate) const OBJECT_MESSAGE_BYTES_MAX: usize = MIB;

/// Operations in such a message, and bytes of a member. The node takes no more.
pub(crate) const OPERATIONS_MAX: usize = 1000;
pub(crate) const MEMBER_BYTES_MAX: usize = 64 * KIB;

/// For how long operations on an object can be submitted. Clients choose their ids by it.
pub(crate) const OBJECT_PERIOD: Duration = Duration::from_secs(7 * 24 * 3600);

/// A page of a stream has about so many bytes, and at most so many entries.
pub(crate) const STREAM_PAGE_BYTES: usize = MIB;
pub(crate) const STREAM_PAGE_ENTRIES: usize = 1024;

/// Limit (web): Bytes of a Yjs document. An update that exceeds it is refused. It must fit one
/// command.
pub(crate) const DOCUMENT_BYTES_MAX: usize = 24 * MIB;

/// Bytes of the stored updates of a document that are not merged yet, deleted content included.
pub(crate) const STORED_BYTES_MAX: usize = 3 * DOCUMENT_BYTES_MAX;

/// Arrays and objects inside each other in a value of a document. Yjs reads them by recursion.
pub(crate) const VALUE_DEPTH_MAX: usize = 1000;

/// Authors of a document whose progress one WebSocket follows.
pub(crate) const AUTHORS_KNOWN_MAX: usize = 65_536;

/// Bytes of updates behind the last merged one, up to which a document is not compacted.
pub(crate) const UNCOMPACTED_BYTES: usize = 64 * KIB;

/// Documents that are loaded at a time.
pub(crate) const DOCUMENT_LOADS_MAX: usize = 4;

/// Bytes of the awareness of one Yjs client. A longer state is dropped.
pub(crate) const AWARENESS_BYTES_MAX: usize = SIGNAL_BYTES_MAX / 2;

/// Yjs clients whose awareness one WebSocket announces, and those that it knows of.
pub(crate) const AWARENESS_OWN_MAX: usize = 16;
pub(crate) const AWARENESS_KNOWN_MAX: usize = 4096;

/// Time for the merger of a document.
pub(crate) const MERGE_TIME_MAX: Duration = Duration::from_secs(20);

/// The address space of a process that does this work, in bytes.
pub const WORKER_BYTES_MAX: u64 = 2 * 1024 * MIB as u64;

/// How long `GET /v1/nodes` waits for members that have not told of their gateways yet.
pub(crate) const NODES_WAIT_MAX: Duration = Duration::from_millis(1500);

/// Bytes of a packet between a tab and the voter of its room. Twice as many may wait for a tab.
pub const ROOM_PACKET_BYTES_MAX: usize = 4 * MIB;

/// Tabs that have a link to one voter: the members, and some that want to join.
pub(crate) const ROOM_LINKS_MAX: usize = 48;

/// How long a voter keeps a room without tabs.
pub(crate) const ROOM_IDLE_MAX: Duration = Duration::from_secs(600);
