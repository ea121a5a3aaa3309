//! Buffers the replication stream in a temporary file until the cluster can take it.
//!
//! Redis drops a replica that reads slowly (`client-output-buffer-limit`) or sends nothing
//! (`repl-timeout`). A dedicated thread therefore reads and acknowledges at the source's pace,
//! whatever the cluster does. The file is reused from its start whenever it has been drained.

use std::fs::File;
use std::io::{self, Read, Write};
use std::net::Shutdown;
use std::os::unix::fs::FileExt;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use warlock_resp::encode_request;

use super::connection::is_timeout;
use super::connection::stream::Stream;
use super::limits::{PAUSE, READ_LENGTH, SOURCE_TIMEOUT};

/// The reading end of the buffer.
pub(super) struct Spool(Arc<Shared>);

struct Shared {
    stream: Stream,
    file: File,
    state: Mutex<State>,
    changed: Condvar,
    /// The offset up to which the cluster has everything. Its lock also guards writes to the
    /// stream.
    applied: Mutex<u64>,
}

#[derive(Default)]
struct State {
    written: u64,
    read: u64,
    ended: Option<Arc<StreamEnd>>,
}

/// Why the replication stream has ended.
#[derive(Debug, thiserror::Error)]
enum StreamEnd {
    #[error("the source closed the connection")]
    Closed,
    #[error("the connection to the source broke: {0}")]
    Broken(io::Error),
    #[error("cannot buffer the replication stream in TMPDIR: {0}")]
    Buffer(io::Error),
    #[error("the source has sent nothing for {SOURCE_TIMEOUT:?}")]
    TimedOut,
}

impl Spool {
    /// Begins to read. Only one that `acknowledges` gets the writes behind the copy.
    pub(super) fn start(stream: Stream, acknowledges: bool) -> io::Result<Self> {
        stream.socket.set_read_timeout(Some(PAUSE))?;
        let shared = Arc::new(Shared {
            stream,
            file: tempfile::tempfile()?,
            state: Mutex::default(),
            changed: Condvar::new(),
            applied: Mutex::new(0),
        });
        let spool = Self(Arc::clone(&shared));
        thread::Builder::new().name("spool".to_owned()).spawn(move || {
            let reason = shared.receive(acknowledges);
            locked(&shared.state).ended = Some(Arc::new(reason));
            shared.changed.notify_all();
        })?;
        Ok(spool)
    }

    /// Tells the source how far the cluster is, so that its `WAIT` counts the cluster.
    pub(super) fn acknowledge(&self, offset: u64) {
        *locked(&self.0.applied) = offset;
        self.0.acknowledge();
    }

    /// Whether a read would return at once, after a wait of at most `timeout` for that.
    pub(super) fn is_ready(&self, timeout: Duration) -> bool {
        let state = locked(&self.0.state);
        let waited = self.0.changed.wait_timeout_while(state, timeout, |state| state.is_idle());
        !waited.unwrap_or_else(PoisonError::into_inner).0.is_idle()
    }
}

impl Read for Spool {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let waited = self.0.changed.wait_while(locked(&self.0.state), |state| state.is_idle());
        let mut state = waited.unwrap_or_else(PoisonError::into_inner);
        let waiting = usize::try_from(state.written - state.read).unwrap_or(usize::MAX);
        if let (0, Some(end)) = (waiting, &state.ended) {
            return Err(io::Error::other(Arc::clone(end)));
        }
        let length = waiting.min(buffer.len());
        self.0.file.read_exact_at(&mut buffer[..length], state.read)?;
        state.read += length as u64;
        if state.read == state.written {
            (state.read, state.written) = (0, 0);
        }
        Ok(length)
    }
}

impl Drop for Spool {
    fn drop(&mut self) {
        let _closed = self.0.stream.socket.shutdown(Shutdown::Both);
    }
}

impl Shared {
    /// Copies from the stream into the file until the stream ends.
    fn receive(&self, acknowledges: bool) -> StreamEnd {
        let mut chunk = vec![0; READ_LENGTH];
        let (mut heard, mut answered) = (Instant::now(), Instant::now());
        while heard.elapsed() < SOURCE_TIMEOUT {
            if acknowledges && answered.elapsed() >= PAUSE {
                self.acknowledge();
                answered = Instant::now();
            }
            let length = match (&self.stream).read(&mut chunk) {
                Ok(0) => return StreamEnd::Closed,
                Ok(length) => length,
                Err(error) if is_timeout(&error) => continue,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                Err(error) => return StreamEnd::Broken(error),
            };
            let mut state = locked(&self.state);
            if let Err(error) = self.file.write_all_at(&chunk[..length], state.written) {
                return StreamEnd::Buffer(error);
            }
            state.written += length as u64;
            self.changed.notify_all();
            heard = Instant::now();
        }
        StreamEnd::TimedOut
    }

    fn acknowledge(&self) {
        let applied = locked(&self.applied);
        let (offset, mut request) = (applied.to_string(), Vec::new());
        encode_request([&b"REPLCONF"[..], b"ACK", offset.as_bytes()].into_iter(), &mut request);
        // The next read reports a broken connection.
        let _broken = (&self.stream).write_all(&request);
    }
}

impl State {
    const fn is_idle(&self) -> bool {
        self.read == self.written && self.ended.is_none()
    }
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
