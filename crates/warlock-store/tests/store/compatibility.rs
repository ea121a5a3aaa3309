//! Generates `docs/reference/compatibility.md` from the command table and a real Redis.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::{env, fs};

use warlock_resp::Value;
use warlock_store::{COMMANDS, CommandSpec};

use crate::differential::Redis;
use crate::transcripts::Server as _;

const PAGE: &str = "docs/reference/compatibility.md";

const HEAD: &str = "\
# Compatibility

What clients of Redis find here. Tests write this file from the table of commands and from that of a
real Redis (`UPDATE=1 cargo test --package warlock-store compatibility`), and send both the same
random commands: whatever is not named as different got the same replies, with all options, in RESP2
and RESP3.

All nodes execute a write, and the log waits for it. So a command that would work on more than about
8 million elements is refused, and a transaction at 2 million. Long elements count as several. With
a `backend.memory_max` below 2 GiB a command may do less, down to what a transaction may.

Numbers are read strictly: `+1`, ` 1` and `1e-400` are refused where Redis sometimes takes them. Of
arguments near 2^32 and 2^63 the text of the error may differ.

`COMMAND DOCS` tells the same to programs.
";

const LONGEST: &str = "a string has at most 128 MiB, and not 512";
const CLIENT: &str = "`LIST`, `KILL`, `PAUSE`, `UNBLOCK` and `REDIRECT` know the connections of \
                      the node that is asked; `TRACKING` tells each key by itself, and may tell \
                      more: a change that a read has seen already, `SWAPDB`, one of a group; \
                      `UNBLOCK` ends no `WAIT` and no pause; no `CACHING` within a transaction";
const PATTERN: &str = "between two `*`, a pattern with `?` or `[]` has at most 64 places";
const SCRIPT: &str = "has at most 1 MiB. Beyond about a second of work or 32 to 128 MiB it is \
                      stopped and has no effect; memory is counted when garbage is collected, so \
                      it may get up to twice as much. A zero byte ends no string in `%s` or a \
                      status. `pairs` goes in the order of insertion; \
                      `table.sort` is stable, `#` may find another hole, no table is weak, and a \
                      pattern has at most 200 items that may backtrack; no `newproxy`, \
                      `string.dump`, `arg`, `cjson.new` or debugger; only the keys that it \
                      declares are tracked; `-BUSY` behind long scripts of one batch; only \
                      commands on data, `SELECT`, `PING` and `ECHO`. So with its family";
const REPEATED: &str = "returns at most 2,097,152 elements at a time";

/// What a client may notice, and why it is so.
const DIFFERENT: &[(&str, &str)] = &[
    ("acl", "there is one user, `default`, who may do everything"),
    ("append", LONGEST),
    ("asking", "is not needed, as no slot ever moves"),
    ("bgrewriteaof", "a snapshot takes the place of the log, so it is the same as `BGSAVE`"),
    ("bgsave", "takes a snapshot of the node that is asked; there is no file for Redis"),
    (
        "blpop",
        "times out up to a heartbeat late, and waits for 1,000 keys at most. `-UNBLOCKED` if the \
         master does not hear the node, `-UNKNOWN` if the node loses touch. A key that gets \
         another type meanwhile is passed over. So all that wait",
    ),
    ("bitfield", LONGEST),
    ("client", CLIENT),
    ("cluster", "one shard with all slots, led by the master; `-MOVED` only with `client.role`"),
    (
        "config",
        "`notify-keyspace-events` and `maxmemory-policy` are set for the whole cluster, for good; \
         no `keymiss` is ever sent, and there is no LRU or LFU. Most others are those of the \
         settings file: to set what they are succeeds, and the refusal of anything else names the \
         place",
    ),
    ("dbsize", "what has expired does not count"),
    ("debug", "refused, as by a Redis that does not allow it"),
    ("delex", "as in Redis 8.4, without `IFDEQ` and `IFDNE`"),
    ("delifeq", "as in Valkey 9"),
    ("digest", "as in Redis 8.4"),
    (
        "dump",
        "Redis 5 to 7.2 read it, but a hash whose fields have times to live only 7.4 and later; \
         the bytes may be others than those of Redis, and do not tell when a consumer was active",
    ),
    ("eval", SCRIPT),
    ("exec", "commands on data, `SELECT`, `PING`, `ECHO` and `UNWATCH` may be in a transaction"),
    ("fcall", "as `EVAL`; a library is run anew for each call, so its variables keep nothing"),
    ("function", "`KILL` finds nothing to do: a script ends by its budget"),
    (
        "hexpire",
        "what is due is gone with the next batch of the log, a moment later; so with its family",
    ),
    ("hrandfield", REPEATED),
    ("incrbyfloat", "hexadecimal numbers and those beyond a `double` are refused, as everywhere"),
    ("info", "the fields that dashboards and exporters read"),
    ("keys", PATTERN),
    ("lastsave", "about the snapshots of the node that is asked"),
    ("latency", "as in a Redis that monitors no latency; `HISTOGRAM` is refused"),
    ("lolwut", "names both versions, and draws nothing"),
    ("lcs", "the product of both lengths is at most 16,000,000"),
    ("memory", "sizes are those of Warlock; `STATS` has what is known"),
    ("module", "there are none, and none can be loaded"),
    ("monitor", "shows what is sent to the node that is asked, when it arrives, 16 KiB of each"),
    (
        "object",
        "nobody takes note of when a key was used: `IDLETIME` is 0, and `FREQ` is refused, as by a \
         Redis without an LFU policy",
    ),
    ("psubscribe", "as `SUBSCRIBE`; all patterns together have at most 1 MiB, each as in `KEYS`"),
    (
        "readonly",
        "reads may be as old as a lease (`consensus.lease_ms`), after `READONLY ANY` as any copy",
    ),
    ("readwrite", "ends `READONLY`, also without cluster mode"),
    ("restore", "each 32 bytes that it unpacks count as an element: 256 MiB at most"),
    ("role", "every node takes writes; what followers say is a setting"),
    ("save", "waits for a snapshot of the node that is asked; others are served meanwhile"),
    ("scan", PATTERN),
    ("script", "all nodes have the same cache, also after a restart; `KILL` as in `FUNCTION`"),
    (
        "sentinel",
        "any node answers, for any name; the only events are `+switch-master` and `+slave`, for \
         `mymaster` and the cluster; no `SET`, `RESET` or `FAILOVER`: use `warlock-admin \
         transfer-master`",
    ),
    (
        "set",
        "also has `SESSION`, and `IFEQ` and `IFNE` of Redis 8.4; a date in the past is notified \
         as `del`",
    ),
    ("setbit", LONGEST),
    ("setrange", LONGEST),
    ("srandmember", REPEATED),
    ("shutdown", "refused: whoever started the node stops it"),
    ("smembers", "integers have no order of their own; so where other commands return a set"),
    ("slowlog", "has what a node answers itself, such as reads; writes are executed by all nodes"),
    (
        "subscribe",
        "is decided in the log like a write, and not in a transaction; names have at most 16 KiB. \
         Who would miss a message is told why, and closed. So with its family",
    ),
    ("time", "the date of the cluster, the same on all nodes"),
    (
        "wait",
        "a write is on a majority before it is acknowledged, so it seldom waits; for more \
         replicas a follower waits a heartbeat",
    ),
    ("waitaof", "writes are on the disks of a majority before they are acknowledged"),
    ("warlock", "about the cluster"),
    (
        "watch",
        "a transaction may be refused although nobody changed the key: a write that \
         changed nothing counts, so does a flush or swap of any database, and keys are watched \
         in groups, so that 1,000 other keys written meanwhile spoil one watch in nine",
    ),
    ("xadd", "`~` keeps up to a hundred entries more; so in `XTRIM`"),
    ("xgroup", "names have at most 1,024 bytes; `SETID` serves consumers who wait"),
    ("xreadgroup", "gives at most 524,288 entries at a time; so do `XCLAIM` and `XAUTOCLAIM`"),
    ("xinfo", "without the insides of the radix tree; a false `ENTRIESREAD` is believed"),
    ("zrandmember", REPEATED),
];

#[test]
fn the_list_of_commands_is_true() {
    let redis = Redis::start();
    let docs = redis.connect().command(&[b"COMMAND".to_vec(), b"DOCS".to_vec()]);
    let written = render(&known(&docs));
    let path = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../..").join(PAGE);
    if env::var_os("UPDATE").is_some() {
        fs::write(&path, &written).unwrap();
    }
    let found = fs::read_to_string(&path).unwrap_or_default();
    assert!(found == written, "{PAGE} is out of date: regenerate it with UPDATE=1");
    for (name, _) in DIFFERENT {
        assert!(COMMANDS.iter().any(|spec| spec.name == *name), "{name} is not there");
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
            match value {
                Value::Bulk(group) if what == "group" => {
                    entry.group = String::from_utf8(group).unwrap();
                }
                list => {
                    entry.subcommands = pairs(&list).into_iter().map(|(name, _)| name).collect();
                }
            }
        }
    }
    known
}

/// Names, each with pairs of words and values behind it: RESP2 has no other maps.
fn pairs(value: &Value) -> Vec<(String, Vec<(String, Value)>)> {
    let Value::Array(all) = value else { panic!("{value:?}") };
    let text = |value: &Value| match value {
        Value::Bulk(name) => String::from_utf8(name.clone()).unwrap(),
        other => panic!("{other:?}"),
    };
    let inner = |value: &Value| match value {
        Value::Array(all) => {
            all.chunks(2).map(|pair| (text(&pair[0]), pair[1].clone())).collect::<Vec<_>>()
        }
        other => panic!("{other:?}"),
    };
    all.chunks(2).map(|pair| (text(&pair[0]), inner(&pair[1]))).collect()
}

fn render(known: &BTreeMap<String, Known>) -> String {
    let mut groups: BTreeSet<&str> = known.values().map(|known| &known.group[..]).collect();
    groups.extend(COMMANDS.iter().map(|spec| spec.group));
    let mut text = HEAD.to_owned();
    for group in groups {
        let here = COMMANDS.iter().filter(|spec| spec.group == group);
        let (different, same): (Vec<&CommandSpec>, Vec<&CommandSpec>) =
            here.partition(|spec| difference(spec, known).is_some());
        let is_here = |name: &str| COMMANDS.iter().any(|spec| spec.name == name);
        let absent = known.iter().filter(|(name, it)| it.group == group && !is_here(name));
        text.push_str(&format!("\n## {}\n", title(group)));
        list("Same", same.iter().map(|spec| spec.name), &mut text);
        list("Absent", absent.map(|(name, _)| &name[..]), &mut text);
        if !different.is_empty() {
            text.push_str("\n| different | how |\n|---|---|\n");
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
    // Redis began with version 1.
    let said = said.or(spec.since.starts_with("0.").then_some("Redis does not have it"));
    // Who refuses the whole family lacks none of it.
    let is_family = !spec.subcommands.is_empty();
    let subcommands = known.get(spec.name).filter(|_| is_family).map(|known| &known.subcommands);
    let is_here = |name: &&String| spec.subcommands.iter().any(|sub| sub.name == **name);
    let absent: Vec<String> = subcommands
        .into_iter()
        .flatten()
        .filter(|name| !is_here(name))
        .map(|name| format!("`{}`", name.split('|').next_back().unwrap().to_uppercase()))
        .collect();
    let without = (!absent.is_empty()).then(|| format!("without {}", absent.join(", ")));
    let parts: Vec<String> = said.map(str::to_owned).into_iter().chain(without).collect();
    (!parts.is_empty()).then(|| parts.join("; "))
}
