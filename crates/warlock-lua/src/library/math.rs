//! `math`, compiled in: the functions of the system differ from processor to processor.

use super::{Arguments, Native, integer, table_of};
use crate::Exhausted;
use crate::heap::Heap;
use crate::value::{Id, Value};
use crate::vm::{Fault, NO_CALLBACK, Vm};

const FUNCTIONS: &[Native] = &[
    Native("abs", |vm, it| exact(vm, it, f64::abs)),
    Native("acos", |vm, it| unary(vm, it, libm::acos)),
    Native("asin", |vm, it| unary(vm, it, libm::asin)),
    Native("atan", |vm, it| unary(vm, it, libm::atan)),
    Native("atan2", |vm, it| binary(vm, it, libm::atan2)),
    Native("ceil", |vm, it| exact(vm, it, f64::ceil)),
    Native("cos", |vm, it| unary(vm, it, libm::cos)),
    Native("cosh", |vm, it| unary(vm, it, libm::cosh)),
    Native("deg", |vm, it| exact(vm, it, |angle| angle / RADIANS_PER_DEGREE)),
    Native("exp", |vm, it| unary(vm, it, libm::exp)),
    Native("floor", |vm, it| exact(vm, it, f64::floor)),
    Native("fmod", |vm, it| binary(vm, it, libm::fmod)),
    Native("frexp", split_exponent),
    Native("ldexp", add_exponent),
    Native("log", |vm, it| unary(vm, it, libm::log)),
    Native("log10", |vm, it| unary(vm, it, libm::log10)),
    Native("max", |vm, it| extreme(vm, it, f64::gt)),
    Native("min", |vm, it| extreme(vm, it, f64::lt)),
    Native("mod", |vm, it| binary(vm, it, libm::fmod)),
    Native("modf", split_fraction),
    Native("pow", |vm, it| binary(vm, it, libm::pow)),
    Native("rad", |vm, it| exact(vm, it, |angle| angle * RADIANS_PER_DEGREE)),
    Native("random", random),
    Native("randomseed", seed),
    Native("sin", |vm, it| unary(vm, it, libm::sin)),
    Native("sinh", |vm, it| unary(vm, it, libm::sinh)),
    Native("sqrt", |vm, it| exact(vm, it, f64::sqrt)),
    Native("tan", |vm, it| unary(vm, it, libm::tan)),
    Native("tanh", |vm, it| unary(vm, it, libm::tanh)),
];

pub(super) fn install(heap: &mut Heap) -> Result<Id, Exhausted> {
    let math = table_of(heap, FUNCTIONS)?;
    heap.set_field(math, "huge", Value::Number(f64::INFINITY))?;
    heap.set_field(math, "pi", Value::Number(std::f64::consts::PI))?;
    Ok(math)
}

/// `drand48`, so that a script that chooses its seed gets the numbers that Redis gives it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Random(u64);

impl Random {
    /// From 0 to below 1.
    fn draw(&mut self) -> f64 {
        const MAX: u64 = i32::MAX as u64;
        self.0 = self.0.wrapping_mul(0x5_deec_e66d).wrapping_add(0xb) % (1 << 48);
        ((self.0 >> 17) % MAX) as f64 / MAX as f64
    }
}

/// One that the processor computes.
fn exact(vm: &mut Vm<'_>, arguments: Arguments, function: fn(f64) -> f64) -> Result<(), Fault> {
    let number = arguments.number(vm, 0)?;
    vm.give(Value::Number(function(number)))
}

fn unary(vm: &mut Vm<'_>, arguments: Arguments, function: fn(f64) -> f64) -> Result<(), Fault> {
    vm.heap.spend(SERIES_FUEL)?;
    exact(vm, arguments, function)
}

fn binary(vm: &mut Vm<'_>, it: Arguments, function: fn(f64, f64) -> f64) -> Result<(), Fault> {
    let (first, second) = (it.number(vm, 0)?, it.number(vm, 1)?);
    vm.heap.spend(SERIES_FUEL)?;
    vm.give(Value::Number(function(first, second)))
}

fn extreme(vm: &mut Vm<'_>, it: Arguments, beats: fn(&f64, &f64) -> bool) -> Result<(), Fault> {
    let mut best = it.number(vm, 0)?;
    for index in 1..it.count {
        let number = it.number(vm, index)?;
        best = if beats(&number, &best) { number } else { best };
    }
    vm.give(Value::Number(best))
}

fn split_fraction(vm: &mut Vm<'_>, arguments: Arguments) -> Result<(), Fault> {
    let (fraction, whole) = libm::modf(arguments.number(vm, 0)?);
    vm.give_all([whole, fraction].map(Value::Number))
}

fn split_exponent(vm: &mut Vm<'_>, arguments: Arguments) -> Result<(), Fault> {
    let (mantissa, exponent) = libm::frexp(arguments.number(vm, 0)?);
    vm.give_all([Value::Number(mantissa), integer(exponent.into())])
}

fn add_exponent(vm: &mut Vm<'_>, arguments: Arguments) -> Result<(), Fault> {
    let (mantissa, exponent) = (arguments.number(vm, 0)?, arguments.integer(vm, 1)?);
    let exponent =
        i32::try_from(exponent).unwrap_or(if exponent < 0 { i32::MIN } else { i32::MAX });
    vm.give(Value::Number(libm::ldexp(mantissa, exponent)))
}

fn random(vm: &mut Vm<'_>, arguments: Arguments) -> Result<(), Fault> {
    let host = vm.host.as_mut().expect(NO_CALLBACK);
    let drawn = vm.scratch.random.get_or_insert_with(|| Random(host.seed())).draw();
    let (low, high) = match arguments.count {
        0 => return vm.give(Value::Number(drawn)),
        1 => (1, arguments.integer(vm, 0)?),
        2 => (arguments.integer(vm, 0)?, arguments.integer(vm, 1)?),
        _ => return Err(vm.error("wrong number of arguments")),
    };
    if low > high {
        return Err(vm.bad_argument(arguments.count - 1, "interval is empty"));
    }
    vm.give(Value::Number((drawn * (high - low + 1) as f64).floor() + low as f64))
}

fn seed(vm: &mut Vm<'_>, arguments: Arguments) -> Result<(), Fault> {
    let seed = arguments.integer(vm, 0)?.cast_unsigned() & u64::from(u32::MAX);
    vm.scratch.random = Some(Random(seed << 16 | 0x330e));
    Ok(())
}

const RADIANS_PER_DEGREE: f64 = std::f64::consts::PI / 180.0;
const SERIES_FUEL: usize = 40;
