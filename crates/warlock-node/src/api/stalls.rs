//! The times in which a node has not read the sockets of its clients.
//!
//! A request that is read after such a stall may have waited all through it. That decides whether
//! it is a late duplicate, and whether a renewal has come in time.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use warlock_paxos::{Instant, Span};

/// The longest time between two ticks of a host that runs, and the longest turn of a worker.
const GAP_MAX: Span = Span::from_millis(150);

/// After a stall, what has piled up in the network and the sockets is read within this time.
const SETTLING: Span = Span::from_millis(100);

/// A worker whose turn lasts longer may leave renewals unread until the next tick.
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

    /// The start of the stall, if bytes that were `read` may have waited through it. `before` is
    /// the previous read of their connection.
    pub(crate) fn start(self, before: Option<Instant>, read: Instant) -> Option<Instant> {
        let (start, end) = self.0?;
        let is_next = before < Some(end) && (start..end.after(SETTLING)).contains(&read);
        is_next.then(|| before.map_or(start, |before| before.max(start)))
    }
}

/// When the current turn of a worker began, in nanoseconds; zero between turns.
#[derive(Debug, Default)]
#[repr(align(128))]
pub(crate) struct TurnCell(AtomicU64);

impl TurnCell {
    pub(crate) fn publish(&self, began: Option<Instant>) {
        self.0.store(began.map_or(0, Instant::nanos), Ordering::Relaxed);
    }
}

/// What the host and the workers know of each other's stalls.
#[derive(Debug, Default)]
pub struct Stalls {
    /// The last tick of the host, and the last pause of the process.
    process: Mutex<(Option<Instant>, LastStall)>,
    workers: Mutex<Vec<Arc<TurnCell>>>,
}

impl Stalls {
    pub(crate) fn add_worker(&self) -> Arc<TurnCell> {
        let cell = Arc::default();
        self.workers.lock().push(Arc::clone(&cell));
        cell
    }

    /// Records a tick of the host. Returns since when sockets are unread, if that is long.
    pub(crate) fn note_tick(&self, now: Instant) -> Option<Instant> {
        let paused = {
            let (tick, pause) = &mut *self.process.lock();
            tick.replace(now).filter(|last| pause.note_gap(*last, now))
        };
        let workers = self.workers.lock();
        let turns = workers.iter().map(|it| it.0.load(Ordering::Relaxed)).filter(|it| *it > 0);
        turns.map(Instant::from_nanos).filter(|began| now.since(*began) > STUCK).chain(paused).min()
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
        worker.publish(Some(at(90)));
        assert_eq!([stalls.note_tick(at(100)), stalls.note_tick(at(200))], [None, Some(at(90))]);
        worker.publish(None);
        assert_eq!(stalls.note_tick(at(300)), None);
    }
}
