//! Exactly-once calls: which session and serial each attempt has.

use std::collections::BTreeSet;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

use tokio::task::JoinSet;
use warlock_client::limits::ONCE_CALLS_MAX;
use warlock_client::{Client, Command, Error};

use crate::locks::{TTL, usual};
use crate::node::{Act, Node, client, reply};

const LOST: &str = "-UNKNOWN lost the master\r\n";
const ENDED: &str = "-NOSESSION no\r\n";

/// A node that numbers its sessions, and answers the attempts at `INCR` with `acts`, and then 7.
async fn node(acts: Vec<Act>) -> Node {
    let (sessions, acts) = (AtomicU64::new(1), Mutex::new(acts.into_iter()));
    let node = Node::start(move |arguments| match arguments[0].as_slice() {
        b"SESSION.OPEN" => reply(&format!(":{}\r\n", sessions.fetch_add(1, Ordering::Relaxed))),
        b"SESSION.CALL" => acts.lock().unwrap().next().unwrap_or_else(|| reply("*1\r\n:7\r\n")),
        _ => usual(arguments),
    });
    node.await
}

async fn count(client: &Client) -> Result<u64, Error> {
    client.query_once(&Command::new("INCR").arg("n")).await
}

/// The session, the serial and the lowest serial of each attempt.
fn attempts(node: &Node) -> Vec<String> {
    let call =
        |it: &String| Some(it.strip_prefix("SESSION.CALL ")?.strip_suffix(" 0 INCR n")?.into());
    node.requests().iter().filter_map(call).collect()
}

#[tokio::test]
async fn a_call_is_repeated_under_its_serial_until_its_outcome_is_known() {
    let node = node(vec![Act::Close, reply(LOST), reply("-TRYAGAIN no\r\n")]).await;
    let client = client(&[&node]);
    assert_eq!((count(&client).await, count(&client).await), (Ok(7), Ok(7)));
    assert_eq!(attempts(&node), ["1 1 1", "1 1 1", "1 1 1", "1 1 1", "1 2 2"]);
}

#[tokio::test]
async fn a_guarded_read_first_rules_out_a_call_with_an_unknown_outcome() {
    let node = node(vec![reply(LOST), reply("-NOPERM no\r\n")]).await;
    let client = client(&[&node]);
    assert!(count(&client).await.unwrap_err().is_unknown());
    let guard = client.session(TTL).await.unwrap().lock("job").wait().await.unwrap();
    let read = Command::new("GET").arg("n");
    for _ in 0..2 {
        guard.query::<()>(&read).await.unwrap();
    }
    let read = "LOCK.GUARD job 7 GET n";
    assert!(node.requests().ends_with(&["SESSION.RENEW 1 LOWEST 2", read, read].map(String::from)));
}

#[tokio::test]
async fn an_ended_session_is_replaced_only_if_no_attempt_can_have_reached_it() {
    let fresh = node(vec![reply(ENDED)]).await;
    assert_eq!(count(&client(&[&fresh])).await, Ok(7));
    assert_eq!(attempts(&fresh), ["1 1 1", "2 1 1"]);

    let repeated = node(vec![Act::Close, reply(ENDED)]).await;
    assert!(count(&client(&[&repeated])).await.unwrap_err().is_unknown());
    assert_eq!(attempts(&repeated), ["1 1 1", "1 1 1"]);
}

#[tokio::test]
async fn a_refusal_says_nothing_about_an_earlier_attempt_and_a_kept_error_does() {
    for (error, is_unknown) in [("-ERR", true), ("-NOREPLY", true), ("*1\r\n-CLUSTERDOWN", false)] {
        let node = node(vec![reply(LOST), reply(&format!("{error} no\r\n"))]).await;
        let client = client(&[&node]);
        assert_eq!(count(&client).await.unwrap_err().is_unknown(), is_unknown, "{error}");
        assert_eq!(count(&client).await, Ok(7));
        assert_eq!(attempts(&node), ["1 1 1", "1 1 1", "1 2 2"]);
    }
}

#[tokio::test]
async fn concurrent_calls_share_one_session_and_stay_within_its_window() {
    let node = node(Vec::new()).await;
    let (client, mut calls) = (client(&[&node]), JoinSet::new());
    for _ in 0..=ONCE_CALLS_MAX {
        let client = client.clone();
        calls.spawn(async move { count(&client).await });
    }
    assert_eq!(calls.join_all().await, vec![Ok(7); ONCE_CALLS_MAX + 1]);
    let mut serials = BTreeSet::new();
    for attempt in attempts(&node) {
        let numbers = Vec::from_iter(attempt.split(' ').map(|it| it.parse::<usize>().unwrap()));
        assert!(numbers[0] == 1 && numbers[1] < numbers[2] + ONCE_CALLS_MAX, "{attempt}");
        serials.insert(numbers[1]);
    }
    assert_eq!(serials.len(), ONCE_CALLS_MAX + 1);
}

#[tokio::test]
async fn without_the_right_to_a_session_a_call_is_sent_plainly_and_not_repeated() {
    let node = Node::start(|arguments| match arguments[0].as_slice() {
        b"SESSION.OPEN" => reply("-NOPERM no\r\n"),
        _ => reply(LOST),
    });
    let node = node.await;
    assert!(count(&client(&[&node])).await.unwrap_err().is_unknown());
    assert_eq!((node.count("INCR n"), attempts(&node).len()), (1, 0));
}
