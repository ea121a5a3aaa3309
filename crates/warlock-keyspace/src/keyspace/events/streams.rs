//! The streams of sessions, which `SESSION.WATCH` opens.
//!
//! A stream is not part of the state. Its node registers it in the step that replies with the
//! requests of the session, and derives a change from each later step, so the stream has no gap. A
//! node that skips slots, or has no memory for a change, closes the connections of its streams.

use std::collections::{BTreeMap, VecDeque};

use warlock_data::base::limits::{GRANT_READS_KEPT, GRANT_VALUES_BYTES, STREAMS_PER_SESSION};
use warlock_data::log::entry::{ConnectionId, User};
use warlock_resp::ReplyWriter;

use super::{Event, Events};
use crate::keyspace::locks::changes::Forcing;

/// The number of calls of `LOCK.FORCE` that are remembered for holders that a later batch removes.
const FORCINGS_MAX: usize = 64;

/// A change of a session or of one of its lock requests. Fields that do not apply are empty.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct SessionChange {
    /// The id of the session.
    pub session: u64,
    /// `granted`, `withdrawn`, `ended` or `over`.
    pub event: &'static str,
    /// The owner of the request.
    pub owner: Vec<u8>,
    /// The fencing token of the request.
    pub token: u64,
    /// The log time of a grant.
    pub time_ms: u64,
    /// Why the request or the session has ended.
    pub cause: &'static str,
    /// The user who has forced the lock.
    pub by: String,
    /// The text that was given with `LOCK.FORCE` or `LOCK.RELEASE`.
    pub reason: Vec<u8>,
    /// The values that come with a grant.
    pub values: KeyValues,
}

/// Keys with their values. A key that does not exist has none.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct KeyValues(pub Vec<(Vec<u8>, Option<Vec<u8>>)>);

/// The keys that a waiting request has named with `READ`.
#[derive(Clone, Debug)]
pub struct GrantKeys {
    /// The database of the keys.
    pub db: usize,
    /// The keys.
    pub keys: Vec<Vec<u8>>,
}

/// A connection of this node that watches a session.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Stream {
    /// The connection.
    pub connection: ConnectionId,
    /// The user who has opened the stream.
    pub user: User,
    /// Whether the stream leaves out what the commands of the session report in their replies.
    pub skips_replied: bool,
}

/// The streams of this node. A stream whose connection has closed stays until its session ends.
#[derive(Debug, Default)]
pub struct Streams {
    /// The streams of each session, oldest first.
    by_session: BTreeMap<u64, Vec<Stream>>,
    /// The recent calls of `LOCK.FORCE`, newest first.
    forcings: VecDeque<Forcing>,
    /// The keys to read with a grant, by the session and the owner of the request. Only watched
    /// sessions have entries.
    grant_keys: BTreeMap<u64, BTreeMap<Vec<u8>, GrantKeys>>,
    /// The number of entries in `grant_keys`.
    grant_keys_count: usize,
}

impl KeyValues {
    /// Writes each key and then its value, as one array.
    pub fn write(&self, reply: &mut ReplyWriter<'_>) {
        reply.array(2 * self.0.len());
        for (key, value) in &self.0 {
            reply.bulk(key);
            match value {
                Some(value) => reply.bulk(value),
                None => reply.null(),
            }
        }
    }
}

impl SessionChange {
    /// The event of a grant.
    pub const GRANTED: &str = "granted";

    /// The last event of a session.
    pub const OVER: &str = "over";

    pub(crate) fn of(session: u64, event: &'static str, owner: &[u8], cause: &'static str) -> Self {
        Self { session, event, owner: owner.to_vec(), cause, ..Self::default() }
    }

    /// An upper bound on the bytes of the change, in memory and as a push.
    #[must_use]
    pub const fn length(&self) -> usize {
        let values = if self.values.0.is_empty() { 0 } else { 2 * GRANT_VALUES_BYTES };
        2 * size_of::<Self>() + self.owner.len() + self.by.len() + self.reason.len() + values
    }

    /// Writes the change as a push.
    pub fn write(&self, reply: &mut ReplyWriter<'_>) {
        let has_values = !self.values.0.is_empty();
        reply.push(9 + usize::from(has_values));
        reply.bulk(b"session");
        reply.integer(self.session.cast_signed());
        reply.bulk(self.event.as_bytes());
        reply.bulk(&self.owner);
        reply.integer(self.token.cast_signed());
        reply.integer(self.time_ms.cast_signed());
        for text in [self.cause.as_bytes(), self.by.as_bytes(), &self.reason] {
            reply.bulk(text);
        }
        if has_values {
            self.values.write(reply);
        }
    }
}

impl Streams {
    /// Whether a stream of the session gets a change, which a command may also have replied.
    #[inline]
    pub(crate) fn wants(&self, session: u64, is_replied: bool) -> bool {
        self.recipients(session, is_replied).next().is_some()
    }

    pub(crate) fn note_forcing(&mut self, forcing: &Forcing) {
        self.forcings.truncate(FORCINGS_MAX - 1);
        self.forcings.push_front(forcing.clone());
    }

    /// The newest `LOCK.FORCE` of a lock that `is_named`.
    pub(crate) fn last_forcing(&self, is_named: impl Fn(&[u8]) -> bool) -> Option<&Forcing> {
        self.forcings.iter().find(|it| is_named(&it.name))
    }

    /// Forgets the streams and the waits that these events end. No step can take the events back
    /// any more. Returns the keys of each grant that has some, with the index of its event.
    pub(super) fn remove_ended(&mut self, events: &[Event]) -> Vec<(usize, GrantKeys)> {
        let mut granted = Vec::new();
        for (index, event) in events.iter().enumerate() {
            if let Event::Streamed { change, .. } = event {
                if change.event == SessionChange::OVER {
                    self.by_session.remove(&change.session);
                    let waits = self.grant_keys.remove(&change.session);
                    self.grant_keys_count -= waits.map_or(0, |it| it.len());
                } else if let Some(waits) = self.grant_keys.get_mut(&change.session)
                    && let Some(keys) = waits.remove(&change.owner)
                {
                    self.grant_keys_count -= 1;
                    granted
                        .extend((change.event == SessionChange::GRANTED).then_some((index, keys)));
                }
            } else if let Event::Dismissed { connection: None, .. } = event {
                *self = Self { forcings: std::mem::take(&mut self.forcings), ..Self::default() };
            }
        }
        granted
    }

    #[inline]
    fn recipients(&self, session: u64, is_replied: bool) -> impl Iterator<Item = Stream> {
        let streams = self.by_session.get(&session).into_iter().flatten().copied();
        streams.filter(move |it| !(is_replied && it.skips_replied))
    }
}

impl Events {
    /// Begins a stream. The step must not be taken back afterwards.
    pub fn open_stream(&mut self, session: u64, stream: Stream) {
        // The end of the session could not be reported in this batch.
        if self.room.is_none() {
            let (connection, reason) = (Some(stream.connection), super::NO_ROOM);
            return self.push(Event::Dismissed { connection, reason });
        }
        let streams = self.streams.by_session.entry(session).or_default();
        streams.retain(|it| it.connection != stream.connection);
        streams.push(stream);
        if streams.len() > STREAMS_PER_SESSION {
            let connection = Some(streams.remove(0).connection);
            self.push(Event::Dismissed { connection, reason: "its session has newer streams" });
        }
    }

    /// Remembers the keys of a waiting request, if a stream on this node will report its grant.
    pub fn note_grant_keys(
        &mut self,
        session: u64,
        owner: &[u8],
        keys: impl FnOnce() -> GrantKeys,
    ) {
        let streams = &mut self.streams;
        if streams.wants(session, false) && streams.grant_keys_count < GRANT_READS_KEPT {
            let earlier =
                streams.grant_keys.entry(session).or_default().insert(owner.into(), keys());
            streams.grant_keys_count += usize::from(earlier.is_none());
        }
    }

    /// Sends a change to the streams that [want](Streams::wants) it.
    pub(crate) fn stream(&mut self, change: &SessionChange, is_replied: bool) {
        for to in Vec::from_iter(self.streams.recipients(change.session, is_replied)) {
            self.offer(change.length(), || Event::Streamed {
                to,
                change: Box::new(change.clone()),
            });
        }
    }
}
