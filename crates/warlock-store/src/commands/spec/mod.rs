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
pub mod usage;
mod words;
mod wrapper;

use warlock_keyspace::keyspace::notification::Notification;
use warlock_resp::Request;

use crate::commands::step::{Function, HostedFunction};

pub(crate) use access::Extra;
pub(crate) use backing::{Answer, ChangeSign, NameRange, Proxying, Rewrite};
pub(crate) use help::help_in;
pub(crate) use need::replaces_in_place;
pub(crate) use offers::Offered;
pub use properties::Property;
pub(crate) use properties::{
    Counted, Flush, Growth, KeyList, KeyLock, Listed, LockList, LockTarget, Resp2, ScriptName,
    StoreOption,
};
pub use renewal::Renewal;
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

/// Everything that is said about a command or subcommand.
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
    pub(super) cost: cost::Cost,
    /// It changes a key and replies what that was, or does with this option.
    pub(super) returns_value: Option<&'static str>,
    /// Whether a request overwrites its keys without a look at what they hold.
    pub(crate) is_blind: fn(Request<'_>) -> bool,
    /// It makes its client a part of the state, or does with this option.
    pub(super) bond: Option<(Bond, &'static str)>,
    /// Another command follows its first words.
    pub wrapper: Option<Wrapper>,
    /// One bit for each [`Property`].
    pub(super) properties: u32,
    pub(super) renews: fn(Request<'_>) -> Renewal,
    pub(super) needs_no_room: fn(Request<'_>) -> bool,
    pub(crate) flush: Option<Flush>,
    pub(crate) listed: Option<Listed>,
    pub(crate) target: Option<LockTarget>,
    pub(crate) key_lock: Option<KeyLock>,
    pub(crate) script: Option<ScriptName>,
    pub(crate) store_option: Option<StoreOption>,
    pub(crate) growth: Option<Growth>,
    pub(super) counted: Option<Counted>,
    pub(super) resp2: Resp2,
    pub(super) backing: backing::Backing,
    pub(super) extra: Extra,
    pub(crate) offered: Offered,
    pub(super) judged_as: Option<(&'static str, &'static str)>,
    /// Scripts may not call it. One that blocks they may: it finds something at once, or nothing.
    pub(crate) is_unscriptable: bool,
    /// It may wait a moment for others to share its slot.
    pub is_unhurried: bool,
    /// What subscribers are told of the keys that it changes.
    pub(crate) notification: Notification,
    /// What executes it, if that is a replica.
    pub(crate) function: Option<Function>,
    /// What executes it instead, if it needs a host.
    pub(super) hosted: Option<HostedFunction>,
    /// What `COMMAND` says of it: words such as `denyoom` and `fast`.
    pub(super) flags: words::Flags,
    /// ACL categories that do not follow from the rest.
    pub(super) categories: &'static str,
    /// Hints for proxies.
    pub(super) tips: &'static str,
    pub(super) keys: [Option<KeySpec>; 2],
    /// First Redis version that has the command; `warlock` commands give a Warlock version.
    pub since: &'static str,
    /// What it is about, in the words of Redis.
    pub group: Group,
    /// Cost in O notation.
    pub complexity: &'static str,
    /// One sentence without a full stop.
    pub summary: &'static str,
    /// What may follow the name, as manuals write it; see [`usage`].
    pub usage: &'static str,
    /// Subcommands, when the command is a family of them.
    pub subcommands: &'static [Self],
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
        Self { place, ..command(name, arity, class, None, flags, "module").light() }
    }

    /// Describes a connection command.
    #[must_use]
    pub const fn connection(
        name: &'static str,
        arity: i8,
        flags: &'static str,
        group: &'static str,
    ) -> Self {
        command(name, arity, Class::Connection(ConnectionCommand::Other), None, flags, group)
    }

    /// Whether it or one of its subcommands may name a key.
    pub(crate) const fn may_name_keys(&self) -> bool {
        self.keys[0].is_some() || !self.subcommands.is_empty()
    }

    /// It has this key.
    pub(crate) const fn key(self, flags: &'static str) -> Self {
        self.key_at(1, flags)
    }

    pub(crate) const fn key_at(self, index: i8, flags: &'static str) -> Self {
        self.keys(index, 0, 1, flags)
    }

    /// It has a key every `step` arguments from `first` to `last`. A negative `last` counts from
    /// the end, and 0 means `first`.
    #[must_use]
    pub const fn keys(self, first: i8, last: i8, step: i8, flags: &'static str) -> Self {
        let last = if last == 0 { first } else { last };
        self.keys_in(KeySpec { place: Place::Range { first, last, step }, flags })
    }

    pub(crate) const fn keys_counted(self, index: i8, flags: &'static str) -> Self {
        self.keys_in(KeySpec { place: Place::Counted { index, step: 1 }, flags })
    }

    /// Like [`keys_counted`](Self::keys_counted), with a value behind each key.
    pub(crate) const fn pairs_counted(self, index: i8, flags: &'static str) -> Self {
        self.keys_in(KeySpec { place: Place::Counted { index, step: 2 }, flags })
    }

    pub(crate) const fn keys_behind(self, word: &'static str, flags: &'static str) -> Self {
        self.keys_in(KeySpec { place: Place::Behind(word), flags })
    }

    const fn keys_in(mut self, keys: KeySpec) -> Self {
        let index = if self.keys[0].is_none() { 0 } else { 1 };
        assert!(self.keys[index].is_none(), "keys stand in two places at most");
        self.keys[index] = Some(keys);
        self
    }

    /// Sets the ACL categories that follow from neither the flags nor the group.
    #[must_use]
    pub const fn categories(mut self, categories: &'static str) -> Self {
        self.categories = categories;
        self
    }

    /// Sets the hints for cluster clients and proxies.
    #[must_use]
    pub const fn tips(mut self, tips: &'static str) -> Self {
        self.tips = tips;
        self
    }

    /// Sets [`Self::since`], [`Self::complexity`] and [`Self::summary`].
    #[must_use]
    pub const fn docs(
        mut self,
        since: &'static str,
        complexity: &'static str,
        summary: &'static str,
    ) -> Self {
        (self.since, self.complexity, self.summary) = (since, complexity, summary);
        self
    }

    /// Documents a `HELP` subcommand that exists since this version.
    pub(crate) const fn help_docs(self, since: &'static str) -> Self {
        self.docs(since, "O(1)", "Show helpful text about the different subcommands")
    }

    /// Sets the syntax of the arguments.
    #[must_use]
    pub const fn usage(mut self, usage: &'static str) -> Self {
        self.usage = usage;
        self
    }

    pub(crate) const fn subcommands(mut self, subcommands: &'static [Self]) -> Self {
        self.subcommands = subcommands;
        self
    }

    /// It overwrites its keys without a look at what they hold.
    pub(crate) const fn blind(self) -> Self {
        self.blind_if(|_| true)
    }

    pub(crate) const fn blind_if(mut self, is_blind: fn(Request<'_>) -> bool) -> Self {
        self.is_blind = is_blind;
        self
    }

    /// Marks a command that may be delayed by some milliseconds.
    pub(crate) const fn unhurried(mut self) -> Self {
        self.is_unhurried = true;
        self
    }

    /// It changes a key and replies what that was, if an argument is this option; whatever the
    /// arguments if it is empty.
    pub(crate) const fn returning_value(mut self, option: &'static str) -> Self {
        self.returns_value = Some(option);
        self
    }

    /// It may wait, if an argument is this option; whatever the arguments if that is empty.
    pub(crate) const fn waits(mut self, option: &'static str) -> Self {
        self.bond = Some((Bond::Waits, option));
        self.categories("blocking")
    }

    /// Its client waits while later batches finish its work.
    pub(crate) const fn sweeps(mut self) -> Self {
        self.bond = Some((Bond::Waits, ""));
        self
    }

    /// It changes what its client listens to.
    pub(crate) const fn subscribes(mut self) -> Self {
        self.bond = Some((Bond::Listens, ""));
        self.light()
    }

    /// Keyspace notifications call its changes so, and not by the name of the command.
    pub(crate) const fn notifies(mut self, name: &'static str) -> Self {
        self.notification.name = name;
        self
    }

    /// Like [`notifies`](Self::notifies), with the event class of another group.
    pub(crate) const fn notifies_as(mut self, group: &str, name: &'static str) -> Self {
        self.notification = Notification::of_group(group, name);
        self
    }

    /// It notifies also if an edit leaves the value as it was.
    pub(crate) const fn always_notifies(mut self, name: &'static str) -> Self {
        self.notification.is_certain = true;
        self.notifies(name)
    }

    /// Its changes are no news to subscribers, nor to clients that wait.
    pub(crate) const fn silent(mut self) -> Self {
        self.notification = Notification::NONE;
        self
    }

    /// How `request` makes its client a part of the state, if it does.
    #[must_use]
    #[inline(always)]
    pub fn bond(&self, request: &Request<'_>) -> Option<Bond> {
        let (bond, option) = self.bond?;
        let is_it = |word: &[u8]| word.eq_ignore_ascii_case(option.as_bytes());
        (option.is_empty() || request.args().any(is_it)).then_some(bond)
    }

    /// Whether it changes what its client subscribes to.
    #[must_use]
    pub const fn is_subscription(&self) -> bool {
        matches!(self.bond, Some((Bond::Listens, _)))
    }

    /// Whether `request` changes a key and replies what that was.
    #[must_use]
    pub fn returns_value(&self, request: &Request<'_>) -> bool {
        self.returns_value.is_some_and(|option| {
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

/// A command that changes nothing.
pub(crate) const fn read(
    name: &'static str,
    arity: i8,
    function: Function,
    flags: &'static str,
    group: &'static str,
) -> CommandSpec {
    command(name, arity, Class::Read, Some(function), flags, group)
}

/// A command that may change keys.
pub(crate) const fn write(
    name: &'static str,
    arity: i8,
    function: Function,
    flags: &'static str,
    group: &'static str,
) -> CommandSpec {
    command(name, arity, Class::Write, Some(function), flags, group)
}

/// A write that runs other commands or scripts.
pub(crate) const fn hosted(
    name: &'static str,
    arity: i8,
    function: HostedFunction,
    flags: &'static str,
    group: &'static str,
) -> CommandSpec {
    CommandSpec { hosted: Some(function), ..command(name, arity, Class::Write, None, flags, group) }
}

/// A connection command that the state machine refuses.
pub(crate) const fn reserved(name: &'static str, arity: i8) -> CommandSpec {
    CommandSpec::connection(name, arity, "", "connection")
}

pub(super) const fn command(
    name: &'static str,
    arity: i8,
    class: Class,
    function: Option<Function>,
    flags: &'static str,
    group: &'static str,
) -> CommandSpec {
    let is_fast = matches!(flags.as_bytes(), [.., b'f', b'a', b's', b't']);
    let (flags, group) = (words::Flags::parse(flags), Group::named(group.as_bytes()));
    CommandSpec {
        name,
        arity,
        class,
        function,
        hosted: None,
        place: 0,
        cost: cost::Cost::new(is_fast),
        returns_value: None,
        is_blind: |_| false,
        bond: None,
        wrapper: None,
        properties: 0,
        renews: |_| Renewal::Never,
        needs_no_room: |_| false,
        flush: None,
        listed: None,
        target: None,
        key_lock: None,
        script: None,
        store_option: None,
        growth: None,
        counted: None,
        resp2: Resp2::Same,
        backing: backing::Backing::of(class, group),
        extra: Extra::None,
        offered: Offered::Discarded,
        judged_as: None,
        is_unscriptable: flags.contain(Flag::NoScript) && !flags.contain(Flag::Blocking),
        is_unhurried: false,
        notification: Notification::of_group(group.name(), name),
        flags,
        categories: "",
        tips: "",
        keys: [None; 2],
        since: "",
        group,
        complexity: "",
        summary: "",
        usage: "",
        subcommands: &[],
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
