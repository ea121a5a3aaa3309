//! The program, run as an operator runs it, against a node made for the test.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

mod node;
mod wrapping;

use std::collections::BTreeSet;
use std::process::{Command, Output};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};

use crate::node::Node;

const STATUS: &str = r#"{"cluster":"test","view":1,"master":2,"reads":"lease","nodes":[
    {"id":1,"addr":"127.0.0.1:1","peer":"10.0.0.1:7379","role":"follower","state":"up",
     "applied":120,"lag":1,"backend":"disk","version":"0.1.0","later":true},
    {"id":2,"addr":"127.0.0.2:1","peer":"10.0.0.2:7379","role":"master","state":"up",
     "applied":121,"lag":0,"lease_ms_left":437,"backend":"memory","version":"0.1.0"},
    {"id":3,"addr":"","peer":"10.0.0.3:7379","role":"follower","state":"down",
     "applied":7,"lag":114,"version":""}],"later":[]}"#;

/// Runs the program with the words of `arguments`, in an environment that names no node.
fn run(arguments: &str) -> Output {
    Command::new(env!("CARGO_BIN_EXE_warlock-admin"))
        .args(arguments.split(' '))
        .env_remove("WARLOCK_ADDR")
        .output()
        .unwrap()
}

fn bulk(text: &str) -> String {
    format!("${}\r\n{text}\r\n", text.len())
}

/// A node that answers each of these requests, and refuses all others.
fn node(answers: &[(&str, &str)]) -> Node {
    let owned = |(request, reply): &(&str, &str)| ((*request).to_owned(), (*reply).to_owned());
    Node::start(answers.iter().map(owned).collect())
}

/// The member `id`, which describes the cluster like this.
fn member(id: u64, status: &str) -> Node {
    let membership = format!(r#"{{"node":{id},"view":1,"transitional":false,"members":[]}}"#);
    node(&[
        ("WARLOCK MEMBERSHIP", &bulk(&membership)),
        ("WARLOCK STATUS", &bulk(status)),
        ("WARLOCK READY", "+OK\r\n"),
    ])
}

fn code(output: &Output) -> i32 {
    output.status.code().unwrap()
}

fn stdout(output: &Output) -> String {
    printed(output, 0)
}

/// The text on stdout of a program that exits with `status`; nothing may be on stderr.
fn printed(output: &Output, status: i32) -> String {
    assert_eq!(String::from_utf8_lossy(&output.stderr), "");
    assert_eq!(code(output), status);
    String::from_utf8(output.stdout.clone()).unwrap()
}

/// The text on stderr; nothing may be on stdout.
fn stderr(output: &Output) -> String {
    assert_eq!(String::from_utf8_lossy(&output.stdout), "");
    String::from_utf8(output.stderr.clone()).unwrap()
}

fn object(text: &str) -> Value {
    assert_eq!(text.lines().count(), 1, "{text}");
    serde_json::from_str(text).unwrap()
}

#[test]
fn status_shows_every_node_and_how_far_it_is_behind() {
    let node = member(1, STATUS);
    let text = stdout(&run(&format!("--addr {} status", node.address)));
    let expected = "\
degraded, survives no failure: start n3
cluster test, view v1, master n2

NODE  ROLE      STATE  ADDRESS      APPLIED  BEHIND     BACKEND  VERSION
n1    follower  up     127.0.0.1:1     s120     1 slot  disk     0.1.0
n2    master    up     127.0.0.2:1     s121    0 slots  memory   0.1.0
n3    follower  down   ?                 s7  114 slots  ?        ?

reads: the master answers under its lease, and trusts its clock
";
    assert_eq!(text, expected);
}

#[test]
fn status_says_how_far_back_a_rollback_reaches() {
    let reach = r#"{"oldest_slot":90,"oldest_time":"T2","kept_bytes":4096,
        "flushes":[{"slot":7,"time":"T1","databases":[0,2],"keys":5}]}"#;
    let node = member(1, &STATUS.replacen('{', &format!(r#"{{"rollback":{reach},"#), 1));
    let text = stdout(&run(&format!("--addr {} status", node.address)));
    let expected = "
recover --before reaches back to slot 90 (T2) on n1
  slot 7 (T1) flushed 5 keys of db 0, 2: can be undone on n1
";
    assert!(text.ends_with(expected), "{text}");
    let status = object(&stdout(&run(&format!("--addr {} --json status", node.address))));
    assert_eq!(status["nodes"][0]["rollback"], serde_json::from_str::<Value>(reach).unwrap());
    assert_eq!(status["nodes"][1].get("rollback"), None);
}

#[test]
fn a_list_of_nodes_of_different_clusters_is_refused() {
    let of = |cluster: &str| {
        let text =
            format!(r#"{{"node":1,"cluster_id":"{cluster}","members":[{{"incarnation":"1"}}]}}"#);
        node(&[("WARLOCK MEMBERSHIP", &bulk(&text)), ("SET k v", "+OK\r\n")])
    };
    let (first, second, foreign) = (of("a"), of("a"), of("b"));
    let (paused, new) = (node(&[("WARLOCK MEMBERSHIP", "")]), member(4, STATUS));
    let list = [&first, &paused, &new, &second].map(|it| it.address.as_str()).join(",");
    let mixed = format!("--addr {list},{}", foreign.address);
    for command in ["exec SET k v", "lock job -- echo ran"] {
        let output = run(&format!("{mixed} {command}"));
        let expected = format!("{} and {} belong to different", first.address, foreign.address);
        assert!(stderr(&output).contains(&expected), "{output:?}");
        assert_eq!(code(&output), 2);
    }
    assert_eq!(first.requests("SET k v") + foreign.requests("SET k v"), 0);
    assert_eq!(code(&run(&format!("{mixed} completions bash"))), 0);
    assert_eq!(stdout(&run(&format!("--addr {list} exec SET k v"))), "OK\n");
}

#[test]
fn status_json_is_one_object_whatever_newer_nodes_add() {
    let node = member(1, STATUS);
    let text = stdout(&run(&format!("--addr {} --json status", node.address)));
    let status = object(&text);
    let mut expected: Value = serde_json::from_str(STATUS).unwrap();
    expected.as_object_mut().unwrap().remove("later");
    expected["nodes"][0].as_object_mut().unwrap().remove("later");
    // What the node does not know yet.
    expected["nodes"][2]["addr"] = Value::Null;
    expected["nodes"][2]["backend"] = Value::Null;
    expected["nodes"][2]["version"] = Value::Null;
    // What a node leaves out while it has the default.
    for node in expected["nodes"].as_array_mut().unwrap() {
        node["local_reads"] = json!(false);
        node["read_lease"] = json!(false);
        node["priority"] = json!(0);
    }
    // What to think of it.
    expected["health"] = json!("degraded");
    expected["verdict"] = status["verdict"].clone();
    assert_eq!(status, expected);
    let keys = r#","cluster":"test","view":1,"master":2,"reads":"lease","nodes":[{"id":1,"#;
    assert!(text.contains(keys), "{text}");
}

#[test]
fn status_says_why_the_node_cannot_serve() {
    let text = r#"{"cluster":"test","view":1,"master":null,"unready":"no master: electing one",
        "reads":"lease","nodes":[]}"#;
    let text = &text.replace("\n        ", "");
    let node = member(1, text);
    let people = printed(&run(&format!("--addr {} status", node.address)), 7);
    let expected = "stopped: electing one\ncluster test, view v1\n\n";
    assert!(people.starts_with(expected), "{people}");
    let programs = printed(&run(&format!("--addr {} --json status", node.address)), 7);
    assert_eq!(object(&programs)["master"], Value::Null);
}

#[test]
fn check_tells_scripts_whether_a_node_may_stop() {
    let healthy = STATUS.replace("down", "up");
    let fourth = STATUS.replace(
        "\"nodes\":[",
        "\"nodes\":[{\"id\":4,\"addr\":\"\",\"peer\":\"\",\
        \"role\":\"follower\",\"state\":\"up\",\"applied\":1,\"lag\":0,\"version\":\"\"},{\"id\":5,\
        \"addr\":\"\",\"peer\":\"\",\"role\":\"follower\",\"state\":\"up\",\"applied\":1,\"lag\":0,\
        \"version\":\"\"},",
    );
    let stopped = STATUS.replace("\"master\":2", "\"master\":null");
    let full = |count| healthy.replacen("\"version\"", "\"disk_full\":true,\"version\"", count);
    let (one_full, most_full) = (full(1), full(2));
    let cases = [
        (healthy.as_str(), "check", 0, true),
        (fourth.as_str(), "check", 5, true),
        (STATUS, "check", 6, false),
        (STATUS, "check n3", 5, true),
        (stopped.as_str(), "check", 7, false),
        (one_full.as_str(), "check", 5, true),
        (most_full.as_str(), "check", 8, true),
    ];
    for (status, action, expected, can_stop) in cases {
        let node = member(1, status);
        let text = printed(&run(&format!("--addr {} --json {action}", node.address)), expected);
        assert_eq!(object(&text)["can_stop"], can_stop, "{text}");
    }
}

#[test]
fn all_nodes_are_asked_whom_they_reach() {
    let healthy = STATUS.replace("down", "up");
    let first = member(1, STATUS);
    let addressed = healthy.replace("127.0.0.1:1", &first.address);
    let second = member(2, &addressed);
    let ask =
        |what: &str, status| printed(&run(&format!("--addr {} {what}", second.address)), status);
    let cut = "degraded, survives no failure: n1 and n3 are not connected\n";
    assert_eq!(ask("check", 6), format!("{cut}if n2 stops, the cluster stops\n"));
    assert_eq!(ask("check n1", 5), format!("{cut}if n1 stops, the cluster keeps running\n"));
    assert!(ask("status", 0).starts_with(cut));

    // Somebody else is there.
    let stranger = member(4, STATUS);
    let second = member(2, &healthy.replace("127.0.0.1:1", &stranger.address));
    let text = printed(&run(&format!("--addr {} check", second.address)), 0);
    assert!(text.starts_with("healthy, survives 1 failure\n"), "{text}");
}

#[test]
fn members_are_one_object_too() {
    let node = node(&[("WARLOCK STATUS", &bulk(STATUS))]);
    let people = stdout(&run(&format!("--addr {} members", node.address)));
    let expected = "\
NODE  ROLE      STATE  ADDRESS      PEER ADDRESS   BEHIND
n1    follower  up     127.0.0.1:1  10.0.0.1:7379     1 slot
n2    master    up     127.0.0.2:1  10.0.0.2:7379    0 slots
n3    follower  down   ?            10.0.0.3:7379  114 slots
";
    assert_eq!(people, expected);
    let programs = object(&stdout(&run(&format!("--addr {} --json members", node.address))));
    assert_eq!(programs["nodes"][1]["peer"], json!("10.0.0.2:7379"));
    assert_eq!(programs["nodes"][2]["lag"], json!(114));
}

#[test]
fn digest_and_version_have_both_forms() {
    let digest = "%2\r\n$7\r\napplied\r\n:9\r\n$6\r\ndigest\r\n$4\r\n00ff\r\n";
    let node = node(&[("WARLOCK DIGEST", digest), ("WARLOCK STATUS", &bulk(STATUS))]);
    let ask = |what: &str| stdout(&run(&format!("--addr {} {what}", node.address)));
    assert_eq!(ask("digest"), "s9 00ff\n");
    assert_eq!(object(&ask("--json digest")), json!({ "applied": 9, "digest": "00ff" }));
    let own = env!("CARGO_PKG_VERSION");
    assert_eq!(ask("version"), format!("warlock-admin {own}\nn1 0.1.0\nn2 0.1.0\nn3 ?\n"));
    let version = object(&ask("--json version"));
    assert_eq!((&version["admin"], &version["nodes"][1]["id"]), (&json!(own), &json!(2)));
}

#[test]
fn wait_ready_waits_through_refusals() {
    let mut replies = vec![("WARLOCK READY", "-LOADING recovering\r\n"); 2];
    replies.push(("WARLOCK READY", "+OK\r\n"));
    let membership = bulk(r#"{"node":1,"view":1,"transitional":false,"members":[]}"#);
    replies.push(("WARLOCK MEMBERSHIP", &membership));
    let (lonely, status) = (bulk(STATUS), bulk(&STATUS.replace("down", "up")));
    // It is ready, and has not heard n3 yet.
    replies.extend([("WARLOCK STATUS", lonely.as_str()); 3]);
    replies.push(("WARLOCK STATUS", &status));
    let node = node(&replies);
    let text = stdout(&run(&format!("--addr {} --json wait-ready", node.address)));
    assert_eq!(object(&text)["ready"], json!(true));
    assert_eq!(node.requests("WARLOCK READY"), 3);
    assert_eq!(node.requests("WARLOCK STATUS"), 4);
}

#[test]
fn wait_ready_gives_up_with_the_reason() {
    let refusal = ("WARLOCK READY", "-CLUSTERDOWN no master\r\n");
    // With the second node, the deadline cuts the last request short, whose own limit is 1 s.
    for (answers, timeout) in [(&[refusal][..], "5s"), (&[refusal, ("WARLOCK READY", "")], "1s")] {
        let address = node(answers).address;
        let output = run(&format!("--addr {address} --timeout {timeout} wait-ready"));
        assert_eq!(code(&output), 4);
        let text = stderr(&output);
        assert!(text.contains("CLUSTERDOWN no master") && text.contains("next: "), "{text}");
    }
}

#[test]
fn a_transfer_goes_on_until_the_node_named_is_the_master() {
    let status = |master: &str| bulk(&STATUS.replace("\"master\":2", master));
    let [before, first, third, vacant] =
        ["2", "1", "3", "null"].map(|master| status(&format!("\"master\":{master}")));
    let transfer_within = |timeout: &str, words: &str, answers: &[&String]| {
        let asked = format!("WARLOCK TRANSFER{}", words.trim_start_matches(|it| it != ' '));
        let mut all = vec![("WARLOCK STATUS", before.as_str()); 3];
        all.extend(answers.iter().map(|answer| ("WARLOCK STATUS", answer.as_str())));
        all.push((&asked, "$2\r\n{}\r\n"));
        let node = node(&all);
        let output = run(&format!("--addr {} --timeout {timeout} transfer-{words}", node.address));
        (output, node.requests(&asked))
    };
    let transfer = |words: &str, answers: &[&String]| transfer_within("1m", words, answers);
    let (output, asked) = transfer("master", &[&vacant, &first]);
    assert_eq!((stdout(&output).as_str(), asked), ("n1 is the master\n", 1));
    let (output, asked) = transfer("master 1", &[&vacant, &first]);
    assert_eq!((stdout(&output).as_str(), asked), ("n1 is the master\n", 1));
    let (output, asked) = transfer("master 3", &[&vacant, &first, &first, &vacant, &third]);
    assert_eq!((stdout(&output).as_str(), asked), ("n3 is the master\n", 2));

    let (output, _) = transfer("master", &[&vacant, &before]);
    assert_eq!(code(&output), 1);
    let text = stderr(&output);
    assert!(text.contains("n2 is the master now, and not another node"), "{text}");
    let (output, _) = transfer_within("3s", "master 3", &[&vacant, &first]);
    assert_eq!(code(&output), 4, "n1 stays: {output:?}");
}

#[test]
fn a_master_that_may_not_leave_stays_the_master() {
    let membership = r#"{"node":2,"view":1,"transitional":false,"members":[]}"#;
    let node = node(&[
        ("WARLOCK MEMBERSHIP", &bulk(membership)),
        ("WARLOCK STATUS", &bulk(STATUS)),
        (
            "WARLOCK REMOVE 2 VIEW 1 DRYRUN",
            "-REFUSED of the new voters only 1 can be counted on\r\n",
        ),
    ]);
    let output = run(&format!("--addr {} leave", node.address));
    assert_eq!(code(&output), 1);
    assert!(stderr(&output).contains("of the new voters only 1"), "{output:?}");
    assert_eq!(node.requests("WARLOCK TRANSFER"), 0);
}

#[test]
fn a_change_is_repeated_for_a_newer_view_by_the_code_of_the_refusal() {
    let membership = bulk(r#"{"node":2,"view":1,"transitional":false,"members":[]}"#);
    let members = r#"{"view":1,"voters":[1,2],"observers":[],"survives":0}"#;
    let plan = bulk(&format!(
        r#"{{"dry_run":true,"before":{members},"after":{members},"transitional":false,
        "must_answer":[],"quorum_at_risk":false}}"#
    ));
    let request = "WARLOCK PROMOTE 4 VIEW 1 DRYRUN";
    for (refusal, requests, status) in [
        ("-REFUSED any other wording [view-changed]\r\n", 2, 0),
        ("-REFUSED v2 is in force, look again [no-change]\r\n", 1, 1),
    ] {
        let node = node(&[
            ("WARLOCK MEMBERSHIP", &membership),
            ("WARLOCK STATUS", &bulk(STATUS)),
            (request, refusal),
            (request, &plan),
        ]);
        let output = run(&format!("--addr {} promote n4 --dry-run", node.address));
        assert_eq!((node.requests(request), code(&output)), (requests, status), "{output:?}");
    }
}

/// A node that offers a backup of one part, and gives this reply when it is asked for the part.
fn source(part: &str) -> Node {
    node(&[
        ("WARLOCK MEMBERSHIP", &bulk(r#"{"node":1,"view":1,"transitional":false,"members":[]}"#)),
        (
            "WARLOCK STATUS",
            &bulk(r#"{"cluster":"test","view":1,"master":1,"reads":"lease","nodes":[]}"#),
        ),
        ("WARLOCK READY", "+OK\r\n"),
        ("WARLOCK BACKUP", &bulk(r#"{"node":1,"slot":5,"bytes":3,"part_bytes":3}"#)),
        ("WARLOCK BACKUP 5 0", part),
    ])
}

#[test]
fn a_backup_moves_on_from_a_silent_node_and_passes_on_nothing_invalid() {
    let (directory, silent, next) =
        (tempfile::tempdir().unwrap(), source(""), source(&bulk("bad")));
    let file = directory.path().join("backup");
    let output =
        run(&format!("--addr {},{} backup {}", silent.address, next.address, file.display()));
    let text = stderr(&output);
    assert!(text.contains("makes no progress") && text.contains("[not-a-backup]"), "{text}");
    assert_eq!(directory.path().read_dir().unwrap().count(), 0);
    assert!(stderr(&run(&format!("--addr {} backup -", next.address))).contains("damaged"));
}

#[test]
fn an_interrupted_backup_leaves_no_file() {
    let (directory, silent) = (tempfile::tempdir().unwrap(), source(""));
    let mut command = Command::new(env!("CARGO_BIN_EXE_warlock-admin"));
    command.current_dir(&directory).args(["--addr", &silent.address, "backup", "all"]);
    let mut backup = command.spawn().unwrap();
    while silent.requests("WARLOCK BACKUP 5 0") == 0 {
        assert_eq!(backup.try_wait().unwrap(), None);
        std::thread::yield_now();
    }
    assert!(directory.path().join("all.partial").exists());
    kill_process(Pid::from_child(&backup), Signal::TERM).unwrap();
    assert_eq!(backup.wait().unwrap().code(), Some(143));
    assert_eq!(directory.path().read_dir().unwrap().count(), 0);
}

#[test]
fn a_reset_is_done_only_with_the_slots_that_the_node_had() {
    let status = |applied| bulk(&STATUS.replace("120", applied));
    let (before, empty) = (status("120"), status("3"));
    let node = node(&[
        ("WARLOCK MEMBERSHIP", &bulk(r#"{"node":1,"view":1,"transitional":false,"members":[]}"#)),
        ("INFO server", &bulk("run_id:old")),
        ("INFO server", &bulk("run_id:old")),
        ("INFO server", &bulk("run_id:new")),
        ("WARLOCK STATUS", &before),
        ("WARLOCK STATUS", &before),
        ("WARLOCK STATUS", &empty),
        ("WARLOCK STATUS", &before),
        ("WARLOCK RESET", "+OK\r\n"),
        ("WARLOCK READY", "+OK\r\n"),
    ]);
    assert_eq!(stdout(&run(&format!("--addr {} reset", node.address))), "n1 has its data again\n");
    assert_eq!((node.requests("INFO server"), node.requests("WARLOCK STATUS")), (4, 4));
}

#[test]
fn exec_prints_raw_bytes_into_a_pipe() {
    let node = node(&[("GET k", "$3\r\na\0b\r\n"), ("LRANGE l 0 -1", "*2\r\n:1\r\n_\r\n")]);
    assert_eq!(stdout(&run(&format!("--addr {} exec GET k", node.address))), "a\0b\n");
    let text = stdout(&run(&format!("--addr {} exec LRANGE l 0 -1", node.address)));
    assert_eq!(text, "1\n\n");
    let text = stdout(&run(&format!("--addr {} --json exec LRANGE l 0 -1", node.address)));
    assert_eq!(object(&text), json!({ "reply": [1, null] }));
}

#[test]
fn each_class_of_failure_has_its_exit_status() {
    let node = node(&[
        ("SET a 1", "-UNKNOWN lost the master\r\n"),
        ("SET b 1", "-CLUSTERDOWN no master\r\n"),
        ("GET l", "-WRONGTYPE no\r\n"),
    ]);
    let address = &node.address;
    for (arguments, expected, kind, error) in [
        (format!("--addr {address} exec GET l"), 1, "refused", "command-rejected"),
        (format!("--addr {address} exec SET b 1"), 1, "refused", "CLUSTERDOWN"),
        (format!("--addr {address} exec SELECT 1"), 2, "usage", "invalid-usage"),
        (
            format!("--addr {} --timeout 1s status", node::nobody()),
            3,
            "cannot_connect",
            "cannot-connect",
        ),
        (format!("--addr {address} exec SET a 1"), 4, "unknown", "UNKNOWN"),
    ] {
        let output = run(&arguments);
        assert_eq!(code(&output), expected, "{arguments}");
        let text = stderr(&output);
        assert!(text.starts_with("error: "), "{text}");
        assert!(text.contains(&format!(" [{error}]\n  next: ")), "{text}");
        let text = stderr(&run(&format!("--json {arguments}")));
        assert_eq!(object(&text)["kind"], json!(kind), "{text}");
        assert_eq!(object(&text)["code"], json!(error), "{text}");
    }
}

#[test]
fn a_timeout_names_the_missing_majority() {
    let reason = "no master: 2 of 3 voters are needed";
    let status = bulk(&STATUS.replace("\"master\":2", &format!(r#""unready":"{reason}""#)));
    let node = node(&[("GET k", ""), ("WARLOCK STATUS", &status)]);
    let output = run(&format!("--addr {} exec GET k", node.address));
    assert!(code(&output) == 4 && stderr(&output).contains(reason), "{output:?}");
}

#[test]
fn wrong_command_lines_are_usage_errors() {
    for arguments in
        ["frobnicate", "--addr nowhere:0 status", "--timeout 1w status", "exec", "-h check"]
    {
        let output = run(arguments);
        assert_eq!(code(&output), 2, "{arguments}");
        assert!(!stderr(&output).is_empty());
    }
}

#[test]
fn the_address_can_come_from_the_environment() {
    let node = node(&[("PING", "+PONG\r\n")]);
    let output = Command::new(env!("CARGO_BIN_EXE_warlock-admin"))
        .args(["exec", "PING"])
        .env("WARLOCK_ADDR", format!("{},{}", node::nobody(), node.address))
        .output()
        .unwrap();
    assert_eq!(stdout(&output), "PONG\n");
}

#[test]
fn help_teaches_by_example() {
    for (arguments, example) in [
        ("--help", "warlock-admin wait-ready --timeout 1m"),
        ("backup -h", "backup - | gzip"),
        ("exec --help", "exec MGET a b"),
    ] {
        let text = stdout(&run(arguments));
        assert!(text.contains(example), "{text}");
    }
}

/// What the program writes to a terminal of this width, without colours.
fn at_terminal(width: usize, arguments: &str) -> String {
    let line = format!("stty rows 24 cols {width}; \"$ADMIN\" {arguments}");
    let mut script = Command::new("script");
    script.args(["--quiet", "--command", &line, "/dev/null"]).env_remove("WARLOCK_ADDR");
    script.env("ADMIN", env!("CARGO_BIN_EXE_warlock-admin")).env("NO_COLOR", "1");
    String::from_utf8(script.env("SHELL", "sh").output().unwrap().stdout).unwrap()
}

#[test]
fn a_terminal_never_has_to_break_a_word() {
    let node = member(2, STATUS);
    let status = format!("--addr redis://{}/0 status", node.address);
    for arguments in ["--help", "import -h", "remove n0", "verify /no/such/file", &status] {
        let Output { stdout, stderr, .. } = run(arguments);
        let piped = String::from_utf8([stdout, stderr].concat()).unwrap();
        for width in [40, 60, 80] {
            let shown = at_terminal(width, arguments);
            let fits = |line: &str| line.len() <= width || !line.contains(' ');
            assert!(shown.lines().all(fits), "{width}:\n{shown}");
            let words = BTreeSet::from_iter(shown.split_whitespace());
            assert_eq!(words, piped.split_whitespace().collect(), "{width}: {arguments}");
        }
    }
}

#[test]
fn join_asks_the_node_behind_a_url_for_its_peer_address() {
    let member = member(2, STATUS);
    let membership = r#"{"node":4,"view":1,"transitional":false,"members":[]}"#;
    let refusal = ("WARLOCK JOIN 10.0.0.2:7379", "-REFUSED it was the peer address\r\n");
    let new = node(&[("WARLOCK MEMBERSHIP", &bulk(membership)), refusal]);
    let output = run(&format!("--addr {} join redis://{}", new.address, member.address));
    assert!(stderr(&output).contains("it was the peer address"), "{output:?}");
}

/// Every command that the help of `program` names.
fn commands() -> Vec<String> {
    let help = stdout(&run("--help"));
    let listed = help.lines().take_while(|line| *line != "Options:");
    let names = listed.filter_map(|line| line.strip_prefix("  ")?.split(' ').next());
    let names: Vec<String> =
        names.filter(|name| !["help", ""].contains(name)).map(str::to_owned).collect();
    assert!(names.contains(&"status".to_owned()), "{help}");
    names
}

#[test]
fn completions_know_every_command() {
    for shell in ["bash", "zsh", "fish"] {
        let script = stdout(&run(&format!("completions {shell}")));
        for name in commands() {
            assert!(script.contains(&name), "{name} is not in: {script}");
        }
    }
    assert_eq!(code(&run("completions cmd.exe")), 2);
}

#[test]
fn manual_pages_describe_every_command() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("man").display().to_string();
    assert_eq!(stdout(&run(&format!("man {path}"))), "");
    let read = |name: &str| std::fs::read_to_string(format!("{path}/{name}.1")).unwrap();
    let main = read("warlock-admin");
    for name in commands() {
        let title = format!("warlock\\-admin\\-{}", name.replace('-', "\\-"));
        assert!(main.contains(&title), "{title} is not in: {main}");
        let page = read(&format!("warlock-admin-{name}"));
        assert!(page.contains(".SH SYNOPSIS"), "{page}");
    }
    // Examples are not run together into a paragraph.
    assert!(main.contains("\n.SH EXAMPLES\n.nf\n"), "{main}");
    assert!(main.contains("\n.SH \"EXIT STATUS\"\n.nf\n"), "{main}");
    let output = run("man /dev/null/pages");
    assert_eq!(code(&output), 1);
    assert!(stderr(&output).contains("/dev/null/pages"));
}
