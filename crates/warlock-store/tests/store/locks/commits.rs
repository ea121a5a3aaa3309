//! `LOCK.COMMIT`: all writes or none, on three backends.

use warlock_store::Serial;

use crate::trio::{NOTHING, Trio};

struct Sections {
    trio: Trio,
    session: u64,
    serial: u64,
}

impl Sections {
    fn new(mut trio: Trio) -> Self {
        let session = trio.ask(11, "SESSION.OPEN 9000").parse().unwrap();
        Self { trio, session, serial: 0 }
    }

    /// Takes the lock `l`, and returns it with its token.
    fn acquire(&mut self, options: &str) -> String {
        let line = format!("LOCK.ACQUIRE l o{} SESSION {}{options}", self.serial, self.session);
        format!("l {}", self.trio.ask(11, &line))
    }

    /// Commits, and checks that a repeat gets the same reply.
    fn commit(&mut self, lock: &str, writes: &[&str]) -> String {
        self.serial += 1;
        let serial = Serial::with_gaps(self.session, self.serial, self.serial, 0);
        let reply = self.trio.commit(11, serial, lock, writes);
        assert_eq!(self.trio.commit(11, serial, lock, writes), reply);
        reply
    }

    fn is_free(&mut self) -> bool {
        self.trio.ask(11, "LOCK.INFO l") == "[holders [] waiters []]"
    }
}

#[test]
fn a_section_that_fails_at_any_write_leaves_nothing_and_releases() {
    let mut sections = Sections::new(Trio::new());
    sections.trio.ask(11, "MSET text x n 1 gone y");
    sections.trio.ask(21, "SUBSCRIBE news");
    let writes = ["INCR n", "DEL gone", "HSET h f v", "PUBLISH news x", "LOCK.ACQUIRE m o PX 99"];
    for (failing, error) in [
        ("LPUSH text x", "WRONGTYPE"),
        ("LRANGE text 0 1", "WRONGTYPE"),
        ("INCRBY n 2.5e+06", "ERR"),
        ("NOSUCH", "ERR"),
        ("SET k", "ERR"),
        ("SUBSCRIBE news", "ERR"),
        ("EVALSHA e0e1f9fabfc9d4800c877a703b823ac0578ff8db 0", "NOSCRIPT"),
        ("EVAL redis.call('incr','n')redis.call('lpush','text',1) 0", "WRONGTYPE"),
        ("EVAL redis.call('flushall')return{err='MINE'} 0", "MINE"),
    ] {
        for index in 0..=writes.len() {
            let mut all = writes.to_vec();
            all.insert(index, failing);
            let lock = sections.acquire("");
            let reply = sections.commit(&lock, &all);
            assert_eq!(reply, format!("[ABORTED {} -{error}]", index + 1), "{failing}");
            assert_eq!(sections.trio.ask(11, "MGET text n gone"), "[x 1 y]", "{failing}");
            assert_eq!(sections.trio.ask(11, "DBSIZE"), "3", "{failing}");
            assert_eq!(sections.trio.ask(11, "LOCK.LIST"), "[]", "{failing}");
            assert_eq!(sections.trio.told(), NOTHING, "{failing}");
        }
        sections.trio.restore();
    }
}

#[test]
fn a_script_that_exhausts_its_budget_aborts_the_section() {
    let mut sections = Sections::new(Trio::new());
    let lock = sections.acquire("");
    let writes = ["INCR n", "EVAL return(string.rep('x',2^31-1)) 0"];
    assert_eq!(sections.commit(&lock, &writes), "[ABORTED 2 -ERR]");
    assert_eq!(sections.trio.ask(11, "DBSIZE"), "0");
    assert!(sections.is_free());
}

#[test]
fn an_error_that_a_script_catches_is_no_failure() {
    let mut sections = Sections::new(Trio::new());
    let lock = sections.acquire("");
    let writes = ["SET text x", "EVAL redis.pcall('lpush','text',1)return(7) 0", "INCR n"];
    assert_eq!(sections.commit(&lock, &writes), "[COMMITTED [OK 7 1]]");
    assert!(sections.is_free());
    assert_eq!(sections.commit(&lock, &["INCR n"]), "[FENCED]");
    assert_eq!(sections.trio.ask(11, "GET n"), "1");
}

#[test]
fn a_failed_section_hands_its_lock_to_the_next_waiter() {
    let mut sections = Sections::new(Trio::new());
    let lock = sections.acquire("");
    let other = sections.trio.ask(21, "SESSION.OPEN 9000");
    sections.trio.ask(21, &format!("SESSION.WATCH {other}"));
    sections.trio.ask(21, &format!("LOCK.ACQUIRE l next SESSION {other} QUEUE 0"));
    let release = format!("LOCK.RELEASE {lock}");
    assert_eq!(sections.commit(&lock, &[&release, "NOSUCH"]), "[ABORTED 2 -ERR]");
    assert_eq!(sections.trio.told(), ["21 granted next"]);
}

#[test]
fn a_section_cannot_write_under_a_shared_lock() {
    let mut sections = Sections::new(Trio::new());
    let lock = sections.acquire(" SHARED");
    assert_eq!(sections.commit(&lock, &["INCR n"]), "[ABORTED 1 -ERR]");
    assert!(sections.is_free());
    let lock = sections.acquire(" SHARED");
    assert_eq!(sections.commit(&lock, &[]), "[COMMITTED []]");
}

#[test]
fn a_denied_write_aborts_and_a_repeat_needs_its_rights() {
    let mut trio = Trio::new();
    trio.set_user("app on nopass +@lock +@write ~l ~app:*");
    trio.log_in(11, "app");
    let mut sections = Sections::new(trio);
    let lock = sections.acquire("");
    let (serial, writes) =
        (Serial::with_gaps(sections.session, 1, 1, 0), ["SET app:a 1", "SET x 1"]);
    for _ in 0..2 {
        assert_eq!(sections.trio.commit(11, serial, &lock, &writes), "[ABORTED 2 -NOPERM]");
    }
    sections.serial = 1;
    assert_eq!(sections.trio.ask(21, "DBSIZE"), "0");

    let lock = sections.acquire("");
    assert_eq!(sections.commit(&lock, &["SET app:a 1"]), "[COMMITTED [OK]]");
    sections.trio.set_user("app resetkeys ~l");
    let serial = Serial::with_gaps(sections.session, 2, 2, 0);
    assert_eq!(sections.trio.commit(11, serial, &lock, &["SET app:a 1"]), "-NOPERM");
}
