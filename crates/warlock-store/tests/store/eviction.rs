//! Room is made alike on all replicas, and never of what may be a lock.

mod locks;
mod uses;

use warlock_store::Directive;

use crate::trio::Trio;

const MEMORY_MAX: u64 = 100_000;
const POLICIES: [&str; 3] = ["volatile-ttl", "volatile-random", "allkeys-random"];

fn cache(policy: &str) -> Trio {
    let mut trio = Trio::new();
    trio.direct(10, Directive::Limit(&MEMORY_MAX.to_le_bytes()));
    let changes = format!("maxmemory-policy\n{policy}\n");
    assert_eq!(trio.direct(11, Directive::Configure(changes.as_bytes())), "OK");
    trio
}

/// Writes five times as much as there is room for.
fn fill(trio: &mut Trio, options: impl Fn(u64) -> String) {
    for number in 0..MEMORY_MAX / 200 {
        trio.ask(21, &format!("SET k{number} {:01000}{}", 0, options(number)));
    }
}

fn used(trio: &Trio) -> u64 {
    trio.replicas[0].reader.used_bytes()
}

#[test]
fn locks_stay_whatever_was_done_to_them() {
    for policy in POLICIES {
        let mut trio = cache(policy);
        let lines = [
            "SET a token NX PX 5000",
            "SET a longer-token XX PX 6000",
            "SETNX b token",
            "PEXPIRE b 5000",
            "SETRANGE b 200 x",
            "SET old token NX PX 5000",
            "RENAME old c",
            "SET d token NX",
            "MSETEX 2 e token f token NX PX 5000",
            "SET new token PX 5000",
            "RENAME new d",
        ];
        lines.iter().for_each(|line| drop(trio.ask(11, line)));
        trio.restore();
        fill(&mut trio, |_| " PX 100000".to_owned());
        assert_eq!(trio.ask(11, "EXISTS a b c d e f"), "6", "{policy}");
        assert!((MEMORY_MAX - 2000..MEMORY_MAX).contains(&used(&trio)), "{policy}");
    }
}

#[test]
fn a_name_that_was_a_lock_is_a_key_like_any_other() {
    let mut trio = cache("volatile-ttl");
    trio.ask(11, "SET a token NX PX 1");
    trio.pass(1);
    trio.ask(11, "SET a value PX 5000");
    fill(&mut trio, |_| " PX 100000".to_owned());
    assert_eq!(trio.ask(11, "EXISTS a"), "0");
}

#[test]
fn what_is_due_first_goes_first() {
    let mut trio = cache("volatile-ttl");
    fill(&mut trio, |number| format!(" PX {}", 100_000 - number));
    assert_eq!(trio.ask(11, "EXISTS k0 k1 k50"), "3");
    assert_eq!(trio.ask(11, "EXISTS k200 k499"), "0");
}

#[test]
fn only_all_keys_random_takes_keys_without_a_deadline() {
    for policy in POLICIES.into_iter().chain(["noeviction"]) {
        let mut trio = cache(policy);
        fill(&mut trio, |_| String::new());
        assert_eq!(used(&trio) < MEMORY_MAX, policy == "allkeys-random", "{policy}");
        assert!(!trio.replicas[0].applier.status().is_evicting, "{policy}");
    }
}

#[test]
fn much_is_evicted_in_several_batches() {
    let mut trio = cache("noeviction");
    let pairs: Vec<String> = (0..10_000).map(|number| format!("k{number} v")).collect();
    trio.ask(11, &format!("MSET {}", pairs.join(" ")));
    trio.direct(11, Directive::Configure(b"maxmemory-policy\nallkeys-random\n"));
    let mut batches = 0;
    while trio.replicas[0].applier.next_deadline_us().is_some() {
        trio.pass(0);
        batches += 1;
    }
    assert!(batches > 1 && used(&trio) < MEMORY_MAX, "{batches} batches");
}

#[test]
fn what_is_pending_does_not_grow_without_end() {
    let mut trio = cache("noeviction");
    trio.ask(11, "XADD s 1 f v");
    trio.ask(11, "XGROUP CREATE s g 0");
    trio.ask(11, "SETRANGE large 100000000 x");
    assert_eq!(trio.ask(11, "XREADGROUP GROUP g c STREAMS s >"), "-OOM");
    assert_eq!(trio.ask(11, "XREADGROUP GROUP g c NOACK STREAMS s >"), "[[s [[1-0 [f v]]]]]");
}
