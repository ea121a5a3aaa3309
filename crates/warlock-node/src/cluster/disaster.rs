//! Disaster recovery: starts a new cluster from a backup, or from the data directory of a node
//! whose cluster has lost its majority.
//!
//! Either way, the new cluster is one node with an initial state, and other nodes join it. It has a
//! new id, so it cannot mix with what is left of the old one.

use std::cmp::max_by_key;

use bytes::Bytes;
use warlock_paxos::{
    Ballot, Batch, FeatureVersion, LogTime, Membership, NodeId, Run, Slot, Stamp, decode_membership,
};
use warlock_store::Audit;
use warlock_store::access::Access;
use warlock_wal::{
    BatchReader, CHARTER_FILE, Claim, Disk, DiskFile, Identity, InitialState, Lineage, Recovered,
    SnapshotMeta, SnapshotReader, Snapshots, WalOptions, is_set_aside,
};

use crate::apply::machine::Machine;
use crate::apply::tracker::{Tracker, Untracked};
use crate::cluster::bootstrap::Bootstrap;
use crate::cluster::dropped::Dropped;
use crate::cluster::error::RecoveryError;
use crate::cluster::history::{AfterGap, History, Logged, accepted_batches, read_logged};
use crate::cluster::proof::incarnation_of;
use crate::cluster::recovery::state::{next_chunk, read_state};
use crate::cluster::recovery::{RecoveryOptions, own_identity, wal_options};
use crate::util::date::Date;

/// Starts a new cluster from a backup, in the empty directory on `disk`. Peers reach this node at
/// `address`.
///
/// # Errors
/// If the backup or the directory cannot be used. The directory then belongs to the new cluster, or
/// to no node until this is called again.
pub fn restore<D: Disk, F: DiskFile>(
    disk: D,
    options: &RecoveryOptions<'_>,
    address: &str,
    mut backup: SnapshotReader<F>,
    lineage: Lineage,
) -> Result<(), RecoveryError> {
    refuse_used(&disk)?;
    let meta = backup.meta().clone();
    let node = options.node;
    // Nothing else is known of the clock of the machine that made the backup.
    let past = Past { lineage, clocks: Some(meta.log_time) };
    start_cluster(disk, options, (node, address), past, meta, || Ok(backup.next_chunk()?))
}

/// The lineage of a cluster that starts from a backup. `claim` names the clusters that must not
/// continue beside it.
#[must_use]
pub fn lineage_after<F: DiskFile>(backup: &SnapshotReader<F>, claim: Claim) -> Lineage {
    let record = decode_membership(&backup.meta().membership).ok();
    let members = record.iter().flat_map(|it| &it.members).map(|it| it.address.as_str());
    backup.lineage().continued(claim, backup.ended().clone(), members)
}

/// Refuses a directory that holds anything but the remains of an interrupted restore.
fn refuse_used(disk: &impl Disk) -> Result<(), RecoveryError> {
    let names = disk.list()?;
    let is_nothing = |name: &&String| {
        name.ends_with(".tmp")
            || is_set_aside(name)
            || ["lost+found", CHARTER_FILE].contains(&name.as_str())
    };
    let used = names.iter().find(|name| !is_nothing(name));
    used.map_or(Ok(()), |name| Err(RecoveryError::NotEmpty(name.clone())))
}

/// What a new cluster inherits from the old one, beside the state.
struct Past {
    lineage: Lineage,
    /// What its log clock showed, and the wall clock as the date of that.
    clocks: Option<LogTime>,
}

/// Bootstraps a cluster of this node alone, with the state in the chunks.
fn start_cluster<D: Disk>(
    disk: D,
    options: &RecoveryOptions<'_>,
    (node, address): (NodeId, &str),
    Past { lineage, clocks }: Past,
    meta: SnapshotMeta,
    mut chunks: impl FnMut() -> Result<Option<Bytes>, RecoveryError>,
) -> Result<(), RecoveryError> {
    let (slot, cluster) = (meta.slot, options.cluster.to_owned());
    // What the acceptors of the old cluster promised binds nobody, and its ballots mean nothing.
    let ballot = Ballot::ZERO;
    let log_time = meta.log_time.in_run(Run::NONE);
    let clocks = clocks.map(|it| it.in_run(Run::NONE));
    let meta = SnapshotMeta { cluster, ballot, log_time, membership: Vec::new(), ..meta };
    let seed = options.seed.clone();
    let mut founding = Bootstrap::new(node, [(node, address.to_owned())].into(), &seed);
    // Whoever looks for a member here looks for one that is gone.
    founding.listened();
    let (key, first) = founding.due().expect("F1: a single node bootstraps without any peer");
    let audit = Audit::new(options.shards);
    let mut writer = Snapshots::new(disk.clone()).begin_initial(&meta, &key, &lineage)?;
    while let Some(chunk) = chunks()? {
        audit.chunk(&chunk)?;
        writer.write_chunk(&chunk)?;
    }
    // Nothing of the directory has changed yet.
    let contents = audit.finish()?;
    if contents.checkpoint.next_slot != slot.position() {
        return Err(RecoveryError::State("the state contradicts itself".to_owned()));
    }
    writer.finish()?;
    let wish = Some(options.node).filter(|wish| *wish != node);
    let foundation = InitialState { key, lineage, clocks, first, requested_id: wish, slot };
    let incarnation = incarnation_of(&seed);
    Identity::bootstrap(disk, options.cluster, node, incarnation, seed, foundation)?;
    Ok(())
}

/// The data that one node still has of a cluster that has lost its majority.
#[derive(Debug)]
pub struct Survivor<D: Disk> {
    disk: D,
    machine: Machine,
    node: NodeId,
    /// Its cluster, and who belongs to that.
    pub identity: Identity<D>,
    /// The newest membership that it knows.
    pub membership: Membership,
    /// It has every slot below, as far as they are not `lost`.
    pub slot: Slot,
    /// The slot after the highest one ever written here, for comparison with other nodes.
    pub recorded: Slot,
    /// Slots at the end that this node accepted and does not know to be decided.
    pub undecided: u64,
    /// Some of what was written here is lost or cannot be read.
    pub is_damaged: bool,
    /// More may have been written at the end, and be gone.
    pub may_lack_end: bool,
    /// Slots that others may have acknowledged and that cannot be read here.
    pub lost: u64,
    /// What an operator should know of the log.
    pub notes: Vec<String>,
    /// The end of the log that the new cluster does not get.
    pub dropped: Option<Dropped>,
    /// The time of the last slot, dropped or not.
    last_time: LogTime,
}

impl<D: Disk> Survivor<D> {
    /// Reads the data directory on `disk` without changing it. Accepted slots count even if they
    /// are not known to be decided, because clients may have been answered.
    pub fn read(disk: D, options: &RecoveryOptions<'_>) -> Result<Self, RecoveryError> {
        Self::read_tracked(disk, options, Box::new(Untracked))
    }

    /// Like [`read`](Self::read), and tells `tracker` which entry is being applied.
    pub fn read_tracked(
        disk: D,
        options: &RecoveryOptions<'_>,
        tracker: Box<dyn Tracker>,
    ) -> Result<Self, RecoveryError> {
        let identity = own_identity(&disk, options)?.ok_or(RecoveryError::NoData)?;
        let mut applier = options.with_any_engine();
        let wal_options = WalOptions { salvages: true, ..wal_options(options, Some(&identity)) };
        let own = (wal_options, identity.incarnation());
        let (found, _) = read_state(&disk, options, own, &mut applier)?;
        let recovered = found.recovered();
        let snapshot = recovered.snapshot.as_ref();
        let log_time = snapshot.map_or(LogTime::ZERO, |meta| meta.log_time);
        let first = snapshot.map_or(Slot::FIRST, |meta| meta.slot);
        let mut machine = Machine::new(applier, log_time, 0);
        machine.track_by(tracker);
        let mut reader = BatchReader::new(disk.clone());
        let mut survivor = Self::new(disk, identity, recovered, machine, first)?;
        let batches = accepted_batches(recovered).split_off(&first).into_iter();
        let batches = batches.map(|(slot, stored)| read_logged(&mut reader, slot, stored));
        survivor.apply(batches, recovered.decided, options.feature_version)?;
        survivor.lost += recovered.decided.position().saturating_sub(survivor.slot.position());
        survivor.recorded = survivor.slot.max(recovered.decided);
        Ok(survivor)
    }

    /// Like [`read_tracked`](Self::read_tracked), but executes nothing from `slot` on. The
    /// membership is still the newest one, because it says which nodes may be running.
    pub fn read_before(
        disk: D,
        options: &RecoveryOptions<'_>,
        slot: Slot,
        tracker: Box<dyn Tracker>,
    ) -> Result<Self, RecoveryError> {
        let identity = own_identity(&disk, options)?.ok_or(RecoveryError::NoData)?;
        let mut history = History::read(&disk, options, &identity, &options.with_any_engine())?;
        // One state at a time: two might not fit, and a backing Redis holds only one.
        let after_gap = history.after_gap(slot, options)?;
        let mut applier = options.with_any_engine();
        let (first, log_time) = history.load_before(slot, options, &mut applier)?;
        let mut machine = Machine::new(applier, log_time, 0);
        machine.track_by(tracker);
        let mut survivor = Self::new(disk, identity, &history.recovered, machine, first)?;
        let kept = history.batches_between(first, slot);
        survivor.apply(kept, history.recovered.decided, options.feature_version)?;
        if survivor.slot < slot || survivor.lost > 0 {
            let reason = "a part of the log could be read only once: check the disk, and try again";
            return Err(RecoveryError::State(reason.to_owned()));
        }
        survivor.drop_rest(&history, after_gap)?;
        Ok(survivor)
    }

    /// A survivor whose `machine` has applied the slots below `first`.
    fn new(
        disk: D,
        identity: Identity<D>,
        recovered: &Recovered,
        machine: Machine,
        first: Slot,
    ) -> Result<Self, RecoveryError> {
        let mut notes: Vec<String> = recovered.notes.iter().map(ToString::to_string).collect();
        let founding = || {
            let record = identity.founding().filter(|_| recovered.recorded() > Slot::FIRST)?;
            notes.push("the membership is lost: this is the one that it was founded with".into());
            Some(record.clone())
        };
        let record =
            recovered.membership.clone().or_else(founding).ok_or(RecoveryError::NoCluster)?;
        let membership = Membership::from_record(record)?;
        Ok(Self {
            last_time: machine.log_time(),
            machine,
            node: identity.node(),
            membership,
            slot: first,
            recorded: first,
            undecided: 0,
            is_damaged: recovered.state_lost || !recovered.unknown.is_empty(),
            may_lack_end: recovered.state_lost,
            lost: 0,
            notes,
            dropped: None,
            identity,
            disk,
        })
    }

    /// Applies the batches, decided or not. Gaps are as a new master leaves them (P3).
    fn apply(
        &mut self,
        batches: impl Iterator<Item = Logged>,
        decided: Slot,
        known: FeatureVersion,
    ) -> Result<(), RecoveryError> {
        for logged in batches {
            let (slot, batch) = logged?;
            self.lost += slot.position() - self.slot.position();
            self.skip_to(slot);
            let feature_version = batch.stamp().feature_version;
            if feature_version > known {
                return Err(RecoveryError::Outdated(feature_version, known));
            }
            self.machine.replay(slot, batch);
            self.slot = slot.next();
            self.undecided += u64::from(slot >= decided);
        }
        self.last_time = self.machine.log_time();
        Ok(())
    }

    /// Fills the slots below `end` with empty batches, in which no time passes.
    fn skip_to(&mut self, end: Slot) {
        let log_time = self.machine.log_time();
        let stamp = Stamp { log_time, seed: 0, feature_version: FeatureVersion::FIRST };
        while self.slot < end {
            self.machine.replay(self.slot, Batch::no_op(stamp));
            self.slot = self.slot.next();
        }
    }

    /// Drops the slots that are not applied. Clients may have seen their numbers, and the tokens
    /// and session ids that they issued, so the new cluster uses none of these again.
    fn drop_rest(
        &mut self,
        history: &History<D>,
        after_gap: Option<AfterGap>,
    ) -> Result<(), RecoveryError> {
        let logged = history.batches(self.slot).map(|it| it.map(|it| it.1.stamp().log_time));
        let logged = logged.collect::<Result<Vec<_>, _>>()?;
        // A stored state may be ahead of the log, or cover a gap in it.
        let stored = history.recovered.snapshot.as_ref().filter(|meta| meta.slot > self.slot);
        let mut stamps = Vec::new();
        for time in [self.last_time].into_iter().chain(logged).chain(stored.map(|it| it.log_time)) {
            self.last_time = self.last_time.then(time);
            stamps.push((self.last_time.micros(), self.last_time.date_micros()));
        }
        let kept_date = self.machine.log_time().date_micros();
        let applier = self.machine.applier();
        // This comes first, because even an empty batch may grant a lock to a waiter.
        let token_floor = applier.skip_tokens(&stamps, after_gap.as_ref().map(|it| it.tokens));
        self.dropped =
            Some(Dropped::of(history, self.slot, applier, after_gap, kept_date, token_floor)?);
        // A day may have a hundred million slots, so only the last one is applied.
        self.slot = self.slot.max(Slot::new(history.end().position() - 1));
        applier.skip_slots_below(self.slot.position());
        self.skip_to(history.end());
        self.recorded = self.slot;
        Ok(())
    }

    /// The date up to which it has everything, in UTC.
    #[must_use]
    pub fn date(&self) -> String {
        Date(self.date_micros()).to_string()
    }

    /// The same in microseconds since the Unix epoch.
    #[must_use]
    pub const fn date_micros(&self) -> u64 {
        self.last_time.date_micros()
    }

    /// Its users, policy and public keys.
    pub fn access(&mut self) -> &Access {
        self.machine.applier().access()
    }

    /// Whether the etcd API has been used.
    pub fn has_etcd_keys(&mut self) -> bool {
        self.machine.applier().status().etcd.revision > 0
    }

    /// How many keys have expired at this time, in microseconds since the Unix epoch.
    pub fn keys_due_at(&mut self, date_micros: u64) -> u64 {
        let ahead = self.machine.log_time().date_ahead();
        let log_time = date_micros.saturating_add_signed(ahead.saturating_neg());
        self.machine.applier().keys_due_at(log_time, ahead)
    }

    /// Starts a new cluster of this node alone, with all its data. Peers reach it at `address`.
    /// `claim` names the clusters that must not continue beside the new one.
    ///
    /// # Errors
    /// If the state cannot be written. The directory is then unchanged, or belongs to the new
    /// cluster.
    pub fn refound(
        mut self,
        options: &RecoveryOptions<'_>,
        address: &str,
        claim: Claim,
    ) -> Result<(), RecoveryError> {
        let meta = SnapshotMeta {
            cluster: options.cluster.to_owned(),
            node: self.node,
            slot: self.slot,
            ballot: Ballot::ZERO,
            log_time: self.machine.log_time(),
            feature_version: self.machine.feature_version(),
            membership: Vec::new(),
        };
        let mut stream = self.machine.applier().snapshot();
        let chunks = || next_chunk(&mut stream);
        let end = self.identity.key().ok_or(RecoveryError::NoCluster)?.ended();
        let members = self.membership.members().iter().map(|it| it.address.as_str());
        let lineage = self.identity.lineage().continued(claim, end, members);
        // The clock of this node may have been wrong, or the date: what says less counts.
        let noted = self.identity.notes().clocks.filter(|it| it.run() >= meta.log_time.run());
        let clocks = noted.map(|it| max_by_key(meta.log_time, it, |it| it.date_ahead()));
        let past = Past { lineage, clocks };
        start_cluster(self.disk, options, (self.node, address), past, meta, chunks)
    }
}
