//! Pages whose examples use `curl` on `warlockd dev`.

use std::process::Command;

use warlock_support::needs;
use warlock_tests::{DevCluster, Process, eventually, run_ok};

use super::page::Page;

/// How far the port of a gateway is above that of the clients.
const GATEWAY_DISTANCE: u16 = 300;

#[test]
fn keys_locks_commands_feeds_and_logins_work_through_a_kill_of_the_master() {
    needs!("curl", "jq");
    let cluster = DevCluster::start(&[]);
    run(&Page::read("docs/using/http.md"), &cluster);
    await_one_kill(&cluster);
}

#[test]
fn a_hyperty_is_registered_and_found_through_a_kill_of_the_master() {
    needs!("curl", "jq");
    let cluster = DevCluster::start(&["--registry.enabled", "true"]);
    run(&Page::read("docs/using/registry.md"), &cluster);
    await_one_kill(&cluster);
}

/// Runs all examples of a page in one shell, which ends at the first command that fails.
///
/// An example that starts with `$ ` must print its other lines. A command goes on after a line that
/// ends with `\` or `|`. Any other example is a script, whose output is dropped.
#[track_caller]
fn run(page: &Page, cluster: &DevCluster) {
    for program in ["curl", "jq"] {
        run_ok(program, &["--version"]);
    }
    let (mut script, mut shown) = ("set -o errexit\n".to_owned(), String::new());
    for example in page.all() {
        if !example.starts_with("$ ") {
            script += &format!("{{\n{example}\n}} >/dev/null\n");
            continue;
        }
        let mut goes_on = false;
        for line in example.lines() {
            match line.strip_prefix("$ ").or(goes_on.then_some(line)) {
                Some(command) => {
                    script += &format!("{command}\n");
                    goes_on = command.ends_with(['\\', '|']);
                }
                None => shown += &format!("{line}\n"),
            }
        }
    }
    let script = with_ports_of(cluster, &script);
    let finished = Process::run(Command::new("bash").args(["-c", &script]).env("no_proxy", "*"));
    assert_eq!((finished.code, finished.log), (Some(0), with_ports_of(cluster, &shown)));
}

#[track_caller]
fn await_one_kill(cluster: &DevCluster) {
    eventually("one node is dead", || {
        let survivors = cluster.survivors();
        (survivors.len() == 2).then_some(()).ok_or(format!("{survivors:?}"))
    });
}

/// Replaces the default ports of clients and gateways.
fn with_ports_of(cluster: &DevCluster, text: &str) -> String {
    let ports = (7001..).zip(&cluster.ready.clients).flat_map(|(shown, address)| {
        [0, GATEWAY_DISTANCE].map(|distance| (shown + distance, address.port() + distance))
    });
    let ports: Vec<(u16, u16)> = ports.collect();
    let replace = |piece: &str| {
        let number = piece.trim_end_matches(|it: char| !it.is_ascii_digit());
        let port = ports.iter().find(|(shown, _)| shown.to_string() == number);
        port.map_or_else(|| piece.to_owned(), |(_, is)| format!("{is}{}", &piece[number.len()..]))
    };
    text.split_inclusive(|it: char| !it.is_ascii_digit()).map(replace).collect()
}
