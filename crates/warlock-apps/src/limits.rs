//! The limits of WebSockets, shared objects, documents and rooms (G5). A limit is the largest value
//! that is still accepted.

use std::time::Duration;

use warlock_bridge::limits::SIGNAL_BYTES_MAX;

const KIB: usize = 1024;
const MIB: usize = 1024 * KIB;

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

/// Bytes of a message on the stream of a session.
pub(crate) const SESSION_MESSAGE_BYTES_MAX: usize = KIB;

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
pub(crate) const WORKER_BYTES_MAX: u64 = 2 * 1024 * MIB as u64;

/// Bytes of a packet between a tab and the voter of its room. Twice as many may wait for a tab.
pub(crate) const ROOM_PACKET_BYTES_MAX: usize = warlock_room::limits::PACKET_BYTES_MAX;

/// Tabs that have a link to one voter: the members, and some that want to join.
pub(crate) const ROOM_LINKS_MAX: usize = 48;

/// How long a voter keeps a room without tabs.
pub(crate) const ROOM_IDLE_MAX: Duration = Duration::from_secs(600);
