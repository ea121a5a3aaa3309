//! `warlock-admin quota`.

use warlock_tests::{Cluster, Fate, done, refused};

#[test]
fn a_quota_is_counted_enforced_and_deleted_through_any_node() {
    let mut cluster = Cluster::start();
    let mut client = cluster.node(1).connect();
    let script = "for i = 1, 250 do redis.call('set', ARGV[1] .. i, i) end";
    for part in 0..20 {
        client.ok(&["EVAL", script, "0", &format!("reports:{part}:")]);
    }
    let asked = cluster.node(2);
    assert!(refused(asked, &["quota", "set", "reports:*", "1mb"]).contains("not a pattern"));
    let said = done(asked, &["quota", "set", "reports:", "100kb"]);
    assert!(said.contains("of 100.0 KiB (full"), "{said}");
    let fate = client.fate(&["RPUSH", "reports:jobs", "1"]);
    let is_named = |text: &str| text.starts_with("OOM ") && text.contains("'reports:'");
    assert!(matches!(&fate, Fate::NotExecuted(text) if is_named(text)), "{fate:?}");
    assert_eq!(done(cluster.node(3), &["quota"]), done(asked, &["quota", "list"]));
    assert!(
        done(asked, &["quota", "set", "other:", "50tb"]).contains("warning: the quotas add up")
    );
    done(asked, &["quota", "del", "reports:"]);
    client.ok(&["RPUSH", "reports:jobs", "1"]);
    assert!(client.text(&["WARLOCK", "AUDIT"]).contains("WARLOCK QUOTA SET reports: 102400"));
    cluster.await_agreement();
}
