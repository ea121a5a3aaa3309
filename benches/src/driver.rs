//! A process that runs critical sections through a library. `docs/internals/benchmarks.md` has the
//! protocol.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::SocketAddr;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::process::{Child, Command};
use std::thread::sleep;
use std::time::{Duration, Instant};

use warlock_support::process::cpu_time;

use crate::{Context as _, Error, Result};

/// The start of a run, in which the queue forms. The rate omits it.
const LEAD: Duration = Duration::from_millis(200);

const PATIENCE: Duration = Duration::from_secs(60);

/// A running driver, which is killed when this is dropped.
#[derive(Debug)]
pub struct Driver {
    child: Child,
    lines: BufReader<UnixStream>,
    tasks: Tasks,
}

/// The tasks of a driver.
#[derive(Clone, Copy, Debug)]
pub struct Tasks {
    /// How many run at once.
    pub count: usize,
    /// How many locks they are spread over. Each lock has a counter.
    pub locks: usize,
}

impl Tasks {
    /// A single task.
    pub const ONE: Self = Self { count: 1, locks: 1 };
}

/// What a driver did in one run.
#[derive(Clone, Copy, Debug)]
pub struct Run {
    /// All its sections.
    pub sections: f64,
    /// Sections per second while all tasks took part.
    pub rate: f64,
    /// The CPU time of the driver.
    pub cpu: Duration,
}

impl Driver {
    /// Starts `program`, and waits until each task has run one section.
    pub fn start(
        mut program: Command,
        way: &str,
        address: SocketAddr,
        tasks: Tasks,
    ) -> Result<Self> {
        let (ours, theirs) = UnixStream::pair()?;
        ours.set_read_timeout(Some(PATIENCE))?;
        program.args([way, &address.to_string()]);
        program.args([tasks.count, tasks.locks].map(|it| it.to_string()));
        program.stdin(OwnedFd::from(theirs.try_clone()?)).stdout(OwnedFd::from(theirs));
        let child = program.spawn().context(program.get_program().display())?;
        // Its copies of the socket would hide the end of the driver.
        drop(program);
        let mut driver = Self { child, lines: BufReader::new(ours), tasks };
        driver.run_for(Duration::ZERO)?;
        Ok(driver)
    }

    /// The id of the process.
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// The keys that the tasks increment.
    pub fn counters(&self) -> Vec<String> {
        (0..self.tasks.locks).map(|index| format!("counter:{index}")).collect()
    }

    /// Runs sections for `length`, and at least one in each task. Returns their number.
    pub fn run_for(&mut self, length: Duration) -> Result<u64> {
        self.begin(length)?;
        self.finish()
    }

    /// Measures one run. Fails unless `counter`, the sum of all counters, has grown by exactly the
    /// sections that the driver reports.
    ///
    /// The rate comes from the counter, and so omits the end too, in which waiters that poll leave
    /// the lock idle.
    pub fn run(&mut self, length: Duration, counter: impl Fn() -> Result<u64>) -> Result<Run> {
        let (before, cpu_before) = (counter()?, cpu_time(&[self.child.id()])?);
        self.begin(LEAD + length)?;
        let end = Instant::now() + LEAD + length;
        sleep(LEAD);
        let (first, began) = (counter()?, Instant::now());
        sleep(end.saturating_duration_since(began));
        let rate = counter()?.saturating_sub(first) as f64 / began.elapsed().as_secs_f64();
        let sections = self.finish()?;
        let cpu = cpu_time(&[self.child.id()])?.saturating_sub(cpu_before);
        let after = counter()?;
        if sections == 0 || after != before + sections {
            let message = format!("{sections} sections took the counter from {before} to {after}");
            return Err(Error::new(message));
        }
        Ok(Run { sections: sections as f64, rate, cpu })
    }

    fn begin(&mut self, length: Duration) -> Result<()> {
        writeln!(self.lines.get_mut(), "{}", length.as_millis()).context("the driver has ended")
    }

    fn finish(&mut self) -> Result<u64> {
        let mut line = String::new();
        self.lines.read_line(&mut line).context("the driver does not answer")?;
        line.trim().parse::<u64>().context("the driver has printed no count")
    }
}

impl Drop for Driver {
    fn drop(&mut self) {
        // Both fail only if it has ended before.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use super::*;

    fn start(script: &str) -> Result<Driver> {
        let mut program = Command::new("sh");
        program.args(["-c", script]);
        Driver::start(program, "warlock", ([127, 0, 0, 1], 1).into(), Tasks::ONE)
    }

    #[test]
    fn a_run_fails_unless_the_counter_is_exact() {
        let mut driver = start("while read -r line; do echo 5; done").unwrap();
        for (after, is_exact) in [(14, false), (15, true), (16, false)] {
            let readings = RefCell::new([10, 11, 13, after].into_iter());
            let run = driver.run(Duration::ZERO, || Ok(readings.borrow_mut().next().unwrap()));
            assert_eq!(run.is_ok(), is_exact, "{run:?}");
        }
    }

    #[test]
    fn a_driver_that_ends_is_an_error() {
        let error = start("read -r line").unwrap_err();
        assert!(error.to_string().contains("no count"), "{error}");
    }
}
