//! A script or a function as its command has found it.

use warlock_keyspace::features::scripts::{Flags, Invocation};

/// The SHA-1 of a source, in hexadecimal digits.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Sha(pub(crate) [u8; 40]);

/// A stored script. The entry is valid while the database of scripts has this digest.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Known {
    pub(crate) sha: Sha,
    pub(crate) digest: u64,
    /// Of its source, in bytes.
    pub(crate) length: usize,
    pub(crate) flags: Option<Flags>,
}

/// A script or a function that is about to run.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Call<'a> {
    pub(crate) invocation: Invocation<'a>,
    /// What errors call it.
    pub(crate) name: &'a [u8],
    /// `None` for a script that says nothing of itself.
    pub(crate) flags: Option<Flags>,
    /// It was called by a command that promises to change nothing.
    pub(crate) only_reads: bool,
}
