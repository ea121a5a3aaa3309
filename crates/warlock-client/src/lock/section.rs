//! The writes of a critical section, which are committed together with the release.

use std::collections::HashSet;

use warlock_resp::Value;

use super::Guard;
use crate::command::Command;
use crate::error::Error;
use crate::reply::FromValue;

/// The reads and writes under one lock; from [`Guard::section`].
#[derive(Debug)]
pub struct Section {
    guard: Guard,
    writes: Vec<Command>,
    /// The arguments of all writes.
    words: HashSet<Vec<u8>>,
    /// The keys of the first `resolved` writes.
    keys: HashSet<Vec<u8>>,
    resolved: usize,
    writes_all: bool,
}

impl Guard {
    /// Runs `body`, and then commits its writes together with the release: exactly once, in one
    /// step, and only if the lock is still held. If `body` fails, nothing is written.
    ///
    /// # Errors
    /// That of `body`, or else the outcome of the commit. The lock is released in every case.
    ///
    /// | [`Error`] | the writes |
    /// |---|---|
    /// | `Lost`, `Refused`, `Connect` | None was executed. |
    /// | `Server` | One has failed with this error, and the others stay. |
    /// | `Unknown`, `Protocol` | All were executed, or none. Take the lock again to find out. |
    pub async fn section<T, E: From<Error>>(
        self,
        body: impl AsyncFnOnce(&mut Section) -> Result<T, E>,
    ) -> Result<T, E> {
        let (writes, words, keys) = Default::default();
        let mut section =
            Section { guard: self, writes, words, keys, resolved: 0, writes_all: false };
        let result = body(&mut section).await;
        match result {
            Ok(_) => section.commit().await?,
            Err(_) => drop(section.guard.release().await),
        }
        result
    }
}

impl Section {
    /// The lock, for its token and its signal of loss.
    pub const fn guard(&self) -> &Guard {
        &self.guard
    }

    /// Executes a [read](Command::is_read) at once, if the lock is still held.
    ///
    /// # Errors
    /// [`Error::Usage`] for any other command, and for a key with a collected write, which the read
    /// would not see. Otherwise as for [`Guard::query`].
    pub async fn read<T: FromValue>(&mut self, command: &Command) -> Result<T, Error> {
        if !command.is_read() {
            return Err(Error::Usage("this command may change data: pass it to Section::write"));
        }
        if !self.writes.is_empty() && self.misses_write(command).await? {
            return Err(Error::Usage("the read would not see a collected write: read first"));
        }
        self.guard.read(command).await
    }

    /// Collects a command for the commit.
    pub fn write(&mut self, command: Command) {
        self.words.extend(command.words().skip(1).map(<[u8]>::to_vec));
        self.writes_all |= command.is_on_all_keys();
        self.writes.push(command);
    }

    async fn misses_write(&mut self, read: &Command) -> Result<bool, Error> {
        if self.writes_all || read.is_on_all_keys() {
            return Ok(true);
        }
        if !read.words().skip(1).any(|it| self.words.contains(it)) {
            return Ok(false);
        }
        while let Some(write) = self.writes.get(self.resolved) {
            let keys = self.keys_of(write).await?;
            self.keys.extend(keys);
            self.resolved += 1;
        }
        Ok(self.keys_of(read).await?.iter().any(|it| self.keys.contains(it)))
    }

    /// All its arguments if the cluster does not tell.
    async fn keys_of(&self, command: &Command) -> Result<Vec<Vec<u8>>, Error> {
        let question = Command::new("COMMAND").arg("GETKEYS").args(command.words());
        match self.guard.request.session.core.application.repeat(&question).await.result {
            Err(Error::Server(text)) if text.contains("has no key") => Ok(Vec::new()),
            Err(Error::Server(_)) => Ok(command.words().skip(1).map(<[u8]>::to_vec).collect()),
            reply => Vec::from_value(reply?),
        }
    }

    async fn commit(mut self) -> Result<(), Error> {
        if self.writes.is_empty() {
            return self.guard.release().await;
        }
        let replies = match self.guard.commit(&self.writes).await {
            Err(Error::Server(text)) => return Err(Error::Refused(text)),
            replies => replies?,
        };
        for reply in replies {
            if let Value::Error(text) = reply {
                return Err(self.guard.judge(Error::Server(text)));
            }
        }
        Ok(())
    }
}
