//! The node that a client uses, and the search for the next one.
//!
//! The given addresses are tried one after the other. An address that a node has named may lead
//! nowhere from here, so it is tried in the background and delays the others only briefly.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::connection::{Connection, Expected};
use crate::error::{ConnectFailure, Error, is_denial};
use crate::identity::Admission;
use crate::link::{Link, Listener};
use crate::login::Login;
use crate::login::address::Address;
use crate::members::Members;
use crate::options::Options;

/// How long a learned address is tried before the next address is tried as well.
const HEAD_START: Duration = Duration::from_millis(50);

/// All that it takes to make a connection.
#[derive(Clone)]
pub(crate) struct Dialer {
    pub(crate) options: Options,
    /// Or the mistake in the addresses.
    pub(crate) route: Result<Route, &'static str>,
    pub(crate) expected: Expected,
    /// `None` if the client uses only the given addresses.
    pub(crate) members: Option<Arc<Members>>,
    /// The channel that each connection subscribes to, and its listener.
    pub(crate) subscription: Option<(Vec<u8>, Arc<dyn Listener>)>,
}

/// The given addresses, and how to log in.
#[derive(Clone)]
pub(crate) struct Route {
    /// The `host:port` or the socket of each address.
    nodes: Vec<String>,
    pub(crate) login: Login,
}

/// Where calls go at present. An index counts the given addresses, and then the learned ones.
#[derive(Default)]
pub(crate) struct Place {
    pub(crate) seat: Option<Seat>,
    /// Why nodes could not be used since the last connection was made, by their index.
    failures: BTreeMap<usize, ConnectFailure>,
    /// Index of the node to try first when a connection is needed.
    next: usize,
    /// Number of connections tried so far.
    attempts: u64,
    /// The attempts on learned addresses. They outlast a round through the nodes.
    trials: JoinSet<Attempt>,
    on_trial: BTreeSet<String>,
}

/// A connection that can take commands.
#[derive(Clone)]
pub(crate) struct Seat {
    pub(crate) link: Link,
    pub(crate) admission: Admission,
    pub(crate) address: Arc<str>,
}

/// The index of a node, and what came of connecting to it.
type Attempt = (usize, Result<Seat, ConnectFailure>);

impl Route {
    pub(crate) fn new(options: &Options, login: Login) -> Result<Self, &'static str> {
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

impl Dialer {
    /// The given addresses, and then the learned ones.
    pub(crate) fn nodes(&self) -> Vec<String> {
        let given = self.route.as_ref().map_or(&[][..], |route| &route.nodes);
        let learned = self.members.iter().flat_map(|members| members.addresses());
        given.iter().cloned().chain(learned.filter(|it| !given.contains(it))).collect()
    }

    /// The error for a deadline that has passed in the middle of a round through the nodes.
    pub(crate) fn unconnected(&self, place: Option<&Place>) -> Error {
        let failure = |(index, address): (usize, String)| {
            let known = place.and_then(|place| place.failures.get(&index));
            let reason = "no answer before the deadline".to_owned();
            let known = known.filter(|it| it.address == address).cloned();
            known.unwrap_or(ConnectFailure { address, reason })
        };
        let failures: Vec<_> = self.nodes().into_iter().enumerate().map(failure).collect();
        // A denial says more than a node that is down. At a learned address it may be a stranger's.
        let mut given = failures.iter().take(self.options.addresses.len());
        match given.find(|failure| is_denial(&failure.reason)) {
            Some(denial) => Error::Server(denial.reason.clone()),
            None => Error::Connect { failures },
        }
    }

    async fn open(self: Arc<Self>, login: Login, target: (usize, String), serial: u64) -> Attempt {
        let (index, address) = target;
        let (channel, listener) = self.subscription.clone().unzip();
        let way = (&self.options, &login);
        let opened = Connection::open(&address, way, &self.expected, channel.as_deref()).await;
        let result = match opened {
            Ok((connection, admission)) => {
                let members = self.members.as_ref().filter(|_| admission.node().is_some());
                let survey = members.and_then(|members| members.survey(&address, &login));
                let link = Link::spawn(connection, serial, listener, survey);
                Ok(Seat { link, admission, address: address.into() })
            }
            Err(reason) => Err(ConnectFailure { address, reason }),
        };
        (index, result)
    }
}

impl Place {
    /// A place without a connection, which tries the node of this one first.
    pub(crate) fn beside(&self) -> Self {
        Self { next: self.next, ..Self::default() }
    }

    /// The present connection, or a new one to the first node that answers.
    pub(crate) async fn connect(&mut self, dialer: &Arc<Dialer>) -> Result<Seat, Error> {
        let route = dialer.route.as_ref().map_err(|mistake| Error::Usage(mistake))?;
        self.seat.take_if(|it| it.admission == Admission::Provisional || it.link.is_closed());
        if let Some(seat) = &self.seat {
            return Ok(seat.clone());
        }
        let nodes = dialer.nodes();
        let (first, count) = (self.next, nodes.len());
        for index in (first..first + count).map(|index| index % count) {
            // A caller whose deadline passes here leaves the next node to the next caller.
            self.next = (index + 1) % count;
            self.attempts += 1;
            let target = (index, nodes[index].clone());
            let open = Arc::clone(dialer).open(route.login.clone(), target, self.attempts);
            let found = if index < route.nodes.len() {
                tokio::select! {
                    attempt = open => self.take(attempt),
                    Some(seat) = self.await_trials() => Some(seat),
                }
            } else {
                if self.on_trial.insert(nodes[index].clone()) {
                    self.trials.spawn(open);
                }
                timeout(HEAD_START, self.await_trials()).await.ok().flatten()
            };
            if let Some(seat) = found {
                return Ok(seat);
            }
        }
        // A node that is cut off may not know a new password yet, so each was asked once.
        Err(dialer.unconnected(Some(self)))
    }

    /// Sends later calls to the next node. Calls that are on their way get their replies.
    pub(crate) fn leave(&mut self, link: &Link) {
        if self.seat.take_if(|seat| seat.link.serial == link.serial).is_some() {
            self.next += 1;
        }
    }

    /// The first trial that succeeds; `None` when all have failed. Safe to cancel.
    async fn await_trials(&mut self) -> Option<Seat> {
        loop {
            let Ok((index, result)) = self.trials.join_next().await? else { continue };
            let address = result.as_ref().map_or_else(|it| &*it.address, |it| &*it.address);
            self.on_trial.remove(address);
            let is_over = result.as_ref().is_ok_and(|seat| seat.link.is_closed());
            if !is_over && let Some(seat) = self.take((index, result)) {
                return Some(seat);
            }
        }
    }

    fn take(&mut self, (next, result): Attempt) -> Option<Seat> {
        match result {
            Ok(seat) => {
                *self = Self { seat: Some(seat), next, attempts: self.attempts, ..Self::default() };
            }
            Err(failure) => _ = self.failures.insert(next, failure),
        }
        self.seat.clone()
    }
}
