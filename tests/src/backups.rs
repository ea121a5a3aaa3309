//! Backups of a cluster under load: each must be the state that the nodes had at its slot, and
//! begin a cluster that has it.

use std::collections::BTreeMap;
use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};

use serde_json::Value as Json;
use warlock_resp::Value;
use warlock_support::client::{Client, text};

use crate::cluster::Cluster;
use crate::operator::done;
use crate::traffic::Traffic;
use crate::wait::eventually;

/// Writes between two backups.
const SOME: u64 = 200;

/// The node that backups are restored on.
const SPARE: u16 = 4;

/// Makes backups under load until so many were compared with the state that a node had at their
/// slot, and begins a new cluster with each.
///
/// # Panics
/// If one of them is not that state, or cannot be restored.
#[track_caller]
pub fn compare_backups(count: u32) {
    let mut cluster = Cluster::builder().nodes(SPARE).founders(3).start();
    let file = cluster.directory().join("backup");
    let traffic = Traffic::start(3, &cluster.addresses()[..3]);
    let mut compared = 0;
    for number in 1.. {
        traffic.await_acknowledged(SOME);
        let witness = Witness::start(&cluster.addresses()[..3]);
        let asked = cluster.node(1 + u16::try_from(number % 3).expect("less than three"));
        let path = file.to_str().expect("a path in UTF-8");
        let facts = done(asked, &["--json", "backup", path, "--overwrite"]);
        let facts: Json = serde_json::from_str(&facts).expect("one object");
        assert_eq!(facts["confirmed"], true, "{facts}");
        // Nobody looked at that very slot if there is none; then it does not count.
        let seen = witness.digest(facts["applied"].as_u64().expect("a slot"));
        drop(witness);
        if let Some(digest) = &seen {
            assert_eq!(facts["digest"], **digest, "the state of a node at that slot");
            compared += 1;
        }
        begin_anew(&mut cluster, &file, &facts);
        if compared == count {
            break;
        }
        assert!(number < 20 * count, "slots pass too fast to be seen");
    }
    let ledger = traffic.stop();
    ledger.expect_all_acknowledged();
}

/// Begins a cluster with a backup, on a node that has the settings of one that joins another.
fn begin_anew(cluster: &mut Cluster, file: &Path, facts: &Json) {
    let spare = cluster.node_mut(SPARE);
    let file = file.to_str().expect("a path in UTF-8");
    // The two have nothing to do with each other from now on.
    let restored = spare.run_another(&["restore", file, "--copy"]);
    assert_eq!(restored.code, Some(0), "{}", restored.log);
    spare.start();
    eventually("the new cluster serves", || spare.ask("READY").map(drop));
    let keys = text(&spare.connect().ok(&["DBSIZE"]));
    assert_eq!(keys, facts["keys"].to_string());
    spare.kill();
    fs::remove_dir_all(&spare.data).expect("the directory is there");
}

/// Looks at the state of nodes all the time, and remembers which digest it had at which slot.
struct Witness {
    seen: Arc<Mutex<BTreeMap<u64, String>>>,
    stop: Arc<AtomicBool>,
    threads: Vec<JoinHandle<()>>,
}

impl Witness {
    fn start(nodes: &[SocketAddr]) -> Self {
        let (seen, stop) = (Arc::default(), Arc::new(AtomicBool::new(false)));
        let watch = |node: &SocketAddr| {
            let mut client = Client::connect(*node).expect("the node runs");
            let (seen, stop) = (Arc::clone(&seen), Arc::clone(&stop));
            thread::spawn(move || {
                while !stop.load(Ordering::Relaxed) {
                    let Value::Array(words) = client.ok(&["WARLOCK", "DIGEST"]) else { return };
                    let [_, applied, _, digest] = &words[..] else { return };
                    let slot = text(applied).parse().expect("a slot");
                    let mut seen: MutexGuard<'_, BTreeMap<u64, String>> = locked(&seen);
                    let before = seen.insert(slot, text(digest));
                    assert!(before.is_none_or(|it| it == text(digest)), "nodes differ at s{slot}");
                }
            })
        };
        let threads = nodes.iter().map(watch).collect();
        Self { seen, stop, threads }
    }

    fn digest(&self, slot: u64) -> Option<String> {
        locked(&self.seen).get(&slot).cloned()
    }
}

impl Drop for Witness {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        for thread in self.threads.drain(..) {
            let ended = thread.join();
            assert!(ended.is_ok() || thread::panicking(), "a witness saw two states of one slot");
        }
    }
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
