//! `warlock-admin user`.

use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::process::{Command, Output, Stdio};

use warlock_client::Credentials;
use warlock_support::{Root, needs};
use warlock_tests::{Client, Cluster, Http, Secured, admin, done, eventually, operate};

use super::reply;
use crate::manual::page::Page;

/// Runs `user add` with words that have spaces between them, for a file beside the nodes.
fn add(cluster: &Cluster, words: &str, file: &str) -> Output {
    let file = cluster.directory().join(file);
    let start = ["--json", "user", "add", "--out", file.to_str().unwrap()];
    operate(cluster.node(1), &Vec::from_iter(start.into_iter().chain(words.split(' '))))
}

#[track_caller]
fn result(output: &Output) -> serde_json::Value {
    assert!(output.status.success(), "{output:?}");
    serde_json::from_slice(&output.stdout).unwrap()
}

#[track_caller]
fn assert_refused(output: &Output, wanted: &str) {
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && said.contains(wanted), "{wanted}: {output:?}");
}

/// Asserts the verdicts for commands that have commas between them.
#[track_caller]
fn assert_rights(client: &mut Client, user: &str, allowed: &str, denied: &str) {
    for (lines, is_allowed) in [(allowed, true), (denied, false)] {
        for line in lines.split(", ") {
            let verdict = reply(client, &format!("ACL DRYRUN {user} {line}"));
            let wanted = if is_allowed { "OK" } else { "has no permissions" };
            assert!(verdict.contains(wanted), "{user}: {line}: {verdict}");
        }
    }
}

const HARMFUL: &str = "FUNCTION DELETE f, FUNCTION FLUSH, FUNCTION LOAD f, FUNCTION RESTORE f, \
    FUNCTION KILL, FUNCTION DUMP, FUNCTION LIST, SCRIPT FLUSH, SCRIPT KILL, FLUSHALL, FLUSHDB, \
    SWAPDB 0 1, CLIENT KILL ID 1, CLIENT PAUSE 1, CLIENT UNBLOCK 1, CLIENT LIST, MONITOR, \
    MIGRATE h 1 a:1 0 1, CONFIG SET a b, ACL SETUSER x, LOCK.FORCE a:1 why, SHUTDOWN, \
    WARLOCK TRANSFER, ETCD.IMPORT BEGIN 1";

#[test]
fn a_user_gets_its_prefixes_and_nothing_that_harms_others() {
    let cluster = Cluster::builder().nodes(1).start();
    let client = &mut cluster.node(1).connect();
    for (name, flags) in [
        ("app", r"--prefix a: --prefix b*[x]?\"),
        ("reader", "--prefix a: --read-only --etcd"),
        ("etcd", "--prefix a: --etcd"),
        ("all", "--all-keys --etcd"),
    ] {
        result(&add(&cluster, &format!("{name} {flags}"), name));
        let common = "GET a:1, KEYS *, INFO, ROLE, TIME, CLUSTER SLOTS, SENTINEL MASTERS, MULTI, \
            CLIENT SETNAME x, SUBSCRIBE a:1 +switch-master, PSUBSCRIBE a:*, LOCK.INFO a:1, \
            SUBSCRIBE __lock__:a:1, XREAD STREAMS __watch__:a: 0, EVAL_RO x 1 a:1";
        assert_rights(client, name, common, HARMFUL);
    }
    let writes = "SET a:1 v, PUBLISH a:1 m, EVAL x 1 a:1, FCALL f 1 a:1, SESSION.OPEN 1000, \
        LOCK.ACQUIRE a:1 me PX 1 NOTIFY __session__:1, FEED.CREATE __watch__:a: PREFIX a:, \
        BLMOVE a:1 a:2 LEFT LEFT 0, SORT a:1 STORE a:2, SUBSCRIBE __session__:1";
    let foreign = "GET c, GET bb[x]?\\, GET b*x?\\, GET b*[x]y\\, SUBSCRIBE c, PSUBSCRIBE *, \
        LOCK.ACQUIRE c me PX 1, PUBLISH +switch-master m, PUBLISH __lock__:a:1 m, \
        PUBLISH __session__:1 m, PSUBSCRIBE __session__:*, FEED.DROP __watch__:c, \
        ETCD.TXN_RO GET a:1";
    assert_rights(client, "app", writes, foreign);
    assert_rights(client, "app", r"SET b*[x]?\1 v, FEED.CREATE a:f PREFIX b*[x]?\", "SET b v");
    assert_rights(client, "reader", "ETCD.TXN_RO GET a:1, ETCD.SUBSCRIBE", writes);
    assert_rights(client, "reader", "ETCD.LEASE_RO LIST", "ETCD.LEASE GRANT 1 9, ETCD.COMPACT 1");
    assert_rights(client, "etcd", "ETCD.LEASE GRANT 1 9", "ETCD.TXN_RO GET c, ETCD.COMPACT 1");
    assert_rights(client, "all", "SET c v, PSUBSCRIBE *, ETCD.COMPACT 1", HARMFUL);
}

#[test]
fn the_rules_in_the_manual_are_those_of_the_command() {
    let cluster = Cluster::builder().nodes(1).start();
    let page = Page::read("docs/using/secure-clients.md");
    let rules = |heading| {
        let [example] = page.take(heading);
        let mut shell = Command::new("sh");
        shell.args(["-ec", &example.replace("warlock-admin", admin().to_str().unwrap())]);
        shell.env("WARLOCK_ADDR", cluster.node(1).client.to_string());
        let output = shell.current_dir(cluster.directory()).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        let client = &mut cluster.node(1).connect();
        client.ok(&["ACL", "SETUSER", "app", "resetpass"]);
        let rules = reply(client, "ACL GETUSER app");
        assert_eq!(reply(client, "ACL DELUSER app"), "1");
        rules
    };
    assert_eq!(rules("Create the user"), rules("Rights of the user"));
}

#[test]
fn a_repeated_command_finishes_its_work_and_replaces_nothing() {
    let cluster = Cluster::builder().nodes(1).start();
    let (client, path) = (&mut cluster.node(1).connect(), cluster.directory().join("app"));
    assert_eq!(result(&add(&cluster, "app --prefix a --prefix b", "app"))["created"], true);
    let (file, users) = (fs::read(&path).unwrap(), reply(client, "ACL LIST"));
    assert_eq!(result(&add(&cluster, "app --prefix b --prefix a", "app"))["created"], false);
    fs::write(cluster.directory().join("notes"), "text").unwrap();
    for (words, file, wanted) in [
        ("app --prefix a", "app", "has other rights"),
        ("app --prefix a --prefix b --read-only", "app", "has other rights"),
        ("app --prefix a --prefix b", "new", "user-exists"),
        ("default --prefix a", "new", "user-exists"),
        ("other --prefix a", "app", "file-exists"),
        ("other --prefix a", "notes", "file-exists"),
        ("other --prefix a", ".", "file-exists"),
        ("other --prefix a", "missing/new", "file-not-writable"),
        (">other --prefix a", "new", "ERR"),
        ("other --prefix=", "new", "--all-keys"),
        ("other --prefix a\tb", "new", "spaces"),
    ] {
        assert_refused(&add(&cluster, words, file), wanted);
    }
    assert!(!cluster.directory().join("new").exists());
    assert_eq!(reply(client, "ACL LIST"), users);

    // This is the state after an interruption.
    client.ok(&["ACL", "DELUSER", "app"]);
    fs::set_permissions(&path, fs::Permissions::from_mode(0o644)).unwrap();
    assert_refused(&add(&cluster, "app --prefix a --prefix b", "app"), "others may know");
    fs::set_permissions(&path, fs::Permissions::from_mode(0o600)).unwrap();
    assert_eq!(result(&add(&cluster, "app --prefix a --prefix b", "app"))["created"], true);
    assert_eq!((fs::read(&path).unwrap(), reply(client, "ACL LIST")), (file, users));

    let prefixes = |count, length| {
        let prefix = |it| format!(" --prefix {it:*>length$}");
        format!("wide{}", (0..count).map(prefix).collect::<String>())
    };
    assert_refused(&add(&cluster, &prefixes(33, 100), "wide"), "at most 32");
    assert_refused(&add(&cluster, &prefixes(32, 101), "wide"), "at most 100");
    result(&add(&cluster, &prefixes(32, 100), "wide"));
}

#[test]
fn of_concurrent_commands_for_one_name_only_one_succeeds() {
    let cluster = Cluster::builder().nodes(1).start();
    let children = ["a", "b", "c"].map(|file| {
        let mut command = Command::new(admin());
        command.args(["user", "add", "app", "--prefix", file, "--out", file]);
        command.env("WARLOCK_ADDR", cluster.node(1).client.to_string());
        command.current_dir(cluster.directory()).stdout(Stdio::null()).stderr(Stdio::null());
        (file, command.spawn().unwrap())
    });
    let successes = children.map(|(file, mut child)| {
        let is_done = child.wait().unwrap().success();
        assert_eq!(cluster.directory().join(file).exists(), is_done);
        usize::from(is_done)
    });
    assert_eq!(successes.iter().sum::<usize>(), 1);
}

#[test]
fn the_file_belongs_to_who_ran_sudo_and_the_printed_line_logs_in() {
    needs!(Root, "redis-cli");
    let secured = Secured::new(Cluster::builder().nodes(1).start());
    let path = secured.cluster.directory().join("the app's file");
    let mut command = secured.admin();
    command.args(["user", "add", "app", "--prefix", "a:", "--out"]).arg(&path);
    let output = command.env("SUDO_UID", "1234").env("SUDO_GID", "1234").output().unwrap();
    assert!(output.status.success() && output.stderr.is_empty(), "{output:?}");
    let metadata = fs::metadata(&path).unwrap();
    assert_eq!((metadata.uid(), metadata.mode() & 0o777), (1234, 0o600));

    let said = String::from_utf8(output.stdout).unwrap();
    assert!(!said.contains(&Credentials::read(&path).unwrap().password.unwrap()));
    let line = format!("{} ACL WHOAMI", said.lines().last().unwrap());
    let output = Command::new("sh").args(["-c", &line]).output().unwrap();
    assert_eq!(output.stdout, b"app\n", "{line}: {output:?}");
    let url = said.lines().find(|it| it.contains("REDIS_URL=")).unwrap();
    let line = format!(r#"{url}; redis-cli -u "$REDIS_URL" --cacert "$0" ACL WHOAMI"#);
    let output = Command::new("sh").args(["-c", &line]).arg(&path).output().unwrap();
    assert_eq!(output.stdout, b"app\n", "{line}: {output:?}");
    let mut app = secured.anonymous(1);
    let output = app.arg("--credentials").arg(&path).args(["lock", "a:1", "--", "true"]).output();
    assert!(output.as_ref().unwrap().status.success(), "{output:?}");
    assert_eq!(secured.exec("ACL LOG"), "", "the client is denied nothing");
}

/// Runs `user rotate` for the file `app` beside the nodes.
fn rotate(cluster: &Cluster, words: &str) -> Output {
    let file = cluster.directory().join("app");
    let start = ["--json", "user", "rotate", "--out", file.to_str().unwrap()];
    operate(cluster.node(1), &Vec::from_iter(start.into_iter().chain(words.split(' '))))
}

fn password(cluster: &Cluster) -> String {
    Credentials::read(cluster.directory().join("app")).unwrap().password.unwrap()
}

#[test]
fn a_rotation_ends_only_when_every_node_says_that_nobody_uses_the_old_password() {
    let mut cluster = Cluster::builder().start();
    cluster.await_company();
    result(&add(&cluster, "app --prefix app:", "app"));
    let (old, mut worker) = (password(&cluster), cluster.node(3).connect());
    worker.ok(&["AUTH", "app", &old]);
    worker.ok(&["CLIENT", "SETNAME", "forgotten"]);
    assert_eq!(result(&rotate(&cluster, "app"))["changed"], true);
    let new = password(&cluster);
    assert_eq!(result(&rotate(&cluster, "app"))["changed"], false);
    assert!(new != old && new == password(&cluster));

    assert_refused(&rotate(&cluster, "app --finish --unused-for 0s"), "(forgotten) is logged in");
    worker.ok(&["AUTH", "app", &old]);
    worker.ok(&["AUTH", "app", &new]);
    assert_refused(&rotate(&cluster, "app --finish"), "has used it");
    cluster.node_mut(3).kill();
    eventually("the node is missed", || {
        let output = rotate(&cluster, "app --finish --unused-for 0s");
        assert!(!output.status.success(), "{output:?}");
        let said = String::from_utf8_lossy(&output.stderr).into_owned();
        said.contains("n3: cannot be asked").then_some(()).ok_or(said)
    });
    cluster.node_mut(3).start();
    cluster.await_ready();
    cluster.await_company();
    let mut worker = cluster.node(2).connect();
    worker.ok(&["AUTH", "app", &new]);
    assert_refused(&rotate(&cluster, "app --finish"), "n3: has started");
    for is_changed in [true, false] {
        let output = rotate(&cluster, "app --finish --unused-for 0s");
        assert_eq!(result(&output)["changed"], is_changed);
    }
    assert!(reply(&mut worker, &format!("AUTH app {old}")).contains("WRONGPASS"));
}

#[test]
fn a_rotation_sees_the_clients_of_the_gateway_and_of_the_etcd_port() {
    let cluster = Cluster::builder().with_etcd().nodes(1).with_gateway().start();
    let node = cluster.node(1);
    result(&add(&cluster, "app --prefix app: --etcd", "app"));
    for (address, path, name) in [
        (node.gateway_address(), "/v1/login", "user"),
        (node.etcd_address(), "/v3/auth/authenticate", "name"),
    ] {
        let login = serde_json::json!({ name: "app", "password": password(&cluster) });
        result(&rotate(&cluster, "app"));
        let answer = Http::connect(address).unwrap().json("POST", path, &login);
        assert!(answer.json()["token"].is_string(), "{path}");
        assert_refused(&rotate(&cluster, "app --finish"), "n1: 127.");
        result(&rotate(&cluster, "app --finish --force"));
    }
}

#[test]
fn a_rotation_waits_for_an_etcd_holder_that_has_shown_no_password_lately() {
    let cluster = Cluster::builder().nodes(1).start();
    result(&add(&cluster, "app --prefix app: --etcd", "app"));
    result(&rotate(&cluster, "app"));
    let mut holder = cluster.node(1).connect();
    holder.ok(&["AUTH", "app", &password(&cluster)]);
    holder.ok(&["ETCD.LEASE", "GRANT", "7", "900"]);
    holder.ok(&["ETCD.TXN", "PUT", "app:job/7", "v", "LEASE", "7"]);
    assert_refused(&rotate(&cluster, "app --finish --unused-for 0s"), "holds app:job (etcd)");
    assert_eq!(result(&rotate(&cluster, "app --finish --unused-for 1h"))["changed"], true);
}

#[test]
fn an_interrupted_rotation_is_completed_and_users_are_listed_and_removed() {
    let cluster = Cluster::builder().nodes(1).start();
    let (node, draft) = (cluster.node(1), cluster.directory().join("app.next"));
    let listed = || result(&operate(node, &["--json", "user", "list"]))["users"].clone();
    result(&add(&cluster, "app --prefix app:", "app"));
    for (drawn, was_added) in [("first", false), ("second", true)] {
        Credentials::new("app", drawn).write(&draft).unwrap();
        if was_added {
            node.connect().ok(&["ACL", "SETUSER", "app", &format!(">{drawn}")]);
            assert_refused(&rotate(&cluster, "app --finish"), "lacks the newest password");
        }
        result(&rotate(&cluster, "app"));
        assert!(password(&cluster) == drawn && !draft.exists());
        assert_eq!(listed()[0]["passwords"], 2);
        result(&rotate(&cluster, "app --finish"));
        assert_eq!(listed()[0]["passwords"], 1);
    }
    node.connect().ok(&["ACL", "SETUSER", "app", ">third"]);
    assert_refused(&rotate(&cluster, "app"), "has 2 passwords");
    assert_refused(&rotate(&cluster, "default"), "no password to rotate");
    assert!(done(node, &["user", "list"]).contains("~app:*"));
    for is_removed in [true, false] {
        let output = operate(node, &["--json", "user", "remove", "app"]);
        assert_eq!(result(&output)["removed"], is_removed);
    }
    assert_eq!(listed()[0]["name"], "default");
    assert_refused(&rotate(&cluster, "app"), "there is no user app");
}
