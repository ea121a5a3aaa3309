//! Tells the commands that need memory from those that may take or renew a lock.

use warlock_data::base::deadline::{Clock, MICROSECONDS};
use warlock_data::base::limits::SHORT_LOCK_MS;
use warlock_keyspace::keyspace::reserve::Need;
use warlock_resp::{Request, decimal};

use super::{CommandSpec, Extra, Flag, KeyLock, LockTarget};

impl CommandSpec {
    /// Whether `request` may add data, so that a full cluster refuses it.
    #[must_use]
    pub fn needs_room(&self, request: &Request<'_>) -> bool {
        self.has_flag(Flag::DenyOom) && !(self.execution.needs_no_room)(*request)
    }

    /// Whether it takes from its first key what it gives to its second, as `RENAME` and `LMOVE` do.
    pub(crate) fn moves_between_keys(&self) -> bool {
        self.keys[1].is_some() && self.keys[0].is_some_and(|key| key.flags.ends_with("delete"))
    }

    /// The highest byte of its first key that `request` writes at an offset, if it names one.
    pub(crate) fn write_offset(&self, request: Request<'_>) -> Option<u64> {
        let number = |word: &[u8]| str::from_utf8(word).ok()?.parse::<u64>().ok();
        // The byte of a bit offset. `#N` counts fields, which have at most 8 bytes.
        let byte = |word: &[u8]| match word.strip_prefix(b"#") {
            Some(index) => number(index).map(|index| index.saturating_mul(8)),
            None => number(word).map(|bit| bit / 8),
        };
        match self.name {
            "setrange" => number(request.arg(2)?),
            "setbit" => byte(request.arg(2)?),
            "bitfield" => {
                let is_type = |at: &usize| {
                    matches!(request[*at], [b'i' | b'u' | b'I' | b'U', b'1'..=b'9', ..])
                };
                (2..request.len() - 1).filter(is_type).filter_map(|at| byte(&request[at + 1])).max()
            }
            _ => None,
        }
    }

    /// Whether the command may store what other keys hold.
    pub(crate) fn copies_keys(&self) -> bool {
        matches!(self.name, "copy" | "bitop")
            || self.name.ends_with("store")
            || self.rights.store_option.is_some()
    }

    /// Whether it is `ETCD.TXN`, whose need depends on the keys that exist.
    pub(crate) const fn is_etcd_transaction(&self) -> bool {
        matches!(self.rights.extra, Extra::Etcd) && self.has_flag(Flag::DenyOom)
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
        match self.execution.key_lock {
            _ if self.routing.target == Some(LockTarget::NewSession) => Need::NativeLock,
            Some(KeyLock::ByOption) if is_small && has(b"SESSION") => Need::ShortLock,
            Some(KeyLock::ByOption) if is_small && has(b"NX") => by_ttl(),
            Some(KeyLock::Always) if is_small => Need::LongLock,
            Some(KeyLock::Several) if locks_together(request, lock_bytes) => by_ttl(),
            _ => Need::Data,
        }
    }
}

/// Whether `SET` can only replace a value by one that is no longer. This lets the holder of a lock
/// keep it, however little room there is.
pub(crate) fn replaces_in_place(request: Request<'_>) -> bool {
    let value = request.arg(2).unwrap_or_default();
    option(&request, "IFEQ").is_some_and(|old| value.len() <= old.len())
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
