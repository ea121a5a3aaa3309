//! Stands for an election, and tells who leads. Run several, and stop the leader with Ctrl-C.
//!
//! Start `warlockd dev`, or name other nodes in `WARLOCK_ADDR`; then
//! `cargo run --example election -- alice`.

#![expect(clippy::print_stdout, reason = "an example shows what it does")]

use std::time::Duration;
use std::{env, process};

use tokio::signal::ctrl_c;
use warlock_client::{Client, Election, Error, Options, Session};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Error> {
    let nodes = env::var("WARLOCK_ADDR").unwrap_or_else(|_| "127.0.0.1:7001".to_owned());
    let client = Client::new(Options::new(nodes.split(',')));
    let me = env::args().nth(1).unwrap_or_else(|| format!("process-{}", process::id()));
    let election = client.election("scheduler");
    tokio::spawn(follow(election.clone()));
    loop {
        let session = client.session(Duration::from_secs(10)).await?;
        tokio::select! {
            error = lead(&election, &session, &me) => match error {
                Error::Lost(_) => println!("{me} stands again: {error}"),
                Error::Connect { .. } | Error::Refused(_) | Error::Unknown(_) | Error::Server(_)
                | Error::Protocol(_) | Error::Usage(_) | Error::Mismatch(_) => return Err(error),
            },
            // The next one leads at once, and not after the TTL.
            _ = ctrl_c() => return session.close().await,
        }
    }
}

/// Leads when its turn has come, and says why that has ended.
async fn lead(election: &Election, session: &Session, me: &str) -> Error {
    match election.campaign(session, me).await {
        Ok(guard) => {
            println!("{me} does the work of the leader");
            Error::Lost(guard.lost().await)
        }
        Err(error) => error,
    }
}

async fn follow(election: Election) {
    let mut observer = election.observe();
    loop {
        match observer.changed().await {
            Ok(Some(leader)) => println!("{} leads, with token {}", leader.candidate, leader.token),
            Ok(None) => println!("nobody leads"),
            Err(error) => println!("nobody is known to lead: {error}"),
        }
    }
}
