//! Keeps keys from expiring while the cluster lags behind the source.
//!
//! A key with ten seconds left in the copy may be renewed by a command that is replayed a minute
//! later. As in a Redis replica, keys therefore expire only when the source deletes them: their
//! deadlines are shifted far into the future, where they cannot be mistaken for real ones. The
//! cluster can fall behind again at any time, so a scan shifts them back only after the last write.
//!
//! The deadlines of hash fields are all shifted, near or not. The source passes on the conditions
//! `GT` and `LT` with fields that did not meet them, so their order must stay.

use warlock_resp::Value;

use super::connection::{Requests, bytes, items, parse};
use super::endpoint::Endpoint;
use super::limits::{DATABASES, HELD_MS, PAGE_KEYS};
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
    /// The earliest and the latest deadline of a hash field that is held.
    fields_ms: Option<(u64, u64)>,
}

impl HeldDeadlines {
    /// Holds nothing unless it `is_on`. The date of the cluster is `ahead_ms` of this machine's.
    pub(super) fn new(is_on: bool, ahead_ms: i64) -> Self {
        let earliest_ms = super::now_ms().saturating_add_signed(ahead_ms);
        Self { is_on, ahead_ms, earliest_ms, latest_ms: 0, fields_ms: None }
    }

    /// The deadline to write in the place of this one.
    pub(super) fn hold(&mut self, deadline_ms: u64) -> u64 {
        if !self.is_on
            || deadline_ms > super::now_ms().saturating_add_signed(self.ahead_ms) + HELD_MS
        {
            return deadline_ms;
        }
        let deadline_ms = deadline_ms.max(self.earliest_ms);
        self.latest_ms = self.latest_ms.max(deadline_ms);
        deadline_ms + SHIFT_MS
    }

    /// The same for a field of a hash.
    pub(super) fn hold_field(&mut self, deadline_ms: u64) -> u64 {
        if !self.is_on || deadline_ms >= SHIFT_MS {
            return deadline_ms;
        }
        let (earliest_ms, latest_ms) = self.fields_ms.unwrap_or((deadline_ms, deadline_ms));
        self.fields_ms = Some((earliest_ms.min(deadline_ms), latest_ms.max(deadline_ms)));
        deadline_ms + SHIFT_MS
    }

    /// Holds the deadline in a write of the source, whose name is in capitals.
    pub(super) fn adapt(&mut self, words: &mut [Vec<u8>]) {
        let Some((unit, place)) = date_in(words).filter(|(_, place)| *place < words.len()) else {
            return;
        };
        let Some(date) = parse::<u64>(&words[place]).filter(|date| *date > 0) else { return };
        let in_ms: Option<&[u8]> = match &words[unit].to_ascii_uppercase()[..] {
            b"EXAT" => Some(b"PXAT"),
            b"EXPIREAT" => Some(b"PEXPIREAT"),
            b"HEXPIREAT" => Some(b"HPEXPIREAT"),
            _ => None,
        };
        let deadline_ms = date.saturating_mul(if in_ms.is_some() { 1000 } else { 1 });
        let hold = if words[0].starts_with(b"H") { Self::hold_field } else { Self::hold };
        words[place] = hold(self, deadline_ms).to_string().into_bytes();
        in_ms.inspect(|name| words[unit] = name.to_vec());
    }

    /// Takes over the deadlines that an unfinished import has held, so that they are released too.
    pub(super) fn adopt_abandoned(&mut self) {
        let now_ms = super::now_ms().saturating_add_signed(self.ahead_ms);
        (self.earliest_ms, self.latest_ms) = (now_ms.saturating_sub(HELD_MS), now_ms + HELD_MS);
        let (earliest_ms, latest_ms) = self.fields_ms.unwrap_or((now_ms, now_ms));
        self.fields_ms = Some((earliest_ms.min(self.earliest_ms), latest_ms.max(self.latest_ms)));
    }

    /// Gives all keys and fields their true deadlines.
    pub(super) fn release_all(
        &self,
        writer: &mut Writer,
        progress: &Progress,
    ) -> Result<(), Failure> {
        writer.flush()?;
        let holds_any = self.latest_ms > 0 || self.fields_ms.is_some();
        for database in (0..DATABASES).map(u64::from).filter(|_| holds_any) {
            let mut cursor = 0;
            loop {
                let keys = writer.cluster.page(database, &mut cursor)?;
                self.release_fields(writer, database, &keys)?;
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

    /// Reads the hashes among `keys` in pipelined rounds, a page of each at a time.
    fn release_fields(
        &self,
        writer: &mut Writer,
        database: u64,
        keys: &[Vec<u8>],
    ) -> Result<(), Failure> {
        let Some((earliest_ms, latest_ms)) = self.fields_ms else { return Ok(()) };
        let mut open: Vec<_> = keys.iter().map(|key| (&key[..], b"0".to_vec())).collect();
        while !open.is_empty() {
            let (mut scans, mut dates) = (Requests::default(), Requests::default());
            for (key, cursor) in &open {
                scans.push(&[b"HSCAN", key, cursor, b"COUNT", PAGE_KEYS.as_bytes(), b"NOVALUES"]);
            }
            let (replies, mut pages) = (writer.cluster.read(database, &scans)?, Vec::new());
            for ((key, _), reply) in std::mem::take(&mut open).into_iter().zip(&replies) {
                // Any other reply is for a key of another type.
                let [cursor, fields] = items(reply) else { continue };
                open.extend((bytes(cursor) != b"0").then(|| (key, bytes(cursor).to_vec())));
                let fields: Vec<_> = items(fields).iter().map(bytes).collect();
                let count = fields.len().to_string();
                let head: [&[u8]; 4] = [b"HPEXPIRETIME", key, b"FIELDS", count.as_bytes()];
                dates.push(&[&head[..], &fields].concat());
                pages.push((key, fields));
            }
            for ((key, fields), dates) in
                pages.into_iter().zip(writer.cluster.read(database, &dates)?)
            {
                for (field, date) in fields.into_iter().zip(items(&dates)) {
                    if let Some(deadline) = true_deadline(date, earliest_ms, latest_ms) {
                        let words =
                            [b"HPEXPIREAT", key, deadline.as_bytes(), b"FIELDS", b"1", field];
                        writer.push(database, Purpose::Write, words.into_iter());
                    }
                }
                if writer.fills(1) {
                    writer.flush()?;
                }
            }
        }
        Ok(())
    }

    fn release(&self, writer: &mut Writer, database: u64, keys: &[Vec<u8>]) -> Result<(), Failure> {
        let mut requests = Requests::default();
        keys.iter().for_each(|key| requests.push(&[b"PEXPIRETIME", key]));
        for (key, reply) in keys.iter().zip(writer.cluster.read(database, &requests)?) {
            if let Some(deadline) = true_deadline(&reply, self.earliest_ms, self.latest_ms) {
                let words = [b"PEXPIREAT", &key[..], deadline.as_bytes()];
                writer.push(database, Purpose::Write, words.into_iter());
            }
        }
        Ok(())
    }
}

/// The places of the word that gives the unit of a date in a command, and of that date. Options may
/// come in any order, and a key, a field or a value may look like one.
fn date_in(words: &[Vec<u8>]) -> Option<(usize, usize)> {
    let count = |place: usize| words.get(place).and_then(|word| parse::<usize>(word));
    let mut place = match &words[0][..] {
        b"EXPIREAT" | b"PEXPIREAT" | b"HEXPIREAT" | b"HPEXPIREAT" => return Some((0, 2)),
        b"RESTORE" => {
            return words
                .iter()
                .skip(4)
                .any(|it| it.eq_ignore_ascii_case(b"ABSTTL"))
                .then_some((0, 2));
        }
        b"GETEX" | b"HGETEX" | b"HSETEX" | b"INCREX" => 2,
        b"SET" => 3,
        b"MSETEX" => count(1)?.checked_mul(2)?.checked_add(2)?,
        _ => return None,
    };
    loop {
        place = place.checked_add(match &words.get(place)?.to_ascii_uppercase()[..] {
            b"EXAT" | b"PXAT" => return Some((place, place + 1)),
            b"IFEQ" | b"IFNE" | b"IFDEQ" | b"IFDNE" => 2,
            b"FIELDS" => {
                let width = if words[0] == b"HSETEX" { 2 } else { 1 };
                count(place + 1)?.checked_mul(width)?.checked_add(2)?
            }
            _ => 1,
        })?;
    }
}

/// The deadline in decimal, if the one that the cluster reports is held and within these bounds.
fn true_deadline(reported: &Value, earliest_ms: u64, latest_ms: u64) -> Option<String> {
    let Value::Integer(written) = reported else { return None };
    let deadline_ms = written.cast_unsigned().checked_sub(SHIFT_MS)?;
    (earliest_ms..=latest_ms).contains(&deadline_ms).then(|| deadline_ms.to_string())
}

#[cfg(test)]
mod tests {
    use super::{HeldDeadlines, SHIFT_MS};

    #[test]
    fn deadlines_of_fields_are_held_and_values_are_not_taken_for_them() {
        let held = (SHIFT_MS + 7).to_string();
        for command in [
            "HPEXPIREAT h @ GT FIELDS 1 f",
            "HSETEX h FXX pxat @ FIELDS 1 PXAT 7",
            "HSETEX h FIELDS 2 PXAT 7 FIELDS 7",
            "HSETEX h FIELDS 1 PXAT 7 PXAT @",
            "HGETEX h FIELDS 2 PXAT 7 PXAT @",
        ] {
            let plain = command.replace('@', "7");
            let mut words: Vec<Vec<u8>> = plain.split(' ').map(Vec::from).collect();
            HeldDeadlines::new(true, 0).adapt(&mut words);
            assert_eq!(words.join(&b' '), command.replace('@', &held).as_bytes());
        }
    }

    #[test]
    fn the_date_of_a_key_is_found_behind_values_that_look_like_options() {
        for (command, expected) in [
            ("MSETEX 2 PXAT 7 EXAT 7 NX PXAT 7", "MSETEX 2 PXAT 7 EXAT 7 NX PXAT @"),
            ("SET PXAT PXAT IFEQ PXAT exat 7", "SET PXAT PXAT IFEQ PXAT PXAT @"),
            ("EXPIREAT k 7 GT", "PEXPIREAT k @ GT"),
            ("INCREX k BYINT 1 PXAT 7", "INCREX k BYINT 1 PXAT @"),
            ("MSETEX 18446744073709551615 PXAT 7", "MSETEX 18446744073709551615 PXAT 7"),
        ] {
            let mut words: Vec<Vec<u8>> = command.split(' ').map(Vec::from).collect();
            let mut deadlines = HeldDeadlines::new(true, 0);
            deadlines.adapt(&mut words);
            let held = (deadlines.earliest_ms + SHIFT_MS).to_string();
            assert_eq!(words.join(&b' '), expected.replace('@', &held).as_bytes());
        }
    }
}
