//! A real S3 server, and the ways in which stores differ.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;
use std::time::{Duration, Instant};

use warlock_support::bucket::{Bucket, Fault};
use warlock_support::http::http_get;
use warlock_support::needs;
use warlock_tests::{Archive, Process, eventually, let_time_pass};

use super::{
    SMALL_LOG, await_status, keys_with, pad_log, refusal, single_node, state_of, write_dated,
};

#[test]
fn a_real_s3_server_takes_an_archive_through_its_restart_and_expiry() {
    needs!("minio");
    let (cluster, mut archive) = (single_node(&[]), Archive::in_folder());
    let (node, data) = (cluster.node(1), archive.path("minio"));
    let (address, certificates, log) =
        (node.gateway_address(), archive.path("none"), archive.path("log"));
    fs::create_dir_all(format!("{data}/backups")).unwrap();
    let start_server = || {
        let mut server = Command::new("minio");
        server.args(["server", "--quiet", "--certs-dir", &certificates, "--address"]);
        server.arg(address.to_string()).arg(&data);
        server.envs([("MINIO_ROOT_USER", "warlock"), ("MINIO_ROOT_PASSWORD", "right-secret")]);
        server.envs([("MINIO_BROWSER", "off"), ("MINIO_UPDATE", "off")]);
        let server = Process::start(&mut server, log.as_ref());
        eventually("the server is ready", || {
            http_get(address, "/minio/health/cluster").map_err(|error| error.to_string())
        });
        server
    };
    let server = start_server();
    let log_in = |archive: &mut Archive, url: &str, secret: &str| {
        archive.url = url.to_owned();
        archive.variables = vec![
            ("AWS_ENDPOINT_URL", format!("http://{address}")),
            ("AWS_ACCESS_KEY_ID", "warlock".to_owned()),
            ("AWS_SECRET_ACCESS_KEY", secret.to_owned()),
        ];
        archive.attempt(&[
            "setup",
            url,
            "--addr",
            &node.client.to_string(),
            "--key-out",
            &archive.path("key"),
        ])
    };
    for (url, secret) in [("s3://backups/one", "wrong-secret"), ("s3://missing", "right-secret")] {
        assert_eq!(refusal(log_in(&mut archive, url, secret)), (1, "store-refused".to_owned()));
    }
    log_in(&mut archive, "s3://backups/site one/warlock", "right-secret").unwrap();

    // The base has two parts.
    node.connect().ok(&["SETRANGE", "large", "9000000", "x"]);
    let archiver = archive.start(node.client, &[]);
    archive.await_level(node);
    let first = (write_dated(node, "key", "first"), archive.await_level(node));
    server.kill();
    write_dated(node, "key", "second");
    let _server = start_server();
    assert_eq!(archive.await_level(node), state_of(archive.restore("verify", &[])));
    assert_eq!(state_of(archive.get(&["--at", &first.0])), first.1);

    drop(archiver);
    let _archiver = archive.start(node.client, &["--keep", "1ms"]);
    pad_log(node, 65);
    eventually("the first base expires", || match archive.get(&["--at", &first.0]) {
        Err((1, failure)) if failure["code"] == "time-not-archived" => Ok(()),
        other => Err(format!("{other:?}")),
    });
    assert_eq!(archive.await_level(node), state_of(archive.get(&[])));
}

#[test]
fn run_outlasts_throttling_and_lost_answers_and_needs_no_conditional_write() {
    let (cluster, bucket) = (single_node(&[]), Bucket::start().unwrap());
    let (node, mut archive) = (cluster.node(1), Archive::in_bucket(&bucket));
    bucket.set_fault(Fault::Throttle);
    let archiver = archive.start(node.client, &[]);
    for fault in [Fault::Throttle, Fault::LoseAnswers] {
        bucket.set_fault(fault);
        let before = bucket.state().requests;
        write_dated(node, "key", "value");
        eventually("it tries again", || {
            (bucket.state().requests > before + 1).then_some(()).ok_or(String::new())
        });
        bucket.set_fault(Fault::None);
        assert_eq!(archive.await_level(node), state_of(archive.get(&[])));
    }
    assert_eq!(bucket.state().overwrites, 0);
    drop(archiver);
    archive.variables.push(("AWS_CONDITIONAL_PUT", "disabled".to_owned()));
    let _archiver = archive.start(node.client, &[]);
    write_dated(node, "key", "later");
    assert_eq!(archive.await_level(node), state_of(archive.get(&[])));
}

/// A node closes a download after 10 idle seconds, and the `disk` backend deletes its snapshot.
#[test]
fn a_base_outlasts_a_slow_store() {
    let settings = [("backend.kind", "\"disk\""), SMALL_LOG[0], SMALL_LOG[1]];
    let (cluster, bucket) = (single_node(&settings), Bucket::start().unwrap());
    let (node, archive) = (cluster.node(1), Archive::in_bucket(&bucket).plain());
    node.connect().ok(&["SETRANGE", "large", "9000000", "x"]);
    bucket.state().slow = Some(("-2-000001", Duration::from_secs(12)));
    let _archiver = archive.start(node.client, &[]);
    await_status(node, "the log is stored", |it| it["next_slot"].is_u64());
    let began = Instant::now();
    while keys_with(&bucket, "/base/").is_empty() {
        assert!(began.elapsed() < warlock_tests::PATIENCE, "no part arrives");
        pad_log(node, 1);
        let_time_pass("the node writes back", Instant::now() + Duration::from_secs(1));
    }
    assert_eq!(archive.await_level(node), state_of(archive.get(&[])));
    assert_eq!(node.log_text().matches("taking a snapshot").count(), 1, "{}", archive.logs());
}

#[test]
fn a_plain_folder_is_private() {
    let (cluster, archive) = (single_node(&[]), Archive::in_folder().plain());
    fs::create_dir(archive.path("store")).unwrap();
    let _archiver = archive.start(cluster.node(1).client, &[]);
    archive.await_level(cluster.node(1));
    for entry in fs::read_dir(archive.path("store")).unwrap().flatten() {
        assert_eq!(entry.metadata().unwrap().permissions().mode() & 0o77, 0, "{entry:?}");
    }
}

#[test]
fn a_volume_that_is_absent_for_a_while_leaves_no_hole() {
    let (cluster, archive) = (single_node(&[]), Archive::in_folder());
    let (node, [store, away]) = (cluster.node(1), ["store", "away"].map(|it| archive.path(it)));
    let first = archive.start(node.client, &[]);
    archive.await_level(node);
    let unmount = || fs::rename(&store, &away).and_then(|()| fs::create_dir(&store)).unwrap();
    let mount = |hidden: &str| {
        eventually("the volume is back", || {
            let _absent = fs::remove_dir_all(archive.path(hidden));
            let _absent = fs::rename(&store, archive.path(hidden));
            fs::rename(&away, &store).map_err(|error| error.to_string())
        });
    };
    unmount();
    let during = write_dated(node, "key", "during");
    await_status(node, "it is noticed", |it| it["problem"].to_string().contains("mounted"));
    mount("empty");
    archive.await_level(node);
    archive.get(&["--at", &during]).unwrap();

    // This archiver starts a new archive below the mount point, and then finds the real one.
    first.kill();
    unmount();
    let _second = archive.start(node.client, &[]);
    let during = write_dated(node, "key", "during the start");
    archive.await_level(node);
    mount("hidden");
    write_dated(node, "key", "afterwards");
    assert_eq!(archive.await_level(node), state_of(archive.get(&[])));
    archive.get(&["--at", &during]).unwrap();
}
