//! Counts and times of commands, as one thread gathers them before they join the node's totals.

use warlock_paxos::Span;
use warlock_store::Lookups;

use super::histogram::bucket;
use crate::limits::{ERROR_NAME_LENGTH, ERROR_NAMES_MAX};

/// What some commands have done. It has few rows, so they are searched one by one, and emptying it
/// frees no memory.
#[derive(Debug, Default)]
pub(crate) struct Tally {
    counts: Vec<(&'static str, Count)>,
    times: Vec<Time>,
    pub(crate) errors: Errors,
    pub(crate) lookups: Lookups,
}

/// The calls of one command or subcommand.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Count {
    pub(crate) calls: u64,
    /// The time that they took, in nanoseconds.
    pub(crate) nanos: u64,
    /// How often it was refused before it ran.
    pub(crate) rejected: u64,
    /// How often its reply was an error.
    pub(crate) failed: u64,
}

/// How many calls of a command took about equally long.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Time {
    pub(crate) name: &'static str,
    /// The upper bound of their bucket, in nanoseconds.
    pub(crate) bound: u64,
    pub(crate) calls: u64,
}

/// Error replies by their first word. Scripts can choose those, so their number is limited.
#[derive(Clone, Debug, Default)]
pub(crate) struct Errors {
    by_name: Vec<(String, u64)>,
    /// Including those whose names found no room.
    total: u64,
}

impl Tally {
    /// The count of the command with this name.
    #[inline]
    pub(crate) fn count(&mut self, name: &'static str) -> &mut Count {
        let place = self.counts.iter().position(|(it, _)| is_same(it, name)).unwrap_or_else(|| {
            self.counts.push((name, Count::default()));
            self.counts.len() - 1
        });
        &mut self.counts[place].1
    }

    /// Records that so many calls of a command took `each`. They are counted separately.
    pub(crate) fn note_time(&mut self, name: &'static str, each: Span, calls: u64) {
        self.count(name).nanos += each.nanos().saturating_mul(calls);
        self.include_time(Time { name, bound: bucket(each.nanos()), calls });
    }

    /// Records a command that was refused before it ran; `None` if there is no such command.
    pub(crate) fn note_rejection(&mut self, name: Option<&'static str>) {
        if let Some(name) = name {
            self.count(name).rejected += 1;
        }
    }

    /// Adds another tally to this one.
    pub(crate) fn include(&mut self, other: &Self) {
        other.counts.iter().for_each(|&(name, count)| self.count(name).include(count));
        other.times.iter().for_each(|time| self.include_time(*time));
        self.errors.include(&other.errors);
        self.lookups.include(other.lookups);
    }

    pub(crate) fn clear(&mut self) {
        self.counts.clear();
        self.times.clear();
        (self.errors, self.lookups) = Default::default();
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.counts.is_empty() && self.errors.total == 0 && self.lookups == Lookups::default()
    }

    pub(crate) fn counts(&self) -> &[(&'static str, Count)] {
        &self.counts
    }

    pub(crate) fn times(&self) -> &[Time] {
        &self.times
    }

    fn include_time(&mut self, time: Time) {
        let is_it = |it: &&mut Time| it.bound == time.bound && is_same(it.name, time.name);
        match self.times.iter_mut().find(is_it) {
            Some(it) => it.calls += time.calls,
            None => self.times.push(time),
        }
    }
}

impl Count {
    pub(crate) const fn include(&mut self, other: Self) {
        self.calls += other.calls;
        self.nanos = self.nanos.saturating_add(other.nanos);
        self.rejected += other.rejected;
        self.failed += other.failed;
    }
}

impl Errors {
    /// Counts an error reply, with or without its `-`. As in Redis, one without a short first word
    /// counts as `ERR`.
    pub(crate) fn note(&mut self, reply: &[u8]) {
        let text = reply.strip_prefix(b"-").unwrap_or(reply);
        let length = text.iter().take(ERROR_NAME_LENGTH).position(|byte| *byte == b' ');
        let word = length.filter(|it| *it > 0).map_or(&b"ERR"[..], |length| &text[..length]);
        // The name becomes part of a line of `INFO`.
        let is_safe = |byte: &u8| byte.is_ascii_graphic() && !b"#:".contains(byte);
        let name = word.iter().map(|byte| if is_safe(byte) { char::from(*byte) } else { '_' });
        self.add(&name.collect::<String>(), 1);
        self.total += 1;
    }

    pub(crate) fn include(&mut self, others: &Self) {
        others.by_name.iter().for_each(|(name, count)| self.add(name, *count));
        self.total += others.total;
    }

    pub(crate) const fn total(&self) -> u64 {
        self.total
    }

    /// The names and their counts, in alphabetical order.
    pub(crate) fn by_name(&self) -> &[(String, u64)] {
        &self.by_name
    }

    fn add(&mut self, name: &str, count: u64) {
        match self.by_name.binary_search_by(|(it, _)| it.as_str().cmp(name)) {
            Ok(place) => self.by_name[place].1 += count,
            Err(place) if self.by_name.len() < ERROR_NAMES_MAX => {
                self.by_name.insert(place, (name.to_owned(), count));
            }
            Err(_) => {}
        }
    }
}

/// Compares two names from the command tables by their address. If one name has two addresses, it
/// gets two rows, which the totals join.
#[inline]
pub(crate) fn is_same(one: &str, other: &str) -> bool {
    std::ptr::eq(one, other)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_of_errors_are_few_short_and_harmless() {
        let mut errors = Errors::default();
        let longest = "L".repeat(ERROR_NAME_LENGTH - 1);
        for text in ["-OOM x", "-boo\r\n", "- x", "a:b#\t\u{e9} x", &format!("{longest} x")] {
            errors.note(text.as_bytes());
        }
        errors.note(format!("{longest}L x").as_bytes());
        let seen: Vec<_> = errors.by_name().iter().map(|(name, it)| (name.as_str(), *it)).collect();
        assert_eq!(seen, [("ERR", 3), (longest.as_str(), 1), ("OOM", 1), ("a_b____", 1)]);
        (0..ERROR_NAMES_MAX).for_each(|it| errors.note(format!("E{it} x").as_bytes()));
        assert_eq!(errors.by_name().len(), ERROR_NAMES_MAX);
        assert_eq!(errors.total(), 6 + ERROR_NAMES_MAX as u64);
    }
}
