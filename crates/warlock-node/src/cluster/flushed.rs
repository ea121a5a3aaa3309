//! Computes the state before a flush from the files of a node that may be running.

use std::collections::BTreeSet;
use std::io::{self, Write};
use std::iter;

use warlock_paxos::{Batch, LogTime, Slot};
use warlock_resp::RequestSpans;
use warlock_store::entry::Entries;
use warlock_store::{ExportOptions, Impact, Outline, Scratch};
use warlock_wal::{Disk, Snapshots, UndoFiles, WalError};

use crate::apply::machine::Machine;
use crate::cluster::error::RecoveryError;
use crate::cluster::kept_log;
use crate::cluster::recovery::RecoveryOptions;
use crate::cluster::recovery::state::{next_chunk, restore};

/// The state that a flush has met.
#[derive(Debug)]
pub struct Flushed {
    machine: Machine,
    /// The entries of its slot that are not applied yet, and the slot in which they follow.
    rest: (Slot, Batch),
    /// Whether it may lack writes that a flush has removed: those of the script or transaction that
    /// has flushed, or those between two flushes of the slot.
    pub lacks_writes: bool,
}

/// What the flushes of one slot have removed.
#[derive(Debug)]
pub struct Removed {
    /// The databases that lost keys.
    pub databases: BTreeSet<u8>,
    /// The memory that became free.
    pub bytes: u64,
}

/// An entry of a batch.
struct Entry {
    /// The index of its proposal, and its offset there.
    place: (usize, usize),
    commands: Vec<Outline>,
}

impl Flushed {
    /// Replays the undo point of the flush in `slot`, on the backend of the `options`. `progress`
    /// gets the number of slots that are left.
    pub fn replay<D: Disk>(
        disk: &D,
        options: &RecoveryOptions<'_>,
        slot: Slot,
        mut progress: impl FnMut(u64),
    ) -> Result<Self, RecoveryError> {
        let lacks = |what: &str| RecoveryError::State(format!("it lacks {what}: try another node"));
        let points = UndoFiles(disk).points().map_err(WalError::Io)?;
        let point = points.iter().rfind(|it| (it.base..=it.flushes.last).contains(&slot));
        let base = point.ok_or_else(|| lacks("the files from before that flush"))?.base;
        let (mut applier, mut log_time) = (options.with_any_engine(), LogTime::ZERO);
        if base > Slot::FIRST {
            let snapshots = Snapshots::new(disk.clone());
            let meta = snapshots.open(base)?.meta().clone();
            restore(&snapshots, &meta, &mut applier, options.crew)?;
            log_time = meta.log_time;
        }
        let mut machine = Machine::new(applier, log_time, 0);
        for (next, batch) in kept_log::read(disk, base..slot.next()) {
            let feature_version = batch.stamp().feature_version;
            if feature_version > options.feature_version {
                return Err(RecoveryError::Outdated(feature_version, options.feature_version));
            }
            if next == slot {
                return Ok(Self::within(machine, slot, batch));
            }
            machine.replay(next, batch);
            progress(slot.distance_from(next));
        }
        Err(lacks("a part of the log before that flush"))
    }

    /// Applies the entries of the batch that precede its first flush. The log does not show which
    /// script has flushed, so without a plain flush any script may have.
    fn within(mut machine: Machine, slot: Slot, batch: Batch) -> Self {
        let entries = entries_of(&batch);
        let is_plain = entries.iter().flat_map(|it| &it.commands).any(is_flush);
        let may_flush = |it: &Outline| is_flush(it) || (!is_plain && it.impact == Impact::Script);
        let flushes = |entry: &Entry| entry.commands.iter().any(may_flush);
        let (Some(first), Some(last)) =
            (entries.iter().position(flushes), entries.iter().rposition(flushes))
        else {
            return Self { machine, rest: (slot, batch), lacks_writes: false };
        };
        let writes = |it: &Outline| {
            matches!(it.impact, Impact::KeyLock | Impact::Script | Impact::Write) && !is_flush(it)
        };
        let commands = Vec::from_iter(entries[first..=last].iter().flat_map(|it| &it.commands));
        let last_flush = commands.iter().rposition(|it| may_flush(it)).unwrap_or(0);
        let lacks_writes = commands[..=last_flush].iter().any(|it| writes(it));
        let (index, offset) = entries[first].place;
        let (mut before, mut rest) = (batch.proposals(), batch.proposals().split_off(index));
        rest[0].commands = before[index].commands.split_off(offset);
        before.truncate(index + usize::from(offset > 0));
        machine.replay(slot, Batch::new(batch.stamp(), &before));
        let rest = (slot.next(), Batch::new(batch.stamp(), &rest));
        Self { machine, rest, lacks_writes }
    }

    /// Writes the state as an RDB file. Then it applies the flushes, to see what they remove.
    pub fn export(self, scratch: &mut dyn Scratch, out: &mut dyn Write) -> io::Result<Removed> {
        let Self { mut machine, rest: (slot, rest), .. } = self;
        let mut stream = machine.applier().snapshot();
        let mut chunks = iter::from_fn(move || {
            let chunk = next_chunk(&mut stream).transpose()?;
            Some(chunk.map(Vec::from).map_err(|error| io::Error::other(error.to_string())))
        });
        warlock_store::export(&mut chunks, ExportOptions::UNDO, scratch, out)?;
        drop(chunks);
        let used_bytes = machine.applier().used_bytes();
        let emptied = machine.replay_for_outcome(slot, rest).emptied;
        Ok(Removed {
            databases: emptied.into_iter().map(|(database, _)| database).collect(),
            bytes: used_bytes.saturating_sub(machine.applier().used_bytes()),
        })
    }
}

fn is_flush(outline: &Outline) -> bool {
    ["FLUSHALL", "FLUSHDB"].contains(&outline.command.as_str())
}

fn entries_of(batch: &Batch) -> Vec<Entry> {
    let (mut all, mut spans) = (Vec::new(), RequestSpans::default());
    for (index, proposal) in batch.proposals().iter().enumerate() {
        let mut entries = Entries::new(&proposal.commands);
        loop {
            let place = (index, proposal.commands.len() - entries.rest().len());
            let Some(Ok((head, request))) = entries.next(&mut spans) else { break };
            all.push(Entry { place, commands: Outline::of_entry(head, request) });
        }
    }
    all
}
