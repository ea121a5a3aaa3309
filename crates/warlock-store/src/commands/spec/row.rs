//! All that a row of the command table can declare.
//!
//! A row begins with [`read`], [`write()`] or [`hosted`]. `commands/tutorial.rs` has examples.

use warlock_keyspace::keyspace::notification::Notification;
use warlock_resp::Request;

use super::{
    Answer, Bond, ChangeSign, Class, CommandSpec, ConnectionCommand, Counted, Docs, Execution,
    Extra, Flag, Flush, Group, Growth, KeyLock, KeySpec, Listed, LockTarget, NameRange, Offered,
    Place, Property, Renewal, Resp2, Rewrite, Rights, Routing, ScriptName, StoreOption, Wrapper,
    backing, cost, words,
};
use crate::commands::step::{Function, HostedFunction};

/// Builds a [`CommandSpec`].
#[derive(Clone, Copy, Debug)]
pub struct Row(pub CommandSpec);

/// The commands that these rows declare.
macro_rules! rows {
    ($($row:expr),* $(,)?) => { &[$($row.0),*] };
}
pub(crate) use rows;

/// A command that changes nothing.
pub(crate) const fn read(
    name: &'static str,
    arity: i8,
    function: Function,
    flags: &'static str,
    group: &'static str,
) -> Row {
    command(name, arity, Class::Read, Some(function), flags, group)
}

/// A command that may change keys.
pub(crate) const fn write(
    name: &'static str,
    arity: i8,
    function: Function,
    flags: &'static str,
    group: &'static str,
) -> Row {
    command(name, arity, Class::Write, Some(function), flags, group)
}

/// A write that runs other commands or scripts.
pub(crate) const fn hosted(
    name: &'static str,
    arity: i8,
    function: HostedFunction,
    flags: &'static str,
    group: &'static str,
) -> Row {
    let mut row = command(name, arity, Class::Write, None, flags, group);
    row.0.execution.hosted = Some(function);
    row
}

/// A connection command that the state machine refuses.
pub(crate) const fn reserved(name: &'static str, arity: i8) -> Row {
    Row::connection(name, arity, "", "connection")
}

pub(crate) const fn command(
    name: &'static str,
    arity: i8,
    class: Class,
    function: Option<Function>,
    flags: &'static str,
    group: &'static str,
) -> Row {
    let is_fast = matches!(flags.as_bytes(), [.., b'f', b'a', b's', b't']);
    let (flags, group) = (words::Flags::parse(flags), Group::named(group.as_bytes()));
    Row(CommandSpec {
        name,
        arity,
        class,
        place: 0,
        wrapper: None,
        properties: 0,
        flags,
        keys: [None; 2],
        group,
        subcommands: &[],
        routing: Routing {
            cost: cost::Cost::new(is_fast),
            returns_value: None,
            is_blind: |_| false,
            bond: None,
            renews: |_| Renewal::Never,
            flush: None,
            listed: None,
            target: None,
            script: None,
            growth: None,
            is_unhurried: false,
        },
        rights: Rights {
            store_option: None,
            extra: Extra::None,
            judged_as: None,
            is_unscriptable: flags.contain(Flag::NoScript) && !flags.contain(Flag::Blocking),
            categories: "",
        },
        execution: Execution {
            function,
            hosted: None,
            needs_no_room: |_| false,
            key_lock: None,
            counted: None,
            resp2: Resp2::Same,
            backing: backing::Backing::PLAIN,
            offered: Offered::Discarded,
            notification: Notification::of_group(group.name(), name),
        },
        docs: Docs { tips: "", since: "", complexity: "", summary: "", usage: "" },
    })
}

/// Arguments and properties.
impl Row {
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
        let index = if self.0.keys[0].is_none() { 0 } else { 1 };
        assert!(self.0.keys[index].is_none(), "keys stand in two places at most");
        self.0.keys[index] = Some(keys);
        self
    }

    pub(crate) const fn subcommands(mut self, subcommands: &'static [CommandSpec]) -> Self {
        self.0.subcommands = subcommands;
        self
    }

    pub(crate) const fn wraps(mut self, wrapper: Wrapper) -> Self {
        self.0.wrapper = Some(wrapper);
        self
    }

    /// Declares a property.
    #[must_use]
    pub const fn with(mut self, property: Property) -> Self {
        self.0.properties |= 1 << property as u32;
        self
    }
}

/// Routing.
impl Row {
    /// It takes little longer than its words are long, though Redis does not call it fast.
    pub(crate) const fn light(self) -> Self {
        self.heavy_from(usize::MAX)
    }

    /// It may take long though Redis calls it fast.
    pub(crate) const fn heavy(self) -> Self {
        self.heavy_from(0)
    }

    /// It is light only with fewer words than this: one of the others is a number of elements.
    pub(crate) const fn heavy_from(mut self, words: usize) -> Self {
        self.0.routing.cost.heavy_from = words;
        self
    }

    /// It is light if the word at `PLACE` has fewer than `BYTES` bytes or digits.
    pub(crate) const fn light_below<const PLACE: usize, const BYTES: usize>(self) -> Self {
        self.heavy_if(|request| request.arg(PLACE).is_some_and(|word| word.len() >= BYTES))
    }

    /// It is heavy only if its request passes this test.
    pub(crate) const fn heavy_if(mut self, test: fn(Request<'_>) -> bool) -> Self {
        self.0.routing.cost.heavy_if = Some(test);
        self.light()
    }

    /// It changes a key and replies what that was, if an argument is this option; whatever the
    /// arguments if it is empty.
    pub(crate) const fn returning_value(mut self, option: &'static str) -> Self {
        self.0.routing.returns_value = Some(option);
        self
    }

    /// It may wait, if an argument is this option; whatever the arguments if that is empty.
    pub(crate) const fn waits(mut self, option: &'static str) -> Self {
        self.0.routing.bond = Some((Bond::Waits, option));
        self.categories("blocking")
    }

    /// Its client waits while later batches finish its work.
    pub(crate) const fn sweeps(mut self) -> Self {
        self.0.routing.bond = Some((Bond::Waits, ""));
        self
    }

    /// It changes what its client listens to.
    pub(crate) const fn subscribes(mut self) -> Self {
        self.0.routing.bond = Some((Bond::Listens, ""));
        self.light()
    }

    /// Declares which requests renew a lease. The function also gets malformed ones.
    pub(crate) const fn renews(mut self, renews: fn(Request<'_>) -> Renewal) -> Self {
        self.0.routing.renews = renews;
        self
    }

    /// Marks a command that may be delayed by some milliseconds.
    pub(crate) const fn unhurried(mut self) -> Self {
        self.0.routing.is_unhurried = true;
        self
    }

    pub(crate) const fn lists(mut self, listed: Listed) -> Self {
        self.0.routing.listed = Some(listed);
        self
    }

    pub(crate) const fn targets(mut self, target: LockTarget) -> Self {
        self.0.routing.target = Some(target);
        self
    }

    pub(crate) const fn runs(mut self, script: ScriptName) -> Self {
        self.0.routing.script = Some(script);
        self
    }

    pub(crate) const fn flushes(mut self, flush: Flush) -> Self {
        self.0.routing.flush = Some(flush);
        self.with(Property::Audited)
    }

    /// Overrides the growth that follows from its group.
    pub(crate) const fn grows(mut self, growth: Growth) -> Self {
        self.0.routing.growth = Some(growth);
        self
    }

    /// It overwrites its keys without a look at what they hold.
    pub(crate) const fn blind(self) -> Self {
        self.blind_if(|_| true)
    }

    pub(crate) const fn blind_if(mut self, is_blind: fn(Request<'_>) -> bool) -> Self {
        self.0.routing.is_blind = is_blind;
        self
    }
}

/// Rights.
impl Row {
    pub(crate) const fn requires(mut self, extra: Extra) -> Self {
        self.0.rights.extra = extra;
        self
    }

    /// ACL rules go by other categories than `COMMAND` shows: with `added`, and without `removed`.
    pub(crate) const fn judged_as(mut self, added: &'static str, removed: &'static str) -> Self {
        self.0.rights.judged_as = Some((added, removed));
        self
    }

    /// Sets the ACL categories that follow from neither the flags nor the group.
    #[must_use]
    pub const fn categories(mut self, categories: &'static str) -> Self {
        self.0.rights.categories = categories;
        self
    }

    pub(crate) const fn stores(mut self, store_option: StoreOption) -> Self {
        self.0.rights.store_option = Some(store_option);
        self
    }
}

/// Execution.
impl Row {
    /// Exempts some requests from the flag `denyoom`.
    pub(crate) const fn needs_no_room_if(mut self, needs_no_room: fn(Request<'_>) -> bool) -> Self {
        self.0.execution.needs_no_room = needs_no_room;
        self
    }

    pub(crate) const fn locks_key(mut self, key_lock: KeyLock) -> Self {
        self.0.execution.key_lock = Some(key_lock);
        self
    }

    /// Overrides the counting that follows from its class and keys.
    pub(crate) const fn counts(mut self, counted: Counted) -> Self {
        self.0.execution.counted = Some(counted);
        self
    }

    pub(crate) const fn in_resp2(mut self, resp2: Resp2) -> Self {
        self.0.execution.resp2 = resp2;
        self
    }

    pub(crate) const fn offered(mut self, offered: Offered) -> Self {
        self.0.execution.offered = offered;
        self
    }

    /// Keyspace notifications call its changes so, and not by the name of the command.
    pub(crate) const fn notifies(mut self, name: &'static str) -> Self {
        self.0.execution.notification.name = name;
        self
    }

    /// Like [`notifies`](Self::notifies), with the event class of another group.
    pub(crate) const fn notifies_as(mut self, group: &str, name: &'static str) -> Self {
        self.0.execution.notification = Notification::of_group(group, name);
        self
    }

    /// It notifies also if an edit leaves the value as it was.
    pub(crate) const fn always_notifies(mut self, name: &'static str) -> Self {
        self.0.execution.notification.is_certain = true;
        self.notifies(name)
    }

    /// Its changes are no news to subscribers, nor to clients that wait.
    pub(crate) const fn silent(mut self) -> Self {
        self.0.execution.notification = Notification::NONE;
        self
    }

    pub(crate) const fn rewrites(mut self, rewrite: Rewrite) -> Self {
        self.0.execution.backing.rewrite = rewrite;
        self
    }

    pub(crate) const fn answers(mut self, answer: Answer) -> Self {
        self.0.execution.backing.answer = answer;
        self
    }

    pub(crate) const fn change_sign(mut self, change_sign: ChangeSign) -> Self {
        self.0.execution.backing.change_sign = change_sign;
        self
    }

    pub(crate) const fn name_range(mut self, name_range: NameRange) -> Self {
        self.0.execution.backing.name_range = Some(name_range);
        self
    }
}

/// Documentation.
impl Row {
    /// Sets the version that has introduced it, its complexity and its summary.
    #[must_use]
    pub const fn docs(
        mut self,
        since: &'static str,
        complexity: &'static str,
        summary: &'static str,
    ) -> Self {
        (self.0.docs.since, self.0.docs.complexity, self.0.docs.summary) =
            (since, complexity, summary);
        self
    }

    /// Documents a `HELP` subcommand that exists since this version.
    pub(crate) const fn help_docs(self, since: &'static str) -> Self {
        self.docs(since, "O(1)", "Show helpful text about the different subcommands")
    }

    /// Sets the syntax of the arguments.
    #[must_use]
    pub const fn usage(mut self, usage: &'static str) -> Self {
        self.0.docs.usage = usage;
        self
    }

    /// Sets the hints for cluster clients and proxies.
    #[must_use]
    pub const fn tips(mut self, tips: &'static str) -> Self {
        self.0.docs.tips = tips;
        self
    }
}
