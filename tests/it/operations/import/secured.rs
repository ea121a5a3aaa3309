//! Sources with TLS and users, and a cluster that requires both.

use std::fs;
use std::process::Command;

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use rustix::process::Signal;
use serde_json::Value as Json;
use warlock_support::needs;
use warlock_tests::{Cluster, Process, Redis, Secured, done, eventually, operate, run_ok};

use super::reasons;
use super::sources::await_reply;

/// The files with which Redis servers and their clients prove themselves to each other.
struct Certificates {
    ca: String,
    /// The certificate and its key.
    own: String,
}

impl Certificates {
    fn new(cluster: &Cluster) -> Self {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name.push(DnType::CommonName, "authority");
        let issuer = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
        let params = CertificateParams::new([cluster.node(1).client.ip().to_string()]).unwrap();
        let key = KeyPair::generate().unwrap();
        let own = params.signed_by(&key, &issuer).unwrap().pem() + &key.serialize_pem();
        let write = |name: &str, pem: String| {
            let path = cluster.directory().join(name);
            fs::write(&path, pem).unwrap();
            path.display().to_string()
        };
        Self { ca: write("source-ca.pem", issuer.pem()), own: write("source.pem", own) }
    }

    /// A Redis that has TLS on the port 7660 + `number`, and the URL of that port.
    fn redis(&self, cluster: &Cluster, number: u16, flags: &[&str]) -> (Redis, String) {
        let port = (7660 + number).to_string();
        let mut all = vec!["--tls-port", &port, "--tls-ca-cert-file", &self.ca];
        all.extend(["--tls-cert-file", &self.own, "--tls-key-file", &self.own]);
        all.extend(["--tls-replication", "yes"]);
        let redis = Redis::numbered(cluster, number, &[&all, flags].concat());
        let url = format!("rediss://{}:{port}", redis.address.ip());
        (redis, url)
    }

    fn import(&self, secured: &Secured, url: &str, flags: &[&str]) -> Command {
        let mut command = secured.admin();
        command.args(["--json", "import", url, "--source-ca", &self.ca]).args(flags);
        command.args(["--source-cert", &self.own, "--source-key", &self.own]);
        command
    }
}

/// The exit status, and the summary or the failure.
fn outcome(command: &mut Command) -> (Option<i32>, Json) {
    let output = command.output().unwrap();
    let text = String::from_utf8_lossy(&[output.stderr, output.stdout].concat()).into_owned();
    let last = text.lines().last().unwrap_or_default();
    (output.status.code(), serde_json::from_str(last).unwrap_or_else(|_| panic!("{text}")))
}

#[test]
fn keys_and_users_are_followed_from_a_tls_source() {
    needs!("redis-server");
    let secured = Secured::new(Cluster::start());
    let certificates = Certificates::new(&secured.cluster);
    let (mut redis, url) = certificates.redis(&secured.cluster, 1, &[]);
    redis.run(
        "DEBUG POPULATE 5000; SETRANGE long 3000000 x; SET shop:1 a; \
         ACL SETUSER shop on >first ~shop:* +@read (~log:* +append); \
         ACL SETUSER leaver on >gone +ping; ACL SETUSER admin on >theirs +ping; \
         ACL SETUSER mover on >moving ~* &* +@all; CONFIG SET requirepass old",
    );
    let (url, log) = (url.replace("//", "//mover:@"), redis.directory.join("import.log"));
    let mut command = certificates.import(&secured, &url, &["--follow", "--users", "--verify"]);
    let follower = Process::start(command.env("REDISCLI_AUTH", "moving"), &log);
    eventually("it is level", || {
        let log = follower.log_text();
        if log.contains(r#""phase":"level""#) { Ok(()) } else { Err(log) }
    });
    let status = |user, password, words: &str| {
        let output = secured.user(2, user, password).arg("exec").args(words.split(' ')).output();
        output.unwrap().status.code().unwrap()
    };
    assert_eq!([status("shop", "first", "GET shop:1"), status("leaver", "gone", "PING")], [0, 0]);
    redis.run("SET shop:1 b; ACL SETUSER shop resetpass >second; ACL DELUSER leaver");
    follower.signal(Signal::INT);
    let finished = follower.finish();
    let summary: Json = serde_json::from_str(finished.log.lines().last().unwrap()).unwrap();
    assert!(summary["users"] == 2 && summary["verified"]["equal"] == true, "{summary}");
    assert_eq!(reasons(&summary["skipped"]), ["user_in_use 1 admin"]);
    assert_eq!(finished.code, Some(9));
    assert!(finished.log.contains("requirepass") && !finished.log.contains("moving"));
    assert_eq!(secured.exec("GET shop:1"), "b");
    for (user, password, words, wanted) in [
        ("shop", "second", "APPEND log:1 x", 0),
        ("shop", "second", "APPEND shop:1 x", 13),
        ("shop", "second", "GET long", 13),
        ("shop", "first", "GET shop:1", 13),
        ("leaver", "gone", "PING", 13),
        ("admin", "theirs", "PING", 13),
        ("default", "old", "PING", 13),
    ] {
        assert_eq!(status(user, password, words), wanted, "{user} {password} {words}");
    }
}

#[test]
fn a_self_signed_server_is_trusted_by_its_own_certificate_only() {
    needs!("openssl", "redis-server");
    let cluster = Cluster::builder().nodes(1).start();
    let (node, other) = (cluster.node(1), Certificates::new(&cluster));
    let named = format!("subjectAltName=IP:{}", node.client.ip());
    for (number, options) in (1..).zip([&["-addext", &named][..], &[], &["-config", "/dev/null"]]) {
        let file = cluster.directory().join(format!("{number}.pem")).display().to_string();
        let request = ["req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=redis"];
        run_ok("openssl", &[&request, options, &["-keyout", &file, "-out", &file]].concat());
        let own = Certificates { ca: file.clone(), own: file.clone() };
        let (mut redis, url) = own.redis(&cluster, number, &["--tls-auth-clients", "no"]);
        redis.run(&format!("SET k{number} v"));
        let refusal = operate(node, &["import", &url, "--replace", "--source-ca", &other.ca]);
        assert!(format!("{refusal:?}").contains("certificate-refused"), "{refusal:?}");
        done(node, &["import", &url, "--replace", "--source-ca", &file]);
        done(node, &["export", &url, "--overwrite", "--target-ca", &file]);
        assert_eq!(redis.client.text(&["DBSIZE"]), number.to_string());
    }
}

#[test]
fn tls_reaches_the_servers_behind_a_sentinel_and_a_shard_and_mistakes_change_nothing() {
    needs!("redis-server");
    let secured = Secured::new(Cluster::start());
    let (cluster, certificates) = (&secured.cluster, Certificates::new(&secured.cluster));
    let ip = cluster.node(1).client.ip().to_string();
    let flags = ["--cluster-enabled", "yes", "--tls-cluster", "yes", "--cluster-announce-ip", &ip];
    let [(mut low, shard), (mut high, _)] =
        [1, 2].map(|it| certificates.redis(cluster, it, &flags));
    low.run("CLUSTER SET-CONFIG-EPOCH 1; CLUSTER ADDSLOTSRANGE 0 8191");
    high.run("CLUSTER SET-CONFIG-EPOCH 2; CLUSTER ADDSLOTSRANGE 8192 16383");
    high.run(&format!("CLUSTER MEET {ip} 7661"));
    let (mut master, url) = certificates.redis(cluster, 3, &[]);
    let (mut sentinel, watcher) = certificates.redis(cluster, 4, &["--sentinel"]);
    sentinel.run(&format!("SENTINEL MONITOR shop {ip} 7663 1"));
    master.run("SET k v");

    secured.exec("ACL SETUSER reader on >reads ~* +@read +warlock");
    for (mut command, flags, wanted) in [
        (secured.admin(), &[][..], "certificate-refused"),
        (secured.admin(), &["--source-ca", &secured.ca], "certificate-refused"),
        (secured.admin(), &["--source-ca", &certificates.ca], "certificate-refused"),
        (secured.admin(), &["--source-ca", "no-such.pem"], "invalid-credentials"),
        (secured.anonymous(1), &[], "DENIED"),
        (secured.user(1, "admin", "wrong"), &[], "WRONGPASS"),
    ] {
        let (_, failure) = outcome(command.args(["--json", "import", &url]).args(flags));
        assert_eq!(failure["code"], wanted, "{flags:?}: {failure}");
    }
    let (code, failure) =
        outcome(secured.user(1, "reader", "reads").args(["--json", "import", &master.url]));
    assert!(code == Some(13) && failure["code"] == "NOPERM", "{failure}");

    let (code, summary) = outcome(&mut certificates.import(&secured, &watcher, &["--verify"]));
    assert!(code == Some(0) && summary["source"] == format!("{ip}:7663"), "{summary}");
    for node in [&mut low, &mut high] {
        await_reply(node, "CLUSTER INFO", "cluster_state:ok");
    }
    low.run("SET b 1; ACL SETUSER low on nopass");
    high.run("SET a 1; ACL SETUSER high on nopass");
    let flags = ["--replace", "--verify", "--users"];
    let (code, summary) = outcome(&mut certificates.import(&secured, &shard, &flags));
    assert!(code == Some(0) && summary["keys"] == 2 && summary["users"] == 2, "{summary}");
    assert_eq!(summary["source"], format!("{ip}:7661, {ip}:7662"));
}
