//! A job is not granted within the period of a run that has succeeded. It is skipped only because
//! of a run that may have succeeded, within the period or during the wait.

use super::limits::{attempts, log_time};
use crate::actors::HolderLog;
use crate::actors::holder::{Cause, Change, Command, Message, Reply};
use crate::check::Violation;

/// A commit of a job that no reply or write shows to have failed.
struct Run {
    lock: usize,
    token: u64,
    /// The log time at which its period ends, if that is known.
    end_ms: Option<u64>,
    /// The index of its first attempt.
    sent: usize,
    /// The index of the first message that confirms it.
    confirmed: Option<usize>,
}

pub(super) fn once_in_a_period(log: &HolderLog) -> Result<(), Violation> {
    let runs = runs(log);
    let blame = |index, words: String| {
        Err(Violation::safety("marks", &[], format!("{} {words}", log.describe(index))))
    };
    for (index, received) in log.received.iter().enumerate() {
        for grant in received.message.grants() {
            let (lock, is_job) = (log.requests[grant.request].lock, log.period_ms(grant.request));
            let Some(time_ms) = grant.time_ms.filter(|_| is_job.is_some()) else { continue };
            let mut earlier = runs.iter().filter(|it| it.lock == lock && it.token < grant.token);
            if let Some(run) =
                earlier.find(|it| it.confirmed.is_some() && Some(time_ms) < it.end_ms)
            {
                return blame(index, format!("is within the period of token {}", run.token));
            }
        }
        if let Some(request) = skipped(log, &received.message)
            && !runs.iter().any(|run| explains(log, run, request, index))
        {
            return blame(index, String::from("skips a job that has not succeeded in its period"));
        }
    }
    Ok(())
}

fn runs(log: &HolderLog) -> Vec<Run> {
    let (grants, mut runs) = (log.grants(), Vec::new());
    for (index, section) in log.sections.iter().enumerate() {
        let command = Command::Commit { section: index };
        let sent = log.sent.iter().position(|it| it.command == command);
        let Some((period_ms, sent)) = log.period_ms(section.request).zip(sent) else { continue };
        let replied = |is_such: fn(&Reply) -> bool| {
            log.received.iter().position(|it| {
                matches!(&it.message, Message::Reply(of, reply)
                    if log.sent[*of].command == command && is_such(reply))
            })
        };
        let refused = replied(|it| matches!(it, Reply::Aborted(_) | Reply::Fenced));
        if section.failing_write().is_none() && refused.is_none() {
            runs.push(Run {
                lock: log.requests[section.request].lock,
                token: section.token,
                end_ms: grants.get(&section.token).and_then(|it| Some(it.time_ms? + period_ms)),
                sent,
                confirmed: replied(|it| matches!(it, Reply::Committed(_))),
            });
        }
    }
    runs
}

/// The request whose job a message reports as done.
fn skipped(log: &HolderLog, message: &Message) -> Option<usize> {
    match *message {
        Message::Reply(sent, Reply::Skipped)
            if let Command::Acquire { request, .. } = log.sent[sent].command =>
        {
            Some(request)
        }
        Message::Push(_, Change::Withdrawn { request, cause: Cause::Done }) => Some(request),
        Message::Reply(..) | Message::Push(..) => None,
    }
}

/// Whether `run` can be the reason for which the message at `index` skips `request`.
fn explains(log: &HolderLog, run: &Run, request: usize, index: usize) -> bool {
    let Some((first, _)) = attempts(log, request).next() else { return false };
    let before = &log.received[..log.sent[first].received_before];
    let least_ms = before.iter().filter_map(|it| log_time(log, &it.message)).map(|it| it.0).max();
    let may_have_waited = run.confirmed.is_none_or(|it| !log.precedes(it, first));
    run.lock == log.requests[request].lock
        && log.sent[run.sent].received_before <= index
        && (may_have_waited || run.end_ms.is_none() || least_ms < run.end_ms)
}

#[cfg(test)]
mod tests {
    use super::super::holder_story::SESSION;
    use super::super::story::assert_says;
    use super::*;
    use crate::actors::holder::{Grant, Section, Write};

    /// Request 1 is granted at the log time 5,000, and commits. Request 3 follows at `time_ms`.
    fn judged(outcome: Reply, time_ms: u64, is_granted: bool) -> Result<(), Violation> {
        let mut log = HolderLog::with_jobs(true);
        log.requests = vec![HolderLog::of_one_request().requests[0]; 4];
        log.sections.push(Section { request: 1, token: 7, writes: vec![Write::Append] });
        log.push(0, 0, Change::Granted(Grant { request: 1, token: 7, time_ms: Some(5000) }));
        log.exchange(0, 1, Command::Commit { section: 0 }, outcome);
        log.exchange(1, 2, Command::Renew { session: SESSION }, Reply::Number(time_ms));
        let grant = Reply::Granted(Grant { request: 3, token: 8, time_ms: Some(time_ms) });
        let reply = if is_granted { grant } else { Reply::Skipped };
        log.exchange(1, 3, Command::Acquire { request: 3, queue_ms: None }, reply);
        once_in_a_period(&log)
    }

    #[test]
    fn a_second_run_in_a_period_is_found() {
        assert_eq!(judged(Reply::Committed(1), 5100, true), Ok(()));
        assert_eq!(judged(Reply::Fenced, 5099, true), Ok(()));
        assert_says(judged(Reply::Committed(1), 5099, true), "within the period");
    }

    #[test]
    fn a_skip_without_a_success_is_found() {
        assert_eq!(judged(Reply::Committed(1), 5099, false), Ok(()));
        assert_says(judged(Reply::Committed(1), 5100, false), "has not succeeded");
        assert_says(judged(Reply::Aborted(None), 5099, false), "has not succeeded");
    }
}
