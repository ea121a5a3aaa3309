//! What a program does not know it does not execute.

use warlock_node::{Fatal, Recovery, RecoveryOptions};
use warlock_paxos::FeatureVersion;
use warlock_wal::{FaultyDisk, Outcome};

use crate::rig::{Rig, options};

#[test]
fn a_program_that_is_too_old_for_its_data_says_so() {
    // Alone, the node follows the newest rules that it knows from its first batch on.
    let mut rig = Rig::start(FaultyDisk::new(1), 7, 1);
    rig.expect("SET k v\r\n", "+OK\r\n");
    let disk = rig.disk.restart(Outcome::Kept);
    let mut old = Rig::start_with(disk, &old_options(), 1);
    let Some(Fatal::Outdated(reason)) = old.fatal.take() else { panic!("it guesses") };
    let needed = format!("feature version {}", warlock_store::FEATURE_VERSION);
    assert!(reason.contains(&needed) && reason.contains("upgrade this node"), "{reason}");
    let disk = old.disk.restart(Outcome::Kept);
    let mut rig = Rig::start(disk, 7, 1);
    rig.expect("GET k\r\n", "$1\r\nv\r\n");
    rig.tick();
    assert_eq!(rig.snapshots, 1);
    let disk = rig.disk.restart(Outcome::Kept);
    let refusal = Recovery::run(disk, &old_options()).expect_err("the snapshot says so, too");
    assert_eq!(refusal.to_string(), reason);
}

fn old_options() -> RecoveryOptions<'static> {
    RecoveryOptions {
        feature_version: FeatureVersion::new(warlock_store::FEATURE_FLOOR),
        ..options(7)
    }
}
