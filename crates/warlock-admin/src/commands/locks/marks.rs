//! The marks of jobs that run once in a period, for `locks` and `force-unlock --mark`.

use serde_json::json;
use warlock_client::{Client, Command, Error, LockInfo};
use warlock_resp::text::decode;

use super::time;
use crate::output::Output;
use crate::output::failure::Failure;

/// The locks that have a mark. A cluster refuses to list them before feature version 7, when it has
/// none, and to a user without the right to `LOCK.SCAN`.
pub(super) async fn list(client: &Client, pattern: &str) -> Result<Vec<LockInfo>, Failure> {
    match client.marked_locks(pattern).await {
        Err(Error::Server(_)) => Ok(Vec::new()),
        marked => Ok(marked?),
    }
}

pub(super) fn object(lock: &LockInfo) -> Option<serde_json::Value> {
    let mark = lock.mark.as_ref()?;
    Some(json!({
        "name": decode(&lock.name),
        "owner": mark.owner,
        "token": mark.token.0,
        "age_ms": mark.age.as_millis(),
        "ttl_ms": mark.ttl.as_millis(),
    }))
}

/// A row of the table of `locks`.
pub(super) fn row(lock: &LockInfo) -> Option<[String; 7]> {
    let mark = lock.mark.as_ref()?;
    let (owner, token) = (mark.owner.clone(), mark.token.to_string());
    let (state, mode) = ("done".to_owned(), "once".to_owned());
    Some([decode(&lock.name), state, mode, owner, token, time(mark.age), time(mark.ttl)])
}

pub(super) async fn clear(
    client: &Client,
    name: &str,
    reason: &str,
    output: &Output,
) -> Result<(), Error> {
    let cleared: u64 =
        client.query(&Command::new("LOCK.FORCE").args([name, reason, "MARK"])).await?;
    let text = match cleared {
        0 => "the lock had no mark: list the names with `warlock-admin locks`\n",
        _ => "cleared the mark: the next caller runs the job\n",
    };
    output.show(&json!({ "cleared": cleared > 0 }), text);
    Ok(())
}
