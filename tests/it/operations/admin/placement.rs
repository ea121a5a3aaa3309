//! `warlock-admin local-reads` and `priority`.

use serde_json::{Value as Json, json};
use warlock_tests::{Cluster, Node, done, eventually, operate, refused};

fn object(node: &Node, words: &str) -> Json {
    let words = Vec::from_iter(["--json"].into_iter().chain(words.split(' ')));
    serde_json::from_str(&done(node, &words)).expect("--json prints an object")
}

#[test]
fn a_holder_is_added_shown_and_removed_from_any_node() {
    let mut cluster = Cluster::start();
    let master = cluster.master();
    let [holder, other] = cluster.others(master)[..] else { panic!("three nodes") };
    let asked = cluster.node(other);
    assert_eq!(object(asked, "local-reads list"), json!({ "nodes": [] }));
    assert!(refused(asked, &["local-reads", "add", "n9"]).contains("[not-a-member]"));
    eventually("the node holds its lease, and all places say so", || {
        let added = object(asked, &format!("local-reads add n{holder}"));
        let (listed, status) = (object(asked, "local-reads list"), done(asked, &["status"]));
        let info = cluster.node(holder).connect().text(&["INFO", "warlock"]);
        let is_shown = added == json!({ "node": holder, "local_reads": true, "read_lease": true })
            && listed == json!({ "nodes": [{ "id": holder, "read_lease": true }] })
            && status.contains(&format!("\nlocal reads: n{holder}\n"))
            && info.contains("local_reads:1\r\nread_lease:1")
            && asked.metric("warlock_members_read_lease")? > 0.0;
        is_shown.then_some(()).ok_or_else(|| format!("{added} {listed} {status} {info}"))
    });
    cluster.node_mut(holder).kill();
    let asked = cluster.node(other);
    eventually("a dead holder is shown without its lease", || {
        let said = done(asked, &["local-reads", "add", &holder.to_string()]);
        said.contains("no read lease yet: it does not answer").then_some(()).ok_or(said)
    });
    for _ in 0..2 {
        done(asked, &["local-reads", "remove", &holder.to_string()]);
    }
    assert_eq!(object(cluster.node(master), "local-reads list"), json!({ "nodes": [] }));
}

#[test]
fn the_master_moves_to_the_highest_priority() {
    let mut cluster = Cluster::start();
    let first = cluster.master();
    let [second, best] = cluster.others(first)[..] else { panic!("three nodes") };
    let asked = cluster.node(second);
    for wrong in ["-1", "1.5", "4294967296"] {
        assert_eq!(operate(asked, &["priority", "n1", wrong]).status.code(), Some(2), "{wrong}");
    }
    assert!(refused(asked, &["priority", "n9", "1"]).contains("[not-a-member]"));
    done(asked, &["priority", &format!("n{best}"), "100"]);
    let ranked = |id| json!({ "id": id, "priority": if id == best { 100 } else { 0 } });
    assert_eq!(object(asked, "priority"), json!({ "nodes": ([1, 2, 3].map(ranked)) }));
    eventually("the preferred node leads", || {
        let master = asked.known_master()?;
        (master == best).then_some(()).ok_or_else(|| format!("n{master} does"))
    });
    assert_eq!(object(asked, &format!("transfer-master n{second}"))["preferred"], best);
    assert!(done(asked, &["status"]).contains(&format!("\npriority: n{best} 100\n")));
}
