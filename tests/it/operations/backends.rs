//! Nodes with each back end, and clusters that move from one to another.

use std::io::Write as _;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime};
use std::{env, fs, thread};

use warlock_support::{Root, needs};
use warlock_tests::{Client, Cluster, HeldThread, Node, Traffic, eventually, text};

const MIB: u64 = 1024 * 1024;

/// Kills for each back end, unless `WARLOCK_KILLS` says how many.
const KILLS: u64 = 9;

/// With so little memory and log that engines are written to all the time.
fn cluster(kind: &str) -> Cluster {
    Cluster::builder()
        .set("backend.kind", &format!("{kind:?}"))
        .set("backend.cache_max", &(4 * MIB).to_string())
        .set("wal.segment_bytes", &MIB.to_string())
        .set("wal.snapshot_after_bytes", &(2 * MIB).to_string())
        .start()
}

/// Sets so many keys of 1 KiB, and as many fields of one hash.
fn fill(client: &mut Client, keys: usize) {
    let words = |line: String| line.split(' ').map(str::to_owned).collect::<Vec<_>>();
    let pair = |it| [format!("SET k{it} {it:01000}"), format!("HSET all f{it} {it}")].map(words);
    for commands in (0..keys).flat_map(pair).collect::<Vec<_>>().chunks(1000) {
        let replies = client.pipeline(commands).expect("the node lives");
        assert!(replies.iter().all(|reply| ["OK", "1"].contains(&&*text(reply))), "{replies:?}");
    }
}

/// Has a node read every item, and compare what it finds with its digest.
fn expect_whole(cluster: &Cluster, node: u16) {
    let snapshots = || cluster.node(node).metric("warlock_snapshots_total");
    let before = snapshots().expect("the node answers");
    cluster.node(node).connect().ok(&["WARLOCK", "SNAPSHOT"]);
    eventually("a snapshot is taken", || {
        (snapshots()? > before).then_some(()).ok_or_else(|| "not yet".to_owned())
    });
    assert!(!cluster.node(node).log_text().contains("damaged"));
}

#[test]
fn a_cluster_moves_from_one_back_end_to_the_next_under_load() {
    let mut cluster = cluster("memory");
    fill(&mut cluster.node(1).connect(), 5000);
    let traffic = Traffic::start(2, &cluster.addresses());
    for kind in ["disk", "ordered"] {
        for id in 1..=3 {
            traffic.await_acknowledged(50);
            cluster.node_mut(id).terminate();
            cluster.node_mut(id).start_with(&["--backend", kind]);
            cluster.await_ready();
            let mut client = cluster.node(id).connect();
            assert!(client.text(&["INFO"]).contains(&format!("warlock_backend:{kind}\r\n")));
            assert_eq!(client.text(&["HLEN", "all"]), "5000");
            assert_eq!(cluster.node(id).data.join("engine").exists(), kind == "disk");
        }
        eventually("each node knows the back ends of all", || {
            let status = cluster.node(1).status()?;
            let nodes = status["nodes"].as_array().into_iter().flatten();
            let count = nodes.filter(|node| node["backend"] == kind).count();
            (count == 3).then_some(()).ok_or_else(|| status.to_string())
        });
    }
    traffic.stop().check(&mut cluster.clients());
    cluster.await_agreement();
}

#[test]
fn a_node_that_was_down_gets_the_data_of_an_engine() {
    let mut cluster = cluster("disk");
    let (away, master) = (cluster.follower(), cluster.master());
    cluster.node_mut(away).kill();
    // Far more log than the others keep for it.
    for _ in 0..12 {
        let mut client = cluster.node(master).connect();
        client.ok(&["FLUSHALL"]);
        fill(&mut client, 3000);
    }
    cluster.node_mut(away).start();
    cluster.await_ready();
    cluster.await_agreement();
    assert!(cluster.node(away).metric("warlock_snapshot_received_bytes_total").unwrap() > 0.0);
    cluster.node_mut(away).kill();
    cluster.node_mut(away).start();
    cluster.await_ready();
    expect_whole(&cluster, away);
}

#[test]
fn a_node_that_applies_too_slowly_does_not_gather_the_log_in_memory() {
    needs!(Root, "python3");
    let mut cluster = Cluster::start();
    let slow = cluster.follower();
    cluster.node_mut(slow).terminate();
    cluster.node_mut(slow).start_with(&["--backend", "disk"]);
    cluster.await_ready();
    let held = HeldThread::hold(cluster.node(slow).thread("applier"));
    let master = cluster.master();
    let mut client = cluster.node(master).connect();
    let commands = vec![vec!["SET".to_owned(), "k".to_owned(), "v".repeat(32 * 1024)]; 32];
    let mut write = |mebibytes| {
        for _ in 0..mebibytes {
            client.pipeline(&commands).unwrap();
        }
    };
    write(20);
    // A disk that stalls makes it leave something out: then it has room to vote, and none to learn.
    let stalled = HeldThread::hold(cluster.node(slow).thread("wal"));
    write(40);
    drop(stalled);
    write(340);
    let peak = cluster.node(slow).peak_kib();
    assert!(peak < 340 * 1024, "{peak} KiB for 400 MiB of writes");
    drop(held);
    cluster.await_agreement();
}

#[test]
fn an_engine_gives_the_space_of_what_is_removed_back() {
    let cluster = cluster("disk");
    let engine_bytes = || {
        let parts = ["tables", "blobs"].map(|it| cluster.node(1).data.join("engine").join(it));
        let files = parts.iter().flat_map(fs::read_dir).flatten().flatten();
        files.filter_map(|file| Some(file.metadata().ok()?.len())).sum::<u64>()
    };
    let await_size = |what, holds: fn(u64) -> bool| {
        eventually(what, || {
            let bytes = engine_bytes();
            holds(bytes).then_some(()).ok_or_else(|| format!("{bytes} bytes"))
        });
    };
    let mut client = cluster.node(1).connect();
    fill(&mut client, 20_000);
    await_size("the engine has the data", |bytes| bytes > 15 * MIB);
    client.ok(&["FLUSHALL"]);
    await_size("the engine is small", |bytes| bytes < MIB);
}

/// Stops a node once its engine has the first key, and changes that value as a decaying disk does.
fn damage_first_key(node: &mut Node) {
    let (value, blobs) = ("0".repeat(1000), node.data.join("engine/blobs"));
    let holders = || {
        let files = fs::read_dir(&blobs).into_iter().flatten().flatten();
        let with_place = |file: fs::DirEntry| {
            let bytes = fs::read(file.path()).ok()?;
            let place = bytes.windows(value.len()).position(|it| it == value.as_bytes())?;
            Some((file.path(), bytes, place))
        };
        files.filter_map(with_place).collect::<Vec<_>>()
    };
    eventually("the engine has the key", || holders().pop().ok_or_else(|| "not yet".to_owned()));
    node.terminate();
    for (path, mut bytes, place) in holders() {
        bytes[place] ^= 1;
        let mut file = fs::File::create(path).expect("a writable file");
        file.write_all(&bytes)
            .and_then(|()| file.set_modified(SystemTime::UNIX_EPOCH))
            .expect("room");
    }
    // The times at which the status of the files changed say nothing once those of the lists have.
    for entry in fs::read_dir(node.data.join("engine")).into_iter().flatten().flatten() {
        let later = SystemTime::now() + Duration::from_secs(1);
        fs::File::open(entry.path()).and_then(|file| file.set_modified(later)).expect("its owner");
    }
}

#[test]
fn a_node_sets_a_damaged_engine_aside_and_fetches_the_data() {
    let mut cluster = cluster("disk");
    let (victim, master) = (cluster.follower(), cluster.master());
    fill(&mut cluster.node(master).connect(), 3000);
    cluster.await_agreement();
    damage_first_key(cluster.node_mut(victim));
    cluster.node(master).connect().ok(&["APPEND", "k0", "!"]);
    cluster.node_mut(victim).start();
    cluster.node_mut(victim).await_log("The damaged engine is set aside");
    cluster.await_ready();
    cluster.await_agreement();

    let node = cluster.node_mut(victim);
    node.terminate();
    fs::remove_dir_all(node.data.join("engine/tables")).unwrap();
    node.start();
    cluster.await_ready();
    cluster.await_agreement();
    let mut client = cluster.node(victim).connect();
    client.ok(&["READONLY"]);
    assert_eq!(client.text(&["GET", "k0"]), format!("{:01000}!", 0));
    let reason = fs::read_to_string(cluster.node(victim).data.join("engine/damaged/reason"));
    assert!(reason.unwrap().contains("is missing"), "the last damaged engine is kept");
}

#[test]
fn a_lone_node_keeps_a_damaged_engine_and_says_what_to_do() {
    let builder = Cluster::builder().founders(0).set("backend.kind", "\"disk\"");
    let mut cluster = builder.set("backend.cache_max", &(4 * MIB).to_string()).start();
    let node = cluster.node_mut(1);
    fill(&mut node.connect(), 3000);
    damage_first_key(node);
    node.start();
    eventually("the node exits", || {
        if let Ok(mut client) = node.try_connect() {
            let replies = client.pipeline(&[vec!["GET".to_owned(), "k0".to_owned()]]);
            assert!(replies.iter().flatten().all(|it| text(it).len() != 1000), "a wrong value");
        }
        if node.is_live() { Err("it runs".to_owned()) } else { Ok(()) }
    });
    assert!(node.finish().log.contains("has no peer to fetch the data from"));

    let (engine, moved) = (node.data.join("engine"), node.data.with_file_name("moved"));
    fs::rename(&engine, &moved).unwrap();
    assert!(node.start_and_fail().log.contains("it is missing, older") && !engine.exists());
    fs::rename(moved, engine).unwrap();
    node.start();
    cluster.await_ready();
    assert_eq!(cluster.node(1).connect().text(&["GET", "k1"]), format!("{:01000}", 1));
}

#[test]
fn nodes_of_the_kind_memory_are_killed_at_any_moment() {
    kill_at_random("memory");
}

#[test]
fn nodes_of_the_kind_ordered_are_killed_at_any_moment() {
    kill_at_random("ordered");
}

#[test]
fn nodes_of_the_kind_disk_are_killed_at_any_moment() {
    kill_at_random("disk");
}

#[test]
fn nodes_of_the_kind_redis_are_killed_at_any_moment() {
    needs!("redis-server");
    kill_at_random("redis");
}

fn kill_at_random(kind: &str) {
    let kills = env::var("WARLOCK_KILLS").map_or(KILLS, |it| it.parse().expect("a number"));
    let mut cluster = cluster(kind);
    let (nodes, is_over) = (cluster.addresses(), AtomicBool::new(false));
    let traffic = Traffic::start(2, &nodes);
    thread::scope(|scope| {
        let killer = scope.spawn(|| {
            for round in 0..kills {
                let drawn = (round + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 40;
                traffic.await_acknowledged(1 + drawn % 50);
                // One of them, two, or all.
                let victims = (1..=3).filter(|id| (1 + drawn / 50 % 7) >> (id - 1) & 1 == 1);
                victims.clone().for_each(|id| cluster.node_mut(id).kill());
                victims.for_each(|id| cluster.node_mut(id).start());
            }
        });
        scope.spawn(|| churn(&nodes, &is_over));
        let outcome = killer.join();
        is_over.store(true, Ordering::Relaxed);
        outcome.expect("writes go on");
    });
    cluster.await_ready();
    traffic.stop().check(&mut cluster.clients());
    cluster.await_agreement();
    (1..=3).for_each(|id| expect_whole(&cluster, id));
}

/// Changes, copies and removes values of all sizes, whatever becomes of it.
fn churn(nodes: &[SocketAddr], is_over: &AtomicBool) {
    let rounds = nodes.iter().cycle().zip(0_u64..);
    for (node, round) in rounds.take_while(|_| !is_over.load(Ordering::Relaxed)) {
        thread::park_timeout(Duration::from_millis(5));
        let Ok(mut client) = Client::connect(*node) else { continue };
        client.set_timeout(Duration::from_secs(1));
        let line = |step: u64| match step % 40 {
            0 => format!("COPY list{} list{} REPLACE", step % 7, step % 11),
            1 => format!("LTRIM list{} -300 -1", step % 7),
            2 => format!("PEXPIRE hash{} 300", step % 7),
            3..10 => format!("RPUSH list{} {step:0500}", step % 7),
            10..20 => format!("HSET hash{} {} {step:0500}", step % 7, step % 1009),
            _ => format!("SET k{} {step:03000} PX {}", step % 2003, 1 + step % 20_000),
        };
        let words = |step| line(step).split(' ').map(str::to_owned).collect();
        drop(client.pipeline(&(40 * round..40 * (round + 1)).map(words).collect::<Vec<_>>()));
    }
}
