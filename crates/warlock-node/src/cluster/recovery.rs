//! Opens a data directory, and recovers from it the states that the roles start from.

pub(super) mod state;

use std::collections::BTreeMap;

use warlock_paxos::{
    AcceptorState, BootReport, FeatureVersion, Incarnation, LeaderState, LogTime, Membership,
    Memory, NodeId, PValue, Record, ReplicaState, Slot, Span, View, mutant,
};
use warlock_resp::RequestSpans;
use warlock_store::{Applier, Backend, DiskOptions, Reader};
use warlock_wal::{
    BatchReader, Disk, FoundLog, Identity, Recovered, Replay, Secret, SnapshotError, Snapshots,
    StoredPValue, Wal, WalError, WalOptions,
};

use self::state::{kept, move_out, read_state};
use crate::access::logins::Logins;
use crate::access::restrictions::Restrictions;
use crate::cluster::after_gap::AfterGap;
use crate::cluster::error::RecoveryError;
use crate::cluster::proof::incarnation_of;
use crate::limits::SEQUENCE_BITS;

/// The settings for opening a data directory.
#[derive(Clone, Debug)]
pub struct RecoveryOptions<'a> {
    /// Name of the cluster; another one on disk is refused.
    pub cluster: &'a str,
    /// The node; another one on disk is refused.
    pub node: NodeId,
    /// Length of a log file, in bytes.
    pub segment_bytes: u64,
    /// Parts of the state machine that are locked alone; a power of two, the same on all nodes.
    pub shards: usize,
    /// What keeps the data.
    pub backend: Backend,
    /// The engine of an earlier start, if this one has none. [`Recovery::run`] moves its data out.
    pub former: Option<DiskOptions>,
    /// Becomes the seed of a directory that is new (P7): random, never given twice.
    pub seed: Secret,
    /// Random bits that differ from start to start.
    pub entropy: u64,
    /// For how long this start grants a lease, until it records another length.
    pub grant: Span,
    /// The newest feature version that this program supports.
    pub feature_version: FeatureVersion,
    /// A random number of the present start of the machine; 0 if nobody knows it.
    pub boot: u128,
    /// Whether a sync of the disk is one: if not, what was written is lost with the power.
    pub syncs: bool,
    /// Runs its argument on one or more threads and waits for all, to restore a large snapshot.
    pub crew: fn(&(dyn Fn() + Sync)),
}

impl RecoveryOptions<'_> {
    /// An empty state machine that can read whatever an engine holds.
    pub(crate) fn with_any_engine(&self) -> Applier {
        let backend = self.former.clone().map_or_else(|| self.backend.clone(), Backend::Disk);
        warlock_store::with_backend(self.shards, backend).0
    }
}

/// The states that the roles start from.
#[derive(Debug)]
pub struct RoleStates {
    /// What the acceptor starts from.
    pub acceptor: AcceptorState,
    /// What the leader starts from.
    pub leader: LeaderState,
    /// What the replica starts from.
    pub replica: ReplicaState,
    /// What the log holds above the snapshot, in bytes.
    pub log_bytes: u64,
    /// The decided batches that neither the roles nor the replay have.
    pub after_gap: AfterGap,
}

/// A data directory that was read and is ready to be written.
#[derive(Debug)]
pub struct Recovery<D: Disk> {
    /// The log, open for appending.
    pub wal: Wal<D>,
    /// The snapshot files.
    pub snapshots: Snapshots<D>,
    /// The state machine, at the newest snapshot: the roles hand it the batches of the log.
    pub applier: Applier,
    /// The same state machine, for readers.
    pub reader: Reader,
    /// What the roles start from.
    pub roles: RoleStates,
    /// The batches for [`Replica::start`](warlock_paxos::Replica::start).
    pub replay: Replay<D>,
    /// Log time of the newest snapshot.
    pub log_time: LogTime,
    /// Log time of the last batch on disk: until then at least the cluster has worked.
    pub last_time: LogTime,
    /// What the log on disk will demand of clients.
    restrictions: Restrictions,
    /// Every slot below is on disk, decided or not.
    pub recorded: Slot,
    /// The first slot of the log on disk; above what is applied if the snapshot is unreadable.
    pub log_start: Slot,
    /// Where the node could recover from without its newest snapshot: an older one, or the start.
    pub fallback: Option<Slot>,
    /// Its engine, if it has one, holds every slot below.
    pub kept: Slot,
    /// The newest membership known to be in force; `None` if the node belongs to no cluster yet.
    pub membership: Option<Membership>,
    /// Which data directory this is (P7).
    pub incarnation: Incarnation,
    /// Its starts, this one included, and what it had on disk then.
    pub life: BootReport,
    /// The identity file, which also remembers the data directories of peers.
    pub identity: Identity<D>,
}

impl<D: Disk> Recovery<D> {
    /// What the node knows about logins before it has replayed its log.
    #[must_use]
    pub fn logins(&self) -> Logins {
        Logins::new(self.restrictions, self.roles.acceptor.decided > Slot::FIRST)
    }

    /// Discards the state in the data directory, so that the node fetches all of it from its peers.
    /// Returns whether it did. The acceptor state stays, so the node keeps voting under its id
    /// (P7). The slots `below` must be durable on enough other nodes; later slots stay in the log.
    /// If a snapshot has replaced some of those meanwhile, nothing is discarded.
    ///
    /// An interruption leaves a part of the previous state.
    pub fn forget(
        disk: D,
        options: &RecoveryOptions<'_>,
        below: Slot,
    ) -> Result<bool, RecoveryError> {
        let Some(identity) = own_identity(&disk, options)? else { return Ok(false) };
        let wal_options = wal_options(options, Some(&identity));
        let applier = options.with_any_engine();
        let kept = kept(&applier, identity.incarnation())?;
        let found = FoundLog::read_beside(disk.clone(), wal_options, &[], kept)?;
        let recovered = found.recovered();
        let covered = recovered.snapshot.as_ref().map_or(Slot::FIRST, |meta| meta.slot);
        // Others count on what it has, and after a loss it does not know all of that itself.
        if below < recovered.floor.max(covered) || recovered.state_lost {
            return Ok(false);
        }
        let (mut wal, recovered) = found.open().map_err(WalError::Io)?;
        // In this order: what no snapshot covers is unknown then, and never taken for empty.
        let below = below.min(recovered.decided);
        wal.truncate_below(below)?;
        wal.sync()?;
        applier.engine().forget().map_err(|error| RecoveryError::Engine(error.to_string()))?;
        Snapshots::new(disk).remove_all()?;
        Ok(true)
    }

    /// Whether the engine has data that is nowhere else: the node is a quorum by itself, and its
    /// log does not continue from a snapshot. Changes nothing.
    pub fn needs_engine(disk: &D, options: &RecoveryOptions<'_>) -> Result<bool, RecoveryError> {
        let Some(identity) = own_identity(disk, options)? else { return Ok(false) };
        let found = FoundLog::read(disk.clone(), wal_options(options, Some(&identity)), &[])?;
        let recovered = found.recovered();
        let covered = recovered.snapshot.as_ref().map_or(Slot::FIRST, |meta| meta.slot);
        let membership = known_membership(recovered)?;
        Ok(covered < recovered.floor && is_alone(identity.node(), membership.as_ref()))
    }

    /// Whether the node is a quorum by itself, so that no peer need have its data.
    #[must_use]
    pub fn is_alone(&self) -> bool {
        is_alone(self.identity.node(), self.membership.as_ref())
    }

    /// Reads the data directory on `disk`, or initializes it if it is empty. A refusal leaves the
    /// directory unchanged, so the next start is refused too.
    pub fn run(disk: D, options: &RecoveryOptions<'_>) -> Result<Self, RecoveryError> {
        let known = own_identity(&disk, options)?;
        // The cluster may have given it another id than the settings wish.
        let node = known.as_ref().map_or(options.node, Identity::node);
        let incarnation =
            known.as_ref().map_or(incarnation_of(&options.seed), Identity::incarnation);
        let wal_options = wal_options(options, known.as_ref());
        if options.former.is_some() {
            move_out(options.with_any_engine(), incarnation, &Snapshots::new(disk.clone()))?;
        }
        let (mut applier, reader) =
            warlock_store::with_backend(options.shards, options.backend.clone());
        let (found, kept) = read_state(&disk, options, (wal_options, incarnation), &mut applier)?;
        let membership = known_membership(found.recovered())?;
        for note in &found.recovered().notes {
            tracing::warn!(%note, "found while reading the log");
        }
        refuse_alone(node, membership.as_ref(), found.recovered())?;
        // From here on the disk is written to, and nothing but the disk can be a reason to stop.
        let seed = options.seed.clone();
        let snapshots = Snapshots::new(disk.clone());
        let create = || Identity::create(disk, options.cluster, options.node, incarnation, seed);
        let mut identity = known.map_or_else(create, Ok)?;
        let (mut wal, mut recovered) = open(found, &identity, membership.is_some())?;
        // Only now: a first start that ends before it has a log may make one the next time.
        let earlier_grant = identity.longest_grant();
        identity.record_boot(options.entropy, options.grant)?;
        if !options.syncs {
            // Peers will know this start, and take a directory without it for an older copy.
            snapshots.disk().sync_all()?;
        }
        let starts = identity.starts().count();
        // What a cluster was founded with is nothing that the log led to.
        let own = (starts > 1).then_some(node);
        begin_at_snapshot(&mut wal, &mut recovered, own)?;
        let fallback = fallback(&snapshots, &recovered, kept)?;
        let log_time = recovered.snapshot.as_ref().map_or(LogTime::ZERO, |meta| meta.log_time);
        let leader = LeaderState {
            ballot: recovered.ballot,
            applied: recovered.snapshot.as_ref().map_or(Slot::FIRST, |meta| meta.slot),
            log_time,
            noted: identity.notes().clocks,
            seed: salt(incarnation) ^ starts ^ options.entropy,
            feature_version: options.feature_version,
            state_lost: recovered.state_lost,
        };
        let mut batches = BatchReader::new(snapshots.disk().clone());
        let (restrictions, last_time) = survey(&recovered, &mut batches)?;
        let (roles, replay) =
            role_states(&recovered, batches, incarnation, starts, earlier_grant, leader)?;
        Ok(Self {
            life: life(&identity, &wal, &recovered),
            wal,
            snapshots,
            applier,
            reader,
            roles,
            replay,
            log_time,
            last_time: last_time.unwrap_or(log_time),
            restrictions,
            recorded: recovered.recorded(),
            log_start: recovered.floor,
            fallback,
            kept,
            membership,
            incarnation,
            identity,
        })
    }
}

/// The restrictions in the log, and the time of its last batch. Undecided batches count too: a node
/// may not have recorded a decision that was acknowledged.
fn survey<D: Disk>(
    recovered: &Recovered,
    batches: &mut BatchReader<D>,
) -> Result<(Restrictions, Option<LogTime>), WalError> {
    let (mut restrictions, mut spans) = (Restrictions::default(), RequestSpans::default());
    let mut last_time = None;
    for (slot, stored) in recovered.batches() {
        let batch = batches.read(stored)?;
        for proposal in batch.proposals() {
            restrictions.note(slot, &proposal.commands, &mut spans);
        }
        last_time = Some(batch.stamp().log_time);
    }
    Ok((restrictions, last_time))
}

/// What this start tells of itself.
fn life<D: Disk>(identity: &Identity<D>, wal: &Wal<D>, recovered: &Recovered) -> BootReport {
    let mut memory = wal.memory();
    recovered.snapshot.iter().for_each(|meta| memory.note_below(meta.slot));
    BootReport { starts: identity.starts().clone(), memory, state_lost: recovered.state_lost }
}

/// The identity of the directory; `None` if it is new.
pub(crate) fn own_identity<D: Disk>(
    disk: &D,
    options: &RecoveryOptions<'_>,
) -> Result<Option<Identity<D>>, RecoveryError> {
    let mut found = Identity::load(disk.clone())?;
    if let Some(identity) = &mut found {
        identity.expect(options.cluster, options.node)?;
        identity.complete_bootstrap()?;
    }
    Ok(found)
}

pub(crate) fn wal_options<D: Disk>(
    options: &RecoveryOptions<'_>,
    identity: Option<&Identity<D>>,
) -> WalOptions {
    WalOptions {
        segment_bytes: options.segment_bytes,
        salt: salt(identity.map_or(incarnation_of(&options.seed), Identity::incarnation)),
        salvages: false,
        may_create: identity.is_none_or(|identity| identity.starts().count() == 0),
        boot: options.boot,
        syncs: options.syncs,
    }
}

/// A part of the incarnation that no client can guess.
const fn salt(incarnation: Incarnation) -> u64 {
    let [a, b, c, d, e, f, g, h, ..] = incarnation.bits().to_le_bytes();
    u64::from_le_bytes([a, b, c, d, e, f, g, h])
}

/// The membership in force, as the disk knows it.
fn known_membership(recovered: &Recovered) -> Result<Option<Membership>, RecoveryError> {
    let known = recovered.membership.clone();
    let known = known.filter(|it| it.view > View::new(1) || !mutant!(FoundsBySettings));
    known.map(Membership::from_record).transpose().map_err(RecoveryError::from)
}

/// Opens the log for writing.
///
/// A node that never had a cluster has promised nothing, so it need not recover a lost acceptor
/// state. Otherwise an initial member would wait for all the others, and one that is gone would
/// stop the cluster.
fn open<D: Disk>(
    found: FoundLog<D>,
    identity: &Identity<D>,
    is_member: bool,
) -> Result<(Wal<D>, Recovered), RecoveryError> {
    let (mut wal, mut recovered) = found.open().map_err(WalError::Io)?;
    if recovered.state_lost && !is_member && identity.key().is_none() {
        let nothing = Memory { ballot: recovered.ballot, end: Slot::FIRST, reconfiguration: None };
        wal.append(&Record::Reminded(nothing));
        wal.sync()?;
        recovered.state_lost = false;
        recovered.unknown.clear();
    }
    Ok((wal, recovered))
}

fn is_alone(node: NodeId, membership: Option<&Membership>) -> bool {
    membership.is_some_and(|membership| membership.has_any_quorum(|it| it == node))
}

/// Refuses a log that has lost its end, if there is no other voter to recover that from.
fn refuse_alone(
    node: NodeId,
    membership: Option<&Membership>,
    recovered: &Recovered,
) -> Result<(), RecoveryError> {
    if !recovered.state_lost || !is_alone(node, membership) {
        return Ok(());
    }
    let notes: Vec<String> = recovered.notes.iter().map(ToString::to_string).collect();
    Err(RecoveryError::LogEndLost(notes.join("; ")))
}

/// Starts the log at the newest snapshot if it does not reach it: after a crash while installing a
/// peer's, or a power loss before the log was synced. Later writes would hide the gap.
fn begin_at_snapshot<D: Disk>(
    wal: &mut Wal<D>,
    recovered: &mut Recovered,
    own: Option<NodeId>,
) -> Result<(), RecoveryError> {
    let snapshot = recovered.snapshot.as_ref();
    let apart = snapshot.filter(|meta| Some(meta.node) != own || recovered.logged < meta.slot);
    if let Some(slot) = apart.map(|meta| meta.slot).filter(|slot| recovered.floor < *slot) {
        wal.truncate_below(slot)?;
        recovered.floor = slot;
    }
    Ok(())
}

/// Sets damaged snapshots aside, and returns where the node could recover without its newest one.
fn fallback<D: Disk>(
    snapshots: &Snapshots<D>,
    recovered: &Recovered,
    kept: Slot,
) -> Result<Option<Slot>, SnapshotError> {
    // A peer would be sent an older one in vain.
    if kept > Slot::FIRST {
        snapshots.drop_below(kept)?;
    }
    let covered = recovered.snapshot.as_ref().map_or(Slot::FIRST, |meta| meta.slot);
    let mut older = vec![Slot::FIRST];
    for slot in snapshots.slots()? {
        if slot < covered {
            older.push(slot);
        } else if slot > covered && covered >= recovered.floor {
            // It is newer than the newest good one. A needed one stays, for a retry or a repair.
            snapshots.set_aside(slot)?;
        }
    }
    // The way from there leads through the log.
    Ok(older.pop().filter(|slot| *slot >= recovered.floor))
}

/// Reads the batches at the end of the log. The earlier ones are left to the replay, or to
/// [`AfterGap`].
fn role_states<D: Disk>(
    recovered: &Recovered,
    mut batches: BatchReader<D>,
    incarnation: Incarnation,
    starts: u64,
    earlier_grant: Span,
    leader: LeaderState,
) -> Result<(RoleStates, Replay<D>), WalError> {
    let mut replayed = recovered.decided_batches();
    let log_bytes = replayed.values().map(|stored| stored.length as u64).sum();
    let end = AfterGap::end(recovered);
    let mut last = replayed.split_off(&end);
    let after_gap = AfterGap::new(replayed.split_off(&recovered.held));
    let (mut pvalues, mut decided) = (Vec::new(), BTreeMap::new());
    let undecided = recovered.undecided_pvalues().into_iter();
    for StoredPValue { ballot, slot, batch: stored } in undecided.filter(|it| it.slot >= end) {
        let batch = batches.read(stored)?;
        // Acceptor and replica share one copy.
        if last.get(&slot) == Some(&stored) {
            last.remove(&slot);
            decided.insert(slot, batch.clone());
        }
        pvalues.push(PValue { ballot, slot, batch });
    }
    for (slot, stored) in last {
        decided.insert(slot, batches.read(stored)?);
    }
    let acceptor = AcceptorState {
        ballot: recovered.ballot,
        pvalues,
        decided: recovered.held,
        unknown: AfterGap::unknown(recovered),
        known: recovered.decided,
        earlier_grant: (starts > 1).then_some(earlier_grant),
        incarnation,
        reconfiguration: recovered.reconfiguration.clone(),
        state_lost: recovered.state_lost,
    };
    let replica = ReplicaState {
        incarnation,
        first_sequence: (starts << SEQUENCE_BITS) + 1,
        snapshot: leader.applied,
        log_time: leader.log_time,
        decided,
    };
    let replay = batches.replay(replayed.into_values().collect());
    Ok((RoleStates { acceptor, leader, replica, log_bytes, after_gap }, replay))
}
