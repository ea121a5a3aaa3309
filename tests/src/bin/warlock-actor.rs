//! The actor of the Rust client in `crates/warlock-python/tests/test_scenarios.py`.

use std::io::{self, Write as _};
use std::time::Duration;

use warlock_client::{Client, Command, Error, Guard, Options, Session};

struct Actor {
    client: Client,
    name: String,
    ttl: Duration,
    /// It outlives the guard, as in a program that goes on to take other locks.
    session: Option<Session>,
    guard: Option<Guard>,
}

impl Actor {
    async fn act(&mut self, line: &str) -> Result<String, Error> {
        if line == "acquire" {
            let session = self.session.insert(self.client.session(self.ttl).await?);
            let guard = session.lock(&self.name).wait().await?;
            return Ok(self.guard.insert(guard).token().to_string());
        }
        if let Some(guard) = self.guard.take_if(|_| line == "release") {
            return guard.release().await.map(|()| "released".to_owned());
        }
        let guard = self.guard.as_ref().ok_or(Error::Usage("acquire the lock first"))?;
        let command = match line {
            "held" => return Ok(guard.is_held().to_string()),
            "count" => Command::new("INCR").arg(&self.name),
            "misuse" => Command::new("LOCK.CHECK").arg(&self.name).arg("1"),
            _ => return Err(Error::Usage("say acquire, count, misuse, held or release")),
        };
        Ok(guard.query_once::<u64>(&command).await?.to_string())
    }
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let arguments = <[String; 3]>::try_from(Vec::from_iter(std::env::args().skip(1)));
    let Ok([address, name, ttl]) = arguments else {
        return Err("usage: warlock-actor ADDRESS NAME TTL".into());
    };
    let mut options = Options::new([format!("redis://{name}:{name}@{address}")]);
    options.call_timeout = Duration::from_secs(20);
    let (client, ttl) = (Client::new(options), Duration::from_secs(ttl.parse()?));
    let mut actor = Actor { client, name, ttl, session: None, guard: None };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let handle = runtime.handle().clone();
    // The session is renewed while this thread waits for a line.
    std::thread::spawn(move || runtime.block_on(std::future::pending::<()>()));
    for line in io::stdin().lines() {
        let answer = match handle.block_on(actor.act(&line?)) {
            Ok(answer) => answer,
            Err(Error::Lost(_)) => "lost".to_owned(),
            Err(error) if error.is_denied() => "denied".to_owned(),
            Err(error) => error.to_string(),
        };
        writeln!(io::stdout(), "{answer}")?;
    }
    Ok(())
}
