//! A promise that exceeds one message: an acceptor and a scout, with the wire between them.

use bytes::Bytes;
use warlock_paxos::limits::MESSAGE_LENGTH_MAX;
use warlock_paxos::{
    Acceptor, AcceptorState, Adopted, Ballot, Batch, FeatureVersion, Incarnation, Instant, LogTime,
    MESSAGE_VERSION, Membership, Message, Origin, Output, P1a, P1b, PValue, Proposal, Scout, Slot,
    Span, Stamp, Tell, Timing, View, decode, encode,
};

use crate::support::node;

const NOW: Instant = Instant::from_nanos(1_000_000_000);
const OLD: Ballot = Ballot { view: View::new(1), round: 1, node: warlock_paxos::NodeId::new(1) };
const NEW: Ballot = Ballot { view: View::new(1), round: 2, node: warlock_paxos::NodeId::new(2) };

fn membership() -> Membership {
    Membership::new(View::new(1), (1..=3).map(node))
}

/// The acceptor of node `number`, which has accepted 200 kB for each of `slots`.
fn acceptor(number: u16, slots: impl Iterator<Item = u64>) -> Acceptor {
    let origin = Origin { node: node(1), incarnation: Incarnation::new(1), sequence: 1 };
    let stamp = Stamp { feature_version: FeatureVersion::FIRST, log_time: LogTime::ZERO, seed: 0 };
    let batch = Batch::new(stamp, &[Proposal { origin, commands: Bytes::from(vec![0; 200_000]) }]);
    let pvalue = |slot| PValue { ballot: OLD, slot: Slot::new(slot), batch: batch.clone() };
    let state = AcceptorState {
        ballot: OLD,
        pvalues: slots.map(pvalue).collect(),
        decided: Slot::FIRST,
        unknown: Vec::new(),
        known: Slot::FIRST,
        earlier_grant: None,
        incarnation: Incarnation::new(number.into()),
        reconfiguration: None,
        state_lost: false,
    };
    Acceptor::new(node(number), membership(), Timing::DEFAULT, state, NOW)
}

/// The reply of `acceptor`, as it arrives over a connection of message `version`.
fn reply(acceptor: &mut Acceptor, rest: Option<Slot>, version: u8) -> P1b {
    let mut out = Vec::new();
    acceptor.handle_p1a(NOW, node(2), &P1a { ballot: NEW, decided: Slot::FIRST, rest }, &mut out);
    let sent = match out.pop() {
        Some(Output::Persist { mut then, .. }) => then.pop(),
        other => other,
    };
    let Some(Output::Send { message, .. }) = sent else { panic!("no reply: {sent:?}") };
    let mut bytes = Vec::new();
    encode(&message, version, &mut bytes);
    assert!(bytes.len() <= MESSAGE_LENGTH_MAX);
    let Ok(Message::P1b(p1b)) = decode(&bytes) else { panic!("no promise: {message}") };
    *p1b
}

/// The scout of n2 with its own promise, which holds slot 1 only.
fn scout() -> Scout {
    let mut scout = Scout::new(NEW, membership(), Slot::FIRST, Span::from_millis(50));
    scout.start(NOW, &mut Vec::new());
    let own = reply(&mut acceptor(2, 1..2), None, MESSAGE_VERSION);
    assert!(give(&mut scout, 2, own).is_empty());
    scout
}

fn give(scout: &mut Scout, from: u16, p1b: P1b) -> Vec<Output> {
    let mut out = Vec::new();
    scout.handle_p1b(NOW, node(from), p1b, &mut out);
    out
}

fn requested(out: &[Output]) -> Option<Slot> {
    out.iter().find_map(|output| {
        let Output::Send { message: Message::P1a(p1a), .. } = output else { return None };
        p1a.rest
    })
}

/// Passes parts to the scout until it has adopted its ballot. `between` runs after each part.
fn collect(
    acceptor: &mut Acceptor,
    mut between: impl FnMut(&mut Acceptor, &mut Scout, P1b),
) -> Adopted {
    let (mut scout, mut rest) = (scout(), None);
    loop {
        let part = reply(acceptor, rest, MESSAGE_VERSION);
        let out = give(&mut scout, 3, part.clone());
        if let [Output::Tell(Tell::Adopted(adopted))] = &out[..] {
            return (**adopted).clone();
        }
        assert!(requested(&out) > rest, "{out:?}");
        rest = requested(&out);
        between(acceptor, &mut scout, part);
    }
}

fn slots(adopted: &Adopted) -> Vec<u64> {
    adopted.pvalues.iter().map(|pvalue| pvalue.slot.position()).collect()
}

#[test]
fn a_large_promise_arrives_whole_despite_duplicates() {
    let mut parts = 0;
    let adopted = collect(&mut acceptor(3, 2..100), |_, scout, part| {
        assert!(give(scout, 3, part).is_empty());
        parts += 1;
    });
    assert!(parts > 1);
    assert_eq!(slots(&adopted), Vec::from_iter(1..100));
}

#[test]
fn slots_that_are_decided_between_two_parts_are_not_proposed_again() {
    let adopted = collect(&mut acceptor(3, 2..100), |acceptor, _, _| {
        acceptor.handle_snapshot_installed(Slot::new(40));
    });
    assert_eq!(adopted.decided, Slot::new(40));
    assert_eq!(slots(&adopted), Vec::from_iter(40..100));
}

#[test]
fn a_last_part_without_the_others_does_not_count_and_a_lost_part_is_requested_again() {
    let (mut acceptor, mut scout) = (acceptor(3, 2..100), scout());
    let rest = requested(&give(&mut scout, 3, reply(&mut acceptor, None, MESSAGE_VERSION)));
    let last = reply(&mut acceptor, Some(Slot::new(99)), MESSAGE_VERSION);
    assert!(last.rest.is_none() && give(&mut scout, 3, last).is_empty());
    let mut out = Vec::new();
    scout.handle_timeout(NOW.after(Span::from_millis(500)), &mut out);
    assert!(rest.is_some() && requested(&out) == rest, "{out:?}");
}

#[test]
fn a_request_for_a_later_part_makes_no_promise() {
    let mut acceptor = acceptor(3, 2..100);
    assert_eq!(reply(&mut acceptor, Some(Slot::new(50)), MESSAGE_VERSION).promised, OLD);
}
