//! The workload of `warlockd dev --demo`: contended locks, a queue and a cache.
//!
//! It is an ordinary client. All its keys and locks start with `demo:`, and none of them grows.

use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};
use warlock_client::{Client, Command, Error, Options, Value};

use super::complain;

const SESSION_TTL: Duration = Duration::from_secs(15);

/// How often a waiting worker asks whether it is its turn.
const POLL: Duration = Duration::from_millis(150);

/// The pause after an error, which a failover may cause.
const RETRY: Duration = Duration::from_millis(300);

/// How long the job that hangs stays away after its lock was taken from it.
const RELAPSE: Duration = Duration::from_secs(120);

#[derive(Clone, Copy, Debug)]
enum Job {
    /// Takes one of a few locks, and writes under it.
    Billing,
    /// Takes one of two permits.
    Export,
    /// Needs two locks, one after the other, and so passes a wait on to others.
    Report,
    /// Takes the lock of the report and keeps it.
    Hang,
    Produce,
    Consume,
    Web,
}

const WORKERS: &[(&str, usize, Job)] = &[
    ("nightly-report", 1, Job::Hang),
    ("report", 3, Job::Report),
    ("billing", 5, Job::Billing),
    ("export", 4, Job::Export),
    ("shop", 1, Job::Produce),
    ("mailer", 2, Job::Consume),
    ("web", 3, Job::Web),
];

/// Starts the workers, spread over the nodes at `addresses`. They stop when the result is dropped.
pub(super) fn start(addresses: &[String]) -> JoinSet<()> {
    let (mut tasks, mut addresses) = (JoinSet::new(), addresses.to_vec());
    for &(kind, count, job) in WORKERS {
        for number in 1..=count {
            addresses.rotate_left(1);
            let (name, mut options) = (format!("{kind}-{number}"), Options::new(addresses.clone()));
            options.name = Some(name.clone());
            let client = Client::new(options);
            tasks.spawn(Worker { client, name, number, session: None, requests: 0 }.run(job));
        }
    }
    tasks
}

struct Worker {
    client: Client,
    name: String,
    number: usize,
    /// The id of its session, and when that was last renewed.
    session: Option<(i64, Instant)>,
    requests: u64,
}

impl Worker {
    async fn run(mut self, job: Job) {
        if !matches!(job, Job::Hang) {
            sleep(Duration::from_millis(300 + draw(700))).await;
        }
        loop {
            let Err(error) = self.work(job).await else { continue };
            if error.to_string().contains("NOAUTH") {
                if matches!(job, Job::Hang) {
                    complain("the demo has stopped, because the cluster wants a login");
                }
                return;
            }
            // Whatever it held or waited for ends with its session.
            if let Some((id, _)) = self.session.take() {
                let _ = self.ask(&format!("SESSION.CLOSE {id}")).await;
            }
            sleep(RETRY).await;
        }
    }

    async fn work(&mut self, job: Job) -> Result<(), Error> {
        match job {
            Job::Billing => {
                let account = 1001 + draw(3);
                let lock = format!("demo:account:{account}");
                let token = self.acquire(&lock, "").await?;
                self.pause(200 + draw(900)).await?;
                let write = format!("HINCRBY demo:balance {account} {}", draw(500));
                self.ask(&format!("LOCK.GUARD {lock} {token} {write}")).await?;
                self.ask(&format!("LOCK.RELEASE {lock} {token}")).await?;
            }
            Job::Export => {
                let token = self.acquire("demo:exports", " PERMITS 2").await?;
                self.pause(2000 + draw(4000)).await?;
                self.ask(&format!("LOCK.RELEASE demo:exports {token}")).await?;
            }
            Job::Report => self.report().await?,
            Job::Hang => {
                let token = self.acquire("demo:report", "").await?;
                while self
                    .ask(&format!("LOCK.CHECK demo:report {token}"))
                    .await
                    .map_or_else(|error| !error.to_string().contains("FENCED"), |_| true)
                {
                    // A failover must not free the lock, so errors do not end the session here.
                    if self.pause(1000).await.is_err() {
                        sleep(RETRY).await;
                    }
                }
                self.pause(u64::try_from(RELAPSE.as_millis()).unwrap_or(u64::MAX)).await?;
            }
            Job::Produce => self.produce().await?,
            Job::Consume => {
                self.ask("RPOP demo:queue:emails").await?;
                sleep(Duration::from_millis(200 + draw(500))).await;
            }
            Job::Web => self.serve_page().await?,
        }
        Ok(())
    }

    async fn report(&mut self) -> Result<(), Error> {
        let outer = match self.number {
            1 | 2 => Some(self.acquire("demo:newsletter", "").await?),
            _ => None,
        };
        let token = self.acquire("demo:report", "").await?;
        self.pause(1000 + draw(2000)).await?;
        self.ask(&format!("LOCK.RELEASE demo:report {token}")).await?;
        if let Some(token) = outer {
            self.ask(&format!("LOCK.RELEASE demo:newsletter {token}")).await?;
        }
        self.pause(3000 + draw(3000)).await
    }

    async fn produce(&self) -> Result<(), Error> {
        let (customer, product) = (1 + draw(40), 1 + draw(60));
        let mail = format!(r#"{{"to":"customer-{customer}@example.com","template":"receipt"}}"#);
        self.ask(&format!("LPUSH demo:queue:emails {mail}")).await?;
        self.ask("LTRIM demo:queue:emails 0 499").await?;
        self.ask(&format!("XADD demo:orders MAXLEN 500 * customer {customer} product {product}"))
            .await?;
        self.ask(&format!("ZINCRBY demo:bestsellers 1 product-{product}")).await?;
        self.ask(&format!("SADD demo:customers customer-{customer}")).await?;
        sleep(Duration::from_millis(100 + draw(230))).await;
        Ok(())
    }

    async fn serve_page(&self) -> Result<(), Error> {
        let product = 1 + draw(60);
        let key = format!("demo:cache:product:{product}");
        if self.ask(&format!("GET {key}")).await? == Value::Null {
            let (price, stock) = (199 + 37 * product, draw(90));
            let page = format!(r#"{{"id":{product},"price_cents":{price},"stock":{stock}}}"#);
            self.ask(&format!("SET {key} {page} EX {}", 60 + draw(120))).await?;
        }
        sleep(Duration::from_millis(10 + draw(60))).await;
        Ok(())
    }

    /// Waits in the queue of a lock, and returns the token.
    async fn acquire(&mut self, lock: &str, options: &str) -> Result<i64, Error> {
        self.requests += 1;
        loop {
            let (session, owner) =
                (self.renewed().await?, format!("{}:{}", self.name, self.requests));
            let request = format!("LOCK.ACQUIRE {lock} {owner} SESSION {session} QUEUE 0{options}");
            if let Value::Integer(token) = self.ask(&request).await? {
                return Ok(token);
            }
            sleep(POLL).await;
        }
    }

    /// Does nothing for so many milliseconds but to keep its session.
    async fn pause(&mut self, milliseconds: u64) -> Result<(), Error> {
        let end = Instant::now() + Duration::from_millis(milliseconds);
        while Instant::now() < end {
            self.renewed().await?;
            sleep((end - Instant::now()).min(Duration::from_secs(1))).await;
        }
        Ok(())
    }

    /// The id of its session, which is opened or renewed as needed.
    async fn renewed(&mut self) -> Result<i64, Error> {
        let id = match self.session {
            Some((id, at)) if at.elapsed() < SESSION_TTL / 5 => return Ok(id),
            Some((id, _)) => self.ask(&format!("SESSION.RENEW {id}")).await.map(|_| id)?,
            None => {
                let open = format!("SESSION.OPEN {} NAME {}", SESSION_TTL.as_millis(), self.name);
                self.client.query(&command(&open)).await?
            }
        };
        self.session = Some((id, Instant::now()));
        Ok(id)
    }

    async fn ask(&self, line: &str) -> Result<Value, Error> {
        self.client.call(&command(line)).await
    }
}

/// The command with the words of `line`.
fn command(line: &str) -> Command {
    let mut words = line.split(' ');
    Command::new(words.next().unwrap_or_default()).args(words)
}

/// A random number below `bound`.
fn draw(bound: u64) -> u64 {
    getrandom::u64().unwrap_or(0) % bound
}
