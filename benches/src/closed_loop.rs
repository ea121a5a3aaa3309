//! Load on a server that answers requests in order: one thread, one event loop, one read and one
//! write for each batch of a connection, like the servers themselves.

use std::io::{self, Read, Write};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use mio::{Events, Interest, Poll, Token, net::TcpStream};

use crate::client::Client;
use crate::link::{Access, Link};
use crate::workload::{Budget, Load, Outcome, Recorder, Stop, Workload};
use crate::{Error, Result};

/// How long the loop waits for any reply at all before it gives up on the server.
const SILENCE_MAX: Duration = Duration::from_secs(30);

/// The requests and replies of a load.
pub trait Protocol {
    /// Prepares a new connection for its first request.
    fn greet(_stream: &mut (impl Read + Write)) -> Result<()> {
        Ok(())
    }

    /// Appends the next request of a connection.
    fn append_operation(&mut self, connection: usize, out: &mut Vec<u8>);

    /// The first reply in `input`, or `None` while it is incomplete. An error reply is an error.
    fn scan(input: &[u8]) -> Result<Option<Answer>>;
}

/// A complete reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Answer {
    /// Its length in bytes.
    pub length: usize,
    /// Whether it says that nothing was found.
    pub is_miss: bool,
}

/// Connections to one server, with a workload for it.
#[derive(Debug)]
pub struct ClosedLoop<P> {
    poll: Poll,
    events: Events,
    clients: Clients<P>,
}

impl<P: Protocol> ClosedLoop<P> {
    /// Connects all connections of `workload` to `address`.
    pub(crate) fn open(
        address: SocketAddr,
        workload: &Workload,
        access: &Access,
        protocol: P,
    ) -> Result<Self> {
        let poll = Poll::new()?;
        let mut connections = Vec::with_capacity(workload.connections);
        for index in 0..workload.connections {
            let mut link = Client::connect_with(address, SILENCE_MAX, access)?.into_link();
            P::greet(&mut link)?;
            let stream = link.convert(|socket| {
                socket.set_nonblocking(true)?;
                let mut socket = TcpStream::from_std(socket);
                let interest = Interest::READABLE | Interest::WRITABLE;
                poll.registry().register(&mut socket, Token(index), interest)?;
                Ok(socket)
            })?;
            connections.push(Connection::new(stream));
        }
        let clients = Clients { connections, protocol, pipeline: workload.pipeline };
        Ok(Self { poll, events: Events::with_capacity(1_024), clients })
    }
}

impl<P: Protocol> Load for ClosedLoop<P> {
    fn run(&mut self, stop: Stop) -> Result<Outcome> {
        let mut recorder = Recorder::start()?;
        let mut budget = Budget::new(stop, recorder.started());
        let mut busy = 0_usize;
        for index in 0..self.clients.connections.len() {
            busy += usize::from(self.clients.start_batch(index, &mut budget)?);
        }
        while busy > 0 {
            match self.poll.poll(&mut self.events, Some(SILENCE_MAX)) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                polled => polled?,
            }
            if self.events.is_empty() {
                let seconds = SILENCE_MAX.as_secs();
                return Err(Error::new(format!("no reply for {seconds} s")));
            }
            for event in &self.events {
                let index = event.token().0;
                let answered = self.clients.on_ready(index, &mut recorder)?;
                if answered && !self.clients.start_batch(index, &mut budget)? {
                    busy -= 1;
                }
            }
        }
        Ok(recorder.finish())
    }
}

/// All connections of a load and what they send.
#[derive(Debug)]
struct Clients<P> {
    connections: Vec<Connection>,
    protocol: P,
    pipeline: usize,
}

impl<P: Protocol> Clients<P> {
    /// Gives connection `index` its next batch; says whether the budget had one.
    fn start_batch(&mut self, index: usize, budget: &mut Budget) -> Result<bool> {
        let now = Instant::now();
        let count = budget.take(self.pipeline, now);
        if count == 0 {
            return Ok(false);
        }
        let connection = &mut self.connections[index];
        for _ in 0..count {
            self.protocol.append_operation(index, &mut connection.output);
        }
        connection.outstanding = count;
        connection.sent_at = now;
        connection.flush()?;
        Ok(true)
    }

    /// Handles readiness of connection `index`; says whether its batch has been answered.
    fn on_ready(&mut self, index: usize, recorder: &mut Recorder) -> Result<bool> {
        let connection = &mut self.connections[index];
        if connection.outstanding == 0 {
            return Ok(false);
        }
        connection.flush()?;
        connection.receive::<P>(recorder)?;
        Ok(connection.outstanding == 0)
    }
}

/// One connection and the batch it waits for.
#[derive(Debug)]
struct Connection {
    stream: Link<TcpStream>,
    output: Vec<u8>,
    written: usize,
    input: Vec<u8>,
    filled: usize,
    outstanding: usize,
    sent_at: Instant,
}

impl Connection {
    fn new(stream: Link<TcpStream>) -> Self {
        Self {
            stream,
            output: Vec::new(),
            written: 0,
            input: vec![0; INPUT_LENGTH],
            filled: 0,
            outstanding: 0,
            sent_at: Instant::now(),
        }
    }

    /// Writes what the socket takes; the rest follows when it is writable again.
    fn flush(&mut self) -> Result<()> {
        while self.written < self.output.len() {
            match self.stream.write(&self.output[self.written..]) {
                Ok(0) => return Err(Error::new("the server takes no more bytes")),
                Ok(count) => self.written += count,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(()),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error.into()),
            }
        }
        self.output.clear();
        self.written = 0;
        match self.stream.flush() {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(()),
            flushed => Ok(flushed?),
        }
    }

    /// Reads replies until the batch is answered or the socket is empty. Without TLS, a short read
    /// means an empty socket, and bytes that come later raise a new event.
    fn receive<P: Protocol>(&mut self, recorder: &mut Recorder) -> Result<()> {
        while self.outstanding > 0 {
            let room = self.input.len() - self.filled;
            let count = match self.stream.read(&mut self.input[self.filled..]) {
                Ok(0) => return Err(Error::new("the server closed a connection")),
                Ok(count) => count,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(()),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                Err(error) => return Err(error.into()),
            };
            self.filled += count;
            self.take_replies::<P>(recorder)?;
            if count < room && self.stream.is_plain() {
                return Ok(());
            }
        }
        Ok(())
    }

    fn take_replies<P: Protocol>(&mut self, recorder: &mut Recorder) -> Result<()> {
        let (mut consumed, mut answered) = (0, 0);
        while let Some(reply) = P::scan(&self.input[consumed..self.filled])? {
            if reply.is_miss {
                recorder.record_miss();
            }
            consumed += reply.length;
            answered += 1;
        }
        if answered > self.outstanding {
            return Err(Error::new("the server sent a reply that nobody asked for"));
        }
        recorder.record(self.sent_at.elapsed(), answered as u64);
        self.outstanding -= answered;
        self.input.copy_within(consumed..self.filled, 0);
        self.filled -= consumed;
        if self.filled == self.input.len() {
            self.input.resize(self.input.len() * 2, 0);
        }
        Ok(())
    }
}

/// First size of a connection's input buffer; it grows to hold any one reply.
const INPUT_LENGTH: usize = 16 * 1_024;
