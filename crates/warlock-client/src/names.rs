//! Connects to a name that may have the addresses of several nodes.
//!
//! A node that hangs still accepts connections, so an address counts only once it has greeted.

use std::net::SocketAddr;
use std::time::Duration;

use tokio::net::lookup_host;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::connection::Alarm;
use crate::limits::MEMBERS_MAX;
use crate::login::address::is_socket_path;

/// How long an address is tried before the next one is tried as well.
const HEAD_START_MAX: Duration = Duration::from_millis(250);

/// The first success of `open` at an address of `node`. Each `turn` begins at another address, so
/// that a client can leave a node that greets but does not serve.
pub(crate) async fn open_any<T, F>(
    node: &str,
    turn: u64,
    (alarm, patience): (&Alarm, Duration),
    open: impl Fn(Option<SocketAddr>) -> F,
) -> Result<T, String>
where
    T: Send + 'static,
    F: Future<Output = Result<T, String>> + Send + 'static,
{
    if is_socket_path(node) || node.parse::<SocketAddr>().is_ok() {
        return open(None).await;
    }
    let silence = format!("no answer within {patience:?}");
    let found = alarm.watch(Instant::now() + patience, lookup_host(node), &silence).await?;
    let mut addresses = Vec::from_iter(found.map_err(|it| it.to_string())?.take(MEMBERS_MAX));
    let first = usize::try_from(turn).unwrap_or(0) % addresses.len().max(1);
    addresses.rotate_left(first);
    let (mut untried, mut attempts) = (addresses.into_iter(), JoinSet::new());
    let mut reasons = Vec::new();
    loop {
        if let Some(address) = untried.next() {
            attempts.spawn(open(Some(address)));
        }
        tokio::select! {
            ended = attempts.join_next() => match ended {
                Some(Ok(Ok(opened))) => return Ok(opened),
                Some(Ok(Err(reason))) => reasons.push(reason),
                Some(Err(error)) => reasons.push(error.to_string()),
                None => break,
            },
            () = sleep(HEAD_START_MAX.min(patience / 2)), if untried.len() > 0 => {}
        }
    }
    // What a node has said tells more than an address at which nothing listens.
    let reason = reasons.into_iter().min_by_key(|it| it.contains("(os error "));
    Err(reason.unwrap_or_else(|| "its name has no address".to_owned()))
}
