//! Rules about documents, transcripts and executable files.

use std::collections::BTreeSet;
use std::os::unix::fs::PermissionsExt;

use super::{Findings, files, required, root};

/// The only documents outside `docs/`. All of them must exist.
const DOCUMENTS: &[&str] = &[
    "CHANGELOG.md",
    "CONTRIBUTING.md",
    "README.md",
    "crates/README.md",
    "crates/warlock-client/README.md",
    "tests/README.md",
];

/// Longest script, in lines. The longest drive a compiler with flags that cargo does not know.
const SCRIPT_LINES_MAX: usize = 120;

/// What a script starts with, so that a failed step is never passed over.
const SCRIPT_HEAD: &str = "#!/usr/bin/env bash\n";
const SCRIPT_STRICT: &str = "set -o errexit -o nounset -o pipefail";

#[test]
fn pages_are_under_docs() {
    let mut findings = Findings::default();
    for file in files().iter().filter(|file| file.extension() == "md") {
        if !file.path.starts_with("docs/") && !DOCUMENTS.contains(&file.path.as_str()) {
            findings.add(&file.path, "move it to a page under docs/, or into rustdoc");
        }
    }
    for path in DOCUMENTS.iter().filter(|path| !root().join(path).is_file()) {
        findings.add(path, "missing: write it");
    }
    findings.assert_none();
}

#[test]
fn documents_have_one_title() {
    let mut findings = Findings::default();
    for file in files().iter().filter(|file| file.extension() == "md") {
        let mut in_code = false;
        let mut titles = 0;
        for line in file.text().lines() {
            in_code ^= line.trim_start().starts_with("```");
            titles += usize::from(!in_code && line.starts_with("# "));
        }
        if in_code {
            findings.add(&file.path, "close the last code block");
        }
        if titles != 1 {
            findings.add(&file.path, format!("{titles} titles: keep exactly one `# ` line"));
        }
    }
    findings.assert_none();
}

#[test]
fn only_scripts_are_executable() {
    let mut findings = Findings::default();
    for file in files() {
        let metadata = file.location.metadata().expect("a listed file has metadata");
        let executable = metadata.permissions().mode() & 0o111 != 0;
        let script_place = file.path.starts_with("scripts/") || file.path.starts_with(".ci/");
        let script = script_place && matches!(file.extension(), "" | "sh");
        if executable && !script_place {
            findings.add(&file.path, "chmod -x, or move it to scripts/");
        } else if !executable && script {
            findings.add(&file.path, "chmod +x, or move it out of scripts/");
        }
    }
    findings.assert_none();
}

#[test]
fn scripts_are_short_and_strict() {
    let mut findings = Findings::default();
    for file in files() {
        let text = file.text();
        if !(file.path.starts_with("scripts/") || file.path.starts_with(".ci/"))
            || !text.starts_with("#!")
            || !text.lines().next().is_some_and(|line| line.contains("sh"))
        {
            continue;
        }
        let lines = text.lines().count();
        if lines >= SCRIPT_LINES_MAX {
            let advice = format!("{lines} lines: below {SCRIPT_LINES_MAX}, move work into Rust");
            findings.add(&file.path, advice);
        }
        if !text.starts_with(SCRIPT_HEAD) || !text.contains(SCRIPT_STRICT) {
            findings.add(&file.path, format!("start with {SCRIPT_HEAD:?} and {SCRIPT_STRICT:?}"));
        }
    }
    findings.assert_none();
}

/// A check that no suite runs stops working unnoticed.
#[test]
fn every_stage_is_run_by_a_script() {
    let mut findings = Findings::default();
    let scripts = Vec::from_iter(files().into_iter().filter(|it| it.path.starts_with("scripts/")));
    for stage in scripts.iter().filter(|file| file.path.starts_with("scripts/stages/")) {
        let runs_it = |line: &str| !line.starts_with('#') && line.contains(&stage.path);
        if !scripts.iter().any(|it| it.path != stage.path && it.text().lines().any(runs_it)) {
            findings.add(&stage.path, "run it from scripts/test-full, or delete it");
        }
    }
    findings.assert_none();
}

/// A transcript that no runner reads proves nothing and looks as if it did.
#[test]
fn transcripts_are_read_and_tell_a_story() {
    let mut findings = Findings::default();
    let files = files();
    for transcript in files.iter().filter(|file| file.extension() == "txt" && !file.is_tidy()) {
        let Some((base, inside)) = transcript.path.split_once("tests/") else {
            continue;
        };
        let Some((directory, name)) = inside.rsplit_once('/') else {
            continue;
        };
        let prefix = format!("{base}tests/");
        let folder = directory.rsplit('/').next().expect("rsplit gives at least one part");
        let read = files.iter().any(|file| {
            let runner = file.extension() == "rs" && file.path.starts_with(&prefix);
            runner && {
                let text = file.text();
                text.contains(name) || (text.contains("read_dir") && text.contains(folder))
            }
        });
        if !read {
            findings.add(&transcript.path, "let a test read it, or delete it");
        }
        if !transcript.text().starts_with("# ") {
            findings.add(&transcript.path, "start with its story: lines that begin with `# `");
        }
    }
    findings.assert_none();
}

#[test]
fn changelog_has_an_open_entry() {
    let changelog = required("CHANGELOG.md");
    let first = changelog.lines().find(|line| line.starts_with("## "));
    let open = first.is_some_and(|heading| heading.contains("nreleased"));
    assert!(open, "CHANGELOG.md: start with an entry such as `## 0.2.0 (unreleased)`");
}

/// The names of all Rust functions.
fn functions() -> BTreeSet<String> {
    let sources = files().into_iter().filter(|file| file.extension() == "rs");
    let text = String::from_iter(sources.map(|file| file.text()));
    text.split("fn ").filter_map(|it| it.split('(').next()).map(str::to_owned).collect()
}

#[test]
fn the_slow_tests_exist() {
    let (mut findings, functions) = (Findings::default(), functions());
    for test in required("tests/slow.list").lines().filter(|it| it.starts_with(char::is_lowercase))
    {
        if !functions.contains(test.rsplit("::").next().unwrap()) {
            findings.add("tests/slow.list", format!("{test} is gone: rename or remove it"));
        }
    }
    findings.assert_none();
}

#[test]
fn the_tutorial_shows_code_that_compiles() {
    const PAGE: &str = "docs/internals/commands.md";
    let modules = ["warlock-store/src/commands", "warlock-node/src/client/commands"];
    let compiled = modules.map(|it| required(&format!("crates/{it}/tutorial.rs"))).concat();
    let joined = |text: &str| text.split_whitespace().collect::<String>();
    let (page, compiled) = (required(PAGE), joined(&compiled));
    let blocks = page.split("```rust").skip(1).filter_map(|rest| rest.split("```").next());
    // That test needs the command in the table.
    let blocks = blocks.filter(|block| !block.contains("#[test]"));
    let is_call =
        |it: &&str| it.starts_with("scope.") || (it.starts_with("call.") && *it != "call.rs");
    let calls = page.split('`').filter(is_call).filter_map(|span| span.split('(').next());
    let shown: Vec<&str> = blocks.chain(calls).collect();
    assert!(shown.len() > 4, "{PAGE} has two rows, two functions and some calls");
    let mut findings = Findings::default();
    for code in shown.into_iter().filter(|code| !compiled.contains(&joined(code))) {
        findings.add(PAGE, format!("no tutorial.rs has this: {code}"));
    }
    findings.assert_none();
}

#[test]
fn the_tests_of_lifetimes_exist() {
    const PAGE: &str = "docs/internals/lifetimes.md";
    let (mut findings, functions, page) = (Findings::default(), functions(), required(PAGE));
    let scripts = files().into_iter().filter(|file| file.path.ends_with(".test.js"));
    let scripts = String::from_iter(scripts.map(|file| file.text()));
    let tables = page.split("\n\n").filter(|it| it.starts_with("| what ends |"));
    let rows = Vec::from_iter(tables.flat_map(|table| table.lines().skip(2)));
    assert!(!rows.is_empty(), "{PAGE} has no table that begins with `what ends`");
    for row in rows {
        let cell = row.rsplit('|').nth(1).unwrap();
        if !cell.contains('`') {
            findings.add(PAGE, format!("name a test in the last column of {row}"));
        }
        for test in cell.split('`').skip(1).step_by(2) {
            if !functions.contains(test) && !scripts.contains(&format!("test('{test}'")) {
                findings.add(PAGE, format!("{test} is gone: name the test that replaces it"));
            }
        }
    }
    findings.assert_none();
}

#[test]
fn each_file_of_a_data_directory_is_named_once_and_described() {
    const LAYOUT: &str = "crates/warlock-wal/src/layout.rs";
    let name =
        |line: &str| Some(line.split_once("_FILE: &str = \"")?.1.split('"').next()?.to_owned());
    let names = BTreeSet::from_iter(required(LAYOUT).lines().filter_map(name));
    assert!(names.contains("identity"), "{LAYOUT}: the names cannot be read");
    let (page, mut findings) = (required("docs/internals/format.md"), Findings::default());
    for name in names.iter().filter(|name| !page.contains(&format!("`{name}`"))) {
        findings.add("docs/internals/format.md", format!("describe the file `{name}`"));
    }
    // The first release and a backing Redis have directories of their own.
    let is_own = |path: &str| !path.contains("/first_release/") && !path.contains("/backend/redis");
    let sources = files().into_iter().filter(|it| it.extension() == "rs" && it.path != LAYOUT);
    for file in sources.filter(|it| it.path.starts_with("crates/") && is_own(&it.path)) {
        for name in file.text().lines().filter_map(name).filter(|it| names.contains(it)) {
            findings.add(&file.path, format!("take the name {name:?} from {LAYOUT}"));
        }
    }
    findings.assert_none();
}
