//! Reads the commands of a replication stream or an append-only file.

use std::io::{self, BufRead, Read};

use crate::import::connection::parse;
use crate::import::limits::READ_LENGTH;

/// A command, or those of a transaction. Each has at least its name, in capitals.
pub(in crate::import) type Unit = Vec<Vec<Vec<u8>>>;

/// Reads a command, or all of a transaction: one that never ends must have no effect. Adds the
/// length to `offset`.
pub(in crate::import) fn read_unit(input: &mut impl BufRead, offset: &mut u64) -> io::Result<Unit> {
    let (mut unit, mut is_open) = (Vec::new(), false);
    loop {
        let words = read_command(input, offset)?;
        match words.first().map(Vec::as_slice) {
            Some(b"MULTI") => is_open = true,
            Some(b"EXEC") => is_open = false,
            Some(_) => unit.push(words),
            None => {}
        }
        if !is_open {
            return Ok(unit);
        }
    }
}

/// Reads a command, with its name in capitals, and adds its length to `offset`. An empty line or a
/// remark is one without words.
fn read_command(input: &mut impl BufRead, offset: &mut u64) -> io::Result<Vec<Vec<u8>>> {
    let malformed = || io::Error::other("there is no command where one should be");
    let head = read_line(input, offset)?;
    if head.is_empty() || head.starts_with(b"#") {
        return Ok(Vec::new());
    }
    let count: u64 = head.strip_prefix(b"*").and_then(parse).ok_or_else(malformed)?;
    let mut words = Vec::new();
    for _ in 0..count {
        let length = read_line(input, offset)?.strip_prefix(b"$").and_then(parse);
        let mut word = Vec::new();
        *offset += input.take(length.ok_or_else(malformed)?).read_to_end(&mut word)? as u64;
        if !read_line(input, offset)?.is_empty() {
            return Err(malformed());
        }
        words.push(word);
    }
    if let Some(name) = words.first_mut() {
        name.make_ascii_uppercase();
    }
    Ok(words)
}

fn read_line(input: &mut impl BufRead, offset: &mut u64) -> io::Result<Vec<u8>> {
    let mut line = Vec::new();
    *offset += input.take(READ_LENGTH as u64).read_until(b'\n', &mut line)? as u64;
    if line.len() == READ_LENGTH {
        return Err(io::Error::other("a line does not end"));
    }
    line.pop_if(|last| *last == b'\n').ok_or(io::ErrorKind::UnexpectedEof)?;
    line.pop_if(|last| *last == b'\r');
    Ok(line)
}

#[cfg(test)]
mod tests {
    use super::read_command;

    #[test]
    fn commands_count_every_byte_and_never_end_early() {
        let bytes = b"*2\r\n$3\r\ndel\r\n$3\r\na\r\n\r\n";
        let mut offset = 0;
        let words = read_command(&mut &bytes[..], &mut offset).unwrap();
        assert_eq!(words, [b"DEL", b"a\r\n"]);
        assert_eq!(offset, bytes.len() as u64);
        for length in 0..bytes.len() {
            assert!(read_command(&mut &bytes[..length], &mut 0).is_err(), "{length}");
        }
        let boast = b"*9999999999999\r\n$9999999999999\r\nx";
        assert!(read_command(&mut &boast[..], &mut 0).is_err());
    }
}
