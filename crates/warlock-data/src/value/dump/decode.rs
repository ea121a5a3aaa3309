//! Builds a value from the payload of `RESTORE`.
//!
//! The budget used at the moment of a rejection decides the reply and counts as work. It therefore
//! matters which faults stop decoding at once and which are reported only at the end of the value.

use warlock_rdb::{Budget, Error, Event, Formats, Score, ValueType};

use crate::base::deadline::{Clock, Deadline};
use crate::base::limits::CONSUMER_NAME_MAX;
use crate::base::placement::Hasher;
use crate::value::hash::Hash;
use crate::value::list::{End, List};
use crate::value::set::Set;
use crate::value::sorted::collected;
use crate::value::stream::{Consumer, Group, Head, Pending, Stream};
use crate::value::string::value_of;
use crate::value::{Encoding, Packing, Value, View};

const INVALID: Error = Error::Damaged("no command could have produced this value");

/// Decodes `payload`, and charges what it produces to `budget`. The dates at which fields expire
/// stay dates, unless a `converter` turns them into log time.
pub fn decode(
    payload: &[u8],
    formats: Formats,
    budget: &Budget,
    (hasher, packing): (Hasher, Packing),
    converter: Option<Clock>,
) -> Result<(Encoding, Value<'static>), Error> {
    let draft = Draft::Unknown;
    let mut builder = Builder { budget, hasher, packing, converter, draft, is_valid: true };
    warlock_rdb::read_dump_strict(payload, formats, budget, &mut |event| builder.visit(event))?;
    let Draft::Complete(encoding, value) = builder.draft else { return Err(INVALID) };
    Ok((encoding, value))
}

struct Builder<'a> {
    budget: &'a Budget,
    hasher: Hasher,
    packing: Packing,
    converter: Option<Clock>,
    draft: Draft,
    /// False after a fault that is reported at the end of the value.
    is_valid: bool,
}

/// The value as far as it has been decoded.
enum Draft {
    Unknown,
    List(List<'static>),
    Set(Set<'static>),
    Hash(Hash<'static>),
    SortedSet(Vec<(Vec<u8>, f64)>),
    Stream(Stream<'static>),
    Complete(Encoding, Value<'static>),
}

impl Builder<'_> {
    fn visit(&mut self, event: Event<'_>) -> Result<(), Error> {
        match (&mut self.draft, event) {
            (_, Event::Begin(value_type)) => self.draft = self.empty(value_type),
            (_, Event::End) => self.draft = self.complete()?,
            (_, Event::String(bytes)) => {
                self.draft = Draft::Complete(Encoding::String, value_of(bytes).into_owned());
            }
            (Draft::List(list), Event::ListElement(element)) => list.push(End::Right, element),
            (Draft::Set(set), Event::SetMember(member)) => self.is_valid &= set.add(member),
            (Draft::Hash(hash), Event::HashField { field, value, deadline_ms }) => {
                self.is_valid &= hash.put(field, value);
                match deadline_ms.unwrap_or(0) {
                    0 => {}
                    ms @ ..=Deadline::MAX_MS => match self.converter {
                        Some(clock) => hash.set_time(field, Some(clock.log_ms(ms))),
                        None => hash.set_deadline(field, Some(Deadline::new(ms, true))),
                    },
                    _ => self.is_valid = false,
                }
            }
            (Draft::SortedSet(members), Event::ScoredMember { member, score }) => {
                members.push((member.to_vec(), number(score).ok_or(INVALID)?));
            }
            (Draft::Stream(stream), Event::StreamHead(head)) => {
                let last = head.last.into();
                self.is_valid &= head.length == stream.len() && stream.head().last <= last;
                let added = counter(head.entries_added).max(stream.len());
                stream.set_head(Head { last, deleted: head.max_deleted.into(), added });
            }
            (Draft::Stream(stream), event) => extend_stream(stream, &event, self.budget)?,
            _ => return Err(INVALID),
        }
        Ok(())
    }

    fn empty(&self, value_type: ValueType) -> Draft {
        match value_type {
            ValueType::String | ValueType::Unsupported => Draft::Unknown,
            ValueType::List => Draft::List(self.new_view()),
            ValueType::Set => Draft::Set(self.new_view()),
            ValueType::Hash => Draft::Hash(self.new_view()),
            ValueType::SortedSet => Draft::SortedSet(Vec::new()),
            ValueType::Stream => Draft::Stream(self.new_view()),
        }
    }

    fn new_view<V: View<'static>>(&self) -> V {
        V::of(V::NEW, Value::EMPTY, self.hasher).packed(self.packing)
    }

    fn complete(&mut self) -> Result<Draft, Error> {
        let complete = match std::mem::replace(&mut self.draft, Draft::Unknown) {
            Draft::List(list) => unless_empty(list),
            Draft::Set(set) => unless_empty(set),
            Draft::Hash(hash) => unless_empty(hash),
            Draft::Stream(stream) => unless_empty(stream),
            Draft::SortedSet(members) => {
                // Each member is stored in two trees.
                self.budget.charge(members.iter().map(|(name, _)| name.len()).sum())?;
                let mut names: Vec<&[u8]> = members.iter().map(|(name, _)| &name[..]).collect();
                names.sort_unstable();
                self.is_valid &= names.windows(2).all(|pair| pair[0] != pair[1]);
                self.is_valid &= members.iter().all(|(_, score)| !score.is_nan());
                unless_empty(collected(members, self.hasher, self.packing))
            }
            string @ (Draft::Complete(..) | Draft::Unknown) => Some(string),
        };
        complete.filter(|_| self.is_valid).ok_or(INVALID)
    }
}

/// Adds an entry, a group, a consumer or a pending entry.
fn extend_stream(stream: &mut Stream<'_>, event: &Event<'_>, budget: &Budget) -> Result<(), Error> {
    let fits = |name: &[u8]| name.len() <= CONSUMER_NAME_MAX;
    #[expect(clippy::wildcard_enum_match_arm, reason = "every other event is invalid here")]
    match *event {
        Event::StreamEntry { id, fields: fields @ [_, ..] } if stream.head().last < id.into() => {
            stream.push(id.into(), fields.iter().copied());
        }
        Event::Group { name, last_delivered, entries_read }
            if fits(name) && stream.group(name).is_none() =>
        {
            let (delivered, read) = (last_delivered.into(), entries_read.map(counter));
            stream.put_group(name, Group { delivered, read });
        }
        Event::Consumer { group, name, seen_ms, active_ms }
            if fits(name) && stream.consumer(group, name).is_none() =>
        {
            budget.charge(group.len())?;
            stream.put_consumer(group, name, Consumer { seen_ms, active_ms });
        }
        Event::Pending { group, consumer, id, delivered_ms, count } => {
            budget.charge(Pending::bytes(group, consumer))?;
            let (consumer, count) = (consumer.to_vec(), counter(count));
            match stream.consumer(group, &consumer) {
                Some(_) => {
                    stream.deliver(group, id.into(), &Pending { consumer, delivered_ms, count });
                }
                None => stream.release(group, id.into(), count),
            }
        }
        Event::Producers => {
            return Err(Error::Unsupported(
                "the record of a stream's idempotent producers: dump the stream when that has \
                 expired, or use `warlock-admin import`, which leaves it out",
            ));
        }
        _ => return Err(INVALID),
    }
    Ok(())
}

fn unless_empty<'a>(view: impl View<'a>) -> Option<Draft> {
    let is_empty = view.is_empty();
    let (encoding, value) = view.into_value();
    (!is_empty).then(|| Draft::Complete(encoding, value.into_owned()))
}

fn number(score: Score<'_>) -> Option<f64> {
    match score {
        Score::Binary(number) => Some(number),
        Score::Text(text) => std::str::from_utf8(text).ok()?.parse().ok(),
    }
}

/// Caps a counter at the highest value that a command can set, so that it cannot overflow later.
fn counter(count: u64) -> u64 {
    count.min(i64::MAX.cast_unsigned())
}
