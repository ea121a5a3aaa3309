//! Compares old keys with those that the cluster has now.

use std::hash::{DefaultHasher, Hash, Hasher as _};

use warlock_rdb::{Error, Event, Score, ValueType, read_dump};
use warlock_resp::Value;

use super::keys::Key;
use crate::import::cluster::Cluster;
use crate::import::connection::{Requests, bytes, parse};
use crate::import::endpoint::Endpoint as _;
use crate::import::limits::CLOCK_TOLERANCE_MS;
use crate::import::{now_ms, refusal};
use crate::output::failure::Failure;

/// What the cluster has under a name.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Found {
    Nothing,
    /// The old value, with its deadline.
    Same,
    Other,
}

/// Looks for each key under `prefix` and its name. All are of one database.
pub(super) fn find(
    cluster: &mut Cluster,
    prefix: &str,
    keys: &[&Key],
) -> Result<Vec<Found>, Failure> {
    let Some(database) = keys.first().map(|it| it.database) else { return Ok(Vec::new()) };
    let mut requests = Requests::default();
    for key in keys {
        let name = [prefix.as_bytes(), &key.name].concat();
        requests.push(&[b"PEXPIRETIME", &name]);
        requests.push(&[b"DUMP", &name]);
    }
    let (replies, now_ms) = (cluster.read(database, &requests)?, now_ms());
    let judge = |(key, replies): (&&Key, &[Value; 2])| match replies {
        [Value::Integer(-2), _] | [_, Value::Null] => Ok(Found::Nothing),
        [Value::Integer(deadline_ms), dump] => {
            let is_as_lasting = match (key.deadline_ms, u64::try_from(*deadline_ms).ok()) {
                (Some(old), Some(new)) => old.abs_diff(new) <= CLOCK_TOLERANCE_MS,
                (old, new) => old == new,
            };
            let is_equal = || {
                key.payload == bytes(dump)
                    || digest(&key.payload, now_ms)
                        .is_some_and(|old| digest(bytes(dump), now_ms) == Some(old))
            };
            Ok(if is_as_lasting && is_equal() { Found::Same } else { Found::Other })
        }
        _ => Err(refusal("PEXPIRETIME", &String::from_utf8_lossy(bytes(&replies[0])))),
    };
    keys.iter().zip(replies.as_chunks::<2>().0).map(judge).collect()
}

/// A sum of the elements that depends neither on their encoding nor on the times at which a stream
/// was read. `None` for a value that cannot be decoded.
fn digest(payload: &[u8], now_ms: u64) -> Option<u64> {
    let (mut sum, mut position) = (0_u64, 0_u64);
    let read = read_dump(payload, &mut |event| {
        #[expect(clippy::wildcard_enum_match_arm, reason = "the others are not parts of a value")]
        let part = match event {
            Event::Begin(ValueType::Unsupported) | Event::TooLong => return Err(Error::Footer),
            Event::Begin(kind) => hash(kind as u8),
            Event::String(element) | Event::SetMember(element) => hash(element),
            Event::ListElement(element) => {
                position += 1;
                hash((position, element))
            }
            Event::ScoredMember { member, score: Score::Binary(score) } => {
                hash((member, Some((score + 0.0).to_bits())))
            }
            Event::ScoredMember { member, score: Score::Text(score) } => {
                hash((member, parse::<f64>(score).map(|it| (it + 0.0).to_bits())))
            }
            Event::HashField { deadline_ms: Some(ms), .. } if ms <= now_ms => 0,
            Event::HashField { field, value, deadline_ms } => hash((field, value, deadline_ms)),
            Event::StreamEntry { id, fields } => hash((id.ms, id.sequence, fields)),
            Event::StreamHead(head) => hash((head.last.ms, head.last.sequence)),
            Event::Group { name, last_delivered: id, .. } => hash((name, id.ms, id.sequence)),
            Event::Consumer { group, name, .. } => hash((group, name)),
            Event::Pending { group, consumer, id, count, .. } => {
                hash((group, consumer, id.ms, id.sequence, count))
            }
            _ => 0,
        };
        sum = sum.wrapping_add(part);
        Ok(())
    });
    read.ok().map(|()| sum)
}

fn hash(part: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    part.hash(&mut hasher);
    hasher.finish()
}
