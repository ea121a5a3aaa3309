//! Tells readers what the batches that are pending on the holder of a read lease may change.
//!
//! A batch changes what it [names](footprint), and more [by way of the state](indirect). Whatever
//! ties a key to other changes, such as a blocked `BLMOVE` or a session, is either in the state or
//! made by a pending command that names the key. A read that has waited for that command is
//! therefore judged again.

pub(crate) mod footprint;
mod indirect;

use std::collections::BTreeMap;

use warlock_data::base::limits::DATE_SPREAD_US_MAX;
use warlock_data::log::entry::Entries;
use warlock_keyspace::keyspace::pending::{Area, Marks};
use warlock_resp::{RequestSpans, mutant};

use self::footprint::Footprint;
use self::indirect::Prospect;
use super::applier::Applier;
use super::reader::Reader;

/// The pending batches of a replica. It costs nothing until there is one.
#[derive(Debug)]
pub struct Forecast {
    reader: Reader,
    /// Bytes of the name of a [part](Applier::keep_part).
    part_name_length: usize,
    /// By slot, each with the most bytes that it adds to the data.
    batches: BTreeMap<u64, Vec<(Pending, u64)>>,
    spans: RequestSpans,
}

/// The place and the stamp of a pending batch.
#[derive(Clone, Copy, Debug)]
pub struct Pending {
    /// Its slot.
    pub slot: u64,
    /// Its log time, in microseconds since the Unix epoch.
    pub log_time_us: u64,
    /// By how many microseconds its date is ahead of that.
    pub date_ahead_us: i64,
    /// The feature version that it requests.
    pub feature_version: u32,
}

impl Forecast {
    /// The only forecast for the state of `reader`, whose parts have names of so many bytes.
    #[must_use]
    pub fn new(reader: Reader, part_name_length: usize) -> Self {
        Self { reader, part_name_length, batches: BTreeMap::new(), spans: RequestSpans::default() }
    }

    /// Makes a batch pending until its slot is [applied](Self::settle). A slot may have several.
    /// Without the `applier`, which must be between two batches, every read waits until then.
    pub fn add<'e>(
        &mut self,
        batch: Pending,
        proposals: impl Iterator<Item = Entries<'e>>,
        applier: Option<&Applier>,
    ) {
        if batch.slot < self.reader.next_slot() {
            return;
        }
        let marks = self.reader.shared.pending.get_or_init(Marks::default);
        let (end, keyspace) = (batch.slot + 1, applier.map(Applier::keyspace));
        let mut footprint = Footprint::new((&self.reader, marks), keyspace, end);
        for mut entries in proposals {
            while let Some(entry) = entries.next(&mut self.spans) {
                match entry {
                    Ok((head, request)) => footprint.add(head, request, self.part_name_length),
                    Err(_) => marks.raise_area(Area::Rules, end),
                }
            }
        }
        // The first batch brings the hash that places keys.
        let is_seeded = self.reader.shared.hasher().is_seeded();
        if !is_seeded || batch.feature_version > self.reader.feature_version() {
            marks.raise_area(Area::Rules, end);
        }
        self.batches.entry(batch.slot).or_default().push((batch, footprint.growth()));
        match applier {
            Some(applier) => self.settle(applier),
            None => marks.publish_unreviewed(end),
        }
    }

    /// Forgets the batches that `applier` has applied, and marks what the others may change in its
    /// state. Call it after each batch, and after a snapshot has replaced the state.
    #[inline]
    pub fn settle(&mut self, applier: &Applier) {
        if !self.batches.is_empty() {
            self.review(applier);
        }
    }

    fn review(&mut self, applier: &Applier) {
        let marks = self.reader.shared.pending.get_or_init(Marks::default);
        let (settled, clock) = (self.reader.next_slot(), applier.keyspace().state.clock);
        while let Some(first) = self.batches.first_entry().filter(|it| *it.key() < settled) {
            first.remove();
        }
        let Some(end) = self.batches.last_key_value().map(|(slot, _)| slot + 1) else {
            return marks.publish_review([settled, settled], 0);
        };
        let (mut time_us, mut growth) = (clock.log_time_us, 0_u64);
        let (mut least_ahead, mut most_ahead) = (clock.date_ahead_us, clock.date_ahead_us);
        for (batch, bytes) in self.batches.values().flatten() {
            (time_us, growth) = (time_us.max(batch.log_time_us), growth.saturating_add(*bytes));
            least_ahead = least_ahead.min(batch.date_ahead_us);
            most_ahead = most_ahead.max(batch.date_ahead_us);
        }
        // A reader derives the date from log time, by the offset of whichever batch was last.
        match most_ahead.abs_diff(least_ahead) {
            spread_us @ ..=DATE_SPREAD_US_MAX => time_us = time_us.saturating_add(spread_us),
            _ => marks.raise_area(Area::Data, end),
        }
        if !applier.status().clients.postponed.is_empty() {
            let mut footprint = Footprint::new((&self.reader, marks), None, end);
            footprint.add_postponed(applier.keyspace());
            growth = growth.saturating_add(footprint.growth());
        }
        if !mutant!(IndirectEffectsIgnored) {
            Prospect { applier, marks, settled, end, time_us, growth }.mark();
        }
        marks.publish_review([settled, end], time_us);
    }
}
