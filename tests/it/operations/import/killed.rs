//! An import that was killed or has failed, and the backups of its data.

use std::fs;
use std::path::Path;
use std::process::Command;

use rustix::process::Signal;
use warlock_support::needs;
use warlock_tests::{Cluster, Node, Redis, admin, eventually, operate};

use super::{import, level, reasons};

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
    assert!(code == 10 && summary["left_over"][0]["count"] == 2, "{code} {summary}");
    assert_eq!(client.text(&["MGET", "own", "session", "late"]), "[kept me write]");
    assert_eq!(client.text(&["PEXPIRETIME", "gone"]), deadline);
    assert_eq!(client.text(&["EXPIRETIME", "own"]), "99999999999");
    await_status(&cluster, "degraded", "import");
    let last = format!("redis://{}/15", cluster.node(1).client);
    let words = ["--addr", &last, "exec", "DEL", "warlock-admin:import"];
    assert!(Command::new(admin()).args(words).output().unwrap().status.success());
    assert_eq!(import(&cluster, &[&url, "--replace"]).0, 0);
    await_status(&cluster, "healthy", "");
}

#[test]
fn no_import_after_a_lost_source_ends_well_with_what_that_has_deleted() {
    needs!("redis-server");
    let cluster = Cluster::start();
    let mut redis = Redis::start(&cluster, &[]);
    let library = "#!lua name=mine\nredis.register_function('f', function() return 1 end)";
    redis.client.ok(&["FUNCTION", "LOAD", library]);
    redis.run("MSET done 1 due 1");
    let follower = level(&cluster, &redis, &[]);
    redis.run("CLIENT KILL TYPE replica");
    assert_eq!(follower.finish().code, Some(4));
    await_status(&cluster, "degraded", "import");

    redis.run("DEL done; FUNCTION DELETE mine; SAVE");
    let (url, file) = (redis.url.clone(), redis.directory.join("dump.rdb"));
    for way in [&[&*url][..], &[&url, "--scan"], &[&url, "--follow"], &[file.to_str().unwrap()]] {
        let (code, summary) = import(&cluster, &[way, &["--replace"]].concat());
        assert_eq!(code, 10, "{way:?} {summary}");
        assert_eq!(reasons(&summary["left_over"]), ["extra 1 done", "extra 1 mine"]);
    }
    let mut client = cluster.node(2).connect();
    client.ok(&["DEL", "done"]);
    client.ok(&["FUNCTION", "DELETE", "mine"]);
    assert_eq!(import(&cluster, &[&url, "--replace"]).0, 0);
    await_status(&cluster, "healthy", "");
}

#[test]
fn a_flush_or_swap_of_an_imported_database_fails_the_import_unless_the_source_made_it() {
    needs!("redis-server");
    let cluster = Cluster::start();
    let mut redis = Redis::start(&cluster, &[]);
    for (database, command, code) in
        [("5", "FLUSHDB", 0), ("0", "FLUSHDB", 4), ("0", "SWAPDB 7 0", 4), ("15", "FLUSHDB", 4)]
    {
        let mut client = cluster.node(2).connect();
        client.ok(&["FLUSHALL"]);
        redis.run("SET k v");
        let follower = level(&cluster, &redis, &[]);
        client.ok(&["SELECT", database]);
        client.ok(&Vec::from_iter(command.split(' ')));
        redis.run("SWAPDB 0 1; SWAPDB 2 2; FLUSHALL; SET k v; FLUSHDB; SET k v");
        follower.signal(Signal::INT);
        let finished = follower.finish();
        assert_eq!(finished.code, Some(code), "{command} in {database}: {}", finished.log);
        await_status(&cluster, if code == 0 { "healthy" } else { "degraded" }, "");
    }
}

#[test]
fn the_first_signal_lets_a_failed_import_restore_the_deadlines_and_name_its_failure() {
    needs!("redis-server");
    let mut cluster = Cluster::builder().nodes(1).start();
    let mut redis = Redis::start(&cluster, &[]);
    redis.run("SET session me EXAT 9999999999");
    let follower = level(&cluster, &redis, &["--timeout", "2m"]);
    cluster.nodes[0].pause();
    redis.run("CLIENT KILL TYPE replica");
    let reports = || follower.log_text().matches("finishing").count();
    let await_report = |after| {
        eventually("the import reports its progress", || {
            (reports() > after).then_some(()).ok_or_else(|| follower.log_text())
        });
    };
    await_report(0);
    follower.signal(Signal::INT);
    await_report(reports());
    cluster.nodes[0].resume();
    let finished = follower.finish();
    assert!(finished.code == Some(4) && !finished.log.contains("interrupted"), "{}", finished.log);
    assert_eq!(cluster.node(1).connect().text(&["EXPIRETIME", "session"]), "9999999999");
    let status = operate(cluster.node(1), &["status"]).stdout;
    assert!(String::from_utf8_lossy(&status).contains("--replace"));
}

#[test]
fn a_deleted_function_library_fails_the_import_unless_the_source_deleted_it() {
    const LIBRARY: &str = "#!lua name=mine\nredis.register_function('f', function() end)";
    needs!("redis-server");
    let cluster = Cluster::builder().nodes(1).start();
    let mut redis = Redis::start(&cluster, &[]);
    for (is_foreign, code) in [(false, 0), (true, 4)] {
        redis.client.text(&["FUNCTION", "LOAD", LIBRARY]);
        let follower = level(&cluster, &redis, &[]);
        match is_foreign {
            true => drop(cluster.node(1).connect().ok(&["FUNCTION", "FLUSH"])),
            false => redis.run("FUNCTION DELETE mine"),
        }
        follower.signal(Signal::INT);
        let finished = follower.finish();
        assert_eq!(finished.code, Some(code), "{}", finished.log);
    }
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
