use std::fs;
use std::path::Path;
use std::time::Instant;

use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::version::TLS13;
use rustls::{RootCertStore, ServerConnection};
use warlock_node::client::CertificateNames;
use warlock_settings::{CertificateFiles, TlsSettings};
use warlock_store::access::{Authority, Change, Fingerprint, Trust, TrustChange};

use super::certificates::State;
use super::files::{Files, Loaded};
use super::limits::{CLOCK_SKEW_MAX, FILE_LENGTH_MAX, NODE_LIFETIME, RENEWAL_AGE};
use super::testing::{Fixture, PATIENCE, client, write_own};
use super::*;

const SECOND: Duration = Duration::from_secs(1);
const HOUR: Duration = Duration::from_secs(3600);

fn der(pem: &str) -> CertificateDer<'static> {
    CertificateDer::from_pem_slice(pem.as_bytes()).unwrap()
}

fn roots(authority: &Authority) -> Arc<RootCertStore> {
    let mut roots = RootCertStore::empty();
    roots.add(der(&authority.pem)).unwrap();
    Arc::new(roots)
}

/// Whether a client whose clock shows `now` accepts the built-in certificate for `host`.
fn is_accepted(current: &Current, authority: &Authority, host: &str, now: Duration) -> bool {
    use rustls::client::WebPkiServerVerifier;
    use rustls::client::danger::ServerCertVerifier as _;
    let verifier = WebPkiServerVerifier::builder_with_provider(roots(authority), provider());
    let (chain, host) = (&current.built_in.as_ref().unwrap().cert, ServerName::try_from(host));
    let (verifier, now) = (verifier.build().unwrap(), UnixTime::since_unix_epoch(now));
    verifier.verify_server_cert(&chain[0], &chain[1..], &host.unwrap(), &[], now).is_ok()
}

/// Runs a handshake in memory, and returns the names by which the client may log in.
fn handshake(
    current: &Current,
    bundle: &str,
    identity: Option<&(String, String)>,
) -> Result<Option<CertificateNames>, rustls::Error> {
    let mut client = client(bundle, identity, &TLS13);
    let mut server = ServerConnection::new(Arc::clone(&current.for_clients))?;
    let broken = |error: std::io::Error| rustls::Error::General(error.to_string());
    while server.is_handshaking() {
        let (mut up, mut down) = (Vec::new(), Vec::new());
        client.write_tls(&mut up).map_err(broken)?;
        server.read_tls(&mut &up[..]).map_err(broken)?;
        server.process_new_packets()?;
        if server.write_tls(&mut down).map_err(broken)? > 0 {
            client.read_tls(&mut &down[..]).map_err(broken)?;
            client.process_new_packets()?;
        }
    }
    Ok(server.peer_certificates().and_then(|chain| current.names(chain)))
}

fn own_settings(directory: &Path) -> TlsSettings {
    let (cert_file, key_file) = (directory.join("cert.pem"), directory.join("key.pem"));
    let own = Some(CertificateFiles { cert_file, key_file });
    TlsSettings { own, ca_file: Some(directory.join("ca.pem")), ..TlsSettings::default() }
}

#[test]
fn a_node_renews_its_certificate_long_before_it_expires() {
    let (authority, key) = authority::generate().unwrap();
    let trust = Trust { authority: Some(authority.clone()), ..Trust::default() };
    let mut state = State::new(Loaded::default(), vec!["db.test".into(), "::1".into()]);
    let mut at = |now| {
        state.follow(&trust, &|_: &Fingerprint| Some(key.clone()), now);
        state.current()
    };
    let start = date();
    let first = at(start);
    for (host, now, expected) in [
        ("db.test", start - CLOCK_SKEW_MAX + SECOND, true),
        ("::1", start + NODE_LIFETIME - SECOND, true),
        ("db.test", start + NODE_LIFETIME + SECOND, false),
        ("other.test", start, false),
    ] {
        assert_eq!(is_accepted(&first, &authority, host, now), expected, "{host} {now:?}");
    }
    assert!(Arc::ptr_eq(&first, &at(start + RENEWAL_AGE - SECOND)));
    let second = at(start + RENEWAL_AGE);
    assert!(is_accepted(&second, &authority, "db.test", start + NODE_LIFETIME + HOUR));
    // The clock was wrong, and is set back.
    assert!(!is_accepted(&second, &authority, "db.test", start));
    assert!(is_accepted(&at(start), &authority, "db.test", start));
}

#[test]
fn a_node_gets_its_certificate_when_the_key_of_the_authority_arrives() {
    let (authority, key) = authority::generate().unwrap();
    let trust = Trust { authority: Some(authority.clone()), ..Trust::default() };
    let mut state = State::new(Loaded::default(), vec!["localhost".into()]);
    state.follow(&trust, &|_: &Fingerprint| None, date());
    assert!(handshake(&state.current(), &authority.pem, None).is_err());
    state.follow(&trust, &|_: &Fingerprint| Some(key.clone()), date());
    assert_eq!(handshake(&state.current(), &authority.pem, None), Ok(None));
}

#[test]
fn a_rotation_takes_effect_as_soon_as_it_is_applied() {
    let (mut applier, store) = warlock_store::new(1);
    let shared =
        Arc::new(warlock_node::Shared { store, ..crate::process::readiness::tests::shared() });
    let node = Fixture::new(&shared, &[]);
    let works =
        |bundle: &str, identity| handshake(&node.certificates.current(), bundle, identity).is_ok();
    let file_becomes = |bundle: &str| {
        let (path, deadline) = (node.directory.path().join("ca.pem"), Instant::now() + PATIENCE);
        while fs::read_to_string(&path).unwrap_or_default() != bundle {
            assert!(Instant::now() < deadline, "{:?}", fs::read_to_string(&path));
            std::thread::yield_now();
        }
    };
    let (old, key) = node.add_authority(&mut applier);
    let old_user = authority::issue_client(&old, &key, "app", Duration::ZERO, HOUR).unwrap();
    assert!(works(&old.pem, Some(&old_user)));
    let (new, key) = node.add_authority(&mut applier);
    let new_user = authority::issue_client(&new, &key, "app", Duration::ZERO, HOUR).unwrap();
    let both = format!("{}{}", old.pem, new.pem);
    assert!(works(&old.pem, Some(&old_user)) && works(&both, Some(&new_user)));
    file_becomes(&both);
    node.change(&mut applier, Change::Trust(TrustChange::FinishRotation));
    assert!(works(&both, Some(&new_user)) && works(&new.pem, None));
    assert!(!works(&both, Some(&old_user)) && !works(&old.pem, None));
    file_becomes(&new.pem);
    let days: Vec<_> = node.certificates.seconds_left();
    let days: Vec<_> = days.iter().map(|(kind, left)| (*kind, (left / 86400.0).round())).collect();
    assert_eq!(days, [("node", 90.0), ("ca", 3653.0), ("client", 0.0)]);
}

#[test]
fn a_client_certificate_names_its_user_twice() {
    let (authority, key) = authority::generate().unwrap();
    for user in ["app", "spiffe://a/b", "100%41", "gr\u{fc}n#?"] {
        let (certificate, _) =
            authority::issue_client(&authority, &key, user, Duration::ZERO, HOUR).unwrap();
        let names = subject::names(&der(&certificate)).unwrap();
        assert_eq!((names.common_name, names.uris), (Some(user.into()), vec![user.into()]));
    }
    assert_eq!(subject::uri_of("a%b\u{fc}"), "urn:warlock:user:a%25b%C3%BC");
}

#[test]
fn no_certificate_of_a_node_logs_in() {
    let (authority, key) = authority::generate().unwrap();
    let built_in = authority::issue_node(&authority, &key, &["a".into()], date()).unwrap();
    let verifier = WebPkiClientVerifier::builder_with_provider(roots(&authority), provider());
    let verdict =
        verifier.build().unwrap().verify_client_cert(&built_in.cert[0], &[], UnixTime::now());
    assert!(verdict.is_err());

    let directory = tempfile::tempdir().unwrap();
    let (authority, key) = write_own(directory.path());
    let current = Current::of_files(&own_settings(directory.path())).unwrap();
    let read = |name| fs::read_to_string(directory.path().join(name)).unwrap();
    let own = (read("cert.pem"), read("key.pem"));
    assert!(subject::names(&der(&own.0)).unwrap().common_name.is_some());
    assert_eq!(handshake(&current, &authority.pem, Some(&own)), Ok(None));
    let user = authority::issue_client(&authority, &key, "app", Duration::ZERO, HOUR).unwrap();
    let names = handshake(&current, &authority.pem, Some(&user)).unwrap().unwrap();
    assert_eq!(names.common_name.as_deref(), Some("app"));
    let (stranger, key) = authority::generate().unwrap();
    let user = authority::issue_client(&stranger, &key, "app", Duration::ZERO, HOUR).unwrap();
    assert!(handshake(&current, &authority.pem, Some(&user)).is_err());
}

#[test]
fn a_file_that_cannot_be_used_is_named_with_the_reason() {
    let (directory, other) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let (directory, other) = (directory.path(), other.path());
    let (authority, _) = write_own(other);
    let other_key = fs::read_to_string(other.join("key.pem")).unwrap();
    let padded =
        |length: usize| format!("{}{}", authority.pem, "\n".repeat(length - authority.pem.len()));
    for (file, content, setting, reason) in [
        ("cert.pem", None, "tls.cert_file", "No such file"),
        ("cert.pem", Some(other_key.clone()), "tls.cert_file", "it has no certificate"),
        ("cert.pem", Some(authority.pem[..200].to_owned()), "tls.cert_file", "incomplete"),
        ("key.pem", Some(other_key), "tls.key_file", "not the key of the first certificate"),
        ("key.pem", Some(authority.pem.clone()), "tls.key_file", "no complete private key"),
        ("ca.pem", Some(String::new()), "tls.ca_file", "it has no certificate"),
        ("ca.pem", Some(padded(FILE_LENGTH_MAX + 1)), "tls.ca_file", "it is longer than"),
    ] {
        write_own(directory);
        let path = directory.join(file);
        content.map_or_else(|| fs::remove_file(&path), |it| fs::write(&path, it)).unwrap();
        let error = Current::of_files(&own_settings(directory)).unwrap_err().to_string();
        let start = format!("cannot use {setting} = {}: ", path.display());
        assert!(error.starts_with(&start) && error.contains(reason), "{error}");
    }
    fs::write(directory.join("ca.pem"), padded(FILE_LENGTH_MAX)).unwrap();
    assert!(Files::open(&own_settings(directory)).is_ok());
}

#[test]
fn changed_files_are_loaded_once_they_are_complete_and_good() {
    let directory = tempfile::tempdir().unwrap();
    let path = |name| directory.path().join(name);
    let (old, _) = write_own(directory.path());
    let mut files = Files::open(&own_settings(directory.path())).unwrap();
    let serves = |files: &Files, it: &Authority| {
        handshake(&Current::new(&files.loaded, "", None), &it.pem, None).is_ok()
    };
    assert!(files.reload(&[]).is_empty());
    let (new, _) = write_own(directory.path());
    let key = fs::read(path("key.pem")).unwrap();
    fs::write(path("key.pem"), &key[..100]).unwrap();
    assert!(files.reload(&[]).is_empty(), "they may still be written");
    assert!(matches!(files.reload(&[])[..], [Ok("tls.ca_file"), Err(_)]));
    assert!(files.reload(&[]).is_empty(), "one warning is enough");
    assert!(serves(&files, &old));
    assert_eq!(files.loaded.client_authorities, [der(&new.pem)]);

    fs::write(path("key.pem"), key).unwrap();
    assert_eq!((files.reload(&[]), files.reload(&[])), (vec![], vec![Ok("tls.cert_file")]));
    assert!(serves(&files, &new) && !serves(&files, &old));

    let (mut params, key) =
        (rcgen::CertificateParams::default(), rcgen::KeyPair::generate().unwrap());
    params.not_after = rcgen::date_time_ymd(2001, 1, 1);
    fs::write(path("cert.pem"), params.self_signed(&key).unwrap().pem()).unwrap();
    fs::write(path("key.pem"), key.serialize_pem()).unwrap();
    files.reload(&[]);
    assert!(files.reload(&[]).remove(0).unwrap_err().to_string().contains("has expired"));
    assert!(serves(&files, &new));
}
