//! What each instruction does.

use std::sync::Arc;

use super::{Body, Fault, Function, Vm};
use crate::code::{Capture, Condition, Hint, Op, Operand, Outcome, Prototype, Shortcut, Wanted};
use crate::value::{Id, Value};

impl Vm<'_> {
    /// Runs until no more than `depth` calls wait for the innermost one.
    pub(super) fn execute(&mut self, depth: usize) -> Result<(), Fault> {
        while self.thread.callers.len() > depth
            && let Body::Lua(number, _) = self.thread.frame.body
        {
            let (chunk, strings) = (Arc::clone(&self.chunks[number].0), self.chunks[number].1);
            while self.thread.callers.len() > depth
                && let Body::Lua(same, prototype) = self.thread.frame.body
                && same == number
            {
                self.run(&chunk.prototypes[prototype], strings, &chunk.hints)?;
            }
        }
        Ok(())
    }

    /// Runs up to the next call or return. The strings of the chunk begin at that place.
    fn run(&mut self, function: &Prototype, strings: usize, hints: &[Hint]) -> Result<(), Fault> {
        let (code, base) = (&function.code[..], self.thread.frame.base);
        let string = |place: usize| Value::String(Id::at(strings + place));
        loop {
            self.heap.spend(1)?;
            let mut op = &code[self.thread.frame.next];
            self.thread.frame.next += 1;
            if let Op::Shortcut(number) = *op {
                if self.take_shortcut(&function.shortcuts[number], base).is_some() {
                    continue;
                }
                op = &function.shortcuts[number].replaced;
            }
            match *op {
                Op::Nil => self.push(Value::Nil),
                Op::Boolean(boolean) => self.push(Value::boolean(boolean)),
                Op::Number(number) => self.push(Value::Number(number)),
                Op::String(place) => self.push(string(place)),
                Op::Varargs(wanted) => self.push_varargs(wanted)?,
                Op::Closure(prototype) => self.push_closure(prototype)?,
                Op::NewTable => self.push_table()?,
                Op::Insert(slot) => self.insert(base + slot)?,
                Op::Append(slot, first) => self.append(base + slot, first)?,
                Op::GetLocal(slot) => {
                    let value = *self.local(base + slot);
                    self.push(value);
                }
                Op::SetLocal(slot) => *self.local(base + slot) = self.pop(),
                Op::GetUpvalue(place) => {
                    let value = *self.upvalue(place);
                    self.push(value);
                }
                Op::SetUpvalue(place) => *self.upvalue(place) = self.pop(),
                Op::GetGlobal(name) => self.push_field(self.globals, string(name), &hints[name])?,
                Op::SetGlobal(name) => self.assign(Value::Table(self.globals), string(name))?,
                Op::GetIndex => self.push_element(strings, hints)?,
                Op::SetIndex(slot) => {
                    let stack = &self.thread.stack[base + slot..];
                    self.assign(stack[0], stack[1])?;
                }
                Op::Method(name) => self.push_method(string(name))?,
                Op::Arithmetic(operation) => self.calculate(operation)?,
                Op::Compare(comparison) => self.compare(comparison)?,
                Op::Concat(count) => self.concatenate(count).and_then(|()| self.tidy())?,
                Op::Not => {
                    let value = self.pop();
                    self.push(Value::boolean(!value.is_true()));
                }
                Op::Length => self.measure()?,
                Op::Truncate(slot) => self.thread.stack.truncate(base + slot),
                Op::Jump(condition, to) => self.jump(condition, to),
                Op::Prepare(slot) => self.prepare(base + slot)?,
                Op::Count(slot, end) => self.count(base + slot, end),
                Op::Iterate(slot, end) => self.iterate(base + slot, end),
                Op::Call(slot, wanted) => return self.begin(base + slot, wanted),
                Op::TailCall(slot) => return self.replace_call(base + slot),
                Op::Return(slot) => return self.finish(base + slot),
                Op::Repeat(slot, start) => self.repeat(base + slot, start, code),
                Op::Shortcut(_) => unreachable!("no shortcut replaces another"),
            }
        }
    }

    /// Does nothing unless the operands are numbers, and the fuel lasts to its end.
    #[inline]
    fn take_shortcut(&mut self, shortcut: &Shortcut, base: usize) -> Option<()> {
        let stack = &self.thread.stack;
        let number = |operand: Operand| {
            let place = match operand {
                Operand::Number(number) => return Some(number),
                Operand::Local(slot) => base + slot,
                Operand::Stack(depth) => stack.len() - depth,
            };
            if let Value::Number(number) = stack[place] { Some(number) } else { None }
        };
        let (first, second) = (number(shortcut.operands[0])?, number(shortcut.operands[1])?);
        self.heap.try_spend(shortcut.length - 1).then_some(())?;
        self.thread.stack.truncate(stack.len() - shortcut.taken);
        self.thread.frame.next += shortcut.length - 1;
        match shortcut.outcome {
            Outcome::Push(operation) => self.push(Value::Number(operation.of(first, second))),
            Outcome::Set(operation, slot) => {
                *self.local(base + slot) = Value::Number(operation.of(first, second));
            }
            Outcome::JumpUnless(comparison, _) if comparison.holds(first, second) => {}
            Outcome::JumpUnless(_, to) => self.thread.frame.next = to,
        }
        Some(())
    }

    #[inline]
    fn repeat(&mut self, place: usize, start: usize, code: &[Op]) {
        self.thread.stack.truncate(place);
        if let Op::Count(_, end) = code[start]
            && self.heap.try_spend(2)
        {
            self.thread.frame.next = start + 1;
            self.count(place - 3, end);
        }
    }

    #[inline]
    fn local(&mut self, place: usize) -> &mut Value {
        let slot = &mut self.thread.stack[place];
        if let Value::Cell(cell) = *slot { &mut self.heap.cells[cell] } else { slot }
    }

    /// Collects garbage if it is time; all that is needed is on the stack.
    pub(super) fn tidy(&mut self) -> Result<(), Fault> {
        if self.heap.wants_collection() { self.collect() } else { Ok(()) }
    }

    fn push_varargs(&mut self, wanted: Wanted) -> Result<(), Fault> {
        let (frame, end) = (self.thread.frame, self.thread.stack.len());
        self.thread.stack.extend_from_within(frame.start + 1..frame.base);
        self.heap.spend(frame.base - frame.start)?;
        if let Wanted::Exactly(count) = wanted {
            self.thread.stack.resize(end + count as usize, Value::Nil);
            self.heap.spend(count as usize)?;
        }
        Ok(())
    }

    fn push_closure(&mut self, prototype: usize) -> Result<(), Fault> {
        let frame = self.thread.frame;
        let Body::Lua(chunk, _) = frame.body else { unreachable!("instructions are of Lua") };
        let captures = &self.chunks[chunk].0.prototypes[prototype].captures;
        // Spare capacity would cost a reallocation below.
        let mut upvalues = Vec::with_capacity(captures.len());
        for capture in captures {
            upvalues.push(match *capture {
                Capture::Upvalue(place) => self.heap.functions[frame.function].upvalues[place],
                Capture::Local(slot) => {
                    let slot = &mut self.thread.stack[frame.base + slot];
                    let cell = if let Value::Cell(cell) = *slot {
                        cell
                    } else {
                        self.heap.new_cell(*slot)?
                    };
                    *slot = Value::Cell(cell);
                    cell
                }
            });
        }
        let function = Function { body: Body::Lua(chunk, prototype), upvalues: upvalues.into() };
        let function = self.heap.new_function(function)?;
        self.push(function);
        self.tidy()
    }

    fn push_table(&mut self) -> Result<(), Fault> {
        let table = self.heap.new_table(Vec::new())?;
        self.push(Value::Table(table));
        self.tidy()
    }

    fn insert(&mut self, place: usize) -> Result<(), Fault> {
        let (value, key) = (self.pop(), self.pop());
        self.set_raw(self.new_table_at(place), key, value)
    }

    fn append(&mut self, place: usize, first: usize) -> Result<(), Fault> {
        let (table, values) = (self.new_table_at(place), &self.thread.stack[place + 1..]);
        self.heap.change(table, |table, strings| table.set_list(first, values, strings))?;
        self.thread.stack.truncate(place + 1);
        Ok(())
    }

    fn new_table_at(&self, place: usize) -> Id {
        let Value::Table(table) = self.thread.stack[place] else {
            unreachable!("it was just made")
        };
        table
    }

    #[inline]
    fn push_index(&mut self, object: Value, key: Value) -> Result<(), Fault> {
        let value = self.index(object, key)?;
        self.push(value);
        Ok(())
    }

    #[inline]
    fn push_element(&mut self, strings: usize, hints: &[Hint]) -> Result<(), Fault> {
        let (key, object) = (self.pop(), self.pop());
        if let (Value::Table(table), Value::String(name)) = (object, key)
            && let Some(hint) = hints.get(name.place().wrapping_sub(strings))
        {
            return self.push_field(table, key, hint);
        }
        self.push_index(object, key)
    }

    /// The same as [`push_index`](Self::push_index) for a string of the chunk. Half of what a short
    /// script does is to look up names such as `redis`, `call` and `KEYS`.
    #[inline]
    fn push_field(&mut self, table: Id, name: Value, hint: &Hint) -> Result<(), Fault> {
        let value = self.heap.library_field(table, name, hint);
        if value.is_nil() {
            return self.push_index(Value::Table(table), name);
        }
        self.push(value);
        Ok(())
    }

    fn push_method(&mut self, name: Value) -> Result<(), Fault> {
        let place = self.thread.stack.len() - 1;
        self.push_index(self.thread.stack[place], name)?;
        self.thread.stack.swap(place, place + 1);
        Ok(())
    }

    #[inline]
    fn jump(&mut self, condition: Condition, to: usize) {
        let jumps = match condition {
            Condition::Always => true,
            Condition::Unless => !self.pop().is_true(),
            Condition::Decides(truth) => {
                self.thread.stack.pop_if(|value| value.is_true() != truth).is_none()
            }
        };
        if jumps {
            self.thread.frame.next = to;
        }
    }

    fn prepare(&mut self, place: usize) -> Result<(), Fault> {
        for (place, what) in (place..).zip(["initial value", "limit", "step"]) {
            let Some(number) = self.heap.number(self.thread.stack[place]) else {
                return Err(self.error(format_args!("'for' {what} must be a number")));
            };
            self.thread.stack[place] = Value::Number(number);
        }
        Ok(())
    }

    #[inline]
    fn count(&mut self, place: usize, end: usize) {
        let [Value::Number(next), Value::Number(limit), Value::Number(step)] =
            &mut self.thread.stack[place..]
        else {
            unreachable!("the loop was prepared")
        };
        let number = *next;
        *next += *step;
        match if *step > 0.0 { number <= *limit } else { number >= *limit } {
            true => self.push(Value::Number(number)),
            false => self.thread.frame.next = end,
        }
    }

    fn iterate(&mut self, place: usize, end: usize) {
        let stack = &mut self.thread.stack[place..];
        stack[2] = stack[3];
        if stack[2].is_nil() {
            self.thread.frame.next = end;
        }
    }

    /// A function of a library is called as usual: its errors name the place of the call.
    fn replace_call(&mut self, start: usize) -> Result<(), Fault> {
        let function = self.callable(start)?;
        if let Body::Native(_) | Body::Host(_) = self.heap.functions[function].body {
            return self.begin(start, Wanted::All);
        }
        let frame = self.thread.frame;
        self.thread.stack.drain(frame.start..start);
        self.thread.frame = self.thread.callers.pop().expect("every call has a caller");
        self.begin(frame.start, frame.wanted)
    }
}
