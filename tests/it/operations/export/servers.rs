//! An export into a running server.

use warlock_support::needs;
use warlock_tests::{Cluster, Redis, done, operate, refused};

use super::{Server, contents, fill};

const OF_VALKEY: &str = "#!lua name=valkey\n\
    server.register_function('put', function(keys) return server.call('INCR', keys[1]) end)";

#[test]
fn a_running_server_gets_all_data_and_loses_none_of_its_own() {
    needs!("redis-server");
    let cluster = Cluster::start();
    let (node, mut client) = (cluster.node(2), cluster.node(1).connect());
    let own = cluster.node(3).client.to_string();
    assert!(refused(node, &["export", &own, "--overwrite"]).contains("cluster that is exported"));
    for (number, server) in (1..).zip(Server::all()) {
        let mut redis = Redis::of_program(&server.program, &cluster, number, &[]);
        fill(&mut redis);
        let expected = contents(&mut redis.client);
        client.ok(&["FLUSHALL"]);
        client.ok(&["FUNCTION", "FLUSH"]);
        done(node, &["import", &redis.url]);
        redis.run("FLUSHALL; FUNCTION FLUSH; SELECT 15; SET far own; SELECT 0");
        let refusal = refused(node, &["export", &redis.url]);
        assert!(refusal.contains("\"far\" of database 15"), "{refusal}");
        assert_eq!(redis.client.text(&["DBSIZE"]), "0");
        redis.run("CONFIG SET requirepass sesame");
        let denied =
            format!("{:?}", operate(node, &["export", &redis.url.replace("//", "//:wr0ng@")]));
        assert!(denied.contains("cannot-connect") && !denied.contains("wr0ng"), "{denied}");
        let url = redis.url.replace("//", "//:sesame@");
        assert!(!done(node, &["export", &url, "--overwrite"]).contains("sesame"));
        assert_eq!(contents(&mut redis.client), expected, "{}", server.dialect);

        client.ok(&["FUNCTION", "LOAD", OF_VALKEY]);
        done(node, &["export", &url, "--overwrite"]);
        assert_eq!(redis.client.text(&["FCALL", "put", "1", "new"]), "1");
        redis.run("CONFIG SET maxmemory 1");
        let full = operate(node, &["export", &url, "--overwrite"]);
        assert!(full.status.code() == Some(4) && format!("{full:?}").contains("OOM"), "{full:?}");
        redis.run(&format!("REPLICAOF {} 1", redis.address.ip()));
        assert!(refused(node, &["export", &url]).contains("is not a master"));
    }
}
