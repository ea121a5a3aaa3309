//! Locks against a node that loses replies and executes commands late.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::task::yield_now;
use tokio::time::timeout;
use warlock_client::limits::{LABEL_BYTES_MAX, SESSION_TTL_MAX, SESSION_TTL_MIN};
use warlock_client::{Error, Loss, Token};

use crate::node::{Act, Node, PATIENCE, client, reply};

/// So long that nothing here is mended by what a session does from time to time.
pub(crate) const TTL: Duration = SESSION_TTL_MAX;

/// What a node says that has session 1, and grants everything as token 7 to its first owner.
pub(crate) fn usual(arguments: &[Vec<u8>]) -> Act {
    match arguments[0].as_slice() {
        b"SUBSCRIBE" => reply(">3\r\n+subscribe\r\n+channel\r\n:1\r\n"),
        b"SESSION.OPEN" => reply(":1\r\n"),
        b"SESSION.INFO" => info(Some(7)),
        b"LOCK.ACQUIRE" | b"LOCK.CANCEL" => reply(":7\r\n"),
        _ => reply("+OK\r\n"),
    }
}

pub(crate) fn info(token: Option<u64>) -> Act {
    let claims = token.map_or("*0\r\n".to_owned(), |token| {
        format!(
            "*1\r\n%7\r\n+owner\r\n+warlock-client#1.0\r\n+token\r\n:{token}\r\n+permits\r\n:1\r\n\
             +session\r\n:1\r\n+age\r\n:0\r\n+ttl\r\n:1\r\n+names\r\n*1\r\n+job\r\n"
        )
    });
    reply(&format!(
        "%5\r\n+name\r\n+\r\n+timeout\r\n:1\r\n+age\r\n:0\r\n+ttl\r\n:1\r\n+locks\r\n{claims}"
    ))
}

async fn await_request(node: &Node, wanted: &str) {
    let seen = timeout(PATIENCE, async {
        while !node.requests().iter().any(|request| request.starts_with(wanted)) {
            yield_now().await;
        }
    });
    assert!(seen.await.is_ok(), "no {wanted} in {:?}", node.requests());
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
    let guard = session.lock("job").try_acquire().await.unwrap().unwrap();
    assert_eq!(guard.token(), Token(7));
    assert!(guard.remaining() < TTL - TTL / 20);
    let mut requests = node.requests();
    requests.retain(|request| request.starts_with("LOCK.ACQUIRE"));
    assert_eq!(requests, [requests[0].clone(), requests[0].clone()]);
}

#[tokio::test]
async fn attempt_that_is_granted_after_the_release_is_given_back() {
    let released = AtomicBool::new(false);
    let node = Node::start(move |arguments| match arguments[0].as_slice() {
        b"LOCK.RELEASE" if !released.swap(true, Ordering::SeqCst) => {
            let message = "granted 8 warlock-client#1.0 job";
            reply(&format!("+OK\r\n>3\r\n+message\r\n+c\r\n${}\r\n{message}\r\n", message.len()))
        }
        b"SESSION.INFO" if released.load(Ordering::SeqCst) => info(Some(8)),
        _ => usual(arguments),
    })
    .await;
    let session = client(&[&node]).session(TTL).await.unwrap();
    let lock = session.lock("job");
    let guard = lock.wait().await.unwrap();
    await_request(&node, "SESSION.INFO").await;
    guard.release().await.unwrap();
    await_request(&node, "LOCK.RELEASE job 8").await;
}

#[tokio::test]
async fn loss_without_a_message_is_found_after_connecting_again() {
    let broken = AtomicBool::new(false);
    let node = Node::start(move |arguments| match arguments[0].as_slice() {
        b"LOCK.CHECK" if !broken.swap(true, Ordering::SeqCst) => {
            Act::ReplyAndClose(b":1\r\n".to_vec())
        }
        b"SESSION.INFO" if broken.load(Ordering::SeqCst) => info(None),
        _ => usual(arguments),
    })
    .await;
    let session = client(&[&node]).session(TTL).await.unwrap();
    let guard = session.lock("job").wait().await.unwrap();
    guard.check().await.unwrap();
    assert_eq!(timeout(PATIENCE, guard.lost()).await, Ok(Loss::Revoked));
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
