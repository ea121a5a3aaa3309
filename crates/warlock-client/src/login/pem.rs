//! Reads certificates and keys from PEM, as editors and OpenSSL write it.
//!
//! The parser of rustls passes over whatever it does not know, including a first line behind a byte
//! order mark. So it gets one section at a time, and the others are named.

use rustls::RootCertStore;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use crate::text_file::with_unix_lines;

const BEGIN: &str = "-----BEGIN ";
const DAMAGED: &str = "its PEM is incomplete or damaged";

/// The certificates in a text, and what else it has.
#[derive(Debug, Default)]
pub struct Certificates {
    /// In the order of the text.
    pub all: Vec<CertificateDer<'static>>,
    /// Describes each section that is neither read nor part of a key.
    pub skipped: Vec<String>,
}

impl Certificates {
    /// Reads at least one certificate.
    ///
    /// # Errors
    /// What is wrong. It quotes nothing, because the text may have a key.
    pub fn parse(pem: &[u8]) -> Result<Self, &'static str> {
        let (text, mut found) = (plain(pem), Self::default());
        for (start, _) in text.match_indices(BEGIN) {
            let (before, rest) = (&text[..start], &text[start + BEGIN.len()..]);
            let line = before.matches('\n').count() + 1;
            let (label, rest) = rest.split_once("-----").ok_or(DAMAGED)?;
            // Files that lack a last line break are glued together by `cat`.
            if !(before.is_empty() || before.ends_with('\n') || before.ends_with("-----")) {
                found.skipped.push(format!("the section behind other text in line {line}"));
            } else if matches!(label, "CERTIFICATE" | "X509 CERTIFICATE" | "TRUSTED CERTIFICATE") {
                let body = rest.split_once("-----END ").ok_or(DAMAGED)?.0;
                let section =
                    format!("{BEGIN}CERTIFICATE-----\n{body}\n-----END CERTIFICATE-----\n");
                let der = CertificateDer::from_pem_slice(section.as_bytes()).or(Err(DAMAGED))?;
                match without_trust(&der).filter(|_| label.starts_with("TRUSTED")) {
                    Some((_, true)) => found.skipped.push(format!(
                        "the certificate in line {line}, which is marked as rejected"
                    )),
                    Some((own, false)) => found.all.push(own.to_vec().into()),
                    None => found.all.push(der),
                }
            } else if !label.ends_with("PRIVATE KEY") && !label.ends_with("PARAMETERS") {
                found.skipped.push(format!("the section in line {line}, which is no certificate"));
            }
        }
        match found.all.is_empty() {
            true => Err("it has no certificate in PEM (-----BEGIN CERTIFICATE-----)"),
            false => Ok(found),
        }
    }
}

/// The number, from 1, of the first section of a text that cannot be used as an authority.
pub(super) fn unusable_authority(pem: &str) -> Option<usize> {
    let is_usable = |section: &str| {
        let found = Certificates::parse(format!("{BEGIN}{section}").as_bytes());
        found.is_ok_and(|found| RootCertStore::empty().add_parsable_certificates(found.all).1 == 0)
    };
    let mut sections = pem.split(BEGIN).skip(1);
    if pem.contains(BEGIN) {
        sections.position(|it| !is_usable(it)).map(|it| it + 1)
    } else {
        Some(1)
    }
}

/// The first private key in a text.
#[must_use]
pub fn private_key(pem: &[u8]) -> Option<PrivateKeyDer<'static>> {
    let text = plain(pem).replace("----------", "-----\n-----");
    PrivateKeyDer::from_pem_slice(text.as_bytes()).ok()
}

/// The text without byte order marks and indentation.
fn plain(pem: &[u8]) -> String {
    let text = String::from_utf8_lossy(&with_unix_lines(pem)).replace('\u{feff}', "");
    Vec::from_iter(text.lines().map(str::trim)).join("\n")
}

/// The certificate before the trust settings of OpenSSL, and whether those reject it for any use.
fn without_trust(der: &[u8]) -> Option<(&[u8], bool)> {
    const REJECTED_USES: u8 = 0xa0;
    let (_, rest) = element(der)?;
    let mut settings = element(rest).map(|it| it.0).unwrap_or_default();
    while settings.first().is_some_and(|tag| *tag != REJECTED_USES) {
        settings = element(settings)?.1;
    }
    Some((&der[..der.len() - rest.len()], !settings.is_empty()))
}

/// The content of the first element in DER, and what follows it.
fn element(der: &[u8]) -> Option<(&[u8], &[u8])> {
    match *der {
        [_, length @ ..=0x7f, ref rest @ ..] | [_, 0x81, length, ref rest @ ..] => {
            rest.split_at_checked(length.into())
        }
        [_, 0x82, high, low, ref rest @ ..] => {
            rest.split_at_checked(u16::from_be_bytes([high, low]).into())
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A sequence with one number, alone and before settings that trust or reject it.
    const PLAIN: &str = "MAMCAQc=";
    const TRUSTED: &str = "MAMCAQcwBTADBgEq";
    const REJECTED: &str = "MAMCAQcwBaADBgEq";

    fn section(label: &str, body: &str) -> String {
        format!("{BEGIN}{label}-----\n{body}\n-----END {label}-----\n")
    }

    #[test]
    fn every_certificate_is_read_however_it_was_saved() {
        let one = section("CERTIFICATE", PLAIN);
        for other in [
            format!("\u{feff}{}", one.replace('\n', "\r\n")),
            one.replace('\n', "\n  "),
            one.trim_end().to_owned(),
            format!("subject=CN = a\n{one}{}", section("EC PRIVATE KEY", PLAIN)),
            section("X509 CERTIFICATE", PLAIN),
            section("TRUSTED CERTIFICATE", TRUSTED),
        ] {
            let found = Certificates::parse(other.repeat(2).as_bytes()).unwrap();
            assert_eq!(found.all, vec![CertificateDer::from(vec![0x30, 3, 2, 1, 7]); 2], "{other}");
            assert!(found.skipped.is_empty(), "{other}");
        }
    }

    #[test]
    fn whatever_is_not_read_is_named() {
        let one = section("CERTIFICATE", PLAIN);
        for other in [
            format!("# {one}"),
            section("X509 CRL", PLAIN),
            section("TRUSTED CERTIFICATE", REJECTED),
        ] {
            let found = Certificates::parse((one.clone() + &other).as_bytes()).unwrap();
            assert!(found.all.len() == 1 && found.skipped[0].contains("line 4"), "{found:?}");
        }
        let cut = format!("{one}{BEGIN}CERTIFICATE-----\n{PLAIN}");
        assert_eq!(Certificates::parse(cut.as_bytes()).unwrap_err(), DAMAGED);
    }
}
