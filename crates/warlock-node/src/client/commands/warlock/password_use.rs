//! `WARLOCK SECURE LOGINS`: the clients of this node that use one password.

use std::collections::BTreeMap;
use std::net::IpAddr;

use warlock_paxos::Instant;

use super::json;
use crate::access::old_passwords::PasswordId;
use crate::access::status::{PasswordClient, PasswordUse};
use crate::client::commands::call::{Call, Outcome, shown};

/// How many clients a reply names.
const NAMED_MAX: usize = 100;

pub(super) fn logins(call: &mut Call<'_>, user: &[u8], hash: &[u8; 32]) -> Outcome {
    let (node, password) = (call.node, PasswordId::of(hash));
    let access = node.shared.store.access();
    let unknown = || format!("ERR No such user '{}'", shown(user));
    let account = access.users.named(user).ok_or_else(unknown)?;
    let logins = node.shared.logins.old_passwords.logins(&access, (account.number(), password));
    let mut recent: BTreeMap<Option<IpAddr>, Instant> = logins.into_iter().collect();
    let (mut clients, mut connected) = (Vec::new(), Vec::new());
    for client in node.front.registry.all() {
        let (names, peer) = (client.names(), client.peer());
        if names.password != Some(password) || names.user() != account.name() {
            continue;
        }
        let address = Some(peer.ip().to_canonical());
        if names.is_shared {
            // The link outlasts its last caller.
            let last = recent.entry(address).or_insert(client.seen());
            *last = client.seen().max(*last);
        } else {
            connected.push(address);
            let name = (!names.name.is_empty()).then_some(names.name);
            clients.push(PasswordClient { address: Some(peer.to_string()), name, ago_ms: None });
        }
    }
    for address in &connected {
        recent.remove(address);
    }
    clients.extend(recent.into_iter().map(|(address, at)| PasswordClient {
        address: address.map(|it| it.to_string()),
        name: None,
        ago_ms: Some(node.now.since(at).millis()),
    }));
    clients.sort_by_key(|it| it.ago_ms);
    clients.truncate(NAMED_MAX);
    let uptime_ms = node.now.since(node.front.identity.started).millis();
    json(&PasswordUse { node: node.status().local, uptime_ms, clients }, call)
}
