//! `MIGRATE` between Warlock and other servers.

use std::net::{SocketAddr, TcpListener};

use warlock_support::needs;
use warlock_tests::{Client, Redis, text};

use super::{Server, cluster};

/// The reply to `MIGRATE` with these words behind the address. `-` stands for an empty one.
fn migrate(client: &mut Client, to: SocketAddr, rest: &str) -> String {
    let line = format!("MIGRATE {} {} {rest}", to.ip(), to.port());
    let words = line.split(' ').map(|word| if word == "-" { "" } else { word });
    text(&client.call(&Vec::from_iter(words)).unwrap())
}

fn there_and_back(kind: &str) {
    let cluster = cluster(kind);
    let (own, mut client) = (cluster.node(1).client, cluster.node(2).connect());
    // A backing Redis writes payloads that older servers refuse.
    let is_too_new = kind == "redis" && std::env::var_os("WARLOCK_SIDE_PROGRAM").is_some();
    for (number, server) in (1..).zip(Server::all()).filter(|_| !is_too_new) {
        let mut redis = Redis::of_program(&server.program, &cluster, number, &[]);
        let to = redis.address;
        client.ok(&["FLUSHALL"]);
        client.ok(&["SET", "a", "1", "EX", "1000"]);
        client.ok(&["RPUSH", "b", "x", "y"]);
        client.ok(&["XADD", "c", "1-1", "f", "v"]);
        redis.run("SELECT 3; SET b taken; CONFIG SET requirepass sesame");
        assert!(migrate(&mut client, to, "a 3 9000").contains("replied with error: NOAUTH"));
        assert!(migrate(&mut client, to, "a 3 9000 AUTH wrong").contains("WRONGPASS"));
        assert!(migrate(&mut client, to, "a 99 9000 AUTH sesame").contains("out of range"));
        assert_eq!(migrate(&mut client, to, "a 3 9000 COPY AUTH2 default sesame"), "OK");
        assert!(redis.client.text(&["TTL", "a"]).parse::<u64>().unwrap() <= 1000);
        let busy =
            "-ERR Target instance replied with error: BUSYKEY Target key name already exists.";
        assert_eq!(migrate(&mut client, to, "- 3 9000 AUTH sesame KEYS b c none"), busy);
        assert_eq!(
            [&["EXISTS", "a", "b"][..], &["EXISTS", "c"]].map(|it| client.text(it)),
            ["2", "0"]
        );
        assert_eq!(migrate(&mut client, to, "- 3 9000 REPLACE AUTH sesame KEYS a b c"), "OK");
        assert_eq!(migrate(&mut client, to, "a 3 9000"), "NOKEY");
        assert_eq!(migrate(&mut redis.client, own, "- 0 9000 KEYS a b c"), "OK");
        assert_eq!(client.text(&["LRANGE", "b", "0", "-1"]), "[x y]");
        assert_eq!(client.text(&["XRANGE", "c", "-", "+"]), "[[1-1 [f v]]]");
    }
    client.ok(&["SET", "k", "v"]);
    for node in [1, 2] {
        let own = cluster.node(node).client;
        assert!(migrate(&mut client, own, "k 0 9000").contains("BUSYKEY"));
        assert!(migrate(&mut client, own, "k 0 9000 REPLACE").contains("none was deleted"));
    }
    let silent = TcpListener::bind((own.ip(), 0)).unwrap();
    let address = silent.local_addr().unwrap();
    assert!(migrate(&mut client, address, "k 0 50").starts_with("-IOERR error or timeout reading"));
    drop(silent);
    assert!(
        migrate(&mut client, address, "k 0 50").starts_with("-IOERR error or timeout connecting")
    );
    assert_eq!(migrate(&mut client, own, "k 1 9000"), "OK");
    assert_eq!(client.text(&["GET", "k"]), "nil");
    client.ok(&["SELECT", "1"]);
    assert_eq!(client.text(&["GET", "k"]), "v");
    assert!(!cluster.node(2).log_text().contains("sesame"));
}

#[test]
fn keys_move_between_servers_and_none_is_lost() {
    needs!("redis-server");
    there_and_back("memory");
}

#[test]
fn keys_move_between_a_backing_redis_and_other_servers() {
    needs!("redis-server");
    there_and_back("redis");
}
