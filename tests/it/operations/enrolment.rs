//! `warlock-admin init` and `join TOKEN`, on machines without systemd. A directory stands in for
//! each, and a loopback address that belongs to this process.

use std::fs;
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::process::{self, Command};

use serde_json::Value;
use tempfile::TempDir;
use warlock_tests::{Client, Finished, Machine, Process, eventually, warlockd};

const SETTINGS: &str = "etc/warlock/warlock.toml";
const DATA: &str = "var/lib/warlock";

struct Host {
    node: Option<Process>,
    address: String,
    root: TempDir,
}

/// No other test of this process uses the same `number`, which is below 16.
fn address(number: u32) -> String {
    let [_, high, middle, low] = (process::id() % (1 << 18) * 16 + number).to_be_bytes();
    format!("127.{}.{middle}.{low}", 64 | high)
}

impl Host {
    fn new(number: u32) -> Self {
        let root = TempDir::with_prefix("warlock-enrolment-").expect("a directory can be made");
        let host = Self { node: None, address: address(number), root };
        fs::create_dir_all(host.path("etc/warlock")).expect("it is ours");
        fs::write(host.path(SETTINGS), include_str!("../../../config/warlock.toml"))
            .expect("it is ours");
        host
    }

    fn path(&self, relative: &str) -> PathBuf {
        self.root.path().join(relative)
    }

    fn admin(&self, line: &str) -> Finished {
        let mut command = Command::new(warlockd().with_file_name("warlock-admin"));
        command.env("_WARLOCK_MACHINE", self.root.path()).args(line.split(' '));
        Process::run(&mut command)
    }

    /// Runs `init` or `join`, which must succeed.
    #[track_caller]
    fn enrol(&self, line: &str) -> Value {
        let done = self.admin(&format!("--json {line} --advertise {}", self.address));
        assert_eq!(done.code, Some(0), "{}", done.log);
        serde_json::from_str(&done.log).expect("it prints only JSON")
    }

    /// Runs `init` or `join`, which must fail for this `cause` and leave no trace.
    #[track_caller]
    fn is_refused(&self, line: &str, cause: &str) {
        let before = self.files();
        let done = self.admin(&format!("{line} --advertise {}", self.address));
        assert!(done.code != Some(0) && done.log.contains(cause), "{}", done.log);
        assert_eq!(self.files(), before);
    }

    /// The names near the top, and the settings.
    fn files(&self) -> (Vec<PathBuf>, Vec<u8>) {
        let listed = ["", "etc/warlock", "var/lib"].map(|it| fs::read_dir(self.path(it)));
        let entries = listed.into_iter().flatten().flatten();
        let mut names = Vec::from_iter(entries.map(|it| it.expect("it is ours").path()));
        names.sort();
        (names, fs::read(self.path(SETTINGS)).expect("it is ours"))
    }

    /// Runs the start command in a `result`, and waits until root can log in.
    fn start(&mut self, result: &Value) {
        let words =
            Vec::from_iter(result["start_command"].as_str().expect("it is text").split(' '));
        let mut command = Command::new(words[0]);
        self.node = Some(Process::start(command.args(&words[1..]), &self.path("etc/log")));
        let done = self.admin("wait-ready");
        assert!(done.code == Some(0) && done.log.contains("is ready"), "{}", done.log);
    }

    #[track_caller]
    fn awaits(&self, line: &str, text: &str) {
        eventually(text, || {
            let log = self.admin(line).log;
            if log.contains(text) { Ok(()) } else { Err(log) }
        });
    }
}

fn join_with(result: &Value) -> String {
    format!("join {}", result["token"].as_str().expect("it is text"))
}

#[test]
fn machines_are_enrolled_and_a_cluster_is_founded_once() {
    let _machine = Machine::reserve();
    let [mut first, mut second, third] = [1, 2, 3].map(Host::new);
    let founded = first.enrol("init --uses 1 --etcd");
    let join = join_with(&founded);
    second.is_refused(&join, "[cannot-connect]");
    first.start(&founded);
    let again = first.enrol("init --uses 1");
    assert_eq!((&again["token"], &again["changed"]), (&founded["token"], &false.into()));
    assert_eq!(first.enrol("init --uses 0").get("token"), None);
    let mut stranger = Client::connect(format!("{}:6379", first.address).parse().unwrap()).unwrap();
    assert!(format!("{:?}", stranger.call(&["GET", "k"])).contains("DENIED"));

    fs::write(second.path("token"), founded.to_string()).unwrap();
    let joined = second.enrol(&format!("join --token-file {}", second.path("token").display()));
    second.start(&joined);
    let again = second.enrol(&join);
    assert_eq!((&again["seat"], &again["changed"]), (&"voter".into(), &false.into()));
    assert!(fs::read_to_string(second.path(SETTINGS)).unwrap().contains("[etcd]"));
    // The manual changes this line with sed.
    assert!(fs::read_to_string(second.path(SETTINGS)).unwrap().contains("\nkind = "));
    let credentials = fs::metadata(second.path("etc/warlock/root.credentials")).unwrap();
    assert_eq!(credentials.permissions().mode() & 0o777, 0o600);
    second.awaits(&format!("--addr {} exec ACL WHOAMI", first.address), "warlock-root-n2");
    third.is_refused(&join, "was used by another");
    third.is_refused("join TOKEN", "it begins with warlock-join-");

    let add = format!("user add app --prefix app: --out {}", second.path("app").display());
    second.awaits(&add, "redis-cli");
    second.awaits("cert rotate-ca", "old and the new");
    second.awaits("cert rotate-ca --finish", "the only one");
    second.awaits(&add, "exists");
    let as_app = format!("--credentials {} --addr {}", second.path("app").display(), first.address);
    second.awaits(&format!("{as_app} exec ECHO trusted-again"), "trusted-again");
    second.awaits("leave", "no longer an administrator");
    assert_eq!(first.admin("exec ACL USERS").log.matches("warlock-root").count(), 1);
    second.node.take().unwrap().finish();

    fs::remove_dir_all(second.path(DATA)).unwrap();
    second.is_refused("init", "has been a member");
    let edited = fs::read_to_string(second.path(SETTINGS)).unwrap() + "# Edited.\n";
    fs::write(second.path(SETTINGS), &edited).unwrap();
    assert_eq!(second.enrol(&join_with(&first.enrol("init")))["node"], 3);
    assert_eq!(fs::read_to_string(second.path(SETTINGS)).unwrap(), edited);
}

#[test]
fn all_machines_move_and_a_backup_is_restored_with_the_same_authority() {
    let _machine = Machine::reserve();
    let mut hosts = [5, 6].map(Host::new);
    let [first, second] = &mut hosts;
    let founded = first.enrol("init");
    first.start(&founded);
    let joined = second.enrol(&join_with(&founded));
    second.start(&joined);
    let (login, backup) = (first.path("app"), first.path("night.backup"));
    first.awaits(&format!("user add app --prefix app: --out {}", login.display()), "REDIS_URL=");
    first.awaits("exec SET app:day monday", "OK");
    first.awaits("status", "healthy");

    [first.address, second.address] = [7, 8].map(address);
    let moves = format!("readdress n1 {} n2 {} --yes", first.address, second.address);
    first.awaits(&moves, "on the machine of n2");
    second.awaits(&moves, "n2 is reached");
    first.awaits("status", &format!("{}:6379", second.address));
    first.awaits(&format!("backup {}", backup.display()), "night.backup");

    let restore = format!("init --restore {}", backup.display());
    first.node.take().unwrap().kill();
    first.awaits("status", "n1");
    first.is_refused(&restore, "--yes");
    first.is_refused(&format!("{restore} --yes"), &second.address);
    second.node.take().unwrap().kill();
    let restored = first.enrol(&format!("{restore} --yes"));
    first.start(&restored);
    assert!(first.path(DATA).join("set-aside-1/identity").exists());
    let join = join_with(&first.enrol("init"));
    second.is_refused(&join, "--yes");
    let identity = fs::read(second.path(DATA).join("identity")).unwrap();
    let revoked = first.enrol("init --uses 1");
    let join = join_with(&first.enrol("init"));
    second.is_refused(&format!("{} --yes", join_with(&revoked)), "revoked");
    assert_eq!(fs::read(second.path(DATA).join("identity")).unwrap(), identity);
    let joined = second.enrol(&format!("{join} --yes"));
    second.start(&joined);
    let as_app = format!("--credentials {} --addr {}", login.display(), second.address);
    second.awaits(&format!("{as_app} exec GET app:day"), "monday");
    assert_eq!(first.admin("exec ACL USERS").log.matches("warlock-root").count(), 2);
}

#[test]
fn wait_ready_tries_no_password_that_the_node_has_yet_to_set() {
    const HASH_OF_NEW: &str = "11507a0e2f5e69d5dfa40a62a1bd7b6ee57e6bcd85c67c9b8431b36fff21c437";
    let _machine = Machine::reserve();
    let [mut first, mut second] = [13, 14].map(Host::new);
    let founded = first.enrol("init");
    first.start(&founded);
    let joined = second.enrol(&join_with(&founded));
    second.start(&joined);

    // As during a slow join, the node takes logins, but cannot set the password of root.
    first.node.take().unwrap().kill();
    let credentials = second.path("etc/warlock/root.credentials");
    let stored = fs::read_to_string(&credentials).unwrap();
    let (before, _) = stored.split_once("password = ").unwrap();
    fs::write(credentials, format!("{before}password = new\n")).unwrap();
    let request = format!("warlock-root-n2 {HASH_OF_NEW}");
    fs::write(second.path(DATA).join("enrol-admin"), request).unwrap();
    let early = second.admin("wait-ready --timeout 1s");
    assert!(early.code == Some(4) && early.log.contains("has not served"), "{}", early.log);

    first.start(&founded);
    assert_eq!(second.admin("wait-ready").code, Some(0));
    let denials = second.admin("exec ACL LOG");
    assert!(denials.code == Some(0) && !denials.log.contains("auth"), "{}", denials.log);
}

#[test]
fn edited_settings_and_data_are_never_replaced() {
    let host = Host::new(4);
    fs::create_dir_all(host.path(DATA)).unwrap();
    fs::write(host.path(DATA).join("dump.rdb"), "").unwrap();
    host.is_refused("init", "dump.rdb");
    fs::write(host.path(SETTINGS), "node_id = 2\n").unwrap();
    host.is_refused("init", "was edited");
}

#[test]
fn a_restore_on_a_new_machine_serves_what_the_old_cluster_served() {
    let _machine = Machine::reserve();
    let [mut old, mut new] = [9, 10].map(Host::new);
    let founded = old.enrol("init --etcd --gateway --port 6390");
    old.start(&founded);
    let backup = old.path("night.backup");
    let restore = format!("init --restore {} --copy", backup.display());
    // The node declares its ports a moment after it is ready.
    let restored = eventually("the backup has the ports", || {
        old.awaits(&format!("backup {} --overwrite", backup.display()), "night.backup");
        new = Host::new(10);
        let restored = new.enrol(&restore);
        let has_port = restored["address"] == format!("{}:6390", new.address);
        if has_port { Ok(restored) } else { Err(restored.to_string()) }
    });
    new.start(&restored);
    for port in [2379, 8379] {
        TcpStream::connect((new.address.as_str(), port)).unwrap();
    }
}

#[test]
fn a_machine_moves_with_each_form_of_its_client_address() {
    let _machine = Machine::reserve();
    let mut host = Host::new(11);
    let founded = host.enrol("init");
    let forms = [r#"["HOST:6391"]"#, r#""localhost:6391,HOST:6391""#, r#""*:6391""#, "'HOST:6391'"];
    for (form, number) in forms.into_iter().zip([12, 11].into_iter().cycle()) {
        let text = fs::read_to_string(host.path(SETTINGS)).unwrap();
        let old = text.split("[client]\n").nth(1).unwrap().lines().next().unwrap();
        let new = format!("listen = {}", form.replace("HOST", &host.address));
        fs::write(host.path(SETTINGS), text.replace(old, &new)).unwrap();
        host.start(&founded);
        host.awaits("status", "master n1");
        let left = std::mem::replace(&mut host.address, address(number));
        host.awaits(&format!("readdress n1 {} --yes", host.address), "n1 is reached");
        let token = host.enrol("init")["token"].to_string();
        assert!(!token.contains(&format!("{left}:")), "{token}");
        host.node.take().unwrap().kill();
    }
}
