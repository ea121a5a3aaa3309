//! `warlockd dev`: a cluster as a developer starts it.

use std::path::PathBuf;
use std::process::Command;
use std::thread;

use rustix::process::Signal;
use tempfile::TempDir;
use warlock_support::dev::{Dev, Ready};
use warlock_support::ports::Reserved;
use warlock_support::process::{ProcessIdentity, send_signal};

use crate::machine::Machine;
use crate::process::{Finished, Process, read, without_settings};
use crate::programs::warlockd;
use crate::wait::PATIENCE;

/// A running `warlockd dev`. It and all its children are gone when it is dropped.
#[derive(Debug)]
pub struct DevCluster {
    /// What the ready line said.
    pub ready: Ready,
    /// The first client port.
    pub base_port: u16,
    process: Option<Process>,
    output: PathBuf,
    _directory: TempDir,
    _ports: Reserved,
    _machine: Machine,
}

impl DevCluster {
    /// Starts a cluster like [`Self::start`], with requests that wait as in a
    /// [patient](crate::Builder::patient) cluster.
    ///
    /// # Panics
    /// If the ready line does not come, or is not as documented.
    #[must_use]
    #[track_caller]
    pub fn patient(arguments: &[&str]) -> Self {
        let timeout = PATIENCE.as_millis().to_string();
        Self::start(&[arguments, &["--client.request_timeout_ms", &timeout]].concat())
    }

    /// Starts `warlockd dev` with these arguments and waits for its ready line.
    ///
    /// # Panics
    /// If the line does not come, or is not as documented.
    #[must_use]
    #[track_caller]
    pub fn start(arguments: &[&str]) -> Self {
        let machine = Machine::reserve();
        let directory = TempDir::with_prefix("warlock-dev-").expect("a directory can be made");
        let mut command = Command::new(warlockd());
        // A killed cluster cannot delete its data.
        without_settings(&mut command).env("TMPDIR", directory.path());
        let dev = Dev::start(&mut command, arguments, directory.path(), PATIENCE);
        let Dev { process, ready, output, ports } = dev.unwrap_or_else(|error| panic!("{error}"));
        let base_port = ports.number;
        let process = Some(process.into());
        Self {
            ready,
            base_port,
            process,
            output,
            _directory: directory,
            _ports: ports,
            _machine: machine,
        }
    }

    /// Everything on its standard output so far.
    #[must_use]
    pub fn output(&self) -> String {
        read(&self.output)
    }

    /// Sends Ctrl-C and returns how it ended.
    ///
    /// # Panics
    /// If it does not end.
    #[track_caller]
    pub fn interrupt(&mut self) -> Finished {
        let process = self.process.take().expect("it was not interrupted before");
        process.signal(Signal::INT);
        process.finish()
    }

    /// Kills `warlockd dev` itself, which cannot stop its nodes then.
    pub fn kill_parent(&mut self) {
        self.process.take().expect("it was not ended before").kill();
    }

    /// Kills the node with this number.
    pub fn kill_node(&self, id: u16) {
        signal(self.ready.pids[usize::from(id) - 1], Signal::KILL);
    }

    /// The nodes of the ready line whose process still exists.
    #[must_use]
    pub fn survivors(&self) -> Vec<u32> {
        self.ready.pids.iter().copied().filter(|pid| exists(*pid)).collect()
    }
}

impl Drop for DevCluster {
    fn drop(&mut self) {
        if let Some(process) = self.process.take() {
            process.kill();
        }
        // Nodes end with their parent, unless the test has found a bug.
        if thread::panicking() {
            for pid in self.survivors() {
                signal(pid, Signal::KILL);
            }
        }
    }
}

fn exists(pid: u32) -> bool {
    ProcessIdentity::of(pid).is_ok_and(ProcessIdentity::is_running)
}

fn signal(pid: u32, signal: Signal) {
    // It may have ended in this moment.
    let _ = send_signal(pid, signal);
}
