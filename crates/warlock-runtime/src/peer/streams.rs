//! The thread that sends and receives snapshot chunks, and the handle that queues them.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use parking_lot::RwLock;
use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;
use warlock_paxos::{Message, NodeId, SnapshotChunk};

use super::context::Link;
use super::outbox::Outbox;
use super::{frame, secure};

/// The thread; it ends when this is dropped.
pub struct Streams {
    pub(super) handle: Handle,
    _end: oneshot::Sender<()>,
}

impl Streams {
    pub fn start() -> io::Result<Self> {
        // If the new thread were the first to need that one, it would pass its low priority on.
        secure::handshake_thread()?;
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let handle = runtime.handle().clone();
        let (end, ended) = oneshot::channel::<()>();
        std::thread::Builder::new().name("snapshot-streams".to_owned()).spawn(move || {
            crate::process::priority::lower();
            // An error means that the sender is gone, which is the point.
            let _ = runtime.block_on(ended);
        })?;
        Ok(Self { handle, _end: end })
    }
}

/// Sends parts of snapshots, from whatever thread read them.
#[derive(Clone, Default)]
pub struct ChunkSender {
    lanes: Arc<RwLock<BTreeMap<NodeId, Lanes>>>,
}

/// The lane for snapshots, and the one that serves while that is not there.
type Lanes = [Arc<Outbox>; 2];

impl ChunkSender {
    pub(super) fn add(&self, link: &Link) {
        let lanes = [&link.snapshots, &link.content].map(|lane| Arc::clone(&lane.outbox));
        self.lanes.write().insert(link.node, lanes);
    }

    pub(super) fn remove(&self, node: NodeId) {
        self.lanes.write().remove(&node);
    }

    /// Queues a part for `to`; drops and counts it if that is not connected.
    pub fn send(&self, to: NodeId, chunk: SnapshotChunk) {
        let lanes = self.lanes.read();
        let Some([own, content]) = lanes.get(&to) else { return };
        let outbox = if own.is_open() { own } else { content };
        let Some(version) = outbox.version_or_count() else { return };
        match frame::encode(&Message::SnapshotChunk(chunk), version) {
            Some(frame) => outbox.push(frame),
            None => tracing::error!("dropping a snapshot chunk above the length limit"),
        }
    }
}
