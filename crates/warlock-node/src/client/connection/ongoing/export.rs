//! The steps of one `SYNC`: wait for a snapshot, and have it sent in parts.

use std::mem;

use warlock_paxos::Slot;
use warlock_store::ExportOptions;

use crate::api::jobs::{BackgroundJob, ExportJob, Permit};

#[derive(Debug)]
pub(crate) struct Export(Stage);

#[derive(Debug)]
enum Stage {
    /// The host takes a snapshot.
    Snapshot { options: ExportOptions, takes_mark: bool, permit: Permit },
    /// The owner of the connection has not taken the job yet.
    Ready(ExportJob),
    /// The job converts the snapshot, and has reported nothing.
    Converting,
    /// The client has a part of the file. The job waits until it is asked for the next.
    Sending { is_asked: bool },
}

impl Export {
    pub(crate) const fn new(options: ExportOptions, takes_mark: bool, permit: Permit) -> Self {
        Self(Stage::Snapshot { options, takes_mark, permit })
    }

    /// Takes the host's description of the snapshot. An error is the reply to the client.
    pub(crate) fn note_snapshot(&mut self, description: &[u8]) -> Result<(), String> {
        let Stage::Snapshot { options, takes_mark, permit } =
            mem::replace(&mut self.0, Stage::Converting)
        else {
            unreachable!("the host answers each operation once");
        };
        let description = serde_json::from_slice::<serde_json::Value>(description).ok();
        let slot =
            description.and_then(|it| it["slot"].as_u64()).ok_or("ERR there is no snapshot")?;
        self.0 = Stage::Ready(ExportJob { slot: Slot::new(slot), options, takes_mark, permit });
        Ok(())
    }

    pub(crate) fn note_part(&mut self) {
        self.0 = Stage::Sending { is_asked: false };
    }

    /// Whether the client has a part of the file, so that it cannot be sent an error any more.
    pub(crate) const fn has_begun(&self) -> bool {
        matches!(self.0, Stage::Sending { .. })
    }

    /// The job that is due, if any. The next part waits until the client `has_room`.
    pub(super) fn take_job(&mut self, has_room: bool) -> Option<BackgroundJob> {
        let (next, job) = match mem::replace(&mut self.0, Stage::Converting) {
            Stage::Ready(job) => (Stage::Converting, Some(BackgroundJob::Export(job))),
            Stage::Sending { is_asked: false } if has_room => {
                (Stage::Sending { is_asked: true }, Some(BackgroundJob::More))
            }
            stage @ (Stage::Snapshot { .. } | Stage::Converting | Stage::Sending { .. }) => {
                (stage, None)
            }
        };
        self.0 = next;
        job
    }
}
