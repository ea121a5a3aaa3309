//! The clock of a lock holder, and its safety margin.

use std::time::Duration;

/// One part in this many of a TTL is not used by its holder: the clocks of holder and cluster
/// may differ in rate by up to 5 %.
const MARGIN_PARTS: u32 = 20;

/// For how long after sending a request a holder may rely on a TTL. The cluster keeps expiries in
/// whole milliseconds, which costs another one.
pub(crate) fn usable(ttl: Duration) -> Duration {
    (ttl - ttl / MARGIN_PARTS).saturating_sub(Duration::from_millis(1))
}

/// Time since some fixed moment, which keeps running while the machine is suspended: a holder that
/// slept through its TTL must notice.
#[cfg(target_os = "linux")]
pub(crate) fn now() -> Duration {
    let time = rustix::time::clock_gettime(rustix::time::ClockId::Boottime);
    Duration::try_from(time).expect("the time since boot is not negative")
}

/// Time since some fixed moment. On this system the clock may stand still while the machine is
/// suspended.
#[cfg(not(target_os = "linux"))]
pub(crate) fn now() -> Duration {
    use std::sync::OnceLock;
    use std::time::Instant;

    static START: OnceLock<Instant> = OnceLock::new();
    START.get_or_init(Instant::now).elapsed()
}
