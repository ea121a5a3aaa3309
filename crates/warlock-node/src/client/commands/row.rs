//! The row that declares a connection command: its description, its function and when it may run.

use warlock_resp::Request;
use warlock_store::{CommandSpec, Flag, Property, Row as SpecRow};

use super::call::{Call, DONE, Outcome};

/// The function of a connection command.
pub(super) type Function = fn(&mut Call<'_>) -> Outcome;

/// A connection command or subcommand.
#[derive(Clone, Copy, Debug)]
pub(super) struct Row {
    pub(super) spec: CommandSpec,
    pub(super) function: Function,
    pub(super) needs: Needs,
    /// Whether a request has these needs; otherwise it has none.
    pub(super) has_needs: fn(Request<'_>) -> bool,
    pub(super) is_never_queued: bool,
    pub(super) is_immediate: bool,
    pub(super) acts: bool,
    pub(super) suits_subscribers: bool,
    /// One bit for each [`Kind`].
    kinds: u16,
}

/// What other parts of the front end need to know of a connection command.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Kind {
    /// It reads or changes data.
    OnData,
    /// It has no effect, or only on commands that are judged later.
    Preparatory,
    /// Its arguments are a password, or a user and a password.
    Login,
    /// It chooses a protocol, and its options may log in.
    Greeting,
    /// It is administrative, but an operator needs it on a node without a master.
    Diagnostic,
    /// `warlock-admin` needs it to show why a closed node waits, and to have it join.
    Joining,
    /// It is refused until the bootstrap policy is in force, which would undo a change.
    AfterBootstrap,
    /// A transaction may have it, unlike the other subcommands of `WARLOCK`.
    Queueable,
    /// It switches replies off or on.
    Muting,
    /// It may close or unblock other clients.
    EndingWaits,
    /// It switches the tracking of keys on or off.
    Tracking,
    /// It decides whether the keys of the next command are tracked.
    Caching,
    /// It shows the numbers of keys.
    Counting,
    /// It changes settings.
    Configuring,
}

/// What a connection command needs besides its connection and this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Needs {
    Nothing,
    /// A local state as fresh as that of a read. If no master confirms it, the command still runs.
    FreshState,
    /// The same, but it does not wait on a node that is not ready: an operator must not be held up.
    FreshStateIfReady,
    /// Proof that linearizable reads work. Without it the command fails with `-CLUSTERDOWN`.
    Quorum,
    /// The host: the function returns [`Next::Operate`](super::Next::Operate).
    Host,
    /// The followers: the function returns [`Next::AwaitReplicas`](super::Next::AwaitReplicas).
    Replicas,
    /// The log and another server: the function returns [`Next::Migrate`](super::Next::Migrate).
    Target,
    /// The queued commands: the function returns [`Next::Execute`](super::Next::Execute).
    Transaction,
    /// The log: the function returns [`Next::Execute`](super::Next::Execute) for its own arguments.
    Commit,
}

impl Needs {
    /// Whether `CLIENT LIST` shows such a command as the last one of its connection.
    pub(crate) const fn is_listed(self) -> bool {
        matches!(self, Self::Nothing | Self::FreshState | Self::FreshStateIfReady)
    }
}

/// A command. The flag `admin` puts it into the ACL categories `admin` and `dangerous`.
pub(super) const fn command(
    name: &'static str,
    arity: i8,
    function: Function,
    flags: &'static str,
    group: &'static str,
) -> Row {
    let row = SpecRow::connection(name, arity, flags, group);
    Row {
        spec: if row.0.has_flag(Flag::Admin) { row.categories("admin dangerous").0 } else { row.0 },
        function,
        needs: Needs::Nothing,
        has_needs: |_| true,
        is_never_queued: false,
        is_immediate: false,
        acts: false,
        suits_subscribers: false,
        kinds: 0,
    }
}

/// A command that consists of subcommands.
pub(super) const fn family(name: &'static str, flags: &'static str, group: &'static str) -> Row {
    command(name, -2, reply_help, flags, group)
}

/// A subcommand, named `family|name`. It has the group of its family.
pub(super) const fn subcommand(
    name: &'static str,
    arity: i8,
    function: Function,
    flags: &'static str,
) -> Row {
    command(name, arity, function, flags, "connection")
}

/// The `HELP` subcommand of a family, which lists the summaries of its rows.
pub(super) const fn help(name: &'static str, since: &'static str) -> Row {
    let summary = "Show helpful text about the different subcommands";
    subcommand(name, 2, reply_help, "loading stale").docs(since, "O(1)", summary)
}

pub(super) fn reply_help(call: &mut Call<'_>) -> Outcome {
    warlock_store::help_reply(call.spec, &mut call.reply);
    DONE
}

impl Row {
    /// Sets the version that introduced the command, its complexity and its summary.
    pub(super) const fn docs(
        self,
        since: &'static str,
        complexity: &'static str,
        summary: &'static str,
    ) -> Self {
        Self { spec: SpecRow(self.spec).docs(since, complexity, summary).0, ..self }
    }

    /// Sets the syntax of the arguments, as in a manual.
    pub(super) const fn usage(self, usage: &'static str) -> Self {
        Self { spec: SpecRow(self.spec).usage(usage).0, ..self }
    }

    /// Sets the ACL categories that follow from neither the flags nor the group.
    pub(super) const fn categories(self, categories: &'static str) -> Self {
        Self { spec: SpecRow(self.spec).categories(categories).0, ..self }
    }

    /// Sets the hints for cluster clients and proxies.
    pub(super) const fn tips(self, tips: &'static str) -> Self {
        Self { spec: SpecRow(self.spec).tips(tips).0, ..self }
    }

    /// Declares that all arguments are keys, with these flags.
    pub(super) const fn keys(self, flags: &'static str) -> Self {
        Self { spec: SpecRow(self.spec).keys(1, -1, 1, flags).0, ..self }
    }

    /// Declares that the word at `place` is a key, with these flags.
    pub(super) const fn key(self, place: i8, flags: &'static str) -> Self {
        Self { spec: SpecRow(self.spec).keys(place, 0, 1, flags).0, ..self }
    }

    pub(super) const fn with(self, property: Property) -> Self {
        Self { spec: SpecRow(self.spec).with(property).0, ..self }
    }

    pub(super) const fn kind(self, kind: Kind) -> Self {
        Self { kinds: self.kinds | (1 << kind as u16), ..self }
    }

    pub(super) const fn has_kind(&self, kind: Kind) -> bool {
        self.kinds & (1 << kind as u16) != 0
    }

    pub(super) const fn needs(self, needs: Needs) -> Self {
        Self { needs, ..self }
    }

    /// Declares needs that only some requests have.
    pub(super) const fn needs_if(self, needs: Needs, has_needs: fn(Request<'_>) -> bool) -> Self {
        Self { needs, has_needs, ..self }
    }

    /// Lets the function run at once between `MULTI` and `EXEC`.
    pub(super) const fn never_queued(self) -> Self {
        Self { is_never_queued: true, ..self }
    }

    /// Lets the function run while earlier commands are in the log. It must only reply, or change
    /// what later requests depend on. Its reply waits for theirs.
    pub(super) const fn immediate(self) -> Self {
        Self { is_immediate: true, ..self }
    }

    /// Declares that the function may return an act, which a transaction then includes. For that it
    /// is also called [when it is queued](Call::is_being_queued).
    pub(super) const fn acts(self) -> Self {
        Self { acts: true, ..self }
    }

    /// Allows the command on a RESP2 connection that is subscribed.
    pub(super) const fn for_subscribers(self) -> Self {
        Self { suits_subscribers: true, ..self }
    }
}
