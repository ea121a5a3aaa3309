//! Who may use which keys and leases (E2, A5, A6).

use warlock_store::access::{Act, Basis, Bearer, Change, PassChange, Term, UsersChange};
use warlock_store::{Directive, Lessee};

use super::{counts, txn};
use crate::trio::{NOTHING, Trio, Who};

const APP: Who = 21;
const OTHER: Who = 31;

fn with_users(other: &str) -> Trio {
    let mut trio = Trio::new();
    trio.set_user("app on nopass ~/app/* %R~/read/* %W~/write/* +@etcd");
    trio.set_user(&format!("other on nopass {other}"));
    trio.log_in(APP, "app");
    trio.log_in(OTHER, "other");
    trio
}

#[test]
fn one_pattern_must_cover_each_range_of_both_branches() {
    let mut trio = with_users("~* +@read +@write +@fast +@slow +@keyspace +@lock");
    for line in [
        "TXN DEL /app/m TO /app0 PREV",
        "TXN_RO GET /read/a",
        "TXN PUT /write/a v",
        "CHANGES 1 KEY /read/ TO /read0",
    ] {
        assert!(trio.ask(APP, &format!("ETCD.{line}")).starts_with('['), "{line}");
        assert_eq!(trio.ask(OTHER, &format!("ETCD.{line}")), "-NOPERM", "{line}");
    }
    for line in [
        "TXN_RO GET /app/ TO /app00",
        "TXN_RO GET /app/ TO \0",
        "TXN DEL /read/a",
        "TXN PUT /write/a v PREV",
        "TXN IF VALUE /write/a = v THEN ELSE END",
        "TXN IF THEN ELSE IF THEN PUT /secret v ELSE END END",
        "CHANGES 1 KEY /write/a",
        "COMPACT 2",
        "IMPORT BEGIN 1 1",
    ] {
        assert_eq!(trio.ask(APP, &format!("ETCD.{line}")), "-NOPERM", "{line}");
    }
    txn(&mut trio, "PUT /app/a v");
    assert_eq!(trio.ask(APP, "ETCD.CHANGES 1"), "[[[/app/a v 3 3 1 0] nil] 3 3 0 2]");
}

#[test]
fn a_lease_needs_its_owner_or_else_the_right_to_its_keys() {
    let mut trio = with_users("~/other/* +@all");
    trio.ask(11, "ETCD.LEASE GRANT 1 60");
    let session = trio.ask(11, "SESSION.LIST").replace(['[', ']'], "");
    trio.ask(APP, "ETCD.LEASE GRANT 2 60");
    for lease in 1..=2 {
        trio.ask(APP, &format!("ETCD.TXN PUT /app/{lease} v LEASE {lease}"));
        for line in
            ["LEASE RENEW #", "LEASE REVOKE #", "TXN PUT /other/a v LEASE #", "LEASE_RO TTL # KEYS"]
        {
            let line = format!("ETCD.{}", line.replace('#', &lease.to_string()));
            assert_eq!(trio.ask(OTHER, &line), "-NOPERM", "{line}");
        }
    }
    assert_eq!(trio.ask(OTHER, &format!("SESSION.CLOSE {session}")), "-NOPERM");
    let impostor = r"EVAL return(redis.call('SESSION.OPEN',1,'NAME','etcd\32lease\0322')) 0";
    assert!(trio.ask(OTHER, impostor).parse::<u64>().is_ok());
    trio.pass(1000);
    assert_eq!(counts(&trio).keys, 2, "a name makes no session a lease");
    assert_eq!([APP, OTHER].map(|who| trio.ask(who, "ETCD.LEASE_RO LIST")), ["[[2] 3]", "[[] 3]"]);
    for (rules, reply) in [("allkeys -lock.force", "-NOPERM"), ("+lock.force", "[2 0 4]")] {
        trio.set_user(&format!("other {rules}"));
        assert_eq!(trio.ask(OTHER, "ETCD.LEASE REVOKE 2"), reply);
    }
}

#[test]
fn the_subscription_lasts_as_long_as_the_category() {
    let mut trio = with_users("+@all");
    trio.ask(APP, "ETCD.SUBSCRIBE");
    trio.set_user("other off");
    assert_eq!(trio.told(), NOTHING);
    trio.set_user("app -@etcd");
    assert_eq!(trio.told(), ["21 dismissed"]);
}

#[test]
fn feature_version_2_refuses_the_category_as_its_release_does() {
    let mut trio = Trio::new();
    trio.replicas.iter_mut().for_each(|it| it.applier.request_feature_version(2));
    for rule in ["+@etcd", "-@ETCD", "(~a +@etcd)", "(+@etcd ~a)"] {
        let change =
            Change::Users(UsersChange::Set { name: "app".into(), rules: vec![rule.into()] });
        assert_eq!(
            trio.direct(10, Directive::Admin(&Act::of_node("", vec![change]).encode())),
            "-ERR"
        );
    }
    assert_eq!(txn(&mut trio, "PUT a v"), "-ERR");
}

#[test]
fn the_categories_read_and_write_take_away_what_only_all_has_given() {
    let reads = ["TXN_RO GET a", "TXN GET a", "CHANGES 1", "LEASE_RO LIST"];
    let writes = ["TXN PUT a v", "TXN DEL a", "LEASE GRANT 0 9", "COMPACT 1", "IMPORT END 1"];
    let both = ["TXN DEL a PREV", "TXN IF VALUE a = v THEN ELSE PUT a v END"];
    for (version, rules, may) in [
        (4, "+@all -@write", [true, false, false]),
        (4, "+@all -@read", [false, true, false]),
        (4, "+@all -@read (~* +@all -@write)", [true, true, false]),
        (4, "+@all -@write (~b +@etcd -etcd.lease)", [true, false, false]),
        (4, "+@all -@read +@read -@dangerous", [true; 3]),
        (4, "+@all +@etcd -@read -@write", [true; 3]),
        (3, "+@all -@read -@write", [true; 3]),
    ] {
        let mut trio = Trio::new();
        trio.replicas.iter_mut().for_each(|it| it.applier.request_feature_version(version));
        trio.set_user(&format!("app on nopass ~* {rules}"));
        trio.log_in(APP, "app");
        for (lines, may) in [&reads[..], &writes, &both].into_iter().zip(may) {
            for line in lines {
                let reply = trio.ask(APP, &format!("ETCD.{line}"));
                assert_eq!(reply != "-NOPERM", may, "{rules}: {line}");
            }
        }
    }
    let mut trio = with_users("~* +@all -@read (~b +@etcd)");
    txn(&mut trio, "IF THEN PUT a v PUT b v ELSE END");
    assert_eq!(trio.ask(OTHER, "ETCD.CHANGES 1"), "[[[b v 2 2 1 0] nil] 2 2 0 2]");
}

#[test]
fn a_lease_keeps_the_address_of_its_grant() {
    let (mut trio, longest) = (with_users("+@all"), "a".repeat(64));
    assert_eq!(trio.ask(APP, &format!("ETCD.LEASE GRANT 1 60 FROM {longest}a")), "-ERR");
    trio.ask(APP, &format!("ETCD.LEASE GRANT 1 60 FROM {longest}"));
    trio.ask(APP, "ETCD.LEASE GRANT 2 60");
    trio.restore();
    for replica in &trio.replicas {
        let found = [(1, &*longest), (1, "a"), (2, ""), (3, "a")]
            .map(|(id, address)| replica.reader.etcd().lessee(id, address.as_bytes()).unwrap());
        let owner = Lessee::User(trio.user(APP));
        assert_eq!(found, [owner, Lessee::Other, Lessee::Other, Lessee::Nobody]);
    }
}

#[test]
fn each_address_of_a_login_may_renew_the_leases_of_its_user_after_the_token_has_ended() {
    let (mut trio, key, ttl_ms) = (with_users("+@all"), [1; 32], 1000);
    trio.ask(APP, "ETCD.LEASE GRANT 1 60 FROM grant");
    trio.ask(OTHER, "ETCD.LEASE GRANT 2 60 FROM foreign");
    let user = trio.user(APP);
    let bearer = Bearer { user, times_off: 0, basis: Basis::Nothing, token: Some(key) };
    for (address, change) in [
        ("login", PassChange::IssueExtensible { key, bearer, ttl_ms }),
        ("use", PassChange::Extend { key, ttl_ms }),
        ("logout", PassChange::End(key)),
        ("late", PassChange::Extend { key, ttl_ms }),
    ] {
        let act = Act { address: address.into(), ..Act::of_node("", vec![Change::Pass(change)]) };
        trio.direct(10, Directive::Admin(&act.encode()));
    }
    trio.restore();
    for replica in &trio.replicas {
        let may_renew =
            |it: &&str| replica.reader.etcd().lessee(1, it.as_bytes()) == Some(Lessee::User(user));
        let all = ["grant", "login", "use", "logout", "late", "foreign"];
        assert_eq!(Vec::from_iter(all.into_iter().filter(may_renew)), all[..3]);
        assert_eq!(replica.reader.etcd().lessee(2, b"login"), Some(Lessee::Other));
    }
}

#[test]
fn a_lease_without_a_user_is_renewed_for_a_user_at_the_address_who_may_write_its_keys() {
    let (mut trio, ttl_ms) = (with_users("~/other/* +@etcd"), 1000);
    for (id, key) in [(1, "/app/a"), (2, "/other/a"), (3, "/neither/a")] {
        trio.ask(11, &format!("ETCD.LEASE GRANT {id} 60"));
        txn(&mut trio, &format!("PUT {key} v LEASE {id}"));
    }
    let [app, other] = [APP, OTHER].map(|who| trio.user(who));
    for (key, user) in [([1; 32], app), ([2; 32], other)] {
        let bearer = Bearer { user, times_off: 0, basis: Basis::Nothing, token: Some(key) };
        let login = Change::Pass(PassChange::IssueExtensible { key, bearer, ttl_ms });
        let act = Act { address: "proxy".into(), ..Act::of_node("", vec![login]) };
        trio.direct(10, Directive::Admin(&act.encode()));
    }
    trio.restore();
    for replica in &trio.replicas {
        let found = [(1, "proxy"), (2, "proxy"), (3, "proxy"), (1, "elsewhere")]
            .map(|(id, address)| replica.reader.etcd().lessee(id, address.as_bytes()).unwrap());
        assert_eq!(found, [Lessee::User(app), Lessee::User(other), Lessee::Other, Lessee::Other]);
    }
}

#[test]
fn an_extension_outlasts_a_snapshot_and_revives_no_token() {
    let (mut trio, key, ttl_ms) = (with_users("+@all"), [1; 32], 1000);
    let bearer =
        Bearer { user: trio.user(APP), times_off: 0, basis: Basis::Nothing, token: Some(key) };
    let extension = PassChange::Extend { key, ttl_ms };
    for (change, term) in [
        (PassChange::IssueExtensible { key, bearer, ttl_ms }, Some(Term::Fresh)),
        (extension, Some(Term::Extended)),
        (extension, Some(Term::Extended)),
        (PassChange::End(key), None),
        (extension, None),
    ] {
        trio.pass(900);
        trio.change(Change::Pass(change));
        trio.restore();
        for replica in &trio.replicas {
            let found = replica.reader.security().pass(&key).map(|it| (it.term, it.expires_us));
            assert_eq!(found, term.map(|term| (term, trio.now_us() + 1_000_000)));
        }
    }
}

#[test]
fn a_user_sees_the_locks_whose_keys_it_may_read() {
    let mut trio = with_users("~* +@all");
    trio.ask(11, "ETCD.LEASE GRANT 10 60");
    trio.ask(11, "ETCD.LEASE GRANT 11 30");
    for (key, lease) in [("/app/job/b", 11), ("/app/job/a", 10), ("/app/b", 10), ("/x/a", 10)] {
        txn(&mut trio, &format!("PUT {key} v LEASE {lease}"));
    }
    let job = "[[/app/job [[000000000000000b 2 30000] [000000000000000a 3 60000]]]]";
    assert_eq!(trio.ask(APP, "ETCD.LEASE_RO LOCKS *"), job);
    assert_eq!(trio.ask(OTHER, "ETCD.LEASE_RO LOCKS * COUNT 1"), job);
    assert_eq!(trio.ask(OTHER, "ETCD.LEASE_RO LOCKS /?"), "[[/x [[000000000000000a 5 60000]]]]");
}
