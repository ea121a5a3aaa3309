//! What the machine has, for settings that ask for a share of it.

use std::fs;
use std::path::Path;

use rustix::process::{Resource, getrlimit};

use super::cgroup;

/// How many I/O workers pay off: core and log need a processor too.
pub(crate) fn workers() -> usize {
    (processors() / 2).clamp(1, 4)
}

/// HTTP/2 takes more than half of the CPU time of an etcd request.
pub(crate) fn etcd_threads() -> usize {
    (processors() / 2).clamp(1, 8)
}

fn processors() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

/// Half the memory of the machine or of the container; the other half is for clients, for the log
/// and for a second state while a snapshot is taken in. No limit if nobody says how much there is.
pub(crate) fn memory_for_data() -> u64 {
    memory().map_or(u64::MAX, |bytes| bytes / 2)
}

/// An eighth of that memory, up to 1 GiB: a buffer that grows is there twice.
pub(crate) fn memory_for_clients() -> usize {
    let share = memory().and_then(|bytes| usize::try_from(bytes / 8).ok());
    share.unwrap_or(usize::MAX).min(1 << 30)
}

/// Bytes that this process may take, by the strictest of all who have a say.
fn memory() -> Option<u64> {
    let of_process = [Resource::Data, Resource::As].map(|kind| getrlimit(kind).current);
    let limits = [of_machine(), memory_of_group()];
    limits.into_iter().chain(of_process).flatten().min()
}

/// The memory limit of this process's control group in bytes, if it has one.
#[must_use]
pub fn memory_of_group() -> Option<u64> {
    cgroup::memory_limit(Path::new("/"))
}

fn of_machine() -> Option<u64> {
    let facts = fs::read_to_string("/proc/meminfo").ok()?;
    let kibibytes = facts.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
    kibibytes.trim().strip_suffix(" kB")?.parse::<u64>().ok()?.checked_mul(1024)
}
