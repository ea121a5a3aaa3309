//! Commands that clients expect of a Redis server, in its words.

use super::*;
use crate::api::operations::Operation;

/// What a bulk string is in RESP2.
fn bulk(text: &str) -> String {
    format!("${}\r\n{text}\r\n", text.len())
}

#[test]
fn config_resetstat_begins_to_count_anew() {
    let mut desk = Desk::new();
    desk.ask("PING\r\nNOSUCH");
    desk.finish();
    assert!(desk.ask("INFO commandstats errorstats").contains("cmdstat_ping:calls=1,"));
    assert_eq!(desk.ask("CONFIG RESETSTAT"), "+OK\r\n");
    let info = desk.ask("INFO stats commandstats errorstats");
    assert!(!info.contains("cmdstat_ping") && !info.contains("errorstat_ERR"), "{info}");
    assert!(info.contains("total_commands_processed:1\r\n"), "the reset counts: {info}");
}

#[test]
fn the_slow_log_has_what_took_long_without_its_secrets() {
    let mut desk = Desk::with_lease_until(u64::MAX);
    assert_eq!(desk.ask("KEYS *\r\nSLOWLOG LEN"), "*0\r\n:0\r\n", "it took no time");
    desk.ask("CONFIG SET slowlog-log-slower-than 0 slowlog-max-len 3");
    let long = "x".repeat(129);
    desk.ask(&format!("CLIENT SETNAME me\r\nECHO {long}\r\nAUTH default secret\r\nPING"));
    desk.ask("CONFIG SET slowlog-log-slower-than 10000");
    desk.ask("PING");
    let entry = |number: u64, words: &[&str]| {
        let count = words.len();
        let words: String = words.iter().map(|word| bulk(word)).collect();
        let from = format!("{}{}", bulk("127.0.0.1:1"), bulk("me"));
        format!("*6\r\n:{number}\r\n:0\r\n:0\r\n*{count}\r\n{words}{from}")
    };
    // As in Redis, the command that sets the threshold is measured by it.
    let echo = entry(2, &["ECHO", &format!("{}... (1 more bytes)", "x".repeat(128))]);
    let auth = entry(3, &["AUTH", "(redacted)", "(redacted)"]);
    let ping = entry(4, &["PING"]);
    assert_eq!(desk.ask("SLOWLOG GET -1"), format!("*3\r\n{ping}{auth}{echo}"));
    assert_eq!(desk.ask("SLOWLOG GET 1"), format!("*1\r\n{ping}"));
    assert_eq!(desk.ask("SLOWLOG RESET\r\nSLOWLOG GET"), "+OK\r\n*0\r\n");
    let error = "-ERR count should be greater than or equal to -1\r\n";
    assert_eq!(desk.ask("SLOWLOG GET -2\r\nSLOWLOG GET x"), error.repeat(2));
}

#[test]
fn latency_has_the_histograms_and_the_spikes_of_commands() {
    let mut desk = Desk::with_lease_until(u64::MAX);
    desk.ask("CONFIG SET latency-monitor-threshold 20 slowlog-log-slower-than -1\r\nKEYS *");
    // The clock is read three times while the command runs.
    desk.clock.1.store(10_000_000, Ordering::Relaxed);
    desk.ask("KEYS *");
    desk.clock.1.store(0, Ordering::Relaxed);
    let latest = format!("*1\r\n*4\r\n{}:0\r\n:30\r\n:30\r\n", bulk("command"));
    assert_eq!(desk.ask("LATENCY LATEST\r\nSLOWLOG LEN"), latest + ":0\r\n");
    assert_eq!(desk.ask("LATENCY HISTORY command"), "*1\r\n*2\r\n:0\r\n:30\r\n");
    assert!(desk.ask("LATENCY GRAPH command").contains("command - high 30 ms, low 30 ms"));
    assert!(desk.ask("LATENCY DOCTOR").contains("the longest 30 ms"));
    let [keys, calls, usec] = ["keys", "calls", "histogram_usec"].map(bulk);
    let histogram =
        format!("*2\r\n{keys}*4\r\n{calls}:2\r\n{usec}*4\r\n:1\r\n:1\r\n:32768\r\n:2\r\n");
    assert_eq!(desk.ask("LATENCY HISTOGRAM KEYS keys get nosuch"), histogram);
    assert!(desk.ask("LATENCY HISTOGRAM config").contains("config|set"));
    let info = desk.ask("INFO latencystats");
    assert!(info.contains("_usec_keys:p50=0.125,p99=30720.000,p99.9=30720.000\r\n"), "{info}");
    let replies = desk.ask("LATENCY RESET fork\r\nLATENCY RESET\r\nLATENCY LATEST");
    assert_eq!(replies, ":0\r\n:1\r\n*0\r\n");
}

#[test]
fn memory_usage_is_a_read_and_the_rest_of_its_family_is_not() {
    let mut desk = Desk::with_lease_until(u64::MAX);
    assert_eq!(desk.ask("MEMORY USAGE k\r\nMEMORY PURGE"), "$-1\r\n+OK\r\n");
    assert!(desk.ask("MEMORY DOCTOR").contains("Hi Sam, "));
    assert!(desk.ask("MEMORY STATS").starts_with("*18\r\n$14\r\npeak.allocated\r\n:0\r\n"));
    let mut desk = Desk::new();
    assert_eq!(desk.ask("MEMORY USAGE k\r\nMEMORY PURGE"), "", "nobody has confirmed the read");
    assert!(matches!(desk.finish(), [WorkerRequest::Index { ticket: 1, .. }]));
    let mut desk = Desk::new();
    desk.ask("SET k v");
    desk.execute();
    desk.replies();
    assert_eq!(desk.ask("MULTI\r\nMEMORY USAGE k\r\nEXEC"), "+OK\r\n+QUEUED\r\n");
    assert_eq!(desk.confirm(true), "*1\r\n:44\r\n");
}

#[test]
fn save_is_answered_when_the_snapshot_is_complete() {
    let mut desk = Desk::new();
    assert_eq!(desk.ask("SAVE\r\nPING"), "");
    let [WorkerRequest::Operate { operation: Operation::Save, .. }] = desk.finish() else {
        panic!("{:?}", desk.asks)
    };
    desk.connection.pipeline.on_operated(Ok(Bytes::new()), &mut desk.turn);
    assert_eq!(desk.replies(), "+OK\r\n+PONG\r\n");
}

#[test]
fn bgsave_has_a_snapshot_taken_and_says_if_there_is_one_already() {
    let mut desk = Desk::new();
    assert_eq!(desk.ask("BGSAVE"), "+Background saving started\r\n");
    assert!(desk.turn.shared.snapshot_wanted.swap(false, Ordering::Relaxed));
    desk.turn.shared.snapshots.lock().running = Some((desk.turn.now, 0));
    assert_eq!(desk.ask("BGSAVE"), "-ERR Background save already in progress\r\n");
    assert!(!desk.turn.shared.snapshot_wanted.load(Ordering::Relaxed));
    assert_eq!(desk.ask("BGREWRITEAOF"), "+Background append only file rewriting scheduled\r\n");
    assert!(desk.turn.shared.snapshot_wanted.swap(false, Ordering::Relaxed));
    assert_eq!(desk.ask("BGSAVE SCHEDULE"), "+Background saving scheduled\r\n");
    assert!(desk.turn.shared.snapshot_wanted.load(Ordering::Relaxed));
    assert_eq!(desk.ask("BGSAVE now\r\nLASTSAVE"), "-ERR syntax error\r\n:0\r\n");
}

#[test]
fn waitaof_counts_disks() {
    let mut desk = Desk::new();
    assert_eq!(desk.ask("WAITAOF 1 2 0"), "");
    assert!(matches!(desk.finish(), [WorkerRequest::Wait { replicas: 2, deadline: None, .. }]));
    desk.connection.pipeline.on_held(2, &mut desk.turn);
    assert_eq!(desk.replies(), "*2\r\n:1\r\n:2\r\n");
    for (words, error) in [
        ("2 0 0", "value is out of range, must be between 0 and 1"),
        ("0 -1 0", "value is out of range, must be positive"),
        ("0 x 0", "value is not an integer or out of range"),
        ("0 0 -1", "timeout is negative"),
    ] {
        assert_eq!(desk.ask(&format!("WAITAOF {words}")), format!("-ERR {error}\r\n"));
    }
}

#[test]
fn what_is_not_there_is_refused_so_that_clients_fall_back() {
    let mut desk = Desk::new();
    assert!(desk.ask("DEBUG SLEEP 0").starts_with("-ERR DEBUG command not allowed"));
    assert!(desk.ask("MODULE LOAD x").starts_with("-ERR MODULE command not allowed"));
    assert!(desk.ask("SHUTDOWN NOSAVE").starts_with("-ERR clients cannot stop this node"));
    assert_eq!(desk.ask("MODULE LIST\r\nLATENCY LATEST\r\nLATENCY RESET"), "*0\r\n*0\r\n:0\r\n");
    let graph = "-ERR No samples available for event 'command'\r\n";
    assert_eq!(desk.ask("LATENCY GRAPH command"), graph);
    assert!(desk.ask("LOLWUT").contains("Redis ver. 8.4"));
}
