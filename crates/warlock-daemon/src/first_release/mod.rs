//! Readers for the data directory of the first release (commit 2296fbd), for `warlockd migrate`.
//!
//! Later releases changed the file formats without changing their version numbers, so this module
//! shares no format code with the rest of the program, and replays the log with its own copy of the
//! old commands. Only the `long double` arithmetic, which x86 defines, is the store's. The module
//! never writes, and returns all of a node's data or an error.
//!
//! `crates/warlock-wal/FORMAT.md` at that commit describes the files.

mod commands;
mod identity;
mod log;
mod probe;
mod snapshot;
mod state;

use std::fs;
use std::path::Path;

use bytes::Buf;
use warlock_wal::{ClusterId, ClusterKey, Secret};
use xxhash_rust::xxh3::xxh3_128;

pub(crate) use identity::{Identity, Membership};
pub(crate) use log::Ballot;
pub(crate) use probe::find_running;
pub(crate) use state::State;

/// Everything that one node of the first release has stored.
#[derive(Debug)]
pub(crate) struct Contents {
    /// The keys after the last log entry.
    pub(crate) state: State,
    /// The highest ballot under which the node accepted an entry.
    pub(crate) ballot: Ballot,
    /// Slots at the end of the log that the node accepted and does not know to be decided.
    pub(crate) undecided: u64,
    /// Whether the log ends with an incomplete write, which no client saw acknowledged.
    pub(crate) is_torn: bool,
    /// The newest membership; `None` if it is still `cluster.initial_members`.
    pub(crate) membership: Option<Membership>,
}

/// Why the files of the first release cannot be read.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ReadError {
    #[error("cannot read {0}: {1}")]
    Io(String, std::io::Error),
    #[error("{0} is damaged")]
    Damaged(String),
    #[error("{0} is damaged: it is truncated, or its header is unreadable")]
    Header(String),
    #[error("{0} is damaged: frame {1} cannot be read")]
    Frame(String, u64),
    #[error("its log (wal-*.log) is missing")]
    NoLog,
    #[error("the log entry of slot {0} is malformed")]
    Entry(u64),
    #[error("slot {0} is missing from its snapshot and log, which reach to slot {1}")]
    Gap(u64, u64),
}

impl Contents {
    /// Reads the newest snapshot in `directory` and replays the log after it. `progress` gets a
    /// line before each long step.
    pub(crate) fn read(directory: &Path, progress: &dyn Fn(&str)) -> Result<Self, ReadError> {
        let names = file_names(directory)?;
        let newest = names.iter().filter_map(|name| Some((snapshot::slot_of(name)?, name))).max();
        let snapshot = match newest {
            Some((slot, name)) => {
                progress(&format!("reading {name}"));
                snapshot::read(directory, name, slot)?
            }
            None => snapshot::Snapshot::default(),
        };
        let snapshot::Snapshot { mut state, ballot, membership } = snapshot;
        let log = log::read(directory, &names, state.next_slot, progress)?;
        let recorded = Membership::read(directory, log.membership_edition)?;
        progress(&format!("replaying {} log entries", log.batches.len()));
        for (slot, batch) in log.batches {
            if slot != state.next_slot {
                break;
            }
            state.apply(&batch).ok_or(ReadError::Entry(slot))?;
        }
        if state.next_slot < log.end {
            return Err(ReadError::Gap(state.next_slot, log.end - 1));
        }
        state.remove_expired();
        Ok(Self {
            undecided: state.next_slot - log.decided,
            ballot: log.ballot.unwrap_or(ballot),
            is_torn: log.is_torn,
            membership: recorded.into_iter().chain(membership).max_by_key(|it| it.view),
            state,
        })
    }
}

/// Whether the first release wrote the data directory at `path`. Changes nothing.
pub(crate) fn is_first_release(path: &Path) -> bool {
    Identity::read(path).is_some()
}

/// The names of the files in which the first release keeps data, the identity last.
pub(crate) fn file_names(directory: &Path) -> Result<Vec<String>, ReadError> {
    let (mut names, unreadable) = (Vec::new(), |it| ReadError::Io("the directory".into(), it));
    for entry in fs::read_dir(directory).map_err(unreadable)? {
        names.extend(entry.map_err(unreadable)?.file_name().into_string());
    }
    names.retain(|name| {
        snapshot::slot_of(name).is_some()
            || log::sequence_of(name).is_some()
            || [identity::IDENTITY_FILE, identity::MEMBERSHIP_FILE].contains(&name.as_str())
    });
    names.sort_by_key(|name| (name == identity::IDENTITY_FILE, name.clone()));
    Ok(names)
}

/// The key that stands for the old cluster in the lineage of a migrated one.
///
/// The first release had no keys, so every node derives the same one from the cluster name. Two
/// nodes that were each migrated into a cluster recognize each other by it, and one of them stops.
pub(crate) fn cluster_key(name: &str) -> ClusterKey {
    let id = xxh3_128(format!("first release: {name}").as_bytes());
    ClusterKey { id: ClusterId::new(id), secret: Secret::new([0; Secret::LENGTH]) }
}

/// Whether `block` starts with `magic`, followed by the checksum of all its other bytes.
fn is_intact(block: &[u8], magic: &[u8; 8]) -> bool {
    block.len() >= 12
        && block.starts_with(magic)
        && (&block[8..]).get_u32_le() == crc32c::crc32c_append(crc32c::crc32c(magic), &block[12..])
}

/// The number in a file name such as `wal-0000000000000001.log`.
fn number_in(name: &str, prefix: &str, suffix: &str) -> Option<u64> {
    let digits = name.strip_prefix(prefix)?.strip_suffix(suffix)?;
    u64::from_str_radix(digits, 16).ok().filter(|number| format!("{number:016x}") == digits)
}

/// Takes `length` bytes from the front of `from`.
fn take<'a>(from: &mut &'a [u8], length: impl TryInto<usize>) -> Option<&'a [u8]> {
    from.split_off(..length.try_into().ok()?)
}
