//! The client: picks a node, calls, and moves on to another node when that is safe.

mod repeat;

use std::borrow::Cow;
use std::collections::HashSet;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::sync::{Mutex, OnceCell};
use tokio::time::{Instant, sleep, timeout_at};
use warlock_resp::Value;

use crate::calls::Unsettled;
use crate::command::Command;
use crate::connection::Expected;
use crate::error::Error;
use crate::identity::{Admission, Identity};
use crate::keeper::SharedKeeper;
use crate::limits::LABEL_BYTES_MAX;
use crate::lock_events::{Hook, LockEvent};
use crate::login::Login;
use crate::login::credentials::{Credentials, CredentialsError};
use crate::once::CallSession;
use crate::options::Options;
use crate::place::{Dialer, Place, Route, Seat};
use crate::reply::FromValue;
use crate::subscriber::Subscriber;

/// Commands that change the shared connection. Some also get no reply, or several.
const CONNECTION_COMMANDS: &[&[&str]] = &[
    &["CLIENT", "REPLY"],
    &["HELLO"],
    &["MONITOR"],
    &["PSUBSCRIBE"],
    &["PSYNC"],
    &["PUNSUBSCRIBE"],
    &["QUIT"],
    &["RESET"],
    &["SELECT"],
    &["SSUBSCRIBE"],
    &["SUBSCRIBE"],
    &["SUNSUBSCRIBE"],
    &["SYNC"],
    &["UNSUBSCRIBE"],
];

/// A handle to a Warlock cluster. Clones share one connection.
///
/// Connects on the first call, to the first node that answers, and stays there as long as that
/// node serves. Afterwards it uses only nodes of the same cluster, including those that it
/// [learns of](Self::with_discovery). Must be used inside a tokio runtime with I/O and time.
#[derive(Clone)]
pub struct Client {
    shared: Arc<Shared>,
    /// How long [`Client::repeat`] waits for one node before it tries another as well.
    node_timeout: Duration,
}

struct Shared {
    dialer: Arc<Dialer>,
    place: Mutex<Place>,
    /// Milliseconds that a node may always take, because replies are known to take that long.
    usual_ms: AtomicU64,
    call_session: CallSession,
    unsettled: Unsettled,
    /// The lower-case names of the commands that only read.
    reads: OnceCell<HashSet<Vec<u8>>>,
    keeper: SharedKeeper,
}

/// Makes the commands of each attempt, once there is a connection for them.
pub(crate) type Batch<'a> = &'a (dyn Fn() -> Cow<'a, [Command]> + Sync);

/// The ends of a call.
#[derive(Clone, Copy)]
struct Deadlines {
    /// Nothing is sent after this.
    sending: Instant,
    reply: Instant,
}

impl Client {
    /// A client that has not connected yet. If a URL has a mistake, every call fails with
    /// [`Error::Usage`].
    ///
    /// # Panics
    /// If the options have no address.
    #[must_use]
    pub fn new(options: Options) -> Self {
        Self::with_login(options, Login::default()).with_discovery(true)
    }

    /// A client that logs in with `credentials` on every connection. A user or a password in an
    /// address comes before theirs.
    ///
    /// ```no_run
    /// use warlock_client::{Client, Credentials, Options};
    ///
    /// # fn example() -> Result<(), warlock_client::CredentialsError> {
    /// let credentials = Credentials::new("billing", "PASSWORD").with_ca_file("ca.pem")?;
    /// let client = Client::with_credentials(Options::new(["node1:6379"]), &credentials)?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// If a certificate, the key or an address cannot be used.
    ///
    /// # Panics
    /// If the options have no address.
    pub fn with_credentials(
        options: Options,
        credentials: &Credentials,
    ) -> Result<Self, CredentialsError> {
        let route = Login::new(credentials).and_then(|login| Route::new(&options, login));
        let route = route.map_err(|mistake| CredentialsError::Invalid(mistake.to_owned()))?;
        Ok(Self::of_route(options, Ok(route)).with_discovery(true))
    }

    /// For Warlock's own programs; see `internal`. It uses only the given addresses.
    #[doc(hidden)]
    #[must_use]
    pub fn with_login(options: Options, login: Login) -> Self {
        let route = Route::new(&options, login);
        Self::of_route(options, route)
    }

    /// A client like this one, with a connection of its own, that does or does not learn the
    /// addresses of the cluster's voters. A new client does.
    ///
    /// It queries the node that it is connected to, at once and then every two seconds, or every 15
    /// while it has a session. When that node fails, the learned addresses are tried along with the
    /// given ones, under the same login and TLS. One that cannot be reached delays the others by 50
    /// ms.
    ///
    /// Nothing is learned over a Unix socket, or from a node with `client.role = "master"`. A
    /// password that was given for a loopback address is sent to other machines only under TLS.
    #[must_use]
    pub fn with_discovery(self, is_on: bool) -> Self {
        Self::of_dialer(Dialer { members: is_on.then(Arc::default), ..self.dialer() })
    }

    /// A client like this one, with a connection of its own, that calls `hook` for each grant,
    /// release and loss of its locks. The hook runs on the application's runtime, and must not
    /// block or panic.
    ///
    /// ```no_run
    /// # use warlock_client::{Client, LockEventKind, Options};
    /// let client = Client::new(Options::new(["node1:6379"])).with_lock_hook(|event| {
    ///     if event.kind == LockEventKind::Lost {
    ///         eprintln!("lost {} after {:?}: {}", event.token, event.held, event.cause);
    ///     }
    /// });
    /// ```
    #[must_use]
    pub fn with_lock_hook(self, hook: impl Fn(&LockEvent) + Send + Sync + 'static) -> Self {
        Self::of_dialer(Dialer { lock_hook: Some(Arc::new(hook)), ..self.dialer() })
    }

    /// A client with other options and a connection of its own, which belongs to the same cluster
    /// as this one and has its login and TLS. Use it for addresses that a node has named. If the
    /// addresses differ from those of this client, it uses no others.
    ///
    /// # Panics
    /// If the options have no address.
    #[must_use]
    pub fn with_options(&self, options: Options) -> Self {
        let own = &self.shared.dialer;
        let members = own.members.clone().filter(|_| options.addresses == own.options.addresses);
        Self::of_dialer(Dialer { members, ..self.derive(options, None) })
    }

    /// A client that uses only the node that answers this one now, also after that node restarts.
    /// Use it for commands that concern one node.
    ///
    /// # Errors
    /// As for [`call`](Self::call).
    pub async fn current_node(&self) -> Result<Self, Error> {
        loop {
            let reply = self.call(&Identity::question()).await;
            let place = self.shared.place.lock().await;
            // A node that denies this command has answered too.
            reply.map(drop).or_else(|error| {
                if error.is_denied() && place.seat.is_some() { Ok(()) } else { Err(error) }
            })?;
            // Another caller may have moved the client on since the reply.
            let Some(Seat { admission, address, .. }) = &place.seat else { continue };
            let options =
                Options { addresses: vec![address.to_string()], ..self.options().clone() };
            return Ok(Self::of_dialer(self.derive(options, admission.node())));
        }
    }

    /// How to reach this cluster at the addresses of `options`, and at no others.
    fn derive(&self, options: Options, node: Option<u64>) -> Dialer {
        let Dialer { route, expected, round_trip_ms, lock_hook, .. } = self.dialer();
        let route = route.and_then(|own| Route::new(&options, own.login));
        let expected = Expected { node, ..expected };
        Dialer {
            options,
            route,
            expected,
            members: None,
            subscriber: None,
            round_trip_ms,
            lock_hook,
        }
    }

    fn dialer(&self) -> Dialer {
        Dialer::clone(&self.shared.dialer)
    }

    fn of_route(options: Options, route: Result<Route, &'static str>) -> Self {
        let (expected, round_trip_ms) = (Expected::default(), Arc::default());
        let (members, subscriber, lock_hook) = (None, None, None);
        let dialer =
            Dialer { options, route, expected, members, subscriber, round_trip_ms, lock_hook };
        Self::of_dialer(dialer)
    }

    fn of_dialer(dialer: Dialer) -> Self {
        let node_timeout = dialer.options.call_timeout / 2;
        Self::of_parts(dialer, Place::default(), node_timeout)
    }

    fn of_parts(dialer: Dialer, place: Place, node_timeout: Duration) -> Self {
        assert!(!dialer.options.addresses.is_empty(), "a client needs the address of a node");
        let (dialer, place) = (Arc::new(dialer), Mutex::new(place));
        let (usual_ms, call_session, unsettled, reads, keeper) = Default::default();
        let shared = Shared { dialer, place, usual_ms, call_session, unsettled, reads, keeper };
        Self { shared: Arc::new(shared), node_timeout }
    }

    /// A handle to this client that tries another node if one has not answered within `timeout`.
    pub(crate) fn with_node_timeout(&self, timeout: Duration) -> Self {
        Self { shared: Arc::clone(&self.shared), node_timeout: self.node_timeout.min(timeout) }
    }

    /// A client of the same nodes with a connection of its own, on which `subscriber` subscribes.
    pub(crate) fn subscribing(&self, subscriber: Arc<dyn Subscriber>) -> Self {
        let (mut dialer, timeout) = (self.dialer(), self.node_timeout);
        dialer.options.connect_timeout = dialer.options.connect_timeout.min(timeout / 2);
        dialer.options.backoff_max = dialer.options.backoff_max.min(timeout / 4);
        dialer.subscriber = Some(subscriber);
        Self::of_parts(dialer, self.place_beside(), timeout)
    }

    /// A client like this one with a connection of its own, for commands that block.
    pub(crate) fn apart(&self) -> Self {
        Self::of_parts(self.dialer(), self.place_beside(), self.node_timeout)
    }

    fn place_beside(&self) -> Place {
        self.shared.place.try_lock().map(|place| place.beside()).unwrap_or_default()
    }

    pub(crate) fn lock_hook(&self) -> Option<&Hook> {
        self.shared.dialer.lock_hook.as_ref()
    }

    pub(crate) fn keeper(&self) -> &SharedKeeper {
        &self.shared.keeper
    }

    /// Makes the client request the list of members less often, for as long as the result is kept.
    pub(crate) fn enter_session(&self) -> Option<Arc<()>> {
        self.shared.dialer.members.as_ref().map(|members| members.enter_session())
    }

    pub(crate) fn call_session(&self) -> &CallSession {
        &self.shared.call_session
    }

    pub(crate) fn unsettled(&self) -> &Unsettled {
        &self.shared.unsettled
    }

    /// The deadline of a call that begins now.
    pub(crate) fn deadline(&self) -> Instant {
        Instant::now() + self.options().call_timeout
    }

    /// The nodes that the client tries at present, as `host:port` or as the path of a socket: the
    /// given ones, and then those that it has [learned of](Self::with_discovery).
    #[must_use]
    pub fn addresses(&self) -> Vec<String> {
        self.shared.dialer.nodes()
    }

    /// Connects and logs in, which needs no right. Returns the cluster that the client belongs to;
    /// `None` if the server is not Warlock, or is in no cluster yet.
    ///
    /// # Errors
    /// As for [`call`](Self::call).
    pub async fn identify(&self) -> Result<Option<Identity>, Error> {
        let (hello, timeout) = ([Command::new("HELLO").arg("3")], self.options().call_timeout);
        self.execute(&|| hello[..].into(), Deadlines::after(timeout))
            .await
            .into_iter()
            .try_for_each(|reply| reply.map(drop))?;
        Ok(self.shared.dialer.expected.home.identity())
    }

    /// For Warlock's own programs. Connects within the call timeout, but gives up after `patience`
    /// unless a node may still answer.
    ///
    /// # Errors
    /// As for [`call`](Self::call).
    #[doc(hidden)]
    pub async fn reach(&self, patience: Duration) -> Result<(), Error> {
        let (began, options) = (Instant::now(), self.options());
        let deadline = began + options.call_timeout;
        let mut wait = options.backoff_min;
        loop {
            let Err(error) = self.seat(deadline, None).await else { return Ok(()) };
            let is_hopeless = began.elapsed() >= patience && !self.is_connecting();
            if !error.is_worth_repeating() || is_hopeless || Instant::now() + wait >= deadline {
                return Err(error);
            }
            sleep(wait).await;
            wait = (wait * 2).min(options.backoff_max);
        }
    }

    /// For Warlock's own programs. The longest time that a node has taken to greet this client, or
    /// one that was made from the same.
    #[doc(hidden)]
    #[must_use]
    pub fn round_trip(&self) -> Duration {
        Duration::from_millis(self.shared.dialer.round_trip_ms.load(Ordering::Relaxed))
    }

    /// The options this client was made with.
    #[must_use]
    pub fn options(&self) -> &Options {
        &self.shared.dialer.options
    }

    /// Executes a command within the call timeout of the options.
    ///
    /// # Errors
    /// See [`Error`]: every kind says whether the command may have been executed.
    pub async fn call(&self, command: &Command) -> Result<Value, Error> {
        self.call_within(command, self.options().call_timeout).await
    }

    /// As [`call`](Self::call), with the reply as a `T`.
    ///
    /// # Errors
    /// The same as `call`, and [`Error::Mismatch`] if the reply is not a `T`.
    pub async fn query<T: FromValue>(&self, command: &Command) -> Result<T, Error> {
        T::from_value(self.call(command).await?)
    }

    /// Executes a command within `timeout`, including retries.
    ///
    /// # Errors
    /// See [`Error`]: every kind says whether the command may have been executed.
    pub async fn call_within(&self, command: &Command, timeout: Duration) -> Result<Value, Error> {
        let mut results = self.pipeline_within(std::slice::from_ref(command), timeout).await;
        results.pop().expect("there is one result for one command")
    }

    /// Executes commands in their order within the call timeout of the options, sent together
    /// without waiting in between. Returns one result for each.
    ///
    /// Commands of other callers may be executed between them. They are retried on another node
    /// only if none of them was executed, so that their order never changes.
    pub async fn pipeline(&self, commands: &[Command]) -> Vec<Result<Value, Error>> {
        self.pipeline_within(commands, self.options().call_timeout).await
    }

    /// As [`pipeline`](Self::pipeline), within `timeout`.
    pub async fn pipeline_within(
        &self,
        commands: &[Command],
        timeout: Duration,
    ) -> Vec<Result<Value, Error>> {
        if commands.is_empty() {
            return Vec::new();
        }
        if commands.iter().any(changes_the_connection) {
            let reason = "the command changes a connection that other callers share";
            return all(commands, &Error::Usage(reason));
        }
        self.execute(&|| commands.into(), Deadlines::after(timeout)).await
    }

    /// Whether the cluster counts a command as one on data that changes nothing. The client fetches
    /// the names of such commands once.
    ///
    /// # Errors
    /// As for [`call`](Self::call).
    pub async fn is_read(&self, command: &Command) -> Result<bool, Error> {
        let reads = self.shared.reads.get_or_try_init(async || {
            let names = self.repeat(&Command::new("LOCK.READCOMMANDS")).await.result;
            Vec::from_value(names.map_err(Error::before_sending)?).map(HashSet::from_iter)
        });
        Ok(reads.await?.contains(&command.name().to_ascii_lowercase()))
    }

    /// Tries until a command was executed or may have been, or the time for sending has passed.
    async fn execute(&self, batch: Batch<'_>, ends: Deadlines) -> Vec<Result<Value, Error>> {
        let mut wait = self.options().backoff_min;
        let mut earlier = None;
        loop {
            let began = Instant::now();
            let results = self.attempt(batch, ends, earlier).await;
            let repeat = |result: &Result<Value, Error>| {
                result.as_ref().is_err_and(Error::is_worth_repeating)
            };
            if !results.iter().all(repeat) {
                return results;
            }
            let pause = with_jitter(wait);
            // An attempt that the deadline cuts short would make a clear answer an unknown one.
            let needed = if self.is_connecting() { Duration::ZERO } else { began.elapsed() };
            // The next reply may be slower than the last, so it gets at least as long as the pause.
            let is_refused = matches!(results[0], Err(Error::Refused(_)));
            let next = Instant::now() + pause;
            if next + needed >= ends.sending || (is_refused && next + pause >= ends.reply) {
                return results;
            }
            sleep(pause).await;
            wait = (wait * 2).min(self.options().backoff_max);
            earlier = results.into_iter().find_map(Result::err);
        }
    }

    /// The present connection, or a new one. When the deadline passes before there is one, what an
    /// `earlier` attempt was told says more than that.
    async fn seat(&self, deadline: Instant, earlier: Option<Error>) -> Result<Seat, Error> {
        let Shared { dialer, place, .. } = &*self.shared;
        let seat = timeout_at(deadline, async { place.lock().await.connect(dialer).await }).await;
        let unconnected = || dialer.unconnected(place.try_lock().ok().as_deref());
        seat.unwrap_or_else(|_| Err(earlier.unwrap_or_else(unconnected)))
    }

    fn is_connecting(&self) -> bool {
        self.shared.place.try_lock().is_ok_and(|place| place.is_connecting())
    }

    /// One attempt on one node.
    async fn attempt(
        &self,
        batch: Batch<'_>,
        ends: Deadlines,
        earlier: Option<Error>,
    ) -> Vec<Result<Value, Error>> {
        let Seat { link, admission, .. } = match self.seat(ends.sending, earlier).await {
            Ok(seat) => seat,
            Err(error) => return all(&batch(), &error),
        };
        let (place, deadline) = (&self.shared.place, ends.reply);
        let results = link.exchange(&batch(), deadline).await;
        let bad_sign = |error: &Error| error.is_worth_repeating() || error.is_unknown();
        if results.iter().any(|result| result.as_ref().is_err_and(bad_sign)) {
            place.lock().await.leave(&link);
        } else if admission == Admission::Provisional
            && let [Ok(identity)] = &link.exchange(&[Identity::question()], deadline).await[..]
        {
            // The node may have entered a cluster meanwhile, and executed the commands there.
            let _for_the_next_connection = self.shared.dialer.expected.home.admit(identity, None);
        }
        results
    }
}

impl Deadlines {
    fn after(timeout: Duration) -> Self {
        let end = Instant::now() + timeout;
        Self { sending: end, reply: end }
    }
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client").field("options", self.options()).finish_non_exhaustive()
    }
}

/// The same error for each command.
fn all(commands: &[Command], error: &Error) -> Vec<Result<Value, Error>> {
    vec![Err(error.clone()); commands.len()]
}

fn changes_the_connection(command: &Command) -> bool {
    CONNECTION_COMMANDS.iter().any(|words| command.starts_with(words))
}

/// Takes a random part off, at most half, so that clients do not come back all at once.
fn with_jitter(wait: Duration) -> Duration {
    // Without a source of randomness the wait is merely not spread.
    let chance = getrandom::u32().unwrap_or(0);
    wait - wait.mul_f64(0.5 * f64::from(chance) / f64::from(u32::MAX))
}

/// What operators see of a client, in the characters that an owner may have.
pub(crate) fn label(client: &Client) -> String {
    let name = client.options().name.as_deref().unwrap_or("warlock-client");
    name.chars().filter(char::is_ascii_graphic).take(LABEL_BYTES_MAX).collect()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::net::TcpListener;

    use super::{Client, Options, with_jitter};
    use crate::{Command, Error};

    #[test]
    fn jitter_takes_at_most_half() {
        let wait = Duration::from_millis(100);
        for _ in 0..1000 {
            let spread = with_jitter(wait);
            assert!(spread <= wait && spread >= wait / 2, "{spread:?}");
        }
    }

    #[tokio::test]
    async fn connection_commands_are_refused_before_anything_is_sent() {
        let client = Client::new(Options::new(["never.invalid:1"]));
        for command in [
            Command::new("select").arg("1"),
            Command::new("CLIENT").arg("reply").arg("OFF"),
            Command::new("Subscribe").arg("news"),
        ] {
            assert!(matches!(client.call(&command).await, Err(Error::Usage(_))), "{command:?}");
        }
    }

    /// An idle connection that ended is replaced without a word to the caller.
    #[tokio::test]
    async fn ended_idle_connection_is_replaced() {
        use tokio::io::{AsyncReadExt, AsyncWriteExt};

        let address = warlock_support::ports::free_address().unwrap();
        let listener = TcpListener::bind(address).await.unwrap();
        let server = tokio::spawn(async move {
            for _ in 0..2 {
                let (mut stream, _) = listener.accept().await.unwrap();
                let mut request = [0; 1024];
                for reply in ["%0\r\n+OK\r\n_\r\n", "+PONG\r\n"] {
                    assert!(stream.read(&mut request).await.unwrap() > 0);
                    stream.write_all(reply.as_bytes()).await.unwrap();
                }
            }
        });
        let client = Client::new(Options::new([address.to_string()]));
        client.call(&Command::new("PING")).await.unwrap();
        let seat = client.shared.place.lock().await.seat.clone().unwrap();
        seat.link.closed().await;
        client.call(&Command::new("PING")).await.unwrap();
        server.await.unwrap();
    }
}
