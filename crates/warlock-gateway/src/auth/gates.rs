//! Limits the connections on which passwords wait for their verdicts.
//!
//! The node withholds the verdicts of an address that guesses (A8). Its further attempts queue
//! here, right or wrong, and so take no connections from others.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::limits::{LOGINS_PER_ADDRESS_MAX, LOGINS_PER_NAME_MAX};

/// An address, and a name unless the gate is for all names.
type Source = (IpAddr, Option<Vec<u8>>);

#[derive(Default)]
pub(super) struct Gates(Mutex<HashMap<Source, Weak<Semaphore>>>);

impl Gates {
    /// Waits for the turn of an attempt, which lasts until the result is dropped.
    pub(super) async fn pass(&self, address: IpAddr, name: &[u8]) -> [OwnedSemaphorePermit; 2] {
        let by_name = self.enter((address, Some(name.to_vec())), LOGINS_PER_NAME_MAX).await;
        [by_name, self.enter((address, None), LOGINS_PER_ADDRESS_MAX).await]
    }

    async fn enter(&self, source: Source, width: usize) -> OwnedSemaphorePermit {
        self.gate(source, width).acquire_owned().await.expect("gates are never closed")
    }

    fn gate(&self, source: Source, width: usize) -> Arc<Semaphore> {
        let mut gates = self.0.lock();
        if let Some(gate) = gates.get(&source).and_then(Weak::upgrade) {
            return gate;
        }
        if gates.len() == gates.capacity() {
            gates.retain(|_, gate| gate.strong_count() > 0);
        }
        let gate = Arc::new(Semaphore::new(width));
        gates.insert(source, Arc::downgrade(&gate));
        gate
    }
}
