//! The connection to a backing Redis, which holds the keys and executes the commands on them.
//!
//! The backing Redis is an untrusted cache of the snapshot and the log. It is refilled at every
//! start, and each exchange proves that no other client has changed it. If that fails, the node
//! [stops](RedisFault) and restarts. Locks, sessions, scripts, subscriptions and blocked clients
//! stay in this store.

pub mod cursors;
pub mod delimiters;
pub mod exchange;

use std::fmt::{self, Debug};
use std::io::{self, Read};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::{ArcMutexGuard, Mutex, MutexGuard, RawMutex};
use warlock_resp::{Frames, Protocol};

use self::cursors::CursorTag;
use self::exchange::{Answers, Exchange, Line, encode, field, unexpected};
use crate::base::limits::DATABASES;

/// A connection with a backing Redis that speaks RESP2, has 17 databases, and saves or evicts
/// nothing by itself. Every call may wait for as long as the server does not answer.
pub trait RedisConnection: Debug + Send {
    /// Sends requests, and returns the next `count` replies.
    ///
    /// # Errors
    /// The connection is of no use any more.
    fn ask(&mut self, requests: &[u8], count: usize) -> io::Result<Vec<u8>>;

    /// Sends `count` requests, and reads until `is_complete` holds for all bytes received so far.
    /// Those need not be valid replies. The default is for a server that replies once to each
    /// request.
    ///
    /// # Errors
    /// The connection is of no use any more, or `is_complete` has failed.
    fn ask_until(
        &mut self,
        requests: &[u8],
        count: usize,
        _is_complete: &mut dyn FnMut(&[u8]) -> io::Result<bool>,
    ) -> io::Result<Vec<u8>> {
        self.ask(requests, count)
    }

    /// The data as it is when this returns, in the RDB format.
    ///
    /// # Errors
    /// There is no snapshot this time.
    fn save(&mut self) -> io::Result<Box<dyn Read + Send>>;

    /// Replaces the data by the RDB that these are the parts of, and leaves the server a replica,
    /// which nobody can write to.
    ///
    /// # Errors
    /// The server may hold anything. [`Unsupported`](io::ErrorKind::Unsupported) if it would fail
    /// again.
    fn load(&mut self, rdb: &[Vec<u8>]) -> io::Result<()>;
}

/// Why a node cannot go on with its backing Redis. Nothing of the step at hand was acknowledged.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RedisFault {
    /// Its contents are unknown. Restarting the node refills it.
    Lost(String),
    /// It cannot execute the log until an operator intervenes. The text gives the remedy.
    Unfit(String),
}

/// A backing Redis, shared by the applier and the readers.
#[derive(Debug)]
pub struct BackingRedis {
    /// Held by the applier for a batch, and by others for an exchange: nobody sees half a step.
    gate: Arc<Mutex<()>>,
    line: Mutex<Line>,
    /// To be done before the next exchange, in this order, because their callers must not wait.
    tasks: Mutex<Vec<Task>>,
    pub usage: Mutex<Usage>,
    /// The growth that the state had counted after the last batch.
    pub growth: Mutex<Growth>,
    pub cursor_tag: CursorTag,
    /// Counts the starts and the ends of inspections, so it is odd during one.
    inspections: AtomicU64,
    give_up: fn(RedisFault) -> !,
}

#[derive(Debug)]
enum Task {
    Empty,
    Load(Vec<Vec<u8>>),
    Save(Weak<Mutex<Option<Saved>>>),
}

/// What the backing Redis held when it was last [inspected](BackingRedis::inspect).
#[derive(Clone, Copy, Debug, Default)]
pub struct Usage {
    pub used_bytes: u64,
    pub keys: [u64; DATABASES],
    /// `used_bytes` includes the effect of this growth.
    pub growth: Growth,
}

/// What the writes of the log may have added to a backing Redis. Both counters only rise.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Growth {
    /// An estimate from the arguments of the writes.
    pub bytes: u64,
    /// The number of writes that store what other keys hold, such as `COPY`.
    pub copies: u64,
}

impl Growth {
    /// What was added after `earlier`, unless that is ahead.
    pub fn since(self, earlier: Self) -> Option<Self> {
        let bytes = self.bytes.checked_sub(earlier.bytes)?;
        Some(Self { bytes, copies: self.copies.checked_sub(earlier.copies)? })
    }
}

impl BackingRedis {
    pub fn open(
        mut server: Box<dyn RedisConnection>,
        give_up: fn(RedisFault) -> !,
    ) -> io::Result<Self> {
        let mut request = Vec::new();
        encode(&["INFO server"], &mut request);
        let info = server.ask(&request, 1)?;
        let run_id = info.split(|byte| *byte == b'\n').find(|line| line.starts_with(b"run_id:"));
        let run_id = run_id.ok_or_else(|| unexpected(&info))?;
        Ok(Self {
            gate: Arc::default(),
            line: Mutex::new(Line::new(server, run_id)),
            tasks: Mutex::default(),
            usage: Mutex::default(),
            growth: Mutex::default(),
            cursor_tag: CursorTag::of(run_id),
            inspections: AtomicU64::new(0),
            give_up,
        })
    }

    /// A number that identifies the [inspection](Self::inspect) under way, if there is one.
    pub fn pending_inspection(&self) -> Option<u64> {
        Some(self.inspections.load(Ordering::Relaxed)).filter(|count| count % 2 == 1)
    }

    /// Whether any thread waits for the server now.
    pub fn is_awaited(&self) -> bool {
        self.line.is_locked()
    }

    /// Checks that the server is as it was left, and records its usage.
    pub fn inspect(&self) {
        let mut exchange = Exchange::default();
        for section in ["memory", "keyspace"] {
            exchange.push(0, Protocol::Resp2, [b"INFO", section.as_bytes()].into_iter());
        }
        self.inspections.fetch_add(1, Ordering::Relaxed);
        // The gate stays closed, so that this usage cannot replace that of a later batch.
        let gate = self.close_gate();
        let (answers, growth) = (self.execute(exchange), *self.growth.lock());
        self.inspections.fetch_add(1, Ordering::Relaxed);
        let [memory, keyspace] = [0, 1].map(|index| Frames::body(answers.get(index)));
        if field(memory, "maxmemory:") != Some(0) {
            self.give_up(RedisFault::Lost("maxmemory was set on the backing Redis".to_owned()));
        }
        *self.usage.lock() = Usage {
            used_bytes: field(memory, "used_memory:").unwrap_or(0),
            keys: std::array::from_fn(|db| field(keyspace, &format!("db{db}:keys=")).unwrap_or(0)),
            growth,
        };
        gate.open();
    }

    /// Records the present size of the server. The caller has closed the gate.
    pub fn measure(&self) {
        let mut exchange = Exchange::default();
        exchange.push_plain(0, &[b"INFO", b"memory"]);
        let (answers, growth) = (self.execute(exchange), *self.growth.lock());
        let used_bytes = field(Frames::body(answers.get(0)), "used_memory:").unwrap_or(0);
        let mut usage = self.usage.lock();
        *usage = Usage { used_bytes, growth, ..*usage };
    }

    pub fn close_gate(&self) -> ClosedGate {
        ClosedGate(self.gate.lock_arc())
    }

    /// Has commands executed that change nothing, between two batches.
    pub fn read(&self, exchange: Exchange) -> Answers {
        let gate = self.close_gate();
        let answers = self.execute(exchange);
        gate.open();
        answers
    }

    /// Has commands executed as one transaction, for who has closed the gate.
    pub fn execute(&self, exchange: Exchange) -> Answers {
        self.or_give_up(self.line().transact(exchange))
    }

    pub fn empty(&self) {
        self.tasks.lock().push(Task::Empty);
    }

    pub fn load(&self, rdb: Vec<Vec<u8>>) {
        self.tasks.lock().push(Task::Load(rdb));
    }

    /// The data as it is now.
    pub fn save(self: &Arc<Self>) -> Saving {
        let saved = Arc::default();
        self.tasks.lock().push(Task::Save(Arc::downgrade(&saved)));
        Saving { redis: Arc::clone(self), saved }
    }

    pub fn give_up(&self, fault: RedisFault) -> ! {
        (self.give_up)(fault)
    }

    /// The connection, when the chores are done.
    fn line(&self) -> MutexGuard<'_, Line> {
        let mut line = self.line.lock();
        let tasks = std::mem::take(&mut *self.tasks.lock());
        for task in tasks {
            self.or_give_up(match task {
                Task::Empty => line.empty(),
                Task::Load(rdb) => line.load(&rdb),
                Task::Save(wanted) => wanted.upgrade().map_or(Ok(()), |saved| {
                    line.save().map(|rdb| *saved.lock() = Some(Saved(rdb)))
                }),
            });
        }
        line
    }

    fn or_give_up<T>(&self, result: io::Result<T>) -> T {
        result.unwrap_or_else(|error| match error.kind() == io::ErrorKind::Unsupported {
            true => self.give_up(RedisFault::Unfit(error.to_string())),
            false => self.give_up(RedisFault::Lost(error.to_string())),
        })
    }
}

/// Exclusive access to the backing Redis.
pub struct ClosedGate(ArcMutexGuard<RawMutex, ()>);

impl ClosedGate {
    /// Unlocks fairly, so that neither reads nor batches starve the others.
    pub fn open(self) {
        ArcMutexGuard::unlock_fair(self.0);
    }
}

impl Debug for ClosedGate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ClosedGate")
    }
}

/// The RDB of a backing Redis, while a snapshot reads it.
#[derive(Debug)]
pub struct Saving {
    redis: Arc<BackingRedis>,
    saved: Arc<Mutex<Option<Saved>>>,
}

struct Saved(io::Result<Box<dyn Read + Send>>);

impl Saving {
    /// Appends so many bytes of the RDB, or those that are left; says how many.
    pub fn read(&self, most: usize, out: &mut Vec<u8>) -> io::Result<usize> {
        if self.saved.lock().is_none() {
            drop(self.redis.line());
        }
        match &mut self.saved.lock().as_mut().expect("the chores are done").0 {
            Ok(rdb) => rdb.take(most as u64).read_to_end(out),
            Err(error) => Err(io::Error::other(error.to_string())),
        }
    }
}

impl Debug for Saved {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Saved").field(&self.0.as_ref().err()).finish()
    }
}
