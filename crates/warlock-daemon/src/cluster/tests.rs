use std::sync::Arc;

use parking_lot::Mutex;
use warlock_node::{Bootstrap, JoinRequest, incarnation_of};
use warlock_paxos::{Change, Incarnation, Membership, NodeId, View};
use warlock_settings::{Layers, Settings};
use warlock_wal::{ClusterId, ClusterKey, FsDisk, Identity, Lineage, Secret};

use super::join::{Joiner, is_granted};
use super::start::{self, removal};

fn settings(flags: &[(&str, &str)]) -> Settings {
    let mut layers = Layers::default();
    layers.flags.push(("node_id".into(), "1".into()));
    layers.flags.extend(flags.iter().map(|(key, value)| ((*key).into(), (*value).into())));
    layers.settings().unwrap()
}

const MEMBERS: &[(&str, &str)] = &[("cluster.initial_members", "1=a:1,2=b:1,3=c:1")];
const BOOTSTRAP: &[(&str, &str)] = &[("cluster.start", "bootstrap")];
const JOIN: &[(&str, &str)] = &[("cluster.start", "join"), ("cluster.join", "a:1")];

/// A directory of node 1, which belongs to a cluster or is empty.
struct Directory {
    _place: tempfile::TempDir,
    identity: Identity<FsDisk>,
}

impl Directory {
    fn new(key: Option<ClusterKey>) -> Self {
        let place = tempfile::tempdir().unwrap();
        let (disk, seed) = (FsDisk::open(place.path()).unwrap(), Secret::new([1; 32]));
        let (node, incarnation) = (NodeId::new(1), incarnation_of(&seed));
        let mut identity = Identity::create(disk, "warlock", node, incarnation, seed).unwrap();
        key.into_iter()
            .for_each(|key| identity.record_admission(node, key, Lineage::NONE).unwrap());
        Self { _place: place, identity }
    }

    fn begin(&self, flags: &[(&str, &str)], membership: Option<&Membership>) -> Bootstrap {
        start::bootstrap(&settings(flags), membership, &self.identity).unwrap()
    }
}

fn key() -> ClusterKey {
    ClusterKey { id: ClusterId::new(7), secret: Secret::new([7; 32]) }
}

#[test]
fn a_new_directory_belongs_to_nothing_and_founds_what_the_settings_say() {
    let new = Directory::new(None);
    for (flags, others) in [(MEMBERS, 2), (BOOTSTRAP, 0), (JOIN, 0)] {
        let founding = new.begin(flags, None);
        assert_eq!(founding.others().count(), others);
        assert_eq!(founding.statement().is_some(), flags != JOIN);
    }
}

#[test]
fn a_directory_of_a_cluster_is_asked_for_no_other_members() {
    let used = Directory::new(Some(key()));
    let four = Membership::new(View::new(4), [1, 2, 4].map(NodeId::new));
    for flags in [MEMBERS, JOIN, BOOTSTRAP] {
        let founding = used.begin(flags, Some(&four));
        assert!(founding.statement().is_none(), "there is nothing left to found");
    }
}

#[test]
fn a_removed_node_takes_part_in_nothing() {
    let others = Membership::new(View::new(4), [2, 3].map(NodeId::new));
    let removed = Directory::new(Some(key()));
    let why = removal(Some(&others), &removed.identity).unwrap();
    let own = (NodeId::new(1), "a:1".to_owned(), removed.identity.incarnation());
    let four = Membership::founded(View::new(4), [own]).unwrap();
    assert_eq!(removal(Some(&four), &removed.identity), None);
    assert!(why.contains("n1 was removed") && why.contains("and --join"), "{why}");
}

#[test]
fn who_had_its_seat_asks_for_no_other() {
    let others = Membership::new(View::new(1), [2, 3].map(NodeId::new));
    for was_seated in [false, true] {
        let Directory { _place, mut identity } = Directory::new(Some(key()));
        if was_seated {
            identity.note_seated().unwrap();
        }
        let (wish, incarnation) = (Some(NodeId::new(1)), identity.incarnation());
        let add = Change::AddObserver { wish, address: "a:1".into(), incarnation };
        let observed = others.changed(&add).unwrap();
        let joiner = Joiner::new(&settings(JOIN), Arc::new(Mutex::new(identity)), &observed);
        assert_eq!(joiner.by_settings.is_none(), was_seated);
    }
}

#[test]
fn a_wish_is_settled_by_the_seat_it_asked_for() {
    let request = |observer| JoinRequest {
        node: None,
        incarnation: Incarnation::new(4),
        address: "d:1".into(),
        observer,
        credential: warlock_node::Credential::Secret,
    };
    let three = Membership::new(View::new(1), (1..=3).map(NodeId::new));
    let (node, incarnation) = (NodeId::new(4), Incarnation::new(4));
    let add = Change::AddObserver { wish: Some(node), address: "d:1".into(), incarnation };
    let observed = three.changed(&add).unwrap();
    assert!(is_granted(&observed, &request(true)) && !is_granted(&observed, &request(false)));
    let voting = observed.changed(&Change::Promote { node }).unwrap();
    assert!(!is_granted(&voting, &request(false)), "it is not stable yet");
    assert!(is_granted(&voting.stabilised(), &request(false)));
}
