//! The write-ahead log: a sequence of frames in segment files. See `docs/internals/format-log.md`.

mod end;
mod frame;
mod mark;
mod open;
mod prepared;
mod reader;
mod recovered;
mod recovery;
mod segment;
mod stored;
mod writer;

pub use open::FoundLog;
pub use reader::LogReader;
pub use recovered::{Note, Recovered, StoredPValue, Tail};
pub use stored::{BatchReader, Replay, StoredBatch};
pub use writer::{Wal, WalOptions, WalStats};
