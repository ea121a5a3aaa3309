//! The open connections of a port. Each API decides which of them gives way at a limit.

use std::collections::{BTreeMap, HashMap};
use std::net::IpAddr;

use tokio::task::AbortHandle;

/// Connections by their numbers, each with the state `T` of its API.
pub struct Connections<T> {
    open: BTreeMap<u64, Connection<T>>,
    by_address: HashMap<IpAddr, usize>,
    last_number: u64,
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

impl<T> Default for Connections<T> {
    fn default() -> Self {
        Self { open: BTreeMap::new(), by_address: HashMap::new(), last_number: 0 }
    }
}

impl<T> Connections<T> {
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

    /// How many are from this address.
    pub fn count_of(&self, address: IpAddr) -> usize {
        self.by_address.get(&address).copied().unwrap_or(0)
    }
}
