//! The recipe for two load balancers with a floating address (D7).

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Instant;

use serde_json::json;
use warlock_support::{Root, needs};
use warlock_tests::{Cluster, Http, Process, Secured, eventually, run_ok};

use super::page::Page;

const BALANCERS: [u16; 2] = [4, 5];
const FLOATING: u16 = 100;

const USER: &str = "/hyperty/user/user%3A%2F%2Fexample.org%2Fana";

#[test]
fn the_floating_address_serves_after_the_loss_of_a_balancer_or_a_node() {
    needs!(Root, "curl", "haproxy", "ip", "keepalived");
    run_ok("haproxy", &["-v"]);
    run_ok("keepalived", &["--version"]);
    let page = Page::read("docs/operating/load-balancer.md");
    let builder = Cluster::builder().nodes(5).founders(3).with_network().with_gateway();
    let mut cluster = builder.set("registry.enabled", "true").prepare();
    let [names] = page.take("Forward TCP to the gateway");
    let names = localize(&cluster, names);
    let name = names.strip_prefix("[tls]\nnames = ").expect("it sets tls.names");
    let flags = ["--tls.names", name.trim_matches(['[', '"', ']'])];
    cluster.nodes[..3].iter_mut().for_each(|node| node.start_with(&flags));
    cluster.await_ready();
    let mut proxies = BALANCERS.map(|id| Some(haproxy(&cluster, &page, id)));
    let keepers = BALANCERS.map(|id| keepalived(&cluster, &page, id));
    let [check] = page.take("Check the result");
    // The tests of the HTTP proxies run this one.
    let [_] = page.take("Put an HTTP proxy in front of the gateway");
    page.assert_all_taken();
    let check = localize(&cluster, check);
    await_service("the start", &check);

    let floating = (cluster.network().address(FLOATING), 8379).into();
    let connect = || Http::connect(floating).expect("it has just answered");
    let hyperty = json!({
        "resources": ["chat"], "dataSchemes": ["comm"], "descriptor": "d", "runtime": "r",
        "expires": 3600, "status": "live",
    });
    connect().json("PUT", &format!("{USER}/phone"), &hyperty).assert_status(200);

    let first = holder(&cluster);
    proxies[first] = None;
    await_service("the kill of HAProxy", &check);
    assert_eq!(holder(&cluster), 1 - first);

    proxies[first] = Some(haproxy(&cluster, &page, BALANCERS[first]));
    eventually("the first balancer stands by again", || {
        let log = keepers[first].log_text();
        let state = log.lines().rfind(|line| line.contains("Entering")).unwrap_or_default();
        if state.contains("BACKUP") { Ok(()) } else { Err(log) }
    });
    cluster.network().cut(BALANCERS[1 - first]);
    await_service("the loss of a balancer's machine", &check);

    let master = cluster.master();
    cluster.node_mut(master).kill();
    await_service("the kill of the master", &check);
    assert_eq!(connect().get(USER).assert_status(200).json()["phone"]["runtime"], "r");

    // TLS passes through, and the certificates name the floating address.
    cluster.node_mut(master).start_with(&flags);
    cluster.await_ready();
    let secured = Secured::new(cluster);
    let authority = fs::read_to_string(&secured.ca).expect("it was written");
    // The balancer may choose a node that has yet to apply the new authority.
    let response = eventually("TLS is served", || {
        let mut encrypted = Http::connect_tls(floating, &authority, None).expect("it is served");
        encrypted.try_request("GET", USER, &[], b"").map_err(|error| error.to_string())
    });
    response.assert_status(401);
}

fn await_service(after: &str, check: &str) {
    let began = Instant::now();
    eventually(&format!("service after {after}"), || {
        let finished = Process::run(Command::new("sh").args(["-c", check]));
        if finished.code == Some(0) { Ok(()) } else { Err(format!("{finished:?}")) }
    });
    eprintln!("served {:.1?} after {after}", began.elapsed());
}

/// The index of the balancer that has the floating address.
fn holder(cluster: &Cluster) -> usize {
    let network = cluster.network();
    let floating = format!(" {}/", network.address(FLOATING));
    let has_it = |id: &u16| {
        Process::run(network.command(*id, Path::new("ip")).arg("address")).log.contains(&floating)
    };
    BALANCERS.iter().position(has_it).expect("a balancer has the address")
}

fn haproxy(cluster: &Cluster, page: &Page, id: u16) -> Process {
    start(cluster, page, id, "haproxy", &["-db"])
}

fn keepalived(cluster: &Cluster, page: &Page, id: u16) -> Process {
    let pid = |name: &str| format!("--{name}={}/{name}{id}", cluster.directory().display());
    let arguments = ["--dont-fork", "--log-console", "--vrrp", &pid("pid"), &pid("vrrp_pid")];
    start(cluster, page, id, "keepalived", &arguments)
}

/// Starts a program on a balancer, with the page's configuration for it.
fn start(cluster: &Cluster, page: &Page, id: u16, program: &str, arguments: &[&str]) -> Process {
    let file = cluster.directory().join(format!("{program}{id}.conf"));
    let listing = page.listing(&format!("Configure {program}"), program);
    fs::write(&file, localize(cluster, listing) + "\n").expect("it is ours");
    let mut command = cluster.network().command(id, Path::new(program));
    Process::start(command.args(arguments).arg("-f").arg(&file), &file.with_extension("log"))
}

/// Replaces the addresses of the page by those of the cluster.
fn localize(cluster: &Cluster, text: &str) -> String {
    let mut text = text.replace("10.0.0.100", &cluster.network().address(FLOATING).to_string());
    for node in &cluster.nodes {
        let real = format!("{} check port {}", node.gateway_address(), node.http.port());
        text = text.replace(&format!("10.0.0.{}:8379 check port 9379", node.id), &real);
    }
    assert!(!text.contains("10.0.0."), "an address of the page has no stand-in: {text}");
    text
}
