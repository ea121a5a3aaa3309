//! The rules of the scheduler, with a clock that a test sets.

use warlock_store::conformance::with_request;
use warlock_store::entry::ConnectionId;

use super::account::REST_MAX;
use super::*;

const SLOW: User = User(2);
const OTHER: User = User(3);

const fn at(milliseconds: u64) -> Instant {
    Instant::from_nanos(milliseconds * 1_000_000)
}

fn key(script: &str) -> CostKey {
    let spec = warlock_store::lookup(b"eval").unwrap();
    with_request(&[b"EVAL", script.as_bytes(), b"0"], |it| CostKey::of(spec, *it)).unwrap()
}

/// A scheduler of two users, one of whom has just had a report of so many milliseconds.
fn after_report_of(milliseconds: u64) -> Scheduler {
    let (scheduler, took) = (Scheduler::default(), Span::from_millis(milliseconds));
    scheduler.neighbours.publish([SLOW, OTHER].into_iter());
    scheduler.note_cost(SLOW, key("report"), took, at(0));
    if milliseconds > 100 {
        scheduler.note_slow(SLOW, at(0), took);
    }
    scheduler
}

fn ask(scheduler: &Scheduler, user: User, script: &str, connection: u64) -> Verdict {
    let client = Addressee { worker: 0, connection: ConnectionId(connection) };
    let (cost_key, is_first_heavy) = (Some(key(script)), script == "heavy");
    scheduler.apply(Application { user, client, cost_key, is_first_heavy, bytes: 0 }, at(0))
}

const fn enters(verdict: &Verdict) -> bool {
    matches!(verdict, Verdict::Enter(_))
}

/// The connections that get their turn. Their entries are applied at once.
fn due(scheduler: &Scheduler, milliseconds: u64) -> Vec<u64> {
    let granted = scheduler.grant(at(milliseconds), Occasion::Progress);
    granted.iter().map(|(it, _)| it.connection.0).collect()
}

#[test]
fn a_user_has_twenty_milliseconds_of_costly_work_in_the_log_or_one_entry() {
    for (milliseconds, entries) in [(1, 100), (2, 10), (10, 2), (11, 1), (100, 1)] {
        let scheduler = after_report_of(milliseconds);
        let verdicts = Vec::from_iter((0..100).map(|it| ask(&scheduler, SLOW, "report", it)));
        assert_eq!(verdicts.iter().filter(|it| enters(it)).count(), entries, "{milliseconds} ms");
        assert!(enters(&ask(&scheduler, OTHER, "report", 100)));
        drop(verdicts);
        assert!(due(&scheduler, 0).is_empty() && scheduler.accounts.lock().is_empty());
    }
}

#[test]
fn connections_take_turns_in_order_and_one_that_has_left_gets_none() {
    let scheduler = after_report_of(50);
    let [first, _second, third, _fourth] =
        [1, 2, 3, 4].map(|it| ask(&scheduler, SLOW, "report", it));
    assert!(due(&scheduler, 0).is_empty());
    drop((first, third));
    let _again = ask(&scheduler, SLOW, "report", 1);
    assert_eq!([(); 3].map(|()| due(&scheduler, 0)), [[2], [4], [1]]);
}

#[test]
fn a_slow_entry_is_followed_by_a_rest_of_its_length_within_a_limit() {
    for (took, rest) in [(101, 101), (1000, 1000), (60_000, REST_MAX.millis())] {
        let scheduler = after_report_of(took);
        let _waiting = ask(&scheduler, SLOW, "report", 1);
        assert!(due(&scheduler, rest - 1).is_empty());
        assert_eq!(due(&scheduler, rest), [1]);
    }
}

#[test]
fn slow_entries_from_three_nodes_together_leave_half_of_the_time_free() {
    let scheduler = after_report_of(500);
    [500, 1000]
        .into_iter()
        .for_each(|end| scheduler.note_slow(SLOW, at(end), Span::from_millis(500)));
    let _waiting = ask(&scheduler, SLOW, "report", 1);
    assert!(due(&scheduler, 2499).is_empty());
    assert_eq!(due(&scheduler, 2500), [1]);
}

#[test]
fn each_request_rests_within_its_limit_on_a_node_of_half_the_speed() {
    for (took, limit) in [(40, 400), (200, 2000), (1000, 3000)] {
        let scheduler = after_report_of(200);
        scheduler.note_cost(SLOW, key("checkout"), Span::from_millis(took), at(0));
        let _waiting = [1, 2].map(|it| ask(&scheduler, SLOW, "checkout", it));
        let (mut turns, mut resumed) = (Vec::new(), None);
        // The master rests for half of the time, and this node applies its reports all the time.
        for now in (200..10_000).step_by(200) {
            scheduler.note_slow(SLOW, at(now), Span::from_millis(200));
            turns.extend(due(&scheduler, now).into_iter().map(|it| (it, now)));
            assert!(due(&scheduler, now).is_empty(), "a rest follows each");
            let rests = scheduler.rests(SLOW, Some(key("checkout")), at(0), at(now));
            resumed = resumed.or((!rests).then_some(now));
        }
        assert_eq!((turns, resumed), (vec![(1, limit), (2, 2 * limit)], Some(limit)), "{took} ms");
    }
}

#[test]
fn a_costly_request_that_has_passed_the_brake_keeps_its_place() {
    let scheduler = after_report_of(15);
    let running = ask(&scheduler, SLOW, "report", 1);
    scheduler.set_brake(true);
    let client = Addressee { worker: 0, connection: ConnectionId(2) };
    let (cost_key, bytes) = (Some(key("report")), SHARE_MIN + 1);
    let long = Application { user: SLOW, client, cost_key, is_first_heavy: false, bytes };
    let _waiting = [scheduler.apply(long, at(0)), ask(&scheduler, SLOW, "report", 3)];
    assert!(scheduler.grant(at(0), Occasion::Tick).is_empty());
    drop(running);
    assert_eq!([due(&scheduler, 0), due(&scheduler, 0)], [[2], [3]]);
}

#[test]
fn an_unmeasured_script_has_one_entry_until_that_is_measured() {
    for (took, next) in [(1, &[2, 3][..]), (15, &[2]), (50, &[])] {
        let scheduler = after_report_of(1000);
        let _resting = ask(&scheduler, SLOW, "report", 9);
        let [first, _second, _third] = [1, 2, 3].map(|it| ask(&scheduler, SLOW, "new", it));
        assert!(enters(&first) && due(&scheduler, 0).is_empty());
        scheduler.note_cost(SLOW, key("new"), Span::from_millis(took), at(0));
        drop(first);
        assert_eq!(due(&scheduler, 0), next, "{took} ms");
    }
}

#[test]
fn a_new_script_does_not_wait_for_all_calls_of_a_slow_one() {
    let scheduler = after_report_of(50);
    let [running, _waiting @ ..] = [1, 2, 3, 4, 5].map(|it| ask(&scheduler, SLOW, "report", it));
    let _new = ask(&scheduler, SLOW, "renewal", 9);
    drop(running);
    assert_eq!([(); 5].map(|()| due(&scheduler, 0)), [[2], [3], [9], [4], [5]]);
}

#[test]
fn heavy_commands_of_a_lone_user_take_turns_and_never_rest() {
    let scheduler = after_report_of(1000);
    scheduler.neighbours.publish([SLOW].into_iter());
    scheduler.note_cost(SLOW, key("heavy"), Span::from_millis(1000), at(0));
    let [first, _waiting @ ..] = [1, 2, 3].map(|it| ask(&scheduler, SLOW, "heavy", it));
    assert!(enters(&first) && enters(&ask(&scheduler, SLOW, "report", 4)));
    assert!(due(&scheduler, 0).is_empty());
    drop(first);
    assert_eq!([due(&scheduler, 0), due(&scheduler, 0)], [[2], [3]]);
}

#[test]
fn a_costly_heavy_command_runs_alone_only_on_a_backing_redis() {
    let demand = Demand { cost_key: Some(key("report")), is_heavy: true, ..Demand::default() };
    for (milliseconds, backend, runs_alone) in [
        (50, StorageKind::Remote, true),
        (0, StorageKind::Remote, false),
        (50, StorageKind::Memory, false),
    ] {
        let verdict = after_report_of(milliseconds).runs_alone(SLOW, &demand, backend);
        assert_eq!(verdict, runs_alone, "{milliseconds} ms on {backend:?}");
    }
}

#[test]
fn one_disturbed_measurement_has_no_script_rest_and_is_soon_forgotten() {
    let (scheduler, renewal) = (after_report_of(1000), key("renewal"));
    let mut costs = [0, 16, 0, 0, 0].into_iter().map(|took| {
        scheduler.note_cost(SLOW, renewal, Span::from_millis(took), at(0));
        assert!(!scheduler.rests(SLOW, Some(renewal), at(0), at(0)));
        scheduler.paced_cost(SLOW, Some(renewal)).map(Span::millis)
    });
    assert!(costs.by_ref().eq([None, Some(8), Some(4), Some(2), None]));
}

#[test]
fn a_mostly_quick_script_needs_the_room_of_its_slow_calls_until_those_are_minutes_old() {
    for (quick_between, entries) in [(0, [1, 1, 2, 24]), (9, [1, 2, 4, 24]), (100, [24; 4])] {
        let scheduler = after_report_of(1000);
        let note =
            |took, now| scheduler.note_cost(SLOW, key("mixed"), Span::from_millis(took), now);
        for _ in 0..2 {
            note(30, at(0));
            (0..quick_between).for_each(|_| note(0, at(0)));
        }
        let entered = [0, 60_000, 120_000, 300_000].map(|now| {
            (0..10_000).for_each(|_| note(0, at(now)));
            assert!(!scheduler.rests(SLOW, Some(key("mixed")), at(0), at(0)));
            let verdicts = Vec::from_iter((0..24).map(|it| ask(&scheduler, SLOW, "mixed", it)));
            let count = verdicts.iter().filter(|it| enters(it)).count();
            drop(verdicts);
            assert!(due(&scheduler, 0).is_empty());
            count
        });
        assert_eq!(entered, entries, "{quick_between} quick calls between two slow ones");
    }
}

#[test]
fn nobody_waits_once_the_neighbours_or_the_master_are_gone() {
    for has_master in [true, false] {
        let scheduler = after_report_of(1000);
        let _waiting = [1, 2].map(|it| ask(&scheduler, SLOW, "report", it));
        if has_master {
            scheduler.neighbours.publish([SLOW, SLOW].into_iter());
        }
        let occasion = if has_master { Occasion::Tick } else { Occasion::Outage };
        assert_eq!(scheduler.grant(at(0), occasion).len(), 2);
        assert!(scheduler.is_settled(at(1000)));
    }
}
