//! The driver of the case `section` for Rust. `docs/internals/benchmarks.md` has the protocol.

use std::io::{self, Write as _};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use clap::{Parser, ValueEnum};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::runtime::Builder;
use tokio::sync::OnceCell;
use tokio::task::JoinSet;
use warlock_benches::etcd_load::EtcdSection;
use warlock_benches::{Context as _, Error, Result};
use warlock_client::{Client, Command, Lock, Options};
use warlock_resp::{ReplyLimits, ReplyParser, Value, encode_request};

const TTL: Duration = Duration::from_secs(30);

/// Increments counters under locks, for as many milliseconds as each line of its input says.
#[derive(Debug, Parser)]
struct Arguments {
    way: Way,
    address: SocketAddr,
    tasks: usize,
    locks: usize,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Way {
    Warlock,
    /// With the option `reads`.
    WarlockReads,
    Socket,
    Etcd,
}

/// What a task runs its sections on.
enum Connection {
    Warlock(Lock),
    Socket(Box<Socket>),
    Etcd(EtcdSection),
}

struct Task {
    connection: Connection,
    lock: String,
    counter: String,
}

/// A plain socket, which renews and repeats nothing.
struct Socket {
    stream: TcpStream,
    parser: ReplyParser,
    input: Vec<u8>,
    output: Vec<u8>,
    session: String,
}

fn main() -> Result<()> {
    let arguments = Arguments::parse();
    let runtime = Builder::new_current_thread().enable_all().build()?;
    let mut tasks = runtime.block_on(connect(&arguments))?;
    for line in io::stdin().lines() {
        let end = Instant::now() + Duration::from_millis(line?.parse::<u64>().context("input")?);
        let runs = tasks.drain(..).map(|task| task.run_until(end));
        let runs = runtime.block_on(async { runs.collect::<JoinSet<_>>().join_all().await });
        let sections: Vec<u64>;
        (tasks, sections) = runs.into_iter().collect::<Result<_>>()?;
        writeln!(io::stdout(), "{}", sections.iter().sum::<u64>())?;
    }
    Ok(())
}

async fn connect(arguments: &Arguments) -> Result<Vec<Task>> {
    let (address, shared, mut tasks) = (arguments.address, OnceCell::new(), Vec::new());
    let open = async || Client::new(Options::new([address.to_string()])).session(TTL).await;
    let session = async || shared.get_or_try_init(open).await.context("session");
    for index in (0..arguments.locks).cycle().take(arguments.tasks) {
        let (lock, counter) = (format!("lock:{index}"), format!("counter:{index}"));
        let connection = match arguments.way {
            Way::Warlock => Connection::Warlock(session().await?.lock(&lock)),
            Way::WarlockReads => Connection::Warlock(session().await?.lock(&lock).reads(&counter)),
            Way::Socket => Connection::Socket(Box::new(Socket::connect(address).await?)),
            Way::Etcd => Connection::Etcd(EtcdSection::connect(address).await?),
        };
        tasks.push(Task { connection, lock, counter });
    }
    Ok(tasks)
}

impl Task {
    /// Runs at least one section, and returns their number.
    async fn run_until(mut self, end: Instant) -> Result<(Self, u64)> {
        let (lock, counter, mut sections) = (&self.lock, &self.counter, 0);
        while sections == 0 || Instant::now() < end {
            match &mut self.connection {
                Connection::Warlock(lock) => increment(lock, counter).await?,
                Connection::Socket(socket) => socket.increment(lock, counter).await?,
                Connection::Etcd(etcd) => etcd.run(lock, counter).await?,
            }
            sections += 1;
        }
        Ok((self, sections))
    }
}

async fn increment(lock: &Lock, counter: &str) -> Result<()> {
    let guard = lock.wait().await.context("lock")?;
    let section = guard.section(async |section| {
        let value: Option<u64> = section.read(&Command::new("GET").arg(counter)).await?;
        section.write(Command::new("SET").arg(counter).arg((value.unwrap_or(0) + 1).to_string()));
        Ok::<_, warlock_client::Error>(())
    });
    section.await.context("section")
}

impl Socket {
    async fn connect(address: SocketAddr) -> Result<Self> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        let (input, output, session) = Default::default();
        let parser = ReplyParser::new(ReplyLimits::default());
        let mut socket = Self { stream, parser, input, output, session };
        socket.session = number(socket.call(&[&["SESSION.OPEN", "3600000"]]).await?)?.to_string();
        Ok(socket)
    }

    async fn increment(&mut self, lock: &str, counter: &str) -> Result<()> {
        let session = self.session.clone();
        let acquire = ["LOCK.ACQUIRE", lock, &session, "SESSION", &session, "BLOCK", "0"];
        let token = number(self.call(&[&acquire]).await?)?.to_string();
        let value = number(self.call(&[&["LOCK.GUARD", lock, &token, "GET", counter]]).await?)?;
        let write = ["LOCK.GUARD", lock, &token, "SET", counter, &(value + 1).to_string()];
        self.call(&[&["MULTI"], &write, &["LOCK.RELEASE", lock, &token], &["EXEC"]]).await.map(drop)
    }

    /// Sends the commands in one write, and returns the last reply.
    async fn call(&mut self, commands: &[&[&str]]) -> Result<Value> {
        self.output.clear();
        for words in commands {
            encode_request(words.iter().map(|it| it.as_bytes()), &mut self.output);
        }
        self.stream.write_all(&self.output).await?;
        let mut last = Value::Null;
        for _ in commands {
            last = self.receive().await?;
        }
        Ok(last)
    }

    async fn receive(&mut self) -> Result<Value> {
        loop {
            match self.parser.parse(&self.input).context("reply")? {
                Some((Value::Error(text), _)) => return Err(Error::new(text)),
                Some((reply, length)) => {
                    self.input.drain(..length);
                    return Ok(reply);
                }
                None => self.input.reserve(4096),
            }
            if self.stream.read_buf(&mut self.input).await? == 0 {
                return Err(Error::new("the node has closed the connection"));
            }
        }
    }
}

/// A missing value counts as 0.
fn number(reply: Value) -> Result<u64> {
    let number: Option<u64> = warlock_client::FromValue::from_value(reply).context("reply")?;
    Ok(number.unwrap_or(0))
}
