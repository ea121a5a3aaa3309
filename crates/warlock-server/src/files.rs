//! How many files this process may have open, and how many of them an engine gets.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// The limit of open files, once that is as high as it may be.
pub(crate) fn limit() -> u64 {
    let limit = getrlimit(Resource::Nofile);
    // What cannot be raised stays as it is.
    let _ = setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit });
    getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX)
}

/// Those that clients must leave to an engine: a node ends if that cannot read.
pub(crate) fn of_engine() -> u64 {
    (limit() / 4).min(ENGINE_FILES_MAX)
}

/// Half of them stay open, which is enough for some 50 GB; the others are for merges.
const ENGINE_FILES_MAX: u64 = 8192;
