//! Checks the Rust interfaces by compiling code that was generated from each release.
//!
//! A recorded line is the name of an item and, after a tab, Rust code that uses the item in every
//! way that the release allowed. `tests/releases/rust_api.py` writes these lines.

use std::collections::BTreeMap;
use std::env;
use std::fs;
use std::path::Path;
use std::process::Command;

use serde_json::Value as Json;
use tempfile::TempDir;

use super::records;
use crate::machine::run_ok;
use crate::programs::{build_report, cargo};

/// The client, and the crate that defines some of the types that it exports.
const CRATES: [&str; 2] = ["warlock_client", "warlock_resp"];
/// Libraries whose types appear in those interfaces.
const LIBRARIES: [&str; 2] = ["bytes", "tokio"];

/// Generates the lines for the sources of a release.
pub(super) fn record(sources: &Path) -> Vec<String> {
    // A build directory of its own: RUSTC_BOOTSTRAP would invalidate the shared dependencies.
    let mut command = cargo();
    command.current_dir(sources).env("CARGO_TARGET_DIR", sources.join("target"));
    // Only unstable rustdoc writes JSON. Checking the recorded lines needs no unstable feature.
    command.env("RUSTC_BOOTSTRAP", CRATES.join(","));
    command.env("RUSTDOCFLAGS", "-Z unstable-options --output-format json");
    command.args(["doc", "--locked", "--no-deps", "--lib"]);
    for name in CRATES {
        command.args(["--package", &name.replace('_', "-")]);
    }
    assert!(command.status().is_ok_and(|status| status.success()), "cargo doc failed");
    let lines = run_ok("python3", &[records().join("rust_api.py"), sources.join("target/doc")]);
    lines.lines().map(str::to_owned).collect()
}

/// Compiles the recorded lines against the crates under test, and describes each that fails.
///
/// # Panics
/// If the compiler fails for another reason.
#[must_use]
pub fn lost(recorded: &[String]) -> Vec<String> {
    let externs = externs();
    let split = |line| str::split_once(line, '\t').expect("a name and code");
    let mut items: Vec<(&str, &str)> = recorded.iter().map(|line| split(line.as_str())).collect();
    let mut lost = Vec::new();
    // An error in an early phase of the compiler hides those of later phases.
    loop {
        let errors = compile(&items, &externs);
        if errors.is_empty() {
            lost.sort();
            return lost;
        }
        for (index, message) in errors.into_iter().rev() {
            lost.push(format!("rust {}: {message}", items.remove(index).0));
        }
    }
}

/// The first error of each item that has one, by its index.
fn compile(items: &[(&str, &str)], externs: &[String]) -> BTreeMap<usize, String> {
    let directory = TempDir::new().expect("a directory can be made");
    let lines = items.iter().map(|(_, code)| format!("const _: () = {{ {code} }};\n"));
    fs::write(directory.path().join("uses.rs"), lines.collect::<String>())
        .expect("a file can be written");
    let output = Command::new(env::var_os("RUSTC").unwrap_or_else(|| "rustc".into()))
        .args(["--edition=2024", "--crate-type=lib", "--emit=metadata", "--cap-lints=allow"])
        .arg("--error-format=short")
        .args(externs)
        .arg("--out-dir")
        .args([directory.path(), &directory.path().join("uses.rs")])
        .output()
        .expect("rustc can be started");
    let said = String::from_utf8_lossy(&output.stderr);
    let mut errors = BTreeMap::new();
    for line in said.lines() {
        let place = line.split_once("uses.rs:").and_then(|(_, rest)| rest.split_once(':'));
        if let Some((number, rest)) = place
            && let (Ok(number), Some((_, message))) =
                (number.parse::<usize>(), rest.split_once(' '))
        {
            errors.entry(number - 1).or_insert_with(|| message.to_owned());
        }
    }
    assert!(output.status.success() || !errors.is_empty(), "rustc failed: {said}");
    errors
}

/// The arguments that give rustc the compiled crates of this workspace.
fn externs() -> Vec<String> {
    let report = build_report();
    let messages = serde_json::Deserializer::from_slice(&report).into_iter::<Json>();
    let mut arguments = Vec::new();
    for message in messages.map_while(Result::ok).filter(|it| it["executable"].is_null()) {
        let name = message["target"]["name"].as_str().unwrap_or_default();
        for file in message["filenames"].as_array().into_iter().flatten().filter_map(Json::as_str) {
            // Cargo gives each crate a directory of its own.
            let directory = Path::new(file).parent().expect("a file is in a directory");
            arguments.push(format!("-Ldependency={}", directory.display()));
            if CRATES.contains(&name) || LIBRARIES.contains(&name) {
                arguments.push(format!("--extern={name}={file}"));
            }
        }
    }
    arguments
}
