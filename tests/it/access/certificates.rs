//! The operator's own certificates: their dates, their renewal, and nodes that have none.

use std::fs;
use std::net::IpAddr;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, SystemTime};

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use warlock_tests::{Cluster, Http, Node, Process, Secured, eventually, operate, warlockd};

use super::reply;

const HOUR: i64 = 3600;

struct Authority(CertifiedIssuer<'static, KeyPair>);

impl Authority {
    fn new() -> Self {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name.push(DnType::CommonName, "authority");
        Self(CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap())
    }

    /// Writes a certificate and its key. Its life begins and ends so many seconds from now.
    fn issue(&self, file: &Path, host: IpAddr, life: [i64; 2]) {
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs();
        let mut params = CertificateParams::new([host.to_string()]).unwrap();
        [params.not_before, params.not_after] = life.map(|seconds| {
            rcgen::date_time_ymd(1970, 1, 1) + Duration::from_secs(now.strict_add_signed(seconds))
        });
        let key = KeyPair::generate().unwrap();
        fs::write(file, params.signed_by(&key, &self.0).unwrap().pem() + &key.serialize_pem())
            .unwrap();
    }

    fn accepts(&self, node: &Node) -> bool {
        let mut http = Http::connect_tls(node.http, &self.0.pem(), None).unwrap();
        http.try_request("GET", "/healthz", &[], b"").is_ok()
    }
}

fn flags(file: &Path) -> [&str; 4] {
    ["--tls.cert_file", file.to_str().unwrap(), "--tls.key_file", file.to_str().unwrap()]
}

#[test]
fn a_renewal_comes_into_force_only_when_clients_accept_it() {
    let (mut cluster, authority) = (Cluster::builder().nodes(1).prepare(), Authority::new());
    let (file, host) = (cluster.directory().join("node.pem"), cluster.node(1).client.ip());
    authority.issue(&file, host, [-HOUR, HOUR]);
    cluster.node_mut(1).start_with(&flags(&file));
    cluster.await_ready();
    let node = cluster.node(1);
    for (name, life, reason) in [
        (host, [-HOUR, -60], "has expired"),
        (IpAddr::from([192, 0, 2, 1]), [-HOUR, HOUR], "does not name"),
        (host, [HOUR, 2 * HOUR], "is not valid before"),
    ] {
        authority.issue(&file, name, life);
        node.await_log(reason);
        assert!(authority.accepts(node), "{reason}");
    }
    authority.issue(&file, host, [8, HOUR]);
    node.await_log("loaded the new tls.cert_file");
    assert!(authority.accepts(node));
}

#[test]
fn status_check_and_the_log_name_a_certificate_before_and_after_its_end() {
    let (mut cluster, authority) = (Cluster::start(), Authority::new());
    let (file, host) = (cluster.directory().join("node.pem"), cluster.node(3).client.ip());
    for (end, verb, code) in [(HOUR, "expires on", 0), (-60, "expired on", 5)] {
        authority.issue(&file, host, [-100 * HOUR, end]);
        cluster.node_mut(3).terminate();
        cluster.node_mut(3).start_with(&flags(&file));
        cluster.node(3).await_log(verb);
        for (command, code) in [("status", 0), ("check", code)] {
            eventually(command, || {
                let output = operate(cluster.node(1), &[command]);
                let said = String::from_utf8_lossy(&output.stdout).into_owned();
                let is_named = said.lines().any(|it| it.contains("n3: ") && it.contains(verb));
                (is_named && output.status.code() == Some(code)).then_some(()).ok_or(said)
            });
        }
        let mut command = Command::new(warlockd());
        command.arg("check-config").arg(&cluster.node(3).settings).args(flags(&file));
        let checked = Process::run(&mut command);
        assert!(format!("{checked:?}").contains(verb), "{checked:?}");
    }
}

#[test]
fn tls_is_required_only_if_every_member_has_a_certificate() {
    let (mut cluster, authority) = (Cluster::builder().prepare(), Authority::new());
    let file = cluster.directory().join("node.pem");
    authority.issue(&file, cluster.node(1).client.ip(), [-HOUR, HOUR]);
    [1, 2].into_iter().for_each(|id| cluster.node_mut(id).start_with(&flags(&file)));
    cluster.node_mut(3).start();
    cluster.await_ready();
    cluster.await_company();
    let require =
        |node: &Node, name| reply(&mut node.connect(), &format!("CONFIG SET {name} required"));
    for name in ["tls-clients", "tls-http", "tls-peers"] {
        let reply = require(cluster.node(1), name);
        assert!(reply.contains("n3 has no certificate"), "{reply}");
    }
    cluster.node_mut(3).terminate();
    cluster.node_mut(3).start_with(&flags(&file));
    cluster.await_company();
    cluster.node_mut(3).terminate();
    eventually("n3 is down", || {
        let status = cluster.node(1).status()?;
        (status["nodes"][2]["state"] == "down").then_some(()).ok_or(status.to_string())
    });
    assert!(require(cluster.node(1), "tls-clients").starts_with("-ERR"));
    cluster.node_mut(3).start_with(&flags(&file));
    eventually("all have one", || match require(cluster.node(1), "tls-clients") {
        reply if reply == "OK" => Ok(()),
        reply => Err(reply),
    });
    cluster.node_mut(3).terminate();
    cluster.node_mut(3).start();
    eventually("a node that has lost it says so", || {
        let page = cluster.node(3).page("/readyz").map_err(|error| error.to_string())?;
        (page.status == 503 && page.body.contains("no certificate")).then_some(()).ok_or(page.body)
    });
    let ca = cluster.directory().join("ca.pem");
    fs::write(&ca, authority.0.pem()).unwrap();
    eventually("the others say so too", || {
        let output = operate(cluster.node(1), &["--tls-ca", ca.to_str().unwrap(), "check"]);
        let said = format!("{output:?}");
        said.contains("n3: the cluster requires TLS").then_some(()).ok_or(said)
    });
}

#[test]
fn reset_admin_ends_the_earlier_certificates_of_the_administrator() {
    let cluster = Cluster::builder().with_gateway().start();
    let mut secured = Secured::new(cluster);
    secured.exec("CONFIG SET tls-auth-clients-user CN");
    let issue = |secured: &Secured, password: &str| {
        let mut admin = secured.user(2, "admin", password);
        let output = admin.args(["exec", "WARLOCK", "CERT", "ISSUE", "admin"]).output().unwrap();
        String::from_utf8(output.stdout).unwrap()
    };
    secured.exec("ACL SETUSER admin >old");
    let old = issue(&secured, "old");
    secured.gateway(3, Some(&old)).get("/v1/keys").assert_status(200);
    let mut reset = Command::new(warlockd());
    let output = reset.args(["reset-admin", "--config"]).arg(&secured.cluster.node(1).settings);
    let password = String::from_utf8(output.output().unwrap().stdout).unwrap();
    let new = issue(&secured, password.trim());
    for is_restarted in [false, true] {
        if is_restarted {
            secured.cluster.node_mut(3).terminate();
            secured.cluster.node_mut(3).start();
        }
        secured.cluster.node(3).await_log("Ready to accept");
        eventually("only the new certificate logs in", || {
            let ca = fs::read_to_string(&secured.ca).unwrap();
            let status = |identity: &str| {
                let address = secured.cluster.node(3).gateway_address();
                let mut http = Http::connect_tls(address, &ca, Some(identity)).ok()?;
                http.try_request("GET", "/v1/keys", &[], b"").ok().map(|it| it.status)
            };
            let statuses = [status(&old), status(&new)];
            (statuses == [Some(401), Some(200)]).then_some(()).ok_or(format!("{statuses:?}"))
        });
    }
}

#[test]
fn the_field_of_certificates_stays_while_the_administrator_has_only_one_of_another_ca() {
    let (mut cluster, authority) = (Cluster::builder().nodes(1).prepare(), Authority::new());
    let [file, ca] = ["node.pem", "ca.pem"].map(|it| cluster.directory().join(it));
    authority.issue(&file, cluster.node(1).client.ip(), [-HOUR, HOUR]);
    fs::write(&ca, authority.0.pem()).unwrap();
    let trust = ["--tls.ca_file", ca.to_str().unwrap()];
    cluster.node_mut(1).start_with(&[&flags(&file)[..], &trust].concat());
    cluster.await_ready();
    let mut client = cluster.node(1).connect();
    for line in [
        "CONFIG SET tls-auth-clients-user CN",
        "ACL SETUSER certified on ~* +@all",
        "ACL SETUSER default -acl",
    ] {
        assert_eq!(reply(&mut client, line), "OK", "{line}");
    }
    let refusal = reply(&mut client, "CONFIG SET tls-auth-clients-user URI");
    assert!(refusal.contains("administrator"), "{refusal}");
}
