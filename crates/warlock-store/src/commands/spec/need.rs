//! Tells the commands that need memory from those that may take or renew a lock.

use warlock_resp::{Request, decimal};

use super::CommandSpec;
use crate::base::deadline::{Clock, MICROSECONDS};
use crate::base::limits::SHORT_LOCK_MS;
use crate::commands::etcd_syntax::frees_or_renews;
use crate::keyspace::room::Need;

impl CommandSpec {
    /// Whether `request` can only replace a value by one that is no longer. This lets the holder of
    /// a lock renew it, however little room there is.
    #[must_use]
    pub fn renews(&self, request: &Request<'_>) -> bool {
        if self.group == "etcd" {
            return frees_or_renews(self.name, *request);
        }
        let value = request.arg(2).unwrap_or_default();
        self.name == "set" && option(request, "IFEQ").is_some_and(|old| value.len() <= old.len())
    }

    /// What `request` needs memory for, if the value of a lock has at most `lock_bytes`.
    pub(crate) fn need(&self, request: &Request<'_>, lock_bytes: u64, clock: Clock) -> Need {
        let is_small = request.arg(2).is_some_and(|value| value.len() as u64 <= lock_bytes);
        let has = |name: &[u8]| request.args().skip(3).any(|word| word.eq_ignore_ascii_case(name));
        let number = |name| decimal::parse(option(request, name)?);
        let ms = |ms, seconds| number(ms).or_else(|| number(seconds)?.checked_mul(1000));
        let left_ms = || ms("PXAT", "EXAT")?.checked_sub_unsigned(clock.date_us() / MICROSECONDS);
        let by_ttl = || match ms("PX", "EX").or_else(left_ms) {
            Some(..SHORT_LOCK_MS) => Need::ShortLock,
            Some(_) | None => Need::LongLock,
        };
        match self.name {
            "session.open" => Need::NativeLock,
            "set" if is_small && has(b"SESSION") => Need::ShortLock,
            "set" if is_small && has(b"NX") => by_ttl(),
            "setnx" if is_small => Need::LongLock,
            "msetex" if locks_together(request, lock_bytes) => by_ttl(),
            _ => Need::Data,
        }
    }
}

/// Whether `MSETEX` has `NX`, and values that together are no larger than a lock.
fn locks_together(request: &Request<'_>, lock_bytes: u64) -> bool {
    let count = request.arg(1).and_then(decimal::parse).and_then(|it| usize::try_from(it).ok());
    let end = 2 + 2 * count.unwrap_or(0).min(request.len());
    let values = request.args().take(end).skip(3).step_by(2);
    // Empty values would otherwise take the whole reserve at once.
    values.map(|value| value.len().max(16) as u64).sum::<u64>() <= lock_bytes
        && request.args().skip(end).any(|word| word.eq_ignore_ascii_case(b"NX"))
}

/// The word behind an option of `SET`.
fn option<'a>(request: &Request<'a>, name: &str) -> Option<&'a [u8]> {
    let mut words = request.args().skip(3);
    words.find(|word| word.eq_ignore_ascii_case(name.as_bytes())).and(words.next())
}
