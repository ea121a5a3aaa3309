//! Actors that change the keys under a feed, and those that follow it.
//!
//! Every deed sets one key to its own number. That entry shows where the deed is in the feed, and
//! the deed's [`Edit`] says which entries belong around it.

use warlock_resp::Value;

use super::actor::Expected;
use super::{Actor, DeedId, Journal, What};

/// How a deed changes keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Edit {
    /// It sets a key.
    Plain,
    /// It sets a key that is absent, and gives it a short time to live.
    Expiring,
    /// A transaction sets a key, and one outside the prefix, and deletes the first.
    Transaction,
    /// A script sets a key and deletes it.
    Script,
    /// A script does that, and is then undone for being beyond its budget.
    Undone,
    /// A transaction flushes the database and sets a key.
    Flush,
}

/// The id of an entry: its date, and its number.
pub(crate) type EntryId = (u64, u64);

/// An entry of the feed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    pub id: EntryId,
    pub event: String,
    pub key: String,
    pub slot: u64,
    /// The deed whose number is the value.
    pub value: Option<DeedId>,
}

/// What a follower was told in one round: entries, and afterwards the bounds of the feed.
#[derive(Clone, Debug, Default)]
pub struct Reading {
    pub node: u16,
    pub asked_ns: u64,
    pub ended_ns: u64,
    /// Its position; zero before its first entry.
    pub after: EntryId,
    /// The id of the reset that has come in place of entries that are gone.
    pub reset: Option<EntryId>,
    pub entries: Vec<Entry>,
    /// The newest id that was trimmed away.
    pub floor: EntryId,
    pub last: EntryId,
}

/// What a follower keeps from one connection to the next.
#[derive(Debug, Default)]
pub(super) struct Following {
    reading: Reading,
    has_entries: bool,
}

/// The feed has a database of its own, which can be flushed.
pub(super) const SELECT_FED: &str = "SELECT 8";

/// The key that expires.
pub const EXPIRING: &str = "f:e";

const SCRIPT: &str = "redis.call('set','f:s',ARGV[1])redis.call('del','f:s')\
                      return#string.rep('x',ARGV[2]+0)";

impl Edit {
    /// The event and the key of each entry that it makes.
    pub const fn entries(self) -> &'static [(&'static str, &'static str)] {
        match self {
            Self::Plain => &[("set", "f:p")],
            Self::Expiring => &[("set", EXPIRING), ("expire", EXPIRING)],
            Self::Transaction => &[("set", "f:t"), ("del", "f:t")],
            Self::Script | Self::Undone => &[("set", "f:s"), ("del", "f:s")],
            Self::Flush => &[("reset", ""), ("set", "f:f")],
        }
    }
}

impl Actor {
    /// The command that creates the feed, or gives it other bounds.
    pub(super) fn feed_creation(&mut self) -> String {
        let bounds = ["MAXLEN 5", "MAXLEN 40", "MAXAGE 700", "MAXLEN 999", "MAXLEN 999"];
        format!("FEED.CREATE feed PREFIX f: VALUES {}", self.random.pick(&bounds))
    }

    pub(super) fn edit(&mut self, now_ns: u64, journal: &mut Journal) {
        let edit = match self.random.below(20) {
            0 => Edit::Flush,
            1 if !journal.lacks_undo => Edit::Undone,
            1..5 => Edit::Script,
            5..9 => Edit::Transaction,
            9..15 => Edit::Expiring,
            _ => Edit::Plain,
        };
        let id = self.begin(What::Edit(edit), now_ns, journal);
        let ms = self.random.between(5, 300);
        let commands = match edit {
            Edit::Plain => format!("SET f:p {id}"),
            Edit::Expiring => format!("SET {EXPIRING} {id} NX PX {ms}"),
            Edit::Transaction => format!("MULTI;SET f:t {id};SET g {id};DEL f:t;EXEC"),
            Edit::Script => format!("EVAL {SCRIPT} 0 {id} 0"),
            Edit::Undone => format!("EVAL {SCRIPT} 0 {id} 1000000000"),
            Edit::Flush => format!("MULTI;FLUSHDB;SET f:f {id};EXEC"),
        };
        let (before, last) = commands.rsplit_once(';').unwrap_or(("", &commands));
        before.split_terminator(';').for_each(|command| self.ask(command, Expected::Aside));
        self.ask(
            last,
            if edit == Edit::Undone { Expected::Removed(id) } else { Expected::Made(id) },
        );
    }

    pub(super) fn follow(&mut self, now_ns: u64) {
        let Reading { after, .. } = self.following.reading;
        let reading = Reading { asked_ns: now_ns, after, ..Reading::default() };
        self.following = Following { reading, has_entries: false };
        let options = self.random.pick(&["COUNT 3", "COUNT 99", "BLOCK 50", "BLOCK 400"]);
        self.ask(
            &format!("XREAD {options} STREAMS feed {}-{}", after.0, after.1),
            Expected::Entries,
        );
        self.ask("XINFO STREAM feed", Expected::Bounds);
    }

    /// Takes the reply to `XREAD`. `None` if it is not one.
    pub(super) fn take_entries(&mut self, reply: &Value) -> Option<()> {
        if *reply != Value::Null {
            let entries = list(field(reply, "feed")?)?.iter().map(entry);
            let reading = &mut self.following.reading;
            reading.entries = entries.collect::<Option<_>>()?;
            if reading.entries.first().is_some_and(|it| it.event == "reset" && it.slot == 0) {
                reading.reset = Some(reading.entries.remove(0).id);
            }
        }
        self.following.has_entries = true;
        Some(())
    }

    /// Takes the reply to `XINFO`, which ends the round. `None` if it is not one.
    pub(super) fn take_bounds(
        &mut self,
        reply: &Value,
        (node, ended_ns): (u16, u64),
        journal: &mut Journal,
    ) -> Option<()> {
        let floor = id(field(reply, "max-deleted-entry-id")?)?;
        let last = id(field(reply, "last-generated-id")?)?;
        let Following { reading, has_entries } = &mut self.following;
        if std::mem::take(has_entries) {
            journal.readings.push(Reading { node, ended_ns, floor, last, ..reading.clone() });
            let last = reading.entries.last().map(|entry| entry.id);
            reading.after = last.or(reading.reset).unwrap_or(reading.after);
        }
        Some(())
    }
}

impl Reading {
    /// Whether entries are missing between its position and what it got.
    pub fn has_gap(&self) -> bool {
        self.after != (0, 0) && self.entries.first().is_some_and(|it| it.id.1 != self.after.1 + 1)
    }
}

fn entry(value: &Value) -> Option<Entry> {
    let [name, fields] = list(value)? else { return None };
    let words: Vec<&str> = list(fields)?.iter().map(text).collect::<Option<_>>()?;
    let ["key", key, "event", event, "slot", slot, ref rest @ ..] = words[..] else { return None };
    let value = match rest {
        [] => None,
        ["value", deed] => Some(DeedId(deed.strip_prefix('#')?.parse().ok()?)),
        _ => return None,
    };
    let (event, key) = (event.to_owned(), key.to_owned());
    Some(Entry { id: id(name)?, event, key, slot: slot.parse().ok()?, value })
}

fn id(value: &Value) -> Option<EntryId> {
    let (ms, number) = text(value)?.split_once('-')?;
    ms.parse().ok().zip(number.parse().ok())
}

pub(super) fn field<'a>(map: &'a Value, name: &str) -> Option<&'a Value> {
    let Value::Map(pairs) = map else { return None };
    pairs.iter().find(|(key, _)| text(key) == Some(name)).map(|(_, value)| value)
}

fn list(value: &Value) -> Option<&[Value]> {
    if let Value::Array(values) = value { Some(values) } else { None }
}

fn text(value: &Value) -> Option<&str> {
    if let Value::Bulk(bytes) = value { std::str::from_utf8(bytes).ok() } else { None }
}
