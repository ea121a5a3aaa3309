//! `EVAL` and its kin, and the scripts that the cluster knows by their SHA-1.
//!
//! These are part of the state: a hash in a hidden database. What only `EVAL` has brought is also
//! in a sorted set, by age, and makes room for newer ones.

use std::sync::Arc;

use smallvec::SmallVec;
use warlock_data::base::limits::{EVALUATED_KEPT, MOVED_BYTES, PARTS, SCRIPT_LENGTH_MAX};
use warlock_data::value::hash::Hash;
use warlock_data::value::sorted::SortedSet;
use warlock_errors::texts::script;
use warlock_keyspace::features::apps::scripts::{self as owners, EVALUATED, SCRIPTS};
use warlock_keyspace::features::scripts::{Flags, Invocation, sha1_hex};
use warlock_keyspace::keyspace::scope::Scope;
use warlock_lua::Chunk;
use warlock_resp::Request;

use super::step::{Host, Step};
use super::{CommandError, Outcome, TOO_MANY_KEYS, refuse, room};
use crate::commands::script_call::{Call, Known, Sha};
use crate::commands::spec::{Class, CommandSpec, Flag, Group, Renewal, ScriptName, hosted, rows};

pub(super) const RUNS: &str = "noscript stale skip_monitor no_mandatory_keys movablekeys";
pub(super) const READS: &str = "readonly noscript stale skip_monitor no_mandatory_keys movablekeys";
pub(super) const DEPENDS: &str = "Depends on the script";
const EVERYWHERE: &str = "request_policy:all_nodes response_policy:all_succeeded";

pub(crate) const COMMANDS: &[CommandSpec] = rows![
    hosted("eval", -3, |step, host| evaluate(step, host, false), RUNS, "scripting")
        .runs(ScriptName::Source)
        .renews(|_| Renewal::Possible)
        .light()
        .keys_counted(2, "RW access update")
        .docs("2.6.0", DEPENDS, "Execute a Lua script")
        .usage("script numkeys [key [key ...]] [arg [arg ...]]"),
    hosted("eval_ro", -3, |step, host| evaluate(step, host, true), READS, "scripting")
        .runs(ScriptName::Source)
        .judged_as("", "read")
        .light()
        .keys_counted(2, "RO access")
        .docs("7.0.0", DEPENDS, "Execute a Lua script that changes nothing")
        .usage("script numkeys [key [key ...]] [arg [arg ...]]"),
    hosted("evalsha", -3, |step, host| evaluate_known(step, host, false), RUNS, "scripting")
        .runs(ScriptName::Sha)
        .renews(|_| Renewal::Possible)
        .light()
        .keys_counted(2, "RW access update")
        .docs("2.6.0", DEPENDS, "Execute a Lua script that the cluster knows")
        .usage("sha1 numkeys [key [key ...]] [arg [arg ...]]"),
    hosted("evalsha_ro", -3, |step, host| evaluate_known(step, host, true), READS, "scripting")
        .runs(ScriptName::Sha)
        .judged_as("", "read")
        .light()
        .keys_counted(2, "RO access")
        .docs("7.0.0", DEPENDS, "Execute a known Lua script that changes nothing")
        .usage("sha1 numkeys [key [key ...]] [arg [arg ...]]"),
    hosted("script", -2, script, "", "scripting")
        .docs("2.6.0", "Depends on the subcommand", "Manage the scripts that the cluster knows")
        .subcommands(rows![
            hosted("script|debug", 3, script, "noscript", "scripting")
                .docs("3.2.0", "O(1)", "Refused: a script that waits would stop the cluster")
                .usage("<YES | SYNC | NO>"),
            hosted("script|exists", -3, script, "noscript", "scripting")
                .tips("request_policy:all_shards response_policy:agg_logical_and")
                .docs("2.6.0", "O(N) for N scripts", "Find out whether scripts are known")
                .usage("sha1 [sha1 ...]"),
            hosted("script|flush", -2, script, "noscript", "scripting")
                .tips(EVERYWHERE)
                .docs("2.6.0", "O(N) for N scripts", "Forget all scripts")
                .usage("[ASYNC | SYNC]"),
            hosted("script|help", 2, script, "loading stale", "scripting").help_docs("5.0.0"),
            hosted("script|kill", 2, script, "noscript allow_busy", "scripting")
                .tips("request_policy:all_shards response_policy:one_succeeded")
                .docs("2.6.0", "O(1)", "Wait for the script that runs: each ends by itself"),
            hosted("script|load", 3, script, "noscript stale", "scripting")
                .tips(EVERYWHERE)
                .docs("2.6.0", "O(N) for N bytes", "Make a script known, and get its SHA-1")
                .usage("script"),
            hosted("script|show", 3, script, "noscript stale", "scripting")
                .docs("8.0.0", "O(N) for N bytes", "Get the source of a script")
                .usage("sha1"),
        ]),
];

fn evaluate(step: &mut Step<'_, '_, '_>, host: &mut dyn Host, only_reads: bool) -> Outcome {
    let (source, words) = (step.arg(1), keys_and_arguments(step)?);
    let (sha, chunk, flags) = prepare(step, host, source)?;
    if !step.scope.state().lacks_room() {
        step.scope.within(PARTS, |scope| keep(scope, sha, source, false))?;
    }
    run(step, host, (sha, &chunk, flags), &words, only_reads)
}

fn evaluate_known(step: &mut Step<'_, '_, '_>, host: &mut dyn Host, only_reads: bool) -> Outcome {
    let sha = parse_sha(step.arg(1)).ok_or(UNKNOWN)?;
    let words = keys_and_arguments(step)?;
    let Known { length, flags, .. } = look_up(step, host, sha)?;
    let chunk = match host.compiled(step, sha, length)? {
        Some(chunk) => chunk,
        None => {
            let source = with_source(step.scope, sha, <[u8]>::to_vec)?.ok_or(UNKNOWN)?;
            compile(host, sha, &source)?
        }
    };
    run(step, host, (sha, &chunk, flags), &words, only_reads)
}

fn look_up(step: &mut Step<'_, '_, '_>, host: &mut dyn Host, sha: Sha) -> Outcome<Known> {
    let (last, digest) = (*host.last_script(), step.scope.state().stats.databases[PARTS].digest);
    if let Some(known) = last.filter(|last| last.sha == sha && last.digest == digest) {
        return Ok(known);
    }
    let found = with_source(step.scope, sha, |source| (source.len(), parse_flags(source)))?;
    let (length, flags) = found.ok_or(UNKNOWN)?;
    Ok(*host.last_script().insert(Known { sha, digest, length, flags: flags? }))
}

fn run(
    step: &mut Step<'_, '_, '_>,
    host: &mut dyn Host,
    (sha, chunk, flags): (Sha, &Arc<Chunk>, Option<Flags>),
    (words, keys): &(Words<'_>, usize),
    only_reads: bool,
) -> Outcome {
    let (keys, arguments) = words.split_at(*keys);
    let invocation = Invocation { chunk, function: None, keys, arguments };
    host.run_script(step, Call { invocation, name: &sha.0, flags, only_reads })
}

type Words<'s> = SmallVec<[&'s [u8]; 8]>;

/// The words behind the number of keys, and that number.
pub(super) fn keys_and_arguments<'s>(step: &Step<'s, '_, '_>) -> Outcome<(Words<'s>, usize)> {
    let words: Words<'s> = step.args(3).rest().collect();
    match usize::try_from(step.integer(2)?) {
        Ok(keys) if keys <= words.len() => Ok((words, keys)),
        Ok(_) => Err(TOO_MANY_KEYS),
        Err(_) => refuse(script::NEGATIVE_KEY_COUNT),
    }
}

fn script(step: &mut Step<'_, '_, '_>, host: &mut dyn Host) -> Outcome {
    match &step.arg(1).to_ascii_lowercase()[..] {
        b"load" => {
            let source = step.arg(2);
            room::admit_for_client(step.scope, source.len())?;
            let (sha, ..) = prepare(step, host, source)?;
            step.scope.within(PARTS, |scope| keep(scope, sha, source, true))?;
            step.reply.bulk(&sha.0);
        }
        b"exists" => {
            step.reply.array(step.request.len() - 2);
            for sha in step.args(2).rest().map(parse_sha) {
                let known = sha.map(|sha| with_source(step.scope, sha, |_| ())).transpose()?;
                step.reply.integer(known.flatten().is_some().into());
            }
        }
        b"show" => {
            let missing = "NOSCRIPT No matching script.";
            let sha = parse_sha(step.arg(2)).ok_or(missing)?;
            let source = with_source(step.scope, sha, <[u8]>::to_vec)?.ok_or(missing)?;
            step.scope.work(source.len() as u64 / MOVED_BYTES)?;
            step.reply.bulk(&source);
        }
        b"flush" => {
            let mut args = step.args(2);
            let _ = args.takes("ASYNC") || args.takes("SYNC");
            args.end().map_err(|_| "ERR SCRIPT FLUSH only support SYNC|ASYNC option")?;
            step.scope.within(PARTS, owners::disown_all)?;
            forget(step.scope, [SCRIPTS, EVALUATED]);
            host.forget_compiled();
            step.reply.simple("OK");
        }
        b"kill" => return Err(NOT_BUSY),
        b"debug" if step.arg(2).eq_ignore_ascii_case(b"NO") => step.reply.simple("OK"),
        b"debug" => return refuse("ERR scripts cannot be debugged here"),
        _ => return step.help(COMMANDS),
    }
    Ok(())
}

/// The name of a script, its code, and what it says of itself.
fn prepare(
    step: &mut Step<'_, '_, '_>,
    host: &mut dyn Host,
    source: &[u8],
) -> Outcome<(Sha, Arc<Chunk>, Option<Flags>)> {
    let (sha, flags) = (name_of(source)?, parse_flags(source)?);
    let chunk = host.compiled(step, sha, source.len())?;
    Ok((sha, chunk.map_or_else(|| compile(host, sha, source), Ok)?, flags))
}

pub(super) fn name_of(source: &[u8]) -> Outcome<Sha> {
    match source.len() > SCRIPT_LENGTH_MAX {
        true => refuse(format!("{} {SCRIPT_LENGTH_MAX} bytes", script::SOURCE_TOO_LONG)),
        false => Ok(Sha(sha1_hex(source))),
    }
}

fn compile(host: &mut dyn Host, sha: Sha, source: &[u8]) -> Outcome<Arc<Chunk>> {
    let chunk = host.compile(sha, CHUNK, source);
    Ok(chunk.map_err(|text| format!("{} (new function): {text}", script::NOT_COMPILED))?)
}

/// Makes a script known: until it is flushed if it `is_loaded`.
fn keep(scope: &mut Scope<'_>, sha: Sha, source: &[u8], is_loaded: bool) -> Outcome {
    let (scripts, evaluated) = (scope.key(SCRIPTS), scope.key(EVALUATED));
    let is_new = with_source(scope, sha, |_| ())?.is_none();
    if is_loaded {
        owners::disown(scope, &sha.0)?;
    } else if is_new && !owners::admit(scope, &sha.0, source.len())? {
        return Ok(());
    }
    if is_new {
        scope.edit(scripts, |scripts: &mut Hash<'_>| Ok(scripts.put(&sha.0, source)))?;
    } else if !is_loaded {
        return Ok(());
    }
    let oldest = scope.edit(evaluated, |ages: &mut SortedSet<'_>| {
        let newest = ages.iter_back(ages.len()).next().map_or(0.0, |(_, age)| age);
        match is_loaded {
            true => _ = ages.remove(&sha.0),
            false => _ = ages.put(&sha.0, newest + 1.0),
        }
        let oldest = ages.iter_from(0).next().filter(|_| ages.len() > EVALUATED_KEPT);
        Ok(oldest.map(|(sha, _)| sha.to_vec()).filter(|sha| ages.remove(sha)))
    })?;
    let Some(sha) = oldest else { return Ok(()) };
    scope.edit(scripts, |scripts: &mut Hash<'_>| Ok(scripts.remove(&sha)))?;
    owners::disown(scope, &sha)
}

pub(super) fn forget(scope: &mut Scope<'_>, keys: [&[u8]; 2]) {
    scope.within(PARTS, |scope| keys.map(|key| scope.remove(scope.key(key))));
}

pub(super) fn with_source<T>(
    scope: &mut Scope<'_>,
    sha: Sha,
    look: impl FnOnce(&[u8]) -> T,
) -> Outcome<Option<T>> {
    scope.within(PARTS, |scope| {
        let scripts = scope.view::<Hash<'_>>(scope.key(SCRIPTS))?;
        Ok(scripts.as_ref().and_then(|scripts| scripts.get(&sha.0)).map(look))
    })
}

pub(super) fn parse_sha(word: &[u8]) -> Option<Sha> {
    let digits: [u8; 40] = word.try_into().ok()?;
    Some(Sha(digits.map(|digit| digit.to_ascii_lowercase())))
}

impl CommandSpec {
    /// Whether the request itself shows that it changes no key and publishes nothing, although it
    /// may pass the log.
    #[must_use]
    pub fn only_reads(&self, request: &Request<'_>) -> bool {
        let spec = self.specific(request).unwrap_or(self);
        match self.writing_script() {
            _ if spec.class != Class::Write => true,
            Some(ScriptName::Source) => request.arg(1).is_some_and(declares_no_writes),
            None if self.group == Group::Scripting && !self.runs_script() => {
                !spec.has_flag(Flag::Write)
            }
            _ => spec.has_flag(Flag::ReadOnly) || spec.is_subscription(),
        }
    }
}

/// Whether the script with this SHA-1 is known, and has the flag `no-writes`.
pub(crate) fn known_only_reads(scope: &mut Scope<'_>, sha: &[u8]) -> bool {
    parse_sha(sha)
        .is_some_and(|sha| matches!(with_source(scope, sha, declares_no_writes), Ok(Some(true))))
}

pub(super) fn declares_no_writes(source: &[u8]) -> bool {
    matches!(parse_flags(source), Ok(Some(flags)) if flags.only_reads())
}

/// What a first line such as `#!lua flags=no-writes` says, if there is one.
pub(super) fn parse_flags(source: &[u8]) -> Outcome<Option<Flags>> {
    if !source.starts_with(b"#!") {
        return Ok(None);
    }
    let mut words = first_words(source).ok_or(script::BAD_SHEBANG)?;
    let refusal = |text: &str, word: &[u8]| format!("ERR {text}: {}", word.escape_ascii());
    if let Some(engine) = words.next().filter(|engine| *engine != b"#!lua") {
        return refuse(refusal("Unexpected engine in script shebang", engine));
    }
    let mut flags = Flags::default();
    for word in words {
        let names = word.strip_prefix(b"flags=");
        let names = names.ok_or_else(|| refusal("Unknown lua shebang option", word))?;
        for name in names.split(|byte| *byte == b',').filter(|name| !name.is_empty()) {
            let more = flags.with(name);
            flags = more.ok_or_else(|| refusal("Unexpected flag in script shebang", name))?;
        }
    }
    Ok(Some(flags))
}

/// The words of the first line, if that ends soon.
pub(super) fn first_words(source: &[u8]) -> Option<impl Iterator<Item = &[u8]>> {
    const LENGTH_MAX: usize = 1024;
    let line = &source[..source.iter().take(LENGTH_MAX).position(|byte| *byte == b'\n')?];
    Some(line.split(u8::is_ascii_whitespace).filter(|word| !word.is_empty()))
}

/// This has passed the log, so every script before it has ended.
pub(super) const NOT_BUSY: CommandError =
    CommandError::refused("NOTBUSY No scripts in execution right now.");

const UNKNOWN: CommandError =
    CommandError::refused("NOSCRIPT No matching script. Please use EVAL.");

/// What errors call the source of a script.
pub(super) const CHUNK: &str = "user_script";
