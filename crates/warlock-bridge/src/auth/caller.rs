//! The user of a request, and its way to the node.

use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::{fmt, future};

use axum_core::extract::FromRequestParts;
use http::request::Parts;
use parking_lot::Mutex;
use tokio::time::timeout;
use warlock_errors::HttpError;

use super::gateway::Gateway;
use super::header::{Shown, require_privacy};
use super::tokens::Grant;
use crate::limits::{LOGIN_WAIT_MAX, LOGIN_WAITS_MAX};
use crate::link::{
    Access, Command, Identity, IntoResult as _, Login, Peer, Pool, Reply, Script, Subscription,
    User,
};
use crate::places::Place;
use crate::problem::Problem;

/// Whoever has sent a request. The node judges each of its commands.
#[derive(Clone)]
pub struct Caller {
    pub(super) gateway: Gateway,
    pub(super) pool: Arc<Pool>,
    pub(super) token: Option<Arc<Grant>>,
    visit: Option<Visit>,
}

/// What the gateway remembers of one HTTP connection. The server makes one for each, and puts it
/// among the extensions of its requests.
///
/// Like a RESP connection, an HTTP connection has its password judged once. If it were enough that
/// another client has shown the same one, a right guess would be answered without delay (A8).
#[derive(Clone, Default)]
pub struct Visit {
    pool: Arc<Mutex<Option<Arc<Pool>>>>,
    /// The present request waits or streams for as long as its client is there.
    is_open_ended: Arc<AtomicBool>,
    seating: Option<Weak<dyn Seating>>,
}

/// The place of an HTTP connection among those of its port.
pub trait Seating: Send + Sync {
    /// Has the connection count for the user of a request, before that is executed.
    ///
    /// # Errors
    /// All connections are taken, and none gives way to this user.
    fn claim(&self, user: &Arc<str>) -> Result<(), Problem>;
}

impl Visit {
    /// That of a connection whose users are counted.
    #[must_use]
    pub fn new(seating: Weak<dyn Seating>) -> Self {
        Self { seating: Some(seating), ..Self::default() }
    }

    /// Whether the present request lasts for as long as its client is there.
    pub fn is_open_ended(&self) -> bool {
        self.is_open_ended.load(Ordering::Relaxed)
    }

    /// Sets [`Self::is_open_ended`].
    pub fn set_open_ended(&self, is: bool) {
        self.is_open_ended.store(is, Ordering::Relaxed);
    }
}

impl Caller {
    /// Runs a command that changes nothing. It never waits behind writes, and never gives 504.
    ///
    /// # Errors
    /// The reply is an error, or there is none.
    pub async fn read(&self, command: Command) -> Result<Reply, Problem> {
        self.noted(self.ask(Access::Read, command).await)
    }

    /// Runs a command that does not block.
    ///
    /// # Errors
    /// The reply is an error, or there is none.
    pub async fn write(&self, command: Command) -> Result<Reply, Problem> {
        self.noted(self.ask(Access::Write, command).await)
    }

    /// Runs commands without others between them, and returns one reply for each, errors included.
    /// They must not block, and must leave the state of their connection as it was.
    ///
    /// # Errors
    /// A reply is missing.
    pub async fn pipeline(
        &self,
        access: Access,
        commands: Vec<Command>,
    ) -> Result<Vec<Reply>, Problem> {
        self.noted(self.send(access, &commands).await)
    }

    async fn ask(&self, access: Access, command: Command) -> Result<Reply, Problem> {
        self.send(access, &[command]).await?.pop().unwrap_or(Reply::Null).into_result()
    }

    async fn send(&self, access: Access, commands: &[Command]) -> Result<Vec<Reply>, Problem> {
        self.pool.send_noting_hold(access, commands, || self.end_with_client()).await
    }

    /// Has the present request end as soon as its client stops sending.
    fn end_with_client(&self) {
        self.visit.iter().for_each(|visit| visit.set_open_ended(true));
    }

    /// The same for commands that may block, on a connection of their own. To drop the future
    /// closes the connection, which ends the wait.
    ///
    /// # Errors
    /// A reply is missing.
    pub async fn wait(&self, commands: Vec<Command>) -> Result<Vec<Reply>, Problem> {
        self.end_with_client();
        self.noted(self.pool.wait(&commands).await)
    }

    /// The same for commands that do not block, but may take long.
    pub async fn send_alone(
        &self,
        access: Access,
        commands: Vec<Command>,
    ) -> Result<Vec<Reply>, Problem> {
        self.end_with_client();
        self.noted(self.pool.exclusive()?.send(access, &commands).await)
    }

    /// Runs a command after which the node pushes, on a connection of its own.
    ///
    /// # Errors
    /// The reply is an error, or there is none.
    pub async fn subscribe(&self, command: Command) -> Result<(Subscription, Reply), Problem> {
        self.noted(self.pool.subscribe(command).await)
    }

    /// Whether the command with this name runs no script and changes nothing.
    pub fn only_reads(&self, name: &[u8]) -> bool {
        self.gateway.node().only_reads(name)
    }

    /// Runs a script, and sends its source only if the node lacks it.
    ///
    /// # Errors
    /// The reply is an error, or there is none.
    pub async fn eval(
        &self,
        script: &Script,
        keys: &[&[u8]],
        arguments: &[&[u8]],
    ) -> Result<Reply, Problem> {
        let result = match self.ask(script.access(), script.by_digest(keys, arguments)).await {
            Err(problem) if problem.code() == "NOSCRIPT" => {
                self.ask(script.access(), script.command(keys, arguments)).await
            }
            result => result,
        };
        self.noted(result.map_err(Problem::of_script))
    }

    /// Whether it acts as an app.
    #[must_use]
    pub fn is_app(&self) -> bool {
        self.pool.identity().login.app.is_some()
    }

    /// Whether it has shown no password, certificate or token.
    #[must_use]
    pub fn is_anonymous(&self) -> bool {
        *self.pool.identity().login == Login::default()
    }

    /// Completes when the caller's token ends, if it has one.
    pub async fn dismissed(&self) -> Problem {
        match &self.token {
            Some(token) => token.ended().await,
            None => future::pending().await,
        }
        invalid_token()
    }

    /// The user of an event stream or a WebSocket, which may log in with a ticket.
    pub async fn of_stream(
        gateway: &Gateway,
        parts: &mut Parts,
        ticket: Option<&[u8]>,
    ) -> Result<Self, Problem> {
        match ticket.filter(|_| peer(parts).is_ok_and(|it| it.app.is_none())) {
            Some(ticket) => Self::by_ticket(gateway, peer(parts)?, ticket).await?.seated(parts),
            None => Self::from_request_parts(parts, gateway).await,
        }
    }

    /// The same caller, whose commands go to `database`, if there is one.
    pub fn in_database(mut self, database: Option<u64>) -> Self {
        if let Some(database) = database.filter(|it| *it > 0) {
            self.pool = self.pool.of_database(database);
        }
        self
    }

    /// A place for one more event stream or WebSocket.
    pub fn stream_place(&self) -> Result<Place, Problem> {
        self.pool.place_in(&self.gateway.0.streams, "event streams and WebSockets")
    }

    /// The same caller, if the connection of the request has a seat for its user.
    fn seated(self, parts: &Parts) -> Result<Self, Problem> {
        let seating = parts.extensions.get::<Visit>().and_then(|it| it.seating.as_ref()?.upgrade());
        seating.map_or(Ok(()), |it| it.claim(self.pool.user_name())).map(|()| self)
    }

    /// The holder of a ticket, which this uses up.
    async fn by_ticket(gateway: &Gateway, peer: &Peer, ticket: &[u8]) -> Result<Self, Problem> {
        let (login, token) = gateway.redeem(ticket, peer).await?.ok_or_else(|| {
            let detail = "the ticket is used or has expired: get a new one with POST /v1/tickets";
            Problem::new(HttpError::InvalidToken, detail)
        })?;
        let is_of_user =
            login.bearer.is_some() && login.user.as_ref().is_some_and(|it| !it.is_anonymous());
        if is_of_user || login.password.is_some() || login.certificate.is_some() {
            require_privacy(peer)?;
        }
        Ok(Self::granted(gateway, peer, login, token))
    }

    /// Its connections. Pass what they return through [`Self::noted`].
    pub const fn pool(&self) -> &Arc<Pool> {
        &self.pool
    }

    pub(super) fn granted(
        gateway: &Gateway,
        peer: &Peer,
        login: Arc<Login>,
        token: Option<Arc<Grant>>,
    ) -> Self {
        let pool = gateway.0.links.pool(Identity::new(peer, login), peer);
        Self { gateway: gateway.clone(), pool, token, visit: None }
    }

    /// Ends a token that the node has refused, so that it does not return with its password.
    pub fn noted<T>(&self, result: Result<T, Problem>) -> Result<T, Problem> {
        if let (Err(problem), Some(token)) = (&result, &self.token)
            && problem.is(HttpError::InvalidToken)
        {
            self.gateway.0.tokens.end(token);
        }
        result
    }
}

impl FromRequestParts<Gateway> for Caller {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, gateway: &Gateway) -> Result<Self, Problem> {
        let visit = parts.extensions.get().cloned();
        Self { visit, ..Self::of_request(parts, gateway).await? }.seated(parts)
    }
}

impl Caller {
    async fn of_request(parts: &Parts, gateway: &Gateway) -> Result<Self, Problem> {
        let peer = peer(parts)?;
        if let Some(app) = peer.app.clone() {
            let login = Login { app: Some(app), ..Login::default() };
            return Ok(Self::granted(gateway, peer, Arc::new(login), None));
        }
        let password = match Shown::parse(&parts.headers, peer)? {
            Shown::Nothing => None,
            Shown::Password(password) => Some(password),
            Shown::Token(secret) => return Self::of_token(gateway, peer, secret).await,
        };
        let login = Login { password, certificate: peer.certificate.clone(), ..Login::default() };
        let visit = parts.extensions.get::<Visit>();
        let known = visit.and_then(|visit| visit.pool.lock().clone());
        if let Some(pool) = known.filter(|pool| *pool.identity().login == login) {
            return Ok(Self { gateway: gateway.clone(), pool, token: None, visit: None });
        }
        let login = Arc::new(login);
        if login.password.is_some() {
            verify(gateway, peer, &login).await?;
        }
        let caller = Self::granted(gateway, peer, login, None);
        if let Some(visit) = visit {
            *visit.pool.lock() = Some(Arc::clone(&caller.pool));
        }
        Ok(caller)
    }
}

impl fmt::Debug for Caller {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Caller")
    }
}

impl fmt::Debug for Visit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Visit")
    }
}

/// Has the node judge a login, which takes long for an address that has often failed.
pub(super) async fn verify(
    gateway: &Gateway,
    peer: &Peer,
    login: &Arc<Login>,
) -> Result<User, Problem> {
    let verdict = async {
        let address = peer.address.ip().to_canonical();
        let _turn = gateway.0.gates.pass(address, login.password.as_ref()).await;
        gateway.0.links.verify(&Identity::new(peer, Arc::clone(login)), peer).await
    };
    let mut verdict = pin!(verdict);
    for _ in 0..LOGIN_WAITS_MAX {
        match timeout(LOGIN_WAIT_MAX, &mut verdict).await {
            Ok(verdict) => return verdict,
            // The login may be waiting for slow commands of other clients, and not for a throttle.
            Err(_) if gateway.0.links.node().is_behind() => {}
            Err(_) => break,
        }
    }
    let detail = "the login got no verdict in time; those of an address that has often failed \
                  wait for each other";
    Err(Problem::new(HttpError::TooManyLogins, detail))
}

/// The same login, valid only while it stands for `user`.
pub(super) fn pin(login: &Login, user: User) -> Arc<Login> {
    let (password, certificate) = (login.password.clone(), login.certificate.clone());
    let (app, bearer) = (login.app.clone(), login.bearer.clone());
    let lasting_bearer = login.lasting_bearer.clone();
    Arc::new(Login { password, certificate, app, bearer, lasting_bearer, user: Some(user) })
}

/// The client of a request, which the server has put among its extensions.
pub fn peer(parts: &Parts) -> Result<&Peer, Problem> {
    let missing = || Problem::new(HttpError::Internal, "the request has no peer");
    parts.extensions.get().ok_or_else(missing)
}

pub(super) fn invalid_token() -> Problem {
    let detail = "the token has ended: get a new one with POST /v1/login";
    Problem::new(HttpError::InvalidToken, detail)
}
