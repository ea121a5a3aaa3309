//! `warlock-admin` against a cluster that requires TLS and a login.

use std::fs;
use std::process::Command;

use warlock_tests::{Cluster, Process, Secured, eventually, operate};

/// Checks the exit status and a part of the output.
#[track_caller]
fn expect(mut command: Command, words: &[&str], code: i32, part: &str) {
    let output = command.args(words).output().unwrap();
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(output.status.code() == Some(code) && text.contains(part), "{words:?}: {text}");
    assert!(!text.contains("hidden"), "{words:?}: {text}");
}

#[test]
fn every_subcommand_logs_in_and_a_denial_ends_it() {
    let mut cluster = Cluster::start();
    let follower = cluster.follower();
    let address = format!("rediss://{}", cluster.node(1).client);
    let plain = operate(cluster.node(1), &["status", "--addr", &address]);
    assert!(String::from_utf8_lossy(&plain.stderr).contains("[tls-unavailable]"), "{plain:?}");
    let mut secured = Secured::new(cluster);
    let backup = secured.cluster.directory().join("all.backup").display().to_string();
    secured.exec("ACL SETUSER nobody on >hidden");
    let subcommands = [
        &["status"][..],
        &["check"],
        &["members"],
        &["wait-ready"],
        &["upgrade", "status"],
        &["digest"],
        &["snapshot"],
        &["version"],
        &["backup", &backup, "--overwrite"],
        &["lock", "job", "--", "true"],
        &["locks"],
        &["sessions"],
        &["force-unlock", "job", "--reason", "test"],
        &["remove", "n3", "--dry-run"],
        &["exec", "GET", "k"],
        &["transfer-master"],
    ];
    for words in subcommands {
        // A denial that was retried would end the test by its own limit.
        let words = [&["--timeout", "1h"], words].concat();
        expect(secured.anonymous(follower), &words, 13, "[DENIED]");
        expect(secured.user(follower, "nobody", "hidden"), &words, 13, "[NOPERM]");
        let mut admin = secured.anonymous(follower);
        admin.args(["--credentials", &secured.credentials]);
        expect(admin, &words, 0, "");
    }
    let url = format!("rediss://admin:hidden@{}", secured.cluster.node(1).client);
    expect(secured.admin(), &["status", "--addr", &url], 13, "[WRONGPASS]");
    expect(secured.anonymous(1), &["status", "--tls-ca", &secured.ca], 13, "[NOAUTH]");
    expect(secured.anonymous(1), &["wait-ready", "--addr", &url], 3, "[certificate-refused]");
    expect(secured.anonymous(1), &["status", "--credentials", &secured.ca], 2, "line 1");

    secured.cluster.node_mut(2).kill();
    secured.cluster.node_mut(3).kill();
    eventually("the node has no master", || match secured.admin().arg("status").output() {
        Ok(output) if output.status.code() == Some(7) => Ok(()),
        other => Err(format!("{other:?}")),
    });
    expect(secured.admin(), &["backup", &backup, "--overwrite"], 1, "only with a master");
}

#[test]
fn a_user_needs_only_the_rights_of_its_subcommand() {
    let mut cluster = Cluster::builder().set("client.role", "\"cluster\"").start();
    let follower = cluster.follower();
    let secured = Secured::new(cluster);
    let file = |name: &str| secured.cluster.directory().join(name).display().to_string();
    secured.exec("ACL SETUSER cron on >hidden ~jobs:* +@lock");
    secured.exec("ACL SETUSER probe on >hidden +warlock|ready");
    secured.exec("ACL SETUSER saver on >hidden %R~* +warlock|status +warlock|backup +acl|list");
    secured.exec("ACL SETUSER saver +warlock|ready");
    let user = |name| secured.user(follower, name, "hidden");
    expect(user("probe"), &["wait-ready"], 0, "is ready");
    expect(user("saver"), &["backup", &file("all.backup")], 0, "");
    secured.exec("ACL SETUSER saver -warlock|ready");
    expect(user("saver"), &["backup", &file("other.backup")], 13, "warlock|ready");
    let both = format!("{},{}", secured.cluster.node(1).client, secured.cluster.node(2).client);
    expect(user("cron"), &["--addr", &both.replace(',', ",redis://cron@"), "locks"], 0, "LOCK");
    expect(user("cron"), &["lock", "other", "--", "true"], 13, "[NOPERM]");

    // Such a user may not subscribe, yet learns of its turn and of the loss of its lock.
    let start = |name: &str| {
        let mut command = user("cron");
        command.args(["--json", "lock", "jobs:1", "--ttl", "1h", "--", "sleep", "3600"]);
        Process::start(&mut command, file(name).as_ref())
    };
    let shows = |part: &str, text: &dyn Fn() -> String| {
        eventually(part, || if text().contains(part) { Ok(()) } else { Err(text()) });
    };
    let first = start("first.log");
    shows("token", &|| first.log_text());
    let second = start("second.log");
    shows("waits", &|| secured.done(&["locks"]));
    for holder in [first, second] {
        shows("token", &|| holder.log_text());
        secured.done(&["force-unlock", "jobs:1", "--reason", "test"]);
        assert_eq!(holder.finish().code, Some(12));
    }

    let (credentials, pem) = (file("cron.credentials"), file("cron.pem"));
    secured.done(&["cert", "issue", "cron", "--out", &credentials]);
    fs::write(&pem, secured.done(&["cert", "issue", "cron"])).unwrap();
    let lock = ["--credentials", &credentials, "lock", "jobs:1", "--", "echo", "ran"];
    secured.exec("CONFIG SET tls-auth-clients-user off");
    expect(secured.anonymous(1), &lock, 13, "does not log in cron [NOAUTH]");
    expect(secured.anonymous(1), &lock, 13, "tls-auth-clients-user");
    secured.exec("CONFIG SET tls-auth-clients-user CN");
    expect(secured.anonymous(1), &lock, 0, "ran");
    let flags = ["--tls-ca", &secured.ca, "--tls-cert", &pem, "--tls-key", &pem];
    expect(secured.anonymous(1), &[&flags, &lock[2..]].concat(), 0, "ran");
}

#[test]
fn a_failure_says_what_the_user_lacks_and_what_has_happened() {
    let secured = Secured::new(Cluster::start());
    secured.exec("ACL SETUSER deputy on >hidden ~a:* +@all -acl -config");
    let deputy = || secured.user(1, "deputy", "hidden");
    let keys = ["CERT ISSUE admin", "CERT ROTATE-CA", "CERT ROTATE-CA FINISH", "TOKEN create"];
    for line in keys.into_iter().chain(["SECURE INIT 00", "SECURE ROTATE", "SECURE ENFORCE"]) {
        let words = Vec::from_iter(["exec", "WARLOCK"].into_iter().chain(line.split(' ')));
        expect(deputy(), &words, 13, "'acl|setuser'");
        let dry_run = [&["exec", "ACL", "DRYRUN", "deputy"], &words[1..]].concat();
        expect(secured.admin(), &dry_run, 0, "'acl|setuser'");
    }
    for words in [["cert", "ca"], ["secure", "status"], ["token", "list"]] {
        expect(deputy(), &words, 0, "");
    }

    for (call, code) in [("'get', 'b:1'", 13), ("'lpop', 'a:count'", 1)] {
        let script = format!("redis.call('incr', 'a:count'); return redis.call({call})");
        expect(deputy(), &["exec", "eval", &script, "0"], code, "What the script wrote before");
    }
    expect(deputy(), &["exec", "GET", "a:count"], 0, "2");
    expect(secured.user(1, "deputy", ""), &["status"], 13, "WARLOCK_PASSWORD");

    let mut command = deputy();
    command.args(["--json", "lock", "a:job", "--ttl", "1h", "--", "sleep", "3600"]);
    let holder = Process::start(&mut command, &secured.cluster.directory().join("holder.log"));
    eventually("the lock is held", || match holder.log_text() {
        text if text.contains("token") => Ok(()),
        text => Err(text),
    });
    secured.exec("ACL SETUSER deputy resetkeys");
    secured.exec("LOCK.FORCE a:job revoked");
    let finished = holder.finish();
    assert!(finished.code == Some(12) && finished.log.contains("NOPERM"), "{}", finished.log);
}
