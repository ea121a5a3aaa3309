//! The reply to a transaction with connection commands, while it is put together.

use std::collections::VecDeque;
use std::mem;
use std::sync::Arc;

use warlock_resp::{Frames, Protocol, ReplyWriter, growth};
use warlock_store::Glimpse;

use crate::client::limits::ELEMENT_ALWAYS;
use crate::client::state::agenda::{Agenda, Item, Share};
use crate::client::state::login::Login;
use crate::client::worker::Turn;

/// The error that replaces the reply of a connection command in the reply to `EXEC`.
pub(crate) const TOO_LONG: &str = "ERR the command was executed, but the reply to EXEC would be \
                                   longer than client.output_bytes_max, or than \
                                   client.memory_max leaves: ask for less";

/// A transaction with an agenda, from `EXEC` to its reply.
#[derive(Debug)]
pub(crate) struct Execution {
    agenda: Agenda,
    /// For the stops that are left.
    glimpses: VecDeque<Arc<Glimpse>>,
    /// The elements of the log's reply, once it has come.
    elements: Option<Vec<u8>>,
    /// How many of them are in `reply`, and where the next begins.
    passed: (usize, usize),
    /// The reply so far.
    reply: Vec<u8>,
    /// What the log has said of its acts, until a connection command has run.
    has_ended_anonymity: Option<bool>,
    /// Events of later steps may have come.
    has_waited: bool,
    /// A command closes the connection.
    is_last: bool,
}

/// A transaction whose agenda is worked off.
#[derive(Debug)]
pub(crate) struct Executed {
    pub(crate) reply: Vec<u8>,
    pub(crate) closes: bool,
    pub(crate) concerns_tracking: bool,
}

impl Execution {
    pub(crate) const fn new(agenda: Agenda) -> Self {
        Self {
            agenda,
            glimpses: VecDeque::new(),
            elements: None,
            passed: (0, 0),
            reply: Vec::new(),
            has_ended_anonymity: None,
            has_waited: false,
            is_last: false,
        }
    }

    pub(crate) fn note_glimpses(&mut self, glimpses: &[Arc<Glimpse>]) {
        if self.elements.is_none() {
            self.glimpses = glimpses.iter().cloned().collect();
        }
    }

    /// Takes the log's reply to the transaction, or to one of its connection commands.
    pub(crate) fn take_from_log(&mut self, reply: &[u8], login: &Login, turn: &Turn) {
        if self.elements.is_none() { self.begin(reply) } else { self.add(reply, login, turn) }
    }

    /// The next item of the agenda. The reply is complete up to its place.
    pub(crate) fn next_item(&mut self) -> Option<Item> {
        self.has_ended_anonymity = None;
        self.agenda.pop().inspect(|item| self.pass_on(item.place))
    }

    /// Takes back an item that has to be tried again.
    pub(crate) fn put_back(&mut self, item: Item) {
        self.agenda.put_back(item);
    }

    /// What the next command sees of the state.
    pub(crate) fn glimpse(&self) -> Option<Arc<Glimpse>> {
        self.glimpses.front().cloned()
    }

    /// Records that the next command has run, or has begun to wait.
    pub(crate) fn note_run(&mut self, closes: bool) {
        self.is_last |= closes;
        self.glimpses.pop_front();
    }

    /// Records that the work stops for now.
    pub(crate) const fn note_wait(&mut self) {
        self.has_waited |= self.elements.is_some();
    }

    pub(crate) const fn has_waited(&self) -> bool {
        self.has_waited
    }

    /// Like [`has_waited`](Self::has_waited), for a client that makes up for the wait.
    pub(crate) fn take_wait(&mut self) -> bool {
        mem::take(&mut self.has_waited)
    }

    pub(crate) fn finish(self) -> Executed {
        let Self { agenda, elements, passed: (_, start), mut reply, is_last, .. } = self;
        growth::append(&mut reply, &elements.unwrap_or_default()[start..]);
        Executed { reply, closes: is_last, concerns_tracking: agenda.concerns_tracking() }
    }

    /// Whether the transaction has made a login necessary. `None` once the next reply of the log is
    /// no longer to the transaction itself.
    pub(crate) const fn has_ended_anonymity(&self) -> Option<bool> {
        self.has_ended_anonymity
    }

    pub(super) fn memory(&self) -> usize {
        self.agenda.bytes()
            + self.elements.as_ref().map_or(0, Vec::capacity)
            + self.reply.capacity()
    }

    /// Takes the log's reply to the transaction.
    fn begin(&mut self, reply: &[u8]) {
        let length = reply.strip_prefix(b"*").and_then(|rest| rest.split(|it| *it == b'\r').next());
        let length = length.and_then(|digits| str::from_utf8(digits).ok()?.parse::<usize>().ok());
        let ends = |(share, glimpse): (Share, &Arc<Glimpse>)| {
            share == Share::Act { ends_anonymity: true } && !glimpse.reply.starts_with(b"-")
        };
        self.has_ended_anonymity = Some(self.agenda.shares().zip(&self.glimpses).any(ends));
        if let Some(length) = length {
            let all = length + self.agenda.commands();
            ReplyWriter::new(&mut self.reply, Protocol::Resp2).array(all);
            self.elements = Some(Frames::body(reply).to_vec());
        } else {
            (self.agenda, self.elements) = (Agenda::default(), Some(reply.to_vec()));
        }
    }

    /// Passes on the elements of the log's reply that stand before `place`.
    fn pass_on(&mut self, place: usize) {
        let ((count, start), elements) =
            (self.passed, self.elements.as_deref().unwrap_or_default());
        let due = Frames::split(&elements[start..]).take(place.saturating_sub(count));
        let end = start + due.map(<[u8]>::len).sum::<usize>();
        growth::append(&mut self.reply, &elements[start..end]);
        self.passed = (place.max(count), end);
    }

    /// Passes on the next element. As in Redis, each confirmation in it is an element of its own,
    /// although the length of the reply counts one.
    pub(crate) fn pass_on_confirmations(&mut self) {
        let ((count, start), elements) =
            (self.passed, self.elements.as_deref().unwrap_or_default());
        let next = Frames::split(&elements[start..]).next().unwrap_or_default();
        self.reply.extend_from_slice(if next.starts_with(b"*") {
            Frames::body(next)
        } else {
            next
        });
        self.passed = (count + 1, start + next.len());
    }

    /// Adds the reply to a connection command.
    pub(crate) fn add(&mut self, element: &[u8], login: &Login, turn: &Turn) {
        let most = turn.memory.reply_limit(login, turn.now).min(turn.front.limits.output_hard);
        if element.len() <= most.saturating_sub(self.reply.len()).max(ELEMENT_ALWAYS) {
            growth::append(&mut self.reply, element);
        } else {
            ReplyWriter::new(&mut self.reply, Protocol::Resp2).error(TOO_LONG);
        }
    }
}
