//! Lua 5.1, as Redis offers it to scripts, with nothing in it that differs from node to node.
//!
//! Every replica runs every script, and again when it replays its log. So a script has to come to
//! the same end everywhere, and soon:
//!
//! - Objects have numbers and no addresses. Tables are traversed in the order of insertion.
//! - All work costs *fuel*: instructions, and the bytes and entries that they or the libraries look
//!   at. Memory is counted from contents. Both start from zero in every run.
//! - A run leaves nothing behind. Only the libraries outlast it, and they cannot be changed.
//!
//! The [`compiler`] makes [`code`] for a stack machine in one pass; the [`vm`] runs it on a
//! [`heap`]; the [`library`] has what scripts find there.

mod code;
mod compiler;
mod heap;
mod lexer;
mod library;
mod number;
mod replies;
mod table;
mod value;
mod vm;

use std::sync::Arc;

use warlock_resp::{ReplyWriter, Request};

pub(crate) use self::code::Chunk;
pub(crate) use self::compiler::compile;
pub(crate) use self::library::redis::{Flags, Registered, is_name, sha1_hex};
use self::value::Value;
use self::vm::{Fault, State, Vm};

/// What a script may cost. A unit of fuel is about what the simplest instruction takes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Allowance {
    pub(crate) fuel: u64,
    /// Bytes of what it can still reach. With its garbage it may have twice as much.
    pub(crate) memory: usize,
}

/// What a script has run out of. It cannot catch that.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Exhausted {
    Fuel,
    Memory,
}

/// Why a script has no result.
#[derive(Debug)]
pub(crate) enum Failure {
    /// It raised an error: the text, which begins with a code, and where, as in `user_script:1`.
    Error {
        text: String,
        place: Option<String>,
    },
    Exhausted(Exhausted),
}

/// The store, as a script sees it.
pub(crate) trait Host {
    /// Executes a command and writes its reply; gives how much of `fuel` that has cost.
    fn call(
        &mut self,
        request: Request<'_>,
        reply: &mut ReplyWriter<'_>,
        fuel: u64,
    ) -> Result<u64, Exhausted>;

    /// Passes a line on to the operator.
    fn log(&mut self, line: &[u8]);

    /// Where random numbers come from.
    fn seed(&mut self) -> u64;
}

/// What is to be run.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Invocation<'a> {
    pub(crate) chunk: &'a Arc<Chunk>,
    /// The function of a library, if the chunk is one.
    pub(crate) function: Option<&'a [u8]>,
    pub(crate) keys: &'a [&'a [u8]],
    pub(crate) arguments: &'a [&'a [u8]],
}

/// Runs scripts, one at a time.
#[derive(Debug)]
pub(crate) struct Interpreter {
    state: State,
}

impl Interpreter {
    pub(crate) fn new() -> Self {
        Self { state: State::new() }
    }

    /// Runs a script or a function, and writes what it returns. What it has cost is taken from
    /// `allowance`. After a failure, a part of a reply may have been written.
    pub(crate) fn run(
        &mut self,
        invocation: Invocation<'_>,
        allowance: &mut Allowance,
        host: &mut dyn Host,
        reply: &mut ReplyWriter<'_>,
    ) -> Result<(), Failure> {
        self.with(allowance, host, |vm| {
            let Invocation { chunk, function, keys, arguments } = invocation;
            let callback = function.map(|name| library::redis::callback(vm, chunk, name));
            let callback = callback.transpose()?;
            let lists = [vm.new_strings(keys)?, vm.new_strings(arguments)?];
            let result = match callback {
                Some(callback) => vm.call(callback, &lists)?,
                None => {
                    vm.set_keys_and_arguments(lists);
                    let main = vm.load(chunk)?;
                    vm.call(main, &[])?
                }
            };
            replies::write(vm, result, reply)
        })
    }

    /// Runs the top level of a library; gives the functions that it registers.
    pub(crate) fn register(
        &mut self,
        chunk: &Arc<Chunk>,
        allowance: &mut Allowance,
        host: &mut dyn Host,
    ) -> Result<Vec<Registered>, Failure> {
        self.with(allowance, host, |vm| {
            let registered = library::redis::register(vm, chunk)?;
            Ok(registered.into_values().map(|(function, _)| function).collect())
        })
    }

    fn with<T>(
        &mut self,
        allowance: &mut Allowance,
        host: &mut dyn Host,
        run: impl FnOnce(&mut Vm<'_>) -> Result<T, Fault>,
    ) -> Result<T, Failure> {
        let mut vm = Vm::new(&mut self.state, *allowance, host);
        let result = run(&mut vm).map_err(|fault| match fault {
            Fault::Error(error) => Failure::Error { text: describe(&vm, error), place: vm.place() },
            Fault::Exhausted(what) => Failure::Exhausted(what),
            Fault::Yield => unreachable!("only a coroutine yields, to who resumed it"),
        });
        allowance.fuel = vm.heap.fuel();
        result
    }
}

/// The reply for an error that nobody has caught.
fn describe(vm: &Vm<'_>, error: Value) -> String {
    let lossy = |value| vm.heap.coerced(value).map(|it| String::from_utf8_lossy(&it).into_owned());
    if let Value::Table(table) = error {
        return lossy(vm.heap.field(table, "err")).unwrap_or_else(|| "ERR unknown error".into());
    }
    format!("ERR {}", lossy(error).unwrap_or_else(|| error.describe()))
}

#[cfg(test)]
mod tests {
    use warlock_resp::Protocol;

    use super::*;

    struct Nobody;

    impl Host for Nobody {
        fn call(
            &mut self,
            _: Request<'_>,
            reply: &mut ReplyWriter<'_>,
            _: u64,
        ) -> Result<u64, Exhausted> {
            reply.null();
            Ok(0)
        }

        fn log(&mut self, _: &[u8]) {}

        fn seed(&mut self) -> u64 {
            0
        }
    }

    /// One replica has just compiled a script that another has run many times.
    #[test]
    fn a_script_gives_and_costs_the_same_the_first_time_and_later() {
        let source = "local own, all = {len = 'own', unpack = 'own'}, {}
            for _, library in ipairs{string, table, own, cmsgpack, struct, string} do
                all[#all + 1] = type(library.len) .. ' ' .. type(library.unpack)
            end
            redis.replicate_commands()
            return table.concat(all, ',') .. tostring(redis.call('get', KEYS[1]))";
        let chunk = Arc::new(compile("script", source.as_bytes()).unwrap());
        let mut interpreter = Interpreter::new();
        let runs = [(); 2].map(|()| {
            let invocation =
                Invocation { chunk: &chunk, function: None, keys: &[b"key"], arguments: &[] };
            let (mut allowance, mut out) =
                (Allowance { fuel: 10_000, memory: 1 << 20 }, Vec::new());
            let mut reply = ReplyWriter::new(&mut out, Protocol::Resp2);
            interpreter.run(invocation, &mut allowance, &mut Nobody, &mut reply).unwrap();
            (String::from_utf8(out).unwrap(), allowance.fuel)
        });
        assert_eq!(runs[0], runs[1]);
        let expected = "function nil,nil nil,string string,nil function,nil function,\
                        function nilfalse\r\n";
        assert!(runs[0].0.ends_with(expected), "{}", runs[0].0);
    }
}
