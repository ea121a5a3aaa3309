//! Who gets in, and what a node says about that.

use std::fs::{self, File};
use std::os::unix::fs::PermissionsExt as _;
use std::thread;

use warlock_support::ports::reserve_base_port;
use warlock_support::{Root, needs};
use warlock_tests::{Cluster, Http, done, eventually};

use super::reply;

#[test]
fn a_gateway_on_the_network_counts_as_an_open_port() {
    needs!(Root, "ip");
    let mut cluster = Cluster::builder().nodes(1).with_network().with_gateway().start();
    let node = cluster.node_mut(1);
    let warning = "anybody who reaches the gateway";
    node.await_log(warning);
    assert!(node.connect().text(&["WARLOCK", "STATUS"]).contains(warning));
    let mut admin = node.connect();
    admin.ok(&["CONFIG", "SET", "requirepass", "secret"]);
    assert!(!admin.text(&["WARLOCK", "STATUS"]).contains(warning));
    node.gateway().get("/v1/keys").assert_status(401);
}

#[test]
fn a_proxy_makes_no_client_local() {
    let cluster = Cluster::builder().nodes(1).with_gateway().with_etcd().start();
    let node = cluster.node(1);
    let etcd = || Http::connect(node.etcd_address()).unwrap();
    let range = |mut http: Http| http.request("POST", "/v3/kv/range", &[], br#"{"key":"YQ=="}"#);
    assert_eq!((node.gateway().get("/v1/keys").status, range(etcd()).status), (200, 200));
    for name in ["X-Forwarded-For", "Forwarded", "X-Real-IP", "Via"] {
        node.gateway().with_header(name, "127.0.0.1").get("/v1/keys").assert_problem(403, "DENIED");
        assert_ne!(range(etcd().with_header(name, "127.0.0.1")).status, 200, "{name}");
    }
}

#[test]
fn a_deleted_user_takes_its_certificates_with_it() {
    let secured = warlock_tests::Secured::new(Cluster::builder().nodes(1).with_gateway().start());
    secured.exec("CONFIG SET tls-auth-clients-user CN");
    let issue = || {
        secured.exec("ACL SETUSER app on ~* +@all");
        let file = secured.cluster.directory().join("issued");
        let mut command = secured.admin();
        command.args(["cert", "issue", "app"]).stdout(File::create(&file).unwrap());
        assert!(command.status().unwrap().success());
        assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o600);
        fs::read_to_string(file).unwrap()
    };
    let old = issue();
    secured.exec("ACL DELUSER app");
    let pruned = secured.admin().args(["exec", "ACL", "DELUSER", "revoked-certificates"]).output();
    assert!(!pruned.unwrap().status.success());
    let statuses = [issue(), old].map(|it| secured.gateway(1, Some(&it)).get("/v1/keys").status);
    assert_eq!(statuses, [200, 401]);
}

#[test]
fn a_user_is_deleted_and_revoked_however_many_were_before() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let users_file = format!("{:?}", file.path().display().to_string());
    let cluster =
        Cluster::builder().nodes(1).with_gateway().set("security.users_file", &users_file);
    let mut secured = warlock_tests::Secured::new(cluster.start());
    secured.exec("CONFIG SET tls-auth-clients-user CN");
    let certificates = ["first", "last", "stays"].map(|name| {
        secured.exec(&format!("ACL SETUSER {name} on ~* +@all"));
        secured.done(&["cert", "issue", name])
    });
    secured.exec("ACL DELUSER first");
    secured.exec("ACL SAVE");
    let saved = fs::read_to_string(file.path()).unwrap();
    let jobs = String::from_iter((0..1100).map(|it| format!("user job-{it}\n")));
    for content in [saved.clone() + &jobs, saved] {
        fs::write(file.path(), content).unwrap();
        assert_eq!(secured.exec("ACL LOAD"), "OK");
    }
    secured.exec("WARLOCK SNAPSHOT");
    assert_eq!(secured.exec("ACL DELUSER last"), "1");
    secured.cluster.node_mut(1).terminate();
    secured.cluster.node_mut(1).start();
    super::edits::await_ready(secured.cluster.node(1));
    for name in ["first", "last"] {
        secured.exec(&format!("ACL SETUSER {name} on ~* +@all"));
    }
    let statuses = certificates.map(|it| secured.gateway(1, Some(&it)).get("/v1/keys").status);
    assert_eq!(statuses, [401, 401, 200]);
}

#[test]
fn a_removed_node_keeps_no_key() {
    let mut secured = warlock_tests::Secured::new(Cluster::start());
    secured.done(&["remove", "n3", "--yes"]);
    let node = secured.cluster.node_mut(3);
    node.finish();
    assert!(!node.data.join("keyring").exists());
    assert_eq!(node.start_and_fail().code, Some(3));
}

#[test]
fn an_old_password_in_use_fails_no_login_with_the_new_one() {
    let cluster = Cluster::builder().nodes(1).start();
    let node = cluster.node(1);
    node.connect().ok(&["ACL", "SETUSER", "app", "on", ">new"]);
    let log_in = |password| reply(&mut node.connect(), &format!("AUTH app {password}"));
    (0..10).for_each(|_| assert!(log_in("old").contains("WRONGPASS")));
    // More than can get a verdict within their time to log in.
    let mut stale = Vec::from_iter((0..30).map(|_| node.connect()));
    stale.iter_mut().for_each(|client| client.send(&["AUTH", "app", "old"]).unwrap());
    thread::scope(|scope| {
        (0..12).for_each(|_| _ = scope.spawn(|| assert_eq!(log_in("new"), "OK")));
    });
}

#[test]
fn the_last_administrator_keeps_a_way_to_log_in() {
    let cluster = Cluster::builder().nodes(1).start();
    let mut admin = crate::gateway::logins::close(cluster.node(1));
    admin.ok(&["ACL", "DELUSER", "app"]);
    admin.ok(&["CONFIG", "SET", "tls-auth-clients-user", "CN"]);
    // No authority exists that could sign its certificate.
    for line in ["SETUSER admin resetpass", "SETUSER admin off", "SETUSER admin -acl"] {
        let reply = reply(&mut admin, &format!("ACL {line}"));
        assert!(reply.starts_with("-ERR"), "{line}: {reply}");
    }
    cluster.node(1).connect().ok(&["AUTH", "admin", "root"]);
}

#[test]
fn the_own_port_is_no_way_into_a_foreign_database_and_secrets_are_not_logged() {
    let cluster = Cluster::builder().nodes(1).start();
    let (node, mut client) = (cluster.node(1), cluster.node(1).connect());
    client.ok(&["CONFIG", "SET", "slowlog-log-slower-than", "0"]);
    for name in ["primaryauth", "tls-key-file-pass"] {
        reply(&mut client, &format!("CONFIG SET {name} hunter2"));
    }
    eventually("the slow log has them", || match client.text(&["SLOWLOG", "GET"]) {
        log if log.contains("tls-key-file-pass") && !log.contains("hunter2") => Ok(()),
        log => Err(log),
    });
    done(node, &["exec", "ACL", "SETUSER", "app", "on", ">secret", "~*", "+@all", "db=0"]);
    client.ok(&["AUTH", "app", "secret"]);
    client.ok(&["SET", "k", "v"]);
    let (ip, port) = (node.client.ip(), node.client.port());
    assert!(reply(&mut client, &format!("MIGRATE {ip} {port} k 1 9000")).starts_with("-NOPERM"));
    assert_eq!(client.text(&["GET", "k"]), "v");
}

#[test]
fn a_node_on_all_addresses_announces_the_one_that_its_client_has_reached() {
    let mut cluster = Cluster::builder().nodes(1).prepare();
    let host = cluster.node(1).client.ip();
    let port = reserve_base_port().unwrap();
    cluster.node_mut(1).client = (host, port.number).into();
    cluster.node_mut(1).start_with(&["--client.listen", &format!("0.0.0.0:{}", port.number)]);
    cluster.await_ready();
    let mut client = cluster.node(1).connect();
    for line in ["CLUSTER SLOTS", "CLUSTER NODES", "SENTINEL get-master-addr-by-name mymaster"] {
        let reply = reply(&mut client, line);
        assert!(reply.contains(&host.to_string()) && !reply.contains("0.0.0.0"), "{reply}");
    }
}

#[test]
fn a_backup_of_a_secured_cluster_without_a_majority_ends() {
    let cluster = Cluster::builder().set("client.request_timeout_ms", "10000").start();
    let mut secured = warlock_tests::Secured::new(cluster);
    [2, 3].into_iter().for_each(|node| secured.cluster.node_mut(node).kill());
    // While its lease lasts, the remaining node rightly serves a backup.
    eventually("the remaining node is not ready", || {
        let page = secured.cluster.node(1).page("/readyz").map_err(|error| error.to_string())?;
        (page.status == 503).then_some(()).ok_or(page.body)
    });
    let file = secured.cluster.directory().join("backup");
    let finished = warlock_tests::Process::run(secured.admin().arg("backup").arg(&file));
    assert!(finished.code != Some(0) && !file.exists(), "{finished:?}");
}
