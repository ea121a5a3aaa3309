//! The data directories and backups of a release open with all their state.

use std::process::Command;

use warlock_support::needs;
use warlock_tests::WallClock;
use warlock_tests::releases::data::{self, BACKENDS, PARTS};
use warlock_tests::releases::state::{Kinds, tokens};
use warlock_tests::releases::{Release, flush};
use warlock_tests::{Cluster, Node, Process, Programs, eventually, text, warlockd};

/// The releases that have recorded directories. Those of the first release need `warlockd migrate`
/// and have tests of their own.
fn releases() -> Vec<Release> {
    Release::since(1)
}

/// Compares the state of `node` with what the release had on the back end `written_on`.
#[track_caller]
fn assert_contents(node: &Node, release: &Release, written_on: &str) {
    let expected = release.lines(&format!("data/{written_on}.list"));
    let found = data::contents(node, Kinds::of(release, written_on));
    let [expected, found]: [Vec<_>; 2] =
        [expected, found].map(|lines| lines.iter().map(|it| without_revocations(it)).collect());
    let missing: Vec<_> = expected.iter().filter(|line| !found.contains(line)).collect();
    let extra: Vec<_> = found.iter().filter(|line| !expected.contains(line)).collect();
    assert!(
        missing.is_empty() && extra.is_empty(),
        "{} on {written_on}: missing {missing:#?}, unexpected {extra:#?}",
        release.commit
    );
}

/// Omits the user from `ACL LIST` whose rules feature version 7 moves into a record.
fn without_revocations(line: &str) -> String {
    let parts = line.split_once(" user revoked-certificates ");
    let rest = parts.and_then(|(before, rest)| Some([before, rest.split_once("-@all")?.1]));
    rest.map_or_else(|| line.to_owned(), |it| it.concat())
}

/// The recorded state still works: queues move, sessions end, and tokens grow. The clients that
/// were blocked and subscribed are gone with their process, and take nothing.
fn assert_usable(node: &Node, kinds: Kinds) {
    if kinds.has_feeds() {
        assert_feeds_continue(node);
    }
    if kinds.has_version_3() {
        assert_leases_end(node);
        assert_compact_forms_grow(node);
    }
    if kinds.has_version_4() {
        assert_single_claims_get_a_queue(node);
        assert_leases_with_an_address_end(node);
    }
    if kinds.has_quotas() {
        assert_quotas_hold(node);
    }
    let mut client = node.connect();
    for part in PARTS {
        let name = |name: &str| format!("{part}:{name}");
        eventually("the clients of the recorded process are forgotten", || {
            let subscribers = client.text(&["PUBLISH", &name("channel"), "message"]);
            let lock = client.text(&["LOCK.INFO", &name("both")]);
            let is_forgotten = subscribers == "0" && !lock.contains("blocked");
            if is_forgotten { Ok(()) } else { Err(format!("{subscribers} subscribers, {lock}")) }
        });
        client.ok(&["RPUSH", &name("awaited"), "element"]);
        assert_eq!(client.text(&["LPOP", &name("awaited")]), "element");

        let acquire =
            |owner| ["LOCK.ACQUIRE", &name("lock"), owner, "PX", "60000"].map(String::from);
        let mut token = |owner| client.text(&acquire(owner).each_ref().map(String::as_str));
        assert_eq!(token("stranger"), "nil");
        let held = token("holder");
        client.ok(&["LOCK.RELEASE", &name("lock"), &held]);
        let next = client.text(&acquire("next").each_ref().map(String::as_str));
        assert!(next.parse::<u64>().expect("a token") > held.parse().expect("a token"), "{next}");
    }
    let sessions = client.text(&["SESSION.LIST"]);
    for session in sessions.trim_matches(['[', ']']).split(' ') {
        if kinds.has_version_2() {
            let info = client.text(&["SESSION.INFO", session]);
            let part = PARTS.iter().find(|part| info.contains(*part)).expect("it has a name");
            let repeated = ["SESSION.ONCE", session, "1", "INCR", &format!("{part}:once")];
            assert_eq!(client.text(&repeated), "1", "the stored reply");
        }
        assert_eq!(client.text(&["SESSION.CLOSE", session]), "1");
    }
    for name in PARTS.map(|part| format!("{part}:by-session")) {
        assert_eq!(client.text(&["EXISTS", &name]), "0");
        assert_eq!(client.text(&["LOCK.LIST", &name]), "[]");
    }
}

/// A lock that was stored without a queue takes a waiter, and passes to it.
fn assert_single_claims_get_a_queue(node: &Node) {
    let mut client = node.connect();
    for name in PARTS.iter().flat_map(|part| ["single", "shrunk"].map(|it| format!("{part}:{it}")))
    {
        let acquire = |owner| ["LOCK.ACQUIRE", &name, owner, "PX", "3600000", "QUEUE", "0"];
        assert_eq!(client.text(&acquire("next")), "QUEUED");
        let held = client.text(&acquire("holder"));
        client.ok(&["LOCK.RELEASE", &name, &held]);
        let next = client.text(&acquire("next"));
        assert!(next.parse::<u64>().expect(&next) > held.parse().expect(&held), "{next}");
    }
}

fn assert_leases_with_an_address_end(node: &Node) {
    let mut client = node.connect();
    for part in PARTS {
        client.ok(&["AUTH", &format!("{part}-team"), "secret"]);
        let lease = client.text(&["GET", &format!("{part}:etcd:addressed")]);
        let renewed = client.text(&["ETCD.LEASE", "RENEW", &lease]);
        assert!(renewed.starts_with(&format!("[{lease} 283824000 ")), "{renewed}");
        client.ok(&["ETCD.LEASE", "REVOKE", &lease]);
    }
}

/// A full quota refuses a new key until its prefix has room again.
fn assert_quotas_hold(node: &Node) {
    let mut client = node.connect();
    for part in PARTS {
        let write = ["SET", &format!("{part}:full:second"), "value"];
        let refusal = text(&client.call(&write).expect("the node answers"));
        assert!(refusal.contains("OOM "), "{refusal}");
        client.ok(&["DEL", &format!("{part}:full:first")]);
        client.ok(&write);
    }
}

/// A lease can be renewed, and takes its key along when it is revoked.
fn assert_leases_end(node: &Node) {
    let mut client = node.connect();
    for part in PARTS {
        let lease = client.text(&["GET", &format!("{part}:etcd:lease")]);
        let renewed = client.text(&["ETCD.LEASE", "RENEW", &lease]);
        let revision = renewed.strip_prefix(&format!("[{lease} 283824000 ")).expect(&renewed);
        let next = revision.trim_end_matches(']').parse::<u64>().expect("a revision") + 1;
        client.ok(&["ETCD.LEASE", "REVOKE", &lease]);
        let found = client.text(&["ETCD.TXN_RO", "GET", &format!("{part}/leased")]);
        assert_eq!(found, format!("[[] 0 0 {next}]"));
    }
}

/// A value at the limit of its compact form keeps its members when it gets one more.
fn assert_compact_forms_grow(node: &Node) {
    let mut client = node.connect();
    for part in PARTS {
        for (command, expected) in [
            ("HSET %:hash more 1", "1"),
            ("HMGET %:hash element-1 element-128", "[1 128]"),
            ("SADD %:set element-128 more", "1"),
            ("SCARD %:set", "129"),
            ("ZADD %:sorted 0 more", "1"),
            ("ZRANK %:sorted element-128", "128"),
            ("SADD %:integers-2 512 70000", "1"),
            ("SCARD %:integers-2", "513"),
        ] {
            let command = command.replace('%', &format!("{part}:compact"));
            assert_eq!(client.text(&Vec::from_iter(command.split(' '))), expected, "{command}");
        }
    }
}

/// Feeds number their entries on without a gap, and the registry reports the one change that the
/// release had not reported.
fn assert_feeds_continue(node: &Node) {
    let mut client = node.connect();
    for part in PARTS {
        let feed = format!("{part}:feed");
        let read_newest = ["XREVRANGE", &feed, "+", "-", "COUNT", "1"];
        let recorded = client.text(&read_newest);
        let number = recorded.split(['-', ' ']).nth(1).and_then(|it| it.parse::<u64>().ok());
        let next = number.expect("an entry begins with its ID") + 1;
        client.ok(&["SET", &format!("{part}:fed:d"), "four"]);
        let newest = client.text(&read_newest);
        assert!(newest.contains(&format!("-{next} [key {part}:fed:d event set")), "{newest}");
    }
    let changes = node.gateway().get("/registry/updated").assert_status(200).json();
    assert_eq!(changes["log-laptop"]["status"], "disconnected", "{changes}");
    assert_eq!(changes.as_object().map(serde_json::Map::len), Some(1), "{changes}");
}

/// A cluster of one node that serves the recorded directory `name`.
fn open(release: &Release, name: &str, backend: &str) -> Cluster {
    let mut cluster = data::cluster(release, backend).nodes(1).prepare();
    data::unpack(release, name, data::home(cluster.node(1)));
    cluster.node_mut(1).start();
    cluster.await_ready();
    cluster
}

fn assert_directories_open(release: &Release) {
    for backend in BACKENDS {
        let mut cluster = open(release, backend, backend);
        assert_contents(cluster.node(1), release, backend);
        let membership = cluster.node(1).membership().expect("the node answers");
        assert_eq!(membership["members"].as_array().map(Vec::len), Some(1), "{membership}");

        // The same again from the files that the current program writes.
        cluster.node(1).connect().ok(&["SAVE"]);
        cluster.node_mut(1).kill();
        cluster.node_mut(1).start();
        cluster.await_ready();
        assert_contents(cluster.node(1), release, backend);
        let kinds = Kinds::of(release, backend);
        if kinds.has_version_2() {
            let expected = release.lines(&format!("data/{backend}-cluster.list"));
            assert_eq!(data::cluster_contents(cluster.node(1), kinds), expected);
        }
        assert_usable(cluster.node(1), kinds);
    }
}

#[test]
fn a_released_directory_opens_on_its_back_end() {
    needs!("redis-server", WallClock::library());
    assert_directories_open(&Release::last());
}

#[test]
fn the_directories_of_earlier_releases_open_on_their_back_ends() {
    needs!("redis-server", WallClock::library());
    let last = Release::last().commit;
    releases().iter().filter(|it| it.commit != last).for_each(assert_directories_open);
}

#[test]
fn a_flush_that_a_release_has_kept_is_undone() {
    needs!("redis-server");
    for (release, backend) in Release::since(4).iter().flat_map(|it| BACKENDS.map(|b| (it, b))) {
        let name = flush::archive(backend);
        let slot = &release.lines(&format!("data/{name}.list"))[0];
        let read = |node: &Node| {
            node.connect().text(&["MGET", flush::FLUSHED[0], flush::FLUSHED[1], flush::LATER])
        };
        let mut cluster = open(release, &name, backend);
        let node = cluster.node_mut(1);
        assert_eq!(read(node), "[nil nil later]", "{name}");
        eventually("the node lists the flush", || match node.status()?["rollback"].take() {
            reach if reach["flushes"][0]["slot"].as_u64() == slot.parse().ok() => Ok(()),
            reach => Err(format!("{name}: {reach}")),
        });
        node.terminate();
        let finished = node.run_another(&["recover", "--before", slot, "--yes"]);
        assert_eq!(finished.code, Some(0), "{name}: {}", finished.log);
        node.start();
        cluster.await_ready();
        assert_eq!(read(cluster.node(1)), "[in-snapshot in-log nil]", "{name}");
    }
}

#[test]
fn a_released_directory_opens_on_another_back_end() {
    needs!(WallClock::library());
    for release in releases() {
        for (from, to) in [("memory", "disk"), ("disk", "ordered"), ("ordered", "memory")] {
            assert_contents(open(&release, from, to).node(1), &release, from);
        }
    }
}

/// Release beb6d3f panics when it starts on this directory.
#[test]
fn a_disk_directory_with_field_expiry_opens() {
    let cluster = open(&Release::at("beb6d3f"), "disk-field-expiry", "disk");
    let mut client = cluster.node(1).connect();
    assert_eq!(client.text(&["HGETALL", "h"]), "[a 1]");
    let left = client.text(&["HTTL", "h", "FIELDS", "1", "a"]);
    let left: i64 = left.trim_matches(['[', ']']).parse().expect("a number");
    assert!((1..=9000).contains(&left), "{left}");
}

#[test]
fn released_credentials_and_clients_of_objects_stay_valid() {
    needs!(WallClock::library());
    for release in &Release::since(2) {
        let mut cluster = data::cluster(release, "disk").nodes(1).prepare();
        data::unpack(release, "disk", data::home(cluster.node(1)));
        let clock = data::return_to_recording(cluster.node_mut(1));
        cluster.node_mut(1).start();
        cluster.await_ready();
        // Each file has the certificate authority, so these connections use TLS.
        let run = |file: &str, line: &str| {
            let line = format!("--credentials {file}.credentials {line}");
            data::admin(&Programs::current(), &clock, cluster.node(1), &line)
        };
        let mut client = cluster.node(1).connect();
        for part in PARTS {
            assert_eq!(run(part, "exec ACL WHOAMI").trim(), format!("{part}-user"));
            if Kinds::of(release, "disk").has_version_6() {
                let line = format!("--credentials {part}-revoked.credentials exec ACL WHOAMI");
                let said = data::run_admin(&Programs::current(), &clock, cluster.node(1), &line);
                assert!(said.log.contains("revoked") && said.code != Some(0), "{}", said.log);
            }

            // The release has executed the first two of these operations.
            let id = client.text(&["GET", &format!("{part}:object:client")]);
            let counter = format!("{part}:object:counter");
            let operations = ["INCRBY", "5", "INCRBY", "-2", "INCRBY", "10"];
            client.ok(&[&["SHARED.APPLY", &counter, &id, "1"], &operations[..]].concat());
            assert_eq!(client.text(&["GET", &counter]), "13");
        }
        // Both need the private key of the newer authority.
        run("admin", "cert issue admin --out issued.credentials");
        run("issued", "cert rotate-ca --finish");
        assert_eq!(run("log", "exec ACL WHOAMI").trim(), "log-user");
    }
}

#[test]
fn a_released_backup_is_restored_onto_each_back_end() {
    needs!("redis-server", WallClock::library());
    // A backup does not depend on the back end that wrote it, except for `redis`.
    let pairs =
        [("memory", "disk"), ("ordered", "memory"), ("disk", "ordered"), ("redis", "redis")];
    for (release, (from, to)) in releases().iter().flat_map(|it| pairs.map(|pair| (it, pair))) {
        // Otherwise the restore of an open state would protect it.
        let builder = data::cluster(release, to).set("security.protected", "\"off\"");
        let mut cluster = builder.nodes(1).prepare();
        let backup = data::unpack(release, from, &cluster.directory().join("released"));
        let mut restore = Command::new(warlockd());
        restore.arg("restore").arg(backup).args(["--copy", "--config"]);
        let finished = Process::run(restore.arg(&cluster.node(1).settings));
        assert_eq!(finished.code, Some(0), "{from} to {to}: {}", finished.log);
        cluster.node_mut(1).start();
        cluster.await_ready();
        assert_contents(cluster.node(1), release, from);
        let kinds = Kinds::of(release, from);
        for part in PARTS.into_iter().filter(|_| kinds.has_version_3()) {
            assert_eq!(tokens::statuses(cluster.node(1), part), [401; 3], "a restore ends tokens");
        }
        assert_usable(cluster.node(1), kinds);
    }
}
