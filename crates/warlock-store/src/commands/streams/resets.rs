//! The entry `reset`, which a reader of a feed gets in place of entries that are gone (C5).
//!
//! It is not stored. Its id is the position from which the reader can go on, and its slot is 0.

use warlock_data::base::version::{Feature, Version};
use warlock_data::value::stream::{Group, Id, Stream};
use warlock_resp::ReplyWriter;

use super::ids::reply_id;

/// The id of the reset for a reader at `position`, unless that is intact. `0` means the oldest
/// entry, and an id with the number 0 is a date.
pub(super) fn after(stream: &Stream<'_>, position: Id, version: Version) -> Option<Id> {
    let floor = floor(stream, version).filter(|_| position != Id::MIN)?;
    if position < floor {
        return Some(floor);
    }
    // A restored cluster uses the numbers again, with later dates.
    let seen = stream.behind(position).checked_sub(1).and_then(|index| stream.id_at(index));
    let seen = seen.unwrap_or(floor);
    (position.sequence != 0 && position.sequence != seen.sequence).then_some(seen)
}

/// Moves a group over the entries that it has missed, if there are any.
pub(super) fn skip_missed(stream: &Stream<'_>, group: Group, version: Version) -> Option<Group> {
    let floor = floor(stream, version).filter(|floor| group.delivered < *floor)?;
    let trimmed = stream.head().added - stream.len();
    (trimmed > 0).then_some(Group { delivered: floor, read: Some(trimmed) })
}

/// Whether a consumer can be given something for this pending id: its entry, or a reset.
pub(super) fn is_deliverable(stream: &Stream<'_>, id: Id, version: Version) -> bool {
    stream.get(id).is_some() || is_trimmed(stream, id, version)
}

/// Whether a feed has lost the entry with this id.
pub(super) fn is_trimmed(stream: &Stream<'_>, id: Id, version: Version) -> bool {
    floor(stream, version).is_some_and(|floor| id <= floor)
}

/// A reset, with numbers behind its fields.
pub(super) fn reply_reset(id: Id, numbers: &[u64], reply: &mut ReplyWriter<'_>) {
    const WORDS: [&str; 6] = ["key", "", "event", "reset", "slot", "0"];
    reply.array(2 + numbers.len());
    reply_id(id, reply);
    reply.array(WORDS.len());
    WORDS.iter().for_each(|word| reply.bulk(word.as_bytes()));
    numbers.iter().for_each(|number| reply.integer(number.cast_signed()));
}

#[inline]
fn floor(stream: &Stream<'_>, version: Version) -> Option<Id> {
    stream.feed_floor().filter(|_| version.has(Feature::FeedResets))
}
