use std::collections::BTreeSet;

use super::*;

const HOUR: u64 = 3_600_000_000;

/// The time of the slot before `slot`. In these tests, the time of a slot is ten times its number.
const fn time_before(slot: u64) -> Time {
    Time((slot - 1) * 10)
}

fn part(slot: u64, began: u64, number: u64, parts: u64) -> Name {
    Name::Base(BaseName { slot, time: time_before(slot), began: Time(began), parts }, number)
}

fn base(slot: u64) -> Name {
    part(slot, slot, 1, 1)
}

fn log(first: u64, end: u64, until: u64) -> Name {
    Name::Log(Segment { end, first, time: time_before(end), until: Time(until) })
}

fn catalog(names: &[Name]) -> Catalog {
    Catalog::new(names.iter().map(|&name| Listed { name, bytes: 1 }))
}

fn planned(catalog: &Catalog, at: Option<u64>) -> Option<Vec<Name>> {
    Some(catalog.plan(at.map(Time))?.objects.iter().map(|it| it.name).collect())
}

fn periods(catalog: &Catalog) -> Vec<(u64, u64)> {
    catalog.periods().iter().map(|it| (it.from.0, it.to.0)).collect()
}

#[test]
fn a_plan_has_the_last_base_and_the_log_up_to_the_first_later_slot() {
    let names = [base(2), log(1, 4, 31), log(4, 6, 55), base(5), log(6, 9, 80), log(9, 9, 700)];
    let all = catalog(&names);
    assert_eq!(periods(&all), [(10, 700)]);
    assert_eq!(planned(&all, Some(9)), None);
    assert_eq!(planned(&all, Some(29)).unwrap(), names[..2]);
    assert_eq!(
        planned(&all, Some(30)).unwrap(),
        names[..3],
        "the next slot may have this time too"
    );
    assert_eq!(planned(&all, Some(40)).unwrap(), [names[3], names[2]]);
    assert_eq!(planned(&all, Some(700)), planned(&all, None));
    assert_eq!(planned(&all, None).unwrap(), [names[3], names[2], names[4], names[5]]);
    assert_eq!((planned(&all, Some(701)), all.nearest(Some(Time(701)))), (None, Some(Time(700))));
}

#[test]
fn a_gap_is_never_bridged_and_the_newest_state_is_never_an_older_one() {
    let mut all = catalog(&[base(2), log(2, 4, 35), log(6, 8, 75)]);
    assert_eq!((periods(&all), planned(&all, None)), (vec![(10, 35)], None));
    assert_eq!((planned(&all, Some(36)), all.nearest(None)), (None, Some(Time(35))));
    all = catalog(&[base(2), log(2, 4, 35), log(6, 8, 75), base(7)]);
    assert_eq!(periods(&all), [(10, 35), (60, 75)]);
    assert_eq!(all.nearest(Some(Time(50))), Some(Time(60)));
    all.distrust(log(6, 8, 75));
    assert_eq!((planned(&all, None), all.nearest(None)), (None, Some(Time(60))));
}

#[test]
fn a_base_that_lost_a_part_is_no_base_but_shows_a_newer_state() {
    let unfinished = catalog(&[base(2), part(9, 1, 1, 2)]);
    assert_eq!(planned(&unfinished, None).unwrap(), [base(2)]);
    assert_eq!(planned(&catalog(&[base(2), part(9, 1, 2, 2)]), None), None);
    assert_eq!(planned(&catalog(&[part(9, 1, 1, 2), part(9, 2, 2, 2)]), None), None);
}

#[test]
fn overlapping_segments_stand_in_for_each_other() {
    let mut all = catalog(&[base(2), log(2, 5, 40), log(2, 4, 30), log(4, 7, 60), log(5, 8, 70)]);
    all.distrust(log(2, 5, 40));
    assert_eq!(
        planned(&all, None).unwrap(),
        [base(2), log(2, 4, 30), log(4, 7, 60), log(5, 8, 70)]
    );
}

#[test]
fn expiry_keeps_every_time_from_the_cutoff_on_and_the_last_period() {
    let names = [
        [base(2), log(2, 4, 35), log(4, 4, 38), log(4, 6, 50), base(5), log(6, 6, 58)],
        [log(9, 11, 100), base(10), log(11, 11, 150), log(11, 11, 200), base(11), log(11, 11, 300)],
    ]
    .concat();
    let before = catalog(&names);
    let state = |catalog: &Catalog, at| {
        catalog.plan(Some(Time(at))).map(|it| (it.base, it.end.next_slot.min(at / 10 + 1)))
    };
    for cutoff in 0..400 {
        let expired = BTreeSet::from_iter(before.expired(Time(cutoff), Time(400)));
        let left = Vec::from_iter(names.iter().copied().filter(|it| !expired.contains(it)));
        let after = catalog(&left);
        (cutoff..400).for_each(|at| assert_eq!(state(&after, at), state(&before, at), "{cutoff}"));
        assert_eq!(after.plan(None), before.plan(None), "{cutoff}");
        if cutoff == 399 {
            assert_eq!(left, [log(9, 11, 100), base(11), log(11, 11, 300)]);
        }
    }
}

#[test]
fn expiry_takes_abandoned_uploads_and_replaced_keyrings() {
    let keyring = |slot| Name::Keyring(slot, Time(slot));
    let (overtaken, running) = (part(3, 3, 1, 2), part(7, HOUR, 1, 2));
    let all = catalog(&[overtaken, base(5), running, keyring(1), keyring(4), keyring(6)]);
    assert_eq!(all.expired(Time(0), Time(2 * HOUR)), [overtaken, keyring(1)]);
    assert_eq!(all.expired(Time(0), Time(4 * HOUR)), [overtaken, running, keyring(1)]);
}

#[test]
fn an_archive_that_begins_while_its_cluster_is_idle_does_not_reach_back_to_1970() {
    let idle = Name::Log(Segment { end: 5, first: 5, time: Time(0), until: Time(45) });
    assert_eq!(catalog(&[idle, base(6), log(5, 7, 70)]).span(), Some((Time(45), Time(70))));
}
