//! Child processes, and what the kernel says about them.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};

use crate::wait::wait_for;
use crate::{Context as _, Error, Result};

/// A child process that is stopped when dropped.
#[derive(Debug)]
pub struct OwnedProcess {
    child: Child,
    name: String,
    log: PathBuf,
}

impl OwnedProcess {
    /// Starts `command` with its output and errors in the file `log`.
    pub fn spawn(command: &mut Command, name: &str, log: &Path) -> Result<Self> {
        File::create(log).context(format_args!("cannot create {}", log.display()))?;
        Self::spawn_with_output(command, name, log, log)
    }

    /// Starts `command`, which appends its output to the file `output` and its errors to `log`.
    pub fn spawn_with_output(
        command: &mut Command,
        name: &str,
        output: &Path,
        log: &Path,
    ) -> Result<Self> {
        let open = |path: &Path| {
            let file = File::options().create(true).append(true).open(path);
            file.context(format_args!("cannot open {}", path.display()))
        };
        command.stdin(Stdio::null()).stdout(open(output)?).stderr(open(log)?);
        let child = command.spawn().context(format_args!("cannot start {name}"))?;
        Ok(Self { child, name: name.to_owned(), log: log.to_owned() })
    }

    /// Its process id.
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Waits until `ready` yields a value; fails at once, with the log, when the process ends.
    pub fn wait_until<T>(
        &mut self,
        patience: Duration,
        mut ready: impl FnMut() -> Result<Option<T>>,
    ) -> Result<T> {
        let what = format!("{} to become ready", self.name);
        let waited = wait_for(&what, patience, || {
            if let Some(status) = self.child.try_wait()? {
                return Err(Error::new(format!("{} ended with {status}", self.name)));
            }
            ready()
        });
        waited.map_err(|error| Error::new(format!("{error}\n{}", tail(&self.log))))
    }

    /// Sends `signal` and waits for the end.
    pub fn stop(&mut self, signal: Signal, patience: Duration) -> Result<ExitStatus> {
        if let Some(status) = self.child.try_wait()? {
            return Ok(status);
        }
        send_signal(self.pid(), signal)?;
        wait_for(&format!("{} to end", self.name), patience, || Ok(self.child.try_wait()?))
    }

    /// Ends it at once and waits for that.
    pub fn kill(&mut self) {
        // Both fail only if it has ended before.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }

    /// Reaps the process if it has ended, and tells how.
    pub fn status(&mut self) -> Result<Option<ExitStatus>> {
        Ok(self.child.try_wait()?)
    }

    /// The file with its errors.
    pub fn log(&self) -> &Path {
        &self.log
    }
}

impl Drop for OwnedProcess {
    fn drop(&mut self) {
        if self.stop(Signal::TERM, Duration::from_secs(5)).is_err() {
            self.kill();
        }
    }
}

/// Sends `signal` to the process `pid`.
pub fn send_signal(pid: u32, signal: Signal) -> Result<()> {
    kill_process(to_pid(pid)?, signal)
        .context(format_args!("cannot send {signal:?} to process {pid}"))
}

fn to_pid(pid: u32) -> Result<Pid> {
    i32::try_from(pid)
        .ok()
        .and_then(Pid::from_raw)
        .ok_or_else(|| Error::new(format!("{pid} is no process id")))
}

/// What tells a process from a later one with the same id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProcessIdentity {
    /// Process id.
    pub pid: u32,
    started: u64,
}

impl ProcessIdentity {
    /// The process that has this id now.
    pub fn of(pid: u32) -> Result<Self> {
        Ok(Self { pid, started: ProcessStat::read(pid)?.started })
    }

    /// Whether that very process runs. One that only waits to be reaped does not.
    pub fn is_running(self) -> bool {
        ProcessStat::read(self.pid)
            .is_ok_and(|stat| stat.started == self.started && !matches!(stat.state, 'Z' | 'X'))
    }
}

/// What `/proc/PID/stat` says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct ProcessStat {
    state: char,
    cpu_ticks: u64,
    started: u64,
}

impl ProcessStat {
    fn read(pid: u32) -> Result<Self> {
        let text = fs::read_to_string(format!("/proc/{pid}/stat"))
            .context(format_args!("process {pid}"))?;
        Self::parse(&text)
    }

    /// The name in parentheses may hold anything, also spaces and parentheses.
    fn parse(text: &str) -> Result<Self> {
        let fields = || {
            let (_, rest) = text.rsplit_once(") ")?;
            let fields: Vec<&str> = rest.split_whitespace().collect();
            let number = |index: usize| fields.get(index)?.parse::<u64>().ok();
            Some(Self {
                state: fields.first()?.chars().next()?,
                cpu_ticks: number(11)? + number(12)?,
                started: number(19)?,
            })
        };
        fields().ok_or_else(|| Error::new(format!("not a stat line: {text}")))
    }
}

/// Processor time, user and system, that these processes have used, all threads included.
pub fn cpu_time(pids: &[u32]) -> Result<Duration> {
    let mut ticks = 0;
    for &pid in pids {
        ticks += ProcessStat::read(pid)?.cpu_ticks;
    }
    let ticks_per_second = rustix::param::clock_ticks_per_second();
    Ok(Duration::from_secs_f64(ticks as f64 / ticks_per_second as f64))
}

/// Whether a signal has stopped the process.
pub fn is_paused(pid: u32) -> bool {
    ProcessStat::read(pid).is_ok_and(|stat| stat.state == 'T')
}

/// Resident memory of a process in bytes.
pub fn resident_bytes(pid: u32) -> Result<u64> {
    Ok(memory_kib(pid, "VmRSS:")? * 1_024)
}

/// The figure of `/proc/PID/status` with this name, such as `VmHWM:`.
pub fn memory_kib(pid: u32, name: &str) -> Result<u64> {
    let text =
        fs::read_to_string(format!("/proc/{pid}/status")).context(format_args!("process {pid}"))?;
    let line = text.lines().find_map(|line| line.strip_prefix(name));
    let number = line.and_then(|line| line.trim().strip_suffix(" kB")?.parse().ok());
    number.ok_or_else(|| Error::new(format!("process {pid} has no {name}")))
}

/// First line that `program argument` prints.
pub fn version_line(program: &Path, argument: &str) -> Result<String> {
    let output = Command::new(program)
        .arg(argument)
        .output()
        .context(format_args!("cannot run {}", program.display()))?;
    let text = String::from_utf8_lossy(&output.stdout);
    Ok(text.lines().next().unwrap_or_default().to_owned())
}

/// The last lines of a log, for the report of a failure.
pub fn tail(log: &Path) -> String {
    const LINES: usize = 40;
    let bytes = fs::read(log).unwrap_or_default();
    let text = String::from_utf8_lossy(&bytes);
    let lines: Vec<&str> = text.lines().collect();
    lines[lines.len().saturating_sub(LINES)..].join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stat_line_is_read_past_a_strange_process_name() {
        let line = "7 (a) b (c) S 1 7 7 0 -1 4194560 1 0 0 0 120 30 0 0 20 0 4 0 5555 1 2";
        let stat = ProcessStat::parse(line).unwrap();
        assert_eq!(stat, ProcessStat { state: 'S', cpu_ticks: 150, started: 5_555 });
        assert!(ProcessStat::parse("7 (x) S 1").is_err());
    }

    #[test]
    fn this_process_is_running_and_uses_memory() {
        let pid = std::process::id();
        assert!(ProcessIdentity::of(pid).unwrap().is_running());
        assert!(resident_bytes(pid).unwrap() > 100_000);
        cpu_time(&[pid]).unwrap();
    }

    #[test]
    fn a_dropped_process_is_gone() {
        let directory = tempfile::tempdir().unwrap();
        let log = directory.path().join("log");
        let mut command = Command::new("sleep");
        let process = OwnedProcess::spawn(command.arg("600"), "sleep", &log).unwrap();
        let identity = ProcessIdentity::of(process.pid()).unwrap();
        assert!(identity.is_running());
        drop(process);
        assert!(!identity.is_running());
    }

    #[test]
    fn a_process_that_ends_early_is_reported_with_its_log() {
        let directory = tempfile::tempdir().unwrap();
        let log = directory.path().join("log");
        let mut command = Command::new("sh");
        command.args(["-c", "echo no such luck; exit 3"]);
        let mut process = OwnedProcess::spawn(&mut command, "shell", &log).unwrap();
        let waited = process.wait_until(Duration::from_secs(10), || Ok(None::<()>));
        let message = waited.unwrap_err().to_string();
        assert!(message.contains("no such luck") && message.contains('3'), "{message}");
    }
}
