//! Every limit of the etcd API. Those on transactions, leases and history belong to the store.

use std::time::Duration;

/// Bytes of events in one fragment of a response to a watch.
pub(crate) const FRAGMENT_BYTES: usize = 3 * MIB / 2;

/// Bytes of a gRPC message that is read at all, if a request may have so many. As in etcd, a longer
/// one gets another error.
pub(crate) const fn message_bytes_max(request_bytes_max: usize) -> usize {
    request_bytes_max + MIB / 2
}

/// The same for a request in JSON.
pub(crate) const fn json_bytes_max(request_bytes_max: usize) -> usize {
    2 * request_bytes_max
}

/// Bytes of a reply that is not read in pages.
pub const REPLY_BYTES_MAX: usize = 256 * MIB;

/// Bytes of the reply to a range in key order.
pub(crate) const RANGE_BYTES_MAX: usize = i32::MAX as usize;

/// Bytes of such a reply that are kept in memory. A longer one is read again while it is sent.
pub(crate) const KEPT_RANGE_BYTES: usize = 32 * MIB;

/// Bytes of the headers of a request.
pub const HEAD_BYTES_MAX: u16 = 16 * 1024;

/// Comparisons and operations of a transaction that is decoded. The store allows at most 3,072.
pub(crate) const TXN_ENTRIES_MAX: usize = 4096;

/// Commas of a request in JSON, which bound its values.
pub(crate) const JSON_COMMAS_MAX: usize = 16 * TXN_ENTRIES_MAX;

/// Open connections, if the limit on open files leaves room for them.
pub const CONNECTIONS_MAX: usize = 10_000;

/// Further connections that may show their user while most of those are of one (T5).
pub(crate) const CONNECTIONS_SPARE: usize = 16;

/// Streams of one connection.
pub const STREAMS_MAX: u32 = 4096;

/// Limit (etcd): Running requests and open streams of a node. The node closes a connection that has
/// far more than the caller's, or else answers `too many requests`.
pub const CALLS_MAX: usize = 131_072;

/// Limit (etcd): Watches of a node; one counts once more for each KiB of its keys. A further one is
/// refused.
pub const WATCHES_MAX: usize = 100_000;

/// For the first byte of a connection and its TLS handshake.
pub const HANDSHAKE_TIME_MAX: Duration = Duration::from_secs(10);

/// For the rest of a request that has begun.
pub const REQUEST_TIME_MAX: Duration = Duration::from_secs(20);

/// Limit (etcd): Time between two requests over HTTP/1. The connection is closed.
pub const IDLE_TIME_MAX: Duration = Duration::from_secs(600);

/// A silent client is probed at this interval.
pub(crate) const PROBE_INTERVAL: Duration = Duration::from_secs(60);

/// A connection that has freed no memory for so long is closed when others need it.
pub const STALL_TIME_MAX: Duration = Duration::from_secs(5);

/// Without a master for so long, a node ends the streams that have the header `hasleader` (E9).
pub const LEADERLESS_TIME_MAX: Duration = Duration::from_secs(3);

/// A starting node lets connections wait so long for it to become ready.
pub(crate) const START_TIME_MAX: Duration = Duration::from_secs(5);

/// For the other members to tell their addresses.
pub(crate) const MEMBERS_TIME_MAX: Duration = Duration::from_millis(1500);

/// For a transfer of the leadership.
pub(crate) const TRANSFER_TIME_MAX: Duration = Duration::from_secs(15);

/// Bytes of a backup in one response.
pub(crate) const BLOB_BYTES: usize = MIB / 4;

/// Between two replies to `progress_notify` (E5).
pub const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

/// Requests for progress that a stream remembers until it can answer them.
pub(crate) const PROGRESS_REQUESTS_MAX: usize = 1024;

/// Renewals of one stream that run at a time.
pub(crate) const RENEWALS_MAX: usize = 256;

/// Bytes of a request or a reply that are not counted as memory of its connection.
pub(crate) const UNCOUNTED_BYTES: usize = 4096;

/// Bytes after which a page of a range ends.
pub(crate) const RANGE_PAGE_BYTES: usize = MIB;

/// Bytes after which a response to a watch begins no further revision.
pub(crate) const EVENTS_BYTES: usize = MIB / 2;

/// Bytes of recent events that the reader keeps, besides its last page.
pub(crate) const TAIL_BYTES: usize = 4 * MIB;

/// Watches of a node that read pages of their own at a time.
pub(crate) const CATCHING_UP_MAX: usize = 8;

const MIB: usize = 1024 * 1024;
