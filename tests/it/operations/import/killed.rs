//! An import that was killed, and the backups of its data.

use std::fs;
use std::path::Path;

use warlock_support::needs;
use warlock_tests::{Cluster, Node, Redis, eventually, operate};

use super::{import, level};

fn await_status(cluster: &Cluster, start: &str, part: &str) {
    eventually(start, || {
        let output = operate(cluster.node(2), &["status"]);
        let status = String::from_utf8_lossy(&output.stdout).into_owned();
        (status.starts_with(start) && status.contains(part)).then_some(()).ok_or(status)
    });
}

#[test]
fn a_killed_import_is_reported_until_the_cluster_is_emptied() {
    needs!("redis-server");
    let cluster = Cluster::start();
    let mut redis = Redis::start(&cluster, &[]);
    redis.run("SET session me EX 600");
    level(&cluster, &redis, &[]).kill();
    await_status(&cluster, "degraded", "import");
    cluster.node(2).connect().ok(&["FLUSHALL"]);
    await_status(&cluster, "healthy", "");
}

#[test]
fn replace_takes_over_from_a_killed_import_and_not_from_a_running_one() {
    needs!("redis-server");
    let cluster = Cluster::start();
    let mut redis = Redis::start(&cluster, &[]);
    let mut client = cluster.node(2).connect();
    client.ok(&["SET", "own", "kept", "EXAT", "99999999999"]);
    redis.run("SET session me EXAT 9999999999; SET gone soon EX 6000");
    let deadline = redis.client.text(&["PEXPIRETIME", "gone"]);
    let (url, follower) = (redis.url.clone(), level(&cluster, &redis, &["--replace"]));
    let (code, refusal) = import(&cluster, &[&url, "--replace"]);
    assert!(code == 1 && refusal.to_string().contains("under way"), "{code} {refusal}");
    assert_ne!(client.text(&["PEXPIRETIME", "gone"]), deadline);

    follower.kill();
    await_status(&cluster, "degraded", "--replace");
    redis.run("DEL gone; SET late write");
    assert_eq!(import(&cluster, &[&url]).0, 1);
    let (code, summary) = import(&cluster, &[&url, "--replace", "--verify"]);
    assert!(code == 0 && summary["warnings"].to_string().contains("killed"), "{code} {summary}");
    assert_eq!(client.text(&["MGET", "own", "session", "late"]), "[kept me write]");
    assert_eq!(client.text(&["PEXPIRETIME", "gone"]), deadline);
    assert_eq!(client.text(&["EXPIRETIME", "own"]), "99999999999");
    await_status(&cluster, "healthy", "");
}

#[test]
fn a_backup_of_an_unfinished_import_is_reported_and_displaces_no_other() {
    needs!("redis-server");
    let mut cluster = Cluster::start();
    let mut redis = Redis::start(&cluster, &[]);
    redis.run("SET session me EX 600");
    let series = redis.directory.join("backups");
    fs::create_dir(&series).unwrap();
    let run = |words: &[&str]| operate(cluster.node(2), words).status.code().unwrap();
    let back_up = || run(&["backup", series.to_str().unwrap(), "--keep", "2"]);
    let files = || {
        let mut all = Vec::from_iter(fs::read_dir(&series).unwrap().map(|it| it.unwrap().path()));
        all.sort();
        all
    };
    let verify = |file: &Path| run(&["verify", file.to_str().unwrap()]);
    let date = |node: &Node| node.metric("warlock_last_backup_timestamp_seconds").ok();
    let counted = || Vec::from_iter(cluster.nodes.iter().map(date));
    assert_eq!(back_up(), 0);
    let before = counted();
    assert_eq!(before.iter().flatten().count(), 1);

    let follower = level(&cluster, &redis, &[]);
    assert_eq!([back_up(), back_up()], [4, 4]);
    assert_eq!(counted(), before);
    assert_eq!(run(&["export", "-", "--from", files()[1].to_str().unwrap()]), 4);
    follower.kill();
    cluster.node(2).connect().ok(&["FLUSHALL"]);
    assert_eq!(back_up(), 0);
    assert_eq!(Vec::from_iter(files().iter().map(|it| verify(it))), [0, 4, 4, 0]);

    cluster.nodes.iter_mut().for_each(Node::kill);
    for (file, is_reported) in files().iter().zip([false, true]) {
        fs::remove_dir_all(&cluster.node(1).data).unwrap();
        let restored = cluster.node(1).run_another(&["restore", file.to_str().unwrap()]);
        assert_eq!(restored.code, Some(0), "{}", restored.log);
        assert_eq!(restored.log.contains("An import had not finished"), is_reported);
    }
}
