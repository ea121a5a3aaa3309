//! Drives `SYNC` and `MIGRATE`, which take several steps and a [`BackgroundJob`].

use bytes::Bytes;
use warlock_store::entry::Kind;
use warlock_store::{CommandSpec, Directive};

use super::Pipeline;
use crate::api::jobs::{BackgroundJob, Report};
use crate::api::operations::Operation;
use crate::api::worker::WorkerRequest;
use crate::client::commands::Migrate;
use crate::client::connection::ongoing::Ongoing;
use crate::client::connection::ongoing::export::Export;
use crate::client::connection::ongoing::migration::{Migration, Task};
use crate::client::connection::recording::record;
use crate::client::connection::step::Step;
use crate::client::connection::wait::Awaiting;
use crate::client::limits::EXPORT_PART_LENGTH;
use crate::client::worker::Turn;

impl Pipeline {
    /// Has the host take a snapshot, as for a backup.
    pub(super) fn begin_export(
        &mut self,
        spec: &'static CommandSpec,
        export: Export,
        turn: &mut Turn,
    ) -> Step {
        let (connection, operation) = (self.state.id, Operation::Backup);
        turn.batcher.ask(|worker| WorkerRequest::Operate { worker, connection, operation });
        self.ongoing.begin(Ongoing::Export(Box::new(export)));
        self.await_host(spec, Awaiting::BackgroundJob, turn)
    }

    pub(super) fn begin_migration(
        &mut self,
        spec: &'static CommandSpec,
        command: Migrate,
        turn: &mut Turn,
    ) -> Step {
        let migration = Migration::new(spec, command, self.state.database, turn);
        self.ongoing.begin(Ongoing::Migration(Box::new(migration)));
        // The first task is for the log, so the request is deferred before it ends.
        self.pursue_migration(turn);
        self.await_host(spec, Awaiting::BackgroundJob, turn)
    }

    /// Takes the host's description of the snapshot for `SYNC`.
    pub(super) fn on_snapshot(&mut self, outcome: Result<Bytes, String>, turn: &mut Turn) {
        let Ongoing::Export(export) = &mut self.ongoing else { return };
        if let Err(text) = outcome.and_then(|description| export.note_snapshot(&description)) {
            self.ongoing = Ongoing::Nothing;
            return self.end_host_wait(turn, |reply| reply.error(&text));
        }
        if let Some(act) = self.wait.record.take() {
            record(&act, turn);
        }
        // The job reads the file by itself.
        turn.batcher.ask(|worker| WorkerRequest::Forget { worker, connection: self.state.id });
    }

    pub(crate) fn on_report(&mut self, report: Report, turn: &mut Turn) {
        match (report, &mut self.ongoing) {
            (Report::Part(bytes), Ongoing::Export(export)) => {
                export.note_part();
                turn.memory.charge(bytes.len());
                self.output.buffer().extend_from_slice(&bytes);
            }
            (Report::Exported(Err(text)), Ongoing::Export(export)) if !export.has_begun() => {
                self.ongoing = Ongoing::Nothing;
                self.end_host_wait(turn, |reply| reply.error(&text));
            }
            // The close tells a client that its file is incomplete, or that no writes follow.
            (Report::Exported(_), Ongoing::Export(_)) => {
                self.ongoing = Ongoing::Nothing;
                self.wait.end(&turn.front);
                self.drop_deferred_and_close();
            }
            (Report::Sent { confirmed, error }, Ongoing::Migration(migration)) => {
                migration.note_sent(&confirmed, error, turn.shared.store.next_slot());
            }
            (Report::Part(_) | Report::Exported(_) | Report::Sent { .. }, _) => {}
        }
    }

    /// The job that is due, if any. A connection that is being closed has dropped its request.
    #[inline]
    pub(crate) fn take_job(&mut self) -> Option<BackgroundJob> {
        let has_room = self.output.pending() < EXPORT_PART_LENGTH;
        if self.deferred_count() > 0 { self.ongoing.take_job(has_room) } else { None }
    }

    /// Starts the next task of a migration, if it has one.
    pub(super) fn pursue_migration(&mut self, turn: &mut Turn) {
        let Ongoing::Migration(migration) = &mut self.ongoing else { return };
        let spec = migration.spec();
        match migration.advance() {
            None => {}
            Some(Task::Watch(content)) => {
                let words = Directive::Watch(&content).words();
                self.sender().submit_step(spec, Kind::Directive, &words, turn);
            }
            Some(Task::Execute(transaction)) => {
                let words = Vec::from_iter(transaction.words());
                self.sender().submit_step(spec, Kind::Transaction, &words, turn);
            }
            Some(Task::Reply(encoded)) => {
                self.ongoing = Ongoing::Nothing;
                self.end_host_wait(turn, |reply| reply.encoded(&encoded));
            }
        }
    }
}
