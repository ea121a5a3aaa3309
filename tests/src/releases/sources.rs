//! Names that a running program cannot list: they are read from its sources.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

/// The crates that write replies.
const REPLYING: &[&str] =
    &["daemon", "data", "keyspace", "node", "resp", "runtime", "server", "settings", "store"];
/// Files and directories that hold test code.
const TEST_CODE: [&str; 6] =
    ["tests", "tests.rs", "conformance", "conformance.rs", "mutants.rs", "testing.rs"];

/// Words in capitals that begin texts which are not replies.
const NOT_ERRORS: [&str; 7] = ["HOME", "HTTP", "PEM", "POSIX", "REPLICAOF", "RESP", "TLS"];

/// Adds error prefixes, error codes, gRPC methods and environment variables. `names` must have the
/// commands.
pub(super) fn collect(tree: &Path, names: &mut BTreeSet<String>) {
    for line in code(tree, &[REPLYING, &["errors"]].concat()) {
        for literal in line.split('"').skip(1).step_by(2) {
            let Some((word, rest)) = literal.trim_start_matches('-').split_once(' ') else {
                continue;
            };
            let is_prefix = word.len() >= 3 && word.bytes().all(|byte| byte.is_ascii_uppercase());
            if is_prefix
                && !NOT_ERRORS.contains(&word)
                && !rest.is_empty()
                && !is_command_word(word, names)
            {
                names.insert(format!("error {word}"));
            }
        }
    }
    // A row of the catalogue of errors has the form `Variant = "code" => "remedy"`.
    for line in code(tree, &["errors"]).iter().filter(|line| line.contains("\" =>")) {
        names.extend(line.split('"').nth(1).map(|code| format!("error-code {code}")));
    }
    names.extend(etcd_paths(tree).0.iter().map(|method| format!("grpc {method}")));
    for line in code(tree, &[REPLYING, &["admin"]].concat()) {
        for call in ["env::var(\"", "env::var_os(\"", ".env(\"", "password_in(\""] {
            names.extend(argument(&line, call).map(|name| format!("variable {name}")));
        }
    }
}

/// The paths that the HTTP server has handlers for.
pub(super) fn routes(tree: &Path) -> BTreeSet<String> {
    let lines = code(tree, &["runtime", "server"]);
    lines.iter().filter_map(|line| argument(line, ".route(\"")).map(str::to_owned).collect()
}

/// The gRPC methods of the etcd API, and its JSON routes below `/v3/`.
pub(super) fn etcd_paths(tree: &Path) -> (BTreeSet<String>, BTreeSet<String>) {
    let lines = code(tree, &["etcd"]);
    // A row of the table of routes has the form `("/etcdserverpb.KV/Put", &["kv/put"], ...`.
    let rows = lines.iter().filter(|it| argument(it, "(\"/").is_some_and(|it| it.contains("pb.")));
    let literals = rows.flat_map(|row| row.split('"').skip(1).step_by(2));
    literals.map(str::to_owned).partition(|path| path.starts_with('/'))
}

/// Whether `word` is a command, a subcommand or an option: those begin usage texts.
fn is_command_word(word: &str, names: &BTreeSet<String>) -> bool {
    let ends = [format!(" {}", word.to_lowercase()), format!("|{}", word.to_lowercase())];
    let option = format!(" option {word}");
    let mut commands = names.iter().filter(|name| name.starts_with("command "));
    commands.any(|name| ends.iter().chain([&option]).any(|end| name.ends_with(end)))
}

fn argument<'a>(line: &'a str, call: &str) -> Option<&'a str> {
    line.split_once(call)?.1.split('"').next()
}

/// The lines of these crates, without comments and tests.
fn code(tree: &Path, crates: &[&str]) -> Vec<String> {
    let mut lines = Vec::new();
    let mut paths: Vec<_> =
        crates.iter().map(|name| tree.join(format!("crates/warlock-{name}/src"))).collect();
    while let Some(path) = paths.pop() {
        if TEST_CODE.iter().any(|name| path.ends_with(name)) {
            continue;
        }
        if path.is_dir() {
            let entries = fs::read_dir(&path).expect("a directory can be read").flatten();
            paths.extend(entries.map(|entry| entry.path()));
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            let text = fs::read_to_string(&path).expect("a source file can be read");
            let shipped = text.lines().take_while(|line| !line.ends_with("mod tests {"));
            let is_code = |line: &&str| !line.trim_start().starts_with("//");
            lines.extend(shipped.filter(is_code).map(str::to_owned));
        }
    }
    lines
}
