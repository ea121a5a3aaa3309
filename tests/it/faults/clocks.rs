//! Wall clocks that are years off: what a date means, and what becomes of keys.

use warlock_support::{Root, needs};
use warlock_tests::{Builder, Client, Cluster, Disk, WallClock, done, eventually, run_ok, text};

const TEN_YEARS: i64 = 3652 * 86_400;

/// Prepares a cluster whose nodes have wall clocks of their own; nothing runs yet.
pub(crate) fn with_clocks(builder: Builder) -> (Cluster, Vec<WallClock>) {
    let mut cluster = builder.prepare();
    let clocks: Vec<WallClock> = cluster.nodes.iter().map(WallClock::of).collect();
    for (node, clock) in cluster.nodes.iter_mut().zip(&clocks) {
        node.wrap(clock.environment());
    }
    (cluster, clocks)
}

pub(crate) fn start(cluster: &mut Cluster) {
    cluster.nodes.iter_mut().for_each(warlock_tests::Node::start);
    cluster.await_ready();
}

/// The date by the true clock of this machine, in seconds since the Unix epoch.
fn today() -> i64 {
    run_ok("date", &["+%s"]).trim().parse().expect("date prints a number")
}

/// By how many seconds the cluster's date is wrong.
fn error(client: &mut Client) -> i64 {
    let time = client.text(&["TIME"]);
    let seconds = time.split(|it: char| !it.is_ascii_digit()).find(|it| !it.is_empty());
    seconds.expect("TIME has seconds").parse::<i64>().expect("TIME has seconds") - today()
}

/// A session that ends at a date lives, and one that ended does not.
#[track_caller]
fn expect_dates_to_hold(client: &mut Client) {
    let (later, before) = ((today() + 3600).to_string(), (today() - 60).to_string());
    client.ok(&["SET", "session", "x", "EXAT", &later]);
    assert_eq!(client.text(&["GET", "session"]), "x");
    assert_eq!(client.text(&["EXPIRETIME", "session"]), later);
    client.ok(&["SET", "old session", "x", "EXAT", &before]);
    assert_eq!(client.text(&["GET", "old session"]), "nil");
}

#[test]
fn one_wrong_wall_clock_costs_nothing_after_a_power_failure() {
    needs!(WallClock::library());
    for wrong in [TEN_YEARS, -TEN_YEARS, -today()] {
        let (mut cluster, clocks) = with_clocks(Cluster::builder());
        start(&mut cluster);
        let mut client = cluster.node(2).connect();
        client.ok(&["SET", "lock", "me", "EX", "600"]);
        client.ok(&["SET", "dated", "me", "EXAT", &(today() + 600).to_string()]);
        cluster.nodes.iter_mut().for_each(warlock_tests::Node::kill);
        clocks[0].set(wrong);
        // The one with the wrong clock is there first.
        cluster.node_mut(1).start();
        start_others(&mut cluster);
        let mut client = cluster.node(2).connect();
        assert_eq!(client.text(&["GET", "lock"]), "me", "{wrong}");
        assert_eq!(client.text(&["GET", "dated"]), "me", "{wrong}");
        expect_dates_to_hold(&mut client);
        assert!(error(&mut client).abs() < 60, "{wrong}: {} s off", error(&mut client));
        eventually("status names the wrong clock", || {
            let status = client.text(&["WARLOCK", "STATUS"]);
            let marks = status.matches("clock_ahead_ms").count();
            if marks == 3 { Ok(()) } else { Err(status) }
        });
    }
}

const fn acquire(owner: &str) -> [&str; 5] {
    ["LOCK.ACQUIRE", "native", owner, "PX", "600000"]
}

#[test]
fn an_outage_that_a_majority_has_measured_counts_against_keys_and_not_against_locks() {
    needs!("redis-server", WallClock::library());
    for backend in ["memory", "disk", "redis"] {
        // The allocator of a backing Redis does not start under libfaketime.
        let builder = Cluster::builder()
            .set("backend.kind", &format!("{backend:?}"))
            .set("backend.program", "\"env -u LD_PRELOAD redis-server\"");
        let (mut cluster, clocks) = with_clocks(builder);
        start(&mut cluster);
        cluster.await_company();
        let mut client = cluster.node(1).connect();
        client.ok(&["SET", "lock", "me", "EX", "600"]);
        client.ok(&["SET", "remembered", "me", "EX", "86400"]);
        client.ok(&acquire("me"));
        // All nodes have noted their clocks by then.
        await_time_left(&mut client, 599_000);
        cluster.nodes.iter_mut().for_each(warlock_tests::Node::pause);
        cluster.nodes.iter_mut().for_each(warlock_tests::Node::kill);
        clocks.iter().for_each(|clock| clock.set(7200));
        for started in [&[1, 2][..], &[3]] {
            started.iter().for_each(|id| cluster.node_mut(*id).start());
            cluster.await_ready();
            let mut client = cluster.node(started[0]).connect();
            assert_eq!(client.text(&["GET", "lock"]), "nil", "{backend}");
            let left: i64 = client.text(&["TTL", "remembered"]).parse().unwrap();
            assert!((78_000..=79_200).contains(&left), "{backend}: {left} s");
            assert_eq!(client.text(&acquire("thief")), "nil", "{backend}");
        }
        cluster.await_agreement();
    }
}

#[test]
fn an_outage_counts_against_keys_if_the_nodes_stop_one_after_the_other() {
    needs!(WallClock::library());
    for returning in [[1, 2], [1, 3], [2, 3]] {
        let (mut cluster, clocks) = with_clocks(Cluster::builder());
        start(&mut cluster);
        cluster.await_company();
        let mut client = cluster.node(3).connect();
        client.ok(&["SET", "lock", "me", "EX", "600"]);
        client.ok(&acquire("me"));
        await_time_left(&mut client, 599_000);
        cluster.node_mut(1).kill();
        await_time_left(&mut client, 597_000);
        cluster.node_mut(2).kill();
        eventually("the last node has no master", || match cluster.node(3).known_master() {
            Ok(master) => Err(format!("{master:?}")),
            Err(_) => Ok(()),
        });
        cluster.node_mut(3).kill();
        clocks.iter().for_each(|clock| clock.set(7200));
        returning.iter().for_each(|id| cluster.node_mut(*id).start());
        cluster.await_ready();
        let mut client = cluster.node(returning[0]).connect();
        assert_eq!(client.text(&["GET", "lock"]), "nil", "{returning:?}");
        assert_eq!(client.text(&acquire("thief")), "nil", "{returning:?}");
    }
}

#[test]
fn a_lock_lasts_while_a_node_runs_whose_disk_hangs() {
    needs!(Root, "mkfs.ext4", WallClock::library());
    let disk = Disk::new(256 * 1024 * 1024);
    let builder = Cluster::builder().data(3, disk.path().join("data"));
    let (mut cluster, clocks) = with_clocks(builder);
    start(&mut cluster);
    let mut client = cluster.node(3).connect();
    client.ok(&acquire("me"));
    let _stalled = disk.stall();
    cluster.node(1).await_log("its disk does not confirm writes in time");
    for node in [1, 2] {
        cluster.node_mut(node).kill();
        clocks[usize::from(node) - 1].set(TEN_YEARS);
    }
    cluster.node_mut(1).start();
    cluster.node_mut(2).start();
    let token = eventually("two nodes serve", || {
        let mut client = cluster.node(1).try_connect().map_err(|error| error.to_string())?;
        client.fate(&acquire("thief")).done()
    });
    assert_eq!(text(&token), "nil");
}

/// The outage is no longer than each clock says that counts from what it showed itself.
#[test]
fn a_clock_that_is_set_right_during_an_outage_does_not_make_it_longer() {
    needs!(WallClock::library());
    set_right_during_an_outage(1);
}

/// The third clock was right all the time, but its node has not seen the lock taken.
#[test]
fn a_node_that_missed_the_end_of_one_outage_does_not_count_it_to_the_next() {
    needs!(WallClock::library());
    set_right_during_an_outage(2);
}

fn set_right_during_an_outage(wrong: usize) {
    let (mut cluster, clocks) = with_clocks(Cluster::builder());
    start(&mut cluster);
    cluster.nodes.iter_mut().for_each(warlock_tests::Node::kill);
    // A long outage, after which so many clocks have stood still, and one node is late.
    clocks[wrong..].iter().for_each(|clock| clock.set(7200));
    cluster.node_mut(1).start();
    cluster.node_mut(2).start();
    eventually("two nodes serve", || cluster.node(2).known_master());
    let mut client = cluster.node(2).connect();
    client.ok(&["SET", "lock", "me", "EX", "600"]);
    client.ok(&acquire("me"));
    await_time_left(&mut client, 599_000);
    [1, 2].iter().for_each(|id| cluster.node_mut(*id).kill());
    clocks.iter().for_each(|clock| clock.set(7200));
    start(&mut cluster);
    let mut client = cluster.node(3).connect();
    assert_eq!(client.text(&acquire("thief")), "nil");
    // A majority of clocks that jump ends keys early, as in Redis.
    assert_eq!(client.text(&["GET", "lock"]), if wrong == 1 { "me" } else { "nil" });
    assert!(error(&mut client) > 7000, "the date follows the clocks");
}

/// One during maintenance, the others in a power failure.
#[test]
fn clocks_that_are_set_one_after_the_other_end_no_lock() {
    needs!(WallClock::library());
    let (mut cluster, clocks) = with_clocks(Cluster::builder());
    start(&mut cluster);
    cluster.node_mut(3).kill();
    clocks[2].set(7200);
    let mut client = cluster.node(2).connect();
    client.ok(&["SET", "lock", "me", "EX", "600"]);
    client.ok(&acquire("me"));
    await_time_left(&mut client, 597_000);
    [1, 2].iter().for_each(|id| cluster.node_mut(*id).kill());
    clocks.iter().for_each(|clock| clock.set(7200));
    start(&mut cluster);
    assert_eq!(cluster.node(3).connect().text(&acquire("thief")), "nil");
}

/// As at a boot, where programs start before the clock is synchronised.
#[test]
fn clocks_that_are_set_right_before_there_is_a_master_end_no_lock() {
    needs!(WallClock::library());
    let (mut cluster, clocks) = with_clocks(Cluster::builder());
    clocks.iter().for_each(|clock| clock.set(-7200));
    start(&mut cluster);
    cluster.node(2).connect().ok(&acquire("me"));
    cluster.nodes.iter_mut().for_each(warlock_tests::Node::kill);
    cluster.node_mut(1).start();
    cluster.node(1).await_log("no master: 2 of 3 voters are needed");
    clocks.iter().for_each(|clock| clock.set(0));
    start_others(&mut cluster);
    assert_eq!(cluster.node(3).connect().text(&acquire("thief")), "nil");
}

/// The date comes with each batch, and so on every disk that has the lock.
#[test]
fn an_outage_counts_for_nothing_that_was_taken_after_it() {
    needs!(WallClock::library());
    let (mut cluster, clocks) = with_clocks(Cluster::builder());
    start(&mut cluster);
    cluster.nodes.iter_mut().for_each(warlock_tests::Node::kill);
    clocks.iter().for_each(|clock| clock.set(7200));
    cluster.node_mut(2).start();
    cluster.node_mut(3).start();
    let lock = ["SET", "lock", "me", "EX", "600"];
    eventually("two nodes serve", || {
        let mut client = cluster.node(2).try_connect().map_err(|error| error.to_string())?;
        client.fate(&lock).done()
    });
    [2, 3].iter().for_each(|id| cluster.node_mut(*id).kill());
    start(&mut cluster);
    let mut client = cluster.node(1).connect();
    assert_eq!(client.text(&["SET", "lock", "thief", "EX", "600", "NX"]), "nil");
}

#[test]
fn no_node_tells_a_time_to_live_that_has_run_on() {
    let mut cluster = Cluster::start();
    let mut client = cluster.node(1).connect();
    client.ok(&["SET", "lock", "me", "EX", "60"]);
    await_time_left(&mut client, 58_000);
    cluster.node_mut(2).terminate();
    cluster.node_mut(2).start();
    let left = eventually("the node answers", || {
        let mut client = cluster.node(2).try_connect().map_err(|error| error.to_string())?;
        client.fate(&["PTTL", "lock"]).done()
    });
    let left: i64 = text(&left).parse().expect("a number");
    assert!(left <= 58_000, "{left} ms are left");
}

/// The date lags in the same way after a majority was frozen.
#[test]
fn a_backup_waits_until_the_date_has_followed_the_clocks() {
    needs!(WallClock::library());
    let (mut cluster, clocks) = with_clocks(Cluster::builder());
    start(&mut cluster);
    clocks.iter().for_each(|clock| clock.set(7200));
    let mut client = cluster.node(1).connect();
    eventually("the node has seen the clocks", || {
        let status = client.text(&["WARLOCK", "STATUS"]);
        let is_seen = status.matches("\"clock_ahead_ms\":7").count() >= 2;
        if is_seen || error(&mut client) > 7000 { Ok(()) } else { Err(status) }
    });
    let file = cluster.directory().join("late.backup");
    let facts = done(cluster.node(1), &["--json", "backup", &file.to_string_lossy()]);
    let facts: serde_json::Value = serde_json::from_str(&facts).expect("it prints JSON");
    let date = run_ok("date", &["+%s", "--date", facts["date"].as_str().expect("it has a date")]);
    assert!(date.trim().parse::<i64>().expect("a number") > today() + 7000, "{facts}");
}

fn await_time_left(client: &mut Client, ms: i64) {
    eventually("time passes", || {
        let left = client.text(&["PTTL", "lock"]);
        if left.parse::<i64>().is_ok_and(|left| left <= ms) { Ok(()) } else { Err(left) }
    });
}

fn start_others(cluster: &mut Cluster) {
    cluster.node_mut(2).start();
    cluster.node_mut(3).start();
    cluster.await_ready();
}

#[test]
fn the_date_comes_back_when_the_wall_clocks_are_set_right() {
    needs!(WallClock::library());
    let (mut cluster, clocks) = with_clocks(Cluster::builder());
    clocks.iter().for_each(|clock| clock.set(TEN_YEARS));
    start(&mut cluster);
    let mut client = cluster.node(2).connect();
    assert!(error(&mut client) > TEN_YEARS / 2);
    client.ok(&["SET", "lock", "me", "EX", "600"]);
    clocks[..2].iter().for_each(|clock| clock.set(0));
    eventually("the date is right", || {
        let error = error(&mut client);
        if error.abs() < 5 { Ok(()) } else { Err(format!("{error} s off")) }
    });
    expect_dates_to_hold(&mut client);
    let left: i64 = client.text(&["TTL", "lock"]).parse().unwrap();
    assert!((1..=600).contains(&left), "a time to live of 600 s has {left} s left");
}

#[test]
fn the_restore_of_a_backup_from_the_future_warns_of_its_tokens() {
    needs!(WallClock::library());
    let (mut cluster, clocks) = with_clocks(Cluster::builder());
    clocks.iter().for_each(|clock| clock.set(TEN_YEARS));
    start(&mut cluster);
    let file = cluster.directory().join("backup").display().to_string();
    done(cluster.node(1), &["backup", &file]);
    cluster.nodes.iter_mut().for_each(|node| drop(node.terminate()));
    clocks[0].set(0);
    std::fs::remove_dir_all(&cluster.node(1).data).expect("the directory is there");
    let restored = cluster.node(1).run_another(&["restore", &file]);
    assert!(restored.log.contains("TOKENS MAY GO BACK"), "{}", restored.log);
}

#[test]
fn a_clock_without_a_battery_is_waited_for() {
    needs!(WallClock::library());
    let (mut cluster, clocks) = with_clocks(Cluster::builder().nodes(1));
    start(&mut cluster);
    let mut client = cluster.node(1).connect();
    client.ok(&["SET", "lock", "me", "EX", "600"]);
    cluster.node_mut(1).kill();
    clocks[0].set(-today());
    start(&mut cluster);
    let mut client = cluster.node(1).connect();
    assert_eq!(client.text(&["GET", "lock"]), "me");
    assert!(error(&mut client).abs() < 60, "it goes on from the log");
    clocks[0].set(7200);
    eventually("the date follows the clock once that is set", || {
        let error = error(&mut client) - 7200;
        if error.abs() < 5 { Ok(()) } else { Err(format!("{error} s off")) }
    });
    assert_eq!(client.text(&["GET", "lock"]), "me", "a wall clock ends no time to live");
}
