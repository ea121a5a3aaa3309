//! The services Lock and Election.

use std::time::Duration;

use serde_json::{Value as Json, json};
use warlock_support::wait::poll;
use warlock_tests::{PATIENCE, eventually};

use super::client::{Etcd, Reply, Stream, is_unavailable};
use super::{builder, revision};

#[test]
fn locks_and_elections_are_granted_in_turn() {
    let cluster = builder().start();
    let nodes = [1, 2, 3].map(|id| Etcd::of(cluster.node(id)));
    let mut names = (0..).map(|it| format!("name{it}"));
    for scenario in [a_lock_passes_over_waiters_that_are_gone, an_observer_sees_each_leader] {
        eventually("no wait is interrupted", || scenario(&nodes, &names.next().unwrap()));
    }
}

/// A call that has its key in a queue. The loss of the master may interrupt it.
struct Waiter {
    call: Stream,
    key: String,
    lease: i64,
}

impl Waiter {
    fn join(node: &Etcd, method: &str, name: &str) -> Result<Self, String> {
        let lease = node.grant();
        let call = node.begin(method, json!({"name": name, "lease": lease, "value": "waiter"}));
        let mut waiter = Self { call, key: format!("{name}/{lease:x}"), lease };
        let early = eventually("the waiter has its key", || {
            let early = waiter.call.receive_within(Duration::ZERO);
            let is_settled = early.is_some() || node.get(&waiter.key)["lease"] == lease;
            is_settled.then_some(early).ok_or_else(String::new)
        });
        assert_eq!(early.map(uninterrupted).transpose()?, None, "it has to wait");
        Ok(waiter)
    }

    fn outcome(&mut self) -> Result<Reply, String> {
        uninterrupted(self.call.receive())
    }
}

fn uninterrupted(reply: Reply) -> Result<Reply, String> {
    match reply {
        Err(error) if is_unavailable(&error) => Err(error),
        reply => Ok(reply),
    }
}

#[track_caller]
fn granted_after(reply: Reply, release: &Json) -> Json {
    let grant = reply.unwrap();
    assert!(revision(&grant) >= revision(release), "{grant} precedes {release}");
    grant
}

fn a_lock_passes_over_waiters_that_are_gone(nodes: &[Etcd; 3], name: &str) -> Result<(), String> {
    // The holder runs the recipe itself.
    let (node, held) = (&nodes[0], format!("{name}/own"));
    node.put(&held, "");
    let join = |index: usize| Waiter::join(&nodes[index], "Lock", name);
    let [mut expired, cancelled, mut first, mut second] = [join(0)?, join(1)?, join(2)?, join(1)?];
    node.ok("LeaseRevoke", json!({"ID": expired.lease}));
    assert_eq!(expired.outcome()?, Err("2 mutex: session is expired".to_owned()));
    drop(cancelled.call);
    poll(PATIENCE / 4, || {
        node.get(&cancelled.key).is_null().then_some(()).ok_or("the key is not withdrawn".into())
    })?;
    let release = node.ok("Unlock", json!({"key": held}));
    assert_eq!(granted_after(first.outcome()?, &release)["key"], first.key);
    assert_eq!(node.ok("Lock", json!({"name": name, "lease": first.lease}))["key"], first.key);
    let release = node.ok("LeaseRevoke", json!({"ID": first.lease}));
    assert_eq!(granted_after(second.outcome()?, &release)["key"], second.key);
    Ok(())
}

fn an_observer_sees_each_leader(nodes: &[Etcd; 3], name: &str) -> Result<(), String> {
    let (node, named) = (&nodes[0], json!({"name": name}));
    assert_eq!(node.call("Leader", named.clone()), Err("2 election: no leader".to_owned()));
    let campaign = json!({"name": name, "lease": node.grant(), "value": "first"});
    let proclamation = json!({"leader": node.ok("Campaign", campaign)["leader"], "value": "new"});
    let mut observer = nodes[1].begin("Observe", named.clone());
    assert_eq!(observer.receive()?["kv"]["value"], "first");
    let mut next = Waiter::join(&nodes[2], "Campaign", name)?;
    node.ok("Proclaim", proclamation.clone());
    let release = node.ok("Resign", json!({"leader": proclamation["leader"]}));
    assert_eq!(granted_after(next.outcome()?, &release)["leader"]["key"], next.key);
    assert_eq!(node.call("Proclaim", proclamation), Err("2 election: not leader".to_owned()));
    assert_eq!(observer.receive()?["kv"]["value"], "new");
    assert_eq!(observer.receive()?["kv"], node.ok("Leader", named)["kv"]);
    Ok(())
}
