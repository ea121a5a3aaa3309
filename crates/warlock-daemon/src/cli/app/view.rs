//! The cluster as the node of this machine sees it.

use warlock_node::split_address;
use warlock_node::status::{MembershipFacts, NodeStatus, State, Status};

pub(super) struct View {
    pub(super) membership: MembershipFacts,
    pub(super) status: Status,
}

impl View {
    pub(super) const fn node(&self) -> u16 {
        self.membership.node
    }

    pub(super) fn is_serving(&self) -> bool {
        self.status.unready.is_none() && self.voters().any(|it| it.id == self.node())
    }

    pub(super) fn is_master(&self) -> bool {
        self.status.master == Some(self.node())
    }

    pub(super) fn voters(&self) -> impl Iterator<Item = &NodeStatus> {
        self.status.voters()
    }

    pub(super) fn others(&self) -> impl Iterator<Item = &NodeStatus> {
        self.status.nodes.iter().filter(|it| it.id != self.node())
    }

    /// Whether a member has another base port. Pages would look for it at the wrong port.
    fn has_mixed_ports(&self) -> bool {
        let ports = self.status.nodes.iter().map(|it| split_address(&it.peer));
        Vec::from_iter(ports).windows(2).any(|pair| pair[0].1 != pair[1].1)
    }

    /// One line on who serves, and what the app survives.
    pub(super) fn summary(&self) -> String {
        let (all, up) =
            (self.voters().count(), self.voters().filter(|it| it.state != State::Down).count());
        let master = match self.voters().find(|it| Some(it.id) == self.status.master) {
            Some(_) if self.is_master() => "this one is the master".to_owned(),
            Some(master) => format!("{} is the master", split_address(&master.peer).0),
            None => return format!("{up} of {all} machines up, and no master: calls wait"),
        };
        let ports = if self.has_mixed_ports() { "; give all the same --base-port" } else { "" };
        let spare = match up.saturating_sub(all / 2 + 1) {
            0 => "none may fail".to_owned(),
            spare => format!("{spare} may fail"),
        };
        format!("{up} of {all} machines up, {master}, {spare}{ports}")
    }
}
