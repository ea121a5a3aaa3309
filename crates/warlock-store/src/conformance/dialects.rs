//! How the servers that Warlock is compared with differ from each other, and so from Warlock.
//!
//! Warlock takes what any of them takes. Where they disagree, it follows the server that first had
//! the command or the option.

use warlock_resp::Value;

use self::Dialect::{Redis7, Redis8, Valkey9};
use super::Words;

/// The commands and options of one server.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Dialect {
    /// Any server that is older than the next two, with the commands and options of Redis 7.0.
    Redis7,
    /// Redis 8.8.
    Redis8,
    /// Valkey 9.1.
    Valkey9,
    /// All of them together.
    Warlock,
}

const BOTH: &[Dialect] = &[Redis8, Valkey9];
const FIELD_COMMANDS: &str = "hexpire hexpireat hexpiretime hgetdel hgetex hpersist hpexpire \
                              hpexpireat hpexpiretime hpttl hsetex httl";

/// Commands that came after Redis 7.0, and who has them.
const COMMANDS: &[(&str, &[Dialect])] = &[
    (FIELD_COMMANDS, BOTH),
    ("msetex", BOTH),
    ("delex digest increx xackdel xdelex xnack", &[Redis8]),
    ("delifeq", &[Valkey9]),
];

/// Commands, options of them that came after Redis 7.0, and who has these.
const OPTIONS: &[(&str, &str, &[Dialect])] = &[
    ("bitop", "ANDOR DIFF DIFF1 ONE", &[Redis8]),
    ("geosearch geosearchstore", "BYPOLYGON", &[Valkey9]),
    ("hscan", "NOVALUES", BOTH),
    ("hsetex", "NX XX", &[Valkey9]),
    ("set", "IFDEQ IFDNE IFNE", &[Redis8]),
    ("set", "IFEQ", BOTH),
    ("xadd xtrim", "ACKED DELREF KEEPREF", &[Redis8]),
    // Valkey has it too, but finds nothing if the last entry was deleted.
    ("xread", "+", &[Redis8]),
    ("xreadgroup", "+", BOTH),
    ("xreadgroup", "CLAIM", &[Redis8]),
    ("zinter zinterstore zunion zunionstore", "COUNT", &[Redis8]),
    ("zrank zrevrank", "WITHSCORE", BOTH),
    ("zscan", "NOSCORES", &[Valkey9]),
];

/// Commands whose errors these servers word in their own way, or find in another order.
const OTHER_ERRORS: &[(&str, &[Dialect])] = &[
    (FIELD_COMMANDS, BOTH),
    ("delex", &[Redis8]),
    ("bitcount bitpos getex", BOTH),
    ("xsetid", &[Redis7, Redis8, Valkey9]),
    ("georadiusbymember georadiusbymember_ro geosearch geosearchstore msetex", &[Valkey9]),
];

/// Commands in which these servers find a wrong argument also if there is nothing to work on.
const STRICTER: &[(&str, &[Dialect])] = &[("bitcount bitpos", BOTH), ("getex scan", &[Valkey9])];

impl Dialect {
    /// That of a server that `has` some commands.
    pub fn of(mut has: impl FnMut(&str) -> bool) -> Self {
        match () {
            () if has("xnack") && has("increx") => Redis8,
            () if has("delifeq") && has("msetex") => Valkey9,
            () => Redis7,
        }
    }

    /// Whether it has a command of Warlock that any server has.
    #[must_use]
    pub fn has_command(self, name: &str) -> bool {
        COMMANDS.iter().all(|(names, who)| !is_in(names, name.as_bytes()) || self.is_among(who))
    }

    /// Whether it has all options of a command, whose name is in lower case.
    #[must_use]
    pub fn has_options(self, words: &Words) -> bool {
        let lacks = |(names, options, who): &(&str, &str, &[Self])| {
            is_in(names, &words[0])
                && !self.is_among(who)
                && words.iter().any(|word| is_in(options, word))
        };
        let has_no_end = words[0] == b"bitcount" && words.len() == 3;
        let lacks_form = (has_no_end && !self.is_among(&[Valkey9]))
            || (self == Valkey9 && has_far_field_date(words));
        !lacks_form && !OPTIONS.iter().any(lacks)
    }

    /// Whether it is known to answer a command with `theirs` where Warlock answers with `own`.
    #[must_use]
    pub fn explains(self, name: &str, own: &Value, theirs: &Value) -> bool {
        let is_listed = |list: &[(&str, &[Self])]| {
            list.iter().any(|(names, who)| is_in(names, name.as_bytes()) && who.contains(&self))
        };
        match (own, theirs) {
            (Value::Error(_), Value::Error(_)) => is_listed(OTHER_ERRORS),
            (_, Value::Error(_)) => is_listed(STRICTER),
            // It looks at `NX` and `XX` before the time.
            (Value::Error(_), Value::Integer(0)) => self == Valkey9 && name == "hsetex",
            // It keeps longer strings beside their keys.
            (Value::Bulk(own), Value::Bulk(theirs)) if self == Valkey9 && name == "object" => {
                own == b"raw" && theirs == b"embstr"
            }
            _ => false,
        }
    }

    /// The name that a keyspace notification has in all servers, unless they send it differently.
    #[must_use]
    pub fn notification(self, name: &str) -> Option<&str> {
        Some(match (self, name) {
            // Warlock does not tell of a field's deadline that is what it was.
            (_, "hexpire") => return None,
            // It tells of a deadline in the past as of one that has come.
            (Valkey9, "expired") => "del",
            (Valkey9, "hexpired") => "hdel",
            _ => name,
        })
    }

    /// Whether a command tells subscribers what it does in Warlock, and in the same order.
    #[must_use]
    pub fn notifies_alike(self, words: &Words) -> bool {
        // Redis tells of the deadline before the value.
        let is_timed = words.iter().any(|word| is_in("EX EXAT PX PXAT", word));
        // Both set a field whose time is over, and then delete it.
        let is_over = words[0] == b"hsetex" && words.iter().any(|word| word == b"0");
        !(is_timed && (is_over || (self == Redis8 && words[0] == b"msetex")))
    }

    /// Whether a command does in a group with consumers what it does in Warlock.
    #[must_use]
    pub fn treats_groups_alike(self, words: &Words) -> bool {
        let has = |list: &str| words.iter().any(|word| is_in(list, word));
        let mut streams = words.iter().skip_while(|word| *word != b"STREAMS");
        // It forgets `CLAIM` behind a stream whose history is read.
        self != Redis8 || !has("CLAIM") || streams.nth(3).is_none()
    }

    /// Whether a command aborts the transactions that it aborts in Warlock.
    #[must_use]
    pub fn aborts_alike(self, name: &str) -> bool {
        // Valkey does not count them if they leave the key as it was.
        !(self == Valkey9 && matches!(name, "hsetex" | "ltrim"))
    }

    fn is_among(self, who: &[Self]) -> bool {
        self == Self::Warlock || who.contains(&self)
    }
}

/// Whether a field is given a date after the year 4199, which only Valkey takes.
fn has_far_field_date(words: &Words) -> bool {
    is_in(FIELD_COMMANDS, &words[0])
        && words.iter().any(|word| is_in("hexpireat EXAT", word))
        && words.iter().any(|word| word.len() > 10)
}

fn is_in(list: &str, word: &[u8]) -> bool {
    list.split(' ').any(|it| it.as_bytes() == word)
}
