//! The state machine of the first release: 16 databases of strings, and batches applied to them.

use std::collections::{BTreeMap, HashMap};

use bytes::Buf;
use warlock_resp::{Progress, RequestLimits, RequestParser, RequestSpans};

use super::commands::Database;
use super::take;

const DATABASES: usize = 16;
/// The number of origins whose last proposal is remembered.
const ORIGINS_MAX: usize = 1024;

/// A value and the log time at which it expires, in milliseconds.
#[derive(Debug)]
pub(crate) struct Item {
    pub(crate) value: Vec<u8>,
    pub(crate) deadline_ms: Option<u64>,
}

impl Item {
    pub(crate) fn is_expired(&self, time_us: u64) -> bool {
        self.deadline_ms.is_some_and(|deadline_ms| deadline_ms <= time_us / 1000)
    }
}

/// The data directory that proposed a group of commands.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Origin {
    pub(super) node: u16,
    pub(super) incarnation: u128,
}

/// The replicated state before `next_slot`.
#[derive(Debug)]
pub(crate) struct State {
    pub(crate) databases: [HashMap<Box<[u8]>, Item>; DATABASES],
    pub(crate) next_slot: u64,
    /// Log time in microseconds since the Unix epoch.
    pub(crate) time_us: u64,
    /// The sequence number and the slot of the last proposal of each origin.
    origins: BTreeMap<Origin, (u64, u64)>,
}

impl Default for State {
    fn default() -> Self {
        Self { databases: Default::default(), next_slot: 1, time_us: 0, origins: BTreeMap::new() }
    }
}

impl State {
    /// Applies the batch of the next slot; `None` if it is malformed.
    pub(super) fn apply(&mut self, mut batch: &[u8]) -> Option<()> {
        // A batch that filled a gap can have a later time than the batches after it.
        self.time_us = self.time_us.max(batch.try_get_u64_le().ok()?);
        // Only reads used the seed.
        let _seed = take(&mut batch, 8)?;
        for _ in 0..batch.try_get_u32_le().ok()? {
            let mut head = take(&mut batch, 2 + 16 + 8 + 4)?;
            let origin = Origin { node: head.get_u16_le(), incarnation: head.get_u128_le() };
            let sequence = head.get_u64_le();
            let entries = take(&mut batch, head.get_u32_le())?;
            if self.admit(origin, sequence, self.next_slot) {
                self.execute(entries)?;
            }
        }
        self.next_slot += 1;
        batch.is_empty().then_some(())
    }

    /// Records a proposal, and returns whether it is new. After a change of master the same
    /// proposal can be in two slots, and only the first one is executed.
    pub(super) fn admit(&mut self, origin: Origin, sequence: u64, slot: u64) -> bool {
        match self.origins.get(&origin) {
            Some((last, _)) if sequence <= *last => return false,
            None if self.origins.len() >= ORIGINS_MAX => {
                let oldest = self.origins.iter().map(|(origin, (_, slot))| (*slot, *origin)).min();
                self.origins.retain(|origin, (_, slot)| Some((*slot, *origin)) != oldest);
            }
            Some(_) | None => {}
        }
        self.origins.insert(origin, (sequence, slot));
        true
    }

    /// An entry is the database (1 byte), a length (4 bytes) and a request in RESP.
    fn execute(&mut self, mut entries: &[u8]) -> Option<()> {
        let mut spans = RequestSpans::default();
        while !entries.is_empty() {
            let (index, length) = (entries.get_u8(), entries.try_get_u32_le().ok()?);
            let encoded = take(&mut entries, length)?;
            let parsed = RequestParser::new(RequestLimits::CEILING).parse(encoded, &mut spans);
            (parsed == Ok(Progress::Complete { consumed: encoded.len() })).then_some(())?;
            let words: Vec<&[u8]> = spans.request(encoded).args().collect();
            let (name, arguments) = words.split_first()?;
            let keys = self.databases.get_mut(usize::from(index))?;
            match (name.to_ascii_uppercase().as_slice(), is_flush_mode(arguments)) {
                (b"FLUSHDB", true) => keys.clear(),
                (b"FLUSHALL", true) => self.databases = Default::default(),
                (name, _) => Database { keys, time_us: self.time_us }.execute(name, arguments),
            }
        }
        Some(())
    }

    pub(super) fn remove_expired(&mut self) {
        for keys in &mut self.databases {
            keys.retain(|_, item| !item.is_expired(self.time_us));
        }
    }

    pub(crate) fn keys(&self) -> u64 {
        self.databases.iter().map(|keys| keys.len() as u64).sum()
    }
}

fn is_flush_mode(arguments: &[&[u8]]) -> bool {
    match arguments {
        [] => true,
        [mode] => mode.eq_ignore_ascii_case(b"SYNC") || mode.eq_ignore_ascii_case(b"ASYNC"),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use bytes::BufMut;

    use super::*;

    /// A batch with one proposal of node 1 that has one command.
    fn batch(time_ms: u64, sequence: u64, command: &str) -> Vec<u8> {
        let mut request = Vec::new();
        let words: Vec<&[u8]> = command.split(' ').map(str::as_bytes).collect();
        warlock_resp::encode_request(words.into_iter(), &mut request);
        let length = u32::try_from(request.len()).unwrap();
        let mut batch = Vec::new();
        batch.put_u64_le(time_ms * 1000);
        batch.put_u64_le(0);
        batch.put_u32_le(1);
        batch.put_u16_le(1);
        batch.put_u128_le(7);
        batch.put_u64_le(sequence);
        batch.put_u32_le(length + 5);
        batch.put_u8(0);
        batch.put_u32_le(length);
        batch.put_slice(&request);
        batch
    }

    #[test]
    fn a_proposal_in_two_slots_is_executed_once() {
        let mut state = State::default();
        for sequence in [1, 2, 2, 1, 3] {
            state.apply(&batch(1, sequence, "INCR n")).unwrap();
        }
        assert_eq!(state.databases[0][&b"n"[..]].value, b"3");
        assert_eq!(state.next_slot, 6);
    }

    #[test]
    fn log_time_does_not_go_back() {
        let mut state = State::default();
        state.apply(&batch(500, 1, "GET k")).unwrap();
        state.apply(&batch(100, 2, "SET k v PX 10")).unwrap();
        assert_eq!(state.databases[0][&b"k"[..]].deadline_ms, Some(510));
    }

    #[test]
    fn a_truncated_batch_is_malformed() {
        let whole = batch(1, 1, "SET k v");
        for length in 0..whole.len() {
            assert!(State::default().apply(&whole[..length]).is_none(), "{length}");
        }
    }
}
