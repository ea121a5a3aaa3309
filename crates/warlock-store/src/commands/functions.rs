//! `FUNCTION` and `FCALL`: libraries of named scripts.
//!
//! They are two hashes in a hidden database: the source of each library, and what is known of each
//! function, by its name in lower case.

use std::collections::BTreeMap;
use std::sync::Arc;

use warlock_data::base::error::NO_ROOM;
use warlock_data::base::limits::{PARTS, SCRIPT_LENGTH_MAX};
use warlock_data::base::pattern::Pattern;
use warlock_data::value::hash::Hash;
use warlock_errors::texts::script;
use warlock_keyspace::features::room;
use warlock_keyspace::features::scripts::{Flags, Invocation, is_name};
use warlock_keyspace::keyspace::scope::Scope;
use warlock_lua::Chunk;
use warlock_rdb::Budget;
use warlock_resp::ReplyWriter;
use wincode::{SchemaRead, SchemaWrite};

use super::legacy::Legacy as _;
use super::scripting::{self, DEPENDS, NOT_BUSY, READS, RUNS};
use super::step::{Host, Step};
use super::{
    CommandError, Outcome, SYNTAX, refuse, reply_bytes, reply_entry_number, wrong_subcommand,
};
use crate::commands::script_call::{Call, Sha};
use crate::commands::spec::{CommandSpec, Renewal, ScriptName, hosted, rows};

const EVERYWHERE: &str = "request_policy:all_shards response_policy:all_succeeded";
const ALL: &str = "O(N) for N functions";

pub(crate) const COMMANDS: &[CommandSpec] = rows![
    hosted("fcall", -3, |step, host| call(step, host, false), RUNS, "scripting")
        .runs(ScriptName::Function)
        .renews(|_| Renewal::Possible)
        .light()
        .keys_counted(2, "RW access update")
        .docs("7.0.0", DEPENDS, "Call a function")
        .usage("function numkeys [key [key ...]] [arg [arg ...]]"),
    hosted("fcall_ro", -3, |step, host| call(step, host, true), READS, "scripting")
        .runs(ScriptName::Function)
        .judged_as("", "read")
        .light()
        .keys_counted(2, "RO access")
        .docs("7.0.0", DEPENDS, "Call a function that changes nothing")
        .usage("function numkeys [key [key ...]] [arg [arg ...]]"),
    hosted("function", -2, function, "", "scripting")
        .docs("7.0.0", "Depends on the subcommand", "Manage libraries of functions")
        .subcommands(rows![
            hosted("function|delete", 3, function, "write noscript", "scripting")
                .tips(EVERYWHERE)
                .docs("7.0.0", ALL, "Delete a library")
                .usage("library-name"),
            hosted("function|dump", 2, function, "noscript", "scripting").docs(
                "7.0.0",
                ALL,
                "Get all libraries in the format of Redis",
            ),
            hosted("function|flush", -2, function, "write noscript", "scripting")
                .tips(EVERYWHERE)
                .docs("7.0.0", ALL, "Delete all libraries")
                .usage("[ASYNC | SYNC]"),
            hosted("function|help", 2, function, "loading stale", "scripting").help_docs("7.0.0"),
            hosted("function|kill", 2, function, "noscript allow_busy", "scripting")
                .tips("request_policy:all_shards response_policy:one_succeeded")
                .docs("7.0.0", "O(1)", "Wait for the function that runs: each ends by itself"),
            hosted("function|list", -2, function, "noscript", "scripting")
                .tips("nondeterministic_output_order")
                .docs("7.0.0", ALL, "Describe libraries and their functions")
                .usage("[LIBRARYNAME library-name-pattern] [WITHCODE]"),
            hosted("function|load", -3, function, "write denyoom noscript", "scripting")
                .tips(EVERYWHERE)
                .docs("7.0.0", ALL, "Add a library")
                .usage("[REPLACE] function-code"),
            hosted("function|restore", -3, function, "write denyoom noscript", "scripting")
                .tips(EVERYWHERE)
                .docs("7.0.0", ALL, "Add the libraries that FUNCTION DUMP returned")
                .usage("serialized-value [FLUSH | APPEND | REPLACE]"),
            hosted("function|stats", 2, function, "noscript allow_busy", "scripting")
                .tips("nondeterministic_output request_policy:all_shards response_policy:special")
                .docs("7.0.0", ALL, "Count libraries and functions"),
        ]),
];

/// What is known of a function.
#[derive(Debug, SchemaRead, SchemaWrite)]
pub(super) struct Function {
    pub(super) name: String,
    description: Option<Vec<u8>>,
    pub(super) flags: u8,
    pub(super) library: Vec<u8>,
    /// Of the source of the library, and its length in bytes.
    pub(super) sha: [u8; 40],
    pub(super) length: usize,
}

/// All libraries, while they are being changed.
#[derive(Debug, Default)]
struct Libraries {
    sources: BTreeMap<Vec<u8>, Vec<u8>>,
    functions: BTreeMap<Vec<u8>, Function>,
}

fn call(step: &mut Step<'_, '_, '_>, host: &mut dyn Host, only_reads: bool) -> Outcome {
    let name = step.arg(1).to_ascii_lowercase();
    let function = find(step.scope, &name)?.ok_or(script::NO_FUNCTION)?;
    step.integer(2).map_err(|_| script::BAD_KEY_COUNT)?;
    let (words, keys) = scripting::keys_and_arguments(step)?;
    let chunk = match host.compiled(step, Sha(function.sha), function.length)? {
        Some(chunk) => chunk,
        None => {
            let source = source(step.scope, &function.library)?.unwrap_or_default();
            compile(host, Sha(function.sha), &source)?
        }
    };
    let (keys, arguments) = words.split_at(keys);
    let invocation = Invocation { chunk: &chunk, function: Some(&name), keys, arguments };
    let flags = Some(Flags::from_byte(function.flags));
    host.run_script(step, Call { invocation, name: function.name.as_bytes(), flags, only_reads })
}

/// Whether the function with this name exists, and has the flag `no-writes`.
pub(crate) fn only_reads(scope: &mut Scope<'_>, name: &[u8]) -> bool {
    let found = find(scope, &name.to_ascii_lowercase()).ok().flatten();
    found.is_some_and(|it| Flags::from_byte(it.flags).only_reads())
}

/// The function with this name, which is in lower case.
pub(super) fn find(scope: &mut Scope<'_>, name: &[u8]) -> Outcome<Option<Function>> {
    Ok(field(scope, FUNCTIONS, name)?.as_deref().and_then(decode))
}

pub(super) fn source(scope: &mut Scope<'_>, library: &[u8]) -> Outcome<Option<Vec<u8>>> {
    field(scope, LIBRARIES, library)
}

fn function(step: &mut Step<'_, '_, '_>, host: &mut dyn Host) -> Outcome {
    let word = step.arg(1).to_ascii_lowercase();
    let mut all = Libraries::read(step.scope)?;
    if matches!(&word[..], b"load" | b"restore") && step.scope.state().lacks_room() {
        room::refuse(step.scope, NO_ROOM)?;
    }
    match &word[..] {
        b"load" => load(step, host, all),
        b"restore" => restore(step, host, all),
        b"delete" if !all.remove(step.arg(2)) => refuse("ERR Library not found"),
        b"delete" => all.write(step.scope).and_then(|()| step.ok()),
        b"flush" if step.request.len() > 3 => refuse(wrong_subcommand("FUNCTION", "flush")),
        b"flush" => {
            let mut args = step.args(2);
            let _ = args.takes("ASYNC") || args.takes("SYNC");
            let refusal = "ERR FUNCTION FLUSH only supports SYNC|ASYNC option";
            args.end().map_err(|_| refusal)?;
            Libraries::default().write(step.scope).and_then(|()| step.ok())
        }
        b"list" => list(step, &all),
        b"kill" => Err(NOT_BUSY),
        b"dump" => step.reply_bulk(&warlock_rdb::write::libraries(all.sources.values())),
        b"stats" => {
            count(&all, step.reply);
            Ok(())
        }
        _ => step.help(COMMANDS),
    }
}

fn load(step: &mut Step<'_, '_, '_>, host: &mut dyn Host, mut all: Libraries) -> Outcome {
    let mut args = step.args(2);
    let replaces = args.takes_option("REPLACE");
    let source = args.next()?;
    if !args.is_empty() {
        return refuse(format!("ERR Unknown option given: {}", shown(source)));
    }
    let name = all.add(step, host, source, replaces)?;
    all.write(step.scope)?;
    step.reply_bulk(&name)
}

fn restore(step: &mut Step<'_, '_, '_>, host: &mut dyn Host, mut all: Libraries) -> Outcome {
    let policy = step.request.arg(3).unwrap_or(b"APPEND").to_ascii_uppercase();
    match &policy[..] {
        _ if step.request.len() > 4 => return refuse(wrong_subcommand("FUNCTION", "restore")),
        b"FLUSH" => all = Libraries::default(),
        b"APPEND" | b"REPLACE" => {}
        _ => {
            return refuse(
                "ERR Wrong restore policy given, value should be either FLUSH, APPEND or REPLACE.",
            );
        }
    }
    let sources = warlock_rdb::read_libraries(
        step.arg(2),
        step.version().dump_formats(),
        &Budget::new(RESTORED_MAX),
    );
    for source in sources.map_err(super::dump::malformed)? {
        all.add(step, host, &source, policy == b"REPLACE")?;
    }
    all.write(step.scope).and_then(|()| step.ok())
}

fn list(step: &mut Step<'_, '_, '_>, all: &Libraries) -> Outcome {
    let (mut args, mut has_code, mut pattern) = (step.args(2), false, None);
    while !args.is_empty() {
        if !has_code && args.takes("WITHCODE") {
            has_code = true;
        } else if pattern.is_none() && args.takes("LIBRARYNAME") {
            let missing = CommandError::refused("ERR library name argument was not given");
            let given = args.next().map_err(|_| missing)?.to_ascii_lowercase();
            pattern = Some(Pattern::parse(&given).ok_or(SYNTAX)?);
        } else {
            return refuse(format!("ERR Unknown argument {}", shown(args.next()?)));
        }
    }
    let is_meant =
        |name: &[u8]| pattern.as_ref().is_none_or(|it| it.matches(&name.to_ascii_lowercase()));
    let mut listed: BTreeMap<&[u8], Vec<&Function>> = BTreeMap::new();
    for function in all.functions.values().filter(|it| is_meant(&it.library)) {
        listed.entry(&function.library).or_default().push(function);
    }
    step.reply.array(listed.len());
    for (name, functions) in listed {
        step.reply.map(3 + usize::from(has_code));
        for word in [b"library_name", name, b"engine", b"LUA", b"functions"] {
            step.reply.bulk(word);
        }
        step.reply.array(functions.len());
        functions.into_iter().for_each(|function| describe(function, step.reply));
        if has_code {
            step.reply.bulk(b"library_code");
            step.reply.bulk(&all.sources[name]);
        }
    }
    Ok(())
}

fn describe(function: &Function, reply: &mut ReplyWriter<'_>) {
    reply.map(3);
    [b"name", function.name.as_bytes(), b"description"].into_iter().for_each(|it| reply.bulk(it));
    reply_bytes(function.description.as_deref(), reply);
    reply.bulk(b"flags");
    let flags = Flags::from_byte(function.flags);
    reply.set(flags.names().count());
    flags.names().for_each(|name| reply.simple(name));
}

fn count(all: &Libraries, reply: &mut ReplyWriter<'_>) {
    reply.map(2);
    reply.bulk(b"running_script");
    reply.null();
    reply.bulk(b"engines");
    reply.map(1);
    reply.bulk(b"LUA");
    reply.map(2);
    reply_entry_number("libraries_count", all.sources.len() as u64, reply);
    reply_entry_number("functions_count", all.functions.len() as u64, reply);
}

impl Libraries {
    fn read(scope: &mut Scope<'_>) -> Outcome<Self> {
        let mut pairs = |key| -> Outcome<_> {
            let hash = scope.within(PARTS, |scope| scope.copy::<Hash<'_>>(scope.key(key)))?;
            let pairs = || hash.iter().flat_map(Hash::iter);
            scope.work_on(pairs().map(|(_, value)| value), 4)?;
            Ok(pairs().map(|(name, value)| (name.to_vec(), value.to_vec())).collect::<Vec<_>>())
        };
        let (sources, functions) = (pairs(LIBRARIES)?, pairs(FUNCTIONS)?);
        let functions = functions.into_iter().filter_map(|(name, it)| Some((name, decode(&it)?)));
        Ok(Self { sources: sources.into_iter().collect(), functions: functions.collect() })
    }

    /// Adds a library, and gives its name.
    fn add(
        &mut self,
        step: &mut Step<'_, '_, '_>,
        host: &mut dyn Host,
        source: &[u8],
        replaces: bool,
    ) -> Outcome<Vec<u8>> {
        let (sha, library) = (scripting::name_of(source)?, parse_name(source)?.to_vec());
        if self.remove(&library) && !replaces {
            return refuse(format!("ERR Library '{}' already exists", shown(&library)));
        }
        let chunk = host.compiled(step, sha, source.len())?;
        let chunk = chunk.map_or_else(|| compile(host, sha, source), Ok)?;
        let registered = host.register(step, &chunk)?;
        step.scope.work(self.functions.len() as u64)?;
        if registered.is_empty() {
            return refuse("ERR No functions registered");
        }
        let length = source.len();
        for it in registered {
            let (name, description, flags) = (it.name, it.description, it.flags.to_byte());
            let key = name.to_ascii_lowercase().into_bytes();
            let function =
                Function { name, description, flags, library: library.clone(), sha: sha.0, length };
            if let Some(Function { name, .. }) = self.functions.insert(key, function) {
                return refuse(format!("ERR Function {name} already exists"));
            }
        }
        self.sources.insert(library.clone(), source.to_vec());
        let bytes = self.sources.values().map(Vec::len).sum::<usize>();
        if bytes > RESTORED_MAX / 2 || self.functions.len() > FUNCTIONS_MAX {
            let most = RESTORED_MAX / 2;
            return refuse(format!(
                "ERR all libraries together have at most {FUNCTIONS_MAX} functions and {most} bytes"
            ));
        }
        Ok(library)
    }

    /// Returns whether there was such a library.
    fn remove(&mut self, name: &[u8]) -> bool {
        self.functions.retain(|_, function| function.library != name);
        self.sources.remove(name).is_some()
    }

    fn write(&self, scope: &mut Scope<'_>) -> Outcome {
        scripting::forget(scope, [LIBRARIES, FUNCTIONS]);
        scope.within(PARTS, |scope| {
            scope.edit(scope.key(LIBRARIES), |hash: &mut Hash<'_>| {
                self.sources.iter().for_each(|(name, source)| _ = hash.put(name, source));
                Ok(())
            })?;
            scope.edit(scope.key(FUNCTIONS), |hash: &mut Hash<'_>| {
                for (name, function) in &self.functions {
                    hash.put(name, &wincode::serialize(function).expect("its parts are short"));
                }
                Ok(())
            })
        })
    }
}

/// The name that a library gives itself in its first line: `#!lua name=...`.
fn parse_name(source: &[u8]) -> Outcome<&[u8]> {
    if !source.starts_with(b"#!") {
        return refuse("ERR Missing library metadata");
    }
    let words = scripting::first_words(source);
    let mut words = words.ok_or("ERR Invalid library metadata")?;
    let (engine, mut name) = (words.next().map_or(&[][..], |word| &word[2..]), None);
    for word in words {
        let given = word.split_at_checked(5).filter(|(key, _)| key.eq_ignore_ascii_case(b"name="));
        let wrong = || format!("ERR Invalid metadata value given: {}", shown(word));
        let given = given.ok_or_else(wrong)?.1;
        let unquoted = given.strip_prefix(b"\"").and_then(|rest| rest.strip_suffix(b"\""));
        if name.replace(unquoted.unwrap_or(given)).is_some() {
            return refuse("ERR Invalid metadata value, name argument was given multiple times");
        }
    }
    match name {
        None => refuse("ERR Library name was not given"),
        Some(name) if !is_name(name) => refuse(
            "ERR Library names can only contain letters, numbers, or underscores(_) and must be at \
             least one character long",
        ),
        Some(name) if engine.eq_ignore_ascii_case(b"lua") => Ok(name),
        Some(_) => refuse(format!("ERR Engine '{}' not found", shown(engine))),
    }
}

fn compile(host: &mut dyn Host, sha: Sha, source: &[u8]) -> Outcome<Arc<Chunk>> {
    let chunk = host.compile(sha, CHUNK, source);
    Ok(chunk.map_err(|text| format!("ERR Error compiling function: {text}"))?)
}

fn field(scope: &mut Scope<'_>, key: &[u8], name: &[u8]) -> Outcome<Option<Vec<u8>>> {
    scope.within(PARTS, |scope| {
        let hash = scope.view::<Hash<'_>>(scope.key(key))?;
        Ok(hash.as_ref().and_then(|hash| hash.get(name)).map(<[u8]>::to_vec))
    })
}

fn decode(bytes: &[u8]) -> Option<Function> {
    wincode::deserialize_exact(bytes).ok()
}

fn shown(word: &[u8]) -> impl std::fmt::Display {
    word[..word.len().min(128)].escape_ascii()
}

/// What errors call the source of a library.
pub(super) const CHUNK: &str = "user_function";

/// Keys of the hidden database.
pub(super) const LIBRARIES: &[u8] = b"LIBRARIES";
pub(super) const FUNCTIONS: &[u8] = b"FUNCTIONS";

/// Bytes that a dump may stand for: twice what all libraries may have.
const RESTORED_MAX: usize = 32 * SCRIPT_LENGTH_MAX;
const FUNCTIONS_MAX: usize = 10_000;
