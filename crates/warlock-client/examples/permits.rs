//! Makes eight uploads, of which at most three run at once in all copies of this program together.
//!
//! Start `warlockd dev`, or name other nodes in `WARLOCK_ADDR`; then `cargo run --example permits`.

#![expect(clippy::print_stdout, reason = "an example shows what it does")]

use std::env;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::sleep;
use warlock_client::{Client, Error, Lock, Options};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Error> {
    let nodes = env::var("WARLOCK_ADDR").unwrap_or_else(|_| "127.0.0.1:7001".to_owned());
    let client = Client::new(Options::new(nodes.split(',')));
    let session = client.session(Duration::from_secs(10)).await?;
    let permits = session.lock("uploads").permits(3);
    let uploads: JoinSet<_> = (1..=8).map(|number| upload(permits.clone(), number)).collect();
    let results = uploads.join_all().await;
    session.close().await?;
    results.into_iter().collect()
}

async fn upload(permits: Lock, number: u32) -> Result<(), Error> {
    let permit = permits.wait().await?;
    println!("upload {number} begins");
    tokio::select! {
        () = sleep(Duration::from_millis(300)) => println!("upload {number} is done"),
        loss = permit.lost() => return Err(Error::Lost(loss)),
    }
    permit.release().await
}
