//! Lets the world drive [actors](warlock_checkers::actors) and [people](crate::users) alike.

use warlock_checkers::actors::{Actor, Journal, SingleCall, Step};
use warlock_checkers::ledger::Ledger;

use crate::users::Person;

/// Who sits at a connection.
pub(super) enum Player {
    Actor(Box<Actor>),
    Person(Box<Person>),
    Call(Box<SingleCall>),
}

impl Player {
    pub(super) fn step(&mut self, now: u64, journal: &mut Journal, ledger: &mut Ledger) -> Step {
        match self {
            Self::Actor(actor) => actor.step(now, journal),
            Self::Person(person) => person.step(now, journal.phase, ledger),
            Self::Call(call) => call.step(now),
        }
    }

    pub(super) fn connected(
        &mut self,
        node: u16,
        now: u64,
        journal: &Journal,
        ledger: &mut Ledger,
    ) -> Step {
        match self {
            Self::Actor(actor) => actor.connected(node, now, journal),
            Self::Person(person) => person.connected(node, now, ledger),
            Self::Call(call) => call.connected(now),
        }
    }

    pub(super) fn receive(
        &mut self,
        bytes: &[u8],
        now: u64,
        journal: &mut Journal,
        ledger: &mut Ledger,
    ) -> Step {
        match self {
            Self::Actor(actor) => actor.receive(bytes, now, journal),
            Self::Person(person) => person.receive(bytes, now, ledger),
            Self::Call(call) => call.receive(bytes, now),
        }
    }

    pub(super) fn closed(&mut self, now: u64, journal: &mut Journal) {
        match self {
            Self::Actor(actor) => actor.closed(now, journal),
            Self::Person(person) => person.closed(now),
            Self::Call(call) => call.closed(now),
        }
    }

    pub(super) fn due_ns(&self) -> u64 {
        match self {
            Self::Actor(actor) => actor.due_ns(),
            Self::Person(person) => person.due_ns(),
            Self::Call(call) => call.due_ns,
        }
    }
}
