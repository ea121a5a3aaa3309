//! Mistakes get a clear error, and change nothing.

use std::fs;

use warlock_support::bucket::{Bucket, Fault};
use warlock_tests::Archive;

use super::{keys_with, single_node};

/// Checks the exit status of a command, and a part of what it says.
#[track_caller]
fn expect(archive: &Archive, arguments: &[&str], status: i32, said: &str) {
    let output = archive.output(arguments);
    let text = String::from_utf8_lossy(&output.stderr);
    assert!(
        output.status.code() == Some(status) && text.contains(said),
        "{arguments:?}: {output:?}"
    );
    assert!(!text.contains("hunter2"), "{text}");
}

#[test]
fn setup_leaves_nothing_behind_if_the_store_is_unfit() {
    let (cluster, bucket) = (single_node(&[]), Bucket::start().unwrap());
    let (address, mut archive) = (cluster.node(1).client.to_string(), Archive::in_bucket(&bucket));
    let key = archive.path("new.key");
    let refuse = |archive: &Archive, url: &str, status, said| {
        expect(archive, &["setup", url, "--addr", &address, "--key-out", &key], status, said);
        assert!(
            !fs::exists(&key).unwrap() && !fs::exists(archive.path("machine")).unwrap(),
            "{url}"
        );
    };
    refuse(&archive, "s3://missing/warlock", 1, "NoSuchBucket");
    refuse(&archive, "/mnt/backups", 2, "file:///FOLDER");
    refuse(&archive, "file://mnt/backups", 2, "three slashes");
    refuse(&archive, "s3://me:hunter2@bucket/warlock", 2, "has credentials");
    refuse(&archive, &format!("file://{}", archive.path("unmounted/warlock")), 1, "mounted");
    refuse(&archive, &format!("file://{}", archive.path("")), 1, "is no archive, and has");
    for fault in [Fault::WriteOnly, Fault::ReadOnly] {
        bucket.set_fault(fault);
        refuse(&archive, &archive.url, 1, "[store-refused]");
    }
    bucket.set_fault(Fault::None);
    assert!(bucket.state().objects.is_empty());
    bucket.state().objects.insert("warlock/photos/cat.jpg".to_owned(), vec![1].into());
    refuse(&archive, &archive.url, 1, "photos");
    expect(&archive, &["run", &archive.url, "--addr", &address, "--plain"], 1, "photos");
    expect(&archive, &["list", &archive.url], 1, "there is no archive");
    assert_eq!(keys_with(&bucket, "").len(), 1);
    bucket.state().objects.clear();
    archive.variables.push(("AWS_SESSION_TOKEN", "hunter2".to_owned()));
    refuse(&archive, &archive.url, 2, "expire");
}

#[test]
fn a_wrong_key_time_or_file_is_refused() {
    let (cluster, archive) = (single_node(&[]), Archive::in_folder());
    let _archiver = archive.start(cluster.node(1).client, &[]);
    archive.await_level(cluster.node(1));
    let [key, other, file, precious] =
        ["key", "other", "out", "precious"].map(|it| archive.path(it));
    drop(archive.json(&["keygen", &other]));
    fs::write(&precious, "data").unwrap();
    for (flags, status, said) in [
        (&[][..], 1, "Pass --key"),
        (&["--key", &other], 1, "has another key"),
        (&["--key", &precious], 1, "AGE-SECRET-KEY-"),
        (&["--key", &key, "--at", "2027-01-09 02:00:00"], 2, "needs a zone"),
        (&["--key", &key, "--at", "2999-01-09 02:00:00Z"], 1, "is in the future. The nearest"),
        (&["--key", &key, "--at", "2001-01-09 02:00:00Z"], 1, "no period covers"),
        (&["--key", &key, "--cluster", "xyz"], 2, "has no cluster"),
        (&["--key", &key, "--ca-key-out", &precious], 1, "exists"),
    ] {
        expect(&archive, &[&["get", &archive.url, &file], flags].concat(), status, said);
        assert!(!fs::exists(&file).unwrap() && !fs::exists(format!("{file}.partial")).unwrap());
    }
    expect(&archive, &["get", &archive.url, "--key", &key, &precious], 1, "already exists");
    expect(
        &archive,
        &["get", &archive.url, "--key", &key, "--overwrite", &key],
        1,
        "never replaced",
    );
    expect(&archive, &["get", &file, &archive.url, "--key", &key], 2, "is no URL");
    expect(&archive, &["keygen", &precious], 1, "exists");
    assert_eq!(fs::read(&precious).unwrap(), b"data");
    expect(&archive, &["run", &archive.url], 2, "--encrypt-to");
    expect(&archive, &["run", &archive.url, "--plain", "--keep", "7"], 2, "needs a unit");
    expect(
        &archive,
        &["run", &archive.url, "--encrypt-to", "AGE-SECRET-KEY-hunter2"],
        2,
        "private key",
    );
}
