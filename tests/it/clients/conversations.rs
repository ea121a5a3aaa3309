//! Several clients that wait and listen, with a cluster and with a real Redis: both say the same.
//!
//! A line is `a COMMAND` (send it, read a reply), `a& COMMAND` (send it, wait until it is parked),
//! `a> COMMAND` (send it) or `a<` (read one more). `@a` is the id of that client. In the cluster
//! `a`, `b` and `c` are on three nodes, and `x` is on that of `a`.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use warlock_resp::Value;
use warlock_support::needs;
use warlock_support::redis::oracle;
use warlock_tests::{Client, Cluster, Redis, eventually, text};

const POPS: &str = "
    a& BLPOP q other 0; b& BRPOP q 0; c RPUSH q 1 2 3; a<; b<; a BLPOP none q 0
    a BLPOP q 0.01; a BLMOVE q t LEFT LEFT 0.01; a BZPOPMIN z 0.01; a BLMPOP 0.01 1 q LEFT
    a& BLMOVE q t RIGHT LEFT 0; b& BRPOPLPUSH t u 0; c LPUSH q e; a<; b<; c LRANGE u 0 -1
    c SET text v; a& BRPOPLPUSH q text 0; b& BLPOP q 0; c LPUSH q e; a<; b<; a BLPOP text 0
    a& BLMPOP 0 2 p q RIGHT COUNT 2; c RPUSH q 1 2 3; a<; c DEL q
    a& BZPOPMAX z 0; b& BZMPOP 0 1 z MIN COUNT 5; c ZADD z 1 m 2 n 3.5 o; a<; b<
    a& BLPOP q 0; c MULTI; c RPUSH q 1; c DEL q; c EXEC; c SET q v; c DEL q; c RPUSH q 2; a<
    a SELECT 1; a& BLPOP q 0; c RPUSH q 3; c MOVE q 1; a<; a SELECT 0
    a& BLPOP q 0; x CLIENT UNBLOCK @a; a<; a& BLPOP q 0; x CLIENT UNBLOCK @a ERROR; a<
    x CLIENT UNBLOCK @a; x CLIENT UNBLOCK 0; x CLIENT UNBLOCK x; x CLIENT UNBLOCK @a NOW";

const STREAMS: &str = "
    c XADD s 1-1 f v; a& XREAD BLOCK 0 STREAMS s t $ 0; b& XREAD BLOCK 0 STREAMS t $
    c XADD t 2-1 g w; a<; b<; a XREAD BLOCK 10 STREAMS s $; a XREAD BLOCK 0 STREAMS s 0
    c XGROUP CREATE s g $; a& XREADGROUP GROUP g a BLOCK 0 STREAMS s >
    b& XREADGROUP GROUP g b BLOCK 0 NOACK STREAMS s >; c XADD s 3-1 f v; a<; c XADD s 4-1 f v; b<
    c XPENDING s g; b XREADGROUP GROUP g b BLOCK 0 STREAMS s 0";

const MESSAGES: &str = "
    a SUBSCRIBE one two; a<; b PSUBSCRIBE t* *o; b<; a SUBSCRIBE one; c PUBLISH one 1; a<
    b PUNSUBSCRIBE *o; c PUBLISH two 2; a<; b<; a PING; a PING hello; c PUBSUB NUMSUB one none
    c PUBSUB NUMPAT; c PUBSUB CHANNELS o*; b SSUBSCRIBE one; c SPUBLISH one 3; b<
    c PUBSUB SHARDCHANNELS; c PUBSUB SHARDNUMSUB one; b SUNSUBSCRIBE; b UNSUBSCRIBE; a GET k
    c MULTI; c PUBLISH one 4; c PUBLISH one 5; c EXEC; a<; a<; a UNSUBSCRIBE one none; a<
    a UNSUBSCRIBE; a GET k; b RESET; b GET k; b PUBLISH two 6
    c CONFIG SET notify-keyspace-events KEA; b CONFIG GET notify-keyspace-events
    a PSUBSCRIBE __key*; c SET k v PX 20; a<; a<; a<; a<; a<; a<
    c CONFIG SET notify-keyspace-events Elx; b& BLPOP q 0; c RPUSH q 1; b<; a<; a<
    c CONFIG GET notify-keyspace-events
    x> CLIENT REPLY OFF; x SUBSCRIBE quiet; c PUBLISH quiet 7; x<";

const TRACKING: &str = "
    a HELLO 3; a CLIENT TRACKINGINFO; a CLIENT TRACKING ON; a MGET k l; c SET k 1; a<; c SET k 2
    c SET l 1; a<; a GET k; c FLUSHALL; a<; a CLIENT TRACKING ON BCAST
    a CLIENT TRACKING ON NOLOOP; a GET k; a SET k 3; a GET k; c DEL k; a<; a CLIENT TRACKING OFF
    a CLIENT TRACKING ON OPTIN; a GET k; a CLIENT CACHING NO; a CLIENT CACHING YES; a MULTI
    a GET l; a GET m; a EXEC; c MSET k 1 m 1; a<; a CLIENT TRACKING ON OPTOUT; a CLIENT TRACKINGINFO
    a CLIENT TRACKING OFF; a CLIENT TRACKING ON OPTOUT; a CLIENT CACHING NO; a GET k; a GET n
    c MSET k 2 n 2; a<; a CLIENT TRACKING OFF; a CLIENT TRACKING ON PREFIX a; a CLIENT CACHING YES
    a CLIENT TRACKING ON BCAST PREFIX u PREFIX v; a CLIENT TRACKING ON BCAST PREFIX us; c SET k 4
    c MSET v 1 u2 1 u1 1 u2 2; a<; a<
    c SET user 1; a<; a CLIENT TRACKINGINFO; a CLIENT TRACKING OFF; a CLIENT GETREDIR
    x SUBSCRIBE __redis__:invalidate; a CLIENT TRACKING ON REDIRECT @x; a GET k; c DEL k; x<
    a CLIENT TRACKING ON REDIRECT 99999; a GET k; c FLUSHDB; x<; a GET k; a PING";

const OWN_CHANGES: &str = "
    a HELLO 3; a CLIENT TRACKING ON NOLOOP; a MULTI; a SET k 1; a GET k; a EXEC; c SET k 2; a<
    a MULTI; a SET l 1 PX 20; a GET l; a EXEC; a<; a GET l
    a GET t; a& BLMOVE q t LEFT LEFT 0; c RPUSH q e; a<; a PING";

#[test]
fn clients_that_wait_and_listen_are_told_what_redis_tells() {
    needs!(oracle());
    let cluster = Cluster::builder().steady().set("client.workers", "2").start();
    let redis = Redis::oracle(&cluster, &[]);
    let nodes = [1, 2, 3].map(|id| cluster.node(id).client);
    for script in [POPS, STREAMS, MESSAGES, TRACKING, OWN_CHANGES] {
        for protocol in ["2", "3"] {
            let own = converse(nodes, protocol, script);
            let expected = converse([redis.address; 3], protocol, script);
            for (own, expected) in own.iter().zip(&expected) {
                assert_eq!(own, expected, "RESP{protocol}");
            }
        }
    }
}

/// Redis also tells of the change that ends the wait, before the reply.
#[test]
fn a_key_that_was_waited_for_is_tracked_from_the_reply_on() {
    let cluster = Cluster::steady();
    let script = "a CLIENT TRACKING ON; a& XREAD BLOCK 0 STREAMS s $; c XADD s 1 f v; a<
                  c DEL s; a<";
    let replies = converse([1, 2, 3].map(|id| cluster.node(id).client), "3", script);
    assert_eq!(text(&replies.last().unwrap().1), "[invalidate [s]]");
}

/// Each line of the script that has a reply, with that.
fn converse(nodes: [SocketAddr; 3], protocol: &str, script: &str) -> Vec<(String, Value)> {
    let mut clients = BTreeMap::new();
    for (name, node) in [("a", 0), ("x", 0), ("b", 1), ("c", 2), ("judge", 0)] {
        let mut client = Client::connect(nodes[node]).expect("it runs");
        client.ok(&["HELLO", protocol]);
        clients.insert(name, (client.text(&["CLIENT", "ID"]), client, nodes[node]));
    }
    let ids: Vec<_> = clients.iter().map(|(name, it)| (format!("@{name}"), it.0.clone())).collect();
    let (_, judge, _) = clients.get_mut("judge").expect("it is there");
    judge.ok(&["FLUSHALL"]);
    judge.ok(&["CONFIG", "SET", "notify-keyspace-events", ""]);
    eventually("the subscribers of the last script are gone", || {
        let left = judge.text(&["PUBSUB", "CHANNELS"]) + &judge.text(&["PUBSUB", "NUMPAT"]);
        if left == "[]0" { Ok(()) } else { Err(left) }
    });
    let mut replies = Vec::new();
    for line in script.split([';', '\n']).map(str::trim).filter(|line| !line.is_empty()) {
        let id_or = |word| ids.iter().find(|(name, _)| name == word).map_or(word, |it| &it.1[..]);
        let words: Vec<&str> = line.split(' ').map(id_or).collect();
        let (id, client, node) = clients.get_mut(&line[..1]).expect("a client");
        if words.len() > 1 {
            client.send(&words[1..]).expect("it is open");
        }
        if words[0].ends_with('&') {
            await_parked(*node, id);
        }
        if words[0].ends_with(['&', '>']) {
            continue;
        }
        let last = replies.last();
        let lost = |error| panic!("{line} at {node}, after {last:?}: {error}");
        let reply = client.receive().unwrap_or_else(lost);
        replies.extend((!line.contains("HELLO")).then(|| (line.to_owned(), reply)));
    }
    replies
}

/// Waits until the client with this id is parked.
pub(crate) fn await_parked(node: SocketAddr, id: &str) {
    let mut client = Client::connect(node).expect("it runs");
    eventually("the client is parked", || {
        let line = client.text(&["CLIENT", "LIST", "ID", id]);
        if line.contains(" flags=b") { Ok(()) } else { Err(line) }
    });
}
