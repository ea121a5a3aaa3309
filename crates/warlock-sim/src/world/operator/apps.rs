//! An operator deploys and removes an app, and its visitors leave locks, sessions and scripts.
//! Every node derives what they hold from its state, and compares that with a recount (T10).

use warlock_checkers::actors::SingleCall;

use super::super::World;

const DEPLOY: &str =
    "ACL SETUSER app:poll on nopass ~app:poll:* &app:poll:* %R~app-host:poll +@all";

impl World {
    pub(in super::super) fn use_app(&mut self) {
        let Some(index) = self.serving().filter(|_| self.profile.has_app) else { return };
        let commands = match self.random.below(10) {
            0 => "ACL DELUSER app:poll".to_owned(),
            1 => "WARLOCK QUOTA DEL app:poll:".to_owned(),
            _ => {
                let (quota, visit) = (self.random.pick(&[3000, 100_000]), self.visit());
                format!("{DEPLOY}; WARLOCK QUOTA SET app:poll: {quota}; AUTH app:poll any; {visit}")
            }
        };
        self.counters.app_requests += 1;
        self.seat_call(SingleCall::new(commands, self.time).at(index));
    }

    fn visit(&mut self) -> String {
        let (name, owner) = (self.random.below(4), self.random.below(1000));
        let ttl_ms = self.random.pick(&[300, 3_000_000]);
        format!(
            "LOCK.ACQUIRE app:poll:{name} {owner} PX {ttl_ms} QUEUE {ttl_ms}; \
             SESSION.OPEN {ttl_ms}; EVAL return\t{owner} 0; SET app:poll:{name} {owner}; \
             BLPOP app:poll:jobs 0.2; SUBSCRIBE app:poll:{name}"
        )
    }
}
