//! Inspecting locks and sessions.

use std::time::Duration;

use warlock_resp::Value;
use warlock_resp::text::{decode, escape};

use crate::claims::{Claim, SessionId, Token};
use crate::client::Client;
use crate::command::Command;
use crate::error::{Error, Loss};
use crate::limits::QUESTIONS_AT_ONCE_MAX;
use crate::reply::{Fields, FromValue};

/// A lock at one moment.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct LockInfo {
    /// Its name.
    pub name: Vec<u8>,
    /// Its holders.
    pub holders: Vec<Claim>,
    /// Its waiters, in queue order.
    pub waiters: Vec<Claim>,
    /// The success of the lock's [job](crate::Lock::once), until the period is over.
    pub mark: Option<Mark>,
}

/// The last run of a job that has succeeded.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Mark {
    /// The owner of the run.
    pub owner: String,
    /// The fencing token of the run.
    pub token: Token,
    /// How long ago the run was granted the lock.
    pub age: Duration,
    /// The time until the job can run again.
    pub ttl: Duration,
}

/// A session at one moment.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct SessionInfo {
    /// Its id.
    pub id: SessionId,
    /// Its name, which may be empty. Bytes that are not UTF-8 are replaced.
    pub name: String,
    /// How long it lasts after a renewal.
    pub timeout: Duration,
    /// How long ago it was opened.
    pub age: Duration,
    /// The time left without a renewal.
    pub ttl: Duration,
    /// What it holds and waits for.
    pub claims: Vec<Claim>,
}

impl Client {
    /// The holders and waiters of a lock.
    ///
    /// # Errors
    /// As for [`query`](Self::query).
    pub async fn lock_info(&self, name: impl AsRef<[u8]>) -> Result<LockInfo, Error> {
        let reply = self.repeat(&Command::new("LOCK.INFO").arg(&name)).await.result?;
        LockInfo::read(name.as_ref(), reply)
    }

    /// The locks that are held or waited for and match a pattern such as `jobs:*`, by name. They
    /// are not read atomically.
    ///
    /// # Errors
    /// As for [`query`](Self::query).
    pub async fn locks(&self, pattern: impl AsRef<[u8]>) -> Result<Vec<LockInfo>, Error> {
        let names = self.query(&Command::new("LOCK.LIST").arg(pattern)).await?;
        let mut locks = self.lock_infos(names).await?;
        locks.retain(|lock| !(lock.holders.is_empty() && lock.waiters.is_empty()));
        Ok(locks)
    }

    /// The locks that have a [mark](LockInfo::mark) and match a pattern, by name.
    ///
    /// # Errors
    /// As for [`query`](Self::query).
    pub async fn marked_locks(&self, pattern: impl AsRef<[u8]>) -> Result<Vec<LockInfo>, Error> {
        let (mut names, mut cursor) = (Vec::new(), 0);
        loop {
            let scan = Command::new("LOCK.SCAN").number(cursor).args(["MARKED", "COUNT", "1000"]);
            let mut page =
                self.query::<Vec<Value>>(&scan.arg("MATCH").arg(&pattern)).await?.into_iter();
            let mut next = || page.next().unwrap_or(Value::Null);
            cursor = u64::from_value(next())?;
            names.extend(Vec::<Vec<u8>>::from_value(next())?);
            if cursor == 0 {
                let locks = self.lock_infos(names).await?.into_iter();
                return Ok(locks.filter(|lock| lock.mark.is_some()).collect());
            }
        }
    }

    async fn lock_infos(&self, mut names: Vec<Vec<u8>>) -> Result<Vec<LockInfo>, Error> {
        names.sort_unstable();
        names.dedup();
        let mut locks = Vec::new();
        for names in names.chunks(QUESTIONS_AT_ONCE_MAX) {
            let questions: Vec<_> =
                names.iter().map(|name| Command::new("LOCK.INFO").arg(name)).collect();
            for (name, reply) in names.iter().zip(self.pipeline(&questions).await) {
                locks.push(LockInfo::read(name, reply?)?);
            }
        }
        Ok(locks)
    }

    /// All sessions, the oldest first. They are not read atomically.
    ///
    /// # Errors
    /// As for [`query`](Self::query).
    pub async fn sessions(&self) -> Result<Vec<SessionInfo>, Error> {
        let mut ids: Vec<SessionId> = self.query(&Command::new("SESSION.LIST")).await?;
        ids.sort_unstable();
        let mut sessions = Vec::new();
        for ids in ids.chunks(QUESTIONS_AT_ONCE_MAX) {
            let questions: Vec<_> =
                ids.iter().map(|id| Command::new("SESSION.INFO").arg(id.to_string())).collect();
            for (id, reply) in ids.iter().zip(self.pipeline(&questions).await) {
                match reply.map_err(Error::or_loss) {
                    Err(Error::Lost(Loss::Ended)) => {}
                    reply => sessions.push(SessionInfo::read(*id, reply?)?),
                }
            }
        }
        Ok(sessions)
    }

    /// Force-releases a lock, and returns how many holders it had. Every node logs the reason.
    /// Waiters get the lock at once, perhaps before the old holders have stopped.
    ///
    /// # Errors
    /// As for [`query`](Self::query). It is never retried: that could hit the next holder.
    pub async fn force(&self, name: impl AsRef<[u8]>, reason: &str) -> Result<usize, Error> {
        self.query(&Command::new("LOCK.FORCE").arg(name).arg(reason)).await
    }
}

impl LockInfo {
    /// Names the oldest holder for a message, as in `web1 has held it for 41.2 s`.
    #[must_use]
    pub fn obstacle(&self) -> Option<String> {
        let Claim { owner, age, .. } = self.holders.first()?;
        let others = match self.holders.len() {
            1 => String::new(),
            count => format!(", as one of {count} holders"),
        };
        Some(format!("{} has held it for {:.1} s{others}", escape(owner), age.as_secs_f64()))
    }

    /// Reads the reply to `LOCK.INFO name`.
    ///
    /// # Errors
    /// [`Error::Mismatch`] if it is another reply.
    pub fn read(name: &[u8], reply: Value) -> Result<Self, Error> {
        let mut fields = Fields(FromValue::from_value(reply)?);
        let (holders, waiters) = (fields.take("holders")?, fields.take("waiters")?);
        let mark = fields.0.remove("mark").map(Mark::read).transpose()?;
        Ok(Self { name: name.to_vec(), holders, waiters, mark })
    }
}

impl Mark {
    fn read(reply: Value) -> Result<Self, Error> {
        let mut fields = Fields(FromValue::from_value(reply)?);
        Ok(Self {
            owner: fields.take("owner")?,
            token: fields.take("token")?,
            age: Duration::from_millis(fields.take("age")?),
            ttl: Duration::from_millis(fields.take("ttl")?),
        })
    }
}

impl SessionInfo {
    pub(crate) fn read(id: SessionId, reply: Value) -> Result<Self, Error> {
        let mut fields = Fields(FromValue::from_value(reply)?);
        Ok(Self {
            id,
            name: decode(&fields.take::<Vec<u8>>("name")?),
            timeout: Duration::from_millis(fields.take("timeout")?),
            age: Duration::from_millis(fields.take("age")?),
            ttl: Duration::from_millis(fields.take("ttl")?),
            claims: fields.take("locks")?,
        })
    }
}
