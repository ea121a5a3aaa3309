//! Has a request judged by users that are new enough (A2).

use warlock_paxos::mutant;
use warlock_resp::Request;

use super::Pipeline;
use crate::client::commands::{Command, Sensitivity};
use crate::client::connection::proof::{Proof, is_pointless, unproven};
use crate::client::connection::read_grant::Permit;
use crate::client::connection::step::{Reason, Step};
use crate::client::state::ReadLevel;
use crate::client::worker::Turn;

impl Pipeline {
    /// Catches up with the users of the local state. Returns whether the connection may go on.
    #[inline(always)]
    pub(crate) fn follow_users(&mut self, turn: &mut Turn) -> bool {
        match self.state.login.is_current(&turn.shared.store) {
            true => !self.state.login.is_revoked(),
            false => self.with_pushes(|it| it.follow_users(turn)),
        }
    }

    /// Obtains the proof for a request. Afterwards the request must be judged again.
    ///
    /// # Errors
    /// What has become of the request instead: it waits, or it has failed.
    pub(super) fn prove(
        &mut self,
        proof: Proof,
        command: Command,
        request: Request<'_>,
        turn: &mut Turn,
    ) -> Result<(), Step> {
        if self.awaits_log() && !command.is_immediate() {
            return Err(Step::Waits(Reason::Order));
        }
        let level = match proof {
            Proof::Required(level) => level,
            Proof::WithMaster => ReadLevel::Linearizable,
            Proof::WhenReady => self.state.reads,
        };
        // A verdict depends only on the users, but an operator may be shown any part of the state.
        let is_admin = matches!(command.sensitivity(request), Sensitivity::Admin);
        let permit = self.read_grant.permit(level, &turn.front, &turn.shared);
        let permit =
            permit.filter(|it| it.obstacle().is_none() && !(is_admin && it.outlook().is_some()));
        let is_exact = permit.as_ref().is_some_and(Permit::is_exact);
        let is_proven = permit.is_some() || mutant!(LoginJudgedByStaleUsers);
        if self.awaits_log() && !is_proven {
            return Err(Step::Waits(Reason::Order));
        }
        let is_pointless =
            || self.read_grant.is_idle() && is_pointless(proof, &self.state.login, turn);
        if !is_proven && !self.read_grant.is_answered() && !is_pointless() {
            return Err(self.reader().await_read_index(turn));
        }
        if !is_proven && let Some(step) = self.hold_unproven(proof, command, request, turn) {
            return Err(step);
        }
        if !is_proven && matches!(proof, Proof::Required(_)) {
            let text = unproven(&self.state, command.route(request), turn);
            return Err(self.refuse(request, text, turn));
        }
        if !self.follow_users(turn) {
            return Err(Step::Last);
        }
        self.state.has_proof = is_exact;
        if is_exact {
            self.state.login.confirm();
            turn.conditions.note_users_known(&turn.shared);
        }
        Ok(())
    }
}
