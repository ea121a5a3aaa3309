//! Writes every kind of state into a cluster, and describes what a cluster holds.

mod compact;
pub(super) mod etcd;
pub(super) mod history;
mod objects;
mod tenants;
pub mod tokens;
mod users;
pub(super) mod web;
mod yjs;

use std::collections::BTreeMap;

use warlock_resp::Value;

use super::Release;
use super::server::{elements, pairs};
use crate::{Client, Node, PATIENCE, eventually, text};

/// 2200-01-01 in Unix seconds.
const DATE: &str = "7258118400";
/// Nine years in milliseconds. Locks and sessions last ten at most.
pub(super) const LONG_MS: &str = "283824000000";
/// A time to live is shown in whole years.
const YEAR_MS: i64 = 365 * 24 * 60 * 60 * 1000;
/// Elements of a large value: enough for a tree of several nodes.
const LARGE: usize = 1200;
/// Descriptions longer than this are shown as length and hash.
const SHOWN_MAX: usize = 600;

/// Commands for every back end. `%` stands for the name of the part, and `_` for a space.
const COMMANDS: &str = "
    SET %:string text; SET %:number 42; INCRBYFLOAT %:float 1.5; SETBIT %:bits 100000 1
    SET %:dated text EXAT DATE; SET %:timed text PX LONG; SET %:pinned owner NX PX LONG
    SET %:deleted text; DEL %:deleted; SET %:old text; RENAME %:old %:renamed
    HSET %:hash a 1 b 2 c 3; RPUSH %:list a b c; EXPIREAT %:list DATE
    SADD %:set a b c; SADD %:integers 1 2 3; ZADD %:sorted 1.5 a -inf b 3 c
    PFADD %:counted a b c; GEOADD %:places 13.4 52.5 berlin 2.35 48.85 paris
    XADD %:stream 1-1 a 1; XADD %:stream 2-1 b 2; XADD %:stream 3-1 c 3; XADD %:stream 4-1 d 4
    XGROUP CREATE %:stream group 0; XREADGROUP GROUP group reader COUNT 3 STREAMS %:stream >
    XACK %:stream group 1-1; XCLAIM %:stream group other 0 2-1; XDEL %:stream 4-1
    XGROUP CREATECONSUMER %:stream group unused; XGROUP CREATE %:empty group $ MKSTREAM
    XGROUP CREATE %:large:stream group 0
    XREADGROUP GROUP group reader COUNT 700 STREAMS %:large:stream >
    MULTI; INCR %:number; APPEND %:string +more; EXEC
    EVAL return_redis.call('SET',KEYS[1],'scripted') 1 %:scripted; SCRIPT LOAD return_'%'
    SELECT 3; SET %:elsewhere three; SWAPDB 3 4; SELECT 15; RPUSH %:elsewhere fifteen; SELECT 0
    LOCK.ACQUIRE %:lock holder PX LONG; LOCK.ACQUIRE %:lock next PX LONG QUEUE 0 NOTIFY %:told
    LOCK.ACQUIRE %:lock last PX LONG SHARED QUEUE LONG
    LOCK.ACQUIRE %:shared one PX LONG SHARED; LOCK.ACQUIRE %:shared two PX LONG SHARED
    LOCK.ACQUIRE %:permits one PX LONG PERMITS 3; LOCK.ACQUIRE %:both one PX LONG ALSO %:also
    LOCK.ACQUIRE %:by-session one SESSION ID; SET %:by-session text SESSION ID
    CONFIG SET notify-keyspace-events Ex";

/// Commands that the back end `redis` refuses.
const NATIVE_COMMANDS: &str = "
    HEXPIREAT %:hash DATE FIELDS 1 a; HPEXPIRE %:hash LONG FIELDS 1 b
    HEXPIREAT %:large:hash DATE FIELDS 2 element-7 element-900
    SADD %:popped a b c d e f; SPOP %:popped 3; CONFIG SET maxmemory-policy volatile-ttl";

/// Commands of feature version 2, for every back end.
const VERSION_2_COMMANDS: &str = "
    SESSION.ONCE ID 1 INCR %:once
    CONFIG SET maxmemory 200mb maxmemory-samples 7 lfu-log-factor 8 lfu-decay-time 9 hz 20";

/// Commands of feature version 2 that the back end `redis` refuses.
const VERSION_2_NATIVE_COMMANDS: &str = "
    FEED.CREATE %:feed PREFIX %:fed: VALUES MAXLEN 3; FEED.CREATE %:aging PREFIX %:fed: MAXAGE LONG
    FEED.CREATE %:dropped PREFIX %:fed:; XGROUP CREATE %:feed group 0
    SET %:fed:a one; HSET %:fed:b field two; DEL %:fed:a; SET %:fed:c three; FEED.DROP %:dropped
    XREADGROUP GROUP group reader COUNT 2 STREAMS %:feed >
    XNACK %:large:stream group FAIL IDS 1 5-0";

/// What reads the state of feature version 2 that belongs to no part.
const VERSION_2_QUESTIONS: [&str; 2] = [
    "CONFIG GET maxmemory maxmemory-samples lfu-log-factor lfu-decay-time hz",
    "CONFIG GET tls-auth-clients-user tls-clients tls-peers tls-http join-token protected-mode",
];

/// Commands of feature version 3, for every back end.
const VERSION_3_COMMANDS: &str = "CONFIG SET etcd-history-bytes 9mb";

/// Commands of feature version 5, for every back end.
const VERSION_5_COMMANDS: &str = "CONFIG SET clock-free-reads yes";

/// Commands of feature version 6, for every back end.
const VERSION_6_COMMANDS: &str = "
    CONFIG SET clock-free-reads no; LOCK.ACQUIRE %:permits two PX LONG PERMITS 2
    LOCK.ACQUIRE %:forced holder PX LONG; LOCK.FORCE %:forced hangs";

/// Selects the kinds of state that are written and described.
#[derive(Clone, Copy, Debug)]
pub struct Kinds {
    /// Includes what the back end `redis` refuses.
    is_native: bool,
    feature_version: u32,
}

impl Kinds {
    /// Everything that `release` can store on `backend`.
    #[must_use]
    pub fn of(release: &Release, backend: &str) -> Self {
        Self {
            is_native: backend != "redis",
            feature_version: release.feature_version().unwrap_or(0),
        }
    }

    /// Whether there are users, certificates, apps and Yjs documents.
    #[must_use]
    pub const fn has_version_2(self) -> bool {
        self.feature_version >= 2
    }

    /// Whether there are etcd keys and leases, stored tokens and compact forms.
    #[must_use]
    pub const fn has_version_3(self) -> bool {
        self.feature_version >= 3
    }

    /// Whether there are locks without a queue, and feeds and leases that belong to a user.
    #[must_use]
    pub const fn has_version_4(self) -> bool {
        self.feature_version >= 4
    }

    /// Whether there is the setting `clock-free-reads`.
    const fn has_version_5(self) -> bool {
        self.feature_version >= 5
    }

    /// Whether there are edits of settings, a lock history, and deletions that revoke certificates.
    #[must_use]
    pub const fn has_version_6(self) -> bool {
        self.feature_version >= 6
    }

    /// Whether there are quotas.
    #[must_use]
    pub const fn has_quotas(self) -> bool {
        self.has_version_4() && self.is_native
    }

    /// Whether there are feeds, shared objects and the registry.
    #[must_use]
    pub const fn has_feeds(self) -> bool {
        self.has_version_2() && self.is_native
    }
}

/// Writes these kinds of state with commands, under names that start with `part`.
///
/// # Panics
/// If a command fails.
pub fn fill(node: &Node, part: &str, kinds: Kinds) {
    let mut client = node.connect();
    fill_large(&mut client, part);
    let session = client.text(&["SESSION.OPEN", LONG_MS, "NAME", part]);
    let scripts = [
        Some(COMMANDS),
        kinds.is_native.then_some(NATIVE_COMMANDS),
        kinds.has_version_2().then_some(VERSION_2_COMMANDS),
        kinds.has_feeds().then_some(VERSION_2_NATIVE_COMMANDS),
        kinds.has_version_3().then_some(VERSION_3_COMMANDS),
        kinds.has_version_5().then_some(VERSION_5_COMMANDS),
        kinds.has_version_6().then_some(VERSION_6_COMMANDS),
    ];
    for command in scripts.iter().flatten().flat_map(|script| script.split([';', '\n'])) {
        let word = |word| match word {
            "DATE" => DATE.to_owned(),
            "LONG" => LONG_MS.to_owned(),
            "ID" => session.clone(),
            _ => str::replace(word, '%', part).replace('_', " "),
        };
        let words: Vec<String> = command.split_whitespace().map(word).collect();
        if !words.is_empty() {
            client.ok(&words.iter().map(String::as_str).collect::<Vec<_>>());
        }
    }
    let library =
        format!("#!lua name={part}\nredis.register_function('{part}', function() return 7 end)");
    client.ok(&["FUNCTION", "LOAD", &library]);
    if kinds.has_version_2() {
        users::fill(node, part);
    }
    if kinds.has_feeds() {
        objects::fill(&mut client, part);
    }
    if kinds.has_version_3() {
        compact::fill(&mut client, part, kinds);
        etcd::fill(&mut client, part);
    }
    if kinds.has_version_4() {
        tenants::fill(node, part, kinds);
    }
}

fn fill_large(client: &mut Client, part: &str) {
    client.ok(&["SET", &format!("{part}:large:string"), &"0123456789\0\u{e9}".repeat(12_000)]);
    client.ok(&["HSET", &format!("{part}:large:field"), "field", &"value".repeat(4000)]);
    let mut commands = Vec::new();
    for (command, kind) in
        [("RPUSH", "list"), ("SADD", "set"), ("HSET", "hash"), ("ZADD", "sorted")]
    {
        let mut words = vec![command.to_owned(), format!("{part}:large:{kind}")];
        for number in 0..LARGE {
            words.extend((command == "ZADD").then(|| number.to_string()));
            words.push(format!("element-{number}"));
            words.extend((command == "HSET").then(|| number.to_string()));
        }
        commands.push(words);
    }
    for number in 1..=LARGE {
        let command = format!("XADD {part}:large:stream {number}-0 field value");
        commands.push(command.split(' ').map(str::to_owned).collect());
    }
    // The client's time limit for a reply includes the work on the rest of its pipeline.
    for reply in commands.chunks(200).flat_map(|it| client.pipeline(it).expect("it answers")) {
        assert!(!matches!(reply, Value::Error(_)), "{reply:?}");
    }
}

/// Blocks and subscribes clients under names that start with `part`, after [`fill`]. They wait
/// until they are dropped.
///
/// # Panics
/// If they do not all wait.
#[must_use]
pub fn attach_clients(node: &Node, part: &str) -> Vec<Client> {
    let mut client = node.connect();
    let blocked = |client: &mut Client| {
        let info = client.text(&["INFO", "clients"]);
        let count = info.lines().find_map(|line| line.strip_prefix("blocked_clients:"));
        count.and_then(|count| count.parse::<usize>().ok()).expect("INFO counts blocked clients")
    };
    let before = blocked(&mut client);
    let commands = [
        format!("BLPOP {part}:awaited 0"),
        format!("XREADGROUP GROUP group reader BLOCK 0 STREAMS {part}:empty >"),
        format!("LOCK.ACQUIRE {part}:both blocked PX 60000 BLOCK 0"),
        format!("SUBSCRIBE {part}:channel"),
        format!("PSUBSCRIBE {part}:pattern:*"),
    ];
    let attach = |command: &String| {
        let mut client = node.connect();
        client.send(&command.split(' ').collect::<Vec<_>>()).expect("the node takes a command");
        if command.contains("SUBSCRIBE") {
            client.receive().expect("the node confirms a subscription");
        }
        client
    };
    let clients = commands.iter().map(attach).collect();
    eventually("three clients are blocked", || match blocked(&mut client) - before {
        3 => Ok(()),
        count => Err(count.to_string()),
    });
    clients
}

/// Describes everything that [`fill`] wrote for `parts`, in a form that does not change with time.
/// It leaves out the lock requests of [`attach_clients`], which end with their connections.
///
/// # Panics
/// If the node does not answer.
#[must_use]
pub fn contents(node: &Node, parts: &[&str], kinds: Kinds) -> Vec<String> {
    let mut client = node.connect();
    // `KEYS` gives way to other work, so it takes long on a busy host.
    client.set_timeout(PATIENCE);
    client.ok(&["HELLO", "3"]);
    let mut lines = BTreeMap::new();
    for database in (0..16).rev() {
        client.ok(&["SELECT", &database.to_string()]);
        for part in parts {
            for key in elements(&client.ok(&["KEYS", &format!("{part}:*")])).iter().map(text) {
                let description = describe_key(&mut client, &key, kinds);
                lines.insert(format!("db{database} {key}"), description);
            }
        }
    }
    let mut questions = vec![
        "CONFIG GET notify-keyspace-events".to_owned(),
        "CONFIG GET maxmemory-policy".to_owned(),
    ];
    for part in parts {
        let locks = client.ok(&["LOCK.LIST", &format!("{part}:*")]);
        questions.extend(elements(&locks).iter().map(|name| format!("LOCK.INFO {}", text(name))));
        questions.push(format!("FUNCTION LIST LIBRARYNAME {part} WITHCODE"));
        questions.push(format!("FCALL {part} 0"));
        let script = format!("return redis.sha1hex(\"return '{part}'\")");
        questions.push(format!("EVALSHA {} 0", client.text(&["EVAL", &script, "0"])));
    }
    if kinds.has_version_2() {
        questions.extend(VERSION_2_QUESTIONS.map(str::to_owned));
        lines.insert("ACL LIST".to_owned(), client.text(&["ACL", "LIST"]));
        lines.extend(parts.iter().flat_map(|part| users::contents(node, part)));
    }
    if kinds.has_feeds() {
        questions.push("FEED.LIST".to_owned());
        lines.extend(parts.iter().flat_map(|part| objects::contents(&mut client, part)));
    }
    if kinds.has_version_3() {
        questions.push("CONFIG GET etcd-history-bytes".to_owned());
        lines.extend(parts.iter().flat_map(|part| etcd::contents(&mut client, part)));
    }
    if kinds.has_version_4() {
        questions.push("CONFIG GET batch-budget etcd-renew-by-address".to_owned());
        lines.insert("WARLOCK QUOTA LIST".to_owned(), tenants::quotas(&mut client));
        lines.extend(parts.iter().flat_map(|part| tenants::contents(&mut client, part)));
    }
    if kinds.has_version_5() {
        questions.push("CONFIG GET clock-free-reads".to_owned());
    }
    let sessions = client.ok(&["SESSION.LIST"]);
    questions.extend(elements(&sessions).iter().map(|id| format!("SESSION.INFO {}", text(id))));
    for question in questions {
        let reply = client.ok(&question.split(' ').collect::<Vec<_>>());
        lines.insert(question, describe(&reply));
    }
    lines.iter().map(|(name, value)| format!("{name}: {value}")).collect()
}

fn describe_key(client: &mut Client, key: &str, kinds: Kinds) -> String {
    let kind = client.text(&["TYPE", key]);
    let value = match kind.as_str() {
        "string" => client.ok(&["GET", key]),
        "list" => client.ok(&["LRANGE", key, "0", "-1"]),
        "set" => client.ok(&["SMEMBERS", key]),
        "hash" => client.ok(&["HGETALL", key]),
        "zset" => client.ok(&["ZRANGE", key, "0", "-1", "WITHSCORES"]),
        "stream" => client.ok(&["XINFO", "STREAM", key, "FULL", "COUNT", "0"]),
        _ => panic!("{key} has the type {kind}, which this function must learn"),
    };
    let mut description = format!("{kind} {}", shorten(describe(&value)));
    let mut expiry = |what: &str, date: &[&str], left: &[&str]| {
        let number = |reply: Value| text(elements(&reply).first().unwrap_or(&reply)).parse::<i64>();
        let (date, left) = (number(client.ok(date)), number(client.ok(left)));
        // Release 0.1.0 turns the dates of fields, and of keys on `redis`, into times to live.
        let keeps_date = kinds.has_version_2() || (kinds.is_native && what == "key");
        if keeps_date && date == format!("{DATE}000").parse() {
            description.push_str(&format!(", {what} expires at {DATE}"));
        } else if left != Ok(-1) {
            let left = time_to_live(left.expect("a time to live is a number"));
            description.push_str(&format!(", {what} has time to live {left}"));
        }
    };
    expiry("key", &["PEXPIRETIME", key], &["PTTL", key]);
    if kinds.is_native {
        let fields = pairs(&value).iter().map(|(field, _)| text(field));
        let sampled = ["a", "b", "c", "element-7", "element-8", "element-900"];
        let fields: Vec<String> = fields.collect();
        for field in sampled.into_iter().filter(|it| fields.iter().any(|field| field == it)) {
            let [date, left] = ["HPEXPIRETIME", "HPTTL"].map(|it| [it, key, "FIELDS", "1", field]);
            expiry(field, &date, &left);
        }
    }
    description
}

/// A reply with its unordered parts sorted, and without what depends on the time of asking.
fn describe(value: &Value) -> String {
    let entry = |(key, value): &(Value, Value)| match (text(key).as_str(), value) {
        ("age" | "seen-time" | "active-time" | "radix-tree-keys" | "radix-tree-nodes", _) => None,
        ("ttl", Value::Integer(left)) => Some(format!("ttl={}", time_to_live(*left))),
        // Each pending entry has the date of its delivery before the number of deliveries.
        ("pending", Value::Array(entries)) => {
            let entries = entries.iter().map(|entry| {
                let mut fields: Vec<String> = elements(entry).iter().map(text).collect();
                fields.remove(fields.len() - 2);
                fields.join("/")
            });
            Some(format!("pending=[{}]", entries.collect::<Vec<_>>().join(" ")))
        }
        (key, _) => Some(format!("{key}={}", describe(value))),
    };
    let mut parts: Vec<String> = if let Value::Map(pairs) = value {
        pairs.iter().filter_map(entry).collect()
    } else if let Value::Array(elements) | Value::Set(elements) = value {
        let is_attached = |it: &str| it.starts_with('{') && it.contains("owner=blocked");
        elements.iter().map(describe).filter(|element| !is_attached(element)).collect()
    } else if let Value::Bulk(bytes) = value {
        return bytes.escape_ascii().to_string();
    } else {
        return text(value);
    };
    if matches!(value, Value::Array(_)) {
        return format!("[{}]", parts.join(" "));
    }
    parts.sort();
    format!("{{{}}}", parts.join(" "))
}

fn time_to_live(left_ms: i64) -> String {
    format!("{}y", (left_ms + YEAR_MS / 2) / YEAR_MS)
}

fn shorten(description: String) -> String {
    if description.len() <= SHOWN_MAX {
        return description;
    }
    let fnv = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
    let hash = description.bytes().fold(0xcbf2_9ce4_8422_2325, fnv);
    format!("({} characters, FNV-1a {hash:016x})", description.len())
}
