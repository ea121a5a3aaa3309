//! `/openapi.json`: the API tested against it.

use std::fs;
use std::path::Path;
use std::process::Command;

use tempfile::TempDir;
use warlock_support::needs;
use warlock_support::seeds::seed;
use warlock_tests::{Cluster, clients_directory};

/// Generated requests cannot reach another host, stop the node, change users or block.
const RIGHTS: &str =
    "~* +@all -@admin -@dangerous -@blocking -migrate -shutdown -session.watch +info";

fn top() -> &'static Path {
    Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/.."))
}

#[test]
fn schemathesis_finds_no_response_that_is_not_described() {
    needs!(clients_directory().join("schemathesis"));
    let cluster =
        Cluster::builder().nodes(1).with_gateway().set("registry.enabled", "true").start();
    let node = cluster.node(1);
    let rules = ["ACL", "SETUSER", "tester", "on", ">secret"].into_iter();
    node.connect().ok(&rules.chain(RIGHTS.split(' ')).collect::<Vec<_>>());
    node.connect().ok(&["ACL", "SETUSER", "default", ">other"]);
    let (directory, inputs) = (TempDir::new().unwrap(), top().join("tests/clients"));
    let python = clients_directory().join("schemathesis/bin/python");
    let cases = match seed(1) {
        1 => ["--seed=1".to_owned(), "--generation-deterministic".to_owned()],
        fresh => [format!("--seed={fresh}"), "--generation-database=none".to_owned()],
    };
    let output = Command::new(&python)
        .args(["-B", "-m", "schemathesis.cli", "--no-color", "--config-file"])
        .arg(inputs.join("schemathesis.toml"))
        .args(["run", &format!("http://{}/openapi.json", node.gateway_address())])
        .args(cases)
        .env("SCHEMATHESIS_HOOKS", inputs.join("schemathesis_hooks.py"))
        .env("no_proxy", "*")
        .current_dir(directory.path())
        .output()
        .unwrap_or_else(|error| panic!("{}: {error}: run scripts/setup", python.display()));
    let [report, errors] = [&output.stdout, &output.stderr].map(|it| String::from_utf8_lossy(it));
    assert!(output.status.success() && report.contains(" passed"), "{report}\n{errors}");
}

#[test]
fn a_generated_client_reads_a_key_and_extends_a_lock() {
    let tools = clients_directory().join("generator/bin");
    needs!("java", tools.clone());
    let cluster = Cluster::builder().nodes(1).with_gateway().start();
    let (node, directory) = (cluster.node(1), cluster.directory());
    let description = node.gateway().get("/openapi.json");
    fs::write(directory.join("api.json"), &description.body).unwrap();
    let mut generate = Command::new(tools.join("openapi-generator-cli"));
    generate.args(["generate", "-g", "python", "-i", "api.json", "-o", "client"]);
    let generated = generate.current_dir(directory).output().unwrap();
    assert!(generated.status.success(), "{generated:?}");
    let mut client = Command::new(tools.join("python"));
    client.arg("-B").arg(top().join("tests/clients/generated_client.py"));
    client.arg(format!("http://{}", node.gateway_address()));
    let used = client.env("PYTHONPATH", directory.join("client")).output().unwrap();
    assert_eq!(used.stdout, b"done\n", "{}", String::from_utf8_lossy(&used.stderr));
}
