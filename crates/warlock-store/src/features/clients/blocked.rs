//! Clients that wait for something to arrive at a key.
//!
//! Each key has a queue, in the order of the log. After a step that changed it, the commands of its
//! queue are executed again, one after the other, for as long as there is something. So whoever
//! came first is served first, and no other step comes between an element and its delivery.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Bound;
use std::sync::Arc;

use warlock_resp::{Protocol, ReplyWriter, Request, RequestSpans, mutant};
use wincode::{SchemaRead, SchemaWrite};

use super::{BLOCKED, Client};
use crate::apply::applier::Applier;
use crate::base::deadline::MICROSECONDS;
use crate::base::limits::{
    BLOCKED_KEYS_MAX, BLOCKED_LENGTH_MAX, BLOCKED_LENGTH_OVERFULL, CLIENTS, SEATS_PER_TRY,
};
use crate::base::placement::{Hasher, Key};
use crate::commands::OVERFULL;
use crate::commands::table::lookup;
use crate::keyspace::events::{Event, LOST_REPLY};
use crate::keyspace::scope::Scope;
use crate::log::entry::{self, Entries, Head};
use crate::value::Kind;
use crate::value::stream::{Id, Stream};

/// What a command that found nothing waits for.
#[derive(Debug)]
pub(crate) struct Wait {
    pub(crate) wanted: Wanted,
    pub(crate) keys: Vec<Vec<u8>>,
    /// For how long, in milliseconds; for ever if it is 0.
    pub(crate) timeout_ms: u64,
    /// Who is in one group gets nothing if the one before got nothing.
    pub(crate) group: Vec<u8>,
    /// For each key the id behind which entries are wanted, if that is what the command says.
    pub(crate) seen: Vec<Id>,
    /// The command that is executed later, if that is another one than the client sent.
    pub(crate) words: Option<Vec<Vec<u8>>>,
}

/// What has to arrive at a key.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, SchemaRead, SchemaWrite)]
pub(crate) enum Wanted {
    /// An element of a list.
    Element,
    /// A member of a sorted set.
    Member,
    /// An entry of a stream, which stays there for all others.
    Entry,
    /// An entry for a group of consumers, or the end of that group.
    Delivery,
    /// Nothing: the claim with this number has to be granted, before its session ends.
    Grant { number: u64, session: Option<u64> },
}

/// Whether a command may wait.
#[derive(Clone, Copy, Debug)]
pub(crate) enum BlockMode<'a> {
    /// No: it is part of a transaction, or beside the log.
    Never,
    /// Yes, behind all who do already.
    Allowed,
    /// It does, and it is its turn at this key.
    Retry(&'a [u8]),
}

/// A blocked client.
#[derive(Debug, SchemaRead, SchemaWrite)]
pub(super) struct Waiter {
    /// Where its command is in the log: the slot, and the place in that.
    place: (u64, u64),
    deadline_us: Option<u64>,
    db: u8,
    wanted: Wanted,
    keys: Vec<Vec<u8>>,
    group: Vec<u8>,
    seen: Vec<[u64; 2]>,
    /// The command, as an entry of the log.
    entry: Vec<u8>,
}

/// What the [`Waiter`] with this encoding waits for.
pub(crate) fn wanted_by(waiter: &[u8]) -> Option<Wanted> {
    Waiter::decode(waiter).map(|waiter| waiter.wanted)
}

impl Waiter {
    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        wincode::deserialize_exact(bytes).ok()
    }

    /// What it costs to find, for one change, that it has to go on waiting.
    fn retried(&self) -> u64 {
        if self.wanted >= Wanted::Entry { self.keys.len() as u64 } else { 0 }
    }

    fn seats(&self, hasher: Hasher) -> impl Iterator<Item = QueueEntry> {
        let Self { place, db, wanted, .. } = *self;
        self.keys.iter().map(move |key| QueueEntry {
            db: db.into(),
            hash: hasher.hash(key),
            wanted,
            place,
        })
    }
}

/// A place in the queue of a key. Keys with one hash share a queue: that costs a try in vain.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct QueueEntry {
    db: usize,
    hash: u64,
    wanted: Wanted,
    place: (u64, u64),
}

impl QueueEntry {
    /// Before all others.
    const fn front(db: usize, hash: u64, wanted: Wanted) -> Self {
        Self { db, hash, wanted, place: (0, 0) }
    }
}

/// All blocked clients.
#[derive(Debug, Default)]
pub(crate) struct BlockedClients {
    waiters: BTreeMap<Client, Arc<Waiter>>,
    queues: BTreeMap<QueueEntry, Client>,
    deadlines: BTreeSet<(u64, Client)>,
    /// Databases and keys whose queues have to be looked at; none between two steps.
    ready: VecDeque<(usize, Vec<u8>)>,
    /// The same for clients whose claims have to be looked at.
    pub(crate) called: VecDeque<Client>,
    retried: u64,
}

impl BlockedClients {
    pub(super) fn insert(&mut self, client: Client, waiter: Waiter, hasher: Hasher) {
        self.queues.extend(waiter.seats(hasher).map(|seat| (seat, client)));
        self.deadlines.extend(waiter.deadline_us.map(|us| (us, client)));
        self.retried += waiter.retried();
        self.waiters.insert(client, Arc::new(waiter));
    }

    fn remove(&mut self, client: Client, hasher: Hasher) -> Option<Arc<Waiter>> {
        let waiter = self.waiters.remove(&client)?;
        for seat in waiter.seats(hasher) {
            self.queues.remove(&seat);
        }
        if let Some(us) = waiter.deadline_us {
            self.deadlines.remove(&(us, client));
        }
        self.retried -= waiter.retried();
        Some(waiter)
    }

    /// A key has changed.
    pub(crate) fn note_change(&mut self, db: usize, key: Key<'_>) {
        let is_last = self.ready.back().is_some_and(|(it, last)| (*it, &**last) == (db, key.bytes));
        if self.is_awaited(db, key) && !is_last {
            self.ready.push_back((db, key.bytes.to_vec()));
        }
    }

    /// Whether somebody waits for anything at a key.
    pub(crate) fn is_awaited(&self, db: usize, key: Key<'_>) -> bool {
        let first = self.queues.range(QueueEntry::front(db, key.hash, Wanted::Element)..).next();
        first.is_some_and(|(seat, _)| (seat.db, seat.hash) == (db, key.hash))
    }

    /// Has the keys of those looked at again who are meant, by client and database.
    pub(crate) fn reconsider(&mut self, is_meant: impl Fn(Client, usize) -> bool) {
        let meant = self.waiters.iter().filter(|(client, it)| is_meant(**client, it.db.into()));
        let keys = meant.flat_map(|(_, it)| it.keys.iter().map(|key| (usize::from(it.db), key)));
        let keys: BTreeSet<_> = keys.collect();
        self.ready.extend(keys.into_iter().map(|(db, key)| (db, key.clone())));
    }

    /// Has the claims of the clients of a node looked at again.
    pub(super) fn call_all(&mut self, node: u16) {
        self.called.extend(self.waiters.range(Client::all_of(node)).map(|(client, _)| *client));
    }

    /// The step was taken back, and has brought nothing for anybody.
    pub(crate) fn forget_changes(&mut self) {
        self.ready.clear();
        self.called.clear();
    }

    pub(super) fn wanted(&self, client: Client) -> Option<Wanted> {
        self.waiters.get(&client).map(|waiter| waiter.wanted)
    }

    /// Whether somebody waits at a key.
    pub(crate) fn has_queue(&self, db: usize, key: Key<'_>, wanted: Wanted) -> bool {
        self.behind(QueueEntry::front(db, key.hash, wanted)).is_some()
    }

    /// Who is next in the same queue.
    fn behind(&self, seat: QueueEntry) -> Option<(QueueEntry, Client)> {
        let mut behind = self.queues.range((Bound::Excluded(seat), Bound::Unbounded));
        let (next, client) = behind.next()?;
        (QueueEntry { place: seat.place, ..*next } == seat).then_some((*next, *client))
    }

    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.waiters.is_empty()
    }

    pub(super) fn len(&self) -> u64 {
        self.waiters.len() as u64
    }

    /// What one change may cost beyond what it brings, in keys that are looked at: some in vain,
    /// and who is served leaves the queues of all its keys.
    pub(super) fn tries(&self) -> u64 {
        self.retried + self.queues.len().saturating_sub(self.waiters.len()) as u64 / SEATS_PER_TRY
    }

    pub(super) fn first_deadline(&self) -> Option<(u64, Client)> {
        self.deadlines.first().copied()
    }

    pub(super) fn clients(&self, node: u16) -> impl Iterator<Item = Client> {
        self.waiters.range(Client::all_of(node)).map(|(client, _)| *client)
    }
}

impl Applier {
    /// Parks the client of a command in database `db` that found nothing, or says why not.
    pub(crate) fn block(
        &mut self,
        (head, db): (Head, u8),
        request: &Request<'_>,
        wait: Wait,
        reply: &mut ReplyWriter<'_>,
    ) {
        let Wait { wanted, keys, timeout_ms, group, seen, words } = wait;
        let mut entry = Vec::new();
        match &words {
            Some(words) => entry::encode(head, words.iter().map(Vec::as_slice), &mut entry),
            None => entry::encode(head, request.args(), &mut entry),
        }
        if entry.len() > BLOCKED_LENGTH_MAX || keys.len() > BLOCKED_KEYS_MAX {
            return reply.error(&format!(
                "ERR a command that waits has at most {BLOCKED_KEYS_MAX} keys and \
                 {BLOCKED_LENGTH_MAX} bytes"
            ));
        }
        if entry.len() > BLOCKED_LENGTH_OVERFULL && self.state.is_overfull() {
            return reply.error(OVERFULL);
        }
        let (slot, index) = self.place();
        let place = (if mutant!(LastComeFirstServed) { !slot } else { slot }, index);
        let timeout_us = timeout_ms.saturating_mul(MICROSECONDS) >> u8::from(mutant!(WaitCutShort));
        let deadline_us = self.state.clock.log_time_us.saturating_add(timeout_us);
        let deadline_us = (timeout_ms > 0).then_some(deadline_us);
        let seen = seen.into_iter().map(|id| [id.ms, id.sequence]).collect();
        let waiter = Waiter { place, deadline_us, db, wanted, keys, group, seen, entry };
        let mut scope = self.scope(CLIENTS);
        let client = scope.make_ready(head.caller.expect("only who is named may wait"));
        let record = wincode::serialize(&waiter).expect("limits keep a waiter small");
        scope.put_record(&client.key(BLOCKED), Some(&record));
        let hasher = scope.hasher;
        scope.state_mut().clients.blocked.insert(client, waiter, hasher);
    }

    /// Serves those for whom the last step has brought something.
    #[inline]
    pub(crate) fn serve_blocked(&mut self) {
        while let Some(client) = self.state.clients.blocked.called.pop_front() {
            self.serve_called(client);
        }
        while let Some((db, key)) = self.state.clients.blocked.ready.pop_front() {
            let key = self.shared.hasher().key(&key);
            for wanted in [Wanted::Element, Wanted::Member, Wanted::Entry, Wanted::Delivery] {
                self.serve_queue(db, key, wanted);
            }
        }
    }

    fn serve_queue(&mut self, db: usize, key: Key<'_>, wanted: Wanted) {
        let mut seat = QueueEntry::front(db, key.hash, wanted);
        let mut groups_served = BTreeSet::new();
        while let Some((next, client)) = self.state.clients.blocked.behind(seat)
            && self.may_have(db, key, wanted)
        {
            seat = next;
            let waiter = Arc::clone(&self.state.clients.blocked.waiters[&client]);
            if groups_served.contains(&waiter.group) {
                continue;
            }
            // What is given to a client that may be gone may be lost.
            let is_in_doubt = self.state.clients.is_in_doubt(client.node);
            if !is_in_doubt
                && !self.has_nothing_new(&waiter, key)
                && self.retry(client, &waiter, self.preferred(&waiter, key))
            {
                continue;
            }
            match wanted {
                Wanted::Element | Wanted::Member if is_in_doubt => return,
                Wanted::Delivery => drop(groups_served.insert(waiter.group.clone())),
                Wanted::Element | Wanted::Member | Wanted::Entry | Wanted::Grant { .. } => {}
            }
        }
    }

    /// Where a client is served whose turn it is at `key`: one step may have filled several, and
    /// it has named them by priority.
    fn preferred<'k>(&self, waiter: &'k Waiter, key: Key<'k>) -> Key<'k> {
        let Waiter { db, wanted, place, .. } = *waiter;
        let is_its_turn = |other: &Key<'_>| {
            let first =
                self.state.clients.blocked.behind(QueueEntry::front(db.into(), other.hash, wanted));
            first.is_some_and(|(seat, _)| seat.place == place)
                && self.may_have(db.into(), *other, wanted)
        };
        let before = waiter.keys.iter().take_while(|it| wanted < Wanted::Entry && *it != key.bytes);
        before.map(|other| self.shared.hasher().key(other)).find(is_its_turn).unwrap_or(key)
    }

    /// Whether a key is of the type that has what is wanted.
    fn may_have(&self, db: usize, key: Key<'_>, wanted: Wanted) -> bool {
        let mut scope = Scope::of_log(&self.shared, db, &self.state, 0);
        let kind = match self.shared.redis {
            Some(_) => match &scope.ask_redis(&[b"TYPE", key.bytes])[..] {
                b"+list\r\n" => Some(Kind::List),
                b"+zset\r\n" => Some(Kind::SortedSet),
                b"+stream\r\n" => Some(Kind::Stream),
                _ => None,
            },
            None => scope.get(key).ok().flatten().map(|item| item.kind()),
        };
        match wanted {
            Wanted::Element => kind == Some(Kind::List),
            Wanted::Member => kind == Some(Kind::SortedSet),
            Wanted::Entry => kind == Some(Kind::Stream),
            Wanted::Delivery | Wanted::Grant { .. } => true,
        }
    }

    /// Whether the stream at `key` has nothing new for a client. Its command would look at all its
    /// streams to find that out, and so for each of them that changes.
    fn has_nothing_new(&self, waiter: &Waiter, key: Key<'_>) -> bool {
        if waiter.wanted < Wanted::Entry {
            return false;
        }
        let mut scope = Scope::of_log(&self.shared, waiter.db.into(), &self.state, 0);
        let Ok(Some(stream)) = scope.view::<Stream<'_>>(key) else { return false };
        let newest = stream.iter_from(stream.len().saturating_sub(1)).next().map(|(id, _)| id);
        if waiter.wanted == Wanted::Delivery {
            return stream.group(&waiter.group).is_some_and(|it| newest <= Some(it.delivered));
        }
        let mut seen = waiter.keys.iter().zip(&waiter.seen).filter(|(it, _)| *it == key.bytes);
        seen.all(|(_, &[ms, sequence])| newest <= Some(Id { ms, sequence }))
    }

    /// Executes the command of a blocked client again; says whether that has ended its wait.
    fn retry(&mut self, client: Client, waiter: &Waiter, key: Key<'_>) -> bool {
        let mut spans = RequestSpans::default();
        let Some(Ok((head, request))) = Entries::new(&waiter.entry).next(&mut spans) else {
            return false;
        };
        let (Some(spec), Some(caller)) = (lookup(request.name()), head.caller) else {
            return false;
        };
        let mut bytes = Vec::new();
        let mut reply = ReplyWriter::new(&mut bytes, caller.protocol);
        reply.bound(self.state.events.room_for_reply());
        if !self.state.clients.is_own(client) {
            reply.limit(0);
        }
        let block_mode = BlockMode::Retry(key.bytes);
        self.state.author = self.state.clients.is_own(client).then_some(client.connection);
        let wait = self.step(spec, waiter.db.into(), &request, block_mode, &mut reply);
        self.state.author = None;
        if wait.is_some() {
            return false;
        }
        #[expect(clippy::disallowed_methods, reason = "the command has been executed")]
        if reply.is_out_of_bounds() {
            reply.take_back_to(0);
            reply.error(LOST_REPLY);
        }
        let mut scope = self.scope(CLIENTS);
        if !mutant!(ServedStaysParked) {
            scope.leave_queues(client);
        }
        scope.tell(client, Event::Woken { connection: client.connection, reply: bytes });
        true
    }
}

impl Scope<'_> {
    /// Answers a blocked client with an error, or as if its time were up. Says whether it waited.
    pub(super) fn end_wait(&mut self, client: Client, error: Option<&str>) -> bool {
        self.wake(client, |reply, wanted| match (error, wanted) {
            (Some(text), _) => reply.error(text),
            (None, Wanted::Grant { .. }) => reply.null(),
            (None, _) => reply.null_array(),
        })
    }

    /// Answers a blocked client, who has waited for this. Says whether it did.
    pub(super) fn wake(
        &mut self,
        client: Client,
        answer: impl FnOnce(&mut ReplyWriter<'_>, Wanted),
    ) -> bool {
        let Some(waiter) = self.leave_queues(client) else { return false };
        let mut spans = RequestSpans::default();
        let head = Entries::new(&waiter.entry).next(&mut spans).and_then(Result::ok);
        let protocol = head.and_then(|(head, _)| head.caller).map(|caller| caller.protocol);
        let mut bytes = Vec::new();
        answer(
            &mut ReplyWriter::new(&mut bytes, protocol.unwrap_or(Protocol::Resp2)),
            waiter.wanted,
        );
        self.tell(client, Event::Woken { connection: client.connection, reply: bytes });
        true
    }

    pub(super) fn leave_queues(&mut self, client: Client) -> Option<Arc<Waiter>> {
        let hasher = self.hasher;
        let clients = &mut self.state_mut().clients;
        let waiter = clients.blocked.remove(client, hasher)?;
        if clients.is_in_doubt(client.node) {
            // Others may have waited behind it for what is there.
            for key in &waiter.keys {
                clients.blocked.note_change(waiter.db.into(), hasher.key(key));
            }
        }
        self.put_record(&client.key(BLOCKED), None);
        if let Wanted::Grant { number, .. } = waiter.wanted {
            self.withdraw(client, number);
        }
        Some(waiter)
    }
}
