//! What a script is told of the server: `INFO`, `COMMAND` and the other connection commands that
//! Redis allows in scripts.
//!
//! Every replica runs the script, and it may store what it learns. So the cluster appears as one
//! master, and each answer follows from the replicated state and the feature version alone. What a
//! node knows of itself is left out, or refused. Any change here needs a new feature version.

use std::fmt::{Display, Write as _};

use warlock_data::base::limits::{DESCRIPTION_WORK, ELEMENT_BYTES, HEAVY_EXCHANGE_WORK};
use warlock_data::base::number::human;
use warlock_data::base::version::Feature;
use warlock_keyspace::keyspace::scope::Scope;
use warlock_resp::{Request, decimal, mutant};

use super::blocking::parse_milliseconds;
use super::databases::key_counts;
use super::legacy::Legacy as _;
use super::spec::CommandSpec;
use super::step::{Function, Step};
use super::table::{COMMANDS, command_reply_in, key_slot, lookup};
use super::{Outcome, refuse, reply_entry_number};

/// What answers a request for a connection command, if a script may call that.
pub(super) fn function(spec: &CommandSpec, request: &Request<'_>) -> Option<Function> {
    let name = spec.specific(request).unwrap_or(spec).name;
    let function: Function = match name.split_once('|').unwrap_or((name, "")) {
        ("sentinel" | "warlock", _) => return None,
        (_, "help") => help,
        ("info", _) => info,
        ("command", _) => command,
        ("wait", _) => wait,
        ("waitaof", _) => wait_for_disks,
        ("lastsave", _) => last_save,
        ("lolwut", _) => lolwut,
        ("asking" | "readonly" | "readwrite", _) | ("memory", "purge") => |step| step.ok(),
        ("memory", "stats") => memory_stats,
        ("cluster", "keyslot") => |step| step.reply_integer(key_slot(step.arg(2)).into()),
        ("cluster" | "memory" | "slowlog", _) => |_| refuse(OF_ONE_NODE),
        _ => return None,
    };
    Some(function)
}

/// Answers a request that has a [`function`].
pub(super) fn answer(step: &mut Step<'_, '_, '_>, spec: &CommandSpec) {
    let function = function(spec, &step.request).expect("the script may call it");
    if let Err(error) = function(step) {
        step.reply.error(&error.text(spec.name));
    }
}

const OF_ONE_NODE: &str = "ERR This Redis command is not allowed from script: it is about one \
                           node, and all nodes run the script. Send it by itself";

/// A section of `INFO`: its title, and what writes its lines.
type Section = (&'static str, fn(&mut Scope<'_>, &mut String));

const SECTIONS: &[Section] = &[
    ("Server", server),
    ("Clients", |scope, page| {
        line(page, "blocked_clients", scope.state().clients.client_counts().blocked);
    }),
    ("Memory", memory),
    ("Persistence", |_, page| page.push_str("loading:0\r\naof_enabled:1\r\n")),
    ("Stats", stats),
    ("Replication", |_, page| line(page, "role", "master")),
    ("Cluster", |_, page| line(page, "cluster_enabled", 0)),
    ("Keyspace", keyspace),
];

fn info(step: &mut Step<'_, '_, '_>) -> Outcome {
    let (mut page, request) = (String::new(), step.request);
    for (title, write) in SECTIONS {
        let names = [*title, "default", "all", "everything"];
        let is_named =
            |word: &[u8]| names.iter().any(|it| word.eq_ignore_ascii_case(it.as_bytes()));
        if request.len() == 1 || request.args().skip(1).any(is_named) {
            page.extend([if page.is_empty() { "# " } else { "\r\n# " }, title, "\r\n"]);
            step.scope.budget.charge(DESCRIPTION_WORK);
            write(step.scope, &mut page);
        }
    }
    step.reply_bulk(page.as_bytes())
}

fn line(page: &mut String, name: &str, value: impl Display) {
    write!(page, "{name}:{value}\r\n").expect("writing to a string does not fail");
}

fn server(scope: &mut Scope<'_>, page: &mut String) {
    let version = scope.shared.version();
    line(page, "redis_version", version.dialect().redis_version);
    line(page, "warlock_feature_version", version.number());
    line(page, "redis_mode", "standalone");
    line(page, "arch_bits", 64);
    line(page, "server_time_usec", scope.state().clock.date_us());
    if mutant!(ScriptInfoOfNode) {
        line(page, "process_id", scope.state().clients.own().map_or(0, |it| it.node));
    }
}

fn memory(scope: &mut Scope<'_>, page: &mut String) {
    let state = scope.state();
    let limit = match scope.shared.has(Feature::UnlimitedMemory) {
        true => state.settings.memory_limit(state.master_memory_max.unwrap_or(0)),
        false => state.memory_max,
    };
    let (used, most) = (state.stats.used_bytes, limit.unwrap_or(0));
    for (name, bytes) in [("used_memory", used), ("maxmemory", most)] {
        line(page, name, bytes);
        line(page, &format!("{name}_human"), human(bytes));
    }
    line(page, "maxmemory_policy", state.settings.get("maxmemory-policy"));
}

fn stats(scope: &mut Scope<'_>, page: &mut String) {
    let names = ["pubsub_channels", "pubsub_patterns", "pubsubshard_channels"];
    for (name, count) in names.into_iter().zip(scope.state().clients.topics.different()) {
        line(page, name, count);
    }
}

fn keyspace(scope: &mut Scope<'_>, page: &mut String) {
    for (db, (keys, expires)) in charged_key_counts(scope).enumerate().filter(|it| it.1.0 > 0) {
        line(page, &format!("db{db}"), format_args!("keys={keys},expires={expires},avg_ttl=0"));
    }
}

fn charged_key_counts(scope: &mut Scope<'_>) -> impl Iterator<Item = (u64, u64)> + use<> {
    if scope.shared.backend.is_remote() {
        scope.budget.charge(HEAVY_EXCHANGE_WORK);
    }
    key_counts(scope).into_iter()
}

fn memory_stats(step: &mut Step<'_, '_, '_>) -> Outcome {
    let keys = charged_key_counts(step.scope).map(|(keys, _)| keys).sum();
    let used = step.scope.state().stats.used_bytes;
    step.reply.map(3);
    for (name, number) in [("total.allocated", used), ("keys.count", keys), ("dataset.bytes", used)]
    {
        reply_entry_number(name, number, step.reply);
    }
    Ok(())
}

/// Describes the commands of the feature version, by name: the table's order may change.
fn command(step: &mut Step<'_, '_, '_>) -> Outcome {
    if step.request.arg(1).is_some_and(|word| word.eq_ignore_ascii_case(b"DOCS")) {
        return refuse(OF_ONE_NODE);
    }
    let version = step.scope.shared.version();
    let mut table: Vec<CommandSpec> =
        COMMANDS.iter().filter(|spec| version.has_command(spec)).copied().collect();
    table.sort_unstable_by_key(|spec| spec.name);
    let bytes: usize = step.request.args().map(<[u8]>::len).sum();
    let described = (table.len() + step.request.len()) as u64;
    step.scope.work(described * (DESCRIPTION_WORK + bytes as u64 / ELEMENT_BYTES))?;
    command_reply_in(version, &table, &step.request, step.reply);
    Ok(())
}

/// The state machine knows only the names of the subcommands.
fn help(step: &mut Step<'_, '_, '_>) -> Outcome {
    let (version, family) = (step.scope.shared.version(), lookup(step.arg(0)));
    let family = family.expect("it is this command");
    let known = family.subcommands.iter().filter(|it| version.has_command(it));
    let mut names: Vec<String> = known.map(|it| it.short_name().to_ascii_uppercase()).collect();
    names.sort_unstable();
    step.scope.work(DESCRIPTION_WORK)?;
    step.reply.array(1 + names.len());
    let family = family.name.to_ascii_uppercase();
    step.reply
        .simple(&format!("{family} <subcommand> [<arg> [value] [opt] ...]. Subcommands are:"));
    names.iter().for_each(|name| step.reply.simple(name));
    Ok(())
}

/// A script does not wait, and the state does not say which nodes there are.
fn wait(step: &mut Step<'_, '_, '_>) -> Outcome {
    step.integer(1)?;
    parse_milliseconds(step.arg(2))?;
    step.reply_integer(0)
}

fn wait_for_disks(step: &mut Step<'_, '_, '_>) -> Outcome {
    if !(0..=1).contains(&step.integer(1)?) {
        return refuse("ERR value is out of range, must be between 0 and 1");
    }
    if decimal::parse(step.arg(2)).is_none_or(|replicas| replicas < 0) {
        return refuse("ERR value is out of range, must be positive");
    }
    parse_milliseconds(step.arg(3))?;
    step.reply.array(2);
    step.reply.integer(1);
    step.reply_integer(0)
}

/// Everything before the script is in the log.
fn last_save(step: &mut Step<'_, '_, '_>) -> Outcome {
    let seconds = step.scope.state().clock.date_us() / 1_000_000;
    step.reply_integer(seconds.cast_signed())
}

fn lolwut(step: &mut Step<'_, '_, '_>) -> Outcome {
    let version = step.scope.shared.version().dialect().redis_version;
    step.reply_bulk(format!("Redis ver. {version}\n").as_bytes())
}
