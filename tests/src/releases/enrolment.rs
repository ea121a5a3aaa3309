//! Records the machines that `init` and `join TOKEN` have set up, and unpacks them for tests.
//!
//! A token, a membership and a certificate name addresses and dates. So each machine has a network
//! of its own with a fixed address, and tests set its clock to the date of the recording.

use std::collections::BTreeSet;
use std::fs;
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use serde_json::Value as Json;

use super::names::add_json;
use super::{Release, add_fixed_addresses, data, fixed_address};
use crate::{Cluster, Finished, Process, Programs, WallClock, eventually, run_ok};

/// The settings file of a machine.
pub const SETTINGS: &str = "etc/warlock/warlock.toml";
/// The command that has founded the recorded cluster.
pub const INIT: &str = "init --etcd --gateway --uses 2 --ttl 365d";
/// The command that has created the recorded file `app.credentials`.
pub const USER_ADD: &str = "user add app --prefix app: --out app.credentials";

/// Precedes the only path in a settings file. The record has the path of a real machine.
const DATA_DIR: &str = "\ndata_dir = \"";

/// Four machines without systemd. A directory stands in for the file system of each.
#[derive(Debug)]
pub struct Machines {
    cluster: Cluster,
    clock: WallClock,
}

impl Machines {
    /// Machines with `programs`, and with the settings file that `release` has shipped.
    ///
    /// # Panics
    /// Without root.
    #[must_use]
    pub fn new(release: &Release, programs: &Programs) -> Self {
        let cluster = Cluster::builder().nodes(4).with_network().prepare();
        let mut machines = Self { clock: WallClock::of(cluster.node(1)), cluster };
        let installed = machines.install(programs);
        add_fixed_addresses(&machines.cluster);
        for id in 1..=4 {
            let settings = machines.root(id).join(SETTINGS);
            fs::create_dir_all(settings.with_file_name(""))
                .and_then(|()| fs::copy(release.path("warlock.toml"), &settings))
                .expect("a file can be copied");
            let node = machines.cluster.node_mut(id);
            (node.settings, node.client) = (settings, SocketAddr::from((fixed_address(id), 6379)));
            node.install(&installed, &[]);
        }
        machines
    }

    /// Gives machines 1 and 2 their recorded files, and returns the recorded token.
    ///
    /// # Panics
    /// If the release has no such record.
    #[must_use]
    pub fn unpack(&self, release: &Release) -> String {
        data::unpack(release, "enrolment", self.cluster.directory());
        for id in [1, 2] {
            self.move_data_dir(id, "", &self.root(id).to_string_lossy());
        }
        let read = |name| fs::read_to_string(self.path(name)).expect("it was recorded");
        self.clock.set(read("date").parse::<i64>().expect("the date is a number") - now_s());
        read("token")
    }

    /// Runs `init` or `join`, and returns its JSON.
    ///
    /// # Panics
    /// If it fails.
    #[track_caller]
    pub fn enrol(&self, id: u16, line: &str) -> Json {
        let said = self.done(id, &format!("--json {line} --advertise {}", fixed_address(id)));
        serde_json::from_str(&said).expect("it prints only JSON")
    }

    /// Starts the node of a machine, and waits until it listens.
    pub fn start(&mut self, id: u16) {
        let node = self.cluster.node_mut(id);
        node.start();
        eventually("the node listens", || node.try_connect().map_err(|why| why.to_string()));
    }

    /// What `warlock-admin` prints for a command that must succeed.
    ///
    /// # Panics
    /// If it fails.
    #[track_caller]
    pub fn done(&self, id: u16, line: &str) -> String {
        let finished = self.admin(id, line);
        assert_eq!(finished.code, Some(0), "{line}: {}", finished.log);
        finished.log
    }

    /// Runs `warlock-admin` as root of a machine. All machines share its working directory.
    #[must_use]
    pub fn admin(&self, id: u16, line: &str) -> Finished {
        let wrapper = self.clock.environment();
        let mut command = self.cluster.network().command(id, Path::new(&wrapper[0]));
        command.args(&wrapper[1..]).arg(self.path("warlock-admin")).args(line.split(' '));
        command.env("_WARLOCK_MACHINE", self.root(id)).current_dir(self.cluster.directory());
        Process::run(&mut command)
    }

    /// The directory that stands in for `/`.
    #[must_use]
    pub fn root(&self, id: u16) -> PathBuf {
        self.path(&format!("m{id}"))
    }

    fn path(&self, name: &str) -> PathBuf {
        self.cluster.directory().join(name)
    }

    /// `warlock-admin` runs the `warlockd` beside it with an empty environment, so that one is a
    /// script which sets the clock.
    fn install(&self, programs: &Programs) -> Programs {
        let [warlockd, admin] = ["warlockd", "warlock-admin"].map(|name| self.path(name));
        let clock = self.clock.environment().join("' '");
        let script =
            format!("#!/bin/sh\nexec '{clock}' '{}' \"$@\"\n", programs.warlockd.display());
        fs::write(&warlockd, script)
            .and_then(|()| fs::set_permissions(&warlockd, fs::Permissions::from_mode(0o755)))
            .expect("a file can be written");
        run_ok("cp", &[&programs.admin, &admin]);
        Programs { warlockd, admin }
    }

    fn move_data_dir(&self, id: u16, from: &str, to: &str) {
        let path = self.root(id).join(SETTINGS);
        let text = fs::read_to_string(&path).expect("the machine has settings");
        let (before, after) = text.split_once(&[DATA_DIR, from].concat()).expect("a data_dir");
        fs::write(path, [before, DATA_DIR, to, after].concat()).expect("a file can be written");
    }
}

/// The keys in the JSON of `init` and of `join`, as in `enrolment.list`.
#[must_use]
pub fn names(founded: &Json, joined: &Json) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    add_json("json warlock-admin init: $", founded, &mut names);
    add_json("json warlock-admin join TOKEN: $", joined, &mut names);
    names
}

/// Two machines form a cluster, and its token admits one more.
pub(super) fn record(release: &Release) {
    let mut machines = Machines::new(release, &release.programs());
    let founded = machines.enrol(1, INIT);
    let token = founded["token"].as_str().expect("init prints a token");
    machines.start(1);
    machines.done(1, "wait-ready");
    let joined = machines.enrol(2, &format!("join {token}"));
    machines.start(2);
    assert_eq!(machines.enrol(2, &format!("join {token}"))["seat"], "voter");
    machines.done(2, USER_ADD);
    machines.done(2, "quota set app: 1mb");
    machines.done(2, "--credentials app.credentials exec SET app:key value");
    for id in [2, 1] {
        machines.cluster.node_mut(id).terminate();
        machines.move_data_dir(id, &machines.root(id).to_string_lossy(), "");
    }
    fs::write(machines.path("token"), token)
        .and_then(|()| fs::write(machines.path("date"), now_s().to_string()))
        .expect("a file can be written");
    let files = ["m1", "m2", "app.credentials", "token", "date"];
    data::pack(release, "enrolment", machines.cluster.directory(), &files);
    release.write_list("enrolment.list", names(&founded, &joined));
}

fn now_s() -> i64 {
    UNIX_EPOCH.elapsed().expect("the clock is set").as_secs().cast_signed()
}
