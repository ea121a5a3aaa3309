//! What the mailbox of each role task holds.

use warlock_node::{ToAcceptor, ToLeader, ToReplica};
use warlock_paxos::{Ballot, ChangeRequest, Commander, Input, NodeId, P2b, Slot};

pub(super) enum AcceptorItem {
    Input(Input),
    Request(ToAcceptor),
    /// This many more records are durable.
    Synced(u64),
}

pub(super) enum LeaderItem {
    Input(Input),
    Request(ToLeader),
    /// A [`ToLeader::Change`] of a node's address, where the new address is not verified yet.
    Readdress {
        ticket: u64,
        request: ChangeRequest,
        dry_run: bool,
    },
}

pub(super) enum ReplicaItem {
    Input(Input),
    Request(ToReplica),
    /// Tell the service manager that this task still runs.
    Report,
}

pub(super) enum CommanderItem {
    Start(Commander),
    Vote(NodeId, P2b),
    Retire(Ballot, Slot),
}
