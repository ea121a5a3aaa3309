//! The parameters of `CONFIG SET` that decide who is let in.

use sha2::{Digest, Sha256};
use warlock_resp::Request;
use warlock_store::access::{Change, Policy, UsersChange};

use super::refusal;
use crate::client::commands::call::{NodeView, shown};
use crate::status::State;

/// The password of `default`. Only its hash is kept, so `CONFIG GET` shows it as empty.
pub(super) const PASSWORD: &str = "requirepass";

/// Whether a `CONFIG SET` names one of these parameters.
pub(super) fn is_named(request: Request<'_>) -> bool {
    let names = || Policy::NAMES.into_iter().chain([PASSWORD]);
    let mut words = request.args().skip(2).step_by(2);
    words.any(|word| names().any(|name| word.eq_ignore_ascii_case(name.as_bytes())))
}

/// The change that sets a parameter.
pub(super) fn change(node: NodeView<'_>, name: &str, value: &[u8]) -> Result<Change, String> {
    let mut policy = Policy::default();
    if name != PASSWORD {
        policy.set(name, value).map_err(|why| refusal(name, why))?;
    }
    if name == PASSWORD {
        let hash = format!("#{}", hex::encode(Sha256::digest(value)));
        let rules = ["resetpass", if value.is_empty() { "nopass" } else { &hash }];
        let rules = rules.map(|it| it.as_bytes().to_vec()).into();
        return Ok(Change::Users(UsersChange::Set { name: "default".to_owned(), rules }));
    }
    let needs_tls = [policy.tls_clients, policy.tls_http, policy.tls_peers];
    if needs_tls.iter().any(|it| it.is_required()) {
        require_certificates(node).map_err(|why| refusal(name, &why))?;
    }
    if policy.tls_peers.is_required() && !node.status().plain_peers().is_empty() {
        let why = "some peer links lack TLS: run `warlock-admin secure init`, or set \
                   tls.peer_ca_file on every node";
        return Err(refusal(name, why));
    }
    Ok(Change::Policy { name: name.to_owned(), value: shown(value) })
}

/// Fails unless every member is known to have a certificate.
fn require_certificates(node: NodeView<'_>) -> Result<(), String> {
    const REMEDY: &str = "run `warlock-admin secure init`, or set tls.cert_file";
    if node.shared.store.access().trust.authority.is_some() {
        return Ok(());
    } else if !node.shared.has_own_certificate() {
        return Err(format!("this node has no certificate, so nobody could connect: {REMEDY}"));
    }
    let status = node.status();
    status.nodes.iter().filter(|it| it.id != status.local).try_for_each(|member| match member.id {
        id if member.lacks_certificate => {
            Err(format!("n{id} has no certificate, so nobody could connect to it: {REMEDY}"))
        }
        id if member.version.is_empty() || member.state == State::Down => {
            Err(format!("n{id} is down, and may have no certificate: start or remove it first"))
        }
        _ => Ok(()),
    })
}
