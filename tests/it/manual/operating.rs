//! The operating guides. Each test follows the prose of a page and runs all of its examples.

use warlock_tests::{eventually, text};

use super::machines::Machines;
use super::page::Page;

pub(super) const HEALTHY: &str = "healthy, survives 1 failure";

/// The sections of `membership.md` that leave the members as they are.
const MAINTENANCE: [&str; 4] = [
    "Check that a node can be stopped",
    "Restart a node",
    "Transfer leadership",
    "Change settings",
];

/// Follows "Set up a cluster by hand", and stores one key.
fn three_machines() -> Machines {
    let page = Page::read("docs/operating/by-hand.md");
    let [_, open] = page.take("Let clients in");
    let mut machines = three_protected_machines();
    machines.run(1, open);
    machines
}

/// The same up to "Let clients in". The stand-ins for all machines are on loopback.
pub(super) fn three_protected_machines() -> Machines {
    let page = Page::read("docs/operating/by-hand.md");
    let [settings] = page.take("Configure the nodes");
    let [start, check] = page.take("Start the nodes");
    let [join] = page.take("Prevent a second bootstrap");
    let mut machines = Machines::new();
    for number in 1..=3 {
        machines.configure(number, &for_machine(settings, 1, number));
        machines.run(number, start);
    }
    machines.run(1, check.lines().next().expect("the example is not empty"));
    machines.await_status(1, HEALTHY);
    machines.run(1, check);
    for number in 1..=3 {
        machines.configure(number, &join.replace(".2:", if number == 2 { ".1:" } else { ".2:" }));
    }
    machines.connect(1).ok(&["SET", "day", "monday"]);
    machines
}

/// Adapts the `node_id` and the listen addresses of an example to another machine.
pub(super) fn for_machine(settings: &str, shown: u16, number: u16) -> String {
    settings
        .replace(&format!("node_id = {shown}"), &format!("node_id = {number}"))
        .replace(&format!("listen = \"10.0.0.{shown}"), &format!("listen = \"10.0.0.{number}"))
        .replace(
            &format!("advertise = \"10.0.0.{shown}"),
            &format!("advertise = \"10.0.0.{number}"),
        )
}

#[track_caller]
fn assert_data_is_on(machines: &Machines, number: u16) {
    assert_eq!(text(&machines.connect(number).ok(&["GET", "day"])), "monday");
}

/// Waits until `warlock-admin status` is healthy with exactly these nodes.
#[track_caller]
fn await_nodes(machines: &mut Machines, nodes: &[&str]) {
    eventually(&format!("the nodes are {nodes:?}"), || {
        let status = machines.try_run(1, "warlock-admin --addr 10.0.0.1:6379 status", "")?;
        let names = status.lines().filter_map(|line| line.split_whitespace().next());
        let listed = names.filter(|name| name.len() == 2 && name.starts_with('n'));
        if listed.eq(nodes.iter().copied()) { Ok(()) } else { Err(status) }
    });
}

#[test]
fn a_cluster_is_installed_and_maintained() {
    let mut machines = three_machines();
    let page = Page::read("docs/operating/membership.md");
    let maintenance = MAINTENANCE.into_iter().flat_map(|heading| page.section(heading));
    for example in maintenance.chain(Page::read("docs/operating/capacity.md").all()) {
        machines.await_status(1, HEALTHY);
        machines.run(3, example);
    }
    machines.await_status(1, "disk");
    machines.await_status(1, "master n2");
    assert_data_is_on(&machines, 3);

    for program in ["report.sh", "make", "read.sh"] {
        machines.add_program(1, program);
    }
    let page = Page::read("docs/using/shell.md");
    let [commands] = page.take("Run a program under a lock");
    let [once] = page.take("Run a job once in a period");
    let [holds] = page.take("Shortest and longest hold");
    page.assert_all_taken();
    assert_eq!(machines.run(1, commands).matches("ran under").count(), 4);
    assert_eq!(machines.run(1, &format!("{once}\n{once}")).matches("ran under").count(), 1);
    assert_eq!(machines.run(1, holds).matches("ran under").count(), 1);
}

#[test]
fn a_protected_cluster_gets_a_user_and_a_node_with_a_token() {
    let mut machines = three_protected_machines();
    let page = Page::read("docs/operating/by-hand.md");
    let [secure, _] = page.take("Let clients in");
    machines.run(1, secure);
    let password = machines.run(1, "sed -n 's/^password = //p' app.credentials");
    machines.connect(2).ok(&["AUTH", "app", password.trim()]);

    let [settings, start] = page.take("Add a node");
    let [create, token_file, manage] = page.take("Join tokens");
    machines.run(1, create);
    machines.copy("/etc/warlock/token", 1, 4);
    machines.delete_initial_members(4);
    machines.configure(4, settings);
    machines.configure(4, token_file);
    machines.run(4, &start.replace("warlock-admin members", ""));
    await_nodes(&mut machines, &["n1", "n2", "n3", "n4"]);
    let (list, revoke) = manage.split_once('\n').expect("the example has two commands");
    let listed = machines.run(1, list);
    let id = listed.lines().find(|it| it.contains("used")).and_then(|it| it.split(' ').next());
    machines.run(1, &revoke.replace("5f0c2a9e41d7", id.expect("the token is listed")));
}

#[test]
fn a_cluster_begins_with_tls_and_users() {
    let page = Page::read("docs/operating/by-hand.md");
    let [settings] = page.take("Configure the nodes");
    let [start, _] = page.take("Start the nodes");
    let [create, files, check] = page.take("Begin with TLS and users");
    let mut machines = Machines::new();
    machines.run(1, create);
    for number in [3, 2, 1] {
        for file in ["/etc/warlock/token", "/etc/warlock/users.acl"].iter().filter(|_| number > 1) {
            machines.copy(file, 1, number);
        }
        machines.configure(number, &for_machine(settings, 1, number));
        machines.configure(number, files);
        machines.run(number, start);
    }
    // It reads the file with the certificate only once.
    eventually("the node serves", || machines.try_run(1, check, ""));
}

#[test]
fn a_backup_is_restored() {
    let mut machines = three_protected_machines();
    let page = Page::read("docs/operating/backup.md");
    let [backup, piped_backup] = page.take("Create a backup");
    let [dated] = page.take("Schedule backups");
    let [bring_back] = page.take("Bring back deleted keys");
    let [stop, restore, join, start] = page.take("Restore a cluster that was set up by hand");
    // `scripts/stages/systemd-check` runs these.
    let [_] = page.take("Restore from a backup");
    let [_] = page.take("Users and certificates after a restore");
    let [copy] = page.take("Restore a copy for testing");
    page.assert_all_taken();

    machines.connect(1).ok(&["SET", "orders:1", "paid"]);
    machines.run(1, backup);
    machines.run(1, dated);
    machines.connect(1).ok(&["DEL", "orders:1"]);
    machines.run(1, bring_back);
    assert_eq!(machines.connect(1).text(&["GET", "orders:1"]), "paid");
    // Each line has a shell of its own, which need not be bash.
    machines.run(1, &piped_backup.replace("set -o pipefail", ""));
    machines.connect(1).ok(&["SET", "day", "tuesday"]);
    for number in 1..=3 {
        machines.run(number, stop);
    }
    machines.run(1, "gunzip <monday.gz | warlockd restore - --config /etc/warlock/warlock.toml");
    machines.run(1, "rm -r /var/lib/warlock");
    machines.run(1, restore);
    for number in 2..=3 {
        machines.delete_initial_members(number);
        machines.configure(number, join);
        machines.run(number, start);
    }
    machines.await_status(1, HEALTHY);
    assert_data_is_on(&machines, 3);

    for setting in [
        "node_id = 1",
        "data_dir = \"copy\"",
        "cluster.start = \"bootstrap\"",
        "client.listen = \"10.0.0.9:6379\"",
        "peer.listen = \"10.0.0.9:7379\"",
    ] {
        machines.run(1, &format!("echo '{setting}' >>copy.toml"));
    }
    machines.run(1, copy);
    assert_data_is_on(&machines, 1);
}

#[test]
fn a_cluster_is_recovered_from_one_node() {
    let mut machines = three_machines();
    let page = Page::read("docs/operating/recovery.md");
    let [stop, inspect, recover, move_aside, start] = page.take("Recover the cluster");
    page.assert_all_taken();

    machines.kill(2);
    machines.kill(3);
    machines.run(1, stop);
    machines.try_run(1, inspect, "no").expect_err("nothing is changed without a yes");
    machines.run(1, recover);
    for number in 2..=3 {
        machines.run(number, move_aside);
        machines.delete_initial_members(number);
        machines.configure(number, "start = \"join\"\njoin = \"10.0.0.1:7379\"");
        machines.run(number, start);
    }
    machines.await_status(1, HEALTHY);
    assert_data_is_on(&machines, 3);
}

/// The sections of the page are alternatives, and several remove `n3`. Here each section acts on
/// the node that the previous one added.
#[test]
fn nodes_are_added_replaced_and_removed() {
    let mut machines = three_machines();
    let by_hand = Page::read("docs/operating/by-hand.md");
    let [settings, start] = by_hand.take("Add a node");
    let [restart] = by_hand.take("Rejoin a node");
    let [readdress] = by_hand.take("Change a node's address");
    // The tests above run these.
    let [_] = by_hand.take("Configure the nodes");
    let [_, _] = by_hand.take("Start the nodes");
    let [_] = by_hand.take("Prevent a second bootstrap");
    let [_, _] = by_hand.take("Let clients in");
    let [_, _, _] = by_hand.take("Begin with TLS and users");
    let [_, _, _] = by_hand.take("Join tokens");
    by_hand.assert_all_taken();
    let page = Page::read("docs/operating/membership.md");
    for heading in MAINTENANCE {
        let [_] = page.take(heading);
    }
    let [_] = page.take("Add a node");
    let [promote] = page.take("Add an observer");
    let [replace] = page.take("Replace a node");
    let [remove] = page.take("Remove a node");
    let [remove_lost] = page.take("Replace a node that lost its data");
    let [reset] = page.take("Reset a node");
    let [_, _] = page.take("Change a node's address");
    page.assert_all_taken();
    let add_observer = |machines: &mut Machines, number| {
        machines.delete_initial_members(number);
        machines.configure(number, &for_machine(settings, 4, number));
        machines.configure(number, "join_as = \"observer\"");
        machines.run(number, start);
        machines.await_status(1, "observer");
    };

    machines.run(1, "export WARLOCK_ADDR=10.0.0.1:6379,10.0.0.2:6379");
    machines.run(1, reset);
    machines.configure(3, "[peer]\nlisten = \"10.0.0.9:7379\"");
    machines.run(3, "systemctl stop warlockd && systemctl start --no-block warlockd");
    machines.await_start(3);
    machines.run(1, readdress);
    machines.await_status(1, HEALTHY);

    add_observer(&mut machines, 4);
    machines.run(1, replace);
    await_nodes(&mut machines, &["n1", "n2", "n4"]);
    add_observer(&mut machines, 5);
    machines.run(1, &promote.replace("n4", "n5"));
    let (by_name, by_itself) = remove.split_once('\n').expect("the example shows two ways");
    machines.run(1, &by_name.replace("n3", "n4"));
    await_nodes(&mut machines, &["n1", "n2", "n5"]);

    machines.kill(5);
    machines.run(5, "rm --recursive /var/lib/warlock");
    machines.run(1, &remove_lost.replace("n3", "n5"));
    machines.configure(5, "join_as = \"voter\"");
    machines.run(5, restart);
    await_nodes(&mut machines, &["n1", "n2", "n6"]);
    assert_data_is_on(&machines, 5);
    machines.run(1, &by_itself.replace("10.0.0.3", "10.0.0.5"));
    await_nodes(&mut machines, &["n1", "n2"]);
}
