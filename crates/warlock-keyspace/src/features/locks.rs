//! Native locks: holders, waiters and fencing tokens.
//!
//! A *claim* is one owner's request for one or more names. It queues at each name in log order, and
//! is *admitted* there once it is compatible with the claims admitted before it. It is *granted*
//! when it is admitted at all its names. All queues have the same order, so claims cannot deadlock.
//! A batch admits and removes a limited number of claims; later batches do the rest.
//!
//! All of this is stored in a hidden database, so snapshots, digests, readers and rollback need no
//! special case. [`Locks`] opens that database and lends its parts. Each kind of item belongs to
//! one part, which alone reads and writes it:
//!
//! ```text
//! Sessions   'S' number   a `Session`, and its user
//!            'B' number   sorted set: the claims of that session
//!            'I'          sorted set: the sessions, by their number
//! Claims     'R' number   a `Claim`, its user, its period, and whether it has a longest hold
//!            'Q'          sorted set: the claims that wait, by their number
//! Queues     'L' name     string: token and owner of the only claim; or a
//!                         sorted set: owners, by the number of their claim; negative once admitted
//! Admission  'N'          sorted set: names at which somebody may be next, by log time since when
//! Sweeps     'F'          sorted set: forced names, by the number below which holders are over
//!            'W' number   sorted set: the clients that wait for the end of that sweep
//! Calls      'O' number   the used serials of that session, and what it keeps
//!            'K' number   list: the kept replies of that session, oldest first
//!            'A'          sorted set: sessions, by the log time of their oldest kept reply
//!            'U'          the bytes of all kept replies
//! Marks      'M' name     a `Mark`, and its user
//!            'E'          sorted set: the marked names, by the log time of their removal
//! Counters   'C'          the last number, and the count of waiters
//! Deadlines  'T'          the `Reprieve`
//!            'D'          before feature version 4, sorted set: 'R' and 'S' keys, by their end
//! ```
//!
//! [`Grants`] has no item. It takes a claim through those parts, from its request to its end.

mod admission;
mod calls;
mod claims;
mod counters;
mod deadlines;
mod derived;
mod endings;
mod grants;
mod invariants;
mod marks;
mod notices;
mod outage;
mod owners;
mod queues;
mod records;
mod reprieve;
pub mod rewind;
mod rights;
mod sessions;
mod summary;
mod sweeps;
mod window;

use warlock_data::base::limits::{LOCK_WORK_ALWAYS, LOCK_WORK_PER_BATCH, LOCKS};
use warlock_data::base::version::Feature;
use warlock_data::log::entry::User;

pub use self::calls::{Calls, Kept, MIXED_CALLS, SerialStatus};
pub use self::claims::{Claim, Claims, SHARED, Word};
pub use self::counters::store_counters;
pub use self::deadlines::Deadlines;
pub use self::derived::{load, upgrade};
pub use self::endings::Endings;
pub use self::grants::{Acquired, Grants, withdraw_queued};
pub use self::invariants::{LockChecks, assert_invariants};
pub use self::marks::{MARK, Mark, Marks};
pub use self::notices::EndReport;
pub use self::outage::excuse_outage;
pub(crate) use self::owners::{count_held, end_held};
pub use self::queues::{LINE, LinePart, Queues};
pub use self::reprieve::{Delay, weigh_delay};
pub use self::rights::{FOREIGN_SESSION, Rights};
pub use self::sessions::{NO_SESSION, SESSION, Session, Sessions};
pub use self::summary::LockSummary;
pub use self::sweeps::{Sweeps, expire};
use crate::keyspace::scope::Scope;

/// One step's access to locks and sessions.
pub struct Locks<'s, 'a> {
    pub scope: &'s mut Scope<'a>,
    pace: &'s mut Pace,
}

/// The work of one step, in elements. It decides what is left to later batches, so it must be the
/// same on all replicas, and on those of the release that had the feature version in force.
struct Pace {
    work: u64,
    /// The work up to which the step [has time](Locks::has_time) in any case.
    allowance: u64,
    /// The step has asked for time, so its work counts for the batch.
    is_counted: bool,
}

impl<'a> Locks<'_, 'a> {
    /// Runs `act` in the database of locks.
    #[inline]
    pub fn with<T>(scope: &mut Scope<'a>, act: impl FnOnce(&mut Locks<'_, 'a>) -> T) -> T {
        scope.within(LOCKS, |scope| {
            let mut pace = Pace { work: 0, allowance: LOCK_WORK_ALWAYS, is_counted: false };
            let result = act(&mut Locks { scope, pace: &mut pace });
            if pace.is_counted {
                scope.state_mut().locking.work += pace.work;
            }
            result
        })
    }

    /// Whether the feature is in force.
    #[inline]
    pub fn has(&self, feature: Feature) -> bool {
        self.scope.shared.has(feature)
    }

    /// The user of the current step, which is a write.
    #[inline]
    pub fn user(&self) -> User {
        self.scope.state().user
    }

    /// Tells the history that the user of the step takes a name from its holders.
    pub fn note_forcing(&mut self, name: &[u8], reason: &[u8]) {
        self.notices().forcing(name, reason);
    }

    /// The highest token or session id that was issued.
    pub fn last_number(&mut self) -> u64 {
        self.counters().get().last_number
    }

    /// Lets this step do so much work that a later batch could do, whatever its batch has done.
    pub const fn allow(&mut self, work: u64) {
        self.pace.allowance = work;
    }

    /// Whether there is time for more of that work. Feature version 1 limits each step, to
    /// `first_max`, and not the batch.
    fn has_time(&mut self, first_max: u64) -> bool {
        if !self.has(Feature::LockSweeps) {
            return self.pace.work < first_max;
        }
        self.pace.is_counted = true;
        let (own, earlier) = (self.pace.work, self.scope.state().locking.work);
        own < self.pace.allowance || earlier + own < LOCK_WORK_PER_BATCH
    }

    const fn add_work(&mut self, work: u64) {
        self.pace.work += work;
    }

    /// The same access, for a part.
    const fn lend(&mut self) -> Locks<'_, 'a> {
        Locks { scope: self.scope, pace: self.pace }
    }
}

pub const WHOLE: &str = "the applier finds in the database of locks what it has put there";
