//! The rows of the command table: what is known about a command besides its function.
//!
//! Each family of commands declares its rows beside its functions. They say what Redis 7.2 says, so
//! that clients which read them behave alike.

mod access;
mod backing;
mod cost;
mod help;
mod need;
mod offers;
mod properties;
mod reach;
mod renewal;
mod row;
pub mod usage;
mod words;
mod wrapper;

use warlock_keyspace::keyspace::notification::Notification;
use warlock_keyspace::keyspace::shared::Shared;
use warlock_resp::Request;

use crate::commands::step::{Function, HostedFunction};

pub(crate) use access::Extra;
pub(crate) use backing::{Answer, ChangeSign, NameRange, Rewrite};
pub(crate) use help::help_in;
pub(crate) use need::replaces_in_place;
pub(crate) use offers::Offered;
pub use properties::Property;
pub(crate) use properties::{
    Counted, Flush, Growth, KeyList, KeyLock, Listed, LockList, LockTarget, Resp2, ScriptName,
    StoreOption,
};
pub use renewal::Renewal;
pub use row::Row;
pub(crate) use row::{command, hosted, read, reserved, rows, write};
pub use words::{Flag, Group};
pub use wrapper::Wrapper;

/// What the state machine does with a connection command in a transaction or a script.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[expect(missing_docs, reason = "it answers the command of the variant's name")]
pub enum ConnectionCommand {
    Echo,
    Ping,
    Select,
    Unwatch,
    /// It refuses the command.
    Other,
}

/// Where a command is executed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Class {
    /// The front end alone: it concerns the connection or the node, not the data.
    Connection(ConnectionCommand),
    /// Any replica that may answer reads; it changes nothing.
    Read,
    /// Every replica, when the command's slot is applied.
    Write,
}

/// How a command makes its client a part of the state. Its entry names the caller, and goes
/// through the log whatever its class.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Bond {
    /// It may be blocked.
    Waits,
    /// Its subscriptions change.
    Listens,
}

/// Which arguments of a command are keys, and what it does with them.
#[derive(Clone, Copy, Debug)]
pub(crate) struct KeySpec {
    pub(crate) place: Place,
    /// `RO`, `RW`, `OW` or `RM`, then finer words such as `access` and `update`.
    pub(crate) flags: &'static str,
}

/// Where keys stand among the words of a command; its name is at 0.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Place {
    /// From `first` to `last`, which counts from the end if it is negative, one every `step` words.
    Range { first: i8, last: i8, step: i8 },
    /// Behind their number, which is at `index`, one every `step` words.
    Counted { index: i8, step: i8 },
    /// The first half of what follows this word.
    Behind(&'static str),
}

/// The places of the keys among the words of `MIGRATE`. A password may look like an option.
pub(super) fn migrated_keys(words: &[&[u8]]) -> std::ops::Range<usize> {
    let mut place = 6;
    while let Some(word) = words.get(place) {
        place += match () {
            () if word.eq_ignore_ascii_case(b"KEYS") => return place + 1..words.len(),
            () if word.eq_ignore_ascii_case(b"AUTH") => 2,
            () if word.eq_ignore_ascii_case(b"AUTH2") => 3,
            () => 1,
        };
    }
    3..4
}

/// A command or subcommand. Its [`Row`] declares it.
#[derive(Clone, Copy, Debug)]
pub struct CommandSpec {
    /// Lower case; `command|subcommand` for a subcommand.
    pub name: &'static str,
    /// Exact number of words, name included, or minus the least number.
    pub arity: i8,
    /// Where the command is executed.
    pub class: Class,
    /// Its place in the table; 0 for a subcommand.
    pub(super) place: usize,
    /// Another command follows its first words.
    pub wrapper: Option<Wrapper>,
    /// One bit for each [`Property`].
    pub(super) properties: u32,
    /// What `COMMAND` says of it: words such as `denyoom` and `fast`.
    pub(super) flags: words::Flags,
    pub(super) keys: [Option<KeySpec>; 2],
    /// What it is about, in the words of Redis.
    pub group: Group,
    /// Subcommands, when the command is a family of them.
    pub subcommands: &'static [Self],
    /// What a node needs to know before the log.
    pub routing: Routing,
    pub(crate) rights: Rights,
    pub(crate) execution: Execution,
    /// What `COMMAND DOCS` and the manual show.
    pub docs: Docs,
}

/// What decides where a request goes, and what it waits for.
#[derive(Clone, Copy, Debug)]
pub struct Routing {
    pub(super) cost: cost::Cost,
    /// It changes a key and replies what that was, or does with this option.
    pub(super) returns_value: Option<&'static str>,
    /// Whether a request overwrites its keys without a look at what they hold.
    pub(crate) is_blind: fn(Request<'_>) -> bool,
    /// It makes its client a part of the state, or does with this option.
    pub(super) bond: Option<(Bond, &'static str)>,
    pub(super) renews: fn(Request<'_>) -> Renewal,
    pub(crate) flush: Option<Flush>,
    pub(crate) listed: Option<Listed>,
    pub(crate) target: Option<LockTarget>,
    pub(crate) script: Option<ScriptName>,
    pub(crate) growth: Option<Growth>,
    /// It may wait a moment for others to share its slot.
    pub is_unhurried: bool,
}

/// What access control needs to know of a command, beyond its keys.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Rights {
    pub(crate) store_option: Option<StoreOption>,
    pub(super) extra: Extra,
    pub(super) judged_as: Option<(&'static str, &'static str)>,
    /// Scripts may not call it. One that blocks they may: it finds something at once, or nothing.
    pub(crate) is_unscriptable: bool,
    /// ACL categories that do not follow from the rest.
    pub(super) categories: &'static str,
}

/// How a replica executes a command.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Execution {
    pub(super) needs_no_room: fn(Request<'_>) -> bool,
    pub(crate) key_lock: Option<KeyLock>,
    pub(super) counted: Option<Counted>,
    pub(super) resp2: Resp2,
    pub(crate) backing: backing::Backing,
    pub(crate) offered: Offered,
    /// What subscribers are told of the keys that it changes.
    pub(crate) notification: Notification,
    /// What executes it, if that is a replica.
    pub(crate) function: Option<Function>,
    /// What executes it instead, if it needs a host.
    pub(super) hosted: Option<HostedFunction>,
}

/// What people and client libraries are told of a command.
#[derive(Clone, Copy, Debug)]
pub struct Docs {
    /// Hints for proxies.
    pub(super) tips: &'static str,
    /// First Redis version that has the command; `warlock` commands give a Warlock version.
    pub since: &'static str,
    /// Cost in O notation.
    pub complexity: &'static str,
    /// One sentence without a full stop.
    pub summary: &'static str,
    /// What may follow the name, as manuals write it; see [`usage`].
    pub usage: &'static str,
}

impl CommandSpec {
    /// A command of a module of the backing Redis. `place` is behind those of the table.
    pub(crate) const fn of_module(
        name: &'static str,
        arity: i8,
        only_reads: bool,
        flags: &'static str,
        place: usize,
    ) -> Self {
        let class = if only_reads { Class::Read } else { Class::Write };
        Self { place, ..command(name, arity, class, None, flags, "module").light().0 }
    }

    /// Whether it or one of its subcommands may name a key.
    pub(crate) const fn may_name_keys(&self) -> bool {
        self.keys[0].is_some() || !self.subcommands.is_empty()
    }

    /// How `request` makes its client a part of the state, if it does.
    #[must_use]
    #[inline(always)]
    pub fn bond(&self, request: &Request<'_>) -> Option<Bond> {
        let (bond, option) = self.routing.bond?;
        let is_it = |word: &[u8]| word.eq_ignore_ascii_case(option.as_bytes());
        (option.is_empty() || request.args().any(is_it)).then_some(bond)
    }

    /// Whether it works on the values of keys, unlike a command on locks or channels.
    #[inline]
    pub(crate) const fn is_on_values(&self) -> bool {
        !matches!(self.class, Class::Connection(_))
            && !matches!(self.group, Group::Etcd | Group::Lock | Group::PubSub | Group::Scripting)
            && !self.has(Property::IgnoresKeys)
    }

    /// Whether the backend executes it, and not the store.
    #[inline]
    pub(crate) const fn is_delegated(&self, shared: &Shared) -> bool {
        shared.backend.is_remote() && self.is_on_values()
    }

    /// Whether it changes what its client subscribes to.
    #[must_use]
    pub const fn is_subscription(&self) -> bool {
        matches!(self.routing.bond, Some((Bond::Listens, _)))
    }

    /// Whether `request` changes a key and replies what that was.
    #[must_use]
    pub fn returns_value(&self, request: &Request<'_>) -> bool {
        self.routing.returns_value.is_some_and(|option| {
            let is_it = |word: &[u8]| word.eq_ignore_ascii_case(option.as_bytes());
            option.is_empty() || (3..request.len()).any(|place| is_it(&request[place]))
        })
    }

    /// Whether its row has the flag. `COMMAND` also shows one that follows from the class.
    #[inline(always)]
    #[must_use]
    pub const fn has_flag(&self, flag: Flag) -> bool {
        self.flags.contain(flag)
    }

    /// Its place among `COMMANDS`, or among the connection commands of a node.
    #[must_use]
    pub const fn place(&self) -> usize {
        self.place
    }

    /// The subcommand called `name`, in any case.
    #[must_use]
    pub fn subcommand(&self, name: &[u8]) -> Option<&'static Self> {
        self.subcommands.iter().find(|spec| spec.short_name().as_bytes().eq_ignore_ascii_case(name))
    }

    /// Where `request` is executed: not every subcommand is of the class of its family.
    #[must_use]
    #[inline]
    pub fn class_of(&self, request: &Request<'_>) -> Class {
        self.specific(request).map_or(self.class, |spec| spec.class)
    }

    /// The subcommand that `request` names, if this is a family.
    #[must_use]
    #[inline]
    pub fn specific(&self, request: &Request<'_>) -> Option<&'static Self> {
        if self.subcommands.is_empty() {
            return None;
        }
        self.subcommand(request.arg(1)?)
    }

    /// The name of the command of `request`, or of its subcommand if this is a family.
    #[must_use]
    #[inline]
    pub fn name_of(&self, request: &Request<'_>) -> &'static str {
        self.specific(request).map_or(self.name, |spec| spec.name)
    }

    /// The name without that of the family: `info` of `client|info`.
    #[must_use]
    pub fn short_name(&self) -> &'static str {
        self.name.rsplit('|').next().unwrap_or(self.name)
    }

    /// Whether a request of `length` words, the name included, has the right number of them.
    #[must_use]
    pub fn accepts_length(&self, length: usize) -> bool {
        let words = usize::from(self.arity.unsigned_abs());
        if self.arity >= 0 { length == words } else { length >= words }
    }
}

/// Whether `word` is one of those in `text`, which has a space between any two.
pub(super) const fn has_word(text: &str, word: &str) -> bool {
    let (mut rest, mut is_start) = (text.as_bytes(), true);
    while let [first, behind @ ..] = rest {
        if is_start
            && let Some((start, [] | [b' ', ..])) = rest.split_at_checked(word.len())
            && start.eq_ignore_ascii_case(word.as_bytes())
        {
            return true;
        }
        (rest, is_start) = (behind, *first == b' ');
    }
    false
}
