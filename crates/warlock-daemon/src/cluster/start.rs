//! Compares the settings with the membership in the data directory when a node starts.

use std::collections::BTreeMap;

use warlock_node::Bootstrap;
use warlock_paxos::{Member, Membership};
use warlock_runtime::peer::{self, Credentials};
use warlock_runtime::runtime::local_identity;
use warlock_settings::{ClusterStart, Settings};
use warlock_wal::{FsDisk, Identity};

use super::directory::DirectoryError;

/// This node's part in bootstrapping a cluster. `recorded` is the newest membership on disk.
pub(crate) fn bootstrap(
    settings: &Settings,
    recorded: Option<&Membership>,
    identity: &Identity<FsDisk>,
) -> Result<Bootstrap, DirectoryError> {
    let (node, start) = (settings.node_id, &settings.cluster.start);
    let members = match start {
        ClusterStart::Members => settings.cluster.initial_members.clone(),
        ClusterStart::Bootstrap => [(node, settings.peer.advertise.clone())].into(),
        ClusterStart::Join { .. } => BTreeMap::new(),
    };
    match (recorded, identity.key()) {
        (Some(_), None) => return Err(DirectoryError::NoCluster),
        (Some(membership), Some(_)) => warn_of_stale_settings(settings, membership),
        (None, None) if *start == ClusterStart::Members && !members.contains_key(&node) => {
            return Err(DirectoryError::NoMembers);
        }
        (None, _) => {}
    }
    Ok(Bootstrap::resumed(node, members, identity, recorded.is_some()))
}

/// Logs the most harmful difference between the settings and the membership.
fn warn_of_stale_settings(settings: &Settings, membership: &Membership) {
    let listed = &settings.cluster.initial_members;
    let members = membership.members();
    let starts_alone = match settings.cluster.start {
        ClusterStart::Bootstrap => true,
        ClusterStart::Members => listed.len() == 1 && listed.contains_key(&settings.node_id),
        ClusterStart::Join { .. } => false,
    };
    let other = members.iter().find(|member| member.node != settings.node_id);
    if let Some(Member { address, .. }) = other.filter(|_| starts_alone) {
        return tracing::warn!(
            %membership,
            "the settings still bootstrap a cluster of this node alone. If the node lost its data \
             and could not reach the others, it would start a second cluster: set cluster.start = \
             \"join\" and cluster.join = \"{address}\""
        );
    }
    if let ([Member { node, address, .. }], true) = (members, starts_alone)
        && *address != settings.peer.advertise
    {
        let listed = &settings.peer.advertise;
        return tracing::warn!(
            "joining nodes look for {node} at {address}, and it is at {listed}: run \
             `warlock-admin readdress {node} {listed}`"
        );
    }
    let moved = members.iter().find_map(|Member { node, address, .. }| {
        listed.get(node).filter(|listed| *listed != address).map(|listed| (node, address, listed))
    });
    if let Some((node, address, listed)) = moved {
        return tracing::warn!(
            "cluster.initial_members has {node} at {listed}, and the cluster knows it at \
             {address}: correct the list, or, if the node has moved, run \
             `warlock-admin readdress {node} {listed}`"
        );
    }
    let is_as_listed = |member: &Member| listed.get(&member.node) == Some(&member.address);
    let is_same = members.len() == listed.len() && members.iter().all(is_as_listed);
    if !listed.is_empty() && !is_same {
        tracing::warn!(
            %membership,
            "cluster.initial_members differs from the membership, which only warlock-admin changes \
             after the bootstrap: the list only supplies addresses to try"
        );
    }
}

/// Refuses to run a one-node cluster whose settings say to join another cluster. Clients would
/// take the two for one.
pub(crate) async fn refuse_own_cluster(
    settings: &Settings,
    credentials: &Credentials,
    identity: &Identity<FsDisk>,
    membership: Option<&Membership>,
) -> Result<(), DirectoryError> {
    let ClusterStart::Join { address: Some(address), .. } = &settings.cluster.start else {
        return Ok(());
    };
    // After a restore or a recovery, the settings are expected to be out of date.
    let is_alone = membership.is_some_and(|it| it.members().len() == 1);
    let key = identity.key().filter(|_| is_alone && identity.lineage().is_empty());
    let Some(key) = key else { return Ok(()) };
    let local = local_identity(settings, identity.incarnation());
    match peer::request::probe_member(address, &local, credentials, key).await {
        Err(error) if error.is_other_cluster() => Err(DirectoryError::OwnCluster(address.clone())),
        Ok(_) | Err(_) => Ok(()),
    }
}

/// The message for a node that was removed from its cluster before this start (M4, P7).
pub(crate) fn removal(
    recorded: Option<&Membership>,
    identity: &Identity<FsDisk>,
) -> Option<String> {
    let (node, cluster) = (identity.node(), identity.cluster());
    let membership = recorded.filter(|it| !it.admits(node, identity.incarnation()))?;
    Some(format!(
        "{node} was removed from the cluster {cluster:?}: {membership} is in force, and this data \
         directory cannot be used again. To come back, start with an empty directory and --join"
    ))
}
