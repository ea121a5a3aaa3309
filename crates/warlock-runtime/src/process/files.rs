//! Divides the limit on open files between peers, HTTP, the log, the engine, the gateway and
//! clients, and writes small private files.

use std::fs::{self, File, OpenOptions, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::{OpenOptionsExt as _, PermissionsExt};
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
const JOBS_MAX: usize = 2 * EXPORTS_MAX + MIGRATIONS_MAX;

/// The rest is for the log, snapshots and the runtime. No number of connections may keep the log
/// from opening its next file.
const RESERVED: u64 = (PEERS_MAX + HTTP_MAX + JOBS_MAX + 64) as u64;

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
pub struct TooFewFiles(u64);

/// What the gateway gets even if clients then get less than they want: room for 1,000 followers of
/// a feed.
const GATEWAY_MIN: usize = 2048;

/// The share of client connections and the gateway together. Fails with [`TooFewFiles`].
pub fn of_clients(has_engine: bool) -> io::Result<usize> {
    let limit = limit();
    if limit < LIMIT_MIN {
        return Err(io::Error::other(TooFewFiles(limit)));
    }
    let room = limit - RESERVED - if has_engine { of_engine() } else { 0 };
    Ok(usize::try_from(room).unwrap_or(usize::MAX))
}

/// The part of that `room` for the `workers` beyond the four that the reserve covers, but never
/// more than half. Each has an event queue, a waker, and perhaps a link to a backing Redis.
#[must_use]
pub fn of_workers(room: usize, workers: usize) -> usize {
    (3 * workers.saturating_sub(4)).min(room / 2)
}

/// The part of that `room` for a gateway that wants `wanted` files: what the `clients` leave, but
/// enough to be of use, which is never more than half.
pub(crate) fn of_gateway(room: usize, clients: usize, wanted: usize) -> usize {
    room.saturating_sub(clients).max(GATEWAY_MIN.min(room / 2)).min(wanted)
}

/// The share of an engine. Clients must leave it: a node stops if its engine cannot read.
pub(crate) fn of_engine() -> u64 {
    ((limit().max(LIMIT_MIN) - RESERVED) / 2).min(ENGINE_MAX)
}

/// The mode of a file that only its owner can read.
pub const PRIVATE: u32 = 0o600;

/// Atomically and durably replaces a file, by way of `NAME.tmp`.
pub fn replace(path: &Path, bytes: &[u8], mode: u32) -> io::Result<()> {
    replace_through(&path.with_added_extension("tmp"), path, bytes, mode)
}

/// Like [`replace`], by way of a `draft` that no other process writes.
pub fn replace_through(draft: &Path, path: &Path, bytes: &[u8], mode: u32) -> io::Result<()> {
    // One that is left over may have other permissions. If it stays, the next step fails.
    _ = fs::remove_file(draft);
    let mut file = OpenOptions::new().write(true).create_new(true).mode(PRIVATE).open(draft)?;
    // Not every file system has modes.
    _ = file.set_permissions(Permissions::from_mode(mode));
    let written = file.write_all(bytes).and_then(|()| file.sync_all());
    written.and_then(|()| fs::rename(draft, path)).inspect_err(|_| _ = fs::remove_file(draft))?;
    let directory = path.parent().filter(|it| !it.as_os_str().is_empty());
    File::open(directory.unwrap_or(Path::new(".")))?.sync_all()
}

/// Raises the limit as far as allowed, and returns it.
fn limit() -> u64 {
    let limit = getrlimit(Resource::Nofile);
    let _ = setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit });
    getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn further_workers_take_files_from_clients() {
        assert_eq!([1, 4, 16, 64].map(|workers| of_workers(170, workers)), [0, 0, 36, 85]);
    }

    #[test]
    fn the_gateway_takes_files_from_clients_only_to_be_of_use() {
        let shares = [1_000_000, 19_000, 11_000, 200].map(|room| of_gateway(room, 10_000, 18_000));
        assert_eq!(shares, [18_000, 9000, GATEWAY_MIN, 100]);
    }
}
