//! The client's locks and `warlock-admin lock` against a real cluster that fails.

use std::fs;
use std::process::Command as Program;
use std::time::Duration;

use rustix::process::Signal;
use serde_json::{Value as Json, json};
use tokio::runtime::Builder;
use tokio::task::yield_now;
use tokio::time::timeout;
use warlock_client::{Client, Command, Options};
use warlock_support::{Root, needs};
use warlock_tests::{Cluster, PATIENCE, Process, admin, done, eventually, operate, run_ok};

/// Long enough for a change of master on a slow machine.
const TTL: Duration = Duration::from_secs(8);

/// Tells its token and the process of its child, and waits for that.
const PARENT: &str = "tail -f /dev/null & echo holds $WARLOCK_TOKEN $! .; wait";

fn run<T>(test: impl Future<Output = T>) -> T {
    let runtime = Builder::new_current_thread().enable_all().build().expect("there is a runtime");
    runtime.block_on(async { timeout(PATIENCE, test).await }).expect("the test ends in time")
}

/// A client that begins with the node `first`.
fn client(cluster: &Cluster, first: u16) -> Client {
    let nodes = [first].into_iter().chain(cluster.others(first));
    Client::new(Options::new(nodes.map(|id| cluster.node(id).client.to_string())))
}

async fn await_waiters(client: &Client, name: &str, count: usize) {
    while !client.lock_info(name).await.is_ok_and(|lock| lock.waiters.len() == count) {
        yield_now().await;
    }
}

/// Starts `warlock-admin lock` with a script.
fn lock(cluster: &Cluster, name: &str, ttl: &str, script: &str) -> Process {
    let nodes: Vec<_> = cluster.addresses().iter().map(ToString::to_string).collect();
    let mut program = Program::new(admin());
    program.args([
        "--addr",
        &nodes.join(","),
        "lock",
        name,
        "--ttl",
        ttl,
        "--",
        "sh",
        "-c",
        script,
    ]);
    Process::start(&mut program, &cluster.directory().join(format!("{name}.log")))
}

/// The token and the child that [`PARENT`] has told of.
fn holding(process: &Process) -> (String, String) {
    eventually("the program runs", || {
        let log = process.log_text();
        match log.split_whitespace().collect::<Vec<_>>()[..] {
            ["holds", token, child, ".", ..] => Ok((token.to_owned(), child.to_owned())),
            _ => Err(log.clone()),
        }
    })
}

fn await_death(process: &str) {
    eventually("the child of the program is dead", || {
        match fs::read_to_string(format!("/proc/{process}/stat")) {
            Ok(state) if !state.contains(") Z ") => Err(state),
            Ok(_) | Err(_) => Ok(()),
        }
    });
}

/// The node goes on answering its clients, and has no news for them. The sessions last as long as
/// the test may, so that no stall of the machine ends them.
#[test]
fn waiter_is_granted_although_its_node_is_cut_off() {
    needs!(Root, "ip");
    let mut cluster = Cluster::builder().with_network().start();
    let (master, follower) = (cluster.master(), cluster.follower());
    let (near, far) = (client(&cluster, master), client(&cluster, follower));
    run(async {
        let holder = near.session(PATIENCE).await.unwrap().lock("job").wait().await.unwrap();
        let lock = far.session(PATIENCE).await.unwrap().lock("job");
        let waiter = tokio::spawn(async move { lock.wait().await.unwrap() });
        await_waiters(&near, "job", 1).await;
        for other in cluster.others(follower) {
            cluster.network().mute(follower, other);
            cluster.network().mute(other, follower);
        }
        holder.release().await.unwrap();
        waiter.await.unwrap().check().await.unwrap();
    });
}

#[test]
fn an_operator_who_names_all_nodes_is_not_misled_by_one_that_is_cut_off() {
    needs!(Root, "ip");
    let mut cluster = Cluster::builder().with_network().start();
    let cut = cluster.follower();
    cluster.node(cut).connect().ok(&["LOCK.ACQUIRE", "job", "me", "PX", "600000"]);
    let mut nodes = vec![cluster.node(cut).client.to_string()];
    for other in cluster.others(cut) {
        cluster.network().mute(cut, other);
        cluster.network().mute(other, cut);
        nodes.push(cluster.node(other).client.to_string());
    }
    eventually("it notices", || match cluster.node(cut).known_master() {
        Ok(known) => Err(format!("n{known} is the master")),
        Err(_) => Ok(()),
    });
    let file = cluster.directory().join("backup").display().to_string();
    let expect = |words: &[&str], code, said: &str| {
        let output = Program::new(admin()).args(["--addr", &nodes.join(",")]).args(words).output();
        let output = output.expect("warlock-admin can be started");
        let has_said = String::from_utf8_lossy(&output.stdout).contains(said);
        assert!(has_said && output.status.code() == Some(code), "{words:?}: {output:?}");
    };
    expect(&["check"], 5, &format!("if n{cut} stops, the cluster keeps running"));
    expect(&["backup", &file], 0, "backup: cluster");
    expect(&["locks"], 0, "job");
    expect(&["force-unlock", "job", "--reason", "stuck"], 0, "taken from 1 holder");
}

#[test]
fn modes_exclude_whom_they_should_and_nothing_is_left_behind() {
    let mut cluster = Cluster::start();
    let follower = cluster.follower();
    let client = client(&cluster, follower);
    run(async {
        let session = client.session(TTL).await.unwrap();
        let (permits, shared) = (session.lock("p").permits(2), session.lock("s").shared());
        let held = [permits.wait().await.unwrap(), permits.wait().await.unwrap()];
        assert!(permits.try_acquire().await.unwrap().is_none());
        let holder = async || permits.acquire_within(Duration::ZERO).await.unwrap_err().to_string();
        // After a stall, the message goes without the holder.
        let mut said = holder().await;
        for _ in 0..60 {
            said = if said.contains("has held") { said } else { holder().await };
        }
        assert!(said.ends_with(" s, as one of 2 holders"), "{said}");
        let readers = [shared.wait().await.unwrap(), shared.wait().await.unwrap()];
        let both = session.lock("p").also("s");
        tokio::select! {
            guard = both.wait() => panic!("{guard:?}"),
            () = await_waiters(&client, "s", 1) => {}
        }
        await_waiters(&client, "s", 0).await;
        assert!(both.wait_for(Duration::from_millis(1)).await.unwrap().is_none());
        drop((held, readers));
        let guard = both.wait().await.unwrap();
        assert_eq!(guard.query(&Command::new("INCR").arg("n")).await, Ok(1));
        drop((guard, both, permits, shared, session));
        while !client.sessions().await.unwrap().is_empty() {
            yield_now().await;
        }
        assert_eq!(client.locks("*").await, Ok(Vec::new()));

        let election = client.election("leader");
        let mut observer = election.observe();
        assert_eq!(observer.changed().await, Ok(None));
        let session = client.session(TTL).await.unwrap();
        let (guard, told) = tokio::join!(election.campaign(&session, "a#1"), observer.changed());
        let (guard, leader) = (guard.unwrap(), told.unwrap().unwrap());
        assert_eq!((leader.candidate.as_str(), leader.token), ("a#1", guard.token()));
        session.close().await.unwrap();
        assert!(!guard.is_held());
        assert_eq!(observer.changed().await, Ok(None));
    });
}

#[test]
fn program_runs_under_a_lock_until_that_is_forced() {
    let cluster = Cluster::start();
    let node = cluster.node(1);
    let code = |words: &[&str]| operate(node, words).status.code();
    assert_eq!(code(&["lock", "job", "--", "sh", "-c", "test $WARLOCK_LOCK && exit 42"]), Some(42));
    assert_eq!(code(&["lock", "job", "--", "no-such-program"]), Some(127));
    let told = operate(node, &["--json", "lock", "job", "--", "printenv", "WARLOCK_TOKEN"]);
    let [token, grant] = [told.stdout, told.stderr].map(|it| serde_json::from_slice::<Json>(&it));
    assert_eq!(grant.unwrap(), json!({ "lock": "job", "token": token.unwrap() }));
    let holder = lock(&cluster, "job", "15s", PARENT);
    let (token, child) = holding(&holder);
    for wait in ["0", "50ms"] {
        assert_eq!(code(&["lock", "job", "--shared", "--wait", wait, "--", "true"]), Some(11));
    }
    let locks: Json = serde_json::from_str(&done(node, &["--json", "locks", "j*"])).unwrap();
    let claim = &locks["locks"][0]["holders"][0];
    assert_eq!(claim["token"].to_string(), token);
    assert_eq!(locks["locks"][0]["waiters"], Json::Array(Vec::new()));
    let sessions: Json = serde_json::from_str(&done(node, &["--json", "sessions"])).unwrap();
    assert_eq!(sessions["sessions"][0]["id"], claim["session"]);
    assert!(done(node, &["locks"]).contains(&token));
    done(node, &["force-unlock", "job", "--reason", "a test"]);
    assert_eq!(holder.finish().code, Some(12));
    await_death(&child);

    let holder = lock(&cluster, "trapped", "15s", &format!("trap 'exit 43' TERM; {PARENT}"));
    holding(&holder);
    holder.signal(Signal::TERM);
    assert_eq!(holder.finish().code, Some(43));
}

#[test]
fn a_waiting_program_starts_after_warlock_admin_was_replaced() {
    let cluster = Cluster::builder().steady().founders(0).start();
    let (node, installed) = (cluster.node(1), cluster.directory().join("warlock-admin"));
    run_ok("cp", &[admin(), &installed]);
    let token = node.connect().text(&["LOCK.ACQUIRE", "job", "first", "PX", "600000"]);
    let mut command = Program::new(&installed);
    command.args(["--addr", &node.client.to_string(), "lock", "job", "--ttl", "10m"]);
    command.args(["--", "sh", "-c", "exit 42"]);
    let standby = Process::start(&mut command, &cluster.directory().join("standby.log"));
    run(await_waiters(&client(&cluster, 1), "job", 1));
    fs::remove_file(&installed).unwrap();
    fs::write(&installed, "another version").unwrap();
    node.connect().ok(&["LOCK.RELEASE", "job", &token]);
    let finished = standby.finish();
    assert_eq!(finished.code, Some(42), "{}", finished.log);
}

#[test]
fn program_outlives_neither_its_holder_nor_its_session() {
    let mut cluster = Cluster::start();
    let deaf = format!("trap '' TERM; {PARENT}");
    let [killed, stopped] = ["killed", "stopped"].map(|name| lock(&cluster, name, "3s", &deaf));
    let children = [&killed, &stopped].map(|holder| holding(holder).1);
    killed.kill();
    stopped.signal(Signal::STOP);
    children.iter().for_each(|child| await_death(child));
    done(cluster.node(1), &["lock", "stopped", "--wait", "30s", "--", "true"]);
    stopped.signal(Signal::CONT);
    assert_eq!(stopped.finish().code, Some(12));

    let alone = lock(&cluster, "alone", "3s", &deaf);
    let (_, child) = holding(&alone);
    (1..=3).for_each(|node| cluster.node_mut(node).kill());
    await_death(&child);
    assert_eq!(alone.finish().code, Some(12));
}

#[test]
fn an_outage_is_taken_neither_for_a_busy_lock_nor_for_a_dead_node() {
    let mut cluster = Cluster::start();
    cluster.node(1).connect().call(&["LOCK.ACQUIRE", "job", "other", "PX", "600000"]).unwrap();
    let mut program = Program::new(admin());
    program.arg("--addr").arg(cluster.node(1).client.to_string());
    program.args(["lock", "job", "--wait", "8s", "--", "true"]);
    let waiter = Process::start(&mut program, &cluster.directory().join("waiter.log"));
    run(await_waiters(&client(&cluster, 1), "job", 1));
    (2..=3).for_each(|node| cluster.node_mut(node).kill());
    assert!(matches!(waiter.finish().code, Some(1 | 3 | 4)));

    let late = operate(cluster.node(1), &["lock", "job", "--wait", "0", "--", "true"]);
    let complaint = String::from_utf8_lossy(&late.stderr);
    assert!(complaint.contains("[no-majority]") && !complaint.contains("connect"), "{complaint}");
    assert_eq!(late.status.code(), Some(3));
}
