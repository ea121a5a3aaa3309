//! The `redis` library of scripts: calling commands, and registering functions.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::sync::Arc;

use sha1::{Digest as _, Sha1};
use warlock_lua::{
    Arguments, BYTES_PER_FUEL, Bytes, Chunk, DIGITS_FUEL, Edition, Export, Fault, Host,
    HostLibrary, Id, Value, Vm, number,
};
use warlock_resp::{Protocol, ReplyWriter, RequestSpans};

use super::{Dispatcher, replies};

type Function = fn(&mut Redis<'_>, &mut Vm<'_>, Arguments) -> Result<(), Fault>;

/// Scripts can observe the order of the fields, here and in the constants.
const FUNCTIONS: &[(&str, Function)] = &[
    ("acl_check_cmd", may_call),
    ("breakpoint", |_, vm, _| vm.give(Value::False)),
    ("call", |redis, vm, arguments| call(redis, vm, arguments, true)),
    ("debug", |_, _, _| Ok(())),
    ("error_reply", |_, vm, arguments| error_reply(vm, arguments)),
    ("log", log),
    ("pcall", |redis, vm, arguments| call(redis, vm, arguments, false)),
    (REGISTER, register_function),
    ("replicate_commands", |_, vm, _| vm.give(Value::True)),
    ("set_repl", |_, vm, arguments| set_replication(vm, arguments)),
    ("setresp", set_protocol),
    ("sha1hex", |_, vm, arguments| sha1(vm, arguments)),
    ("status_reply", |_, vm, arguments| status_reply(vm, arguments)),
];

const REGISTER: &str = "register_function";

/// What the library is called, and what it says of the server. It belongs to a feature version.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Dialect {
    /// The version of Redis whose commands there are.
    pub redis_version: &'static str,
    /// The same with a byte for each part.
    pub redis_version_number: i64,
    /// The library is also called `server`, and has the constants of Valkey.
    pub has_server: bool,
    /// The language and the other libraries.
    pub edition: Edition,
}

/// Of Valkey, the commands of its first release are there, which are those of Redis 7.2.
const OF_VALKEY: [(&str, Export); 3] = [
    ("SERVER_NAME", Export::Text("warlock")),
    ("VALKEY_VERSION", Export::Text("7.2.5")),
    ("VALKEY_VERSION_NUM", Export::Integer(0x07_02_05)),
];

const LEVELS: [(&str, Export); 4] = [
    ("LOG_DEBUG", Export::Integer(0)),
    ("LOG_VERBOSE", Export::Integer(1)),
    ("LOG_NOTICE", Export::Integer(2)),
    ("LOG_WARNING", Export::Integer(3)),
];

const REPLICATION: [(&str, i64); 5] =
    [("REPL_NONE", 0), ("REPL_AOF", 1), ("REPL_SLAVE", 2), ("REPL_REPLICA", 2), ("REPL_ALL", 3)];

/// The top level of a library of functions runs restricted: it can only log and register.
pub(super) fn library(dialect: Dialect) -> HostLibrary {
    let version = [
        ("REDIS_VERSION", Export::Text(dialect.redis_version)),
        ("REDIS_VERSION_NUM", Export::Integer(dialect.redis_version_number)),
    ];
    let of_valkey = OF_VALKEY.into_iter().filter(|_| dialect.has_server);
    let constants = version.into_iter().chain(LEVELS).chain(of_valkey);
    let functions = || (0..).zip(FUNCTIONS).map(|(number, it)| (it.0, Export::Function(number)));
    let replication = REPLICATION.map(|(name, number)| (name, Export::Integer(number)));
    let fields =
        functions().filter(|it| it.0 != REGISTER).chain(constants.clone()).chain(replication);
    let restricted = functions().filter(|it| ["log", REGISTER].contains(&it.0)).chain(constants);
    let names: &[&str] = if dialect.has_server { &["redis", "server"] } else { &["redis"] };
    let edition = dialect.edition;
    HostLibrary { names, fields: fields.collect(), restricted: restricted.collect(), edition }
}

/// The implementation of the library for one run.
pub(super) struct Redis<'a> {
    pub(super) dispatcher: &'a mut dyn Dispatcher,
    pub(super) buffers: &'a mut Option<Box<Buffers>>,
    pub(super) run: &'a RunState,
}

impl Host for Redis<'_> {
    fn call(&mut self, number: usize, vm: &mut Vm<'_>, arguments: Arguments) -> Result<(), Fault> {
        FUNCTIONS[number].1(self, vm, arguments)
    }

    fn roots(&self, roots: &mut Vec<Value>) {
        roots.extend(self.run.registered.borrow().iter().flatten().map(|(_, (_, it))| *it));
    }

    fn seed(&mut self) -> u64 {
        self.dispatcher.seed()
    }
}

/// Functions with their callbacks, by lower-case name.
type Functions = BTreeMap<String, (Registered, Value)>;

/// The state that the library shares with the caller of the script during a run.
#[derive(Default)]
pub(super) struct RunState {
    /// The protocol in which commands reply to the script.
    pub(super) protocol: Cell<Protocol>,
    /// Present while the top level of a library runs.
    registered: RefCell<Option<Functions>>,
}

impl RunState {
    /// Runs the top level of a library.
    pub(super) fn register(&self, vm: &mut Vm<'_>, chunk: &Arc<Chunk>) -> Result<Functions, Fault> {
        self.registered.replace(Some(BTreeMap::new()));
        vm.restrict_globals(true);
        let main = vm.load(chunk)?;
        vm.call(main, &[])?;
        vm.restrict_globals(false);
        Ok(self.registered.take().unwrap_or_default())
    }

    /// The function of a library with this lower-case name. The top level runs again for each
    /// call, because values kept in its variables would be state that no snapshot contains.
    pub(super) fn callback(
        &self,
        vm: &mut Vm<'_>,
        chunk: &Arc<Chunk>,
        name: &[u8],
    ) -> Result<Value, Fault> {
        let found = self.register(vm, chunk)?.remove(&*String::from_utf8_lossy(name));
        found.map(|(_, callback)| callback).ok_or_else(|| refuse(vm, "Function not found"))
    }
}

/// The flags that a script or a function declares.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Flags(u8);

impl Flags {
    const NAMES: [&str; 5] =
        ["no-writes", "allow-oom", "allow-stale", "no-cluster", "allow-cross-slot-keys"];

    /// These and one more, if there is such a flag.
    pub fn with(self, name: &[u8]) -> Option<Self> {
        let place = Self::NAMES.iter().position(|it| name.eq_ignore_ascii_case(it.as_bytes()))?;
        Some(Self(self.0 | 1 << place))
    }

    pub fn names(self) -> impl Iterator<Item = &'static str> {
        (0..).zip(Self::NAMES).filter(move |(place, _)| self.0 >> place & 1 == 1).map(|it| it.1)
    }

    pub const fn only_reads(self) -> bool {
        self.0 & 1 != 0
    }

    pub const fn ignores_memory(self) -> bool {
        self.0 & 2 != 0
    }

    pub const fn to_byte(self) -> u8 {
        self.0
    }

    pub const fn from_byte(byte: u8) -> Self {
        Self(byte)
    }
}

#[derive(Debug)]
pub struct Registered {
    pub name: String,
    pub description: Option<Vec<u8>>,
    pub flags: Flags,
}

/// Reused from one command to the next.
#[derive(Default, Debug)]
pub(super) struct Buffers {
    words: Vec<u8>,
    spans: RequestSpans,
    reply: Vec<u8>,
}

pub fn sha1_hex(bytes: &[u8]) -> [u8; 40] {
    let digest = Sha1::digest(bytes);
    let digit = |place: usize| digest[place / 2] >> (4 - 4 * (place % 2)) & 15;
    std::array::from_fn(|place| b"0123456789abcdef"[usize::from(digit(place))])
}

/// Whether a library or a function may be called so.
pub fn is_name(name: &[u8]) -> bool {
    !name.is_empty() && name.iter().all(|byte| byte.is_ascii_alphanumeric() || *byte == b'_')
}

fn call(
    redis: &mut Redis<'_>,
    vm: &mut Vm<'_>,
    arguments: Arguments,
    raises: bool,
) -> Result<(), Fault> {
    const RETAINED: usize = 64 * 1024;
    let mut buffers = redis.buffers.take().unwrap_or_default();
    match gather(vm, arguments, &mut buffers)? {
        Ok(()) => execute(redis, vm, &mut buffers)?,
        Err(text) => ReplyWriter::new(&mut buffers.reply, Protocol::Resp2).error(text),
    }
    let (value, is_error) = (replies::read(vm, &mut &buffers.reply[..])?, buffers.reply[0] == b'-');
    for buffer in [&mut buffers.words, &mut buffers.reply] {
        buffer.clear();
        buffer.shrink_to(RETAINED);
    }
    *redis.buffers = Some(buffers);
    if is_error && raises { Err(Fault::Error(value)) } else { vm.give(value) }
}

/// Makes the words of a command of the arguments, or says why they are none.
fn gather(
    vm: &Vm<'_>,
    arguments: Arguments,
    Buffers { words, spans, reply: digits }: &mut Buffers,
) -> Result<Result<(), &'static str>, Fault> {
    spans.clear();
    for index in 0..arguments.count {
        let start = words.len();
        match (index, arguments.get(vm, index)) {
            (_, Value::String(string)) => vm.extend(words, vm.heap.string(string))?,
            (_, Value::Number(number)) => {
                let integer = number::exact(number);
                vm.heap.spend(if integer.is_some() { 16 } else { DIGITS_FUEL })?;
                let mut writer = ReplyWriter::new(digits, Protocol::Resp3);
                match integer.filter(|it| it.unsigned_abs() <= PLAIN_INTEGER_MAX) {
                    // This includes -0, which no command would take for an integer.
                    Some(integer) => writer.integer(integer),
                    None => writer.double(number),
                }
                vm.extend(words, &digits[1..digits.len() - 2])?;
                digits.clear();
            }
            _ => return Ok(Err("ERR Lua redis lib command arguments must be strings or integers")),
        }
        spans.push(start..words.len());
    }
    let none = "ERR Please specify at least one argument for this redis lib call";
    Ok(if arguments.count == 0 { Err(none) } else { Ok(()) })
}

fn execute(redis: &mut Redis<'_>, vm: &Vm<'_>, buffers: &mut Buffers) -> Result<(), Fault> {
    let Buffers { words, spans, reply } = buffers;
    let mut writer = ReplyWriter::new(reply, redis.run.protocol.get());
    let payable = usize::try_from(vm.heap.fuel()).unwrap_or(usize::MAX);
    let room = vm.heap.room().min(payable.saturating_mul(BYTES_PER_FUEL));
    writer.bound(room);
    let fuel = redis.dispatcher.call(spans.request(words), &mut writer, vm.heap.fuel())?;
    #[expect(clippy::disallowed_methods, reason = "the bound is the script's, equal everywhere")]
    if writer.is_out_of_bounds() {
        vm.heap.expect(room + BYTES_PER_FUEL)?;
    }
    Ok(vm.heap.spend(usize::try_from(fuel).unwrap_or(usize::MAX))?)
}

fn may_call(redis: &mut Redis<'_>, vm: &mut Vm<'_>, arguments: Arguments) -> Result<(), Fault> {
    match vm.heap.coerced(arguments.get(vm, 0)).filter(|it| redis.dispatcher.has_command(it)) {
        Some(_) if redis.dispatcher.is_unrestricted() => return vm.give(Value::True),
        Some(_) => {}
        None => return Err(refuse(vm, "Invalid command passed to redis.acl_check_cmd()")),
    }
    let mut buffers = Buffers::default();
    let request =
        gather(vm, arguments, &mut buffers)?.map(|()| buffers.spans.request(&buffers.words));
    match request.ok().and_then(|request| redis.dispatcher.may_call(request)) {
        Some(may) => vm.give(if may { Value::True } else { Value::False }),
        None => Err(refuse(vm, "Wrong number of args for redis.acl_check_cmd()")),
    }
}

fn error_reply(vm: &mut Vm<'_>, arguments: Arguments) -> Result<(), Fault> {
    let text = only_string(vm, arguments).unwrap_or_else(|| WRONG_ARGUMENTS.into());
    let text = text.strip_prefix(b"-").unwrap_or(&text);
    let code: &[u8] = if text.contains(&b' ') { b"" } else { b"ERR " };
    let record = vm.new_record("err", &[code, text].concat())?;
    vm.give(record)
}

fn status_reply(vm: &mut Vm<'_>, arguments: Arguments) -> Result<(), Fault> {
    let record = match only_string(vm, arguments) {
        Some(text) => vm.new_record("ok", &text)?,
        None => vm.new_record("err", WRONG_ARGUMENTS)?,
    };
    vm.give(record)
}

fn only_string(vm: &Vm<'_>, arguments: Arguments) -> Option<Bytes> {
    let value = Some(arguments.get(vm, 0)).filter(|it| matches!(it, Value::String(_)))?;
    vm.heap.coerced(value).filter(|_| arguments.count == 1)
}

fn sha1(vm: &mut Vm<'_>, arguments: Arguments) -> Result<(), Fault> {
    if arguments.count != 1 {
        return Err(refuse(vm, "wrong number of arguments"));
    }
    let text = vm.heap.coerced(arguments.get(vm, 0)).unwrap_or_default();
    vm.heap.spend(100 + text.len())?;
    vm.give_string(&sha1_hex(&text))
}

fn log(redis: &mut Redis<'_>, vm: &mut Vm<'_>, arguments: Arguments) -> Result<(), Fault> {
    const NOTICE: i64 = 2;
    let level = match vm.heap.number(arguments.get(vm, 0)).map(number::truncate) {
        _ if arguments.count < 2 => Err("redis.log() requires two arguments or more."),
        None => Err("First argument must be a number (log level)."),
        Some(level @ 0..=3) => Ok(level),
        Some(_) => Err("Invalid debug level."),
    };
    if level.map_err(|text| refuse(vm, text))? >= NOTICE {
        let mut line = Vec::new();
        for word in arguments.rest(vm, 1).into_iter().filter_map(|it| vm.heap.coerced(it)) {
            vm.extend(&mut line, &word)?;
            line.push(b' ');
        }
        redis.dispatcher.log(line.trim_ascii_end());
    }
    Ok(())
}

fn set_protocol(redis: &mut Redis<'_>, vm: &mut Vm<'_>, arguments: Arguments) -> Result<(), Fault> {
    let protocol = match (arguments.count, vm.heap.number(arguments.get(vm, 0))) {
        (1, Some(2.0)) => Protocol::Resp2,
        (1, Some(3.0)) => Protocol::Resp3,
        (1, _) => return Err(refuse(vm, "RESP version must be 2 or 3.")),
        _ => return Err(refuse(vm, "redis.setresp() requires one argument.")),
    };
    redis.run.protocol.set(protocol);
    Ok(())
}

/// Every replica runs the script itself, so all that it does is replicated, whatever it asks for.
fn set_replication(vm: &mut Vm<'_>, arguments: Arguments) -> Result<(), Fault> {
    match (arguments.count, vm.heap.number(arguments.get(vm, 0)).map_or(0, number::truncate)) {
        (1, 0..=3) => Ok(()),
        (1, _) => Err(refuse(
            vm,
            "Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE.",
        )),
        _ => Err(refuse(vm, "redis.set_repl() requires one argument.")),
    }
}

fn register_function(
    redis: &mut Redis<'_>,
    vm: &mut Vm<'_>,
    arguments: Arguments,
) -> Result<(), Fault> {
    let (first, second) = (arguments.get(vm, 0), arguments.get(vm, 1));
    let mut registered = redis.run.registered.borrow_mut();
    let parsed = match (arguments.count, first, vm.heap.coerced(first), second) {
        _ if registered.is_none() => {
            Err("redis.register_function can only be called on FUNCTION LOAD command")
        }
        (1, Value::Table(table), ..) => named_arguments(vm, table)?,
        (1, ..) => {
            Err("calling redis.register_function with a single argument is only applicable \
                        to Lua table (representing named arguments).")
        }
        (2, _, None, _) => Err("first argument to redis.register_function must be a string"),
        (2, _, Some(name), Value::Function(_)) => Ok((described(&name, None), second)),
        (2, ..) => Err("second argument to redis.register_function must be a function"),
        _ => Err("wrong number of arguments to redis.register_function"),
    };
    let (function, callback) = parsed.map_err(|text| refuse(vm, text))?;
    let length = function.name.len() + function.description.as_ref().map_or(0, Vec::len);
    vm.heap.spend(200 + 8 * length)?;
    if !is_name(function.name.as_bytes()) {
        let text = "Library names can only contain letters, numbers, or underscores(_) and must be \
                    at least one character long";
        return Err(refuse(vm, text));
    }
    let all = registered.get_or_insert_default();
    match all.insert(function.name.to_ascii_lowercase(), (function, callback)) {
        Some(_) => Err(refuse(vm, "Function already exists in the library")),
        None => Ok(()),
    }
}

fn named_arguments(
    vm: &Vm<'_>,
    table: Id,
) -> Result<Result<(Registered, Value), &'static str>, Fault> {
    let names = ["function_name", "callback", "description", "flags"];
    let given @ [name, callback, description, flags] = names.map(|it| vm.heap.field(table, it));
    let has_others = vm.heap.count(table)? > given.iter().filter(|it| !it.is_nil()).count();
    let (name_text, description_text) = (vm.heap.coerced(name), vm.heap.coerced(description));
    let refusal = match (name_text, callback, flags) {
        _ if has_others => "unknown argument given to redis.register_function",
        _ if name.is_nil() => "redis.register_function must get a function name argument",
        _ if description_text.is_none() && !description.is_nil() => {
            "description argument given to redis.register_function must be a string"
        }
        (None, ..) => "function_name argument given to redis.register_function must be a string",
        (_, Value::Nil, _) => "redis.register_function must get a callback argument",
        (Some(name), Value::Function(_), Value::Nil | Value::Table(_)) => {
            let function = described(&name, description_text);
            let function = read_flags(vm, flags)?.map(|flags| Registered { flags, ..function });
            return Ok(function.map(|function| (function, callback)).ok_or("unknown flag given"));
        }
        (_, Value::Function(_), _) => {
            "flags argument to redis.register_function must be a table representing function flags"
        }
        _ => "callback argument given to redis.register_function must be a function",
    };
    Ok(Err(refusal))
}

fn described(name: &[u8], description: Option<Bytes>) -> Registered {
    let (name, description) =
        (String::from_utf8_lossy(name).into(), description.map(|it| it.to_vec()));
    Registered { name, description, flags: Flags::default() }
}

fn read_flags(vm: &Vm<'_>, flags: Value) -> Result<Option<Flags>, Fault> {
    let Value::Table(table) = flags else { return Ok(Some(Flags::default())) };
    let add = |flags: Flags, [_, name]: [Value; 2]| flags.with(&vm.heap.coerced(name)?);
    Ok(vm.heap.entries(table)?.try_fold(Flags::default(), add))
}

/// An error like that of a command.
fn refuse(vm: &mut Vm<'_>, text: &str) -> Fault {
    vm.new_record("err", format!("ERR {text}").as_bytes()).map_or_else(|fault| fault, Fault::Error)
}

/// Up to here, an integer has the same digits as its double, and they are found sooner.
const PLAIN_INTEGER_MAX: u64 = 1 << 52;

const WRONG_ARGUMENTS: &[u8] = b"ERR wrong number or type of arguments";
