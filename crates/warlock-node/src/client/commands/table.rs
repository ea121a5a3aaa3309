//! Looks a request up among the store's data commands and the node's connection commands.
//!
//! The state machine never sees the rows here, so adding one cannot change what a log entry does.

use std::sync::LazyLock;

use warlock_resp::{ReplyWriter, Request};
use warlock_store::{Args, Bond, COMMANDS, Class, CommandSpec, Flag, Group, Property, Reader};

use super::call::{Call, Next, NodeView};
use super::row::{Kind, Needs, Row};
use super::transactions::{EXEC_ONCE, is_exec_once};
use super::{ROWS, passes};
use crate::client::state::ConnectionState;
use crate::client::state::transaction::Occasion;
use crate::client::worker::Turn;

/// The command that a request names.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Command {
    /// The command, or the family of a subcommand.
    pub(crate) spec: &'static CommandSpec,
    /// The row of a connection command or subcommand.
    row: Option<&'static Row>,
}

/// Where a request is executed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Route {
    /// By the state machine of every node.
    Log,
    /// On this node's copy of the data.
    Read,
    /// By the function of its row.
    Here(Needs),
}

/// What is at stake if a request is judged by users that are out of date (A2).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Sensitivity {
    /// It reads or changes data.
    Data,
    /// It changes the node or the cluster, or shows what other clients store.
    Admin,
    /// It checks a password.
    Login,
    /// It describes the node or sets up the connection.
    Diagnostic,
    /// It has no effect, or only on commands that are judged later.
    None,
}

const NOT_ALLOWED: &str = "ERR Command not allowed inside a transaction";
const NEEDS_ALL_REPLIES: &str = "ERR Command not allowed inside a transaction: the reply to EXEC \
                                 has one element for each command. Send CLIENT REPLY before MULTI";
const NO_STEP: &str = "ERR Command not allowed inside a transaction: it cannot take effect \
                       together with other commands. Send it by itself";

/// Finds the command of a request and checks its arity, or returns the error reply.
#[inline(always)]
pub(crate) fn look_up(request: Request<'_>, store: &Reader) -> Result<Command, String> {
    let in_store = store.check(&request);
    if !in_store.as_ref().is_ok_and(|spec| is_on_data(spec.class_of(&request)))
        && let Some(family) = TABLE.family(request.name())
    {
        family.spec.check(&request)?;
        let name = family.spec.specific(&request).unwrap_or(&family.spec).name;
        if let Some(row) = family.rows.iter().find(|row| row.spec.name == name) {
            return Ok(Command { spec: &family.spec, row: Some(row) });
        }
    }
    in_store.map(|spec| Command { spec, row: is_exec_once(spec, request).then_some(&EXEC_ONCE) })
}

/// The command called `name`, in any case.
pub(crate) fn find(name: &[u8]) -> Option<&'static CommandSpec> {
    TABLE.family(name).map(|family| &family.spec).or_else(|| warlock_store::lookup(name))
}

pub(crate) fn is_connection_command(request: Request<'_>) -> bool {
    find(request.name()).is_some_and(|spec| !is_on_data(spec.class_of(&request)))
}

/// All commands of a node, in the order in which `COMMAND` lists them.
#[must_use]
pub fn command_table() -> &'static [CommandSpec] {
    &TABLE.all
}

impl Command {
    /// Calls the function of a connection command, which appends its reply to `out`. A reply that
    /// exceeds the memory budget is taken back, so a function with an effect must not have a long
    /// one.
    pub(crate) fn call(
        self,
        request: Request<'_>,
        state: &mut ConnectionState,
        out: &mut Vec<u8>,
        turn: &mut Turn,
    ) -> Next {
        let row = self.row.expect("only connection commands run here");
        // A reply such as that of `ECHO` takes over the memory of its request.
        let repeated = request.arg(1).map_or(0, <[u8]>::len);
        let room = turn.memory.reply_limit(&state.login, turn.now).saturating_add(repeated);
        let Turn { front, shared, now, conditions, subscribers, batcher, .. } = turn;
        let (now, is_loading) = (*now, conditions.is_loading());
        let glimpse = match &state.transaction.occasion {
            Occasion::Executed(glimpse) => glimpse.clone(),
            Occasion::Alone | Occasion::Queued => None,
        };
        let mut call = Call {
            args: Args::new(request, if row.spec.name.contains('|') { 2 } else { 1 }),
            reply: ReplyWriter::new(out, state.protocol),
            connection: state,
            node: NodeView { front, shared, now, is_loading, glimpse: glimpse.as_deref() },
            subscribers,
            batcher,
            request,
            spec: self.spec,
        };
        call.reply.limit(room);
        let next = (row.function)(&mut call).unwrap_or_else(|error| {
            call.reply.error(&error.text(row.spec.name));
            Next::Continue
        });
        if !call.reply.is_cut() && call.reply.length() <= room {
            return next;
        }
        let length = call.reply.volume().max(call.reply.length()).max(room.saturating_add(1));
        call.reply.take_back();
        Next::AwaitRoom(length - repeated)
    }

    /// The name of a connection command or subcommand, or of a data command.
    pub(crate) fn name(self) -> &'static str {
        self.row.map_or(self.spec.name, |row| row.spec.name)
    }

    #[inline(always)]
    pub(crate) fn route(self, request: Request<'_>) -> Route {
        match self.row {
            Some(row) if (row.has_needs)(request) => Route::Here(row.needs),
            Some(_) => Route::Here(Needs::Nothing),
            // A read that may block or subscribe registers its client in the state machine.
            None => match self.spec.class_of(&request) {
                Class::Read if self.spec.bond(&request).is_none() => Route::Read,
                Class::Read | Class::Write | Class::Connection(_) => Route::Log,
            },
        }
    }

    pub(crate) const fn is_on_data(self) -> bool {
        self.row.is_none()
    }

    pub(crate) fn sensitivity(self, request: Request<'_>) -> Sensitivity {
        let Some(Row { spec, .. }) = self.row else { return Sensitivity::Data };
        let logs_in = |word: &[u8]| word.eq_ignore_ascii_case(b"AUTH") || passes::is_option(word);
        let is_admin = || spec.has_flag(Flag::Admin) || self.spec.group == Group::Warlock;
        match () {
            () if self.is(Kind::OnData) => Sensitivity::Data,
            () if self.is(Kind::Preparatory) => Sensitivity::None,
            () if self.is(Kind::Login) => Sensitivity::Login,
            () if self.is(Kind::Greeting) && request.args().any(logs_in) => Sensitivity::Login,
            () if is_admin() && !self.is(Kind::Diagnostic) => Sensitivity::Admin,
            () => Sensitivity::Diagnostic,
        }
    }

    /// Whether it is left for `EXEC` while a transaction is open.
    pub(crate) fn is_queued(self) -> bool {
        self.row.is_none_or(|row| !row.is_never_queued && row.needs != Needs::Transaction)
    }

    pub(crate) fn is_never_queued(self) -> bool {
        self.row.is_some_and(|row| row.is_never_queued)
    }

    /// Whether it may run while earlier commands are in the log.
    pub(crate) fn is_immediate(self) -> bool {
        self.row.is_some_and(|row| row.is_immediate)
    }

    /// Whether it is a connection command of this kind.
    pub(crate) fn is(self, kind: Kind) -> bool {
        self.row.is_some_and(|row| row.has_kind(kind))
    }

    /// Whether a transaction includes its [act](super::Next::Act).
    pub(crate) fn acts(self) -> bool {
        self.row.is_some_and(|row| row.acts)
    }

    /// Why it cannot be part of a transaction, as the error reply.
    pub(crate) fn refusal_in_transaction(self) -> Option<&'static str> {
        let row = self.row?;
        match () {
            () if row.spec.has(Property::Migrates) => Some(NO_STEP),
            () if row.spec.has_flag(Flag::NoMulti) => Some(NOT_ALLOWED),
            () if self.is(Kind::Muting) => Some(NEEDS_ALL_REPLIES),
            () if self.is(Kind::Queueable) => None,
            () => {
                (self.spec.group == Group::Warlock || row.needs == Needs::Host).then_some(NO_STEP)
            }
        }
    }

    pub(crate) fn runs_while_loading(self) -> bool {
        self.row.is_some_and(|row| row.spec.has_flag(Flag::Loading))
    }

    /// Whether a RESP2 connection that is subscribed may send the request.
    pub(crate) fn suits_subscribers(self, request: Request<'_>) -> bool {
        self.row.is_some_and(|row| row.suits_subscribers)
            || self.spec.bond(&request) == Some(Bond::Listens)
    }
}

static TABLE: LazyLock<Table> = LazyLock::new(Table::build);

struct Table {
    /// The commands that have a row, or a subcommand with one.
    families: Vec<Family>,
    all: Vec<CommandSpec>,
}

struct Family {
    spec: CommandSpec,
    /// The rows of the command and of its subcommands.
    rows: Vec<&'static Row>,
}

impl Table {
    /// Joins the rows into families, and appends the data commands. A data command such as `MEMORY`
    /// may have connection subcommands.
    fn build() -> Self {
        let rows = || ROWS.iter().copied().flatten();
        let own = rows().filter(|row| !row.spec.name.contains('|')).enumerate();
        let own = own.map(|(place, row)| row.spec.registered(place));
        let on_data = COMMANDS.iter().copied().filter(|spec| is_on_data(spec.class));
        let mut table = Self { families: Vec::new(), all: Vec::new() };
        for mut spec in own.chain(on_data) {
            let is_member = |row: &&Row| row.spec.name.split('|').next() == Some(spec.name);
            let rows: Vec<&Row> = rows().filter(is_member).collect();
            if !rows.is_empty() {
                let own = rows.iter().map(|row| row.spec).filter(|it| it.name != spec.name);
                let on_data = spec.subcommands.iter().copied().filter(|it| is_on_data(it.class));
                let subcommands = Vec::leak(own.chain(on_data).collect());
                subcommands.iter_mut().for_each(|it| it.group = spec.group);
                spec.subcommands = subcommands;
                table.families.push(Family { spec, rows });
            }
            table.all.push(spec);
        }
        table
    }

    fn family(&self, name: &[u8]) -> Option<&Family> {
        self.families.iter().find(|it| it.spec.name.as_bytes().eq_ignore_ascii_case(name))
    }
}

const fn is_on_data(class: Class) -> bool {
    !matches!(class, Class::Connection(_))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_subcommands(table: &[CommandSpec]) -> Vec<&CommandSpec> {
        table.iter().flat_map(|spec| [spec].into_iter().chain(spec.subcommands)).collect()
    }

    #[test]
    fn every_row_is_listed_once_and_documented() {
        let listed = with_subcommands(command_table());
        for Row { spec, .. } in ROWS.iter().copied().flatten() {
            let name = spec.name;
            let count = listed.iter().filter(|it| it.name == name).count();
            assert_eq!(count, 1, "{name}: the name is taken, or its family has no row");
            assert_eq!(name, name.to_ascii_lowercase());
            let docs = [spec.docs.since, spec.docs.complexity, spec.docs.summary];
            assert!(!docs.contains(&"") && !spec.docs.summary.ends_with('.'), "{name}: see docs()");
            if find(name.as_bytes()).is_none_or(|it| it.subcommands.is_empty()) {
                let usage = warlock_store::usage::parse(spec.docs.usage);
                let arguments: usize = usage.iter().map(|it| it.length_min()).sum();
                let least = usize::from(spec.arity.unsigned_abs());
                assert_eq!(name.split('|').count() + arguments, least, "{name}: arity or usage");
            }
        }
    }

    #[test]
    fn a_connection_command_has_the_properties_that_the_store_declares() {
        assert!(find(b"exec").unwrap().has(Property::ExecutesTransaction));
        assert!(find(b"quit").unwrap().has(Property::Quits));
        assert!(!find(b"reset").unwrap().has(Property::Quits));
    }

    #[test]
    fn every_name_that_the_store_reserves_has_a_row_unless_it_is_withdrawn() {
        let listed = with_subcommands(command_table());
        let reserved = with_subcommands(COMMANDS).into_iter().map(|spec| spec.name);
        let missing = reserved.filter(|name| listed.iter().all(|it| it.name != *name));
        assert_eq!(Vec::from_iter(missing), ["warlock|drain"]);
    }
}
