//! Dispatch for the `CLIENT` commands that cover the cluster.

use warlock_paxos::{Instant, NodeId};

use super::{Effect, Host, answer_all};
use crate::api::notes::{Note, NoteKind};
use crate::cluster::queries::{Actions, FOREVER, Queries, Situation};

impl Host {
    /// Handles a new connection to a peer, after [`Self::note_peer`].
    pub fn handle_peer_up(&mut self, now: Instant, peer: NodeId, out: &mut Vec<Effect>) {
        self.with_queries(now, out, |it, at| it.handle_peer_up(at, peer));
    }

    /// Shows the queries what this node knows, and carries out what they return.
    pub(super) fn with_queries(
        &mut self,
        now: Instant,
        out: &mut Vec<Effect>,
        act: impl FnOnce(&mut Queries, &Situation<'_>) -> Actions,
    ) {
        let membership = self.health.overview.membership();
        let members = membership.members().iter().map(|member| member.node);
        let situation = Situation {
            now,
            local: self.node,
            membership,
            heard: members.filter(|node| self.health.overview.answers(now, *node)).collect(),
            has_master: self.health.overview.master().is_some(),
            down_after: self.health.overview.down_after(),
            round_trip: self.health.overview.round_trips().longest(),
            chunks: self.proposing.proposer.progress(),
            has_uncounted: !self.proposing.uploads.is_idle()
                || self.proposing.resumer.has_running(),
        };
        let Actions { notes, answers } = act(&mut self.operating.queries, &situation);
        // An excluded node refuses commands at once.
        let known_until = match self.health.overview.is_excluded() {
            true => Some(FOREVER),
            false => self.operating.queries.pauses_known_until(),
        };
        self.shared.readiness.set_pauses_known_until(known_until);
        for (to, body) in notes {
            out.push(Effect::SendNote { to, note: Note { kind: NoteKind::Clients, body } });
        }
        answer_all(answers, out);
    }
}
