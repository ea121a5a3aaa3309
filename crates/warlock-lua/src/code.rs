//! What a script is compiled to: instructions for a machine with a stack.
//!
//! Local variables are at the bottom of the stack of their function, and operands above them. A
//! *slot* counts from that bottom. The compiler knows how deep the stack is at every instruction,
//! but behind a call or a `...` that gives all its values.

use std::sync::atomic::{AtomicU32, Ordering};

use super::value::{Id, Text};

/// A compiled script.
#[derive(Debug)]
pub struct Chunk {
    /// What errors call it.
    pub(crate) name: String,
    /// Its functions; the last one is the script itself.
    pub(crate) prototypes: Vec<Prototype>,
    pub(crate) strings: Vec<Text>,
    /// One for each string.
    pub(crate) hints: Vec<Hint>,
}

impl Chunk {
    /// Whether any of its functions reads the global variable with this name.
    #[must_use]
    pub fn reads_global(&self, name: &[u8]) -> bool {
        let is_it = |op: &Op| matches!(*op, Op::GetGlobal(it) if *self.strings[it].bytes == *name);
        self.prototypes.iter().any(|prototype| prototype.code.iter().any(is_it))
    }
}

/// In which library a string was last found as a key, and where. Libraries never change, and are
/// the same in every interpreter.
#[derive(Default, Debug)]
pub(crate) struct Hint(AtomicU32);

impl Hint {
    /// The place of the entry, if the hint is about this table.
    #[inline]
    pub(crate) fn place_in(&self, table: Id) -> Option<usize> {
        let hint = self.0.load(Ordering::Relaxed) as usize;
        (hint >> u16::BITS == table.place() + 1).then_some(hint & usize::from(u16::MAX))
    }

    pub(crate) fn set(&self, table: Id, place: usize) {
        let [table, place] = [table.place() + 1, place]
            .map(|it| u32::from(u16::try_from(it).expect("libraries are few, and small")));
        self.0.store(table << u16::BITS | place, Ordering::Relaxed);
    }
}

impl Chunk {
    /// The memory that it takes, in bytes. This differs between platforms and releases.
    #[must_use]
    pub fn footprint(&self) -> usize {
        let strings: usize = self.strings.iter().map(|text| BLOCK + text.bytes.len()).sum();
        let prototypes: usize = self.prototypes.iter().map(Prototype::footprint).sum();
        let lists = block(&self.prototypes) + block(&self.strings) + block(&self.hints);
        size_of::<Self>() + self.name.len() + lists + strings + prototypes
    }

    /// The bytes that a script is charged for loading it. All replicas count the same.
    pub fn bytes(&self) -> usize {
        const EACH: usize = 64;
        let strings: usize = self.strings.iter().map(|text| EACH + text.bytes.len()).sum();
        let parts = |it: &Prototype| 2 + it.code.len() + it.names.len() + it.captures.len();
        self.name.len() + strings + EACH * self.prototypes.iter().map(parts).sum::<usize>()
    }
}

#[derive(Default, Debug)]
pub(crate) struct Prototype {
    pub(crate) code: Vec<Op>,
    pub(crate) shortcuts: Vec<Shortcut>,
    /// Of each instruction.
    pub(crate) lines: Vec<u32>,
    /// Which instruction has which operand from a variable, in the order of the instructions.
    pub(crate) names: Vec<(usize, usize, Name)>,
    pub(crate) parameters: usize,
    pub(crate) has_varargs: bool,
    /// Where its upvalues come from, in the function around it.
    pub(crate) captures: Vec<Capture>,
}

impl Prototype {
    /// Frees the spare capacity that compiling has left.
    pub(crate) fn shrink(&mut self) {
        self.code.shrink_to_fit();
        self.shortcuts.shrink_to_fit();
        self.lines.shrink_to_fit();
        self.names.shrink_to_fit();
    }

    fn footprint(&self) -> usize {
        let names: usize = self.names.iter().map(|(.., name)| BLOCK + name.text.len()).sum();
        let code = block(&self.code) + block(&self.shortcuts);
        names + code + block(&self.lines) + block(&self.names) + block(&self.captures)
    }
}

/// What an allocator adds to a block, roughly.
const BLOCK: usize = 16;

const fn block<T>(list: &Vec<T>) -> usize {
    BLOCK + list.capacity() * size_of::<T>()
}

/// A variable of the function around.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Capture {
    Local(usize),
    Upvalue(usize),
}

/// What errors call a variable, as in `local 'x'`.
#[derive(Clone, Debug)]
pub(crate) struct Name {
    pub(crate) kind: &'static str,
    pub(crate) text: Box<[u8]>,
}

/// How many values are wanted of what may give any number.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(crate) enum Wanted {
    #[default]
    All,
    Exactly(u32),
}

/// An instruction. It takes its operands from the top of the stack, and puts its result there.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Op {
    Nil,
    Boolean(bool),
    Number(f64),
    /// One of the strings of the chunk.
    String(usize),
    Varargs(Wanted),
    /// Makes a function of one of the prototypes of the chunk.
    Closure(usize),
    NewTable,
    /// Takes a key and a value for the table in this slot.
    Insert(usize),
    /// Takes all that is above the table in this slot, as its elements behind the first so many.
    Append(usize, usize),
    GetLocal(usize),
    SetLocal(usize),
    GetUpvalue(usize),
    SetUpvalue(usize),
    /// By the string that is its name.
    GetGlobal(usize),
    SetGlobal(usize),
    GetIndex,
    /// Takes a value for the object in this slot and the key in the next one.
    SetIndex(usize),
    /// Puts the method with this name below its object.
    Method(usize),
    Arithmetic(Arithmetic),
    Compare(Comparison),
    /// Joins so many operands.
    Concat(usize),
    Not,
    Length,
    /// Drops all from this slot on.
    Truncate(usize),
    /// Goes on at another instruction.
    Jump(Condition, usize),
    /// Makes numbers of start, limit and step of a loop, which are from this slot on.
    Prepare(usize),
    /// Gives the next number of that loop, or goes on at the instruction.
    Count(usize, usize),
    /// Keeps the first result of the iterator in this slot, or jumps if it is nil.
    Iterate(usize, usize),
    /// Calls the function in this slot with all that is above it.
    Call(usize, Wanted),
    /// The same in the place of the running function, where that is possible.
    TailCall(usize),
    /// Returns all from this slot on.
    Return(usize),
    /// One of the shortcuts of the function.
    Shortcut(usize),
    /// `Truncate` before the jump back to the `Count` at this instruction. It may do all three.
    Repeat(usize, usize),
}

/// Does the work of several instructions at once if both operands are numbers, for the same fuel.
#[derive(Debug)]
pub(crate) struct Shortcut {
    pub(crate) operands: [Operand; 2],
    /// How many of them leave the stack.
    pub(crate) taken: usize,
    pub(crate) outcome: Outcome,
    /// The number of instructions, and the first one.
    pub(crate) length: usize,
    pub(crate) replaced: Op,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Operand {
    Local(usize),
    Number(f64),
    /// So far from the end of the stack.
    Stack(usize),
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Outcome {
    Push(Arithmetic),
    /// Into the local variable in this slot.
    Set(Arithmetic, usize),
    JumpUnless(Comparison, usize),
}

/// When to jump.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Condition {
    Always,
    /// If the operand is false.
    Unless,
    /// If the truth of the operand is this, and then it stays.
    Decides(bool),
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Arithmetic {
    Add,
    Subtract,
    Multiply,
    Divide,
    Modulo,
    Power,
    /// Has one operand.
    Negate,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Comparison {
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
}
