//! From the data directory to the states that the roles start from.

use parking_lot::Mutex;
use warlock_paxos::{
    AcceptorState, BootReport, FeatureVersion, Incarnation, LeaderState, LogTime, Membership,
    Memory, NodeId, Record, ReplicaState, Slot, Span, View, mutant,
};
use warlock_store::{Applier, Backend, DiskOptions, Reader, RestoreError, SnapshotStep};
use warlock_wal::{
    Disk, FoundLog, Identity, Recovered, Secret, SnapshotError, SnapshotMeta, Snapshots, Wal,
    WalOptions,
};

use crate::api::limits::SEQUENCE_BITS;
use crate::apply::runner::outdated;
use crate::cluster::proof::incarnation_of;
use crate::snapshot::write_backs::decode_label;

/// What a data directory is opened with.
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
    /// The engine that an earlier start has used, if this one has none. What it holds becomes a
    /// snapshot, and it is of no use once the directory is [read](Recovery::run).
    pub former: Option<DiskOptions>,
    /// Becomes the seed of a directory that is new (P7): random, never given twice.
    pub seed: Secret,
    /// Random bits that differ from start to start.
    pub entropy: u64,
    /// For how long this start grants a lease.
    pub grant: Span,
    /// The newest feature version that this program supports.
    pub feature_version: FeatureVersion,
    /// A random number of the present start of the machine; 0 if nobody knows it.
    pub boot: u128,
    /// Whether a sync of the disk is one: if not, what was written is lost with the power.
    pub syncs: bool,
    /// Calls what it is given on as many threads as may help, at least once, and returns when all
    /// calls have: a large snapshot is restored by all of them.
    pub crew: fn(&(dyn Fn() + Sync)),
}

impl RecoveryOptions<'_> {
    /// An empty state machine that can read whatever an engine holds.
    pub(crate) fn with_any_engine(&self) -> Applier {
        let backend = self.former.clone().map_or_else(|| self.backend.clone(), Backend::Disk);
        warlock_store::with_backend(self.shards, backend).0
    }
}

/// What the roles start from.
#[derive(Debug)]
pub struct RoleStates {
    /// What the acceptor starts from.
    pub acceptor: AcceptorState,
    /// What the leader starts from.
    pub leader: LeaderState,
    /// What the replica starts from.
    pub replica: ReplicaState,
}

impl RoleStates {
    /// What the log holds above the snapshot, in bytes.
    #[must_use]
    pub fn log_bytes(&self) -> u64 {
        self.replica.decided.values().map(|batch| batch.as_bytes().len() as u64).sum()
    }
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
    /// Log time of the newest snapshot.
    pub log_time: LogTime,
    /// Log time of the last batch on disk: until then at least the cluster has worked.
    pub last_time: LogTime,
    /// Every slot below is on disk, decided or not.
    pub recorded: Slot,
    /// The log on disk counts from here on. If the snapshot that covers what is below cannot be
    /// read this is above what is applied.
    pub log_start: Slot,
    /// Should the newest snapshot be damaged, the node can go on from here by itself: there is an
    /// older one, or nothing is dropped yet.
    pub fallback: Option<Slot>,
    /// Its engine, if it has one, holds every slot below.
    pub kept: Slot,
    /// The newest membership that this node knows to be in force; `None` if it belongs
    /// to no cluster yet.
    pub membership: Option<Membership>,
    /// Which data directory this is (P7).
    pub incarnation: Incarnation,
    /// Its starts, this one included, and what it had on disk then.
    pub life: BootReport,
    /// The identity file, which also remembers the data directories of peers.
    pub identity: Identity<D>,
}

impl<D: Disk> Recovery<D> {
    /// Has the data directory on `disk` forget the state of the node, so that its peers have to
    /// tell it all of it; says whether it did. What it promised and accepted stays: it goes on
    /// voting under its name (P7). What is decided `below` must be durable with so many others that
    /// nobody needs this node for it; what comes after that stays in the log. If a snapshot took
    /// the place of some of that meanwhile, everything stays.
    ///
    /// A failure in between leaves a state that is a part of what it was.
    ///
    /// # Errors
    /// What is wrong with the directory and what to do, for the operator.
    pub fn forget(disk: D, options: &RecoveryOptions<'_>, below: Slot) -> Result<bool, String> {
        let Some(identity) = own_identity(&disk, options)? else { return Ok(false) };
        let wal_options = wal_options(options, Some(&identity));
        let applier = options.with_any_engine();
        let kept = kept(&applier, identity.incarnation())?;
        let found = FoundLog::read_beside(disk.clone(), wal_options, &[], kept);
        let found = found.map_err(|error| error.to_string())?;
        let recovered = found.recovered();
        let covered = recovered.snapshot.as_ref().map_or(Slot::FIRST, |meta| meta.slot);
        // Others count on what it has, and after a loss it does not know all of that itself.
        if below < recovered.floor.max(covered) || recovered.state_lost {
            return Ok(false);
        }
        let (mut wal, recovered) = found.open().map_err(|error| error.to_string())?;
        // In this order: what no snapshot covers is unknown then, and never taken for empty.
        let below = below.min(recovered.decided);
        wal.truncate_below(below).map_err(|error| error.to_string())?;
        wal.sync().map_err(|error| error.to_string())?;
        applier.forget_engine_state().map_err(|error| error.to_string())?;
        Snapshots::new(disk).remove_all().map_err(|error| error.to_string())?;
        Ok(true)
    }

    /// Reads the data directory on `disk`, and makes a new one if it is empty. Who is refused finds
    /// the directory as it was, and is refused again.
    ///
    /// # Errors
    /// What is wrong with the directory and what to do, for the operator.
    pub fn run(disk: D, options: &RecoveryOptions<'_>) -> Result<Self, String> {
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
        report(found.recovered());
        refuse_alone(node, membership.as_ref(), found.recovered())?;
        // From here on the disk is written to, and nothing but the disk can be a reason to stop.
        let seed = options.seed.clone();
        let snapshots = Snapshots::new(disk.clone());
        let create = || Identity::create(disk, options.cluster, options.node, incarnation, seed);
        let mut identity = known.map_or_else(create, Ok).map_err(|error| error.to_string())?;
        let (mut wal, mut recovered) = open(found, &identity, membership.is_some())?;
        // Only now: a first start that ends before it has a log may make one the next time.
        let earlier_grant = identity.longest_grant();
        let begun = identity.record_boot(options.entropy, options.grant);
        begun.map_err(|error| error.to_string())?;
        if !options.syncs {
            // Peers will know this start, and take a directory without it for an older copy.
            snapshots.disk().sync_all().map_err(|error| error.to_string())?;
        }
        let starts = identity.starts().count();
        // What a cluster was founded with is nothing that the log led to.
        let own = Some(node).filter(|_| starts > 1);
        begin_at_snapshot(&mut wal, &mut recovered, own)?;
        let fallback = fallback(&snapshots, &recovered, kept).map_err(|error| error.to_string())?;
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
        let roles = role_states(&recovered, incarnation, starts, earlier_grant, leader);
        let (recorded, log_start) = (recovered.recorded(), recovered.floor);
        Ok(Self {
            life: life(&identity, &wal, &recovered),
            wal,
            snapshots,
            applier,
            reader,
            roles,
            log_time,
            last_time: recovered.batches().pop_last().map_or(log_time, |it| it.1.stamp().log_time),
            recorded,
            log_start,
            fallback,
            kept,
            membership,
            incarnation,
            identity,
        })
    }
}

/// What this start tells of itself.
fn life<D: Disk>(identity: &Identity<D>, wal: &Wal<D>, recovered: &Recovered) -> BootReport {
    let mut memory = wal.memory();
    recovered.snapshot.iter().for_each(|meta| memory.note_below(meta.slot));
    BootReport { starts: identity.starts().clone(), memory, state_lost: recovered.state_lost }
}

/// Restores the newest good state, of a snapshot or of the engine, and reads the log behind it.
/// Says too below which slot the engine holds everything.
pub(crate) fn read_state<D: Disk>(
    disk: &D,
    options: &RecoveryOptions<'_>,
    (wal_options, incarnation): (WalOptions, Incarnation),
    applier: &mut Applier,
) -> Result<(FoundLog<D>, Slot), String> {
    let kept = kept(applier, incarnation)?;
    let below = kept.as_ref().map_or(Slot::FIRST, |meta| meta.slot);
    let snapshots = Snapshots::new(disk.clone());
    let mut distrusted = Vec::new();
    loop {
        let found = FoundLog::read_beside(disk.clone(), wal_options, &distrusted, kept.clone())
            .map_err(|error| error.to_string())?;
        let Some(meta) = &found.recovered().snapshot else { return Ok((found, below)) };
        // First, because a newer layout would look like damage.
        if meta.feature_version > options.feature_version {
            return Err(outdated(meta.feature_version, options.feature_version));
        }
        let restored = match Some(meta) == kept.as_ref() {
            true => resume(applier).map_err(Unrestored::Refused),
            false => restore(&snapshots, meta, applier, options.crew),
        };
        match restored {
            Ok(()) => return Ok((found, below)),
            Err(Unrestored::Refused(error)) => return Err(error),
            // An older one is as good, with the log or what peers tell.
            Err(Unrestored::Damaged(error)) => {
                tracing::error!(slot = %meta.slot, %error, "the snapshot cannot be restored");
                distrusted.push(meta.slot);
            }
        }
    }
}

/// The state that the engine holds. One of another directory, or cluster, is as good as none.
fn kept(applier: &Applier, incarnation: Incarnation) -> Result<Option<SnapshotMeta>, String> {
    let label = applier.engine_label().map_err(|error| format!("its engine: {error}"))?;
    Ok(label.and_then(|label| decode_label(&label, incarnation)))
}

fn resume(applier: &mut Applier) -> Result<(), String> {
    let restored = applier.engine_state().map_err(|error| format!("its engine: {error}"))?;
    drop(applier.install(restored));
    Ok(())
}

/// Makes a snapshot of what the engine holds, unless there is one that covers more.
fn move_out<D: Disk>(
    mut applier: Applier,
    incarnation: Incarnation,
    snapshots: &Snapshots<D>,
) -> Result<(), String> {
    let text = |error: SnapshotError| format!("cannot move the data out of its engine: {error}");
    let Some(meta) = kept(&applier, incarnation)? else { return Ok(()) };
    if snapshots.newest().map_err(text)?.snapshot.is_some_and(|newest| newest.slot > meta.slot) {
        return Ok(());
    }
    tracing::info!(slot = %meta.slot, "moving the data out of the engine");
    resume(&mut applier)?;
    let (mut stream, mut writer) = (applier.snapshot(), snapshots.begin(&meta).map_err(text)?);
    loop {
        match stream.step() {
            SnapshotStep::More => {}
            SnapshotStep::Chunk(chunk) => writer.write_chunk(&chunk).map_err(text)?,
            SnapshotStep::End => return writer.finish().map_err(text),
            SnapshotStep::Failed(error) => return Err(error),
            SnapshotStep::Inexact => return Err("its engine has lost some of the data".to_owned()),
        }
    }
}

/// The identity of the directory; `None` if it is new.
pub(crate) fn own_identity<D: Disk>(
    disk: &D,
    options: &RecoveryOptions<'_>,
) -> Result<Option<Identity<D>>, String> {
    let mut found = Identity::load(disk.clone()).map_err(|error| error.to_string())?;
    if let Some(identity) = &mut found {
        identity.expect(options.cluster, options.node).map_err(|error| error.to_string())?;
        identity.complete_bootstrap().map_err(|error| error.to_string())?;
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
fn known_membership(recovered: &Recovered) -> Result<Option<Membership>, String> {
    let known = recovered.membership.clone();
    let known = known.filter(|it| it.view > View::new(1) || !mutant!(FoundsBySettings));
    known.map(Membership::from_record).transpose().map_err(|error| error.to_string())
}

/// Logs what an operator should know.
fn report(recovered: &Recovered) {
    for note in &recovered.notes {
        tracing::warn!(%note, "found while reading the log");
    }
}

/// Opens the log for writing.
///
/// Who never had a cluster has promised nothing: whatever its log lost, nobody has to tell it. Else
/// a founder would wait for all the others, and one that is gone would stop the cluster.
fn open<D: Disk>(
    found: FoundLog<D>,
    identity: &Identity<D>,
    is_member: bool,
) -> Result<(Wal<D>, Recovered), String> {
    let (mut wal, mut recovered) = found.open().map_err(|error| error.to_string())?;
    if recovered.state_lost && !is_member && identity.key().is_none() {
        let nothing = Memory { ballot: recovered.ballot, end: Slot::FIRST, reconfiguration: None };
        wal.append(&Record::Reminded(nothing));
        wal.sync().map_err(|error| error.to_string())?;
        recovered.state_lost = false;
        recovered.unknown.clear();
    }
    Ok((wal, recovered))
}

/// Refuses a log that lost its end if there is nobody else who could tell what was in it.
fn refuse_alone(
    node: NodeId,
    membership: Option<&Membership>,
    recovered: &Recovered,
) -> Result<(), String> {
    let alone = membership.is_some_and(|membership| membership.has_any_quorum(|it| it == node));
    if !recovered.state_lost || !alone {
        return Ok(());
    }
    let notes: Vec<String> = recovered.notes.iter().map(ToString::to_string).collect();
    Err(format!(
        "what was written last is lost, and no other node has it: {}. Put the missing files back; \
         or go on without, with `warlockd recover`; or with a backup, in an empty directory, with \
         `warlockd restore`",
        notes.join("; ")
    ))
}

/// Why there is no state of a snapshot.
#[derive(Debug)]
enum Unrestored {
    /// It holds together, or nobody knows, and is not for this node: the node must not start.
    Refused(String),
    /// It is not what was written: as good as absent.
    Damaged(String),
}

impl From<SnapshotError> for Unrestored {
    fn from(error: SnapshotError) -> Self {
        let text = error.to_string();
        match matches!(error, SnapshotError::Damaged { .. } | SnapshotError::Absent { .. }) {
            true => Self::Damaged(text),
            false => Self::Refused(text),
        }
    }
}

impl From<RestoreError> for Unrestored {
    fn from(error: RestoreError) -> Self {
        match error {
            RestoreError::Version(_)
            | RestoreError::Foreign
            | RestoreError::OtherKind
            | RestoreError::Engine(_) => Self::Refused(error.to_string()),
            RestoreError::Malformed(_) | RestoreError::Incomplete | RestoreError::Digest => {
                Self::Damaged(error.to_string())
            }
        }
    }
}

/// Restores a snapshot: chunks are read and verified in order by whoever is free, and taken in by
/// all at the same time.
fn restore<D: Disk>(
    snapshots: &Snapshots<D>,
    meta: &SnapshotMeta,
    applier: &mut Applier,
    crew: fn(&(dyn Fn() + Sync)),
) -> Result<(), Unrestored> {
    let mut reader = snapshots.open(meta.slot)?;
    let restore = applier.restore();
    // The first chunk says what the others belong to.
    if let Some(chunk) = reader.next_chunk()? {
        restore.chunk(&chunk)?;
    }
    let reader = Mutex::new(reader);
    let problem = Mutex::new(None);
    crew(&|| {
        while problem.lock().is_none() {
            let chunk = reader.lock().next_chunk();
            let taken = match chunk {
                Ok(Some(chunk)) => restore.chunk(&chunk).map_err(Unrestored::from),
                Ok(None) => return,
                Err(error) => Err(error.into()),
            };
            if let Err(error) = taken {
                *problem.lock() = Some(error);
            }
        }
    });
    match problem.into_inner() {
        Some(error) => Err(error),
        None => {
            let restored = restore.finish()?;
            drop(applier.install(restored));
            Ok(())
        }
    }
}

/// Has the log count from the newest snapshot on if it does not lead there: that of a peer, should
/// the node have ended before the log did so; or one of its own, should the log have lost power
/// before it was synced. What is written later would hide the hole.
fn begin_at_snapshot<D: Disk>(
    wal: &mut Wal<D>,
    recovered: &mut Recovered,
    own: Option<NodeId>,
) -> Result<(), String> {
    let snapshot = recovered.snapshot.as_ref();
    let apart = snapshot.filter(|meta| Some(meta.node) != own || recovered.logged < meta.slot);
    if let Some(slot) = apart.map(|meta| meta.slot).filter(|slot| recovered.floor < *slot) {
        wal.truncate_below(slot).map_err(|error| error.to_string())?;
        recovered.floor = slot;
    }
    Ok(())
}

/// Sets aside what is damaged, and says where the node could go on from without its newest
/// snapshot.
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
            // It is newer than the newest good one. Where it is missed it stays as it is, for the
            // next start or for an operator.
            snapshots.set_aside(slot)?;
        }
    }
    // The way from there leads through the log.
    Ok(older.pop().filter(|slot| *slot >= recovered.floor))
}

fn role_states(
    recovered: &Recovered,
    incarnation: Incarnation,
    starts: u64,
    earlier_grant: Span,
    leader: LeaderState,
) -> RoleStates {
    RoleStates {
        acceptor: AcceptorState {
            ballot: recovered.ballot,
            pvalues: recovered.undecided_pvalues(),
            decided: recovered.held,
            unknown: recovered.unknown.clone(),
            known: recovered.decided,
            earlier_grant: (starts > 1).then_some(earlier_grant),
            incarnation,
            reconfiguration: recovered.reconfiguration.clone(),
            state_lost: recovered.state_lost,
        },
        leader,
        replica: ReplicaState {
            incarnation,
            first_sequence: (starts << SEQUENCE_BITS) + 1,
            snapshot: leader.applied,
            log_time: leader.log_time,
            decided: recovered.decided_batches(),
        },
    }
}
