//! The writes of a critical section, which are committed together with the release.

use std::collections::HashSet;
use std::time::Duration;

use warlock_resp::Value;
use warlock_resp::text::escape;

use super::{Guard, Mode};
use crate::command::Command;
use crate::error::Error;
use crate::reply::{FromValue, mismatch};

/// The keys of a command; `None` if it concerns keys that it does not name.
type Keys = Option<Vec<Vec<u8>>>;

/// The reads and writes under one lock; from [`Guard::section`].
#[derive(Debug)]
pub struct Section {
    guard: Guard,
    writes: Vec<Command>,
    /// The reads under a semaphore, whose keys the cluster does not let the section write.
    reads: Vec<Command>,
    /// The keys of the first `resolved` writes; `None` for all keys.
    written: Option<HashSet<Vec<u8>>>,
    resolved: usize,
}

impl Guard {
    /// Runs `body`, and then commits its writes together with the release: exactly once, all or
    /// nothing, and only if the lock is still held. If `body` fails, nothing is written.
    ///
    /// Holders of a shared lock or a semaphore run side by side, and would lose each other's
    /// updates. So a section under a shared lock cannot write, and one under several permits cannot
    /// write a key that it has read. Use [`query_once`](Self::query_once) to do that on purpose.
    ///
    /// # Errors
    /// That of `body`, or else the outcome of the commit. The lock is released in every case.
    ///
    /// | [`Error`] | the writes |
    /// |---|---|
    /// | `Lost`, `Refused`, `Connect`, `Usage` | None was executed. |
    /// | `Server` | One has failed, and the error names it. None stays, except on `redis`. |
    /// | `Unknown`, `Protocol` | All were executed, or none. Take the lock again to find out. |
    ///
    /// The `redis` backend cannot undo a write. There the other writes stay, as the error says.
    pub async fn section<T, E: From<Error>>(
        self,
        body: impl AsyncFnOnce(&mut Section) -> Result<T, E>,
    ) -> Result<T, E> {
        let (writes, reads, written) = (Vec::new(), Vec::new(), Some(HashSet::new()));
        let mut section = Section { guard: self, writes, reads, written, resolved: 0 };
        let result = body(&mut section).await;
        match result {
            Ok(_) => section.commit().await?,
            Err(_) => drop(section.guard.release().await),
        }
        result
    }

    /// Executes a command like [`query_once`](Self::query_once), and releases the lock in the same
    /// step, which saves a round trip unless the lock is shared.
    ///
    /// # Errors
    /// As for `query_once`. The lock is released all the same, if necessary in the background.
    pub async fn release_after<T: FromValue>(self, command: &Command) -> Result<T, Error> {
        if self.mode == Mode::Shared {
            let reply = self.query_once(command).await;
            let _after_the_command = self.release().await;
            return reply;
        }
        let mut replies = self.commit(std::slice::from_ref(command), &[]).await?;
        T::from_value(replies.pop().unwrap_or(Value::Null))
    }

    /// Executes the writes and the release with `LOCK.COMMIT`, and returns the writes' replies.
    async fn commit(mut self, writes: &[Command], reads: &[Command]) -> Result<Vec<Value>, Error> {
        self.require_held()?;
        let mut arguments = Command::new(&self.request.name).number(self.token().0);
        for (kind, commands) in [("WRITE", writes), ("READ", reads)] {
            for command in commands {
                let count = command.words().len() as u64;
                arguments = arguments.arg(kind).number(count).append(command);
            }
        }
        self.expect_end();
        let (core, client) = (&self.request.core, self.client());
        let result = core.calls.send(client, "LOCK.COMMIT", &arguments, client.deadline()).await;
        let mut result = result.map_err(|error| core.note(error))?.into_iter();
        let mut next = || result.next().unwrap_or(Value::Null);
        let outcome = String::from_value(next())?;
        let result = match outcome.as_str() {
            "COMMITTED" => Vec::from_value(next()),
            "FENCED" => Err(self.fenced().await),
            "ABORTED" => {
                Err(failure(writes, usize::from_value(next())?, next(), "nothing is written"))
            }
            "PARTIAL" => {
                let (number, replies) = (usize::from_value(next())?, Vec::from_value(next())?);
                let reply = replies.into_iter().nth(number.saturating_sub(1));
                let effect = "the other writes stay, because the redis backend cannot undo them";
                Err(failure(writes, number, reply.unwrap_or(Value::Null), effect))
            }
            _ => return Err(mismatch("the outcome of a commit")),
        };
        self.request.is_settled = true;
        result
    }
}

impl Section {
    /// The lock, for its token and its signal of loss.
    pub const fn guard(&self) -> &Guard {
        &self.guard
    }

    /// Executes a [read](crate::Client::is_read) at once, if the lock is still held.
    ///
    /// # Errors
    /// [`Error::Usage`] for any other command, and for a key with a collected write, which the read
    /// would not see. Otherwise as for [`Guard::query`].
    pub async fn read<T: FromValue>(&mut self, command: &Command) -> Result<T, Error> {
        self.guard.require_held()?;
        if !self.guard.client().is_read(command).await? {
            return Err(Error::Usage("this command may change data: pass it to Section::write"));
        }
        if !self.writes.is_empty() && self.misses_write(command).await? {
            return Err(Error::Usage("the read would not see a collected write: read first"));
        }
        if matches!(self.guard.mode, Mode::Permits(2..)) {
            self.reads.push(command.clone());
        }
        match self.guard.take_value(command) {
            Some(value) => T::from_value(value),
            None => self.guard.read(command).await,
        }
    }

    /// Collects a command for the commit. Under a shared lock, the section then fails with
    /// [`Error::Usage`].
    pub fn write(&mut self, command: Command) {
        self.writes.push(command);
    }

    async fn misses_write(&mut self, read: &Command) -> Result<bool, Error> {
        let commands = self.writes[self.resolved..].iter().chain([read]);
        let questions = commands.map(|it| Command::new("LOCK.GETKEYS").append(it));
        let replies = self.guard.client().read(&Vec::from_iter(questions), Duration::ZERO).await;
        let mut all: Vec<Keys> = Vec::from_value(Value::Array(replies?))?;
        let read = all.pop().flatten();
        for keys in all {
            self.written = self.written.take().zip(keys).map(|(mut written, keys)| {
                written.extend(keys);
                written
            });
        }
        self.resolved = self.writes.len();
        let known = self.written.as_ref().zip(read);
        Ok(known.is_none_or(|(written, read)| read.iter().any(|key| written.contains(key))))
    }

    async fn commit(self) -> Result<(), Error> {
        if self.writes.is_empty() && !self.guard.is_job {
            return self.guard.release().await;
        }
        if self.guard.mode == Mode::Shared {
            let _nothing_is_written = self.guard.release().await;
            return Err(Error::Usage(
                "a section under a shared lock cannot write: take the lock exclusively, or use \
                 Guard::query_once",
            ));
        }
        self.guard.commit(&self.writes, &self.reads).await.map(drop)
    }
}

/// The error of the write with this `number`, from 1. It begins with the code of `reply`.
fn failure(writes: &[Command], number: usize, reply: Value, effect: &str) -> Error {
    let Value::Error(text) = reply else { return mismatch("the error of a write") };
    Error::Server(match number.checked_sub(1).and_then(|index| writes.get(index)) {
        Some(write) => format!("{text} (write {number}, {}; {effect})", escape(write.name())),
        None => format!("{text} ({effect})"),
    })
}
