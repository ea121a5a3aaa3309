//! Replays the writes after a copy: replication streams, or the commands of an append-only file.

pub(super) mod clear;
pub(super) mod read;

use std::io::BufReader;
use std::time::{Duration, Instant};

use self::read::{Unit, read_unit};
use super::connection::parse;
use super::deadlines::HeldDeadlines;
use super::files::Files;
use super::libraries::Libraries;
use super::limits::{BATCHES_UNDIVIDED, DATABASES, PAUSE};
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
    pub(super) libraries: &'a mut Libraries,
    pub(super) progress: &'a Progress,
    /// Writes that were repeated.
    pub(super) writes: &'a mut u64,
    /// The cluster may hold keys of others, or of other shards.
    pub(super) is_shared: bool,
}

/// The writes of one server.
pub(super) struct Stream {
    pub(super) input: BufReader<Spool>,
    pub(super) database: u64,
    /// Bytes up to the end of the last command that was given to the writer.
    pub(super) offset: u64,
}

impl Follower<'_> {
    /// Follows until it is asked to stop, and has all that the sources had by then. Each source has
    /// the stream at its index.
    pub(super) fn follow(
        &mut self,
        streams: &mut [Stream],
        sources: &mut [Source],
    ) -> Result<(), Failure> {
        let progress = self.progress;
        let mut offsets = || sources.iter_mut().map(Source::offset).collect::<Result<Vec<_>, _>>();
        let (mut goals, mut asked) = (offsets()?, Instant::now());
        let mut is_level = false;
        progress.begin(Phase::CatchingUp, 0);
        while !progress.is_asked_to_stop() {
            self.step(streams)?;
            if behind(streams, &goals) == 0 || asked.elapsed() >= LEVEL_WITHIN {
                is_level = asked.elapsed() < LEVEL_WITHIN;
                // If a source is gone, its stream says so behind the last write that came.
                match offsets() {
                    Ok(offsets) => (goals, asked) = (offsets, Instant::now()),
                    Err(_) => is_level = false,
                }
            }
            let phase = if is_level { Phase::Level } else { Phase::CatchingUp };
            progress.follow(phase, *self.writes, behind(streams, &goals));
        }
        let goals = offsets()?;
        while behind(streams, &goals) > 0 {
            progress.follow(Phase::Draining, *self.writes, behind(streams, &goals));
            self.step(streams)?;
        }
        Ok(())
    }

    /// Repeats the commands of files.
    pub(super) fn replay(&mut self, files: &Files) -> Result<(), Failure> {
        files.read_commands(|database, unit| {
            self.repeat_unit(database, unit)?;
            if self.writer.fills(1) {
                self.writer.flush()?;
                self.progress.follow(Phase::Replaying, *self.writes, 0);
            }
            Ok(())
        })
    }

    /// Has one batch of each stream executed, of what has come or comes soon.
    fn step(&mut self, streams: &mut [Stream]) -> Result<(), Failure> {
        let is_idle = !streams.iter().any(|stream| stream.is_ready(Duration::ZERO));
        let share = PAUSE / u32::try_from(streams.len()).unwrap_or(u32::MAX);
        for stream in streams {
            let mut timeout = if is_idle { share } else { Duration::ZERO };
            while !self.writer.fills(1) && stream.is_ready(timeout) {
                let unit = read_unit(&mut stream.input, &mut stream.offset);
                self.repeat_unit(&mut stream.database, unit.map_err(|it| read_failed(&it))?)?;
                timeout = Duration::ZERO;
            }
            self.writer.flush()?;
            stream.input.get_ref().acknowledge(stream.offset);
        }
        Ok(())
    }

    fn repeat_unit(&mut self, selected: &mut u64, unit: Unit) -> Result<(), Failure> {
        for words in unit {
            self.repeat(selected, words)?;
            if self.writer.fills(BATCHES_UNDIVIDED) {
                self.writer.flush()?;
            }
        }
        Ok(())
    }

    fn repeat(&mut self, selected: &mut u64, mut words: Vec<Vec<u8>>) -> Result<(), Failure> {
        let first = words.get(1).map(Vec::as_slice).unwrap_or_default();
        let purpose = match &words[0][..] {
            // Each batch is acknowledged, whether or not the source asks for it.
            b"PING" | b"REPLCONF" => return Ok(()),
            b"SELECT" => {
                *selected = parse(first).ok_or_else(|| refusal("SELECT", "it is no number"))?;
                return Ok(());
            }
            b"FUNCTION" => {
                let words: Vec<_> = words.iter().map(Vec::as_slice).collect();
                self.libraries.repeat(self.writer, &words);
                *self.writes += 1;
                return Ok(());
            }
            b"XCFGSET" | b"XIDMPRECORD" => {
                self.note_producers(*selected, first);
                return Ok(());
            }
            b"PUBLISH" | b"SPUBLISH" | b"SCRIPT" => Purpose::Message,
            b"PEXPIREAT" | b"PERSIST" => Purpose::Renewal,
            _ => Purpose::Write,
        };
        if self.is_shared && sweeps(&words[0]) {
            self.writer.skipped.note(Reason::Sweeping, "", *selected, &words[0]);
            return Ok(());
        }
        let is_everywhere = purpose == Purpose::Message || words[0] == b"FLUSHALL";
        let database = if is_everywhere || words[0] == b"SWAPDB" { 0 } else { *selected };
        if database >= DATABASES.into() {
            self.writer.skipped.note(Reason::Database, "", database, first);
            return Ok(());
        }
        if purpose == Purpose::Renewal {
            // Its condition was met in the source, and would be misled by a deadline that is held.
            words.truncate(3);
        }
        if words[0] == b"XADD" && remove_producer(&mut words) {
            self.note_producers(database, &words[1]);
        }
        if sweeps(&words[0]) {
            self.writer.flushes.note_sweep(&words);
        }
        self.deadlines.adapt(&mut words);
        self.writer.push(database, purpose, words.iter().map(Vec::as_slice));
        *self.writes += u64::from(purpose != Purpose::Message);
        Ok(())
    }

    /// Warns at the first one, so that the operator learns of it before the cut-over.
    fn note_producers(&mut self, database: u64, key: &[u8]) {
        if self.writer.skipped.all(|reason, _| reason != Reason::Producers) {
            self.progress.warn(
                "an application uses XADD with IDMP. Its entries are imported, but Warlock refuses \
                 that option: change the application before the cut-over",
            );
        }
        self.writer.skipped.note(Reason::Producers, "", database, key);
    }
}

/// Removes `IDMP` or `IDMPAUTO` from an `XADD`, and returns whether it had one. The source passes
/// on only the commands that have added an entry.
fn remove_producer(words: &mut Vec<Vec<u8>>) -> bool {
    let mut place = 2;
    while let Some(word) = words.get(place).map(|it| it.to_ascii_uppercase()) {
        let length = match &word[..] {
            b"IDMP" => 3,
            b"IDMPAUTO" | b"LIMIT" => 2,
            b"MAXLEN" | b"MINID" => {
                2 + usize::from(words.get(place + 1).is_some_and(|it| it == b"~" || it == b"="))
            }
            b"NOMKSTREAM" | b"KEEPREF" | b"DELREF" | b"ACKED" => 1,
            _ => break,
        };
        if word.starts_with(b"IDMP") && place + length < words.len() {
            words.drain(place..place + length);
            return true;
        }
        place += length;
    }
    false
}

impl Stream {
    fn is_ready(&self, timeout: Duration) -> bool {
        !self.input.buffer().is_empty() || self.input.get_ref().is_ready(timeout)
    }
}

/// Whether the command with this name affects all keys of a database.
pub(super) fn sweeps(name: &[u8]) -> bool {
    [&b"FLUSHALL"[..], b"FLUSHDB", b"SWAPDB"].contains(&name)
}

/// Bytes that the streams lack to reach their goals.
fn behind(streams: &[Stream], goals: &[u64]) -> u64 {
    streams.iter().zip(goals).map(|(stream, goal)| goal.saturating_sub(stream.offset)).sum()
}

#[cfg(test)]
#[test]
fn only_the_option_of_a_producer_is_removed() {
    for (line, rest) in [
        ("XADD s IDMP shop m1 5-0 f v", "XADD s 5-0 f v"),
        ("XADD s MAXLEN ~ 5 LIMIT 9 idmpauto shop 5-0 f v", "XADD s MAXLEN ~ 5 LIMIT 9 5-0 f v"),
        ("XADD IDMP MINID 1 5-0 IDMP v a b", "XADD IDMP MINID 1 5-0 IDMP v a b"),
    ] {
        let mut words = Vec::from_iter(line.split(' ').map(|it| it.as_bytes().to_vec()));
        assert_eq!(remove_producer(&mut words), line != rest);
        assert_eq!(words.join(&b' '), rest.as_bytes());
    }
}
