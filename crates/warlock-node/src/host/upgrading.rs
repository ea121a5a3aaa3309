//! `WARLOCK UPGRADE FINISH`: an operator puts the newest feature version into force.

use warlock_paxos::{Instant, Refusal};

use super::{Effect, Host};
use crate::api::roles::ToLeader;

impl Host {
    /// Has the leader ask for the newest feature version of this program, if every member supports
    /// it. Gives the reply.
    pub(super) fn finish_upgrade(
        &self,
        now: Instant,
        out: &mut Vec<Effect>,
    ) -> Result<String, String> {
        let (overview, newest) = (&self.options.overview, self.options.support.newest);
        if self.shared.store.feature_version() >= newest.number() {
            return Ok(r#"{"upgrade":"finished"}"#.to_owned());
        }
        let master = overview.master().map(|ballot| ballot.node);
        if master != Some(self.options.node) {
            return Err(self.refusal(now, &Refusal::NotMaster { master }));
        }
        for member in overview.membership().members() {
            let node = member.node;
            let Some(support) = overview.support(node).filter(|_| overview.answers(now, node))
            else {
                return Err(
                    self.absent(now, &format!("{node} does not answer: start or remove it"))
                );
            };
            if support.newest < newest {
                let supported = support.newest;
                return Err(format!("REFUSED {node} supports only {supported}: upgrade it first"));
            }
        }
        out.push(Effect::Leader(ToLeader::FinishUpgrade));
        Ok(r#"{"upgrade":"begun"}"#.to_owned())
    }
}
