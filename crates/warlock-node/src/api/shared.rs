//! The state of a node that its workers read directly, without a message to the core.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use parking_lot::{Mutex, RwLock};
use warlock_paxos::limits::DATE_DRIFT_MICROS;
use warlock_paxos::{Instant, LogTime, Membership, Run, Slot, Span, Timing, mutant};
use warlock_store::access::Act;
use warlock_store::entry::{Arrival, ConnectionId};
use warlock_store::{ClockFreeReads, FEATURE_FLOOR, FEATURE_VERSION, Reader};
use warlock_wal::ClusterId;

use super::read_proof::ReadProof;
use super::readiness::Readiness;
use crate::access::logins::Logins;
use crate::access::opening::{Closure, Opening};
use crate::access::openness::{Exposure, Openness, Port};
use crate::access::secrets::Secrets;
use crate::access::status::CertificateNotice;
use crate::scheduler::Scheduler;
use crate::scheduler::stalls::Stalls;
use crate::scheduler::window::PaceCell;
use crate::statistics::counters::Counters;
use crate::statistics::report::Report;
use crate::status::{EtcdStatus, RollbackStatus, Status};

/// The master lease (L3) or a read lease, as workers see it.
///
/// Holds the end of the lease while reads may be served under it, and zero otherwise.
#[derive(Debug, Default)]
pub struct LeaseCell {
    /// How long a lease is.
    pub length: LeaseLength,
    end: AtomicU64,
}

/// Proof that this node held the lease when it was made; good for one read.
#[derive(Debug)]
pub struct LeaseHeld<'a> {
    _cell: &'a LeaseCell,
}

impl<'a> LeaseHeld<'a> {
    const fn assertion(cell: &'a LeaseCell) -> Self {
        Self { _cell: cell }
    }
}

impl LeaseCell {
    /// The only place where a lease proof is made: compares the clock with the end of the lease.
    #[must_use]
    pub fn held(&self, clock: impl FnOnce() -> Instant) -> Option<LeaseHeld<'_>> {
        // The clock is read after the end: a lease that ran out in between is seen as run out.
        let end = self.end.load(Ordering::Acquire);
        (end != 0 && (clock().nanos() < end || mutant!(ExpiryByTimer)))
            .then(|| LeaseHeld::assertion(self))
    }

    /// Publishes the end of the lease, or that there is none to serve reads under.
    pub fn publish(&self, end: Option<Instant>) {
        self.end.store(end.map_or(0, Instant::nanos), Ordering::Release);
    }
}

/// What the core and the workers tell each other about the length of the lease.
#[derive(Debug)]
pub struct LeaseLength {
    in_force: AtomicU64,
    requested: Mutex<Option<Span>>,
}

impl Default for LeaseLength {
    fn default() -> Self {
        let in_force = AtomicU64::new(Timing::DEFAULT.lease().nanos());
        Self { in_force, requested: Mutex::default() }
    }
}

impl LeaseLength {
    /// The length that is in force on this node.
    #[must_use]
    pub fn in_force(&self) -> Span {
        Span::from_nanos(self.in_force.load(Ordering::Relaxed))
    }

    pub(crate) fn publish(&self, length: Span) {
        self.in_force.store(length.nanos(), Ordering::Relaxed);
    }

    /// Records that an operator is setting this length. The log may need it to get a master.
    pub(crate) fn request(&self, length: Span) {
        *self.requested.lock() = Some(length);
    }

    pub(crate) fn take_request(&self) -> Option<Span> {
        self.requested.lock().take()
    }
}

/// Until when this node was the master.
#[derive(Debug, Default)]
pub(crate) struct Mastership {
    /// Zero if it never was, and `u64::MAX` while it is.
    end_ns: AtomicU64,
}

impl Mastership {
    /// Records whether the node is the master from `now` on. Only the host calls it.
    pub(crate) fn publish(&self, now: Instant, is_master: bool) {
        if is_master {
            self.end_ns.store(u64::MAX, Ordering::Release);
        } else if self.end_ns.load(Ordering::Relaxed) == u64::MAX {
            self.end_ns.store(now.nanos(), Ordering::Release);
        }
    }

    /// Whether the node has been the master at any time after `start`.
    pub(crate) fn held_after(&self, start: Instant) -> bool {
        self.end_ns.load(Ordering::Acquire) > start.nanos()
    }
}

/// How fresh the state of this node is known to be.
#[derive(Debug, Default)]
pub struct Freshness {
    confirmed: AtomicU64,
    /// A connection that has overlapped with it does not settle for a recent state.
    pub(crate) mastership: Mastership,
}

impl Freshness {
    /// A master confirmed, to a question asked at this moment, what the state has caught up with
    /// since: nothing that was acknowledged before the moment is missing.
    pub fn note(&self, asked: Instant) {
        self.confirmed.fetch_max(asked.nanos(), Ordering::AcqRel);
    }

    /// Whether the state was fresh at some moment within `bound` before now.
    #[must_use]
    pub fn within(&self, bound: Span, clock: impl FnOnce() -> Instant) -> bool {
        // The clock is read after the moment: it can only look older than it is.
        let confirmed = self.confirmed.load(Ordering::Acquire);
        confirmed != 0 && clock().since(Instant::from_nanos(confirmed)) <= bound
    }
}

/// The log clock as workers see it: the last anchor, and how long ago that was.
#[derive(Debug, Default)]
pub struct LogClockCell {
    anchor: RwLock<Option<(LogTime, Instant)>>,
}

impl LogClockCell {
    /// The estimate of the log time at `now`; `None` before this node has heard of any.
    #[must_use]
    pub fn at(&self, now: Instant) -> Option<LogTime> {
        let (time, at) = (*self.anchor.read())?;
        Some(time.after(now.since(at)))
    }

    /// Forgets what was heard before this run began.
    pub(crate) fn leave(&self, run: Run) {
        let is_over = |(time, _): (LogTime, Instant)| time.run() < run;
        if self.anchor.read().is_some_and(is_over) {
            *self.anchor.write() = None;
        }
    }

    /// Moves the anchor.
    pub fn publish(&self, time: LogTime, at: Instant) {
        *self.anchor.write() = Some((time, at));
    }
}

/// Facts of this node that any thread may read.
#[derive(Debug)]
pub struct Shared {
    /// Whether local reads are linearizable now.
    pub lease: LeaseCell,
    /// Whether local reads are linearizable now, if no pending batch may change what they read.
    pub read_lease: LeaseCell,
    /// How fresh local reads without a lease are known to be.
    pub freshness: Freshness,
    /// Estimate of the log time.
    pub log_clock: LogClockCell,
    /// How far writes have to go.
    pub pace: PaceCell,
    /// Decides which requests wait before the log.
    pub scheduler: Scheduler,
    /// When the sockets of clients were left unread.
    pub stalls: Stalls,
    /// State machine, for readers.
    pub store: Reader,
    /// A hypervisor may pause this machine together with its clock, or that is unknown.
    pub can_clock_stop: bool,
    /// What `status`, `INFO` and `ROLE` show; replaced by the core a few times per second.
    pub status: Mutex<Arc<Status>>,
    /// The membership in force; replaced by the core when it changes.
    pub membership: Mutex<Arc<Membership>>,
    /// Set once the node belongs to a cluster.
    pub cluster: OnceLock<ClusterId>,
    /// The node has recovered from disk, gets on with what is decided, and its state is right.
    /// Otherwise commands wait, or get `-LOADING`.
    pub recovered: AtomicBool,
    /// Decides which requests wait for the node.
    pub readiness: Readiness,
    /// Somebody asked for a snapshot; the core takes it back when it begins one.
    pub snapshot_wanted: AtomicBool,
    /// The disks of so many voters are full that commands which need space are refused.
    pub lacks_room: AtomicBool,
    /// The node is stopping: no new connections, `/readyz` says no.
    pub stopping: AtomicBool,
    /// A client of this node has waited or listened since its start.
    pub has_audience: AtomicBool,
    /// Client connections that are told of maintenance.
    pub notified: AtomicU64,
    /// Client connections open now.
    pub connections: AtomicU64,
    /// Checks passwords, and counts denials.
    pub logins: Logins,
    /// What the host has counted.
    pub counters: Counters,
    /// The snapshots that this node took.
    pub snapshots: Mutex<SnapshotHistory>,
    /// How far back `recover --before` reaches, once the data directory has been looked through.
    pub rollback: Mutex<Option<RollbackStatus>>,
    /// Keeps the node closed until its state says who may use the cluster.
    pub opening: Opening,
    /// Set by a host that has a random source and private keys.
    pub secrets: OnceLock<Box<dyn Secrets>>,
    /// Set by a host that listens on sockets.
    pub exposure: OnceLock<Exposure>,
    /// Acts of this node that the core has not proposed yet.
    pub acts: Mutex<Vec<Act>>,
}

/// The snapshots that a node took since its start.
#[derive(Clone, Copy, Debug, Default)]
pub struct SnapshotHistory {
    /// When the one began that is being taken, and how many commands had been applied then.
    pub running: Option<(Instant, u64)>,
    /// When the last one was complete, and how long it took.
    pub last: Option<(Instant, Span)>,
    /// How many commands had been applied when the last one began.
    pub commands: u64,
    /// The last one could not be written.
    pub has_failed: bool,
}

impl Shared {
    /// The facts of a node that has not recovered yet and serves nobody.
    #[must_use]
    pub fn new(store: Reader, status: Status) -> Self {
        Self {
            lease: LeaseCell::default(),
            read_lease: LeaseCell::default(),
            freshness: Freshness::default(),
            log_clock: LogClockCell::default(),
            pace: PaceCell::default(),
            scheduler: Scheduler::default(),
            stalls: Stalls::default(),
            store,
            can_clock_stop: true,
            status: Mutex::new(Arc::new(status)),
            membership: Mutex::new(Arc::new(Membership::unknown())),
            cluster: OnceLock::new(),
            recovered: AtomicBool::new(false),
            readiness: Readiness::default(),
            snapshot_wanted: AtomicBool::new(false),
            lacks_room: AtomicBool::new(false),
            stopping: AtomicBool::new(false),
            has_audience: AtomicBool::new(false),
            notified: AtomicU64::new(0),
            connections: AtomicU64::new(0),
            logins: Logins::default(),
            counters: Counters::default(),
            snapshots: Mutex::default(),
            rollback: Mutex::default(),
            opening: Opening::default(),
            secrets: OnceLock::new(),
            exposure: OnceLock::new(),
            acts: Mutex::default(),
        }
    }

    /// Has the core propose an act of this node at its next tick, if the cluster has users. The act
    /// may be lost or applied late: the caller watches the state, and proposes it again.
    pub fn propose(&self, act: Act) {
        let mut acts = self.acts.lock();
        if !acts.contains(&act) {
            acts.push(act);
        }
    }

    /// Bytes that the data may take on this node.
    #[must_use]
    pub fn memory_max(&self) -> u64 {
        let own = || self.counters.activity.memory_max.load(Ordering::Relaxed);
        self.store.setting(|it| it.memory_max).unwrap_or_else(own)
    }

    /// The limit for reports: `None` if there is none.
    #[must_use]
    pub fn memory_limit(&self) -> Option<u64> {
        let own = self.counters.activity.memory_max.load(Ordering::Relaxed);
        self.store.setting(|it| it.memory_limit(own))
    }

    /// The cluster's date in microseconds, for reports. A node that has not heard the log clock
    /// yet gives the date of its newest batch.
    pub(crate) fn date_us(&self, now: Instant) -> u64 {
        let of_batch = || {
            self.store.clock().log_time_us.saturating_add_signed(self.store.clock().date_ahead_us)
        };
        self.log_clock.at(now).map_or_else(of_batch, LogTime::date_micros)
    }

    /// How long the oldest request for a lock has waited at `now`; zero if none does.
    #[must_use]
    pub fn longest_lock_wait(&self, now: Instant) -> Span {
        let estimate = self.log_clock.at(now).map_or(0, LogTime::micros);
        let now_ms = estimate.max(self.store.clock().log_time_us) / 1000;
        let since_ms = self.store.statistics().locks.waiting_since_ms.unwrap_or(now_ms);
        Span::from_millis(now_ms.saturating_sub(since_ms))
    }

    /// The locks and sessions of the cluster, with the locks and elections of etcd clients.
    #[must_use]
    pub fn lock_counts(&self) -> warlock_store::LockCounts {
        let mut counts = self.store.statistics().locks;
        let [held, waiting] = self.counters.activity.locks.etcd_counts();
        (counts.held, counts.waiting) = (counts.held + held, counts.waiting + waiting);
        counts
    }

    /// The cluster's date in milliseconds since the Unix epoch, as far as this node knows it.
    #[must_use]
    pub fn date_ms(&self, now: Instant) -> u64 {
        let estimate = self.log_clock.at(now).map(LogTime::date_micros);
        estimate.unwrap_or_else(|| self.store.clock().date_us()) / 1000
    }

    /// Where the gateway of each member listens, as far as the members have said. A first call
    /// makes the node ask them.
    #[must_use]
    pub fn gateways(&self, now: Instant) -> BTreeMap<u16, Option<SocketAddr>> {
        let activity = &self.counters.activity;
        let own = (self.status.lock().local, activity.gateway.get().copied());
        let peers = activity.peers.lock().want(now).into_iter();
        peers.map(|(node, report)| (node, report.gateway)).chain([own]).collect()
    }

    /// The address of each member's etcd API, as far as it is known, and the peers that have just
    /// confirmed theirs. The peers are asked again.
    pub fn etcd_addresses(&self, now: Instant) -> (BTreeMap<u16, String>, Vec<u16>) {
        let (activity, local) = (&self.counters.activity, self.status.lock().local);
        let mut peers = activity.peers.lock();
        let mut addresses = peers.etcd_addresses.clone();
        addresses.extend(activity.etcd.address.get().map(|own| (local, own.clone())));
        (addresses, peers.want(now).into_keys().collect())
    }

    /// The figures of the etcd API, if it is on or has been used.
    pub fn etcd_status(&self) -> Option<EtcdStatus> {
        let (counts, own) = (self.store.statistics().etcd, &self.counters.activity.etcd);
        let is_used =
            own.address.get().is_some() || counts.keys + counts.leases + counts.changes > 0;
        is_used.then(|| EtcdStatus {
            revision: counts.revision.max(1),
            compacted: counts.compacted,
            keys: counts.keys,
            leases: counts.leases,
            watches: own.watches.load(Ordering::Relaxed),
            history_bytes: counts.history_bytes,
            importing: counts.is_importing,
        })
    }

    /// What a stranger on the network can do with this node. Empty if it is closed.
    #[must_use]
    pub fn warnings(&self) -> Vec<&'static str> {
        self.exposure
            .get()
            .map(|it| Openness(&self.store.access()).warnings(it))
            .unwrap_or_default()
    }

    /// The certificates of this node that expire soon or have, and those that any node lacks.
    pub(crate) fn certificate_notices(&self, status: &Status) -> Vec<CertificateNotice> {
        let own = self.secrets.get().map(|it| it.certificate_notices()).unwrap_or_default();
        let is_needed = self.requires_own_certificate();
        let lacking = status.nodes.iter().filter(|it| is_needed && it.lacks_certificate);
        let lacking = lacking.map(|it| CertificateNotice {
            node: Some(it.id),
            kind: "tls.cert_file",
            is_unusable: true,
            message: "the cluster requires TLS, and the node has no certificate: set tls.cert_file"
                .to_owned(),
        });
        own.into_iter().chain(lacking).collect()
    }

    fn requires_own_certificate(&self) -> bool {
        let access = self.store.access();
        Openness(&access).tls_setting(Port::Clients).is_some() && !access.trust.has_keys()
    }

    /// Whether no client can connect over TCP, because it needs TLS and the node has none.
    pub(crate) fn lacks_required_certificate(&self) -> bool {
        self.requires_own_certificate()
            && self.secrets.get().is_some_and(|it| !it.has_own_certificate())
    }

    /// Whether the node has a certificate of the operator's own.
    pub(crate) fn has_own_certificate(&self) -> bool {
        self.secrets.get().is_some_and(|it| it.has_own_certificate())
    }

    /// Whom the node refuses because its state does not yet say who may use the cluster.
    #[inline]
    #[must_use]
    pub fn closure(&self) -> Option<Closure> {
        self.opening.closure(&self.store)
    }

    /// What a read rests on while this node is the master.
    #[inline]
    pub(crate) fn master_read_proof(&self) -> ReadProof {
        ReadProof::on_master(&self.store, self.can_clock_stop)
    }

    /// Whether this node is the master, and may read under its lease alone (L3).
    #[inline]
    pub(crate) fn reads_under_lease(&self, now: impl FnOnce() -> Instant) -> bool {
        self.master_read_proof() == ReadProof::Lease && self.lease.held(now).is_some()
    }

    /// Whether `READONLY` and read leases apply. Both are choices to trust a clock.
    #[inline]
    pub(crate) fn allows_trust_in_clocks(&self) -> bool {
        self.store.clock_free_reads() != ClockFreeReads::Yes
    }

    /// Whether the state is of a feature version under which this program serves nobody. An empty
    /// state is not: its first batch names the version.
    #[must_use]
    pub fn is_below_floor(&self) -> bool {
        // A batch publishes its version before its slot.
        self.store.next_slot() > Slot::FIRST.position()
            && self.store.feature_version() < FEATURE_FLOOR
    }

    /// The feature version that clients may use. The first batch of a new cluster puts the newest
    /// one into force.
    #[must_use]
    pub fn served_version(&self) -> u32 {
        let is_new = self.store.next_slot() == Slot::FIRST.position();
        if is_new { FEATURE_VERSION } else { self.store.feature_version() }
    }

    /// Whether the node has yet to replay an act that restricts its HTTP port.
    #[must_use]
    pub fn replays_http_policy(&self) -> bool {
        self.logins.restrictions.are_ahead_for_http(self.store.next_slot())
    }

    /// The secrets of the node, or the error reply.
    pub(crate) fn secrets(&self) -> Result<&dyn Secrets, &'static str> {
        self.secrets.get().map(Box::as_ref).ok_or("ERR this node has no source of secrets")
    }

    /// The log time in microseconds by which reads at `now` can tell that keys are due.
    ///
    /// The store derives the date from it, with the offset of its newest batch. So there is none
    /// from a jump of the date, as after an outage, until the batch that the master makes for it.
    pub(crate) fn log_time_for_reads(&self, now: Instant) -> Option<u64> {
        let time = self.log_clock.at(now)?;
        let jump = time.date_ahead().saturating_sub(self.store.clock().date_ahead_us);
        (jump < DATE_DRIFT_MICROS.cast_signed()).then_some(time.micros())
    }

    /// The arrival of a command that reached this node at `since`.
    pub(crate) fn arrival(
        &self,
        now: Instant,
        since: Instant,
        connection: ConnectionId,
    ) -> Arrival {
        let estimate = self.log_clock.at(now).map(LogTime::micros);
        let now_us = estimate.unwrap_or_else(|| self.store.clock().log_time_us);
        let log_time_us = now_us.saturating_sub(now.since(since).nanos() / 1000);
        Arrival { log_time_us, is_guess: estimate.is_none(), connection }
    }
}

impl Report {
    /// That of this node.
    pub(crate) fn of(shared: &Shared) -> Self {
        let (status, activity) = (shared.status.lock().clone(), &shared.counters.activity);
        let mut etcd_peers = activity.peers.lock().etcd_addresses.clone();
        etcd_peers
            .retain(|id, _| *id != status.local && status.nodes.iter().any(|it| it.id == *id));
        let round_trips = status.nodes.iter().filter_map(|it| Some((it.id, it.round_trip_ms?)));
        Self {
            survives: status.survives(),
            round_trip_ms: round_trips.filter(|(id, _)| *id != status.local).collect(),
            connections: shared.connections.load(Ordering::Relaxed),
            keys: shared.store.statistics().keys(),
            used_bytes: shared.store.used_bytes(),
            memory_max: shared.memory_limit().unwrap_or(0),
            gateway: activity.gateway.get().copied(),
            etcd: activity.etcd.address.get().cloned(),
            etcd_peers,
            etcd_watches: activity.etcd.watches.load(Ordering::Relaxed),
            rates: activity.history.lock().newest(),
            usage: Some(shared.usage_of_node().of_busiest()),
        }
    }
}
