//! Commands inside a batch of the log.
//!
//! ```text
//! | arrival | kind and flags (1) | user | client (8) | number of arguments | (length, argument)* |
//! first byte: bits 0..5 the database of a command, 30 a transaction, 31 a directive;
//!             5 the client speaks RESP3, 6 there is a user, 7 there is a client
//! arrival, if any: | 29, or 61 for a guess (1) | log time (8) | connection (8) |
//! ```
//!
//! Numbers take 7 bits a byte, the lowest first; all bytes but the last have the highest bit set.
//! Entries follow each other without a gap. To find the arguments costs a third of what it costs in
//! RESP.

use std::mem;
use std::ops::Range;

use warlock_resp::{Protocol, Request, RequestSpans};
use wincode::{SchemaRead, SchemaWrite};

use crate::base::limits::LOOKED_AHEAD;
use crate::value::packed::{append_number, element, number};

/// What an entry says beside its words.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Head {
    /// What the words are.
    pub kind: Kind,
    /// In whose name they are executed.
    pub user: User,
    /// Who sent them, if the state may have to know that: the command may wait, or subscribes.
    pub caller: Option<Caller>,
    /// How they reached their node, if that matters for locks. Feature version 1 has none.
    pub arrival: Option<Arrival>,
}

/// When a command has reached its node, and on which connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Arrival {
    /// The log time in microseconds. If the node is in doubt, it names the earliest.
    pub log_time_us: u64,
    /// The node had no log clock, so the time may be far too early.
    pub is_guess: bool,
    /// The connection that sent the command.
    pub connection: ConnectionId,
}

impl Arrival {
    /// The log time, if the node knew it.
    pub fn known_us(self) -> Option<u64> {
        (!self.is_guess).then_some(self.log_time_us)
    }
}

/// What the words of an entry are.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    /// A command in this database, which is below 29.
    Command(u8),
    /// Those of a [`Transaction`](crate::log::transaction::Transaction).
    Transaction,
    /// Those of a [`Directive`](crate::log::directive::Directive).
    Directive,
}

/// The number of a user.
#[derive(
    Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Debug, SchemaRead, SchemaWrite,
)]
pub struct User(pub usize);

impl User {
    /// A client that has not logged in, or a node. It takes no room in an entry.
    pub const ANONYMOUS: Self = Self(0);

    /// A client that has logged in as `default` with a password.
    pub const DEFAULT: Self = Self(1);

    /// The user whose use of shared limits this one adds to. A client without a login is `default`.
    #[must_use]
    #[inline]
    pub fn tenant(self) -> Self {
        self.max(Self::DEFAULT)
    }
}

/// Names a client connection; never reused while the process of its node runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, SchemaRead, SchemaWrite)]
pub struct ConnectionId(pub u64);

/// A position in the log: a slot, and the number of a step in its batch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, SchemaRead, SchemaWrite)]
pub struct EntryId {
    pub slot: u64,
    pub step: u64,
}

/// Who waits for the reply to a command.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Caller {
    /// The connection that sent the command.
    pub connection: ConnectionId,
    /// How the reply is to be encoded.
    pub protocol: Protocol,
}

impl Head {
    /// That of an entry without a login, of whose client nothing needs to be known.
    #[must_use]
    pub const fn of(kind: Kind) -> Self {
        Self { kind, user: User::ANONYMOUS, caller: None, arrival: None }
    }

    /// The same for a command in database `db`.
    #[must_use]
    pub const fn command(db: u8) -> Self {
        Self::of(Kind::Command(db))
    }

    fn encode(self, out: &mut Vec<u8>) {
        if let Some(Arrival { log_time_us, is_guess, connection }) = self.arrival {
            out.push(if is_guess { GUESSED_ARRIVAL } else { ARRIVAL });
            out.extend_from_slice([log_time_us, connection.0].map(u64::to_le_bytes).as_flattened());
        }
        let first = out.len();
        out.push(match self.kind {
            Kind::Command(db) => db.min(ARRIVAL - 1),
            Kind::Transaction => TRANSACTION,
            Kind::Directive => DIRECTIVE,
        });
        if self.user != User::ANONYMOUS {
            out[first] |= HAS_USER;
            append_number(self.user.0, out);
        }
        if let Some(Caller { connection, protocol }) = self.caller {
            out[first] |= HAS_CALLER | if protocol == Protocol::Resp3 { RESP3 } else { 0 };
            out.extend_from_slice(&connection.0.to_le_bytes());
        }
    }

    /// The head at the start of `entry`, and what follows it.
    #[inline]
    fn decode(entry: &[u8]) -> Option<(Self, &[u8])> {
        let (mut first, mut rest) = entry.split_first().map(|(first, rest)| (*first, rest))?;
        let mut arrival = None;
        if matches!(first, ARRIVAL | GUESSED_ARRIVAL) {
            let (time, behind) = rest.split_first_chunk()?;
            let (id, behind) = behind.split_first_chunk()?;
            let connection = ConnectionId(u64::from_le_bytes(*id));
            let (log_time_us, is_guess) = (u64::from_le_bytes(*time), first == GUESSED_ARRIVAL);
            arrival = Some(Arrival { log_time_us, is_guess, connection });
            (first, rest) = (*behind.first()?, &behind[1..]);
        }
        let mut head = Self::of(match first & KIND {
            TRANSACTION => Kind::Transaction,
            DIRECTIVE => Kind::Directive,
            ARRIVAL => return None,
            db => Kind::Command(db),
        });
        head.arrival = arrival;
        if first & HAS_USER != 0 {
            (head.user.0, rest) = number(rest).filter(|(user, _)| *user != User::ANONYMOUS.0)?;
        }
        if first & HAS_CALLER != 0 {
            let (id, behind) = rest.split_first_chunk()?;
            let protocol = if first & RESP3 != 0 { Protocol::Resp3 } else { Protocol::Resp2 };
            let connection = ConnectionId(u64::from_le_bytes(*id));
            (head.caller, rest) = (Some(Caller { connection, protocol }), behind);
        } else if first & RESP3 != 0 {
            return None;
        }
        Some((head, rest))
    }
}

const KIND: u8 = 0x1f;
const ARRIVAL: u8 = 29;
const GUESSED_ARRIVAL: u8 = ARRIVAL | (1 << 5);
const TRANSACTION: u8 = 30;
const DIRECTIVE: u8 = 31;
const RESP3: u8 = 1 << 5;
const HAS_USER: u8 = 1 << 6;
const HAS_CALLER: u8 = 1 << 7;

/// Appends an entry with these arguments to a batch.
pub fn encode<'a>(
    head: Head,
    arguments: impl ExactSizeIterator<Item = &'a [u8]>,
    out: &mut Vec<u8>,
) {
    head.encode(out);
    append_number(arguments.len(), out);
    for argument in arguments {
        append_number(argument.len(), out);
        out.extend_from_slice(argument);
    }
}

/// Walks the entries of a batch.
#[derive(Clone, Debug)]
pub struct Entries<'a> {
    rest: &'a [u8],
}

impl<'a> Entries<'a> {
    /// Starts at the first entry of `batch`.
    #[must_use]
    pub fn new(batch: &'a [u8]) -> Self {
        Self { rest: batch }
    }

    /// Whether the walk is over.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.rest.is_empty()
    }

    /// The encoding of the entries that are left.
    #[must_use]
    pub const fn rest(&self) -> &'a [u8] {
        self.rest
    }

    /// The earliest log time, in microseconds, at which an entry says that it has arrived.
    #[must_use]
    pub fn oldest_arrival_us(mut self, spans: &mut RequestSpans) -> Option<u64> {
        let heads = std::iter::from_fn(|| self.next(spans)?.ok().map(|(head, _)| head));
        heads.filter_map(|head| head.arrival?.known_us()).min()
    }

    /// Decodes up to [`LOOKED_AHEAD`] entries; `None` at the end of the batch. Like
    /// [`next`](Self::next), it reports a malformed entry only after all that precede it.
    pub fn next_group<'s>(
        &mut self,
        GroupSpans { entries, words }: &'s mut GroupSpans,
    ) -> Option<Result<EntryGroup<'a, 's>, MalformedEntry>>
    where
        'a: 's,
    {
        self.rest.first()?;
        let (bytes, mut start) = (mem::take(&mut self.rest), 0);
        entries.clear();
        words.clear();
        while entries.len() < LOOKED_AHEAD {
            let first = words.request(bytes).len();
            let Some((head, end)) = find_arguments(bytes, start, words) else { break };
            entries.push(GroupedEntry { head, start, words: first..words.request(bytes).len() });
            start = end;
        }
        if entries.is_empty() {
            return Some(Err(MalformedEntry(())));
        }
        self.rest = &bytes[start..];
        Some(Ok(EntryGroup { bytes, entries, words: words.request(bytes) }))
    }

    /// The next head and request, or why there is none; `None` at the end of the batch.
    ///
    /// After an error the walk is over: nobody knows where the next entry starts.
    #[inline]
    pub fn next<'s>(
        &mut self,
        spans: &'s mut RequestSpans,
    ) -> Option<Result<(Head, Request<'s>), MalformedEntry>>
    where
        'a: 's,
    {
        self.rest.first()?;
        let entry = mem::take(&mut self.rest);
        spans.clear();
        let Some((head, end)) = find_arguments(entry, 0, spans) else {
            return Some(Err(MalformedEntry(())));
        };
        self.rest = &entry[end..];
        Some(Ok((head, spans.request(entry))))
    }
}

/// Consecutive entries, which are decoded once for both prefetching and execution.
#[derive(Clone, Copy, Debug)]
pub struct EntryGroup<'a, 's> {
    /// From its first entry to the end of the batch.
    bytes: &'a [u8],
    entries: &'s [GroupedEntry],
    /// Those of all its entries.
    words: Request<'s>,
}

/// The reusable memory of an [`EntryGroup`].
#[derive(Debug, Default)]
pub struct GroupSpans {
    entries: Vec<GroupedEntry>,
    words: RequestSpans,
}

#[derive(Debug)]
struct GroupedEntry {
    head: Head,
    start: usize,
    words: Range<usize>,
}

impl<'a, 's> EntryGroup<'a, 's> {
    /// The head and the request of each entry.
    #[inline]
    pub fn entries(self) -> impl ExactSizeIterator<Item = (&'s Head, Request<'s>)> {
        self.entries.iter().map(move |entry| (&entry.head, self.words.part(entry.words.clone())))
    }

    /// A walk from its entry with this index to the end of the batch.
    #[must_use]
    pub fn walk_from(self, index: usize) -> Entries<'a> {
        Entries::new(&self.bytes[self.entries[index].start..])
    }
}

/// The head of an entry of which `start` may be only a part, and its first words that are whole.
pub fn beginning(start: &[u8]) -> Option<(Head, Vec<&[u8]>)> {
    let (head, words) = Head::decode(start)?;
    let (count, mut rest) = number(words)?;
    let whole = std::iter::from_fn(|| {
        let word;
        (word, rest) = element(rest)?;
        Some(word)
    });
    Some((head, whole.take(count).collect()))
}

/// The first words of an entry, and empty ones for those that it lacks.
pub fn first_words<const N: usize>(entry: &[u8]) -> Option<[&[u8]; N]> {
    let (count, mut rest) = number(Head::decode(entry)?.1)?;
    let mut words = [&[][..]; N];
    for word in words.iter_mut().take(count) {
        (*word, rest) = element(rest)?;
    }
    Some(words)
}

/// Appends where the arguments of the entry at `start` are, and returns its head and its end.
#[inline(always)]
fn find_arguments(entries: &[u8], start: usize, spans: &mut RequestSpans) -> Option<(Head, usize)> {
    let (head, words) = Head::decode(&entries[start..])?;
    let (count, mut rest) = number(words)?;
    for _ in 0..count {
        let argument;
        (argument, rest) = element(rest)?;
        let end = entries.len() - rest.len();
        spans.push(end - argument.len()..end);
    }
    (count > 0).then_some((head, entries.len() - rest.len()))
}

/// The bytes of a batch are not entries: a bug or corruption that a checksum did not catch.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("a batch holds bytes that are not an entry")]
pub struct MalformedEntry(());

#[cfg(test)]
mod tests {
    use super::*;

    fn encoded(db: u8, words: &[&str]) -> Vec<u8> {
        let mut out = Vec::new();
        encode(Head::command(db), words.iter().map(|word| word.as_bytes()), &mut out);
        out
    }

    #[test]
    fn entries_come_back_in_order() {
        let mut batch = encoded(0, &["SET", "k", ""]);
        batch.extend(encoded(15, &["DEL", "k"]));
        let mut spans = RequestSpans::default();
        let mut entries = Entries::new(&batch);
        let (head, request) = entries.next(&mut spans).unwrap().unwrap();
        assert_eq!((head, &request[0], &request[2]), (Head::command(0), &b"SET"[..], &b""[..]));
        let (head, request) = entries.next(&mut spans).unwrap().unwrap();
        assert_eq!((head, &request[1]), (Head::command(15), &b"k"[..]));
        assert!(entries.next(&mut spans).is_none());
    }

    #[test]
    fn groups_have_the_entries_of_a_walk_wherever_the_batch_is_cut() {
        let entry = |it: u8| encoded(it % 16, &["DEL", "a", "", "bc"][..=usize::from(it % 4)]);
        let batch = Vec::from_iter((0..40).flat_map(entry));
        let (mut spans, mut room) = (RequestSpans::default(), GroupSpans::default());
        for length in 0..=batch.len() {
            let mut singly = Entries::new(&batch[..length]);
            let mut grouped = singly.clone();
            while let Some(group) = grouped.next_group(&mut room) {
                let Ok(group) = group else {
                    assert!(singly.next(&mut spans).unwrap().is_err());
                    continue;
                };
                for (index, (head, request)) in group.entries().enumerate() {
                    assert_eq!(group.walk_from(index).rest(), singly.rest());
                    let single = singly.next(&mut spans).unwrap().unwrap();
                    assert!(*head == single.0 && request.args().eq(single.1.args()));
                }
            }
            assert!(singly.is_empty(), "cut at {length}");
        }
    }

    #[test]
    fn kind_user_and_caller_come_back() {
        let caller = |protocol| Some(Caller { connection: ConnectionId(u64::MAX), protocol });
        for kind in [Kind::Command(0), Kind::Command(15), Kind::Transaction, Kind::Directive] {
            for user in [User::ANONYMOUS, User(1), User(70_000)] {
                for caller in [None, caller(Protocol::Resp2), caller(Protocol::Resp3)] {
                    let (is_guess, connection) = (caller.is_some(), ConnectionId(7));
                    let arrival = Some(Arrival { log_time_us: 29, is_guess, connection });
                    let arrival = arrival.filter(|_| user != User(1));
                    let (head, mut batch) = (Head { kind, user, caller, arrival }, Vec::new());
                    encode(head, [&b"word"[..]].into_iter(), &mut batch);
                    let mut spans = RequestSpans::default();
                    let (read, request) = Entries::new(&batch).next(&mut spans).unwrap().unwrap();
                    assert_eq!((read, request.name()), (head, &b"word"[..]));
                }
            }
        }
    }

    #[test]
    fn every_cut_is_malformed_and_ends_the_walk() {
        let batch = encoded(3, &["SET", "key", "value"]);
        for length in 1..batch.len() {
            let mut spans = RequestSpans::default();
            let mut entries = Entries::new(&batch[..length]);
            let first = entries.next(&mut spans).expect("bytes remain");
            assert!(first.is_err(), "cut at {length}");
            assert!(entries.next(&mut spans).is_none());
        }
    }

    #[test]
    fn the_tag_of_an_arrival_is_no_database() {
        let batch = [ARRIVAL | HAS_USER, 1, 1, 1, b'k'];
        assert!(Entries::new(&batch).next(&mut RequestSpans::default()).unwrap().is_err());
    }

    #[test]
    fn long_and_many_arguments_come_back() {
        for length in [127, 128, 16_383, 16_384, 1 << 21] {
            let long = "x".repeat(length);
            let batch = encoded(0, &["SET", "k", &long]);
            let mut spans = RequestSpans::default();
            let (_, request) = Entries::new(&batch).next(&mut spans).unwrap().unwrap();
            assert_eq!(&request[2], long.as_bytes());
            let batch = encoded(0, &vec!["w"; length]);
            let (_, request) = Entries::new(&batch).next(&mut spans).unwrap().unwrap();
            assert_eq!(request.len(), length);
        }
    }

    #[test]
    fn an_entry_without_a_name_or_with_an_endless_number_is_malformed() {
        let endless = [0, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 1];
        let too_long = [0, 0x81, 0, 1, b'k'];
        for batch in [&[0, 0][..], &[0; 9], &endless, &too_long] {
            let mut spans = RequestSpans::default();
            assert!(Entries::new(batch).next(&mut spans).unwrap().is_err());
        }
    }
}
