//! Answers a command that lists many keys, fields or locks in short steps, beside the log.
//!
//! A read that may look at more than 5,000 keys (256 on `disk`) or fields runs on the I/O worker of
//! its connection, for a millisecond per turn. Each step locks one shard at most, and later
//! requests of the connection wait. Scripts and transactions execute the same commands in one step.
//!
//! For keys and fields, the reply is that of one moment after the read was permitted (L3):
//!
//! - Fields are read from a copy of the value. A connection with key tracking reads its page in one
//!   step, because it would miss a change between two steps.
//! - Keys are read from a `ReadView`, for which all shards are locked once. The applier saves the
//!   old version of a key that the view has not passed. A flush or a snapshot restarts the listing.
//!
//! At most 16 views are open on a node, and further listings wait in order. The saved versions and
//! the unfinished reply count towards `client.memory_max`.
//!
//! Only the log expires keys. A listing that finds a key due waits up to 100 ms for the next batch.
//! After that it lists the key, because a TTL is a lower bound.

mod fields;
mod found;
mod keys;
pub(super) mod query;

use std::sync::Arc;

use warlock_data::log::entry::User;
use warlock_keyspace::keyspace::shared::Shared;
use warlock_resp::{Protocol, ReplyWriter, Request};

use self::fields::FieldListing;
use self::keys::KeyListing;
use super::locks::listing::LockListing;
use super::spec::{CommandSpec, Listed};

/// A command that [lists](CommandSpec::is_listing) keys or fields, while it is under way.
#[derive(Debug)]
pub struct Listing(Subject);

#[derive(Debug)]
enum Subject {
    Keys(Box<KeyListing>),
    Fields(Box<FieldListing>),
    Locks(Box<LockListing>),
}

/// The result of one step of a [`Listing`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub enum ListingStep {
    /// The next step can follow at once.
    More,
    /// It waits for other listings or for the log. Try again later.
    Waits,
    /// The reply is ready.
    Done,
}

impl Listing {
    /// One for a request that is valid, and too much work for a single step. It lists the names
    /// that `user` may read now, so its reply counts only if the users have not changed by then.
    pub(crate) fn of(
        shared: &Arc<Shared>,
        command @ (spec, ..): (&CommandSpec, usize, Request<'_>),
        user: User,
        now_us: u64,
        (protocol, room): (Protocol, usize),
    ) -> Option<Self> {
        let asker = (shared.security.access(), user);
        let reply = (protocol, room.min(shared.reply_max()));
        Some(Self(match spec.routing.listed? {
            Listed::Locks(_) => {
                Subject::Locks(Box::new(LockListing::of(shared, command, asker, now_us, reply)?))
            }
            Listed::Fields => {
                Subject::Fields(Box::new(FieldListing::of(shared, command, now_us, reply)?))
            }
            Listed::Keys(_) => {
                Subject::Keys(Box::new(KeyListing::of(shared, command, asker, now_us, reply)?))
            }
        }))
    }

    /// Looks at some hundred keys or fields at most, and holds no lock afterwards. `now_us` is the
    /// estimate of log time.
    pub fn step(&mut self, now_us: u64) -> ListingStep {
        match &mut self.0 {
            Subject::Keys(keys) => keys.step(now_us),
            Subject::Fields(fields) => fields.step(),
            Subject::Locks(locks) => locks.step(now_us),
        }
    }

    /// Writes the reply.
    ///
    /// # Panics
    /// Unless the listing is [done](ListingStep::Done).
    pub fn reply(self, reply: &mut ReplyWriter<'_>) {
        match self.0 {
            Subject::Keys(keys) => keys.reply(reply),
            Subject::Fields(fields) => fields.reply(reply),
            Subject::Locks(locks) => locks.reply(reply),
        }
    }

    /// Bytes that it holds: the reply so far, and old versions of changed keys.
    #[must_use]
    pub fn memory(&self) -> usize {
        match &self.0 {
            Subject::Keys(keys) => keys.memory(),
            Subject::Fields(fields) => fields.memory(),
            Subject::Locks(locks) => locks.memory(),
        }
    }
}
