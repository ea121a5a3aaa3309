//! What the node is asked before a request has its caller.

use std::io;
use std::os::unix::net::UnixStream;
use std::sync::Arc;

use axum_core::extract::FromRequestParts;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use http::Request;
use http::request::Parts;
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::task::yield_now;

use super::*;
use crate::budget::Budget;
use crate::limits::{CREDENTIAL_BYTES_MAX, LINKS_MAX, LOGINS_PER_ADDRESS_MAX, LOGINS_PER_NAME_MAX};
use crate::link::{Node, Peer};
use crate::problem::Problem;

const HERE: &str = "[::ffff:127.0.0.1]:1";

/// A node that accepts every password but withholds its verdict on `guess`, and notes greetings.
#[derive(Default)]
struct Doorman(Arc<Mutex<Vec<String>>>);

impl Node for Doorman {
    fn connect(&self, _: &Peer) -> io::Result<UnixStream> {
        let (near, far) = UnixStream::pair()?;
        far.set_nonblocking(true)?;
        tokio::spawn(greet(tokio::net::UnixStream::from_std(far)?, Arc::clone(&self.0)));
        Ok(near)
    }
}

async fn greet(mut stream: tokio::net::UnixStream, greetings: Arc<Mutex<Vec<String>>>) {
    let mut bytes = Vec::with_capacity(2 * CREDENTIAL_BYTES_MAX);
    stream.read_buf(&mut bytes).await.unwrap();
    let text = String::from_utf8(bytes).unwrap();
    // Only the words between `HELLO 3` and `IDENTIFY` are kept.
    let words = text.lines().skip(6).step_by(2).take_while(|it| *it != "IDENTIFY");
    greetings.lock().push(Vec::from_iter(words).join(" "));
    if !text.contains("guess") {
        stream.write_all(b"%2\r\n+user\r\n+u\r\n+stamp\r\n+2.0\r\n").await.unwrap();
    }
    _ = stream.read(&mut [0]).await;
}

fn gateway() -> (Gateway, Arc<Mutex<Vec<String>>>) {
    let node = Doorman::default();
    let greetings = Arc::clone(&node.0);
    (Gateway::new(Arc::new(node), LINKS_MAX, Budget::new(1 << 20)), greetings)
}

fn basic(pair: &str) -> String {
    format!("Basic {}", STANDARD.encode(pair))
}

fn parts(address: &str, visit: &Visit, header: &str) -> Parts {
    let peer = Peer {
        address: address.parse().unwrap(),
        is_local: false,
        is_tls: false,
        certificate: None,
        app: None,
    };
    let request = Request::get("/").header("authorization", header).extension(peer);
    request.extension(visit.clone()).body(()).unwrap().into_parts().0
}

async fn call(
    gateway: &Gateway,
    address: &str,
    visit: &Visit,
    header: &str,
) -> Result<Caller, Problem> {
    Caller::from_request_parts(&mut parts(address, visit, header), gateway).await
}

#[tokio::test]
async fn each_http_connection_has_its_password_judged_once_and_then_shares_a_pool() {
    let ((gateway, greetings), [first, second]) = (gateway(), <[Visit; 2]>::default());
    let mut callers = Vec::new();
    for (visit, pair) in [(&first, "a:b:c"), (&first, "a:b:c"), (&second, "a:b:c"), (&first, ":d")]
    {
        callers.push(call(&gateway, HERE, visit, &basic(pair)).await.unwrap());
    }
    assert!(Arc::ptr_eq(callers[0].pool(), callers[2].pool()));
    assert!(!Arc::ptr_eq(callers[0].pool(), callers[3].pool()));
    callers[0].pool().user().await.unwrap();
    assert_eq!(
        *greetings.lock(),
        ["AUTH a b:c", "AUTH a b:c", "AUTH default d", "AUTH a b:c AGAIN"]
    );
    assert!(!format!("{:?}", callers[0].pool().identity()).contains("98"), "`b` as a byte");
}

#[tokio::test]
async fn a_header_that_cannot_be_used_never_acts_as_user_0() {
    let ((gateway, greetings), visit) = (gateway(), Visit::default());
    let long = |length: usize| basic(&format!("a:{}", "x".repeat(length - 1)));
    for (address, header, code) in [
        ("10.0.0.1:1", basic("a:b"), "tls-required"),
        ("10.0.0.1:1", "Bearer x".to_owned(), "tls-required"),
        (HERE, "bearer  x".to_owned(), "invalid-token"),
        (HERE, String::new(), "NOAUTH"),
        (HERE, "Digest x".to_owned(), "NOAUTH"),
        (HERE, "Basic !".to_owned(), "NOAUTH"),
        (HERE, basic("no colon"), "NOAUTH"),
        (HERE, long(CREDENTIAL_BYTES_MAX + 1), "WRONGPASS"),
    ] {
        assert_eq!(call(&gateway, address, &visit, &header).await.unwrap_err().code(), code);
    }
    assert!(greetings.lock().is_empty());
    call(&gateway, HERE, &visit, &long(CREDENTIAL_BYTES_MAX)).await.unwrap();
}

#[tokio::test]
async fn guesses_take_few_connections_and_hold_up_only_their_address() {
    let (gateway, greetings) = gateway();
    let guess = |name: usize, number: usize| {
        let (gateway, header) = (gateway.clone(), basic(&format!("{name}:{number}guess")));
        tokio::spawn(async move { call(&gateway, HERE, &Visit::default(), &header).await });
    };
    let guesses = || greetings.lock().iter().filter(|it| it.ends_with("guess")).count();
    for (names, other, most) in
        [(1, HERE, LOGINS_PER_NAME_MAX), (100, "127.0.0.2:1", LOGINS_PER_ADDRESS_MAX)]
    {
        (0..200).for_each(|number| guess(number % names, number));
        while guesses() < most {
            yield_now().await;
        }
        call(&gateway, other, &Visit::default(), &basic("other:right")).await.unwrap();
        assert_eq!(guesses(), most);
    }
}

#[tokio::test]
async fn waits_lock_no_login_out() {
    let ((gateway, _), header) = (gateway(), basic("a:b"));
    let caller = call(&gateway, HERE, &Visit::default(), &header).await.unwrap();
    let _waits = Vec::from_iter(std::iter::from_fn(|| caller.pool().exclusive().ok()));
    call(&gateway, HERE, &Visit::default(), &header).await.unwrap();
}
