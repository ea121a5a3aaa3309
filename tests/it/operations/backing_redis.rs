//! Nodes of the kind `redis`, and what the world does to their side servers.

use std::collections::BTreeSet;
use std::fs;
use std::net::SocketAddr;

use rustix::process::Signal;
use warlock_support::{needs, redis};
use warlock_tests::{Client, Cluster, Process, Redis, Traffic, done, eventually, text};

const MODULE: &str = "/usr/lib/redis/modules/redisearch.so";

/// A cluster whose side servers the test runs, one beside each node.
struct Rig {
    cluster: Cluster,
    servers: Vec<Process>,
}

impl Rig {
    fn start(flags: &[&str]) -> Self {
        let cluster = Cluster::builder().set("backend.kind", "\"redis\"");
        let cluster = cluster.set("wal.segment_bytes", "1048576");
        let cluster = cluster.set("wal.snapshot_after_bytes", "2097152").prepare();
        let mut rig = Self { cluster, servers: Vec::new() };
        for id in 1..=3 {
            // The node waits for it.
            rig.start_node(id);
            rig.servers.push(rig.start_server(id, flags));
        }
        rig.cluster.await_ready();
        rig
    }

    fn address(&self, id: u16) -> SocketAddr {
        SocketAddr::new(self.cluster.node(id).client.ip(), 7650 + id)
    }

    fn start_node(&mut self, id: u16) {
        let address = self.address(id).to_string();
        self.cluster.node_mut(id).start_with(&["--backend.address", &address]);
    }

    fn start_server(&self, id: u16, flags: &[&str]) -> Process {
        let (address, directory) =
            (self.address(id), self.cluster.directory().join(format!("s{id}")));
        fs::create_dir_all(&directory).expect("the directory can be made");
        let mut command = redis::command("redis-server", address, &directory).expect("a command");
        command.args(["--databases", "17"]).args(flags);
        Process::start(&mut command, &directory.join("log"))
    }

    fn server(&mut self, id: u16) -> &mut Process {
        &mut self.servers[usize::from(id) - 1]
    }

    fn visit(&self, id: u16) -> Client {
        let connect = || Client::connect(self.address(id)).map_err(|error| error.to_string());
        eventually("the side server listens", connect)
    }

    /// Waits until the nodes agree, and their side servers too: on a digest of all that they hold.
    fn await_agreement(&mut self) {
        self.cluster.await_ready();
        // Each notes the last slot that has changed it.
        eventually("a write", || self.cluster.node(1).connect().fate(&["INCR", "agreed"]).done());
        self.cluster.await_agreement();
        eventually("the side servers hold the same", || {
            let digests = [1, 2, 3].map(|id| self.visit(id).fate(&["DEBUG", "DIGEST"]).done());
            let is_same = digests.iter().all(|it| it.is_ok() && *it == digests[0]);
            is_same.then_some(()).ok_or_else(|| format!("{digests:?}"))
        });
    }

    fn refills(&self, id: u16) -> usize {
        self.cluster.node(id).log_text().matches("restarting to refill it").count()
    }
}

fn expect(client: &mut Client, transcript: &[(&str, &str)]) {
    for (line, expected) in transcript {
        let reply =
            text(&client.call(&line.split(' ').collect::<Vec<_>>()).expect("the node lives"));
        assert!(reply.starts_with(expected), "{line}: {reply}");
    }
}

#[test]
fn whatever_is_done_to_a_side_server_is_noticed_and_loses_nothing() {
    needs!("redis-server");
    let mut rig = Rig::start(&[]);
    let mut client = rig.cluster.node(1).connect();
    expect(&mut client, &[("SET lock mine PX 3600000", "OK"), ("WARLOCK SNAPSHOT", "")]);
    let traffic = Traffic::start(2, &rig.cluster.addresses());
    let deeds = ["SET lock stolen", "FLUSHALL", "SWAPDB 0 1", "CONFIG SET maxmemory 1gb", "kill"];
    for (round, deed) in deeds.into_iter().enumerate() {
        let id = if round % 2 == 0 { rig.cluster.master() } else { rig.cluster.follower() };
        traffic.await_acknowledged(100);
        let before = rig.refills(id);
        if deed == "kill" {
            rig.server(id).signal(Signal::KILL);
            eventually("it is gone", || {
                (!rig.server(id).is_running()).then_some(()).ok_or_else(String::new)
            });
            *rig.server(id) = rig.start_server(id, &[]);
        } else {
            rig.visit(id).ok(&deed.split(' ').collect::<Vec<_>>());
        }
        let read = || {
            rig.cluster
                .node(id)
                .try_connect()
                .map_err(|it| it.to_string())?
                .fate(&["GET", "lock"])
                .done()
        };
        assert_eq!(text(&eventually("the node answers", read)), "mine", "{deed}");
        eventually(deed, || (rig.refills(id) > before).then_some(()).ok_or_else(String::new));
        rig.cluster.await_ready();
    }
    traffic.stop().check(&mut rig.cluster.clients());
    rig.await_agreement();
}

#[test]
fn a_node_has_recovered_only_when_its_side_server_is_filled() {
    needs!("redis-server");
    let mut cluster = Cluster::builder().set("backend.kind", "\"redis\"").start();
    let mut client = cluster.node(1).connect();
    (0..300).for_each(|_| _ = client.ok(&["INCR", "n"]));
    cluster.await_agreement();
    cluster.node_mut(1).terminate();
    cluster.node_mut(1).start();
    cluster.node(1).await_log("recovered from disk applied=s");
    let log = cluster.node(1).log_text();
    let (_, rest) = log.split_once("recovered from disk applied=s").unwrap();
    assert!(rest.lines().next().unwrap().parse::<u64>().unwrap() >= 300, "{log}");
}

#[test]
fn a_master_whose_side_server_is_paused_gives_way() {
    needs!("redis-server");
    let mut rig = Rig::start(&[]);
    let master = rig.cluster.master();
    let mut reader = rig.cluster.node(master).connect();
    reader.ok(&["SET", "key", "old"]);
    rig.server(master).signal(Signal::STOP);
    let other = rig.cluster.others(master)[0];
    eventually("the others go on", || {
        rig.cluster.node(other).connect().fate(&["SET", "key", "new"]).done()
    });
    reader.send(&["GET", "key"]).unwrap();
    rig.cluster.node(master).await_log("the backing Redis does not answer");
    rig.server(master).signal(Signal::CONT);
    assert_ne!(text(&reader.receive().unwrap()), "old");
    rig.await_agreement();
    assert_eq!(rig.refills(master), 0);
}

#[test]
fn an_idle_follower_whose_side_server_is_paused_is_not_ready() {
    needs!("redis-server");
    let mut rig = Rig::start(&[]);
    let follower = rig.cluster.follower();
    for (signal, is_stopped) in [(Signal::STOP, true), (Signal::CONT, false)] {
        rig.server(follower).signal(signal);
        eventually("its status tells", || {
            let unready = rig.cluster.node(follower).status()?["unready"].to_string();
            let is_told = unready.contains("its side server is stopped");
            (is_told == is_stopped).then_some(()).ok_or(unready)
        });
    }
}

#[test]
fn a_cursor_is_refused_by_every_side_server_but_its_own() {
    needs!("redis-server");
    let mut cluster = Cluster::builder().set("backend.kind", "\"redis\"").start();
    let [mut own, mut other] = [1, 2].map(|id| cluster.node(id).connect());
    let fills = [("MSET", "# v"), ("HSET H", "# v"), ("SADD S", "#"), ("ZADD Z", "1 #")];
    for (command, each) in fills {
        let elements = (1..=600).map(|number| each.replace('#', &format!("m{number}")));
        let line = format!("{command} {}", Vec::from_iter(elements).join(" "));
        own.ok(&Vec::from_iter(line.split(' ')));
    }
    let mut stale = Vec::new();
    for scan in ["SCAN", "HSCAN H", "SSCAN S", "ZSCAN Z"] {
        let (mut cursor, mut seen) = ("0".to_owned(), BTreeSet::new());
        loop {
            let line = format!("{scan} {cursor} COUNT 100");
            let page = own.text(&line.split(' ').collect::<Vec<_>>());
            let mut words = page.split(['[', ']', ' ']).filter(|word| !word.is_empty());
            cursor = words.next().unwrap().to_owned();
            seen.extend(words.filter(|word| word.starts_with('m')).map(str::to_owned));
            if cursor == "0" {
                break;
            }
            stale.push(format!("{scan} {cursor}"));
        }
        assert_eq!(seen.len(), 600, "{scan}");
    }
    let refused: Vec<_> = stale.iter().map(|it| (it.as_str(), "-ERR invalid cursor")).collect();
    assert!(refused.len() >= 4);
    expect(&mut other, &refused);
    cluster.node_mut(1).kill();
    cluster.node_mut(1).start();
    cluster.await_ready();
    expect(&mut cluster.node(1).connect(), &refused);
}

#[test]
fn a_module_is_replicated_and_comes_to_a_node_that_was_down() {
    needs!("redis-server", std::path::PathBuf::from(MODULE));
    let mut rig = Rig::start(&["--loadmodule", MODULE]);
    let (away, master) = (rig.cluster.follower(), rig.cluster.master());
    rig.cluster.node_mut(away).kill();
    let mut client = rig.cluster.node(master).connect();
    assert!(client.text(&["INFO"]).contains("warlock_backend:redis+ft\r\n"));
    expect(&mut client, &[("MODULE LIST", "[[name ft ver ")]);
    let made = [
        ("FT.CREATE books SCHEMA title TEXT", "-ERR the back end redis refuses 'ft.create'"),
        ("CONFIG SET module-commands FT.CREATE,FT.ADD", "OK"),
        ("FT.CREATE books SCHEMA title TEXT", "OK"),
        ("FT.ADD books b1 1 FIELDS title paxos", "OK"),
    ];
    expect(&mut client, &made);
    // Far more log than the others keep for it.
    let commands = vec![vec!["SET".to_owned(), "k".to_owned(), "v".repeat(32 * 1024)]; 32];
    (0..200).for_each(|_| drop(client.pipeline(&commands).unwrap()));
    expect(&mut client, &[("FT.ADD books b2 0.5 FIELDS title paxos", "OK")]);
    rig.start_node(away);
    rig.cluster.await_ready();
    for id in 1..=3 {
        expect(
            &mut rig.cluster.node(id).connect(),
            &[("FT.SEARCH books paxos NOCONTENT", "[2 b1 b2]")],
        );
    }
    assert!(rig.cluster.node(away).metric("warlock_snapshot_received_bytes_total").unwrap() > 0.0);
    // One without the module must not take part, with its data or without.
    rig.cluster.node(away).connect().ok(&["SAVE"]);
    rig.cluster.node_mut(away).kill();
    let unfit = rig.cluster.node_mut(away).start_and_fail();
    for said in ["cannot load a snapshot that Redis ", "Give it the version and the modules"] {
        assert!(unfit.log.contains(said), "{}", unfit.log);
    }
    rig.cluster.node(away).become_newcomer(4, &rig.cluster.node(master).peer.to_string());
    rig.cluster.node_mut(away).start();
    rig.cluster.node(away).await_log("all nodes use redis, with the same modules, or none does");
}

#[test]
fn clients_wait_watch_and_lock_as_with_any_back_end() {
    needs!("redis-server");
    let cluster = Cluster::builder().set("backend.kind", "\"redis\"").start();
    let [mut first, mut second, mut other] = [1, 2, 3].map(|id| cluster.node(id).connect());
    let await_parked = |count: usize| {
        eventually("they wait", || {
            let info = |id| cluster.node(id).connect().text(&["INFO", "clients"]);
            let parked = [1, 2].map(|id| usize::from(info(id).contains("\nblocked_clients:1")));
            (parked[0] + parked[1] == count).then_some(()).ok_or_else(|| info(1))
        });
    };
    first.send(&["BLPOP", "other", "jobs", "0"]).unwrap();
    await_parked(1);
    second.send(&["XREAD", "BLOCK", "0", "STREAMS", "events", "$"]).unwrap();
    await_parked(2);
    let lines =
        ["RPUSH jobs a", "LLEN jobs", "XADD events 9000000000000-5 f v", "XADD events * f w"];
    // Only the node of the waiter hands the element over in the same step.
    let mut pusher = cluster.node(1).connect();
    let replies = pusher.pipeline(&lines.map(|it| it.split(' ').map(str::to_owned).collect()));
    let replies: Vec<String> = replies.unwrap().iter().map(text).collect();
    assert_eq!(replies, ["1", "0", "9000000000000-5", "9000000000000-6"]);
    assert_eq!(text(&first.receive().unwrap()), "[jobs a]");
    assert_eq!(text(&second.receive().unwrap()), "[[events [[9000000000000-5 [f v]]]]]");
    expect(&mut first, &[("BLPOP jobs 0.01", "nil"), ("SET lock me", "OK"), ("WATCH lock", "OK")]);
    expect(&mut other, &[("SET lock you NX", "nil")]);
    expect(
        &mut first,
        &[("MULTI", "OK"), ("INCR n", "QUEUED"), ("EXEC", "[1]"), ("WATCH n", "OK")],
    );
    expect(&mut other, &[("INCR n", "2")]);
    expect(&mut first, &[("MULTI", "OK"), ("INCR n", "QUEUED"), ("EXEC", "nil")]);
    let token = first.text(&["LOCK.ACQUIRE", "job", "me", "PX", "60000"]);
    expect(
        &mut second,
        &[
            (&format!("LOCK.GUARD job {token} INCR n"), "3"),
            ("LOCK.GUARD job 1 INCR n", "-FENCED"),
            ("SPOP set", "-ERR the back end redis refuses 'spop'"),
            ("KEY.PREFIX a", "-ERR the back end redis refuses 'key.prefix'"),
            ("HELLO 3", "{"),
            ("HSET hash f v", "1"),
            ("HGETALL hash", "{f=v}"),
            ("PEXPIRE hash 1", "1"),
        ],
    );
    eventually("it expires", || {
        (other.text(&["EXISTS", "hash"]) == "0").then_some(()).ok_or_else(String::new)
    });
}

#[test]
fn a_node_empties_no_server_of_others_and_changes_to_no_other_kind() {
    needs!("redis-server");
    let mut cluster = Cluster::builder().set("backend.kind", "\"redis\"").prepare();
    let mut redis = Redis::start(&cluster, &["--databases", "17"]);
    redis.run("SET precious data");
    let flags = ["--backend.address", &redis.address.to_string()];
    let refused = cluster.node(1).run_another(&flags);
    assert!(refused.log.contains("it has keys, which the node would remove"), "{}", refused.log);
    assert_eq!(redis.client.text(&["GETDEL", "precious"]), "data");
    cluster.node_mut(1).start_with(&flags);
    cluster.node(1).await_log("started");
    let shared = cluster.node(2).run_another(&flags);
    assert!(shared.log.contains("each needs one of its own"), "{}", shared.log);
    let absent = cluster.node(2).run_another(&["--backend.program", "no-such-server"]);
    assert!(absent.log.contains("apt install redis-server"), "{}", absent.log);
    cluster.node_mut(1).kill();
    let moved = cluster.node(1).run_another(&["--backend", "memory"]);
    assert!(moved.log.contains("All nodes use redis or none"), "{}", moved.log);
}

#[test]
fn a_backup_and_the_last_node_begin_a_cluster_anew() {
    needs!("redis-server");
    let mut cluster = Cluster::builder().set("backend.kind", "\"redis\"").start();
    let path = cluster.directory().join("backup");
    let file = path.to_str().unwrap();
    cluster.node(1).connect().ok(&["SET", "key", "saved", "EX", "3600"]);
    done(cluster.node(1), &["backup", file]);
    cluster.node(1).connect().ok(&["APPEND", "key", "+logged"]);
    cluster.await_agreement();
    for (words, value) in [(["recover", "--yes"], "saved+logged"), (["restore", file], "saved")] {
        cluster.nodes.iter_mut().for_each(|node| _ = node.is_live().then(|| node.kill()));
        if words[0] == "restore" {
            fs::remove_dir_all(&cluster.node(1).data).unwrap();
        }
        let begun = cluster.node(1).run_another(&words);
        assert_eq!(begun.code, Some(0), "{}", begun.log);
        cluster.node_mut(1).start();
        cluster.await_ready();
        expect(&mut cluster.node(1).connect(), &[("GET key", value), ("TTL key", "3")]);
    }
}
