//! `MOVING`: a node that stops or leaves asks its clients to reconnect elsewhere.

use warlock_resp::Value;
use warlock_tests::{Client, Cluster, Node, done, text};

/// A client that has asked for maintenance notifications with this type of endpoint.
fn notified(node: &Node, endpoint_type: &str) -> Client {
    let mut client = node.connect();
    client.ok(&["HELLO", "3"]);
    client.ok(&["CLIENT", "MAINT_NOTIFICATIONS", "ON", "moving-endpoint-type", endpoint_type]);
    client
}

/// The elements of `value` if it is a `MOVING` push.
fn moving(value: &Value) -> Option<&[Value]> {
    let Value::Push(elements) = value else { return None };
    (text(&elements[0]) == "MOVING").then_some(elements)
}

/// The address in the next `MOVING`, unless it is null.
#[track_caller]
fn destination(client: &mut Client) -> Option<String> {
    loop {
        if let Some(elements) = moving(&client.receive().expect("MOVING is pushed")) {
            return (elements[3] != Value::Null).then(|| text(&elements[3]));
        }
    }
}

#[track_caller]
fn expect_another_node(cluster: &Cluster, left: u16, client: &mut Client) {
    let named = destination(client).expect("MOVING has an address");
    let is_named = |id: &u16| cluster.node(*id).client.to_string() == named;
    assert!(cluster.others(left).iter().any(is_named), "n{left} names {named}");
}

#[test]
fn a_stopping_master_names_another_node_unless_the_client_wants_none() {
    let mut cluster = Cluster::start();
    let master = cluster.master();
    let [mut named, mut unnamed] =
        ["internal-ip", "none"].map(|endpoint_type| notified(cluster.node(master), endpoint_type));
    cluster.node_mut(master).terminate();
    expect_another_node(&cluster, master, &mut named);
    assert_eq!(destination(&mut unnamed), None);
}

#[test]
fn clients_behind_one_address_get_a_null_address() {
    let mut cluster = Cluster::builder().set("client.role", "\"master\"").start();
    let follower = cluster.follower();
    let mut client = notified(cluster.node(follower), "internal-fqdn");
    cluster.node_mut(follower).terminate();
    assert_eq!(destination(&mut client), None);
}

#[test]
fn leave_moves_the_clients_of_the_leaving_node_and_no_others() {
    for choose in [Cluster::master, Cluster::follower] {
        let mut cluster = Cluster::start();
        let leaving = choose(&mut cluster);
        let mut client = notified(cluster.node(leaving), "internal-ip");
        let others = cluster.others(leaving).into_iter();
        let others: Vec<_> = others.map(|id| notified(cluster.node(id), "internal-ip")).collect();
        done(cluster.node(leaving), &["leave"]);
        expect_another_node(&cluster, leaving, &mut client);
        for mut other in others {
            other.send(&["PING"]).unwrap();
            while let push @ Value::Push(_) = other.receive().unwrap() {
                assert_eq!(moving(&push), None, "a node that stays has sent it");
            }
        }
    }
}

#[test]
fn a_removed_node_moves_its_clients() {
    for choose in [Cluster::master, Cluster::follower] {
        let mut cluster = Cluster::start();
        let removed = choose(&mut cluster);
        let mut client = notified(cluster.node(removed), "internal-ip");
        done(cluster.node(cluster.others(removed)[0]), &["remove", &removed.to_string()]);
        expect_another_node(&cluster, removed, &mut client);
    }
}
