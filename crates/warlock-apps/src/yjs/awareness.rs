//! Passes awareness among the sockets of a document, over the channel `DOC:awareness`.
//!
//! Nothing is stored. Each socket remembers the states of its own client, and repeats them when a
//! newcomer publishes an empty message. The other sockets pass no state to their clients twice.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;

use bytes::Bytes;
use warlock_bridge::auth::Caller;
use warlock_bridge::link::{Access, Command, Interest};
use warlock_bridge::problem::Problem;
use warlock_errors::ErrorCode;

use super::protocol::State;
use crate::limits::{AWARENESS_KNOWN_MAX, AWARENESS_OWN_MAX};

pub(super) struct Awareness {
    channel: Bytes,
    /// The user has the right to the channel.
    is_on: bool,
    own: BTreeMap<u64, State>,
    /// The clocks of the states that were passed to the client, which sends each of them back.
    known: BTreeMap<u64, u64>,
    /// The clients whose known state the client has, and has not asked for again.
    told: BTreeSet<u64>,
    unpublished: BTreeMap<u64, State>,
    has_query: bool,
}

impl Awareness {
    pub(super) fn new(document: &[u8]) -> Self {
        let (own, known, told, unpublished) = Default::default();
        let channel = [document, b":awareness"].concat().into();
        Self { channel, is_on: false, own, known, told, unpublished, has_query: true }
    }

    /// A user without the channel can use the document all the same.
    pub(super) async fn join(&mut self, interest: &mut Interest) -> Result<(), Problem> {
        match interest.subscribe(&self.channel).await {
            Ok(()) => self.is_on = true,
            Err(problem) if problem.is(ErrorCode::NoPerm) => interest.unsubscribe(&self.channel),
            Err(problem) => return Err(problem),
        }
        Ok(())
    }

    /// Takes states from the client.
    pub(super) fn announce(&mut self, states: Vec<State>) {
        for state in states {
            let is_gone = state.json == State::GONE;
            let is_own = self.own.contains_key(&state.client);
            let is_newer = self.known.get(&state.client).is_none_or(|clock| *clock < state.clock);
            let has_room = is_own || self.own.len() < AWARENESS_OWN_MAX;
            if is_gone && is_own {
                self.own.remove(&state.client);
                self.unpublished.insert(state.client, state);
            } else if !is_gone && is_newer && has_room {
                self.own.insert(state.client, state.clone());
                self.unpublished.insert(state.client, state);
            }
        }
    }

    pub(super) fn query(&mut self) {
        self.told.clear();
        self.has_query = true;
    }

    /// Takes a message of the channel. Returns the states that are new to the client.
    pub(super) fn hear(&mut self, message: &[u8]) -> Vec<State> {
        if message.is_empty() {
            self.unpublished.extend(self.own.clone());
        }
        let mut states = State::parse_all(message).unwrap_or_default();
        states.retain(|state| self.note(state));
        states
    }

    /// Returns whether the state is new to the client.
    fn note(&mut self, state: &State) -> bool {
        if self.known.len() == AWARENESS_KNOWN_MAX {
            (self.known, self.told) = Default::default();
        }
        // That client has a socket of its own, or a newer one.
        if self.own.get(&state.client).is_some_and(|own| own.clock < state.clock) {
            self.own.remove(&state.client);
        }
        let clock = self.known.entry(state.client).or_default();
        let is_newer = mem::replace(clock, state.clock.max(*clock)) < state.clock;
        if state.json == State::GONE {
            self.told.remove(&state.client);
            return true;
        }
        self.told.insert(state.client) || is_newer
    }

    /// Has the next [`Self::publish`] tell the others that the client is gone.
    pub(super) fn leave(&mut self) {
        let gone = |(client, state)| (client, State { json: State::GONE.into(), ..state });
        self.unpublished.extend(mem::take(&mut self.own).into_iter().map(gone));
    }

    /// A refusal is ignored: awareness renews itself, and a user may be allowed only to listen.
    pub(super) async fn publish(&mut self, caller: &Caller) -> Result<(), Problem> {
        let states = mem::take(&mut self.unpublished).into_values();
        let query = mem::take(&mut self.has_query).then(Vec::new);
        let messages = query.into_iter().chain(states.map(|state| State::encode_all(&[state])));
        let publish = |message| Command::new("PUBLISH").arg(&self.channel).arg(message);
        let commands = Vec::from_iter(messages.map(publish));
        if self.is_on && !commands.is_empty() {
            caller.pipeline(Access::Write, commands).await?;
        }
        Ok(())
    }
}
