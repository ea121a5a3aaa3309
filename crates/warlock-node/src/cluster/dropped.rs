//! Summarizes the end of a log that a recovery drops.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::ops::{ControlFlow, Range};

use warlock_paxos::Slot;
use warlock_store::{Applier, Impact, LockClaim};
use warlock_wal::Disk;

use crate::cluster::error::RecoveryError;
use crate::cluster::history::{AfterGap, History, LoggedCommand};

/// What is lost by founding a cluster from an earlier state.
#[derive(Debug)]
pub struct Dropped {
    /// The dropped slots.
    pub slots: Range<Slot>,
    /// How many of them this node no longer has, or cannot read.
    pub unreadable: u64,
    /// The date of the state that is kept, in microseconds since the Unix epoch.
    pub kept_date_micros: u64,
    /// How often each command that may write occurs, by its name.
    pub counts: BTreeMap<String, u64>,
    /// The requests for native locks.
    pub grants: Excerpt,
    /// The commands with which lock libraries take a key.
    pub key_locks: Excerpt,
    /// The scripts, which may have done either.
    pub scripts: Excerpt,
    /// Every change of users and of other security settings.
    pub security: Vec<LoggedCommand>,
    /// Whether the slots that cannot be read may have more such changes.
    pub may_lack_security: bool,
    /// The holders and waiters in the state that is kept.
    pub claims: Vec<LockClaim>,
    /// Every new fencing token and session id is above this number.
    pub token_floor: u64,
}

/// The latest commands of one kind.
#[derive(Debug, Default)]
pub struct Excerpt {
    /// At most [`Self::LENGTH`] commands that differ in their keys or owner, oldest first.
    pub latest: Vec<LoggedCommand>,
    /// The number of all commands.
    pub total: u64,
}

impl Dropped {
    /// Summarizes the log from `first` on. `applier` has the state before that slot.
    pub(super) fn of<D: Disk>(
        history: &History<D>,
        first: Slot,
        applier: &Applier,
        after_gap: Option<AfterGap>,
        kept_date_micros: u64,
        token_floor: u64,
    ) -> Result<Self, RecoveryError> {
        let end = history.end();
        let readable = history.batches(first).count() as u64;
        let version = applier.access().version;
        let mut dropped = Self {
            slots: first..end,
            unreadable: end.position() - first.position() - readable,
            kept_date_micros,
            counts: BTreeMap::new(),
            grants: Excerpt::default(),
            key_locks: Excerpt::default(),
            scripts: Excerpt::default(),
            security: Vec::new(),
            may_lack_security: after_gap.as_ref().is_some_and(|it| it.access_version != version),
            claims: applier.lock_claims(),
            token_floor,
        };
        let outliner = after_gap.map_or_else(|| applier.outliner(), |it| it.outliner);
        let ControlFlow::Continue(()) = history.visit(outliner, |command| {
            if command.slot >= first && command.outline.impact != Impact::Read {
                dropped.add(command);
            }
            ControlFlow::<Infallible>::Continue(())
        })?;
        Ok(dropped)
    }

    fn add(&mut self, command: LoggedCommand) {
        *self.counts.entry(command.outline.command.clone()).or_default() += 1;
        match command.outline.impact {
            Impact::Grant => self.grants.add(command),
            Impact::KeyLock => self.key_locks.add(command),
            Impact::Script => self.scripts.add(command),
            Impact::Security => self.security.push(command),
            Impact::Write | Impact::Read | Impact::Internal => {}
        }
    }
}

impl Excerpt {
    /// The most commands in an excerpt.
    pub const LENGTH: usize = 25;

    fn add(&mut self, command: LoggedCommand) {
        self.total += 1;
        let new = &command.outline;
        self.latest.retain(|it| it.outline.keys != new.keys || it.outline.subjects != new.subjects);
        if self.latest.len() == Self::LENGTH {
            self.latest.remove(0);
        }
        self.latest.push(command);
    }
}
