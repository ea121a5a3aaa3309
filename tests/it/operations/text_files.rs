//! Every kind of file that people edit, in every form in which their programs save it.

use std::fs;
use std::path::Path;
use std::process::Command;

use tempfile::TempDir;
use warlock_tests::{
    Archive, Builder, Cluster, Process, Redis, Secured, admin, eventually, warlockd,
};

/// A node that nothing starts.
const SETTINGS: &str = "# Mine.\nnode_id = 1\ndata_dir = \"data\"\ncluster.name = \"mine\"\n\
    [cluster.initial_members]\n1 = \"127.0.0.1:7379\"\n";

/// A users file. Without line ends, the comment would swallow the users, or one user the rules of
/// the next.
const USERS: &str = "user default on nopass ~* &* +@all\n# More.\nuser a on >one\nuser b on >two\n";

fn forms(text: &str) -> [(&'static str, Vec<u8>); 7] {
    let windows = format!("\u{feff}{}", text.replace('\n', "\r\n"));
    [
        ("clean", text.into()),
        ("no last line end", text.trim_end().into()),
        ("CR LF and blank lines", (text.replace('\n', "\r\n") + "\r\n\r\n").into()),
        ("bare CR", text.replace('\n', "\r").into()),
        ("UTF-16 LE", windows.encode_utf16().flat_map(u16::to_le_bytes).collect()),
        ("UTF-16 BE", windows.encode_utf16().flat_map(u16::to_be_bytes).collect()),
        ("byte order mark", windows.into()),
    ]
}

/// Checks that, for each form of `text`, the `outcome` of using the file contains `expected`.
#[track_caller]
fn read_alike(file: &Path, text: &str, expected: &str, mut outcome: impl FnMut() -> String) {
    for (form, bytes) in forms(text) {
        fs::write(file, bytes).unwrap();
        let found = outcome();
        assert!(found.contains(expected), "{form}: {found}");
    }
}

/// Checks as `read_alike` does, and that UTF-16 without a byte order mark is refused with advice.
#[track_caller]
fn check(file: &Path, text: &str, expected: &str, mut outcome: impl FnMut() -> String) {
    fs::write(file, Vec::from_iter(text.encode_utf16().flat_map(u16::to_le_bytes))).unwrap();
    let refusal = outcome();
    assert!(refusal.contains("save it as UTF-8"), "{refusal}");
    read_alike(file, text, expected, outcome);
}

/// The exit status, and all output.
fn ran(command: &mut Command) -> String {
    let finished = Process::run(command);
    format!("status {:?}: {}", finished.code, finished.log)
}

fn check_config(directory: &Path, file: &str) -> String {
    ran(Command::new(warlockd()).current_dir(directory).args(["check-config", file]))
}

fn single_node() -> Builder {
    Cluster::builder().nodes(1).founders(0).patient()
}

#[test]
fn settings_and_tokens() {
    let directory = TempDir::new().unwrap();
    let (directory, file) = (directory.path(), directory.path().join("file"));
    check(&file, SETTINGS, "status Some(0)", || check_config(directory, "file"));
    let conf = "# Mine.\nport 6390\nmaxclients 77\n";
    check(&file, conf, "connections_max = 77", || check_config(directory, "file"));

    let token = format!("# For n4.\nwarlock-join-1.{0}.{0}\n", "ab".repeat(32));
    fs::write(directory.join("a.toml"), format!("cluster.token_file = 'file'\n{SETTINGS}"))
        .unwrap();
    // Founders may share any bytes, so no form is refused.
    read_alike(&file, &token, "it holds a join token", || check_config(directory, "a.toml"));
    let mut join = Command::new(admin());
    join.env("_WARLOCK_MACHINE", directory).args(["join", "--token-file"]).arg(&file);
    check(&file, &token, "names no member", || ran(&mut join));
}

#[test]
fn users() {
    let directory = TempDir::new().unwrap();
    let file = directory.path().join("users.acl");
    fs::write(&file, USERS).unwrap();
    let cluster = single_node().set("security.users_file", &format!("{file:?}")).start();
    let mut client = cluster.node(1).connect();
    check(&file, USERS, "OK OK OK", || {
        client.ok(&["ACL", "DELUSER", "a", "b"]);
        let loaded = client.call(&["ACL", "LOAD"]).unwrap();
        let log_in = |words: [&str; 3]| cluster.node(1).connect().call(&words).unwrap();
        let replies = [loaded, log_in(["AUTH", "a", "one"]), log_in(["AUTH", "b", "two"])];
        replies.each_ref().map(warlock_tests::text).join(" ")
    });
}

#[test]
fn credentials_certificates_and_keys() {
    let mut secured = Secured::new(single_node().start());
    let directory = secured.cluster.directory().to_owned();
    let file = directory.join("file");
    let [login, ca] = [&secured.credentials, &secured.ca].map(|it| fs::read_to_string(it).unwrap());
    let mut ping = secured.anonymous(1);
    ping.arg("--credentials").arg(&file).args(["exec", "PING"]);
    check(&file, &login, "PONG", || ran(&mut ping));
    let mut ping = secured.admin();
    ping.arg("--tls-ca").arg(&file).args(["exec", "PING"]);
    check(&file, &ca, "PONG", || ran(&mut ping));

    let tls = "tls.cert_file = 'file'\ntls.key_file = 'file'\ntls.ca_file = 'file'\n";
    fs::write(directory.join("a.toml"), format!("{tls}{SETTINGS}")).unwrap();
    let issued = secured.done(&["cert", "issue", "admin"]) + &ca;
    check(&file, &issued, "status Some(0)", || check_config(&directory, "a.toml"));

    let [key, backup] = ["ca.key", "backup"].map(|it| directory.join(it).display().to_string());
    secured.done(&["backup", &backup]);
    let node = secured.cluster.node(1).data.display().to_string();
    secured.done(&["cert", "save-key", "--data-dir", &node, &key]);
    let node = secured.cluster.node_mut(1);
    node.kill();
    check(&file, &fs::read_to_string(key).unwrap(), "status Some(0)", || {
        let _absent = fs::remove_dir_all(&node.data);
        let restored = node.run_another(&["restore", &backup, "--ca-key", file.to_str().unwrap()]);
        format!("status {:?}: {}", restored.code, restored.log)
    });
}

#[test]
fn the_key_of_an_archive() {
    let (cluster, archive) = (single_node().start(), Archive::in_folder());
    let _archiver = archive.start(cluster.node(1).client, &[]);
    archive.await_level(cluster.node(1));
    let key = archive.path("key");
    let text = fs::read_to_string(&key).unwrap();
    check(key.as_ref(), &text, "digest", || format!("{:?}", archive.restore("verify", &[])));
}

#[test]
fn the_password_of_a_backing_redis() {
    let mut cluster = single_node().set("backend.kind", "\"redis\"").prepare();
    let (mut redis, file) =
        (Redis::start(&cluster, &["--databases", "17"]), cluster.directory().join("password"));
    redis.run("CONFIG SET requirepass secret");
    let (address, node) = (redis.address.to_string(), cluster.node_mut(1));
    read_alike(&file, "secret\n", "OK", || {
        let path = file.to_str().unwrap();
        node.start_with(&["--backend.address", &address, "--backend.password_file", path]);
        eventually("the node is ready", || node.ask("READY"));
        let reply = node.connect().ok(&["SET", "key", "value"]);
        node.terminate();
        warlock_tests::text(&reply)
    });
}
