//! Stores the parts of a long command until its last entry arrives.
//!
//! A long command would delay everything after it in the log, so it is split into several entries.
//! The parts are items of a hidden database: snapshots and digests cover them, and abandoned ones
//! expire. The memory limit does not count them.
//!
//! The same database records which node may discard its state. Only one may at a time, because each
//! relies on the state of the others.

use warlock_data::base::deadline::Deadline;
use warlock_data::base::limits::{PART_KEPT_MS, RESETS_APART_MS};
use warlock_resp::mutant;

use crate::keyspace::scope::Scope;

pub fn keep(scope: &mut Scope<'_>, name: &[u8], part: &[u8]) {
    let deadline = Deadline::new(scope.moment.log_ms() + PART_KEPT_MS, false);
    let key = scope.key(name);
    scope.change_part(key, |scope| scope.put_string(key, part, Some(deadline)));
}

pub fn allow_reset(scope: &mut Scope<'_>, node: &[u8]) -> bool {
    let deadline = Deadline::new(scope.moment.log_ms() + RESETS_APART_MS, false);
    let key = scope.key(RESET);
    let last = scope.string(key).expect(STRINGS);
    let is_free = last.is_none_or(|last| last.is(node));
    if is_free || mutant!(ResetTogether) {
        scope.put_string(key, node, Some(deadline));
    }
    is_free || mutant!(ResetTogether)
}

pub fn take(scope: &mut Scope<'_>, names: impl IntoIterator<Item: AsRef<[u8]>>) -> Option<Vec<u8>> {
    let mut whole = Some(Vec::new());
    for name in names {
        let key = scope.key(name.as_ref());
        match (scope.string(key).expect(STRINGS), &mut whole) {
            (Some(part), Some(whole)) => whole.extend_from_slice(&part.bytes()),
            (None, _) => whole = None,
            (Some(_), None) => {}
        }
        scope.change_part(key, |scope| _ = scope.remove(key));
    }
    whole
}

pub const STRINGS: &str = "hidden databases hold strings";
const RESET: &[u8] = b"RESET";
