//! What `COMMAND` and `HELP` say, from the table alone.

use smallvec::SmallVec;
use warlock_data::access::CATEGORIES;
use warlock_data::base::pattern::Pattern;
use warlock_data::base::version::Version;
use warlock_resp::{ReplyWriter, Request};

use crate::commands::legacy::Legacy as _;
use crate::commands::spec::usage::{Argument, parse};
use crate::commands::spec::{
    Class, CommandSpec, Extra, Flag, Group, KeySpec, Place, Property, StoreOption, help_in,
    migrated_keys,
};

/// Answers `COMMAND` and its subcommands but `HELP`, for the commands in `table`. The request must
/// have passed [`CommandSpec::check`].
pub fn command_reply(table: &[CommandSpec], request: &Request<'_>, reply: &mut ReplyWriter<'_>) {
    command_reply_in(Version::NEWEST, table, request, reply);
}

/// Like [`command_reply`], with the subcommands that `version` has.
pub(crate) fn command_reply_in(
    version: Version,
    table: &[CommandSpec],
    request: &Request<'_>,
    reply: &mut ReplyWriter<'_>,
) {
    if request.len() > 2 + NAMED_MAX {
        return reply.error("ERR too many commands are named at once");
    }
    match request.arg(1).map(<[u8]>::to_ascii_lowercase).as_deref() {
        Some(b"count") => reply.integer(table.len() as i64),
        None | Some(b"info") => {
            let found = described(table, request);
            reply.array(found.len());
            for spec in found {
                match spec.filter(|spec| version.has_command(spec)) {
                    Some(spec) => info(version, spec, reply),
                    None => reply.null(),
                }
            }
        }
        Some(b"docs") => {
            let found: Vec<_> = described(table, request).into_iter().flatten().collect();
            reply.map(found.len());
            for spec in found {
                docs(spec, reply);
            }
        }
        Some(b"list") => list(version, table, request, reply),
        Some(b"getkeys") => get_keys(table, request, false, reply),
        Some(b"getkeysandflags") => get_keys(table, request, true, reply),
        _ => reply.error("ERR syntax error"),
    }
}

/// The commands that `COMMAND INFO` or `COMMAND DOCS` names, or all if it names none.
fn described<'t>(table: &'t [CommandSpec], request: &Request<'_>) -> Vec<Option<&'t CommandSpec>> {
    match request.len() {
        ..=2 => table.iter().map(Some).collect(),
        _ => request.args().skip(2).map(|name| lookup_full(table, name)).collect(),
    }
}

/// Names of one request: each costs a hundred times its length.
const NAMED_MAX: usize = 1000;

/// Answers the `HELP` subcommand of a family.
pub fn help_reply(spec: &CommandSpec, reply: &mut ReplyWriter<'_>) {
    help_in(Version::NEWEST, spec, reply);
}

/// `COMMAND LIST [FILTERBY MODULE name | ACLCAT category | PATTERN pattern]`
fn list(
    version: Version,
    table: &[CommandSpec],
    request: &Request<'_>,
    reply: &mut ReplyWriter<'_>,
) {
    let filter: Option<(Vec<u8>, &[u8])> = match request.len() {
        2 => None,
        5 if request[2].eq_ignore_ascii_case(b"FILTERBY") => {
            Some((request[3].to_ascii_lowercase(), &request[4]))
        }
        _ => return reply.error("ERR syntax error"),
    };
    let wanted: Box<dyn Fn(&CommandSpec) -> bool> = match &filter {
        None => Box::new(|_| true),
        Some((kind, _)) if kind == b"module" => Box::new(|_| false),
        Some((kind, name)) if kind == b"aclcat" => Box::new(|spec| {
            let mut categories = spec.all_categories();
            categories.any(|category| category.as_bytes().eq_ignore_ascii_case(name))
        }),
        Some((kind, name)) if kind == b"pattern" => {
            let wanted = Pattern::parse(&name.to_ascii_lowercase());
            Box::new(move |spec| wanted.as_ref().is_some_and(|it| it.matches(spec.name.as_bytes())))
        }
        Some(_) => return reply.error("ERR syntax error"),
    };
    let all = table.iter().flat_map(|spec| [spec].into_iter().chain(spec.subcommands));
    let listed: Vec<_> = all.filter(|spec| version.has_command(spec) && wanted(spec)).collect();
    reply.array(listed.len());
    for spec in listed {
        reply.bulk(spec.name.as_bytes());
    }
}

/// `COMMAND GETKEYS command [argument ...]`, and `GETKEYSANDFLAGS`, which also says what is done
/// with each.
fn get_keys(
    table: &[CommandSpec],
    request: &Request<'_>,
    with_flags: bool,
    reply: &mut ReplyWriter<'_>,
) {
    let words: Vec<&[u8]> = request.args().skip(2).collect();
    let spec = words.first().and_then(|name| lookup(table, name));
    let spec = spec.and_then(|spec| match spec.subcommands {
        [] => Some(spec),
        _ => spec.subcommand(words.get(1)?),
    });
    let Some(spec) = spec else {
        return reply.error("ERR Invalid command specified");
    };
    if spec.keys[0].is_none() || spec.group == Group::PubSub {
        return reply.error("ERR The command has no key arguments");
    }
    if !spec.accepts_length(words.len()) {
        return reply.error("ERR Invalid number of arguments specified for command");
    }
    let Some(keys) = spec.keys_of(&words) else {
        return reply.error("ERR Invalid arguments specified for command");
    };
    reply.array(keys.len());
    for (key, flags) in keys {
        if with_flags {
            reply.array(2);
        }
        reply.bulk(key);
        if with_flags {
            words_as_set(&flags.split(' ').collect::<Vec<_>>(), reply);
        }
    }
}

fn lookup<'t>(table: &'t [CommandSpec], name: &[u8]) -> Option<&'t CommandSpec> {
    table.iter().find(|spec| spec.name.as_bytes().eq_ignore_ascii_case(name))
}

/// A command, or a subcommand by its full name.
fn lookup_full<'t>(table: &'t [CommandSpec], name: &[u8]) -> Option<&'t CommandSpec> {
    match name.iter().position(|byte| *byte == b'|') {
        None => lookup(table, name),
        Some(bar) => lookup(table, &name[..bar])?.subcommand(&name[bar + 1..]),
    }
}

fn info(version: Version, spec: &CommandSpec, reply: &mut ReplyWriter<'_>) {
    reply.array(10);
    reply.bulk(spec.name.as_bytes());
    reply.integer(i64::from(spec.arity_at(version.number())));
    words_as_set(&spec.all_flags().collect::<Vec<_>>(), reply);
    for number in spec.key_range() {
        reply.integer(i64::from(number));
    }
    let categories = spec.all_categories().map(|category| format!("@{category}"));
    words_as_set(&categories.collect::<Vec<_>>(), reply);
    let tips: Vec<&str> = spec.docs.tips.split_whitespace().collect();
    reply.array(tips.len());
    for tip in tips {
        reply.bulk(tip.as_bytes());
    }
    reply.array(spec.keys.iter().flatten().count());
    for keys in spec.keys.iter().flatten() {
        key_spec(keys, reply);
    }
    let subcommands = spec.subcommands.iter().filter(|sub| version.has_command(sub));
    reply.array(subcommands.clone().count());
    for sub in subcommands {
        info(version, sub, reply);
    }
}

impl CommandSpec {
    /// Words about how it behaves, in the order of Redis.
    fn all_flags(&self) -> impl Iterator<Item = &'static str> {
        let own = match self.class {
            _ if !self.subcommands.is_empty()
                || matches!(self.group, Group::PubSub | Group::Scripting) =>
            {
                ""
            }
            Class::Read if self.group == Group::Server && !self.flags.words.is_empty() => "",
            Class::Read => "readonly",
            Class::Write => "write",
            Class::Connection(_) => "",
        };
        own.split_whitespace().chain(self.flags.words.split_whitespace())
    }

    /// The categories that `COMMAND` shows. Rules go by [`acl_categories`](super::acl_categories).
    pub fn all_categories(&self) -> impl Iterator<Item = &'static str> {
        #[expect(clippy::wildcard_enum_match_arm, reason = "most groups are also categories")]
        let of_group = match self.group {
            Group::Generic if self.keys[0].is_some() || self.class == Class::Read => "keyspace",
            Group::SortedSet => "sortedset",
            Group::Transactions => "transaction",
            Group::Lock => "",
            group => group.name(),
        };
        let speed = if self.has_flag(Flag::Fast) { "fast" } else { "slow" };
        let is_one = move |category: &&str| {
            let access = self.all_flags().any(|flag| match *category {
                "read" => flag == "readonly",
                "write" => flag == "write",
                _ => false,
            });
            let is_own = self.subcommands.is_empty() && *category == of_group;
            // A rule such as `+@read` must not reveal the etcd keys.
            if self.group == Group::Etcd {
                return is_own;
            }
            access
                || is_own
                || *category == speed
                || self.rights.categories.split(' ').any(|own| own == *category)
        };
        CATEGORIES.into_iter().filter(is_one)
    }

    /// First and last key and their distance, for clients that know no more of keys.
    fn key_range(&self) -> [i8; 3] {
        let ranges = self.keys.iter().flatten().filter_map(|keys| match keys.place {
            Place::Range { first, last, step } => Some([first, last, step]),
            Place::Counted { .. } | Place::Behind(_) => None,
        });
        let joined = ranges.reduce(|[first, _, step], [_, last, _]| [first, last, step]);
        joined.unwrap_or_default()
    }

    /// The keys that `request` names.
    #[must_use]
    pub fn keys_named<'a>(&self, request: &Request<'a>) -> Vec<&'a [u8]> {
        self.keys_with_flags(request).map(|(key, _)| key).collect()
    }

    /// Those of them that it may change.
    pub(crate) fn keys_changed<'a>(&self, request: &Request<'a>) -> impl Iterator<Item = &'a [u8]> {
        let keys = self.keys_with_flags(request);
        keys.filter(|(_, flags)| !flags.starts_with("RO")).map(|(key, _)| key)
    }

    pub(super) fn keys_with_flags<'a>(
        &self,
        request: &Request<'a>,
    ) -> impl Iterator<Item = (&'a [u8], &'static str)> {
        let words: SmallVec<[&[u8]; 8]> = request.args().collect();
        self.specific(request).unwrap_or(self).keys_of(&words).into_iter().flatten()
    }

    /// The keys among the words of a request, each with its flags; `None` if their number is wrong.
    fn keys_of<'a>(&self, words: &[&'a [u8]]) -> Option<Vec<(&'a [u8], &'static str)>> {
        if self.has(Property::Migrates) {
            let (keys, flags) = (words.get(migrated_keys(words))?, self.keys[0]?.flags);
            return Some(keys.iter().map(|key| (*key, flags)).collect());
        }
        let mut keys = Vec::new();
        for spec in self.keys.iter().flatten() {
            let at = |index: i8| usize::try_from(index).ok();
            let (range, step) = match spec.place {
                Place::Range { first, last, step } => {
                    let end = at(last).or(words.len().checked_add_signed(last.into()))?;
                    (at(first)?..end + 1, at(step)?)
                }
                Place::Counted { index, step } => {
                    let (index, step) = (at(index)?, at(step)?);
                    let count =
                        std::str::from_utf8(words.get(index)?).ok()?.parse::<usize>().ok()?;
                    let length = count.checked_mul(step)?.saturating_sub(step - 1);
                    (index + 1..length.checked_add(index + 1)?, step)
                }
                Place::Behind(token) => {
                    let is_it = |word: &&[u8]| word.eq_ignore_ascii_case(token.as_bytes());
                    let first = words.iter().position(is_it)? + 1;
                    (first..first + (words.len() - first) / 2, 1)
                }
            };
            let flags = self.key_flags(spec, words);
            keys.extend(words.get(range)?.iter().step_by(step).map(|key| (*key, flags)));
        }
        let stores: &[&str] = match self.rights.store_option {
            Some(StoreOption::Sort) => &["STORE"],
            Some(StoreOption::Radius(_)) => &["STORE", "STOREDIST"],
            None => &[],
        };
        for option in stores {
            let mut pairs = words.get(2..)?.windows(2);
            let found = pairs.rfind(|pair| pair[0].eq_ignore_ascii_case(option.as_bytes()));
            keys.extend(found.map(|pair| (pair[1], "OW update")));
        }
        Some(keys)
    }

    /// What a request does with these keys, where that depends on its options.
    fn key_flags(&self, keys: &KeySpec, words: &[&[u8]]) -> &'static str {
        let has = |first: usize, option: &[u8]| {
            words.iter().skip(first).any(|word| word.eq_ignore_ascii_case(option))
        };
        match () {
            () if self.rights.extra == Extra::Set && !has(3, b"GET") => "OW update",
            () if self.rights.extra == Extra::Bitfield && !has(2, b"SET") && !has(2, b"INCRBY") => {
                "RO access"
            }
            () => keys.flags.strip_suffix(" variable_flags").unwrap_or(keys.flags),
        }
    }
}

fn key_spec(keys: &KeySpec, reply: &mut ReplyWriter<'_>) {
    reply.map(3);
    reply.bulk(b"flags");
    words_as_set(&keys.flags.split(' ').collect::<Vec<_>>(), reply);
    reply.bulk(b"begin_search");
    reply.map(2);
    match keys.place {
        Place::Range { first: index, .. } | Place::Counted { index, .. } => {
            text_entry("type", "index", reply);
            reply.bulk(b"spec");
            numbers(&[("index", index)], reply);
        }
        Place::Behind(word) => {
            text_entry("type", "keyword", reply);
            reply.bulk(b"spec");
            reply.map(2);
            text_entry("keyword", word, reply);
            reply.bulk(b"startfrom");
            reply.integer(1);
        }
    }
    reply.bulk(b"find_keys");
    reply.map(2);
    let (kind, numbers) = match keys.place {
        Place::Range { first, last, step } => {
            let last = if last < 0 { last } else { last - first };
            ("range", [("lastkey", last), ("keystep", step), ("limit", 0)])
        }
        Place::Counted { step, .. } => {
            ("keynum", [("keynumidx", 0), ("firstkey", 1), ("keystep", step)])
        }
        Place::Behind(_) => ("range", [("lastkey", -1), ("keystep", 1), ("limit", 2)]),
    };
    text_entry("type", kind, reply);
    reply.bulk(b"spec");
    self::numbers(&numbers, reply);
}

/// Writes one entry of a map, whose value is a string.
fn text_entry(name: &str, text: &str, reply: &mut ReplyWriter<'_>) {
    reply.bulk(name.as_bytes());
    reply.bulk(text.as_bytes());
}

fn numbers(pairs: &[(&str, i8)], reply: &mut ReplyWriter<'_>) {
    reply.map(pairs.len());
    for (name, value) in pairs {
        reply.bulk(name.as_bytes());
        reply.integer(i64::from(*value));
    }
}

fn docs(spec: &CommandSpec, reply: &mut ReplyWriter<'_>) {
    reply.bulk(spec.name.as_bytes());
    let facts = [
        ("summary", spec.docs.summary),
        ("since", spec.docs.since),
        ("group", spec.group.name()),
        ("complexity", spec.docs.complexity),
    ];
    let pairs = facts.len()
        + usize::from(!spec.docs.usage.is_empty())
        + usize::from(!spec.subcommands.is_empty());
    reply.map(pairs);
    for (name, text) in facts {
        text_entry(name, text, reply);
    }
    if !spec.docs.usage.is_empty() {
        reply.bulk(b"arguments");
        arguments(&parse(spec.docs.usage), &mut 0, reply);
    }
    if !spec.subcommands.is_empty() {
        reply.bulk(b"subcommands");
        reply.map(spec.subcommands.len());
        for sub in spec.subcommands {
            docs(sub, reply);
        }
    }
}

/// `keys` counts the keys on the way, each of which has a key specification of its own.
fn arguments(arguments: &[Argument], keys: &mut i64, reply: &mut ReplyWriter<'_>) {
    reply.array(arguments.len());
    for argument in arguments {
        argument_docs(argument, keys, reply);
    }
}

fn argument_docs(argument: &Argument, keys: &mut i64, reply: &mut ReplyWriter<'_>) {
    let is_key = argument.kind() == "key";
    let flags = [("optional", argument.is_optional), ("multiple", argument.is_multiple)];
    let flags: Vec<&str> = flags.iter().filter(|(_, is_set)| *is_set).map(|it| it.0).collect();
    let pairs = 2
        + usize::from(is_key)
        + usize::from(argument.token.is_some())
        + usize::from(!flags.is_empty())
        + usize::from(!argument.members.is_empty());
    reply.map(pairs);
    text_entry("name", &argument.name, reply);
    text_entry("type", argument.kind(), reply);
    if is_key {
        reply.bulk(b"key_spec_index");
        reply.integer(*keys);
        *keys += 1;
    }
    if let Some(token) = argument.token {
        text_entry("token", token, reply);
    }
    if !flags.is_empty() {
        reply.bulk(b"flags");
        words_as_set(&flags, reply);
    }
    if !argument.members.is_empty() {
        reply.bulk(b"arguments");
        arguments(&argument.members, keys, reply);
    }
}

fn words_as_set(words: &[impl AsRef<str>], reply: &mut ReplyWriter<'_>) {
    reply.set(words.len());
    for word in words {
        reply.simple(word.as_ref());
    }
}
