//! Nodes whose replies take longer than the client's patience: the reply on its way still counts.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::sync::Semaphore;
use warlock_client::{Client, Command, Options, Token};

use crate::locks::usual;
use crate::node::{Act, HELLO, Node, PATIENCE, reply};

/// A session with this TTL asks another node after half a second.
const TTL: Duration = Duration::from_secs(4);

/// A node that answers the first `command` only when it is repeated, and the repetitions never.
async fn far(command: &'static str) -> Node {
    let (gate, is_asked) = (Arc::new(Semaphore::new(0)), AtomicBool::new(false));
    let node = Node::start_raw(move |arguments| {
        let act = match arguments[0].as_slice() {
            b"HELLO" => reply(HELLO),
            _ => usual(arguments),
        };
        if arguments[0] != command.as_bytes() {
            return act;
        }
        if is_asked.swap(true, Ordering::SeqCst) {
            gate.add_permits(1);
            return Act::Silence;
        }
        Act::Held(Arc::clone(&gate), Box::new(act))
    });
    node.await
}

fn impatient(nodes: &[&Node]) -> Client {
    let mut options = Options::new(nodes.iter().map(|node| node.address.clone()));
    (options.connect_timeout, options.call_timeout) = (Duration::from_millis(50), PATIENCE);
    Client::new(options)
}

#[tokio::test]
async fn a_late_greeting_counts() {
    let node = far("HELLO").await;
    impatient(&[&node]).call(&Command::new("PING")).await.unwrap();
}

#[tokio::test]
async fn a_late_reply_to_a_session_counts() {
    for command in ["SESSION.WATCH", "SESSION.OPEN", "LOCK.ACQUIRE"] {
        let node = far(command).await;
        let session = impatient(&[&node]).session(TTL).await.unwrap();
        let guard = session.lock("job").wait().await.unwrap();
        assert_eq!(guard.token(), Token(7), "{command}");
    }
}

#[tokio::test]
async fn a_session_moves_to_the_node_that_answers_in_place_of_a_silent_one() {
    let silent = Node::start(|arguments| match arguments[0].as_slice() {
        b"LOCK.ACQUIRE" => Act::Silence,
        _ => usual(arguments),
    });
    let (silent, other) = (silent.await, Node::start(usual).await);
    let mut options = Options::new([silent.address.clone(), other.address.clone()]);
    options.connect_timeout = PATIENCE;
    let session = Client::new(options).session(TTL).await.unwrap();
    let guard = session.lock("job").wait().await.unwrap();
    guard.check().await.unwrap();
    assert_eq!((silent.count("LOCK.CHECK job 7"), other.count("LOCK.CHECK job 7")), (0, 1));
}
