//! What `run` stores and deletes, and what the cluster knows of it.

use std::time::{Duration, Instant};

use rustix::process::Signal;
use warlock_support::bucket::{Bucket, Fault};
use warlock_tests::{Archive, Cluster, Process, Traffic, done, eventually, let_time_pass};

use super::{
    MIB, SMALL_LOG, await_status, keys_with, nearest_time, pad_log, refusal, single_node, state_of,
    write_dated,
};

#[test]
fn v1_slots_follow_a_base_and_an_idle_cluster_only_has_its_period_extended() {
    let (cluster, bucket) = (single_node(&[]), Bucket::start().unwrap());
    let (node, archive) = (cluster.node(1), Archive::in_bucket(&bucket));
    let archiver = archive.start(node.client, &[]);
    archive.await_level(node);
    write_dated(node, "key", "value");
    let state = archive.await_level(node);
    assert_eq!(state_of(archive.get(&[])), state);

    let (objects, listing) = (keys_with(&bucket, ""), archive.listing());
    let_time_pass("twenty intervals without a write", Instant::now() + Duration::from_secs(1));
    assert_eq!((keys_with(&bucket, ""), node.digest().unwrap()), (objects.clone(), state.clone()));
    archiver.signal(Signal::TERM);
    assert_eq!(archiver.finish().code, Some(0));
    assert_eq!(
        keys_with(&bucket, "").len(),
        objects.len() + 1,
        "it extends the period as it stops"
    );
    let (before, after) = (&listing["periods"][0], &archive.listing()["periods"][0]);
    assert!(before["last_slot"] == after["last_slot"] && before["to"] != after["to"]);
    assert_eq!(state_of(archive.get(&["--at", after["to"].as_str().unwrap()])), state);
}

#[test]
fn v1_v7_a_base_follows_a_long_log_and_expiry_leaves_what_is_kept() {
    let (cluster, bucket) = (single_node(&[]), Bucket::start().unwrap());
    let (node, archive) = (cluster.node(1), Archive::in_bucket(&bucket).plain());
    let archiver = archive.start(node.client, &["--keep", "1h"]);
    archive.await_level(node);
    let first = write_dated(node, "key", "first");
    pad_log(node, 65);
    eventually("a second base follows", || {
        let bases = keys_with(&bucket, "/base/");
        (bases.len() == 2).then_some(()).ok_or(format!("{bases:?}"))
    });
    let last = write_dated(node, "key", "last");
    archive.await_level(node);
    archiver.kill();

    let foreign = keys_with(&bucket, "/log/")[0].clone() + ".copy";
    bucket.state().objects.insert(foreign.clone(), vec![1].into());
    let before = keys_with(&bucket, "");
    bucket.set_fault(Fault::AppendOnly);
    let _archiver = archive.start(node.client, &["--keep", "1ms"]);
    await_status(node, "it reports that nothing expires", |it| {
        it["problem"].as_str().is_some_and(|it| it.contains("nothing expires"))
    });
    assert!(before.iter().all(|key| bucket.state().objects.contains_key(key)));
    archive.get(&["--at", &first]).unwrap();

    bucket.set_fault(Fault::None);
    await_status(node, "expiry works", |it| it["problem"].is_null());
    let bytes: usize = bucket.state().objects.values().map(|it| it.len()).sum();
    assert!(bytes < 16 * MIB && keys_with(&bucket, "/base/").len() == 1, "{bytes} bytes");
    assert_eq!(refusal(archive.get(&["--at", &first])), (1, "time-not-archived".to_owned()));
    archive.get(&["--at", &last]).unwrap();
    assert_eq!(archive.await_level(node), state_of(archive.restore("verify", &[])));
    assert!(bucket.state().objects.contains_key(&foreign));
}

#[test]
fn v2_a_hanging_store_delays_no_write_and_costs_a_gap_but_no_disk() {
    let (cluster, bucket) = (single_node(&SMALL_LOG), Bucket::start().unwrap());
    let (node, archive) = (cluster.node(1), Archive::in_bucket(&bucket));
    let _archiver = archive.start(node.client, &[]);
    archive.await_level(node);
    bucket.set_fault(Fault::Hang);
    write_dated(node, "key", "before");
    pad_log(node, 12);
    let within = write_dated(node, "key", "within");
    pad_log(node, 20);
    eventually("the node drops the log", || {
        pad_log(node, 1);
        let bytes = node.metric("warlock_wal_bytes")?;
        (bytes < 8.0 * MIB as f64).then_some(()).ok_or(format!("{bytes} bytes"))
    });
    bucket.set_fault(Fault::None);
    assert_eq!(archive.await_level(node), state_of(archive.get(&[])));
    assert_eq!(archive.listing()["gaps"].as_array().unwrap().len(), 1, "{}", archive.listing());
    let text = String::from_utf8(archive.output(&["list", &archive.url]).stdout).unwrap();
    assert_eq!(Vec::from_iter(text.lines().skip(1).map(|it| &it[2..5])), ["per", "gap", "per"]);
    let (_, failure) = archive.get(&["--at", &within]).unwrap_err();
    archive.get(&["--at", nearest_time(&failure).unwrap()]).unwrap();
}

#[test]
fn v2_a_lost_object_is_noticed_and_a_new_base_follows() {
    let (cluster, bucket) = (single_node(&[]), Bucket::start().unwrap());
    let (node, archive) = (cluster.node(1), Archive::in_bucket(&bucket));
    let _archiver = archive.start(node.client, &["--keep", "4s"]);
    archive.await_level(node);
    write_dated(node, "key", "value");
    archive.await_level(node);
    let lost = keys_with(&bucket, "/log/").pop().unwrap();
    bucket.state().objects.remove(&lost);
    assert_eq!(archive.await_level(node), state_of(archive.get(&[])));
}

/// The `disk` backend keeps no log for its own sake, so each node must keep it for the archive.
#[test]
fn v3_one_archiver_works_and_another_takes_over_without_a_gap() {
    let builder = Cluster::builder().patient().set("backend.kind", "\"disk\"");
    let builder =
        builder.set("wal.snapshot_after_bytes", "2097152").set("wal.segment_bytes", "1048576");
    let (mut cluster, bucket) = (builder.start(), Bucket::start().unwrap());
    let archive = Archive::in_bucket(&bucket);
    let first = archive.start(cluster.node(1).client, &[]);
    archive.await_level(cluster.node(1));
    let second = archive.start(cluster.node(2).client, &[]);
    let await_turn = |cluster: &Cluster, archiver: &Process| {
        let name = format!("process {} on", archiver.id());
        await_status(cluster.node(3), "it is that archiver's turn", |it| {
            it["archiver"]["name"].as_str().is_some_and(|it| it.starts_with(&name))
        });
    };
    eventually("the second stands by", || {
        second.log_text().contains("standing by").then_some(()).ok_or(second.log_text())
    });
    await_turn(&cluster, &first);

    // A paused archiver wakes up in the middle of its turn, and both write for a moment.
    let traffic = Traffic::patient(1, &[cluster.node(3).client]);
    first.signal(Signal::STOP);
    await_turn(&cluster, &second);
    traffic.await_acknowledged(20);
    first.signal(Signal::CONT);
    await_turn(&cluster, &first);
    drop(traffic.stop());
    archive.await_level(cluster.node(3));

    first.kill();
    cluster.node_mut(1).kill();
    cluster.master();
    pad_log(cluster.node(3), 3);
    await_turn(&cluster, &second);
    assert_eq!(archive.await_level(cluster.node(3)), state_of(archive.restore("verify", &[])));
    assert_eq!(archive.listing()["periods"].as_array().unwrap().len(), 1);
    assert_eq!((keys_with(&bucket, "/base/").len(), bucket.state().overwrites), (1, 0));
}

#[test]
fn v3_an_archiver_that_cannot_write_gives_way() {
    let cluster = single_node(&[]);
    let (node, [bucket, other]) = (cluster.node(1), [(); 2].map(|()| Bucket::start().unwrap()));
    let mut archive = Archive::in_bucket(&other);
    let _unlucky = archive.start(node.client, &[]);
    archive.await_level(node);
    // The same archive, through a way that will go on working.
    other.set_fault(Fault::ReadOnly);
    bucket.state().objects.clone_from(&other.state().objects);
    archive.variables = bucket.variables();
    let _lucky = archive.start(node.client, &[]);
    write_dated(node, "key", "value");
    assert_eq!(archive.await_level(node), state_of(archive.get(&[])));
}

#[test]
fn v8_every_node_shows_the_lag_by_what_the_store_has_confirmed() {
    let (mut cluster, bucket) = (Cluster::patient(), Bucket::start().unwrap());
    let archive = Archive::in_bucket(&bucket);
    let lag = |cluster: &Cluster, id| cluster.node(id).metric("warlock_archive_lag_seconds");
    assert!(lag(&cluster, 1).is_err());
    assert!(done(cluster.node(1), &["status"]).contains("archive: none, and no recent backup"));
    done(cluster.node(1), &["backup", &archive.path("nightly")]);
    eventually("all nodes know of the backup", || {
        let texts = Vec::from_iter(cluster.nodes.iter().map(|node| done(node, &["status"])));
        let knows = |text: &String| text.contains("last backup:") && !text.contains("none, and no");
        texts.iter().all(knows).then_some(()).ok_or(texts.concat())
    });

    let archiver = archive.start(cluster.node(1).client, &[]);
    archive.await_level(cluster.node(1));
    await_status(cluster.node(2), "it can be restored", |it| it["lag_ms"].is_u64());
    bucket.set_fault(Fault::ReadOnly);
    write_dated(cluster.node(1), "key", "value");
    let refused_at = Instant::now();
    await_status(cluster.node(2), "the failure is known", |it| it["problem"].is_string());
    let_time_pass("the lag grows", refused_at + Duration::from_secs(3));
    cluster.node_mut(3).kill();
    cluster.node_mut(3).start();
    for id in 1..=3 {
        assert!(eventually("the node has the metric", || lag(&cluster, id)) > 2.5, "n{id}");
    }
    let text = done(cluster.node(2), &["status"]);
    assert!(
        text.contains(" s behind") && text.contains("warning: archive: cannot write"),
        "{text}"
    );
    assert_eq!(cluster.node(2).metric("warlock_archive_has_problem"), Ok(1.0));

    bucket.set_fault(Fault::None);
    await_status(cluster.node(3), "it has caught up", |it| {
        it["problem"].is_null() && it["lag_ms"].as_u64() < Some(2000)
    });
    archiver.kill();
    eventually("status misses the archiver", || {
        let text = done(cluster.node(2), &["status"]);
        text.contains("no archiver has reported").then_some(()).ok_or(text)
    });
    let follows = done(cluster.node(2), &["audit"]).matches("BACKUP FOLLOW").count();
    assert!((1..=8).contains(&follows), "{follows} entries in the audit trail");
}
