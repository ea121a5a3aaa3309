//! Calls of `SESSION.ONCE` whose replies die with the master.

use warlock_resp::Value;
use warlock_tests::{Client, Cluster, eventually};

/// Calls that are executed before the master is killed, and as many that are on their way.
const HALF: i64 = 200;

/// Sends calls without reading their replies. Every fourth is a transaction.
fn send(client: &mut Client, session: &str, serials: impl Iterator<Item = i64>) {
    for serial in serials {
        let once = ["SESSION.ONCE", session, &serial.to_string()];
        if serial % 4 == 0 {
            client.queue(&["MULTI"]);
            client.queue(&["INCR", "n"]);
            client.queue(&[&once[..], &["EXEC"]].concat());
        } else {
            client.queue(&[&once[..], &["INCR", "n"]].concat());
        }
    }
    client.flush().expect("the node runs");
}

/// Repeats all calls, and fails unless each is answered with its serial.
fn repeat(mut client: Client, session: &str) -> Result<(), String> {
    send(&mut client, session, 1..=2 * HALF);
    for serial in 1..=2 * HALF {
        let (count, expected) = match serial % 4 {
            0 => (3, Value::Array(vec![Value::Integer(serial)])),
            _ => (1, Value::Integer(serial)),
        };
        let replies = (0..count).map(|_| client.receive().map_err(|lost| lost.to_string()));
        match replies.collect::<Result<Vec<_>, _>>()?.pop() {
            Some(Value::Error(text)) => return Err(format!("call {serial}: {text}")),
            reply => assert_eq!(reply, Some(expected), "call {serial}"),
        }
    }
    Ok(())
}

#[test]
fn a_pipeline_that_is_repeated_after_a_kill_of_the_master_is_executed_once() {
    let mut cluster = Cluster::start();
    let (master, follower) = (cluster.master(), cluster.follower());
    let (mut client, mut witness) =
        (cluster.node(master).connect(), cluster.node(follower).connect());
    let session = client.text(&["SESSION.OPEN", "600000"]);
    send(&mut client, &session, 1..=HALF);
    eventually("the first calls are executed", || {
        let count = witness.text(&["GET", "n"]);
        (count == HALF.to_string()).then_some(()).ok_or(count)
    });
    send(&mut client, &session, HALF + 1..=2 * HALF);
    cluster.node_mut(master).kill();
    eventually("a survivor answers", || repeat(cluster.node(follower).connect(), &session));

    cluster.node_mut(master).start();
    cluster.await_ready();
    eventually("the old master answers in RESP3", || {
        let mut client = cluster.node(master).connect();
        client.ok(&["HELLO", "3"]);
        repeat(client, &session)
    });
    assert_eq!(witness.text(&["GET", "n"]), (2 * HALF).to_string());
    cluster.await_agreement();
}
