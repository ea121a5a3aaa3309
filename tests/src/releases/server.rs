//! Names that a running cluster shows: commands, fields, metrics, routes, JSON keys, exit codes.

use std::collections::BTreeSet;
use std::process::Command;

use serde_json::{Value as Json, json};
use warlock_resp::Value;

use super::etcd;
use super::names::add_json;
use crate::{Client, Cluster, Node, Programs, eventually, text};

/// Calls of `warlock-admin --json`: the node asked, the exit code, and the arguments. Nodes 1 to 3
/// are voters, node 1 is the master, and node 4 waits to join. `PEERn` is the peer address of node
/// n. A call is recorded only if it gives this exit code.
const CALLS: &[(u16, i32, &str)] = &[
    (1, 0, "wait-ready"),
    (1, 0, "status"),
    (2, 0, "members"),
    (2, 0, "check"),
    (2, 0, "check --can-stop"),
    (2, 0, "digest"),
    (2, 0, "version"),
    (2, 0, "exec GET key"),
    (2, 1, "exec INCR key"),
    (2, 0, "snapshot"),
    (2, 0, "locks"),
    (2, 0, "sessions"),
    (2, 0, "lock free -- true"),
    (2, 11, "lock held --wait 0 -- true"),
    (2, 127, "lock free -- ./no-such-program"),
    (2, 0, "force-unlock held --reason test"),
    (2, 0, "history held"),
    (2, 0, "history --lost"),
    (2, 0, "backup all.backup"),
    (2, 1, "backup all.backup"),
    (2, 0, "backup . --keep 2"),
    (2, 0, "verify all.backup"),
    (1, 0, "export all.rdb"),
    (1, 0, "upgrade status"),
    (1, 0, "upgrade finish"),
    (1, 0, "lease"),
    (1, 0, "feeds"),
    (1, 0, "watch app: --after 0 --count 1 --timeout 10s"),
    (1, 0, "top --once"),
    (1, 0, "priority n1 100"),
    (1, 0, "priority"),
    (1, 0, "priority n1 0"),
    (1, 0, "local-reads add n3"),
    (1, 0, "local-reads list"),
    (1, 0, "local-reads remove n3"),
    (1, 0, "quota set app: 1mb"),
    (1, 0, "quota"),
    (1, 0, "usage"),
    (1, 0, "quota del app:"),
    (2, 1, "import empty.rdb"),
    (2, 0, "import empty.rdb --replace"),
    (1, 1, "remove n7"),
    (1, 0, "remove n3 --dry-run"),
    (1, 1, "readdress n3 PEER3 --dry-run"),
    (4, 0, "join PEER1 --observer"),
    (1, 0, "replace n3 n4 --dry-run"),
    (1, 0, "promote n4"),
    (4, 0, "reset"),
    (4, 0, "leave"),
    (1, 0, "transfer-master n2"),
    (1, 0, "remove n3"),
];

/// Calls after the other nodes were killed, which leaves node 1 without a quorum.
const CALLS_WITHOUT_QUORUM: &[(u16, i32, &str)] = &[
    (2, 3, "digest --timeout 1s"),
    (1, 4, "wait-ready --timeout 1s"),
    (1, 7, "status"),
    (1, 7, "check"),
];

/// Calls that change users and certificates. They get a cluster of their own, with one node.
const CALLS_FOR_SECURITY: &[(u16, i32, &str)] = &[
    (1, 0, "app deploy poll site"),
    (1, 0, "app list"),
    (1, 0, "app remove poll"),
    (1, 0, "secure init --out admin.credentials"),
    (1, 0, "--credentials admin.credentials secure status"),
    (1, 0, "--credentials admin.credentials cert ca"),
    (1, 0, "--credentials admin.credentials cert issue admin"),
    (1, 0, "--credentials admin.credentials user add app --prefix app: --out app.credentials"),
    (1, 0, "--credentials admin.credentials user add oncall --operator --out oncall.credentials"),
    (1, 0, "--credentials admin.credentials token create"),
    (1, 0, "--credentials admin.credentials token list"),
    (1, 0, "--credentials admin.credentials secure rotate"),
    (1, 0, "--credentials admin.credentials audit"),
    (1, 0, "--credentials admin.credentials secure enforce"),
    (1, 0, "--credentials admin.credentials cert rotate-ca"),
];

/// Calls on a cluster with one node that has executed a `FLUSHALL` in the slot `SLOT`.
const CALLS_FOR_UNDO: &[(u16, i32, &str)] =
    &[(1, 0, "undo --config n1/warlock.toml"), (1, 0, "undo SLOT --config n1/warlock.toml --yes")];

/// An RDB file without keys and without a checksum.
const EMPTY_RDB: &[u8] = b"REDIS0009\xff\0\0\0\0\0\0\0\0";

pub(super) fn collect(
    programs: &Programs,
    routes: &BTreeSet<String>,
    names: &mut BTreeSet<String>,
) {
    let mut cluster = Cluster::builder().nodes(4).founders(3).programs(programs).start();
    cluster.make_master(1);
    let mut client = cluster.node(1).connect();
    // The lease is reported a moment after an election.
    eventually("the master reports its lease", || {
        let status = text(&client.ok(&["WARLOCK", "STATUS"]));
        if status.contains("lease_ms_left") { Ok(()) } else { Err(status) }
    });
    add_state(&mut client);
    // Rates are reported after the first second.
    eventually("the master has measured its rates", || {
        let history = client.text(&["WARLOCK", "HISTORY"]);
        if history.contains("[]") { Err(history) } else { Ok(()) }
    });
    client.ok(&["HELLO", "3"]);
    add_commands(&mut client, names);
    for id in [1, 2] {
        add_fields(cluster.node(id), names);
        add_pages(cluster.node(id), routes, names);
    }
    cluster.node_mut(4).start_with(&["--cluster.join", ""]);
    eventually("node 4 listens", || cluster.node(4).try_connect().map_err(|why| why.to_string()));
    std::fs::write(cluster.directory().join("empty.rdb"), EMPTY_RDB).expect("a file is written");
    for call in CALLS.chunks(1) {
        await_members(&cluster);
        add_calls(programs, &cluster, call, "", names);
    }
    if names.contains("exit warlock-admin leave: 0") {
        let code = cluster.node_mut(4).finish().code;
        names.extend(code.map(|code| format!("exit warlockd after leaving: {code}")));
    }

    cluster.node_mut(2).kill();
    cluster.node_mut(3).kill();
    let node = cluster.node(1);
    eventually("the master is gone", || {
        node.known_master().map_or(Ok(()), |id| Err(id.to_string()))
    });
    add_calls(programs, &cluster, CALLS_WITHOUT_QUORUM, " without a quorum", names);
    let reply = text(&node.connect().call(&["GET", "key"]).expect("the node answers"));
    names.extend(reply.split(' ').next().map(|prefix| format!("reply without a quorum: {prefix}")));
    for route in routes {
        let page = node.page(route).expect("the node answers");
        names.insert(format!("route {route} without a quorum: {}", page.status));
    }
    let code = cluster.node_mut(1).terminate().code;
    names.extend(code.map(|code| format!("exit warlockd after SIGTERM: {code}")));
}

/// Adds the results of [`CALLS_FOR_SECURITY`].
pub(super) fn collect_security(programs: &Programs, names: &mut BTreeSet<String>) {
    let cluster = Cluster::builder().nodes(1).programs(programs).start();
    let site = cluster.directory().join("site");
    std::fs::create_dir(&site)
        .and_then(|()| std::fs::write(site.join("index.html"), "poll"))
        .expect("a file is written");
    add_calls(programs, &cluster, CALLS_FOR_SECURITY, "", names);
}

/// Adds the results of [`CALLS_FOR_UNDO`].
pub(super) fn collect_undo(programs: &Programs, names: &mut BTreeSet<String>) {
    let cluster = Cluster::builder().nodes(1).programs(programs).start();
    let mut client = cluster.node(1).connect();
    client.ok(&["SET", "key", "value"]);
    client.ok(&["FLUSHALL"]);
    flush_slot(cluster.node(1));
    add_calls(programs, &cluster, CALLS_FOR_UNDO, "", names);
}

/// The slot of the flush that a node lists.
fn flush_slot(node: &Node) -> u64 {
    eventually("the node lists the flush", || {
        let reach = node.status()?["rollback"].take();
        reach["flushes"][0]["slot"].as_u64().ok_or_else(|| reach.to_string())
    })
}

/// Adds the metrics and the status of a node that serves the etcd API.
pub(super) fn collect_etcd(programs: &Programs, names: &mut BTreeSet<String>) {
    let cluster = Cluster::builder().nodes(1).programs(programs).with_etcd().start();
    let node = cluster.node(1);
    etcd::connect(node).json("POST", "/v3/kv/put", &json!({"key": "aw=="})).assert_status(200);
    eventually("the node reports the key", || match node.metric("warlock_etcd_keys")? {
        keys if keys > 0.0 => Ok(()),
        keys => Err(keys.to_string()),
    });
    let mut all = BTreeSet::new();
    add_fields(node, &mut all);
    add_pages(node, &BTreeSet::new(), &mut all);
    add_calls(programs, &cluster, &[(1, 0, "status")], "", &mut all);
    names.extend(all.into_iter().filter(|name| name.contains("etcd")));
}

/// Waits until the members serve, and the master counts on each. Before that, it refuses changes.
fn await_members(cluster: &Cluster) {
    eventually("every member serves and is seen", || {
        let master = cluster.node(cluster.node(1).known_master()?);
        let (membership, status) = (master.membership()?, master.status()?);
        for member in membership["members"].as_array().ok_or("no members")? {
            let mut nodes = cluster.nodes.iter();
            nodes.find(|it| member["id"] == it.id).ok_or("an unknown member")?.ask("READY")?;
            let mut shown = status["nodes"].as_array().into_iter().flatten();
            if !shown.any(|it| it["id"] == member["id"] && it["state"] == "up") {
                return Err(status.to_string());
            }
        }
        Ok(())
    });
}

/// Gives the cluster something to report.
fn add_state(client: &mut Client) {
    client.ok(&["SET", "key", "value", "EX", "3600"]);
    let mut call = |words: &[&str]| client.text(words);
    let session = call(&["SESSION.OPEN", "3600000", "NAME", "session"]);
    call(&["LOCK.ACQUIRE", "held", "holder", "PX", "3600000", "SESSION", &session]);
    call(&["LOCK.ACQUIRE", "held", "waiter", "PX", "3600000", "QUEUE", "0"]);
    call(&["FEED.CREATE", "changes", "PREFIX", "app:", "VALUES"]);
    call(&["SET", "app:mode", "on"]);
}

fn add_commands(client: &mut Client, names: &mut BTreeSet<String>) {
    let mut commands = elements(&client.ok(&["COMMAND"])).to_vec();
    while let Some(command) = commands.pop() {
        let fields = elements(&command);
        let name = text(&fields[0]);
        names.insert(format!("command {name}"));
        names.insert(format!("command {name} arity {}", text(&fields[1])));
        commands.extend_from_slice(fields.get(9).map_or(&[], elements));
    }
    add_options("", &client.ok(&["COMMAND", "DOCS"]), names);
    for (name, _) in pairs(&client.ok(&["CONFIG", "GET", "*"])) {
        names.insert(format!("config {}", text(name)));
    }
}

/// Adds the tokens in a part of `COMMAND DOCS`. With an empty `command`, `docs` maps commands to
/// their documentation.
fn add_options(command: &str, docs: &Value, names: &mut BTreeSet<String>) {
    for (key, value) in pairs(docs) {
        match text(key).as_str() {
            name if command.is_empty() => add_options(name, value, names),
            "subcommands" => add_options("", value, names),
            "arguments" => elements(value).iter().for_each(|it| add_options(command, it, names)),
            "token" => drop(names.insert(format!("command {command} option {}", text(value)))),
            _ => {}
        }
    }
}

/// Adds the fields of the replies that are text or JSON.
fn add_fields(node: &Node, names: &mut BTreeSet<String>) {
    let mut client = node.connect();
    client.ok(&["GET", "key"]);
    let mut ask = |command: &str| match client.call(&command.split(' ').collect::<Vec<_>>()) {
        Ok(Value::Error(_)) | Err(_) => String::new(),
        Ok(reply) => text(&reply),
    };
    for command in ["INFO", "INFO everything", "CLUSTER INFO"] {
        let mut section = String::new();
        for line in ask(command).lines() {
            if let Some(title) = line.strip_prefix("# ") {
                section = format!("{title}.");
            }
            let Some((field, value)) = line.split_once(':') else { continue };
            // These lines depend on which commands the nodes and this test have sent.
            let is_incidental = ["cmdstat_", "errorstat_", "latency_percentiles_usec_"]
                .iter()
                .any(|prefix| field.starts_with(prefix) && !field.ends_with("_get"));
            if !is_incidental {
                let name = format!("field {command}: {section}{field}");
                let parts = value.split(',').filter_map(|part| part.split_once('='));
                names.extend(parts.map(|(part, _)| format!("{name}.{part}")));
                names.insert(name);
            }
        }
    }
    for part in ask("CLIENT INFO").split(' ').filter_map(|part| part.split_once('=')) {
        names.insert(format!("field CLIENT INFO: {}", part.0));
    }
    for subcommand in ["STATUS", "MEMBERSHIP", "OVERVIEW", "HISTORY", "USAGE"] {
        let command = format!("WARLOCK {subcommand}");
        let json = serde_json::from_str(&ask(&command)).unwrap_or(Json::Null);
        add_json(&format!("json {command}: $"), &json, names);
    }
}

fn add_pages(node: &Node, routes: &BTreeSet<String>, names: &mut BTreeSet<String>) {
    for route in routes {
        let page = node.page(route).expect("the node answers");
        let head = page.head.to_lowercase();
        let kind = head.lines().find_map(|line| line.strip_prefix("content-type: "));
        let kind = kind.and_then(|kind| kind.split(';').next()).unwrap_or("no content type");
        names.insert(format!("route {route}: {} {kind}", page.status));
    }
    for line in node.page("/metrics").expect("the node answers").body.lines() {
        if let Some((name, kind)) = line.strip_prefix("# TYPE ").and_then(|it| it.split_once(' ')) {
            names.insert(format!("metric {name} is {kind}"));
        } else if !line.starts_with('#') {
            let name = line.split(['{', ' ']).next().unwrap_or_default();
            let labels = line.split(['{', ',']).skip(1).filter_map(|label| label.split_once("=\""));
            names.extend(labels.map(|(label, _)| format!("metric {name} label {label}")));
            names.insert(format!("metric {name}"));
        }
    }
}

fn add_calls(
    programs: &Programs,
    cluster: &Cluster,
    calls: &[(u16, i32, &str)],
    situation: &str,
    names: &mut BTreeSet<String>,
) {
    for &(id, code, arguments) in calls {
        let mut words = cluster.nodes.iter().fold(arguments.to_owned(), |words, node| {
            words.replace(&format!("PEER{}", node.id), &node.peer.to_string())
        });
        if words.contains("SLOT") {
            words = words.replace("SLOT", &flush_slot(cluster.node(id)).to_string());
        }
        let mut command = Command::new(&programs.admin);
        command.env("WARLOCK_ADDR", cluster.node(id).client.to_string());
        command.current_dir(cluster.directory()).arg("--json").args(words.split(' '));
        // The master shows a new member as up a moment before it counts it as reachable.
        let output = eventually("the master reaches the nodes of the call", || {
            let output = command.output().expect("warlock-admin starts");
            let said = String::from_utf8_lossy(&output.stderr).into_owned();
            if code == 0 && said.contains("node-unreachable") { Err(said) } else { Ok(output) }
        });
        if output.status.code() != Some(code) {
            eprintln!("left out: warlock-admin {arguments}: not {code}: {output:?}");
            continue;
        }
        let call = format!("warlock-admin {arguments}{situation}");
        names.insert(format!("exit {call}: {code}"));
        for (stream, bytes) in [("stdout", &output.stdout), ("stderr", &output.stderr)] {
            let objects = serde_json::Deserializer::from_slice(bytes).into_iter::<Json>();
            // Earlier objects report progress, and depend on timing.
            if let Some(last) = objects.map_while(Result::ok).last()
                && (stream == "stdout" || output.stdout.is_empty())
            {
                add_json(&format!("json {call} ({code}, {stream}): $"), &last, names);
            }
        }
    }
}

/// The elements of an array or a set; none for any other reply.
pub(super) fn elements(value: &Value) -> &[Value] {
    if let Value::Array(elements) | Value::Set(elements) = value { elements } else { &[] }
}

/// The entries of a map; none for any other reply.
pub(super) fn pairs(value: &Value) -> &[(Value, Value)] {
    if let Value::Map(pairs) = value { pairs } else { &[] }
}
