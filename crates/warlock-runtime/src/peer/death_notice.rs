//! The message that a node's watcher sends instead of a preamble after the node has died.
//!
//! ```text
//! "DIED" | node u16 | count u64 | number u64 of its boot | proof
//! ```
//! The node seals it with the cluster's secret, and gives it only to its watcher. Once true, it
//! stays true, so a replay does no harm.

use bytes::{Buf, BufMut};
use warlock_node::Transcript;
use warlock_paxos::{Boot, NodeId};
use warlock_wal::ClusterKey;

/// No preamble starts with this: it would offer versions from 18756 down to 17477.
const MARK: &[u8] = b"DIED";

pub(super) fn write(key: &ClusterKey, node: NodeId, start: Boot) -> Vec<u8> {
    let mut body = MARK.to_vec();
    body.put_u16_le(node.number());
    body.put_u64_le(start.count);
    body.put_u64_le(start.number);
    Transcript::new(&key.secret, MARK).seal(&mut body);
    body
}

/// The node and boot that ended, if `body` is a valid death notice.
pub(super) fn read(key: &ClusterKey, body: &[u8]) -> Option<(NodeId, Boot)> {
    let mut rest = Transcript::new(&key.secret, MARK).open(body)?.strip_prefix(MARK)?;
    let node = NodeId::new(rest.try_get_u16_le().ok()?);
    Some((node, Boot { count: rest.try_get_u64_le().ok()?, number: rest.try_get_u64_le().ok()? }))
}
