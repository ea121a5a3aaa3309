//! The entries of this peer until they are applied, and what its application has been told.
//!
//! It outlives a membership, so a peer that was removed and joins again neither loses nor repeats
//! an entry. One proposal is on its way at a time, and the ledger skips what it has.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use bytes::Bytes;
use warlock_paxos::{Instant, NodeId};

use crate::event::Event;
use crate::ledger::{Command, Ledger, Snapshot, weight};
use crate::limits::{ENTRY_BYTES_MAX, OUTBOX_BYTES_MAX, PROPOSAL_BYTES, RETRY, SNAPSHOT_BYTES_MAX};

/// Why an entry or a snapshot was not taken.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refused {
    /// It exceeds [`ENTRY_BYTES_MAX`] or [`SNAPSHOT_BYTES_MAX`].
    #[error("it is too long")]
    TooLong,
    /// The waiting entries have [`OUTBOX_BYTES_MAX`].
    #[error("too many entries wait")]
    Busy,
}

#[derive(Debug, Default)]
pub(crate) struct Outbox {
    /// The first id of this peer.
    pub(crate) author: Option<NodeId>,
    /// The serial number of the last entry that was applied.
    applied: u64,
    waiting: VecDeque<Bytes>,
    bytes: usize,
    snapshot: Option<Snapshot>,
    /// The index of the next entry for the application.
    delivered: u64,
    /// The last serial number of the proposal that is on its way.
    proposed: Option<u64>,
    /// After a refusal, nothing is proposed before this time, unless there is a snapshot.
    paused_until: Option<Instant>,
}

impl Outbox {
    /// Returns the serial number of the entry.
    pub(crate) fn push(&mut self, entry: Bytes) -> Result<u64, Refused> {
        if entry.len() > ENTRY_BYTES_MAX {
            return Err(Refused::TooLong);
        } else if self.bytes + weight(&entry) > OUTBOX_BYTES_MAX {
            return Err(Refused::Busy);
        }
        self.bytes += weight(&entry);
        self.waiting.push_back(entry);
        Ok(self.applied + self.waiting.len() as u64)
    }

    pub(crate) fn offer(&mut self, snapshot: Snapshot) -> Result<(), Refused> {
        if snapshot.bytes.len() > SNAPSHOT_BYTES_MAX {
            return Err(Refused::TooLong);
        }
        (self.snapshot, self.paused_until) = (Some(snapshot), None);
        Ok(())
    }

    /// The next command, if one is due. With `is_needed` that may be one without content.
    pub(crate) fn propose(&mut self, now: Instant, is_needed: bool) -> Option<Command> {
        self.paused_until.take_if(|until| *until <= now);
        let is_empty = self.waiting.is_empty() && self.snapshot.is_none();
        if self.proposed.is_some() || self.paused_until.is_some() || (is_empty && !is_needed) {
            return None;
        }
        let (author, mut bytes) = (self.author?, 0);
        let fits = |entry: &&Bytes| {
            let before = bytes;
            bytes += weight(entry);
            before < PROPOSAL_BYTES
        };
        let entries = Vec::from_iter(self.waiting.iter().take_while(fits).cloned());
        self.proposed = Some(self.applied + entries.len() as u64);
        Some(Command { author, snapshot: self.snapshot.take(), serial: self.applied + 1, entries })
    }

    /// Tells the application what has changed in the ledger.
    pub(crate) fn follow(&mut self, ledger: &Ledger, events: &mut Vec<Event>) {
        ledger.deliver(&mut self.delivered, events);
        let (before, through) = (self.applied, self.author.map_or(0, |it| ledger.serial(it)));
        while let Some(entry) = self.waiting.pop_front_if(|_| self.applied < through) {
            (self.applied, self.bytes) = (self.applied + 1, self.bytes - weight(&entry));
        }
        if self.applied > before {
            events.push(Event::Appended(self.applied));
        }
    }

    /// Records that the proposal was applied. Whoever fills the history has to shorten it.
    pub(crate) fn note_applied(&mut self, now: Instant, ledger: &Ledger, events: &mut Vec<Event>) {
        if self.proposed.take().is_some_and(|last| last > self.applied) {
            self.paused_until = Some(now.after(RETRY));
        }
        let trim_to = ledger.trim_to().filter(|_| self.applied > 0 || !self.waiting.is_empty());
        events.extend(trim_to.map(|trim_to| Event::SnapshotDue { trim_to }));
    }

    /// Records that the outcome of the proposal will not be reported.
    pub(crate) const fn note_lost(&mut self, now: Instant) {
        (self.proposed, self.paused_until) = (None, Some(now.after(RETRY.per_mille(100))));
    }

    pub(crate) const fn next_timeout(&self) -> Option<Instant> {
        self.paused_until
    }
}
