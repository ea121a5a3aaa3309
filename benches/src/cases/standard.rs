//! The standard commands, against Valkey and Redis with `appendfsync always`.
//!
//! The targets are ratios to Valkey. Those to Redis are for information.

use std::time::Duration;

use warlock_support::wait::wait_for;

use super::contests::Contest;
use crate::Result;
use crate::client::Client;
use crate::pairs::Plan;
use crate::report::{Bar, Floor, Runs, Unit};
use crate::system::System as _;
use crate::system::rival::Rival;
use crate::system::warlock::Warlock;
use crate::workload::Workload;

/// One load, and what it must reach against Valkey.
#[derive(Clone, Debug)]
pub struct Standard {
    name: &'static str,
    workload: Workload,
    throughput: Floor,
    master_cpu: Floor,
}

/// A request, and what the ratio of throughputs must reach.
struct Row(&'static [&'static str], f64);

/// For each type first what changes data, then what reads it.
const TYPES: &[&[Row]] = &[
    &[Row(PUSH, 0.9), Row(&["LINDEX", "l:KEY", "0"], 1.2), Row(&["RPOP", "l:KEY"], 0.9)],
    &[Row(&["HSET", "h:KEY", "field", "VALUE"], 1.1), Row(&["HGET", "h:KEY", "field"], 1.2)],
    &[Row(&["SADD", "s:KEY", "VALUE"], 0.9), Row(&["SISMEMBER", "s:KEY", "VALUE"], 1.2)],
    &[
        Row(&["ZADD", "board", "SCORE", "KEY"], 1.1),
        Row(&["ZSCORE", "board", "KEY"], 1.2),
        Row(&["ZRANK", "board", "KEY"], 1.2),
    ],
    &[Row(&["INCR", "i:KEY"], 0.9)],
    &[Row(&["XADD", "x:KEY", "*", "field", "VALUE"], 0.9)],
];

const PUSH: &[&str] = &["LPUSH", "l:KEY", "VALUE"];

impl Standard {
    /// `GET` and `SET`, with so many connections, requests in flight on each, and percent of reads.
    pub fn strings(
        name: &'static str,
        (connections, pipeline, reads_percent): (usize, usize, u8),
        throughput: Floor,
    ) -> Self {
        let workload = Workload { connections, pipeline, reads_percent, ..Workload::default() };
        Self { name, workload, throughput, master_cpu: Floor::None }
    }

    /// The pipelined commands of each of the other types.
    pub fn types() -> impl Iterator<Item = Vec<Self>> {
        let owned = |words: &[&str]| words.iter().map(|&word| word.to_owned()).collect();
        let standard = move |&Row(words, floor): &Row| {
            let refill = owned(if words[0] == "RPOP" { PUSH } else { &[] });
            let workload =
                Workload { pipeline: 16, words: owned(words), refill, ..Workload::default() };
            let throughput = Floor::AtLeast(floor);
            Self { name: words[0], workload, throughput, master_cpu: Floor::None }
        };
        TYPES.iter().map(move |rows| rows.iter().map(standard).collect())
    }

    /// The same with values of so many bytes, on 10,000 keys.
    #[must_use]
    pub fn with_values(self, value_length: usize) -> Self {
        Self { workload: Workload { value_length, keys: 10_000, ..self.workload }, ..self }
    }

    /// The same with a limit for the ratio of the master's processor time.
    #[must_use]
    pub fn with_master_cpu(self, most: f64) -> Self {
        Self { master_cpu: Floor::AtMost(most), ..self }
    }

    /// Runs the load on the cluster and on `rival` in turns.
    pub fn against(
        &self,
        case: &'static str,
        warlock: &mut Warlock,
        rival: Rival<'_>,
        plan: Plan,
    ) -> Result<(Vec<Bar>, Runs)> {
        let (other, target) = (rival.system(), |floor| rival.target(floor));
        let name = &format!("{} vs {}", self.name, rival.name());
        let (workload, floor) = (self.workload.clone(), target(self.throughput));
        let (mut bars, runs) = Contest { case, name, workload, floor }.run(warlock, other, plan)?;
        let figure = format!("{name}: CPU of the master per operation");
        let spread = runs.comparison.ratio(|side| side.master_us)?;
        let bar =
            Bar::measured(case, figure, Unit::Times, target(self.master_cpu), spread).detail();
        bars.insert(1, bar.on(format!("{} / {}", warlock.description(), other.description())));
        Ok((bars, runs))
    }
}

/// Gives node `index` a read lease, and waits until it answers reads under it.
pub fn give_read_lease(warlock: &Warlock, index: usize) -> Result<()> {
    let (node, id) = (&warlock.nodes()[index], (index + 1).to_string());
    let mut client = Client::connect(node.client, PATIENCE)?;
    client.request(&[b"WARLOCK", b"LOCAL-READS", b"ADD", id.as_bytes()])?;
    wait_for("a read lease", PATIENCE, || {
        client.request(&[b"GET", b"key"])?;
        Ok((node.metric("warlock_reads_leased_total")? > 0.0).then_some(()))
    })
}

const PATIENCE: Duration = Duration::from_secs(10);
