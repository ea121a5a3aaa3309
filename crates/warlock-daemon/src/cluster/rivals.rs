//! Detects a second cluster with the same origin as a restored, recovered or migrated one.
//!
//! The former cluster may still run, or another node may have been restored too. Both clusters
//! would grant the same locks. A node that is still alone gives way to a rival with a better claim.
//! Otherwise it tells the members of the former cluster that theirs has ended.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::net::TcpListener;
use tokio::time::{MissedTickBehavior, interval};
use warlock_node::{BootstrapReply, Fatal, LogThrottle, Rejection, Shared, StartRejection};
use warlock_paxos::{Membership, NodeId};
use warlock_runtime::peer::request::{Relative, probe, probe_former};
use warlock_runtime::peer::{
    self, Callers, Credentials, FormerMember, HandshakeError, LocalIdentity,
};
use warlock_runtime::process::clock;
use warlock_runtime::runtime::local_identity;
use warlock_runtime::runtime::router::Router;
use warlock_settings::Settings;
use warlock_wal::{
    Claim, ClusterKey, FsDisk, Identity, IdentityError, Lineage, Notes, Rivals, Secret,
};

use super::directory::DirectoryError;
use crate::first_release;

/// Shorter than the time in which old members that start together elect a master.
const WATCH_INTERVAL: Duration = Duration::from_millis(250);

/// Why this cluster must not serve.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Contest {
    #[error(
        "{0}, and both clusters would grant the same locks. To keep the other cluster, start this \
         node with an empty directory and --join. To keep this one, permanently stop all nodes of \
         the other, and run `warlockd recover --force` here"
    )]
    Rival(Rival),
    #[error(
        "another cluster continued from the same state, and this one has permanently given way. \
         Start this node with an empty directory and --join. If nothing of the other cluster is \
         left, see `warlockd recover --help`"
    )]
    GaveWay,
    #[error(
        "the node at {0}, which the settings name, belongs to another cluster. If that is \
         unrelated, remove the address from the settings. Otherwise both clusters would grant the \
         same locks: stop one of them permanently"
    )]
    Suspect(String),
    #[error(
        "a node of the first release still runs at {0}, and the old and the new cluster would \
         grant the same locks: stop it, and keep it from being restarted"
    )]
    FirstRelease(String),
}

/// A node that has proven to have the same origin as this cluster, and a better claim.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Rival {
    #[error("{0} at {1} continues the old cluster")]
    Former(NodeId, String),
    #[error("the node at {0} belongs to another cluster")]
    Successor(String),
}

/// Looks for rivals before a node serves that no other node has joined yet. Finding one is
/// recorded, because the rival may merely be down at the next start.
pub(crate) async fn check(
    settings: &Settings,
    listener: &TcpListener,
    credentials: &Credentials,
    identity: &mut Identity<FsDisk>,
    membership: Option<&Membership>,
) -> Result<(), DirectoryError> {
    let is_alone = identity.founding().is_some()
        && membership.is_none_or(|it| it.has_only_had(identity.node()));
    let lineage = identity.lineage();
    let Some(former) = lineage.ends().first().filter(|_| is_alone) else { return Ok(()) };
    if identity.notes().is_barred {
        return Err(Contest::GaveWay.into());
    }
    check_first_release(settings, lineage, &addresses(settings, lineage)).await?;
    match search(settings, listener, credentials, identity, former).await {
        Ok(None) => Ok(()),
        Ok(Some(address)) => Err(Contest::Suspect(address).into()),
        Err(rival) => {
            give_way(identity)?;
            Err(Contest::Rival(rival).into())
        }
    }
}

/// Looks for rivals for as long as the node runs: the former cluster may have removed this node, or
/// been cut off from it. Its members must also be told actively that it has ended, since they may
/// dial this node at an old address.
pub(crate) async fn watch(
    settings: Settings,
    identity: Arc<Mutex<Identity<FsDisk>>>,
    shared: Arc<Shared>,
    router: Rc<Router>,
) {
    let local = local_identity(&settings, identity.lock().incarnation());
    let (mut ticks, mut throttle) = (interval(WATCH_INTERVAL), LogThrottle::default());
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let membership = shared.membership.lock().clone();
        let Some(own) = membership.member(local.node).map(|it| &it.address) else { continue };
        let is_alone = membership.has_only_had(local.node);
        // A joining node has the lineage once it is a member.
        let lineage = router.boots.lineage();
        if lineage.ends().is_empty() {
            return;
        }
        let (mut addresses, since) = (addresses(&settings, &lineage), lineage.claim.since_micros);
        addresses.retain(|address| membership.members().iter().all(|it| it.address != *address));
        match check_first_release(&settings, &lineage, &addresses).await {
            Err(contest) if is_alone => return router.fail(Fatal::Contested(contest.to_string())),
            Err(contest) if throttle.lasts(clock::now()) => tracing::error!("{contest}"),
            Err(_) | Ok(()) => {}
        }
        let addresses = occupied(addresses, &settings, &local).await;
        // A restore at other addresses may be a rehearsal, and ends no cluster.
        let is_in_place = lineage.addresses().next().is_some();
        let ends = |former: &FormerMember| {
            // A cluster that had removed this node has the better claim until others have joined.
            let includes = Membership::from_record(former.record.clone())
                .is_ok_and(|it| it.is_member(local.node));
            let is_over = is_in_place && (includes || !is_alone) && !former.worked_after(since);
            is_over
                .then(|| Rejection { misfit: StartRejection::Ended(own.clone()), is_final: true })
        };
        let mut rival = None;
        for former in lineage.ends() {
            let warrants = router.transport.credentials().keyring().keys().warrants(former.id);
            let found = Findings::probe(&addresses, &local, (former, &warrants), since, ends).await;
            rival = rival
                .or(found.successor.map(Rival::Successor))
                .or_else(|| found.members.rival(since));
        }
        let mut callers = FormerMembers::default();
        for (node, report) in router.boots.take_rivals() {
            callers.add(report, |it| it.member(node).map(|it| (node, it.address.clone())));
        }
        let Some(rival) = rival.or_else(|| callers.rival(since)) else { continue };
        if is_alone {
            let failure = give_way(&mut identity.lock()).err().map(|error| error.to_string());
            return router
                .fail(Fatal::Contested(failure.unwrap_or(Contest::Rival(rival).to_string())));
        } else if throttle.lasts(clock::now()) {
            tracing::error!(
                "{rival}, and both clusters would grant the same locks: permanently stop all nodes \
                 of one of them"
            );
        }
    }
}

/// The addresses at which nodes with the same state may run. The settings may name fewer than the
/// former cluster had.
pub(super) fn addresses<'a>(settings: &'a Settings, lineage: &'a Lineage) -> BTreeSet<&'a str> {
    let mut addresses = settings.other_addresses();
    addresses.extend(lineage.addresses().filter(|it| *it != settings.peer.advertise));
    addresses
}

/// Drops the addresses that only the lineage names and where no member of any cluster runs. A new
/// node that is asked about a cluster would take it for its own, and not bootstrap (F1).
async fn occupied<'a>(
    mut addresses: BTreeSet<&'a str>,
    settings: &Settings,
    local: &LocalIdentity,
) -> BTreeSet<&'a str> {
    for address in addresses.clone() {
        let is_named = settings.other_addresses().contains(address);
        if !is_named && !matches!(probe(address, local).await, Ok(BootstrapReply::Taken)) {
            addresses.remove(address);
        }
    }
    addresses
}

/// Fails if this cluster was migrated from the first release, and a node of that still runs. Such a
/// node cannot be told that its cluster has ended.
async fn check_first_release(
    settings: &Settings,
    lineage: &Lineage,
    addresses: &BTreeSet<&str>,
) -> Result<(), Contest> {
    let name = &settings.cluster.name;
    if lineage.ends().iter().all(|end| end.id != first_release::cluster_key(name).id) {
        return Ok(());
    }
    let running = first_release::find_running(addresses.iter().copied(), name).await;
    running.map_or(Ok(()), |address| Err(Contest::FirstRelease(address.to_owned())))
}

fn give_way(identity: &mut Identity<FsDisk>) -> Result<(), IdentityError> {
    identity.remember(Notes { is_barred: true, ..identity.notes().clone() })
}

/// Fails on a proven rival. Otherwise returns the address of a node that may be one, if any.
async fn search(
    settings: &Settings,
    listener: &TcpListener,
    credentials: &Credentials,
    identity: &Identity<FsDisk>,
    former: &ClusterKey,
) -> Result<Option<String>, Rival> {
    tracing::info!("looking for other clusters with the same origin");
    let Claim { rivals, since_micros } = identity.lineage().claim;
    let local = local_identity(settings, identity.incarnation());
    let is_suspect = |(address, error): &&(String, HandshakeError)| {
        // The address of a former member may have been reassigned long ago.
        let is_named = settings.other_addresses().contains(address.as_str());
        // A node that is about to join this cluster already belongs to it.
        let is_foreign = identity.key().is_some_and(|key| !error.names_cluster(key.id));
        rivals == Rivals::Anybody && is_named && is_foreign
    };
    let (mut callers, mut suspect) = (Callers::default(), None);
    // Probes again after listening, because other nodes may be starting at the same time.
    for is_last in [false, true] {
        let addresses = occupied(addresses(settings, identity.lineage()), settings, &local).await;
        let mut found =
            Findings::probe(&addresses, &local, (former, &[]), since_micros, |_| None).await;
        suspect = found.others.iter().find(is_suspect).map(|(address, _)| address.clone());
        let serving = found.others.into_iter().find(|(_, error)| error.gives_way());
        if let Some(address) = found.successor.or(serving.map(|(address, _)| address)) {
            return Err(Rival::Successor(address));
        }
        if !is_last {
            callers =
                peer::await_callers(listener, credentials, Some(former), Some(since_micros)).await;
        }
        if let Some(from) = callers.successor {
            return Err(Rival::Successor(from.to_string()));
        }
        for (node, (from, report)) in &callers.members {
            let Some(report) = report.clone() else { continue };
            found.members.add(report, |_| Some((*node, from.to_string())));
        }
        found.members.0.remove(&identity.node());
        found.members.rival(since_micros).map_or(Ok(()), Err)?;
    }
    Ok(suspect)
}

/// The running members of a former cluster, with their addresses and reports.
#[derive(Default)]
struct FormerMembers(BTreeMap<NodeId, (String, Membership, FormerMember)>);

impl FormerMembers {
    /// Adds a report. `sender` finds the id and address of its sender in the reported membership.
    fn add(
        &mut self,
        report: FormerMember,
        sender: impl FnOnce(&Membership) -> Option<(NodeId, String)>,
    ) {
        if let Ok(membership) = Membership::from_record(report.record.clone())
            && let Some((node, address)) = sender(&membership)
        {
            self.0.insert(node, (address, membership, report));
        }
    }

    /// A member whose cluster worked after `since_micros`, or has enough running nodes to work.
    fn rival(&self, since_micros: u64) -> Option<Rival> {
        let runs = |node| self.0.contains_key(&node);
        let (node, (address, ..)) = self.0.iter().find(|(_, (_, membership, report))| {
            report.worked_after(since_micros) || membership.is_election_quorum(runs)
        })?;
        Some(Rival::Former(*node, address.clone()))
    }
}

/// The result of probing addresses for one former cluster.
#[derive(Default)]
struct Findings {
    members: FormerMembers,
    /// A node that started a cluster from the same state later.
    successor: Option<String>,
    /// Nodes of other clusters, with their refusals.
    others: Vec<(String, HandshakeError)>,
}

impl Findings {
    /// Members for which `ends` returns a rejection are told that their cluster has ended.
    async fn probe(
        addresses: &BTreeSet<&str>,
        local: &LocalIdentity,
        former: (&ClusterKey, &[Secret]),
        since_micros: u64,
        ends: impl Fn(&FormerMember) -> Option<Rejection>,
    ) -> Self {
        let mut found = Self::default();
        for address in addresses.iter().copied().map(str::to_owned) {
            match probe_former(&address, local, former, since_micros, &ends).await {
                Ok(Relative::Former(report)) => found.members.add(report, |membership| {
                    let member = membership.members().iter().find(|it| it.address == address)?;
                    Some((member.node, address))
                }),
                Ok(Relative::Successor) => found.successor = Some(address),
                Err(error) if error.is_other_cluster() || error.gives_way() => {
                    found.others.push((address, error));
                }
                Ok(Relative::Ended) | Err(_) => {}
            }
        }
        found
    }
}
