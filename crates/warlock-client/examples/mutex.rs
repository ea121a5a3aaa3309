//! Numbers invoices without a gap or a double, however many copies of this program run.
//!
//! Start `warlockd dev`, or name other nodes in `WARLOCK_ADDR`; then `cargo run --example mutex`.

#![expect(clippy::print_stdout, reason = "an example shows what it does")]

use std::env;
use std::time::Duration;

use warlock_client::{Client, Command, Error, Options};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Error> {
    let nodes = env::var("WARLOCK_ADDR").unwrap_or_else(|_| "127.0.0.1:7001".to_owned());
    let client = Client::new(Options::new(nodes.split(',')));
    let session = client.session(Duration::from_secs(10)).await?;
    for _ in 0..10 {
        let guard = session.lock("invoices").wait().await?;
        // A holder that was paused until its lock is gone gets an error here, and writes nothing.
        let last: Option<u64> = guard.query(&Command::new("GET").arg("invoices:last")).await?;
        let number = last.unwrap_or(0) + 1;
        guard
            .query::<()>(&Command::new("SET").args(["invoices:last", &number.to_string()]))
            .await?;
        println!("invoice {number}, under token {}", guard.token());
        guard.release().await?;
    }
    session.close().await
}
