//! An outage that only a majority has measured counts against keys, and not against locks.

use warlock_store::conformance::Replica;
use warlock_store::{FEATURE_FLOOR, FEATURE_VERSION};

const HOUR_MS: u64 = 3_600_000;

fn run(replica: &mut Replica, line: &str) -> String {
    let reply = replica.apply(&Vec::from_iter(line.split(' ').map(str::as_bytes)));
    String::from_utf8(reply).unwrap().trim().trim_start_matches(':').to_owned()
}

fn pass(replica: &mut Replica, milliseconds: u64) {
    replica.log_time_us += milliseconds * 1000;
    replica.batch(|_| ());
}

/// Returns what is left of a key, a lock and the lock of a session, all of 10 s, when an outage of
/// an hour and then `later_ms` have passed.
fn survivors(backend: usize, version: u32, is_confirmed: bool, later_ms: u64) -> [bool; 3] {
    let mut replica = Replica::new(crate::small_on(backend));
    replica.applier.request_feature_version(version);
    run(&mut replica, "SET key value PX 10000");
    let token = run(&mut replica, "LOCK.ACQUIRE alone me PX 10000");
    let session = run(&mut replica, "SESSION.OPEN 10000");
    let of_session = run(&mut replica, &format!("LOCK.ACQUIRE bound me SESSION {session}"));
    run(&mut replica, "LOCK.ACQUIRE ended me PX 1000");
    pass(&mut replica, 1000);
    pass(&mut replica, 3000);
    match is_confirmed {
        true => replica.applier.note_new_master(),
        false => replica.applier.note_unconfirmed_outage(),
    }
    // The first batch of a master requests at least the floor.
    replica.applier.request_feature_version(version.max(FEATURE_FLOOR));
    pass(&mut replica, HOUR_MS);
    replica.applier.assert_counts();
    let chunks = Vec::from_iter(replica.applier.snapshot());
    replica.restore(&chunks).unwrap();
    // A new master's reprieve is over after the first step.
    [500, later_ms - 1000, 500].into_iter().for_each(|ms| pass(&mut replica, ms));
    assert_eq!(run(&mut replica, "LOCK.LIST ended"), "*0", "no lock comes back");
    let mut holds =
        |name, token| !run(&mut replica, &format!("LOCK.CHECK {name} {token}")).starts_with('-');
    let [alone, bound] = [holds("alone", token), holds("bound", of_session)];
    [run(&mut replica, "EXISTS key") == "1", alone, bound]
}

#[test]
fn locks_and_sessions_get_exactly_an_unconfirmed_outage_back() {
    for backend in 0..3 {
        assert_eq!(survivors(backend, FEATURE_VERSION, false, 5900), [false, true, true]);
        assert_eq!(survivors(backend, FEATURE_VERSION, false, 6900), [false; 3]);
    }
}

/// A leader must therefore not count such an outage while the state is below the floor.
#[test]
fn the_batch_that_raises_the_version_gives_no_outage_back() {
    assert_eq!(survivors(0, 5, false, 2000), [false; 3]);
}

#[test]
fn a_confirmed_outage_counts_against_everything() {
    assert_eq!(survivors(0, FEATURE_VERSION, true, 2000), [false; 3]);
    assert_eq!(survivors(0, 5, true, 2000), [false; 3]);
}
