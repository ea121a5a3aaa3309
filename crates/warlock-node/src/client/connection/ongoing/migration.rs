//! The steps of one `MIGRATE`: watch the keys, read them, send them, and delete them.
//!
//! Other clients go on writing meanwhile. A key is therefore deleted only if the target has
//! confirmed it and it has not changed since it was read. That also covers a target which is this
//! very cluster, because `RESTORE` is a change.
//!
//! As in Redis, a watch misses changes to the consumer groups of a stream. A stream is therefore
//! read again after the transfer, and is guarded from then on by its group of keys, which misses
//! nothing but also counts the writes to other keys.

use warlock_resp::{Frames, decimal, encode_request};
use warlock_store::{CommandSpec, Transaction};

use crate::api::jobs::{BackgroundJob, SendJob};
use crate::client::commands::Migrate;
use crate::client::worker::Turn;

const CHANGED: &str = "ERR a key may have changed or expired while it was migrated, so none was \
                       deleted. The target has the earlier values: repeat the command with \
                       REPLACE, unless the target is this cluster";

/// What the connection has to do next.
#[derive(Debug)]
pub(crate) enum Task {
    /// Submit a watch directive with this content.
    Watch(Vec<u8>),
    Execute(Transaction),
    /// End the command with this encoded reply.
    Reply(Vec<u8>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Watching,
    Reading,
    /// The job waits for the end of a pause.
    Prepared,
    Sending,
    /// The streams are read again. The state had this slot next before that.
    Comparing(u64),
    Deleting,
}

#[derive(Debug)]
pub(crate) struct Migration {
    spec: &'static CommandSpec,
    stage: Stage,
    task: Option<Task>,
    /// Until the owner of the connection takes it.
    job: Option<Box<SendJob>>,
    /// Those that are asked for, then those that exist, then those that the target has confirmed.
    keys: Vec<Key>,
    database: u8,
    is_copy: bool,
    replaces: bool,
    /// The number of its registration.
    number: u64,
    /// No later than the slot in which the keys are read.
    slot: u64,
    /// Bytes of the commands for the target.
    sent: usize,
    /// The first failure at the target. The keys that it has confirmed are deleted all the same.
    error: Option<String>,
}

#[derive(Debug)]
struct Key {
    name: Vec<u8>,
    /// Of a stream that has been read.
    seal: Option<Seal>,
}

/// The length of a `DUMP` payload, and the checksum at its end.
type Seal = (usize, Option<[u8; 8]>);

impl Migration {
    pub(crate) fn new(
        spec: &'static CommandSpec,
        command: Migrate,
        database: u8,
        turn: &Turn,
    ) -> Self {
        let store = &turn.shared.store;
        let Migrate { job, keys, is_copy, replaces } = command;
        let mut migration = Self {
            spec,
            stage: Stage::Watching,
            task: None,
            job: Some(job),
            keys: keys.into_iter().map(|name| Key { name, seal: None }).collect(),
            database,
            is_copy,
            replaces,
            number: turn.front.jobs.next_number(),
            slot: store.next_slot(),
            sent: 0,
            error: None,
        };
        match is_copy {
            true => migration.read(),
            false => migration.task = Some(Task::Watch(migration.watched().1)),
        }
        migration
    }

    pub(crate) const fn spec(&self) -> &'static CommandSpec {
        self.spec
    }

    /// Goes on, which a pause of writes forbids. Returns what the connection has to do now.
    pub(crate) fn advance(&mut self) -> Option<Task> {
        if self.stage == Stage::Prepared {
            self.stage = Stage::Sending;
        }
        self.task.take()
    }

    pub(super) fn take_job(&mut self) -> Option<BackgroundJob> {
        self.job.take_if(|_| self.stage == Stage::Sending).map(BackgroundJob::Send)
    }

    /// Takes the log's reply to the last task.
    pub(crate) fn note_reply(&mut self, reply: &[u8]) {
        let mut replies = Frames::split(Frames::body(reply));
        let mut all = std::iter::once(reply).chain(Frames::split(Frames::body(reply)));
        if let Some(error) = all.find(|it| it.starts_with(b"-")) {
            self.task = Some(Task::Reply(error.to_vec()));
            return;
        }
        match self.stage {
            Stage::Watching => self.read(),
            Stage::Reading => self.send(replies),
            Stage::Comparing(slot) => {
                let mut seals = self.keys.iter().filter_map(|key| key.seal);
                match seals.all(|it| replies.next().and_then(payload).map(seal) == Some(it)) {
                    true => self.delete(slot),
                    false => self.end(Some(CHANGED.to_owned())),
                }
            }
            Stage::Deleting if replies.next().is_none() => self.end(Some(CHANGED.to_owned())),
            Stage::Deleting => self.end(None),
            Stage::Prepared | Stage::Sending => {
                unreachable!("nothing is in the log while the keys are sent")
            }
        }
    }

    /// Takes the target's verdict on each key. The state has `slot` next.
    pub(crate) fn note_sent(&mut self, confirmed: &[bool], error: Option<String>, slot: u64) {
        let mut confirmed = confirmed.iter();
        self.keys.retain(|_| confirmed.next() == Some(&true));
        (self.error, self.sent) = (error, 0);
        if self.is_copy || self.keys.is_empty() {
            return self.end(None);
        }
        let mut streams = Transaction::of_migration();
        for key in self.keys.iter().filter(|key| key.seal.is_some()) {
            streams.push_on_key(self.database, "DUMP", &key.name);
        }
        match streams.is_empty() {
            true => self.delete(slot),
            false => {
                (self.stage, self.task) = (Stage::Comparing(slot), Some(Task::Execute(streams)));
            }
        }
    }

    pub(super) fn bytes(&self) -> usize {
        self.sent
    }

    fn read(&mut self) {
        let mut transaction = Transaction::of_migration();
        for key in &self.keys {
            for name in ["TYPE", "PTTL", "DUMP"] {
                transaction.push_on_key(self.database, name, &key.name);
            }
        }
        (self.stage, self.task) = (Stage::Reading, Some(Task::Execute(transaction)));
    }

    fn send<'r>(&mut self, mut replies: impl Iterator<Item = &'r [u8]>) {
        let mut commands = Vec::new();
        self.keys.retain_mut(|key| {
            let [kind, ttl, dump] = [(); 3].map(|()| replies.next().unwrap_or_default());
            let Some(payload) = payload(dump) else { return false };
            key.seal = (kind == b"+stream\r\n").then(|| seal(payload));
            // 0 means no deadline to `RESTORE`.
            let ttl = match ttl.get(1..).and_then(|it| decimal::parse(it.trim_ascii_end())) {
                Some(-1) => "0".to_owned(),
                ms => ms.unwrap_or(0).max(1).to_string(),
            };
            let words = [b"RESTORE", &key.name[..], ttl.as_bytes(), payload, b"REPLACE"];
            encode_request(words.into_iter().take(4 + usize::from(self.replaces)), &mut commands);
            true
        });
        match self.job.as_mut().filter(|_| !self.keys.is_empty()) {
            Some(job) => {
                (self.stage, self.sent) = (Stage::Prepared, commands.len());
                job.rounds[1] = (commands, self.keys.len());
            }
            None => self.task = Some(Task::Reply(b"+NOKEY\r\n".to_vec())),
        }
    }

    /// The streams were unchanged in `slot` or later.
    fn delete(&mut self, slot: u64) {
        let (mut transaction, _) = self.watched();
        for key in &self.keys {
            if key.seal.is_some() {
                transaction.watch(self.database, &key.name, slot);
            }
            transaction.push_on_key(self.database, "UNLINK", &key.name);
        }
        (self.stage, self.task) = (Stage::Deleting, Some(Task::Execute(transaction)));
    }

    fn end(&mut self, error: Option<String>) {
        let error = error.or(self.error.take());
        let reply = error.map_or_else(|| "+OK\r\n".to_owned(), |text| format!("-{text}\r\n"));
        self.task = Some(Task::Reply(reply.into_bytes()));
    }

    /// A transaction that watches the keys, and the directive that registers them.
    fn watched(&self) -> (Transaction, Vec<u8>) {
        let (mut transaction, names) =
            (Transaction::of_migration(), self.keys.iter().map(|it| &it.name[..]));
        let ticket = (Transaction::MIGRATIONS, self.number);
        let content = transaction.register(ticket, self.database, names, self.slot);
        (transaction, content)
    }
}

/// The payload in a reply to `DUMP`, unless the key is absent.
fn payload(reply: &[u8]) -> Option<&[u8]> {
    Frames::body(reply).strip_suffix(b"\r\n")
}

fn seal(payload: &[u8]) -> Seal {
    (payload.len(), payload.last_chunk().copied())
}
