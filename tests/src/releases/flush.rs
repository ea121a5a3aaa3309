//! Records data directories in which only the undo files reach back to before a flush.

use super::Release;
use super::data::{self, BACKENDS};
use crate::{Client, eventually};

/// The keys that the flush removes. Each has its name as its value.
pub const FLUSHED: [&str; 2] = ["in-snapshot", "in-log"];
/// A key that is written after the flush.
pub const LATER: &str = "later";

/// The name of the archive of a back end, for [`data::unpack`].
#[must_use]
pub fn archive(backend: &str) -> String {
    format!("{backend}-flush")
}

pub(super) fn record(release: &Release) {
    for backend in BACKENDS {
        let (mut cluster, _) = data::start(release, backend, 1);
        let node = cluster.node_mut(1);
        let mut client = node.connect();
        client.ok(&["SET", FLUSHED[0], FLUSHED[0]]);
        write_on(&mut client);
        client.ok(&["SET", FLUSHED[1], FLUSHED[1]]);
        client.ok(&["FLUSHALL"]);
        client.ok(&["SET", LATER, LATER]);
        let slot = eventually("the log begins after the flush", || {
            write_on(&mut client);
            let reach = node.status()?["rollback"].take();
            let slot = reach["flushes"][0]["slot"].as_u64();
            slot.filter(|_| slot < reach["oldest_slot"].as_u64()).ok_or_else(|| reach.to_string())
        });
        node.terminate();
        data::pack(release, &archive(backend), data::home(node), &["data"]);
        release.write_list(&format!("data/{}.list", archive(backend)), [slot.to_string()]);
    }
}

/// Fills a segment of the log, and takes a snapshot. This also makes `disk` write to its engine.
fn write_on(client: &mut Client) {
    for key in ["a", "b", "c"] {
        client.ok(&["SET", key, &"x".repeat(600_000)]);
    }
    client.ok(&["SAVE"]);
    client.ok(&["DEL", "a", "b", "c"]);
}
