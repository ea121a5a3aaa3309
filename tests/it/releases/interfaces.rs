//! A program that was written against a release keeps working.

use std::process::Command;

use warlock_tests::releases::{Release, etcd, http, names, replies, rust};
use warlock_tests::{Process, Programs, warlockd};

/// Fails with everything that a release has lost, by name.
#[track_caller]
fn assert_nothing_lost(mut lost: impl FnMut(&Release) -> Vec<String>) {
    let mut report = Vec::new();
    for release in Release::all() {
        let losses = release.without_exceptions(lost(&release));
        report.extend(losses.iter().map(|loss| format!("{}: {loss}", release.commit)));
    }
    assert!(
        report.is_empty(),
        "released interfaces are gone; restore them (docs/internals/releases.md):\n{}",
        report.join("\n")
    );
}

#[test]
fn every_released_name_exists() {
    let released = |release: &Release| release.without_exceptions(release.lines("names.list"));
    let mut wanted: Vec<String> = Release::all().iter().flat_map(released).collect();
    let current = names::current(&wanted);
    assert_nothing_lost(|release| names::lost(&released(release), &current));

    let invented = ["command nosuch", "metric warlock_nosuch", "config nosuch"].map(str::to_owned);
    wanted.extend(invented.clone());
    assert_eq!(names::lost(&wanted, &current), invented, "a missing name is noticed");
}

#[test]
fn every_released_reply_is_the_same() {
    let programs = Programs::current();
    assert_nothing_lost(|release| replies::replay(&programs, &release.lines("replies.list")));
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
    assert_nothing_lost(|release| match release.commit.as_str() {
        // These have no gateway.
        "2296fbd" | "beb6d3f" => Vec::new(),
        _ => http::replay(&Programs::current(), &release.lines("http.list")),
    });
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
    assert_nothing_lost(|release| match release.feature_version() {
        Some(3..) => etcd::replay(&Programs::current(), &release.lines("etcd.list")),
        _ => Vec::new(),
    });
}

#[test]
fn a_changed_etcd_response_is_reported_by_name() {
    let recorded = ["/v3/kv/put {}", "  status 400", "  $1.code = 3", "  $1.code = 4"];
    let lost = etcd::replay(&Programs::current(), &recorded.map(str::to_owned));
    assert_eq!(lost, ["etcd /v3/kv/put {}: $1.code = 4"]);
}

#[test]
fn every_shipped_settings_file_is_accepted() {
    for release in Release::all() {
        let file = release.path("warlock.toml");
        let finished = Process::run(Command::new(warlockd()).arg("check-config").arg(file));
        assert_eq!(finished.code, Some(0), "{}: {}", release.commit, finished.log);
    }
}

#[test]
fn code_for_every_released_rust_interface_compiles() {
    assert_nothing_lost(|release| rust::lost(&release.lines("rust.list")));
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
