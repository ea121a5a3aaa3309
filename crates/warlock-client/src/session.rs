//! Sessions, and the task that keeps one alive and in agreement with the cluster.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::{sleep, timeout};

use crate::claims::{SessionId, Token, random_id};
use crate::client::{Client, Repeated, label};
use crate::clock::{self, usable};
use crate::command::Command;
use crate::error::{Error, Loss};
use crate::inspect::SessionInfo;
use crate::keeper::Keeper;
use crate::ledger::Ledger;
use crate::limits::{SESSION_TTL_MAX, SESSION_TTL_MIN};
use crate::lock::Lock;
use crate::reply::FromValue;

/// A session is renewed after one part in this many of its TTL.
const RENEWAL_PARTS: u32 = 3;

/// Another node is asked after one part in this many of the TTL, so that a renewal can try five.
const PATIENCE_PARTS: u32 = 8;

/// How often a session that may not subscribe asks what has become of its locks.
const POLL_EVERY: Duration = Duration::from_millis(100);

/// How often a session with a waiter asks in any case. No event tells of a right that was revoked.
const WAITER_POLL_EVERY: Duration = Duration::from_secs(2);

/// The holder of locks. It is renewed in the background, and its locks are released when it ends.
///
/// Clones are the same session. It is closed when the last clone and the last of its
/// [guards](crate::Guard) are dropped. A lost session never recovers: open a new one.
///
/// It has a connection of its own, which a thread of its client serves. So neither other commands
/// nor a blocked runtime delay renewals. The thread ends with the client's last session.
#[derive(Clone)]
pub struct Session {
    pub(crate) core: Arc<Core>,
    _closer: Arc<Closer>,
}

/// What handles and background tasks share.
pub(crate) struct Core {
    pub(crate) id: SessionId,
    pub(crate) ttl: Duration,
    /// For the commands of the session itself; it listens on `channel`. Only the keeper calls it.
    pub(crate) own: Client,
    /// For the commands of the application.
    pub(crate) application: Client,
    pub(crate) channel: String,
    pub(crate) ledger: Arc<Ledger>,
    pub(crate) keeper: Arc<Keeper>,
    requests: AtomicU64,
    /// The locks that the user was not allowed to release. `SESSION.INFO` may hide them.
    stuck: Mutex<BTreeMap<Token, Vec<u8>>>,
}

/// Closes the session when the application has let go of it.
struct Closer(Arc<Core>);

impl Client {
    /// Opens a session that lasts for `ttl` after each renewal, in whole milliseconds.
    ///
    /// The TTL is how long others wait for the locks of a process that has died. The session
    /// survives an outage of half the TTL. A node that has not replied within an eighth of it is
    /// left if another one replies first. Ten seconds suit most uses.
    ///
    /// # Errors
    /// As for [`call`](Self::call); [`Error::Usage`] for a TTL beyond the [limits](crate::limits).
    ///
    /// # Panics
    /// If the system has no source of random numbers.
    pub async fn session(&self, ttl: Duration) -> Result<Session, Error> {
        if !(SESSION_TTL_MIN..=SESSION_TTL_MAX).contains(&ttl) {
            return Err(Error::Usage("the TTL of a session is from 100 ms to a day"));
        }
        let ledger = Arc::new(Ledger::new());
        let channel = format!("__session__:{}", random_id());
        let own = self.listening(channel.as_bytes(), ledger.clone(), ttl / PATIENCE_PARTS);
        let open = Command::new("SESSION.OPEN").arg(ttl.as_millis().to_string());
        let keeper = self.keeper().running();
        let keeper = keeper.map_err(|it| Error::Refused(format!("cannot start a thread: {it}")))?;
        let (open, opener) = (open.arg("NAME").arg(label(self)), own.clone());
        // A session whose reply was lost holds nothing, and ends by itself.
        let opened = keeper.run(async move { opener.repeat(&open).await }).await;
        let id = SessionId::from_value(opened.result?)?;
        ledger.begin(opened.sent + usable(ttl));
        let application = self.clone();
        let (requests, stuck) = (AtomicU64::new(0), Mutex::default());
        let core =
            Arc::new(Core { id, ttl, own, application, channel, ledger, keeper, requests, stuck });
        core.keeper.runtime.spawn(Arc::clone(&core).keep());
        Ok(Session { _closer: Arc::new(Closer(Arc::clone(&core))), core })
    }
}

impl Session {
    /// The lock of this name, exclusive by default. Nothing is sent yet.
    pub fn lock(&self, name: impl AsRef<[u8]>) -> Lock {
        Lock::new(self.clone(), name.as_ref(), label(&self.core.application))
    }

    /// Ends the session for all its clones, and releases its locks.
    ///
    /// # Errors
    /// If the cluster did not confirm it. The session then ends with its TTL.
    pub async fn close(&self) -> Result<(), Error> {
        self.core.ledger.end(Loss::Ended);
        self.core.close().await
    }

    /// The session id, as for `SET key value SESSION id`. Take locks by [`lock`](Self::lock) only:
    /// the session releases any other lock that is held under this id.
    #[must_use]
    pub fn id(&self) -> SessionId {
        self.core.id
    }

    /// How much longer it is certain to last without another renewal; zero when it is lost.
    #[must_use]
    pub fn remaining(&self) -> Duration {
        self.core.ledger.remaining().unwrap_or_default()
    }

    /// Completes when it is lost or closed. Safe to cancel.
    pub async fn lost(&self) -> Loss {
        self.core.ledger.ending(Duration::ZERO).await
    }
}

impl Core {
    /// An owner that no other request has had, or will have.
    pub(crate) fn owner(&self, label: &str) -> String {
        format!("{label}#{}.{}", self.id, self.requests.fetch_add(1, Ordering::Relaxed))
    }

    /// As [`Client::repeat`], on the session's connection.
    pub(crate) async fn repeat(&self, command: &Command) -> Repeated {
        let (own, command) = (self.own.clone(), command.clone());
        self.keeper.run(async move { own.repeat(&command).await }).await
    }

    /// Ends the wait or the grant of an owner, whichever it has.
    pub(crate) async fn give_up(
        &self,
        name: &[u8],
        owner: &str,
        mut token: Option<Token>,
    ) -> Result<(), Error> {
        if token.is_none() {
            let cancel = Command::new("LOCK.CANCEL").arg(name).arg(owner);
            token = FromValue::from_value(self.repeat(&cancel).await.result?)?;
        }
        let Some(token) = token else { return Ok(()) };
        self.release(name, token).await
    }

    async fn release(&self, name: &[u8], token: Token) -> Result<(), Error> {
        let release = Command::new("LOCK.RELEASE").arg(name).arg(token.to_string());
        let released = self.repeat(&release).await;
        let result = released.result.map_err(Error::or_loss);
        match &result {
            Ok(_) | Err(Error::Lost(_)) => drop(self.stuck().remove(&token)),
            Err(error) if lacks_right(error) => drop(self.stuck().insert(token, name.to_vec())),
            Err(_) => {}
        }
        match result {
            // The attempt whose reply was lost may be what has ended it.
            Err(Error::Lost(_)) if released.was_unknown => Ok(()),
            result => result.map(drop),
        }
    }

    /// Takes note if an error says that the session is over.
    pub(crate) fn judge(&self, error: Error) -> Error {
        let error = error.or_loss();
        if error == Error::Lost(Loss::Ended) {
            self.ledger.end(Loss::Ended);
        }
        error
    }

    async fn keep(self: Arc<Self>) {
        tokio::select! {
            _ = self.ledger.ending(Duration::ZERO) => {}
            () = self.renew() => {}
            () = self.tend() => {
                self.ledger.end(Loss::Ended);
                let _or_by_its_ttl = self.close().await;
            }
        }
    }

    async fn renew(&self) {
        let renew = self.command("SESSION.RENEW");
        let due = usable(self.ttl) - self.ttl / RENEWAL_PARTS;
        let mut took_before = Duration::ZERO;
        loop {
            self.ledger.ending(due).await;
            let renewed = self.repeat(&renew).await;
            match renewed.result.map_err(|error| self.judge(error)) {
                Ok(_) => {
                    self.ledger.prolong(renewed.sent + usable(self.ttl));
                    // One slow renewal is a failover. Two in a row are distance.
                    let took = clock::now().saturating_sub(renewed.sent);
                    self.own.note_usual((took.min(took_before) * 2).min(self.ttl / RENEWAL_PARTS));
                    took_before = took;
                }
                Err(error) => sleep(self.pause(&error)).await,
            }
        }
    }

    /// Keeps in agreement with the cluster. Returns when all that the session still holds is locks
    /// that its user may not release: only the end of the session frees those.
    async fn tend(&self) {
        loop {
            let _either = timeout(self.ttl, self.doubt()).await;
            let mut pause = self.own.options().backoff_min;
            if let Err(error) = self.reconcile().await {
                let is_stuck = lacks_right(&error) && !self.stuck().is_empty();
                if is_stuck && self.ledger.beliefs().is_empty() {
                    return;
                }
                self.ledger.doubt.notify_one();
                pause = self.pause(&error);
            }
            sleep(pause).await;
        }
    }

    /// Completes when the cluster may know better than the ledger.
    async fn doubt(&self) {
        let must_poll = !self.ledger.is_subscribed();
        let period = if must_poll { POLL_EVERY } else { WAITER_POLL_EVERY };
        while timeout(period, self.ledger.doubt.notified()).await.is_err() {
            if must_poll || self.ledger.beliefs().iter().any(|(_, fate)| fate.taken.is_none()) {
                return;
            }
        }
    }

    /// The wait after a failed command. A denial or a refused certificate lasts until an operator
    /// acts, so it is tried only a few times before the session ends.
    pub(crate) fn pause(&self, error: &Error) -> Duration {
        let lasts = error.is_denied() || error.is_tls();
        if lasts { self.ttl / PATIENCE_PARTS } else { self.own.options().backoff_min }
    }

    async fn reconcile(&self) -> Result<(), Error> {
        let before = self.ledger.beliefs();
        let reply = self.repeat(&self.command("SESSION.INFO")).await.result;
        let info = SessionInfo::read(self.id, reply.map_err(|error| self.judge(error))?)?;
        for stray in self.ledger.compare(before, info.claims) {
            let Some(name) = stray.names.first() else { continue };
            unless_lost(self.give_up(name, &stray.owner, stray.token).await)?;
        }
        let stuck = self.stuck().clone();
        for (token, name) in stuck {
            unless_lost(self.release(&name, token).await)?;
        }
        Ok(())
    }

    fn stuck(&self) -> MutexGuard<'_, BTreeMap<Token, Vec<u8>>> {
        self.stuck.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn close(&self) -> Result<(), Error> {
        self.repeat(&self.command("SESSION.CLOSE")).await.result.map(drop)
    }

    fn command(&self, name: &str) -> Command {
        Command::new(name).arg(self.id.to_string())
    }
}

impl Drop for Closer {
    fn drop(&mut self) {
        let core = Arc::clone(&self.0);
        if core.ledger.remaining() != Err(Loss::Ended) {
            core.ledger.end(Loss::Ended);
            // If this fails, the session ends with its TTL.
            self.0.keeper.runtime.spawn(async move { core.close().await });
        }
    }
}

impl fmt::Debug for Session {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Session {{ id: {}, remaining: {:?} }}", self.id(), self.remaining())
    }
}

fn lacks_right(error: &Error) -> bool {
    matches!(error, Error::Server(text) if text.starts_with("NOPERM "))
}

/// A lock that is lost needs no release.
fn unless_lost(released: Result<(), Error>) -> Result<(), Error> {
    if matches!(released, Err(Error::Lost(_))) { Ok(()) } else { released }
}
