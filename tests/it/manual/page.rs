//! The code blocks of a page of the manual.

use std::cell::Cell;
use std::fs;
use std::path::Path;

/// A fenced code block.
#[derive(Debug)]
struct Block {
    /// The closest heading above it.
    heading: String,
    language: String,
    text: String,
    is_used: Cell<bool>,
}

/// A page that knows which of its examples a test has taken.
#[derive(Debug)]
pub(crate) struct Page {
    path: &'static str,
    blocks: Vec<Block>,
}

impl Page {
    /// Reads the page at `path`, relative to the top of the project.
    pub(crate) fn read(path: &'static str) -> Self {
        let location = Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(path);
        let text = fs::read_to_string(location).unwrap_or_else(|error| panic!("{path}: {error}"));
        let (mut lines, mut heading, mut blocks) = (text.lines(), "", Vec::new());
        while let Some(line) = lines.next() {
            if line.starts_with('#') {
                heading = line.trim_start_matches(['#', ' ']);
            } else if let Some(language) = line.trim_start().strip_prefix("```") {
                let body = lines.by_ref().map(str::trim_start).take_while(|line| *line != "```");
                blocks.push(Block {
                    heading: heading.to_owned(),
                    language: language.to_owned(),
                    text: body.collect::<Vec<_>>().join("\n"),
                    is_used: Cell::new(false),
                });
            }
        }
        Self { path, blocks }
    }

    /// All examples under `heading`, in order.
    #[track_caller]
    pub(crate) fn section(&self, heading: &str) -> Vec<&str> {
        let examples = self.examples().filter(|block| block.heading == heading);
        let examples: Vec<_> = examples.inspect(|block| block.is_used.set(true)).collect();
        assert!(!examples.is_empty(), "{} has no example under {heading:?}", self.path);
        examples.iter().map(|block| block.text.as_str()).collect()
    }

    /// The examples under `heading`, which must be exactly `N`.
    #[track_caller]
    pub(crate) fn take<const N: usize>(&self, heading: &str) -> [&str; N] {
        self.section(heading).try_into().unwrap_or_else(|found: Vec<_>| {
            panic!("{}: the test runs {N} examples under {heading:?}, not {found:#?}", self.path)
        })
    }

    /// The block in `language` under `heading`, such as the configuration of another program.
    #[track_caller]
    pub(crate) fn listing(&self, heading: &str, language: &str) -> &str {
        let mut blocks = self.blocks.iter().filter(|it| it.heading.eq_ignore_ascii_case(heading));
        let block = blocks.find(|block| block.language == language);
        &block.unwrap_or_else(|| panic!("{} has no block of {language}", self.path)).text
    }

    /// All examples of the page, in order.
    pub(crate) fn all(&self) -> impl Iterator<Item = &str> {
        self.examples().map(|block| block.text.as_str())
    }

    /// Fails if the page has an example that the test has not taken.
    #[track_caller]
    pub(crate) fn assert_all_taken(&self) {
        let left: Vec<_> = self.examples().filter(|block| !block.is_used.get()).collect();
        assert!(left.is_empty(), "{}: add these examples to the test: {left:#?}", self.path);
    }

    fn examples(&self) -> impl Iterator<Item = &Block> {
        self.blocks.iter().filter(|block| ["sh", "console", "toml"].contains(&&*block.language))
    }
}
