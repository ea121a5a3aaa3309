//! What `get` and `verify` make of an archive, intact or not.

use std::fs;
use std::process::Command;
use std::sync::Arc;

use serde_json::Value as Json;
use warlock_support::bucket::Bucket;
use warlock_support::needs;
use warlock_tests::{Archive, admin, done};

use super::{keys_with, nearest_time, refusal, single_node, state_of, write_dated};

/// The archive of a cluster that is gone, with one object for each of three writes.
struct Three {
    bucket: Bucket,
    archive: Archive,
    /// The time, the state and the object of each write.
    writes: Vec<(String, (i64, String), String)>,
}

impl Three {
    fn new(is_plain: bool) -> Self {
        let (cluster, bucket) = (single_node(&[]), Bucket::start().unwrap());
        let (node, archive) = (cluster.node(1), Archive::in_bucket(&bucket));
        let archive = if is_plain { archive.plain() } else { archive };
        let _archiver = archive.start(node.client, &[]);
        archive.await_level(node);
        let write = |key| {
            let time = write_dated(node, key, "value");
            (time, archive.await_level(node), keys_with(&bucket, "/log/").pop().unwrap())
        };
        let writes = ["one", "two", "three"].map(write).into();
        Self { bucket, archive, writes }
    }

    /// Checks that the state after the first write is the last one that can be had.
    #[track_caller]
    fn expect_only_the_first(&self, reason: &str) {
        for flags in [&[][..], &["--at", &self.writes[2].0], &["--at", &self.writes[1].0]] {
            let (status, failure) = self.archive.get(flags).unwrap_err();
            let is_explained = failure["message"].as_str().unwrap().contains(reason);
            assert!(status == 1 && (is_explained || !flags.is_empty()), "{failure}");
            let nearest = self.archive.get(&["--at", nearest_time(&failure).unwrap()]);
            assert_eq!(state_of(nearest), self.writes[0].1, "{failure}");
        }
        assert_eq!(refusal(self.archive.restore("verify", &[])), (1, "archive-damaged".to_owned()));
    }
}

#[test]
fn v6_each_time_gives_its_state_as_an_ordinary_backup() {
    let Three { archive, writes, bucket } = &Three::new(false);
    bucket.state().page = 2;
    for (time, state, _) in writes {
        let got = archive.get(&["--at", time]).unwrap();
        assert!(got["digests_compared"].as_u64() > Some(0), "{got}");
        assert_eq!(state_of(Ok(got)), *state);
        let verified =
            Command::new(admin()).args(["--json", "verify", &archive.path("backup")]).output();
        assert_eq!(
            state_of(Ok(serde_json::from_slice(&verified.unwrap().stdout).unwrap())),
            *state
        );
    }
    let piped = archive.output(&["get", &archive.url, "--key", &archive.path("key"), "-"]);
    assert_eq!(piped.stdout, fs::read(archive.path("backup")).unwrap());
    assert!(String::from_utf8_lossy(&piped.stderr).contains(" as of 20"), "{piped:?}");
}

#[test]
fn v6_a_missing_damaged_or_foreign_object_never_gives_an_older_state() {
    let three = Three::new(false);
    let [_, (.., second), (.., third)] = &three.writes[..] else { unreachable!() };
    let intact = three.bucket.state().objects.remove(second).unwrap();
    three.expect_only_the_first("lacks an object");
    let mut damaged = Vec::clone(&intact);
    *damaged.last_mut().unwrap() ^= 1;
    let moved = Arc::clone(&three.bucket.state().objects[third]);
    for (bytes, reason) in [(damaged.into(), "is damaged"), (moved, "under another name")] {
        three.bucket.state().objects.insert(second.clone(), bytes);
        three.expect_only_the_first(reason);
    }
    three.bucket.state().objects.insert(second.clone(), intact);
    three.bucket.state().objects.remove("warlock/warlock-archive.json").unwrap();
    assert_eq!(state_of(three.archive.restore("verify", &[])), three.writes[2].1);
}

#[test]
fn v6_a_replay_that_differs_from_the_cluster_fails() {
    let three = Three::new(true);
    let name = &three.writes[1].2;
    let mut bytes = Vec::clone(&three.bucket.state().objects[name]);
    bytes.truncate(bytes.len() - 4);
    let place = bytes.windows(5).rposition(|it| it == b"value").unwrap();
    bytes[place] = b'V';
    bytes.extend(crc32c::crc32c(&bytes).to_le_bytes());
    three.bucket.state().objects.insert(name.clone(), bytes.into());
    three.expect_only_the_first("another digest");
}

#[test]
fn v6_data_beyond_memory_is_replayed_on_disk() {
    let (cluster, archive) = (single_node(&[]), Archive::in_folder().plain());
    let node = cluster.node(1);
    let fill = |prefix: &str| {
        let script =
            "for key = 1, 600 do redis.call('SET', ARGV[1] .. key, string.rep('x', 10000)) end";
        (0..2).for_each(|part| {
            drop(node.connect().ok(&["EVAL", script, "0", &format!("{prefix}{part}:")]));
        });
    };
    fill("base");
    let _archiver = archive.start(node.client, &[]);
    archive.await_level(node);
    (0..4).for_each(|round| fill(&format!("log{round}")));
    let state = archive.await_level(node);
    assert_eq!(state_of(archive.get(&[])), state);
    let from_memory = fs::read(archive.path("backup")).unwrap();
    // With the second limit the base fits, and the log outgrows it.
    for limit in ["1mb", "52mb"] {
        assert_eq!(state_of(archive.get(&["--memory-max", limit])), state);
        assert!(fs::read(archive.path("backup")).unwrap() == from_memory, "{limit}");
    }
    let names = fs::read_dir(archive.path("")).unwrap().map(|it| it.unwrap().file_name());
    assert!(!names.into_iter().any(|name| name.to_string_lossy().starts_with('.')));
}

#[test]
fn v6_the_redis_backend_needs_its_program() {
    needs!("redis-server");
    let (cluster, archive) = (single_node(&[("backend.kind", "\"redis\"")]), Archive::in_folder());
    let node = cluster.node(1);
    write_dated(node, "base", "value");
    let _archiver = archive.start(node.client, &[]);
    archive.await_level(node);
    write_dated(node, "log", "value");
    let state = archive.await_level(node);
    for flags in [&[][..], &["--backend-program", "no-such-program"]] {
        let (status, failure) = archive.get(flags).unwrap_err();
        assert!(
            status == 2 && failure["next"].to_string().contains("--backend-program"),
            "{failure}"
        );
    }
    assert_eq!(state_of(archive.get(&["--backend-program", "redis-server"])), state);
    node.connect().ok(&["DEL", "base", "log"]);
    let report = done(node, &["--json", "import", &archive.path("backup"), "--match", "*"]);
    assert_eq!(serde_json::from_str::<Json>(&report).unwrap()["copied"], 2);
}

/// The samples are archives that the program wrote when each format was new. They never change.
#[test]
fn v9_the_archive_of_every_format_version_is_read() {
    let mut archive = Archive::in_folder();
    let samples = concat!(env!("CARGO_MANIFEST_DIR"), "/archives");
    for sample in fs::read_dir(samples).unwrap().map(|it| it.unwrap().path()) {
        archive.url = format!("file://{}/store", sample.display());
        fs::copy(sample.join("test.key"), archive.path("key")).unwrap();
        let expected = fs::read_to_string(sample.join("states.list")).unwrap();
        for line in expected.lines() {
            let [time, slot, digest] = *Vec::from_iter(line.split(' ')) else { panic!("{line}") };
            let state = (slot.parse().unwrap(), digest.to_owned());
            assert_eq!(state_of(archive.get(&["--at", time])), state, "{}", sample.display());
        }
        assert_eq!(archive.restore("verify", &[]).unwrap()["has_ca_key"], true);
    }
}
