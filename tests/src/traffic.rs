//! Writers whose outcome the checkers judge: what was acknowledged must stay, what was refused must
//! never appear, and nothing is executed twice.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use warlock_checkers::check::{durability, reply_class, single_application};
use warlock_checkers::history::{ClientId, Command, FinalState, History, Outcome, Reply};
use warlock_paxos::NodeId;
use warlock_resp::Value;
use warlock_support::client::{Client, Fate, text};

use crate::wait::{PATIENCE, eventually};

/// A writer gives a node this long; a node that is cut off says nothing at all.
const WRITER_TIMEOUT: Duration = Duration::from_secs(7);
/// Pause after a refusal, so that writers do not take the processor from an election.
const PAUSE: Duration = Duration::from_millis(5);
/// Keys that one pipeline asks for.
const CHUNK: usize = 500;

/// Writers that write unique values through all nodes and note what became of each.
#[derive(Debug)]
pub struct Traffic {
    stop: Arc<AtomicBool>,
    acknowledged: Arc<AtomicU64>,
    writers: Vec<JoinHandle<Vec<Entry>>>,
}

/// One write and its outcome.
#[derive(Debug)]
struct Entry {
    key: String,
    /// `None` for an increment.
    value: Option<String>,
    fate: Fate,
}

/// What became of every write.
#[derive(Debug, Default)]
pub struct Ledger {
    entries: Vec<Entry>,
}

impl Traffic {
    /// Starts `writers` clients, each on another of the nodes. A writer that gets no answer goes
    /// on to the next node, and never repeats a write.
    #[must_use]
    pub fn start(writers: usize, nodes: &[SocketAddr]) -> Self {
        Self::with_timeout(writers, nodes, WRITER_TIMEOUT)
    }

    /// Starts writers like [`Self::start`], for a [patient](crate::Builder::patient) cluster in
    /// which no node hangs: a writer takes no slow reply for a lost one.
    #[must_use]
    pub fn patient(writers: usize, nodes: &[SocketAddr]) -> Self {
        Self::with_timeout(writers, nodes, PATIENCE)
    }

    fn with_timeout(writers: usize, nodes: &[SocketAddr], timeout: Duration) -> Self {
        static RUN: AtomicU64 = AtomicU64::new(0);
        let run = RUN.fetch_add(1, Ordering::Relaxed);
        let stop = Arc::new(AtomicBool::new(false));
        let acknowledged = Arc::new(AtomicU64::new(0));
        let start = |writer: usize| {
            let writer = Writer {
                name: format!("{run}.{writer}"),
                nodes: nodes.to_vec(),
                position: writer % nodes.len(),
                client: None,
                timeout,
                acknowledged: Arc::clone(&acknowledged),
            };
            let stop = Arc::clone(&stop);
            thread::spawn(move || writer.run(&stop))
        };
        let writers = (0..writers).map(start).collect();
        Self { stop, acknowledged, writers }
    }

    /// Waits until `count` more writes are acknowledged than now.
    ///
    /// # Panics
    /// If the writes stall. The deadline is for each hundred, so a slow machine gets more time.
    #[track_caller]
    pub fn await_acknowledged(&self, count: u64) {
        let before = self.acknowledged.load(Ordering::Relaxed);
        for goal in (1..=count.div_ceil(100)).map(|step| before + count.min(100 * step)) {
            eventually("writes are acknowledged", || {
                let now = self.acknowledged.load(Ordering::Relaxed);
                if now >= goal { Ok(()) } else { Err(format!("{now} of {goal}")) }
            });
        }
    }

    /// Stops all writers.
    ///
    /// # Panics
    /// If a writer panicked.
    #[must_use]
    pub fn stop(self) -> Ledger {
        self.stop.store(true, Ordering::Relaxed);
        let join = |writer: JoinHandle<_>| writer.join().expect("a writer does not panic");
        Ledger { entries: self.writers.into_iter().flat_map(join).collect() }
    }
}

struct Writer {
    name: String,
    nodes: Vec<SocketAddr>,
    position: usize,
    client: Option<Client>,
    timeout: Duration,
    acknowledged: Arc<AtomicU64>,
}

impl Writer {
    fn run(mut self, stop: &AtomicBool) -> Vec<Entry> {
        let mut entries = Vec::new();
        while !stop.load(Ordering::Relaxed) {
            // Values show loss, and increments show what was executed twice.
            let (name, number) = (&self.name, entries.len());
            let (key, value) = match number % 8 {
                7 => (format!("counter:{name}"), None),
                _ => (format!("w:{name}:{number}"), Some(format!("v:{name}:{number}"))),
            };
            let Some(client) = self.connected() else {
                thread::park_timeout(PAUSE);
                continue;
            };
            let fate = match &value {
                None => client.fate(&["INCR", &key]),
                Some(value) => client.fate(&["SET", &key, value]),
            };
            if matches!(fate, Fate::Done(_)) {
                self.acknowledged.fetch_add(1, Ordering::Relaxed);
            } else {
                // A late reply to this command must never be taken for that to another.
                self.client = None;
                self.position += 1;
                thread::park_timeout(PAUSE);
            }
            entries.push(Entry { key, value, fate });
        }
        entries
    }

    fn connected(&mut self) -> Option<&mut Client> {
        if self.client.is_none() {
            let node = self.nodes[self.position % self.nodes.len()];
            self.client = Client::connect(node).ok();
            match &mut self.client {
                Some(client) => client.set_timeout(self.timeout),
                None => self.position += 1,
            }
        }
        self.client.as_mut()
    }
}

impl Ledger {
    /// Takes over another ledger.
    pub fn merge(&mut self, other: Self) {
        self.entries.extend(other.entries);
    }

    /// How many values were acknowledged, refused, and left unknown.
    #[must_use]
    pub fn counts(&self) -> [usize; 3] {
        let mut counts = [0; 3];
        for entry in self.entries.iter().filter(|entry| entry.value.is_some()) {
            counts[match entry.fate {
                Fate::Done(_) => 0,
                Fate::NotExecuted(_) => 1,
                Fate::Unknown(_) => 2,
            }] += 1;
        }
        counts
    }

    /// Makes sure that no client noticed more than a delay.
    ///
    /// # Panics
    /// If a write was refused, or its outcome is unknown.
    #[track_caller]
    pub fn expect_all_acknowledged(&self) {
        let [_, refused, unknown] = self.counts();
        assert_eq!((refused, unknown), (0, 0), "refused and unknown writes");
    }

    /// Checks every write against what each node answers now.
    ///
    /// # Panics
    /// If an acknowledged write is missing, a refused one is there, an increment was lost or
    /// executed twice, or two nodes differ.
    #[track_caller]
    pub fn check(&self, nodes: &mut [(u16, Client)]) {
        let keys = Vec::from_iter(BTreeSet::from_iter(self.entries.iter().map(|it| &*it.key)));
        let read = |(node, client): &mut (u16, Client)| (*node, read_all(*node, client, &keys));
        self.judge(&keys, &Vec::from_iter(nodes.iter_mut().map(read)));
    }

    /// Judges what each node answers for `keys`.
    #[track_caller]
    fn judge(&self, keys: &[&str], answers: &[(u16, Vec<Value>)]) {
        let mut history = History::new();
        self.entries.iter().for_each(|entry| entry.enter(&mut history));
        let mut finals = Vec::new();
        for (node, found) in answers {
            let mut state = FinalState::new(NodeId::new(*node));
            let (first, expected) = &answers[0];
            for ((key, found), expected) in keys.iter().zip(found).zip(expected) {
                assert_eq!(found, expected, "n{node} and n{first} differ at {key}");
                let value = (*found != Value::Null).then(|| history.value(text(found).as_bytes()));
                state.set(history.key(key.as_bytes()), value);
            }
            finals.push(state);
        }
        for check in [reply_class, durability, single_application] {
            if let found @ [first, ..] = &check(&history, &finals)[..] {
                panic!("{first}; {} such in all; {:?}", found.len(), self.counts());
            }
        }
    }
}

impl Entry {
    /// No two writers share a key, so the history needs neither their names nor times.
    fn enter(&self, history: &mut History) {
        let key = history.key(self.key.as_bytes());
        let command = match &self.value {
            Some(it) => Command::Set { key, value: history.value(it.as_bytes()), ttl_ms: None },
            None => Command::Incr { key, by: 1 },
        };
        let outcome = match &self.fate {
            Fate::Done(Value::Integer(sum)) => Outcome::Ok(Reply::Number(*sum)),
            Fate::Done(_) => Outcome::Ok(Reply::Done),
            Fate::NotExecuted(error) => Outcome::NotExecuted(error.as_str().into()),
            Fate::Unknown(_) => Outcome::Unknown,
        };
        let id = history.invoke(ClientId::new(0), NodeId::new(1), 0, command);
        history.respond(id, 0, outcome);
    }
}

fn read_all(node: u16, client: &mut Client, keys: &[&str]) -> Vec<Value> {
    let read = |chunk: &[&str]| {
        let gets =
            Vec::from_iter(chunk.iter().map(|key| vec!["GET".to_owned(), (*key).to_owned()]));
        // On a busy machine the cluster may be without a master at any time.
        eventually("the node has a master", || {
            let values = client.pipeline(&gets).unwrap_or_else(|lost| panic!("n{node}: {lost}"));
            let refusal = values.iter().map(text).find(|it| it.starts_with("-CLUSTERDOWN "));
            refusal.map_or(Ok(values), Err)
        })
    };
    keys.chunks(CHUNK).flat_map(read).collect()
}

#[cfg(test)]
mod tests {
    use std::panic;

    use super::{Entry, Fate, Ledger, Value};

    /// Whether nodes may answer so after one write of `value`, or one increment.
    fn is_accepted(value: Option<&str>, fate: &Fate, answers: &[Option<&str>]) -> bool {
        let entry = Entry { key: "k".into(), value: value.map(Into::into), fate: fate.clone() };
        let reply = |it: &Option<&str>| vec![it.map_or(Value::Null, |it| Value::Bulk(it.into()))];
        let answers = Vec::from_iter((1..).zip(answers.iter().map(reply)));
        panic::catch_unwind(|| Ledger { entries: vec![entry] }.judge(&["k"], &answers)).is_ok()
    }

    #[test]
    fn nodes_must_hold_what_the_fate_of_a_write_allows() {
        let unknown = Fate::Unknown("lost".into());
        for (fate, allowed) in [
            (Fate::Done(Value::Integer(1)), [false, true, false]),
            (Fate::NotExecuted("CLUSTERDOWN".into()), [true, false, false]),
            (unknown.clone(), [true, true, false]),
        ] {
            for value in [Some("1"), None] {
                let found = [None, Some("1"), Some("2")].map(|it| is_accepted(value, &fate, &[it]));
                assert_eq!(found, allowed, "{value:?} {fate:?}");
            }
        }
        assert!(!is_accepted(Some("1"), &unknown, &[None, Some("1")]), "nodes differ");
    }
}
