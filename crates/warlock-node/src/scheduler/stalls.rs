//! Detects pauses of the process, and the times in which a worker has not read its sockets.
//!
//! The answers of the log wait in the sockets during a pause, so no timeout may count it. A request
//! that is read after a stall may have waited all through it. That decides whether it is a late
//! duplicate, and whether a renewal has come in time.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use warlock_paxos::{Instant, Span};

/// The longest time between two ticks of a host that runs, and the longest turn of a worker.
pub(crate) const GAP_MAX: Span = Span::from_millis(150);

/// After a stall, what has piled up in the network and the sockets is read within this time.
pub(crate) const SETTLING: Span = Span::from_millis(100);

/// A worker whose turn lasts longer is behind its clients.
pub(crate) const SLOW_TURN: Span = Span::from_millis(20);

/// The host reports renewals that may have waited for longer than this.
const STUCK: Span = Span::from_millis(60);

/// The latest stall of a process or a worker.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LastStall(Option<(Instant, Instant)>);

impl LastStall {
    /// Records that nothing was read between two instants. Returns whether that is a stall.
    pub(crate) fn note_gap(&mut self, began: Instant, ended: Instant) -> bool {
        let is_stall = ended.since(began) > GAP_MAX;
        if is_stall {
            let joined = self.0.filter(|(_, end)| began < end.after(SETTLING));
            self.0 = Some((joined.map_or(began, |(start, _)| start), ended));
        }
        is_stall
    }

    pub(crate) fn end(self) -> Option<Instant> {
        self.0.map(|(_, end)| end)
    }

    /// The start of the stall, if bytes that were `read` may have waited through it. `before` is
    /// the previous read of their connection.
    pub(crate) fn start(self, before: Option<Instant>, read: Instant) -> Option<Instant> {
        let (start, end) = self.0?;
        let is_next = before < Some(end) && (start..end.after(SETTLING)).contains(&read);
        is_next.then(|| before.map_or(start, |before| before.max(start)))
    }
}

/// Tells the host since when a renewal may be waiting for one worker.
#[derive(Debug, Default)]
#[repr(align(128))]
pub(crate) struct LagCell {
    since_ns: AtomicU64,
    /// An idle worker publishes nothing, so `since_ns` expires at this time.
    until_ns: AtomicU64,
}

impl LagCell {
    pub(crate) fn begin_turn(&self, since: Instant) {
        self.since_ns.store(since.nanos(), Ordering::Relaxed);
        self.until_ns.store(u64::MAX, Ordering::Release);
    }

    pub(crate) fn end_turn(&self, since: Instant, until: Instant) {
        self.since_ns.store(since.nanos(), Ordering::Relaxed);
        self.until_ns.store(until.nanos(), Ordering::Release);
    }

    fn since(&self, now: Instant) -> Option<Instant> {
        let is_current = now.nanos() < self.until_ns.load(Ordering::Acquire);
        is_current.then(|| Instant::from_nanos(self.since_ns.load(Ordering::Relaxed)))
    }
}

/// The number of unanswered renewals in the gateway, by their arrival time.
type RelayedArrivals = Mutex<BTreeMap<Instant, usize>>;

/// A renewal that has reached the gateway. The workers do not see it while the gateway connects and
/// logs in for its client, which takes several of their turns.
#[derive(Debug)]
pub struct RelayedRenewal {
    all: Arc<RelayedArrivals>,
    arrived: Instant,
}

impl Drop for RelayedRenewal {
    fn drop(&mut self) {
        let mut all = self.all.lock();
        match all.get_mut(&self.arrived) {
            Some(count) if *count > 1 => *count -= 1,
            Some(_) | None => _ = all.remove(&self.arrived),
        }
    }
}

/// What the host and the workers know of each other's stalls.
#[derive(Debug, Default)]
pub struct Stalls {
    /// The last tick of the host, and the last pause of the process.
    process: Mutex<(Option<Instant>, LastStall)>,
    workers: Mutex<Vec<Arc<LagCell>>>,
    relayed: Arc<RelayedArrivals>,
}

impl Stalls {
    pub(crate) fn add_worker(&self) -> Arc<LagCell> {
        let cell = Arc::default();
        self.workers.lock().push(Arc::clone(&cell));
        cell
    }

    /// Records that the gateway has received a renewal. Keep the result until it is answered.
    #[must_use]
    pub fn relay_renewal(&self, arrived: Instant) -> RelayedRenewal {
        *self.relayed.lock().entry(arrived).or_default() += 1;
        RelayedRenewal { all: Arc::clone(&self.relayed), arrived }
    }

    /// Records a tick of the host. Returns the last one, if the process was paused since.
    pub(crate) fn note_tick(&self, now: Instant) -> Option<Instant> {
        let (tick, pause) = &mut *self.process.lock();
        tick.replace(now).filter(|last| pause.note_gap(*last, now))
    }

    /// Since when renewals may be waiting for a worker, if that is long.
    pub(crate) fn renewals_wait_since(&self, now: Instant) -> Option<Instant> {
        let behind = self.lag_start(now).filter(|since| now.since(*since) > SLOW_TURN);
        // While the workers keep up, a renewal in the gateway can only wait for a throttled login,
        // which must not prolong any lease, or for the log, which knows its own delays.
        let relayed = behind.and_then(|_| self.relayed.lock().keys().next().copied());
        let waiting = behind.into_iter().chain(relayed);
        waiting.filter(|since| now.since(*since) > STUCK).min()
    }

    /// Whether the requests of some worker are waiting for long.
    #[must_use]
    pub fn is_behind(&self, now: Instant) -> bool {
        self.lag_start(now).is_some_and(|since| now.since(since) > GAP_MAX)
    }

    fn lag_start(&self, now: Instant) -> Option<Instant> {
        self.workers.lock().iter().filter_map(|worker| worker.since(now)).min()
    }

    /// The last pause of the process. A worker may wake from it before the host.
    pub(crate) fn pause(&self, now: Instant) -> LastStall {
        let (tick, mut pause) = *self.process.lock();
        pause.note_gap(tick.unwrap_or(now), now);
        pause
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn at(milliseconds: u64) -> Instant {
        Instant::from_nanos(milliseconds * 1_000_000)
    }

    #[test]
    fn first_read_after_a_pause_dates_from_its_start_whoever_wakes_first() {
        let stalls = Stalls::default();
        assert_eq!([stalls.note_tick(at(100)), stalls.note_tick(at(200))], [None, None]);
        assert_eq!(stalls.pause(at(290)).start(None, at(290)), None);
        assert_eq!(stalls.pause(at(900)).start(None, at(900)), Some(at(200)));
        assert_eq!(stalls.note_tick(at(901)), Some(at(200)));
        let start = |before, read| stalls.pause(at(read)).start(before, at(read));
        assert_eq!(start(Some(at(5)), 905), Some(at(200)));
        assert_eq!(start(Some(at(250)), 905), Some(at(250)));
        assert_eq!([start(Some(at(902)), 905), start(None, 1001)], [None, None]);
    }

    #[test]
    fn host_notices_a_worker_that_is_stuck_in_its_turn() {
        let stalls = Stalls::default();
        let worker = stalls.add_worker();
        worker.begin_turn(at(90));
        assert_eq!(
            [stalls.renewals_wait_since(at(100)), stalls.renewals_wait_since(at(200))],
            [None, Some(at(90))]
        );
        worker.end_turn(at(90), at(250));
        assert_eq!(stalls.renewals_wait_since(at(300)), None);
    }

    #[test]
    fn a_renewal_in_the_gateway_counts_only_while_a_worker_is_behind() {
        let stalls = Stalls::default();
        let worker = stalls.add_worker();
        let first = stalls.relay_renewal(at(10));
        let second = stalls.relay_renewal(at(10));
        assert_eq!(stalls.renewals_wait_since(at(100)), None);
        worker.begin_turn(at(150));
        drop(first);
        assert_eq!(stalls.renewals_wait_since(at(200)), Some(at(10)));
        drop(second);
        assert_eq!(stalls.renewals_wait_since(at(300)), Some(at(150)));
    }
}
