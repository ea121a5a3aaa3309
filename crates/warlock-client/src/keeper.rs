//! The thread on which the sessions of a client talk to the cluster.
//!
//! It has a runtime of its own, so work that blocks the application's runtime delays no renewal.

use std::sync::{Arc, Mutex, PoisonError, Weak, mpsc};
use std::{io, panic, thread};

use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::oneshot;
use tokio::task::JoinSet;

/// The thread ends when this is dropped.
pub(crate) struct Keeper {
    pub(crate) runtime: Handle,
    _lifeline: oneshot::Sender<()>,
}

/// The keeper of a client, for as long as a session uses it.
#[derive(Default)]
pub(crate) struct SharedKeeper(Mutex<Weak<Keeper>>);

impl SharedKeeper {
    pub(crate) fn running(&self) -> io::Result<Arc<Keeper>> {
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let keeper = known.upgrade().map_or_else(|| Keeper::start().map(Arc::new), Ok)?;
        *known = Arc::downgrade(&keeper);
        Ok(keeper)
    }
}

impl Keeper {
    fn start() -> io::Result<Self> {
        let ((tx, rx), (lifeline, dropped)) = (mpsc::channel::<Runtime>(), oneshot::channel());
        // The thread comes first: if it fails, a runtime could not be dropped in the caller's task.
        thread::Builder::new().name("warlock-session".to_owned()).spawn(move || {
            if let Ok(runtime) = rx.recv() {
                let _either = runtime.block_on(dropped);
            }
        })?;
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let keeper = Self { runtime: runtime.handle().clone(), _lifeline: lifeline };
        let _the_thread_waits = tx.send(runtime);
        Ok(keeper)
    }

    /// Runs `work` on the thread until the result is dropped.
    pub(crate) fn start_task<T: Send + 'static>(
        &self,
        work: impl Future<Output = T> + Send + 'static,
    ) -> JoinSet<T> {
        let mut task = JoinSet::new();
        task.spawn_on(work, &self.runtime);
        task
    }

    /// Runs `work` on the thread, and waits for it. Dropping the future cancels the work.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        work: impl Future<Output = T> + Send + 'static,
    ) -> T {
        let ended = self.start_task(work).join_next().await.expect("there is one task");
        ended.unwrap_or_else(|error| panic::resume_unwind(error.into_panic()))
    }
}
