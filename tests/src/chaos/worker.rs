//! A client that asks for many things at once and notes what becomes of each.

use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use warlock_checkers::forms::ELEMENT_LENGTH;
use warlock_resp::Value;
use warlock_support::client::Fate;

use super::endpoints::{Connection, Endpoints};
use super::keys::{Keys, look_at};
use super::meter::Meter;
use super::random::Random;
use super::record::{Ask, Record};

/// Most commands in one pipeline.
const DEPTH_MAX: u64 = 24;
/// The same for a client that stays with one node.
const READS_MAX: u64 = 4;
/// Pause after a refusal, so that clients do not take the processor from an election.
const PAUSE: Duration = Duration::from_millis(20);
/// In so many of a hundred cases a client goes to another node though it need not.
const MOVE_PERCENT: u64 = 2;

/// A connection to some node, and to another one when that fails.
#[derive(Debug)]
pub(super) struct Caller {
    number: u32,
    nodes: Endpoints,
    position: usize,
    /// It never goes to another node.
    stays: bool,
    client: Option<Connection>,
    meter: Arc<Meter>,
}

/// One client of the load.
#[derive(Debug)]
pub(super) struct Worker {
    caller: Caller,
    keys: Arc<Keys>,
    random: Random,
    written: u64,
    /// Operations in a second.
    rate: u64,
}

impl Caller {
    /// Client `number`, which begins with the node that comes at that position.
    pub(super) fn new(number: u32, nodes: Endpoints, meter: Arc<Meter>) -> Self {
        let position = usize::try_from(number).expect("few clients");
        Self { number, nodes, position, stays: false, client: None, meter }
    }

    /// The same client, which stays with its first node. As a worker it only reads: no write holds
    /// it up, so it goes on asking a holder that is cut off.
    pub(super) fn staying(self) -> Self {
        Self { stays: true, ..self }
    }

    /// Asks for all of this in one pipeline, each of a key with its name. Nothing if no node
    /// accepts a connection.
    pub(super) fn ask(&mut self, asks: Vec<(usize, String, Ask)>) -> Option<Vec<Record>> {
        let mut connection = self.connect()?;
        // Some requests are a transaction, of which the last reply counts.
        let requests = asks.iter().map(|(_, key, ask)| ask.requests(key));
        let requests: Vec<Vec<Vec<String>>> = requests.collect();
        let commands = requests.concat();
        let node = u16::try_from(self.place() + 1).expect("at most 7 nodes");
        let invoked_ns = self.meter.now_ns();
        let fates = connection.fates(&commands, || self.meter.now_ns());
        let client = self.number;
        let mut fates = fates.into_iter();
        let last = requests.iter().map(|it| fates.nth(it.len() - 1).expect("one for each"));
        let records = asks.into_iter().zip(last).map(|((key, name, ask), (fate, responded_ns))| {
            let fate = ask.fate(&name, fate);
            Record { client, node, invoked_ns, responded_ns, key, ask, fate }
        });
        let records: Vec<Record> = records.collect();
        if records.iter().any(|record| !matches!(record.fate, Fate::Done(_))) {
            // A late reply to one command must never be taken for that to another.
            self.leave();
            thread::park_timeout(PAUSE);
        } else {
            self.client = Some(connection);
        }
        self.meter.note(&records);
        Some(records)
    }

    /// Goes on with another node.
    pub(super) fn leave(&mut self) {
        self.client = None;
        self.position += usize::from(!self.stays);
    }

    /// Connects if there is no connection, and makes sure that the node answers at all, so that
    /// few operations are lost to one that stands still.
    fn connect(&mut self) -> Option<Connection> {
        let client = self.client.take().or_else(|| self.greet());
        if client.is_none() {
            self.leave();
            thread::park_timeout(PAUSE);
        }
        client
    }

    fn place(&self) -> usize {
        self.position % self.nodes.addresses().len()
    }

    /// Every other client speaks RESP3.
    fn greet(&self) -> Option<Connection> {
        let mut client = self.nodes.connect(self.place()).ok()?;
        let greeting: &[&str] = if self.number % 2 == 1 { &["HELLO", "3"] } else { &["PING"] };
        match client.call(greeting) {
            Ok(Value::Error(_)) | Err(_) => None,
            Ok(_) => Some(client),
        }
    }
}

impl Worker {
    /// Client `number` of a run.
    pub(super) fn new(caller: Caller, keys: Arc<Keys>, seed: u64, rate: u64) -> Self {
        let random = Random::new(seed, 1000 + u64::from(caller.number));
        Self { caller, keys, random, written: 0, rate }
    }

    /// Asks until the run is over.
    pub(super) fn run(mut self) {
        let mut due = Instant::now();
        while !self.caller.meter.is_over() {
            let asked = self.step();
            // A client that was held up does not make up for it.
            due = (due + Duration::from_secs(asked) / u32::try_from(self.rate).unwrap_or(u32::MAX))
                .max(Instant::now() - PAUSE);
            thread::park_timeout(due.saturating_duration_since(Instant::now()));
        }
    }

    /// One pipeline; how many operations it had.
    fn step(&mut self) -> u64 {
        let generation = self.keys.current();
        let only_reads = self.caller.stays;
        let depth = self.random.within(1, if only_reads { READS_MAX } else { DEPTH_MAX });
        let asks = (0..depth).map(|_| {
            self.written += 1;
            let value = format!("v{:03}.{:07}", self.caller.number, self.written);
            assert!(value.len() == ELEMENT_LENGTH, "{value} is as long as all others");
            let (key, ask) = generation.draw(&mut self.random, value);
            (key, generation.name(key), if only_reads { look_at(key) } else { ask })
        });
        if let Some(records) = self.caller.ask(asks.collect()) {
            generation.note(records);
        }
        if self.random.percent(MOVE_PERCENT) {
            self.caller.leave();
        }
        depth
    }
}
