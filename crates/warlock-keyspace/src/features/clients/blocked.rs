//! Blocks clients, and ends their waits.

use std::sync::Arc;

use warlock_data::base::deadline::MICROSECONDS;
use warlock_data::base::error::OVERFULL;
use warlock_data::base::limits::{
    BLOCKED_KEYS_MAX, BLOCKED_LENGTH_MAX, BLOCKED_LENGTH_OVERFULL, CLIENTS,
};
use warlock_data::log::entry::{self, Caller, Entries, Head, User};
use warlock_data::value::stream::Id;
use warlock_resp::{Protocol, ReplyWriter, Request, RequestSpans, mutant};

use super::grants::{note_timeout, withdraw};
use super::offers::put_offers;
use super::{enter, put_record, tell};
use crate::keyspace::Keyspace;
use crate::keyspace::app_usage::Resource;
use crate::keyspace::clients::blocked::{Waiter, Wanted};
use crate::keyspace::clients::offers::{ByGroup, Subject};
use crate::keyspace::clients::{BLOCKED, Client};
use crate::keyspace::events::Event;
use crate::keyspace::scope::Scope;

/// What a command that found nothing waits for.
#[derive(Debug)]
pub struct Wait {
    pub wanted: Wanted,
    pub keys: Vec<Vec<u8>>,
    /// For how long, in milliseconds; for ever if it is 0.
    pub timeout_ms: u64,
    /// If one client of a consumer group gets nothing, the rest of that group is skipped.
    pub group: Vec<u8>,
    /// For each key the id behind which entries are wanted, if that is what the command says.
    pub seen: Vec<Id>,
    /// After so many milliseconds the command may find something, although no key has changed.
    pub recheck_ms: Option<u64>,
    /// The command that is executed later, if that is another one than the client sent.
    pub words: Option<Vec<Vec<u8>>>,
}

impl Wait {
    pub fn new<'k>(wanted: Wanted, keys: impl Iterator<Item = &'k [u8]>, ms: u64) -> Self {
        let keys = keys.map(<[u8]>::to_vec).collect();
        let (group, seen) = (Vec::new(), Vec::new());
        Self { wanted, keys, timeout_ms: ms, group, seen, recheck_ms: None, words: None }
    }
}

/// Whether a command may block.
#[derive(Clone, Copy, Debug)]
pub enum BlockMode<'a> {
    /// No: it is in a transaction, or outside the log.
    Never,
    /// Yes, at the end of the queues.
    Allowed,
    /// It is blocked, and has its turn.
    Retry(Turn<'a>),
}

/// What a blocked client may take when its command is executed again.
#[derive(Clone, Copy, Debug)]
pub struct Turn<'a> {
    pub key: &'a [u8],
    /// How many elements are not reserved for earlier clients.
    pub most: u64,
}

impl<'a> Turn<'a> {
    /// The turn of the first client in the queue of `key`.
    pub(super) const fn first_at(key: &'a [u8]) -> Self {
        Self { key, most: u64::MAX }
    }
}

/// Blocks the client of a command that found nothing, or replies with an error. The command is at
/// `index` in the batch of `slot`. Returns whether the client is blocked.
pub fn block(
    keyspace: &mut Keyspace,
    (head, db): (Head, u8),
    (slot, index): (u64, u64),
    request: &Request<'_>,
    wait: Wait,
    reply: &mut ReplyWriter<'_>,
) -> bool {
    let Wait { wanted, keys, timeout_ms, group, seen, recheck_ms, words } = wait;
    // Its arrival has had its effect, and must not count against its length.
    let (head, mut entry) = (Head { arrival: None, ..head }, Vec::new());
    match &words {
        Some(words) => entry::encode(head, words.iter().map(Vec::as_slice), &mut entry),
        None => entry::encode(head, request.args(), &mut entry),
    }
    if entry.len() > BLOCKED_LENGTH_MAX || keys.len() > BLOCKED_KEYS_MAX {
        reply.error(&format!(
            "ERR a command that waits has at most {BLOCKED_KEYS_MAX} keys and \
             {BLOCKED_LENGTH_MAX} bytes"
        ));
        return false;
    }
    if entry.len() > BLOCKED_LENGTH_OVERFULL && keyspace.state.is_overfull() {
        reply.error(OVERFULL);
        return false;
    }
    // A request for a lock has been admitted with its claim.
    let bytes = accounted_bytes(&entry, &keys);
    if !matches!(wanted, Wanted::Grant { .. } | Wanted::Sweep { .. })
        && let Err(refusal) = keyspace.state.admit_app(head.user, || bytes)
    {
        reply.error(&refusal);
        return false;
    }
    keyspace.state.charge_app(head.user, Resource::Waits, || bytes.cast_signed());
    let place = (if mutant!(LastComeFirstServed) { !slot } else { slot }, index);
    let timeout_us = timeout_ms.saturating_mul(MICROSECONDS) >> u8::from(mutant!(WaitCutShort));
    let deadline_us = keyspace.state.clock.log_time_us.saturating_add(timeout_us);
    let deadline_us = (timeout_ms > 0).then_some(deadline_us);
    let seen = seen.into_iter().map(|id| [id.ms, id.sequence]).collect();
    let (demand, revision) = (0, 0);
    let mut waiter =
        Waiter { place, deadline_us, db, wanted, keys, group, seen, entry, demand, revision };
    if let Some(ms) = recheck_ms {
        waiter.recheck_at(after(keyspace, ms), deadline_us.unwrap_or(u64::MAX));
    }
    let mut scope = keyspace.scope(CLIENTS);
    let client = make_ready(&mut scope, head.caller.expect("only who is named may wait"));
    let hasher = scope.hasher;
    scope.state_mut().clients.unsettled.note_arrival(&mut waiter, hasher);
    seat(&mut scope, client, waiter);
    true
}

/// The bytes that a wait counts in the quota of an app. Its record and the index each have a copy.
fn accounted_bytes(entry: &[u8], keys: &[Vec<u8>]) -> u64 {
    let keys = keys.iter().map(|key| 64 + key.len()).sum::<usize>();
    2 * (128 + entry.len() + keys) as u64
}

/// The user of a wait, and the bytes that the wait counts in a quota.
pub(crate) fn charge_of(waiter: &Waiter) -> (User, u64) {
    let mut spans = RequestSpans::default();
    let head = Entries::new(&waiter.entry).next(&mut spans).and_then(Result::ok);
    let user = head.map_or(User::ANONYMOUS, |(head, _)| head.user);
    (user, accounted_bytes(&waiter.entry, &waiter.keys))
}

/// Keeps the place of a client whose recheck has found nothing, until the next one in `ms`.
pub(super) fn postpone(keyspace: &mut Keyspace, client: Client, ms: u64, end_us: u64) {
    let next_us = after(keyspace, ms);
    update(keyspace, client, |waiter| waiter.recheck_at(next_us, end_us));
}

/// Lets a client whose time is up wait for another `ms`.
pub(super) fn extend_wait(keyspace: &mut Keyspace, client: Client, ms: u64) {
    let deadline_us = after(keyspace, ms);
    update(keyspace, client, |waiter| waiter.deadline_us = Some(deadline_us));
}

fn update(keyspace: &mut Keyspace, client: Client, change: impl FnOnce(&mut Waiter)) {
    let hasher = keyspace.shared.hasher();
    let waiter = keyspace.state.clients.blocked.remove(client, hasher).expect("it is blocked");
    let mut waiter = Arc::unwrap_or_clone(waiter);
    change(&mut waiter);
    seat(&mut keyspace.scope(CLIENTS), client, waiter);
}

fn after(keyspace: &Keyspace, ms: u64) -> u64 {
    keyspace.state.clock.log_time_us.saturating_add(ms.saturating_mul(MICROSECONDS))
}

fn seat(scope: &mut Scope<'_>, client: Client, waiter: Waiter) {
    let record = wincode::serialize(&waiter).expect("limits keep a waiter small");
    put_record(scope, &client.key(BLOCKED), Some(&record));
    let hasher = scope.hasher;
    scope.state_mut().clients.blocked.insert(client, waiter, hasher);
}

/// Answers a blocked client with an error, or as if its time were up. Returns whether it waited.
pub fn end_wait(scope: &mut Scope<'_>, client: Client, error: Option<&str>) -> bool {
    if error.is_none() {
        note_timeout(scope, client);
    }
    wake(scope, client, |reply, wanted| match (error, wanted) {
        (_, Wanted::Sweep { reply: count, .. }) => reply.integer(count),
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

pub(super) fn leave_queues(scope: &mut Scope<'_>, client: Client) -> Option<Arc<Waiter>> {
    let hasher = scope.hasher;
    let clients = &mut scope.state_mut().clients;
    let waiter = clients.blocked.remove(client, hasher)?;
    clients.unsettled.note_departure(&waiter, hasher);
    if clients.is_in_doubt(client.node) {
        // Others may have waited behind it for what is there.
        for key in &waiter.keys {
            clients.blocked.note_change(waiter.db.into(), hasher.key(key));
        }
    }
    if !clients.offers.is_empty() {
        // What was on offer to it goes to the next client, or to nobody.
        let Waiter { db, wanted, .. } = *waiter;
        for key in &waiter.keys {
            if clients.offers.of(&Subject::Queue { db, key: key.clone(), wanted }).is_some() {
                clients.blocked.revisit(db.into(), key.clone());
            }
        }
    }
    put_record(scope, &client.key(BLOCKED), None);
    if scope.state().quotas.has_apps() {
        let (user, bytes) = charge_of(&waiter);
        scope.state_mut().charge_app(user, Resource::Waits, || -bytes.cast_signed());
    }
    if let Wanted::Grant { number, .. } = waiter.wanted {
        put_offers(scope, Subject::Claim(client), ByGroup::new());
        withdraw(scope, client, number);
    }
    Some(waiter)
}

/// The client that is about to be blocked. What it has waited for before, if its node has given
/// that up, ends now; and so does all that an earlier start of its node has.
pub fn make_ready(scope: &mut Scope<'_>, caller: Caller) -> Client {
    let client = enter(scope, caller);
    leave_queues(scope, client);
    client
}
