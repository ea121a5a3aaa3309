//! Clusters that nobody tends while the wall clocks pass the ends of certificates and tokens.

use std::fs;
use std::net::Ipv4Addr;
use std::process::{self, Command, Output};
use std::time::UNIX_EPOCH;

use serde_json::Value as Json;
use warlock_support::needs;
use warlock_tests::{Client, Cluster, Http, Process, Secured, WallClock, eventually, warlockd};

use super::clocks::with_clocks;

const DAY: i64 = 86_400;

/// Runs `warlock-admin` by this clock, until it exits with `code`.
#[track_caller]
fn run(clock: &WallClock, command: impl Fn() -> Command, words: &str, code: i32) -> String {
    let environment = clock.environment();
    let Output { stdout, stderr, .. } = eventually(words, || {
        let mut command = command();
        command.envs(environment.iter().filter_map(|it| it.split_once('=')));
        let output = command.args(words.split(' ')).output().expect("warlock-admin starts");
        if output.status.code() == Some(code) { Ok(output) } else { Err(format!("{output:?}")) }
    });
    String::from_utf8_lossy(&[stdout, stderr].concat()).trim().to_owned()
}

fn put(http: &mut Http) {
    eventually("the open connection writes", || {
        let response = http.request("PUT", "/v1/keys/open", &[], b"yes");
        if response.status < 300 { Ok(()) } else { Err(format!("{response:?}")) }
    });
}

#[test]
fn a_secured_cluster_serves_past_the_end_of_each_of_its_certificates() {
    needs!(WallClock::library());
    let mut secured = Secured::new(Cluster::builder().with_gateway().start());
    secured.exec("CONFIG SET tls-auth-clients-user CN");
    secured.exec("ACL SETUSER app on ~* +@all");
    let identity = secured.cluster.directory().join("app.pem");
    let certificate = secured.done(&["cert", "issue", "app"]);
    fs::write(&identity, &certificate).expect("a file can be written");
    // A faked clock slows a node down, so only steps that are repeated run under one.
    let clocks: Vec<WallClock> = secured.cluster.nodes.iter().map(WallClock::of).collect();
    for (node, clock) in secured.cluster.nodes.iter_mut().zip(&clocks) {
        node.kill();
        node.wrap(clock.environment());
        node.start();
    }
    let clock = &clocks[0];
    run(clock, || secured.admin(), "check", 0);
    let mut open = secured.gateway(1, Some(&certificate));
    put(&mut open);

    for day in [100, 400, 3700] {
        clocks.iter().for_each(|it| it.set(day * DAY));
        // The links to this node are made anew, and the other nodes run all the time.
        secured.cluster.node_mut(3).kill();
        secured.cluster.node_mut(3).start();
        for node in 1..=3 {
            let admin = || {
                let mut command = secured.anonymous(node);
                command.env("WARLOCK_CREDENTIALS", &secured.credentials);
                command
            };
            assert_eq!(run(clock, admin, &format!("exec SET day {day}"), 0), "OK");
        }
        put(&mut open);
        let app = || {
            let mut command = secured.anonymous(1);
            command.args(["--tls-ca", &secured.ca]).arg("--tls-cert").arg(&identity);
            command.arg("--tls-key").arg(&identity);
            command
        };
        let (code, expected) = if day < 365 { (0, "app") } else { (3, "xpired") };
        let said = run(clock, app, "exec ACL WHOAMI", code);
        assert!(said.contains(expected), "day {day}: {said}");
        let said = run(clock, || secured.admin(), "check", if day < 3653 { 0 } else { 5 });
        assert_eq!(said.contains("cert rotate-ca"), day >= 3653, "{said}");
    }
    for words in ["cert rotate-ca", "cert rotate-ca --finish --force", "check"] {
        run(clock, || secured.admin(), words, 0);
    }
    put(&mut open);
}

#[test]
fn a_machine_of_a_local_app_has_a_token_for_its_return_after_a_year() {
    needs!(WallClock::library());
    let (cluster, clocks) = with_clocks(Cluster::builder().nodes(1));
    let path = |name| cluster.directory().join(name);
    // An app takes fixed ports, so it gets an address that no cluster of a test has.
    let [_, high, middle, low] = process::id().to_be_bytes();
    let ip = Ipv4Addr::new(127, 64 | high, middle, low);
    fs::create_dir(path("site")).expect("a directory can be made");
    fs::write(path("site/index.html"), "hello").expect("a file can be written");
    let mut command = Command::new(warlockd());
    command.envs(clocks[0].environment().iter().filter_map(|it| it.split_once('=')));
    command.arg("app").arg(path("site")).arg("--data-dir").arg(path("machine"));
    command.args(["--address", &ip.to_string(), "--port", "8080"]);
    let app = Process::start(command.args(["--base-port", "7501"]), &path("app.log"));
    eventually("the app is served", || {
        Some(app.log_text()).filter(|it| !it.contains("--join")).map_or(Ok(()), Err)
    });
    let mut client = Client::connect((ip, 7501).into()).expect("the node listens");
    for day in [200, 400] {
        // The key ends when the date of the cluster has followed the clock.
        let today = UNIX_EPOCH.elapsed().expect("it is after 1970").as_secs().cast_signed();
        client.ok(&["SET", "early", "yes", "EXAT", &(today + (day - 1) * DAY).to_string()]);
        clocks[0].set(day * DAY);
        eventually("the date follows", || {
            Some(client.text(&["GET", "early"])).filter(|it| it != "nil").map_or(Ok(()), Err)
        });
        eventually("one token is valid: that of the machine", || {
            let list = client.text(&["WARLOCK", "TOKEN", "LIST"]);
            let parsed: Json = serde_json::from_str(&list).expect("the list is JSON");
            let tokens = parsed["tokens"].as_array().expect("it has tokens");
            let valid = tokens.iter().filter(|it| it["state"] == "unused");
            if valid.map(|it| &it["uses_left"]).eq([1].iter()) { Ok(()) } else { Err(list) }
        });
    }
}
