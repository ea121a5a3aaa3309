//! `LOCK.HISTORY`: who held a lock and how that ended, as this node has recorded it.

use std::sync::Arc;

use warlock_resp::decimal;
use warlock_store::access::Denial;
use warlock_store::{CommandError, LockSight, Pattern};

use super::call::{Call, Outcome, SYNTAX};
use super::row::{Kind, Needs, Row, command};
use super::warlock::json;
use crate::limits::HISTORY_COUNT_MAX;
use crate::statistics::lock_history::cursor::Cursor;
use crate::statistics::lock_history::query::{Names, Present, Question};
use crate::util::date::Date;

#[rustfmt::skip]
pub(super) const COMMANDS: &[Row] = &[
    command("lock.history", -2, history, "noscript no_multi", "lock")
        .categories("read").kind(Kind::OnData).needs(Needs::Quorum)
        .docs("0.6.0", "O(N) for N holds on record", "Return who held a lock, and how that ended")
        .usage("name [PREFIX | PATTERN] [LOST] [SINCE time] [UNTIL time] [COUNT count] \
                [CURSOR cursor]"),
];

/// Holds of a reply if the client does not say.
const COUNT: usize = 100;

const LONG_PATTERN: &str = "ERR the pattern is too long";
const BAD_CURSOR: &str = "ERR invalid cursor: use the field next of an earlier reply";

fn history(call: &mut Call<'_>) -> Outcome {
    let (shared, access, user) =
        (call.node.shared, call.node.access(), call.connection.login.user());
    let (date_ms, sight) =
        (shared.date_ms(call.node.now), LockSight::of((Arc::clone(&access), user)));
    let name = call.args.next()?;
    let mut question = Question {
        names: Names::Exact(name),
        is_lost: false,
        since_ms: 0,
        until_ms: u64::MAX,
        cursor: None,
        count: COUNT,
        sight,
    };
    while !call.args.is_empty() {
        match () {
            () if call.args.takes("PREFIX") => question.names = Names::Prefix(name),
            () if call.args.takes("PATTERN") => {
                question.names = Names::Matching(Pattern::parse(name).ok_or(LONG_PATTERN)?);
            }
            () if call.args.takes("LOST") => question.is_lost = true,
            () if call.args.takes("SINCE") => {
                question.since_ms = time(call.args.next()?, date_ms)?[0];
            }
            () if call.args.takes("UNTIL") => {
                question.until_ms = time(call.args.next()?, date_ms)?[1];
            }
            () if call.args.takes("COUNT") => {
                let count = usize::try_from(positive(call.args.next_integer()?)?);
                question.count = count.unwrap_or(usize::MAX).min(HISTORY_COUNT_MAX);
            }
            () if call.args.takes("CURSOR") => {
                question.cursor = Some(Cursor::parse(call.args.next()?).ok_or(BAD_CURSOR)?);
            }
            () => return Err(SYNTAX),
        }
    }
    if question.since_ms > question.until_ms.min(date_ms) {
        return Err("ERR the time range is empty: it begins after its end, or in the future".into());
    }
    // An empty answer would say that nobody has held the lock.
    let sight = &question.sight;
    let is_seen = || sight.shows_native(name) || sight.shows_etcd(&[name, b"/"].concat());
    if matches!(question.names, Names::Exact(_)) && !is_seen() {
        return Err(Denial::Key(name.to_vec()).reply(access.shown_name(user)).into());
    }
    let holders = match question.held_name() {
        Some(name) => shared.store.lock_holders(name, question.count + 1)?,
        None => Vec::new(),
    };
    let present = Present { holders, access: &access, clock: shared.store.clock(), date_ms };
    let answer = shared.counters.activity.locks.answer(&question, &present);
    json(&answer, call)
}

/// Parses a date, or a number of milliseconds before `now_ms`. Returns its first and its last
/// millisecond, because a date without a fraction stands for a whole second.
fn time(text: &[u8], now_ms: u64) -> Result<[u64; 2], CommandError> {
    if let Some(ago_ms) = decimal::parse(text) {
        return Ok([now_ms.saturating_sub(positive(ago_ms)?); 2]);
    }
    let date = String::from_utf8_lossy(text).parse();
    let Date(micros) = date.map_err(|why| format!("ERR invalid date: {why}"))?;
    Ok([micros / 1000, micros / 1000 + if text.contains(&b'.') { 0 } else { 999 }])
}

fn positive(number: i64) -> Result<u64, CommandError> {
    let number = u64::try_from(number).ok().filter(|it| *it > 0);
    number.ok_or_else(|| "ERR SINCE, UNTIL and COUNT take a number from 1 on".into())
}
