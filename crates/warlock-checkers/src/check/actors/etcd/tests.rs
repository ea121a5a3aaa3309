//! Bad histories that no mutant brings about.

use super::*;

const LEASE: i64 = 7;

fn array(first: &[Value], numbers: &[i64]) -> Value {
    Array(first.iter().cloned().chain(numbers.iter().copied().map(Integer)).collect())
}

/// The rule that is broken if a put has this `outcome`, and a page at `ms` has these `events`.
fn broken(outcome: Option<Value>, ms: u64, events: &[(&str, [i64; 4])]) -> Option<&'static str> {
    let mut calls = Calls::default();
    let grant = calls.begin(Request::Grant(LEASE), 0);
    calls.end(grant, array(&[], &[LEASE, 2, 1]), 1);
    let with = Operands { value: "v".to_owned(), lease: LEASE, old: 1 };
    let put = calls.begin(Request::Write(Operation::Put(b'a'), with), 2);
    outcome.into_iter().for_each(|reply| calls.end(put, reply, 3));
    let (mut page, mut previous, mut newest) = (Vec::new(), Value::Null, 1);
    for (value, numbers) in events {
        let pair = array(&["a", *value].map(|it| Value::Bulk(it.into())), numbers);
        page.extend([pair.clone(), previous]);
        (previous, newest) = (pair, newest + 1);
    }
    let read = calls.begin(Request::Changes { start: 2, span: ALL_KEYS, count: 9 }, 4);
    calls.end(read, array(&[Array(page)], &[newest, newest, 0, 0]), ms * 1_000_000);
    judge_etcd(&calls, &TtlBound::default()).err().map(|it| it.property)
}

const PUT: (&str, [i64; 4]) = ("v", [2, 2, 1, LEASE]);

#[test]
fn a_write_happens_as_often_as_its_reply_allows() {
    let done = || Some(array(&[Array(Vec::new())], &[1, 0, 2]));
    assert_eq!(
        [broken(None, 1, &[]), broken(None, 1, &[PUT]), broken(done(), 1, &[PUT])],
        [None; 3]
    );
    assert_eq!(broken(done(), 1, &[]), Some("E1"));
    assert_eq!(broken(None, 1, &[PUT, ("v", [2, 3, 2, LEASE])]), Some("E1"));
    assert_eq!(broken(Some(Value::Error("CLUSTERDOWN".to_owned())), 1, &[PUT]), Some("E1"));
}

#[test]
fn a_lease_that_ends_early_is_found() {
    let events = [PUT, ("", [0, 3, 0, 0])];
    assert_eq!(broken(None, 2_000, &events), None);
    assert_eq!(broken(None, 1_999, &events), Some("E6"));
}
