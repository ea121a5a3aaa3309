//! What actors did and were told. Times are nanoseconds of one true clock.

use std::collections::BTreeSet;
use std::fmt;

use super::{Claim, Edit, Move, Reading};

/// Everything that the actors of a run have noted, and how far the run is.
#[derive(Debug, Default)]
pub struct Journal {
    /// Whoever runs the actors moves it on.
    pub phase: Phase,
    /// A pop may enter the log much later than the write that was sent with it: nodes take even
    /// short commands for long, or their turns end on time. Then `CLIENT LIST` tells who waits.
    pub hides_places: bool,
    /// What a script does stays if it is beyond its budget, as with a side server: none is.
    pub lacks_undo: bool,
    /// All nodes know `CLIENT CLOSE-REASON`, and tell nobody a reason who has not asked.
    pub has_close_reasons: bool,
    /// Nodes can tell how long a request has waited: the feature version is new, and no clock has
    /// stood still.
    pub refuses_late: bool,
    /// Holders stay with a node that refuses them, so their streams last until it has caught up.
    pub keeps_streams: bool,
    /// In the order in which they were asked.
    pub deeds: Vec<Deed>,
    pub hearings: Vec<Hearing>,
    /// What repeaters were told of their calls, in that order.
    pub told: Vec<super::Told>,
    pub callers: super::CallerLog,
    pub holders: super::HolderLog,
    /// What the followers of the feed were told.
    pub readings: Vec<Reading>,
    pub sharing: super::sharer::Sharing,
    pub etcd: super::etcd::Calls,
    /// Deeds without a fate.
    pub open: BTreeSet<DeedId>,
    /// Each is a time, and one from which on nothing goes to a wait that had ended before it.
    pub settled: Vec<(u64, u64)>,
    /// Masters that were killed, and when they were dead.
    pub deaths: Vec<(u16, u64)>,
    /// Nodes whose process ended while offers were in force, and when it did.
    pub ends: Vec<(u16, u64)>,
    /// The message that was published when all queues had been emptied.
    pub last_word: Option<DeedId>,
    /// Replies that nothing asked can have, in words.
    pub oddities: Vec<String>,
    pub tally: Tally,
}

/// How far a run is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Phase {
    /// Actors work, and hang up while they wait or listen.
    #[default]
    Restless,
    /// They work, and keep their connections.
    Steady,
    /// They begin nothing more, and the closer finds out what is left.
    Closing,
}

/// The place of a deed in its journal, and the element, message or value that it made.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct DeedId(pub usize);

/// Something that an actor asked for.
#[derive(Clone, Copy, Debug)]
pub struct Deed {
    pub actor: usize,
    pub node: u16,
    pub what: What,
    pub fate: Fate,
    pub asked_ns: u64,
    /// From when on a pop is known to have had its place in the log.
    pub(crate) placed_ns: Option<u64>,
    /// The end of all times while it is open.
    pub ended_ns: u64,
}

/// What a deed is to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum What {
    /// Add an element.
    Push(Queue),
    /// Take the oldest element of one of these queues.
    Pop {
        /// The first that has one.
        queues: &'static [Queue],
        /// How long it waits, if it does; 0 for ever.
        timeout_ms: Option<u64>,
    },
    /// Publish a message, or change a key of which subscribers are notified.
    Announce,
    /// Write, delete or read in the log the cached key with this number: its fate says what the key
    /// held at some moment.
    Witness(usize),
    /// Change keys under the feed.
    Edit(Edit),
    /// Take the one lock, and never give it back.
    Lock,
    /// Something with a native lock, a session or a script.
    Contend(Move),
}

/// Where elements wait for consumers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Queue {
    /// A list that often gets elements.
    Busy,
    /// A list that hardly ever does, so that waits outlast faults, as would those of the dead.
    Quiet,
    /// A sorted set, in the order in which its members were sent.
    Ranked,
    /// A stream with one group of consumers.
    Stream,
}

/// What came of a deed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// Nothing yet.
    Open,
    /// It was executed, and took, found or made this; or nothing.
    Done(Option<DeedId>),
    /// It was executed, and this was the reply.
    Number(u64),
    /// It had no effect and never will.
    Refused,
    /// It may have had an effect, or still will.
    Unknown,
}

/// One connection that listens to everything that is announced.
#[derive(Clone, Debug)]
pub struct Hearing {
    pub actor: usize,
    pub node: u16,
    /// When it asked for its subscriptions.
    pub asked_ns: u64,
    /// When the last of them was confirmed.
    pub(crate) confirmed_ns: u64,
    /// What came since, in its order.
    pub heard: Vec<Heard>,
    pub is_open: bool,
}

/// What comes over a connection that listens.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Heard {
    /// A message or a notification.
    Message(DeedId),
    /// The reply to a read, which the client keeps.
    Value {
        /// The number of the key.
        key: usize,
        /// What it held.
        value: Option<DeedId>,
        /// When the reply came.
        at_ns: u64,
    },
    /// The key with this number has changed, or any.
    Invalidation(Option<usize>),
}

/// How often things happened that a run is there for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// Elements and members that pops took.
    pub popped: u64,
    /// Entries that consumers of the group were given.
    pub delivered: u64,
    /// Waits that were known to have their place in a queue.
    pub placed: u64,
    /// Waits whose time was up.
    pub timed_out: u64,
    /// Waits that ended with `-UNBLOCKED`.
    pub unblocked: u64,
    /// Pops that may have taken an element for nobody.
    pub uncertain: u64,
    /// Messages and notifications that subscribers got.
    pub messages: u64,
    /// Invalidations that clients got.
    pub invalidations: u64,
    /// Connections that were told that they would miss messages.
    pub dismissed: u64,
    /// Replies with the token of a native lock.
    pub grants: u64,
    /// Uses of a token that were refused.
    pub fenced: u64,
    /// Scripts that ran to their end.
    pub scripts: u64,
    /// Scripts that were beyond their budget.
    pub scripts_undone: u64,
}

impl Journal {
    /// Waits that ended before `ended_ns` are out of the state by `now_ns`: the cluster has been
    /// healthy for long enough. Both times grow from call to call.
    pub fn note_settled(&mut self, ended_ns: u64, now_ns: u64) {
        self.settled.push((ended_ns, now_ns));
    }

    /// The master has been killed: its successor gives nothing to its clients.
    pub fn note_master_dead(&mut self, node: u16, now_ns: u64) {
        self.deaths.push((node, now_ns));
    }

    /// A process has ended: what arrives from now on is not taken for its blocked clients.
    pub fn note_node_ended(&mut self, node: u16, now_ns: u64) {
        self.ends.push((node, now_ns));
    }

    pub fn begin(&mut self, actor: usize, node: u16, what: What, asked_ns: u64) -> DeedId {
        let (id, fate) = (DeedId(self.deeds.len()), Fate::Open);
        let (placed_ns, ended_ns) = (None, u64::MAX);
        self.deeds.push(Deed { actor, node, what, fate, asked_ns, placed_ns, ended_ns });
        self.open.insert(id);
        id
    }

    /// A pop has its place in the log by now.
    pub fn place(&mut self, id: DeedId, now_ns: u64) {
        let placed_ns = &mut self.deeds[id.0].placed_ns;
        self.tally.placed += u64::from(placed_ns.is_none());
        placed_ns.get_or_insert(now_ns);
    }

    pub fn end(&mut self, id: DeedId, fate: Fate, now_ns: u64) {
        let deed = &mut self.deeds[id.0];
        (deed.fate, deed.ended_ns) = (fate, now_ns);
        self.open.remove(&id);
        if let What::Contend(made) = deed.what {
            self.tally.count(made, fate);
        }
        let What::Pop { queues, timeout_ms } = deed.what else { return };
        match fate {
            Fate::Done(Some(_)) if queues == [Queue::Stream] => self.tally.delivered += 1,
            Fate::Done(Some(_)) => self.tally.popped += 1,
            Fate::Done(None) => self.tally.timed_out += u64::from(timeout_ms.is_some()),
            Fate::Unknown => self.tally.uncertain += 1,
            Fate::Open | Fate::Number(_) | Fate::Refused => {}
        }
    }

    /// How often things have happened so far.
    #[must_use]
    pub const fn tally(&self) -> Tally {
        self.tally
    }

    /// Whether the closer is done, and nobody waits for anything.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        self.last_word.is_some() && self.open.is_empty() && self.unreached().next().is_none()
    }

    /// Open connections that have yet to hear the last word.
    pub(crate) fn unreached(&self) -> impl Iterator<Item = &Hearing> {
        self.hearings.iter().filter(|hearing| {
            hearing.is_open
                && self.last_word.is_some_and(|last| {
                    hearing.confirmed_ns < self.deed(last).asked_ns
                        && !hearing.heard.iter().rev().any(|heard| *heard == Heard::Message(last))
                })
        })
    }

    pub fn deed(&self, id: DeedId) -> &Deed {
        &self.deeds[id.0]
    }

    pub fn iter(&self) -> impl Iterator<Item = (DeedId, &Deed)> {
        self.deeds.iter().enumerate().map(|(place, deed)| (DeedId(place), deed))
    }

    /// The deeds of contenders and scripters.
    pub(crate) fn moves(&self) -> impl Iterator<Item = (DeedId, &Deed, Move)> {
        self.iter().filter_map(|(id, deed)| {
            if let What::Contend(made) = deed.what { Some((id, deed, made)) } else { None }
        })
    }

    /// What a deed asks for, if that is a lock.
    pub(crate) fn claim_of(&self, id: DeedId) -> Option<&Claim> {
        if let What::Contend(Move::Take(claim)) = &self.deed(id).what { Some(claim) } else { None }
    }

    pub(crate) fn claim(&self, take: DeedId) -> &Claim {
        self.claim_of(take).expect("moves name the request for their lock")
    }

    /// The time to live of what a deed opens, if that is a session.
    pub(crate) fn timeout_ms(&self, id: DeedId) -> Option<u64> {
        if let What::Contend(Move::Open(ms)) = self.deed(id).what { Some(ms) } else { None }
    }

    /// Whether the reply to a deed may wait for what others do.
    pub fn waits(&self, id: DeedId) -> bool {
        let what = self.deed(id).what;
        let take = if let What::Contend(Move::Retake(take)) = what { take } else { id };
        matches!(what, What::Pop { timeout_ms: Some(_), .. })
            || self.claim_of(take).is_some_and(|claim| matches!(claim.wait, Some(("BLOCK", _))))
    }

    /// A deed, for a person.
    pub fn describe(&self, id: DeedId) -> String {
        let Some(deed) = self.deeds.get(id.0) else { return format!("{id} (of nobody)") };
        let Deed { actor, node, what, fate, asked_ns, ended_ns, .. } = *deed;
        let fate = match fate {
            Fate::Open => String::from("open"),
            Fate::Done(Some(got)) => format!("{got} at {}", Millis(ended_ns)),
            Fate::Done(None) => format!("nil at {}", Millis(ended_ns)),
            Fate::Number(number) => format!("{number} at {}", Millis(ended_ns)),
            Fate::Refused => format!("refused at {}", Millis(ended_ns)),
            Fate::Unknown => format!("unknown at {}", Millis(ended_ns)),
        };
        format!("{id} (a{actor} asks n{node} {what:?} at {}: {fate})", Millis(asked_ns))
    }
}

impl Deed {
    /// Whether it was executed for certain.
    pub const fn is_done(&self) -> bool {
        matches!(self.fate, Fate::Done(_) | Fate::Number(_))
    }

    /// The element that it took, if it is a pop.
    pub const fn taken(&self) -> Option<DeedId> {
        match (self.what, self.fate) {
            (What::Pop { .. }, Fate::Done(element)) => element,
            _ => None,
        }
    }
}

impl Fate {
    pub const fn number(self) -> Option<u64> {
        if let Self::Number(number) = self { Some(number) } else { None }
    }
}

impl Tally {
    const fn count(&mut self, made: Move, fate: Fate) {
        match (made, fate) {
            (Move::Take(_) | Move::Retake(_) | Move::Cancel(_), Fate::Number(_)) => {
                self.grants += 1;
            }
            (Move::Use(_), Fate::Done(None)) => self.fenced += 1,
            (Move::Run(_), Fate::Number(_)) => self.scripts += 1,
            (Move::Run(_), Fate::Done(None)) => self.scripts_undone += 1,
            _ => {}
        }
    }
}

impl Queue {
    pub const ALL: [Self; 4] = [Self::Busy, Self::Quiet, Self::Ranked, Self::Stream];

    /// Itself and no other.
    pub const fn alone(self) -> &'static [Self] {
        match self {
            Self::Busy => &[Self::Busy],
            Self::Quiet => &[Self::Quiet],
            Self::Ranked => &[Self::Ranked],
            Self::Stream => &[Self::Stream],
        }
    }
}

/// One line for each deed and for each connection that listened.
impl fmt::Display for Journal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.iter().try_for_each(|(id, _)| writeln!(f, "{}", self.describe(id)))?;
        self.hearings.iter().try_for_each(|it| writeln!(f, "{it} hears {:?}", it.heard))
    }
}

impl fmt::Display for DeedId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "#{}", self.0)
    }
}

impl fmt::Display for Hearing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a{} (on n{} since {})", self.actor, self.node, Millis(self.confirmed_ns))
    }
}

impl fmt::Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { popped, delivered, timed_out, unblocked, uncertain, .. } = self;
        let Self { placed, messages, invalidations, dismissed, grants, scripts, .. } = self;
        write!(
            f,
            "{popped} popped, {placed} placed, {delivered} delivered, {timed_out} timed out, \
             {unblocked} unblocked, {uncertain} uncertain, {messages} messages, {invalidations} \
             invalidations, {dismissed} dismissed, {grants} grants, {scripts} scripts"
        )
    }
}

/// Nanoseconds, shown as logs show them.
struct Millis(u64);

impl fmt::Display for Millis {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{:03} ms", self.0 / 1_000_000, self.0 / 1000 % 1000)
    }
}
