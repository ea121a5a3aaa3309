//! Shares the register of peers' boots (P7) between threads, and keeps it in the identity file.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use std::{io, mem};

use parking_lot::Mutex;
use tokio::sync::{Mutex as Turn, mpsc, oneshot};
use warlock_node::{LogThrottle, Rejection, StartRegister};
use warlock_paxos::{Boot, BootReport, Durable, Membership, Message, Met, NodeId, Span};
use warlock_wal::{ClusterId, ClusterKey, FsDisk, Identity, Lineage};

use super::PeerEvent;
use super::handshake::{FormerMember, Hello, Mismatch};
use crate::process::clock;

/// Pause after a failed attempt to record the longest grant.
const RECORD_AGAIN: Duration = Duration::from_secs(1);

/// The register of boots and the cluster's lineage, shared by all connections and the core.
pub struct BootBook {
    register: Mutex<StartRegister>,
    identity: Arc<Mutex<Identity<FsDisk>>>,
    /// Held while the file is written, so that a hung disk blocks at most one thread.
    turn: Arc<Turn<()>>,
    inbox: mpsc::UnboundedSender<PeerEvent>,
    /// Set while this boot is excluded from the cluster.
    is_out: AtomicBool,
    /// A sync of the identity file reaches the disk.
    syncs: bool,
    /// This node knows a master with a quorum.
    works: AtomicBool,
    /// Until when it did: a date, in microseconds.
    worked_until: AtomicU64,
    /// A copy of the identity's lineage: the identity stays locked while its disk hangs.
    lineage: Mutex<Lineage>,
    /// Members of former clusters that kept working after this one had started.
    rivals: Mutex<BTreeMap<NodeId, FormerMember>>,
}

impl BootBook {
    pub fn new(
        register: StartRegister,
        identity: Arc<Mutex<Identity<FsDisk>>>,
        inbox: mpsc::UnboundedSender<PeerEvent>,
    ) -> Self {
        let is_out = AtomicBool::new(register.is_barred());
        let (register, turn) = (Mutex::new(register), Arc::default());
        let lineage = Mutex::new(identity.lock().lineage().clone());
        Self {
            register,
            identity,
            turn,
            inbox,
            is_out,
            syncs: true,
            works: AtomicBool::new(false),
            worked_until: AtomicU64::new(0),
            lineage,
            rivals: Mutex::default(),
        }
    }

    /// Says whether a sync of the identity file reaches the disk.
    pub const fn syncing(mut self, syncs: bool) -> Self {
        self.syncs = syncs;
        self
    }

    /// The key of the cluster with this id, if it had ended when this one began with its state.
    pub(super) fn former(&self, id: Option<ClusterId>) -> Option<ClusterKey> {
        self.lineage.lock().ends().iter().find(|key| Some(key.id) == id).cloned()
    }

    pub fn lineage(&self) -> Lineage {
        self.lineage.lock().clone()
    }

    /// Adopts the lineage of the cluster that this node has joined.
    pub fn inherit(&self, lineage: Lineage) {
        *self.lineage.lock() = lineage;
    }

    /// Whether a node that probes for a former cluster has the same claim as this one.
    pub(super) fn is_sibling(&self, hello: &Hello) -> bool {
        hello.record.is_none() && hello.worked_until == self.lineage.lock().claim.since_micros
    }

    /// Decides whether the former cluster of this dialer has to end. It does not if it kept working
    /// after this cluster started and this node was always `alone`: then the recovery was a
    /// mistake.
    pub(super) fn ends(&self, hello: &Hello, alone: bool) -> bool {
        if !alone {
            return true;
        }
        let since_micros = self.lineage.lock().claim.since_micros;
        let Some(record) = hello.record.clone() else {
            // The dialer started another cluster from the same state. The later one wins.
            return since_micros >= hello.worked_until;
        };
        let former = FormerMember { worked_until: hello.worked_until, record };
        if !former.worked_after(since_micros) {
            return true;
        }
        self.rivals.lock().insert(hello.identity.node, former);
        false
    }

    /// Takes the members of former clusters that do not [end](Self::ends).
    pub fn take_rivals(&self) -> BTreeMap<NodeId, FormerMember> {
        mem::take(&mut *self.rivals.lock())
    }

    pub(super) fn worked_until(&self) -> u64 {
        self.worked_until.load(Ordering::Relaxed)
    }

    pub(super) fn works(&self) -> bool {
        self.works.load(Ordering::Relaxed)
    }

    /// Takes note of the date, if the cluster works now.
    pub fn note_work(&self, date_micros: Option<u64>) {
        self.works.store(date_micros.is_some(), Ordering::Relaxed);
        self.worked_until.fetch_max(date_micros.unwrap_or_default(), Ordering::Relaxed);
    }

    pub(super) fn report(&self) -> BootReport {
        self.register.lock().life()
    }

    pub(super) fn enter(&self, membership: &Membership) {
        self.register.lock().enter(clock::now(), membership);
    }

    pub(super) fn memory(&self, node: NodeId) -> Durable {
        self.register.lock().memory(node)
    }

    /// Whether this data directory is permanently excluded.
    pub(super) fn is_barred(&self) -> bool {
        self.register.lock().is_barred()
    }

    pub(super) fn is_out(&self) -> bool {
        self.is_out.load(Ordering::Relaxed)
    }

    pub(super) fn judge(&self, node: NodeId, life: &BootReport) -> Result<(), Rejection> {
        self.register.lock().judge(clock::now(), node, life)
    }

    /// Checks the boot of the node that answered at a member's address. [`Self::write`] must
    /// succeed before the first connection with that boot is used.
    pub(super) fn meet(
        &self,
        node: NodeId,
        boots: &BootReport,
        address: &str,
        before: &Durable,
    ) -> Result<(), Mismatch> {
        let met = self.register.lock().meet(clock::now(), node, boots, address, before);
        met.map_err(|rejection| Mismatch::Boot(rejection.misfit.told_by_others()))
    }

    /// Records a peer's verdict on this boot: `None` if the peer accepted it.
    pub(super) async fn note_rejection(self: &Arc<Self>, by: NodeId, rejection: Option<Rejection>) {
        self.register.lock().note_rejection(clock::now(), by, rejection);
        if let Err(error) = self.write().await {
            tracing::error!(%error, "cannot record the boots of other nodes in the identity file");
        }
    }

    /// Records that a peer has accepted this boot again, without waiting for the disk.
    pub(super) fn note_renewal(&self, by: NodeId) {
        self.register.lock().note_rejection(clock::now(), by, None);
    }

    /// Lets all writes wait, as a hung disk does, until the result is dropped.
    #[cfg(test)]
    pub(super) async fn hang(&self) -> tokio::sync::OwnedMutexGuard<()> {
        Arc::clone(&self.turn).lock_owned().await
    }

    /// Whether there are pending changes, and no write is in progress.
    pub(crate) fn wants_write(&self) -> bool {
        self.register.lock().has_news(clock::now()) && self.turn.try_lock().is_ok()
    }

    /// Writes pending changes to the identity file, and reports them for the peers.
    pub async fn write(self: &Arc<Self>) -> io::Result<()> {
        if !self.register.lock().has_news(clock::now()) {
            return Ok(());
        }
        self.in_turn(Self::write_now).await?;
        // The inbox is closed if the node is stopping.
        let _ = self.inbox.send(PeerEvent::Met);
        Ok(())
    }

    /// Durably records how long a grant of the lease can last (L2). Tries until it has succeeded.
    pub(crate) async fn record_grant(self: &Arc<Self>, grant: Span) {
        let record = move |book: &Self| {
            book.identity.lock().record_grant(grant, book.syncs).map_err(io::Error::other)
        };
        let mut complaints = LogThrottle::default();
        while let Err(error) = self.in_turn(record).await {
            if complaints.lasts(clock::now()) {
                tracing::error!(%error, "cannot record the new lease in the identity file");
            }
            tokio::time::sleep(RECORD_AGAIN).await;
        }
    }

    /// Runs `write` on its own thread: neither the core nor its shutdown may wait for a hung disk.
    async fn in_turn(
        self: &Arc<Self>,
        write: impl FnOnce(&Self) -> io::Result<()> + Send + 'static,
    ) -> io::Result<()> {
        let (turn, book) = (Arc::clone(&self.turn).lock_owned().await, Arc::clone(self));
        let (done, outcome) = oneshot::channel();
        std::thread::Builder::new().name("identity".to_owned()).spawn(move || {
            let _turn = turn;
            // The caller may have timed out.
            let _ = done.send(write(&book));
        })?;
        outcome.await.map_err(|_| io::Error::other("the identity was not written"))?
    }

    /// Writes down all that this node knows, as it is about to end.
    pub async fn conclude(self: &Arc<Self>) {
        self.register.lock().conclude(clock::now());
        if let Err(error) = self.write().await {
            tracing::warn!(%error, "cannot record the log positions of other nodes in the identity \
                                    file");
        }
    }

    fn write_now(&self) -> io::Result<()> {
        let mut identity = self.identity.lock();
        let notes = self.register.lock().notes();
        identity.remember(notes.clone()).map_err(io::Error::other)?;
        self.register.lock().recorded(clock::now(), &notes);
        Ok(())
    }

    /// Keeps the `messages` that the roles may see. Returns the peer's newest `Met`.
    pub fn admit(&self, from: NodeId, start: Boot, messages: &mut Vec<Message>) -> Option<Met> {
        let mut register = self.register.lock();
        let (now, takes) = (clock::now(), register.takes(from, start));
        let mut newest = None;
        messages.retain_mut(|message| {
            if let Message::Met(met) = message {
                newest = Some(mem::replace(met, Met { members: Vec::new() }));
                return false;
            }
            let counts = takes && register.believes(from, message);
            if counts {
                register.note(now, from, message);
            }
            counts
        });
        newest
    }

    /// Handles what a start of a peer said of others; then [`write`](Self::write) is due.
    pub(crate) fn handle_met(&self, from: NodeId, start: Boot, met: &Met) {
        self.register.lock().handle_met(clock::now(), from, start, met);
    }

    pub(crate) fn with_register<T>(&self, act: impl FnOnce(&mut StartRegister) -> T) -> T {
        act(&mut self.register.lock())
    }

    pub(crate) fn met(&self, to: NodeId) -> Message {
        Message::Met(self.register.lock().met(to))
    }

    /// Returns whether peers must be told again, and why this node is excluded, if it is.
    pub(crate) fn handle_tick(&self) -> (bool, Option<String>) {
        let mut register = self.register.lock();
        let tells = register.handle_tick(clock::now());
        let misfit = register.misfit().map(ToString::to_string);
        self.is_out.store(misfit.is_some(), Ordering::Relaxed);
        (tells, misfit)
    }

    /// Records what is durable on this node, before a peer is told.
    pub(crate) fn note_durable(&self, memory: &Durable) {
        self.register.lock().own_memory().raise(memory);
    }
}
