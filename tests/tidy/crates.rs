//! Rules about crates: what each may depend on, and that the stricter lints apply to the core.

use std::collections::{BTreeMap, BTreeSet};
use std::env;
use std::fs;
use std::process::Command;

use super::{Findings, files, required, root};

/// The core crates: they are deterministic, and know no clock, socket or runtime.
const CORE_CRATES: &[&str] = &[
    "warlock-data",
    "warlock-keyspace",
    "warlock-lua",
    "warlock-node",
    "warlock-paxos",
    "warlock-rdb",
    "warlock-resp",
    "warlock-room",
    "warlock-store",
    "warlock-wal",
];

/// Core crates that do without an operating system altogether.
const NO_STD_CRATES: &[&str] = &["warlock-errors", "warlock-paxos", "warlock-resp", "warlock-room"];

/// What a core crate must not even reach through others: clocks, sockets, random sources and
/// executors. (`rustix` in `warlock-wal` is how it reaches its disk.)
const FORBIDDEN_IN_CORE: &[&str] = &[
    "async-std",
    "chrono",
    "crossbeam-channel",
    "fastrand",
    "futures-executor",
    "getrandom",
    "instant",
    "mio",
    "rand",
    "rayon",
    "smol",
    "socket2",
    "tokio",
    "web-time",
];

/// The third-party libraries of each core crate. A new one can make replicas differ, so add it here
/// with the change that needs it, and say there why it is deterministic.
const CORE_LIBRARIES: &[(&str, &str)] = &[
    (
        "warlock-data",
        "hashbrown hex itoa memchr parking_lot prefetch-index quick_cache sha2 siphasher \
         smallvec subtle thiserror wincode xxhash-rust",
    ),
    (
        "warlock-keyspace",
        "hashbrown itoa memchr parking_lot prefetch-index sha1 smallvec wincode xxhash-rust",
    ),
    ("warlock-lua", "itoa libm memchr xxhash-rust"),
    // Without its default features, `time` is a calendar and has no clock.
    (
        "warlock-node",
        "base64 bytes dashmap hex hmac parking_lot serde serde_json sha2 subtle thiserror time \
         tracing xxhash-rust",
    ),
    ("warlock-paxos", "bytes thiserror wincode"),
    ("warlock-rdb", "crc thiserror"),
    // Only the reply parser of clients calls `redis-protocol`, for values of one line.
    ("warlock-resp", "itoa redis-protocol thiserror"),
    ("warlock-room", "bytes thiserror wincode"),
    (
        "warlock-store",
        "crc hashbrown hex itoa libm memchr parking_lot sha2 smallvec wincode xxhash-rust",
    ),
    ("warlock-wal", "bytes crc32c sha2 rustix thiserror"),
];

/// What a shipped crate must not reach through others either: (crate, forbidden, because).
const UNREACHABLE: &[(&str, &[&str], &str)] = &[
    (
        "warlock-client",
        &["warlock-data", "warlock-paxos", "warlock-wal"],
        "a client knows the public protocol and nothing else",
    ),
    (
        "warlock-apps",
        &["warlock-data", "warlock-node", "warlock-wal"],
        "the gateway and its applications are RESP clients of their node",
    ),
    (
        "warlock-gateway",
        &["mdns-sd", "tokio-tungstenite", "warlock-paxos"],
        "the systems that need them plug in from warlock-apps",
    ),
    (
        "warlock-etcd",
        &["warlock-data", "warlock-node", "warlock-paxos", "warlock-wal"],
        "the etcd API is a RESP client of its node",
    ),
    ("warlock-etcd", &["axum", "warlock-gateway"], "the two APIs compile in parallel"),
    (
        "warlock-admin",
        &["warlock-runtime"],
        "whatever an operator does to a cluster is public protocol",
    ),
    ("warlock-server", &["age", "object_store"], "no node links a cloud library"),
    ("warlock-admin", &["axum", "hyper", "warlock-etcd"], "it is only a client of etcd's API"),
];

/// One row of `cargo metadata`, as far as the rules need it.
pub(super) struct Package {
    pub(super) name: String,
    manifest: String,
    /// Normal and build dependencies.
    pub(super) dependencies: BTreeSet<String>,
    /// Dependencies taken with `*` or, for another crate of the project, not from the workspace.
    wildcards: Vec<String>,
}

#[test]
fn core_crates_use_only_listed_libraries() {
    let mut findings = Findings::default();
    let allowed: BTreeMap<&str, &str> = CORE_LIBRARIES.iter().copied().collect();
    for package in packages().iter().filter(|package| package.is_in_crates()) {
        let place = format!("crates/{}", package.name);
        let list = allowed.get(package.name.as_str()).unwrap_or(&"");
        for dependency in package.dependencies.iter().filter(|_| is_core(&package.name)) {
            if !is_core(dependency) && !list.split(' ').any(|it| it == dependency) {
                let advice = "use a listed library, or list it in tests/tidy/crates.rs";
                findings.add(&place, format!("depends on {dependency}: {advice}"));
            }
        }
        for wildcard in &package.wildcards {
            findings.add(&place, format!("{wildcard} = \"*\": take it from the workspace"));
        }
    }
    findings.assert_none();
}

#[test]
fn core_crates_cannot_reach_clocks_sockets_or_chance() {
    let mut findings = Findings::default();
    for name in CORE_CRATES {
        let reached = reachable(name);
        for forbidden in FORBIDDEN_IN_CORE.iter().filter(|it| reached.contains(**it)) {
            let advice = "make it an input, or turn the feature off that brings it";
            let how = format!("cargo tree --package {name} --edges normal --invert {forbidden}");
            findings.add(name, format!("reaches {forbidden}: {advice}; see `{how}`"));
        }
    }
    findings.assert_none();
}

#[test]
fn artefacts_see_only_the_public_protocol() {
    let mut findings = Findings::default();
    for (name, forbidden, because) in UNREACHABLE {
        let reached = reachable(name);
        for crate_name in forbidden.iter().filter(|it| reached.contains(**it)) {
            findings.add(name, format!("reaches {crate_name}: {because}"));
        }
    }
    findings.assert_none();
}

/// `cargo install` resolves each package alone. A crate with other features is compiled twice, and
/// so is everything that depends on it.
#[test]
fn warlock_admin_has_the_same_features_alone_and_beside_warlockd() {
    let features = |package| {
        let options = ["--edges=normal,build", "--prefix=none", "--format={p} {f}", "--locked"];
        let lines = cargo(&[&["tree", "--package", package], &options[..]].concat());
        lines.lines().map(|line| line.replace(" (*)", "")).collect::<BTreeSet<_>>()
    };
    let mut findings = Findings::default();
    for line in features("warlock-admin").difference(&features("warlock-server")) {
        findings.add(line, "it has more features beside warlockd: add them to warlock-admin");
    }
    findings.assert_none();
}

/// The test scripts select `warlock-server` beside the package that they test. A crate with other
/// features than in the workspace would be compiled twice.
#[test]
fn warlock_server_has_the_features_of_the_workspace() {
    let features = |selection| {
        let lines = cargo(&["tree", selection, "--prefix=none", "--format={p} {f}", "--locked"]);
        lines.lines().map(|line| line.replace(" (*)", "")).collect::<BTreeSet<_>>()
    };
    let mut findings = Findings::default();
    for line in features("--package=warlock-server").difference(&features("--workspace")) {
        let advice =
            "it has more features in the workspace: add a dev-dependency to warlock-server";
        findings.add(line, advice);
    }
    findings.assert_none();
}

#[test]
fn the_programs_have_no_code_for_tests() {
    let options = ["--edges=normal", "--prefix=none", "--format={p} {f}", "--locked"];
    let features = cargo(&[&["tree"], &options[..]].concat());
    assert!(features.contains("warlock-store") && features.contains("warlock-wal"));
    for name in ["conformance", "faulty-disk", "utoipa"] {
        assert!(!features.contains(name), "the default members have {name}");
    }
}

/// Cargo would never run such a test.
#[test]
fn a_library_without_a_test_program_has_no_unit_tests() {
    let (mut findings, files) = (Findings::default(), files());
    for manifest in files.iter().filter(|file| file.path.ends_with("/Cargo.toml")) {
        let text = manifest.text();
        let library = text.split("\n[").find(|section| section.starts_with("lib]"));
        if !library.is_some_and(|section| section.lines().any(|line| line == "test = false")) {
            continue;
        }
        let sources = manifest.path.replace("Cargo.toml", "src/");
        for file in files.iter().filter(|file| file.path.starts_with(&sources)) {
            if file.text().contains("#[test]") || file.text().contains("cfg(test)") {
                findings.add(&file.path, "move its tests into the folder tests/ of the crate");
            }
        }
    }
    findings.assert_none();
}

#[test]
fn pure_crates_need_no_operating_system() {
    let mut findings = Findings::default();
    for name in NO_STD_CRATES {
        let path = format!("crates/{name}/src/lib.rs");
        let text = required(&path);
        if !text.lines().any(|line| line == "#![no_std]") {
            findings.add(path, "write #![no_std] on a line of its own");
        }
    }
    findings.assert_none();
}

/// Clippy reads the nearest `clippy.toml` and merges nothing, so the stricter file must be
/// there, with the same bans everywhere, and must repeat the general one.
#[test]
fn core_crates_have_the_stricter_lints() {
    let mut findings = Findings::default();
    let general = required("clippy.toml");
    let strict = required("crates/warlock-paxos/clippy.toml");
    for line in general.lines().filter(|line| !strict.contains(*line)) {
        findings.add("crates/warlock-paxos/clippy.toml", format!("repeat `{line}`"));
    }
    let bans = ["Instant::now", "SystemTime::now", "thread::spawn", "HashMap", "RandomState"];
    for ban in bans.iter().filter(|ban| !strict.contains(**ban)) {
        findings.add("crates/warlock-paxos/clippy.toml", format!("forbid {ban} again"));
    }
    for name in CORE_CRATES {
        let path = format!("crates/{name}/clippy.toml");
        let own = required(&path);
        for line in strict.lines().filter(|line| !line.starts_with('#') && !own.contains(*line)) {
            findings.add(&path, format!("repeat `{line}`"));
        }
    }
    findings.assert_none();
}

#[test]
fn every_member_takes_the_lints_of_the_workspace() {
    let mut findings = Findings::default();
    for package in packages() {
        if !required(&package.manifest).contains("[lints]\nworkspace = true\n") {
            findings.add(package.manifest, "add [lints] with workspace = true");
        }
    }
    findings.assert_none();
}

#[test]
fn every_directory_of_crates_is_a_member() {
    let mut findings = Findings::default();
    let members: BTreeSet<String> = packages().into_iter().map(|package| package.name).collect();
    for entry in fs::read_dir(root().join("crates")).expect("crates/ can be read") {
        let name = entry.expect("an entry can be read").file_name().into_string();
        let name = name.expect("crate names are UTF-8");
        let has = |manifest: &str| root().join("crates").join(&name).join(manifest).is_file();
        let manifests = ["package.json", "pyproject.toml", "go.mod", "pom.xml"];
        let is_other = name == "README.md" || manifests.into_iter().any(has);
        if !members.contains(&name) && !is_other {
            findings.add(format!("crates/{name}"), "add it to the workspace, or delete it");
        }
    }
    findings.assert_none();
}

impl Package {
    fn is_in_crates(&self) -> bool {
        root().join("crates").join(&self.name).is_dir()
    }
}

/// Whether a crate is deterministic.
pub(super) fn is_core(name: &str) -> bool {
    CORE_CRATES.contains(&name) || name == "warlock-errors"
}

/// The members of the workspace.
pub(super) fn packages() -> Vec<Package> {
    let text = cargo(&["metadata", "--no-deps", "--format-version=1", "--locked"]);
    let metadata: serde_json::Value = serde_json::from_str(&text).expect("metadata is JSON");
    let packages = metadata["packages"].as_array().expect("metadata lists packages");
    packages.iter().map(package).collect()
}

fn package(value: &serde_json::Value) -> Package {
    let text = |value: &serde_json::Value| value.as_str().unwrap_or_default().to_owned();
    let dependencies = value["dependencies"].as_array().expect("a package has dependencies");
    let shipped = dependencies.iter().filter(|it| it["kind"] != "dev");
    let wild = dependencies.iter().filter(|it| it["req"] == "*" && it["path"].is_null());
    Package {
        name: text(&value["name"]),
        manifest: text(&value["manifest_path"]),
        dependencies: shipped.map(|it| text(&it["name"])).collect(),
        wildcards: wild.map(|it| text(&it["name"])).collect(),
    }
}

/// Every crate that `name` links, itself included. Features are resolved for this crate alone,
/// so what another member turns on does not blur the answer.
fn reachable(name: &str) -> BTreeSet<String> {
    let edges = "--edges=normal,no-proc-macro";
    let format = "--format={p}";
    let arguments = ["tree", "--package", name, edges, "--prefix=none", format, "--locked"];
    let lines = cargo(&arguments);
    lines.lines().filter_map(|line| line.split(' ').next()).map(str::to_owned).collect()
}

fn cargo(arguments: &[&str]) -> String {
    let program = env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let output = Command::new(program)
        .args(arguments)
        .current_dir(root())
        .output()
        .expect("cargo can be started");
    let problem = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "cargo {}: {problem}", arguments.join(" "));
    String::from_utf8(output.stdout).expect("cargo writes UTF-8")
}

mod tests {
    use super::{packages, reachable};

    /// The rules above pass when nothing is found, so looking must be known to find.
    #[test]
    fn what_others_bring_is_reached_and_what_tests_need_is_not() {
        let reached = reachable("warlock-client");
        for name in ["bytes", "mio", "tokio", "warlock-client"] {
            assert!(reached.contains(name), "{name}");
        }
        assert!(!reachable("warlock-resp").contains("proptest"));
        let client = packages().into_iter().find(|package| package.name == "warlock-client");
        assert!(client.is_some_and(|client| client.dependencies.contains("tokio")));
    }
}
