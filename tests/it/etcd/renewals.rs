//! What keeps a lease or a token alive (A6, E6, E10).

use std::time::{Duration, Instant, UNIX_EPOCH};

use serde_json::json;
use warlock_support::needs;
use warlock_tests::{WallClock, eventually, let_time_pass};

use super::client::{Etcd, NO_LEADER};
use super::logins::{DENIED, INVALID_TOKEN};
use super::{builder, command};
use crate::faults::clocks;

const NO_USER: &str = "3 etcdserver: user name is empty";

#[test]
fn a_renewal_passes_the_requests_that_a_pause_holds() {
    let cluster = builder().nodes(1).start();
    let node = cluster.node(1);
    let client = Etcd::of(node);
    let lease = client.grant();
    command(node, "CLIENT PAUSE 600000 WRITE");
    let mut held = Vec::new();
    eventually("each shared connection holds a put", || {
        held.push(client.begin("Put", json!({"key": "held"})));
        let clients = command(node, "CLIENT LIST");
        (clients.matches("cmd=etcd.txn ").count() >= 4).then_some(()).ok_or(clients)
    });
    assert_eq!(client.ok("LeaseKeepAlive", json!({"ID": lease}))["TTL"], 3600);
}

#[test]
fn the_address_of_a_grant_may_renew_without_a_token_and_do_nothing_else() {
    let cluster = builder().start();
    let (node, stranger) = (cluster.node(1), Etcd::of(cluster.node(2)));
    for name in ["app", "other"] {
        command(node, &format!("ACL SETUSER {name} on >secret ~* +@etcd"));
    }
    let app = Etcd::of(node).log_in("app");
    let [id, next] = [(); 2].map(|()| app.grant());
    assert!(id < 1 << 53 && id.abs_diff(next) > 1 << 24, "{id} {next}");
    let renew = |client: &Etcd| match client.call("LeaseKeepAlive", json!({"ID": id})) {
        Ok(response) => response["TTL"].to_string(),
        Err(error) => error,
    };
    assert_eq!([&stranger, &stranger.log_in("other")].map(renew), ["3600", DENIED]);

    let mut admin = node.connect();
    admin.ok(&["CONFIG", "SET", "requirepass", "secret"]);
    let stale = stranger.with("token", "ended");
    let clients = [&stranger, &stale, &stranger.elsewhere(), &stale.elsewhere()];
    assert_eq!(clients.map(renew), ["3600", "3600", NO_USER, INVALID_TOKEN]);
    for method in ["LeaseRevoke", "LeaseTimeToLive", "Put"] {
        let reply = stranger.call(method, json!({"ID": id, "key": "key", "lease": id}));
        assert_eq!(reply.unwrap_err(), NO_USER, "{method}");
    }
    app.ok("LeaseRevoke", json!({"ID": next}));
    assert!(stranger.ok("LeaseKeepAlive", json!({"ID": next}))["TTL"].is_null());
    for (change, expected) in [
        ("CONFIG SET etcd-renew-by-address no", NO_USER),
        ("CONFIG SET etcd-renew-by-address yes", "3600"),
        ("ACL SETUSER app -@etcd", DENIED),
        ("ACL SETUSER app +@etcd off", NO_USER),
    ] {
        admin.ok(&Vec::from_iter(change.split(' ')));
        assert_eq!(renew(&stranger), expected, "{change}");
    }
}

#[test]
fn a_second_address_of_the_user_may_renew_without_a_token() {
    let cluster = builder().start();
    let (node, stranger) = (cluster.node(1), Etcd::of(cluster.node(2)));
    let names = ["first", "second"];
    names
        .iter()
        .for_each(|it| drop(command(node, &format!("ACL SETUSER {it} on >secret ~* +@etcd"))));
    let users = names.map(|name| stranger.log_in(name));
    let [first, second] = users.each_ref().map(Etcd::grant);
    node.connect().ok(&["CONFIG", "SET", "requirepass", "secret"]);
    let proxy = Etcd::of(cluster.node(3)).elsewhere();
    let renew = |id| proxy.call("LeaseKeepAlive", json!({"ID": id})).map(|it| it["TTL"].clone());
    assert_eq!([first, second].map(renew), [(); 2].map(|()| Err(NO_USER.to_owned())));

    stranger.elsewhere().log_in("first");
    assert_eq!([first, second].map(renew), [Ok(json!(3600)), Err(NO_USER.to_owned())]);
    users[1].elsewhere().get("key");
    eventually("the use of a token counts as a login", || renew(second));
}

#[test]
fn a_proxy_renews_a_lease_without_a_user_once_a_user_of_its_keys_has_logged_in_there() {
    let cluster = builder().nodes(1).start();
    let (node, stranger) = (cluster.node(1), Etcd::of(cluster.node(1)));
    let id = stranger.grant();
    stranger.ok("Put", json!({"key": "app/lock", "lease": id}));
    for name in ["app", "other"] {
        command(node, &format!("ACL SETUSER {name} on >secret ~{name}/* +@etcd"));
    }
    node.connect().ok(&["CONFIG", "SET", "requirepass", "secret"]);
    let proxy = stranger.elsewhere();
    let renew = |client: &Etcd| {
        client.call("LeaseKeepAlive", json!({"ID": id})).map(|it| it["TTL"].clone())
    };
    proxy.log_in("other");
    assert_eq!(renew(&proxy), Err(NO_USER.to_owned()));
    proxy.log_in("app");
    assert_eq!([&proxy, &stranger].map(renew), [Ok(json!(3600)), Err(NO_USER.to_owned())]);
}

#[test]
fn a_lease_outlasts_a_longer_loss_of_the_majority() {
    const TTL: Duration = Duration::from_secs(8);
    let mut cluster = builder().start();
    let id = cluster.master();
    let client = Etcd::of(cluster.node(id));
    let mut watch = client.with("hasleader", "true").watch(json!({"key": "key"}));
    let lease = client.ok("LeaseGrant", json!({"TTL": TTL.as_secs()}))["ID"].take();
    cluster.others(id).into_iter().for_each(|other| cluster.node_mut(other).pause());
    let_time_pass("the lease would run out", Instant::now() + TTL);
    assert_eq!(watch.receive().unwrap_err(), NO_LEADER);
    cluster.others(id).into_iter().for_each(|other| cluster.node_mut(other).resume());
    client.put("key", "after");
    let_time_pass("the reprieve after an election ends", Instant::now() + TTL / 16);
    assert_eq!(client.ok("LeaseKeepAlive", json!({"ID": lease}))["TTL"], TTL.as_secs());
}

#[test]
fn a_token_is_extended_by_one_of_many_uses_and_outlasts_many_logins() {
    let cluster = builder().nodes(1).set("durability.mode", "\"os\"").start();
    let (node, stranger) = (cluster.node(1), Etcd::of(cluster.node(1)));
    command(node, "ACL SETUSER app on >secret ~* +@etcd");
    let app = stranger.log_in("app");
    let applied = || node.metric("warlock_commands_applied_total").unwrap();
    let before = applied();
    eventually("a read extends the token", || {
        app.get("key");
        (applied() > before).then_some(()).ok_or("nothing was written".to_owned())
    });
    (0..50).for_each(|_| drop(app.get("key")));
    assert!(applied() < before + 10.0);
    (0..1100).for_each(|_| drop(stranger.log_in("app")));
    app.put("key", "value");
}

#[test]
fn a_token_lasts_while_it_is_used_and_its_watch_outlasts_it() {
    needs!(WallClock::library());
    let (mut cluster, wall) = clocks::with_clocks(builder());
    clocks::start(&mut cluster);
    let (node, stranger) = (cluster.node(1), Etcd::of(cluster.node(1)));
    command(node, "ACL SETUSER app on >secret ~* +@etcd");
    let go_to = |minute: u32| {
        let date = UNIX_EPOCH.elapsed().unwrap().as_secs_f64() + f64::from(minute - 1) * 60.0;
        wall.iter().for_each(|clock| clock.set(i64::from(minute) * 60));
        // A node judges tokens by this clock, which follows a step a heartbeat later than keys do.
        for node in &cluster.nodes {
            eventually("the date follows", || {
                let shown = node.metric("warlock_log_clock_seconds")?;
                if shown > date { Ok(()) } else { Err(format!("{shown}")) }
            });
        }
    };
    let applied = || node.metric("warlock_commands_applied_total").unwrap();
    let await_extension = |before| {
        eventually("the use extends the token", || {
            (applied() > before).then_some(()).ok_or("nothing was written".to_owned())
        });
    };
    let login = stranger.ok("Authenticate", json!({"name": "app", "password": "secret"}));
    // A node caches a token by a clock that does not move here, so each use is on another node.
    let app_on = |id| Etcd::of(cluster.node(id)).with("token", login["token"].as_str().unwrap());
    go_to(50);
    let before = applied();
    app_on(1).get("key");
    await_extension(before);
    go_to(100);
    let before = applied();
    let mut watch = app_on(2).watch(json!({"key": "key"}));
    await_extension(before);
    go_to(170);
    assert_eq!(app_on(3).call("Range", json!({"key": "key"})).unwrap_err(), INVALID_TOKEN);
    let revision = stranger.log_in("app").put("key", "value");
    assert_eq!(watch.events_until(revision).len(), 1);
}
