//! Compares source and cluster key by key, with the commands that an application would use.
//!
//! It shares no code with the decoding of a copy, so a mistake there is detected here.

mod fingerprint;

use std::collections::BTreeSet;
use std::thread;

use warlock_node::library_as_written;
use warlock_resp::Value;

use self::fingerprint::fingerprints;
use super::connection::{Requests, bytes};
use super::endpoint::Endpoint;
use super::limits::{CLOCK_TOLERANCE_MS, DATABASES, PAUSE};
use super::marker::MARKER_DATABASE;
use super::progress::{Phase, Progress};
use super::report::{Comparison, Reason, Tally};
use super::source::Source;
use super::writer::MARKER;
use super::{libraries, now_ms};
use crate::cli::Import;
use crate::output::failure::Failure;

/// Comparisons of a key before it counts as different: it may be just expiring, or in transit in an
/// import with `--follow`.
const ATTEMPTS: usize = 3;
/// Once this many keys differ, the others are compared only once.
const RETRIED_KEYS_MAX: u64 = 100;
const LIBRARY: &str = "function library";

/// Compares all keys and libraries. What an import with these `options` leaves different by design
/// is listed, and does not make the sides unequal.
pub(super) fn compare(
    sources: &mut [Source],
    cluster: &mut dyn Endpoint,
    options: &Import,
    progress: &Progress,
) -> Result<Comparison, Failure> {
    progress.begin(Phase::Verifying, sources.iter_mut().map(Source::keys).sum::<Result<_, _>>()?);
    let mut found = Comparison::default();
    for source in sources.iter_mut() {
        let probe = source.call(&[b"HPEXPIRETIME"])?;
        let has_field_ttls = bytes(&probe).starts_with(b"ERR wrong number");
        let found = &mut found;
        Comparer { source, cluster, has_field_ttls, found, differing: 0 }.run(progress)?;
    }
    compare_libraries(sources, cluster, &mut found.differences)?;
    let equal = found.differences.all(|reason, detail| {
        let is_kept = options.replace || (detail == LIBRARY && !options.verify_only);
        // Redis does not tell its replicas of a consumer that has read nothing.
        (reason == Reason::Extra && is_kept) || (reason == Reason::OtherConsumers && options.follow)
    });
    Ok(Comparison { equal, ..found })
}

/// A library of the cluster is extra if no shard has it, and none hides its libraries.
fn compare_libraries(
    sources: &mut [Source],
    cluster: &mut dyn Endpoint,
    differences: &mut Tally,
) -> Result<(), Failure> {
    let ours = libraries::list(cluster)?.unwrap_or_default();
    let mut extra: BTreeSet<_> = ours.keys().collect();
    for source in sources {
        let theirs = libraries::list(source)?.unwrap_or_else(|reason| {
            differences.note(Reason::LibrariesHidden, &reason, 0, b"FUNCTION LIST");
            extra.clear();
            libraries::Codes::new()
        });
        let is_same = |name, code: &[u8]| {
            ours.get(name).is_some_and(|own| library_as_written(own) == library_as_written(code))
        };
        for (name, _) in theirs.iter().filter(|(name, code)| !is_same(*name, code)) {
            let reason =
                if ours.contains_key(name) { Reason::OtherContents } else { Reason::Missing };
            differences.note(reason, LIBRARY, 0, name);
        }
        extra.retain(|name| !theirs.contains_key(*name));
    }
    extra.into_iter().for_each(|name| differences.note(Reason::Extra, LIBRARY, 0, name));
    Ok(())
}

/// Compares one source. A shard redirects reads of other shards' keys, so they are not extra.
struct Comparer<'a> {
    source: &'a mut dyn Endpoint,
    cluster: &'a mut dyn Endpoint,
    /// Whether fields of hashes can expire in the source.
    has_field_ttls: bool,
    found: &'a mut Comparison,
    /// Keys that differ.
    differing: u64,
}

impl Comparer<'_> {
    fn run(mut self, progress: &Progress) -> Result<(), Failure> {
        for (database, _) in self.source.databases()? {
            let mut cursor = 0;
            loop {
                let keys = self.source.page(database, &mut cursor)?;
                self.found.keys += keys.len() as u64;
                progress.advance(keys.len() as u64);
                self.compare(database, keys)?;
                if cursor == 0 {
                    break;
                }
            }
        }
        for (database, _) in self.cluster.databases()? {
            self.find_extra(database)?;
        }
        Ok(())
    }

    fn compare(&mut self, database: u64, mut keys: Vec<Vec<u8>>) -> Result<(), Failure> {
        if database >= DATABASES.into() {
            keys.iter().for_each(|key| self.note(Reason::Missing, database, key));
            return Ok(());
        }
        for attempt in 1..=ATTEMPTS {
            let began = now_ms();
            let theirs = fingerprints(self.source, database, &keys, self.has_field_ttls)?;
            let ours = fingerprints(self.cluster, database, &keys, true)?;
            let tolerance_ms = CLOCK_TOLERANCE_MS + now_ms().saturating_sub(began);
            let reasons = theirs.iter().zip(&ours).map(|(a, b)| a.differs(b, tolerance_ms));
            let differing =
                keys.into_iter().zip(reasons).filter_map(|(key, why)| Some((key, why?)));
            let differing: Vec<_> = differing.collect();
            if differing.is_empty() || attempt == ATTEMPTS || self.differing >= RETRIED_KEYS_MAX {
                differing.iter().for_each(|(key, reason)| self.note(*reason, database, key));
                break;
            }
            keys = differing.into_iter().map(|(key, _)| key).collect();
            thread::sleep(PAUSE);
        }
        Ok(())
    }

    fn find_extra(&mut self, database: u64) -> Result<(), Failure> {
        let mut cursor = 0;
        loop {
            let mut keys = self.cluster.page(database, &mut cursor)?;
            keys.retain(|key| database != MARKER_DATABASE || key != MARKER);
            if count(self.source, database, &keys)? < keys.len() {
                // The cluster is asked last, as a key may have expired on both sides meanwhile.
                let lacking = having(self.source, database, keys, 0)?;
                let extra = having(self.cluster, database, lacking, 1)?;
                extra
                    .iter()
                    .for_each(|key| self.found.differences.note(Reason::Extra, "", database, key));
            }
            if cursor == 0 {
                return Ok(());
            }
        }
    }

    fn note(&mut self, reason: Reason, database: u64, key: &[u8]) {
        self.differing += 1;
        self.found.differences.note(reason, "", database, key);
    }
}

/// How many of the keys exist; 0 if the server rejects `EXISTS` with several keys.
fn count(side: &mut dyn Endpoint, database: u64, keys: &[Vec<u8>]) -> Result<usize, Failure> {
    let words: Vec<&[u8]> =
        [&b"EXISTS"[..]].into_iter().chain(keys.iter().map(|it| &it[..])).collect();
    let reply = side.read(database, &Requests::of(&words))?.remove(0);
    Ok(if let Value::Integer(count) = reply { count.try_into().unwrap_or(0) } else { 0 })
}

/// The keys for which `EXISTS` returns `answer`.
fn having(
    side: &mut dyn Endpoint,
    database: u64,
    keys: Vec<Vec<u8>>,
    answer: i64,
) -> Result<Vec<Vec<u8>>, Failure> {
    let mut requests = Requests::default();
    keys.iter().for_each(|key| requests.push(&[b"EXISTS", key]));
    let replies = keys.into_iter().zip(side.read(database, &requests)?);
    Ok(replies.filter(|(_, reply)| *reply == Value::Integer(answer)).map(|(key, _)| key).collect())
}
