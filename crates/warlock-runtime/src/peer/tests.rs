use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::time::timeout;
use warlock_node::StartRegister;
use warlock_paxos::{
    BootReport, Boots, Durable, InForce, Incarnation, Learn, MESSAGE_LENGTH_MAX, MESSAGE_VERSION,
    Membership, Message, NodeId, Slot, SnapshotChunk, Span, View,
};
use warlock_support::ports::free_address;
use warlock_wal::{ClusterId, ClusterKey, FsDisk, Identity, Secret};

use super::handshake::{Exchange, Hello, Lane, Preamble, Purpose, Reply, Welcome};
use super::limits::QUEUE_BYTES_MAX;
use super::*;
use crate::keyring::Keyring;
use crate::metrics::Metrics;
use crate::process::files::HANDSHAKES_MAX;

mod encryption;
mod records;
mod slowness;

/// Nothing in these tests takes longer, unless it never happens.
const DEADLINE: Duration = Duration::from_secs(20);

async fn soon<T>(what: &str, future: impl Future<Output = T>) -> T {
    let Ok(value) = timeout(DEADLINE, future).await else {
        panic!("waited {DEADLINE:?} for {what}");
    };
    value
}

fn node(number: u16) -> NodeId {
    NodeId::new(number)
}

fn identity(number: u16) -> LocalIdentity {
    LocalIdentity {
        moved_to: None,
        cluster: "blue".into(),
        node: node(number),
        incarnation: Incarnation::new(number.into()),
        lease: Span::from_millis(500),
        clock_error_per_mille: 50,
        version: format!("0.{number}"),
        client_address: format!("client-{number}:6379"),
        backend: "disk".to_owned(),
    }
}

/// What all members of the cluster know.
fn key() -> ClusterKey {
    ClusterKey { id: ClusterId::new(5), secret: Secret::new([5; 32]) }
}

/// These nodes, each with the directory that its number names.
fn membership(view: u64, members: &BTreeMap<NodeId, String>) -> Membership {
    let directory = |node: NodeId| Incarnation::new(node.number().into());
    let founder = |(node, address): (&NodeId, &String)| (*node, address.clone(), directory(*node));
    Membership::founded(View::new(view), members.iter().map(founder)).unwrap()
}

/// The only start of that node's directory.
fn life(number: u16) -> BootReport {
    let boots = Boots::new(0, vec![number.into()]).unwrap();
    BootReport { starts: boots, memory: Durable::NONE, state_lost: false }
}

fn boot_book(
    local: &LocalIdentity,
    directory: &Path,
    inbox: mpsc::UnboundedSender<PeerEvent>,
) -> Arc<BootBook> {
    let (disk, seed) = (FsDisk::open(directory).unwrap(), Secret::new([1; 32]));
    let (node, patience) = (local.node, Span::from_millis(400));
    let identity = Identity::create(disk, &local.cluster, node, local.incarnation, seed).unwrap();
    let (life, now) = (life(node.number()), crate::process::clock::now());
    let register = StartRegister::new(node, life, identity.notes(), patience, now);
    Arc::new(BootBook::new(register, Arc::new(Mutex::new(identity)), inbox))
}

fn message(position: u64) -> Message {
    Message::Learn(Learn { from: Slot::new(position), wait: false })
}

fn frames(positions: impl IntoIterator<Item = u64>) -> Vec<u8> {
    let frame = |n| frame::encode(&message(n), MESSAGE_VERSION).unwrap().first.to_vec();
    positions.into_iter().flat_map(frame).collect()
}

/// A listener that no other test can reach, and its address.
async fn port() -> (TcpListener, String) {
    let listener = TcpListener::bind(free_address().unwrap()).await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    (listener, address)
}

struct Node {
    transport: Transport,
    events: mpsc::UnboundedReceiver<PeerEvent>,
    metrics: Arc<Metrics>,
    keyring: Arc<Keyring>,
    boots: Arc<BootBook>,
    _directory: TempDir,
}

impl Node {
    fn start(number: u16, listener: TcpListener, members: &BTreeMap<NodeId, String>) -> Self {
        Self::start_with(number, listener, members, Chains::default())
    }

    fn start_with(
        number: u16,
        listener: TcpListener,
        members: &BTreeMap<NodeId, String>,
        chains: Chains,
    ) -> Self {
        let metrics = Arc::new(Metrics::new(members.keys().copied()));
        let (inbox, events) = mpsc::unbounded_channel();
        let (local, streams) = (identity(number), Streams::start().expect("a thread"));
        let directory = tempfile::tempdir().unwrap();
        let boots = boot_book(&local, directory.path(), inbox.clone());
        let keyring =
            Keyring::open(&warlock_wal::AnchoredPath::plain(directory.path()), Some(key().id))
                .unwrap();
        let credentials = Credentials::new(Arc::clone(&keyring), move || chains.clone());
        let (key, store) = ((Some(key()), credentials), warlock_store::new(1).1);
        let book = Arc::clone(&boots);
        let transport =
            Transport::start(listener, local, key, inbox, book, &metrics, streams, store);
        transport.enter(&membership(1, members), &BTreeMap::new());
        Self { transport, events, metrics, keyring, boots, _directory: directory }
    }

    async fn event(&mut self) -> PeerEvent {
        loop {
            let event = soon("an event", self.events.recv()).await.expect("the transport runs");
            // Each handshake tells the membership, which is the one that everybody has.
            let is_known = matches!(&event, PeerEvent::InForce { told, .. }
                if told.record.view == View::new(1));
            if !is_known && !matches!(event, PeerEvent::Met) {
                return event;
            }
        }
    }

    async fn up(&mut self) -> NodeId {
        loop {
            if let PeerEvent::Up { node, .. } = self.event().await {
                return node;
            }
        }
    }

    /// The next `count` positions that `from` says.
    async fn positions(&mut self, from: NodeId, count: usize) -> Vec<u64> {
        let mut positions = Vec::new();
        while positions.len() < count {
            let PeerEvent::Messages { from: sender, messages, .. } = self.event().await else {
                continue;
            };
            assert_eq!(sender, from);
            positions.extend(messages.iter().map(|message| {
                let Message::Learn(learn) = message else {
                    panic!("nobody sends {message:?}");
                };
                learn.from.position()
            }));
        }
        positions
    }
}

/// Node 1 with a dead end for its peer 2, whose part the test plays.
async fn node_and_address() -> (Node, String) {
    let (listener, address) = port().await;
    let dead_end = free_address().unwrap().to_string();
    let members = BTreeMap::from([(node(1), address.clone()), (node(2), dead_end)]);
    (Node::start(1, listener, &members), address)
}

/// Connects as somebody who knows `key`, or nothing.
async fn introduce(
    address: &str,
    key: Option<&ClusterKey>,
    hello: &Hello,
) -> Result<(TcpStream, Reply), HandshakeError> {
    let mut stream = TcpStream::connect(address).await.unwrap();
    let preamble = Preamble::new(key.map(|key| key.id), [1; 32]).encode();
    handshake::write(&mut stream, &preamble).await.unwrap();
    let mut exchange = Exchange::new(key, &preamble);
    let welcome = soon("the welcome", exchange.read(&mut stream)).await;
    Welcome::decode(&welcome?)?;
    exchange.write(&mut stream, hello.encode()).await.unwrap();
    let reply = soon("the reply", exchange.read(&mut stream)).await;
    let reply = reply?;
    Ok((stream, Reply::decode(&reply).expect("a whole reply")))
}

async fn guest(address: &str) -> TcpStream {
    let hello = Hello::new(&identity(2), node(1), Lane::Main, life(2));
    let (stream, reply) = introduce(address, Some(&key()), &hello).await.unwrap();
    assert!(matches!(reply, Reply::Accept(_)), "{reply:?}");
    stream
}

/// Waits for the other end to close, whatever it sends before.
async fn closed(stream: &mut TcpStream) {
    let mut bytes = [0; 4096];
    soon("the connection to close", async {
        while !matches!(stream.read(&mut bytes).await, Ok(0) | Err(_)) {}
    })
    .await;
}

async fn two_nodes() -> (Node, Node) {
    let ((one, one_address), (two, two_address)) = (port().await, port().await);
    let members = BTreeMap::from([(node(1), one_address), (node(2), two_address)]);
    let mut one = Node::start(1, one, &members);
    let mut two = Node::start(2, two, &members);
    assert_eq!(one.up().await, node(2));
    assert_eq!(two.up().await, node(1));
    (one, two)
}

#[tokio::test(flavor = "current_thread")]
async fn messages_arrive_in_order_in_both_directions() {
    let (mut one, mut two) = two_nodes().await;
    for position in 0..5000 {
        one.transport.send(node(2), &message(position));
        two.transport.send_to_many(&[node(1), node(2)], &message(2 * position));
        if position % 100 == 0 {
            one.transport.flush().await;
            two.transport.flush().await;
        }
    }
    assert_eq!(two.positions(node(1), 5000).await, (0..5000).collect::<Vec<_>>());
    assert_eq!(
        one.positions(node(2), 5000).await,
        (0..5000).map(|position| 2 * position).collect::<Vec<_>>()
    );
    assert_eq!(one.metrics.peer(node(2)).sent_messages.get(), 5000);
    assert_eq!(two.metrics.peer(node(1)).received_messages.get(), 5000);
}

#[tokio::test(flavor = "current_thread")]
async fn answered_heartbeats_measure_the_round_trip() {
    let (one, two) = two_nodes().await;
    let rtt = one.metrics.peer(node(2)).rtt_seconds.clone();
    assert_eq!(rtt.get(), 0.0);
    let link = one.transport.link(node(2));
    link.main.outbox.ask(7, frame::filler(1500));
    assert_eq!(link.main.outbox.answered(6), None);
    assert_eq!(rtt.get(), 0.0, "the answer to another round says nothing");
    let ack = |round| {
        let promised = warlock_paxos::Ballot::ZERO;
        let (view, held) = (promised.view, Slot::FIRST);
        Message::Ack(warlock_paxos::Ack {
            round,
            view,
            promised,
            held,
            recorded: held,
            granted: false,
            fault: None,
            silent: false,
            length: None,
        })
    };
    two.transport.send(node(1), &ack(7));
    soon("a round trip", async {
        while rtt.get() == 0.0 {
            tokio::task::yield_now().await;
        }
    })
    .await;
    assert!(rtt.get() > 0.0);
}

#[tokio::test(flavor = "current_thread")]
async fn large_messages_pass() {
    let (one, mut two) = two_nodes().await;
    let chunk = |mark: u8| {
        Message::SnapshotChunk(SnapshotChunk {
            slot: Slot::FIRST,
            offset: 0,
            total: 9,
            bytes: Bytes::from(vec![mark; 3 << 20]),
        })
    };
    for mark in 0..4 {
        one.transport.send(node(2), &chunk(mark));
    }
    let mut seen = Vec::new();
    while seen.len() < 4 {
        if let PeerEvent::Messages { messages, .. } = two.event().await {
            seen.extend(messages);
        }
    }
    assert!(seen == (0..4).map(chunk).collect::<Vec<_>>(), "chunks arrive whole and in order");
}

#[tokio::test(flavor = "current_thread")]
async fn a_heartbeat_waits_for_no_content() {
    let (mut one, port) = node_and_port().await;
    // The peer reads no content, as if the way were slow.
    let [mut stream, _content] = accept_dialler(&port).await;
    assert_eq!(one.up().await, node(2));
    let bytes = Bytes::from(vec![7; 4 << 20]);
    let chunk = SnapshotChunk { slot: Slot::FIRST, offset: 0, total: 9, bytes };
    one.transport.send(node(2), &Message::SnapshotChunk(chunk));
    one.transport.send(node(2), &message(5));
    let expected = frames([5]);
    let mut received = vec![0; expected.len()];
    soon("the frame", stream.read_exact(&mut received)).await.unwrap();
    assert_eq!(received, expected);
}

#[tokio::test(flavor = "current_thread")]
async fn introductions_tell_version_and_client_address() {
    let (listener, address) = port().await;
    let (two, two_address) = port().await;
    let members = BTreeMap::from([(node(1), address), (node(2), two_address)]);
    let mut one = Node::start(1, listener, &members);
    let _two = Node::start(2, two, &members);
    let up = one.event().await;
    let PeerEvent::Up { node: peer, facts } = up else {
        panic!("the first event is a connection");
    };
    assert_eq!(peer, node(2));
    assert_eq!([facts.version, facts.client_addr, facts.backend], ["0.2", "client-2:6379", "disk"]);
}

#[tokio::test(flavor = "current_thread")]
async fn wrong_introductions_are_refused_with_the_reason() {
    let (mut one, address) = node_and_address().await;
    let refused = async |hello: Hello| {
        let (mut stream, reply) = introduce(&address, Some(&key()), &hello).await.unwrap();
        closed(&mut stream).await;
        match reply {
            Reply::Refuse { reason, .. } => reason,
            other @ (Reply::Accept(_)
            | Reply::Join(..)
            | Reply::Bootstrap(_)
            | Reply::Former(_)
            | Reply::Keys(_)) => {
                panic!("not refused: {other:?}")
            }
        }
    };
    let hello = || Hello::new(&identity(2), node(1), Lane::Main, life(2));

    let mut wrong = hello();
    wrong.identity.cluster = "red".into();
    assert!(refused(wrong).await.starts_with("cluster.name differs"));
    let mut wrong = hello();
    wrong.to = node(3);
    assert!(refused(wrong).await.starts_with("wrong node: you want n3, this is n1"));
    let mut wrong = hello();
    wrong.identity.node = node(9);
    assert_eq!(refused(wrong).await, "unknown member: n9 is not a peer of n1");
    let mut wrong = hello();
    wrong.identity.node = node(1);
    assert_eq!(refused(wrong).await, "unknown member: n1 is not a peer of n1");
    let mut wrong = hello();
    wrong.identity.incarnation = Incarnation::new(99);
    assert!(refused(wrong).await.starts_with("n2 has a different data directory"));

    let mut stream = guest(&address).await;
    stream.write_all(&frames([5])).await.unwrap();
    assert_eq!(one.positions(node(2), 1).await, [5]);
}

#[tokio::test(flavor = "current_thread")]
async fn a_stranger_tells_nothing_and_is_told_nothing() {
    let (mut one, address) = node_and_address().await;
    let newer = membership(9, &BTreeMap::from([(node(2), "elsewhere:1".to_owned())]));
    let hello = Hello {
        record: Some(newer.record().clone()),
        ..Hello::new(&identity(2), node(1), Lane::Main, life(2))
    };
    let other = ClusterKey { id: ClusterId::new(6), secret: Secret::new([5; 32]) };
    let guess = ClusterKey { secret: Secret::new([6; 32]), ..key() };
    for (stranger, why) in [(Some(&other), "wrong cluster"), (Some(&guess), "no proof")] {
        let refused = introduce(&address, stranger, &hello).await.unwrap_err();
        assert!(refused.to_string().contains(why), "{refused}");
    }
    let silent = introduce(&address, None, &hello).await;
    assert!(silent.is_err(), "who belongs to no cluster has no messages: {silent:?}");
    let mut friend = guest(&address).await;
    friend.write_all(&frames([1])).await.unwrap();
    assert_eq!(one.positions(node(2), 1).await, [1], "the first word that was taken from anybody");
}

#[tokio::test(flavor = "current_thread")]
async fn a_member_in_a_later_view_is_believed() {
    let (mut one, address) = node_and_address().await;
    let newer = membership(9, &BTreeMap::from([(node(2), "elsewhere:1".to_owned())]));
    let hello = Hello {
        record: Some(newer.record().clone()),
        ..Hello::new(&identity(2), node(1), Lane::Main, life(2))
    };
    introduce(&address, Some(&key()), &hello).await.unwrap();
    let event = one.event().await;
    let PeerEvent::InForce { told, .. } = event else { panic!("not told: {event:?}") };
    assert_eq!(told, InForce { record: newer.record().clone() });
}

#[tokio::test(flavor = "current_thread")]
async fn whoever_repeats_a_public_id_gets_no_key() {
    let (_one, address) = node_and_address().await;
    let seed = Secret::new([1; 32]);
    let purpose = Purpose::Join { address: "b:1".into(), observer: false, seed, token: None };
    let (_, reply) =
        introduce(&address, None, &Hello::request(&identity(2), purpose)).await.unwrap();
    let Reply::Refuse { reason, record: None, .. } = reply else {
        panic!("not refused: {reply:?}")
    };
    assert!(reason.contains("does not match the incarnation"), "{reason}");
}

#[tokio::test(flavor = "current_thread")]
async fn garbage_is_closed_and_disturbs_nobody() {
    let (mut one, address) = node_and_address().await;
    let mut good = guest(&address).await;
    let over = [&b"WLCKPEER"[..], &[0xff; 2]].concat();
    let bad_body = [&b"WLCKPEER"[..], &[1, 0, 7], &crc32c::crc32c(&[7]).to_le_bytes()].concat();
    for garbage in [
        &b"GET / HTTP/1.1\r\nHost: x\r\n\r\n"[..],
        b"*1\r\n$4\r\nPING\r\n",
        &[0; 100_000],
        &[0xff; 9],
        b"WLCKPEEX",
        b"\x16\x03\x01\x00\x05\x01\x00\x00\x01x",
        b"\x16\x03\x01\xff\xff",
        &over,
        &bad_body,
    ] {
        let mut stream = TcpStream::connect(&address).await.unwrap();
        // The node may close before it has read everything.
        let _ = stream.write_all(garbage).await;
        closed(&mut stream).await;
    }
    good.write_all(&frames([1])).await.unwrap();
    assert_eq!(one.positions(node(2), 1).await, [1]);
}

#[tokio::test(flavor = "current_thread")]
async fn silent_strangers_are_closed_and_shut_nobody_out() {
    let (mut one, address) = node_and_address().await;
    let mut strangers = Vec::new();
    for start in [&b"WLCK"[..], b"\x16\x03"].repeat(HANDSHAKES_MAX) {
        let mut stream = TcpStream::connect(&address).await.unwrap();
        stream.write_all(start).await.unwrap();
        strangers.push(stream);
    }
    let mut stream = guest(&address).await;
    stream.write_all(&frames([1])).await.unwrap();
    assert_eq!(one.positions(node(2), 1).await, [1]);
    for stream in &mut strangers {
        closed(stream).await;
    }
}

#[tokio::test(flavor = "current_thread")]
async fn broken_frames_end_the_connection() {
    let (mut one, address) = node_and_address().await;
    let mut bad_checksum = frames([2]);
    *bad_checksum.last_mut().unwrap() ^= 1;
    let over = u32::try_from(MESSAGE_LENGTH_MAX + 1).unwrap().to_le_bytes();
    let mut not_a_message = vec![3, 0, 0, 0];
    not_a_message.extend(crc32c::crc32c(&[3, 0, 0, 0, 1, 0xff, 0xff]).to_le_bytes());
    not_a_message.extend([1, 0xff, 0xff]);
    for bad in [&bad_checksum[..], &[&over[..], &[0; 4]].concat(), &[0; 8], &not_a_message] {
        let mut stream = guest(&address).await;
        stream.write_all(&frames([1])).await.unwrap();
        assert_eq!(one.positions(node(2), 1).await, [1]);
        stream.write_all(bad).await.unwrap();
        let _ = stream.write_all(&frames([3])).await;
        closed(&mut stream).await;
    }
    let mut stream = guest(&address).await;
    stream.write_all(&frames([4])).await.unwrap();
    assert_eq!(one.positions(node(2), 1).await, [4], "what followed a broken frame is lost");
}

#[tokio::test(flavor = "current_thread")]
async fn newer_connection_ends_the_older_and_shares_no_bytes() {
    let (mut one, address) = node_and_address().await;
    let bytes = frames([1, 2]);
    let middle = bytes.len() / 2 + 3;
    let mut older = guest(&address).await;
    older.write_all(&bytes[..middle]).await.unwrap();
    assert_eq!(one.positions(node(2), 1).await, [1]);

    let mut newer = guest(&address).await;
    // Whatever the older connection still says comes too late.
    let _ = older.write_all(&bytes[middle..]).await;
    let _ = older.write_all(&frames([3])).await;
    closed(&mut older).await;
    newer.write_all(&frames([4])).await.unwrap();
    assert_eq!(one.positions(node(2), 1).await, [4]);
}

/// Plays node 2 for a dialling node 1: accepts its connections, the main one first.
async fn accept_dialler(listener: &TcpListener) -> [TcpStream; 2] {
    [
        answer_dialler(listener, Lane::Main, 2).await,
        answer_dialler(listener, Lane::Content, 2).await,
    ]
}

/// Plays node 2, with this directory: accepts one connection and its introduction.
async fn answer_dialler(listener: &TcpListener, lane: Lane, incarnation: u128) -> TcpStream {
    let (mut stream, _) = soon("the dialer", listener.accept()).await.unwrap();
    let preamble = soon("the preamble", handshake::read_body(&mut stream)).await.unwrap();
    let mut exchange = Exchange::new(Some(&key()), &preamble);
    let welcome = Welcome { version: limits::VERSION_MAX, nonce: [2; 32] };
    exchange.write(&mut stream, welcome.encode()).await.unwrap();
    let hello = soon("the hello", exchange.read(&mut stream)).await.unwrap();
    let hello = Hello::decode(&hello).unwrap();
    assert_eq!((hello.identity, hello.to), (identity(1), node(2)));
    assert!(matches!(hello.purpose, Purpose::Messages(said) if said == lane));
    let accept = Accept {
        lacks_certificate: true,
        backend: String::new(),
        incarnation: Incarnation::new(incarnation),
        software: "0.2".into(),
        client_address: "client-2:6379".into(),
        lanes: 1,
        boots: life(2),
    };
    exchange.write(&mut stream, Reply::Accept(accept).encode()).await.unwrap();
    stream
}

/// Node 1, and the port on which the test plays its peer 2.
async fn node_and_port() -> (Node, TcpListener) {
    let ((one, one_address), (two, two_address)) = (port().await, port().await);
    let members = BTreeMap::from([(node(1), one_address), (node(2), two_address)]);
    (Node::start(1, one, &members), two)
}

#[tokio::test(flavor = "current_thread")]
async fn queue_is_bounded_and_dies_with_its_connection() {
    let (mut one, port) = node_and_port().await;
    let dropped = one.metrics.peer(node(2)).dropped_messages.clone();
    one.transport.send(node(2), &message(1));
    assert_eq!(dropped.get(), 1, "nothing waits for a connection");

    let streams = accept_dialler(&port).await;
    assert_eq!(one.up().await, node(2));
    let chunk = Message::SnapshotChunk(SnapshotChunk {
        slot: Slot::FIRST,
        offset: 0,
        total: 9,
        bytes: Bytes::from(vec![7; 4 << 20]),
    });
    // The peer reads nothing, so that the queue fills up behind the socket.
    for _ in 0..=QUEUE_BYTES_MAX / (4 << 20) {
        one.transport.send(node(2), &chunk);
    }
    assert!(dropped.get() > 1, "a full queue drops");
    drop(streams);
    let PeerEvent::Down { node: down } = one.event().await else {
        panic!("the connection is gone");
    };
    assert_eq!(down, node(2));

    let [mut stream, _content] = accept_dialler(&port).await;
    assert_eq!(one.up().await, node(2));
    one.transport.send(node(2), &message(5));
    let expected = frames([5]);
    let mut received = vec![0; expected.len()];
    soon("the frame", stream.read_exact(&mut received)).await.unwrap();
    assert_eq!(received, expected, "the new connection starts with a whole new frame");
}

#[tokio::test(flavor = "current_thread")]
async fn peer_that_talks_back_on_a_dialled_connection_is_cut_off() {
    let (mut one, port) = node_and_port().await;
    let [mut stream, mut content] = accept_dialler(&port).await;
    assert_eq!(one.up().await, node(2));
    stream.write_all(b"x").await.unwrap();
    closed(&mut stream).await;
    closed(&mut content).await;
    assert!(matches!(one.event().await, PeerEvent::Down { .. }));
}

#[tokio::test(flavor = "current_thread")]
async fn dialler_checks_who_answers() {
    let (one, port) = node_and_port().await;
    let mut stream = answer_dialler(&port, Lane::Main, 99).await;
    closed(&mut stream).await;
    assert_eq!(one.metrics.peer(node(2)).up.get(), 0);
    assert_eq!(one.metrics.peer(node(2)).connections.get(), 0);
}

#[tokio::test(flavor = "current_thread")]
async fn a_member_is_found_at_the_address_of_the_settings_too() {
    let ((one, address), (two, moved)) = (port().await, port().await);
    let old = free_address().unwrap().to_string();
    let members = BTreeMap::from([(node(1), address), (node(2), old)]);
    let mut one = Node::start(1, one, &members);
    let settings = BTreeMap::from([(node(2), moved)]);
    one.transport.enter(&membership(1, &members), &settings);
    let _stream = accept_dialler(&two).await;
    assert_eq!(one.up().await, node(2));
}

#[tokio::test(flavor = "current_thread")]
async fn nodes_find_each_other_again_after_a_restart() {
    let ((one, one_address), (two, two_address)) = (port().await, port().await);
    let two_socket = two.local_addr().unwrap();
    let members = BTreeMap::from([(node(1), one_address), (node(2), two_address)]);
    let mut one = Node::start(1, one, &members);
    let mut first = Node::start(2, two, &members);
    assert_eq!(one.up().await, node(2));
    assert_eq!(first.up().await, node(1));
    drop(first);
    while !matches!(one.event().await, PeerEvent::Down { .. }) {}

    let listener = soon("the port", async {
        loop {
            if let Ok(listener) = TcpListener::bind(two_socket).await {
                return listener;
            }
            tokio::task::yield_now().await;
        }
    })
    .await;
    let mut second = Node::start(2, listener, &members);
    assert_eq!(second.up().await, node(1));
    assert_eq!(one.up().await, node(2));
    one.transport.send(node(2), &message(8));
    assert_eq!(second.positions(node(1), 1).await, [8]);
}
