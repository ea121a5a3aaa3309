//! Reads a redis.conf, with the files that it includes, into a list of directives.

use std::io;
use std::path::{Path, PathBuf};

use warlock_store::Pattern;

use super::directives::is_directive;
use crate::given::HIDDEN;
use crate::problem::{Place, Problem};
use crate::text;

/// The most files that a redis.conf may include, at any depth.
pub(super) const INCLUDES_MAX: usize = 100;

/// Whether `include` opens other files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Includes {
    /// It does.
    Follow,
    /// It counts as a directive without a counterpart.
    Skip,
}

/// One line that is no comment.
#[derive(Debug)]
pub(super) struct Directive {
    /// In lower case, with `-` for `_`.
    pub(super) name: String,
    pub(super) words: Vec<Vec<u8>>,
    pub(super) place: Place,
}

impl Directive {
    /// The words with blanks between them.
    pub(super) fn value(&self) -> String {
        String::from_utf8_lossy(&self.words.join(&b' ')).into_owned()
    }

    /// The name for messages. A line that is no directive may be a password.
    pub(super) fn shown_name(&self) -> &str {
        let is_plain = |byte: u8| byte.is_ascii_lowercase() || byte == b'-' || byte == b'.';
        let is_name = !self.words.is_empty() && self.name.bytes().all(is_plain);
        if is_name && !self.name.is_empty() || is_directive(&self.name) {
            &self.name
        } else {
            HIDDEN
        }
    }
}

/// Whether more lines of a text are directives of Redis than look like TOML.
#[must_use]
pub fn is_redis_conf(text: &str) -> bool {
    let lines = || text.lines().map(str::trim).filter(|line| !line.starts_with('#'));
    let has_key = |line: &str| {
        line.split_once('=').is_some_and(|(key, _)| !key.trim().contains(char::is_whitespace))
    };
    let is_toml = |line: &&str| line.starts_with('[') || has_key(line);
    let is_redis = |line: &&str| {
        let name = line.split_once(char::is_whitespace).map(|(name, _)| spelled(name));
        !is_toml(line) && name.is_some_and(|name| is_directive(&name))
    };
    lines().filter(is_redis).count() > lines().filter(is_toml).count()
        && toml::de::DeTable::parse(text).is_err()
}

/// The directives of a file in their order, with those of included files in place of `include`.
pub(super) fn read(path: &Path, text: &str, includes: Includes) -> Result<Vec<Directive>, Problem> {
    let mut reader = Reader { directives: Vec::new(), includes, included: 0 };
    reader.file(path, text)?;
    Ok(reader.directives)
}

struct Reader {
    directives: Vec<Directive>,
    includes: Includes,
    /// The files that were included so far.
    included: usize,
}

impl Reader {
    fn file(&mut self, path: &Path, text: &str) -> Result<(), Problem> {
        for (index, line) in text.lines().enumerate() {
            let place = Place::File(path.to_owned(), index + 1);
            let line = line.trim();
            if line.is_empty() || line.starts_with('#') {
                continue;
            }
            let (name, rest) = line.split_once(char::is_whitespace).unwrap_or((line, ""));
            let mut directive = Directive { name: spelled(name), words: Vec::new(), place };
            let words = split(rest.as_bytes(), directive.name != "user");
            let problem = |directive: &Directive, complaint| {
                Problem::new(directive.place.clone(), directive.shown_name().to_owned(), complaint)
            };
            let unbalanced = "a quote is not closed, or no blank follows it";
            directive.words = words.ok_or_else(|| problem(&directive, unbalanced.to_owned()))?;
            if directive.name != "include" || self.includes == Includes::Skip {
                self.directives.push(directive);
                continue;
            }
            let named = directive.value();
            let unreadable = |error| problem(&directive, format!("cannot read {named:?}: {error}"));
            for file in self.find(path, &named).map_err(unreadable)? {
                self.included += 1;
                if self.included > INCLUDES_MAX {
                    let complaint = format!("more than {INCLUDES_MAX} files, or a file itself");
                    return Err(problem(&directive, complaint));
                }
                self.file(
                    &file,
                    &String::from_utf8_lossy(&text::read(&file).map_err(unreadable)?),
                )?;
            }
        }
        Ok(())
    }

    /// Redis looks for a relative name in its `dir`, or where it was started. That is unknown, so
    /// the place of the `including` file is tried too.
    fn find(&self, including: &Path, named: &str) -> io::Result<Vec<PathBuf>> {
        let dir = self.directives.iter().rfind(|it| it.name == "dir").map(Directive::value);
        let places = [dir.as_deref().map(Path::new), including.parent(), Some(Path::new(""))];
        for path in places.into_iter().flatten().map(|place| place.join(named)) {
            let found = match named.contains(['*', '?', '[']) {
                true => matching(&path)?,
                false => Vec::from_iter(path.try_exists()?.then_some(path)),
            };
            if !found.is_empty() {
                return Ok(found);
            }
        }
        match named.contains(['*', '?', '[']) {
            true => Ok(Vec::new()),
            false => Err(io::Error::other("there is no such file")),
        }
    }
}

/// The files whose names match the last part of `pattern`, in alphabetical order.
fn matching(pattern: &Path) -> io::Result<Vec<PathBuf>> {
    let directory = pattern.parent().filter(|it| *it != Path::new("")).unwrap_or(Path::new("."));
    if directory.to_string_lossy().contains(['*', '?']) {
        return Err(io::Error::other("only the name of a file may have wildcards"));
    }
    let name = pattern.file_name().and_then(|name| Pattern::parse(name.as_encoded_bytes()));
    let Some(name) = name.filter(|_| directory.is_dir()) else { return Ok(Vec::new()) };
    let mut found = Vec::new();
    for entry in directory.read_dir()? {
        let (entry, file_name) = entry.map(|it| (it.path(), it.file_name()))?;
        let bytes = file_name.as_encoded_bytes();
        found.extend((name.matches(bytes) && !bytes.starts_with(b".")).then_some(entry));
    }
    found.sort();
    Ok(found)
}

fn spelled(name: &str) -> String {
    name.to_ascii_lowercase().replace('_', "-")
}

/// Splits the rest of a line into words by the quoting rules of Redis. With `has_comments`, a `#`
/// that follows a word ends the line.
fn split(mut rest: &[u8], has_comments: bool) -> Option<Vec<Vec<u8>>> {
    let mut words = Vec::new();
    loop {
        rest = rest.trim_ascii_start();
        if rest.is_empty() || (has_comments && !words.is_empty() && rest.starts_with(b"#")) {
            return Some(words);
        }
        let end = rest.iter().position(|it| it.is_ascii_whitespace() || b"\"'".contains(it));
        let mut word = rest.split_off(..end.unwrap_or(rest.len()))?.to_vec();
        if let [quote @ (b'"' | b'\''), inside @ ..] = rest {
            rest = quoted(inside, *quote, &mut word)?;
        }
        words.push(word);
    }
}

/// Appends the bytes up to the closing `quote` to `word`, and returns what follows it.
fn quoted<'a>(mut rest: &'a [u8], quote: u8, word: &mut Vec<u8>) -> Option<&'a [u8]> {
    loop {
        let (byte, length) = match (rest, quote) {
            ([first, after @ ..], _) if *first == quote => {
                return after.first().is_none_or(u8::is_ascii_whitespace).then_some(after);
            }
            ([b'\\', b'x', high, low, ..], b'"')
                if [high, low].iter().all(|it| it.is_ascii_hexdigit()) =>
            {
                (*hex::decode([*high, *low]).ok()?.first()?, 4)
            }
            ([b'\\', b'n', ..], b'"') => (b'\n', 2),
            ([b'\\', b'r', ..], b'"') => (b'\r', 2),
            ([b'\\', b't', ..], b'"') => (b'\t', 2),
            ([b'\\', b'b', ..], b'"') => (8, 2),
            ([b'\\', b'a', ..], b'"') => (7, 2),
            ([b'\\', byte, ..], b'"') | ([b'\\', byte @ b'\'', ..], _) => (*byte, 2),
            ([byte, ..], _) => (*byte, 1),
            ([], _) => return None,
        };
        word.push(byte);
        rest = &rest[length..];
    }
}
