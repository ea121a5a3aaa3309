//! The driver of the case `section` for Rust. `docs/internals/benchmarks.md` has the protocol.

use std::io::{self, Write as _};
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::{Duration, Instant};

use clap::{Parser, ValueEnum};
use tokio::runtime::Builder;
use tokio::task::{JoinSet, LocalSet, spawn_blocking};
use warlock_benches::etcd_load::EtcdSection;
use warlock_benches::{Context as _, Result};
use warlock_client::{Client, Command, Options, Session};

const TTL: Duration = Duration::from_secs(30);

/// Increments a counter under a lock, for as many milliseconds as each line of its input says.
#[derive(Debug, Parser)]
struct Arguments {
    way: Way,
    address: SocketAddr,
    clients: usize,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Way {
    Warlock,
    Etcd,
}

fn main() -> Result<()> {
    let Arguments { way, address, clients } = Arguments::parse();
    let runtime = Builder::new_current_thread().enable_all().build()?;
    LocalSet::new().block_on(&runtime, async {
        match way {
            Way::Warlock => serve(clients, async || connect(address).await, increment).await,
            Way::Etcd => {
                serve(clients, async || EtcdSection::connect(address).await, EtcdSection::run).await
            }
        }
    })
}

async fn connect(address: SocketAddr) -> Result<Session> {
    Client::new(Options::new([address.to_string()])).session(TTL).await.context("session")
}

async fn increment(session: &Session) -> Result<()> {
    let guard = session.lock("lock").wait().await.context("lock")?;
    let section = guard.section(async |section| {
        let counter: Option<u64> = section.read(&Command::new("GET").arg("counter")).await?;
        let counter = counter.unwrap_or(0) + 1;
        section.write(Command::new("SET").arg("counter").arg(counter.to_string()));
        Ok::<_, warlock_client::Error>(())
    });
    section.await.context("section")
}

async fn serve<C: 'static>(
    count: usize,
    connect: impl AsyncFn() -> Result<C>,
    section: impl AsyncFn(&C) -> Result<()> + Copy + 'static,
) -> Result<()> {
    let mut clients = Vec::new();
    for _ in 0..count {
        clients.push(Rc::new(connect().await?));
    }
    // Sessions are renewed while another thread waits for the line.
    while let Some(line) = spawn_blocking(|| io::stdin().lines().next()).await.context("input")? {
        let end = Instant::now() + Duration::from_millis(line?.parse::<u64>().context("input")?);
        let mut tasks = JoinSet::new();
        for client in clients.iter().map(Rc::clone) {
            tasks.spawn_local(async move {
                let mut sections = 0_u64;
                while Instant::now() < end {
                    section(&client).await?;
                    sections += 1;
                }
                Ok(sections)
            });
        }
        writeln!(io::stdout(), "{}", tasks.join_all().await.into_iter().sum::<Result<u64>>()?)?;
    }
    Ok(())
}
