//! The checks of a backend with a backing Redis. Its digests are not those of `memory`, so
//! contents are compared, sorted.

use warlock_data::log::entry::{self, Caller, ConnectionId, Entries, Head, Kind};
use warlock_data::log::transaction::Transaction;
use warlock_data::storage::saved::RestoreError;
use warlock_resp::{Frames, Protocol, ReplyWriter, RequestSpans};

use super::{Dialect, Draw, Replica, SHARDS, Words, with_request, work_line};
use crate::apply::applier::Applier;
use crate::apply::backend::new;
use crate::apply::reader::Reader;
use crate::commands::proxy::gist;
use crate::commands::table::{COMMANDS, lookup};

pub(super) fn check(make: &impl Fn() -> (Applier, Reader)) {
    super::reads_see_what_was_applied(make);
    super::expiry_goes_by_log_time(make);
    super::readers_see_steps_whole(make);
    every_command_does_what_it_does_in_memory(make);
    deadlines_follow_their_keys_however_commands_are_sent(make);
    scripts_see_no_order_and_no_chance_of_the_side_server(make);
    scripts_count_the_keys_of_the_side_server_and_never_wait(make);
    no_spelling_lets_a_side_server_go_its_own_way(make);
    keys_end_with_their_session(make);
    super::redis_rules::check(make);
    a_snapshot_is_the_state_when_it_was_taken(make);
    a_score_does_not_tell_whether_it_has_been_in_a_snapshot(make);
}

/// What tells of the server itself, or is a matter of chance or of its clock.
pub(super) const UNCOMPARED: &str = "dump hrandfield memory object randomkey restore srandmember \
                                     xautoclaim xclaim zrandmember";

/// Whether a command with this word may do something else in a backing Redis. Where all weigh the
/// same, any order will do; `~` is exact and `CLAIM` is refused; servers differ in the other two.
pub(super) fn is_open(word: &[u8]) -> bool {
    [&b"BY"[..], b"~", b"CLAIM", b"TYPE", b"+"].contains(&word)
}

pub(super) fn dialect_of(replica: &Replica) -> Dialect {
    let commands = &replica.reader.commands;
    Dialect::of(|name| lookup(name.as_bytes()).is_some_and(|it| commands.refusal(it).is_none()))
}

fn every_command_does_what_it_does_in_memory(make: &impl Fn() -> (Applier, Reader)) {
    let (mut both, mut draw) = ([make(), new(SHARDS)].map(Replica::new), Draw(17));
    let commands = both[0].reader.commands.clone();
    let specs = COMMANDS.iter().filter(|it| it.is_on_values() && commands.refusal(it).is_none());
    let specs: Vec<_> = specs.filter(|it| !UNCOMPARED.split(' ').any(|no| no == it.name)).collect();
    let dialect = dialect_of(&both[0]);
    let is_certain = |item: &Vec<Words>| !item.iter().flatten().any(|word| is_open(word));
    for round in 0..600 {
        let items = std::iter::repeat_with(|| draw.commands_in(&specs, dialect)).filter(is_certain);
        let items: Vec<_> = items.take(20).map(|item| (0, item)).collect();
        let [own, expected] = both.each_mut().map(|replica| apply(replica, &items, true));
        for ((own, expected), (_, item)) in own.iter().zip(&expected).zip(&items) {
            let text = item.concat().join(&b' ').escape_ascii().to_string();
            let replies = [own, expected].map(|reply| reply.escape_ascii().to_string());
            // Newer servers find a wrong argument also where there is no key.
            let is_nothing =
                matches!(&expected[..], b"$-1\r\n" | b":0\r\n" | b":-1\r\n" | b"*0\r\n");
            let is_stricter = is_nothing && own.starts_with(b"-ERR ") && item.len() == 1;
            let is_foreign = own.starts_with(b"-ERR invalid cursor: it is from another node");
            assert!(
                gist(own) == gist(expected) || is_stricter || is_foreign,
                "round {round}: {text}: {replies:?}"
            );
        }
        if round % 5 == 0 {
            assert_eq!(contents(&mut both[0]), contents(&mut both[1]), "round {round}");
        }
    }
}

fn deadlines_follow_their_keys_however_commands_are_sent(make: &impl Fn() -> (Applier, Reader)) {
    let mut all = [make(), make(), new(SHARDS)].map(Replica::new);
    for round in 0..300 {
        for (index, replica) in all.iter_mut().enumerate() {
            work(replica, round, index == 0);
        }
        let [in_runs, one_by_one, memory] = &mut all;
        assert_eq!(in_runs.reader.checkpoint(), one_by_one.reader.checkpoint(), "round {round}");
        assert_eq!(in_runs.applier.next_deadline_us(), memory.applier.next_deadline_us());
        if round % 30 == 0 {
            let [own, _, expected] = all.each_mut().map(contents);
            assert_eq!(own, expected, "round {round}");
        }
    }
}

fn scripts_see_no_order_and_no_chance_of_the_side_server(make: &impl Fn() -> (Applier, Reader)) {
    let mut both = [make(), make()].map(Replica::new);
    let pairs: String = (0..600).map(|it| format!(" m{it} v{it}")).collect();
    let [one, two] = both.each_mut().map(|replica| {
        for start in ["MSET", "SADD set", "HSET hash"] {
            replica.text(&format!("{start}{pairs}"));
        }
        let mut call = |words: &str| replica.text(&format!("EVAL return(redis.call({words})) 0"));
        for words in ["'randomkey'", "'scan',0", "'spop','set'", "'lock.guard','a',1,'spop','set'"]
        {
            assert!(call(words).starts_with('-'), "{words}");
        }
        ["'keys','*'", "'smembers','set'", "'hgetall','hash'", "'hvals','hash'"].map(call)
    });
    assert!(one == two && one.iter().all(|reply| reply.len() > 5000));
}

fn scripts_count_the_keys_of_the_side_server_and_never_wait(make: &impl Fn() -> (Applier, Reader)) {
    let [own, expected] = [make(), new(SHARDS)].map(Replica::new).map(|mut replica| {
        for line in ["SET a 1 EX 100", "XADD s 1 f v", "SWAPDB 0 3", "SET b 1"] {
            replica.text(line);
        }
        let script = "EVAL redis.call('incr','n')return(redis.call(unpack(ARGV))) 0";
        ["INFO keyspace", "XREAD BLOCK 0 STREAMS s $"]
            .map(|it| replica.text(&format!("{script} {it}")))
    });
    assert_eq!(own, expected);
    assert!(own[0].contains("db0:keys=2,expires=0") && own[0].contains("db3:keys=2,expires=1"));
}

fn no_spelling_lets_a_side_server_go_its_own_way(make: &impl Fn() -> (Applier, Reader)) {
    let (mut replica, mut memory) = (Replica::new(make()), Replica::new(new(SHARDS)));
    replica.text("ZADD scores 1 b 2 a");
    replica.text("SADD set a\0b a\0c");
    replica.text("SET k v");
    for line in [
        "ZREMRANGEBYLEX scores - [a",
        "ZRANGESTORE to scores - [a BYLEX\0",
        "EVAL return(redis.call('zlexcount','scores','-','[a')) 0",
        "EVAL return(redis.call('sort','set','alpha')) 0",
        "EVAL return(redis.call('sort','set','by\\0','nosort')) 0",
        "SORT set BY\0 w* ALPHA\0 STORE\0 to",
        "COPY k warlock:applied DB\0 16 REPLACE",
        "MOVE k 16",
        "SET k v PX\0 100",
        "XADD stream MAXLEN ~ 1 LIMIT -1 * f v",
    ] {
        assert!(replica.text(line).starts_with("-ERR"), "{line}");
    }
    let id = format!("$15\r\n{}-0\r\n", replica.log_time_us / 1000);
    replica.expect("XADD stream NOMKSTREAM\0 * f v", "$-1\r\n");
    replica.expect("XADD stream MAXLEN\0 ~\0 1 *\0 f v", &id);
    let mut restore = |value: &[u8]| replica.apply(&[b"RESTORE", b"new", b"0", value]);
    let mut dump = |line: &str| {
        memory.text(line);
        let reply = memory.apply(&[b"DUMP", b"hash"]);
        Frames::body(&reply).strip_suffix(b"\r\n").expect("a string").to_vec()
    };
    let [plain, expiring] = ["HSET hash f 1 g 2", "HPEXPIRE hash 100 FIELDS 1 f"].map(&mut dump);
    let no_number = b"\x11\x0f\x0f\0\0\0\x02\0\x81a\x02\x83nan\x04\xff\n\0\
                      \xb6\x81\xfc\xba\x8d\xdf\xd6\xf0";
    assert!(restore(no_number).starts_with(b"-ERR Bad data format"));
    assert!(restore(&expiring).starts_with(b"-ERR the back end redis refuses"));
    assert_eq!(restore(&plain), b"+OK\r\n");
}

fn keys_end_with_their_session(make: &impl Fn() -> (Applier, Reader)) {
    let [own, expected] = [make(), new(SHARDS)].map(Replica::new).map(|mut replica| {
        let [one, two] = [(); 2].map(|()| replica.text("SESSION.OPEN 5000")[1..].trim().to_owned());
        let lines = format!(
            "SET a 1 SESSION {one};SET b 1 SESSION {one};SET c 1 SESSION {two};SET d 1 SESSION 7;\
             SET d 1 SESSION {one} PX 5;RENAME a moved;SET b own;PTTL moved;SESSION.CLOSE {one};\
             MGET moved b c"
        );
        let mut replies: Vec<String> = lines.split(';').map(|line| replica.text(line)).collect();
        replica.advance_ms(5000);
        replies.push(replica.text("MGET b c"));
        replies
    });
    assert_eq!(own, expected);
    assert_eq!(own[10], "*2\r\n$3\r\nown\r\n$-1\r\n");
}

fn a_snapshot_is_the_state_when_it_was_taken(make: &impl Fn() -> (Applier, Reader)) {
    let (mut replica, mut copy) = (Replica::new(make()), Replica::new(make()));
    let mut draw = Draw(1);
    // Enough for several chunks, however it is compressed.
    let noise: String = (0..200_000).map(|_| draw.below(1 << 30).to_string()).collect();
    replica.text(&format!("SET noise {noise}"));
    (0..100).for_each(|round| work(&mut replica, round, true));
    let (then, snapshot) = (replica.reader.checkpoint(), replica.applier.snapshot());
    (100..200).for_each(|round| work(&mut replica, round, true));
    let chunks: Vec<_> = snapshot.collect();
    for index in 0..chunks.len() {
        let fewer = [&chunks[..index], &chunks[index + 1..]].concat();
        assert!(copy.restore(&fewer).is_err(), "chunk {index} is missing");
    }
    assert_eq!(Replica::new(new(SHARDS)).restore(&chunks), Err(RestoreError::OtherKind));
    copy.text("SET gone with-the-restore");
    copy.restore(&chunks).expect("a whole snapshot");
    assert_eq!(copy.reader.checkpoint(), then);
    copy.log_time_us = then.log_time_us;
    (100..200).for_each(|round| work(&mut copy, round, true));
    assert_eq!(copy.reader.checkpoint(), replica.reader.checkpoint());
    assert!(contents(&mut copy) == contents(&mut replica));
}

fn a_score_does_not_tell_whether_it_has_been_in_a_snapshot(make: &impl Fn() -> (Applier, Reader)) {
    let (mut replica, mut copy) = (Replica::new(make()), Replica::new(make()));
    let long = "x".repeat(65);
    replica.text(&format!("ZADD z 1 {long} -0 a"));
    replica.text(&format!("ZREM z {long}"));
    copy.restore(&replica.applier.snapshot().collect::<Vec<_>>()).expect("a whole snapshot");
    assert_eq!(copy.text("ZSCORE z a"), replica.text("ZSCORE z a"));
}

/// A batch of a workload that depends on its number alone.
fn work(replica: &mut Replica, round: u64, in_runs: bool) {
    let lines = (30 * round..30 * (round + 1)).map(work_line);
    let lines = lines.filter(|(_, line)| !line.starts_with("SPOP") && !line.starts_with("HPEX"));
    let moves = (1, format!("MOVE k{} 2", round % 97));
    let copies = (0, format!("COPY k{} k{} DB 1 REPLACE", round % 97, round % 89));
    let words = |line: &str| line.split(' ').map(|word| word.as_bytes().to_vec()).collect();
    let items = lines.chain([moves, copies]).map(|(db, line)| (db, vec![words(&line)]));
    replica.advance_ms(round % 7);
    apply(replica, &items.collect::<Vec<_>>(), in_runs);
}

/// Applies commands and transactions, each in its database, as one batch; gives their replies.
fn apply(replica: &mut Replica, items: &[(u8, Vec<Words>)], in_runs: bool) -> Vec<Vec<u8>> {
    let caller = Some(Caller { connection: ConnectionId(1), protocol: Protocol::Resp2 });
    let mut bytes = Vec::new();
    for (db, item) in items {
        let (head, mut transaction) =
            (Head { caller, ..Head::command(*db) }, Transaction::default());
        for words in item {
            let words: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
            with_request(&words, |request| transaction.push(*db, request));
        }
        match &item[..] {
            [words] => entry::encode(head, words.iter().map(Vec::as_slice), &mut bytes),
            _ => {
                let head = Head { kind: Kind::Transaction, ..head };
                entry::encode(head, transaction.words(), &mut bytes);
            }
        }
    }
    let (mut entries, mut spans, mut out) =
        (Entries::new(&bytes), RequestSpans::default(), Vec::new());
    replica.batch(|applier| {
        while !entries.is_empty() {
            if in_runs && applier.may_send_ahead() {
                applier.send_ahead([(entries.clone(), true)].into_iter());
            }
            let (head, request) = entries.next(&mut spans).and_then(Result::ok).expect("an entry");
            applier.apply(head, &request, &mut ReplyWriter::new(&mut out, Protocol::Resp2));
        }
    });
    Frames::split(&out).map(<[u8]>::to_vec).collect()
}

/// A line for each key of the first databases, with its deadline and its value.
fn contents(replica: &mut Replica) -> Vec<String> {
    let mut lines = Vec::new();
    for db in 0..3 {
        replica.db = db;
        for key in strings(&replica.apply(&[b"KEYS", b"*"]), 1, true) {
            let (line, width, is_sorted) = match &replica.text(&format!("TYPE {key}"))[..] {
                "+hash\r\n" => (format!("HGETALL {key}"), 2, true),
                "+list\r\n" => (format!("LRANGE {key} 0 -1"), 1, false),
                "+set\r\n" => (format!("SMEMBERS {key}"), 1, true),
                "+stream\r\n" => (format!("XRANGE {key} - +"), 1, false),
                "+zset\r\n" => (format!("ZRANGE {key} 0 -1"), 1, false),
                _ if key.starts_with("hyperloglog") => (format!("PFCOUNT {key}"), 1, false),
                _ => (format!("MGET {key}"), 1, false),
            };
            let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
            let value = strings(&replica.apply(&words), width, is_sorted);
            let deadline = replica.text(&format!("PEXPIRETIME {key}"));
            lines.push(format!("{db} {key} {deadline} {value:?}"));
        }
    }
    lines
}

/// The elements of a reply, so many in each text.
fn strings(reply: &[u8], width: usize, is_sorted: bool) -> Vec<String> {
    let text = |element| Frames::body(element).trim_ascii_end().escape_ascii().to_string();
    let elements: Vec<String> = Frames::split(Frames::body(reply)).map(text).collect();
    let mut texts: Vec<String> = elements.chunks(width).map(|group| group.join(" ")).collect();
    if is_sorted {
        texts.sort_unstable();
    }
    texts
}
