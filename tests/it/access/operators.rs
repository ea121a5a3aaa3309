//! An operator's command names the login that it lacks, and locks no administrator out.

use std::fs;
use std::os::unix::fs::{MetadataExt, chown};
use std::process::{Command, Output};

use warlock_support::{Root, needs};
use warlock_tests::{Cluster, Secured, admin, done, eventually, operate};

fn said(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).split_whitespace().collect::<Vec<_>>().join(" ")
}

#[test]
fn a_command_for_the_master_of_a_protected_cluster_names_the_missing_login() {
    needs!(Root, "ip");
    let mut cluster = Cluster::builder().with_network().prepare();
    let directory = cluster.directory().to_owned();
    let socket = |id: u16| directory.join(format!("n{id}.sock")).display().to_string();
    cluster
        .nodes
        .iter_mut()
        .for_each(|it| it.start_with(&["--client.unix_socket", &socket(it.id)]));
    cluster.await_ready();
    cluster.await_company();
    let master = cluster.master();
    let follower = cluster.others(master)[0];
    // With priority, the roles outlast an election on a busy machine.
    done(cluster.node(master), &["priority", &master.to_string(), "1"]);
    done(cluster.node(master), &["exec", "CONFIG", "SET", "protected-mode", "yes"]);
    for (node, words, who) in [
        (follower, "transfer-master", "the master at"),
        (follower, "leave", "the master at"),
        (follower, "remove n1 --dry-run", "the master at"),
        (master, "leave", "the next master at"),
    ] {
        eventually(words, || {
            let mut command = Command::new(admin());
            let output = command.args(["-s", &socket(node)]).args(words.split(' ')).output();
            let (output, wanted) = (output.unwrap(), [who, "needs a login", "--credentials"]);
            assert!(!output.status.success(), "{words}: {output:?}");
            let is_named = wanted.iter().all(|it| said(&output).contains(it));
            (is_named && output.status.code() == Some(13)).then_some(()).ok_or(said(&output))
        });
    }
}

#[test]
fn a_join_from_another_machine_says_where_to_run_it() {
    needs!(Root, "ip");
    let mut cluster = Cluster::builder().nodes(1).with_network().prepare();
    let node = cluster.node_mut(1);
    node.become_newcomer(1, "");
    let settings = fs::read_to_string(&node.settings).unwrap().replace("join = \"\"\n", "");
    fs::write(&node.settings, settings).unwrap();
    node.start_with(&["--security.protected", "on"]);
    eventually("the node refuses", || {
        let said = said(&operate(node, &["join", &node.peer.to_string()]));
        (said.contains("no login") && said.contains("on the machine of")).then_some(()).ok_or(said)
    });
}

#[test]
fn the_end_of_a_rotation_renews_or_protects_the_certificates_of_administrators() {
    needs!(Root);
    let secured = Secured::new(Cluster::builder().nodes(1).start());
    let path = |name: &str| secured.cluster.directory().join(name);
    let run = |words: &str| {
        let mut command = secured.anonymous(1);
        command.args(words.split(' ')).current_dir(path(".")).output().unwrap()
    };
    let done = |words: &str| {
        let output = run(words);
        assert!(output.status.success(), "{words}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    };
    secured.exec("CONFIG SET tls-auth-clients-user CN");
    for (user, rules) in [("ana", "+@all"), ("ben", "+@all"), ("app", "+get")] {
        secured.exec(&format!("ACL SETUSER {user} on ~* {rules}"));
        secured.done(&["cert", "issue", user, "--out", path(user).to_str().unwrap()]);
    }
    chown(path("ana"), Some(1234), None).unwrap();
    done("--credentials ana exec ACL DELUSER admin");
    done("--credentials ana cert rotate-ca");

    let flags = "--tls-ca ana --tls-cert ana --tls-key ana";
    let refusal = said(&run(&format!("{flags} cert rotate-ca --finish --force")));
    assert!(refusal.contains("--tls-cert") && refusal.contains("would-lock-out"), "{refusal}");
    let refusal = said(&run("--credentials ana cert rotate-ca --finish"));
    assert!(refusal.contains("authority: ben [would-lock-out]"), "{refusal}");
    assert_eq!(done("--credentials ben cert ca").matches("BEGIN").count(), 2);

    done("--credentials ben cert rotate-ca --finish");
    for user in ["ana", "ben"] {
        assert_eq!(done(&format!("--credentials {user} exec ACL WHOAMI")).trim(), user);
    }
    assert_eq!(done("--credentials ben cert ca").matches("BEGIN").count(), 1);
    assert_eq!(fs::metadata(path("ana")).unwrap().uid(), 1234);
}
