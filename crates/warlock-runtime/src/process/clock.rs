//! The only place of the daemon that reads clocks for the protocol.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rustix::time::{ClockId, clock_gettime};
use warlock_paxos::{Instant, LogTime};

/// CLOCK_BOOTTIME, which counts suspend (L1).
pub fn now() -> Instant {
    let time = clock_gettime(ClockId::Boottime);
    Instant::from_nanos(time.tv_sec.unsigned_abs() * 1_000_000_000 + time.tv_nsec.unsigned_abs())
}

/// The CPU time that the calling thread has used.
pub(crate) fn of_thread() -> Duration {
    clock_gettime(ClockId::ThreadCPUTime).try_into().unwrap_or_default()
}

/// The wall clock, used only for the cluster's date. It goes through libc, so tests can fake it.
pub fn wall() -> LogTime {
    // A clock before 1970 is as wrong as one that shows 1970.
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    LogTime::from_micros(u64::try_from(since.as_micros()).unwrap_or(u64::MAX))
}

/// Whether a hypervisor may pause this machine together with its clocks. Only x86 processors can
/// report that there is none.
#[must_use]
pub fn can_stop() -> bool {
    #[cfg(target_arch = "x86_64")]
    {
        const HYPERVISOR_PRESENT: u32 = 1 << 31;
        std::arch::x86_64::__cpuid(1).ecx & HYPERVISOR_PRESENT != 0
    }
    #[cfg(not(target_arch = "x86_64"))]
    true
}
