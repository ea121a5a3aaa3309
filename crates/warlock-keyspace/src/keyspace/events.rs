//! Events: the effects of a step on clients other than its own.
//!
//! Every node applies every step, so each derives the events for its own clients, and all in the
//! same order. Events are not part of the state. A node without blocked, subscribed or tracking
//! clients creates none.

pub mod live;
pub mod streams;

use std::sync::Arc;

use warlock_data::access::{Access, Denial};
use warlock_data::base::limits::{DATABASES, DENIALS_PER_ENTRY, LOGGED_LENGTH, WOKEN_ALWAYS};
use warlock_data::log::entry::{ConnectionId, EntryId};

use self::live::LiveChange;
use self::streams::{GrantKeys, SessionChange, Stream, Streams};
use super::refusals::{Addressee, Context, Refusal};
use super::settings::Settings;

/// A notification for clients of this node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Event {
    /// The wait of a blocked client has ended.
    Woken {
        /// The client.
        connection: ConnectionId,
        /// The reply to its command.
        reply: Vec<u8>,
    },
    /// A blocked client was removed from its queues together with its node or its connection. Its
    /// command took nothing.
    Forgotten {
        /// The client.
        connection: ConnectionId,
        /// Why.
        reason: &'static str,
    },
    /// A postponed entry was dropped together with its node or its connection, and not executed.
    Dropped {
        /// The client.
        connection: ConnectionId,
        /// The entry.
        entry: EntryId,
        /// Why.
        reason: &'static str,
    },
    /// Something was published.
    Message {
        /// The subscribers.
        to: Arc<Vec<ConnectionId>>,
        /// What each of them is sent, as an array of RESP2.
        push: Vec<u8>,
    },
    /// A client has other subscriptions than before.
    Subscribed {
        /// The client.
        connection: ConnectionId,
        /// How many: channels, patterns, shard channels.
        counts: [usize; 3],
    },
    /// A transaction with stops was executed. It is the first event of its step.
    Glimpsed {
        /// The client.
        connection: ConnectionId,
        /// One for each stop.
        glimpses: Vec<Arc<Glimpse>>,
    },
    /// A script of a client that may track keys has read one, which it need not have declared.
    Read {
        /// The client.
        connection: ConnectionId,
        /// The hash of the key.
        hash: u64,
    },
    /// A key is not what it was.
    Changed {
        /// Its database.
        db: u8,
        /// The key.
        key: Vec<u8>,
        /// The connection of this node that changed it, if its entry names it.
        by: Option<ConnectionId>,
    },
    /// Any key may be another one than it was.
    Flushed,
    /// A change for the clients that watch this node.
    Live(Box<LiveChange>),
    /// A change of a session that a client of this node watches.
    Streamed {
        /// The stream of that client.
        to: Stream,
        /// The change.
        change: Box<SessionChange>,
    },
    /// A notification has not reached those who listen to patterns: to try all would take too long.
    PatternsUntried,
    /// A line for the log of this node; no client is told.
    Logged(String),
    /// The user of a client lacks a right. The reply to its command says so.
    Denied(Box<Refusal>),
    /// A line for the log and for the audit trail, about this command.
    Audited(&'static str, String),
    /// A client would miss messages or changes from here on.
    Dismissed {
        /// The client; without one all that listen.
        connection: Option<ConnectionId>,
        /// Why.
        reason: &'static str,
    },
}

/// What a connection command in a transaction finds of the state, at its place.
#[derive(PartialEq, Eq, Debug)]
pub struct Glimpse {
    /// The cluster settings.
    pub settings: Settings,
    /// The users and the security policy.
    pub access: Arc<Access>,
    /// Only at a [`Stop::Count`](warlock_data::log::transaction::Stop::Count).
    pub key_counts: Option<KeyCounts>,
    /// The client's channels, patterns and shard channels, if the transaction changes them.
    pub subscriptions: Option<[usize; 3]>,
    /// The reply to the directive of the stop, if it has one.
    pub reply: Vec<u8>,
}

/// For each database: how many keys it has, and how many of them have a deadline.
pub type KeyCounts = [(u64, u64); DATABASES];

impl Event {
    /// About what it takes in memory, in bytes.
    #[must_use]
    pub const fn length(&self) -> usize {
        size_of::<Self>()
            + match self {
                Self::Woken { reply: bytes, .. }
                | Self::Message { push: bytes, .. }
                | Self::Changed { key: bytes, .. } => bytes.capacity(),
                Self::Logged(line) | Self::Audited(_, line) => line.capacity(),
                Self::Glimpsed { glimpses, .. } => glimpses.len() * size_of::<Glimpse>(),
                Self::Live(change) => change.length(),
                Self::Streamed { change, .. } => change.length(),
                Self::Denied(_) => size_of::<Refusal>() + LOGGED_LENGTH,
                Self::Forgotten { .. }
                | Self::Dropped { .. }
                | Self::Subscribed { .. }
                | Self::Read { .. }
                | Self::Flushed
                | Self::PatternsUntried
                | Self::Dismissed { .. } => 0,
            }
    }
}

/// The events that the host has not taken yet.
#[derive(Debug)]
pub struct Events {
    list: Vec<Event>,
    /// Bytes that further messages and changes may have; `None` once one did not fit.
    room: Option<usize>,
    /// Who gets the reply to the current entry, if that is a client of this node.
    addressee: Option<Addressee>,
    /// How many denials that entry has had.
    denials: usize,
    /// The running transaction has begun tracking for a client of this node, which is registered
    /// only at its end.
    pub has_new_tracker: bool,
    /// A client of this node has sent `WARLOCK WATCH`.
    pub is_watched: bool,
    pub(crate) streams: Streams,
}

impl Default for Events {
    fn default() -> Self {
        Self {
            list: Vec::new(),
            room: Some(usize::MAX),
            addressee: None,
            denials: 0,
            has_new_tracker: false,
            is_watched: false,
            streams: Streams::default(),
        }
    }
}

impl Events {
    pub fn push(&mut self, event: Event) {
        self.room = self.room.map(|room| room.saturating_sub(event.length()));
        self.list.push(event);
    }

    /// Adds an event ahead of all but the first `length`.
    pub fn insert(&mut self, length: usize, event: Event) {
        self.push(event);
        self.list[length..].rotate_right(1);
    }

    /// Adds an event of about so many bytes for listeners, or dismisses these if there is no room.
    pub fn offer(&mut self, bytes: usize, event: impl FnOnce() -> Event) {
        let Some(room) = self.room else { return };
        self.room = room.checked_sub(bytes + size_of::<Event>());
        self.list.push(match self.room {
            Some(_) => event(),
            None => Event::Dismissed { connection: None, reason: NO_ROOM },
        });
    }

    pub const fn begin_entry(&mut self, addressee: Option<Addressee>) {
        (self.addressee, self.denials) = (addressee, 0);
    }

    /// Reports a denial to this node, if the entry is of its client.
    pub fn deny(&mut self, user: &str, denial: &Denial, context: Context) {
        let Some(addressee) = self.addressee.filter(|_| self.denials < DENIALS_PER_ENTRY) else {
            return;
        };
        let cut = |name: &[u8]| name[..name.len().min(LOGGED_LENGTH)].to_vec();
        let denial = match denial {
            Denial::NoLogin => return,
            Denial::Key(name) => Denial::Key(cut(name)),
            Denial::Channel(name) => Denial::Channel(cut(name)),
            Denial::Command(_) | Denial::Database(_) => denial.clone(),
        };
        self.denials += 1;
        self.push(Event::Denied(Box::new(Refusal {
            addressee,
            user: user.into(),
            denial,
            context,
        })));
    }

    /// Bytes that the reply to a blocked client may have.
    pub(crate) fn room_for_reply(&self) -> usize {
        self.room.unwrap_or(0).max(WOKEN_ALWAYS)
    }

    pub const fn limit(&mut self, bytes: usize) {
        self.room = Some(bytes);
    }

    pub const fn len(&self) -> usize {
        self.list.len()
    }

    /// The texts for the audit trail among the events after the first `length`.
    pub(crate) fn audited_after(&self, length: usize) -> Vec<String> {
        let line = |event: &Event| {
            let Event::Audited(command, line) = event else { return None };
            Some(format!("{command}: {line}"))
        };
        self.list.iter().skip(length).filter_map(line).collect()
    }

    /// Discards all events after the first `length`, except dismissals: their step was undone.
    pub fn take_back_to(&mut self, length: usize) {
        let is_dismissal = |event: &Event| matches!(event, Event::Dismissed { .. });
        let dismissals: Vec<Event> = self.list.drain(length..).filter(is_dismissal).collect();
        self.list.extend(dismissals);
    }

    /// Takes the events. Also returns the keys of the grants among them, by their index.
    pub fn take(&mut self) -> (Vec<Event>, Vec<(usize, GrantKeys)>) {
        let granted = self.streams.remove_ended(&self.list);
        (std::mem::take(&mut self.list), granted)
    }
}

/// Replaces a long reply that does not fit. It is not an `ERR`, because the command took effect.
pub const LOST_REPLY: &str = "UNKNOWN the command was executed, but there is no room for its long \
                              reply beside those that wait to be sent (client.memory_max)";

const NO_ROOM: &str = "messages come faster than this node delivers them (client.memory_max)";
