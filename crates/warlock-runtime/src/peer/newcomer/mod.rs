//! The requests of a node that has no seat in a cluster yet: to join one, or to found one (A11).
//!
//! | the node has | connection | what it checks | what it shows |
//! |---|---|---|---|
//! | nothing | plain, unless TLS is required | nothing | nothing |
//! | a join token | TLS | the certificate, against the token's pins | the token |
//! | the founders' token | TLS | a proof of the token, bound to the session | the same |
//! | the cluster's key | as between members | a proof of the secret | the same |

pub(super) mod answer;

use rustls::RootCertStore;
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::ParsedCertificate;
use sha2::{Digest as _, Sha256};
use warlock_errors::Phrase;
use warlock_node::{BootstrapReply, JoinReply, JoinRequest, JoinToken, Statement};
use warlock_wal::{ClusterKey, Secret};

use super::handshake::{
    Admission, Exchange, HandshakeError, Hello, LocalIdentity, Purpose, Reply, Welcome,
};
use super::request::{begin, bootstrap_reply, connect, introduce, introduce_member, within};
use super::secure::{Credentials, Stream};
use crate::keyring::Fingerprint;
use crate::tls::provider;

/// What a joining node has to show.
#[derive(Debug)]
pub enum Pass {
    None,
    Token(JoinToken),
    /// The node was admitted, and still waits for its vote.
    Key(ClusterKey),
}

/// Asks a member to add this node, whose data directory has this `seed`.
pub async fn join(
    address: &str,
    (local, credentials): (&LocalIdentity, &Credentials),
    join: JoinRequest,
    (seed, pass): (Secret, &Pass),
) -> Result<(JoinReply, Option<Admission>), HandshakeError> {
    let token = if let Pass::Token(token) = pass { Some(token.secret.clone()) } else { None };
    let purpose = Purpose::Join { address: join.address, observer: join.observer, seed, token };
    let hello = Hello::request(local, purpose);
    let request = async {
        match pass {
            Pass::None => ask_unproven(address, credentials, &hello).await,
            Pass::Token(token) => {
                let mut stream = credentials.encrypt(connect(address).await?).await?;
                let session = stream.session().ok_or(HandshakeError::Unpinned)?;
                if !session.is_verified && !is_pinned(&session.chain, &token.pins) {
                    return Err(HandshakeError::Unpinned);
                }
                introduce(&mut stream, &hello).await
            }
            Pass::Key(key) => {
                let member =
                    introduce_member(|| connect(address), credentials, key, || hello.clone());
                Ok(member.await?.reply)
            }
        }
    };
    match within(address, request).await? {
        Reply::Join(reply, admission) => Ok((reply, admission)),
        Reply::Refuse { reason, .. } => Ok((JoinReply::Refused(reason), None)),
        Reply::Accept(_) | Reply::Bootstrap(_) | Reply::Former(_) | Reply::Keys(_) => {
            Err(HandshakeError::Malformed)
        }
    }
}

/// Sends this node's statement to another initial member. If the founders share a token, only one
/// that has proven it gets the statement, which holds a part of the cluster's secret.
pub async fn bootstrap(
    address: &str,
    (local, credentials): (&LocalIdentity, &Credentials),
    statement: Statement,
) -> Result<BootstrapReply, HandshakeError> {
    let hello = Hello::request(local, Purpose::Bootstrap(statement));
    let request = async {
        let Some(key) = credentials.founders_key() else {
            return ask_unproven(address, credentials, &hello).await;
        };
        let mut stream = credentials.encrypt(connect(address).await?).await?;
        let (preamble, body) = begin(&mut stream, std::slice::from_ref(&key)).await?;
        let mut exchange = Exchange::on(&stream, Some(&key), &preamble);
        Welcome::decode(&exchange.open(&body)?)?;
        exchange.write(&mut stream, hello.encode()).await?;
        Reply::decode(&exchange.read(&mut stream).await?)
    };
    bootstrap_reply(within(address, request).await?)
}

/// Uses TLS if this node must, or if the listener says so.
async fn ask_unproven(
    address: &str,
    credentials: &Credentials,
    hello: &Hello,
) -> Result<Reply, HandshakeError> {
    if !credentials.dials_tls() {
        let reply = introduce(&mut Stream::Plain(connect(address).await?), hello).await?;
        if !matches!(&reply, Reply::Refuse { reason, .. } if Phrase::TlsRequired.is_in(reason)) {
            return Ok(reply);
        }
    }
    introduce(&mut credentials.encrypt(connect(address).await?).await?, hello).await
}

/// Whether a pinned authority in the `chain` has issued its first certificate, and to a node: that
/// of a client is not valid for a server.
fn is_pinned(chain: &[CertificateDer<'_>], pins: &[Fingerprint]) -> bool {
    let Some((first, others)) = chain.split_first() else { return false };
    let pinned = others.iter().filter(|it| pins.contains(&Sha256::digest(it).into()));
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(pinned.cloned());
    let algorithms = provider().signature_verification_algorithms.all;
    ParsedCertificate::try_from(first).is_ok_and(|first| {
        verify_server_cert_signed_by_trust_anchor(&first, &roots, &[], UnixTime::now(), algorithms)
            .is_ok()
    })
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use rustls::pki_types::pem::PemObject as _;

    use super::*;
    use crate::tls::authority;

    #[test]
    fn only_a_node_of_a_pinned_authority_is_shown_the_token() {
        let now = Duration::from_secs(UnixTime::now().as_secs());
        let [(ours, key), (other, other_key)] = [(); 2].map(|()| authority::generate().unwrap());
        let node =
            |ca, key| authority::issue_node(ca, key, &["n1".into()], now).unwrap().cert.clone();
        let (own, foreign) = (node(&ours, &key), node(&other, &other_key));
        assert!(is_pinned(&own, &[ours.fingerprint]));
        assert!(is_pinned(&own, &[other.fingerprint, ours.fingerprint]));
        assert!(!is_pinned(&foreign, &[ours.fingerprint]));
        assert!(!is_pinned(&[], &[ours.fingerprint]));

        // The certificate of the authority is public, and users have certificates that it signed.
        let (user, _) =
            authority::issue_client(&ours, &key, "app", Duration::ZERO, Duration::from_secs(60))
                .unwrap();
        for first in [foreign[0].clone(), CertificateDer::from_pem_slice(user.as_bytes()).unwrap()]
        {
            assert!(!is_pinned(&[first, own[1].clone()], &[ours.fingerprint]));
        }
    }
}
