//! `WARLOCK SECURE`: takes a running cluster to TLS and users (A14).

use std::collections::BTreeSet;
use std::sync::Arc;

use warlock_store::access::{
    Access, Authority, Change, Fingerprint, Policy, TrustChange, UsersChange,
};
use warlock_store::entry::User;

use super::{json, password_use};
use crate::access::status::{SecurityStatus, Stragglers};
use crate::client::commands::call::{Call, NodeView, Outcome, SYNTAX, shown};
use crate::client::front::registry::Client;
use crate::client::state::origin::GATEWAY_LIBRARY;

/// How many clients a report names.
const EXAMPLES: usize = 10;

pub(super) const NOT_SECURED: &str =
    "ERR the cluster has no certificate authority: run `warlock-admin secure init` first";

pub(super) fn secure(call: &mut Call<'_>) -> Outcome {
    let verb = call.args.next()?.to_ascii_uppercase();
    let words: Vec<&[u8]> = call.args.rest().collect();
    match (&verb[..], &words[..]) {
        (b"STATUS", []) => json(&status(call.node, Some(call.connection.client.id())), call),
        (b"INIT", [hash]) => init(call, hash, b"admin"),
        (b"INIT", [hash, user]) => init(call, hash, user),
        (b"LOGINS", [user, hash]) => password_use::logins(call, user, &parse_hash(hash)?),
        (b"ROTATE", []) => rotate(call),
        (b"ENFORCE", []) => enforce(call, false),
        (b"ENFORCE", [word]) if word.eq_ignore_ascii_case(b"FORCE") => enforce(call, true),
        _ => Err(SYNTAX),
    }
}

/// Leaves out the client with the id `asking`, which would otherwise always find itself.
fn status(node: NodeView<'_>, asking: Option<u64>) -> SecurityStatus {
    let (access, cluster) = (node.shared.store.access(), node.status());
    let Access { trust, users, policy, .. } = &*access;
    let fingerprint = |it: &Option<Authority>| it.as_ref().map(|it| hex::encode(it.fingerprint));
    let members = || cluster.nodes.iter().map(|it| it.id);
    let lacking = |holders: &[u16]| members().filter(|id| !holders.contains(id)).collect();
    SecurityStatus {
        node: cluster.local,
        authority: fingerprint(&trust.authority),
        next_authority: fingerprint(&trust.next_authority),
        secret: trust.secret.map(|it| hex::encode(&it[..8])),
        waiting_for: trust.pending.as_ref().map(|it| lacking(&it.holders)),
        policy: Policy::NAMES.into_iter().map(|name| (name, policy.get(name))).collect(),
        default_user: match (users.acting(User::ANONYMOUS), users.acting(User::DEFAULT)) {
            (Ok(_), _) => "open",
            (_, Ok(_)) => "password",
            _ => "off",
        },
        own_certificate: node.shared.has_own_certificate(),
        certificate_expiry_seconds: node
            .shared
            .secrets
            .get()
            .into_iter()
            .flat_map(|it| it.certificate_seconds_left())
            .collect(),
        plain_clients: stragglers(node.front.plain_clients(), asking),
        anonymous_clients: stragglers(node.front.anonymous_clients(), asking),
        plain_peers: cluster.plain_peers(),
        warnings: node.shared.warnings(),
    }
}

fn stragglers(mut clients: Vec<Arc<Client>>, asking: Option<u64>) -> Stragglers {
    clients.retain(|client| Some(client.id()) != asking);
    // The gateway has several connections for the HTTP clients at one address.
    let is_http = |client: &Client| client.names().library == GATEWAY_LIBRARY;
    let mut addresses = BTreeSet::new();
    clients.retain(|client| !is_http(client) || addresses.insert(client.peer().ip()));
    let examples = clients.iter().take(EXAMPLES).map(|client| match client.names().name {
        _ if is_http(client) => format!("{} (HTTP)", client.peer().ip()),
        name if name.is_empty() => client.peer().to_string(),
        name => format!("{} ({name})", client.peer()),
    });
    Stragglers { count: clients.len(), examples: examples.collect() }
}

fn parse_hash(digits: &[u8]) -> Result<Fingerprint, &'static str> {
    hex::FromHex::from_hex(digits)
        .map_err(|_| "ERR give the SHA-256 of the password as 64 hexadecimal digits")
}

/// Makes the authority, a new secret, and an administrator whose password has this hash.
fn init(call: &Call<'_>, hash: &[u8], user: &[u8]) -> Outcome {
    let hash = hex::encode(parse_hash(hash)?);
    let (access, name) = (call.node.shared.store.access(), shown(user));
    if access.trust.authority.is_some() {
        return Err(SECURED.into());
    }
    if access.users.named(user).is_some_and(|it| !it.is_unrestricted() || it.has_no_password()) {
        let text = format!("ERR the user '{name}' exists already: choose another name with --user");
        return Err(text.into());
    }
    let secrets = call.node.shared.secrets()?;
    let authority = secrets.new_authority().map_err(|why| format!("ERR {why}"))?;
    let secret = Some(secrets.new_secret().map_err(|why| format!("ERR {why}"))?);
    let fingerprint = hex::encode(authority.fingerprint);
    let text = format!("WARLOCK SECURE INIT: user {name}, certificate authority {fingerprint}");
    let keys = TrustChange::Announce { authority: Some(authority), secret, after: None };
    call.act(text, vec![Change::Users(UsersChange::admin(name, &hash)), Change::Trust(keys)])
}

/// Announces a new secret.
fn rotate(call: &Call<'_>) -> Outcome {
    let access = call.node.shared.store.access();
    let after = Some(access.trust.authority.as_ref().ok_or(NOT_SECURED)?.fingerprint);
    let secret = call.node.shared.secrets()?.new_secret().map_err(|why| format!("ERR {why}"))?;
    // An authority that is still on its way to the members goes with the new secret.
    let authority = access.trust.pending.as_ref().and_then(|it| it.authority.clone());
    let keys = TrustChange::Announce { authority, secret: Some(secret), after };
    call.act("WARLOCK SECURE ROTATE".to_owned(), vec![Change::Trust(keys)])
}

/// Requires everything, and turns `default` off. Only this node's clients are checked here.
fn enforce(call: &Call<'_>, is_forced: bool) -> Outcome {
    let status = status(call.node, None);
    let login = &call.connection.login;
    if status.authority.is_none() {
        return Err(NOT_SECURED.into());
    }
    if !is_forced && (login.is_anonymous() || !login.origin().is_private()) {
        return Err(OWN_CONNECTION.into());
    }
    let found = [("use no TLS", status.plain_clients), ("are anonymous", status.anonymous_clients)];
    if let Some((what, clients)) = found.iter().find(|(_, it)| it.count > 0 && !is_forced) {
        let examples = clients.examples.join(", ");
        let remedy = "move them to TLS and users, or add FORCE to lock them out";
        return Err(format!("ERR clients of this node {what} ({examples}): {remedy}").into());
    }
    let require = |name: &str| Change::Policy { name: name.into(), value: "required".into() };
    let mut changes = Vec::from(Policy::REQUIREMENTS.map(require));
    let rules = vec![b"off".to_vec()];
    changes.push(Change::Users(UsersChange::Set { name: "default".to_owned(), rules }));
    call.act(format!("WARLOCK SECURE ENFORCE{}", if is_forced { " FORCE" } else { "" }), changes)
}

const OWN_CONNECTION: &str = "ERR this connection would be locked out: use TLS and a login, such \
                              as the credentials file of a completed `warlock-admin secure init`";

const SECURED: &str = "ERR the cluster has a certificate authority already. For a lost password, \
                       see `warlockd reset-admin --help`";
