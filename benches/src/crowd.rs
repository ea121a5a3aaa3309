//! Many connections of one thread, for loads in which replies come that nobody has just asked for.

use std::io::{ErrorKind, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

use mio::{Events, Interest, Poll, Token};

use crate::reply::{ReplyKind, reply_text, scan_reply};
use crate::{Context as _, Error, Result};

/// Connections, numbered from 0.
#[derive(Debug)]
pub struct Crowd {
    poll: Poll,
    events: Events,
    lines: Lines,
    /// What each has received of its next reply.
    inputs: Vec<Vec<u8>>,
    scratch: Vec<u8>,
}

/// Sends over the connections of a [`Crowd`].
#[derive(Debug)]
pub struct Lines(Vec<mio::net::TcpStream>);

impl Lines {
    /// Sends a short command, as somebody would type it.
    pub fn send(&mut self, connection: usize, command: &str) -> Result<()> {
        Ok(self.0[connection].write_all(format!("{command}\r\n").as_bytes())?)
    }
}

impl Crowd {
    /// One connection to each of these addresses.
    pub fn connect(addresses: impl Iterator<Item = SocketAddr>) -> Result<Self> {
        let (poll, mut streams) = (Poll::new()?, Vec::new());
        for (number, address) in addresses.enumerate() {
            let stream =
                TcpStream::connect(address).context(format_args!("cannot connect to {address}"))?;
            stream.set_nodelay(true)?;
            stream.set_nonblocking(true)?;
            let mut stream = mio::net::TcpStream::from_std(stream);
            poll.registry().register(&mut stream, Token(number), Interest::READABLE)?;
            streams.push(stream);
        }
        let (events, inputs) = (Events::with_capacity(2048), vec![Vec::new(); streams.len()]);
        Ok(Self { poll, events, lines: Lines(streams), inputs, scratch: vec![0; 1 << 18] })
    }

    /// See [`Lines::send`].
    pub fn send(&mut self, connection: usize, command: &str) -> Result<()> {
        self.lines.send(connection, command)
    }

    /// Sends a command over each of these connections, and waits for as many replies.
    pub fn ask(
        &mut self,
        connections: std::ops::Range<usize>,
        command: impl Fn(usize) -> String,
    ) -> Result<()> {
        let count = connections.len();
        connections.into_iter().try_for_each(|number| self.send(number, &command(number)))?;
        self.receive(count, |_, _, _| Ok(()))
    }

    /// Gives the next `count` replies to `take`, and any that came with the last.
    pub fn receive(
        &mut self,
        count: usize,
        mut take: impl FnMut(&mut Lines, usize, &[u8]) -> Result<()>,
    ) -> Result<()> {
        let (mut received, mut heard) = (0, Instant::now());
        while received < count {
            match self.turn(SILENCE_MAX, &mut take)? {
                0 if heard.elapsed() >= SILENCE_MAX => return Err(Error::new("no reply comes")),
                0 => {}
                more => (received, heard) = (received + more, Instant::now()),
            }
        }
        Ok(())
    }

    /// Waits until each connection has received `text`, in any protocol, and forgets all input.
    pub fn await_text(&mut self, text: &str) -> Result<()> {
        let has_text = |input: &[u8]| String::from_utf8_lossy(input).contains(text);
        let mut missing = self.inputs.len();
        while missing > 0 {
            match self.poll.poll(&mut self.events, Some(SILENCE_MAX)) {
                Err(error) if error.kind() == ErrorKind::Interrupted => continue,
                polled => polled?,
            }
            if self.events.is_empty() {
                return Err(Error::new(format!("{missing} connections did not receive {text:?}")));
            }
            for Token(number) in self.events.iter().map(mio::event::Event::token) {
                let input = &mut self.inputs[number];
                let had_text = has_text(input);
                read(&mut self.lines.0[number], &mut self.scratch, input)?;
                missing -= usize::from(!had_text && has_text(input));
            }
        }
        self.inputs.iter_mut().for_each(Vec::clear);
        Ok(())
    }

    /// Waits so long at most, gives `take` each reply that has come with the number of its
    /// connection, and says how many. An error reply is an error.
    pub fn turn(
        &mut self,
        patience: Duration,
        mut take: impl FnMut(&mut Lines, usize, &[u8]) -> Result<()>,
    ) -> Result<usize> {
        match self.poll.poll(&mut self.events, Some(patience)) {
            Err(error) if error.kind() == ErrorKind::Interrupted => return Ok(0),
            polled => polled?,
        }
        let mut count = 0;
        for Token(number) in self.events.iter().map(mio::event::Event::token) {
            let input = &mut self.inputs[number];
            read(&mut self.lines.0[number], &mut self.scratch, input)?;
            let mut rest = &input[..];
            while let Some(span) = scan_reply(rest)? {
                let reply;
                (reply, rest) = rest.split_at(span.length);
                if span.kind == ReplyKind::Error {
                    return Err(Error::new(reply_text(reply)));
                }
                take(&mut self.lines, number, reply)?;
                count += 1;
            }
            input.drain(..input.len() - rest.len());
        }
        Ok(count)
    }
}

/// Appends all that has come to `input`.
fn read(stream: &mut mio::net::TcpStream, scratch: &mut [u8], input: &mut Vec<u8>) -> Result<()> {
    loop {
        match stream.read(scratch) {
            Ok(0) => return Err(Error::new("the server closed a connection")),
            Ok(length) => {
                input.extend_from_slice(&scratch[..length]);
                if length < scratch.len() {
                    return Ok(());
                }
            }
            Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(()),
            Err(error) => return Err(error.into()),
        }
    }
}

const SILENCE_MAX: Duration = Duration::from_secs(30);
