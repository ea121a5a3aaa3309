//! What only the daemon knows of clocks and of its process.

use std::fs;

use warlock_node::client::{HeapFacts, LogLevel, ProcessFacts, Surroundings};
use warlock_paxos::{Instant, LogTime};

use crate::process::{clock, heap, log};

#[derive(Debug)]
pub(super) struct Process;

impl Surroundings for Process {
    fn now(&self) -> Instant {
        clock::now()
    }

    fn stopwatch(&self) -> fn() -> Instant {
        clock::now
    }

    fn wall(&self) -> LogTime {
        clock::wall()
    }

    fn log_level(&self) -> LogLevel {
        log::level()
    }

    fn set_log_level(&self, level: LogLevel) {
        log::set_level(level);
    }

    fn heap(&self) -> Option<HeapFacts> {
        heap::facts()
    }

    fn process(&self) -> ProcessFacts {
        let (user_ticks, system_ticks) = processor_ticks("/proc/self/stat");
        // The roles run on the main thread, whose id is that of the process.
        let core_ticks = processor_ticks(&format!("/proc/self/task/{}/stat", std::process::id()));
        ProcessFacts {
            id: std::process::id(),
            executable: std::env::current_exe().unwrap_or_default(),
            resident_bytes: heap::resident_bytes(),
            resident_bytes_max: heap::reported_bytes("/proc/self/status", "VmHWM:"),
            machine_bytes: heap::reported_bytes("/proc/meminfo", "MemTotal:"),
            user_ticks,
            system_ticks,
            core_ticks,
        }
    }
}

/// Processor time in user and kernel mode by this `stat` file, in ticks; zero if unknown.
fn processor_ticks(file: &str) -> (u64, u64) {
    let parse = || {
        let text = fs::read_to_string(file).ok()?;
        // The name of the program, in parentheses, may hold anything; fields follow after it.
        let mut fields = text.rsplit_once(')')?.1.split_whitespace().skip(11);
        Some((fields.next()?.parse().ok()?, fields.next()?.parse().ok()?))
    };
    parse().unwrap_or((0, 0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_kernel_says_what_this_process_uses() {
        let facts = Process.process();
        assert_eq!(facts.id, std::process::id());
        assert!(facts.resident_bytes > 0);
        assert!(facts.resident_bytes <= facts.resident_bytes_max);
        assert!(facts.resident_bytes_max < facts.machine_bytes);
        assert!(facts.executable.is_file());
    }
}
