//! Reads an RDB file from its first byte to its last, and tells what is in it piece by piece.
//!
//! No value is held as a whole, so one of millions of elements takes no more memory than a small
//! one. For the same reason values are taken apart here and not by `RESTORE`, which needs them in
//! one request, and knows nothing of what Valkey and Redis 8 have added. No length is believed
//! before the bytes have come.

mod input;
mod packed;
mod stream;
#[cfg(test)]
mod tests;
mod values;

use std::collections::BTreeMap;
use std::io::BufRead;

use self::input::Input;
use super::report::Reason;
use super::wire::parse;
use crate::failure::{Failure, Kind};

/// What is found, in the order of the file.
#[derive(Debug)]
pub(super) enum Part<'a> {
    /// A key begins. Its deadline is in milliseconds since 1970.
    Key { database: u64, key: &'a [u8], deadline_ms: Option<u64> },
    /// All of its value.
    String(&'a [u8]),
    /// The words of one element, and the command that adds any number of such.
    Element(&'static str, &'a [&'a [u8]]),
    /// A command that belongs to the value: the words before the key, and those behind it.
    Command(&'static [&'static str], &'a [&'a [u8]]),
    /// The key cannot be taken, whatever was or will be told of it.
    Unfit(Reason),
    /// The key is complete.
    End,
    /// The source of a library of functions.
    Library(&'a [u8]),
    /// Something that is no key, and cannot be taken; with its name.
    Other(Reason, &'a [u8]),
}

/// What a file says of itself.
#[derive(Debug, Default)]
pub(super) struct Facts {
    pub(super) keys: u64,
    /// The database of the commands behind it, until they select one.
    pub(super) stream_database: u64,
    /// When it was written, in seconds since 1970.
    pub(super) written_s: Option<u64>,
}

/// Reads a file, and not a byte behind its checksum.
pub(super) fn read(
    bytes: &mut dyn BufRead,
    sink: &mut dyn FnMut(Part<'_>) -> Result<(), Failure>,
) -> Result<Facts, Failure> {
    let mut input = Input::new(bytes);
    let header: [u8; 9] = input.array()?;
    let digits = header.strip_prefix(b"REDIS").or_else(|| header.strip_prefix(b"VALKEY"));
    let version: u16 = digits.and_then(parse).ok_or_else(|| Failure {
        kind: Kind::Refused,
        message: "this is no RDB file".to_owned(),
        next: "name the dump.rdb of a Redis; a backup of Warlock is for `warlockd restore`",
    })?;
    let mut reader = Reader::new(input, version, sink);
    let facts = reader.records()?;
    if version >= CHECKSUM_SINCE {
        let computed = reader.input.checksum();
        // Zero stands there with `rdbchecksum no`.
        if ![0, computed].contains(&reader.input.date()?) {
            return Err(damaged("its checksum is wrong"));
        }
    }
    Ok(facts)
}

/// Reads what `DUMP` returned. Tells neither the key nor its end.
pub(super) fn read_dump(
    payload: &[u8],
    sink: &mut dyn FnMut(Part<'_>) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let split = payload.split_last_chunk::<10>();
    let (mut content, footer) = split.ok_or_else(|| damaged("a value is too short"))?;
    let version = u16::from_le_bytes([footer[0], footer[1]]);
    let mut reader = Reader::new(Input::new(&mut content), version, sink);
    let mut kind = reader.input.byte()?;
    if kind == opcode::KEY_META && !reader.is_valkey {
        reader.key_meta()?;
        kind = reader.input.byte()?;
    }
    match reader.knows(kind) {
        true => reader.value(kind),
        false => reader.tell(Part::Unfit(Reason::Type)),
    }
}

/// The first version with a checksum.
const CHECKSUM_SINCE: u16 = 5;
/// The first version of Valkey's own, in which newer types have other numbers than in Redis.
const VALKEY_SINCE: u16 = 80;

/// What stands in the place of the type of a value.
mod opcode {
    pub(super) const HASH_TEMPLATE: u8 = 242;
    pub(super) const KEY_META: u8 = 243;
    pub(super) const SLOT_INFO: u8 = 244;
    pub(super) const FUNCTION: u8 = 245;
    pub(super) const MODULE_AUX: u8 = 247;
    pub(super) const IDLE: u8 = 248;
    pub(super) const FREQUENCY: u8 = 249;
    pub(super) const AUX: u8 = 250;
    pub(super) const RESIZE: u8 = 251;
    pub(super) const DEADLINE_MS: u8 = 252;
    pub(super) const DEADLINE_S: u8 = 253;
    pub(super) const SELECT: u8 = 254;
    pub(super) const END: u8 = 255;
}

struct Reader<'a> {
    input: Input<'a>,
    is_valkey: bool,
    /// The fields that hashes share, by their number.
    templates: BTreeMap<u64, Vec<Vec<u8>>>,
    sink: &'a mut dyn FnMut(Part<'_>) -> Result<(), Failure>,
}

impl<'a> Reader<'a> {
    fn new(
        input: Input<'a>,
        version: u16,
        sink: &'a mut dyn FnMut(Part<'_>) -> Result<(), Failure>,
    ) -> Self {
        Self { input, is_valkey: version >= VALKEY_SINCE, templates: BTreeMap::new(), sink }
    }

    fn records(&mut self) -> Result<Facts, Failure> {
        let (mut facts, mut database, mut deadline_ms) = (Facts::default(), 0, None);
        loop {
            match self.input.byte()? {
                opcode::END => return Ok(facts),
                opcode::SELECT => database = self.input.number()?,
                opcode::DEADLINE_MS => deadline_ms = Some(self.input.date()?),
                opcode::DEADLINE_S => {
                    deadline_ms = Some(u64::from(u32::from_le_bytes(self.input.array()?)) * 1000);
                }
                opcode::RESIZE => self.input.skip_numbers(2)?,
                opcode::SLOT_INFO => self.input.skip_numbers(3)?,
                opcode::IDLE => self.input.skip_numbers(1)?,
                opcode::FREQUENCY => self.input.skip(1)?,
                opcode::AUX => match (&self.input.string()?[..], parse(&self.input.string()?)) {
                    (b"ctime", seconds) => facts.written_s = seconds,
                    (b"repl-stream-db", Some(number)) => facts.stream_database = number,
                    _ => {}
                },
                opcode::FUNCTION => {
                    let code = self.input.string()?;
                    self.tell(Part::Library(&code))?;
                }
                opcode::MODULE_AUX => {
                    let name = module_name(self.input.number()?);
                    self.module_data()?;
                    self.tell(Part::Other(Reason::ModuleState, &name))?;
                }
                opcode::KEY_META if !self.is_valkey => self.key_meta()?,
                opcode::HASH_TEMPLATE if !self.is_valkey => {
                    let (id, fields) = (self.input.number()?, self.input.strings()?);
                    self.templates.insert(id, fields);
                }
                kind if self.knows(kind) => {
                    self.input.is_cut = false;
                    let key = self.input.string()?;
                    self.tell(Part::Key { database, key: &key, deadline_ms: deadline_ms.take() })?;
                    self.value(kind)?;
                    self.tell(Part::End)?;
                    facts.keys += 1;
                }
                kind => return Err(unknown(kind)),
            }
        }
    }

    /// Goes past what modules have attached to a key.
    fn key_meta(&mut self) -> Result<(), Failure> {
        for _ in 0..self.input.number()? {
            self.input.skip(4)?;
            self.module_data()?;
        }
        Ok(())
    }

    /// Goes past what only a module understands: numbers and strings, each behind its sort.
    fn module_data(&mut self) -> Result<(), Failure> {
        loop {
            match self.input.number()? {
                0 => return Ok(()),
                1 | 2 => self.input.skip_numbers(1)?,
                3 => self.input.skip(4)?,
                4 => self.input.skip(8)?,
                5 => drop(self.input.string()?),
                _ => return Err(damaged("the data of a module has no end")),
            }
        }
    }

    fn tell(&mut self, part: Part<'_>) -> Result<(), Failure> {
        // Nothing is told of a value behind a string that was left out.
        let is_content = matches!(part, Part::String(_) | Part::Element(..) | Part::Command(..));
        if is_content && self.input.is_cut { Ok(()) } else { (self.sink)(part) }
    }
}

/// The nine letters in the number of a module.
fn module_name(id: u64) -> Vec<u8> {
    const LETTERS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
    let letter = |place: u32| LETTERS[usize::from((id >> (58 - 6 * place)).to_le_bytes()[0] & 63)];
    (0..9).map(letter).collect()
}

fn damaged(what: &str) -> Failure {
    Failure {
        kind: Kind::Refused,
        message: format!("the RDB data is damaged: {what}"),
        next: "copy the file again, or have Redis write a new one with BGSAVE",
    }
}

fn unknown(kind: u8) -> Failure {
    Failure {
        kind: Kind::Refused,
        message: format!("the RDB data is damaged, or too new: it has a record of type {kind}"),
        next: "import from the running server with --scan, which can skip what it does not know",
    }
}
