//! How a node that belongs to no cluster becomes a member of one.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::mpsc::UnboundedReceiver;
use warlock_node::{Bootstrap, Fatal, JoinReply, JoinRequest, WRONG_CLUSTER};
use warlock_paxos::{InForce, Incarnation, Member, Membership, Message, NodeId, Seat};
use warlock_wal::{FsDisk, Identity};

use crate::peer::{self, Admission, LocalIdentity};
use crate::runtime::RunError;
use crate::runtime::router::Router;
use crate::settings::{ClusterStart, Settings};

/// Pause between two questions of a node that wants to join.
const PAUSE: Duration = Duration::from_millis(100);

/// What is known of the data directory before the node runs.
pub(crate) struct Found {
    /// The newest membership on disk.
    pub(crate) membership: Option<Membership>,
    pub(crate) incarnation: Incarnation,
}

/// The membership that the node starts with, and its part in the founding of its cluster.
///
/// # Errors
/// If the directory belongs to a cluster and the settings speak of another one.
pub(crate) fn beginning(
    settings: &Settings,
    found: &Found,
    identity: &Identity<FsDisk>,
) -> Result<(Membership, Bootstrap), RunError> {
    let refuse = |reason: String| RunError::Data { path: settings.data_dir.clone(), reason };
    let start = &settings.cluster.start;
    let founders = match start {
        ClusterStart::Members => settings.cluster.initial_members.clone(),
        ClusterStart::Bootstrap => [(settings.node_id, settings.peer.advertise.clone())].into(),
        ClusterStart::Join { .. } => BTreeMap::new(),
    };
    match &found.membership {
        Some(_) if identity.key().is_none() => {
            return Err(refuse("its identity names no cluster".to_owned()));
        }
        Some(membership) => note_ignored(settings, membership),
        None if identity.key().is_none()
            && *start == ClusterStart::Members
            && !founders.contains_key(&settings.node_id) =>
        {
            return Err(refuse(
                "it does not say yet who belongs to the cluster: give cluster.initial_members, \
                 with this node"
                    .to_owned(),
            ));
        }
        None => {}
    }
    let founding =
        Bootstrap::resumed(settings.node_id, founders, identity, found.membership.is_some());
    Ok((found.membership.clone().unwrap_or_else(Membership::unknown), founding))
}

/// Says once what of the settings has no meaning any more, and what could do harm.
fn note_ignored(settings: &Settings, membership: &Membership) {
    let listed = &settings.cluster.initial_members;
    let members = membership.members();
    let founds_alone = match settings.cluster.start {
        ClusterStart::Bootstrap => true,
        ClusterStart::Members => listed.len() == 1 && listed.contains_key(&settings.node_id),
        ClusterStart::Join { .. } => false,
    };
    let other = members.iter().find(|member| member.node != settings.node_id);
    if let Some(Member { address, .. }) = other.filter(|_| founds_alone) {
        return tracing::warn!(
            %membership,
            "the settings still found a cluster of this node alone. That means nothing any more, \
             but without its data, and out of reach of the others, the node would do it: set \
             cluster.start = \"join\" and cluster.join = \"{address}\""
        );
    }
    if let ([Member { node, address, .. }], true) = (members, founds_alone)
        && *address != settings.peer.advertise
    {
        let listed = &settings.peer.advertise;
        return tracing::warn!(
            "others that join look for {node} at {address}, and it is at {listed}: say so with \
             `warlock-admin readdress {node} {listed}`"
        );
    }
    let moved = members.iter().find_map(|Member { node, address, .. }| {
        listed.get(node).filter(|listed| *listed != address).map(|listed| (node, address, listed))
    });
    if let Some((node, address, listed)) = moved {
        return tracing::warn!(
            "cluster.initial_members has {node} at {listed}, and the cluster knows it at \
             {address}: correct the list, or, if the machine is at {listed} now, say so with \
             `warlock-admin readdress {node} {listed}`"
        );
    }
    let is_as_listed = |member: &Member| listed.get(&member.node) == Some(&member.address);
    let is_same = members.len() == listed.len() && members.iter().all(is_as_listed);
    if !listed.is_empty() && !is_same {
        tracing::warn!(
            %membership,
            "cluster.initial_members differs from who belongs to the cluster, which was settled \
             when it was founded and changes by warlock-admin only: its addresses say where to \
             look for members, and the rest is ignored"
        );
    }
}

/// Makes sure that a node which is alone in its cluster is not told to join another one: clients of
/// the two would take them for one.
///
/// # Errors
/// That it is, and what to do.
pub(crate) async fn refuse_own_cluster(
    settings: &Settings,
    identity: &Identity<FsDisk>,
    membership: Option<&Membership>,
) -> Result<(), String> {
    let ClusterStart::Join { address: Some(address), .. } = &settings.cluster.start else {
        return Ok(());
    };
    // Who restored or recovered it knew what the settings say.
    let is_alone = membership.is_some_and(|it| it.members().len() == 1);
    let key = identity.key().filter(|_| is_alone && identity.lineage().is_empty());
    let Some(key) = key else { return Ok(()) };
    let local = crate::runtime::local_identity(settings, identity.incarnation());
    match peer::ask_member(address, &local, key).await {
        Err(why) if why.contains(WRONG_CLUSTER) => Err(format!(
            "it has a cluster of this node alone, and the node at {address}, which this one is to \
             join, belongs to another: clients would get each lock from both. To join that, start \
             with an empty directory; to keep what is here, start without --join (or \
             cluster.start = \"join\")"
        )),
        Ok(_) | Err(_) => Ok(()),
    }
}

/// Why the node takes part in nothing, if it was removed from its cluster (M4, P7).
pub(crate) fn removal(
    settings: &Settings,
    found: &Found,
    membership: &Membership,
) -> Option<String> {
    let node = settings.node_id;
    let removed = found.membership.is_some() && !membership.admits(node, found.incarnation);
    removed.then(|| {
        format!(
            "{node} was removed from the cluster {:?}: {membership} is in force, and this data \
             directory never takes part again. To come back, start with an empty directory and \
             --join",
            settings.cluster.name,
        )
    })
}

/// A node that is to become a member, by its settings or because an operator says so.
pub(crate) struct Newcomer {
    local: LocalIdentity,
    identity: Arc<Mutex<Identity<FsDisk>>>,
    address: String,
    /// Takes the way by the settings, where a refusal ends the node.
    by_settings: Option<(String, bool)>,
}

impl Newcomer {
    pub(crate) fn new(
        settings: &Settings,
        identity: Arc<Mutex<Identity<FsDisk>>>,
        membership: &Membership,
    ) -> Self {
        let local = crate::runtime::local_identity(settings, identity.lock().incarnation());
        let address = settings.peer.advertise.clone();
        let mut newcomer = Self { local, identity, address, by_settings: None };
        newcomer.begin(settings, membership);
        newcomer
    }

    /// Does what the settings say of a node that is not, or not quite, a member yet.
    fn begin(&mut self, settings: &Settings, membership: &Membership) {
        if !membership.members().is_empty() && !membership.is_member(self.local.node) {
            // It was removed, and stays only until the others know that.
            return;
        }
        let is_seated = !membership.members().is_empty() && self.identity.lock().is_seated();
        match &settings.cluster.start {
            // Whoever lost or got a vote since then did so by an operator's word.
            ClusterStart::Join { .. } if is_seated => {}
            ClusterStart::Join { address: Some(address), observer }
                if !is_settled(membership, &self.wish(*observer)) =>
            {
                self.by_settings = Some((address.clone(), *observer));
            }
            ClusterStart::Join { address: None, .. } if membership.members().is_empty() => {
                tracing::info!("this node belongs to no cluster yet: warlock-admin join HOST:PORT");
            }
            ClusterStart::Members | ClusterStart::Bootstrap | ClusterStart::Join { .. } => {}
        }
    }

    /// Joins by the settings, and then whenever an operator says so. Never returns while the node
    /// runs.
    pub(crate) async fn run(
        mut self,
        router: Rc<Router>,
        mut operators: UnboundedReceiver<(String, bool)>,
    ) {
        let mut is_by_settings = self.by_settings.is_some();
        let mut order = match self.by_settings.take() {
            Some(order) => Some(order),
            None => operators.recv().await,
        };
        while let Some((address, observer)) = order {
            let wish = self.wish(observer);
            // An earlier address may have been wrong, also that of the settings.
            order = tokio::select! {
                newer = operators.recv() => newer,
                joined = self.join(&router, &wish, &address) => {
                    match joined {
                        Err(reason) if is_by_settings => {
                            return router.fail(Fatal::NotAdmitted(reason));
                        }
                        Err(reason) => {
                            tracing::error!(member = %address, %reason, "cannot join the cluster");
                        }
                        Ok(()) => {}
                    }
                    operators.recv().await
                }
            };
            is_by_settings = false;
        }
    }

    fn wish(&self, observer: bool) -> JoinRequest {
        let LocalIdentity { node, incarnation, .. } = self.local;
        JoinRequest { node: Some(node), incarnation, address: self.address.clone(), observer }
    }

    /// Asks members until one says that this node is what it wants to be.
    ///
    /// # Errors
    /// The reason of a member, if asking again does not help.
    async fn join(
        &self,
        router: &Rc<Router>,
        wish: &JoinRequest,
        address: &str,
    ) -> Result<(), String> {
        let is_joining = |is| router.with_host(|host, now, _| host.note_joining(now, is));
        is_joining(!wish.observer);
        let mut target = address.to_owned();
        let (mut told, mut logged) = (String::new(), BTreeSet::new());
        let seed = self.identity.lock().seed().clone();
        loop {
            let missed = router.transport.missed_voters();
            // With a vote, it would be missing in majorities that need more votes than before.
            let observer = wish.observer || !missed.is_empty();
            let asked = JoinRequest { observer, ..wish.clone() };
            let why = match peer::ask_to_join(&target, &self.local, &asked, &seed).await {
                _ if target == self.address => ITSELF.to_owned(),
                Ok((JoinReply::Member(membership), key)) => {
                    self.enter(router, &membership, key).await?;
                    if is_settled(&membership, wish) {
                        let seated = self.identity.lock().note_seated();
                        seated.map_err(|error| error.to_string())?;
                        is_joining(false);
                        tracing::info!(%membership, "joined the cluster");
                        return Ok(());
                    }
                    match &missed[..] {
                        [] => membership.to_string(),
                        [first, ..] => format!(
                            "it gets a vote once it reaches a majority of the voters, and it has \
                             no connection with {first}: check the network between them"
                        ),
                    }
                }
                Ok((JoinReply::Elsewhere(master), _)) if !master.is_empty() && master != target => {
                    target = master;
                    continue;
                }
                Ok((JoinReply::Elsewhere(_), _)) => "the master is not known".to_owned(),
                Ok((JoinReply::Later(reason, membership), key)) => {
                    if let Some(membership) = membership {
                        self.enter(router, &membership, key).await?;
                    }
                    reason
                }
                Ok((JoinReply::Refused(reason), _)) => return Err(reason),
                Err(reason) => {
                    address.clone_into(&mut target);
                    reason
                }
            };
            if why != told {
                // Two reasons may take turns, and what they count may grow.
                if logged.insert(why.replace(|letter: char| letter.is_ascii_digit(), "")) {
                    tracing::info!(member = %target, reason = %why, "waiting to join the cluster");
                }
                let obstacle = format!("this node waits to join the cluster of {target}: {why}");
                router.with_host(|host, now, _| host.note_obstacle(now, Some(obstacle)));
                told = why;
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Makes it durable that this node belongs to a cluster, as `node`.
    fn record(
        &self,
        router: &Rc<Router>,
        node: NodeId,
        admission: Admission,
    ) -> Result<(), String> {
        let Admission { key, lineage } = admission;
        let mut identity = self.identity.lock();
        match identity.key().map(|own| own.id) {
            Some(own) if own != key.id => {
                Err(format!("this node belongs to the cluster {own} already"))
            }
            Some(_) => Ok(()),
            None => {
                let recorded = identity.record_admission(node, key.clone(), lineage.clone());
                recorded.map_err(|error| error.to_string())?;
                // Under another name it talks to members only after its restart. One that still
                // calls the former owner of this name could tell it a view from before its own.
                if node == self.local.node {
                    router.starts.inherit(lineage);
                    router.transport.belong(key);
                }
                Ok(())
            }
        }
    }

    /// Takes note of what a member said once this node is one, and tells the roles.
    async fn enter(
        &self,
        router: &Rc<Router>,
        membership: &Membership,
        key: Option<Admission>,
    ) -> Result<(), String> {
        let LocalIdentity { node: wish, incarnation, .. } = self.local;
        let Some((node, key)) = membership.node_of(incarnation).zip(key) else { return Ok(()) };
        self.record(router, node, key)?;
        if node != wish {
            // The roles were made for another name.
            tracing::warn!("{wish} is the name of another node, now or before: this is {node}");
            router.fail(Fatal::Renamed);
            return std::future::pending().await;
        }
        let record = membership.record().clone();
        router.receive(node, Message::InForce(InForce { record }));
        Ok(())
    }
}

const ITSELF: &str =
    "that is this node itself; name another member in cluster.join, or with warlock-admin join";

/// Whether the node is what it wants to be.
fn is_settled(membership: &Membership, wish: &JoinRequest) -> bool {
    let known = membership.node_of(wish.incarnation).and_then(|node| membership.member(node));
    let seat = known.map(|member| member.seat);
    match wish.observer {
        true => seat.is_some(),
        false => seat == Some(Seat::Voter) && !membership.is_transitional(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::Layers;
    use warlock_node::incarnation_of;
    use warlock_paxos::{Change, View};
    use warlock_wal::{ClusterId, ClusterKey, Lineage, Secret};

    fn settings(flags: &[(&str, &str)]) -> Settings {
        let mut layers = Layers::default();
        layers.flags.push(("node_id".into(), "1".into()));
        layers.flags.extend(flags.iter().map(|(key, value)| ((*key).into(), (*value).into())));
        layers.settings().unwrap()
    }

    const MEMBERS: &[(&str, &str)] = &[("cluster.initial_members", "1=a:1,2=b:1,3=c:1")];
    const BOOTSTRAP: &[(&str, &str)] = &[("cluster.start", "bootstrap")];
    const JOIN: &[(&str, &str)] = &[("cluster.start", "join"), ("cluster.join", "a:1")];

    /// A directory of node 1, which belongs to a cluster or is empty.
    struct Directory {
        _place: tempfile::TempDir,
        identity: Identity<FsDisk>,
    }

    impl Directory {
        fn new(key: Option<ClusterKey>) -> Self {
            let place = tempfile::tempdir().unwrap();
            let (disk, seed) = (FsDisk::open(place.path()).unwrap(), Secret::new([1; 32]));
            let (node, incarnation) = (NodeId::new(1), incarnation_of(&seed));
            let mut identity = Identity::create(disk, "warlock", node, incarnation, seed).unwrap();
            key.into_iter()
                .for_each(|key| identity.record_admission(node, key, Lineage::NONE).unwrap());
            Self { _place: place, identity }
        }

        fn begin(
            &self,
            flags: &[(&str, &str)],
            membership: Option<&Membership>,
        ) -> Result<(Membership, Bootstrap), String> {
            let incarnation = self.identity.incarnation();
            let found = Found { membership: membership.cloned(), incarnation };
            beginning(&settings(flags), &found, &self.identity).map_err(|error| error.to_string())
        }
    }

    fn key() -> ClusterKey {
        ClusterKey { id: ClusterId::new(7), secret: Secret::new([7; 32]) }
    }

    #[test]
    fn a_new_directory_belongs_to_nothing_and_founds_what_the_settings_say() {
        let new = Directory::new(None);
        for (flags, others) in [(MEMBERS, 2), (BOOTSTRAP, 0), (JOIN, 0)] {
            let (membership, founding) = new.begin(flags, None).unwrap();
            assert_eq!(membership, Membership::unknown());
            assert_eq!(founding.others().count(), others);
            assert_eq!(founding.statement().is_some(), flags != JOIN);
        }
    }

    #[test]
    fn a_directory_of_a_cluster_is_asked_for_no_other_members() {
        let used = Directory::new(Some(key()));
        let four = Membership::new(View::new(4), [1, 2, 4].map(NodeId::new));
        for flags in [MEMBERS, JOIN, BOOTSTRAP] {
            let (membership, founding) = used.begin(flags, Some(&four)).unwrap();
            assert_eq!(membership, four);
            assert!(founding.statement().is_none(), "there is nothing left to found");
        }
    }

    #[test]
    fn a_removed_node_takes_part_in_nothing() {
        let others = Membership::new(View::new(4), [2, 3].map(NodeId::new));
        let found = Found { membership: Some(others.clone()), incarnation: Incarnation::new(1) };
        let why = removal(&settings(MEMBERS), &found, &others).unwrap();
        let four = Membership::new(View::new(4), [1, 2, 4].map(NodeId::new));
        assert_eq!(removal(&settings(MEMBERS), &found, &four), None);
        assert!(why.contains("n1 was removed") && why.contains("and --join"), "{why}");
    }

    #[test]
    fn who_had_its_seat_asks_for_no_other() {
        let others = Membership::new(View::new(1), [2, 3].map(NodeId::new));
        for was_seated in [false, true] {
            let Directory { _place, mut identity } = Directory::new(Some(key()));
            if was_seated {
                identity.note_seated().unwrap();
            }
            let (wish, incarnation) = (Some(NodeId::new(1)), identity.incarnation());
            let add = Change::AddObserver { wish, address: "a:1".into(), incarnation };
            let observed = others.changed(&add).unwrap();
            let newcomer =
                Newcomer::new(&settings(JOIN), Arc::new(Mutex::new(identity)), &observed);
            assert_eq!(newcomer.by_settings.is_none(), was_seated);
        }
    }

    #[test]
    fn a_wish_is_settled_by_the_seat_it_asked_for() {
        let wish = |observer| JoinRequest {
            node: None,
            incarnation: Incarnation::new(4),
            address: "d:1".into(),
            observer,
        };
        let three = Membership::new(View::new(1), (1..=3).map(NodeId::new));
        let (node, incarnation) = (NodeId::new(4), Incarnation::new(4));
        let add = Change::AddObserver { wish: Some(node), address: "d:1".into(), incarnation };
        let observed = three.changed(&add).unwrap();
        assert!(is_settled(&observed, &wish(true)) && !is_settled(&observed, &wish(false)));
        let voting = observed.changed(&Change::Promote { node }).unwrap();
        assert!(!is_settled(&voting, &wish(false)), "it is not stable yet");
        assert!(is_settled(&voting.stabilised(), &wish(false)));
    }
}
