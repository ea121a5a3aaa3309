//! `LOCK.HISTORY`: who held a lock and how that ended, as this node has recorded it.

use std::sync::Arc;

use warlock_store::LockSight;
use warlock_store::access::Denial;

use super::call::{Call, Outcome, SYNTAX};
use super::row::{Kind, Needs, Row, command};
use super::warlock::json;
use crate::limits::HISTORY_COUNT_MAX;
use crate::statistics::lock_history::query::{Present, Question};

#[rustfmt::skip]
pub(super) const COMMANDS: &[Row] = &[
    command("lock.history", -2, history, "noscript no_multi", "lock")
        .categories("read").kind(Kind::OnData).needs(Needs::Quorum)
        .docs("0.6.0", "O(N) for N holds on record", "Return who held a lock, and how that ended")
        .usage("name [PREFIX] [LOST] [SINCE milliseconds] [COUNT count]"),
];

/// Holds of a reply if the client does not say.
const COUNT: usize = 100;

fn history(call: &mut Call<'_>) -> Outcome {
    let (shared, access, user) =
        (call.node.shared, call.node.access(), call.connection.login.user());
    let (date_ms, sight) =
        (shared.date_ms(call.node.now), LockSight::of((Arc::clone(&access), user)));
    let name = call.args.next()?;
    let mut question =
        Question { name, is_prefix: false, is_lost: false, since_ms: 0, count: COUNT, sight };
    while !call.args.is_empty() {
        match () {
            () if call.args.takes("PREFIX") => question.is_prefix = true,
            () if call.args.takes("LOST") => question.is_lost = true,
            () if call.args.takes("SINCE") => {
                question.since_ms = date_ms.saturating_sub(positive(call)?);
            }
            () if call.args.takes("COUNT") => {
                let count = usize::try_from(positive(call)?).unwrap_or(usize::MAX);
                question.count = count.min(HISTORY_COUNT_MAX);
            }
            () => return Err(SYNTAX),
        }
    }
    // An empty answer would say that nobody has held the lock.
    let sight = &question.sight;
    if !question.is_prefix && !sight.shows_native(name) && !sight.shows_etcd(&[name, b"/"].concat())
    {
        return Err(Denial::Key(name.to_vec()).reply(access.shown_name(user)).into());
    }
    let holders = match question.wants_present() {
        true => shared.store.lock_holders(name, question.count + 1)?,
        false => Vec::new(),
    };
    let present = Present { holders, access: &access, clock: shared.store.clock(), date_ms };
    let answer = shared.counters.activity.locks.answer(&question, &present);
    json(&answer, call)
}

fn positive(call: &mut Call<'_>) -> Result<u64, warlock_store::CommandError> {
    let number = u64::try_from(call.args.next_integer()?).ok().filter(|it| *it > 0);
    number.ok_or_else(|| "ERR SINCE and COUNT take a number from 1 on".into())
}
