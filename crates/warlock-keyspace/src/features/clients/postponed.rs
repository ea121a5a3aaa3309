//! Stores postponed entries. Like blocked clients, they belong to one process of a node.

use warlock_data::base::limits::CLIENTS;
use warlock_data::log::entry::{self, EntryId, Head};
use warlock_resp::Request;

use super::{put_record, tell};
use crate::features::parts::STRINGS;
use crate::keyspace::Keyspace;
use crate::keyspace::clients::postponed::{Cause, Envelope, Hold};
use crate::keyspace::clients::{Client, HOLD, POSTPONED};
use crate::keyspace::events::Event;
use crate::keyspace::scope::Scope;

const SMALL: &str = "limits keep the record small";

/// Appends an entry to the queue of its client.
pub fn push(
    scope: &mut Scope<'_>,
    (client, id): (Client, EntryId),
    envelope: Envelope,
    (head, request): (Head, &Request<'_>),
) {
    let mut record = wincode::serialize(&envelope).expect(SMALL);
    entry::encode(head, request.args(), &mut record);
    put_record(scope, &key(client, id), Some(&record));
    scope.state_mut().clients.postponed.insert(client, id, envelope);
}

/// Removes the first entry of a client, and its hold.
pub fn pop(scope: &mut Scope<'_>, client: Client) -> Option<EntryId> {
    let id = scope.state_mut().clients.postponed.pop(client)?;
    put_record(scope, &key(client, id), None);
    put_hold(scope, client, None);
    Some(id)
}

/// The envelope and the encoding of an entry, unless they have more than `length_max` bytes.
pub fn read(
    keyspace: &Keyspace,
    (client, id): (Client, EntryId),
    length_max: usize,
) -> Option<(Envelope, Vec<u8>)> {
    let (mut scope, key) = (keyspace.view(CLIENTS), key(client, id));
    let record = scope.string(scope.key(&key)).expect(STRINGS)?;
    let record = (record.len() <= length_max).then(|| record.bytes())?;
    Envelope::open(&record).map(|(envelope, entry)| (envelope, entry.to_vec()))
}

pub fn put_hold(scope: &mut Scope<'_>, client: Client, hold: Option<Hold>) {
    if scope.state().clients.postponed.hold(client) != hold.as_ref() {
        let record = hold.as_ref().map(|hold| wincode::serialize(hold).expect(SMALL));
        put_record(scope, &client.key(HOLD), record.as_deref());
        scope.state_mut().clients.postponed.set_hold(client, hold);
    }
}

/// Drops the entries of a connection that its node has given up, if nobody would resume them or
/// they would register it again. Others are about to be executed.
pub(super) fn cancel(scope: &mut Scope<'_>, client: Client, reason: &'static str) {
    let postponed = &scope.state().clients.postponed;
    let is_paused = postponed.hold(client).is_some_and(|hold| hold.cause == Cause::Paused);
    if is_paused || postponed.of(client).any(|(_, envelope)| envelope.binds) {
        drop_all(scope, client, reason);
    }
}

/// Removes all entries of a client, and tells its node that they were not executed.
pub fn drop_all(scope: &mut Scope<'_>, client: Client, reason: &'static str) {
    while let Some(entry) = pop(scope, client) {
        tell(scope, client, Event::Dropped { connection: client.connection, entry, reason });
    }
}

fn key(client: Client, id: EntryId) -> Vec<u8> {
    [client.key(POSTPONED), wincode::serialize(&id).expect(SMALL)].concat()
}
