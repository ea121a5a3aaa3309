//! Carries out `SYNC` and `MIGRATE`, which take several steps and a [`BackgroundJob`].
//!
//! The request stays first among the deferred ones meanwhile, so no other request of its connection
//! runs, and every reply from the log belongs to it.

mod migration;

use bytes::Bytes;
use warlock_paxos::Slot;
use warlock_store::entry::Kind;
use warlock_store::{Class, CommandSpec, Directive, ExportOptions};

use self::migration::{Migration, Task};
use super::local::record;
use super::pipeline::Pipeline;
use super::request::Step;
use super::wait::Awaiting;
use crate::api::jobs::{BackgroundJob, ExportJob, Permit, Report};
use crate::api::operations::Operation;
use crate::api::worker::WorkerRequest;
use crate::client::commands::Migrate;
use crate::client::limits::EXPORT_PART_LENGTH;
use crate::client::worker::Turn;

/// The command that is under way.
#[derive(Debug)]
pub(super) struct Running {
    work: Work,
    /// What the owner of the connection has not taken yet.
    job: Option<BackgroundJob>,
}

#[derive(Debug)]
enum Work {
    /// `SYNC` waits for its snapshot.
    Snapshot {
        options: ExportOptions,
        takes_mark: bool,
        permit: Permit,
    },
    /// The client may have a part of the file.
    Export {
        has_begun: bool,
    },
    Migration(&'static CommandSpec, Box<Migration>),
}

impl Pipeline {
    /// Has the host take a snapshot, as for a backup.
    pub(super) fn begin_export(
        &mut self,
        spec: &'static CommandSpec,
        (options, takes_mark, permit): (ExportOptions, bool, Permit),
        turn: &mut Turn,
    ) -> Step {
        let (connection, operation) = (self.id, Operation::Backup);
        turn.batcher.ask(|worker| WorkerRequest::Operate { worker, connection, operation });
        let work = Work::Snapshot { options, takes_mark, permit };
        self.running = Some(Box::new(Running { work, job: None }));
        self.await_host(spec, Awaiting::BackgroundJob, turn)
    }

    pub(super) fn begin_migration(
        &mut self,
        spec: &'static CommandSpec,
        command: Migrate,
        turn: &mut Turn,
    ) -> Step {
        let store = &turn.shared.store;
        let number = store.registers_watches().then(|| turn.front.jobs.next_number());
        let migration = Migration::new(command, self.state.database, number, store.next_slot());
        let work = Work::Migration(spec, Box::new(migration));
        self.running = Some(Box::new(Running { work, job: None }));
        // The first task is for the log, so the request is deferred before it ends.
        self.pursue_migration(turn);
        self.await_host(spec, Awaiting::BackgroundJob, turn)
    }

    /// Takes the host's description of the snapshot for `SYNC`.
    pub(super) fn on_snapshot(&mut self, outcome: Result<Bytes, String>, turn: &mut Turn) {
        let Some(Running { work: Work::Snapshot { options, takes_mark, permit }, .. }) =
            self.running.take().map(|running| *running)
        else {
            unreachable!("the host answers each operation once");
        };
        let description = match outcome {
            Ok(description) => serde_json::from_slice::<serde_json::Value>(&description).ok(),
            Err(text) => return self.end_host_wait(turn, |reply| reply.error(&text)),
        };
        let Some(slot) = description.and_then(|it| it["slot"].as_u64()) else {
            return self.end_host_wait(turn, |reply| reply.error("ERR there is no snapshot"));
        };
        if let Some(act) = self.wait.record.take() {
            record(&act, turn);
        }
        // The job reads the file by itself.
        turn.batcher.ask(|worker| WorkerRequest::Forget { worker, connection: self.id });
        let job = ExportJob { slot: Slot::new(slot), options, takes_mark, permit };
        let (work, job) = (Work::Export { has_begun: false }, Some(BackgroundJob::Export(job)));
        self.running = Some(Box::new(Running { work, job }));
    }

    pub(super) fn on_report(&mut self, report: Report, turn: &mut Turn) {
        let Some(Running { work, job }) = self.running.as_deref_mut() else { return };
        match (report, work) {
            (Report::Part(bytes), Work::Export { has_begun }) => {
                (*has_begun, *job) = (true, Some(BackgroundJob::More));
                self.output.buffer().extend_from_slice(&bytes);
            }
            (Report::Exported(Err(text)), Work::Export { has_begun: false }) => {
                self.running = None;
                self.end_host_wait(turn, |reply| reply.error(&text));
            }
            // The close tells a client that its file is incomplete, or that no writes follow.
            (Report::Exported(_), _) => {
                self.running = None;
                self.wait.end(&turn.front);
                self.drop_deferred_and_close();
            }
            (Report::Sent { confirmed, error }, Work::Migration(_, migration)) => {
                migration.note_sent(&confirmed, error, turn.shared.store.next_slot());
            }
            (Report::Part(_) | Report::Sent { .. }, _) => {}
        }
    }

    /// Takes a reply from the log if it belongs to a migration. Returns whether it does.
    #[inline]
    pub(super) fn takes_for_job(&mut self, reply: &[u8]) -> bool {
        let Some(Running { work: Work::Migration(_, migration), .. }) = self.running.as_deref_mut()
        else {
            return false;
        };
        migration.note_reply(reply);
        true
    }

    /// Starts the next task of a migration, if it has one.
    #[inline]
    pub(super) fn pursue_job(&mut self, turn: &mut Turn) {
        // A connection that is being closed has dropped its requests.
        if self.running.is_some() && self.deferred_count() > 0 && !turn.orders.pauses(Class::Write)
        {
            self.pursue_migration(turn);
        }
    }

    /// The job that is due, if any. The next part of a file waits until the client has room.
    #[inline]
    pub(super) fn take_job(&mut self) -> Option<BackgroundJob> {
        let is_wanted = self.running.is_some() && self.deferred_count() > 0;
        let has_room = || self.output.pending() < EXPORT_PART_LENGTH;
        let running = self.running.as_mut().filter(|_| is_wanted)?;
        running.job.take_if(|job| !matches!(job, BackgroundJob::More) || has_room())
    }

    /// Bytes of the keys and values that a migration holds.
    pub(super) fn job_bytes(&self) -> usize {
        match self.running.as_deref() {
            Some(Running { work: Work::Migration(_, migration), .. }) => migration.bytes(),
            _ => 0,
        }
    }

    fn pursue_migration(&mut self, turn: &mut Turn) {
        let Some(Running { work: Work::Migration(spec, migration), job }) =
            self.running.as_deref_mut()
        else {
            return;
        };
        let spec = *spec;
        match migration.take_task() {
            None => {}
            Some(Task::Watch(content)) => {
                self.submit_step(spec, Kind::Directive, &Directive::Watch(&content).words(), turn);
            }
            Some(Task::Execute(transaction)) => {
                let words = Vec::from_iter(transaction.words());
                self.submit_step(spec, Kind::Transaction, &words, turn);
            }
            Some(Task::Send(commands)) => *job = Some(BackgroundJob::Send(commands)),
            Some(Task::Reply(encoded)) => {
                self.running = None;
                self.end_host_wait(turn, |reply| reply.encoded(&encoded));
            }
        }
    }
}
