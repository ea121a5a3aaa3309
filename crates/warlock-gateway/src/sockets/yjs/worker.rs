//! Runs yrs in processes of its own.
//!
//! An update comes from a web page. It may make yrs panic, overflow the stack, take all memory or
//! never finish, and any of these would end a node. A worker keeps no state, so its end costs only
//! the request that it was working on.
//!
//! A request and a reply are lists of byte strings on a pipe. The list and each string begin with
//! their length as a little-endian `u32`.

use std::io::{self, Read, Write};
use std::process::Stdio;
use std::time::Duration;

use bytes::Bytes;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::process::{Child, ChildStdin, ChildStdout};
use tokio::sync::{Mutex, Semaphore};
use tokio::time::{Instant, timeout};
use warlock_errors::HttpError;

use super::merge;
use crate::limits::{CHECK_TIME_MAX, DOCUMENT_LOADS_MAX, MERGE_TIME_MAX};
use crate::problem::Problem;
use crate::sockets::socket::malformed;

/// Makes the command that starts a process of the gateway, such as one that calls [`work`].
pub type WorkerCommand = fn() -> std::process::Command;

/// The first string of a request. That of a reply is empty, or says what is wrong.
const CHECK: &[u8] = b"check";
const MERGE: &[u8] = b"merge";

/// The time between two warnings about compaction.
const WARNING_PAUSE: Duration = Duration::from_secs(60);

/// The two workers of a gateway. Each is started when it is first needed.
pub(in crate::sockets) struct Workers {
    command: WorkerCommand,
    /// Checks have their own worker, so that typing never waits for a large document.
    checker: Mutex<Option<Worker>>,
    merger: Mutex<Option<Worker>>,
    /// Documents that are in memory as a whole.
    pub(super) loads: Semaphore,
    warned: parking_lot::Mutex<Option<Instant>>,
}

/// It is killed when it is dropped, and exits when the node does.
struct Worker {
    input: ChildStdin,
    output: BufReader<ChildStdout>,
    _process: Child,
}

/// Why a request has no result.
enum Failure {
    /// The request is at fault.
    Input(String),
    Start(io::Error),
}

impl Workers {
    pub(in crate::sockets) fn new(command: WorkerCommand) -> Self {
        let (checker, merger, warned) = Default::default();
        Self { command, checker, merger, loads: Semaphore::new(DOCUMENT_LOADS_MAX), warned }
    }

    /// Drops the first malformed update and all behind it, and returns what is wrong with it.
    ///
    /// # Errors
    /// No worker can be started.
    pub(super) async fn keep_valid(
        &self,
        updates: &mut Vec<Bytes>,
    ) -> Result<Option<Problem>, Problem> {
        for (place, update) in updates.iter().enumerate() {
            match self.ask(&self.checker, &[CHECK, update], CHECK_TIME_MAX).await {
                Ok(_) => {}
                Err(Failure::Input(reason)) => {
                    updates.truncate(place);
                    return Ok(Some(malformed(format!("the update is malformed: {reason}"))));
                }
                Err(Failure::Start(error)) => {
                    let detail = format!("the process that checks updates cannot start: {error}");
                    return Err(Problem::new(HttpError::GatewayBusy, detail));
                }
            }
        }
        Ok(None)
    }

    /// What `updates` have beyond the state vector `known`, and their own state vector.
    pub(super) async fn merge(
        &self,
        known: Bytes,
        updates: &[Bytes],
    ) -> Result<[Bytes; 2], String> {
        let request =
            Vec::from_iter([MERGE, &known].into_iter().chain(updates.iter().map(|it| &**it)));
        match self.ask(&self.merger, &request, MERGE_TIME_MAX).await {
            Ok(parts) => parts.try_into().map_err(|_| "the reply is incomplete".to_owned()),
            Err(Failure::Input(reason)) => Err(reason),
            Err(Failure::Start(error)) => Err(error.to_string()),
        }
    }

    pub(super) fn may_warn(&self) -> bool {
        let mut warned = self.warned.lock();
        let is_due = warned.is_none_or(|at| at.elapsed() >= WARNING_PAUSE);
        *warned = if is_due { Some(Instant::now()) } else { *warned };
        is_due
    }

    async fn ask(
        &self,
        place: &Mutex<Option<Worker>>,
        request: &[&[u8]],
        patience: Duration,
    ) -> Result<Vec<Bytes>, Failure> {
        let mut place = place.lock().await;
        loop {
            // A worker that does not finish this exchange is not used again.
            let (was_running, running) = (place.is_some(), place.take());
            let start = || Worker::start(self.command).map_err(Failure::Start);
            let mut worker = running.map_or_else(start, Ok)?;
            let mut reply = match timeout(patience, worker.exchange(request)).await {
                Ok(Ok(reply)) if !reply.is_empty() => reply,
                // Somebody may have killed it while it was idle.
                Ok(_) if was_running => continue,
                Ok(_) => return Err(Failure::Input("yrs fails on it".to_owned())),
                Err(_) => return Err(Failure::Input(format!("it takes more than {patience:?}"))),
            };
            *place = Some(worker);
            return match reply.remove(0) {
                fault if fault.is_empty() => Ok(reply),
                fault => Err(Failure::Input(String::from_utf8_lossy(&fault).into_owned())),
            };
        }
    }
}

impl Worker {
    fn start(command: WorkerCommand) -> io::Result<Self> {
        let mut command = tokio::process::Command::from(command());
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
        let mut process = command.process_group(0).kill_on_drop(true).spawn()?;
        let pipes = process.stdin.take().zip(process.stdout.take());
        let (input, output) = pipes.expect("both are pipes");
        Ok(Self { input, output: BufReader::new(output), _process: process })
    }

    async fn exchange(&mut self, request: &[&[u8]]) -> io::Result<Vec<Bytes>> {
        self.input.write_all(&encode(request)?).await?;
        let mut reply = Vec::new();
        for _ in 0..self.output.read_u32_le().await? {
            let mut part = vec![0; self.output.read_u32_le().await? as usize];
            self.output.read_exact(&mut part).await?;
            reply.push(part.into());
        }
        Ok(reply)
    }
}

/// Answers requests until `input` ends. This is the body of a worker.
///
/// # Errors
/// The node has closed a pipe.
pub fn work(mut input: impl Read, mut output: impl Write) -> io::Result<()> {
    loop {
        let parts = (0..read_length(&mut input)?).map(|_| {
            let mut part = vec![0; read_length(&mut input)?];
            input.read_exact(&mut part).map(|()| part)
        });
        let result = match &parts.collect::<io::Result<Vec<_>>>()?[..] {
            [verb, update] if verb == CHECK => merge::check(update).map(|()| Vec::new()),
            [_, known, updates @ ..] => merge::merge(known, updates).map(Vec::from),
            _ => Err("the request is incomplete".into()),
        };
        let reply = match result {
            Ok(parts) => [vec![Vec::new()], parts].concat(),
            Err(fault) => vec![fault.to_string().into_bytes()],
        };
        output.write_all(&encode(&reply)?)?;
        output.flush()?;
    }
}

fn read_length(input: &mut impl Read) -> io::Result<usize> {
    let mut length = [0; 4];
    input.read_exact(&mut length).map(|()| u32::from_le_bytes(length) as usize)
}

fn encode(parts: &[impl AsRef<[u8]>]) -> io::Result<Vec<u8>> {
    let length =
        |length: usize| u32::try_from(length).map(u32::to_le_bytes).map_err(io::Error::other);
    let mut bytes = length(parts.len())?.to_vec();
    for part in parts.iter().map(AsRef::as_ref) {
        bytes.extend(length(part.len())?);
        bytes.extend_from_slice(part);
    }
    Ok(bytes)
}
