//! Operators get and end tokens and tickets. Each change depends on an index that a node derives
//! from its state, so replicas differ if a restart or a snapshot loses that index.

use warlock_store::access::{Act, Basis, Bearer, Change, PassChange};
use warlock_store::entry::User;

use super::super::World;

impl World {
    pub(in super::super) fn log_in_or_out(&mut self) {
        let Some(index) = self.serving().filter(|_| self.profile.has_priorities) else { return };
        let Some(process) = &self.nodes[index].process else { return };
        // It is a token if the two are equal, and otherwise a ticket.
        let [key, token] = [(); 2].map(|()| [self.random.pick(&[0, 1, 2]); 32]);
        let (user, basis) = (User::ANONYMOUS, Basis::Nothing);
        let bearer = Bearer { user, times_off: 0, basis, token: Some(token) };
        let change = match self.random.pick(&[None, Some(500), Some(60_000)]) {
            Some(ttl_ms) if key[0] == 2 && key == token => {
                PassChange::IssueExtensible { key, bearer, ttl_ms }
            }
            Some(ttl_ms) if key[0] == 2 => PassChange::Extend { key, ttl_ms },
            Some(ttl_ms) => PassChange::Issue { key, bearer, ttl_ms },
            None => PassChange::End(key),
        };
        process.shared.propose(Act::of_node("", vec![Change::Pass(change)]));
    }
}
