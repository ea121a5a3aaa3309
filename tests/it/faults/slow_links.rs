//! Long commands on slow links: nobody loses the master for them, and nobody waits behind them.

use warlock_support::{Root, needs};
use warlock_tests::{Cluster, Fate, Traffic};

/// Bytes of a value that takes each link of 100 Mbit/s longer than a lease.
const LONG: usize = 8_000_000;

fn masterships(cluster: &Cluster) -> f64 {
    let counts = cluster.nodes.iter().map(|node| node.metric("warlock_masterships_total"));
    counts.map(|count| count.expect("every node answers from inside its network")).sum()
}

/// Stores a long value through a node while others write, and looks who was disturbed.
fn a_long_value_disturbs_nobody(slow: &[u16], rate: &str, through_master: bool) {
    let mut cluster = Cluster::builder().with_network().start();
    let master = cluster.master();
    let writer = if through_master { master } else { cluster.follower() };
    for &id in slow {
        cluster.network().slow_down(id, rate);
    }
    let traffic = Traffic::start(3, &cluster.addresses());
    // By then the master has met whoever stood for election beside it.
    traffic.await_acknowledged(50);
    let before = masterships(&cluster);
    let value = "x".repeat(LONG);
    let mut client = cluster.node(writer).connect();
    client.set_timeout(std::time::Duration::from_secs(60));
    match client.fate(&["SET", "film", &value]) {
        Fate::Done(_) => assert_eq!(client.text(&["STRLEN", "film"]), LONG.to_string()),
        // On a busy machine, the node may blame the batches of the other clients.
        Fate::NotExecuted(text) => assert!(text.contains(" bytes would take "), "{text}"),
        Fate::Unknown(text) => panic!("nobody knows what became of it: {text}"),
    }
    traffic.await_acknowledged(50);
    let ledger = traffic.stop();
    ledger.expect_all_acknowledged();
    assert_eq!(masterships(&cluster), before, "the master changed");
    ledger.check(&mut cluster.clients());
    cluster.await_agreement();
}

#[test]
fn a_long_value_on_links_of_100_mbit_disturbs_nobody() {
    needs!(Root, "ip", "tc");
    a_long_value_disturbs_nobody(&[1, 2, 3], "100mbit", true);
}

#[test]
fn a_long_value_of_a_follower_on_links_of_10_mbit_disturbs_nobody() {
    needs!(Root, "ip", "tc");
    a_long_value_disturbs_nobody(&[1, 2, 3], "10mbit", false);
}
