//! Tests of the codec through its public interface.

#[cfg(test)]
mod files;
#[cfg(test)]
mod payloads;

use crc::{CRC_64_REDIS, Crc};
use warlock_rdb::{Event, Score};

/// Appends the checksum.
fn sealed(parts: &[&[u8]]) -> Vec<u8> {
    let mut bytes = parts.concat();
    bytes.extend(Crc::<u64>::new(&CRC_64_REDIS).checksum(&bytes).to_le_bytes());
    bytes
}

/// An event in short.
fn show(event: &Event<'_>) -> String {
    let text = |bytes: &[u8]| bytes[..bytes.len().min(20)].escape_ascii().to_string();
    let shown = match *event {
        Event::Key { database, key, deadline_ms } => {
            format!("{database} {} {deadline_ms:?}", text(key))
        }
        Event::Begin(value_type) => format!("{value_type:?}"),
        Event::String(it) | Event::ListElement(it) | Event::SetMember(it) => text(it),
        Event::NoEviction => "no eviction".to_owned(),
        Event::Producers => "producers".to_owned(),
        Event::Library(it) | Event::ModuleState(it) => text(it),
        Event::ScoredMember { member, score: Score::Text(score) } => {
            format!("{}={}", text(member), text(score))
        }
        Event::ScoredMember { member, score: Score::Binary(score) } => {
            format!("{}={score}", text(member))
        }
        Event::HashField { field, value, deadline_ms } => {
            format!("{}={} {deadline_ms:?}", text(field), text(value))
        }
        Event::StreamEntry { id, fields } => format!("{id} {}", text(&fields.join(&b' '))),
        Event::StreamHead(head) => {
            format!("head {} {} {}", head.last, head.entries_added, head.max_deleted)
        }
        Event::Group { name, last_delivered, entries_read } => {
            format!("group {} {last_delivered} {entries_read:?}", text(name))
        }
        Event::Consumer { name, seen_ms, .. } => format!("consumer {} {seen_ms}", text(name)),
        Event::Pending { id, delivered_ms, count, .. } => {
            format!("pending {id} {delivered_ms} {count}")
        }
        Event::TooLong => "TooLong".to_owned(),
        Event::End => return String::new(),
    };
    shown + "; "
}
