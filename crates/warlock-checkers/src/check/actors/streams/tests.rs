use super::super::holder_story::{SESSION, granted};
use super::super::story::assert_says;
use super::*;

const GRANT: Grant = Grant { request: 0, token: 7, time_ms: None };

/// What actor 0 gets on its stream, and what actor 1 does meanwhile.
enum Step {
    Push(Change),
    Renew,
    Other(Command, Reply),
}

fn judged(is_noloop: bool, snapshot: Snapshot, steps: Vec<Step>) -> Result<(), Violation> {
    let mut log = HolderLog::of_one_request();
    log.exchange(0, 0, Command::Watch { session: SESSION, is_noloop }, Reply::Snapshot(snapshot));
    for step in steps.into_iter().chain([Step::Renew]) {
        match step {
            Step::Push(change) => log.push(0, 1, change),
            Step::Renew => {
                log.exchange(0, 1, Command::Renew { session: SESSION }, Reply::Number(1));
            }
            Step::Other(command, reply) => log.exchange(1, 1, command, reply),
        }
    }
    complete_and_ordered(&log)
}

fn holding() -> Snapshot {
    Snapshot { last_token: 7, holds: vec![GRANT], ..Snapshot::default() }
}

fn acquired() -> Step {
    Step::Other(Command::Acquire { request: 0, queue_ms: Some(0) }, Reply::Granted(GRANT))
}

fn released(session: Option<u64>) -> Step {
    Step::Other(Command::Release { lock: 0, token: 7, session, is_overdue: false }, Reply::Done)
}

fn ended(cause: Cause) -> Step {
    Step::Push(Change::Ended { request: 0, token: 7, cause })
}

#[test]
fn a_gap_is_found() {
    let empty = Snapshot::default;
    assert_eq!(judged(false, empty(), vec![acquired(), Step::Push(granted(7, 1))]), Ok(()));
    assert_says(judged(false, empty(), vec![acquired()]), "lacks the grant");
    let forced = || Step::Other(Command::Force { lock: 0, token: Some(7) }, Reply::Number(1));
    assert_eq!(judged(true, holding(), vec![forced(), ended(Cause::Forced(1))]), Ok(()));
    assert_says(judged(true, holding(), vec![forced()]), "lacks the end");
    let over = Step::Push(Change::Over(Cause::SessionExpired));
    assert_says(judged(true, holding(), vec![over]), "lacks the end");
    let closed = Step::Other(Command::Close { session: SESSION }, Reply::Number(1));
    assert_says(judged(true, empty(), vec![closed]), "lacks its last push");
    let cancelled = Step::Other(Command::Cancel { request: 0 }, Reply::Nil);
    let waiting = Snapshot { waiting: vec![0], ..empty() };
    assert_says(judged(true, waiting, vec![cancelled]), "lacks the withdrawal");
}

#[test]
fn noloop_omits_exactly_what_replies_tell() {
    let (empty, own) = (Snapshot::default, Some(SESSION));
    assert_eq!(judged(true, empty(), vec![acquired(), released(own)]), Ok(()));
    assert_says(judged(true, holding(), vec![released(None)]), "lacks the end");
    assert_says(judged(true, empty(), vec![acquired(), Step::Push(granted(7, 1))]), "no command");
    assert_says(judged(true, holding(), vec![released(own), ended(Cause::Released)]), "no command");
}

#[test]
fn a_false_snapshot_or_push_is_found() {
    let without = Snapshot { holds: Vec::new(), ..holding() };
    assert_says(judged(false, without, vec![acquired()]), "held after");
    assert_says(judged(false, Snapshot { last_token: 6, ..holding() }, vec![]), "last token");
    assert_says(judged(false, holding(), vec![Step::Push(granted(7, 1))]), "repeated");
    assert_says(judged(false, holding(), vec![ended(Cause::Forced(0))]), "no command");
    assert_says(judged(false, holding(), vec![ended(Cause::Overdue), acquired()]), "held after");
    let twice = vec![ended(Cause::Overdue), ended(Cause::Overdue)];
    assert_says(judged(false, holding(), twice), "does not have");
}
