//! The lock history of real nodes: the tool, the route, the files, the log and the metrics.

use std::fs;

use serde_json::{Value as Json, json};
use warlock_client::Credentials;
use warlock_support::needs;
use warlock_tests::{Cluster, Fate, Node, done, eventually, operate, refused, run_ok};

/// A cluster whose requests outlast a stall, so that no write has an unknown outcome.
fn builder() -> warlock_tests::Builder {
    Cluster::builder().set("client.request_timeout_ms", "30000")
}

#[track_caller]
fn command(node: &Node, line: &str) -> String {
    let words = Vec::from_iter(line.split(' '));
    warlock_tests::text(&eventually(line, || node.connect().fate(&words).done()))
}

/// The record of one node.
fn recorded(node: &Node, name: &str) -> Result<Json, String> {
    let reply = node.connect().fate(&["LOCK.HISTORY", name, "LOST"]).done()?;
    serde_json::from_str(&warlock_tests::text(&reply)).map_err(|it| it.to_string())
}

/// Waits until a node has recorded a loss, and returns its answer.
#[track_caller]
fn await_loss(node: &Node, name: &str) -> Json {
    eventually("the node has recorded the loss", || {
        let answer = recorded(node, name)?;
        if answer["holds"][0].is_object() { Ok(answer) } else { Err(answer.to_string()) }
    })
}

fn is_saved(node: &Node, owner: &str) -> Result<(), String> {
    let files = fs::read_dir(node.data.join("history")).into_iter().flatten().flatten();
    let mut texts = files.filter_map(|it| fs::read(it.path()).ok());
    let has_owner = texts.any(|it| String::from_utf8_lossy(&it).contains(owner));
    // The mark is written last. Its JSON follows a header of 16 bytes.
    let mark = fs::read(node.data.join("history/mark")).unwrap_or_default();
    let mark: Json = serde_json::from_slice(mark.get(16..).unwrap_or_default()).unwrap_or_default();
    let is_marked = (0..3).any(|shelf| mark["shelves"][shelf]["end"][1].as_u64() > Some(0));
    (has_owner && is_marked).then_some(()).ok_or_else(|| format!("no file has {owner}"))
}

/// Takes a snapshot, so that the next start cannot record earlier holds from the log.
fn snapshot(node: &Node) {
    let before = eventually("the count", || node.metric("warlock_snapshots_total"));
    eventually("a snapshot is taken", || {
        _ = node.connect().fate(&["WARLOCK", "SNAPSHOT"]);
        let now = node.metric("warlock_snapshots_total")?;
        if now > before { Ok(()) } else { Err(now.to_string()) }
    });
}

#[test]
fn h2_a_loss_outlasts_a_restart_of_all_nodes_and_the_loss_of_one() {
    let mut cluster = builder().start();
    command(cluster.node(1), "LOCK.ACQUIRE nightly batch-7:4711 PX 1");
    for node in &cluster.nodes {
        await_loss(node, "nightly");
        eventually("the loss is saved", || is_saved(node, "batch-7:4711"));
        node.await_log("lock \"nightly\" was lost by batch-7:4711 (user default, token ");
        snapshot(node);
    }
    let before = await_loss(cluster.node(2), "nightly")["holds"].take();
    assert_eq!(before[0]["ended"], "expired");
    cluster.nodes.iter_mut().for_each(|node| drop(node.terminate()));
    fs::remove_dir_all(cluster.node(2).data.join("history")).unwrap();
    [2, 3].into_iter().for_each(|id| cluster.node_mut(id).start());
    cluster.await_ready();
    assert_eq!(await_loss(cluster.node(3), "nightly")["holds"], before);
    let own = eventually("n2 answers", || recorded(cluster.node(2), "nightly"));
    assert_eq!((&own["holds"], &own["gaps"][0]["reason"]), (&json!([]), &json!("away")), "{own}");
    eventually("the tool merges the records", || {
        let said = operate(cluster.node(2), &["--json", "history", "--lost", "--since", "12h"]);
        let merged: Json = serde_json::from_slice(&said.stdout).map_err(|_| format!("{said:?}"))?;
        if merged["holds"] == before { Ok(()) } else { Err(merged.to_string()) }
    });
}

#[test]
fn h3_a_node_that_has_caught_up_from_a_snapshot_names_its_gap_and_the_tool_fills_it() {
    let mut cluster = builder()
        .set("wal.segment_bytes", "1048576")
        .set("wal.snapshot_after_bytes", "1048576")
        .start();
    let (master, away) = (cluster.master(), cluster.follower());
    command(cluster.node(master), "LOCK.ACQUIRE job before PX 1");
    eventually("the loss is saved", || is_saved(cluster.node(away), "before"));
    cluster.node_mut(away).terminate();
    command(cluster.node(master), "LOCK.ACQUIRE job missed PX 1");
    eventually("the loss is saved", || {
        let said = recorded(cluster.node(master), "job")?;
        if said["holds"][1].is_object() { Ok(()) } else { Err(said.to_string()) }
    });
    // A node keeps the log since its last snapshot but one.
    for _ in 0..4 {
        command(cluster.node(master), &format!("SET filler {}", "x".repeat(1_500_000)));
        cluster.others(away).into_iter().for_each(|id| snapshot(cluster.node(id)));
    }
    cluster.node_mut(away).start();
    cluster.await_ready();
    cluster.await_agreement();
    let owners = |answer: &Json| {
        Vec::from_iter(answer["holds"].as_array().unwrap().iter().map(|it| it["owner"].clone()))
    };
    let own = await_loss(cluster.node(away), "job");
    assert_eq!(owners(&own), ["before"]);
    assert_eq!(own["gaps"][0]["reason"], "away", "{own}");
    let merged = done(cluster.node(away), &["--json", "history", "job", "--lost"]);
    let merged: Json = serde_json::from_str(&merged).unwrap();
    assert_eq!(
        (owners(&merged), &merged["gaps"]),
        (vec![json!("missed"), json!("before")], &json!([]))
    );
}

#[test]
fn h3_full_files_stay_bounded_and_keep_the_newest_holds_over_a_restart() {
    // Each hold lasts over a second, so all are of one kind on a machine of any speed.
    const FLOOD: &str = "local start = string.rep('x', 1000) .. ARGV[1] .. ':' \
        for i = 1, 500 do redis.call('LOCK.ACQUIRE', start .. i, 'flood', 'PX', 1100) end";
    let mut cluster = builder().nodes(1).start();
    command(cluster.node(1), "LOCK.ACQUIRE oldest me PX 1100");
    await_loss(cluster.node(1), "oldest");
    let mut client = cluster.node(1).connect();
    for round in 0..20 {
        client.fate(&["EVAL", FLOOD, "0", &round.to_string()]).done().unwrap();
    }
    let folder = cluster.node(1).data.join("history");
    eventually("the flood has replaced the first hold", || {
        let said = recorded(cluster.node(1), "oldest")?;
        if said["holds"] == json!([]) { Ok(()) } else { Err(said.to_string()) }
    });
    command(cluster.node(1), "LOCK.ACQUIRE newest last-owner PX 1100");
    await_loss(cluster.node(1), "newest");
    snapshot(cluster.node(1));
    cluster.node_mut(1).terminate();
    let files = fs::read_dir(folder).unwrap().map(|it| it.unwrap().metadata().unwrap().len());
    assert!((7 << 20..9 << 20).contains(&files.sum::<u64>()));
    cluster.node_mut(1).start();
    cluster.await_ready();
    assert_eq!(await_loss(cluster.node(1), "newest")["holds"][0]["owner"], "last-owner");
    let shown = done(cluster.node(1), &["history", "oldest", "--lost"]);
    assert!(shown.starts_with("gap: holds may be missing up to"), "{shown}");
}

#[test]
fn h1_files_that_hang_or_cannot_be_written_cost_no_lock() {
    needs!("mkfifo");
    let mut cluster = builder().nodes(1).start();
    let folder = cluster.node(1).data.join("history");
    fs::create_dir_all(folder.join("next.tmp")).unwrap();
    command(cluster.node(1), "LOCK.ACQUIRE full one PX 1");
    cluster.node(1).await_log("cannot save the lock history");
    await_loss(cluster.node(1), "full");
    fs::remove_dir(folder.join("next.tmp")).unwrap();
    eventually("the loss is saved after all", || is_saved(cluster.node(1), "full"));

    cluster.node_mut(1).terminate();
    _ = fs::remove_file(folder.join("mark"));
    run_ok("mkfifo", &[folder.join("mark").to_str().unwrap()]);
    cluster.node_mut(1).start();
    cluster.await_ready();
    command(cluster.node(1), "LOCK.ACQUIRE hung two PX 1");
    await_loss(cluster.node(1), "hung");
    cluster.node_mut(1).terminate();
    assert!(cluster.node(1).log_text().matches("stopped").count() >= 2);
}

#[test]
fn the_tool_the_route_and_the_metrics_tell_how_each_hold_ended() {
    let cluster = builder().nodes(1).with_gateway().start();
    let node = cluster.node(1);
    done(node, &["lock", "job", "--ttl", "10m", "--", "true"]);
    command(node, "LOCK.ACQUIRE job stuck PX 900000");
    for wait in ["0", "10ms"] {
        let said = operate(node, &["lock", "job", "--wait", wait, "--", "true"]);
        assert!(
            String::from_utf8_lossy(&said.stderr).contains("stuck has held it for"),
            "{said:?}"
        );
    }
    command(node, "LOCK.ACQUIRE job next PX 900000 QUEUE 0");
    done(node, &["force-unlock", "job", "--reason", "hangs\u{1b}[2J"]);
    let shown = eventually("all three are listed", || {
        let shown = done(node, &["history", "job"]);
        if shown.contains("forced") && shown.contains("next") { Ok(shown) } else { Err(shown) }
    });
    let lines = Vec::from_iter(shown.lines());
    assert!(lines[0].starts_with("GRANTED") && lines[1].ends_with("still held"), "{shown}");
    assert!(shown.contains(r"forced by default: hangs\x1b[2J"), "{shown}");
    assert!(lines[lines.len() - 1].ends_with("released"), "{shown}");
    assert!(done(node, &["history", "j*", "--last", "1"]).contains("gap: "));
    assert!(refused(node, &["exec", "LOCK.HISTORY", "job", "COUNT", "0"]).contains("from 1 on"));

    let range = ["history", "job", "--since", "2020-01-01 00:00:00+01:00", "--until"];
    assert_eq!(done(node, &[&range[..], &["1h"]].concat()), "no such hold is on record\n");
    assert!(done(node, &[&range[..], &["2999-01-01T00:00:00Z"]].concat()).contains("stuck"));
    let said = operate(node, &[&range[..], &["2021-01-01 00:00:00"]].concat());
    assert!(String::from_utf8_lossy(&said.stderr).contains("needs a zone"), "{said:?}");
    assert!(refused(node, &[&range[..], &["2019-01-01 00:00:00Z"]].concat()).contains("empty"));

    let granted = format!("{}Z", &lines[lines.len() - 1][..19]);
    let at_that_second = done(node, &["history", "job", "--since", &granted, "--until", &granted]);
    assert!(at_that_second.contains("released"), "{at_that_second}");

    let mut http = node.gateway();
    let first = http.get("/v1/history?name=job&count=2&until=2999-01-01T00:00:00Z").json();
    let rest =
        http.get(&format!("/v1/history?name=job&cursor={}", first["next"].as_str().unwrap()));
    assert_eq!(rest.json()["holds"][0]["ended"], "released");
    assert_eq!(http.get("/v1/history?name=job&until=1h").json()["holds"], json!([]));
    http.get("/v1/history?until=yesterday").assert_status(400);
    let lost = http.get("/v1/history?prefix=j&lost&since=1h").assert_status(200).json();
    let forced = lost["holds"].as_array().unwrap().iter().find(|it| it["owner"] == "stuck");
    assert_eq!(forced.map(|it| &it["by"]), Some(&json!("default")), "{lost}");
    assert_eq!(http.get("/v1/history?name=job").json()["holds"][0]["ended"], Json::Null);
    http.get("/v1/history?name=a&prefix=b").assert_problem(400, "invalid-request");

    let page = node.page("/metrics").unwrap().body;
    assert!(page.contains("warlock_user_locks_lost_total{user=\"default\",cause=\"forced\"} 1\n"));
    for kind in ["wait", "hold"] {
        assert!(
            page.contains(&format!("warlock_user_lock_{kind}_seconds_count{{user=\"default\"}}"))
        );
    }
    assert!(!page.contains("\"job\""), "H6: no label is the name of a lock");
}

#[test]
fn a_user_sees_the_history_of_the_locks_that_it_may_inspect() {
    let cluster = builder().nodes(1).start();
    let node = cluster.node(1);
    command(node, "ACL SETUSER app on >secret ~app:* +@lock (~hidden:* +get)");
    command(node, "ETCD.LEASE GRANT 10 900");
    command(node, "ETCD.TXN PUT app:vote/a x LEASE 10");
    command(node, "ETCD.TXN DEL app:vote/a");
    for name in ["app:job", "hidden:job"] {
        command(node, &format!("LOCK.ACQUIRE {name} one PX 1"));
        await_loss(node, name);
    }
    let mut client = node.connect();
    assert!(client.text(&["LOCK.HISTORY", "", "PREFIX"]).contains("app:vote"));
    client.ok(&["AUTH", "app", "secret"]);
    let seen = client.text(&["LOCK.HISTORY", "", "PREFIX"]);
    assert!(
        seen.contains("app:job") && !seen.contains("hidden") && !seen.contains("vote"),
        "{seen}"
    );
    let fate = client.fate(&["LOCK.HISTORY", "hidden:job"]);
    assert!(matches!(&fate, Fate::NotExecuted(text) if text.starts_with("NOPERM")), "{fate:?}");
}

#[test]
fn every_user_can_ask_what_it_may_run_and_nothing_is_run_or_logged() {
    let cluster = builder().nodes(1).start();
    command(cluster.node(1), "ACL SETUSER app on >secret ~app:* +set");
    let mut client = cluster.node(1).connect();
    client.ok(&["AUTH", "app", "secret"]);
    let mut allowed = |line: &str| {
        client.text(&Vec::from_iter(["WARLOCK", "ALLOWED"].into_iter().chain(line.split(' '))))
    };
    let lines = ["SET app:a 1", "SET other 1", "GET app:a", "WARLOCK SNAPSHOT"];
    assert_eq!(lines.map(&mut allowed), ["1", "0", "0", "0"]);
    assert_eq!(command(cluster.node(1), "EXISTS app:a"), "0");
    assert!(!command(cluster.node(1), "ACL LOG").contains("app"));
}

#[test]
fn an_operator_finds_a_deadlock_of_etcd_locks_and_forces_the_right_kind() {
    let cluster = builder().nodes(1).start();
    let (node, file) = (cluster.node(1), cluster.directory().join("oncall.credentials"));
    let path = file.to_str().unwrap();
    done(node, &["user", "add", "oncall", "--operator", "--out", path]);
    command(node, "LOCK.ACQUIRE a namesake PX 900000");
    for lease in 1..=6 {
        command(node, &format!("ETCD.LEASE GRANT {lease} 900"));
    }
    for (name, lease) in
        ["a", "b", "a", "b", "a", "a", "a", "a"].iter().zip([1, 2, 2, 1, 3, 4, 5, 6])
    {
        command(node, &format!("ETCD.TXN PUT {name}/{lease} v LEASE {lease}"));
    }
    let words = |line: &'static str| {
        Vec::from_iter(["--credentials", path].into_iter().chain(line.split(' ')))
    };
    for line in ["locks", "top --once"] {
        let shown = done(node, &words(line));
        let cycle = "Possible deadlock: a (etcd) -> b (etcd) -> a (etcd)";
        assert_eq!(shown.matches(cycle).count(), 1, "{shown}");
    }
    let listing = || serde_json::from_str::<Json>(&done(node, &words("locks --json"))).unwrap();
    assert_eq!(listing()["etcd_locks"][0]["waiters"].as_array().unwrap().len(), 5);
    assert_eq!(listing()["deadlocks"][0][1], json!({ "name": "b", "kind": "etcd" }));

    let refusal = operate(node, &words("force-unlock a --reason stuck"));
    assert!(String::from_utf8_lossy(&refusal.stderr).contains("--etcd"), "{refusal:?}");
    done(node, &words("force-unlock a --etcd --reason stuck"));
    let after = listing();
    assert_eq!(after["locks"][0]["holders"][0]["owner"], "namesake");
    assert_eq!(after["etcd_locks"][0]["holder"]["lease"], "0000000000000002");
    assert!(after["deadlocks"].is_null(), "{after}");
    assert!(done(node, &words("history a")).contains("forced by oncall: stuck"));

    command(node, "ACL SETUSER other on nopass ~* +@all");
    let mut other = node.connect();
    other.ok(&["AUTH", "other", "any"]);
    other.ok(&["ETCD.LEASE", "REVOKE", "2"]);
    let audit = done(node, &["audit", "--json"]);
    for act in ["was taken from lease 0000000000000001", "0000000000000002 default v was revoked"] {
        assert!(audit.contains(act), "{audit}");
    }
}

#[test]
fn an_operator_finds_and_forces_holders_and_changes_nothing_else() {
    let cluster = builder().nodes(1).start();
    let (node, file) = (cluster.node(1), cluster.directory().join("oncall.credentials"));
    let path = file.to_str().unwrap();
    for _ in 0..2 {
        done(node, &["user", "add", "oncall", "--operator", "--out", path]);
    }
    command(node, "LOCK.ACQUIRE job stuck PX 900000");
    command(node, "ETCD.LEASE GRANT 10 900 FROM 10.0.0.7");
    command(node, "ETCD.TXN PUT vote/a batch-7 LEASE 10");
    let on_call = |line: &str| {
        done(node, &Vec::from_iter(["--credentials", path].into_iter().chain(line.split(' '))))
    };
    on_call("status");
    on_call("sessions");
    assert!(on_call("locks").contains("lease 000000000000000a default@10.0.0.7 batch-7"));
    let top = on_call("top --once");
    assert!(top.contains("2 held") && top.contains("of etcd: 1 held"), "{top}");
    assert_eq!(node.metric("warlock_locks_held"), Ok(2.0));
    on_call("force-unlock job --reason hangs");
    assert!(on_call("history job").contains("forced by oncall: hangs"));

    let mut client = node.connect();
    client.ok(&["AUTH", "oncall", &Credentials::read(&file).unwrap().password.unwrap()]);
    for line in ["GET k", "FLUSHALL", "LOCK.ACQUIRE a b PX 1", "WARLOCK LEAVE", "ACL SETUSER x"] {
        let fate = client.fate(&Vec::from_iter(line.split(' ')));
        assert!(matches!(&fate, Fate::NotExecuted(text) if text.starts_with("NOPERM")), "{fate:?}");
    }
    command(node, "ACL SETUSER oncall -etcd.lease_ro");
    let said = operate(node, &["--credentials", path, "locks"]);
    assert!(String::from_utf8_lossy(&said.stderr).contains("may not see"), "{said:?}");
}
