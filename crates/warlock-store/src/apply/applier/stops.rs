//! Applies the directives of a transaction, and tells its client's node what each stop has found.
//!
//! They follow the last command, within the same step, because they cannot be taken back.

use std::sync::Arc;

use warlock_data::log::directive::Directive;
use warlock_data::log::entry::User;
use warlock_keyspace::keyspace::events::{Event, Glimpse};
use warlock_resp::{Protocol, ReplyWriter};

use super::Applier;
use crate::apply::transaction::Passed;

impl Applier {
    /// Ends a transaction that has passed these stops and has taken effect. There were so many
    /// `events` before it.
    pub(super) fn settle(&mut self, stops: Vec<Passed>, events: usize) {
        let (author, mut glimpses) = (self.keyspace.state.author, Vec::new());
        for stop in stops {
            let state = &self.keyspace.state;
            let before = author.map(|_| (state.settings.clone(), Arc::clone(&state.access)));
            let (mut reply, mut key_counts, mut subscriptions) = (Vec::new(), None, None);
            // Its replies are the same in both protocols.
            let writer = &mut ReplyWriter::new(&mut reply, Protocol::Resp2);
            match stop {
                Passed::Look(keys, topics) => {
                    (key_counts, subscriptions) = (keys.map(|it| *it), topics);
                }
                Passed::Act(act) => self.act_in_transaction(&act, writer),
                Passed::Track => self.direct(Directive::Track, None, writer),
            }
            let glimpse =
                |(settings, access)| Glimpse { settings, access, key_counts, subscriptions, reply };
            glimpses.extend(before.map(glimpse).map(Arc::new));
        }
        if let Some(connection) = author {
            self.keyspace.state.events.insert(events, Event::Glimpsed { connection, glimpses });
        }
    }

    /// Whoever gives `default` a password stays logged in (A1), also for the next stop.
    fn act_in_transaction(&mut self, act: &[u8], reply: &mut ReplyWriter<'_>) {
        self.direct(Directive::Admin(act), None, reply);
        let state = &mut self.keyspace.state;
        let has_password =
            state.access.users.acting(User::DEFAULT).is_ok_and(|it| !it.has_no_password());
        if state.user == User::ANONYMOUS && has_password {
            state.user = User::DEFAULT;
        }
    }
}
