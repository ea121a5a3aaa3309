//! Nodes of another cluster at the addresses of members (F2).
//!
//! A machine is down, and its address is given to a node of a cluster that has the same name and
//! the same ids, and has seen more views. Members dial it, and it dials them: nothing that it says
//! may reach a role, also if it repeats the id of the cluster, which everybody is told who is
//! refused.

use warlock_node::{Transcript, compare_clusters};
use warlock_paxos::{InForce, Membership, MembershipRecord, Message, View, encode_membership};
use warlock_wal::{ClusterId, ClusterKey};

use super::World;
use super::queue::NodeIndex;

/// The view in force in the other cluster.
const VIEW: View = View::new(1_000_000);

impl World {
    /// Another cluster gets the address of a machine that is down, and meets all members.
    pub(super) fn give_address_away(&mut self, index: NodeIndex) {
        if self.nodes[index].process.is_some() || !self.is_founded() {
            return;
        }
        let stranger =
            ClusterKey { id: ClusterId::new(self.random.bits().into()), secret: self.new_seed() };
        let repeats = self.random.chance(500);
        let founders = self.founders().into_keys();
        let record = Membership::new(VIEW, founders).record().clone();
        self.trace_node(index, || String::from("has lost its address to another cluster"));
        for other in (0..self.nodes.len()).filter(|other| *other != index) {
            if self.nodes[other].is_awake(self.time) {
                self.meet_stranger(index, &stranger, repeats, &record, other);
            }
        }
    }

    /// A stranger at the address of a member introduces itself to another one.
    fn meet_stranger(
        &mut self,
        index: NodeIndex,
        stranger: &ClusterKey,
        repeats: bool,
        record: &MembershipRecord,
        other: NodeIndex,
    ) {
        let name = self.nodes[index].id;
        let Some(process) = &mut self.nodes[other].process else { return };
        let Some(own) = process.identity.key() else { return };
        let id = if repeats { own.id } else { stranger.id };
        let knock = id.bits().to_le_bytes();
        let [mut said, mut heard] =
            [&stranger.secret, &own.secret].map(|secret| Transcript::new(secret, &knock));
        let mut hello = encode_membership(record);
        said.seal(&mut hello);
        let is_own = compare_clusters(Some(id), Some(own.id)).is_ok();
        if !is_own || heard.open(&hello).is_none() {
            self.counters.stranger_refused += 1;
            return;
        }
        process.node.receive(name, Message::InForce(InForce { record: record.clone() }));
        self.settle(other);
    }
}
