//! Serves the queues of blocked clients.
//!
//! Each key has a queue in log order. After a step has changed the key, the queued commands are
//! executed again in turn while there is data. Clients are thus served first come, first served. A
//! client whose node has yet to answer [an offer](super::offers) holds up those behind it, until
//! that node is [late](overtaking). It also holds up the [later queues](order) at the same keys.

mod order;
mod overtaking;

use std::collections::{BTreeMap, BTreeSet};
use std::iter::successors;
use std::mem;
use std::sync::Arc;

use warlock_data::base::deadline::Clock;
use warlock_data::base::limits::{ASKED_AHEAD, CLIENTS};
use warlock_data::base::placement::Key;
use warlock_data::base::version::Feature;
use warlock_data::log::entry::{Entries, User};
use warlock_data::storage::redis::exchange::integer;
use warlock_data::value::Kind;
use warlock_data::value::list::List;
use warlock_data::value::sorted::SortedSet;
use warlock_data::value::stream::{Id, Stream};
use warlock_resp::{ReplyWriter, Request, RequestSpans, mutant};

use super::blocked::{Turn, leave_queues, postpone};
use super::grants::serve_called;
use super::offers::{self, Earlier, Living};
use super::tell;
use crate::keyspace::Keyspace;
use crate::keyspace::clients::Client;
use crate::keyspace::clients::blocked::{QueueEntry, Waiter, Wanted};
use crate::keyspace::clients::offers::{ByGroup, Offer, Subject};
use crate::keyspace::events::{Event, LOST_REPLY};
use crate::keyspace::scope::Scope;

/// Executes the commands of blocked clients.
pub trait Dispatcher {
    /// Executes a command again, whose turn it is.
    fn retry(
        &mut self,
        keyspace: &mut Keyspace,
        db: usize,
        request: &Request<'_>,
        turn: Turn<'_>,
        reply: &mut ReplyWriter<'_>,
    ) -> Retried;

    /// Sends a read to the backing Redis, and returns its reply in RESP2.
    fn ask_redis(&self, scope: &Scope<'_>, words: &[&[u8]]) -> Vec<u8>;
}

/// What has come of executing the command of a blocked client again.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Retried {
    Replied,
    /// It has found nothing, and may find something after `recheck_ms` without any change.
    Waits {
        recheck_ms: Option<u64>,
    },
}

const UNTRIED: Retried = Retried::Waits { recheck_ms: None };

/// When a recheck or a timeout is repeated that had to wait for a sign of life of a node.
pub(super) const HELD_RECHECK_MS: u64 = 100;

/// Has a client whose deadline has come look for idle entries, if it claims those. Returns whether
/// it has been served or goes on waiting.
pub(super) fn recheck(
    keyspace: &mut Keyspace,
    dispatcher: &mut impl Dispatcher,
    client: Client,
) -> bool {
    let waiter = keyspace.state.clients.blocked.waiter(client).map(Arc::clone);
    let Some((end_us, waiter)) = waiter.and_then(|it| Some((it.end_us()?, it))) else {
        return false;
    };
    // A new entry waits for an offer. A claimed one stays pending, so a dead client loses none.
    let hasher = keyspace.shared.hasher();
    let is_held = keyspace.state.clients.is_in_doubt(client.node)
        || !waiter.keys.iter().all(|key| has_nothing_new(keyspace, &waiter, hasher.key(key)));
    let mut queues = Queues::new(keyspace, dispatcher, Living::Nobody);
    let turn = Turn::first_at(&waiter.keys[0]);
    let retried = if is_held { UNTRIED } else { queues.retry(client, &waiter, turn) };
    let Retried::Waits { recheck_ms } = retried else { return true };
    let goes_on = end_us > keyspace.state.clock.log_time_us;
    if goes_on {
        postpone(keyspace, client, recheck_ms.unwrap_or(HELD_RECHECK_MS), end_us);
    }
    goes_on
}

/// Serves those for whom the last step has brought something.
pub fn serve(keyspace: &mut Keyspace, dispatcher: &mut impl Dispatcher, living: Living) {
    while let Some(client) = keyspace.state.clients.blocked.next_called() {
        serve_called(keyspace, living, client);
    }
    while serve_ready(keyspace, dispatcher, living) {
        order::revisit_followers(&mut keyspace.state.clients);
    }
}

/// Serves the queues of the keys that have changed. Returns whether that has changed an offer.
fn serve_ready(keyspace: &mut Keyspace, dispatcher: &mut impl Dispatcher, living: Living) -> bool {
    let (mut ready, mut has_changed) = (order::ReadyKeys::new(keyspace), false);
    // The keys that were served in vain since the last change. Each client that leaves a queue
    // makes its key ready again.
    let mut idle = BTreeSet::new();
    while let Some(next) = ready.pop(&mut keyspace.state.clients.blocked) {
        if idle.contains(&next) {
            continue;
        }
        let (db, key, mut has_acted) = (next.0, keyspace.shared.hasher().key(&next.1), false);
        for wanted in [Wanted::Element, Wanted::Member, Wanted::Entry, Wanted::Delivery] {
            let mut queues = Queues::new(keyspace, dispatcher, living);
            has_changed |= queues.serve_queue(db, key, wanted);
            has_acted |= queues.has_acted;
        }
        if has_acted {
            idle.clear();
        } else if keyspace.state.clients.blocked.has_news() {
            idle.insert(next);
        }
    }
    has_changed
}

/// Hands over what is on offer at keys that are due, without an answer. The clients were there
/// before the deadline, so their commands run at the time of the `last` batch.
pub fn serve_expiring(keyspace: &mut Keyspace, dispatcher: &mut impl Dispatcher, last: Clock) {
    if keyspace.state.clients.offers.is_empty() || !keyspace.shared.has(Feature::ExpiringOffers) {
        return;
    }
    let mut has_changed = false;
    for subject in Vec::from_iter(keyspace.state.clients.offers.subjects().cloned()) {
        let Subject::Queue { db, key, wanted } = subject else { continue };
        let key = keyspace.shared.hasher().key(&key);
        if keyspace.scope(db.into()).editor().is_due(key) {
            let now = mem::replace(&mut keyspace.state.clock, last);
            let mut queues = Queues::new(keyspace, dispatcher, Living::Irrelevant);
            has_changed |= queues.serve_queue(db.into(), key, wanted);
            keyspace.state.clock = now;
        }
    }
    if has_changed {
        order::revisit_followers(&mut keyspace.state.clients);
    }
}

/// Serves the queues of keys.
struct Queues<'a, D> {
    keyspace: &'a mut Keyspace,
    dispatcher: &'a mut D,
    living: Living,
    /// Whether a command was executed, or an offer or its unsettled keys were replaced.
    has_acted: bool,
}

impl<'a, D: Dispatcher> Queues<'a, D> {
    const fn new(keyspace: &'a mut Keyspace, dispatcher: &'a mut D, living: Living) -> Self {
        Self { keyspace, dispatcher, living, has_acted: false }
    }

    /// Returns whether an earlier offer at `key` has changed or ended.
    fn serve_queue(&mut self, db: usize, key: Key<'_>, wanted: Wanted) -> bool {
        if !self.keyspace.state.clients.blocked.has_queue(db, key, wanted) {
            return self.put_offers(db, key, wanted, ByGroup::new());
        }
        let position = self.position(db, key, wanted);
        if position.is_held {
            // The step is no sign of life for what is taken after it.
            self.living = Living::Nobody;
        }
        let mut queued = QueueEntry::front(db, key.hash, wanted);
        let mut groups_served = BTreeSet::new();
        let stored = self.offers_at(db, key, wanted).into_iter().flatten();
        let mut earlier: BTreeMap<_, _> =
            stored.map(|(group, offer)| (group.clone(), Earlier::Stored(*offer))).collect();
        let mut open = ByGroup::new();
        while let Some((next, client)) = self.keyspace.state.clients.blocked.behind(queued)
            && self.may_have(db, key, wanted)
        {
            queued = next;
            let waiter = Arc::clone(
                self.keyspace.state.clients.blocked.waiter(client).expect("it is queued"),
            );
            if groups_served.contains(&waiter.group) {
                continue;
            }
            // What is given to a client that may be gone may be lost.
            let is_in_doubt = self.keyspace.state.clients.is_in_doubt(client.node);
            let mut is_held =
                position.is_held || (is_in_doubt && self.living != Living::Irrelevant);
            if !has_nothing_new(self.keyspace, &waiter, key) {
                let offer = self.offer(client, &waiter, key, earlier.remove(&waiter.group));
                is_held |= offer.is_some_and(|it| !offers::is_answered(&self.keyspace.state, it));
                let turn =
                    (!is_held).then(|| self.preferred(client, &waiter, key, offer)).flatten();
                is_held = turn.is_none();
                if turn.is_some_and(|turn| self.retry(client, &waiter, turn) == Retried::Replied) {
                    let rest = offer.filter(|_| self.can_count(wanted));
                    earlier
                        .extend(rest.map(|offer| (waiter.group.clone(), Earlier::Accepted(offer))));
                    continue;
                }
                if let Some(offer) = offer.filter(|_| is_held)
                    && let Some(offer) = self.overtake(&waiter, queued, key, offer)
                {
                    self.ask_ahead((queued, client), offer);
                    open.insert(waiter.group.clone(), offer.ranked(position.rank));
                }
            }
            match wanted {
                Wanted::Element | Wanted::Member if is_held => break,
                Wanted::Delivery => {
                    groups_served.insert(waiter.group.clone());
                    if groups_served.len()
                        == self.keyspace.state.clients.blocked.group_count(db, key)
                    {
                        break;
                    }
                }
                Wanted::Element
                | Wanted::Member
                | Wanted::Entry
                | Wanted::Grant { .. }
                | Wanted::Sweep { .. } => {}
            }
        }
        self.put_offers(db, key, wanted, open)
    }

    /// Replaces the offers at `key`. Returns whether it had other ones.
    fn put_offers(&mut self, db: usize, key: Key<'_>, wanted: Wanted, open: ByGroup) -> bool {
        let stored = self.offers_at(db, key, wanted);
        if stored.is_none() && open.is_empty() {
            return false;
        }
        let subject = Subject::queue(db, key.bytes, wanted);
        if stored == Some(&open) && self.keyspace.state.clients.unsettled.is_current(&subject) {
            return false;
        }
        self.has_acted = true;
        offers::put_offers(&mut self.keyspace.scope(CLIENTS), subject, open)
    }

    fn offers_at(&self, db: usize, key: Key<'_>, wanted: Wanted) -> Option<&ByGroup> {
        self.keyspace.state.clients.offers.at(db, key.bytes, wanted)
    }

    /// What `key` has on offer for a client; `None` if its command needs no answer of its node.
    /// Without an `earlier` offer, all that is there has arrived in the last step.
    fn offer(
        &self,
        client: Client,
        waiter: &Waiter,
        key: Key<'_>,
        earlier: Option<Earlier>,
    ) -> Option<Offer> {
        let state = &self.keyspace.state;
        let is_alive = earlier.is_none()
            && self.living.has(state, client.node)
            && !state.clients.is_in_doubt(client.node);
        if is_alive || matches!(self.living, Living::All | Living::Irrelevant) {
            return None;
        }
        let length = self.takeable(waiter, key).filter(|length| *length > 0)?;
        Some(offers::renewed(self.keyspace, earlier, client.node, length))
    }

    /// How many elements the command of a client could take away from `key`.
    fn takeable(&self, waiter: &Waiter, key: Key<'_>) -> Option<u64> {
        let mut scope = self.keyspace.view(waiter.db.into());
        if self.keyspace.shared.backend.is_remote() {
            let name: &[u8] = match waiter.wanted {
                Wanted::Element => b"LLEN",
                Wanted::Member => b"ZCARD",
                Wanted::Delivery => return Some(1),
                Wanted::Entry | Wanted::Grant { .. } | Wanted::Sweep { .. } => return None,
            };
            return integer(&self.dispatcher.ask_redis(&scope, &[name, key.bytes]))?
                .try_into()
                .ok();
        }
        match waiter.wanted {
            Wanted::Element => Some(scope.view::<List<'_>>(key).ok()??.len()),
            Wanted::Member => Some(scope.view::<SortedSet<'_>>(key).ok()??.len()),
            Wanted::Delivery => {
                let stream = scope.view::<Stream<'_>>(key).ok()??;
                Some(stream.len() - stream.behind(stream.group(&waiter.group)?.delivered))
            }
            Wanted::Entry | Wanted::Grant { .. } | Wanted::Sweep { .. } => None,
        }
    }

    /// Whether [`Self::takeable`] is exact. Versions of Redis differ on what is new to a group, so
    /// a backing Redis is taken to have one more entry until a consumer gets none.
    fn can_count(&self, wanted: Wanted) -> bool {
        wanted != Wanted::Delivery || !self.keyspace.shared.backend.is_remote()
    }

    /// Asks the node of the `first` client, and those of the next that the offer suffices for.
    fn ask_ahead(&mut self, first: (QueueEntry, Client), offer: Offer) {
        let blocked = &self.keyspace.state.clients.blocked;
        let count = usize::try_from(offer.length).unwrap_or(usize::MAX).min(ASKED_AHEAD);
        let clients = successors(Some(first), |(queued, _)| blocked.behind(*queued)).take(count);
        for node in clients.map(|(_, client)| client.node).collect::<BTreeSet<_>>() {
            offers::ask(&mut self.keyspace.scope(CLIENTS), node, offer);
        }
    }

    /// The key at which to serve a client whose turn it is at `key`. One step may have filled
    /// several of its keys, and it has listed them by priority. `None` if it keeps its `offer`
    /// until its node has answered for a better key too.
    fn preferred<'k>(
        &self,
        client: Client,
        waiter: &'k Waiter,
        key: Key<'k>,
        offer: Option<Offer>,
    ) -> Option<Turn<'k>> {
        let can_wait = offer.is_some() && self.keyspace.shared.has(Feature::OrderedOffers);
        let Waiter { db, wanted, place, .. } = *waiter;
        let may_take = |other: Key<'_>| {
            let earlier =
                self.offers_at(db.into(), other, wanted).and_then(|it| it.values().next());
            let offer = self.offer(client, waiter, other, earlier.copied().map(Earlier::Stored));
            offer.is_none_or(|offer| offers::is_answered(&self.keyspace.state, offer))
        };
        let is_its_turn = |other: &Key<'_>| {
            let front = QueueEntry::front(db.into(), other.hash, wanted);
            let first = self.keyspace.state.clients.blocked.behind(front);
            first.is_some_and(|(queued, _)| queued.place == place)
                && self.may_have(db.into(), *other, wanted)
                && (can_wait || may_take(*other))
        };
        let has_choice = wanted < Wanted::Entry && self.living != Living::Irrelevant;
        let before = waiter.keys.iter().take_while(|it| has_choice && *it != key.bytes);
        let better = before.map(|other| self.keyspace.shared.hasher().key(other)).find(is_its_turn);
        better.is_none_or(may_take).then(|| Turn::first_at(better.unwrap_or(key).bytes))
    }

    /// Whether a key is of the type that has what is wanted.
    fn may_have(&self, db: usize, key: Key<'_>, wanted: Wanted) -> bool {
        let mut scope = self.keyspace.view(db);
        let kind = match self.keyspace.shared.backend.is_remote() {
            true => match &self.dispatcher.ask_redis(&scope, &[b"TYPE", key.bytes])[..] {
                b"+list\r\n" => Some(Kind::List),
                b"+zset\r\n" => Some(Kind::SortedSet),
                b"+stream\r\n" => Some(Kind::Stream),
                _ => None,
            },
            false => scope.get(key).ok().flatten().map(|item| item.kind()),
        };
        match wanted {
            Wanted::Element => kind == Some(Kind::List),
            Wanted::Member => kind == Some(Kind::SortedSet),
            Wanted::Entry => kind == Some(Kind::Stream),
            Wanted::Delivery | Wanted::Grant { .. } | Wanted::Sweep { .. } => true,
        }
    }

    /// Executes the command of a blocked client again. A reply ends its wait.
    fn retry(&mut self, client: Client, waiter: &Waiter, turn: Turn<'_>) -> Retried {
        self.has_acted = true;
        let mut spans = RequestSpans::default();
        let Some(Ok((head, request))) = Entries::new(&waiter.entry).next(&mut spans) else {
            return UNTRIED;
        };
        let Some(caller) = head.caller else { return UNTRIED };
        let mut bytes = Vec::new();
        let mut reply = ReplyWriter::new(&mut bytes, caller.protocol);
        reply.bound(self.keyspace.state.events.room_for_reply());
        let is_own = self.keyspace.state.clients.is_own(client);
        if !is_own {
            reply.limit(0);
        }
        // Its wait would have ended if its user had lost a right (A4).
        let state = &mut self.keyspace.state;
        (state.author, state.user) = (is_own.then_some(client.connection), head.user);
        let retried =
            self.dispatcher.retry(self.keyspace, waiter.db.into(), &request, turn, &mut reply);
        (self.keyspace.state.author, self.keyspace.state.user) = (None, User::ANONYMOUS);
        if retried != Retried::Replied {
            return retried;
        }
        #[expect(clippy::disallowed_methods, reason = "the command has been executed")]
        if reply.is_out_of_bounds() {
            reply.take_back_to(0);
            reply.error(LOST_REPLY);
        }
        let mut scope = self.keyspace.scope(CLIENTS);
        if !mutant!(ServedStaysParked) {
            leave_queues(&mut scope, client);
        }
        tell(&mut scope, client, Event::Woken { connection: client.connection, reply: bytes });
        retried
    }
}

/// Whether the stream at `key` has nothing new for a client. Its command would look at all its
/// streams to find that out, and so for each of them that changes.
fn has_nothing_new(keyspace: &Keyspace, waiter: &Waiter, key: Key<'_>) -> bool {
    if waiter.wanted < Wanted::Entry {
        return false;
    }
    let mut scope = keyspace.view(waiter.db.into());
    let Ok(Some(stream)) = scope.view::<Stream<'_>>(key) else { return false };
    let newest = stream.iter_from(stream.len().saturating_sub(1)).next().map(|(id, _)| id);
    // A feed without entries has a reset for those who are behind it.
    let floor = || stream.feed_floor().filter(|_| keyspace.shared.has(Feature::FeedResets));
    let newest = newest.or_else(floor);
    if waiter.wanted == Wanted::Delivery {
        return stream.group(&waiter.group).is_some_and(|it| newest <= Some(it.delivered));
    }
    let mut seen = waiter.keys.iter().zip(&waiter.seen).filter(|(it, _)| *it == key.bytes);
    seen.all(|(_, &[ms, sequence])| newest <= Some(Id { ms, sequence }))
}
