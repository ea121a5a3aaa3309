//! Internal crate of Warlock: its Rust interface may change in any release.
//!
//! A codec for the serialisation format of Redis: RDB files and the payloads of `DUMP`.
//!
//! The decoder passes one [`Event`] at a time to a [`Visitor`] and never holds a whole value, so a
//! value with millions of elements needs no more memory than a small one. Except for a bitmap, it
//! allocates nothing on the strength of a declared length alone. It has two modes:
//!
//! | | strict | lenient |
//! |---|---|---|
//! | functions | [`read_dump_strict`], [`read_libraries`] | [`read_file`], [`read_dump`] |
//! | used by | `RESTORE`, `FUNCTION RESTORE` | `warlock-admin import` |
//! | formats | from Redis 2.6 to those of the given [`Formats`] | all |
//! | memory | charged to a [`Budget`] | strings over [`limits::STRING_LENGTH_MAX`] are skipped |
//!
//! Strict mode is part of the replicated state machine. Which payloads it accepts, and how much it
//! has charged when it returns, must not change within a feature version: both decide replies.
//!
//! The [`mod@write`] functions produce the plain encoding of each type.

mod budget;
mod error;
mod event;
mod format;
pub mod limits;
mod read;
pub mod write;

pub use budget::Budget;
pub use error::Error;
pub use event::{Event, Score, StreamHead, StreamId, ValueType, Visitor};
pub use format::BackLengths;
pub use read::{
    FileInfo, Formats, Piece, read_dump, read_dump_strict, read_file, read_libraries, read_pieces,
};
