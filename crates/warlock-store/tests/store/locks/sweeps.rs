//! Work on more claims than one batch has time for.

use warlock_resp::{Protocol, ReplyWriter};
use warlock_store::ListingStep;
use warlock_store::conformance::{Replica, with_request};
use warlock_store::entry::User;
use warlock_store::limits::LOCK_RECORDS_AT_ONCE;

use crate::trio::Trio;

const CLAIMS: usize = 150;

/// Has many owners share a lock and 31 others, on these terms. Returns the last token.
fn crowd(trio: &mut Trio, terms: &str) -> String {
    let names: Vec<String> = (1..32).map(|it| format!("n{it}")).collect();
    let take = |owner| format!("LOCK.ACQUIRE a o{owner} SHARED {terms} ALSO {}", names.join(" "));
    (0..CLAIMS).map(|owner| trio.ask(11, &take(owner))).fold(String::new(), |_, token| token)
}

/// Applies batches until no work is left, and returns what clients were told.
fn finish(trio: &mut Trio) -> Vec<String> {
    assert!(trio.replicas[0].applier.status().has_work_left, "one batch has done it all");
    trio.restore();
    for _ in 0..CLAIMS {
        trio.pass(1);
    }
    assert!(!trio.replicas[0].applier.status().has_work_left);
    trio.told()
}

#[test]
fn forced_holders_are_fenced_at_once_and_removed_in_steps() {
    let mut trio = Trio::new();
    crowd(&mut trio, "PX 900000");
    let middle = trio.ask(11, &format!("LOCK.CANCEL a o{}", CLAIMS / 2));
    trio.ask(31, "LOCK.ACQUIRE n7 next PX 900000 QUEUE 0");
    assert_eq!(trio.ask(21, "LOCK.FORCE a test"), "", "its reply waits for the last step");
    assert_eq!(trio.ask(11, &format!("LOCK.GUARD n9 {middle} SET k v")), "-FENCED");
    assert_eq!(finish(&mut trio), [format!("21 {CLAIMS}")]);
    assert_eq!(trio.ask(11, "LOCK.LIST"), "[n7]");
    assert!(trio.ask(31, "LOCK.CANCEL n7 next").parse::<u64>().is_ok());
}

#[test]
fn a_large_session_is_over_at_once_and_taken_apart_in_steps() {
    for is_closed in [true, false] {
        let mut trio = Trio::new();
        let session = trio.ask(11, "SESSION.OPEN 1000");
        let last = crowd(&mut trio, &format!("SESSION {session}"));
        match is_closed {
            true => assert_eq!(trio.ask(21, &format!("SESSION.CLOSE {session}")), ""),
            false => trio.pass(1001),
        }
        assert_eq!(trio.ask(11, &format!("LOCK.CHECK a {last}")), "-FENCED");
        assert_eq!(finish(&mut trio), Vec::from_iter(is_closed.then_some("21 1")));
        assert_eq!([trio.ask(11, "LOCK.LIST"), trio.ask(11, "SESSION.LIST")], ["[]", "[]"]);
    }
}

#[test]
fn a_lock_is_handed_on_while_a_large_session_is_taken_apart() {
    let mut trio = Trio::new();
    let session = trio.ask(11, "SESSION.OPEN 1000");
    for claim in 0..8 * CLAIMS {
        let names = Vec::from_iter((0..31).map(|it| format!("n{claim}:{it}"))).join(" ");
        trio.ask(11, &format!("LOCK.ACQUIRE n{claim} me SESSION {session} ALSO {names}"));
    }
    trio.ask(21, "LOCK.ACQUIRE b first PX 1005");
    trio.ask(21, "LOCK.ACQUIRE b next PX 9000 QUEUE 0");
    [1001, 10, 10].into_iter().for_each(|milliseconds| trio.pass(milliseconds));
    let (holders, _) = super::line(&mut trio, "b");
    assert!(holders.iter().map(|it| &it.0).eq(["next"]), "{holders:?}");
    assert!(trio.replicas[0].applier.status().has_work_left, "the session is too small");
}

#[test]
fn large_claims_that_expire_together_are_removed_in_steps() {
    let mut trio = Trio::new();
    crowd(&mut trio, "PX 1000");
    trio.pass(1001);
    assert!(finish(&mut trio).is_empty());
    assert_eq!(trio.ask(11, "LOCK.LIST"), "[]");
}

#[test]
fn long_lists_of_locks_and_sessions_are_made_in_steps() {
    let mut replica = Replica::new(warlock_store::new(16));
    let opened = replica.apply(&[&b"SESSION.OPEN"[..], b"9000"]);
    let session = String::from_utf8_lossy(&opened[1..]).trim().to_owned();
    for number in 0..=LOCK_RECORDS_AT_ONCE {
        let line = format!("LOCK.ACQUIRE n{number} me SESSION {session}");
        replica.apply(&line.split(' ').map(str::as_bytes).collect::<Vec<_>>());
    }
    for line in ["LOCK.LIST", "LOCK.LIST n1*", "SESSION.LIST", &format!("SESSION.INFO {session}")] {
        let (mut out, mut steps) = (Vec::new(), 0);
        let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        let spec = warlock_store::lookup(words[0]).unwrap();
        let reply = (Protocol::Resp2, usize::MAX);
        let listing = with_request(&words, |it| {
            replica.reader.listing(spec, (User::ANONYMOUS, 0), *it, 0, reply)
        });
        let mut listing = listing.unwrap();
        while listing.step(0) != ListingStep::Done {
            steps += 1;
            replica.apply(&[&b"INCR"[..], b"meanwhile"]);
        }
        listing.reply(&mut ReplyWriter::new(&mut out, Protocol::Resp2));
        assert!(steps >= 16 && out == replica.apply(&words), "{line}");
    }
}
