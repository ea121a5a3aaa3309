//! The connection to the target cluster, with failover between its nodes.

use std::fmt::Display;
use std::time::{Duration, Instant};
use std::{io, thread};

use serde_json::Value as Json;
use warlock_client::internal::{Login, Tls};
use warlock_client::{ConnectFailure, Error, Identity};
use warlock_errors::ErrorCode;
use warlock_resp::Value;

use super::connection::{Connection, Requests, bytes, is_timeout, items, named};
use super::endpoint::Endpoint;
use super::limits::{DATABASES, PAUSE, REPLY_TIMEOUT};
use crate::output::failure::Failure;

/// The name by which nodes know this program.
const LIBRARY: &[u8] = b"warlock-admin";

/// A connection to one node, and the addresses of the others.
pub(super) struct Cluster {
    name: Json,
    identity: Identity,
    login: Login,
    /// The user that the connections are logged in as.
    user: Vec<u8>,
    /// The client addresses of its members, from `WARLOCK STATUS`.
    members: Vec<String>,
    /// The first is the node in use.
    addresses: Vec<String>,
    connection: Option<Connection>,
    /// What `CLIENT LIST` shows for each connection.
    client_name: Option<&'static [u8]>,
    timeout: Duration,
}

/// Why one attempt on one node failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum AttemptError {
    /// The node did not answer the requests, and may still execute them.
    #[error("no answer in time")]
    Unresponsive,
    #[error("{}", Tls::reason(.0))]
    Io(#[from] io::Error),
    #[error("the server is not a Warlock node: {reply}")]
    NotWarlock { reply: String },
    #[error("{address} belongs to another cluster")]
    OtherCluster { address: String },
    /// An error reply after which a retry may succeed.
    #[error("{0}")]
    Transient(String),
    /// The login was refused, or the user lacks a right. No retry helps.
    #[error("{0}")]
    Denied(String),
}

/// A connection that is logged in, and what its node has said.
struct Greeted {
    connection: Connection,
    user: Vec<u8>,
    status: Json,
    identity: Identity,
}

impl Cluster {
    /// Connects to the first node that answers, and learns the other members from it. Later
    /// requests are retried for up to `timeout`.
    pub(super) fn find(
        addresses: &[String],
        login: Login,
        timeout: Duration,
    ) -> Result<Self, Failure> {
        let (mut failures, mut denial) = (Vec::new(), None);
        for address in addresses {
            match connect(address, &login, timeout) {
                Ok(Greeted { connection, user, status, identity }) => {
                    let members = members(&status);
                    let learned = members.iter().filter(|_| identity.has_cluster());
                    let others = addresses.iter().chain(learned).filter(|it| *it != address);
                    let others = others.cloned();
                    let addresses = [address.clone()].into_iter().chain(others).collect();
                    let name = status["cluster"].clone();
                    return Ok(Self {
                        name,
                        identity,
                        login,
                        user,
                        members,
                        addresses,
                        connection: Some(connection),
                        client_name: None,
                        timeout,
                    });
                }
                Err(AttemptError::Denied(text)) => denial = Some(Error::Server(text)),
                Err(reason) => {
                    let (address, reason) = (address.clone(), reason.to_string());
                    failures.push(ConnectFailure { address, reason });
                }
            }
        }
        Err(match Failure::from(denial.unwrap_or(Error::Connect { failures })) {
            failure if failure.code == ErrorCode::CannotConnect => {
                failure.advise("Name a node of the cluster that is to be filled with --addr.")
            }
            failure => failure,
        })
    }

    /// One try on one node. After an error, any of the requests may have been executed or may still
    /// be, and the next try has a new connection.
    pub(super) fn attempt(&mut self, requests: &Requests) -> Result<Vec<Value>, AttemptError> {
        let result = self.exchange_once(requests);
        if result.is_err() {
            self.addresses.rotate_left(1);
        }
        result
    }

    /// Whether this reply to `WARLOCK STATUS` came from a node of this cluster.
    pub(super) fn is(&self, status: &Value) -> bool {
        let status: Json = serde_json::from_slice(bytes(status)).unwrap_or_default();
        status["cluster"] == self.name && members(&status) == self.members
    }

    /// Gives all further connections this name, if the user may.
    pub(super) fn name_client(&mut self, name: &'static [u8]) {
        (self.client_name, self.connection) = (Some(name), None);
    }

    /// Whether a member that responds shows a client with this name.
    pub(super) fn has_client(&self, name: &[u8]) -> bool {
        let field = [b"name=", name].concat();
        [&self.addresses[0]].into_iter().chain(&self.members).any(|address| {
            let greeted = connect(address, &self.login, self.timeout).ok();
            let list = greeted.and_then(|mut it| it.connection.call(&[b"CLIENT", b"LIST"]).ok());
            list.is_some_and(|it| bytes(&it).split(u8::is_ascii_whitespace).any(|it| it == field))
        })
    }

    /// The address of the node in use.
    pub(super) fn address(&self) -> &str {
        &self.addresses[0]
    }

    /// How long a request is retried.
    pub(super) const fn timeout(&self) -> Duration {
        self.timeout
    }

    /// The feature version in force, or 0 if the node is too old to tell.
    pub(super) fn feature_version(&mut self) -> Result<u32, Failure> {
        let hello = self.call(&[b"HELLO", b"2", b"IDENTIFY", LIBRARY])?;
        let mut pairs = items(&hello).as_chunks().0.iter();
        let field = pairs.find(|[name, _]| bytes(name) == b"feature_version");
        Ok(field.and_then(|[_, value]| value.as_integer()?.try_into().ok()).unwrap_or(0))
    }

    /// The user of the import.
    pub(super) fn user(&self) -> &[u8] {
        &self.user
    }

    /// As [`pause`](Self::pause) after a failed attempt, unless that was denied.
    pub(super) fn recover(&self, began: Instant, error: &AttemptError) -> Result<(), Failure> {
        if let AttemptError::Denied(text) = error {
            return Err(Error::Server(text.clone()).into());
        }
        self.pause(began, error)
    }

    /// Waits before a retry, or fails if the timeout has passed since `began`.
    pub(super) fn pause(&self, began: Instant, reason: impl Display) -> Result<(), Failure> {
        if began.elapsed() >= self.timeout {
            return Err(Failure {
                code: ErrorCode::TimedOut,
                message: format!("the cluster made no progress for {:?}: {reason}", self.timeout),
                next: "See what is wrong with `warlock-admin status`; --timeout waits longer.",
            });
        }
        thread::sleep(PAUSE);
        Ok(())
    }

    fn reconnect(&mut self) -> Result<Connection, AttemptError> {
        let Greeted { mut connection, identity, .. } =
            connect(self.address(), &self.login, self.timeout)?;
        if let Some(name) = self.client_name {
            connection.call(&[b"CLIENT", b"SETNAME", name])?;
        }
        if !self.identity.has_cluster() {
            self.identity = identity;
        } else if !self.identity.shares_cluster(&identity) {
            return Err(AttemptError::OtherCluster { address: self.address().to_owned() });
        }
        Ok(connection)
    }

    fn exchange_once(&mut self, requests: &Requests) -> Result<Vec<Value>, AttemptError> {
        let mut connection = match self.connection.take() {
            Some(connection) => connection,
            None => self.reconnect()?,
        };
        let replies = connection.exchange(requests).map_err(|error| match is_timeout(&error) {
            true => AttemptError::Unresponsive,
            false => error.into(),
        })?;
        if let Some(text) = replies.iter().find_map(passing_error) {
            return Err(AttemptError::Transient(text.to_owned()));
        }
        replies.iter().try_for_each(refuse_denial)?;
        self.connection = Some(connection);
        Ok(replies)
    }
}

impl Endpoint for Cluster {
    fn exchange(&mut self, requests: &Requests) -> Result<Vec<Value>, Failure> {
        let began = Instant::now();
        loop {
            match self.attempt(requests) {
                Ok(replies) => return Ok(replies),
                Err(reason) => self.recover(began, &reason)?,
            }
        }
    }

    /// Asks with `DBSIZE`, because the counts in `INFO` lag behind on the `redis` backend.
    fn databases(&mut self) -> Result<Vec<(u64, u64)>, Failure> {
        let mut databases = Vec::new();
        for database in 0..u64::from(DATABASES) {
            let reply = self.read(database, &Requests::of(&[b"DBSIZE"]))?.remove(0);
            let Value::Integer(keys) = reply else {
                return Err(super::refusal("DBSIZE", &String::from_utf8_lossy(bytes(&reply))));
            };
            if keys > 0 || database == 0 {
                databases.push((database, keys.unsigned_abs()));
            }
        }
        Ok(databases)
    }
}

/// Connects, and checks that the server is a Warlock node: the source often has the default
/// address.
fn connect(address: &str, login: &Login, timeout: Duration) -> Result<Greeted, AttemptError> {
    let mut connection =
        Connection::open(address, login.tls_for(address), timeout.min(REPLY_TIMEOUT))?;
    let user = log_in(&mut connection, login)?;
    let reply = connection.call(&[b"WARLOCK", b"STATUS"])?;
    refuse_denial(&reply)?;
    let status = serde_json::from_slice(bytes(&reply)).map_err(|_| AttemptError::NotWarlock {
        reply: String::from_utf8_lossy(bytes(&reply)).into_owned(),
    })?;
    let reply = connection.call(&[b"WARLOCK", b"MEMBERSHIP"])?;
    refuse_denial(&reply)?;
    let identity = Identity::from_reply(&reply).ok_or_else(|| AttemptError::NotWarlock {
        reply: String::from_utf8_lossy(bytes(&reply)).into_owned(),
    })?;
    Ok(Greeted { connection, user, status, identity })
}

/// Logs in, and returns the name of the user. The name of the library keeps a node that emulates
/// Redis Cluster from redirecting the import to the master.
fn log_in(connection: &mut Connection, login: &Login) -> Result<Vec<u8>, AttemptError> {
    if let Some([user, password]) = login.auth()
        && let reply @ Value::Error(text) = &connection.call(&[b"AUTH", user, password])?
    {
        refuse_denial(reply)?;
        return Err(AttemptError::Transient(login.censor(text)));
    }
    let reply = connection.call(&[b"HELLO", b"2", b"IDENTIFY", LIBRARY])?;
    refuse_denial(&reply)?;
    if let Value::Error(_) = reply {
        // The node is of a release without users.
        connection.call(&[b"CLIENT", b"SETINFO", b"LIB-NAME", LIBRARY])?;
        return Ok(b"default".to_vec());
    }
    let user = named(&reply, "user");
    login.confirm(user).map_err(AttemptError::Denied)?;
    Ok(user.to_vec())
}

fn refuse_denial(reply: &Value) -> Result<(), AttemptError> {
    let Value::Error(text) = reply else { return Ok(()) };
    let is_denied = Error::Server(text.clone()).is_denied();
    if is_denied { Err(AttemptError::Denied(text.clone())) } else { Ok(()) }
}

fn members(status: &Json) -> Vec<String> {
    let nodes = status["nodes"].as_array().into_iter().flatten();
    nodes.filter_map(|node| node["addr"].as_str().map(str::to_owned)).collect()
}

/// The error, if it is temporary and not caused by the command.
fn passing_error(reply: &Value) -> Option<&str> {
    use ErrorCode::{ClusterBusy, ClusterDown, Loading, TryAgain, Unknown};
    let Value::Error(text) = reply else { return None };
    let code = ErrorCode::of_reply(text)?;
    matches!(code, ClusterDown | Loading | Unknown | TryAgain | ClusterBusy).then_some(text)
}
