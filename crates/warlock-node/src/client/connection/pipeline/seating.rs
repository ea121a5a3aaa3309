//! Decides what becomes of a client that has come while all connections were taken (T5).

use std::sync::atomic::Ordering;

use warlock_store::authorize_name;

use super::Pipeline;
use crate::api::worker::Bulletin;
use crate::client::connection::step::Step;
use crate::client::limits::TOO_MANY_CONNECTIONS;
use crate::client::worker::Turn;

impl Pipeline {
    /// Takes a seat from another user who has more than half of them. Returns whether there is one.
    #[cold]
    pub(super) fn displace(&mut self, turn: &mut Turn) -> bool {
        let (login, seats) = (&self.state.login, &turn.shared.counters.activity.users.connections);
        let other = seats.majority().filter(|it| login.is_let_in() && *it != login.user().tenant());
        let Some(victim) = other.and_then(|user| turn.front.registry.unseat_idlest(user)) else {
            return false;
        };
        turn.subscribers.broadcast(Bulletin::Displaced(victim.connection()));
        self.state.client.set_seat(Some(seats.enter(login.user())));
        self.state.is_spare = false;
        true
    }

    /// Follows a command of a spare connection, which may have logged it in. The user who has most
    /// seats is turned away in place of the reply from `start` on, so that its leak does not take
    /// the spare connections too.
    #[cold]
    pub(super) fn seat_after_login(&mut self, start: usize, turn: &mut Turn) -> Step {
        if self.state.login.is_anonymous() || self.displace(turn) {
            return Step::Done;
        }
        let (login, seats) = (&self.state.login, &turn.shared.counters.activity.users.connections);
        let is_admin =
            login.account().is_some_and(|it| authorize_name(it, "warlock|status").is_ok());
        if is_admin || seats.majority() != Some(login.user()) {
            return Step::Done;
        }
        self.count_refusal(turn);
        self.output.buffer().truncate(start);
        self.reply().error(TOO_MANY_CONNECTIONS);
        Step::Last
    }

    pub(super) fn count_refusal(&self, turn: &Turn) {
        turn.front.refused.fetch_add(1, Ordering::Relaxed);
        turn.shared.counters.activity.users.refusals.add(self.state.login.user());
    }
}
