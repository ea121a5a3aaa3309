//! The threads that serve connections. A connection stays on its thread, with its calls and lanes.

use std::io;
use std::thread::{self, JoinHandle};

use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;

/// The threads of the API besides the one that accepts. Dropping it closes their connections.
#[derive(Debug)]
pub struct Threads {
    others: Vec<Thread>,
    next: usize,
}

#[derive(Debug)]
struct Thread {
    runtime: Handle,
    /// The thread ends when this is dropped.
    _running: oneshot::Sender<()>,
    thread: JoinHandle<()>,
}

impl Threads {
    /// Starts all but one of `count` threads.
    ///
    /// # Errors
    /// The system has no room for a thread or its files.
    pub fn start(count: usize) -> io::Result<Self> {
        let others = (1..count).map(Thread::start).collect::<io::Result<_>>()?;
        Ok(Self { others, next: 0 })
    }

    /// The runtime for the next connection. The current one has its turn among them.
    pub(super) fn next_runtime(&mut self) -> Handle {
        self.next = (self.next + 1) % (self.others.len() + 1);
        self.others.get(self.next).map_or_else(Handle::current, |it| it.runtime.clone())
    }
}

impl Thread {
    fn start(number: usize) -> io::Result<Self> {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let (handle, (running, ended)) = (runtime.handle().clone(), oneshot::channel());
        let thread = thread::Builder::new().name(format!("etcd-{number}"));
        let thread = thread.spawn(move || _ = runtime.block_on(ended))?;
        Ok(Self { runtime: handle, _running: running, thread })
    }
}

impl Drop for Threads {
    fn drop(&mut self) {
        for thread in Vec::from_iter(self.others.drain(..).map(|it| it.thread)) {
            if thread.join().is_err() {
                tracing::error!("a thread of the etcd API panicked");
            }
        }
    }
}
