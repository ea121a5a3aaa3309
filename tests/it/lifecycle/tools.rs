//! Runs the tools that move data on every kind of state, with interruptions and other writers.
//!
//! A tool must either leave every key as it was, or name the difference and exit with 9. An
//! import that is disturbed must leave the cluster equal to its source, or not exit with 0.
//!
//! `WARLOCK_SEED` sets the first seed, and `WARLOCK_TOOLS_RUNS` how many seeds are run. The seed
//! also chooses the back end.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::process::Command;

use rustix::process::Signal;
use serde_json::Value as Json;
use warlock_resp::Value;
use warlock_store::limits::DATABASES;
use warlock_support::needs;
use warlock_support::seeds::{number, seeds};
use warlock_tests::{Process, Redis, admin, eventually, text};

use super::Lifecycle;
use super::bystanders::{BUSY_DB, while_writing};
use super::connection::{Connection, words_with};
use super::dump::bytes;
use super::steps::{HOME, Step};

const BACKENDS: [&str; 4] = ["memory", "redis", "disk", "ordered"];

/// A database that the generator does not use.
const SPARE_DB: usize = 8;

/// What applications can read of each key, by the way in which summaries name it.
type Keys = BTreeMap<String, Vec<String>>;

#[test]
fn each_tool_does_all_or_names_what_is_missing() {
    needs!("redis-server");
    for seed in seeds(0..number("WARLOCK_TOOLS_RUNS", 2)) {
        let backend = BACKENDS[usize::try_from(seed % 4).unwrap()];
        println!("back end {backend}, WARLOCK_SEED={seed}");
        let mut run = Tools { life: Lifecycle::start(backend, seed), backend };
        run.backup_and_restore();
        run.draw_state();
        run.undo();
        run.export_and_import();
        run.disturbed_imports();
    }
}

struct Tools {
    life: Lifecycle,
    backend: &'static str,
}

impl Tools {
    /// A killed backup leaves no file, or a whole one.
    fn backup_and_restore(&mut self) {
        self.life.take(Step::BackupAndRestore);
        let file = self.life.deployment.cluster.directory().join("killed");
        let line = format!("backup {}", file.display());
        self.perhaps_interrupt(&line, |_| file.with_extension("partial").exists());
        assert!(!file.exists() || self.run(&format!("verify {}", file.display())).0 == 0);
    }

    /// Writes every kind of state.
    fn draw_state(&mut self) {
        self.life.write_round();
        let kinds = self.life.kinds();
        let mut missing = self.life.lasting();
        missing.retain(|it| !kinds.contains(it) && it != "command part");
        assert!(missing.is_empty(), "not drawn: {missing:?}; see samples.rs");
        let mut node = self.connect(0);
        node.call("CONFIG SET maxmemory-policy noeviction");
        node.pipeline(&[words_with("WARLOCK QUOTA DEL", &[b"quota1:"])]);
    }

    fn undo(&mut self) {
        (BUSY_DB..DATABASES).for_each(|db| drop(self.connect(db).call("FLUSHDB")));
        let mut node = self.connect(SPARE_DB);
        for keys in [600, 500] {
            node.call("FLUSHDB");
            let pairs = String::from_iter((0..keys).map(|it| format!(" spare:{it} {it}")));
            node.call(&format!("MSET{pairs}"));
        }
        for line in ["XADD jobs 1-1 f v", "XADD jobs 2-1 f v", "XGROUP CREATE jobs all 0"] {
            node.call(line);
        }
        node.call("XREADGROUP GROUP all worker STREAMS jobs >");
        node.call("XDEL jobs 1-1");
        let mut expected = self.keys();
        node.call("FLUSHALL");
        // Feeds outlast a flush.
        let feeds = BTreeSet::from_iter(self.keys().into_keys());
        expected.retain(|name, _| !feeds.contains(name));
        let acts: Json = serde_json::from_str(&text(&node.call("WARLOCK AUDIT 1"))).unwrap();
        let slot = &acts[0]["slot"];
        eventually("the flush is listed", || {
            let (_, list) = self.run("undo");
            let own = list["flushes"].as_array().into_iter().flatten().map(|it| &it["slot"]);
            let mut all = own.chain(list["others"].as_array().into_iter().flatten());
            let is_here = self.life.deployment.cluster.node(HOME).status()?["rollback"]["flushes"]
                .as_array()
                .is_some_and(|it| it.iter().any(|it| it["reach"][1].as_u64() >= slot.as_u64()));
            (is_here && all.any(|it| it == slot)).then_some(()).ok_or_else(|| list.to_string())
        });
        let taken = format!("spare:{}", self.life.draw.below(499));
        node.call(&format!("MSET {taken} newer spare:499 499"));

        let settings = self.life.deployment.cluster.node(HOME).settings.display();
        let line = format!("undo {slot} --yes --again --config {settings}");
        let watched = self.life.draw.below(4);
        self.perhaps_interrupt(&line, |run| run.connect(watched).call("DBSIZE"));
        let (code, summary) = self.run_beside_writers(&line);
        let differing = self.differences(&expected);
        let named = ["existing", "session_keys", "pending_deleted"].map(|it| &summary[it]);
        let names = named.iter().flat_map(|it| it["examples"].as_array().unwrap());
        let names = BTreeSet::from_iter(names.map(|it| it.as_str().unwrap().to_owned()));
        let earlier = usize::try_from(summary["left_out_earlier"].as_u64().unwrap()).unwrap();
        assert!(differing.difference(&names).count() <= earlier, "{differing:#?} {summary}");
        assert!(names.is_subset(&differing) && code == 9, "{code} {differing:#?} {summary}");

        let (code, summary) = self.run(&format!("{line} --prefix old: --match spare:*"));
        assert!(code == 0 && summary["unchanged"] == 499, "{code} {summary}");
        assert_eq!(text(&node.call("KEYS old:*")), format!("[old:{taken}]"));
    }

    fn export_and_import(&mut self) {
        self.life.write_round();
        let mut node = self.connect(0);
        node.call("CONFIG SET maxmemory-policy noeviction");
        node.pipeline(&[words_with("WARLOCK QUOTA DEL", &[b"quota2:"])]);
        let mut expected = self.keys();
        let file = self.life.deployment.cluster.directory().join("export.rdb");
        let (code, export) =
            self.run_beside_writers(&format!("export {} --for redis-8.8", file.display()));
        let left_out = export["left_out"].as_array().unwrap();
        let session_keys = left_out.iter().find(|it| it["kind"] == "session_keys");
        assert_eq!(code, 9, "{export}");

        node.call("FLUSHALL");
        let feeds = BTreeSet::from_iter(self.keys().into_keys());
        expected.retain(|name, _| !feeds.contains(name));
        let line = format!("import {} --replace", file.display());
        self.perhaps_interrupt(&line, |run| run.connect(0).call("DBSIZE"));
        eventually("the import is gone", || {
            let clients = text(&node.call("CLIENT LIST"));
            (!clients.contains("warlock-admin:import")).then_some(()).ok_or(clients)
        });
        if self.life.draw.below(2) == 0 {
            node.call("FLUSHALL");
        }
        // The file has keys of the other writers, whose flushes would fail the import.
        let (code, import) = self.run(&line);
        let has_leftovers = import["left_over"] != Json::Array(Vec::new());
        let lost = import["skipped"].as_array().unwrap().iter().filter(|it| it["lost"] == true);
        let count = |it: &Json| usize::try_from(it["count"].as_u64().unwrap()).unwrap();
        let (lost, session_keys) = (lost.map(count).sum::<usize>(), session_keys.map_or(0, count));
        let differing = self.differences(&expected);
        // The import cannot tell the keys that outlast a flush from those of a killed one.
        let whole = if lost == 0 { 0 } else { 9 };
        assert_eq!(code, if has_leftovers { 10 } else { whole }, "{import}");
        // The file has the feeds as streams, which the import cannot write.
        assert!(differing.len() + feeds.len() <= lost + session_keys, "{differing:#?} {import}");
    }

    /// An import is killed, loses its source or meets a flush, and is then run again.
    fn disturbed_imports(&mut self) {
        let mut redis = Redis::start(&self.life.deployment.cluster, &[]);
        let (mut node, line) = (self.connect(SPARE_DB), format!("import {} --replace", redis.url));
        let mut accidents = ["kill", "lost source", "FLUSHDB", "SWAPDB"];
        accidents.rotate_left(self.life.draw.below(4));
        for accident in &accidents[..3] {
            node.call("FLUSHALL");
            redis.run(&format!("SELECT {SPARE_DB}; FLUSHDB; DEBUG POPULATE 20 job"));
            fs::write(self.life.deployment.cluster.directory().join("tool.log"), "").unwrap();
            let mut first = self.start(&format!("{line} --follow"));
            eventually("the import is level", || {
                let (log, keys) = (first.log_text(), text(&node.call("DBSIZE")));
                (keys == "20" && log.contains("\"level\"")).then_some(()).ok_or(log)
            });
            match *accident {
                "kill" => first.signal(Signal::KILL),
                "lost source" => redis.run("CLIENT KILL TYPE replica"),
                name => {
                    let swap = format!("SWAPDB {SPARE_DB} {}", SPARE_DB - 1);
                    let reply = text(&node.call(if name == "SWAPDB" { &swap } else { name }));
                    assert_eq!(reply, "OK");
                    first.signal(Signal::INT);
                }
            }
            eventually("the import is gone", || {
                let clients = text(&node.call("CLIENT LIST"));
                let is_gone = !first.is_running() && !clients.contains("warlock-admin:import");
                is_gone.then_some(()).ok_or(clients)
            });
            assert_ne!(first.finish().code, Some(0), "{accident}");
            (0..self.life.draw.below(3)).for_each(|job| redis.run(&format!("DEL job:{job}")));
            for _ in 0..2 {
                let (code, summary) = self.run(&line);
                let keys = [SPARE_DB, SPARE_DB - 1].map(|db| self.connect(db).call("DBSIZE"));
                let expected = [redis.client.text(&["DBSIZE"]), "0".to_owned()];
                let is_equal = keys.map(|it| text(&it)) == expected;
                assert!(code == 10 || (code == 0 && is_equal), "{accident}: {code} {summary}");
            }
        }
    }

    /// In half of the runs, starts a tool and kills it as soon as `sign` changes.
    fn perhaps_interrupt<T: PartialEq>(&mut self, line: &str, sign: impl Fn(&Self) -> T) {
        if self.life.draw.below(2) == 0 {
            let (before, mut tool) = (sign(self), self.start(line));
            eventually("the tool has begun", || {
                (sign(self) != before || !tool.is_running()).then_some(()).ok_or_else(String::new)
            });
            tool.kill();
        }
    }

    fn run_beside_writers(&mut self, line: &str) -> (i32, Json) {
        let (node, seed) = (self.life.any_node(), self.life.draw.below(1 << 30) as u64);
        while_writing(node, seed, || self.run(line))
    }

    fn connect(&self, db: usize) -> Connection {
        let mut node = Connection::new(self.life.deployment.cluster.node(HOME).client);
        node.select(db);
        node
    }

    fn start(&self, line: &str) -> Process {
        let cluster = &self.life.deployment.cluster;
        let mut command = Command::new(admin());
        command.args(["--json", "--addr", &cluster.node(HOME).client.to_string()]);
        command.args(line.split(' ')).env("WARLOCK_BACKEND_KIND", self.backend);
        let [output, log] = ["summary.json", "tool.log"].map(|it| cluster.directory().join(it));
        let _absent = fs::remove_file(&output);
        Process::start_with_output(&mut command, &output, &log)
    }

    /// The exit status and the summary.
    fn run(&self, line: &str) -> (i32, Json) {
        let finished = self.start(line).finish();
        let output = fs::read(self.life.deployment.cluster.directory().join("summary.json"));
        let summary = serde_json::from_slice(&output.unwrap());
        (finished.code.unwrap(), summary.unwrap_or_else(|_| panic!("{line}: {}", finished.log)))
    }

    /// The expected keys that are absent, or differ.
    fn differences(&self, expected: &Keys) -> BTreeSet<String> {
        let actual = self.keys();
        let differing = expected.iter().filter(|(name, old)| actual.get(*name) != Some(old));
        let show = |(name, old): (&String, _)| {
            println!("{name} was {:.900}", format!("{old:?}"));
            println!("{name} is {:.900}", format!("{:?}", actual.get(name)));
            name.clone()
        };
        differing.map(show).collect()
    }

    fn keys(&self) -> Keys {
        let mut all = Keys::new();
        for db in 0..BUSY_DB {
            let mut node = self.connect(db);
            for key in elements(node.call("KEYS *")).iter().map(bytes) {
                let name =
                    format!("\"{}\" in database {db}", key[..key.len().min(60)].escape_ascii());
                all.entry(name).or_default().extend(contents(&mut node, &key));
            }
        }
        all.values_mut().for_each(|it| it.sort());
        all
    }
}

/// The parts of a key, in any order. Of a deadline, only its presence counts.
fn contents(node: &mut Connection, key: &[u8]) -> Vec<String> {
    let mut ask = |name: &str, rest: &[&[u8]]| {
        node.pipeline(&[words_with(name, &[&[key], rest].concat())]).remove(0)
    };
    let lasting = |ms: &Value| matches!(ms, Value::Integer(0..));
    let (kind, deadline) = (text(&ask("TYPE", &[])), ask("PEXPIRETIME", &[]));
    let mut parts = vec![format!("{kind} {}", lasting(&deadline))];
    match &*kind {
        "string" => parts.push(text(&ask("GET", &[]))),
        "list" => parts.push(text(&ask("LRANGE", &[b"0", b"-1"]))),
        "zset" => parts.push(text(&ask("ZRANGE", &[b"0", b"-1", b"WITHSCORES"]))),
        "set" => parts.extend(elements(ask("SMEMBERS", &[])).iter().map(text)),
        "hash" => {
            let Value::Map(pairs) = ask("HGETALL", &[]) else { panic!("a hash is a map") };
            let fields = Vec::from_iter(pairs.iter().map(|it| bytes(&it.0)));
            let count = fields.len().to_string();
            let rest =
                [b"FIELDS", count.as_bytes()].into_iter().chain(fields.iter().map(Vec::as_slice));
            let deadlines = elements(ask("HPEXPIRETIME", &Vec::from_iter(rest)));
            parts.extend(pairs.iter().enumerate().map(|(place, (field, value))| {
                format!(
                    "{} {} {}",
                    text(field),
                    text(value),
                    deadlines.get(place).is_some_and(lasting)
                )
            }));
        }
        "stream" => {
            parts.push(text(&ask("XRANGE", &[b"-", b"+"])));
            for group in elements(ask("XINFO GROUPS", &[])) {
                let Value::Map(facts) = group else { panic!("a group is a map") };
                parts.push(format!("{:?}", &facts[..4]));
                parts.push(text(&ask("XPENDING", &[&bytes(&facts[0].1)])));
            }
        }
        other => panic!("the test cannot read the type {other}: add it here"),
    }
    parts
}

/// None for an error.
fn elements(reply: Value) -> Vec<Value> {
    if let Value::Array(values) | Value::Set(values) = reply { values } else { Vec::new() }
}
