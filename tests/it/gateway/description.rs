//! `/openapi.json`: the page that is made from it, and the API tested against it.

use std::path::Path;
use std::process::Command;
use std::{env, fs};

use serde_json::Value as Json;
use tempfile::TempDir;
use warlock_support::needs;
use warlock_support::seeds::seed;
use warlock_tests::{Cluster, clients_directory};

const PAGE: &str = "docs/reference/http.md";
const START: &str = "gateway::description -->\n";
const END: &str = "<!-- End of the generated part. -->";

/// Generated requests cannot reach another host, stop the node, change users or block.
const RIGHTS: &str = "~* +@all -@admin -@dangerous -@blocking -migrate -shutdown +info";

fn top() -> &'static Path {
    Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/.."))
}

#[test]
fn the_reference_lists_the_described_routes() {
    let cluster = Cluster::builder().nodes(1).with_gateway().start();
    cluster.node(1).connect().ok(&["ACL", "SETUSER", "default", ">secret"]);
    let api = cluster.node(1).gateway().get("/openapi.json").assert_status(200).json();
    let (mut routes, mut parameters) = (String::new(), String::new());
    let text = |value: &Json| value.as_str().unwrap_or_default().replace('\n', " ");
    for (path, item) in api["paths"].as_object().unwrap() {
        for method in ["get", "head", "post", "put", "patch", "delete"] {
            let Some(operation) = item.get(method) else { continue };
            let route = format!("`{} {path}`", method.to_uppercase());
            let statuses = operation["responses"].as_object().unwrap().keys();
            let good = Vec::from_iter(statuses.filter(|it| it.as_str() < "400").cloned());
            routes +=
                &format!("| {route} | {} | {} |\n", text(&operation["summary"]), good.join(", "));
            let all = operation["parameters"].as_array().into_iter().flatten();
            for (place, it) in all.filter(|it| it["in"] == "query").enumerate() {
                let (name, help) = (text(&it["name"]), text(&it["description"]));
                let route = if place == 0 { &route[..] } else { "" };
                parameters += &format!("| {route} | `{name}` | {help} |\n");
            }
        }
    }
    let found = fs::read_to_string(top().join(PAGE)).unwrap();
    let (before, after) = (found.split_once(START).unwrap().0, found.split_once(END).unwrap().1);
    let written = format!(
        "{before}{START}\n| route | purpose | success |\n|---|---|---|\n{routes}\n\
         | route | parameter | meaning |\n|---|---|---|\n{parameters}\n{END}{after}"
    );
    if env::var_os("UPDATE").is_some() {
        return fs::write(top().join(PAGE), written).unwrap();
    }
    assert!(found == written, "{PAGE} is out of date: regenerate it with UPDATE=1");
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
