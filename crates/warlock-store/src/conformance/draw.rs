//! Random commands. What may be said comes from the table of commands, so a new one is drawn as
//! soon as it is there.

use super::{Dialect, with_request};
use crate::commands::spec::usage::{Argument, Shape, parse};
use crate::commands::spec::{CommandSpec, Group};
use crate::commands::table::check;

/// A command.
pub type Words = Vec<Vec<u8>>;

/// What depends on a clock or on a session, and an option that makes sense for few sets.
const LEFT_OUT: &[&str] = &["*", "SESSION", "BYLEX"];

/// Sorted sets whose scores are all equal.
const LEXICAL: &[&str] = &["lexical0", "lexical1"];

/// Chance, always the same.
#[derive(Clone, Debug)]
pub struct Draw(pub u64);

impl Draw {
    /// A number below `limit`.
    pub fn below(&mut self, limit: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963);
        usize::try_from(self.0 >> 33).unwrap_or(0) % limit
    }

    /// One of these.
    pub fn one<T: Copy>(&mut self, of: &[T]) -> T {
        of[self.below(of.len())]
    }

    /// One of these commands, or several for a transaction, with the options of Redis 7.0.
    pub fn commands(&mut self, specs: &[&CommandSpec]) -> Vec<Words> {
        self.commands_in(specs, Dialect::Redis7)
    }

    /// The same with the options of a dialect.
    pub fn commands_in(&mut self, specs: &[&CommandSpec], dialect: Dialect) -> Vec<Words> {
        let length = if self.below(30) == 0 { 2 + self.below(4) } else { 1 };
        let mut item: Vec<Words> = (0..length).map(|_| self.command_in(specs, dialect)).collect();
        // In a transaction nothing waits. What does is compared by the tests of whole servers.
        let words: Vec<&[u8]> = item[0].iter().map(Vec::as_slice).collect();
        if with_request(&words, |it| check(it).is_ok_and(|spec| spec.bond(it).is_some())) {
            item.push(vec![b"PING".to_vec()]);
        }
        item
    }

    /// One of these commands, with the options of Redis 7.0.
    pub fn command(&mut self, specs: &[&CommandSpec]) -> Words {
        self.command_in(specs, Dialect::Redis7)
    }

    /// The same with the options of a dialect.
    pub fn command_in(&mut self, specs: &[&CommandSpec], dialect: Dialect) -> Words {
        let mut spec = self.one(specs);
        if spec.name.contains("lex") && self.below(2) == 0 {
            // Names are in order where all scores are equal, and only there.
            let members = ["zadd", self.one(LEXICAL), "0"].map(|word| word.as_bytes().to_vec());
            return [&members[..], &[self.text()]].concat();
        }
        let mut words = vec![spec.name.as_bytes().to_vec()];
        if !spec.subcommands.is_empty() {
            let with_keys = spec.subcommands.iter().filter(|sub| sub.short_name() != "help");
            spec = self.one(&with_keys.collect::<Vec<_>>());
            words.push(spec.short_name().as_bytes().to_vec());
        }
        self.arguments(&parse(spec.docs.usage), spec, &mut words);
        if self.below(200) == 0 && words.len() > 1 {
            words.pop();
        }
        let is_left_out = |word: &Vec<u8>| LEFT_OUT.iter().any(|it| it.as_bytes() == word);
        let is_wanted = !words.iter().any(is_left_out) && dialect.has_options(&words);
        if is_wanted { words } else { self.command_in(specs, dialect) }
    }

    fn arguments(&mut self, arguments: &[Argument], spec: &CommandSpec, words: &mut Words) {
        let (mut counted, mut streams) = (None, None);
        for argument in arguments {
            if argument.is_optional && self.below(3) > 0 {
                continue;
            }
            let repetitions = if argument.is_multiple { 1 + self.below(4) } else { 1 };
            if ["numkeys", "numfields", "numids"].contains(&&argument.name[..]) {
                counted = Some(words.len());
            }
            // There is one id for each stream.
            let repetitions = streams.filter(|_| argument.name == "id").unwrap_or(repetitions);
            let before = words.len();
            for _ in 0..repetitions {
                self.argument(argument, spec, words);
            }
            if argument.token == Some("STREAMS") {
                streams = Some(words.len() - before - 1);
            }
            if let Some(place) =
                counted.filter(|_| argument.is_multiple && spec.group == Group::Hash)
            {
                words[place] = repetitions.to_string().into_bytes();
            }
            if let Some(place) =
                counted.filter(|_| ["key", "key-value", "id"].contains(&&argument.name[..]))
                && self.below(20) > 0
            {
                words[place] = repetitions.to_string().into_bytes();
            }
        }
    }

    fn argument(&mut self, argument: &Argument, spec: &CommandSpec, words: &mut Words) {
        words.extend(argument.token.map(|token| token.as_bytes().to_vec()));
        match argument.shape {
            Shape::Token => {}
            Shape::Value => words.push(self.word(&argument.name, argument.kind(), spec)),
            Shape::Block => {
                let start = words.len();
                self.arguments(&argument.members, spec, words);
                if argument.token == Some("BYPOLYGON") {
                    words[start] = ((words.len() - start) / 2).to_string().into_bytes();
                }
            }
            Shape::OneOf => {
                let chosen = self.below(argument.members.len());
                self.argument(&argument.members[chosen], spec, words);
            }
        }
    }

    /// Something for an argument of this name: mostly what makes sense, and what is at a limit.
    fn word(&mut self, name: &str, kind: &str, spec: &CommandSpec) -> Vec<u8> {
        let text: &str = match name {
            _ if kind == "key" => return self.key(spec),
            "milliseconds" if spec.group == Group::Stream => self.one(&["0", "10", "-1", "x"]),
            "timeout" => self.one(&["0", "0", "1", "0.5", "-1", "x"]),
            "cursor" => self.one(&["0", "0", "0", "x"]),
            "count" => self.one(&["1", "2", "3", "0", "-1", "-2", "100", "x"]),
            "numkeys" => self.one(&["1", "0", "-1", "9", "x"]),
            "seconds" | "milliseconds" | "ttl" => {
                self.one(&["100000", "200000", "0", "-1", "9223372036854775807", "x"])
            }
            "pattern" if spec.name.starts_with("sort") => {
                self.one(&["nosort", "string*", "*", "#", "hash*->a1", "a*b"])
            }
            "offset" if spec.group == Group::Bitmap => {
                self.one(&["0", "7", "9", "#1", "100", "-1"])
            }
            "pattern" => self.one(&["*", "?1", "[a-h]*", "a*", "nosuch"]),
            "min-idle-time" => self.one(&["0", "0", "100000", "-1", "x"]),
            "lowerbound" | "upperbound" => self.one(&["0", "3", "-2", "8", "100", "2.5", "x"]),
            // Those of `1` and `2`.
            "ifdeq-digest" | "ifdne-digest" => self.one(&["65cd25028f98f158", "FB95A7322F5DA314"]),
            "encoding" => self.one(&["u8", "i5", "u1", "i64", "u63", "u64", "i0", "x"]),
            "min" | "max" | "start" | "stop"
                if spec.name.ends_with("lex") || spec.name == "key.range" =>
            {
                self.one(&["-", "+", "[a", "(b", "[c1", "(1", "x"])
            }
            "min" | "max" if spec.group == Group::SortedSet => {
                self.one(&["-inf", "+inf", "(1", "2", "0", "(5", "[a", "-", "+", "3.5", "(", ""])
            }
            "longitude" => self.one(&["13.36", "15.08", "15.09", "-179.9", "181", "x"]),
            "latitude" => self.one(&["38.11", "37.5", "37.51", "-85", "86", "x"]),
            "radius" | "width" | "height" => self.one(&["1", "200", "90000", "5000000", "-1", "x"]),
            "groupname" | "group" => self.one(&["g1", "g1", "g2"]),
            "consumername" | "consumer" => self.one(&["alice", "bob"]),
            "threshold" => self.one(&["0", "1", "2", "3-1", "5", "x"]),
            "id" if spec.docs.usage.contains("numids") && self.below(20) > 0 => {
                self.one(&["1-1", "2-1", "3", "4", "5-5", "6"])
            }
            _ if spec.group == Group::Stream
                && ["id", "last-id", "start", "end"].contains(&name) =>
            {
                self.one(&["1-1", "2-1", "3", "4-*", "5-5", "-", "+", "(2-1", "0", "6", ">", ">"])
            }
            "type" => self.one(&["string", "list", "SET", "zset", "hash", "x"]),
            "db" | "destination-db" | "index1" | "index2" => self.one(&["0", "0", "1", "2", "16"]),
            "score" | "weight" | "increment" if self.below(2) == 0 => {
                self.one(&["0", "1", "-1", "2.5", "1e3", "inf", "-inf", "nan", "0.1", "x"])
            }
            _ if kind == "unix-time" => {
                self.one(&["5000000000", "5000000000000", "1", "0", "-5", "x"])
            }
            _ if kind == "integer" || kind == "double" || name == "score" || name == "weight" => {
                self.one(&["0", "1", "2", "3", "5", "-1", "-2", "-3", "7", "100", "x", "-100"])
            }
            _ => return self.text(),
        };
        text.as_bytes().to_vec()
    }

    /// A key of the type that the command is about, or of another one.
    fn key(&mut self, spec: &CommandSpec) -> Vec<u8> {
        if spec.name.contains("lex") {
            return self.one(LEXICAL).as_bytes().to_vec();
        }
        let own = if spec.group == Group::Bitmap { "string" } else { spec.group.name() };
        let groups = ["string", "hash", "list", "set", "sorted-set", "stream"];
        let group = match own {
            "generic" => self.one(&groups),
            _ if self.below(25) == 0 => self.one(&groups),
            own => own,
        };
        format!("{group}{}", self.below(4)).into_bytes()
    }

    /// A value, field, member or element.
    fn text(&mut self) -> Vec<u8> {
        match self.below(40) {
            0 => vec![b'l'; 70],
            1 => Vec::new(),
            2 => b"9223372036854775807".to_vec(),
            3 => b"with \0 and \xff".to_vec(),
            4..14 => self.below(12).to_string().into_bytes(),
            14..17 => self.one(&["1.5", "-3", "1e2", "abc", "foobar"]).as_bytes().to_vec(),
            _ => format!("{}{}", self.one(&["a", "b", "c"]), self.below(5)).into_bytes(),
        }
    }
}
