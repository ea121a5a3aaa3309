//! Peers that lie: a member of the cluster whose memory or program is damaged says anything. It may
//! make this node wait or step down, and never abort.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};

use warlock_support::seeds::{number, seeds};

use crate::support::liar::live;
use crate::support::random::Random;

const LIVES: u64 = 1000;
/// So many that some node leads, also in a short run.
const LIVES_MIN: u64 = 40;
const STEPS: u64 = 400;

#[test]
fn no_word_of_a_peer_aborts_a_node() {
    let lives = number("WARLOCK_SEEDS", LIVES).max(LIVES_MIN);
    let (mut lived, mut led) = (0, 0_u64);
    let mut failures = BTreeMap::<String, u64>::new();
    for seed in seeds(0..lives) {
        lived += 1;
        match catch_unwind(AssertUnwindSafe(|| live(&mut Random::new(seed), STEPS))) {
            Ok(leads) => led += u64::from(leads),
            Err(panic) => {
                let text = panic.downcast_ref::<String>().map(String::as_str);
                let text = text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("?");
                failures.entry(text.chars().take(24).collect()).or_insert(seed);
            }
        }
    }
    assert!(failures.is_empty(), "peers aborted a node; by kind, the first seed: {failures:#?}");
    assert!(lived == 1 || led > 0, "nobody ever led: the lies were too crude");
}
