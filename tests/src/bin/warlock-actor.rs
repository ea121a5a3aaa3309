//! The actor of the Rust client: see `crates/warlock-python/tests/actors.py`.

use std::io::{self, Write as _};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

use serde_json::Value as Json;
use tokio::runtime::Builder;
use tokio::sync::mpsc;
use tokio::task::{JoinHandle, JoinSet, spawn_blocking};
use warlock_client::{Client, Command, Credentials, CredentialsError, Error, Guard, Lock};
use warlock_client::{LockEvent, Options, Section, Session, Value};

/// The threads of the runtime's pool for blocking work.
const POOL_THREADS: usize = 4;

/// What the hook has reported.
static EVENTS: Mutex<Vec<String>> = Mutex::new(Vec::new());

struct Settings {
    options: Options,
    name: String,
    ttl: Duration,
    max_hold: Option<Duration>,
    discover: Option<bool>,
    is_shared: bool,
    reads: bool,
    permits: Option<u32>,
}

struct Actor {
    settings: Settings,
    client: Client,
    /// The session outlives the guard, as in a program that goes on to take other locks.
    session: Option<Session>,
    waiter: Option<JoinHandle<Result<Option<Guard>, Error>>>,
    guard: Option<Arc<Guard>>,
}

impl Settings {
    fn read(json: &Json) -> Option<Self> {
        let seconds = |name: &str| json[name].as_f64().map(Duration::from_secs_f64);
        let mut options = Options::new(json["addresses"].as_str()?.split(','));
        options.call_timeout = seconds("timeout")?;
        Some(Self {
            options,
            name: json["name"].as_str()?.to_owned(),
            ttl: seconds("ttl")?,
            max_hold: seconds("max_hold"),
            discover: json["discover"].as_bool(),
            is_shared: json["shared"] == true,
            reads: json["reads"] == true,
            permits: json["permits"].as_u64().and_then(|it| it.try_into().ok()),
        })
    }

    fn client(&self, credentials: &str) -> Result<Client, CredentialsError> {
        let credentials = Credentials::read(credentials)?;
        let client = Client::with_credentials(self.options.clone(), &credentials)?;
        Ok(self.discover.into_iter().fold(client.with_lock_hook(record), Client::with_discovery))
    }

    fn lock(&self, session: &Session) -> Lock {
        let lock = self.max_hold.into_iter().fold(session.lock(&self.name), Lock::max_hold);
        let lock = self.permits.into_iter().fold(lock, Lock::permits);
        let lock = if self.reads { lock.reads(&self.name) } else { lock };
        if self.is_shared { lock.shared() } else { lock }
    }
}

impl Actor {
    async fn act(&mut self, action: &str, argument: &str) -> Result<String, Error> {
        let name = self.settings.name.clone();
        match action {
            "request" => {
                let limit = argument.parse().map_or(Duration::MAX, Duration::from_secs_f64);
                let lock = self.lock().await?;
                self.waiter = Some(tokio::spawn(async move { lock.wait_for(limit).await }));
            }
            "token" => {
                let waiter = self.waiter.take().ok_or(Error::Usage("there is no request"))?;
                let guard = waiter.await.expect("the waiter does not panic")?;
                let Some(guard) = guard else { return Ok("busy".to_owned()) };
                return Ok(self.guard.insert(Arc::new(guard)).token().to_string());
            }
            "held" => return Ok(self.guard.as_deref().is_some_and(Guard::is_held).to_string()),
            "why" => return Ok(self.guard().explain(self.guard().lost().await)),
            "count" => return self.guarded(Command::new("INCR").arg(name)).await,
            "burst" => return Ok(self.burst(argument.parse().expect("a count")).await.to_string()),
            "read" => return self.guarded(Command::new("GET").arg(name)).await,
            "misuse" => return self.guarded(Command::new("LOCK.CHECK").arg(name).arg("1")).await,
            "add" => return self.add().await,
            "section" => return self.section(argument).await,
            "once" => return self.once(argument).await,
            "events" => return Ok(EVENTS.lock().expect("no hook panics").join(";")),
            "release" => {
                let guard = self.guard.take().and_then(Arc::into_inner);
                guard.expect("there is a lock").release().await?;
            }
            "login" => match self.settings.client(argument) {
                Ok(client) => {
                    let session = client.session(self.settings.ttl).await?;
                    self.settings.lock(&session).wait().await?.release().await?;
                    session.close().await?;
                }
                Err(error) => return Ok(format!("invalid {error}")),
            },
            "close" => self.close().await?,
            "drop" => self.session = None,
            "hog" => (0..POOL_THREADS).for_each(|_| drop(spawn_blocking(park_for_ever))),
            "crash" => self.session.iter().for_each(Session::abort_renewals),
            "block" | "idle" => {}
            _ => return Err(Error::Usage("there is no such action")),
        }
        Ok("ok".to_owned())
    }

    async fn lock(&mut self) -> Result<Lock, Error> {
        let session = match self.session.take() {
            Some(session) => session,
            None => self.client.session(self.settings.ttl).await?,
        };
        Ok(self.settings.lock(self.session.insert(session)))
    }

    async fn close(&mut self) -> Result<(), Error> {
        let Some(session) = self.session.take() else { return Ok(()) };
        session.close().await
    }

    async fn burst(&self, count: usize) -> usize {
        let mut calls = JoinSet::new();
        for _ in 0..count {
            let (guard, name) = (Arc::clone(self.guard()), self.settings.name.clone());
            calls.spawn(async move { guard.query_once(&Command::new("INCR").arg(name)).await });
        }
        calls.join_all().await.iter().filter(|it: &&Result<(), Error>| it.is_ok()).count()
    }

    async fn add(&mut self) -> Result<String, Error> {
        let (guard, name) = (self.lock().await?.wait().await?, &self.settings.name);
        let add = async |section: &mut Section| {
            let old: Option<u64> = section.read(&Command::new("GET").arg(name)).await?;
            section.write(Command::new("INCR").arg(name));
            Ok((old.unwrap_or(0) + 1).to_string())
        };
        section_answer(guard.section(add).await)
    }

    async fn section(&mut self, steps: &str) -> Result<String, Error> {
        let body = async |section: &mut Section| {
            for (kind, line) in steps.split(';').filter_map(|step| step.split_once(' ')) {
                match kind {
                    "read" => drop(section.read::<Value>(&command(line)).await?),
                    _ => section.write(command(line)),
                }
            }
            Ok("ok".to_owned())
        };
        section_answer(self.lock().await?.wait().await?.section(body).await)
    }

    async fn once(&mut self, argument: &str) -> Result<String, Error> {
        let (seconds, path) = argument.split_once(' ').expect("a period and a path");
        let period = Duration::from_secs_f64(seconds.parse().expect("a number"));
        let (lock, name) = (self.lock().await?, &self.settings.name);
        let work = async |section: &mut Section| {
            let verdict = loop {
                match std::fs::read_to_string(path) {
                    Ok(verdict) if !verdict.is_empty() => break verdict,
                    _ => tokio::time::sleep(Duration::from_millis(20)).await,
                }
            };
            let count = Command::new("INCR").arg(name);
            match verdict.as_str() {
                "fail" => return Err(Error::Usage("failed")),
                "miswrite" => {
                    section.write(count.clone());
                    section.write(count.arg("x"));
                }
                "count" => section.write(count),
                _ => {}
            }
            Ok(())
        };
        section_answer(match lock.once(period, work).await {
            Err(Error::Usage("failed")) => Ok("failed".to_owned()),
            result => result.map(|ran| ran.map_or("skipped", |()| "ran").to_owned()),
        })
    }

    async fn guarded(&self, command: Command) -> Result<String, Error> {
        Ok(self.guard().query_once::<u64>(&command).await?.to_string())
    }

    const fn guard(&self) -> &Arc<Guard> {
        self.guard.as_ref().expect("there is a lock")
    }
}

fn record(LockEvent { kind, token, waited, held, .. }: &LockEvent) {
    let line = format!("{kind:?} {token} {} {}", waited.as_millis(), held.as_millis());
    EVENTS.lock().expect("no hook panics").push(line.to_lowercase());
}

fn section_answer(result: Result<String, Error>) -> Result<String, Error> {
    match result {
        Err(Error::Usage(reason)) => Ok(format!("invalid {reason}")),
        Err(Error::Server(text)) if text.ends_with("nothing is written)") => {
            let number = text.rsplit_once("(write ").and_then(|it| it.1.split(',').next());
            Ok(format!("aborted {}", number.unwrap_or("0")))
        }
        result => result,
    }
}

/// An argument such as `#2500000` passes through a floating-point number.
fn command(line: &str) -> Command {
    let mut arguments = line.split(' ').map(|it| {
        let number = it.strip_prefix('#').and_then(|it| it.parse::<f64>().ok());
        number.map_or_else(|| it.to_owned(), |number| number.to_string())
    });
    Command::new(arguments.next().unwrap_or_default()).args(arguments)
}

fn park_for_ever() {
    loop {
        thread::park();
    }
}

async fn serve(mut actor: Actor) -> io::Result<()> {
    let (sender, mut lines) = mpsc::unbounded_channel();
    thread::spawn(move || io::stdin().lines().try_for_each(|line| sender.send(line)));
    while let Some(line) = lines.recv().await.transpose()? {
        let (action, argument) = line.split_once(' ').unwrap_or((&line, ""));
        let answer = match actor.act(action, argument).await {
            Ok(answer) => answer,
            Err(Error::Lost(_)) => "lost".to_owned(),
            Err(Error::Connect { .. } | Error::Refused(_)) => "unavailable".to_owned(),
            Err(error) if error.is_denied() => "denied".to_owned(),
            Err(error) if error.is_unknown() => "unknown".to_owned(),
            Err(error) => error.to_string(),
        };
        writeln!(io::stdout(), "{answer}")?;
        while action == "block" && lines.is_empty() && !lines.is_closed() {
            thread::sleep(Duration::from_millis(10));
        }
    }
    actor.close().await.map_err(io::Error::other)
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let json: Json = serde_json::from_str(&std::env::args().nth(1).unwrap_or_default())?;
    let settings = Settings::read(&json).ok_or("the settings are incomplete")?;
    let client = settings.client(json["credentials"].as_str().unwrap_or_default())?;
    let actor = Actor { settings, client, session: None, waiter: None, guard: None };
    let mut runtime = Builder::new_current_thread();
    let runtime = runtime.max_blocking_threads(POOL_THREADS).enable_all().build()?;
    let served = runtime.block_on(serve(actor));
    runtime.shutdown_background();
    Ok(served?)
}
