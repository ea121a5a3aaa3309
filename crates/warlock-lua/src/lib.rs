//! Internal crate of Warlock: a deterministic, metered interpreter for Lua 5.1.
//!
//! Every replica runs every script, and runs it again when it replays its log. A script must
//! therefore give the same result everywhere, in bounded time:
//!
//! - Objects have numbers instead of addresses. Tables are traversed in insertion order.
//! - All work costs *fuel*: instructions, and the bytes and entries that they or the libraries
//!   touch. Memory use is computed from contents. Both start from zero in every run.
//! - A run leaves nothing behind. Only the libraries outlive it, and they are read-only.
//!
//! [`compile`] turns a source into a [`Chunk`]. A [`Vm`] is one run on an [`Interpreter`]. Scripts
//! can use the safe part of the standard library, `bit`, `struct`, `cjson`, `cmsgpack`,
//! `os.clock`, and one library whose functions the [`Host`] implements.

mod code;
mod compiler;
mod heap;
mod lexer;
mod library;
pub mod number;
mod table;
mod value;
mod vm;

pub use code::Chunk;
pub use compiler::compile;
pub use heap::{BYTES_PER_FUEL, DIGITS_FUEL, Heap, OBJECT_BYTES};
pub use library::{Arguments, DEPTH_MAX, Edition, Export, HostLibrary};
pub use value::{Bytes, Id, Value};
pub use vm::{Fault, Interpreter, Vm};

/// Limit (transactions): Bytes of a script or a function library. It gets `-ERR`. The same holds
/// for the source that `load` and `loadstring` accept.
pub const SOURCE_LENGTH_MAX: usize = 1024 * 1024;

/// The fuel that it costs to compile one byte.
pub const COMPILING_FUEL: usize = 32;

/// The budget of a run.
#[derive(Clone, Copy, Debug)]
pub struct Allowance {
    /// Units of work. The simplest instruction costs about one.
    pub fuel: u64,
    /// Bytes of reachable objects. Including garbage, a run may use twice as much.
    pub memory: usize,
}

/// The budget that a run has used up. A script cannot catch this.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Exhausted {
    /// [`Allowance::fuel`]
    Fuel,
    /// [`Allowance::memory`]
    Memory,
}

/// The program that embeds the interpreter.
pub trait Host {
    /// Runs the [`Export::Function`] with this number, which returns values with [`Vm::give`]. It
    /// must not call back into the script.
    fn call(&mut self, function: usize, vm: &mut Vm<'_>, arguments: Arguments)
    -> Result<(), Fault>;

    /// Adds the values that the host holds between calls, so that they are not collected.
    fn roots(&self, roots: &mut Vec<Value>);

    /// The seed of `math.random`.
    fn seed(&mut self) -> u64;
}
