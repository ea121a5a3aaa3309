//! A step of runs with locks or queues: a stream of clients with short time limits waits in the
//! healthy cluster, and one lock or element becomes free.

use warlock_checkers::actors::SingleCall;
use warlock_checkers::check::{Violation, claimed_in_time};
use warlock_resp::Value;

use super::super::World;
use super::super::profile::{MILLISECOND, SECOND};

const WAITERS: u64 = 32;

/// How many of them wait at the same time.
const QUEUE_LENGTH: u64 = 6;

/// How long a reply may take.
const ANSWERED: u64 = 30 * SECOND;

/// The commands for one thing to wait for. `{n}` is the number of a waiter, and `{ms}` and `{s}`
/// are its time limit.
#[derive(Clone, Copy)]
struct Scenario {
    prepare: &'static str,
    wait: &'static str,
    free: &'static str,
}

const LOCK: Scenario = Scenario {
    prepare: "LOCK.ACQUIRE hot first PX 900000",
    wait: "LOCK.ACQUIRE hot w{n} PX 900000 BLOCK {ms}",
    free: "LOCK.FORCE hot test",
};

const QUEUES: [Scenario; 3] = [
    Scenario { prepare: "DEL hot", wait: "BLPOP hot {s}", free: "RPUSH hot a" },
    Scenario { prepare: "DEL hot", wait: "BZPOPMIN hot {s}", free: "ZADD hot 1 a" },
    Scenario {
        prepare: "XGROUP CREATE hot g 0 MKSTREAM",
        wait: "XREADGROUP GROUP g w{n} BLOCK {ms} STREAMS hot >",
        free: "XADD hot * f a",
    },
];

impl World {
    /// Requires that one of the waiters gets what becomes free.
    pub(super) fn contend(&mut self) -> Result<(), Violation> {
        let Some(scenario) = self.scenario() else { return Ok(()) };
        let began = self.time;
        let preparation = self.seat_call(SingleCall::new(scenario.prepare.to_owned(), began));
        let Some(prepared) = self.await_success(preparation)? else { return Ok(()) };
        // Time limits run out faster than a node can answer an offer, which takes one write.
        let interval_ms = ((prepared - began) / 3 / MILLISECOND).clamp(1, 100);
        let limit_ms = QUEUE_LENGTH * interval_ms;
        let wait = scenario.wait.replace("{ms}", &limit_ms.to_string());
        let wait = wait.replace("{s}", &format!("0.{limit_ms:03}"));
        let arrival = |number: u64| prepared + number * interval_ms * MILLISECOND;
        let calls =
            (0..WAITERS).map(|n| SingleCall::new(wait.replace("{n}", &n.to_string()), arrival(n)));
        let seats: Vec<usize> = calls.map(|call| self.seat_call(call)).collect();
        let release =
            self.seat_call(SingleCall::new(scenario.free.to_owned(), arrival(QUEUE_LENGTH + 2)));
        for seat in &seats {
            self.await_success(*seat)?;
        }
        let Some(freed) = self.await_success(release)? else { return Ok(()) };
        self.counters.contentions += 1;
        let waiters: Vec<&SingleCall> = seats.iter().map(|seat| self.call_at(*seat)).collect();
        claimed_in_time(freed, &waiters)
    }

    fn scenario(&mut self) -> Option<Scenario> {
        self.serving()?;
        if self.profile.cast.has_queues {
            Some(self.random.pick(&QUEUES))
        } else {
            self.profile.cast.has_locks.then_some(LOCK)
        }
    }

    /// Waits for the reply to a call, and returns its time unless it is an error.
    fn await_success(&mut self, seat: usize) -> Result<Option<u64>, Violation> {
        self.run_until(self.time + ANSWERED, |world| world.call_at(seat).outcome.is_some())?;
        Ok(match self.call_at(seat).outcome {
            None | Some((Value::Error(_), _)) => None,
            Some((_, at)) => Some(at),
        })
    }
}
