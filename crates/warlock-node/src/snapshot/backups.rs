//! Tracks the clients that wait for a snapshot of this node, or download one as a backup.
//!
//! A slow or vanished client costs an open file and the space of an obsolete snapshot, both for a
//! limited time. Neither the log nor the next snapshot waits for a client.

use std::collections::BTreeMap;
use std::mem;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use serde_json::json;
use warlock_errors::ErrorCode;
use warlock_paxos::limits::SNAPSHOT_CHUNK_BYTES;
use warlock_paxos::{Instant, NodeId, Slot, SnapshotChunk};

use crate::api::operations::{Client, OperatorError};
use crate::limits::{BACKUP_HELD_MAX, BACKUP_TIME_MAX, BACKUPS_MAX, SNAPSHOT_STREAM_IDLE};
use crate::snapshot::job::{Downloader, SnapshotJob};

/// The backups in progress.
#[derive(Debug, Default)]
pub(crate) struct Backups {
    /// Clients that wait to download a snapshot that covers every slot below.
    waiting: Vec<(Client, Slot)>,
    /// Clients that only wait until such a snapshot exists (`SAVE`).
    saving: Vec<(Client, Slot)>,
    downloads: BTreeMap<Client, Download>,
    /// The date at which a client last got the end of a snapshot.
    sent_us: Option<u64>,
}

#[derive(Debug)]
struct Download {
    began: Instant,
    asked_at: Instant,
    /// The request that is being read from the disk.
    pending: Option<Pending>,
    /// The slot and description of a snapshot whose state is not confirmed yet.
    held: Option<(Slot, Bytes)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Pending {
    /// The slot and length of the snapshot.
    Description,
    Part,
}

impl Backups {
    /// Makes `client` wait until a snapshot covers every slot below `applied`.
    pub(crate) fn begin_save(&mut self, client: Client, applied: Slot) {
        self.saving.push((client, applied));
    }

    /// The same for a client that will download the snapshot.
    pub(crate) fn begin_backup(
        &mut self,
        client: Client,
        applied: Slot,
    ) -> Result<(), OperatorError> {
        self.check_limit()?;
        self.waiting.push((client, applied));
        Ok(())
    }

    /// Returns the job that reads a part for `client`.
    pub(crate) fn read_part(
        &mut self,
        now: Instant,
        client: Client,
        slot: Slot,
        offset: u64,
    ) -> Result<SnapshotJob, OperatorError> {
        if !self.downloads.contains_key(&client) {
            self.check_limit()?;
        }
        self.note_request(now, client, Some(Pending::Part));
        Ok(read(client, slot, offset))
    }

    /// Removes the `SAVE` clients that a new snapshot at `slot` satisfies.
    pub(crate) fn finish_saves(&mut self, slot: Slot) -> impl Iterator<Item = Client> {
        self.saving.extract_if(.., move |(_, from)| *from <= slot).map(|(client, _)| client)
    }

    /// Starts the downloads that waited for a new snapshot at `slot`, and returns their first jobs.
    pub(crate) fn start_copies(
        &mut self,
        now: Instant,
        slot: Slot,
    ) -> impl Iterator<Item = SnapshotJob> {
        let downloads = &mut self.downloads;
        self.waiting.extract_if(.., move |(_, from)| *from <= slot).map(move |(client, _)| {
            // Reading the first part opens the file and gives its length.
            let pending = Some(Pending::Description);
            downloads.insert(client, Download { began: now, asked_at: now, pending, held: None });
            read(client, slot, 0)
        })
    }

    /// Removes all waiting clients after a snapshot has failed, and returns their replies.
    pub(crate) fn refuse_waiting(
        &mut self,
        error: &str,
    ) -> impl Iterator<Item = (Client, OperatorError)> {
        let clients = mem::take(&mut self.waiting).into_iter().chain(mem::take(&mut self.saving));
        let message = format!("cannot write a snapshot: {error}");
        clients.map(move |(client, _)| {
            (client, OperatorError::refused(ErrorCode::SnapshotFailed, &message))
        })
    }

    /// Turns a part that was read into the reply for `client`, unless that has gone. After the last
    /// part, also returns the job that closes the file. If the node `holds` its backups, the
    /// description waits for [`Self::release`].
    pub(crate) fn reply(
        &mut self,
        client: Client,
        node: NodeId,
        chunk: SnapshotChunk,
        holds: bool,
    ) -> Option<(Result<Bytes, OperatorError>, Option<SnapshotJob>)> {
        let download = self.downloads.get_mut(&client)?;
        let pending = download.pending.take();
        let SnapshotChunk { slot, offset, total, bytes } = chunk;
        let is_done = pending == Some(Pending::Part) && offset + bytes.len() as u64 >= total;
        let outcome = match pending {
            _ if total == 0 => Err(OperatorError::refused(
                ErrorCode::BackupExpired,
                format!("the backup took too long, and the snapshot of {slot} was deleted"),
            )),
            Some(Pending::Description) => {
                let description = json!({
                    "node": node.number(),
                    "slot": slot.position(),
                    "bytes": total,
                    "part_bytes": SNAPSHOT_CHUNK_BYTES,
                });
                if holds {
                    download.held = Some((slot, description.to_string().into()));
                    return None;
                }
                Ok(description.to_string().into())
            }
            Some(Pending::Part) | None => Ok(bytes),
        };
        Some((outcome, if is_done { self.forget(client) } else { None }))
    }

    /// Records that a client has got the end of a snapshot. The client may yet fail to store it, or
    /// want only an export, so this is no backup before [`Self::confirm`].
    pub(crate) const fn note_sent(&mut self, date_us: u64) {
        self.sent_us = Some(date_us);
    }

    /// Makes the last snapshot that was sent the `last_backup_us`. Its date is that of the sending,
    /// so a repeated confirmation does not make a backup younger. Returns that date.
    pub(crate) fn confirm(&self, last_backup_us: &AtomicU64) -> Result<u64, OperatorError> {
        let sent_us = self.sent_us.ok_or_else(|| {
            let message = "this node has sent no backup since its start";
            OperatorError::refused(ErrorCode::NoBackupSent, message)
        })?;
        last_backup_us.fetch_max(sent_us, Ordering::Relaxed);
        Ok(sent_us)
    }

    /// Takes the descriptions of the snapshots whose slot `is_judged`, or that have waited enough.
    pub(crate) fn release(
        &mut self,
        now: Instant,
        is_judged: impl Fn(Slot) -> bool,
    ) -> impl Iterator<Item = (Client, Bytes)> {
        self.downloads.iter_mut().filter_map(move |(client, download)| {
            let is_late = now.since(download.began) > BACKUP_HELD_MAX;
            let (_, description) =
                download.held.take_if(|(slot, _)| is_late || is_judged(*slot))?;
            Some((*client, description))
        })
    }

    /// Forgets a client, and returns the job that closes its file.
    pub(crate) fn forget(&mut self, gone: Client) -> Option<SnapshotJob> {
        self.waiting.retain(|(client, _)| *client != gone);
        self.saving.retain(|(client, _)| *client != gone);
        self.downloads.remove(&gone).map(|_| close(gone))
    }

    /// Closes the downloads that are idle or take too long, and all of them while the disk is full.
    /// A client that continues anyway gets its snapshot if that is still on the disk.
    pub(crate) fn expire(
        &mut self,
        now: Instant,
        is_full: bool,
    ) -> impl Iterator<Item = SnapshotJob> {
        let is_over = move |_: &Client, download: &mut Download| {
            let is_idle = now.since(download.asked_at) > SNAPSHOT_STREAM_IDLE;
            let is_late = now.since(download.began) > BACKUP_TIME_MAX;
            download.pending.is_none() && download.held.is_none() && (is_idle || is_late || is_full)
        };
        self.downloads.extract_if(.., is_over).map(|(client, _)| close(client))
    }

    /// Whether any client waits for a snapshot.
    pub(crate) const fn are_waiting(&self) -> bool {
        !self.waiting.is_empty() || !self.saving.is_empty()
    }

    /// Whether any client waits for a verdict on the state.
    pub(crate) fn are_held(&self) -> bool {
        self.downloads.values().any(|download| download.held.is_some())
    }

    fn check_limit(&self) -> Result<(), OperatorError> {
        if self.waiting.len() + self.downloads.len() >= BACKUPS_MAX {
            let message = "this node is serving its maximum number of backups";
            return Err(OperatorError::try_again(ErrorCode::TooManyBackups, message));
        }
        Ok(())
    }

    fn note_request(&mut self, now: Instant, client: Client, pending: Option<Pending>) {
        let began = self.downloads.get(&client).map_or(now, |download| download.began);
        self.downloads.insert(client, Download { began, asked_at: now, pending, held: None });
    }
}

const fn close((worker, connection): Client) -> SnapshotJob {
    SnapshotJob::Close(Downloader::Client(worker, connection))
}

const fn read((worker, connection): Client, slot: Slot, offset: u64) -> SnapshotJob {
    SnapshotJob::Read { to: Downloader::Client(worker, connection), slot: Some(slot), offset }
}

#[cfg(test)]
mod tests {
    use warlock_paxos::Span;

    use super::*;
    use crate::api::worker::ConnectionId;

    const START: Instant = Instant::from_nanos(0);

    fn client(number: u64) -> Client {
        (0, ConnectionId(number))
    }

    #[test]
    fn idle_and_overlong_downloads_are_closed() {
        let mut backups = Backups::default();
        for number in 0..BACKUPS_MAX as u64 {
            assert!(backups.check_limit().is_ok());
            backups.note_request(START, client(number), None);
        }
        assert!(backups.check_limit().is_err());
        let mut now = START;
        while now.since(START) < BACKUP_TIME_MAX {
            assert!(backups.downloads.contains_key(&client(0)), "it continues at {now:?}");
            now = now.after(SNAPSHOT_STREAM_IDLE);
            backups.note_request(now, client(0), None);
            backups.expire(now, false).for_each(drop);
            assert!(backups.downloads.len() <= 1 || now.since(START) <= SNAPSHOT_STREAM_IDLE);
        }
        assert_eq!(backups.expire(now.after(Span::from_millis(1)), false).count(), 1);
        assert!(backups.downloads.is_empty());
    }

    #[test]
    fn a_held_backup_is_offered_when_it_is_judged_or_late() {
        let (mut backups, slot) = (Backups::default(), Slot::new(7));
        let last = START.after(BACKUP_HELD_MAX);
        for (now, is_judged) in [(START, true), (last.after(Span::from_millis(1)), false)] {
            backups.note_request(START, client(1), Some(Pending::Description));
            let chunk = SnapshotChunk { slot, offset: 0, total: 9, bytes: Bytes::new() };
            assert!(backups.reply(client(1), NodeId::new(1), chunk, true).is_none());
            assert_eq!(backups.release(last, |held| held != slot).count(), 0);
            assert_eq!(backups.expire(last, true).count(), 0);
            assert_eq!(backups.release(now, |_| is_judged).count(), 1);
            assert!(!backups.are_held());
        }
    }

    #[test]
    fn a_full_disk_closes_downloads_but_answers_pending_requests_first() {
        let mut backups = Backups::default();
        backups.note_request(START, client(1), Some(Pending::Part));
        backups.note_request(START, client(2), None);
        assert_eq!(backups.expire(START, true).count(), 1);
        assert!(backups.forget(client(1)).is_some());
    }
}
