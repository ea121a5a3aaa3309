//! The commands with which a client library runs a critical section: `LOCK.COMMIT`, and what the
//! library must know of other commands.

use std::collections::BTreeSet;

use warlock_resp::{Request, decimal};
use warlock_store::{
    COMMANDS as DATA_COMMANDS, Class, CommandError, CommandSpec, Feature, Flag, Reader, Serial,
    Stop, Transaction, parse_serial_with_gaps,
};

use super::call::{Call, DONE, Next, Outcome};
use super::row::{Kind, Needs, Row, command};
use super::table::is_connection_command;
use crate::client::state::agenda::Agenda;
use crate::scheduler::Demand;

#[rustfmt::skip]
pub(super) const COMMANDS: &[Row] = &[
    command("lock.commit", -6, commit, "noscript no_multi", "lock")
        .categories("write").kind(Kind::OnData).needs(Needs::Commit)
        .docs("0.7.0", "That of the writes", "Execute all writes or none, and release a lock")
        .usage("session-id serial lowest name token [<WRITE | READ> count word [word ...] ...]"),
    command("lock.getkeys", -2, get_keys, "noscript loading stale fast", "lock")
        .kind(Kind::Preparatory).immediate()
        .docs("0.7.0", "O(N) for N arguments", "Get the keys of a command; nil stands for all")
        .usage("command [arg [arg ...]]"),
    command("lock.readcommands", 1, read_commands, "noscript loading stale fast", "lock")
        .kind(Kind::Preparatory).immediate()
        .docs("0.7.0", "O(N) for N commands", "List the commands that only read"),
];

/// The index of the first `WRITE` or `READ` in a `LOCK.COMMIT`.
const FIRST_COMMAND: usize = 6;

const USAGE: &str = "ERR syntax error: LOCK.COMMIT session-id serial lowest name token, and then \
                     WRITE or READ, the number of words and the words of each command";
const NOT_ON_DATA: &str = "ERR a section can write only with a command on data, or a script";
const WRITES_READ_KEY: &str = "ERR a section under a semaphore cannot write a key that it has \
                               read, because another holder may have changed it: take the lock \
                               exclusively, or leave the read to the command that writes";

/// A parsed `LOCK.COMMIT`.
pub(crate) struct Commit<'r> {
    request: Request<'r>,
    serial: Serial,
    writes: Vec<Request<'r>>,
    reads: Vec<Request<'r>>,
}

impl<'r> Commit<'r> {
    /// # Errors
    /// The request is malformed, or the cluster lacks the feature.
    pub(crate) fn parse(request: Request<'r>, store: &Reader) -> Result<Self, CommandError> {
        if !store.has(Feature::LockProtocol) {
            let (needed, present) =
                (Feature::LockProtocol.since().number(), store.feature_version());
            return Err(format!(
                "ERR 'lock.commit' needs feature version {needed}, and the cluster is at \
                 {present}: see `warlock-admin upgrade status`"
            )
            .into());
        }
        let serial = parse_serial_with_gaps(request, b"0")?;
        let mut commit = Self { request, serial, writes: Vec::new(), reads: Vec::new() };
        let mut rest = request.skip(FIRST_COMMAND);
        while !rest.is_empty() {
            let count =
                rest.arg(1).and_then(decimal::parse).and_then(|it| usize::try_from(it).ok());
            let end = count.filter(|it| (1..=rest.len() - 2).contains(it)).ok_or(USAGE)? + 2;
            match rest.name() {
                word if word.eq_ignore_ascii_case(b"WRITE") => {
                    commit.writes.push(rest.part(2..end));
                }
                word if word.eq_ignore_ascii_case(b"READ") => commit.reads.push(rest.part(2..end)),
                _ => return Err(USAGE.into()),
            }
            rest = rest.skip(end);
        }
        Ok(commit)
    }

    /// The resources that the commit's log entry needs.
    pub(crate) fn demand(&self, store: &Reader) -> Demand {
        const ARGUMENT_HEAD: usize = 16;
        const STOPS: usize = 512;
        let length: usize = self.request.args().map(|word| word.len() + ARGUMENT_HEAD).sum();
        let mut demand = Demand::of_length(length + STOPS, false);
        for write in &self.writes {
            store.check(write).into_iter().for_each(|spec| demand.add(Demand::of(spec, *write)));
        }
        demand
    }

    /// Builds the log entry of the commit. A write that the node refuses does not enter the log, as
    /// it may hold a password.
    fn transaction(&self, database: u8, store: &Reader) -> Transaction {
        let (mut transaction, mut refusal) = (Transaction::default(), Vec::new());
        match self.first_refusal(store) {
            Some((position, error)) => {
                refusal = [&position.to_le_bytes(), error.as_bytes()].concat();
            }
            None => self.writes.iter().for_each(|write| transaction.push(database, write)),
        }
        transaction.push_words(database, &[b"LOCK.RELEASE", &self.request[4], &self.request[5]]);
        transaction.push_stop(Stop::Commit(&refusal));
        transaction.execute_once(self.serial);
        transaction
    }

    /// The position of the first write that cannot be executed whatever the data, and its error.
    fn first_refusal(&self, store: &Reader) -> Option<(u64, String)> {
        // A script that declares no key may access any.
        let keys_of = |request: Request<'r>| {
            let is_script = store.lookup(request.name()).is_some_and(CommandSpec::runs_script);
            keys_of(request, store).filter(|keys| !(is_script && keys.is_empty()))
        };
        let read = self.reads.iter().map(|read| keys_of(*read)).collect::<Option<Vec<_>>>();
        let read = read.map(|keys| BTreeSet::from_iter(keys.into_iter().flatten()));
        let was_read = |write| match (&read, keys_of(write)) {
            (Some(read), Some(keys)) => keys.iter().any(|key| read.contains(key)),
            (Some(read), None) => !read.is_empty(),
            (None, keys) => keys.is_none_or(|keys| !keys.is_empty()),
        };
        (1..).zip(&self.writes).find_map(|(position, write)| {
            let wrapped = store.lookup(write.name()).and_then(|it| it.all_wrapped(write).last());
            let error = match store.check(write) {
                _ if is_connection_command(wrapped.unwrap_or(*write)) => NOT_ON_DATA.to_owned(),
                Ok(_) if !self.reads.is_empty() && was_read(*write) => WRITES_READ_KEY.to_owned(),
                Ok(_) => return None,
                Err(error) => error,
            };
            Some((position, error))
        })
    }
}

fn commit(call: &mut Call<'_>) -> Outcome {
    let store = &call.node.shared.store;
    let commit = Commit::parse(call.request, store)?;
    let transaction = commit.transaction(call.connection.database, store);
    Ok(Next::Execute { transaction, agenda: Agenda::default(), demand: commit.demand(store) })
}

fn get_keys(call: &mut Call<'_>) -> Outcome {
    match keys_of(call.request.skip(1), &call.node.shared.store) {
        Some(keys) => {
            call.reply.array(keys.len());
            keys.into_iter().for_each(|key| call.reply.bulk(key));
        }
        None => call.reply.null(),
    }
    DONE
}

/// The keys of a request; `None` stands for all. An unknown command has none.
fn keys_of<'r>(request: Request<'r>, store: &Reader) -> Option<Vec<&'r [u8]>> {
    store.lookup(request.name()).map_or(Some(Vec::new()), |spec| spec.keys_concerned(&request))
}

fn read_commands(call: &mut Call<'_>) -> Outcome {
    let names = Vec::from_iter(DATA_COMMANDS.iter().filter(|it| only_reads(it)).map(|it| it.name));
    call.reply.array(names.len());
    names.into_iter().for_each(|name| call.reply.bulk(name.as_bytes()));
    DONE
}

/// Whether no request for a command changes data.
fn only_reads(spec: &CommandSpec) -> bool {
    match spec.subcommands {
        [] => spec.class == Class::Read || (spec.runs_script() && spec.has_flag(Flag::ReadOnly)),
        all => all.iter().all(only_reads),
    }
}
