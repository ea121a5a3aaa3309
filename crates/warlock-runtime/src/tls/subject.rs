//! What a certificate says: whom it names, and until when.

use std::fmt::Write as _;
use std::time::Duration;

use rustls::pki_types::CertificateDer;
use warlock_client::internal::AUTHORITY_NAME;
use warlock_node::client::CertificateNames;
use x509_parser::extensions::GeneralName;
use x509_parser::parse_x509_certificate;

use super::limits::CLOCK_SKEW_MAX;

/// The start of a URI that names a user. A user's name is usually no URI by itself, and strict
/// parsers refuse a certificate with an invalid one.
const USER_URI: &str = "urn:warlock:user:";

/// The URI that names `user`.
pub(super) fn uri_of(user: &str) -> String {
    let mut uri = USER_URI.to_owned();
    for byte in user.bytes() {
        if byte.is_ascii_alphanumeric() || b"-._~:@/".contains(&byte) {
            uri.push(byte.into());
        } else {
            let _ = write!(uri, "%{byte:02X}");
        }
    }
    uri
}

fn user_of(uri: &str) -> Option<String> {
    let mut pieces = uri.strip_prefix(USER_URI)?.split('%');
    let mut user = pieces.next()?.as_bytes().to_vec();
    for piece in pieces {
        let (digits, rest) = piece.split_at_checked(2)?;
        user.extend(hex::decode(digits).ok()?);
        user.extend(rest.bytes());
    }
    String::from_utf8(user).ok()
}

/// The names by which a verified certificate may log in (A13). A URI from [`uri_of`] is replaced by
/// the user that it names.
pub(super) fn names(certificate: &CertificateDer<'_>) -> Option<CertificateNames> {
    let (_, certificate) = parse_x509_certificate(certificate).ok()?;
    let mut common_names = certificate.subject().iter_common_name();
    // Programs disagree on which of several counts.
    let common_name = common_names.next().filter(|_| common_names.next().is_none());
    let alternatives = certificate.subject_alternative_name().ok()?;
    let uris = alternatives.iter().flat_map(|it| &it.value.general_names).filter_map(|name| {
        let GeneralName::URI(uri) = name else { return None };
        Some(user_of(uri).unwrap_or_else(|| (*uri).to_owned()))
    });
    let common_name = common_name.and_then(|name| name.as_str().ok()).map(str::to_owned);
    let begins = u64::try_from(certificate.validity().not_before.timestamp()).unwrap_or(0);
    let mut issuers = certificate.issuer().iter_common_name().filter_map(|it| it.as_str().ok());
    let is_backdated = issuers.any(|name| name.starts_with(AUTHORITY_NAME));
    let issued = begins + if is_backdated { CLOCK_SKEW_MAX.as_secs() } else { 0 };
    Some(CertificateNames { common_name, uris: uris.collect(), issued, mapped_user: None })
}

/// Whom a certificate names, and its first and last moment from the Unix epoch.
#[derive(Clone, Debug)]
pub(super) struct Validity {
    pub(super) subject: String,
    pub(super) begins: Duration,
    pub(super) ends: Duration,
}

pub(super) fn validity(certificate: &CertificateDer<'_>) -> Option<Validity> {
    let (_, parsed) = parse_x509_certificate(certificate).ok()?;
    let [begins, ends] = [parsed.validity().not_before, parsed.validity().not_after]
        .map(|time| Duration::from_secs(time.timestamp().try_into().unwrap_or(0)));
    Some(Validity { subject: parsed.subject().to_string(), begins, ends })
}

/// When the first of these certificates expires, from the Unix epoch.
pub(super) fn expiry(certificates: &[CertificateDer<'_>]) -> Option<Duration> {
    certificates.iter().filter_map(validity).map(|it| it.ends).min()
}
