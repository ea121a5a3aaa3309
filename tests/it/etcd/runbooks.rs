//! What installers, monitoring and the jobs of operators ask of the API.

use std::fs;
use std::process::Command;

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use serde_json::{Value as Json, json};
use warlock_support::needs;
use warlock_tests::{Http, Node, Process, Secured, done, eventually, operate, refused};

use super::client::Etcd;
use super::logins::{DENIED, connect};
use super::real::RealEtcd;
use super::{builder, command};

#[test]
fn a_snapshot_of_etcdctl_is_verified_and_restored() {
    let program = RealEtcd::program().with_file_name("etcdctl");
    needs!(program.clone());
    let mut cluster = builder().nodes(1).start();
    let [file, damaged] = ["db", "bad"].map(|it| format!("{}/{it}", cluster.directory().display()));
    let (node, client) = (cluster.node(1), Etcd::of(cluster.node(1)));
    // The backup has several parts, and is from before the first etcd key.
    command(node, "SETRANGE long 3000000 x");
    let mut etcdctl = Command::new(program);
    etcdctl.env_clear().arg(format!("--endpoints={}", node.etcd_address()));
    let saved = Process::run(etcdctl.args(["--dial-timeout=1m", "snapshot", "save", &file]));
    assert_eq!(saved.code, Some(0), "{}", saved.log);
    done(node, &["verify", &file]);
    let bytes = fs::read(&file).unwrap();
    let (last, rest) = bytes.split_last().unwrap();
    for end in [vec![], vec![!last], vec![*last; 513]] {
        fs::write(&damaged, [rest, &end].concat()).unwrap();
        assert!(refused(node, &["verify", &damaged]).contains("damaged"));
    }

    let seen = client.put("lost", "");
    cluster.node_mut(1).kill();
    fs::remove_dir_all(&cluster.node(1).data).unwrap();
    let restored = cluster.node(1).run_another(&["restore", &file]);
    assert_eq!(restored.code, Some(0), "{}", restored.log);
    cluster.node_mut(1).start();
    cluster.await_ready();
    assert_eq!(command(cluster.node(1), "STRLEN long"), "3000001");
    assert!(Etcd::of(cluster.node(1)).put("new", "") > seen + 1, "E8");
}

#[test]
fn maintenance_needs_the_right_of_its_counterpart_and_shows_in_the_metrics() {
    let mut cluster = builder().start();
    let target = cluster.follower();
    let (node, clients) = (cluster.node(1), [1, 2, 3].map(|id| Etcd::of(cluster.node(id))));
    command(node, "ACL SETUSER app on >secret ~* +@etcd");
    command(node, "ACL SETUSER operator on >secret +warlock|digest +warlock|transfer");
    let [app, operator] = ["app", "operator"].map(|name| clients[0].log_in(name));
    for method in ["Snapshot", "HashKV", "MoveLeader"] {
        assert_eq!(app.call(method, json!({"targetID": target})).unwrap_err(), DENIED, "{method}");
    }
    assert_eq!(series(node, r#"code="PermissionDenied",grpc_method="HashKV""#), 1.0);

    let hash = |client: &Etcd, at: i64| client.ok("HashKV", json!({"revision": at}))["hash"].take();
    let (old, old_hash) = (app.put("key", "old"), hash(&operator, 0));
    app.put("key", "new");
    for client in &clients {
        client.get("key");
        assert_eq!([hash(client, old), hash(client, 0)], [old_hash.clone(), hash(&operator, 0)]);
    }
    assert_ne!(hash(&operator, 0), old_hash);
    assert!(operator.call("HashKV", json!({"revision": 99})).unwrap_err().starts_with("11 "));

    let changes = series(node, "etcd_server_leader_changes_seen_total");
    for _ in 0..2 {
        eventually("the target leads when the call returns", || {
            operator.call("MoveLeader", json!({"targetID": target}))?;
            let status = app.call("Status", json!({}))?;
            (status["leader"] == target).then_some(()).ok_or(status.to_string())
        });
    }
    assert!(series(node, "etcd_server_leader_changes_seen_total") > changes);
    let refusal = operator.call("MoveLeader", json!({"targetID": 9})).unwrap_err();
    assert_eq!(refusal, "9 etcdserver: bad leader transferee");

    [2, 3].into_iter().for_each(|id| cluster.node_mut(id).kill());
    eventually("the metrics show the loss of the majority", || {
        let found = ["etcd_server_has_leader", r#"sent_failures_total{To="2"}"#]
            .map(|name| series(cluster.node(1), name));
        (found[0] == 0.0 && found[1] > 0.0).then_some(()).ok_or(format!("{found:?}"))
    });
}

#[test]
fn a_node_reports_its_version_health_quota_and_locks() {
    let cluster = builder().nodes(1).set("etcd.version", "\"v3.6.10\"").start();
    let (node, client) = (cluster.node(1), Etcd::of(cluster.node(1)));
    let version = Http::connect(node.etcd_address()).unwrap().get("/version").json();
    assert_eq!(version, json!({"etcdserver": "3.6.10", "etcdcluster": "3.6.0"}));
    assert_eq!(client.ok("Status", json!({}))["version"], "3.6.10");
    assert_eq!(client.ok("Check", json!({}))["status"], "SERVING");
    assert_eq!(client.call("Check", json!({"service": "x"})).unwrap_err(), "5 unknown service");
    command(node, "CONFIG SET maxmemory 50000000");
    assert_eq!(series(node, "etcd_server_quota_backend_bytes"), 5e7);

    let lease = client.grant();
    client.ok("Lock", json!({"name": "/job", "lease": lease}));
    let listing: Json = serde_json::from_str(&done(node, &["locks", "--json"])).unwrap();
    assert_eq!(listing["etcd_locks"][0]["holder"]["lease"], format!("{lease:016x}"));
    assert!(done(node, &["locks"]).contains(&format!("/job  holds  etcd  lease {lease:016x}")));
    command(node, "ACL SETUSER default -@etcd");
    let output = operate(node, &["force-unlock", "/job", "--reason", "test"]);
    let said = String::from_utf8_lossy(&output.stdout);
    assert!(said.contains("may hold one that this user cannot see"), "{output:?}");
    assert_eq!(output.status.code(), Some(9));
    command(node, "ACL SETUSER default +@etcd");
    assert!(done(node, &["force-unlock", "/job", "--reason", "test"]).contains("etcd client"));
    assert!(!done(node, &["locks"]).contains("/job"));
}

#[test]
fn all_certificates_of_the_named_ca_are_one_user_and_only_on_this_port() {
    let (ca_file, (authority, foreign)) =
        (tempfile::NamedTempFile::new().unwrap(), foreign_admin());
    fs::write(&ca_file, authority).unwrap();
    let nodes = builder().nodes(1).with_gateway().set("tls.etcd_ca_user", "\"app\"");
    let secured =
        Secured::new(nodes.set("tls.etcd_ca_file", &format!("{:?}", ca_file.path())).start());
    let put = |identity, key| connect(&secured, 1, Some(identity)).call("Put", json!({"key": key}));
    secured.exec("ACL SETUSER app on ~app/* +@etcd");
    put(&foreign, "app/key").unwrap();
    secured.exec("CONFIG SET tls-auth-clients-user CN http-auth required tls-http required");
    assert_eq!(put(&foreign, "other").unwrap_err(), DENIED);
    let own = secured.done(&["cert", "issue", "admin"]);
    put(&own, "other").unwrap();

    let (node, ca) = (secured.cluster.node(1), fs::read_to_string(&secured.ca).unwrap());
    let gateway = Http::connect_tls(node.gateway_address(), &ca, Some(&foreign));
    assert!(gateway.and_then(|mut it| it.try_request("GET", "/v1/keys/a", &[], b"")).is_err());
    let scrape = |identity| {
        Http::connect_tls(node.etcd_address(), &ca, identity).unwrap().get("/metrics").status
    };
    assert_eq!([None, Some(&*foreign), Some(&*own)].map(scrape), [401, 403, 200]);
    Http::connect(node.etcd_address()).unwrap().get("/metrics").assert_status(403);
    secured.exec("ACL SETUSER app +info");
    assert_eq!(scrape(Some(&foreign)), 200);
    secured.exec("ACL SETUSER app off");
    assert_eq!(put(&foreign, "app/key").unwrap_err(), "3 etcdserver: user name is empty");
}

/// A new authority, and a certificate with its key in which that names `admin`.
fn foreign_admin() -> (String, String) {
    let [mut of_authority, mut of_client] = [(); 2].map(|()| CertificateParams::default());
    of_authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    of_client.distinguished_name.push(DnType::CommonName, "admin");
    let [authority_key, key] = [(); 2].map(|()| KeyPair::generate().unwrap());
    let authority = CertifiedIssuer::self_signed(of_authority, authority_key).unwrap();
    (authority.pem(), of_client.signed_by(&key, &authority).unwrap().pem() + &key.serialize_pem())
}

/// The value of the first series that has this text in its name or labels, or NaN.
fn series(node: &Node, text: &str) -> f64 {
    let page = Http::connect(node.etcd_address()).unwrap().get("/metrics").text();
    let line = page.lines().find(|line| !line.starts_with('#') && line.contains(text));
    line.and_then(|it| it.rsplit(' ').next()?.parse().ok()).unwrap_or(f64::NAN)
}
