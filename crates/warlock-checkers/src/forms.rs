//! The questions that histories know, asked of other types.
//!
//! A field of a hash is written and read like a key, a member of a sorted set counts like one, and
//! a list grows like a text. So the names of some keys say that they are such, the requests are
//! other ones, and what the checkers know of keys holds for all of them.

use warlock_resp::Value;

/// Where the value of a key is, by the first letter of its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
    /// In the key.
    Key,
    /// `H`: in a field of the hash [`FIELDS`], which is called like the key.
    Field,
    /// `Z`: it is the score of a member of the sorted set [`SCORES`].
    Score,
    /// `L`: the elements of the list at the key, one behind the other.
    List,
    /// `T`: in the key; what concerns several of them is a transaction.
    Together,
}

/// The hash that has all keys of [`Form::Field`].
pub const FIELDS: &str = "fields";
/// The sorted set that has all keys of [`Form::Score`].
pub const SCORES: &str = "scores";

/// Elements of lists have this length, so that the number of elements tells that of the text.
pub const ELEMENT_LENGTH: usize = 12;

impl Form {
    /// The form of the key with this name.
    #[must_use]
    pub const fn of(name: &[u8]) -> Self {
        match name.first() {
            Some(b'H') => Self::Field,
            Some(b'Z') => Self::Score,
            Some(b'L') => Self::List,
            Some(b'T') => Self::Together,
            _ => Self::Key,
        }
    }

    /// The words to ask with for what `words` would ask of a plain key.
    ///
    /// # Panics
    /// If no command of the type does the same.
    #[must_use]
    pub fn words(words: &[Vec<u8>]) -> Vec<Vec<u8>> {
        let (command, name) = (&words[0][..], words.get(1).map_or(&b""[..], Vec::as_slice));
        let with = |head: &[&str], rest: &[Vec<u8>]| {
            let head = head.iter().map(|word| word.as_bytes().to_vec());
            head.chain(rest.iter().cloned()).collect::<Vec<_>>()
        };
        match (Self::of(name), command) {
            (Self::Key | Self::Together, _) | (Self::List, b"DEL") => words.to_vec(),
            (Self::Field, b"GET") => with(&["HGET", FIELDS], &words[1..]),
            (Self::Field, b"SET" | b"MSET") => with(&["HSET", FIELDS], &words[1..]),
            (Self::Field, b"SETNX") => with(&["HSETNX", FIELDS], &words[1..]),
            (Self::Field, b"MGET") => with(&["HMGET", FIELDS], &words[1..]),
            (Self::Field, b"INCRBY") => with(&["HINCRBY", FIELDS], &words[1..]),
            (Self::Field, b"DEL") => with(&["HDEL", FIELDS], &words[1..]),
            (Self::Score, b"GET") => with(&["ZSCORE", SCORES], &words[1..]),
            (Self::Score, b"INCRBY") => {
                with(&["ZINCRBY", SCORES], &[words[2].clone(), words[1].clone()])
            }
            (Self::Score, b"DEL") => with(&["ZREM", SCORES], &words[1..]),
            (Self::List, b"GET") => with(&["LRANGE"], &[name.to_vec(), b"0".into(), b"-1".into()]),
            (Self::List, b"APPEND") => with(&["RPUSH"], &words[1..]),
            (form, _) => panic!("{} of a {form:?}", command.escape_ascii()),
        }
    }

    /// The requests for what `words` would ask of a plain key; the reply to the last is the answer.
    #[must_use]
    pub fn requests(words: &[Vec<u8>]) -> Vec<Vec<Vec<u8>>> {
        let (verb, step) = match (Self::of(words.get(1).map_or(b"", |name| name)), &words[0][..]) {
            (Self::Together, b"MGET") => ("GET", 1),
            (Self::Together, b"MSET") => ("SET", 2),
            _ => return vec![Self::words(words)],
        };
        let one = |word: &str| vec![word.as_bytes().to_vec()];
        let each = words[1..].chunks(step).map(|words| [&one(verb), words].concat());
        [one("MULTI")].into_iter().chain(each).chain([one("EXEC")]).collect()
    }

    /// What a plain key would have replied to `command`. What no such key could is left as it is.
    #[must_use]
    pub fn reply(self, command: &[u8], reply: Value) -> Value {
        match (self, command, reply) {
            (Self::Field, b"SET" | b"MSET", Value::Integer(_)) => Value::Simple("OK".to_owned()),
            (Self::Together, b"MSET", Value::Array(_)) => Value::Simple("OK".to_owned()),
            (Self::Score, b"INCRBY", Value::Bulk(score)) => {
                let score = std::str::from_utf8(&score).ok().and_then(|text| text.parse().ok());
                score.map_or(Value::Null, Value::Integer)
            }
            (Self::Score, b"INCRBY", Value::Double(score)) => Value::Integer(whole(score)),
            (Self::Score, b"GET", Value::Double(score)) => {
                Value::Bulk(whole(score).to_string().into_bytes())
            }
            (Self::List, b"APPEND", Value::Integer(elements)) => {
                Value::Integer(elements * i64::try_from(ELEMENT_LENGTH).expect("it is short"))
            }
            (Self::List, b"GET", Value::Array(elements)) if elements.is_empty() => Value::Null,
            (Self::List, b"GET", Value::Array(elements)) => {
                let parts = elements.into_iter().map(|element| {
                    let Value::Bulk(bytes) = element else { return format!("{element:?}").into() };
                    bytes
                });
                Value::Bulk(parts.collect::<Vec<_>>().concat())
            }
            (_, _, reply) => reply,
        }
    }
}

/// Scores here are small whole numbers.
#[expect(clippy::cast_possible_truncation, reason = "they are small")]
const fn whole(score: f64) -> i64 {
    score as i64
}

#[cfg(test)]
mod tests {
    use super::*;

    fn asked(words: &str) -> String {
        let words: Vec<Vec<u8>> = words.split(' ').map(|word| word.as_bytes().to_vec()).collect();
        String::from_utf8(Form::words(&words).join(&b' ')).unwrap()
    }

    #[test]
    fn each_question_has_its_counterpart() {
        let pairs = [
            ("GET k", "GET k"),
            ("MSET Ha 1 Hb 2", "HSET fields Ha 1 Hb 2"),
            ("INCRBY Za 3", "ZINCRBY scores 3 Za"),
            ("GET La", "LRANGE La 0 -1"),
            ("DEL La", "DEL La"),
        ];
        for (plain, other) in pairs {
            assert_eq!(asked(plain), other);
        }
    }

    #[test]
    fn several_keys_are_written_in_a_transaction() {
        let words = ["MSET", "Ta", "1", "Tb", "2"].map(|word| word.as_bytes().to_vec());
        let requests = Form::requests(&words).into_iter().map(|words| words.join(&b' '));
        let requests: Vec<String> = requests.map(|it| String::from_utf8(it).unwrap()).collect();
        assert_eq!(requests, ["MULTI", "SET Ta 1", "SET Tb 2", "EXEC"]);
    }

    #[test]
    fn replies_are_those_of_a_key() {
        let elements = ["a", "b"].map(|text| Value::Bulk(text.into())).to_vec();
        assert_eq!(Form::List.reply(b"GET", Value::Array(elements)), Value::Bulk("ab".into()));
        assert_eq!(Form::List.reply(b"GET", Value::Array(Vec::new())), Value::Null);
        assert_eq!(Form::List.reply(b"APPEND", Value::Integer(2)), Value::Integer(24));
        assert_eq!(Form::Score.reply(b"INCRBY", Value::Bulk("7".into())), Value::Integer(7));
        assert_eq!(Form::Score.reply(b"GET", Value::Double(7.0)), Value::Bulk("7".into()));
        assert_eq!(Form::Field.reply(b"SETNX", Value::Integer(0)), Value::Integer(0));
        assert_eq!(Form::Field.reply(b"SET", Value::Integer(0)), Value::Simple("OK".into()));
    }
}
