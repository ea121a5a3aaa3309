//! Decides which names the user manual of a release promises.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;

use crate::{Process, Programs};

/// The pages of the user manual, and the directories that hold them.
const PAGES: [&str; 3] = ["README.md", "docs", "crates/warlock-client/README.md"];
/// The developer manual, which promises nothing.
const INTERNALS: &str = "docs/internals";

/// The words of the user manual and of `--help`, each between two spaces.
pub(super) struct Manual(String);

impl Manual {
    /// Reads the pages in `tree`, and the help of each subcommand in `names`.
    pub(super) fn read(tree: &Path, programs: &Programs, names: &BTreeSet<String>) -> Self {
        let mut text = String::new();
        let mut paths = Vec::from(PAGES.map(|page| tree.join(page)));
        while let Some(path) = paths.pop() {
            if path.is_dir() && !path.ends_with(INTERNALS) {
                let entries = fs::read_dir(&path).expect("a directory can be read").flatten();
                paths.extend(entries.map(|entry| entry.path()));
            } else if path.extension().is_some_and(|extension| extension == "md") {
                text += &fs::read_to_string(&path).expect("a page can be read");
            }
        }
        let subcommands = names.iter().filter_map(|name| name.strip_prefix("subcommand "));
        for line in subcommands.chain(["warlockd", "warlock-admin"]) {
            let mut words = line.split(' ');
            let is_server = words.next() == Some("warlockd");
            let program = if is_server { &programs.warlockd } else { &programs.admin };
            text += &Process::run(Command::new(program).args(words).arg("--help")).log;
        }
        Self(words(&text))
    }

    /// Whether a program may depend on this line of `names.list`.
    ///
    /// The manual promises the names of Redis and etcd, and the keys of `--json`, without listing
    /// them. Flags and settings come from the help and the shipped file, and it has every route.
    pub(super) fn promises(&self, name: &str) -> bool {
        let (kind, rest) = name.split_once(' ').unwrap_or_default();
        let subject = rest.split([' ', ':']).next().unwrap_or_default();
        match kind {
            "command" if subject.starts_with("warlock|") || subject.starts_with("etcd.") => {
                self.shows(&subject.to_uppercase())
            }
            "json" if subject == "WARLOCK" => self.shows(rest.split(':').next().unwrap_or(rest)),
            "metric" => {
                // The manual names a histogram without a suffix, and other metrics with theirs.
                let mut series = ["_bucket", "_count", "_sum"].into_iter();
                let family = series.find_map(|end| subject.strip_suffix(end)).unwrap_or(subject);
                self.shows(family)
                    || ["", "_total", "_info"]
                        .iter()
                        .any(|end| self.shows(&[subject, end].concat()))
            }
            "error-code" | "variable" => self.shows(subject),
            _ => true,
        }
    }

    fn shows(&self, phrase: &str) -> bool {
        self.0.contains(&words(phrase))
    }
}

fn words(text: &str) -> String {
    let words = text.split(|it: char| !it.is_alphanumeric() && !matches!(it, '_' | '-'));
    format!(" {} ", Vec::from_iter(words.filter(|word| !word.is_empty())).join(" "))
}

#[cfg(test)]
mod tests {
    use super::{Manual, words};

    #[test]
    fn a_name_of_warlock_is_promised_only_if_the_manual_shows_it() {
        let manual = Manual(words("`WARLOCK MEMBERSHIP`, WARLOCK_ADDR and warlock_wait_seconds."));
        for (name, is_promised) in [
            ("command get arity 2", true),
            ("command warlock|membership arity 2", true),
            ("command warlock|members", false),
            ("command etcd.txn", false),
            ("json WARLOCK MEMBERSHIP: $.view", true),
            ("json WARLOCK MEMBERS: $.view", false),
            ("metric warlock_wait_seconds_bucket label le", true),
            ("metric warlock_wait", false),
            ("variable WARLOCK_ADDR", true),
            ("variable COLUMNS", false),
        ] {
            assert_eq!(manual.promises(name), is_promised, "{name}");
        }
    }
}
