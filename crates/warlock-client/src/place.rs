//! The node that a client uses, and the search for the next one.
//!
//! The given addresses are tried one after the other. An attempt that is overdue goes on in the
//! background, because its node may only be far away. An address that a node has named may lead
//! nowhere from here, so it delays the others only briefly.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::command::Command;
use crate::connection::{Alarm, Connection, Expected};
use crate::error::{ConnectFailure, Error, is_denial};
use crate::identity::Admission;
use crate::link::Link;
use crate::lock_events::Hook;
use crate::login::Login;
use crate::login::address::Address;
use crate::members::Members;
use crate::names::open_any;
use crate::options::Options;
use crate::subscriber::Subscriber;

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
    pub(crate) subscriber: Option<Arc<dyn Subscriber>>,
    /// Milliseconds of the slowest greeting, for all clients that were made from one.
    pub(crate) round_trip_ms: Arc<AtomicU64>,
    pub(crate) lock_hook: Option<Hook>,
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
    /// At most one attempt for each address that outlasts a round through the nodes.
    trials: JoinSet<Attempt>,
    on_trial: BTreeSet<String>,
}

/// A connection that can take commands.
#[derive(Clone)]
pub(crate) struct Seat {
    pub(crate) link: Link,
    pub(crate) admission: Admission,
    pub(crate) address: Arc<str>,
    subscription: Option<Command>,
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

    async fn open(
        self: Arc<Self>,
        login: Login,
        target: (usize, String),
        serial: u64,
        alarm: Alarm,
    ) -> Attempt {
        let (index, address) = target;
        let login = login.current(self.options.connect_timeout / 2).await;
        let open = |resolved| {
            let (dialer, node) = (Arc::clone(&self), address.clone());
            let (login, alarm) = (login.clone(), alarm.clone());
            Box::pin(async move {
                let subscriber = dialer.subscriber.as_deref();
                let way = (&dialer.options, &login);
                Connection::open((&node, resolved), way, &dialer.expected, subscriber, alarm).await
            })
        };
        let patience = (&alarm, self.options.connect_timeout);
        let opened = open_any(&address, serial - 1, patience, open).await;
        let result = match opened {
            Ok((connection, admission)) => {
                let took = u64::try_from(connection.round_trip.as_millis()).unwrap_or(u64::MAX);
                self.round_trip_ms.fetch_max(took, Ordering::Relaxed);
                let members = self.members.as_ref().filter(|_| admission.node().is_some());
                let survey = members.and_then(|members| members.survey(&address, &login));
                let subscription = connection.subscription.clone();
                let link = Link::spawn(connection, serial, self.subscriber.clone(), survey);
                Ok(Seat { link, admission, address: address.into(), subscription })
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
        self.seat
            .take_if(|it| it.subscription != dialer.subscriber.as_ref().map(|it| it.command()));
        if let Some(seat) = &self.seat {
            return Ok(seat.clone());
        }
        let nodes = dialer.nodes();
        let (first, count) = (self.next, nodes.len());
        for index in (first..first + count).map(|index| index % count) {
            // A caller whose deadline passes here leaves the next node to the next caller.
            self.next = (index + 1) % count;
            self.attempts += 1;
            let (address, (alarm, mut overdue)) = (&nodes[index], Alarm::new());
            let (login, target) = (route.login.clone(), (index, address.clone()));
            let open = Arc::clone(dialer).open(login, target, self.attempts, alarm);
            // An earlier trial may hang although the node is back, so a brief one runs beside it.
            let brief = match self.on_trial.insert(address.clone()) {
                true => {
                    self.trials.spawn(open);
                    None
                }
                false => Some(open),
            };
            let found = if index < route.nodes.len() {
                tokio::select! {
                    biased;
                    found = self.await_attempt(address, brief) => found,
                    Some(reason) = overdue.recv() => {
                        self.take((index, Err(ConnectFailure { address: address.clone(), reason })))
                    }
                }
            } else {
                timeout(HEAD_START, self.await_trials(None)).await.ok().flatten()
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

    /// Leaves the connection with this serial for that of `other`, which has answered instead.
    pub(crate) fn follow(&mut self, serial: u64, other: &Self) {
        if self.seat.take_if(|seat| seat.link.serial == serial).is_some() {
            (self.seat, self.next) = (other.seat.clone(), other.next);
            self.attempts = self.attempts.max(other.attempts);
        }
    }

    /// A place without a connection, which tries the node of this one last.
    pub(crate) fn after(&self) -> Self {
        Self { next: self.next + 1, attempts: self.attempts, ..Self::default() }
    }

    /// Whether a node has neither answered nor failed yet.
    pub(crate) fn is_connecting(&self) -> bool {
        !self.on_trial.is_empty()
    }

    /// The first seat that any attempt finds; `None` once the `brief` one has failed, or else the
    /// trial of `address`.
    async fn await_attempt(
        &mut self,
        address: &str,
        brief: Option<impl Future<Output = Attempt>>,
    ) -> Option<Seat> {
        let Some(brief) = brief else { return self.await_trials(Some(address)).await };
        tokio::select! {
            biased;
            Some(seat) = self.await_trials(None) => Some(seat),
            attempt = brief => self.take(attempt),
        }
    }

    /// The first trial that succeeds; `None` when all have failed, or that of the address `own`.
    /// Safe to cancel.
    async fn await_trials(&mut self, own: Option<&str>) -> Option<Seat> {
        loop {
            let Ok((index, result)) = self.trials.join_next().await? else { continue };
            let address = result.as_ref().map_or_else(|it| &*it.address, |it| &*it.address);
            self.on_trial.remove(address);
            let is_own = own == Some(address);
            // A trial may have waited long for a caller.
            let is_over = !is_own && result.as_ref().is_ok_and(|seat| seat.link.is_closed());
            let seat = if is_over { None } else { self.take((index, result)) };
            if seat.is_some() || is_own {
                return seat;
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
