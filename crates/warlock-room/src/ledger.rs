//! The replicated state of a room. Every member applies the same commands to it.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;

use bytes::Bytes;
use warlock_paxos::limits::NUMBERS_END;
use warlock_paxos::{LogTime, NodeId};
use wincode::{SchemaRead, SchemaWrite};

use crate::event::Event;
use crate::limits::{ENTRY_BYTES_MAX, ENTRY_OVERHEAD, SNAPSHOT_BYTES_MAX};
use crate::wire::{self, Malformed};

/// What a member proposes. One without content shows its author that it has caught up.
#[derive(Clone, Debug, SchemaRead, SchemaWrite)]
pub(crate) struct Command {
    pub(crate) author: NodeId,
    pub(crate) snapshot: Option<Snapshot>,
    /// The serial number of the first entry. An author counts its entries from 1.
    pub(crate) serial: u64,
    pub(crate) entries: Vec<Bytes>,
}

/// The state of the application before the entry `through`.
#[derive(Clone, Debug, Default, SchemaRead, SchemaWrite)]
pub(crate) struct Snapshot {
    pub(crate) through: u64,
    pub(crate) bytes: Bytes,
}

#[derive(Debug)]
pub(crate) struct Ledger {
    snapshot: Snapshot,
    /// The entries behind the snapshot, with their authors.
    history: VecDeque<(NodeId, Bytes)>,
    bytes: usize,
    bytes_max: usize,
    /// The last serial number of each author. Ids have 16 bits, so none has to be forgotten.
    serials: BTreeMap<NodeId, u64>,
}

/// A ledger as it is sent to a member that lags.
#[derive(SchemaRead, SchemaWrite)]
struct Image {
    log_time: LogTime,
    snapshot: Snapshot,
    history: Vec<(NodeId, Bytes)>,
    serials: Vec<(NodeId, u64)>,
}

impl Ledger {
    pub(crate) fn new(bytes_max: usize) -> Self {
        let (snapshot, history, serials) = Default::default();
        Self { snapshot, history, bytes: 0, bytes_max, serials }
    }

    /// Applies the commands of a proposal. Every member skips what is malformed or does not fit.
    pub(crate) fn apply(&mut self, commands: &[u8]) {
        let Ok(Command { author, snapshot, serial, entries }) = wire::decode(commands) else {
            return;
        };
        let covered = self.snapshot.through + 1..=self.length();
        let is_new = |it: &Snapshot| covered.contains(&it.through);
        if let Some(new) = snapshot.filter(|it| is_new(it) && it.bytes.len() <= SNAPSHOT_BYTES_MAX)
        {
            for _ in self.snapshot.through..new.through {
                self.bytes -= self.history.pop_front().map_or(0, |(_, bytes)| weight(&bytes));
            }
            self.snapshot = new;
        }
        for (serial, bytes) in (serial..NUMBERS_END).zip(entries) {
            let fits =
                bytes.len() <= ENTRY_BYTES_MAX && self.bytes + weight(&bytes) <= self.bytes_max;
            if fits && serial == self.serial(author) + 1 {
                self.bytes += weight(&bytes);
                self.history.push_back((author, bytes));
                self.serials.insert(author, serial);
            }
        }
    }

    pub(crate) fn serial(&self, author: NodeId) -> u64 {
        self.serials.get(&author).copied().unwrap_or(0)
    }

    /// Tells an application what it lacks. `next` is the index of the entry that it expects.
    pub(crate) fn deliver(&self, next: &mut u64, events: &mut Vec<Event>) {
        let Snapshot { through, bytes } = &self.snapshot;
        if *next < *through {
            events.push(Event::Snapshot { through: *through, bytes: bytes.clone() });
            *next = *through;
        }
        let known = usize::try_from(*next - through).unwrap_or(usize::MAX);
        for (author, bytes) in self.history.iter().skip(known).cloned() {
            events.push(Event::Entry { index: *next, author, bytes });
            *next += 1;
        }
    }

    /// If a snapshot is due, the index from which a quarter of the longest history remains.
    pub(crate) fn trim_to(&self) -> Option<u64> {
        let mut left = Some(self.bytes).filter(|bytes| *bytes > self.bytes_max / 2)?;
        let dropped = self.history.iter().take_while(|(_, bytes)| {
            let is_long = left > self.bytes_max / 4;
            left -= weight(bytes);
            is_long
        });
        Some(self.snapshot.through + dropped.count() as u64)
    }

    pub(crate) fn encode(&self, log_time: LogTime) -> Bytes {
        let history = self.history.iter().cloned().collect();
        let serials = self.serials.iter().map(|(author, serial)| (*author, *serial)).collect();
        wire::encode(&Image { log_time, snapshot: self.snapshot.clone(), history, serials }).into()
    }

    /// Replaces this ledger with that of a peer, and returns its log time.
    pub(crate) fn restore(&mut self, image: &[u8]) -> Result<LogTime, Malformed> {
        let Image { log_time, snapshot, history, serials } = wire::decode(image)?;
        let bytes = history.iter().map(|(_, bytes)| weight(bytes)).sum();
        let numbers = [snapshot.through, log_time.micros(), log_time.date_micros()];
        let mut numbers = serials.iter().map(|(_, serial)| *serial).chain(numbers);
        if bytes > self.bytes_max
            || snapshot.bytes.len() > SNAPSHOT_BYTES_MAX
            || numbers.any(|number| number >= NUMBERS_END)
        {
            return Err(Malformed::Content);
        }
        *self = Self { snapshot, history: history.into(), bytes, ..Self::new(self.bytes_max) };
        self.serials.extend(serials);
        Ok(log_time)
    }

    fn length(&self) -> u64 {
        self.snapshot.through + self.history.len() as u64
    }
}

pub(crate) const fn weight(entry: &[u8]) -> usize {
    entry.len() + ENTRY_OVERHEAD
}

#[cfg(test)]
mod tests {
    use super::*;

    fn append(ledger: &mut Ledger, through: Option<u64>, serial: u64, entries: &[&'static str]) {
        let snapshot = through.map(|through| Snapshot { through, bytes: "state".into() });
        let entries = entries.iter().map(|it| Bytes::from(*it)).collect();
        ledger.apply(&wire::encode(&Command { author: NodeId::new(1), snapshot, serial, entries }));
    }

    fn delivered(ledger: &Ledger, mut next: u64) -> Vec<Bytes> {
        let mut events = Vec::new();
        ledger.deliver(&mut next, &mut events);
        let bytes = |event| {
            let (Event::Entry { bytes, .. } | Event::Snapshot { bytes, .. }) = event else {
                return None;
            };
            Some(bytes)
        };
        events.into_iter().filter_map(bytes).collect()
    }

    #[test]
    fn an_entry_is_applied_once_in_its_order_and_only_if_it_fits() {
        let mut ledger = Ledger::new(3 * weight(b"a"));
        append(&mut ledger, None, 2, &["b"]);
        append(&mut ledger, None, 1, &["a", "b"]);
        append(&mut ledger, None, 2, &["b", "c", "d"]);
        ledger.apply(b"no command");
        assert_eq!(delivered(&ledger, 0), ["a", "b", "c"]);
        assert_eq!(ledger.trim_to(), Some(3));
        append(&mut ledger, Some(4), 4, &["d"]);
        assert_eq!(ledger.length(), 3, "no snapshot is ahead of the log");
        append(&mut ledger, Some(2), 4, &["d"]);
        append(&mut ledger, Some(1), 5, &[]);
        let mut copy = Ledger::new(ledger.bytes_max);
        assert_eq!(copy.restore(&ledger.encode(LogTime::ZERO)), Ok(LogTime::ZERO));
        append(&mut copy, None, 4, &["d"]);
        assert_eq!(delivered(&copy, 1), ["state", "c", "d"]);
        assert_eq!(delivered(&copy, 3), ["d"]);
        assert!(Ledger::new(1).restore(&ledger.encode(LogTime::ZERO)).is_err());
    }
}
