//! The denials of this node, for `ACL LOG` and its own log (A16). They hold names, never values.

use std::collections::VecDeque;
use std::mem;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};

use parking_lot::{Mutex, MutexGuard};
use warlock_paxos::{Instant, LogTime, Span};
use warlock_resp::text::decode;
use warlock_store::Context;

use super::registry::Client;
use crate::access::logins::DenialKind;
use crate::client::limits::{ACL_LOG_LENGTH, ACL_LOG_WORD, DENIAL_LINE_PAUSE};

/// A denial is counted in one of so many newest entries if that is alike and so young, as in Redis.
const GROUPED: (usize, Span) = (10, Span::from_millis(60_000));

/// The newest denials of a node.
#[derive(Debug)]
pub(crate) struct Denials {
    length_max: AtomicI64,
    next_number: AtomicU64,
    /// The newest first.
    entries: Mutex<VecDeque<Entry>>,
    /// When the last line was logged, and how many denials were left out since.
    logged: Mutex<(Option<Instant>, u64)>,
}

/// One denial.
#[derive(Debug)]
pub(crate) struct Denied<'a> {
    pub(crate) kind: DenialKind,
    pub(crate) context: Context,
    /// The command, key, channel or database.
    pub(crate) object: &'a [u8],
    pub(crate) user: &'a [u8],
    /// If not, the name may be a password in the wrong place.
    pub(crate) is_user_known: bool,
}

/// Denials that are alike.
#[derive(Debug)]
pub(crate) struct Entry {
    pub(crate) number: u64,
    pub(crate) count: u64,
    pub(crate) kind: DenialKind,
    pub(crate) context: Context,
    pub(crate) object: Vec<u8>,
    pub(crate) user: Vec<u8>,
    /// The line of the last such client in `CLIENT LIST`.
    pub(crate) client: String,
    pub(crate) created: LogTime,
    pub(crate) updated: LogTime,
    /// The same as `updated`, by the monotonic clock.
    pub(crate) at: Instant,
}

impl Default for Denials {
    fn default() -> Self {
        Self {
            length_max: AtomicI64::new(ACL_LOG_LENGTH),
            next_number: AtomicU64::new(0),
            entries: Mutex::default(),
            logged: Mutex::default(),
        }
    }
}

impl Denials {
    pub(crate) fn set_length_max(&self, entries: i64) {
        self.length_max.store(entries, Ordering::Relaxed);
        self.trim(&mut self.entries.lock());
    }

    /// Enters a denial of `client` at the wall-clock time `date`.
    pub(super) fn enter(
        &self,
        denied: &Denied<'_>,
        client: Option<&Client>,
        date: LogTime,
        now: Instant,
    ) {
        let Denied { kind, context, .. } = *denied;
        let cut = |word: &[u8]| word[..word.len().min(ACL_LOG_WORD)].to_vec();
        let (object, user) = (cut(denied.object), cut(denied.user));
        if let Some(omitted) = self.may_log(now) {
            let name = if denied.is_user_known { &user[..] } else { b"(unknown)" };
            tracing::warn!(
                reason = kind.name(),
                user = decode(name),
                object = decode(&object),
                address = client.map(|it| tracing::field::display(it.peer())),
                omitted,
                "denied a client: see ACL LOG"
            );
        }
        let mut line = String::new();
        if let Some(client) = client {
            client.describe(now, &mut line);
            line.pop();
        }
        let mut entries = self.entries.lock();
        let is_alike = |it: &Entry| {
            (it.kind, it.context, &it.object, &it.user) == (kind, context, &object, &user)
                && now.since(it.at) <= GROUPED.1
        };
        let alike = entries.iter().take(GROUPED.0).position(is_alike);
        let (number, count, created) = match alike.and_then(|place| entries.remove(place)) {
            Some(earlier) => (earlier.number, earlier.count + 1, earlier.created),
            None => (self.next_number.fetch_add(1, Ordering::Relaxed), 1, date),
        };
        let (client, updated, at) = (line, date, now);
        let entry =
            Entry { number, count, kind, context, object, user, client, created, updated, at };
        entries.push_front(entry);
        self.trim(&mut entries);
    }

    /// Logs that the cluster's policy has refused `client` with this reply.
    pub(crate) fn note_barred(&self, client: &Client, reply: &'static str, now: Instant) {
        if let Some(omitted) = self.may_log(now) {
            tracing::warn!(address = %client.peer(), omitted, "refused a client: {reply}");
        }
    }

    pub(crate) fn length_max(&self) -> i64 {
        self.length_max.load(Ordering::Relaxed)
    }

    pub(crate) fn entries(&self) -> MutexGuard<'_, VecDeque<Entry>> {
        self.entries.lock()
    }

    fn trim(&self, entries: &mut VecDeque<Entry>) {
        entries.truncate(usize::try_from(self.length_max()).unwrap_or(0));
    }

    /// Whether a denial gets a line in the log. If so, how many before it have got none.
    fn may_log(&self, now: Instant) -> Option<u64> {
        let (at, omitted) = &mut *self.logged.lock();
        if at.is_some_and(|at| now.since(at) < DENIAL_LINE_PAUSE) {
            *omitted += 1;
            return None;
        }
        *at = Some(now);
        Some(mem::take(omitted))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_of_denials_is_logged_as_a_count() {
        let (denials, now) = (Denials::default(), Instant::from_nanos(0));
        assert_eq!(denials.may_log(now), Some(0));
        assert!((0..99).all(|_| denials.may_log(now).is_none()));
        assert_eq!(denials.may_log(now.after(DENIAL_LINE_PAUSE)), Some(99));
    }
}
