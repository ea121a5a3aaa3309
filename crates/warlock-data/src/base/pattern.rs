//! Glob patterns as Redis understands them.
//!
//! `*` any bytes, `?` one byte, `[abc]`, `[a-z]`, `[^a]` one of a class, `\` takes the next byte
//! as it is. A pattern is read once for all keys, as the stretches between its `*`. The first and
//! the last have their place in a key; each of the others goes where it fits first. So the time is
//! that of one walk through the key, whatever the pattern (CVE-2022-36021, CVE-2024-31228).

use memchr::memmem::Finder;

use crate::base::limits::ELEMENT_BYTES;

/// Bytes of the longest pattern.
const LENGTH_MAX: usize = 128 * 1024;

/// Characters of the longest stretch between two `*` in which some are `?` or a class: it is tried
/// at each place of a key, character by character.
const MIXED_MAX: usize = 64;

/// Bytes of the longest stretch that is looked for with vector instructions whatever the text.
const QUICK_MAX: usize = 32;

/// A parsed pattern.
#[derive(Clone, Debug)]
pub struct Pattern {
    head: Stretch,
    middle: Vec<Stretch>,
    /// What stands behind the last `*`; `None` without any.
    tail: Option<Stretch>,
    /// How often a byte of a text may be looked at.
    tries: u64,
}

impl Pattern {
    /// Reads a pattern; `None` if it is too long to be looked for.
    #[must_use]
    pub fn parse(mut pattern: &[u8]) -> Option<Self> {
        if pattern.len() > LENGTH_MAX {
            return None;
        }
        let mut stretches = vec![Vec::new()];
        while !pattern.is_empty() {
            if let [b'*', rest @ ..] = pattern {
                pattern = rest;
                stretches.push(Vec::new());
                continue;
            }
            let element;
            (element, pattern) = Element::parse(pattern);
            stretches.last_mut()?.push(element);
        }
        let mut stretches = stretches.into_iter().map(Stretch::new);
        let (head, tail) = (stretches.next()?, stretches.next_back());
        let middle: Vec<Stretch> = stretches.filter(|stretch| stretch.length() > 0).collect();
        let tries = |stretch: &Stretch| match stretch {
            Stretch::Bytes(finder) if finder.needle().len() <= QUICK_MAX => 1,
            Stretch::Bytes(_) => 4,
            Stretch::Mixed(elements) => elements.len(),
        };
        let tries = middle.iter().map(tries).max().unwrap_or(1);
        (tries <= MIXED_MAX).then_some(Self { head, middle, tail, tries: tries as u64 })
    }

    /// What every text that matches begins with.
    pub fn prefix(&self) -> Vec<u8> {
        match &self.head {
            Stretch::Bytes(finder) => finder.needle().to_vec(),
            Stretch::Mixed(elements) => elements.iter().map_while(Element::byte).collect(),
        }
    }

    /// Whether every text that begins with `prefix` matches.
    pub fn covers(&self, prefix: &[u8]) -> bool {
        self.tail.as_ref().is_some_and(|tail| tail.length() == 0) && self.matches(prefix)
    }

    pub const fn tries(&self) -> u64 {
        self.tries
    }

    /// What it may cost to match `text`, in elements that one could look at instead.
    pub fn cost(&self, text: &[u8]) -> u64 {
        text.len() as u64 * self.tries / (4 * ELEMENT_BYTES)
    }

    /// Whether the whole of `text` matches.
    #[must_use]
    pub fn matches(&self, text: &[u8]) -> bool {
        let Some(tail) = &self.tail else {
            return text.len() == self.head.length() && self.head.is_start_of(text);
        };
        let Some(free) = text.len().checked_sub(self.head.length() + tail.length()) else {
            return false;
        };
        let (between, end) = text[self.head.length()..].split_at(free);
        if !self.head.is_start_of(text) || !tail.is_start_of(end) {
            return false;
        }
        let mut middle = self.middle.iter();
        middle.try_fold(between, |rest, it| Some(&rest[it.find(rest)? + it.length()..])).is_some()
    }
}

/// What stands between two `*`.
#[derive(Clone, Debug)]
enum Stretch {
    Bytes(Box<Finder<'static>>),
    Mixed(Vec<Element>),
}

impl Stretch {
    fn new(elements: Vec<Element>) -> Self {
        match elements.iter().map(Element::byte).collect::<Option<Vec<u8>>>() {
            Some(bytes) => Self::Bytes(Box::new(Finder::new(&bytes).into_owned())),
            None => Self::Mixed(elements),
        }
    }

    fn length(&self) -> usize {
        match self {
            Self::Bytes(finder) => finder.needle().len(),
            Self::Mixed(elements) => elements.len(),
        }
    }

    /// Whether `text`, which is not shorter, begins with it.
    fn is_start_of(&self, text: &[u8]) -> bool {
        match self {
            Self::Bytes(finder) => text.starts_with(finder.needle()),
            Self::Mixed(elements) => {
                elements.iter().zip(text).all(|(element, byte)| element.takes(*byte))
            }
        }
    }

    /// The first place in `text` at which it fits.
    fn find(&self, text: &[u8]) -> Option<usize> {
        match self {
            Self::Bytes(finder) => finder.find(text),
            Self::Mixed(elements) => {
                text.windows(elements.len()).position(|window| self.is_start_of(window))
            }
        }
    }
}

/// What stands for one byte.
#[derive(Clone, Debug)]
enum Element {
    Is(u8),
    Any,
    /// One bit for each byte.
    In(Box<[u64; 4]>),
}

impl Element {
    /// The first element of a pattern, which is neither empty nor begins with `*`, and the rest.
    fn parse(pattern: &[u8]) -> (Self, &[u8]) {
        match pattern {
            [b'?', rest @ ..] => (Self::Any, rest),
            [b'[', class @ ..] => Self::parse_class(class),
            [b'\\', escaped, rest @ ..] => (Self::Is(*escaped), rest),
            [literal, rest @ ..] => (Self::Is(*literal), rest),
            [] => (Self::Any, pattern),
        }
    }

    /// Parses a class after its `[`. One that is not closed ends with the pattern.
    fn parse_class(class: &[u8]) -> (Self, &[u8]) {
        let (negated, mut rest) = match class {
            [b'^', rest @ ..] => (true, rest),
            rest => (false, rest),
        };
        let mut taken = [0u64; 4];
        loop {
            let (first, last, after) = match rest {
                [] | [b']', ..] => break,
                [b'\\', escaped, after @ ..] => (*escaped, *escaped, after),
                [first, b'-', last, after @ ..] => (*first, *last, after),
                [literal, after @ ..] => (*literal, *literal, after),
            };
            for byte in first.min(last)..=first.max(last) {
                taken[usize::from(byte / 64)] |= 1 << (byte % 64);
            }
            rest = after;
        }
        let taken = if negated { taken.map(|bits| !bits) } else { taken };
        (Self::In(Box::new(taken)), rest.strip_prefix(b"]").unwrap_or(rest))
    }

    /// The one that it stands for, if there is only one.
    const fn byte(&self) -> Option<u8> {
        if let Self::Is(byte) = self { Some(*byte) } else { None }
    }

    fn takes(&self, byte: u8) -> bool {
        match self {
            Self::Is(wanted) => *wanted == byte,
            Self::Any => true,
            Self::In(taken) => taken[usize::from(byte / 64)] & (1 << (byte % 64)) != 0,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(pattern: &str, text: &str) -> bool {
        Pattern::parse(pattern.as_bytes()).expect(pattern).matches(text.as_bytes())
    }

    #[test]
    fn patterns_match_as_in_redis() {
        let matching = [
            ("", ""),
            ("*", ""),
            ("***", "abc"),
            ("a*c", "abbbc"),
            ("a*b*c", "a1b2b3c"),
            ("h?llo", "hello"),
            ("h[ae]llo", "hallo"),
            ("h[^e]llo", "hallo"),
            ("h[a-b]llo", "hbllo"),
            ("h[b-a]llo", "hallo"),
            ("\\*", "*"),
            ("[\\]]", "]"),
            ("[abc", "b"),
            ("[a-", "-"),
            ("a\\", "a\\"),
            ("*\u{e4}", "\u{e4}"),
        ];
        for (pattern, text) in matching {
            assert!(check(pattern, text), "{pattern} matches {text}");
        }
        let other = [
            ("", "a"),
            ("a", ""),
            ("?", ""),
            ("a*c", "abbb"),
            ("h[^a]llo", "hallo"),
            ("[]a", "a"),
            ("[]", "]"),
            ("\\*", "a"),
            ("*a*b", "b"),
            ("A", "a"),
        ];
        for (pattern, text) in other {
            assert!(!check(pattern, text), "{pattern} does not match {text}");
        }
    }

    #[test]
    fn the_same_is_found_as_by_trying_all_places() {
        let letters = b"ab*?[]^-\\";
        let word = |mut number: usize, length: usize| -> Vec<u8> {
            let mut letter = || {
                let letter = letters[number % letters.len()];
                number /= letters.len();
                letter
            };
            (0..length).map(|_| letter()).collect()
        };
        let texts: Vec<Vec<u8>> = (0..60).map(|number| word(number * 7, number % 5)).collect();
        for number in 0..letters.len().pow(4) {
            let pattern = word(number, 4);
            let read = Pattern::parse(&pattern).unwrap();
            for text in &texts {
                assert_eq!(read.matches(text), slow(&pattern, text), "{pattern:?} {text:?}");
            }
        }
    }

    /// Follows the definition.
    fn slow(pattern: &[u8], text: &[u8]) -> bool {
        match (pattern, text) {
            ([], _) => text.is_empty(),
            ([b'*', rest @ ..], _) => (0..=text.len()).any(|place| slow(rest, &text[place..])),
            (_, []) => false,
            (_, [byte, after @ ..]) => {
                let (element, rest) = Element::parse(pattern);
                element.takes(*byte) && slow(rest, after)
            }
        }
    }

    #[test]
    fn hostile_patterns_take_no_longer_than_a_walk_through_the_key() {
        let key = "a".repeat(90_000);
        assert!(!check(&("a*".repeat(40_000) + "b"), &key));
        assert!(!check(&format!("*{}b*", "a".repeat(90_000)), &key));
        assert!(!check(&format!("*[{}]", "b".repeat(90_000)), &key));
        assert!(check(&"*?".repeat(40_000), &key));
        assert!(check(&"*".repeat(100_000), "x"));
        assert!(!check(&"[".repeat(100_000), "x"));
        let refused = |pattern: &str| Pattern::parse(pattern.as_bytes()).is_none();
        assert!(refused(&"x".repeat(LENGTH_MAX + 1)));
        assert!(refused(&format!("*{}*", "?".repeat(MIXED_MAX + 1))));
        assert!(!refused(&format!("*{}*", "?".repeat(MIXED_MAX))));
        assert!(!refused(&"?".repeat(LENGTH_MAX)), "it has its place");
    }
}
