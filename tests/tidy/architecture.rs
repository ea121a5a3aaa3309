//! The table and the graph of crates in the architecture page agree with `cargo metadata`.

use std::collections::{BTreeMap, BTreeSet};

use super::crates::{is_core, packages};
use super::{Findings, required, root};

const PAGE: &str = "docs/internals/architecture.md";

/// The graph omits this crate, because most crates use it.
const UBIQUITOUS: &str = "warlock-errors";

/// Each member of the workspace, with the members that it uses outside its tests.
type Dependencies = BTreeMap<String, BTreeSet<String>>;

/// A crate, and a crate that it uses.
type Arrow = (String, String);

/// One package in the table of crates.
struct Row<'a> {
    name: &'a str,
    kind: &'a str,
    /// The crates in the column "must not use".
    forbidden: Vec<&'a str>,
}

#[test]
fn the_table_of_crates_matches_the_workspace() {
    check_table(&required(PAGE), &workspace()).assert_none();
}

#[test]
fn the_graph_of_crates_matches_the_workspace() {
    check_graph(&required(PAGE), &workspace()).assert_none();
}

fn check_table(page: &str, members: &Dependencies) -> Findings {
    let (mut findings, rows) = (Findings::default(), table(page));
    for name in members.keys().filter(|name| !rows.iter().any(|row| row.name == *name)) {
        findings.add(PAGE, format!("add a row for {name} to the table of crates"));
    }
    let test_only = test_only_crates(&rows);
    for Row { name, kind, forbidden } in &rows {
        // The packages of other languages have a folder, but are not members.
        if !members.contains_key(*name) && !root().join("crates").join(name).is_dir() {
            findings.add(PAGE, format!("{name} does not exist: delete its row"));
        }
        if (*kind == "core") != is_core(name) {
            findings.add(PAGE, format!("{name} is not {kind}: see CORE_CRATES in the tidy tests"));
        }
        let used = reachable(members, name);
        for other in forbidden {
            if !members.contains_key(*other) {
                findings.add(PAGE, format!("{other} does not exist: correct the row of {name}"));
            } else if used.contains(other) {
                findings.add(PAGE, format!("{name} uses {other}: correct the crate or its row"));
            }
        }
        for other in used.intersection(&test_only).filter(|_| !test_only.contains(name)) {
            findings.add(PAGE, format!("{name} uses {other}, which is listed as test-only"));
        }
    }
    findings
}

/// The graph must be the transitive reduction of the dependencies among the crates that ship.
fn check_graph(page: &str, members: &Dependencies) -> Findings {
    let test_only = test_only_crates(&table(page));
    let mut expected = BTreeSet::new();
    for (from, used) in members.iter().filter(|(name, _)| !test_only.contains(name.as_str())) {
        let implied = BTreeSet::from_iter(used.iter().flat_map(|name| reachable(members, name)));
        let direct = used.iter().filter(|to| *to != UBIQUITOUS && !implied.contains(to.as_str()));
        expected.extend(direct.map(|to| (from.clone(), to.clone())));
    }
    let (mut findings, drawn) = (Findings::default(), arrows(page));
    for (from, to) in expected.difference(&drawn) {
        findings.add(PAGE, format!("add the arrow from {from} to {to}"));
    }
    for (from, to) in drawn.difference(&expected) {
        findings.add(PAGE, format!("delete the arrow from {from} to {to}: it is false or implied"));
    }
    findings
}

fn workspace() -> Dependencies {
    let mut members =
        Dependencies::from_iter(packages().into_iter().map(|it| (it.name, it.dependencies)));
    let names = BTreeSet::from_iter(members.keys().cloned());
    for used in members.values_mut() {
        used.retain(|name| names.contains(name));
    }
    members
}

/// The members that `name` uses, directly or through other members.
fn reachable<'a>(members: &'a Dependencies, name: &str) -> BTreeSet<&'a str> {
    let mut reached = BTreeSet::new();
    let mut pending = Vec::from_iter(members.get(name).into_iter().flatten());
    while let Some(next) = pending.pop() {
        if reached.insert(next.as_str()) {
            pending.extend(&members[next]);
        }
    }
    reached
}

fn test_only_crates<'a>(rows: &[Row<'a>]) -> BTreeSet<&'a str> {
    rows.iter().filter(|row| row.kind == "test-only").map(|row| row.name).collect()
}

fn table(page: &str) -> Vec<Row<'_>> {
    let lines = page.lines().skip_while(|line| !line.starts_with("| crate | kind |")).skip(2);
    let mut rows = Vec::new();
    for line in lines.take_while(|line| line.starts_with('|')) {
        let cells = Vec::from_iter(line.split('|').map(str::trim));
        let ["", names, kind, _, forbidden, ""] = cells[..] else {
            panic!("{PAGE}: give this row four cells: {line}");
        };
        for name in crate_names(names) {
            rows.push(Row { name, kind, forbidden: crate_names(forbidden).collect() });
        }
    }
    rows
}

fn crate_names(cell: &str) -> impl Iterator<Item = &str> {
    cell.split('`').skip(1).step_by(2).filter(|span| span.starts_with("warlock-"))
}

/// Reads the Mermaid graph of the section "Crates", whose lines look like `a --> b & c --> d`.
fn arrows(page: &str) -> BTreeSet<Arrow> {
    let section = page.lines().skip_while(|line| *line != "## Crates");
    let graph = section.skip_while(|line| *line != "```mermaid").take_while(|line| *line != "```");
    // A label in brackets may follow the name of a node.
    let name = |node: &str| {
        let id = node.split_once('(').map_or(node, |(id, _)| id);
        format!("warlock-{}", id.trim())
    };
    let mut arrows = BTreeSet::new();
    for line in graph {
        for (sources, targets) in line.split("-->").zip(line.split("-->").skip(1)) {
            for from in sources.split('&') {
                arrows.extend(targets.split('&').map(|to| (name(from), name(to))));
            }
        }
    }
    arrows
}

mod tests {
    use super::{Dependencies, Findings, check_graph, check_table};

    const EXAMPLE: &str = "## Crates
```mermaid
    admin([warlock-admin]) --> node --> wal & resp
```
| crate | kind | contents | must not use |
|---|---|---|---|
| `warlock-admin` | shipped | a tool | `warlock-sim` |
| `warlock-node` | core | a node | clocks |
| `warlock-wal`, `warlock-resp` | core | formats | `warlock-node`, `std` |
| `warlock-sim` | test-only | a simulator | |
";

    /// What `check` finds in the example once `from` is replaced by `to`.
    fn findings(check: fn(&str, &Dependencies) -> Findings, from: &str, to: &str) -> String {
        let full = |name: &str| format!("warlock-{name}");
        let members = [
            ("admin", "node wal"),
            ("node", "wal resp"),
            ("wal", ""),
            ("resp", ""),
            ("sim", "wal"),
        ]
        .map(|(name, used)| (full(name), used.split_whitespace().map(full).collect()));
        check(&EXAMPLE.replace(from, to), &members.into()).0.join("\n")
    }

    #[test]
    fn a_wrong_table_is_found() {
        assert_eq!(findings(check_table, "", ""), "");
        for (from, to, expected) in [
            (", `warlock-resp`", "", "add a row for warlock-resp"),
            ("`warlock-admin`", "`warlock-gone`", "warlock-gone does not exist: delete"),
            ("tool | `warlock-sim`", "tool | `warlock-gone`", "correct the row of warlock-admin"),
            ("tool | `warlock-sim`", "tool | `warlock-resp`", "warlock-admin uses warlock-resp"),
            ("shipped", "core", "warlock-admin is not core"),
            ("core | a node", "test-only | a node", "warlock-node, which is listed as test-only"),
        ] {
            let found = findings(check_table, from, to);
            assert!(found.contains(expected), "{expected}: {found}");
        }
    }

    #[test]
    fn a_wrong_arrow_is_found() {
        assert_eq!(findings(check_graph, "", ""), "");
        for (from, to, expected) in [
            (" & resp", "", "add the arrow from warlock-node to warlock-resp"),
            ("& resp", "& resp & sim", "delete the arrow from warlock-node to warlock-sim"),
            ("& resp", "& resp\nadmin --> wal", "delete the arrow from warlock-admin to"),
        ] {
            let found = findings(check_graph, from, to);
            assert!(found.contains(expected), "{expected}: {found}");
        }
    }
}
