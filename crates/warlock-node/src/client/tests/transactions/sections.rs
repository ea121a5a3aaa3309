//! The lock protocol on a connection: `LOCK.COMMIT`, `SESSION.CALL` and `SESSION.WATCH`.

use super::once::fill_disk;
use super::*;

/// A connection, the id of its session, and the token with which that holds the lock `l`.
fn holding() -> (Desk, String, String) {
    let mut desk = master();
    let id = say(&mut desk, "SESSION.OPEN 9000")[1..].to_owned();
    let token = say(&mut desk, &format!("LOCK.ACQUIRE l me SESSION {id}"))[1..].to_owned();
    (desk, id, token)
}

#[test]
fn a_commit_shares_a_slot_with_its_neighbours_and_replies_keep_their_order() {
    let (mut desk, id, token) = holding();
    let commit = format!("LOCK.COMMIT {id} 1 1 l {token}");
    let slot = desk.turn.shared.store.next_slot();
    let lines = format!("INCR n; {commit} WRITE 2 INCR n write 4 ZINCRBY z 1.5 m; INCR n");
    assert_eq!(say(&mut desk, &lines), ":1 *2 +COMMITTED *2 :2 $3 1.5 :3");
    assert_eq!(desk.turn.shared.store.next_slot(), slot + 1);
    for words in ["WRITE", "WRITE 0", "WRITE 3 INCR n", "WRITE -1 x", "KEEP 2 INCR n"] {
        let reply = say(&mut desk, &format!("SET k v; {commit} {words}"));
        assert!(reply.starts_with("+OK -ERR syntax error"), "{words}: {reply}");
    }
}

#[test]
fn a_write_that_the_node_refuses_aborts_the_section_and_releases() {
    for (words, error) in [
        ("WRITE 2 AUTH secret", "-ERR a section can write only"),
        ("WRITE 5 LOCK.GUARD l 1 AUTH secret", "-ERR a section can write only"),
        ("WRITE 1 NOSUCH", "-ERR unknown command"),
        ("WRITE 3 SET b 1 READ 3 MGET a b", "-ERR a section under a semaphore"),
        ("WRITE 3 EVAL return 0 READ 2 GET a", "-ERR a section under a semaphore"),
        ("WRITE 1 FLUSHDB READ 2 GET a", "-ERR a section under a semaphore"),
    ] {
        let (mut desk, id, token) = holding();
        let reply =
            say(&mut desk, &format!("LOCK.COMMIT {id} 1 1 l {token} WRITE 2 INCR n {words}"));
        assert!(reply.starts_with(&format!("*3 +ABORTED :2 {error}")), "{words}: {reply}");
        assert_eq!(say(&mut desk, "DBSIZE; LOCK.LIST"), ":0 *0", "{words}");
    }
}

#[test]
fn a_full_node_repeats_the_replies_of_calls() {
    let (mut desk, id, token) = holding();
    let calls = format!(
        "SESSION.CALL {id} 1 1 0 INCR n; MULTI; INCR n; SESSION.CALL {id} 2 1 0 EXEC; \
         LOCK.COMMIT {id} 3 1 l {token} WRITE 2 INCR n"
    );
    say(&mut desk, "HELLO 2 IDENTIFY warlock-test");
    let replies = "*1 :1 +OK +QUEUED *1 *1 :2 *2 +COMMITTED *1 :3";
    assert_eq!(say(&mut desk, &calls), replies);
    fill_disk(&desk);
    assert_eq!(say(&mut desk, &calls), replies);
    let reply = say(&mut desk, &format!("MULTI; INCR n; SESSION.CALL {id} 4 1 0 EXEC"));
    assert!(reply.starts_with("+OK +QUEUED *1 -OOM "), "{reply}");
}

#[test]
fn a_call_ends_in_the_database_in_which_it_began() {
    let (mut desk, id, _) = holding();
    let reply = say(&mut desk, &format!("MULTI; SELECT 1; INCR n; SESSION.CALL {id} 1 1 0 EXEC"));
    assert!(reply.starts_with("+OK +QUEUED +QUEUED -EXECABORT"), "{reply}");
}

#[test]
fn the_node_names_reads_and_keys() {
    let mut desk = master();
    let reads = say(&mut desk, "LOCK.READCOMMANDS");
    let is_read = |name| reads.split(' ').any(|it| it == name);
    assert!(["get", "hstrlen", "xinfo", "eval_ro", "lock.check"].into_iter().all(is_read));
    assert!(!["getex", "sort", "eval", "xgroup", "ping", "session.watch"].into_iter().any(is_read));
    for (command, keys) in [
        ("MSET a 1 b 2", "*2 $1 a $1 b"),
        ("EVAL x 1 a b", "*1 $1 a"),
        ("LOCK.GUARD l 1 GET a", "*1 $1 a"),
        ("PUBLISH a b", "*0"),
        ("GET", "*0"),
        ("NOSUCH a", "*0"),
        ("SCAN 0", "$-1"),
        ("DBSIZE", "$-1"),
        ("FLUSHALL", "$-1"),
        ("SORT_RO a BY w:*", "$-1"),
    ] {
        assert_eq!(say(&mut desk, &format!("LOCK.GETKEYS {command}")), keys, "{command}");
    }
}

#[test]
fn a_stream_needs_resp3_and_ends_with_reset() {
    let (mut desk, id, token) = holding();
    let watch = format!("SESSION.WATCH {id}");
    assert!(say(&mut desk, &watch).starts_with("-ERR SESSION.WATCH needs RESP3"));
    say(&mut desk, "HELLO 3");
    assert!(say(&mut desk, &format!("LOCK.GUARD l {token} {watch}")).starts_with("-ERR"));
    assert!(say(&mut desk, &format!("MULTI; {watch}; DISCARD")).starts_with("+OK -ERR"));
    say(&mut desk, &watch);
    meanwhile(&mut desk, "LOCK.FORCE l why");
    let push =
        format!(">9 $7 session :{id} $5 ended $2 me :{token} :0 $6 forced $7 default $3 why");
    assert_eq!(say(&mut desk, "INCR n"), format!("{push} :1"));
    let reply = say(&mut desk, &format!("RESET; SESSION.CLOSE {id}"));
    assert_eq!(reply, "+RESET :1");
}

#[test]
fn a_guarded_read_is_tracked() {
    for (before, after) in [("", ""), ("MULTI; ", "; EXEC"), ("SET x 1; ", "; SET x 2")] {
        let (mut desk, _, token) = holding();
        say(&mut desk, "HELLO 3; CLIENT TRACKING ON");
        say(&mut desk, &format!("{before}LOCK.GUARD l {token} GET k{after}"));
        meanwhile(&mut desk, "SET k v");
        assert_eq!(say(&mut desk, "PING"), ">2 $10 invalidate *1 $1 k +PONG", "{before}");
    }
}

#[test]
fn the_protocol_needs_its_feature_version() {
    let mut desk = Desk::at_version(Limits::DEFAULT, 6);
    for line in [
        "SESSION.WATCH 1",
        "SESSION.CALL 1 1 1 0 INCR n",
        "SESSION.RENEW 1 WITHTIME",
        "LOCK.RELEASE l 1 OVERDUE",
        "LOCK.COMMIT 1 1 1 l 1",
    ] {
        assert!(desk.ask(line).contains("needs feature version 7"), "{line}");
    }
    assert!(desk.ask("HELLO 2 IDENTIFY x").contains("feature_version\r\n:6\r\n"));
}
