//! Tells the node which commands the log executes, for its statistics, slow log and monitors.
//!
//! The observer is a callback, because it reads a clock around commands that only the state machine
//! sees, such as those of scripts. It gets no access to the state, and returns nothing.

use std::any::Any;
use std::fmt::Debug;

use warlock_data::log::entry::User;
use warlock_keyspace::keyspace::counts::Lookups;
use warlock_keyspace::keyspace::refusals::{Addressee, Context};
use warlock_resp::{ReplyWriter, Request};

use super::spec::CommandSpec;

/// A command that the log executes.
#[derive(Clone, Copy, Debug)]
pub struct Observed<'a> {
    /// The command, or the family of a subcommand. A transaction as a whole is `exec`.
    pub spec: &'a CommandSpec,
    /// Its words. Those of `exec` mean nothing.
    pub request: Request<'a>,
    /// The database in which it begins.
    pub db: usize,
    /// Where it stands.
    pub context: Context,
    /// Its client, if that is one of this node.
    pub client: Option<Addressee>,
    /// A backing Redis has executed it already, in the last [exchange](Observer::end_exchange).
    pub is_sent_ahead: bool,
}

/// What [observes](crate::Applier::set_observer) the commands of the log. Those of a transaction or
/// a script begin and end inside it.
pub trait Observer: Any + Debug + Send + Sync {
    /// The next entries are those of this user, or of none.
    fn switch_user(&mut self, _: Option<User>) {}

    /// A command is about to be executed.
    fn begin(&mut self, command: &Observed<'_>);

    /// The command that began last has ended. Reply and lookups are those of a client of this node.
    fn end(&mut self, command: &Observed<'_>, reply: &[u8], lookups: Lookups);

    /// A script of a client of this node was refused a command, which may not exist.
    fn refuse(&mut self, name: Option<&'static str>, error: &str);

    /// The commands of the current entry or compound read do not count: they may come again.
    fn take_back(&mut self);

    /// Commands are about to be sent ahead to a backing Redis.
    fn begin_exchange(&mut self);

    /// It has executed so many.
    fn end_exchange(&mut self, commands: usize);
}

/// The observer, and which entries it is told of.
#[derive(Debug, Default)]
pub(crate) struct Observation {
    pub(crate) observer: Option<Box<dyn Observer>>,
    /// The client of the current entry, if that is one of this node.
    pub(crate) client: Option<Addressee>,
    /// The entries of other nodes are observed too.
    pub(crate) is_total: bool,
    user: Option<User>,
}

/// A command whose beginning the observer was told of, and where its reply begins.
#[derive(Debug)]
pub(crate) struct Begun<'a>(Observed<'a>, usize);

impl Observation {
    #[inline]
    pub(crate) fn switch_user(&mut self, user: Option<User>) {
        if self.user != user
            && let Some(observer) = &mut self.observer
        {
            self.user = user;
            observer.switch_user(user);
        }
    }

    /// Tells of the beginning of a command, if its entry is observed or it may take long.
    #[inline]
    pub(crate) fn begin<'a>(
        &mut self,
        (spec, request): (&'a CommandSpec, Request<'a>),
        (db, context): (usize, Context),
        is_sent_ahead: bool,
        reply: &ReplyWriter<'_>,
    ) -> Option<Begun<'a>> {
        let client = self.client;
        let may_take_long =
            || spec.runs_script() || spec.wrapper.is_some() || spec.is_heavy(&request);
        let is_told =
            client.is_some() || self.is_total || (may_take_long() && context != Context::Script);
        let observer = self.observer.as_mut().filter(|_| is_told)?;
        let command = Observed { spec, request, db, context, client, is_sent_ahead };
        observer.begin(&command);
        Some(Begun(command, reply.position()))
    }

    #[inline]
    pub(crate) fn end(&mut self, begun: &Begun<'_>, reply: &ReplyWriter<'_>, lookups: Lookups) {
        #[expect(clippy::disallowed_methods, reason = "only the observer sees it")]
        let reply = reply.written_since(begun.1);
        if let Some(observer) = &mut self.observer {
            observer.end(&begun.0, reply, lookups);
        }
    }

    /// Whether the observer is told the hits and misses of the current entry.
    pub(crate) const fn counts_lookups(&self) -> bool {
        self.observer.is_some() && self.client.is_some()
    }

    pub(crate) fn take_back(&mut self) {
        if let Some(observer) = &mut self.observer {
            observer.take_back();
        }
    }

    pub(crate) fn refuse(&mut self, name: Option<&'static str>, error: &str) {
        if let Some(observer) = self.observer.as_mut().filter(|_| self.client.is_some()) {
            observer.refuse(name, error);
        }
    }
}
