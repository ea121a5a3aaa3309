//! A node serves from the floor of the feature versions on. Only the state machine, which replays
//! old logs, may ask for a feature that the floor has.

use super::{Findings, files, required};

const LIST: &str = "crates/warlock-data/src/base/version.rs";

const STATE_MACHINE: [&str; 3] =
    ["crates/warlock-data/", "crates/warlock-keyspace/", "crates/warlock-store/"];

#[test]
fn only_the_state_machine_asks_for_features_of_the_floor() {
    let features = features_of_the_floor(&required(LIST));
    assert!(features.iter().any(|it| it == "Users"), "{LIST}: the features cannot be read");
    let mut findings = Findings::default();
    let is_outside = |path: &str| !STATE_MACHINE.iter().any(|it| path.starts_with(it));
    for file in files().iter().filter(|it| it.extension() == "rs" && is_outside(&it.path)) {
        for (index, line) in file.text().lines().enumerate().filter(|_| !file.is_tidy()) {
            for name in features_named(line).filter(|it| it.is_empty() || features.contains(it)) {
                let advice = match name.as_str() {
                    "" => "write `Feature::NAME` in full".to_owned(),
                    name => format!("do not ask for {name}: it is in force whenever a node serves"),
                };
                findings.add(format!("{}:{}", file.path, index + 1), advice);
            }
        }
    }
    findings.assert_none();
}

#[test]
fn features_are_told_apart_by_the_floor() {
    let list = "pub const FEATURE_FLOOR: u32 = 5;\n    Old since 5,\n    New since 6,\n";
    assert_eq!(features_of_the_floor(list), ["Old"]);
    let named = features_named("has(Feature::Old) || has(Feature::New); use Feature::*;");
    assert_eq!(Vec::from_iter(named), ["Old", "New", ""]);
}

fn features_of_the_floor(list: &str) -> Vec<String> {
    let number = |text: &str| text.trim_end_matches([';', ',']).parse::<u32>().ok();
    let floor = list.lines().find_map(|it| it.strip_prefix("pub const FEATURE_FLOOR: u32 = "));
    let floor = floor.and_then(number).expect("the list defines FEATURE_FLOOR");
    let rows = list.lines().filter_map(|line| line.trim().split_once(" since "));
    let old = rows.filter(|(_, since)| number(since).is_some_and(|it| it <= floor));
    old.map(|(name, _)| name.to_owned()).collect()
}

/// The variants of `Feature` in a line. An import of several gives an empty name.
fn features_named(line: &str) -> impl Iterator<Item = String> {
    let name = |rest: &str| rest.chars().take_while(char::is_ascii_alphanumeric).collect();
    line.split("Feature::").skip(1).map(name)
}
