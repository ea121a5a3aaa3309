//! What `warlockd migrate --join` and `warlock-admin join TOKEN` leave for the next start: the
//! address to join and, after a migration, a placeholder for the identity.

use std::fs;
use std::io::{self};
use std::path::Path;

use warlock_runtime::process::files::{PRIVATE, replace};
use warlock_settings::files::join_address;
use warlock_wal::{IDENTITY_FILE, JOIN_FILE};

use crate::first_release;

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

/// Whether the directory at `path` awaits `warlockd migrate`, or the join that follows it. The
/// settings of its node then describe the old cluster, and bootstrap no new one.
pub(crate) fn is_migrating(path: &Path) -> bool {
    first_release::is_first_release(path) || join_address(path).is_some()
}

/// Forgets the address, once the node has joined.
pub(crate) fn remove_join_file(directory: &Path) {
    // A node that has joined ignores the file, so it does no harm if it stays.
    let _ = fs::remove_file(directory.join(JOIN_FILE));
}
