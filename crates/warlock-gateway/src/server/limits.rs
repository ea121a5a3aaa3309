//! The limits on connections and requests (G5).

use std::time::Duration;

const KIB: usize = 1024;
const MIB: usize = 1024 * KIB;

/// Bytes of a body that [`Limits::held_bytes`] does not count, so that no amount of large bodies
/// keeps a small one out.
pub(super) const SMALL_BODY: usize = 16 * KIB;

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
    /// Bytes of all large request bodies and unread responses together.
    pub held_bytes: usize,
    /// Time without progress after which such bytes give way to a new body.
    pub stall_time: Duration,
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
        held_bytes: 256 * MIB,
        stall_time: Duration::from_secs(1),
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
const _: () = assert!(Limits::DEFAULT.body_bytes <= Limits::DEFAULT.held_bytes);
