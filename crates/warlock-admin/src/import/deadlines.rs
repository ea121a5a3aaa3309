//! Keeps keys from expiring while the cluster lags behind the source.
//!
//! A key with ten seconds left in the copy may be renewed by a command that is replayed a minute
//! later. As in a Redis replica, keys therefore expire only when the source deletes them: near
//! deadlines are shifted far into the future, where they cannot be mistaken for real ones. The
//! cluster can fall behind again at any time, so a scan shifts them back only after the last write.

use warlock_resp::Value;

use super::connection::{Requests, parse};
use super::endpoint::Endpoint;
use super::limits::{DATABASES, NEAR_MS};
use super::progress::Progress;
use super::writer::{Purpose, Writer};
use crate::output::failure::Failure;

/// By so much deadlines are moved: 557 years.
const SHIFT_MS: u64 = 1 << 44;

/// Whether deadlines are held, and which.
pub(super) struct HeldDeadlines {
    is_on: bool,
    /// By so much the date of the cluster is ahead of that of this machine.
    ahead_ms: i64,
    /// No deadline that is held was earlier, and none later.
    earliest_ms: u64,
    latest_ms: u64,
}

impl HeldDeadlines {
    /// Holds nothing unless it `is_on`. The date of the cluster is `ahead_ms` of this machine's.
    pub(super) fn new(is_on: bool, ahead_ms: i64) -> Self {
        let earliest_ms = super::now_ms().saturating_add_signed(ahead_ms);
        Self { is_on, ahead_ms, earliest_ms, latest_ms: 0 }
    }

    /// The deadline to write in the place of this one.
    pub(super) fn hold(&mut self, deadline_ms: u64) -> u64 {
        if !self.is_on
            || deadline_ms > super::now_ms().saturating_add_signed(self.ahead_ms) + NEAR_MS
        {
            return deadline_ms;
        }
        let deadline_ms = deadline_ms.max(self.earliest_ms);
        self.latest_ms = self.latest_ms.max(deadline_ms);
        deadline_ms + SHIFT_MS
    }

    /// Holds the deadline in a write of the source, whose name is in capitals.
    pub(super) fn adapt(&mut self, words: &mut [Vec<u8>]) {
        let option =
            |name: &[u8]| (3..words.len()).find(|index| words[*index].eq_ignore_ascii_case(name));
        let place = match &words[0][..] {
            b"SET" => option(b"PXAT").map(|index| index + 1),
            b"PEXPIREAT" => Some(2),
            b"RESTORE" => option(b"ABSTTL").map(|_| 2),
            _ => None,
        };
        if let Some(word) = place.and_then(|place| words.get_mut(place))
            && let Some(deadline_ms) = parse(word).filter(|deadline| *deadline > 0)
        {
            *word = self.hold(deadline_ms).to_string().into_bytes();
        }
    }

    /// Gives all keys their true deadlines.
    pub(super) fn release_all(
        &self,
        writer: &mut Writer,
        progress: &Progress,
    ) -> Result<(), Failure> {
        writer.flush()?;
        for database in (0..DATABASES).map(u64::from).filter(|_| self.latest_ms > 0) {
            let mut cursor = 0;
            loop {
                let keys = writer.cluster.page(database, &mut cursor)?;
                self.release(writer, database, &keys)?;
                progress.advance(keys.len() as u64);
                if writer.fills(1) {
                    writer.flush()?;
                }
                if cursor == 0 {
                    break;
                }
            }
        }
        writer.flush()
    }

    fn release(&self, writer: &mut Writer, database: u64, keys: &[Vec<u8>]) -> Result<(), Failure> {
        let mut requests = Requests::default();
        keys.iter().for_each(|key| requests.push(&[b"PEXPIRETIME", key]));
        for (key, reply) in keys.iter().zip(writer.cluster.read(database, &requests)?) {
            if let Value::Integer(written) = reply
                && let Some(deadline_ms) = written.cast_unsigned().checked_sub(SHIFT_MS)
                && (self.earliest_ms..=self.latest_ms).contains(&deadline_ms)
            {
                let deadline = deadline_ms.to_string();
                let words = [b"PEXPIREAT", &key[..], deadline.as_bytes()];
                writer.push(database, Purpose::Write, words.into_iter());
            }
        }
        Ok(())
    }
}
