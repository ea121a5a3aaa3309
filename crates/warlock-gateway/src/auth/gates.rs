//! Limits the connections on which passwords wait for their verdicts.
//!
//! The node withholds the verdicts of an address that guesses (A8). Its further attempts queue
//! here, right or wrong, and so take no connections from others.

use std::net::IpAddr;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::limits::{LOGINS_PER_ADDRESS_MAX, LOGINS_PER_NAME_MAX};
use crate::link::WeakMap;

/// An address, and a name unless the gate is for all names.
type Source = (IpAddr, Option<Vec<u8>>);

#[derive(Default)]
pub(super) struct Gates(WeakMap<Source, Semaphore>);

impl Gates {
    /// Waits for the turn of an attempt, which lasts until the result is dropped.
    pub(super) async fn pass(&self, address: IpAddr, name: &[u8]) -> [OwnedSemaphorePermit; 2] {
        let by_name = self.enter((address, Some(name.to_vec())), LOGINS_PER_NAME_MAX).await;
        [by_name, self.enter((address, None), LOGINS_PER_ADDRESS_MAX).await]
    }

    async fn enter(&self, source: Source, width: usize) -> OwnedSemaphorePermit {
        let gate =
            self.0.find(&source).unwrap_or_else(|| self.0.insert(source, Semaphore::new(width)));
        gate.acquire_owned().await.expect("gates are never closed")
    }
}
