//! The state of one session in the cluster, and the task that renews it.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use tokio::sync::watch;
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep};

use super::lease::Lease;
use super::requests::Status;
use super::stream::Stream;
use crate::calls::Calls;
use crate::claims::{SessionId, Token};
use crate::client::{Client, label};
use crate::clock::{self, usable};
use crate::command::Command;
use crate::error::{Error, Loss};
use crate::inspect::SessionInfo;
use crate::keeper::Keeper;
use crate::names;
use crate::reply::FromValue;

/// A session is renewed after its TTL divided by this number.
const RENEWAL_PARTS: u32 = 3;

/// The client tries another node after the TTL divided by this number, so that a renewal can try
/// five nodes.
const NODE_TIMEOUT_PARTS: u32 = 8;

/// The delay before a stray grant is removed. The grant may turn out to have been released before
/// its event arrived.
const STRAY_DELAY: Duration = Duration::from_millis(100);

/// The longest reason that the cluster accepts.
const REASON_BYTES_MAX: usize = 1024;

/// What the handles of a session and its tasks share.
pub(crate) struct Core {
    pub(crate) id: SessionId,
    pub(super) ttl: Duration,
    /// The application's connection, on which tasks send lock requests and calls themselves.
    pub(crate) client: Client,
    /// The connection for lock requests while others wait. The cluster answers a request that only
    /// queues together with the next release, and the holder's reads must not wait behind it.
    queuer: Client,
    /// Counts the requests that wait in a queue: each holds a clone.
    pub(crate) waiters: Arc<()>,
    /// The connection of the stream and the renewals. Only the keeper's thread uses it.
    renewer: Client,
    pub(crate) stream: Arc<Stream>,
    pub(crate) calls: Arc<Calls>,
    pub(crate) keeper: Arc<Keeper>,
    pub(super) task: OnceLock<AbortHandle>,
    /// When the latest confirmed renewal was sent, by `clock::now`, and its log time.
    renewed: Mutex<(Duration, Duration)>,
    owners: AtomicU64,
    is_closing: AtomicBool,
}

/// Ends the lease when the task of a session ends, for whatever reason.
struct Supervised(Arc<Core>);

impl Core {
    /// Opens a session with its stream, and starts its task.
    pub(super) async fn open(
        client: &Client,
        ttl: Duration,
        deadline: Instant,
    ) -> Result<Arc<Self>, Error> {
        let client = client.with_node_timeout(ttl / NODE_TIMEOUT_PARTS);
        let keeper = client.keeper().running();
        let keeper = keeper.map_err(|it| Error::Refused(format!("cannot start a thread: {it}")))?;
        let (id, sent) = client.open_session(ttl, &label(&client), deadline).await?;
        let stream = Arc::new(Stream::new(id, Lease::until(sent + usable(ttl))));
        let (task, renewed, owners, is_closing, waiters) = Default::default();
        let (renewer, calls) = (client.subscribing(stream.clone()), Calls::new(id));
        let core = Self {
            id,
            ttl,
            queuer: client.apart(),
            waiters,
            client,
            renewer,
            stream,
            calls,
            keeper,
            task,
            renewed,
            owners,
            is_closing,
        };
        let core = Arc::new(core);
        match core.synchronize(deadline).await {
            // After a long pause of this process, the caller gets a session that is lost.
            Ok(()) | Err(Error::Lost(_)) => {}
            Err(error) => return Err(core.client.unavailable(error)),
        }
        let task = core.keeper.runtime.spawn(Supervised(Arc::clone(&core)).run());
        core.task.get_or_init(|| task.abort_handle());
        Ok(core)
    }

    pub(crate) fn lease(&self) -> &Lease {
        &self.stream.lease
    }

    /// The client that sends the next lock request.
    pub(crate) fn requester(&self) -> &Client {
        if Arc::strong_count(&self.waiters) > 1 { &self.queuer } else { &self.client }
    }

    /// An owner that no other request has had, or will have.
    pub(crate) fn owner(&self, label: &str) -> String {
        format!("{label}#{}.{}", self.id, self.owners.fetch_add(1, Ordering::Relaxed))
    }

    /// A time by `clock::now` that is not later than the moment when the log reaches `log_time`.
    pub(crate) fn local_time(&self, log_time: Duration) -> Duration {
        let (sent, renewed) = *self.renewed.lock().unwrap_or_else(PoisonError::into_inner);
        sent.saturating_add(log_time).saturating_sub(renewed)
    }

    /// Sends a renewal on the stream's connection, and waits for the reply. All earlier events have
    /// arrived by then.
    pub(crate) async fn synchronize(self: &Arc<Self>, deadline: Instant) -> Result<(), Error> {
        let core = Arc::clone(self);
        self.keeper.run(async move { core.renew(deadline).await }).await
    }

    /// Ends the lease if `error` says that the session is over.
    pub(crate) fn note(&self, error: Error) -> Error {
        if error == Error::Lost(Loss::Ended) {
            self.lease().end(Loss::Ended, "");
        }
        error
    }

    /// The wait after a failed command. A denial or a refused certificate lasts until an operator
    /// intervenes, so it is tried only a few times before the session ends.
    pub(crate) fn pause(&self, error: &Error) -> Duration {
        let lasts = error.is_denied() || error.is_tls();
        if lasts { self.ttl / NODE_TIMEOUT_PARTS } else { self.client.options().backoff_min }
    }

    /// `LOCK.RELEASE` for a grant of this session.
    pub(crate) fn release(&self, name: &[u8], token: Token) -> Command {
        let release = Command::new("LOCK.RELEASE").arg(name).arg(token.to_string());
        release.arg("SESSION").arg(self.id.to_string())
    }

    /// Cancels a request, or releases its grant, until the cluster has answered or the session is
    /// closed. Runs on the keeper's thread.
    pub(crate) async fn give_up(
        &self,
        (name, owner): (&[u8], &str),
        release: Option<&Command>,
        status: &watch::Sender<Status>,
    ) -> Option<Token> {
        while !self.is_closing.load(Ordering::Relaxed) {
            let error = match self.withdraw(name, owner, release).await {
                Ok(released) => return released,
                Err(error) => error,
            };
            if error.lacks_right() {
                status.send_modify(|status| status.is_stuck = true);
                // Only the end of the session frees such a lock.
                if self.stream.requests.are_all_stuck() {
                    self.lease().end(Loss::Ended, "its user may not release its locks");
                    let _or_by_its_ttl = self.close("denied: the user may not release").await;
                }
            } else if !error.is_passing() && self.lease().remaining().is_err() {
                break;
            }
            sleep(self.pause(&error).max(self.client.options().backoff_max)).await;
        }
        None
    }

    /// Ends the session, with a `reason` for the history of its locks. Runs on the keeper's thread.
    pub(super) async fn close(&self, reason: &str) -> Result<(), Error> {
        self.is_closing.store(true, Ordering::Relaxed);
        let close = Command::new("SESSION.CLOSE").arg(self.id.to_string());
        let close = close.args(["REASON", &reason[..reason.floor_char_boundary(REASON_BYTES_MAX)]]);
        match self.renewer.repeat(&close).await.result.map_err(Error::or_loss) {
            Ok(_) | Err(Error::Lost(_)) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Why the session is closed, if that happens now.
    pub(super) fn close_reason(&self) -> String {
        match self.lease().remaining() {
            Err(Loss::Unconfirmed) => format!("outage: {}", self.lease().cause()),
            Ok(_) | Err(_) => "shutdown: the program has closed its session".to_owned(),
        }
    }

    /// Ends the lease for the application. Returns whether the session has yet to be closed.
    pub(super) fn begin_closing(&self) -> bool {
        self.lease().end(Loss::Ended, "");
        !self.is_closing.swap(true, Ordering::Relaxed)
    }

    /// Sends `release`, or else cancels the request and releases the grant that this finds.
    async fn withdraw(
        &self,
        name: &[u8],
        owner: &str,
        release: Option<&Command>,
    ) -> Result<Option<Token>, Error> {
        let (mut token, mut release) = (None, release.cloned());
        if release.is_none() {
            let cancel = Command::new("LOCK.CANCEL").arg(name).arg(owner);
            token = FromValue::from_value(self.renewer.repeat(&cancel).await.result?)?;
            release = token.map(|token| self.release(name, token));
        }
        let Some(release) = release else { return Ok(None) };
        match self.renewer.repeat(&release).await.result.map_err(Error::or_loss) {
            Ok(_) | Err(Error::Lost(_)) => Ok(token),
            Err(error) => Err(error),
        }
    }

    async fn renew(&self, deadline: Instant) -> Result<(), Error> {
        self.lease().remaining().map_err(Error::Lost)?;
        self.client.addresses().iter().for_each(|node| names::prefetch(node));
        let renewal = self.calls.renewal().arg("WITHTIME");
        let renewed = self.renewer.repeat_until(&renewal, deadline).await;
        let time = u64::from_value(renewed.result.map_err(|it| self.note(it.or_loss()))?)?;
        self.lease().extend(renewed.sent + usable(self.ttl));
        let mut latest = self.renewed.lock().unwrap_or_else(PoisonError::into_inner);
        *latest = (renewed.sent, Duration::from_millis(time)).max(*latest);
        Ok(())
    }

    /// Renews when that is due, and at once after the stream has broken, which begins a new one.
    async fn keep_renewing(&self) {
        let due = usable(self.ttl) - self.ttl / RENEWAL_PARTS;
        let mut took_before = Duration::ZERO;
        loop {
            tokio::select! {
                _ = self.lease().ending(due) => {}
                () = self.stream.broken.notified() => {
                    sleep(self.client.options().backoff_min.min(due / RENEWAL_PARTS)).await;
                }
            }
            if self.lease().cause().is_empty() {
                self.lease()
                    .blame(format!("no answer from {}", self.client.addresses().join(", ")));
            }
            let began = clock::now();
            match self.renew(self.client.deadline()).await {
                Ok(()) => {
                    // One slow renewal indicates a failover. Two in a row indicate network latency.
                    let took = clock::now().saturating_sub(began);
                    let usual = (took.min(took_before) * 2).min(self.ttl / RENEWAL_PARTS);
                    let clients = [&self.renewer, &self.client, &self.queuer];
                    clients.iter().for_each(|it| it.note_usual(usual));
                    took_before = took;
                }
                Err(error) => {
                    let nodes = self.client.addresses().join(", ");
                    self.lease().blame(format!("{error} (the nodes are {nodes})"));
                    sleep(self.pause(&error)).await;
                    self.stream.broken.notify_one();
                }
            }
        }
    }

    /// Withdraws the requests that the cluster has executed after the application abandoned them.
    async fn remove_strays(&self) {
        let requests = &self.stream.requests;
        loop {
            requests.stray_found.notified().await;
            sleep(STRAY_DELAY).await;
            if requests.take_strays() {
                while let Err(error) = self.withdraw_strays().await {
                    sleep(self.pause(&error).max(STRAY_DELAY)).await;
                }
            }
        }
    }

    /// Finds the strays with `SESSION.INFO`, because an event does not name its lock.
    async fn withdraw_strays(&self) -> Result<(), Error> {
        let info = Command::new("SESSION.INFO").arg(self.id.to_string());
        let info = SessionInfo::read(self.id, self.renewer.repeat(&info).await.result?)?;
        for claim in info.claims.iter().filter(|it| !self.stream.requests.contains(&it.owner)) {
            if let Some(name) = claim.names.first() {
                self.withdraw(name, &claim.owner, None).await?;
            }
        }
        Ok(())
    }
}

impl Supervised {
    async fn run(self) {
        tokio::select! {
            _ = self.0.lease().ending(Duration::ZERO) => {}
            () = self.0.keep_renewing() => {}
            () = self.0.remove_strays() => {}
        }
    }
}

impl Drop for Supervised {
    fn drop(&mut self) {
        self.0.lease().end(Loss::Unconfirmed, "the task that renews the session has ended");
        self.0.calls.lose();
    }
}
