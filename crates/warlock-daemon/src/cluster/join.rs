//! Joins an existing cluster, as the settings or `warlock-admin join` request.

mod admission;

use std::cell::RefCell;
use std::collections::{BTreeSet, VecDeque};
use std::io;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::mpsc::UnboundedReceiver;
use warlock_errors::ErrorCode;
use warlock_node::{Credential, Fatal, JoinReply, JoinRequest};
use warlock_paxos::{InForce, Membership, Message, NodeId, Seat};
use warlock_runtime::peer::newcomer::{self, Pass};
use warlock_runtime::peer::{Admission, LocalIdentity};
use warlock_runtime::runtime::local_identity;
use warlock_runtime::runtime::router::Router;
use warlock_settings::{ClusterStart, Settings};
use warlock_wal::{ClusterId, FsDisk, Identity, IdentityError};

use super::bootstrap_policy::{PolicyKeeper, read_join_token};

/// The interval at which a joining node repeats its request.
const PAUSE: Duration = Duration::from_millis(100);

/// Why a node cannot become a member, by bootstrap or by join. Asking again does not help.
#[derive(Debug, thiserror::Error)]
pub(super) enum AdmissionError {
    /// The reason that another node gave.
    #[error("{0}")]
    Refused(String),
    #[error("this node already belongs to the cluster {0}")]
    OtherCluster(ClusterId),
    #[error(transparent)]
    Identity(#[from] IdentityError),
    #[error("cannot write to the data directory: {0}")]
    Disk(#[from] io::Error),
}

pub(crate) struct Joiner {
    local: LocalIdentity,
    identity: Arc<Mutex<Identity<FsDisk>>>,
    address: String,
    token_file: Option<PathBuf>,
    /// The member's address from the settings, and whether to join as an observer. A refusal of
    /// this request stops the node.
    pub(super) by_settings: Option<(String, bool)>,
    /// The peer addresses of the other members that the data directory or a reply has named.
    known: RefCell<VecDeque<String>>,
}

impl Joiner {
    pub(crate) fn new(
        settings: &Settings,
        identity: Arc<Mutex<Identity<FsDisk>>>,
        membership: &Membership,
    ) -> Self {
        let local = local_identity(settings, identity.lock().incarnation());
        let address = settings.peer.advertise.clone();
        let token_file = settings.cluster.token_file.clone();
        let (by_settings, known) = (None, RefCell::default());
        let mut joiner = Self { local, identity, address, token_file, by_settings, known };
        joiner.learn(membership);
        joiner.begin(settings, membership);
        joiner
    }

    /// Takes the request from the settings, unless the node already has its seat.
    fn begin(&mut self, settings: &Settings, membership: &Membership) {
        if !membership.members().is_empty() && !membership.is_member(self.local.node) {
            // The node was removed, and runs only until the members know that.
            return;
        }
        let is_seated = !membership.members().is_empty() && self.identity.lock().is_seated();
        match &settings.cluster.start {
            // Only an operator has changed its seat since then.
            ClusterStart::Join { .. } if is_seated => {}
            ClusterStart::Join { address: Some(address), observer }
                if !is_granted(membership, &self.request(*observer)) =>
            {
                self.by_settings = Some((address.clone(), *observer));
            }
            ClusterStart::Join { address: None, .. } if membership.members().is_empty() => {
                tracing::info!("this node belongs to no cluster yet: warlock-admin join HOST:PORT");
            }
            ClusterStart::Members | ClusterStart::Bootstrap | ClusterStart::Join { .. } => {}
        }
    }

    /// Joins as the settings say, and then at each request of an operator. Never returns while the
    /// node runs.
    pub(crate) async fn run(
        mut self,
        keeper: Rc<PolicyKeeper>,
        mut operators: UnboundedReceiver<(String, bool)>,
    ) {
        if let Some(members) = admission::members() {
            return admission::seek(&self, &keeper, &members).await;
        }
        let router = keeper.router();
        let mut is_by_settings = self.by_settings.is_some();
        let mut order = match self.by_settings.take() {
            Some(order) => Some(order),
            None => operators.recv().await,
        };
        while let Some((address, observer)) = order {
            let request = self.request(observer);
            // An earlier address may have been wrong, also that of the settings.
            order = tokio::select! {
                newer = operators.recv() => newer,
                joined = self.join(&keeper, &request, &address) => {
                    match joined {
                        Err(reason) if is_by_settings => {
                            return router.fail(Fatal::NotAdmitted(reason.to_string()));
                        }
                        Err(reason) => {
                            tracing::error!(member = %address, %reason, "cannot join the cluster");
                            // In the form of a reply, by which `warlock-admin join` knows it.
                            let code = ErrorCode::NotAdmitted;
                            let told = Some(format!("REFUSED {reason} [{code}]"));
                            router.with_host(|host, now, _| host.note_obstacle(now, told));
                        }
                        Ok(()) => {}
                    }
                    operators.recv().await
                }
            };
            is_by_settings = false;
        }
    }

    fn request(&self, observer: bool) -> JoinRequest {
        let LocalIdentity { node, incarnation, .. } = self.local;
        let (address, credential) = (self.address.clone(), Credential::None { is_local: false });
        JoinRequest { node: Some(node), incarnation, address, observer, credential }
    }

    /// What this node can show. The token is read anew each time, so that it can come late.
    fn pass(&self) -> Result<Pass, String> {
        if let Some(key) = self.identity.lock().key() {
            return Ok(Pass::Key(key.clone()));
        }
        let Some(path) = &self.token_file else { return Ok(Pass::None) };
        read_join_token(path).map(Pass::Token).map_err(|error| error.to_string())
    }

    /// Asks the member at `target` once. An error is a reason to ask again.
    async fn ask(
        &self,
        router: &Router,
        target: &str,
        request: JoinRequest,
    ) -> Result<(JoinReply, Option<Admission>), String> {
        let (pass, seed) = (self.pass()?, self.identity.lock().seed().clone());
        let own = (&self.local, router.transport.credentials());
        match (newcomer::join(target, own, request, (seed, &pass)).await, pass) {
            (Err(error), Pass::Key(key)) if error.is_other_cluster() => {
                let why = format!("this node already belongs to the cluster {}", key.id);
                Ok((JoinReply::Refused(why), None))
            }
            (answer, _) => answer.map_err(|error| error.to_string()),
        }
    }

    /// Asks members until this node has the seat that it requests.
    async fn join(
        &self,
        keeper: &PolicyKeeper,
        request: &JoinRequest,
        address: &str,
    ) -> Result<(), AdmissionError> {
        let router = &keeper.router();
        let is_joining = |is| router.with_host(|host, now, _| host.note_joining(now, is));
        is_joining(!request.observer);
        let mut target = address.to_owned();
        let (mut told, mut logged) = (String::new(), BTreeSet::new());
        loop {
            let missed = router.transport.missed_voters();
            // A voter that cannot reach the others would enlarge the majority without helping it.
            // So would one that is about to refuse the cluster for its settings.
            let observer = request.observer || !missed.is_empty() || keeper.is_unsettled();
            let asked = JoinRequest { observer, ..request.clone() };
            let why = match self.ask(router, &target, asked).await {
                _ if target == self.address => ITSELF.to_owned(),
                Ok((JoinReply::Member(membership), key)) => {
                    self.enter(keeper, &membership, key).await?;
                    if is_granted(&membership, request) {
                        self.identity.lock().note_seated()?;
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
                        self.enter(keeper, &membership, key).await?;
                    }
                    reason
                }
                Ok((JoinReply::Refused(reason), _)) => return Err(AdmissionError::Refused(reason)),
                Err(why) => {
                    target = self.next_target(&target, address);
                    why
                }
            };
            if why != told {
                // Two reasons may alternate, and the numbers in them may grow.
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

    /// Whom to ask after `failed`. The member at `named` may have left since the admission.
    fn next_target(&self, failed: &str, named: &str) -> String {
        let mut known = self.known.borrow_mut();
        if failed != named || known.is_empty() {
            return named.to_owned();
        }
        known.rotate_left(1);
        known[0].clone()
    }

    fn learn(&self, membership: &Membership) {
        let others = membership.members().iter().filter(|it| it.address != self.address);
        self.known.replace(others.map(|it| it.address.clone()).collect());
    }

    /// Durably records that this node belongs to a cluster, as `node`.
    fn record(
        &self,
        keeper: &PolicyKeeper,
        node: NodeId,
        admission: Admission,
    ) -> Result<(), AdmissionError> {
        let (Admission { key, lineage, keys }, router) = (admission, keeper.router());
        let mut identity = self.identity.lock();
        match identity.key().map(|own| own.id) {
            Some(own) if own != key.id => Err(AdmissionError::OtherCluster(own)),
            Some(_) => Ok(()),
            None => {
                // With the admission on record, the node no longer asks for the keys.
                let keyring = router.transport.credentials().keyring();
                keys.map_or(Ok(()), |keys| keyring.adopt(&keys))?;
                keeper.record_admission()?;
                identity.record_admission(node, key.clone(), lineage.clone())?;
                // With a new id, the node talks to members only after its restart. A member that
                // still dials the former owner of the old id could send it a view from before its
                // admission.
                if node == self.local.node {
                    router.boots.inherit(lineage);
                    router.set_key(key);
                }
                Ok(())
            }
        }
    }

    /// Once `membership` includes this node, records the admission and tells the roles.
    async fn enter(
        &self,
        keeper: &PolicyKeeper,
        membership: &Membership,
        key: Option<Admission>,
    ) -> Result<(), AdmissionError> {
        let LocalIdentity { node: requested, incarnation, .. } = self.local;
        let Some((node, key)) = membership.node_of(incarnation).zip(key) else { return Ok(()) };
        self.record(keeper, node, key)?;
        self.learn(membership);
        let router = keeper.router();
        if node != requested {
            // The roles were created with the requested id.
            tracing::warn!(
                "{requested} is or was the id of another node: this node becomes {node}"
            );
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

/// Whether the node has the seat that it requests.
pub(super) fn is_granted(membership: &Membership, request: &JoinRequest) -> bool {
    let known = membership.node_of(request.incarnation).and_then(|node| membership.member(node));
    let seat = known.map(|member| member.seat);
    match request.observer {
        true => seat.is_some(),
        false => seat == Some(Seat::Voter) && !membership.is_transitional(),
    }
}
