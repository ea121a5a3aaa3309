//! A state with keys of every type, requests for every command, and the wrappers around them.

use warlock_resp::{Protocol, Request};
use warlock_store::conformance::{Dialect, Draw, Words, with_request};
use warlock_store::entry::{self, Caller, ConnectionId, Head, Kind, User};
use warlock_store::{COMMANDS, Class, CommandSpec, Directive, Reader, Transaction, parse_serial};

use super::node::Log;

/// The names that [`Draw`] gives to keys, before their digit, each with a command that fills one.
const TYPES: [(&str, &str); 9] = [
    ("string", "SET # 5 EX 9000"),
    ("hash", "HSET # a0 1 a1 2 b0 3 b1 4 c0 5"),
    ("list", "RPUSH # 0 1 2 3"),
    // Redis keeps a set of integers in order.
    ("set", "SADD # 0 1 2 3 4 5 6 7"),
    ("sorted-set", "ZADD # 0 a0 1 a1 2 b0 3 c0"),
    ("lexical", "ZADD # 0 a0 0 b0 0 c0"),
    ("geo", "GEOADD # 15.08 37.5 a0 13.36 38.11 b0"),
    ("hyperloglog", "PFADD # # a0"),
    ("stream", "XADD # 1-1 f v"),
];

/// Requests whose arguments must fit the state, which those drawn from a syntax seldom do.
const FITTING: &[&str] = &[
    "eval return(redis.call('incr','string0')) 0",
    "expiretime string3",
    "feed.create shared3 PREFIX list",
    "feed.drop stream3",
    "georadius geo0 15.08 37.5 1 km STORE geo1",
    "georadiusbymember geo0 a0 1 km STOREDIST geo1",
    "lock.acquire free me PX 100 ALSO second",
    "lock.cancel queued waiter",
    "lock.check held TOKEN",
    "lock.extend held TOKEN 5000",
    "lock.force held why",
    "lock.info held",
    "lock.queue queued",
    "lock.release held TOKEN",
    "pexpiretime string3",
    "pttl string3",
    "session.close ID",
    "session.info ID",
    "session.renew ID",
    "set string0 new SESSION ID",
    "shared.apply set0 1700001000000-0000000000000001 1 ADD new -",
    "shared.read string0",
    "shared.tag set0",
    "sort list0 DESC STORE list1",
    "sort_ro list0 GET string*",
    "ttl string3",
    "xreadgroup GROUP g1 alice STREAMS stream0 stream1 > >",
];

/// How a command reaches the log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Wrapper {
    Alone,
    Transaction,
    Script,
    Function,
    Guard,
    Once,
    OnceGuard,
    OnceScript,
    OnceTransaction,
}

impl Wrapper {
    pub(super) const ALL: [Self; 9] = [
        Self::Alone,
        Self::Transaction,
        Self::Script,
        Self::Function,
        Self::Guard,
        Self::Once,
        Self::OnceGuard,
        Self::OnceScript,
        Self::OnceTransaction,
    ];
}

/// Calls its arguments, and stores the reply where a digest covers it.
const CALL: &str = "local reply = redis.pcall(unpack(ARGV)) \
                    redis.pcall('set', 'seen', cjson.encode(reply)) return reply";

/// A client with a session, which holds the lock `held` and owns the key `string3`.
pub(super) struct Client {
    pub(super) head: Head,
    session: String,
    token: String,
}

impl Client {
    pub(super) fn new(log: &mut impl Log, user: User) -> Self {
        let head = Head { user, ..HEAD };
        run(log, "LOCK.FORCE held reset");
        let mut number = |line: &str| {
            let reply = text(&log.apply(&encode(head, &words(line))));
            reply.strip_prefix(':').expect(&reply).trim_end().to_owned()
        };
        let session = number("SESSION.OPEN 600000");
        let token = number(&format!("LOCK.ACQUIRE held me SESSION {session}"));
        log.apply(&encode(head, &words(&format!("SET string3 5 SESSION {session}"))));
        Self { head, session, token }
    }

    /// The words of `line`, with the client's numbers in place of `ID` and `TOKEN`.
    pub(super) fn words(&self, line: &str) -> Words {
        words(&line.replace("ID", &self.session).replace("TOKEN", &self.token))
    }

    /// The request for this command that fits the state, if one is listed.
    pub(super) fn fitting(&self, spec: &CommandSpec) -> Option<Words> {
        let line = FITTING.iter().find(|line| line.split(' ').next() == Some(spec.name))?;
        Some(self.words(line))
    }

    /// The entry for a command in a wrapper. A transaction ends with `INCR after`.
    pub(super) fn wrap(&self, log: &mut impl Log, wrapper: Wrapper, command: &Words) -> Vec<u8> {
        let script = || vec![b"EVAL".to_vec(), CALL.into(), b"0".to_vec()];
        let guard = || self.words("LOCK.GUARD held TOKEN");
        let prefix = match wrapper {
            Wrapper::Alone => Vec::new(),
            Wrapper::Script => script(),
            Wrapper::Function => words("FCALL call 0"),
            Wrapper::Guard => guard(),
            Wrapper::Once => self.once(log),
            Wrapper::OnceGuard => [self.once(log), guard()].concat(),
            Wrapper::OnceScript => [self.once(log), script()].concat(),
            Wrapper::Transaction => return self.transaction(command, None),
            Wrapper::OnceTransaction => return self.transaction(command, Some(&self.once(log))),
        };
        encode(self.head, &[&prefix[..], command].concat())
    }

    /// `SESSION.ONCE` with the next serial, which the error for a wrong one tells.
    pub(super) fn once(&self, log: &mut impl Log) -> Words {
        let reply = text(&log.apply(&encode(self.head, &self.words("SESSION.ONCE ID 0 TIME"))));
        let serial = reply.strip_prefix("-SERIAL expected ").and_then(|it| it.split(' ').next());
        self.words(&format!("SESSION.ONCE ID {}", serial.unwrap_or("1")))
    }

    fn transaction(&self, command: &Words, once: Option<&Words>) -> Vec<u8> {
        let mut transaction = Transaction::default();
        for command in [command, &words("INCR after")] {
            with_request(&slices(command), |request| transaction.push(0, request));
        }
        if let Some(once) = once {
            transaction.execute_once(with_request(&slices(once), |it| parse_serial(*it)).unwrap());
        }
        let words = transaction.words().map(<[u8]>::to_vec).collect();
        encode(Head { kind: Kind::Transaction, ..self.head }, &words)
    }
}

/// Replaces the data. The keys with the digit 2 stay absent.
pub(super) fn fill(log: &mut impl Log) {
    let mut lines = vec![words("FLUSHALL")];
    for (name, line) in TYPES {
        lines.extend([0, 1].map(|digit| words(&line.replace('#', &format!("{name}{digit}")))));
    }
    lines.extend(
        [
            "XGROUP CREATE stream0 g1 0",
            "XGROUP CREATE stream1 g1 0",
            "XREADGROUP GROUP g1 bob STREAMS stream0 >",
            "FEED.CREATE stream3 PREFIX h",
            "LOCK.ACQUIRE queued holder PX 600000",
            "LOCK.ACQUIRE queued waiter PX 600000 QUEUE 0",
        ]
        .map(words),
    );
    let library =
        format!("#!lua name=test\nredis.register_function('call', function(_, ARGV) {CALL} end)");
    lines.push([words("FUNCTION LOAD REPLACE"), vec![library.into()]].concat());
    log.apply(&lines.iter().flat_map(|line| encode(HEAD, line)).collect::<Vec<_>>());
}

/// The keys that requests may name.
pub(super) fn keys() -> impl Iterator<Item = String> {
    let names = TYPES.iter().map(|(name, _)| *name).chain(["shared"]);
    names.flat_map(|name| (0..4).map(move |digit| format!("{name}{digit}")))
}

/// The commands on data that the backend of `reader` accepts.
pub(super) fn commands(reader: &Reader) -> Vec<&'static CommandSpec> {
    let is_accepted = |spec: &&CommandSpec| {
        let words = vec![spec.name.as_bytes(); spec.arity.unsigned_abs().into()];
        let error = with_request(&words, |request| reader.check(request).err());
        !error.is_some_and(|error| error.contains("redis refuses"))
    };
    let on_data = COMMANDS.iter().filter(|spec| !matches!(spec.class, Class::Connection(_)));
    on_data.filter(is_accepted).collect()
}

/// A random request for this command, of a valid length and not about the server.
pub(super) fn request(spec: &CommandSpec, draw: &mut Draw) -> Words {
    let is_on_data = |request: &Request<'_>| {
        let class = warlock_store::check(request).map(|spec| spec.class_of(request));
        matches!(class, Ok(Class::Read | Class::Write))
    };
    let mut drawn = std::iter::repeat_with(|| draw.command_in(&[spec], Dialect::Warlock)).take(100);
    let is_valid = |words: &Words| with_request(&slices(words), is_on_data);
    drawn.find(|words| words[0] == spec.name.as_bytes() && is_valid(words)).expect(spec.name)
}

pub(super) fn allow_quirks(log: &mut impl Log) {
    direct(log, Directive::Configure(b"module-commands\nquirk.read quirk.write\n"));
}

pub(super) fn direct(log: &mut impl Log, directive: Directive<'_>) {
    let mut entry = Vec::new();
    directive.encode(&mut entry);
    assert_eq!(text(&log.apply(&entry)), "+OK\r\n");
}

pub(super) fn run(log: &mut impl Log, line: &str) -> String {
    text(&log.apply(&encode(HEAD, &words(line))))
}

/// The head of a command from a client that has not logged in.
pub(super) const HEAD: Head = Head {
    caller: Some(Caller { connection: ConnectionId(1), protocol: Protocol::Resp2 }),
    ..Head::command(0)
};

pub(super) fn encode(head: Head, words: &Words) -> Vec<u8> {
    let mut out = Vec::new();
    entry::encode(head, words.iter().map(Vec::as_slice), &mut out);
    out
}

pub(super) fn words(line: &str) -> Words {
    line.split(' ').map(Vec::from).collect()
}

pub(super) fn slices(words: &Words) -> Vec<&[u8]> {
    words.iter().map(Vec::as_slice).collect()
}

pub(super) fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}
