//! Backups: clients that copy a snapshot of this node, part by part.
//!
//! Whoever is slow or gone costs an open file, and the space of a snapshot that has had successors,
//! and both for a limited time. Neither the log nor the next snapshot waits for anybody here.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde_json::json;
use warlock_errors::ErrorCode;
use warlock_paxos::limits::SNAPSHOT_CHUNK_BYTES;
use warlock_paxos::{Instant, Slot, SnapshotChunk};

use super::operating::answer;
use super::{Effect, Host};
use crate::api::limits::{BACKUP_TIME_MAX, BACKUPS_MAX, SNAPSHOT_STREAM_IDLE};
use crate::api::operations::{Client, OperatorError};
use crate::snapshot::worker::{Downloader, SnapshotJob};

/// The backups under way.
#[derive(Debug, Default)]
pub(super) struct Backups {
    /// Who waits for a snapshot that covers every slot below.
    waiting: Vec<(Client, Slot)>,
    /// The same for who does not want to copy it (`SAVE`).
    saving: Vec<(Client, Slot)>,
    copies: BTreeMap<Client, Copy>,
}

/// A snapshot that a client copies.
#[derive(Debug)]
struct Copy {
    began: Instant,
    asked_at: Instant,
    question: Question,
}

/// What a client waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Question {
    None,
    /// What there is to copy.
    Whole,
    Part,
}

impl Backups {
    /// Whatever comes of it is for nobody any more.
    pub(super) fn forget(&mut self, gone: Client, out: &mut Vec<Effect>) {
        self.waiting.retain(|(client, _)| *client != gone);
        self.saving.retain(|(client, _)| *client != gone);
        if self.copies.remove(&gone).is_some() {
            out.push(close(gone));
        }
    }

    /// Closes the files of those that ask no more or take too long, and all of them while the disk
    /// needs their space. Who goes on all the same gets its snapshot if that is still on the disk.
    pub(super) fn expire(&mut self, now: Instant, is_full: bool, out: &mut Vec<Effect>) {
        let is_over = |copy: &Copy| {
            let is_idle = now.since(copy.asked_at) > SNAPSHOT_STREAM_IDLE;
            let is_late = now.since(copy.began) > BACKUP_TIME_MAX;
            copy.question == Question::None && (is_idle || is_late || is_full)
        };
        let over = self.copies.extract_if(.., |_, copy| is_over(copy));
        out.extend(over.map(|(client, _)| close(client)));
    }

    pub(super) const fn are_waiting(&self) -> bool {
        !self.waiting.is_empty() || !self.saving.is_empty()
    }

    fn has_room(&self) -> bool {
        self.waiting.len() + self.copies.len() < BACKUPS_MAX
    }

    fn begin(&mut self, now: Instant, client: Client, question: Question) {
        let copy = self.copies.entry(client);
        let copy = copy.or_insert(Copy { began: now, asked_at: now, question });
        (copy.asked_at, copy.question) = (now, question);
    }
}

impl Host {
    /// Why no snapshot is taken now, if there is a reason.
    fn check_saving(&self) -> Result<(), OperatorError> {
        if self.applied == Slot::FIRST {
            let message = "there is nothing to back up: nothing was ever written";
            return Err(OperatorError::refused(ErrorCode::NothingToBackUp, message));
        }
        if self.comparison.fenced.is_some() {
            let message = "the data of this node differs from that of other nodes";
            return Err(OperatorError::refused(ErrorCode::StateDiverged, message));
        }
        Ok(())
    }

    /// Has a snapshot taken of everything that is applied by now, and `client` told when it is
    /// complete.
    pub(super) fn begin_save(&mut self, client: Client) -> Result<(), OperatorError> {
        self.check_saving()?;
        self.backups.saving.push((client, self.applied));
        self.snapshots.wanted = true;
        Ok(())
    }

    /// Has a snapshot taken of everything that is applied by now, for `client` to copy.
    pub(super) fn begin_backup(&mut self, client: Client) -> Result<(), OperatorError> {
        self.check_saving()?;
        if !self.backups.has_room() {
            return Err(OperatorError::try_again(ErrorCode::TooManyBackups, CROWDED));
        }
        self.backups.waiting.push((client, self.applied));
        self.snapshots.wanted = true;
        Ok(())
    }

    /// Has a part of a snapshot read for `client`.
    pub(super) fn read_backup(
        &mut self,
        now: Instant,
        client: Client,
        slot: Slot,
        offset: u64,
        out: &mut Vec<Effect>,
    ) -> Result<(), OperatorError> {
        if !self.backups.copies.contains_key(&client) && !self.backups.has_room() {
            return Err(OperatorError::try_again(ErrorCode::TooManyBackups, CROWDED));
        }
        self.backups.begin(now, client, Question::Part);
        out.push(read(client, slot, offset));
        Ok(())
    }

    /// A snapshot of this node covers every slot below `slot`: lets those copy it who waited.
    pub(super) fn offer_backup(&mut self, now: Instant, slot: Slot, out: &mut Vec<Effect>) {
        for (client, _) in self.backups.saving.extract_if(.., |(_, from)| *from <= slot) {
            answer(client, Ok(Bytes::new()), out);
        }
        for (client, _) in self.backups.waiting.extract_if(.., |(_, from)| *from <= slot) {
            // The first part says how long the whole is, and the file is open from then on.
            let copy = Copy { began: now, asked_at: now, question: Question::Whole };
            self.backups.copies.insert(client, copy);
            out.push(read(client, slot, 0));
        }
    }

    /// No snapshot could be written.
    pub(super) fn refuse_backups(&mut self, error: &str, out: &mut Vec<Effect>) {
        let saving = std::mem::take(&mut self.backups.saving);
        for (client, _) in std::mem::take(&mut self.backups.waiting).into_iter().chain(saving) {
            let message = format!("cannot write a snapshot: {error}");
            answer(client, Err(OperatorError::refused(ErrorCode::SnapshotFailed, message)), out);
        }
    }

    /// Answers `client` with what was read for it.
    pub(super) fn answer_backup(
        &mut self,
        client: Client,
        chunk: SnapshotChunk,
        out: &mut Vec<Effect>,
    ) {
        // Who is gone has asked for it, and waits no more.
        let Some(copy) = self.backups.copies.get_mut(&client) else { return };
        let SnapshotChunk { slot, offset, total, bytes } = chunk;
        let is_last = offset + bytes.len() as u64 >= total;
        let question = std::mem::replace(&mut copy.question, Question::None);
        let outcome = match question {
            _ if total == 0 => Err(OperatorError::refused(
                ErrorCode::BackupExpired,
                format!("the backup took too long, and the snapshot of {slot} was deleted"),
            )),
            Question::Whole => {
                let node = self.options.node.number();
                let whole = json!({
                    "node": node,
                    "slot": slot.position(),
                    "bytes": total,
                    "part_bytes": SNAPSHOT_CHUNK_BYTES,
                });
                Ok(whole.to_string().into())
            }
            Question::Part | Question::None => Ok(bytes),
        };
        answer(client, outcome, out);
        if question == Question::Part && is_last {
            // Others have the place at once.
            self.backups.forget(client, out);
        }
    }
}

const fn close((worker, connection): Client) -> Effect {
    Effect::Snapshot(SnapshotJob::Close(Downloader::Client(worker, connection)))
}

const fn read((worker, connection): Client, slot: Slot, offset: u64) -> Effect {
    let to = Downloader::Client(worker, connection);
    Effect::Snapshot(SnapshotJob::Read { to, slot: Some(slot), offset })
}

const CROWDED: &str = "this node is serving its maximum number of backups";

#[cfg(test)]
mod tests {
    use warlock_paxos::Span;

    use super::*;
    use crate::api::worker::ConnectionId;

    fn client(number: u64) -> Client {
        (0, ConnectionId(number))
    }

    fn at(span: Span) -> Instant {
        Instant::from_nanos(0).after(span)
    }

    /// Says how many files are closed at an instant.
    fn closed(backups: &mut Backups, now: Instant, is_full: bool) -> usize {
        let mut out = Vec::new();
        backups.expire(now, is_full, &mut out);
        out.len()
    }

    #[test]
    fn who_asks_no_more_or_for_too_long_holds_nothing() {
        let mut backups = Backups::default();
        for number in 0..BACKUPS_MAX as u64 {
            assert!(backups.has_room());
            backups.begin(at(Span::ZERO), client(number), Question::None);
        }
        assert!(!backups.has_room());
        let mut now = at(Span::ZERO);
        while now.since(at(Span::ZERO)) < BACKUP_TIME_MAX {
            assert!(backups.copies.contains_key(&client(0)), "it goes on at {now:?}");
            now = now.after(SNAPSHOT_STREAM_IDLE);
            backups.begin(now, client(0), Question::None);
            closed(&mut backups, now, false);
            assert!(backups.copies.len() <= 1 || now.since(at(SNAPSHOT_STREAM_IDLE)) == Span::ZERO);
        }
        assert_eq!(closed(&mut backups, now.after(Span::from_millis(1)), false), 1);
        assert!(backups.copies.is_empty());
    }

    #[test]
    fn a_full_disk_gets_its_space_back_and_who_waits_is_answered_first() {
        let mut backups = Backups::default();
        backups.begin(at(Span::ZERO), client(1), Question::Part);
        backups.begin(at(Span::ZERO), client(2), Question::None);
        assert_eq!(closed(&mut backups, at(Span::ZERO), true), 1);
        assert!(backups.copies.contains_key(&client(1)));
        let mut out = Vec::new();
        backups.forget(client(1), &mut out);
        assert_eq!(out.len(), 1);
    }
}
