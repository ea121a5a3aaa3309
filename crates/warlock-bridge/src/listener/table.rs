//! The open connections of a port. Each API decides which of them gives way at a limit.

use std::collections::{BTreeMap, HashMap};
use std::net::IpAddr;
use std::sync::Arc;

use tokio::task::AbortHandle;

use crate::places::{Place, Places};

/// Connections by their numbers, each with the state `T` of its API.
pub struct Connections<T> {
    open: BTreeMap<u64, Connection<T>>,
    by_address: HashMap<IpAddr, usize>,
    last_number: u64,
    users: Arc<Places>,
    /// Of the connections that have shown a user.
    places: BTreeMap<u64, Place>,
}

/// An open connection.
pub struct Connection<T> {
    /// The address of its client.
    pub address: IpAddr,
    /// The task that owns its socket.
    pub task: AbortHandle,
    /// What its API knows of it.
    pub state: T,
}

impl<T> Connections<T> {
    /// An empty table for about `limit` connections.
    #[must_use]
    pub fn new(limit: usize) -> Self {
        let (open, by_address, places) = Default::default();
        Self { open, by_address, last_number: 0, users: Places::of_connections(limit), places }
    }

    /// Has an open connection count for the user of its latest request.
    pub fn assign(&mut self, number: u64, user: &Arc<str>) {
        let is_known = self.places.get(&number).is_some_and(|it| it.is_of(user));
        if !is_known && self.open.contains_key(&number) {
            self.places.insert(number, self.users.take_anyway(user));
        }
    }

    /// A number that is greater than all earlier ones.
    pub const fn next_number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }

    /// Adds a connection under a new number.
    pub fn insert(&mut self, number: u64, connection: Connection<T>) {
        *self.by_address.entry(connection.address).or_default() += 1;
        self.open.insert(number, connection);
    }

    /// Frees the place of a connection. Its task goes on.
    pub fn remove(&mut self, number: u64) -> Option<Connection<T>> {
        let connection = self.open.remove(&number)?;
        self.places.remove(&number);
        match self.by_address.get_mut(&connection.address) {
            Some(count @ 2..) => *count -= 1,
            _ => _ = self.by_address.remove(&connection.address),
        }
        Some(connection)
    }

    /// The state of a connection, while it is open.
    pub fn state_mut(&mut self, number: u64) -> Option<&mut T> {
        self.open.get_mut(&number).map(|it| &mut it.state)
    }

    /// All of them, the oldest first.
    pub const fn open(&self) -> &BTreeMap<u64, Connection<T>> {
        &self.open
    }

    /// How many each user has.
    pub const fn users(&self) -> &Arc<Places> {
        &self.users
    }

    /// Whether a connection counts for a user.
    pub fn is_assigned(&self, number: u64) -> bool {
        self.places.contains_key(&number)
    }

    /// The connection that gives way to one of `user` when none is idle: the oldest of another
    /// user who has more than half of them (T5).
    pub fn displaced_by(&self, user: &str) -> Option<u64> {
        let other = self.users.majority().filter(|it| **it != *user)?;
        self.places.iter().find(|(_, place)| place.is_of(&other)).map(|(number, _)| *number)
    }

    /// How many are from this address.
    pub fn count_of(&self, address: IpAddr) -> usize {
        self.by_address.get(&address).copied().unwrap_or(0)
    }
}
