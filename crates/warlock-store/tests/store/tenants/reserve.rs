//! Locks are taken and renewed although the memory is full (T2, T3).

use warlock_store::{Directive, Scarcity};

use super::{
    BILLING, REPORTS, assert_no_room, assert_taken, flood, shared, shared_at, text, upgrade,
};
use crate::trio::Trio;

const MEMORY_MAX: u64 = 2_500_000;

const LOCKS: &[&str] = &[
    "LOCK.ACQUIRE native web PX 30000",
    "SESSION.OPEN 30000",
    "ETCD.LEASE GRANT 0 30",
    "ETCD.TXN IF CREATE leader = 0 THEN PUT leader pg1 ELSE END",
    "SET key token NX PX 30000",
    "EVAL return(redis.call('set',KEYS[1],ARGV[1],'NX','PX',30000)) 1 scripted token",
];

fn declare(trio: &mut Trio, scarcity: Option<Scarcity>) {
    let limit = MEMORY_MAX.to_le_bytes().into_iter().chain(scarcity.map(|it| it as u8));
    trio.direct(10, Directive::Limit(&Vec::from_iter(limit)));
}

fn filled(mut trio: Trio, scarcity: Option<Scarcity>) -> Trio {
    declare(&mut trio, None);
    assert_taken(&mut trio, REPORTS, &[&format!("SETRANGE jobs {MEMORY_MAX} x")]);
    declare(&mut trio, scarcity);
    trio
}

fn full() -> Trio {
    filled(shared(), Some(Scarcity::Memory))
}

#[test]
fn a_full_node_refuses_data_and_admits_locks() {
    let mut trio = full();
    let data = [
        "RPUSH queue job",
        "SET page small EX 10",
        "SETNX flag small",
        "EVAL return(redis.call('set',KEYS[1],1)) 1 key",
        &format!("SET large {} NX PX 1000", text(257)),
        &format!("ETCD.TXN PUT large {}", text(16 * 1024 + 1)),
    ];
    assert_no_room(&mut trio, BILLING, &data);
    assert_taken(&mut trio, BILLING, &[&format!("ETCD.TXN PUT large {}", text(16 * 1024))]);
    assert_taken(&mut trio, BILLING, LOCKS);
}

#[test]
fn the_first_command_that_finds_the_limit_passed_is_refused() {
    for policy in ["noeviction", "volatile-lru", "volatile-ttl"] {
        let mut trio = shared();
        trio.direct(10, Directive::Configure(format!("maxmemory-policy\n{policy}\n").as_bytes()));
        declare(&mut trio, None);
        let taken = flood(&mut trio, REPORTS, "SETRANGE page@ 100000 x", "-OOM");
        let excess = trio.replicas[0].reader.used_bytes() - MEMORY_MAX;
        assert!(excess < MEMORY_MAX / (taken as u64 - 1), "{policy}: {excess}");
        let script = format!("EVAL redis.call('set','n',ARGV[1]) 0 {}", text(1000));
        assert_no_room(&mut trio, REPORTS, &[&script]);
        assert_eq!(trio.transact(REPORTS, &["SET a 1"]), "-OOM");
        assert_taken(&mut trio, REPORTS, &["DEL page0000"]);

        let far = ["SETRANGE a 1500000 x", "SET b 1"];
        assert_eq!(trio.transact(REPORTS, &far), "-OOM", "{policy}");
        assert_eq!(trio.transact(REPORTS, &["SETRANGE a 200000 x", "SET b 1"]), "[200001 OK]");
    }
    assert_taken(&mut filled(shared_at(5), None), REPORTS, &["SET until upgraded"]);
}

#[test]
fn locks_pass_before_the_shortage_is_in_the_log_and_while_its_record_is_outdated() {
    assert_taken(&mut filled(shared(), None), BILLING, LOCKS);
    let mut drained = shared();
    declare(&mut drained, Some(Scarcity::Memory));
    assert_taken(&mut drained, BILLING, LOCKS);
}

#[test]
fn writes_that_may_exceed_the_limit_do_not_use_the_reserve() {
    let mut trio = full();
    let script = "EVAL redis.call('del','a');redis.call('setrange',KEYS[1],35e6,'x') 1 more@";
    assert_eq!(flood(&mut trio, REPORTS, script, "-OOM"), 2);
    assert_taken(&mut trio, BILLING, LOCKS);
    assert_taken(&mut trio, BILLING, &["SCRIPT LOAD return(1)", "SUBSCRIBE grants"]);
}

#[test]
fn a_leak_of_one_kind_leaves_room_for_the_kinds_above_it_and_for_other_users() {
    let name = text(1000);
    let leaks = [
        (format!("SET {}@ token NX PX 30000", text(10_000)), &LOCKS[..4]),
        (format!("ETCD.TXN PUT key@ {}", text(16_000)), &LOCKS[..3]),
        (format!("LOCK.ACQUIRE {name}@ web PX 30000 ALSO a{name}@ b{name}@"), LOCKS),
    ];
    for (leak, others) in leaks {
        let mut trio = full();
        let before = trio.replicas[0].reader.used_bytes();
        flood(&mut trio, REPORTS, &leak, "-OOM");
        let taken = trio.replicas[0].reader.used_bytes() - before;
        assert!((750_000..1_100_000).contains(&taken), "{leak:.20}: {taken}");
        trio.restore();
        assert_no_room(&mut trio, REPORTS, &[&leak]);
        assert_taken(&mut trio, BILLING, others);
    }
}

#[test]
fn tries_that_get_nil_take_nothing_from_the_reserve() {
    let leak = format!("LOCK.ACQUIRE {}@ web PX 30000", text(1000));
    let [after_few, after_many] = [1, 300].map(|tries| {
        let mut trio = full();
        assert_taken(&mut trio, BILLING, &LOCKS[..1]);
        for number in 0..tries {
            assert_eq!(trio.ask(BILLING, &format!("LOCK.ACQUIRE native w{number} PX 9000")), "nil");
            trio.ask(BILLING, &format!("LOCK.ACQUIRE native b{number} PX 9000 BLOCK 1"));
            trio.pass(2);
            assert_eq!(trio.told(), [format!("{BILLING} nil")]);
        }
        trio.restore();
        let taken = flood(&mut trio, BILLING, &leak, "-OOM");
        assert_eq!(trio.ask(BILLING, "LOCK.ACQUIRE native late PX 9000"), "nil");
        taken
    });
    assert!(after_few > 100 && after_many == after_few, "{after_few} and {after_many}");
}

#[test]
fn locks_that_end_refill_the_reserve() {
    let mut trio = full();
    let line = format!("SET {}@ token NX PX 30000", text(50_000));
    let taken = flood(&mut trio, BILLING, &line, "-OOM");
    trio.pass(31_000);
    assert_eq!(flood(&mut trio, BILLING, &line, "-OOM"), taken);
}

#[test]
fn renewals_pass_when_the_reserve_is_closed() {
    let mut trio = shared();
    let large = format!("ETCD.TXN PUT state {}", text(700_000));
    let keys = ["SET lock token NX PX 9000", "SET page token PX 9000", "SETNX flag token"];
    assert_taken(&mut trio, BILLING, &keys);
    assert_taken(&mut trio, BILLING, &[&large, &large.replace("state", "other")]);
    let mut trio = filled(trio, Some(Scarcity::Memory));
    flood(&mut trio, REPORTS, &format!("SET {}@ token NX PX 30000", text(50_000)), "-OOM");
    let growing = [
        "SET lock longer PX 9000",
        "SET lock token",
        "SET page token PX 9000",
        "SET flag token PX 9000",
        "ETCD.TXN PUT new 1",
        &format!("{large}x"),
    ];
    assert_no_room(&mut trio, BILLING, &growing);
    let renewals = [
        "SET lock token XX PX 9000",
        "SETEX lock 9 other",
        "EVAL return(redis.call('set',KEYS[1],ARGV[1],'PX',9000)) 1 lock token",
        &large,
    ];
    assert_taken(&mut trio, BILLING, &renewals);
    assert_eq!(trio.transact(BILLING, &["PSETEX lock 9000 token"]), "[OK]");
}

#[test]
fn a_full_cluster_gets_its_reserve_with_the_upgrade() {
    let old_rule = "maxmemory-policy\nvolatile-ttl\nmaxmemory-lock-bytes\nunlimited\n";
    for settings in ["maxmemory-policy\nnoeviction\n", old_rule] {
        let mut trio = shared_at(3);
        assert_eq!(trio.direct(10, Directive::Configure(settings.as_bytes())), "OK");
        let mut trio = filled(trio, Some(Scarcity::DiskOrMemory));
        assert_no_room(&mut trio, BILLING, &LOCKS[..1]);
        upgrade(&mut trio, 4);
        assert_taken(&mut trio, BILLING, LOCKS);
    }
}
