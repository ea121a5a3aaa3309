//! The thread that applies batches which may take long: elections, leases and the log go on beside
//! it.

use std::io;
use std::rc::Rc;
use std::sync::mpsc::{Sender, channel};
use std::thread;

use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};
use warlock_node::Work;
use warlock_store::Reader;

use super::router::Router;

/// The ways to the thread and back.
#[derive(Debug)]
pub(super) struct Ways {
    /// The thread ends when this is dropped.
    pub(super) works: Sender<Box<Work>>,
    pub(super) applied: UnboundedReceiver<Box<Work>>,
}

/// Starts the thread.
pub(super) fn start(store: &Reader) -> io::Result<Ways> {
    let store = store.clone();
    let (works, queue) = channel::<Box<Work>>();
    let (done, applied) = unbounded_channel();
    thread::Builder::new().name("applier".to_owned()).spawn(move || {
        for mut work in queue {
            work.fetch(&store).inspect(crate::backend::fetchers::run);
            work.run();
            let _ = done.send(work);
        }
    })?;
    Ok(Ways { works, applied })
}

/// Takes back what the thread has applied.
pub(super) async fn run(router: Rc<Router>, mut done: UnboundedReceiver<Box<Work>>) {
    while let Some(work) = done.recv().await {
        router.applied(*work);
    }
}
