//! A node under a cap on memory, with large data of every kind and clients that must not suffer.

use std::collections::BTreeMap;
use std::fs;
use std::io::{ErrorKind, Read, Write};
use std::os::unix::net::UnixStream;
use std::path::PathBuf;

use warlock_resp::{Value, encode_request};
use warlock_tests::{Client, Cluster, Node, PATIENCE, eventually, text};

use super::samples::Sample;

/// The least `client.memory_max`.
pub(super) const CLIENT_MEMORY: usize = 64 << 20;

/// Bytes that the process may allocate: its data, and clients that take three times their limit.
pub(super) const MEMORY_CAP: usize = 500_000_000;

/// A TTL that outlasts the test.
const DAY_MS: &str = "86400000";

pub(super) struct Fixture {
    cluster: Cluster,
    /// The kernel buffers little for a Unix socket, so unread replies stay in the node.
    socket: PathBuf,
    /// Holds a lock, and sends the triggers.
    control: Client,
    token: String,
    /// Connections that must stay open.
    bystanders: Vec<Client>,
    /// What each `$name` of a sample stands for.
    values: BTreeMap<&'static str, String>,
}

impl Fixture {
    /// A node with `user_count` users, each of which adds 1.3 kB to `ACL LIST`.
    pub(super) fn start(user_count: usize) -> Self {
        let mut cluster = (Cluster::builder().nodes(1).with_gateway())
            .set("client.memory_max", &CLIENT_MEMORY.to_string())
            .set("client.workers", "1")
            .set("client.request_timeout_ms", "60000")
            .set("backend.memory_max", "'200mb'")
            .set("durability.mode", "'os'")
            .prepare();
        let [socket, users] = ["w.sock", "users.acl"].map(|it| cluster.directory().join(it));
        fs::write(&users, users_file(user_count)).unwrap();
        let node = cluster.node_mut(1);
        node.wrap(vec!["prlimit".into(), "--core=0".into(), format!("--data={MEMORY_CAP}")]);
        let [path, users] = [&socket, &users].map(|it| it.to_str().unwrap());
        node.start_with(&["--client.unix_socket", path, "--security.users_file", users]);
        cluster.await_ready();
        let mut control = connect(cluster.node(1));
        // Reads then wait for a confirmation, and one answer serves all of them at once.
        control.ok(&["CONFIG", "SET", "clock-free-reads", "yes"]);
        let token = control.text(&["LOCK.ACQUIRE", "control", "owner", "PX", DAY_MS]);
        Self { cluster, socket, control, token, bystanders: Vec::new(), values: BTreeMap::new() }
    }

    pub(super) fn with_all_data() -> Self {
        let mut fixture = Self::start(1000);
        let writes = (0..1000).map(|it| format!("SET {} x", padded("written", it, 1000)));
        fixture.values.extend([
            ("$value", noise(3_000_000)),
            ("$name", noise(16_000)),
            ("$writes", Vec::from_iter(writes).join("; ")),
        ]);
        let mut writer = fixture.connect();
        writer.ok(&["AUTH", "reader", "x"]);
        fixture.write_keys(&mut writer);
        fixture.write_scripts(&mut writer);
        fixture.write_locks(&mut writer);
        fixture.write_records(&mut writer);
        fixture.add_bystanders();
        let backup = fixture.control.text(&["WARLOCK", "BACKUP"]);
        let backup: serde_json::Value = serde_json::from_str(&backup).unwrap();
        fixture.values.insert("$backup", backup["slot"].to_string());
        fixture
    }

    /// The bytes that one client gets for a sample, if it reads.
    pub(super) fn reply_to(&mut self, sample: &Sample) -> Vec<u8> {
        let (mut reader, mut reply) = (self.open_readers(1).remove(0), Vec::new());
        reader.write_all(&self.encode(&sample.requests)).unwrap();
        self.trigger(sample);
        // The command may have closed the connection.
        _ = reader.write_all(b"QUIT\r\n");
        if let Err(error) = reader.read_to_end(&mut reply) {
            assert_eq!(error.kind(), ErrorKind::ConnectionReset, "{}", sample.requests);
        }
        reply
    }

    /// Makes the requests of `count` clients reach the node at once. The clients have not read
    /// anything.
    pub(super) fn ask_at_once(&mut self, sample: &Sample, count: usize) -> Vec<UnixStream> {
        let (mut readers, requests) = (self.open_readers(count), self.encode(&sample.requests));
        self.cluster.node_mut(1).pause();
        readers.iter_mut().for_each(|it| it.write_all(&requests).unwrap());
        self.cluster.node_mut(1).resume();
        self.trigger(sample);
        self.check_lock();
        readers
    }

    /// Closes the readers, and checks that all other clients are still connected.
    pub(super) fn dismiss(&mut self, readers: Vec<UnixStream>) {
        // Otherwise the node would still execute the writes that it has postponed.
        self.control.ok(&["CLIENT", "KILL", "USER", "reader"]);
        drop(readers);
        let expected = format!("connected_clients:{}\r", 1 + self.bystanders.len());
        eventually("only the readers are closed", || {
            let info = self.control.text(&["INFO", "clients"]);
            if info.contains(&expected) { Ok(()) } else { Err(info) }
        });
    }

    /// Renews and checks the lock. Each round through the log follows what was sent before it: the
    /// requests of the readers, their confirmations, and their replies.
    pub(super) fn check_lock(&mut self) {
        for _ in 0..3 {
            self.control.ok(&["LOCK.EXTEND", "control", &self.token, DAY_MS]);
            self.control.ok(&["LOCK.GUARD", "control", &self.token, "EXISTS", "string"]);
        }
    }

    pub(super) fn connect(&self) -> Client {
        connect(self.node())
    }

    pub(super) fn node(&self) -> &Node {
        self.cluster.node(1)
    }

    fn trigger(&mut self, sample: &Sample) {
        if sample.trigger.is_empty() {
            return;
        }
        self.check_lock();
        let requests = self.values.get(sample.trigger).map_or(sample.trigger, String::as_str);
        let requests = self.parse(requests);
        run(&mut self.control, &requests);
        self.check_lock();
    }

    fn open_readers(&self, count: usize) -> Vec<UnixStream> {
        let open = |_| {
            let mut stream = UnixStream::connect(&self.socket).unwrap();
            stream.set_read_timeout(Some(PATIENCE)).unwrap();
            stream.write_all(b"AUTH reader x\r\n").unwrap();
            stream
        };
        let mut readers = Vec::from_iter((0..count).map(open));
        for reader in &mut readers {
            let mut reply = [0; 5];
            reader.read_exact(&mut reply).unwrap();
            assert_eq!(&reply, b"+OK\r\n");
        }
        readers
    }

    fn parse(&self, requests: &str) -> Vec<Vec<String>> {
        let expand = |word: &str| match word.split_once('^') {
            Some((word, count)) => vec![word.to_owned(); count.parse().unwrap()],
            None => vec![self.values.get(word).map_or(word, String::as_str).to_owned()],
        };
        requests.split("; ").map(|request| request.split(' ').flat_map(expand).collect()).collect()
    }

    fn encode(&self, requests: &str) -> Vec<u8> {
        let mut bytes = Vec::new();
        for words in self.parse(requests) {
            encode_request(words.iter().map(String::as_bytes), &mut bytes);
        }
        bytes
    }

    /// Sends the requests that `each` makes of the numbers below `count`.
    fn repeat(&self, client: &mut Client, count: usize, each: impl Fn(usize) -> String) {
        run(client, &Vec::from_iter((0..count).flat_map(|it| self.parse(&each(it)))));
    }

    fn write_keys(&self, client: &mut Client) {
        let requests = "SET string $value; SETRANGE megabyte 999999 x; RPUSH list $value; \
                        RPUSH ones 1^200000; SADD set $value; COPY set shared; SHARED.TAG shared; \
                        HSET hash 1 $value; ZADD sorted 1 $value; GEOADD places 0 0 $value 0 0 1; \
                        XADD stream 1-1 field $value; XGROUP CREATE stream group 0; \
                        XREADGROUP GROUP group consumer STREAMS stream >; \
                        XGROUP CREATE groups group 0 MKSTREAM; ETCD.TXN PUT etcd $value; \
                        ETCD.LEASE GRANT 1 86400; SELECT 2; SET $value x; SELECT 1";
        run(client, &self.parse(requests));
        // So many that they are listed in several steps.
        self.repeat(client, 6000, |it| format!("SET {} x", padded("k", it, 500)));
        client.ok(&["SELECT", "0"]);
        self.repeat(client, 6000, |it| format!("HSET fields {} x", padded("f", it, 500)));
        self.repeat(client, 1000, |it| {
            let name = padded("n", it, 1000);
            format!(
                "XGROUP CREATE groups {name} $; XADD groups * field x; \
                 XREADGROUP GROUP group {name} STREAMS groups >; ETCD.TXN PUT {name} x LEASE 1"
            )
        });
        self.repeat(client, 100, |it| {
            let [feed, prefix] = ["feed", "prefix"].map(|name| padded(name, it, 1000));
            format!("FEED.CREATE {feed} PREFIX {prefix}; WARLOCK QUOTA SET {prefix} 1000000")
        });
    }

    fn write_scripts(&mut self, client: &mut Client) {
        let (read, comment) = ("return redis.call('get', KEYS[1])", noise(900_000));
        let script = client.text(&["SCRIPT", "LOAD", &format!("{read} --{comment}")]);
        self.values.insert("$script", script);
        for number in 0..2 {
            let library = format!(
                "#!lua name=library{number}\nredis.register_function{{function_name='get{number}', \
                 callback=function(KEYS) {read} end, flags={{'no-writes'}}}} --{comment}"
            );
            client.ok(&["FUNCTION", "LOAD", &library]);
        }
    }

    fn write_locks(&mut self, client: &mut Client) {
        let [ended, session] = [(); 2].map(|()| client.text(&["SESSION.OPEN", DAY_MS]));
        self.repeat(client, 2000, |it| {
            let [lost, held] = ["lost", "held"].map(|name| padded(name, it, 1000));
            let owner = padded("owner", it, 250);
            format!(
                "LOCK.ACQUIRE {lost} {owner} SESSION {ended}; \
                 LOCK.ACQUIRE {held} {owner} SESSION {session}; \
                 LOCK.ACQUIRE crowded {owner} PX {DAY_MS} SHARED; \
                 SESSION.OPEN {DAY_MS} NAME {owner}"
            )
        });
        client.ok(&["SESSION.CLOSE", &ended]);
        let token = client.text(&["LOCK.ACQUIRE", "guard", "owner", "PX", DAY_MS]);
        let calls = client.text(&["SESSION.OPEN", DAY_MS]);
        let section = client.text(&["LOCK.ACQUIRE", "section", "owner", "SESSION", &calls]);
        self.values.extend([("$session", session), ("$token", token)]);
        self.values.extend([("$calls", calls), ("$section", section)]);
    }

    /// Fills the slow log, the audit trail, the log of denials and the usage of users.
    fn write_records(&self, client: &mut Client) {
        let config =
            "CONFIG SET slowlog-log-slower-than 0 slowlog-max-len 1000 acllog-max-len 1000";
        run(client, &self.parse(config));
        self.repeat(client, 1000, |it| format!("EXISTS {}^31", padded("slow", it, 128)));
        client.ok(&["CONFIG", "SET", "slowlog-log-slower-than", "-1"]);
        self.repeat(client, 1000, |it| format!("WARLOCK AUDIT NOTE {}", padded("note", it, 1000)));
        self.repeat(client, 300, |it| {
            format!("AUTH {} x; SESSION.OPEN {DAY_MS}", padded("user", it, 250))
        });
        let denied = (0..1000).map(|it| vec!["GET".to_owned(), padded("denied", it, 1000)]);
        client.pipeline(&Vec::from_iter(denied)).unwrap();
    }

    /// Clients with long names, of which two listen on many channels.
    fn add_bystanders(&mut self) {
        for number in 0..100 {
            let mut client = self.connect();
            client.ok(&["CLIENT", "SETNAME", &padded("client", number, 250)]);
            if let Some(command) = ["SUBSCRIBE", "SSUBSCRIBE"].get(number) {
                self.repeat(&mut client, 70, |it| format!("{command} {}", padded("c", it, 16_000)));
            }
            self.bystanders.push(client);
        }
    }
}

fn connect(node: &Node) -> Client {
    let mut client = node.connect();
    client.set_timeout(PATIENCE);
    client
}

/// Sends requests that must succeed.
fn run(client: &mut Client, requests: &[Vec<String>]) {
    for part in requests.chunks(100) {
        for (reply, words) in client.pipeline(part).unwrap().iter().zip(part) {
            assert!(!matches!(reply, Value::Error(_)), "{:.80}: {}", words.join(" "), text(reply));
        }
    }
}

fn users_file(user_count: usize) -> String {
    let patterns = |count| String::from_iter((0..count).map(|it| padded(" ~", it, 1000)));
    let mut lines = ["default", "reader"].map(|it| format!("{it} ~* &*")).to_vec();
    lines.push(format!("large{}", patterns(60)));
    lines.extend((0..user_count).map(|it| padded("user", it, 250) + &patterns(1)));
    String::from_iter(lines.iter().map(|line| format!("user {line} on nopass +@all\n")))
}

fn padded(prefix: &str, number: usize, length: usize) -> String {
    let start = format!("{prefix}:{number}:");
    let padding = "x".repeat(length - start.len());
    start + &padding
}

/// Letters that `DUMP` cannot compress.
fn noise(length: usize) -> String {
    let next = |it: &u32| Some(it.wrapping_mul(1_664_525).wrapping_add(1_013_904_223));
    let letter = |it: u32| char::from(b'a' + it.to_be_bytes()[0] % 26);
    std::iter::successors(Some(1), next).take(length).map(letter).collect()
}
