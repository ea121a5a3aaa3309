//! A cluster of any release that was killed under load starts with the current programs, and has
//! every acknowledged write exactly once.

use std::collections::BTreeMap;

use warlock_store::FEATURE_VERSION;
use warlock_support::{Root, needs};
use warlock_tests::releases::Release;
use warlock_tests::releases::crash::{self, Backends, LONGEST, MIDDLE, SHORTEST, Write};
use warlock_tests::{Cluster, Node, WallClock, eventually};

/// For each read, the answers that the recorded replies allow. A write without a reply may have
/// been executed, so it adds a second answer.
fn allowed_answers(writes: &[Write]) -> BTreeMap<String, Vec<String>> {
    let mut allowed = BTreeMap::new();
    let mut sent: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for Write { words, reply } in writes {
        let name = &words[1];
        let values = sent.entry(name).or_default();
        values.push(words.get(2).map_or("", String::as_str));
        let answer = |values: &[&str]| match (words[0].as_str(), values) {
            ("SET" | "INCR", []) => "nil".to_owned(),
            ("SET", [.., value]) => (*value).to_owned(),
            ("INCR", _) => values.len().to_string(),
            ("LOCK.ACQUIRE", [_]) => format!("[{name}]"),
            _ => format!("[{}]", values.join(" ")),
        };
        let mut answers = vec![answer(values)];
        answers.extend(reply.is_none().then(|| answer(&values[..values.len() - 1])));
        let read = match words[0].as_str() {
            "RPUSH" => format!("LRANGE {name} 0 -1"),
            "LOCK.ACQUIRE" => format!("LOCK.LIST {name}"),
            _ => format!("GET {name}"),
        };
        allowed.insert(read, answers);
    }
    allowed
}

/// The name and the token of each lock that was granted.
fn held_locks(writes: &[Write]) -> impl Iterator<Item = (&str, &str)> {
    let locks = writes.iter().filter(|write| write.words[0] == "LOCK.ACQUIRE");
    locks.filter_map(|write| Some((write.words[1].as_str(), write.reply.as_deref()?)))
}

/// Returns the answers of the node.
fn assert_writes_are_kept(node: &Node, writes: &[Write], case: &str) -> Vec<String> {
    let mut client = node.connect();
    for (name, token) in held_locks(writes) {
        client.ok(&["LOCK.CHECK", name, token]);
    }
    let check = |(read, allowed): (String, Vec<String>)| {
        let answer = client.text(&Vec::from_iter(read.split(' ')));
        assert!(
            allowed.contains(&answer),
            "{case}, n{}: {read} is {answer}, not {allowed:?}",
            node.id
        );
        answer
    };
    allowed_answers(writes).into_iter().map(check).collect()
}

/// Starts the nodes in these groups. Each group serves before the next one starts.
fn assert_cluster_opens(release: &Release, backends: Backends, groups: &[&[u16]]) {
    let case = format!("{} on {backends:?}", release.commit);
    let (mut cluster, writes) = crash::unpack(release, backends);
    let tokens = held_locks(&writes).map(|(_, token)| token.parse::<u64>().expect("a token"));
    let mut newest_token = tokens.max().expect("a lock was granted");
    let (mut started, mut first_answers) = (Vec::new(), None);
    for &group in groups {
        group.iter().for_each(|&id| cluster.node_mut(id).start());
        started.extend(group);
        cluster.await_ready();
        for node in started.iter().map(|&id| cluster.node(id)) {
            // The outcome of a write without a reply never changes once a client has seen it.
            let answers = assert_writes_are_kept(node, &writes, &case);
            assert_eq!(first_answers.get_or_insert_with(|| answers.clone()), &answers, "{case}");

            let mut client = node.connect();
            let token = client.text(&["LOCK.ACQUIRE", "later", "holder", "PX", "3600000"]);
            client.ok(&["LOCK.RELEASE", "later", &token]);
            let token = token.parse().expect("a token");
            assert!(token > newest_token, "{case}: token {token} follows {newest_token}");
            newest_token = token;
        }
        cluster.await_agreement();
    }
    await_newest_version(&cluster);
    cluster.await_agreement();
}

fn await_newest_version(cluster: &Cluster) {
    let expected = format!("warlock_feature_version:{FEATURE_VERSION}");
    for node in &cluster.nodes {
        eventually("the newest feature version is in force", || {
            let info = node.connect().text(&["INFO", "server"]);
            if info.lines().any(|line| line == expected) { Ok(()) } else { Err(info) }
        });
    }
}

fn assert_clusters_open(groups: &[&[u16]]) {
    for release in Release::since(1) {
        for backends in [Backends::Mixed, Backends::Redis] {
            assert_cluster_opens(&release, backends, groups);
        }
    }
}

#[test]
fn a_killed_cluster_keeps_its_writes_if_all_nodes_start_together() {
    needs!(Root, "ip", "redis-server");
    assert_clusters_open(&[&[LONGEST, MIDDLE, SHORTEST]]);
}

#[test]
fn a_killed_cluster_keeps_its_writes_if_the_longest_log_starts_last() {
    needs!(Root, "ip", "redis-server");
    assert_clusters_open(&[&[MIDDLE, SHORTEST], &[LONGEST]]);
}

/// The third node could have kept running, so two wrong clocks must not end a lock.
#[test]
fn the_locks_of_a_killed_cluster_outlast_a_majority_with_wrong_clocks() {
    needs!(Root, "ip", WallClock::library());
    const CENTURY_S: i64 = 100 * 365 * 24 * 60 * 60;
    for release in Release::since(4) {
        let (mut cluster, writes) = crash::unpack(&release, Backends::Mixed);
        let _clocks = [LONGEST, MIDDLE].map(|id| {
            let node = cluster.node_mut(id);
            let clock = WallClock::of(node);
            clock.set(CENTURY_S);
            node.wrap(clock.environment());
            node.start();
            clock
        });
        cluster.await_ready();
        assert_writes_are_kept(cluster.node(MIDDLE), &writes, &release.commit);
    }
}
