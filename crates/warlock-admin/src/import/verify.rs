//! Compares source and cluster key by key, with the commands that an application would use.
//!
//! It shares no code with the decoding of a copy, so a mistake there is detected here.

mod fingerprint;

use std::thread;

use warlock_resp::Value;

use self::fingerprint::fingerprints;
use super::connection::{Requests, bytes};
use super::endpoint::Endpoint;
use super::limits::{CLOCK_TOLERANCE_MS, DATABASES, PAUSE};
use super::now_ms;
use super::progress::{Phase, Progress};
use super::report::{Comparison, Reason};
use super::writer::{MARKER, MARKER_DATABASE};
use crate::output::failure::Failure;

/// Comparisons of a key before it counts as different: it may be just expiring, or in transit in an
/// import with `--follow`.
const ATTEMPTS: usize = 3;
/// Once this many keys differ, the others are compared only once.
const RETRIED_KEYS_MAX: u64 = 100;

/// Compares all keys. Keys that only the cluster has are a difference unless it `is_shared`.
pub(super) fn compare(
    source: &mut dyn Endpoint,
    cluster: &mut dyn Endpoint,
    is_shared: bool,
    progress: &Progress,
) -> Result<Comparison, Failure> {
    let databases = source.databases()?;
    progress.begin(Phase::Verifying, databases.iter().map(|(_, keys)| keys).sum());
    let probe = source.call(&[b"HPEXPIRETIME"])?;
    let has_field_ttls = bytes(&probe).starts_with(b"ERR wrong number");
    let mut comparer =
        Comparer { source, cluster, has_field_ttls, found: Comparison::default(), differing: 0 };
    for (database, _) in databases {
        let mut cursor = 0;
        loop {
            let keys = comparer.source.page(database, &mut cursor)?;
            comparer.found.keys += keys.len() as u64;
            progress.advance(keys.len() as u64);
            comparer.compare(database, keys)?;
            if cursor == 0 {
                break;
            }
        }
    }
    for (database, _) in comparer.cluster.databases()? {
        comparer.find_extra(database)?;
    }
    let Comparison { differences, .. } = &comparer.found;
    let equal = if is_shared { !differences.has_losses() } else { differences.is_empty() };
    Ok(Comparison { equal, ..comparer.found })
}

struct Comparer<'a> {
    source: &'a mut dyn Endpoint,
    cluster: &'a mut dyn Endpoint,
    /// Whether fields of hashes can expire in the source.
    has_field_ttls: bool,
    found: Comparison,
    /// Keys that differ.
    differing: u64,
}

impl Comparer<'_> {
    fn compare(&mut self, database: u64, mut keys: Vec<Vec<u8>>) -> Result<(), Failure> {
        if database >= DATABASES.into() {
            keys.iter().for_each(|key| self.note(Reason::Missing, database, key));
            return Ok(());
        }
        for attempt in 1..=ATTEMPTS {
            let began = now_ms();
            let theirs = fingerprints(self.source, database, &keys, self.has_field_ttls)?;
            let ours = fingerprints(self.cluster, database, &keys, self.has_field_ttls)?;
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
