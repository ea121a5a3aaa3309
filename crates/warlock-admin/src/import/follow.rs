//! Replays the writes after a copy: a replication stream, or the tail of an append-only file.

use std::io::{self, BufRead, BufReader, Read};
use std::time::{Duration, Instant};

use super::connection::parse;
use super::deadlines::HeldDeadlines;
use super::limits::{BATCHES_UNDIVIDED, DATABASES, PAUSE, READ_LENGTH};
use super::progress::{Phase, Progress};
use super::report::Reason;
use super::source::Source;
use super::spool::Spool;
use super::writer::{Purpose, Writer};
use super::{read_failed, refusal};
use crate::output::failure::Failure;

/// The cluster is level if it has within this time what the source had.
const LEVEL_WITHIN: Duration = Duration::from_secs(1);

/// Repeats commands in the cluster.
pub(super) struct Follower<'a> {
    pub(super) writer: &'a mut Writer,
    pub(super) deadlines: &'a mut HeldDeadlines,
    /// Writes that were repeated.
    pub(super) writes: &'a mut u64,
    /// The cluster may hold keys of others.
    pub(super) is_shared: bool,
    pub(super) database: u64,
    /// Bytes up to the end of the last command that was given to the writer.
    pub(super) offset: u64,
}

impl Follower<'_> {
    /// Follows until it is asked to stop, and has all that the source had by then.
    pub(super) fn follow(
        &mut self,
        input: &mut BufReader<Spool>,
        source: &mut Source,
        progress: &Progress,
    ) -> Result<(), Failure> {
        let (mut goal, mut asked) = (source.offset()?, Instant::now());
        let mut is_level = false;
        progress.begin(Phase::CatchingUp, 0);
        while !progress.is_asked_to_stop() {
            self.step(input)?;
            if self.offset >= goal || asked.elapsed() >= LEVEL_WITHIN {
                is_level = asked.elapsed() < LEVEL_WITHIN;
                // If the source is gone, the stream says so behind the last write that came.
                match source.offset() {
                    Ok(offset) => (goal, asked) = (offset, Instant::now()),
                    Err(_) => is_level = false,
                }
            }
            let phase = if is_level { Phase::Level } else { Phase::CatchingUp };
            progress.follow(phase, *self.writes, goal.saturating_sub(self.offset));
        }
        let goal = source.offset()?;
        while self.offset < goal {
            progress.follow(Phase::Draining, *self.writes, goal - self.offset);
            self.step(input)?;
        }
        Ok(())
    }

    /// Repeats the commands of a file. Says whether the last of them is whole.
    pub(super) fn replay(&mut self, input: &mut impl BufRead) -> Result<bool, Failure> {
        while !input.fill_buf().map_err(|error| read_failed(&error))?.is_empty() {
            match self.read_unit(input) {
                Ok(unit) => self.repeat_unit(unit)?,
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(false),
                Err(error) => return Err(read_failed(&error)),
            }
            if self.writer.fills(1) {
                self.writer.flush()?;
            }
        }
        Ok(true)
    }

    /// Has one batch executed, of what has come or comes soon.
    fn step(&mut self, input: &mut BufReader<Spool>) -> Result<(), Failure> {
        let mut timeout = PAUSE;
        while !self.writer.fills(1)
            && (!input.buffer().is_empty() || input.get_ref().is_ready(timeout))
        {
            let unit = self.read_unit(input).map_err(|error| read_failed(&error))?;
            self.repeat_unit(unit)?;
            timeout = Duration::ZERO;
        }
        self.writer.flush()?;
        input.get_ref().acknowledge(self.offset);
        Ok(())
    }

    /// Reads a command, or all of a transaction: one that never ends must have no effect.
    fn read_unit(&mut self, input: &mut impl BufRead) -> io::Result<Vec<Vec<Vec<u8>>>> {
        let (mut unit, mut is_open) = (Vec::new(), false);
        loop {
            let words = read_command(input, &mut self.offset)?;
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

    fn repeat_unit(&mut self, unit: Vec<Vec<Vec<u8>>>) -> Result<(), Failure> {
        for words in unit {
            self.repeat(words)?;
            if self.writer.fills(BATCHES_UNDIVIDED) {
                self.writer.flush()?;
            }
        }
        Ok(())
    }

    fn repeat(&mut self, mut words: Vec<Vec<u8>>) -> Result<(), Failure> {
        let first = words.get(1).map(Vec::as_slice).unwrap_or_default();
        let purpose = match &words[0][..] {
            // Each batch is acknowledged, whether or not the source asks for it.
            b"PING" | b"REPLCONF" => return Ok(()),
            b"SELECT" => {
                self.database = parse(first).ok_or_else(|| refusal("SELECT", "it is no number"))?;
                return Ok(());
            }
            b"PUBLISH" | b"SPUBLISH" | b"SCRIPT" => Purpose::Message,
            b"PEXPIREAT" | b"PERSIST" => Purpose::Renewal,
            _ => Purpose::Write,
        };
        if self.is_shared && [&b"FLUSHALL"[..], b"FLUSHDB", b"SWAPDB"].contains(&&words[0][..]) {
            self.writer.skipped.note(Reason::Sweeping, "", self.database, &words[0]);
            return Ok(());
        }
        let is_everywhere = purpose == Purpose::Message || words[0] == b"FLUSHALL";
        let database = if is_everywhere || words[0] == b"SWAPDB" { 0 } else { self.database };
        if database >= DATABASES.into() {
            self.writer.skipped.note(Reason::Database, "", database, first);
            return Ok(());
        }
        if purpose == Purpose::Renewal {
            // Its condition was met in the source, and would be misled by a deadline that is held.
            words.truncate(3);
        }
        self.deadlines.adapt(&mut words);
        self.writer.push(database, purpose, words.iter().map(Vec::as_slice));
        *self.writes += u64::from(purpose != Purpose::Message);
        Ok(())
    }
}

/// Reads a command, with its name in capitals, and adds its length to `offset`. An empty line or a
/// remark is one without words.
fn read_command(input: &mut impl BufRead, offset: &mut u64) -> io::Result<Vec<Vec<u8>>> {
    let malformed = || io::Error::other("what follows the RDB data is no command");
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
