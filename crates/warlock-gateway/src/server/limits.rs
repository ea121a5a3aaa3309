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

/// Header fields of a request. This is hyper's default, with which it needs no allocation.
pub(super) const HEADERS_MAX: usize = 100;

/// Limits on connections and requests.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Open connections. One more takes the place of one that has no request running.
    pub connections: usize,
    /// Further connections that are being told that there is no room.
    pub refusals: usize,
    /// Bytes of the request line and the header fields.
    pub head_bytes: usize,
    /// Time for a head from its first byte. The first one counts from the connection's start, and
    /// includes the TLS handshake.
    pub head_time: Duration,
    /// Bytes of a request's body.
    pub body_bytes: usize,
    /// Time for a body.
    pub body_time: Duration,
    /// Time without a byte of a body.
    pub body_pause: Duration,
    /// Time without progress after which an upload or a stream gives its memory to a new request.
    pub stall_time: Duration,
    /// The same for a large response, whose progress shows in larger steps.
    pub download_stall_time: Duration,
    /// Time in which a client takes no byte of a response.
    pub unread_time: Duration,
    /// Time between two requests. It is longer than the 60 s of most load balancers, so that they
    /// close first and send no request into a connection that is closing.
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
