//! The built-in certificate authority: its own certificate, and those of nodes and clients (A12).
//!
//! All keys are ECDSA P-256. The certificates follow RFC 5280 as far as strict verifiers ask: key
//! identifiers, key usages and basic constraints are always present.

use std::sync::Arc;
use std::time::Duration;

use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose, SanType,
};
use rustls::pki_types::pem::{self, PemObject as _};
use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer};
use rustls::sign::CertifiedKey;
use sha2::{Digest as _, Sha256};
use warlock_store::access::Authority;

use super::limits::{AUTHORITY_LIFETIME, CLOCK_SKEW_MAX, NODE_LIFETIME};
use super::subject::uri_of;
use super::{date, provider};

/// Why the authority cannot make a certificate.
#[derive(Debug, thiserror::Error)]
pub enum IssueError {
    #[error("cannot make a certificate: {0}")]
    Making(#[from] rcgen::Error),
    #[error("the certificate of the built-in CA is not PEM: {0}")]
    Pem(#[from] pem::Error),
    #[error("cannot use a new certificate: {0}")]
    Using(#[from] rustls::Error),
}

/// Makes a new authority. Returns it with its private key in PEM.
pub fn generate() -> Result<(Authority, String), IssueError> {
    let key = KeyPair::generate()?;
    // Verifiers look up an issuer by its name, so two authorities in one file must differ in it.
    let name = warlock_client::internal::AUTHORITY_NAME.to_owned()
        + &hex::encode(&Sha256::digest(key.public_key_raw())[..8]);
    let mut params = parameters(&name, date(), AUTHORITY_LIFETIME);
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages.extend([KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign]);
    let certificate = params.self_signed(&key)?;
    let fingerprint = Sha256::digest(certificate.der()).into();
    Ok((Authority { pem: certificate.pem(), fingerprint }, key.serialize_pem()))
}

/// Makes a certificate that names `user` as its common name and as a URI, dated no earlier than the
/// Unix time `earliest`. Returns it with its private key, both in PEM.
pub fn issue_client(
    authority: &Authority,
    key_pem: &str,
    user: &str,
    earliest: Duration,
    lifetime: Duration,
) -> Result<(String, String), IssueError> {
    let mut params = parameters(user, date().max(earliest), lifetime.min(AUTHORITY_LIFETIME));
    params.subject_alt_names = vec![SanType::URI(uri_of(user).try_into()?)];
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
    let (certificate, key) = sign(&params, authority, key_pem)?;
    Ok((certificate.pem(), key.serialize_pem()))
}

/// Makes a certificate for a node with these host names and IP addresses, valid at `now`. Its chain
/// ends with the authority. It is for servers only, so it logs nobody in.
pub(crate) fn issue_node(
    authority: &Authority,
    key_pem: &str,
    names: &[String],
    now: Duration,
) -> Result<Arc<CertifiedKey>, IssueError> {
    let mut params = parameters("Warlock node", now, NODE_LIFETIME);
    params.subject_alt_names = CertificateParams::new(names)?.subject_alt_names;
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    let (certificate, key) = sign(&params, authority, key_pem)?;
    let chain = vec![certificate.into(), CertificateDer::from_pem_slice(authority.pem.as_bytes())?];
    let key = PrivatePkcs8KeyDer::from(key.serialize_der());
    Ok(Arc::new(CertifiedKey::from_der(chain, key.into(), &provider())?))
}

/// What all certificates have in common. `now` counts from the Unix epoch.
fn parameters(common_name: &str, now: Duration, lifetime: Duration) -> CertificateParams {
    let mut params = CertificateParams::default();
    let epoch = rcgen::date_time_ymd(1970, 1, 1);
    params.not_before = epoch + now.saturating_sub(CLOCK_SKEW_MAX);
    params.not_after = epoch + now + lifetime;
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, common_name);
    params.is_ca = IsCa::ExplicitNoCa;
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.use_authority_key_identifier_extension = true;
    params
}

fn sign(
    params: &CertificateParams,
    authority: &Authority,
    key_pem: &str,
) -> Result<(rcgen::Certificate, KeyPair), rcgen::Error> {
    let issuer = Issuer::from_ca_cert_pem(&authority.pem, KeyPair::from_pem(key_pem)?)?;
    let key = KeyPair::generate()?;
    Ok((params.signed_by(&key, &issuer)?, key))
}
