//! A master that stands still does not know that time has passed.

use std::thread;
use std::time::{Duration, Instant};

use warlock_resp::Value;
use warlock_support::{Root, needs};
use warlock_tests::{Client, Cluster, Fate, Register, Traffic, done, eventually, let_time_pass};

/// Length of the lease that the clusters of these tests have, by default.
const LEASE: Duration = Duration::from_millis(500);

#[test]
fn a_paused_master_answers_nothing_stale_when_it_runs_on() {
    needs!(Root);
    let mut cluster = Cluster::start();
    let register = Register::new("register");
    for _ in 0..3 {
        let old = cluster.master();
        let mut waiting: Vec<Client> = (0..8).map(|_| cluster.node(old).connect()).collect();
        for client in &mut waiting {
            assert!(matches!(register.raise(client), Fate::Done(_)));
        }
        let began = Instant::now();
        cluster.node_mut(old).pause();
        // Also a connection that the process has not even accepted.
        waiting.push(cluster.node(old).connect());
        let early = ask_twice(&mut waiting, &register);
        let new = cluster.master();
        assert_ne!(new, old);
        let mut writer = cluster.node(new).connect();
        for _ in 0..10 {
            let fate = register.raise(&mut writer);
            assert!(matches!(fate, Fate::Done(_)), "{fate:?}");
        }
        // Requests that lie in the socket of the paused process since after those writes.
        let late = ask_twice(&mut waiting, &register);
        let_time_pass("the pause outlasts three leases", began + 3 * LEASE);
        // The worst case: requests are read before anything else of the process can notice the
        // time.
        let node = cluster.node_mut(old);
        node.favour_threads("client-io");
        node.resume();
        for client in &mut waiting {
            for floor in [early, early, late, late] {
                register.judge(floor, &Fate::of(client.receive()));
            }
        }
        cluster.node(old).treat_threads_alike();
        cluster.await_ready();
    }
}

#[test]
fn leases_outlast_a_restart_with_a_shorter_one() {
    let mut cluster = Cluster::start();
    let register = Register::new("register");
    // The settings say less, and the log is replayed only after the silence has begun.
    done(cluster.node(1), &["lease", "3s"]);
    let old = cluster.master();
    let mut reader = cluster.node(old).connect();
    eventually("the master trusts the longer lease", || {
        let status = cluster.node(old).status()?;
        let left = status["nodes"][usize::from(old) - 1]["lease_ms_left"].as_u64();
        if left > Some(2500) { Ok(()) } else { Err(status.to_string()) }
    });
    assert!(matches!(register.raise(&mut reader), Fate::Done(_)));
    cluster.node_mut(old).pause();
    let others = cluster.others(old);
    for &other in &others {
        cluster.node_mut(other).kill();
        cluster.node_mut(other).start();
    }
    let connect = || cluster.node(others[0]).try_connect().map_err(|error| error.to_string());
    let mut writer = eventually("the node listens again", connect);
    eventually("the others elect one of them", || register.raise(&mut writer).done().map(drop));
    let floor = register.expect();
    reader.queue(&["GET", "register"]);
    reader.flush().expect("the kernel takes requests for a paused process");
    cluster.node_mut(old).resume();
    register.judge(floor, &Fate::of(reader.receive()));
}

/// Writes two reads into each socket without waiting for replies. What they may show at least.
fn ask_twice(clients: &mut [Client], register: &Register) -> u64 {
    let floor = register.expect();
    for client in clients {
        client.queue(&["GET", "register"]);
        client.queue(&["GET", "register"]);
        client.flush().expect("the kernel takes requests for a paused process");
    }
    floor
}

#[test]
fn pauses_of_any_length_lose_nothing_and_show_nothing_stale() {
    let mut cluster = Cluster::start();
    let register = Register::new("register");
    let traffic = Traffic::start(3, &cluster.addresses());
    for tenths in [1, 5, 9, 12, 25] {
        let master = cluster.master();
        let mut reader = cluster.node(master).connect();
        let mut writer = cluster.node(cluster.others(master)[0]).connect();
        assert!(matches!(register.raise(&mut writer), Fate::Done(_)));
        let began = Instant::now();
        cluster.node_mut(master).pause();
        thread::scope(|scope| {
            // Asked now, answered when the process runs on; meanwhile others may write.
            scope.spawn(|| register.read(&mut reader));
            scope.spawn(|| register.raise(&mut writer));
            let_time_pass("the pause has its length", began + LEASE * tenths / 10);
            cluster.node_mut(master).resume();
        });
        for (_, mut client) in cluster.clients() {
            register.read(&mut client);
        }
        traffic.await_acknowledged(50);
    }
    cluster.await_ready();
    let ledger = traffic.stop();
    ledger.check(&mut cluster.clients());
    cluster.await_agreement();
}

#[test]
fn writes_in_the_socket_of_a_paused_master_get_an_honest_answer() {
    let mut cluster = Cluster::start();
    let old = cluster.master();
    let mut client = cluster.node(old).connect();
    cluster.node_mut(old).pause();
    client.send(&["SET", "k", "from the past"]).unwrap();
    let new = cluster.master();
    let mut other = cluster.node(new).connect();
    other.ok(&["SET", "k", "new"]);
    cluster.node_mut(old).resume();
    let fate = Fate::of(client.receive());
    let found = other.text(&["GET", "k"]);
    match fate {
        // It began before the other write and ended after it, so it may take effect after it.
        Fate::Done(_) => assert_eq!(found, "from the past"),
        Fate::NotExecuted(text) => assert_eq!(found, "new", "after {text}"),
        Fate::Unknown(_) => assert!(found == "new" || found == "from the past", "{found}"),
    }
}

#[test]
fn a_command_that_waits_for_a_master_is_not_executed_once_its_client_has_left() {
    let builder = Cluster::builder().set("client.workers", "1");
    let mut cluster = builder.set("client.request_timeout_ms", "10000").start();
    let master = cluster.master();
    let others = cluster.others(master);
    others.iter().for_each(|&other| cluster.node_mut(other).pause());
    eventually("the master notices", || match cluster.node(master).known_master() {
        Ok(known) => Err(format!("n{known} is the master")),
        Err(_) => Ok(()),
    });
    let mut patient = cluster.node(master).connect();
    patient.send(&["INCR", "asked"]).expect("the node listens");
    // `WAIT` is answered by the core. The second one is behind all that the only worker has read
    // in the turn of the first.
    let mut witness = cluster.node(master).connect();
    let mut await_core = || (0..2).for_each(|_| _ = witness.ok(&["WAIT", "0", "0"]));
    // As libraries do whose time is up, before they ask again.
    for hang_up in [drop, Client::reset] {
        let mut hasty = cluster.node(master).connect();
        hasty.ok(&["PING"]);
        hasty.send(&["INCR", "asked"]).expect("the node listens");
        hasty.send(&["SET", "lock", "gone"]).expect("the node listens");
        await_core();
        hang_up(hasty);
    }
    await_core();
    others.iter().for_each(|&other| cluster.node_mut(other).resume());
    assert_eq!(Fate::of(patient.receive()), Fate::Done(Value::Integer(1)));
    assert_eq!(patient.text(&["EXISTS", "lock"]), "0", "nobody holds it");
    assert_eq!(patient.text(&["GET", "asked"]), "1");
}
