//! Verifies a server by the authorities that the user has named, or as one of those certificates.
//!
//! `openssl req -x509` makes a self-signed certificate that is marked as an authority, and older
//! recipes make one of version 1 or without a name. `redis-cli` accepts these, and rustls by itself
//! does not. A server that shows the very certificate which the user trusts needs no further proof
//! than that it has the key.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{WebPkiServerVerifier, verify_server_name};
use rustls::crypto::{CryptoProvider, verify_tls13_signature_with_raw_key};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};

#[derive(Debug)]
pub(super) struct Verifier {
    by_authority: Arc<WebPkiServerVerifier>,
    trusted: Vec<CertificateDer<'static>>,
    provider: Arc<CryptoProvider>,
}

impl Verifier {
    /// `None` if none of the certificates can be used.
    pub(super) fn new(
        trusted: Vec<CertificateDer<'static>>,
        provider: Arc<CryptoProvider>,
    ) -> Option<Self> {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(trusted.iter().cloned());
        let builder =
            WebPkiServerVerifier::builder_with_provider(Arc::new(roots), Arc::clone(&provider));
        Some(Self { by_authority: builder.build().ok()?, trusted, provider })
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        shown: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        use CertificateError::{ExpiredContext, NotValidForNameContext, NotValidYetContext};
        let verdict = self.by_authority.verify_server_cert(shown, others, name, ocsp, now);
        // The dates are checked before all else.
        let is_outdated = matches!(
            verdict,
            Err(Error::InvalidCertificate(ExpiredContext { .. } | NotValidYetContext { .. }))
        );
        if verdict.is_ok() || is_outdated || !self.trusted.iter().any(|it| it == shown) {
            return verdict;
        }
        match ParsedCertificate::try_from(shown).map_or(Ok(()), |it| verify_server_name(&it, name))
        {
            Err(Error::InvalidCertificate(NotValidForNameContext { presented, .. }))
                if presented.is_empty() => {}
            named => named?,
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        shown: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.by_authority.verify_tls12_signature(message, shown, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        shown: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        if ParsedCertificate::try_from(shown).is_ok() {
            return self.by_authority.verify_tls13_signature(message, shown, signature);
        }
        // Only the parser of authorities reads version 1.
        let mut alone = RootCertStore::empty();
        alone.add(shown.clone())?;
        let key = sequence(&alone.roots[0].subject_public_key_info).into();
        verify_tls13_signature_with_raw_key(
            message,
            &key,
            signature,
            &self.provider.signature_verification_algorithms,
        )
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.by_authority.supported_verify_schemes()
    }
}

/// The DER of a sequence with this content, which is shorter than 64 KiB.
fn sequence(content: &[u8]) -> Vec<u8> {
    let head = match u16::try_from(content.len()).unwrap_or(u16::MAX).to_be_bytes() {
        [0, short @ ..0x80] => vec![0x30, short],
        [0, low] => vec![0x30, 0x81, low],
        [high, low] => vec![0x30, 0x82, high, low],
    };
    [&head[..], content].concat()
}
