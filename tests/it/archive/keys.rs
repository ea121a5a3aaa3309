//! Encryption, rights, and the key of the certificate authority.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use serde_json::Value as Json;
use warlock_support::bucket::Bucket;
use warlock_tests::{Archive, Process, Secured, eventually};

use super::{refusal, single_node, state_of, write_dated};

/// The key from the test vectors of age, as `age-keygen` writes one by default.
const CLASSIC_KEY: &str =
    "AGE-SECRET-KEY-1GFPYYSJZGFPYYSJZGFPYYSJZGFPYYSJZGFPYYSJZGFPYYSJZGFPQ4EGAEX";
const CLASSIC_RECIPIENT: &str = "age1zvkyg2lqzraa2lnjvqej32nkuu0ues2s82hzrye869xeexvn73equnujwj";

#[test]
fn v5_objects_are_encrypted_and_setup_refuses_another_recipient() {
    let (cluster, bucket) = (single_node(&[]), Bucket::start().unwrap());
    let (node, mut archive) = (cluster.node(1), Archive::in_bucket(&bucket));
    let (address, key) = (node.client.to_string(), archive.path("key"));
    let other = archive.recipient.take().unwrap();
    fs::remove_file(&key).unwrap();
    let setup = |archive: &Archive, flags: &[&str]| {
        archive.attempt(&[&["setup", &archive.url, "--addr", &address], flags].concat())
    };
    let made = setup(&archive, &["--key-out", &key, "--keep", "36h"]).unwrap();
    archive.recipient = made["recipient"].as_str().map(str::to_owned);
    assert!(made["setup_command"].as_str().unwrap().contains(" --keep 36h "), "{made}");
    let variables = archive.path("machine/etc/warlock/archive.env");
    for file in [&key, &variables] {
        assert_eq!(fs::metadata(file).unwrap().permissions().mode() & 0o777, 0o600, "{file}");
    }

    // A shell reads the saved variables as systemd does.
    let mut service = std::process::Command::new("sh");
    service.env_clear().args(["-ac", ". \"$0\"; exec \"$1\" run", &variables]);
    service.arg(archive.command(&["run"]).get_program());
    let _service = Process::start(&mut service, archive.path("service.log").as_ref());
    write_dated(node, "in-the-base", "confidential");
    archive.await_level(node);
    write_dated(node, "in-the-log", "confidential");
    assert_eq!(archive.await_level(node), state_of(archive.get(&[])));
    let objects = bucket.state().objects.clone();
    for (name, bytes) in &objects {
        let is_description = name == "warlock/warlock-archive.json";
        assert_eq!(bytes.starts_with(b"age-encryption.org/v1\n"), !is_description, "{name}");
        assert!(!bytes.windows(12).any(|it| it == b"confidential"), "{name}");
    }

    assert_eq!(setup(&archive, &["--key-out", &key]).unwrap()["recipient"], made["recipient"]);
    setup(&archive, &archive.sealing()).unwrap();
    let (saved, second_key) = (fs::read(&variables).unwrap(), archive.path("second.key"));
    for flags in [&["--encrypt-to", &other][..], &["--plain"], &["--key-out", &second_key]] {
        assert_eq!(refusal(setup(&archive, flags)), (1, "wrong-archive-key".to_owned()));
    }
    let run = archive.attempt(&["run", &archive.url, "--addr", &address, "--encrypt-to", &other]);
    assert_eq!(refusal(run), (1, "wrong-archive-key".to_owned()));
    assert!(!fs::exists(second_key).unwrap() && fs::read(variables).unwrap() == saved);
}

#[test]
fn v5_a_classic_key_of_age_works_as_editors_save_it() {
    let (cluster, mut archive) = (single_node(&[]), Archive::in_folder());
    archive.recipient = Some(CLASSIC_RECIPIENT.to_owned());
    let _archiver = archive.start(cluster.node(1).client, &[]);
    let state = archive.await_level(cluster.node(1));
    assert_eq!(refusal(archive.get(&[])), (1, "wrong-archive-key".to_owned()));
    for text in [format!("\u{feff}{CLASSIC_KEY}\r\n"), format!("# mine\r  {CLASSIC_KEY}  ")] {
        fs::write(archive.path("key"), text).unwrap();
        assert_eq!(state_of(archive.get(&[])), state);
    }
}

#[test]
fn v5_applications_connect_unchanged_after_a_rotation_and_a_restore() {
    let (mut secured, archive) = (Secured::new(single_node(&[])), Archive::in_folder());
    let (address, data) = (secured.cluster.node(1).client, secured.cluster.node(1).data.clone());
    let await_status = |secured: &Secured, what, test: &dyn Fn(&Json) -> bool| {
        eventually(what, || {
            let status: Json = serde_json::from_str(&secured.done(&["--json", "status"])).unwrap();
            test(&status["archives"][0]).then_some(()).ok_or(status.to_string())
        });
    };
    let key_file = archive.path("ca.key");
    let _blind = archive.start(address, &["--credentials", &secured.credentials]);
    await_status(&secured, "status says that the key is missing", &|it| {
        it["lag_ms"].is_u64() && it["problem"].to_string().contains("key of the CA")
    });
    let (key, backup) = (archive.path("key"), archive.path("keyless.backup"));
    let keyless =
        archive.output(&["get", &archive.url, "--key", &key, "--ca-key-out", &key_file, &backup]);
    assert_eq!(keyless.status.code(), Some(9), "{keyless:?}");
    assert!(fs::exists(backup).unwrap() && !fs::exists(&key_file).unwrap());
    assert_eq!(archive.output(&["verify", &archive.url, "--key", &key]).status.code(), Some(9));

    // The first archiver is senior, and gives way all the same.
    let flags = ["--credentials", &secured.credentials, "--data-dir", data.to_str().unwrap()];
    let _archiver = archive.start(address, &flags);
    await_status(&secured, "the key is archived", &|it| it["problem"].is_null());
    secured.done(&["cert", "rotate-ca"]);
    let credentials = archive.path("app.credentials");
    secured.done(&["user", "add", "app", "--prefix", "app:", "--out", &credentials]);
    let as_app = |secured: &Secured, words: &[&str]| {
        let output =
            secured.anonymous(1).args(["--credentials", &credentials, "exec"]).args(words).output();
        let output = output.unwrap();
        output.status.success().then(|| output.stdout.clone()).ok_or(format!("{output:?}"))
    };
    as_app(&secured, &["SET", "app:key", "value"]).unwrap();
    eventually("the archive has the key and the write", || {
        let verified = archive.restore("verify", &[]).map_err(|it| it.1.to_string())?;
        (verified["keys"] == 1 && verified["has_ca_key"] == true)
            .then_some(())
            .ok_or(verified.to_string())
    });

    let node = secured.cluster.node_mut(1);
    node.kill();
    fs::remove_dir_all(&data).unwrap();
    archive.get(&["--ca-key-out", &key_file]).unwrap();
    let restored = node.run_another(&["restore", &archive.path("backup"), "--ca-key", &key_file]);
    assert_eq!(restored.code, Some(0), "{}", restored.log);
    node.start();
    assert_eq!(
        eventually("the old file works", || as_app(&secured, &["GET", "app:key"])),
        b"value\n"
    );
}

#[test]
fn the_log_needs_the_rights_of_a_backup_and_an_entry_in_the_audit_trail() {
    let cluster = single_node(&[]);
    let (node, archive) = (cluster.node(1), Archive::in_folder());
    let mut client = node.connect();
    for words in [&["LOG", "1"][..], &["BASE"]] {
        let reply = client.call(&[&["WARLOCK", "BACKUP"], words].concat()).unwrap();
        assert!(warlock_tests::text(&reply).contains("[not-following]"), "{reply:?}");
    }
    client.ok(&["ACL", "SETUSER", "tenant", "on", ">secret", "+@all", "~tenant:*"]);
    client.ok(&["AUTH", "tenant", "secret"]);
    for words in [&["FOLLOW"][..], &["HEAD"], &["LOG", "1"], &["REPORT", "{}"]] {
        let reply = client.call(&[&["WARLOCK", "BACKUP"], words].concat()).unwrap();
        assert!(warlock_tests::text(&reply).contains("NOPERM"), "{reply:?}");
    }
    let address = format!("redis://tenant:secret@{}", node.client);
    assert_eq!(
        refusal(archive.attempt(&["run", &archive.url, "--plain", "--addr", &address])).0,
        13
    );
}
