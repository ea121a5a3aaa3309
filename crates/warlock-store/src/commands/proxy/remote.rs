//! All that the code outside the store can ask of a backing Redis.

use warlock_data::base::limits::DATABASES;
use warlock_data::log::entry::{Entries, Kind};
use warlock_data::storage::redis::exchange::Exchange;
use warlock_keyspace::keyspace::counts::Lookups;
use warlock_keyspace::keyspace::scope::Scope;
use warlock_keyspace::keyspace::settings::ModuleCommands;
use warlock_keyspace::keyspace::shared::Shared;
use warlock_keyspace::keyspace::state::State;
use warlock_resp::{Protocol, ReplyWriter, RequestSpans};

use super::catalog::RedisBackend;
use super::lookups::Inquiry;
use crate::commands::REPLY_TOO_LONG;
use crate::commands::executor::CommandSet;
use crate::commands::spec::{Class, CommandSpec};

/// The process that holds the keys of a [remote](crate::StorageKind::Remote) backend.
#[derive(Clone, Copy, Debug)]
pub struct Remote<'a> {
    shared: &'a Shared,
    commands: &'a CommandSet,
    backend: &'a RedisBackend,
}

impl<'a> Remote<'a> {
    pub(crate) fn of(shared: &'a Shared, commands: &'a CommandSet) -> Option<Self> {
        Some(Self { shared, commands, backend: commands.0.as_ref()? })
    }

    /// Whether it can answer this read in database `db` [beside the log](Self::answer).
    /// Not if a key should have expired when log time is `now_us`.
    #[must_use]
    pub fn may_answer(self, spec: &CommandSpec, db: u8, now_us: u64) -> bool {
        let first_due_us = self.shared.first_due_us(self.shared.order().table(db.into()));
        spec.is_on_values() && (now_us < first_due_us || first_due_us == u64::MAX)
    }

    /// Has it answer entries that [may pass](Self::may_answer), and waits for it. Gives
    /// each reply to `take`, in the protocol of its caller and with the names that its user may
    /// read. Returns their hits and misses.
    ///
    /// # Panics
    /// If one of them is no such read.
    pub fn answer(self, entries: &[u8], now_us: u64, mut take: impl FnMut(&[u8])) -> Lookups {
        let now_us = if now_us == u64::MAX { 0 } else { now_us };
        let scope = |user, db: u8| {
            let mut scope = Scope::of_reader(self.shared, db.into(), now_us, None);
            scope.read_as(user);
            scope
        };
        let (mut entries, mut spans) = (Entries::new(entries), RequestSpans::default());
        let (mut exchange, mut calls) = (Exchange::default(), Vec::new());
        let mut inquiry = Inquiry::default();
        while let Some(Ok((head, request))) = entries.next(&mut spans) {
            let spec =
                self.commands.lookup(request.name()).filter(|spec| spec.class == Class::Read);
            let (Some(spec), Kind::Command(db)) = (spec, head.kind) else {
                unreachable!("only reads pass the log by")
            };
            let protocol = head.caller.map_or(Protocol::Resp2, |caller| caller.protocol);
            let rewritten = super::rewrite(spec, &request, &scope(head.user, db));
            let index = rewritten.map(|it| exchange.push(db.into(), protocol, it.words()));
            if let Ok(index) = &index {
                inquiry.add(spec, &request, db, *index);
            }
            calls.push((spec, (head.user, db), protocol, index));
        }
        inquiry.ask(&mut exchange);
        let (answers, mut bytes) = (self.backend.redis.read(exchange), Vec::new());
        for (spec, (user, db), protocol, index) in calls {
            bytes.clear();
            let mut reply = ReplyWriter::new(&mut bytes, protocol);
            reply.limit(self.shared.reply_max());
            match index {
                Ok(index) => {
                    super::show(spec, answers.get(index), &mut scope(user, db), &mut reply);
                }
                Err(error) => reply.error(&error.text(spec.name)),
            }
            reply.refuse_if_cut(REPLY_TOO_LONG);
            take(&bytes);
        }
        inquiry.lookups(&answers)
    }

    /// Name and version of each of its modules.
    pub fn modules(self) -> impl Iterator<Item = (&'a str, i64)> {
        self.backend.catalog.loaded.iter().map(|(name, version)| (name.as_str(), *version))
    }

    /// While `module-commands` is `*`: the names that it stands for on this replica, for the master
    /// to propose as [`Directive::Modules`](crate::Directive::Modules).
    #[must_use]
    pub fn unnamed_module_commands(self) -> Option<String> {
        let is_unnamed = self.shared.settings.read().module_commands == ModuleCommands::Loaded;
        is_unnamed.then(|| ModuleCommands::list(self.backend.catalog.plausible()))
    }

    /// A number that identifies the [inspection](RedisBackend::inspect) that waits for it, if any.
    #[must_use]
    pub fn pending_inspection(self) -> Option<u64> {
        self.backend.redis.pending_inspection()
    }

    /// Whether any thread waits for it now.
    #[must_use]
    pub fn is_awaited(self) -> bool {
        self.backend.redis.is_awaited()
    }

    /// Whether it would get this command, and is far beyond `memory_max`. The log does not know
    /// that size, so the node has to end the reserve.
    #[must_use]
    pub fn is_overfilled_by(self, spec: &CommandSpec, memory_max: u64) -> bool {
        spec.is_on_values()
            && self.shared.used_bytes() + self.usage().0 >= State::overfull_bytes(memory_max)
    }

    /// The bytes, and the keys of each database, that it has last reported.
    pub(crate) fn usage(self) -> (u64, [u64; DATABASES]) {
        let usage = self.backend.redis.usage.lock();
        (usage.used_bytes, usage.keys)
    }
}
