//! Actors that contend for native locks, keep sessions and run scripts.
//!
//! A holder counts a number up under its token. So each such use says where in the log the lock
//! was held, and holders can be compared without any clock.

use super::actor::Expected;
use super::{Actor, DeedId, Fate, Journal, What};

/// A command about a lock or a session, or a script. Others are named by the deed that began them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Move {
    /// Open a session with this time to live in milliseconds; gives its id.
    Open(u64),
    /// Renew a session.
    Renew(DeedId),
    /// Make the key of a session.
    Bind(DeedId),
    /// Ask whether that key exists; gives 0 or 1.
    Peek(DeedId),
    /// Close a session.
    Close(DeedId),
    /// Ask for a lock; gives its token, or makes a place in line.
    Take(Claim),
    /// Ask for it again, not knowing what came of that; gives its token.
    Retake(DeedId),
    /// Leave the line; gives the token if it is too late for that.
    Cancel(DeedId),
    /// Count up under the token; gives the count.
    Use(DeedId),
    /// Read under the token, which takes no slot.
    Look(DeedId),
    /// Have the lock last so many milliseconds from now.
    Extend(DeedId, u64),
    /// Give the lock back.
    Release(DeedId),
    /// Ask whether its owner holds it again, after it was given back; gives that token.
    Recheck(DeedId),
    /// Count up twice in a script; gives the count, or 0 if the two differ.
    Run(Effort),
}

/// What is asked of `LOCK.ACQUIRE`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Claim {
    pub names: &'static [&'static str],
    /// How many may hold it together; any number if none.
    pub permits: Option<usize>,
    pub ttl_ms: Option<u64>,
    pub session: Option<DeedId>,
    /// `BLOCK` or `QUEUE`, and for how many milliseconds.
    pub wait: Option<(&'static str, u64)>,
}

/// What a script does between its two writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effort {
    /// Nothing.
    Short,
    /// More than a node tries beside its roles.
    Long,
    /// It asks for more memory than any script gets.
    Excessive,
}

/// What a contender has.
#[derive(Debug, Default)]
pub(super) struct Contest {
    session: Option<DeedId>,
    /// Its latest request for a lock, and what has told it most of that.
    take: Option<(DeedId, DeedId)>,
    /// A request that was repeated and then released. Its first try may still be on its way.
    repeated: Option<DeedId>,
}

/// Words end at spaces, so the script has none. What it draws must be the same on all nodes.
const SCRIPT: &str = "local\ta=redis.call('incr','sa')\tredis.call('set','sr',math.random(1e9))\
    for\ti=1,ARGV[1]+0\tdo\tend\tstring.rep('x',ARGV[2])\
    return\ta==redis.call('incr','sb')and\ta\tor\t0";

impl Claim {
    /// Whether no two such can ever hold a name together.
    pub(crate) fn excludes(&self, other: &Self) -> bool {
        match (self.permits, other.permits) {
            (None, None) => false,
            (Some(own), Some(other)) => own.min(other) == 1,
            (Some(_), None) | (None, Some(_)) => true,
        }
    }
}

impl Actor {
    pub(super) fn contend(&mut self, now_ns: u64, journal: &mut Journal) {
        let fate = |id: DeedId| journal.deed(id).fate;
        let session = self.contest.session.filter(|id| fate(*id).number().is_some());
        let of_lock = match self.contest.take.map(|(take, told)| (take, fate(told))) {
            Some((take, Fate::Number(_))) => match self.random.below(10) {
                0..4 => Move::Use(take),
                4 => Move::Look(take),
                5 => Move::Extend(take, self.random.pick(&[100, 1500])),
                6..9 => Move::Release(take),
                _ => Move::Take(self.claim(session)),
            },
            Some((take, Fate::Done(Some(_)))) => Move::Cancel(take),
            Some((take, Fate::Unknown)) if fate(take) == Fate::Unknown => Move::Retake(take),
            Some(_) | None => Move::Take(self.claim(session)),
        };
        let next = match (session, self.random.below(20)) {
            (None, 0..4) => Move::Open(self.random.pick(&[300, 1500, 3000])),
            (Some(session), 0..3) => Move::Renew(session),
            (Some(session), 3) => Move::Bind(session),
            (Some(session), 4) => Move::Peek(session),
            (Some(session), 5) => Move::Close(session),
            _ => of_lock,
        };
        if let (Move::Take(_), Some(take)) = (next, self.contest.repeated) {
            self.make(Move::Recheck(take), now_ns, journal);
        }
        self.make(next, now_ns, journal);
        // What is over must stay so.
        match (next, self.contest.take) {
            (Move::Close(session), take) => {
                self.contest.session = None;
                self.make(Move::Peek(session), now_ns, journal);
                take.inspect(|(take, _)| self.make(Move::Cancel(*take), now_ns, journal));
                // The owner may have been granted anew, which would be another holder.
                self.contest.take = None;
            }
            (Move::Release(take), _) => {
                self.make(Move::Look(take), now_ns, journal);
                self.make(Move::Use(take), now_ns, journal);
                if journal.deed(take).fate == Fate::Unknown {
                    self.contest.repeated = Some(take);
                }
                self.contest.take = None;
            }
            _ => {}
        }
    }

    pub(super) fn run_script(&mut self, now_ns: u64, journal: &mut Journal) {
        let effort = [Effort::Short, Effort::Short, Effort::Long, Effort::Excessive];
        let effort = self.random.pick(&effort[..effort.len() - usize::from(journal.lacks_undo)]);
        self.make(Move::Run(effort), now_ns, journal);
    }

    fn claim(&mut self, session: Option<DeedId>) -> Claim {
        let (names, permits): (&[&str], _) = match self.random.below(10) {
            0..2 => (&["la"], Some(1)),
            2..4 => (&["la"], None),
            4 => (&["la", "lb"], Some(1)),
            5 => (&["lb", "lp"], Some(1)),
            6..9 => (&["lp"], Some(2)),
            _ => (&["lp"], Some(3)),
        };
        let session = session.filter(|_| self.random.chance(700));
        let has_ttl = session.is_none() || self.random.chance(300);
        let ttl_ms = has_ttl.then(|| self.random.pick(&[100, 600, 1500]));
        let waits =
            [("BLOCK", 0), ("BLOCK", 300), ("QUEUE", 100), ("QUEUE", 3000), ("QUEUE", 3000)];
        let wait = self.random.chance(750).then(|| self.random.pick(&waits));
        Claim { names, permits, ttl_ms, session, wait }
    }

    fn make(&mut self, next: Move, now_ns: u64, journal: &mut Journal) {
        let id = self.begin(What::Contend(next), now_ns, journal);
        let number = |id: DeedId| journal.deed(id).fate.number().unwrap_or_default();
        let name = |take: DeedId| journal.claim(take).names[0];
        let token = self.contest.take.map_or(0, |(_, told)| number(told));
        let command = match next {
            Move::Open(ttl_ms) => format!("SESSION.OPEN {ttl_ms}"),
            Move::Renew(session) => format!("SESSION.RENEW {}", number(session)),
            Move::Bind(session) => format!("SET e{} x SESSION {}", session.0, number(session)),
            Move::Peek(session) => format!("EXISTS e{}", session.0),
            Move::Close(session) => format!("SESSION.CLOSE {}", number(session)),
            Move::Take(_) => acquire(id, journal),
            Move::Retake(take) => acquire(take, journal),
            Move::Cancel(take) | Move::Recheck(take) => {
                format!("LOCK.CANCEL {} {take}", name(take))
            }
            Move::Use(take) => format!("LOCK.GUARD {} {token} INCR uses", name(take)),
            Move::Look(take) => format!("LOCK.GUARD {} {token} TYPE uses", name(take)),
            Move::Extend(take, ms) => format!("LOCK.EXTEND {} {token} {ms}", name(take)),
            Move::Release(take) => format!("LOCK.RELEASE {} {token}", name(take)),
            Move::Run(Effort::Short) => format!("EVAL {SCRIPT} 0 0 0"),
            Move::Run(Effort::Long) => format!("EVAL {SCRIPT} 0 5000 0"),
            Move::Run(Effort::Excessive) => format!("EVAL {SCRIPT} 0 0 1000000000"),
        };
        if let Move::Open(_) = next {
            self.contest.session = Some(id);
        } else if let Move::Take(_) = next {
            self.contest.take = Some((id, id));
        } else if let Move::Retake(take) | Move::Cancel(take) = next {
            self.contest.take = Some((take, id));
        }
        if journal.waits(id) {
            // Until this is answered the actor is not sure to have reached its node.
            self.ask("PING", Expected::Aside);
        }
        self.ask(&command, Expected::Verdict(id));
    }

    /// A session that is over is not used again.
    pub(super) const fn lose_session(&mut self) {
        self.contest.session = None;
    }
}

fn acquire(take: DeedId, journal: &Journal) -> String {
    let Claim { names, permits, ttl_ms, session, wait } = *journal.claim(take);
    let session = session.and_then(|session| journal.deed(session).fate.number());
    let words = [
        Some(format!("LOCK.ACQUIRE {} {take}", names[0])),
        Some(permits.map_or("SHARED".to_owned(), |permits| format!("PERMITS {permits}"))),
        ttl_ms.map(|ms| format!("PX {ms}")),
        session.map(|session| format!("SESSION {session}")),
        wait.map(|(how, ms)| format!("{how} {ms}")),
        names.get(1).map(|other| format!("ALSO {other}")),
    ];
    words.into_iter().flatten().collect::<Vec<_>>().join(" ")
}
