//! Copies the keys of an RDB file into a cluster that serves, without overwriting any.
//!
//! A [`Marker`] records with each transaction how many keys are done, so that a later run resumes.

mod batch;

use std::fs::File;
use std::io::{BufReader, Seek as _};
use std::time::Duration;

use serde::Serialize;
use sha2::{Digest as _, Sha256};
use warlock_client::internal::Login;
use warlock_node::{ExportOptions, Pattern};
use warlock_rdb::{Piece, read_pieces};
use warlock_resp::Value;

use self::batch::Batch;
use super::cluster::Cluster;
use super::connection::{Requests, bytes};
use super::endpoint::Endpoint as _;
use super::limits::{EXAMPLE_LENGTH, PIPELINE_COMMANDS};
use super::marker::Marker;
use super::{now_ms, read_failed};
use crate::output::failure::Failure;

/// Keys that a summary names.
const NAMED_MAX: usize = 20;

/// The type of a string in a payload, and the longest payload that looks like the token of a lock.
const STRING: u8 = 0;
const TOKEN_PAYLOAD_MAX: usize = 128;

/// Which keys of the file are copied, and how.
pub(crate) struct Selection<'a> {
    pub(crate) slot: u64,
    pub(crate) databases: &'a [u8],
    pub(crate) pattern: Option<&'a Pattern>,
    /// Precedes the name of a key that exists.
    pub(crate) prefix: Option<&'a str>,
    /// Whether the backend reads the payloads of the file.
    pub(crate) takes_payloads: bool,
}

/// What a copy would do.
#[derive(Debug, Default)]
pub(crate) struct Census {
    /// The keys that are still to be copied, and have not expired.
    pub(crate) keys: u64,
    /// Those of them that look like the locks of Redis libraries.
    pub(crate) locks: u64,
    pub(crate) existing: Named,
    /// Whether an interrupted run is resumed, or cannot be because it had other keys.
    pub(crate) is_resumed: bool,
    pub(crate) is_restarted: bool,
}

/// What a copy has done. Its JSON form is a public interface.
#[derive(Debug, Default, Serialize)]
pub(crate) struct Tally {
    pub(crate) copied: u64,
    /// Keys that exist, and whose old value is now under the prefix.
    pub(crate) under_prefix: u64,
    /// Keys that exist, and whose old value was not copied.
    pub(crate) existing: Named,
    pub(crate) expired: u64,
    /// Keys that were copied unless they existed. A node failed before it replied.
    pub(crate) unknown: u64,
}

/// A number of keys, and the first names.
#[derive(Debug, Default, Serialize)]
pub(crate) struct Named {
    pub(crate) count: u64,
    pub(crate) examples: Vec<String>,
}

/// A key of the file.
struct Key {
    database: u64,
    name: Vec<u8>,
    deadline_ms: Option<u64>,
    payload: Vec<u8>,
}

pub(crate) struct Copy<'a> {
    cluster: Cluster,
    marker: Marker,
    selection: Selection<'a>,
    file: File,
    /// Identifies the selected keys and their order.
    fingerprint: String,
    /// How many of them an earlier run has done.
    first: u64,
}

impl<'a> Copy<'a> {
    pub(crate) fn new(
        (addresses, login): (&[String], Login),
        timeout: Duration,
        selection: Selection<'a>,
        file: File,
    ) -> Result<Self, Failure> {
        let mut cluster = Cluster::find(addresses, login, timeout)?;
        let mut marker = Marker::new(format!("warlock-admin:undo:{}", selection.slot).as_bytes());
        marker.held = marker.watch(&mut cluster)?;
        let mut names = Sha256::new();
        selection.visit(&file, 0, |_, key| {
            names.update(
                [&key.database.to_le_bytes()[..], &key.name.len().to_le_bytes(), &key.name]
                    .concat(),
            );
            Ok(())
        })?;
        let fingerprint = hex::encode(&names.finalize()[..8]);
        let held = String::from_utf8_lossy(bytes(&marker.held));
        let done =
            held.strip_prefix(&fingerprint).and_then(|it| it.split(' ').nth(1)?.parse().ok());
        Ok(Self { first: done.unwrap_or(0), cluster, marker, selection, file, fingerprint })
    }

    /// Looks up the keys, and changes nothing. `progress` gets the number of keys so far.
    pub(crate) fn census(&mut self, mut progress: impl FnMut(u64)) -> Result<Census, Failure> {
        let is_resumed = bytes(&self.marker.held).starts_with(self.fingerprint.as_bytes());
        let is_restarted = !is_resumed && self.marker.held != Value::Null;
        let (mut census, now_ms) =
            (Census { is_resumed, is_restarted, ..Census::default() }, now_ms());
        let mut names: Vec<(u64, Vec<u8>)> = Vec::new();
        let mut look_up = |names: &mut Vec<(u64, Vec<u8>)>, existing: &mut Named| {
            let Some(&(database, _)) = names.first() else { return Ok(()) };
            let mut requests = Requests::default();
            names.iter().for_each(|(_, name)| requests.push(&[b"EXISTS", name]));
            let found = names.drain(..).zip(self.cluster.read(database, &requests)?);
            found
                .filter(|it| it.1 == Value::Integer(1))
                .for_each(|((_, it), _)| existing.add(database, &it));
            Ok::<_, Failure>(())
        };
        self.selection.visit(&self.file, self.first, |_, key| {
            if names.len() >= PIPELINE_COMMANDS
                || names.first().is_some_and(|it| it.0 != key.database)
            {
                look_up(&mut names, &mut census.existing)?;
                progress(census.keys);
            }
            if !key.has_expired(now_ms) {
                census.keys += 1;
                census.locks += u64::from(key.looks_like_lock());
                names.push((key.database, key.name));
            }
            Ok(())
        })?;
        look_up(&mut names, &mut census.existing).map(|()| census)
    }

    /// Copies the keys. `progress` gets the number of keys that this run has done.
    pub(crate) fn run(&mut self, mut progress: impl FnMut(u64)) -> Result<Tally, Failure> {
        let mut batch = Batch::new(
            &mut self.cluster,
            &mut self.marker,
            &self.selection,
            &self.fingerprint,
            self.first,
        );
        self.selection.visit(&self.file, self.first, |number, key| {
            progress(number - self.first);
            batch.add(&key)
        })?;
        batch.finish()
    }

    /// Removes the record of the progress.
    pub(crate) fn conclude(mut self) -> Result<(), Failure> {
        self.marker.remove(&mut self.cluster)
    }
}

impl Selection<'_> {
    /// Shows `each` the selected keys with their numbers, from `first` on.
    fn visit(
        &self,
        mut file: &File,
        first: u64,
        mut each: impl FnMut(u64, Key) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        file.rewind().map_err(|error| read_failed(&error))?;
        let mut numbers = 0..;
        read_pieces(&mut BufReader::new(file), ExportOptions::COMPLETE.dialect, &mut |piece| {
            let Piece::Key { database, key: name, deadline_ms, payload } = piece else {
                return Ok(());
            };
            let is_selected = self.databases.iter().any(|it| u64::from(*it) == database)
                && self.pattern.is_none_or(|it| it.matches(&name))
                && !name.starts_with(b"warlock-admin:");
            match is_selected.then(|| numbers.next()).flatten().filter(|it| *it >= first) {
                Some(number) => each(number, Key { database, name, deadline_ms, payload }),
                None => Ok(()),
            }
        })
    }
}

impl Key {
    fn has_expired(&self, now_ms: u64) -> bool {
        self.deadline_ms.is_some_and(|it| it <= now_ms)
    }

    /// A short string with a deadline, or a key with a deadline that is called a lock.
    fn looks_like_lock(&self) -> bool {
        let is_token = self.payload[0] == STRING && self.payload.len() <= TOKEN_PAYLOAD_MAX;
        let is_called = || self.name.windows(4).any(|it| it.eq_ignore_ascii_case(b"lock"));
        self.deadline_ms.is_some() && (is_token || is_called())
    }
}

impl Named {
    fn add(&mut self, database: u64, name: &[u8]) {
        self.count += 1;
        if self.examples.len() < NAMED_MAX {
            self.examples.push(shown(database, name));
        }
    }
}

fn shown(database: u64, name: &[u8]) -> String {
    format!("\"{}\" in database {database}", name[..name.len().min(EXAMPLE_LENGTH)].escape_ascii())
}
