//! Jobs that run once in a period, on three backends.

use warlock_store::Serial;

use crate::trio::{NOTHING, Trio};

struct Jobs {
    trio: Trio,
    session: u64,
    serial: u64,
}

impl Jobs {
    fn new(mut trio: Trio) -> Self {
        let session = trio.ask(11, "SESSION.OPEN 900000").parse().unwrap();
        trio.ask(11, &format!("SESSION.WATCH {session} NOLOOP"));
        Self { trio, session, serial: 0 }
    }

    fn request(&mut self, owner: &str, period_ms: u64) -> String {
        let session = self.session;
        self.trio
            .ask(11, &format!("LOCK.ACQUIRE l {owner} SESSION {session} QUEUE 0 ONCE {period_ms}"))
    }

    fn commit(&mut self, token: &str, writes: &[&str]) -> String {
        self.serial += 1;
        let serial = Serial::with_gaps(self.session, self.serial, self.serial, 0);
        self.trio.commit(11, serial, &format!("l {token}"), writes)
    }

    /// Whether a new caller runs the job, which then succeeds.
    fn runs(&mut self, period_ms: u64) -> bool {
        let token = self.request(&format!("o{}", self.serial), period_ms);
        token != "DONE" && self.commit(&token, &[]) == "[COMMITTED []]"
    }

    fn marked(&mut self) -> String {
        self.trio.ask(11, "LOCK.SCAN 0 MARKED")
    }
}

#[test]
fn a_period_counts_from_the_grant_and_survives_flushes_and_snapshots() {
    let mut jobs = Jobs::new(Trio::new());
    let token = jobs.request("a", 1000);
    jobs.trio.pass(400);
    assert_eq!(jobs.commit(&token, &["INCR runs"]), "[COMMITTED [1]]");
    jobs.trio.ask(11, "FLUSHALL");
    jobs.trio.restore();
    jobs.trio.pass(500);
    assert!(!jobs.runs(1000));
    let info = jobs.trio.ask(11, "LOCK.INFO l");
    assert!(info.contains(&format!("mark [owner a user default token {token} age 9")), "{info}");
    assert_eq!(jobs.marked(), "[0 [l]]");
    assert!(jobs.trio.ask(12, "LOCK.ACQUIRE l plain PX 1").parse::<u64>().is_ok());
    jobs.trio.pass(100);
    assert_eq!(jobs.marked(), "[0 []]");
    assert_eq!(jobs.trio.replicas[0].reader.holdings().claims.total(), 0);
    assert!(jobs.runs(1000));
}

#[test]
fn the_shorter_of_two_periods_applies() {
    let mut jobs = Jobs::new(Trio::new());
    assert!(jobs.runs(9000));
    jobs.trio.pass(1000);
    assert!(!jobs.runs(2000) && jobs.runs(1000));
    jobs.trio.pass(1000);
    assert!(jobs.runs(9000));
}

#[test]
fn waiters_skip_after_a_success_even_if_the_run_has_outlasted_its_period() {
    let mut jobs = Jobs::new(Trio::new());
    let token = jobs.request("a", 1000);
    assert_eq!([jobs.request("b", 1000), jobs.request("c", 1000)], ["QUEUED"; 2]);
    assert_eq!(jobs.request("a", 1000), token);
    jobs.trio.pass(5000);
    jobs.commit(&token, &[]);
    assert_eq!(jobs.trio.told(), ["11 withdrawn b done", "11 withdrawn c done"]);
    assert_eq!(jobs.trio.ask(11, "LOCK.INFO l"), "[holders [] waiters []]");
    assert!(jobs.runs(1000));
}

#[test]
fn a_run_that_fails_in_any_way_leaves_the_job_to_a_waiter() {
    let failures: [fn(&mut Jobs, &str) -> String; 3] = [
        |jobs, token| jobs.trio.ask(11, &format!("LOCK.RELEASE l {token}")),
        |jobs, token| jobs.commit(token, &["SET text x", "LPUSH text x"]),
        |jobs, token| {
            jobs.trio.ask(11, "LOCK.FORCE l hangs");
            jobs.commit(token, &[])
        },
    ];
    for fail in failures {
        let mut jobs = Jobs::new(Trio::new());
        let token = jobs.request("a", 9000);
        assert_eq!([jobs.request("b", 9000), jobs.request("c", 9000)], ["QUEUED"; 2]);
        fail(&mut jobs, &token);
        assert_eq!(jobs.trio.told().last().unwrap(), "11 granted b");
        assert_eq!(jobs.marked(), "[0 []]");
    }
}

#[test]
fn only_a_user_with_the_right_to_the_lock_sees_and_clears_its_mark() {
    let mut jobs = Jobs::new(Trio::new());
    assert!(jobs.runs(9000));
    jobs.trio.set_user("ann on nopass +@all ~other");
    jobs.trio.log_in(21, "ann");
    assert_eq!(jobs.trio.ask(21, "LOCK.SCAN 0 MARKED"), "[0 []]");
    assert_eq!(jobs.trio.ask(21, "LOCK.FORCE l again MARK"), "-NOPERM");
    assert_eq!(jobs.trio.ask(11, "LOCK.FORCE l hangs"), "0");
    assert!(!jobs.runs(9000));
    assert_eq!(jobs.trio.ask(11, "LOCK.FORCE l again MARK"), "1");
    assert_eq!(jobs.trio.ask(11, "LOCK.FORCE l again MARK"), "0");
    assert!(jobs.runs(9000));
}

#[test]
fn a_job_needs_a_session_and_one_exclusive_lock() {
    let Jobs { mut trio, session, .. } = Jobs::new(Trio::new());
    for options in ["0", "-1", "9 SHARED", "9 PERMITS 2", "9 BLOCK 0", "9 ALSO m", "9 ONCE 9"] {
        let line = format!("LOCK.ACQUIRE l a SESSION {session} ONCE {options}");
        assert_eq!(trio.ask(12, &line), "-ERR", "{options}");
    }
    assert_eq!(trio.ask(12, "LOCK.ACQUIRE l a PX 1000 ONCE 9"), "-ERR");
    assert_eq!(trio.ask(12, "LOCK.LIST"), "[]");
    assert_eq!(trio.told(), NOTHING);
}

#[test]
fn the_holds_of_a_closed_session_have_its_reason_in_every_batch() {
    const HOLDS: usize = 1000;
    let Jobs { mut trio, session, .. } = Jobs::new(Trio::new());
    let acquire = format!("redis.call('lock.acquire',i,'o','SESSION','{session}')");
    assert_eq!(trio.ask(12, &format!("EVAL for\ti=1,{HOLDS}\tdo\t{acquire}end 0")), "nil");
    trio.told();
    trio.ask(12, &format!("SESSION.CLOSE {session} REASON leak"));
    (0..20).for_each(|_| trio.pass(1));
    let told = trio.told();
    assert_eq!(told.iter().filter(|it| *it == "11 ended o session-closed leak").count(), HOLDS);
}
