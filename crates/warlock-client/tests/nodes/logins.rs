//! Logins and TLS against nodes that refuse, restrict, or show the wrong certificate.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use rustls::ServerConfig;
use rustls::pki_types::PrivateKeyDer;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;
use warlock_client::{Client, Command, Credentials, Error, Loss};
use warlock_support::ports::free_address;

use crate::locks::{TTL, usual};
use crate::node::{Act, Node, nobody, one_attempt, patient, reply};

const LOGIN: &str = "HELLO 3 AUTH me hidden";

struct Authority(CertifiedIssuer<'static, KeyPair>);

impl Authority {
    fn new() -> Self {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name.push(DnType::CommonName, "authority");
        Self(CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap())
    }

    /// A node whose certificate has this name or else its address, until the start of this year.
    async fn certified(&self, name: Option<&str>, year: i32) -> Node {
        let address = free_address().unwrap();
        let name = name.map_or_else(|| address.ip().to_string(), str::to_owned);
        let mut params = CertificateParams::new([name]).unwrap();
        params.not_after = rcgen::date_time_ymd(year, 1, 1);
        let key = KeyPair::generate().unwrap();
        let chain = vec![params.signed_by(&key, &self.0).unwrap().into()];
        let key = PrivateKeyDer::Pkcs8(key.serialize_der().into());
        #[expect(deprecated, reason = "ring is the only provider")]
        let config = ServerConfig::builder().with_no_client_auth().with_single_cert(chain, key);
        Node::listen(address, Some(TlsAcceptor::from(Arc::new(config.unwrap()))), echo).await
    }

    /// A node with a good certificate, which echoes the argument of `ECHO` and closes on `CLOSE`.
    async fn node(&self) -> Node {
        self.certified(None, 4000).await
    }

    fn credentials(&self) -> Credentials {
        let mut credentials = Credentials::new("me", "hidden");
        credentials.ca = Some(self.0.pem());
        credentials
    }

    fn client(&self, address: &str) -> Client {
        Client::with_credentials(patient([address]), &self.credentials()).unwrap()
    }
}

fn echo(arguments: &[Vec<u8>]) -> Act {
    match arguments {
        [name] if name == b"CLOSE" => Act::Close,
        [name, text] if name == b"ECHO" => {
            Act::Reply([format!("${}\r\n", text.len()).as_bytes(), text, b"\r\n"].concat())
        }
        _ => reply("+OK\r\n"),
    }
}

async fn send(client: &Client, name: &str) -> Result<(), Error> {
    client.call(&Command::new(name)).await.map(drop)
}

#[tokio::test]
async fn every_connection_has_tls_and_the_login() {
    let authority = Authority::new();
    let (first, second) = (authority.node().await, authority.node().await);
    let client = authority.client(&first.address);
    assert!(send(&client, "CLOSE").await.unwrap_err().is_unknown());
    send(&client, "GET").await.unwrap();
    send(&client.current_node().await.unwrap(), "GET").await.unwrap();
    let learned = client.with_options(patient([format!("redis://{}", second.address)]));
    send(&learned, "GET").await.unwrap();
    assert_eq!([first.count(LOGIN), second.count(LOGIN)], [3, 1]);
}

#[tokio::test]
async fn a_request_longer_than_all_buffers_is_sent_to_its_end() {
    let authority = Authority::new();
    let client = authority.client(&authority.node().await.address);
    let long = vec![b'x'; 12_000_000];
    let echoed: Vec<u8> = client.query(&Command::new("ECHO").arg(&long)).await.unwrap();
    assert!(echoed == long);
}

#[tokio::test]
async fn a_node_with_a_bad_certificate_gets_no_password() {
    let (ours, theirs) = (Authority::new(), Authority::new());
    for (node, wanted) in [
        (theirs.certified(None, 4000).await, "not signed by a trusted CA"),
        (ours.certified(Some("elsewhere"), 4000).await, "not valid for name"),
        (ours.certified(None, 2001).await, "expired"),
    ] {
        let error = send(&ours.client(&node.address), "GET").await.unwrap_err();
        let Error::Connect { failures } = &error else { panic!("{error:?}") };
        assert!(failures[0].is_certificate() && failures[0].reason.contains(wanted), "{error}");
        assert_eq!(node.count(LOGIN), 0);
    }
    let system = Client::new(patient([format!("rediss://{}", ours.node().await.address)]));
    let error = send(&system, "GET").await.unwrap_err();
    assert!(error.to_string().contains("not signed by a trusted CA"), "{error}");
}

#[tokio::test]
async fn a_node_without_tls_is_tried_once_and_never_in_the_clear() {
    let listener = TcpListener::bind(free_address().unwrap()).await.unwrap();
    let client = Authority::new().client(&listener.local_addr().unwrap().to_string());
    let connections = AtomicUsize::new(0);
    let serve = async {
        loop {
            let (mut stream, _) = listener.accept().await.unwrap();
            connections.fetch_add(1, Ordering::SeqCst);
            assert_eq!(stream.read_u8().await.unwrap(), 22, "a TLS handshake begins so");
            stream.write_all(b"-ERR Protocol error\r\n").await.unwrap();
            let _closed = stream.read_to_end(&mut Vec::new()).await;
        }
    };
    let error = tokio::select! {
        result = client.session(TTL) => result.unwrap_err(),
        () = serve => unreachable!(),
    };
    assert!(error.to_string().ends_with("NOTLS it answers without TLS"), "{error}");
    assert_eq!(connections.load(Ordering::SeqCst), 1);
}

#[tokio::test]
async fn a_refused_login_is_definite_and_not_repeated() {
    for text in ["WRONGPASS invalid", "NOAUTH required", "DENIED protected"] {
        let node = Node::start_raw(move |_| reply(&format!("-{text}\r\n"))).await;
        let addresses = [nobody(), format!("redis://me:hidd%65n@{}", node.address)];
        let client = Client::new(patient(addresses));
        let errors =
            [send(&client, "GET").await.unwrap_err(), client.session(TTL).await.unwrap_err()];
        for error in &errors {
            assert_eq!(*error, Error::Server(text.to_owned()));
            assert!(error.is_denied() && !error.is_unknown());
        }
        assert_eq!([node.count(LOGIN), node.count("GET")], [2, 0]);
    }
}

#[tokio::test]
async fn no_error_and_no_debug_output_has_the_password() {
    let quoting = Node::start_raw(|_| reply("-ERR unknown: 3 AUTH me hidden\r\n")).await;
    for rest in [quoting.address, nobody(), "host:0".to_owned()] {
        let client = Client::new(one_attempt([format!("redis://me:hidden@{rest}")]));
        let error = send(&client, "GET").await.unwrap_err();
        let shown = format!("{client:?} {error:?} {error}");
        assert!(!shown.contains("hidden") && !error.is_unknown(), "{shown}");
    }
}

/// A node of this cluster, where everybody is the user `me` with the right to locks alone.
async fn restricted(
    cluster: &'static str,
    answers: impl Fn(&[Vec<u8>]) -> Act + Send + Sync + 'static,
) -> Node {
    let node = Node::start_raw(move |arguments| match arguments[0].as_slice() {
        b"HELLO" => reply(&format!(
            "%4\r\n$4\r\nnode\r\n:1\r\n$10\r\ncluster_id\r\n+{cluster}\r\n$4\r\nuser\r\n+me\r\n\
             $15\r\nfeature_version\r\n:7\r\n"
        )),
        b"CLIENT" | b"WARLOCK" | b"SUBSCRIBE" | b"PING" => reply("-NOPERM no\r\n"),
        _ => answers(arguments),
    });
    node.await
}

#[tokio::test]
async fn a_user_without_rights_still_keeps_to_its_cluster() {
    for login in ["", "redis://me:hidden@"] {
        let mut nodes = Vec::new();
        for cluster in ["a", "b", "a"] {
            nodes.push(restricted(cluster, echo).await);
        }
        let client = Client::new(patient(nodes.iter().map(|it| format!("{login}{}", it.address))));
        send(&client, "CLOSE").await.unwrap_err();
        send(&client.current_node().await.unwrap(), "GET").await.unwrap();
        assert_eq!(Vec::from_iter(nodes.iter().map(|node| node.count("GET"))), [0, 0, 1]);
    }
}

#[tokio::test]
async fn a_certificate_that_logs_in_somebody_else_is_a_denial() {
    let node = restricted("a", echo).await;
    let client = Client::new(patient([format!("redis://you@{}", node.address)]));
    assert!(send(&client, "GET").await.unwrap_err().is_denied());
    assert_eq!(node.count("GET"), 0);
}

#[tokio::test]
async fn a_denied_renewal_is_tried_only_a_few_times_and_explains_the_loss() {
    let is_denied = Arc::new(AtomicBool::new(false));
    let shared = Arc::clone(&is_denied);
    let node = restricted("a", move |arguments| match arguments[0].as_slice() {
        b"SESSION.RENEW" if shared.load(Ordering::SeqCst) => reply("-NOPERM no\r\n"),
        _ => usual(arguments),
    });
    let node = node.await;
    let session = Client::new(patient([&node.address])).session(Duration::from_secs(4)).await;
    let guard = session.unwrap().lock("job").wait().await.unwrap();
    let renewals = || node.count("SESSION.RENEW 1 LOWEST 1 WITHTIME");
    is_denied.store(true, Ordering::SeqCst);
    let before = renewals();
    assert_eq!(guard.lost().await, Loss::Unconfirmed);
    assert!(guard.explain(Loss::Unconfirmed).contains("NOPERM no"));
    assert!(renewals() - before <= 8, "{:?}", node.requests());
}
