//! Limits the connections on which passwords wait for their verdicts.
//!
//! The node withholds the verdicts of an address that guesses (A8). Its further attempts queue
//! here, right or wrong, and so take no connections from others.

use std::net::IpAddr;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::limits::{LOGINS_PER_ADDRESS_MAX, LOGINS_PER_NAME_MAX};
use crate::link::{Password, WeakMap};

/// Which attempts of an address share a gate.
#[derive(Clone, PartialEq, Eq, Hash)]
enum Kind {
    Password(Option<Password>),
    Name(Vec<u8>),
    Any,
}

type Source = (IpAddr, Kind);

#[derive(Default)]
pub(super) struct Gates(WeakMap<Source, Semaphore>);

impl Gates {
    /// Waits for the turn of an attempt, which lasts until the result is dropped.
    pub(super) async fn pass(
        &self,
        address: IpAddr,
        password: Option<&Password>,
    ) -> [OwnedSemaphorePermit; 3] {
        let name = password.map(|it| it.name.clone()).unwrap_or_default();
        [
            // Clients with an old password must leave room for those with the new one.
            self.enter((address, Kind::Password(password.cloned())), LOGINS_PER_NAME_MAX / 2).await,
            self.enter((address, Kind::Name(name)), LOGINS_PER_NAME_MAX).await,
            self.enter((address, Kind::Any), LOGINS_PER_ADDRESS_MAX).await,
        ]
    }

    async fn enter(&self, source: Source, width: usize) -> OwnedSemaphorePermit {
        let gate =
            self.0.find(&source).unwrap_or_else(|| self.0.insert(source, Semaphore::new(width)));
        gate.acquire_owned().await.expect("gates are never closed")
    }
}
