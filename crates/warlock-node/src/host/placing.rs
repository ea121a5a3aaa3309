//! Dispatch for the operator's wishes: who should hold a read lease, and who should lead.

use warlock_paxos::Instant;

use super::{Effect, Host};
use crate::api::roles::{ToLeader, ToReplica};
use crate::status::{Role, Status};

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
        let wishes = self.overview.wishes(self.node);
        out.push(Effect::Leader(ToLeader::Priority(wishes.priority)));
        out.push(Effect::Replica(ToReplica::LocalReads(wishes.local_reads)));
    }

    /// Shows this node's read lease as its workers see it. It may have run out on the way here.
    pub(super) fn describe_read_lease(&self, now: Instant, status: &mut Status) {
        let own = status.nodes.iter_mut().find(|it| it.id == status.local);
        if let Some(own) = own.filter(|it| it.role != Role::Master && it.placement.local_reads) {
            own.placement.read_lease = self.shared.read_lease.held(|| now).is_some();
        }
    }
}
