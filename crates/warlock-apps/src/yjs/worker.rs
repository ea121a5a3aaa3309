//! Merges Yjs documents in a process of its own.
//!
//! A document of many small blocks takes ten times its size in memory, and seconds of CPU. A worker
//! keeps no state, so if it exceeds its limits, only the request that it was working on is lost.
//!
//! A request and a reply are lists of byte strings on a pipe. The list and each string begin with
//! their length as a little-endian `u32`.

use std::io::{self, Read, Write};
use std::process::Stdio;
use std::time::Duration;

use bytes::Bytes;
use rustix::process::Resource;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, BufReader, BufWriter};
use tokio::process::{Child, ChildStdin, ChildStdout};
use tokio::sync::{Mutex, Semaphore};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, timeout};

use super::encoding::Fault;
use super::merge::Changes;
use super::update::{self, StateVector, Summary};
use crate::limits::{DOCUMENT_LOADS_MAX, MERGE_TIME_MAX, WORKER_BYTES_MAX};
use crate::process::WorkerCommand;
use crate::process::limit_memory;

/// Makes this program a worker, which calls [`work`].
pub const FLAG: &str = "--yjs-worker";

/// The first string of a request says what becomes of deleted content. That of a reply is empty, or
/// says what is wrong.
const DROP: &[u8] = b"drop";
const KEEP: &[u8] = b"keep";

/// Bytes of an update beyond which it is read on another thread.
const LONG_UPDATE: usize = 64 * 1024;

/// The time between two warnings about compaction.
const WARNING_PAUSE: Duration = Duration::from_secs(60);

/// Does the long work on the Yjs documents of a gateway.
#[derive(Debug)]
pub struct Merger {
    command: WorkerCommand,
    drops_deleted: bool,
    /// It is started when it is first needed.
    worker: Mutex<Option<Worker>>,
    /// Documents that are in memory as a whole.
    pub(super) loads: Semaphore,
    /// Long updates are read one at a time, so that the node keeps its processors.
    long_read: Mutex<()>,
    warned: parking_lot::Mutex<Option<Instant>>,
}

/// It is killed when it is dropped, and exits when the node does.
#[derive(Debug)]
struct Worker {
    input: BufWriter<ChildStdin>,
    output: BufReader<ChildStdout>,
    _process: Child,
}

impl Merger {
    /// `command` starts a process that calls [`work`].
    #[must_use]
    pub fn new(command: WorkerCommand, drops_deleted: bool) -> Self {
        let ((worker, long_read, warned), loads) =
            (Default::default(), Semaphore::new(DOCUMENT_LOADS_MAX));
        Self { command, drops_deleted, worker, loads, long_read, warned }
    }

    /// Checks an update.
    pub(super) async fn summarize(&self, update: &Bytes) -> Result<Summary, Fault> {
        if update.len() <= LONG_UPDATE {
            return Summary::of(update);
        }
        let (_turn, update) = (self.long_read.lock().await, update.clone());
        spawn_blocking(move || Summary::of(&update)).await.unwrap_or(Err("the gateway is stopping"))
    }

    /// What `updates` have beyond the state vector `known`, and their own state vector.
    pub(super) async fn merge(
        &self,
        known: &[u8],
        updates: &[Bytes],
    ) -> Result<[Bytes; 2], String> {
        let head = [if self.drops_deleted { DROP } else { KEEP }, known];
        let request = Vec::from_iter(head.into_iter().chain(updates.iter().map(|it| &**it)));
        match &self.ask(&request).await?[..] {
            [_, missing, vector] => Ok([missing.clone(), vector.clone()]),
            reply => Err(String::from_utf8_lossy(&reply.concat()).into_owned()),
        }
    }

    pub(super) fn may_warn(&self) -> bool {
        let mut warned = self.warned.lock();
        let is_due = warned.is_none_or(|at| at.elapsed() >= WARNING_PAUSE);
        *warned = if is_due { Some(Instant::now()) } else { *warned };
        is_due
    }

    async fn ask(&self, request: &[&[u8]]) -> Result<Vec<Bytes>, String> {
        let mut place = self.worker.lock().await;
        loop {
            // A worker that does not finish this exchange is not used again.
            let (was_running, running) = (place.is_some(), place.take());
            let worker = running.map_or_else(|| Worker::start(self.command), Ok);
            let mut worker = worker.map_err(|it| format!("its process cannot start: {it}"))?;
            match timeout(MERGE_TIME_MAX, worker.exchange(request)).await {
                Ok(Ok(reply)) => {
                    *place = Some(worker);
                    return Ok(reply);
                }
                // Somebody may have killed it while it was idle.
                Ok(Err(_)) if was_running => {}
                Ok(Err(_)) => return Err("its process has ended".to_owned()),
                Err(_) => return Err(format!("it takes more than {MERGE_TIME_MAX:?}")),
            }
        }
    }
}

impl Worker {
    fn start(command: WorkerCommand) -> io::Result<Self> {
        let mut command = tokio::process::Command::from(command());
        command.arg(FLAG).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
        let mut process = command.process_group(0).kill_on_drop(true).spawn()?;
        let pipes = process.stdin.take().zip(process.stdout.take());
        let (input, output) = pipes.expect("both are pipes");
        Ok(Self { input: BufWriter::new(input), output: BufReader::new(output), _process: process })
    }

    async fn exchange(&mut self, request: &[&[u8]]) -> io::Result<Vec<Bytes>> {
        self.input.write_all(&encode_length(request.len())?).await?;
        for part in request {
            self.input.write_all(&encode_length(part.len())?).await?;
            self.input.write_all(part).await?;
        }
        self.input.flush().await?;
        let mut reply = Vec::new();
        for _ in 0..self.output.read_u32_le().await? {
            let mut part = vec![0; self.output.read_u32_le().await? as usize];
            self.output.read_exact(&mut part).await?;
            reply.push(part.into());
        }
        Ok(reply)
    }
}

/// The body of a worker. It returns when the node is gone.
pub fn work() {
    limit_memory(Resource::As, WORKER_BYTES_MAX);
    _ = answer(io::stdin().lock(), io::stdout().lock());
}

/// Answers requests until the node closes a pipe.
fn answer(mut input: impl Read, mut output: impl Write) -> io::Result<()> {
    loop {
        let parts = (0..read_length(&mut input)?).map(|_| {
            let mut part = vec![0; read_length(&mut input)?];
            input.read_exact(&mut part).map(|()| part)
        });
        let reply = match merge(&parts.collect::<io::Result<Vec<_>>>()?) {
            Ok([missing, vector]) => vec![Vec::new(), missing, vector],
            Err(fault) => vec![fault.into()],
        };
        output.write_all(&encode_length(reply.len())?)?;
        for part in reply {
            output.write_all(&encode_length(part.len())?)?;
            output.write_all(&part)?;
        }
        output.flush()?;
    }
}

fn merge(request: &[Vec<u8>]) -> Result<[Vec<u8>; 2], Fault> {
    let [deleted, known, updates @ ..] = request else { return Err("the request is incomplete") };
    let changes = Changes::of(updates, deleted == DROP)?;
    let vector = changes.state_vector().encode();
    let missing = changes.into_update(&StateVector::parse(known)?);
    // The result may replace the updates in the store.
    update::read(&missing, drop)?;
    Ok([missing, vector])
}

fn read_length(input: &mut impl Read) -> io::Result<usize> {
    let mut length = [0; 4];
    input.read_exact(&mut length).map(|()| u32::from_le_bytes(length) as usize)
}

fn encode_length(length: usize) -> io::Result<[u8; 4]> {
    u32::try_from(length).map(u32::to_le_bytes).map_err(io::Error::other)
}
