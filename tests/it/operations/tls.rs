//! TLS as other programs see it: `redis-cli`, and the strict verifier of Python.

use std::error::Error;
use std::fs;
use std::path::Path;
use std::process::Command;

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use warlock_support::needs;
use warlock_tests::{Cluster, Node, Process, done, eventually, warlockd};

/// Connects to both ports with the default checks of Python 3.13, and prints the replies.
const STRICT_CLIENT: &str = r#"
import socket, ssl, sys
client, http, ca, identity = sys.argv[1:]
context = ssl.create_default_context(cafile=ca)
context.verify_flags |= ssl.VERIFY_X509_STRICT
context.load_cert_chain(identity)
for address, request in (client, b"ACL WHOAMI\r\n"), (http, b"GET /healthz HTTP/1.0\r\n\r\n"):
    host, port = address.split(":")
    with context.wrap_socket(socket.create_connection((host, port), 20), server_hostname=host) as s:
        s.sendall(request)
        print(s.recv(15).decode().split())
"#;

/// What `redis-cli --tls` prints, or its complaint.
fn redis_cli(node: &Node, ca: &Path, words: &[&str]) -> Result<String, String> {
    let mut command = Command::new("redis-cli");
    command.args(["-h", &node.client.ip().to_string(), "-p", &node.client.port().to_string()]);
    let output = command.args(["--tls", "--cacert"]).arg(ca).args(words).output();
    let output = output.map_err(|error| error.to_string())?;
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim().to_owned();
    if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
}

/// Writes `NAME.pem` with a new authority, and `node.pem` and `node.key` signed by it.
fn write_own(directory: &Path, name: &str) -> Result<(), Box<dyn Error>> {
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.distinguished_name.push(DnType::CommonName, name);
    let authority = CertifiedIssuer::self_signed(params, KeyPair::generate()?)?;
    let (params, key) = (CertificateParams::new(["localhost".to_owned()])?, KeyPair::generate()?);
    let certificate = params.signed_by(&key, &authority)?;
    fs::write(directory.join(format!("{name}.pem")), authority.pem())?;
    fs::write(directory.join("node.pem"), certificate.pem())?;
    fs::write(directory.join("node.key"), key.serialize_pem())?;
    Ok(())
}

#[test]
fn own_certificates_need_no_init_and_are_reloaded_unless_they_are_bad() {
    needs!("redis-cli");
    let directory = tempfile::tempdir().unwrap();
    let path = |name: &str| directory.path().join(name);
    write_own(directory.path(), "old").unwrap();
    let mut cluster = Cluster::builder()
        .founders(0)
        .set("tls.cert_file", &format!("{:?}", path("node.pem")))
        .set("tls.key_file", &format!("{:?}", path("node.key")))
        .start();
    let node = cluster.node_mut(1);
    assert_eq!(redis_cli(node, &path("old.pem"), &["SET", "k", "v"]).as_deref(), Ok("OK"));
    let left = node.metric("warlock_certificate_expiry_seconds{certificate=\"cert_file\"}");
    assert!(left.unwrap() > 0.0);

    write_own(directory.path(), "new").unwrap();
    node.await_log("loaded the new tls.cert_file");
    assert_eq!(redis_cli(node, &path("new.pem"), &["GET", "k"]).as_deref(), Ok("v"));
    assert!(redis_cli(node, &path("old.pem"), &["GET", "k"]).unwrap_err().contains("verify"));

    fs::write(path("node.key"), KeyPair::generate().unwrap().serialize_pem()).unwrap();
    let mismatch = "it is not the key of the first certificate";
    node.await_log(mismatch);
    assert_eq!(redis_cli(node, &path("new.pem"), &["GET", "k"]).as_deref(), Ok("v"));
    let checked = Process::run(Command::new(warlockd()).arg("check-config").arg(&node.settings));
    assert!(checked.code == Some(2) && checked.log.contains(mismatch), "{}", checked.log);
    node.terminate();
    assert!(node.start_and_fail().log.contains("[certificate-unusable]"));
}

#[test]
fn built_in_certificates_satisfy_strict_clients_during_and_after_a_rotation() {
    needs!("python3", "redis-cli");
    let mut cluster = Cluster::builder().founders(0).start();
    let directory = cluster.directory().to_owned();
    let (ca, identity) = (directory.join("ca.pem"), directory.join("app.pem"));
    let node = cluster.node_mut(1);
    write_own(&directory, "stranger").unwrap();
    assert!(
        redis_cli(node, &directory.join("stranger.pem"), &["PING"]).unwrap_err().contains("alert")
    );
    node.await_log("this node has no certificate: run `warlock-admin secure init`");

    done(node, &["secure", "init", "--out", directory.join("admin").to_str().unwrap()]);
    node.connect().ok(&["ACL", "SETUSER", "app", "on", "+@all"]);
    let (client, http) = (node.client.to_string(), node.http.to_string());
    let check = |node: &Node, field: &str, authorities: usize| {
        node.connect().ok(&["CONFIG", "SET", "tls-auth-clients-user", field]);
        let bundle = done(node, &["cert", "ca"]);
        assert_eq!(bundle.matches("BEGIN CERTIFICATE").count(), authorities);
        fs::write(&ca, &bundle).unwrap();
        fs::write(&identity, done(node, &["cert", "issue", "app"])).unwrap();
        let mut python = Command::new("python3");
        let output = python.args(["-c", STRICT_CLIENT, &client, &http]).args([&ca, &identity]);
        let output = output.output().unwrap();
        let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        assert_eq!(said, "['$3', 'app']\n['HTTP/1.0', '200', 'OK']\n");
        eventually("ca.pem has what is trusted", || {
            let found = fs::read_to_string(node.data.join("ca.pem")).unwrap_or_default();
            if found.trim() == bundle.trim() { Ok(()) } else { Err(found) }
        });
    };
    check(node, "CN", 1);
    done(node, &["cert", "rotate-ca"]);
    check(node, "URI", 2);
    done(node, &["cert", "rotate-ca", "--finish"]);
    check(node, "CN", 1);
    node.kill();
    node.start();
    cluster.await_ready();
    assert_eq!(redis_cli(cluster.node(1), &ca, &["PING"]).as_deref(), Ok("PONG"));
}
