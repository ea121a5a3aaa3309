//! What the machine has, for settings that ask for a share of it.

use std::fs;
use std::path::Path;

use rustix::process::{Resource, getrlimit};

use super::cgroup;

/// A worker's share of the memory for clients that holds the longest reply. Workers do not lend
/// each other memory, so more of them must not mean smaller shares.
const WORKER_MEMORY: usize = 256 << 20;

/// Open files for each worker. With fewer, they would take those that clients need.
const WORKER_FILES: u64 = 1024;

/// More workers would bring more writes than one log can apply.
const WORKERS_MAX: usize = 16;

/// How many I/O workers pay off, if `client.memory_max` is `given`.
pub(crate) fn workers(given: Option<usize>) -> usize {
    let memory = given.unwrap_or_else(|| memory_for_clients(WORKERS_MAX));
    workers_for(processors(), memory, getrlimit(Resource::Nofile).maximum.unwrap_or(u64::MAX))
}

/// Core, log and applier each keep a processor, and on a small machine half of them.
fn workers_for(processors: usize, memory: usize, files: u64) -> usize {
    let by_files = usize::try_from(files / WORKER_FILES).unwrap_or(usize::MAX);
    let many = processors.saturating_sub(3).min(memory / WORKER_MEMORY).min(by_files);
    many.min(WORKERS_MAX).max((processors / 2).clamp(1, 4))
}

/// HTTP/2 takes more than half of the CPU time of an etcd request.
pub(crate) fn etcd_threads() -> usize {
    (processors() / 2).clamp(1, 8)
}

/// Those that the affinity mask and the quota of the control group leave.
fn processors() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

/// Half the memory of the machine or of the container; the other half is for clients, for the log
/// and for a second state while a snapshot is taken in.
pub(crate) fn memory_for_data() -> u64 {
    memory() / 2
}

/// An eighth of that memory, up to 1 GiB or the shares of the `workers`: a buffer that grows is
/// there twice.
pub(crate) fn memory_for_clients(workers: usize) -> usize {
    usize::try_from(memory() / 8)
        .unwrap_or(usize::MAX)
        .min(WORKER_MEMORY.saturating_mul(workers.max(4)))
}

/// The longest request. A worker holds it twice in its `share`, and the log, the peers and the
/// state each take copies.
pub(crate) fn memory_for_request(share: usize) -> usize {
    request_for(memory(), share)
}

fn request_for(memory: u64, share: usize) -> usize {
    usize::try_from(memory / 32).unwrap_or(usize::MAX).min(share / 2).clamp(32 << 20, 128 << 20)
}

/// Bytes that this process may take, by the strictest of all who have a say.
#[must_use]
pub fn memory() -> u64 {
    let of_process = [Resource::Data, Resource::As].map(|kind| getrlimit(kind).current);
    // Container managers such as LXC show their limit only in `/proc`, which a chroot may lack.
    let machine = of_machine().unwrap_or_else(|| {
        let facts = rustix::system::sysinfo();
        facts.totalram.saturating_mul(facts.mem_unit.into())
    });
    of_process.into_iter().chain([memory_of_group()]).flatten().fold(machine, u64::min)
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn workers_take_all_processors_but_three() {
        let workers = |processors| workers_for(processors, usize::MAX, u64::MAX);
        assert_eq!([1, 2, 4, 6, 8, 15, 16, 128].map(workers), [1, 1, 2, 3, 5, 12, 13, 16]);
    }

    #[test]
    fn the_longest_request_grows_with_the_memory() {
        let mib = |gib: u64, share: usize| request_for(gib << 30, share << 20) >> 20;
        assert_eq!([1, 2, 4, 64].map(|gib| mib(gib, 256)), [32, 64, 128, 128]);
        assert_eq!([16, 128].map(|share| mib(64, share)), [32, 64]);
    }

    #[test]
    fn more_than_four_workers_need_memory_and_files() {
        let by_memory = [64, 1024, 2048].map(|mib| workers_for(32, mib << 20, u64::MAX));
        assert_eq!(by_memory, [4, 4, 8]);
        assert_eq!([1024, 4096, 8192].map(|files| workers_for(32, usize::MAX, files)), [4, 4, 8]);
    }
}
