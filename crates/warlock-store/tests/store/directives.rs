//! The parts of long commands, the memory limit, and resets.

use warlock_data::base::limits::{PART_KEPT_MS, RESETS_APART_MS, SHARDS};
use warlock_data::log::entry::{self, Head};
use warlock_resp::{Protocol, ReplyWriter, RequestSpans};
use warlock_store::{Applier, new};

fn names<const N: usize>(names: [&str; N]) -> impl Iterator<Item = &[u8]> {
    names.into_iter().map(str::as_bytes)
}

#[test]
fn parts_are_put_together_once_in_the_order_asked_for() {
    let (mut applier, reader) = new(SHARDS);
    applier.begin_batch(1, 0, 0);
    applier.keep_part(b"2", b"lock");
    applier.keep_part(b"1", b"war");
    applier.keep_part(b"3", b"!");
    assert_eq!(applier.take_parts(names(["1", "2"])), Some(b"warlock".to_vec()));
    assert_eq!(applier.take_parts(names(["1", "3"])), None, "the first is gone");
    assert_eq!(applier.take_parts(names(["3"])), None, "as is what was asked for with it");
    applier.end_batch();
    assert_eq!(reader.keys(0), 0);
}

#[test]
fn parts_that_nobody_asks_for_expire() {
    let (mut applier, reader) = new(SHARDS);
    applier.begin_batch(1, 0, 0);
    let empty = reader.used_bytes();
    applier.keep_part(b"1", b"war");
    applier.end_batch();
    assert!(reader.used_bytes() > empty);
    applier.begin_batch(2, PART_KEPT_MS * 1000, 0);
    applier.end_batch();
    assert_eq!(reader.used_bytes(), empty);
    applier.begin_batch(3, PART_KEPT_MS * 1000, 0);
    applier.keep_part(b"2", b"lock");
    assert_eq!(applier.take_parts(names(["1", "2"])), None, "the rest has come too late");
    applier.end_batch();
}

#[test]
fn what_was_on_its_way_finds_a_limit() {
    let (mut applier, reader) = new(SHARDS);
    applier.begin_batch(1, 0, 0);
    applier.limit_memory(&4_000_000_u64.to_le_bytes());
    let mut spans = RequestSpans::default();
    let mut apply = |applier: &mut Applier, line: &str| {
        let (mut entries, mut out) = (Vec::new(), Vec::new());
        entry::encode(
            Head::command(0),
            line.split(' ').map(str::as_bytes).collect::<Vec<_>>().into_iter(),
            &mut entries,
        );
        let (head, request) = entry::Entries::new(&entries).next(&mut spans).unwrap().unwrap();
        applier.apply(head, &request, &mut ReplyWriter::new(&mut out, Protocol::Resp2));
        String::from_utf8(out).unwrap()
    };
    let replies = (0..100).map(|key| apply(&mut applier, &format!("SETRANGE k{key} 10000000 x")));
    let refused = replies.filter(|reply| reply.starts_with("-OOM ")).count();
    assert_eq!(refused, 99, "only the first write finds room");
    assert_eq!(apply(&mut applier, "SET k0 x IFEQ y"), "$-1\r\n", "who renews a lock");
    assert_eq!(apply(&mut applier, "DEL k0 k1"), ":1\r\n");
    assert_eq!(apply(&mut applier, "SET new x"), "+OK\r\n");
    applier.end_batch();
    assert_eq!(reader.keys(0), 1);
}

#[test]
fn one_node_may_forget_its_state_at_a_time() {
    let (mut applier, _reader) = new(SHARDS);
    let mut allow = |slot, at_ms, node: &[u8]| {
        applier.begin_batch(slot, at_ms * 1000, 0);
        let is_allowed = applier.allow_reset(node);
        applier.end_batch();
        is_allowed
    };
    assert!(allow(1, 0, b"1"));
    assert!(!allow(2, 0, b"2"));
    assert!(allow(3, 1000, b"1"), "it asks again");
    assert!(!allow(4, RESETS_APART_MS, b"2"));
    assert!(allow(5, RESETS_APART_MS + 1000, b"2"));
}
