//! `string`

use std::ops::Range;

use super::patterns::{Captured, Matcher};
use super::{Arguments, Native, RESULTS_MAX, bind, format, position};
use crate::heap::BYTES_PER_FUEL;
use crate::value::Value;
use crate::vm::{Fault, Vm};

pub(super) const FUNCTIONS: &[Native] = &[
    Native("byte", bytes),
    Native("char", from_bytes),
    Native("find", |vm, arguments| search(vm, arguments, true)),
    Native("format", format::format),
    Native("gfind", all_matches),
    Native("gmatch", all_matches),
    Native("gsub", replace),
    Native("len", |vm, it| it.string(vm, 0).and_then(|text| vm.give(Value::count(text.len())))),
    Native("lower", |vm, arguments| changed(vm, arguments, <[u8]>::make_ascii_lowercase)),
    Native("match", |vm, arguments| search(vm, arguments, false)),
    Native("rep", repeat),
    Native("reverse", |vm, arguments| changed(vm, arguments, <[u8]>::reverse)),
    Native("sub", part),
    Native("upper", |vm, arguments| changed(vm, arguments, <[u8]>::make_ascii_uppercase)),
];

fn bytes(vm: &mut Vm<'_>, arguments: Arguments) -> Result<(), Fault> {
    let (text, first) = (arguments.string(vm, 0)?, arguments.integer_or(vm, 1, 1)?);
    let bytes = between(&text, first, arguments.integer_or(vm, 2, first)?);
    if bytes.len() > RESULTS_MAX {
        return Err(vm.error("stack overflow (string slice too long)"));
    }
    vm.give_all(bytes.iter().map(|byte| Value::count(usize::from(*byte))))
}

fn from_bytes(vm: &mut Vm<'_>, arguments: Arguments) -> Result<(), Fault> {
    let mut text = Vec::new();
    for index in 0..arguments.count {
        let byte = u8::try_from(arguments.integer(vm, index)?);
        text.push(byte.map_err(|_| vm.bad_argument(index, "invalid value"))?);
    }
    vm.give_string(&text)
}

fn changed(vm: &mut Vm<'_>, arguments: Arguments, change: fn(&mut [u8])) -> Result<(), Fault> {
    let mut text = arguments.string(vm, 0)?.to_vec();
    change(&mut text);
    vm.give_string(&text)
}

fn repeat(vm: &mut Vm<'_>, arguments: Arguments) -> Result<(), Fault> {
    let text = arguments.string(vm, 0)?;
    let count = usize::try_from(arguments.integer(vm, 1)?).unwrap_or(0);
    vm.heap.expect(text.len().saturating_mul(count))?;
    vm.give_string(&text.repeat(count))
}

fn part(vm: &mut Vm<'_>, arguments: Arguments) -> Result<(), Fault> {
    let (text, first) = (arguments.string(vm, 0)?, arguments.integer(vm, 1)?);
    let last = arguments.integer_or(vm, 2, -1)?;
    vm.give_string(between(&text, first, last))
}

fn between(text: &[u8], first: i64, last: i64) -> &[u8] {
    let (first, last) = (position(first, text.len()), position(last, text.len()));
    text.get(first.saturating_sub(1)..last.min(text.len())).unwrap_or_default()
}

/// `match`, or `find` if it `tells_where`.
fn search(vm: &mut Vm<'_>, arguments: Arguments, tells_where: bool) -> Result<(), Fault> {
    let (text, pattern) = (arguments.string(vm, 0)?, arguments.string(vm, 1)?);
    let from = position(arguments.integer_or(vm, 2, 1)?, text.len());
    let from = from.saturating_sub(1).min(text.len());
    vm.heap.spend(pattern.len())?;
    let is_special = |byte: &u8| b"^$*+?.([%-".contains(byte);
    if tells_where && (arguments.get(vm, 3).is_true() || !pattern.iter().any(is_special)) {
        let found = memchr::memmem::find(&text[from..], &pattern).map(|place| from + place);
        vm.heap.spend((found.unwrap_or(text.len()) - from) / (BYTES_PER_FUEL / 2))?;
        let Some(start) = found else { return vm.give(Value::Nil) };
        return vm.give_all([start + 1, start + pattern.len()].map(Value::count));
    }
    let mut matcher = Matcher::new(&text, &pattern, true);
    let Some(whole) = matcher.find(vm, from)? else { return vm.give(Value::Nil) };
    if tells_where {
        vm.give_all([whole.start + 1, whole.end].map(Value::count))?;
    }
    let captures = captures(vm, &matcher, (!tells_where).then_some(whole))?;
    vm.give_all(captures)
}

fn all_matches(vm: &mut Vm<'_>, arguments: Arguments) -> Result<(), Fault> {
    arguments.string(vm, 0).and_then(|_| arguments.string(vm, 1))?;
    let state = [arguments.get(vm, 0), arguments.get(vm, 1), Value::count(0)];
    let function = bind(vm.heap, &Native("(for generator)", next_match), &state)?;
    vm.give(function)
}

fn next_match(vm: &mut Vm<'_>, _: Arguments) -> Result<(), Fault> {
    let [text, pattern, from] = [0, 1, 2].map(|place| *vm.upvalue(place));
    let (Some(text), Some(pattern), Value::Number(from)) =
        (vm.heap.coerced(text), vm.heap.coerced(pattern), from)
    else {
        unreachable!("it was bound to these")
    };
    let from = usize::try_from(crate::number::truncate(from)).unwrap_or(usize::MAX);
    let mut matcher = Matcher::new(&text, &pattern, false);
    let Some(whole) = matcher.find(vm, from)? else { return Ok(()) };
    *vm.upvalue(2) = Value::count(whole.end + usize::from(whole.is_empty()));
    let captures = captures(vm, &matcher, Some(whole))?;
    vm.give_all(captures)
}

fn replace(vm: &mut Vm<'_>, arguments: Arguments) -> Result<(), Fault> {
    let (text, pattern) = (arguments.string(vm, 0)?, arguments.string(vm, 1)?);
    let (by, most) = (arguments.get(vm, 2), arguments.integer_or(vm, 3, i64::MAX)?);
    if !matches!(by, Value::String(_) | Value::Number(_) | Value::Table(_) | Value::Function(_)) {
        return Err(vm.bad_argument(2, "string/function/table expected"));
    }
    let most = if pattern.starts_with(b"^") { most.min(1) } else { most };
    let mut matcher = Matcher::new(&text, &pattern, true);
    let (mut out, mut copied, mut from, mut count) = (Vec::new(), 0, 0, 0);
    while count < most
        && let Some(whole) = matcher.find(vm, from)?
    {
        vm.extend(&mut out, &text[copied..whole.start])?;
        (copied, from, count) = (whole.end, whole.end + usize::from(whole.is_empty()), count + 1);
        match vm.heap.coerced(by) {
            Some(template) => fill_in(vm, &template, (&matcher, whole), &mut out)?,
            None => look_up(vm, by, (&matcher, whole), &mut out)?,
        }
    }
    vm.extend(&mut out, &text[copied..])?;
    vm.give_string(&out)?;
    vm.give(super::integer(count))
}

/// Adds a replacement in which `%1` stands for a capture.
fn fill_in(
    vm: &mut Vm<'_>,
    mut template: &[u8],
    (matcher, whole): (&Matcher<'_>, Range<usize>),
    out: &mut Vec<u8>,
) -> Result<(), Fault> {
    while let Some(place) = memchr::memchr(b'%', template) {
        vm.extend(out, &template[..place])?;
        let captured = match (template.get(place + 1), &matcher.captures[..]) {
            (Some(b'0'), _) | (Some(b'1'), []) => Some(Captured::Text(whole.clone())),
            (Some(digit @ b'1'..=b'9'), all) => {
                let captured = all.get(usize::from(digit - b'1')).cloned();
                Some(captured.ok_or_else(|| vm.error("invalid capture index"))?)
            }
            _ => None,
        };
        match captured {
            Some(Captured::Text(range)) => vm.extend(out, &matcher.text[range])?,
            Some(Captured::Position(at)) => vm.extend(out, (at + 1).to_string().as_bytes())?,
            Some(Captured::Open(_)) => return Err(vm.error("unfinished capture")),
            None => vm.extend(out, &[template.get(place + 1).copied().unwrap_or(0)])?,
        }
        template = template.get(place + 2..).unwrap_or_default();
    }
    vm.extend(out, template)
}

/// Adds the replacement that a table or a function has.
fn look_up(
    vm: &mut Vm<'_>,
    by: Value,
    (matcher, whole): (&Matcher<'_>, Range<usize>),
    out: &mut Vec<u8>,
) -> Result<(), Fault> {
    let captures = captures(vm, matcher, Some(whole.clone()))?;
    let found = vm.holding(out.len(), |vm| match matches!(by, Value::Table(_)) {
        true => vm.index(by, captures[0]),
        false => vm.call(by, &captures),
    })?;
    match vm.heap.coerced(found) {
        Some(text) => vm.extend(out, &text),
        None if !found.is_true() => vm.extend(out, &matcher.text[whole]),
        None => Err(vm.error(format_args!("invalid replacement value (a {})", found.type_name()))),
    }
}

/// What a match has captured; the `whole` of it if that is nothing.
fn captures(
    vm: &mut Vm<'_>,
    matcher: &Matcher<'_>,
    whole: Option<Range<usize>>,
) -> Result<Vec<Value>, Fault> {
    let whole = whole.filter(|_| matcher.captures.is_empty()).map(Captured::Text);
    let value = |captured: &Captured| match captured {
        Captured::Text(range) => Ok(vm.heap.new_string(&matcher.text[range.clone()])?),
        Captured::Position(place) => Ok(Value::count(place + 1)),
        Captured::Open(_) => Err(vm.error("unfinished capture")),
    };
    matcher.captures.iter().chain(&whole).map(value).collect()
}
