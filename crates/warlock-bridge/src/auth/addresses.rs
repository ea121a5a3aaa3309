//! The addresses of users that this node has reported to the cluster, which lets them renew leases.

use std::collections::{HashMap, HashSet};
use std::net::IpAddr;

use parking_lot::Mutex;

use crate::limits::TOKENS_MAX;

/// To forget an address costs only another report.
#[derive(Default)]
pub(super) struct Addresses(Mutex<HashMap<IpAddr, HashSet<String>>>);

impl Addresses {
    /// Adds the address of a user. Returns whether it is new.
    pub(super) fn add(&self, user: &str, address: IpAddr) -> bool {
        let mut all = self.0.lock();
        if all.len() >= TOKENS_MAX {
            all.clear();
        }
        let users = all.entry(address).or_default();
        !users.contains(user) && users.insert(user.to_owned())
    }

    /// Has the next use report an address again.
    pub(super) fn remove(&self, user: &str, address: IpAddr) {
        self.0.lock().get_mut(&address).map(|users| users.remove(user));
    }
}
