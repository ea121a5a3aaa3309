use super::*;
use crate::base::placement::ODD;

const START_US: u64 = 1_700_000_000_000_000;
const LFU: Ranking = Ranking::Frequency { log_factor: 10, decay_minutes: 1 };

const fn at(seconds: u64, ranking: Ranking) -> Meter {
    Meter::new(START_US + seconds * 1_000_000, ranking)
}

fn tag(number: u64) -> Tag {
    Tag::of(0, (number + 1).wrapping_mul(ODD) >> u32::BITS)
}

fn table(buckets: usize) -> Uses {
    let mut uses = Uses::default();
    uses.resize(buckets, at(0, Ranking::Recency));
    uses
}

fn idle(known: Option<Use>) -> Option<u64> {
    known.map(|known| known.idle_us() / 1_000_000)
}

fn news(uses: &Uses) -> Vec<u64> {
    let mut words = Vec::new();
    let rest = uses.take_news(0, |word| {
        words.push(word);
        true
    });
    assert_eq!(rest, None);
    words
}

#[test]
fn a_full_bucket_gives_up_its_oldest_record_and_remembers_when_that_was_used() {
    let (mut uses, now) = (table(1), at(100, Ranking::Recency));
    (0..9).for_each(|key| uses.set(tag(key), Use::NEW, at(key, Ranking::Recency)));
    for buckets in [1, 5, 2] {
        uses.resize(buckets, now);
        let idles: Vec<_> = (0..4).map(|key| idle(uses.of(tag(key), now))).collect();
        assert_eq!(idles, [None, None, Some(98), Some(97)], "{buckets} buckets");
        assert_eq!(idle(uses.floor(tag(0), now)), Some(99), "{buckets} buckets");
    }
}

#[test]
fn the_count_is_logarithmic_and_falls_by_one_in_each_period() {
    let (uses, mut made) = (table(1), 0);
    uses.set(tag(0), Use::NEW, at(0, LFU));
    // A count of 5 + n takes about 5 * n * n uses.
    for (total, expected) in [(1, 6..=6), (1000, 15..=24), (100_000, 130..=162)] {
        (made..total).for_each(|_| _ = uses.note(tag(0), at(0, LFU), false));
        made = total;
        let count = uses.of(tag(0), at(0, LFU)).unwrap().count;
        assert!(expected.contains(&count), "{count} after {total} uses");
    }
    let count = |meter| uses.of(tag(0), meter).unwrap().count;
    let slower = |decay_minutes| Ranking::Frequency { log_factor: 10, decay_minutes };
    let lost = [LFU, slower(5), slower(0)].map(|it| count(at(0, LFU)) - count(at(600, it)));
    assert_eq!(lost, [10, 2, 0]);
}

#[test]
fn news_is_told_once_and_merged_any_number_of_times() {
    let (here, there, now) = (table(4), table(9), at(30, LFU));
    [&here, &there].iter().for_each(|uses| uses.set(tag(0), Use::NEW, at(0, LFU)));
    assert!(!here.note(tag(1), at(10, LFU), false) && news(&here).is_empty());
    assert!(here.note(tag(0), at(10, LFU), true));
    let told = news(&here);
    assert!(told.len() == 1 && news(&here).is_empty());
    for _ in 0..2 {
        there.merge(told[0], now);
        assert_eq!(there.of(tag(0), now), here.of(tag(0), now));
    }
    there.note(tag(0), now, false);
    there.merge(told[0], now);
    assert_eq!(idle(there.of(tag(0), now)), Some(0));
    assert!(news(&there).is_empty());
}

#[test]
fn a_use_by_a_clock_that_is_ahead_counts_as_now() {
    let uses = table(1);
    uses.note(tag(0), at(5, Ranking::Recency), false);
    assert_eq!(idle(uses.of(tag(0), at(0, Ranking::Recency))), Some(0));
}

#[test]
fn idle_times_hold_across_the_wrap_of_the_clock_and_start_again_after_407_days() {
    const DAY: u64 = 86_400;
    let (uses, on) = (table(1), |day: u64| at(day * DAY, Ranking::Recency));
    uses.set(tag(0), Use::NEW, on(0));
    uses.set(tag(1), Use::NEW, on(0));
    for day in 1..3660 {
        assert_eq!(idle(uses.of(tag(0), on(day))), Some(DAY), "day {day}");
        uses.note(tag(0), on(day), false);
    }
    let unused = |day| idle(uses.of(tag(1), on(day))).unwrap() / DAY;
    assert_eq!([1, 406, 407, 409].map(unused), [1, 406, 0, 1]);
}
