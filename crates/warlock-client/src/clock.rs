//! The clock of a lock holder, and its safety margin.

use std::time::Duration;

/// One part in this many of a TTL is not used by its holder: the clocks of holder and cluster
/// may differ in rate by up to 5 %.
const MARGIN_PARTS: u32 = 20;

/// Timers stand still while the machine is suspended, so the clock is looked at this often.
pub(crate) const LOOK_EVERY: Duration = Duration::from_millis(250);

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

#[cfg(not(target_os = "linux"))]
pub(crate) use self::portable::now;

/// `Instant` may stand still during sleep, and the date does not. So each leap of the date ahead of
/// `Instant` counts as sleep. Setting the date forward ends a lease early, which is safe.
#[cfg(any(test, not(target_os = "linux")))]
mod portable {
    use std::sync::{LazyLock, Mutex, PoisonError};
    use std::time::{Duration, Instant, UNIX_EPOCH};

    /// Smaller differences come from reading one clock after the other.
    const LEAP_MIN: Duration = Duration::from_millis(5);

    #[derive(Default)]
    struct Clock {
        /// How far the date was ahead of the steady time after its last leap.
        lead: Duration,
        slept: Duration,
    }

    impl Clock {
        fn read(&mut self, steady: Duration, date: Duration) -> Duration {
            let lead = date.saturating_sub(steady);
            if lead.abs_diff(self.lead) >= LEAP_MIN {
                self.slept += lead.saturating_sub(self.lead);
                self.lead = lead;
            }
            steady + self.slept
        }
    }

    pub(crate) fn now() -> Duration {
        static START: LazyLock<Instant> = LazyLock::new(Instant::now);
        static CLOCK: LazyLock<Mutex<Clock>> = LazyLock::new(Mutex::default);
        let mut clock = CLOCK.lock().unwrap_or_else(PoisonError::into_inner);
        clock.read(START.elapsed(), UNIX_EPOCH.elapsed().unwrap_or_default())
    }

    #[test]
    fn sleep_counts_also_after_the_date_was_set_back() {
        let mut clock = Clock::default();
        let times = [(0, 1000), (1, 1001), (2, 1062), (3, 500), (4, 531)].map(|(steady, date)| {
            clock.read(Duration::from_secs(steady), Duration::from_secs(date)).as_secs()
        });
        assert_eq!(times.map(|it| it - times[0]), [0, 1, 62, 63, 94]);
        let earlier = now();
        assert!(earlier <= now());
    }
}
