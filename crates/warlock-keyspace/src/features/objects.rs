//! Shared objects: sets and counters that clients change with numbered operations.
//!
//! The object is an ordinary key. Beside it, a hidden record has the last serial number of each of
//! its [clients], and another one its recent [history].

pub mod clients;
pub mod history;

use warlock_data::base::error::{CommandError, Outcome};
use warlock_data::base::limits::OBJECT_BYTES_MAX;
use warlock_data::base::placement::Key;
use warlock_data::value::item::Item;
use warlock_data::value::set::Set;
use warlock_data::value::tags::{ClientId, Operation, Tag};
use warlock_data::value::{Kind, Value};
use warlock_errors::texts::SERIAL_EXPECTED;
use warlock_resp::mutant;

use self::clients::Clients;
use self::history::{Content, Event, Position};
use crate::keyspace::notification::Notification;
use crate::keyspace::scope::Scope;

/// What the key of an object holds.
#[derive(Debug)]
pub enum Object {
    Absent,
    Set(Set<'static>),
    Counter(i64),
}

impl Object {
    pub fn read(scope: &mut Scope<'_>, key: Key<'_>) -> Outcome<Self> {
        let Some(item) = scope.get(key)? else { return Ok(Self::Absent) };
        match (item.kind(), item.value()) {
            (Kind::Set, _) => Ok(scope.copy(key)?.map_or(Self::Absent, Self::Set)),
            (Kind::String, Value::Packed(digits)) => {
                warlock_resp::decimal::parse(&digits).map(Self::Counter).ok_or(NO_OBJECT)
            }
            _ => Err(NO_OBJECT),
        }
    }

    pub fn content(&self) -> Content {
        match self {
            Self::Absent => Content::Absent,
            Self::Set(set) => Content::of(set),
            Self::Counter(value) => Content::Counter(*value),
        }
    }
}

/// Executes those of a client's operations that are new. The first one has the serial number
/// `from`. Returns the client's last serial number.
pub fn apply(
    scope: &mut Scope<'_>,
    key: Key<'_>,
    (client, from): (ClientId, u64),
    operations: Vec<Operation>,
) -> Outcome<u64> {
    let clients = Clients::read(scope, key)?;
    let last = clients.admit(scope, client)?;
    if from > last + 1 {
        let next = last + 1;
        return Err(format!("{SERIAL_EXPECTED}{next} and got {from}: nothing was executed").into());
    }
    let is_new = |(serial, _): &(u64, Operation)| *serial > last || mutant!(OperationRunsAgain);
    let operations: Vec<_> = (from..).zip(operations).filter(is_new).collect();
    let Some(&(last, _)) = operations.last() else { return Ok(last) };
    let object = Object::read(scope, key)?;
    let before = Position { clients: clients.digest(), content: object.content() };
    let sum = check(&object, &operations)?;
    clients.check_room(client, &operations)?;
    // A copy that is still alive would make each edit copy its path through the tree.
    drop((object, clients));
    let (clients, voided) = clients::record(scope, key, client, &operations)?;
    let content = match sum {
        Some(sum) => put_counter(scope, key, sum)?,
        None => retag(scope, key, client, &operations, &voided)?,
    };
    // The serial number has changed, even if the key has not.
    scope.touch(key, Notification::NONE);
    history::append(
        scope,
        key,
        before,
        Position { clients, content },
        &Event { client, operations },
    );
    Ok(last)
}

/// Gives the members of a plain set their tags. Returns whether the key was such a set.
pub fn share(scope: &mut Scope<'_>, key: Key<'_>) -> Outcome<bool> {
    let plain = scope.view::<Set<'_>>(key)?.filter(|set| !set.is_shared());
    let Some((members, bytes)) = plain.map(|it| (it.members().len(), it.members().bytes())) else {
        return Ok(false);
    };
    if bytes + members * TAG_BYTES > OBJECT_BYTES_MAX {
        return Err(too_large());
    }
    scope.work(members)?;
    scope.edit(key, |set: &mut Set<'_>| {
        set.share();
        Ok(true)
    })
}

/// Edits a set for an ordinary command, and records the change if the set is shared.
#[inline]
pub fn edit_members<T>(
    scope: &mut Scope<'_>,
    key: Key<'_>,
    edit: impl FnOnce(&mut Set<'_>) -> T,
) -> Outcome<T> {
    let (result, change) = scope.edit(key, |set: &mut Set<'_>| {
        let before = set.is_shared().then(|| Content::of(set));
        let result = edit(set);
        Ok((result, before.map(|before| ([before, Content::of(set)], set.take_journal()))))
    })?;
    if let Some((contents, operations)) = change.filter(|(_, all)| !all.is_empty()) {
        let clients = Clients::read(scope, key)?.digest();
        let [before, after] = contents.map(|content| Position { clients, content });
        history::append(scope, key, before, after, &Event { client: ClientId::STORE, operations });
    }
    Ok(result)
}

/// Refuses operations that do not suit the object. Returns the new value of a counter.
fn check(object: &Object, operations: &[(u64, Operation)]) -> Outcome<Option<i64>> {
    let (mut sum, mut bytes) = match (object, &operations[0].1) {
        (Object::Counter(value), _) => (Some(*value), 0),
        (Object::Absent, Operation::Increment(_)) => (Some(0), 0),
        (Object::Absent, _) => (None, 0),
        (Object::Set(set), _) => {
            let untagged = if set.is_shared() { 0 } else { set.members().len() };
            (None, set.members().bytes() + untagged * TAG_BYTES)
        }
    };
    // A shared set that `SADD` has grown beyond the limit can still shrink.
    let mut grows = matches!(object, Object::Set(set) if !set.is_shared());
    for (_, operation) in operations {
        match (operation, &mut sum) {
            (Operation::Increment(amount), Some(sum)) => {
                *sum =
                    sum.checked_add(*amount).ok_or("ERR increment or decrement would overflow")?;
            }
            (Operation::Add { member, .. }, None) => {
                (bytes, grows) = (bytes + member.len() as u64 + TAG_BYTES, true);
            }
            (Operation::Remove { .. }, None) => {}
            (Operation::Increment(_), None) | (_, Some(_)) => return Err(CommandError::WrongType),
        }
    }
    if grows && bytes > OBJECT_BYTES_MAX { Err(too_large()) } else { Ok(sum) }
}

fn put_counter(scope: &mut Scope<'_>, key: Key<'_>, sum: i64) -> Outcome<Content> {
    let deadline = scope.get(key)?.and_then(Item::deadline);
    scope.notification = Notification::of_group("string", "incrby");
    scope.put_string(key, itoa::Buffer::new().format(sum).as_bytes(), deadline);
    Ok(Content::Counter(sum))
}

/// Applies operations to a set. The adds with the serial numbers `voided` were removed already.
fn retag(
    scope: &mut Scope<'_>,
    key: Key<'_>,
    client: ClientId,
    operations: &[(u64, Operation)],
    voided: &[u64],
) -> Outcome<Content> {
    let is_add = |operation: &Operation| matches!(operation, Operation::Add { .. });
    // Each run of one kind is announced like the command that does the same.
    let mut content = Content::Absent;
    for run in operations.chunk_by(|a, b| is_add(&a.1) == is_add(&b.1)) {
        let adds = is_add(&run[0].1);
        scope.notification = Notification::of_group("set", if adds { "sadd" } else { "srem" });
        content = scope.edit(key, |set: &mut Set<'_>| {
            set.share();
            for (serial, operation) in run {
                let (member, seen) = operation.target().expect("the operations were checked");
                let has_tag = adds && voided.binary_search(serial).is_err();
                set.retag(member, seen, has_tag.then_some(Tag { client, serial: *serial }));
            }
            Ok(Content::of(set))
        })?;
    }
    Ok(content)
}

/// The name of a hidden record of the object `key` in the selected database.
fn record_name(scope: &Scope<'_>, prefix: &str, key: Key<'_>) -> Vec<u8> {
    let db = u8::try_from(scope.db).expect("a database of clients");
    [prefix.as_bytes(), &[db], key.bytes].concat()
}

fn too_large() -> CommandError {
    let most = OBJECT_BYTES_MAX;
    format!("ERR a shared set has at most {most} bytes of members and tags: split it").into()
}

/// What a tag adds to its member, with its length.
const TAG_BYTES: u64 = 25;

const NO_OBJECT: CommandError = CommandError::refused(
    "WRONGTYPE the key holds neither a set nor an integer: choose another name for the object",
);
