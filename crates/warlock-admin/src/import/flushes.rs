//! Finds the flushes and swaps of other clients in the audit trail.
//!
//! The import's marker reveals only the flushes and swaps of the marker's own database.

use std::collections::BTreeSet;

use serde::Deserialize;
use warlock_errors::ErrorCode;

use super::cluster::Cluster;
use super::connection::{bytes, parse};
use super::endpoint::Endpoint as _;
use super::limits::DATABASES;
use crate::output::failure::Failure;

/// The state that an import needs to check the audit trail at its end.
#[derive(Default)]
pub(super) struct Flushes {
    /// The number of the last record before the import wrote a key.
    start: u64,
    /// The databases that the import has written.
    databases: BTreeSet<u8>,
    /// The number of flushes and swaps that the import has replayed from the source.
    own: u64,
}

#[derive(Deserialize)]
struct Record {
    number: u64,
    act: String,
}

impl Flushes {
    /// Disregards all that has happened so far.
    pub(super) fn begin(&mut self, cluster: &mut Cluster) -> Result<(), Failure> {
        self.start = records(cluster, &[b"1"])?.last().map_or(0, |it| it.number);
        Ok(())
    }

    /// Notes that the import writes this database.
    pub(super) fn note_write(&mut self, database: u64) {
        self.databases.extend(u8::try_from(database).ok());
    }

    /// Notes a command of the import that affects all keys of a database.
    pub(super) fn note_sweep(&mut self, words: &[Vec<u8>]) {
        if let [name, first, second] = words
            && name == b"SWAPDB"
        {
            let both = [first, second].map(|it| parse::<u8>(it).filter(|it| *it < DATABASES));
            // Any other swap does nothing, and leaves no record.
            if let [Some(first), Some(second)] = both
                && first != second
            {
                self.databases.extend([first, second]);
                self.own += 1;
            }
        } else {
            self.own += 1;
        }
    }

    /// Fails if another client has flushed or swapped one of the written databases since `begin`.
    pub(super) fn refuse_others(&self, cluster: &mut Cluster) -> Result<(), Failure> {
        let mut records = records(cluster, &[])?;
        records.retain(|it| it.number > self.start);
        let dropped = records.first().map_or(0, |it| it.number - self.start - 1);
        let databases = Vec::from_iter(self.databases.iter().copied());
        let seen = records.iter().filter(|it| displaces(&it.act, &databases)).count() as u64;
        let message = match () {
            () if seen > self.own => "another client has flushed or swapped a database",
            () if seen + dropped > self.own => {
                "the audit trail has overflowed, so a flush by another client may be hidden"
            }
            () => return Ok(()),
        };
        Err(Failure::new(ErrorCode::ImportFailed, message)
            .advise("`warlock-admin audit` shows who it was. Stop that client, and import again."))
    }
}

/// Whether the change in this audit record has removed all keys from one of the databases.
pub(crate) fn displaces(act: &str, databases: &[u8]) -> bool {
    match act.split_once(':') {
        Some(("FLUSHALL", _)) => true,
        Some(("FLUSHDB" | "SWAPDB", rest)) => {
            rest.split(' ').filter_map(|it| it.parse().ok()).any(|it| databases.contains(&it))
        }
        Some(_) | None => false,
    }
}

fn records(cluster: &mut Cluster, count: &[&[u8]]) -> Result<Vec<Record>, Failure> {
    let reply = cluster.call(&[&[&b"WARLOCK"[..], b"AUDIT"][..], count].concat())?;
    serde_json::from_slice(bytes(&reply))
        .map_err(|_| super::refusal("WARLOCK AUDIT", &String::from_utf8_lossy(bytes(&reply))))
}
