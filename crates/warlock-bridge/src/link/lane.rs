//! A connection that the short requests of one thread share.

use std::sync::Arc;
use std::thread::{self, ThreadId};

use parking_lot::Mutex;
use tokio::sync::OwnedSemaphorePermit;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::time::{Instant, timeout};

use super::command::Access;
use super::connection::{Connection, Job, Loss};
use super::identity::Peer;
use super::pool::{Links, Pool};
use crate::limits::{LANE_IDLE_MAX, LANE_STALL, LANES_MAX};
use crate::problem::Problem;

/// The lanes of a pool or a trunk.
#[derive(Default)]
pub(super) struct LaneSet(Mutex<Vec<Lane>>);

/// Requests of different kinds never share a lane.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct LaneKind {
    access: Access,
    /// A lane runs on the thread of its requests, so that they wake no other.
    thread: ThreadId,
}

/// What opens the connection of a lane. The lane keeps it alive.
pub(super) enum LaneOwner {
    Pool(Arc<Pool>),
    Trunk {
        links: Arc<Links>,
        /// Its first caller.
        peer: Peer,
        _trunk: Arc<LaneSet>,
        _place: Option<OwnedSemaphorePermit>,
    },
}

/// The way to the task that owns a connection. The jobs' memory is what bounds its queue.
struct Lane {
    kind: LaneKind,
    tx: UnboundedSender<Job>,
    busy_since: Arc<Mutex<Option<Instant>>>,
}

impl LaneKind {
    pub(super) fn new(access: Access) -> Self {
        Self { access, thread: thread::current().id() }
    }
}

impl LaneSet {
    /// Queues a job on the first lane that moves, so that batches are as long as possible. Returns
    /// the job if there is no lane, and no `owner` for a new one.
    pub(super) fn send(
        &self,
        job: Job,
        kind: LaneKind,
        owner: impl FnOnce() -> Option<LaneOwner>,
    ) -> Option<Job> {
        let (mut lanes, now) = (self.0.lock(), Instant::now());
        let suitable = lanes.iter().filter(|lane| lane.kind == kind && !lane.tx.is_closed());
        let waited = |lane: &&Lane| now - lane.busy_since.lock().unwrap_or(now);
        // A job that a lane drops is sent again.
        if let Some(lane) = suitable.clone().find(|lane| waited(lane) < LANE_STALL) {
            _ = lane.tx.send(job);
            return None;
        }
        let Some(owner) = (suitable.clone().count() < LANES_MAX).then(owner).flatten() else {
            let Some(least_stalled) = suitable.min_by_key(waited) else { return Some(job) };
            _ = least_stalled.tx.send(job);
            return None;
        };
        let ((tx, rx), busy_since) = (unbounded_channel(), Arc::default());
        _ = tx.send(job);
        tokio::spawn(run(owner, rx, Arc::clone(&busy_since)));
        lanes.retain(|lane| !lane.tx.is_closed());
        lanes.push(Lane { kind, tx, busy_since });
        None
    }
}

impl LaneOwner {
    async fn connect(&self) -> Result<Connection, Problem> {
        match self {
            Self::Pool(pool) => pool.connect().await,
            Self::Trunk { links, peer, .. } => links.connect_shared(peer).await,
        }
    }

    fn links(&self) -> &Links {
        match self {
            Self::Pool(pool) => pool.links(),
            Self::Trunk { links, .. } => links,
        }
    }
}

async fn run(owner: LaneOwner, mut rx: UnboundedReceiver<Job>, busy: Arc<Mutex<Option<Instant>>>) {
    let mut connection = match owner.connect().await {
        Ok(connection) => connection,
        Err(problem) => {
            rx.close();
            while let Ok(job) = rx.try_recv() {
                job.finish(Err(Loss::Refused(problem.clone())));
            }
            return;
        }
    };
    while step(&mut connection, &mut rx, owner.links()).await {
        *busy.lock() = connection.busy_since();
    }
}

/// Takes jobs, or lets the connection work. Returns whether the lane goes on.
async fn step(connection: &mut Connection, rx: &mut UnboundedReceiver<Job>, links: &Links) -> bool {
    // The task runs after all handlers of this turn of the event loop, so they share one write.
    while let Ok(job) = rx.try_recv() {
        connection.push(job);
    }
    let is_idle = connection.busy_since().is_none();
    let evicted = async { timeout(LANE_IDLE_MAX, links.evicted()).await };
    tokio::select! {
        biased;
        turn = connection.turn() => turn.is_ok(),
        job = rx.recv() => job.map(|job| connection.push(job)).is_some(),
        _ = evicted, if is_idle => false,
    }
}
