//! Keys of the etcd API, with their history and their leases.

use super::{LONG_MS, describe, shorten, time_to_live};
use crate::releases::server::elements;
use crate::{Client, text};

/// Enough keys for trees of several nodes.
const MANY: usize = 300;

pub(super) fn fill(client: &mut Client, part: &str) {
    let mut run = |command: String| client.ok(&Vec::from_iter(command.split(' ')));
    let seconds = &LONG_MS[..LONG_MS.len() - 3];
    let [lease, revoked] =
        [(); 2].map(|()| text(&elements(&run(format!("ETCD.LEASE GRANT 0 {seconds}")))[0]));
    run(format!("ETCD.TXN PUT {part}/changed compacted"));
    let revision = text(&elements(&run(format!("ETCD.TXN PUT {part}/changed old")))[3]);
    // Only the first part compacts, because a later one would drop the history of the first.
    if revision == "3" {
        run(format!("ETCD.COMPACT {revision}"));
    }
    run(format!("SET {part}:etcd:revision {revision}"));
    run(format!("SET {part}:etcd:lease {lease}"));
    run(format!("ETCD.TXN PUT {part}/changed new"));
    run(format!("ETCD.TXN PUT {part}/deleted text"));
    run(format!("ETCD.TXN DEL {part}/deleted"));
    run(format!("ETCD.TXN PUT {part}/leased text LEASE {lease}"));
    run(format!("ETCD.TXN PUT {part}/revoked text LEASE {revoked}"));
    run(format!("ETCD.LEASE REVOKE {revoked}"));
    run(format!("ETCD.TXN PUT {part}-large/value {}", "value".repeat(4000)));
    let puts = Vec::from_iter((0..MANY).map(|it| format!("PUT {part}-large/{it} {it}")));
    run(format!("ETCD.TXN IF THEN {} ELSE END", puts.join(" ")));
}

/// Describes the keys and the lease, without the newest revision, which a restore raises.
pub(super) fn contents(client: &mut Client, part: &str) -> Vec<(String, String)> {
    let id = client.text(&["GET", &format!("{part}:etcd:lease")]);
    let lease = client.ok(&["ETCD.LEASE_RO", "TTL", &id, "KEYS"]);
    let [keys, left, granted] = [0, 1, 2].map(|index| describe(&elements(&lease)[index]));
    let left = time_to_live(left.parse::<i64>().expect("a number") * 1000);
    let mut lines = vec![(format!("etcd lease {id}"), format!("{keys}, {left} of {granted}s"))];
    for name in [part, &format!("{part}-large")] {
        let (first, end) = (format!("{name}/"), format!("{name}0"));
        let reply = client.ok(&["ETCD.TXN_RO", "GET", &first, "TO", &end]);
        lines.push((format!("etcd keys {first}"), shorten(describe(&elements(&reply)[0]))));
    }
    lines
}

/// Describes the changes of the keys, the newest revision and the compacted one.
pub(in crate::releases) fn history(client: &mut Client, part: &str) -> String {
    let revision = client.text(&["GET", &format!("{part}:etcd:revision")]);
    let command = format!("ETCD.CHANGES {revision} KEY {part}/ TO {part}0");
    let reply = client.ok(&Vec::from_iter(command.split(' ')));
    let fields = Vec::from_iter(elements(&reply)[..4].iter().map(describe));
    format!("{command}: {}", fields.join(" "))
}
