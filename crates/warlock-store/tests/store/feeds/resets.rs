//! No reader skips what a feed has lost (C5).

use super::{info, numbers, run, with_feed};
use crate::trio::Trio;

const FLOOR: &str = "max-deleted-entry-id";
const LAST: &str = "last-generated-id";

fn reset(id: &str) -> String {
    format!("[{id} [key  event reset slot 0]]")
}

fn events(reply: &str) -> Vec<&str> {
    reply.split(" event ").skip(1).filter_map(|rest| rest.split(' ').next()).collect()
}

fn read(trio: &mut Trio, position: &str) -> String {
    trio.ask(12, &format!("XREAD STREAMS f {position}"))
}

#[test]
fn a_trimmed_position_gets_a_reset_and_then_what_is_left() {
    let mut trio = with_feed("PREFIX a MAXLEN 2");
    let start = info(&mut trio, "f", LAST);
    run(&mut trio, &["SET a1 v", "DEL a1"]);
    assert_eq!(events(&read(&mut trio, &start)), ["set", "del"]);
    run(&mut trio, &["INCR a2"]);
    let floor = info(&mut trio, "f", FLOOR);
    assert_eq!(events(&read(&mut trio, &start)), ["reset", "del", "incrby"]);
    let one = trio.ask(12, &format!("XREAD COUNT 1 STREAMS f {start}"));
    assert_eq!(one, format!("[[f [{}]]]", reset(&floor)));
    for intact in [&floor, "0"] {
        assert_eq!(events(&read(&mut trio, intact)), ["del", "incrby"]);
    }
    assert_eq!(events(&read(&mut trio, "+")), ["incrby"]);
    run(&mut trio, &["COPY f copy"]);
    let plain = trio.ask(12, &format!("XREAD STREAMS copy {start}"));
    assert_eq!(events(&plain), ["del", "incrby"]);
}

#[test]
fn a_position_of_an_empty_feed_or_of_another_history_gets_a_reset() {
    let mut trio = with_feed("PREFIX a MAXAGE 100");
    let start = info(&mut trio, "f", LAST);
    run(&mut trio, &["SET a v"]);
    trio.pass(200);
    let last = info(&mut trio, "f", LAST);
    let only_reset = format!("[[f [{}]]]", reset(&last));
    assert_eq!(trio.ask(12, &format!("XREAD BLOCK 0 STREAMS f {start}")), only_reset);
    let (ms, number) = numbers(&last);
    let restored = format!("{}-{}", ms + 1, number + 1);
    assert_eq!(read(&mut trio, &restored), only_reset);
    run(&mut trio, &["SET a 1", "SET a 2"]);
    assert_eq!(events(&read(&mut trio, &restored)), ["reset", "set", "set"]);
    assert_eq!(events(&read(&mut trio, &(ms + 1).to_string())), ["set", "set"]);
}

#[test]
fn blocked_readers_get_the_reset() {
    let mut trio = with_feed("PREFIX a MAXLEN 1");
    run(&mut trio, &["XGROUP CREATE f g $"]);
    assert_eq!(trio.ask(21, "XREAD BLOCK 0 STREAMS f $"), "");
    assert_eq!(trio.ask(22, "XREADGROUP GROUP g c BLOCK 0 STREAMS f >"), "");
    run(&mut trio, &["MSET a1 v a2 v"]);
    let told = trio.told();
    assert_eq!(Vec::from_iter(told.iter().map(|it| events(it))), [["reset", "set"]; 2]);
    assert_eq!(trio.ask(21, "XREAD BLOCK 0 STREAMS f $"), "");
    run(&mut trio, &["FEED.DROP f", "SET a3 v", "FEED.CREATE f PREFIX a"]);
    assert_eq!(events(&trio.told().concat()), ["reset"]);
}

#[test]
fn a_group_gets_a_reset_for_what_it_has_missed_and_for_trimmed_pending_entries() {
    let mut trio = with_feed("PREFIX a MAXLEN 2");
    run(&mut trio, &["XGROUP CREATE f g 0", "XGROUP CREATE f late 0", "SET a1 v"]);
    let (new, first) = ("XREADGROUP GROUP g c STREAMS f >", info(&mut trio, "f", LAST));
    assert_eq!(events(&trio.ask(11, new)), ["set"]);
    run(&mut trio, &["MSET a2 v a3 v a4 v"]);
    let [first, floor] = [first, info(&mut trio, "f", FLOOR)];
    let one = trio.ask(11, "XREADGROUP GROUP g c COUNT 1 STREAMS f >");
    assert_eq!(one, format!("[[f [{}]]]", reset(&floor)));
    let both = format!("[{} {}]", reset(&first), reset(&floor));
    assert_eq!(trio.ask(11, "XREADGROUP GROUP g c STREAMS f 0"), format!("[[f {both}]]"));
    assert_eq!(trio.ask(11, "XAUTOCLAIM f g d 0 0"), format!("[0-0 {both} []]"));
    assert_eq!(trio.ask(11, &format!("XCLAIM f g e 0 {first} {floor}")), both);
    let claimed = trio.ask(11, "XREADGROUP GROUP g c CLAIM 0 STREAMS f >");
    assert_eq!(events(&claimed), ["reset", "reset", "set", "set"]);
    assert_eq!(trio.ask(11, &format!("XACK f g {first} {floor}")), "2");
    assert_eq!(trio.ask(11, new), "nil");
    let late = trio.ask(11, "XREADGROUP GROUP late c NOACK STREAMS f >");
    assert_eq!(events(&late), ["reset", "set", "set"]);
    assert_eq!(trio.ask(11, "XINFO GROUPS f").matches("entries-read 4 lag 0").count(), 2);
}
