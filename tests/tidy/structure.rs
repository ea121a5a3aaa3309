//! Rules about structure: the layers of a crate, and cycles of imports.

use std::collections::{BTreeMap, BTreeSet};

use super::tokens::blank_comments_and_strings;
use super::{Findings, SourceFile, files};

/// The top-level modules of each layered crate, highest first. A module may import only the modules
/// after it.
const LAYERS: &[(&str, &str)] = &[
    ("admin", "shared commands import cluster machine output cli manual"),
    ("apps", "routes registry local rooms yjs objects sockets process limits description"),
    ("archive", "commands archiver restore catalog store format cli time limits"),
    ("bridge", "listener auth link problem places budget limits"),
    ("etcd", "server services watches commands seats host status limits"),
    (
        "gateway",
        "server console routes logins feeds parameters text json limits declare description \
         fuzzing",
    ),
    (
        "node",
        "assembly host client cluster snapshot apply health api scheduler statistics access \
         status limits util",
    ),
    ("paxos", "invariants node leader acceptor replica role wire membership base mutants"),
    ("room", "room status member presence outbox ledger wire event limits"),
    ("daemon", "cli daemon security cluster first_release unit"),
    ("runtime", "runtime gateway http resp peer tls keyring backend metrics process"),
    ("store", "conformance apply commands"),
    ("keyspace", "features snapshot keyspace"),
    ("data", "storage access log value base"),
    ("wal", "log snapshot undo identity disk error layout limits"),
];

/// Sibling modules that may import each other.
const CYCLE_MAX: usize = 4;

#[test]
fn imports_point_to_lower_layers() {
    let mut findings = Findings::default();
    let files = files();
    for (name, layers) in LAYERS {
        let source = format!("crates/warlock-{name}/src/");
        let layers: Vec<&str> = layers.split(' ').collect();
        for file in files.iter().filter(|file| is_shipped(file)) {
            let Some(path) = file.path.strip_prefix(&source) else { continue };
            let module = path.split(['/', '.']).next().expect("split gives at least one part");
            if ["lib", "main"].contains(&module) {
                continue;
            }
            let Some(level) = layers.iter().position(|layer| *layer == module) else {
                findings.add(&file.path, format!("add `{module}` to LAYERS, or move the file"));
                continue;
            };
            let depth = path.matches('/').count() + usize::from(!path.ends_with("/mod.rs"));
            for import in imports(&shipped_code(&file.text()), depth) {
                if !layers[level..].contains(&import.as_str()) {
                    let advice = format!("`{import}` is no layer below `{module}`: move it down");
                    findings.add(&file.path, advice);
                }
            }
        }
    }
    findings.assert_none();
}

#[test]
fn import_cycles_are_short() {
    let mut findings = Findings::default();
    let mut graph = BTreeMap::<(String, String), BTreeSet<String>>::new();
    let is_product = |path: &str| {
        path.starts_with("crates/") && !path.contains("-sim/") && !path.contains("-checkers/")
    };
    for file in files().iter().filter(|file| is_shipped(file) && is_product(&file.path)) {
        let Some((package, path)) = file.path.split_once("/src/") else { continue };
        let path = path.trim_end_matches(".rs").trim_end_matches("/mod");
        let (modules, code) = (Vec::from_iter(path.split('/')), shipped_code(&file.text()));
        for (depth, module) in modules.iter().enumerate() {
            let parent = String::from_iter(modules[..depth].iter().map(|it| format!("{it}::")));
            let roots = [format!("crate::{parent}"), "super::".repeat(modules.len() - depth)];
            let siblings = graph.entry((format!("{package}: {parent}"), (*module).to_owned()));
            siblings.or_default().extend(names_below(&code, roots));
        }
    }
    let reached = |parent: &String, start: &String| {
        let (mut seen, mut open) = (BTreeSet::new(), vec![start.clone()]);
        while let Some(module) = open.pop() {
            let next = graph.get(&(parent.clone(), module)).into_iter().flatten();
            open.extend(next.filter(|it| seen.insert((*it).clone())).cloned());
        }
        seen
    };
    for (parent, module) in graph.keys() {
        let mut cycle = reached(parent, module);
        cycle.retain(|other| reached(parent, other).contains(module));
        if cycle.len() > CYCLE_MAX && cycle.first() == Some(module) {
            findings.add(parent, format!("{cycle:?} import each other: move what they share down"));
        }
    }
    findings.assert_none();
}

fn is_shipped(file: &SourceFile) -> bool {
    file.extension() == "rs" && !file.path.contains("/tests/") && file.name() != "tests.rs"
}

/// The code of a file without comments, strings and the test module at its end.
fn shipped_code(text: &str) -> String {
    let mut code = blank_comments_and_strings(text);
    code.truncate(code.find("#[cfg(test)]\nmod tests {").unwrap_or(code.len()));
    code
}

/// The names that `code` takes from the root of its crate, which is `depth` modules above it.
fn imports(code: &str, depth: usize) -> BTreeSet<String> {
    names_below(code, ["crate::".to_owned(), "super::".repeat(depth)])
}

/// The names that `code` takes from a module, which it may call by either of these `roots`.
fn names_below(code: &str, roots: [String; 2]) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for root in roots {
        for (position, _) in code.match_indices(&root) {
            // A macro's `$crate::` is resolved where the macro is used.
            if !code[..position].ends_with(|it: char| it.is_alphanumeric() || "_:$".contains(it)) {
                names.extend(first_segments(&code[position + root.len()..]).map(str::to_owned));
            }
        }
    }
    names
}

/// The first segment of a path, or of each path in a group such as `{a::b, c::{d, e}}`.
fn first_segments(path: &str) -> impl Iterator<Item = &str> {
    let paths = path.strip_prefix('{').map_or_else(|| vec![path], list_items);
    paths.into_iter().map(identifier).filter(|name| !name.is_empty())
}

/// The comma-separated items of a list, up to the bracket that closes it.
fn list_items(list: &str) -> Vec<&str> {
    let (mut items, mut start, mut depth) = (Vec::new(), 0, 0);
    for (position, character) in list.char_indices() {
        match character {
            '{' | '(' | '[' => depth += 1,
            '}' | ')' | ']' if depth > 0 => depth -= 1,
            ',' | '}' if depth == 0 => {
                items.push(list[start..position].trim());
                start = position + 1;
                if character == '}' {
                    break;
                }
            }
            _ => {}
        }
    }
    items
}

fn identifier(text: &str) -> &str {
    &text[..text.find(|it: char| !it.is_alphanumeric() && it != '_').unwrap_or(text.len())]
}

#[test]
fn imports_are_found_in_every_form() {
    let code = "use crate::a::X; use crate::{b::{Y, z}, c}; crate::d::f(); super::super::e::W; \
                super::sibling::V; other_crate::g; $crate::h; pub(crate) fn i() {}";
    assert_eq!(Vec::from_iter(imports(code, 2)), ["a", "b", "c", "d", "e"]);
}
