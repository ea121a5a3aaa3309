//! The cluster as the node of this machine sees it.

use serde::Deserialize;

pub(super) struct View {
    pub(super) membership: Membership,
    pub(super) status: Status,
}

/// The reply to `WARLOCK MEMBERSHIP`.
#[derive(Deserialize)]
pub(super) struct Membership {
    /// The one that replies.
    node: u16,
    pub(super) cluster_id: Option<String>,
    pub(super) view: u64,
    members: Vec<Seat>,
}

#[derive(Deserialize)]
struct Seat {
    id: u16,
    peer: String,
}

/// The reply to `WARLOCK STATUS`.
#[derive(Deserialize)]
pub(super) struct Status {
    pub(super) master: Option<u16>,
    pub(super) unready: Option<String>,
    pub(super) nodes: Vec<Member>,
}

#[derive(Deserialize)]
pub(super) struct Member {
    pub(super) id: u16,
    pub(super) addr: String,
    pub(super) peer: String,
    pub(super) role: String,
    pub(super) state: String,
    #[serde(default)]
    pub(super) priority: u32,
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

    pub(super) fn voters(&self) -> impl Iterator<Item = &Member> {
        self.status.nodes.iter().filter(|it| it.role != "observer")
    }

    pub(super) fn others(&self) -> impl Iterator<Item = &Member> {
        self.status.nodes.iter().filter(|it| it.id != self.node())
    }

    /// Whether a member has another base port. Pages would look for it at the wrong port.
    fn has_mixed_ports(&self) -> bool {
        let ports = self.status.nodes.iter().filter_map(|it| it.peer.rsplit_once(':'));
        Vec::from_iter(ports).windows(2).any(|pair| pair[0].1 != pair[1].1)
    }

    /// One line on who serves, and what the app survives.
    pub(super) fn summary(&self) -> String {
        let (all, up) = (self.voters().count(), self.voters().filter(|it| !it.is_down()).count());
        let master = match self.voters().find(|it| Some(it.id) == self.status.master) {
            Some(_) if self.is_master() => "this one is the master".to_owned(),
            Some(master) => format!("{} is the master", master.host()),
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

impl Membership {
    /// The peer address of a member.
    pub(super) fn address(&self, node: u16) -> Option<&str> {
        self.members.iter().find(|it| it.id == node).map(|it| &*it.peer)
    }

    /// Whether it follows an `earlier` one, and lacks the node that has told of that.
    pub(super) fn has_dropped(&self, earlier: &Self) -> bool {
        self.cluster_id == earlier.cluster_id
            && self.view > earlier.view
            && self.address(earlier.node).is_none()
    }
}

impl Member {
    pub(super) fn is_down(&self) -> bool {
        self.state == "down"
    }

    pub(super) fn host(&self) -> &str {
        self.peer.rsplit_once(':').map_or("", |it| it.0)
    }
}
