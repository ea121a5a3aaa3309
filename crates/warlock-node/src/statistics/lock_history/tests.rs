//! The rules of the history, on a real state machine.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;

use warlock_store::conformance::Replica;
use warlock_store::{HoldEnd, LockSight, Pattern, push_word};

use super::LockHistory;
use super::answer::{Answer, Gap, GapReason, Hold, HoldKind};
use super::cursor::Cursor;
use super::loss_log::{LossLog, WINDOW_MS};
use super::meters::{Meters, Times};
use super::query::{Names, Present, Question};
use super::record::{Head, Record};
use super::saving::Mark;
use crate::limits::{
    HISTORY_BYTES, HISTORY_COUNT_MAX, HISTORY_SHORT_BYTES, LOCK_METERS_MAX, LOSSES_LOGGED_MAX,
};

/// A node with its disk.
struct Rig {
    replica: Replica,
    history: LockHistory,
    mark: Mark,
    files: BTreeMap<String, Vec<u8>>,
    is_replaying: bool,
}

/// A state, with its log time.
type Snapshot = (Vec<Vec<u8>>, u64);

impl Rig {
    fn new() -> Self {
        let (replica, history) = (Replica::new(warlock_store::new(4)), LockHistory::default());
        history.resume(&replica.applier);
        Self {
            replica,
            history,
            mark: Mark::default(),
            files: BTreeMap::new(),
            is_replaying: false,
        }
    }

    fn ask(&mut self, line: &str) -> String {
        let reply = self.replica.apply(&Vec::from_iter(line.split(' ').map(str::as_bytes)));
        self.history.record(&self.replica.applier, self.is_replaying);
        String::from_utf8_lossy(&reply).trim_start_matches([':', '+']).trim_end().to_owned()
    }

    fn pass(&mut self, ms: u64) {
        self.replica.log_time_us += ms * 1000;
        self.replica.batch(|_| ());
        self.history.record(&self.replica.applier, self.is_replaying);
        self.history.tick(self.replica.log_time_us / 1000);
    }

    fn hold(&mut self, name: &str, owner: &str, ms: u64) {
        let token = self.ask(&format!("LOCK.ACQUIRE {name} {owner} PX 900000"));
        self.pass(ms);
        assert_eq!(self.ask(&format!("LOCK.RELEASE {name} {token}")), "OK");
    }

    fn lose(&mut self, name: &str, owner: &str, ms: u64) {
        self.ask(&format!("LOCK.ACQUIRE {name} {owner} PX {ms}"));
        self.pass(ms);
    }

    fn snapshot(&mut self) -> Snapshot {
        (self.replica.applier.snapshot().collect(), self.replica.log_time_us)
    }

    fn save(&mut self) {
        let Some((mark, chunks)) = self.history.unsaved(&self.mark) else { return };
        self.files.extend(chunks.into_iter().map(|(name, chunk)| (name, chunk.to_vec())));
        self.files.retain(|name, _| mark.names().any(|it| it == *name));
        self.mark = mark;
    }

    /// Begins a new process, which has not read its files yet.
    fn restart(&mut self, (chunks, log_time_us): &Snapshot) {
        (self.replica, self.history) =
            (Replica::new(warlock_store::new(4)), LockHistory::default());
        self.replica.restore(chunks).unwrap();
        self.replica.log_time_us = *log_time_us;
        self.history.resume(&self.replica.applier);
    }

    fn load(&self) {
        let read = |name: &str| Ok::<_, Infallible>(self.files.get(name).cloned());
        self.history.restore(&self.mark, read).unwrap();
    }

    fn answer(&self, name: &str, is_lost: bool, count: usize) -> Answer {
        let names = match name.strip_suffix('*') {
            Some(prefix) => Names::Prefix(prefix.as_bytes()),
            None => Names::Exact(name.as_bytes()),
        };
        self.query(&Question { is_lost, ..question(names, count) })
    }

    fn query(&self, question: &Question<'_>) -> Answer {
        let (store, date_ms) = (&self.replica.reader, self.replica.log_time_us / 1000);
        let holders = |name| store.lock_holders(name, question.count + 1).unwrap();
        let (holders, access) = (question.held_name().map_or_default(holders), store.access());
        let present = Present { holders, access: &access, clock: store.clock(), date_ms };
        self.history.answer(question, &present)
    }

    /// The holds of each page for the names that match a pattern.
    fn pages(&self, pattern: &str, count: usize) -> Vec<Vec<Hold>> {
        let names = Names::Matching(Pattern::parse(pattern.as_bytes()).unwrap());
        let (mut question, mut pages) = (question(names, count), Vec::new());
        while pages.is_empty() || question.cursor.is_some() {
            let Answer { holds, gaps, next } = self.query(&question);
            let cuts = gaps.iter().filter(|it| it.reason == GapReason::Count).count();
            assert_eq!(cuts, usize::from(next.is_some()), "{gaps:?}");
            question.cursor = next.map(|it| Cursor::parse(it.as_bytes()).unwrap());
            pages.push(holds);
        }
        pages
    }

    /// The owner, the wait, the length and the end of each hold.
    fn holds(&self, name: &str) -> Vec<String> {
        let ms = |it: Option<u64>| it.map_or("?".to_owned(), |ms| ms.to_string());
        let holds = self.answer(name, false, HISTORY_COUNT_MAX).holds.into_iter();
        Vec::from_iter(holds.map(|it| {
            let ended = it.ended.unwrap_or("held".into());
            format!("{} {} {} {ended}", it.owner, ms(it.waited_ms), ms(it.held_ms))
        }))
    }

    fn gaps(&self) -> Vec<(GapReason, Vec<HoldKind>)> {
        let gaps = self.answer("none", false, 1).gaps;
        gaps.into_iter().map(|it| (it.reason, it.missing)).collect()
    }

    /// Records so many holds of different names without the state machine.
    fn flood(&self, count: u64, held_ms: u64, end: HoldEnd) {
        let (mut recording, mut words) = (self.history.0.lock(), Vec::new());
        let date_ms = self.replica.log_time_us / 1000;
        for token in 0..count {
            words.clear();
            [&b"worker"[..], &token.to_le_bytes()].iter().for_each(|it| push_word(&mut words, it));
            let head = Head { granted_ms: Some(date_ms - held_ms), ..head(token, date_ms, end) };
            recording.shelve(&Record { head, notes: &[], words: &words });
        }
    }
}

fn question(names: Names<'_>, count: usize) -> Question<'_> {
    let sight = LockSight::default();
    Question { names, is_lost: false, since_ms: 0, until_ms: u64::MAX, cursor: None, count, sight }
}

const fn head(token: u64, date_ms: u64, end: HoldEnd) -> Head {
    let (granted_ms, waited_ms, end) = (Some(date_ms), Some(0), Some(end));
    Head { slot: 1, date_ms, token, granted_ms, waited_ms, renewed_ms: None, end }
}

#[test]
fn each_end_has_its_cause_and_the_present_holder_comes_first() {
    let mut rig = Rig::new();
    rig.hold("job", "a", 5);
    rig.lose("job", "b", 100);
    let session = rig.ask("SESSION.OPEN 3000");
    rig.ask(&format!("LOCK.ACQUIRE job c SESSION {session} ALSO other"));
    rig.pass(1000);
    rig.ask(&format!("SESSION.RENEW {session}"));
    rig.pass(3000);
    let session = rig.ask("SESSION.OPEN 3000");
    rig.ask(&format!("LOCK.ACQUIRE job d SESSION {session}"));
    rig.ask("LOCK.ACQUIRE job e PX 9000 QUEUE 0");
    rig.ask("LOCK.ACQUIRE job f PX 9000 QUEUE 0");
    rig.ask("LOCK.ACQUIRE job gone PX 9000 QUEUE 1");
    rig.pass(20);
    rig.ask(&format!("SESSION.CLOSE {session}"));
    rig.pass(30);
    rig.ask("LOCK.FORCE job hangs");
    rig.ask("EVAL redis.call('LOCK.ACQUIRE','undone','x','PX',1)while\ttrue\tdo\tend 0");
    rig.ask("SET plain x NX PX 1");
    rig.pass(7);
    let expected = "f 50 7 held, e 20 30 forced, d 0 20 session-closed, \
                    c 0 4000 session-expired, b 0 100 expired, a 0 5 released";
    assert_eq!(rig.holds("job").join(", "), expected);
    assert_eq!(rig.holds("other"), ["c 0 4000 session-expired"]);
    assert_eq!((rig.holds("undone"), rig.holds("plain"), rig.gaps()), (vec![], vec![], vec![]));
    let lost = rig.answer("j*", true, 10).holds;
    assert_eq!(
        (lost[0].by.as_deref(), lost[0].reason.as_deref()),
        (Some("default"), Some("hangs"))
    );
    assert!(lost[2].granted < lost[2].renewed && lost[2].renewed < lost[2].ended_at, "{lost:?}");
    assert_eq!(lost.len(), 4);
    let cut = rig.answer("job", false, 2);
    assert_eq!((cut.holds.len(), cut.gaps[0].reason), (2, GapReason::Count));
    assert_eq!(Some(&cut.gaps[0].to), lost[1].ended_at.as_ref());
}

#[test]
fn the_pages_have_each_hold_once_even_if_many_end_together() {
    let mut rig = Rig::new();
    for round in 0..4 {
        rig.hold("a:job", "short", 0);
        rig.hold("b:job", "long", 1001 * (round % 2));
        rig.hold("other", "short", 0);
        rig.ask("LOCK.ACQUIRE c:job lost PX 5 ALSO a:job b:job");
        rig.pass(5);
    }
    let key = |it: &Hold| (it.token, it.name.clone());
    let [all] = &rig.pages("*job", 20)[..] else { panic!("one page has all") };
    let all = BTreeSet::from_iter(all.iter().map(key));
    assert_eq!(all.len(), 20);
    for count in 1..8 {
        let pages = rig.pages("*job", count);
        assert_eq!((pages.len(), pages.concat().len()), (20_usize.div_ceil(count), 20));
        assert_eq!(BTreeSet::from_iter(pages.concat().iter().map(key)), all);
    }
}

#[test]
fn a_costly_pattern_takes_more_pages_and_misses_nothing() {
    let mut rig = Rig::new();
    for number in 0..500 {
        rig.hold(&format!("{}{number}", "n".repeat(1000)), "a", 1);
    }
    let pages = rig.pages(&format!("*{}7*", "?".repeat(60)), HISTORY_COUNT_MAX);
    assert!(pages.len() > 1);
    assert_eq!(pages.concat().len(), (0..500).filter(|it| it.to_string().contains('7')).count());
}

#[test]
fn a_time_range_has_the_holds_that_overlap_it_also_across_midnight() {
    const DAY_MS: u64 = 86_400_000;
    let mut rig = Rig::new();
    let midnight_ms = (rig.replica.log_time_us / 1000 / DAY_MS + 2) * DAY_MS;
    rig.pass(midnight_ms - 3000 - rig.replica.log_time_us / 1000);
    for owner in ["before", "across", "after"] {
        rig.hold("job", owner, 2000);
    }
    rig.ask("LOCK.ACQUIRE job now PX 900000");
    let owners = |since_ms, until_ms| {
        let answer =
            rig.query(&Question { since_ms, until_ms, ..question(Names::Exact(b"job"), 9) });
        Vec::from_iter(answer.holds.into_iter().map(|it| it.owner)).join(" ")
    };
    assert_eq!(owners(midnight_ms, midnight_ms), "across");
    assert_eq!(owners(0, midnight_ms), "across before");
    assert_eq!(owners(midnight_ms, u64::MAX), "now after across");
    assert_eq!(owners(midnight_ms + 5000, midnight_ms + 6000), "now");
    let across = rig.answer("job", false, 9).holds.remove(2);
    assert!(across.granted.unwrap().ends_with("T23:59:59.000Z"));
    assert!(across.ended_at.unwrap().ends_with("T00:00:01.000Z"));
}

#[test]
fn a_name_that_is_not_utf8_differs_from_its_escaped_form() {
    let mut rig = Rig::new();
    rig.replica.apply(&[b"LOCK.ACQUIRE", b"a\xff", b"me", b"PX", b"1", b"ALSO", br"a\xff"]);
    rig.history.record(&rig.replica.applier, false);
    rig.pass(1);
    let holds = rig.answer("a*", true, 9).holds;
    let names = BTreeSet::from_iter(holds.iter().map(|it| (&*it.name, it.name_base64.as_deref())));
    assert_eq!(names, [(r"a\xff", None), (r"a\xff", Some("Yf8="))].into());
}

#[test]
fn h2_long_and_lost_holds_outlast_a_restart_and_a_million_short_ones() {
    let mut rig = Rig::new();
    rig.hold("job", "long", 1001);
    rig.lose("job", "lost", 5);
    rig.hold("job", "short", 1000);
    rig.flood(1_000_000, 0, HoldEnd::Released);
    let expected = ["lost 0 5 expired", "long 0 1001 released"];
    assert_eq!(rig.holds("job"), expected);
    assert_eq!(rig.gaps(), [(GapReason::Dropped, vec![HoldKind::ShortReleased])]);
    rig.save();
    let snapshot = rig.snapshot();
    rig.restart(&snapshot);
    rig.load();
    assert_eq!(rig.holds("job"), expected);
    assert_eq!(rig.gaps(), [(GapReason::Away, vec![HoldKind::ShortReleased])]);
    assert_eq!(rig.history.unsaved(&rig.mark), None);
}

#[test]
fn h3_each_kind_has_its_own_bound_which_the_answer_names() {
    let mut rig = Rig::new();
    rig.lose("job", "kept", 2000);
    rig.lose("job", "dropped", 5);
    for (held_ms, end) in [(0, HoldEnd::Released), (5000, HoldEnd::Released), (0, HoldEnd::Expired)]
    {
        rig.flood(150_000, held_ms, end);
        rig.save();
    }
    let bytes =
        rig.history.0.lock().shelves.each_ref().map(|shelf| {
            shelf.chunks_from(0).iter().map(|(_, chunk)| chunk.capacity()).sum::<usize>()
        });
    assert!(bytes[0] <= HISTORY_SHORT_BYTES && bytes.iter().all(|it| *it <= HISTORY_BYTES));
    assert!(rig.files.values().map(Vec::len).sum::<usize>() < 2 * HISTORY_BYTES + 1000);
    let snapshot = rig.snapshot();
    rig.restart(&snapshot);
    rig.load();
    assert_eq!(rig.holds("job"), ["kept 0 2000 expired"]);
    let dropped = (GapReason::Dropped, vec![HoldKind::LongReleased, HoldKind::ShortLost]);
    assert!(rig.gaps().contains(&dropped), "{:?}", rig.gaps());
}

#[test]
fn h3_a_replay_records_and_counts_nothing_twice_whenever_the_files_are_read() {
    let log = |rig: &mut Rig, holds: u64| (0..holds).for_each(|_| rig.lose("job", "a", 10));
    for loaded_after in 0..=4 {
        let mut rig = Rig::new();
        rig.pass(1);
        let snapshot = rig.snapshot();
        log(&mut rig, 2);
        rig.save();
        log(&mut rig, 2);
        rig.restart(&snapshot);
        rig.is_replaying = true;
        log(&mut rig, loaded_after);
        rig.load();
        rig.save();
        log(&mut rig, 4 - loaded_after);
        rig.save();
        assert_eq!(rig.files.values().flat_map(|it| Record::all_in(it)).count(), 4);
        assert_eq!((rig.holds("job").len(), rig.gaps()), (4, vec![]));
        assert_eq!(rig.history.meters().ended(HoldEnd::Expired), 0);
    }
}

#[test]
fn h3_what_a_node_has_missed_is_a_gap_until_another_node_fills_it() {
    let (mut away, mut other) = (Rig::new(), Rig::new());
    for rig in [&mut away, &mut other] {
        rig.lose("job", "before", 10);
        rig.save();
    }
    other.lose("job", "missed", 10);
    let snapshot = other.snapshot();
    for _ in 0..2 {
        away.restart(&snapshot);
        away.load();
        away.save();
    }
    let [own, full] = [&away, &other].map(|it| it.answer("job", true, 10));
    let [Gap { from, to, reason: GapReason::Away, .. }] = &own.gaps[..] else { panic!("{own:?}") };
    assert_eq!((from, Some(to)), (&own.holds[0].ended_at, full.holds[0].ended_at.as_ref()));
    let merged =
        |other: &Answer| own.clone().merge(other.clone()).finish(10, HoldKind::asked(true));
    assert_eq!((merged(&full), merged(&own)), (full, own.clone()));

    other.files.clear();
    other.restart(&snapshot);
    other.load();
    assert!(other.gaps().contains(&(GapReason::Dropped, vec![HoldKind::ShortLost])));
}

#[test]
fn a_hold_that_spans_a_restart_keeps_its_wait_and_its_grant() {
    let mut rig = Rig::new();
    rig.ask("LOCK.ACQUIRE job a PX 40");
    rig.ask("LOCK.ACQUIRE job b PX 9000 QUEUE 0");
    rig.ask("ETCD.LEASE GRANT 10 9");
    rig.ask("ETCD.TXN PUT vote/a x LEASE 10");
    rig.pass(40);
    rig.pass(2000);
    rig.save();
    let snapshot = rig.snapshot();
    rig.restart(&snapshot);
    assert_eq!(rig.holds("vote"), ["lease 000000000000000a default x ? ? held"]);
    rig.load();
    assert_eq!(rig.holds("job"), ["b 40 2000 held", "a 0 40 expired"]);
    rig.pass(7000);
    assert_eq!(rig.holds("job")[0], "b 40 9000 expired");
    assert_eq!(rig.holds("vote"), ["lease 000000000000000a default x 0 9040 session-expired"]);
}

#[test]
fn h4_a_loss_is_a_line_of_text_and_a_flood_is_summed_up() {
    let (mut log, mut words) = (LossLog::default(), Vec::new());
    [&b"web1"[..], b"job\n\x1b"].iter().for_each(|it| push_word(&mut words, it));
    let record = Record { head: head(7, 1000, HoldEnd::Expired), notes: b"\x01\0u", words: &words };
    let lines = (0..LOSSES_LOGGED_MAX + 3).filter_map(|_| log.line(&record, HoldEnd::Expired));
    let line = r#"lock "job\n\x1b" was lost by web1 (user u, token 7) after 0 ms: expired"#;
    assert_eq!(Vec::from_iter(lines), vec![line; LOSSES_LOGGED_MAX as usize]);
    assert_eq!(log.close(999 + WINDOW_MS), None);
    assert!(log.close(1000 + WINDOW_MS).unwrap().starts_with("more locks were lost (3 expired)"));
    assert!(log.line(&record, HoldEnd::Expired).is_some());
    assert_eq!(log.close(u64::MAX), None);
}

#[test]
fn h5_only_the_first_key_of_an_etcd_queue_holds() {
    let mut rig = Rig::new();
    for lease in 1..=5 {
        rig.ask(&format!("ETCD.LEASE GRANT {lease} {} FROM 10.0.0.{lease}", 5 * lease));
        rig.ask(&format!("ETCD.TXN PUT vote/{lease} n{lease} LEASE {lease}"));
    }
    rig.ask("ETCD.TXN PUT vote/data x LEASE 1");
    assert_eq!(rig.history.etcd_counts(), [1, 4]);
    rig.pass(5000);
    rig.ask("ETCD.TXN PUT vote/2 proclaimed LEASE 2");
    rig.pass(10);
    rig.ask("ETCD.LEASE REVOKE 2");
    rig.pass(20);
    rig.ask("ETCD.TXN DEL vote/ TO vote0");
    let expected = [
        "lease 0000000000000003 default@10.0.0.3 n3 5010 20 released",
        "lease 0000000000000002 default@10.0.0.2 proclaimed 5000 10 session-closed",
        "lease 0000000000000001 default@10.0.0.1 n1 0 5000 session-expired",
    ];
    assert_eq!(rig.holds("vote"), expected);
    assert_eq!((rig.history.etcd_counts(), rig.history.meters().granted()), ([0, 0], 3));
}

#[test]
fn h6_times_fall_into_their_buckets_and_the_users_are_bounded() {
    let mut times = Times::default();
    [0, 1, 2, 4, 5, 1 << 26, (1 << 26) + 1, u64::MAX].into_iter().for_each(|ms| times.add(ms));
    assert_eq!(times.counts, [2, 2, 1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 2]);
    let mut meters = Meters::default();
    let places = Vec::from_iter((1..100).map(|it| meters.place_of(&format!("u{it}"))));
    assert_eq!(places[LOCK_METERS_MAX - 2..][..3], [31, 32, 32]);
    assert_eq!((meters.users.len(), meters.place_of("u1")), (LOCK_METERS_MAX + 1, 1));
    assert_eq!(meters.users[LOCK_METERS_MAX].user, "other users");
}
