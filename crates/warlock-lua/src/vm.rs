//! The machine that runs compiled code: its state, calls and returns.
//!
//! A call from Lua to Lua costs a frame and nothing of the stack of the thread. Only libraries and
//! metamethods that call back nest, and not deeply.

mod instructions;
mod operators;

use std::fmt::Display;
use std::mem;
use std::sync::Arc;

use super::code::{Chunk, Prototype, Wanted};
use super::heap::{Heap, OBJECT_BYTES};
use super::library::{self, Arguments, HostLibrary, Libraries, Native, Scratch};
use super::value::{Id, Value};
use super::{Allowance, Exhausted, Host};

/// Why a function does not return.
#[derive(Clone, Copy, Debug)]
pub enum Fault {
    /// An error was raised with this value.
    Error(Value),
    /// The run is over budget.
    Exhausted(Exhausted),
    /// Its coroutine yields.
    Yield,
}

impl From<Exhausted> for Fault {
    fn from(exhausted: Exhausted) -> Self {
        Self::Exhausted(exhausted)
    }
}

/// A function with the variables that it has captured.
#[derive(Default, Debug)]
pub(crate) struct Function {
    pub(crate) body: Body,
    /// Cells.
    pub(crate) upvalues: Box<[Id]>,
}

impl Function {
    pub(crate) fn bytes(&self) -> usize {
        OBJECT_BYTES + 8 * self.upvalues.len()
    }
}

#[derive(Clone, Copy, Default, Debug)]
pub(crate) enum Body {
    /// It was collected.
    #[default]
    None,
    /// The numbers of a chunk that was loaded, and of a prototype in that.
    Lua(usize, usize),
    Native(&'static Native),
    /// The number of a function of the host.
    Host(usize),
}

/// The calls that are under way in the script, or in a coroutine.
#[derive(Default, Debug)]
pub(crate) struct Thread {
    pub(crate) stack: Vec<Value>,
    /// The innermost one.
    frame: Frame,
    callers: Vec<Frame>,
}

impl Thread {
    pub(crate) const fn bytes(&self) -> usize {
        OBJECT_BYTES * (2 + self.callers.len()) + 16 * self.stack.len()
    }
}

/// A call. On the stack are its function, the arguments beyond its parameters, and its slots.
#[derive(Clone, Copy, Default, Debug)]
struct Frame {
    function: Id,
    body: Body,
    /// Where the function is.
    start: usize,
    /// Where the slots begin.
    base: usize,
    /// The next instruction.
    next: usize,
    wanted: Wanted,
}

#[derive(Default, Debug)]
pub(crate) struct Coroutine {
    /// Its own thread or, while it runs, that of its resumer.
    pub(crate) thread: Thread,
    pub(crate) status: Status,
}

#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(crate) enum Status {
    New,
    Suspended,
    /// It runs, or has resumed another one.
    Active,
    #[default]
    Dead,
}

/// The libraries and spare memory that outlive a run. It runs one script at a time.
#[derive(Debug)]
pub struct Interpreter {
    heap: Heap,
    libraries: Libraries,
    spare: Spare,
}

/// Empty, and kept for their memory: to ask for that takes as long as a short script.
#[derive(Default, Debug)]
struct Spare {
    stack: Vec<Value>,
    callers: Vec<Frame>,
    chunks: Vec<(Arc<Chunk>, usize)>,
}

impl Interpreter {
    /// Creates the libraries.
    pub fn new(host: &HostLibrary) -> Self {
        let mut heap = Heap::default();
        heap.edition = host.edition;
        heap.begin(Allowance { fuel: u64::MAX, memory: usize::MAX / 4 });
        let libraries = library::install(&mut heap, host).expect("there is no limit");
        heap.make_permanent();
        Self { heap, libraries, spare: Spare::default() }
    }
}

/// One run of a script.
pub struct Vm<'a> {
    /// Its objects and meters.
    pub heap: &'a mut Heap,
    /// Taken out while a function of the host runs.
    pub(crate) host: Option<&'a mut dyn Host>,
    pub(crate) libraries: Libraries,
    /// What libraries remember.
    pub(crate) scratch: Scratch,
    pub(crate) globals: Id,
    pub(crate) thread: Thread,
    /// The coroutines that are active, the running one last, each with the nesting it began at.
    pub(crate) resumed: Vec<(Id, usize)>,
    /// The chunks that were loaded, each with the place of its first string.
    chunks: Vec<(Arc<Chunk>, usize)>,
    /// What is taken outside the heap: by chunks but the first, and by libraries that call back.
    held: usize,
    /// How many calls have come from libraries and metamethods.
    nesting: usize,
    spare: &'a mut Spare,
}

impl<'a> Vm<'a> {
    /// Starts a run. Dropping it frees every object that it has created.
    pub fn new(state: &'a mut Interpreter, allowance: Allowance, host: &'a mut dyn Host) -> Self {
        let Spare { stack, callers, chunks } = mem::take(&mut state.spare);
        state.heap.begin(allowance);
        Self {
            heap: &mut state.heap,
            host: Some(host),
            libraries: state.libraries,
            scratch: Scratch::default(),
            globals: state.libraries.globals,
            thread: Thread { stack, callers, ..Thread::default() },
            resumed: Vec::new(),
            chunks,
            held: 0,
            nesting: 0,
            spare: &mut state.spare,
        }
    }

    /// Creates the main function of a chunk.
    pub fn load(&mut self, chunk: &Arc<Chunk>) -> Result<Value, Fault> {
        if !self.chunks.is_empty() {
            self.heap.allocate(chunk.bytes())?;
            self.held += chunk.bytes();
        }
        self.heap.spend(2 * chunk.strings.len())?;
        self.chunks.push((Arc::clone(chunk), self.heap.add_constants(&chunk.strings)));
        let body = Body::Lua(self.chunks.len() - 1, chunk.prototypes.len() - 1);
        Ok(self.heap.new_function(Function { body, upvalues: Box::default() })?)
    }

    /// Sets the globals `KEYS` and `ARGV`.
    pub fn set_keys_and_arguments(&mut self, lists: [Value; 2]) {
        for (place, list) in self.libraries.list_places.into_iter().zip(lists) {
            self.heap.tables[self.libraries.globals].set_at(place, list);
        }
    }

    /// Switches to the [restricted](HostLibrary::restricted) globals, or back to the usual ones.
    pub const fn restrict_globals(&mut self, restrict: bool) {
        self.globals = if restrict { self.libraries.restricted } else { self.libraries.globals };
    }

    /// Calls a function, and returns its first result.
    pub fn call(&mut self, function: Value, arguments: &[Value]) -> Result<Value, Fault> {
        let start = self.thread.stack.len();
        self.push(function);
        self.thread.stack.extend_from_slice(arguments);
        self.call_at(start, Wanted::Exactly(1))?;
        Ok(self.pop())
    }

    /// Calls what is on the stack from `start` on, with all its results in that place. After an
    /// error, which it gives, there is nothing.
    pub(crate) fn try_call(&mut self, start: usize) -> Result<Option<Value>, Fault> {
        let (frame, depth) = (self.thread.frame, self.thread.callers.len());
        let result = self.call_at(start, Wanted::All);
        let Err(Fault::Error(error)) = result else { return result.map(|()| None) };
        self.thread.frame = frame;
        self.thread.callers.truncate(depth);
        self.thread.stack.truncate(start);
        Ok(Some(error))
    }

    /// Goes on with a coroutine that can. Gives what it returns or yields, or its error.
    pub(crate) fn resume(
        &mut self,
        coroutine: Id,
        arguments: &[Value],
    ) -> Result<Result<Vec<Value>, Value>, Fault> {
        let status = mem::replace(&mut self.heap.coroutines[coroutine].status, Status::Active);
        self.resumed.push((coroutine, self.nesting + 1));
        self.switch(coroutine)?;
        let first = self.thread.stack.len();
        self.thread.stack.extend_from_slice(arguments);
        let result = match status {
            Status::New => self.call_at(0, Wanted::All),
            Status::Suspended | Status::Active | Status::Dead => self.nested(|vm| {
                // These are the results of its call of `yield`.
                vm.finish(first)?;
                vm.execute(0)
            }),
        };
        let (status, result) = match result {
            Ok(()) => (Status::Dead, Ok(mem::take(&mut self.thread).stack)),
            Err(Fault::Yield) => {
                (Status::Suspended, Ok(self.thread.stack.split_off(self.thread.frame.base)))
            }
            Err(Fault::Error(error)) => (Status::Dead, Err(error)),
            Err(fault @ Fault::Exhausted(_)) => return Err(fault),
        };
        self.switch(coroutine)?;
        self.resumed.pop();
        self.heap.coroutines[coroutine].status = status;
        Ok(result)
    }

    /// Whether a coroutine runs, and nothing but Lua is between it and the function that asks.
    pub(crate) fn can_yield(&self) -> bool {
        self.resumed.last().is_some_and(|(_, nesting)| *nesting == self.nesting)
    }

    /// Frees what the script cannot reach.
    pub(crate) fn collect(&mut self) -> Result<(), Fault> {
        let mut roots = self.thread.stack.clone();
        roots.push(Value::Table(self.libraries.globals));
        roots.extend(self.resumed.iter().map(|(id, _)| Value::Thread(*id)));
        self.host.as_ref().expect(NO_CALLBACK).roots(&mut roots);
        for (chunk, first) in &self.chunks {
            roots.extend((*first..first + chunk.strings.len()).map(Id::at).map(Value::String));
        }
        Ok(self.heap.collect(roots, self.held + self.thread.bytes())?)
    }

    /// Calls back into the script while a library holds so many bytes of its own.
    pub(crate) fn holding<T>(&mut self, bytes: usize, call: impl FnOnce(&mut Self) -> T) -> T {
        self.held += bytes;
        let result = call(self);
        self.held -= bytes;
        result
    }

    #[inline]
    pub(crate) fn push(&mut self, value: Value) {
        self.thread.stack.push(value);
    }

    /// A table of these strings.
    pub fn new_strings(&mut self, strings: &[&[u8]]) -> Result<Value, Fault> {
        let mut array = Vec::with_capacity(strings.len());
        for string in strings {
            array.push(self.heap.new_string(string)?);
        }
        Ok(Value::Table(self.heap.new_table(array)?))
    }

    /// The variable that the running function has captured in this place.
    pub(crate) fn upvalue(&mut self, place: usize) -> &mut Value {
        let cell = self.heap.functions[self.thread.frame.function].upvalues[place];
        &mut self.heap.cells[cell]
    }

    /// An error, with the place in the script that has caused it.
    pub(crate) fn error(&mut self, text: impl Display) -> Fault {
        let level = usize::from(matches!(self.thread.frame.body, Body::Native(_) | Body::Host(_)));
        self.error_at(level, text.to_string().as_bytes())
    }

    /// The same with the place of the call that is so many levels above the running function.
    pub(crate) fn error_at(&mut self, level: usize, text: &[u8]) -> Fault {
        let place = self.frames().nth(level).and_then(|frame| self.place_of(frame));
        let place = place.map(|place| place + ": ").unwrap_or_default();
        self.bare_error(&[place.as_bytes(), text].concat())
    }

    /// An error without a place.
    pub(crate) fn bare_error(&mut self, text: &[u8]) -> Fault {
        const FUEL: usize = 100;
        self.heap.strings.charge(FUEL);
        self.heap.new_string(text).map_or_else(Fault::from, Fault::Error)
    }

    /// The current source line, as in `user_script:1`.
    pub fn place(&self) -> Option<String> {
        self.frames().find_map(|frame| self.place_of(frame))
    }

    /// What the running function of a library is called, and whether it was as a method.
    pub(crate) fn native_name(&self) -> (&'static str, bool) {
        let Body::Native(native) = self.thread.frame.body else { return ("?", false) };
        let caller = self.thread.callers.last().and_then(|frame| self.name_of(frame, 0));
        (native.0, caller.is_some_and(|name| name.kind == "method"))
    }

    fn frames(&self) -> impl Iterator<Item = &Frame> {
        std::iter::once(&self.thread.frame).chain(self.thread.callers.iter().rev())
    }

    fn place_of(&self, frame: &Frame) -> Option<String> {
        let (chunk, prototype) = self.code_of(frame)?;
        Some(format!("{}:{}", chunk.name, prototype.lines[frame.next.saturating_sub(1)]))
    }

    /// The variable that an operand of the instruction under way comes from.
    fn name_of(&self, frame: &Frame, operand: usize) -> Option<&super::code::Name> {
        let (names, wanted) = (&self.code_of(frame)?.1.names, frame.next.checked_sub(1)?);
        let found = names.binary_search_by_key(&(wanted, operand), |(at, it, _)| (*at, *it));
        Some(&names[found.ok()?].2)
    }

    fn code_of(&self, frame: &Frame) -> Option<(&Chunk, &Prototype)> {
        let Body::Lua(chunk, prototype) = frame.body else { return None };
        let chunk = &self.chunks[chunk].0;
        Some((chunk, &chunk.prototypes[prototype]))
    }

    #[inline]
    fn pop(&mut self) -> Value {
        self.thread.stack.pop().expect("operands are on the stack")
    }

    fn switch(&mut self, coroutine: Id) -> Result<(), Fault> {
        // What a thread at rest takes is counted, and no more than that stays.
        let Thread { stack, callers, .. } = &mut self.thread;
        stack.shrink_to(2 * stack.len());
        callers.shrink_to(2 * callers.len());
        self.heap.allocate(self.thread.bytes())?;
        mem::swap(&mut self.thread, &mut self.heap.coroutines[coroutine].thread);
        Ok(())
    }

    fn call_at(&mut self, start: usize, wanted: Wanted) -> Result<(), Fault> {
        self.nested(|vm| {
            let depth = vm.thread.callers.len();
            vm.begin(start, wanted)?;
            vm.execute(depth)
        })
    }

    fn nested(&mut self, run: impl FnOnce(&mut Self) -> Result<(), Fault>) -> Result<(), Fault> {
        if self.held > self.heap.room() {
            return Err(Exhausted::Memory.into());
        }
        if self.nesting == NESTING_MAX {
            return Err(self.error("C stack overflow"));
        }
        self.nesting += 1;
        let result = run(self);
        self.nesting -= 1;
        result
    }

    /// Begins a call. That of a library is over then.
    fn begin(&mut self, start: usize, wanted: Wanted) -> Result<(), Fault> {
        if self.thread.callers.len() >= CALLS_MAX || self.thread.stack.len() > STACK_MAX {
            return Err(self.error("stack overflow"));
        }
        let function = self.callable(start)?;
        let (body, given) = (self.heap.functions[function].body, self.thread.stack.len() - start);
        self.heap.spend(CALL_FUEL + given)?;
        let frame = Frame { function, body, start, base: start + 1, next: 0, wanted };
        self.thread.callers.push(mem::replace(&mut self.thread.frame, frame));
        match body {
            Body::Native(native) => {
                let first = self.thread.stack.len();
                (native.1)(self, Arguments::new(start + 1..first))?;
                self.finish(first)?;
            }
            Body::Host(number) => {
                let (first, host) = (self.thread.stack.len(), self.host.take().expect(NO_CALLBACK));
                let result = host.call(number, self, Arguments::new(start + 1..first));
                self.host = Some(host);
                result.and_then(|()| self.finish(first))?;
            }
            Body::Lua(chunk, prototype) => {
                let prototype = &self.chunks[chunk].0.prototypes[prototype];
                let extra = (given - 1).saturating_sub(prototype.parameters);
                let extra = if prototype.has_varargs { extra } else { 0 };
                self.heap.spend(prototype.parameters)?;
                if given - 1 != prototype.parameters {
                    self.thread.stack.resize(start + 1 + prototype.parameters + extra, Value::Nil);
                    self.thread.stack[start + 1..].rotate_right(extra);
                    self.thread.frame.base += extra;
                }
            }
            Body::None => unreachable!("what is on the stack is not collected"),
        }
        self.tidy()
    }

    /// Ends the innermost call, whose results are on the stack from `first` on.
    fn finish(&mut self, first: usize) -> Result<(), Fault> {
        let Thread { stack, frame, callers } = &mut self.thread;
        let mut moved = stack.len() - first;
        // Most calls have one result, for which `drain` is slow.
        (0..moved).for_each(|place| stack[frame.start + place] = stack[first + place]);
        stack.truncate(frame.start + moved);
        if let Wanted::Exactly(count) = frame.wanted {
            if moved != count as usize {
                stack.resize(frame.start + count as usize, Value::Nil);
            }
            moved += count as usize;
        }
        *frame = callers.pop().expect("every call has a caller");
        Ok(self.heap.spend(moved)?)
    }
}

impl Drop for Vm<'_> {
    fn drop(&mut self) {
        self.set_keys_and_arguments([Value::Nil; 2]);
        self.heap.end();
        *self.spare = Spare {
            stack: emptied(&mut self.thread.stack),
            callers: emptied(&mut self.thread.callers),
            chunks: emptied(&mut self.chunks),
        };
    }
}

fn emptied<T>(list: &mut Vec<T>) -> Vec<T> {
    const KEPT: usize = 256;
    list.clear();
    list.shrink_to(KEPT);
    mem::take(list)
}

pub(crate) const NO_CALLBACK: &str = "a function of the host does not call into the script";

const CALL_FUEL: usize = 4;

/// Calls that may be under way, as in Lua 5.1.
const CALLS_MAX: usize = 20_000;
const NESTING_MAX: usize = 200;

/// Values on the stack of a thread.
const STACK_MAX: usize = 1 << 20;
