//! Replays recorded batches with crowds at locks and sessions, in the form of [`super::batches`].
//! The work that a batch counts decides what it leaves to the next one, so digests show that too.

use warlock_store::FEATURE_VERSION;
use warlock_store::conformance::{Draw, Replica};

use super::batches::execute;
use super::{ADVICE, recordings, replica};

/// `$n` is a size, `$o` an owner of its own, `$l` a name, `$s` a session and `$g` a recent grant.
const ENTRIES: &[&str] = &[
    "$n*11 LOCK.ACQUIRE own:# $o SESSION $s",
    "$n*11 LOCK.ACQUIRE own:# $o PX 700",
    "$n*11 SET key:# v SESSION $s",
    "$n*11 LOCK.ACQUIRE $l $o:# PX 3000 SHARED QUEUE 0",
    "$n*11 LOCK.ACQUIRE $l $o:# SESSION $s SHARED QUEUE 2000 ALSO x y z",
    "$n*11 LOCK.ACQUIRE $l $o:# PX 900 PERMITS 3 QUEUE 1500 NOTIFY news",
    "11 LOCK.ACQUIRE $l $o PX 400 QUEUE 0",
    "11 LOCK.ACQUIRE $l again PX 400 QUEUE 900",
    "11 LOCK.CANCEL $l again",
    "3*2# CANCEL | 3*2# LOCK.ACQUIRE $l $o:# PX 400 BLOCK 0",
    "3*2# CANCEL | 3*2# LOCK.ACQUIRE $l blocked:# SESSION $s BLOCK 900",
    "20 ALIVE",
    "11 LOCK.EXTEND $g 2500",
    "11 LOCK.RELEASE $g",
    "11 LOCK.ACQUIRE single second PX 300 QUEUE 0",
    "11 SESSION.RENEW $s",
    "12 CANCEL | 12 LOCK.FORCE $l test",
    "13 CANCEL | 13 SESSION.CLOSE $s",
    "11 MULTI LOCK.FORCE $l test; SESSION.RENEW $s; LOCK.ACQUIRE $o $o PX 300",
    "11 EVAL return%20redis.call('LOCK.ACQUIRE',KEYS[1],'script','PX',500) 1 $o",
    "11 LOCK.QUEUE $l LIMIT 0 2",
];

#[test]
fn crowds_at_locks_of_released_feature_versions_replay_unchanged() {
    for (version, recording) in recordings("locks", 1, record) {
        let mut replica = replica(version, 0);
        for (number, (batch, expected)) in (1..).zip(lines(&recording)) {
            let outcome = checksums(&mut replica, batch);
            assert_eq!(outcome, expected, "version {version}, line {number}: `{batch}`: {ADVICE}");
        }
    }
}

/// One replica is upgraded amid the crowds. Another one is too, and then restarts often.
#[test]
fn locks_and_sessions_carry_over_to_the_newest_version() {
    for (version, recording) in recordings("locks", 1, record) {
        let mut replicas = [0, 1].map(|turn| replica(version, turn * version as usize % 3));
        let upgrade_at = 35 * version as usize;
        for (number, (batch, _)) in lines(&recording).enumerate().take(upgrade_at + 40) {
            if number == upgrade_at {
                let claims = replicas[0].applier.lock_claims();
                assert!(!claims.is_empty(), "version {version} has nothing to carry over");
            }
            if number > upgrade_at && number % 9 == 0 {
                let chunks: Vec<Vec<u8>> = replicas[1].applier.snapshot().collect();
                replicas[1].restore(&chunks).unwrap();
            }
            let [kept, restarted] = replicas.each_mut().map(|replica| {
                if number >= upgrade_at {
                    replica.applier.request_feature_version(FEATURE_VERSION);
                }
                checksums(replica, batch)
            });
            assert_eq!(kept, restarted, "version {version}, line {number}: `{batch}`");
        }
        replicas.iter().for_each(|replica| replica.applier.assert_counts());
        // Everything ends with time and its node, whichever version has made it.
        for _ in 0..200 {
            if !replicas[0].applier.lock_claims().is_empty() {
                execute(&mut replicas[0], "PASS 1000");
                execute(&mut replicas[0], "10 OVERDUE 2");
            }
        }
        assert_eq!(replicas[0].applier.lock_claims(), []);
    }
}

fn lines(recording: &str) -> impl Iterator<Item = (&str, &str)> {
    recording.lines().map(|line| line.split_once('\t').unwrap())
}

fn checksums(replica: &mut Replica, batch: &str) -> String {
    execute(replica, batch).split(' ').next().unwrap().to_owned()
}

fn record(version: u32) -> String {
    let (mut replica, mut draw, mut recording) = (replica(version, 0), Draw(7), String::new());
    // Returns the last reply of the batch without its type.
    let mut add = |batch: &str| {
        let outcome = execute(&mut replica, batch);
        recording.extend([batch, "\t", &outcome[..8], "\n"]);
        outcome.trim_end_matches(']').rsplit([' ', ':', '[']).next().unwrap().to_owned()
    };
    let (mut sessions, mut grant) = (Vec::new(), String::new());
    for round in 0..160 {
        if round % 12 == 0 {
            sessions.insert(0, add("11 SESSION.OPEN 3000"));
            grant = format!("single {}", add("11 LOCK.ACQUIRE single first PX 1500"));
        }
        let entries = (0..=draw.below(3)).map(|entry| {
            let session = &sessions[usize::from(sessions.len() > 1 && draw.below(3) == 0)];
            draw.one(ENTRIES)
                .replace("$n", draw.one(&["1", "4", "30", "250", "700"]))
                .replace("$o", &format!("o{round}.{entry}"))
                .replace("$l", draw.one(&["a", "b"]))
                .replace("$s", session)
                .replace("$g", &grant)
        });
        add(&entries.collect::<Vec<_>>().join(" | "));
        if draw.below(3) == 0 {
            add(&format!("PASS {}", draw.one(&[1, 200, 900])));
        }
    }
    recording
}
