//! The commands that a backing Redis adds to the table, and those that it must not execute.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

use warlock_data::storage::redis::exchange::{encode, integer, unexpected};
use warlock_data::storage::redis::{BackingRedis, RedisConnection, RedisFault};
use warlock_errors::texts::REDIS_REFUSES;
use warlock_resp::{Frames, Request};

use super::known::is_random;
use crate::commands::CommandError;
use crate::commands::spec::{Class, CommandSpec, Flag, Group, Property, Row};
use crate::commands::table::{COMMANDS, check, lookup, wrong_arity};

/// The backend `redis`: a backing Redis, and the commands that it has.
#[derive(Debug)]
pub struct RedisBackend {
    pub(crate) catalog: Catalog,
    pub(crate) redis: Arc<BackingRedis>,
}

impl RedisBackend {
    /// Asks `server` for its commands. `give_up` may be called on any thread, and stops the node.
    ///
    /// # Errors
    /// The server does not list its commands.
    pub fn open(
        mut server: Box<dyn RedisConnection>,
        give_up: fn(RedisFault) -> !,
    ) -> io::Result<Self> {
        let catalog = Catalog::ask(&mut *server)?;
        Ok(Self { catalog, redis: Arc::new(BackingRedis::open(server, give_up)?) })
    }

    /// `redis`, and `+` with the name of each module. It is the same on all nodes of a cluster.
    #[must_use]
    pub const fn name(&self) -> &'static str {
        self.catalog.name
    }

    /// Checks that the server is as it was left, and how much it holds. Call it a few times a
    /// second, so that an idle node notices what a busy one would.
    pub fn inspect(&self) {
        self.redis.inspect();
    }
}

/// The commands and modules of a backing Redis. They are queried once per process.
#[derive(Debug)]
pub(crate) struct Catalog {
    name: &'static str,
    /// The version of each module, by its name.
    pub(crate) loaded: BTreeMap<String, i64>,
    /// A module may react to the change of one key by changing others.
    pub(crate) may_have_triggers: bool,
    /// Why a command of the table is refused, by its place there.
    refusals: Vec<Option<&'static str>>,
    /// The commands of its modules, by their names in lower case.
    modules: BTreeMap<Vec<u8>, &'static CommandSpec>,
}

impl Catalog {
    pub(crate) const FIELDS_EXPIRE: &str = "fields would expire by the clock of each side server";

    fn ask(server: &mut dyn RedisConnection) -> io::Result<Self> {
        let mut requests = Vec::new();
        encode(&["COMMAND", "MODULE LIST"], &mut requests);
        let bytes = server.ask(&requests, 2)?;
        let replies: Vec<&[u8]> = Frames::split(&bytes).collect();
        if let Some(other) = replies.iter().find(|reply| !reply.starts_with(b"*")) {
            return Err(unexpected(other));
        }
        let (mut known, mut modules) = (BTreeSet::new(), BTreeMap::new());
        for command in elements(replies[0]) {
            let name = elements(command).next().map(text).unwrap_or_default().to_lowercase();
            if lookup(name.as_bytes()).is_none()
                && let Some(spec) = of_module(&name, command, COMMANDS.len() + modules.len())
            {
                modules.insert(name.clone().into_bytes(), &*Box::leak(Box::new(spec)));
            }
            known.insert(name);
        }
        let refusal = |spec: &CommandSpec| match () {
            () if !spec.is_on_values() => None,
            () if spec.group == Group::Feed => Some(NO_FEEDS),
            () if spec.group == Group::Shared => Some(NO_OBJECTS),
            () if spec.has(Property::WritesAtRandom) => Some(BY_CHANCE),
            () if spec.has(Property::ExpiresFields) => Some(Self::FIELDS_EXPIRE),
            () => (!known.contains(spec.name)).then_some(LACKING),
        };
        // Valkey calls its own Lua a module.
        let loaded = elements(replies[1]).filter_map(name_and_version).filter(|it| it.0 != "lua");
        let loaded: BTreeMap<String, i64> = loaded.collect();
        let name = loaded.keys().fold("redis".to_owned(), |all, name| format!("{all}+{name}"));
        let refusals = COMMANDS.iter().map(refusal).collect();
        let may_have_triggers = loaded.keys().any(|name| !WITHOUT_TRIGGERS.contains(&&name[..]));
        Ok(Self { name: name.leak(), loaded, may_have_triggers, refusals, modules })
    }

    /// The command called `name`, in any case.
    pub(crate) fn lookup(&self, name: &[u8]) -> Option<&'static CommandSpec> {
        lookup(name).or_else(|| self.modules.get(&name.to_ascii_lowercase()).copied())
    }

    /// Like [`check`], and refuses by name what the backing Redis must not execute.
    pub(crate) fn check(&self, request: &Request<'_>) -> Result<&'static CommandSpec, String> {
        let spec = match self.lookup(request.name()).filter(|spec| spec.is_of_module()) {
            Some(spec) if !spec.accepts_length(request.len()) => return Err(wrong_arity(spec)),
            Some(spec) => spec,
            None => check(request)?,
        };
        self.refusal(spec).map_or(Ok(spec), |why| Err(Self::refused(spec, why).text(spec.name)))
    }

    pub(crate) fn refusal(&self, spec: &CommandSpec) -> Option<&'static str> {
        match self.refusals.get(spec.place()) {
            Some(refusal) => *refusal,
            None => {
                (spec.has_flag(Flag::Random) && spec.class == Class::Write).then_some(BY_CHANCE)
            }
        }
    }

    /// The names of the commands of its modules that are not known to be random.
    pub(crate) fn plausible(&self) -> impl Iterator<Item = &'static str> {
        let specs = self.modules.values().filter(|spec| !spec.has_flag(Flag::Random));
        specs.map(|spec| spec.name).filter(|name| !is_random(name))
    }

    /// Whether another backing Redis may execute the command called `name`, and this one cannot.
    pub(crate) fn lacks(&self, name: &[u8]) -> bool {
        self.lookup(name).is_none_or(|spec| self.refusal(spec) == Some(LACKING))
    }

    /// The error for a command that is refused for this reason.
    pub(crate) fn refused(spec: &CommandSpec, why: &str) -> CommandError {
        format!("{REDIS_REFUSES} '{}': {why}", spec.name).into()
    }
}

/// A row for the table from what `COMMAND` says, if that is of a module and on data.
fn of_module(name: &str, command: &[u8], place: usize) -> Option<CommandSpec> {
    let parts: Vec<&[u8]> = elements(command).collect();
    let has = |part: usize, word: &str| {
        parts.get(part).is_some_and(|words| elements(words).any(|it| text(it) == word))
    };
    let number = |part: usize| i8::try_from(integer(parts.get(part)?)?).ok();
    if !has(FLAGS, "module") || has(FLAGS, "admin") {
        return None;
    }
    let only_reads = has(FLAGS, "readonly") && !has(FLAGS, "write");
    let flags = [
        ("denyoom", has(FLAGS, "denyoom")),
        ("movablekeys", has(FLAGS, "movablekeys")),
        ("random", has(TIPS, "nondeterministic_output")),
    ];
    let flags: Vec<&str> = flags.into_iter().filter(|(_, is_so)| *is_so).map(|it| it.0).collect();
    let (name, flags) = (name.to_owned().leak(), flags.join(" ").leak());
    let spec = CommandSpec::of_module(name, number(1)?, only_reads, flags, place);
    Some(match [number(3)?, number(4)?, number(5)?] {
        [first, last, step] if first > 0 && step > 0 => Row(spec).keys(first, last, step, "RW").0,
        _ => spec,
    })
}

fn name_and_version(module: &[u8]) -> Option<(String, i64)> {
    let mut values = elements(module).skip(1).step_by(2);
    Some((text(values.next()?), integer(values.next()?)?))
}

fn elements(aggregate: &[u8]) -> impl Iterator<Item = &[u8]> {
    Frames::split(Frames::body(aggregate))
}

/// A simple string or a bulk string.
fn text(reply: &[u8]) -> String {
    let text = reply.strip_prefix(b"+").unwrap_or_else(|| Frames::body(reply));
    String::from_utf8_lossy(text.trim_ascii_end()).into_owned()
}

/// Modules that change keys only in their own commands.
const WITHOUT_TRIGGERS: [&str; 4] = ["bf", "ReJSON", "search", "vectorset"];

/// Places in what `COMMAND` says of one.
const FLAGS: usize = 2;
const TIPS: usize = 7;

const NO_FEEDS: &str = "feeds need the back end memory, ordered or disk";
const NO_OBJECTS: &str = "shared objects need the back end memory, ordered or disk";
const LACKING: &str = "the side server does not have it";
pub(crate) const BY_CHANCE: &str = "each side server would come to another result";
