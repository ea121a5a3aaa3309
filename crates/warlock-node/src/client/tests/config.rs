//! `CONFIG GET`, `CONFIG SET` and `CONFIG REWRITE`.

use super::*;

const OK: &str = "+OK\r\n";

impl Desk {
    /// Sends one `CONFIG SET` to a master, and runs the log if it is needed.
    fn configure(&mut self, pairs: &str) -> String {
        let mut reply = self.ask(&format!("CONFIG SET {pairs}"));
        if self.connection.awaits_log() {
            self.execute();
            reply += &self.replies();
        }
        reply
    }

    fn parameter(&mut self, name: &str) -> String {
        self.ask(&format!("CONFIG GET {name}")).lines().nth(4).unwrap().to_owned()
    }

    fn with_settings_file() -> Self {
        let mut desk = Self::with_limits(Limits::DEFAULT);
        desk.turn.shared.lease.publish(Some(Instant::from_nanos(u64::MAX)));
        let front = Arc::get_mut(&mut desk.turn.front).unwrap();
        front.identity.settings_file = Some(PathBuf::from("warlock.toml"));
        desk
    }
}

#[test]
fn config_set_takes_what_is_in_force() {
    let mut desk = Desk::new();
    for pairs in [
        "save \"\"",
        "appendonly yes",
        "APPENDFSYNC Always databases 16",
        "maxmemory-clients 1gb",
        "min-slaves-to-write 0",
    ] {
        assert_eq!(desk.configure(pairs), OK, "{pairs}");
    }
}

#[test]
fn config_get_shows_what_was_set_as_redis_would() {
    let mut desk = Desk::with_lease_until(u64::MAX);
    for (name, value, shown) in [
        ("lazyfree-lazy-expire", "YES", "yes"),
        ("hll-sparse-max-bytes", "4kb", "4096"),
        ("list-max-ziplist-size", "-5", "-5"),
        ("hz", "1000", "500"),
        ("repl-diskless-load", "SwapDB", "swapdb"),
        ("timeout", "300", "300"),
        ("timeout", "2m", "120"),
        ("timeout", "1ms", "1"),
        ("slowlog-log-slower-than", "25ms", "25000"),
        ("slowlog-log-slower-than", "-1", "-1"),
        ("maxclients", "20000", "20000"),
        ("loglevel", "VERBOSE", "verbose"),
        ("loglevel", "warn", "warning"),
    ] {
        assert_eq!(desk.configure(&format!("{name} {value}")), OK, "{name} {value}");
        assert_eq!(desk.parameter(name), shown, "{name} {value}");
    }
    assert_eq!(desk.parameter("list-max-listpack-size"), "-5", "it is the same parameter");
}

#[test]
fn knobs_are_state_of_the_cluster() {
    let mut desk = Desk::with_settings_file();
    assert_eq!(desk.configure("lua-time-limit 100 activedefrag yes"), OK);
    assert_eq!(desk.configure("hz 20"), OK);
    assert_eq!(desk.parameter("lua-time-limit"), "100");
    assert_eq!(desk.parameter("activedefrag"), "yes");
    let remembered = desk.turn.shared.store.setting(|it| it.remembered("lua-time-limit"));
    assert_eq!(remembered.as_deref(), Some("100"));
    assert_eq!(desk.ask("CONFIG REWRITE"), OK);
}

#[test]
fn config_set_says_why_it_refuses_and_changes_nothing() {
    let mut desk = Desk::with_lease_until(u64::MAX);
    for (pairs, name, why) in [
        ("maxclients 0", "maxclients", "argument must be between 1 and"),
        ("maxclients 1000001", "maxclients", "The operating system is not able"),
        ("save \"60 1\"", "save", "it follows from wal.snapshot_after_bytes"),
        ("maxmemory-policy lru", "maxmemory-policy", "argument(s) must be one of"),
        ("loglevel loud", "loglevel", "argument(s) must be one of the following: trace, debug"),
        ("timeout -1", "timeout", "argument must be between 0 and 2147483647"),
        ("timeout 1gb", "timeout", "argument couldn't be parsed into an integer"),
        ("lua-time-limit -1", "lua-time-limit", "argument must be between 0 and"),
        ("activerehashing 1", "activerehashing", "argument must be 'yes' or 'no'"),
        ("stream-node-max-bytes 1x", "stream-node-max-bytes", "argument must be a memory value"),
        ("port 1 port 1", "port", "duplicate parameter"),
        ("lua-time-limit 1 busy-reply-threshold 2", "lua-time-limit", "duplicate parameter"),
        ("slowlog-max-len x", "slowlog-max-len", "argument couldn't be parsed into an integer"),
        ("slowlog-max-len 10001", "slowlog-max-len", "argument must be between 0 and 10000"),
        ("slowlog-max-len 1 hz 1 port 1", "port", "it follows from client.listen"),
        ("min-slaves-to-write 1", "min-replicas-to-write", "a majority has every write"),
        ("dbfilename dump.rdb", "dbfilename", "the node writes no RDB or AOF file"),
        ("masterauth secret", "masterauth", "nodes replicate by consensus"),
    ] {
        let reply = desk.configure(pairs);
        let start = "-ERR CONFIG SET failed (possibly related to argument";
        assert!(reply.starts_with(&format!("{start} '{name}') - {why}")), "{pairs}: {reply}");
    }
    let unknown = "-ERR Unknown option or number of arguments for CONFIG SET - 'foo'\r\n";
    assert_eq!(desk.configure("slowlog-max-len 1 foo bar"), unknown);
    assert_eq!(desk.configure("port 6379 save"), "-ERR syntax error\r\n");
    assert_eq!([desk.parameter("slowlog-max-len"), desk.parameter("hz")], ["128", "10"]);
}

#[test]
fn config_rewrite_succeeds_while_the_file_tells_the_truth() {
    let no_file = "-ERR The server is running without a config file\r\n";
    assert_eq!(Desk::new().ask("CONFIG REWRITE"), no_file);
    let mut desk = Desk::with_settings_file();
    assert_eq!(desk.ask("CONFIG REWRITE"), OK);
    desk.ask("CONFIG SET timeout 7\r\nCONFIG SET timeout 0 loglevel info");
    assert_eq!(desk.ask("CONFIG REWRITE"), OK, "it is as it was");
    desk.ask("CONFIG SET slowlog-max-len 7 timeout 1");
    let untrue = "-ERR Rewriting config file: the node never writes warlock.toml, so a restart \
                  sets back slowlog-max-len, timeout\r\n";
    assert_eq!(desk.ask("CONFIG REWRITE"), untrue);
}

#[test]
fn a_client_is_idle_from_its_last_reply_on() {
    const SECOND: u64 = 1_000_000_000;
    let mut desk = Desk::with_lease_until(u64::MAX);
    assert_eq!(desk.ask("CONFIG SET timeout 1\r\nSET k v"), OK);
    desk.execute();
    let is_idle_at = |desk: &mut Desk, nanos| {
        desk.clock.set(nanos);
        desk.turn.begin();
        desk.replies();
        desk.connection.excess(&desk.turn).is_some()
    };
    assert!(!is_idle_at(&mut desk, 2 * SECOND) && !is_idle_at(&mut desk, 3 * SECOND));
    assert!(is_idle_at(&mut desk, 3 * SECOND + 1));
}

#[test]
fn reads_of_a_client_with_no_touch_do_not_count() {
    let mut desk = Desk::with_lease_until(u64::MAX);
    assert_eq!(desk.configure("maxmemory-policy allkeys-lfu lfu-log-factor 0"), OK);
    desk.ask("SET k v");
    desk.execute();
    desk.replies();
    for (lines, count) in [
        ("GET k", 6),
        ("CLIENT NO-TOUCH ON\r\nGET k", 6),
        ("TOUCH k", 7),
        ("CLIENT NO-TOUCH OFF\r\nGET k", 8),
        ("CLIENT NO-TOUCH ON\r\nRESET\r\nGET k", 9),
    ] {
        desk.ask(lines);
        assert_eq!(desk.ask("OBJECT FREQ k"), format!(":{count}\r\n"), "{lines}");
    }
    assert!(desk.ask("CLIENT NO-TOUCH ON\r\nCLIENT INFO").contains(" flags=T "));
}

#[test]
fn a_lease_that_is_too_short_is_refused_also_as_a_reset() {
    let mut desk = Desk::with_lease_until(u64::MAX);
    let mut status = Status::clone(&desk.turn.shared.status.lock());
    (status.lease.settings, status.lease.setting_ms) = (Some(warlock_paxos::Timing::DEFAULT), 500);
    status.lease.round_trip = Span::from_millis(440);
    *desk.turn.shared.status.lock() = Arc::new(status);
    assert_eq!(desk.configure("consensus.lease_ms 2000"), OK);
    for length in [500, 0] {
        let reply = desk.configure(&format!("consensus.lease_ms {length}"));
        assert!(reply.contains("500 ms is too short for the round trip of 440 ms"), "{reply}");
    }
    assert_eq!(desk.turn.shared.store.setting(|it| it.lease_ms), Some(2000));
}
