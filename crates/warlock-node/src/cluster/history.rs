//! Reads the whole log of a stopped node, and the stored states from which that log continues.

use std::collections::{BTreeMap, BTreeSet};
use std::iter;
use std::ops::{ControlFlow, RangeInclusive};

use bytes::Bytes;
use warlock_paxos::{Batch, LogTime, Slot};
use warlock_resp::RequestSpans;
use warlock_store::entry::{Entries, Kind};
use warlock_store::{Applier, Directive, Impact, IssuedTokens, NAME_LENGTH, Outline, Outliner};
use warlock_wal::{
    BatchReader, Disk, FoundLog, Identity, Recovered, SnapshotMeta, Snapshots, StoredBatch,
    UndoFiles, WalError, WalOptions,
};

use crate::apply::machine::Machine;
use crate::apply::uploads::name_of;
use crate::cluster::error::{Reach, RecoveryError};
use crate::cluster::kept_log::KeptLog;
use crate::cluster::recovery::state::{is_damage, kept, restore, resume};
use crate::cluster::recovery::{RecoveryOptions, own_identity, wal_options};
use crate::status::FlushStatus;

/// One command in the log. The log does not record whether it succeeded.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LoggedCommand {
    /// The slot of its batch.
    pub slot: Slot,
    /// The date of its batch, in microseconds since the Unix epoch.
    pub date_micros: u64,
    /// Whether this node knows that the slot is decided.
    pub is_decided: bool,
    /// The name of its user. If that is unknown, `#` and the user's number.
    pub user: String,
    /// Its name and its keys.
    pub outline: Outline,
}

/// Everything that a data directory still has of the past.
#[derive(Debug)]
pub struct History<D: Disk> {
    snapshots: Snapshots<D>,
    /// The states from which the log continues, by their first missing slot.
    bases: BTreeMap<Slot, Base>,
    /// The newest batch of each slot.
    batches: BTreeMap<Slot, StoredBatch>,
    /// The older batches that undo points have.
    kept_log: KeptLog<D>,
    /// The flushes for which they are kept.
    flushes: Vec<FlushStatus>,
    /// Slots that the newest state covers, and whose batch is not known to be the decided one. They
    /// are listed, but never applied.
    doubtful: BTreeSet<Slot>,
    /// What a start finds: the newest state, and the log after it.
    pub(super) recovered: Recovered,
}

/// What a state tells of the slots before it that are no longer in the log.
#[derive(Debug)]
pub(super) struct AfterGap {
    pub(super) tokens: IssuedTokens,
    /// The version of its users and security settings.
    pub(super) access_version: u64,
    pub(super) outliner: Outliner,
}

/// Where a state is stored.
#[derive(Debug)]
enum Base {
    /// Nowhere: it is the state before the first slot.
    Empty,
    Snapshot(SnapshotMeta),
    Engine(SnapshotMeta),
}

impl<D: Disk> History<D> {
    /// Reads the data directory on `disk`, and applies no entry. The outliner is for
    /// [`visit`](Self::visit).
    pub fn open(
        disk: &D,
        options: &RecoveryOptions<'_>,
    ) -> Result<(Self, Outliner), RecoveryError> {
        let identity = own_identity(disk, options)?.ok_or(RecoveryError::NoData)?;
        let mut applier = options.with_any_engine();
        let mut history = Self::read(disk, options, &identity, &applier)?;
        // An old state still has the names of users that were deleted later. But one before a gap
        // would give the wrong numbers to the users that are created after it.
        history.load_oldest(history.gap_end(), options, &mut applier)?;
        Ok((history, applier.outliner()))
    }

    pub(super) fn read(
        disk: &D,
        options: &RecoveryOptions<'_>,
        identity: &Identity<D>,
        applier: &Applier,
    ) -> Result<Self, RecoveryError> {
        let wal_options = WalOptions { salvages: true, ..wal_options(options, Some(identity)) };
        let kept = kept(applier, identity.incarnation())?;
        let snapshots = Snapshots::new(disk.clone());
        let slots = snapshots.slots()?;
        // Without any state, the log is read from its start.
        let whole = FoundLog::read(disk.clone(), wal_options, &slots)?.into_recovered();
        let mut batches = accepted_batches(&whole);
        let decided = whole.decided_batches();
        let mut doubtful: BTreeSet<Slot> =
            batches.keys().copied().filter(|slot| !decided.contains_key(slot)).collect();
        drop((whole, decided));
        let found = FoundLog::read_beside(disk.clone(), wal_options, &[], kept.clone())?;
        let recovered = found.into_recovered();
        batches.extend(accepted_batches(&recovered));

        let points = UndoFiles(disk).points().map_err(WalError::Io)?;
        let kept_log = KeptLog::open(disk, &points, recovered.floor);
        let slots = slots.into_iter().chain(points.iter().map(|point| point.base));

        let mut bases = BTreeMap::from([(Slot::FIRST, Base::Empty)]);
        let cluster = identity.key().map(|key| key.id);
        for reader in slots.filter_map(|slot| snapshots.open(slot).ok()) {
            if Some(reader.ended().id) == cluster {
                bases.insert(reader.meta().slot, Base::Snapshot(reader.meta().clone()));
            }
        }
        bases.extend(kept.map(|meta| (meta.slot, Base::Engine(meta))));
        let newest = recovered.snapshot.as_ref().map(|meta| meta.slot);
        bases.retain(|slot, _| {
            Some(*slot) == newest || batches.contains_key(slot) || kept_log.has(*slot)
        });
        doubtful.retain(|slot| Some(*slot) < newest);
        let flushes = FlushStatus::all_of(&points);
        Ok(Self { snapshots, bases, batches, kept_log, flushes, doubtful, recovered })
    }

    /// Loads the state after the last gap in the log, if there is a gap after `slot`.
    pub(super) fn after_gap(
        &mut self,
        slot: Slot,
        options: &RecoveryOptions<'_>,
    ) -> Result<Option<AfterGap>, RecoveryError> {
        let end = self.gap_end();
        if end <= slot {
            return Ok(None);
        }
        let mut applier = options.with_any_engine();
        Ok(self.load_oldest(end, options, &mut applier)?.then(|| AfterGap {
            tokens: applier.issued_tokens(),
            access_version: applier.access().version,
            outliner: applier.outliner(),
        }))
    }

    /// Loads the oldest intact state from `first` on. Returns whether there is one.
    fn load_oldest(
        &mut self,
        first: Slot,
        options: &RecoveryOptions<'_>,
        applier: &mut Applier,
    ) -> Result<bool, RecoveryError> {
        while let Some((&oldest, _)) = self.bases.range(first..).next() {
            if self.load(oldest, options, applier)?.is_some() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Loads the newest state from which the log leads to the one before `slot`. Returns the first
    /// slot that the loaded state lacks, and its log time.
    pub(super) fn load_before(
        &mut self,
        slot: Slot,
        options: &RecoveryOptions<'_>,
        applier: &mut Applier,
    ) -> Result<(Slot, LogTime), RecoveryError> {
        loop {
            let reach = self.reach();
            let is_reached = reach.0.iter().any(|range| range.contains(&slot));
            let base = self.bases.range(..=slot).next_back().filter(|_| is_reached);
            let Some((&first, _)) = base else {
                return Err(RecoveryError::OutOfReach(slot, reach));
            };
            if let Some(log_time) = self.load(first, options, applier)? {
                return Ok((first, log_time));
            }
        }
    }

    /// Computes the state before `slot`, and returns its digest for comparison with a replica.
    pub fn digest_before(
        &mut self,
        slot: Slot,
        options: &RecoveryOptions<'_>,
    ) -> Result<u64, RecoveryError> {
        let (mut applier, reader) =
            warlock_store::with_backend(options.shards, options.backend.clone());
        let (first, log_time) = self.load_before(slot, options, &mut applier)?;
        let mut machine = Machine::new(applier, log_time, 0);
        for logged in self.batches_between(first, slot) {
            let (slot, batch) = logged?;
            machine.replay(slot, batch);
        }
        Ok(reader.checkpoint().digest)
    }

    /// Loads the base at `slot`, and returns its log time. A damaged one is forgotten instead.
    fn load(
        &mut self,
        slot: Slot,
        options: &RecoveryOptions<'_>,
        applier: &mut Applier,
    ) -> Result<Option<LogTime>, RecoveryError> {
        let base = &self.bases[&slot];
        let (Base::Snapshot(meta) | Base::Engine(meta)) = base else {
            return Ok(Some(LogTime::ZERO));
        };
        if meta.feature_version > options.feature_version {
            return Err(RecoveryError::Outdated(meta.feature_version, options.feature_version));
        }
        let loaded = match matches!(base, Base::Engine(_)) {
            true => resume(applier),
            false => restore(&self.snapshots, meta, applier, options.crew),
        };
        match loaded {
            Ok(()) => Ok(Some(meta.log_time)),
            Err(error) if is_damage(&error) => {
                self.bases.remove(&slot);
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }

    /// The slots before which the state can be computed. The state before the first slot is no
    /// cluster yet.
    #[must_use]
    pub fn reach(&self) -> Reach {
        let mut ranges: Vec<RangeInclusive<Slot>> = Vec::new();
        for &base in self.bases.keys() {
            let last = self.first_missing(base);
            let joined = ranges.pop_if(|range| base <= range.end().next());
            let first = joined.map_or(base.max(Slot::FIRST.next()), |range| *range.start());
            ranges.push(first..=last);
        }
        ranges.retain(|range| !range.is_empty());
        Reach(ranges)
    }

    /// The first slot from `slot` on that cannot be applied.
    fn first_missing(&self, mut slot: Slot) -> Slot {
        let is_logged = |slot| self.batches.contains_key(&slot) && !self.doubtful.contains(&slot);
        while is_logged(slot) || self.kept_log.has(slot) {
            slot = slot.next();
        }
        slot
    }

    /// The newest state to which the log does not lead from the one before, or the first slot.
    fn gap_end(&self) -> Slot {
        let is_listed = |slot| self.batches.contains_key(&slot) || self.kept_log.has(slot);
        let has_gap =
            |from: Slot, to: Slot| !(from.position()..to.position()).map(Slot::new).all(is_listed);
        let mut pairs = self.bases.keys().zip(self.bases.keys().skip(1));
        pairs.rfind(|(from, to)| has_gap(**from, **to)).map_or(Slot::FIRST, |(_, to)| *to)
    }

    /// The batches from `first` on, in order.
    pub(super) fn batches(&self, first: Slot) -> impl Iterator<Item = Logged> {
        let logged = self.batches.range(first..).filter(|(slot, _)| !self.kept_log.has(**slot));
        let (mut logged, mut kept) = (logged.peekable(), self.kept_log.batches(first).peekable());
        let mut reader = BatchReader::new(self.snapshots.disk().clone());
        iter::from_fn(move || {
            let next_kept = kept.peek().map(|(slot, _)| *slot);
            match logged.next_if(|it| next_kept.is_none_or(|slot| *it.0 < slot)) {
                Some((&slot, &stored)) => Some(read_logged(&mut reader, slot, stored)),
                None => kept.next().map(Ok),
            }
        })
    }

    /// The same, up to the slot before `end`.
    pub(super) fn batches_between(&self, first: Slot, end: Slot) -> impl Iterator<Item = Logged> {
        self.batches(first).take_while(move |it| !matches!(it, Ok((slot, _)) if *slot >= end))
    }

    /// The flushes for which the node has kept an older state.
    #[must_use]
    pub fn flushes(&self) -> &[FlushStatus] {
        &self.flushes
    }

    /// The slot after the last one that this node knows of.
    pub(super) fn end(&self) -> Slot {
        let logged = self.batches.keys().next_back().map_or(Slot::FIRST, |last| last.next());
        logged.max(self.recovered.decided)
    }

    /// The damage that was found in the files.
    pub fn notes(&self) -> impl Iterator<Item = String> {
        self.recovered.notes.iter().map(ToString::to_string)
    }

    /// Shows `visitor` each command in the order of the log, without the bookkeeping of nodes.
    pub fn visit<B>(
        &self,
        mut outliner: Outliner,
        mut visitor: impl FnMut(LoggedCommand) -> ControlFlow<B>,
    ) -> Result<ControlFlow<B>, RecoveryError> {
        let mut parts = Parts::new();
        for logged in self.batches(Slot::FIRST) {
            let (slot, batch) = logged?;
            let date_micros = batch.stamp().log_time.date_micros();
            let is_decided = slot < self.recovered.decided.max(self.recovered.held)
                && !self.doubtful.contains(&slot);
            for (user, outline) in outline_batch(slot, &batch, &mut outliner, &mut parts) {
                if outline.impact != Impact::Internal
                    && let stop @ ControlFlow::Break(_) =
                        visitor(LoggedCommand { slot, date_micros, is_decided, user, outline })
                {
                    return Ok(stop);
                }
            }
        }
        Ok(ControlFlow::Continue(()))
    }
}

/// The newest batch of each slot after the newest state, decided or not.
pub(super) fn accepted_batches(recovered: &Recovered) -> BTreeMap<Slot, StoredBatch> {
    let mut batches: BTreeMap<_, _> =
        recovered.forgotten.iter().map(|pvalue| (pvalue.slot, pvalue.batch)).collect();
    batches.extend(recovered.batches());
    batches
}

/// A batch with its slot, if it could be read again.
pub(super) type Logged = Result<(Slot, Batch), RecoveryError>;

pub(super) fn read_logged<D: Disk>(
    reader: &mut BatchReader<D>,
    slot: Slot,
    stored: StoredBatch,
) -> Logged {
    Ok((slot, reader.read(stored).map_err(WalError::Io)?))
}

/// The parts of long commands, by their names.
type Parts = BTreeMap<[u8; NAME_LENGTH], Bytes>;

/// The commands of a batch, each with its user. A long command counts where it is executed.
fn outline_batch(
    slot: Slot,
    batch: &Batch,
    outliner: &mut Outliner,
    parts: &mut Parts,
) -> Vec<(String, Outline)> {
    let mut commands = Vec::new();
    let mut spans = RequestSpans::default();
    let mut long_spans = RequestSpans::default();
    outliner.note_version(batch.stamp().feature_version.number());
    for proposal in batch.proposals() {
        let mut entries = Entries::new(&proposal.commands);
        while let Some(Ok((mut head, mut request))) = entries.next(&mut spans) {
            let directive = (head.kind == Kind::Directive).then(|| Directive::parse(&request));
            let whole;
            if let Some(Directive::Keep(part)) = directive {
                parts.insert(name_of(proposal.origin), proposal.commands.slice_ref(part));
            } else if let Some(Directive::Run(names)) = directive {
                let found: Option<Vec<Bytes>> = names
                    .as_chunks::<NAME_LENGTH>()
                    .0
                    .iter()
                    .map(|name| parts.remove(name))
                    .collect();
                whole = found.unwrap_or_default().concat();
                let Some(Ok(entry)) = Entries::new(&whole).next(&mut long_spans) else {
                    commands.push(("?".to_owned(), Outline::named("INCOMPLETE", Impact::Write)));
                    continue;
                };
                (head, request) = entry;
            }
            let name = outliner.user_name(head.user);
            let user = name.map_or_else(|| format!("#{}", head.user.0), str::to_owned);
            let outlines = outliner.outline(slot.position(), head, request);
            commands.extend(outlines.into_iter().map(|outline| (user.clone(), outline)));
        }
    }
    commands
}
