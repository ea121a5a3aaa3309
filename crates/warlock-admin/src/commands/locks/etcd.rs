//! The locks and elections of etcd clients, for `locks`.

use serde::Serialize;
use serde_json::json;
use warlock_client::{Client, Command, Value};
use warlock_errors::ErrorCode;
use warlock_resp::text::decode;

use crate::cluster::locks::{Lock, Request};
use crate::cluster::query::describe;
use crate::cluster::status::Status;
use crate::output::Output;
use crate::output::failure::Failure;

#[derive(Serialize)]
pub(super) struct EtcdLock {
    pub(super) name: String,
    pub(super) holder: Contender,
    pub(super) waiters: Vec<Contender>,
}

#[derive(Serialize)]
pub(super) struct Contender {
    /// In hexadecimal, as `etcdctl lease revoke` takes it.
    pub(super) lease: String,
    /// The revision that has created its key.
    pub(super) revision: i64,
    pub(super) ttl_ms: u64,
    /// The age of its lease, from feature version 7.
    #[serde(skip)]
    pub(super) age_ms: Option<u64>,
    /// Its lease, user, address and candidate.
    pub(super) owner: String,
}

impl EtcdLock {
    /// That of a row of the server's list, unless it is free.
    pub(super) fn of(lock: Lock) -> Option<Self> {
        let contender = |Request { contender, ttl_ms, age_ms, owner, .. }| {
            let (lease, revision) = contender?;
            Some(Contender { lease, revision, ttl_ms: ttl_ms?, age_ms: Some(age_ms), owner })
        };
        let mut queue = lock.holders.into_iter().chain(lock.waiters).filter_map(contender);
        Some(Self { name: decode(&lock.id.name), holder: queue.next()?, waiters: queue.collect() })
    }
}

/// Lists them as a cluster does before feature version 7.
pub(super) async fn locks(client: &Client, pattern: &str) -> Result<Vec<EtcdLock>, Failure> {
    let command = Command::new("ETCD.LEASE_RO").args(["LOCKS", pattern, "WITHOWNERS"]);
    let locks: Vec<Value> = client.query(&command).await?;
    locks.iter().map(|it| lock(it).ok_or_else(|| Failure::unexpected("ETCD.LEASE_RO"))).collect()
}

/// The same, with none for a user without the right to etcd keys, who is told so.
pub(super) async fn visible(
    client: &Client,
    pattern: &str,
    output: &Output,
) -> Result<Vec<EtcdLock>, Failure> {
    match locks(client, pattern).await {
        Err(failure) if failure.code == ErrorCode::NoPerm => {
            note_if_hidden(client, output).await;
            Ok(Vec::new())
        }
        result => result,
    }
}

/// Tells a user without the right to etcd keys that a listing may be incomplete.
pub(super) async fn note_if_hidden(client: &Client, output: &Output) {
    let trial = client.call(&Command::new("ETCD.LEASE_RO").args(["TTL", "0"])).await;
    let is_denied = trial.is_err_and(|it| Failure::from(it).code == ErrorCode::NoPerm);
    if is_denied && has_leases(client).await == Some(true) {
        let text = "this user may not see the locks of etcd clients: it needs +etcd.lease_ro";
        output.remark(&format!("note: {text}"), &json!({ "note": text }));
    }
}

/// Whether etcd clients may hold locks, if the user may see the status.
pub(super) async fn has_leases(client: &Client) -> Option<bool> {
    let status = describe::<Status>(client, "STATUS").await.ok()?;
    Some(status.etcd.is_some_and(|it| it.leases > 0))
}

fn lock(reply: &Value) -> Option<EtcdLock> {
    let Value::Array(fields) = reply else { return None };
    let [Value::Bulk(name), Value::Array(queue)] = &fields[..] else { return None };
    let (name, mut queue) = (decode(name), queue.iter().map(contender));
    Some(EtcdLock { name, holder: queue.next()??, waiters: queue.collect::<Option<_>>()? })
}

fn contender(reply: &Value) -> Option<Contender> {
    let Value::Array(fields) = reply else { return None };
    let [Value::Bulk(lease), Value::Integer(revision), Value::Integer(ttl_ms), Value::Bulk(owner)] =
        &fields[..]
    else {
        return None;
    };
    let [lease, owner] = [lease, owner].map(|it| decode(it));
    Some(Contender {
        lease,
        revision: *revision,
        ttl_ms: ttl_ms.unsigned_abs(),
        age_ms: None,
        owner,
    })
}
