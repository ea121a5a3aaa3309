//! The address of a node that `warlock-admin init` or `join` has set up.
//!
//! The membership has it, and the settings only supply the first. While a move is not recorded yet,
//! the file `moves` has the new addresses. A sole voter serves only at its recorded address: nobody
//! else could notice that its machine was cloned.

use std::collections::BTreeMap;
use std::fs;
use std::net::{SocketAddr, ToSocketAddrs as _, UdpSocket};
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};
use warlock_node::access::opening::Until;
use warlock_node::{Fatal, Recovery, Shared};
use warlock_paxos::{Boot, Incarnation, Membership, NodeId};
use warlock_runtime::peer::HandshakeError;
use warlock_runtime::peer::request::probe_member;
use warlock_runtime::process::files::{PRIVATE, replace};
use warlock_runtime::runtime::local_identity;
use warlock_runtime::runtime::router::Router;
use warlock_settings::Settings;
use warlock_settings::files::{self, MachineFiles};
use warlock_settings::start::Start;
use warlock_wal::{ADDRESS_FILE, AnchoredPath, ClusterKey, FsDisk, MOVES_FILE};

/// The interval at which the membership is compared, and that for the files and the network.
const LOOK_PAUSE: Duration = Duration::from_millis(50);
const CHECK_PAUSE: Duration = Duration::from_secs(1);

/// The settings of a command that starts a new cluster. They may place it elsewhere, so the address
/// in the data directory counts only if theirs is stale.
pub(crate) fn unless_stale(settings: Settings, file: Option<&Path>) -> Settings {
    let files = MachineFiles::read(&settings, file);
    let recorded =
        Start::decide(&settings, &files).settings(settings.clone(), &files).peer.advertise;
    let mut settings = settings;
    let own = &settings.peer.advertise;
    if *own != recorded && is_local(own) == Some(false) && is_local(&recorded) == Some(true) {
        settings.move_to(&recorded);
    }
    settings
}

/// The moves that the membership lacks. Their file is removed once that of this node is `recorded`.
fn pending_moves(directory: &Path, node: NodeId, recorded: &str) -> BTreeMap<NodeId, String> {
    let mut moves = files::moves(directory);
    if moves.get(&node).is_some_and(|own| own == recorded) {
        // The next look tries again.
        let _ = fs::remove_file(directory.join(MOVES_FILE));
        moves.clear();
    }
    moves
}

/// Whether an interface of this machine has the address; `None` if its name does not resolve.
fn is_local(address: &str) -> Option<bool> {
    // The unit forbids listing the interfaces, and a system may allow binding to any address.
    let reaches_itself = |it: SocketAddr| {
        UdpSocket::bind((it.ip(), 0)).and_then(|socket| socket.connect(it)).is_ok()
    };
    Some(address.to_socket_addrs().ok()?.any(reaches_itself))
}

/// Restarts the node when its address changes, and closes a sole voter that is not at its address.
pub(crate) struct AddressKeeper {
    settings: Settings,
    directory: AnchoredPath,
    key: Option<ClusterKey>,
    boot: Option<Boot>,
    shared: Arc<Shared>,
}

impl AddressKeeper {
    /// Keeps a sole voter closed until the first check. Call it before the node has clients.
    pub(crate) fn new(
        settings: &Settings,
        recovery: &Recovery<FsDisk>,
        shared: &Arc<Shared>,
    ) -> Self {
        let keeper = Self {
            settings: settings.clone(),
            directory: recovery.identity.disk().path().clone(),
            key: recovery.identity.key().cloned(),
            boot: recovery.life.starts.newest(),
            shared: Arc::clone(shared),
        };
        if settings.peer.is_enrolled
            && recovery.membership.as_ref().is_some_and(|it| keeper.is_alone(it))
        {
            shared.opening.set_misplacement(Some(Until::Addressed { is_copy: false }));
        }
        keeper
    }

    pub(crate) async fn run(self, router: Rc<Router>) {
        let (node, mut seen, mut due) = (self.settings.node_id, String::new(), Instant::now());
        let mut until = None;
        loop {
            let membership = Arc::clone(&self.shared.membership.lock());
            let own = membership.member(node).map(|it| &it.address);
            if let Some(recorded) = own.filter(|it| **it != seen || due <= Instant::now()) {
                seen.clone_from(recorded);
                if self.has_moved(seen.clone()).await {
                    return router.fail(Fatal::Moved);
                }
                until = match self.is_alone(&membership) {
                    true => self.misplacement(&seen, until, &router).await,
                    false => None,
                };
                self.shared.opening.set_misplacement(until);
                due = Instant::now() + CHECK_PAUSE;
            }
            sleep(LOOK_PAUSE).await;
        }
    }

    fn is_alone(&self, membership: &Membership) -> bool {
        **membership.voters() == [self.settings.node_id]
    }

    /// Whether a start would now give the node other addresses.
    async fn has_moved(&self, recorded: String) -> bool {
        let (settings, directory) = (self.settings.clone(), self.directory.clone());
        let compare = move || {
            let moves = pending_moves(&directory, settings.node_id, &recorded);
            let is_new =
                |(node, address)| settings.cluster.initial_members.get(node) != Some(address);
            *moves.get(&settings.node_id).unwrap_or(&recorded) != settings.peer.advertise
                || moves.iter().any(is_new)
        };
        spawn_blocking(compare).await.unwrap_or(false)
    }

    /// Behind NAT the address is on no interface, and may be silent from here. So it is required
    /// only once it has been on an interface, or another node has answered there.
    async fn misplacement(
        &self,
        address: &str,
        before: Option<Until>,
        router: &Router,
    ) -> Option<Until> {
        let (path, wanted) = (self.directory.join(ADDRESS_FILE), address.to_owned());
        let look = {
            let (path, wanted) = (path.clone(), wanted.clone());
            move || (is_local(&wanted), fs::read_to_string(&path).is_ok_and(|it| it == wanted))
        };
        let (is_here, is_required) = spawn_blocking(look).await.unwrap_or_default();
        let until = match is_here {
            Some(true) => None,
            // A name server that is down proves nothing either.
            None => before,
            Some(false) => {
                let left = is_required.then_some(Until::Addressed { is_copy: false });
                self.probe(address, router).await.or(left)
            }
        };
        if !is_required && (is_here == Some(true) || until.is_some()) {
            let written = spawn_blocking(move || replace(&path, wanted.as_bytes(), PRIVATE)).await;
            if let Ok(Err(error)) = written {
                tracing::debug!(%error, "cannot note the address of this node");
            }
        }
        until
    }

    /// What follows if another node answers at the address.
    async fn probe(&self, address: &str, router: &Router) -> Option<Until> {
        let local = local_identity(&self.settings, Incarnation::new(1));
        match probe_member(address, &local, router.transport.credentials(), self.key.as_ref()?)
            .await
        {
            Ok(answer) if answer.boots.starts.newest() == self.boot => None,
            Ok(_) => Some(Until::Addressed { is_copy: true }),
            Err(HandshakeError::Refused(_) | HandshakeError::Declined(_)) => {
                Some(Until::Addressed { is_copy: false })
            }
            Err(_) => None,
        }
    }
}
