//! A program that follows the user manual of the last release keeps working.

use std::process::Command;

use warlock_tests::releases::{Release, etcd, http, names, replies, rust};
use warlock_tests::{Process, Programs, warlockd};

/// The lines of a record of the last release.
fn released(name: &str) -> Vec<String> {
    Release::last().lines(name)
}

#[track_caller]
fn assert_nothing_lost(lost: &[String]) {
    assert!(
        lost.is_empty(),
        "released interfaces are gone; restore them (docs/internals/releases.md):\n{}",
        lost.join("\n")
    );
}

#[test]
fn every_released_name_exists() {
    let mut wanted = released("names.list");
    let current = names::current(&wanted);
    let mut exceptions = names::exceptions();
    exceptions.retain(|name| !name.starts_with("rust "));
    let lost = names::lost(&wanted, &current);
    let needless = Vec::from_iter(exceptions.iter().filter(|name| !lost.contains(name)));
    assert!(needless.is_empty(), "delete these from exceptions.list: {needless:?}");
    wanted.retain(|name| !exceptions.contains(name));
    assert_nothing_lost(&names::lost(&wanted, &current));

    let invented = ["command nosuch", "metric warlock_nosuch", "config nosuch"].map(str::to_owned);
    wanted.extend(invented.clone());
    assert_eq!(names::lost(&wanted, &current), invented, "a missing name is noticed");
}

#[test]
fn every_released_reply_is_the_same() {
    assert_nothing_lost(&replies::replay(&Programs::current(), &released("replies.list")));
}

#[test]
fn a_changed_reply_is_reported_by_name() {
    let recorded = [
        "PING\t\"+PONG\"\t\"+PONG\"",
        "ECHO a\t\"$a\"\t\"$b\"",
        "~ TIME\t[\"*\",\"$\"]\t[\"*\",\":\"]",
    ];
    let differences = replies::replay(&Programs::current(), &recorded.map(str::to_owned));
    let expected = [
        r#"reply ECHO a: RESP3 was "$b", is "$a""#,
        r#"reply TIME: RESP3 was ["*",":"], is ["*","$","$"]"#,
    ];
    assert_eq!(differences, expected);
}

#[test]
fn every_released_http_response_is_the_same() {
    assert_nothing_lost(&http::replay(&Programs::current(), &released("http.list")));
}

#[test]
fn a_changed_http_response_is_reported_by_name() {
    let recorded = ["GET /v1/keys/a", "  status 200", "  $.code is string", "  $.status is string"];
    let lost = http::replay(&Programs::current(), &recorded.map(str::to_owned));
    assert_eq!(
        lost,
        ["http GET /v1/keys/a: status 200", "http GET /v1/keys/a: $.status is string"]
    );
}

#[test]
fn every_released_etcd_response_is_the_same() {
    assert_nothing_lost(&etcd::replay(&Programs::current(), &released("etcd.list")));
}

#[test]
fn a_changed_etcd_response_is_reported_by_name() {
    let recorded = ["/v3/kv/put {}", "  status 400", "  $1.code = 3", "  $1.code = 4"];
    let lost = etcd::replay(&Programs::current(), &recorded.map(str::to_owned));
    assert_eq!(lost, ["etcd /v3/kv/put {}: $1.code = 4"]);
}

/// A machine keeps the settings file of the release that was installed first.
#[test]
fn every_shipped_settings_file_is_accepted() {
    for release in Release::since(1) {
        let file = release.path("warlock.toml");
        let finished = Process::run(Command::new(warlockd()).arg("check-config").arg(file));
        assert_eq!(finished.code, Some(0), "{}: {}", release.commit, finished.log);
    }
}

#[test]
fn code_for_every_released_rust_interface_compiles() {
    let (mut wanted, exceptions) = (released("rust.list"), names::exceptions());
    wanted.retain(|line| {
        !exceptions.iter().any(|it| it.strip_prefix("rust ") == line.split('\t').next())
    });
    assert_nothing_lost(&rust::lost(&wanted));
}

#[test]
fn a_changed_rust_interface_is_reported_by_name() {
    let recorded = [
        "kept\tuse warlock_client::Client;",
        "removed\tuse warlock_client::NoSuch;",
        "retyped\tconst _: bool = warlock_resp::ReplyLimits::DEFAULT;",
    ];
    let lost = rust::lost(&recorded.map(str::to_owned));
    let names: Vec<_> = lost.iter().filter_map(|loss| loss.split(':').next()).collect();
    assert_eq!(names, ["rust removed", "rust retyped"], "{lost:?}");
}
