//! The alert rules and the Grafana dashboard, under `promtool` and a real Prometheus.

use std::collections::BTreeSet;
use std::fs;
use std::net::SocketAddr;
use std::process::Command;

use serde_json::{Value as Json, json};
use warlock_support::needs;
use warlock_tests::{Archive, Cluster, Process, done, eventually, run, run_ok};

const RULES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../config/prometheus/alerts.yml");
const RULE_TESTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/prometheus/alerts.test.yml");
const DASHBOARD: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../config/grafana/warlock.json");
const RUNBOOK: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/operating/alerts.md");

/// Where the package installs the runbook.
const INSTALLED_RUNBOOK: &str = "/usr/share/doc/warlock/docs/operating/alerts.md";

/// No rule and no query may depend on the name of the job.
const JOB: &str = "any-name";

/// Below the ports of all clusters.
const PROMETHEUS_PORT: u16 = 6990;

fn read(path: &str) -> String {
    fs::read_to_string(path).unwrap_or_else(|error| panic!("{path}: {error}"))
}

#[test]
fn the_rules_pass_their_tests() {
    needs!("promtool");
    run_ok("promtool", &["check", "rules", RULES]);
    run_ok("promtool", &["test", "rules", RULE_TESTS]);
}

#[test]
fn every_alert_is_fired_by_a_test_and_has_a_remedy() {
    let (rules, tests, runbook) = (read(RULES), read(RULE_TESTS), read(RUNBOOK));
    let mut names = BTreeSet::new();
    for alert in rules.split("- alert: ").skip(1) {
        let name = alert.lines().next().unwrap();
        // Only an expected sample has this form.
        assert!(tests.contains(&format!("{{alertname=\"{name}\", ")), "no test fires {name}");
        let link = format!("runbook: {INSTALLED_RUNBOOK}#{}\n", name.to_lowercase());
        for part in ["severity: ", "summary: ", "description: ", link.as_str()] {
            assert!(alert.contains(part), "{name} lacks `{part}`");
        }
        names.insert(name);
    }
    assert!(!names.is_empty(), "{RULES} has no alerts");
    let headings: BTreeSet<&str> =
        runbook.lines().filter_map(|it| it.strip_prefix("### ")).collect();
    assert_eq!(headings, names, "each alert has a heading in the runbook");
}

/// A Prometheus that scrapes a cluster and evaluates the rules each second.
struct Prometheus {
    address: SocketAddr,
    process: Process,
}

impl Prometheus {
    fn start(cluster: &Cluster) -> Self {
        run_ok("prometheus", &["--version"]);
        let targets: Vec<String> = cluster.nodes.iter().map(|it| it.http.to_string()).collect();
        // JSON is YAML too.
        let settings = json!({
            "global": {"scrape_interval": "1s", "evaluation_interval": "1s"},
            "rule_files": [RULES],
            "scrape_configs": [{"job_name": JOB, "static_configs": [{"targets": targets}]}],
        });
        let directory = cluster.directory();
        let file = directory.join("prometheus.yml");
        fs::write(&file, settings.to_string()).expect("the settings are written");
        let address = SocketAddr::new(cluster.node(1).http.ip(), PROMETHEUS_PORT);
        let mut command = Command::new("prometheus");
        command.arg("--config.file").arg(&file);
        command.arg("--storage.tsdb.path").arg(directory.join("prometheus"));
        command.arg("--web.listen-address").arg(address.to_string());
        Self { address, process: Process::start(&mut command, &directory.join("prometheus.log")) }
    }

    /// The `data` of an answer. It may come in chunks, which `curl` joins.
    fn ask(&self, path: &str, parameter: &str) -> Result<Json, String> {
        let url = format!("http://{}/api/v1/{path}", self.address);
        let words =
            ["--silent", "--noproxy", "*", "--get", "--data-urlencode", parameter, url.as_str()];
        let answer: Json = serde_json::from_slice(&run("curl", &words).stdout)
            .map_err(|error| format!("{error}; its log: {}", self.process.log_text()))?;
        if answer["status"] == "success" {
            Ok(answer["data"].clone())
        } else {
            Err(answer.to_string())
        }
    }

    /// Waits until a query returns at least one series.
    #[track_caller]
    fn await_series(&self, query: &str) {
        eventually(query, || {
            let data = self.ask("query", &format!("query={query}"))?;
            if data["result"][0].is_object() { Ok(()) } else { Err(data.to_string()) }
        });
    }
}

/// Does everything without which a metric would be absent. Returns the archiver.
fn use_cluster(cluster: &Cluster, archive: &Archive) -> Process {
    let node = cluster.node(1);
    let data = node.data.display().to_string();
    let archiver = archive.start(node.client, &["--data-dir", &data]);
    archive.await_level(node);
    let mut client = node.connect();
    client.ok(&["SET", "k", "v"]);
    assert_eq!(client.text(&["GET", "k"]), "v");
    client.ok(&["SESSION.OPEN", "60000"]);
    let token = client.text(&["LOCK.ACQUIRE", "report", "a", "PX", "60000"]);
    for owner in ["b", "c"] {
        let acquire = ["LOCK.ACQUIRE", "report", owner, "PX", "60000", "QUEUE", "0"];
        assert_eq!(client.text(&acquire), "QUEUED");
    }
    client.ok(&["LOCK.RELEASE", "report", &token]);
    let path = |name: &str| cluster.directory().join(name).display().to_string();
    done(node, &["backup", &path("backup")]);
    done(node, &["secure", "init", "--out", &path("admin.credentials")]);
    archiver
}

/// The queries of all panels, with values for Grafana's variables.
fn dashboard_queries() -> Vec<String> {
    let dashboard: Json = serde_json::from_str(&read(DASHBOARD)).expect("the dashboard is JSON");
    let mut queries = Vec::new();
    for panel in
        dashboard["panels"].as_array().expect("panels").iter().filter(|it| it["type"] != "row")
    {
        for target in panel["targets"].as_array().expect("a panel has queries") {
            let query = target["expr"].as_str().expect("a query is text");
            assert!(query.contains("{job=\"$job\""), "{query} mixes clusters");
            let query = query.replace("$__rate_interval", "1m").replace("$__range", "1h");
            queries.push(query.replace("$job", JOB));
        }
    }
    assert!(!queries.is_empty(), "{DASHBOARD} has no queries");
    queries
}

/// The metrics in a text. The names of recorded series begin with `job`.
fn metric_names(text: &str) -> BTreeSet<&str> {
    let words = text.split(|it: char| !it.is_ascii_alphanumeric() && !"_:".contains(it));
    words.filter(|word| word.starts_with("warlock_")).collect()
}

#[test]
fn prometheus_finds_every_metric_and_no_alert_on_a_healthy_cluster() {
    needs!("curl", "prometheus");
    let mut cluster = Cluster::start();
    let prometheus = Prometheus::start(&cluster);
    let archive = Archive::in_folder();
    let _archiver = use_cluster(&cluster, &archive);
    for query in dashboard_queries() {
        prometheus.await_series(&query);
    }
    // Every rule has then seen the cluster, in the round before the latest.
    prometheus.await_series("count_over_time(job:warlock_seen:group[1m]) > 1");
    // Few alerts could fire this early, so none may be pending either. The disk may well be slow.
    eventually("no alert is pending or firing", || {
        let data = prometheus.ask("query", "query=ALERTS{alertname!=\"WarlockSlowSyncs\"}")?;
        if data["result"][0].is_null() { Ok(()) } else { Err(data.to_string()) }
    });

    // One metric exists only while a member has a problem.
    let follower = cluster.follower();
    cluster.node_mut(follower).kill();
    for alert in ["WarlockMemberDown", "WarlockNoFailureToSpare"] {
        prometheus.await_series(&format!("ALERTS{{alertname=\"{alert}\"}}"));
    }
    let texts = read(RULES) + &read(DASHBOARD);
    for name in metric_names(&texts) {
        prometheus.await_series(&format!("last_over_time({name}[5m])"));
    }
    let data = prometheus.ask("rules", "type=").unwrap();
    for rule in data["groups"][0]["rules"].as_array().unwrap() {
        assert_eq!(rule["health"], "ok", "{rule}");
    }
}
