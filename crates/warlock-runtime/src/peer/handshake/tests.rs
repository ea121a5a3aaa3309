use std::io::ErrorKind;

use warlock_node::{StartRejection, incarnation_of};
use warlock_paxos::{Ballot, Membership, Slot, View};
use warlock_resp::{Progress, RequestLimits, RequestParser, RequestSpans};

use super::*;
use crate::peer::limits::STRING_LENGTH_MAX;

fn boots() -> BootReport {
    BootReport {
        starts: Boots::new(9, vec![11, 12]).unwrap(),
        memory: Durable::NONE,
        state_lost: false,
    }
}

fn identity(node: u16) -> LocalIdentity {
    LocalIdentity {
        moved_to: None,
        cluster: "blue".into(),
        node: NodeId::new(node),
        incarnation: incarnation_of(&Secret::new([7; 32])),
        lease: Span::from_millis(500),
        clock_error_per_mille: 50,
        version: "0.1.0".into(),
        client_address: "127.0.0.1:6379".into(),
        backend: "memory".into(),
    }
}

fn hello() -> Hello {
    Hello::new(&identity(1), NodeId::new(2), Lane::Snapshots, boots())
}

fn preamble() -> Preamble {
    Preamble::new(Some(ClusterId::new(5)), [3; 32])
}

/// One of each kind.
fn hellos() -> Vec<Hello> {
    let statement = Statement {
        node: NodeId::new(1),
        incarnation: identity(1).incarnation,
        founders: [(NodeId::new(1), "a:1".to_owned()), (NodeId::new(2), "b:1".to_owned())].into(),
        share: Secret::new([4; 32]),
        recorded: Some(ClusterId::new(9)),
        terms: warlock_node::Terms::default(),
    };
    let terms = warlock_node::Terms {
        is_protected: true,
        has_token: true,
        users: Some([5; 32]),
        presets: None,
    };
    let with_terms = Purpose::Bootstrap(Statement { terms, ..statement.clone() });
    let seed = Secret::new([7; 32]);
    let join =
        |token| Purpose::Join { address: "a:1".into(), observer: true, seed: seed.clone(), token };
    let membership = Membership::new(View::new(4), [NodeId::new(1)]);
    let told = Hello { record: Some(membership.record().clone()), ..hello() };
    let asks = [
        join(None),
        join(Some(Secret::new([6; 32]))),
        with_terms,
        Purpose::Bootstrap(statement),
        Purpose::Probe,
    ]
    .map(|it| Hello::request(&identity(1), it));
    asks.into_iter().chain([hello(), told]).collect()
}

fn replies() -> Vec<Reply> {
    let membership = Membership::new(View::new(4), [NodeId::new(1)]);
    let key = ClusterKey { id: ClusterId::new(9), secret: Secret::new([8; 32]) };
    let accept = Accept {
        lacks_certificate: true,
        incarnation: Incarnation::new(5),
        software: "0.1.0".into(),
        backend: "disk".into(),
        client_address: "a:1".into(),
        lanes: 2,
        boots: boots(),
    };
    let record = Some(membership.record().clone());
    let later = |membership| JoinReply::Later("why".into(), membership);
    vec![
        Reply::Accept(accept),
        Reply::Refuse { reason: "because".into(), rejection: None, record: None },
        Reply::Refuse { reason: "because".into(), rejection: None, record },
        Reply::Join(
            JoinReply::Member(membership.clone()),
            Some(Admission {
                key: key.clone(),
                lineage: Lineage::NONE,
                keys: Some(Box::default()),
            }),
        ),
        Reply::Join(JoinReply::Elsewhere("a:1".into()), None),
        Reply::Join(
            later(Some(membership)),
            Some(Admission { key, lineage: Lineage::NONE, keys: None }),
        ),
        Reply::Join(later(None), None),
        Reply::Join(JoinReply::Refused("no".into()), None),
        Reply::Bootstrap(BootstrapReply::Heard(Incarnation::new(5))),
        Reply::Bootstrap(BootstrapReply::InForce),
        Reply::Bootstrap(BootstrapReply::Differs("in this".into())),
        Reply::Bootstrap(BootstrapReply::Taken),
    ]
}

#[test]
fn bodies_survive_the_round_trip() {
    for hello in hellos() {
        let body = hello.encode();
        assert_eq!(Hello::decode(&body).expect("it was encoded").encode(), body, "{hello:?}");
    }
    for reply in replies() {
        let body = reply.encode();
        assert_eq!(Reply::decode(&body).expect("it was encoded").encode(), body, "{reply:?}");
    }
    assert_eq!(Preamble::decode(&preamble().encode()).unwrap(), preamble());
    let welcome = Welcome { version: VERSION_MAX, nonce: [6; 32] };
    assert_eq!(Welcome::decode(&welcome.encode()).unwrap(), welcome);
}

#[test]
fn cut_and_changed_bodies_never_panic() {
    let bodies = hellos().into_iter().map(|hello| hello.encode());
    for body in bodies.chain(replies().into_iter().map(|reply| reply.encode())) {
        for length in 0..body.len() {
            let _ = (Hello::decode(&body[..length]), Reply::decode(&body[..length]));
            let mut changed = body.clone();
            changed[length] ^= 0xff;
            let _ = (Hello::decode(&changed), Reply::decode(&changed));
            let _ = (Preamble::decode(&changed[..length]), Welcome::decode(&changed[..length]));
        }
    }
}

#[test]
fn a_port_for_clients_answers_a_peer() {
    let mut parser = RequestParser::new(RequestLimits::AUTHENTICATED);
    let progress = parser.parse(&envelope(&preamble().encode()), &mut RequestSpans::default());
    assert!(!matches!(progress, Ok(Progress::Incomplete)), "it waits for more");
}

#[test]
fn secrets_are_not_shown() {
    for hello in hellos() {
        let text = format!("{hello:?}");
        assert!(!text.contains("7, 7, 7") && !text.contains("4, 4, 4"), "{text}");
    }
    for reply in replies() {
        assert!(!format!("{reply:?}").contains("8, 8, 8"));
    }
}

#[test]
fn strings_are_cut_at_a_character() {
    let text = format!("{}\u{e4}", "x".repeat(STRING_LENGTH_MAX - 1));
    let refusal = Reply::Refuse { reason: text, rejection: None, record: None };
    let Ok(Reply::Refuse { reason, .. }) = Reply::decode(&refusal.encode()) else { panic!() };
    assert_eq!(reason.len(), STRING_LENGTH_MAX - 1);
}

#[test]
fn the_cluster_is_compared_before_anything_else() {
    let own = |bits| Some(ClusterId::new(bits));
    assert_eq!(preamble().check(own(5)), Ok(VERSION_MAX));
    let newer = Preamble { version_min: 8, version_max: 9, ..preamble() };
    assert!(
        newer.check(own(6)).unwrap_err().to_string().starts_with("wrong cluster: you belong to 0")
    );
    assert!(
        newer
            .check(own(5))
            .unwrap_err()
            .to_string()
            .starts_with("version mismatch: you speak 8 to 9")
    );
    assert_eq!(preamble().check(None), Err(Mismatch::NoCluster));
    assert_eq!(Preamble::new(None, [3; 32]).check(own(5)), Ok(VERSION_MAX), "it wants to join");
}

#[test]
fn newest_common_version_is_taken() {
    let next = Preamble { version_max: VERSION_MAX + 1, ..preamble() };
    assert_eq!(next.check(Some(ClusterId::new(5))), Ok(VERSION_MAX), "it still speaks ours");
    let refused = Welcome { version: VERSION_MAX + 1, nonce: [6; 32] };
    assert!(Welcome::decode(&refused.encode()).unwrap_err().to_string().contains("chose version"));
}

#[test]
fn every_disagreement_has_its_reason() {
    let local = identity(2);
    assert_eq!(hello().check(&local), Ok(()));
    let refusal = |change: fn(&mut Hello)| {
        let mut hello = hello();
        change(&mut hello);
        hello.check(&local).unwrap_err().to_string()
    };
    assert!(refusal(|h| h.identity.cluster = "red".into()).starts_with("cluster.name differs"));
    assert!(refusal(|h| h.to = NodeId::new(3)).starts_with("wrong node: "));
    let mut shorter = hello();
    shorter.identity.lease = Span::from_millis(400);
    assert_eq!(shorter.check(&local), Ok(()));
    assert!(refusal(|h| h.identity.clock_error_per_mille = 1).contains("clock_error_max"));
    let seed = Secret::new([1; 32]);
    let purpose = Purpose::Join { address: "a:1".into(), observer: false, seed, token: None };
    let impostor = Hello::request(&identity(1), purpose).check(&local).unwrap_err().to_string();
    assert!(impostor.starts_with("the data directory does not match"), "{impostor}");
}

#[test]
fn a_program_below_the_floor_is_refused_whatever_version_is_in_force() {
    let check = |feature_version, in_force| {
        Hello { feature_version, ..hello() }.check_program(in_force).map_err(|it| it.to_string())
    };
    let floor = warlock_store::FEATURE_FLOOR;
    for supported in 1..floor {
        assert!(check(supported, 1).unwrap_err().contains("stop all nodes"), "{supported}");
    }
    assert_eq!([check(floor, 1), check(floor, floor)], [Ok(()), Ok(())]);
    assert!(check(floor, floor + 1).unwrap_err().ends_with("upgrade that node"));
}

async fn read(bytes: &[u8]) -> Result<Vec<u8>, HandshakeError> {
    let mut input = bytes;
    read_body(&mut input).await
}

#[tokio::test(flavor = "current_thread")]
async fn envelopes_are_checked() {
    let body = hello().encode();
    let good = envelope(&body);
    assert_eq!(read(&good).await.unwrap(), body);
    assert!(matches!(read(b"GET / HTTP/1.1\r\n\r\n").await, Err(HandshakeError::Magic)));
    // One wrong byte suffices: a stranger that says little is not waited for.
    assert!(matches!(read(b"*").await, Err(HandshakeError::Magic)));
    assert!(matches!(read(&good[..good.len() - 1]).await, Err(HandshakeError::Io(_))));
    let mut bad = good.clone();
    *bad.last_mut().unwrap() ^= 1;
    assert!(matches!(read(&bad).await, Err(HandshakeError::Checksum)));
    let over = u16::try_from(HANDSHAKE_LENGTH_MAX + 1).unwrap().to_le_bytes();
    let long = [&b"WLCKPEER"[..], &over].concat();
    assert!(matches!(read(&long).await, Err(HandshakeError::Malformed)));
}

/// Released programs read and write exactly these bytes.
#[test]
fn encodings_are_those_of_the_releases() {
    let text = |text: &str| [&[u8::try_from(text.len()).unwrap(), 0], text.as_bytes()].concat();
    let (number, id) = (u64::to_le_bytes, u128::to_le_bytes);
    let boots = [&number(9)[..], &[2, 0], &number(11), &number(12), &[0; 18]].concat();
    let boots = [&boots[..], &number(Durable::NONE.slot.position()), &[0]].concat();
    let versions = [VERSION_MIN.to_le_bytes(), VERSION_MAX.to_le_bytes()].concat();
    assert_eq!(preamble().encode(), [&versions[..], &id(5), &[3; 32], b"\n"].concat());
    assert_eq!(
        Welcome { version: 1, nonce: [6; 32] }.encode(),
        [&[0, 1, 0][..], &[6; 32]].concat()
    );
    let who = [&text("blue")[..], &[1, 0], &id(identity(1).incarnation.bits()), &[2, 0]].concat();
    let timing = [number(500_000_000), number(50)].concat();
    let facts = [text("0.1.0"), text("127.0.0.1:6379"), text("memory")].concat();
    let version = warlock_store::FEATURE_VERSION.to_le_bytes();
    let end = [&boots[..], &number(0), &[0, 0], &version].concat();
    assert_eq!(hello().encode(), [&who[..], &timing, &facts, &[1], &end].concat());
    let purpose = who.len() + timing.len() + facts.len();
    let lanes =
        [Lane::Main, Lane::Content].map(|it| Hello { purpose: Purpose::Messages(it), ..hello() });
    let purposes: Vec<u8> = hellos().iter().chain(&lanes).map(|it| it.encode()[purpose]).collect();
    assert_eq!(purposes, [2, 6, 7, 3, 5, 1, 1, 0, 4]);
    let replies: Vec<Vec<u8>> = replies().iter().map(Reply::encode).collect();
    let accept = [&[0][..], &id(5), &text("0.1.0"), &text("a:1"), &[2], &boots, &text("disk")];
    // Releases before 0.3.0 neither write nor read the last byte.
    assert_eq!(replies[0], [accept.concat(), vec![1]].concat());
    let released = Reply::decode(&accept.concat()).unwrap();
    assert!(matches!(released, Reply::Accept(Accept { lacks_certificate: false, .. })));
    assert_eq!(replies[1], [&[1][..], &text("because"), &[0]].concat());
    assert_eq!(replies[4], [&[2, 1][..], &text("a:1")].concat());
    assert_eq!(replies[8], [&[3, 0][..], &id(5)].concat());
}

#[test]
fn boots_and_rejections_survive_the_round_trip() {
    let ballot = Ballot { view: View::new(3), round: 5, node: NodeId::new(7) };
    let memory = Durable { ballot, slot: Slot::new(13) };
    let boots = BootReport { memory, state_lost: true, ..boots() };
    let body = Hello { boots: boots.clone(), ..hello() }.encode();
    assert_eq!(Hello::decode(&body).unwrap().boots, boots);
    let (second, ended) =
        (StartRejection::SecondCopy("a:1".into()), StartRejection::Ended("a:1".into()));
    for misfit in [None, Some(StartRejection::OlderCopy), Some(second), Some(ended)] {
        let sent = misfit.map(|misfit| Rejection { misfit, is_final: true });
        let reply = Reply::Refuse { reason: String::new(), rejection: sent.clone(), record: None };
        let decoded = Reply::decode(&reply.encode()).unwrap();
        assert!(matches!(decoded, Reply::Refuse { rejection, .. } if rejection == sent));
    }
}

#[test]
fn refusals_of_released_nodes_are_classified() {
    let refusal = |own| preamble().check(own).unwrap_err().to_string();
    let other = HandshakeError::Refused(refusal(Some(ClusterId::new(6))));
    assert!(other.is_other_cluster() && other.may_run() && !other.gives_way());
    assert!(other.names_cluster(ClusterId::new(6)) && !other.names_cluster(ClusterId::new(7)));
    assert!(!HandshakeError::Refused(refusal(None)).may_run());
    assert!(HandshakeError::Declined("this node gives way".into()).gives_way());
    let connect = |kind: ErrorKind| HandshakeError::Connect("a:1".into(), kind.into());
    assert!(!connect(ErrorKind::ConnectionRefused).may_run());
    assert!(connect(ErrorKind::HostUnreachable).may_run());
}
