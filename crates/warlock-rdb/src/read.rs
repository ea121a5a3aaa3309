//! The decoder's entry points, and the records of a file.

mod bitmap;
mod input;
mod lzf;
mod packed;
mod payloads;
mod stream;
mod values;

use std::collections::BTreeMap;
use std::io::BufRead;
use std::str::FromStr;

use self::input::Input;
pub use self::payloads::{Piece, read_pieces};
use crate::format::{CHECKSUM, opcode, tag};
use crate::{Budget, Error, Event, ValueType, Visitor};

/// The first version whose files end with a checksum.
const CHECKSUM_SINCE: u16 = 5;
/// The first version of Valkey's own format, in which newer tags differ from those of Redis.
const VALKEY_SINCE: u16 = 80;

/// The newest payloads that strict mode accepts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Formats {
    /// Those of Redis 7.4, which have version 12.
    Redis7,
    /// Those of Redis 8.8, which have version 14, and those of Valkey 9.
    Redis8,
    /// The same, with either form of [back-lengths](crate::BackLengths).
    AnyBackLength,
    /// The formats above, those of Redis 8.12 with version 17, and those of Valkey 9.2 with version
    /// 81.
    Redis812,
}

impl Formats {
    const fn have_version(self, version: u16) -> bool {
        match self {
            Self::Redis7 => version <= 12,
            Self::Redis8 | Self::AnyBackLength => version <= 14 || version == VALKEY_SINCE,
            Self::Redis812 => matches!(version, 0..=17 | VALKEY_SINCE..=81),
        }
    }

    /// Refuses a value that begins with this byte, unless strict mode decodes it.
    const fn admit(self, first: u8, is_valkey: bool) -> Result<(), Error> {
        match (self, first, is_valkey) {
            (Self::Redis812, tag::TEMPLATE_LISTPACK | tag::TEMPLATE | tag::BITMAP, false) => {
                return Ok(());
            }
            (Self::Redis812, tag::SET_LISTPACK_EXPIRING | tag::SET_EXPIRING, false) => {
                return Err(Error::Unsupported("a set whose members expire"));
            }
            (Self::Redis812, tag::RATE_LIMITER, false) => {
                return Err(Error::Unsupported("a rate limiter"));
            }
            (Self::Redis812, tag::PATH_HASH, true) => {
                return Err(Error::Unsupported("a path hash"));
            }
            (_, tag::PATH_HASH, true) => return Err(Error::UnknownType(first)),
            _ => {}
        }
        let formats = if matches!(self, Self::Redis7) { self } else { Self::Redis8 };
        Err(match (formats, first) {
            (Self::Redis8, tag::MODULE) => Error::Unsupported("a value of a module"),
            (Self::Redis8, tag::ARRAY) if !is_valkey => Error::Unsupported("an array"),
            (Self::Redis8, opcode::KEY_META) if !is_valkey => {
                Error::Unsupported("what a module has attached to a key")
            }
            (Self::Redis8, tag::STREAM_4 | tag::STREAM_5) => return Ok(()),
            (_, tag::MODULE | tag::HASH_ZIPMAP | tag::STREAM_4..) => Error::UnknownType(first),
            _ => return Ok(()),
        })
    }
}

/// The metadata of a file.
#[derive(Debug, Default)]
pub struct FileInfo {
    /// The number of keys.
    pub keys: u64,
    /// The database of the replicated commands that follow the file, until they select one.
    pub replication_database: u64,
    /// When the file was written, in seconds since the Unix epoch.
    pub written_s: Option<u64>,
    /// Whether it is the base of an append-only file, whose later writes are in other files.
    pub is_aof_base: bool,
}

/// Decodes a file in lenient mode. Consumes no byte after its checksum.
///
/// # Errors
/// An [`Error`] or the visitor's error. The checksum is verified last, after all events.
pub fn read_file<E: From<Error>>(
    bytes: &mut dyn BufRead,
    visitor: &mut Visitor<'_, E>,
) -> Result<FileInfo, E> {
    let mut input = Input::new(bytes, Mode::Lenient).with_checksum();
    let header: [u8; 9] = input.array()?;
    let digits = header.strip_prefix(b"REDIS").or_else(|| header.strip_prefix(b"VALKEY"));
    let version: u16 = digits.and_then(parse).ok_or(Error::NotRdb)?;
    let mut reader = Reader::new(input, version, visitor);
    let info = reader.records()?;
    if version >= CHECKSUM_SINCE {
        reader.input.verify_checksum()?;
    }
    Ok(info)
}

/// Decodes a `DUMP` payload in lenient mode, without verifying its checksum.
///
/// # Errors
/// An [`Error`] or the visitor's error.
pub fn read_dump<E: From<Error>>(payload: &[u8], visitor: &mut Visitor<'_, E>) -> Result<(), E> {
    let (mut content, version, _) =
        split_footer(payload).ok_or(Error::Damaged("a value is too short"))?;
    let mut reader = Reader::new(Input::new(&mut content, Mode::Lenient), version, visitor);
    let mut tag = reader.input.byte()?;
    if tag == opcode::KEY_META && !reader.is_valkey {
        reader.skip_key_meta()?;
        tag = reader.input.byte()?;
    }
    match reader.value_type(tag) {
        Some(value_type) => reader.value(tag, value_type),
        None => {
            [Event::Begin(ValueType::Unsupported), Event::End].into_iter().try_for_each(visitor)
        }
    }
}

/// Decodes a `DUMP` payload in strict mode.
///
/// # Errors
/// [`Error::Footer`]; any other error is [`Error::BudgetExceeded`] if no budget remains.
pub fn read_dump_strict(
    payload: &[u8],
    formats: Formats,
    budget: &Budget,
    visitor: &mut Visitor<'_, Error>,
) -> Result<(), Error> {
    read_strict(payload, formats, budget, |input, version| {
        let mut reader = Reader::new(input, version, visitor);
        let tag = reader.input.byte()?;
        formats.admit(tag, reader.is_valkey)?;
        reader.value(tag, reader.value_type(tag).ok_or(Error::UnknownType(tag))?)?;
        match reader.input.is_at_end()? {
            true => Ok(()),
            false => Err(Error::Damaged("bytes follow the value")),
        }
    })
}

/// Decodes a `FUNCTION DUMP` payload in strict mode, and returns the source code of each library.
///
/// # Errors
/// As [`read_dump_strict`].
pub fn read_libraries(
    payload: &[u8],
    formats: Formats,
    budget: &Budget,
) -> Result<Vec<Vec<u8>>, Error> {
    read_strict(payload, formats, budget, |mut input, _| {
        let mut sources = Vec::new();
        while !input.is_at_end()? {
            match (input.byte()?, input.string()?) {
                (opcode::FUNCTION, source) => sources.push(source),
                (other, _) => return Err(Error::UnknownType(other)),
            }
        }
        Ok(sources)
    })
}

/// Verifies the footer of a payload, and decodes the rest with `read`.
fn read_strict<T>(
    payload: &[u8],
    formats: Formats,
    budget: &Budget,
    read: impl FnOnce(Input<'_>, u16) -> Result<T, Error>,
) -> Result<T, Error> {
    let (mut content, version, checksum) = split_footer(payload).ok_or(Error::Footer)?;
    let covered = &payload[..payload.len() - size_of_val(&checksum)];
    if !formats.have_version(version) || CHECKSUM.checksum(covered) != checksum {
        return Err(Error::Footer);
    }
    read(Input::new(&mut content, Mode::Strict(budget, formats)), version)
        .map_err(|error| if budget.remaining() == 0 { Error::BudgetExceeded } else { error })
}

/// Splits a `DUMP` payload into content, version and checksum.
fn split_footer(payload: &[u8]) -> Option<(&[u8], u16, u64)> {
    let (rest, checksum) = payload.split_last_chunk()?;
    let (content, version) = rest.split_last_chunk()?;
    Some((content, u16::from_le_bytes(*version), u64::from_le_bytes(*checksum)))
}

/// The two modes that the crate's documentation describes.
#[derive(Clone, Copy)]
enum Mode<'a> {
    Strict(&'a Budget, Formats),
    Lenient,
}

impl Mode<'_> {
    const fn is_strict(self) -> bool {
        matches!(self, Self::Strict(..))
    }

    fn charge(self, length: usize) -> Result<(), Error> {
        if let Self::Strict(budget, _) = self { budget.charge(length) } else { Ok(()) }
    }

    /// Checks a rule of the format that only strict mode enforces.
    const fn require(self, holds: bool, violation: &'static str) -> Result<(), Error> {
        if holds || !self.is_strict() { Ok(()) } else { Err(Error::Damaged(violation)) }
    }
}

/// Turns an input into events.
struct Reader<'a, 'v, E> {
    input: Input<'a>,
    is_valkey: bool,
    /// The field names that hashes of Redis 8 share, by template id.
    templates: BTreeMap<u64, Vec<Vec<u8>>>,
    visitor: &'v mut Visitor<'v, E>,
}

impl<'a, 'v, E: From<Error>> Reader<'a, 'v, E> {
    fn new(input: Input<'a>, version: u16, visitor: &'v mut Visitor<'v, E>) -> Self {
        Self { input, is_valkey: version >= VALKEY_SINCE, templates: BTreeMap::new(), visitor }
    }

    fn records(&mut self) -> Result<FileInfo, E> {
        let (mut info, mut database, mut deadline_ms) = (FileInfo::default(), 0, None);
        let mut is_kept = false;
        loop {
            match self.input.byte()? {
                opcode::END => return Ok(info),
                opcode::SELECT => database = self.input.number()?,
                opcode::DEADLINE_MS => deadline_ms = Some(self.input.time_ms()?),
                opcode::DEADLINE_S => {
                    deadline_ms = Some(u64::from(u32::from_le_bytes(self.input.array()?)) * 1000);
                }
                opcode::RESIZE => self.input.skip_numbers(2)?,
                opcode::SLOT_INFO => self.input.skip_numbers(3)?,
                opcode::IDLE | opcode::RAM_LRU | opcode::SLOT_NUMBER => {
                    self.input.skip_numbers(1)?;
                }
                opcode::FREQUENCY => self.input.skip(1)?,
                opcode::AUX => match (&self.input.string()?[..], parse(&self.input.string()?)) {
                    (b"ctime", seconds) => info.written_s = seconds,
                    (b"aof-base", Some(1)) => info.is_aof_base = true,
                    (b"repl-stream-db", Some(number)) => info.replication_database = number,
                    _ => {}
                },
                opcode::FUNCTION => {
                    let source = self.input.string()?;
                    self.emit(Event::Library(&source))?;
                }
                opcode::MODULE_AUX => {
                    let name = module_name(self.input.number()?);
                    self.skip_module_data()?;
                    self.emit(Event::ModuleState(&name))?;
                }
                opcode::SLOT_IMPORT if self.is_valkey => return Err(Error::SlotImport.into()),
                opcode::NO_EVICTION if !self.is_valkey => is_kept = true,
                opcode::KEY_META => self.skip_key_meta()?,
                opcode::HASH_TEMPLATE if !self.is_valkey => {
                    let (id, fields) = (self.input.number()?, self.input.strings()?);
                    self.templates.insert(id, fields);
                }
                tag => {
                    let value_type = self.value_type(tag).ok_or(Error::UnknownType(tag))?;
                    let key = &self.input.key()?;
                    self.emit(Event::Key { database, key, deadline_ms: deadline_ms.take() })?;
                    if std::mem::take(&mut is_kept) {
                        self.emit(Event::NoEviction)?;
                    }
                    self.value(tag, value_type)?;
                    info.keys += 1;
                }
            }
        }
    }

    /// Skips the metadata that modules have attached to a key.
    fn skip_key_meta(&mut self) -> Result<(), E> {
        for _ in 0..self.input.number()? {
            self.input.skip(4)?;
            self.skip_module_data()?;
            self.emit(Event::ModuleState(b"metadata of a key"))?;
        }
        Ok(())
    }

    /// Skips the data of a module: numbers and strings, each preceded by its type.
    fn skip_module_data(&mut self) -> Result<(), Error> {
        loop {
            match self.input.number()? {
                0 => return Ok(()),
                1 | 2 => self.input.skip_numbers(1)?,
                3 => self.input.skip(4)?,
                4 => self.input.skip(8)?,
                5 => drop(self.input.string()?),
                _ => return Err(Error::Damaged("the data of a module has no end")),
            }
        }
    }

    fn emit(&mut self, event: Event<'_>) -> Result<(), E> {
        (self.visitor)(event)
    }

    /// Emits a piece of a value, unless the value is already incomplete.
    fn emit_content(&mut self, event: Event<'_>) -> Result<(), E> {
        if self.input.has_skipped() { Ok(()) } else { self.emit(event) }
    }
}

/// The nine letters that a module id encodes.
fn module_name(id: u64) -> Vec<u8> {
    const LETTERS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
    let letter = |place: u32| LETTERS[usize::from((id >> (58 - 6 * place)).to_le_bytes()[0] & 63)];
    (0..9).map(letter).collect()
}

fn parse<T: FromStr>(decimal: &[u8]) -> Option<T> {
    std::str::from_utf8(decimal).ok()?.parse().ok()
}
