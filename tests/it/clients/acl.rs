//! Random ACL rules, given to a cluster and to Redis or Valkey.
//!
//! Each rule is set on one node and shown on the next, without a pause.
//! `WARLOCK_COMPARED` sets the number of `ACL SETUSER` calls, and `WARLOCK_SEED` their seed.

use std::fs;

use warlock_node::client::command_table;
use warlock_store::CommandSpec;
use warlock_store::access::CATEGORIES;
use warlock_store::conformance::Draw;
use warlock_support::needs;
use warlock_support::redis::oracle;
use warlock_support::seeds::{number, seed};
use warlock_tests::{Client, Cluster, Redis, text};

/// Commands that are tried after each change.
const TRIALS: usize = 100;

#[rustfmt::skip]
const FLAGS: &[&str] = &[
    "on", "OFF", "nopass", "resetpass", ">one", ">two", "<one", "reset", "clearselectors",
    "sanitize-payload", "skip-sanitize-payload", "",
    "#3fc4ccfe745870e2c0d99f71f30ff0656c8dedd41cc1d7d3d376b0dbe685e2f3",
    "!3fc4ccfe745870e2c0d99f71f30ff0656c8dedd41cc1d7d3d376b0dbe685e2f3",
];

#[rustfmt::skip]
const PERMISSIONS: &[&str] = &[
    "allkeys", "resetkeys", "resetkeys", "allchannels", "resetchannels", "&a*", "&?", "&*b*",
    "allcommands", "+@all", "+@all", "+@all", "-@all", "+select|1", "-migrate", "+cluster|meet",
];

const PATTERNS: &[&str] = &["s*", "*0", "*[12]", "list?", "h*h*", "[^s]*", "string1", "?*"];

const DATABASES: &[&str] = &["db=0", "db=1,0", "db=2,1", "alldbs", "resetdbs"];

#[rustfmt::skip]
const WRONG: &[&str] = &[
    "what", "+nosuch", "-@nosuch", "+config|nosuch", "-select|1", "+config|get|x", "+select|",
    "(%X~a)", "(%~a)", "#abc", "(on)", "(+nosuch)",
];

#[test]
fn random_rules_are_shown_and_judged_as_by_redis() {
    needs!(oracle());
    let mut cluster = Cluster::builder().prepare();
    let file = cluster.directory().join("users.acl");
    fs::write(&file, "").unwrap();
    let path = file.to_str().unwrap();
    let redis = Redis::oracle(&cluster, &["--aclfile", path]);
    cluster.nodes.iter_mut().for_each(|node| node.start_with(&["--security.users_file", path]));
    cluster.await_ready();
    let mut oracle = Oracle::new(redis, Draw(seed(1)));
    let mut nodes: Vec<Client> = cluster.nodes.iter().map(|node| node.connect()).collect();
    let master = cluster.master();
    let mut master = cluster.node(master).connect();
    for _ in 0..number("WARLOCK_COMPARED", 100) {
        let user = oracle.draw.one(&["ann", "bob", "cy", "di", "ed"]);
        oracle.compare_change(&mut nodes[0], user);
        nodes.rotate_left(1);
        let line = oracle.compare_descriptions(&mut nodes[0], user);
        oracle.compare_verdicts(&mut master, user, &line);
    }
    assert!(oracle.differences.is_empty(), "\n{}", oracle.differences.join("\n"));
    assert!(oracle.verdicts.iter().all(|count| *count > 0), "{:?}", oracle.verdicts);

    // Each side loads the file that the other has saved.
    oracle.redis.run("ACL SAVE");
    nodes[0].ok(&["ACL", "DELUSER", "ann", "bob", "cy"]);
    nodes[0].ok(&["ACL", "LOAD"]);
    let line = oracle.compare_descriptions(&mut nodes[1], "ann");
    oracle.compare_verdicts(&mut nodes[1], "ann", &line);
    nodes[2].ok(&["ACL", "SAVE"]);
    oracle.redis.run("ACL DELUSER ann bob cy; ACL LOAD");
    let line = oracle.compare_descriptions(&mut nodes[1], "bob");
    oracle.compare_verdicts(&mut nodes[1], "bob", &line);
    assert!(oracle.differences.is_empty(), "\n{}", oracle.differences.join("\n"));
}

struct Oracle {
    redis: Redis,
    draw: Draw,
    is_valkey: bool,
    /// The commands that both have.
    specs: Vec<&'static CommandSpec>,
    differences: Vec<String>,
    /// How often a command was allowed, and how often it, a key and a channel were denied.
    verdicts: [usize; 4],
}

impl Oracle {
    fn new(mut redis: Redis, draw: Draw) -> Self {
        let is_valkey = redis.client.text(&["INFO", "server"]).contains("valkey_v");
        let mut specs: Vec<_> = command_table().iter().collect();
        // The servers differ from each other in the categories or key flags of these.
        let disputed = ["hgetex", "lolwut", "wait", "waitaof"];
        specs.retain(|it| {
            !disputed.contains(&it.name)
                && redis.client.text(&["COMMAND", "INFO", it.name]) != "[nil]"
        });
        Self { redis, draw, is_valkey, specs, differences: Vec::new(), verdicts: [0; 4] }
    }

    fn compare_change(&mut self, node: &mut Client, user: &str) {
        let mut rules = vec!["ACL".to_owned(), "SETUSER".to_owned(), user.to_owned()];
        // Warlock finds a wrong rule before an earlier one that does not suit the user.
        rules.extend((self.draw.below(8) == 0).then(|| self.draw.one(WRONG).to_owned()));
        for _ in 0..self.draw.below(8) {
            let more = self.rule();
            rules.extend(more);
        }
        let words: Vec<&str> = rules.iter().map(String::as_str).collect();
        let ask = |client: &mut Client| text(&client.call(&words).unwrap());
        let (own, expected) = (ask(node), ask(&mut self.redis.client));
        // Warlock does not repeat a password or a hash.
        let is_same =
            own.split_once("...").map_or(own == expected, |(_, end)| expected.ends_with(end));
        assert!(is_same, "{rules:?}\nWarlock: {own}\nRedis:   {expected}");
    }

    fn rule(&mut self) -> Vec<String> {
        match self.draw.below(10) {
            0 | 1 => vec![self.draw.one(FLAGS).to_owned()],
            2 => {
                let rules: Vec<_> = (0..self.draw.below(5)).map(|_| self.permission()).collect();
                let selector = format!("({})", rules.join(" "));
                match self.draw.below(2) {
                    0 => vec![selector],
                    _ => selector.split(' ').map(str::to_owned).collect(),
                }
            }
            _ => vec![self.permission()],
        }
    }

    fn permission(&mut self) -> String {
        let draw = &mut self.draw;
        let sign = draw.one(&["+", "+", "-"]);
        match draw.below(9) {
            0 | 1 => format!("{}~{}", draw.one(&["", "%R", "%w", "%RW"]), draw.one(PATTERNS)),
            2 | 3 => format!("{sign}@{}", draw.one(&CATEGORIES[..CATEGORIES.len() - 2])),
            4 => format!("{sign}{}", draw.one(&self.specs).name),
            5 => {
                let names = ["config", "CONFIG|get", "client", "client|id", "xinfo|stream"];
                format!("{sign}{}", draw.one(&names))
            }
            6 if self.is_valkey => draw.one(DATABASES).to_owned(),
            _ => draw.one(PERMISSIONS).to_owned(),
        }
    }

    /// Returns the rules of `user`.
    fn compare_descriptions(&mut self, node: &mut Client, user: &str) -> String {
        for words in [&["ACL", "USERS"][..], &["ACL", "LIST"], &["ACL", "GETUSER", user]] {
            let (own, expected) = (node.text(words), self.redis.client.text(words));
            assert_eq!(Self::comparable(&own), Self::comparable(&expected), "{words:?}");
        }
        node.text(&["ACL", "GETUSER", user])
    }

    /// A description without the words in which the servers are known to differ.
    fn comparable(description: &str) -> String {
        let description = description.replace(" databases alldbs", "").replace(" alldbs", "");
        // The `default` of a new cluster has no flag for payloads.
        let description =
            description.replace("default on nopass sanitize-payload", "default on nopass");
        let words = description.split([' ', '[', ']', '(', ')']).filter(|word| !word.is_empty());
        words.collect::<Vec<_>>().join(" ")
    }

    fn compare_verdicts(&mut self, node: &mut Client, user: &str, rules: &str) {
        let trials: Vec<Vec<String>> = (0..TRIALS).map(|_| self.trial(user)).collect();
        let own = node.pipeline(&trials).unwrap();
        let expected = self.redis.client.pipeline(&trials).unwrap();
        for ((trial, own), expected) in trials.iter().zip(own).zip(expected) {
            let own = text(&own);
            let expected = text(&expected);
            let kinds = ["OK", "' command", "' key", "' channel"];
            if let Some(kind) = kinds.iter().position(|end| own == expected && own.ends_with(end)) {
                self.verdicts[kind] += 1;
            }
            if own != expected && !self.may_differ(trial, &own, &expected) {
                let trial = trial.join(" ");
                self.differences.push(format!("{rules}\n  {trial}\n  {own}\n  {expected}"));
            }
        }
        self.differences.truncate(10);
    }

    fn trial(&mut self, user: &str) -> Vec<String> {
        let command = self.draw.command(&self.specs).into_iter();
        let command = command.map(|word| String::from_utf8_lossy(&word).replace('\0', "0"));
        ["ACL", "DRYRUN", user].map(str::to_owned).into_iter().chain(command).collect()
    }

    /// Where both know a command, Warlock may only be the stricter one.
    fn may_differ(&mut self, trial: &[String], own: &str, expected: &str) -> bool {
        let name = trial[3].as_str();
        let needs_all_keys = [
            "flushall", "flushdb", "monitor", "psync", "slowlog", "sort", "sort_ro", "swapdb",
            "sync",
        ];
        let mut keys = vec!["COMMAND", "GETKEYS"];
        keys.extend(trial[3..].iter().map(String::as_str));
        let keys = text(&self.redis.client.call(&keys).unwrap());
        let is_malformed = keys == "[]" || keys.contains("Invalid arguments");
        // Valkey checks fewer databases for these, such as only the target of `MOVE`.
        let has_databases =
            ["copy", "monitor", "move", "psync", "slowlog", "swapdb", "sync"].contains(&name);
        let both = [own, expected];
        (expected.starts_with("-ERR Command") && expected.ends_with("not found"))
            || both.iter().any(|it| it.starts_with("-ERR wrong number of arguments"))
            || (own.ends_with("'*' key") && needs_all_keys.contains(&name))
            || (own.ends_with("' key") && is_malformed)
            || (self.is_valkey && has_databases && own != "OK")
            || (both.iter().any(|it| it.contains("database")) && !both.contains(&"OK"))
    }
}
