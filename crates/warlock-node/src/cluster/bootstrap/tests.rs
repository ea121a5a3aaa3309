//! Tests of the bootstrap protocol.

use super::*;

fn node(number: u16) -> NodeId {
    NodeId::new(number)
}

fn seed(byte: u8) -> Secret {
    Secret::new([byte; Secret::LENGTH])
}

fn list(nodes: &[u16]) -> BTreeMap<NodeId, String> {
    nodes.iter().map(|&number| (node(number), format!("host-{number}:1"))).collect()
}

fn founder(number: u16, nodes: &[u16]) -> Bootstrap {
    Bootstrap::new(node(number), list(nodes), &seed(u8::try_from(number).unwrap()))
}

/// One for which nobody looks.
fn listener(number: u16, nodes: &[u16]) -> Bootstrap {
    let mut founding = founder(number, nodes);
    founding.listened();
    founding
}

/// `from` says what it has to say to `to`.
fn tell(from: &mut Bootstrap, to: &mut Bootstrap, name: u16) -> Result<(), String> {
    let Some(said) = from.statement().cloned() else { return Ok(()) };
    from.answered(node(name), Ok(to.hear(said)))
}

fn record(founding: &mut Bootstrap) -> Option<ClusterId> {
    let (key, first) = founding.due()?;
    let id = key.id;
    founding.recorded(key, Membership::from_record(first).unwrap());
    Some(id)
}

#[test]
fn one_node_founds_alone_unless_it_is_sought() {
    let mut alone = founder(1, &[1]);
    assert!(alone.due().is_none(), "members of another cluster may still call");
    assert!(alone.obstacle().unwrap().contains("founds a cluster alone in a few seconds"));
    alone.sought("a member of c7 at 10.0.0.2".to_owned());
    alone.listened();
    assert!(alone.due().is_none(), "its data is lost or not mounted");
    let why = alone.obstacle().unwrap();
    assert!(why.contains("c7 at 10.0.0.2 looks for") && why.contains("mount it"), "{why}");

    let mut alone = listener(1, &[1]);
    assert_eq!(alone.obstacle(), None);
    assert!(alone.enter().is_none(), "not before it is durable");
    assert!(record(&mut alone).is_some());
    assert_eq!(alone.enter().unwrap().to_string(), "v1[n1]");
}

/// Everybody says to everybody else what there is to say.
fn talk(all: &mut [Bootstrap]) {
    for from in 0..all.len() {
        for to in (0..all.len()).filter(|to| *to != from) {
            let Some(said) = all[from].statement().cloned() else { continue };
            let answer = all[to].hear(said);
            all[from].answered(node(u16::try_from(to).unwrap() + 1), Ok(answer)).unwrap();
        }
    }
}

/// Two volumes are not mounted, and somebody has taken the third node out of both lists.
#[test]
fn many_that_are_sought_found_nothing_either() {
    let mut all = [listener(1, &[1, 2]), founder(2, &[1, 2])];
    all[1].sought("a member of c7 at 10.0.0.3".to_owned());
    talk(&mut all);
    assert!(record(&mut all[1]).is_none());
    assert!(all[1].obstacle().unwrap().contains("c7 at 10.0.0.3 looks for"));
}

#[test]
fn all_record_the_same_and_enter_when_all_have() {
    let mut all = [1, 2, 3].map(|number| listener(number, &[1, 2, 3]));
    talk(&mut all[..2]);
    assert!(all[0].due().is_none(), "n3 is not heard");
    let waits = "the cluster waits for its founder n3 at host-3:1";
    assert_eq!(all[0].obstacle().unwrap(), waits);
    talk(&mut all);
    let id = record(&mut all[0]).unwrap();
    assert_eq!(record(&mut all[1]), Some(id));
    talk(&mut all);
    assert!(all[0].enter().is_none(), "n3 has recorded nothing");
    assert_eq!(record(&mut all[2]), Some(id));
    let first = all[2].enter().unwrap();
    assert_eq!(first.to_string(), "v1[n1 n2 n3]");
    assert!(first.admits(node(2), incarnation_of(&seed(2))));
    assert!(!first.admits(node(2), incarnation_of(&seed(1))));
    talk(&mut all);
    assert_eq!(all[0].enter(), Some(first), "n3 says that it is in force");
}

#[test]
fn who_does_not_answer_at_the_address_is_not_heard() {
    let mut all = [1, 2].map(|number| listener(number, &[1, 2]));
    talk(&mut all);
    let stranger = Bootstrap::new(node(2), list(&[1, 2]), &seed(22));
    let answer = all[0].hear(stranger.statement().unwrap().clone());
    assert!(matches!(answer, BootstrapReply::Differs(why) if why.contains("correct node_id")));
    assert!(all[0].due().is_some(), "the founder itself still counts");
}

#[test]
fn one_id_on_two_nodes_is_named_once_and_for_all() {
    // The second machine was given the id of the first.
    let mut all = [1, 1, 3].map(|number| listener(number, &[1, 2, 3]));
    all[1] = Bootstrap::new(node(1), list(&[1, 2, 3]), &seed(2));
    let mut told = Vec::new();
    for _ in 0..4 {
        talk(&mut all);
        told.push(all.each_ref().map(Bootstrap::obstacle));
    }
    assert!(told[1].iter().all(Option::is_some) && told[1..].iter().all(|it| *it == told[1]));
    let why = told[1][0].as_ref().unwrap();
    assert!(why.contains("two nodes are called n1: correct node_id"), "{why}");
}

#[test]
fn an_empty_directory_beside_a_cluster_founds_nothing() {
    let mut old = Bootstrap::over(ClusterId::new(7));
    let mut new = listener(2, &[1, 2, 3]);
    let why = tell(&mut new, &mut old, 1).unwrap_err();
    assert!(why.contains("n1 at host-1:1 belongs to a cluster already"), "{why}");
    assert!(why.contains("mount it") && why.contains("--join host-1:1"), "{why}");
}

#[test]
fn lists_that_differ_are_named_on_both_sides() {
    let (mut a, mut b) = (listener(1, &[1, 2, 3]), listener(2, &[1, 2]));
    tell(&mut a, &mut b, 2).unwrap();
    for side in [&a, &b] {
        let why = side.obstacle().unwrap();
        assert!(why.contains("n3 is missing on n2, and at host-3:1 on n1"), "{why}");
    }
    assert!(a.due().is_none() && b.due().is_none());
}

#[test]
fn a_directory_lost_meanwhile_never_makes_a_second_cluster() {
    let mut all = [1, 2, 3].map(|number| listener(number, &[1, 2, 3]));
    talk(&mut all);
    record(&mut all[0]).unwrap();
    all[1] = Bootstrap::new(node(2), list(&[1, 2, 3]), &seed(22));
    talk(&mut all);
    talk(&mut all);
    let why = all[0].obstacle().unwrap();
    assert!(why.contains("n2 has lost its data directory") && why.contains("mount them"), "{why}");
    // The cluster may have come into being there.
    all[0].answered(node(3), Err("it is gone".to_owned())).unwrap();
    let (left, right) = all.split_at_mut(1);
    tell(&mut right[0], &mut left[0], 1).unwrap();
    let why = all[1].obstacle().unwrap();
    assert!(why.contains("Start n3 at host-3:1 first") && !why.contains("empty"), "{why}");
    for founding in &mut all[1..] {
        let _ = record(founding);
    }
    talk(&mut all);
    assert!(all.iter_mut().all(|founding| founding.enter().is_none()));
}

#[test]
fn founders_with_other_security_settings_found_nothing() {
    let none = Terms::default();
    let users = |digest| Terms { users: Some([digest; 32]), ..none };
    for (first, second, complaint) in [
        (Terms { is_protected: true, ..none }, none, "security.protected differs: it is set on n1"),
        (
            none,
            Terms { presets: Some([1; 32]), ..none },
            "keyspace_events differs: it is set on n2",
        ),
        (none, Terms { has_token: true, ..none }, "cluster.token_file differs: it is set on n2"),
        (users(1), none, "security.users_file differs: it is set on n1, but not on n2"),
        (users(1), users(2), "have different users"),
    ] {
        let mut all = [(1, first), (2, second)].map(|it| listener(it.0, &[1, 2]).with_terms(it.1));
        talk(&mut all);
        talk(&mut all);
        for side in &all {
            assert!(side.due().is_none());
            assert!(side.obstacle().unwrap().contains(complaint), "{:?}", side.obstacle());
        }
        all[1] = listener(2, &[1, 2]).with_terms(first);
        talk(&mut all);
        assert!(all.iter().all(|side| side.due().is_some()));
    }
}
