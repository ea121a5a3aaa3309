//! Logs each lock that was lost, and sums up a flood (H4).

use warlock_resp::text::{escape, quote};
use warlock_store::HoldEnd;

use super::record::{Notes, Record};
use crate::limits::LOSSES_LOGGED_MAX;

/// The time to which [`LOSSES_LOGGED_MAX`] applies.
pub(super) const WINDOW_MS: u64 = 10_000;

#[derive(Debug, Default)]
pub(super) struct LossLog {
    /// The date of the first line of the window.
    began_ms: u64,
    lines: u32,
    /// The losses of the window that have no line, by their cause.
    left_out: [u64; HoldEnd::ALL.len()],
}

impl LossLog {
    /// The line for a loss, unless the window has had enough. Close an old window first.
    pub(super) fn line(&mut self, record: &Record<'_>, end: HoldEnd) -> Option<String> {
        if self.lines == LOSSES_LOGGED_MAX {
            self.left_out[end as usize] += 1;
            return None;
        } else if self.lines == 0 {
            self.began_ms = record.head.date_ms;
        }
        self.lines += 1;
        let names = Vec::from_iter(record.names().map(quote));
        let [owner, user] = [record.owner(), Notes::decode(record.notes).user].map(escape);
        let held = record.head.held_ms().map_or_else(String::new, |ms| format!(" after {ms} ms"));
        let (names, token, cause) = (names.join(" "), record.head.token, end.name());
        Some(format!(
            "lock {names} was lost by {owner} (user {user}, token {token}){held}: {cause}"
        ))
    }

    /// Ends the window if it is over at this date. Returns the sum of what it has left out.
    pub(super) fn close(&mut self, date_ms: u64) -> Option<String> {
        if self.lines == 0 || date_ms.abs_diff(self.began_ms) < WINDOW_MS {
            return None;
        }
        let counts = HoldEnd::ALL.into_iter().zip(std::mem::take(self).left_out);
        let causes =
            counts.filter(|it| it.1 > 0).map(|(end, count)| format!("{count} {}", end.name()));
        let causes = Vec::from_iter(causes).join(", ");
        (!causes.is_empty())
            .then(|| format!("more locks were lost ({causes}): see `warlock-admin history --lost`"))
    }
}
