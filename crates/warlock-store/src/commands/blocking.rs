//! What commands share that wait for something to arrive.

use warlock_data::base::number::parse_double;
use warlock_data::base::placement::Key;
use warlock_data::value::Kind;
use warlock_keyspace::features::clients::blocked::{BlockMode, Wait};
use warlock_keyspace::features::clients::reservations;
use warlock_keyspace::keyspace::clients::blocked::Wanted;
use warlock_resp::mutant;

use super::step::Step;
use super::{CommandError, Outcome, refuse};

impl<'s> Step<'s, '_, '_> {
    /// The first of these keys that has what is wanted, and may give it to this client.
    pub(super) fn first_filled(
        &mut self,
        names: &[&'s [u8]],
        wanted: Wanted,
    ) -> Outcome<Option<Key<'s>>> {
        let kind = if wanted == Wanted::Element { Kind::List } else { Kind::SortedSet };
        for name in names {
            if matches!(self.block_mode, BlockMode::Retry(turn) if turn.key != *name) {
                continue;
            }
            let key = self.scope.key(name);
            if self.scope.of_kind(key, kind)?.is_some() && self.unreserved(key, wanted) > 0 {
                return Ok(Some(key));
            }
        }
        Ok(None)
    }

    /// The most elements that this client may take from `key`. The others are reserved for blocked
    /// clients whose node has yet to answer.
    pub(super) fn unreserved(&self, key: Key<'_>, wanted: Wanted) -> u64 {
        match self.block_mode {
            BlockMode::Never => u64::MAX,
            BlockMode::Retry(turn) if turn.key == key.bytes => turn.most,
            BlockMode::Retry(_) => 0,
            BlockMode::Allowed => {
                let clients = &self.scope.state().clients;
                if !clients.blocked.has_queue(self.scope.db, key, wanted) || mutant!(QueueJumped) {
                    u64::MAX
                } else if reservations::are_in_force(self.scope.shared) {
                    reservations::surplus(clients, self.scope.db, key, wanted)
                } else {
                    0
                }
            }
        }
    }

    /// Blocks the client until any of these keys has an element or a member.
    pub(super) fn wait_at(&mut self, names: &[&[u8]], wanted: Wanted, timeout_ms: u64) -> Outcome {
        self.block(Wait::new(wanted, names.iter().copied(), timeout_ms))
    }

    /// Blocks the client, or replies nil if the command may not block.
    pub(super) fn block(&mut self, wait: Wait) -> Outcome {
        match self.block_mode {
            BlockMode::Never => self.reply.null_array(),
            BlockMode::Allowed | BlockMode::Retry(_) => self.wait = Some(Box::new(wait)),
        }
        Ok(())
    }

    /// All words between the name and the last one, and the timeout that this is, in milliseconds.
    pub(super) fn keys_and_timeout(&self) -> Outcome<(Vec<&'s [u8]>, u64)> {
        let mut words: Vec<&[u8]> = self.args(1).rest().collect();
        let timeout_ms = parse_seconds(words.pop().unwrap_or_default())?;
        Ok((words, timeout_ms))
    }
}

/// Converts a timeout in seconds to milliseconds. It rounds up, because 0 means no timeout.
pub(super) fn parse_seconds(text: &[u8]) -> Outcome<u64> {
    let refusal = CommandError::refused("ERR timeout is not a float or out of range");
    let ms = (parse_double(text).ok_or(refusal)? * 1000.0).ceil();
    #[expect(clippy::cast_possible_truncation, reason = "what is too large stays so")]
    checked(ms as i64)
}

/// A timeout in milliseconds.
pub(super) fn parse_milliseconds(text: &[u8]) -> Outcome<u64> {
    let refusal = CommandError::refused("ERR timeout is not an integer or out of range");
    checked(super::parse_integer(text).map_err(|_| refusal)?)
}

fn checked(ms: i64) -> Outcome<u64> {
    if ms > TIMEOUT_MS_MAX {
        return refuse("ERR timeout is out of range");
    }
    u64::try_from(ms).map_err(|_| CommandError::refused("ERR timeout is negative"))
}

/// Redis adds the date to a timeout, and refuses what overflows.
const TIMEOUT_MS_MAX: i64 = i64::MAX - (1 << 40);
