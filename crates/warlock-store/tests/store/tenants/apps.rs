//! The quota of an app bounds all that its visitors leave behind (T10).

use warlock_store::access::{Change, UsersChange};
use warlock_store::limits::{APP_CACHE_SHARE, APP_ENDING_BUCKETS, QUOTA_EXCESS_BYTES_LEAST};
use warlock_store::{AppUsage, FEATURE_VERSION, Resource, Serial};

use super::quotas::{limit, quota};
use super::{BILLING, assert_no_room, assert_taken, flood, shared_at, text, upgrade};
use crate::trio::{Trio, Who};

const VISITOR: Who = 31;
const QUOTA: u64 = 24_000;

const APP: &str = "app:a on ~app:a:* &app:a:* %R~app-host:a.local -@all +@read +@write +@lock \
                   +@pubsub +@transaction +eval +evalsha -@admin -@dangerous";

fn deployed_at(version: u32) -> Trio {
    let mut trio = shared_at(version);
    assert_eq!(limit(&mut trio, "app:a:", Some(QUOTA)), "OK");
    trio.set_user(APP);
    trio.log_in(VISITOR, "app:a");
    trio
}

fn deployed() -> Trio {
    deployed_at(FEATURE_VERSION)
}

fn usage(trio: &Trio) -> AppUsage {
    quota(trio).app_usage.unwrap()
}

fn used_bytes(trio: &Trio) -> u64 {
    trio.replicas[0].reader.used_bytes()
}

/// The id of a client of shared objects.
fn object_client(trio: &Trio) -> String {
    format!("{}-0123456789abcdef", trio.now_us() / 1000 + 86_400_000)
}

fn remove_app(trio: &mut Trio) {
    trio.change(Change::Users(UsersChange::Delete(vec!["app:a".to_owned()])));
}

#[test]
fn a_visitor_is_refused_before_it_takes_more_memory_than_the_quota() {
    let (long, owner) = (text(900), text(250));
    let lines = [
        format!("LOCK.ACQUIRE app:a:@{long} tab PX 900000"),
        "LOCK.ACQUIRE app:a:@ tab PX 900000".to_owned(),
        format!("LOCK.ACQUIRE app:a:@ {owner} PX 900000 NOTIFY app:a:{long} ALSO app:a:@{long}"),
        format!("LOCK.ACQUIRE app:a:one @{owner} PX 900000 QUEUE 0"),
        format!("LOCK.ACQUIRE app:a:one @{owner} PX 900000 SHARED"),
        format!("EVAL return(redis.call('lock.acquire',KEYS[1],'t','PX',9e5)) 1 app:a:@{long}"),
        format!("SESSION.OPEN 900000 NAME {owner}"),
        format!("SUBSCRIBE app:a:@{long}"),
    ];
    for line in lines {
        let mut trio = deployed();
        let before = used_bytes(&trio);
        assert!(flood(&mut trio, VISITOR, &line, "-OOM") > 2, "{line:.60}");
        let grown = used_bytes(&trio) - before;
        assert!(grown <= QUOTA && quota(&trio).used_bytes <= QUOTA, "{line:.60}: {grown}");
        let full = quota(&trio);
        trio.restore();
        assert_eq!(quota(&trio), full);
        assert_no_room(&mut trio, VISITOR, &[&line.replace('@', "9999")]);
        assert_taken(&mut trio, BILLING, &["SET other 1", "LOCK.ACQUIRE app:a:own me PX 9000"]);
    }
}

#[test]
fn waits_count_until_they_end() {
    let mut trio = deployed();
    let wait = format!("BLPOP app:a:{} 50", text(3000));
    trio.log_in(32, "app:a");
    assert_eq!([VISITOR, 32].map(|who| trio.ask(who, &wait)), ["", "-OOM"]);
    trio.restore();
    assert!(usage(&trio)[Resource::Waits] > 3000);
    trio.pass(50_000);
    assert_eq!(usage(&trio), AppUsage::default());
}

#[test]
fn a_full_app_renews_and_releases() {
    let mut trio = deployed();
    let session = trio.ask(VISITOR, "SESSION.OPEN 9000");
    let acquire = "LOCK.ACQUIRE app:a:lock tab PX 9000 NOTIFY app:a:news";
    let token = trio.ask(VISITOR, acquire);
    assert_eq!(trio.ask(VISITOR, "LOCK.ACQUIRE app:a:lock next PX 9000 QUEUE 0"), "QUEUED");
    limit(&mut trio, "app:a:", Some(1));
    let longer = format!("{acquire}:longer");
    let refused = ["SESSION.OPEN 9000", "LOCK.ACQUIRE app:a:new t PX 1", "SET app:a:k 1", &longer];
    assert_no_room(&mut trio, VISITOR, &refused);
    assert_eq!(trio.ask(VISITOR, "LOCK.ACQUIRE app:a:lock try PX 9000"), "nil");
    let lines = [
        acquire,
        "LOCK.ACQUIRE app:a:lock tab PX 9000",
        &format!("LOCK.EXTEND app:a:lock {token} 9000"),
        &format!("SESSION.RENEW {session}"),
        &format!("LOCK.RELEASE app:a:lock {token}"),
        "LOCK.ACQUIRE app:a:lock next PX 9000",
        &format!("SESSION.CLOSE {session}"),
    ];
    assert_taken(&mut trio, VISITOR, &lines);
    trio.pass(9000);
    assert_eq!(quota(&trio).used_bytes, 0);
}

#[test]
fn keys_leave_an_app_a_reserve_for_locks_and_sessions() {
    let mut trio = deployed();
    assert_taken(&mut trio, VISITOR, &["SETRANGE app:a:large 30000 x", "SESSION.OPEN 9000"]);
    let taken = flood(&mut trio, VISITOR, "LOCK.ACQUIRE app:a:@ tab PX 9000", "-OOM");
    assert!(taken > 0 && usage(&trio).total() <= QUOTA / 8, "{taken}");
}

#[test]
fn marks_count_towards_the_quota_and_end_with_the_app() {
    let mut trio = deployed();
    let session = trio.ask(VISITOR, "SESSION.OPEN 9000").parse().unwrap();
    let refusal = (1..1000).find_map(|serial| {
        let name = format!("app:a:{serial}");
        let token =
            trio.ask(VISITOR, &format!("LOCK.ACQUIRE {name} o SESSION {session} ONCE 9000"));
        let serial = Serial::with_gaps(session, serial, serial, 0);
        token.starts_with('-').then(|| token.clone()).or_else(|| {
            trio.commit(VISITOR, serial, &format!("{name} {token}"), &[]);
            None
        })
    });
    assert_eq!(refusal.as_deref(), Some("-OOM"));
    let held = usage(&trio);
    trio.restore();
    assert!(held[Resource::Locks] > QUOTA / 2 && usage(&trio) == held, "{held:?}");
    remove_app(&mut trio);
    trio.pass(1);
    assert_eq!(trio.ask(BILLING, "LOCK.SCAN 0 MARKED"), "[0 []]");
}

#[test]
fn a_transaction_or_script_with_a_refused_lock_changes_nothing() {
    let mut trio = deployed();
    let locks = Vec::from_iter((0..99).map(|it| format!("LOCK.ACQUIRE app:a:{it} tab PX 9000")));
    let mut lines = vec!["SET app:a:key 1", "SESSION.OPEN 9000", "EVAL return(1) 0"];
    lines.extend(locks.iter().map(String::as_str));
    assert_eq!(trio.transact(VISITOR, &lines), "-OOM");
    assert_eq!(quota(&trio).used_bytes, 0);
    let script = "EVAL redis.call('set','app:a:key',1)for\ti=1,99\tdo\t\
                  redis.pcall('lock.acquire','app:a:'..i,'tab','PX',9000)end 0";
    assert_no_room(&mut trio, VISITOR, &[script]);
    assert_eq!(quota(&trio).used_bytes, usage(&trio)[Resource::Scripts]);
}

#[test]
fn the_ended_requests_of_apps_take_few_records_and_still_refuse_duplicates() {
    let mut trio = deployed();
    let (before, arrived_us) = (used_bytes(&trio), trio.now_us());
    trio.hold_up(100);
    let cancel = "EVAL for\ti=1,1500\tdo\tredis.call('lock.cancel','app:a:'..i,'tab')end 0";
    assert_eq!(trio.ask(VISITOR, cancel), "nil");
    let grown = used_bytes(&trio) - before;
    assert!(grown < u64::from(APP_ENDING_BUCKETS) * 128 + 1500 * 24, "{grown}");
    limit(&mut trio, "app:a:", None);
    let late = trio.ask_since(arrived_us, BILLING, "LOCK.ACQUIRE app:a:7 tab PX 9000");
    assert_eq!(late, "-TRYAGAIN");
}

#[test]
fn an_app_loses_its_own_oldest_scripts_and_no_others() {
    let mut trio = deployed();
    let script = |number: usize, bytes| format!("return({number})--{}", text(bytes));
    let is_known = |trio: &mut Trio, source: &str| {
        let sha = trio.ask(BILLING, &format!("EVAL return(redis.sha1hex(ARGV[1])) 0 {source}"));
        trio.ask(BILLING, &format!("SCRIPT EXISTS {sha}")) == "[1]"
    };
    let run = |trio: &mut Trio, who, number, bytes| {
        assert_eq!(trio.ask(who, &format!("EVAL {} 0", script(number, bytes))), number.to_string());
    };
    run(&mut trio, BILLING, 0, 500);
    run(&mut trio, VISITOR, 1, 500);
    assert_taken(&mut trio, BILLING, &[&format!("SCRIPT LOAD {}", script(1, 500))]);
    assert_eq!(usage(&trio).total(), 0);
    (2..12).for_each(|number| run(&mut trio, VISITOR, number, 500));
    run(&mut trio, VISITOR, 12, 30_000);
    trio.restore();
    assert!((1500..=QUOTA / APP_CACHE_SHARE).contains(&usage(&trio)[Resource::Scripts]));
    let known = [(0, 500), (1, 500), (2, 500), (11, 500), (12, 30_000)]
        .map(|(number, bytes)| is_known(&mut trio, &script(number, bytes)));
    assert_eq!(known, [true, true, false, true, false]);
    assert_taken(&mut trio, BILLING, &["SCRIPT FLUSH"]);
    assert_eq!(usage(&trio).total(), 0);
}

#[test]
fn an_app_keeps_its_newest_replies_within_its_share() {
    let mut trio = deployed();
    assert_taken(&mut trio, VISITOR, &[&format!("SET app:a:key {}", text(900))]);
    let sessions = [BILLING, VISITOR, VISITOR].map(|who| (who, trio.ask(who, "SESSION.OPEN 9000")));
    let mut call = |index: usize, serial: usize| {
        let (who, session) = &sessions[index];
        trio.hold_up(1);
        trio.ask(*who, &format!("SESSION.ONCE {session} {serial} GET app:a:key"))
    };
    for (serial, index) in (1..=5).flat_map(|serial| (0..3).map(move |index| (serial, index))) {
        assert_eq!(call(index, serial), text(900));
    }
    assert_eq!([call(0, 1), call(1, 1), call(1, 5)], [text(900), "-UNKNOWN".into(), text(900)]);
    trio.restore();
    assert!((1800..=QUOTA / APP_CACHE_SHARE).contains(&usage(&trio)[Resource::Replies]));
}

#[test]
fn the_records_of_deleted_objects_count() {
    let mut trio = deployed();
    let (client, before, name) = (object_client(&trio), used_bytes(&trio), text(500));
    let is_taken = |number: &usize| {
        let key = format!("app:a:{number}{name}");
        let apply = format!("SHARED.APPLY {key} {client} 1 ADD member -");
        trio.transact(VISITOR, &[&apply, &format!("DEL {key}")]) == "[1 1]"
    };
    assert!((10..60).contains(&(0..60).take_while(is_taken).count()));
    trio.restore();
    assert!(usage(&trio)[Resource::ObjectHistories] <= QUOTA / APP_CACHE_SHARE + 500);
    assert_eq!(used_bytes(&trio) - before, quota(&trio).used_bytes);
    remove_app(&mut trio);
    trio.set_user(APP);
    assert_eq!(quota(&trio).used_bytes, 0);
}

#[test]
fn commands_that_a_full_quota_lets_pass_cannot_grow_an_app_without_end() {
    let mut trio = deployed();
    let entries = "EVAL for\ti=1,400\tdo\tredis.call('xadd',KEYS[1],'*','f','v')end 1 app:a:stream";
    let lines = ["RPUSH app:a:list 1 2", "XGROUP CREATE app:a:stream g 0 MKSTREAM"];
    assert_taken(&mut trio, VISITOR, &lines);
    assert_eq!(trio.ask(VISITOR, entries), "nil");
    assert_taken(&mut trio, BILLING, &["RENAME app:a:list list", "RENAME list app:a:list"]);
    limit(&mut trio, "app:a:", Some(1));
    let name = text(usize::try_from(QUOTA_EXCESS_BYTES_LEAST).unwrap() - 100_000);
    assert_taken(&mut trio, VISITOR, &[&format!("LMOVE app:a:list app:a:{name} LEFT LEFT")]);
    let before = quota(&trio);
    let lines = [
        &format!("XREADGROUP GROUP g {} BLOCK 0 STREAMS app:a:stream >", text(1000))[..],
        &format!("RENAME app:a:list app:a:other{name}"),
        &format!("LMOVE app:a:list app:a:other{name} LEFT LEFT"),
    ];
    assert_no_room(&mut trio, VISITOR, &lines);
    assert_eq!(trio.transact(VISITOR, &lines[..1]), "-OOM");
    assert_eq!(quota(&trio), before);
    assert_taken(&mut trio, VISITOR, &["XREADGROUP GROUP g c COUNT 1 STREAMS app:a:stream >"]);
}

/// Leaves a lock, a session with a lock and a key, and a script. Returns the script's SHA-1.
fn leave_things(trio: &mut Trio) -> String {
    let session = trio.ask(VISITOR, "SESSION.OPEN 900000");
    let lines = [
        "LOCK.ACQUIRE app:a:timed tab PX 900000",
        &format!("LOCK.ACQUIRE app:a:bound tab SESSION {session}"),
        &format!("SESSION.ONCE {session} 1 SET app:a:present 1 SESSION {session}"),
        "SET app:a:votes 1",
    ];
    assert_taken(trio, VISITOR, &lines);
    let source = "return(redis.sha1hex(ARGV[1]))";
    trio.ask(VISITOR, &format!("EVAL {source} 0 {source}"))
}

#[test]
fn deleting_its_user_ends_what_an_app_holds() {
    for has_quota in [true, false] {
        let mut trio = deployed();
        limit(&mut trio, "app:a:", has_quota.then_some(QUOTA));
        let sha = leave_things(&mut trio);
        assert_taken(&mut trio, super::REPORTS, &["LOCK.ACQUIRE app:a:team me PX 900000"]);
        assert_eq!(trio.ask(BILLING, "LOCK.ACQUIRE app:a:timed next PX 9000 QUEUE 0"), "QUEUED");
        trio.change(Change::Users(UsersChange::Delete(vec!["app:a".into(), "reports".into()])));
        trio.restore();
        trio.pass(1);
        let holdings = trio.replicas[0].reader.holdings();
        assert_eq!([holdings.claims.total(), holdings.queued.total()], [2, 0]);
        assert_eq!(trio.ask(BILLING, "LOCK.LIST"), "[app:a:team app:a:timed]");
        assert_eq!(trio.ask(BILLING, "SESSION.LIST"), "[]");
        assert_eq!(trio.ask(BILLING, "KEYS *"), "[app:a:votes]");
        assert_eq!(trio.ask(BILLING, &format!("SCRIPT EXISTS {sha}")), "[0]");
    }
}

#[test]
fn an_upgrade_counts_what_an_app_holds_already() {
    let mut trio = deployed_at(6);
    leave_things(&mut trio);
    let line = format!("LOCK.ACQUIRE app:a:@{} tab PX 900000", text(900));
    for number in 0..20 {
        assert_taken(&mut trio, VISITOR, &[&line.replace('@', &number.to_string())]);
    }
    let keys = quota(&trio);
    assert!(keys.app_usage.is_none() && keys.used_bytes < 1000);
    upgrade(&mut trio, FEATURE_VERSION);
    assert_no_room(&mut trio, VISITOR, &[&line, "SET app:a:more 1"]);
    let held = usage(&trio);
    assert!(held[Resource::Locks] > QUOTA && held[Resource::Sessions] > 0);
    assert_eq!(quota(&trio).used_bytes, keys.used_bytes + held.total());

    // A wider quota takes the app over.
    limit(&mut trio, "app:a:", None);
    limit(&mut trio, "app:", Some(QUOTA));
    assert_eq!(usage(&trio), held);
}

#[test]
fn under_version_6_the_locks_of_an_app_outlast_its_user() {
    let mut trio = deployed_at(6);
    leave_things(&mut trio);
    remove_app(&mut trio);
    trio.pass(1);
    assert_eq!(trio.ask(BILLING, "LOCK.LIST"), "[app:a:bound app:a:timed]");
}
