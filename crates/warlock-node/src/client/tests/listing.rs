//! Commands that list many keys, and so take many turns.

use super::*;
use crate::client::limits::LISTING_SLICE;

impl Desk {
    /// One with many keys and a large set, whose clock lets a slice take only a few steps.
    fn with_many_keys() -> Self {
        let mut desk = Self::with_lease_until(u64::MAX);
        for thousand in 0..6 {
            let words: Vec<_> = (0..1000).map(|number| format!("k{thousand}:{number}")).collect();
            for line in
                [format!("MSET {} v", words.join(" v ")), format!("SADD s {}", words.join(" "))]
            {
                desk.ask(&line);
                desk.execute();
            }
        }
        desk.replies();
        desk.clock.1.store(LISTING_SLICE.nanos() / 8, Ordering::Relaxed);
        desk
    }

    /// Runs turns until there are replies. Gives those, and the number of turns.
    fn turns_until_reply(&mut self) -> (String, usize) {
        let mut turns = 0;
        while self.connection.unsent() == 0 {
            assert!(self.finish().is_empty(), "{:?}", self.asks);
            assert!(self.connection.may_resume(&self.turn));
            self.turn.begin();
            self.connection.resume(&mut self.spans, &mut self.turn);
            turns += 1;
        }
        (self.replies(), turns)
    }
}

#[test]
fn a_listing_yields_to_others_and_stays_out_of_the_log_when_a_write_follows() {
    let (key, page) = ("*1\r\n$6\r\nk5:999\r\n", "*2\r\n$1\r\n0\r\n*1\r\n$6\r\nk5:999\r\n");
    for (line, expected) in [
        ("KEYS *5:999", key),
        ("KEY.PREFIX k5:999", key),
        ("SCAN 0 MATCH k5:999 COUNT 9000", page),
        ("SSCAN s 0 MATCH k5:999 COUNT 9000", page),
    ] {
        let mut desk = Desk::with_many_keys();
        assert_eq!(desk.ask(&format!("{line}\r\nDEL k5:999")), "", "{line}");
        let (replies, turns) = desk.turns_until_reply();
        assert_eq!(replies, expected, "{line}");
        assert!(turns > 5, "{line} takes {turns} turns");
        desk.clock.1.store(0, Ordering::Relaxed);
        desk.turn.begin();
        desk.connection.resume(&mut desk.spans, &mut desk.turn);
        desk.execute();
        assert_eq!(desk.replies(), ":1\r\n");
    }
}

#[test]
fn a_listing_needs_one_read_index_and_only_at_its_start() {
    let mut desk = Desk::with_many_keys();
    desk.turn.shared.lease.publish(None);
    assert_eq!(desk.ask("KEYS k5:999"), "");
    assert!(!desk.connection.may_resume(&desk.turn));
    let [WorkerRequest::Index { ticket, .. }] = *desk.finish() else { panic!("nothing was asked") };
    desk.answer(Answer::Indexed { ticket, allowed: true });
    assert_eq!(desk.turns_until_reply().0, "*1\r\n$6\r\nk5:999\r\n");
    assert_eq!(desk.ask("GET k5:999"), "", "the next read needs its own");
}
