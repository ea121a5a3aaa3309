//! Commands on the bits of a string. The first bit is the highest of the first byte.

use std::ops::Range;

use warlock_data::base::limits::BIT_OFFSET_MAX;
use warlock_data::base::placement::Key;
use warlock_data::base::version::Feature;
use warlock_data::value::Encoding;
use warlock_data::value::string::{Text, value_of};
use warlock_keyspace::keyspace::notification::Notification;

use super::args::Args;
use super::effort::Effort;
use super::step::Step;
use super::strings::{checked_length, clamped_part, part};
use super::{CommandError, Outcome, SYNTAX, parse_integer, refuse};
use crate::commands::spec::{CommandSpec, Counted, Extra, read, rows, write};

pub(crate) const COMMANDS: &[CommandSpec] = rows![
    write("setbit", 4, setbit, "denyoom", "bitmap")
        .light_below::<2, 7>()
        .key("RW access update")
        .docs("2.2.0", "O(1)", "Set or clear a bit of a string")
        .usage("key offset value"),
    read("getbit", 3, getbit, "fast", "bitmap")
        .key("RO access")
        .docs("2.2.0", "O(1)", "Get a bit of a string")
        .usage("key offset"),
    read("bitcount", -2, bitcount, "", "bitmap")
        .key("RO access")
        .docs("2.6.0", "O(N) for N bytes", "Count the bits that are set")
        .usage("key [start [end [BYTE | BIT]]]"),
    read("bitpos", -3, bitpos, "", "bitmap")
        .key("RO access")
        .docs("2.8.7", "O(N) for N bytes", "Find the first bit that is set, or clear")
        .usage("key bit [start [end [BYTE | BIT]]]"),
    write("bitop", -4, bitop, "denyoom", "bitmap")
        .notifies("set")
        .key_at(2, "OW update")
        .keys(3, -1, 1, "RO access")
        .docs(
            "2.6.0",
            "O(N) for N bytes of the longest string",
            "Combine strings bit by bit, and store the result",
        )
        .usage("<AND | OR | XOR | NOT | DIFF | DIFF1 | ANDOR | ONE> destkey key [key ...]"),
    write("bitfield", -2, bitfield, "denyoom", "bitmap")
        .counts(Counted::Sources)
        .requires(Extra::Bitfield)
        .notifies("setbit")
        .key("RW access update variable_flags")
        .docs(
            "3.2.0",
            "O(1) for each operation",
            "Read and change integers of any width within a string",
        )
        .usage(
            "key [GET encoding offset | [OVERFLOW <WRAP | SAT | FAIL>] <SET encoding offset \
             value | INCRBY encoding offset increment>]",
        ),
    read("bitfield_ro", -2, bitfield_ro, "fast", "bitmap")
        .key("RO access")
        .docs("6.0.0", "O(1) for each operation", "Read integers of any width within a string")
        .usage("key [GET encoding offset [GET encoding offset ...]]"),
];

/// Bits in a byte.
const BYTE: usize = 8;
/// So many bytes are looked at in the time that it takes to look an element up.
const SEEN_BYTES: usize = 1024;
/// So many are combined, written or made zero in that time.
const MADE_BYTES: usize = 128;

/// The position of a bit, which may be behind the longest string.
fn parse_offset(text: &[u8]) -> Outcome<usize> {
    let offset = parse_integer(text).ok().and_then(|offset| usize::try_from(offset).ok());
    let offset = offset.filter(|offset| *offset <= BIT_OFFSET_MAX);
    offset.ok_or(WRONG_OFFSET)
}

const WRONG_OFFSET: CommandError =
    CommandError::refused("ERR bit offset is not an integer or out of range");

fn byte(string: Option<&Text<'_>>, index: usize) -> u8 {
    let string = string.filter(|string| index < string.len());
    let byte = string.and_then(|string| string.parts(index..index + 1).next()?.first().copied());
    byte.unwrap_or(0)
}

fn getbit(step: &mut Step<'_, '_, '_>) -> Outcome {
    let (key, offset) = (step.key(1), parse_offset(step.arg(2))?);
    let byte = byte(step.scope.string(key)?.as_ref(), offset / BYTE);
    step.reply_integer(i64::from(byte >> (BYTE - 1 - offset % BYTE) & 1))
}

fn setbit(step: &mut Step<'_, '_, '_>) -> Outcome {
    let (key, offset) = (step.key(1), parse_offset(step.arg(2))?);
    let is_set = match step.arg(3) {
        b"0" => false,
        b"1" => true,
        _ => return refuse("ERR bit is not an integer or out of range"),
    };
    grow(step, key, checked_length(offset / BYTE, 1)?)?;
    let string = step.scope.string(key)?;
    let (old, length) = (byte(string.as_ref(), offset / BYTE), string.map_or(0, |it| it.len()));
    let bit = 1 << (BYTE - 1 - offset % BYTE);
    let new = if is_set { old | bit } else { old & !bit };
    if new == old && offset / BYTE < length {
        // Only its encoding changes.
        step.scope.notification = Notification::NONE;
    }
    step.scope.edit(key, |string: &mut Text<'_>| {
        string.write(offset / BYTE, &[new]);
        Ok(())
    })?;
    step.count(usize::from(old & bit != 0))
}

/// Takes into account that a string is about to have so many bytes at least.
pub(super) fn grow(step: &mut Step<'_, '_, '_>, key: Key<'_>, length: usize) -> Outcome {
    let present = step.scope.string(key)?.map_or(0, |string| string.len());
    step.scope.work((length.saturating_sub(present) / MADE_BYTES) as u64)
}

/// Whether positions are those of bits, and not of bytes.
fn counts_bits(args: &mut Args<'_>) -> Outcome<bool> {
    let counts_bits = args.choice(&[("BIT", true), ("BYTE", false)]).unwrap_or(false);
    args.end().map(|()| counts_bits)
}

/// The bits between two positions.
fn bits(
    part: fn(i64, i64, usize) -> Range<usize>,
    (start, end): (i64, i64),
    length: usize,
    counts_bits: bool,
) -> Range<usize> {
    match counts_bits {
        true => part(start, end, length * BYTE),
        false => {
            let bytes = part(start, end, length);
            bytes.start * BYTE..bytes.end * BYTE
        }
    }
}

fn bitcount(step: &mut Step<'_, '_, '_>) -> Outcome {
    let (key, mut args) = (step.key(1), step.args(2));
    let Some(string) = step.scope.copy::<Text<'_>>(key)? else { return step.count(0) };
    step.scope.release()?;
    let bits = match args.len() {
        0 => 0..string.len() * BYTE,
        1 if step.version().has(Feature::NewerOptions) => {
            bits(part, (args.next_integer()?, -1), string.len(), false)
        }
        1 => return Err(SYNTAX),
        _ => {
            let ends = (args.next_integer()?, args.next_integer()?);
            bits(part, ends, string.len(), counts_bits(&mut args)?)
        }
    };
    step.scope.work((bits.len() / BYTE / SEEN_BYTES) as u64)?;
    step.count(if bits.is_empty() { 0 } else { count_bits(&string, &bits) })
}

fn count_bits(string: &Text<'_>, bits: &Range<usize>) -> usize {
    // Those in front of a position, in the same byte.
    let in_front = |position: usize| {
        let byte = u16::from(byte(Some(string), position / BYTE));
        (byte >> (BYTE - position % BYTE)).count_ones() as usize
    };
    let whole = string.parts(bits.start / BYTE..bits.end / BYTE);
    let whole: usize = whole.map(count_ones).sum();
    whole + in_front(bits.end) - in_front(bits.start)
}

/// The build cannot assume an instruction that counts bits. So fifteen words at a time are first
/// added bit by bit, which leaves four to count, and which the compiler does with vectors.
fn count_ones(bytes: &[u8]) -> usize {
    const ROWS: usize = 15;
    /// A block of a long string is one such table and two words.
    const COLUMNS: usize = 34;
    let add = |a: u64, b: u64, c: u64| (a ^ b ^ c, a & b | (a ^ b) & c);
    let count = |word: u64| word.count_ones() as usize;
    let (words, last) = bytes.as_chunks();
    let (tables, words) = words.as_chunks::<{ ROWS * COLUMNS }>();
    let mut sum = last.iter().map(|byte| count(u64::from(*byte))).sum::<usize>();
    for table in tables {
        for column in 0..COLUMNS {
            let word = |row: usize| u64::from_le_bytes(table[row * COLUMNS + column]);
            let (mut ones, mut carries) = (word(ROWS - 1), [0; ROWS / 2]);
            for (pair, carry) in carries.iter_mut().enumerate() {
                (ones, *carry) = add(ones, word(2 * pair), word(2 * pair + 1));
            }
            let (twos, first) = add(carries[0], carries[1], carries[2]);
            let (twos, second) = add(twos, carries[3], carries[4]);
            let (twos, third) = add(twos, carries[5], carries[6]);
            let (fours, eights) = add(first, second, third);
            sum = sum
                .wrapping_add(count(ones) + 2 * count(twos) + 4 * count(fours) + 8 * count(eights));
        }
    }
    words.iter().fold(sum, |sum, word| sum.wrapping_add(count(u64::from_le_bytes(*word))))
}

fn bitpos(step: &mut Step<'_, '_, '_>) -> Outcome {
    let (key, mut args) = (step.key(1), step.args(2));
    let wanted = match args.next_integer()? {
        0 => false,
        1 => true,
        _ => return refuse("ERR The bit argument must be 1 or 0."),
    };
    let Some(string) = step.scope.copy::<Text<'_>>(key)? else {
        return step.reply_integer(if wanted { -1 } else { 0 });
    };
    step.scope.release()?;
    let start = if args.is_empty() { 0 } else { args.next_integer()? };
    let has_end = !args.is_empty();
    let end = if has_end { args.next_integer()? } else { -1 };
    let bits = bits(clamped_part, (start, end), string.len(), counts_bits(&mut args)?);
    let bits_per_work = (BYTE * SEEN_BYTES) as u64;
    let effort = Effort::begin(step.scope, bits.len() as u64 / bits_per_work, bits_per_work)?;
    let within = bits.start..bits.start + bits.len().min(effort.steps_end());
    let found = if within.is_empty() { None } else { find_bit(&string, &within, wanted) };
    effort.count((found.unwrap_or(within.end) - within.start) as u64);
    effort.settle(step.scope)?;
    step.reply.integer(match found {
        Some(position) => position as i64,
        // Behind the end there are only zeros, unless the client says where to stop.
        None if !wanted && !has_end && !bits.is_empty() => bits.end as i64,
        None => -1,
    });
    Ok(())
}

fn find_bit(string: &Text<'_>, bits: &Range<usize>, wanted: bool) -> Option<usize> {
    let unwanted = if wanted { 0 } else { u8::MAX };
    let mut index = bits.start / BYTE;
    let mut found = (byte(Some(string), index) ^ unwanted) & (u8::MAX >> (bits.start % BYTE));
    if found == 0 {
        let mut parts = string.parts(index + 1..bits.end.div_ceil(BYTE));
        index += 1;
        found = parts.find_map(|part| {
            // Most of a large bitmap is passed word by word.
            let (words, _) = part.as_chunks();
            let passed = words.iter().take_while(|word| **word == [unwanted; size_of::<u64>()]);
            let passed = passed.count() * size_of::<u64>();
            let within = part[passed..].iter().position(|byte| *byte != unwanted);
            index += within.map_or(part.len(), |within| passed + within);
            Some(part[passed + within?] ^ unwanted)
        })?;
    }
    let position = index * BYTE + found.leading_zeros() as usize;
    Some(position).filter(|position| bits.contains(position))
}

/// How `BITOP` combines its sources. A shorter one ends in zeros.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Operator {
    And,
    Or,
    Xor,
    Not,
    /// Set in the first source, and in no other.
    Diff,
    /// Set in another source, and not in the first.
    Diff1,
    /// Set in the first source, and in another.
    AndOr,
    /// Set in exactly one source.
    One,
}

type Combination = fn(&mut [u8], Option<&Text<'_>>);

impl Operator {
    fn parse(step: &Step<'_, '_, '_>) -> Outcome<Self> {
        let mut args = step.args(1);
        let first = [("AND", Self::And), ("OR", Self::Or), ("XOR", Self::Xor), ("NOT", Self::Not)];
        let newer = [
            ("DIFF", Self::Diff),
            ("DIFF1", Self::Diff1),
            ("ANDOR", Self::AndOr),
            ("ONE", Self::One),
        ];
        let newer =
            args.clone().choice(&newer).filter(|_| step.version().has(Feature::NewerOptions));
        let operator = newer.or_else(|| args.choice(&first)).ok_or(SYNTAX)?;
        // The destination comes first.
        match step.request.len() - 3 {
            2.. if operator == Self::Not => {
                refuse("ERR BITOP NOT must be called with a single source key.")
            }
            1 if operator.with_first().is_some() => {
                let name = String::from_utf8_lossy(step.arg(1)).to_uppercase();
                refuse(format!("ERR BITOP {name} must be called with at least two source keys."))
            }
            _ => Ok(operator),
        }
    }

    /// How the union of the other sources is combined with the first, if that has its own role.
    fn with_first(self) -> Option<Combination> {
        match self {
            Self::Diff => Some(|rest, first| combine(rest, first, |it, byte| *it = byte & !*it)),
            Self::Diff1 => Some(|rest, first| combine(rest, first, |it, byte| *it &= !byte)),
            Self::AndOr => Some(|rest, first| combine(rest, first, |it, byte| *it &= byte)),
            Self::And | Self::Or | Self::Xor | Self::Not | Self::One => None,
        }
    }
}

/// Calls `operation` for each element of `sum` that has a byte of `string`. Returns the others.
fn combine_start<'s>(
    mut sum: &'s mut [u8],
    string: Option<&Text<'_>>,
    operation: impl Fn(&mut u8, u8),
) -> &'s mut [u8] {
    for part in string.iter().flat_map(|string| string.parts(0..string.len())) {
        let (start, rest) = sum.split_at_mut(part.len());
        start.iter_mut().zip(part).for_each(|(it, byte)| operation(it, *byte));
        sum = rest;
    }
    sum
}

/// The same for all of `sum`, with zeros behind `string`.
fn combine(sum: &mut [u8], string: Option<&Text<'_>>, operation: impl Fn(&mut u8, u8)) {
    combine_start(sum, string, &operation).iter_mut().for_each(|it| operation(it, 0));
}

fn bitop(step: &mut Step<'_, '_, '_>) -> Outcome {
    let operator = Operator::parse(step)?;
    let (mut sources, mut length, mut all) = (Vec::from_iter(step.keys(3)), 0, 0);
    let others = usize::from(operator.with_first().is_some());
    sources[others..].sort_unstable_by_key(|key| key.bytes);
    for key in &sources {
        let own = step.scope.string(*key)?.map_or(0, |string| string.len());
        (length, all) = (length.max(own), all + own);
    }
    step.scope.work(((length + all) / MADE_BYTES) as u64)?;
    let starts_full = matches!(operator, Operator::And | Operator::Not);
    let mut result = vec![if starts_full { u8::MAX } else { 0 }; length];
    // The bits that were set more than once.
    let mut repeated = vec![0; if operator == Operator::One { length } else { 0 }];
    for same in sources[others..].chunk_by(|a, b| a.bytes == b.bytes) {
        let string = step.scope.string(same[0])?;
        let (sum, string) = (&mut result[..], string.as_ref());
        match operator {
            Operator::And => combine_start(sum, string, |it, byte| *it &= byte).fill(0),
            // A source that is named again undoes itself. NOT is XOR with ones.
            Operator::Xor if same.len() % 2 == 0 => {}
            Operator::Xor | Operator::Not => _ = combine_start(sum, string, |it, byte| *it ^= byte),
            Operator::One => note_repeated(sum, &mut repeated, string, same.len() > 1),
            Operator::Or | Operator::Diff | Operator::Diff1 | Operator::AndOr => {
                combine_start(sum, string, |it, byte| *it |= byte);
            }
        }
    }
    result.iter_mut().zip(repeated).for_each(|(it, repeated)| *it &= !repeated);
    if let Some(with_first) = operator.with_first() {
        with_first(&mut result, step.scope.string(sources[0])?.as_ref());
    }
    let target = step.key(2);
    match result.is_empty() {
        true => drop(step.scope.remove(target)),
        false => {
            step.scope.note_overwrite(target, Encoding::EditedString.kind());
            step.scope.put(target, Encoding::EditedString, value_of(&result), None);
        }
    }
    step.count(length)
}

/// Adds the bits of `string` to those `seen`, and to the `repeated` ones if they were seen before.
fn note_repeated(seen: &mut [u8], repeated: &mut [u8], string: Option<&Text<'_>>, is_twice: bool) {
    let mut both = seen.iter_mut().zip(repeated);
    for part in string.iter().flat_map(|string| string.parts(0..string.len())) {
        for (byte, (seen, repeated)) in part.iter().zip(&mut both) {
            *repeated |= if is_twice { *byte } else { *seen & byte };
            *seen |= byte;
        }
    }
}

/// An integer of some bits.
#[derive(Clone, Copy, Debug)]
struct Width {
    is_signed: bool,
    bits: u32,
}

impl Width {
    fn parse(text: &[u8]) -> Outcome<Self> {
        let (is_signed, most) = match text.first() {
            Some(b'i') => (true, 64),
            Some(b'u') => (false, 63),
            _ => return Err(WRONG_WIDTH),
        };
        let bits = parse_integer(&text[1..]).ok().and_then(|bits| u32::try_from(bits).ok());
        let bits = bits.filter(|bits| (1..=most).contains(bits)).ok_or(WRONG_WIDTH)?;
        Ok(Self { is_signed, bits })
    }

    fn min(self) -> i128 {
        if self.is_signed { -(1 << (self.bits - 1)) } else { 0 }
    }

    fn max(self) -> i128 {
        (1 << (self.bits - u32::from(self.is_signed))) - 1
    }

    /// What is left of a number that does not fit.
    fn wrapped(self, number: i128) -> i128 {
        let rest = number.rem_euclid(1 << self.bits);
        if rest > self.max() { rest - (1 << self.bits) } else { rest }
    }
}

const WRONG_WIDTH: CommandError = CommandError::refused(
    "ERR Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 \
     is.",
);

/// What becomes of a number that does not fit.
#[derive(Clone, Copy, Debug)]
enum Overflow {
    Wrap,
    Saturate,
    Fail,
}

const OVERFLOWS: [(&str, Overflow); 3] =
    [("WRAP", Overflow::Wrap), ("SAT", Overflow::Saturate), ("FAIL", Overflow::Fail)];

#[derive(Clone, Copy, Debug)]
enum Change {
    Get,
    Set(i64),
    Add(i64),
}

/// One operation of `BITFIELD`.
#[derive(Clone, Copy, Debug)]
struct FieldStep {
    width: Width,
    offset: usize,
    change: Change,
    overflow: Overflow,
}

fn bitfield(step: &mut Step<'_, '_, '_>) -> Outcome {
    let steps = parse_steps(step.args(2), false)?;
    step.scope.work(steps.len() as u64)?;
    if steps.iter().all(|it| matches!(it.change, Change::Get)) {
        return show_fields(step, &steps);
    }
    let changes = steps.iter().filter(|it| !matches!(it.change, Change::Get));
    let bits = changes.map(|it| it.offset + it.width.bits as usize).max().unwrap_or(0);
    let length = checked_length(bits.div_ceil(BYTE), 0)?;
    grow(step, step.key(1), length)?;
    let string = step.scope.string(step.key(1))?;
    let grows = string.as_ref().is_none_or(|string| string.len() < length);
    let is_news = |field: &FieldStep| {
        let old = number(string.as_ref(), field);
        !matches!(field.change, Change::Get)
            && changed(old, field).is_some_and(|new| grows || new != old)
    };
    let (is_silent, notification) = (!steps.iter().any(is_news), step.scope.notification);
    if is_silent {
        step.scope.notification = Notification::NONE;
    }
    let replies = step.scope.edit(step.key(1), |string: &mut Text<'_>| {
        if string.len() < length {
            string.write(length - 1, &[0]);
        }
        Ok(steps.iter().map(|field| change_field(string, field)).collect::<Vec<_>>())
    })?;
    if is_silent && grows {
        // Redis notifies nobody if all operations fail, but the key is new or longer.
        let key = step.key(1);
        step.scope.feeds().record(key, notification);
    }
    reply_fields(step, &replies)
}

fn bitfield_ro(step: &mut Step<'_, '_, '_>) -> Outcome {
    let steps = parse_steps(step.args(2), true)?;
    show_fields(step, &steps)
}

fn show_fields(step: &mut Step<'_, '_, '_>, steps: &[FieldStep]) -> Outcome {
    let string = step.scope.string(step.key(1))?;
    let values = steps.iter().map(|field| Some(number(string.as_ref(), field)));
    let values: Vec<_> = values.collect();
    reply_fields(step, &values)
}

fn reply_fields(step: &mut Step<'_, '_, '_>, values: &[Option<i128>]) -> Outcome {
    step.reply.array(values.len());
    for value in values {
        match value.and_then(|value| i64::try_from(value).ok()) {
            Some(value) => step.reply.integer(value),
            None => step.reply.null(),
        }
    }
    Ok(())
}

fn parse_steps(mut args: Args<'_>, is_read: bool) -> Outcome<Vec<FieldStep>> {
    let (mut steps, mut overflow) = (Vec::new(), Overflow::Wrap);
    while !args.is_empty() {
        let kind = match () {
            () if args.len() > 2 && args.takes("GET") => 0,
            () if args.len() > 3 && args.takes("SET") => 1,
            () if args.len() > 3 && args.takes("INCRBY") => 2,
            () if args.takes_option("OVERFLOW") => {
                overflow = args.choice(&OVERFLOWS).ok_or("ERR Invalid OVERFLOW type specified")?;
                continue;
            }
            () => return Err(SYNTAX),
        };
        let width = Width::parse(args.next()?)?;
        let offset = parse_field_offset(args.next()?, width)?;
        if kind > 0 && is_read {
            return refuse("ERR BITFIELD_RO only supports the GET subcommand");
        }
        let change = match kind {
            0 => Change::Get,
            1 => Change::Set(args.next_integer()?),
            _ => Change::Add(args.next_integer()?),
        };
        steps.push(FieldStep { width, offset, change, overflow });
    }
    Ok(steps)
}

/// With a `#` in front it counts fields, not bits.
fn parse_field_offset(text: &[u8], width: Width) -> Outcome<usize> {
    let (text, factor) = match text {
        [b'#', rest @ ..] => (rest, width.bits as usize),
        rest => (rest, 1),
    };
    let offset = parse_offset(text)?.checked_mul(factor);
    offset.filter(|offset| *offset <= BIT_OFFSET_MAX).ok_or(WRONG_OFFSET)
}

/// The bytes that a field is in, as one number, and how many of its bits are behind the field.
fn surroundings(string: Option<&Text<'_>>, field: &FieldStep) -> (i128, Range<usize>, usize) {
    let end = field.offset + field.width.bits as usize;
    let bytes = field.offset / BYTE..end.div_ceil(BYTE);
    let whole = bytes.clone().fold(0, |sum, index| sum << BYTE | i128::from(byte(string, index)));
    let behind = bytes.end * BYTE - end;
    (whole, bytes, behind)
}

/// The number that a field holds.
fn number(string: Option<&Text<'_>>, field: &FieldStep) -> i128 {
    let (whole, _, behind) = surroundings(string, field);
    field.width.wrapped(whole >> behind)
}

/// What a field that holds `old` is to hold, unless that fails for an overflow.
fn changed(old: i128, field: &FieldStep) -> Option<i128> {
    let FieldStep { width, change, overflow, .. } = *field;
    let wanted = match change {
        Change::Get => return Some(old),
        // Redis takes a negative number for a very large one here.
        Change::Set(value) if !width.is_signed => i128::from(value.cast_unsigned()),
        Change::Set(value) => i128::from(value),
        Change::Add(amount) => old + i128::from(amount),
    };
    let fits = (width.min()..=width.max()).contains(&wanted);
    Some(match overflow {
        _ if fits => wanted,
        Overflow::Wrap => width.wrapped(wanted),
        Overflow::Saturate => wanted.clamp(width.min(), width.max()),
        Overflow::Fail => return None,
    })
}

/// Changes a field; returns the reply.
fn change_field(string: &mut Text<'_>, field: &FieldStep) -> Option<i128> {
    let FieldStep { width, change, .. } = *field;
    let (whole, bytes, behind) = surroundings(Some(string), field);
    let old = width.wrapped(whole >> behind);
    let new = changed(old, field)?;
    if new != old {
        let mask = ((1 << width.bits) - 1) << behind;
        let all = (whole & !mask | new << behind & mask).to_be_bytes();
        string.write(bytes.start, &all[all.len() - bytes.len()..]);
    }
    Some(if matches!(change, Change::Set(_)) { old } else { new })
}
