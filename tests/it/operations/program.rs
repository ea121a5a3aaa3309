//! The program files: the version that they report, and a node whose file is replaced.

use std::fs;
use std::process::Command;

use warlock_support::needs;
use warlock_tests::{Cluster, Process, admin, done, eventually, warlockd};

#[test]
fn both_programs_name_their_version_and_commit() {
    needs!("git");
    let versions = [("warlockd", warlockd()), ("warlock-admin", admin())].map(|(name, program)| {
        let line = Process::run(Command::new(program).arg("--version")).log;
        let start = format!("{name} {} (", env!("CARGO_PKG_VERSION"));
        line.strip_prefix(&start).and_then(|it| it.strip_suffix(")\n")).expect(&line).to_owned()
    });
    assert_eq!(versions[0], versions[1]);
    let workspace = concat!(env!("CARGO_MANIFEST_DIR"), "/..");
    if fs::exists(format!("{workspace}/.git")).unwrap() {
        let kind = Process::run(
            Command::new("git").args(["-C", workspace, "cat-file", "-t"]).arg(&versions[0]),
        );
        assert_eq!(kind.log, "commit\n", "{}", versions[0]);
    }
}

#[test]
fn a_node_restarts_itself_after_its_program_file_was_replaced() {
    let mut cluster = Cluster::builder().prepare();
    let installed = cluster.directory().join("warlockd");
    fs::copy(warlockd(), &installed).unwrap();
    // The wrapper gets the usual program as its first argument, and runs the copy instead.
    let wrapper = ["sh", "-c", "shift; exec \"$0\" \"$@\"", installed.to_str().unwrap()];
    for id in 1..=3 {
        cluster.node_mut(id).wrap(wrapper.map(str::to_owned).into());
        cluster.node_mut(id).start();
    }
    cluster.await_ready();
    cluster.await_company();
    cluster.node(1).connect().ok(&["SET", "key", "value"]);
    fs::remove_file(&installed).unwrap();
    fs::write(&installed, "another version").unwrap();
    let master = cluster.master();
    let node = cluster.node(cluster.others(master)[0]);
    done(node, &["reset"]);
    eventually("it has the data again", || match node.connect().text(&["GET", "key"]) {
        value if value == "value" => Ok(()),
        other => Err(other),
    });
    assert!(node.log_text().contains("discarding the state"), "{}", node.log_text());
    let name = fs::read_to_string(format!("/proc/{}/comm", node.process_id())).unwrap();
    assert_eq!(name, "warlockd\n");
}
