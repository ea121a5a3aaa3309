//! The server ends a wait at its `QUEUE` limit, and a hold a tenth of the TTL after its `HOLD`
//! limit. The deadline that a holder derives from log times always comes before that end.

use std::collections::BTreeMap;

use crate::actors::HolderLog;
use crate::actors::holder::{Cause, Change, Command, Grant, Message, Origin, Received, Reply};
use crate::check::{TtlBound, Violation};

/// No wait or hold ends before its limit, and the log time of a grant is true.
pub(super) fn never_early(log: &HolderLog, bound: &TtlBound) -> Result<(), Violation> {
    let grants = log.grants();
    // By actor: the latest log time that it has got, and when it sent that request.
    let mut clocks = BTreeMap::new();
    // The highest log time that any actor had got before each message.
    let mut highest = vec![0];
    for (index, Received { origin, at_ns, message }) in log.received.iter().enumerate() {
        let time = log_time(log, message);
        clocks.extend(time.map(|(time_ms, sent)| (origin.actor, (time_ms, log.sent[sent].at_ns))));
        highest.push(highest[index].max(time.map_or(0, |(time_ms, _)| time_ms)));
        let until_ns = match *message {
            Message::Push(_, Change::Withdrawn { request, cause: Cause::Timeout }) => {
                let limits = attempts(log, request).filter(|(_, ms)| *ms > 0);
                let ends = limits.map(|(sent, ms)| until(bound, log.sent[sent].at_ns, ms));
                ends.min().unwrap_or(u64::MAX)
            }
            Message::Push(_, Change::Ended { token, cause: Cause::Overdue, .. })
                if !is_released_as_overdue(log, token)
                    && let Some(end_ms) =
                        grants.get(&token).and_then(|it| hold_end_ms(log, it))
                    && let Some(&(time_ms, sent_ns)) = clocks.get(&origin.actor) =>
            {
                until(bound, sent_ns, end_ms.saturating_sub(time_ms))
            }
            Message::Push(..) | Message::Reply(..) => 0,
        };
        if *at_ns < until_ns {
            return Err(blame(log, index, "ends before its limit"));
        }
        for Grant { request, token, time_ms } in message.grants() {
            let Some(time_ms) = *time_ms else { continue };
            let first = attempts(log, *request).next();
            let before_ms = first.map_or(0, |(sent, _)| highest[log.sent[sent].received_before]);
            if grants[token].time_ms != Some(time_ms) {
                return Err(blame(log, index, "has another time for a grant than before"));
            } else if time_ms < before_ms {
                return Err(blame(log, index, "has a grant that is older than its request"));
            }
        }
    }
    Ok(())
}

/// No request is granted after its limit, and no hold outlasts its limit.
///
/// While commands wait for the log, the server puts off all ends alike. So a limit counts as passed
/// once a hold with a later limit has ended as overdue.
pub(super) fn never_late(log: &HolderLog, bound: &TtlBound) -> Result<(), Violation> {
    // An outage gives leases their time back.
    let from_ns = bound.outages_ns.last().map_or(0, |(_, until_ns)| *until_ns);
    let is_timed = |request| attempts(log, request).all(|(it, _)| log.sent[it].at_ns >= from_ns);
    let (grants, exchanges) = (log.grants(), log.exchanges());
    let end_of = |token| hold_end_ms(log, grants.get(&token)?);
    // The limit of each overdue hold, and a log time by which it had ended.
    let mut passed = Vec::new();
    for (index, Received { origin, message, .. }) in log.received.iter().enumerate() {
        if let Message::Push(_, Change::Ended { token, cause: Cause::Overdue, .. }) = *message
            && !is_released_as_overdue(log, token)
        {
            passed.extend(end_of(token).zip(first_time(
                log,
                *origin,
                log.received[index..].iter(),
            )));
        }
    }
    let is_late = |end_ms: Option<u64>, time_ms: Option<u64>| {
        let Some((end_ms, time_ms)) = end_ms.zip(time_ms) else { return false };
        passed.iter().any(|(limit_ms, by_ms)| end_ms < *limit_ms && *by_ms < time_ms)
    };
    for (index, Received { origin, message, .. }) in log.received.iter().enumerate() {
        for grant in message.grants().iter().filter(|grant| is_timed(grant.request)) {
            if is_late(wait_end_ms(log, &exchanges, grant.request), grant.time_ms) {
                return Err(blame(log, index, "is granted after the limit of its wait"));
            }
        }
        let Message::Push(_, Change::Ended { request, token, .. }) = *message else { continue };
        let held_ms = first_time(log, *origin, log.received[..index].iter().rev());
        if is_timed(request) && is_late(end_of(token), held_ms) {
            return Err(blame(log, index, "has outlasted its limit"));
        }
    }
    Ok(())
}

/// The first log time that one connection has got among these messages.
fn first_time<'a>(
    log: &HolderLog,
    origin: Origin,
    messages: impl Iterator<Item = &'a Received>,
) -> Option<u64> {
    let mut own = messages.filter(|it| it.origin == origin);
    own.find_map(|it| log_time(log, &it.message)).map(|(time_ms, _)| time_ms)
}

fn blame(log: &HolderLog, index: usize, words: &str) -> Violation {
    Violation::safety("limits", &[], format!("{} {words}", log.describe(index)))
}

/// The true time before which a span of log time cannot end. Log times are rounded to milliseconds.
fn until(bound: &TtlBound, from_ns: u64, span_ms: u64) -> u64 {
    bound.readable_until_ns(from_ns, span_ms.saturating_sub(1))
}

/// The log time in a reply, and the index of its command.
pub(super) fn log_time(log: &HolderLog, message: &Message) -> Option<(u64, usize)> {
    let Message::Reply(sent, reply) = message else { return None };
    match (log.sent[*sent].command, reply) {
        (Command::Renew { .. }, Reply::Number(time_ms)) => Some((*time_ms, *sent)),
        (_, Reply::Snapshot(snapshot)) => Some((snapshot.time_ms, *sent)),
        _ => None,
    }
}

/// The index of each attempt of a request, and its limit. 0 stands for none.
pub(super) fn attempts(log: &HolderLog, of: usize) -> impl Iterator<Item = (usize, u64)> {
    log.sent.iter().enumerate().filter_map(move |(index, sent)| {
        let Command::Acquire { request, queue_ms } = sent.command else { return None };
        (request == of).then_some((index, queue_ms.unwrap_or(0)))
    })
}

/// The latest log time at which the wait of a request ends. The renewal behind an attempt that was
/// answered tells when that was executed at the latest.
fn wait_end_ms(
    log: &HolderLog,
    exchanges: &[(Command, Option<&Reply>)],
    request: usize,
) -> Option<u64> {
    attempts(log, request).try_fold(0, |end_ms, (sent, limit_ms)| match exchanges[sent..] {
        [(_, Some(_)), (Command::Renew { .. }, Some(Reply::Number(ms))), ..] if limit_ms > 0 => {
            Some(end_ms.max(ms + limit_ms))
        }
        _ => None,
    })
}

/// The log time at which the server ends a hold.
fn hold_end_ms(log: &HolderLog, grant: &Grant) -> Option<u64> {
    let request = log.requests[grant.request];
    Some(grant.time_ms? + request.hold_ms? + request.ttl_ms / 10)
}

fn is_released_as_overdue(log: &HolderLog, of: u64) -> bool {
    let mut commands = log.sent.iter().map(|sent| sent.command);
    commands.any(|it| matches!(it, Command::Release { token, is_overdue: true, .. } if token == of))
}

#[cfg(test)]
mod tests {
    use super::super::holder_story::{SESSION, granted};
    use super::super::story::assert_says;
    use super::*;

    /// A wait of 100 ms begins at 0, which is the log time 5,000. A hold ends after 300 ms.
    fn waiting() -> HolderLog {
        let mut log = HolderLog::of_one_request();
        log.exchange(0, 0, Command::Acquire { request: 0, queue_ms: Some(100) }, Reply::Queued);
        log.exchange(0, 0, Command::Renew { session: SESSION }, Reply::Number(5000));
        log
    }

    const OVERDUE: Change = Change::Ended { request: 0, token: 7, cause: Cause::Overdue };

    #[test]
    fn an_early_end_is_found() {
        let judged = |changes: &[(u64, Change)]| {
            let mut log = waiting();
            changes.iter().for_each(|(ms, change)| log.push(0, *ms, *change));
            never_early(&log, &TtlBound::default())
        };
        let timeout = Change::Withdrawn { request: 0, cause: Cause::Timeout };
        assert_eq!(judged(&[(100, timeout)]), Ok(()));
        assert_says(judged(&[(98, timeout)]), "before its limit");
        assert_eq!(judged(&[(60, granted(7, 5050)), (350, OVERDUE)]), Ok(()));
        assert_says(judged(&[(60, granted(7, 5050)), (348, OVERDUE)]), "before its limit");
        assert_says(judged(&[(60, granted(7, 5050)), (61, granted(7, 5051))]), "another time");
    }

    #[test]
    fn a_late_end_is_found() {
        // Another hold has the limit 5,500, and has ended by 6,000.
        let judged = |grant_ms, renewal_ms| {
            let (mut log, renew) = (waiting(), Command::Renew { session: SESSION });
            log.requests.push(log.requests[0]);
            log.push(1, 1, Change::Granted(Grant { request: 1, token: 6, time_ms: Some(5200) }));
            log.push(1, 1, Change::Ended { request: 1, token: 6, cause: Cause::Overdue });
            log.exchange(1, 1, renew, Reply::Number(6000));
            log.push(0, 1, granted(7, grant_ms));
            log.exchange(0, 2, renew, Reply::Number(renewal_ms));
            log.push(0, 3, OVERDUE);
            never_late(&log, &TtlBound::default())
        };
        assert_eq!((judged(6000, 6001), judged(5050, 6000)), (Ok(()), Ok(())));
        assert_says(judged(6001, 6001), "after the limit of its wait");
        assert_says(judged(5050, 6001), "outlasted its limit");
    }
}
