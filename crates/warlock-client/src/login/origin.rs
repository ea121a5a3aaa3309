//! Reads the files of a client's credentials again, on a thread, because a disk may hang.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

use super::credentials::Credentials;
use super::tls::Tls;

/// The credentials of a login, whose files may change.
pub(super) struct Origin {
    given: Credentials,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The last usable version with its TLS, if the files have ever changed.
    changed: Option<(Credentials, Option<Tls>)>,
    /// When the latest read began. The channel is open while that read runs.
    reading: Option<(Instant, watch::Receiver<()>)>,
}

impl Origin {
    pub(super) fn new(given: Credentials) -> Arc<Self> {
        Arc::new(Self { given, state: Mutex::default() })
    }

    /// The last usable version, if the files have ever changed. Callers share one read, which gets
    /// `timeout` from its start.
    pub(super) async fn changed(
        self: &Arc<Self>,
        timeout: Duration,
    ) -> Option<(Credentials, Option<Tls>)> {
        if self.given.has_files() {
            let (began, mut reading) = self.begin_read();
            let _ended_or_late = timeout_at(began + timeout, reading.changed()).await;
        }
        self.state().changed.clone()
    }

    fn begin_read(self: &Arc<Self>) -> (Instant, watch::Receiver<()>) {
        let mut state = self.state();
        state.reading.take_if(|(_, reading)| reading.has_changed().is_err());
        let begin = || {
            let (origin, (running, reading)) = (Arc::clone(self), watch::channel(()));
            let _or_the_last_version = thread::Builder::new().spawn(move || {
                origin.read();
                drop(running);
            });
            (Instant::now(), reading)
        };
        state.reading.get_or_insert_with(begin).clone()
    }

    /// Reads the files. A version that has lost its CA is ignored: it may be half written, and the
    /// client would trust other servers.
    fn read(&self) {
        let latest = self.state().changed.as_ref().map_or(&self.given, |it| &it.0).clone();
        if let Ok(found) = self.given.read_again()
            && found != latest
            && (found.ca.is_some() || latest.ca.is_none())
            && let Ok(tls) = Tls::if_wanted(&found)
        {
            self.state().changed = Some((found, tls));
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
