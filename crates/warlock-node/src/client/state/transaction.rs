//! The commands that a connection queues between `MULTI` and `EXEC`, and the keys it watches.

use std::mem;

use warlock_resp::Request;
use warlock_store::entry::ConnectionId;
use warlock_store::{Bond, Class, CommandSpec, ConnectionCommand, Transaction, parse_database};

/// The transaction of one connection.
#[derive(Debug, Default)]
pub(crate) struct TransactionState {
    /// The watched keys and the queued commands.
    next: Transaction,
    open: Option<Open>,
    /// The database that the transaction in the log selects if it is executed.
    selects: Option<u8>,
    /// How many `WATCH` commands it has sent to the log.
    registrations: u64,
}

/// A transaction between `MULTI` and `EXEC`.
#[derive(Clone, Copy, Debug, Default)]
struct Open {
    /// The database of the next queued command.
    database: u8,
    /// A command was refused, so `EXEC` will abort.
    is_doomed: bool,
    has_writes: bool,
    commands: usize,
    /// Bytes of the values that the queued commands may visit.
    value_bytes: usize,
}

impl TransactionState {
    pub(crate) fn begin(&mut self, database: u8) {
        self.open = Some(Open { database, ..Open::default() });
    }

    /// Watches a key for changes from `slot` on.
    pub(crate) fn watch(&mut self, database: u8, key: &[u8], slot: u64) {
        self.next.watch(database, key, slot);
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

    /// Queues a command, unless the transaction would exceed `length_max` bytes.
    ///
    /// # Errors
    /// The error reply. The transaction is doomed then.
    pub(crate) fn queue(
        &mut self,
        spec: &CommandSpec,
        request: Request<'_>,
        length_max: usize,
    ) -> Result<(), &'static str> {
        const NOT_ALLOWED: &str = "ERR Command not allowed inside a transaction";
        let open = self.open.as_mut().expect("commands are queued only after MULTI");
        let mut refusal = None;
        match spec.class_of(&request) {
            Class::Connection(ConnectionCommand::Other) => refusal = Some(NOT_ALLOWED),
            // As in Redis, an invalid index is reported only when the command is executed.
            Class::Connection(ConnectionCommand::Select) => {
                open.database = parse_database(&request[1]).unwrap_or(open.database);
            }
            Class::Write if spec.bond(&request) == Some(Bond::Listens) => {
                refusal = Some(NOT_ALLOWED);
            }
            Class::Write => open.has_writes |= !spec.only_reads(&request),
            Class::Read | Class::Connection(_) => {}
        }
        if self.next.length() + request.args().map(<[u8]>::len).sum::<usize>() > length_max {
            refusal.get_or_insert("ERR the transaction is longer than client.request_bytes_max");
        }
        if let Some(text) = refusal {
            open.is_doomed = true;
            return Err(text);
        }
        open.commands += 1;
        self.next.push(open.database, &request);
        Ok(())
    }

    /// Adds to the bytes of values that the open transaction may visit.
    pub(crate) const fn note_values(&mut self, bytes: usize) {
        if let Some(open) = &mut self.open {
            open.value_bytes = open.value_bytes.saturating_add(bytes);
        }
    }

    /// Records that a request was refused, which dooms an open transaction, and returns the error
    /// reply. A refused `EXEC` still ends the transaction.
    pub(crate) fn note_refusal(&mut self, spec: Option<&CommandSpec>, text: String) -> String {
        if spec.is_some_and(|spec| spec.name == "exec") {
            self.discard();
            let reason = text.strip_prefix("ERR ").unwrap_or(&text);
            return format!("EXECABORT Transaction discarded because of: {reason}");
        }
        if let Some(open) = &mut self.open {
            open.is_doomed = true;
        }
        text
    }

    /// Ends the transaction of a connection that has selected `database`. Returns it with the bytes
    /// of the values that it may visit.
    ///
    /// # Errors
    /// The error reply.
    pub(crate) fn end(&mut self, database: u8) -> Result<(Transaction, usize), &'static str> {
        let open = self.open.take().ok_or("ERR EXEC without MULTI")?;
        let transaction = mem::take(&mut self.next);
        if open.is_doomed {
            return Err("EXECABORT Transaction discarded because of previous errors.");
        }
        self.selects = Some(open.database).filter(|it| *it != database);
        Ok((transaction, open.value_bytes))
    }

    /// Takes a reply from the log. Returns the database to select if it completes an `EXEC`.
    pub(crate) fn selected_by(&mut self, reply: &[u8]) -> Option<u8> {
        self.selects.take().filter(|_| reply.starts_with(b"*") && !reply.starts_with(b"*-"))
    }

    /// Forgets the watched keys and the queued commands.
    pub(crate) fn discard(&mut self) {
        *self = Self { registrations: self.registrations, ..Self::default() };
    }

    pub(crate) const fn is_open(&self) -> bool {
        self.open.is_some()
    }

    /// The database of the next queued command, if a transaction is open.
    pub(crate) fn database(&self) -> Option<u8> {
        self.open.map(|open| open.database)
    }

    pub(crate) fn has_writes(&self) -> bool {
        self.open.is_some_and(|open| open.has_writes)
    }

    /// Whether the database of the next command depends on a transaction in the log.
    pub(crate) const fn awaits_database(&self) -> bool {
        self.selects.is_some()
    }

    /// The number of queued commands and their bytes, if a transaction is open.
    pub(crate) fn queued(&self) -> Option<(usize, usize)> {
        self.open.as_ref().map(|open| (open.commands, self.queued_bytes()))
    }

    /// The number of watched keys.
    pub(crate) const fn watched(&self) -> usize {
        self.next.watched_count()
    }

    pub(crate) fn queued_bytes(&self) -> usize {
        self.next.length()
    }
}
