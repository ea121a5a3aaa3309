//! Invalidations name no key that the client cannot read (A5), and leave none stale in its cache.

use warlock_store::conformance::with_request;

use super::*;
use crate::api::worker::{Events, Replies, Undelivered};

const FLUSH: &str = ">2\r\n$10\r\ninvalidate\r\n_\r\n";

fn invalidation(key: &str) -> String {
    format!(">2\r\n$10\r\ninvalidate\r\n*1\r\n{}", name(key))
}

impl Desk {
    fn tracking(options: &str) -> Self {
        let mut desk = Self::with_users(&[ADMIN, BOB, "bob db=0"]);
        desk.ask("HELLO 3 AUTH bob secret");
        assert_eq!(desk.run(format!("CLIENT TRACKING ON {options}").trim_end()), OK);
        desk
    }

    /// Has another client set a key in database `db`, and gives what this one is sent.
    fn pushed_for(&mut self, db: u8, key: &str) -> String {
        let (slot, mut out) = (self.turn.shared.store.next_slot(), Vec::new());
        self.applier.begin_batch(slot, 0, slot);
        with_request(&[b"INCR", key.as_bytes()], |request| {
            let reply = &mut ReplyWriter::new(&mut out, Protocol::Resp2);
            self.applier.apply(Head::command(db), request, reply);
        });
        self.applier.end_batch();
        let undelivered = Undelivered::default();
        let events = Some(Arc::new(Events::new(self.applier.take_events(), &undelivered)));
        let replies = Replies::new(Vec::new(), Vec::new());
        self.answer(Answer::Replies(replies.among(events, Vec::new())));
        self.replies()
    }
}

#[test]
fn a_broadcast_omits_foreign_keys() {
    let mut desk = Desk::tracking("BCAST");
    assert_eq!(desk.pushed_for(0, "b:1"), "");
    assert_eq!(desk.pushed_for(1, "a:1"), "");
    assert_eq!(desk.pushed_for(0, "a:1"), invalidation("a:1"));
}

#[test]
fn a_client_that_may_have_cached_a_key_that_it_has_lost_empties_its_cache_once() {
    for options in ["", "BCAST"] {
        let mut desk = Desk::tracking(options);
        desk.ask("MGET a:1 a:2");
        desk.set_user("bob resetkeys ~a:2");
        assert_eq!(desk.pushed_for(0, "a:1"), FLUSH);
        assert_eq!(desk.pushed_for(0, "a:1"), "");
        assert_eq!(desk.pushed_for(0, "a:2"), invalidation("a:2"));
    }
}

#[test]
fn a_hidden_change_in_another_database_does_not_end_the_tracking_of_a_key() {
    let mut desk = Desk::tracking("");
    desk.ask("GET a:1");
    assert_eq!(desk.pushed_for(1, "a:1"), "");
    assert_eq!(desk.pushed_for(0, "a:1"), invalidation("a:1"));
}
