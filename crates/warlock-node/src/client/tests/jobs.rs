//! `SYNC` and `MIGRATE`, with the test in the place of their threads.

use warlock_store::conformance::with_request;

use super::*;
use crate::api::jobs::{BackgroundJob, Report, SendJob};
use crate::api::operations::Operation;
use crate::client::limits::{EXPORT_PART_LENGTH, EXPORTS_MAX, MIGRATED_KEYS_MAX, MIGRATIONS_MAX};

impl Desk {
    fn master_at(version: u32) -> Self {
        let mut desk = Self::at_version(Limits::DEFAULT, version);
        desk.turn.shared.lease.publish(Some(Instant::from_nanos(u64::MAX)));
        desk.applier.begin_proposal(warlock_store::Process::default(), true);
        desk
    }

    /// Applies a command of another client.
    fn other(&mut self, line: &str) -> String {
        let (slot, mut out) = (self.turn.shared.store.next_slot(), Vec::new());
        self.applier.begin_batch(slot, 0, slot);
        with_request(&Vec::from_iter(line.split(' ').map(str::as_bytes)), |request| {
            let reply = &mut ReplyWriter::new(&mut out, Protocol::Resp2);
            self.applier.apply(Head::command(0), request, reply);
        });
        self.applier.end_batch();
        String::from_utf8_lossy(&out).into_owned()
    }

    /// Lets the log answer until nothing more is asked of it. No entry may have a password.
    fn settle(&mut self) {
        self.connection.advance(&mut self.turn);
        while let [WorkerRequest::Write(chunk)] = self.finish() {
            assert!(!String::from_utf8_lossy(&chunk.entries).contains("sesame"));
            self.execute_asked();
        }
    }

    /// Runs a `MIGRATE` until it needs its target.
    fn begin_migrate(&mut self, rest: &str) -> SendJob {
        assert_eq!(self.ask(&format!("MIGRATE target 6379 {rest}")), "");
        self.settle();
        let Some(BackgroundJob::Send(job)) = self.connection.take_job() else {
            panic!("nothing is sent: {}", self.replies())
        };
        *job
    }

    fn end_migrate(&mut self, confirmed: &[bool], error: Option<&str>) -> String {
        let (confirmed, error) = (confirmed.to_vec(), error.map(str::to_owned));
        self.report(Report::Sent { confirmed, error });
        self.settle();
        self.replies()
    }

    fn report(&mut self, report: Report) {
        self.answer(Answer::Reported { connection: ConnectionId(1), report });
    }

    /// Runs a `SYNC` until it needs its thread.
    fn begin_sync(&mut self) -> BackgroundJob {
        assert_eq!(self.ask("SYNC"), "");
        assert!(matches!(
            self.finish(),
            [WorkerRequest::Operate { operation: Operation::Backup, .. }]
        ));
        let outcome = Ok(Bytes::from(r#"{"slot":2}"#));
        self.answer(Answer::Operated { connection: ConnectionId(1), outcome });
        self.connection.take_job().unwrap()
    }
}

#[test]
fn only_the_keys_that_the_target_confirms_are_deleted() {
    for version in warlock_store::FEATURE_FLOOR..=warlock_store::FEATURE_VERSION {
        let mut desk = Desk::master_at(version);
        ["SET a 1 PX 5000", "MSET b 2 c 3"].into_iter().for_each(|it| drop(desk.other(it)));
        let job = desk.begin_migrate("\"\" 3 0 AUTH2 me sesame KEYS a none b c\r\nGET b");
        let [greeting, keys] = job.rounds.each_ref().map(|it| String::from_utf8_lossy(&it.0));
        assert!(greeting.contains("sesame") && greeting.ends_with("SELECT\r\n$1\r\n3\r\n"));
        assert!(keys.contains("a\r\n$4\r\n5000\r\n") && keys.contains("b\r\n$1\r\n0\r\n"));
        assert_eq!((job.rounds[1].1, job.timeout), (3, Span::from_millis(1000)));
        assert!(!format!("{job:?}").contains("sesame"));
        let replies = desk.end_migrate(&[true, false], Some("ERR busy"));
        assert_eq!(replies, "-ERR busy\r\n$1\r\n2\r\n");
        assert_eq!([desk.other("EXISTS a"), desk.other("EXISTS b c")], [":0\r\n", ":2\r\n"]);
        desk.begin_migrate("b 0 10 COPY");
        assert_eq!(desk.end_migrate(&[true], None), "+OK\r\n");
        assert_eq!(desk.other("EXISTS b"), ":1\r\n");
        assert_eq!(desk.ask("MIGRATE target 6379 none 0 10"), "");
        desk.settle();
        assert_eq!(desk.replies(), "+NOKEY\r\n");
    }
}

#[test]
fn a_key_that_changes_on_its_way_is_kept() {
    let stream = "XADD k 1 f v, XGROUP CREATE k g 0, XREADGROUP GROUP g c STREAMS k >";
    let changes = [
        ("SET k v", "SET k v"),
        ("SET k v", "EXPIRE k 100"),
        ("HSET k f v", "HEXPIRE k 100 FIELDS 1 f"),
        (stream, "XACK k g 1"),
        (stream, "XGROUP CREATE k h 0"),
    ];
    for version in warlock_store::FEATURE_FLOOR..=warlock_store::FEATURE_VERSION {
        for (making, change) in changes {
            let mut desk = Desk::master_at(version);
            making.split(", ").for_each(|line| drop(desk.other(line)));
            desk.begin_migrate("k 0 10");
            desk.other(change);
            assert!(desk.end_migrate(&[true], None).contains("none was deleted"), "{change}");
            desk.begin_migrate("k 0 10 REPLACE");
            assert_eq!(desk.end_migrate(&[true], None), "+OK\r\n", "{change}");
            assert_eq!(desk.other("EXISTS k"), ":0\r\n");
        }
    }
}

#[test]
fn a_stream_that_changes_after_its_second_reading_is_kept() {
    let mut desk = Desk::master_at(warlock_store::FEATURE_VERSION);
    desk.other("XADD k 1 f v");
    desk.begin_migrate("k 0 10");
    desk.report(Report::Sent { confirmed: vec![true], error: None });
    desk.connection.advance(&mut desk.turn);
    desk.execute();
    desk.other("XGROUP CREATE k g 0");
    desk.settle();
    assert!(desk.replies().contains("none was deleted"));
}

#[test]
fn migrate_needs_its_own_right_and_its_keys_until_it_ends() {
    let users = ["admin on >root ~* &* +@all", "bob on >secret ~a* %R~r +migrate +ping"];
    let mut desk = Desk::with_users(&users);
    desk.other("MSET a 1 ab 2");
    assert_eq!(desk.ask("AUTH bob secret"), "+OK\r\n");
    for rest in ["r 0 10", "b 0 10 AUTH KEYS", "\"\" 0 10 AUTH2 u KEYS KEYS a b"] {
        let reply = desk.ask(&format!("MIGRATE target 6379 {rest}"));
        assert_eq!(reply, "-NOPERM No permissions to access a key\r\n", "{rest}");
    }
    desk.begin_migrate("\"\" 0 10 KEYS a");
    assert_eq!(desk.end_migrate(&[true], None), "+OK\r\n");
    desk.begin_migrate("ab 0 10");
    desk.set_user("bob -migrate");
    assert!(desk.end_migrate(&[true], None).starts_with("-NOPERM"));
    assert_eq!([desk.other("EXISTS a"), desk.other("EXISTS ab")], [":0\r\n", ":1\r\n"]);
}

#[test]
fn migrate_has_limits_and_keeps_its_password_out_of_the_log() {
    let mut desk = Desk::master_at(warlock_store::FEATURE_VERSION);
    let guarded = desk.ask("LOCK.GUARD lock 1 MIGRATE target 6379 k 0 10 AUTH sesame");
    assert!(guarded.contains("can be guarded"), "{guarded}");
    assert!(desk.ask("MIGRATE target 6379 k 0 10 KEYS a").contains("empty string"));
    assert!(desk.ask("MIGRATE target 6379 k 0 10 AUTH").contains("syntax"));
    assert!(desk.ask("MIGRATE target 65536 k 0 10").contains("Invalid port"));
    let keys = " k".repeat(MIGRATED_KEYS_MAX);
    assert!(desk.ask(&format!("MIGRATE target 6379 \"\" 0 10 KEYS k{keys}")).contains("at most"));
    desk.other("SET k v");
    let mut jobs = Vec::new();
    for rest in [format!("\"\" 0 10 KEYS{keys}")]
        .into_iter()
        .chain(vec!["k 0 10".into(); MIGRATIONS_MAX - 1])
    {
        jobs.push(desk.begin_migrate(&rest));
        desk.end_migrate(&[], Some("IOERR"));
    }
    assert!(desk.ask("MIGRATE target 6379 k 0 10").starts_with("-TRYAGAIN"));
}

#[test]
fn an_rdb_file_goes_as_fast_as_its_client_reads_and_then_the_connection_closes() {
    for outcome in [Ok(()), Err("ERR damaged".to_owned())] {
        let mut desk = Desk::master_at(warlock_store::FEATURE_VERSION);
        assert_eq!(desk.ask("REPLCONF capa eof rdb-filter-only functions"), "+OK\r\n");
        let BackgroundJob::Export(job) = desk.begin_sync() else { panic!("it is no export") };
        assert!(job.takes_mark && job.options.is_functions_only);
        let [WorkerRequest::Write(audit), WorkerRequest::Forget { .. }] = desk.finish() else {
            panic!("{:?}", desk.asks)
        };
        assert!(String::from_utf8_lossy(&audit.entries).contains("SYNC"));
        desk.report(Report::Part(vec![b'x'; EXPORT_PART_LENGTH]));
        assert!(desk.connection.take_job().is_none());
        assert_eq!(desk.ask("PING").len(), EXPORT_PART_LENGTH);
        assert!(matches!(desk.connection.take_job(), Some(BackgroundJob::More)));
        assert!(desk.connection.take_job().is_none());
        desk.report(Report::Exported(outcome));
        assert_eq!(desk.replies(), "");
        assert!(desk.connection.is_done(&desk.turn));
    }
}

#[test]
fn sync_is_refused_to_replicas_and_beyond_its_limit() {
    for greeting in ["PSYNC ? -1", "REPLCONF listening-port 6379", "REPLCONF rdb-filter-only \"\""]
    {
        let mut desk = Desk::master_at(warlock_store::FEATURE_VERSION);
        desk.ask(greeting);
        assert!(desk.ask("SYNC").contains("never be updated"), "{greeting}");
    }
    let (mut desk, mut jobs) = (Desk::master_at(warlock_store::FEATURE_VERSION), Vec::new());
    for _ in 0..EXPORTS_MAX {
        jobs.push(desk.begin_sync());
        desk.report(Report::Exported(Err("ERR no file".to_owned())));
        assert_eq!(desk.replies(), "-ERR no file\r\n");
        desk.finish();
    }
    assert!(desk.ask("SYNC").starts_with("-TRYAGAIN"));
    jobs.pop();
    desk.begin_sync();
}

#[test]
fn sync_needs_a_master_and_the_rights_of_a_backup() {
    let mut desk = Desk::new();
    assert_eq!(desk.ask("SYNC"), "");
    assert!(matches!(desk.finish(), [WorkerRequest::Index { ticket: 1, .. }]));
    desk.answer(Answer::Indexed { ticket: 1, allowed: false });
    assert!(desk.replies().starts_with("-CLUSTERDOWN"));
    let mut desk = Desk::with_users(&["admin on >root ~* &* +@all", "bob on >secret"]);
    desk.ask("AUTH bob secret");
    for rules in ["~* +@all -sync", "~* +sync", "~a* +@all"] {
        desk.set_user(&format!("bob resetkeys -@all {rules}"));
        assert!(desk.ask("SYNC").starts_with("-NOPERM"), "{rules}");
    }
    desk.set_user("bob resetkeys -@all %R~* +sync +acl|list");
    desk.begin_sync();
}
