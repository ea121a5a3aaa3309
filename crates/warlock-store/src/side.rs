//! The back end `redis`: a real Redis or Valkey beside the node holds the keys and executes the
//! commands on them.
//!
//! That *side server* is a cache of snapshot and log, and is trusted with nothing. It is filled
//! anew at each start, and each exchange with it proves that nobody else has changed it; if that
//! fails, the node [gives up](SideFault) and starts again. Locks, sessions, scripts, subscriptions
//! and parked clients stay in this store.
//!
//! *Expiry.* The side server never lets a key expire by its own clock: its deadlines are those of
//! the log, [`FAR_MS`] later. So it still knows best which commands keep, move or clear one. Each
//! volatile key has a *shadow* here, an empty string with the true deadline; when that is due, a
//! batch removes the key.

mod catalog;
mod line;
mod runs;

use std::fmt::{self, Debug};
use std::io::{self, Read};
use std::sync::{Arc, Weak};

use parking_lot::{ArcMutexGuard, Mutex, MutexGuard, RawMutex};
use warlock_resp::{Frames, Protocol};

pub(crate) use self::catalog::Catalog;
pub(crate) use self::line::{Answers, Exchange, integer};
pub(crate) use self::runs::{Passing, Run, deadline_of};

use self::line::{Line, field};
use crate::limits::DATABASES;

/// A connection with a side server that speaks RESP2, has 17 databases, and saves or evicts nothing
/// by itself. Every call may wait for as long as the server does not answer.
pub trait SideServer: Debug + Send {
    /// Sends requests, and returns the next `count` replies.
    ///
    /// # Errors
    /// The connection is of no use any more.
    fn ask(&mut self, requests: &[u8], count: usize) -> io::Result<Vec<u8>>;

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

/// Why a node cannot go on with its side server. Nothing of the step at hand was acknowledged.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum SideFault {
    /// What it holds is unknown. A new start of the node puts that right.
    Lost(String),
    /// It cannot do what the log asks for, until an operator has seen to it.
    Unfit(String),
}

/// A side server in use.
#[derive(Debug)]
pub struct Side {
    pub(crate) catalog: Catalog,
    /// Held by the applier for a batch, and by others for an exchange: nobody sees half a step.
    gate: Arc<Mutex<()>>,
    line: Mutex<Line>,
    /// To be done before the next exchange, in this order. Who asks for them must not wait.
    chores: Mutex<Vec<Chore>>,
    pub(crate) census: Mutex<Census>,
    give_up: fn(SideFault) -> !,
}

#[derive(Debug)]
enum Chore {
    Empty,
    Load(Vec<Vec<u8>>),
    Save(Weak<Mutex<Option<Saved>>>),
}

/// What the side server held when it was last [inspected](Side::inspect).
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Census {
    pub(crate) used_bytes: u64,
    pub(crate) keys: [u64; DATABASES],
}

impl Side {
    /// Finds out what `server` can do. `give_up` is called on any thread, and ends the node.
    ///
    /// # Errors
    /// The server does not say that.
    pub fn open(mut server: Box<dyn SideServer>, give_up: fn(SideFault) -> !) -> io::Result<Self> {
        Ok(Self {
            catalog: Catalog::ask(&mut *server)?,
            gate: Arc::default(),
            line: Mutex::new(Line::new(server)),
            chores: Mutex::default(),
            census: Mutex::default(),
            give_up,
        })
    }

    /// `redis`, and `+` with the name of each module. It is the same on all nodes of a cluster.
    #[must_use]
    pub const fn name(&self) -> &'static str {
        self.catalog.name
    }

    /// Looks whether the server is as it was left, and how much it holds. To be called a few times
    /// a second, so that an idle node notices what a busy one would.
    pub fn inspect(&self) {
        let mut exchange = Exchange::default();
        for section in ["memory", "keyspace"] {
            exchange.push(0, Protocol::Resp2, [b"INFO", section.as_bytes()].into_iter());
        }
        let answers = self.read(exchange);
        let [memory, keyspace] = [0, 1].map(|index| Frames::body(answers.get(index)));
        if field(memory, "maxmemory:") != Some(0) {
            self.give_up(SideFault::Lost("somebody has set maxmemory".to_owned()));
        }
        *self.census.lock() = Census {
            used_bytes: field(memory, "used_memory:").unwrap_or(0),
            keys: std::array::from_fn(|db| field(keyspace, &format!("db{db}:keys=")).unwrap_or(0)),
        };
    }

    fn close_gate(&self) -> ClosedGate {
        ClosedGate(self.gate.lock_arc())
    }

    /// Has commands executed that change nothing, between two batches.
    pub(crate) fn read(&self, exchange: Exchange) -> Answers {
        let gate = self.close_gate();
        let answers = self.execute(exchange);
        gate.open();
        answers
    }

    /// Has commands executed as one transaction, for who has closed the gate.
    pub(crate) fn execute(&self, exchange: Exchange) -> Answers {
        self.or_give_up(self.line().transact(exchange))
    }

    pub(crate) fn empty(&self) {
        self.chores.lock().push(Chore::Empty);
    }

    pub(crate) fn load(&self, rdb: Vec<Vec<u8>>) {
        self.chores.lock().push(Chore::Load(rdb));
    }

    /// The data as it is now.
    pub(crate) fn save(self: &Arc<Self>) -> Saving {
        let saved = Arc::default();
        self.chores.lock().push(Chore::Save(Arc::downgrade(&saved)));
        Saving { side: Arc::clone(self), saved }
    }

    pub(crate) fn give_up(&self, fault: SideFault) -> ! {
        (self.give_up)(fault)
    }

    /// The connection, when the chores are done.
    fn line(&self) -> MutexGuard<'_, Line> {
        let mut line = self.line.lock();
        let chores = std::mem::take(&mut *self.chores.lock());
        for chore in chores {
            self.or_give_up(match chore {
                Chore::Empty => line.empty(),
                Chore::Load(rdb) => line.load(&rdb),
                Chore::Save(wanted) => wanted.upgrade().map_or(Ok(()), |saved| {
                    line.save().map(|rdb| *saved.lock() = Some(Saved(rdb)))
                }),
            });
        }
        line
    }

    fn or_give_up<T>(&self, result: io::Result<T>) -> T {
        result.unwrap_or_else(|error| match error.kind() == io::ErrorKind::Unsupported {
            true => self.give_up(SideFault::Unfit(error.to_string())),
            false => self.give_up(SideFault::Lost(error.to_string())),
        })
    }
}

/// Keeps all others from the side server.
struct ClosedGate(ArcMutexGuard<RawMutex, ()>);

impl ClosedGate {
    /// Who has waited comes next: neither reads nor batches starve the others.
    fn open(self) {
        ArcMutexGuard::unlock_fair(self.0);
    }
}

impl Debug for ClosedGate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ClosedGate")
    }
}

/// The data of a side server on its way into a snapshot.
#[derive(Debug)]
pub(crate) struct Saving {
    side: Arc<Side>,
    saved: Arc<Mutex<Option<Saved>>>,
}

struct Saved(io::Result<Box<dyn Read + Send>>);

impl Saving {
    /// Appends so many bytes of the RDB, or those that are left; says how many.
    pub(crate) fn read(&self, most: usize, out: &mut Vec<u8>) -> io::Result<usize> {
        if self.saved.lock().is_none() {
            drop(self.side.line());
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

/// By how much the deadlines of a side server are later than those of the log: 35,000 years.
pub(crate) const FAR_MS: u64 = 1 << 50;
