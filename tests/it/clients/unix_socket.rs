//! A node with a Unix socket, as an operator on its machine uses it.

use std::process::Command;

use warlock_support::needs;
use warlock_tests::{Cluster, admin};

/// An RDB file with one key, for `printf`.
const DUMP: &str = r"REDIS0004\000\004name\005value\377";

#[test]
fn the_socket_serves_the_tools_and_outlives_neither_a_crash_nor_a_stop() {
    needs!("redis-cli");
    let mut cluster = Cluster::builder().nodes(1).prepare();
    let path = cluster.node(1).data.join("w.sock");
    let flags = ["--client.unix_socket", path.to_str().unwrap()];
    let shell = |line: &str| {
        let mut command = Command::new("sh");
        command.args(["-c", line]).env("ADMIN", admin()).env("SOCKET", &path).env("DUMP", DUMP);
        let output = command.output().unwrap();
        assert!(output.status.success(), "{line}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    };
    cluster.node_mut(1).start_with(&flags);
    cluster.await_ready();
    shell(r#"printf "$DUMP" | gzip | "$ADMIN" -s "$SOCKET" import /dev/stdin"#);
    shell(r#"redis-cli -s "$SOCKET" CONFIG SET hz 50 loglevel warning"#);
    shell(r#"redis-cli -s "$SOCKET" CONFIG SET timeout 1111"#);
    shell(r#"redis-cli -s "$SOCKET" CONFIG SET loglevel notice timeout 2222"#);
    cluster.node(1).await_log("before=1111 now=2222");
    assert!(!cluster.node(1).log_text().contains("now=1111"), "that was below the level");

    cluster.node_mut(1).kill();
    assert!(path.exists());
    cluster.node_mut(1).start_with(&flags);
    cluster.await_ready();
    assert_eq!(shell(r#""$ADMIN" --addr "unix://$SOCKET" exec GET name"#), "value\n");
    assert_eq!(shell(r#""$ADMIN" --addr "unix://$SOCKET?db=3" exec DBSIZE"#), "0\n");
    let shown = shell(r#"redis-cli -s "$SOCKET" CONFIG GET hz timeout"#);
    assert_eq!(shown, "hz\n50\ntimeout\n0\n", "only the knob is state of the cluster");
    cluster.node_mut(1).terminate();
    assert!(!path.exists());
}
