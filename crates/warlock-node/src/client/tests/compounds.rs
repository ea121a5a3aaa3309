//! Scripts and transactions that change nothing take no slot, and are reads in every other respect.

use super::limits::SCRIPTS_FOLLOWING;
use super::*;
use crate::api::worker::Bulletin;

const GET: &str = "EVAL_RO \"return redis.call('GET', KEYS[1])\" 1 k";
const TIME: &str = "EVAL_RO \"return #redis.call('TIME')\" 0";
const TRANSACTION: &str = "MULTI\r\nGET k\r\nEXEC";

const VALUE: &str = "$1\r\nv\r\n";
const QUEUED: &str = "+OK\r\n+QUEUED\r\n";

/// A master that has the key `k`, and knows the scripts.
fn master() -> Desk {
    let mut desk = Desk::with_users(&[]);
    assert_eq!(desk.run(&format!("SET k v\r\n{GET}\r\n{TIME}")), format!("+OK\r\n{VALUE}:2\r\n"));
    desk.finish();
    desk
}

impl Desk {
    /// The replies to lines that need nothing of the host.
    fn alone(&mut self, lines: &str) -> String {
        let replies = self.ask(lines);
        assert!(self.finish().is_empty(), "{lines}: {:?}", self.asks);
        replies
    }

    /// Ends the turn, and tells how many entries it has sent to the log.
    fn entries(&mut self) -> usize {
        let calls = |ask: &WorkerRequest| {
            if let WorkerRequest::Write(chunk) = ask { chunk.calls.len() } else { 0 }
        };
        self.finish().iter().map(calls).sum()
    }
}

#[test]
fn a_master_answers_without_the_log() {
    let mut desk = master();
    let flagged = "\"#!lua flags=no-writes\\nreturn redis.call('GET', 'k')\"";
    let library = "\"#!lua name=l\\nredis.register_function{function_name = 'f', flags = \
                   {'no-writes'}, callback = function() return redis.call('GET', 'k') end}\"";
    let loaded = desk.run(&format!("SCRIPT LOAD {flagged}\r\nFUNCTION LOAD {library}"));
    let sha = loaded.lines().nth(1).unwrap();
    for line in [
        GET,
        &format!("EVAL {flagged} 0"),
        &format!("EVALSHA {sha} 0"),
        &format!("EVALSHA_RO {sha} 0"),
        "FCALL f 0",
        "FCALL_RO f 0",
    ] {
        assert_eq!(desk.alone(line), VALUE, "{line}");
        let replies = desk.alone(&format!("MULTI\r\nGET k\r\n{line}\r\nEXEC"));
        assert_eq!(replies, format!("{QUEUED}+QUEUED\r\n*2\r\n{VALUE}{VALUE}"), "{line}");
    }
}

#[test]
fn a_follower_asks_once_for_a_whole_pipeline() {
    let mut desk = master();
    desk.follow(Some(2));
    let pipeline = format!("{GET}\r\n{TRANSACTION}\r\n").repeat(3);
    assert_eq!(desk.ask(&pipeline), "");
    assert_eq!(desk.confirm(true), format!("{VALUE}{QUEUED}*1\r\n{VALUE}").repeat(3));
    assert!(desk.finish().is_empty());
}

#[test]
fn without_a_master_only_a_client_that_accepts_stale_data_is_answered() {
    let mut desk = master();
    desk.follow(Some(2));
    assert_eq!(desk.ask(&format!("{TRANSACTION}\r\n{GET}")), QUEUED);
    assert_eq!(desk.confirm(false).matches("-CLUSTERDOWN").count(), 2);
    assert_eq!(desk.alone("EXEC"), "-ERR EXEC without MULTI\r\n");
    let replies = desk.alone(&format!("READONLY ANY\r\n{GET}\r\n{TRANSACTION}"));
    assert_eq!(replies, format!("+OK\r\n{VALUE}{QUEUED}*1\r\n{VALUE}"));
}

#[test]
fn a_script_sees_the_writes_before_it_in_a_pipeline_and_none_after() {
    let mut desk = master();
    let replies = desk.run(&format!("SET k 1\r\n{GET}\r\nSET k 2\r\n{GET}\r\n{TRANSACTION}"));
    assert_eq!(replies, format!("+OK\r\n$1\r\n1\r\n+OK\r\n$1\r\n2\r\n{QUEUED}*1\r\n$1\r\n2\r\n"));
}

#[test]
fn a_pipeline_follows_a_script_into_the_log_and_then_leaves_it() {
    let (mut desk, following) = (master(), usize::from(SCRIPTS_FOLLOWING));
    assert_eq!(desk.ask(&format!("{TIME}\r\n{}", format!("{GET}\r\n").repeat(following + 1))), "");
    assert_eq!(desk.entries(), 1 + following);
    desk.execute_asked();
    assert_eq!(desk.replies(), format!(":2\r\n{}", VALUE.repeat(following + 1)));
    assert_eq!(desk.entries(), 0);
}

#[test]
fn a_transaction_selects_a_database_for_later_commands() {
    let replies = master().alone("MULTI\r\nGET k\r\nSELECT 1\r\nGET k\r\nEXEC\r\nGET k");
    assert!(replies.ends_with(&format!("*3\r\n{VALUE}+OK\r\n$-1\r\n$-1\r\n")), "{replies}");
}

#[test]
fn a_watch_aborts_a_transaction_of_reads() {
    let mut desk = master();
    assert!(desk.run(&format!("WATCH k\r\nSET k w\r\n{TRANSACTION}")).ends_with("*-1\r\n"));
    assert!(desk.alone(TRANSACTION).ends_with("*1\r\n$1\r\nw\r\n"));
}

#[test]
fn each_command_is_judged_by_the_present_users() {
    let mut desk = master();
    let undeclared = "EVAL_RO \"return redis.call('GET', 'k')\" 0";
    desk.run(undeclared);
    desk.set_user("bob on >secret ~k +@all");
    assert_eq!(desk.alone(&format!("AUTH bob secret\r\n{undeclared}")), format!("+OK\r\n{VALUE}"));
    assert_eq!(desk.alone("MULTI\r\nGET k"), QUEUED);
    desk.set_user("bob resetkeys");
    assert!(desk.run("EXEC").starts_with("-NOPERM ACLs rules changed"));
    assert_eq!(desk.ask(undeclared), "", "the log refuses it, and reports that");
    desk.execute();
    assert!(desk.replies().starts_with("-ERR ACL failure in script"));
}

#[test]
fn the_commands_inside_are_counted_once() {
    let mut desk = master();
    let failing = "EVAL_RO \"redis.pcall('LLEN', 'k') return redis.call('HLEN', 'k')\" 0";
    let abandoned = "EVAL_RO \"redis.call('STRLEN', 'k') return #redis.call('TIME')\" 0";
    desk.run(&format!("{failing}\r\n{abandoned}\r\nCONFIG RESETSTAT"));
    desk.run(&format!("{GET}\r\n{TRANSACTION}\r\n{failing}\r\n{abandoned}"));
    let info = desk.ask("INFO commandstats errorstats stats");
    for start in [
        "cmdstat_get:calls=2,",
        "cmdstat_eval_ro:calls=3,",
        "cmdstat_exec:calls=1,",
        "cmdstat_hlen:calls=1,",
        "errorstat_WRONGTYPE:count=2",
        "keyspace_hits:4",
    ] {
        assert!(info.lines().any(|line| line.starts_with(start)), "{start} is not in:\n{info}");
    }
    assert!(!info.contains("cmdstat_strlen"), "this log has no recorder:\n{info}");
}

#[test]
fn monitors_and_the_slow_log_get_the_commands_inside() {
    let mut desk = master();
    desk.run("CONFIG SET slowlog-log-slower-than 0\r\nSLOWLOG RESET");
    desk.turn.shared.counters.statistics.monitors.store(1, Ordering::Relaxed);
    desk.ask(&format!("{GET}\r\n{TRANSACTION}"));
    let [WorkerRequest::Tell(bulletins)] = desk.finish() else { panic!("{:?}", desk.asks) };
    let lines = bulletins.iter().map(|bulletin| {
        let Bulletin::Monitored(line) = bulletin else { panic!("{bulletin:?}") };
        str::from_utf8(line).unwrap().split(' ').skip(1).take(2).collect::<Vec<_>>().join(" ")
    });
    let own = |name: &str| format!("127.0.0.1:1] \"{name}\"");
    let expected = [own("EVAL_RO"), "lua] \"GET\"".into(), own("MULTI"), own("GET"), own("EXEC")];
    assert_eq!(lines.collect::<Vec<_>>(), expected);
    let slow = desk.ask("SLOWLOG GET");
    let counts = ["EVAL_RO", "GET", "EXEC"].map(|it| slow.lines().filter(|l| *l == it).count());
    assert_eq!(counts[0], 1, "{slow}");
    assert!(counts[1] >= 2 && counts[2] == 0, "{slow}");
}

#[test]
fn plain_readonly_allows_no_stale_read_once_the_node_has_been_master_during_the_connection() {
    const CONNECTED: u64 = 100;
    let read_only = |command: &str, term: [u64; 2]| {
        let mut desk = master();
        desk.follow(Some(2));
        desk.clock.set(CONNECTED);
        desk.turn.begin();
        let client = Arc::clone(&desk.connection.pipeline.state.client);
        desk.connection = Connection::new(ConnectionId(1), client, &desk.turn);
        assert_eq!(desk.ask(command), "+OK\r\n");
        desk.clock.set(300);
        for (nanos, is_master) in [(term[0], true), (term[1], false), (300, false)] {
            desk.turn.shared.freshness.mastership.publish(Instant::from_nanos(nanos), is_master);
        }
        desk.turn.shared.freshness.note(Instant::from_nanos(300));
        desk
    };
    for (command, term, may_be_stale) in [
        ("READONLY", [10, CONNECTED - 1], true),
        ("READONLY", [10, 200], false),
        ("READONLY", [CONNECTED + 1, 200], false),
        ("READONLY ANY", [10, 200], true),
    ] {
        for read in ["GET k", TRANSACTION, GET] {
            let mut desk = read_only(command, term);
            desk.ask(read);
            assert_eq!(desk.finish().is_empty(), may_be_stale, "{command} {term:?} {read}");
        }
    }
}
