//! How many files this process may have open, and who gets them.

use std::io;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::{http, peer};

/// All that peers and HTTP may have, and some for the log, snapshots and the runtime. Whoever
/// connects must never leave the log without its next file.
const RESERVED: u64 = (peer::FILES_MAX + http::CONNECTIONS_MAX + 64) as u64;

/// The lowest limit that is common. A lower one would leave some of those to chance.
const LIMIT_MIN: u64 = 1024;

/// Half of the files of an engine stay open, which is enough for some 50 GB; the others are for
/// merges.
const ENGINE_MAX: u64 = 8192;

const _: () = assert!(RESERVED + 128 <= LIMIT_MIN);

/// Those that clients may have.
///
/// # Errors
/// The limit is too low for any.
pub(crate) fn of_clients(has_engine: bool) -> io::Result<usize> {
    let limit = limit();
    if limit < LIMIT_MIN {
        return Err(io::Error::other(format!(
            "this process may have {limit} open files, and needs {LIMIT_MIN} at least: raise the \
             limit (ulimit -n, or LimitNOFILE of the unit)"
        )));
    }
    let room = limit - RESERVED - if has_engine { of_engine() } else { 0 };
    Ok(usize::try_from(room).unwrap_or(usize::MAX))
}

/// Those that clients must leave to an engine: a node ends if that cannot read.
pub(crate) fn of_engine() -> u64 {
    ((limit().max(LIMIT_MIN) - RESERVED) / 2).min(ENGINE_MAX)
}

/// The limit, once that is as high as it may be.
fn limit() -> u64 {
    let limit = getrlimit(Resource::Nofile);
    // What cannot be raised stays as it is.
    let _ = setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit });
    getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX)
}
