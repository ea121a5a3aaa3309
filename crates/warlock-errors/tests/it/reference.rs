//! `docs/reference/errors.md` is generated from the catalogue.

use std::fmt::{Display, Write};
use std::path::Path;
use std::{env, fs};

use warlock_errors::{AdminExit, DaemonExit, Entry, ErrorCode, HttpError};

const DOCS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs");

const HEAD: &str = "\
# Errors

Every error that is specific to Warlock has a stable code. Match the code, not the message, which
may change. For log messages, see [Troubleshooting](../operating/troubleshooting.md).

| source | where the code is | example |
|---|---|---|
| reply to a client | the prefix | `-CLUSTERDOWN no master with a quorum can be reached` |
| refusal of a `WARLOCK` command or `SAVE` | in brackets at the end | \
`-REFUSED n9 is no member [not-a-member]` |
| `warlock-admin` | in brackets after the message; with `--json`, the key `code` | \
`error: n9 is no member [not-a-member]` |
| HTTP gateway | the member `code` of the response | `\"code\":\"CLUSTERDOWN\"` |

A refusal has the prefix `REFUSED`, or `TRYAGAIN` if the same command may succeed shortly. Client
errors with a lowercase code arrive with the prefix `ERR` and without the code; `warlock-admin`
reports it. With `--json`, its failure is one object on standard error, with the keys `code`,
`kind`, `message` and `next`.

Where this page says that a command was not executed or changed nothing, it means that command
alone. A script or transaction that contains it
[keeps its other writes](../using/transactions.md#errors-do-not-undo-writes).

This page is generated from `crates/warlock-errors`. To regenerate it, run
`UPDATE=1 cargo test --package warlock-errors`.
";

/// Appends one table for each topic.
fn tables<Error, Code: Display>(page: &mut String, column: &str, all: &[(Error, Entry<Code>)]) {
    for topic in all.chunk_by(|(_, a), (_, b)| a.topic == b.topic) {
        let title = topic[0].1.topic;
        let _ = write!(page, "\n## {title}\n\n| {column} | cause | remedy |\n|---|---|---|\n");
        for (_, Entry { code, cause, remedy, pages, .. }) in topic {
            let links: String = pages.iter().map(|page| link(page)).collect();
            let _ = writeln!(page, "| `{code}` | {cause} | {remedy}{links} |");
        }
    }
}

/// A sentence that links to `page` under the title of the page, or of the section that it names.
fn link(page: &str) -> String {
    let (file, anchor) = page.split_once('#').unwrap_or((page, ""));
    let text = fs::read_to_string(Path::new(DOCS).join(file)).expect(page);
    let headings = text.lines().filter(|line| line.starts_with('#'));
    let mut titles = headings.map(|line| line.trim_start_matches(['#', ' ']));
    let is_kept = |it: &char| it.is_alphanumeric() || matches!(it, ' ' | '-' | '_');
    let slug = |title: &str| title.chars().filter(is_kept).collect::<String>().replace(' ', "-");
    let title = titles.find(|title| anchor.is_empty() || slug(title).eq_ignore_ascii_case(anchor));
    format!(" See [{}](../{page}).", title.expect(page))
}

#[test]
fn the_reference_is_up_to_date() {
    let mut page = HEAD.to_owned();
    tables(&mut page, "code", ErrorCode::ALL);
    let with_status = |(error, entry): &(HttpError, Entry<&str>)| {
        let Entry { code, topic, cause, remedy, pages } = *entry;
        ((), Entry { code: format!("{} {code}", error.status()), topic, cause, remedy, pages })
    };
    let errors: Vec<_> = HttpError::ALL.iter().map(with_status).collect();
    tables(&mut page, "status and code", &errors);
    tables(&mut page, "status", DaemonExit::ALL);
    tables(&mut page, "status", AdminExit::ALL);
    let path = Path::new(DOCS).join("reference/errors.md");
    if env::var_os("UPDATE").is_some() {
        fs::write(&path, &page).unwrap();
    }
    let found = fs::read_to_string(path).unwrap_or_default();
    assert!(found == page, "docs/reference/errors.md is out of date: regenerate it with UPDATE=1");
}
