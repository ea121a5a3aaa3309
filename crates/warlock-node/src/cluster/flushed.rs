//! Computes the state before a flush from the files of a node that may be running.

use std::io::{self, Write};
use std::iter;

use warlock_paxos::{Batch, LogTime, Slot};
use warlock_resp::RequestSpans;
use warlock_store::entry::Entries;
use warlock_store::{ExportOptions, Outline, Scratch};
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
    /// Whether it has the commands that precede the flush in its own slot and transaction.
    pub is_exact: bool,
    /// The flush, unless a script has called it.
    pub command: Option<Outline>,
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
                let Some((before, mut entry)) = before_flush(&batch) else {
                    return Ok(Self { machine, is_exact: false, command: None });
                };
                machine.replay(slot, before);
                return Ok(Self { machine, is_exact: entry.len() == 1, command: entry.pop() });
            }
            machine.replay(next, batch);
            progress(slot.distance_from(next));
        }
        Err(lacks("a part of the log before that flush"))
    }

    /// Writes the state as an RDB file.
    pub fn export(mut self, scratch: &mut dyn Scratch, out: &mut dyn Write) -> io::Result<()> {
        let options = ExportOptions::COMPLETE;
        let mut stream = self.machine.applier().snapshot();
        let mut chunks = iter::from_fn(|| {
            let chunk = next_chunk(&mut stream).transpose()?;
            Some(chunk.map(Vec::from).map_err(|error| io::Error::other(error.to_string())))
        });
        warlock_store::export(&mut chunks, options, scratch, out).map(drop)
    }
}

/// The part of a batch before the entry with its first flush, and the commands of that entry up to
/// the flush.
fn before_flush(batch: &Batch) -> Option<(Batch, Vec<Outline>)> {
    let (mut proposals, mut spans) = (batch.proposals(), RequestSpans::default());
    let (index, length, entry) = proposals.iter().enumerate().find_map(|(index, proposal)| {
        let mut entries = Entries::new(&proposal.commands);
        loop {
            let length = proposal.commands.len() - entries.rest().len();
            let (head, request) = entries.next(&mut spans)?.ok()?;
            let is_flush = |it: &Outline| ["FLUSHALL", "FLUSHDB"].contains(&it.command.as_str());
            let mut entry = Outline::of_entry(head, request);
            if let Some(place) = entry.iter().position(is_flush) {
                entry.truncate(place + 1);
                return Some((index, length, entry));
            }
        }
    })?;
    proposals[index].commands.truncate(length);
    proposals.truncate(index + usize::from(length > 0));
    Some((Batch::new(batch.stamp(), &proposals), entry))
}
