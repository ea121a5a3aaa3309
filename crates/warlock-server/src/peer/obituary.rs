//! What the watcher of a node says in the place of a knock, when that node has died.
//!
//! ```text
//! "DIED" | node u16 | count u64 | number u64 of its start | proof
//! ```
//! The node makes it itself, under the secret of its cluster, and shows it to nobody else. Once it
//! is true it stays so: whoever repeats it says nothing wrong.

use bytes::{Buf, BufMut};
use warlock_node::Transcript;
use warlock_paxos::{Boot, NodeId};
use warlock_wal::ClusterKey;

/// No knock begins so: it would offer versions from 18756 down to 17477.
const MARK: &[u8] = b"DIED";

pub(super) fn write(key: &ClusterKey, node: NodeId, start: Boot) -> Vec<u8> {
    let mut body = MARK.to_vec();
    body.put_u16_le(node.number());
    body.put_u64_le(start.count);
    body.put_u64_le(start.number);
    Transcript::new(&key.secret, MARK).seal(&mut body);
    body
}

/// Who has died, if that is what a first word proves.
pub(super) fn read(key: &ClusterKey, body: &[u8]) -> Option<(NodeId, Boot)> {
    let mut rest = Transcript::new(&key.secret, MARK).open(body)?.strip_prefix(MARK)?;
    let node = NodeId::new(rest.try_get_u16_le().ok()?);
    Some((node, Boot { count: rest.try_get_u64_le().ok()?, number: rest.try_get_u64_le().ok()? }))
}
