//! Shorter forms of a reader's methods, for tests. The programs are built without this module.

use warlock_data::log::entry::User;
use warlock_keyspace::keyspace::counts::Lookups;
use warlock_keyspace::keyspace::pending::Outlook;
use warlock_keyspace::keyspace::prefetch::hashed::HashedKeys;
use warlock_resp::{ReplyWriter, Request};

use super::{ReadOutcome, Reader};
use crate::commands::spec::CommandSpec;

impl Reader {
    /// Executes a command of [`Class::Read`](crate::Class::Read) in database `db`. `now_us` is what
    /// log time would be if a batch were made now; remaining times to live count from it. A command
    /// of another class gets an error. It is executed for user 0.
    pub fn read(
        &self,
        db: u8,
        request: &Request<'_>,
        now_us: u64,
        reply: &mut ReplyWriter<'_>,
    ) -> ReadOutcome {
        match self.check(request) {
            Ok(spec) => {
                let (asker, lookups) = ((User::ANONYMOUS, db), &mut Lookups::default());
                return self.read_checked(spec, asker, request, now_us, reply, lookups);
            }
            Err(text) => reply.error(&text),
        }
        ReadOutcome::Done
    }

    /// The same for a request that was [checked](Self::check), and is of this command. Lists
    /// of names have only those that `user` may read (A5). The caller decides whether the user may
    /// run the command at all (A2). Its hits and misses are added to `lookups`.
    pub fn read_checked(
        &self,
        spec: &CommandSpec,
        asker: (User, u8),
        request: &Request<'_>,
        now_us: u64,
        reply: &mut ReplyWriter<'_>,
        lookups: &mut Lookups,
    ) -> ReadOutcome {
        self.read_beside(spec, asker, request, (now_us, None), reply, lookups)
    }

    /// Like [`read_checked`](Self::read_checked), beside the pending batches of an outlook. If one
    /// of them may change the reply, there is none, and the outlook tells what is
    /// [awaited](Outlook::awaited).
    pub fn read_beside(
        &self,
        spec: &CommandSpec,
        asker: (User, u8),
        request: &Request<'_>,
        at: (u64, Option<&Outlook<'_>>),
        reply: &mut ReplyWriter<'_>,
        lookups: &mut Lookups,
    ) -> ReadOutcome {
        self.read_hashed(spec, asker, (request, &mut HashedKeys::default()), at, reply, lookups)
    }

    /// The digest of the last [`checkpoint`](Self::checkpoint).
    #[must_use]
    pub fn digest(&self) -> u64 {
        self.checkpoint().digest
    }

    /// The number of keys in database `db`.
    #[must_use]
    pub fn keys(&self, db: u8) -> u64 {
        self.statistics().databases.get(usize::from(db)).map_or(0, |it| it.keys)
    }
}
