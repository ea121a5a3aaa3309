//! What scripts are told of the server: the same on all replicas.

use warlock_resp::Value;
use warlock_store::Directive;
use warlock_store::conformance::Replica;

use super::evaluate;
use crate::trio::Trio;

fn text(replica: &mut Replica, line: &str) -> String {
    let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
    String::from_utf8(replica.apply(&words)).unwrap()
}

fn call(replica: &mut Replica, line: &str) -> String {
    text(replica, &format!("EVAL return(redis.pcall(unpack(ARGV))) 0 {line}"))
}

#[test]
fn a_script_reads_the_replicated_state_from_info() {
    let mut replica = Replica::new(crate::small());
    replica.batch(|applier| applier.limit_memory(&(3_u64 << 29).to_le_bytes()));
    text(&mut replica, "SET a 1 EX 100");
    let script = "redis.call('select', 2) redis.call('set', 'b', 1) return redis.call('info')";
    let Value::Bulk(info) = evaluate(&mut replica, script) else { panic!("no text") };
    let info = String::from_utf8(info.to_vec()).unwrap();
    for line in [
        "redis_version:8.4.0",
        "role:master",
        "maxmemory:1610612736",
        "maxmemory_human:1.50G",
        "maxmemory_policy:noeviction",
        "cluster_enabled:0",
        "db0:keys=1,expires=1,avg_ttl=0",
        "db2:keys=1,expires=0,avg_ttl=0",
    ] {
        assert!(info.lines().any(|it| it == line), "{line} is not in {info}");
    }
    assert!(info.contains("\r\nused_memory:") && !info.contains(env!("CARGO_PKG_VERSION")));
    assert_eq!(
        call(&mut replica, "INFO REPLICATION x"),
        "$28\r\n# Replication\r\nrole:master\r\n\r\n"
    );
}

#[test]
fn info_shows_no_limit_as_0_from_feature_version_7() {
    let mut replica = Replica::new(crate::small());
    let assert_shown = |replica: &mut Replica, bytes: u64| {
        let info = call(replica, "INFO memory");
        assert!(info.contains(&format!("\r\nmaxmemory:{bytes}\r\n")), "{info}");
    };
    replica.applier.request_feature_version(6);
    replica.batch(|applier| applier.limit_memory(&(64_u64 << 40).to_le_bytes()));
    assert_shown(&mut replica, 70_368_744_177_664);
    replica.applier.request_feature_version(7);
    assert_shown(&mut replica, 0);
}

#[test]
fn replicas_with_other_back_ends_and_clients_store_the_same_answers() {
    let mut trio = Trio::new();
    trio.ask(11, "SUBSCRIBE news");
    trio.ask(21, "BLPOP queue 0");
    trio.direct(31, Directive::Track);
    trio.ask(12, &format!("SET long {}", "x".repeat(50_000)));
    let storing = "EVAL redis.call('set','said',cmsgpack.pack(redis.call(unpack(ARGV)))) 0";
    for line in ["INFO", "COMMAND", "COMMAND LIST", "LASTSAVE", "LOLWUT", "MEMORY STATS"] {
        assert_eq!(trio.ask(12, &format!("{storing} {line}")), "nil", "{line}");
        trio.restore();
    }
}

#[test]
fn a_script_may_call_what_redis_allows_unless_that_is_about_one_node() {
    let mut replica = Replica::new(crate::small());
    for (line, start) in [
        ("WAIT 3 0", ":0"),
        ("WAIT 3 -1", "-ERR timeout is negative"),
        ("WAITAOF 1 3 0", "*2\r\n:1\r\n:0"),
        ("CLUSTER KEYSLOT a", ":15495"),
        ("COMMAND GETKEYS SET k v", "*1\r\n$1\r\nk"),
        ("COMMAND INFO nosuch", "*1\r\n$-1"),
        ("COMMAND LIST FILTERBY PATTERN object|enc*", "*1\r\n$15\r\nobject|encoding"),
        ("CLIENT HELP", "*"),
        ("READONLY", "+OK"),
        ("XREAD BLOCK 0 STREAMS s $", "$-1"),
        ("SLOWLOG LEN", "-ERR This Redis command is not allowed from script: it is about one"),
        ("CONFIG GET maxmemory", "-ERR This Redis command is not allowed from script\r\n"),
        ("CLIENT ID", "-ERR This Redis command is not allowed from script\r\n"),
        ("ROLE", "-ERR This Redis command is not allowed from script\r\n"),
    ] {
        let reply = call(&mut replica, line);
        assert!(reply.starts_with(start), "{line}: {reply}");
    }
}

#[test]
fn server_and_info_come_with_feature_version_2_also_to_a_compiled_script() {
    let library =
        b"#!lua name=l\nserver.register_function('f', function() return server.call('ping') end)";
    let script = "return {type(redis.sha1hex), redis.REPL_ALL, redis.SERVER_NAME}";
    let mut replica = Replica::new(crate::small());
    replica.applier.request_feature_version(1);
    assert!(replica.apply(&[b"FUNCTION", b"LOAD", library]).starts_with(b"-ERR"));
    assert!(call(&mut replica, "INFO").contains("not allowed from script"));
    assert_eq!(
        replica.apply(&[b"EVAL", script.as_bytes(), b"0"]),
        b"*2\r\n$8\r\nfunction\r\n:3\r\n"
    );
    replica.applier.request_feature_version(2);
    let reply = replica.apply(&[b"EVAL", script.as_bytes(), b"0"]);
    assert_eq!(reply, b"*3\r\n$8\r\nfunction\r\n:3\r\n$7\r\nwarlock\r\n");
    assert_eq!(replica.apply(&[b"FUNCTION", b"LOAD", library]), b"$1\r\nl\r\n");
    assert_eq!(text(&mut replica, "FCALL f 0"), "+PONG\r\n");
    assert_eq!(evaluate(&mut replica, "return server == redis"), Value::Integer(1));
}

#[test]
fn the_numbers_of_versions_are_their_texts() {
    let mut replica = Replica::new(crate::small());
    for name in ["REDIS_VERSION", "VALKEY_VERSION"] {
        let script = format!(
            "local a, b, c = server.{name}:match('(%d+).(%d+).(%d+)') \
             return (a * 256 + b) * 256 + c == server.{name}_NUM"
        );
        assert_eq!(evaluate(&mut replica, &script), Value::Integer(1), "{name}");
    }
}
