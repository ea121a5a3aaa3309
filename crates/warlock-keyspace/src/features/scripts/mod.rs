//! Runs Lua scripts and functions with the `redis` library. The commands that they call go to a
//! [`Dispatcher`].

mod redis;
mod replies;

use std::sync::Arc;

pub use warlock_lua::Edition;
use warlock_lua::{Allowance, Chunk, Exhausted, Fault, Value, Vm};
use warlock_resp::{ReplyWriter, Request};

use self::redis::{Buffers, Redis, RunState};
pub use self::redis::{Dialect, Flags, Registered, is_name, sha1_hex};

/// Why a script has no result.
#[derive(Debug)]
pub enum Failure {
    /// It raised an error. The text begins with an error code; `place` is like `user_script:1`.
    Error {
        text: String,
        place: Option<String>,
    },
    Exhausted(Exhausted),
}

impl Failure {
    /// Whether the script has raised the error `OOM`.
    pub fn is_out_of_memory(&self) -> bool {
        matches!(self, Self::Error { text, .. } if text.starts_with(OUT_OF_MEMORY))
    }
}

/// What is known of the result of a script, apart from its reply.
#[derive(Clone, Copy, Debug)]
pub struct Returned {
    /// The bytes that the reply counts as.
    pub bytes: usize,
    /// Whether the result is the error `OOM`.
    pub is_out_of_memory: bool,
}

const OUT_OF_MEMORY: &str = "OOM ";

/// Executes the commands of a script.
pub trait Dispatcher {
    /// Executes a command and writes its reply. Returns how much of `fuel` it has used.
    fn call(
        &mut self,
        request: Request<'_>,
        reply: &mut ReplyWriter<'_>,
        fuel: u64,
    ) -> Result<u64, Exhausted>;

    fn has_command(&self, name: &[u8]) -> bool;

    /// Whether the script's caller may do everything.
    fn is_unrestricted(&self) -> bool;

    /// Whether the caller has the rights for a request; `None` if that is malformed.
    fn may_call(&self, request: Request<'_>) -> Option<bool>;

    /// Writes a line to the node's log.
    fn log(&mut self, line: &[u8]);

    /// The next random seed.
    fn seed(&mut self) -> u64;
}

/// A script or function with its arguments.
#[derive(Clone, Copy, Debug)]
pub struct Invocation<'a> {
    pub chunk: &'a Arc<Chunk>,
    /// The function to call, if the chunk is a library.
    pub function: Option<&'a [u8]>,
    pub keys: &'a [&'a [u8]],
    pub arguments: &'a [&'a [u8]],
}

#[derive(Debug)]
pub struct Interpreter {
    lua: warlock_lua::Interpreter,
    buffers: Option<Box<Buffers>>,
}

impl Interpreter {
    pub fn new(dialect: Dialect) -> Self {
        Self { lua: warlock_lua::Interpreter::new(&redis::library(dialect)), buffers: None }
    }

    /// Runs a script or a function, writes its result, and deducts its cost from `allowance`.
    /// After a failure, part of the reply may be written.
    pub fn run(
        &mut self,
        invocation: Invocation<'_>,
        allowance: &mut Allowance,
        dispatcher: &mut dyn Dispatcher,
        reply: &mut ReplyWriter<'_>,
    ) -> Result<Returned, Failure> {
        self.with(allowance, dispatcher, |vm, run| {
            let Invocation { chunk, function, keys, arguments } = invocation;
            let callback = function.map(|name| run.callback(vm, chunk, name)).transpose()?;
            let lists = [vm.new_strings(keys)?, vm.new_strings(arguments)?];
            let result = match callback {
                Some(callback) => vm.call(callback, &lists)?,
                None => {
                    vm.set_keys_and_arguments(lists);
                    let main = vm.load(chunk)?;
                    vm.call(main, &[])?
                }
            };
            let is_out_of_memory = matches!(result, Value::Table(table)
                if matches!(vm.heap.field(table, "err"), Value::String(text)
                    if vm.heap.string(text).starts_with(OUT_OF_MEMORY.as_bytes())));
            let bytes = replies::write(vm, result, run.protocol.get(), reply)?;
            Ok(Returned { bytes, is_out_of_memory })
        })
    }

    /// Runs the top level of a library, and returns the functions that it registers.
    pub fn register(
        &mut self,
        chunk: &Arc<Chunk>,
        allowance: &mut Allowance,
        dispatcher: &mut dyn Dispatcher,
    ) -> Result<Vec<Registered>, Failure> {
        self.with(allowance, dispatcher, |vm, run| {
            Ok(run.register(vm, chunk)?.into_values().map(|(function, _)| function).collect())
        })
    }

    fn with<T>(
        &mut self,
        allowance: &mut Allowance,
        dispatcher: &mut dyn Dispatcher,
        body: impl FnOnce(&mut Vm<'_>, &RunState) -> Result<T, Fault>,
    ) -> Result<T, Failure> {
        let run = RunState::default();
        let mut redis = Redis { dispatcher, buffers: &mut self.buffers, run: &run };
        let mut vm = Vm::new(&mut self.lua, *allowance, &mut redis);
        let result = body(&mut vm, &run).map_err(|fault| match fault {
            Fault::Error(error) => Failure::Error { text: describe(&vm, error), place: vm.place() },
            Fault::Exhausted(what) => Failure::Exhausted(what),
            Fault::Yield => unreachable!("a coroutine yields only to its caller"),
        });
        allowance.fuel = vm.heap.fuel();
        result
    }
}

/// The reply for an uncaught error.
fn describe(vm: &Vm<'_>, error: Value) -> String {
    let lossy = |value| vm.heap.coerced(value).map(|it| String::from_utf8_lossy(&it).into_owned());
    if let Value::Table(table) = error {
        return lossy(vm.heap.field(table, "err")).unwrap_or_else(|| "ERR unknown error".into());
    }
    format!("ERR {}", lossy(error).unwrap_or_else(|| error.describe()))
}

#[cfg(test)]
mod tests {
    use warlock_lua::compile;
    use warlock_resp::Protocol;

    use super::*;

    const DIALECT: Dialect = Dialect {
        redis_version: "",
        redis_version_number: 0,
        has_server: true,
        edition: Edition::Second,
    };

    /// Replies nil to `get`. Otherwise it returns the arguments, each behind an empty array.
    struct Stub;

    impl Dispatcher for Stub {
        fn call(
            &mut self,
            request: Request<'_>,
            reply: &mut ReplyWriter<'_>,
            _: u64,
        ) -> Result<u64, Exhausted> {
            if request.name() == b"get" {
                reply.null();
                return Ok(0);
            }
            reply.array(request.len() - 1);
            for word in request.args().skip(1) {
                reply.array(2);
                reply.array(0);
                reply.bulk(word);
            }
            Ok(0)
        }

        fn has_command(&self, _: &[u8]) -> bool {
            true
        }

        fn is_unrestricted(&self) -> bool {
            true
        }

        fn may_call(&self, _: Request<'_>) -> Option<bool> {
            Some(true)
        }

        fn log(&mut self, _: &[u8]) {}

        fn seed(&mut self) -> u64 {
            0
        }
    }

    #[test]
    fn nested_replies_and_numbers_keep_their_form() {
        let source = "return redis.call('x', -0, -7, 2^52, 2^53, 1.5, -1e300)";
        let chunk = Arc::new(compile("script", source.as_bytes()).unwrap());
        let invocation = Invocation { chunk: &chunk, function: None, keys: &[], arguments: &[] };
        let (mut allowance, mut out) = (Allowance { fuel: 10_000, memory: 1 << 20 }, Vec::new());
        let mut reply = ReplyWriter::new(&mut out, Protocol::Resp2);
        Interpreter::new(DIALECT).run(invocation, &mut allowance, &mut Stub, &mut reply).unwrap();
        let words = ["0", "-7", "4503599627370496", "9007199254740992", "1.5", "-1e+300"];
        let each = words.map(|it| format!("*2\r\n*0\r\n${}\r\n{it}\r\n", it.len()));
        assert_eq!(String::from_utf8(out).unwrap(), format!("*6\r\n{}", each.concat()));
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
        let mut interpreter = Interpreter::new(DIALECT);
        let runs = [(); 2].map(|()| {
            let invocation =
                Invocation { chunk: &chunk, function: None, keys: &[b"key"], arguments: &[] };
            let (mut allowance, mut out) =
                (Allowance { fuel: 10_000, memory: 1 << 20 }, Vec::new());
            let mut reply = ReplyWriter::new(&mut out, Protocol::Resp2);
            interpreter.run(invocation, &mut allowance, &mut Stub, &mut reply).unwrap();
            (String::from_utf8(out).unwrap(), allowance.fuel)
        });
        assert_eq!(runs[0], runs[1]);
        let expected = "function nil,nil nil,string string,nil function,nil function,\
                        function nilfalse\r\n";
        assert!(runs[0].0.ends_with(expected), "{}", runs[0].0);
    }
}
