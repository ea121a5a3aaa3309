//! What clients ask for.

use warlock_checkers::forms::{ELEMENT_LENGTH, Form};
use warlock_checkers::history::{Command, Key, Value};
use warlock_resp::encode_request;

use super::super::World;

/// A command on its way.
pub(in super::super) struct Asked {
    /// As the history knows it; none for what does not concern the data.
    pub(in super::super) command: Option<Command>,
    /// What its reply looks like.
    pub(in super::super) shape: Shape,
    /// Its bytes.
    pub(in super::super) request: Vec<u8>,
    /// Whose reply it is, and to which command of a plain key.
    pub(in super::super) form: (Form, &'static str),
}

impl Asked {
    /// Something that concerns no data.
    pub(super) const fn aside(shape: Shape, request: Vec<u8>) -> Self {
        Self { command: None, shape, request, form: (Form::Key, "") }
    }

    /// A command as one would ask it of plain keys; the first word is `verb`.
    fn of(command: Command, shape: Shape, verb: &'static str, words: &[&[u8]]) -> Self {
        let all: Vec<Vec<u8>> =
            [verb.as_bytes()].iter().chain(words).map(|word| word.to_vec()).collect();
        let form = Form::of(words[0]);
        Self {
            command: Some(command),
            shape,
            request: joined(&Form::words(&all)),
            form: (form, verb),
        }
    }
}

/// What a reply looks like.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in super::super) enum Shape {
    /// `OK`.
    Done,
    /// The reply to `HELLO`.
    Hello,
    /// The reply to `PING`.
    Pong,
    /// A value or nothing.
    Value,
    /// So many values or nothings.
    Values(usize),
    /// An integer.
    Number,
    /// `OK` or nothing, of `SET NX`.
    SetNx,
    /// As `SetNx`, or an integer of `SETNX`, for the lock with this number.
    Lock(u64),
    /// How many followers hold what was written.
    Wait,
    /// An error, as the command does not exist.
    Refused,
    /// Anything: what counts is that all nodes change alike.
    Any,
    /// That a node is to hold a read lease, or is not to; or why the operator cannot have that.
    Placed(bool),
    /// A command of a transaction waits for the others.
    Queued,
    /// What a transaction replies that wrote so many keys.
    Written(usize),
    /// `OK`, of `WATCH`; with its counter and the time, if the log is to register it.
    Watching(Key, u64),
    /// 0 or `WRONGTYPE`, of a write that changes nothing.
    Unchanged,
    /// A value or nothing, of a counter that the client watches.
    Watched(Key),
    /// The reply to a transaction that sets a counter to this, or nothing if somebody else touched
    /// it.
    Swapped(i64),
}

/// How many commands a key gets on average before clients turn to another one. The search for an
/// order takes time that grows without bound with the commands of a key whose outcome is unknown.
const COMMANDS_PER_KEY: u64 = 16;

/// Calls the commands among its arguments, each of which follows the number of its words.
const READS: &str = "local all, at = {}, 1 while ARGV[at] do local last = at + ARGV[at] \
                     all[#all + 1] = redis.call(unpack(ARGV, at + 1, last)) at = last + 1 end ";
const ONE_REPLY: &str = "return all[1]";
const ALL_REPLIES: &str = "return all";
const NO_WRITES: &str = "#!lua flags=no-writes\n";

/// Kinds of keys, which never mix.
#[derive(Clone, Copy)]
enum Kind {
    Register,
    Counter,
    Lock,
    Text,
    Expiring,
}

impl Kind {
    /// The name of the key with this number. Every other one is no plain key.
    fn name(self, number: u64) -> String {
        let (prefix, forms) = match self {
            Self::Register => ("reg", ["", "H"]),
            Self::Counter if number.is_multiple_of(3) => ("cnt", ["Z", "Z"]),
            Self::Counter => ("cnt", ["", "H"]),
            Self::Lock => ("lock", ["", "H"]),
            Self::Text => ("txt", ["", "L"]),
            Self::Expiring => ("ttl", ["", ""]),
        };
        let form = if number.is_multiple_of(2) { forms[0] } else { forms[1] };
        format!("{form}{prefix}{number}")
    }
}

impl World {
    /// The next command of a client, or the next transaction.
    pub(super) fn draw_command(&mut self, index: usize) -> Vec<Asked> {
        if let Some((key, count)) = self.clients[index].watched.take() {
            self.clients[index].is_watching = false;
            return self.swap(key, count + 1);
        }
        if self.profile.has_local_limits && self.random.chance(100) {
            return choice_behind_read();
        }
        let mix = self.profile.mix;
        let weights =
            [mix.registers, mix.counters, mix.locks, mix.texts, mix.pairs, mix.expiring, mix.waits];
        let mut choice = self.random.below(weights.iter().sum());
        let kind = weights.iter().position(|&weight| {
            let here = choice < weight;
            choice = choice.saturating_sub(weight);
            here
        });
        vec![match kind {
            Some(1) => return self.draw_counter(index),
            Some(2) => self.draw_lock(index),
            Some(3) => self.draw_text(index),
            Some(4) => return self.draw_pairs(index),
            Some(5) => self.draw_expiring(index),
            Some(6) => self.draw_wait(),
            _ => self.draw_register(index),
        }]
    }

    /// A read of the value of every key that clients ever write, for the end of a run.
    pub(in super::super) fn audit_commands(&mut self) -> Vec<Asked> {
        let kinds = [Kind::Register, Kind::Counter, Kind::Lock, Kind::Text, Kind::Expiring];
        let mut asked = Vec::new();
        for kind in kinds {
            for number in 0..self.first_key(kind) + self.profile.keys {
                let name = kind.name(number);
                asked.push(get(self.history.key(name.as_bytes()), &name));
            }
        }
        asked
    }

    fn draw_register(&mut self, index: usize) -> Asked {
        let (key, name) = self.draw_key(Kind::Register);
        if self.random.chance(450) {
            return self.draw_get(key, &name);
        }
        let (value, text) = self.draw_value(index);
        let words = [name.as_bytes(), &text];
        if Form::of(words[0]) == Form::Key && self.random.chance(150) {
            return Asked::of(Command::GetSet { key, value }, Shape::Value, "GETSET", &words);
        }
        Asked::of(Command::Set { key, value, ttl_ms: None }, Shape::Done, "SET", &words)
    }

    fn draw_counter(&mut self, index: usize) -> Vec<Asked> {
        let (key, name) = self.draw_key(Kind::Counter);
        if self.random.chance(250) {
            return vec![self.draw_get(key, &name)];
        }
        let is_plain = Form::of(name.as_bytes()) == Form::Key;
        if is_plain && !self.clients[index].is_watching && self.random.chance(300) {
            self.clients[index].is_watching = true;
            return self.watch(key, &name);
        }
        let by = i64::try_from(self.random.between(1, 3)).expect("small");
        let words = [name.as_bytes(), by.to_string().as_bytes()].map(<[u8]>::to_vec);
        let words = [&words[0][..], &words[1][..]];
        vec![Asked::of(Command::Incr { key, by }, Shape::Number, "INCRBY", &words)]
    }

    /// Watches a counter and reads it, sometimes around a write that must abort no transaction.
    fn watch(&mut self, key: Key, name: &str) -> Vec<Asked> {
        let shape = Shape::Watching(key, self.time);
        let mut asked = vec![Asked::aside(shape, request(&[b"WATCH", name.as_bytes()]))];
        if self.random.chance(300) {
            asked.push(Asked::aside(Shape::Unchanged, request(&[b"SREM", name.as_bytes(), b"x"])));
        }
        asked.push(Asked { shape: Shape::Watched(key), ..get(key, name) });
        asked
    }

    /// Sets a counter that the client watches to the next number, which it then has grown by one
    /// like any other: if the transaction takes effect, nobody else touched it.
    fn swap(&self, key: Key, count: i64) -> Vec<Asked> {
        let (name, number) = (self.history.key_bytes(key), count.to_string());
        let set = request(&[b"SET", name, number.as_bytes()]);
        transaction(vec![set], Command::Incr { key, by: 1 }, Shape::Swapped(count))
    }

    /// Takes a free lock, or gives one back that the client believes to hold.
    fn draw_lock(&mut self, index: usize) -> Asked {
        if !self.clients[index].locks.is_empty() && self.random.chance(700) {
            let lock = self.clients[index].locks.swap_remove(0);
            let name = Kind::Lock.name(lock);
            let key = self.history.key(name.as_bytes());
            let command = Command::Del { keys: [key].into() };
            return Asked::of(command, Shape::Number, "DEL", &[name.as_bytes()]);
        }
        let first = self.first_key(Kind::Lock);
        let (lock, key, name) = self.draw_numbered_key(Kind::Lock, first);
        if self.random.chance(200) {
            return self.draw_get(key, &name);
        }
        let (value, text) = self.draw_value(index);
        let command = Command::SetNx { key, value, ttl_ms: None };
        let (name, shape) = (name.as_bytes(), Shape::Lock(lock));
        match Form::of(name) == Form::Key && self.random.chance(500) {
            true => Asked::of(command, shape, "SET", &[name, &text, b"NX"]),
            false => Asked::of(command, shape, "SETNX", &[name, &text]),
        }
    }

    fn draw_text(&mut self, index: usize) -> Asked {
        let (key, name) = self.draw_key(Kind::Text);
        match self.random.below(10) {
            0..=3 => self.draw_get(key, &name),
            4 => {
                let command = Command::Del { keys: [key].into() };
                Asked::of(command, Shape::Number, "DEL", &[name.as_bytes()])
            }
            _ => {
                self.clients[index].values += 1;
                let text = format!("<{index}.{:08}>", self.clients[index].values);
                assert!(text.len() == ELEMENT_LENGTH, "{text} is as long as all others");
                let value = self.history.value(text.as_bytes());
                let words = [name.as_bytes(), text.as_bytes()];
                Asked::of(Command::Append { key, value }, Shape::Number, "APPEND", &words)
            }
        }
    }

    /// Some registers at one moment: with one command, or with a transaction.
    fn draw_pairs(&mut self, index: usize) -> Vec<Asked> {
        let count = self.random.index(3) + 2;
        // None of an earlier group with one of a later: they would have to be judged as one.
        let first = self.first_key(Kind::Register);
        let mut names: Vec<(Key, String)> = (0..count)
            .map(|_| self.draw_numbered_key(Kind::Register, first))
            .map(|(_, key, name)| (key, name))
            .collect();
        names.sort();
        names.dedup();
        let forms = || names.iter().map(|(_, name)| Form::of(name.as_bytes()));
        let is_plain = forms().all(|form| form == Form::Key);
        if self.clients[index].is_watching && !is_plain {
            return vec![self.draw_register(index)];
        }
        let is_one_command =
            is_plain && (self.clients[index].is_watching || self.random.chance(500));
        let count = names.len();
        if self.random.chance(500) {
            let command = Command::MGet { keys: names.iter().map(|(key, _)| *key).collect() };
            let words: Vec<&[u8]> = names.iter().map(|(_, name)| name.as_bytes()).collect();
            return match is_one_command {
                _ if self.random.chance(300) => {
                    let request = self.draw_script(ALL_REPLIES, &words);
                    let shape = Shape::Values(count);
                    vec![Asked { command: Some(command), ..Asked::aside(shape, request) }]
                }
                true => vec![Asked::of(command, Shape::Values(count), "MGET", &words)],
                false => {
                    let reads = names.iter().map(|(key, name)| get(*key, name).request);
                    transaction(reads.collect(), command, Shape::Values(count))
                }
            };
        }
        let (mut pairs, mut words, mut writes) = (Vec::new(), Vec::new(), Vec::new());
        for (key, name) in names {
            let (value, text) = self.draw_value(index);
            pairs.push((key, value));
            let command = Command::Set { key, value, ttl_ms: None };
            writes.push(Asked::of(command, Shape::Done, "SET", &[name.as_bytes(), &text]).request);
            words.extend([name.into_bytes(), text]);
        }
        let command = Command::MSet { pairs: pairs.into() };
        let words: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
        match is_one_command {
            true => vec![Asked::of(command, Shape::Done, "MSET", &words)],
            false => transaction(writes, command, Shape::Written(count)),
        }
    }

    fn draw_expiring(&mut self, index: usize) -> Asked {
        let (key, name) = self.draw_key(Kind::Expiring);
        let ttl = self.random.pick(&[20, 200, 1_000, 4_000]);
        let (name, text, ttl_ms) = (name.as_bytes(), ttl.to_string(), Some(ttl));
        match self.random.below(10) {
            0..=4 => self.draw_get(key, &String::from_utf8_lossy(name)),
            5 => {
                let command = Command::Expire { key, ttl_ms: ttl };
                Asked::of(command, Shape::Number, "PEXPIRE", &[name, text.as_bytes()])
            }
            6 | 7 => {
                let (value, word) = self.draw_value(index);
                let words: [&[u8]; 5] = [name, &word, b"NX", b"PX", text.as_bytes()];
                Asked::of(Command::SetNx { key, value, ttl_ms }, Shape::SetNx, "SET", &words)
            }
            _ => {
                let (value, word) = self.draw_value(index);
                let words: [&[u8]; 4] = [name, &word, b"PX", text.as_bytes()];
                Asked::of(Command::Set { key, value, ttl_ms }, Shape::Done, "SET", &words)
            }
        }
    }

    fn draw_wait(&mut self) -> Asked {
        if self.random.chance(700) {
            return self.draw_oddity();
        }
        let followers = self.random.index(self.nodes.len()).to_string();
        let timeout = self.random.pick(&["10", "200"]);
        let request = request(&[b"WAIT", followers.as_bytes(), timeout.as_bytes()]);
        Asked::aside(Shape::Wait, request)
    }

    /// What a client may send that touches no data: a line as somebody types it, behind requests
    /// without a command, or a command that does not exist and looks like a reply.
    fn draw_oddity(&mut self) -> Asked {
        let pong = |request: &[u8]| Asked::aside(Shape::Pong, request.to_vec());
        match self.random.below(4) {
            0 => pong(b"PING\r\n"),
            1 => pong(b"*0\r\n*1\r\n$4\r\nPING\r\n"),
            2 => pong(b"\r\n\r\nPING\r\n"),
            _ => Asked::aside(Shape::Refused, request(&[b"NONE\r\n+OK", b"\n$-1\r\n"])),
        }
    }

    /// A read; now and then as somebody types it, or by a script.
    pub(super) fn draw_get(&mut self, key: Key, name: &str) -> Asked {
        let mut asked = get(key, name);
        if asked.form.0 == Form::Key && self.random.chance(50) {
            asked.request = format!("GET {name}\r\n").into_bytes();
        } else if self.random.chance(150) {
            asked.request = self.draw_script(ONE_REPLY, &[name.as_bytes()]);
        }
        asked
    }

    /// A script that reads these keys without declaring them, and ends as `ending` says.
    fn draw_script(&mut self, ending: &str, names: &[&[u8]]) -> Vec<u8> {
        self.counters.scripted_reads += 1;
        let (verb, first_line) = self.random.pick(&[("EVAL_RO", ""), ("EVAL", NO_WRITES)]);
        let mut words = vec![verb.into(), [first_line, READS, ending].concat().into(), "0".into()];
        for name in names {
            let read = Form::words(&[b"GET".to_vec(), name.to_vec()]);
            words.push(read.len().to_string().into_bytes());
            words.extend(read);
        }
        joined(&words)
    }

    fn draw_key(&mut self, kind: Kind) -> (Key, String) {
        let first = self.first_key(kind);
        let (_, key, name) = self.draw_numbered_key(kind, first);
        (key, name)
    }

    fn draw_numbered_key(&mut self, kind: Kind, first: u64) -> (u64, Key, String) {
        let number = first + self.random.below(self.profile.keys);
        self.keys_drawn[kind as usize] += 1;
        let name = kind.name(number);
        (number, self.history.key(name.as_bytes()), name)
    }

    /// The first of the keys of a kind that are in use.
    fn first_key(&self, kind: Kind) -> u64 {
        let keys = self.profile.keys;
        self.keys_drawn[kind as usize] / (keys * COMMANDS_PER_KEY) * keys
    }

    /// A value that nobody ever wrote.
    fn draw_value(&mut self, index: usize) -> (Value, Vec<u8>) {
        self.clients[index].values += 1;
        let mut text = format!("{index}.{}", self.clients[index].values).into_bytes();
        let padding = self.random.below(self.profile.value_bytes + 1);
        text.extend(std::iter::repeat_n(b'.', usize::try_from(padding).expect("small")));
        (self.history.value(&text), text)
    }
}

pub(super) fn get(key: Key, name: &str) -> Asked {
    Asked::of(Command::Get { key }, Shape::Value, "GET", &[name.as_bytes()])
}

/// Requests that take effect together, as `command` says; the reply to the whole has `shape`.
fn transaction(requests: Vec<Vec<u8>>, command: Command, shape: Shape) -> Vec<Asked> {
    let begin = Asked::aside(Shape::Done, request(&[b"MULTI"]));
    let end = Asked { command: Some(command), ..Asked::aside(shape, request(&[b"EXEC"])) };
    let queued = requests.into_iter().map(|request| Asked::aside(Shape::Queued, request));
    [begin].into_iter().chain(queued).chain([end]).collect()
}

pub(super) fn request(words: &[&[u8]]) -> Vec<u8> {
    let mut bytes = Vec::new();
    encode_request(words.iter().copied(), &mut bytes);
    bytes
}

/// A pipeline whose read goes through the log, followed by commands whose effect depends on their
/// place in the batch, on the feature version, and on what scripts are told of the server.
fn choice_behind_read() -> Vec<Asked> {
    const BY_VERSION: &[u8] =
        b"redis.call('SET', 'said', redis.pcall('WARLOCK', 'UPGRADE', 1).err)";
    const OF_SERVER: &[u8] = b"redis.call('SET', 'info', cmsgpack.pack(redis.pcall('INFO')))";
    let commands: [&[&[u8]]; 5] = [
        &[b"SADD", b"pool", b"1", b"2", b"3", b"4", b"5", b"6"],
        &[b"SMEMBERS", b"pool"],
        &[b"SPOP", b"pool"],
        &[b"EVAL", BY_VERSION, b"0"],
        &[b"EVAL", OF_SERVER, b"0"],
    ];
    commands.map(|words| Asked::aside(Shape::Any, request(words))).into()
}

fn joined(words: &[Vec<u8>]) -> Vec<u8> {
    let mut bytes = Vec::new();
    encode_request(words.iter().map(Vec::as_slice), &mut bytes);
    bytes
}
