//! What a watch gets beside its events, and what it gets when it falls behind (E4 to E6).

use serde_json::{Value as Json, json};
use warlock_tests::eventually;

use super::client::Etcd;
use super::{await_metric, builder, command, list, revision};

#[test]
fn watches_get_every_event_once_and_in_order() {
    let cluster = builder().start();
    let [writer, reader] = [1, 2].map(|id| Etcd::of(cluster.node(id)));
    let mut idle = reader.watch(json!({"key": "idle", "progress_notify": true, "watch_id": 9}));
    let other = writer.put("other", "");
    watches_share_a_stream_and_progress_follows_their_events(&writer, &reader);
    a_revision_is_split_only_on_request(&writer, &reader);
    a_slow_reader_delays_nobody(&writer, &reader);
    a_live_watch_outlasts_compaction(&writer, &reader);
    the_keys_of_a_lease_expire_in_one_revision(&writer, &reader);
    let mut notices = (0..5).map(|_| idle.receive().unwrap());
    let notice = notices.find(|it| revision(it) >= other).expect("progress advances");
    assert_eq!(notice, json!({"header": notice["header"], "watch_id": 9}));

    command(cluster.node(1), "CONFIG SET etcd-history-bytes 64kb");
    a_reader_behind_the_history_is_cancelled_before_the_gap(&writer, &reader);
    await_metric(cluster.node(2), "warlock_etcd_watches", 1);
}

fn revisions(events: &[Json]) -> Vec<i64> {
    events.iter().map(|it| it["kv"]["mod_revision"].as_i64().unwrap()).collect()
}

/// Writes more than a node keeps for its watches, and returns the revisions.
fn flood(writer: &Etcd, key: &str) -> Vec<i64> {
    (0..32).map(|_| writer.put(key, &"x".repeat(200_000))).collect()
}

fn watches_share_a_stream_and_progress_follows_their_events(writer: &Etcd, reader: &Etcd) {
    let written = Vec::from_iter((0..20).map(|_| writer.put("past", "")));
    let newest = writer.put("other", "");
    let mut stream = reader.watch(json!({"key": "idle", "watch_id": 1}));
    stream.send(json!({"create_request": {"key": "past", "watch_id": 1}}));
    let reason = "mvcc: duplicate watch ID provided on the WatchStream";
    assert_eq!(stream.receive().unwrap()["cancel_reason"], reason);
    (0..2)
        .for_each(|_| stream.send(json!({"create_request": {"key": "past", "startRevision": 1}})));
    stream.send(json!({"progress_request": {}}));
    let mut seen: [Vec<i64>; 3] = Default::default();
    let progress = loop {
        let response = stream.receive().unwrap();
        match usize::try_from(response["watch_id"].as_i64().unwrap_or(0)) {
            Ok(id) => seen[id].extend(revisions(list(&response["events"]))),
            Err(_) => break revision(&response),
        }
    };
    assert_eq!((seen, progress), ([written.clone(), Vec::new(), written], newest));
}

fn a_revision_is_split_only_on_request(writer: &Etcd, reader: &Etcd) {
    (0..3).for_each(|it| _ = writer.put(&format!("big/{it}"), &"x".repeat(550_000)));
    let [mut whole, mut split] = [false, true].map(|it| {
        reader.watch(json!({"key": "big/", "range_end": "big0", "prev_kv": true, "fragment": it}))
    });
    writer.ok("DeleteRange", json!({"key": "big/", "range_end": "big0"}));
    let responses = [whole.receive(), split.receive(), split.receive()].map(Result::unwrap);
    assert_eq!(responses.each_ref().map(|it| it["fragment"] == true), [false, true, false]);
    let [all, first, second] = responses.each_ref().map(|it| list(&it["events"]));
    assert!(all.len() == 3 && all == [first, second].concat());
}

fn a_slow_reader_delays_nobody(writer: &Etcd, reader: &Etcd) {
    let [mut slow, mut quick] = ["slow", "quick"].map(|key| reader.watch(json!({"key": key})));
    let (written, last) = (flood(writer, "slow"), writer.put("quick", ""));
    assert_eq!(revisions(&quick.events_until(last)), [last]);
    assert_eq!(revisions(&slow.events_until(last - 1)), written);
}

fn a_live_watch_outlasts_compaction(writer: &Etcd, reader: &Etcd) {
    let mut live = reader.watch(json!({"key": "live"}));
    for method in ["Put", "DeleteRange"].repeat(5) {
        let newest = revision(&writer.ok(method, json!({"key": "live"})));
        writer.ok("Compact", json!({"revision": newest}));
        let [mut late, mut too_late] = [newest, newest - 1]
            .map(|start| reader.watch(json!({"key": "live", "start_revision": start})));
        let events = live.events_until(newest);
        assert_eq!((revisions(&events), events), (vec![newest], late.events_until(newest)));
        assert_eq!(too_late.receive().unwrap()["compact_revision"], newest);
    }
}

fn the_keys_of_a_lease_expire_in_one_revision(writer: &Etcd, reader: &Etcd) {
    let keys = Vec::from_iter((0..500).map(|it| format!("leased/{it:03}")));
    let mut watch =
        reader.watch(json!({"key": "leased/", "range_end": "leased0", "filters": ["NOPUT"]}));
    let written = eventually("keys are written before their lease ends", || {
        let id = &writer.ok("LeaseGrant", json!({"TTL": 1}))["ID"];
        let puts = keys.iter().rev().map(|key| json!({"request_put": {"key": key, "lease": id}}));
        writer.call("Txn", json!({"success": Vec::from_iter(puts)}))
    });
    let end = revision(&written) + 1;
    let deletion = |key| json!({"type": "DELETE", "kv": {"key": key, "mod_revision": end}});
    assert_eq!(watch.events_until(end), Vec::from_iter(keys.iter().map(deletion)));
}

fn a_reader_behind_the_history_is_cancelled_before_the_gap(writer: &Etcd, reader: &Etcd) {
    let (mut slow, mut seen) = (reader.watch(json!({"key": "behind"})), Vec::new());
    let written = flood(writer, "behind");
    // Its node may have been so slow that the reader is not behind.
    while seen != written {
        let response = slow.receive().unwrap();
        seen.extend(revisions(list(&response["events"])));
        assert!(written.starts_with(&seen), "{seen:?} of {written:?}");
        if response["canceled"] == true {
            return assert!(response["compact_revision"].as_i64() > Some(written[seen.len()]));
        }
    }
}
