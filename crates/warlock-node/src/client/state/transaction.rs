//! The commands that a connection queues between `MULTI` and `EXEC`, and the keys it watches.

use std::mem;
use std::sync::Arc;

use warlock_errors::split_reply;
use warlock_errors::texts::EXEC_REFUSED;
use warlock_resp::{Protocol, Request};
use warlock_store::entry::ConnectionId;
use warlock_store::{
    Class, CommandSpec, ConnectionCommand, Glimpse, Renewal, Stop, Transaction, parse_database,
};

use super::agenda::{Agenda, Queued, Share, Task};
use crate::client::limits::QUEUED_HERE_MAX;
use crate::scheduler::Demand;

const OPEN: &str = "commands are queued only after MULTI";
const ABORTED: &str = "EXECABORT Transaction discarded because of previous errors.";
const TOO_LONG: &str = "ERR the transaction is longer than client.request_bytes_max";
const TOO_MANY: &str = "ERR a transaction has at most 1000 commands about the connection or the \
                        server: send fewer at once";
const SEALED: &str = "ERR Command not allowed inside a transaction after a change of the user or \
                      the protocol: send AUTH or HELLO before MULTI";
const SERVES_FIRST: &str = "ERR Command not allowed inside a transaction: a write could serve a \
                            blocked client before CLIENT KILL or UNBLOCK reaches it. Send these \
                            before MULTI";

/// The transaction of one connection.
#[derive(Debug, Default)]
pub(crate) struct TransactionState {
    /// The watched keys and the queued commands.
    next: Transaction,
    agenda: Agenda,
    open: Option<Open>,
    /// Why the function of a connection command is being called.
    pub(crate) occasion: Occasion,
    /// The database that the transaction in the log selects if it is executed.
    selects: Option<u8>,
    /// How many `WATCH` commands it has sent to the log.
    registrations: u64,
    /// The out-of-memory error of a command that was answered with `QUEUED`. `EXEC` replies with
    /// it.
    withheld_error: Option<String>,
    /// The error of a command that may pass when it is sent again.
    transient_error: Option<String>,
}

/// Why the function of a connection command is called.
#[derive(Clone, Debug, Default)]
pub(crate) enum Occasion {
    /// The client has sent the command by itself.
    #[default]
    Alone,
    /// It is being queued, and only its act is wanted. It must have no effect.
    Queued,
    /// Its transaction was executed, and has found this at its place.
    Executed(Option<Arc<Glimpse>>),
}

/// A transaction between `MULTI` and `EXEC`.
#[derive(Clone, Copy, Debug, Default)]
struct Open {
    /// The database of the next queued command.
    database: u8,
    /// A command was refused, so `EXEC` will abort.
    is_doomed: bool,
    /// Whether a refused command is missing from the queued ones.
    is_incomplete: bool,
    effect: Effect,
    /// A queued command on data is no renewal of a lease.
    exceeds_renewals: bool,
    /// It takes no more commands for the log.
    is_sealed: bool,
    /// A queued command cannot run beside the log.
    needs_log: bool,
    /// How many queued commands the log answers.
    replies: usize,
    /// The protocol of the next reply, if a queued command has chosen one.
    protocol: Option<Protocol>,
    /// That of the queued commands.
    demand: Demand,
}

/// What the queued commands may do to blocked clients.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Effect {
    #[default]
    None,
    /// They may serve them, within the step.
    Writes,
    /// They may close or unblock them, after the step.
    EndsWaits,
}

impl Effect {
    /// Refuses to have both effects: what a client is served would be lost with its connection.
    fn add(&mut self, effect: Self) -> Result<(), &'static str> {
        if *self != Self::None && *self != effect {
            return Err(SERVES_FIRST);
        }
        *self = effect;
        Ok(())
    }
}

impl TransactionState {
    pub(crate) fn begin(&mut self, database: u8) {
        self.open = Some(Open { database, ..Open::default() });
    }

    /// Watches keys through the log. Returns the content of the directive.
    pub(crate) fn register<'k>(
        &mut self,
        connection: ConnectionId,
        database: u8,
        keys: impl Iterator<Item = &'k [u8]>,
        slot: u64,
    ) -> Vec<u8> {
        self.registrations += 1;
        self.next.register((connection, self.registrations), database, keys, slot)
    }

    /// The log has not confirmed a `WATCH`. Its keys stay watched, for a client that goes on.
    pub(crate) fn note_failed_watch(&mut self) {
        self.next.distrust_registrations();
    }

    /// Queues a command for the log, unless the transaction would exceed `length_max` bytes.
    ///
    /// # Errors
    /// The error reply.
    pub(crate) fn queue(
        &mut self,
        spec: &CommandSpec,
        request: Request<'_>,
        length_max: usize,
    ) -> Result<(), &'static str> {
        self.check_length(request, length_max)?;
        let open = self.open.as_mut().expect(OPEN);
        if open.is_sealed {
            return Err(SEALED);
        }
        match spec.class_of(&request) {
            // As in Redis, an invalid index is reported only when the command is executed.
            Class::Connection(ConnectionCommand::Select) => {
                open.database = parse_database(&request[1]).unwrap_or(open.database);
            }
            Class::Write if spec.is_subscription() => self.agenda.push(open.replies, Task::Confirm),
            Class::Write if !spec.only_reads(&request) => open.effect.add(Effect::Writes)?,
            Class::Write | Class::Read | Class::Connection(_) => {}
        }
        if !open.exceeds_renewals && !matches!(spec.class, Class::Connection(_)) {
            open.exceeds_renewals = spec.renewal(&request) != Renewal::Only;
        }
        open.replies += 1;
        self.next.push(open.database, &request);
        Ok(())
    }

    /// Queues a command that the node runs itself, within the same limit.
    ///
    /// # Errors
    /// The error reply.
    pub(crate) fn queue_here(
        &mut self,
        request: Request<'_>,
        (share, stop): (Share, Stop<'_>),
        length_max: usize,
    ) -> Result<(), &'static str> {
        if self.agenda.commands() >= QUEUED_HERE_MAX {
            return Err(TOO_MANY);
        }
        let open = self.open.as_mut().expect(OPEN);
        if let Stop::Speak(protocol) = stop {
            open.protocol = Some(protocol);
        }
        self.next.push_stop(stop);
        let (place, queued) = (open.replies, Queued::new(request, open.database, share));
        // An act may be much longer than its request, so the stop counts too.
        self.check_length(request, length_max)?;
        self.agenda.push(place, Task::Run(Box::new(queued)));
        Ok(())
    }

    fn check_length(&self, request: Request<'_>, length_max: usize) -> Result<(), &'static str> {
        let length = self.queued_bytes() + request.args().map(<[u8]>::len).sum::<usize>();
        if length > length_max { Err(TOO_LONG) } else { Ok(()) }
    }

    /// Admits a command that may end the waits of other clients, unless the transaction writes.
    ///
    /// # Errors
    /// The error reply.
    pub(crate) fn admit_end_of_waits(&mut self) -> Result<(), &'static str> {
        self.open.as_mut().expect(OPEN).effect.add(Effect::EndsWaits)
    }

    /// Records that a queued command may change which keys are tracked.
    pub(crate) const fn note_tracking(&mut self) {
        self.agenda.note_tracking();
    }

    /// Records the hashes of the keys that the next command reads, if that may matter.
    pub(crate) fn note_read(&mut self, keys: impl FnOnce() -> Vec<u64>) {
        if let Some(open) = self.open.as_ref().filter(|_| self.agenda.concerns_tracking()) {
            self.agenda.push(open.replies, Task::Track(keys()));
        }
    }

    /// Records that a queued command may change the user or the protocol without the log knowing.
    /// Nothing that the log does may follow it.
    pub(crate) const fn seal(&mut self) {
        if let Some(open) = &mut self.open {
            open.is_sealed = true;
        }
    }

    /// Leaves the open transaction to the log, unless its next command `suits` a compound read.
    pub(crate) fn note_suitability(&mut self, suits: impl FnOnce() -> bool) {
        if let Some(open) = &mut self.open {
            open.needs_log = open.needs_log || self.next.watched_count() > 0 || !suits();
        }
    }

    /// Adds the demand of a command to that of the open transaction.
    pub(crate) fn note_demand(&mut self, demand: Demand) {
        self.open.iter_mut().for_each(|open| open.demand.add(demand));
    }

    pub(crate) fn demand(&self) -> Demand {
        self.open
            .map(|open| Demand { length: self.next.length(), ..open.demand })
            .unwrap_or_default()
    }

    /// Whether `EXEC` would only send the open transaction to the log, and nothing that is there
    /// now could change how. The connection has selected `database`.
    pub(crate) fn is_plain(&self, database: u8) -> bool {
        self.open.is_some_and(|it| it.replies > 0 && !it.is_doomed && it.database == database)
            && self.agenda.is_empty()
            && self.next.watched_count() == 0
    }

    /// Records that a request was refused, which dooms an open transaction, and returns the error
    /// reply. A refused `EXEC` still ends the transaction.
    pub(crate) fn note_refusal(&mut self, is_exec: bool, text: String) -> String {
        if is_exec {
            self.discard();
            let reason = text.strip_prefix("ERR ").unwrap_or(&text);
            return format!("{EXEC_REFUSED}{reason}");
        }
        if let Some(open) = &mut self.open {
            (open.is_doomed, open.is_incomplete) = (true, true);
            if is_transient(&text) {
                self.transient_error = Some(text.clone());
            }
        }
        text
    }

    /// Records that the last queued command is refused for lack of memory, which dooms the
    /// transaction.
    pub(crate) fn note_out_of_memory(&mut self, withheld_error: Option<String>) {
        self.open.as_mut().expect(OPEN).is_doomed = true;
        self.withheld_error = self.withheld_error.take().or(withheld_error);
    }

    /// Ends the transaction like [`end`](Self::end), for `SESSION.ONCE`. A doomed transaction may
    /// repeat an executed one. If the log `checks_refused` ones, it therefore goes there, but only
    /// to find its reply.
    ///
    /// # Errors
    /// The error reply.
    pub(crate) fn end_once(
        &mut self,
        database: u8,
        checks_refused: bool,
    ) -> Result<(Transaction, Agenda, Demand), String> {
        if let Some(error) = self.transient_error.take() {
            self.discard();
            return Err(error);
        }
        if let Some(open) = self.open.as_mut().filter(|open| open.is_doomed && checks_refused) {
            open.is_doomed = false;
            if open.is_incomplete {
                (self.next, open.demand) = Default::default();
            }
            let error = self.withheld_error.take();
            self.next.push_stop(Stop::Refuse(error.as_deref().unwrap_or(ABORTED).as_bytes()));
        }
        self.end(database)
    }

    /// Ends the transaction of a connection that has selected `database`. Returns it with its
    /// agenda and its demand.
    ///
    /// # Errors
    /// The error reply.
    pub(crate) fn end(&mut self, database: u8) -> Result<(Transaction, Agenda, Demand), String> {
        let demand = self.demand();
        let open = self.open.take().ok_or("ERR EXEC without MULTI")?;
        let (transaction, agenda) = (mem::take(&mut self.next), mem::take(&mut self.agenda));
        self.transient_error = None;
        if open.is_doomed {
            return Err(self.withheld_error.take().unwrap_or_else(|| ABORTED.to_owned()));
        }
        self.selects = Some(open.database).filter(|it| *it != database);
        Ok((transaction, agenda, demand))
    }

    /// Takes a reply from the log. Returns the database to select if it completes an `EXEC`.
    pub(crate) fn selected_by(&mut self, reply: &[u8]) -> Option<u8> {
        self.selects.take().filter(|_| reply.starts_with(b"*") && !reply.starts_with(b"*-"))
    }

    /// Forgets the watched keys and the queued commands.
    pub(crate) fn discard(&mut self) {
        *self = Self { registrations: self.registrations, ..Self::default() };
    }

    /// The open transaction, if it may run beside the log.
    pub(crate) fn as_read(&self) -> Option<&Transaction> {
        let open = self.open.as_ref()?;
        let is_read = open.replies > 0 && !open.needs_log && !open.is_doomed;
        (is_read && self.agenda.is_empty()).then_some(&self.next)
    }

    pub(crate) const fn is_open(&self) -> bool {
        self.open.is_some()
    }

    /// The database of the next queued command, if a transaction is open.
    pub(crate) fn database(&self) -> Option<u8> {
        self.open.as_ref().map(|open| open.database)
    }

    /// The protocol of the next queued command, if an earlier one has chosen it.
    pub(crate) fn protocol(&self) -> Option<Protocol> {
        self.open?.protocol
    }

    pub(crate) fn is_sealed(&self) -> bool {
        self.open.is_some_and(|open| open.is_sealed)
    }

    /// Whether it renews leases, and does nothing else with data.
    pub(crate) fn only_renews(&self) -> bool {
        self.open.is_some_and(|open| open.effect == Effect::Writes && !open.exceeds_renewals)
    }

    pub(crate) fn has_writes(&self) -> bool {
        self.open.is_some_and(|open| open.effect == Effect::Writes)
    }

    /// Whether it has commands that the node runs itself, or subscriptions.
    pub(crate) fn has_agenda(&self) -> bool {
        !self.agenda.is_empty()
    }

    /// Whether the database of the next command depends on a transaction in the log.
    pub(crate) const fn awaits_database(&self) -> bool {
        self.selects.is_some()
    }

    /// The number of queued commands and their bytes, if a transaction is open.
    pub(crate) fn queued(&self) -> Option<(usize, usize)> {
        self.open.as_ref().map(|open| (open.replies + self.agenda.commands(), self.queued_bytes()))
    }

    /// The number of watched keys.
    pub(crate) const fn watched(&self) -> usize {
        self.next.watched_count()
    }

    pub(crate) fn queued_bytes(&self) -> usize {
        self.next.length() + self.agenda.bytes()
    }
}

/// Whether an error tells the client to send the same request again.
pub(crate) fn is_transient(error: &str) -> bool {
    matches!(split_reply(error).0, "LOADING" | "CLUSTERDOWN")
}
