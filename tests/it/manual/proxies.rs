//! The configurations for nginx and HAProxy.

use std::fs;
use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::process::Command;

use serde_json::json;
use warlock_support::needs;
use warlock_tests::{Cluster, Http, Process, Secured, eventually};

use super::page::Page;

/// A secured cluster behind a proxy that has the configuration of the page.
struct Proxied {
    secured: Secured,
    address: SocketAddr,
    certificate: String,
    token: String,
    _proxy: Process,
}

#[test]
fn nginx_passes_every_kind_of_request_on_once() {
    needs!("nginx");
    check(Proxied::start("nginx", |text, directory| {
        let temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"]
            .map(|it| format!("{it}_temp_path {}/{it};", directory.display()));
        let top = "daemon off; master_process off; error_log stderr; pid nginx.pid; events {}";
        format!("{top} http {{ access_log off; {}\n{text}\n}}", temporary.concat())
    }));
}

#[test]
fn haproxy_passes_every_kind_of_request_on_once() {
    needs!("haproxy");
    check(Proxied::start("haproxy", |text, _| format!("{text}\n")));
}

fn check(mut proxied: Proxied) {
    for _ in 0..3 {
        proxied.connect().get("/warlock/ui/").assert_status(200);
        proxied.connect().request("PUT", "/warlock/v1/keys/a//b%2F", &[], b"v").assert_status(204);
    }
    assert_eq!(proxied.secured.exec("GET a//b/"), "v");
    let session = proxied.connect().request("POST", "/warlock/v1/sessions", &[], b"");
    assert!(
        session.header("location").expect("it names the session").contains("/warlock/v1/sessions/")
    );
    proxied
        .connect()
        .request("PUT", "/warlock/v1/keys/big", &[], &vec![1; 4 << 20])
        .assert_status(204);
    assert!(
        proxied
            .connect()
            .socket("/warlock/v1/streams/s")
            .expect("the proxy passes it on")
            .read()
            .expect("the proxy passes it on")
            .is_text()
    );

    proxied.secured.exec("FEED.CREATE changes PREFIX app:");
    let mut events =
        proxied.connect().events("/warlock/v1/feeds/changes", &[]).expect("the proxy passes it on");
    proxied.secured.exec("SET app:mode on");
    let mut all = std::iter::from_fn(|| events.receive().expect("the stream goes on"));
    assert!(all.any(|it| it.data.contains("app:mode")));
    drop(events);
    proxied.secured.exec("FEED.DROP changes");

    let mut departing = proxied.connect();
    departing
        .send("POST", "/warlock/v1/command", &[], br#"["BLPOP", "jobs", 0]"#)
        .expect("the proxy takes it");
    eventually("the client waits", || proxied.waiting_node("blpop").ok_or(String::new()));
    drop(departing);
    eventually("its wait ends", || {
        proxied.waiting_node("blpop").map_or(Ok(()), |it| Err(it.to_string()))
    });

    proxied.secured.exec("CLIENT PAUSE 600000 WRITE");
    let mut writer = proxied.connect();
    writer.send("PUT", "/warlock/v1/keys/once", &[], b"v").expect("the proxy takes it");
    let node = eventually("a node has the write", || proxied.waiting_node("").ok_or(String::new()));
    proxied.secured.cluster.node_mut(node).kill();
    assert_eq!(writer.receive().expect("the proxy answers").status, 502);
    eventually("the others serve", || {
        let statuses = [(); 4].map(|()| proxied.connect().get("/warlock/v1/keys/once").status);
        (statuses == [404; 4]).then_some(()).ok_or(format!("{statuses:?}"))
    });
}

impl Proxied {
    /// `complete` makes a whole file of the page's text, for a directory.
    fn start(program: &str, complete: fn(&str, &Path) -> String) -> Self {
        let page = Page::read("docs/operating/load-balancer.md");
        let [hosts] = page.take("Put an HTTP proxy in front of the gateway");
        let (_, names) = hosts.split_once("hosts = ").expect("it names a host");
        let cluster = Cluster::builder().with_gateway().set("gateway.hosts", names.trim());
        // A busy machine may need long for the largest value.
        let cluster = cluster.set("client.request_timeout_ms", "30000").start();
        let secured = Secured::new(cluster);
        secured.exec("ACL SETUSER app on >secret ~* &* +@all");
        let (directory, host) = (secured.cluster.directory(), secured.cluster.node(1).client.ip());
        let address = TcpListener::bind((host, 0))
            .expect("a port is free")
            .local_addr()
            .expect("a port is free");
        let public =
            rcgen::generate_simple_self_signed([host.to_string()]).expect("it is an address");
        let (certificate, pem) = (public.cert.pem(), directory.join("public.pem"));
        fs::write(&pem, certificate.clone() + &public.signing_key.serialize_pem())
            .expect("the directory exists");
        let listing = page.listing(program, program);
        let mut text = (listing.replace("/etc/ssl/warlock-ca.pem", &secured.ca))
            .replace("/etc/ssl/private/warlock.pem", pem.to_str().expect("it is UTF-8"))
            .replace("listen 443", &format!("listen {address}"))
            .replace("bind :443", &format!("bind {address}"));
        for node in &secured.cluster.nodes {
            text = text
                .replace(&format!("10.0.0.{}:8379", node.id), &node.gateway_address().to_string());
            text = text.replacen("port 9379", &format!("port {}", node.http.port()), 1);
        }
        let file = directory.join("proxy.conf");
        fs::write(&file, complete(&text, directory)).expect("the directory exists");
        let mut command = Command::new(program);
        match program {
            "nginx" => command.args(["-e", "stderr", "-p"]).arg(directory).arg("-c"),
            _ => command.args(["-db", "-f"]),
        };
        let proxy = Process::start(command.arg(&file), &file.with_extension("log"));
        let token = eventually("the proxy serves", || {
            let http = Http::connect_tls(address, &certificate, None);
            let mut http = http.map_err(|it| format!("{it}: {}", proxy.log_text()))?;
            let login = json!({"user": "app", "password": "secret"});
            let response = http.json("POST", "/warlock/v1/login", &login);
            (response.status == 200).then(|| response.json()).ok_or(response.text())
        });
        let token = format!("Bearer {}", token["token"].as_str().expect("it is a string"));
        Self { secured, address, certificate, token, _proxy: proxy }
    }

    fn connect(&self) -> Http {
        let http =
            Http::connect_tls(self.address, &self.certificate, None).expect("the proxy runs");
        http.with_header("Authorization", &self.token)
    }

    /// The node that has a blocked or paused client whose last command begins so.
    fn waiting_node(&self, command: &str) -> Option<u16> {
        self.secured.cluster.nodes.iter().map(|it| it.id).find(|node| {
            let mut admin = self.secured.user(*node, "app", "secret");
            let output = admin
                .args(["exec", "CLIENT", "LIST", "SCOPE", "NODE"])
                .output()
                .expect("it is built");
            let is_waiting = |line: &&str| line.contains(" flags=b") && !line.contains("cmd=xread");
            let list = String::from_utf8_lossy(&output.stdout);
            list.lines().filter(is_waiting).any(|it| it.contains(&format!("cmd={command}")))
        })
    }
}
