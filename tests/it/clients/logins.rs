//! Logins and revocations on every node of a real cluster.

use std::fs;
use std::net::{Ipv4Addr, SocketAddrV4, TcpStream};
use std::path::Path;

use rustix::net::{AddressFamily, SocketType, bind, connect, socket};
use warlock_tests::{Client, Cluster, Node, eventually, text};

const NO_KEY: &str = "-NOPERM No permissions to access a key";

fn reply(client: &mut Client, line: &str) -> String {
    let words: Vec<&str> = line.split(' ').collect();
    client.call(&words).map_or_else(|lost| lost.to_string(), |value| text(&value))
}

#[track_caller]
fn ok(client: &mut Client, line: &str) {
    assert_eq!(reply(client, line), "OK", "{line}");
}

#[track_caller]
fn logged_in(node: &Node, user: &str) -> Client {
    let mut client = node.connect();
    ok(&mut client, &format!("AUTH {user} pass"));
    client
}

/// The first reply to `line` that does not ask for another try. It has been sent once already.
fn verdict(client: &mut Client, line: &str) -> String {
    let mut answer = client.receive().map_or_else(|lost| lost.to_string(), |value| text(&value));
    eventually("the node has caught up", || {
        if !["-LOADING", "-CLUSTERDOWN", "-UNKNOWN"].iter().any(|it| answer.starts_with(it)) {
            return Ok(answer.clone());
        }
        answer = reply(client, line);
        Err(answer.clone())
    })
}

/// Has the nodes that are not `away` take a snapshot.
fn save(cluster: &Cluster, away: u16) {
    for id in cluster.others(away) {
        cluster.node(id).connect().ok(&["SAVE"]);
    }
}

#[test]
fn grants_and_revocations_hold_at_once_on_all_nodes_even_on_one_that_was_paused() {
    let mut cluster = Cluster::builder()
        .set("wal.segment_bytes", "1048576")
        .set("wal.snapshot_after_bytes", "1048576")
        .start();
    let (master, follower) = (cluster.master(), cluster.follower());
    let mut admin = cluster.node(master).connect();
    for (round, node) in cluster.nodes.iter().cycle().take(30).enumerate() {
        ok(&mut admin, &format!("ACL SETUSER u{round} on >pass ~a:* +@all"));
        let mut user = logged_in(node, &format!("u{round}"));
        assert_eq!(reply(&mut user, "GET b"), NO_KEY);
        ok(&mut admin, &format!("ACL SETUSER u{round} resetkeys ~b"));
        assert_eq!([reply(&mut user, "GET b"), reply(&mut user, "GET a:1")], ["nil", NO_KEY]);
    }
    // The follower catches up from the log, until it has missed more than its peers keep for it.
    for missed in [0, 600, 1200, 2400, 4800] {
        ok(&mut admin, "ACL SETUSER old reset on >pass ~* +@all");
        ok(&mut admin, "ACL SETUSER gone on >pass ~* +@all");
        let asks = [
            ("old", "GET k", NO_KEY),
            ("old", "SET k v", NO_KEY),
            ("old", "AUTH old pass", "-WRONGPASS"),
            ("old", "AUTH old new", "OK"),
            ("gone", "GET k", "connection lost"),
        ];
        let mut clients = asks.map(|(user, ..)| logged_in(cluster.node(follower), user));
        cluster.node_mut(follower).pause();
        if missed > 0 {
            let value = "x".repeat(32 * 1024);
            (0..missed).for_each(|_| drop(admin.ok(&["SET", "filler", &value])));
            save(&cluster, follower);
        }
        ok(&mut admin, "ACL SETUSER old resetkeys resetpass >new");
        admin.ok(&["ACL", "DELUSER", "gone"]);
        if missed > 0 {
            save(&cluster, follower);
        }
        for (client, (_, line, _)) in clients.iter_mut().zip(asks) {
            client.send(&line.split(' ').collect::<Vec<_>>()).unwrap();
        }
        cluster.node_mut(follower).resume();
        for (client, (_, line, expected)) in clients.iter_mut().zip(asks) {
            let answer = verdict(client, line);
            assert!(answer.starts_with(expected), "{line}: {answer}");
        }
        assert_eq!(reply(&mut admin, "GET k"), "nil");
        let received = cluster.node(follower).metric("warlock_snapshot_received_bytes_total");
        if received.unwrap() > 0.0 {
            return;
        }
    }
    panic!("the follower never needed a snapshot");
}

#[test]
fn a_client_that_loses_its_right_while_it_waits_takes_and_sees_nothing() {
    let mut cluster = Cluster::start();
    let (master, follower) = (cluster.master(), cluster.follower());
    let (mut admin, node) = (cluster.node(master).connect(), cluster.node(follower));
    let mut neighbour = node.connect();
    for revocation in ["SETUSER u resetkeys resetchannels", "SETUSER u off", "DELUSER u"] {
        ok(&mut admin, "ACL SETUSER u on >pass ~* &* +@all");
        let [mut blocked, mut queued, mut subscriber, mut monitor] =
            [(); 4].map(|()| logged_in(node, "u"));
        blocked.send(&["BLPOP", "jobs", "0"]).unwrap();
        eventually("the client is blocked", || {
            let info = reply(&mut neighbour, "INFO clients");
            info.contains("blocked_clients:1").then_some(()).ok_or(info)
        });
        ok(&mut queued, "MULTI");
        assert_eq!(reply(&mut queued, "LPOP jobs"), "QUEUED");
        assert_eq!(reply(&mut subscriber, "SUBSCRIBE news"), "[subscribe news 1]");
        ok(&mut monitor, "MONITOR");

        assert!(!reply(&mut admin, &format!("ACL {revocation}")).starts_with('-'));
        assert_eq!(reply(&mut neighbour, "RPUSH jobs secret"), "1");
        assert_eq!(reply(&mut neighbour, "PUBLISH news secret"), "0");
        let taken = blocked.receive().map_or_else(|lost| lost.to_string(), |value| text(&value));
        for answer in [taken, reply(&mut queued, "EXEC")] {
            let is_refused = answer.contains("NOPERM") || answer.contains("NOAUTH");
            assert!(is_refused || answer.starts_with("connection lost"), "{revocation}: {answer}");
        }
        assert_eq!(subscriber.read_to_close().unwrap(), 0, "{revocation}");
        assert_eq!(monitor.read_to_close().unwrap(), 0, "{revocation}");
        assert_eq!(reply(&mut neighbour, "LPOP jobs"), "secret", "{revocation}");
    }
}

fn holds(path: &Path, word: &str) -> bool {
    match fs::read_dir(path) {
        Ok(entries) => entries.flatten().any(|entry| holds(&entry.path(), word)),
        Err(_) => fs::read(path).is_ok_and(|it| String::from_utf8_lossy(&it).contains(word)),
    }
}

#[test]
fn guesses_hold_up_only_their_own_address_and_no_password_is_stored() {
    let mut cluster = Cluster::builder().set("wal.segment_bytes", "1048576").start();
    let follower = cluster.follower();
    let node = cluster.node(follower);
    let mut admin = node.connect();
    ok(&mut admin, "ACL SETUSER app on >hunter2-app +@all");
    ok(&mut admin, "CONFIG SET requirepass hunter2-default");
    let from_elsewhere = || {
        let socket = socket(AddressFamily::INET, SocketType::STREAM, None).unwrap();
        bind(&socket, &SocketAddrV4::new(Ipv4Addr::new(127, 0, 0, 41), 0)).unwrap();
        connect(&socket, &node.client).unwrap();
        Client::new(TcpStream::from(socket)).unwrap()
    };
    let mut guessers: Vec<Client> = (0..100).map(|_| from_elsewhere()).collect();
    guessers.iter_mut().for_each(|it| it.send(&["AUTH", "app", "hunter2-wrong"]).unwrap());
    let failures = || node.metric(r#"warlock_denials_total{reason="auth"}"#).unwrap();
    eventually("a verdict that was withheld is given", || {
        Some(failures()).filter(|count| *count > 10.0).ok_or("not yet".to_owned())
    });
    ok(&mut node.connect(), "AUTH app hunter2-app");
    assert!(failures() < 100.0, "the guesses are still waiting");
    drop(guessers);
    ok(&mut from_elsewhere(), "AUTH app hunter2-app");

    assert!(reply(&mut node.connect(), "AUTH hunter2-as-name x").starts_with("-WRONGPASS"));
    ok(&mut admin, "SET stored plain-value");
    assert!(cluster.nodes.iter().any(|node| holds(&node.data, "plain-value")));
    node.await_log("denied a client");
    for node in &cluster.nodes {
        assert!(!holds(&node.data, "hunter2") && !node.log_text().contains("hunter2"));
    }
}
