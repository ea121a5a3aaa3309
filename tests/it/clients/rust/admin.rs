//! `warlock-admin watch`.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

use rustix::process::Signal;
use serde_json::{Value as Json, json};
use warlock_tests::{Cluster, Node, Process, admin, done, eventually, operate};

fn watch(node: &Node, arguments: &[&str]) -> Command {
    let mut command = Command::new(admin());
    command.args(["--addr", &node.client.to_string(), "watch"]).args(arguments);
    command
}

/// The lines that it has written, once there are `count`.
fn lines(process: &Process, count: usize) -> Vec<String> {
    eventually("the lines are printed", || {
        let log = process.log_text();
        let lines = Vec::from_iter(log.lines().map(str::to_owned));
        if lines.len() >= count && log.ends_with('\n') { Ok(lines) } else { Err(log) }
    })
}

#[test]
fn watchers_need_no_preparation_and_follow_a_kill_of_their_node() {
    let mut cluster = Cluster::start();
    let (master, other) = (cluster.master(), cluster.follower());
    let start = |name: &str, arguments: &[&str]| {
        let log = cluster.directory().join(name);
        let process = Process::start(&mut watch(cluster.node(master), arguments), &log);
        assert!(lines(&process, 1)[0].contains("@__watch__:app:"));
        process
    };
    let (text, counted) =
        (start("text", &["app:"]), start("json", &["app:", "--json", "--count", "2"]));
    let mut client = cluster.node(other).connect();
    client.ok(&["MSET", "app:a b", "\x1b[2J", "other", "1"]);
    lines(&text, 2);
    cluster.node_mut(master).kill();
    eventually("the cluster serves", || client.fate(&["DEL", "app:a b"]).done());

    let finished = counted.finish();
    let objects = Vec::from_iter(finished.log.lines().map(|it| it.parse::<Json>().unwrap()));
    let objects = Vec::from_iter(objects.iter().filter(|it| it["event"].is_string()));
    let told = objects.iter().map(|it| json!([it["event"], it["key"], it["value"]]));
    let expected = json!([["set", "app:a b", "\x1b[2J"], ["del", "app:a b", null]]);
    assert_eq!((finished.code, Json::from_iter(told)), (Some(0), expected));
    let [set, del] = [0, 1].map(|it| objects[it]["id"].as_str().unwrap());
    let expected = [format!(r#"{set} set "app:a b" "\x1b[2J""#), format!(r#"{del} del "app:a b""#)];
    assert_eq!(lines(&text, 3)[1..], expected);
    text.signal(Signal::INT);
    assert_eq!(text.finish().log.lines().count(), 3);

    let node = cluster.node(other);
    assert_eq!(done(node, &["watch", "app:a", "--after", set, "--count", "1"]).trim(), expected[1]);
    assert_eq!(done(node, &["feeds"]).matches("__watch__").count(), 1);
    let late = operate(node, &["watch", "app:", "--count", "1", "--timeout", "1s"]);
    assert_eq!((late.status.code(), &late.stdout[..]), (Some(4), &b""[..]));

    client.ok(&["SET", "app:c", "1"]);
    let mut piped = watch(node, &["app:", "--state"]).stdout(Stdio::piped()).spawn().unwrap();
    let line = BufReader::new(piped.stdout.take().unwrap()).lines().next().unwrap().unwrap();
    assert!(line.ends_with(" state app:c 1"), "{line}");
    assert!(eventually("it ends", || piped.try_wait().unwrap().ok_or_else(String::new)).success());

    client.ok(&["ACL", "SETUSER", "app", "on", "nopass", "~app:1*", "~__watch__:*", "+@all"]);
    let mut denied = Command::new(admin());
    denied.args(["--addr", &format!("redis://app@{}", node.client), "watch", "app:"]);
    let denied = Process::run(&mut denied);
    assert!(denied.code == Some(13) && denied.log.contains("whole prefix"), "{denied:?}");
}

#[test]
fn a_position_of_a_lost_history_gives_a_reset_and_then_the_state() {
    let cluster = Cluster::builder().nodes(1).start();
    let (node, mut client) = (cluster.node(1), cluster.node(1).connect());
    client.ok(&["FEED.CREATE", "f", "PREFIX", "app:", "VALUES", "MAXLEN", "2"]);
    client.ok(&["SET", "app:a", "1"]);
    let after = |position: &str| {
        let printed =
            done(node, &["watch", "app:", "--after", position, "--state", "--count", "1"]);
        let lines = printed.lines().filter_map(|line| line.split_once(' '));
        lines.map(|(id, rest)| (id.to_owned(), rest.to_owned())).unzip::<_, _, Vec<_>, Vec<_>>()
    };
    let first = after("0").0.remove(0);
    let (ms, number) = first.split_once('-').unwrap();
    // The same second number at an earlier date is what a restore leaves behind.
    let lost = format!("{}-{number}", ms.parse::<u64>().unwrap() - 1);
    // The first change is an entry, and then the last one that was trimmed.
    for value in ["2", "3"] {
        client.ok(&["SET", "app:a", value]);
        assert_eq!(after(&first).1, ["set app:a 2"]);
        assert_eq!(after(&lost).1, ["reset position-gone", &format!("state app:a {value}")]);
    }
}

#[test]
fn a_watch_that_has_lost_its_cluster_fails_at_its_timeout() {
    let mut cluster = Cluster::builder().nodes(1).start();
    let mut command = watch(cluster.node(1), &["app:", "--timeout", "3s"]);
    let process = Process::start(&mut command, &cluster.directory().join("watch"));
    lines(&process, 1);
    cluster.node_mut(1).kill();
    let finished = process.finish();
    assert!(finished.code != Some(0) && finished.log.contains("with --after"), "{finished:?}");
}
