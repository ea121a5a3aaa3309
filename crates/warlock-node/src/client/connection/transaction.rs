//! What a connection gathers between `MULTI` and `EXEC`, and the keys that it watches.

use warlock_resp::{ReplyWriter, Request};
use warlock_store::{Bond, Class, CommandSpec, ConnectionCommand, Transaction, parse_database};

use crate::client::connection::state::Session;
use crate::client::worker::Turn;

/// Transactions of one connection.
#[derive(Debug, Default)]
pub(crate) struct Transactions {
    /// What was watched, with what is to be executed.
    next: Transaction,
    open: Option<Open>,
    /// The database that a transaction in the log selects, if it is executed.
    selects: Option<u8>,
}

/// A transaction that `EXEC` has not ended.
#[derive(Clone, Copy, Debug)]
struct Open {
    /// Of the next command.
    database: u8,
    /// A command was refused, so that none is executed.
    is_spoilt: bool,
    /// One of the commands may change data.
    has_writes: bool,
}

impl Session {
    /// Whether commands are gathered instead of executed.
    pub(crate) const fn has_transaction(&self) -> bool {
        self.transactions.open.is_some()
    }

    /// Whether what was gathered may change data.
    pub(crate) fn has_gathered_writes(&self) -> bool {
        self.transactions.open.is_some_and(|open| open.has_writes)
    }

    /// Bytes of what was gathered.
    pub(crate) fn queued_bytes(&self) -> usize {
        self.transactions.next.length()
    }

    /// A command was refused; gives what its client is told. `EXEC` ends the transaction even so.
    pub(crate) fn note_refusal(&mut self, spec: Option<&CommandSpec>, text: String) -> String {
        if spec.is_some_and(|it| it.class == Class::Connection(ConnectionCommand::Exec)) {
            self.forget_transaction();
            let reason = text.strip_prefix("ERR ").unwrap_or(&text);
            return format!("EXECABORT Transaction discarded because of: {reason}");
        }
        if let Some(open) = &mut self.transactions.open {
            open.is_spoilt = true;
        }
        text
    }

    /// What `EXEC` is to have executed.
    ///
    /// # Errors
    /// The text of the error reply, without the leading `-`.
    pub(crate) fn end_transaction(&mut self) -> Result<Transaction, &'static str> {
        let open = self.transactions.open.take().ok_or("ERR EXEC without MULTI")?;
        let transaction = std::mem::take(&mut self.transactions.next);
        if open.is_spoilt {
            return Err("EXECABORT Transaction discarded because of previous errors.");
        }
        self.transactions.selects = Some(open.database).filter(|it| *it != self.database);
        Ok(transaction)
    }

    /// Whether the transaction in the log decides which database the next command is for.
    pub(crate) const fn awaits_database(&self) -> bool {
        self.transactions.selects.is_some()
    }

    /// Takes note of the reply to a command in the log, which may have been `EXEC`.
    pub(crate) fn note_executed(&mut self, reply: &[u8]) {
        let is_executed = reply.starts_with(b"*") && !reply.starts_with(b"*-");
        if let Some(database) = self.transactions.selects.take().filter(|_| is_executed) {
            self.database = database;
        }
    }

    /// Forgets what was watched and gathered.
    pub(crate) fn forget_transaction(&mut self) {
        self.transactions = Transactions::default();
    }
}

/// Adds a command to the transaction.
pub(crate) fn gather(
    session: &mut Session,
    spec: &'static CommandSpec,
    request: Request<'_>,
    turn: &Turn,
    reply: &mut ReplyWriter<'_>,
) {
    let Some(open) = &mut session.transactions.open else { return };
    let refusal = match spec.class_of(&request) {
        Class::Connection(ConnectionCommand::Multi) => {
            return reply.error("ERR MULTI calls can not be nested");
        }
        Class::Connection(ConnectionCommand::Watch) => {
            return reply.error("ERR WATCH inside MULTI is not allowed");
        }
        Class::Connection(ConnectionCommand::Select) => {
            // What is wrong with it is told when it is executed, as in Redis.
            open.database = parse_database(&request[1]).unwrap_or(open.database);
            None
        }
        Class::Connection(
            ConnectionCommand::Ping | ConnectionCommand::Echo | ConnectionCommand::Unwatch,
        ) => None,
        Class::Connection(_) => Some(NOT_ALLOWED),
        Class::Write if spec.bond(&request) == Some(Bond::Listens) => Some(NOT_ALLOWED),
        Class::Read => None,
        Class::Write => {
            open.has_writes = true;
            None
        }
    };
    let length: usize = request.args().map(<[u8]>::len).sum();
    let most = turn.front.limits.request.request_length;
    let is_long = session.transactions.next.length() + length > most;
    let too_long = "ERR the transaction is longer than client.request_bytes_max";
    if let Some(text) = refusal.or(Some(too_long).filter(|_| is_long)) {
        open.is_spoilt = true;
        return reply.error(text);
    }
    session.transactions.next.push(open.database, &request);
    reply.simple("QUEUED");
}

/// Runs a command about transactions outside of one, or `DISCARD`.
pub(crate) fn run(
    session: &mut Session,
    turn: &Turn,
    command: ConnectionCommand,
    request: Request<'_>,
    reply: &mut ReplyWriter<'_>,
) {
    let database = session.database;
    if command == ConnectionCommand::Multi {
        session.transactions.open = Some(Open { database, is_spoilt: false, has_writes: false });
    } else if command == ConnectionCommand::Watch {
        // What is in the state now, a read behind this command sees as well.
        let slot = turn.shared.store.next_slot();
        let keys = request.args().skip(1);
        keys.for_each(|key| session.transactions.next.watch(database, key, slot));
    } else if command == ConnectionCommand::Discard && !session.has_transaction() {
        return reply.error("ERR DISCARD without MULTI");
    } else {
        session.forget_transaction();
    }
    reply.simple("OK");
}

const NOT_ALLOWED: &str = "ERR Command not allowed inside a transaction";
