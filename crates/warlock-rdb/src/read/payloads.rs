//! Takes a file of the [`Encoder`](crate::write::Encoder) apart, for a server that is running.

use std::io::BufRead;

use super::input::Input;
use super::{Mode, Reader};
use crate::format::opcode;
use crate::write::{Dialect, sealed};
use crate::{Error, Event};

/// What one command can create in a server.
#[derive(Debug)]
#[expect(missing_docs, reason = "the variants describe their fields")]
pub enum Piece {
    /// A key, when it expires, and its value as `RESTORE` takes it.
    Key { database: u64, key: Vec<u8>, deadline_ms: Option<u64>, payload: Vec<u8> },
    /// The source code of a function library.
    Library(Vec<u8>),
}

/// Passes on the pieces of a file in this dialect. It holds one value at a time in memory.
///
/// # Errors
/// An [`Error`], or that of `each`. The checksum is verified last.
pub fn read_pieces<E: From<Error>>(
    bytes: &mut dyn BufRead,
    dialect: Dialect,
    each: &mut dyn FnMut(Piece) -> Result<(), E>,
) -> Result<(), E> {
    let mut input = Input::new(bytes, Mode::Lenient).with_checksum();
    if input.array::<9>()? != dialect.magic() {
        return Err(Error::NotRdb.into());
    }
    let mut ignore = |_: Event<'_>| Ok::<(), Error>(());
    let mut reader = Reader::new(input, dialect.version(), &mut ignore);
    let (mut database, mut deadline_ms) = (0, None);
    loop {
        match reader.input.byte()? {
            opcode::END => return Ok(reader.input.verify_checksum()?),
            opcode::SELECT => database = reader.input.number()?,
            opcode::DEADLINE_MS => deadline_ms = Some(reader.input.time_ms()?),
            opcode::AUX => _ = (reader.input.string()?, reader.input.string()?),
            opcode::FUNCTION => each(Piece::Library(reader.input.string()?))?,
            tag => {
                let value_type = reader.value_type(tag).ok_or(Error::UnknownType(tag))?;
                let key = reader.input.key()?;
                reader.input.copy = Some(vec![tag]);
                reader.value(tag, value_type)?;
                let content = reader.input.copy.take().unwrap_or_default();
                let payload = sealed(content, dialect.version());
                each(Piece::Key { database, key, deadline_ms: deadline_ms.take(), payload })?;
            }
        }
    }
}
