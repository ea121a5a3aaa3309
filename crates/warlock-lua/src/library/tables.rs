//! `table`

use super::{Arguments, Native, integer};
use crate::value::{Bytes, Id, Value};
use crate::vm::{Fault, Vm};

pub(super) const FUNCTIONS: &[Native] = &[
    Native("concat", concat),
    Native("foreach", for_each),
    Native("foreachi", for_each_element),
    Native("getn", |vm, it| it.table(vm, 0).and_then(|table| vm.give(integer(length(vm, table))))),
    Native("insert", insert),
    Native("maxn", highest_number),
    Native("remove", remove),
    Native("setn", |vm, _| Err(vm.error("'setn' is obsolete"))),
    Native("sort", sort),
];

/// `#table`
pub(super) fn length(vm: &Vm<'_>, table: Id) -> i64 {
    i64::try_from(vm.heap.tables[table].length()).expect("a table fits into memory")
}

fn concat(vm: &mut Vm<'_>, arguments: Arguments) -> Result<(), Fault> {
    let table = arguments.table(vm, 0)?;
    let between = match arguments.get(vm, 1).is_nil() {
        true => Bytes::default(),
        false => arguments.string(vm, 1)?,
    };
    let first = arguments.integer_or(vm, 2, 1)?;
    let last = arguments.integer_or(vm, 3, length(vm, table))?;
    let mut out = Vec::new();
    for index in first..=last {
        let value = vm.heap.get(table, integer(index));
        let Some(text) = vm.heap.coerced(value) else {
            let kind = value.type_name();
            let text = format!("invalid value ({kind}) at index {index} in table for 'concat'");
            return Err(vm.error(text));
        };
        vm.extend(&mut out, &text)?;
        vm.extend(&mut out, if index < last { &between } else { &[] })?;
    }
    vm.give_string(&out)
}

fn insert(vm: &mut Vm<'_>, arguments: Arguments) -> Result<(), Fault> {
    let table = arguments.table(vm, 0)?;
    let end = length(vm, table) + 1;
    let place = match arguments.count {
        2 => end,
        3 => arguments.integer(vm, 1)?,
        _ => return Err(vm.error("wrong number of arguments to 'insert'")),
    };
    (place..end).rev().try_for_each(|index| copy(vm, table, index, index + 1))?;
    vm.set_raw(table, integer(place), arguments.get(vm, arguments.count - 1))
}

fn remove(vm: &mut Vm<'_>, arguments: Arguments) -> Result<(), Fault> {
    let table = arguments.table(vm, 0)?;
    let last = length(vm, table);
    let place = arguments.integer_or(vm, 1, last)?;
    if !(1..=last).contains(&place) {
        return Ok(());
    }
    vm.push(vm.heap.get(table, integer(place)));
    (place..last).try_for_each(|index| copy(vm, table, index + 1, index))?;
    vm.set_raw(table, integer(last), Value::Nil)
}

fn copy(vm: &mut Vm<'_>, table: Id, from: i64, to: i64) -> Result<(), Fault> {
    vm.heap.spend(3)?;
    vm.set_raw(table, integer(to), vm.heap.get(table, integer(from)))
}

fn highest_number(vm: &mut Vm<'_>, arguments: Arguments) -> Result<(), Fault> {
    let table = arguments.table(vm, 0)?;
    let higher = |most, key| match (most, key) {
        (most, Value::Number(key)) if key > most => key,
        _ => most,
    };
    let highest = vm.heap.keys(table)?.fold(0.0, higher);
    vm.give(Value::Number(highest))
}

fn for_each(vm: &mut Vm<'_>, arguments: Arguments) -> Result<(), Fault> {
    let (table, function) = (arguments.table(vm, 0)?, arguments.function(vm, 1)?);
    let mut position = 0;
    while let Some(pair) = vm.heap.next(table, &mut position)? {
        let result = vm.call(function, &pair)?;
        if !result.is_nil() {
            return vm.give(result);
        }
    }
    Ok(())
}

fn for_each_element(vm: &mut Vm<'_>, arguments: Arguments) -> Result<(), Fault> {
    let (table, function) = (arguments.table(vm, 0)?, arguments.function(vm, 1)?);
    for key in (1..=length(vm, table)).map(integer) {
        let result = vm.call(function, &[key, vm.heap.get(table, key)])?;
        if !result.is_nil() {
            return vm.give(result);
        }
    }
    Ok(())
}

/// A merge sort: it ends whatever the order says. The elements are in a table of their own, where
/// the script can neither change them nor have them collected.
fn sort(vm: &mut Vm<'_>, arguments: Arguments) -> Result<(), Fault> {
    let table = arguments.table(vm, 0)?;
    let has_order = !arguments.get(vm, 1).is_nil();
    let order = has_order.then(|| arguments.function(vm, 1)).transpose()?;
    let elements = (1..=length(vm, table)).map(|index| vm.heap.get(table, integer(index)));
    let mut elements: Vec<Value> = elements.collect();
    // With room for the two lists here.
    let kept = vm.heap.new_table(elements.repeat(3))?;
    vm.push(Value::Table(kept));
    let mut width = 1;
    while width < elements.len() {
        let mut merged = Vec::with_capacity(elements.len());
        for both in elements.chunks(2 * width) {
            merge(vm, order, both.split_at(width.min(both.len())), &mut merged)?;
        }
        (elements, width) = (merged, 2 * width);
    }
    vm.thread.stack.pop();
    (1..).zip(elements).try_for_each(|(index, value)| vm.set_raw(table, integer(index), value))
}

fn merge(
    vm: &mut Vm<'_>,
    order: Option<Value>,
    (mut left, mut right): (&[Value], &[Value]),
    merged: &mut Vec<Value>,
) -> Result<(), Fault> {
    while let ([first, ..], [second, ..]) = (left, right) {
        vm.heap.spend(3)?;
        let is_swapped = match order {
            Some(order) => vm.call(order, &[*second, *first])?.is_true(),
            None => vm.is_before(*second, *first, false)?,
        };
        merged.extend(if is_swapped { &mut right } else { &mut left }.split_off_first());
    }
    merged.extend(left.iter().chain(right));
    Ok(())
}
