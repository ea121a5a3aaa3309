//! The index of subscriptions to channels, patterns and key changes, and the delivery of messages.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use warlock_resp::{Protocol, ReplyWriter};

use super::Client;
use crate::base::error::{CommandError, OVERFULL};
use crate::base::limits::{
    CHANNEL_LENGTH_MAX, ELEMENT_BYTES, PATTERNS_LENGTH_MAX, SUBSCRIPTIONS_MAX, TRANSACTION_WORK_MAX,
};
use crate::base::pattern::Pattern;
use crate::keyspace::events::{Classes, Event, Events, Notification};
use crate::keyspace::state::State;
use crate::log::entry::ConnectionId;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Topic {
    Channel,
    Pattern,
    /// There is one shard, but its channels have names of their own.
    ShardChannel,
    /// Changes of keys, for `CLIENT TRACKING`. Which keys matter only the node knows.
    Keys,
}

impl Topic {
    pub(crate) const ALL: [Self; 4] =
        [Self::Channel, Self::Pattern, Self::ShardChannel, Self::Keys];
}

/// All subscriptions, by the number of their [`Topic`].
#[derive(Debug, Default)]
pub(crate) struct Topics {
    by_name: [BTreeMap<Arc<[u8]>, Subscribers>; 4],
    by_client: BTreeMap<Client, [BTreeSet<Arc<[u8]>>; 4]>,
    count: u64,
    /// How many are of this process.
    own: u64,
    /// Bytes of all different patterns.
    patterns_length: u64,
    /// How often a byte of a channel may be looked at by all patterns.
    tries: u64,
}

/// The subscribers of one channel or pattern.
#[derive(Debug)]
struct Subscribers {
    name: Arc<[u8]>,
    pattern: Option<Box<Pattern>>,
    count: u64,
    /// Those of this process, in ascending order; events share the list.
    own: Arc<Vec<ConnectionId>>,
}

impl Topics {
    /// Returns whether the subscription is new.
    pub(crate) fn insert(
        &mut self,
        client: Client,
        topic: Topic,
        name: &[u8],
        is_own: bool,
    ) -> bool {
        let (names, by_name) = (self.by_client.entry(client), &mut self.by_name[topic as usize]);
        if !by_name.contains_key(name) {
            let pattern = if topic == Topic::Pattern { Pattern::parse(name) } else { None };
            if let Some(pattern) = &pattern {
                self.patterns_length += name.len() as u64;
                self.tries += pattern.tries();
            }
            let (name, pattern) = (Arc::from(name), pattern.map(Box::new));
            let own = Arc::default();
            by_name.insert(Arc::clone(&name), Subscribers { name, pattern, count: 0, own });
        }
        let subscribers = by_name.get_mut(name).expect("it was entered");
        if !names.or_default()[topic as usize].insert(Arc::clone(&subscribers.name)) {
            return false;
        }
        subscribers.count += 1;
        self.count += 1;
        if is_own && let Err(place) = subscribers.own.binary_search(&client.connection) {
            Arc::make_mut(&mut subscribers.own).insert(place, client.connection);
            self.own += 1;
        }
        true
    }

    pub(crate) fn remove(
        &mut self,
        client: Client,
        topic: Topic,
        name: &[u8],
        is_own: bool,
    ) -> bool {
        let Some(names) = self.by_client.get_mut(&client) else { return false };
        if !names[topic as usize].remove(name) {
            return false;
        }
        if names.iter().all(BTreeSet::is_empty) {
            self.by_client.remove(&client);
        }
        let by_name = &mut self.by_name[topic as usize];
        let subscribers = by_name.get_mut(name).expect("both indices have each subscription");
        subscribers.count -= 1;
        self.count -= 1;
        if is_own && let Ok(place) = subscribers.own.binary_search(&client.connection) {
            Arc::make_mut(&mut subscribers.own).remove(place);
            self.own -= 1;
        }
        if subscribers.count == 0
            && let Some(pattern) = by_name.remove(name).and_then(|last| last.pattern)
        {
            self.patterns_length -= name.len() as u64;
            self.tries -= pattern.tries();
        }
        true
    }

    #[inline]
    pub(crate) const fn has_own(&self) -> bool {
        self.own > 0
    }

    /// Whether any client of this process tracks keys.
    pub(crate) fn has_own_trackers(&self) -> bool {
        self.by_name[Topic::Keys as usize].values().any(|trackers| !trackers.own.is_empty())
    }

    pub(super) const fn tries(&self) -> u64 {
        self.tries
    }

    /// How many channels, patterns and shard channels have subscribers.
    pub(crate) fn different(&self) -> [u64; 3] {
        std::array::from_fn(|topic| self.by_name[topic].len() as u64)
    }

    pub(crate) fn names(&self, topic: Topic) -> impl Iterator<Item = &Arc<[u8]>> {
        self.by_name[topic as usize].keys()
    }

    pub(crate) fn subscribers(&self, topic: Topic, name: &[u8]) -> u64 {
        self.by_name[topic as usize].get(name).map_or(0, |subscribers| subscribers.count)
    }

    pub(super) fn clients(&self, node: u16) -> impl Iterator<Item = Client> {
        self.by_client.range(Client::all_of(node)).map(|(client, _)| *client)
    }

    pub(crate) fn of_client(&self, client: Client, topic: Topic) -> Vec<Arc<[u8]>> {
        let names = self.by_client.get(&client).map(|names| &names[topic as usize]);
        names.into_iter().flatten().cloned().collect()
    }

    pub(crate) fn counts(&self, client: Client) -> [usize; 3] {
        let names = self.by_client.get(&client);
        std::array::from_fn(|topic| names.map_or(0, |names| names[topic].len()))
    }

    pub(crate) fn admit<'n>(
        &self,
        is_overfull: bool,
        topic: Topic,
        mut names: impl ExactSizeIterator<Item = &'n [u8]> + Clone,
    ) -> Result<(), CommandError> {
        let mut patterns = names.clone().filter(|_| topic == Topic::Pattern);
        let new = patterns.clone().filter(|name| self.subscribers(topic, name) == 0);
        let length = self.patterns_length + new.map(|name| name.len() as u64).sum::<u64>();
        let refusal = if is_overfull {
            OVERFULL.to_owned()
        } else if self.count + names.len() as u64 > SUBSCRIPTIONS_MAX {
            format!("ERR a cluster has at most {SUBSCRIPTIONS_MAX} subscriptions")
        } else if names.any(|name| name.len() > CHANNEL_LENGTH_MAX) {
            format!("ERR channels and patterns have at most {CHANNEL_LENGTH_MAX} bytes")
        } else if length > PATTERNS_LENGTH_MAX {
            format!("ERR all patterns of a cluster have at most {PATTERNS_LENGTH_MAX} bytes")
        } else if patterns.any(|name| Pattern::parse(name).is_none()) {
            "ERR between two * a pattern with ? or [] has at most 64 places".to_owned()
        } else {
            return Ok(());
        };
        Err(CommandError::Refused(refusal.into()))
    }

    pub(crate) fn has_any(&self, client: Client) -> bool {
        self.by_client.contains_key(&client)
    }

    /// What it may cost to try all patterns, in elements that one could look at instead.
    pub(crate) fn cost(&self, channel_length: usize) -> u64 {
        self.tries.saturating_mul(1 + channel_length as u64 / (4 * ELEMENT_BYTES))
    }

    /// Delivers a message to the subscribers of this process, and counts those of all nodes.
    pub(crate) fn publish(
        &self,
        topic: Topic,
        tries_patterns: bool,
        [channel, message]: [&[u8]; 2],
        events: &mut Events,
    ) -> u64 {
        let is_shard = topic == Topic::ShardChannel;
        let patterns = tries_patterns.then(|| self.by_name[Topic::Pattern as usize].values());
        let patterns = patterns.into_iter().flatten().filter(|subscribers| {
            subscribers.pattern.as_ref().is_some_and(|pattern| pattern.matches(channel))
        });
        let mut count = 0;
        for subscribers in self.by_name[topic as usize].get(channel).into_iter().chain(patterns) {
            count += subscribers.count;
            if subscribers.own.is_empty() {
                continue;
            }
            let words: &[&[u8]] = match subscribers.pattern {
                Some(_) => &[b"pmessage", &subscribers.name, channel, message],
                None if is_shard => &[b"smessage", channel, message],
                None => &[b"message", channel, message],
            };
            let length = words.iter().map(|word| word.len() + AROUND_WORD).sum();
            events.offer(length, || {
                let mut push = Vec::with_capacity(length);
                let mut reply = ReplyWriter::new(&mut push, Protocol::Resp2);
                reply.array(words.len());
                words.iter().for_each(|word| reply.bulk(word));
                Event::Message { to: Arc::clone(&subscribers.own), push }
            });
        }
        count
    }
}

/// More than RESP puts around a word, in bytes.
const AROUND_WORD: usize = 16;

impl State {
    /// Publishes a keyspace notification to the subscribers of this process, if it is wanted.
    pub(crate) fn notify(&mut self, db: usize, key: &[u8], notification: Notification) {
        let notified = self.settings.notified;
        if !notified.has(notification.class) || !self.clients.topics.has_own() {
            return;
        }
        let name = notification.name.as_bytes();
        let ways =
            [(Classes::KEYSPACE, "space", key, name), (Classes::KEYEVENT, "event", name, key)];
        for (_, way, about, message) in ways.into_iter().filter(|(it, ..)| notified.has(*it)) {
            let channel = [format!("__key{way}@{db}__:").as_bytes(), about].concat();
            self.announce(&channel, message);
        }
    }

    /// Publishes a change to the subscribers of this process. This never fails the step.
    pub(crate) fn announce(&mut self, channel: &[u8], message: &[u8]) {
        let topics = &self.clients.topics;
        let tries = topics.cost(channel.len()) <= TRANSACTION_WORK_MAX;
        topics.publish(Topic::Channel, tries, [channel, message], &mut self.events);
        if !tries {
            self.events.push(Event::PatternsUntried);
        }
    }
}
