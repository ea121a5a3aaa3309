//! The guide for a standby site, from the first observer to the way back, in a secured cluster.

use warlock_tests::eventually;

use super::machines::Machines;
use super::operating::{HEALTHY, for_machine, three_protected_machines};
use super::page::Page;

const CREDENTIALS: &str = "/etc/warlock/operator.credentials";
const TOKEN: &str = "/etc/warlock/token";

#[test]
fn a_standby_site_takes_over_and_hands_back() {
    let page = Page::read("docs/operating/standby.md");
    let mut machines = secured_first_site();
    prepare_join(&page, &mut machines, 1, 4, 4);
    start_observer(&page, &mut machines, 4);

    let kept = acquire(&mut machines, 1, "kept", "first");
    let released = acquire(&mut machines, 1, "released", "first");
    assert_held(&mut machines, 4, "released", released);
    // The observer misses what follows, as behind a broken link.
    machines.run(4, "systemctl stop warlockd");
    exec(&mut machines, 1, "SET day tuesday");
    exec(&mut machines, 1, &format!("LOCK.RELEASE released {released}"));
    let lost = acquire(&mut machines, 1, "lost", "first");

    take_over(&page, &mut machines);
    assert_eq!(exec(&mut machines, 4, "GET day"), "monday");
    assert_held(&mut machines, 4, "released", released);
    let granted_again = acquire(&mut machines, 4, "lost", "second");
    assert!(granted_again > lost, "{granted_again} does not fence {lost}");

    let [_, _, start, as_voter] = page.take("Clusters made by hand");
    for number in 5..=6 {
        prepare_join(&page, &mut machines, 4, number, number);
        machines.configure(number, as_voter);
        machines.run(number, start);
    }
    machines.await_status(4, HEALTHY);

    go_back(&page, &mut machines);
    page.assert_all_taken();
    assert_held(&mut machines, 1, "kept", kept);
    assert_held(&mut machines, 1, "lost", granted_again);
}

/// Three voters that require TLS and a login. Both sites have the credentials.
fn secured_first_site() -> Machines {
    let mut machines = three_protected_machines();
    machines.run(1, &format!("warlock-admin secure init --out {CREDENTIALS}"));
    for number in 2..=6 {
        machines.copy(CREDENTIALS, 1, number);
    }
    machines.run(1, &format!("export WARLOCK_CREDENTIALS={CREDENTIALS}"));
    machines.run(1, "warlock-admin secure enforce --force");
    machines
}

/// Gives a machine a token of `member`, and the settings of an observer with the id `node`.
fn prepare_join(page: &Page, machines: &mut Machines, member: u16, number: u16, node: u16) {
    let [create_token, settings, _, _] = page.take("Clusters made by hand");
    machines.run(member, create_token);
    machines.copy(TOKEN, member, number);
    machines.delete_initial_members(number);
    machines.configure(number, &for_machine(settings, 4, number));
    machines.configure(number, &format!("node_id = {node}\njoin = \"10.0.0.{member}:7379\""));
}

/// Starts the node of a machine, and waits until the cluster lists it as an observer that is up.
fn start_observer(page: &Page, machines: &mut Machines, number: u16) {
    let [_, _, start, _] = page.take("Clusters made by hand");
    let [status] = page.take("Watch the lag");
    machines.run(number, start);
    eventually("the observer has caught up", || {
        let status = machines.try_run(number, status, "")?;
        let is_current = |row: &str| ["observer", " up ", " 0 slots"].map(|it| row.contains(it));
        if status.lines().any(|row| is_current(row) == [true; 3]) { Ok(()) } else { Err(status) }
    });
}

/// Two machines of the first site can be reached, and the third does not respond.
fn take_over(page: &Page, machines: &mut Machines) {
    let [disable] = page.take("Keep the first site down");
    let [recover, force, start] = page.take("Take over");
    machines.run(1, disable);
    machines.run(2, disable);
    machines.freeze(3);
    let refusal = machines.try_run(4, recover, "yes").expect_err("n3 may be running");
    assert!(refusal.contains("the node may be running"), "{refusal}");
    machines.run(4, force);
    machines.run(4, start);
    machines.kill(3);
}

fn go_back(page: &Page, machines: &mut Machines) {
    let [move_aside, replace] = page.take("Go back to the first site");
    for (number, replace) in (1..=3).zip(replace.lines()) {
        machines.run(number, move_aside);
        prepare_join(page, machines, 6, number, number + 6);
        start_observer(page, machines, number);
        machines.run(number, replace);
        machines.await_status(number, HEALTHY);
    }
    machines.run(4, move_aside);
    prepare_join(page, machines, 1, 4, 4);
    start_observer(page, machines, 4);
}

/// Takes a lock for an hour, and returns its fencing token.
#[track_caller]
fn acquire(machines: &mut Machines, number: u16, lock: &str, owner: &str) -> u64 {
    let reply = exec(machines, number, &format!("LOCK.ACQUIRE {lock} {owner} PX 3600000"));
    reply.parse().unwrap_or_else(|_| panic!("{lock} was not granted: {reply}"))
}

#[track_caller]
fn assert_held(machines: &mut Machines, number: u16, lock: &str, token: u64) {
    let remaining_ms = exec(machines, number, &format!("LOCK.CHECK {lock} {token}"));
    assert!(remaining_ms.parse::<u64>().is_ok_and(|it| it > 0), "{lock}: {remaining_ms}");
}

/// The reply of a machine's node. Into a file, `warlock-admin` prints it without decoration.
#[track_caller]
fn exec(machines: &mut Machines, number: u16, command: &str) -> String {
    machines.run(number, &format!("warlock-admin exec {command} >reply"));
    machines.run(number, "cat reply").trim().to_owned()
}
