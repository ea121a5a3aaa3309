use alloc::format;
use alloc::string::String;

use super::*;
use crate::base::{Incarnation, View};
use crate::membership::Change;
use crate::role::Output;

const RETRY: Span = Span::from_millis(50);

fn at(milliseconds: u64) -> Instant {
    Instant::from_nanos(0).after(Span::from_millis(milliseconds))
}

const fn node(number: u16) -> NodeId {
    NodeId::new(number)
}

/// The reads of one node, under the master n1.
struct Reader {
    reads: Reads,
    master: Mastership,
    out: Outputs,
}

impl Reader {
    fn new(own: u16, voters: u16) -> Self {
        Self::of(own, Membership::new(View::new(1), (1..=voters).map(node)))
    }

    fn of(own: u16, membership: Membership) -> Self {
        let ballot = Ballot { view: membership.view(), round: 1, node: node(1) };
        let master = Mastership { ballot, barrier: Slot::FIRST, via: node(1) };
        let (mut reads, mut out) = (Reads::new(node(own), 1, RETRY), Outputs::new());
        reads.enter(membership, &mut out);
        Self { reads, master, out }
    }

    fn read(&mut self, ms: u64) -> String {
        self.reads.confirm(at(ms), Asker::Host(7), at(60_000), Some(self.master), &mut self.out);
        self.said()
    }

    fn index(&mut self, id: u64, witnesses: &[u16]) -> String {
        let decision = Decision { ballot: self.master.ballot, decided: Slot::FIRST };
        let witnesses = Vec::from_iter(witnesses.iter().copied().map(node));
        self.reads.note_index(id, (decision, Slot::FIRST), &witnesses, &mut self.out);
        self.said()
    }

    fn report(&mut self, id: u64, from: u16, round: u64) -> String {
        let ballot = Ballot { round, ..self.master.ballot };
        self.reads.note_ballot(id, node(from), ballot, &mut self.out);
        self.said()
    }

    fn wake(&mut self, ms: u64) -> String {
        self.reads.handle_timeout(at(ms), Some(self.master), &mut self.out);
        self.said()
    }

    fn said(&mut self) -> String {
        self.reads.release(Slot::FIRST, &mut self.out);
        let describe = |output: Output| {
            if let Output::Send { to, message } = output {
                format!("{to} {message}")
            } else {
                let is_allowed =
                    matches!(output, Output::Notify(Notice::ReadReady { allowed: true, .. }));
                String::from(if is_allowed { "allowed" } else { "refused" })
            }
        };
        Vec::from_iter(self.out.drain(..).map(describe)).join(", ")
    }
}

#[test]
fn a_follower_of_three_sends_one_message() {
    let mut follower = Reader::new(2, 3);
    for id in 1..=3 {
        assert_eq!(follower.read(id * 100), format!("n2 Poll #{id}, n1 Confirm #{id}"));
        assert_eq!(follower.report(id, 2, 1), "");
        assert_eq!(follower.index(id, &[1]), "allowed");
    }
}

#[test]
fn the_master_polls_the_follower_that_was_first_and_the_others_if_that_is_late() {
    let mut master = Reader::new(1, 3);
    assert_eq!(master.read(0), "n1 Poll #1, n2 Poll #1, n3 Poll #1, n1 ReadIndex #1");
    assert_eq!(master.report(1, 1, 1) + &master.index(1, &[]), "");
    assert_eq!(master.report(1, 3, 1), "allowed");

    assert_eq!(master.read(1), "n1 Poll #2, n3 Poll #2, n1 ReadIndex #2");
    assert_eq!(master.report(2, 1, 1) + &master.index(2, &[]), "");
    assert_eq!(master.report(1, 2, 1), "", "that answer was given before this read arrived");
    assert_eq!(master.wake(51), "n1 Poll #2, n2 Poll #2, n3 Poll #2, n1 ReadIndex #2");
    assert_eq!(master.report(2, 2, 1), "allowed");
}

#[test]
fn a_higher_ballot_is_a_witness_only_for_its_own_index() {
    let mut follower = Reader::new(2, 3);
    follower.read(0);
    assert_eq!(follower.report(1, 2, 2) + &follower.index(1, &[1]), "");
    follower.master.ballot.round = 2;
    assert_eq!(follower.index(1, &[]), "allowed");
}

#[test]
fn an_observer_is_no_witness() {
    let (address, incarnation) = (String::new(), Incarnation::new(4));
    let add = Change::AddObserver { wish: Some(node(4)), address, incarnation };
    let membership = Membership::new(View::new(1), (1..=3).map(node)).changed(&add).unwrap();
    let mut observer = Reader::of(4, membership);
    assert_eq!(observer.read(0), "n2 Poll #1, n3 Poll #1, n1 Confirm #1");
    assert_eq!(observer.report(1, 4, 1) + &observer.index(1, &[1]), "");
    assert_eq!(observer.report(1, 2, 1), "allowed");
}

#[test]
fn witnesses_count_in_the_view_of_the_index() {
    let mut follower = Reader::new(2, 3);
    follower.master.ballot.view = View::new(3);
    follower.read(0);
    assert_eq!(follower.report(1, 2, 1) + &follower.index(1, &[1]), "");
    follower.reads.enter(Membership::new(View::new(3), (1..=5).map(node)), &mut follower.out);
    assert_eq!(follower.said(), "");
    assert_eq!(follower.report(1, 5, 1), "allowed");
}

#[test]
fn the_master_collects_the_quorum_of_a_node_that_reaches_none() {
    let mut follower = Reader::new(2, 5);
    assert!(follower.read(0).ends_with("n1 Confirm #1"));
    assert_eq!(follower.report(1, 2, 1) + &follower.index(1, &[1]), "");
    assert!(follower.wake(50).ends_with("n1 Confirm #1 by a quorum"));

    let mut master = Reader::new(1, 5);
    let request = Confirm { ask: ReadIndex { asker: node(2), id: 1 }, needs_quorum: true };
    master.reads.confirm_for_peer(at(50), (node(2), request), master.master, &mut master.out);
    master.said();
    assert_eq!(master.report(1, 1, 1) + &master.index(1, &[]) + &master.report(1, 4, 1), "");
    assert!(master.report(1, 5, 1).starts_with("n2 Confirmed #1"));

    assert_eq!(follower.index(1, &[1, 4, 5]), "allowed");
    assert!(follower.read(60).ends_with("n1 Confirm #2 by a quorum"), "the next does not wait");
}

#[test]
fn a_read_is_repeated_sooner_once_the_round_trip_has_fallen() {
    let Reader { mut reads, master, mut out } = Reader::new(2, 3);
    reads.note_round_trips(at(0), Span::from_millis(2000), Span::from_millis(2000));
    reads.ask(at(0), 7, at(60_000), Some(master), &mut out);
    assert!(reads.next_timeout() > Some(at(2000)));
    reads.note_round_trips(at(100), Span::ZERO, Span::ZERO);
    assert_eq!(reads.next_timeout(), Some(at(150)));
}
