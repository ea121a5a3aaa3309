//! A user's costly work counts for as long as it may be in the log (S2).

use warlock_paxos::Fate;
use warlock_wal::FaultyDisk;

use crate::rig::Rig;

#[test]
fn a_command_that_has_timed_out_counts_until_a_later_entry_is_applied() {
    for (fate, counts) in [(Fate::Unknown, true), (Fate::NotExecuted, false)] {
        let mut rig = Rig::start(FaultyDisk::new(1), 7, u64::MAX);
        rig.expect("SADD a 1\r\n", ":1\r\n");
        rig.fail("SUNIONSTORE b a\r\n", fate);
        assert_eq!(rig.has_costly_work(), counts, "{fate:?}");
        rig.tick();
        assert!(!rig.has_costly_work(), "{fate:?}");
    }
}
