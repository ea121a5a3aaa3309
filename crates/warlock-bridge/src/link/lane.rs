//! A connection that the short requests of one caller share.

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::time::{Instant, timeout};

use super::connection::{Connection, Job, Loss};
use super::pool::Pool;
use crate::limits::{LANE_IDLE_MAX, LANE_STALL, LANES_MAX};

/// The lanes of a pool for one kind of access.
#[derive(Default)]
pub(super) struct Lanes(Mutex<Vec<Lane>>);

/// The way to the task that owns a connection. The jobs' memory is what bounds its queue.
struct Lane {
    tx: UnboundedSender<Job>,
    busy_since: Arc<Mutex<Option<Instant>>>,
}

impl Lanes {
    /// Queues a job on the first lane that moves, so that batches are as long as possible.
    pub(super) fn send(&self, job: Job, pool: &Arc<Pool>) {
        let (mut lanes, now) = (self.0.lock(), Instant::now());
        lanes.retain(|lane| !lane.tx.is_closed());
        let waited = |lane: &&Lane| now - lane.busy_since.lock().unwrap_or(now);
        let moving = lanes.iter().find(|lane| waited(lane) < LANE_STALL);
        let least_stalled = || lanes.iter().min_by_key(waited).filter(|_| lanes.len() == LANES_MAX);
        // A job that a lane drops is sent again.
        if let Some(lane) = moving.or_else(least_stalled) {
            _ = lane.tx.send(job);
            return;
        }
        let ((tx, rx), busy_since) = (unbounded_channel(), Arc::default());
        _ = tx.send(job);
        tokio::spawn(run(Arc::clone(pool), rx, Arc::clone(&busy_since)));
        lanes.push(Lane { tx, busy_since });
    }
}

async fn run(pool: Arc<Pool>, mut rx: UnboundedReceiver<Job>, busy: Arc<Mutex<Option<Instant>>>) {
    let mut connection = match pool.connect().await {
        Ok(connection) => connection,
        Err(problem) => {
            rx.close();
            while let Ok(job) = rx.try_recv() {
                job.finish(Err(Loss::Refused(problem.clone())));
            }
            return;
        }
    };
    while step(&mut connection, &mut rx, &pool).await {
        *busy.lock() = connection.busy_since();
    }
}

/// Takes jobs, or lets the connection work. Returns whether the lane goes on.
async fn step(connection: &mut Connection, rx: &mut UnboundedReceiver<Job>, pool: &Pool) -> bool {
    // The task runs after all handlers of this turn of the event loop, so they share one write.
    while let Ok(job) = rx.try_recv() {
        connection.push(job);
    }
    let is_idle = connection.busy_since().is_none();
    let evicted = async { timeout(LANE_IDLE_MAX, pool.evicted()).await };
    tokio::select! {
        biased;
        turn = connection.turn() => turn.is_ok(),
        job = rx.recv() => job.map(|job| connection.push(job)).is_some(),
        _ = evicted, if is_idle => false,
    }
}
