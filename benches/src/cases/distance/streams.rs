//! Clients that write without waiting for replies: in bulk, or at a fixed rate.

use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::thread::{self, ScopedJoinHandle};
use std::time::{Duration, Instant};

use warlock_support::ports::free_address;
use warlock_support::relay::Relay;

use super::ONE_WAY;
use super::regions::PATIENCE;
use crate::{Error, Result};

/// Bytes that are written to a socket at a time.
const BLOCK: u64 = 64 * 1024;

/// The time that one connection needs for so many bytes and one reply, over a link like the nodes'.
pub(super) fn plain_tcp(megabits: u64, bytes: u64) -> Result<Duration> {
    let listener = TcpListener::bind(free_address()?)?;
    let relay = Relay::start(listener.local_addr()?, ONE_WAY)?;
    relay.set_rate(megabits);
    let mut sender = connect(relay.address)?;
    let (mut receiver, began) = (listener.accept()?.0, Instant::now());
    thread::scope(|scope| {
        let receiving = scope.spawn(move || {
            io::copy(&mut (&receiver).take(bytes), &mut io::sink())?;
            Ok(receiver.write_all(b"!")?)
        });
        io::copy(&mut io::repeat(0).take(bytes), &mut sender)?;
        sender.read_exact(&mut [0])?;
        joined(receiving).map(|()| began.elapsed())
    })
}

/// The time that so many connections need to write so many values each, as `redis-cli --pipe` does.
pub(super) fn bulk(to: SocketAddr, connections: u64, values: u64, length: u64) -> Result<Duration> {
    let began = Instant::now();
    let write = |number: u64| {
        let request = set(&format!("bulk:{number}"), length);
        let together = (BLOCK / length).max(1);
        let block = request.repeat(usize::try_from(together).unwrap_or(1));
        exchange(to, values, |mut stream| {
            (0..values / together).try_for_each(|_| stream.write_all(&block))?;
            (0..values % together).try_for_each(|_| stream.write_all(&request))
        })
    };
    thread::scope(|scope| {
        let writers: Vec<_> = (0..connections).map(|it| scope.spawn(move || write(it))).collect();
        writers.into_iter().try_for_each(|writer| joined(writer).map(drop))
    })?;
    Ok(began.elapsed())
}

/// Writes 1,000 small values a second for so long. Returns the latency of each.
pub(super) fn steady(to: SocketAddr, span: Duration) -> Result<Vec<Duration>> {
    let (began, count) = (Instant::now(), span.as_secs() * 1000);
    let mut sent = Vec::new();
    let answered = exchange(to, count, |mut stream| {
        for number in 0..count {
            thread::sleep(Duration::from_millis(number).saturating_sub(began.elapsed()));
            sent.push(Instant::now());
            stream.write_all(&set(&format!("steady:{number}"), 64))?;
        }
        Ok(())
    })?;
    Ok(answered.into_iter().zip(sent).map(|(answered, sent)| answered - sent).collect())
}

/// Has `send` write so many `SET`s while their replies are read. Returns when each arrived.
fn exchange(
    to: SocketAddr,
    count: u64,
    send: impl FnOnce(&TcpStream) -> io::Result<()> + Send,
) -> Result<Vec<Instant>> {
    let stream = &connect(to)?;
    thread::scope(|scope| {
        let sending = scope.spawn(move || Ok(send(stream)?));
        let (mut replies, mut line) = (BufReader::new(stream), String::new());
        let receive = |_| {
            line.clear();
            replies.read_line(&mut line)?;
            match line.as_str() {
                "+OK\r\n" => Ok(Instant::now()),
                other => Err(Error::new(format!("SET answered {other:?}"))),
            }
        };
        let arrivals: Result<Vec<Instant>> = (0..count).map(receive).collect();
        // After an error this stops the sender.
        let _ = stream.shutdown(Shutdown::Both);
        arrivals.and_then(|arrivals| joined(sending).map(|()| arrivals))
    })
}

pub(super) fn joined<T>(thread: ScopedJoinHandle<'_, Result<T>>) -> Result<T> {
    thread.join().map_err(|_| Error::new("a client panicked"))?
}

fn connect(to: SocketAddr) -> Result<TcpStream> {
    let stream = TcpStream::connect(to)?;
    stream.set_nodelay(true)?;
    stream.set_read_timeout(Some(PATIENCE))?;
    Ok(stream)
}

fn set(key: &str, length: u64) -> Vec<u8> {
    let value = "x".repeat(usize::try_from(length).unwrap_or(0));
    format!("*3\r\n$3\r\nSET\r\n${}\r\n{key}\r\n${length}\r\n{value}\r\n", key.len()).into_bytes()
}
