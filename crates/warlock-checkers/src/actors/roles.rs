//! What each kind of actor asks for.

use super::actor::Expected;
use super::caller::CallRequest;
use super::feeds::SELECT_FED;
use super::sharer::SELECT_SHARED;
use super::{Actor, CACHED_KEYS, DeedId, Fate, Journal, LOCK_MS, Queue, What};

/// What an actor does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// Pushes to all queues; in so many of a thousand cases to the quiet one.
    Producer(u64),
    /// Waits for the elements of a queue.
    Consumer(Queue),
    /// Publishes, and changes keys of which subscribers are notified.
    Publisher,
    /// Listens to all of that.
    Subscriber,
    /// Changes the keys that are cached.
    Writer,
    /// Caches them. It listens as well: messages show how far in the log its connection is.
    Tracker,
    /// Creates a feed, and changes the keys under it.
    Editor,
    /// Follows that feed from one node to the next.
    Follower,
    /// Fills the memory with keys that may be evicted, and takes a lock that may not.
    Hoarder,
    /// Takes native locks in all their ways, uses them, and gives them back or forgets them.
    Contender,
    /// Runs scripts.
    Scripter,
    /// Repeats exactly-once calls until they are answered.
    Repeater,
    /// Sends calls whose serials have gaps, repeats them, and gives some up.
    Caller,
    /// Follows the stream of its session, takes locks with limits, and commits sections.
    Holder,
    /// Changes and reads shared objects.
    Sharer,
    /// Sends transactions on etcd keys, keeps leases, and compacts.
    EtcdWriter,
    /// Reads etcd keys, and follows their changes.
    EtcdFollower,
    /// At the end feeds all who wait, empties the queues, and has the last word.
    Closer,
}

impl Role {
    /// Those that use queues.
    #[must_use]
    pub fn of_queues(quiet_per_mille: u64) -> Vec<Self> {
        let queues = [Queue::ALL, Queue::ALL].concat().into_iter().chain([Queue::Quiet]);
        queues.map(Self::Consumer).chain([Self::Producer(quiet_per_mille); 2]).collect()
    }

    /// Those that use locks, sessions and scripts.
    #[must_use]
    pub fn of_locks() -> Vec<Self> {
        [&[Self::Contender; 6][..], &[Self::Scripter], &[Self::Repeater; 2]].concat()
    }

    /// The roles that use the protocol of the lock libraries.
    #[must_use]
    pub fn of_sessions() -> Vec<Self> {
        [&[Self::Holder; 4][..], &[Self::Caller]].concat()
    }

    /// Those that use messages and caches.
    #[must_use]
    pub fn of_messages() -> Vec<Self> {
        [[Self::Publisher, Self::Subscriber, Self::Writer, Self::Tracker]; 2].concat()
    }
}

/// How far the closer is.
#[derive(Debug, Default)]
pub(super) struct Closing {
    stage: Stage,
    /// What it has asked for last.
    asked: Vec<DeedId>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Stage {
    /// Others are not done; whoever waits gets an element.
    #[default]
    Feeding,
    /// Each queue gets one more, which a wait that should have been forgotten would take.
    Baiting,
    Draining,
    /// The last word is on its way.
    Speaking,
}

/// Elements that the closer asks each queue for at once.
const DRAINED_AT_ONCE: usize = 16;

/// The keys that a hoarder chooses from, and the length of what it writes.
const HOARDED_KEYS: u64 = 64;
const HOARDED_BYTES: usize = 8000;

/// Cached keys have a database of their own, which can be flushed.
const SELECT_CACHED: &str = "SELECT 9";
const CREATE_GROUP: &str = "XGROUP CREATE qs g 0 MKSTREAM";

/// A write that only takes what is sent with it into the log.
const ANY_WRITE: &str = "INCR n";

impl Actor {
    /// The first commands of a connection.
    pub(super) fn greet(&mut self) {
        if self.role == Role::Caller {
            return self.ask("HELLO 3 IDENTIFY caller", Expected::Call(CallRequest::Hello));
        }
        let is_resp3 = matches!(self.role, Role::Tracker | Role::Follower | Role::Sharer)
            || self.role == Role::Holder
            || self.random.chance(500);
        self.ask(if is_resp3 { "HELLO 3" } else { "PING" }, Expected::Aside);
        let tracking = self.random.pick(&["ON", "ON", "ON BCAST PREFIX k"]);
        let policy = self.random.pick(&["ttl", "random", "lru", "lfu"]);
        let commands: &[&str] = match self.role {
            Role::Consumer(Queue::Stream) => &[CREATE_GROUP],
            Role::Publisher => &["CONFIG SET notify-keyspace-events K$ hz 20"],
            Role::Writer => &[SELECT_CACHED],
            Role::Tracker => &[SELECT_CACHED, &format!("CLIENT TRACKING {tracking}")],
            Role::Editor | Role::Follower => &[SELECT_FED, &self.feed_creation()],
            Role::Hoarder => &[&format!("CONFIG SET maxmemory-policy volatile-{policy}")],
            Role::Sharer => &[SELECT_SHARED],
            Role::Closer => &[CREATE_GROUP],
            Role::Producer(_)
            | Role::Consumer(_)
            | Role::Subscriber
            | Role::Contender
            | Role::Repeater
            | Role::Caller
            | Role::Holder
            | Role::EtcdWriter
            | Role::EtcdFollower
            | Role::Scripter => &[],
        };
        commands.iter().for_each(|command| self.ask(command, Expected::Aside));
        if matches!(self.role, Role::Subscriber | Role::Tracker) {
            let plain = self.random.pick(&["SUBSCRIBE news", "PSUBSCRIBE ne?s"]);
            if self.random.chance(300) {
                self.transact(plain, Expected::Subscribed);
            } else {
                self.ask(plain, Expected::Subscribed);
            }
            for command in ["SSUBSCRIBE news", "PSUBSCRIBE __keyspace@0__:#*"] {
                self.ask(command, Expected::Subscribed);
            }
        }
    }

    /// The next commands, if any.
    pub(super) fn act(&mut self, now_ns: u64, journal: &mut Journal) {
        let several = 0..self.random.pick(&[1, 1, 1, 2, 3]);
        match self.role {
            Role::Producer(quiet) => several.for_each(|_| {
                let others = self.random.pick(&[Queue::Busy, Queue::Ranked, Queue::Stream]);
                let queue = if self.random.chance(quiet) { Queue::Quiet } else { others };
                self.push(queue, now_ns, journal);
            }),
            Role::Consumer(queue) => self.consume(queue, now_ns, journal),
            Role::Publisher => several.for_each(|_| self.announce(now_ns, journal)),
            Role::Subscriber => {}
            Role::Writer => self.write(now_ns, journal),
            Role::Tracker => self.read(),
            Role::Editor => several.for_each(|_| self.edit(now_ns, journal)),
            Role::Follower => self.follow(now_ns),
            Role::Hoarder => self.hoard(now_ns, journal),
            Role::Contender => self.contend(now_ns, journal),
            Role::Scripter => self.run_script(now_ns, journal),
            Role::Repeater => self.repeat(now_ns),
            Role::Caller => self.call(now_ns),
            Role::Holder => self.hold(now_ns, &mut journal.holders),
            Role::Sharer => self.share(journal),
            Role::EtcdWriter => several.for_each(|_| self.call_etcd(now_ns, &mut journal.etcd)),
            Role::EtcdFollower => self.call_etcd(now_ns, &mut journal.etcd),
            Role::Closer => self.close(now_ns, journal),
        }
    }

    fn push(&mut self, queue: Queue, now_ns: u64, journal: &mut Journal) {
        let (id, key) = (self.begin(What::Push(queue), now_ns, journal), key_of(queue));
        let command = match queue {
            Queue::Busy | Queue::Quiet => format!("RPUSH {key} {id}"),
            Queue::Ranked => format!("ZADD {key} {} {id}", id.0),
            Queue::Stream => format!("XADD {key} * f {id}"),
        };
        self.ask(&command, Expected::Made(id));
    }

    /// Waits for an element, and sometimes for a second one in the same pipeline (B4).
    fn consume(&mut self, queue: Queue, now_ns: u64, journal: &mut Journal) {
        let (id, command, is_short) = self.blocking_pop(queue, now_ns, journal);
        let second = self.random.chance(200).then(|| self.blocking_pop(queue, now_ns, journal));
        // Until this is answered the actor is not sure to have reached its node.
        if journal.hides_places {
            // The list does not tell which of two pops waits.
            let name = if second.is_some() { "both".to_owned() } else { id.to_string() };
            self.ask(&format!("CLIENT SETNAME {name}"), Expected::Aside);
            self.ask("CLIENT LIST", Expected::Clients);
        } else if is_short {
            self.ask(ANY_WRITE, Expected::Placed(id));
        } else {
            self.ask("PING", Expected::Aside);
        }
        self.ask(&command, Expected::Found(id));
        if let Some((id, command, _)) = second {
            self.ask(&command, Expected::Found(id));
        }
    }

    /// A new deed, its command, and whether that is short.
    fn blocking_pop(
        &mut self,
        queue: Queue,
        now_ns: u64,
        journal: &mut Journal,
    ) -> (DeedId, String, bool) {
        let timeout_ms = self.random.pick(&[0, 0, 0, 20, 300, 1500]);
        let is_both = queue == Queue::Busy && self.random.chance(200);
        let queues = if is_both { &[Queue::Quiet, Queue::Busy] } else { queue.alone() };
        let id = self.begin(What::Pop { queues, timeout_ms: Some(timeout_ms) }, now_ns, journal);
        let (key, seconds) =
            (key_of(queue), format!("{}.{:02}", timeout_ms / 1000, timeout_ms % 1000 / 10));
        // Only a short command is sure to be in one proposal with the write before it.
        let (command, is_short) = match queue {
            Queue::Stream => {
                let options = format!("COUNT 1 BLOCK {timeout_ms} STREAMS {key} >");
                (format!("XREADGROUP GROUP g a{} {options}", self.number), false)
            }
            Queue::Ranked => (format!("BZPOPMIN {key} {seconds}"), true),
            _ if is_both => (format!("BLMPOP {seconds} 2 qq {key} LEFT"), false),
            Queue::Busy | Queue::Quiet => (format!("BLPOP {key} {seconds}"), true),
        };
        (id, command, is_short)
    }

    fn announce(&mut self, now_ns: u64, journal: &mut Journal) {
        let id = self.begin(What::Announce, now_ns, journal);
        let command = match self.random.below(5) {
            0 => format!("SPUBLISH news {id}"),
            1 => format!("SET {id} x PX 50"),
            2 => return self.transact(&format!("PUBLISH news {id}"), Expected::Made(id)),
            _ => format!("PUBLISH news {id}"),
        };
        self.ask(&command, Expected::Made(id));
    }

    fn write(&mut self, now_ns: u64, journal: &mut Journal) {
        let key = self.random.index(CACHED_KEYS);
        let id = self.begin(What::Witness(key), now_ns, journal);
        match self.random.below(20) {
            0 => self.ask("FLUSHDB", Expected::Removed(id)),
            1..3 => self.ask(&format!("DEL k{key}"), Expected::Removed(id)),
            3..9 => self.transact(&format!("GET k{key}"), Expected::Found(id)),
            9..15 => {
                let ms = self.random.between(20, 400);
                self.ask(&format!("SET k{key} {id} PX {ms}"), Expected::Made(id));
            }
            _ => self.ask(&format!("SET k{key} {id}"), Expected::Made(id)),
        }
    }

    /// Reads a key that is not cached: beside the log, or in it.
    fn read(&mut self) {
        let key = self.random.index(CACHED_KEYS);
        if self.connection.is_cached[key] {
            return;
        }
        let (command, value) = (format!("GET k{key}"), Expected::Value(key));
        match self.random.below(3) {
            0 => self.transact(&command, value),
            1 => {
                self.ask(ANY_WRITE, Expected::Aside);
                self.ask(&command, value);
                self.ask(ANY_WRITE, Expected::Aside);
            }
            _ => self.ask(&command, value),
        }
    }

    fn hoard(&mut self, now_ns: u64, journal: &mut Journal) {
        // Seldom, because an attempt is a use: the lock has to become the coldest key.
        if self.random.chance(300) {
            let id = self.begin(What::Lock, now_ns, journal);
            self.ask(&format!("SET held {id} NX PX {LOCK_MS}"), Expected::Made(id));
        }
        let [read, written @ ..] = [0; 5].map(|_| self.random.below(HOARDED_KEYS));
        self.ask(&format!("TOUCH hoard{read}"), Expected::Aside);
        // They are due after the lock, which would be the first to go.
        let value = "x".repeat(HOARDED_BYTES);
        for key in written {
            self.ask(&format!("SET hoard{key} {value} PX {}", 2 * LOCK_MS), Expected::Aside);
        }
    }

    /// Asks for a command in a transaction that goes through the log. Its node may have a part in
    /// it too, and may have to wait for that.
    fn transact(&mut self, command: &str, expected: Expected) {
        let beside = self.random.pick(&[ANY_WRITE, ANY_WRITE, "CLIENT GETNAME", "WAIT 9 0"]);
        for command in ["MULTI", beside, command] {
            self.ask(command, Expected::Aside);
        }
        self.ask("EXEC", expected);
    }

    fn close(&mut self, now_ns: u64, journal: &mut Journal) {
        let Closing { stage, asked } = std::mem::take(&mut self.closing);
        let are_done = asked.iter().all(|id| journal.deed(*id).is_done());
        let are_nil = asked.iter().all(|id| journal.deed(*id).fate == Fate::Done(None));
        self.closing.stage = match stage {
            Stage::Feeding if journal.open.is_empty() => Stage::Baiting,
            Stage::Baiting if are_done => Stage::Draining,
            Stage::Draining if are_nil => Stage::Speaking,
            Stage::Speaking if are_done => {
                journal.last_word = journal.last_word.or(asked.last().copied());
                self.closing.stage = stage;
                return;
            }
            Stage::Feeding | Stage::Baiting | Stage::Draining | Stage::Speaking => stage,
        };
        let first = journal.deeds.len();
        match self.closing.stage {
            Stage::Feeding => {
                let open = journal.open.iter().map(|id| journal.deed(*id).what);
                let wanted = open.filter_map(|what| {
                    if let What::Pop { queues, .. } = what { queues.last().copied() } else { None }
                });
                let mut wanted: Vec<Queue> = wanted.collect();
                wanted.sort_unstable();
                wanted.dedup();
                wanted.into_iter().for_each(|queue| self.push(queue, now_ns, journal));
            }
            Stage::Baiting => Queue::ALL.into_iter().for_each(|it| self.push(it, now_ns, journal)),
            Stage::Draining => {
                let queues = Queue::ALL.repeat(DRAINED_AT_ONCE).into_iter();
                queues.for_each(|queue| self.pop(queue, now_ns, journal));
            }
            Stage::Speaking => {
                let id = self.begin(What::Announce, now_ns, journal);
                self.ask(&format!("PUBLISH news {id}"), Expected::Made(id));
            }
        }
        self.closing.asked = (first..journal.deeds.len()).map(DeedId).collect();
    }

    /// Takes an element if there is one.
    fn pop(&mut self, queue: Queue, now_ns: u64, journal: &mut Journal) {
        let what = What::Pop { queues: queue.alone(), timeout_ms: None };
        let (id, key) = (self.begin(what, now_ns, journal), key_of(queue));
        let command = match queue {
            Queue::Busy | Queue::Quiet => format!("LPOP {key}"),
            Queue::Ranked => format!("ZPOPMIN {key}"),
            Queue::Stream => format!("XREADGROUP GROUP g closer COUNT 1 STREAMS {key} >"),
        };
        self.ask(&command, Expected::Found(id));
    }
}

const fn key_of(queue: Queue) -> &'static str {
    match queue {
        Queue::Busy => "qb",
        Queue::Quiet => "qq",
        Queue::Ranked => "qr",
        Queue::Stream => "qs",
    }
}
