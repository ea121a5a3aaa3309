//! Damaged input for the tests of parsers. `PROPTEST_CASES` sets how much.

use proptest::collection::vec;
use proptest::prelude::any;
use proptest::sample::{Index, select};
use proptest::test_runner::{Config, RngAlgorithm, TestRng, TestRunner};

/// Bytes that mean something to one of the parsers.
const SPECIAL: &[u8] = b"\0\x01\x02\x7f\x80\xff\r\n%&=+-.09\"\\[]{},:";

/// Calls `check` with variants of the `seeds` that have bytes changed, added, repeated or removed.
pub(crate) fn mutate(seeds: &[impl AsRef<[u8]>], check: impl Fn(&[u8])) {
    let change = (0..6_u8, any::<Index>(), any::<u8>(), select(SPECIAL));
    let config = Config::default();
    let config = Config { cases: config.cases.max(5000), failure_persistence: None, ..config };
    let draws = TestRng::deterministic_rng(RngAlgorithm::XorShift);
    let outcome = TestRunner::new_with_rng(config, draws).run(
        &(0..seeds.len(), vec(change, 0..4)),
        |(seed, changes)| {
            let mut bytes = seeds[seed].as_ref().to_vec();
            for (kind, place, byte, special) in changes {
                let at = place.index(bytes.len());
                match kind {
                    0 => bytes[at] = byte,
                    1 => bytes[at] = special,
                    2 => bytes.insert(at, special),
                    3 => drop(bytes.splice(at..at, vec![bytes[at]; usize::from(byte % 24)])),
                    4 if bytes.len() > 1 => drop(bytes.remove(at)),
                    _ => bytes.truncate(at + 1),
                }
            }
            check(&bytes);
            Ok(())
        },
    );
    outcome.expect("every variant passes");
}
