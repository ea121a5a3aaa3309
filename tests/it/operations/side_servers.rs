//! Side servers that come to different results, and what survives a restart or an upgrade.
//! `WARLOCK_SIDE_PROGRAM` names another server than `redis-server`.

use std::env;

use warlock_support::needs;
use warlock_tests::{Cluster, Node, done, eventually, operate, text};

const MODULE: &str = "/usr/lib/redis/modules/redisearch.so";

fn program() -> String {
    env::var("WARLOCK_SIDE_PROGRAM").unwrap_or_else(|_| "redis-server".to_owned())
}

/// A cluster in which each side server executes `LPOP` as the command that is given for it.
fn popping_with(commands: [&str; 3]) -> Cluster {
    let mut cluster = Cluster::builder().set("backend.kind", "\"redis\"").prepare();
    for (node, command) in cluster.nodes.iter_mut().zip(commands) {
        let renamed = format!("--rename-command LPOP OLDPOP --rename-command {command} LPOP");
        let flags = if command == "LPOP" { "" } else { &renamed };
        node.start_with(&["--backend.program", &format!("{} {flags}", program())]);
    }
    cluster.await_ready();
    cluster.await_company();
    cluster.node(1).connect().ok(&["RPUSH", "list", "a", "b", "c", "d"]);
    cluster
}

fn list(node: &Node) -> String {
    let read = || {
        let mut client = node.try_connect().map_err(|error| error.to_string())?;
        client.fate(&["LRANGE", "list", "0", "-1"]).done()
    };
    text(&eventually("the node serves", read))
}

fn starts(node: &Node) -> usize {
    node.log_text().matches(" started ").count()
}

/// Waits until `check`, `status` and the metrics of `asked` say that the state of `member` differs.
fn await_reports(asked: &Node, member: u16) {
    let label = format!("member=\"{member}\",reason=\"its state differs");
    eventually("the metrics report it", || {
        let page = asked.page("/metrics").map_err(|error| error.to_string())?.body;
        page.contains(&label).then_some(()).ok_or(page)
    });
    assert!(!operate(asked, &["check"]).status.success());
    let status = operate(asked, &["status"]).stdout;
    assert!(String::from_utf8_lossy(&status).contains("its state differs"));
}

#[test]
fn a_server_that_differs_is_repaired_once_and_then_reported() {
    needs!("redis-server");
    let mut cluster = popping_with(["LPOP", "LPOP", "RPOP"]);
    cluster.make_master(1);
    let odd = cluster.node(3);
    cluster.node(1).connect().ok(&["LPOP", "list"]);
    odd.await_log("installed a snapshot of a peer");
    assert_eq!(list(odd), "[b c d]");
    cluster.node(1).connect().ok(&["LPOP", "list"]);
    odd.await_log("differs again since its last reset");
    await_reports(cluster.node(1), 3);
    let file = cluster.directory().join("backup");
    let said = done(odd, &["backup", file.to_str().unwrap()]);
    assert!(!said.contains("from n3"), "{said}");
    assert_eq!([1, 2, 3].map(|id| starts(cluster.node(id))), [1, 1, 2]);
}

#[test]
fn servers_that_all_differ_are_reported_and_wait_for_a_reset() {
    needs!("redis-server");
    let mut cluster = popping_with(["LPOP", "RPOP", "LLEN"]);
    cluster.make_master(1);
    cluster.node(1).connect().ok(&["LPOP", "list"]);
    // The nodes have not compared their digests yet.
    let file = cluster.directory().join("backup");
    let backup = operate(cluster.node(1), &["backup", file.to_str().unwrap()]);
    let said = String::from_utf8_lossy(&backup.stderr);
    assert!(said.contains("differs") && !file.exists(), "{said}");
    for node in &cluster.nodes {
        node.await_log("run `warlock-admin reset` on one follower");
        await_reports(node, node.id);
    }
    assert_eq!([1, 2, 3].map(|id| starts(cluster.node(id))), [1, 1, 1]);
    done(cluster.node(3), &["reset"]);
    let [first, second, third] = [1, 2, 3].map(|id| list(cluster.node(id)));
    assert!(first == second && second == third, "{first} {second} {third}");
    assert_eq!(cluster.nodes.iter().map(starts).sum::<usize>(), 5);
}

#[test]
fn dates_and_stream_ids_are_the_same_after_a_restart() {
    needs!("redis-server");
    let cluster = Cluster::builder().nodes(1).set("backend.kind", "\"redis\"");
    let mut cluster = cluster.set("backend.program", &format!("{:?}", program())).start();
    let mut client = cluster.node(1).connect();
    client.ok(&["SET", "key", "v", "PXAT", "5000000000000"]);
    let refusal = client.call(&["XADD", "s", "IDMP", "shop", "1", "*", "f", "v"]).unwrap();
    assert!(text(&refusal).starts_with("-ERR the back end redis refuses 'xadd'"));
    let id = client.text(&["XADD", "s", "*", "f", "v"]);
    cluster.node_mut(1).kill();
    cluster.node_mut(1).start();
    cluster.await_ready();
    let mut client = cluster.node(1).connect();
    client.ok(&["SET", "other", "v"]);
    assert_eq!(client.text(&["PEXPIRETIME", "key"]), "5000000000000");
    assert_eq!(client.text(&["XRANGE", "s", "-", "+"]), format!("[[{id} [f v]]]"));
}

#[test]
fn the_master_names_the_commands_of_the_modules() {
    needs!("redis-server", std::path::PathBuf::from(MODULE));
    // Newer servers have vector sets or no module, and need not load one that is this old.
    let program = env::var("WARLOCK_SIDE_PROGRAM");
    let program = program.unwrap_or_else(|_| format!("redis-server --loadmodule {MODULE}"));
    let cluster = Cluster::builder().nodes(1).set("backend.kind", "\"redis\"");
    let cluster = cluster.set("backend.program", &format!("{program:?}")).start();
    let mut client = cluster.node(1).connect();
    client.ok(&["CONFIG", "SET", "module-commands", "*"]);
    let names = eventually("they are named", || {
        let names = client.text(&["CONFIG", "GET", "module-commands"]);
        if names.contains('*') { Err(names) } else { Ok(names) }
    });
    let modules = client.text(&["MODULE", "LIST"]);
    assert_eq!(names.contains(" ft.add "), modules.contains("name ft "), "{names}");
    assert_eq!(names.contains(" vadd "), modules.contains("name vectorset "), "{names}");
    assert!(!names.contains("vrandmember") && !names.contains("ft.info"), "{names}");
}
