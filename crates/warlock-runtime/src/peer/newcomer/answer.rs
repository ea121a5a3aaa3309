//! A member's side of a request to join.

use tokio::sync::oneshot;
use warlock_node::{BootstrapReply, Credential, JoinReply, JoinRequest};
use warlock_wal::{ClusterKey, Secret};

use crate::peer::context::{Context, PeerEvent};
use crate::peer::handshake::{Admission, Reply};
use crate::peer::request;

/// Answers a joining node; `None` if this one is stopping.
pub(in crate::peer) async fn join(context: &Context, request: JoinRequest) -> Option<Reply> {
    // A stranger must not have this node dial an address of its choice.
    let (reply, vetted) = oneshot::channel();
    context.report(PeerEvent::Vet { request: request.clone(), reply });
    if let Err(reply) = vetted.await.ok()? {
        return Some(Reply::Join(reply, None));
    }
    if let Some(reason) = why_unreachable(context, &request).await {
        return Some(Reply::Join(JoinReply::Later(reason, None), None));
    }
    let (reply, replied) = oneshot::channel();
    context.report(PeerEvent::Join { request: request.clone(), reply });
    Some(Reply::Join(replied.await.ok()?, admission(context, &request)))
}

/// What the node gets with a membership that includes it.
fn admission(context: &Context, request: &JoinRequest) -> Option<Admission> {
    let (key, lineage) = (context.key()?, context.boots.lineage());
    match request.credential {
        Credential::None { .. } => Some(Admission { key, lineage, keys: None }),
        // It has the secret, which need not travel again.
        Credential::Secret => {
            let key = ClusterKey { secret: Secret::new([0; Secret::LENGTH]), ..key };
            Some(Admission { key, lineage, keys: None })
        }
        // A node that has its keys does not show the token again, so that must be spent first.
        Credential::Token(hash) => {
            let access = context.store.access();
            access.tokens.find(&hash, request.incarnation.bits()).filter(|token| token.is_spent)?;
            let keys = Box::new((*context.credentials.keyring().keys()).clone());
            // A keyring that is behind the state would give the node a secret that is retired.
            let is_current = keys.standing().secret == access.trust.secret;
            is_current.then_some(Admission { key, lineage, keys: Some(keys) })
        }
    }
}

/// Calls a joining node back at its address. Otherwise a replayed request or a wrong setting would
/// add a member that no node can reach.
async fn why_unreachable(context: &Context, request: &JoinRequest) -> Option<String> {
    let JoinRequest { address, incarnation, .. } = request;
    let is_member = context.membership.lock().node_of(*incarnation).is_some();
    if is_member || context.key().is_none() {
        return None;
    }
    let why = match request::probe(address, &context.local).await {
        Ok(BootstrapReply::Heard(heard)) if heard == *incarnation => return None,
        Ok(_) => "another node listens there".to_owned(),
        Err(error) => error.to_string(),
    };
    let local = context.local.node;
    Some(format!(
        "{local} cannot reach this node at {address}, which peer.advertise or peer.listen names: \
         {why}"
    ))
}
