//! Blocks clients on keys, and serves them.
//!
//! Each key has a queue in log order. After a step has changed the key, the queued commands are
//! executed again in turn while there is data. Clients are thus served first come, first served,
//! and no other step comes between an element and its delivery.

use std::collections::BTreeSet;
use std::sync::Arc;

use warlock_resp::{Protocol, ReplyWriter, Request, RequestSpans, mutant};

use super::grants::{serve_called, withdraw};
use super::{enter, put_record, tell};
use crate::base::deadline::MICROSECONDS;
use crate::base::error::OVERFULL;
use crate::base::limits::{BLOCKED_KEYS_MAX, BLOCKED_LENGTH_MAX, BLOCKED_LENGTH_OVERFULL, CLIENTS};
use crate::base::placement::Key;
use crate::keyspace::Keyspace;
use crate::keyspace::clients::blocked::{QueueEntry, Waiter, Wanted};
use crate::keyspace::clients::{BLOCKED, Client};
use crate::keyspace::events::{Event, LOST_REPLY};
use crate::keyspace::scope::Scope;
use crate::log::entry::{self, Caller, Entries, Head};
use crate::value::Kind;
use crate::value::stream::{Id, Stream};

/// Executes the commands of blocked clients.
pub(crate) trait Dispatcher {
    /// Executes a command again, whose turn it is at `key`. Returns whether it has replied.
    fn retry(
        &mut self,
        keyspace: &mut Keyspace,
        db: usize,
        request: &Request<'_>,
        key: &[u8],
        reply: &mut ReplyWriter<'_>,
    ) -> bool;

    /// Sends a read to the backing Redis, and returns its reply in RESP2.
    fn ask_redis(&self, scope: &Scope<'_>, words: &[&[u8]]) -> Vec<u8>;
}

/// What a command that found nothing waits for.
#[derive(Debug)]
pub(crate) struct Wait {
    pub(crate) wanted: Wanted,
    pub(crate) keys: Vec<Vec<u8>>,
    /// For how long, in milliseconds; for ever if it is 0.
    pub(crate) timeout_ms: u64,
    /// If one client of a consumer group gets nothing, the rest of that group is skipped.
    pub(crate) group: Vec<u8>,
    /// For each key the id behind which entries are wanted, if that is what the command says.
    pub(crate) seen: Vec<Id>,
    /// The command that is executed later, if that is another one than the client sent.
    pub(crate) words: Option<Vec<Vec<u8>>>,
}

impl Wait {
    pub(crate) fn new<'k>(wanted: Wanted, keys: impl Iterator<Item = &'k [u8]>, ms: u64) -> Self {
        let keys = keys.map(<[u8]>::to_vec).collect();
        Self { wanted, keys, timeout_ms: ms, group: Vec::new(), seen: Vec::new(), words: None }
    }
}

/// Whether a command may block.
#[derive(Clone, Copy, Debug)]
pub(crate) enum BlockMode<'a> {
    /// No: it is in a transaction, or outside the log.
    Never,
    /// Yes, at the end of the queues.
    Allowed,
    /// It is blocked, and has its turn at this key.
    Retry(&'a [u8]),
}

/// Blocks the client of a command that found nothing, or replies with an error. The command is at
/// `index` in the batch of `slot`.
pub(crate) fn block(
    keyspace: &mut Keyspace,
    (head, db): (Head, u8),
    (slot, index): (u64, u64),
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
    if entry.len() > BLOCKED_LENGTH_OVERFULL && keyspace.state.is_overfull() {
        return reply.error(OVERFULL);
    }
    let place = (if mutant!(LastComeFirstServed) { !slot } else { slot }, index);
    let timeout_us = timeout_ms.saturating_mul(MICROSECONDS) >> u8::from(mutant!(WaitCutShort));
    let deadline_us = keyspace.state.clock.log_time_us.saturating_add(timeout_us);
    let deadline_us = (timeout_ms > 0).then_some(deadline_us);
    let seen = seen.into_iter().map(|id| [id.ms, id.sequence]).collect();
    let waiter = Waiter { place, deadline_us, db, wanted, keys, group, seen, entry };
    let mut scope = keyspace.scope(CLIENTS);
    let client = make_ready(&mut scope, head.caller.expect("only who is named may wait"));
    let record = wincode::serialize(&waiter).expect("limits keep a waiter small");
    put_record(&mut scope, &client.key(BLOCKED), Some(&record));
    let hasher = scope.hasher;
    scope.state_mut().clients.blocked.insert(client, waiter, hasher);
}

/// Serves those for whom the last step has brought something.
#[inline]
pub(crate) fn serve(keyspace: &mut Keyspace, dispatcher: &mut impl Dispatcher) {
    while let Some(client) = keyspace.state.clients.blocked.next_called() {
        serve_called(keyspace, client);
    }
    while let Some((db, key)) = keyspace.state.clients.blocked.next_ready() {
        let key = keyspace.shared.hasher().key(&key);
        for wanted in [Wanted::Element, Wanted::Member, Wanted::Entry, Wanted::Delivery] {
            Queues { keyspace, dispatcher }.serve_queue(db, key, wanted);
        }
    }
}

/// Serves the queues of keys.
struct Queues<'a, D> {
    keyspace: &'a mut Keyspace,
    dispatcher: &'a mut D,
}

impl<D: Dispatcher> Queues<'_, D> {
    fn serve_queue(&mut self, db: usize, key: Key<'_>, wanted: Wanted) {
        let mut queued = QueueEntry::front(db, key.hash, wanted);
        let mut groups_served = BTreeSet::new();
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
            if !is_in_doubt && !has_nothing_new(self.keyspace, &waiter, key) {
                let key = self.preferred(&waiter, key);
                if self.retry(client, &waiter, key) {
                    continue;
                }
            }
            match wanted {
                Wanted::Element | Wanted::Member if is_in_doubt => return,
                Wanted::Delivery => drop(groups_served.insert(waiter.group.clone())),
                Wanted::Element | Wanted::Member | Wanted::Entry | Wanted::Grant { .. } => {}
            }
        }
    }

    /// The key at which to serve a client whose turn it is at `key`. One step may have filled
    /// several of its keys, and it has listed them by priority.
    fn preferred<'k>(&self, waiter: &'k Waiter, key: Key<'k>) -> Key<'k> {
        let Waiter { db, wanted, place, .. } = *waiter;
        let is_its_turn = |other: &Key<'_>| {
            let front = QueueEntry::front(db.into(), other.hash, wanted);
            let first = self.keyspace.state.clients.blocked.behind(front);
            first.is_some_and(|(queued, _)| queued.place == place)
                && self.may_have(db.into(), *other, wanted)
        };
        let before = waiter.keys.iter().take_while(|it| wanted < Wanted::Entry && *it != key.bytes);
        before
            .map(|other| self.keyspace.shared.hasher().key(other))
            .find(is_its_turn)
            .unwrap_or(key)
    }

    /// Whether a key is of the type that has what is wanted.
    fn may_have(&self, db: usize, key: Key<'_>, wanted: Wanted) -> bool {
        let mut scope = self.keyspace.view(db);
        let kind = match self.keyspace.shared.redis {
            Some(_) => match &self.dispatcher.ask_redis(&scope, &[b"TYPE", key.bytes])[..] {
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

    /// Executes the command of a blocked client again; returns whether that has ended its wait.
    fn retry(&mut self, client: Client, waiter: &Waiter, key: Key<'_>) -> bool {
        let mut spans = RequestSpans::default();
        let Some(Ok((head, request))) = Entries::new(&waiter.entry).next(&mut spans) else {
            return false;
        };
        let Some(caller) = head.caller else { return false };
        let mut bytes = Vec::new();
        let mut reply = ReplyWriter::new(&mut bytes, caller.protocol);
        reply.bound(self.keyspace.state.events.room_for_reply());
        let is_own = self.keyspace.state.clients.is_own(client);
        if !is_own {
            reply.limit(0);
        }
        self.keyspace.state.author = is_own.then_some(client.connection);
        let has_replied =
            self.dispatcher.retry(self.keyspace, waiter.db.into(), &request, key.bytes, &mut reply);
        self.keyspace.state.author = None;
        if !has_replied {
            return false;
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
        true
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
    if waiter.wanted == Wanted::Delivery {
        return stream.group(&waiter.group).is_some_and(|it| newest <= Some(it.delivered));
    }
    let mut seen = waiter.keys.iter().zip(&waiter.seen).filter(|(it, _)| *it == key.bytes);
    seen.all(|(_, &[ms, sequence])| newest <= Some(Id { ms, sequence }))
}

/// Answers a blocked client with an error, or as if its time were up. Returns whether it waited.
pub(super) fn end_wait(scope: &mut Scope<'_>, client: Client, error: Option<&str>) -> bool {
    wake(scope, client, |reply, wanted| match (error, wanted) {
        (Some(text), _) => reply.error(text),
        (None, Wanted::Grant { .. }) => reply.null(),
        (None, _) => reply.null_array(),
    })
}

/// Answers a blocked client, who has waited for this. Returns whether it did.
pub(super) fn wake(
    scope: &mut Scope<'_>,
    client: Client,
    answer: impl FnOnce(&mut ReplyWriter<'_>, Wanted),
) -> bool {
    let Some(waiter) = leave_queues(scope, client) else { return false };
    let mut spans = RequestSpans::default();
    let head = Entries::new(&waiter.entry).next(&mut spans).and_then(Result::ok);
    let protocol = head.and_then(|(head, _)| head.caller).map(|caller| caller.protocol);
    let mut bytes = Vec::new();
    answer(&mut ReplyWriter::new(&mut bytes, protocol.unwrap_or(Protocol::Resp2)), waiter.wanted);
    tell(scope, client, Event::Woken { connection: client.connection, reply: bytes });
    true
}

fn leave_queues(scope: &mut Scope<'_>, client: Client) -> Option<Arc<Waiter>> {
    let hasher = scope.hasher;
    let clients = &mut scope.state_mut().clients;
    let waiter = clients.blocked.remove(client, hasher)?;
    if clients.is_in_doubt(client.node) {
        // Others may have waited behind it for what is there.
        for key in &waiter.keys {
            clients.blocked.note_change(waiter.db.into(), hasher.key(key));
        }
    }
    put_record(scope, &client.key(BLOCKED), None);
    if let Wanted::Grant { number, .. } = waiter.wanted {
        withdraw(scope, client, number);
    }
    Some(waiter)
}

/// The client that is about to be blocked. What it has waited for before, if its node has given
/// that up, ends now; and so does all that an earlier start of its node has.
pub(crate) fn make_ready(scope: &mut Scope<'_>, caller: Caller) -> Client {
    let client = enter(scope, caller);
    leave_queues(scope, client);
    client
}
