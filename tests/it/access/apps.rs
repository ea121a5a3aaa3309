//! Deploying and removing an app grants nobody more than the app has.

use std::fs;

use serde_json::json;
use warlock_tests::{Cluster, Node, Response, done, eventually, operate};

fn with_site() -> (Cluster, String) {
    let cluster = Cluster::builder().nodes(1).with_gateway().set("gateway.hosts", "\"poll.test\"");
    let cluster = cluster.start();
    let site = cluster.directory().join("site");
    fs::create_dir(&site).unwrap();
    fs::write(site.join("index.html"), "<h1>poll</h1>").unwrap();
    (cluster, site.display().to_string())
}

fn visit(node: &Node, host: &str, line: &str) -> Response {
    let words = json!(Vec::from_iter(line.split(' ')));
    node.gateway().with_header("Host", host).json("POST", "/v1/command", &words)
}

#[test]
fn the_names_of_an_app_stay_closed_however_it_ends() {
    let (mut cluster, site) = with_site();
    for end in ["exec ACL SETUSER app:poll off", "exec ACL DELUSER app:poll", "app remove poll"] {
        let node = cluster.node(1);
        done(node, &["app", "deploy", "poll", &site, "--serve-as", "poll.test"]);
        visit(node, "poll.test", "SET app:poll:votes 1").assert_status(200);
        done(node, &Vec::from_iter(end.split(' ')));
        for host in ["poll.test", "poll.localhost"] {
            visit(node, host, "ACL WHOAMI").assert_problem(421, "unknown-host");
            let origin = format!("http://{host}");
            node.gateway().with_header("Origin", &origin).get("/v1/keys").assert_status(403);
        }
    }
    cluster.node_mut(1).kill();
    cluster.node_mut(1).start();
    cluster.await_ready();
    let node = cluster.node(1);
    visit(node, "poll.test", "ACL WHOAMI").assert_status(421);
    node.connect().ok(&["ACL", "DELUSER", "app-former-hosts"]);
    assert!(visit(node, "poll.test", "ACL WHOAMI").text().contains("default"));
}

#[test]
fn a_deployment_publishes_nothing_that_exists_unless_it_is_told_to() {
    let (cluster, site) = with_site();
    let node = cluster.node(1);
    for (name, line) in [
        ("keys", "SET app:keys:invoice 7"),
        ("locks", "LOCK.ACQUIRE app:locks:job me PX 600000"),
        ("user", "ACL SETUSER app:user on >secret (~* +@all)"),
    ] {
        node.connect().ok(&Vec::from_iter(line.split(' ')));
        let output = operate(node, &["app", "deploy", name, &site]);
        let (said, host) = (String::from_utf8_lossy(&output.stderr), format!("{name}.localhost"));
        assert!(!output.status.success() && said.contains("--publish-existing"), "{said}");
        visit(node, &host, "PING").assert_status(421);
        done(node, &["app", "deploy", name, &site, "--publish-existing"]);
        visit(node, &host, &format!("EXISTS app:{name}:invoice")).assert_status(200);
        visit(node, &host, "GET other").assert_status(403);
    }
}

#[test]
fn a_page_of_an_app_follows_its_session_and_commits_a_section() {
    let (cluster, site) = with_site();
    let node = cluster.node(1);
    done(node, &["app", "deploy", "poll", &site]);
    let page = || node.gateway().with_header("Host", "poll.localhost");
    let run =
        |line: &str| visit(node, "poll.localhost", line).assert_status(200).json()["result"].take();
    assert_eq!(page().get("/v1/nodes").json()["feature_version"], warlock_store::FEATURE_VERSION);
    let id = run("SESSION.OPEN 600000");
    let mut socket = page().socket(&format!("/v1/sessions/{id}/stream")).expect("a WebSocket");
    socket.send(r#"{"kind": "renew"}"#.into()).unwrap();
    let mut messages = std::iter::repeat_with(|| socket.read().unwrap()).filter(|it| it.is_text());
    for kind in ["snapshot", "renewed"] {
        let message = messages.next().unwrap().into_text().unwrap();
        assert!(message.contains(kind), "{message}");
    }
    assert!(run("LOCK.READCOMMANDS").is_array());
    assert_eq!(run("LOCK.GETKEYS GET app:poll:n"), json!(["app:poll:n"]));
    assert_eq!(run(&format!("SESSION.CALL {id} 1 1 0 INCR app:poll:n")), json!([1]));
    for (serial, key, outcome) in [(2, "app:poll:n", "COMMITTED"), (3, "other", "ABORTED")] {
        let token = run(&format!("LOCK.ACQUIRE app:poll:job me SESSION {id}"));
        let commit = format!("LOCK.COMMIT {id} {serial} 1 app:poll:job {token} WRITE 2 INCR {key}");
        assert_eq!(run(&commit)[0], outcome);
    }
}

#[test]
fn a_refused_deployment_leaves_the_old_files() {
    let (cluster, site) = with_site();
    let node = cluster.node(1);
    done(node, &["app", "deploy", "poll", &site]);
    fs::write(format!("{site}/index.html"), "new").unwrap();
    let mut admin = crate::gateway::logins::close(node);
    admin.ok(&["ACL", "SETUSER", "default", "on", "-acl|setuser"]);
    assert!(!operate(node, &["app", "deploy", "poll", &site]).status.success());
    assert_eq!(
        node.gateway().with_header("Host", "poll.localhost").get("/").text(),
        "<h1>poll</h1>"
    );
    admin.ok(&["ACL", "DELUSER", "app:poll"]);
    done(node, &["app", "remove", "poll"]);
    assert_eq!(admin.text(&["EXISTS", "app-files:poll"]), "0");
}

#[test]
fn visitors_create_few_feeds_and_those_end_with_the_app() {
    let (cluster, site) = with_site();
    let node = cluster.node(1);
    done(node, &["app", "deploy", "poll", &site]);
    let created = (0..20).filter(|number| {
        let line = format!("FEED.CREATE app:poll:feed{number} PREFIX app:poll:{number}:");
        visit(node, "poll.localhost", &line).status == 200
    });
    assert_eq!(created.count(), 8);
    done(node, &["app", "remove", "poll"]);
    assert_eq!(node.connect().text(&["FEED.LIST"]), "[]");
}

#[test]
fn a_visitor_cannot_fill_the_memory() {
    let (cluster, site) = with_site();
    let node = cluster.node(1);
    node.connect().ok(&["CONFIG", "SET", "maxmemory", "16mb"]);
    done(node, &["app", "deploy", "poll", &site, "--serve-as", "poll.test"]);
    let fill = |key| visit(node, "poll.test", &format!("SETRANGE app:poll:{key} 500000 x")).text();
    let taken = (0..32).take_while(|key| !fill(*key).contains("OOM")).count();
    assert!((1..8).contains(&taken), "{taken}");
    node.connect().ok(&["SET", "other", "1"]);
    done(node, &["quota", "set", "app:poll:", "8mb"]);
    done(node, &["app", "deploy", "poll", &site]);
    assert!(!fill(99).contains("OOM"));
}

#[test]
fn no_app_is_deployed_with_a_quota_for_only_a_part_of_its_keys() {
    let (cluster, site) = with_site();
    let node = cluster.node(1);
    done(node, &["quota", "set", "app:poll:uploads:", "64kb"]);
    let refused = operate(node, &["app", "deploy", "poll", &site]);
    let said = String::from_utf8_lossy(&refused.stderr);
    assert!(refused.status.code() == Some(2) && said.contains("quota del app:poll:up"), "{said}");
    assert_eq!(node.connect().text(&["ACL", "GETUSER", "app:poll"]), "nil");
}

#[test]
fn the_locks_of_visitors_count_and_end_with_the_app() {
    let (cluster, site) = with_site();
    let node = cluster.node(1);
    done(node, &["quota", "set", "app:poll:", "10kb"]);
    done(node, &["app", "deploy", "poll", &site, "--serve-as", "poll.test"]);
    let acquire = |name| format!("LOCK.ACQUIRE app:poll:{name} tab PX 31536000000");
    let taken = (0..99).take_while(|it| visit(node, "poll.test", &acquire(*it)).status == 200);
    assert!((10..40).contains(&taken.count()));
    assert!(visit(node, "poll.test", &acquire(99)).text().contains("prefix 'app:poll:'"));
    let listed = done(node, &["quota"]);
    assert!(listed.contains("'app:poll:' has keys 0.0 KiB, locks 9."), "{listed}");
    done(node, &["app", "remove", "poll"]);
    eventually("the locks have ended", || {
        let locks = node.connect().text(&["LOCK.LIST"]);
        (locks == "[]").then_some(()).ok_or(locks)
    });
}
