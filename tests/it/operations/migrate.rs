//! `warlockd migrate` on data directories that the first release wrote.
//!
//! `tests/releases/2296fbd/data/make.py` made the archives, and recorded the keys that the old
//! cluster reported.

use std::collections::BTreeMap;
use std::fs;
use std::io::{Read as _, Write as _};
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;
use std::time::{Duration, UNIX_EPOCH};

use warlock_resp::{Value, encode_request};
use warlock_support::needs;
use warlock_tests::{
    Builder, Cluster, Node, Process, WallClock, eventually, run_ok, text, warlockd,
};

const FIXTURES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/releases/2296fbd/data");
const PAGE: usize = 4096;
/// Part of the value of the key `last`.
const LAST_WRITE: &[u8] = b"the last write the last write";

/// Database, key and value in hex, and `PEXPIRETIME`.
type Keys = Vec<(u8, String, String, i64)>;

/// Stopped nodes with the directories of an archive, and the keys that these hold.
fn unpack(archive: &str, builder: Builder) -> (Cluster, Keys) {
    let cluster = builder.set("wal.segment_bytes", "1048576").prepare();
    let unpacked = cluster.directory().join("archive");
    extract(archive, &unpacked);
    for node in (1..=3).map(|id| cluster.node(id)) {
        let old = unpacked.join(format!("n{}", node.id));
        if old.exists() {
            fs::rename(old, &node.data).expect("a directory can be moved");
        }
        let settings = fs::read_to_string(&node.settings).expect("settings");
        let rename =
            |line| if str::starts_with(line, "name = ") { "name = \"first\"" } else { line };
        let lines: Vec<&str> = settings.lines().map(rename).collect();
        fs::write(&node.settings, lines.join("\n")).expect("settings can be written");
    }
    let expected = fs::read(unpacked.join("expected.json")).expect("the list of keys");
    (cluster, serde_json::from_slice(&expected).expect("JSON"))
}

fn extract(archive: &str, into: &Path) {
    fs::create_dir_all(into).expect("a directory can be made");
    let mut tar = Command::new("tar");
    tar.args(["--no-same-owner", "-xzf", &format!("{FIXTURES}/{archive}.tar.gz"), "-C"]).arg(into);
    assert!(tar.status().expect("tar is installed").success());
}

/// The files directly in `directory`.
fn files(directory: &Path) -> BTreeMap<String, Option<Vec<u8>>> {
    let entries = fs::read_dir(directory).expect("a directory").flatten();
    entries.map(|it| (it.file_name().display().to_string(), fs::read(it.path()).ok())).collect()
}

fn paths(node: &Node, prefix: &str) -> Vec<PathBuf> {
    let names = files(&node.data).into_keys().filter(|name| name.starts_with(prefix));
    names.map(|name| node.data.join(name)).collect()
}

fn edit(path: &Path, change: impl FnOnce(&mut Vec<u8>)) {
    let mut bytes = fs::read(path).expect("a file");
    change(&mut bytes);
    fs::write(path, bytes).expect("a file can be written");
}

fn find(bytes: &[u8], part: &[u8]) -> Option<usize> {
    bytes.windows(part.len()).position(|window| window == part)
}

/// Changes the log segment with the last write; `change` gets the offset of that value.
fn edit_last_write(node: &Node, change: impl Fn(&mut Vec<u8>, usize)) {
    let mut is_found = false;
    for path in paths(node, "wal-") {
        edit(&path, |bytes| {
            if let Some(offset) = find(bytes, LAST_WRITE) {
                change(bytes, offset);
                is_found = true;
            }
        });
    }
    assert!(is_found);
}

fn dump(node: &Node) -> Keys {
    let mut client = eventually("the node serves", || {
        let mut client = node.try_connect().map_err(|error| error.to_string())?;
        client.fate(&["DBSIZE"]).done().map(|_| client)
    });
    let mut call = |words: &[&[u8]]| {
        let mut request = Vec::new();
        encode_request(words.iter().copied(), &mut request);
        client.send_raw(&request).expect("a connection");
        client.receive().expect("a reply")
    };
    let hex = |bytes: &[u8]| bytes.iter().map(|byte| format!("{byte:02x}")).collect();
    let mut keys = Keys::new();
    for database in 0..16u8 {
        call(&[b"SELECT", database.to_string().as_bytes()]);
        let Value::Array(names) = call(&[b"KEYS", b"*"]) else { panic!("no list of keys") };
        for name in names {
            let Value::Bulk(name) = name else { panic!("{name:?}") };
            match (call(&[b"GET", &name]), call(&[b"PEXPIRETIME", &name])) {
                (Value::Bulk(value), Value::Integer(deadline)) => {
                    keys.push((database, hex(&name), hex(&value), deadline));
                }
                other => panic!("{other:?}"),
            }
        }
    }
    keys.sort();
    keys
}

#[track_caller]
fn assert_holds(node: &Node, expected: &Keys) {
    let keys = dump(node);
    let difference = keys.iter().zip(expected).find(|(found, expected)| found != expected);
    assert_eq!((difference, keys.len()), (None, expected.len()), "found, expected");
}

#[track_caller]
fn migrate(node: &Node, flags: &[&str]) -> String {
    let finished = node.run_another(&[&["migrate", "--yes"], flags].concat());
    assert_eq!(finished.code, Some(0), "{}", finished.log);
    finished.log
}

/// Runs `warlockd`, which must fail with `code`, say `text`, and change nothing.
#[track_caller]
fn assert_refused(node: &Node, arguments: &[&str], code: i32, text: &str) {
    let before = files(&node.data);
    let finished = node.run_another(arguments);
    assert!(finished.code == Some(code) && finished.log.contains(text), "{finished:?}");
    assert!(files(&node.data) == before, "{arguments:?} changed the directory");
}

#[test]
fn the_shipped_settings_file_is_accepted_without_the_line_that_the_error_names() {
    let check = |file: &Path| Process::run(Command::new(warlockd()).arg("check-config").arg(file));
    let shipped = Path::new(FIXTURES).join("shipped.toml");
    let refused = check(&shipped);
    assert!(refused.code == Some(2) && refused.log.contains("peer.protocol_max"), "{refused:?}");

    let edited = tempfile::NamedTempFile::new().unwrap();
    let text = fs::read_to_string(shipped).unwrap().replace("protocol_max = 2\n", "");
    fs::write(&edited, text).unwrap();
    let accepted = check(edited.path());
    assert_eq!(accepted.code, Some(0), "{}", accepted.log);
}

#[test]
fn every_subcommand_leaves_an_old_directory_unchanged_and_names_migrate() {
    let (cluster, expected) = unpack("cluster", Cluster::builder());
    let node = cluster.node(1);
    for arguments in [
        &[][..],
        &["--backend.kind", "disk"],
        &["--backend.kind", "redis"],
        &["--forget-state=5"],
        &["--join", &cluster.node(2).peer.to_string()],
        &["recover", "--yes", "--force"],
        &["restore", "backup", "--force"],
    ] {
        assert_refused(node, arguments, 1, "warlockd migrate --config FILE");
    }
    assert_refused(node, &["migrate"], 2, &format!("keys:         {} db0=", expected.len()));
    assert_refused(node, &["migrate", "--yes", "--node_id", "2"], 1, "belongs to n1");
    let dev = cluster.directory().join("dev");
    extract("log_only", &dev);
    fs::rename(dev.join("n1"), dev.join("node-1")).unwrap();
    let mut command = Command::new(warlockd());
    let refused = Process::run(command.args(["dev", "--nodes", "1", "--data-dir"]).arg(&dev));
    assert!(refused.code == Some(1) && refused.log.contains("warlockd migrate"), "{refused:?}");
}

#[test]
fn a_cluster_is_migrated_with_its_old_settings_and_keeps_its_old_files() {
    let (mut cluster, expected) = unpack("cluster", Cluster::builder().patient());
    let address = cluster.node(2).peer.to_string();
    for (id, flags) in [(2, &[][..]), (1, &["--join", &address]), (3, &["--join", &address])] {
        let node = cluster.node(id);
        let mut old = files(&node.data);
        old.remove("lock");
        if id != 2 {
            assert_refused(node, &["migrate", "--yes"], 1, "add --join ");
        }
        assert!(migrate(node, flags).contains("ballot "), "every node shows its position");
        assert!(node.data.join("identity").exists(), "or the first release would start empty");
        assert_refused(node, &["migrate", "--yes"], 1, "migrated already");
        cluster.node_mut(id).start();
        assert_holds(cluster.node(id), &expected);
        assert!(files(&cluster.node(id).data.join("pre-migration")) == old);
    }
    for id in [1, 3] {
        cluster.node(id).await_log("joined the cluster");
    }
    cluster.await_company();
    cluster.node_mut(3).terminate();
    cluster.node_mut(3).start();
    cluster.await_ready();
    cluster.await_company();
    assert!(!cluster.node(3).data.join("join").exists());
    cluster.node_mut(2).kill();
    assert_holds(cluster.node(3), &expected);
}

#[test]
fn a_log_without_a_snapshot_is_migrated_to_every_back_end() {
    needs!("redis-server");
    for backend in ["memory", "ordered", "disk", "redis"] {
        let builder = Cluster::builder().founders(0).set("backend.kind", &format!("{backend:?}"));
        let (mut cluster, expected) = unpack("log_only", builder);
        assert!(paths(cluster.node(1), "snapshot-").is_empty());
        migrate(cluster.node(1), &[]);
        cluster.node_mut(1).start();
        let keys = dump(cluster.node(1));
        // A side server has all deadlines in log time, which each start holds back a little. It
        // also ends its range of deadlines a little earlier.
        let (delay_ms_max, last_ms) =
            if backend == "redis" { (1000, 1 << 62) } else { (0, i64::MAX) };
        assert_eq!(keys.len(), expected.len(), "{backend}");
        for (new, old) in keys.iter().zip(&expected) {
            assert_eq!((new.0, &new.1, &new.2), (old.0, &old.1, &old.2), "{backend}");
            assert!(
                (0..=delay_ms_max).contains(&(new.3.min(last_ms) - old.3.min(last_ms))),
                "{backend}: {new:?} {old:?}"
            );
        }
    }
}

#[test]
fn a_write_that_was_cut_short_by_a_kill_is_left_out() {
    let (mut cluster, mut expected) = unpack("log_only", Cluster::builder().founders(0));
    edit_last_write(cluster.node(1), |log, offset| log[offset.next_multiple_of(PAGE)..].fill(0));
    assert!(migrate(cluster.node(1), &[]).contains("incomplete write"));
    cluster.node_mut(1).start();
    expected.retain(|(_, key, ..)| key != "6c617374");
    assert_holds(cluster.node(1), &expected);
}

#[test]
fn keys_keep_their_ttl_if_the_old_log_is_ahead_of_the_clock() {
    needs!(WallClock::library());
    const YEAR_S: i64 = 365 * 24 * 3600;
    let (mut cluster, expected) = unpack("log_only", Cluster::builder().founders(0));
    let clock = WallClock::of(cluster.node(1));
    // More than a year before the archive was written. A year before 2025 would count as unset.
    let june_2025 = UNIX_EPOCH + Duration::from_secs(1_748_736_000);
    clock.set(-june_2025.elapsed().unwrap().as_secs().cast_signed());
    cluster.node_mut(1).wrap(clock.environment());
    migrate(cluster.node(1), &[]);
    cluster.node_mut(1).start();
    let keys = eventually("the cluster has corrected its date", || {
        let mut client = cluster.node(1).try_connect().map_err(|error| error.to_string())?;
        let time = text(&client.fate(&["TIME"]).done()?);
        if time.starts_with("[1748") { Ok(dump(cluster.node(1))) } else { Err(time) }
    });
    assert_eq!(keys.len(), expected.len());
    let deadlines = keys.iter().zip(&expected).map(|(new, old)| (new.3, old.3));
    let earlier: Vec<i64> = deadlines.filter(|it| it.1 > 0).map(|(new, old)| old - new).collect();
    assert!(earlier.len() > 10 && earlier.iter().all(|ms| *ms > YEAR_S * 1000), "{earlier:?}");
}

#[test]
fn damaged_or_missing_files_are_refused() {
    let remove = |path: &Path| fs::remove_file(path).unwrap();
    let snapshot = |node: &Node| paths(node, "snapshot-").pop().unwrap();
    let segment = |node: &Node, from_end: usize| paths(node, "wal-").into_iter().nth_back(from_end);
    let damages: [&dyn Fn(&Node); 10] = [
        &|node| edit(&snapshot(node), |bytes| bytes[100_000] ^= 1),
        &|node| edit(&snapshot(node), |bytes| bytes.truncate(bytes.len() - 1)),
        &|node| remove(&snapshot(node)),
        &|node| paths(node, "wal-").iter().for_each(|path| remove(path)),
        &|node| remove(&segment(node, 1).unwrap()),
        &|node| edit(&segment(node, 1).unwrap(), |log| log[200 * PAGE..].fill(0)),
        &|node| edit(&segment(node, 0).unwrap(), |log| log.truncate(2 * PAGE)),
        &|node| edit(&segment(node, 0).unwrap(), |log| log[PAGE..2 * PAGE].fill(0)),
        &|node| edit_last_write(node, |log, offset| log[offset] ^= 1),
        &|node| edit_last_write(node, |log, at| log[at.next_multiple_of(PAGE)..][..PAGE].fill(0)),
    ];
    for damage in damages {
        let (cluster, _) = unpack("cluster", Cluster::builder());
        damage(cluster.node(1));
        assert_refused(
            cluster.node(1),
            &["migrate", "--yes", "--force"],
            1,
            "Migrate another node",
        );
        migrate(cluster.node(1), &["--join", &cluster.node(2).peer.to_string()]);
    }
}

#[test]
fn a_running_node_of_the_first_release_is_refused() {
    let (mut cluster, _) = unpack("cluster", Cluster::builder());
    let lock = fs::File::open(cluster.node(1).data.join("lock")).unwrap();
    lock.lock().unwrap();
    assert_refused(cluster.node(1), &["migrate", "--yes"], 1, "stop the node first");
    drop(lock);
    migrate(cluster.node(1), &[]);
    // Answers as the first release does to a peer of another cluster.
    let old = TcpListener::bind(cluster.node(3).peer).unwrap();
    let answering = thread::spawn(move || {
        let reply = b"WLCKPEER\x33\0\x01\x30\0wrong cluster: you belong to \"\", this is \"first\"";
        for mut stream in old.incoming().flatten().take(2) {
            assert!(stream.read(&mut [0; 256]).unwrap() > 0);
            stream.write_all(reply).unwrap();
        }
        reply
    });
    let text = format!("first release still runs at {}", cluster.node(3).peer);
    assert_refused(cluster.node(2), &["migrate", "--yes", "--force"], 1, &text);
    let started = cluster.node_mut(1).start_and_fail();
    assert!(started.code == Some(1) && started.log.contains(&text), "{started:?}");
    let reply = answering.join().unwrap();

    // The old node starts after the migrated one.
    cluster.node_mut(1).start();
    dump(cluster.node(1));
    let old = TcpListener::bind(cluster.node(3).peer).unwrap();
    thread::spawn(move || {
        for mut stream in old.incoming().flatten() {
            drop(stream.read(&mut [0; 256]).and_then(|_| stream.write_all(reply)));
        }
    });
    eventually("the migrated node stops", || {
        cluster.node(1).try_connect().map_or(Ok(()), |_| Err("it serves".to_owned()))
    });
    cluster.node(1).await_log(&text);
}

#[test]
fn of_two_nodes_that_each_became_a_cluster_only_one_serves() {
    let (mut cluster, expected) = unpack("cluster", Cluster::builder());
    migrate(cluster.node(1), &[]);
    migrate(cluster.node(2), &[]);
    cluster.node_mut(2).start();
    assert_holds(cluster.node(2), &expected);
    let second = cluster.node_mut(1).start_and_fail();
    assert!(second.log.contains("belongs to another cluster"), "{second:?}");
}

#[test]
fn members_are_taken_from_the_directory() {
    // The peer addresses of nodes 1 and 2 in the archive; these listeners never answer.
    let members = ["127.0.0.1:21911", "127.0.0.1:21912"];
    let (mut cluster, expected) = unpack("grown", Cluster::builder().founders(0));
    let listeners = members.map(|address| TcpListener::bind(address).unwrap());
    assert_refused(cluster.node(3), &["migrate", "--yes"], 1, "n3 was removed from its cluster");
    let text = format!("{} may still run", members[0]);
    assert_refused(cluster.node(2), &["migrate", "--yes"], 1, &text);
    migrate(cluster.node(2), &["--force"]);
    drop(listeners);
    // Node 1 still has the settings with which it founded the old cluster alone.
    migrate(cluster.node(1), &["--join", &cluster.node(2).peer.to_string()]);
    for id in [2, 1] {
        cluster.node_mut(id).start();
        assert_holds(cluster.node(id), &expected);
    }
}

/// Kills the migration at each call that changes the directory, by strace.
#[test]
fn an_interrupted_migration_can_be_repeated() {
    needs!("strace");
    run_ok("strace", &["--version"]);
    for (call, joins) in [("rename", false), ("unlink", false), ("link", false), ("unlink", true)] {
        // With `--join`, the first `unlink` is that of an old draft, before anything has changed.
        for count in if joins { 2..=4 } else { 1..=3 } {
            let (mut cluster, expected) = unpack("cluster", Cluster::builder());
            let mut old = files(&cluster.node(1).data);
            old.remove("lock");
            let address = cluster.node(2).peer.to_string();
            let flags: &[&str] = if joins { &["--join", &address] } else { &[] };
            let arguments = [&["migrate", "--yes"], flags].concat();
            let inject = format!("inject=/^{call}(at2?)?$:signal=KILL:when={count}");
            let strace = ["strace", "-o", "/dev/null", "-e", &inject];
            cluster.node_mut(1).wrap(strace.map(str::to_owned).into());
            let killed = cluster.node(1).run_another(&arguments);
            assert_eq!(killed.code, None, "{inject}: {}", killed.log);
            cluster.node_mut(1).wrap(Vec::new());
            if joins {
                assert_refused(cluster.node(1), &["migrate", "--yes"], 1, "was interrupted");
            }
            let again = cluster.node(1).run_another(&arguments);
            assert!(again.code == Some(0) || again.log.contains("migrated already"), "{again:?}");
            let kept = paths(cluster.node(1), "pre-migration");
            assert!(matches!(&kept[..], [only] if files(only) == old), "{inject}: {kept:?}");
            if !joins {
                cluster.node_mut(1).start();
                assert_holds(cluster.node(1), &expected);
            }
        }
    }
}
