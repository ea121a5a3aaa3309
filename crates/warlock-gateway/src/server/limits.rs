//! The limits on connections and requests (G5).

use std::time::Duration;

const KIB: usize = 1024;
const MIB: usize = 1024 * KIB;

/// Bytes of a body that the budget does not count.
pub(super) const SMALL_BODY: usize = warlock_bridge::limits::UNCOUNTED_BYTES;

/// Bytes that the kernel keeps of a response besides those on their way. With its default of some
/// megabytes, a slow download would show no progress for many seconds.
pub(super) const UNSENT_BYTES: u32 = 128 * 1024;

/// Bytes that hyper buffers in each direction of a connection.
pub(super) const BUFFER_LENGTH: usize = 64 * KIB;

/// Limit (HTTP): Headers of a request. It gets 431. With this default, hyper needs no allocation.
pub(super) const HEADERS_MAX: usize = 100;

/// Limits on connections and requests.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Limit (HTTP): Connections; fewer if open files are short. A new one replaces an idle one, or
    /// else gets 503.
    pub connections: usize,
    /// Further connections that are being told that there is no room.
    pub refusals: usize,
    /// Limit (HTTP): Bytes of the request line and the headers. The request gets 431.
    pub head_bytes: usize,
    /// Limit (HTTP): Time for the request line and the headers. The request gets 408. It counts
    /// from their first byte, or for the first request from the connection's start, before the TLS
    /// handshake.
    pub head_time: Duration,
    /// Limit (HTTP): Bytes of a request body. The request gets 413.
    pub body_bytes: usize,
    /// Limit (HTTP): Time for a request body. The request gets 408.
    pub body_time: Duration,
    /// Limit (HTTP): Pause within a request body. The request gets 408.
    pub body_pause: Duration,
    /// Time without progress after which an upload or a stream gives its memory to a new request.
    pub stall_time: Duration,
    /// The same for a large response, whose progress shows in larger steps.
    pub download_stall_time: Duration,
    /// Limit (HTTP): Time in which a client reads nothing of a response. The connection is closed.
    pub unread_time: Duration,
    /// Limit (HTTP): Time between two requests. The connection is closed. Most load balancers close
    /// first, after 60 s, and so send no request into a connection that is closing.
    pub idle_time: Duration,
    /// Time for which the rest of a refused request is read and dropped. A socket that is closed
    /// with unread input sends a reset, which may overtake the refusal.
    pub linger_time: Duration,
}

impl Limits {
    /// The limits of `warlockd`.
    pub const DEFAULT: Self = Self {
        connections: 10_000,
        refusals: 32,
        head_bytes: 32 * KIB,
        head_time: Duration::from_secs(10),
        body_bytes: 8 * MIB,
        body_time: Duration::from_secs(30),
        body_pause: Duration::from_secs(10),
        stall_time: Duration::from_secs(1),
        download_stall_time: Duration::from_secs(10),
        unread_time: Duration::from_secs(30),
        idle_time: Duration::from_secs(75),
        linger_time: Duration::from_secs(5),
    };

    /// Open connections of one IP address. It is most of them, because all clients of a proxy share
    /// an address.
    #[must_use]
    pub const fn connections_of_address(&self) -> usize {
        self.connections - self.connections / 8
    }
}

const _: () = assert!(Limits::DEFAULT.head_bytes <= BUFFER_LENGTH);
