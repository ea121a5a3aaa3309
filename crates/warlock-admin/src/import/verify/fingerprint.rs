//! Summarises keys by type, TTL and a hash of their contents.
//!
//! Values are read in pages, so a large one blocks neither server.

use std::hash::{DefaultHasher, Hash, Hasher};

use warlock_errors::Phrase;
use warlock_resp::Value;

use crate::import::connection::{Requests, bytes, items, named, parse};
use crate::import::endpoint::Endpoint;
use crate::import::limits::PIECE_LENGTH;
use crate::import::refusal;
use crate::import::report::Reason;
use crate::output::failure::Failure;

/// Elements that are read at a time.
const PAGE: usize = 256;

/// The summary of a key on one server.
#[derive(Default)]
pub(super) struct Fingerprint {
    kind: Vec<u8>,
    ttl_ms: Option<u64>,
    /// The sum of the hashes of its elements, so that the order of reading does not matter.
    contents: u64,
    /// The same for the consumers of a stream.
    consumers: u64,
}

/// A read of one part of a key.
enum Query {
    Type,
    Ttl,
    /// Bytes of a string, or elements, from this index on.
    Bytes(usize),
    List(usize),
    SortedSet(usize),
    /// Elements from this cursor on.
    Set(Vec<u8>),
    Hash(Vec<u8>),
    FieldDates(Vec<Vec<u8>>),
    /// Entries of a stream from this id on.
    Entries(Vec<u8>),
    LastId,
    Groups,
    /// Those of this group.
    Consumers(Vec<u8>),
    /// Pending entries of a group from this id on.
    Pending(Vec<u8>, Vec<u8>),
    /// Whether the entry with this id is still there; if so, this counts for the contents.
    Held(Vec<u8>, u64),
}

/// Reads all keys in pipelined rounds, until no query is left.
pub(super) fn fingerprints(
    side: &mut dyn Endpoint,
    database: u64,
    keys: &[Vec<u8>],
    has_field_ttls: bool,
) -> Result<Vec<Fingerprint>, Failure> {
    let mut fingerprints: Vec<_> = keys.iter().map(|_| Fingerprint::default()).collect();
    let first = |index| [(index, Query::Type), (index, Query::Ttl)];
    let mut open: Vec<_> = (0..keys.len()).flat_map(first).collect();
    while !open.is_empty() {
        let round = open.split_off(open.len().saturating_sub(4 * PAGE));
        let mut requests = Requests::default();
        round.iter().for_each(|(index, query)| query.ask(&keys[*index], &mut requests));
        for ((index, query), reply) in round.into_iter().zip(side.read(database, &requests)?) {
            if let Value::Error(text) = &reply
                && !query.tolerates(text)
            {
                return Err(refusal("a read", text));
            }
            fingerprints[index].learn(query, &reply, &mut |next| {
                if has_field_ttls || !matches!(next, Query::FieldDates(_)) {
                    open.push((index, next));
                }
            });
        }
    }
    Ok(fingerprints)
}

impl Query {
    /// Whether this error means that there is nothing to read.
    fn tolerates(&self, error: &str) -> bool {
        // A key that has just been replaced or removed will differ, and be compared again.
        let is_gone =
            ["WRONGTYPE", "NOGROUP", "ERR no such key"].iter().any(|it| error.starts_with(it));
        // No field expires in the back end redis, whose server may lack the command.
        let is_lacking = Phrase::RedisRefuses.is_in(error);
        is_gone || (is_lacking && matches!(self, Self::FieldDates(_)))
    }

    fn ask(&self, key: &[u8], requests: &mut Requests) {
        let page = PAGE.to_string().into_bytes();
        let mut range = |name: &[u8], from: usize, count: usize, option: &[&[u8]]| {
            let (from, to) = (from.to_string(), (from + count - 1).to_string());
            requests.push(&[&[name, key, from.as_bytes(), to.as_bytes()], option].concat());
        };
        match self {
            Self::Bytes(from) => range(b"GETRANGE", *from, PIECE_LENGTH, &[]),
            Self::List(from) => range(b"LRANGE", *from, PAGE, &[]),
            Self::SortedSet(from) => range(b"ZRANGE", *from, PAGE, &[b"WITHSCORES"]),
            Self::Type => requests.push(&[b"TYPE", key]),
            Self::Ttl => requests.push(&[b"PTTL", key]),
            Self::Set(cursor) => requests.push(&[b"SSCAN", key, cursor, b"COUNT", &page]),
            Self::Hash(cursor) => requests.push(&[b"HSCAN", key, cursor, b"COUNT", &page]),
            Self::FieldDates(fields) => {
                let count = fields.len().to_string();
                let mut words: Vec<&[u8]> = vec![b"HPEXPIRETIME", key, b"FIELDS", count.as_bytes()];
                words.extend(fields.iter().map(Vec::as_slice));
                requests.push(&words);
            }
            Self::Entries(from) => requests.push(&[b"XRANGE", key, from, b"+", b"COUNT", &page]),
            Self::LastId => requests.push(&[b"XINFO", b"STREAM", key]),
            Self::Groups => requests.push(&[b"XINFO", b"GROUPS", key]),
            Self::Consumers(group) => requests.push(&[b"XINFO", b"CONSUMERS", key, group]),
            Self::Pending(group, from) => {
                requests.push(&[b"XPENDING", key, group, from, b"+", &page]);
            }
            Self::Held(id, _) => requests.push(&[b"XRANGE", key, id, id]),
        }
    }
}

impl Fingerprint {
    /// Adds a reply to the summary, and passes the follow-up queries to `ask`.
    fn learn(&mut self, query: Query, reply: &Value, ask: &mut dyn FnMut(Query)) {
        let elements = items(reply);
        match query {
            Query::Type => {
                self.kind = bytes(reply).to_vec();
                first_queries(&self.kind, ask);
            }
            Query::Ttl => self.ttl_ms = integer(reply).try_into().ok(),
            Query::Bytes(from) => {
                self.add((from, without_cache(from, bytes(reply))));
                if bytes(reply).len() == PIECE_LENGTH {
                    ask(Query::Bytes(from + PIECE_LENGTH));
                }
            }
            Query::List(from) => {
                self.add((from, elements.iter().map(bytes).collect::<Vec<_>>()));
                if elements.len() == PAGE {
                    ask(Query::List(from + PAGE));
                }
            }
            Query::SortedSet(from) => {
                // Versions write scores with different digits, and adding zero makes 0 of -0.
                let score = |text| parse::<f64>(bytes(text)).map(|score| (score + 0.0).to_bits());
                elements
                    .as_chunks::<2>()
                    .0
                    .iter()
                    .for_each(|pair| self.add((bytes(&pair[0]), score(&pair[1]))));
                if elements.len() == 2 * PAGE {
                    ask(Query::SortedSet(from + PAGE));
                }
            }
            Query::Set(_) => {
                let members = scanned(elements, |cursor| ask(Query::Set(cursor)));
                members.iter().for_each(|member| self.add(bytes(member)));
            }
            Query::Hash(_) => {
                let pairs = scanned(elements, |cursor| ask(Query::Hash(cursor))).as_chunks::<2>().0;
                pairs.iter().for_each(|[field, value]| self.add((bytes(field), bytes(value))));
                if !pairs.is_empty() {
                    let fields = pairs.iter().map(|[field, _]| bytes(field).to_vec());
                    ask(Query::FieldDates(fields.collect()));
                }
            }
            Query::FieldDates(fields) => {
                // A field without a deadline adds nothing, as on a side that cannot be asked.
                let dates = fields.iter().zip(elements.iter().map(integer));
                dates.filter(|(_, date)| *date >= 0).for_each(|pair| self.add(pair));
            }
            Query::Entries(_) => self.learn_entries(elements, ask),
            Query::LastId => self.add(named(reply, "last-generated-id")),
            Query::Groups => elements.iter().for_each(|group| {
                self.add((named(group, "name"), named(group, "last-delivered-id")));
                ask(Query::Pending(named(group, "name").to_vec(), b"-".to_vec()));
                ask(Query::Consumers(named(group, "name").to_vec()));
            }),
            Query::Consumers(group) => self.learn_consumers(&group, elements),
            Query::Pending(group, _) => learn_pending(group, elements, ask),
            Query::Held(_, delivery) => elements.iter().for_each(|_| self.add(delivery)),
        }
    }

    fn learn_entries(&mut self, entries: &[Value], ask: &mut dyn FnMut(Query)) {
        for entry in entries {
            if let [id, words] = items(entry) {
                self.add((bytes(id), items(words).iter().map(bytes).collect::<Vec<_>>()));
            }
        }
        if let Some(next) = behind(entries) {
            ask(Query::Entries(next));
        }
    }

    fn learn_consumers(&mut self, group: &[u8], consumers: &[Value]) {
        // In a copy, one without a name holds the entries that `XNACK` has released.
        for name in consumers.iter().map(|it| named(it, "name")).filter(|it| !it.is_empty()) {
            self.consumers = self.consumers.wrapping_add(hash((group, name)));
        }
    }

    fn add(&mut self, part: impl Hash) {
        self.contents = self.contents.wrapping_add(hash(part));
    }

    /// How the cluster's `other` differs from this one of the source.
    pub(super) fn differs(&self, other: &Self, tolerance_ms: u64) -> Option<Reason> {
        let is_ttl_alike = match (self.ttl_ms, other.ttl_ms) {
            (Some(one), Some(other)) => one.abs_diff(other) <= tolerance_ms,
            (one, other) => one == other,
        };
        match () {
            // The source has dropped it since; if the cluster has not, it is found as an extra one.
            () if self.kind == b"none" => None,
            () if other.kind == b"none" => Some(Reason::Missing),
            () if self.kind != other.kind => Some(Reason::OtherType),
            () if self.contents != other.contents => Some(Reason::OtherContents),
            () if !is_ttl_alike => Some(Reason::OtherTtl),
            () => (self.consumers != other.consumers).then_some(Reason::OtherConsumers),
        }
    }
}

/// A piece of a string, less the count that a HyperLogLog caches: `PFCOUNT` writes it in Redis.
fn without_cache(from: usize, piece: &[u8]) -> [&[u8]; 2] {
    match piece.split_at_checked(16) {
        Some((head, rest)) if from == 0 && head.starts_with(b"HYLL") => [&head[..8], rest],
        _ => [piece, &[]],
    }
}

fn first_queries(kind: &[u8], ask: &mut dyn FnMut(Query)) {
    match kind {
        b"string" => ask(Query::Bytes(0)),
        b"list" => ask(Query::List(0)),
        b"zset" => ask(Query::SortedSet(0)),
        b"set" => ask(Query::Set(b"0".to_vec())),
        b"hash" => ask(Query::Hash(b"0".to_vec())),
        b"stream" => {
            let queries = [Query::Entries(b"-".to_vec()), Query::LastId, Query::Groups];
            queries.into_iter().for_each(ask);
        }
        _ => {}
    }
}

fn learn_pending(group: Vec<u8>, pending: &[Value], ask: &mut dyn FnMut(Query)) {
    for delivery in pending {
        if let [id, consumer, _idle, count] = items(delivery) {
            let delivery = hash((&group, bytes(id), bytes(consumer), integer(count)));
            ask(Query::Held(bytes(id).to_vec(), delivery));
        }
    }
    if let Some(next) = behind(pending) {
        ask(Query::Pending(group, next));
    }
}

/// The elements in a reply of the family of `SCAN`; `go_on` gets the cursor of a next page.
fn scanned(reply: &[Value], go_on: impl FnOnce(Vec<u8>)) -> &[Value] {
    let [cursor, elements] = reply else { return &[] };
    if bytes(cursor) != b"0" {
        go_on(bytes(cursor).to_vec());
    }
    items(elements)
}

/// The id that follows a full page of stream entries. Redis 5 has no exclusive range `(`.
fn behind(page: &[Value]) -> Option<Vec<u8>> {
    let id = std::str::from_utf8(bytes(items(page.get(PAGE - 1)?).first()?)).ok()?;
    let (ms, sequence) = id.split_once('-')?;
    let (sequence, carries) = sequence.parse::<u64>().ok()?.overflowing_add(1);
    let ms = ms.parse::<u64>().ok()?.checked_add(carries.into())?;
    Some(format!("{ms}-{sequence}").into_bytes())
}

const fn integer(reply: &Value) -> i64 {
    if let Value::Integer(number) = reply { *number } else { -1 }
}

fn hash(part: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    part.hash(&mut hasher);
    hasher.finish()
}
