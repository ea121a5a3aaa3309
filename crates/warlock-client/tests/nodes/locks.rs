//! Locks against a node that loses replies and executes commands late.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use tokio::time::timeout;
use warlock_client::limits::{LABEL_BYTES_MAX, SESSION_TTL_MAX, SESSION_TTL_MIN};
use warlock_client::{Command, Error, Loss, Token};

use crate::node::{Act, Node, PATIENCE, client, reply};

/// A TTL so long that no renewal is due during a test.
pub(crate) const TTL: Duration = SESSION_TTL_MAX;

/// The reply to `SESSION.INFO` after a grant to the first owner.
const INFO: &str = "%5\r\n+name\r\n+\r\n+timeout\r\n:1\r\n+age\r\n:0\r\n+ttl\r\n:1\r\n\
    +locks\r\n*1\r\n%7\r\n+owner\r\n+warlock-client#1.0\r\n+token\r\n:8\r\n+permits\r\n:1\r\n\
    +session\r\n:1\r\n+age\r\n:0\r\n+ttl\r\n:1\r\n+names\r\n*1\r\n+job\r\n";

/// What a node says that has session 1 at the log time 1000, and grants everything as token 7.
pub(crate) fn usual(arguments: &[Vec<u8>]) -> Act {
    match arguments[0].as_slice() {
        b"SESSION.OPEN" => reply(":1\r\n"),
        b"SESSION.WATCH" => reply(&snapshot(6)),
        b"SESSION.RENEW" => reply(":1000\r\n"),
        b"LOCK.READCOMMANDS" => reply("*1\r\n+get\r\n"),
        b"LOCK.ACQUIRE" | b"LOCK.CANCEL" => reply(":7\r\n"),
        _ => reply("+OK\r\n"),
    }
}

/// The start of the stream of a session without requests.
fn snapshot(last_token: u64) -> String {
    format!("%3\r\n+time\r\n:1000\r\n+last-token\r\n:{last_token}\r\n+requests\r\n*0\r\n")
}

/// An event of the first owner in session 1.
fn event(event: &str, token: u64, [cause, user, reason]: [&str; 3]) -> String {
    format!(
        ">9\r\n+session\r\n:1\r\n+{event}\r\n+warlock-client#1.0\r\n:{token}\r\n:1000\r\n\
         +{cause}\r\n+{user}\r\n+{reason}\r\n"
    )
}

#[tokio::test]
async fn lost_reply_is_asked_for_again_by_the_same_owner() {
    let asked = AtomicBool::new(false);
    let node = Node::start(move |arguments| match arguments[0].as_slice() {
        b"LOCK.ACQUIRE" if !asked.swap(true, Ordering::SeqCst) => Act::Close,
        _ => usual(arguments),
    })
    .await;
    let session = client(&[&node]).session(TTL).await.unwrap();
    let guard = session.lock("job").wait().await.unwrap();
    assert_eq!(guard.token(), Token(7));
    assert!(guard.remaining() < TTL - TTL / 20);
    let mut requests = node.requests();
    requests.retain(|request| request.starts_with("LOCK.ACQUIRE"));
    assert_eq!(requests, [requests[0].clone(), requests[0].clone()]);
}

#[tokio::test]
async fn a_dropped_request_that_is_granted_after_its_cancellation_is_released() {
    let cancels = AtomicU64::new(0);
    let node = Node::start(move |arguments| match arguments[0].as_slice() {
        b"LOCK.ACQUIRE" => Act::Silence,
        b"LOCK.CANCEL" if cancels.fetch_add(1, Ordering::SeqCst) == 0 => {
            reply(&format!("_\r\n{}", event("granted", 8, [""; 3])))
        }
        b"LOCK.CANCEL" => reply(":8\r\n"),
        b"SESSION.INFO" => reply(INFO),
        _ => usual(arguments),
    })
    .await;
    let session = client(&[&node]).session(TTL).await.unwrap();
    let lock = session.lock("job");
    tokio::select! {
        guard = lock.wait() => panic!("{guard:?}"),
        () = node.await_request("LOCK.ACQUIRE") => {}
    }
    node.await_request("LOCK.RELEASE job 8").await;
    let watches = ["SESSION.WATCH 1 NOLOOP", "SESSION.WATCH 1"].map(|it| node.count(it));
    assert_eq!(watches, [1, 1]);
}

#[tokio::test]
async fn a_loss_between_two_streams_is_found() {
    let is_broken = AtomicBool::new(false);
    let node = Node::start(move |arguments| match arguments[0].as_slice() {
        b"LOCK.GUARD" => reply("-FENCED any text\r\n"),
        b"LOCK.CHECK" => {
            is_broken.store(true, Ordering::SeqCst);
            reply(":1\r\n")
        }
        b"SESSION.RENEW" if is_broken.load(Ordering::SeqCst) => {
            Act::ReplyAndClose(b":1000\r\n".to_vec())
        }
        b"SESSION.WATCH" if is_broken.swap(false, Ordering::SeqCst) => reply(&snapshot(7)),
        _ => usual(arguments),
    })
    .await;
    let session = client(&[&node]).session(TTL).await.unwrap();
    let (guard, read) = (session.lock("job").wait().await.unwrap(), Command::new("GET").arg("n"));
    assert_eq!(guard.query::<()>(&read).await, Err(Error::Server("FENCED any text".to_owned())));
    guard.check().await.unwrap();
    guard.query::<()>(&read).await.unwrap_err();
    assert_eq!(timeout(PATIENCE, guard.lost()).await, Ok(Loss::Revoked));
}

#[tokio::test]
async fn a_fenced_command_waits_for_the_cause_of_the_loss() {
    let is_forced = AtomicBool::new(false);
    let node = Node::start(move |arguments| match arguments[0].as_slice() {
        b"LOCK.GUARD" => {
            is_forced.store(true, Ordering::SeqCst);
            reply("-FENCED any text\r\n")
        }
        b"SESSION.RENEW" if is_forced.load(Ordering::SeqCst) => {
            reply(&format!("{}:1000\r\n", event("ended", 7, ["forced", "ada", "stuck"])))
        }
        _ => usual(arguments),
    })
    .await;
    let guard = client(&[&node]).session(TTL).await.unwrap().lock("job").wait().await.unwrap();
    let lost = Err(Error::Lost(Loss::Revoked));
    assert_eq!(guard.query(&Command::new("GET").arg("n")).await, lost);
    assert_eq!(guard.explain(Loss::Revoked), "the lock was taken away: forced by ada: stuck");
    assert_eq!(guard.release().await, lost);
}

#[tokio::test]
async fn the_longest_hold_counts_from_the_log_time_of_the_grant() {
    let node = Node::start(|arguments| match arguments[0].as_slice() {
        b"LOCK.ACQUIRE" => reply("*2\r\n:7\r\n:400\r\n"),
        _ => usual(arguments),
    })
    .await;
    let session = client(&[&node]).session(TTL).await.unwrap();
    let late = session.lock("job").max_hold(Duration::from_millis(600)).wait().await;
    assert_eq!(late.unwrap_err(), Error::Lost(Loss::HeldTooLong));
    node.await_request("LOCK.RELEASE job 7 SESSION 1 OVERDUE").await;
}

#[tokio::test]
async fn only_sessions_and_calls_need_feature_version_7() {
    let node = Node::start_raw(|arguments| match arguments[0].as_slice() {
        b"HELLO" => reply("%0\r\n"),
        _ => usual(arguments),
    })
    .await;
    let (client, write) = (client(&[&node]), Command::new("INCR").arg("n"));
    assert!(client.session(TTL).await.unwrap_err().needs_upgrade());
    assert!(client.call_once(&write).await.unwrap_err().needs_upgrade());
    client.call(&write).await.unwrap();
    assert_eq!([node.count("INCR n"), node.count("SESSION.CLOSE 1")], [1, 2]);
}

#[tokio::test]
async fn ttl_and_candidate_have_limits() {
    let node = Node::start(usual).await;
    let (client, step) = (client(&[&node]), Duration::from_millis(1));
    for ttl in [SESSION_TTL_MIN - step, SESSION_TTL_MAX + step] {
        assert!(matches!(client.session(ttl).await, Err(Error::Usage(_))));
    }
    assert!(!matches!(client.session(SESSION_TTL_MIN).await, Err(Error::Usage(_))));
    let (session, election) = (client.session(TTL).await.unwrap(), client.election("job"));
    assert!(election.campaign(&session, &"a".repeat(LABEL_BYTES_MAX)).await.is_ok());
    let refused = election.campaign(&session, &"a".repeat(LABEL_BYTES_MAX + 1)).await;
    assert!(matches!(refused, Err(Error::Usage(_))));
}
