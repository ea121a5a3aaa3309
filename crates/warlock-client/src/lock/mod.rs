//! Requesting a lock.

mod guard;
mod hold;
mod once;
mod reporter;
mod request;
mod section;

use std::time::Duration;

use tokio::time::{Instant, sleep, timeout, timeout_at};
use warlock_resp::text::escape;

pub use self::guard::Guard;
pub use self::once::Turn;
use self::request::{Answer, Request, Wait};
pub use self::section::Section;
use crate::client::label;
use crate::clock;
use crate::command::Command;
use crate::error::{Error, Loss};
use crate::limits::TIME_LIMIT_MAX;
use crate::session::Session;

/// How long a request that has timed out may take to look up the holder.
const OBSTACLE_TIMEOUT: Duration = Duration::from_secs(1);

/// A lock that can be requested any number of times; from [`Session::lock`].
///
/// Each request is a contender of its own, also within one session: a task that requests a lock
/// that it holds waits for itself. A request whose future is dropped gives up its queue position,
/// and the lock if that was granted meanwhile.
#[derive(Clone, Debug)]
#[must_use = "a lock is requested by `wait` or `try_acquire`"]
pub struct Lock {
    session: Session,
    name: Vec<u8>,
    others: Vec<Vec<u8>>,
    reads: Vec<Vec<u8>>,
    mode: Mode,
    label: String,
    max_hold: Option<Duration>,
    /// The period of a job that runs once.
    period: Option<Duration>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Mode {
    Exclusive,
    Shared,
    Permits(u32),
}

impl Session {
    /// The lock of this name, exclusive by default. Nothing is sent yet.
    pub fn lock(&self, name: impl AsRef<[u8]>) -> Lock {
        Lock::new(self.clone(), name.as_ref(), label(self.client()))
    }
}

impl Lock {
    pub(crate) fn new(session: Session, name: &[u8], label: String) -> Self {
        let (name, others, mode) = (name.to_vec(), Vec::new(), Mode::Exclusive);
        Self { session, name, others, reads: Vec::new(), mode, label, max_hold: None, period: None }
    }

    /// Shares the lock with any number of other shared holders, as a read lock.
    pub fn shared(self) -> Self {
        Self { mode: Mode::Shared, ..self }
    }

    /// Allows up to `count` holders, as a semaphore. If holders pass different counts, the
    /// smallest one applies. The count is at least 1.
    pub fn permits(self, count: u32) -> Self {
        Self { mode: Mode::Permits(count), ..self }
    }

    /// Adds `name` to the names to lock. All names are granted together, under one token and
    /// without deadlock.
    pub fn also(mut self, name: impl AsRef<[u8]>) -> Self {
        self.others.push(name.as_ref().to_vec());
        self
    }

    /// Names a key that the [section](Guard::section) will read, of at most 16. Its value comes
    /// with the grant, so that the first `GET` of it needs no round trip. That `GET` returns the
    /// value at the time of the grant, unless the guard has written since.
    pub fn reads(mut self, key: impl AsRef<[u8]>) -> Self {
        self.reads.push(key.as_ref().to_vec());
        self
    }

    /// Limits each hold, so that a holder that is stuck does not keep the lock for ever. After
    /// `limit` its guard is [lost](Guard::lost), and a tenth of the TTL later the cluster frees the
    /// lock. The limit counts from the grant, however late the holder hears of that.
    pub fn max_hold(self, limit: Duration) -> Self {
        let max_hold = (limit <= TIME_LIMIT_MAX).then(|| limit.max(Duration::from_millis(1)));
        Self { max_hold, ..self }
    }

    /// Takes the lock if that is possible now. `None`: others hold it, or wait for it. During a
    /// failover this may take a second.
    ///
    /// # Errors
    /// As for [`wait_for`](Self::wait_for).
    pub async fn try_acquire(&self) -> Result<Option<Guard>, Error> {
        self.wait_for(Duration::ZERO).await
    }

    /// Waits in the queue, through any outage. The position survives node failures. If the session
    /// is lost, the request queues again.
    ///
    /// # Errors
    /// [`Error::Server`] if the request is refused. [`Error::Lost`] if the session is closed, or if
    /// the [longest hold](Self::max_hold) has passed before the grant arrives.
    pub async fn wait(&self) -> Result<Guard, Error> {
        Ok(self.acquire(Wait::UNLIMITED).await?.into_guard().expect("only a limit ends a wait"))
    }

    /// Waits like [`wait`](Self::wait), for at most `limit`, which includes connecting and outages.
    /// The cluster enforces the limit too. `None`: the cluster has answered, and the lock was not
    /// free in that time. Getting that answer may take a second more.
    ///
    /// # Errors
    /// [`Error::Connect`] or [`Error::Refused`] if the cluster has not answered in time. The
    /// session then cancels the request, and releases any grant. Otherwise as for `wait`.
    pub async fn wait_for(&self, limit: Duration) -> Result<Option<Guard>, Error> {
        self.acquire(Wait::new(limit, self.session.client())).await.map(Turn::into_guard)
    }

    /// Waits like [`wait_for`](Self::wait_for), but a timeout is an error that names the holder.
    ///
    /// # Errors
    /// [`Error::Refused`] if the lock was not granted in that time. It may take a second more to
    /// find the holder. Otherwise as for [`wait`](Self::wait).
    pub async fn acquire_within(&self, limit: Duration) -> Result<Guard, Error> {
        if let Some(guard) = self.wait_for(limit).await? {
            return Ok(guard);
        }
        let obstacle = timeout(OBSTACLE_TIMEOUT, self.obstacle()).await.ok().flatten();
        let (name, holder) = obstacle.unwrap_or_else(|| (&self.name, String::new()));
        let name = escape(name);
        Err(Error::Refused(format!("the lock {name} was not free within {limit:?}{holder}")))
    }

    /// The first name that is held, and a description of its holder for an error message.
    async fn obstacle(&self) -> Option<(&Vec<u8>, String)> {
        for name in [&self.name].into_iter().chain(&self.others) {
            let lock = self.session.client().lock_info(name).await.ok()?;
            if let Some(holder) = lock.obstacle() {
                return Some((name, format!(": {holder}")));
            }
        }
        None
    }

    /// Makes a request in each session, until one of them has an outcome.
    async fn acquire(&self, wait: Wait) -> Result<Turn, Error> {
        let (client, requested) = (self.session.client(), clock::now());
        loop {
            let error = match self.session.current(wait.deadline(client)).await {
                Ok(core) => {
                    let mut request = Request::new(self, core);
                    match request.run(self, wait).await {
                        Ok(Answer::Busy) => return Ok(Turn::Busy),
                        Ok(Answer::Done) => return Ok(Turn::Done),
                        Ok(Answer::Granted(grant)) => {
                            let guard = Guard::new(self, request, grant, requested);
                            return self.accept(guard, wait).await.map(Turn::Granted);
                        }
                        Err(error) => error,
                    }
                }
                Err(error) => error,
            };
            let is_lost = matches!(error, Error::Lost(_)) && !self.session.is_closed();
            if !is_lost && !error.is_passing() {
                return Err(error);
            }
            let next = Instant::now() + client.options().backoff_min;
            if wait.is_over(next) {
                let error = if is_lost { Error::Refused(error.to_string()) } else { error };
                return Err(error.before_sending());
            }
            sleep(next - Instant::now()).await;
        }
    }

    /// Refuses a grant that arrives after its longest hold.
    async fn accept(&self, guard: Guard, wait: Wait) -> Result<Guard, Error> {
        let overdue = Error::Lost(Loss::HeldTooLong);
        if guard.require_held().as_ref() != Err(&overdue) {
            return Ok(guard);
        }
        let _or_later = timeout_at(wait.deadline(self.session.client()), guard.release()).await;
        Err(overdue)
    }

    /// Builds `LOCK.ACQUIRE`. With a `queue` time of zero, the request waits without a limit.
    fn command(&self, request: &Request, queue: Option<Duration>) -> Command {
        let milliseconds =
            |time: Duration| u64::try_from(time.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX);
        let command = Command::new("LOCK.ACQUIRE").arg(&self.name).arg(&request.owner);
        let mut command = command.arg("SESSION").number(request.core.id.0);
        command = match self.mode {
            Mode::Exclusive => command,
            Mode::Shared => command.arg("SHARED"),
            Mode::Permits(count) => command.arg("PERMITS").number(count.into()),
        };
        for (option, time) in [("QUEUE", queue), ("HOLD", self.max_hold), ("ONCE", self.period)] {
            if let Some(time) = time {
                command = command.arg(option).number(milliseconds(time));
            }
        }
        if request.wants_values {
            command = self.reads.iter().fold(command, |command, key| command.arg("READ").arg(key));
        }
        command.args((!self.others.is_empty()).then_some("ALSO")).args(&self.others)
    }
}
