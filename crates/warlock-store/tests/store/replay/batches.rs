//! Replays recorded batches of several entries: commands on keys with open offers, the budgets of
//! scripts and transactions, etcd commands, values that outgrow their compact forms, and quotas.
//!
//! A recorded line has a batch and, after a tab, checksums of the replies and the state, and how
//! the replies begin. ` | ` separates the entries of a batch. An entry is a client and a command,
//! a directive such as `ALIVE`, or `MULTI` and commands with `; ` between them. `N*` repeats an
//! entry or a command of a transaction, with its number in place of `#`. Client 21 is on node 2,
//! and node 1 replays.

use warlock_resp::{Protocol, ReplyWriter};
use warlock_store::access::{Act, Change};
use warlock_store::conformance::{Replica, Words, with_request};
use warlock_store::entry::{Caller, ConnectionId, Head, Kind};
use warlock_store::{Addressee, Applier, Directive, Event, Process, Transaction};
use xxhash_rust::xxh3::xxh3_64;

use super::{ADVICE, escaped, recordings, replica, slices, unescaped};

const FIRST_VERSION: u32 = 3;

/// Commands that wait for the key `q`, a command that feeds them, and others of that data type.
const QUEUES: [(&str, &str, &str); 3] = [
    (
        "BLPOP q 0, BLMOVE q moved RIGHT LEFT 0, BLMPOP 0 1 q LEFT COUNT 2",
        "LPUSH q e#",
        "LTRIM q 0 0, LPOP q, RPOP q 9, BRPOP q 0, LREM q 0 e1, LSET q 0 x, LLEN q, LRANGE q 0 -1, \
         LPUSHX q x, LINSERT q BEFORE e1 x, LMOVE q other LEFT LEFT, SORT q ALPHA STORE other",
    ),
    (
        "BZPOPMIN q 0",
        "ZADD q # e#",
        "ZREMRANGEBYRANK q 0 -2, ZREM q e1, ZPOPMAX q, ZINCRBY q 9 e1, ZCARD q, ZUNIONSTORE u 1 q",
    ),
    (
        "XREADGROUP GROUP g c# COUNT 1 BLOCK 0 STREAMS q >, XREAD BLOCK 0 STREAMS q $",
        "XADD q #-1 f v",
        "XTRIM q MAXLEN 0, XDEL q 1-1, XREADGROUP GROUP g d STREAMS q >, XPENDING q g, \
         XGROUP SETID q g $, XGROUP DESTROY q g",
    ),
];

const ON_ANY_KEY: &str = "DEL q, EXISTS q, RENAME q other, COPY q other, MOVE q 1, SET q v, \
    PEXPIRE q 1, DBSIZE, FLUSHDB, SWAPDB 0 1, MULTI TYPE q; UNLINK q, \
    EVAL return%20redis.call('DEL',KEYS[1]) 1 q";

/// Burns about a million units of fuel for each in its argument, in little time.
const BURNING: &str = "redis.call('INCR', 'begun') local text = string.rep(' ', 31250) \
    for _ = 1, tonumber(ARGV[1]) do loadstring(text) end return redis.call('INCR', 'ended')";

const BUDGETS: &str = "
    6*11 BURN 70 | 11 BURN 0 | 11 MGET begun ended
    40*11 MULTI INCR around; BURN 10 | 11 MGET around begun ended
    11 BURN 250 | 11 BURN 1
    11 MULTI 3*BURN 80 | 11 MGET begun ended
    11 EVAL FILL 0
    11 MULTI 300*LREM long 1 e | 11 LLEN long
    11 MULTI 400*LREM long 1 e | 11 LLEN long
    11 MULTI 400*LINSERT long BEFORE e e | 11 MULTI 400*LPOS long e | 11 LLEN long
    11 EVAL for%20_=1,1200%20do%20redis.call('LREM','long',1,'e')%20end 0 | 11 LLEN long
    11 DEL long
    11 MULTI 9000*PFADD counted a | 11 PFCOUNT counted
    11 MULTI 11000*PFADD counted b | 11 PFCOUNT counted";

const FILLING: &str = "local all = {} for i = 1, 1000 do all[i] = 'e' end \
    for _ = 1, 100 do redis.call('RPUSH', 'long', unpack(all)) end";

const ETCD: &str = "
    11 ETCD.IMPORT BEGIN 1 50 | 11 ETCD.IMPORT KEYS 1 lost v 2 2 1 0 | 11 ETCD.IMPORT ABORT 1
    11 ETCD.IMPORT BEGIN 2 60 | 11 ETCD.IMPORT KEYS 2 a v 5 50 3 7 | 11 ETCD.TXN PUT early v
    11 ETCD.IMPORT LEASE 2 7 100 | 11 ETCD.IMPORT END 2
    19 ETCD.SUBSCRIBE | 11 ETCD.LOGIN nobody
    3*11 ETCD.LEASE GRANT # # | 11 ETCD.LEASE GRANT 0 60 | 11 ETCD.LEASE GRANT 1 60
    4*21 ETCD.TXN PUT leased# v LEASE # | 300*21 ETCD.TXN PUT k# v#
    11 ETCD.TXN PUT leased1 w KEEPLEASE PREV | 11 ETCD.TXN PUT k1 % KEEPVALUE LEASE 2
    2*11 ETCD.TXN IF CREATE new = 0 THEN PUT new # DEL k2 PREV ELSE GET new END
    11 ETCD.TXN IF VALUE k3 != x MOD k TO l > 9 THEN IF VERSION a < 2 THEN ELSE DEL k4 END ELSE END
    11 ETCD.TXN IF THEN PUT twice 1 PUT twice 2 ELSE END
    11 ETCD.TXN GET k TO l LIMIT 5 SORT MOD DESC | 11 ETCD.TXN_RO GET k TO l REV 70 KEYSONLY
    11 ETCD.TXN DEL k2 TO k3 PREV | 11 ETCD.CHANGES 360 PREV
    11 ETCD.LEASE RENEW 3 | 11 ETCD.LEASE REVOKE 7 | 11 ETCD.LEASE_RO TTL 2 KEYS
    PASS 2500
    11 ETCD.LEASE_RO LIST | 3*11 ETCD.LEASE RENEW # | 11 ETCD.TXN_RO GET l TO m
    2*11 ETCD.COMPACT 368 | 11 ETCD.TXN_RO GET k1 REV 70
    PASS 2500
    11 ETCD.CHANGES 70 | 11 FLUSHALL | 11 ETCD.TXN_RO GET %00 TO %00 COUNTONLY";

const COMPACT_FORMS: &str = "
    128*11 HSET k1 f# v | 128*11 SADD k2 m# | 128*11 ZADD k3 #.5 m# | 512*11 SADD k4 #
    16*11 XADD k5 #-1 f# v | 60*11 HSET k6 f# v | 3*11 HEXPIRE k6 #000 FIELDS 1 f#
    11 SADD k7 1 | 11 SADD k7 70000 | 11 SADD k7 -5000000000 | 7*11 MEMORY USAGE k#
    11 HSET k1 more v | 11 SADD k2 more | 11 ZADD k3 0 more | 11 SADD k4 0 | 11 SADD k7 text
    11 XADD k5 17-1 more v | 60*11 HEXPIRE k6 #000 FIELDS 1 f# | 7*11 MEMORY USAGE k#";

const TENANTS: &str = "
    11 FLUSHALL | 300*11 SET r:# v | 11 SET r:lease a NX PX 900000 | 10 QUOTA r: 40000
    PASS 100
    PASS 100
    11 RPUSH r:queue a b c | 900*21 SET r:more# v | 11 SET other v
    11 SET r:new v | 11 SET r:lease b PX 900000 | 11 RENAME other r:other | 11 LPOP r:queue 9
    11 LOCK.ACQUIRE r:lock o PX 9000 | 11 MULTI DEL r:1; SET r:new v
    10 QUOTA r: none | 11 SET r:new v
    11 ETCD.LEASE GRANT 9 60 FROM 127.0.0.7 | 11 ETCD.TXN PUT job/9 % LEASE 9
    11 ETCD.LEASE_RO LOCKS j*
    10 FULL 1000
    11 SET data v | 11 SET r:lease c PX 900000 | 11 SET small o NX PX 9000 | 11 SESSION.OPEN 9000
    11 LOCK.ACQUIRE l o PX 9000 | 11 ETCD.LEASE GRANT 10 60 | 11 ETCD.TXN PUT job/a % LEASE 10
    1500*11 SET f:# LARGE NX PX 9000 | 11 LOCK.ACQUIRE late o PX 9000 | 11 ETCD.LEASE RENEW 9";

#[test]
fn batches_of_released_feature_versions_replay_unchanged() {
    for (version, recording) in recordings("batches", FIRST_VERSION, record) {
        let mut replica = replica(version, 0);
        for (number, line) in (1..).zip(recording.lines()) {
            let (batch, expected) = line.split_once('\t').unwrap();
            let outcome = execute(&mut replica, batch);
            assert_eq!(outcome, expected, "version {version}, line {number}: `{batch}`: {ADVICE}");
        }
    }
}

fn record(version: u32) -> String {
    let budgets = BUDGETS
        .replace("BURN", &format!("EVAL {} 0", escaped(BURNING.as_bytes())))
        .replace("FILL", &escaped(FILLING.as_bytes()));
    let tenants = TENANTS.replace("LARGE", &"v".repeat(500));
    let script = [&offers(), &budgets, ETCD, COMPACT_FORMS, &tenants].concat();
    let mut replica = replica(version, 0);
    let line = |batch| [batch, "\t", &execute(&mut replica, batch), "\n"].concat();
    script.lines().map(str::trim).map(line).collect()
}

/// Each command meets offers in the batch that makes them, and in a later one.
fn offers() -> String {
    let mut batches = Vec::new();
    for (waits, push, own) in QUEUES {
        let group = if push.starts_with('X') { " | 21 XGROUP CREATE q g 0 MKSTREAM" } else { "" };
        for wait in waits.split(", ") {
            for other in own.split(", ").chain(ON_ANY_KEY.split(", ")) {
                batches.extend([" | ", "\n"].map(|gap| {
                    format!(
                        "21 FLUSHALL{group} | 2*1# {wait}\n3*21 {push}{gap}22 {other}\n\
                         10 ALIVE | 20 ALIVE\n2*1# CANCEL | 22 CANCEL"
                    )
                }));
            }
        }
    }
    batches.join("\n")
}

/// Applies a batch, or an empty one after `PASS` milliseconds, and describes its outcome.
pub(super) fn execute(replica: &mut Replica, batch: &str) -> String {
    let pause_ms = batch.strip_prefix("PASS ").map(|it| it.parse::<u64>().unwrap());
    replica.log_time_us += pause_ms.unwrap_or(2) * 1000;
    let entries = batch.split(" | ").filter(|_| pause_ms.is_none()).flat_map(repeated);
    let (slot, mut replies) = (replica.reader.next_slot(), Vec::new());
    replica.batch(|applier| replies.extend(entries.map(|entry| apply(applier, slot, &entry))));
    for event in replica.applier.take_events() {
        match event {
            Event::Woken { connection, reply } => {
                replies.push([format!("{}<", connection.0).as_bytes(), &reply[..]].concat());
            }
            Event::Message { push, .. } => replies.push(push[..].to_vec()),
            _ => {}
        }
    }
    let of_replies = xxh3_64(&replies.join(&b'|')) & 0xffff;
    let mut beginnings: Vec<String> = replies.iter().map(|reply| beginning(reply)).collect();
    beginnings.dedup();
    format!("{of_replies:04x}{:04x} [{}]", replica.reader.digest() & 0xffff, beginnings.join(" "))
}

fn apply(applier: &mut Applier, slot: u64, entry: &str) -> Vec<u8> {
    let (who, action) = entry.split_once(' ').unwrap();
    let who: u16 = who.parse().unwrap();
    let (node, connection) = (who / 10, ConnectionId(who.into()));
    let direct = |it: Directive<'_>| (Kind::Directive, it.words().map(<[u8]>::to_vec).to_vec());
    let (kind, words) = match action.split_once(' ').unwrap_or((action, "")) {
        ("ALIVE", _) => direct(Directive::Alive(&slot.to_le_bytes())),
        ("OVERDUE", id) => direct(Directive::Overdue(&id.parse::<u16>().unwrap().to_le_bytes())),
        ("CANCEL", _) => direct(Directive::Cancel(&connection.0.to_le_bytes())),
        ("FULL", limit) => {
            let limit = limit.parse::<u64>().unwrap().to_le_bytes();
            direct(Directive::Limit(&[&limit[..], &[1]].concat()))
        }
        ("QUOTA", quota) => {
            let (prefix, bytes) = quota.split_once(' ').unwrap();
            let change = Change::Quota { prefix: prefix.into(), max_bytes: bytes.parse().ok() };
            direct(Directive::Admin(&Act::of_node("", vec![change]).encode()))
        }
        ("MULTI", commands) => (Kind::Transaction, transaction(commands)),
        _ => (Kind::Command(0), words(action)),
    };
    let protocol = Protocol::Resp2;
    let head = Head { caller: Some(Caller { connection, protocol }), ..Head::of(kind) };
    applier.begin_proposal(Process { node, start: 1 }, node == 1);
    applier.begin_entry((node == 1).then_some(Addressee { worker: 0, connection }));
    let mut reply = Vec::new();
    with_request(&slices(&words), |request| {
        applier.apply(head, request, &mut ReplyWriter::new(&mut reply, protocol));
    });
    reply
}

fn transaction(commands: &str) -> Words {
    let mut transaction = Transaction::default();
    for command in commands.split("; ").flat_map(repeated) {
        with_request(&slices(&words(&command)), |request| transaction.push(0, request));
    }
    transaction.words().map(<[u8]>::to_vec).collect()
}

fn words(command: &str) -> Words {
    command.split(' ').map(unescaped).collect()
}

fn repeated(text: &str) -> Vec<String> {
    match text.split_once('*').map(|(count, rest)| (count.parse::<u32>(), rest)) {
        Some((Ok(count), rest)) => (1..=count).map(|n| rest.replace('#', &n.to_string())).collect(),
        _ => vec![text.to_owned()],
    }
}

fn beginning(reply: &[u8]) -> String {
    String::from_utf8_lossy(reply).split_whitespace().next().unwrap_or("none").to_owned()
}
