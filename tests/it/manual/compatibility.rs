//! Generates `docs/reference/compatibility.md` from the command table and a real Redis.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::{env, fs};

use warlock_node::client::command_table;
use warlock_resp::Value;
use warlock_store::CommandSpec;
use warlock_support::needs;
use warlock_support::redis::oracle;
use warlock_tests::{Cluster, Redis};

const PAGE: &str = "docs/reference/compatibility.md";

const HEAD: &str = "\
# Redis compatibility

This page lists every command of Redis 8.8 and Valkey 9.1 as the same, different or absent in
Warlock. A test sends the same random commands to Warlock and to Redis 7.2, Redis 8.8 and Valkey
9.1. Commands listed as the same return the same replies, with all options, in RESP2 and RESP3.
[Warlock commands](commands.md) lists those that Warlock adds. `COMMAND DOCS` describes the commands
that a node has, but not their differences.

Vector sets and the modules of Redis (JSON, search, time series and probabilistic types) are absent,
and not listed below. The [`redis` backend](../operating/redis-backend.md#modules) can serve them.

The page is generated from the command tables of these servers. Do not edit it; run
`UPDATE=1 cargo test --workspace --test it manual::compatibility`.

## Differences in all commands

**Work limit.** Every node executes each write, and later writes wait for it. A command is therefore
rejected if it would process more than about 8 million elements, and a transaction at 2 million. A
long element counts as several. With `backend.memory_max` below 2 GiB, the limit for a command is
lower, down to that of a transaction. A search that ends early, such as `LREM` with a count, is
charged only for the elements that it has passed.

**Numbers.** Parsing is strict: `+1`, ` 1` and `1e-400` are rejected, although Redis accepts them in
some commands. For arguments near 2^32 and 2^63, the error text may differ.

**Redis and Valkey.** A data command takes the options of both. Where they disagree, as in the text
of some errors, Warlock follows the server that had the command first.
";

const LONGEST: &str = "Strings are limited to 128 MiB instead of 512 MiB.";
const CLIENT: &str = "`LIST`, `KILL`, `UNBLOCK`, `PAUSE` and `UNPAUSE` take `SCOPE NODE` or \
                      `SCOPE CLUSTER`. `LIST` and `KILL` have the filters of Valkey 9, except \
                      `CAPA`. A pause holds no connection command, and no `SESSION.RENEW` or \
                      `LOCK.EXTEND`. `REDIRECT` must name a connection to the same node. \
                      `TRACKING` may send extra invalidations: for a change that a read has \
                      already seen, for `SWAPDB`, and for a change to a consumer group. `UNBLOCK` \
                      does not end a `WAIT` or a pause.";
const PATTERN: &str = "A part of a pattern between two `*` is limited to 64 characters if it \
                       contains `?` or `[]`.";
const SCRIPT: &str = "A script is limited to 1 MiB. After about a second of work, or at 32 to 128 \
                      MiB of memory, it is stopped and rolled back. Memory is counted during \
                      garbage collection, so a script may reach twice the limit. The scripts of \
                      one transaction share that memory: their replies count towards it, and so \
                      does the data that they add beyond their arguments. \
                      `INFO` and the like describe \
                      [the cluster](../operating/monitoring.md#info-in-a-script), \
                      not a node. A script tracks the keys that it declares and those that it \
                      reads. Lua differs as follows: whole numbers up to 2^53 become text with all \
                      their digits, so that fencing tokens stay exact; `os.clock` counts the work \
                      of the script, not time; the settings of `cjson` last for one script; \
                      `pairs` iterates in insertion order; \
                      `table.sort` is stable; `#` may stop at a different hole; tables are never \
                      weak; a zero byte does not end a string in `%s` or in a status reply; a \
                      pattern has at most 200 items that can backtrack; `newproxy`, \
                      `string.dump`, `arg`, `cjson.new` and the debugger are absent. The same \
                      applies to the other `EVAL` commands.";
const REPEATED: &str = "Returns at most 2,097,152 elements per call.";

/// The commands and subcommands of Redis 8.8 and Valkey 9.1 that Redis 7.2 and Warlock lack, by
/// group. With them the page is the same whichever of the three is the oracle.
const NEWER: &[(&str, &str)] = &[
    (
        "array",
        "arcount ardel ardelrange arget argetrange argrep arinfo arinsert arlastitems arlen armget \
         armset arnext arop arring arscan arseek arset",
    ),
    (
        "cluster",
        "cluster|cancelslotmigrations cluster|flushslot cluster|getslotmigrations \
         cluster|migrateslots cluster|migration cluster|slot-stats cluster|syncslots clusterscan",
    ),
    ("connection", "client|capa client|import-source"),
    ("server", "commandlog hotkeys trimslots"),
    ("stream", "xcfgset xidmprecord"),
];

/// The differences that a client can notice.
const DIFFERENT: &[(&str, &str)] = &[
    (
        "acl",
        "Users belong to the whole cluster. Commands that can reach any key need all keys, and \
         `LOAD` keeps `default` if the file does not list it. `CAT` has the categories that rules \
         use; those in `COMMAND INFO` differ for a few commands. See [Users and \
         permissions](../operating/users.md).",
    ),
    ("append", LONGEST),
    ("asking", "Not needed, because slots never move."),
    ("bgrewriteaof", "The same as `BGSAVE`, because a snapshot replaces the log."),
    ("bgsave", "Takes a snapshot on this node. For an RDB file, use `SYNC`."),
    ("bitfield", LONGEST),
    (
        "blpop",
        "The timeout can fire up to one heartbeat late. A client can wait for at most 1,000 keys. \
         An element from another node stays in its key until the client's node has confirmed that \
         it is alive. The connection is closed if its node loses contact with the cluster. A key \
         that changes type during the wait is skipped. If one step fills several keys of a \
         client, it takes from the first of them at which no earlier client waits. The same \
         applies to all blocking commands.",
    ),
    ("client", CLIENT),
    (
        "cluster",
        "Reports one shard with all slots, led by the master. `-MOVED` is sent only if \
         `client.role` is `cluster`.",
    ),
    (
        "config",
        "Some parameters change [one node](../operating/membership.md#change-a-running-node) \
         until it restarts, and others the cluster, permanently. Those that tune encodings and the \
         like are remembered and have no effect. The rest accept only their current value. \
         `keymiss` events are never sent.",
    ),
    ("dbsize", "Does not count expired keys."),
    ("debug", "Rejected, as by a Redis with `DEBUG` disabled."),
    (
        "delex",
        "As in Redis 8.4, but a key of another type gets `WRONGTYPE`, and an unknown condition is \
         a syntax error.",
    ),
    ("delifeq", "As in Valkey 9."),
    ("digest", "As in Redis 8.4."),
    (
        "dump",
        "Redis 5 or later and Valkey can restore the payload; a hash with field TTLs needs Redis \
         7.4 or later, and Valkey rejects it. A stream with a value of 16,378 or 2,097,146 bytes \
         needs Redis 8.8 or later; `MIGRATE` adapts it to any server. The bytes may differ from \
         those of Redis, and omit \
         when a stream consumer was last active. With the `redis` backend the payload is that of \
         the backing server, which older servers and the other product may reject.",
    ),
    ("eval", SCRIPT),
    (
        "exec",
        "Commands about the connection or the node run right after the others. `CLIENT REPLY` is \
         refused, and so is a data command after a login as another user, and `CLIENT KILL` or \
         `CLIENT UNBLOCK` together with a write. See \
         [Transactions](../using/transactions.md).",
    ),
    (
        "fcall",
        "As `EVAL`. The library is loaded again for each call, so its variables keep no state.",
    ),
    ("function", "`KILL` has nothing to stop, because a script ends when its budget runs out."),
    (
        "hello",
        "With `IDENTIFY library`, it sets the library name and also returns `node`, `cluster_id`, \
         `user`, the membership's number as `view`, and `voters`: their client addresses by node \
         ID, or none under `client.role = \"master\"`.",
    ),
    (
        "hexpire",
        "An expired field is removed a moment later, with the next batch of the log. A command \
         that leaves the hash as it was sends no notification. The same applies to the other field \
         expiry commands.",
    ),
    ("hrandfield", REPEATED),
    (
        "incrbyfloat",
        "Hexadecimal numbers and numbers outside the range of a `double` are rejected, as in all \
         commands.",
    ),
    ("info", "Has the [fields that have a meaning](../operating/monitoring.md) here."),
    ("keys", PATTERN),
    ("lastsave", "Refers to the snapshots of this node."),
    ("latency", "The only event is `command`. Times exclude the wait for the log."),
    ("lcs", "The product of the two lengths is limited to 16,000,000."),
    ("lolwut", "Prints the Redis and Warlock versions, without a drawing."),
    ("memory", "Reports Warlock's own sizes. `STATS` has only the fields that Warlock can fill."),
    (
        "migrate",
        "Other clients are served meanwhile, and a key that one of them changes is not deleted. It \
         is not allowed in a transaction, and has no TLS. See [Move single \
         keys](../operating/export.md#move-single-keys).",
    ),
    ("module", "Warlock has no modules of its own and cannot load any."),
    ("monitor", "Shows this node's clients and the writes of all nodes, up to 16 KiB of each."),
    (
        "msetex",
        "An expiry time in the past deletes the keys. `set` is notified before `expire`, as in \
         Valkey.",
    ),
    (
        "object",
        "`IDLETIME` and `FREQ` include reads on other nodes after a short delay. In a script they \
         return 0 and 5, as for a new key.",
    ),
    (
        "psubscribe",
        "As `SUBSCRIBE`. All patterns together are limited to 1 MiB, and each has the limit of \
         `KEYS`.",
    ),
    ("psync", "Rejected, because Warlock sends no stream of writes to replicas."),
    (
        "readonly",
        "Reads can be stale by up to one lease (`consensus.lease_ms`), unless the node has been \
         the master during the connection. After `READONLY ANY`, their staleness is unbounded.",
    ),
    ("readwrite", "Ends `READONLY`, even outside cluster mode."),
    ("replconf", "Only chooses what `SYNC` sends."),
    (
        "restore",
        "Takes the payloads of Redis up to 8.12 and of Valkey up to 9.2. A bitmap becomes a \
         string. Arrays, path hashes, sets whose members expire, module values, and \
         streams that remember idempotent producers are rejected. Every 32 unpacked bytes count \
         as one element towards the work limit, which allows at most 256 MiB.",
    ),
    ("role", "Every node accepts writes. `client.role` sets the role that followers report."),
    ("save", "Waits for a snapshot on this node. Other clients are served meanwhile."),
    ("scan", PATTERN),
    (
        "script",
        "All nodes share one script cache, which survives restarts. `KILL` behaves as in \
         `FUNCTION`.",
    ),
    (
        "sentinel",
        "Any node answers, for any master name. The only events are `+switch-master` and `+slave`, \
         for `mymaster` and the cluster's name. Instead of `SET`, `RESET` or `FAILOVER`, use \
         `warlock-admin transfer-master`.",
    ),
    ("set", "Also accepts `SESSION`. An expiry time in the past sends a `del` notification."),
    ("setbit", LONGEST),
    ("setrange", LONGEST),
    ("shutdown", "Rejected. Stop the node through its service manager or with a signal."),
    ("slowlog", "Lists the commands of this node's clients. Times exclude the wait for the log."),
    ("srandmember", REPEATED),
    (
        "subscribe",
        "Goes through the log like a write. Channel names are limited to 16 KiB. A subscriber that \
         would miss a message is disconnected. The same applies to the other subscribe commands.",
    ),
    ("sunion", "A result of integers is not always returned in sorted order."),
    (
        "sync",
        "Sends an [RDB file](../operating/export.md#export-with-redis-cli) and closes the \
         connection. A replica is rejected.",
    ),
    ("time", "Returns the cluster's wall-clock time, which is the same on all nodes."),
    (
        "wait",
        "Rarely waits, because a write is on a majority before it is acknowledged. To confirm more \
         replicas, a follower waits for a heartbeat.",
    ),
    ("waitaof", "Writes are on the disks of a majority before they are acknowledged."),
    (
        "watch",
        "Takes as long as a write, and can fail like one. See \
         [Transactions](../using/transactions.md).",
    ),
    (
        "xadd",
        "`IDMP` and `IDMPAUTO` are absent. `~` stops where Redis does with its default node \
         sizes, unless the stream has lost entries in another way. `MAXLEN` with `ACKED` passes \
         over any number of pending entries. The same applies to `XTRIM`.",
    ),
    ("xgroup", "Names are limited to 1,024 bytes. `SETID` serves blocked consumers."),
    (
        "xinfo",
        "Omits the radix tree's internals, idempotent producers and `nacked-count`. An incorrect \
         `ENTRIESREAD` is reported as given.",
    ),
    (
        "xnack",
        "Released entries are claimed in ID order. A client that is blocked with `CLAIM` finds \
         them within its minimum idle time, not at once. In `DUMP` and in exports they belong to \
         a consumer with an empty name.",
    ),
    (
        "xreadgroup",
        "Returns at most 524,288 entries per call, as do `XCLAIM` and `XAUTOCLAIM`. `CLAIM` looks \
         at all pending entries of the group.",
    ),
    ("zrandmember", REPEATED),
];

#[test]
fn the_list_of_commands_is_true() {
    needs!(oracle());
    let cluster = Cluster::builder().prepare();
    let docs = Redis::oracle(&cluster, &[]).client.ok(&["COMMAND", "DOCS"]);
    let written = render(&known(&docs));
    let path = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("..").join(PAGE);
    if env::var_os("UPDATE").is_some() {
        fs::write(&path, &written).unwrap();
    }
    let found = fs::read_to_string(&path).unwrap_or_default();
    assert!(found == written, "{PAGE} is out of date: regenerate it with UPDATE=1");
    for (name, _) in DIFFERENT {
        assert!(command_table().iter().any(|spec| spec.name == *name), "{name} is not there");
    }
}

/// What Redis says of a command.
#[derive(Default)]
struct Known {
    group: String,
    subcommands: BTreeSet<String>,
}

fn known(docs: &Value) -> BTreeMap<String, Known> {
    let mut all = pairs(docs);
    for (_, doc) in &mut all {
        doc.retain(|(name, _)| name == "group" || name == "subcommands");
    }
    let mut known: BTreeMap<String, Known> = BTreeMap::new();
    for (name, doc) in all {
        let entry = known.entry(name).or_default();
        for (what, value) in doc {
            if let Value::Bulk(group) = &value
                && what == "group"
            {
                entry.group = String::from_utf8_lossy(group).into_owned();
            } else {
                entry.subcommands = pairs(&value).into_iter().map(|(name, _)| name).collect();
            }
        }
    }
    known.retain(|_, it| it.group != "module");
    for (group, names) in NEWER {
        for name in names.split(' ') {
            let family = name.split('|').next().unwrap_or(name);
            let entry = known.entry(family.to_owned()).or_default();
            (*group).clone_into(&mut entry.group);
            entry.subcommands.extend((name != family).then(|| name.to_owned()));
        }
    }
    known
}

/// Names, each with pairs of words and values behind it: RESP2 has no other maps.
fn pairs(value: &Value) -> Vec<(String, Vec<(String, Value)>)> {
    let Value::Array(all) = value else { panic!("{value:?}") };
    let text = |value: &Value| {
        let Value::Bulk(name) = value else { panic!("{value:?}") };
        String::from_utf8_lossy(name).into_owned()
    };
    let inner = |value: &Value| {
        let Value::Array(all) = value else { panic!("{value:?}") };
        all.chunks(2).map(|pair| (text(&pair[0]), pair[1].clone())).collect::<Vec<_>>()
    };
    all.chunks(2).map(|pair| (text(&pair[0]), inner(&pair[1]))).collect()
}

fn render(known: &BTreeMap<String, Known>) -> String {
    // Redis began with version 1, so an earlier one marks a command that Warlock adds.
    let of_redis = || command_table().iter().filter(|spec| !spec.docs.since.starts_with("0."));
    let mut groups: BTreeSet<&str> = known.values().map(|known| &known.group[..]).collect();
    groups.extend(of_redis().map(|spec| spec.group.name()));
    let mut text = HEAD.to_owned();
    for group in groups {
        let here = of_redis().filter(|spec| spec.group.name() == group);
        let (different, same): (Vec<&CommandSpec>, Vec<&CommandSpec>) =
            here.partition(|spec| difference(spec, known).is_some());
        let is_here = |name: &str| command_table().iter().any(|spec| spec.name == name);
        let absent = known.iter().filter(|(name, it)| it.group == group && !is_here(name));
        text.push_str(&format!("\n## {}\n", title(group)));
        list("Same", same.iter().map(|spec| spec.name), &mut text);
        list("Absent", absent.map(|(name, _)| &name[..]), &mut text);
        if !different.is_empty() {
            text.push_str("\n| command | difference |\n|---|---|\n");
        }
        for spec in different {
            let how = difference(spec, known).expect("it is different");
            text.push_str(&format!("| `{}` | {how} |\n", spec.name.to_uppercase()));
        }
    }
    text
}

fn title(group: &str) -> String {
    let mut title = group.replace('-', " ");
    title[..1].make_ascii_uppercase();
    title
}

/// Writes names in lines of a length that people read.
fn list<'n>(what: &str, names: impl Iterator<Item = &'n str>, text: &mut String) {
    let mut names: Vec<&str> = names.collect();
    names.sort_unstable();
    let names: Vec<String> = names.iter().map(|it| format!("`{}`", it.to_uppercase())).collect();
    if names.is_empty() {
        return;
    }
    let mut line = format!("{what}:");
    text.push('\n');
    for (index, name) in names.iter().enumerate() {
        let end = if index + 1 == names.len() { "." } else { "," };
        if line.len() + name.len() + 2 > 100 {
            text.push_str(&format!("{line}\n"));
            line.clear();
        }
        let space = if line.is_empty() { "" } else { " " };
        line.push_str(&format!("{space}{name}{end}"));
    }
    text.push_str(&format!("{line}\n"));
}

/// How a command differs from that of Redis, if it does.
fn difference(spec: &CommandSpec, known: &BTreeMap<String, Known>) -> Option<String> {
    let said = DIFFERENT.iter().find(|(name, _)| *name == spec.name).map(|(_, how)| *how);
    // Who refuses the whole family lacks none of it.
    let is_family = !spec.subcommands.is_empty();
    let subcommands = known.get(spec.name).filter(|_| is_family).map(|known| &known.subcommands);
    let is_here = |name: &&String| spec.subcommands.iter().any(|sub| sub.name == **name);
    let absent: Vec<String> = subcommands
        .into_iter()
        .flatten()
        .filter(|name| !is_here(name))
        .map(|name| format!("`{}`", name.split('|').next_back().unwrap_or(name).to_uppercase()))
        .collect();
    let without =
        (!absent.is_empty()).then(|| format!("Absent subcommands: {}.", absent.join(", ")));
    let parts: Vec<String> = said.map(str::to_owned).into_iter().chain(without).collect();
    (!parts.is_empty()).then(|| parts.join(" "))
}
