//! What access control knows of a command: its categories, and what it needs besides them.
//!
//! Profiles decide what a log entry does, so a change needs a new feature version. They follow the
//! table, except where `COMMAND` keeps a reply that differs from the categories of Redis.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::LazyLock;

use warlock_data::access::{CATEGORIES, Rights, Selector};
use warlock_resp::Request;

use crate::commands::spec::{Class, CommandSpec, Extra, Flag, Group, KeySpec, Place, has_word};
use crate::commands::table::COMMANDS;

/// What access control knows of one command or subcommand.
#[derive(Clone, Debug)]
pub(super) struct Profile {
    name: &'static str,
    /// Its place among the [verdicts](Selector::verdicts), if the table has it.
    place: Option<usize>,
    categories: Categories,
    /// It works on the selected database.
    pub(super) uses_database: bool,
    pub(super) keys: [Option<(Place, Rights)>; 2],
    pub(super) extra: Extra,
}

/// One bit for each of the [`CATEGORIES`].
#[derive(Clone, Copy, Debug)]
pub(super) struct Categories(u32);

/// The ACL categories of a command or subcommand, in the order of [`CATEGORIES`].
pub fn acl_categories(spec: &CommandSpec) -> impl Iterator<Item = &'static str> + use<> {
    let categories = Profile::of(spec).categories;
    CATEGORIES.into_iter().filter(move |name| categories.contain(name))
}

impl Profile {
    #[inline]
    pub(super) fn of(spec: &CommandSpec) -> Cow<'static, Self> {
        let table: &'static Table = &TABLE;
        // Only a data command has its place in the store's table.
        let placed = table.profiles.get(spec.place).filter(|it| it.name == spec.name);
        let found = placed.or_else(|| table.named(spec.name));
        found.map_or_else(|| Cow::Owned(Self::new(spec, None)), Cow::Borrowed)
    }

    fn new(spec: &CommandSpec, place: Option<usize>) -> Self {
        let is_on_data = !matches!(spec.class, Class::Connection(_));
        let (categories, extra) = match () {
            () if !is_on_data => {
                (of_connection_command(spec.name), extra_of_connection_command(spec.name))
            }
            () if spec.is_of_module() => of_module(spec),
            () => (of_data_command(spec), spec.rights.extra),
        };
        let keys = match () {
            () if matches!(extra, Extra::Set | Extra::Bitfield | Extra::Migrate) => [None; 2],
            () if spec.group == Group::PubSub => [None; 2],
            () if spec.group == Group::Lock => [lock_name(spec), None],
            () => spec.keys.map(|keys| keys.map(|keys| (keys.place, rights(spec, &keys)))),
        };
        let is_about_keys = keys[0].is_some()
            || extra == Extra::Migrate
            || (is_on_data
                && ["keyspace", "read", "write"].iter().any(|it| categories.contain(it)));
        let uses_database = is_about_keys && spec.group != Group::Lock && extra != Extra::Swap;
        Self { name: spec.name, place, categories, uses_database, keys, extra }
    }

    /// Whether the command rules of a selector allow a request for this command.
    #[inline]
    pub(super) fn is_allowed_by(&self, selector: &Selector, request: Request<'_>) -> bool {
        let verdicts = selector.verdicts(|| {
            let allows = |it: &Self| selector.allows_command(|rule| it.is_named(rule));
            TABLE.profiles.iter().map(allows).collect()
        });
        let is_first_argument = |rule: &str| {
            let argument = rule.strip_prefix(self.name).and_then(|rest| rest.strip_prefix('|'));
            argument.zip(request.arg(1)).is_some_and(|(a, b)| b.eq_ignore_ascii_case(a.as_bytes()))
        };
        self.place.is_some_and(|place| verdicts[place])
            || selector.allows_command(|rule| self.is_named(rule) || is_first_argument(rule))
    }

    fn is_named(&self, rule: &str) -> bool {
        is_named(rule, self.name, self.categories)
    }
}

/// Whether the name in a rule stands for the command with this name and these categories.
pub(super) fn is_named(rule: &str, name: &str, categories: Categories) -> bool {
    match rule.strip_prefix('@') {
        Some(category) => categories.contain(category),
        None => name.strip_prefix(rule).is_some_and(|it| it.is_empty() || it.starts_with('|')),
    }
}

/// The same name, or that of its family if the store does not know the subcommand.
pub(super) fn lasting_name(name: &str) -> &'static str {
    let table: &'static Table = &TABLE;
    let found = table.named(name).or_else(|| table.named(name.split('|').next()?));
    found.map_or("warlock", |it| it.name)
}

/// The state machine has only the names of connection commands. A new one is administrative unless
/// it is listed here.
pub(super) fn of_connection_command(name: &str) -> Categories {
    let (family, subcommand) = name.split_once('|').unwrap_or((name, ""));
    Categories::of(match (family, subcommand) {
        ("asking" | "auth" | "echo" | "hello" | "ping" | "quit", _)
        | ("readonly" | "readwrite" | "reset" | "select", _) => "fast connection",
        ("discard" | "multi" | "unwatch" | "watch", _) => "fast transaction",
        ("exec", _) => "slow transaction",
        ("info", _) => "slow dangerous",
        ("lastsave" | "role", _) => "admin fast dangerous",
        ("lock.commit", _) => "write slow lock",
        ("lock.getkeys" | "lock.readcommands", _) => "fast lock",
        ("lock.history", _) => "read slow lock",
        ("lolwut", _) => "read fast",
        ("migrate", _) => "keyspace write slow dangerous",
        ("client", "kill" | "list" | "no-evict" | "pause" | "unblock" | "unpause") => {
            "admin slow dangerous connection"
        }
        ("acl" | "client" | "config" | "latency" | "module" | "slowlog", "") => "slow",
        ("client" | "command" | "wait" | "waitaof", _) => "slow connection",
        ("acl", "cat" | "genpass" | "whoami") | ("warlock", "ready" | "version") => "slow",
        ("cluster", "replicas" | "slaves") | ("warlock", _) => ADMIN,
        ("cluster" | "memory" | "sentinel", _) | (_, "help") => "slow",
        _ => ADMIN,
    })
}

const ADMIN: &str = "admin slow dangerous";

fn of_data_command(spec: &CommandSpec) -> Categories {
    let of_group = if spec.group == Group::Lock { "lock" } else { "" };
    let (added, removed) = spec.rights.judged_as.unwrap_or((of_group, ""));
    let listed = spec.all_categories().fold(0, |bits, name| bits | Categories::bit(name));
    Categories((listed | Categories::of(added).0) & !Categories::of(removed).0)
}

/// The backing Redis does not know the user. So a command needs all keys unless it names its own.
fn of_module(spec: &CommandSpec) -> (Categories, Extra) {
    const REACH_OTHER_KEYS: &str = "cms.merge tdigest.merge ts.mget ts.mrange ts.mrevrange";
    let (categories, rights) = match spec.class == Class::Read {
        true => ("read slow", Rights::READ),
        false => ("write slow", Rights::BOTH),
    };
    let names_its_keys = spec.keys[0].is_some()
        && !spec.has_flag(Flag::MovableKeys)
        && !spec.name.starts_with("ft.")
        && !has_word(REACH_OTHER_KEYS, spec.name);
    (Categories::of(categories), if names_its_keys { Extra::None } else { Extra::AllKeys(rights) })
}

fn extra_of_connection_command(name: &str) -> Extra {
    match name {
        "auth" | "hello" | "lock.getkeys" | "lock.readcommands" | "quit" | "reset" => Extra::Open,
        "select" => Extra::Database(1),
        "monitor" | "slowlog|get" | "slowlog|len" | "slowlog|reset" => {
            Extra::AllDatabases(Rights::READ)
        }
        "migrate" => Extra::Migrate,
        "sync" | "warlock|backup" => Extra::Backup,
        "warlock|cert" => Extra::Identities(&["CA"]),
        "warlock|secure" => Extra::Identities(&["STATUS"]),
        "warlock|token" => Extra::Identities(&["LIST", "REVOKE"]),
        _ => Extra::None,
    }
}

/// The name of a lock matches key patterns (A6), although `COMMAND` does not call it a key.
fn lock_name(spec: &CommandSpec) -> Option<(Place, Rights)> {
    let rights = match spec.class == Class::Read {
        _ if spec.wrapper.is_some() => Rights::ANY,
        true => Rights::READ,
        false => Rights::WRITE,
    };
    spec.names_lock().then_some((Place::Range { first: 1, last: 1, step: 1 }, rights))
}

fn rights(spec: &CommandSpec, keys: &KeySpec) -> Rights {
    let has = |flag: &str| has_word(keys.flags, flag);
    let (reads, writes) = match spec.group == Group::Module {
        true => (true, spec.class == Class::Write),
        false => (has("access"), has("insert") || has("update") || has("delete")),
    };
    let read = if reads { Rights::READ } else { Rights::ANY };
    read.with(if writes { Rights::WRITE } else { Rights::ANY })
}

impl Categories {
    fn of(names: &str) -> Self {
        Self(names.split_whitespace().fold(0, |bits, name| bits | Self::bit(name)))
    }

    fn bit(name: &str) -> u32 {
        CATEGORIES.iter().position(|it| *it == name).map_or(0, |place| 1 << place)
    }

    fn contain(self, name: &str) -> bool {
        self.0 & Self::bit(name) != 0
    }
}

/// The profiles of the commands in the order of the table, and then those of the subcommands.
struct Table {
    profiles: Vec<Profile>,
    places: BTreeMap<&'static str, usize>,
}

impl Table {
    fn named(&self, name: &str) -> Option<&Profile> {
        self.profiles.get(*self.places.get(name)?)
    }
}

static TABLE: LazyLock<Table> = LazyLock::new(|| {
    let specs = COMMANDS.iter().chain(COMMANDS.iter().flat_map(|spec| spec.subcommands));
    let profiles: Vec<Profile> =
        specs.enumerate().map(|(place, spec)| Profile::new(spec, Some(place))).collect();
    let places = profiles.iter().enumerate().map(|(place, it)| (it.name, place)).collect();
    Table { profiles, places }
});
