//! Connections to a backing Redis. Snapshots are transferred with the replication protocol of
//! Redis, so the server shares no file with the node.

use std::fs::File;
use std::io::{self, BufRead, BufReader, ErrorKind, Read, Write};
use std::net::{IpAddr, Ipv4Addr, TcpListener, TcpStream};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::thread;
use std::time::Duration;

use rustix::net::sockopt::{self, Timeout};
use warlock_resp::{Frames, encode_request};
use warlock_store::RedisConnection;
use warlock_wal::AnchoredPath;

use super::child::ChildServer;
use super::error::LinkError;
use super::loading::{self, Crashes};

/// Time without an answer after which a warning is logged. A command may take any time, as in
/// Redis.
const SILENCE: Duration = Duration::from_secs(5);
/// Interval and number of the checks for a server that is to connect and fetch a snapshot.
const RETRY: Duration = Duration::from_millis(2);
const RETRIES: u32 = 15_000;

/// Length of the random mark that ends an RDB whose length is not known beforehand.
const MARK: usize = 40;

/// The required configuration of the server. Other clients must not change it.
const PARAMETERS: [[&str; 2]; 20] = [
    // No persistence: the node has the log and the snapshots.
    ["save", ""],
    ["appendonly", "no"],
    // It refuses nothing that its peers would not, and closes no connection.
    ["maxmemory", "0"],
    ["maxmemory-clients", "0"],
    ["min-replicas-to-write", "0"],
    ["timeout", "0"],
    ["client-output-buffer-limit", "normal 0 0 0 replica 0 0 0"],
    ["client-query-buffer-limit", "4gb"],
    // It behaves like the servers of the other nodes.
    ["proto-max-bulk-len", "512mb"],
    ["hll-sparse-max-bytes", "3000"],
    // A packed sorted set has no score -0, and whether one is packed depends on its past.
    ["zset-max-listpack-entries", "0"],
    ["sanitize-dump-payload", "clients"],
    // Snapshots go by way of sockets, at once, and for as long as they take.
    ["repl-diskless-sync", "yes"],
    ["repl-diskless-sync-delay", "0"],
    ["repl-diskless-load", "on-empty-db"],
    ["repl-timeout", "86400"],
    ["repl-backlog-ttl", "1"],
    ["replica-read-only", "yes"],
    ["replica-serve-stale-data", "yes"],
    ["masteruser", ""],
];

/// The address and password of a backing Redis.
#[derive(Clone)]
pub(super) struct Target {
    /// The path of a Unix socket, or `host:port`.
    address: String,
    pub(super) password: Option<String>,
}

impl Target {
    pub(super) fn of(address: &str) -> Self {
        Self { address: address.to_owned(), password: None }
    }

    /// Checks that the server answers and is not loading data.
    pub(super) fn probe(&self) -> Result<(), LinkError> {
        match Self::of(&self.address).connect()?.0.call(&["PING"]) {
            Ok(_) | Err(LinkError::PasswordRequired) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// A connection, and the address at which the server reaches this machine.
    fn connect(&self) -> Result<(Socket, IpAddr), LinkError> {
        let (socket, own) = if self.address.contains('/') {
            (OwnedFd::from(UnixStream::connect(&self.address)?), Ipv4Addr::LOCALHOST.into())
        } else {
            let stream = TcpStream::connect(&self.address)?;
            stream.set_nodelay(true)?;
            // A machine that has died does not close its connections.
            sockopt::set_socket_keepalive(&stream, true)
                .and_then(|()| sockopt::set_tcp_keepidle(&stream, SILENCE))
                .and_then(|()| sockopt::set_tcp_keepintvl(&stream, SILENCE))
                .map_err(io::Error::from)?;
            let own = stream.local_addr()?.ip();
            (stream.into(), own)
        };
        let mut socket = Socket::new(socket)?;
        if let Some(password) = &self.password {
            socket.call(&["AUTH", password])?;
        }
        Ok((socket, own))
    }
}

/// The connection that commands take.
pub(super) struct Link {
    socket: Socket,
    target: Target,
    own_address: IpAddr,
    server: Option<ChildServer>,
    crashes: Crashes,
}

impl Link {
    pub(super) fn open(
        target: Target,
        server: Option<ChildServer>,
        directory: &AnchoredPath,
    ) -> Result<Self, LinkError> {
        let (mut socket, own_address) = target.connect()?;
        let info = socket.call(&["INFO", "server"])?;
        let version = info.lines().find_map(|line| line.strip_prefix("redis_version:"));
        let major = version.and_then(|version| version.split('.').next()?.parse::<u32>().ok());
        if major < Some(7) || info.contains("warlock_") {
            return Err(LinkError::UnsupportedVersion);
        }
        if socket.call(&["SELECT", "16"]).is_err() {
            return Err(LinkError::TooFewDatabases);
        }
        Ok(Self { socket, target, own_address, server, crashes: Crashes::in_directory(directory) })
    }

    /// Marks the server as used by the node `name`. Fails if another node uses it.
    pub(super) fn claim(&mut self, name: &str) -> Result<(), LinkError> {
        self.socket.call(&["CLIENT", "SETNAME", &format!("warlock:{name}")])?;
        let clients = self.socket.call(&["CLIENT", "LIST"])?;
        let mut names = clients.split(' ').filter_map(|word| word.strip_prefix("name=warlock:"));
        let other = names.find(|other| *other != name);
        other.map_or(Ok(()), |node| Err(LinkError::InUse { node: node.to_owned() }))
    }

    /// Refuses a server that has keys.
    pub(super) fn require_empty(&mut self) -> Result<(), LinkError> {
        if self.socket.call(&["INFO", "keyspace"])?.contains(":keys=") {
            return Err(LinkError::NotEmpty);
        }
        Ok(())
    }

    pub(super) fn set_up(&mut self) -> Result<(), LinkError> {
        for [name, value] in PARAMETERS {
            self.socket.call(&["CONFIG", "SET", name, value])?;
        }
        if !self.socket.call(&["COMMAND", "INFO", "SYNC"])?.contains("sync") {
            return Err(LinkError::NoSync);
        }
        self.socket.call(&["REPLICAOF", "NO", "ONE"]).map(drop)
    }

    /// Makes the server connect as a replica, and answers its handshake up to `PSYNC`.
    fn await_replica(&mut self) -> Result<BufReader<Socket>, LinkError> {
        let (listener, password) = (TcpListener::bind((self.own_address, 0))?, random_mark()?);
        listener.set_nonblocking(true)?;
        let address = listener.local_addr()?;
        self.socket.call(&["CONFIG", "SET", "masterauth", &password])?;
        self.socket.call(&["REPLICAOF", &address.ip().to_string(), &address.port().to_string()])?;
        for _ in 0..RETRIES {
            match listener.accept() {
                // Any process can connect, and must get nothing without the password.
                Ok((stream, _)) if greet(&stream, &password).is_ok() => {
                    return Ok(BufReader::new(Socket::new(stream.into())?));
                }
                Ok(_) | Err(_) => thread::sleep(RETRY),
            }
        }
        Err(LinkError::NoReplica(address))
    }
}

impl RedisConnection for Link {
    fn ask(&mut self, requests: &[u8], count: usize) -> io::Result<Vec<u8>> {
        self.socket.ask(requests, count)
    }

    fn ask_until(
        &mut self,
        requests: &[u8],
        count: usize,
        is_complete: &mut dyn FnMut(&[u8]) -> io::Result<bool>,
    ) -> io::Result<Vec<u8>> {
        self.socket.ask_until(requests, count, is_complete)
    }

    fn save(&mut self) -> io::Result<Box<dyn Read + Send>> {
        let (mut socket, _) = self.target.connect()?;
        socket.call(&["REPLCONF", "capa", "eof", "rdb-only", "1"])?;
        socket.write_all(b"SYNC\r\n")?;
        // The server sends line feeds until its child process starts the transfer.
        let (mut source, mut line) = (BufReader::new(socket), String::new());
        while source.read_line(&mut line)? == 1 {}
        let mark = line.trim().strip_prefix("$EOF:").filter(|mark| mark.len() == MARK);
        let mark = mark.ok_or_else(|| io::Error::other(format!("SYNC: {:?}", line.trim())))?;
        Ok(Box::new(UpToMark { source, mark: mark.as_bytes().to_vec(), held: Vec::new() }))
    }

    fn load(&mut self, rdb: &[Vec<u8>]) -> io::Result<()> {
        self.socket.call(&["FLUSHALL"])?;
        let (mut replica, mark) = (self.await_replica()?, random_mark()?);
        let head = format!("+FULLRESYNC {mark} 0\r\n$EOF:{mark}\r\n");
        let mut parts = [head.as_bytes()].into_iter().chain(rdb.iter().map(Vec::as_slice));
        let sent = parts.try_for_each(|part| replica.get_mut().write_all(part));
        let sent = sent.and_then(|()| replica.get_mut().write_all(mark.as_bytes()));
        // It sends line feeds while it loads, and then acknowledges its offset.
        let mut lines = replica.lines().map_while(Result::ok);
        if sent.is_ok() && lines.any(|line| line == "ACK") {
            self.crashes.forget();
            return Ok(());
        }
        // One that was killed meanwhile gets another try.
        if let Err(error) = self.socket.call(&["INFO", "server"])
            && !self.server.as_mut().is_some_and(ChildServer::has_failed)
            && self.crashes.allow_another()
        {
            return Err(error.into());
        }
        self.crashes.forget();
        Err(io::Error::new(ErrorKind::Unsupported, loading::refusal(rdb)))
    }
}

impl std::fmt::Debug for Link {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Link").field(&self.target.address).finish()
    }
}

/// Answers the handshake of a replica. Fails unless it authenticates before `PSYNC`.
fn greet(mut stream: &TcpStream, password: &str) -> io::Result<()> {
    const GREETING_MAX: u64 = 4096;
    stream.set_read_timeout(Some(SILENCE))?;
    let (mut input, mut is_known) = (BufReader::new(stream.take(GREETING_MAX)).lines(), false);
    let mut next = || input.next().unwrap_or_else(|| Err(ErrorKind::UnexpectedEof.into()));
    loop {
        let count = next()?.strip_prefix('*').and_then(|count| count.parse::<u8>().ok());
        let words = (0..count.unwrap_or(0)).map(|_| next().and_then(|_length| next()));
        let words: Vec<String> = words.collect::<Result<_, _>>()?;
        match words.first().map(String::as_str) {
            Some("PING") => stream.write_all(b"+PONG\r\n")?,
            Some("AUTH" | "REPLCONF") => stream.write_all(b"+OK\r\n")?,
            Some("PSYNC") if is_known => return Ok(()),
            _ => return Err(ErrorKind::PermissionDenied.into()),
        }
        is_known |= words == ["AUTH", password];
    }
}

fn random_mark() -> io::Result<String> {
    let mut bytes = [0; MARK / 2];
    getrandom::fill(&mut bytes).map_err(|error| io::Error::other(error.to_string()))?;
    Ok(bytes.iter().map(|byte| format!("{byte:02x}")).collect())
}

/// A TCP or Unix socket that waits without a time limit, and logs a warning while it does.
struct Socket(File);

impl Socket {
    fn new(socket: OwnedFd) -> io::Result<Self> {
        for timeout in [Timeout::Recv, Timeout::Send] {
            sockopt::set_socket_timeout(&socket, timeout, Some(SILENCE))?;
        }
        Ok(Self(socket.into()))
    }

    fn ask(&mut self, requests: &[u8], count: usize) -> io::Result<Vec<u8>> {
        let mut frames = Frames::new(count);
        self.ask_until(requests, count, &mut |replies| {
            Ok(frames.end(replies).map_err(io::Error::other)?.is_some())
        })
    }

    fn ask_until(
        &mut self,
        requests: &[u8],
        count: usize,
        is_complete: &mut dyn FnMut(&[u8]) -> io::Result<bool>,
    ) -> io::Result<Vec<u8>> {
        self.write_all(requests)?;
        let mut replies = Vec::new();
        let mut filled = 0;
        while !is_complete(&replies[..filled])? {
            if filled == replies.len() {
                replies.resize(2 * filled + 4096 + 16 * count, 0);
            }
            match self.read(&mut replies[filled..])? {
                0 => return Err(io::Error::other("it has closed the connection")),
                length => filled += length,
            }
        }
        replies.truncate(filled);
        Ok(replies)
    }

    /// The reply to one command, unless that is an error.
    fn call(&mut self, words: &[&str]) -> Result<String, LinkError> {
        let mut request = Vec::new();
        encode_request(words.iter().map(|word| word.as_bytes()), &mut request);
        let reply = String::from_utf8_lossy(&self.ask(&request, 1)?).trim_end().to_owned();
        match reply.strip_prefix('-') {
            Some(error) if error.starts_with("NOAUTH") => Err(LinkError::PasswordRequired),
            Some(error) => {
                Err(LinkError::Rejected { command: words[0].into(), reply: error.into() })
            }
            None => Ok(reply),
        }
    }

    fn retrying(&self, mut act: impl FnMut(&File) -> io::Result<usize>) -> io::Result<usize> {
        let mut waited = Duration::ZERO;
        loop {
            match act(&self.0) {
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) if error.kind() == ErrorKind::WouldBlock => {
                    waited += SILENCE;
                    let seconds = waited.as_secs();
                    tracing::warn!(
                        seconds,
                        "the backing Redis does not answer: is it stopped or busy?"
                    );
                }
                done => return done,
            }
        }
    }
}

impl Read for Socket {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.retrying(|mut file| file.read(buffer))
    }
}

impl Write for Socket {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.retrying(|mut file| file.write(bytes))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// The bytes before a mark; an error if they end without it.
struct UpToMark {
    source: BufReader<Socket>,
    mark: Vec<u8>,
    /// Bytes received and not yet returned; their end may be the mark.
    held: Vec<u8>,
}

impl Read for UpToMark {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.held.len() <= MARK && self.held != self.mark {
            let arrived = self.source.fill_buf()?;
            if arrived.is_empty() {
                return Err(io::Error::other("its data ends too early"));
            }
            self.held.extend_from_slice(arrived);
            let length = arrived.len();
            self.source.consume(length);
        }
        let length = buffer.len().min(self.held.len() - MARK);
        buffer[..length].copy_from_slice(&self.held[..length]);
        self.held.drain(..length);
        Ok(length)
    }
}
