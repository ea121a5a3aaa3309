//! Divides the limit on open files between peers, HTTP, the log, the engine and clients, and writes
//! small private files.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use warlock_node::client::limits::{EXPORTS_MAX, MIGRATIONS_MAX};
use warlock_paxos::limits::{OBSERVERS_MAX, VOTERS_MAX};

/// The most peer connections that are in their handshake. One more ends the oldest: a member needs
/// milliseconds, and any other host may never finish. With this many, a member gets through even
/// while thousands connect each second.
pub(crate) const HANDSHAKES_MAX: usize = 256;

/// The most HTTP connections at a time.
pub(crate) const HTTP_MAX: usize = 128;

/// Three connections in each direction for every member, and the handshakes.
const PEERS_MAX: usize = 6 * (VOTERS_MAX + OBSERVERS_MAX) + 2 * HANDSHAKES_MAX;

/// The snapshot and the temporary file of each `SYNC`, and the socket of each `MIGRATE`.
const ERRANDS_MAX: usize = 2 * EXPORTS_MAX + MIGRATIONS_MAX;

/// The rest is for the log, snapshots and the runtime. No number of connections may keep the log
/// from opening its next file.
const RESERVED: u64 = (PEERS_MAX + HTTP_MAX + ERRANDS_MAX + 64) as u64;

/// The lowest common limit. A lower one would not cover the reserve.
const LIMIT_MIN: u64 = 1024;

/// Half of the files of an engine stay open, which is enough for some 50 GB; the others are for
/// merges.
const ENGINE_MAX: u64 = 8192;

const _: () = assert!(RESERVED + 128 <= LIMIT_MIN);

#[derive(Debug, thiserror::Error)]
#[error(
    "this process may have {0} open files, and needs {LIMIT_MIN} at least: raise the limit (ulimit \
     -n, or LimitNOFILE of the unit)"
)]
pub(crate) struct TooFewFiles(u64);

/// The share of client connections. Fails with [`TooFewFiles`].
pub(crate) fn of_clients(has_engine: bool) -> io::Result<usize> {
    let limit = limit();
    if limit < LIMIT_MIN {
        return Err(io::Error::other(TooFewFiles(limit)));
    }
    let room = limit - RESERVED - if has_engine { of_engine() } else { 0 };
    Ok(usize::try_from(room).unwrap_or(usize::MAX))
}

/// The share of an engine. Clients must leave it: a node stops if its engine cannot read.
pub(crate) fn of_engine() -> u64 {
    ((limit().max(LIMIT_MIN) - RESERVED) / 2).min(ENGINE_MAX)
}

/// Atomically and durably replaces a file that only its owner can read.
pub(crate) fn replace_private(directory: &Path, name: &str, bytes: &[u8]) -> io::Result<()> {
    let temporary = directory.join(format!("{name}.tmp"));
    // One that is left over may have other permissions. If it stays, the next step fails.
    let _ = fs::remove_file(&temporary);
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&temporary)?;
    file.write_all(bytes)?;
    file.sync_all()?;
    fs::rename(&temporary, directory.join(name))?;
    File::open(directory)?.sync_all()
}

/// Raises the limit as far as allowed, and returns it.
fn limit() -> u64 {
    let limit = getrlimit(Resource::Nofile);
    let _ = setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit });
    getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX)
}
