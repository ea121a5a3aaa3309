//! The identity of the data directory.

use std::io::IoSlice;

use warlock_paxos::{
    Ballot, Boot, Durable, Incarnation, LogTime, Membership, NodeId, Slot, Span, View,
};
use warlock_wal::{
    ClusterId, ClusterKey, Disk, DiskFile, Failure, FaultyDisk, Identity, IdentityError, Lineage,
    Notes, Outcome, PeerBoots, Secret,
};

use crate::model::{load_or_create, open};

fn node(number: u16) -> NodeId {
    NodeId::new(number)
}

fn seed() -> Secret {
    Secret::new([9; 32])
}

fn memory(slot: u64) -> Durable {
    let ballot = Ballot { view: View::new(3), round: 4, node: node(2) };
    Durable { ballot, slot: Slot::new(slot) }
}

fn incarnation(bits: u128) -> Incarnation {
    Incarnation::new(bits)
}

#[test]
fn an_identity_survives_with_everything_in_it() {
    let disk = FaultyDisk::new(1);
    assert!(Identity::load(disk.clone()).unwrap().is_none(), "a new directory has none");
    let mut identity =
        Identity::create(disk.clone(), "locks", node(3), incarnation(u128::MAX - 5), seed())
            .unwrap();
    assert_eq!(identity.starts().count(), 0);
    identity.record_boot(1111, Span::from_millis(500)).unwrap();
    identity.record_boot(2222, Span::from_millis(500)).unwrap();
    identity.record_admission(node(3), key(), Lineage::NONE).unwrap();
    let met = PeerBoots::from([(node(2), (Boot { count: 9, number: 99 }, memory(5)))]);
    let clocks = Some(LogTime::from_micros(99).dated(77));
    let notes = Notes { met, is_barred: false, clocks };
    identity.remember(notes.clone()).unwrap();
    let disk = disk.restart(Outcome::Lost);
    let mut identity = Identity::load(disk.clone()).unwrap().unwrap();
    assert_eq!(identity.cluster(), "locks");
    assert_eq!(identity.node(), node(3));
    assert_eq!(identity.incarnation(), incarnation(u128::MAX - 5));
    assert_eq!(identity.starts().numbers(), [1111, 2222]);
    assert_eq!(identity.notes(), &notes);
    assert_eq!(identity.key().map(|key| key.id), Some(key().id));
    assert_eq!(identity.seed().expose(), seed().expose());
    identity.remember(Notes { is_barred: true, ..Notes::default() }).unwrap();
    identity.remember(notes.clone()).unwrap();
    let identity = Identity::load(disk.restart(Outcome::Lost)).unwrap().unwrap();
    assert_eq!(identity.notes(), &Notes { is_barred: true, ..notes }, "that is for ever");
}

#[test]
fn a_directory_that_starts_often_drops_its_oldest_starts() {
    let disk = FaultyDisk::new(1);
    let mut identity = load_or_create(&disk).unwrap();
    let most = warlock_paxos::limits::STARTS_MAX as u64;
    (0..most + 5).for_each(|number| identity.record_boot(number, Span::from_millis(500)).unwrap());
    let starts = Identity::load(disk).unwrap().unwrap().starts().clone();
    assert_eq!((starts.count(), starts.dropped()), (most + 5, 5));
}

#[test]
fn a_start_is_met_only_once_that_is_durable() {
    let disk = FaultyDisk::new(1);
    let mut identity = load_or_create(&disk).unwrap();
    let met = PeerBoots::from([(node(2), (Boot { count: 1, number: 1 }, memory(1)))]);
    disk.fail_at(disk.steps() + 1, Failure::Io);
    let notes = Notes { met, ..Notes::default() };
    assert!(matches!(identity.remember(notes.clone()), Err(IdentityError::Io(_))));
    assert_eq!(identity.notes(), &Notes::default());
    identity.remember(notes.clone()).unwrap();
    let steps = disk.steps();
    identity.remember(notes).unwrap();
    assert_eq!(disk.steps(), steps, "what is known is not written again");
    let most = u16::try_from(warlock_wal::limits::MET_MAX).unwrap();
    let met = (0..most).map(|id| (node(id), (Boot { count: 1, number: 1 }, memory(1))));
    identity.remember(Notes { met: met.collect(), ..Notes::default() }).unwrap();
    let identity = Identity::load(disk).unwrap().unwrap();
    assert_eq!(identity.notes().met.len(), usize::from(most));
}

#[test]
fn a_directory_of_another_cluster_or_node_is_refused_with_both_names() {
    let identity =
        Identity::create(FaultyDisk::new(1), "locks", node(3), incarnation(1), seed()).unwrap();
    assert!(identity.expect("locks", node(3)).is_ok());
    let error = identity.expect("other", node(3)).unwrap_err();
    assert!(matches!(error, IdentityError::OtherCluster { .. }));
    let text = error.to_string();
    assert!(text.contains("\"locks\"") && text.contains("\"other\""), "{text}");
    let error = identity.expect("locks", node(4)).unwrap_err();
    assert!(matches!(error, IdentityError::OtherNode { .. }));
    let text = error.to_string();
    assert!(text.contains("n3") && text.contains("n4"), "{text}");
}

fn key() -> ClusterKey {
    ClusterKey { id: ClusterId::new(5), secret: Secret::new([5; 32]) }
}

#[test]
fn a_founding_is_on_record_or_is_not_whatever_the_disk_does() {
    let first = Membership::new(View::new(1), [node(1), node(2)]).record().clone();
    for step in 1..9 {
        let disk = FaultyDisk::new(1);
        let mut identity =
            Identity::create(disk.clone(), "c", node(1), incarnation(1), seed()).unwrap();
        disk.fail_at(disk.steps() + step, Failure::Io);
        let recorded = identity.record_founding(key(), first.clone()).is_ok();
        let identity = Identity::load(disk.restart(Outcome::Lost)).unwrap().unwrap();
        let (found, id) = (identity.founding(), identity.key().map(|key| key.id));
        assert_eq!(found.is_some(), id.is_some(), "step {step}");
        assert!(!recorded || (found, id) == (Some(&first), Some(key().id)), "step {step}");
    }
}

#[test]
fn a_node_with_another_name_than_it_wished_for_starts_with_either() {
    let disk = FaultyDisk::new(1);
    let mut identity =
        Identity::create(disk.clone(), "c", node(2), incarnation(1), seed()).unwrap();
    identity.record_admission(node(4), key(), Lineage::NONE).unwrap();
    let identity = Identity::load(disk.restart(Outcome::Lost)).unwrap().unwrap();
    assert_eq!(identity.node(), node(4));
    for settings in [2, 4] {
        identity.expect("c", node(settings)).unwrap();
    }
    let other = identity.expect("c", node(3)).unwrap_err();
    assert!(matches!(other, IdentityError::OtherNode { .. }), "another volume is mounted");
}

#[test]
fn the_length_of_the_name_is_limited() {
    let longest = "x".repeat(warlock_wal::limits::CLUSTER_NAME_BYTES_MAX);
    let disk = FaultyDisk::new(1);
    Identity::create(disk.clone(), &longest, node(1), incarnation(1), seed()).unwrap();
    let identity = Identity::load(disk.clone()).unwrap().unwrap();
    assert_eq!(identity.cluster(), longest);
    let longer = longest + "x";
    let create = || Identity::create(disk.clone(), &longer, node(1), incarnation(1), seed());
    let result = std::panic::catch_unwind(std::panic::AssertUnwindSafe(create));
    assert!(result.is_err());
}

#[test]
fn any_flipped_bit_costs_at_most_one_copy() {
    let disk = FaultyDisk::new(1);
    let mut identity = load_or_create(&disk).unwrap();
    identity.record_admission(node(9), key(), Lineage::NONE).unwrap();
    let image = disk.image();
    for bit in 0..2 * 4096 * 8 {
        let disk = FaultyDisk::from_image(&image, 1);
        disk.flip_bit("identity", bit);
        let identity = Identity::load(disk).unwrap().unwrap();
        assert_eq!(identity.incarnation(), incarnation(77), "bit {bit}");
        assert_eq!(identity.node(), node(9), "bit {bit}");
        assert_eq!(identity.cluster(), "test", "bit {bit}");
    }
}

#[test]
fn a_destroyed_identity_is_not_a_missing_one() {
    let disk = FaultyDisk::new(1);
    load_or_create(&disk).unwrap();
    disk.garble("identity", 0, 8192);
    assert!(matches!(Identity::load(disk), Err(IdentityError::Damaged)));
}

#[test]
fn a_directory_with_a_log_but_without_identity_is_not_new() {
    let disk = FaultyDisk::new(1);
    open(&disk).unwrap();
    assert!(matches!(Identity::load(disk), Err(IdentityError::Damaged)), "P7");
}

#[test]
fn a_later_format_is_refused() {
    let disk = FaultyDisk::new(1);
    load_or_create(&disk).unwrap();
    let mut content = disk.content("identity").unwrap();
    for block in content.chunks_mut(4096) {
        block[12] = 9;
        let checksum = crc32c::crc32c_append(crc32c::crc32c(&block[..8]), &block[12..]);
        block[8..12].copy_from_slice(&checksum.to_le_bytes());
    }
    let file = disk.open("identity").unwrap();
    file.write_at(&mut [IoSlice::new(&content)], 0).unwrap();
    let error = Identity::load(disk).unwrap_err();
    assert!(matches!(error, IdentityError::NewerVersion(9)), "{error}");
}

#[test]
fn a_block_that_its_counts_reach_beyond_is_damaged() {
    for (offset, value) in [(46, u16::MAX), (48, u16::MAX), (46, 3)] {
        let disk = FaultyDisk::new(1);
        load_or_create(&disk).unwrap();
        let mut block = disk.content("identity").unwrap();
        block.truncate(70);
        block[16..20].copy_from_slice(&70u32.to_le_bytes());
        block[offset..offset + 2].copy_from_slice(&value.to_le_bytes());
        let checksum = crc32c::crc32c_append(crc32c::crc32c(&block[..8]), &block[12..]);
        block[8..12].copy_from_slice(&checksum.to_le_bytes());
        let file = disk.create("identity").unwrap();
        file.write_at(&mut [IoSlice::new(&block)], 0).unwrap();
        let error = Identity::load(disk).unwrap_err();
        assert!(matches!(error, IdentityError::Damaged), "{value} at {offset}: {error}");
    }
}

#[test]
fn a_file_of_any_length_is_damaged_unless_it_holds_a_block() {
    let disk = FaultyDisk::new(1);
    load_or_create(&disk).unwrap();
    let image = disk.image();
    for length in 0..=8192 {
        let disk = FaultyDisk::from_image(&image, 1);
        disk.cut("identity", length);
        match Identity::load(disk) {
            Ok(identity) => assert!(identity.is_some() && length >= 4096, "{length} bytes"),
            Err(error) => {
                assert!(matches!(error, IdentityError::Damaged) && length < 4096, "{error}");
            }
        }
    }
}
