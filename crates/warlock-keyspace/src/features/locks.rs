//! Native locks: holders, waiters and fencing tokens.
//!
//! A *claim* is one owner's request for one or more names. It queues at each name in log order, and
//! is *admitted* there once it is compatible with the claims admitted before it. It is *granted*
//! when it is admitted at all its names. All queues have the same order, so claims cannot deadlock.
//! A batch admits and [removes](sweeps) a limited number of claims; later batches do the rest.
//!
//! One counter numbers claims and [sessions]. A claim gets a new number when it is granted, which
//! is its fencing token.
//!
//! All of this is stored in a hidden database, so snapshots, digests, readers and rollback need no
//! special case.
//!
//! ```text
//! 'C'          the `Counters`
//! 'D'          sorted set: keys of claims and sessions, by the log time at which they end
//! 'F'          sorted set: forced names, by the number below which their holders are over
//! 'I'          sorted set: the sessions, by their number
//! 'L' name     sorted set: owners, by the number of their claim; negative once it is admitted
//! 'N'          sorted set: names at which somebody may be next, by the log time since when
//! 'Q'          sorted set: the claims that wait, by their number
//! 'R' number   a `Claim`, and its user
//! 'S' number   a `Session`, and its user
//! 'B' number   sorted set: the claims of that session
//! 'O' number   the last serial of that session, and what it keeps
//! 'K' number   list: the kept replies of that session, oldest first
//! 'A'          sorted set: sessions, by the log time of their oldest kept reply
//! 'U'          the bytes of all kept replies
//! 'T'          the `Reprieve`
//! 'W' number   sorted set: the clients that wait for the end of that sweep
//! ```

mod calls;
mod endings;
mod holdings;
mod indexes;
mod records;
mod reprieve;
pub mod rewind;
mod sessions;
mod sweeps;
mod users;

use std::collections::BTreeSet;

use smallvec::SmallVec;
use warlock_resp::mutant;
use wincode::{SchemaRead, SchemaWrite};

pub use self::calls::Kept;
pub use self::holdings::recount;
pub use self::indexes::{Index, LinePart, build_indexes};
use self::records::{line_of, number_of, numbered};
use self::reprieve::Reprieve;
pub use self::reprieve::{Delay, weigh_delay};
pub use self::sessions::{NO_SESSION, SESSION, Session};
use self::sweeps::FORCED;
pub use self::users::{FOREIGN_SESSION, withdraw_queued};
use warlock_data::base::deadline::{Deadline, MICROSECONDS};
use warlock_data::base::error::Outcome;
use warlock_data::base::limits::{
    ADMISSION_WORK_MAX, CLAIMS_PER_NAME, DISSOLVED_AT_ONCE, LOCK_WORK_ALWAYS, LOCK_WORK_PER_BATCH,
    LOCKS,
};
use warlock_data::base::version::Feature;
use warlock_data::log::entry::User;
use warlock_data::value::sorted::SortedSet;

use crate::keyspace::Keyspace;
use crate::keyspace::clients::Client;
use crate::keyspace::counts::{LockChange, LockCounts};
use crate::keyspace::events::live::Subject;
use crate::keyspace::lock_holdings::HoldingChange;
use crate::keyspace::pending::Name;
use crate::keyspace::scope::Scope;
use crate::keyspace::visibility::{LOCK_CHANNEL, Named};

/// An owner's request for some locks.
#[derive(Clone, Debug, SchemaRead, SchemaWrite)]
pub struct Claim {
    pub owner: Word,
    /// In ascending order.
    pub names: SmallVec<[Word; 1]>,
    /// How many may hold each name together: 1, some, or [`SHARED`]. Claims get along only if they
    /// agree on that.
    pub permits: u32,
    /// For how long it is granted.
    pub ttl_ms: Option<u64>,
    pub session: Option<u64>,
    /// Where its owner is told what becomes of it.
    pub channel: Option<Vec<u8>>,
    /// The log time at which it was made, or granted.
    pub since_ms: u64,
    /// The log time at which its wait ends, or its grant.
    pub deadline_ms: Option<u64>,
    /// Until it is granted: at how many names it is not admitted.
    pub missing: Option<u8>,
    /// Who is blocked until it is granted.
    pub client: Option<Client>,
    /// Who made it. It is stored [behind the record](users).
    #[wincode(skip(default_val = User::ANONYMOUS))]
    pub user: User,
}

/// An owner or a name. Most need no allocation, which would be a third of what a lock costs.
pub type Word = SmallVec<[u8; 40]>;

/// The permits of a claim that gets along with any number of its kind.
pub const SHARED: u32 = u32::MAX;

#[derive(Clone, Copy, Default, Debug, SchemaRead, SchemaWrite)]
struct Counters {
    last_number: u64,
    /// The most microseconds by which the date was ahead of log time when a number was given.
    lead_us: u64,
    /// Places in lines of claims that are not granted.
    waiting: u64,
}

/// The facts about locks that the applier needs between two batches.
#[derive(Clone, Copy, Default, Debug)]
pub struct LockSummary {
    /// When a claim or a session ends next, or waiters are due, in microseconds of log time.
    pub first_due_us: Option<u64>,
    pub counts: LockCounts,
    /// The last batch has left work for the next one.
    pub is_behind: bool,
    /// The earliest deadline of a claim or a session, in microseconds of log time.
    first_end_us: Option<u64>,
    reprieve: Option<Reprieve>,
}

impl LockSummary {
    pub fn of(keyspace: &Keyspace) -> Self {
        if keyspace.state.stats.databases[LOCKS].keys == 0 {
            return Self::default();
        }
        let summary = Locks::with(&mut keyspace.view(LOCKS), |locks| locks.summary()).expect(WHOLE);
        let held = keyspace.state.lock_tally.lines;
        Self { counts: LockCounts { held, ..summary.counts }, ..summary }
    }
}

/// Ends about `most` claims and sessions whose time is up, and continues to remove forced holders
/// and to admit waiters. None of the three has to wait for the others.
pub fn expire(keyspace: &mut Keyspace, most: usize) {
    let mut run = |act: &dyn Fn(&mut Locks<'_, '_>) -> Outcome| {
        let done = Locks::with(&mut keyspace.scope(LOCKS), |locks| {
            locks.allow(LOCK_WORK_PER_BATCH);
            act(locks)
        });
        done.expect(WHOLE);
    };
    run(&|locks| locks.expire(most));
    run(&|locks| locks.sweep_forced());
    run(&|locks| locks.serve_postponed());
}

/// One step's access to locks and sessions.
pub struct Locks<'s, 'a> {
    pub scope: &'s mut Scope<'a>,
    /// Names at which somebody may be next.
    pending: BTreeSet<Word>,
    /// What the items that it has looked at have cost, in elements; the same on all replicas.
    work: u64,
    /// The work up to which it [has time](Self::has_time) in any case.
    allowance: u64,
    /// It has asked for time, so its work counts for the batch.
    is_paced: bool,
}

impl<'a> Locks<'_, 'a> {
    /// Runs `act` in the database of locks.
    pub fn with<T>(scope: &mut Scope<'a>, act: impl FnOnce(&mut Locks<'_, 'a>) -> T) -> T {
        scope.within(LOCKS, |scope| {
            let (pending, allowance) = (BTreeSet::new(), LOCK_WORK_ALWAYS);
            let mut locks = Locks { scope, pending, work: 0, allowance, is_paced: false };
            let result = act(&mut locks);
            if locks.is_paced {
                locks.scope.state_mut().locking.work += locks.work;
            }
            result
        })
    }

    /// Whether the feature is in force.
    pub fn has(&self, feature: Feature) -> bool {
        self.scope.shared.has(feature)
    }

    /// Whether a new claim has to wait for nobody.
    pub fn is_free_for(&mut self, claim: &Claim) -> Outcome<bool> {
        for name in &claim.names {
            let is_queued = self.first_waiting(name)?.is_some() && !mutant!(LineJumped);
            if is_queued || !self.is_compatible(name, claim.permits)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Puts a claim whose names are not [free](Self::is_free_for) in line; returns its number.
    pub fn enqueue(&mut self, mut claim: Claim) -> Outcome<u64> {
        let (number, mut missing) = (self.next_number()?, 0);
        for name in &claim.names {
            let is_next =
                self.first_waiting(name)?.is_none() && self.is_compatible(name, claim.permits)?;
            missing += u8::from(!is_next);
            self.stand(name, &claim.owner, Some((number, is_next)))?;
        }
        claim.missing = Some(missing);
        self.count_waiting(claim.names.len(), 0)?;
        self.index(Index::Waiting, number, true)?;
        self.tell_watchers(&claim, "queued", None);
        self.belong(&claim, number, true)?;
        self.count(HoldingChange::Claims(claim.user, 1));
        self.put_claim(number, &claim).map(|()| number)
    }

    /// Grants a claim that is admitted everywhere, or a new one that would be; returns its token.
    pub fn grant(&mut self, number: Option<u64>, mut claim: Claim) -> Outcome<u64> {
        let token = match number {
            Some(number) if mutant!(TokenOfRequest) => number,
            Some(_) | None => self.next_number()?,
        };
        if let Some(number) = number {
            self.forget(number, &claim)?;
        }
        let waited_ms = number.map(|_| self.scope.moment.log_ms().saturating_sub(claim.since_ms));
        self.note_change(LockChange::Granted { waited_ms });
        (claim.since_ms, claim.missing, claim.client) = (self.scope.moment.log_ms(), None, None);
        claim.deadline_ms = claim.ttl_ms.map(|ttl_ms| claim.since_ms + ttl_ms);
        for name in &claim.names {
            self.stand(name, &claim.owner, Some((token, true)))?;
        }
        self.belong(&claim, token, true)?;
        self.count(HoldingChange::Claims(claim.user, 1));
        self.put_claim(token, &claim)?;
        self.announce(&claim, "granted", token);
        Ok(token)
    }

    /// Has a grant last for at least so long from now.
    pub fn extend(&mut self, token: u64, mut claim: Claim, ms: u64) -> Outcome {
        claim.deadline_ms = claim.deadline_ms.map(|old| old.max(self.scope.moment.log_ms() + ms));
        self.put_claim(token, &claim)
    }

    /// Ends a claim, which subscribers are told by this word if it was granted, and serves the
    /// next.
    pub fn end(&mut self, number: u64, claim: &Claim, word: &'static str) -> Outcome {
        self.leave(number, claim, word)?;
        self.serve_pending()
    }

    pub fn put_claim(&mut self, number: u64, claim: &Claim) -> Outcome {
        let key = numbered(CLAIM, number);
        self.put_with_user(&key, claim, claim.user);
        self.schedule(&key, claim.deadline_ms)
    }

    /// Refuses a claim for a name that has as many as it may.
    pub fn has_room(&mut self, claim: &Claim) -> Outcome {
        for name in &claim.names {
            if self.line(name, |line| Some(line.len()))? >= Some(CLAIMS_PER_NAME) {
                let text = format!("ERR a lock has at most {CLAIMS_PER_NAME} holders and waiters");
                return Err(text.into());
            }
        }
        Ok(())
    }

    pub fn claim(&mut self, number: u64) -> Outcome<Option<Claim>> {
        let found = self.get_with_user::<Claim>(&numbered(CLAIM, number))?;
        if let Some((outlook, (claim, _))) = self.scope.outlook.zip(found.as_ref()) {
            match (&claim.names[..], claim.missing) {
                ([name], None) => outlook.depend_on(Name::Lock(self.scope.hasher.hash(name))),
                // What happens at other names, or to its client, may grant or end it.
                _ => outlook.depend_on_all(),
            }
        }
        Ok(found.map(|(claim, user)| Claim { user, ..claim }))
    }

    /// Whether anybody holds a name, or waits for it.
    pub fn has_line(&mut self, name: &[u8]) -> Outcome<bool> {
        Ok(self.line(name, |_| Some(()))?.is_some())
    }

    /// The claim that an owner has at a name, with its number.
    pub fn claim_of(&mut self, name: &[u8], owner: &[u8]) -> Outcome<Option<(u64, Claim)>> {
        let Some(number) = self.line(name, |line| line.score(owner).map(number_of))? else {
            return Ok(None);
        };
        Ok(self.claim(number)?.map(|claim| (number, claim)))
    }

    /// The numbers of the first claims at a name: those that are admitted, the newest first, and
    /// then those that wait, in their order.
    pub fn numbers(&mut self, name: &[u8], most: usize) -> Outcome<Vec<u64>> {
        let numbers = |line: &SortedSet<'_>| {
            Some(line.iter_from(0).take(most).map(|(_, score)| number_of(score)).collect())
        };
        Ok(self.line(name, numbers)?.unwrap_or_default())
    }

    /// The log time at which a claim ends unless something is done, in milliseconds.
    pub fn end_ms(&mut self, claim: &Claim) -> Outcome<Option<u64>> {
        let Some(id) = claim.session else { return Ok(claim.deadline_ms) };
        let session_ms = self.session_record(id)?.map_or(0, |session| session.deadline_ms);
        Ok(Some(session_ms.min(claim.deadline_ms.unwrap_or(u64::MAX))))
    }

    /// Whether a claim is not over. Many may end at once, and not all are removed then.
    pub fn lasts(&mut self, number: u64, claim: &Claim) -> Outcome<bool> {
        if self.is_forced(number, claim)? && !mutant!(ForcedHolderLasts) {
            return Ok(false);
        }
        self.end_ms(claim)?.map_or(Ok(true), |ms| self.lasts_until(ms))
    }

    /// The names that have claims.
    pub fn names(&mut self) -> Outcome<Vec<Vec<u8>>> {
        // A read leaves it to the log to say who is left of those whose time may be up.
        let first_due = self.first_of(DEADLINES)?.map(|(_, ms)| Deadline::new(ms, false));
        self.scope.sees(first_due)?;
        self.keys_of(LINE)
    }

    /// Admits those whose turn it is, and leaves to later batches what is too much for one step.
    fn serve_pending(&mut self) -> Outcome {
        while let Some(name) = self.pending.pop_first() {
            // Or a batch of many steps at one name would do it all.
            if self.ranking(&[POSTPONED], |names| names.score(&name))?.is_some() {
                continue;
            }
            while (self.has_time(ADMISSION_WORK_MAX) || mutant!(CrowdAtOnce))
                && self.admit_next(&name)?
            {}
            if !self.has_time(ADMISSION_WORK_MAX) {
                self.rank(&[POSTPONED], &name, Some(self.scope.moment.log_ms() as f64))?;
            }
        }
        Ok(())
    }

    /// Goes on with that, at the names that have waited longest.
    fn serve_postponed(&mut self) -> Outcome {
        while self.has_time(ADMISSION_WORK_MAX)
            && let Some((name, _)) = self.first_of(POSTPONED)?
        {
            self.rank(&[POSTPONED], &name, None)?;
            self.pending.insert(name.into());
            self.serve_pending()?;
        }
        Ok(())
    }

    /// Admits the claim that is first in line at a name, if it is its turn; returns whether it was.
    fn admit_next(&mut self, name: &[u8]) -> Outcome<bool> {
        let Some(number) = self.first_waiting(name)? else { return Ok(false) };
        let Some(mut claim) = self.claim(number)? else { return Ok(false) };
        if !self.is_compatible(name, claim.permits)? {
            return Ok(false);
        }
        self.stand(name, &claim.owner, Some((number, true)))?;
        claim.missing = claim.missing.map(|missing| missing.saturating_sub(1));
        match (claim.missing, claim.client) {
            (Some(0), _) if !self.lasts(number, &claim)? && !mutant!(DeadWaiterGranted) => {
                self.leave(number, &claim, EXPIRED)?;
            }
            (Some(0), None) => _ = self.grant(Some(number), claim)?,
            (missing, client) => {
                // It is granted behind this step, if that is not taken back.
                let client = client.filter(|_| missing == Some(0));
                if client.is_some() && self.has(Feature::LockSweeps) {
                    self.work += GRANT_WORK * (1 + claim.names.len() as u64);
                }
                self.call(client);
                self.put_claim(number, &claim)?;
            }
        }
        Ok(true)
    }

    /// Whether there is room at a name, beside those that are admitted.
    fn is_compatible(&mut self, name: &[u8], permits: u32) -> Outcome<bool> {
        let admitted = |line: &SortedSet<'_>| {
            let count = line.before_score(|score| score < 0.0);
            line.iter_from(0).next().filter(|_| count > 0).map(|(_, it)| (count, number_of(it)))
        };
        let Some((count, first)) = self.line(name, admitted)? else { return Ok(true) };
        let has_room = count < u64::from(permits) + u64::from(mutant!(OnePermitTooMany));
        Ok(has_room && self.claim(first)?.is_some_and(|claim| claim.permits == permits))
    }

    fn first_waiting(&mut self, name: &[u8]) -> Outcome<Option<u64>> {
        self.line(name, |line| {
            let first = line.iter_from(line.before_score(|score| score < 0.0)).next();
            first.map(|(_, score)| number_of(score))
        })
    }

    /// Takes a claim out of its lines.
    fn leave(&mut self, number: u64, claim: &Claim, word: &'static str) -> Outcome {
        let is_forced = self.is_forced(number, claim)?;
        let word = if is_forced { FORCED_WORD } else { word };
        // The time is one after which its owner may have asked again on purpose.
        let (now_ms, is_waiting) = (self.scope.moment.log_ms(), claim.missing.is_some());
        let ran_out_ms = claim.deadline_ms.filter(|ms| is_waiting && (1..=now_ms).contains(ms));
        if let Some(ms) = ran_out_ms.or(is_forced.then_some(claim.since_ms)) {
            self.note_ending_at(&claim.names[0], &claim.owner, ms * MICROSECONDS, None)?;
        }
        self.forget(number, claim)?;
        for name in &claim.names {
            self.stand(name, &claim.owner, None)?;
            if self.has_line(name)? {
                self.pending.insert(name.clone());
            }
        }
        self.call(claim.client);
        match (claim.missing, word) {
            (None, EXPIRED) => self.note_change(LockChange::Expired),
            (None, FORCED_WORD) => self.note_change(LockChange::Forced),
            _ => {}
        }
        match claim.missing {
            None => self.announce(claim, word, number),
            Some(_) => self.announce(claim, "withdrawn", 0),
        }
        Ok(())
    }

    /// Removes what is kept under the number of a claim.
    fn forget(&mut self, number: u64, claim: &Claim) -> Outcome {
        let key = numbered(CLAIM, number);
        if self.scope.remove(self.scope.key(&key)) {
            self.count(HoldingChange::Claims(claim.user, -1));
        }
        if claim.missing.is_some() {
            self.count_waiting(0, claim.names.len())?;
            self.index(Index::Waiting, number, false)?;
        }
        self.schedule(&key, None)?;
        self.belong(claim, number, false)
    }

    /// Gives an owner a place in the line of a name, by a number and as admitted or not, or none.
    fn stand(&mut self, name: &[u8], owner: &[u8], place: Option<(u64, bool)>) -> Outcome {
        let score =
            place.map(|(it, is_admitted)| if is_admitted { -(it as f64) } else { it as f64 });
        let [before, after] = self.rank_and_count(&line_of(name), owner, score)?;
        let lines = &mut self.scope.state_mut().lock_tally.lines;
        *lines = *lines + u64::from(after > 0) - u64::from(before > 0);
        Ok(())
    }

    fn note_change(&mut self, change: LockChange) {
        self.scope.state_mut().lock_tally.changes.push(change);
    }

    /// Tells those who watch this node's changes of each name of a claim.
    fn tell_watchers(&mut self, claim: &Claim, word: &'static str, token: Option<u64>) {
        let state = self.scope.state_mut();
        if state.events.is_watched {
            for name in &claim.names {
                state.tell_watchers(
                    Subject::Lock { owner: claim.owner.to_vec(), token },
                    name,
                    word,
                );
            }
        }
    }

    /// Has the claim of a blocked client looked at when the step is over.
    pub fn call(&mut self, client: Option<Client>) {
        self.scope.state_mut().clients.blocked.call(client);
    }

    /// Tells the owner of a claim, and of a grant also those who watch its names.
    fn announce(&mut self, claim: &Claim, word: &'static str, token: u64) {
        self.tell_watchers(claim, word, Some(token).filter(|token| *token > 0));
        let state = self.scope.state_mut();
        if !state.clients.topics.has_own() {
            return;
        }
        let head = [format!("{word} {token} ").as_bytes(), &claim.owner, b" "].concat();
        for name in claim.names.iter().filter(|_| token > 0) {
            let channel = [LOCK_CHANNEL, name].concat();
            state.announce(Named::Lock(name), &channel, &[&head[..], name].concat());
        }
        if let Some(channel) = &claim.channel {
            let name = &claim.names[0];
            state.announce(Named::Lock(name), channel, &[&head[..], name].concat());
        }
    }

    /// A number that is higher than all before. As it is never below the time in microseconds, that
    /// also holds for those that a cluster gave behind the backup that this one began with.
    ///
    /// Numbers keep the lead of a date that was ahead once. If they only counted on from there,
    /// they would say nothing of time, and a restore would give the same ones again.
    fn next_number(&mut self) -> Outcome<u64> {
        let (mut counters, clock) = (self.counters()?, self.scope.moment.log);
        if clock.date_us() < BELIEVED && !mutant!(TokenForgetsLead) {
            counters.lead_us =
                counters.lead_us.max(clock.date_us().saturating_sub(clock.log_time_us));
        }
        let times = [clock.date_us(), clock.log_time_us.saturating_add(counters.lead_us)];
        let times = times.into_iter().filter(|us| *us < BELIEVED);
        let next = if mutant!(TokenOfClock) { 1 } else { counters.last_number + 1 };
        counters.last_number = times.fold(next, u64::max);
        self.put(&[COUNTERS], &counters);
        Ok(counters.last_number)
    }

    fn count_waiting(&mut self, more: usize, fewer: usize) -> Outcome {
        let mut counters = self.counters()?;
        counters.waiting = (counters.waiting + more as u64).saturating_sub(fewer as u64);
        self.put(&[COUNTERS], &counters);
        Ok(())
    }

    fn counters(&mut self) -> Outcome<Counters> {
        Ok(self.get(&[COUNTERS])?.unwrap_or_default())
    }

    fn expire(&mut self, mut most: usize) -> Outcome {
        while most > 0
            && self.has_time(u64::MAX)
            && let Some((key, ms)) = self.first_of(DEADLINES)?
            && !self.lasts_until(ms)?
        {
            let number = key.last_chunk().copied().map_or(0, u64::from_be_bytes);
            match self.claim(number)? {
                Some(claim) => self.end(number, &claim, EXPIRED)?,
                None if key == numbered(SESSION, number) => {
                    let mut own = DISSOLVED_AT_ONCE;
                    let most = if self.has(Feature::LockSweeps) { &mut own } else { &mut most };
                    self.dissolve(number, EXPIRED, most)?;
                }
                None => self.schedule(&key, None)?,
            }
            most = most.saturating_sub(1);
        }
        Ok(())
    }

    fn summary(&mut self) -> Outcome<LockSummary> {
        let (reprieve, now_us) = (self.reprieve()?, self.scope.moment.log.log_time_us);
        let in_us = |ms: u64| ms.saturating_mul(MICROSECONDS);
        let end_ms = self.first_of(DEADLINES)?.map(|(_, ms)| ms);
        let expiry_us = end_ms.map(|ms| match reprieve.filter(|it| it.keeps(ms)) {
            Some(reprieve) => reprieve.until_us.max(in_us(ms)),
            None => in_us(ms),
        });
        let postponed_us = self.first_of(POSTPONED)?.map(|(_, ms)| in_us(ms));
        let forced_us = self.first_of(FORCED)?.map(|_| now_us);
        let first_due_us = [expiry_us, postponed_us, forced_us].into_iter().flatten().min();
        let is_behind = postponed_us.is_some() || first_due_us.is_some_and(|us| us <= now_us);
        let counts = LockCounts { waiting: self.counters()?.waiting, ..self.counts()? };
        let first_end_us = end_ms.map(in_us);
        Ok(LockSummary { first_due_us, counts, is_behind, first_end_us, reprieve })
    }
}

/// A clock that shows the next century is wrong, and must leave numbers of 53 bits.
const BELIEVED: u64 = 1 << 52;

/// Kinds of items.
const COUNTERS: u8 = b'C';
const DEADLINES: u8 = b'D';
pub const LINE: u8 = b'L';
const POSTPONED: u8 = b'N';
const CLAIM: u8 = b'R';

pub const EXPIRED: &str = "expired";
pub const RELEASED: &str = "released";
const FORCED_WORD: &str = "forced";

/// What the grant to a blocked client costs behind the step, for the claim and for each name.
const GRANT_WORK: u64 = 25;

pub const WHOLE: &str = "the applier finds in the database of locks what it has put there";
