//! The words of a request behind its keys, read from left to right.

use warlock_data::base::limits::DATABASES;
use warlock_resp::{Request, decimal};

use super::{CommandError, NO_KEYS, SYNTAX, TOO_MANY_KEYS, parse_integer};

/// A cursor over the arguments of a request.
#[derive(Clone, Debug)]
pub struct Args<'a> {
    request: Request<'a>,
    next: usize,
}

impl<'a> Args<'a> {
    /// Starts with the word at `first`; the name is at 0.
    #[must_use]
    pub const fn new(request: Request<'a>, first: usize) -> Self {
        Self { request, next: first }
    }

    /// Whether no words are left.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// How many words are left.
    #[must_use]
    pub fn len(&self) -> usize {
        self.request.len().saturating_sub(self.next)
    }

    /// The next word, or a syntax error.
    #[expect(clippy::should_implement_trait, reason = "a missing argument is an error")]
    pub fn next(&mut self) -> Result<&'a [u8], CommandError> {
        let word = self.request.arg(self.next).ok_or(SYNTAX)?;
        self.next += 1;
        Ok(word)
    }

    /// The next word as an integer, or the error of Redis.
    pub fn next_integer(&mut self) -> Result<i64, CommandError> {
        parse_integer(self.next()?)
    }

    /// The next word as an integer. Any other word gets the error `refusal`.
    pub(super) fn next_integer_or(&mut self, refusal: &'static str) -> Result<i64, CommandError> {
        parse_integer(self.next()?).map_err(|_| refusal.into())
    }

    /// The next word as a count, 0 included. Any other word gets the error `refusal`.
    pub(super) fn next_natural(&mut self, refusal: &'static str) -> Result<usize, CommandError> {
        usize::try_from(self.next_integer_or(refusal)?).map_err(|_| refusal.into())
    }

    /// The next word as a count of at least one.
    pub(super) fn next_positive(&mut self) -> Result<u64, CommandError> {
        let refusal = "ERR count should be greater than 0";
        let count = u64::try_from(self.next_integer_or(refusal)?).ok();
        count.filter(|count| *count > 0).ok_or(refusal.into())
    }

    /// Goes past the next word if it is this one, in any case.
    pub fn takes(&mut self, word: &str) -> bool {
        let next = self.request.arg(self.next);
        let is_it = next.is_some_and(|it| it.eq_ignore_ascii_case(word.as_bytes()));
        self.next += usize::from(is_it);
        is_it
    }

    /// Goes past the next word if it is this option, and a value follows it.
    pub(super) fn takes_option(&mut self, option: &str) -> bool {
        self.len() > 1 && self.takes(option)
    }

    /// Goes past the next word if it is one of these, and returns what it stands for.
    pub(super) fn choice<T: Copy>(&mut self, choices: &[(&str, T)]) -> Option<T> {
        choices.iter().find(|(word, _)| self.takes(word)).map(|(_, meaning)| *meaning)
    }

    /// Reads the `LIMIT` options that end `SINTERCARD` and `ZINTERCARD`. 0 means no limit.
    pub(super) fn limit(&mut self) -> Result<usize, CommandError> {
        let mut limit = 0;
        while self.takes("LIMIT") {
            limit = self.next_natural("ERR LIMIT can't be negative")?;
        }
        self.end().map(|()| if limit == 0 { usize::MAX } else { limit })
    }

    /// Reads a count of at least one, and then that many words.
    pub(super) fn counted(&mut self) -> Result<Vec<&'a [u8]>, CommandError> {
        let count = self.next_integer().ok().and_then(|count| usize::try_from(count).ok());
        let count = count.filter(|count| *count > 0).ok_or(NO_KEYS)?;
        if count > self.len() {
            return Err(TOO_MANY_KEYS);
        }
        let words = self.request.args().skip(self.next).take(count).collect();
        self.next += count;
        Ok(words)
    }

    /// Reads so many words, if there are that many.
    pub(super) fn several(&mut self, count: usize) -> Option<Vec<&'a [u8]>> {
        let words = (count <= self.len()).then(|| self.rest().take(count).collect())?;
        self.next += count;
        Some(words)
    }

    /// Like [`counted`](Self::counted), for commands that call too high a count a syntax error.
    pub(super) fn counted_before_more(&mut self) -> Result<Vec<&'a [u8]>, CommandError> {
        let counted = self.counted();
        counted.map_err(|error| if error == TOO_MANY_KEYS { SYNTAX } else { error })
    }

    /// Keys, one end of what they hold, and how many elements to take there.
    pub(super) fn pops<E>(
        &mut self,
        end: impl FnOnce(&mut Self) -> Result<E, CommandError>,
    ) -> Result<(Vec<&'a [u8]>, E, u64), CommandError> {
        let (keys, end) = (self.counted_before_more()?, end(self)?);
        let count = if self.takes("COUNT") { self.next_positive()? } else { 1 };
        self.end()?;
        Ok((keys, end, count))
    }

    /// All words that are left.
    pub fn rest(&self) -> impl ExactSizeIterator<Item = &'a [u8]> + Clone + use<'a> {
        let request = self.request;
        (self.next..request.len()).map(move |index| request.arg(index).unwrap_or_default())
    }

    /// What is left, two by two.
    pub fn pairs(&self) -> impl Iterator<Item = (&'a [u8], &'a [u8])> + Clone + use<'a> {
        let mut rest = self.rest();
        std::iter::from_fn(move || Some((rest.next()?, rest.next()?)))
    }

    /// Refuses what is left.
    pub fn end(&self) -> Result<(), CommandError> {
        if self.is_empty() { Ok(()) } else { Err(SYNTAX) }
    }
}

/// The number of a database.
///
/// # Errors
/// The text of the error reply, without the leading `-`.
pub fn parse_database(text: &[u8]) -> Result<u8, &'static str> {
    let index = decimal::parse(text).and_then(|index| i32::try_from(index).ok());
    let index = index.ok_or("ERR value is not an integer or out of range")?;
    let index = u8::try_from(index).ok().filter(|index| usize::from(*index) < DATABASES);
    index.ok_or("ERR DB index is out of range")
}
