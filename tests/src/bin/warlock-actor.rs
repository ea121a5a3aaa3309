//! The actor of the Rust client: see `crates/warlock-python/tests/actors.py`.

use std::io::{self, Write as _};
use std::time::Duration;

use serde_json::Value as Json;
use tokio::task::{JoinHandle, spawn_blocking};
use warlock_client::{Client, Command, Credentials, Error, Guard, Options, Section, Session};

struct Actor {
    client: Client,
    name: String,
    ttl: Duration,
    max_hold: Option<Duration>,
    /// It outlives the guard, as in a program that goes on to take other locks.
    session: Option<Session>,
    waiter: Option<JoinHandle<Result<Guard, Error>>>,
    guard: Option<Guard>,
}

impl Actor {
    fn new(settings: &Json) -> Option<Self> {
        let seconds = |name: &str| settings[name].as_f64().map(Duration::from_secs_f64);
        let mut options = Options::new(settings["addresses"].as_str()?.split(','));
        options.call_timeout = seconds("timeout")?;
        let credentials = Credentials::read(settings["credentials"].as_str()?).ok()?;
        let client = Client::with_credentials(options, &credentials).ok()?;
        Some(Self {
            client: client.with_discovery(settings["discover"].as_bool()?),
            name: settings["name"].as_str()?.to_owned(),
            ttl: seconds("ttl")?,
            max_hold: seconds("max_hold"),
            session: None,
            waiter: None,
            guard: None,
        })
    }

    async fn act(&mut self, line: &str) -> Result<String, Error> {
        match line {
            "request" => {
                let session = self.session.insert(self.client.session(self.ttl).await?);
                let mut lock = session.lock(&self.name);
                if let Some(limit) = self.max_hold {
                    lock = lock.max_hold(limit);
                }
                self.waiter = Some(tokio::spawn(async move { lock.wait().await }));
            }
            "token" => {
                let waiter = self.waiter.take().ok_or(Error::Usage("there is no request"))?;
                let guard = waiter.await.expect("the waiter does not panic")?;
                return Ok(self.guard.insert(guard).token().to_string());
            }
            "close" => self.session.take().expect("there is a session").close().await?,
            "release" => self.guard.take().expect("there is a lock").release().await?,
            "drop" => self.session = None,
            "held" => return Ok(self.guard.as_ref().is_some_and(Guard::is_held).to_string()),
            "count" => return self.guarded(Command::new("INCR").arg(&self.name)).await,
            "misuse" => {
                return self.guarded(Command::new("LOCK.CHECK").arg(&self.name).arg("1")).await;
            }
            "add" => return self.add().await,
            "read" => return self.guarded(Command::new("GET").arg(&self.name)).await,
            "block" | "idle" => {}
            _ => return Err(Error::Usage("there is no such action")),
        }
        Ok("ok".to_owned())
    }

    async fn add(&mut self) -> Result<String, Error> {
        let session = match self.session.take().filter(|it| !it.remaining().is_zero()) {
            Some(session) => session,
            None => self.client.session(self.ttl).await?,
        };
        let guard = self.session.insert(session).lock(&self.name).wait().await?;
        let add = async |section: &mut Section| {
            let old: Option<u64> = section.read(&Command::new("GET").arg(&self.name)).await?;
            section.write(Command::new("INCR").arg(&self.name));
            Ok((old.unwrap_or(0) + 1).to_string())
        };
        guard.section(add).await
    }

    async fn guarded(&self, command: Command) -> Result<String, Error> {
        let guard = self.guard.as_ref().expect("there is a lock");
        Ok(guard.query_once::<u64>(&command).await?.to_string())
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let settings = serde_json::from_str(&std::env::args().nth(1).unwrap_or_default())?;
    let mut actor = Actor::new(&settings).ok_or("the settings are incomplete")?;
    let read = || io::stdin().lines().next().transpose();
    let mut next = read()?;
    while let Some(line) = next {
        let answer = match actor.act(&line).await {
            Ok(answer) => answer,
            Err(Error::Lost(_)) => "lost".to_owned(),
            Err(error) if error.is_denied() => "denied".to_owned(),
            Err(error) if error.is_unknown() => "unknown".to_owned(),
            Err(error) => error.to_string(),
        };
        writeln!(io::stdout(), "{answer}")?;
        next = if line == "block" { read()? } else { spawn_blocking(read).await?? };
    }
    Ok(())
}
