//! Publishing and subscribing.
//!
//! Subscriptions are decided in the log like writes. A subscriber therefore receives exactly what
//! is published after its `SUBSCRIBE`, on whichever node, and every node counts all subscribers.

use std::sync::Arc;

use warlock_data::base::error::Outcome;
use warlock_data::log::entry::Caller;
use warlock_resp::mutant;

use super::{enter, put_record, tell};
use crate::keyspace::app_usage::Resource;
use crate::keyspace::clients::topics::{Topic, encode_user};
use crate::keyspace::clients::{Client, SUBSCRIPTION};
use crate::keyspace::events::Event;
use crate::keyspace::scope::Scope;
use crate::keyspace::state::State;

/// Publishes a message; returns how many subscribers get it.
pub fn publish(
    scope: &mut Scope<'_>,
    topic: Topic,
    channel: &[u8],
    message: &[u8],
) -> Outcome<u64> {
    let tries_patterns = topic == Topic::Channel;
    if tries_patterns {
        scope.work(scope.state().clients.topics.cost(channel, scope.shared.version()))?;
    }
    let State { clients, events, .. } = scope.state_mut();
    Ok(clients.topics.publish(topic, tries_patterns, [channel, message], None, events))
}

/// Has the caller listen, as the user of the step. Returns its numbers of channels, patterns and
/// shard channels.
pub fn subscribe(scope: &mut Scope<'_>, caller: Caller, topic: Topic, name: &[u8]) -> [usize; 3] {
    let client = enter(scope, caller);
    let (is_own, user) = (scope.state().clients.is_own(client), scope.state().user);
    scope.state_mut().keep_subscription(client, topic, name);
    discharge(scope.state_mut(), client, topic, name);
    let bytes = || accounted_bytes(name).cast_signed();
    scope.state_mut().charge_app(user, Resource::Subscriptions, bytes);
    if scope.state_mut().clients.topics.insert((client, user), topic, name, is_own) {
        put_record(scope, &key(client, topic, name), Some(&encode_user(user)));
    }
    scope.state().clients.topics.counts(client)
}

pub fn unsubscribe(scope: &mut Scope<'_>, caller: Caller, topic: Topic, name: &[u8]) -> [usize; 3] {
    let client = enter(scope, caller);
    end_subscription(scope, client, topic, name);
    scope.state().clients.topics.counts(client)
}

/// What the caller listens to.
pub fn names(scope: &mut Scope<'_>, caller: Caller, topic: Topic) -> Vec<Arc<[u8]>> {
    let client = enter(scope, caller);
    scope.state().clients.topics.of_client(client, topic)
}

/// Tells the node of the caller how many subscriptions that has now.
pub fn report_counts(scope: &mut Scope<'_>, caller: Caller) -> [usize; 3] {
    let client = enter(scope, caller);
    let counts = scope.state().clients.topics.counts(client);
    tell(scope, client, Event::Subscribed { connection: caller.connection, counts });
    counts
}

/// Ends all subscriptions of a client. If it had any, its node closes its connection.
pub fn dismiss(scope: &mut Scope<'_>, client: Client, reason: &'static str) {
    let had_any = scope.state().clients.topics.has_any(client);
    for topic in Topic::ALL {
        for name in scope.state().clients.topics.of_client(client, topic) {
            end_subscription(scope, client, topic, &name);
        }
    }
    if had_any && !mutant!(ListenerForgottenSilently) {
        tell(scope, client, Event::Dismissed { connection: Some(client.connection), reason });
    }
}

fn end_subscription(scope: &mut Scope<'_>, client: Client, topic: Topic, name: &[u8]) {
    let is_own = scope.state().clients.is_own(client);
    scope.state_mut().keep_subscription(client, topic, name);
    discharge(scope.state_mut(), client, topic, name);
    if scope.state_mut().clients.topics.remove(client, topic, name, is_own) {
        put_record(scope, &key(client, topic, name), None);
    }
}

/// The bytes that a subscription counts in the quota of an app: its record, and its entries in the
/// index.
pub const fn accounted_bytes(name: &[u8]) -> u64 {
    256 + 2 * name.len() as u64
}

/// Takes a subscription out of the quota of its user, if the client has it.
fn discharge(state: &mut State, client: Client, topic: Topic, name: &[u8]) {
    if state.quotas.has_apps()
        && let Some(user) = state.clients.topics.user(client, topic, name)
    {
        state.charge_app(user, Resource::Subscriptions, || -accounted_bytes(name).cast_signed());
    }
}

fn key(client: Client, topic: Topic, name: &[u8]) -> Vec<u8> {
    [&client.key(SUBSCRIPTION)[..], &[topic as u8], name].concat()
}
