//! Requesting and holding a lock.

mod hold_limit;
mod section;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use warlock_resp::Value;
use warlock_resp::text::escape;

use self::hold_limit::HoldLimit;
pub use self::section::Section;
use crate::claims::Token;
use crate::clock;
use crate::command::Command;
use crate::error::{Error, Loss};
use crate::ledger::Fate;
use crate::reply::FromValue;
use crate::session::Session;

/// How long a request that has given up looks for the holder.
const OBSTACLE_PATIENCE: Duration = Duration::from_secs(1);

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
    mode: Mode,
    label: String,
    max_hold: Option<Duration>,
}

#[derive(Clone, Copy, Debug)]
enum Mode {
    Exclusive,
    Shared,
    Permits(u32),
}

/// A lock that is held, and knows how long it may be relied on.
///
/// When it is dropped the lock is released in the background. Call [`release`](Self::release)
/// before the program exits, or other clients must wait for the TTL of its session.
#[must_use = "a guard that is dropped releases its lock"]
pub struct Guard {
    request: Request,
    token: Token,
    limit: Option<HoldLimit>,
}

/// One contender, from before its first command until its guard or its future is dropped.
struct Request {
    session: Session,
    name: Vec<u8>,
    owner: String,
    fate: watch::Sender<Fate>,
    /// Whether the cluster has answered that it has nothing of this owner.
    is_settled: bool,
}

impl Lock {
    pub(crate) fn new(session: Session, name: &[u8], label: String) -> Self {
        let (name, others, mode) = (name.to_vec(), Vec::new(), Mode::Exclusive);
        Self { session, name, others, mode, label, max_hold: None }
    }

    /// Shares the lock with any number of other shared holders, as a read lock.
    pub fn shared(self) -> Self {
        Self { mode: Mode::Shared, ..self }
    }

    /// Allows up to `count` holders, as a semaphore. All must pass the same count, at least 1.
    pub fn permits(self, count: u32) -> Self {
        Self { mode: Mode::Permits(count), ..self }
    }

    /// Also locks `name`. All names are granted together, under one token and without deadlock.
    pub fn also(mut self, name: impl AsRef<[u8]>) -> Self {
        self.others.push(name.as_ref().to_vec());
        self
    }

    /// Limits each hold, so that a holder that is stuck does not keep the lock for ever. After
    /// `limit` its guard is [lost](Guard::lost), and a tenth of the TTL later the lock is released.
    pub fn max_hold(self, limit: Duration) -> Self {
        Self { max_hold: Some(limit), ..self }
    }

    /// Takes the lock if that is possible now. `None`: others hold it, or wait for it.
    ///
    /// # Errors
    /// [`Error::Lost`] if the session is lost; otherwise as of
    /// [`Client::call`](crate::Client::call). If a request with an unknown outcome is granted
    /// later, the session releases the lock.
    pub async fn try_acquire(&self) -> Result<Option<Guard>, Error> {
        let mut request = self.request();
        let was_granted = request.ask(&self.command(&request, &[])).await?;
        request.is_settled = !was_granted;
        request.take().map(|token| request.into_guard(token, self.max_hold)).transpose()
    }

    /// Waits in the queue for as long as the session lasts. The position survives node failures.
    ///
    /// # Errors
    /// [`Error::Lost`] if the session is lost, [`Error::Server`] if the request is refused.
    pub async fn wait(&self) -> Result<Guard, Error> {
        let request = self.request();
        let token = request.wait(&self.command(&request, &["QUEUE", "0"])).await?;
        request.into_guard(token, self.max_hold)
    }

    /// As [`wait`](Self::wait), for at most `limit`. `None`: it was not granted in that time, and
    /// the request is cancelled in the background. To avoid waiting, use
    /// [`try_acquire`](Self::try_acquire).
    ///
    /// # Errors
    /// As for [`wait`](Self::wait).
    pub async fn wait_for(&self, limit: Duration) -> Result<Option<Guard>, Error> {
        timeout(limit, self.wait()).await.ok().transpose()
    }

    /// As [`wait_for`](Self::wait_for), but giving up is an error that names the holder.
    ///
    /// # Errors
    /// [`Error::Refused`] if the lock was not granted in that time. It may take a second more to
    /// find the holder. Otherwise as for [`wait`](Self::wait).
    pub async fn acquire_within(&self, limit: Duration) -> Result<Guard, Error> {
        let guard =
            if limit.is_zero() { self.try_acquire().await } else { self.wait_for(limit).await };
        if let Some(guard) = guard? {
            return Ok(guard);
        }
        let obstacle = timeout(OBSTACLE_PATIENCE, self.obstacle()).await.ok().flatten();
        let (name, holder) = obstacle.unwrap_or_else(|| (&self.name, String::new()));
        let name = escape(name);
        Err(Error::Refused(format!("the lock {name} was not free within {limit:?}{holder}")))
    }

    /// The first name that is held, and the end of a message about that.
    async fn obstacle(&self) -> Option<(&Vec<u8>, String)> {
        for name in [&self.name].into_iter().chain(&self.others) {
            let lock = self.session.core.application.lock_info(name).await.ok()?;
            if let Some(holder) = lock.obstacle() {
                return Some((name, format!(": {holder}")));
            }
        }
        None
    }

    fn request(&self) -> Request {
        let owner = self.session.core.owner(&self.label);
        let fate = self.session.core.ledger.enter(&owner);
        let (session, name) = (self.session.clone(), self.name.clone());
        Request { session, name, owner, fate, is_settled: false }
    }

    fn command(&self, request: &Request, waiting: &[&str]) -> Command {
        let core = &self.session.core;
        let command = Command::new("LOCK.ACQUIRE").arg(&self.name).arg(&request.owner);
        let notify = core.ledger.is_subscribed().then_some(["NOTIFY", &core.channel]);
        let command = command.args(["SESSION", &core.id.to_string()]);
        let command = command.args(notify.into_iter().flatten());
        let command = match self.mode {
            Mode::Exclusive => command,
            Mode::Shared => command.arg("SHARED"),
            Mode::Permits(count) => command.arg("PERMITS").arg(count.to_string()),
        };
        let also = (!self.others.is_empty()).then_some("ALSO");
        command.args(waiting).args(also).args(&self.others)
    }
}

impl Guard {
    /// Releases the lock.
    ///
    /// # Errors
    /// [`Error::Lost`] if the lock was already lost. After any other error the session keeps
    /// trying.
    pub async fn release(mut self) -> Result<(), Error> {
        let is_overdue = clock::now() >= self.hold_end();
        let Request { session, name, owner, .. } = &self.request;
        let result = session.core.give_up(name, owner, Some(self.token)).await;
        self.request.is_settled = matches!(result, Ok(()) | Err(Error::Lost(_)));
        if is_overdue { Err(Error::Lost(Loss::HeldTooLong)) } else { result }
    }

    /// As [`query_once`](Self::query_once), and releases the lock in the same step, which saves a
    /// round trip.
    ///
    /// # Errors
    /// As for `query_once`. The lock is released all the same, if necessary in the background.
    pub async fn release_after<T: FromValue>(mut self, command: &Command) -> Result<T, Error> {
        match self.commit(std::slice::from_ref(command)).await?.pop() {
            Some(Value::Error(text)) => Err(self.judge(Error::Server(text))),
            reply => T::from_value(reply.unwrap_or(Value::Null)),
        }
    }

    /// The fencing token. Hand it to whatever the lock protects.
    #[must_use]
    pub const fn token(&self) -> Token {
        self.token
    }

    /// How much longer the lock is held without another renewal, unless it is force-released; zero
    /// if it is lost. Sends no request.
    #[must_use]
    pub fn remaining(&self) -> Duration {
        let allowed = self.hold_end().saturating_sub(clock::now());
        match self.request.fate.borrow().loss(self.token) {
            Some(_) => Duration::ZERO,
            None => self.request.session.remaining().min(allowed),
        }
    }

    /// Whether any time [remains](Self::remaining). Once it is `false`, it stays so.
    #[must_use]
    pub fn is_held(&self) -> bool {
        !self.remaining().is_zero()
    }

    /// Completes when the lock must not be relied on any more. Safe to cancel.
    pub async fn lost(&self) -> Loss {
        self.ending(Duration::ZERO).await
    }

    /// As [`lost`](Self::lost), but already when no more than `margin` remains: for work that
    /// takes time to stop. More than half of the TTL remains while renewals succeed.
    pub async fn ending(&self, margin: Duration) -> Loss {
        let mut fate = self.request.fate.subscribe();
        let warning = self.hold_end().saturating_sub(margin);
        loop {
            if let Some(loss) = fate.borrow_and_update().loss(self.token) {
                return loss;
            }
            tokio::select! {
                loss = self.request.session.core.ledger.ending(margin) => return loss,
                () = clock::reach(warning), if self.limit.is_some() => return Loss::HeldTooLong,
                _ = fate.changed() => {}
            }
        }
    }

    /// Executes a command only if the lock is held at that moment. Pauses of this process and
    /// errors of its clock do not affect this check. A [read](Command::is_read) takes no round of
    /// the log, and no earlier exactly-once call that has failed takes effect after it.
    ///
    /// # Errors
    /// [`Error::Lost`] if it is not; else as for [`Client::query`](crate::Client::query).
    pub async fn query<T: FromValue>(&self, command: &Command) -> Result<T, Error> {
        if command.is_read() {
            return self.read(command).await;
        }
        let guarded = self.guarded(command)?;
        self.request.session.core.application.query(&guarded).await.map_err(|it| self.judge(it))
    }

    /// As [`query`](Self::query), and repeated until its outcome is known, as by
    /// [`Client::call_once`](crate::Client::call_once).
    ///
    /// # Errors
    /// [`Error::Lost`] if the lock is not held; else as for
    /// [`Client::query_once`](crate::Client::query_once).
    pub async fn query_once<T: FromValue>(&self, command: &Command) -> Result<T, Error> {
        if command.is_read() {
            return self.read(command).await;
        }
        let guarded = self.guarded(command)?;
        let client = &self.request.session.core.application;
        client.query_once(&guarded).await.map_err(|it| self.judge(it))
    }

    /// Asks the cluster whether the lock is held.
    ///
    /// # Errors
    /// [`Error::Lost`] if it is not; else as for [`Client::call`](crate::Client::call).
    pub async fn check(&self) -> Result<(), Error> {
        let checked = self.request.session.core.repeat(&self.command("LOCK.CHECK")).await;
        checked.result.map(drop).map_err(|error| self.judge(error))
    }

    async fn read<T: FromValue>(&self, command: &Command) -> Result<T, Error> {
        let client = &self.request.session.core.application;
        client.settle().await?;
        let reply = client.repeat(&self.guarded(command)?).await.result;
        T::from_value(reply.map_err(|error| self.judge(error))?)
    }

    /// Executes the commands and the release as one transaction, and returns their replies.
    async fn commit(&mut self, commands: &[Command]) -> Result<Vec<Value>, Error> {
        let guarded = commands.iter().map(|it| self.guarded(it));
        let all = [Ok(Command::new("MULTI"))].into_iter().chain(guarded);
        let all = all.chain([Ok(self.command("LOCK.RELEASE"))]).collect::<Result<Vec<_>, _>>()?;
        let client = &self.request.session.core.application;
        let Value::Array(mut replies) = client.once_behind(&all, &Command::new("EXEC")).await?
        else {
            return Err(Error::Unknown("EXEC has replied with no array".to_owned()));
        };
        self.request.is_settled = !matches!(replies.pop(), Some(Value::Error(_)));
        Ok(replies)
    }

    /// After the longest hold the cluster would still execute it, until the release.
    fn guarded(&self, command: &Command) -> Result<Command, Error> {
        if clock::now() >= self.hold_end() {
            return Err(Error::Lost(Loss::HeldTooLong));
        }
        Ok(self.command("LOCK.GUARD").args(command.words()))
    }

    fn hold_end(&self) -> Duration {
        self.limit.as_ref().map_or(Duration::MAX, |limit| limit.end)
    }

    fn command(&self, name: &str) -> Command {
        Command::new(name).arg(&self.request.name).arg(self.token.to_string())
    }

    /// A guarded command can be refused for another token or session, which is its own affair.
    fn judge(&self, error: Error) -> Error {
        let own = format!("FENCED token {} ", self.token);
        if !matches!(&error, Error::Server(text) if text.starts_with(&own)) {
            return error;
        }
        self.request.fate.send_modify(|fate| fate.end(self.token, Loss::Revoked));
        Error::Lost(Loss::Revoked)
    }
}

impl Request {
    async fn wait(&self, command: &Command) -> Result<Token, Error> {
        let core = &self.session.core;
        let mut fate = self.fate.subscribe();
        loop {
            self.fate.send_modify(|fate| fate.is_adrift = false);
            match self.ask(command).await {
                Ok(true) => {}
                Ok(false) => tokio::select! {
                    loss = self.session.lost() => return Err(Error::Lost(loss)),
                    _ = fate.wait_for(|fate| fate.is_adrift || fate.grant().is_some()) => {}
                },
                Err(error) if error.is_passing() => sleep(core.pause(&error)).await,
                Err(error) => return Err(error),
            }
            if let Some(token) = self.take() {
                return Ok(token);
            }
        }
    }

    /// Sends the request until there is an answer, and says whether that is a grant.
    async fn ask(&self, command: &Command) -> Result<bool, Error> {
        let core = &self.session.core;
        let reply = loop {
            let asked = tokio::select! {
                biased;
                loss = self.session.lost() => return Err(Error::Lost(loss)),
                asked = core.repeat(command) => asked.result,
            };
            match asked {
                // The cluster took it for the late duplicate of an earlier attempt.
                Err(Error::Server(text)) if text.starts_with("TRYAGAIN ") => {
                    sleep(core.own.options().backoff_min).await;
                }
                asked => break asked.map_err(|error| core.judge(error))?,
            }
        };
        if matches!(reply, Value::Null | Value::Simple(_)) {
            return Ok(false);
        }
        let token = Token::from_value(reply)?;
        self.fate.send_modify(|fate| fate.granted = fate.granted.max(Some(token)));
        Ok(true)
    }

    /// Settles on the grant that holds, if there is one.
    fn take(&self) -> Option<Token> {
        self.fate.send_modify(|fate| fate.taken = fate.grant());
        self.fate.borrow().taken
    }

    fn into_guard(mut self, token: Token, max_hold: Option<Duration>) -> Result<Guard, Error> {
        self.is_settled = false;
        self.session.core.ledger.remaining().map_err(Error::Lost)?;
        let limit = max_hold.map(|limit| HoldLimit::start(&self, token, limit));
        Ok(Guard { request: self, token, limit })
    }
}

impl Drop for Request {
    fn drop(&mut self) {
        let core = Arc::clone(&self.session.core);
        core.ledger.retire(&self.owner);
        if self.is_settled || core.ledger.remaining() == Err(Loss::Ended) {
            return;
        }
        let (name, owner, token) =
            (self.name.clone(), self.owner.clone(), self.fate.borrow().taken);
        self.session.core.keeper.runtime.spawn(async move {
            if core.give_up(&name, &owner, token).await.is_err() {
                core.ledger.doubt.notify_one();
            }
        });
    }
}

impl fmt::Debug for Guard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (name, token) = (self.request.name.escape_ascii(), self.token);
        write!(f, "Guard {{ name: \"{name}\", token: {token}, remaining: {:?} }}", self.remaining())
    }
}
