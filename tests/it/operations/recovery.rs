//! Bringing data back: from a backup, and after a majority is lost.

use std::fs;
use std::net::TcpStream;

use serde_json::Value as Json;
use warlock_resp::Value;
use warlock_support::{Root, needs};
use warlock_tests::{
    Cluster, Network, Node, Traffic, compare_backups, done, eventually, operate, refused,
};

#[test]
fn a_backup_under_load_is_the_state_of_one_slot_and_begins_a_cluster() {
    compare_backups(warlock_support::seeds::size(2, 50));
}

#[test]
fn a_backup_replaces_no_file_and_a_damaged_one_is_told_from_a_good_one() {
    let cluster = Cluster::start();
    let path = cluster.directory().join("backup");
    let file = path.to_str().expect("a path in UTF-8");
    let node = cluster.node(2);
    node.connect().ok(&["SET", "key", &"value ".repeat(1000)]);
    let made: Json = serde_json::from_str(&done(node, &["--json", "backup", file])).unwrap();
    assert_eq!(made["keys"], 1, "what was acknowledged before is in it");
    let known: Json = serde_json::from_str(&done(node, &["--json", "verify", file])).unwrap();
    for field in ["cluster", "applied", "log_time_us", "date", "keys", "digest", "bytes", "node"] {
        assert!(!known[field].is_null() && known[field] == made[field], "{field}: {known}");
    }
    assert!(refused(node, &["backup", file]).contains("[file-exists]"));
    let partial = fs::File::create(path.with_file_name("backup.partial")).unwrap();
    partial.lock().unwrap();
    let second = refused(node, &["backup", file, "--overwrite"]);
    assert!(second.contains("another backup is being written"), "{second}");
    drop(partial);
    done(node, &["backup", file, "--overwrite"]);
    let good = fs::read(&path).expect("the backup is there");
    let judge = |content: &[u8]| {
        fs::write(&path, content).expect("a file can be written");
        refused(node, &["verify", file])
    };
    assert!(judge(&good[..good.len() - 1]).contains("damaged or cut short"));
    assert!(judge(b"something else").contains("no backup of Warlock"));
    let middle = good.len() / 2;
    let mut damaged = good;
    damaged[middle] ^= 1;
    assert!(judge(&damaged).contains("damaged or cut short"));
    let restored = node.run_another(&["restore", file]);
    assert_eq!(restored.code, Some(1), "{}", restored.log);
    assert!(restored.log.contains("damaged or cut short"), "{}", restored.log);
    let parts = fs::read_dir(cluster.directory()).expect("a directory").flatten();
    assert!(parts.map(|it| it.file_name()).all(|it| !it.to_string_lossy().contains("partial")));
}

/// Yesterday's data is brought back on all machines, whose settings still name each other.
#[test]
fn older_dated_backups_are_deleted_only_behind_a_confirmed_one() {
    let mut cluster = Cluster::start();
    let directory = cluster.directory().join("backups");
    let words = ["--json", "backup", directory.to_str().unwrap(), "--keep", "2"];
    assert!(refused(cluster.node(1), &words[1..]).contains("no directory"));
    fs::create_dir(&directory).unwrap();
    let foreign = directory.join("warlock-0000000000000000-20200101T000000Z.backup");
    fs::write(&foreign, "").unwrap();
    let runs =
        [(); 3].map(|()| serde_json::from_str::<Json>(&done(cluster.node(1), &words)).unwrap());
    assert_eq!(runs[2]["deleted"], Json::from(vec![runs[0]["file"].clone()]));
    [2, 3].into_iter().for_each(|id| cluster.node_mut(id).kill());
    eventually("the master is lost", || {
        cluster.node(1).known_master().err().ok_or_else(String::new)
    });
    assert!(!operate(cluster.node(1), &words).status.success());
    for run in &runs[1..] {
        done(cluster.node(1), &["verify", run["file"].as_str().unwrap()]);
    }
    assert!(foreign.exists());
}

#[test]
fn a_restored_cluster_grows_by_nodes_with_their_old_settings() {
    let mut cluster = Cluster::start();
    let path = cluster.directory().join("backup");
    let file = path.to_str().expect("a path in UTF-8");
    cluster.node(1).connect().ok(&["SET", "key", "yesterday"]);
    cluster.node(1).connect().ok(&["SET", "lock", "held", "PX", "1"]);
    done(cluster.node(1), &["backup", file]);
    cluster.node(1).connect().ok(&["SET", "key", "today"]);
    let token = |cluster: &Cluster| -> u64 {
        cluster.node(1).connect().text(&["LOCK.ACQUIRE", "job", "me", "PX", "9"]).parse().unwrap()
    };
    let forgotten = token(&cluster);
    let running = cluster.node(1).run_another(&["restore", file]);
    assert!(running.log.contains("runs and belongs to a cluster"), "{}", running.log);
    cluster.nodes.iter_mut().for_each(|node| drop(node.terminate()));
    let used = cluster.node(1).run_another(&["restore", file]);
    assert!(used.log.contains("it is not empty"), "{}", used.log);
    fs::remove_dir_all(&cluster.node(1).data).expect("the directory is there");
    cluster.node_mut(2).start();
    eventually("it can be reached", || {
        TcpStream::connect(cluster.node(2).peer).map(drop).map_err(|error| error.to_string())
    });
    cluster.node_mut(2).pause();
    let beside = cluster.node(1).run_another(&["restore", file]);
    assert!(beside.log.contains("Once it is permanently stopped, add --force"), "{}", beside.log);
    cluster.node_mut(2).kill();
    assert!(!cluster.node(1).data.exists(), "a refusal leaves nothing behind");
    for id in [2, 3] {
        fs::remove_dir_all(&cluster.node(id).data).expect("the directory is there");
    }
    let peer = cluster.node(1).peer.to_string();
    // A node that is started too early waits for the restore.
    cluster.node_mut(3).start_with(&["--join", &peer]);
    let restored = cluster.node(1).run_another(&["restore", file, "--security.protected", "on"]);
    assert!(restored.log.contains("this one is in protected mode"), "{}", restored.log);
    let join = format!("--join {peer}");
    assert!(restored.code == Some(0) && restored.log.contains(&join), "{}", restored.log);
    assert!(!restored.log.contains("TOKENS"), "{}", restored.log);
    cluster.node_mut(1).start();
    cluster.await_ready();
    assert_eq!(cluster.node(1).connect().text(&["GET", "key"]), "yesterday");
    assert_eq!(cluster.node(1).connect().text(&["GET", "lock"]), "nil", "it has expired since");
    assert!(token(&cluster) > forgotten, "tokens grow beyond those that the backup knows");
    let founds = cluster.node_mut(2).start_and_fail();
    assert!(founds.log.contains(&join), "its settings lead it to the cluster: {}", founds.log);
    cluster.node_mut(2).start_with(&["--join", &peer]);
    cluster.await_ready();
    cluster.await_agreement();
    assert_eq!(cluster.node(3).connect().text(&["GET", "key"]), "yesterday");
}

/// Somebody forgot to move the old data away on two of three machines.
#[test]
fn who_comes_back_beside_a_restored_cluster_grants_nothing() {
    let mut cluster = Cluster::start();
    let path = cluster.directory().join("backup");
    let file = path.to_str().expect("a path in UTF-8");
    done(cluster.node(1), &["backup", file]);
    cluster.nodes.iter_mut().for_each(|node| drop(node.terminate()));
    fs::remove_dir_all(&cluster.node(1).data).expect("the directory is there");
    let restored = cluster.node(1).run_another(&["restore", file]);
    assert_eq!(restored.code, Some(0), "{}", restored.log);
    cluster.node_mut(1).start();
    cluster.await_ready();
    cluster.node(1).connect().ok(&["SET", "lock", "held", "NX"]);
    for id in [2, 3] {
        cluster.node_mut(id).start();
        cluster.node(id).await_log("the cluster of this data directory has ended");
    }
    let thief = cluster.node(2).connect().call(&["SET", "lock", "thief", "NX"]);
    assert!(matches!(&thief, Ok(Value::Error(text)) if text.contains("has ended")), "{thief:?}");
}

#[test]
fn the_last_node_goes_on_with_every_lock_and_others_join_it() {
    let mut cluster = Cluster::start();
    let traffic = Traffic::start(3, &cluster.addresses());
    traffic.await_acknowledged(500);
    let ledger = traffic.stop();
    cluster.node(1).connect().ok(&["SET", "lock", "held", "PX", "3600000"]);
    cluster.await_agreement();
    let early = cluster.node(1).run_another(&["recover", "--yes"]);
    assert!(early.log.contains("in use by another process: stop"), "{}", early.log);
    let last = cluster.follower();
    let lost = cluster.others(last);
    cluster.node_mut(last).kill();
    let needless = cluster.node(last).run_another(&["recover", "--yes"]);
    assert!(needless.log.contains("there is a majority"), "{}", needless.log);
    cluster.node_mut(lost[0]).kill();
    cluster.node_mut(lost[1]).pause();
    let silent = cluster.node(last).run_another(&["recover", "--yes"]);
    assert!(silent.log.contains("Once it is permanently stopped, add --force"), "{}", silent.log);
    cluster.node_mut(lost[1]).kill();
    let unasked = cluster.node(last).run_another(&["recover"]);
    assert_eq!(unasked.code, Some(2), "{}", unasked.log);
    assert!(unasked.log.contains("does not report its data"), "{}", unasked.log);
    let recovered = cluster.node(last).run_another(&["recover", "--yes"]);
    assert_eq!(recovered.code, Some(0), "{}", recovered.log);
    cluster.node_mut(last).start();
    cluster.await_ready();
    assert_eq!(cluster.node(last).connect().text(&["GET", "lock"]), "held");
    let second = cluster.node(lost[0]).run_another(&["recover", "--yes"]);
    assert!(second.log.contains("is a node of another cluster"), "{}", second.log);
    // The lost come back with their data, and would be a majority of the old cluster.
    for &id in &lost {
        cluster.node_mut(id).start();
        cluster.node(id).await_log("the cluster of this data directory has ended");
    }
    let thief = cluster.node(lost[0]).connect().call(&["SET", "lock", "thief", "NX"]);
    assert!(matches!(&thief, Ok(Value::Error(text)) if text.contains("has ended")), "{thief:?}");
    lost.iter().for_each(|id| drop(cluster.node_mut(*id).terminate()));
    cluster.node_mut(last).terminate();
    // Also while nobody is there to say so.
    for &id in &lost {
        cluster.node_mut(id).start();
        cluster.node(id).await_log("or its cluster has ended");
    }
    let thief = cluster.node(lost[0]).connect().call(&["SET", "lock", "thief", "NX"]);
    assert!(matches!(&thief, Ok(Value::Error(text)) if text.contains("has ended")), "{thief:?}");
    lost.iter().for_each(|id| cluster.node_mut(*id).kill());
    cluster.node_mut(last).start();
    let peer = cluster.node(last).peer.to_string();
    for id in lost {
        fs::remove_dir_all(&cluster.node(id).data).expect("the directory is there");
        cluster.node_mut(id).start_with(&["--join", &peer]);
    }
    cluster.await_ready();
    cluster.await_agreement();
    ledger.check(&mut cluster.clients());
    assert_eq!(operate(cluster.node(last), &["exec", "GET", "lock"]).stdout, b"held\n");
}

#[test]
fn a_survivor_says_which_other_one_has_more() {
    let mut cluster = Cluster::builder().nodes(5).start();
    let behind = cluster.follower();
    cluster.node_mut(behind).terminate();
    let ahead = cluster.follower();
    (0..20).for_each(|_| drop(cluster.node(ahead).connect().ok(&["INCR", "counter"])));
    cluster.await_agreement();
    for id in (1..=5).filter(|id| ![behind, ahead].contains(id)) {
        cluster.node_mut(id).kill();
    }
    let told = cluster.node(behind).run_another(&["recover", "--yes"]);
    assert!(
        told.code == Some(1) && told.log.contains("stop it, and run this there"),
        "{}",
        told.log
    );
    cluster.node_mut(ahead).terminate();
    let told = cluster.node(ahead).run_another(&["recover", "--yes"]);
    assert!(told.code == Some(0) && !told.log.contains("MORE"), "{}", told.log);
    cluster.node_mut(ahead).start();
    cluster.await_ready();
    assert_eq!(cluster.node(ahead).connect().text(&["GET", "counter"]), "20");
}

/// A node that was away may have been replaced, and with it all that it knew.
#[test]
fn whoever_begins_a_cluster_anew_asks_all_that_the_settings_name() {
    let mut cluster = Cluster::start();
    let path = cluster.directory().join("backup");
    let file = path.to_str().expect("a path in UTF-8");
    done(cluster.node(1), &["backup", file]);
    cluster.nodes.iter_mut().for_each(Node::kill);
    // Another cluster begins where no member was.
    let port = cluster.node(2).peer.port();
    let peer = format!("127.0.0.200:{port}");
    fs::remove_dir_all(&cluster.node(2).data).expect("the directory is there");
    let flags = ["--bootstrap", "--peer.listen", &peer, "--cluster.initial_members"];
    cluster.node_mut(2).start_with(&[&flags[..], &[&format!("2={peer}")]].concat());
    eventually("the other cluster has a master", || cluster.node(2).known_master());
    let settings = ["--cluster.start", "join", "--cluster.join", &peer];
    let attempt = |node: &Node, words: &[&str]| node.run_another(&[&settings[..], words].concat());
    let recovered = attempt(cluster.node(1), &["recover", "--yes", "--force"]);
    assert!(recovered.log.contains("may have replaced this node"), "{}", recovered.log);
    let recovered = attempt(cluster.node(1), &["recover", "--yes", "--beside", &peer]);
    assert_eq!(recovered.code, Some(0), "{}", recovered.log);
    cluster.node_mut(1).start_with(&settings);
    eventually("both clusters go on", || cluster.node(1).known_master());
    cluster.node_mut(1).kill();
    fs::remove_dir_all(&cluster.node(1).data).expect("the directory is there");
    let restored = attempt(cluster.node(1), &["restore", file]);
    assert!(restored.log.contains("runs and belongs to a cluster"), "{}", restored.log);
}

/// Members that go on may be where nobody looks for them, and have other settings.
#[test]
fn no_cluster_begins_beside_members_that_run_wherever_they_are() {
    let mut cluster = Cluster::start();
    let path = cluster.directory().join("backup");
    let file = path.to_str().expect("a path in UTF-8");
    done(cluster.node(1), &["backup", file]);
    done(cluster.node(1), &["remove", "n3", "--yes"]);
    drop(cluster.node_mut(3).finish());
    let old = cluster.node(3).run_another(&["recover", "--yes"]);
    assert!(old.log.contains("n3 was removed from its cluster"), "{}", old.log);
    cluster.node_mut(1).kill();
    let needless =
        cluster.node(1).run_another(&["recover", "--yes", "--consensus.lease_ms", "900"]);
    assert!(needless.log.contains("there is a majority"), "{}", needless.log);
    fs::remove_dir_all(&cluster.node(1).data).expect("the directory is there");
    let other_lease = ["restore", file, "--consensus.lease_ms", "900"];
    let nowhere = ["restore", file, "--cluster.start", "join", "--cluster.join", "127.0.0.1:1"];
    for words in [&other_lease[..], &nowhere] {
        let beside = cluster.node(1).run_another(words);
        assert!(beside.log.contains("belongs to a cluster"), "{words:?}: {}", beside.log);
    }
    // A restore that was killed is no new directory.
    fs::create_dir_all(&cluster.node(1).data).expect("a directory can be made");
    fs::write(cluster.node(1).data.join("foundation.tmp"), "half").expect("a file can be written");
    let interrupted = cluster.node_mut(1).start_and_fail();
    assert!(interrupted.log.contains("not all of it came"), "{}", interrupted.log);
}

/// Between a recovery and the first start of what it made, others may have come back.
#[test]
fn what_was_recovered_keeps_out_of_what_goes_on() {
    let mut cluster = Cluster::start();
    cluster.node(1).connect().ok(&["SET", "lock", "held"]);
    cluster.await_agreement();
    cluster.nodes.iter_mut().for_each(|node| drop(node.terminate()));
    for id in [1, 2] {
        let recovered = cluster.node(id).run_another(&["recover", "--yes"]);
        assert_eq!(recovered.code, Some(0), "{}", recovered.log);
    }
    cluster.node_mut(1).start();
    cluster.await_ready();
    let second = cluster.node_mut(2).start_and_fail();
    assert!(second.log.contains("belongs to another cluster"), "{}", second.log);
    assert_eq!(cluster.node(1).connect().text(&["GET", "lock"]), "held");
}

#[test]
fn a_majority_that_came_back_is_not_stopped_by_what_was_recovered() {
    let mut cluster = Cluster::start();
    cluster.node(1).connect().ok(&["SET", "lock", "held"]);
    cluster.await_agreement();
    cluster.nodes.iter_mut().for_each(|node| drop(node.terminate()));
    let recovered = cluster.node(1).run_another(&["recover", "--yes"]);
    assert_eq!(recovered.code, Some(0), "{}", recovered.log);
    [2, 3].iter().for_each(|id| cluster.node_mut(*id).start());
    eventually("the others go on", || cluster.node(2).known_master());
    cluster.node(2).connect().ok(&["SET", "new", "held", "NX"]);
    let late = cluster.node_mut(1).start_and_fail();
    assert!(late.log.contains("continues the old cluster"), "{}", late.log);
    assert_eq!(cluster.node(3).connect().text(&["GET", "new"]), "held");
}

/// Who says `--force` as others give no answer may be wrong about them.
#[test]
fn nothing_begun_by_force_ends_a_majority_that_works() {
    let mut cluster = Cluster::start();
    let path = cluster.directory().join("backup");
    let file = path.to_str().expect("a path in UTF-8");
    done(cluster.node(1), &["backup", file]);
    cluster.nodes.iter_mut().for_each(Node::kill);
    let recovered = cluster.node(1).run_another(&["recover", "--yes", "--force"]);
    assert_eq!(recovered.code, Some(0), "{}", recovered.log);
    [2, 3].iter().for_each(|id| cluster.node_mut(*id).start());
    eventually("the others go on", || cluster.node(2).known_master());
    cluster.node(2).connect().ok(&["SET", "lock", "held", "NX"]);
    let late = cluster.node_mut(1).start_and_fail();
    assert!(late.log.contains("continues the old cluster"), "{}", late.log);
    fs::remove_dir_all(&cluster.node(1).data).expect("the directory is there");
    let restored = cluster.node(1).run_another(&["restore", file, "--force"]);
    assert_eq!(restored.code, Some(0), "{}", restored.log);
    let late = cluster.node_mut(1).start_and_fail();
    assert!(late.log.contains("continues the old cluster"), "{}", late.log);
    assert_eq!(cluster.node(3).connect().text(&["GET", "lock"]), "held");
    // Nor does a copy take the place of a member, whose clients would get locks from it.
    fs::remove_dir_all(&cluster.node(1).data).expect("the directory is there");
    let restored = cluster.node(1).run_another(&["restore", file, "--copy"]);
    assert!(restored.log.contains("give it its own addresses"), "{}", restored.log);
}

/// What it was recovered with is old by then, whether one of the others could go on alone or not.
#[test]
fn what_was_recovered_gives_way_to_one_node_that_went_on() {
    let mut cluster = Cluster::start();
    cluster.nodes.iter_mut().for_each(|node| drop(node.terminate()));
    let recovered = cluster.node(1).run_another(&["recover", "--yes"]);
    assert_eq!(recovered.code, Some(0), "{}", recovered.log);
    [2, 3].iter().for_each(|id| cluster.node_mut(*id).start());
    eventually("the others go on", || cluster.node(2).known_master());
    cluster.node(2).connect().ok(&["SET", "lock", "held", "NX"]);
    cluster.node(2).connect().ok(&["SET", "moment", "passes", "PX", "2000"]);
    eventually("they have worked for a while", || {
        let left = cluster.node(2).connect().text(&["GET", "moment"]);
        if left == "nil" { Ok(()) } else { Err(left) }
    });
    cluster.node_mut(2).terminate();
    // It knows so from its log.
    cluster.node_mut(3).terminate();
    cluster.node_mut(3).start();
    let late = cluster.node_mut(1).start_and_fail();
    assert!(late.log.contains("continues the old cluster"), "{}", late.log);
    cluster.node_mut(2).start();
    eventually("they go on again", || cluster.node(2).known_master());
    assert_eq!(cluster.node(3).connect().text(&["GET", "lock"]), "held");
}

/// The first one was given up, and its machine starts again.
#[test]
fn of_two_clusters_with_one_state_the_later_goes_on() {
    let mut cluster = Cluster::start();
    cluster.nodes.iter_mut().for_each(|node| drop(node.terminate()));
    for id in [1, 2] {
        let recovered = cluster.node(id).run_another(&["recover", "--yes"]);
        assert_eq!(recovered.code, Some(0), "{}", recovered.log);
        cluster.node_mut(id).start();
        eventually("it serves", || cluster.node(id).ask("READY"));
        cluster.node(id).connect().ok(&["SET", "lock", &format!("held by {id}")]);
        cluster.node_mut(id).kill();
    }
    [1, 2].iter().for_each(|id| cluster.node_mut(*id).start());
    let earlier = cluster.node_mut(1).finish();
    assert!(earlier.log.contains("belongs to another cluster"), "{}", earlier.log);
    eventually("the later one serves", || cluster.node(2).known_master());
    assert_eq!(cluster.node(2).connect().text(&["GET", "lock"]), "held by 2");
}

/// Behind a firewall others look as if they had stopped.
#[test]
fn a_majority_that_never_stopped_outlives_what_was_recovered_by_mistake() {
    needs!(Root, "ip");
    let mut cluster = Cluster::builder().with_network().start();
    cluster.node_mut(1).terminate();
    let network = |act: fn(&Network, u16, u16), cluster: &Cluster| {
        [2, 3].iter().for_each(|other| act(cluster.network(), 1, *other));
    };
    network(Network::refuse, &cluster);
    let recovered = cluster.node(1).run_another(&["recover", "--yes"]);
    assert_eq!(recovered.code, Some(0), "{}", recovered.log);
    cluster.node_mut(1).start();
    eventually("there are two clusters", || cluster.node(1).known_master());
    cluster.node(2).connect().ok(&["SET", "lock", "held", "NX"]);
    network(Network::admit, &cluster);
    let ended = cluster.node_mut(1).finish();
    assert!(ended.log.contains("continues the old cluster"), "{}", ended.log);
    assert_eq!(cluster.node(3).connect().text(&["GET", "lock"]), "held");
    cluster.node(3).connect().ok(&["SET", "another", "held", "NX"]);
}

/// It knows nothing of what the others did since, and they do not look for it.
#[test]
fn a_removed_node_that_was_recovered_keeps_out_of_its_old_cluster() {
    let mut cluster = Cluster::start();
    cluster.node_mut(3).terminate();
    done(cluster.node(1), &["remove", "n3", "--yes"]);
    [1, 2].iter().for_each(|id| drop(cluster.node_mut(*id).terminate()));
    let recovered = cluster.node(3).run_another(&["recover", "--yes"]);
    assert_eq!(recovered.code, Some(0), "{}", recovered.log);
    [1, 2].iter().for_each(|id| cluster.node_mut(*id).start());
    eventually("the others go on", || cluster.node(1).known_master());
    cluster.node(1).connect().ok(&["SET", "lock", "held", "NX"]);
    let late = cluster.node_mut(3).start_and_fail();
    assert!(late.log.contains("continues the old cluster"), "{}", late.log);
    // Nor is it of any use that it is there first after a power failure.
    [1, 2].iter().for_each(|id| cluster.node_mut(*id).kill());
    let first = cluster.node_mut(3).start_and_fail();
    assert!(first.log.contains("another cluster continued from the same state"), "{}", first.log);
    [1, 2].iter().for_each(|id| cluster.node_mut(*id).start());
    eventually("the others go on", || cluster.node(1).known_master());
    assert_eq!(cluster.node(2).connect().text(&["GET", "lock"]), "held");
    // Should it be the last one some day, an operator can say so.
    [1, 2].iter().for_each(|id| drop(cluster.node_mut(*id).terminate()));
    let recovered = cluster.node(3).run_another(&["recover", "--yes", "--force"]);
    assert_eq!(recovered.code, Some(0), "{}", recovered.log);
    cluster.node_mut(3).start();
    eventually("it serves", || cluster.node(3).known_master());
}

/// Somebody recovered the wrong node first, and it starts again with its machine.
#[test]
fn a_node_that_was_recovered_by_mistake_stays_out_at_each_start() {
    let mut cluster = Cluster::start();
    cluster.nodes.iter_mut().for_each(|node| drop(node.terminate()));
    let recover = |cluster: &Cluster, id, words: &[&str]| {
        let recovered = cluster.node(id).run_another(words);
        assert_eq!(recovered.code, Some(0), "{}", recovered.log);
    };
    recover(&cluster, 3, &["recover", "--yes"]);
    cluster.node_mut(3).start();
    cluster.await_ready();
    cluster.node_mut(2).start();
    cluster.node(2).await_log("the cluster of this data directory has ended");
    // The right one starts again beside those whose cluster has ended.
    cluster.node_mut(3).terminate();
    cluster.node_mut(3).start();
    eventually("it serves again", || cluster.node(3).known_master());
    [2, 3].iter().for_each(|id| drop(cluster.node_mut(*id).terminate()));
    recover(&cluster, 2, &["recover", "--yes", "--force"]);
    cluster.node_mut(2).start();
    eventually("the other one serves", || cluster.node(2).known_master());
    let mistaken = cluster.node_mut(3).start_and_fail();
    assert!(mistaken.log.contains("belongs to another cluster"), "{}", mistaken.log);
}

/// Settings that name no other node that runs, as they may once all have joined by one.
const NOBODY: [&str; 6] = [
    "--cluster.start",
    "join",
    "--cluster.join",
    "127.0.0.1:1",
    "--cluster.initial_members",
    "9=127.0.0.1:1",
];

fn begin_anew(node: &Node, words: &[&str]) {
    let begun = node.run_another(&[&NOBODY[..], words].concat());
    assert_eq!(begun.code, Some(0), "{}", begun.log);
}

#[test]
fn two_that_begin_with_one_state_find_each_other_whatever_the_settings_name() {
    let mut cluster = Cluster::start();
    let path = cluster.directory().join("backup");
    let file = path.to_str().expect("a path in UTF-8");
    done(cluster.node(1), &["backup", file]);
    cluster.nodes.iter_mut().for_each(Node::kill);
    fs::remove_dir_all(&cluster.node(3).data).expect("the directory is there");
    begin_anew(cluster.node(3), &["restore", file]);
    [1, 2].iter().for_each(|id| begin_anew(cluster.node(*id), &["recover", "--yes"]));
    cluster.node_mut(1).start_with(&NOBODY);
    eventually("it serves", || cluster.node(1).known_master());
    for id in [2, 3] {
        cluster.node_mut(id).start_with(&NOBODY);
        let second = cluster.node_mut(id).finish();
        assert!(second.log.contains("belongs to another cluster"), "{}", second.log);
    }
}

/// The first node is recovered, the second one joins it, and the first one leaves.
fn hand_on(cluster: &mut Cluster) {
    begin_anew(cluster.node(1), &["recover", "--yes"]);
    cluster.node_mut(1).start();
    fs::remove_dir_all(&cluster.node(2).data).expect("the directory is there");
    let peer = cluster.node(1).peer.to_string();
    cluster.node_mut(2).start_with(&["--join", &peer]);
    cluster.node(1).await_log("[n1 n2]");
    done(cluster.node(2), &["wait-ready"]);
    done(cluster.node(1), &["leave", "--yes"]);
    drop(cluster.node_mut(1).finish());
}

/// The node that was recovered has left, and what is left of it is a backup of one that joined.
#[test]
fn whoever_has_the_state_tells_old_nodes_that_their_cluster_has_ended() {
    let mut cluster = Cluster::builder().nodes(5).start();
    let path = cluster.directory().join("backup");
    let file = path.to_str().expect("a path in UTF-8");
    cluster.nodes.iter_mut().for_each(Node::kill);
    hand_on(&mut cluster);
    let comes_back = |cluster: &mut Cluster, id| {
        cluster.node_mut(id).start();
        cluster.node(id).await_log("the cluster of this data directory has ended");
        cluster.node_mut(id).kill();
    };
    comes_back(&mut cluster, 3);
    done(cluster.node(2), &["backup", file]);
    cluster.node_mut(2).kill();
    fs::remove_dir_all(&cluster.node(2).data).expect("the directory is there");
    begin_anew(cluster.node(2), &["restore", file]);
    cluster.node_mut(2).start_with(&NOBODY);
    cluster.await_ready();
    comes_back(&mut cluster, 4);
}

#[test]
fn a_cluster_that_others_have_joined_never_gives_way_again() {
    let mut cluster = Cluster::builder().nodes(5).start();
    cluster.nodes.iter_mut().for_each(Node::kill);
    hand_on(&mut cluster);
    cluster.node(2).connect().ok(&["SET", "lock", "held"]);
    cluster.node_mut(2).kill();
    (3..=5).for_each(|id| cluster.node_mut(id).start());
    eventually("nobody tells the old ones", || cluster.node(3).known_master());
    cluster.node_mut(2).start();
    cluster.node(3).await_log("the cluster of this data directory has ended");
    eventually("it goes on", || cluster.node(2).known_master());
    assert_eq!(cluster.node(2).connect().text(&["GET", "lock"]), "held");
}

#[test]
fn a_cluster_that_gets_the_address_of_an_old_member_is_founded_and_ends_nobody() {
    let mut cluster = Cluster::start();
    cluster.nodes.iter_mut().for_each(Node::kill);
    begin_anew(cluster.node(1), &["recover", "--yes"]);
    cluster.node_mut(1).start_with(&NOBODY);
    eventually("it serves", || cluster.node(1).known_master());
    fs::remove_dir_all(&cluster.node(2).data).expect("the directory is there");
    let alone = format!("2={}", cluster.node(2).peer);
    cluster.node_mut(2).start_with(&["--cluster.initial_members", &alone]);
    eventually("the other one is founded", || cluster.node(2).known_master());
    cluster.node_mut(1).kill();
    let named = cluster.node_mut(1).start_and_fail();
    assert!(named.log.contains("remove the address from the settings"), "{}", named.log);
    cluster.node_mut(1).start_with(&NOBODY);
    eventually("it serves again", || cluster.node(1).known_master());
}
