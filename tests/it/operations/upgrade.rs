//! A cluster whose nodes are restarted one after the other, as in an upgrade, and files of a later
//! program.

use std::fs;

use warlock_tests::{Cluster, Traffic};

/// Writes before, between and after the restarts.
const SOME: u64 = 300;

/// Restarts one node; only its own clients may notice more than a delay.
fn roll(cluster: &mut Cluster, id: u16) {
    let others = cluster.others(id);
    let addresses: Vec<_> = others.iter().map(|id| cluster.node(*id).client).collect();
    let traffic = Traffic::patient(4, &addresses);
    traffic.await_acknowledged(SOME);
    let finished = cluster.node_mut(id).terminate();
    assert_eq!(finished.code, Some(0), "{}", finished.log);
    traffic.await_acknowledged(SOME);
    cluster.node_mut(id).start();
    cluster.await_ready();
    traffic.await_acknowledged(SOME);
    let ledger = traffic.stop();
    let [_, refused, unknown] = ledger.counts();
    assert_eq!((refused, unknown), (0, 0), "clients of other nodes notice a delay only");
    ledger.check(&mut cluster.clients());
}

#[test]
fn a_cluster_is_restarted_node_by_node_under_load() {
    let mut cluster = Cluster::patient();
    let traffic = Traffic::patient(3, &cluster.addresses());
    for id in 1..=3 {
        roll(&mut cluster, id);
    }
    traffic.await_acknowledged(SOME);
    let ledger = traffic.stop();
    ledger.check(&mut cluster.clients());
    cluster.await_agreement();
}

#[test]
fn a_file_of_an_unknown_format_is_refused_by_name() {
    let mut cluster = Cluster::builder().patient().nodes(1).start();
    cluster.node(1).connect().ok(&["SET", "key", "value"]);
    cluster.node_mut(1).terminate();
    // Where each copy of the header or block starts, and its length.
    for (prefix, copies, length) in [("wal-", [0, 2048], 256), ("identity", [0, 4096], 4096)] {
        let files = fs::read_dir(&cluster.node(1).data).expect("a directory");
        let mut paths = files.map(|file| file.expect("a file").path());
        let path = paths
            .find(|path| {
                path.file_name().is_some_and(|name| name.to_string_lossy().starts_with(prefix))
            })
            .expect("the node has such a file");
        let good = fs::read(&path).expect("a file can be read");
        let mut newer = good.clone();
        for start in copies {
            // It says version 9, with the right checksum.
            let copy = &mut newer[start..start + length];
            copy[12] = 9;
            let checksum = crc32c(&[&copy[..8], &copy[12..]].concat());
            copy[8..12].copy_from_slice(&checksum.to_le_bytes());
        }
        fs::write(&path, &newer).expect("a file can be written");
        let finished = cluster.node_mut(1).start_and_fail();
        assert_eq!(finished.code, Some(1), "{prefix}: {}", finished.log);
        for words in [prefix, "has format version 9", "upgrade it"] {
            assert!(finished.log.contains(words), "{prefix}: {}", finished.log);
        }
        fs::write(&path, good).expect("a file can be written");
    }
}

/// CRC-32C, bit by bit.
pub(crate) fn crc32c(bytes: &[u8]) -> u32 {
    let shift = |crc: u32, _| (crc >> 1) ^ (0x82f6_3b78 & (crc & 1).wrapping_neg());
    let step = |crc: u32, byte: &u8| (0..8).fold(crc ^ u32::from(*byte), shift);
    !bytes.iter().fold(!0, step)
}
