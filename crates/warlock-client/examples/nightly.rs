//! Runs a job once a night, however many machines start it, and logs what happens to its lock.
//!
//! Start `warlockd dev`, or name other nodes in `WARLOCK_ADDR`; then `cargo run --example nightly`.

#![cfg_attr(not(test), expect(clippy::print_stdout, reason = "an example shows what it does"))]

use std::env;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use warlock_client::{Client, Command, Error, LockEvent, LockEventKind, Options, Section};

/// A metric, for an exporter to publish.
static LOCKS_LOST: AtomicU64 = AtomicU64::new(0);

fn report(event: &LockEvent) {
    let LockEvent { kind, waited, held, cause, .. } = event;
    println!("{kind:?} {}: waited {waited:?}, held {held:?} {cause}", event.name.escape_ascii());
    LOCKS_LOST.fetch_add(u64::from(*kind == LockEventKind::Lost), Ordering::Relaxed);
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Error> {
    run(&env::var("WARLOCK_ADDR").unwrap_or_else(|_| "127.0.0.1:7001".to_owned())).await
}

pub(crate) async fn run(nodes: &str) -> Result<(), Error> {
    let client = Client::new(Options::new(nodes.split(','))).with_lock_hook(report);
    let session = client.session(Duration::from_secs(10)).await?;
    let work = async |section: &mut Section| {
        section.write(Command::new("INCR").arg("reports"));
        Ok::<_, Error>(())
    };
    // The period is shorter than a day, so that a late run does not cost the next night's.
    let ran = session.once("nightly", Duration::from_hours(20), work).await?;
    println!("{}", if ran.is_some() { "wrote the report" } else { "the report is done" });
    session.close().await
}
