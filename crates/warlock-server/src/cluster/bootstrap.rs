//! Has this node take its part in the founding of its cluster, and answer those that found one.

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
use warlock_wal::{FsDisk, Identity};

use crate::peer::{self, LocalIdentity};
use crate::runtime::router::Router;

/// Pause before a founder says again what it has to say.
const PAUSE: Duration = Duration::from_millis(50);

/// What another founder says, and who waits for the answer.
pub(crate) type Said = (Statement, oneshot::Sender<BootstrapReply>);

/// The answer of another founder, or why there is none.
type Answered = (NodeId, Result<BootstrapReply, String>);

/// The part of this node, with what it needs for it.
pub(crate) struct Founder {
    founding: Bootstrap,
    local: LocalIdentity,
    identity: Arc<Mutex<Identity<FsDisk>>>,
    router: Rc<Router>,
    /// Founders that were told something and have not answered yet.
    asked: BTreeSet<NodeId>,
    /// What the operator was told last.
    obstacle: Option<String>,
    began: Instant,
}

impl Founder {
    pub(crate) fn new(
        founding: Bootstrap,
        local: LocalIdentity,
        identity: Arc<Mutex<Identity<FsDisk>>>,
        router: Rc<Router>,
    ) -> Self {
        let (asked, began) = (BTreeSet::new(), Instant::now());
        Self { founding, local, identity, router, asked, obstacle: None, began }
    }

    /// Founds the cluster if that is due, and answers founders for as long as the node runs.
    pub(crate) async fn run(mut self, said: UnboundedReceiver<Said>) {
        if let Err(reason) = self.found(said).await {
            self.router.fail(Fatal::NotAdmitted(reason));
        }
    }

    async fn found(&mut self, mut said: UnboundedReceiver<Said>) -> Result<(), String> {
        let (answered, mut answers) = unbounded_channel();
        let mut ticks = interval(PAUSE);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            if self.go_on()? {
                self.state(&answered);
            }
            tokio::select! {
                said = said.recv() => {
                    let Some((statement, reply)) = said else { return Ok(()) };
                    // Who does not wait any more says it again.
                    let _ = reply.send(self.founding.hear(statement));
                }
                Some((node, answer)) = answers.recv() => {
                    self.asked.remove(&node);
                    self.founding.answered(node, answer)?;
                }
                _ = ticks.tick(), if self.founding.statement().is_some() => self.state(&answered),
            }
        }
    }

    fn belongs(&self) -> bool {
        self.identity.lock().key().is_some()
    }

    /// Does what is due; says whether others should hear of it.
    fn go_on(&mut self) -> Result<bool, String> {
        let mut has_news = false;
        // A node that has joined a cluster founds none any more.
        if let Some(key) = self.identity.lock().key()
            && !self.founding.has_recorded()
        {
            self.founding = Bootstrap::over(key.id);
        }
        if let Some(caller) = self.router.transport.sought_by().filter(|_| !self.belongs()) {
            // Once it is down nobody calls, and this node may have been started again.
            self.identity.lock().note_contested().map_err(|error| error.to_string())?;
            self.founding.sought(caller);
        }
        let patience = if self.founding.is_alone() { peer::SEEK_TIME_MAX } else { peer::SEEK_TIME };
        if self.began.elapsed() >= patience {
            self.founding.listened();
        }
        if let Some((key, first)) = self.founding.due() {
            let membership =
                Membership::from_record(first.clone()).map_err(|error| error.to_string())?;
            // Nothing else waits for the disk before there is a cluster.
            let recorded = self.identity.lock().record_founding(key.clone(), first);
            recorded.map_err(|error| error.to_string())?;
            self.router.transport.belong(key.clone());
            self.founding.recorded(key, membership);
            has_news = true;
        }
        if let Some(first) = self.founding.enter() {
            tracing::info!(membership = %first, "the cluster is founded");
            let record = first.record().clone();
            self.router.receive(self.local.node, Message::InForce(InForce { record }));
        }
        let obstacle = self.founding.obstacle();
        if obstacle != self.obstacle {
            obstacle.iter().for_each(|obstacle| tracing::info!("{obstacle}"));
            self.obstacle.clone_from(&obstacle);
            self.router.with_host(|host, now, _| host.note_obstacle(now, obstacle));
        }
        Ok(has_news)
    }

    /// Says to all other founders what there is to say.
    fn state(&mut self, answered: &UnboundedSender<Answered>) {
        let Some(statement) = self.founding.statement() else { return };
        for (node, address) in self.founding.others() {
            if !self.asked.insert(node) {
                continue;
            }
            let (local, statement) = (self.local.clone(), statement.clone());
            let (address, answered) = (address.to_owned(), answered.clone());
            tokio::task::spawn_local(async move {
                let answer = peer::state(&address, &local, statement).await;
                // Nobody waits for it if the node is stopping.
                let _ = answered.send((node, answer));
            });
        }
    }
}
