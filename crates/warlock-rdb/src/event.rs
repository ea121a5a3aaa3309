//! What the decoder reports to its visitor. Times are milliseconds since the Unix epoch.

use std::fmt;

/// Receives the events in input order. Decoding stops at its first error.
pub type Visitor<'a, E> = dyn FnMut(Event<'_>) -> Result<(), E> + 'a;

/// One piece of the input.
///
/// A value is reported as [`Begin`](Self::Begin), its content and [`End`](Self::End). In a file,
/// [`Key`](Self::Key) comes first.
#[derive(Debug)]
#[expect(missing_docs, reason = "the variants describe their fields")]
pub enum Event<'a> {
    /// The key of the next value, and when it expires.
    Key { database: u64, key: &'a [u8], deadline_ms: Option<u64> },
    /// Redis never evicts the key that was just reported.
    NoEviction,
    /// The start of a value.
    Begin(ValueType),
    /// The whole value of a string.
    String(&'a [u8]),
    /// The next element of a list.
    ListElement(&'a [u8]),
    /// A member of a set.
    SetMember(&'a [u8]),
    /// A member of a sorted set.
    ScoredMember { member: &'a [u8], score: Score<'a> },
    /// A field of a hash, and when it expires.
    HashField { field: &'a [u8], value: &'a [u8], deadline_ms: Option<u64> },
    /// An entry of a stream, with fields and values alternating.
    StreamEntry { id: StreamId, fields: &'a [&'a [u8]] },
    /// The counters of a stream, after its entries.
    StreamHead(StreamHead),
    /// A consumer group, and the number of entries that it has read, if that is known.
    Group { name: &'a [u8], last_delivered: StreamId, entries_read: Option<u64> },
    /// A consumer, with the times of its last request and of its last delivery, if there was one.
    Consumer { group: &'a [u8], name: &'a [u8], seen_ms: u64, active_ms: Option<u64> },
    /// An unacknowledged entry, with the time of its last delivery and the number of deliveries.
    Pending { group: &'a [u8], consumer: &'a [u8], id: StreamId, delivered_ms: u64, count: u64 },
    /// The stream remembers which entries its producers have sent. That was skipped.
    Producers,
    /// The value is incomplete, because a string in it or its key was too long and was skipped.
    TooLong,
    /// The end of a value.
    End,
    /// The source code of a function library.
    Library(&'a [u8]),
    /// State that modules keep outside of values, with a name for it. It was skipped.
    ModuleState(&'a [u8]),
}

/// The data type of a value, whatever its encoding.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the types of Redis")]
pub enum ValueType {
    String,
    List,
    Set,
    SortedSet,
    Hash,
    Stream,
    /// A module type, or another that Warlock does not have. Its content is not reported.
    Unsupported,
}

/// A score as it was stored. It may be NaN.
#[derive(Clone, Copy, Debug)]
pub enum Score<'a> {
    /// A double.
    Binary(f64),
    /// Text that has not been checked to be a number.
    Text(&'a [u8]),
}

/// The id of a stream entry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct StreamId {
    /// The time part.
    pub ms: u64,
    /// The position within that millisecond.
    pub sequence: u64,
}

impl StreamId {
    pub(crate) fn from_bytes(bytes: [u8; 16]) -> Self {
        let half = |bytes: &[u8]| bytes.iter().fold(0, |half, byte| half << 8 | u64::from(*byte));
        Self { ms: half(&bytes[..8]), sequence: half(&bytes[8..]) }
    }

    pub(crate) fn to_bytes(self) -> [u8; 16] {
        (u128::from(self.ms) << 64 | u128::from(self.sequence)).to_be_bytes()
    }
}

impl fmt::Display for StreamId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.ms, self.sequence)
    }
}

/// The counters of a stream.
#[derive(Clone, Copy, Debug)]
pub struct StreamHead {
    /// The number of entries that it declares.
    pub length: u64,
    /// The highest id ever added.
    pub last: StreamId,
    /// The highest id ever deleted.
    pub max_deleted: StreamId,
    /// The number of entries ever added.
    pub entries_added: u64,
}
