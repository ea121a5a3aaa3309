//! What a shared object keeps about its clients, as one hidden hash.
//!
//! | field | value |
//! |---|---|
//! | `s`, client | the serial number of its last operation, and its user |
//! | `r`, client, member | its adds of the member up to this serial number are removed already |
//!
//! The second kind is an *early removal*: tabs see each other's adds before the store does. Each
//! field expires after its client.

use warlock_data::base::deadline::{Clock, Deadline};
use warlock_data::base::error::{CommandError, Outcome};
use warlock_data::base::limits::{OBJECT_CLIENT_MS_MAX, OBJECT_CLIENTS_BYTES_MAX, PARTS};
use warlock_data::base::placement::Key;
use warlock_data::log::entry::User;
use warlock_data::value::hash::Hash;
use warlock_data::value::tags::{ClientId, Operation, Tag, split_number};
use warlock_resp::mutant;

use super::record_name;
use crate::keyspace::records::OBJECT_CLIENTS_PREFIX;
use crate::keyspace::scope::Scope;

const SERIAL: u8 = b's';
const REMOVAL: u8 = b'r';

const DAY_MS: u64 = 24 * 3600 * 1000;

/// A copy of the record.
#[derive(Debug)]
pub struct Clients(Option<Hash<'static>>);

impl Clients {
    pub fn read(scope: &mut Scope<'_>, key: Key<'_>) -> Outcome<Self> {
        let name = record_name(scope, OBJECT_CLIENTS_PREFIX, key);
        scope.within(PARTS, |scope| scope.copy(scope.key(&name))).map(Self)
    }

    pub fn digest(&self) -> u64 {
        self.0.as_ref().map_or(0, |hash| hash.fields().digest())
    }

    /// The last operation of each client.
    pub fn serials(&self) -> impl Iterator<Item = Tag> {
        self.fields(SERIAL).map(|(tag, _)| tag)
    }

    /// Whether every client belongs to a user who `fits`.
    pub(crate) fn are_all_of(&self, fits: impl Fn(User) -> bool) -> bool {
        let user_in = |value: &[u8]| {
            let number = u64::from_be_bytes(split_number(value)?.1.try_into().ok()?);
            number.try_into().ok().map(User)
        };
        let mut fields = self.0.iter().flat_map(Hash::iter);
        fields.all(|(field, value)| field[0] != SERIAL || user_in(value).is_some_and(&fits))
    }

    /// The early removals, each with its member.
    pub fn removals(&self) -> impl Iterator<Item = (Tag, &[u8])> {
        self.fields(REMOVAL)
    }

    /// The last serial number of a client for which the user of this step may act.
    pub(super) fn admit(&self, scope: &Scope<'_>, client: ClientId) -> Outcome<u64> {
        if client.expires_ms <= scope.moment.date_ms() {
            return Err(EXPIRED);
        } else if !is_current(client, scope.moment.date_ms()) {
            return Err(TOO_EARLY);
        }
        let known = self.0.as_ref().and_then(|hash| hash.get(&field(SERIAL, client, b"")));
        let Some((serial, user)) = known.and_then(split_number) else { return Ok(0) };
        if user == user_of(scope) { Ok(serial) } else { Err(FOREIGN) }
    }

    /// Refuses operations that might take the record beyond its limit.
    pub(super) fn check_room(&self, client: ClientId, operations: &[(u64, Operation)]) -> Outcome {
        let last = |client| self.0.as_ref().map_or(0, |hash| last_serial(hash, client));
        let mut growth = if last(client) == 0 { FIELD_BYTES } else { 0 };
        for (member, seen) in operations.iter().filter_map(|(_, it)| it.target()) {
            let early = seen.as_slice().iter().filter(|it| is_early(**it, client, last(it.client)));
            growth += early.count() as u64 * (FIELD_BYTES + member.len() as u64);
        }
        let bytes = self.0.as_ref().map_or(0, |hash| hash.fields().bytes());
        if growth > 0 && bytes + growth > OBJECT_CLIENTS_BYTES_MAX { Err(CROWDED) } else { Ok(()) }
    }

    fn fields(&self, kind: u8) -> impl Iterator<Item = (Tag, &[u8])> {
        self.0.iter().flat_map(Hash::iter).filter_map(move |(field, value)| {
            let (client, member) = ClientId::split(field.strip_prefix(&[kind])?)?;
            Some((Tag { client, serial: split_number(value)?.0 }, member))
        })
    }
}

/// Records a client's new operations. Returns the digest of the record, and the serial numbers of
/// the adds that were removed before they arrived.
pub(super) fn record(
    scope: &mut Scope<'_>,
    key: Key<'_>,
    client: ClientId,
    operations: &[(u64, Operation)],
) -> Outcome<(u64, Vec<u64>)> {
    let name = record_name(scope, OBJECT_CLIENTS_PREFIX, key);
    let (user, date_ms, mut voided) = (user_of(scope), scope.moment.date_ms(), Vec::new());
    let clock = scope.moment.log;
    let edit = |hash: &mut Hash<'_>| {
        for (serial, operation) in operations {
            let Some((member, seen)) = operation.target() else { continue };
            for tag in seen.as_slice().iter().filter(|it| is_current(it.client, date_ms)) {
                let place = field(REMOVAL, tag.client, member);
                if is_early(*tag, client, last_serial(hash, tag.client))
                    && number(hash, &place) < tag.serial
                    && !mutant!(EarlyRemovalLost)
                {
                    put(hash, &place, &tag.serial.to_be_bytes(), end_of(tag.client, clock));
                }
            }
            let own = field(REMOVAL, client, member);
            let removed_through = number(hash, &own);
            voided.extend((*serial <= removed_through).then_some(*serial));
            if (1..=*serial).contains(&removed_through) {
                hash.remove(&own);
            }
        }
        let last = operations.last().map_or(0, |(serial, _)| *serial);
        let value = [last.to_be_bytes(), user].concat();
        put(hash, &field(SERIAL, client, b""), &value, end_of(client, clock));
        Ok(hash.fields().digest())
    };
    let digest = scope.within(PARTS, |scope| scope.edit(scope.key(&name), edit))?;
    Ok((digest, voided))
}

/// Whether the store takes operations of this client.
fn is_current(client: ClientId, date_ms: u64) -> bool {
    (date_ms + 1..=date_ms + OBJECT_CLIENT_MS_MAX).contains(&client.expires_ms)
}

/// Whether `author` has seen a tag that the store has not.
fn is_early(tag: Tag, author: ClientId, last_serial: u64) -> bool {
    ![author, ClientId::STORE].contains(&tag.client) && tag.serial > last_serial
}

/// A field outlasts its client by a day or more, and counts in log time, in case the date is wrong.
/// Whole days let fields expire together, because each expiry sends the state to all readers.
fn end_of(client: ClientId, clock: Clock) -> Deadline {
    Deadline::new(clock.log_ms(client.expires_ms).next_multiple_of(DAY_MS) + DAY_MS, false)
}

fn put(hash: &mut Hash<'_>, field: &[u8], value: &[u8], end: Deadline) {
    hash.update(field, value);
    if hash.deadline(field) < Some(end) {
        hash.set_deadline(field, Some(end));
    }
}

fn last_serial(hash: &Hash<'_>, client: ClientId) -> u64 {
    number(hash, &field(SERIAL, client, b""))
}

fn number(hash: &Hash<'_>, field: &[u8]) -> u64 {
    hash.get(field).and_then(split_number).map_or(0, |(number, _)| number)
}

fn field(kind: u8, client: ClientId, member: &[u8]) -> Vec<u8> {
    [&[kind][..], &client.to_bytes(), member].concat()
}

/// User 0 acts as `default`, so its clients survive the day that `default` gets a password.
fn user_of(scope: &Scope<'_>) -> [u8; 8] {
    let user = Some(scope.state().user).filter(|it| *it != User::ANONYMOUS);
    (user.unwrap_or(User::DEFAULT).0 as u64).to_be_bytes()
}

/// A field with its value, besides a member.
const FIELD_BYTES: u64 = 40;

const EXPIRED: CommandError = CommandError::refused(
    "EXPIRED the id of this client has expired, so nothing was executed now: take a new id",
);
const TOO_EARLY: CommandError = CommandError::refused(
    "ERR the id of a client must expire within 32 days: take the date from SHARED.HELLO",
);
const FOREIGN: CommandError = CommandError::refused(
    "NOPERM this client belongs to another user, who must submit its operations",
);
const CROWDED: CommandError = CommandError::refused(
    "ERR the object has too many clients whose ids have not expired: split it, or use ids that \
     expire sooner",
);
