//! The index of subscriptions to channels, patterns and key changes, and the delivery of messages.

use std::collections::BTreeMap;
use std::sync::Arc;

use warlock_data::access::Access;
use warlock_data::base::error::CommandError;
use warlock_data::base::limits::{
    CHANNEL_LENGTH_MAX, ELEMENT_BYTES, PATTERNS_LENGTH_MAX, SUBSCRIPTIONS_MAX,
};
use warlock_data::base::pattern::Pattern;
use warlock_data::base::version::{Feature, Version};
use warlock_data::log::entry::{ConnectionId, User};
use warlock_resp::{Protocol, ReplyWriter};

use super::Client;
use super::patterns::Patterns;
use crate::keyspace::by_user::ByUser;
use crate::keyspace::events::{Event, Events};
use crate::keyspace::visibility::Named;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Topic {
    Channel,
    Pattern,
    /// There is one shard, but its channels have names of their own.
    ShardChannel,
    /// Changes of keys, for `CLIENT TRACKING`. Which keys matter only the node knows.
    Keys,
}

impl Topic {
    pub const ALL: [Self; 4] = [Self::Channel, Self::Pattern, Self::ShardChannel, Self::Keys];
}

/// All subscriptions, by the number of their [`Topic`].
#[derive(Debug, Default)]
pub struct Topics {
    by_name: [BTreeMap<Arc<[u8]>, Subscribers>; 4],
    by_client: BTreeMap<Client, [Names; 4]>,
    pub(crate) by_user: ByUser,
    /// How many are of this process.
    own: u64,
    pub(crate) patterns: Patterns,
}

/// What one client listens to, each with the user as whom it has subscribed.
type Names = BTreeMap<Arc<[u8]>, User>;

/// The subscribers of one channel or pattern.
#[derive(Debug)]
struct Subscribers {
    name: Arc<[u8]>,
    count: u64,
    /// Those of this process, in ascending order; events share the list.
    own: Arc<Vec<ConnectionId>>,
    /// The user of each of those.
    users: Vec<User>,
}

impl Subscribers {
    /// Those of this process who get a message. If it is `about` a name, they may read that (A5).
    fn audience(&self, about: Option<(Named<'_>, &Access)>) -> Arc<Vec<ConnectionId>> {
        let hears = |user: &User| about.is_none_or(|(named, access)| named.is_shown(access, *user));
        if about.is_none() || self.users.iter().all(hears) {
            return Arc::clone(&self.own);
        }
        let all = self.own.iter().zip(&self.users);
        Arc::new(all.filter(|(_, user)| hears(user)).map(|(id, _)| *id).collect())
    }
}

impl Topics {
    /// Returns whether the subscription is new, or was that of another user.
    pub fn insert(
        &mut self,
        (client, user): (Client, User),
        topic: Topic,
        name: &[u8],
        is_own: bool,
    ) -> bool {
        let (names, by_name) = (self.by_client.entry(client), &mut self.by_name[topic as usize]);
        if !by_name.contains_key(name) {
            let (name, (own, users)) = (Arc::from(name), Default::default());
            by_name.insert(Arc::clone(&name), Subscribers { name, count: 0, own, users });
        }
        let subscribers = by_name.get_mut(name).expect("it was entered");
        let before = names.or_default()[topic as usize].insert(Arc::clone(&subscribers.name), user);
        subscribers.count += u64::from(before.is_none());
        self.by_user.change(user, 1);
        if topic == Topic::Pattern {
            self.patterns.insert(&subscribers.name, user);
        }
        match is_own.then(|| subscribers.own.binary_search(&client.connection)) {
            Some(Ok(place)) => subscribers.users[place] = user,
            Some(Err(place)) => {
                Arc::make_mut(&mut subscribers.own).insert(place, client.connection);
                subscribers.users.insert(place, user);
                self.own += 1;
            }
            None => {}
        }
        if let Some(before) = before {
            self.discount(before, topic, name);
        }
        before != Some(user)
    }

    fn discount(&mut self, user: User, topic: Topic, name: &[u8]) {
        self.by_user.change(user, -1);
        if topic == Topic::Pattern {
            self.patterns.remove(name, user);
        }
    }

    pub fn remove(&mut self, client: Client, topic: Topic, name: &[u8], is_own: bool) -> bool {
        let Some(names) = self.by_client.get_mut(&client) else { return false };
        let Some(user) = names[topic as usize].remove(name) else { return false };
        if names.iter().all(Names::is_empty) {
            self.by_client.remove(&client);
        }
        let by_name = &mut self.by_name[topic as usize];
        let subscribers = by_name.get_mut(name).expect("both indices have each subscription");
        subscribers.count -= 1;
        if is_own && let Ok(place) = subscribers.own.binary_search(&client.connection) {
            Arc::make_mut(&mut subscribers.own).remove(place);
            subscribers.users.remove(place);
            self.own -= 1;
        }
        if subscribers.count == 0 {
            by_name.remove(name);
        }
        self.discount(user, topic, name);
        true
    }

    #[inline]
    pub(crate) const fn has_own(&self) -> bool {
        self.own > 0
    }

    /// Whether any client of this process tracks keys.
    pub fn has_own_trackers(&self) -> bool {
        self.by_name[Topic::Keys as usize].values().any(|trackers| !trackers.own.is_empty())
    }

    /// How many channels, patterns and shard channels have subscribers.
    pub fn different(&self) -> [u64; 3] {
        std::array::from_fn(|topic| self.by_name[topic].len() as u64)
    }

    pub fn names(&self, topic: Topic) -> impl Iterator<Item = &Arc<[u8]>> {
        self.by_name[topic as usize].keys()
    }

    pub fn subscribers(&self, topic: Topic, name: &[u8]) -> u64 {
        self.by_name[topic as usize].get(name).map_or(0, |subscribers| subscribers.count)
    }

    pub(super) fn clients(&self, node: u16) -> impl Iterator<Item = Client> {
        self.by_client.range(Client::all_of(node)).map(|(client, _)| *client)
    }

    pub(crate) fn of_client(&self, client: Client, topic: Topic) -> Vec<Arc<[u8]>> {
        let names = self.by_client.get(&client).map(|names| &names[topic as usize]);
        names.into_iter().flat_map(Names::keys).cloned().collect()
    }

    /// The user as whom the client has this subscription, if it has it.
    pub fn user(&self, client: Client, topic: Topic, name: &[u8]) -> Option<User> {
        self.by_client.get(&client)?[topic as usize].get(name).copied()
    }

    /// All subscriptions with their users, client by client.
    pub fn all(&self) -> impl Iterator<Item = (Client, Topic, &[u8], User)> {
        self.by_client.iter().flat_map(|(client, names)| {
            Topic::ALL.into_iter().zip(names).flat_map(move |(topic, names)| {
                names.iter().map(move |(name, user)| (*client, topic, &**name, *user))
            })
        })
    }

    pub fn counts(&self, client: Client) -> [usize; 3] {
        let names = self.by_client.get(&client);
        std::array::from_fn(|topic| names.map_or(0, |names| names[topic].len()))
    }

    /// Refuses subscriptions beyond the limits. Only a `tenant` may use their headroom.
    pub fn admit<'n>(
        &self,
        tenant: Option<User>,
        topic: Topic,
        mut names: impl ExactSizeIterator<Item = &'n [u8]> + Clone,
    ) -> Result<(), CommandError> {
        let mut patterns = names.clone().filter(|_| topic == Topic::Pattern);
        let new = patterns.clone().filter(|name| self.subscribers(topic, name) == 0);
        let (count, bytes) = (names.len() as u64, new.map(|name| name.len() as u64).sum());
        let count_max = self.by_user.limit_for(tenant, count, SUBSCRIPTIONS_MAX);
        let bytes_max = self.patterns.bytes_by_user.limit_for(tenant, bytes, PATTERNS_LENGTH_MAX);
        let refusal = if self.by_user.total() + count > count_max {
            format!("ERR a cluster has at most {SUBSCRIPTIONS_MAX} subscriptions")
        } else if names.any(|name| name.len() > CHANNEL_LENGTH_MAX) {
            format!("ERR channels and patterns have at most {CHANNEL_LENGTH_MAX} bytes")
        } else if bytes > 0 && self.patterns.bytes() + bytes > bytes_max {
            format!("ERR all patterns of a cluster have at most {PATTERNS_LENGTH_MAX} bytes")
        } else if patterns.any(|name| Pattern::parse(name).is_none()) {
            "ERR between two * a pattern with ? or [] has at most 64 places".to_owned()
        } else {
            return Ok(());
        };
        Err(CommandError::Refused(refusal.into()))
    }

    pub fn has_any(&self, client: Client) -> bool {
        self.by_client.contains_key(&client)
    }

    /// What it may cost to try the patterns on `channel`, in elements that one could look at
    /// instead. Earlier feature versions charge for all patterns.
    pub fn cost(&self, channel: &[u8], version: Version) -> u64 {
        let tries = match version.has(Feature::Tenants) {
            true => self.patterns.tries_on(channel),
            false => self.patterns.tries(),
        };
        tries.saturating_mul(1 + channel.len() as u64 / (4 * ELEMENT_BYTES))
    }

    /// Delivers a message to the subscribers of this process, and counts those of all nodes.
    pub fn publish(
        &self,
        topic: Topic,
        tries_patterns: bool,
        [channel, message]: [&[u8]; 2],
        about: Option<(Named<'_>, &Access)>,
        events: &mut Events,
    ) -> u64 {
        let patterns =
            tries_patterns.then(|| self.patterns.matching(channel)).into_iter().flatten();
        let patterns = patterns.map(|name| (Topic::Pattern, name));
        let mut count = 0;
        for (topic, name) in [(topic, channel)].into_iter().chain(patterns) {
            let Some(subscribers) = self.by_name[topic as usize].get(name) else { continue };
            count += subscribers.count;
            let to = (!subscribers.own.is_empty()).then(|| subscribers.audience(about));
            let Some(to) = to.filter(|to| !to.is_empty()) else { continue };
            let words: &[&[u8]] = match topic {
                Topic::Pattern => &[b"pmessage", name, channel, message],
                Topic::ShardChannel => &[b"smessage", channel, message],
                Topic::Channel | Topic::Keys => &[b"message", channel, message],
            };
            let length = words.iter().map(|word| word.len() + AROUND_WORD).sum();
            events.offer(length, || {
                let mut push = Vec::with_capacity(length);
                let mut reply = ReplyWriter::new(&mut push, Protocol::Resp2);
                reply.array(words.len());
                words.iter().for_each(|word| reply.bulk(word));
                Event::Message { to, push }
            });
        }
        count
    }
}

/// The value of a subscription's record. Feature version 1 has only user 0.
pub(crate) fn encode_user(user: User) -> Vec<u8> {
    if user == User::ANONYMOUS { Vec::new() } else { (user.0 as u64).to_le_bytes().to_vec() }
}

pub(super) fn decode_user(value: &[u8]) -> Option<User> {
    match value {
        [] => Some(User::ANONYMOUS),
        number => u64::from_le_bytes(number.try_into().ok()?).try_into().ok().map(User),
    }
}

/// More than RESP puts around a word, in bytes.
const AROUND_WORD: usize = 16;
