//! The locks and elections of etcd clients, for `locks`.

use serde::Serialize;
use warlock_client::{Client, Command, Error, Value};
use warlock_errors::ErrorCode;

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
}

pub(super) async fn locks(client: &Client, pattern: &str) -> Result<Vec<EtcdLock>, Failure> {
    let command = Command::new("ETCD.LEASE_RO").args(["LOCKS", pattern]);
    let locks: Vec<Value> = match client.query(&command).await {
        Err(Error::Server(reply)) if means_none(&reply) => Vec::new(),
        reply => reply?,
    };
    locks.iter().map(|it| lock(it).ok_or_else(|| Failure::unexpected("ETCD.LEASE_RO"))).collect()
}

/// There are none for a user without the right to etcd keys.
fn means_none(reply: &str) -> bool {
    ErrorCode::of_reply(reply) == Some(ErrorCode::NoPerm)
}

fn lock(reply: &Value) -> Option<EtcdLock> {
    let Value::Array(fields) = reply else { return None };
    let [Value::Bulk(name), Value::Array(queue)] = &fields[..] else { return None };
    let (name, mut queue) = (String::from_utf8_lossy(name).into(), queue.iter().map(contender));
    Some(EtcdLock { name, holder: queue.next()??, waiters: queue.collect::<Option<_>>()? })
}

fn contender(reply: &Value) -> Option<Contender> {
    let Value::Array(fields) = reply else { return None };
    let [Value::Bulk(lease), Value::Integer(revision), Value::Integer(ttl_ms)] = &fields[..] else {
        return None;
    };
    let lease = String::from_utf8_lossy(lease).into();
    Some(Contender { lease, revision: *revision, ttl_ms: ttl_ms.unsigned_abs() })
}

#[cfg(test)]
#[test]
fn only_a_missing_right_means_that_there_are_no_locks() {
    assert!(means_none("NOPERM this user"));
    for reply in ["ERR the pattern is too slow to match", "ERR syntax error", "OOM full"] {
        assert!(!means_none(reply), "{reply}");
    }
}
