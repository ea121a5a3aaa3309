//! The encoding of a transaction as one log entry.

use warlock_resp::{Protocol, Request, RequestSpans};

use super::entry::{self, ConnectionId, Entries, Head, Kind};
use crate::base::limits::DATABASES;

/// A transaction as it goes into the log: an entry of [`Kind::Transaction`].
#[derive(Clone, Debug, Default)]
pub struct Transaction {
    commands: Vec<u8>,
    count: usize,
    /// Each an encoded [`Watched`].
    watched: Vec<Vec<u8>>,
    /// The number of its first registration.
    oldest: Option<u64>,
    is_migration: bool,
}

impl Transaction {
    /// The connection under which all migrations of a node [register](Self::register) their keys.
    pub const MIGRATIONS: ConnectionId = ConnectionId(u64::MAX);

    /// A step of `MIGRATE`. Each of its commands has one key, and needs only the right to migrate
    /// that. Its registrations leave those of other migrations alone.
    #[must_use]
    pub fn of_migration() -> Self {
        Self { oldest: Some(0), is_migration: true, ..Self::default() }
    }

    /// Adds the command `name key`, to be executed in database `db`.
    pub fn push_on_key(&mut self, db: u8, name: &str, key: &[u8]) {
        self.push_words(db, &[name.as_bytes(), key]);
    }

    /// Adds the command with this name and these arguments, to be executed in database `db`.
    pub fn push_words(&mut self, db: u8, words: &[&[u8]]) {
        entry::encode(Head::command(db), words.iter().copied(), &mut self.commands);
        self.count += 1;
    }

    /// Has the transaction fail if `key`, or another of its group, was touched in `slot` or later.
    pub fn watch(&mut self, db: u8, key: &[u8], slot: u64) {
        self.watched.push([&[db], &slot.to_le_bytes()[..], key].concat());
    }

    /// The number of watched keys.
    #[must_use]
    pub const fn watched_count(&self) -> usize {
        self.watched.len()
    }

    /// Has the transaction fail if one of `keys` changes after a [`Directive::Watch`] with the
    /// returned content. `number` rises with each call for a `connection`. If the state has given
    /// the registration up, it is a [`watch`](Self::watch) from `slot` on.
    ///
    /// [`Directive::Watch`]: crate::log::directive::Directive::Watch
    pub fn register<'k>(
        &mut self,
        (connection, number): (ConnectionId, u64),
        db: u8,
        keys: impl Iterator<Item = &'k [u8]>,
        slot: u64,
    ) -> Vec<u8> {
        let ticket = Ticket { connection: connection.0, number }.encode();
        let oldest = self.oldest.get_or_insert(number).to_le_bytes();
        let mut content = [&[db][..], &ticket, &oldest].concat();
        for key in keys {
            self.watched.push([&[db | HAS_TICKET][..], &ticket, &slot.to_le_bytes(), key].concat());
            content.extend((key.len() as u64).to_le_bytes());
            content.extend(key);
        }
        content
    }

    /// Stops relying on its registrations. One that was not confirmed may enter the log later,
    /// after a change that the client has not seen.
    pub fn distrust_registrations(&mut self) {
        for word in self.watched.iter_mut().filter(|word| word[0] & HAS_TICKET != 0) {
            word[0] &= !HAS_TICKET;
            word.drain(1..=Ticket::LENGTH);
        }
    }

    /// Adds a command, to be executed in database `db`.
    pub fn push(&mut self, db: u8, request: &Request<'_>) {
        entry::encode(Head::command(db), request.args(), &mut self.commands);
        self.count += 1;
    }

    /// Adds a stop. That needs feature version 2, and a named caller.
    pub fn push_stop(&mut self, stop: Stop<'_>) {
        entry::encode(Head::of(Kind::Directive), stop.words().into_iter(), &mut self.commands);
        self.count += 1;
    }

    /// Has the commands so far executed once under `serial`. Nothing may be added afterwards.
    pub fn execute_once(&mut self, serial: Serial) {
        self.push_stop(Stop::Once(serial.encoded()));
    }

    /// Whether there is nothing to execute and nothing to check.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.count == 0 && self.watched.is_empty()
    }

    /// The number of its parts and their encoding, unless it watches keys or migrates them.
    pub fn unwatched(&self) -> Option<(usize, Entries<'_>)> {
        let is_plain = self.watched.is_empty() && !self.is_migration;
        is_plain.then(|| (self.count, Entries::new(&self.commands)))
    }

    /// What it takes in the log, in bytes.
    #[must_use]
    pub fn length(&self) -> usize {
        self.commands.len() + self.watched.iter().map(Vec::len).sum::<usize>()
    }

    /// The words of the entry.
    pub fn words(&self) -> impl ExactSizeIterator<Item = &[u8]> {
        let name = if self.is_migration { MIGRATION } else { NAME };
        let words = [name, &self.commands[..]].into_iter();
        words.chain(self.watched.iter().map(Vec::as_slice)).collect::<Vec<_>>().into_iter()
    }
}

const NAME: &[u8] = b"EXEC";
/// The first word of a step of `MIGRATE`.
pub const MIGRATION: &[u8] = b"MIGRATE";

/// The place of a connection command in a transaction. It adds nothing to the reply: the client's
/// node gets a `Glimpse`, runs the command, and puts its reply in.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Stop<'a> {
    /// Changes nothing.
    Look,
    /// The same, and counts the keys.
    Count,
    /// Later commands reply in this protocol.
    Speak(Protocol),
    /// A `Directive::Admin`, applied after the last command.
    Act(&'a [u8]),
    /// A [`Directive::Track`](crate::log::directive::Directive::Track), likewise.
    Track,
    /// As the last part: all the others are executed once under this [`Serial`].
    Once(&'a [u8]),
    /// Before [`Once`](Self::Once): the node has refused the transaction, so it gets this error
    /// unless its serial was used. The commands are all there, or all left out.
    Refuse(&'a [u8]),
    /// Before [`Once`](Self::Once): the parts are the writes of a section and a `LOCK.RELEASE`. If
    /// the node has refused a write, the writes are left out, and this is the position of that
    /// write (8) and its error.
    Commit(&'a [u8]),
}

/// Names an exactly-once call: the number of its session, and its number there.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Serial([[u8; 8]; 4]);

impl Serial {
    /// The serial of a `SESSION.ONCE`, whose calls are consecutive.
    pub const fn new(session: u64, number: u64) -> Self {
        Self::with_gaps(session, number, 0, 0)
    }

    /// The serial of a call whose client waits for no call below `lowest`, which is at least 1. The
    /// call must follow the serial `after`, unless that is 0.
    pub const fn with_gaps(session: u64, number: u64, lowest: u64, after: u64) -> Self {
        Self([
            session.to_le_bytes(),
            number.to_le_bytes(),
            lowest.to_le_bytes(),
            after.to_le_bytes(),
        ])
    }

    pub fn decode(bytes: &[u8]) -> Option<Self> {
        match bytes.as_chunks() {
            (&[session, number], []) => Some(Self([session, number, [0; 8], [0; 8]])),
            (&[session, number, lowest, after], []) => Some(Self([session, number, lowest, after])),
            _ => None,
        }
    }

    fn encoded(&self) -> &[u8] {
        self.0[..if self.allows_gaps() { 4 } else { 2 }].as_flattened()
    }

    /// Whether the call is a `SESSION.CALL` or a `LOCK.COMMIT`.
    pub const fn allows_gaps(self) -> bool {
        self.lowest() > 0
    }

    /// The lowest serial for which the client still waits.
    pub const fn lowest(self) -> u64 {
        u64::from_le_bytes(self.0[2])
    }

    /// The serial that must be executed or given up before this call, or 0.
    pub const fn after(self) -> u64 {
        u64::from_le_bytes(self.0[3])
    }

    pub const fn session(self) -> u64 {
        u64::from_le_bytes(self.0[0])
    }

    pub const fn number(self) -> u64 {
        u64::from_le_bytes(self.0[1])
    }
}

impl<'a> Stop<'a> {
    const fn words(self) -> [&'a [u8]; 2] {
        match self {
            Self::Look => [b"LOOK", b""],
            Self::Count => [b"COUNT", b""],
            Self::Speak(Protocol::Resp2) => [b"SPEAK", b"2"],
            Self::Speak(Protocol::Resp3) => [b"SPEAK", b"3"],
            Self::Act(act) => [b"ADMIN", act],
            Self::Track => [b"TRACK", b""],
            Self::Once(serial) => [b"ONCE", serial],
            Self::Refuse(error) => [b"REFUSE", error],
            Self::Commit(refusal) => [b"COMMIT", refusal],
        }
    }

    pub fn parse(request: Request<'a>) -> Option<Self> {
        Some(match (request.name(), request.arg(1)?) {
            (b"LOOK", _) => Self::Look,
            (b"COUNT", _) => Self::Count,
            (b"SPEAK", b"2") => Self::Speak(Protocol::Resp2),
            (b"SPEAK", b"3") => Self::Speak(Protocol::Resp3),
            (b"ADMIN", act) => Self::Act(act),
            (b"TRACK", _) => Self::Track,
            (b"ONCE", serial) => Self::Once(serial),
            (b"REFUSE", error) => Self::Refuse(error),
            (b"COMMIT", refusal) => Self::Commit(refusal),
            _ => return None,
        })
    }
}

/// A command or a stop of a decoded transaction.
#[derive(Debug)]
pub struct Part<'a> {
    /// The database of a command.
    db: Option<u8>,
    spans: RequestSpans,
    /// The encoding of this part and of all later ones.
    pub rest: &'a [u8],
}

impl Part<'_> {
    pub fn request(&self) -> Request<'_> {
        self.spans.request(self.rest)
    }

    /// The database and the words of a command.
    pub fn command(&self) -> Option<(u8, Request<'_>)> {
        Some((self.db?, self.request()))
    }

    pub fn stop(&self) -> Option<Stop<'_>> {
        self.db.is_none().then(|| Stop::parse(self.request()))?
    }
}

/// Decodes the parts of a transaction. `None` if they are malformed.
pub fn parts(bytes: &[u8], has_stops: bool) -> Option<Vec<Part<'_>>> {
    let (mut entries, mut all) = (Entries::new(bytes), Vec::new());
    loop {
        let (mut spans, rest) = (RequestSpans::default(), entries.rest());
        let Some(next) = entries.next(&mut spans) else { return Some(all) };
        let (head, request) = next.ok()?;
        let db = match head.kind {
            Kind::Command(db) if usize::from(db) < DATABASES => Some(db),
            Kind::Directive if has_stops && Stop::parse(request).is_some() => None,
            Kind::Command(_) | Kind::Transaction | Kind::Directive => return None,
        };
        all.push(Part { db, spans, rest });
    }
}

/// Names one `WATCH` command among those of a process.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Debug)]
pub struct Ticket {
    pub connection: u64,
    pub number: u64,
}

impl Ticket {
    const LENGTH: usize = 2 * size_of::<u64>();

    pub fn encode(self) -> Vec<u8> {
        [self.connection, self.number].map(u64::to_le_bytes).concat()
    }

    /// The ticket at the start of `bytes`, and the rest.
    pub fn split(bytes: &[u8]) -> Option<(Self, &[u8])> {
        let (connection, rest) = split_number(bytes)?;
        let (number, rest) = split_number(rest)?;
        Some((Self { connection, number }, rest))
    }
}

/// A watched key of a transaction: database (1), ticket if it is [marked](HAS_TICKET), slot (8),
/// key.
#[derive(Debug)]
pub struct Watched<'a> {
    pub db: u8,
    pub ticket: Option<Ticket>,
    pub slot: u64,
    pub key: &'a [u8],
}

impl<'a> Watched<'a> {
    pub fn decode(bytes: &'a [u8]) -> Option<Self> {
        let (first, rest) = bytes.split_first()?;
        let (ticket, rest) = match first & HAS_TICKET {
            0 => (None, rest),
            _ => Ticket::split(rest).map(|(ticket, rest)| (Some(ticket), rest))?,
        };
        let (db, (slot, key)) = (first & !HAS_TICKET, split_number(rest)?);
        (usize::from(db) < DATABASES).then_some(Self { db, ticket, slot, key })
    }
}

/// The content of a `Directive::Watch`: database (1), ticket, oldest (8), and
/// each key behind its length (8).
#[derive(Debug)]
pub struct Registration<'a> {
    pub db: u8,
    pub ticket: Ticket,
    /// The connection no longer needs its tickets below this number.
    pub oldest: u64,
    pub keys: Vec<&'a [u8]>,
}

impl<'a> Registration<'a> {
    pub fn decode(bytes: &'a [u8]) -> Option<Self> {
        let (&db, rest) = bytes.split_first().filter(|(db, _)| usize::from(**db) < DATABASES)?;
        let (ticket, rest) = Ticket::split(rest)?;
        let (oldest, mut rest) = split_number(rest)?;
        let mut keys = Vec::new();
        while !rest.is_empty() {
            let (length, tail) = split_number(rest)?;
            let key;
            (key, rest) = tail.split_at_checked(usize::try_from(length).ok()?)?;
            keys.push(key);
        }
        Some(Self { db, ticket, oldest, keys })
    }
}

fn split_number(bytes: &[u8]) -> Option<(u64, &[u8])> {
    bytes.split_first_chunk().map(|(number, rest)| (u64::from_le_bytes(*number), rest))
}

/// A bit beside the database of a watched key.
const HAS_TICKET: u8 = 0x80;
