//! A secured cluster that nobody tends while the wall clocks pass the ends of its certificates.

use std::process::{Command, Output};

use warlock_support::needs;
use warlock_tests::{Cluster, Http, Secured, WallClock, eventually};

use super::clocks::{start, with_clocks};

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
    let (mut cluster, clocks) = with_clocks(Cluster::builder().with_gateway());
    start(&mut cluster);
    let mut secured = Secured::new(cluster);
    secured.exec("CONFIG SET tls-auth-clients-user CN");
    secured.exec("ACL SETUSER app on ~* +@all");
    let identity = secured.cluster.directory().join("app.pem");
    let certificate = secured.done(&["cert", "issue", "app"]);
    std::fs::write(&identity, &certificate).expect("a file can be written");
    let mut open = secured.gateway(1, Some(&certificate));
    put(&mut open);

    let clock = &clocks[0];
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
