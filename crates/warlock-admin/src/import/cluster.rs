//! The cluster that is filled: whichever of its nodes answers.

use std::thread;
use std::time::{Duration, Instant};

use serde_json::Value as Json;
use warlock_resp::Value;

use super::limits::{ANSWER_MAX, PAUSE};
use super::wire::{Requests, SILENCE, Side, Wire, bytes, is_timeout};
use crate::failure::{Failure, Kind};

/// A connection to one node, and where the others are.
pub(super) struct Cluster {
    name: Json,
    /// Where its members listen for clients, as they say.
    members: Vec<String>,
    /// The node to ask is the first.
    addresses: Vec<String>,
    wire: Option<Wire>,
    patience: Duration,
}

impl Cluster {
    /// Asks the first of the nodes that answers where all others are. Later the cluster may be away
    /// for as long as `patience`.
    pub(super) fn find(addresses: &[String], patience: Duration) -> Result<Self, Failure> {
        let mut reasons = Vec::new();
        for address in addresses {
            match greet(address, patience) {
                Ok((wire, status)) => {
                    let members = members(&status);
                    let others = addresses.iter().chain(&members).filter(|it| *it != address);
                    let others = others.cloned();
                    let addresses = [address.clone()].into_iter().chain(others).collect();
                    let name = status["cluster"].clone();
                    return Ok(Self { name, members, addresses, wire: Some(wire), patience });
                }
                Err(reason) => reasons.push(format!("{address}: {reason}")),
            }
        }
        Err(Failure {
            kind: Kind::CannotConnect,
            message: format!("cannot connect: {}", reasons.join("; ")),
            next: "name a node of the cluster that is to be filled with --addr",
        })
    }

    /// One try on one node. After an error, any of the requests may have been executed or may still
    /// be, and the next try has a new connection.
    pub(super) fn attempt(&mut self, requests: &Requests) -> Result<Vec<Value>, String> {
        let result = self.exchange_once(requests);
        if result.is_err() {
            self.addresses.rotate_left(1);
        }
        result
    }

    /// Whether this reply to `WARLOCK STATUS` is one of its own.
    pub(super) fn is(&self, status: &Value) -> bool {
        let status: Json = serde_json::from_slice(bytes(status)).unwrap_or_default();
        status["cluster"] == self.name && members(&status) == self.members
    }

    /// The node that is asked.
    pub(super) fn address(&self) -> &str {
        &self.addresses[0]
    }

    /// Waits before another try, unless those since `began` have taken too long.
    pub(super) fn pause(&self, began: Instant, reason: &str) -> Result<(), Failure> {
        if began.elapsed() >= self.patience {
            return Err(Failure {
                kind: Kind::TimedOut,
                message: format!("the cluster did not go on for {:?}: {reason}", self.patience),
                next: "see what is wrong with `warlock-admin status`; --timeout waits longer",
            });
        }
        thread::sleep(PAUSE);
        Ok(())
    }

    fn exchange_once(&mut self, requests: &Requests) -> Result<Vec<Value>, String> {
        let mut wire = match self.wire.take() {
            Some(wire) => wire,
            None => match greet(&self.addresses[0], self.patience)? {
                (wire, status) if status["cluster"] == self.name => wire,
                _ => return Err(format!("{} belongs to another cluster", self.addresses[0])),
            },
        };
        let replies = wire.exchange(requests).map_err(|error| match is_timeout(&error) {
            true => SILENCE.to_owned(),
            false => error.to_string(),
        })?;
        if let Some(text) = replies.iter().find_map(passing_error) {
            return Err(text.to_owned());
        }
        self.wire = Some(wire);
        Ok(replies)
    }
}

impl Side for Cluster {
    fn exchange(&mut self, requests: &Requests) -> Result<Vec<Value>, Failure> {
        let began = Instant::now();
        loop {
            match self.attempt(requests) {
                Ok(replies) => return Ok(replies),
                Err(reason) => self.pause(began, &reason)?,
            }
        }
    }
}

/// Connects, and makes sure that it is no Redis: the source often has the default address.
fn greet(address: &str, patience: Duration) -> Result<(Wire, Json), String> {
    let wire = Wire::open(address, patience.min(ANSWER_MAX));
    let mut wire = wire.map_err(|error| error.to_string())?;
    let reply = wire.call(&[b"WARLOCK", b"STATUS"]).map_err(|error| error.to_string())?;
    let status = serde_json::from_slice(bytes(&reply)).map_err(|_| {
        format!("no Warlock answers there: {}", String::from_utf8_lossy(bytes(&reply)))
    })?;
    // Else a node that poses as one of a Redis Cluster would send it to the master.
    let name: [&[u8]; 4] = [b"CLIENT", b"SETINFO", b"LIB-NAME", b"warlock-admin"];
    wire.call(&name).map_err(|error| error.to_string())?;
    Ok((wire, status))
}

fn members(status: &Json) -> Vec<String> {
    let nodes = status["nodes"].as_array().into_iter().flatten();
    nodes.filter_map(|node| node["addr"].as_str().map(str::to_owned)).collect()
}

/// An error that is about the moment, and not about the command.
fn passing_error(reply: &Value) -> Option<&str> {
    const BEGINNINGS: [&str; 5] =
        ["CLUSTERDOWN", "LOADING", "UNKNOWN", "TRYAGAIN", "ERR too much is to be done before"];
    let Value::Error(text) = reply else { return None };
    BEGINNINGS.iter().any(|beginning| text.starts_with(beginning)).then_some(text)
}
