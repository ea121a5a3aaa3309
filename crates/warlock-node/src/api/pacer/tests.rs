//! The rule of pacing, with a clock that a test sets.

use warlock_store::entry::ConnectionId;

use super::*;
use crate::limits::PACED_OVERDUE_MAX;

const SLOW: User = User(2);
const OTHER: User = User(3);

const fn at(milliseconds: u64) -> Instant {
    Instant::from_nanos(milliseconds * 1_000_000)
}

/// A pacer of two users, one of whom has just had an entry of so many milliseconds.
fn after_entry_of(milliseconds: u64) -> Pacer {
    let pacer = Pacer::default();
    pacer.neighbours.publish([SLOW, OTHER].into_iter());
    pacer.note_times(at(0), [(SLOW, Span::from_millis(milliseconds))].into_iter());
    pacer
}

fn ask(pacer: &Pacer, user: User, connection: u64) -> Result<Clearance, QueuePlace> {
    pacer.ask(user, Addressee { worker: 0, connection: ConnectionId(connection) }, at(0))
}

/// The connections that get their turn. Their entries are applied at once.
fn due(pacer: &Pacer, milliseconds: u64) -> Vec<u64> {
    pacer.clear_due(at(milliseconds), false).iter().map(|(it, _)| it.connection.0).collect()
}

#[test]
fn a_user_has_twenty_milliseconds_in_the_log_or_one_entry() {
    for (milliseconds, entries) in [(1, 20), (10, 2), (11, 1), (100, 1)] {
        let pacer = after_entry_of(milliseconds);
        let cleared = Vec::from_iter((0..100).map_while(|it| ask(&pacer, SLOW, it).ok()));
        assert_eq!(cleared.len(), entries, "{milliseconds} ms");
        assert!(ask(&pacer, OTHER, 100).is_ok());
    }
}

#[test]
fn connections_take_turns_in_order_and_one_that_has_left_gets_none() {
    let pacer = after_entry_of(50);
    let first = ask(&pacer, SLOW, 1).unwrap();
    let [_second, third, fourth] = [2, 3, 4].map(|it| ask(&pacer, SLOW, it).unwrap_err());
    assert!(due(&pacer, 0).is_empty() && !third.is_long && fourth.is_long);
    drop((first, third));
    let _again = ask(&pacer, SLOW, 1).unwrap_err();
    assert_eq!([(); 3].map(|()| due(&pacer, 0)), [[2], [4], [1]]);
}

#[test]
fn a_slow_entry_is_followed_by_a_rest_of_its_length_within_a_limit() {
    for (took, rest) in [(101, 101), (1000, 1000), (60_000, PACED_REST_MAX.millis())] {
        let pacer = after_entry_of(took);
        let _place = ask(&pacer, SLOW, 1).unwrap_err();
        assert!(due(&pacer, rest - 1).is_empty());
        assert_eq!(due(&pacer, rest), [1]);
    }
}

#[test]
fn a_few_short_entries_do_not_hide_slow_ones() {
    let pacer = after_entry_of(100);
    for (short, has_room) in [(20, false), (20, true)] {
        pacer.note_times(at(0), std::iter::repeat_n((SLOW, Span::ZERO), short));
        let _first = ask(&pacer, SLOW, 1).unwrap();
        assert_eq!(ask(&pacer, SLOW, 2).is_ok(), has_room);
    }
}

#[test]
fn nobody_waits_once_the_neighbours_are_gone() {
    let pacer = after_entry_of(1000);
    let _places = [1, 2].map(|it| ask(&pacer, SLOW, it).unwrap_err());
    pacer.neighbours.publish([SLOW, SLOW].into_iter());
    assert_eq!(due(&pacer, 0), [1, 2]);
    assert!(pacer.neighbours.exist_for(OTHER));
}

#[test]
fn three_nodes_together_leave_half_of_the_time_free() {
    let pacer = after_entry_of(0);
    pacer.note_slow_batch(at(0), (1..=3).map(NodeId::new));
    pacer.note_times(at(0), [(SLOW, Span::from_millis(1000))].into_iter());
    let _place = ask(&pacer, SLOW, 1).unwrap_err();
    assert!(due(&pacer, 4999).is_empty());
    assert_eq!(due(&pacer, 5000), [1]);
}

#[test]
fn a_user_whose_cost_is_unknown_has_one_entry_until_that_is_measured() {
    for (took, next) in [(1, &[2, 3][..]), (50, &[2]), (1000, &[])] {
        let pacer = after_entry_of(0);
        let first = ask(&pacer, OTHER, 1).unwrap();
        let places = [2, 3].map(|it| ask(&pacer, OTHER, it).unwrap_err());
        assert!(due(&pacer, 0).is_empty());
        assert!(places.iter().all(|it| !it.is_long), "a half-closed pipeline is completed");
        pacer.note_times(at(0), [(OTHER, Span::from_millis(took))].into_iter());
        drop(first);
        assert_eq!(due(&pacer, 0), next, "{took} ms");
    }
}

/// An entry of `OTHER` has timed out, and the connection 2 waits behind it, although the user's
/// earlier entries were short.
fn after_timeout() -> (Pacer, Overdue, QueuePlace) {
    let (pacer, mut overdue) = (after_entry_of(0), Overdue::default());
    pacer.note_times(at(0), [(OTHER, Span::ZERO)].into_iter());
    overdue.keep(at(0), vec![ask(&pacer, OTHER, 1).unwrap()], &pacer);
    let place = ask(&pacer, OTHER, 2).unwrap_err();
    (pacer, overdue, place)
}

#[test]
fn an_entry_that_has_timed_out_counts_while_the_applier_is_busy_within_a_limit() {
    let end = PACED_OVERDUE_MAX.millis();
    for (now, is_idle, next) in [(end - 1, false, &[][..]), (end, false, &[2]), (0, true, &[2])] {
        let (pacer, mut overdue, _place) = after_timeout();
        overdue.release(at(now), is_idle);
        assert_eq!(due(&pacer, now), next, "{now} ms");
    }
}

#[test]
fn a_timeout_behind_the_entries_of_another_user_costs_no_rest() {
    let (pacer, mut overdue, _place) = after_timeout();
    overdue.note_batch(at(0), &[(SLOW, Span::from_millis(1000))].into(), &pacer);
    assert_eq!(due(&pacer, 0), [2]);
    assert!(ask(&pacer, SLOW, 3).is_ok(), "that user has no overdue entry");
}

#[test]
fn an_entry_that_has_timed_out_is_followed_by_a_rest() {
    let (pacer, mut overdue, _place) = after_timeout();
    for took in [1000, 1] {
        assert!(!overdue.is_empty());
        overdue.note_batch(at(0), &[(OTHER, Span::from_millis(took))].into(), &pacer);
    }
    assert!(due(&pacer, 999).is_empty());
    assert_eq!(due(&pacer, 1000), [2]);
}
