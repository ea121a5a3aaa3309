//! TLS between members, and the replacement of the cluster's secret.

use rustls::RootCertStore;
use rustls::pki_types::PrivatePkcs8KeyDer;
use rustls::sign::CertifiedKey;
use warlock_node::{Rejection, StartRejection};
use warlock_paxos::{Boot, LogTime};

use super::super::request::{self, Relative};
use super::super::secure::{Incoming, Outgoing, Stream};
use super::*;
use crate::keyring::{Standing, fingerprint};

fn secret(number: u8) -> Secret {
    Secret::new([number; 32])
}

/// Has a keyring follow a state with these secrets, where 0 stands for none.
pub(super) fn follow(keyring: &Keyring, current: u8, next: u8, is_required: bool) {
    let add = |number| (number > 0).then(|| keyring.add_secret(secret(number)).unwrap());
    let standing = Standing {
        cluster: Some(key().id),
        version: keyring.keys().standing().version + 1,
        secret: add(current),
        next_secret: add(next),
        authorities: Vec::new(),
        is_encrypted: true,
        is_required,
    };
    keyring.follow(&standing).unwrap();
}

/// The credentials of a node that the test plays. It dials with TLS if it has a secret, and the
/// secret 5 is that of the identity files.
pub(super) fn credentials(current: u8, chains: Chains) -> (Credentials, TempDir) {
    let directory = tempfile::tempdir().unwrap();
    let keyring =
        Keyring::open(&warlock_wal::AnchoredPath::plain(directory.path()), Some(key().id)).unwrap();
    if current > 0 {
        follow(&keyring, current, 0, false);
    }
    (Credentials::new(keyring, move || chains.clone()), directory)
}

/// Opens the main lane as node 2.
pub(super) async fn dial(
    address: &str,
    credentials: &Credentials,
) -> Result<Stream, HandshakeError> {
    let (hello, key) = (|| Hello::new(&identity(2), node(1), Lane::Main, life(2)), key());
    let dialed = request::introduce_member(|| request::connect(address), credentials, &key, hello);
    let dialed = soon("the handshake", dialed).await?;
    if let Reply::Refuse { reason, .. } = dialed.reply {
        return Err(HandshakeError::Declined(reason));
    }
    assert!(matches!(dialed.reply, Reply::Accept(_)), "{:?}", dialed.reply);
    Ok(dialed.stream)
}

fn chunk(position: u64, length: usize) -> Message {
    let bytes = Bytes::from(vec![7; length]);
    Message::SnapshotChunk(SnapshotChunk { slot: Slot::new(position), offset: 0, total: 9, bytes })
}

#[tokio::test(flavor = "current_thread")]
async fn links_are_encrypted_and_change_their_secret_without_losing_a_message() {
    let (mut one, mut two) = two_nodes().await;
    let made = one.metrics.peer(node(2)).connections.clone();
    let (mut sent, mut received, mut renewals) = (0, [0, 0], 3);
    // The listener lags behind the dialer, and then the dialer behind the listener.
    for (dialer, listener, renews) in
        [((0, 1), None, 3), ((1, 0), Some((0, 1)), 3), ((1, 2), Some((2, 0)), 0), ((2, 0), None, 3)]
    {
        soon("all lanes", async {
            while made.get() < renewals {
                tokio::task::yield_now().await;
            }
        })
        .await;
        listener.into_iter().for_each(|(now, next)| follow(&two.keyring, now, next, false));
        follow(&one.keyring, dialer.0, dialer.1, false);
        renewals += renews;
        let mut after = 0;
        while after < 20 {
            after += u32::from(made.get() >= renewals);
            // Some lengths are written at once, and others fill the socket.
            for length in [10, 9_000, 100_000] {
                one.transport.send(node(2), &message(sent));
                one.transport.send(node(2), &chunk(sent, length));
                sent += 1;
            }
            while received.iter().any(|count| *count + 3 < sent) {
                let PeerEvent::Messages { messages, .. } = two.event().await else { continue };
                for next in messages {
                    let lane = usize::from(next.is_content());
                    let length = [10, 9_000, 100_000][usize::try_from(received[lane] % 3).unwrap()];
                    let due = [message(received[0]), chunk(received[1], length)];
                    assert!(next == due[lane], "lost or reordered at {received:?}");
                    received[lane] += 1;
                }
            }
        }
    }
    let events: Vec<_> = std::iter::from_fn(|| one.events.try_recv().ok()).collect();
    assert!(events.iter().any(|it| matches!(it, PeerEvent::Encrypted { .. })));
    assert!(!events.iter().any(|it| matches!(it, PeerEvent::Down { .. })), "{events:?}");
    assert_eq!(one.metrics.peer(node(2)).dropped_messages.get(), 0);
}

#[tokio::test(flavor = "current_thread")]
async fn a_renewal_does_not_wait_for_the_identity_file() {
    let (mut one, _two) = two_nodes().await;
    let made = one.metrics.peer(node(2)).connections.clone();
    let connections = async |count| {
        while made.get() < count {
            tokio::task::yield_now().await;
        }
    };
    soon("all lanes", connections(3)).await;
    let (_hung, now) = (one.boots.hang().await, crate::process::clock::now());
    one.boots.with_register(|register| {
        register.note_clocks(now, LogTime::ZERO, 1_800_000_000_000_000);
        assert!(register.has_news(now));
    });
    follow(&one.keyring, 0, 1, false);
    soon("the renewal of all lanes", connections(6)).await;
    let events: Vec<_> = std::iter::from_fn(|| one.events.try_recv().ok()).collect();
    assert!(!events.iter().any(|it| matches!(it, PeerEvent::Down { .. })), "{events:?}");
}

#[tokio::test(flavor = "current_thread")]
async fn a_retired_secret_opens_nothing() {
    let (mut one, address) = node_and_address().await;
    let (of_plain, of_tls) = (credentials(0, Chains::default()), credentials(5, Chains::default()));
    dial(&address, &of_tls.0).await.unwrap();
    follow(&one.keyring, 0, 1, false);
    let keys = request::keys(&address, &identity(2), &of_plain.0, &key()).await.unwrap();
    assert!(keys.secret(&fingerprint(&secret(1))).is_some(), "a member that lags gets the next");
    let removed = request::keys(&address, &identity(3), &of_tls.0, &key()).await.unwrap_err();
    assert!(removed.to_string().contains("n3 is no member"), "{removed}");

    follow(&one.keyring, 1, 0, false);
    for old in [&of_plain.0, &of_tls.0] {
        let refused = dial(&address, old).await.unwrap_err();
        assert!(refused.to_string().contains("secret was replaced"), "{refused}");
        let refused = request::keys(&address, &identity(2), old, &key()).await.unwrap_err();
        assert!(refused.is_secret_replaced(), "{refused}");
    }

    // The watcher speaks no TLS. It is heard under the secret in force, and under no other.
    follow(&one.keyring, 1, 0, true);
    for (number, secret) in [(8, key().secret), (9, secret(1))] {
        let (key, boot) = (ClusterKey { secret, ..key() }, Boot { count: 1, number });
        let mut watcher = TcpStream::connect(&address).await.unwrap();
        handshake::write(&mut watcher, &death_notice::write(&key, node(2), boot)).await.unwrap();
        closed(&mut watcher).await;
    }
    loop {
        if let PeerEvent::Died { start, .. } = one.event().await {
            return assert_eq!(start.number, 9);
        }
    }
}

#[tokio::test(flavor = "current_thread")]
async fn where_tls_is_required_a_plain_member_is_told_so_and_dials_again() {
    let (mut one, address) = node_and_address().await;
    follow(&one.keyring, 0, 0, true);
    let hello = Hello::new(&identity(2), node(1), Lane::Main, life(2));
    let (_, reply) = introduce(&address, Some(&key()), &hello).await.unwrap();
    assert!(matches!(&reply, Reply::Refuse { reason, .. } if reason.contains("tls-peers")));
    let event = one.event().await;
    assert!(matches!(&event, PeerEvent::Refused { reason, .. } if reason.contains("tls-peers")));
    let lagging = credentials(0, Chains::default());
    assert!(dial(&address, &lagging.0).await.unwrap().session().is_some());
}

#[tokio::test(flavor = "current_thread")]
async fn a_relay_that_ends_tls_gets_no_connection() {
    let (_one, address) = node_and_address().await;
    let (member, relay) = (credentials(5, Chains::default()), credentials(0, Chains::default()));
    dial(&address, &member.0).await.unwrap();
    for encrypts_again in [true, false] {
        let (port, relay_address) = port().await;
        let relay = async {
            let mut near = relay.0.accept(port.accept().await.unwrap().0).await.unwrap();
            let far = request::connect(&address).await.unwrap();
            let mut far = match encrypts_again {
                true => relay.0.encrypt(far).await.unwrap(),
                false => Stream::Plain(far),
            };
            let _ = tokio::io::copy_bidirectional(&mut near, &mut far).await;
        };
        let (dialed, ()) = tokio::join!(dial(&relay_address, &member.0), relay);
        assert!(matches!(dialed, Err(HandshakeError::Unproven)), "{dialed:?}");
    }
}

/// Makes an authority, and for each year a node that trusts it and whose certificate expires then.
fn own_certificates<const COUNT: usize>(years: [i32; COUNT]) -> [Chains; COUNT] {
    let (mut params, key) = (rcgen::CertificateParams::default(), rcgen::KeyPair::generate());
    params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    let issuer = rcgen::CertifiedIssuer::self_signed(params, key.unwrap()).unwrap();
    let mut roots = RootCertStore::empty();
    roots.add(issuer.der().clone()).unwrap();
    years.map(|year| {
        let mut params = rcgen::CertificateParams::new(["node.test".to_owned()]).unwrap();
        params.not_after = rcgen::date_time_ymd(year, 1, 1);
        let key = rcgen::KeyPair::generate().unwrap();
        let chain = vec![params.signed_by(&key, &issuer).unwrap().into()];
        let key = PrivatePkcs8KeyDer::from(key.serialize_der()).into();
        let own = CertifiedKey::from_der(chain, key, &crate::tls::provider());
        let (own, peer_roots) = (Some(Arc::new(own.unwrap())), Some(Arc::new(roots.clone())));
        Chains { built_in: None, own, peer_roots }
    })
}

async fn node_with(chains: Chains) -> (Node, String) {
    let ((listener, address), dead_end) = (port().await, free_address().unwrap().to_string());
    let members = BTreeMap::from([(node(1), address.clone()), (node(2), dead_end)]);
    (Node::start_with(1, listener, &members, chains), address)
}

#[tokio::test(flavor = "current_thread")]
async fn certificates_and_their_dates_count_only_with_a_peer_ca_file() {
    let ([good, expired], [foreign]) = (own_certificates([4000, 2001]), own_certificates([4000]));
    let trusting = |chains: &Chains| Chains { peer_roots: None, ..chains.clone() };
    for (listener, dialer, refusal) in [
        (good.clone(), good.clone(), None),
        (good.clone(), trusting(&good), None),
        (trusting(&good), good.clone(), None),
        (trusting(&expired), trusting(&expired), None),
        (good.clone(), expired.clone(), Some("xpired")),
        (expired, good.clone(), Some("xpired")),
        (good.clone(), trusting(&foreign), Some("tls.peer_ca_file")),
        (good.clone(), Chains::default(), Some("tls.peer_ca_file")),
        (Chains::default(), good, Some("tls.peer_ca_file")),
    ] {
        let ((_one, address), dialer) = (node_with(listener).await, credentials(5, dialer));
        match (dial(&address, &dialer.0).await, refusal) {
            (Ok(stream), None) => assert!(stream.session().is_some()),
            (Err(error), Some(part)) => assert!(error.to_string().contains(part), "{error}"),
            other => panic!("{other:?}"),
        }
    }
}

#[tokio::test(flavor = "current_thread")]
async fn a_backup_ends_a_stalled_cluster_only_until_its_secret_is_replaced() {
    let end = |secret| ClusterKey { secret, ..key() }.ended();
    for (current, warrants, ends) in [
        (0, vec![], true),
        (1, vec![], false),
        (1, vec![end(key().secret).secret], false),
        (1, vec![end(secret(2)).secret, end(secret(1)).secret], true),
    ] {
        let (one, address) = node_and_address().await;
        follow(&one.keyring, current, 0, true);
        let misfit = StartRejection::Ended("new:1".to_owned());
        let rejection =
            |_: &FormerMember| Some(Rejection { misfit: misfit.clone(), is_final: true });
        let (local, end) = (identity(2), key().ended());
        let told = request::probe_former(&address, &local, (&end, &warrants), 1, rejection).await;
        assert!(matches!(told, Ok(Relative::Ended)), "{told:?}");
        // The node has handled the first connection before it answers a later one.
        request::probe(&address, &local).await.unwrap();
        assert_eq!(one.transport.boots().is_barred(), ends, "{current} {}", warrants.len());
    }
}

#[tokio::test(flavor = "current_thread")]
async fn sealed_bytes_that_the_socket_did_not_take_are_sent_later() {
    let ((port, address), (any, _directory)) = (port().await, credentials(0, Chains::default()));
    let dialer = async { any.encrypt(request::connect(&address).await.unwrap()).await.unwrap() };
    let listener = async { any.accept(port.accept().await.unwrap().0).await.unwrap() };
    let (dialer, listener) = tokio::join!(dialer, listener);
    let (outgoing, mut incoming) = (Arc::new(Outgoing::new(dialer)), Incoming::new(listener));
    let link = context::Link::new(node(2), Vec::new(), &Metrics::new([node(2)]).peer(node(2)));
    let outbox = &link.main.outbox;
    outbox.open(&outgoing, MESSAGE_VERSION);
    outgoing.socket().writable().await.unwrap();
    // Nobody reads, so some frame is sealed whole and written in part.
    let mut pushed = 0;
    while !outgoing.has_unsent() {
        outbox.push(Bytes::from(vec![0; 9999]).into());
        pushed += 9999;
    }
    assert!(!outbox.switch(&outgoing), "a frame stays on one connection");
    let (_renewals, newest) = tokio::sync::watch::channel(outgoing);
    let read = async {
        let mut bytes = bytes::BytesMut::new();
        while bytes.len() < pushed {
            assert!(incoming.read(&mut bytes).await.unwrap() > 0);
        }
        outbox.drained().await;
        bytes.len()
    };
    tokio::select! {
        reason = pump::pump(newest, &link, Lane::Main) => panic!("{reason}"),
        count = soon("all bytes", read) => assert_eq!(count, pushed),
    }
}
