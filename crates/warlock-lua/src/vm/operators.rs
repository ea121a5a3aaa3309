//! The operators of Lua, with their metamethods.

use std::cmp::Ordering;

use super::{Fault, Vm};
use crate::code::{Arithmetic, Comparison};
use crate::heap::BYTES_PER_FUEL;
use crate::value::{Id, Value};

impl Arithmetic {
    #[inline]
    pub(super) fn of(self, first: f64, second: f64) -> f64 {
        match self {
            Self::Add => first + second,
            Self::Subtract => first - second,
            Self::Multiply => first * second,
            Self::Divide => first / second,
            Self::Modulo => first - (first / second).floor() * second,
            Self::Negate => -first,
            Self::Power => libm::pow(first, second),
        }
    }
}

impl Comparison {
    #[inline]
    #[expect(clippy::float_cmp, reason = "Lua compares exactly")]
    pub(super) fn holds(self, first: f64, second: f64) -> bool {
        match self {
            Self::Equal => first == second,
            Self::NotEqual => first != second,
            Self::Less => first < second,
            Self::LessOrEqual => first <= second,
            Self::Greater => first > second,
            Self::GreaterOrEqual => first >= second,
        }
    }
}

impl Vm<'_> {
    /// `object[key]`
    #[inline]
    pub(crate) fn index(&mut self, object: Value, key: Value) -> Result<Value, Fault> {
        let value = self.own_value(object, key);
        if value.is_nil() { self.inherited_value(object, key) } else { Ok(value) }
    }

    #[inline]
    fn own_value(&self, object: Value, key: Value) -> Value {
        let Value::Table(table) = object else { return Value::Nil };
        self.heap.get(table, key)
    }

    fn inherited_value(&mut self, mut object: Value, key: Value) -> Result<Value, Fault> {
        for turn in 0..CHAIN_MAX {
            object = match (self.metamethod(object, "__index"), object) {
                (Value::Nil, Value::Table(_)) => return Ok(Value::Nil),
                (Value::Nil, _) => return Err(self.type_error("index", object, turn)),
                (handler @ Value::Function(_), _) => return self.call(handler, &[object, key]),
                (other, _) => other,
            };
            let value = self.own_value(object, key);
            if !value.is_nil() {
                return Ok(value);
            }
        }
        Err(self.error("loop in gettable"))
    }

    /// `rawset`
    pub fn set_raw(&mut self, table: Id, key: Value, to: Value) -> Result<(), Fault> {
        let refusal = match (self.heap.tables[table].is_read_only, key) {
            (true, _) => "Attempt to modify a readonly table",
            (_, Value::Nil) => "table index is nil",
            (_, Value::Number(number)) if number.is_nan() => "table index is NaN",
            _ => {
                let changed = self.heap.change(table, |table, strings| table.set(key, to, strings));
                return Ok(changed?);
            }
        };
        Err(self.error_at(0, refusal.as_bytes()))
    }

    /// `first < second`, or `first <= second` if it `may_be_equal`.
    pub(crate) fn is_before(
        &mut self,
        first: Value,
        second: Value,
        may_be_equal: bool,
    ) -> Result<bool, Fault> {
        let order = match (first, second) {
            (Value::Number(first), Value::Number(second)) => first.partial_cmp(&second),
            (Value::String(first), Value::String(second)) => {
                let [first, second] = [first, second].map(|id| &self.heap.strings[id].bytes);
                self.heap.spend(first.len().min(second.len()) / BYTES_PER_FUEL)?;
                Some(first.cmp(second))
            }
            _ => return self.ask_order(first, second, may_be_equal),
        };
        Ok(order == Some(Ordering::Less) || (may_be_equal && order == Some(Ordering::Equal)))
    }

    pub(crate) fn metatable(&self, value: Value) -> Option<Id> {
        if let Value::Table(table) = value {
            return self.heap.tables[table].metatable;
        }
        matches!(value, Value::String(_)).then_some(self.libraries.string_metatable)
    }

    pub(crate) fn metamethod(&self, value: Value, name: &str) -> Value {
        self.metatable(value).map_or(Value::Nil, |metatable| {
            self.heap.strings.charge(METAMETHOD_FUEL);
            self.heap.field(metatable, name)
        })
    }

    /// `object[key] =` the top of the stack.
    pub(super) fn assign(&mut self, mut object: Value, key: Value) -> Result<(), Fault> {
        let value = self.pop();
        for turn in 0..CHAIN_MAX {
            object = match (self.metamethod(object, "__newindex"), object) {
                (handler, Value::Table(table))
                    if handler.is_nil() || !self.heap.get(table, key).is_nil() =>
                {
                    return self.set_raw(table, key, value);
                }
                (Value::Nil, _) => return Err(self.type_error("index", object, turn)),
                (handler @ Value::Function(_), _) => {
                    return self.call(handler, &[object, key, value]).map(drop);
                }
                (other, _) => other,
            };
        }
        Err(self.error("loop in settable"))
    }

    /// The function to be called for what is at `start` of the stack; it is there afterwards.
    #[inline]
    pub(super) fn callable(&mut self, start: usize) -> Result<Id, Fault> {
        let value = self.thread.stack[start];
        if let Value::Function(function) = value {
            return Ok(function);
        }
        let Value::Function(handler) = self.metamethod(value, "__call") else {
            return Err(self.type_error("call", value, 0));
        };
        self.thread.stack.insert(start, Value::Function(handler));
        Ok(handler)
    }

    #[inline]
    pub(super) fn calculate(&mut self, operation: Arithmetic) -> Result<(), Fault> {
        let second = self.pop();
        let first = if matches!(operation, Arithmetic::Negate) { second } else { self.pop() };
        let result = match (self.heap.number(first), self.heap.number(second)) {
            (Some(first), Some(second)) => {
                if matches!(operation, Arithmetic::Power) {
                    self.heap.spend(POWER_FUEL)?;
                }
                Value::Number(operation.of(first, second))
            }
            (number, _) => {
                let event = match operation {
                    Arithmetic::Add => "__add",
                    Arithmetic::Subtract => "__sub",
                    Arithmetic::Multiply => "__mul",
                    Arithmetic::Divide => "__div",
                    Arithmetic::Modulo => "__mod",
                    Arithmetic::Negate => "__unm",
                    Arithmetic::Power => "__pow",
                };
                let wrong = usize::from(number.is_some());
                let Some(result) = self.ask_either(event, [first, second])? else {
                    let value = [first, second][wrong];
                    return Err(self.type_error("perform arithmetic on", value, wrong));
                };
                result
            }
        };
        self.push(result);
        Ok(())
    }

    #[inline]
    pub(super) fn compare(&mut self, comparison: Comparison) -> Result<(), Fault> {
        let (second, first) = (self.pop(), self.pop());
        let holds = match comparison {
            Comparison::Equal => self.is_equal(first, second)?,
            Comparison::NotEqual => !self.is_equal(first, second)?,
            Comparison::Less => self.is_before(first, second, false)?,
            Comparison::LessOrEqual => self.is_before(first, second, true)?,
            Comparison::Greater => self.is_before(second, first, false)?,
            Comparison::GreaterOrEqual => self.is_before(second, first, true)?,
        };
        self.push(Value::boolean(holds));
        Ok(())
    }

    /// Joins so many operands, from the right; strings and numbers all at once.
    pub(super) fn concatenate(&mut self, count: usize) -> Result<(), Fault> {
        let start = self.thread.stack.len() - count;
        let is_text = |value: &Value| matches!(value, Value::String(_) | Value::Number(_));
        while let [.., first, second] = self.thread.stack[start..] {
            let operands = &self.thread.stack[start..];
            let texts = operands.iter().rev().take_while(|it| is_text(it)).count();
            let place = operands.len() - texts.max(2);
            let joined = if texts >= 2 {
                self.heap.join(&operands[place..])?
            } else if let Some(result) = self.ask_either("__concat", [first, second])? {
                result
            } else {
                let wrong = usize::from(is_text(&first));
                return Err(self.type_error("concatenate", [first, second][wrong], place + wrong));
            };
            self.thread.stack.truncate(start + place);
            self.push(joined);
        }
        Ok(())
    }

    pub(super) fn measure(&mut self) -> Result<(), Fault> {
        let value = self.pop();
        let length = if let Value::String(string) = value {
            self.heap.strings[string].bytes.len()
        } else if let Value::Table(table) = value {
            self.heap.tables[table].length()
        } else {
            return Err(self.type_error("get length of", value, 0));
        };
        self.push(Value::count(length));
        Ok(())
    }

    #[inline]
    fn is_equal(&mut self, first: Value, second: Value) -> Result<bool, Fault> {
        if self.heap.strings.are_equal(first, second) {
            return Ok(true);
        }
        let are_tables = matches!((first, second), (Value::Table(_), Value::Table(_)));
        Ok(are_tables && self.ask_both("__eq", [first, second])? == Some(true))
    }

    fn ask_order(
        &mut self,
        first: Value,
        second: Value,
        may_be_equal: bool,
    ) -> Result<bool, Fault> {
        let event = if may_be_equal { "__le" } else { "__lt" };
        if let Some(holds) = self.ask_both(event, [first, second])? {
            return Ok(holds);
        }
        if may_be_equal && let Some(is_behind) = self.ask_both("__lt", [second, first])? {
            return Ok(!is_behind);
        }
        let text = match (first.type_name(), second.type_name()) {
            (first, second) if first == second => format!("attempt to compare two {first} values"),
            (first, second) => format!("attempt to compare {first} with {second}"),
        };
        Err(self.error_at(0, text.as_bytes()))
    }

    /// Calls the metamethod of the first operand that has one.
    fn ask_either(&mut self, event: &str, operands: [Value; 2]) -> Result<Option<Value>, Fault> {
        let handler = operands.map(|it| self.metamethod(it, event));
        let handler = handler.into_iter().find(|it| !it.is_nil());
        handler.map(|handler| self.call(handler, &operands)).transpose()
    }

    /// Calls the metamethod that both operands have.
    fn ask_both(&mut self, event: &str, operands: [Value; 2]) -> Result<Option<bool>, Fault> {
        let [first, second] = operands.map(|it| self.metamethod(it, event));
        if first.is_nil() || first != second {
            return Ok(None);
        }
        Ok(Some(self.call(first, &operands)?.is_true()))
    }

    fn type_error(&mut self, verb: &str, value: Value, operand: usize) -> Fault {
        let kind = value.type_name();
        let text = match self.name_of(&self.thread.frame, operand) {
            Some(name) => {
                let text = String::from_utf8_lossy(&name.text);
                format!("attempt to {verb} {} '{text}' (a {kind} value)", name.kind)
            }
            None => format!("attempt to {verb} a {kind} value"),
        };
        self.error_at(0, text.as_bytes())
    }
}

/// Tables that one index may lead through, as in Lua 5.1.
const CHAIN_MAX: usize = 100;

const METAMETHOD_FUEL: usize = 4;
const POWER_FUEL: usize = 16;
