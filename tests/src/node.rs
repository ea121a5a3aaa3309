//! One node of a cluster: its settings, its process, its data directory.

use std::fs;
use std::io;
use std::net::{SocketAddr, TcpStream};
use std::ops::{Deref, DerefMut};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use rustix::process::Signal;
use serde_json::Value as Json;
use warlock_resp::Value;
use warlock_support::client::{Client, text};
use warlock_support::http::{self, Page, metric_sum};
use warlock_support::node::Site;
use warlock_support::process::{is_paused, memory_kib};

use crate::gateway::Http;
use crate::machine::network::Network;
use crate::machine::run;
use crate::process::{Finished, Process, read, tail, without_settings};
use crate::programs::{Programs, warlockd};
use crate::wait::eventually;

/// Longest wait for an answer of a node about itself.
const QUESTION_TIMEOUT: Duration = Duration::from_secs(3);

/// How far the port of a gateway is above that of the metrics.
const GATEWAY_DISTANCE: u16 = 10_000;
/// The same for the etcd API.
const ETCD_DISTANCE: u16 = 20_000;

/// One node, with the fields of its [`Site`]. Its process is killed when it is dropped.
#[derive(Debug)]
pub struct Node {
    site: Site,
    /// A program and its arguments that become the node's program, such as one that fakes time.
    wrapper: Vec<String>,
    /// The server to run instead of the one under test.
    program: Option<PathBuf>,
    /// Variables of every process of the node.
    environment: Vec<(String, String)>,
    network: Option<Arc<Network>>,
    process: Option<Process>,
    paused: bool,
}

impl Deref for Node {
    type Target = Site;

    fn deref(&self) -> &Site {
        &self.site
    }
}

impl DerefMut for Node {
    fn deref_mut(&mut self) -> &mut Site {
        &mut self.site
    }
}

impl Node {
    pub(crate) fn new(site: Site, network: Option<Arc<Network>>) -> Self {
        let (wrapper, environment) = Default::default();
        Self { site, wrapper, program: None, environment, network, process: None, paused: false }
    }

    /// Makes another node of it: with this number, an empty data directory, and the address of a
    /// member by which it joins.
    ///
    /// # Panics
    /// If its settings are not what this program wrote.
    pub fn become_newcomer(&self, number: u16, by: &str) {
        // A new directory has no identity.
        let _absent = fs::remove_dir_all(&self.data);
        let text = read(&self.settings);
        let (_, rest) = text.split_once('\n').expect("the number is in the first line");
        let (common, start) = rest.split_once("[cluster]\n").expect("settings have a cluster");
        let name = start.lines().next().expect("a cluster has a name");
        let text = format!(
            "node_id = {number}\n{common}[cluster]\n{name}\nstart = \"join\"\njoin = \"{by}\"\n"
        );
        fs::write(&self.settings, text).expect("settings can be written");
    }

    /// Starts the process. Does not wait until it serves.
    pub fn start(&mut self) {
        self.start_with(&[]);
    }

    /// Starts the process with `flags` that beat the settings.
    pub fn start_with(&mut self, flags: &[&str]) {
        assert!(self.process.is_none(), "n{} runs already", self.id);
        let process = self.site.spawn(without_settings(&mut self.command()), flags);
        self.process = Some(process.unwrap_or_else(|error| panic!("{error}")).into());
    }

    /// What the node says of the membership in force.
    ///
    /// # Errors
    /// It does not answer; the text says why.
    pub fn membership(&self) -> Result<Json, String> {
        self.ask_json("MEMBERSHIP")
    }

    /// Starts the process and returns how it ended, for a node that cannot work.
    ///
    /// # Panics
    /// If it does not end.
    #[track_caller]
    pub fn start_and_fail(&mut self) -> Finished {
        self.start();
        self.finish()
    }

    /// Runs another process with the settings of this node and with `flags`, which beat them, and
    /// returns how it ended.
    ///
    /// # Panics
    /// If it does not end by itself.
    #[must_use]
    #[track_caller]
    pub fn run_another(&self, flags: &[&str]) -> Finished {
        Process::run(self.command().arg("--config").arg(&self.settings).args(flags))
    }

    /// Starts another process with the settings of this node and with `flags`, which beat them; it
    /// writes into `log`.
    pub(crate) fn start_another(&self, flags: &[&str], log: &Path) -> Process {
        Process::start(self.command().arg("--config").arg(&self.settings).args(flags), log)
    }

    /// Starts the process from now on with these words before the program. The first one must
    /// become the program without a process of its own, as `env` does.
    pub fn wrap(&mut self, wrapper: Vec<String>) {
        self.wrapper = wrapper;
    }

    /// Runs the server of `programs` from the next start on, with these environment variables.
    pub fn install(&mut self, programs: &Programs, environment: &[(&str, &str)]) {
        self.program = Some(programs.warlockd.clone());
        let owned = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
        self.environment = environment.iter().map(owned).collect();
    }

    /// The command that starts a program where this node lives.
    fn command(&self) -> Command {
        let program = self.program.as_deref().unwrap_or_else(|| warlockd());
        let outermost = self.wrapper.first().map_or(program, Path::new);
        let mut command = match &self.network {
            None => Command::new(outermost),
            Some(network) => network.command(self.id, outermost),
        };
        if !self.wrapper.is_empty() {
            command.args(&self.wrapper[1..]).arg(program);
        }
        command.envs(self.environment.iter().cloned());
        command
    }

    /// Ends the process as a power failure does: now. The operating system lives on.
    pub fn kill(&mut self) {
        self.take().kill();
    }

    /// Sends SIGTERM and returns how the process ended.
    ///
    /// # Panics
    /// If it does not end.
    #[track_caller]
    pub fn terminate(&mut self) -> Finished {
        self.signal(Signal::TERM);
        self.finish()
    }

    /// Makes the process read its settings again (SIGHUP).
    pub fn reload(&self) {
        self.signal(Signal::HUP);
    }

    /// Waits until the process ends by itself.
    ///
    /// # Panics
    /// If it does not end.
    #[track_caller]
    pub fn finish(&mut self) -> Finished {
        self.take().finish()
    }

    /// Stops the process from running, while its sockets stay open (SIGSTOP).
    pub fn pause(&mut self) {
        self.signal(Signal::STOP);
        self.paused = true;
        let id = self.process_id();
        eventually("the process stands still", || {
            is_paused(id).then_some(()).ok_or_else(String::new)
        });
    }

    /// Lets the process run on (SIGCONT).
    pub fn resume(&mut self) {
        self.signal(Signal::CONT);
        self.paused = false;
    }

    /// Lets threads whose name starts with `favoured` run before all others of the process, on one
    /// processor. So what they do does not depend on what the others find out at the same time.
    pub fn favour_threads(&self, favoured: &str) {
        self.schedule("0", |name| if name.starts_with(favoured) { "--other" } else { "--idle" });
    }

    /// Ends [`Node::favour_threads`].
    pub fn treat_threads_alike(&self) {
        let last = thread::available_parallelism().map_or(1, usize::from) - 1;
        self.schedule(&format!("0-{last}"), |_| "--other");
    }

    /// The id of the thread with this name.
    ///
    /// # Panics
    /// If there is none.
    #[must_use]
    pub fn thread(&self, name: &str) -> u32 {
        let tasks = format!("/proc/{}/task", self.process_id());
        let mut tasks = fs::read_dir(&tasks).expect("a process has threads").flatten();
        let task = tasks.find(|task| read(&task.path().join("comm")).trim() == name);
        let id = task.expect("the thread runs").file_name().into_string();
        id.expect("a number").parse().expect("thread ids are numbers")
    }

    /// Gives each thread the processors and the policy that its name deserves. Threads may end
    /// while this goes on.
    fn schedule(&self, processors: &str, policy: impl Fn(&str) -> &'static str) {
        let tasks = format!("/proc/{}/task", self.process_id());
        for task in fs::read_dir(&tasks).expect("a process has threads").flatten() {
            let name = read(&task.path().join("comm"));
            let id = task.file_name().into_string().expect("thread ids are numbers");
            let taskset = run("taskset", &["--cpu-list", "--pid", processors, &id]);
            let chrt = run("chrt", &[policy(&name), "--pid", "0", &id]);
            let is_set = taskset.status.success() && chrt.status.success();
            assert!(is_set || !task.path().exists(), "{name}: {taskset:?}\n{chrt:?}");
        }
    }

    /// Whether the process exists and is not paused.
    pub fn is_live(&mut self) -> bool {
        !self.paused && self.process.as_mut().is_some_and(Process::is_running)
    }

    /// Whether there is a process, paused or ended as it may be.
    pub(crate) const fn is_started(&self) -> bool {
        self.process.is_some()
    }

    /// Whether the process was started and ended by itself.
    pub(crate) fn process_has_ended(&mut self) -> bool {
        self.process.as_mut().is_some_and(|process| !process.is_running())
    }

    /// The process id.
    ///
    /// # Panics
    /// If the node is not started.
    #[must_use]
    pub fn process_id(&self) -> u32 {
        self.process.as_ref().expect("the node is started").id()
    }

    /// Resident memory of the process in KiB.
    #[must_use]
    pub fn resident_kib(&self) -> u64 {
        memory_kib(self.process_id(), "VmRSS:").expect("the process runs")
    }

    /// The most memory that the process ever had, in KiB.
    ///
    /// # Panics
    /// If it does not run.
    #[must_use]
    pub fn peak_kib(&self) -> u64 {
        memory_kib(self.process_id(), "VmHWM:").expect("the process runs")
    }

    /// Connects to the node, from inside its network: also when it is cut off from all others.
    ///
    /// # Errors
    /// Nobody listens there.
    pub fn try_connect(&self) -> io::Result<Client> {
        self.try_stream(self.client).and_then(Client::new)
    }

    /// As [`Node::try_connect`], for a node that must be there.
    ///
    /// # Panics
    /// If nobody listens there.
    #[must_use]
    #[track_caller]
    pub fn connect(&self) -> Client {
        self.try_connect()
            .unwrap_or_else(|error| panic!("n{} at {}: {error}", self.id, self.client))
    }

    /// A bare connection to one of the node's addresses, from inside its network.
    ///
    /// # Errors
    /// Nobody listens there.
    pub fn try_stream(&self, address: SocketAddr) -> io::Result<TcpStream> {
        match &self.network {
            None => TcpStream::connect_timeout(&address, QUESTION_TIMEOUT),
            Some(network) => network.connect_inside(self.id, address),
        }
    }

    /// What the node says of its cluster.
    ///
    /// # Errors
    /// It does not answer; the text says why.
    pub fn status(&self) -> Result<Json, String> {
        self.ask_json("STATUS")
    }

    fn ask_json(&self, what: &str) -> Result<Json, String> {
        let value = self.ask(what)?;
        let Value::Bulk(text) = value else { return Err(format!("{value:?}")) };
        serde_json::from_slice(&text).map_err(|error| error.to_string())
    }

    /// Succeeds if the node sees so many nodes up, itself included.
    pub(crate) fn sees(&self, count: usize) -> Result<(), String> {
        let status = self.status()?;
        let shown = status["nodes"].as_array().ok_or("no nodes")?;
        let up = shown.iter().filter(|shown| shown["state"] == "up").count();
        if up == count { Ok(()) } else { Err(status.to_string()) }
    }

    /// The master that the node knows.
    ///
    /// # Errors
    /// It knows none, or does not answer.
    pub fn known_master(&self) -> Result<u16, String> {
        let status = self.status()?;
        let master = status["master"].as_u64().and_then(|id| u16::try_from(id).ok());
        master.ok_or_else(|| format!("n{} knows no master: {status}", self.id))
    }

    /// Applied slot and digest of the node's state.
    ///
    /// # Errors
    /// It does not answer.
    pub fn digest(&self) -> Result<(i64, String), String> {
        let value = self.ask("DIGEST")?;
        let fields: Vec<String> = if let Value::Map(pairs) = &value {
            pairs.iter().map(|(_, field)| text(field)).collect()
        } else if let Value::Array(words) = &value {
            words.iter().skip(1).step_by(2).map(text).collect()
        } else {
            Vec::new()
        };
        match fields.as_slice() {
            [applied, digest] => {
                let applied = applied.parse().map_err(|_| format!("applied is {applied:?}"))?;
                Ok((applied, digest.clone()))
            }
            _ => Err(format!("{value:?}")),
        }
    }

    /// Asks `WARLOCK what`.
    ///
    /// # Errors
    /// It does not answer, or refuses.
    pub fn ask(&self, what: &str) -> Result<Value, String> {
        let mut client = self.try_connect().map_err(|error| format!("n{}: {error}", self.id))?;
        client.set_timeout(QUESTION_TIMEOUT);
        match client.call(&["WARLOCK", what]) {
            Ok(Value::Error(text)) => Err(format!("n{}: {text}", self.id)),
            Ok(value) => Ok(value),
            Err(lost) => Err(format!("n{}: {lost}", self.id)),
        }
    }

    /// A page of the node's HTTP server.
    ///
    /// # Errors
    /// It does not answer.
    pub fn page(&self, path: &str) -> io::Result<Page> {
        http::get(self.try_stream(self.http)?, path)
    }

    /// Where its HTTP API is, in a cluster that was built [with one](crate::Builder::with_gateway).
    #[must_use]
    pub const fn gateway_address(&self) -> SocketAddr {
        SocketAddr::new(self.site.http.ip(), self.site.http.port() + GATEWAY_DISTANCE)
    }

    /// Where its etcd API is, in a cluster that was built [with one](crate::Builder::with_etcd).
    #[must_use]
    pub const fn etcd_address(&self) -> SocketAddr {
        SocketAddr::new(self.site.http.ip(), self.site.http.port() + ETCD_DISTANCE)
    }

    /// A plain connection to its HTTP API, from inside its network.
    ///
    /// # Panics
    /// If nobody listens there.
    #[must_use]
    #[track_caller]
    pub fn gateway(&self) -> Http {
        let connected = self.try_stream(self.gateway_address()).and_then(Http::new);
        connected.unwrap_or_else(|error| panic!("the gateway of n{}: {error}", self.id))
    }

    /// The value of a metric, summed over its labels.
    ///
    /// # Errors
    /// The node does not answer, or has no such metric.
    pub fn metric(&self, name: &str) -> Result<f64, String> {
        let page = self.page("/metrics").map_err(|error| error.to_string())?;
        metric_sum(&page.body, name).map_err(|error| format!("n{}: {error}", self.id))
    }

    /// Bytes that all files of the data directory hold.
    #[must_use]
    pub fn data_bytes(&self) -> u64 {
        let mut total = 0;
        let mut directories = vec![self.data.clone()];
        while let Some(directory) = directories.pop() {
            // Files come and go while the node runs.
            let Ok(entries) = fs::read_dir(&directory) else { continue };
            for entry in entries.flatten() {
                match entry.metadata() {
                    Ok(metadata) if metadata.is_dir() => directories.push(entry.path()),
                    Ok(metadata) => total += metadata.len(),
                    Err(_) => {}
                }
            }
        }
        total
    }

    /// Everything that the node's processes wrote so far.
    #[must_use]
    pub fn log_text(&self) -> String {
        read(&self.log)
    }

    /// Waits until the log says `text`.
    pub fn await_log(&self, text: &str) {
        eventually("the log says it", || {
            let log = self.log_text();
            if log.contains(text) { Ok(()) } else { Err(format!("no {text:?} in {log}")) }
        });
    }

    /// The end of the log, for reports of failures.
    pub(crate) fn log_tail(&self) -> String {
        tail(&self.log)
    }

    fn signal(&self, signal: Signal) {
        self.process.as_ref().expect("the node is started").signal(signal);
    }

    fn take(&mut self) -> Process {
        self.paused = false;
        self.process.take().expect("the node is started")
    }
}
