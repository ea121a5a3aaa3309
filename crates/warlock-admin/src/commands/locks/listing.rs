//! Reads the locks of both kinds for `locks`.

use warlock_client::{Client, Command, Error, LockInfo};

use super::etcd::{self, EtcdLock};
use crate::cluster::locks::{AT_ONCE, Kind, Lock, LockId, deadlocks, scan};
use crate::output::Output;
use crate::output::failure::Failure;

/// The locks of each kind by name, with all holders and waiters.
pub(super) struct Listing {
    pub(super) native: Vec<LockInfo>,
    pub(super) etcd: Vec<EtcdLock>,
    pub(super) deadlocks: Vec<Vec<LockId>>,
}

impl Listing {
    pub(super) async fn of(
        client: &Client,
        pattern: &str,
        output: &Output,
    ) -> Result<Self, Failure> {
        let all = match scan(client, pattern).await {
            // The feature version is below 7, or the user may only run the commands of that one.
            Err(Error::Server(_)) => {
                let native = client.locks(pattern).await?;
                let etcd = etcd::visible(client, pattern, output).await?;
                return Ok(Self { native, etcd, deadlocks: Vec::new() });
            }
            all => all?,
        };
        let mut listing = Self { native: Vec::new(), etcd: Vec::new(), deadlocks: deadlocks(&all) };
        let (native, of_etcd): (Vec<_>, Vec<_>) =
            all.into_iter().partition(|it| it.id.kind == Kind::Native);
        for locks in native.chunks(AT_ONCE) {
            let questions = locks.iter().map(|it| Command::new("LOCK.INFO").arg(&it.id.name));
            for (lock, reply) in locks.iter().zip(client.pipeline(&Vec::from_iter(questions)).await)
            {
                listing.native.push(LockInfo::read(&lock.id.name, reply?)?);
            }
        }
        listing.native.retain(|it| !(it.holders.is_empty() && it.waiters.is_empty()));
        for lock in of_etcd {
            listing.etcd.extend(EtcdLock::of(with_all_waiters(client, lock).await?));
        }
        if listing.etcd.is_empty() {
            etcd::note_if_hidden(client, output).await;
        }
        Ok(listing)
    }
}

async fn with_all_waiters(client: &Client, mut lock: Lock) -> Result<Lock, Error> {
    while (lock.waiters.len() as u64) < lock.waiter_count {
        let limit = ["LIMIT", &lock.waiters.len().to_string(), &AT_ONCE.to_string()];
        let more: Lock = client.query(&lock.id.queue().args(limit)).await?;
        if more.waiters.is_empty() {
            break;
        }
        lock.waiters.extend(more.waiters);
    }
    Ok(lock)
}
