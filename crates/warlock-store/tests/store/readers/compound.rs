//! Scripts and transactions beside the log reply as in the log, and see one state.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::thread;

use warlock_resp::{Protocol, ReplyWriter, Request};
use warlock_store::conformance::{Dialect, Draw, MapEngine, Replica, with_request};
use warlock_store::entry::{ConnectionId, Head, Kind, User};
use warlock_store::limits::{COMPOUND_ENGINE_READS, COMPOUND_REPLY_LENGTH, COMPOUND_SOURCE_LENGTH};
use warlock_store::{
    Addressee, Asking, COMMANDS, Class, CommandSpec, Compound, CompoundReader, Group, Lookups,
    Observed, Observer, ReadOutcome, Reader, Transaction,
};
use warlock_support::seeds::seed;

use super::{NOW_US, apply, wide};

/// One thread that reads.
struct Side {
    reader: Reader,
    compounds: CompoundReader,
    now_us: u64,
}

impl Side {
    fn of(reader: &Reader) -> Self {
        Self { reader: reader.clone(), compounds: reader.compound_reader(None), now_us: NOW_US }
    }

    fn script(&mut self, words: &[&str]) -> Option<String> {
        self.script_of(&bytes(words))
    }

    fn script_of(&mut self, words: &[&[u8]]) -> Option<String> {
        with_request(words, |request| {
            let spec = spec_of(request);
            self.read(Compound::Command(spec, *request))
        })
    }

    fn transact(&mut self, lines: &[&str]) -> Option<String> {
        // As a node does when it queues them: this compiles the scripts.
        for line in lines {
            with_request(&words_of(line), |request| {
                self.compounds.admits(spec_of(request), request)
            });
        }
        self.read(Compound::Transaction(&transaction(lines)))
    }

    /// The reply, unless the log has to give it.
    fn read(&mut self, compound: Compound<'_>) -> Option<String> {
        let asking = Asking {
            access: &self.reader.access(),
            user: User::ANONYMOUS,
            client: Addressee { worker: 0, connection: ConnectionId(1) },
            db: 0,
            now_us: self.now_us,
            accepts_due_keys: false,
            counts_uses: true,
            reply_max: usize::MAX,
        };
        let mut out = b"earlier".to_vec();
        let reply = &mut ReplyWriter::new(&mut out, Protocol::Resp2);
        let outcome = self.compounds.read(compound, &asking, reply);
        let (earlier, reply) = out.split_at(b"earlier".len());
        let reply = text(reply);
        assert_eq!(earlier, b"earlier");
        assert_eq!(reply.is_empty(), outcome == ReadOutcome::NeedsLog, "{reply}");
        Some(reply).filter(|reply| !reply.is_empty())
    }
}

fn spec_of(request: &Request<'_>) -> &'static CommandSpec {
    warlock_store::check(request).unwrap()
}

/// Any bytes, one character each.
fn text(bytes: &[u8]) -> String {
    bytes.iter().copied().map(char::from).collect()
}

fn bytes<'w>(words: &[&'w str]) -> Vec<&'w [u8]> {
    words.iter().map(|word| word.as_bytes()).collect()
}

/// The words of a line are separated by `|` if it has one, and else by spaces.
fn words_of(line: &str) -> Vec<&[u8]> {
    line.split(if line.contains('|') { '|' } else { ' ' }).map(str::as_bytes).collect()
}

fn transaction(lines: &[&str]) -> Transaction {
    let (mut transaction, mut db) = (Transaction::default(), 0);
    for line in lines {
        db = line.strip_prefix("SELECT ").map_or(db, |number| number.parse().unwrap());
        with_request(&words_of(line), |request| transaction.push(db, request));
    }
    transaction
}

fn logged(replica: &mut Replica, words: &[&str]) -> String {
    text(&replica.apply(&bytes(words)))
}

fn transact(replica: &mut Replica, lines: &[&str]) -> String {
    execute(replica, &transaction(lines))
}

fn execute(replica: &mut Replica, transaction: &Transaction) -> String {
    let words: Vec<&[u8]> = transaction.words().collect();
    text(&replica.apply_entry(Head::of(Kind::Transaction), &words))
}

/// Makes a script known, and returns its SHA-1.
fn load(replica: &mut Replica, source: &str) -> String {
    logged(replica, &["SCRIPT", "LOAD", source]).lines().nth(1).unwrap().to_owned()
}

fn library(flags: &str, body: &str) -> String {
    format!(
        "#!lua name=lib\nredis.register_function{{function_name = 'Look', flags = {{{flags}}}, \
         callback = function(keys, args) {body} end}}"
    )
}

fn filled(turn: usize) -> Replica {
    let mut replica = Replica::new(crate::small_on(turn));
    for line in ["SET s text PX 5000", "HSET h f 1 g 2", "ZADD z 1 a 2 b", "XADD x 1-1 f v"] {
        apply(&mut replica, line);
    }
    apply(&mut replica, &format!("RPUSH long{}", " element".repeat(5000)));
    transact(&mut replica, &["SELECT 3", "SET s other"]);
    replica.write_back().unwrap();
    replica
}

#[test]
fn a_script_replies_as_in_the_log() {
    let sources = [
        "return redis.call('GET', KEYS[1])",
        "return {KEYS[1], ARGV[1], redis.call('PTTL', 's'), redis.call('GET', 'missing')}",
        "redis.setresp(3) return {redis.call('HGETALL', 'h'), redis.call('ZSCORE', 'z', 'b')}",
        "return {redis.call('LRANGE', 'long', 0, 2), redis.call('XRANGE', 'x', '-', '+')}",
        "redis.call('SELECT', 3) return {redis.call('GET', 's'), redis.call('PING')}",
        "return {redis.call('LOCK.INFO', 'l'), redis.acl_check_cmd('SET', 'a', 'b')}",
        "return redis.call('HGET', 's', 'f')",
        "return redis.pcall('HGET', 's', 'f').err",
        "return redis.call('SET', 's', 'changed')",
        "return redis.call('PUBLISH', 'news', 'x')",
        "return redis.call('NOSUCH')",
        "left = 1",
        "string.left = 1",
        "error('own')",
    ];
    for turn in 0..3 {
        let mut replica = filled(turn);
        let mut side = Side::of(&replica.reader);
        for source in sources {
            let words = ["EVAL_RO", source, "1", "s", "word"];
            assert_eq!(side.script(&words), None, "the cluster has to learn {source}");
            let expected = Some(logged(&mut replica, &words));
            assert_eq!(side.script(&words), expected, "{source}");
            let sha = load(&mut replica, source).to_uppercase();
            assert_eq!(side.script(&["EVALSHA_RO", &sha, "1", "s", "word"]), expected, "{source}");
        }
    }
}

#[test]
fn a_transaction_replies_as_in_the_log() {
    let lines = [
        "GET s",
        "HGET s f",
        "EVAL_RO|redis.call('SELECT', 3) return redis.call('GET', 's')|0",
        "LRANGE long 0 1",
        "PTTL s",
        "SELECT 3",
        "GET s",
        "ECHO word",
    ];
    for turn in 0..3 {
        let mut replica = filled(turn);
        let expected = transact(&mut replica, &lines);
        assert!(expected.ends_with("+OK\r\n$5\r\nother\r\n$4\r\nword\r\n"), "{expected}");
        assert_eq!(Side::of(&replica.reader).transact(&lines), Some(expected));
    }
}

#[test]
fn a_guarded_read_replies_as_in_the_log() {
    for turn in 0..3 {
        let mut replica = filled(turn);
        let token = logged(&mut replica, &["LOCK.ACQUIRE", "job", "me", "PX", "5000"]);
        let (token, mut side) = (token[1..].trim(), Side::of(&replica.reader));
        let guarded = |token, line| [&["LOCK.GUARD", "job", token][..], line].concat();
        let script = ["EVAL_RO", "return redis.call('GET', 's')", "0"];
        for line in [&["GET", "s"][..], &["HGET", "s", "f"], &["HGETALL", "h"], &script] {
            for words in [token, "1", "x"].map(|token| guarded(token, line)) {
                let expected = logged(&mut replica, &words);
                with_request(&bytes(&words), |it| assert!(side.compounds.admits(spec_of(it), it)));
                assert_eq!(side.script(&words), Some(expected), "{words:?}");
            }
        }
        for line in [&["DEL", "s"][..], &["EVAL", "return 1", "0"], &["PING"], &["GET"]] {
            assert_eq!(side.script(&guarded(token, line)), None, "{line:?}");
        }
        side.now_us += 6_000_000;
        assert_eq!(side.script(&guarded(token, &["GET", "h"])), None, "only the log ends a lock");
    }
}

#[test]
fn only_a_request_behind_other_waiters_counts_as_queueing() {
    let mut replica = filled(0);
    let queues = |replica: &Replica, line: &str| {
        with_request(&words_of(line), |it| replica.reader.only_queues(spec_of(it), *it))
    };
    for owner in ["holder", "waiter"] {
        let line = format!("LOCK.ACQUIRE job {owner} PX 5000 QUEUE 0");
        assert!(!queues(&replica, &line));
        apply(&mut replica, &line);
    }
    assert!(queues(&replica, "LOCK.ACQUIRE job third PX 5000 QUEUE 0"));
    assert!(!queues(&replica, "LOCK.ACQUIRE job third PX 5000"));
    assert!(!queues(&replica, "LOCK.ACQUIRE other third PX 5000 QUEUE 0"));
}

#[test]
fn every_read_replies_as_in_the_log() {
    const SOURCE: &str = "redis.call('EXISTS', 'first') return redis.pcall(unpack(ARGV))";
    // These choose by chance, list in the order of an index, or tell what this replica has seen.
    const UNEQUAL: [&str; 7] =
        ["hrandfield", "randomkey", "srandmember", "zrandmember", "keys", "scan", "object"];
    let specs = COMMANDS.iter().filter(|spec| !matches!(spec.class, Class::Connection(_)));
    let specs: Vec<_> = specs.filter(|spec| spec.group != Group::Scripting).collect();
    for turn in 0..3 {
        let (mut replica, mut draw) = (Replica::new(crate::small_on(turn)), Draw(seed(43)));
        let (mut side, mut compared) = (Side::of(&replica.reader), 0);
        load(&mut replica, SOURCE);
        for _ in 0..4000 {
            let words = draw.command_in(&specs, Dialect::Warlock);
            let words: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
            let Some(spec) = warlock_store::lookup(words[0]).filter(|it| it.class == Class::Read)
            else {
                replica.apply(&words);
                continue;
            };
            let mut transaction = transaction(&["EXISTS first"]);
            with_request(&words, |request| transaction.push(0, request));
            let script = [&bytes(&["EVAL_RO", SOURCE, "0"]), &words[..]].concat();
            let expected = [execute(&mut replica, &transaction), text(&replica.apply(&script))];
            let replies = [side.read(Compound::Transaction(&transaction)), side.script_of(&script)];
            for (reply, expected) in replies.into_iter().zip(expected) {
                if let Some(reply) = reply.filter(|_| !UNEQUAL.contains(&spec.name)) {
                    assert_eq!(reply, expected, "{}", text(&words.join(&b' ')));
                    compared += 1;
                }
            }
        }
        assert!(compared > 1000, "{compared} replies");
    }
}

#[test]
fn only_a_script_that_promises_to_change_nothing_runs_beside_the_log() {
    let mut replica = wide();
    let mut side = Side::of(&replica.reader);
    for (first_line, plain, read_only) in
        [("", false, true), ("#!lua flags=no-writes\n", true, true), ("#!lua\n", false, false)]
    {
        let source = format!("{first_line}return 1");
        let sha = load(&mut replica, &source);
        for (name, word) in [("EVAL", &source), ("EVALSHA", &sha)] {
            assert_eq!(side.script(&[name, word, "0"]).is_some(), plain, "{name} {source}");
            let name = format!("{name}_RO");
            assert_eq!(side.script(&[&name, word, "0"]).is_some(), read_only, "{name} {source}");
        }
    }
}

#[test]
fn what_only_the_log_can_do_is_left_to_it() {
    let mut replica = filled(0);
    let mut side = Side::of(&replica.reader);
    for source in [
        "return pcall(redis.pcall, 'TIME')",
        "return redis.pcall('INFO')",
        "return redis.pcall('DBSIZE')",
        "return redis.pcall('KEYS', '*')",
        "return redis.pcall('PUBSUB', 'NUMPAT')",
        "return redis.pcall('XREAD', 'BLOCK', 1, 'STREAMS', 'x', '$')",
        "redis.log(redis.LOG_WARNING, 'line')",
        "pcall(function() while true do end end)",
        "return #string.rep('x', 10000000)",
    ] {
        load(&mut replica, source);
        assert_eq!(side.script(&["EVAL_RO", source, "0"]), None, "{source}");
    }
    for line in ["TIME", "DBSIZE", "SET s x", "EVAL|return 1|0", "EVAL_RO|return 2|0"] {
        assert_eq!(side.transact(&["GET s", line]), None, "{line}");
    }
    assert_eq!(side.transact(&vec!["GET s"; 5000]), None);
    let mut watching = transaction(&["GET s"]);
    watching.watch(0, b"s", 1);
    assert_eq!(side.read(Compound::Transaction(&watching)), None);
    assert!(side.transact(&["GET s"]).is_some());
    side.now_us += 5_000_000;
    assert_eq!(side.transact(&["GET s"]), None, "only the log lets a key expire");
}

#[test]
fn a_long_source_or_reply_is_left_to_the_log() {
    let mut replica = wide();
    let mut side = Side::of(&replica.reader);
    for excess in [0, 1] {
        let source = "return 1".to_owned() + &" ".repeat(COMPOUND_SOURCE_LENGTH - 8 + excess);
        let sha = load(&mut replica, &source);
        assert_eq!(side.script(&["EVALSHA_RO", &sha, "0"]).is_some(), excess == 0);
        let value = "v".repeat(COMPOUND_REPLY_LENGTH - "*1\r\n".len() + excess);
        logged(&mut replica, &["SET", "k", &value]);
        assert_eq!(side.transact(&["GET k"]).is_some(), excess == 0);
    }
}

#[test]
fn many_keys_from_the_disk_are_left_to_the_log() {
    for excess in [0, 1] {
        let mut replica = Replica::new(warlock_store::with_backend(4, MapEngine::backend(1 << 20)));
        let keys = 0..COMPOUND_ENGINE_READS + excess;
        keys.clone().for_each(|key| apply(&mut replica, &format!("SET k{key} v")));
        replica.write_back().unwrap();
        apply(&mut replica, "DEL other");
        let lines: Vec<String> = keys.map(|key| format!("GET k{key}")).collect();
        let lines: Vec<&str> = lines.iter().map(String::as_str).collect();
        assert_eq!(Side::of(&replica.reader).transact(&lines).is_some(), excess == 0);
    }
}

#[test]
fn a_script_or_function_is_gone_when_the_state_says_so() {
    let mut replica = wide();
    let mut side = Side::of(&replica.reader);
    let sha = load(&mut replica, "return 1");
    assert_eq!(side.script(&["EVALSHA_RO", &sha, "0"]).unwrap(), ":1\r\n");
    apply(&mut replica, "SCRIPT FLUSH");
    assert_eq!(side.script(&["EVALSHA_RO", &sha, "0"]), None);
    for (flags, body, reply) in [
        ("'no-writes'", "return 1", Some(":1\r\n")),
        ("'no-writes'", "return 2", Some(":2\r\n")),
        ("", "return 3", None),
        ("'no-writes'", "return 4", Some(":4\r\n")),
    ] {
        logged(&mut replica, &["FUNCTION", "LOAD", "REPLACE", &library(flags, body)]);
        for name in ["FCALL", "FCALL_RO"] {
            assert_eq!(side.script(&[name, "LOOK", "0"]).as_deref(), reply, "{name} {body}");
        }
    }
    apply(&mut replica, "FUNCTION DELETE lib");
    assert_eq!(side.script(&["FCALL_RO", "LOOK", "0"]), None);
}

#[test]
fn a_script_has_the_library_of_the_feature_version_in_force() {
    let mut replica = Replica::new(crate::small());
    let mut side = Side::of(&replica.reader);
    let words = ["EVAL_RO", "return redis.REDIS_VERSION .. redis.sha1hex('')", "0"];
    let replies = [1, 2].map(|version| {
        replica.applier.request_feature_version(version);
        let expected = logged(&mut replica, &words);
        assert_eq!(side.script(&words).unwrap(), expected, "version {version}");
        expected
    });
    assert_ne!(replies[0], replies[1]);
}

#[test]
fn calls_at_one_time_draw_different_numbers() {
    let (mut replica, source) = (wide(), "return math.random(1000000000)");
    load(&mut replica, source);
    let mut sides = [Side::of(&replica.reader), Side::of(&replica.reader)];
    let mut replies = [0, 0, 1, 1].map(|side| sides[side].script(&["EVAL_RO", source, "0"]));
    replies.sort();
    assert!(replies[0].is_some() && replies.is_sorted_by(|a, b| a < b), "{replies:?}");
}

/// Runs `write` with rising numbers, until two threads have had many replies from `look`. Each
/// reply must have one number throughout.
fn race(
    replica: &mut Replica,
    write: impl Fn(&mut Replica, u64),
    look: impl Fn(&mut Side) -> Option<String> + Sync,
) {
    const CHANGES_SEEN: u64 = 300;
    write(replica, 0);
    let (reader, done, seen) = (replica.reader.clone(), AtomicBool::new(false), AtomicU64::new(0));
    let watch = || {
        let (mut side, mut last) = (Side::of(&reader), 0);
        while !done.load(Ordering::Relaxed) {
            let Some(reply) = look(&mut side) else { continue };
            let numbers = reply.lines().filter_map(|line| line.parse().ok());
            let numbers: Vec<u64> = numbers.collect();
            assert!(numbers.len() > 1 && numbers.iter().all(|it| *it == numbers[0]), "{reply}");
            assert!(numbers[0] >= last, "{reply} after {last}");
            seen.fetch_add((numbers[0] > last).into(), Ordering::Relaxed);
            last = numbers[0];
        }
    };
    thread::scope(|scope| {
        let readers = [scope.spawn(watch), scope.spawn(watch)];
        let mut round = 0;
        while seen.load(Ordering::Relaxed) < CHANGES_SEEN
            && !readers.iter().any(thread::ScopedJoinHandle::is_finished)
        {
            round += 1;
            write(replica, round);
            thread::yield_now();
        }
        done.store(true, Ordering::Relaxed);
    });
}

#[test]
fn a_script_sees_no_half_of_a_script_or_transaction() {
    // It declares no key, and takes its time between two.
    let source = "local all = {} for _, key in ipairs{'d', 'b', 'c', 'a'} do \
                  all[#all + 1] = redis.call('GET', key) for _ = 1, 500 do end end return all";
    let writer = "for _, key in ipairs{'a', 'b', 'c', 'd'} do redis.call('SET', key, ARGV[1]) end";
    let mut replica = wide();
    load(&mut replica, source);
    race(
        &mut replica,
        |replica, round| {
            let sets = ["a", "b", "c", "d"].map(|key| format!("SET {key} {round}"));
            match round % 2 {
                0 => transact(replica, &sets.each_ref().map(String::as_str)),
                _ => logged(replica, &["EVAL", writer, "0", &round.to_string()]),
            };
        },
        |side| side.script(&["EVAL_RO", source, "0"]),
    );
}

#[test]
fn a_transaction_sees_one_state_of_two_databases_and_a_large_value() {
    let mut replica = wide();
    apply(&mut replica, &format!("RPUSH long{}", " element".repeat(5000)));
    race(
        &mut replica,
        |replica, round| {
            let (first, set) = (format!("LSET long 0 {round}"), format!("SET a {round}"));
            transact(replica, &[&set, &first, "SELECT 1", &set]);
        },
        |side| side.transact(&["GET a", "LRANGE long 0 0", "SELECT 1", "GET a"]),
    );
}

#[test]
fn a_function_sees_the_data_of_its_own_version() {
    race(
        &mut wide(),
        |replica, round| {
            let body = format!("return {{'{round}', redis.call('GET', 'a')}}");
            let load = format!("FUNCTION|LOAD|REPLACE|{}", library("'no-writes'", &body));
            transact(replica, &[&load, &format!("SET a {round}")]);
        },
        |side| side.script(&["FCALL_RO", "look", "0"]),
    );
}

/// Changes two keys at the end of the first command, as the applier may if that has no lock.
#[derive(Debug)]
struct Meddler(Arc<Mutex<Option<Replica>>>);

impl Observer for Meddler {
    fn begin(&mut self, _: &Observed<'_>) {}

    fn end(&mut self, _: &Observed<'_>, _: &[u8], _: Lookups) {
        if let Some(mut replica) = self.0.lock().unwrap().take() {
            transact(&mut replica, &["LSET long 0 new", "SET s new"]);
        }
    }

    fn refuse(&mut self, _: Option<&'static str>, _: &str) {}

    fn take_back(&mut self) {}

    fn begin_exchange(&mut self) {}

    fn end_exchange(&mut self, _: usize) {}
}

#[test]
fn a_large_value_holds_no_lock_and_is_read_again_after_a_change() {
    let replica = filled(0);
    let mut side = Side::of(&replica.reader);
    let meddler = Meddler(Arc::new(Mutex::new(Some(replica))));
    side.compounds = side.reader.compound_reader(Some(Box::new(meddler)));
    let reply = side.transact(&["LRANGE long 0 0", "GET s"]);
    assert_eq!(reply.unwrap(), "*2\r\n*1\r\n$3\r\nnew\r\n$3\r\nnew\r\n");
}
