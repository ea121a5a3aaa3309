//! Decoding errors.

use std::io;

/// The reason why input was not decoded.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The file does not start with an RDB header.
    #[error("this is no RDB file")]
    NotRdb,
    /// The footer of a `DUMP` payload is missing, names a newer version, or has a wrong checksum.
    #[error("the version or the checksum of the DUMP payload is wrong")]
    Footer,
    /// The input violates the format in the stated way.
    #[error("the RDB data is damaged: {0}")]
    Damaged(&'static str),
    /// A record has an unknown type, so its end cannot be found.
    #[error("the RDB data is damaged, or too new: it has a record of type {0}")]
    UnknownType(u8),
    /// Valkey wrote the file while it took slots in, whose keys are in it only in part.
    #[error("the RDB data is from a Valkey that is in the middle of a migration of slots")]
    SlotImport,
    /// A sound payload has something that Warlock cannot hold. The text says what.
    #[error("Warlock cannot hold {0}")]
    Unsupported(&'static str),
    /// The decoded value would be larger than the [`Budget`](crate::Budget).
    #[error("the decoded value is too large")]
    BudgetExceeded,
    /// Reading the input failed.
    #[error(transparent)]
    Io(io::Error),
}

impl From<io::Error> for Error {
    fn from(error: io::Error) -> Self {
        match error.kind() == io::ErrorKind::UnexpectedEof {
            true => Self::Damaged("it ends too early"),
            false => Self::Io(error),
        }
    }
}
