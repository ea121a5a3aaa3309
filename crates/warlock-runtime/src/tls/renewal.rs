//! Decides whether clients and peers would accept a certificate that is to replace another (A12).

use std::time::Duration;

use rustls::RootCertStore;
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use warlock_node::Date;
use warlock_resp::text::escape;
use x509_parser::parse_x509_certificate;

use super::{provider, subject};

type Chain<'a> = &'a [CertificateDer<'static>];

/// Fails with the reason for which a client that accepts `old` would refuse `new` at `now`.
/// `hosts` are those that the node advertises.
pub(super) fn check(
    new: Chain<'_>,
    old: Chain<'_>,
    hosts: &[String],
    now: Duration,
) -> Result<(), String> {
    for it in new.iter().filter_map(subject::validity) {
        let subject = escape(&it.subject);
        if now > it.ends {
            return Err(format!("the certificate has expired (\"{subject}\")"));
        } else if now < it.begins {
            let date = Date(it.begins.as_secs() * 1_000_000);
            return Err(format!("the certificate \"{subject}\" is not valid before {date}"));
        }
    }
    if let Some(host) = hosts.iter().find(|host| names(old, host) && !names(new, host)) {
        return Err(format!("the certificate does not name {host}, which this node advertises"));
    }
    let (_, leaf) = parse_x509_certificate(&new[0]).map_err(|error| error.to_string())?;
    let usage = leaf.extended_key_usage().ok().flatten();
    if usage.is_some_and(|it| !it.value.server_auth && !it.value.any) {
        return Err("the certificate is not for servers: it lacks the usage serverAuth".to_owned());
    }
    let is_issuer = |it: &CertificateDer<'_>| {
        parse_x509_certificate(it).is_ok_and(|(_, it)| it.subject() == leaf.issuer())
    };
    let is_intermediate = |it: &CertificateDer<'_>| {
        parse_x509_certificate(it).is_ok_and(|(_, it)| it.subject() != it.issuer())
    };
    let has_lost_issuer = old[1..].iter().any(|it| is_issuer(it) && is_intermediate(it));
    if (has_lost_issuer || new.len() > 1) && !new.iter().any(is_issuer) {
        let issuer = leaf.issuer().to_string();
        return Err(format!("the chain lacks \"{}\": append that certificate", escape(issuer)));
    }
    Ok(())
}

/// Fails with the reason for which a peer that trusts `authorities` would refuse `chain` at `now`.
pub(super) fn check_for_peers(
    chain: Chain<'_>,
    authorities: Chain<'_>,
    now: Duration,
) -> Result<(), rustls::Error> {
    let (mut roots, now) = (RootCertStore::empty(), UnixTime::since_unix_epoch(now));
    if roots.add_parsable_certificates(authorities.iter().cloned()).0 == 0 {
        return Ok(());
    }
    let (leaf, algorithms) =
        (ParsedCertificate::try_from(&chain[0])?, provider().signature_verification_algorithms.all);
    verify_server_cert_signed_by_trust_anchor(&leaf, &roots, &chain[1..], now, algorithms)
}

fn names(chain: Chain<'_>, host: &str) -> bool {
    let both = ParsedCertificate::try_from(&chain[0]).ok().zip(ServerName::try_from(host).ok());
    both.is_some_and(|(leaf, name)| verify_server_name(&leaf, &name).is_ok())
}
