//! The server's list of native and etcd locks, for `locks`, `top` and `force-unlock`.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Serialize, Serializer};
use warlock_client::{Client, Command, Error, FromValue, Value};
use warlock_resp::text::escape;

use crate::output::reply::json_bytes;

/// The number of locks that one round trip describes.
pub(crate) const AT_ONCE: usize = 200;

/// The options of `LOCK.SCAN` that list both kinds, with their deadlocks.
pub(crate) const BOTH_KINDS: [&str; 2] = ["WITHETCD", "WITHCHAIN"];

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Kind {
    Native,
    Etcd,
}

/// The name and kind of a lock. A native lock and an etcd lock may have the same name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub(crate) struct LockId {
    #[serde(serialize_with = "text_or_hex")]
    pub(crate) name: Vec<u8>,
    pub(crate) kind: Kind,
}

/// A lock with the first of its holders and waiters. Its JSON form is a public interface.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Lock {
    #[serde(flatten)]
    pub(crate) id: LockId,
    pub(crate) holder_count: u64,
    pub(crate) waiter_count: u64,
    pub(crate) holders: Vec<Request>,
    pub(crate) waiters: Vec<Request>,
    /// A cycle of waiters, beginning with this lock. The holder of each waits for the next.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) deadlock: Vec<LockId>,
}

#[derive(Clone, Debug, Serialize)]
pub(crate) struct Request {
    pub(crate) owner: String,
    pub(crate) user: Option<String>,
    pub(crate) token: Option<u64>,
    pub(crate) session: Option<u64>,
    pub(crate) age_ms: u64,
    pub(crate) ttl_ms: Option<u64>,
    /// The lease of an etcd client, and the revision that has created its key.
    #[serde(skip)]
    pub(crate) contender: Option<(String, i64)>,
}

/// Whether a cluster has refused an option because feature version 7 is not in force yet.
pub(crate) fn lacks_option(error: &Error) -> bool {
    matches!(error, Error::Server(text) if text.starts_with("ERR syntax error"))
}

/// The locks of both kinds that match a pattern, in order.
pub(crate) async fn scan(client: &Client, pattern: &str) -> Result<Vec<Lock>, Error> {
    let (mut cursor, mut all) = ("0".to_owned(), Vec::new());
    loop {
        let words = [&cursor, "WITHINFO", "MATCH", pattern, "COUNT", &AT_ONCE.to_string()];
        let command = Command::new("LOCK.SCAN").args(words).args(BOTH_KINDS);
        let (next, rows): (String, Vec<Lock>) = client.query(&command).await?;
        all.extend(rows);
        if next == "0" {
            all.sort_by(|one, other| one.id.cmp(&other.id));
            all.dedup_by(|one, other| one.id == other.id);
            return Ok(all);
        }
        cursor = next;
    }
}

/// The distinct deadlock cycles among these locks. Each begins with the lock that sorts first.
pub(crate) fn deadlocks(locks: &[Lock]) -> Vec<Vec<LockId>> {
    let mut cycles = Vec::new();
    for mut cycle in locks.iter().map(|it| it.deadlock.clone()) {
        let Some(least) = (0..cycle.len()).min_by_key(|place| &cycle[*place]) else { continue };
        cycle.rotate_left(least);
        cycles.push(cycle);
    }
    cycles.sort_unstable();
    cycles.dedup();
    cycles
}

/// Formats a cycle as in `Possible deadlock: a -> b -> a`.
pub(crate) fn describe_deadlock(cycle: &[LockId]) -> String {
    let names = Vec::from_iter(cycle.iter().chain(cycle.first()).map(LockId::to_string));
    format!("Possible deadlock: {}", names.join(" -> "))
}

impl LockId {
    /// The `LOCK.QUEUE` command that describes this lock.
    pub(crate) fn queue(&self) -> Command {
        Command::new("LOCK.QUEUE").arg(&self.name).args((self.kind == Kind::Etcd).then_some("ETCD"))
    }

    fn read(fields: &mut Fields) -> Result<Self, Error> {
        let is_etcd = fields.take::<Option<String>>("kind")?.is_some_and(|it| it == "etcd");
        let kind = if is_etcd { Kind::Etcd } else { Kind::Native };
        Ok(Self { name: fields.take("name")?, kind })
    }
}

impl fmt::Display for LockId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", escape(&self.name), if self.kind == Kind::Etcd { " (etcd)" } else { "" })
    }
}

impl Lock {
    pub(crate) fn longest_wait_ms(&self) -> u64 {
        self.waiters.first().map_or(0, |it| it.age_ms)
    }
}

impl FromValue for Lock {
    fn from_value(value: Value) -> Result<Self, Error> {
        let (mut fields, mut deadlock) = (Fields::of(value)?, Vec::new());
        if fields.take::<Option<bool>>("deadlock")? == Some(true) {
            for step in fields.take::<Vec<Value>>("chain")? {
                deadlock.push(LockId::read(&mut Fields::of(step)?)?);
            }
        }
        Ok(Self {
            id: LockId::read(&mut fields)?,
            holder_count: fields.take("holder-count")?,
            waiter_count: fields.take("waiter-count")?,
            holders: fields.take("holders")?,
            waiters: fields.take("waiters")?,
            deadlock,
        })
    }
}

impl FromValue for Request {
    fn from_value(value: Value) -> Result<Self, Error> {
        let mut fields = Fields::of(value)?;
        Ok(Self {
            owner: warlock_resp::text::decode(&fields.take::<Vec<u8>>("owner")?),
            user: fields.take("user")?,
            token: fields.take("token")?,
            session: fields.take("session")?,
            age_ms: fields.take("age")?,
            ttl_ms: fields.take("ttl")?,
            contender: fields.take::<Option<_>>("lease")?.zip(fields.take("revision")?),
        })
    }
}

/// The fields of a map in a reply. A missing field counts as nil.
struct Fields(BTreeMap<String, Value>);

impl Fields {
    fn of(value: Value) -> Result<Self, Error> {
        FromValue::from_value(value).map(Self)
    }

    fn take<T: FromValue>(&mut self, name: &str) -> Result<T, Error> {
        T::from_value(self.0.remove(name).unwrap_or(Value::Null))
    }
}

fn text_or_hex<S: Serializer>(bytes: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
    json_bytes(bytes).serialize(serializer)
}
