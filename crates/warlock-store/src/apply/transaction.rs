//! Commands that take effect together: nobody sees some of them without the others.
//!
//! A client may watch keys before it reads them, and have its commands executed only if nobody has
//! touched them since. The log decides that: the state remembers, for a fixed number of groups of
//! keys, the last slot that touched one of them. So a conflict is never missed, also by a node that
//! was not there when the client began to watch, and now and then one is seen that is none.

use warlock_resp::{ReplyWriter, Request, RequestSpans, decimal, mutant};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::apply::applier::Applier;
use crate::base::limits::{DATABASES, TOUCHED_GROUPS, TRANSACTION_WORK_MAX};
use crate::base::placement::ODD;
use crate::commands::table::{Class, ConnectionCommand, lookup};
use crate::commands::{OVERFULL, Step};
use crate::keyspace::prefetch;
use crate::keyspace::scope::{Budget, Scope};
use crate::log::entry::{self, Entries, Head, Kind};

/// A transaction as it goes into the log: an entry of [`Kind::Transaction`].
#[derive(Clone, Debug, Default)]
pub struct Transaction {
    commands: Vec<u8>,
    count: usize,
    /// Database, slot and key of what was watched.
    watched: Vec<Vec<u8>>,
}

impl Transaction {
    /// Has the transaction fail if `key` was touched in `slot` or later.
    pub fn watch(&mut self, db: u8, key: &[u8], slot: u64) {
        self.watched.push([&[db], &slot.to_le_bytes()[..], key].concat());
    }

    /// Adds a command, to be executed in database `db`.
    pub fn push(&mut self, db: u8, request: &Request<'_>) {
        entry::encode(Head::command(db), request.args(), &mut self.commands);
        self.count += 1;
    }

    /// Whether there is nothing to execute and nothing to check.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.count == 0 && self.watched.is_empty()
    }

    /// What it takes in the log, in bytes.
    #[must_use]
    pub fn length(&self) -> usize {
        self.commands.len() + self.watched.iter().map(Vec::len).sum::<usize>()
    }

    /// The words of the entry.
    pub fn words(&self) -> impl ExactSizeIterator<Item = &[u8]> {
        let words = [NAME, &self.commands[..]].into_iter();
        words.chain(self.watched.iter().map(Vec::as_slice)).collect::<Vec<_>>().into_iter()
    }
}

const NAME: &[u8] = b"EXEC";

impl Applier {
    /// Executes a transaction: its words are those of [`Transaction::words`].
    #[expect(clippy::disallowed_methods, reason = "they decide only what reads reply")]
    pub(crate) fn transact(
        &mut self,
        seed: u64,
        request: &Request<'_>,
        reply: &mut ReplyWriter<'_>,
    ) {
        let bytes = request.arg(1).unwrap_or_default();
        let Some(commands) = commands(bytes) else {
            return reply.error("ERR the transaction was damaged on its way into the log");
        };
        let mut scope = self.scope_with(seed);
        let is_touched = request.args().skip(2).any(|watched| scope.is_touched(watched));
        if is_touched && !mutant!(ConflictMissed) {
            return reply.null_array();
        }
        let position = reply.position();
        reply.array(commands.len());
        let Some((_, first, bytes)) = commands.first() else { return };
        scope.begin_changes();
        scope.budget = Budget::of(TRANSACTION_WORK_MAX);
        let mut step = Step::new(&mut scope, first.request(bytes), reply);
        // What a backing Redis has done cannot be taken back.
        let has_redis = step.scope.shared.redis.is_some();
        let protocol = step.scope.state().caller.map_or(step.reply.protocol(), |it| it.protocol);
        for (index, (db, spans, bytes)) in (1..).zip(&commands) {
            if has_redis && step.scope.state().passing.run.is_empty() {
                let rest = (Entries::new(bytes), !step.reply.is_for_nobody());
                step.scope.send_ahead([rest].into_iter(), Some(protocol));
            }
            step.request = spans.request(bytes);
            step.scope.select(usize::from(*db));
            // Who leaves reads out, as nobody waits for them, makes the same choices.
            step.scope.seed = seed ^ ODD.wrapping_mul(index).rotate_left(u64::BITS / 2);
            step.reply.begin_part();
            let lacks_memory = lookup(step.request.name()).is_some_and(|it| step.lacks_memory(it));
            if lacks_memory && !has_redis && !mutant!(HalfTransaction) {
                step.scope.undo_changes();
                step.reply.take_back_to(position);
                return step.reply.error(OVERFULL);
            }
            execute(&mut step);
            if step.scope.is_exhausted() && !has_redis {
                step.scope.undo_changes();
                step.reply.take_back_to(position);
                return step.reply.error(TOO_MUCH_TOGETHER);
            }
            // All replies are one to the client. What is for nobody has no room at all.
            step.reply_max = step.reply_max.saturating_sub(step.reply.length()).max(1);
        }
        step.scope.end_changes();
    }
}

const TOO_MUCH_TOGETHER: &str = "ERR the transaction would work on too many elements, and hold up \
                                 everybody: it was not executed";

/// The number of a database.
///
/// # Errors
/// The text of the error reply, without the leading `-`.
pub fn parse_database(text: &[u8]) -> Result<u8, &'static str> {
    let index = decimal::parse(text).and_then(|index| i32::try_from(index).ok());
    let index = index.ok_or("ERR value is not an integer or out of range")?;
    let index = u8::try_from(index).ok().filter(|index| usize::from(*index) < DATABASES);
    index.ok_or("ERR DB index is out of range")
}

/// The commands of a transaction: of each the database, its words, and the bytes that these are in.
/// `None` if no front end wrote that.
fn commands(bytes: &[u8]) -> Option<Vec<(u8, RequestSpans, &[u8])>> {
    let (mut entries, mut all) = (Entries::new(bytes), Vec::new());
    loop {
        let (mut spans, entry) = (RequestSpans::default(), entries.rest());
        let Some(next) = entries.next(&mut spans) else { return Some(all) };
        match next.ok()?.0.kind {
            Kind::Command(db) if usize::from(db) < DATABASES => all.push((db, spans, entry)),
            Kind::Command(_) | Kind::Transaction | Kind::Directive => return None,
        }
    }
}

fn execute(step: &mut Step<'_, '_, '_>) {
    let spec = match step.scope.shared.check_decided(&step.request) {
        Ok(spec) => spec,
        Err(text) => return step.reply.error(&text),
    };
    match spec.class {
        Class::Read | Class::Write => step.run(spec),
        Class::Connection(command) => answer_here(step, command),
    }
}

/// Answers one of the few commands about the connection that a transaction or a script may have.
pub(crate) fn answer_here(step: &mut Step<'_, '_, '_>, command: ConnectionCommand) {
    match (command, step.request.arg(1)) {
        (ConnectionCommand::Select, Some(text)) => match parse_database(text) {
            Ok(db) => {
                step.scope.select(db.into());
                step.reply.simple("OK");
            }
            Err(text) => step.reply.error(text),
        },
        (ConnectionCommand::Unwatch, _) => step.reply.simple("OK"),
        (ConnectionCommand::Ping, None) => step.reply.simple("PONG"),
        (ConnectionCommand::Ping | ConnectionCommand::Echo, Some(text)) => step.reply.bulk(text),
        _ => step.reply.error("ERR command is not allowed in a transaction"),
    }
}

impl Scope<'_> {
    /// Whether a watched key was touched since; `watched` is what [`Transaction::watch`] wrote.
    fn is_touched(&mut self, watched: &[u8]) -> bool {
        let parts = watched.split_first().and_then(|(db, rest)| {
            let (slot, key) = rest.split_first_chunk()?;
            Some((usize::from(*db), u64::from_le_bytes(*slot), key))
        });
        let Some((db, slot, key)) = parts.filter(|(db, ..)| *db < DATABASES) else { return true };
        self.select(db);
        let key = self.hasher.key(key);
        self.touched_since(key, slot)
    }
}

/// When keys were touched last, by groups of them.
#[derive(Clone, Debug)]
pub(crate) struct Touched {
    slots: Box<[u64]>,
    /// When all of them were.
    all: u64,
    /// A sum over the groups, so that it costs no look at the others.
    digest: u64,
}

impl Default for Touched {
    fn default() -> Self {
        Self { slots: vec![0; TOUCHED_GROUPS].into_boxed_slice(), all: 0, digest: 0 }
    }
}

impl Touched {
    /// A key with this hash is touched in `slot`.
    pub(crate) fn note(&mut self, table: usize, hash: u64, slot: u64) {
        let group = group(table, hash);
        let last = std::mem::replace(&mut self.slots[group], slot);
        if last != slot {
            let digest = self.digest.wrapping_sub(weight(group, last));
            self.digest = digest.wrapping_add(weight(group, slot));
        }
    }

    pub(crate) fn prefetch(&self, table: usize, hash: u64) {
        prefetch::one(&self.slots[group(table, hash)]);
    }

    pub(crate) const fn note_all(&mut self, slot: u64) {
        self.all = slot;
    }

    /// Whether a key with this hash may have been touched in `slot` or later.
    pub(crate) fn since(&self, table: usize, hash: u64, slot: u64) -> bool {
        self.slots[group(table, hash)].max(self.all) >= slot
    }

    pub(crate) fn digest(&self) -> u64 {
        xxh3_64_with_seed(&self.digest.to_le_bytes(), self.all)
    }

    /// The groups that were ever touched, each with its slot, and at the end when all were.
    pub(crate) fn to_list(&self) -> Vec<u64> {
        let groups = self.slots.iter().enumerate().filter(|(_, slot)| **slot > 0);
        let groups = groups.flat_map(|(group, slot)| [group as u64, *slot]);
        groups.chain([self.all]).collect()
    }

    /// What [`to_list`](Self::to_list) gave; `None` if it did not.
    pub(crate) fn from_list(list: &[u64]) -> Option<Self> {
        let (all, groups) = list.split_last()?;
        let mut touched = Self { all: *all, ..Self::default() };
        for pair in groups.chunks(2) {
            let [group, slot] = *pair else { return None };
            let group = usize::try_from(group).ok()?;
            *touched.slots.get_mut(group).filter(|known| **known == 0)? = slot;
            touched.digest = touched.digest.wrapping_add(weight(group, slot));
        }
        Some(touched)
    }
}

fn group(table: usize, hash: u64) -> usize {
    let mixed = hash ^ (table as u64).wrapping_mul(ODD);
    usize::try_from(mixed % TOUCHED_GROUPS as u64).expect("below the number of groups")
}

/// What a group adds to the digest: nothing before it was touched.
const fn weight(group: usize, slot: u64) -> u64 {
    let mixed = slot.wrapping_mul(ODD ^ ((group as u64) << 1));
    mixed ^ (mixed >> (u64::BITS / 2))
}
