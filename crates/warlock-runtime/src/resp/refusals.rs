//! Tells clients that all connections are taken, in a way that they can read.
//!
//! A node that has a certificate must first learn whether the client speaks TLS. The accepting
//! thread does that for a few clients at a time, and the others wait in the kernel's queue.

use std::io::{self, ErrorKind, Write as _};
use std::sync::Arc;

use mio::{Interest, Registry, Token};
use warlock_node::client::limits::TOO_MANY_CONNECTIONS;
use warlock_paxos::Instant;

use super::limits::{READ_LENGTH, REFUSAL_MAX, REFUSAL_SILENCE_MAX, REFUSALS_MAX};
use super::stream::Stream;
use crate::tls::Certificates;

pub(super) struct Refusals {
    certificates: Arc<Certificates>,
    /// Each with the time at which it came.
    streams: Vec<(Stream, Instant)>,
}

impl Refusals {
    pub(super) const fn new(certificates: Arc<Certificates>) -> Self {
        Self { certificates, streams: Vec::new() }
    }

    pub(super) fn add(&mut self, mut stream: Stream, registry: &Registry, now: Instant) {
        let interests = Interest::READABLE | Interest::WRITABLE;
        if self.certificates.current().serves_tls()
            && !self.is_full()
            && registry.register(&mut stream.wire, Token(1), interests).is_ok()
        {
            self.streams.push((stream, now));
        } else {
            tell(&mut stream);
        }
    }

    /// Goes on with each client, and closes those that are done.
    pub(super) fn work(&mut self, now: Instant) {
        self.streams.retain_mut(|(stream, since)| {
            let stays = advance(stream, &self.certificates, now).unwrap_or(false);
            let is_silent = !stream.is_open() && !stream.is_shaking();
            let patience = if is_silent { REFUSAL_SILENCE_MAX } else { REFUSAL_MAX };
            let is_late = now.since(*since) > patience;
            if stays && is_silent && is_late {
                tell(stream);
            }
            stays && !is_late
        });
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.streams.is_empty()
    }

    pub(super) const fn is_full(&self) -> bool {
        self.streams.len() >= REFUSALS_MAX
    }
}

/// Returns whether to wait. A socket stays open until its first request has been read, because
/// that would otherwise be answered with a reset.
fn advance(stream: &mut Stream, certificates: &Certificates, now: Instant) -> io::Result<bool> {
    while !stream.is_open() {
        let was_shaking = stream.is_shaking();
        if stream.open(certificates, now)?.is_some() {
            tell(stream);
        } else if stream.is_shaking() == was_shaking {
            return Ok(true);
        }
    }
    match stream.read(&mut vec![0; READ_LENGTH]) {
        Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => {
            Ok(true)
        }
        read => read.map(|_| false),
    }
}

/// Best effort: a new socket has room for a line, and a client that is gone needs none.
fn tell(stream: &mut Stream) {
    let _ = stream.write_all(format!("-{TOO_MANY_CONNECTIONS}\r\n").as_bytes());
    stream.conclude();
}
