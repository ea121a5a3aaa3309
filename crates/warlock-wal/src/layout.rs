//! The names of the files in a data directory. See `docs/internals/format.md`.

use warlock_paxos::Slot;

/// The name of the identity file.
pub const IDENTITY_FILE: &str = "identity";
/// The name of the file that keeps a node closed until its cluster is protected.
pub const CHARTER_FILE: &str = "charter";
/// The name of the file with the private keys of a member.
pub const KEYRING_FILE: &str = "keyring";
/// The name of the file with the peer address that a sole voter must have on an interface.
pub const ADDRESS_FILE: &str = "address";
/// The name of the file with new peer addresses that the membership does not have yet.
pub const MOVES_FILE: &str = "moves";
/// The name of the file with the peer address of a member, until this node has joined its cluster.
pub const JOIN_FILE: &str = "join";
/// The name of the file with the built-in certificate authorities that are trusted.
pub const CA_FILE: &str = "ca.pem";
/// The name of the file with the settings of this node that its cluster has applied.
pub const APPLIED_FILE: &str = "applied";
/// The name of the file with which `warlockd reset-admin` asks for an administrator.
pub const RESET_ADMIN_FILE: &str = "reset-admin";
/// The name of the file with which `warlock-admin init` and `join` do so.
pub const ENROL_ADMIN_FILE: &str = "enrol-admin";
pub(crate) const LOCK_FILE: &str = "lock";
/// Its space is for a full disk, its content for nobody.
pub(crate) const RESERVE_FILE: &str = "reserve";
/// The membership that the node has last recorded. A new directory lacks it.
pub const MEMBERSHIP_FILE: &str = "membership";
pub(crate) const LOG_END_FILE: &str = "log-end";
/// The initial state of a new cluster, until it is installed as a snapshot.
pub(crate) const INITIAL_STATE_FILE: &str = "foundation.tmp";

/// The start of the names of all files that are kept to undo a flush.
const UNDO_PREFIX: &str = "undo-";
pub(crate) const UNDO_POINTS_FILE: &str = "undo-points";

/// Suffix of files that are not complete yet; opening the directory removes them.
pub(crate) const TEMPORARY_SUFFIX: &str = ".tmp";
/// Suffix of snapshots that failed verification.
pub(crate) const DAMAGED_SUFFIX: &str = ".damaged";

/// The start of the names of subdirectories that hold earlier data. A number follows.
pub(crate) const SET_ASIDE_PREFIX: &str = "set-aside-";

/// Whether this subdirectory holds data that was [set aside](crate::FsDisk::set_aside).
#[must_use]
pub fn is_set_aside(name: &str) -> bool {
    name.strip_prefix(SET_ASIDE_PREFIX).is_some_and(|number| number.parse::<u32>().is_ok())
}

/// Whether a directory may have this file before a node has stored its identity there.
#[must_use]
pub fn precedes_identity(name: &str) -> bool {
    ["lost+found", LOCK_FILE, RESERVE_FILE].contains(&name)
        || name.strip_suffix(TEMPORARY_SUFFIX) == Some(IDENTITY_FILE)
        || is_set_aside(name)
}

/// The newest snapshot format that this program knows.
pub(crate) const SNAPSHOT_VERSION: u32 = 1;

/// The file of the segment whose first frame has the sequence number `first`.
pub(crate) fn segment_name(first: u64) -> String {
    format!("wal-{first:016x}.log")
}

/// The sequence number of the first frame, if `file` is the name of a segment.
pub(crate) fn segment_first(file: &str) -> Option<u64> {
    let digits = file.strip_prefix("wal-")?.strip_suffix(".log")?;
    let first = u64::from_str_radix(digits, 16).ok()?;
    (segment_name(first) == file).then_some(first)
}

/// The first sequence numbers of the segments among the file `names`, ascending.
pub(crate) fn segments_of(names: &[String]) -> Vec<u64> {
    let mut firsts: Vec<u64> = names.iter().filter_map(|name| segment_first(name)).collect();
    firsts.sort_unstable();
    firsts
}

/// The file of the snapshot of the slots below `slot`.
#[must_use]
pub fn snapshot_name(slot: Slot) -> String {
    format!("snapshot-{:016x}.snap", slot.position())
}

/// The slot, if `file` is the name of a snapshot.
pub(crate) fn snapshot_slot(file: &str) -> Option<Slot> {
    let digits = file.strip_prefix("snapshot-")?.strip_suffix(".snap")?;
    let slot = Slot::new(u64::from_str_radix(digits, 16).ok()?);
    (snapshot_name(slot) == file).then_some(slot)
}

/// The name of a snapshot that only an undo point needs.
pub(crate) fn undo_state_name(slot: Slot) -> String {
    format!("{UNDO_PREFIX}{:016x}.state", slot.position())
}

/// The name of a segment that only an undo point needs.
pub(crate) fn undo_segment_name(first: u64) -> String {
    format!("{UNDO_PREFIX}{first:016x}.wal")
}

/// The sequence number of the first frame, if `file` is such a name.
pub(crate) fn undo_segment_first(file: &str) -> Option<u64> {
    undo_number(file, ".wal")
}

/// Whether `file` is the list of undo points, or is kept for one.
pub(crate) fn is_for_undo(file: &str) -> bool {
    file == UNDO_POINTS_FILE || undo_segment_first(file).or(undo_number(file, ".state")).is_some()
}

fn undo_number(file: &str, suffix: &str) -> Option<u64> {
    let digits = file.strip_prefix(UNDO_PREFIX)?.strip_suffix(suffix)?;
    u64::from_str_radix(digits, 16).ok().filter(|_| digits.len() == 16)
}

/// Whether a file of this name shows that a node has run in the directory.
pub(crate) fn shows_use(file: &str) -> bool {
    segment_first(file).is_some() || snapshot_slot(file).is_some() || file == MEMBERSHIP_FILE
}
