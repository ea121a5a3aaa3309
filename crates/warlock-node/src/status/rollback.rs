//! How far back `warlockd recover --before` reaches on a node.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};
use warlock_wal::UndoPoint;

use crate::util::date::Date;

/// The slots that a node could be rolled back to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RollbackStatus {
    /// This slot and every later one is within reach.
    pub oldest_slot: u64,
    /// The date of the state before it, in UTC, if the node knows it.
    pub oldest_time: Option<String>,
    /// Flushes that stay within reach when `oldest_slot` passes them, oldest first.
    pub flushes: Vec<FlushStatus>,
    /// The size of the files that are kept only for them.
    pub kept_bytes: u64,
}

/// A `FLUSHALL` or `FLUSHDB` that can be undone.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FlushStatus {
    /// The number for `--before`.
    pub slot: u64,
    /// Its date, in UTC.
    pub time: String,
    /// The databases that lost keys.
    pub databases: Vec<u8>,
    /// How many keys they lost.
    pub keys: u64,
    /// The first and the last slot in which other flushes can be undone with the same files.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reach: Option<[u64; 2]>,
}

impl FlushStatus {
    /// The flushes that these points record, oldest first.
    pub(crate) fn all_of(points: &[UndoPoint]) -> Vec<Self> {
        let flushes = points.iter().flat_map(|point| &point.flushes.largest);
        let mut all = Vec::<Self>::new();
        for ((slot, db), flush) in BTreeMap::from_iter(flushes.map(|it| ((it.1.slot, *it.0), it.1)))
        {
            let (slot, keys) = (slot.position(), flush.keys);
            if let Some(same) = all.last_mut().filter(|last| last.slot == slot) {
                same.databases.push(db);
                same.keys += keys;
            } else {
                let time = Date(flush.date_micros).to_string();
                let reach = points
                    .iter()
                    .map(|it| [it.base.position(), it.flushes.last.position()])
                    .rfind(|[first, last]| (*first..=*last).contains(&slot));
                all.push(Self { slot, time, databases: vec![db], keys, reach });
            }
        }
        all
    }
}

impl fmt::Display for FlushStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { slot, time, databases, keys, .. } = self;
        let databases = Vec::from_iter(databases.iter().map(u8::to_string)).join(", ");
        let ending = if *keys == 1 { "" } else { "s" };
        write!(f, "slot {slot} ({time}) flushed {keys} key{ending} of db {databases}")
    }
}
