//! A reset that reports success has replaced the state of the node.

use warlock_tests::{Cluster, Traffic, done};

#[test]
fn a_reset_right_after_a_snapshot_forgets_the_state() {
    for backend in ["\"memory\"", "\"disk\""] {
        let cluster = Cluster::builder()
            .set("backend.kind", backend)
            .set("backend.cache_max", "4194304")
            .start();
        let (traffic, node) = (Traffic::start(2, &cluster.addresses()[..1]), cluster.node(3));
        for _ in 0..5 {
            traffic.await_acknowledged(20);
            node.connect().ok(&["SAVE"]);
            done(node, &["reset"]);
            assert!(!node.log_text().contains("nothing is discarded"));
        }
        traffic.stop().check(&mut [(3, node.connect())]);
    }
}
