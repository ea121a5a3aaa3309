//! The patterns of Lua. They may backtrack for ever, so each step costs fuel.

use std::ops::Range;

use crate::number::is_space;
use crate::vm::{Fault, Vm};

/// What a pair of parentheses has matched.
#[derive(Clone, Debug)]
pub(super) enum Captured {
    /// It began here and has not ended.
    Open(usize),
    Text(Range<usize>),
    /// It is empty.
    Position(usize),
}

/// Looks for a pattern in a text.
#[derive(Debug)]
pub(super) struct Matcher<'a> {
    pub(super) text: &'a [u8],
    pattern: &'a [u8],
    is_anchored: bool,
    /// Of the last match.
    pub(super) captures: Vec<Captured>,
    fuel: usize,
    depth: usize,
}

/// Why it is not known whether a pattern matches.
enum Stop {
    Wrong(&'static str),
    NoFuel,
}

impl<'a> Matcher<'a> {
    /// A `^` at the start is a character like any other unless the pattern `may_be_anchored`.
    pub(super) fn new(text: &'a [u8], pattern: &'a [u8], may_be_anchored: bool) -> Self {
        let is_anchored = may_be_anchored && pattern.starts_with(b"^");
        let pattern = &pattern[usize::from(is_anchored)..];
        Self { text, pattern, is_anchored, captures: Vec::new(), fuel: 0, depth: 0 }
    }

    /// The first match that begins at `from` or later.
    pub(super) fn find(
        &mut self,
        vm: &mut Vm<'_>,
        from: usize,
    ) -> Result<Option<Range<usize>>, Fault> {
        let fuel = usize::try_from(vm.heap.fuel()).unwrap_or(usize::MAX);
        self.fuel = fuel;
        let last = if self.is_anchored { from } else { self.text.len() };
        let found = (from..=last).find_map(|start| {
            self.captures.clear();
            let end = self.nested(start, self.pattern).transpose()?;
            Some(end.map(|end| start..end))
        });
        vm.heap.spend(fuel - self.fuel)?;
        match found.transpose() {
            Ok(found) => Ok(found),
            Err(Stop::Wrong(text)) => Err(vm.error(text)),
            Err(Stop::NoFuel) => Ok(vm.heap.spend(usize::MAX).map(|()| None)?),
        }
    }

    fn pay(&mut self, fuel: usize) -> Result<(), Stop> {
        self.fuel = self.fuel.checked_sub(fuel).ok_or(Stop::NoFuel)?;
        Ok(())
    }

    fn nested(&mut self, at: usize, pattern: &[u8]) -> Result<Option<usize>, Stop> {
        if self.depth == DEPTH_MAX {
            return Err(Stop::Wrong("pattern too complex"));
        }
        self.depth += 1;
        let end = self.end_of(at, pattern);
        self.depth -= 1;
        end
    }

    /// Where a match of `pattern` ends that begins `at` a place of the text.
    fn end_of(&mut self, mut at: usize, mut pattern: &[u8]) -> Result<Option<usize>, Stop> {
        loop {
            self.pay(2)?;
            let (next, rest) = match pattern {
                [] | [0, ..] => return Ok(Some(at)),
                [b'$'] => return Ok(Some(at).filter(|at| *at == self.text.len())),
                [b'(', b')', rest @ ..] => return self.open(Captured::Position(at), at, rest),
                [b'(', rest @ ..] => return self.open(Captured::Open(at), at, rest),
                [b')', rest @ ..] => return self.close(at, rest),
                [b'%', b'b', open, close, rest @ ..] => (self.balanced(at, *open, *close)?, rest),
                [b'%', b'b', ..] => return Err(Stop::Wrong("unbalanced pattern")),
                [b'%', b'f', rest @ ..] => {
                    let (class, rest) = self.class(rest)?;
                    (self.frontier(at, class)?, rest)
                }
                [b'%', digit @ b'0'..=b'9', rest @ ..] => (self.again(at, *digit)?, rest),
                _ => match self.class(pattern)? {
                    (class, [b'*', rest @ ..]) => {
                        return self.longest(at, class, 0..usize::MAX, rest);
                    }
                    (class, [b'+', rest @ ..]) => {
                        return self.longest(at, class, 1..usize::MAX, rest);
                    }
                    (class, [b'?', rest @ ..]) => return self.longest(at, class, 0..1, rest),
                    (class, [b'-', rest @ ..]) => return self.shortest(at, class, rest),
                    (class, rest) => (self.takes(at, class)?.then_some(at + 1), rest),
                },
            };
            let Some(next) = next else { return Ok(None) };
            (at, pattern) = (next, rest);
        }
    }

    /// Splits off what stands for one byte.
    fn class<'p>(&mut self, pattern: &'p [u8]) -> Result<(&'p [u8], &'p [u8]), Stop> {
        let mut length = match pattern {
            [b'%'] => return Err(Stop::Wrong("malformed pattern (ends with '%')")),
            [b'%', _, ..] => return Ok(pattern.split_at(2)),
            [b'[', b'^', ..] => 2,
            [b'[', ..] => 1,
            _ => return Ok(pattern.split_at(pattern.len().min(1))),
        };
        // The first one may be the bracket.
        loop {
            self.pay(1)?;
            let byte = pattern.get(length).ok_or(Stop::Wrong("malformed pattern (missing ']')"))?;
            length += 1 + usize::from(*byte == b'%');
            if pattern.get(length) == Some(&b']') {
                return Ok(pattern.split_at(length + 1));
            }
        }
    }

    fn takes(&mut self, at: usize, class: &[u8]) -> Result<bool, Stop> {
        self.pay(class.len())?;
        Ok(self.text.get(at).is_some_and(|byte| is_in(class, *byte)))
    }

    /// As many of a class as possible: at least `counts.start`, at most `counts.end`.
    fn longest(
        &mut self,
        at: usize,
        class: &[u8],
        counts: Range<usize>,
        rest: &[u8],
    ) -> Result<Option<usize>, Stop> {
        let mut count = 0;
        while count < counts.end && self.takes(at + count, class)? {
            count += 1;
        }
        let mut ends = (at + counts.start..=at + count).rev();
        ends.find_map(|end| self.nested(end, rest).transpose()).transpose()
    }

    fn shortest(
        &mut self,
        mut at: usize,
        class: &[u8],
        rest: &[u8],
    ) -> Result<Option<usize>, Stop> {
        loop {
            let end = self.nested(at, rest)?;
            if end.is_some() || !self.takes(at, class)? {
                return Ok(end);
            }
            at += 1;
        }
    }

    fn open(&mut self, new: Captured, at: usize, rest: &[u8]) -> Result<Option<usize>, Stop> {
        if self.captures.len() == CAPTURES_MAX {
            return Err(Stop::Wrong("too many captures"));
        }
        self.captures.push(new);
        let end = self.nested(at, rest)?;
        if end.is_none() {
            self.captures.pop();
        }
        Ok(end)
    }

    fn close(&mut self, at: usize, rest: &[u8]) -> Result<Option<usize>, Stop> {
        let mut open = self.captures.iter().enumerate().rev().filter_map(|(place, it)| match it {
            Captured::Open(start) => Some((place, *start)),
            Captured::Text(_) | Captured::Position(_) => None,
        });
        let (place, start) = open.next().ok_or(Stop::Wrong("invalid pattern capture"))?;
        self.captures[place] = Captured::Text(start..at);
        let end = self.nested(at, rest)?;
        if end.is_none() {
            self.captures[place] = Captured::Open(start);
        }
        Ok(end)
    }

    /// `%b`
    fn balanced(&mut self, at: usize, open: u8, close: u8) -> Result<Option<usize>, Stop> {
        let Some(inner) = self.text[at..].strip_prefix(&[open]) else { return Ok(None) };
        let mut depth = 1_usize;
        for (byte, end) in inner.iter().zip(at + 2..) {
            self.pay(1)?;
            depth = if *byte == close { depth - 1 } else { depth + usize::from(*byte == open) };
            if depth == 0 {
                return Ok(Some(end));
            }
        }
        Ok(None)
    }

    /// `%f`
    fn frontier(&mut self, at: usize, class: &[u8]) -> Result<Option<usize>, Stop> {
        if !class.starts_with(b"[") {
            return Err(Stop::Wrong("missing '[' after '%f' in pattern"));
        }
        self.pay(2 * class.len())?;
        let [before, behind] = [self.text[..at].last(), self.text.get(at)]
            .map(|byte| is_in(class, byte.copied().unwrap_or(0)));
        Ok((behind && !before).then_some(at))
    }

    /// `%1`
    fn again(&mut self, at: usize, digit: u8) -> Result<Option<usize>, Stop> {
        match self.captures.get(usize::from(digit.wrapping_sub(b'1'))).cloned() {
            Some(Captured::Text(range)) => {
                self.pay(range.len())?;
                let end = at + range.len();
                Ok(self.text[at..].starts_with(&self.text[range]).then_some(end))
            }
            Some(Captured::Position(_)) => Ok(None),
            Some(Captured::Open(_)) | None => Err(Stop::Wrong("invalid capture index")),
        }
    }
}

fn is_in(class: &[u8], byte: u8) -> bool {
    match class {
        [b'.'] => true,
        [b'%', letter] => is_named(*letter, byte),
        [b'[', b'^', set @ .., b']'] => !is_in_set(set, byte),
        [b'[', set @ .., b']'] => is_in_set(set, byte),
        _ => class == [byte],
    }
}

fn is_in_set(mut set: &[u8], byte: u8) -> bool {
    loop {
        let is_it;
        (is_it, set) = match set {
            [] => return false,
            [b'%', letter, rest @ ..] => (is_named(*letter, byte), rest),
            [first, b'-', last, rest @ ..] => ((*first..=*last).contains(&byte), rest),
            [single, rest @ ..] => (*single == byte, rest),
        };
        if is_it {
            return true;
        }
    }
}

/// Whether a byte is what `%` and a letter stand for.
const fn is_named(letter: u8, byte: u8) -> bool {
    let is_it = match letter.to_ascii_lowercase() {
        b'a' => byte.is_ascii_alphabetic(),
        b'c' => byte.is_ascii_control(),
        b'd' => byte.is_ascii_digit(),
        b'l' => byte.is_ascii_lowercase(),
        b'p' => byte.is_ascii_punctuation(),
        b's' => is_space(byte),
        b'u' => byte.is_ascii_uppercase(),
        b'w' => byte.is_ascii_alphanumeric(),
        b'x' => byte.is_ascii_hexdigit(),
        b'z' => byte == 0,
        _ => return letter == byte,
    };
    is_it == letter.is_ascii_lowercase()
}

/// The limits of Lua.
const CAPTURES_MAX: usize = 32;
const DEPTH_MAX: usize = 200;
