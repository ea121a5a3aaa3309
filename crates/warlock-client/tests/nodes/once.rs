//! Exactly-once calls: which session and serial each attempt has.

use std::collections::BTreeSet;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

use tokio::task::{JoinSet, yield_now};
use tokio::time::timeout;
use warlock_client::limits::ONCE_CALLS_MAX;
use warlock_client::{Client, Command, Error};

use crate::node::{Act, Node, PATIENCE, client, reply};

const LOST: &str = "-UNKNOWN lost the master\r\n";
const ENDED: &str = "-UNKNOWN repeating cannot tell: the session is over, or never was\r\n";

/// A node that numbers its sessions, and answers the attempts at `INCR` with `acts`, and then 7.
async fn node(acts: Vec<Act>) -> Node {
    let (sessions, acts) = (AtomicU64::new(1), Mutex::new(acts.into_iter()));
    let node = Node::start(move |arguments| match arguments[0].as_slice() {
        b"SESSION.OPEN" => reply(&format!(":{}\r\n", sessions.fetch_add(1, Ordering::Relaxed))),
        _ if arguments.contains(&b"INCR".to_vec()) => {
            acts.lock().unwrap().next().unwrap_or_else(|| reply(":7\r\n"))
        }
        _ => reply("+OK\r\n"),
    });
    node.await
}

async fn count(client: &Client) -> Result<u64, Error> {
    client.query_once(&Command::new("INCR").arg("n")).await
}

/// The session and the serial of each attempt.
fn attempts(node: &Node) -> Vec<String> {
    let call =
        |it: &String| Some(it.strip_prefix("SESSION.ONCE ")?.strip_suffix(" INCR n")?.into());
    node.requests().iter().filter_map(call).collect()
}

async fn await_request(node: &Node, request: &str) {
    let waiting = async {
        while node.count(request) == 0 {
            yield_now().await;
        }
    };
    timeout(PATIENCE, waiting).await.unwrap();
}

#[tokio::test]
async fn a_call_is_repeated_under_its_serial_until_its_outcome_is_known() {
    let node = node(vec![Act::Close, reply(LOST), reply("-CLUSTERDOWN no\r\n")]).await;
    let client = client(&[&node]);
    assert_eq!((count(&client).await, count(&client).await), (Ok(7), Ok(7)));
    assert_eq!(attempts(&node), ["1 2", "1 2", "1 2", "1 2", "1 3"]);
}

#[tokio::test]
async fn a_cancelled_call_closes_its_session() {
    let node = node(vec![Act::Silence]).await;
    let client = client(&[&node]);
    tokio::select! {
        result = count(&client) => panic!("{result:?}"),
        () = await_request(&node, "SESSION.ONCE 1 2 INCR n") => {}
    }
    await_request(&node, "SESSION.CLOSE 1").await;
}

#[tokio::test]
async fn an_ended_session_is_replaced_only_if_no_attempt_can_have_reached_it() {
    let fresh = node(vec![reply(ENDED)]).await;
    assert_eq!(count(&client(&[&fresh])).await, Ok(7));
    assert_eq!(attempts(&fresh), ["1 2", "2 2"]);

    let repeated = node(vec![Act::Close, reply(ENDED)]).await;
    assert!(count(&client(&[&repeated])).await.unwrap_err().is_unknown());
    assert_eq!(attempts(&repeated), ["1 2", "1 2"]);
}

#[tokio::test]
async fn a_refusal_says_nothing_about_an_earlier_attempt_and_a_kept_error_does() {
    for (error, is_unknown) in [("OOM", true), ("NOPERM", true), ("WRONGTYPE", false)] {
        let node = node(vec![reply(LOST), reply(&format!("-{error} no\r\n"))]).await;
        let client = client(&[&node]);
        assert_eq!(count(&client).await.unwrap_err().is_unknown(), is_unknown, "{error}");
        assert_eq!(count(&client).await, Ok(7));
        assert_eq!(attempts(&node), ["1 2", "1 2", "2 2"]);
    }
}

#[tokio::test]
async fn concurrent_calls_never_share_a_serial_and_use_few_sessions() {
    let node = node(Vec::new()).await;
    let (client, mut calls) = (client(&[&node]), JoinSet::new());
    for _ in 0..=ONCE_CALLS_MAX {
        let client = client.clone();
        calls.spawn(async move { count(&client).await });
    }
    assert_eq!(calls.join_all().await, vec![Ok(7); ONCE_CALLS_MAX + 1]);
    assert_eq!(BTreeSet::from_iter(attempts(&node)).len(), ONCE_CALLS_MAX + 1);
    let opened = node.requests().iter().filter(|it| it.starts_with("SESSION.OPEN")).count();
    assert_eq!(opened, ONCE_CALLS_MAX);
}

#[tokio::test]
async fn without_the_command_or_the_right_a_call_is_sent_plainly_and_not_repeated() {
    for (lacking, error) in [("SESSION.OPEN", "NOPERM no"), ("SESSION.ONCE", "ERR unknown command")]
    {
        let node = Node::start(move |arguments| match arguments[0].as_slice() {
            name if name == lacking.as_bytes() => reply(&format!("-{error}\r\n")),
            b"INCR" => reply(LOST),
            _ => reply(":1\r\n"),
        });
        let node = node.await;
        assert!(count(&client(&[&node])).await.unwrap_err().is_unknown());
        assert_eq!((node.count("INCR n"), attempts(&node).len()), (1, 0));
    }
}
