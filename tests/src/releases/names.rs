//! The names that programs can depend on, one in a line.
//!
//! The same code lists a release and the programs under test. A release is kept if its list is a
//! subset of the current one.

use std::collections::BTreeSet;
use std::path::Path;

use serde_json::Value as Json;

use super::{command_line, read_list, records, server, sources};
use crate::Programs;
use crate::programs::root;

/// Lists the names of `programs`, which were built from `tree`. Flags, subcommands and settings
/// in `earlier` are tried too, because a program may accept more than its help shows.
#[must_use]
pub fn collect(programs: &Programs, tree: &Path, earlier: &[String]) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    command_line::collect(programs, tree, earlier, &mut names);
    server::collect(programs, &sources::routes(tree), &mut names);
    server::collect_security(programs, &mut names);
    server::collect_undo(programs, &mut names);
    server::collect_etcd(programs, &mut names);
    sources::collect(tree, &mut names);
    names
}

/// Lists the names of the programs under test, and tries those in `wanted` too.
#[must_use]
pub fn current(wanted: &[String]) -> BTreeSet<String> {
    collect(&Programs::current(), root(), wanted)
}

/// The names of `released` that `current` does not have.
#[must_use]
pub fn lost(released: &[String], current: &BTreeSet<String>) -> Vec<String> {
    let is_kept = |name: &String| current.contains(name) || has_wider_arity(name, current);
    released.iter().filter(|name| !is_kept(name)).cloned().collect()
}

/// The names that `exceptions.list` declares as removed on purpose.
///
/// # Panics
/// If one has no reason.
#[must_use]
pub fn exceptions() -> Vec<String> {
    let name = |line: String| match line.split_once(" | ") {
        Some((name, _reason)) => name.to_owned(),
        None => panic!("exceptions.list: write `NAME | REASON`, not `{line}`"),
    };
    read_list(&records().join("exceptions.list")).into_iter().map(name).collect()
}

/// Whether `name` is an arity, and the command accepts more numbers of words now. A negative arity
/// is a minimum.
fn has_wider_arity(name: &str, current: &BTreeSet<String>) -> bool {
    let Some((command, arity)) = name.split_once(" arity ") else { return false };
    let least = arity.parse::<i64>().map_or(0, i64::abs);
    (1..=least).any(|words| current.contains(&format!("{command} arity -{words}")))
}

/// Whether a JSON member exists only after recent activity, so that a test cannot rely on it.
pub(super) fn is_momentary(name: &str) -> bool {
    const LATENCIES: [&str; 4] = ["read", "write", "sync", "lock_wait"];
    const REPORTS: [&str; 5] =
        ["OVERVIEW: $.problems[]", ".reports.2", ".reports.3", ".round_trip_ms.", ".examples[]"];
    let is_within = |member: &&str| {
        name.contains(&format!(".{member}.")) || name.ends_with(&format!(".{member} is object"))
    };
    name.starts_with("json ")
        && (LATENCIES.iter().any(is_within) || REPORTS.iter().any(|part| name.contains(part)))
}

/// Adds the path of every key in `json`, with the type of its value.
pub(super) fn add_json(prefix: &str, json: &Json, names: &mut BTreeSet<String>) {
    let kind = match json {
        Json::Null => return,
        Json::Bool(_) => "boolean",
        Json::Number(_) => "number",
        Json::String(_) => "string",
        Json::Array(elements) => {
            elements.iter().for_each(|element| add_json(&format!("{prefix}[]"), element, names));
            "array"
        }
        Json::Object(fields) => {
            for (key, value) in fields {
                let path = format!("{prefix}.{key}");
                add_json(&path, value, names);
                names.insert(path);
            }
            "object"
        }
    };
    names.insert(format!("{prefix} is {kind}"));
}

#[cfg(test)]
mod tests {
    use super::lost;

    #[test]
    fn an_arity_may_only_get_wider() {
        let is_lost = |released: i32, current: i32| {
            let name = |arity| format!("command get arity {arity}");
            !lost(&[name(released)], &[name(current)].into()).is_empty()
        };
        for (released, current) in [(2, 2), (2, -2), (3, -2), (-3, -2)] {
            assert!(!is_lost(released, current), "{released} to {current}");
        }
        for (released, current) in [(2, 3), (-2, 2), (2, -3), (-2, -3)] {
            assert!(is_lost(released, current), "{released} to {current}");
        }
    }
}
