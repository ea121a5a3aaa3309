//! Keeps administrators from being locked out when `cert rotate-ca --finish` retires an authority.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::{CertificateError, RootCertStore};
use warlock_client::{Client, Command, Credentials, Value};
use warlock_errors::ErrorCode;

use super::account::Account;
use super::audit::acts;
use super::cert::issue_pair;
use crate::cli::Arguments;
use crate::cluster::login::{credentials, unusable};
use crate::output::failure::Failure;

/// The longest life that a node gives a client certificate.
const LIFE_MAX: Duration = Duration::from_hours(10 * 365 * 24);

/// Renews the certificate in the credentials file if the `old` authority has signed it. It keeps
/// the length of its life. Returns its user if so.
pub(super) async fn renew_own(
    old: &str,
    arguments: &Arguments,
    client: &Client,
) -> Result<Option<String>, Failure> {
    let own = credentials(&arguments.login)?;
    let Some(life) = own.certificate.and_then(|it| life_if_signed(&it, old)) else {
        return Ok(None);
    };
    let (None, Some(path)) = (&arguments.login.tls_cert, &arguments.login.credentials) else {
        let message = "the old authority has signed the certificate of --tls-cert, which would no \
                       longer log in; nothing was changed";
        return Err(Failure::new(ErrorCode::ClientsWouldBeLockedOut, message).advise(
            "Get a new one with `warlock-admin cert issue USER`, and run this command with it.",
        ));
    };
    let user = match own.user {
        Some(user) => user,
        None => client.query(&Command::new("ACL").arg("WHOAMI")).await?,
    };
    let mut file = Credentials::read(path).map_err(unusable)?;
    let (certificate, key) = issue_pair(&user, life.min(LIFE_MAX), client).await?;
    (file.certificate, file.key) = (Some(certificate), Some(key));
    file.write(path).map_err(|error| {
        let message = format!("cannot renew the certificate in {error}; nothing was changed");
        Failure::new(ErrorCode::FileNotWritable, message)
            .advise("Run this command with a copy of the file, in a writable directory.")
    })?;
    Ok(Some(user))
}

/// Refuses while an administrator without a password has certificates only from before the
/// rotation. Nodes keep no list of certificates, so this goes by the audit trail.
pub(super) async fn require_none_stranded(client: &Client) -> Result<(), Failure> {
    let mut stranded = Vec::new();
    let found = async {
        for user in not_reissued(&Vec::from_iter(acts(client).await?.into_iter().map(|it| it.1))) {
            if needs_certificate_to_administer(&user, client).await? {
                stranded.push(user);
            }
        }
        Ok::<(), Failure>(())
    };
    // A rotation needs no right to look at other users.
    found.await.or_else(|it| if it.code == ErrorCode::NoPerm { Ok(()) } else { Err(it) })?;
    if stranded.is_empty() {
        return Ok(());
    }
    let message = format!(
        "the rotation is not finished, because these administrators have no password, and no \
         certificate of the new authority: {}",
        stranded.join(", ")
    );
    Err(Failure::new(ErrorCode::ClientsWouldBeLockedOut, message)
        .advise("Run `warlock-admin cert issue USER` for each of them, or pass --force."))
}

/// The users who got a certificate before the last rotation began, and none since.
fn not_reissued(acts: &[String]) -> BTreeSet<String> {
    let began = acts.iter().rposition(|it| it.starts_with("WARLOCK CERT ROTATE-CA:")).unwrap_or(0);
    let users = |acts: &[String]| -> BTreeSet<String> {
        let issued = acts.iter().filter_map(|it| it.strip_prefix("WARLOCK CERT ISSUE "));
        issued.filter_map(|it| it.split(' ').next()).map(str::to_owned).collect()
    };
    &users(&acts[..began]) - &users(&acts[began..])
}

async fn needs_certificate_to_administer(user: &str, client: &Client) -> Result<bool, Failure> {
    if !Account::of(client, user).await?.is_some_and(|it| it.is_enabled && it.hashes.is_empty()) {
        return Ok(false);
    }
    let trial = Command::new("ACL").args(["DRYRUN", user, "ACL", "SETUSER", user]);
    Ok(matches!(client.call(&trial).await?, Value::Simple(_)))
}

/// The length of the life of a client certificate, if `authority` has signed it. Both are PEM. The
/// verifier reveals the two dates by refusing other times, so this machine's clock plays no part.
fn life_if_signed(certificate: &str, authority: &str) -> Option<Duration> {
    use rustls::Error::InvalidCertificate;

    let der = |pem: &str| CertificateDer::from_pem_slice(pem.as_bytes()).ok();
    let (certificate, mut roots) = (der(certificate)?, RootCertStore::empty());
    roots.add(der(authority)?).ok()?;
    #[expect(deprecated, reason = "ring lacks post-quantum key exchange, which is not used here")]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let verifier = WebPkiClientVerifier::builder_with_provider(roots.into(), provider).build();
    let verifier = verifier.ok()?;
    let at = |time| verifier.verify_client_cert(&certificate, &[], time);
    let [first, last] = [Duration::ZERO, Duration::MAX].map(UnixTime::since_unix_epoch);
    let (
        Err(InvalidCertificate(CertificateError::NotValidYetContext { not_before, .. })),
        Err(InvalidCertificate(CertificateError::ExpiredContext { not_after, .. })),
    ) = (at(first), at(last))
    else {
        return None;
    };
    at(not_after).ok().map(|_| Duration::from_secs(not_after.as_secs() - not_before.as_secs()))
}
