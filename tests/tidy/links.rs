//! Rules about links: each one resolves, and each page can be found.

use std::collections::{BTreeMap, BTreeSet};

use super::{Findings, files, root};

/// The links and headings of one Markdown file.
#[derive(Default)]
struct Page {
    /// The targets of its relative links, with their line numbers.
    links: Vec<(usize, String)>,
    anchors: BTreeSet<String>,
}

impl Page {
    fn parse(text: &str) -> Self {
        let mut page = Self::default();
        let (mut in_block, mut in_span) = (false, false);
        for (number, line) in (1..).zip(text.lines()) {
            let is_fence = line.trim_start().starts_with("```");
            in_block ^= is_fence;
            if in_block || is_fence || line.is_empty() {
                in_span = false;
                continue;
            }
            if line.starts_with('#') {
                page.add_heading(line.trim_start_matches('#'));
            }
            // A code span may continue on the next line.
            for (index, part) in line.split('`').enumerate() {
                in_span ^= index > 0;
                if !in_span {
                    page.add_links(number, part);
                }
            }
        }
        page
    }

    /// Derives the anchor as GitHub does, which numbers repeated headings.
    fn add_heading(&mut self, heading: &str) {
        let mut anchor = heading.trim().to_lowercase().replace(' ', "-");
        anchor.retain(|letter| letter.is_alphanumeric() || matches!(letter, '-' | '_'));
        let mut unique = anchor.clone();
        let mut repeats = 0;
        while !self.anchors.insert(unique) {
            repeats += 1;
            unique = format!("{anchor}-{repeats}");
        }
    }

    fn add_links(&mut self, number: usize, text: &str) {
        let targets = text.split("](").skip(1).filter_map(|rest| rest.split([')', ' ']).next());
        let relative = targets.filter(|target| !target.contains(':'));
        self.links.extend(relative.map(|target| (number, target.to_owned())));
    }
}

fn pages() -> BTreeMap<String, Page> {
    let documents = files().into_iter().filter(|file| file.extension() == "md");
    documents.map(|file| (file.path.clone(), Page::parse(&file.text()))).collect()
}

/// The path from the top of the project that `link` on the page `from` names, and its anchor.
/// `None` if the link is absolute or leaves the project.
fn resolve<'a>(from: &str, link: &'a str) -> Option<(String, &'a str)> {
    let (path, anchor) = link.split_once('#').unwrap_or((link, ""));
    if path.starts_with('/') {
        return None;
    }
    let mut parts: Vec<&str> = from.split('/').collect();
    if !path.is_empty() {
        parts.pop();
    }
    for part in path.split('/').filter(|part| !matches!(*part, "" | ".")) {
        if part == ".." {
            parts.pop()?;
        } else {
            parts.push(part);
        }
    }
    Some((parts.join("/"), anchor))
}

#[test]
fn links_and_anchors_resolve() {
    let mut findings = Findings::default();
    let pages = pages();
    for (from, page) in &pages {
        for (number, link) in &page.links {
            let place = format!("{from}:{number}");
            let target = resolve(from, link).filter(|(path, _)| root().join(path).exists());
            let Some((path, anchor)) = target else {
                findings.add(place, format!("`{link}`: there is no such file, fix the link"));
                continue;
            };
            let lacks_anchor = pages.get(&path).is_some_and(|it| !it.anchors.contains(anchor));
            if !anchor.is_empty() && lacks_anchor {
                findings.add(place, format!("`{link}`: there is no such heading, fix the link"));
            }
        }
    }
    findings.assert_none();
}

#[test]
fn every_page_is_reachable_from_the_readme() {
    let mut findings = Findings::default();
    let mut unreached = pages();
    let mut pending = vec!["README.md".to_owned()];
    while let Some(from) = pending.pop() {
        let links = unreached.remove(&from).unwrap_or_default().links;
        let targets = links.iter().filter_map(|(_, link)| resolve(&from, link));
        pending.extend(targets.map(|(path, _)| path));
    }
    for path in unreached.keys() {
        findings.add(path, "link to it, for example from docs/README.md");
    }
    findings.assert_none();
}

/// Comments and messages name pages by their path from the top of the project.
#[test]
fn pages_named_in_sources_exist() {
    let mut findings = Findings::default();
    let is_separator = |letter: char| !letter.is_ascii_alphanumeric() && !"/.-_*".contains(letter);
    for file in files() {
        let is_source = file.extension() == "rs" || file.path.starts_with("scripts/");
        if file.is_tidy() || !(is_source || file.path.starts_with("config/")) {
            continue;
        }
        for word in file.text().split(is_separator) {
            let path = word.trim_end_matches('.');
            let is_markdown = path.rsplit('.').next() == Some("md");
            let is_page = path.starts_with("docs/") && is_markdown && !path.contains('*');
            if is_page && !root().join(path).is_file() {
                findings.add(&file.path, format!("`{path}`: there is no such page, fix the path"));
            }
        }
    }
    findings.assert_none();
}

mod tests {
    use super::{Page, resolve};

    #[test]
    fn links_in_code_and_to_the_web_are_skipped() {
        let text =
            "[`a`](a.md#x) `f[0](\nx)` [b](https://b.org)\n```\n[c](c.md)\n```\n[d\ne](#d)\n";
        assert_eq!(Page::parse(text).links, [(1, "a.md#x".to_owned()), (7, "#d".to_owned())]);
    }

    #[test]
    fn headings_become_anchors() {
        let page = Page::parse("# A node's `log_end` (F1)\n## Two\n## Two\n```\n# code\n```\n");
        assert_eq!(Vec::from_iter(page.anchors), ["a-nodes-log_end-f1", "two", "two-1"]);
    }

    #[test]
    fn links_are_relative_to_their_page() {
        assert_eq!(resolve("docs/a/b.md", "../c.md#d"), Some(("docs/c.md".to_owned(), "d")));
        assert_eq!(resolve("docs/b.md", "#d"), Some(("docs/b.md".to_owned(), "d")));
        assert_eq!(resolve("docs/b.md", "../../c.md"), None);
        assert_eq!(resolve("docs/b.md", "/c.md"), None);
    }
}
