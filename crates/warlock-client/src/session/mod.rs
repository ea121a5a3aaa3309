//! Sessions: the holders of locks.

mod core;
mod lease;
mod open;
mod requests;
mod stream;

use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;

pub(crate) use self::core::Core;
pub(crate) use self::requests::{End, Grant, GrantValues, Status};
use crate::claims::SessionId;
use crate::client::Client;
use crate::error::{Error, Loss};
use crate::limits::{SESSION_TTL_MAX, SESSION_TTL_MIN};

/// The holder of locks. It is renewed in the background, and its locks are released when it ends.
///
/// Clones are the same session, and any number of tasks may share it. It is closed when the last
/// clone and the last of its [guards](crate::Guard) are dropped.
///
/// A lost session never recovers, and neither do its locks. Its waiters queue again in a
/// replacement, which also serves later requests and is closed together with this session.
///
/// The renewals have a connection of their own, which a thread of the client serves. So neither
/// other commands nor a blocked runtime delay them. The thread ends with the client's last session.
#[derive(Clone)]
pub struct Session(Arc<Shared>);

struct Shared {
    first: Arc<Core>,
    /// The session for new requests: the first one, or its latest replacement.
    current: Mutex<Arc<Core>>,
    /// Held while a replacement is opened.
    replacing: tokio::sync::Mutex<()>,
    is_closed: watch::Sender<bool>,
    _rare_surveys: Option<Arc<()>>,
}

impl Client {
    /// Opens a session that lasts for `ttl` after each renewal, in whole milliseconds.
    ///
    /// The TTL is how long others wait for the locks of a process that has died. The session
    /// survives an outage of half the TTL. A node that has not replied within an eighth of it is
    /// left if another one replies first. Ten seconds suit most uses.
    ///
    /// # Errors
    /// As for [`call`](Self::call); [`Error::Usage`] for a TTL beyond the [limits](crate::limits),
    /// and for a cluster that [needs an upgrade](Error::needs_upgrade).
    pub async fn session(&self, ttl: Duration) -> Result<Session, Error> {
        self.session_within(ttl, self.options().call_timeout).await
    }

    /// Opens a session like [`session`](Self::session), within `timeout`.
    ///
    /// # Errors
    /// As for `session`.
    pub async fn session_within(&self, ttl: Duration, timeout: Duration) -> Result<Session, Error> {
        if !(SESSION_TTL_MIN..=SESSION_TTL_MAX).contains(&ttl) {
            return Err(Error::Usage("the TTL of a session is from 100 ms to a day"));
        }
        let first = Core::open(self, ttl, Instant::now() + timeout).await?;
        let (current, (replacing, is_closed)) = (Mutex::new(first.clone()), Default::default());
        let _rare_surveys = self.enter_session();
        Ok(Session(Arc::new(Shared { first, current, replacing, is_closed, _rare_surveys })))
    }
}

impl Session {
    /// Ends the session for all its clones, and releases its locks. Its waiters fail.
    ///
    /// # Errors
    /// If the cluster did not confirm it. The session then ends with its TTL.
    pub async fn close(&self) -> Result<(), Error> {
        let reason = self.0.current().close_reason();
        self.close_with_reason(reason).await
    }

    /// Ends the session like [`close`](Self::close). The history shows the first 1,024 bytes of
    /// `reason` for each lock that is still held.
    ///
    /// # Errors
    /// As for `close`.
    pub async fn close_with_reason(&self, reason: String) -> Result<(), Error> {
        let core = {
            let current = self.0.current();
            self.0.is_closed.send_replace(true);
            Arc::clone(&current)
        };
        core.begin_closing();
        self.0.first.keeper.run(async move { core.close(&reason).await }).await
    }

    /// The session id, as for `SET key value SESSION id`. Take locks by [`lock`](Self::lock) only:
    /// the session releases any other lock that is held under this id.
    #[must_use]
    pub fn id(&self) -> SessionId {
        self.0.first.id
    }

    /// How much longer the session is certain to last without another renewal; zero when it is
    /// lost.
    #[must_use]
    pub fn remaining(&self) -> Duration {
        self.0.first.lease().remaining().unwrap_or_default()
    }

    /// Completes when the session is lost or closed. Safe to cancel.
    pub async fn lost(&self) -> Loss {
        self.0.first.lease().ending(Duration::ZERO).await
    }

    /// Ends the task that renews the session, as a panic would. Only for Warlock's own tests.
    #[doc(hidden)]
    pub fn abort_renewals(&self) {
        self.0.current().task.get().into_iter().for_each(|task| task.abort());
    }

    pub(crate) fn client(&self) -> &Client {
        &self.0.first.client
    }

    /// The session for a new request, which is opened if the last one is lost.
    pub(crate) async fn current(&self, deadline: Instant) -> Result<Arc<Core>, Error> {
        let usable = || Some(self.0.current().clone()).filter(|it| it.lease().remaining().is_ok());
        if let Some(core) = usable() {
            return Ok(core);
        }
        let replace = async {
            let late = |_| Error::Refused("no session could be opened in time".to_owned());
            let replacing = tokio::time::timeout_at(deadline, self.0.replacing.lock()).await;
            let _replacing = replacing.map_err(late)?;
            if let Some(core) = usable() {
                return Ok(core);
            }
            let core = Core::open(self.client(), self.0.first.ttl, deadline).await?;
            let mut current = self.0.current();
            if self.is_closed() {
                close_later(&core);
            } else {
                // The requests of a lost session would stay ahead in their queues until it expires.
                close_later(&current);
                *current = Arc::clone(&core);
            }
            Ok(core)
        };
        let mut is_closed = self.0.is_closed.subscribe();
        tokio::select! {
            biased;
            _ = is_closed.wait_for(|it| *it) => Err(Error::Lost(Loss::Ended)),
            result = replace => result,
        }
    }

    pub(crate) fn is_closed(&self) -> bool {
        *self.0.is_closed.borrow()
    }
}

impl Shared {
    fn current(&self) -> MutexGuard<'_, Arc<Core>> {
        self.current.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Shared {
    fn drop(&mut self) {
        close_later(&self.current());
    }
}

impl fmt::Debug for Session {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Session {{ id: {}, remaining: {:?} }}", self.id(), self.remaining())
    }
}

/// Closes a session in the background. If that fails, the session ends with its TTL.
fn close_later(core: &Arc<Core>) {
    let reason = core.close_reason();
    if core.begin_closing() {
        let closing = Arc::clone(core);
        core.keeper.runtime.spawn(async move { closing.close(&reason).await });
    }
}
