//! What `warlockd migrate --join` and `warlock-admin join TOKEN` leave for the next start: the
//! address to join and, after a migration, a placeholder for the identity.

use std::fs;
use std::io::{self};
use std::path::Path;

use warlock_runtime::process::files::{PRIVATE, replace};
use warlock_settings::{ClusterStart, Settings};
use warlock_wal::IDENTITY_FILE;

use crate::first_release;

/// Holds the peer address of a member until this node has joined its cluster.
pub(super) const JOIN_FILE: &str = "join";

/// Stands in for the identity until the node starts. Without one, the first release would take the
/// directory for new and bootstrap an empty cluster.
pub(super) const PLACEHOLDER: &str =
    "This directory was migrated. Start it with warlockd 0.2.0 or later.\n";

/// Makes way for the identity of a node that starts for the first time after `migrate --join`.
pub(crate) fn remove_placeholder(directory: &Path) -> io::Result<()> {
    let path = directory.join(IDENTITY_FILE);
    let is_placeholder = fs::read(&path).is_ok_and(|content| content == PLACEHOLDER.as_bytes());
    if is_placeholder { fs::remove_file(path) } else { Ok(()) }
}

/// Has the next start ask the member at `address` for this node's seat.
pub(super) fn write_join_file(directory: &Path, address: &str) -> io::Result<()> {
    replace(&directory.join(JOIN_FILE), address.as_bytes(), PRIVATE)
}

/// The address to join that is recorded in `directory`.
pub(super) fn join_address(directory: &Path) -> Option<String> {
    Some(fs::read_to_string(directory.join(JOIN_FILE)).ok()?.trim().to_owned())
}

/// Whether the directory at `path` awaits `warlockd migrate`, or the join that follows it. The
/// settings of its node then describe the old cluster, and bootstrap no new one.
pub(crate) fn is_migrating(path: &Path) -> bool {
    first_release::is_first_release(path) || join_address(path).is_some()
}

/// Makes a node join the cluster that `warlockd migrate --join` named. Its settings file still
/// describes how the old cluster began, and following that could bootstrap a second cluster.
pub(crate) fn follow_join_file(settings: &mut Settings) {
    if let Some(address) = join_address(&settings.data_dir) {
        let observer = matches!(settings.cluster.start, ClusterStart::Join { observer: true, .. });
        settings.cluster.start = ClusterStart::Join { address: Some(address), observer };
    }
}

/// Forgets the address, once the node has joined.
pub(crate) fn remove_join_file(directory: &Path) {
    // A node that has joined ignores the file, so it does no harm if it stays.
    let _ = fs::remove_file(directory.join(JOIN_FILE));
}
