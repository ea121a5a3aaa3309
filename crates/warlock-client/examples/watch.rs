//! Keeps a copy of the keys under `config:`, and counts its starts there exactly once.
//!
//! Start `warlockd dev`, or name another node in `WARLOCK_ADDR`; then `cargo run --example watch`.
//! Change a key with `redis-cli -p 7002 SET config:colour blue`, and kill any node meanwhile.

#![expect(clippy::print_stdout, reason = "an example shows what it does")]

use std::env;

use warlock_client::{Client, Command, Error, Event, Options};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Error> {
    // One address is enough: the client learns the others.
    let nodes = env::var("WARLOCK_ADDR").unwrap_or_else(|_| "127.0.0.1:7001".to_owned());
    let client = Client::new(Options::new(nodes.split(',')));
    let starts: u64 = client.query_once(&Command::new("INCR").arg("config:starts")).await?;
    println!("start number {starts}");

    let mut watcher = client.watch("config:").with_values().start().await?;
    let mut config = watcher.state().await?;
    loop {
        println!("at {}:", watcher.position());
        for (key, value) in &config {
            let value = value.as_deref().unwrap_or_default();
            println!("  {} = {}", key.escape_ascii(), value.escape_ascii());
        }
        match watcher.next().await? {
            Event::Change(change) if change.kind.is_removal() => drop(config.remove(&change.key)),
            Event::Change(change) => drop(config.insert(change.key, change.value)),
            Event::Reset(_) => config = watcher.state().await?,
        }
    }
}
