//! Handshakes with a slow or silent other end. The length of a pause is the input of these tests.

use rustix::process::getpriority_process;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::super::limits::{HANDSHAKE_TIME_MAX, SILENCE_MAX};
use super::super::secure::{Incoming, handshake_thread};
use super::encryption::{credentials, dial, follow};
use super::*;

/// Passes the connections of a `port` on to `address`. Of each, it holds back the first answers of
/// the listener for the `pauses` that are set when it is made.
async fn relay(port: TcpListener, address: String, pauses: watch::Receiver<Vec<Duration>>) {
    let mut connections = JoinSet::new();
    loop {
        let (mut from_dialer, mut to_dialer) = port.accept().await.unwrap().0.into_split();
        let Ok(far) = TcpStream::connect(&address).await else { return };
        let ((mut from_listener, mut to_listener), pauses) =
            (far.into_split(), pauses.borrow().clone());
        connections.spawn(async move { tokio::io::copy(&mut from_dialer, &mut to_listener).await });
        connections.spawn(async move {
            for pause in pauses {
                let mut answer = Vec::with_capacity(64 * 1024);
                from_listener.read_buf(&mut answer).await?;
                sleep(pause).await;
                to_dialer.write_all(&answer).await?;
            }
            tokio::io::copy(&mut from_listener, &mut to_dialer).await
        });
    }
}

/// Answers that take longer than the first may, after one that has shown a slow host.
fn slower_and_slower() -> Vec<Duration> {
    vec![SILENCE_MAX / 4, SILENCE_MAX * 5 / 4]
}

#[tokio::test(flavor = "current_thread")]
async fn a_slow_handshake_gets_more_time_and_a_silent_one_does_not() {
    let (_one, address) = node_and_address().await;
    let dial_slowly = async |secret, pauses| {
        let ((port, relayed), member) = (port().await, credentials(secret, Chains::default()));
        tokio::spawn(relay(port, address.clone(), watch::channel(pauses).1));
        dial(&relayed, &member.0).await
    };
    let (plain, encrypted, silent) = tokio::join!(
        dial_slowly(0, slower_and_slower()),
        dial_slowly(5, slower_and_slower()),
        dial_slowly(0, vec![HANDSHAKE_TIME_MAX]),
    );
    assert!(plain.unwrap().session().is_none() && encrypted.unwrap().session().is_some());
    assert!(matches!(silent, Err(HandshakeError::Silence)), "{silent:?}");
}

#[tokio::test(flavor = "current_thread")]
async fn a_link_works_until_its_slow_renewal_is_done() {
    let ((first, address), (second, direct), (port, relayed)) =
        tokio::join!(port(), port(), port());
    let members = BTreeMap::from([(node(1), address), (node(2), relayed)]);
    let pauses = watch::Sender::new(Vec::new());
    tokio::spawn(relay(port, direct, pauses.subscribe()));
    let (mut one, mut two) = (Node::start(1, first, &members), Node::start(2, second, &members));
    assert_eq!(one.up().await, node(2));

    // Each of the two lanes takes this long, while the listener has retired the old secret.
    pauses.send_replace(slower_and_slower());
    follow(&one.keyring, 1, 0, false);
    follow(&two.keyring, 1, 0, false);
    loop {
        let event = one.event().await;
        assert!(!matches!(event, PeerEvent::Down { .. }), "the link broke");
        if matches!(event, PeerEvent::Encrypted { .. }) {
            break;
        }
    }
    one.transport.send(node(2), &message(1));
    assert_eq!(two.positions(node(1), 1).await, [1]);
}

#[tokio::test(flavor = "current_thread")]
async fn a_trickling_handshake_and_a_link_that_is_not_renewed_end_at_the_limit() {
    let (one, address) = node_and_address().await;
    let member = credentials(5, Chains::default());
    let mut retired = Incoming::new(dial(&address, &member.0).await.unwrap());
    follow(&one.keyring, 1, 0, false);
    let mut stranger = TcpStream::connect(&address).await.unwrap();
    let trickle = async {
        for byte in handshake::envelope(&[0; 1000]) {
            if stranger.write_all(&[byte]).await.is_err() {
                return;
            }
            sleep(SILENCE_MAX / 4).await;
        }
    };
    let mut rest = bytes::BytesMut::new();
    let ends = async { tokio::join!(trickle, retired.read(&mut rest)) };
    let ((), read) = timeout(HANDSHAKE_TIME_MAX + DEADLINE, ends).await.expect("both are closed");
    assert!(matches!(read, Ok(0) | Err(_)), "{read:?}");
}

#[tokio::test(flavor = "current_thread")]
async fn handshakes_do_not_inherit_the_priority_of_the_snapshot_lanes() {
    let streams = Streams::start().unwrap();
    let thread = streams.handle.spawn(async { handshake_thread() }).await.unwrap().unwrap();
    let nice = thread.spawn(async { getpriority_process(None) }).await.unwrap();
    assert_eq!(nice, getpriority_process(None));
}
