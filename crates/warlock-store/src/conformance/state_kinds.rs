//! Names the kinds of state that a replica can hold, and finds them in a snapshot.

use std::collections::BTreeSet;

use warlock_data::base::limits::DATABASES;
use warlock_data::base::placement::{Hasher, Order};
use warlock_data::storage::memory::Memory;
use warlock_data::storage::saved::RestoreError;
use warlock_data::value::item::Item;
use warlock_data::value::string::Text;
use warlock_data::value::{Encoding, Kind, View as _};
use warlock_keyspace::features::locks::{Claim, Session};
use warlock_keyspace::keyspace::clients::blocked::{Waiter, Wanted};
use warlock_keyspace::keyspace::clients::topics::Topic;
use warlock_keyspace::keyspace::records::{
    FEEDS, LOCK_CLAIM, LOCK_DEADLINES, LOCK_QUEUE, OBJECT_CLIENTS, OBJECT_HISTORY, QUOTA,
    QUOTA_PREFIXES, RECORDS, REDIS_REPLIES, REDIS_SIZE, SESSION, SUBSCRIPTION, WAITER, is_etcd,
    record,
};
use warlock_keyspace::snapshot::restore::Restore;
use wincode::deserialize_exact;

const REDIS_DATA: &str = "backing Redis data";
const SWAPPED: &str = "swapped databases";
const TTL: &str = "key with a TTL";
const DATE: &str = "key with an expiry date";
const FIELD_DATE: &str = "hash field with an expiry date";
const SESSION_KEY: &str = "key of a session";
const USER_CLAIM: &str = "lock claim of a user";
const SOLE_HOLDER: &str = "sole holder of a lock";
const USER_SESSION: &str = "session of a user";
const PINNED: &str = "pinned key";
const FEED: &str = "stream of a feed";
const ETCD_TREES: [&str; 5] =
    ["etcd: current", "etcd: past", "etcd: changes", "etcd: leased", "etcd: leases"];
const LONG_KEY: &str = "key longer than 255 bytes";

/// The names of all kinds of state, with a backing Redis or without one.
#[must_use]
pub fn state_kinds(has_redis: bool) -> BTreeSet<String> {
    let without_redis =
        [PINNED, SWAPPED, FEEDS, FEED, OBJECT_CLIENTS, OBJECT_HISTORY, QUOTA, QUOTA_PREFIXES];
    let records = RECORDS.iter().map(|(.., name)| *name).filter(|name| {
        ![REDIS_REPLIES, REDIS_SIZE].contains(name) && !without_redis.contains(name)
    });
    let of_backend: &[&str] = match has_redis {
        true => &[REDIS_DATA, REDIS_REPLIES, REDIS_SIZE],
        false => &without_redis,
    };
    let names = records
        .chain([TTL, DATE, SESSION_KEY, LONG_KEY, USER_CLAIM, USER_SESSION, SOLE_HOLDER])
        .chain(of_backend.iter().copied());
    let mut kinds: BTreeSet<String> = names.map(str::to_owned).collect();
    kinds.extend((!has_redis).then(|| FIELD_DATE.to_owned()));
    kinds.extend(Topic::ALL.map(subscription));
    kinds.extend(ETCD_TREES.map(str::to_owned));
    let grant = Wanted::Grant { number: 0, session: None };
    let wanted = [Wanted::Element, Wanted::Member, Wanted::Entry, Wanted::Delivery, grant];
    kinds.extend(wanted.map(waiter));
    kinds.insert(waiter(Wanted::Sweep { number: 0, reply: 0 }));
    for encoding in Encoding::ALL.into_iter().filter(|_| !has_redis) {
        kinds.extend((encoding.kind() != Kind::Stream).then(|| packed(encoding)));
        kinds.extend((0..encoding.kind().trees()).map(|number| tree(encoding, number)));
    }
    // Only feature versions before 3 make these.
    kinds.remove(&tree(Encoding::IntegerSet, 0));
    // Only feature versions before 4 store this.
    kinds.remove(LOCK_DEADLINES);
    kinds
}

/// The names of the kinds of state in a snapshot of a replica with so many shards.
///
/// # Errors
/// The chunks are not a complete snapshot.
///
/// # Panics
/// If it has a record of an unknown kind.
pub fn state_kinds_in(
    shards: usize,
    chunks: impl IntoIterator<Item = impl AsRef<[u8]>>,
) -> Result<BTreeSet<String>, RestoreError> {
    let any = Hasher { seed: 0, shard_bits: shards.trailing_zeros() };
    let restore = Restore::new(any, &Memory, None);
    chunks.into_iter().try_for_each(|chunk| restore.chunk(chunk.as_ref()))?;
    let (state, mut kinds) = (restore.finish()?, BTreeSet::new());
    kinds.extend(state.rdb.is_some().then(|| REDIS_DATA.to_owned()));
    kinds.extend((state.order != Order::default()).then(|| SWAPPED.to_owned()));
    for (number, shard) in state.shards.iter().enumerate() {
        for (db, table) in shard.tables.iter().enumerate() {
            for (_, item) in table.walk(state.hasher, number, 0) {
                kinds.extend(match db < DATABASES {
                    true => kinds_of_key(&item),
                    false => kinds_of_record(db, &item, state.hasher),
                });
            }
        }
    }
    Ok(kinds)
}

fn kinds_of_record(db: usize, item: &Item, hasher: Hasher) -> Vec<String> {
    /// A subscription has its topic behind the tag, the node and the connection.
    const TOPIC_AT: usize = 1 + 2 + 8;
    let name = record(db, item).expect("every record is of a listed kind");
    let value = || Text::of(item.encoding(), item.value(), hasher).bytes().to_vec();
    let detail = match name {
        WAITER => Waiter::decode(&value()).map(|it| waiter(it.wanted)),
        LOCK_QUEUE if item.kind() == Kind::String => return vec![SOLE_HOLDER.to_owned()],
        // The user follows the record.
        LOCK_CLAIM => deserialize_exact::<Claim>(&value()).err().map(|_| USER_CLAIM.to_owned()),
        SESSION => deserialize_exact::<Session>(&value()).err().map(|_| USER_SESSION.to_owned()),
        SUBSCRIPTION => Some(subscription(Topic::ALL[usize::from(item.key()[TOPIC_AT])])),
        _ => None,
    };
    let trees = ETCD_TREES.into_iter().zip(item.trees()).filter(|_| is_etcd(db, item));
    let filled = trees.filter(|(_, tree)| tree.summary().count > 0).map(|(name, _)| name);
    detail.into_iter().chain(filled.chain([name]).map(str::to_owned)).collect()
}

fn kinds_of_key(item: &Item) -> Vec<String> {
    let expiry = item.deadline().map(|deadline| match deadline.session() {
        Some(_) => SESSION_KEY,
        None if deadline.is_date() => DATE,
        None => TTL,
    });
    let is_long = item.key().len() > usize::from(u8::MAX);
    let flags = [expiry, item.is_pinned().then_some(PINNED), is_long.then_some(LONG_KEY)];
    let mut kinds: Vec<String> = flags.into_iter().flatten().map(str::to_owned).collect();
    kinds.extend(item.first_field_deadlines()[1].map(|_| FIELD_DATE.to_owned()));
    kinds.extend(item.is_feed().then(|| FEED.to_owned()));
    kinds.extend(matches!(item, Item::Small(_)).then(|| packed(item.encoding())));
    let filled = item.trees().iter().enumerate().filter(|(_, tree)| tree.summary().count > 0);
    kinds.extend(filled.map(|(number, _)| tree(item.encoding(), number)));
    kinds
}

fn packed(encoding: Encoding) -> String {
    format!("{encoding:?}, packed")
}

fn tree(encoding: Encoding, number: usize) -> String {
    format!("{encoding:?}, tree {number}")
}

fn subscription(topic: Topic) -> String {
    format!("{SUBSCRIPTION} to {topic:?}")
}

/// A new variant also belongs in the list of [`state_kinds`].
fn waiter(wanted: Wanted) -> String {
    let what = match wanted {
        Wanted::Element => "list",
        Wanted::Member => "sorted set",
        Wanted::Entry => "stream",
        Wanted::Delivery => "consumer group",
        Wanted::Grant { .. } => "lock",
        Wanted::Sweep { .. } => "sweep",
    };
    format!("{WAITER} on a {what}")
}
