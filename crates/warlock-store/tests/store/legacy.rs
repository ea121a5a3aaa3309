//! Tests each kind of difference between feature versions, on every path that a command takes.

use warlock_store::access::Act;
use warlock_store::conformance::{Replica, internals, with_request};
use warlock_store::entry::{Head, Kind};
use warlock_store::{Directive, FEATURE_VERSION, Transaction};

fn at(version: u32) -> Replica {
    let mut replica = Replica::new(warlock_store::new(4));
    replica.applier.request_feature_version(version);
    replica
}

fn text(reply: Vec<u8>) -> String {
    String::from_utf8(reply).unwrap()
}

/// The replies to a command: alone, in a transaction, under a guard, and in a script.
fn on_every_path(replica: &mut Replica, line: &str) -> [String; 4] {
    let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
    let mut transaction = Transaction::default();
    with_request(&words, |request| transaction.push(0, request));
    let token = text(replica.apply(&[b"LOCK.ACQUIRE", b"guard", b"me", b"PX", b"9000"]));
    let guard: [&[u8]; 3] = [b"LOCK.GUARD", b"guard", token[1..].trim().as_bytes()];
    let script: [&[u8]; 3] = [b"EVAL", b"return redis.pcall(unpack(ARGV))", b"0"];
    [
        replica.apply(&words),
        replica.apply_entry(Head::of(Kind::Transaction), &transaction.words().collect::<Vec<_>>()),
        replica.apply(&[&guard, &words[..]].concat()),
        replica.apply(&[&script, &words[..]].concat()),
    ]
    .map(text)
}

#[test]
fn a_missing_command_is_answered_like_one_that_never_existed() {
    for (line, name) in [("MSETEX 1 k v", "MSETEX"), ("SCRIPT SHOW 0", "SHOW")] {
        let unknown = on_every_path(&mut at(1), &line.replace(name, "ZZZ"));
        let expected = unknown.map(|reply| reply.replace("ZZZ", name));
        assert_eq!(on_every_path(&mut at(1), line), expected);
        for reply in on_every_path(&mut at(2), line) {
            assert!(!reply.contains("nknown"), "{line}: {reply}");
        }
    }
}

#[test]
fn help_lists_the_subcommands_of_the_version_in_force() {
    let lists_it = |version| text(at(version).apply(&[b"SCRIPT", b"HELP"])).contains("SHOW");
    assert_eq!([lists_it(1), lists_it(2)], [false, true]);
    let is_old = |version| text(at(version).apply(&[b"OBJECT", b"HELP"])).contains("always 0");
    assert_eq!([is_old(1), is_old(2)], [true, false]);
}

#[test]
fn a_missing_directive_changes_nothing() {
    let act = Act::of_node("a note", Vec::new()).encode();
    for (version, records) in [(1, 0), (2, 1)] {
        let mut replica = at(version);
        replica.apply_entry(Head::of(Kind::Directive), &Directive::Admin(&act).words());
        assert_eq!(replica.reader.security().audit(0, 10).len(), records);
    }
}

#[test]
fn a_missing_setting_is_neither_accepted_nor_stored() {
    let mut replica = at(1);
    let mut configure = |changes: &[u8]| {
        text(replica.apply_entry(Head::of(Kind::Directive), &Directive::Configure(changes).words()))
    };
    assert!(configure(b"maxmemory-samples\n7\n").starts_with("-ERR"));
    assert_eq!(configure(b"notify-keyspace-events\nEg\n"), "+OK\r\n");
    let snapshot = replica.applier.snapshot().collect::<Vec<_>>().concat();
    let has = |name: &str| snapshot.windows(name.len()).any(|it| it == name.as_bytes());
    assert!(has("notify-keyspace-events") && !has("maxmemory-samples"));
}

#[test]
fn an_upgraded_cluster_protects_values_of_any_size() {
    for (founded, expected) in [(1, "unlimited"), (FEATURE_VERSION, "256")] {
        let mut replica = Replica::new(warlock_store::new(4));
        for version in [founded, FEATURE_VERSION] {
            replica.applier.request_feature_version(version);
            replica.batch(|_| ());
        }
        let chunks: Vec<_> = replica.applier.snapshot().collect();
        replica.restore(&chunks).unwrap();
        assert_eq!(replica.reader.settings().get("maxmemory-lock-bytes"), expected);
    }
}

#[test]
fn the_version_is_part_of_the_state_and_never_falls() {
    let [mut old, mut new] = [1, FEATURE_VERSION].map(|version| {
        let mut replica = Replica::new(warlock_store::new(4));
        replica.applier.request_feature_version(version);
        replica.batch(|_| ());
        replica
    });
    assert_ne!(old.reader.digest(), new.reader.digest());
    old.restore(&new.applier.snapshot().collect::<Vec<_>>()).unwrap();
    assert_eq!(old.reader.feature_version(), FEATURE_VERSION);
    old.apply(&[b"FLUSHALL"]);
    new.apply(&[b"FLUSHALL"]);
    assert_eq!(old.reader.feature_version(), FEATURE_VERSION);
    assert_eq!(old.reader.digest(), new.reader.digest());
}

#[test]
fn every_difference_names_something_that_exists() {
    internals::check_differences();
}

#[test]
fn version_1_takes_a_newer_option_for_any_unknown_word() {
    const SYNTAX: &str = "ERR syntax error";
    const NO_ID: &str = "ERR Invalid stream ID";
    const NO_FIELDS: &str = "ERR Mandatory argument FIELDS";
    for (line, error) in [
        ("SET k v IFDEQ 0000000000000000", SYNTAX),
        ("DELEX k IFDNE 0000000000000000", SYNTAX),
        ("BITOP DIFF to k k", SYNTAX),
        ("BITOP ONE to k", SYNTAX),
        ("BITCOUNT k 0", SYNTAX),
        ("ZUNION 1 z AGGREGATE COUNT", SYNTAX),
        ("ZSCAN z 0 NOSCORES", SYNTAX),
        ("GEOSEARCH z BYPOLYGON 3 0 0 1 0 0 1", SYNTAX),
        ("HSETEX h NX FIELDS 1 f v", NO_FIELDS),
        ("HSETEX h EX 9 FNX FIELDS 1 f v", NO_FIELDS),
        ("HEXPIRE h 9 FIELDS 1 f NX", "ERR The `numfields` parameter"),
        ("XADD s ACKED * f v", NO_ID),
        ("XADD s MAXLEN ~ 9 NOMKSTREAM LIMIT 9 * f v", NO_ID),
        ("XTRIM s MAXLEN 9 DELREF", SYNTAX),
        ("XREAD STREAMS s +", NO_ID),
        ("XREADGROUP GROUP g c CLAIM 0 STREAMS s >", SYNTAX),
        ("MSETEX 1 k v", "nknown"),
    ] {
        let [old, new] = [1, FEATURE_VERSION].map(|version| {
            let mut replica = at(version);
            for line in ["SET k v", "ZADD z 1 m", "XGROUP CREATE s g 0 MKSTREAM"] {
                replica.apply(&line.split(' ').map(str::as_bytes).collect::<Vec<_>>());
            }
            on_every_path(&mut replica, line)
        });
        assert!(old.iter().all(|reply| reply.contains(error)), "{line}: {old:?}");
        assert!(!new.iter().any(|reply| reply.contains("ERR")), "{line}: {new:?}");
    }
}

#[test]
fn version_1_trims_by_hundreds_and_knows_no_released_entries() {
    let replies = |version| {
        let mut replica = at(version);
        let mut run = |line: &str| {
            let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
            text(replica.apply(&words))
        };
        (1..=150).for_each(|id| drop(run(&format!("XADD s {id} f {id:x>1000}"))));
        let trimmed = run("XTRIM s MAXLEN ~ 30");
        run("XGROUP CREATE s g 0");
        run("XCLAIM s g  0 150 FORCE TIME 0 RETRYCOUNT 9223372036854775807");
        let is_shown = run("XINFO CONSUMERS s g").starts_with("*1");
        run("XCLAIM s g c 0 150");
        (trimmed, is_shown, run("XPENDING s g - + 1").ends_with(":9223372036854775807\r\n"))
    };
    assert_eq!(replies(1), (":100\r\n".to_owned(), true, false));
    assert_eq!(replies(FEATURE_VERSION), (":120\r\n".to_owned(), false, true));
}

#[test]
fn version_2_refuses_the_newer_values_of_its_settings() {
    for setting in [
        "maxmemory-policy\nallkeys-lrm\n",
        "maxmemory-policy\nvolatile-lrm\n",
        "notify-keyspace-events\nEo\n",
        "notify-keyspace-events\nEc\n",
    ] {
        let words = Directive::Configure(setting.as_bytes()).words();
        let [old, new] = [2, FEATURE_VERSION]
            .map(|version| text(at(version).apply_entry(Head::of(Kind::Directive), &words)));
        assert!(old.starts_with('-') && !new.starts_with('-'), "{setting}: {old} {new}");
    }
}

#[test]
fn values_from_version_2_keep_their_count_until_they_are_replaced() {
    let run = |replica: &mut Replica, line: &str| {
        text(replica.apply(&Vec::from_iter(line.split(' ').map(str::as_bytes))))
    };
    let fill = |replica: &mut Replica| {
        run(replica, "DEL h z");
        run(replica, "HSETEX h EX 3600 FIELDS 1 f v");
        (0..100).for_each(|it| drop(run(replica, &format!("ZADD z {it} member:{it}"))));
    };
    let usage = |replica: &mut Replica| {
        ["h", "z"].map(|key| {
            run(replica, &format!("MEMORY USAGE {key}")).trim_matches([':', '\r', '\n']).to_owned()
        })
    };
    let rename_twice = |replica: &mut Replica| {
        assert_eq!(["RENAME h g", "RENAME g h"].map(|it| run(replica, it)), ["+OK\r\n"; 2]);
    };
    let mut replica = at(2);
    fill(&mut replica);
    assert_eq!(usage(&mut replica), ["337", "5059"]);

    replica.applier.request_feature_version(3);
    run(&mut replica, "HSETEX h KEEPTTL FIELDS 1 f w");
    run(&mut replica, "ZADD z 7.5 member:7");
    rename_twice(&mut replica);
    assert_eq!(usage(&mut replica), ["337", "5059"]);

    fill(&mut replica);
    rename_twice(&mut replica);
    assert_eq!(usage(&mut replica), ["84", "1836"]);
    let mut restored = Replica::new(warlock_store::new(4));
    restored.restore(&Vec::from_iter(replica.applier.snapshot())).unwrap();
    assert_eq!(restored.reader.used_bytes(), replica.reader.used_bytes());
}

#[test]
fn sets_and_streams_from_version_2_keep_their_form() {
    let run = |replica: &mut Replica, line: &str| {
        text(replica.apply(&Vec::from_iter(line.split(' ').map(str::as_bytes))))
    };
    let mut replicas = [(2, 2), (2, 3), (3, 3)].map(|(first, second)| {
        let mut replica = at(first);
        for it in 1_000_000..1_000_300 {
            run(&mut replica, &format!("SADD s {it}"));
            run(&mut replica, &format!("XADD x {it} field{} value", it % 20));
            if it == 1_000_200 {
                replica.applier.request_feature_version(second);
            }
        }
        let mut restored = Replica::new(warlock_store::new(4));
        restored.restore(&Vec::from_iter(replica.applier.snapshot())).unwrap();
        assert_eq!(restored.reader.used_bytes(), replica.reader.used_bytes());
        restored
    });
    for line in ["XDEL x 1000007", "SREM s 1000007", "XRANGE x 1000003 +", "SORT s"] {
        let [old, upgraded, new] = replicas.each_mut().map(|it| run(it, line));
        assert!(old == upgraded && old == new && !old.starts_with('-'), "{line}");
    }
    for line in ["MEMORY USAGE s", "MEMORY USAGE x"] {
        let bytes = |it| run(it, line)[1..].trim().parse::<u64>().unwrap();
        let [old, upgraded, new] = replicas.each_mut().map(bytes);
        assert!(old == upgraded && new < old * 2 / 3, "{line}: {old}, {upgraded}, {new}");
    }
}

#[test]
fn damaged_hyperloglogs_and_extra_words_get_the_replies_of_redis_from_version_3() {
    let mut replicas = [at(2), at(3)];
    for (line, starts) in [
        ("PFADD h a b c", [":1"; 2]),
        ("APPEND h hello", [":32"; 2]),
        ("PFCOUNT h", ["-WRONGTYPE", "-INVALIDOBJ"]),
        ("PFCOUNT h h", ["-WRONGTYPE", "-INVALIDOBJ"]),
        ("PFMERGE g h", ["-WRONGTYPE", "-INVALIDOBJ"]),
        ("SETRANGE h 8 \x07\0\0\0\0\0\0\0", [":32"; 2]),
        ("PFCOUNT h", ["-WRONGTYPE", ":7"]),
        ("XGROUP CREATE x g 0 MKSTREAM", ["+OK"; 2]),
        ("XPENDING x g - + 10 c one two", ["-ERR syntax", "*0"]),
        ("XPENDING x g - + 10 c one two three", ["-ERR syntax"; 2]),
        ("XPENDING x g IDLE x - + 10 c one", ["-ERR value", "-ERR syntax"]),
    ] {
        for (replica, start) in replicas.iter_mut().zip(starts) {
            let reply = text(replica.apply(&Vec::from_iter(line.split(' ').map(str::as_bytes))));
            assert!(reply.starts_with(start), "{line}: {reply}");
        }
    }
}
