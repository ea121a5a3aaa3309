//! A user reaches no key and no lock outside its patterns, whichever way a command takes (A2, A3,
//! A5). The requests come from the syntax in the command table, not from the places of keys that
//! permissions go by. A command that names no key must be listed here, or the check fails.

mod indirect;

use std::collections::BTreeSet;

use warlock_data::access::{Act, Change, UsersChange};
use warlock_data::log::directive::Directive;
use warlock_data::log::entry::{self, Caller, ConnectionId, Entries, Head, Kind, User};
use warlock_data::log::transaction::Transaction;
use warlock_resp::{Frames, Protocol, ReplyWriter, RequestSpans};

use super::{Draw, Replica, with_request};
use crate::apply::applier::Applier;
use crate::apply::reader::{ReadOutcome, Reader};
use crate::commands::spec::usage::{Argument, Shape, parse};
use crate::commands::spec::{Class, CommandSpec, Group};
use crate::commands::table::COMMANDS;

/// They reach any key, so a user with patterns is refused.
const ON_ALL_KEYS: &str = "flushall flushdb swapdb";

/// They list names, and omit those that the user cannot read.
const LISTING: &str =
    "key.prefix key.range keys lock.list lock.scan randomkey scan session.info session.scan";

/// It omits the feeds whose name or prefix the user cannot read.
const LISTING_FEEDS: &str = "feed.list";

/// They reach no key and no lock by its name, and neither do the subcommands of the families.
const WITHOUT_KEYS: &str = "dbsize function psubscribe publish pubsub punsubscribe script \
                            session.call session.close session.list session.once session.open \
                            session.renew session.watch shared.hello spublish ssubscribe subscribe \
                            sunsubscribe time unsubscribe";

/// The first user that is created.
const ALICE: User = User(2);

/// Each name and value outside her patterns has this word.
const SECRET: &str = "secret";
const OWN: &str = "a:own";

pub(super) fn check(make: &impl Fn() -> (Applier, Reader)) {
    no_command_reaches_a_foreign_key(make);
    indirect::check(make);
    lists_omit_foreign_names(make);
    foreign_feeds_are_not_listed(make);
    a_grant_omits_foreign_values(make);
    a_revocation_holds_for_the_rest_of_its_batch(make);
}

fn no_command_reaches_a_foreign_key(make: &impl Fn() -> (Applier, Reader)) {
    let (mut bench, mut twin) = (Bench::new(make()), Bench::new(make()));
    let is_on_data = |spec: &&CommandSpec| !matches!(spec.class, Class::Connection(_));
    let leaves = COMMANDS.iter().filter(is_on_data).flat_map(|spec| match spec.subcommands {
        [] => std::slice::from_ref(spec),
        subcommands => subcommands,
    });
    // The etcd commands have their own grammar of ranges, and their own tests.
    let leaves = leaves.filter(|spec| spec.group != Group::Etcd);
    for spec in leaves.filter(is_on_data).filter(|spec| spec.short_name() != "help") {
        let requests = requests(spec);
        let foreign: BTreeSet<_> =
            requests.iter().flat_map(|it| with_foreign_key(spec, it)).collect();
        let is_harmless = [LISTING, LISTING_FEEDS, WITHOUT_KEYS].iter().any(|it| is_in(it, spec));
        assert!(
            foreign.is_empty() == is_harmless,
            "`{}` must have a key in its usage, or be in one list of this check",
            spec.name
        );
        for words in &foreign {
            for way in Way::ALL {
                bench.expect_refusal(way, words);
                twin.replica.batch(|_| ());
                let [own, expected] = [&bench, &twin].map(|it| it.replica.reader.checkpoint());
                assert_eq!(own, expected, "{way:?}: {words:?} has changed the state");
            }
        }
        // It is the foreign key that she is refused for. Scripts are tried by `Way::Script`.
        let shortest = requests.iter().min_by_key(|words| words.len()).expect("it has a syntax");
        if !is_in(ON_ALL_KEYS, spec) && spec.group != Group::Scripting && bench.has(shortest) {
            let [reply, _] = [&mut bench, &mut twin].map(|it| it.send(Way::Alone, shortest));
            assert!(
                !reply.starts_with("-NOPERM") && !reply.contains(SECRET),
                "{shortest:?}: {reply}"
            );
        }
    }
    assert_eq!(bench.replica.text("GET secret:string"), "$6\r\nsecret\r\n");
}

fn lists_omit_foreign_names(make: &impl Fn() -> (Applier, Reader)) {
    let mut bench = Bench::new(make());
    let session = number(&bench.replica.text("SESSION.OPEN 100000"));
    bench.replica.text(&format!("LOCK.ACQUIRE a:lock2 o SESSION {session} ALSO secret:lock2"));
    bench.replica.text(&format!("LOCK.ACQUIRE secret:lock3 o SESSION {session}"));
    bench.replica.text("LOCK.ACQUIRE a:lock2 waiter PX 100000 QUEUE 0 ALSO secret:lock2");
    let info = format!("SESSION.INFO {session}");
    let lines = [
        ("KEYS *", OWN),
        ("SCAN 0 COUNT 1000", OWN),
        ("SCAN 0 MATCH a* COUNT 1000 TYPE string", OWN),
        ("RANDOMKEY", OWN),
        ("KEY.PREFIX a WITHVALUES", OWN),
        ("KEY.RANGE - + REV LIMIT 1 WITHVALUES", OWN),
        ("LOCK.LIST", "a:lock2"),
        ("LOCK.INFO a:lock2", "a:lock2"),
        ("LOCK.QUEUE a:lock2", "a:lock2"),
        ("LOCK.SCAN 0 COUNT 200 WITHINFO", "a:lock2"),
        ("LOCK.SCAN 0 WAITING WITHINFO", "a:lock2"),
        ("SESSION.SCAN 0 WITHINFO", "*0"),
        (&info, "a:lock2"),
    ];
    for name in LISTING.split(' ') {
        assert!(lines.iter().any(|(line, _)| line.to_lowercase().starts_with(name)), "{name}");
    }
    for (line, shown) in lines {
        let words = split(line);
        if !bench.has(&words) {
            continue;
        }
        let replies = Way::ALL.map(|way| (way, bench.send(way, &words)));
        for (way, reply) in replies.into_iter().chain([(Way::Alone, bench.read(&words))]) {
            let is_unscriptable = way == Way::Script && reply.starts_with("-ERR");
            assert!(!reply.contains(SECRET), "{way:?}: {line}: {reply}");
            assert!(reply.contains(shown) || is_unscriptable, "{way:?}: {line}: {reply}");
        }
    }
    bench.replica.text(&format!("DEL {OWN}"));
    assert_eq!(bench.read(&split("RANDOMKEY")), "$-1\r\n");
    assert_eq!(bench.send(Way::Alone, &split("RANDOMKEY")), "$-1\r\n");
}

fn foreign_feeds_are_not_listed(make: &impl Fn() -> (Applier, Reader)) {
    let (mut bench, words) = (Bench::new(make()), split(LISTING_FEEDS));
    if bench.replica.reader.backend().is_remote() {
        let reply = bench.replica.text("FEED.CREATE feed PREFIX a:");
        return assert!(reply.starts_with("-ERR the back end redis refuses 'feed.create'"));
    }
    for feed in ["a:feed PREFIX a:", "secret:feed PREFIX a:", "a:foreign PREFIX secret:"] {
        bench.replica.expect(&format!("FEED.CREATE {feed}"), "+OK\r\n");
    }
    let replies = Way::ALL.map(|way| bench.send(way, &words));
    for reply in replies.into_iter().chain([bench.read(&words)]) {
        assert!(reply.contains("a:feed") && !reply.contains(SECRET), "{reply}");
    }
}

/// The holder then reads the key with `GET`, which is refused.
fn a_grant_omits_foreign_values(make: &impl Fn() -> (Applier, Reader)) {
    let mut bench = Bench::new(make());
    let session = number(&bench.send(Way::Alone, &split("SESSION.OPEN 100000")));
    let has_values = !bench.replica.reader.backend().is_remote();
    for way in Way::ALL {
        let line = format!("LOCK.ACQUIRE a:{way:?} o SESSION {session} READ {OWN} READ asecret");
        let reply = bench.send(way, &split(&line));
        assert!(!reply.contains(SECRET), "{way:?}: {reply}");
        assert!(way != Way::Alone || reply.contains(OWN) == has_values, "{reply}");
    }
}

/// A backing Redis gets commands ahead of their steps.
fn a_revocation_holds_for_the_rest_of_its_batch(make: &impl Fn() -> (Applier, Reader)) {
    let (mut replica, mut bytes) = (Bench::new(make()).replica, Vec::new());
    let caller = Some(Caller { connection: ConnectionId(1), protocol: Protocol::Resp2 });
    let before = ["SET a:1 v", "SET b:1 v", "SET a:2 v"];
    for line in before.into_iter().chain(["", "SET a:3 v", "SET b:2 v", "KEYS *"]) {
        match line {
            "" => Directive::Admin(&rules("resetkeys ~b:*")).encode(&mut bytes),
            _ => {
                let (head, words) = (Head { user: ALICE, caller, ..Head::command(0) }, split(line));
                entry::encode(head, words.iter().map(String::as_bytes), &mut bytes);
            }
        }
    }
    let (mut entries, mut spans, mut out) =
        (Entries::new(&bytes), RequestSpans::default(), Vec::new());
    replica.batch(|applier| {
        while !entries.is_empty() {
            if applier.may_send_ahead() {
                applier.send_ahead([(entries.clone(), true)].into_iter());
            }
            let (head, request) = entries.next(&mut spans).and_then(Result::ok).expect("an entry");
            applier.apply(head, &request, &mut ReplyWriter::new(&mut out, Protocol::Resp2));
        }
    });
    let kinds: Vec<u8> = Frames::split(&out).map(|reply| reply[0]).collect();
    assert_eq!(kinds, b"+-++-+*", "{}", out.escape_ascii());
    assert!(out.ends_with(b"*1\r\n$3\r\nb:2\r\n"), "{}", out.escape_ascii());
    replica.expect("EXISTS a:1 a:2 b:2", ":3\r\n");
    replica.expect("EXISTS b:1 a:3", ":0\r\n");
}

/// How a command gets to be executed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Way {
    Alone,
    /// Behind a write that is allowed.
    Transaction,
    Script,
    Guard,
}

impl Way {
    const ALL: [Self; 4] = [Self::Alone, Self::Transaction, Self::Script, Self::Guard];
}

/// A replica with foreign keys of each type, and Alice, who may run any command on `a:*`.
struct Bench {
    replica: Replica,
    /// Of a script that calls its arguments.
    sha: String,
    /// Of her lock `a:lock`.
    token: String,
}

impl Bench {
    fn new(backend: (Applier, Reader)) -> Self {
        let mut replica = Replica::new(backend);
        let created = rules("on nopass +@all ~a:* &*");
        let reply =
            replica.apply_entry(Head::of(Kind::Directive), &Directive::Admin(&created).words());
        assert_eq!(reply, b"+OK\r\n");
        for line in [
            "SET a:own 1",
            "SET secret:string secret",
            "SET asecret secret",
            "HSET secret:hash secret secret",
            "RPUSH secret:list secret",
            "SADD secret:set secret",
            "ZADD secret:sorted-set 1 secret",
            "XADD secret:stream 1 secret secret",
            "GEOADD secret:geo 1 1 secret",
            "PFADD secret:hyperloglog secret",
            "LOCK.ACQUIRE secret:lock secret PX 100000",
        ] {
            assert!(!replica.text(line).starts_with('-'), "{line}");
        }
        let token = number(&replica.text("LOCK.ACQUIRE a:lock alice PX 100000"));
        let sha = replica.text("SCRIPT LOAD return(redis.call(unpack(ARGV)))");
        Self { replica, sha: sha.lines().nth(1).expect("a bulk string").to_owned(), token }
    }

    /// Whether the backend has the command.
    fn has(&self, words: &[String]) -> bool {
        with_request(&bytes(words), |request| self.replica.reader.check(request).is_ok())
    }

    fn expect_refusal(&mut self, way: Way, words: &[String]) {
        if !self.has(words) {
            return self.replica.batch(|_| ());
        }
        let reply = self.send(way, words);
        let is_refused = match way {
            Way::Alone | Way::Transaction | Way::Guard => reply.starts_with("-NOPERM "),
            Way::Script => {
                reply.starts_with("-ERR ACL failure in script: ")
                    || reply.starts_with("-ERR This Redis command is not allowed from script")
            }
        };
        assert!(is_refused && !reply.contains(SECRET), "{way:?}: {words:?}: {reply}");
    }

    /// Has Alice send a command through the log.
    fn send(&mut self, way: Way, words: &[String]) -> String {
        let (words, mut transaction) = (bytes(words), Transaction::default());
        let (kind, words) = match way {
            Way::Alone => (Kind::Command(0), words),
            Way::Transaction => {
                with_request(&[b"INCR", OWN.as_bytes()], |request| transaction.push(0, request));
                with_request(&words, |request| transaction.push(0, request));
                (Kind::Transaction, transaction.words().collect())
            }
            Way::Script => {
                (Kind::Command(0), [&[b"EVALSHA", self.sha.as_bytes(), b"0"], &words[..]].concat())
            }
            Way::Guard => {
                let guard = [b"LOCK.GUARD", &b"a:lock"[..], self.token.as_bytes()];
                (Kind::Command(0), [&guard, &words[..]].concat())
            }
        };
        let reply = self.replica.apply_entry(Head { user: ALICE, ..Head::of(kind) }, &words);
        String::from_utf8_lossy(&reply).into_owned()
    }

    /// Has Alice read beside the log.
    fn read(&self, words: &[String]) -> String {
        let (reader, now_us, mut out) =
            (&self.replica.reader, self.replica.log_time_us, Vec::new());
        with_request(&bytes(words), |request| {
            let spec = reader.check(request).expect("a valid request");
            if reader.remote().is_some_and(|it| it.may_answer(spec, 0, now_us)) {
                let mut entries = Vec::new();
                entry::encode(
                    Head { user: ALICE, ..Head::command(0) },
                    request.args(),
                    &mut entries,
                );
                reader
                    .remote()
                    .expect("the backend is redis")
                    .answer(&entries, now_us, |reply| out.extend_from_slice(reply));
                return;
            }
            let reply = &mut ReplyWriter::new(&mut out, Protocol::Resp2);
            let lookups = &mut warlock_keyspace::keyspace::counts::Lookups::default();
            let outcome = reader.read_checked(spec, (ALICE, 0), request, now_us, reply, lookups);
            assert_eq!(outcome, ReadOutcome::Done, "{words:?}");
        });
        String::from_utf8_lossy(&out).into_owned()
    }
}

/// The act that applies these rules to Alice.
fn rules(line: &str) -> Vec<u8> {
    let rules = line.split(' ').map(|rule| rule.as_bytes().to_vec()).collect();
    let change = UsersChange::Set { name: "alice".to_owned(), rules };
    Act::of_node("", vec![Change::Users(change)]).encode()
}

/// Requests for a command with various options, in which every key is [`OWN`].
fn requests(spec: &CommandSpec) -> BTreeSet<Vec<String>> {
    const DRAWS: usize = 12;
    let (arguments, mut draw) = (parse(spec.docs.usage), Draw(17));
    let request = |round: usize| {
        let words = spec.name.split('|').map(str::to_owned).collect();
        // The first has no option, and the second all.
        let options = [Some(false), Some(true)].get(round).copied().flatten();
        let repetitions = 1 + round % 2;
        let mut speller = Speller { spec, draw: &mut draw, options, repetitions, words };
        speller.arguments(&arguments);
        speller.words
    };
    (0..DRAWS).map(request).collect()
}

/// The variants of a request that reach one foreign key.
fn with_foreign_key(spec: &CommandSpec, words: &[String]) -> Vec<Vec<String>> {
    if is_in(ON_ALL_KEYS, spec) {
        return vec![words.to_vec()];
    }
    let kind = if matches!(spec.group, Group::Bitmap | Group::Generic) {
        "string"
    } else {
        spec.group.name()
    };
    let foreign = |place: usize| {
        let name = match &words[place][..] {
            // See `a_grant_omits_foreign_values`.
            OWN if spec.name == "lock.acquire" && words[place - 1] == "READ" => return None,
            OWN => format!("{SECRET}:{kind}"),
            NO_PATTERN if spec.name.starts_with("sort") => format!("{SECRET}:*"),
            _ => return None,
        };
        Some([&words[..place], &[name], &words[place + 1..]].concat())
    };
    (0..words.len()).filter_map(foreign).collect()
}

/// As a pattern of `SORT`, it looks no key up.
const NO_PATTERN: &str = "#";

/// Spells out the syntax of one command.
struct Speller<'a> {
    spec: &'a CommandSpec,
    draw: &'a mut Draw,
    /// Whether it gives optional arguments, unless chance decides that.
    options: Option<bool>,
    /// Of all that repeats, so that each stream has an id.
    repetitions: usize,
    words: Vec<String>,
}

impl Speller<'_> {
    fn arguments(&mut self, arguments: &[Argument]) {
        let mut numkeys = None;
        for argument in arguments {
            let is_given = !argument.is_optional || self.options.unwrap_or(self.draw.below(2) == 0);
            let count = if argument.is_multiple { self.repetitions } else { 1 };
            let start = self.words.len();
            for _ in (0..count).filter(|_| is_given) {
                self.words.extend(argument.token.map(str::to_owned));
                self.argument(argument);
            }
            if let Some(place) = numkeys.take() {
                self.words[place] = (if is_given { count } else { 0 }).to_string();
            }
            numkeys = (argument.name == "numkeys").then_some(start);
        }
    }

    fn argument(&mut self, argument: &Argument) {
        let is_lock = argument.name == "name" && self.spec.name.starts_with("lock.");
        let is_fed = argument.name == "prefix" && self.spec.group == Group::Feed;
        let word = match argument.shape {
            Shape::Token => return,
            Shape::Block => return self.arguments(&argument.members),
            Shape::OneOf => {
                let chosen = self.draw.below(argument.members.len());
                return self.arguments(&argument.members[chosen..=chosen]);
            }
            Shape::Value
                if argument.kind() == "key"
                    || argument.name.ends_with("key")
                    || is_lock
                    || is_fed =>
            {
                OWN
            }
            Shape::Value if argument.kind() == "pattern" => NO_PATTERN,
            Shape::Value => "1",
        };
        self.words.push(word.to_owned());
    }
}

/// Whether a list has a command, or its family.
fn is_in(list: &str, spec: &CommandSpec) -> bool {
    list.split(' ').any(|name| spec.name.split('|').next() == Some(name))
}

fn split(line: &str) -> Vec<String> {
    line.split(' ').map(str::to_owned).collect()
}

fn bytes(words: &[String]) -> Vec<&[u8]> {
    words.iter().map(String::as_bytes).collect()
}

/// The digits of an integer reply.
fn number(reply: &str) -> String {
    reply.strip_prefix(':').expect("an integer").trim().to_owned()
}
