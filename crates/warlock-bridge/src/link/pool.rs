//! The connections of each caller, and the limits on all of them.

use std::io;
use std::os::unix::net;
use std::sync::Arc;

use tokio::net::UnixStream;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;
use warlock_errors::{ErrorCode, HttpError};

use super::Command;
use super::Node;
use super::command::{Access, Request};
use super::connection::{Connection, Job, Loss, Outcome};
use super::identity::{Identity, Peer, User};
use super::lane::{LaneKind, LaneOwner, LaneSet};
use super::listener::{Interest, Listener};
use super::reply::{IntoResult as _, Reply};
use super::subscription::Subscription;
use super::trunk::{Route, Trunks};
use super::weak_map::WeakMap;
use crate::budget::{Budget, Purpose};
use crate::limits::{
    ATTEMPTS_MAX, EVICTION_WAIT_MAX, FEED_READERS_MAX, HELD_AFTER, LINK_WAIT_MAX, PUSH_BYTES_MAX,
    QUEUED_BYTES_MAX, REPLY_BYTES_MAX, REPLY_DEPTH_MAX, SHARED_REQUEST_BYTES_MAX,
};
use crate::places::{Place, Places};
use crate::problem::Problem;

/// What a queued request takes besides its commands, in bytes.
const JOB_BYTES: usize = 512;

/// Which callers share the lanes of an API.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Sharing {
    /// Those with equal identities. An API that passes its clients' commands on must choose this.
    ByIdentity,
    /// Those of one user, on [trunks](super::trunk).
    ByUser,
}

/// All connections of a gateway.
pub(crate) struct Links {
    node: Arc<dyn Node>,
    /// A pool lives while it has a caller or a connection.
    pools: WeakMap<Identity, Pool>,
    /// By the [standing](Identity::standing) of their clients.
    listeners: WeakMap<Identity, Listener>,
    trunks: Option<Trunks>,
    most: usize,
    places: Arc<Semaphore>,
    exclusive_places: Arc<Places>,
    /// Fewer than those, so that waiters do not keep out the command that would end their wait.
    waiting_places: Arc<Places>,
    feed_readers: Arc<Places>,
    /// For checks of passwords while there is no exclusive place, so that waits lock nobody out.
    login_places: Arc<Semaphore>,
    queued_bytes: Arc<Semaphore>,
    budget: Arc<Budget>,
    /// Closes the connection that has been idle for the longest time.
    eviction: Notify,
}

/// The connections of one identity.
pub struct Pool {
    links: Arc<Links>,
    identity: Identity,
    user_name: Arc<str>,
    /// That of the first client. It is only shown.
    port: u16,
    /// Without it, short requests use `lanes`.
    route: Option<Route>,
    lanes: LaneSet,
}

/// A connection for one holder. To drop it closes it, which ends a wait.
pub struct Exclusive {
    pool: Arc<Pool>,
    connection: Option<Connection>,
    _place: Place,
}

impl Links {
    pub(crate) fn new(
        node: Arc<dyn Node>,
        most: usize,
        budget: Arc<Budget>,
        sharing: Sharing,
    ) -> Self {
        Self {
            node,
            pools: WeakMap::default(),
            listeners: WeakMap::default(),
            trunks: (sharing == Sharing::ByUser).then(|| Trunks::new(most)),
            most,
            places: Arc::new(Semaphore::new(most)),
            exclusive_places: Places::new("links", exclusive(most)),
            waiting_places: Places::new("waits", waiting(most)),
            feed_readers: Places::new("feed_readers", FEED_READERS_MAX),
            login_places: Arc::new(Semaphore::new(most.div_ceil(16))),
            queued_bytes: Arc::new(Semaphore::new(queued_bytes(&budget))),
            budget,
            eviction: Notify::new(),
        }
    }

    /// The pool of `identity`. Its password, if any, must have passed [`Self::verify`].
    pub(crate) fn pool(self: &Arc<Self>, identity: Identity, peer: &Peer) -> Arc<Pool> {
        self.pools.find(&identity).unwrap_or_else(|| {
            let (links, port) = (Arc::clone(self), peer.address.port());
            let of_origin = || self.node.user_of(&identity.peer(port)).into();
            let user_name = identity.login.user_name().unwrap_or_else(of_origin);
            let route = |it: &Trunks| it.route(&identity, &user_name, identity.peer(port));
            let (route, lanes) = (self.trunks.as_ref().and_then(route), LaneSet::default());
            self.pools
                .insert(identity.clone(), Pool { links, identity, user_name, port, route, lanes })
        })
    }

    pub(crate) fn node(&self) -> &dyn Node {
        &*self.node
    }

    pub(crate) const fn tables(&self) -> [&Arc<Places>; 3] {
        [&self.exclusive_places, &self.waiting_places, &self.feed_readers]
    }

    /// Has the node judge a login as it judges that of any new client, throttling included (A8).
    pub(crate) async fn verify(&self, identity: &Identity, peer: &Peer) -> Result<User, Problem> {
        let _place = self.login_place().await;
        Ok(self.open(identity, peer.address.port(), false).await?.1)
    }

    /// Sends `HELLO` with an option about tokens and tickets, on a connection of its own. A
    /// password must have passed [`Self::verify`].
    pub(crate) async fn ask_about_pass(
        &self,
        identity: &Identity,
        access: Access,
        option: &[&[u8]],
    ) -> Result<Reply, Problem> {
        let _place = self.login_place().await;
        let request = Request::new(access, &[greeting(identity, true).args(option)]);
        let (_, mut replies) = self.begin(&identity.peer(0), request).await?;
        replies.pop().unwrap_or(Reply::Null).into_result()
    }

    async fn login_place(&self) -> (Option<Place>, Option<OwnedSemaphorePermit>) {
        match self.exclusive_places.take_for_stranger() {
            Some(place) => (Some(place), None),
            None => (None, Arc::clone(&self.login_places).acquire_owned().await.ok()),
        }
    }

    /// A new connection, and the replies to its first request.
    async fn begin(
        &self,
        peer: &Peer,
        request: Request,
    ) -> Result<(Connection, Vec<Reply>), Problem> {
        let mut attempts = 0;
        loop {
            let mut connection = self.connect(peer).await?;
            let outcome = connection.exchange(request.clone()).await;
            if let Some(replies) = conclude(outcome, request.access, &mut attempts) {
                return Ok((connection, replies?));
            }
        }
    }

    /// A new connection that has logged in.
    async fn open(
        &self,
        identity: &Identity,
        port: u16,
        is_verified: bool,
    ) -> Result<(Connection, User), Problem> {
        let (peer, request) = (identity.peer(port), hello(identity, is_verified));
        let (connection, replies) = self.begin(&peer, request).await?;
        let user = greeted(replies);
        let is_refused = |it: &Problem| it.is(ErrorCode::NoAuth) || it.is(ErrorCode::WrongPass);
        let is_revoked = |expected| user.as_ref().map_or_else(is_refused, |user| user != expected);
        if identity.login.user.as_ref().is_some_and(is_revoked) {
            return Err(login_ended());
        }
        Ok((connection, user?))
    }

    async fn connect(&self, peer: &Peer) -> Result<Connection, Problem> {
        let place = self.place().await?;
        self.adopt(self.node.connect(peer), place)
    }

    pub(super) async fn connect_shared(&self, first: &Peer) -> Result<Connection, Problem> {
        let place = self.place().await?;
        self.adopt(self.node.connect_shared(first), place)
    }

    /// Completes when an idle connection has to make room.
    pub(super) async fn evicted(&self) {
        self.eviction.notified().await;
    }

    fn adopt(
        &self,
        stream: io::Result<net::UnixStream>,
        place: OwnedSemaphorePermit,
    ) -> Result<Connection, Problem> {
        let stream = stream.and_then(|stream| {
            stream.set_nonblocking(true)?;
            UnixStream::from_std(stream)
        });
        let stream = stream.map_err(|error| {
            let detail = format!("the gateway cannot connect to its node: {error}");
            Problem::new(HttpError::NodeUnavailable, detail)
        })?;
        Ok(Connection::new(stream, place, &self.budget))
    }

    async fn place(&self) -> Result<OwnedSemaphorePermit, Problem> {
        if self.places.available_permits() == 0 {
            self.eviction.notify_one();
        }
        let patience = if self.trunks.is_some() { LINK_WAIT_MAX } else { EVICTION_WAIT_MAX };
        let place = timeout(patience, Arc::clone(&self.places).acquire_owned()).await;
        place
            .ok()
            .and_then(Result::ok)
            .ok_or_else(|| Problem::busy(self.most, "connections to its node"))
    }
}

impl Pool {
    /// Sends commands that do not wait, and leave the state of their connection as it was.
    pub async fn send(
        self: &Arc<Self>,
        access: Access,
        commands: &[Command],
    ) -> Result<Vec<Reply>, Problem> {
        self.send_noting_hold(access, commands, || ()).await
    }

    /// The same, and calls `on_hold` if the scheduler may be holding them for long.
    pub(crate) async fn send_noting_hold(
        self: &Arc<Self>,
        access: Access,
        commands: &[Command],
        on_hold: impl FnOnce(),
    ) -> Result<Vec<Reply>, Problem> {
        if Request::length(commands) > SHARED_REQUEST_BYTES_MAX {
            return Box::pin(self.exclusive()?.send(access, commands)).await;
        }
        // On a lane, a paced request would hold up renewals, and outlast its client.
        let request = Request::new(access, commands);
        if self.links.node.may_pace(&self.user_name, &request.bytes) {
            let mut link = self.exclusive()?;
            let mut exchange = Box::pin(link.exchange(request));
            let Ok(replies) = timeout(HELD_AFTER, &mut exchange).await else {
                on_hold();
                return exchange.await;
            };
            return replies;
        }
        // The log judges a write by its user, not by its password.
        if access == Access::Write && self.identity.login.can_end_alone() {
            self.confirm().await?;
        }
        self.share(request).await
    }

    /// Has the node judge the login, once it has all acknowledged changes of users. It has then
    /// also closed the connections of a lost one.
    pub(crate) async fn confirm(self: &Arc<Self>) -> Result<(), Problem> {
        if self.route.is_none() {
            return greeted(self.share(hello(&self.identity, true)).await?).map(drop);
        }
        let check = Request::new(Access::Read, &[Command::new("HELLO").args(["3", "CHECK"])]);
        self.share(check).await?.pop().unwrap_or(Reply::Null).into_result().map(drop)
    }

    /// Sends commands that may wait, on a connection of their own.
    pub(crate) async fn wait(
        self: &Arc<Self>,
        commands: &[Command],
    ) -> Result<Vec<Reply>, Problem> {
        let _place = self.waiting_place()?;
        self.exclusive()?.send(Access::Write, commands).await
    }

    /// Sends a command after which the node pushes, on a connection of its own.
    pub(crate) async fn subscribe(
        self: &Arc<Self>,
        command: Command,
    ) -> Result<(Subscription, Reply), Problem> {
        let place = self.exclusive_place()?;
        let mut connection = self.connect().await?;
        connection.listen(PUSH_BYTES_MAX);
        let outcome = connection.exchange(Request::new(Access::Read, &[command])).await;
        let reply = outcome.map_err(|loss| explain(loss, Access::Read))?.swap_remove(0);
        let reply = reply.into_result().map_err(Problem::of_read)?;
        Ok((Subscription::new(connection, place), reply))
    }

    /// Reserves capacity for one more request that waits, or for the stream of a session.
    pub fn waiting_place(&self) -> Result<Place, Problem> {
        self.place_in(&self.links.waiting_places, "waits")
    }

    async fn share(self: &Arc<Self>, request: Request) -> Result<Vec<Reply>, Problem> {
        let (access, most) = (request.access, queued_bytes(&self.links.budget));
        let kind = LaneKind::new(access);
        let bytes = u32::try_from(request.bytes.len() + JOB_BYTES).unwrap_or(u32::MAX);
        let mut attempts = 0;
        loop {
            let memory = Arc::clone(&self.links.queued_bytes).try_acquire_many_owned(bytes);
            let memory = memory.map_err(|_| Problem::busy(most, "bytes of waiting commands"))?;
            let (job, receipt) = Job::new(request.clone(), Some(memory));
            match self.links.trunks.as_ref().zip(self.route.as_ref()) {
                Some((trunks, route)) => trunks.send(job, kind, route, &self.links),
                None => _ = self.lanes.send(job, kind, || Some(LaneOwner::Pool(Arc::clone(self)))),
            }
            match conclude(receipt.outcome().await, access, &mut attempts) {
                Some(Ok(replies)) if self.has_ended(&replies) => return Err(login_ended()),
                Some(result) => return result,
                None => {}
            }
        }
    }

    /// Whether the node has refused its token on a shared link. It would close any other.
    fn has_ended(&self, replies: &[Reply]) -> bool {
        let Some(Reply::Error(text)) = replies.first() else { return false };
        let has_token = self.route.is_some() && self.identity.login.user.is_some();
        has_token && Problem::from_reply(text).is(ErrorCode::WrongPass)
    }

    /// A connection for one holder, if there is room for it.
    pub fn exclusive(self: &Arc<Self>) -> Result<Exclusive, Problem> {
        let place = self.exclusive_place()?;
        Ok(Exclusive { pool: Arc::clone(self), connection: None, _place: place })
    }

    /// A new share of the connection on which clients with this login hear of changes.
    pub fn interest(self: &Arc<Self>) -> Result<Interest, Problem> {
        let (listeners, key) = (&self.links.listeners, self.identity.standing());
        let listener = match listeners.find(&key).filter(|it| it.is_open()) {
            Some(listener) => listener,
            None => listeners.insert(key, Listener::start(self, self.exclusive_place()?)),
        };
        Ok(Interest::new(listener))
    }

    /// A place for one more reader of a feed.
    pub fn feed_reader_place(&self) -> Result<Place, Problem> {
        self.place_in(&self.links.feed_readers, "pairs of a feed and a login")
    }

    fn exclusive_place(&self) -> Result<Place, Problem> {
        self.place_in(&self.links.exclusive_places, "waits, feeds and long commands")
    }

    pub(crate) fn place_in(&self, table: &Arc<Places>, what: &str) -> Result<Place, Problem> {
        table.take(&self.user_name, 1).ok_or_else(|| Problem::busy(table.limit(), what))
    }

    /// The user for whom its places count. It decides no right.
    pub const fn user_name(&self) -> &Arc<str> {
        &self.user_name
    }

    /// The pool of the same client in another database.
    pub(crate) fn of_database(&self, database: u64) -> Arc<Self> {
        self.varied(|identity| identity.database = database)
    }

    /// The pool of the same client, with a changed identity.
    pub(crate) fn varied(&self, change: impl FnOnce(&mut Identity)) -> Arc<Self> {
        let mut identity = self.identity.clone();
        change(&mut identity);
        self.links.pool(identity, &self.identity.peer(self.port))
    }

    /// Who the node now takes the identity for.
    pub(crate) async fn user(&self) -> Result<User, Problem> {
        Ok(self.links.open(&self.identity, self.port, true).await?.1)
    }

    /// Whom its connections speak for.
    pub const fn identity(&self) -> &Identity {
        &self.identity
    }

    /// The memory that its replies count against.
    pub fn budget(&self) -> &Arc<Budget> {
        &self.links.budget
    }

    pub(super) async fn connect(&self) -> Result<Connection, Problem> {
        let (mut connection, _) = self.links.open(&self.identity, self.port, true).await?;
        if self.identity.database > 0 {
            let select = [Command::new("SELECT").number(self.identity.database)];
            let replies = connection.exchange(Request::new(Access::Read, &select)).await;
            replies.map_err(|loss| explain(loss, Access::Read))?.swap_remove(0).into_result()?;
        }
        Ok(connection)
    }

    pub(super) fn links(&self) -> &Links {
        &self.links
    }
}

impl Exclusive {
    /// Sends commands that may wait.
    pub async fn send(
        &mut self,
        access: Access,
        commands: &[Command],
    ) -> Result<Vec<Reply>, Problem> {
        // The commands, the request and the connection's output each hold the bytes.
        let memory = self.pool.budget().reserve(3 * Request::length(commands), Purpose::Other);
        let _memory = memory.map_err(Problem::no_memory)?;
        self.exchange(Request::new(access, commands)).await
    }

    /// Sends a read that waits for later writes. Its login may end meanwhile, so the reply counts
    /// only if the node still answers the next command.
    pub async fn watch(&mut self, read: Command) -> Result<Reply, Problem> {
        let check = self.pool.identity.login.can_end_alone().then(|| Command::new("HELLO"));
        let commands = Vec::from_iter([read].into_iter().chain(check));
        Ok(self.send(Access::Read, &commands).await?.swap_remove(0))
    }

    async fn exchange(&mut self, request: Request) -> Result<Vec<Reply>, Problem> {
        let mut attempts = 0;
        loop {
            let mut connection = match self.connection.take() {
                Some(connection) => connection,
                None => self.pool.connect().await?,
            };
            let outcome = connection.exchange(request.clone()).await;
            self.connection = outcome.is_ok().then_some(connection);
            if let Some(result) = conclude(outcome, request.access, &mut attempts) {
                return result;
            }
        }
    }
}

/// How many of `all` connections may serve one request or one feed.
const fn exclusive(all: usize) -> usize {
    all - all / 8
}

/// How many of them may serve a request that waits.
const fn waiting(all: usize) -> usize {
    all - all / 4
}

fn queued_bytes(budget: &Budget) -> usize {
    QUEUED_BYTES_MAX.min(budget.limit() / 2)
}

/// The result of a request after one more attempt, or `None` if it is to be sent again.
pub(super) fn conclude(
    outcome: Outcome,
    access: Access,
    attempts: &mut usize,
) -> Option<Result<Vec<Reply>, Problem>> {
    *attempts += 1;
    let replies = match outcome {
        Ok(replies) => replies,
        Err(Loss::NotExecuted) if *attempts < ATTEMPTS_MAX => return None,
        Err(Loss::InDoubt) if *attempts < ATTEMPTS_MAX && access == Access::Read => return None,
        Err(loss) => return Some(Err(explain(loss, access))),
    };
    // A read can time out in the log too. That must not reach a client as an unknown outcome.
    let timed_out = replies.iter().filter(|_| access == Access::Read).find_map(|reply| {
        let Reply::Error(text) = reply else { return None };
        Some(Problem::from_reply(text)).filter(|it| it.is(ErrorCode::Unknown))
    });
    Some(timed_out.map_or(Ok(replies), |problem| Err(problem.of_read())))
}

fn explain(loss: Loss, access: Access) -> Problem {
    let limits = || format!("{REPLY_BYTES_MAX} bytes or {REPLY_DEPTH_MAX} levels");
    match (loss, access) {
        (Loss::Refused(problem), _) => problem,
        (Loss::NotExecuted, _) | (Loss::InDoubt, Access::Read) => Problem::new(
            HttpError::NodeUnavailable,
            "the node has closed the gateway's connection; the request was not executed",
        ),
        (Loss::InDoubt, Access::Write) => Problem::new(
            ErrorCode::Unknown,
            "the node has closed the gateway's connection; the request may or may not take effect",
        ),
        (Loss::NoMemory(shortage), _) => Problem::no_memory_for_reply(shortage, access.purpose()),
        (Loss::TooLarge, Access::Read) => {
            Problem::new(HttpError::ReplyTooLarge, format!("the reply has more than {}", limits()))
        }
        (Loss::TooLarge, Access::Write) => Problem::new(
            ErrorCode::Unknown,
            format!("the request was executed, but its reply has more than {}", limits()),
        ),
    }
}

fn login_ended() -> Problem {
    let detail =
        "the token has ended, or its user was turned off, deleted or has lost the password";
    Problem::new(HttpError::InvalidToken, detail)
}

/// The login. The node does not throttle a password that `is_verified`.
fn hello(identity: &Identity, is_verified: bool) -> Request {
    let hello = greeting(identity, is_verified).args(["IDENTIFY", "warlock-gateway"]);
    Request::new(Access::Read, &[hello.args(identity.accepts_stale.then_some("STALE"))])
}

/// With the option about a pass, it must fit the ten arguments that a request before a login has.
fn greeting(identity: &Identity, is_verified: bool) -> Command {
    let mut hello = Command::new("HELLO").arg("3");
    if let Some(password) = &identity.login.password {
        hello = hello.arg("AUTH").arg(&password.name).arg(&password.secret);
        hello = hello.args(is_verified.then_some("AGAIN"));
    } else if let Some(bearer) = &identity.login.bearer {
        hello = hello.arg("BEARER").arg(bearer);
    }
    hello
}

/// The user in the reply to `HELLO`.
fn greeted(mut replies: Vec<Reply>) -> Result<User, Problem> {
    let reply = replies.pop().unwrap_or(Reply::Null).into_result().map_err(|problem| {
        // The node's advice is about RESP.
        if !problem.is(ErrorCode::NoAuth) {
            return problem;
        }
        let detail = "log in with a password, a bearer token or a client certificate";
        Problem::new(ErrorCode::NoAuth, detail)
    })?;
    let text = |name| Some(reply.field(name)?.as_str()?.to_owned());
    let user = text("user").zip(text("stamp")).map(|(name, stamp)| User { name, stamp });
    user.ok_or_else(|| Problem::unexpected("HELLO"))
}
