//! redis-rs or fred as the user of the manual, in each mode and across a transfer of leadership.
//! The arguments are the name of the test and the addresses of the nodes, the master's second.

use std::process::Command;

use fred::prelude::{
    Builder, ClientLike as _, Config, KeysInterface as _, ReconnectPolicy, ServerConfig,
};
use redis::sentinel::Sentinel;
use redis::{Commands as _, ConnectionLike};

const MANUAL: &str = include_str!("../../../../docs/using/secure-clients.md");

/// A cluster that needs a login for as long as this exists.
struct Closed(redis::Connection);

impl Closed {
    fn new(node: &str) -> Self {
        let client = redis::Client::open(format!("redis://{node}")).expect("an address");
        let mut closed = Self(client.get_connection().expect("the node listens"));
        let manual = MANUAL.replace("\\\n", " ").replace('\'', "");
        let example = manual.lines().find_map(|line| line.strip_prefix("warlock-admin exec "));
        closed.run(example.expect("the manual creates a user"));
        closed.run("CONFIG SET requirepass root");
        closed
    }

    fn run(&mut self, line: &str) {
        let words = Vec::from_iter(line.split_whitespace());
        redis::cmd(words[0]).arg(&words[1..]).exec(&mut self.0).expect(line);
    }
}

impl Drop for Closed {
    fn drop(&mut self) {
        self.run("ACL SETUSER default nopass");
        self.run("ACL DELUSER app");
    }
}

fn transfer(node: &str) {
    let mut admin = Command::new("warlock-admin");
    admin.env("WARLOCK_PASSWORD", "root").args(["--addr", node, "transfer-master"]);
    assert!(admin.status().expect("warlock-admin is on the path").success());
}

fn redis_rs(nodes: &[String]) {
    fn count(connection: &mut impl ConnectionLike, key: &str, node: &str) {
        for expected in 1..=200 {
            assert_eq!(connection.incr(key, 1), Ok(expected), "{key}");
            assert_eq!(connection.get(key), Ok(expected), "{key}");
            if expected == 100 {
                transfer(node);
            }
        }
    }
    let urls = Vec::from_iter(nodes.iter().map(|node| format!("redis://app:PASSWORD@{node}")));
    let plain = redis::Client::open(&*urls[0]).expect("an address");
    count(&mut plain.get_connection().expect("plain"), "app:plain", &nodes[0]);
    let cluster = redis::cluster::ClusterClient::new(urls.clone()).expect("addresses");
    count(&mut cluster.get_connection().expect("cluster"), "app:cluster", &nodes[0]);
    let found = Sentinel::build(urls).expect("addresses").master_for("mymaster", None);
    println!("result: Sentinel mode: {}", found.expect_err("the manual says that it is refused"));
}

async fn fred(nodes: &[String]) {
    let hosts = Vec::from_iter(nodes.iter().map(|node| {
        let (host, port) = node.split_once(':').expect("an address");
        (host, port.parse().expect("a port"))
    }));
    let login = || (Some("app".to_owned()), Some("PASSWORD".to_owned()));
    let mut sentinel = ServerConfig::new_sentinel(hosts.clone(), "mymaster");
    if let ServerConfig::Sentinel { username, password, .. } = &mut sentinel {
        (*username, *password) = login();
    }
    for (key, server) in [
        ("app:plain", ServerConfig::new_centralized(hosts[0].0, hosts[0].1)),
        ("app:cluster", ServerConfig::new_clustered(hosts.clone())),
        ("app:sentinel", sentinel),
    ] {
        let (username, password) = login();
        let mut builder =
            Builder::from_config(Config { server, username, password, ..Config::default() });
        let client = builder.set_policy(ReconnectPolicy::new_constant(0, 100)).build().expect(key);
        client.init().await.expect(key);
        for expected in 1..=200 {
            assert_eq!(client.incr(key).await, Ok(expected), "{key}");
            assert_eq!(client.get(key).await, Ok(expected), "{key}");
            if expected == 100 {
                transfer(&nodes[0]);
            }
        }
    }
}

#[tokio::main]
async fn main() {
    let arguments = Vec::from_iter(std::env::args().skip(1));
    let (name, nodes) = arguments.split_first().expect("a name and addresses");
    let _closed = Closed::new(&nodes[0]);
    if name == "fred" { fred(nodes).await } else { redis_rs(nodes) }
}
