//! Follows "Secure a cluster" from the released version to enforced TLS and users, under load.

use std::fs;
use std::path::PathBuf;
use std::process::{Command, Output};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Instant;

use warlock_client::{Client, Credentials, Options, Value};
use warlock_tests::{Cluster, Node, eventually, let_time_pass, warlockd};

use super::Version::New;
use super::{NEWEST, PACE, await_feature_version, old_cluster, restart_as};
use crate::manual::page::Page;

/// A client that counts, reads its count, and extends a lock. Every call must succeed.
struct Load {
    rounds: Arc<AtomicI64>,
    stop: Arc<AtomicBool>,
    thread: JoinHandle<()>,
}

impl Load {
    fn start(node: &Node, credentials: Credentials, token: i64) -> Self {
        let (rounds, stop) = (Arc::new(AtomicI64::new(0)), Arc::new(AtomicBool::new(false)));
        let (address, done, stopped) = (node.client, Arc::clone(&rounds), Arc::clone(&stop));
        let work = async move {
            let options = Options::new(vec![address.to_string()]);
            let client = Client::with_credentials(options, &credentials).expect("they are valid");
            let call = async |line: String| {
                let mut words = line.split(' ');
                let name = warlock_client::Command::new(words.next().unwrap_or_default());
                let reply = client.call(&words.fold(name, |it, word| it.arg(word))).await;
                reply.unwrap_or_else(|error| panic!("{line} on {address}: {error}"))
            };
            let key = format!("app:{address}:{}", credentials.user.is_some());
            call(format!("DEL {key}")).await;
            while !stopped.load(Ordering::Relaxed) {
                let round = done.load(Ordering::Relaxed) + 1;
                assert_eq!(call(format!("INCR {key}")).await, Value::Integer(round));
                assert_eq!(call(format!("GET {key}")).await, Value::Bulk(round.to_string().into()));
                call(format!("LOCK.EXTEND app:leader {token} 30000")).await;
                done.store(round, Ordering::Relaxed);
                let_time_pass("the load is paced", Instant::now() + 3 * PACE);
            }
        };
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.expect("a runtime can be made");
        let load = Self { rounds, stop, thread: thread::spawn(move || runtime.block_on(work)) };
        load.await_progress();
        load
    }

    fn await_progress(&self) {
        let wanted = self.rounds.load(Ordering::Relaxed) + 5;
        eventually("the load goes on", || {
            assert!(!self.thread.is_finished(), "a call has failed");
            let rounds = self.rounds.load(Ordering::Relaxed);
            if rounds < wanted { Err(format!("{rounds} rounds")) } else { Ok(()) }
        });
    }

    fn finish(self) {
        self.await_progress();
        self.stop.store(true, Ordering::Relaxed);
        self.thread.join().expect("no call has failed");
    }
}

/// The operator's shell, on a machine beside the nodes.
struct Shell {
    directory: PathBuf,
    /// The page's address and settings file, and their stand-ins.
    stand_ins: [(&'static str, String); 4],
    exported: String,
}

impl Shell {
    fn new(cluster: &Cluster) -> Self {
        let node = cluster.node(1);
        let stand_ins = [
            ("10.0.0.1:6379", node.client.to_string()),
            ("127.0.0.1:6379", node.client.to_string()),
            ("/etc/warlock/warlock.toml", node.settings.display().to_string()),
            ("sudo ", String::new()),
        ];
        let programs = warlockd().parent().expect("warlockd is in a directory").display();
        let exported = format!("set -e\nPATH={programs}:$PATH\n");
        Self { directory: cluster.directory().to_owned(), stand_ins, exported }
    }

    fn try_run(&mut self, example: &str) -> Output {
        let replace = |text: String, (shown, real): &(&str, String)| text.replace(shown, real);
        let example = self.stand_ins.iter().fold(example.to_owned(), replace);
        let mut command = Command::new("sh");
        command.arg("-c").arg(format!("{}{example}", self.exported)).current_dir(&self.directory);
        let exports = example.lines().filter(|line| line.starts_with("export "));
        self.exported.extend(exports.flat_map(|line| [line, "\n"]));
        command.output().expect("sh can be started")
    }

    #[track_caller]
    fn run(&mut self, example: &str) -> String {
        let output = self.try_run(example);
        assert!(output.status.success(), "{example}: {output:?}");
        String::from_utf8_lossy(&output.stdout).into_owned()
    }

    /// The exit status and the message of a command that must fail.
    #[track_caller]
    fn refused(&mut self, command: &str) -> (i32, String) {
        let output = self.try_run(command);
        let code = output.status.code().filter(|code| *code != 0);
        let code = code.unwrap_or_else(|| panic!("{command}: {output:?}"));
        (code, String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
    }

    fn app(&self) -> Credentials {
        let credentials = Credentials::read(self.directory.join("app.credentials"));
        let credentials = credentials.expect("it exists");
        credentials.with_ca_file(self.directory.join("ca.pem")).expect("it exists")
    }
}

/// Nodes of the release on 0.0.0.0, each in a network of its own.
fn released_cluster() -> Cluster {
    let mut cluster = old_cluster("memory").with_network().prepare();
    for node in &mut cluster.nodes {
        let mut text = fs::read_to_string(&node.settings).expect("it was written");
        for (section, address) in [("client", node.client), ("peer", node.peer)] {
            let any = format!("listen = \"0.0.0.0:{}\"\n{section}.advertise", address.port());
            text = text.replace(&format!("{section}.listen"), &format!("{section}.{any}"));
        }
        fs::write(&node.settings, text).expect("it can be written");
        node.start();
    }
    cluster.await_ready();
    cluster.await_company();
    cluster
}

/// Upgrades each node, while the load is on another one.
fn upgrade(cluster: &mut Cluster, token: i64) {
    for id in [3, 1, 2] {
        let load = Load::start(cluster.node(id % 3 + 1), Credentials::default(), token);
        restart_as(cluster, id, New);
        load.finish();
    }
    await_feature_version(cluster, &[1, 2, 3], NEWEST);
    cluster.node(1).await_log("open to the network");
    assert_eq!(cluster.node(1).metric("warlock_open_to_network"), Ok(1.0));
    assert!(New.done(cluster.node(1), &["status"]).contains("warning: anybody"));
}

#[test]
fn a_released_cluster_is_secured_under_load() {
    let (page, mut cluster) = (Page::read("docs/operating/security.md"), released_cluster());
    let acquire = ["LOCK.ACQUIRE", "app:leader", "first", "PX", "30000"];
    let Value::Integer(token) = cluster.node(1).connect().ok(&acquire) else {
        panic!("the lock is free")
    };
    upgrade(&mut cluster, token);
    let start = |credentials: Credentials| -> Vec<Load> {
        cluster.nodes.iter().map(|node| Load::start(node, credentials.clone(), token)).collect()
    };
    let (mut shell, anonymous) = (Shell::new(&cluster), start(Credentials::default()));

    let [check] = page.take("Before you begin");
    assert!(shell.run(check).contains(&format!("feature version {NEWEST} is in force")));
    let said = shell.run(page.take::<1>("Initialize")[0]);
    let fingerprint = said.lines().find_map(|line| line.strip_prefix("fingerprint: ")).unwrap();
    cluster.nodes.iter().for_each(|node| node.await_log(fingerprint));
    shell.run(page.take::<1>("Create users")[0]);
    let [probe, status] = page.take("Move the clients");
    assert_eq!(shell.run(probe), "OK\n");
    let moved = start(shell.app());

    let [enforce, relax] = page.take("Enforce");
    assert!(shell.run(status).contains("n3: 1 client without TLS"));
    assert!(shell.refused(enforce).1.contains("n2: 1 client without TLS"));
    anonymous.into_iter().for_each(Load::finish);
    eventually("the old clients are gone", || {
        let said = shell.run(status);
        if said.contains("listed below") { Err(said) } else { Ok(()) }
    });
    shell.run(enforce);
    let stranger = "WARLOCK_CREDENTIALS= warlock-admin exec GET app:test";
    assert_eq!(shell.refused(stranger).0, 13);
    assert_eq!(shell.refused(&stranger.replace("exec", "--tls-ca ca.pem exec")).0, 13);
    shell.run(relax);
    assert_eq!(shell.run(stranger), "1\n");
    shell.run(enforce);

    let [rotate, finish] = page.take("Rotate keys");
    shell.run(rotate);
    shell.run(finish);
    assert_eq!(shell.run(probe), "OK\n");
    assert!(!shell.run(status).contains(fingerprint));
    regain_access(&page, &mut shell);
    moved.into_iter().for_each(Load::finish);
    page.assert_all_taken();
}

fn regain_access(page: &Page, shell: &mut Shell) {
    let (_, said) = shell.refused("warlock-admin exec ACL DELUSER admin");
    assert!(said.contains("create another administrator"), "{said}");
    let [reset, save] = page.take("Regain access");
    shell.run(reset);
    assert_eq!(shell.refused("warlock-admin status").0, 13);
    shell.run(save);
    let trail = shell.run(page.take::<1>("Read the audit trail")[0]);
    for act in ["SECURE INIT", "SETUSER app", "SECURE ENFORCE", "ROTATE-CA FINISH", "reset-admin"] {
        assert!(trail.contains(act), "{act}: {trail}");
    }
    assert!(!trail.contains(&shell.app().password.unwrap_or_default()), "{trail}");
}
