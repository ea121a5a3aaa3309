//! Tokens, rights and certificates (E10).

use std::fs;

use serde_json::json;
use warlock_tests::{Http, Secured, eventually};

use super::builder;
use super::client::{Etcd, Stream};

pub(super) const DENIED: &str = "7 etcdserver: permission denied";
pub(super) const INVALID_TOKEN: &str = "16 etcdserver: invalid auth token";

#[test]
fn a_login_works_on_every_node_and_only_while_its_rights_last() {
    let cluster = builder().start();
    let login = json!({"name": "app", "password": "wrong"});
    let refusal = Etcd::of(cluster.node(1)).call("Authenticate", login.clone()).unwrap_err();
    assert_eq!(refusal, "9 etcdserver: authentication is not enabled");

    let secured = Secured::new(cluster);
    secured.exec("ACL SETUSER app on >secret ~app/* %R~shared/* +@etcd");
    secured.exec("ACL SETUSER certified on ~* +@etcd");
    secured.exec("CONFIG SET tls-auth-clients-user CN");
    let certified = connect(&secured, 1, Some(&secured.done(&["cert", "issue", "certified"])));
    certified.put("shared/key", "value");
    let (stranger, key) = (connect(&secured, 1, None), json!({"key": "app/key"}));
    for (client, expected) in [
        (stranger.clone(), "3 etcdserver: user name is empty"),
        (stranger.with("token", "invented"), INVALID_TOKEN),
        (Etcd::of(secured.cluster.node(1)), "7 tls-clients is required"),
    ] {
        let refusal = client.call("Range", key.clone()).unwrap_err();
        assert!(refusal.contains(expected), "{refusal}");
    }
    let refusal = stranger.call("Authenticate", login).unwrap_err();
    assert_eq!(refusal, "3 etcdserver: authentication failed, invalid user ID or password");

    // A node that has no master keeps a token to itself.
    let nodes = eventually("all nodes honour a new token", || {
        let response =
            stranger.call("Authenticate", json!({"name": "app", "password": "secret"}))?;
        let token = response["token"].as_str().unwrap();
        let nodes = [1, 2, 3].map(|id| connect(&secured, id, None).with("token", token));
        nodes.iter().try_for_each(|it| it.call("Put", key.clone()).map(drop)).map(|()| nodes)
    });
    patterns_limit_each_request(&nodes[1], certified.grant());
    let lease = json!({"ID": nodes[0].grant()});
    assert_eq!(stranger.ok("LeaseKeepAlive", lease.clone())["TTL"], 3600);
    let refusal = Etcd::of(secured.cluster.node(1)).call("LeaseKeepAlive", lease).unwrap_err();
    assert!(refusal.contains("tls-clients is required"), "{refusal}");

    let [mut own, mut shared] =
        ["app/key", "shared/key"].map(|it| nodes[2].watch(json!({"key": it})));
    secured.exec("ACL SETUSER app resetkeys ~app/*");
    certified.put("shared/key", "hidden");
    assert!(end_of(&mut shared).contains("permission denied"));
    assert_eq!(own.events_until(certified.put("app/key", "shown")).len(), 1);

    secured.exec("ACL SETUSER app resetpass >other");
    certified.put("app/key", "hidden");
    end_of(&mut own);
    for node in &nodes {
        eventually("the token is invalid", || match node.call("Range", key.clone()).unwrap_err() {
            error if error == INVALID_TOKEN => Ok(()),
            error => Err(error),
        });
    }
}

pub(super) fn connect(secured: &Secured, id: u16, identity: Option<&str>) -> Etcd {
    let tls = Http::tls_config(&fs::read_to_string(&secured.ca).unwrap(), identity).unwrap();
    Etcd::connect(secured.cluster.node(id).etcd_address(), Some(tls))
}

fn patterns_limit_each_request(app: &Etcd, foreign_lease: i64) {
    assert_eq!(app.ok("Range", json!({"key": "shared/", "range_end": "shared0"}))["count"], 1);
    let beyond = json!({"key": "app/", "range_end": "app1"});
    for (method, request) in [
        ("Range", beyond.clone()),
        ("Put", json!({"key": "shared/key"})),
        ("DeleteRange", json!({"key": "app/", "range_end": "\0"})),
        ("Txn", json!({"compare": [{"key": "other"}]})),
        ("Txn", json!({"failure": [{"request_put": {"key": "other"}}]})),
        ("Compact", json!({"revision": 2})),
        ("Lock", json!({"name": "other", "lease": app.grant()})),
        ("LeaseRevoke", json!({"ID": foreign_lease})),
    ] {
        assert_eq!(app.call(method, request), Err(DENIED.to_owned()), "{method}");
    }
    let reason = "rpc error: code = PermissionDenied desc = etcdserver: permission denied";
    assert_eq!(app.try_watch(&beyond).1["cancel_reason"], reason);
}

/// The reason for which a watch ends. It must get no more events.
#[track_caller]
pub(super) fn end_of(watch: &mut Stream) -> String {
    match watch.receive() {
        Ok(last) => {
            assert!(last["canceled"] == true && last["events"].is_null(), "{last}");
            last["cancel_reason"].to_string()
        }
        Err(status) => status,
    }
}
