//! Replays the log that each released feature version recorded: under that version, today's store
//! must give the same reply and reach the same digest after every entry.
//!
//! A recording is never rewritten. A release with a new feature version raises [`RELEASED`], and
//! adds its recordings as `docs/internals/releases.md` describes.

mod batches;
mod clients;
mod locks;

use std::fmt::Write as _;
use std::path::PathBuf;
use std::{env, fs};

use warlock_store::conformance::{Draw, Replica, Words, with_request};
use warlock_store::entry::{Caller, ConnectionId, Head, Kind};
use warlock_store::{COMMANDS, Class, CommandSpec, Directive, FEATURE_VERSION, Transaction};
use xxhash_rust::xxh3::xxh3_64;

/// The newest feature version that a release has. All changes since then share the next one.
const RELEASED: u32 = 6;
const _: () = assert!(FEATURE_VERSION <= RELEASED + 1);

const ADVICE: &str = "keep the released behaviour in legacy.rs; see docs/internals/versions.md";

/// Executes the command in its arguments and stores what it returned, errors too.
const STORING: &str =
    "local r = redis.pcall(unpack(ARGV)) redis.call('SET', 'r', cmsgpack.pack(r))";

#[test]
fn released_feature_versions_replay_unchanged() {
    for (version, recording) in recordings("version", 1, record) {
        for backend in 0..3 {
            replay(version, backend, &recording);
        }
    }
}

/// The recordings with this name from version `first` on, including the one that `RECORD_VERSION`
/// asks for.
fn recordings(name: &str, first: u32, record: fn(u32) -> String) -> Vec<(u32, String)> {
    let path = |version: u32| {
        PathBuf::from(format!("{}/tests/replay/{name}-{version}.log", env!("CARGO_MANIFEST_DIR")))
    };
    if let Ok(version) = env::var("RECORD_VERSION") {
        let version = version.parse().unwrap();
        assert!(!path(version).exists(), "a recording is never rewritten");
        fs::write(path(version), record(version)).unwrap();
    }
    (first..=RELEASED)
        .map(|version| (version, fs::read_to_string(path(version)).unwrap()))
        .collect()
}

fn replica(version: u32, backend: usize) -> Replica {
    let mut replica = Replica::new(crate::small_on(backend));
    replica.applier.request_feature_version(version);
    replica
}

fn specs() -> impl Iterator<Item = &'static CommandSpec> {
    COMMANDS.iter().flat_map(|spec| [spec].into_iter().chain(spec.subcommands))
}

fn words(line: &str) -> Words {
    line.split([' ', '|']).map(|word| word.as_bytes().to_vec()).collect()
}

fn slices(words: &Words) -> Vec<&[u8]> {
    words.iter().map(Vec::as_slice).collect()
}

/// The first line of a recording: name and arity of every command that the version has.
fn table(version: u32) -> String {
    let has = |spec: &&CommandSpec| {
        let words = words(spec.name);
        let family = warlock_store::lookup(&words[0]).unwrap();
        with_request(&slices(&words), |request| family.feature_version_of(request)) <= version
    };
    let mut rows: Vec<_> =
        specs().filter(has).map(|it| format!("{}/{}", it.name, it.arity_at(version))).collect();
    rows.sort();
    rows.join(" ")
}

fn replay(version: u32, backend: usize, recording: &str) {
    let mut lines = recording.lines();
    let (recorded, today) = (lines.next().unwrap(), table(version));
    for (one, other) in [(recorded, today.as_str()), (today.as_str(), recorded)] {
        let other: Vec<&str> = other.split(' ').collect();
        let differing: Vec<&str> = one.split(' ').filter(|row| !other.contains(row)).collect();
        assert!(differing.is_empty(), "{differing:?} differ in version {version}: {ADVICE}");
    }
    let mut replica = replica(version, backend);
    for line in lines {
        let (expected, entry) = line.split_once(' ').unwrap();
        let (outcome, reply) = execute(&mut replica, entry);
        let reply = reply.escape_ascii();
        assert_eq!(outcome, expected, "version {version}: `{entry}` gives {reply}: {ADVICE}");
    }
}

/// Applies an entry: its kind, then its words. Gives checksums of reply and state, and the reply.
fn execute(replica: &mut Replica, entry: &str) -> (String, Vec<u8>) {
    let mut parts = entry.split(' ');
    let kind = match parts.next().unwrap() {
        "T" => Kind::Transaction,
        "D" => Kind::Directive,
        db => Kind::Command(db.parse().unwrap()),
    };
    let words: Words = parts.map(unescaped).collect();
    let slot = replica.reader.next_slot();
    let caller = Caller { connection: ConnectionId(slot), protocol: replica.protocol };
    replica.log_time_us += if slot.is_multiple_of(500) { 3_000_000_000 } else { 7_000 };
    let reply =
        replica.apply_entry(Head { caller: Some(caller), ..Head::of(kind) }, &slices(&words));
    let [of_reply, of_state] = [xxh3_64(&reply), replica.reader.digest()].map(|sum| sum & 0xffff);
    (format!("{of_reply:04x}{of_state:04x}"), reply)
}

fn escaped(word: &[u8]) -> String {
    let escape = |byte: &u8| match byte.is_ascii_graphic() && *byte != b'%' {
        true => char::from(*byte).to_string(),
        false => format!("%{byte:02x}"),
    };
    if word.is_empty() { "%".to_owned() } else { word.iter().map(escape).collect() }
}

fn unescaped(word: &str) -> Vec<u8> {
    let mut parts = word.split('%');
    let mut bytes = parts.next().unwrap().as_bytes().to_vec();
    for part in parts.filter(|part| !part.is_empty()) {
        bytes.push(u8::from_str_radix(&part[..2], 16).unwrap());
        bytes.extend_from_slice(&part.as_bytes()[2..]);
    }
    bytes
}

/// Random commands of all kinds: alone, in transactions, and in scripts.
fn record(version: u32) -> String {
    let (mut replica, mut draw) = (replica(version, 0), Draw(1));
    let mut recording = table(version) + "\n";
    let mut add = |kind: &str, words: &[&[u8]]| {
        let entry = words.iter().fold(kind.to_owned(), |line, word| line + " " + &escaped(word));
        let (outcome, reply) = execute(&mut replica, &entry);
        writeln!(recording, "{outcome} {entry}").unwrap();
        String::from_utf8_lossy(&reply).into_owned()
    };
    let loaded = add("0", &[b"SCRIPT", b"LOAD", STORING.as_bytes()]);
    let script = words(&format!("EVALSHA {} 0", loaded.lines().nth(1).unwrap()));
    add("D", &Directive::Configure(b"notify-keyspace-events\nAE\n").words());
    add("D", &Directive::Limit(&100_000_000_u64.to_le_bytes()).words());
    for spec in specs().filter(|spec| spec.name != "script|flush") {
        let mut line = words(spec.name);
        line.resize(line.len().max(spec.arity.unsigned_abs().into()), b"1".to_vec());
        add("0", &slices(&[script.clone(), line].concat()));
    }
    let on_data = |spec: &&CommandSpec| !matches!(spec.class, Class::Connection(_));
    let drawn: Vec<_> = COMMANDS.iter().filter(on_data).filter(|it| it.name != "script").collect();
    for round in 0..5000 {
        if round % 100 == 0 {
            let token = add("0", &slices(&words(&format!("LOCK.ACQUIRE l{round} o PX 900"))));
            let guard = words(&format!("LOCK.GUARD l{round} {}", token[1..].trim()));
            add("0", &slices(&[guard, draw.command(&drawn)].concat()));
        }
        match &draw.commands(&drawn)[..] {
            [one] if round % 8 == 0 => add("0", &slices(&[script.clone(), one.clone()].concat())),
            [one] => add("0", &slices(one)),
            all => {
                let mut transaction = Transaction::default();
                all.iter().for_each(|it| with_request(&slices(it), |it| transaction.push(0, it)));
                add("T", &transaction.words().collect::<Vec<_>>())
            }
        };
    }
    recording
}
