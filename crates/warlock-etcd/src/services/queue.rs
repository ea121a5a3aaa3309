//! The recipe behind locks and elections, which clients of etcd also run by themselves.
//!
//! Each contender has the key `NAME/LEASE`. The key that was created first is that of the holder,
//! and each of the others waits for the deletion of the one before it.

use bytes::Bytes;
use warlock_bridge::auth::Caller;
use warlock_bridge::link::Command;
use warlock_etcd_messages::{Event, KeyValue, LeaseGrantRequest, WatchCreateRequest};

use super::{Call, lease};
use crate::commands::{Outcome, Words, span};
use crate::status::{Code, Result, Status};
use crate::watches::News;

/// Seconds of the lease that a contender gets if it names none.
const TTL_DEFAULT: i64 = 60;

/// The keys of one lock or election.
#[derive(Clone)]
pub(super) struct Queue {
    pub(super) start: Bytes,
    pub(super) end: Bytes,
}

/// Takes a waiter out of the queue when its request ends without the lock.
struct WithdrawGuard {
    caller: Caller,
    command: Option<Command>,
}

impl Queue {
    pub(super) fn named(name: &[u8]) -> Self {
        Self { start: [name, b"/"].concat().into(), end: [name, b"0"].concat().into() }
    }

    /// Waits until a lease holds the name. Returns its key, and a revision at which it did.
    /// A key that is there keeps its position, and its value unless another is given.
    pub(super) async fn acquire(
        &self,
        call: &Call,
        mut lease: i64,
        value: Option<&[u8]>,
    ) -> Result<(KeyValue, i64)> {
        if lease == 0 {
            lease = lease::grant(call, LeaseGrantRequest { ttl: TTL_DEFAULT, id: 0 }).await?.id;
        }
        let suffix = format!("{}{:x}", if lease < 0 { "-" } else { "" }, lease.unsigned_abs());
        let key = [&self.start, suffix.as_bytes()].concat();
        let command =
            Command::new("ETCD.TXN").args(["IF", "LEASE"]).arg(&key).arg("=").integer(lease);
        let command =
            command.args(value.into_iter().flat_map(|value| [b"VALUE", &key[..], b"=", value]));
        let look = |command: Command| self.get_first(command.arg("GET").arg(&key)).arg("KEYSONLY");
        let command = look(command.arg("THEN")).args(["ELSE", "PUT"]).arg(&key);
        let command =
            look(command.arg(value.unwrap_or_default()).option("LEASE", lease)).arg("END");
        let caller = call.caller().await?;
        let mut outcome = Outcome::of(caller.write(command).await?)?;
        let (first, own) = outcome.pop_found()?.zip(outcome.pop_found()?).ok_or(EXPIRED)?;
        // Only a put has checked the lease.
        if first.create_revision == own.create_revision && !outcome.flag {
            return Ok((own, outcome.header.revision));
        }
        let mut guard =
            WithdrawGuard { caller: caller.beyond_token(), command: Some(self.withdrawal(&own)) };
        let revision = self.await_turn(call, &guard.caller, &own).await?;
        guard.command = None;
        Ok((own, revision))
    }

    /// Adds the operation that finds the holder.
    pub(super) fn get_first(&self, command: Command) -> Command {
        span(command.arg("GET"), &self.start, &self.end).args(["SORT", "CREATE", "LIMIT", "1"])
    }

    async fn await_turn(&self, call: &Call, caller: &Caller, own: &KeyValue) -> Result<i64> {
        let command = if_created("ETCD.TXN_RO", &own.key, own.create_revision);
        let command = self.get_first(command).args(["DESC", "KEYSONLY", "MAXCREATE"]);
        let command = command.integer(own.create_revision - 1).args(["ELSE", "END"]);
        loop {
            let mut outcome = Outcome::of(caller.read(command.clone()).await?)?;
            let revision = outcome.flag.then_some(outcome.header.revision).ok_or(EXPIRED)?;
            let Some(before) = outcome.pop_found()? else {
                return lease::lasts(caller, own.lease).await?.then_some(revision).ok_or(EXPIRED);
            };
            await_deletion(call, caller, [&before.key, &own.key], revision + 1).await?;
        }
    }

    /// Deletes a key only while another is ahead of it. Once it is the first, a repeat of the
    /// request on another node may have been granted.
    fn withdrawal(&self, own: &KeyValue) -> Command {
        let command = if_created("ETCD.TXN", &own.key, own.create_revision).args(["IF", "CREATE"]);
        let command =
            span(command, &self.start, &self.end).arg(">").integer(own.create_revision - 1);
        command.args(["THEN", "ELSE", "DEL"]).arg(&own.key).args(["END", "ELSE", "END"])
    }
}

/// Begins a transaction, up to the branch for a key that was created at this revision.
pub(super) fn if_created(name: &str, key: &[u8], revision: i64) -> Command {
    Command::new(name).args(["IF", "CREATE"]).arg(key).arg("=").integer(revision).arg("THEN")
}

/// Returns when one of the keys may have been deleted.
async fn await_deletion(
    call: &Call,
    caller: &Caller,
    keys: [&Bytes; 2],
    start_revision: i64,
) -> Result<()> {
    let mut watcher = call.watcher(caller).await?;
    for (id, key) in (0..).zip(keys) {
        let (key, filters) = (key.clone(), vec![Event::PUT]);
        let request = WatchCreateRequest { key, start_revision, filters, ..Default::default() };
        if let (_, Some(_floor)) = watcher.create(id, &request).await? {
            return Ok(());
        }
    }
    if let News::Refused(status) = watcher.next().await? { Err(status) } else { Ok(()) }
}

impl Drop for WithdrawGuard {
    fn drop(&mut self) {
        let runtime = tokio::runtime::Handle::try_current().ok();
        if let Some((command, runtime)) = self.command.take().zip(runtime) {
            // If this fails, the key ends with its lease.
            let caller = self.caller.clone();
            runtime.spawn(async move { caller.write(command).await });
        }
    }
}

const EXPIRED: Status = Code::Unknown.saying("mutex: session is expired");
