//! Dispatch for the requests of archivers, and for what nodes tell each other of archives.

use bytes::Bytes;
use serde::Serialize;
use warlock_errors::ErrorCode;
use warlock_paxos::{Batch, Instant, Slot};

use super::operating::answer;
use super::{Effect, Host};
use crate::api::notes::{Note, NoteKind};
use crate::api::operations::{ArchiveRequest, Client, OperatorError};
use crate::limits::LOG_PART_BYTES;
use crate::snapshot::job::{Downloader, SnapshotJob};
use crate::snapshot::log_shipping::{LogHead, encode_batches};

impl Host {
    /// Answers an archiver now or later, unless its request is refused.
    pub(super) fn serve_archiver(
        &mut self,
        now: Instant,
        client: Client,
        request: ArchiveRequest,
        out: &mut Vec<Effect>,
    ) -> Result<(), OperatorError> {
        match request {
            ArchiveRequest::Follow => {
                self.snapshots.followers.admit(client)?;
                answer(client, Ok(r#"{"follow":"begun"}"#.into()), out);
            }
            ArchiveRequest::Head => {
                self.check_saving()?;
                self.snapshots.followers.note_request(now, client);
                answer(client, Ok(json(&LogHead::of(&self.shared, now))), out);
            }
            ArchiveRequest::Base => {
                self.snapshots.followers.require(client)?;
                self.begin_backup(client)?;
            }
            ArchiveRequest::Log(from) => {
                self.snapshots.followers.require(client)?;
                self.check_logged(from)?;
                self.snapshots.followers.note_request(now, client);
                let (to, bytes) = (Downloader::Client(client.0, client.1), LOG_PART_BYTES);
                out.push(Effect::Snapshot(SnapshotJob::ReadLog { to, from, bytes }));
            }
            ArchiveRequest::Report(report) => {
                let known = self.shared.counters.activity.archives.lock().merge(now, *report);
                let message = "the cluster has its maximum number of archives";
                let refusal = || OperatorError::refused(ErrorCode::TooManyArchives, message);
                answer(client, Ok(json(&known.ok_or_else(refusal)?)), out);
                self.share_archives(now, true, out);
            }
        }
        Ok(())
    }

    /// Gives an archiver the batches that were read for it.
    pub(super) fn ship(&self, to: Client, from: Slot, batches: &[Batch], out: &mut Vec<Effect>) {
        // A snapshot of a peer may have replaced the log meanwhile.
        answer(to, self.check_logged(from).map(|()| encode_batches(batches)), out);
    }

    /// Tells the peers what this node knows of archives and backups, if that `is_urgent` or due.
    pub(super) fn share_archives(&self, now: Instant, is_urgent: bool, out: &mut Vec<Effect>) {
        let news = self.shared.counters.activity.archives.lock().tell(now, is_urgent);
        if let Some(news) = news {
            self.health.tell_peers(now, &Note { kind: NoteKind::Archives, body: json(&news) }, out);
        }
    }

    pub(super) fn learn_of_archives(&self, now: Instant, body: &[u8]) {
        if let Ok(news) = serde_json::from_slice(body) {
            self.shared.counters.activity.archives.lock().learn(now, news);
        }
    }

    fn check_logged(&self, from: Slot) -> Result<(), OperatorError> {
        match self.snapshots.log.start() {
            start if from < start => {
                let message = format!("the log of this node begins at {start}");
                Err(OperatorError::refused(ErrorCode::LogTruncated, message))
            }
            _ => Ok(()),
        }
    }
}

fn json(value: &impl Serialize) -> Bytes {
    serde_json::to_vec(value).expect("all keys are strings").into()
}
