//! Floats and patterns of more forms than random commands have, beside a real server.

use warlock_store::conformance::{Draw, Replica, Words};
use warlock_support::seeds::seed;
use warlock_support::{needs, redis};

use super::{Order, Redis, equal};
use crate::oracle::own;

const ROUNDS: usize = 3000;

/// Has both execute the commands, and expects the same replies, with lists in any order.
fn compare(commands: &[Words]) {
    let (redis, mut replica) = (Redis::start(), Replica::new(crate::small()));
    let expected = redis.connect().pipeline(commands);
    for (index, (words, expected)) in commands.iter().zip(expected).enumerate() {
        let shown = own(&mut replica, words);
        let last = commands[index.saturating_sub(1)..=index].concat().join(&b' ');
        let last = last.escape_ascii();
        assert!(equal(&shown, &expected, Order::None), "{last}: {shown:?}, not {expected:?}");
    }
}

#[test]
fn sums_of_floats_are_those_of_redis() {
    needs!(redis::oracle());
    let mut draw = Draw(seed(1));
    let mut number = || {
        let [integer, fraction] = [(); 2].map(|()| draw.below(1 << 31) >> draw.below(31));
        let exponent = format!("e{}{}", draw.one(&["", "-"]), draw.below(30));
        format!("{}{integer}.{fraction}{}", draw.one(&["", "-"]), draw.one(&["", "", &exponent]))
    };
    let names = ["SET", "INCRBYFLOAT"].repeat(ROUNDS).into_iter();
    compare(&Vec::from_iter(names.map(|name| vec![name.into(), b"f".into(), number().into()])));
}

#[test]
fn patterns_match_what_they_match_in_redis() {
    needs!(redis::oracle());
    let mut draw = Draw(seed(1));
    let mut word = |limit| Vec::from_iter((0..draw.below(limit)).map(|_| draw.one(b"abc*?[]\\^-")));
    // There, no pattern but `*` alone and the empty one matches the empty key.
    let set = |_| vec![b"SET".into(), [word(4), b"a".into()].concat(), b"v".into()];
    let mut commands = Vec::from_iter((0..200).map(set));
    commands.extend((0..ROUNDS).map(|_| vec![b"KEYS".into(), word(9)]));
    compare(&commands);
}
