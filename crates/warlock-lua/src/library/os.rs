//! `os`, of which Redis has only `clock`.

use super::Native;
use crate::value::Value;

/// The fuel that takes about a second.
const FUEL_PER_SECOND: f64 = 200_000_000.0;

/// `clock` measures the fuel that this run has used, which is the same on every replica.
pub(super) const FUNCTIONS: &[Native] = &[Native("clock", |vm, _| {
    let used = vm.heap.fuel_used();
    vm.give(Value::Number(used as f64 / FUEL_PER_SECOND))
})];
