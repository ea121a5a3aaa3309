//! Dispatch for the operator's wishes: who should hold a read lease, and who should lead.

use warlock_paxos::Instant;

use super::{Effect, Host};
use crate::api::roles::ToLeader;

impl Host {
    /// Acts on the wishes in the applied state, if they have changed.
    pub(super) fn follow_placement(&mut self, now: Instant, out: &mut Vec<Effect>) {
        if self.overview.note_placement(self.shared.store.placement()) {
            self.tell_placement(out);
            self.publish_status(now);
        }
    }

    /// Tells the roles the wishes for the members in force.
    pub(super) fn tell_placement(&self, out: &mut Vec<Effect>) {
        out.push(Effect::Leader(ToLeader::Priority(self.overview.wishes(self.node).priority)));
    }
}
