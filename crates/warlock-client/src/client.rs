//! The client: picks a node, calls, and moves on to another node when that is safe.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Mutex;
use tokio::time::{Instant, sleep, timeout_at};
use warlock_resp::Value;

use crate::clock;
use crate::command::Command;
use crate::connection::{Connection, Expected};
use crate::error::{ConnectFailure, Error, is_denial};
use crate::identity::{Admission, Identity};
use crate::link::{Link, Listener};
use crate::login::Login;
use crate::login::address::Address;
use crate::login::credentials::{Credentials, CredentialsError};
use crate::options::Options;
use crate::reply::FromValue;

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
/// node serves. Afterwards it uses only nodes of the same cluster. Must be used inside a tokio
/// runtime with I/O and time.
#[derive(Clone)]
pub struct Client {
    shared: Arc<Shared>,
}

struct Shared {
    options: Options,
    /// Or the mistake in the addresses.
    route: Result<Route, &'static str>,
    expected: Expected,
    place: Mutex<Place>,
    /// How long [`Client::repeat`] waits for one node.
    patience: Duration,
    /// The channel that each connection subscribes to, and its listener.
    subscription: Option<(Vec<u8>, Arc<dyn Listener>)>,
}

/// Where and how connections are made.
#[derive(Clone)]
struct Route {
    /// The `host:port` or the socket of each address.
    nodes: Vec<String>,
    login: Login,
}

/// What came of a command that was repeated until it had an answer.
pub(crate) struct Repeated {
    pub(crate) result: Result<Value, Error>,
    /// A moment before the last attempt was sent, by `clock::now`.
    pub(crate) sent: Duration,
    /// Whether an earlier attempt may have been executed.
    pub(crate) was_unknown: bool,
}

/// Where calls go at present.
#[derive(Default)]
struct Place {
    link: Option<(Link, Admission)>,
    /// Why nodes could not be used since the last connection was made, by their index.
    failures: BTreeMap<usize, ConnectFailure>,
    /// Index of the node to try first when a connection is needed.
    next: usize,
    /// Number of connections made so far.
    connections: u64,
}

impl Route {
    fn new(options: &Options, login: Login) -> Result<Self, &'static str> {
        let addresses = options.addresses.iter().map(|text| match Address::parse(text) {
            // What holds no login is left to the resolver, so that the other nodes are still tried.
            Err(_) if !text.contains(['@', '/']) => {
                Ok(Address { node: text.clone(), ..Address::default() })
            }
            parsed => parsed,
        });
        let addresses = addresses.collect::<Result<Vec<_>, _>>()?;
        let login = login.at(&addresses)?;
        Ok(Self { nodes: addresses.into_iter().map(|it| it.node).collect(), login })
    }
}

impl Client {
    /// A client that has not connected yet. If a URL has a mistake, every call fails with
    /// [`Error::Usage`].
    ///
    /// # Panics
    /// If the options have no address.
    #[must_use]
    pub fn new(options: Options) -> Self {
        Self::with_login(options, Login::default())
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
        Ok(Self::expecting(options, Ok(route), Expected::default()))
    }

    /// For Warlock's own programs; see `internal`.
    #[doc(hidden)]
    #[must_use]
    pub fn with_login(options: Options, login: Login) -> Self {
        let route = Route::new(&options, login);
        Self::expecting(options, route, Expected::default())
    }

    /// A client with other options and a connection of its own, which belongs to the same cluster
    /// as this one and has its login and TLS. Use it for addresses that a node has named.
    ///
    /// # Panics
    /// If the options have no address.
    #[must_use]
    pub fn with_options(&self, options: Options) -> Self {
        let home = Arc::clone(&self.shared.expected.home);
        self.derive(options, Expected { home, node: None })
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
                if error.is_denied() && place.link.is_some() { Ok(()) } else { Err(error) }
            })?;
            // Another caller may have moved the client on since the reply.
            let Some((_, admission)) = place.link else { continue };
            let addresses = vec![self.options().addresses[place.next].clone()];
            let expected = Expected { node: admission.node(), ..self.shared.expected.clone() };
            return Ok(self.derive(Options { addresses, ..self.options().clone() }, expected));
        }
    }

    fn derive(&self, options: Options, expected: Expected) -> Self {
        let route = self.shared.route.clone().and_then(|own| Route::new(&options, own.login));
        Self::expecting(options, route, expected)
    }

    fn expecting(options: Options, route: Result<Route, &'static str>, expected: Expected) -> Self {
        assert!(!options.addresses.is_empty(), "a client needs the address of a node");
        let (place, patience) = (Mutex::default(), options.call_timeout / 2);
        let shared = Shared { options, route, expected, place, patience, subscription: None };
        Self { shared: Arc::new(shared) }
    }

    /// A client of the same nodes with a connection of its own, which listens on `channel` and
    /// leaves a node that has not answered within `patience`.
    pub(crate) fn listening(
        &self,
        channel: &[u8],
        listener: Arc<dyn Listener>,
        patience: Duration,
    ) -> Self {
        let mut options = self.options().clone();
        let patience = patience.min(self.shared.patience);
        options.connect_timeout = options.connect_timeout.min(patience / 2);
        options.backoff_max = options.backoff_max.min(patience / 4);
        let next = self.shared.place.try_lock().map_or(0, |place| place.next);
        let place = Mutex::new(Place { next, ..Place::default() });
        let subscription = Some((channel.to_vec(), listener));
        let (route, expected) = (self.shared.route.clone(), self.shared.expected.clone());
        let shared = Shared { options, route, expected, place, patience, subscription };
        Self { shared: Arc::new(shared) }
    }

    /// Connects and logs in, which needs no right. Returns the cluster that the client belongs to;
    /// `None` if the server is not Warlock, or is in no cluster yet.
    ///
    /// # Errors
    /// As for [`call`](Self::call).
    pub async fn identify(&self) -> Result<Option<Identity>, Error> {
        let (hello, timeout) = ([Command::new("HELLO").arg("3")], self.options().call_timeout);
        self.execute(&hello, timeout).await.into_iter().try_for_each(|reply| reply.map(drop))?;
        Ok(self.shared.expected.home.identity())
    }

    /// The options this client was made with.
    #[must_use]
    pub fn options(&self) -> &Options {
        &self.shared.options
    }

    /// Executes a command within the call timeout of the options.
    ///
    /// # Errors
    /// See [`Error`]: every kind says whether the command may have been executed.
    pub async fn call(&self, command: &Command) -> Result<Value, Error> {
        self.call_within(command, self.shared.options.call_timeout).await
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
        self.pipeline_within(commands, self.shared.options.call_timeout).await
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
        self.execute(commands, timeout).await
    }

    /// Tries until a command was executed or may have been, or `timeout` has passed.
    async fn execute(&self, commands: &[Command], timeout: Duration) -> Vec<Result<Value, Error>> {
        let deadline = Instant::now() + timeout;
        let mut wait = self.shared.options.backoff_min;
        let mut earlier = None;
        loop {
            let began = Instant::now();
            let results = self.attempt(commands, deadline, earlier).await;
            let repeat = |result: &Result<Value, Error>| {
                result.as_ref().is_err_and(Error::is_worth_repeating)
            };
            if !results.iter().all(repeat) {
                return results;
            }
            let pause = with_jitter(wait);
            // An attempt that the deadline cuts short would make a clear answer an unknown one.
            if Instant::now() + pause + began.elapsed() >= deadline {
                return results;
            }
            sleep(pause).await;
            wait = (wait * 2).min(self.shared.options.backoff_max);
            earlier = Some(results);
        }
    }

    /// Executes a command that does no harm twice, on one node after the other, until one answers
    /// or the call timeout has passed.
    pub(crate) async fn repeat(&self, command: &Command) -> Repeated {
        let Shared { options, patience, .. } = &*self.shared;
        let deadline = Instant::now() + options.call_timeout;
        let mut was_unknown = false;
        loop {
            let sent = clock::now();
            let left = deadline.saturating_duration_since(Instant::now());
            let error = match self.call_within(command, left.min(*patience)).await {
                Err(error) if error.is_passing() => error,
                // The denial says nothing about the attempt before it.
                Err(error) if was_unknown && error.is_denied() => {
                    return Repeated {
                        result: Err(Error::Unknown(error.to_string())),
                        sent,
                        was_unknown,
                    };
                }
                result => return Repeated { result, sent, was_unknown },
            };
            let is_hidden = was_unknown && !error.is_unknown();
            was_unknown |= error.is_unknown();
            // An attempt with hardly any time would only give up a good connection.
            if error.is_tls() || Instant::now() + options.backoff_min + *patience / 4 >= deadline {
                let error = if is_hidden { Error::Unknown(error.to_string()) } else { error };
                return Repeated { result: Err(error), sent, was_unknown };
            }
            sleep(with_jitter(options.backoff_min)).await;
        }
    }

    /// One attempt on one node. When the deadline passes before there is a connection, what an
    /// `earlier` attempt was told says more than that.
    async fn attempt(
        &self,
        commands: &[Command],
        deadline: Instant,
        earlier: Option<Vec<Result<Value, Error>>>,
    ) -> Vec<Result<Value, Error>> {
        let (link, admission) = match timeout_at(deadline, self.link()).await {
            Ok(Ok(link)) => link,
            Ok(Err(error)) => return all(commands, &error),
            Err(_) => return earlier.unwrap_or_else(|| all(commands, &self.unconnected())),
        };
        let results = link.exchange(commands, deadline).await;
        let bad_sign = |error: &Error| error.is_worth_repeating() || error.is_unknown();
        if results.iter().any(|result| result.as_ref().is_err_and(bad_sign)) {
            self.leave(&link).await;
        } else if admission == Admission::Provisional
            && let [Ok(identity)] = &link.exchange(&[Identity::question()], deadline).await[..]
        {
            // The node may have entered a cluster meanwhile, and executed the commands there.
            let _for_the_next_connection = self.shared.expected.home.admit(identity, None);
        }
        results
    }

    /// The present connection, or a new one to the first node that answers.
    async fn link(&self) -> Result<(Link, Admission), Error> {
        let Shared { options, route, expected, place, subscription, .. } = &*self.shared;
        let Route { nodes, login } = route.as_ref().map_err(|mistake| Error::Usage(mistake))?;
        let channel = subscription.as_ref().map(|(channel, _)| channel.as_slice());
        let mut place = place.lock().await;
        if let Some((link, admission)) = place.link.take()
            && admission != Admission::Provisional
            && !link.is_closed()
        {
            return Ok(place.link.insert((link, admission)).clone());
        }
        let (first, count) = (place.next, nodes.len());
        for index in (first..first + count).map(|index| index % count) {
            let address = &nodes[index];
            // A caller whose deadline passes here leaves the next node to the next caller.
            place.next = (index + 1) % count;
            match Connection::open(address, (options, login), expected, channel).await {
                Ok((connection, admission)) => {
                    place.next = index;
                    place.connections += 1;
                    place.failures.clear();
                    let listener = subscription.as_ref().map(|(_, listener)| Arc::clone(listener));
                    let link = Link::spawn(connection, place.connections, listener);
                    return Ok(place.link.insert((link, admission)).clone());
                }
                Err(reason) => {
                    let address = address.clone();
                    place.failures.insert(index, ConnectFailure { address, reason });
                }
            }
        }
        // A node that is cut off may not know a new password yet, so each was asked once.
        Err(unusable(place.failures.values().cloned().collect()))
    }

    /// The error for a deadline that has passed in the middle of a round through the nodes.
    fn unconnected(&self) -> Error {
        let place = self.shared.place.try_lock().ok();
        let failure = |(index, address): (usize, &String)| {
            let known = place.as_ref().and_then(|place| place.failures.get(&index).cloned());
            let reason = "no answer before the deadline".to_owned();
            known.unwrap_or_else(|| ConnectFailure { address: address.clone(), reason })
        };
        let nodes = self.shared.route.iter().flat_map(|route| &route.nodes);
        unusable(nodes.enumerate().map(failure).collect())
    }

    /// Sends later calls to the next node. Calls that are on their way get their replies.
    async fn leave(&self, link: &Link) {
        let mut place = self.shared.place.lock().await;
        if place.link.as_ref().is_some_and(|(present, _)| present.serial == link.serial) {
            place.link = None;
            place.next = (place.next + 1) % self.shared.options.addresses.len();
        }
    }
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client").field("options", &self.shared.options).finish_non_exhaustive()
    }
}

/// The error for nodes of which none can be used. A denial says more than a node that is down.
fn unusable(failures: Vec<ConnectFailure>) -> Error {
    match failures.iter().find(|failure| is_denial(&failure.reason)) {
        Some(denial) => Error::Server(denial.reason.clone()),
        None => Error::Connect { failures },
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

        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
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
        let client = Client::new(Options::new([address]));
        client.call(&Command::new("PING")).await.unwrap();
        let (link, _) = client.shared.place.lock().await.link.clone().unwrap();
        link.closed().await;
        client.call(&Command::new("PING")).await.unwrap();
        server.await.unwrap();
    }
}
