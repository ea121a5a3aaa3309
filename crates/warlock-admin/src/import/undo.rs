//! Copies the keys of an RDB file into a cluster that serves, without overwriting any.
//!
//! A [`Marker`] records with each transaction how many keys are done, so that a later run resumes.

mod batch;
mod compare;
mod keys;

use std::fs::File;
use std::time::Duration;

use serde::Serialize;
use warlock_client::internal::Login;
use warlock_node::Pattern;
use warlock_resp::Value;
use warlock_resp::text::quote;

use self::batch::{Batch, Position};
use self::compare::{Found, find};
use self::keys::{Key, Keys};
use super::cluster::Cluster;
use super::connection::bytes;
use super::endpoint::Endpoint as _;
use super::limits::{BATCH_COMMANDS, BATCH_LENGTH, EXAMPLE_LENGTH};
use super::marker::Marker;
use super::now_ms;
use crate::output::failure::Failure;

/// Keys that a summary names.
const NAMED_MAX: usize = 20;

/// Which keys of the file are copied, and how.
pub(crate) struct Selection<'a> {
    pub(crate) slot: u64,
    pub(crate) databases: &'a [u8],
    /// The memory that all keys of those databases took.
    pub(crate) flushed_bytes: u64,
    pub(crate) pattern: Option<&'a Pattern>,
    /// Precedes the name of a key that has another value now.
    pub(crate) prefix: Option<&'a str>,
    /// Whether the backend reads the payloads of the file.
    pub(crate) takes_payloads: bool,
    /// Whether other keys may be evicted to make room.
    pub(crate) may_evict: bool,
    /// Whether the keys of an interrupted run can still be there.
    pub(crate) may_resume: bool,
}

/// What a copy would do.
#[derive(Debug, Default)]
pub(crate) struct Census {
    /// The keys that are still to be copied under their own names.
    pub(crate) missing: u64,
    /// Those of them that look like the locks of Redis libraries.
    pub(crate) locks: u64,
    /// The keys that have another value now.
    pub(crate) existing: Named,
    /// The keys that are still to be looked at, and have not expired.
    pub(crate) keys: u64,
    /// An estimate of the memory that the copies take.
    pub(crate) bytes: u64,
    pub(crate) room: Option<Room>,
    /// Whether an interrupted run is resumed, or cannot be because it had other keys.
    pub(crate) is_resumed: bool,
    pub(crate) is_restarted: bool,
}

/// What is left of the memory limit.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Room {
    pub(crate) bytes: u64,
    /// Whether the cluster evicts keys at the limit.
    pub(crate) evicts: bool,
}

/// What a copy has done. Its JSON form is a public interface.
#[derive(Debug, Default, Serialize)]
pub(crate) struct Tally {
    pub(crate) copied: u64,
    /// Keys that had their old value already.
    pub(crate) unchanged: u64,
    /// Keys that have another value, and whose old one is now under the prefix.
    pub(crate) under_prefix: u64,
    /// Keys that have another value, and whose old one was not copied.
    pub(crate) existing: Named,
    pub(crate) expired: u64,
    /// Keys that lack their old value after a node failed before it replied. They existed, or were
    /// copied and have been changed since.
    pub(crate) unknown: u64,
    /// Keys of sessions, which only their owners can set again.
    pub(crate) session_keys: Named,
    /// Streams that were copied without the pending entries of their deleted messages.
    pub(crate) pending_deleted: Named,
    /// What the summary of an interrupted run would have named as left out.
    pub(crate) left_out_earlier: u64,
}

/// A number of keys, and the first names.
#[derive(Debug, Default, Serialize)]
pub(crate) struct Named {
    pub(crate) count: u64,
    pub(crate) examples: Vec<String>,
}

/// What the census has decided about a key.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Plan {
    Copy,
    CopyUnderPrefix,
    Unchanged,
    UnderPrefix,
    Taken,
    Expired,
    OfSession,
}

pub(crate) struct Copy<'a> {
    cluster: Cluster,
    marker: Marker,
    selection: Selection<'a>,
    keys: Keys,
    fingerprint: String,
    /// How far an earlier run has come.
    start: Position,
    /// For each key after that.
    plans: Vec<Plan>,
}

impl<'a> Copy<'a> {
    pub(crate) fn new(
        (addresses, login): (&[String], Login),
        timeout: Duration,
        selection: Selection<'a>,
        file: File,
    ) -> Result<Self, Failure> {
        let keys = Keys::of(file, &selection)?;
        let mut cluster = Cluster::find(addresses, login, timeout)?;
        let mut marker = Marker::new(format!("warlock-admin:undo:{}", selection.slot).as_bytes());
        marker.held = marker.read(&mut cluster)?;
        let (fingerprint, held) =
            (keys.fingerprint(), String::from_utf8_lossy(bytes(&marker.held)));
        let start = held.strip_prefix(&fingerprint).filter(|_| selection.may_resume);
        let start = start.and_then(Position::parse).unwrap_or_default();
        Ok(Self { cluster, marker, selection, keys, fingerprint, start, plans: Vec::new() })
    }

    /// Looks up the keys, and changes nothing. `progress` gets the number of keys so far.
    pub(crate) fn census(&mut self, mut progress: impl FnMut(u64)) -> Result<Census, Failure> {
        let is_resumed = self.selection.may_resume
            && bytes(&self.marker.held).starts_with(self.fingerprint.as_bytes());
        let is_restarted = !is_resumed && self.marker.held != Value::Null;
        let (mut census, mut length) =
            (Census { is_resumed, is_restarted, ..Census::default() }, 0);
        let mut keys = self.keys.after(self.start.keys).peekable();
        while let Some(first) = keys.next().transpose()? {
            let (database, mut page_length, mut page) = (first.database, 0, vec![first]);
            while page.len() < BATCH_COMMANDS
                && page_length < BATCH_LENGTH
                && let Some(key) =
                    keys.next_if(|it| it.as_ref().is_ok_and(|it| it.database == database))
            {
                page.push(key.inspect(|it| page_length += it.length())?);
            }
            let plans = plan(&mut self.cluster, self.selection.prefix, &page)?;
            for (key, plan) in page.iter().zip(plans) {
                census.count(key, plan);
                length += if matches!(plan, Plan::Copy | Plan::CopyUnderPrefix) {
                    key.length()
                } else {
                    0
                };
                self.plans.push(plan);
            }
            progress(census.keys);
        }
        census.bytes = self.footprint().of(length);
        // A backing Redis has a limit of its own.
        census.room = Room::of(&mut self.cluster)?.filter(|_| self.selection.takes_payloads);
        Ok(census)
    }

    /// Copies the keys, as the census has planned. `progress` gets the number of keys so far.
    pub(crate) fn run(&mut self, mut progress: impl FnMut(u64)) -> Result<Tally, Failure> {
        let evicts = Room::of(&mut self.cluster)?.is_some_and(|it| it.evicts);
        let guard = (evicts && !self.selection.may_evict).then(|| self.footprint());
        let Self { cluster, marker, selection, keys, fingerprint, start, plans } = self;
        let mut batch = Batch::new(cluster, marker, selection, fingerprint, *start, guard);
        let added =
            (0..).zip(keys.after(start.keys).zip(plans)).try_for_each(|(done, (key, plan))| {
                progress(done);
                batch.add(key?, *plan)
            });
        batch.finish(added)
    }

    /// Removes the record of the progress.
    pub(crate) fn conclude(mut self) -> Result<(), Failure> {
        if self.marker.held == Value::Null { Ok(()) } else { self.marker.remove(&mut self.cluster) }
    }

    fn footprint(&self) -> Footprint {
        let length = self.keys.flushed_length.max(1);
        Footprint { bytes: self.selection.flushed_bytes.max(length), length }
    }
}

/// Decides about keys of one database.
fn plan(cluster: &mut Cluster, prefix: Option<&str>, keys: &[Key]) -> Result<Vec<Plan>, Failure> {
    let now_ms = now_ms();
    let judge = |(key, found): (&Key, Found)| match found {
        _ if key.is_of_session() => Plan::OfSession,
        _ if key.has_expired(now_ms) => Plan::Expired,
        Found::Nothing => Plan::Copy,
        Found::Same => Plan::Unchanged,
        Found::Other => Plan::Taken,
    };
    let found = find(cluster, "", &Vec::from_iter(keys))?;
    let mut plans = Vec::from_iter(keys.iter().zip(found).map(judge));
    if let Some(prefix) = prefix {
        let (taken, plans): (Vec<_>, Vec<_>) =
            keys.iter().zip(&mut plans).filter(|(_, plan)| **plan == Plan::Taken).unzip();
        for (plan, found) in plans.into_iter().zip(find(cluster, prefix, &taken)?) {
            *plan = match found {
                Found::Nothing => Plan::CopyUnderPrefix,
                Found::Same => Plan::UnderPrefix,
                Found::Other => Plan::Taken,
            };
        }
    }
    Ok(plans)
}

/// The `bytes` of memory that keys with this `length` of names and payloads took.
#[derive(Clone, Copy)]
struct Footprint {
    bytes: u64,
    length: u64,
}

impl Footprint {
    fn of(self, length: usize) -> u64 {
        let bytes = length as u128 * u128::from(self.bytes) / u128::from(self.length);
        bytes.try_into().unwrap_or(u64::MAX)
    }
}

impl Room {
    /// `None` for a cluster without a limit.
    fn of(cluster: &mut Cluster) -> Result<Option<Self>, Failure> {
        let info = cluster.info("memory")?;
        let field = |name: &str| info.iter().find(|it| it.0 == name).map_or("", |it| &it.1);
        let [most, used] = ["maxmemory", "used_memory"].map(|it| field(it).parse().unwrap_or(0));
        let evicts = field("maxmemory_policy") != "noeviction";
        Ok((most > 0).then_some(Self { bytes: u64::saturating_sub(most, used), evicts }))
    }
}

impl Census {
    fn count(&mut self, key: &Key, plan: Plan) {
        self.keys += u64::from(plan != Plan::Expired);
        match plan {
            Plan::Copy => {
                self.missing += 1;
                self.locks += u64::from(key.looks_like_lock());
            }
            Plan::CopyUnderPrefix | Plan::UnderPrefix | Plan::Taken => self.existing.add(key),
            Plan::Unchanged | Plan::Expired | Plan::OfSession => {}
        }
    }
}

impl Tally {
    /// The number of keys that are not as they were before the flush.
    pub(crate) const fn left_out(&self) -> u64 {
        let named = self.existing.count + self.session_keys.count + self.pending_deleted.count;
        named + self.unknown + self.left_out_earlier
    }
}

impl Named {
    fn add(&mut self, key: &Key) {
        self.count += 1;
        if self.examples.len() < NAMED_MAX {
            self.examples.push(shown(key));
        }
    }
}

fn shown(Key { database, name, .. }: &Key) -> String {
    format!("{} in database {database}", quote(&name[..name.len().min(EXAMPLE_LENGTH)]))
}
