//! Runs this node's part in bootstrapping a cluster, and answers other initial members.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::sync::oneshot;
use tokio::time::{Instant, MissedTickBehavior, interval};
use warlock_node::{Bootstrap, BootstrapReply, Fatal, Statement};
use warlock_paxos::{InForce, Membership, Message, NodeId};
use warlock_runtime::peer::{self, HandshakeError, LocalIdentity};
use warlock_runtime::runtime::local_identity;
use warlock_runtime::runtime::router::Router;
use warlock_settings::Settings;
use warlock_wal::{FsDisk, Identity};

use super::bootstrap_policy::PolicyKeeper;
use super::join::AdmissionError;

/// The interval at which an initial member repeats its statement.
const PAUSE: Duration = Duration::from_millis(50);

/// The statement of another initial member, and where to send the reply.
pub(crate) type Stated = (Statement, oneshot::Sender<BootstrapReply>);

type Answered = (NodeId, Result<BootstrapReply, HandshakeError>);

/// Drives a [`Bootstrap`] with the network, the clock and the identity file.
pub(crate) struct Bootstrapper {
    bootstrap: Bootstrap,
    local: LocalIdentity,
    identity: Arc<Mutex<Identity<FsDisk>>>,
    router: Rc<Router>,
    keeper: Rc<PolicyKeeper>,
    /// Initial members with a request in flight.
    asked: BTreeSet<NodeId>,
    /// The last reported reason for waiting.
    obstacle: Option<String>,
    began: Instant,
}

impl Bootstrapper {
    pub(crate) fn new(
        settings: &Settings,
        bootstrap: Bootstrap,
        identity: Arc<Mutex<Identity<FsDisk>>>,
        keeper: Rc<PolicyKeeper>,
    ) -> Self {
        let (bootstrap, router) = (bootstrap.with_terms(keeper.terms()), keeper.router());
        let local = local_identity(settings, identity.lock().incarnation());
        let (asked, began) = (BTreeSet::new(), Instant::now());
        Self { bootstrap, local, identity, router, keeper, asked, obstacle: None, began }
    }

    /// Bootstraps the cluster if necessary, and answers statements for as long as the node runs.
    pub(crate) async fn run(mut self, statements: UnboundedReceiver<Stated>) {
        if let Err(error) = self.serve(statements).await {
            self.router.fail(Fatal::NotAdmitted(error.to_string()));
        }
    }

    async fn serve(&mut self, mut inbox: UnboundedReceiver<Stated>) -> Result<(), AdmissionError> {
        let (answered, mut answers) = unbounded_channel();
        let mut ticks = interval(PAUSE);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            if self.advance()? {
                self.broadcast(&answered);
            }
            let is_pending = self.bootstrap.statement().is_some();
            tokio::select! {
                received = inbox.recv() => {
                    let Some((statement, reply)) = received else { return Ok(()) };
                    // A member that has stopped waiting repeats its statement.
                    let _ = reply.send(self.bootstrap.hear(statement));
                }
                Some((node, answer)) = answers.recv() => {
                    self.asked.remove(&node);
                    let answer = answer.map_err(|error| error.to_string());
                    self.bootstrap.answered(node, answer).map_err(AdmissionError::Refused)?;
                }
                _ = ticks.tick(), if is_pending => self.broadcast(&answered),
            }
        }
    }

    /// Takes the steps that are due. Returns whether this node's statement has changed.
    fn advance(&mut self) -> Result<bool, AdmissionError> {
        let mut has_news = false;
        // A node that has joined a cluster no longer bootstraps one.
        if let Some(key) = self.identity.lock().key()
            && !self.bootstrap.has_recorded()
        {
            self.bootstrap = Bootstrap::over(key.id);
        }
        let caller = self.router.transport.sought_by();
        if let Some(caller) = caller.filter(|_| self.identity.lock().key().is_none()) {
            // Recorded durably: the caller may be down when this node starts again.
            self.identity.lock().note_contested()?;
            self.bootstrap.sought(caller);
        }
        let patience =
            if self.bootstrap.is_alone() { peer::SEEK_TIME_MAX } else { peer::SEEK_TIME };
        if self.began.elapsed() >= patience {
            self.bootstrap.listened();
        }
        if let Some((key, first)) = self.bootstrap.due() {
            let membership = Membership::from_record(first.clone())
                .map_err(|error| AdmissionError::Refused(error.to_string()))?;
            // Nothing else waits for the disk before there is a cluster.
            self.keeper.record_founding(key.id.bits())?;
            self.identity.lock().record_founding(key.clone(), first)?;
            self.router.set_key(key.clone());
            self.bootstrap.recorded(key, membership);
            has_news = true;
        }
        if let Some(first) = self.bootstrap.enter() {
            tracing::info!(membership = %first, "the cluster is bootstrapped");
            let record = first.record().clone();
            self.router.receive(self.local.node, Message::InForce(InForce { record }));
        }
        let obstacle = self.bootstrap.obstacle();
        if obstacle != self.obstacle {
            obstacle.iter().for_each(|obstacle| tracing::info!("{obstacle}"));
            self.obstacle.clone_from(&obstacle);
            self.router.with_host(|host, now, _| host.note_obstacle(now, obstacle));
        }
        Ok(has_news)
    }

    /// Sends this node's statement to all other initial members.
    fn broadcast(&mut self, answered: &UnboundedSender<Answered>) {
        let Some(statement) = self.bootstrap.statement() else { return };
        for (node, address) in self.bootstrap.others() {
            if !self.asked.insert(node) {
                continue;
            }
            let (local, statement) = (self.local.clone(), statement.clone());
            let (address, answered) = (address.to_owned(), answered.clone());
            let credentials = self.router.transport.credentials().clone();
            tokio::task::spawn_local(async move {
                let answer =
                    peer::newcomer::bootstrap(&address, (&local, &credentials), statement).await;
                // Nobody waits for it if the node is stopping.
                let _ = answered.send((node, answer));
            });
        }
    }
}
