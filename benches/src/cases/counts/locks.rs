//! The loads of native locks and sessions, whose requests repeat a part of an earlier reply.

use std::net::SocketAddr;

use super::{PATIENCE, PIPELINE};
use crate::client::Client;
use crate::{Error, Result};

/// The number of lock names, and of sessions. A load uses each once.
pub(super) const OPERATIONS: usize = 4_000;

/// No lease ends while it is counted.
const TTL_MS: &str = "3600000";

/// Takes a pipeline of free locks, and releases them in the next one.
pub(super) fn take_and_release(master: SocketAddr) -> Result<impl FnOnce() -> Result<()>> {
    let mut client = Client::connect(master, PATIENCE)?;
    let names = Vec::from_iter((0..OPERATIONS).map(|number| format!("lock:{number:011}")));
    let mut load = move || {
        names.chunks(PIPELINE).try_for_each(|names| {
            let takes = names.iter().map(|name| ["LOCK.ACQUIRE", name, "me", "PX", TTL_MS]);
            let tokens = send(&mut client, takes)?;
            let grants = names.iter().zip(&tokens);
            send(&mut client, grants.map(|(name, token)| ["LOCK.RELEASE", name, token])).map(drop)
        })
    };
    // The first lock of a cluster creates state that the later ones find.
    load()?;
    Ok(load)
}

/// Renews sessions that hold nothing.
pub(super) fn renew(master: SocketAddr) -> Result<impl FnOnce() -> Result<()>> {
    let (mut client, mut ids) = (Client::connect(master, PATIENCE)?, Vec::new());
    while ids.len() < OPERATIONS {
        ids.extend(send(&mut client, [["SESSION.OPEN", TTL_MS]; PIPELINE].into_iter())?);
    }
    Ok(move || {
        ids.chunks(PIPELINE).try_for_each(|ids| {
            send(&mut client, ids.iter().map(|id| ["SESSION.RENEW", id])).map(drop)
        })
    })
}

/// Sends one pipeline, and returns its replies.
fn send<'a, const WORDS: usize>(
    client: &mut Client,
    requests: impl Iterator<Item = [&'a str; WORDS]>,
) -> Result<Vec<String>> {
    let requests = Vec::from_iter(requests.map(|words| words.map(str::as_bytes).to_vec()));
    let replies = client.pipeline(&requests)?.into_iter();
    replies.map(|reply| reply.ok_or_else(|| Error::new("a free lock was not granted"))).collect()
}
